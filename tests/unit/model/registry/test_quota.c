/* Tests what the quotas count and refuse. Only the token "shop" has a quota. */
#include <stdarg.h>
#include <stddef.h>
#include <setjmp.h>
#include <stdio.h>
#include <string.h>
#include <cmocka.h>

#include "model/registry/private.h"
#include "model/registry/quota/enforce.h"
#include "tests/lib/c/heap.h"
#include "tests/lib/c/registry_fixture.h"

#define SHOP " author=remote:shop by=shop"

static struct registry_fixture f;
static struct quota quota;
static long live_before;

static bool lookup(void *arg, const char *token, struct quota *out)
{
    *out = quota;
    return strcmp(token, "shop") == 0;
}

static int setup(void **state)
{
    live_before = heap_live();
    registry_fixture_init(&f);
    f.is_quiet = true;
    quota = (struct quota){.storage_bytes = QUOTA_MAX, .bytes_per_s = QUOTA_MAX};
    registry_set_quotas(f.registry, lookup, NULL);
    return 0;
}

static int teardown(void **state)
{
    registry_fixture_fini(&f);
    assert_int_equal(heap_live(), live_before);
    return 0;
}

/* Runs a command of the fixture and returns its output. */
static const char *run(const char *line)
{
    buf_reset(&f.out);
    registry_fixture_command(&f, line);
    return buf_cstr(&f.out);
}

#define assert_reply(line, part) check_reply(line, part, __LINE__)
#define assert_ok(line)          assert_reply(line, ": ok")
static void check_reply(const char *line, const char *part, int number)
{
    if (strstr(run(line), part) == NULL)
        fail_msg("line %d: \"%s\" does not contain \"%s\"", number, buf_cstr(&f.out), part);
}

static struct account *shop(void)
{
    return account_get(&f.registry->accounts, "shop");
}

static uint64_t stored(void)
{
    return account_storage(shop());
}

static void join_cluster(void)
{
    run("shared");
    registry_set_quotas(f.registry, lookup, NULL);
    run("resume");
}

/* ── storage ── */

static void names_are_charged_once_per_service(void **state)
{
    static const char *const lines[] = {"register web a 10.0.0.1 80 tag=x.y port=p:1" SHOP,
                                        "register web b 10.0.0.1 80 tag=x.y port=p:1" SHOP,
                                        "register api a 10.0.0.1 80 tag=x.y port=p:1" SHOP};
    assert_ok(lines[0]);
    uint64_t first = stored();
    assert_ok(lines[1]);
    uint64_t second = stored() - first;
    assert_in_range(second, 640, 1024);
    assert_in_range(first - second, 3 * 768, 4 * 1024);
    assert_ok(lines[2]);
    assert_int_equal(stored(), 2 * first + second);
    run("deregister api a");
    run("deregister web a");
    assert_int_equal(stored(), first);
    run("at 1h");
    assert_int_equal(stored(), 0);
    assert_int_equal(f.registry->accounts.names.len, 0);
    assert_int_equal(shop()->n_services, 0);
}

static void usage_follows_the_author_and_ignores_check_tags(void **state)
{
    assert_ok("register web a 10.0.0.1 80 check=\"ttl 10s tag=primary\"" SHOP);
    uint64_t before = stored();
    assert_reply("report web a passing", "primary");
    assert_int_equal(stored(), before);
    assert_ok("register web a 10.0.0.1 80 author=remote:other by=other");
    assert_int_equal(stored(), 0);
}

static void named_ports_are_charged_beside_checks(void **state)
{
    assert_ok("register web a 10.0.0.1 80 check=\"ttl 1h\" port=p:1" SHOP);
    assert_int_equal(f.registry->accounts.names.len, 2); /* The service and the port. */
}

static void replacing_the_instance_of_another_token_is_growth(void **state)
{
    assert_ok("register web a 10.0.0.1 80" SHOP);
    assert_ok("register web b 10.0.0.1 80 author=remote:other by=other");
    quota.storage_bytes = stored();
    assert_reply("register web b 10.0.0.2 80" SHOP, "storage quota");
}

static void full_storage_refuses_only_growth(void **state)
{
    assert_ok("register web a 10.0.0.1 80 meta=k=long" SHOP);
    quota.storage_bytes = stored() + 1;
    assert_ok("register web a 10.0.0.1 80 meta=k=longe" SHOP);
    assert_reply("register web a 10.0.0.1 80 meta=k=longer" SHOP, "QUOTA token \"shop\" would exceed its storage");
    assert_reply("register api a 10.0.0.1 80" SHOP, "storage quota");
    assert_null(registry_service(f.registry, "api"));
    assert_int_equal(shop()->refusals[QUOTA_STORAGE], 2);

    quota.storage_bytes = 1;
    assert_ok("register web a 10.0.0.2 81 meta=k=other" SHOP);
    assert_ok("register web a 10.0.0.2 81" SHOP);
    assert_ok("register web b 10.0.0.1 80 author=remote:shop by=admin");
}

