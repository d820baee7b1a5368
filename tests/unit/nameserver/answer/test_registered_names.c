/* Tests which instances the names of a service have under each answer mode, and how their records are encoded. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "nameserver/answer/db/lookup.h"
#include "tests/lib/c/heap.h"
#include "tests/unit/nameserver/answer/exchange.h"

#define NXDOMAIN "NXDOMAIN aa\nns t. 5 SOA\n"
#define NODATA   "NOERROR aa\nns t. 5 SOA\n"
#define BALANCED "opt ede 0 balanced subset of all."

static struct dns_fixture f;
static long live_before;

static int setup(void **state)
{
    live_before = heap_live();
    dns_fixture_init(&f, &(struct dns_fixture_options){.domains = {"t"}, .policy = {.ttl_s = 5}});
    return 0;
}

static int teardown(void **state)
{
    dns_fixture_fini(&f);
    assert_int_equal(heap_live(), live_before);
    return 0;
}

static void flush(void)
{
    assert_int_equal(dns_fixture_flush(&f), 0);
}

static void set_policy(struct service_policy policy)
{
    policy.ttl_s = 5;
    dns_fixture_policy(&f, &policy, NULL, 0);
    flush();
}

static void add(const struct test_instance *i)
{
    dns_fixture_add(&f, "web", i);
    flush();
}

/* Adds `n` instances like `model` at 10.NETWORK.x.y. */
static void add_many(unsigned n, unsigned network, struct test_instance model)
{
    for (unsigned i = 0; i < n; i++) {
        char id[32];
        char address[32];
        snprintf(id, sizeof(id), "i%u-%04u", network, i);
        snprintf(address, sizeof(address), "10.%u.%u.%u", network, i / 256, i % 256);
        model.id = id;
        model.address = address;
        dns_fixture_add(&f, "web", &model);
    }
    flush();
}

/* Gives an instance that is registered by host name the addresses 10.9.0.1 to 10.9.0.N, and as many of 2001:db8::. */
static void resolve_host(const char *id, uint8_t n_v4, uint8_t n_v6)
{
    struct host_addresses addresses = {.n_v4 = 0};
    for (uint8_t i = 1; i <= n_v4; i++)
        host_addresses_add(&addresses, false, (const uint8_t[]){10, 9, 0, i});
    for (uint8_t i = 1; i <= n_v6; i++)
        host_addresses_add(&addresses, true, (const uint8_t[]){0x20, 1, 0xd, 0xb8, [15] = i});
    const struct address_set borrowed = address_set_of(&addresses);
    struct event ev = {.type = EVENT_RESOLVED, .service = "web", .id = id};
    if (host_addresses_has_any(&addresses))
        ev.u.resolved = address_set_new(&borrowed);
    dns_fixture_event(&f, &ev);
    address_set_unref(ev.u.resolved);
    flush();
}

static struct outcome query(const char *name, uint16_t type)
{
    const struct test_query q = {.name = name, .type = type, .has_edns = true, .udp_size = 1232, .from = "192.0.2.1"};
    return exchange_run(&f, &(struct exchange){.query = q});
}

/* Returns how many of `n` responses for web.t start with the address. */
static unsigned count_first(unsigned n, const char *address)
{
    char start[64];
    snprintf(start, sizeof(start), "NOERROR aa\nan web.t. 5 A %s\n", address);
    unsigned count = 0;
    for (unsigned i = 0; i < n; i++)
        count += strncmp(query("web.t", DNS_A).text, start, strlen(start)) == 0;
    return count;
}

static uint64_t cache_misses(void)
{
    return answer_reader_counters(answer_db_reader(f.answer_db, 0))->cache_misses;
}

/* ── answer modes ── */

static void auto_returns_all_addresses_of_equal_weight(void **state)
{
    add_many(20, 0, (struct test_instance){.weight = 7});
    assert_int_equal(query("web.t", DNS_A).n_answers, 20);
    set_policy((struct service_policy){.max_answers = 3});
    assert_int_equal(query("web.t", DNS_A).n_answers, 3);
    assert_null(strstr(query("web.t", DNS_A).text, "opt"));
    assert_int_equal(query("all.web.t", DNS_A).n_answers, 20);
    assert_int_equal(query("web.t", DNS_SRV).n_answers, 20);
}

