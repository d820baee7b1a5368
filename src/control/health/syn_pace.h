/* Decides when a destination gets its next SYN. No operator has asked for these SYNs, so they must not flood a network
 * with ARP requests, fill a firewall's log, or keep this host locked out by a rate limit.
 *
 * The model for such a limit is `ufw limit`. It rejects a source from its sixth connection in 30 s, and counts those to
 * all limited ports of its host together. It counts a rejection twice, so whatever connects more often than every 10 s
 * then stays locked out. */
#ifndef CONTROL_HEALTH_SYN_PACE_H
#define CONTROL_HEALTH_SYN_PACE_H

#include "control/health/syn_judge.h"

#define SYN_REPEAT_MS  1000 /* until a new failure is tried again */
#define SYN_RESTART_MS 3000 /* from the last repetition until the first look for a recovery */
#define SYN_HOST_SLOTS 4096

/* What the ports of one IP address have in common. Addresses may share a slot, which only makes them more careful. */
struct syn_hosts {
    struct syn_host {
        uint32_t counted_until_s;   /* A rate limit remembers the latest SYN until then. */
        uint32_t rejecting_until_s; /* shortly after the latest rejection */
        uint32_t paused_until_s;    /* Its limited ports get no SYNs until then. */
        uint8_t n_relapses;         /* how often in a row the rejections have returned after a pause */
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
    bool has_failure; /* An instance is out because of it, so it must not pause. */
};

/* What the latest reply means for the instances at the destination. */
enum syn_outcome {
    OUTCOME_OF_SYN_NONE, /* It says nothing about any of them. */
    OUTCOME_OF_SYN_SUCCESS,
    OUTCOME_OF_SYN_FAILURE,
    OUTCOME_OF_SYN_NEW_FAILURE,
};

void syn_pace_note_sent(struct syn_pace *p, struct syn_hosts *hosts, uint64_t now_ms);
/* Returns `reply`, or REPLY_TO_SYN_NOT_SENT if it says nothing. */
enum syn_reply syn_pace_note_reply(struct syn_pace *p, struct syn_hosts *hosts, enum syn_reply reply, uint64_t now_ms);
/* Returns when the next regular SYN is due. Call it once for each reply that is final. */
uint64_t syn_pace_next_ms(struct syn_pace *p, enum syn_reply reply, enum syn_outcome outcome);
/* Returns the end of the pause if the port seems to be under a rate limit, or else 0. */
uint64_t syn_pace_paused_until_ms(const struct syn_pace *p, const struct syn_hosts *hosts, uint64_t now_ms);

/* Returns whether a rate limit of the host would still count one of the SYNs. */
bool syn_host_has_had_syns(const struct syn_host *host, uint64_t now_ms);

#endif
