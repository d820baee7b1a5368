/* A FIFO in a byte ring. Build requests complete in order, so the oldest query is always ready first. Each entry is
 * contiguous; one that does not fit at the end of the buffer goes to the start:
 *
 *     not wrapped   [      | first ... end |          ]
 *     wrapped       [ ... end |      | first ... wrap |   ]
 *
 * If a retry misses the cache again (the name was removed and recreated meanwhile), the query is requeued. After
 * ANSWER_RETRIES_MAX retries it gets SERVFAIL. */
#include "config.h" /* _GNU_SOURCE */

#include "nameserver/deferred.h"

#include <stdlib.h>
#include <string.h>

#include "base/io/clock.h"
#include "base/must.h"
#include "dns/proto.h"
#include "net/acl.h"
#include "net/sockopt.h"

struct deferred_query {
    int fd;
    uint32_t request_seq; /* Sequence number of the build request that this query waits for. */
    uint16_t size;        /* Size of the whole ring entry in bytes. */
    uint16_t len;         /* Length of the query in bytes. */
    uint8_t retries, control_len, peer_len, out_of_zone;
    struct answer_path path;
    _Alignas(struct cmsghdr) uint8_t data[]; /* Socket control data, then the peer address, then the query. */
};

struct deferred_queue {
    struct answer_reader *reader;
    struct query_ring *log;
    struct io_counters *counters;
    const struct cookies *cookies;
    struct forwarder *forwarder;
    uint32_t first, end, wrap, n;
    bool is_wrapped;
    uint8_t packet[DNS_UDP_MAX];
    _Alignas(struct deferred_query) uint8_t ring[DEFERRED_BYTES];
};

_Static_assert(sizeof(struct sockaddr_storage) <= UINT8_MAX && PKTINFO_CONTROL_MAX <= UINT8_MAX, "lengths are bytes");
_Static_assert(ANSWER_DEFERRED_MAX <= DNS_UDP_MAX, "a query fits into the packet");

int deferred_new(struct answer_reader *reader, struct query_ring *log, struct io_counters *counters,
                 const struct cookies *cookies, struct forwarder *forwarder, struct deferred_queue **out)
{
    struct deferred_queue *p = calloc(1, sizeof(*p));
    if (p == NULL)
        return ERR_NOMEM;
    p->reader = reader;
    p->log = log;
    p->counters = counters;
    p->cookies = cookies;
    p->forwarder = forwarder;
    *out = p;
    return 0;
}

bool deferred_is_empty(const struct deferred_queue *p)
{
    return p->n == 0;
}

void deferred_free(struct deferred_queue *p)
{
    free(p);
}

/* ── ring buffer ── */

/* Reserves an entry of `size` bytes. Returns NULL if the ring is full. */
static struct deferred_query *ring_push(struct deferred_queue *p, uint16_t size)
{
    if (!p->is_wrapped && size > DEFERRED_BYTES - p->end && size <= p->first) {
        p->is_wrapped = true;
        p->wrap = p->end;
        p->end = 0;
    }
    if (size > (p->is_wrapped ? p->first : DEFERRED_BYTES) - p->end)
        return NULL;
    struct deferred_query *q = (void *)&p->ring[p->end];
    q->size = size;
    p->end += size;
    p->n++;
    return q;
}

static struct deferred_query *ring_first(struct deferred_queue *p)
{
    return (void *)&p->ring[p->first];
}

static void ring_pop(struct deferred_queue *p)
{
    p->first += ring_first(p)->size;
    p->n--;
    if (p->is_wrapped && p->first == p->wrap) {
        p->first = 0;
        p->is_wrapped = false;
    }
    if (p->n == 0)
        p->first = p->end = 0; /* Rewind, so that the later pages of the ring are touched only in bursts. */
}

/* ── queries ── */

/* Queues a query after a cache miss. Drops it if either the build queue or this ring was full. */
static void enqueue(struct deferred_queue *p, int fd, const struct msghdr *h, const struct answer_item *item,
                    uint8_t retries)
{
    must(h->msg_controllen <= PKTINFO_CONTROL_MAX && item->deferred_len <= ANSWER_DEFERRED_MAX);
    size_t control_len = h->msg_control != NULL ? h->msg_controllen : 0;
    size_t size = sizeof(struct deferred_query) + control_len + h->msg_namelen + item->deferred_len;
    size = (size + _Alignof(struct deferred_query) - 1) & ~(_Alignof(struct deferred_query) - 1);
    struct deferred_query *q = item->is_build_queued ? ring_push(p, (uint16_t)size) : NULL;
    counter_add(q != NULL ? &p->counters->udp_deferred : &p->counters->udp_deferred_dropped, 1);
    if (q == NULL)
        return;
    q->fd = fd;
    q->request_seq = answer_reader_posted(p->reader);
    q->len = (uint16_t)item->deferred_len;
    q->retries = retries;
    q->out_of_zone = item->out_of_zone;
    q->path = item->path;
    q->control_len = (uint8_t)control_len;
    q->peer_len = (uint8_t)h->msg_namelen;
    if (control_len > 0)
        memcpy(q->data, h->msg_control, control_len);
    memcpy(q->data + control_len, h->msg_name, h->msg_namelen);
    memcpy(q->data + control_len + h->msg_namelen, item->packet, item->deferred_len);
}

void deferred_add(struct deferred_queue *p, int fd, const struct msghdr *h, const struct answer_item *item)
{
    enqueue(p, fd, h, item, 1);
}

static void retry_query(struct deferred_queue *p, struct deferred_query *q)
{
    struct answer_request rq = {.now_ms = clock_mono_ms(), .retries = q->retries};
    struct answer_item item = {
        .packet = p->packet, .len = q->len, .cap = sizeof(p->packet), .out_of_zone = q->out_of_zone};
    struct iovec iov = {.iov_base = p->packet};
    struct msghdr h = {.msg_name = q->data + q->control_len,
                       .msg_namelen = q->peer_len,
                       .msg_iov = &iov,
                       .msg_iovlen = 1,
                       .msg_control = q->control_len > 0 ? q->data : NULL,
                       .msg_controllen = q->control_len};
    memcpy(p->packet, q->data + q->control_len + q->peer_len, q->len);
    item.path = q->path;
    item.client = acl_client(h.msg_name, p->cookies);
    answer_batch(p->reader, &rq, &item, 1);
    if (item.deferred_len > 0) {
        enqueue(p, q->fd, &h, &item, q->retries + 1);
        return;
    }
    if (item.forward_len > 0)
        forwarder_submit_udp(p->forwarder, q->fd, &h, &item, rq.now_ms);
    if (item.len == 0)
        return; /* The forwarder sends the response later. */
    iov.iov_len = item.len;
    query_ring_log(p->log, h.msg_name, false, p->packet, item.len);
    bool is_sent = sendmsg(q->fd, &h, MSG_DONTWAIT) >= 0; /* On failure the client retries. */
    counter_add(is_sent ? &p->counters->udp_answered : &p->counters->udp_send_errors, 1);
}

bool deferred_run(struct deferred_queue *p)
{
    uint32_t completed = answer_reader_completed(p->reader);
    for (int n = 0; p->n > 0 && answer_is_built(ring_first(p)->request_seq, completed); n++) {
        if (n == DEFERRED_BATCH)
            return true;
        retry_query(p, ring_first(p));
        ring_pop(p);
    }
    return false;
}