static void auto_balances_unequal_weights(void **state)
{
    add_many(20, 0, (struct test_instance){.tags = {"v1", "old"}});
    add(&(struct test_instance){.id = "heavy", .address = "10.0.1.1", .weight = 20, .tags = {"v1"}});
    assert_int_equal(count_first(40, "10.0.1.1"), 20);
    assert_in_range(query("web.t", DNS_A).n_answers, 1, 8);
    assert_non_null(strstr(query("web.t", DNS_A).text, BALANCED "web.t.\n"));
    assert_non_null(strstr(query("v1.web.t", DNS_A).text, BALANCED "v1.web.t.\n"));
    assert_int_equal(query("old.web.t", DNS_A).n_answers, 20);
    assert_int_equal(query("all.web.t", DNS_A).n_answers, 21);
    assert_int_equal(query("peers.web.t", DNS_A).n_answers, 21);
    dns_fixture_drain(&f, "web", "heavy", false);
    flush();
    assert_int_equal(query("web.t", DNS_A).n_answers, 20);
}

static void balanced_returns_eight_addresses_by_default(void **state)
{
    add_many(20, 0, (struct test_instance){0});
    set_policy((struct service_policy){.answer = ANSWER_BALANCED});
    assert_int_equal(query("web.t", DNS_A).n_answers, 8);
    set_policy((struct service_policy){.answer = ANSWER_BALANCED, .max_answers = 30});
    assert_int_equal(query("web.t", DNS_A).n_answers, 20);
    assert_null(strstr(query("web.t", DNS_A).text, "opt"));
    set_policy((struct service_policy){.answer = ANSWER_BALANCED, .max_answers = 2, .order = ORDER_FIXED});
    assert_string_equal(query("web.t", DNS_A).text, "NOERROR aa\nan web.t. 5 A 10.0.0.0\nan web.t. 5 A 10.0.0.1\n");
}

static void only_auto_omits_addresses_without_tc(void **state)
{
    size_t n_fitting = (1232 - DNS_HEADER_LEN - 7 - 4 - DNS_OPT_LEN) / 16;
    add_many(100, 0, (struct test_instance){0});
    assert_int_equal(query("web.t", DNS_A).n_answers, n_fitting);
    assert_false(query("web.t", DNS_A).is_truncated);
    assert_true(query("all.web.t", DNS_A).is_truncated);
    assert_true(query("web.t", DNS_SRV).is_truncated);
    assert_true(
        exchange_run(&f, &(struct exchange){.query = {.name = "web.t", .type = DNS_A}, .cap = 30}).is_truncated);
    static const enum answer_mode others[] = {ANSWER_ALL, ANSWER_BALANCED};
    for (size_t i = 0; i < 2; i++) {
        set_policy((struct service_policy){.answer = others[i], .max_answers = 90});
        assert_int_equal(query("web.t", DNS_A).n_answers, n_fitting);
        assert_true(query("web.t", DNS_A).is_truncated);
    }
    set_policy((struct service_policy){.answer = ANSWER_ALL, .max_answers = 60, .order = ORDER_RANDOM});
    struct outcome out = exchange_run(&f, &(struct exchange){.query = {.name = "web.t", .type = DNS_A}});
    assert_true(out.is_truncated);
    assert_int_equal(out.n_answers, (512 - DNS_HEADER_LEN - 7 - 4) / 16);
}

static void standby_addresses_follow_the_answer_mode(void **state)
{
    add(&(struct test_instance){.id = "standby", .address = "10.0.0.2", .priority = 2});
    add(&(struct test_instance){.id = "active", .address = "10.0.0.1", .priority = 1});
    assert_string_equal(query("web.t", DNS_A).text, "NOERROR aa\nan web.t. 5 A 10.0.0.1\n");
    for (int i = 0; i < 4; i++)
        assert_string_equal(query("all.web.t", DNS_A).text,
                            "NOERROR aa\nan all.web.t. 5 A 10.0.0.1\nan all.web.t. 5 A 10.0.0.2\n");
    set_policy((struct service_policy){.answer = ANSWER_ONE});
    assert_int_equal(count_first(10, "10.0.0.2"), 5);
    set_policy((struct service_policy){.answer = ANSWER_ALL, .order = ORDER_FIXED});
    assert_string_equal(query("all.web.t", DNS_A).text,
                        "NOERROR aa\nan all.web.t. 5 A 10.0.0.2\nan all.web.t. 5 A 10.0.0.1\n");
}

