/* Decides what the reply to one SYN says about an instance. Only a loss counts, because a port that has never accepted
 * may be behind a firewall, use UDP or be a sample. See "Every address" in docs/design/registry.md. */
#ifndef CONTROL_HEALTH_SYN_JUDGE_H
#define CONTROL_HEALTH_SYN_JUDGE_H

#include "control/health/scheduler.h"

enum syn_reply {
    REPLY_TO_SYN_NOT_SENT, /* This host lacked the resources. */
    REPLY_TO_SYN_ACCEPTED,
    REPLY_TO_SYN_RESET,
    REPLY_TO_SYN_NONE,
    REPLY_TO_SYN_REJECTED, /* by a firewall's ICMP error */
    REPLY_TO_SYN_DENIED,   /* by the rules for checks */
    REPLY_TO_SYN_BARRED,   /* by a missing route, or another error on this host */
};
enum syn_reply syn_reply_of(const struct probe_result *result);

struct syn_verdict {
    enum syn_result result;
    unsigned n_references; /* A reset will count once one of these has accepted a SYN; see syn_find_reference. */
};
/* What the SYNs have shown about an address and port, perhaps for another instance. */
struct syn_history {
    bool has_accepted;
    bool skips_prerouting; /* See struct probe_result. */
};
/* Judges a reply for one of the instance's tried addresses. */
struct syn_verdict syn_judge(const struct registry *r, const struct instance *i, unsigned address, enum syn_reply reply,
                             struct syn_history history);
/* Returns one of the service's instances that are up and get no SYNs, because their client watches the port. */
struct instance *syn_find_reference(const struct service *s, unsigned index);
/* Returns what a peer replies after its own SYN: CHECK_PASSING if the port accepts, CHECK_CRITICAL if it fails,
 * CHECK_WARNING if it is silent although heartbeats speak for its host, and CHECK_NONE if the reply says nothing. */
enum check_status syn_peer_status(const struct registry *r, const struct instance *i, unsigned address,
                                  const struct probe_result *result);

/* Returns whether a check of this server is passing at that address and port, which makes a SYN needless. */
bool syn_is_needless(const struct health *h, const struct instance *i, unsigned address);
/* Returns whether the instance has no health check with another status than passing. */
bool syn_checks_pass(const struct instance *i);

#endif
