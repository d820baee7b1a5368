/* Tests regions: mapping addresses to regions, and the responses that each region's clients receive. */
#include "config.h" /* _GNU_SOURCE */

#include <arpa/inet.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "base/rng.h"
#include "control/core/registration.h"
#include "dns/wire.h"
#include "tests/lib/c/dns_fixture.h"
#include "tests/lib/c/heap.h"

static struct config_region configured[3];
static struct dns_fixture f;

/* ── address lookup ── */

static void add_subnet(struct config_region *r, const char *address, uint8_t prefix_len)
{
    struct config_network *n = &r->subnets[r->n_subnets++];
    memset(n, 0, sizeof(*n));
    n->is_v6 = strchr(address, ':') != NULL;
    n->prefix_len = prefix_len;
    assert_int_equal(inet_pton(n->is_v6 ? AF_INET6 : AF_INET, address, n->address), 1);
}

static bool is_in(const struct config_network *n, const uint8_t *address)
{
    for (unsigned bit = 0; bit < n->prefix_len; bit++)
        if (((n->address[bit / 8] ^ address[bit / 8]) & (0x80 >> bit % 8)) != 0)
            return false;
    return true;
}

/* Reference implementation: finds the address's region number by a linear longest-prefix match. */
static uint8_t linear_lookup(const struct regions *r, const struct config_region *from, size_t n,
                             const uint8_t *address, bool is_v6)
{
    int best = -1;
    uint8_t region = 0;
    for (size_t i = 0; i < n; i++)
        for (size_t k = 0; k < from[i].n_subnets; k++)
            if (from[i].subnets[k].is_v6 == is_v6 && from[i].subnets[k].prefix_len > best &&
                is_in(&from[i].subnets[k], address)) {
                best = from[i].subnets[k].prefix_len;
                region = regions_find(r, from[i].name);
            }
    return region;
}

/* Uses only a few byte values, so that subnets often nest and addresses fall on their boundaries. */
static void random_address(struct rng *rng, uint8_t out[16])
{
    static const uint8_t bytes[] = {0, 1, 0x7f, 0x80, 0xff};
    for (int i = 0; i < 16; i++)
        out[i] = bytes[rng_below(rng, sizeof(bytes))];
}

static void random_subnet(struct rng *rng, struct config_network *n)
{
    memset(n, 0, sizeof(*n));
    n->is_v6 = rng_below(rng, 2) == 1;
    n->prefix_len = (uint8_t)rng_below(rng, n->is_v6 ? 129 : 33);
    random_address(rng, n->address);
    for (unsigned bit = n->prefix_len; bit < 128; bit++)
        n->address[bit / 8] &= (uint8_t) ~(0x80 >> bit % 8);
}

static bool is_taken(const struct config_region *from, size_t n, const struct config_network *subnet)
{
    bool found = false;
    for (size_t i = 0; i < n; i++)
        for (size_t k = 0; k < from[i].n_subnets; k++)
            found |= memcmp(&from[i].subnets[k], subnet, sizeof(*subnet)) == 0;
    return found;
}

/* Asserts that random addresses within the returned scope prefix map to the same region as `address`. */
static void check_scope(struct rng *rng, const struct regions *r, const uint8_t *address, bool is_v6)
{
    uint8_t scope, other[16], region = regions_at_scope(r, address, is_v6 ? 16 : 4, &scope);
    assert_int_equal(region, regions_at(r, address, is_v6 ? 16 : 4));
    assert_true(scope <= (is_v6 ? 128 : 32));
    for (int i = 0; i < 20; i++) {
        random_address(rng, other);
        for (unsigned bit = 0; bit < scope; bit++) {
            uint8_t mask = (uint8_t)(0x80 >> bit % 8);
            other[bit / 8] = (uint8_t)((other[bit / 8] & ~mask) | (address[bit / 8] & mask));
        }
        assert_int_equal(regions_at(r, other, is_v6 ? 16 : 4), region);
    }
}

