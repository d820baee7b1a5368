/* Compares balance_select and balance_scope with a direct statement of their rule, which uses no sorted neighbours or
 * shortcuts. tests/unit/nameserver/answer/test_shares.c shows that the rule keeps the shares. */
#include <arpa/inet.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "nameserver/answer/db/balance.h"
#include "base/rng.h"

#define SET_MAX     40
#define SOURCES_MAX 7

/* Addresses are only grouped within one row. The first row of each family is global, and the second is loopback. */
static const struct kind {
    const char *prefix;
    size_t len;
    bool is_exact;
} kinds[] = {
    {"10.0.0.0", 4, false},   {"127.0.0.0", 4, false}, {"169.254.0.0", 4, false}, {"2a00::", 16, false},
    {"::1", 16, true},        {"fe80::", 16, false},   {"fd00::", 16, false},     {"fec0::", 16, false},
    {"2001::", 16, false},    {"2002::", 16, false},   {"3ffe::", 16, false},     {"::ffff:0:0", 16, false},
    {"::0.1.0.0", 16, false},
};
enum { GLOBAL_V4, LOOPBACK_V4, GLOBAL_V6 = 3, LOOPBACK_V6, N_KINDS = sizeof(kinds) / sizeof(kinds[0]) };

struct address_of_kind {
    uint8_t bytes[16];
    size_t kind;
    uint32_t weight;     /* Of a member. */
    uint8_t subnet_bits; /* Of a source. */
};

static struct rng rng = {.state = 9};
static struct address_of_kind members[SET_MAX], sources[SOURCES_MAX], client;
static size_t n_members, n_sources;
static int client_bits; /* Known bits of the client's address. */
static bool is_v4_only;

static size_t len_of(const struct address_of_kind *a)
{
    return kinds[a->kind].len;
}

/* Varies only a few bits, so that addresses often share subnets or are equal. */
static struct address_of_kind random_address(size_t len)
{
    struct address_of_kind a = {.kind = len == 4 ? GLOBAL_V4 : GLOBAL_V6};
    if (rng_below(&rng, 8) == 0)
        a.kind += rng_below(&rng, len == 4 ? GLOBAL_V6 : N_KINDS - GLOBAL_V6);
    assert_int_equal(inet_pton(len == 4 ? AF_INET : AF_INET6, kinds[a.kind].prefix, a.bytes), 1);
    if (kinds[a.kind].is_exact)
        return a;
    a.bytes[len - 1] = (uint8_t)rng_below(&rng, 32);
    a.bytes[len - 2] = (uint8_t)(rng_below(&rng, 5) / 2);
    bool is_global = a.kind == GLOBAL_V4 || a.kind == GLOBAL_V6;
    if (is_global && rng_below(&rng, 8) == 0)
        a.bytes[0]++;
    return a;
}

/* Equal addresses share 128 bits in either family. */
static int shared_bits(const struct address_of_kind *a, const struct address_of_kind *b)
{
    int bits = 0;
    while (bits < 128 && ((a->bytes[bits / 8] ^ b->bytes[bits / 8]) & 0x80 >> bits % 8) == 0)
        bits++;
    return bits;
}

/* ── the rule ── */

static int bits_shared_with_host(const struct address_of_kind *a)
{
    int best = -1;
    for (size_t i = 0; i < n_sources; i++)
        if (len_of(&sources[i]) == len_of(a) && shared_bits(a, &sources[i]) > best)
            best = shared_bits(a, &sources[i]);
    return best;
}

/* Returns the prefix length of the host's widest subnet that contains the address, or 0 if none does. */
static int host_subnet_of(const struct address_of_kind *a)
{
    int widest = 0;
    for (size_t i = 0; i < n_sources; i++) {
        int bits = sources[i].subnet_bits;
        bool contains = len_of(&sources[i]) == len_of(a) && shared_bits(a, &sources[i]) >= bits;
        if (contains && (widest == 0 || bits < widest))
            widest = bits;
    }
    return widest;
}

static bool is_client_local(void)
{
    if (client.kind == LOOPBACK_V4 || client.kind == LOOPBACK_V6)
        return true;
    return client_bits == 8 * (int)len_of(&client) && bits_shared_with_host(&client) == 128;
}

/* Returns the prefix that a member shares with the address from which the client would connect, or 128 if unknown. */
static int bits_shared_with_client(const struct address_of_kind *m)
{
    if (is_client_local())
        return bits_shared_with_host(m);
    if (m->kind != client.kind || shared_bits(m, &client) >= client_bits)
        return 128;
    return shared_bits(m, &client);
}

static bool may_be_in_client_subnet(const struct address_of_kind *m)
{
    if (is_client_local())
        return host_subnet_of(m) != 0;
    int subnet_bits = host_subnet_of(&client);
    if (subnet_bits == 0 || subnet_bits > client_bits)
        subnet_bits = 8;
    return bits_shared_with_client(m) >= subnet_bits;
}

static bool may_appear_together(const struct address_of_kind *a, const struct address_of_kind *b)
{
    return a->kind == b->kind && (n_members <= BALANCE_MIXED_MAX || a->weight == b->weight);
}

static bool ties_by_prefix(const struct address_of_kind *first, const struct address_of_kind *m)
{
    return may_appear_together(first, m) && shared_bits(first, m) > bits_shared_with_client(first);
}

