/* Writes the response for a local name: the records of the queried type, a referral or a negative response, preceded by
 * any CNAME and DNAME records that lead there.
 *
 * A chain is followed while it stays inside the local domains (RFC 1034 section 4.3.2), for at most CHAIN_LINKS
 * distinct links. A loop or a longer chain gives the partial chain, which the resolver may continue. */
#include "nameserver/answer/source.h"

#include <string.h>

#include "nameserver/answer/compress.h"
#include "nameserver/answer/match.h"
#include "base/counter.h"
#include "base/hash.h"
#include "dns/wire.h"

#define CHAIN_LINKS 16
#define ANY_TTL_S   3600 /* RFC 8482 section 4.2 allows any TTL. It is long because the HINFO never changes. */

/* Adds the template's EDE to the response. Returns true if the query fails over to remote clusters instead. */
__attribute__((noinline)) static bool apply_ede(struct response *resp, const struct selection *sel)
{
    const struct response_template *tmpl = sel->tmpl;
    resp->ede = template_at(tmpl, tmpl->ede);
    resp->ede_len = tmpl->ede_len;
    if (tmpl->is_failing_over)
        resp->is_forwarded = response_try_failover(resp, sel);
    return resp->is_forwarded;
}

/* Writes the SOA of a negative response for the name in resp->q, which is at offset `name_at` in the packet. */
static inline void put_denial(struct response *resp, const struct snapshot_domain *d, size_t name_at)
{
    size_t labels_len = (size_t)resp->q->name_len - d->apex.len;
    size_t apex_at = name_at + labels_len;
    if (name_at != DNS_HEADER_LEN) /* Unlike the QNAME, the name may be compressed. */
        apex_at = compress_skip(resp->packet, name_at, labels_len);
    response_put_negative(resp, d, apex_at);
}

/* Answers an ANY query with a synthesised HINFO record (RFC 8482 section 4.2). */
static void put_any(struct response *resp, uint16_t owner)
{
    static const uint8_t hinfo[] = {7, 'R', 'F', 'C', '8', '4', '8', '2', 0};
    response_put_record(resp, owner, DNS_HINFO, DNS_IN, ANY_TTL_S, hinfo, sizeof(hinfo));
}

/* Returns true if the name at the offset `name_at` is that of the question, not of a CNAME, and is the apex of `d`. */
static bool is_apex_question(const struct response *resp, const struct snapshot_domain *d, size_t name_at)
{
    return name_at == DNS_HEADER_LEN && resp->q->name_len == d->apex.len;
}

/* Responds for a node that has neither the queried type nor a CNAME: normally NODATA, but NXDOMAIN if on_empty asks for
 * it, and HINFO for an ANY query. `tmpl` is NULL for an empty non-terminal. If the client may recurse, the forwarder
 * takes over for a reverse name out of zone, and for the DS records of an apex, which belong to the parent zone
 * (RFC 4035 section 3.1.4.1). */
__attribute__((noinline)) static void put_no_match(struct response *resp, const struct response_template *tmpl,
                                                   size_t name_at)
{
    const struct snapshot_domain *d = response_domain(resp);
    if (d == NULL) /* A reverse name out of zone, for which an upstream may have other records. */
        response_forward_partial(resp);
    if (resp->q->type == DNS_ANY && tmpl != NULL && tmpl->has_records) {
        put_any(resp, compression_pointer(name_at));
        return;
    }
    if (d == NULL) {
        response_put_negative(resp, &resp->snapshot->reverse, name_at);
        return;
    }
    if (resp->q->type == DNS_DS && d->has_parent && is_apex_question(resp, d, name_at))
        response_forward_partial(resp);
    if (tmpl != NULL && tmpl->is_nxdomain)
        resp->rcode = DNS_NXDOMAIN;
    put_denial(resp, d, name_at);
}

/* A CNAME record alone is a complete answer to a query for CNAME, and to one for ANY (RFC 8482 section 4). */
static bool follows_cname(const struct parsed_query *q)
{
    return q->type != DNS_CNAME && q->type != DNS_ANY;
}

/* Writes the node's records for the query, or a negative response if it has none, unless the query fails over to remote
 * clusters. `name_at` is the packet offset of the owner name. Returns true for a CNAME that must be followed. */
