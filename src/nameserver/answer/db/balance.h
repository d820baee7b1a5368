/* Selects the addresses of an A or AAAA response so that the load stays balanced (`answer = balanced`). An address may
 * follow the first one only if that does not change the shares, whether the client takes the first address, sorts them
 * (RFC 6724 section 6) or receives them shuffled. "Balanced responses" in docs/design/query-path.md derives the rule.
 * These functions do not allocate and know nothing about DNS messages. */
#ifndef NAMESERVER_ANSWER_DB_BALANCE_H
#define NAMESERVER_ANSWER_DB_BALANCE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "dns/wire.h"

#define BALANCE_MAX       4096 /* Maximum number of addresses that balance_select returns. */
#define BALANCE_MIXED_MAX 32   /* Larger sets never mix weights in a response, which bounds the search. */

struct balance_address { /* An IP address as a 128-bit integer. IPv4 uses the top 32 bits. */
    uint64_t high, low;
};

/* Converts an address of 4 or 16 bytes in network byte order. */
static inline struct balance_address balance_address(const uint8_t *bytes, size_t len)
{
    uint64_t top = (uint64_t)wire_get32(bytes) << 32;
    if (len == 4)
        return (struct balance_address){top, 0};
    return (struct balance_address){top | wire_get32(bytes + 4),
                                    (uint64_t)wire_get32(bytes + 8) << 32 | wire_get32(bytes + 12)};
}

/* ── clients ── */

struct balance_source { /* An address from which a client may connect. */
    struct balance_address address;
    uint8_t subnet_bits; /* Prefix length of its subnet, or a lower bound. */
    bool is_v6;
};

struct balance_host { /* The addresses of the server's host. Index 0 is IPv4, index 1 is IPv6. */
    const struct balance_source *sources[2];
    uint32_t n[2];
};

/* Sorts and adjusts `sources` in place, and makes `host` point into the array. */
void balance_host_init(struct balance_host *host, struct balance_source *sources, uint32_t n);

struct balance_client {
    struct balance_address address;
    uint8_t len;        /* Address length: 4, 16, or 0 if the address is unknown. */
    uint8_t known_bits; /* Less than 8 * len for a truncated EDNS Client Subnet. */
};

/* ── address sets ── */

struct balance_member {
    uint32_t weight;
    uint8_t kind;     /* Addresses of one kind have the same scope, label and precedence. */
    int8_t next_bits; /* Prefix length shared with the next member, or -1 if the two never appear together. */
};

struct balance_set {
    uint32_t n, min_weight;
    uint8_t len;        /* Address length: 4 or 16. */
    int8_t common_bits; /* The minimum of next_bits over all members but the last. */
    bool is_v4_only;    /* The name has no IPv6 address, so clients compare prefixes only within their subnet. */
    struct balance_member members[];
};

static inline size_t balance_set_size(size_t n) /* Returns the size in bytes of a set with n members. */
{
    return sizeof(struct balance_set) + n * sizeof(struct balance_member);
}

struct balance_input {
    struct balance_address address;
    uint32_t weight; /* At least 1. */
    uint32_t index;  /* For the caller's use. */
    uint64_t group;  /* Set by balance_set_init. */
};

/* Completes a set whose n >= 1, len and is_v4_only are given. Sorts the n distinct `inputs` into member order. */
void balance_set_init(struct balance_set *set, struct balance_input *inputs);

/* ── selection ── */

struct balance_query {
    const struct balance_set *set;
    const uint8_t *addresses; /* Member i has its address, in network byte order, at addresses + i * stride. */
    size_t stride;
    const struct balance_host *host;
    struct balance_client client;
    uint32_t first; /* The member that the weighted rotation has chosen. */
    uint32_t level; /* Uniformly random below the weight of `first`. May be 0 if that is the set's min_weight. */
    uint32_t max;   /* Maximum number of members to select: 1 to BALANCE_MAX, and at most set->n. */
};

struct balance_run { /* Consecutive members. Member 0 follows the last one. */
    uint16_t first, n;
};

/* Stores the members of the response in `out`, starting with q->first. Returns the number of runs: 1 to q->max.
 *
 * Averaged over a rotation, the time does not depend on the size of the set. */
uint32_t balance_select(const struct balance_query *q, struct balance_run *out);
/* Returns how many leading bits of the client's address the selection depends on (RFC 7871 section 7.2.1). The result
 * is the same for every q->first; otherwise a cache would give the members with a wider scope to more clients. */
uint8_t balance_scope(const struct balance_query *q);

#endif
