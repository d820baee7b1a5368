/* Holds the state of a DNS response while its records are written after the question section. Internal to answer/. */
#ifndef NAMESERVER_ANSWER_RESPONSE_H
#define NAMESERVER_ANSWER_RESPONSE_H

#include <string.h>

#include "nameserver/answer/answer.h"
#include "nameserver/answer/db/snapshot.h"
#include "base/minmax.h"
#include "dns/query.h"
#include "dns/reverse.h"

#define RESPONSE_SUFFIXES 64 /* Maximum number of compression targets per response. */

struct response_suffix {
    uint16_t at; /* Offset of a label in the packet. */
    uint8_t len; /* Uncompressed length of the name that starts there. */
};

struct response {
    struct answer_reader *reader;
    const struct answer_request *rq;
    const struct snapshot *snapshot;
    struct parsed_query *q;
    struct answer_item *item;
    bool is_forwarded; /* The query fails over or the response is partial, so the forwarder takes over. */
    uint64_t lease_ms; /* Current time on the lease clock. */
    uint64_t version;  /* answer_db_version before the batch's first lookup. */
    uint8_t *packet;
    uint8_t *at;    /* Write position of the next record. */
    uint8_t *end;   /* End of the space for records; the remainder is reserved for OPT. */
    uint8_t *limit; /* End of the space for the whole response. */
    uint16_t n_answers, n_authority, n_additional;
    uint16_t flags; /* Header flags to set, such as AA and TC. */
    uint16_t ra;    /* DNS_RA if the client may use forwarding or RA is always set; otherwise 0. */
    uint16_t rcode; /* Includes the EDNS extended RCODE bits. */
    uint8_t ede_len, n_suffixes;
    const uint8_t *ede;          /* A complete EDE option to append, or NULL. */
    const uint8_t *narrowed_ede; /* A second one, valid only with QUERY_NARROWED. */
    struct response_suffix suffixes[RESPONSE_SUFFIXES];
};

/* Returns the number of bytes still available for records. */
static inline size_t response_room(const struct response *resp)
{
    return (size_t)(resp->end - resp->at);
}

/* Returns the TTL of a registered name's records, before leases shorten it. */
static inline uint32_t response_ttl_s(const struct response *resp, const struct member_list *list)
{
    return MAX(list->ttl_s, resp->snapshot->ttl_floor_s);
}

/* Returns the local domain of the name in resp->q, or NULL if it is out of zone. */
static inline const struct snapshot_domain *response_domain(const struct response *resp)
{
    return snapshot_domain_of(resp->snapshot, resp->q->exact, resp->q->name_len);
}

/* Returns the length of the QNAME in the packet. The name in resp->q differs from it after a CNAME. */
static inline size_t response_qname_len(const struct response *resp)
{
    return (size_t)resp->q->end - DNS_HEADER_LEN - 2 * sizeof(uint16_t); /* QTYPE and QCLASS follow. */
}

/* Returns the compression pointer to the name at a packet offset (RFC 1035 section 4.1.4). */
static inline uint16_t compression_pointer(size_t at)
{
    return (uint16_t)(0xc000 | at);
}

/* Copies the address of a valid Client Subnet into zeroed `address`. Returns the address length of its family. */
static inline uint8_t subnet_copy_address(const struct parsed_query *q, uint8_t address[16])
{
    memcpy(address, q->subnet + SUBNET_ADDRESS_AT, q->subnet_len - SUBNET_ADDRESS_AT);
    bool is_v4 = wire_get16(q->subnet) == 1; /* The IANA address family number. */
    return is_v4 ? 4 : 16;
}

/* Returns true if the client may use forwarding and its query has the RD flag. */
static inline bool response_may_recurse(const struct answer_item *item, const struct parsed_query *q)
{
    return item->out_of_zone == OUT_OF_ZONE_FORWARDED && (q->flags & DNS_RD) != 0;
}

/* Hands an incomplete local response to the forwarder (see answer_item.is_partial). Does nothing if the client may not
 * recurse or the query is already marked for forwarding. */
static inline void response_forward_partial(struct response *resp)
{
    if (resp->is_forwarded || !response_may_recurse(resp->item, resp->q))
        return;
    resp->is_forwarded = true;
    resp->item->is_partial = true;
}

/* The result of a lookup: the node's RRset of the queried type (or its CNAME) and the record to put first. */
struct selection {
    const struct answer_node *node;       /* NULL if the name does not exist. See also instance_node. */
    const struct response_template *tmpl; /* NULL for an empty non-terminal. */
    const struct template_set *set;       /* The selected RRset, or NULL if none matches the query type. */
    const struct member_name *name;       /* For a registered name, its members or service. */
    const struct member *member;          /* For an instance name, the instance. */
    uint64_t hash, key;                   /* For a registered name, its hash and its key in the worker's cache. */
    /* The rotation counter and cached template, or NULL if there are none yet. With the tag 0, balanced RRsets start at
     * a random record. */
    struct template_entry *entry;
    /* With a target, the list whose plan chose it, and the name's version at that time. */
    const struct member_list *list;
    uint64_t version;
    uint8_t client_region;   /* The client's region, or 0 for none. */
    uint8_t target_region;   /* The region whose instances it receives, or 0 for all. */
    uint32_t rotation_index; /* This and `first` are not set for TEMPLATE_BALANCED. */
    uint32_t first;          /* Index in the first priority group of the record that starts the answer. */
};

