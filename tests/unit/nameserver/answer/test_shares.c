/* Tests `answer = balanced` against a model of real clients: connections follow the weights whether a client takes the
 * first address, sorts the addresses or receives them shuffled, and responses keep the harmless fallback addresses.
 *
 *     test_shares [PLANS]    sets the number of random address plans */
#include <arpa/inet.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "nameserver/answer/db/balance.h"
#include "base/rng.h"
#include "tests/lib/c/dns_fixture.h"
#include "tests/unit/nameserver/answer/sorters.h"

#define MEMBERS_MAX 200
#define WEB         "web.service.local"
#define LIST(...)   ((const char *const[]){__VA_ARGS__, NULL})

static struct dns_fixture fixture;
static struct rng rng;
static unsigned n_plans = 300, plan_number;

static struct { /* The distinct addresses that responses may contain. */
    struct ip addresses[MEMBERS_MAX];
    unsigned weights[MEMBERS_MAX], n, total;
} expected;

struct reply {
    unsigned members[MEMBERS_MAX], n; /* Indexes into `expected`. */
    int scope;                        /* EDNS Client Subnet scope, or -1 if the option is absent. */
    bool has_ede, is_truncated;
};

static const char *ip_text(const struct ip *a, char out[64])
{
    return inet_ntop(a->len == 4 ? AF_INET : AF_INET6, a->bytes, out, 64);
}

static unsigned find_member(const uint8_t *bytes, size_t len)
{
    unsigned i = 0;
    while (i < expected.n && memcmp(expected.addresses[i].bytes, bytes, len) != 0)
        i++;
    return i;
}

static void expect_address(struct ip a, unsigned weight)
{
    unsigned i = find_member(a.bytes, a.len);
    expected.n += i == expected.n;
    expected.addresses[i] = a;
    expected.weights[i] += weight;
    expected.total += weight;
}

static void setup(uint16_t max_answers, bool has_regions)
{
    static const struct config_region regions[] = {{.name = "east"}, {.name = "west"}};
    memset(&expected, 0, sizeof(expected));
    dns_fixture_init(&fixture,
                     &(struct dns_fixture_options){
                         .zones = {"www 5 IN CNAME blue.web\n"},
                         .policy = {.ttl_s = 5, .max_answers = max_answers, .answer = ANSWER_BALANCED},
                         .regions = {.regions = regions, .n = has_regions ? 2 : 0, .local = "east", .threshold = 70}});
}

static void set_host(const struct sorter_host *host)
{
    struct balance_source sources[8] = {0};
    for (unsigned i = 0; i < host->n; i++) {
        const struct ip *a = &host->interfaces[i];
        sources[i] = (struct balance_source){balance_address(a->bytes, a->len), (uint8_t)a->prefix, a->len == 16};
    }
    answer_db_set_host(fixture.answer_db, sources, host->n);
}

static void add(const char *address, unsigned weight, unsigned priority)
{
    char id[16];
    snprintf(id, sizeof(id), "n%u", expected.n);
    dns_fixture_add(&fixture, "web",
                    &(struct test_instance){.id = id, .address = address, .weight = weight, .priority = priority});
    expect_address(ip_parse(address), weight);
    assert_int_equal(dns_fixture_flush(&fixture), 0);
}

static struct reply resolve(const struct test_query *q)
{
    const uint8_t *end = fixture.packet + dns_fixture_query(&fixture, q);
    const uint8_t *at = fixture.packet + DNS_HEADER_LEN + strlen(q->name) + 6;
    struct test_header h = test_header_parse(fixture.packet);
    struct reply r = {.scope = -1, .is_truncated = (h.flags & DNS_TC) != 0};
    bool is_seen[MEMBERS_MAX] = {0};
    for (int i = 0; i < h.an + h.ns; i++, at += 12 + wire_get16(at + 10)) {
        if (wire_get16(at + 2) != q->type)
            continue;
        unsigned member = r.members[r.n++] = find_member(at + 12, wire_get16(at + 10));
        assert_true(member < expected.n && !is_seen[member]);
        is_seen[member] = true;
    }
    for (at += h.ar * DNS_OPT_LEN; at < end; at += 4 + wire_get16(at + 2)) {
        r.has_ede |= wire_get16(at) == DNS_OPTION_EDE;
        r.scope = wire_get16(at) == DNS_OPTION_SUBNET ? at[7] : r.scope;
    }
    assert_ptr_equal(at, end);
    return r;
}

