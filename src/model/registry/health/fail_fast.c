/* Decides whether a service can spare an instance. If it can, a few seconds of failure take the instance out of DNS.
 * Otherwise the slow threshold of check_step applies. */
#include "model/registry/health/fail_fast.h"

#include "model/registry/entry.h"
#include "model/registry/lease/silence.h"
#include "model/registry/private.h"
#include "model/registry/write/op.h"

#define SEARCH_STEPS 2000 /* Bounds the cost of a mass failure in a large service. */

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

/* Returns whether the instance is healthy, and no pending write changes that. */
static bool is_staying(const struct instance *i)
{
    const struct op *pending = const_entry_of(i)->pending;
    bool is_leaving = pending != NULL && pending->is_leaving;
    return instance_is_healthy(i) && !is_leaving;
}

/* Returns whether this registry can tell that the instance's failure would take something from its service. */
static bool is_relied_on(const struct instance *i)
{
    return is_staying(i) && !service_of(const_entry_of(i))->registry->options.is_partial;
}

/* Returns whether a pending write takes this check tag from the instance. */
static bool is_losing_tag(const struct instance *i, const char *tag)
{
    const struct op *pending = const_entry_of(i)->pending;
    bool has_new_spec = pending != NULL && pending->spec != NULL;
    return has_new_spec && spec_has_check_tag(i->spec, tag) && !spec_has_check_tag(pending->spec, tag);
}

bool instance_may_fail_fast(const struct instance *i, enum failure_kind kind)
{
    return !is_relied_on(i) || service_has_margin(i->service, 1, kind);
}

/* Returns whether the instance has the tag, and no pending write takes it. */
static bool keeps_tag(const struct instance *i, const char *tag)
{
    for (size_t k = 0; k < i->spec->n_tags; k++)
        if (label_equal(i->spec->more->tags[k], tag))
            return !is_losing_tag(i, tag);
    return false;
}

/* Returns whether another instance that `counts` serves the tag or, if that is NULL, the service. It gives up, with
 * false, when it has used up *n_steps. */
static bool has_substitute(const struct instance *i, const char *tag, instance_test_fn *counts, int *n_steps)
{
    LIST_FOR_EACH (const struct instance, other, &i->service->ordered, link) {
        *n_steps -= 1 + other->spec->n_tags;
        if (*n_steps < 0)
            return false;
        if (other == i || !is_staying(other))
            continue;
        bool serves_name = tag == NULL || keeps_tag(other, tag);
        if (serves_name && (counts == NULL || counts(other)))
            return true;
    }
    return false;
}

bool instance_is_last_of_a_name(const struct instance *i, instance_test_fn *counts)
{
    int n_steps = SEARCH_STEPS;
    for (size_t k = 0; k < i->spec->n_tags; k++) {
        const char *tag = i->spec->more->tags[k];
        if (tag_is_name(tag) && !has_substitute(i, tag, counts, &n_steps))
            return true;
    }
    if (counts == NULL) /* This needs no search, which would be long after a mass failure. */
        return i->service->n_served == (uint32_t)instance_is_healthy(i);
    return !has_substitute(i, NULL, counts, &n_steps);
}

/* A tag check waits only for the sake of its own tag's name, and never after a definite response. */
static uint32_t tag_patience_ms(const struct instance *i, const struct check_spec *check, enum failure_kind kind)
{
    char text[CHECK_SPEC_TEXT_MAX];
    const char *tag = check_tag(check, text);
    if (kind != FAILURE_TIMEOUT || !spec_has_check_tag(i->spec, tag))
        return 0;
    int n_steps = SEARCH_STEPS;
    return has_substitute(i, tag, NULL, &n_steps) ? 0 : CHECK_DEFAULT_TIMEOUT_MS;
}

static uint32_t health_patience_ms(const struct instance *i, enum failure_kind kind)
{
    if (!service_has_margin(i->service, 1, kind))
        return CHECK_PATIENCE_MS;
    if (kind == FAILURE_TIMEOUT && instance_is_last_of_a_name(i, NULL))
        return CHECK_DEFAULT_TIMEOUT_MS;
    return 0;
}

uint32_t instance_patience_ms(const struct instance *i, const struct check_spec *check, enum failure_kind kind)
{
    if (!is_relied_on(i))
        return 0;
    uint32_t usual_ms = check->has_tag ? tag_patience_ms(i, check, kind) : health_patience_ms(i, kind);
    return i->is_silent ? silence_patience_ms(i, check, kind, usual_ms) : usual_ms;
}

uint32_t instance_retry_timeout_ms(const struct instance *i, const struct check_spec *check)
{
    if (!check->is_adaptive || !instance_is_healthy(i))
        return check->timeout_ms;
    if (instance_patience_ms(i, check, FAILURE_TIMEOUT) > 0)
        return check->timeout_ms;
    return CHECK_SHORT_TIMEOUT_MS;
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