static void external_health_may_exceed_the_storage_slightly(void **state)
{
    assert_ok("register web a 10.0.0.1 80 check=\"ttl 1h\" meta=consul-result-1=passing" SHOP);
    quota.storage_bytes = stored();
    assert_ok("register web a 10.0.0.1 80 check=\"ttl 1h\" meta=consul-result-1=critical" SHOP);
    assert_reply("register web a 10.0.0.1 80 check=\"ttl 1h\" meta=consul-result-1=passing tag=x" SHOP,
                 "storage quota");
}

static void external_results_need_no_storage(void **state)
{
    char line[1024];
    assert_ok("register web a 10.0.0.1 80 check=\"ttl 1h\" meta=consul-result-1=passing" SHOP);
    uint64_t before = stored();
    quota.storage_bytes = 1;
    snprintf(line, sizeof(line),
             "register web a 10.0.0.1 80 check=\"ttl 1h\" meta=consul-result-1=critical meta=consul-output-1=%0*d" SHOP,
             CHECK_OUTPUT_MAX - 1, 0);
    assert_reply(line, "passing -> critical");
    assert_int_equal(stored(), before);
}

static void registrations_in_flight_are_charged_until_they_fail(void **state)
{
    assert_ok("register web a 10.0.0.1 80" SHOP);
    uint64_t one = stored();
    quota.storage_bytes = one + 1024;
    run("store holding");
    run("register web a 10.0.0.2 80" SHOP);
    assert_int_equal(stored(), one);
    run("register web b 10.0.0.1 80" SHOP);
    assert_reply("register web c 10.0.0.1 80" SHOP, "storage quota");
    run("refuse 2");
    assert_int_equal(stored(), one);
}

static void blocked_ids_are_charged_until_the_block_ends(void **state)
{
    assert_ok("register web a 10.0.0.1 80" SHOP);
    quota.storage_bytes = 1;
    assert_ok("deregister web a hold=10s by=shop");
    assert_int_equal(stored(), BLOCK_BYTES);
    run("at 11s");
    assert_int_equal(stored(), 0);
}

static void expired_blocks_are_free_before_the_cluster_deletes_them(void **state)
{
    join_cluster();
    assert_ok("register web a 10.0.0.1 80" SHOP);
    assert_ok("deregister web a hold=10s by=shop");
    run("replicate web b held hold=20s revision=200");
    assert_int_equal(stored(), 2 * BLOCK_BYTES);
    run("at 11s");
    assert_int_equal(stored(), BLOCK_BYTES);
    run("at 21s");
    assert_int_equal(stored(), 0);
}

static void restored_records_are_charged_in_any_order(void **state)
{
    run("restore web b hold=10s");
    run("restore web a 10.0.0.1 80 tag=x author=remote:shop");
    uint64_t restored = stored();
    run("at 1h");
    assert_int_equal(stored(), 0);
    assert_ok("register web a 10.0.0.1 80 tag=x" SHOP);
    assert_int_equal(restored, stored() + BLOCK_BYTES);
}

static void instances_of_other_nodes_are_charged(void **state)
{
    join_cluster();
    run("replicate web a 10.0.0.1 80 owner=north author=remote:shop revision=200");
    assert_true(stored() > 0);
    assert_int_equal(shop()->n_services, 1);
    run("replicate web a held hold=10s revision=201");
    assert_int_equal(stored(), BLOCK_BYTES);
    run("replicate web a gone revision=202");
    assert_int_equal(stored(), 0);
}

/* ── the write rate ── */

/* A burst is then 600 bytes, which is slightly more than one write of a small instance. */
#define LOW_RATE 1

