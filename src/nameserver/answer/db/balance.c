/* Selects the addresses of an A or AAAA response so that the load stays balanced even if the client sorts them.
 *
 * If the first address shares k bits with the client's nearest source address, the addresses that tie with it under
 * rule 9 of RFC 6724 are those that share k + 1 bits with it. Members are sorted, so these are its neighbours:
 *
 *     client 10.0.0.20      members     .5  .6 | .21 | .22 .23 | .70 .99
 *                           k           27  27 |  31 |  30  30 |  25  25
 *
 * A response is a cyclic window of such a class. Each member of the class thus appears equally often at each position,
 * and reordering cannot favour any of them. When in doubt, the code splits a class, which costs only fallbacks. */
#include "nameserver/answer/db/balance.h"

#include <stdlib.h>

#include "base/array.h"
#include "base/minmax.h"

#define ADDRESS_BITS    128
#define SUBNET_BITS_MIN 8 /* An IPv4 subnet of unknown size is assumed to be no larger than 10.0.0.0/8. */

enum { KIND_GLOBAL, KIND_LOOPBACK, KIND_LINK_LOCAL };

/* Returns the length of the common prefix of two addresses. */
static inline int common_bits(struct balance_address a, struct balance_address b)
{
    if (a.high != b.high)
        return __builtin_clzll(a.high ^ b.high);
    if (a.low != b.low)
        return 64 + __builtin_clzll(a.low ^ b.low);
    return ADDRESS_BITS;
}

static inline bool is_below(struct balance_address a, struct balance_address b)
{
    if (a.high != b.high)
        return a.high < b.high;
    return a.low < b.low;
}

/* Returns the class of an IPv6 address, which distinguishes the scopes (RFC 6724 section 3.1) and the rows of the
 * default policy table (section 2.1). Only equality of the results matters. */
static uint8_t kind_of_v6(struct balance_address a)
{
    static const struct {
        struct balance_address prefix;
        uint8_t bits;
    } rows[] = {
        [KIND_LOOPBACK] = {{0, 1}, 128},
        [KIND_LINK_LOCAL] = {{0xfe80ULL << 48, 0}, 10},
        {{0xfc00ULL << 48, 0}, 7},  /* unique local */
        {{0xfec0ULL << 48, 0}, 10}, /* site-local */
        {{0x2001ULL << 48, 0}, 32}, /* Teredo */
        {{0x2002ULL << 48, 0}, 16}, /* 6to4 */
        {{0x3ffeULL << 48, 0}, 16}, /* 6bone */
        {{0, 0xffffULL << 32}, 96}, /* IPv4-mapped */
        {{0, 0}, 96},               /* IPv4-compatible */
    };
    for (size_t kind = KIND_LOOPBACK; kind < ARRAY_LEN(rows); kind++)
        if (common_bits(a, rows[kind].prefix) >= rows[kind].bits)
            return (uint8_t)kind;
    return KIND_GLOBAL;
}

/* Returns the class of an address of `len` bytes. Addresses of one class have the same RFC 6724 scope and
 * precedence. */
static inline uint8_t kind_of(struct balance_address a, size_t len)
{
    if (len == 16)
        return kind_of_v6(a);
    if (a.high >> 56 == 127) /* 127.0.0.0/8 */
        return KIND_LOOPBACK;
    if (a.high >> 48 == (169 << 8 | 254)) /* 169.254.0.0/16 */
        return KIND_LINK_LOCAL;
    return KIND_GLOBAL;
}

/* ── preparation ── */

static int compare_sources(const void *a, const void *b)
{
    const struct balance_source *x = a, *y = b;
    if (x->is_v6 != y->is_v6)
        return x->is_v6 - y->is_v6;
    return is_below(y->address, x->address) - is_below(x->address, y->address);
}

/* Gives a source the subnet of its neighbour, if that is wider and contains it. */
static void widen_subnet(struct balance_source *s, const struct balance_source *neighbour)
{
    if (s->is_v6 != neighbour->is_v6 || neighbour->subnet_bits >= s->subnet_bits)
        return;
    if (common_bits(s->address, neighbour->address) >= neighbour->subnet_bits)
        s->subnet_bits = neighbour->subnet_bits;
}

/* Each source receives the widest subnet that contains it, such as the /24 around a virtual /32 address. The nearest
 * source alone then determines whether an address is in any subnet. */
void balance_host_init(struct balance_host *host, struct balance_source *sources, uint32_t n)
{
    qsort(sources, n, sizeof(*sources), compare_sources);
    for (uint32_t i = 1; i < n; i++) { /* One pass upwards and one downwards. */
        widen_subnet(&sources[i], &sources[i - 1]);
        widen_subnet(&sources[n - 1 - i], &sources[n - i]);
    }
    uint32_t n_v4 = 0;
    while (n_v4 < n && !sources[n_v4].is_v6)
        n_v4++;
    *host = (struct balance_host){{sources, sources + n_v4}, {n_v4, n - n_v4}};
}

