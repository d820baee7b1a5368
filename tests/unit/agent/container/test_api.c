/* Tests the reading of an engine's responses: the splitting into objects, versions, events and states. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "agent/container/api.h"
#include "agent/container/objects.h"
#include "tests/unit/agent/container/quoted_json.h"

#define ID "0123456789abcdef"

static void collect(void *arg, json_t *object)
{
    buf_printf(arg, "<%s>", object_text(object, "a"));
}

static void assert_objects(const char *text, size_t step, const char *expected)
{
    struct buf seen;
    struct object_reader r;
    buf_init(&seen, 0);
    object_reader_init(&r, collect, &seen);
    for (size_t at = 0, len = strlen(text); at < len; at += step)
        object_reader_feed(&r, text + at, len - at < step ? len - at : step);
    assert_string_equal(buf_cstr(&seen), expected);
    object_reader_fini(&r);
    buf_fini(&seen);
}

static void test_objects_in_pieces_of_any_size(void **state)
{
    const char *text = "[{\"a\":\"}\\\"{\\\\\",\"b\":[{}]},\n{broken}, {\"a\":\"\\\\u0000\\u0000\",\"\\u0000\":1}]"
                       "{\"a\":\"big\",\"n\":18446744073709551615}\n{\"a\":\"incomplete\"";
    for (size_t step = 1; step <= strlen(text); step++)
        assert_objects(text, step, "<}\"{\\><\\u0000\xef\xbf\xbd><big>");
}

static void test_large_object_is_skipped(void **state)
{
    struct buf text;
    buf_init(&text, 0);
    buf_printf(&text, "[{\"a\":\"1\"%*s},{\"a\":\"2\"%*s},{\"a\":\"3\"}]", OBJECT_BYTES_MAX - 9, "",
               OBJECT_BYTES_MAX - 8, "");
    assert_objects(buf_cstr(&text), 4096, "<1><3>");
    buf_fini(&text);
}

static void test_version(void **state)
{
    static const struct {
        const char *oldest, *newest;
        unsigned minor;
    } rows[] = {{"1.12", "1.41", 41}, {"1.44", "1.52", 52}, {"1.44", "1.60", 52}, {"1.55", "1.70", 55},
                {"", "1.43", 43},     {"1.12", "2.0", 0},   {"", "1.4x", 0},      {"", "", 0}};
    for (size_t i = 0; i < N_OF(rows); i++) {
        struct api_version v;
        json_t *response = quoted_json("{'MinAPIVersion':'%s','ApiVersion':'%s','Components':[{'Name':'%s'}]}",
                                       rows[i].oldest, rows[i].newest, i == 0 ? "Podman Engine" : "Engine");
        assert_int_equal(api_read_version(response, &v), rows[i].minor != 0);
        assert_int_equal(v.minor, rows[i].minor);
        assert_int_equal(v.is_podman, i == 0);
        json_decref(response);
    }
}

static void test_ids(void **state)
{
    assert_true(api_id_is_valid("0123456789ab"));
    assert_true(api_id_is_valid(ID ID ID ID));
    assert_false(api_id_is_valid("0123456789a"));
    assert_false(api_id_is_valid(ID ID ID ID "0"));
    assert_false(api_id_is_valid(ID "/../../info"));
}

static void test_events(void **state)
{
    static const struct {
        const char *type, *action, *id, *attributes;
        int expected, signal;
    } rows[] = {
        {"container", "create", ID, "", API_CREATED, 0},
        {"container", "start", ID, "", API_STARTED, 0},
        {"container", "unpause", ID, "", API_STARTED, 0},
        {"container", "kill", ID, "'signal':'15'", API_SIGNALED, 15},
        {"container", "kill", ID, "'signal':'15','podId':''", API_SIGNALED, 0},
        {"container", "die", ID, "'signal':'15','exitCode':'255'", API_EXITED, 0},
        {"container", "died", ID, "'exitCode':'255'", API_EXITED, 0},
        {"container", "health_status", ID, "", API_PROBED, 0},
        {"container", "health_status: healthy", ID, "'container':'ffffffffffff'", API_CHANGED, 0},
        {"network", "connect", "ffffffffffff", "'container':'" ID "'", API_CHANGED, 0},
        {"network", "connect", ID, "", API_CHANGED, 0},
        {"image", "start", ID, "", -1, 0},
        {"container", "start", "web", "", -1, 0},
    };
    for (size_t i = 0; i < N_OF(rows); i++) {
        struct api_event event;
        json_t *object =
            quoted_json("{'Type':'%s','Action':'%s','Actor':{'ID':'%s','Attributes':{%s}},'timeNano':25e8}",
                        rows[i].type, rows[i].action, rows[i].id, rows[i].attributes);
        assert_int_equal(api_read_event(object, &event), rows[i].expected >= 0);
        if (rows[i].expected >= 0) {
            assert_string_equal(event.id, ID);
            assert_int_equal(event.action, rows[i].expected);
            assert_int_equal(event.signal, rows[i].signal);
            assert_int_equal(event.exit_status, event.action == API_EXITED ? 255 : 0);
            assert_true(event.time_s == 2.5);
        }
        json_decref(object);
    }
}

static struct api_state read_state(const char *state, const char *config)
{
    json_t *container = quoted_json("{'State':{%s},'Config':{%s}}", state, config);
    struct api_state out = api_read_state(container);
    json_decref(container);
    return out;
}

static void test_state(void **state)
{
    assert_true(read_state("'Status':'paused'", "").is_running);
    assert_true(read_state("'Status':'stopping','Running':false", "").is_running);
    assert_false(read_state("'Status':'restarting','Running':true", "").is_running);
    assert_true(read_state("'Status':'created'", "").is_waiting);
    assert_false(read_state("'Status':'created','ExitCode':127", "").is_waiting);
    assert_false(read_state("'Status':'exited'", "").is_waiting);
    assert_int_equal(read_state("'Health':{'Status':''}", "").health, CHECK_NONE);
    assert_int_equal(read_state("'Health':{'Status':'none'}", "").health, CHECK_NONE);
    assert_int_equal(read_state("'Health':{'Status':'healthy'}", "").health, CHECK_PASSING);
    assert_int_equal(read_state("'Health':{'Status':'starting'}", "").health, CHECK_CRITICAL);
    assert_int_equal(read_state("'Health':{'Status':'unhealthy'}", "").health, CHECK_CRITICAL);

    assert_int_equal(read_state("", "").stop_signal, 15);
    assert_int_equal(read_state("", "'StopSignal':'3'").stop_signal, 3);
    assert_int_equal(read_state("", "'StopSignal':'SIGWINCH'").stop_signal, 28);
    assert_int_equal(read_state("", "'StopSignal':'int'").stop_signal, 2);
    assert_int_equal(read_state("", "'StopSignal':'SIGRTMIN+3'").stop_signal, 37);
    assert_int_equal(read_state("", "'StopSignal':'SIGRTMIN+31'").stop_signal, 34);
    assert_int_equal(read_state("", "'StopTimeout':null").stop_timeout_s, 10);
    assert_int_equal(read_state("", "'StopTimeout':0").stop_timeout_s, 0);
    assert_int_equal(read_state("", "'StopTimeout':-1").stop_timeout_s, 3600);
    assert_int_equal(read_state("", "'StopTimeout':1e99").stop_timeout_s, 3600);
}

static void test_start_time(void **state)
{
    assert_true(read_state("'StartedAt':'1970-01-01T00:00:01Z'", "").started_s == 1);
    assert_true(read_state("'StartedAt':'2028-02-29T23:59:59.25Z'", "").started_s == 1835481599.25);
    assert_true(read_state("'StartedAt':'2028-03-01T05:30:00+05:30'", "").started_s == 1835481600);
    assert_true(read_state("'StartedAt':'2026-12-31T16:00:00.5-08:00'", "").started_s == 1798761600.5);
    assert_true(read_state("'StartedAt':'0001-01-01T00:00:00Z'", "").started_s == 0);
    assert_true(read_state("'StartedAt':'2026-13-01T00:00:00Z'", "").started_s == 0);
    assert_true(read_state("'StartedAt':'2026-12'", "").started_s == 0);
}

static uint64_t hash_of(const char *members)
{
    json_t *summary = quoted_json("{%s}", members);
    uint64_t hash = api_summary_hash(summary);
    json_decref(summary);
    return hash;
}

static void test_summary_hash(void **state)
{
    static const char *const different[] = {
        "",
        "'Names':['/a']",
        "'Ports':[{'PublicPort':1}]",
        "'Ports':[{'PublicPort':2}]",
        "'NetworkSettings':{'Networks':{'a':{'IPAddress':'10.0.0.1'}}}",
        "'NetworkSettings':{'Networks':{'a':{'IPAddress':'10.0.0.2'}}}",
        "'NetworkSettings':{'Networks':{'a':{'IPAddress':'10.0.0.2','EndpointID':'1'}}}",
    };
    for (size_t i = 0; i < N_OF(different); i++)
        for (size_t k = 0; k < i; k++)
            assert_int_not_equal(hash_of(different[i]), hash_of(different[k]));
    assert_int_equal(hash_of("'Status':'Up 1 second (healthy)','Ports':[{'PublicPort':1},{'PublicPort':2}]"),
                     hash_of("'Status':'Up 2 minutes (healthy)','Ports':[{'PublicPort':2},{'PublicPort':1}]"));
}

static void test_summary_against_the_inspection(void **state)
{
    static const struct {
        const char *summary, *inspected;
    } rows[] = {
        {"'State':'restarting','Status':'Restarting (1) 2 seconds ago'", "'Status':'restarting'"},
        {"'State':'paused','Status':'Up (Paused)'", "'Status':'paused','Health':{'Status':'healthy'}"},
        {"'State':'running','Status':'Up (healthy)'", "'Status':'running','Health':{'Status':'healthy'}"},
        {"'State':'running','Status':'Up (health: starting)'", "'Status':'running','Health':{'Status':'starting'}"},
        {"'State':'running','Status':'Up (unhealthy)'", "'Status':'running','Health':{'Status':'unhealthy'}"},
    };
    for (size_t i = 0; i < N_OF(rows); i++) {
        json_t *summary = quoted_json("{%s}", rows[i].summary);
        for (size_t k = 0; k < N_OF(rows); k++) {
            struct api_state inspected = read_state(rows[k].inspected, "");
            bool is_starting_again = i == 3 && k == 4; /* The container is not served in either state. */
            if (!is_starting_again)
                assert_int_equal(api_summary_contradicts(summary, &inspected), i != k);
        }
        json_decref(summary);
    }
}

