/* Keeps the addresses and ports that get SYNs, with the instances at each and the time of its next SYN.
 *
 * An instance uses a destination for one of three reasons:
 *
 * - This node owns it, and nothing else watches that address (model/registry/addresses.h).
 * - Its port refuses its own host. A redirect does that too, so only a SYN from outside can confirm its client's doubt.
 * - One SYN is to find out whether its service uses TCP, because a client's port check passes for UDP too.
 *
 * A destination without users stays until its next SYN is due, so that registering again and again sends no more. */
#ifndef CONTROL_HEALTH_SYN_TABLE_H
#define CONTROL_HEALTH_SYN_TABLE_H

#include "base/fair.h"
#include "base/wheel.h"
#include "control/health/syn_pace.h"

#define SYN_PROBE_BIT (UINT64_C(1) << 60) /* The highest that is set in the IDs of these probes. */

/*     waiting ──► queued ──► running ──► confirming ──► waiting
 *        ▲                      │ a success, or a failure that is to be repeated or counts for no instance
 *        └──────────────────────┘ */
enum syn_stage { SYN_WAITING, SYN_QUEUED, SYN_RUNNING, SYN_CONFIRMING };

struct syn_destination {
    struct map_node node;     /* The hash stands for the address and port, and is the ID of their probes. */
    struct wheel_entry timer; /* In SYN_QUEUED, its link is in the scheduler's queue instead. */
    struct list users;
    union {
        struct fair_share *share;   /* in SYN_QUEUED */
        struct instance_spec *spec; /* in SYN_RUNNING, a reference for the probe */
    };
    struct syn_pace pace;
    struct syn_history history;
    uint8_t stage;
    uint8_t reply;      /* in SYN_CONFIRMING, the enum syn_reply to confirm */
    uint8_t n_awaited;  /* in SYN_CONFIRMING, the peers that have not replied */
    uint8_t n_repeats;  /* of the present failure */
    bool is_confirmed;  /* in SYN_CONFIRMING */
    bool was_for_doubt; /* the latest SYN */
};

struct syn_user { /* one address of one instance */
    struct map_node node;
    struct list link;
    struct syn_destination *destination;
    struct instance *instance;
    uint8_t address;   /* an index into instance_addresses */
    uint8_t result;    /* the enum syn_result that follows from the latest reply, while the scheduler handles that */
    uint8_t n_turns;   /* references that it has asked for */
    bool is_tried;     /* for the first of the three reasons */
    bool is_reference; /* for the third, until its SYN has ended */
    bool was_ready;
};

struct syn_table {
    struct map destinations, users;
    struct wheel wheel;
    struct syn_hosts hosts;
    uint64_t seed;
    bool tries_all; /* If false, only doubts cause SYNs. */
};

void syn_table_init(struct syn_table *t, bool tries_all, uint64_t seed); /* `t` must be zeroed. */
void syn_table_fini(struct syn_table *t);                                /* Does not access instances. */

/* Gives the instance the users that it needs now, and no other. Call it after each change, and after its removal. */
void syn_table_update(struct syn_table *t, struct instance *i, uint64_t now_ms);
/* Asks for one SYN to the instance's first address, for the third reason. */
void syn_table_add_reference(struct syn_table *t, struct instance *i, uint64_t now_ms);
/* Soon repeats the SYN to each address of the instance that has only sent resets, because those now count. */
void syn_table_retry_resets(struct syn_table *t, const struct instance *i, uint64_t now_ms);
/* Frees the users for which none of the reasons holds any more. */
void syn_table_prune(struct syn_table *t, struct syn_destination *at);

struct syn_destination *syn_table_find(const struct syn_table *t, uint64_t key); /* NULL if there is none */
void syn_table_wait(struct syn_table *t, struct syn_destination *at, uint64_t due_ms);
void syn_table_remove(struct syn_table *t, struct syn_destination *at); /* It has no users, and is in no queue. */

/* Returns whether the user's client doubts the port, and the SYN to this address decides. */
bool syn_user_is_doubted(const struct syn_user *u);
bool syn_user_awaits_witness(const struct syn_user *u); /* It is doubted, and has had no SYN for that. */
/* Returns what the registry has for a tried address. */
enum syn_result syn_user_known_result(const struct syn_user *u);

#endif
