/* Looks up a query name within its zone, and finds the name itself, a wildcard, a delegation or a DNAME. The search is
 * that of RFC 1034 section 4.3.2, as amended by RFC 4592 and RFC 6672. It descends from the apex, with one table lookup
 * per label, until it meets a zone cut, a DNAME or a missing name. A long query name therefore costs no more lookups
 * than the zone has levels.
 *
 * Registered names exist like static ones, whatever their health, so a wildcard covers neither them nor the names below
 * them. */
#include "nameserver/answer/match.h"

#include <string.h>

#include "nameserver/answer/db/lookup.h"
#include "base/hash.h"

const struct answer_node instance_node = {.tmpl = &template_registered, .n_loose = 1};

/* Returns the table node of a name, which is given in both folded forms (dns/name.h), or NULL. */
static const struct answer_node *find(const struct response *resp, const uint8_t *loose, const uint8_t *exact,
                                      size_t len)
{
    return table_find(&resp->snapshot->table, hash_bytes(loose, len, resp->reader->db->key), loose, exact, len);
}

const struct answer_node *match_suffix(const struct response *resp, size_t at)
{
    return find(resp, resp->q->loose + at, resp->q->exact + at, resp->q->name_len - at);
}

/* Returns true if a static name hides the registered name at offset `at` of the name in resp->q. It also hides those
 * that differ from it only in '_' and '-'. */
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

/* Returns true if a name in the domain has exactly two labels before the apex, as ID.SERVICE does. */
static bool has_instance_form(const uint8_t *name, size_t len, const struct snapshot_domain *d)
{
    size_t second_at = 1U + name[0];
    if (len <= second_at + d->apex.len)
        return false;
    size_t third_at = second_at + 1 + name[second_at];
    return len == third_at + d->apex.len;
}

const struct answer_node *match_instance(const struct response *resp, const struct snapshot_domain *d, size_t at,
                                         const struct member **member)
{
    const struct parsed_query *q = resp->q;
    if (!has_instance_form(q->exact + at, q->name_len - at, d))
        return NULL;
    *member = lookup_instance(resp->reader->db, q->loose + at);
    if (*member == NULL || is_shadowed(resp, at))
        return NULL;
    return &instance_node;
}

/* Returns true if the node is a static name, not a registered one, and has an RRset of this type. */
static bool has_static_set(const struct answer_node *node, uint16_t type)
{
    if (!node_is_static(node))
        return false;
    const struct response_template *tmpl = node_template(node);
    return tmpl != NULL && template_find(tmpl, type) != NULL;
}

/* Walks from the apex down to the name in resp->q, and stops at a zone cut, a DNAME or a missing name. With
 * MATCH_MISSING, `at` locates the next closer name: the missing child of the closest encloser. */
static struct name_match descend(const struct response *resp, const struct snapshot_domain *d)
{
    const struct parsed_query *q = resp->q;
    size_t apex_at = (size_t)q->name_len - d->apex.len;
    uint8_t labels[DNS_NAME_MAX / 2]; /* A stack of the offsets of the labels before the apex. */
    size_t n_labels = 0;
    for (size_t at = 0; at < apex_at; at += 1U + q->exact[at])
        labels[n_labels++] = (uint8_t)at;

    for (size_t at = apex_at;; at = labels[--n_labels]) {
        const struct answer_node *node = match_suffix(resp, at);
        if (node == NULL)
            return (struct name_match){.kind = MATCH_MISSING, .at = at};

        bool is_whole_name = at == 0;
        bool is_cut = at != apex_at && has_static_set(node, DNS_NS);
        bool is_answered_by_parent = is_whole_name && q->type == DNS_DS;
        if (is_cut && !is_answered_by_parent)
            return (struct name_match){.kind = MATCH_CUT, .node = node, .at = at};
        if (is_whole_name)
            return (struct name_match){.kind = MATCH_NODE, .node = node};
        if (has_static_set(node, DNS_DNAME))
            return (struct name_match){.kind = MATCH_DNAME, .node = node, .at = at};
    }
}

/* Looks up the name in resp->q with its first `parent_at` bytes replaced by one label, which must not be longer. */
static const struct answer_node *find_child(const struct response *resp, const void *label, size_t len,
                                            size_t parent_at)
{
    uint8_t loose[DNS_NAME_MAX] = {(uint8_t)len};
    uint8_t exact[DNS_NAME_MAX] = {(uint8_t)len};
    size_t parent_len = resp->q->name_len - parent_at;
    memcpy(loose + 1, label, len);
    memcpy(exact + 1, label, len);
    memcpy(loose + 1 + len, resp->q->loose + parent_at, parent_len);
    memcpy(exact + 1 + len, resp->q->exact + parent_at, parent_len);
    return find(resp, loose, exact, 1 + len + parent_len);
}

/* Sets `*label` and `*len` to the service that would own the missing name at offset `at`: NAME directly below the apex,
 * or the NAME of _NAME._tcp and _NAME._TAG. Returns false if the name has neither form. */
static bool service_label(const struct parsed_query *q, size_t apex_at, size_t at, const uint8_t **label, size_t *len)
{
    size_t second_at = 1U + q->exact[0];
    bool has_underscores = q->exact[1] == '_' && q->exact[second_at + 1] == '_';
    if (has_underscores && second_at + 1 + q->exact[second_at] == apex_at) {
        *label = q->loose + 2; /* After the length octet and the underscore. */
        *len = q->exact[0] - 1U;
        return true;
    }
    *label = q->loose + at + 1;
    *len = q->exact[at];
    return at + 1 + *len == apex_at;
}

