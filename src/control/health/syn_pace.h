/* Decides when a destination gets its next SYN. No operator has asked for these SYNs, so they must not flood a network
 * with ARP requests, fill a firewall's log, or keep this host locked out by a rate limit.
 *
 * The model for such a limit is `ufw limit`. It rejects a source from its sixth connection in 30 s, and counts those to
 * all limited ports of its host together. */
#ifndef CONTROL_HEALTH_SYN_PACE_H
#define CONTROL_HEALTH_SYN_PACE_H

#include "control/health/syn_judge.h"

#define SYN_REPEAT_MS  1000 /* until a new failure is tried again */
#define SYN_RESTART_MS 3000 /* from the last repetition until the first look for a recovery */
#define SYN_HOST_SLOTS 4096

/* What the ports of one IP address have in common. Addresses may share a slot, which only makes them more careful. */
struct syn_hosts {
    struct syn_host {
        uint32_t counted_until_s;  /* A rate limit remembers the latest SYN until then. */
        uint32_t cautious_until_s; /* Its limited ports take turns until then. */
        uint32_t paused_until_s;   /* They get no SYN until then. */
        uint32_t next_turn_s;
        uint8_t n_relapses; /* how often in a row the rejections have returned after that */
    } slots[SYN_HOST_SLOTS];
};
/* Returns the slot of a set with one address. */
uint16_t syn_host_slot(const struct address_set *one, uint64_t seed);

struct syn_pace { /* of one address and port; starts with zeros, apart from `host_slot` */
    uint64_t sent_ms;
    uint16_t host_slot;
    uint8_t n_doublings; /* of the interval */
    uint8_t last_reply;  /* an enum syn_reply */
    bool has_replied;    /* at any time */
    bool may_be_limited;
};

/* What the latest reply means for the instances at the destination. */
enum syn_outcome {
    OUTCOME_OF_SYN_NONE, /* It says nothing about any of them. */
    OUTCOME_OF_SYN_SUCCESS,
    OUTCOME_OF_SYN_FAILURE,
    OUTCOME_OF_SYN_NEW_FAILURE,
};

void syn_pace_note_sent(struct syn_pace *p, struct syn_hosts *hosts, uint64_t now_ms);
void syn_pace_note_reply(struct syn_pace *p, struct syn_hosts *hosts, enum syn_reply reply, uint64_t now_ms);
/* Returns when the next regular SYN is due. Call it once for each reply that is final. */
uint64_t syn_pace_next_ms(struct syn_pace *p, struct syn_hosts *hosts, enum syn_reply reply, enum syn_outcome outcome,
                          uint64_t now_ms);
/* Returns 0 if a SYN that is due may be sent, or else its new time. */
uint64_t syn_pace_postpone_ms(const struct syn_pace *p, struct syn_hosts *hosts, uint64_t now_ms);
/* Returns whether the port seems to be under a rate limit. */
bool syn_pace_is_limited(const struct syn_pace *p, const struct syn_hosts *hosts, uint64_t now_ms);

/* Returns whether a firewall may have rejected a probe of this check only because of the SYNs to its host. */
bool syn_may_have_caused_rejection(const struct syn_host *host, const struct check_spec *spec,
                                   const struct check_state *state, uint64_t now_ms);

#endif