/* ── random address plans ── */

struct plan {
    struct sorter_host client;
    struct test_query query;
    char from[64], subnet[80];
    bool has_v6, has_regions;
    uint16_t max_answers;
};

static bool one_in(unsigned n)
{
    return rng_below(&rng, n) == 0;
}

/* Randomises the last `bits` bits. */
static struct ip near(struct ip a, unsigned bits)
{
    for (unsigned i = 0; i < bits; i++)
        a.bytes[a.len - 1 - i / 8] ^= (uint8_t)(one_in(2) << i % 8);
    return a;
}

static struct ip random_interface(const char *network)
{
    struct ip a = ip_parse(network);
    a = near(a, a.len == 4 ? 12 : 68);
    a.prefix = a.len == 4 ? 16 + rng_below(&rng, 13) : 64;
    return a;
}

/* The client runs on the server's multi-homed host, in its subnet, or elsewhere, possibly behind a resolver. */
static void place_client(struct plan *p)
{
    struct sorter_host *c = &p->client, server = {.n = 0};
    c->interfaces[c->n++] = random_interface("10.1.0.0");
    c->interfaces[c->n++] = random_interface("fd00:1::");
    c->interfaces[c->n++] = random_interface("2001:db8::");
    c->interfaces[c->n++] = ip_parse("127.0.0.1/8");
    struct ip from = c->interfaces[one_in(4) ? rng_below(&rng, 3) : p->query.type == DNS_AAAA];
    p->query.from = ip_text(&from, p->from);
    if (one_in(2)) {
        for (unsigned extra = rng_below(&rng, 5); extra > 0; extra--)
            c->interfaces[c->n++] = random_interface(LIST("10.1.0.0", "192.168.0.0", "fd00:1::")[rng_below(&rng, 3)]);
        p->query.from = LIST("127.0.0.1", "::1", p->from)[rng_below(&rng, 3)];
        set_host(c);
        return;
    }
    server.interfaces[server.n++] = one_in(2) ? c->interfaces[0] : ip_parse("192.0.2.2/24");
    server.interfaces[0].bytes[3] ^= 1;
    set_host(&server);
    if (one_in(3)) {
        unsigned cut = rng_below(&rng, from.len - 1);
        memset(from.bytes + from.len - cut, 0, cut);
        snprintf(p->subnet, sizeof(p->subnet), "%s/%u", ip_text(&from, p->from), 8 * (from.len - cut));
        p->query.subnet = p->subnet;
        p->query.from = "192.0.2.53";
        p->query.has_edns = true;
    }
}

static struct ip random_address(const struct plan *p, unsigned len)
{
    static const char *const special[2][5] = {{"127.0.0.0", "169.254.1.0", "172.16.0.0", "100.64.0.0", "203.0.113.0"},
                                              {"2001::", "2002::", "fec0::", "3ffe::", "2600::"}};
    if (one_in(4))
        return near(ip_parse(special[len == 16][rng_below(&rng, 5)]), 4);
    const struct ip *a;
    do
        a = &p->client.interfaces[rng_below(&rng, p->client.n)];
    while (a->len != len);
    return near(*a, 1 + rng_below(&rng, one_in(2) ? 6 : 5 * len));
}

