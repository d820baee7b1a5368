/* State changes from DRAIN and from health checks. The new state is written to the store, and state_apply makes it
 * visible.
 *
 * If the write fails, a DRAIN is rejected. A health change is applied regardless, and its write is retried every
 * second. */
#include "registry/private.h"

/* Safety margin added to the TTL when draining: one second for caches that count whole seconds, such as nginx's, and
 * one for requests that are still in flight. */
enum { DRAIN_MARGIN_S = 2 };

/* A short TTL does not reach every client in time: caches in a chain each add a second, and proxies poll. */
enum { DRAIN_MIN_S = 5 };

/* Allows for a longer TTL from before a reload. */
uint32_t service_safe_s(const struct service_entry *s, uint64_t now_ms)
{
    uint32_t cached_s = s->pub.policy.ttl_s;
    if (s->old_ttl_until_ms > now_ms + (uint64_t)cached_s * 1000)
        cached_s = (uint32_t)((s->old_ttl_until_ms - now_ms + 999) / 1000);
    if (cached_s + DRAIN_MARGIN_S < DRAIN_MIN_S)
        return DRAIN_MIN_S;
    return cached_s + DRAIN_MARGIN_S;
}

static void reply_drained(struct registry *r, uint64_t request, const struct entry *e, uint64_t now_ms,
                          struct effects *out)
{
    reply_ok(r, out, request)->u.reply.safe_s = e->pub.is_draining ? service_safe_s(service_of(e), now_ms) : 0;
}

int drain_start(struct registry *r, struct op *op, uint64_t now_ms, struct effects *out)
{
    struct entry *e = op->entry;
    if (!entry_is_registered(e)) {
        reply_error(r, out, op->request, ERR_NOLEASE, "no instance \"%s\" of service \"%s\"", e->folded,
                    e->pub.service->name);
    } else if (op->is_draining == e->pub.is_draining) {
        reply_drained(r, op->request, e, now_ms, out);
    } else {
        op->state = e->pub.state;
        if (op->state != STATE_LOST)
            op->state = op->is_draining ? STATE_DRAINING : entry_health(e, now_ms);
        op_write_state(r, op, now_ms, out);
        return 0;
    }
    op_free(r, op);
    return 0;
}

void state_apply(struct registry *r, struct op *op, const struct store_update *update, uint64_t now_ms,
                 struct effects *out)
{
    struct entry *e = op->entry;
    enum instance_state old = e->pub.state;
    bool ok = update->kind == UPDATE_DONE;
    if (!ok && op->cause == OP_DRAIN) {
        reply_error(r, out, op->request, ERR_UNAVAILABLE,
                    "cannot write the change to the store; nothing has changed, try again");
        return;
    }
    bool is_new_state = op->state != old || e->pub.overlaid != STATE_NONE || op->is_draining != e->pub.is_draining;
    e->is_unsaved = !ok;
    e->retry_ms = ok ? 0 : now_ms + RETRY_MS;
    if (op->spec != NULL || is_new_state) {
        struct instance_spec *old_spec = e->pub.spec;
        if (op->spec != NULL)
            check_tags_install(r, e, op->spec);
        e->pub.is_draining = op->is_draining;
        entry_set_state(r, e, op->state);
        revision_advance(r, update->revision);
        change_add(r, out, e, change_kind_between(old_spec, e->pub.spec), old)->u.change.old_spec = old_spec;
        protection_update(r, service_of(e), instance_state_is_served(old) && e->pub.is_failed, now_ms, out);
        if (is_new_state)
            r->counts.state_changes++;
    }
    if (op->cause == OP_DRAIN)
        reply_drained(r, op->request, e, now_ms, out);
    else
        reply_ok(r, out, op->request);
}