/* Orders by group, then by address. The addresses are distinct. */
static int compare_inputs(const void *a, const void *b)
{
    const struct balance_input *x = a, *y = b;
    if (x->group != y->group)
        return x->group < y->group ? -1 : 1;
    if (is_below(x->address, y->address))
        return -1;
    return x != y;
}

/* Sorts by group, then by address. Small sets use an insertion sort, because workers sort on the first query for a name
 * and qsort would take a fifth of that time. */
static void sort_inputs(struct balance_input *inputs, uint32_t n)
{
    if (n > BALANCE_MIXED_MAX) {
        qsort(inputs, n, sizeof(*inputs), compare_inputs);
        return;
    }
    for (uint32_t i = 1; i < n; i++) {
        const struct balance_input next = inputs[i];
        struct balance_input *at = &inputs[i];
        for (; at > inputs && compare_inputs(&next, at - 1) < 0; at--)
            *at = at[-1];
        *at = next;
    }
}

void balance_set_init(struct balance_set *set, struct balance_input *inputs)
{
    /* Only members of one group appear together: those of one kind and, in a large set, of one weight. */
    bool mixes_weights = set->n <= BALANCE_MIXED_MAX;
    for (struct balance_input *in = inputs; in < inputs + set->n; in++) {
        in->group = kind_of(in->address, set->len);
        if (!mixes_weights)
            in->group |= (uint64_t)in->weight << 8;
    }
    sort_inputs(inputs, set->n);

    set->min_weight = UINT32_MAX;
    set->common_bits = INT8_MAX;
    for (uint32_t i = 0; i < set->n; i++) {
        const struct balance_input *in = &inputs[i];
        bool has_next = i + 1 < set->n;
        int8_t bits = -1;
        if (has_next && in[1].group == in->group)
            bits = (int8_t)common_bits(in->address, in[1].address);
        set->members[i] = (struct balance_member){.weight = in->weight, .kind = (uint8_t)in->group, .next_bits = bits};
        if (has_next && bits < set->common_bits)
            set->common_bits = bits;
        if (in->weight < set->min_weight)
            set->min_weight = in->weight;
    }
}

/* ── selection ── */

struct proximity {   /* The relation of an address to the nearest source address. */
    int bits;        /* Length of the common prefix, or -1 if there is no source. */
    int subnet_bits; /* The address is in the source's subnet if `bits` is at least this. */
};

/* Finds the address of this host that shares the longest prefix with `a`, by binary search. Returns the length of the
 * shared prefix and the prefix length of that address's subnet, or {-1, 0} if the host has no address of the family. */
static inline struct proximity match_host(const struct balance_host *host, struct balance_address a, size_t len)
{
    const struct balance_source *s = host->sources[len == 16];
    uint32_t n = host->n[len == 16];
    if (n == 0)
        return (struct proximity){-1, 0};
    while (n > 2) { /* The nearest source is one of the two that enclose the address. */
        uint32_t half = (n - 1) / 2;
        if (!is_below(a, s[half].address))
            s += half;
        n -= half;
    }
    int lower_bits = common_bits(a, s[0].address);
    int upper_bits = common_bits(a, s[n - 1].address);
    if (lower_bits > upper_bits)
        return (struct proximity){lower_bits, s[0].subnet_bits};
    return (struct proximity){upper_bits, s[n - 1].subnet_bits};
}

struct location {    /* What is known about a client's place in the network. */
    bool is_local;   /* The client runs on this host and may connect from any of its addresses. */
    uint8_t kind;    /* That of its address. */
    int subnet_bits; /* Prefix length of its subnet, or a lower bound. Unused if is_local. */
};

/* Determines whether the client runs on this host, and estimates the prefix length of its subnet. A client in a
 * directly connected subnet is assumed to have the same netmask as this host. */
static inline struct location locate(const struct balance_host *host, const struct balance_client *c)
{
    struct location at = {.is_local = true, .kind = kind_of(c->address, c->len)};
    if (at.kind == KIND_LOOPBACK)
        return at;
    struct proximity m = match_host(host, c->address, c->len);
    at.is_local = m.bits == ADDRESS_BITS && c->known_bits == 8 * c->len;
    bool is_in_host_subnet = m.bits >= m.subnet_bits && c->known_bits >= m.subnet_bits;
    at.subnet_bits = is_in_host_subnet ? m.subnet_bits : SUBNET_BITS_MIN;
    return at;
}

static inline struct balance_address address_of(const struct balance_query *q, uint32_t i)
{
    return balance_address(q->addresses + i * q->stride, q->set->len);
}