static void test_longest_prefix_match(void **state)
{
    static struct config_region generated[8];
    struct rng rng = {.state = 7};
    for (int round = 0; round < 200; round++) {
        size_t n = 1 + rng_below(&rng, 8);
        memset(generated, 0, sizeof(generated));
        for (size_t i = 0; i < n; i++) {
            snprintf(generated[i].name, sizeof(generated[i].name), "region-%zu", (i * 5 + (size_t)round) % 8);
            for (uint32_t k = rng_below(&rng, 6); k > 0; k--) {
                struct config_network subnet;
                random_subnet(&rng, &subnet);
                if (!is_taken(generated, n, &subnet))
                    generated[i].subnets[generated[i].n_subnets++] = subnet;
            }
        }
        struct regions *r = regions_new(&(struct regions_options){.regions = generated, .n = n});
        for (int i = 0; i < 200; i++) {
            uint8_t address[16];
            bool is_v6 = i % 2 == 1;
            random_address(&rng, address);
            assert_int_equal(regions_at(r, address, is_v6 ? 16 : 4), linear_lookup(r, generated, n, address, is_v6));
            check_scope(&rng, r, address, is_v6);
        }
        free(r);
    }
}

/* ── responses ── */

/* Configures the regions EU (10.1.0.0/16), US (10.2.0.0/16) and AP (10.3.0.0/16). US is the fallback for EU. */
static struct dns_fixture_options three_regions(void)
{
    static const char *const names[] = {"us", "eu", "ap"};
    static const char *const subnets[] = {"10.2.0.0", "10.1.0.0", "10.3.0.0"};
    static struct config_network resolver = {.prefix_len = 8, .address = {192}};
    memset(configured, 0, sizeof(configured));
    for (int i = 0; i < 3; i++) {
        strcpy(configured[i].name, names[i]);
        add_subnet(&configured[i], subnets[i], 16);
    }
    strcpy(configured[1].fallback[configured[1].n_fallback++], "us");
    return (struct dns_fixture_options){
        .regions = {.regions = configured, .n = 3, .threshold = 70, .resolvers = &resolver, .n_resolvers = 1}};
}

static void add(const char *id, const char *address, const char *region)
{
    dns_fixture_add(
        &f, "web",
        &(struct test_instance){.id = id, .address = address, .region = region, .check = "ttl 1h", .tags = {"blue"}});
    dns_fixture_report(&f, "web", id, CHECK_PASSING);
}

/* Registers two instances per region: one located by its address, the other by an explicit region attribute. */
static void setup(void)
{
    struct dns_fixture_options o = three_regions();
    dns_fixture_init(&f, &o);
    add("eu1", "10.1.0.1", NULL);
    add("eu2", "192.168.1.2", "EU");
    add("us1", "10.2.0.1", NULL);
    add("us2", "192.168.2.2", "us");
    add("ap1", "10.3.0.1", NULL);
    add("ap2", "192.168.3.2", "ap");
    assert_int_equal(dns_fixture_flush(&f), 0);
}

struct query_result {
    size_t len;
    unsigned n; /* Number of answer records. */
    /* The first address, and all addresses including those in the additional section. */
    char first[INET6_ADDRSTRLEN], all[1024];
};

static void read_addresses(struct query_result *a)
{
    struct wire_reader r = wire_reader(f.packet, a->len);
    wire_take(&r, DNS_HEADER_LEN);
    wire_skip_name(&r);
    wire_take(&r, 4);
    while (r.at < r.end) {
        wire_skip_name(&r);
        uint16_t type = wire_u16(&r);
        wire_take(&r, 6);
        uint16_t len = wire_u16(&r);
        const uint8_t *rdata = wire_take(&r, len);
        char text[INET6_ADDRSTRLEN];
        assert_false(r.failed);
        if (type != DNS_A && type != DNS_AAAA)
            continue;
        inet_ntop(type == DNS_A ? AF_INET : AF_INET6, rdata, text, sizeof(text));
        if (a->first[0] == '\0')
            snprintf(a->first, sizeof(a->first), "%s", text);
        strcat(strcat(a->all, text), " ");
    }
}