static void rate_refuses_changes_until_the_bucket_has_drained(void **state)
{
    quota.bytes_per_s = LOW_RATE;
    assert_ok("register web a 10.0.0.1 80 ttl=1h" SHOP);
    assert_int_equal(shop()->written_bytes, 549);
    assert_ok("register web a 10.0.0.2 80 ttl=1h" SHOP);
    assert_reply("register web a 10.0.0.3 80 ttl=1h" SHOP, "write rate quota of 1 bytes per second; try again in 499s");
    assert_ok("register web a 10.0.0.2 80 ttl=1h" SHOP);
    assert_ok("renew web a by=shop");
    assert_ok("register api a 10.0.0.1 80 author=remote:other by=other");
    run("at 498s");
    assert_reply("set web a weight=2 by=shop", "write rate quota");
    run("at 499s");
    assert_ok("set web a weight=2 by=shop");
    assert_reply("set web a weight=3 by=shop", "write rate quota");
    assert_ok("set web a reset=yes by=shop");
    assert_ok("host 10.0.0.9 by=shop");
    assert_int_equal(shop()->refusals[QUOTA_RATE], 3);
}

static void loops_are_stopped_on_the_way_back(void **state)
{
    assert_ok("register web a 10.0.0.1 80 ttl=1h check=\"ttl 1h\"" SHOP);
    assert_ok("register web b 10.0.0.1 80 ttl=1h check=\"ttl 1h\"" SHOP);
    assert_ok("report web b passing");
    run("at 1s");
    assert_int_equal(quota_admit_change(f.registry, &(struct actor){.token = "shop"}, f.now_ms, NULL), 0);
    quota.bytes_per_s = LOW_RATE;
    assert_ok("report web a passing ok by=shop");
    assert_ok("drain web a by=shop");
    assert_reply("register web c 10.0.0.1 80" SHOP, "write rate quota");
    assert_ok("undrain web a by=shop");

    assert_ok("report web b passing ok by=shop");
    assert_ok("report web b critical down by=shop");
    assert_reply("report web b passing ok by=shop", "write rate quota");
    assert_ok("drain web a by=shop");
    assert_reply("undrain web a by=shop", "write rate quota");
    assert_ok("deregister web a by=shop");
    assert_reply("register web c 10.0.0.1 80" SHOP, "try again in 1201s");
}

static void escapes_count_twice(void **state)
{
    assert_ok("register web a 10.0.0.1 80 meta=k=axbxc" SHOP);
    uint64_t plain = shop()->written_bytes;
    assert_ok("register web a 10.0.0.1 80 meta=k=a\\b\\c" SHOP);
    assert_int_equal(shop()->written_bytes, 2 * plain + 2);
}

static void writes_in_flight_add_up(void **state)
{
    quota.bytes_per_s = LOW_RATE;
    run("store holding");
    run("register web a 10.0.0.1 80" SHOP);
    run("register web b 10.0.0.1 80" SHOP);
    assert_reply("register web c 10.0.0.1 80" SHOP, "write rate quota");
}

static void failed_writes_do_not_count(void **state)
{
    quota.bytes_per_s = LOW_RATE;
    run("store failing");
    for (int i = 0; i < 5; i++)
        assert_reply("register web a 10.0.0.1 80" SHOP, "UNAVAILABLE");
    run("store ok");
    assert_ok("register web a 10.0.0.1 80" SHOP);
}

static void waiting_registrations_count_unless_they_are_renewals(void **state)
{
    assert_ok("register web a 10.0.0.1 80" SHOP);
    quota.bytes_per_s = 2 * LOW_RATE;
    run("store holding");
    run("drain web a");
    assert_null(strstr(run("register web a 10.0.0.2 80" SHOP), "QUOTA"));
    assert_reply("register web a 10.0.0.3 80" SHOP, "write rate quota");
    assert_null(strstr(run("register web a 10.0.0.1 80" SHOP), "QUOTA"));
    run("commit 1");
    assert_ok("commit 1");
    assert_ok("commit 1");
    assert_int_equal(shop()->writing_bytes, 0);
}

static void writes_at_other_nodes_count_unless_they_are_renewals(void **state)
{
    join_cluster();
    quota.bytes_per_s = LOW_RATE;
    run("replicate web a 10.0.0.1 80 owner=north revision=200" SHOP);
    run("replicate web a 10.0.0.1 80 owner=south revision=201" SHOP);
    assert_int_equal(shop()->written_bytes, 549);
    run("replicate web a 10.0.0.1 80 owner=south state=critical revision=202" SHOP);
    assert_int_equal(shop()->written_bytes, 2 * 549);
    assert_reply("register web b 10.0.0.1 80" SHOP, "write rate quota");
    run("replicate-setting instance/web/a \"weight 2;\" revision=203 by=shop");
    assert_true(shop()->written_bytes > 2 * 549);
}

/* ── health changes ── */

#define PROBE(options) " check=\"tcp://:1 rise=1 fall=1" options "\""

/* Runs a command that has a spec, with metadata that takes the record a little more than 600 bytes beyond 4 KiB. At
 * LOW_RATE, two of its health changes then use up both bursts. */