static void copies_of_a_query_get_the_same_address(void **state)
{
    set_policy((struct service_policy){.answer = ANSWER_ONE});
    add_many(50, 0, (struct test_instance){0});
    struct exchange x = {.query = {.name = "web.t", .type = DNS_A, .from = "192.0.2.1"}, .path = {1, 5000}};
    char first[256];
    strcpy(first, exchange_run(&f, &x).text);
    x.path.server = 2;
    assert_string_equal(exchange_run(&f, &x).text, first);
    x.path = (struct answer_path){3, 5001};
    assert_string_not_equal(exchange_run(&f, &x).text, first);
    x.path = (struct answer_path){4, 0}; /* Without a port, as over TCP, no query is a copy. */
    strcpy(first, exchange_run(&f, &x).text);
    x.path.server = 5;
    assert_string_not_equal(exchange_run(&f, &x).text, first);
}

static void balanced_response_has_the_scope_of_its_choice(void **state)
{
    set_policy((struct service_policy){.answer = ANSWER_BALANCED, .max_answers = 2});
    add_many(4, 0, (struct test_instance){0});
    struct exchange x = {.query = {.name = "web.t", .type = DNS_A, .has_edns = true, .from = "192.0.2.1"}};
    x.query.subnet = "10.128.0.0/24";
    assert_non_null(strstr(exchange_run(&f, &x).text, "opt subnet /24 scope 9\n"));
    x.query.subnet = "10.0.0.0/24";
    assert_non_null(strstr(exchange_run(&f, &x).text, "opt subnet /24 scope 24\n"));
    x.query.subnet = "7f00::/16";
    assert_non_null(strstr(exchange_run(&f, &x).text, "opt subnet /16 scope 16\n"));
    static const char *const uninformative[] = {"127.0.0.0/24", "::1/128", "0.0.0.0/0"};
    for (size_t i = 0; i < 3; i++) {
        x.query.subnet = uninformative[i];
        struct outcome out = exchange_run(&f, &x);
        assert_null(strstr(out.text, "opt subnet"));
        assert_int_equal(out.n_answers, 2);
    }
    set_policy((struct service_policy){.answer = ANSWER_ONE});
    x.query.subnet = "10.128.0.0/24";
    assert_null(strstr(exchange_run(&f, &x).text, "opt subnet"));
}

/* ── host names ── */

static void addresses_of_a_host_share_its_weight(void **state)
{
    set_policy((struct service_policy){.answer = ANSWER_ALL});
    add(&(struct test_instance){.id = "plain", .address = "10.0.0.1"});
    add(&(struct test_instance){.id = "host", .address = "db.example", .weight = 2});
    resolve_host("host", 8, 0);
    assert_int_equal(query("web.t", DNS_A).n_answers, 9);
    assert_int_equal(count_first(12, "10.0.0.1"), 4);
    assert_int_equal(count_first(12, "10.9.0.8"), 1);
    assert_string_equal(query("web.t", DNS_AAAA).text, NODATA);
}

static void instance_name_has_the_addresses_of_its_host(void **state)
{
    set_policy((struct service_policy){.answer = ANSWER_BALANCED});
    add(&(struct test_instance){.id = "host", .address = "db.example"});
    assert_string_equal(query("host.web.t", DNS_A).text, NODATA);
    assert_string_equal(query("host.web.t", DNS_SRV).text, NODATA);
    assert_string_equal(query("peers.web.t", DNS_ANY).text, NODATA);
    resolve_host("host", 3, 2);
    assert_int_equal(query("host.web.t", DNS_A).n_answers, 3);
    assert_int_equal(query("host.web.t", DNS_AAAA).n_answers, 2);
    assert_int_equal(query("web.t", DNS_SRV).n_additional, 5);
    assert_int_equal(query("peers.web.t", DNS_ANY).n_answers, 1);
    set_policy((struct service_policy){.answer = ANSWER_ONE});
    assert_int_equal(query("host.web.t", DNS_A).n_answers, 1);
    assert_null(strstr(query("host.web.t", DNS_A).text, "opt"));
}

