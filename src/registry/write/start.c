/* Starts a request that has reached the front of its instance's queue.
 *
 * Only now can the request be validated, because the writes before it may have changed the instance. It is rejected,
 * answered at once if it changes nothing that is stored, or sent to the store. Each NAME_start function follows the
 * contract of request_start. */
#include "registry/write/start.h"

#include <inttypes.h>
#include <string.h>

#include "registry/emit.h"
#include "registry/entry.h"
#include "registry/health/checks.h"
#include "registry/health/flap.h"
#include "registry/health/results.h"
#include "registry/lease/lease.h"
#include "registry/lease/session.h"
#include "registry/names.h"
#include "registry/private.h"
#include "registry/write/commit.h"
#include "registry/write/op.h"
#include "registry/write/static.h"

/* ── REGISTER ── */

static void renew_same(struct registry *r, struct op *op, uint64_t now_ms, struct effects *out)
{
    struct entry *e = op->entry;
    bool is_shortened = !e->is_static && binding_is_closed(op->binding);
    if (!e->is_static)
        entry_bind(r, e, &op->binding);
    lease_renew(r, e, is_shortened, now_ms, out);
    r->counts.renews++;
    reply_registered(r, op, now_ms, out);
    op_free(r, op);
}

static bool texts_differ(const char *a, const char *b)
{
    return a != NULL && b != NULL && strcmp(a, b) != 0;
}

/* Different ServiceIDs, such as Web_1 and web-1, can map to the same instance ID, and each node has its own ServiceIDs.
 * Only a remote client's instance, or one without a recorded node, is recognized at another node by its endpoint. */
static bool is_other_instance(const struct entry *e, const struct instance_spec *spec)
{
    const struct instance_spec *old = e->pub.spec;
    if (old == NULL || texts_differ(spec_meta(old, META_ID), spec_meta(spec, META_ID)))
        return old != NULL;
    const char *node = attribute_text(old, ATTRIBUTE_NODE);
    if (spec_same_endpoint(old, spec) && (node == NULL || attribute_count(old, ATTRIBUTE_CLIENT) > 0))
        return false;
    return node != NULL ? texts_differ(node, attribute_text(spec, ATTRIBUTE_NODE)) : e->pub.owner != NULL;
}

/* Hosts that import the same service file would otherwise replace each other's instances. */
static bool is_on_other_host(const struct entry *e, const struct instance_spec *spec)
{
    return entry_is_registered(e) && e->pub.owner != NULL && !e->pub.owner->is_down && spec_is_bound(e->pub.spec) &&
           spec_is_bound(spec) && !spec_same_endpoint(e->pub.spec, spec) &&
           texts_differ(e->pub.owner->name, attribute_text(spec, ATTRIBUTE_NODE));
}

static int register_start(struct registry *r, struct op *op, uint64_t now_ms, struct effects *out)
{
    struct entry *e = op->entry;
    struct err x = {0};
    int rc = 0;
    if (e->is_static && !e->is_static_dirty && !r->is_changing_static &&
        spec_equal_except_lease(e->pub.spec, op->spec)) {
        renew_same(r, op, now_ms, out); /* The client need not know that a file also defines the instance. */
        return 0;
    }
    if (static_reject_write(r, op, out)) {
        op_free(r, op);
        return 0;
    }
    if (op->base != NULL && !(entry_is_registered(e) && spec_equal(e->pub.spec, op->base)))
        rc = err_set(&x, ERR_NOLEASE, "instance \"%s\" was changed by another request; try again", op->spec->id);
    else if (op->no_takeover && op->base == NULL && is_other_instance(e, op->spec))
        rc = err_set(&x, ERR_MOVED, "id \"%s\" is already used by a different instance", op->spec->id);
    else if (is_on_other_host(e, op->spec))
        rc = err_set(&x, ERR_BADARG, "id \"%s\" is in use on node %s; omit the id, or deregister that instance first",
                     op->spec->id, e->pub.owner->name);
    else if (!entry_is_registered(e) && e->pub.deadline_ms > now_ms)
        rc = err_set(&x, ERR_UNAVAILABLE, "id \"%s\" is blocked from re-registering for %" PRIu64 "s more",
                     op->spec->id, (e->pub.deadline_ms - now_ms + 999) / 1000);
    /* An identical stored registration is a renewal. A static instance whose file was removed needs a write. */
    else if (entry_is_registered(e) && !e->is_static && e->pub.state != STATE_LOST &&
             spec_equal(e->pub.spec, op->spec)) {
        renew_same(r, op, now_ms, out);
        return 0;
    } else {
        rc = check_name_conflicts(r, e, op->spec, &x);
    }
    if (rc == 0)
        return put_start(r, op, now_ms, out);
    reply_err(r, out, op->request, &x);
    op_free(r, op);
    return 0;
}

/* ── requests for an existing instance ── */

static int renew_start(struct registry *r, struct op *op, uint64_t now_ms, struct effects *out)
{
    struct entry *e = op->entry;
    if (!entry_is_registered(e)) {
        reply_error(r, out, op->request, ERR_NOLEASE, "no instance \"%s\" of service \"%s\"; register again", e->folded,
                    e->pub.service->name);
    } else if (e->pub.state == STATE_LOST && static_reject_write(r, op, out)) {
        /* The request was rejected. The instance will be restored from its service file. */
    } else if (e->pub.state == STATE_LOST) {
        return put_rewrite(r, op, now_ms, out);
    } else {
        lease_renew(r, e, false, now_ms, out);
        reply_renewed(r, op->request, e, out);
    }
    op_free(r, op);
    return 0;
}

static int deregister_start(struct registry *r, struct op *op, uint64_t now_ms, struct effects *out)
{
    if (static_reject_write(r, op, out)) {
        op_free(r, op);
        return 0;
    }
    if (entry_is_registered(op->entry)) {
        op_persist(r, op, STORE_DELETE, out);
        return 0;
    }
    reply_ok(r, out, op->request); /* Deregistering an unknown instance succeeds with removed = false. */
    op_free(r, op);
    return 0;
}

static int drain_start(struct registry *r, struct op *op, uint64_t now_ms, struct effects *out)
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

static int report_start(struct registry *r, struct op *op, uint64_t now_ms, struct effects *out)
{
    struct entry *e = op->entry;
    struct err x;
    if (report_check(op, &x) != 0) {
        reply_err(r, out, op->request, &x);
        op_free(r, op);
        return 0;
    }
    int rc = report_apply_with_tags(r, op, now_ms);
    if (rc != 0)
        return rc;
    op->state = flap_next_state(r, e, now_ms);
    op->is_draining = e->pub.is_draining;
    bool has_new_tags = op->spec != NULL;
    if (has_new_tags || op->state != instance_stored_state(&e->pub)) {
        op_write_state(r, op, now_ms, out);
        return 0;
    }
    reply_ok(r, out, op->request);
    op_free(r, op);
    return 0;
}

static int (*const starters[])(struct registry *, struct op *, uint64_t, struct effects *) = {
    [OP_REGISTER] = register_start, [OP_RENEW] = renew_start,   [OP_DEREGISTER] = deregister_start,
    [OP_DRAIN] = drain_start,       [OP_REPORT] = report_start,
};

int request_start(struct registry *r, struct op *op, uint64_t now_ms, struct effects *out)
{
    return starters[op->cause](r, op, now_ms, out);
}