static void add_random_instances(const struct plan *p)
{
    unsigned n = 2 + rng_below(&rng, one_in(5) ? 90 : 12), max_weight = one_in(2) ? 1 : 5;
    bool is_one_subnet = one_in(4);
    struct ip base[2] = {random_address(p, 4), random_address(p, 16)};
    for (unsigned i = 0; i < n; i++) {
        char id[16], text[2][64], address[130];
        struct ip a[2];
        for (unsigned k = 0; k < 2; k++)
            a[k] = is_one_subnet ? near(base[k], 8) : random_address(p, base[k].len);
        snprintf(id, sizeof(id), "n%u", i);
        snprintf(address, sizeof(address), "%s%s%s", ip_text(&a[0], text[0]), p->has_v6 ? "," : "",
                 p->has_v6 ? ip_text(&a[1], text[1]) : "");
        bool is_standby = i > 0 && one_in(8), is_untagged = i > 0 && one_in(8), is_far = i > 0 && one_in(8);
        struct test_instance instance = {.id = id,
                                         .address = address,
                                         .port = i + 1,
                                         .weight = 1 + rng_below(&rng, max_weight),
                                         .priority = 1U + is_standby,
                                         .tags = {is_untagged ? NULL : "blue"},
                                         .region = !p->has_regions ? NULL
                                                   : is_far        ? "west"
                                                                   : "east"};
        dns_fixture_add(&fixture, "web", &instance);
        if (!is_standby && !is_untagged && !(is_far && p->has_regions))
            expect_address(a[p->query.type == DNS_AAAA], instance.weight);
    }
    assert_int_equal(dns_fixture_flush(&fixture), 0);
}

/* Equal weights must give exact shares. Otherwise the fallbacks are random, so allow five standard deviations. */
static void assert_reordered_shares(const double *counts, unsigned rounds)
{
    bool are_equal = true;
    for (unsigned i = 0; i < expected.n; i++)
        are_equal &= expected.weights[i] == expected.weights[0];
    for (unsigned i = 0; i < expected.n; i++) {
        double mean = rounds * expected.weights[i], error = counts[i] - mean;
        if (error * error > (are_equal ? 1e-9 : 25 * mean))
            fail_msg("plan %u: address %u has %.1f connections instead of %.0f", plan_number, i, counts[i], mean);
    }
}

/* If all addresses of a response tie in every sorter, sorting changes nothing, before or after a cache's shuffle. */
static void assert_shares(struct plan *p, unsigned rounds)
{
    unsigned keys[MEMBERS_MAX][SORTERS], first[MEMBERS_MAX] = {0};
    double shuffled[MEMBERS_MAX] = {0}, reversed[MEMBERS_MAX] = {0};
    for (unsigned i = 0; i < expected.n; i++)
        for (enum sorter s = 0; s < SORTERS; s++)
            keys[i][s] = sorter_key(s, &p->client, &expected.addresses[i], p->has_v6);
    int scope = 0;
    for (unsigned i = 0; i < rounds * expected.total; i++) {
        p->query.reader = i % 2;
        struct reply r = resolve(&p->query);
        if (i == 0)
            scope = r.scope;
        assert_in_range(r.n, 1, p->max_answers);
        assert_int_equal(r.scope, scope);
        first[r.members[0]]++;
        reversed[r.members[r.n - 1]]++;
        for (unsigned k = 0; k < r.n; k++) {
            shuffled[r.members[k]] += 1.0 / r.n;
            if (memcmp(keys[r.members[k]], keys[r.members[0]], sizeof(keys[0])) != 0)
                fail_msg("plan %u: a client sorts addresses %u and %u", plan_number, r.members[0], r.members[k]);
        }
    }
    for (unsigned i = 0; i < expected.n; i++)
        assert_int_equal(first[i], rounds * expected.weights[i]);
    assert_reordered_shares(shuffled, rounds);
    assert_reordered_shares(reversed, rounds);
}

