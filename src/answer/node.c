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

struct denial {
    const struct response_template *tmpl; /* NULL for a nonexistent name or an empty non-terminal. */
    bool is_missing;
    size_t name_at;
};

/* Adds the template's EDE to the response. Returns true if the query fails over to remote clusters instead. */
__attribute__((noinline)) static bool apply_ede(struct response *resp, const struct response_template *tmpl)
{
    resp->ede = template_at(tmpl, tmpl->ede);
    resp->ede_len = tmpl->ede_len;
    resp->is_deferred = tmpl->is_failing_over && response_try_failover(resp, tmpl);
    return resp->is_deferred;
}

/* Writes NXDOMAIN or NODATA for the name being looked up, which is at offset `name_at` in the packet. */
static void put_denial(struct response *resp, const struct snapshot_domain *d, const struct denial *denial)
{
    if (denial->is_missing || (denial->tmpl != NULL && denial->tmpl->is_nxdomain))
        resp->rcode = DNS_NXDOMAIN;
    response_put_negative(resp, d, denial->name_at, resp->q->name_len);
}

/* Answers an ANY query with a synthesised HINFO record (RFC 8482 section 4.2). */
static void put_any(struct response *resp, uint16_t owner)
{
    static const uint8_t hinfo[] = {7, 'R', 'F', 'C', '8', '4', '8', '2', 0};
    response_put_record(resp, owner, DNS_HINFO, DNS_IN, ANY_TTL_S, hinfo, sizeof(hinfo));
}

bool response_may_be_id(const struct response *resp)
{
    const struct parsed_query *q = resp->q;
    size_t skip = (size_t)q->exact[0] + 1, len = q->name_len - skip;
    uint64_t key = resp->reader->db->key, hash = hash_bytes(q->loose + skip, len, key);
    const struct id_filter *r = table_id_filter(&resp->snapshot->table, hash, q->loose + skip, q->exact + skip, len);
    return r != NULL && id_filter_has(r, id_filter_hash(q->loose + 1, q->loose[0], key));
}

bool response_may_be_ptr(const struct response *resp)
{
    uint8_t address[REVERSE_ADDRESS_MAX];
    size_t len = reverse_parse(resp->q->exact, resp->q->name_len, address);
    const struct answer_db *a = resp->reader->db;
    return len != 0 && addr_index_has(&a->addresses, addr_index_hash(address, len, a->key));
}

/* Handles a node that has neither the queried type nor a CNAME. */
__attribute__((noinline)) static void put_no_match(struct response *resp, const struct response_template *tmpl,
                                                   size_t name_at)
{
    const struct snapshot_domain *d = snapshot_domain_of(resp->snapshot, resp->q->exact, resp->q->name_len);
    /* An uncached instance or PTR name looks like an empty non-terminal if static names exist below it. */
    if (tmpl == &template_uncached || (tmpl == NULL && response_needs_build(resp, d))) {
        resp->is_deferred = true;
        return;
    }
    if (resp->q->type == DNS_ANY && tmpl != NULL && tmpl->n_sets > 0) {
        put_any(resp, (uint16_t)(0xc000 | name_at));
        return;
    }
    if (d != NULL)
        put_denial(resp, d, &(struct denial){.tmpl = tmpl, .name_at = name_at});
    else
        response_put_negative(resp, &resp->snapshot->reverse, name_at, resp->snapshot->reverse.apex.len);
}

/* Writes the node's records for the query. Returns true if it wrote a CNAME that must be followed. */
static inline bool put_node(struct response *resp, const struct selection *sel, size_t name_at)
{
    if (sel->tmpl != NULL) {
        template_mark_used(&sel->tmpl->is_used);
        if (sel->tmpl->ede_len > 0 && apply_ede(resp, sel->tmpl))
            return false;
    }
    if (sel->set == NULL) {
        put_no_match(resp, sel->tmpl, name_at);
        return false;
    }
    response_put_set(resp, sel, (uint16_t)(0xc000 | name_at));
    if (sel->set->type != DNS_CNAME)
        return false;
    /* A CNAME record alone is a complete answer to ANY (RFC 8482 section 4). */
    return resp->q->type != DNS_CNAME && resp->q->type != DNS_ANY;
}

static bool is_in_chain(const struct answer_node *const *chain, int n, const struct answer_node *node)
{
    for (int i = 0; i < n; i++)
        if (chain[i] == node)
            return true;
    return false;
}

/* Follows the CNAME that was written at `link`. */
__attribute__((noinline)) static void answer_chain(struct response *resp, const struct answer_node *node,
                                                   const uint8_t *link)
{
    const struct answer_node *chain[CHAIN_LINKS];
    struct parsed_query *q = resp->q;
    bool has_next = true;
    for (int links = 1; has_next && resp->at > link && links <= CHAIN_LINKS; links++) {
        chain[links - 1] = node;
        const uint8_t *target = link + RR_FIXED;
        query_fold(q, target, wire_get16(link + RR_LEN_AT), (size_t)(resp->limit - target));
        const struct snapshot_domain *d = snapshot_domain_of(resp->snapshot, q->exact, q->name_len);
        if (d == NULL)
            return;
        size_t target_at = (size_t)(target - resp->packet);
        uint64_t hash = hash_padded(q->loose, q->name_len, resp->reader->db->key);
        node = table_find(&resp->snapshot->table, hash, q->loose, q->exact, q->name_len);
        if (node == NULL &&
            (response_needs_build(resp, d) || (resp->snapshot->has_failover && response_failover_missing(resp, d)))) {
            resp->is_deferred = true;
            return;
        }
        if (node == NULL) {
            put_denial(resp, d, &(struct denial){.is_missing = true, .name_at = target_at});
            return;
        }
        if (is_in_chain(chain, links, node))
            return;
        struct selection sel = {.node = node};
        response_use_node(resp->reader, &sel);
        if (resp->snapshot->regions != NULL) {
            const struct response_regions x = {resp->reader, resp->snapshot->regions, resp->rq->retries};
            if (response_use_region(&x, resp->item, q, &sel))
                response_spill_over(resp->reader, &sel);
        }
        response_select(resp->reader, &sel, q->type);
        if (links == CHAIN_LINKS && sel.set != NULL && sel.set->type == DNS_CNAME && q->type != DNS_CNAME)
            return;
        link = resp->at;
        has_next = put_node(resp, &sel, target_at);
    }
}

void answer_node(struct response *resp, const struct selection *sel)
{
    const uint8_t *link = resp->at;
    if (put_node(resp, sel, DNS_HEADER_LEN))
        answer_chain(resp, sel->node, link);
}
