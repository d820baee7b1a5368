/* Tests what EXPLAIN says about instances, virtual addresses and addresses that collide. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "api/explain/explain.h"
#include "control/alerts/alerts.h"
#include "platform/config/config.h"
#include "tests/unit/control/notify/notify_fixture.h"

#define TOKENS "shop 0123456789abcdef-shop read=web*\n"

static struct notify_fixture f;
static struct access_tokens *tokens;
static struct access_client client;
static struct buf reply;

static int setup(void **state)
{
    notify_fixture_init(&f, 1, "");
    alert_tracker_recall(f.nodes[0].events, notify_now(&f).wall_us);
    const struct access_sources sources = {.path = "tokens", .text = TOKENS, .len = strlen(TOKENS)};
    assert_int_equal(access_tokens_new(&sources, &tokens, NULL), 0);
    access_login(&client, NULL, NULL);
    buf_init(&reply, 0);
    return 0;
}

static int teardown(void **state)
{
    buf_fini(&reply);
    access_tokens_free(tokens);
    notify_fixture_fini(&f);
    return 0;
}

static int try_explain(const char *name)
{
    struct loop_time t = notify_now(&f);
    const struct render_context request = {.registry = f.dns.registry,
                                           .publisher = f.dns.publisher,
                                           .alerts = f.nodes[0].events,
                                           .client = &client,
                                           .time = &t};
    assert_int_equal(dns_fixture_flush(&f.dns), 0);
    buf_reset(&reply);
    struct json json = json_begin(&reply, false);
    struct writer w = writer_json(&json);
    writer_open_map(&w, NULL);
    return explain_name(&request, name, (const char *[]){NULL, NULL}, &w, NULL);
}

static void explain(const char *name)
{
    assert_int_equal(try_explain(name), 0);
}

static void expect(const char *part)
{
    if (strstr(buf_cstr(&reply), part) == NULL)
        fail_msg("%s is not in %s", part, buf_cstr(&reply));
}

static void add(const char *service, struct test_instance instance)
{
    dns_fixture_add(&f.dns, service, &instance);
}

/* Gives web the virtual address 10.9.0.1:80 for the tag "", and 10.9.0.2:80 for the tag "eu". */
static void configure_virtuals(bool has_untagged)
{
    struct config_virtual virtuals[] = {
        {.at = {.address = {10, 9, 0, 2}, .port = 80}, .service = "web", .tag = "eu", .name = "virtual.eu.web"},
        {.at = {.address = {10, 9, 0, 1}, .port = 80}, .service = "web", .name = "virtual.web"},
    };
    const struct config_service web = {.name = "web", .virtuals = virtuals, .n_virtuals = has_untagged ? 2 : 1};
    struct publish_domain domain = {.zone = NULL};
    assert_int_equal(dns_name_parse("service.local", &domain.apex, NULL), 0);
    const struct publish_options options = {.domains = &domain, .n_domains = 1, .services = &web, .n_services = 1};
    publish_configure(f.dns.publisher, &options, f.dns.now_ms);
}

static void rows_say_whether_an_instance_is_served_and_why(void **state)
{
    dns_fixture_policy(&f.dns, &(struct service_policy){.ttl_s = 5, .answer = ANSWER_AUTO}, NULL, 0);
    add("web", (struct test_instance){.id = "a", .address = "10.0.0.1"});
    add("web", (struct test_instance){.id = "spare", .address = "10.0.0.2", .priority = 1});
    add("web", (struct test_instance){.id = "drained", .address = "10.0.0.3"});
    add("web", (struct test_instance){.id = "crashed", .address = "10.0.0.4"});
    notify_add(&f, "web", "failed", 0);
    dns_fixture_drain(&f.dns, "web", "drained", false);
    notify_advance(&f, 3000);
    dns_fixture_report(&f.dns, "web", "failed", CHECK_CRITICAL);
    notify_crash(&f, "web", "crashed");
    notify_advance(&f, 2000);
    explain("web");
    expect("\"id\":\"a\",\"state\":\"passing\",\"served\":true,\"reason\":\"passing\"");
    expect("\"a is served, passing for 5s: nothing checks it\"");
    expect("standby, because another instance has a lower priority value\"");
    expect("\"drained is excluded, draining for 5s: the instance drained of web is drained\"");
    expect("\"state\":\"critical\",\"served\":false,\"reason\":\"critical\"");
    expect("\"failed is excluded, critical for 2s: ttl 1d\"");
    expect("\"state\":\"crashed\",\"served\":false,\"since_us\"");
    expect("\"crashed is excluded, crashed 2s ago: its process ended unexpectedly\"");
    expect("[\"4 instances of web, 2 of them included in responses.\"]");
}

