/* Writes the A and AAAA records that depend on the client: identifies the client, advances its rotation, and copies the
 * records that answer/db/balance.h selects. */
#include "answer/response.h"

#include <string.h>

#include "base/hash.h"

/* Reads the EDNS Client Subnet into `*client`. Returns false if it says no more than the source address does: it is
 * empty, or it is a loopback address, which means that the client runs on the resolver's host. */
__attribute__((noinline)) static bool read_subnet(const struct parsed_query *q, struct balance_client *client)
{
    uint8_t bytes[16] = {0}, len = q->subnet[1] == 1 ? 4 : 16;
    memcpy(bytes, q->subnet + SUBNET_ADDRESS_AT, q->subnet_len - SUBNET_ADDRESS_AT);
    struct balance_address address = balance_address(bytes, len);
    if (address.high == 0 || (len == 4 && bytes[0] == 127))
        return false;
    *client = (struct balance_client){address, len, q->subnet[SUBNET_SOURCE_AT]};
    return true;
}

static struct balance_client source_of(const struct cookie_client *c)
{
    if (c->len == 0)
        return (struct balance_client){.len = 0};
    return (struct balance_client){balance_address(c->address, c->len), c->len, (uint8_t)(8 * c->len)};
}

static uint32_t next_index(const struct response *resp, const struct selection *sel, struct balance_address client)
{
    const struct template_set *set = sel->set;
    if (set->order == ORDER_RANDOM || sel->entry->tag == 0)
        return (uint32_t)(rng_u64(&resp->reader->rng) >> 32);
    const struct answer_path *path = &resp->item->path;
    uint64_t key = resp->reader->db->key, rrset = (uint64_t)(sel->entry->tag ^ sel->tmpl->salt) << 32;
    const struct rotation_query q = {
        .client = hash_mix(hash_mix(client.high ^ key, client.low ^ ~key), (rrset | path->server) ^ key),
        .transaction = path->port != 0 ? rrset | (uint32_t)path->port << 16 | wire_get16(resp->packet) : 0,
        .counter = &sel->entry->position,
        .wrap = set->wrap,
        .step = set->step,
        .family = set->type == DNS_AAAA,
    };
    return rotation_next(&resp->reader->rotation, &q);
}

/* Copies runs of records from the ring, and returns how many of the `*n_selected` records fit. */
static uint32_t put_runs(struct response *resp, const struct balance_query *b, const struct balance_run *run,
                         uint32_t n_runs, uint32_t *n_selected)
{
    uint32_t written = 0;
    for (*n_selected = 0; n_runs > 0; n_runs--, run++) {
        size_t n = run->n * b->stride <= response_room(resp) ? run->n : response_room(resp) / b->stride;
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
    bool has_subnet = (q->extras & QUERY_SUBNET) != 0 && read_subnet(q, &b.client);
    b.first = template_group_first(sel->tmpl, g, next_index(resp, sel, b.client.address));
    uint32_t weight = b.set->members[b.first].weight;
    b.level = weight > b.set->min_weight ? rng_below(&resp->reader->rng, weight) : 0;
    if (has_subnet && b.max > 1) {
        uint8_t scope = balance_scope(&b);
        if (scope > q->subnet[SUBNET_SCOPE_AT])
            q->subnet[SUBNET_SCOPE_AT] = scope;
    }
    struct balance_run *runs = resp->reader->selected;
    uint32_t written = put_runs(resp, &b, runs, balance_select(&b, runs), n_selected);
    if (*n_selected < set->n) {
        q->extras |= QUERY_NARROWED;
        resp->narrowed_ede = (const uint8_t *)&b.set->members[b.set->n];
    }
    return written;
}