static bool do_all_tie(size_t first)
{
    for (size_t i = 0; i < n_members; i++)
        if (i != first && !ties_by_prefix(&members[first], &members[i]))
            return false;
    return true;
}

static bool may_follow(size_t first, size_t i, uint32_t level)
{
    if (members[i].weight <= level)
        return false;
    if (is_v4_only && !do_all_tie(first) && !may_be_in_client_subnet(&members[first]))
        return may_appear_together(&members[first], &members[i]) && !may_be_in_client_subnet(&members[i]);
    return ties_by_prefix(&members[first], &members[i]);
}

/* ── random networks ── */

static bool is_member(const struct address_of_kind *a, const struct address_of_kind *list, size_t n)
{
    for (size_t i = 0; i < n; i++)
        if (shared_bits(a, &list[i]) == 128)
            return true;
    return false;
}

/* Leaves `members` in the order of the set, which the caller frees. */
static struct balance_set *random_set(size_t len)
{
    struct address_of_kind unsorted[SET_MAX];
    struct balance_input inputs[SET_MAX];
    n_members = rng_below(&rng, 8) == 0 ? BALANCE_MIXED_MAX + rng_below(&rng, 3) : 2 + rng_below(&rng, 6);
    is_v4_only = len == 4 && rng_below(&rng, 2) == 0;
    uint32_t n_weights = 1 + rng_below(&rng, 3);
    for (uint32_t i = 0; i < n_members; i++) {
        do
            unsorted[i] = random_address(len);
        while (is_member(&unsorted[i], unsorted, i));
        unsorted[i].weight = 1 + rng_below(&rng, n_weights);
        inputs[i] = (struct balance_input){
            .address = balance_address(unsorted[i].bytes, len), .weight = unsorted[i].weight, .index = i};
    }
    struct balance_set *set = malloc(balance_set_size(n_members));
    *set = (struct balance_set){.n = (uint32_t)n_members, .len = (uint8_t)len, .is_v4_only = is_v4_only};
    balance_set_init(set, inputs);
    for (size_t i = 0; i < n_members; i++)
        members[i] = unsorted[inputs[i].index];
    return set;
}

static void random_host(struct balance_host *host)
{
    static struct balance_source storage[SOURCES_MAX];
    static const uint8_t host_bits[] = {0, 2, 3, 4, 8, 9};
    n_sources = rng_below(&rng, SOURCES_MAX + 1);
    for (size_t i = 0; i < n_sources; i++) {
        size_t len = rng_below(&rng, 3) == 0 ? 16 : 4;
        sources[i] = random_address(len);
        sources[i].subnet_bits = (uint8_t)(8 * len - host_bits[rng_below(&rng, sizeof(host_bits))]);
        storage[i] = (struct balance_source){balance_address(sources[i].bytes, len), sources[i].subnet_bits, len == 16};
    }
    balance_host_init(host, storage, (uint32_t)n_sources);
}

static struct balance_client random_client(size_t len)
{
    client = random_address(rng_below(&rng, 8) == 0 ? 4 + 16 - len : len);
    if (n_sources > 0 && rng_below(&rng, 4) == 0)
        client = sources[0];
    len = len_of(&client);
    client_bits = 8 * (int)len;
    if (rng_below(&rng, 4) == 0) /* A Client Subnet. */
        client_bits -= (int)rng_below(&rng, 10);
    return (struct balance_client){balance_address(client.bytes, len), (uint8_t)len, (uint8_t)client_bits};
}

static void expect_selection(const struct balance_query *q, int round)
{
    struct balance_run runs[SET_MAX];
    uint32_t n_runs = balance_select(q, runs);
    size_t selected[2 * SET_MAX];
    size_t n = 0;
    for (uint32_t i = 0; i < n_runs; i++) {
        assert_in_range(runs[i].n, 1, q->max - n);
        for (size_t k = 0; k < runs[i].n; k++)
            selected[n++] = (runs[i].first + k) % n_members;
    }
    assert_int_equal(selected[0], q->first);
    size_t n_expected = 1;
    for (size_t step = 1; step < n_members && n_expected < q->max; step++) {
        size_t i = (q->first + step) % n_members;
        if (!may_follow(q->first, i, q->level))
            continue;
        if (n_expected == n || selected[n_expected] != i)
            fail_msg("round %d: member %zu does not follow member %u", round, i, q->first);
        n_expected++;
    }
    assert_int_equal(n, n_expected);
}

static void selection_follows_the_rule(void **state)
{
    for (int round = 0; round < 4000; round++) {
        size_t len = round % 3 == 0 ? 16 : 4;
        struct balance_host host;
        random_host(&host);
        struct balance_set *set = random_set(len);
        struct balance_query q = {
            .set = set, .addresses = members[0].bytes, .stride = sizeof(members[0]), .host = &host};
        q.client = random_client(len);
        for (int i = 0; i < 3; i++) {
            q.first = rng_below(&rng, set->n);
            q.level = rng_below(&rng, members[q.first].weight);
            q.max = i == 0 ? set->n : 1 + rng_below(&rng, set->n);
            expect_selection(&q, round);
        }
        int scope = client_bits;
        if (!is_client_local() && do_all_tie(0))
            scope = bits_shared_with_client(&members[0]) + 1;
        assert_int_equal(balance_scope(&q), scope);
        free(set);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(selection_follows_the_rule),
    };
    return cmocka_run_group_tests_name("selection", tests, NULL, NULL);
}