static void run_large(const char *line)
{
    char large[8192];
    snprintf(large, sizeof(large), "%s ttl=1h author=remote:shop meta=a=%02060d meta=b=%02060d", line, 0, 0);
    run(large);
    assert_non_null(registry_find(f.registry, "web", "a"));
}

static enum instance_state state_of(const char *id)
{
    return registry_find(f.registry, "web", id)->verdict.state;
}

static const char *check_tags_of(const char *id)
{
    static char tags[CHECK_TAGS_SIZE];
    return spec_check_tags(registry_find(f.registry, "web", id)->spec, tags);
}

static void flapping_postpones_only_the_recoveries_of_large_instances(void **state)
{
    quota.bytes_per_s = LOW_RATE;
    run_large("register web a 10.0.0.1 80" PROBE(""));
    run("register web small 10.0.0.1 80 ttl=1h author=remote:shop" PROBE(""));
    run("probe web a 0 passing");
    run("probe web a 0 warning");
    run("probe web a 0 passing");
    assert_int_equal(state_of("a"), STATE_WARNING);
    run("probe web a 0 critical");
    run("probe web a 0 passing");
    assert_int_equal(state_of("a"), STATE_CRITICAL);
    assert_int_equal(shop()->refusals[QUOTA_RATE], 1);

    run("probe web small 0 critical");
    assert_reply("probe web small 0 passing", "critical -> passing");
    assert_ok("register web new 10.0.0.1 80" SHOP);
    run("at 599s");
    assert_int_equal(state_of("a"), STATE_CRITICAL);
    run("at 602s");
    assert_int_equal(state_of("a"), STATE_PASSING);
}

static void postponed_recovery_outlasts_flap_suppression(void **state)
{
    run("options flaps=1 window=60s hold=10s");
    quota.bytes_per_s = LOW_RATE;
    run_large("register web a 10.0.0.1 80" PROBE(""));
    run("probe web a 0 critical");
    quota.bytes_per_s = 2 * LOW_RATE;
    run("probe web a 0 passing");
    run("probe web a 0 critical");
    quota.bytes_per_s = LOW_RATE;
    run("probe web a 0 passing");
    run_large("register web b 10.0.0.1 80" PROBE(""));
    run("probe web b 0 passing");
    run("at 30s");
    assert_int_equal(state_of("a"), STATE_SUPPRESSED);
    quota.bytes_per_s = QUOTA_MAX;
    run("at 32s");
    assert_int_equal(state_of("a"), STATE_PASSING);
}

static void flapping_tags_are_lost_together_and_not_regained(void **state)
{
    quota.bytes_per_s = LOW_RATE;
    run_large("register web a 10.0.0.1 80" PROBE(" tag=x") PROBE(" tag=y") " check=\"ttl 1h tag=z\"");
    run("probe web a 0 passing");
    run("probe web a 1 passing");
    assert_ok("report web a passing");
    assert_string_equal(check_tags_of("a"), "x,y");
    run("probe web a 0 critical");
    assert_string_equal(check_tags_of("a"), "");
    run("probe web a 0 passing");
    assert_string_equal(check_tags_of("a"), "");
    run("at 602s");
    assert_string_equal(check_tags_of("a"), "x,y,z");
}

static void large_failures_wait_for_those_in_flight(void **state)
{
    run_large("register web a 10.0.0.1 80" PROBE(""));
    run_large("register web b 10.0.0.1 80" PROBE(""));
    run("register web small 10.0.0.1 80 author=remote:shop" PROBE(""));
    const uint64_t others = 1024 * 1024 - 1;
    shop()->health_writing_bytes = others;
    run("store holding");
    assert_reply("probe web a 0 critical", "store: state web/a critical");
    assert_string_equal(run("probe web b 0 critical"), "");
    assert_reply("probe web small 0 critical", "store: state web/small critical");
    assert_string_equal(run("at 1s"), "");
    run("commit 2");
    assert_reply("at 1200ms", "store: state web/b critical");
    run("refuse 1");
    assert_int_equal(shop()->health_writing_bytes, others);
}

static void health_changes_at_other_nodes_count(void **state)
{
    join_cluster();
    quota.bytes_per_s = LOW_RATE;
    run_large("replicate web a 10.0.0.1 80 owner=north revision=200" PROBE(""));
    run_large("replicate web a 10.0.0.1 80 owner=north revision=201" PROBE(""));
    run_large("replicate web a 10.0.0.1 80 owner=north revision=202 state=critical" PROBE(""));
    assert_int_equal(shop()->refusals[QUOTA_RATE], 0);
    run_large("replicate web a 10.0.0.1 80 owner=north revision=203" PROBE(""));
    assert_int_equal(shop()->refusals[QUOTA_RATE], 1);
}

