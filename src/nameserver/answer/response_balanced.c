/* Writes the A and AAAA records of a load-balanced response, which rotate separately for each DNS client. It identifies
 * the client, advances its rotation, and copies the records that nameserver/answer/db/balance.h selects. */
#include "nameserver/answer/response.h"

#include <string.h>

#include "base/hash.h"

#define LOOPBACK_NETWORK 127

/* Reads the EDNS Client Subnet into `*client`. Returns false if it says no more than the source address does: it is
 * empty, or it is a loopback address, which means that the client runs on the resolver's host. */
__attribute__((noinline)) static bool read_subnet(const struct parsed_query *q, struct balance_client *client)
{
    uint8_t bytes[16] = {0};
    uint8_t len = subnet_copy_address(q, bytes);
    struct balance_address address = balance_address(bytes, len);
    bool is_v4_loopback = len == 4 && bytes[0] == LOOPBACK_NETWORK;
    if (address.high == 0 || is_v4_loopback) /* The first test includes ::1. */
        return false;
    *client = (struct balance_client){address, len, q->subnet[SUBNET_SOURCE_AT]};
    return true;
}

/* Returns the query's source address as a client for load balancing, with all of its bits known. */
static struct balance_client source_of(const struct cookie_client *c)
{
    if (c->len == 0)
        return (struct balance_client){.len = 0};
    return (struct balance_client){balance_address(c->address, c->len), c->len, (uint8_t)(8 * c->len)};
}

/* Returns the rotation index for this query, and advances the client's rotation. The index is random for ORDER_RANDOM
 * and for additional records. */
static uint32_t next_index(const struct response *resp, const struct selection *sel, struct balance_address client)
{
    const struct template_set *set = sel->set;
    bool has_rotation = sel->entry->tag != 0; /* Additional records have none. */
    if (set->order == ORDER_RANDOM || !has_rotation)
        return (uint32_t)(rng_u64(&resp->reader->rng) >> 32);

    const struct answer_path *path = &resp->item->path;
    uint64_t key = resp->reader->db->key;
    uint64_t rrset = (uint64_t)(sel->entry->tag ^ sel->tmpl->salt) << 32;
    uint64_t transaction = 0;
    if (path->port != 0)
        transaction = rrset | (uint32_t)path->port << 16 | wire_get16(resp->packet);

    uint64_t client_hash = hash_mix(client.high ^ key, client.low ^ ~key);
    const struct rotation_query q = {
        .client = hash_mix(client_hash, (rrset | path->server) ^ key),
        .transaction = transaction,
        .counter = &sel->entry->position,
        .round = set->round,
        .step = set->step,
        .family = set->type == DNS_AAAA,
    };
    return rotation_next(&resp->reader->rotation, &q);
}

/* Appends the selected runs of address records to the response, as far as they fit. Returns the number of records
 * written, and sets `*n_selected` to the number in all runs. */
static uint32_t put_runs(struct response *resp, const struct balance_query *b, const struct balance_run *run,
                         uint32_t n_runs, uint32_t *n_selected)
{
    uint32_t written = 0;
    *n_selected = 0;
    for (; n_runs > 0; n_runs--, run++) {
        size_t n = run->n;
        if (n * b->stride > response_room(resp))
            n = response_room(resp) / b->stride;
        uint8_t *to = resp->at;
        resp->at += n * b->stride;
        written += (uint32_t)n;
        *n_selected += run->n;
        memcpy(to, b->addresses - RR_FIXED + run->first * b->stride, n * b->stride);
    }
    return written;
}

uint32_t response_put_balanced(struct response *resp, const struct selection *sel, uint32_t *n_selected)
{
    const struct template_set *set = sel->set;
    const struct template_group *g = template_groups(sel->tmpl, set);
    struct parsed_query *q = resp->q;
    struct balance_query b;
    b.set = template_at(sel->tmpl, set->balance);
    b.addresses = template_at(sel->tmpl, g->ring + RR_FIXED);
    b.stride = set->rr_len;
    b.host = &atomic_load_explicit(&resp->reader->db->host, memory_order_acquire)->addresses;
    b.max = set->n_answers;
    b.client = source_of(&resp->item->client);
    bool has_subnet = false;
    if ((q->extras & QUERY_SUBNET) != 0)
        has_subnet = read_subnet(q, &b.client);

    b.first = template_group_first(sel->tmpl, g, next_index(resp, sel, b.client.address));
    uint32_t weight = b.set->members[b.first].weight;
    b.level = 0;
    if (weight > b.set->min_weight)
        b.level = rng_below(&resp->reader->rng, weight);

    if (has_subnet && b.max > 1) {
        uint8_t scope = balance_scope(&b);
        if (scope > q->subnet[SUBNET_SCOPE_AT])
            q->subnet[SUBNET_SCOPE_AT] = scope;
    }

    struct balance_run *runs = resp->reader->selected;
    uint32_t n_runs = balance_select(&b, runs);
    uint32_t written = put_runs(resp, &b, runs, n_runs, n_selected);
    if (*n_selected < set->n) {
        q->extras |= QUERY_NARROWED;
        resp->narrowed_ede = (const uint8_t *)&b.set->members[b.set->n]; /* The EDE follows the set. */
    }
    return written;
}