static inline bool put_node(struct response *resp, const struct selection *sel, size_t name_at)
{
    if (sel->tmpl != NULL && sel->tmpl->ede_len > 0) {
        bool is_failing_over = apply_ede(resp, sel);
        if (is_failing_over)
            return false;
    }
    if (sel->set == NULL) {
        put_no_match(resp, sel->tmpl, name_at);
        return false;
    }
    response_put_set(resp, sel, compression_pointer(name_at));
    return sel->set->type == DNS_CNAME && follows_cname(resp->q);
}

/* ── CNAME chains, DNAME and referrals ── */

struct chain {
    size_t n;                                      /* Number of CNAME records written. */
    size_t name_at;                                /* Offset in the packet of the current name, which is in resp->q. */
    uint64_t names[CHAIN_LINKS + 1];               /* Hashes of the names so far. One node can stand for many names. */
    const struct answer_node *dnames[CHAIN_LINKS]; /* The DNAME behind each link, or NULL. */
    enum answer_db_view view;                      /* VIEW_CURRENT, except in answer_search_while_loading. */
    bool needs_registry;                           /* The chain has reached a name that is unknown in this view. */
};

bool response_is_repeated(const struct response *resp, uint64_t *seen, size_t n)
{
    seen[n] = hash_padded(resp->q->exact, resp->q->name_len, resp->reader->db->key);
    for (size_t i = 0; i < n; i++)
        if (seen[i] == seen[n])
            return true;
    return false;
}

/* Writes the NS or DNAME RRset of the matched ancestor of the name at `name_at`. */
static void put_ancestor(struct response *resp, const struct name_match *m, size_t name_at, uint16_t type)
{
    struct selection sel = {.node = m->node, .tmpl = node_template(m->node)};
    response_select(resp->reader, &sel, type);
    size_t owner_at = compress_skip(resp->packet, name_at, m->at);
    response_put_set(resp, &sel, compression_pointer(owner_at));
}

/* Writes the NS RRset of a zone cut as the authority section, and clears AA unless an answer record precedes it. If the
 * client may recurse, the forwarder takes over to follow the referral. */
static void put_referral(struct response *resp, const struct name_match *m, size_t name_at)
{
    uint16_t n_answers = resp->n_answers;
    put_ancestor(resp, m, name_at, DNS_NS); /* This counts the records as answers. */
    resp->n_authority = (uint16_t)(resp->n_answers - n_answers);
    resp->n_answers = n_answers;
    if (n_answers == 0) /* AA refers to the first owner name in the answer (RFC 1035 section 4.1.1). */
        resp->flags &= (uint16_t)~DNS_AA;
    response_forward_partial(resp);
}

/* Records the DNAME as the chain's current link and writes it, unless the chain has used it before. */
static void put_dname(struct response *resp, const struct name_match *m, struct chain *c)
{
    c->dnames[c->n] = m->node;
    for (size_t i = 0; i < c->n; i++)
        if (c->dnames[i] == m->node)
            return;
    put_ancestor(resp, m, c->name_at, DNS_DNAME);
}

/* Synthesises the CNAME for a name below a DNAME (RFC 6672 section 3.2). Returns true if it must be followed. Sets
 * YXDOMAIN and returns false if its target would be too long. */
static bool put_substitution(struct response *resp, const struct name_match *m, size_t name_at)
{
    const struct response_template *tmpl = node_template(m->node);
    const struct template_set *set = template_find(tmpl, DNS_DNAME);
    const uint8_t *dname = template_at(tmpl, template_groups(tmpl, set)->ring);
    size_t len = m->at + wire_get16(dname + RR_LEN_AT); /* The labels below the DNAME's owner, then its target. */
    if (len > DNS_NAME_MAX) {
        resp->rcode = DNS_YXDOMAIN;
        counter_add(&resp->reader->counters.yxdomain, 1);
        return false;
    }

    struct dns_name name;
    uint8_t cname[RR_FIXED + DNS_NAME_MAX];
    compress_expand(resp->packet, name_at, &name);
    memcpy(cname, dname, RR_FIXED);
    wire_put16(cname, compression_pointer(name_at));
    wire_put16(cname + RR_TYPE_AT, DNS_CNAME);
    wire_put16(cname + RR_LEN_AT, (uint16_t)len);
    memcpy(cname + RR_FIXED, name.wire, m->at);
    memcpy(cname + RR_FIXED + m->at, dname + RR_FIXED, len - m->at);

    if (compress_put_record(resp, cname))
        resp->n_answers++;
    else
        resp->flags |= DNS_TC;
    return follows_cname(resp->q);
}

