/* Reads etcd for peers that cannot reach it. Each has at most one request in progress, which is a watch until its first
 * events, or one page. This node keeps no history for them, so they can be any distance behind. A request that fails
 * gets no response, and the peer then looks for another node. */
#include "cluster/store/private.h"

#include <stdlib.h>
#include <string.h>

#include "base/minmax.h"
#include "base/text/ascii.h"
#include "base/xalloc.h"
#include "cluster/membership/messages.h"

#define RESPONSE_BYTES (256 * 1024) /* A response ends with the transaction or key that reaches this size. */
#define EVENT_BYTES    64           /* Counted for each event in addition to its key and value. */
#define PAGE           1000         /* Keys. */

struct feed_client {
    struct list link; /* In feed.clients. */
    struct cluster_store *store;
    const struct node *node;
    uint64_t serial; /* Of its latest request. */
    struct etcd_watcher *watcher;
    uint64_t until_ms; /* When the watch ends. */
    bool is_reading;   /* A page is in flight. */
    int64_t page;      /* Keys per page. */
};

static struct feed_client *find_or_add_client(struct cluster_store *s, const struct node *node)
{
    LIST_FOR_EACH (struct feed_client, c, &s->feed.clients, link)
        if (c->node == node)
            return c;
    struct feed_client *added = xmalloc(sizeof(*added));
    *added = (struct feed_client){.store = s, .node = node, .page = PAGE};
    list_push(&s->feed.clients, &added->link);
    return added;
}

static void cancel_watch(struct feed_client *c)
{
    if (c->watcher != NULL)
        c->store->ctx->deps.etcd->vtable->cancel(c->watcher);
    c->watcher = NULL;
}

void feed_server_free(struct cluster_store *s)
{
    LIST_FOR_EACH_SAFE (struct feed_client, c, &s->feed.clients, link) {
        cancel_watch(c);
        free(c);
    }
}

/* ── responses ── */

static void send_parts(struct feed_client *c, const struct buf *response)
{
    char *hex = xmalloc(2 * MIN(response->len, FEED_CHUNK) + 1);
    struct proxy_request q = {.kind = PEER_FEED, .service = "", .id = hex, .serial = c->serial};
    for (size_t at = 0; at < response->len; at += FEED_CHUNK) {
        ascii_to_hex(response->data + at, MIN(response->len - at, FEED_CHUNK), hex);
        q.value = at;
        message_send(c->store->membership, c->node, q);
    }
    free(hex);
}

/* Sends the response with this node's epoch, unless the node is no longer sure of that. */
static void respond(struct feed_client *c, struct feed_response r)
{
    struct cluster_store *s = c->store;
    struct buf encoded;
    if (!cluster_store_is_current(s))
        return;
    r.epoch = s->epoch.offset;
    buf_init(&encoded, FEED_RESPONSE_MAX);
    feed_encode(&r, &encoded);
    if (encoded.failed) { /* Another program has written too much in one transaction. */
        buf_reset(&encoded);
        feed_encode(&(struct feed_response){.epoch = r.epoch, .is_unavailable = true}, &encoded);
    }
    send_parts(c, &encoded);
    buf_fini(&encoded);
    context_wake(s->ctx);
}

static size_t size_of(const struct etcd_kv *kv)
{
    return EVENT_BYTES + kv->key_len + kv->value_len;
}

/* ── events ── */

/* Responds with as many whole transactions as make up RESPONSE_BYTES, and ends the watch. */
static void on_events(void *arg, const struct etcd_header *header, const struct etcd_event *events, size_t n)
{
    struct feed_client *c = arg;
    struct feed_response r = {.header = *header, .events = (struct etcd_event *)(uintptr_t)events};
    size_t n_bytes = 0;
    for (; r.n < n; r.n++) {
        if (n_bytes >= RESPONSE_BYTES && events[r.n].kv.mod_revision != events[r.n - 1].kv.mod_revision)
            break;
        n_bytes += size_of(&events[r.n].kv);
    }
    respond(c, r);
    cancel_watch(c);
}