static struct query_result send_query(const struct test_query *q)
{
    struct query_result a = {0};
    struct test_query query = *q;
    query.type = q->type != 0 ? q->type : DNS_A;
    query.name = q->name != NULL ? q->name : "web.service.local";
    query.udp_size = 1232;
    assert_int_equal(dns_fixture_flush(&f), 0);
    a.len = dns_fixture_query(&f, &query);
    a.n = test_header_parse(f.packet).an;
    read_addresses(&a);
    return a;
}

static struct query_result query_from(const char *client)
{
    return send_query(&(struct test_query){.from = client});
}

/* These three tables are indexed by region, in alphabetical order. */
static const char *const regions[] = {"ap", "eu", "us"};
static const char *const clients[] = {"10.3.9.9", "10.1.9.9", "10.2.9.9"};
static const char *const members[][2] = {
    {"10.3.0.1", "192.168.3.2"}, {"10.1.0.1", "192.168.1.2"}, {"10.2.0.1", "192.168.2.2"}};

/* Returns the region of the instances in the response, or -1 if there are none. Fails if they span several regions. */
static int answer_region(const struct query_result *a)
{
    int region = -1;
    for (int r = 0; r < 3; r++) {
        for (int k = 0; k < 2; k++) {
            if (strstr(a->all, members[r][k]) == NULL)
                continue;
            assert_true(region == -1 || region == r);
            region = r;
        }
    }
    return region;
}

static void test_clients_get_local_instances(void **state)
{
    static const char *const names[] = {"web.service.local", "blue.web.service.local", "_web._tcp.service.local"};
    setup();
    for (int i = 0; i < 3; i++) {
        for (int r = 0; r < 3; r++) {
            struct query_result a =
                send_query(&(struct test_query){.name = names[i], .type = i < 2 ? DNS_A : DNS_SRV, .from = clients[r]});
            assert_int_equal(a.n, 2);
            assert_int_equal(answer_region(&a), r);
        }
        struct query_result nowhere =
            send_query(&(struct test_query){.name = names[i], .type = i < 2 ? DNS_A : DNS_SRV, .from = "172.16.0.1"});
        assert_int_equal(nowhere.n, 6);
    }
    dns_fixture_fini(&f);
}

/* Each region has its own rotation, so interleaved queries from other regions do not disturb it. */
static void test_rotation_by_region(void **state)
{
    setup();
    char last[3][INET6_ADDRSTRLEN] = {""};
    for (int i = 0; i < 30; i++) {
        if (i == 15) { /* Force a rebuild, which must preserve the rotation. */
            dns_fixture_add(
                &f, "web",
                &(struct test_instance){.id = "more", .address = "10.9.0.1,2001:db8::1", .region = "nowhere"});
            dns_fixture_remove(&f, "web", "more");
            assert_int_equal(dns_fixture_flush(&f), 0);
        }
        for (int r = 0; r < 3; r++) {
            struct query_result a = query_from(clients[r]);
            assert_string_not_equal(a.first, last[r]);
            strcpy(last[r], a.first);
        }
    }
    dns_fixture_fini(&f);
}

/* Sends 6,400 queries from region `from` and counts how many are directed to each region. */
static void count_regions(int from, unsigned counts[3])
{
    memset(counts, 0, 3 * sizeof(counts[0]));
    for (int i = 0; i < 6400; i++) {
        struct query_result a = query_from(clients[from]);
        int region = answer_region(&a);
        assert_true(region >= 0);
        counts[region]++;
    }
}