/* ── derived data ── */

static void derived_data_may_exceed_the_storage_by_a_sixteenth(void **state)
{
    assert_ok("register web a 10.0.0.1 80" SHOP);
    uint64_t registered = stored();
    quota.storage_bytes = 160000;
    quota_recharge(f.registry, "shop", 0, 160000 - registered);
    assert_false(quota_is_exceeded(f.registry, "shop"));
    quota_recharge(f.registry, "shop", 100, 10100);
    assert_true(quota_is_exceeded(f.registry, "shop"));
    assert_true(quota_admits_growth(f.registry, "shop", 0));
    quota_recharge(f.registry, "shop", 0, 50);
    assert_false(quota_admits_growth(f.registry, "shop", 49));
    assert_true(quota_admits_growth(f.registry, "shop", 50));
    quota_recharge(f.registry, "shop", 170050 - registered, 0);
    assert_int_equal(stored(), registered);
}

static void derived_data_of_a_token_without_a_quota_is_unlimited(void **state)
{
    static const char *const tokens[] = {"other", "unknown"};
    quota.storage_bytes = 1;
    assert_ok("register web a 10.0.0.1 80 author=remote:other by=other");
    for (size_t i = 0; i < 2; i++) {
        quota_recharge(f.registry, tokens[i], 0, 1000);
        assert_false(quota_is_exceeded(f.registry, tokens[i]));
        assert_true(quota_admits_growth(f.registry, tokens[i], 0));
        quota_recharge(f.registry, tokens[i], 1000, 0);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(names_are_charged_once_per_service, setup, teardown),
        cmocka_unit_test_setup_teardown(usage_follows_the_author_and_ignores_check_tags, setup, teardown),
        cmocka_unit_test_setup_teardown(named_ports_are_charged_beside_checks, setup, teardown),
        cmocka_unit_test_setup_teardown(replacing_the_instance_of_another_token_is_growth, setup, teardown),
        cmocka_unit_test_setup_teardown(full_storage_refuses_only_growth, setup, teardown),
        cmocka_unit_test_setup_teardown(external_health_may_exceed_the_storage_slightly, setup, teardown),
        cmocka_unit_test_setup_teardown(registrations_in_flight_are_charged_until_they_fail, setup, teardown),
        cmocka_unit_test_setup_teardown(blocked_ids_are_charged_until_the_block_ends, setup, teardown),
        cmocka_unit_test_setup_teardown(restored_records_are_charged_in_any_order, setup, teardown),
        cmocka_unit_test_setup_teardown(instances_of_other_nodes_are_charged, setup, teardown),
        cmocka_unit_test_setup_teardown(rate_refuses_changes_until_the_bucket_has_drained, setup, teardown),
        cmocka_unit_test_setup_teardown(loops_are_stopped_on_the_way_back, setup, teardown),
        cmocka_unit_test_setup_teardown(escapes_count_twice, setup, teardown),
        cmocka_unit_test_setup_teardown(writes_in_flight_add_up, setup, teardown),
        cmocka_unit_test_setup_teardown(failed_writes_do_not_count, setup, teardown),
        cmocka_unit_test_setup_teardown(waiting_registrations_count_unless_they_are_renewals, setup, teardown),
        cmocka_unit_test_setup_teardown(writes_at_other_nodes_count_unless_they_are_renewals, setup, teardown),
        cmocka_unit_test_setup_teardown(external_results_need_no_storage, setup, teardown),
        cmocka_unit_test_setup_teardown(expired_blocks_are_free_before_the_cluster_deletes_them, setup, teardown),
        cmocka_unit_test_setup_teardown(flapping_postpones_only_the_recoveries_of_large_instances, setup, teardown),
        cmocka_unit_test_setup_teardown(postponed_recovery_outlasts_flap_suppression, setup, teardown),
        cmocka_unit_test_setup_teardown(flapping_tags_are_lost_together_and_not_regained, setup, teardown),
        cmocka_unit_test_setup_teardown(health_changes_at_other_nodes_count, setup, teardown),
        cmocka_unit_test_setup_teardown(large_failures_wait_for_those_in_flight, setup, teardown),
        cmocka_unit_test_setup_teardown(derived_data_may_exceed_the_storage_by_a_sixteenth, setup, teardown),
        cmocka_unit_test_setup_teardown(derived_data_of_a_token_without_a_quota_is_unlimited, setup, teardown),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