/* Returns how many leading bits member i shares with the source address from which the client would connect to it, and
 * the prefix length of the client's subnet. If the shared length is unknown, returns ADDRESS_BITS for it, so that no
 * other member counts as equally near. */
__attribute__((always_inline)) static inline struct proximity match_member(const struct balance_query *q,
                                                                           struct location at, uint32_t i)
{
    struct balance_address a = address_of(q, i);
    if (at.is_local)
        return match_host(q->host, a, q->set->len);
    int bits = common_bits(a, q->client.address);
    bool is_source = q->client.len == q->set->len && at.kind == q->set->members[i].kind; /* Same family and scope. */
    if (!is_source || bits >= q->client.known_bits)
        bits = ADDRESS_BITS;
    return (struct proximity){bits, at.subnet_bits};
}

/* Returns the first of the members that share more than `bits` bits with member i. */
static inline uint32_t class_start(const struct balance_set *set, uint32_t i, int bits)
{
    if (bits < set->common_bits)
        return 0;
    const struct balance_member *m = set->members + i;
    while (m > set->members && m[-1].next_bits > bits)
        m--;
    return (uint32_t)(m - set->members);
}

/* Selects up to q->max members, from q->first on, among those that share more than `bits` leading bits with it. They
 * are consecutive, and the selection wraps around to the first of them. Stores the runs in `out` and returns their
 * number, 1 or 2. */
static inline uint32_t select_window(const struct balance_query *q, int bits, struct balance_run *out)
{
    const struct balance_member *m = q->set->members + q->first;
    size_t n = 1;
    if (bits < q->set->common_bits) /* The class is the whole set, in which a run may pass the end. */
        n = q->max;
    while (n < q->max && m[n - 1].next_bits > bits)
        n++;
    out[0] = (struct balance_run){(uint16_t)q->first, (uint16_t)n};
    if (n == q->max)
        return 1;
    uint32_t start = class_start(q->set, q->first, bits);
    uint32_t n_before = q->first - start;
    if (n_before == 0)
        return 1;
    out[1] = (struct balance_run){(uint16_t)start, (uint16_t)MIN(n_before, q->max - n)};
    return 2;
}

/* Stores up to q->max members that tie with the first one in the client's address sorting as runs in `out`, and returns
 * the number of runs. Skips those whose weight is at most q->level. If `is_routed`, all IPv4 addresses outside the
 * client's subnets tie, whatever their prefix. `m` is the proximity of the first member. */
static inline uint32_t select_filtered(const struct balance_query *q, struct location at, struct proximity m,
                                       bool is_routed, struct balance_run *out)
{
    const struct balance_member *members = q->set->members;
    const int bits = is_routed ? -1 : m.bits;
    struct balance_run *run = out;
    *run = (struct balance_run){(uint16_t)q->first, 1};
    uint32_t i = q->first;
    uint32_t run_end = i + 1;
    uint32_t n_left = q->max - 1;

    while (n_left > 0) {
        int shared_bits = members[i].next_bits;
        if (shared_bits > bits)
            i++;
        else
            i = class_start(q->set, i, bits); /* Wrap around at the end of the class. */
        if (i == q->first)
            break;

        if (is_routed && shared_bits <= m.bits) /* Otherwise the proximity is that of the previous member. */
            m = match_member(q, at, i);
        if (members[i].weight <= q->level)
            continue;
        if (is_routed && m.bits >= m.subnet_bits) /* The member is in the client's subnet. */
            continue;

        if (i != run_end) {
            run++;
            *run = (struct balance_run){(uint16_t)i, 0};
        }
        run->n++;
        run_end = i + 1;
        n_left--;
    }
    return (uint32_t)(run - out) + 1;
}

uint32_t balance_select(const struct balance_query *q, struct balance_run *out)
{
    const struct balance_set *set = q->set;
    struct location at = locate(q->host, &q->client);
    struct proximity m = match_member(q, at, q->first);
    if (m.bits >= set->common_bits) { /* Not all members tie by their prefix. */
        bool is_routed = m.bits < m.subnet_bits && set->is_v4_only;
        if (is_routed)
            return select_filtered(q, at, m, true, out);
    }
    if (q->level < set->min_weight) /* No member is too light. */
        return select_window(q, m.bits, out);
    return select_filtered(q, at, m, false, out);
}

uint8_t balance_scope(const struct balance_query *q)
{
    struct location at = locate(q->host, &q->client);
    int bits = match_member(q, at, 0).bits;
    /* If the client leaves the members' common prefix at some bit, the later bits do not matter. */
    if (!at.is_local && bits < q->set->common_bits)
        return (uint8_t)(bits + 1);
    return q->client.known_bits;
}
