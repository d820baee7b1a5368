/* Writes the response for an existing name: the records of the queried type, a CNAME chain that leads to them, or a
 * negative response.
 *
 * A chain is followed while it stays inside the local domains (RFC 1034 section 4.3.2), for at most CHAIN_LINKS
 * distinct links. Loops and longer chains are rejected when zone files are loaded, but this code does not rely on that:
 * it returns the partial chain, which the resolver may continue. */
#include "answer/response_regions.h"

#include "base/hash.h"
#include "dns/reverse.h"
#include "dns/wire.h"

#define CHAIN_LINKS 8
#define ANY_TTL_S   3600 /* RFC 8482 section 4.2 allows any TTL. It is long because the HINFO never changes. */

struct denied {
    const struct answer_body *body; /* NULL for a nonexistent name or an empty non-terminal. */
    bool is_missing;
    size_t name_at;
};

/* Adds the template's EDE to the response. Returns true if the query fails over to remote clusters instead. */
__attribute__((noinline)) static bool tell_ede(struct response *y, const struct answer_body *body)
{
    y->ede = body_place(body, body->ede);
    y->ede_len = body->ede_len;
    y->is_cold = body->is_elsewhere && reply_goes_elsewhere(y, body);
    return y->is_cold;
}

/* Writes NXDOMAIN or NODATA for the name being looked up, which is at offset `name_at` in the packet. */
static void put_denial(struct response *y, const struct world_domain *d, const struct denied *no)
{
    if (no->is_missing || (no->body != NULL && no->body->is_nxdomain))
        y->rcode = DNS_NXDOMAIN;
    reply_put_negative(y, d, no->name_at, y->q->name_len);
}

/* Answers an ANY query with a synthesised HINFO record (RFC 8482 section 4.2). */
static void put_any(struct response *y, uint16_t owner)
{
    static const uint8_t hinfo[] = {7, 'R', 'F', 'C', '8', '4', '8', '2', 0};
    reply_put_record(y, owner, DNS_HINFO, DNS_IN, ANY_TTL_S, hinfo, sizeof(hinfo));
}

bool reply_has_in_roster(const struct response *y)
{
    const struct question *q = y->q;
    size_t skip = (size_t)q->exact[0] + 1, len = q->name_len - skip;
    uint64_t key = y->reader->answers->key, hash = hash_bytes(q->loose + skip, len, key);
    const struct roster *r = table_roster(&y->world->table, hash, q->loose + skip, q->exact + skip, len);
    return r != NULL && roster_has(r, roster_hash(q->loose + 1, q->loose[0], key));
}

bool reply_has_at_address(const struct response *y)
{
    uint8_t address[REVERSE_ADDRESS_MAX];
    size_t len = reverse_read(y->q->exact, y->q->name_len, address);
    const struct answers *a = y->reader->answers;
    return len != 0 && addresses_has(&a->addresses, addresses_hash(address, len, a->key));
}

/* Handles a node that has neither the queried type nor a CNAME. */
__attribute__((noinline)) static void put_nothing(struct response *y, const struct answer_body *body, size_t name_at)
{
    const struct world_domain *d = world_domain_of(y->world, y->q->exact, y->q->name_len);
    /* An uncached instance or PTR name looks like an empty non-terminal if static names exist below it. */
    if (body == &body_cold || (body == NULL && reply_is_unasked(y, d))) {
        y->is_cold = true;
        return;
    }
    if (y->q->type == DNS_ANY && body != NULL && body->n_sets > 0) {
        put_any(y, (uint16_t)(0xc000 | name_at));
        return;
    }
    if (d != NULL)
        put_denial(y, d, &(struct denied){.body = body, .name_at = name_at});
    else
        reply_put_negative(y, &y->world->reverse, name_at, y->world->reverse.apex.len);
}

/* Writes the node's records for the query. Returns true if it wrote a CNAME that must be followed. */
static inline bool put_node(struct response *y, const struct reply_set *from, size_t name_at)
{
    if (from->body != NULL) {
        body_use(&from->body->is_used);
        if (from->body->ede_len > 0 && tell_ede(y, from->body))
            return false;
    }
    if (from->set == NULL) {
        put_nothing(y, from->body, name_at);
        return false;
    }
    reply_put_set(y, from, (uint16_t)(0xc000 | name_at));
    if (from->set->type != DNS_CNAME)
        return false;
    /* A CNAME record alone is a complete answer to ANY (RFC 8482 section 4). */
    return y->q->type != DNS_CNAME && y->q->type != DNS_ANY;
}

static bool is_in_chain(const struct answer_node *const *chain, int n, const struct answer_node *node)
{
    for (int i = 0; i < n; i++)
        if (chain[i] == node)
            return true;
    return false;
}

/* Follows the CNAME that was written at `link`. */
__attribute__((noinline)) static void answer_chain(struct response *y, const struct answer_node *node,
                                                   const uint8_t *link)
{
    const struct answer_node *chain[CHAIN_LINKS];
    struct question *q = y->q;
    bool leads_on = true;
    for (int links = 1; leads_on && y->at > link && links <= CHAIN_LINKS; links++) {
        chain[links - 1] = node;
        const uint8_t *target = link + RR_FIXED;
        question_fold(q, target, wire_get16(link + RR_LEN_AT), (size_t)(y->limit - target));
        const struct world_domain *d = world_domain_of(y->world, q->exact, q->name_len);
        if (d == NULL)
            return;
        size_t target_at = (size_t)(target - y->packet);
        uint64_t hash = hash_padded(q->loose, q->name_len, y->reader->answers->key);
        node = table_find(&y->world->table, hash, q->loose, q->exact, q->name_len);
        if (node == NULL && (reply_is_unasked(y, d) || (y->world->has_failover && reply_nobody_goes_elsewhere(y, d)))) {
            y->is_cold = true;
            return;
        }
        if (node == NULL) {
            put_denial(y, d, &(struct denied){.is_missing = true, .name_at = target_at});
            return;
        }
        if (is_in_chain(chain, links, node))
            return;
        struct reply_set from = {.node = node};
        reply_open(y->reader, &from);
        if (y->world->regions != NULL) {
            const struct reply_regions x = {y->reader, y->world->regions, y->rq->round};
            if (reply_enter_region(&x, y->item, q, &from))
                reply_spill(y->reader, &from);
        }
        reply_choose(y->reader, &from, q->type);
        if (links == CHAIN_LINKS && from.set != NULL && from.set->type == DNS_CNAME && q->type != DNS_CNAME)
            return;
        link = y->at;
        leads_on = put_node(y, &from, target_at);
    }
}

void answer_node(struct response *y, const struct reply_set *from)
{
    const uint8_t *link = y->at;
    if (put_node(y, from, DNS_HEADER_LEN))
        answer_chain(y, from->node, link);
}
