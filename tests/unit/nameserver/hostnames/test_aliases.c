/* Tests instances whose host name is in a local domain, with the real registry and publisher, on virtual time. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "dns/wire.h"
#include "model/registry/quota/quota.h"
#include "nameserver/publish/resolve.h"
#include "nameserver/hostnames/instances.h"
#include "tests/lib/c/dns_fixture.h"

#define ROUNDS_MAX 100 /* More rounds than this mean that the addresses oscillate. */

static const struct service_policy plain = {.ttl_s = 5};
static struct dns_fixture f;
static struct host_cache *cache;
static struct host_instances *hosts;

static void on_change(void *arg, const struct registry_change *x)
{
    host_instances_change(hosts, x);
}

/* Starts with the domain "t". */
static void start(const char *zone, struct service_policy policy)
{
    dns_fixture_init(&f, &(struct dns_fixture_options){.domains = {"t"}, .zones = {zone}, .policy = policy});
    cache = host_cache_new(1, f.now_ms);
    hosts = host_instances_new(cache, f.publisher, f.registry, 1);
    f.change = on_change;
}

static int stop(void **state)
{
    host_instances_free(hosts);
    host_cache_free(cache);
    dns_fixture_fini(&f);
    return 0;
}

/* Does what the core does in one iteration, but without its limit on events. */
static void run_round(void)
{
    struct event ev;
    assert_int_equal(dns_fixture_flush(&f), 0);
    host_instances_resolve(hosts, f.now_ms);
    while (host_instances_peek(hosts, &ev)) {
        dns_fixture_event(&f, &ev);
        host_instances_pop(hosts);
    }
    assert_int_equal(dns_fixture_flush(&f), 0);
}

static void settle(void)
{
    for (int n = 0; host_instances_has_work(hosts); n++) {
        assert_in_range(n, 0, ROUNDS_MAX);
        run_round();
    }
}

static void add(const char *service, const char *id, const char *address)
{
    dns_fixture_add(&f, service, &(struct test_instance){.id = id, .address = address});
}

/* Registers an instance that is not healthy yet. */
static void add_starting(const char *service, const char *id, const char *address)
{
    dns_fixture_add(&f, service, &(struct test_instance){.id = id, .address = address, .check = "ttl 1h"});
}

/* Registers `n` instances, with consecutive addresses or else all with `host`. */
static void add_many(const char *service, unsigned n, const char *host)
{
    for (unsigned k = 0; k < n; k++) {
        char id[16], address[32];
        snprintf(id, sizeof(id), "i%u", k);
        snprintf(address, sizeof(address), "10.0.%u.%u", k / 256, k % 256);
        add(service, id, host != NULL ? host : address);
    }
}

/* Returns the addresses of an alias, separated by spaces, or else the reason why it has none. */
static const char *describe(const char *service, const char *id)
{
    static char text[512];
    const struct instance *i = registry_instance(registry_service(f.registry, service), id);
    const struct address_set *set = registry_addresses(f.registry, i);
    if (set == NULL)
        return host_instances_error(hosts, i);
    char address[IP_ADDRESS_TEXT_MAX];
    char *at = text;
    for (unsigned k = 0; address_set_text(set, k, address) != NULL; k++)
        at += sprintf(at, "%s%s", k > 0 ? " " : "", address);
    return text;
}

/* Points the alias app/a at `host`, and describes it. */
static const char *resolve(const char *host)
{
    add("app", "a", host);
    settle();
    return describe("app", "a");
}

static unsigned count_answers(const char *name, uint16_t type)
{
    dns_fixture_query(&f, &(struct test_query){.name = name, .type = type, .is_tcp = true});
    return test_header_parse(f.packet).an;
}

/* Returns the TTL of the first answer for app.t. */
static uint32_t ttl_of(uint16_t type)
{
    assert_int_not_equal(count_answers("app.t", type), 0);
    return wire_get32(f.packet + DNS_HEADER_LEN + sizeof("\3app\1t") + 4 + 6);
}