static void test_time_until_the_healthcheck_decides(void **state)
{
    static const struct {
        const char *settings;
        uint32_t verdict_s;
    } rows[] = {
        {"", 4 * (30 + 30)},
        {"'StartPeriod':0,'Interval':0,'Timeout':0,'Retries':0", 4 * (30 + 30)},
        {"'StartPeriod':100e9,'Interval':5e9,'Timeout':2e9,'Retries':9", 100 + 10 * (5 + 2)},
        {"'Interval':1e99", 86400},
    };
    for (size_t i = 0; i < N_OF(rows); i++) {
        char config[128];
        snprintf(config, sizeof(config), "'Healthcheck':{%s}", rows[i].settings);
        assert_int_equal(read_state("'Health':{'Status':'starting'}", config).verdict_s, rows[i].verdict_s);
        assert_int_equal(read_state("", config).verdict_s, 0);
    }
}

static void test_restart_policies(void **state)
{
    static const char *const policies[] = {"always", "unless-stopped", "on-failure", "no"};
    for (size_t i = 0; i < N_OF(policies); i++) {
        json_t *container = quoted_json("{'HostConfig':{'RestartPolicy':{'Name':'%s'}}}", policies[i]);
        assert_int_equal(api_read_state(container).restarts_always, i < 2);
        json_decref(container);
    }
}

