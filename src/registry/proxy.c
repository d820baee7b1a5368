/* Request handling in a cluster. A renewal that arrives at a node other than the lease owner is proxied to the owner
 * (STORE_PROXY), whose reply is relayed to the client. Other requests are ordinary writes.
 *
 * A request is restarted against the current state, up to TRIES_MAX times, in these cases:
 * - The owner is unreachable. This node takes ownership by rewriting the instance.
 * - The owner denies ownership, or the instance is unknown. The local replica may be stale, so STORE_SYNC waits for all
 *   earlier commits before the client gets "no such instance".
 * - A write from another node committed first (replica.c).
 *
 * An unresponsive store can block a request for seconds, and later requests for the instance queue behind it. A request
 * that has waited longer than WAIT_MS is rejected when it reaches the front.
 *
 * A delete with an unknown outcome may still commit. A renewal is then acknowledged only after rewriting the instance,
 * which makes the delete fail (rule 6 of docs/design/lease-protocol.md). A failed write never takes effect; expiry and
 * health changes are retried after RETRY_MS. */
#include "registry/private.h"

#define TRIES_MAX 5
#define WAIT_MS   5000 /* Maximum queueing time of a request. By then the client has probably timed out. */

static const char paused[] = "this node has lost contact with the cluster; try again, or use another node";
static const char unknown[] = "cannot read the latest changes from the store; the request was not applied, try again";

/* ── starting operations ── */

static int refuse(struct registry *r, struct op *op, int code, const char *why, struct effects *out)
{
    reply_error(r, out, op->request, code, "%s", why);
    op_free(r, op);
    return 1;
}

/* Returns whether the request only renews the lease or reports a check result. */
static bool is_renewal(const struct op *op)
{
    const struct entry *e = op->entry;
    if (op->cause == OP_REGISTER)
        return e->pub.state != STATE_LOST && description_is_same(e->pub.desc, op->desc);
    return op->cause == OP_RENEW || op->cause == OP_REPORT;
}

/* Returns whether a renewal must rewrite the instance, to take ownership or to invalidate a delete that is in doubt. */
static bool is_written(const struct op *op)
{
    const struct entry *e = op->entry;
    if (e->pub.owner == NULL)
        return e->is_undecided;
    return e->pub.owner == op->absent || op->tie != NULL;
}

/* Returns whether the reply would depend on local data that another node may have changed. */
static bool needs_sync(const struct op *op)
{
    const struct entry *e = op->entry;
    if (op->sync != SYNC_NONE)
        return op->sync == SYNC_WANTED;
    if (op->cause == OP_REGISTER) /* Confirming an identical registration requires an up-to-date replica. */
        return entry_is_registered(e) && is_renewal(op) && !is_written(op);
    return !entry_is_registered(e) || (op->cause == OP_DRAIN && op->is_draining == e->pub.is_draining);
}

static int take(struct registry *r, struct op *op, uint64_t now_ms, struct effects *out)
{
    int rc = put_again(r, op, now_ms, out);
    return rc == 0 ? 1 : rc;
}

static int adopt(struct registry *r, struct op *op, uint64_t now_ms, struct effects *out)
{
    const struct entry *e = op->entry;
    if (!r->is_paused && entry_is_registered(e) && e->pub.owner == op->absent)
        return take(r, op, now_ms, out);
    op_free(r, op); /* This node is paused, or the instance was already adopted or removed. */
    return 1;
}

int shared_start(struct registry *r, struct op *op, uint64_t now_ms, struct effects *out)
{
    struct entry *e = op->entry;
    struct owner *owner = e->pub.owner;
    bool is_there = entry_is_registered(e);
    if (op->cause == OP_ADOPT)
        return adopt(r, op, now_ms, out);
    if (r->is_paused)
        return refuse(r, op, ERR_UNAVAILABLE, paused, out);
    if (op->n_tries > TRIES_MAX)
        return refuse(r, op, ERR_UNAVAILABLE, "the cluster nodes do not agree on this instance's owner yet; try again",
                      out);
    if (op->request != 0 && now_ms - op->since_ms > WAIT_MS)
        return refuse(r, op, ERR_UNAVAILABLE,
                      "earlier requests for this instance are still waiting for the store; try again", out);
    if (op->is_passed && (!is_there || owner != NULL))
        return refuse(r, op, ERR_MOVED, "this node does not own the lease", out);
    if (needs_sync(op)) {
        op_persist(r, op, STORE_SYNC, out);
        return 1;
    }
    if (!is_there || !is_renewal(op))
        return 0;
    if (is_written(op))
        return take(r, op, now_ms, out);
    if (owner != NULL)
        op_persist(r, op, STORE_PASS, out);
    return owner != NULL;
}

/* ── completing operations ── */