static void registered_names_select_as_in_dns(void **state)
{
    start(NULL, plain);
    dns_fixture_add(&f, "db", &(struct test_instance){.id = "one", .address = "10.0.0.1,fd00::1", .tags = {"v1.2"}});
    dns_fixture_add(&f, "db", &(struct test_instance){.id = "two", .address = "10.0.0.2", .tags = {"spare"}});
    dns_fixture_add(&f, "db", &(struct test_instance){.id = "spare", .address = "10.0.0.3", .priority = 1});
    add("db", "same", "10.0.0.2");
    add_starting("db", "new", "10.0.0.4");
    assert_string_equal(resolve("DB.t"), "10.0.0.1 10.0.0.2 fd00::1");
    assert_string_equal(resolve("v1.2.db.t"), "10.0.0.1 fd00::1");
    assert_string_equal(resolve("spare.db.t"), "10.0.0.3"); /* An ID takes precedence over a tag. */
    assert_string_equal(resolve("new.db.t"), "10.0.0.4");
    assert_string_equal(resolve("all.db.t"), "10.0.0.1 10.0.0.2 10.0.0.3 fd00::1");
    assert_string_equal(resolve("peers.db.t"), "10.0.0.1 10.0.0.2 10.0.0.3 10.0.0.4 fd00::1");
    assert_string_equal(resolve("2.db.t"), "the name has no address records");
    assert_string_equal(resolve("late.db.t"), "no service or static record has the name");
    add("db", "late", "10.0.0.5");
    run_round();
    assert_string_equal(describe("app", "a"), "10.0.0.5");
}

static void static_names_are_followed(void **state)
{
    start("www A 192.0.2.1\nwww A 192.0.2.2\nwww AAAA 2001:db8::1\nsql CNAME DB\nold DNAME t.\n*.any CNAME www\n"
          "text TXT x\nsub NS ns.example.\nping CNAME pong\npong CNAME ping\nout CNAME cdn.example.\n",
          plain);
    add("db", "one", "10.0.0.1");
    assert_string_equal(resolve("www.t"), "192.0.2.1 192.0.2.2 2001:db8::1");
    assert_string_equal(resolve("x.any.t"), "192.0.2.1 192.0.2.2 2001:db8::1");
    assert_string_equal(resolve("sql.t"), "10.0.0.1");
    assert_string_equal(resolve("one.db.old.t"), "10.0.0.1");
    assert_string_equal(resolve("text.t"), "the name has no address records");
    assert_non_null(strstr(resolve("x.sub.t"), "delegated"));
    assert_non_null(strstr(resolve("ping.t"), "loop"));

    assert_null(resolve("out.t"));
    struct host *due[2];
    assert_int_equal(host_cache_due(cache, f.now_ms, due, 2), 1);
    assert_string_equal(host_cache_name(due[0]), "cdn.example");
    host_cache_done(cache, due[0], &(struct host_answer){.addresses = {.n_v4 = 1, .v4 = {{192, 0, 2, 7}}}}, f.now_ms);
    settle();
    assert_string_equal(describe("app", "a"), "192.0.2.7");
}

/* Completes the only lookup that is due after an hour. */
static void answer_lookup(const struct host_answer *a)
{
    struct host *due[2];
    f.now_ms += HOST_CACHE_TTL_MAX_MS;
    assert_int_equal(host_cache_due(cache, f.now_ms, due, 2), 1);
    host_cache_done(cache, due[0], a, f.now_ms);
    settle();
}

static void external_name_may_lead_back(void **state)
{
    start(NULL, plain);
    add("db", "one", "10.0.0.1");
    add("app", "real", "10.0.0.2");
    assert_null(resolve("cdn.example"));
    answer_lookup(&(struct host_answer){.local_name = {.len = 6, .wire = "\2db\1t"}});
    assert_string_equal(describe("app", "a"), "10.0.0.1");
    answer_lookup(&(struct host_answer){.is_v4_unknown = true, .is_v6_unknown = true, .reason = "timeout"});
    assert_string_equal(describe("app", "a"), "10.0.0.1");

    answer_lookup(&(struct host_answer){.local_name = {.len = 7, .wire = "\3app\1t"}});
    assert_string_equal(describe("app", "a"), "10.0.0.2");
    dns_fixture_remove(&f, "app", "real");
    settle();
    assert_non_null(strstr(describe("app", "a"), "loop"));

    answer_lookup(&(struct host_answer){.addresses = {.n_v4 = 1, .v4 = {{192, 0, 2, 7}}}});
    assert_string_equal(describe("app", "a"), "192.0.2.7");
}

