/* The search of RFC 1034 section 4.3.2, as amended by RFC 4592 and RFC 6672. It descends from the apex, with one table
 * lookup per label, until it meets a zone cut, a DNAME or a missing name. A long query name therefore costs no more
 * lookups than the zone has levels.
 *
 * Registered names exist like static ones, whatever their health, so a wildcard covers neither them nor the names below
 * them. */
#include "answer/match.h"

#include <string.h>

#include "answer/db/lookup.h"
#include "base/hash.h"

const struct answer_node instance_node = {.tmpl = &template_registered, .n_loose = 1};
const struct answer_node pointer_node = {.tmpl = &template_registered};

static const struct answer_node *find(const struct response *resp, const uint8_t *loose, const uint8_t *exact,
                                      size_t len)
{
    return table_find(&resp->snapshot->table, hash_bytes(loose, len, resp->reader->db->key), loose, exact, len);
}

const struct answer_node *match_suffix(const struct response *resp, size_t at)
{
    return find(resp, resp->q->loose + at, resp->q->exact + at, resp->q->name_len - at);
}

/* A static name also hides the registered names that differ from it only in '_' and '-'. */
static bool is_shadowed(const struct response *resp, size_t at)
{
    const struct answer_db *db = resp->reader->db;
    uint8_t len = (uint8_t)(resp->q->name_len - at);
    if (table_guess(&resp->snapshot->table, hash_bytes(resp->q->loose + at, len, db->key)) == NULL)
        return false;
    struct dns_name name = {.len = len};
    memcpy(name.wire, resp->q->loose + at, len);
    return snapshot_has_static(db, resp->snapshot, &name, false);
}

const struct answer_node *match_member(const struct response *resp, const struct snapshot_domain *d, size_t at,
                                       const struct member **member)
{
    const struct parsed_query *q = resp->q;
    const struct answer_db *db = resp->reader->db;
    size_t len = q->name_len - at, first_len = 1U + q->exact[at];
    if (d != NULL && len > first_len + d->apex.len && len == first_len + 1 + q->exact[at + first_len] + d->apex.len &&
        (*member = lookup_instance(db, q->loose + at)) != NULL)
        return is_shadowed(resp, at) ? NULL : &instance_node;
    const struct member *first;
    bool is_pointer = (d == NULL || d->is_reverse) && lookup_address(db, q->exact + at, len, &first, 1) > 0;
    return is_pointer && lookup_target_domain(resp->snapshot) != NULL ? &pointer_node : NULL;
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
            return (struct name_match){.kind = MATCH_MISSING, .at = at};
        if (at != apex_at && has_static_set(node, DNS_NS) && (at != 0 || q->type != DNS_DS))
            return (struct name_match){.kind = MATCH_CUT, .node = node, .at = at};
        if (n == 0)
            return (struct name_match){.kind = MATCH_NODE, .node = node};
        if (has_static_set(node, DNS_DNAME))
            return (struct name_match){.kind = MATCH_DNAME, .node = node, .at = at};
    }
}

/* Looks up the name in resp->q with its first `parent_at` bytes replaced by one label, which must not be longer. */
static const struct answer_node *find_child(const struct response *resp, const void *label, size_t len,
                                            size_t parent_at)
{
    uint8_t loose[DNS_NAME_MAX] = {(uint8_t)len}, exact[DNS_NAME_MAX] = {(uint8_t)len};
    size_t parent_len = resp->q->name_len - parent_at;
    memcpy(loose + 1, label, len);
    memcpy(exact + 1, label, len);
    memcpy(loose + 1 + len, resp->q->loose + parent_at, parent_len);
    memcpy(exact + 1 + len, resp->q->exact + parent_at, parent_len);
    return find(resp, loose, exact, 1 + len + parent_len);
}

/* Finds the service that would own the missing name at offset `at`: NAME directly below the apex, or the NAME of
 * _NAME._tcp and _NAME._TAG. Returns false if there is none. */
static bool service_label(const struct parsed_query *q, size_t apex_at, size_t at, const uint8_t **label, size_t *len)
{
    size_t second = 1U + q->exact[0];
    bool is_alias = q->exact[1] == '_' && q->exact[second + 1] == '_' && second + 1 + q->exact[second] == apex_at;
    *label = q->loose + (is_alias ? 2 : at + 1);
    *len = is_alias ? q->exact[0] - 1U : q->exact[at];
    return is_alias || at + 1 + *len == apex_at;
}

static bool is_known_service(const struct response *resp, size_t apex_at, const uint8_t *label, size_t len)
{
    const struct answer_node *node = find_child(resp, label, len, apex_at);
    const struct id_filter *failed = resp->reader->db->failed_services;
    return (node != NULL && node->n_loose != 0) ||
           (failed != NULL && id_filter_has(failed, id_filter_hash(label, len, resp->reader->db->key)));
}

/* Applies the wildcard beside the missing name at m->at, if any (RFC 4592 section 3.3.1). */
static void match_wildcard(const struct response *resp, const struct snapshot_domain *d, struct name_match *m)
{
    const uint8_t *label;
    size_t len, apex_at = (size_t)resp->q->name_len - d->apex.len;
    if (m->at != 0 && match_member(resp, d, m->at, &m->member) != NULL) /* That name is the closest encloser. */
        return;
    m->node = find_child(resp, "*", 1, m->at + 1 + resp->q->exact[m->at]);
    if (m->node == NULL || !service_label(resp->q, apex_at, m->at, &label, &len))
        return;
    if (is_known_service(resp, apex_at, label, len))
        m->node = NULL;
    else
        m->is_unknown_service = true;
}

struct name_match match_name(const struct response *resp, const struct snapshot_domain *d)
{
    struct name_match m =
        d->has_cuts || d->has_wildcards ? descend(resp, d) : (struct name_match){.kind = MATCH_MISSING};
    if (m.kind == MATCH_CUT || m.kind == MATCH_DNAME)
        return m;
    if (!d->has_cuts && !d->has_wildcards)
        m.node = match_suffix(resp, 0);
    if (m.node == NULL || node_template(m.node) == NULL) { /* An instance name may also be an empty non-terminal. */
        const struct answer_node *node = match_member(resp, d, 0, &m.member);
        m.node = node != NULL ? node : m.node;
    }
    if (m.node == NULL && d->has_wildcards)
        match_wildcard(resp, d, &m);
    m.kind = m.node != NULL ? MATCH_NODE : MATCH_MISSING;
    return m;
}

bool match_is_occluded(const struct response *resp)
{
    const struct snapshot_domain *d = snapshot_domain_of(resp->snapshot, resp->q->exact, resp->q->name_len);
    enum match_kind kind = d != NULL && d->has_cuts ? descend(resp, d).kind : MATCH_NODE;
    return kind == MATCH_CUT || kind == MATCH_DNAME;
}