static void test_spillover(void **state)
{
    enum { AP, EU, US };
    unsigned counts[3];
    setup();
    /* Half of EU fails. With a threshold of 70%, the remaining instance takes 1/0.7 of its normal load. */
    dns_fixture_report(&f, "web", "eu1", CHECK_CRITICAL);
    assert_int_equal(dns_fixture_flush(&f), 0);
    count_regions(EU, counts);
    assert_in_range(counts[EU], 4300, 4850);         /* About 46/64 of the queries stay in EU. */
    assert_int_equal(counts[EU] + counts[US], 6400); /* The rest go to the fallback region. */
    count_regions(AP, counts);
    assert_int_equal(counts[AP], 6400);
    dns_fixture_report(&f, "web", "eu2", CHECK_CRITICAL);
    assert_int_equal(dns_fixture_flush(&f), 0);
    count_regions(EU, counts);
    assert_int_equal(counts[EU], 0);
    assert_true(counts[US] > 0 && counts[AP] > 0);
    dns_fixture_report(&f, "web", "eu1", CHECK_PASSING);
    dns_fixture_report(&f, "web", "eu2", CHECK_PASSING);
    assert_int_equal(dns_fixture_flush(&f), 0);
    count_regions(EU, counts);
    assert_int_equal(counts[EU], 6400);
    dns_fixture_fini(&f);
}

/* Advances time by `minutes`. No query is needed for the server to learn the normal capacity. */
static void run_minutes(int minutes)
{
    for (; minutes > 0; minutes--) {
        dns_fixture_advance(&f, 60000);
        assert_int_equal(dns_fixture_flush(&f), 0);
    }
}

static void add_leased(const char *id, const char *address, const char *region, uint32_t lease_ms)
{
    dns_fixture_add(&f, "web",
                    &(struct test_instance){
                        .id = id, .address = address, .region = region, .lease_ms = lease_ms, .tags = {"blue"}});
}

/* Sends 6,400 queries for `name` from EU and returns how many are answered with EU instances. */
static unsigned count_local(const char *name)
{
    unsigned n = 0;
    for (int i = 0; i < 6400; i++) {
        struct query_result a = send_query(&(struct test_query){.name = name, .from = clients[1]});
        n += answer_region(&a) == 1;
    }
    return n;
}

/* An expired instance counts as lost capacity for about an hour, under every name it had, because its clients are still
 * there. */
static void test_expired_instances_cause_spillover(void **state)
{
    struct dns_fixture_options o = three_regions();
    dns_fixture_init(&f, &o);
    for (int r = 0; r < 3; r++)
        for (int k = 0; k < 2; k++) {
            char id[8] = {regions[r][0], regions[r][1], (char)('1' + k)};
            add_leased(id, members[r][k], regions[r], r == 1 && k == 0 ? 10 * 60000 : 0);
        }
    assert_int_equal(dns_fixture_flush(&f), 0);
    run_minutes(11);
    assert_in_range(count_local("web.service.local"), 4300, 4850);
    assert_in_range(count_local("blue.web.service.local"), 4300, 4850);
    run_minutes(62);
    assert_int_equal(count_local("web.service.local"), 6400);
    dns_fixture_fini(&f);
}

/* Routine operations do not count as lost capacity: replacements under new IDs, instances that never became healthy,
 * and deregistration after a drain. */
static void test_routine_restarts_cause_no_spillover(void **state)
{
    setup();
    run_minutes(6);
    add_leased("new1", members[1][0], "eu", 60000);
    add_leased("new2", members[1][1], "eu", 60000);
    dns_fixture_add(&f, "web",
                    &(struct test_instance){
                        .id = "bad", .address = "192.168.1.9", .region = "eu", .check = "ttl 1h", .lease_ms = 60000});
    run_minutes(2);
    assert_int_equal(count_local("web.service.local"), 6400);
    dns_fixture_drain(&f, "web", "eu1", false);
    assert_int_equal(dns_fixture_flush(&f), 0);
    /* A draining instance counts as unavailable capacity until it is deregistered. */
    assert_in_range(count_local("web.service.local"), 4300, 4850);
    dns_fixture_remove(&f, "web", "eu1");
    assert_int_equal(dns_fixture_flush(&f), 0);
    assert_int_equal(count_local("web.service.local"), 6400);
    dns_fixture_fini(&f);
}

/* EU has only IPv6 and US only IPv4. Type A queries from EU fall back to US, but AAAA queries from US do not leave the
 * region. */