static void drained_host_is_explained_with_its_reason(void **state)
{
    add("web", (struct test_instance){.id = "a", .address = "10.0.0.1"});
    add("web", (struct test_instance){.id = "b", .address = "10.0.0.2"});
    dns_fixture_event(&f.dns, &(struct event){.type = EVENT_OVERRIDE, .id = "10.0.0.1", .u.override.reason = "x"});
    dns_fixture_event(&f.dns, &(struct event){.type = EVENT_OVERRIDE, .id = "10.0.0.2"});
    explain("web");
    expect(": the host 10.0.0.1 is drained: x\"");
    expect(": the host 10.0.0.2 is drained\"");
}

static void crash_loop_is_explained_while_the_instance_passes(void **state)
{
    for (int i = 0; i < CRASH_LOOP_CRASHES; i++) {
        notify_add(&f, "web", "a", 0);
        notify_crash(&f, "web", "a");
    }
    notify_add(&f, "web", "a", 0);
    explain("web");
    expect(": it is in a crash loop, so its alert remains until 5m after the last crash\"");
    dns_fixture_report(&f.dns, "web", "a", CHECK_CRITICAL);
    explain("web");
    expect(": ttl 1d\"");
}

static void instance_of_consul_shows_the_output_of_its_checks_unless_consul_is_silent(void **state)
{
    const struct meta meta[] = {{META_CONSUL_IMPORT, "dc1"}, {META_OUTPUT "1", "slow disk"}};
    struct spec_input in = {.id = "a", .address = "10.0.0.1", .port = "80", .meta = meta, .n_meta = 2};
    const char *const causes[] = {": slow disk\"", SILENT_CONSUL_REASON};
    for (size_t i = 0; i < 2; i++) {
        struct event ev = {.type = EVENT_REGISTER, .service = "web", .id = "a", .u.reg.is_imported = true};
        assert_int_equal(spec_new(&in, &spec_default_limits, &ev.u.reg.spec, NULL), 0);
        dns_fixture_event(&f.dns, &ev);
        spec_unref(ev.u.reg.spec);
        explain("web");
        expect(causes[i]);
        in.silent = SILENT_UNPROBED;
    }
}

static void on_empty_is_explained(void **state)
{
    dns_fixture_policy(&f.dns, &(struct service_policy){.ttl_s = 5, .on_empty = ON_EMPTY_ALL}, NULL, 0);
    notify_add(&f, "web", "a", 0);
    dns_fixture_report(&f.dns, "web", "a", CHECK_CRITICAL);
    explain("web");
    expect("\"served\":true,\"reason\":\"on_empty\"");
    expect(". It stays in this name because of on_empty = all, until a better instance appears.\"");
    expect("[\"No instance of this name is healthy, so on_empty = all serves all that are not drained or lost.\"]");
}

static void vanished_service_with_a_dot_in_its_name_is_explained(void **state)
{
    notify_add(&f, "db.eu", "a", 0);
    explain("db.eu");
    expect("because the service's name contains a dot");
    notify_crash(&f, "db.eu", "a");
    explain("DB.eu");
    expect("\"name\":\"db.eu.service.local");
    expect("The service db.eu is down: no instance is registered, and 1 expired or crashed.");
    explain("db.us");
    expect("The name is outside this server's domains.");
    access_login(&client, tokens, "0123456789abcdef-shop");
    assert_int_equal(try_explain("db.eu"), ERR_NOPERM);
}

static void register_and_deregister(const char *service, const char *token)
{
    struct actor by = {.client = "10.0.0.7", .interface = "resp"};
    strcpy(by.token, token);
    add(service, (struct test_instance){.id = "a", .address = "10.0.0.1"});
    dns_fixture_event(&f.dns, &(struct event){.type = EVENT_DEREGISTER, .service = service, .id = "a", .actor = &by});
}