static void chain_changes_in_one_round_and_is_limited(void **state)
{
    start(NULL, plain);
    for (int n = 1; n <= RESOLVE_LINKS_MAX + 1; n++) {
        char service[16], host[16];
        snprintf(service, sizeof(service), "s%d", n);
        snprintf(host, sizeof(host), "s%d.t", n - 1);
        add(service, "a", host);
    }
    settle();
    add("s0", "a", "10.0.0.1");
    run_round();
    assert_string_equal(describe("s8", "a"), "10.0.0.1");
    assert_non_null(strstr(describe("s9", "a"), "more than 8 aliases"));
    dns_fixture_remove(&f, "s0", "a");
    run_round();
    assert_int_equal(count_answers("s8.t", DNS_A), 0);
}

/* If the search trusted the health of aliases, these would gain and lose their addresses for ever. */
static void cycles_are_stable(void **state)
{
    start(NULL, (struct service_policy){.ttl_s = 5, .on_empty = ON_EMPTY_ALL});
    add("a", "alias", "b.t");
    add("b", "alias", "a.t");
    dns_fixture_add(&f, "a", &(struct test_instance){.id = "spare", .address = "10.0.0.1", .priority = 1});
    add("c", "alias", "c.t");
    add_starting("c", "new", "10.0.0.2");
    settle();
    assert_string_equal(describe("b", "alias"), "10.0.0.1");
    assert_string_equal(describe("c", "alias"), "10.0.0.2");
    dns_fixture_remove(&f, "a", "spare");
    run_round();
    assert_int_equal(count_answers("a.t", DNS_A) + count_answers("b.t", DNS_A), 0);
}

static void name_that_is_reached_twice_still_hides_standbys(void **state)
{
    start(NULL, plain);
    add("db", "one", "10.0.0.1");
    add("left", "alias", "db.t");
    dns_fixture_add(&f, "left", &(struct test_instance){.id = "spare", .address = "10.0.0.2", .priority = 1});
    add("top", "first", "db.t");
    add("top", "second", "left.t");
    assert_string_equal(resolve("top.t"), "10.0.0.1");
}

static void ttl_is_no_longer_than_that_of_the_target(void **state)
{
    const struct service_policy defaults = {.ttl_s = 60};
    const struct service_section db = {.name = "db", .policy = {.ttl_s = 7}};
    start(NULL, defaults);
    dns_fixture_policy(&f, &defaults, &db, 1);
    add("db", "one", "10.0.0.1");
    (void)resolve("db.t");
    assert_int_equal(ttl_of(DNS_A), 7);
    assert_int_equal(ttl_of(DNS_SRV), 7);
    dns_fixture_add(&f, "db", &(struct test_instance){.id = "one", .address = "10.0.0.1", .lease_ms = 3000});
    settle();
    assert_int_equal(ttl_of(DNS_A), 1);
}

static void large_target_is_limited_and_shared(void **state)
{
    start(NULL, plain);
    add_many("db", RESOLVE_ADDRESSES_MAX + 100, NULL);
    add("app", "a", "db.t");
    add_many("many", 600, "db.t");
    settle();
    assert_int_equal(count_answers("app.t", DNS_A), RESOLVE_ADDRESSES_MAX);
    assert_int_equal(count_answers("many.t", DNS_A), RESOLVE_ADDRESSES_MAX);
    assert_int_equal(count_answers("app.t", DNS_SRV), 1);
    assert_int_equal(test_header_parse(f.packet).ar, 64);
    const struct service *many = registry_service(f.registry, "many");
    assert_non_null(strstr(host_instances_limit(hosts, registry_instance(many, "i0")), "1024 addresses"));
    assert_ptr_equal(registry_addresses(f.registry, registry_instance(many, "i0")),
                     registry_addresses(f.registry, registry_instance(many, "i599")));
}

