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
    REPLY_TO_SYN_BARRED,   /* by a missing route, or the rules for checks */
};
enum syn_reply syn_reply_of(const struct probe_result *result);

/* Returns the result that follows for one of the instance's tried addresses. `has_accepted` says that the same address
 * and port have accepted a SYN, perhaps for another instance. */
enum syn_result syn_judge(const struct registry *r, const struct instance *i, unsigned address, enum syn_reply reply,
                          bool has_accepted);
/* Returns whether a client's heartbeats speak for the host of that address, so that silence must be a firewall's. */
bool syn_host_is_heard(const struct registry *r, const struct instance *i, unsigned address);
/* Returns whether a check of this server is passing at that address and port, which makes a SYN needless. */
bool syn_is_needless(const struct health *h, const struct instance *i, unsigned address);
/* Returns whether the instance has no health check with another status than passing. */
bool syn_checks_pass(const struct instance *i);

#endif