static void on_watch_ended(void *arg, int code, const char *reason)
{
    struct feed_client *c = arg;
    c->watcher = NULL;
    if (code == ERR_NOTFOUND || code == ERR_SPACE)
        respond(c, (struct feed_response){.is_unavailable = true});
}

static void start_watch(struct feed_client *c, int64_t from)
{
    struct cluster_context *ctx = c->store->ctx;
    char end[KEY_MAX];
    const struct etcd_watch watch = {
        .key = ctx->options.prefix,
        .key_len = ctx->prefix_len,
        .end = end,
        .end_len = etcd_prefix_end(ctx->options.prefix, ctx->prefix_len, end),
        .from = from,
    };
    const struct etcd_watch_handler handler = {.arg = c, .events = on_events, .ended = on_watch_ended};
    c->watcher = ctx->deps.etcd->vtable->watch(ctx->deps.etcd, &watch, &handler);
    c->until_ms = context_schedule_in(ctx, FEED_WAIT_MS);
}

void feed_server_begin(struct cluster_store *s)
{
    LIST_FOR_EACH (struct feed_client, c, &s->feed.clients, link) {
        if (c->watcher == NULL || !context_due_or_schedule(s->ctx, c->until_ms))
            continue;
        cancel_watch(c);
        respond(c, (struct feed_response){0});
    }
}

/* ── pages ── */

/* Responds with as many keys as make up RESPONSE_BYTES. */
static void respond_with_page(struct feed_client *c, const struct etcd_range_result *page)
{
    struct feed_response r = {.header = page->header};
    r.events = xcalloc(page->n, sizeof(*r.events));
    size_t n_bytes = 0;
    for (; r.n < page->n && n_bytes < RESPONSE_BYTES; r.n++) {
        r.events[r.n].kv = page->kvs[r.n];
        n_bytes += size_of(&page->kvs[r.n]);
    }
    r.has_more = page->more || r.n < page->n;
    respond(c, r);
    free(r.events);
}

static void on_page(void *arg, int code, const char *reason, const struct etcd_range_result *page)
{
    struct feed_client *c = arg;
    c->is_reading = false;
    if (code == ERR_SPACE)
        c->page = PAGE_MIN;
    if (code == 0)
        respond_with_page(c, page);
    else if (code == ERR_NOTFOUND || code == ERR_SPACE)
        respond(c, (struct feed_response){.is_unavailable = true});
}

/* Reads the page that a PEER_RANGE asks for. Ignores a first key outside the cluster's prefix. */
static void read_page(struct feed_client *c, const struct proxy_request *q)
{
    struct cluster_context *ctx = c->store->ctx;
    char end[KEY_MAX];
    struct buf key;
    buf_init(&key, KEY_MAX);
    if (q->id[0] == '\0')
        buf_puts(&key, ctx->options.prefix);
    else
        feed_from_hex(q->id, &key);
    bool has_prefix = key.len >= ctx->prefix_len && memcmp(key.data, ctx->options.prefix, ctx->prefix_len) == 0;
    if (has_prefix && !key.failed) {
        const struct etcd_range range = {
            .key = (const char *)key.data,
            .key_len = key.len,
            .end = end,
            .end_len = etcd_prefix_end(ctx->options.prefix, ctx->prefix_len, end),
            .revision = (int64_t)q->value,
            .limit = c->page,
        };
        c->is_reading = true;
        ctx->deps.etcd->vtable->range(ctx->deps.etcd, &range, CALL_MS, on_page, c);
    }
    buf_fini(&key);
}

void feed_serve(struct cluster_store *s, const struct node *from, const struct proxy_request *q)
{
    if (!cluster_store_is_current(s) || q->value > INT64_MAX)
        return;
    struct feed_client *c = find_or_add_client(s, from);
    if (c->is_reading)
        return;
    cancel_watch(c);
    c->serial = q->serial;
    if (q->kind == PEER_WATCH)
        start_watch(c, (int64_t)q->value);
    else if (q->kind == PEER_RANGE)
        read_page(c, q);
    else
        respond(c, (struct feed_response){0});
}