/* ── SRV and TXT ── */

static void reserved_ids_have_targets_below_all(void **state)
{
    dns_fixture_add(&f, "My_Web", &(struct test_instance){.id = "peers", .address = "10.0.0.1"});
    dns_fixture_add(&f, "My_Web", &(struct test_instance){.id = "all", .address = "10.0.0.2", .priority = 1});
    dns_fixture_add(&f, "My_Web", &(struct test_instance){.id = "one", .address = "10.0.0.3", .priority = 2});
    flush();
    assert_string_equal(query("my-web.t", DNS_SRV).text,
                        "NOERROR aa\nan my-web.t. 5 SRV 0 1 80 all.peers.My-Web.t.\n"
                        "an my-web.t. 5 SRV 1 1 80 all.all.My-Web.t.\nan my-web.t. 5 SRV 2 1 80 one.My-Web.t.\n"
                        "ar all.peers.My-Web.t. 5 A 10.0.0.1\nar all.all.My-Web.t. 5 A 10.0.0.2\n"
                        "ar one.My-Web.t. 5 A 10.0.0.3\n");
    assert_string_equal(query("all.all.my-web.t", DNS_A).text, "NOERROR aa\nan all.all.my-web.t. 5 A 10.0.0.2\n");
}

static void warning_weight_applies_only_to_srv(void **state)
{
    set_policy((struct service_policy){.answer = ANSWER_ALL});
    add(&(struct test_instance){
        .id = "a", .address = "10.0.0.1", .weight = 9, .check = "ttl 1h", .meta = {{META_WARNING_WEIGHT, "2"}}});
    add(&(struct test_instance){.id = "b", .address = "10.0.0.2"});
    dns_fixture_report(&f, "web", "a", CHECK_WARNING);
    flush();
    assert_non_null(strstr(query("web.t", DNS_SRV).text, "SRV 0 512 80 a.web.t."));
    assert_int_equal(count_first(10, "10.0.0.1"), 9);
}

static void txt_omits_pairs_that_exceed_a_string(void **state)
{
    char value[META_PAIR_MAX] = "";
    memset(value, 'v', META_PAIR_MAX - strlen("a="));
    add(&(struct test_instance){.id = "a", .address = "10.0.0.1", .meta = {{"a", value}, {"bb", value}, {"c", ""}}});
    char expected[512];
    snprintf(expected, sizeof(expected), "NOERROR aa\nan a.web.t. 5 TXT \"a=%s\" \"c=\"\n", value);
    assert_string_equal(query("a.web.t", DNS_TXT).text, expected);
}

static void additional_records_fill_the_remaining_space(void **state)
{
    add_many(12, 0, (struct test_instance){0});
    struct exchange x = {.query = {.name = "web.t", .type = DNS_SRV, .has_edns = true, .udp_size = 1232}};
    size_t full_len = exchange_run(&f, &x).len;
    for (size_t missing = 0; missing <= 17; missing++) {
        x.query.udp_size = (uint16_t)(full_len - missing);
        struct outcome out = exchange_run(&f, &x);
        assert_false(out.is_truncated);
        assert_int_equal(out.n_additional, 12 - (missing + 15) / 16);
    }
}

/* Beyond 16 kB, the owners of additional records cannot be compression pointers. */
static void lease_shortens_every_ttl_of_a_long_response(void **state)
{
    add_many(600, 0, (struct test_instance){.lease_ms = 3500});
    struct exchange x = {.query = {.name = "web.t", .type = DNS_SRV, .is_tcp = true}};
    struct outcome out = exchange_run(&f, &x);
    assert_int_equal(count_occurrences(out.text, " 3 SRV "), 600);
    assert_int_equal(count_occurrences(out.text, ".web.t. 3 A "), 600);
    assert_int_equal(out.n_additional, 600);
    x.cap = out.len;
    assert_int_equal(exchange_run(&f, &x).n_additional, 600);
    x.cap--;
    assert_int_equal(exchange_run(&f, &x).n_additional, 599);
}