static void many_names_are_resolved_in_batches(void **state)
{
    enum { N = 2000 };
    start(NULL, plain);
    add_many("db", N, NULL);
    for (unsigned k = 0; k < N; k++) {
        char id[16], host[32];
        snprintf(id, sizeof(id), "i%u", k);
        snprintf(host, sizeof(host), "i%u.db.t", k);
        add("many", id, host);
    }
    run_round();
    assert_in_range(registry_service(f.registry, "many")->n_chosen, 1, N - 1);
    settle();
    assert_int_equal(registry_service(f.registry, "many")->n_chosen, N);
    add("app", "a", "many.t");
    settle();
    assert_int_equal(count_answers("app.t", DNS_A), RESOLVE_NAMES_MAX - 1);
}

static void tokens_take_turns(void **state)
{
    start(NULL, plain);
    add_many("db", 1000, NULL);
    for (unsigned k = 0; k < 200; k++) {
        char id[16], host[32];
        snprintf(id, sizeof(id), "i%u", k);
        snprintf(host, sizeof(host), "via%u.t", k);
        dns_fixture_add(&f, "many", &(struct test_instance){.id = id, .address = host, .author = "remote:busy"});
        *strchr(host, '.') = '\0';
        dns_fixture_add(&f, host, &(struct test_instance){.id = "a", .address = "db.t", .author = "remote:busy"});
    }
    dns_fixture_add(&f, "app", &(struct test_instance){.id = "a", .address = "web.t", .author = "remote:quiet"});
    settle();
    dns_fixture_remove(&f, "db", "i0");
    add("web", "a", "10.1.0.1");
    run_round();
    assert_true(host_instances_has_work(hosts));
    assert_string_equal(describe("app", "a"), "10.1.0.1");
}

static void reload_and_undelivered_addresses_count_as_work(void **state)
{
    start("www A 192.0.2.1\n", plain);
    assert_string_equal(resolve("www.t"), "192.0.2.1");
    const struct dns_fixture_options changed = {.domains = {"t"}, .zones = {"www A 192.0.2.2\n"}};
    dns_fixture_configure(&f, &changed);
    assert_true(host_instances_has_work(hosts));
    assert_int_equal(dns_fixture_flush(&f), 0);
    host_instances_resolve(hosts, f.now_ms);
    settle();
    assert_string_equal(describe("app", "a"), "192.0.2.2");
}

/* ── storage quotas ── */

static uint64_t storage_quota; /* Of every token. */

static bool find_quota(void *arg, const char *token, struct quota *out)
{
    *out = (struct quota){.storage_bytes = storage_quota, .bytes_per_s = QUOTA_MAX};
    return true;
}

static void start_with_quotas(void)
{
    start(NULL, plain);
    storage_quota = QUOTA_MAX;
    registry_set_quotas(f.registry, find_quota, NULL);
}

/* Returns the smallest quota that the token does not exceed. */
static uint64_t used_bytes(const char *token)
{
    uint64_t low = 1;
    uint64_t high = QUOTA_MAX;
    while (low < high) {
        storage_quota = (low + high) / 2;
        if (quota_is_exceeded(f.registry, token))
            low = storage_quota + 1;
        else
            high = storage_quota;
    }
    storage_quota = QUOTA_MAX;
    return low;
}

/* Registers the alias SERVICE/a with a token, and returns what resolving it adds to the token's usage. */
static uint64_t add_alias(const char *token, const char *service, const char *host)
{
    char author[32];
    snprintf(author, sizeof(author), "remote:%s", token);
    dns_fixture_add(&f, service, &(struct test_instance){.id = "a", .address = host, .author = author});
    uint64_t quota = storage_quota;
    uint64_t before = used_bytes(token);
    storage_quota = quota;
    settle();
    uint64_t after = used_bytes(token);
    storage_quota = quota;
    return after - before;
}

/* Registers `n` instances, whose addresses have a number from 1 to `n` between `before` and `after`. */
static void add_numbered(const char *service, unsigned n, const char *before, const char *after)
{
    for (unsigned k = 1; k <= n; k++) {
        char id[16], address[64];
        snprintf(id, sizeof(id), "i%u", k);
        snprintf(address, sizeof(address), "%s%u%s", before, k, after);
        add(service, id, address);
    }
}

static const char *limit_of(const char *service)
{
    return host_instances_limit(hosts, registry_find(f.registry, service, "a"));
}

