/* Finds the zone data that governs a name, taking delegations, DNAME and wildcards into account. Internal to
 * answer/, except for match_published. */
#ifndef NAMESERVER_ANSWER_MATCH_H
#define NAMESERVER_ANSWER_MATCH_H

#include "nameserver/answer/response.h"

enum match_kind {
    MATCH_MISSING,  /* The name does not exist, and `node` is NULL. */
    MATCH_NODE,     /* `node` is the name, the wildcard that covers it, or instance_node. */
    MATCH_CUT,      /* `node` is a delegation at or above the name. */
    MATCH_DNAME,    /* `node` has a DNAME and is above the name. */
    MATCH_WITHHELD, /* The name has no records, and belongs to a withheld service. */
};

struct name_match {
    enum match_kind kind;
    const struct answer_node *node;
    const struct member *member; /* Set for instance_node. */
    size_t at;                   /* For MATCH_CUT and MATCH_DNAME, the offset of the node's name within the name. */
    bool is_unknown_service;     /* `node` is a wildcard, which a registration could replace. */
};

/* Looks up the name in resp->q, which lies in the domain `d`. A DS query for a zone cut gives MATCH_NODE, because the
 * parent zone is authoritative for that type (RFC 4035 section 3.1.4.1). */
struct name_match match_name(const struct response *resp, const struct snapshot_domain *d);
/* Like match_name, for an address query that no client has sent. `d` is the name's domain in the current snapshot. */
struct name_match match_published(const struct answer_db *db, const struct snapshot_domain *d,
                                  const struct dns_name *name);
/* Returns the node of the name in resp->q without its first `at` bytes, even if a cut or DNAME occludes it, or NULL. */
const struct answer_node *match_suffix(const struct response *resp, size_t at);
/* Returns instance_node and sets `*member` if the name in resp->q without its first `at` bytes is the ID.SERVICE name
 * of an instance in the domain `d`. Otherwise returns NULL. */
const struct answer_node *match_instance(const struct response *resp, const struct snapshot_domain *d, size_t at,
                                         const struct member **member);
/* Returns the supplement that answers the query in resp->q in place of `node`, which has matched its name. Returns NULL
 * if the name has no supplement with the queried type. Needs only the `reader`, `snapshot` and `q` members. */
const struct answer_node *match_supplement(const struct response *resp, const struct answer_node *node);
/* Returns true if a delegation or DNAME takes precedence over the node of the name in resp->q. Needs only the `reader`,
 * `snapshot` and `q` members. */
bool match_is_occluded(const struct response *resp);

#endif
