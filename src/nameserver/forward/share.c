/* Divides the DNS forwarder's slots for waiting queries (waiters) fairly among clients, sockets and zones.
 *
 * A waiter counts against its client's address, its socket, and each domain above its name. Two queries are compared
 * where their names part: x.y.slow.co.uk and www.bbc.co.uk by the waiters in slow.co.uk and in bbc.co.uk. This needs no
 * knowledge of zone cuts or public suffixes, and random labels further left gain nothing.
 *
 * The counters are indexed by a keyed hash, and shares that collide are counted together.
 *
 * Nothing is limited until a query finds no room, because a fixed limit for each zone would reject bursts to a healthy
 * one. */
#include "nameserver/forward/share.h"

#include "base/hash.h"
#include "base/minmax.h"
#include "nameserver/forward/upstream.h"

#define HEAVY_WAITERS 32 /* A share with fewer waiters than this is never a flood. */
#define SAMPLE_SIZE   32 /* Slots that one search for a victim examines. */
#define LABELS_MAX    (DNS_NAME_MAX / 2)

static uint16_t counter_index(const struct forward *f, const void *bytes, size_t len)
{
    return (uint16_t)(hash_bytes(bytes, len, f->key) % FORWARD_SHARES);
}

struct forward_shares forward_shares_of(const struct forward *f, const struct forward_query *q,
                                        const struct forward_request *req)
{
    const uint64_t socket[] = {req->client, req->port};
    struct forward_shares shares = {.bucket = (uint16_t)(req->client % FORWARD_BUCKETS),
                                    .socket = counter_index(f, socket, sizeof(socket))};
    const uint8_t *name = forward_query_name(q);
    size_t name_len = forward_query_name_len(q);
    uint8_t label_at[LABELS_MAX];
    size_t n_labels = 0;
    for (size_t at = 0; name[at] != 0; at += 1U + name[at])
        label_at[n_labels++] = (uint8_t)at;
    while (n_labels > 0 && shares.depth < FORWARD_SHARE_DEPTH - 1) {
        size_t at = label_at[--n_labels];
        shares.path[shares.depth++] = counter_index(f, name + at, name_len - at);
    }
    shares.path[shares.depth++] = counter_index(f, name, name_len + DNS_QUESTION_FIXED);
    return shares;
}

void forward_shares_charge(struct forward *f, const struct forward_shares *shares)
{
    f->usage[shares->bucket]++;
    f->share_usage[shares->socket]++;
    for (size_t i = 0; i < shares->depth; i++)
        f->share_usage[shares->path[i]]++;
}

void forward_shares_release(struct forward *f, const struct forward_shares *shares)
{
    f->usage[shares->bucket]--;
    f->share_usage[shares->socket]--;
    for (size_t i = 0; i < shares->depth; i++)
        f->share_usage[shares->path[i]]--;
}

/* Returns the number of waiters in the largest share of `a` that `b` does not belong to. */
static uint32_t weight_against(const struct forward *f, const struct forward_shares *a, const struct forward_shares *b)
{
    uint32_t weight = 0;
    for (size_t i = 0; i < a->depth && i < b->depth; i++) {
        if (a->path[i] != b->path[i]) {
            weight = f->share_usage[a->path[i]];
            break;
        }
    }
    if (a->socket != b->socket)
        weight = MAX(weight, f->share_usage[a->socket]);
    if (a->bucket != b->bucket)
        weight = MAX(weight, f->usage[a->bucket]);
    return weight;
}

bool forward_shares_outweigh(const struct forward *f, const struct forward_shares *theirs,
                             const struct forward_shares *mine)
{
    uint32_t their_weight = weight_against(f, theirs, mine);
    return their_weight >= HEAVY_WAITERS && their_weight > 2 * weight_against(f, mine, theirs);
}

/* Returns true if the waiter has waited longer than its upstream usually takes. Every second slot is exempt, so that
 * queries to a slow zone still complete under a lasting overload. */
static bool is_overdue(const struct forward *f, const struct forward_waiter *w, uint64_t now_ms)
{
    bool is_exempt = forward_waiter_index(f, w) % 2 == 0;
    if (is_exempt || w->inflight->servers == 0)
        return false;
    uint8_t server = forward_server_best(f, w->inflight->servers, false);
    return now_ms >= w->started_ms + forward_server_rto_ms(f, server);
}

/* A flood that uses many sockets and many zones has no heavy share. Its waiters give way when they are overdue, but
 * only to a query that is not part of a heavy share itself. */
struct forward_waiter *forward_shares_find_victim(const struct forward *f, const struct forward_shares *mine,
                                                  uint64_t now_ms)
{
    struct forward_waiter *overdue = NULL;
    uint64_t random = forward_random(f);
    for (uint64_t i = 0; i < SAMPLE_SIZE; i++) {
        struct forward_waiter *w = &f->waiters[hash_mix(random + i, HASH_C1) % f->n_ever_used];
        if (w->inflight == NULL)
            continue;
        if (forward_shares_outweigh(f, &w->shares, mine))
            return w;
        if (overdue != NULL && overdue->started_ms <= w->started_ms)
            continue;
        if (weight_against(f, mine, &w->shares) < HEAVY_WAITERS && is_overdue(f, w, now_ms))
            overdue = w;
    }
    return overdue;
}