/* ── health ── */

static void peers_ignore_health(void **state)
{
    set_policy((struct service_policy){.on_empty = ON_EMPTY_NXDOMAIN, .failover = {2}});
    add(&(struct test_instance){.id = "a", .address = "10.0.0.1", .check = "ttl 1h", .ports = {{"raft", "7000"}}});
    assert_string_equal(query("web.t", DNS_A).text, "forward failover 2\n");
    assert_string_equal(query("peers.web.t", DNS_A).text, "NOERROR aa\nan peers.web.t. 5 A 10.0.0.1\n");
    assert_string_equal(query("peers.web.t", DNS_TXT).text, NODATA);
    assert_string_equal(query("_raft._tcp.peers.web.t", DNS_A).text, NODATA);
    assert_non_null(strstr(query("_raft._tcp.peers.web.t", DNS_SRV).text, "SRV 0 1 7000 a.web.t."));

    struct service_section empty = {.name = "empty", .policy = {.ttl_s = 5}};
    dns_fixture_policy(&f, &empty.policy, &empty, 1);
    flush();
    assert_string_equal(query("peers.empty.t", DNS_A).text, NODATA);
    assert_string_equal(query("empty.t", DNS_A).text, NODATA "opt ede 0 0 registered, 0 served\n");
    empty.policy.on_empty = ON_EMPTY_NXDOMAIN;
    dns_fixture_policy(&f, &empty.policy, &empty, 1);
    flush();
    assert_string_equal(query("peers.empty.t", DNS_A).text, NXDOMAIN);
}

/* ── rebuilds that only update the TTL ── */

/* Returns the time between the rebuilds of a name whose leases are shorter than its TTL. */
static uint64_t rebuild_interval_ms(const char *name)
{
    query(name, DNS_A);
    query(name, DNS_A); /* The second query keeps the template. */
    uint64_t before = cache_misses();
    uint64_t start_ms = f.now_ms;
    while (cache_misses() == before && f.now_ms < start_ms + 1000) {
        f.now_ms++;
        query(name, DNS_A);
    }
    return f.now_ms - start_ms;
}

static void rebuilds_are_less_frequent_for_larger_names(void **state)
{
    add(&(struct test_instance){.id = "a", .address = "10.0.0.1", .lease_ms = 4000});
    add_many(63, 1, (struct test_instance){.check = "ttl 1h", .lease_ms = 4000, .tags = {"v1"}});
    assert_int_equal(rebuild_interval_ms("web.t"), 1);
    add(&(struct test_instance){.id = "b", .address = "10.0.0.2", .check = "ttl 1h"});
    assert_int_equal(rebuild_interval_ms("web.t"), 100);
    assert_int_equal(rebuild_interval_ms("a.web.t"), 1);
    assert_int_equal(rebuild_interval_ms("peers.v1.web.t"), 100 + 63 / 16);
    assert_int_equal(rebuild_interval_ms("b.web.t"), 1000); /* A permanent instance needs none. */
}

static void long_lease_needs_no_rebuild_until_it_limits_the_ttl(void **state)
{
    add_many(2, 0, (struct test_instance){.lease_ms = 5300});
    assert_int_equal(rebuild_interval_ms("web.t"), 300);
}

/* ── hash collisions in the member index ── */

static void index_candidates_are_verified(void **state)
{
    add(&(struct test_instance){.id = "ab", .address = "10.0.0.1,2001:db8::1"});
    const struct member *m = lookup_instance(f.answer_db, (const uint8_t *)"\2ab\3web");
    static const struct {
        const char *key;
        size_t len;
        const char *name;
    } collisions[] = {
        {"\1a\3web", 6, "a.web.t"},
        {"\2xy\3web", 7, "xy.web.t"},
        {"\2ab\3www", 7, "ab.www.t"},
    };
    for (size_t i = 0; i < sizeof(collisions) / sizeof(collisions[0]); i++) {
        uint32_t hash = member_index_hash(collisions[i].key, collisions[i].len, f.answer_db->key);
        member_index_add(&f.answer_db->members, hash, m, &f.answer_db->batch);
        assert_int_equal(query(collisions[i].name, DNS_ANY).n_answers, 0);
    }
}