static void deregistration_is_called_the_last_only_if_no_later_change_is_lost(void **state)
{
    register_and_deregister("db", "app1");
    notify_advance(&f, 300000);
    explain("db");
    expect("The last instance of db, a at 10.0.0.1, was deregistered 5m ago by the client at 10.0.0.7 with the token "
           "app1.");
    for (int i = 0; i < 200; i++)
        register_and_deregister("web", "busy");
    explain("db");
    expect("An instance of db, a at 10.0.0.1, was deregistered 5m ago");
}

static void virtual_addresses_are_explained_by_their_names_and_their_service(void **state)
{
    configure_virtuals(true);
    add("web", (struct test_instance){.id = "a", .address = "10.0.0.1", .tags = {"eu"}});
    add("web", (struct test_instance){.id = "b", .address = "10.0.0.2"});
    add("web", (struct test_instance){.id = "c", .address = "2001:db8::1"});
    explain("virtual.eu.web");
    expect("[\"virtual.eu.web has the address 10.9.0.2:80, which leads to 1 instance on hosts that run "
           "rollcall-virtual.\"]");
    explain("virtual.web");
    expect("[\"virtual.web has the address 10.9.0.1:80, which leads to 2 instances on hosts that run "
           "rollcall-virtual.\",\"It omits 1 without a port or a usable address of its family.\"]");
    explain("web");
    expect("[\"3 instances of web, 3 of them included in responses.\",\"virtual.web has");
    expect("\"virtual.eu.web has");
    explain("ns.service.local");
    expect("[\"The name is defined by static zone data.\"]");
}

static void different_ports_suggest_only_a_virtual_address_of_the_whole_service(void **state)
{
    add("web", (struct test_instance){.id = "a", .address = "10.0.0.1", .port = 80});
    add("web", (struct test_instance){.id = "b", .address = "10.0.0.2", .port = 81});
    explain("web");
    expect("Use SRV records");
    configure_virtuals(false);
    explain("web");
    expect("Use SRV records");
    configure_virtuals(true);
    explain("web");
    expect("Use the name virtual.web instead.");
}

static void containers_on_different_hosts_must_not_share_an_address(void **state)
{
    add("web", (struct test_instance){.id = "0", .address = "172.17.0.4"});
    notify_add_container(&f, "web", "a-app1", "172.17.0.2", "container a on app1");
    notify_add_container(&f, "web", "b-app1", "172.17.0.3", "container b on app1");
    notify_add_container(&f, "web", "c-app1", "172.17.0.4", "container c on app1");
    notify_add_container(&f, "web", "v6-app1", "2001:db8::1", "container v6 on app1");
    notify_add_container(&f, "admin", "b-app1", "172.17.0.3", "container b on app1");
    add("cache", (struct test_instance){.id = "file-app2", .address = "172.17.0.3"});
    explain("web");
    expect("\"warnings\":[]");
    notify_add_container(&f, "db", "b-app2", "172.17.0.3", "container b on app2");
    notify_add_container(&f, "db", "c-app2", "172.17.0.4", "container c on app2");
    explain("web");
    expect("\"warnings\":[\"web (container b on app1) and db (container b on app2) both have the "
           "address 172.17.0.3, so clients may reach the wrong one. Publish their ports.\"]");
    access_login(&client, tokens, "0123456789abcdef-shop");
    explain("web");
    expect("\"warnings\":[]");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)
        TEST(rows_say_whether_an_instance_is_served_and_why),
        TEST(drained_host_is_explained_with_its_reason),
        TEST(crash_loop_is_explained_while_the_instance_passes),
        TEST(instance_of_consul_shows_the_output_of_its_checks_unless_consul_is_silent),
        TEST(on_empty_is_explained),
        TEST(vanished_service_with_a_dot_in_its_name_is_explained),
        TEST(deregistration_is_called_the_last_only_if_no_later_change_is_lost),
        TEST(virtual_addresses_are_explained_by_their_names_and_their_service),
        TEST(different_ports_suggest_only_a_virtual_address_of_the_whole_service),
        TEST(containers_on_different_hosts_must_not_share_an_address),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