/* Returns true if the name can be answered before the registry is loaded: it is under a delegation or DNAME, has static
 * records that are not from a wildcard, or has registered records from saved data (VIEW_SAVED). The query type is
 * ignored, because some clients fail if either their A or their AAAA query does. */
static bool is_known_while_loading(const struct name_match *m, const struct selection *sel, enum answer_db_view view)
{
    if (m->kind != MATCH_NODE)
        return m->kind != MATCH_MISSING;
    if (sel->tmpl == NULL || !sel->tmpl->has_records)
        return false;
    if (node_template(m->node) == &template_registered)
        return view == VIEW_SAVED;
    bool is_wildcard = m->node->name[0] == 1 && m->node->name[1] == '*';
    return !is_wildcard; /* A registered name would override it. */
}

/* Writes the records of a name that exists, except for a CNAME that would make the chain too long. Returns the CNAME
 * record to follow, or NULL. May request an EDE that says that a wildcard has answered for an unknown service. */
static const uint8_t *put_node_link(struct response *resp, const struct name_match *m, const struct selection *sel,
                                    const struct chain *c)
{
    if (m->is_unknown_service && (resp->q->flags & DNS_RD) == 0) /* The client may be a cluster that fails over. */
        resp->q->extras |= QUERY_WILDCARD;
    bool is_cname = sel->set != NULL && sel->set->type == DNS_CNAME;
    if (is_cname && c->n == CHAIN_LINKS)
        return NULL;
    const uint8_t *link = resp->at;
    if (!put_node(resp, sel, c->name_at))
        return NULL;
    return link;
}

/* Writes a DNAME and the CNAME that it implies. Returns that CNAME record if it must be followed, or NULL. */
static const uint8_t *put_dname_link(struct response *resp, const struct name_match *m, struct chain *c)
{
    if (c->n == CHAIN_LINKS)
        return NULL;
    put_dname(resp, m, c);
    const uint8_t *link = resp->at;
    if (!put_substitution(resp, m, c->name_at))
        return NULL;
    return link;
}

/* Writes NXDOMAIN for a name that does not exist, unless the query fails over. */
static void put_missing(struct response *resp, const struct snapshot_domain *d, size_t name_at)
{
    if (resp->snapshot->has_failover)
        resp->is_forwarded = response_try_failover_missing(resp, d);
    if (resp->is_forwarded)
        return;
    resp->rcode = DNS_NXDOMAIN;
    put_denial(resp, d, name_at);
}

/* Returns true for a static name or wildcard that has no records for the query, and hides no service. */
static bool is_vacant(const struct name_match *m, const struct selection *sel)
{
    return m->kind == MATCH_NODE && sel->tmpl == NULL && node_is_static(m->node);
}

/* Marks the query for failover if saved data has no instance for the name, as current data would. */
static void try_failover_while_loading(struct response *resp, const struct snapshot_domain *d,
                                       const struct name_match *m, const struct selection *sel)
{
    if (m->kind == MATCH_MISSING && resp->snapshot->has_failover)
        resp->is_forwarded = response_try_failover_missing(resp, d);
    else if (is_vacant(m, sel))
        resp->is_forwarded = response_try_failover_vacant(resp, d);
    else if (sel->tmpl != NULL && sel->tmpl->is_failing_over)
        resp->is_forwarded = response_try_failover(resp, sel);
}

/* Looks up the name in resp->q, and selects its records in `*sel` if it exists. */
static struct name_match match_and_select(struct response *resp, const struct snapshot_domain *d, struct selection *sel)
{
    struct name_match m = match_name(resp, d);
    if (m.kind == MATCH_NODE && resp->snapshot->has_supplements) {
        const struct answer_node *supplement = match_supplement(resp, m.node);
        if (supplement != NULL)
            m.node = supplement;
    }
    *sel = (struct selection){.node = m.node, .member = m.member};
    if (m.kind == MATCH_NODE)
        source_select(resp, sel);
    return m;
}