/* Returns the single instance that a registered name stands for, or NULL for a service, tag or named port. An instance
 * whose ID equals a tag takes over the tag's name. `list` is the member list of sel->name. */
static inline const struct member *selection_instance(const struct selection *sel, const struct member_list *list)
{
    if (sel->member != NULL)
        return sel->member;
    return list->namesake;
}

/* The node that stands for all instance names, which are not in the name table. */
extern const struct answer_node instance_node;

#define TEMPLATE_LINES 3 /* Cache lines that cover the header, RRsets and groups of most templates. */

/* Prefetches `n` cache lines; invalid addresses are harmless. Always inlined, because gcc considers a function that
 * only prefetches to have no effect and removes calls to it. */
__attribute__((always_inline)) static inline void prefetch_lines(const void *at, unsigned n)
{
#pragma GCC unroll 8
    for (unsigned i = 0; i < n; i++)
        __builtin_prefetch((const void *)((uintptr_t)at + 64 * (uintptr_t)i));
}

/* Sets sel->set to the template's RRset for `type`, or else to its CNAME, or to NULL. Prefetches the records and,
 * unless the RRset is balanced, advances its rotation and sets sel->first. */
void response_select(struct answer_reader *r, struct selection *sel, uint16_t type);
/* Writes as much as fits of the selected RRset, in rotation order, and of its additional records. `owner` is a
 * compression pointer to the owner name. Returns false if the RRset was truncated. */
bool response_put_set(struct response *resp, const struct selection *sel, uint16_t owner);
/* Selects the records of a TEMPLATE_BALANCED RRset for this client, advances its rotation and copies them. Returns how
 * many of the `*n_selected` fit. May lengthen the Client Subnet scope, and requests an EDE if addresses are omitted. */
uint32_t response_put_balanced(struct response *resp, const struct selection *sel, uint32_t *n_selected);
/* Adds the addresses of the targets of a static RRset that was just written at packet offset `at`. Leaves the RRset's
 * owner name in resp->q. Over UDP, sets TC if the in-domain glue of a referral does not fit. */
void response_put_targets(struct response *resp, const struct template_set *set, size_t at);
/* Writes the domain's SOA for a NODATA or NXDOMAIN response. `apex_at` is the offset of the apex name in the packet.
 * Sets TC instead if the record does not fit. */
void response_put_negative(struct response *resp, const struct snapshot_domain *d, size_t apex_at);
/* Writes one answer record, or sets TC if it does not fit. `owner` is a compression pointer. */
void response_put_record(struct response *resp, uint16_t owner, uint16_t type, uint16_t class, uint32_t ttl_s,
                         const void *rdata, uint16_t len);

/* Marks the query for failover to the remote clusters of its registered name. Only a query with RD is eligible, and
 * only for A, AAAA or SRV unless it would get NXDOMAIN. Returns true if it was marked. */
bool response_try_failover(struct response *resp, const struct selection *sel);
/* Marks an eligible query for a name that does not exist in `d` for failover to remote clusters: those of the service
 * above the name, or the domain's for an unknown service. Returns true if it did. */
bool response_try_failover_missing(struct response *resp, const struct snapshot_domain *d);
/* Like response_try_failover_missing, for a static name without addresses, which leaves room for a service. Only A,
 * AAAA and SRV queries fail over. If they lack RD, requests an EDE that sends the querying cluster to the next one. */
bool response_try_failover_vacant(struct response *resp, const struct snapshot_domain *d);
/* Writes the records for an existing name after response_select, following CNAMEs. The name may instead get a negative
 * response, or the query may be marked for the forwarder (resp->is_forwarded). */
void answer_node(struct response *resp, const struct selection *sel);
/* Looks up the name in resp->q in its domain `d`, where a wildcard, delegation or DNAME may cover it, and writes the
 * records, referral or negative response, following CNAMEs. May mark the query for the forwarder instead. */
void answer_search(struct response *resp, const struct snapshot_domain *d);
/* Like answer_search, while the registry is loading (VIEW_SAVED or VIEW_NONE). Returns false if the name is out of
 * zone, the result is NXDOMAIN or the response needs the current registry; the caller must then discard it. */
bool answer_search_while_loading(struct response *resp, enum answer_db_view view);
/* Stores the hash of the name in resp->q in seen[n]. Returns true if an earlier element has the same value. */
bool response_is_repeated(const struct response *resp, uint64_t *seen, size_t n);
/* Sets SERVFAIL with the Extended DNS Error "Not Ready" (RFC 8914 section 4.15). */
void response_set_not_ready(struct response *resp);
/* Answers a class CH query, or sets REFUSED. */
void answer_chaos(struct response *resp);

#endif