/* ── names that differ only in '_' and '-' ── */

static void static_name_hides_both_spellings(void **state)
{
    const struct dns_fixture_options o = {.domains = {"t"}, .zones = {"x_y.web A 192.0.2.1\nv_1.web A 192.0.2.2\n"}};
    dns_fixture_configure(&f, &o);
    add(&(struct test_instance){.id = "x-y", .address = "10.0.0.1", .tags = {"v-1"}});
    assert_string_equal(query("x_y.web.t", DNS_A).text, "NOERROR aa\nan x_y.web.t. 300 A 192.0.2.1\n");
    assert_string_equal(query("x-y.web.t", DNS_A).text, NXDOMAIN);
    assert_string_equal(query("v_1.web.t", DNS_A).text, "NOERROR aa\nan v_1.web.t. 300 A 192.0.2.2\n");
    struct dns_name name;
    assert_int_equal(dns_name_parse("x_y.web.t", &name, NULL), 0);
    assert_true(snapshot_has_static(f.answer_db, f.answer_db->snapshot, &name, false));
}

static void domains_keep_their_own_spelling(void **state)
{
    dns_fixture_configure(&f, &(struct dns_fixture_options){.domains = {"a-b", "a_b", "x.a-b"}});
    add(&(struct test_instance){.id = "i", .address = "10.0.0.1"});
    for (int i = 0; i < 3; i++) {
        assert_non_null(strstr(query("web.a-b", DNS_SRV).text, " 80 i.web.a-b.\n"));
        assert_non_null(strstr(query("web.a_b", DNS_SRV).text, " 80 i.web.a_b.\n"));
        assert_non_null(strstr(query("i.web.a-b", DNS_SRV).text, " 80 i.web.a-b.\n"));
        assert_non_null(strstr(query("i.web.a_b", DNS_SRV).text, " 80 i.web.a_b.\n"));
        assert_non_null(strstr(query("web.x.a-b", DNS_SRV).text, " 80 i.web.x.a-b.\n"));
    }
}

/* ── the template cache ── */

static void rare_types_share_a_template(void **state)
{
    add(&(struct test_instance){.id = "a", .address = "10.0.0.1", .lease_ms = 2000});
    for (uint16_t type = DNS_SRV + 1; type < DNS_SRV + 7; type++) {
        assert_string_equal(query("web.t", type).text, NODATA);
        f.now_ms += 200; /* A response without records has no TTL to update. */
    }
    assert_int_equal(cache_misses(), 2);
    assert_int_equal(query("web.t", DNS_SRV).n_answers, 1);
    /* The template of that first query was freed with its batch. */
    assert_true(list_is_empty(&answer_db_reader(f.answer_db, 0)->cache.unused));
}

static void window_is_kept_from_the_first_query(void **state)
{
    add_many(1024, 0, (struct test_instance){0});
    query("web.t", DNS_A);
    query("web.t", DNS_A);
    assert_int_equal(cache_misses(), 1);
    const struct exchange tcp = {.query = {.name = "web.t", .type = DNS_A, .is_tcp = true}};
    assert_int_equal(exchange_run(&f, &tcp).n_answers, 1024);
    assert_int_equal(cache_misses(), 2);

    set_policy((struct service_policy){.max_answers = 3}); /* A window then serves both transports. */
    query("web.t", DNS_A);
    assert_int_equal(exchange_run(&f, &tcp).n_answers, 3);
    assert_int_equal(cache_misses(), 3);
    set_policy((struct service_policy){.max_answers = 600});
    query("web.t", DNS_A);
    assert_int_equal(exchange_run(&f, &tcp).n_answers, 600);
}

/* ── regions ── */