/* Returns true if the service is registered, or if its last instance failed and was removed recently. */
static bool is_known_service(const struct response *resp, size_t apex_at, const uint8_t *label, size_t len)
{
    const struct answer_node *node = find_child(resp, label, len, apex_at);
    if (node != NULL && !node_is_static(node))
        return true;
    const struct id_filter *failed = resp->reader->db->failed_services;
    return failed != NULL && id_filter_has(failed, id_filter_hash(label, len, resp->reader->db->key));
}

/* Returns true if the name in resp->q is a service's name followed by a search domain, and its ancestor at offset `at`
 * is at or above that domain. */
static bool is_search_suffix(const struct response *resp, size_t at)
{
    const struct parsed_query *q = resp->q;
    return q->name_len - at <= search_suffix_len(&resp->snapshot->private_domains, q->exact, q->name_len);
}

/* Sets m->node to the wildcard beside the missing name at m->at, if any (RFC 4592 section 3.3.1). No wildcard covers
 * the names of a known service, or a service's name followed by a search domain. If it covers a name that a service
 * could own, sets m->is_unknown_service. */
static void match_wildcard(const struct response *resp, const struct snapshot_domain *d, struct name_match *m)
{
    size_t parent_at = m->at + 1 + resp->q->exact[m->at];
    if (m->at != 0) {
        const struct answer_node *encloser = match_instance(resp, d, m->at, &m->member);
        if (encloser != NULL) /* The name exists outside the table, and has no wildcard below it. */
            return;
        if (is_search_suffix(resp, parent_at))
            return;
    }

    m->node = find_child(resp, "*", 1, parent_at);
    if (m->node == NULL)
        return;

    size_t apex_at = (size_t)resp->q->name_len - d->apex.len;
    const uint8_t *label;
    size_t len;
    if (!service_label(resp->q, apex_at, m->at, &label, &len))
        return;
    if (is_known_service(resp, apex_at, label, len))
        m->node = NULL;
    else
        m->is_unknown_service = true;
}

/* Returns true if the name in resp->q is at or below that of a withheld service, or is one of its SRV aliases. */
static bool is_withheld(const struct response *resp, const struct snapshot_domain *d)
{
    const struct parsed_query *q = resp->q;
    const struct withheld_service *w = resp->reader->db->withheld;
    size_t apex_at = (size_t)q->name_len - d->apex.len;
    if (w == NULL || d->is_reverse || apex_at == 0)
        return false;
    size_t last_at = 0;
    while (last_at + 1 + q->exact[last_at] < apex_at)
        last_at += 1U + q->exact[last_at];
    const uint8_t *label;
    size_t len;
    (void)service_label(q, apex_at, last_at, &label, &len);
    for (; w != NULL; w = w->next)
        if (w->has_servfail && strlen(w->folded) == len && memcmp(w->folded, label, len) == 0)
            return true;
    return false;
}

/* Tries the name table, the instance names and the wildcards, in that order. */
static struct name_match match_once(const struct response *resp, const struct snapshot_domain *d)
{
    struct name_match m = {.kind = MATCH_MISSING};
    if (d->has_cuts || d->has_wildcards)
        m = descend(resp, d);
    else
        m.node = match_suffix(resp, 0);
    if (m.kind == MATCH_CUT || m.kind == MATCH_DNAME)
        return m;

    if (m.node == NULL || node_template(m.node) == NULL) { /* An instance name may also be an empty non-terminal. */
        const struct answer_node *node = match_instance(resp, d, 0, &m.member);
        if (node != NULL)
            m.node = node;
        else if (is_withheld(resp, d))
            return (struct name_match){.kind = MATCH_WITHHELD};
    }

    if (m.node == NULL && d->has_wildcards)
        match_wildcard(resp, d, &m);
    m.kind = m.node != NULL ? MATCH_NODE : MATCH_MISSING;
    return m;
}

struct name_match match_name(const struct response *resp, const struct snapshot_domain *d)
{
    for (;;) { /* The name may pass from an instance to a tag during the search. */
        uint64_t version = answer_db_version(resp->reader->db);
        struct name_match m = match_once(resp, d);
        if (answer_db_version(resp->reader->db) == version)
            return m;
    }
}

struct name_match match_published(const struct answer_db *db, const struct snapshot_domain *d,
                                  const struct dns_name *name)
{
    struct parsed_query q = {.type = DNS_A};
    query_fold(&q, name->wire, name->len, name->len);
    /* The search only reads the reader's pointer to the database, so any reader will do. */
    const struct response resp = {.reader = db->readers[0], .snapshot = db->snapshot, .q = &q};
    return match_name(&resp, d);
}

const struct answer_node *match_supplement(const struct response *resp, const struct answer_node *node)
{
    const struct parsed_query *q = resp->q;
    const struct table *supplements = &resp->snapshot->supplements;
    const struct answer_node *found;
    if (node_is_static(node)) { /* It may be a wildcard. */
        found = table_find(supplements, node->hash, node->name, node->name, node->len);
    } else {
        uint64_t hash = hash_bytes(q->loose, q->name_len, resp->reader->db->key);
        found = table_find(supplements, hash, q->loose, q->exact, q->name_len);
    }
    if (found == NULL || (q->type != DNS_ANY && !has_static_set(found, q->type)))
        return NULL;
    return found;
}

bool match_is_occluded(const struct response *resp)
{
    const struct snapshot_domain *d = response_domain(resp);
    if (d == NULL || !d->has_cuts)
        return false;
    enum match_kind kind = descend(resp, d).kind;
    return kind == MATCH_CUT || kind == MATCH_DNAME;
}