static void shares_hold_for_random_address_plans(void **state)
{
    for (plan_number = 0; plan_number < n_plans; plan_number++) {
        struct plan p = {.query.udp_size = 1232};
        rng.state = plan_number;
        p.has_v6 = one_in(2);
        p.has_regions = one_in(4);
        p.max_answers = (const uint16_t[]){2, 8, 8, 100}[rng_below(&rng, 4)];
        p.query.name = one_in(4) ? "www.service.local" : "blue." WEB;
        p.query.type = p.has_v6 && one_in(2) ? DNS_AAAA : DNS_A;
        p.query.is_tcp = one_in(4);
        p.query.has_edns = one_in(2);
        setup(p.max_answers, p.has_regions);
        place_client(&p);
        add_random_instances(&p);
        assert_shares(&p, 2 * (1 + 400 / expected.total));
        dns_fixture_fini(&fixture);
    }
}

/* ── fallback addresses ── */

static void responses_keep_the_interchangeable_addresses(void **state)
{
    const char *const *lan = LIST("10.0.0.21", "10.0.0.22", "10.0.0.23", "10.0.0.24");
    const char *const *routed = LIST("10.0.0.5", "10.0.1.5", "10.9.0.5", "192.0.2.5");
    const char *const *v6 = LIST("fd00::5", "fd00::6", "fd00::21");
    const struct {
        const char *const *addresses, *from, *subnet;
        const char *sizes; /* For each address, the size of the responses that start with it. */
        int scope;
    } rows[] = {
        {lan, "127.0.0.1", NULL, "1221", -1},
        {lan, "::1", NULL, "1221", -1},
        {lan, "fd00::20", NULL, "1221", -1},
        {lan, "10.0.0.25", NULL, "3331", -1},
        {lan, "10.0.0.200", NULL, "4444", -1},
        {lan, "fd00::99", NULL, "1111", -1},
        {lan, "10.5.0.1", NULL, "4444", -1},
        {lan, "10.5.0.1", "10.0.0.25/32", "3331", 32},
        {lan, "10.5.0.1", "10.0.0.0/24", "1111", 24},
        {lan, "10.0.0.25", "10.5.0.0/24", "4444", 14},
        {lan, "10.0.0.25", "127.0.0.0/24", "3331", -1},
        {lan, "10.0.0.25", "0.0.0.0/0", "3331", -1},
        {routed, "127.0.0.1", NULL, "1333", -1},
        {routed, "10.0.0.25", NULL, "1333", -1},
        {routed, "10.9.0.1", NULL, "2211", -1},
        {routed, "172.16.0.1", NULL, "4444", -1},
        {v6, "127.0.0.1", NULL, "221", -1},
        {v6, "10.0.0.25", NULL, "111", -1},
        {v6, "fe80::1", NULL, "111", -1},
        {v6, "fd00:1::1", NULL, "333", -1},
    };
    for (size_t row = 0; row < sizeof(rows) / sizeof(rows[0]); row++) {
        char sizes[8] = "";
        setup(8, false);
        set_host(&(struct sorter_host){{ip_parse("10.0.0.20/24"), ip_parse("fd00::20/64")}, 2});
        for (const char *const *a = rows[row].addresses; *a != NULL; a++)
            add(*a, 1, 0);
        for (unsigned i = 0; i < expected.n; i++) {
            struct reply r = resolve(&(struct test_query){.name = WEB,
                                                          .type = rows[row].addresses == v6 ? DNS_AAAA : DNS_A,
                                                          .has_edns = true,
                                                          .from = rows[row].from,
                                                          .subnet = rows[row].subnet});
            sizes[r.members[0]] = (char)('0' + r.n);
            assert_int_equal(r.scope, rows[row].scope);
            assert_int_equal(r.has_ede, r.n < expected.n);
        }
        assert_string_equal(sizes, rows[row].sizes);
        dns_fixture_fini(&fixture);
    }
}

