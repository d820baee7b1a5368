/* Decides what is wrong with a service, from its present state alone. Instance IDs play no part, because containers and
 * rebuilt hosts get new ones all the time. docs/design/notify.md gives the reasons. */
#ifndef CONTROL_NOTIFY_RULES_H
#define CONTROL_NOTIFY_RULES_H

#include <stdbool.h>
#include <stdint.h>

struct service_facts {
    uint32_t n_served;
    uint32_t n_looping; /* instances in a crash loop, which may be served for the moment */
    /* An instance has failed after its start allowance, or was lost by failure and has no replacement, or the service
     * has a shortage. */
    bool has_failure;
    bool has_candidate; /* An instance is registered and not drained, so it may yet become healthy. */
    bool was_down;
};

enum service_verdict {
    VERDICT_UP,
    VERDICT_DOWN,
    VERDICT_IDLE, /* Nothing is served and nothing is wrong: it is stopped, drained or starting. */
};

static inline enum service_verdict service_verdict(struct service_facts f)
{
    bool is_served_only_by_loops = f.n_served <= f.n_looping;
    bool is_wanted = f.has_failure || f.has_candidate;
    if (f.was_down && is_served_only_by_loops && is_wanted)
        return VERDICT_DOWN; /* Only an instance that stays healthy ends an outage. */
    if (f.n_served > 0)
        return VERDICT_UP;
    return f.has_failure ? VERDICT_DOWN : VERDICT_IDLE;
}

#endif
