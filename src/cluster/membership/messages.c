/* Sends messages about health checks to the other cluster nodes, and detects from their replies whether this node is
 * isolated. */
#include "cluster/membership/private.h"

#include "cluster/membership/messages.h"

#define CONTACT_MS 3000 /* A reply proves for this long that the node is not isolated. */

/* Sends a request to another node, with this node as the sender. `done` later receives the reply or the failure. */
static void request(const struct node *to, struct proxy_request q, uint32_t timeout_ms, peer_done_fn *done, void *arg)
{
    struct peers *peers = to->membership->ctx->deps.peers;
    const struct peer_address address = {.node = to->name, .address = to->address, .token = to->token};
    q.from = to->membership->self->name;
    peers->vtable->request(peers, &address, &q, timeout_ms, done, arg);
}

void node_ping(const struct node *n, peer_done_fn *done, void *arg)
{
    const struct proxy_request q = {.kind = PEER_PING,
                                    .service = "",
                                    .id = staleness_is_announced(n->membership) ? n->membership->self->name : "",
                                    .value = n->membership->ctx->own_wall_ms,
                                    .has_backlog = n->membership->ctx->has_backlog,
                                    .status = outage_own_status(n->membership)};
    request(n, q, PING_MS, done, arg);
}

/* Called when a message has been acknowledged or has failed. A reply shows that this node is not isolated. */
static void on_reply(void *arg, int code, uint32_t lease_ms, const char *text)
{
    struct membership *m = arg;
    m->contact.n_unanswered--;
    if (peer_has_replied(code))
        m->contact.reached_ms = m->ctx->now_ms;
}

void message_send(struct membership *m, const struct node *to, struct proxy_request q)
{
    if (node_is_self(to) || to->token == NULL)
        return;
    m->contact.n_unanswered++;
    request(to, q, PEER_REPLY_MS, on_reply, m);
}

bool node_is_witness(const struct node *n)
{
    return node_is_working_peer(n) && !n->heartbeat.has_failed;
}

/* Selection sampling: each peer is chosen with the probability (messages still to send) / (peers left). */
unsigned message_send_to_witnesses(struct membership *m, struct proxy_request q)
{
    unsigned n_left = 0;
    unsigned n_sent = 0;
    LIST_FOR_EACH (const struct node, n, &m->nodes, link)
        if (node_is_witness(n))
            n_left++;
    LIST_FOR_EACH (const struct node, n, &m->nodes, link) {
        if (!node_is_witness(n))
            continue;
        if (rng_below(&m->ctx->rng, n_left) < MESSAGE_WITNESSES - n_sent) {
            message_send(m, n, q);
            n_sent++;
        }
        n_left--;
    }
    return n_sent;
}

size_t messages_unanswered(const struct membership *m)
{
    return m->contact.n_unanswered;
}

/* Returns true if another node is listed: it has a session, owns instances, or has left recently. */
static bool has_peers(const struct membership *m)
{
    LIST_FOR_EACH (const struct node, n, &m->nodes, link)
        if (!node_is_self(n) && node_is_listed(n))
            return true;
    return false;
}

/* Pings some peers, at most once per CONTACT_MS. If the previous pings got no reply, the node has been isolated, and
 * contact does not count as confirmed for the next SETTLE_SESSIONS session durations. */
static void seek_contact(struct membership *m)
{
    struct peer_contact *contact = &m->contact;
    uint64_t now_ms = m->ctx->now_ms;
    if (now_ms < contact->pinged_ms + CONTACT_MS)
        return;
    if (contact->reached_ms < contact->pinged_ms)
        contact->settled_ms = now_ms + SETTLE_SESSIONS * (uint64_t)m->ctx->options.session_ms;
    contact->pinged_ms = now_ms;
    message_send_to_witnesses(m, (struct proxy_request){.kind = PEER_PING, .service = "", .id = ""});
}

bool membership_confirm_contact(struct membership *m)
{
    if (!has_peers(m))
        return true;
    bool has_recent_reply = m->ctx->now_ms < m->contact.reached_ms + CONTACT_MS;
    if (has_recent_reply)
        return m->ctx->now_ms >= m->contact.settled_ms;
    seek_contact(m);
    return false;
}