/* With weights 3 and 2, a shuffling cache allows both addresses in at most four of five responses. */
static void unequal_weights_keep_the_most_fallbacks_possible(void **state)
{
    unsigned both = 0;
    setup(8, false);
    add("10.0.0.1", 3, 0);
    add("10.0.0.2", 2, 0);
    for (unsigned i = 0; i < 10000; i++)
        both += resolve(&(struct test_query){.name = WEB, .type = DNS_A, .from = "192.0.2.1"}).n == 2;
    assert_in_range(both, 7850, 8150);
    dns_fixture_fini(&fixture);
}

static void standby_instances_take_over(void **state)
{
    struct test_query a = {.name = WEB, .type = DNS_A}, aaaa = {.name = WEB, .type = DNS_AAAA};
    setup(8, false);
    add("10.0.0.1", 1, 0);
    add("10.0.0.2", 1, 5);
    add("fd00::3", 1, 5);
    assert_int_equal(resolve(&a).members[0] + resolve(&a).members[0], 0);
    assert_int_equal(resolve(&aaaa).n, 0);
    assert_int_equal(resolve(&(struct test_query){.name = "all." WEB, .type = DNS_A}).n, 2);
    assert_int_equal(resolve(&(struct test_query){.name = "all." WEB, .type = DNS_AAAA}).n, 1);
    dns_fixture_drain(&fixture, "web", "n0", false);
    assert_int_equal(dns_fixture_flush(&fixture), 0);
    assert_int_equal(resolve(&a).members[0], 1);
    assert_int_equal(resolve(&aaaa).n, 1);
    dns_fixture_fini(&fixture);
}

/* ── several clients ── */

static void setup_equal(unsigned n)
{
    setup(MEMBERS_MAX, false);
    for (unsigned i = 0; i < n; i++) {
        char address[32];
        snprintf(address, sizeof(address), "10.0.0.%u", i + 1);
        add(address, 1, 0);
    }
}

static struct reply query_as(unsigned client, bool is_tcp)
{
    char from[32];
    snprintf(from, sizeof(from), "192.0.2.%u", client);
    return resolve(&(struct test_query){.name = WEB, .type = DNS_A, .from = from, .is_tcp = is_tcp});
}

static void clients_in_lock_step_each_use_every_instance(void **state)
{
    unsigned counts[6][4] = {0};
    setup_equal(4);
    for (unsigned i = 0; i < 6 * 40; i++)
        counts[i % 6][query_as(i % 6, false).members[0]]++;
    for (unsigned i = 0; i < 6 * 4; i++)
        assert_int_equal(counts[i / 4][i % 4], 10);
    dns_fixture_fini(&fixture);
}

/* 200 clients open one connection each, or 20 clients open ten each. */
static void new_clients_start_far_apart(void **state)
{
    for (unsigned n_clients = 200; n_clients >= 20; n_clients /= 10) {
        unsigned counts[200] = {0};
        setup_equal(200);
        for (unsigned i = 0; i < 200; i++)
            assert_in_range(++counts[query_as(i % n_clients, false).members[0]], 1, n_clients == 200 ? 1 : 2);
        dns_fixture_fini(&fixture);
    }
}

static void large_responses_are_truncated(void **state)
{
    setup_equal(40);
    assert_true(query_as(1, false).is_truncated);
    assert_int_equal(query_as(1, true).n, 40);
    dns_fixture_fini(&fixture);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(shares_hold_for_random_address_plans),
        cmocka_unit_test(responses_keep_the_interchangeable_addresses),
        cmocka_unit_test(unequal_weights_keep_the_most_fallbacks_possible),
        cmocka_unit_test(standby_instances_take_over),
        cmocka_unit_test(clients_in_lock_step_each_use_every_instance),
        cmocka_unit_test(new_clients_start_far_apart),
        cmocka_unit_test(large_responses_are_truncated),
    };
    if (argc > 1)
        n_plans = (unsigned)strtoul(argv[1], NULL, 10);
    return cmocka_run_group_tests(tests, NULL, NULL);
}
