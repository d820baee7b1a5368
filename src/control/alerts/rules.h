/* Decides what is wrong with a service, from its present state alone. Instance IDs play no part, because containers and
 * rebuilt hosts get new ones all the time. */
#ifndef CONTROL_ALERTS_RULES_H
#define CONTROL_ALERTS_RULES_H

#include <stdbool.h>
#include <stdint.h>

struct service_facts {
    uint32_t n_healthy;
    uint32_t n_looping; /* instances in a crash loop, which may be served for the moment; 0 unless `was_down` */
    /* An instance has failed after its start allowance, or was lost by failure since the service was last up, or the
     * service has a shortage. */
    bool has_failure;
    bool has_candidate; /* An instance is registered and not drained, so it may yet become healthy. */
    bool was_down;
    bool has_abandoned_start; /* An instance has left without becoming healthy, and no verdict has followed. */
    bool is_overdue;          /* The verdict has been VERDICT_PENDING for a start allowance. */
};

enum service_verdict {
    VERDICT_UP,
    VERDICT_DOWN,
    VERDICT_IDLE,    /* Nothing is served and nothing is wrong: it is stopped, drained or starting. */
    VERDICT_PENDING, /* Only time can tell a repair from a removal or another failure. The alert stays as it is. */
};

static inline enum service_verdict service_verdict(struct service_facts f)
{
    if (f.n_healthy > f.n_looping)
        return VERDICT_UP;
    if (f.n_healthy > 0) /* Only an instance that stays healthy ends an outage. */
        return f.is_overdue ? VERDICT_UP : VERDICT_PENDING;
    if (f.has_failure || (f.has_candidate && f.was_down))
        return VERDICT_DOWN;
    if (!f.was_down && !f.has_abandoned_start)
        return VERDICT_IDLE;
    if (!f.is_overdue)
        return VERDICT_PENDING;
    return f.has_candidate ? VERDICT_DOWN : VERDICT_IDLE;
}

#endif