static void test_restart_of_the_provider_of_a_network(void **state)
{
    static const struct {
        const char *mode;
        int started_s, restarted_s;
    } rows[] = {{"bridge", 4, 0}, {"bridge", 5, 0}, {"bridge", 6, 6}, {"host", 6, 0}};
    json_t *container = quoted_json("{'State':{'StartedAt':'1970-01-01T00:00:05Z'}}");
    for (size_t i = 0; i < N_OF(rows); i++) {
        json_t *provider =
            quoted_json("{'HostConfig':{'NetworkMode':'%s'},'State':{'StartedAt':'1970-01-01T00:00:0%dZ'}}",
                        rows[i].mode, rows[i].started_s);
        assert_true(api_provider_restarted_s(container, provider) == rows[i].restarted_s);
        json_decref(provider);
    }
    json_decref(container);
}

static void test_routable_networks(void **state)
{
#define UNMASQUERADED "'Options':{'com.docker.network.bridge.enable_ip_masquerade':'false'}"
#define MODE(mode)    "'Driver':'bridge','Options':{'com.docker.network.bridge.gateway_mode_" mode "'}"
    static const struct {
        const char *members;
        unsigned minor;
        enum api_reach ipv4, ipv6;
    } rows[] = {
        {"'Driver':'macvlan'", 52, API_REACH_ALL, API_REACH_ALL},
        {"'Driver':'bridge'", 41, API_REACH_NONE, API_REACH_NONE},
        {"'Driver':'bridge'," UNMASQUERADED, 47, API_REACH_ALL, API_REACH_ALL},
        {"'Driver':'bridge'," UNMASQUERADED, 48, API_REACH_NONE, API_REACH_NONE},
        {"'Driver':'bridge','Internal':true," UNMASQUERADED, 41, API_REACH_NONE, API_REACH_NONE},
        {MODE("ipv4':'routed"), 52, API_REACH_PUBLISHED, API_REACH_NONE},
        {MODE("ipv6':'nat-unprotected"), 52, API_REACH_NONE, API_REACH_ALL},
    };
    for (size_t i = 0; i < N_OF(rows); i++) {
        json_t *network = quoted_json("{%s}", rows[i].members);
        const struct api_version version = {.minor = rows[i].minor};
        assert_int_equal(api_network_reach(network, false, version), rows[i].ipv4);
        assert_int_equal(api_network_reach(network, true, version), rows[i].ipv6);
        json_decref(network);
    }
}

