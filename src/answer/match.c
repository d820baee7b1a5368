/* The search of RFC 1034 section 4.3.2, as amended by RFC 4592 and RFC 6672. It descends from the apex, with one table
 * lookup per label, until it meets a zone cut, a DNAME or a missing name. A long query name therefore costs no more
 * lookups than the zone has levels.
 *
 * Registered names exist like static ones, whatever their health, so a wildcard covers neither them nor the names below
 * them. */
#include "answer/match.h"

#include <string.h>

#include "base/hash.h"

static const struct answer_node *find(const struct response *resp, const uint8_t *loose, const uint8_t *exact,
                                      size_t len)
{
    return table_find(&resp->snapshot->table, hash_bytes(loose, len, resp->reader->db->key), loose, exact, len);
}

const struct answer_node *match_suffix(const struct response *resp, size_t at)
{
    return find(resp, resp->q->loose + at, resp->q->exact + at, resp->q->name_len - at);
}

static bool has_static_set(const struct answer_node *node, uint16_t type)
{
    const struct response_template *tmpl = node->n_loose == 0 ? node_template(node) : NULL;
    return tmpl != NULL && template_find(tmpl, type) != NULL;
}

/* With MATCH_MISSING, `at` locates the next closer name: the missing child of the closest encloser. */
static struct name_match descend(const struct response *resp, const struct snapshot_domain *d)
{
    const struct parsed_query *q = resp->q;
    uint8_t labels[DNS_NAME_MAX / 2];
    size_t n = 0, apex_at = (size_t)q->name_len - d->apex.len;
    for (size_t at = 0; at < apex_at; at += 1U + q->exact[at])
        labels[n++] = (uint8_t)at;
    for (size_t at = apex_at;; at = labels[--n]) {
        const struct answer_node *node = match_suffix(resp, at);
        if (node == NULL)
            return (struct name_match){MATCH_MISSING, NULL, at};
        if (at != apex_at && has_static_set(node, DNS_NS) && (at != 0 || q->type != DNS_DS))
            return (struct name_match){MATCH_CUT, node, at};
        if (n == 0)
            return (struct name_match){MATCH_NODE, node, 0};
        if (has_static_set(node, DNS_DNAME))
            return (struct name_match){MATCH_DNAME, node, at};
    }
}

/* Returns the wildcard beside the missing name at offset `at` (RFC 4592 section 3.3.1), or NULL. */
static const struct answer_node *find_wildcard(const struct response *resp, size_t at)
{
    const struct parsed_query *q = resp->q;
    /* The result must not depend on whether an enclosing instance or PTR name happens to have a node. */
    if (at != 0 && (response_may_be_id(resp, at) || response_may_be_ptr(resp, at)))
        return NULL;
    uint8_t loose[DNS_NAME_MAX] = "\1*", exact[DNS_NAME_MAX] = "\1*";
    size_t encloser_at = at + 1 + q->exact[at], len = q->name_len - encloser_at;
    memcpy(loose + 2, q->loose + encloser_at, len);
    memcpy(exact + 2, q->exact + encloser_at, len);
    return find(resp, loose, exact, 2 + len);
}

struct name_match match_name(const struct response *resp, const struct snapshot_domain *d)
{
    struct name_match m =
        d->has_cuts || d->has_wildcards ? descend(resp, d) : (struct name_match){.kind = MATCH_MISSING};
    if (m.kind != MATCH_MISSING)
        return m;
    m.node = match_suffix(resp, 0); /* Also after a descent, because a PTR name may have no parent. */
    if (m.node == NULL && response_needs_build(resp, d))
        return (struct name_match){.kind = MATCH_UNCACHED};
    if (m.node == NULL && d->has_wildcards)
        m.node = find_wildcard(resp, m.at);
    m.kind = m.node != NULL ? MATCH_NODE : MATCH_MISSING;
    return m;
}

bool match_is_occluded(const struct response *resp)
{
    const struct snapshot_domain *d = snapshot_domain_of(resp->snapshot, resp->q->exact, resp->q->name_len);
    enum match_kind kind = d != NULL && d->has_cuts ? descend(resp, d).kind : MATCH_NODE;
    return kind == MATCH_CUT || kind == MATCH_DNAME;
}
