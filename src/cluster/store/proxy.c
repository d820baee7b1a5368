/* Forwards lease renewals and health check reports to the cluster node that owns the instance. If the owner is
 * unreachable or has no node key, the request fails, and the registry writes the instance before it acknowledges
 * (rule 2). The request fails on purpose, with ERR_MOVED, if this node should take over the instance.
 *
 * Tokens share the slots for requests in flight (base/fair.h). A request beyond its share fails as if the owner were
 * unreachable, so that the connections to the other nodes keep room for other tokens and for pings. */
#include "cluster/store/private.h"

#include "base/xalloc.h"

/* Completes a proxied request for the registry: with UPDATE_DONE and the owner's reply, or with UPDATE_FAILED if the
 * owner is unavailable, which makes the registry write instead. A host-bound instance gets an error reply instead. */
static void on_reply(void *arg, int code, uint32_t lease_ms, const char *text)
{
    struct item *i = arg;
    bool is_reached = code != ERR_UNAVAILABLE;
    if (i->share != NULL)
        fair_finish(&i->store->proxy_slots, i->share);
    if (!is_reached && i->is_bound) { /* UPDATE_FAILED would make the registry take ownership. */
        item_complete(i->store, i, UPDATE_DONE, code, "the instance is bound to a node that is unavailable; try again");
        return;
    }
    i->update.lease_ms = lease_ms;
    if (code != 0 && text != NULL)
        i->text = xstrdup(text);
    const char *message = i->text;
    if (message == NULL)
        message = err_string(code);
    item_complete(i->store, i, is_reached ? UPDATE_DONE : UPDATE_FAILED, code, message);
}

/* Returns true if this node takes over the movable instance from its live owner instead of proxying the request. It
 * must be able to write, and either the request prefers a takeover or the owner is overloaded. The latter counts
 * against a rate limit. */
static bool decide_takeover(struct cluster_store *s, const struct store_op *op, const struct node *owner)
{
    if (!cluster_store_can_write(s))
        return false;
    if (op->prefers_takeover)
        return true;
    return adopt_claim_takeover(s, owner);
}

/* Takes a slot for the request from its token's share, and sets i->share. Returns false if the share is used up.
 * Clients without a token have the large share of the administrators. */
static bool take_slot(struct cluster_store *s, const struct store_op *op, struct item *i)
{
    const char *token = actor_is_named(op->actor) ? op->actor->token : NULL;
    struct fair_share *share = fair_get(&s->proxy_slots, token, op->service);
    if (!fair_is_full(&s->proxy_slots, share)) {
        fair_start(share, &i->link);
        i->share = share;
    }
    fair_put(&s->proxy_slots, share);
    return i->share != NULL;
}

/* Sends the renewal or check report to the owner. The item `i` waits in s->proxied until on_reply completes it. */
static void send_request(struct cluster_store *s, const struct store_op *op, const struct node *owner, struct item *i)
{
    struct peers *peers = s->ctx->deps.peers;
    const struct peer_address to = {.node = owner->name, .address = owner->address, .token = owner->token};
    const struct proxy_request q = {.service = op->service, .id = op->id, .report = op->report, .actor = op->actor};
    list_push(&s->proxied, &i->link);
    s->counts.proxied++;
    peers->vtable->request(peers, &to, &q, PEER_REPLY_MS, on_reply, i);
}

void proxy_submit(struct cluster_store *s, const struct store_op *op)
{
    const struct node *owner = node_of_info(s->membership, op->remote_owner);
    struct item *i = item_new(UPDATE_DONE, op->ticket);
    i->store = s;
    i->is_bound = cluster_store_is_bound(s, op->service, op->id);
    if (!node_has_session(owner) || node_is_self(owner)) {
        on_reply(i, ERR_UNAVAILABLE, 0, "the node that owns this lease has left the cluster");
        return;
    }
    bool takes_over = false;
    if (!i->is_bound)
        takes_over = decide_takeover(s, op, owner);
    if (takes_over)
        item_complete(s, i, UPDATE_FAILED, ERR_MOVED, "this node takes over the lease");
    else if (take_slot(s, op, i))
        send_request(s, op, owner, i);
    else
        on_reply(i, ERR_UNAVAILABLE, 0, "too many requests are waiting for other nodes");
}