static void test_address_family_fallback(void **state)
{
    struct dns_fixture_options o = three_regions();
    dns_fixture_init(&f, &o);
    dns_fixture_add(&f, "web", &(struct test_instance){.id = "a", .address = "2001:db8::1", .region = "eu"});
    dns_fixture_add(&f, "web", &(struct test_instance){.id = "b", .address = "192.168.0.2", .region = "us"});
    assert_int_equal(dns_fixture_flush(&f), 0);
    assert_string_equal(query_from(clients[1]).all, "192.168.0.2 ");
    assert_string_equal(send_query(&(struct test_query){.type = DNS_AAAA, .from = clients[1]}).all, "2001:db8::1 ");
    assert_int_equal(send_query(&(struct test_query){.type = DNS_AAAA, .from = clients[2]}).n, 0);
    dns_fixture_fini(&f);
}

/* An instance without a region is local to every region. A service without healthy instances gets the same empty
 * response as without regions. */
static void test_instance_without_region(void **state)
{
    setup();
    dns_fixture_add(&f, "web", &(struct test_instance){.id = "all", .address = "172.16.0.1"});
    for (int r = 0; r < 3; r++) {
        struct query_result a = query_from(clients[r]);
        assert_int_equal(a.n, 3);
        assert_non_null(strstr(a.all, "172.16.0.1"));
        assert_int_equal(answer_region(&a), r);
    }
    dns_fixture_add(&f, "other", &(struct test_instance){.id = "a", .address = "10.1.0.1", .check = "ttl 1h"});
    assert_int_equal(send_query(&(struct test_query){.name = "other.service.local", .from = clients[1]}).n, 0);
    dns_fixture_fini(&f);
}

/* The ADDR attribute replaces the instance's address in all responses to the clients of one region. */
static void test_addresses_for_a_region(void **state)
{
    static const char *const names[] = {"nat.service.local", "a.nat.service.local"};
    struct dns_fixture_options o = three_regions();
    dns_fixture_init(&f, &o);
    dns_fixture_add(&f, "nat",
                    &(struct test_instance){
                        .id = "a", .address = "192.168.0.9,2001:db8::9", .region_addresses = {{"US", "198.51.100.9"}}});
    assert_int_equal(dns_fixture_flush(&f), 0);
    for (int i = 0; i < 4; i++) {
        struct test_query q = {.name = names[i % 2], .type = i < 2 ? DNS_A : DNS_SRV, .from = clients[2]};
        assert_string_equal(send_query(&q).all, "198.51.100.9 ");
        q.from = clients[1];
        assert_string_equal(send_query(&q).all, i < 2 ? "192.168.0.9 " : "192.168.0.9 2001:db8::9 ");
        q.from = "172.16.0.1";
        assert_string_equal(send_query(&q).first, "192.168.0.9");
    }
    assert_int_equal(send_query(&(struct test_query){.name = names[0], .type = DNS_AAAA, .from = clients[2]}).n, 0);
    dns_fixture_fini(&f);
}

/* Both EU and AP spill over to a US instance. Only EU clients get the alternative address that it has for EU. */
static void test_region_addresses_during_spillover(void **state)
{
    struct dns_fixture_options o = three_regions();
    dns_fixture_init(&f, &o);
    dns_fixture_add(
        &f, "nat",
        &(struct test_instance){.id = "a", .address = "10.2.0.9", .region_addresses = {{"eu", "198.51.100.9"}}});
    for (int r = 0; r < 2; r++) {
        dns_fixture_add(&f, "nat",
                        &(struct test_instance){.id = regions[r], .address = members[r][0], .check = "ttl 1h"});
        dns_fixture_report(&f, "nat", regions[r], CHECK_PASSING);
        dns_fixture_report(&f, "nat", regions[r], CHECK_CRITICAL);
    }
    assert_int_equal(dns_fixture_flush(&f), 0);
    for (int r = 0; r < 3; r++) {
        struct query_result a = send_query(&(struct test_query){.name = "nat.service.local", .from = clients[r]});
        assert_string_equal(a.all, r == 1 ? "198.51.100.9 " : "10.2.0.9 ");
    }
    dns_fixture_fini(&f);
}