static void test_which_engines_leak_dns(void **state)
{
    static const struct {
        const char *api, *version, *built, *component;
        bool leaks;
    } rows[] = {
        {"1.41", "20.10.24+dfsg1", "2026-05-07T21:09:36.000000000+00:00", "Engine", true},
        {"1.41", "20.10.24+dfsg1", "2026-12-22T10:07:49.000000000+00:00", "Engine", false},
        {"1.43", "24.0.7", "2027-01-05T10:00:00.000000000+00:00", "Engine", true},
        {"1.45", "26.1.5+dfsg1", "2025-07-30T17:00:00.000000000+00:00", "Engine", false},
        {"1.41", "4.3.1", "1970-01-01T00:00:00Z", "Podman Engine", false},
    };
    for (size_t i = 0; i < N_OF(rows); i++) {
        struct api_version version;
        json_t *response =
            quoted_json("{'ApiVersion':'%s','Version':'%s','BuildTime':'%s','Components':[{'Name':'%s'}]}", rows[i].api,
                        rows[i].version, rows[i].built, rows[i].component);
        assert_true(api_read_version(response, &version));
        assert_int_equal(version.leaks_dns, rows[i].leaks);
        json_decref(response);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_which_engines_leak_dns),
        cmocka_unit_test(test_objects_in_pieces_of_any_size),
        cmocka_unit_test(test_large_object_is_skipped),
        cmocka_unit_test(test_version),
        cmocka_unit_test(test_ids),
        cmocka_unit_test(test_events),
        cmocka_unit_test(test_state),
        cmocka_unit_test(test_start_time),
        cmocka_unit_test(test_summary_hash),
        cmocka_unit_test(test_summary_against_the_inspection),
        cmocka_unit_test(test_time_until_the_healthcheck_decides),
        cmocka_unit_test(test_restart_policies),
        cmocka_unit_test(test_restart_of_the_provider_of_a_network),
        cmocka_unit_test(test_routable_networks),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