static void use_regions(void)
{
    static const struct config_region regions[] = {
        {.name = "east",
         .subnets = {{.prefix_len = 24, .address = {192, 0, 2}}, {.prefix_len = 16, .address = {10, 1}}},
         .n_subnets = 2},
        {.name = "north", .subnets = {{.prefix_len = 16, .address = {10, 3}}}, .n_subnets = 1},
        {
            .name = "west",
            .subnets = {{.prefix_len = 16, .address = {10, 2}}},
            .n_subnets = 1,
        },
    };
    const struct dns_fixture_options o = {.domains = {"t"}, .regions = {.regions = regions, .n = 3, .threshold = 100}};
    dns_fixture_configure(&f, &o);
}

static void regions_of_a_spillover_share_one_ttl(void **state)
{
    use_regions();
    add_many(2, 1, (struct test_instance){.lease_ms = 4500});
    add(&(struct test_instance){.id = "far", .address = "10.2.0.1", .weight = 10, .lease_ms = 3500});
    add(&(struct test_instance){.id = "unused", .address = "10.3.0.1", .lease_ms = 1500, .check = "ttl 1h"});
    assert_int_equal(count_occurrences(query("web.t", DNS_A).text, " 4 A 10.1."), 2);
    assert_int_equal(query("peers.web.t", DNS_A).n_answers, 4);
    dns_fixture_drain(&f, "web", "i1-0001", false);
    flush();
    size_t n_local = 0;
    for (int i = 0; i < 100; i++) {
        const char *text = query("web.t", DNS_A).text;
        assert_int_equal(count_occurrences(text, " 3 A "), 1);
        n_local += count_occurrences(text, "10.1.0.0");
    }
    assert_in_range(n_local, 30, 80);
}

static void address_for_a_region_replaces_both_families(void **state)
{
    use_regions();
    add(&(struct test_instance){.id = "a", .address = "10.2.0.1", .region_addresses = {{"east", "2001:db8::1"}}});
    assert_string_equal(query("web.t", DNS_A).text, NODATA);
    assert_string_equal(query("web.t", DNS_AAAA).text, "NOERROR aa\nan web.t. 5 AAAA 2001:db8::1\n");
    assert_int_equal(query("web.t", DNS_AAAA).n_answers, 1); /* It is now cached for this region. */
    assert_string_equal(query("a.web.t", DNS_AAAA).text, "NOERROR aa\nan a.web.t. 5 AAAA 2001:db8::1\n");
    assert_string_equal(exchange_text(&f, "web.t", DNS_AAAA), NODATA); /* This client has no region. */

    /* The active instance has no IPv4 address for this client, so the standby is the best that there is. */
    add(&(struct test_instance){.id = "b", .address = "10.2.0.2", .priority = 1});
    assert_string_equal(query("web.t", DNS_A).text, "NOERROR aa\nan web.t. 5 A 10.2.0.2\n");
    assert_int_equal(query("web.t", DNS_AAAA).n_answers, 1);
}

/* ── subsets by weight ── */

static void light_instances_complete_a_subset(void **state)
{
    set_policy((struct service_policy){.answer = ANSWER_ALL, .max_answers = 3});
    add(&(struct test_instance){.id = "heavy", .address = "10.0.1.1", .weight = 1000});
    add_many(3, 0, (struct test_instance){0});
    for (int i = 0; i < 1003; i++) {
        const char *text = query("web.t", DNS_A).text;
        assert_int_equal(count_occurrences(text, "10.0.1.1\n"), 1);
        int n_distinct = (strstr(text, "10.0.0.0\n") != NULL) + (strstr(text, "10.0.0.1\n") != NULL) +
                         (strstr(text, "10.0.0.2\n") != NULL);
        assert_int_equal(n_distinct, 2);
    }
}

/* ── priority groups of SRV ── */

static void each_target_keeps_its_address_in_every_rotation(void **state)
{
    add_many(2, 1, (struct test_instance){.priority = 1});
    add_many(3, 2, (struct test_instance){.priority = 2});
    for (int round = 0; round < 6; round++) {
        const char *text = query("web.t", DNS_SRV).text;
        for (unsigned i = 0; i < 5; i++) {
            unsigned network = i < 2 ? 1 : 2;
            unsigned host = i < 2 ? i : i - 2;
            char line[64];
            snprintf(line, sizeof(line), "ar i%u-%04u.web.t. 5 A 10.%u.0.%u\n", network, host, network, host);
            assert_int_equal(count_occurrences(text, line), 1);
        }
    }
}

