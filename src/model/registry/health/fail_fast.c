/* Decides whether a service can spare an instance. If it can, a few seconds of failure take the instance out of DNS.
 * Otherwise the slow threshold of check_step applies. */
#include "model/registry/health/fail_fast.h"

#include "model/registry/entry.h"
#include "model/registry/private.h"
#include "model/registry/write/op.h"

/* Returns whether enough of the service remains if `n_excluded` healthy instances leave, in addition to those with a
 * pending write. After refused connections, one instance or another cluster is enough; otherwise half must remain. */
static bool service_has_margin(const struct service *s, unsigned n_excluded, enum failure_kind kind)
{
    int64_t n_remaining = (int64_t)s->n_served - s->n_leaving - n_excluded;
    if (kind != FAILURE_REFUSED)
        return 2 * n_remaining >= (int64_t)s->n_served + s->n_failed;
    bool has_other_cluster = s->policy.failover[0] != 0;
    return n_remaining > 0 || has_other_cluster; /* n_served includes all priorities and regions. */
}

bool instance_may_fail_fast(const struct instance *i, enum failure_kind kind)
{
    const struct entry *e = const_entry_of(i);
    bool is_leaving = e->pending != NULL && e->pending->is_leaving;
    if (!instance_is_healthy(i) || is_leaving || service_of(e)->registry->options.is_partial)
        return true;
    return service_has_margin(i->service, 1, kind);
}

bool instance_has_failed_fast(const struct instance *i, uint64_t now_ms, enum failure_kind *kind)
{
    bool has_failed = false;
    *kind = FAILURE_TIMEOUT;
    for (size_t k = 0; k < instance_n_checks(i); k++) {
        const struct check_state *c = &i->checks->states[k];
        if (c->status != CHECK_CRITICAL || i->checks->specs[k].has_tag)
            continue;
        if (!check_has_failed_fast(c, &i->checks->specs[k], now_ms))
            return false;
        has_failed = true;
        if (c->kind == FAILURE_REFUSED)
            *kind = FAILURE_REFUSED;
    }
    return has_failed || instance_is_overdue(i);
}

/* An instance that is critical only on this node is already missing from the count of healthy ones, so 0 more leave. */
bool instance_may_store_failure(const struct instance *i, enum failure_kind kind)
{
    bool is_only_overlaid = i->state == STATE_CRITICAL && instance_state_is_served(instance_stored_state(i));
    if (is_only_overlaid)
        return service_has_margin(i->service, 0, kind);
    return instance_may_fail_fast(i, kind);
}