/* A change allocates the same few objects however many regions have clients. */
static void test_cost_is_independent_of_regions(void **state)
{
    enum { N = CONFIG_REGIONS_MAX };
    static struct config_region many[N];
    char text[N][16];
    for (uint8_t i = 0; i < N; i++) {
        many[i] = (struct config_region){.subnets = {{.prefix_len = 16, .address = {10, i}}}, .n_subnets = 1};
        snprintf(many[i].name, sizeof(many[i].name), "r%u", i);
        snprintf(text[i], sizeof(text[i]), "10.%u.0.1", i);
    }
    dns_fixture_init(&f, &(struct dns_fixture_options){.regions = {.regions = many, .n = N, .threshold = 70}});
    for (int i = 0; i < N; i++) {
        dns_fixture_add(&f, "web", &(struct test_instance){.id = many[i].name, .address = text[i], .check = "ttl 1h"});
        dns_fixture_report(&f, "web", many[i].name, CHECK_PASSING);
        if (i < N / 2)
            dns_fixture_report(&f, "web", many[i].name, CHECK_CRITICAL);
    }
    assert_int_equal(dns_fixture_flush(&f), 0);
    for (int i = 0; i < N; i++) {
        struct query_result a = query_from(text[i]);
        assert_int_equal(a.n, 1);
        assert_true(i < N / 2 || strcmp(a.first, text[i]) == 0);
    }
    unsigned long calls = heap_calls();
    dns_fixture_report(&f, "web", many[N - 1].name, CHECK_CRITICAL);
    assert_int_equal(dns_fixture_flush(&f), 0);
    assert_in_range(heap_calls() - calls, 1, 12);
    dns_fixture_fini(&f);
}

/* PICK follows the same rules as DNS: when half of EU fails, some EU clients are sent to US. */
static void test_pick_follows_regions(void **state)
{
    enum { AP, EU, US };
    unsigned counts[3] = {0};
    setup();
    for (int failed = 0; failed < 2; failed++) {
        for (int i = 0; i < 6400; i++) {
            uint8_t from[4];
            struct publish_pick pick;
            inet_pton(AF_INET, clients[i % 3], from);
            const struct pick_request request = {.service = "web", .client = from, .client_len = 4};
            assert_int_equal(publish_pick(f.publisher, &request, &pick, NULL), 0);
            int region = pick.instance->spec->id[0] == 'a' ? AP : pick.instance->spec->id[0] == 'e' ? EU : US;
            assert_true(region == i % 3 || (failed && i % 3 == EU && region == US));
            counts[region] += failed && i % 3 == EU;
        }
        dns_fixture_report(&f, "web", "eu1", CHECK_CRITICAL);
        assert_int_equal(dns_fixture_flush(&f), 0);
    }
    assert_in_range(counts[EU], 1400, 1660); /* About 46/64 of the 2133 requests from EU. */
    dns_fixture_fini(&f);
}

static void expect_region(const char *id, const char *address, const char *declared, const char *region)
{
    struct spec_input in = {.id = id, .address = address, .port = "80", .region = declared};
    struct instance_spec *d;
    assert_int_equal(registration_spec_new(f.registry, "web", &in, &d, NULL), 0);
    const char *name = attribute_text(d, ATTRIBUTE_REGION);
    assert_string_equal(name != NULL ? name : "none", region);
    spec_unref(d);
}

/* If neither an attribute nor the address determines the region, an instance keeps its previous region or gets the
 * server's. */
static void test_region_of_a_registration(void **state)
{
    setup();
    expect_region("new", "172.16.0.1", NULL, "none");
    struct dns_fixture_options o = three_regions();
    o.regions.local = "us";
    dns_fixture_configure(&f, &o);
    expect_region("new", "172.16.0.1", NULL, "us");
    expect_region("new", "172.16.0.1", "AP", "ap");
    expect_region("new", "10.1.0.1", NULL, "none");
    expect_region("eu2", "192.168.1.2", NULL, "eu");
    dns_fixture_fini(&f);
}