static void addresses_are_charged_once_to_each_token(void **state)
{
    enum { N = 200, SIZE = N * 16, PREPAID = 640 };
    start_with_quotas();
    add_numbered("db", N, "fd00::", "");
    add_many("large", 4 * N, NULL);
    add("small", "one", "10.0.0.1");
    assert_int_equal(add_alias("red", "cheap", "small.t"), 0);
    uint64_t before = used_bytes("red");

    uint64_t charge = add_alias("red", "first", "db.t");
    assert_in_range(charge, SIZE - PREPAID + 1, SIZE);
    assert_int_equal(add_alias("red", "second", "DB.t"), 0);
    assert_int_equal(add_alias("blue", "third", "db.t"), charge);
    assert_int_equal(add_alias("blue", "fourth", "large.t"), charge);

    dns_fixture_remove(&f, "first", "a");
    dns_fixture_remove(&f, "second", "a");
    assert_int_equal(used_bytes("red"), before);
}

static void names_on_the_way_are_charged(void **state)
{
    enum { N = 50 };
    start_with_quotas();
    add_numbered("hub", N, "s", ".t");
    assert_in_range(add_alias("red", "app", "hub.t"), N * 50, N * 200);
}

static void token_over_its_quota_gets_few_addresses_until_it_has_room(void **state)
{
    start_with_quotas();
    add_many("db", 20, NULL);
    add_numbered("six", 20, "fd00::", "");
    add_many("small", HOST_ADDRESSES_MAX - 1, NULL);
    storage_quota = 1;
    add_alias("red", "app", "db.t");
    add_alias("red", "app6", "six.t");
    add_alias("blue", "other", "db.t");
    add_alias("red", "modest", "small.t");
    assert_int_equal(count_answers("app.t", DNS_A), HOST_ADDRESSES_MAX);
    assert_int_equal(count_answers("app6.t", DNS_AAAA), HOST_ADDRESSES_MAX);
    assert_string_equal(limit_of("app"), "its token has exceeded its storage_quota");
    assert_string_equal(limit_of("app6"), "its token has exceeded its storage_quota");
    assert_null(limit_of("modest"));

    storage_quota = QUOTA_MAX;
    settle();
    assert_int_equal(count_answers("app.t", DNS_A), 20);
    assert_int_equal(count_answers("app6.t", DNS_AAAA), 20);
    assert_int_equal(count_answers("other.t", DNS_A), 20);
    assert_null(limit_of("app"));
}

static void token_over_its_quota_follows_few_names(void **state)
{
    start_with_quotas();
    add_numbered("hub", 10, "s", ".t");
    add("s9", "a", "10.0.0.1");
    storage_quota = 1;
    add_alias("red", "app", "hub.t");
    assert_string_equal(describe("app", "a"), "its token has exceeded its storage_quota");
    storage_quota = QUOTA_MAX;
    settle();
    assert_string_equal(describe("app", "a"), "10.0.0.1");
}

static void token_at_its_quota_keeps_its_addresses(void **state)
{
    start_with_quotas();
    add_many("db", 500, NULL);
    add_alias("red", "app", "db.t");
    uint64_t used = used_bytes("red");
    storage_quota = used - 1000;
    dns_fixture_remove(&f, "db", "i0");
    settle();
    assert_int_equal(count_answers("app.t", DNS_A), 499);
}

#define TEST(name) cmocka_unit_test_teardown(name, stop)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(registered_names_select_as_in_dns),
        TEST(static_names_are_followed),
        TEST(external_name_may_lead_back),
        TEST(chain_changes_in_one_round_and_is_limited),
        TEST(cycles_are_stable),
        TEST(name_that_is_reached_twice_still_hides_standbys),
        TEST(ttl_is_no_longer_than_that_of_the_target),
        TEST(large_target_is_limited_and_shared),
        TEST(many_names_are_resolved_in_batches),
        TEST(tokens_take_turns),
        TEST(reload_and_undelivered_addresses_count_as_work),
        TEST(addresses_are_charged_once_to_each_token),
        TEST(names_on_the_way_are_charged),
        TEST(token_over_its_quota_gets_few_addresses_until_it_has_room),
        TEST(token_over_its_quota_follows_few_names),
        TEST(token_at_its_quota_keeps_its_addresses),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