/* Writes the records for the chain's current name. Returns the CNAME record to follow, or NULL. While the registry is
 * loading, writes nothing for a name that depends on it, and sets c->needs_registry. */
static const uint8_t *put_link(struct response *resp, const struct snapshot_domain *d, struct chain *c)
{
    struct selection sel;
    struct name_match m = match_and_select(resp, d, &sel);
    bool is_empty_non_terminal = m.kind == MATCH_NODE && sel.tmpl == NULL;
    if (is_empty_non_terminal) /* It may have been a tag until the selection, and be an instance's name now. */
        m = match_and_select(resp, d, &sel);

    c->needs_registry = c->view != VIEW_CURRENT && !is_known_while_loading(&m, &sel, c->view);
    if (c->needs_registry) {
        if (c->view == VIEW_SAVED)
            try_failover_while_loading(resp, d, &m, &sel);
        return NULL;
    }

    switch (m.kind) {
    case MATCH_NODE:
        if (is_vacant(&m, &sel)) {
            resp->is_forwarded = response_try_failover_vacant(resp, d);
            if (resp->is_forwarded)
                break;
        }
        return put_node_link(resp, &m, &sel, c);
    case MATCH_DNAME:
        return put_dname_link(resp, &m, c);
    case MATCH_CUT:
        put_referral(resp, &m, c->name_at);
        break;
    case MATCH_MISSING:
        put_missing(resp, d, c->name_at);
        break;
    case MATCH_WITHHELD:
        response_set_not_ready(resp);
        break;
    }
    return NULL;
}

/* Follows the CNAME record that was written at `link`, if any, and writes the records of each target, whose name
 * replaces that in resp->q. Stops at a loop, at a record that does not fit, and at a target out of zone, for which the
 * forwarder takes over if the client may recurse. */
static void follow_chain(struct response *resp, struct chain *c, const uint8_t *link)
{
    struct parsed_query *q = resp->q;
    (void)response_is_repeated(resp, c->names, 0); /* Records the first name, to detect a loop back to it. */
    while (link != NULL) {
        bool did_fit = resp->at > link && (resp->flags & DNS_TC) == 0; /* Over TCP, TC is not set. */
        if (!did_fit)
            return;

        struct dns_name target;
        c->name_at = compress_skip(resp->packet, (size_t)(link - resp->packet) + RR_FIXED, 0);
        compress_expand(resp->packet, c->name_at, &target);
        query_fold(q, target.wire, target.len, target.len);

        const struct snapshot_domain *d = response_domain(resp);
        if (d == NULL) {
            response_forward_partial(resp);
            return;
        }

        c->n++;
        if (response_is_repeated(resp, c->names, c->n))
            return;
        link = put_link(resp, d, c);
    }
}

/* Follows a new CNAME chain, whose first record was written at `link`. */
__attribute__((noinline)) static void answer_chain(struct response *resp, const uint8_t *link)
{
    follow_chain(resp, &(struct chain){.n = 0}, link);
}

void answer_search(struct response *resp, const struct snapshot_domain *d)
{
    struct chain c = {.name_at = DNS_HEADER_LEN};
    follow_chain(resp, &c, put_link(resp, d, &c));
}

bool answer_search_while_loading(struct response *resp, enum answer_db_view view)
{
    const struct snapshot_domain *d = response_domain(resp);
    if (d == NULL)
        return false;
    struct chain c = {.name_at = DNS_HEADER_LEN, .view = view};
    resp->flags = DNS_AA;
    follow_chain(resp, &c, put_link(resp, d, &c));
    if (resp->is_forwarded)
        return true;
    return !c.needs_registry && resp->rcode != DNS_NXDOMAIN;
}

void answer_node(struct response *resp, const struct selection *sel)
{
    const uint8_t *link = resp->at;
    bool has_cname_to_follow = put_node(resp, sel, DNS_HEADER_LEN);
    if (has_cname_to_follow)
        answer_chain(resp, link);
    else if (resp->q->type == DNS_PTR && response_domain(resp) == NULL) /* An agent must not rename its host. */
        response_forward_partial(resp);
}
