/* Reads etcd through a peer while this node cannot reach it.
 *
 * The node asks random peers until one with a current replica responds. It then has one request at a time with that
 * peer: for the events after its revision or, during a resync, for the next page. Meanwhile replica.c sends nothing,
 * and the freshness reads and the session notice when etcd is back. If the peer fails, the search starts again. If no
 * node can use etcd, the search is all that happens. */
#include "cluster/store/private.h"

#include <stdlib.h>

#include "base/text/ascii.h"
#include "base/xalloc.h"
#include "cluster/membership/messages.h"

#define SEARCH_MS   2000                     /* Interval between the attempts to find a peer. */
#define RESPONSE_MS (FEED_WAIT_MS + CALL_MS) /* A peer that takes longer to respond is given up. */

bool feed_is_needed(const struct cluster_store *s)
{
    bool is_known_to_peers = membership_self(s->membership)->token != NULL;
    if (!is_known_to_peers || session_status(s->membership)->has_left || s->replica.format == FORMAT_REFUSED)
        return false;
    return context_is_etcd_failing(s->ctx) && !freshness_is_fresh(s);
}

/* Returns a new request, which replaces the previous one. */
static struct proxy_request new_request(struct feed *feed, enum peer_kind kind)
{
    feed->pending = kind;
    feed->serial++;
    buf_reset(&feed->response);
    return (struct proxy_request){.kind = kind, .service = "", .id = "", .serial = feed->serial};
}

/* Stops using the peer, if there is one, and ignores any further response. */
static void stop(struct cluster_store *s, const char *reason)
{
    struct feed *feed = &s->feed;
    if (feed->peer != NULL)
        context_log(s->ctx, LOG_LEVEL_INFO, "relay_ended", feed->peer->name, reason);
    feed->peer = NULL;
    feed->pending = PEER_LEASE;
    buf_fini(&feed->response);
}

/* Asks the peer for the next events or the next page, once the registry has received the previous ones. */
static void send_request(struct cluster_store *s)
{
    const struct cluster_replica *replica = &s->replica;
    char first_key[2 * KEY_MAX + 1];
    struct proxy_request q;
    if (replica->is_pending || !replica_may_read_page(s))
        return;

    if (replica->needs_resync) {
        if (!context_due_or_schedule(s->ctx, replica->retry.at_ms))
            return;
        q = new_request(&s->feed, PEER_RANGE);
        q.value = (uint64_t)replica->resync_revision;
        if (replica->resync_revision != 0) {
            ascii_to_hex(replica->next, replica->next_len, first_key);
            q.id = first_key;
        }
    } else {
        q = new_request(&s->feed, PEER_WATCH);
        q.value = (uint64_t)replica->received + 1;
    }

    s->feed.due_ms = context_schedule_in(s->ctx, RESPONSE_MS);
    message_send(s->membership, s->feed.peer, q);
}

void feed_begin(struct cluster_store *s)
{
    struct feed *feed = &s->feed;
    if (!feed_is_needed(s)) {
        stop(s, "this node no longer needs it");
        return;
    }
    if (feed->peer != NULL && feed->pending == PEER_LEASE) {
        send_request(s);
        return;
    }
    /* In a rolling restart, the peer's new token must be read before the other peers have new ones too. */
    bool has_peer_failed = feed->peer != NULL && feed->peer->heartbeat.has_failed;
    if (!has_peer_failed && !context_due_or_schedule(s->ctx, feed->due_ms))
        return;
    stop(s, "it has stopped responding, or cannot use etcd either");
    feed->due_ms = context_schedule_in(s->ctx, SEARCH_MS);
    message_send_to_witnesses(s->membership, new_request(feed, PEER_FIND_FEEDER));
}

/* ── responses ── */

static void start(struct cluster_store *s, const struct node *peer)
{
    s->feed.peer = peer;
    replica_end_watch(s);
    retry_reset(&s->replica.retry);
    context_log(s->ctx, LOG_LEVEL_INFO, "relay_started", peer->name, "DNS follows the changes that this peer reads");
}

/* A current peer has verified that etcd was not restored within its epoch, which replaces the check of history.c. */
static void apply_events(struct cluster_store *s, const struct feed_response *r)
{
    if (r->epoch != s->epoch.offset)
        replica_resync(s, "the revision epoch changed");
    else if (r->is_unavailable)
        replica_resync(s, "etcd cannot deliver the missed changes");
    else if (r->n > 0)
        events_received(s, &r->header, r->events, r->n);
}

static void apply_page(struct cluster_store *s, const struct feed_response *r)
{
    struct etcd_kv *kvs = xcalloc(r->n, sizeof(*kvs));
    for (size_t i = 0; i < r->n; i++)
        kvs[i] = r->events[i].kv;
    const struct etcd_range_result page = {.header = r->header, .kvs = kvs, .n = r->n, .more = r->has_more};
    bool has_epoch_changed = s->replica.resync_revision != 0 && r->epoch != s->epoch.offset;
    bool must_start_over = r->is_unavailable || has_epoch_changed;
    replica_receive_page(s, must_start_over ? ERR_NOTFOUND : 0, &page);
    free(kvs);
}

static void apply_response(struct cluster_store *s, const struct node *from, const struct feed_response *r)
{
    enum peer_kind request = s->feed.pending;
    if (r->epoch < s->epoch.offset)
        return; /* The peer reads an etcd that has been replaced. */
    s->feed.pending = PEER_LEASE;
    s->feed.has_delivered = request != PEER_FIND_FEEDER;
    if (request == PEER_FIND_FEEDER)
        start(s, from);
    else if (request == PEER_WATCH)
        apply_events(s, r);
    else
        apply_page(s, r);
    context_wake(s->ctx);
}

/* After a lost or invalid part, the request times out. */
void feed_receive(struct cluster_store *s, const struct node *from, const struct proxy_request *q)
{
    struct feed *feed = &s->feed;
    struct feed_response response;
    bool is_next_part = q->serial == feed->serial && q->value == feed->response.len;
    if (feed->pending == PEER_LEASE || !is_next_part)
        return;
    feed_from_hex(q->id, &feed->response);
    if (feed->response.failed || feed_decode(feed->response.data, feed->response.len, &response) != 0)
        return;
    apply_response(s, from, &response);
    free(response.events);
}