/* ── named ports ── */

static void named_port_hides_the_tag_with_its_name_while_it_exists(void **state)
{
    add(&(struct test_instance){.id = "tagged", .address = "10.0.0.1", .tags = {"_dns._udp", "_dns._tcp"}});
    add(&(struct test_instance){.id = "ported", .address = "10.0.0.2", .ports = {{"dns", "53/udp"}}});
    assert_non_null(strstr(exchange_text(&f, "_dns._udp.web.t", DNS_SRV), "ported.web.t"));
    assert_non_null(strstr(exchange_text(&f, "_dns._tcp.web.t", DNS_SRV), "tagged.web.t"));
    dns_fixture_remove(&f, "web", "ported");
    flush();
    assert_non_null(strstr(exchange_text(&f, "_dns._udp.web.t", DNS_SRV), "tagged.web.t"));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(auto_returns_all_addresses_of_equal_weight, setup, teardown),
        cmocka_unit_test_setup_teardown(auto_balances_unequal_weights, setup, teardown),
        cmocka_unit_test_setup_teardown(balanced_returns_eight_addresses_by_default, setup, teardown),
        cmocka_unit_test_setup_teardown(only_auto_omits_addresses_without_tc, setup, teardown),
        cmocka_unit_test_setup_teardown(standby_addresses_follow_the_answer_mode, setup, teardown),
        cmocka_unit_test_setup_teardown(copies_of_a_query_get_the_same_address, setup, teardown),
        cmocka_unit_test_setup_teardown(balanced_response_has_the_scope_of_its_choice, setup, teardown),
        cmocka_unit_test_setup_teardown(addresses_of_a_host_share_its_weight, setup, teardown),
        cmocka_unit_test_setup_teardown(instance_name_has_the_addresses_of_its_host, setup, teardown),
        cmocka_unit_test_setup_teardown(reserved_ids_have_targets_below_all, setup, teardown),
        cmocka_unit_test_setup_teardown(warning_weight_applies_only_to_srv, setup, teardown),
        cmocka_unit_test_setup_teardown(txt_omits_pairs_that_exceed_a_string, setup, teardown),
        cmocka_unit_test_setup_teardown(additional_records_fill_the_remaining_space, setup, teardown),
        cmocka_unit_test_setup_teardown(lease_shortens_every_ttl_of_a_long_response, setup, teardown),
        cmocka_unit_test_setup_teardown(peers_ignore_health, setup, teardown),
        cmocka_unit_test_setup_teardown(rebuilds_are_less_frequent_for_larger_names, setup, teardown),
        cmocka_unit_test_setup_teardown(long_lease_needs_no_rebuild_until_it_limits_the_ttl, setup, teardown),
        cmocka_unit_test_setup_teardown(index_candidates_are_verified, setup, teardown),
        cmocka_unit_test_setup_teardown(static_name_hides_both_spellings, setup, teardown),
        cmocka_unit_test_setup_teardown(domains_keep_their_own_spelling, setup, teardown),
        cmocka_unit_test_setup_teardown(rare_types_share_a_template, setup, teardown),
        cmocka_unit_test_setup_teardown(window_is_kept_from_the_first_query, setup, teardown),
        cmocka_unit_test_setup_teardown(regions_of_a_spillover_share_one_ttl, setup, teardown),
        cmocka_unit_test_setup_teardown(address_for_a_region_replaces_both_families, setup, teardown),
        cmocka_unit_test_setup_teardown(light_instances_complete_a_subset, setup, teardown),
        cmocka_unit_test_setup_teardown(each_target_keeps_its_address_in_every_rotation, setup, teardown),
        cmocka_unit_test_setup_teardown(named_port_hides_the_tag_with_its_name_while_it_exists, setup, teardown),
    };
    return cmocka_run_group_tests_name("registered names", tests, NULL, NULL);
}