static void test_own_region_and_reload(void **state)
{
    setup();
    query_from(clients[0]);
    struct dns_fixture_options o = three_regions();
    o.regions.local = "us";
    dns_fixture_configure(&f, &o);
    struct query_result a = query_from("172.16.0.1");
    assert_int_equal(answer_region(&a), 2);
    add_subnet(&configured[0], "172.16.0.0", 16); /* Add a subnet to US. */
    configured[1].subnets[0].address[1] = 9;      /* Move EU to 10.9.0.0/16, which leaves eu1 without a region. */
    dns_fixture_configure(&f, &o);
    a = query_from("10.9.0.1");
    assert_int_equal(a.n, 2);
    assert_int_equal(answer_region(&a), 1);
    o.regions.n = 0;
    dns_fixture_configure(&f, &o);
    assert_int_equal(query_from(clients[0]).n, 6);
    dns_fixture_fini(&f);
}

/* A reload renumbers the regions of many services in the background. Each stays consistent meanwhile. */
static void test_renumbering_never_changes_the_region(void **state)
{
    enum { N = 4000 };
    char name[64];
    struct dns_fixture_options o = three_regions();
    dns_fixture_init(&f, &o);
    for (int i = 0; i < 2 * N; i++) {
        snprintf(name, sizeof(name), "s%d", i / 2);
        dns_fixture_add(&f, name, &(struct test_instance){.address = members[1 + i % 2][0]});
    }
    assert_int_equal(dns_fixture_flush(&f), 0);
    strcpy(configured[2].name, "zz"); /* EU was region 2, which is now US. */
    dns_fixture_configure(&f, &o);
    assert_true(publish_is_catching_up(f.publisher));
    for (int round = 0; round < 8; round++) {
        for (int i = 0; i < N; i++) {
            snprintf(name, sizeof(name), "s%d.service.local", i);
            size_t len = dns_fixture_query(&f, &(struct test_query){.name = name, .type = DNS_A, .from = clients[1]});
            assert_true(test_header_parse(f.packet).an == 1 && wire_get32(f.packet + len - 4) == 0x0a010001);
        }
        snprintf(name, sizeof(name), "s%d", round * 400);
        dns_fixture_add(&f, name, &(struct test_instance){.address = "10.2.0.9"});
        assert_int_equal(dns_fixture_flush(&f), 0);
    }
    assert_false(publish_is_catching_up(f.publisher));
    dns_fixture_fini(&f);
}

/* ── EDNS Client Subnet ── */

/* Returns the scope prefix length of the ECS option at the end of the response, or -1 if there is no such option. */
static int response_scope(size_t len)
{
    static const uint8_t head[] = {0, DNS_OPTION_SUBNET, 0};
    /* The option is 8 bytes long without an address, and 11 bytes with a three-octet address. */
    const uint8_t *at = memmem(f.packet + len - 8, 8, head, sizeof(head));
    at = at != NULL ? at : memmem(f.packet + len - 11, 11, head, sizeof(head));
    return at != NULL ? at[4 + SUBNET_SCOPE_AT] : -1;
}

