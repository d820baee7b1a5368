/* Compares each observation of a world with its truth, and counts both kinds of error: an address that a name should
 * have lost, and one that it should have kept.
 *
 *     struct names_judge j = {.world = w};
 *     world_step(w);
 *     names_judge_step(&j);                // after every step; it notes each new error in the world's timeline
 *
 * An error counts after these times. Except for an empty name, they start over when a server stops or starts.
 *
 *     a dead address while an instance works    13 s; 33 s if most instances are broken without an error response or a
 *                                               hang, and this one hangs or returns errors
 *     any other dead address                    40 s
 *     a stranger's address                      15 s
 *     an empty name while an instance works     at once, if that has been able to show a success for 5 s, or for 15 s
 *                                               after a hang
 *     no page for a service or a check's tag    43 s without a working instance
 *
 * The servers cannot tell every death from every partition, so the judge excuses these cases:
 *
 * - A host that the servers can neither hear nor probe, while they hear another, counts as dead.
 * - While the servers hear no client, a host that gives no reply may stay, unless another instance is known to work.
 * - While an agent is silent, the servers miss a hang or an error that only its check would find, and the recovery
 *   from one.
 * - They miss a stranger at an address that is reused within 12.5 s, or while they hear no client.
 * - A blocked client's instance may leave a name that has others. Once its lease has expired, or its host has died,
 *   it is missing until its client can register it again. */
#ifndef TESTS_SIM_NAMES_JUDGE_H
#define TESTS_SIM_NAMES_JUDGE_H

#include "tests/sim/world.h"

enum name_error {
    DEAD_BESIDE_WORKING,
    DEAD_ALONE, /* It has outlasted the time for which a name may keep its last resorts. */
    STRANGER_SERVED,
    EMPTY_NAME,
    EMPTY_BEHIND_FIREWALL, /* A firewall has kept the server's checks from every working instance for 25 s. */
    MISSING_PAGE,
    N_NAME_ERRORS
};

const char *name_error_text(enum name_error error);

/* What the servers can know about a backend. Each time is that of the latest step at which the condition held. */
struct backend_record {
    uint32_t heard_ms;
    uint32_t unobservable_ms; /* No check or probe of it reached the servers. */
    uint32_t probeable_ms;
    uint32_t firewalled_ms; /* Its client was heard, but probes had not reached it for long enough to fail a check. */
    uint32_t excused_ms;    /* It worked, changed its way of failing, or the servers could not notice its failure. */
    uint32_t uncertain_ms;  /* It gave no reply to servers that were blind. */
    uint32_t vacant_ms;     /* Its address had no stranger. */
    uint32_t no_reply_ms;   /* A duration: how long servers that were not blind have got no reply from its dead host. */
    enum fault_kind failure; /* The latest one. */
    bool is_registered;      /* It is false if no rule keeps the registration until its client is heard again. */
    bool has_hidden_stranger;
};

/* The first and the latest step with an error. Both are 0 if there was none. */
struct error_span {
    uint32_t first_ms, last_ms;
};

struct name_record {
    uint32_t unproven_ms[BACKENDS_MAX]; /* The backend failed, or could not show the servers that it works. */
    bool is_proven[BACKENDS_MAX];
    uint32_t page_excused_ms;
    struct error_span errors[N_NAME_ERRORS];
};

struct names_judge { /* Start with zeros, apart from `world`. */
    struct world *world;
    uint32_t blind_ms; /* The latest step at which no client was heard. */
    struct backend_record backends[BACKENDS_MAX];
    struct name_record names[NAMES_MAX];
    uint32_t error_ms[N_NAME_ERRORS]; /* Durations, summed over the names. */
};

void names_judge_step(struct names_judge *j);

#endif