/* Handles the lease owner's reply to a proxied request. Returns true if the request must be restarted. */
static bool answered(struct registry *r, struct op *op, const struct store_news *news, struct effects *out)
{
    if (news->kind != NEWS_DONE) {
        op->absent = op->entry->pub.owner;
        return true;
    }
    if (news->code == ERR_MOVED || news->code == ERR_NOLEASE) {
        op->sync = SYNC_WANTED;
        return true;
    }
    if (news->code != 0) {
        reply_error(r, out, op->request, news->code, "%s", news->text);
        return false;
    }
    struct effect *at = reply_ok(r, out, op->request);
    at->u.reply.lease_ms = op->cause != OP_REPORT ? news->lease_ms : 0;
    if (op->cause == OP_REGISTER) {
        at->u.reply.desc = r->dead_desc = op->desc; /* Keeps the spec alive until the next registry step. */
        op->desc = NULL;
    }
    return false;
}

static const char *failure(const struct op *op, enum store_news_kind kind)
{
    if (op->kind == STORE_SYNC)
        return unknown;
    if (kind == NEWS_UNDECIDED)
        return "the store did not confirm the write, which may have been applied or may be applied later; try again";
    return op->cause == OP_REPORT ? "cannot write the new state to the store yet; the server will retry"
                                  : "cannot write the change to the store; nothing has changed, try again";
}

static void not_done(struct registry *r, const struct op *op, enum store_news_kind kind, uint64_t now_ms,
                     struct effects *out)
{
    struct entry *e = op->entry;
    e->is_undecided |= kind == NEWS_UNDECIDED && op->kind == STORE_DELETE;
    e->retry_ms = now_ms + RETRY_MS;
    reply_error(r, out, op->request, ERR_UNAVAILABLE, "%s", failure(op, kind));
}

/* Applies a committed write. Returns true if the request must be restarted instead of acknowledged. This applies to a
 * REPORT whose write only took ownership, and to a lease on a paused node, which another node may own by now. */
static bool done(struct registry *r, struct op *op, const struct store_news *news, uint64_t now_ms, struct effects *out)
{
    struct entry *e = op->entry;
    size_t from = out->n;
    uint64_t request = op->request;
    bool is_put = op->kind == STORE_PUT, is_taken = is_put && e->pub.owner != NULL;
    bool is_open = is_put && (op->cause == OP_REPORT || r->is_paused);
    shared_revision(r, news->revision);
    if (is_put)
        entry_own(e, NULL);
    op->request = is_open ? 0 : request;
    op_apply(r, op, news, now_ms, out);
    op->request = request;
    if (is_taken)
        checks_presume(e->pub.checks, op->state);
    e->pub.revision = op->kind == STORE_DELETE && op->hold_ms == 0 ? 0 : news->revision;
    e->is_undecided = false;
    shared_tell(r, out, from);
    return is_open;
}

bool shared_over(struct registry *r, struct op *op, const struct store_news *news, uint64_t now_ms, struct effects *out)
{
    bool is_open = false;
    if (op->entry == NULL) {
        if (news->kind == NEWS_DONE)
            reply_ok(r, out, op->request);
        else
            reply_error(r, out, op->request, ERR_UNAVAILABLE, "%s", unknown);
        op_free(r, op);
        return true;
    }
    if (op->kind == STORE_PASS)
        is_open = answered(r, op, news, out);
    else if (news->kind != NEWS_DONE)
        not_done(r, op, news->kind, now_ms, out);
    else if (op->kind != STORE_SYNC)
        is_open = done(r, op, news, now_ms, out);
    else {
        op->sync = SYNC_DONE;
        is_open = true;
    }
    if (is_open)
        op_again(r, op, now_ms, out);
    return is_open;
}

/* ── waiting for the replica to catch up ── */

int sync_event(struct registry *r, const struct event *ev, struct effects *out)
{
    struct op *op;
    int rc = effects_reserve(out, 1, 1);
    if (rc == 0 && !r->options.is_shared) {
        reply_ok(r, out, ev->request); /* A standalone registry is always up to date. */
        return 0;
    }
    if (rc == 0 && r->is_paused) {
        reply_error(r, out, ev->request, ERR_UNAVAILABLE, "%s", paused);
        return 0;
    }
    if (rc == 0)
        rc = op_new(OP_SYNC, NULL, ev->request, &op);
    if (rc != 0)
        return rc;
    struct store_op *to = &op_send(r, op, STORE_SYNC, out)->u.persist;
    to->service = to->id = "";
    return 0;
}

void syncs_free(struct registry *r)
{
    if (r->ops.buckets == NULL) /* The map was never initialized. */
        return;
    for (struct map_node *n = map_each(&r->ops, NULL), *next; n != NULL; n = next) {
        struct op *op = CONTAINER_OF(n, struct op, node);
        next = map_each(&r->ops, n);
        if (op->entry == NULL) {
            map_remove(&r->ops, n);
            op_free(r, op);
        }
    }
}