static void test_client_subnet(void **state)
{
    setup();
    struct test_query q = {.from = "192.0.2.53", .subnet = "10.2.3.0/24", .has_edns = true};
    for (int is_tcp = 0; is_tcp < 2; is_tcp++) {
        q.is_tcp = is_tcp != 0;
        struct query_result a = send_query(&q);
        assert_int_equal(answer_region(&a), 2);
        assert_int_equal(response_scope(a.len), 16);
    }
    q.subnet = "10.0.0.0/8"; /* Shorter than the regions' /16 subnets. */
    assert_int_equal(response_scope(send_query(&q).len), 16);
    q.subnet = "0.0.0.0/0"; /* The client opts out of ECS, so the resolver's address is used. */
    struct query_result a = send_query(&q);
    assert_int_equal(a.n, 6);
    assert_int_equal(response_scope(a.len), 0);
    q.subnet = "10.2.3.0/24";
    q.name = "no.service.local"; /* NXDOMAIN applies to all clients, so its scope is 0. */
    assert_int_equal(response_scope(send_query(&q).len), 0);
    q.name = NULL;
    q.from = clients[1]; /* ECS is ignored unless it comes from a trusted resolver. */
    a = send_query(&q);
    assert_int_equal(answer_region(&a), 1);
    assert_int_equal(response_scope(a.len), -1);
    dns_fixture_fini(&f);
}

static void test_malformed_subnet(void **state)
{
    static const struct {
        const char *bytes;
        uint8_t len;
    } bad[] = {
        {"\0\1\30\0\12\2", 6},       /* The address is one octet too short. */
        {"\0\1\30\0\12\2\3\0", 8},   /* The address is one octet too long. */
        {"\0\1\30\10\12\2\3", 7},    /* The scope is not zero. */
        {"\0\1\27\0\12\2\3", 7},     /* Address bits are set beyond the prefix. */
        {"\0\1\41\0\12\2\3\0\0", 9}, /* An IPv4 prefix of 33 bits. */
        {"\0\3\10\0\12", 5},         /* Unknown address family. */
        {"\0\1\30", 3},
        {"\0\2\200\0\1\1\1\1\1\1\1\1\1\1\1\1\1\1\1\1\1", 21},
    };
    static const char *const from[] = {"192.0.2.53", "10.1.0.9"};
    setup();
    query_from(clients[1]);
    for (size_t i = 0; i < 2 * sizeof(bad) / sizeof(bad[0]); i++) {
        uint8_t address[4], packet[DNS_UDP_MAX];
        size_t len = test_query_encode(
            packet, &(struct test_query){.name = "web.service.local", .type = DNS_A, .has_edns = true});
        struct wire_writer w = wire_writer(packet + len - 2, 64);
        wire_write_u16(&w, (uint16_t)(4 + bad[i / 2].len));
        wire_write_u16(&w, DNS_OPTION_SUBNET);
        wire_write_u16(&w, bad[i / 2].len);
        wire_write(&w, bad[i / 2].bytes, bad[i / 2].len);
        inet_pton(AF_INET, from[i % 2], address);
        struct answer_request rq = {.now_ms = f.now_ms + DNS_FIXTURE_LAG_MS};
        struct answer_item item = {.packet = packet,
                                   .len = (size_t)(w.at - packet),
                                   .cap = sizeof(packet),
                                   .client = {.address = address, .len = 4}};
        answer_batch(answer_db_reader(f.answer_db, 0), &rq, &item, 1);
        assert_int_equal(test_header_parse(packet).flags & DNS_RCODE_MASK, i % 2 == 0 ? DNS_FORMERR : DNS_NOERROR);
    }
    dns_fixture_fini(&f);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_longest_prefix_match),
        cmocka_unit_test(test_clients_get_local_instances),
        cmocka_unit_test(test_rotation_by_region),
        cmocka_unit_test(test_spillover),
        cmocka_unit_test(test_expired_instances_cause_spillover),
        cmocka_unit_test(test_routine_restarts_cause_no_spillover),
        cmocka_unit_test(test_address_family_fallback),
        cmocka_unit_test(test_instance_without_region),
        cmocka_unit_test(test_addresses_for_a_region),
        cmocka_unit_test(test_region_addresses_during_spillover),
        cmocka_unit_test(test_cost_is_independent_of_regions),
        cmocka_unit_test(test_pick_follows_regions),
        cmocka_unit_test(test_region_of_a_registration),
        cmocka_unit_test(test_own_region_and_reload),
        cmocka_unit_test(test_renumbering_never_changes_the_region),
        cmocka_unit_test(test_client_subnet),
        cmocka_unit_test(test_malformed_subnet),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
