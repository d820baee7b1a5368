/* Ensures that a lease does not expire early after another cluster node takes it over, even if the nodes differ in
 * max_staleness. They may also change that option while they run (rule 11).
 *
 * A previous owner acknowledges renewals for up to its own max_staleness after a takeover, so the new owner's slack
 * must cover that value (rule 4). Each process therefore announces its value in its node key, and the slack is the
 * largest one in the copies of these keys. A process never uses more than it has announced. */
#include "cluster/membership/private.h"

#include "base/minmax.h"

#define STALENESS_MAX_MS (3600 * 1000) /* the limit of the option, which also bounds a value from etcd */

uint32_t timing_of_key(const struct node_value *value)
{
    return (uint32_t)MIN(value->staleness_ms, STALENESS_MAX_MS);
}

uint32_t timing_announcement(const struct membership *m)
{
    uint32_t own_ms = MAX(m->ctx->options.max_staleness_ms, m->ctx->staleness_ms);
    return MAX(own_ms, m->timing.inherited_ms);
}

void timing_update_slack(struct membership *m)
{
    const struct cluster_deps *deps = &m->ctx->deps;
    uint32_t slack_ms = timing_announcement(m);
    MAP_FOR_EACH_SAFE (struct key_copy, copy, &m->copies, by_name)
        slack_ms = MAX(slack_ms, copy->staleness_ms);
    if (deps->slack_changed != NULL)
        deps->slack_changed(deps->slack_arg, slack_ms);
}

void timing_inherit(struct membership *m, const struct node_value *value)
{
    struct timing *t = &m->timing;
    bool is_other_process = value->incarnation != m->session.status.incarnation;
    if (!is_other_process || timing_of_key(value) <= t->inherited_ms)
        return;
    t->inherited_ms = timing_of_key(value);
    t->changed_ms = m->ctx->now_ms;
    timing_update_slack(m);
}

void timing_begin(struct membership *m, uint64_t age_ms)
{
    struct timing *t = &m->timing;
    struct cluster_context *ctx = m->ctx;
    if (t->configured_ms != ctx->options.max_staleness_ms) {
        t->configured_ms = ctx->options.max_staleness_ms;
        t->changed_ms = ctx->now_ms;
        timing_update_slack(m);
    }
    bool is_announced = m->session.has_key && t->announced_ms == timing_announcement(m);
    if (!is_announced || age_ms >= ctx->now_ms - t->changed_ms)
        return;
    /* The replica was complete after the announcement, so any takeover that it lacks was made in knowledge of it. */
    ctx->staleness_ms = ctx->options.max_staleness_ms;
    if (ctx->now_ms - t->changed_ms > t->inherited_ms)
        t->inherited_ms = 0;
    if (t->announced_ms != timing_announcement(m))
        timing_update_slack(m);
}
