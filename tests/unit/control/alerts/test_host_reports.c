/* Tests what the reports of a fleet write and raise, on virtual time. Each agent repeats its report every 20 s. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "control/alerts/alerts.h"
#include "control/alerts/host_reports.h"
#include "tests/unit/control/notify/notify_fixture.h"

#define FLEET    2000
#define PERIOD_S 20
#define MINUTE_S 60
#define HOUR_S   3600

struct agent {
    char name[16], address[16], holder[16];
    const char *source; /* of its connection, or NULL for `address` */
    const char *version;
    enum lookup_state lookup;
    bool has_invalid_file, is_running;
    const char *name_holder; /* from the last reply */
};

static struct {
    struct notify_fixture f;
    struct loop_time time;
    struct node_info self;
    struct node_list nodes;
    struct host_reports *reports;
    struct kv store;
    unsigned n_writes;
    struct agent agents[FLEET];
    size_t n_agents;
    unsigned second;
} w;

static void on_save(void *arg, const char *key, const void *value, size_t len)
{
    w.n_writes++;
    assert_int_equal(kv_set(&w.store, key + strlen(HOST_REPORT_KEY), value, len), 0);
}

static struct host_reports *new_reports(bool is_cluster)
{
    return host_reports_new(&(struct host_reports_deps){.registry = w.f.dns.registry,
                                                        .tracker = w.f.nodes[0].events,
                                                        .nodes = is_cluster ? &w.nodes : NULL,
                                                        .time = &w.time,
                                                        .save = on_save});
}

static void load_reports(void)
{
    LIST_FOR_EACH (const struct kv_entry, entry, &w.store.values, link)
        host_reports_load(w.reports, entry->key, entry->data, entry->len);
}

/* Replaces the server's process, or turns to a node that has heard no agent yet. */
static void restart(bool is_cluster)
{
    host_reports_free(w.reports);
    notify_restart(&w.f, 0);
    w.time = notify_now(&w.f);
    w.reports = new_reports(is_cluster);
    load_reports();
}

static struct reporter reporter_of(const struct agent *a)
{
    return (struct reporter){.token = "fleet", .host = a->source != NULL ? a->source : a->address, .holder = a->holder};
}

static void report(struct agent *a)
{
    const struct reporter from = reporter_of(a);
    const struct host_report r = {a->name, a->address, a->version, a->lookup, a->has_invalid_file, NULL, NULL};
    assert_int_equal(host_reports_put(w.reports, &from, &r, &a->name_holder, NULL), 0);
}

static void run(unsigned seconds)
{
    for (unsigned end = w.second + seconds; w.second < end; w.second++) {
        for (size_t i = w.second % PERIOD_S; i < w.n_agents; i += PERIOD_S)
            if (w.agents[i].is_running)
                report(&w.agents[i]);
        for (int step = 0; step < 5; step++) {
            w.time = notify_now(&w.f);
            host_reports_tick(w.reports, true);
            w.f.nodes[0].needs_tick = true;
            notify_advance(&w.f, 200);
        }
    }
}

static void skip_hours(unsigned n)
{
    w.f.wall_offset_us += (uint64_t)n * HOUR_S * 1000000;
}

static void set_lookups(enum lookup_state lookup)
{
    for (size_t i = 0; i < w.n_agents; i++)
        w.agents[i].lookup = lookup;
}

static void start_agents(size_t n)
{
    for (; w.n_agents < n; w.n_agents++) {
        struct agent *a = &w.agents[w.n_agents];
        *a = (struct agent){.version = "2.2.0", .lookup = LOOKUP_FRESH, .is_running = true};
        snprintf(a->name, sizeof(a->name), "app%u", (uint16_t)w.n_agents);
        snprintf(a->holder, sizeof(a->holder), "h%07u", (uint16_t)w.n_agents);
        snprintf(a->address, sizeof(a->address), "10.1.%u.%u", (uint8_t)(w.n_agents / 250),
                 (uint8_t)(w.n_agents % 250 + 1));
    }
    run(PERIOD_S + 1);
    w.n_writes = 0;
}

static void add_instance(const struct agent *a, const char *id)
{
    char keeper[32];
    snprintf(keeper, sizeof(keeper), "fleet@%s", reporter_of(a).host);
    const struct spec_input in = {.id = id,
                                  .address = a->address,
                                  .port = "80",
                                  .holder = a->holder,
                                  .keeper = keeper,
                                  .host_name = a->name,
                                  .host_address = a->address};
    struct event ev = {.type = EVENT_REGISTER, .service = "web", .id = id};
    assert_int_equal(spec_new(&in, &spec_default_limits, &ev.u.reg.spec, NULL), 0);
    dns_fixture_event(&w.f.dns, &ev);
    spec_unref(ev.u.reg.spec);
}

static void assert_one_message(const char *text)
{
    const char *log = notify_log(&w.f);
    if (strstr(log, text) == NULL || strchr(log, '\n')[1] != '\0')
        fail_msg("expected one message with \"%s\", but got:\n%s", text, log);
}

static void assert_no_message(void)
{
    assert_string_equal(notify_log(&w.f), "");
}

static void assert_reason(const char *subject, const char *text)
{
    const struct alert_event *event = alert_latest(w.f.nodes[0].events, NULL, subject);
    assert_true(event != NULL && event->kind == ALERT_DEGRADED);
    if (strstr(event->reason, text) == NULL)
        fail_msg("expected \"%s\" in the reason \"%s\"", text, event->reason);
}

static void start_namesakes(size_t n)
{
    start_agents(n);
    for (size_t i = 0; i < n; i++)
        strcpy(w.agents[i].name, "debian");
}

static void add_version(void *arg, const struct listed_host *host)
{
    if (host->silent_since_s == 0)
        buf_printf(arg, "%s %s;", host->report.name, host->report.version);
}

static void assert_listed(const char *expected)
{
    struct buf text = {0};
    host_reports_each(w.reports, add_version, &text);
    assert_string_equal(buf_cstr(&text), expected);
    buf_fini(&text);
}

static void add_silence(void *arg, const struct listed_host *host)
{
    if (host->silent_since_s != 0)
        buf_printf(arg, "%s %um;", host->report.name, (unsigned)(w.time.wall_us / 1000000 - host->silent_since_s) / 60);
}

/* `expected` has the whole minutes of each silence. */
static void assert_silent(const char *expected)
{
    struct buf text = {0};
    host_reports_each(w.reports, add_silence, &text);
    assert_string_equal(buf_cstr(&text), expected);
    buf_fini(&text);
}

static const struct node_info *find_node(const struct node_list *list, const char *name)
{
    return NULL;
}

static int setup(void **state)
{
    memset(&w, 0, sizeof(w));
    notify_fixture_init(&w.f, 1, "[notify ops]\ntype = syslog\nrepeat_interval = 0\n");
    w.self.name = "a";
    w.nodes = (struct node_list){.self = &w.self, .find = find_node};
    kv_init(&w.store);
    restart(false);
    return 0;
}

static int teardown(void **state)
{
    host_reports_free(w.reports);
    kv_fini(&w.store);
    notify_fixture_fini(&w.f);
    return 0;
}

static void one_host_alerts_once_and_recovers(void **state)
{
    start_agents(5);
    w.agents[3].lookup = LOOKUP_FAILING;
    run(90);
    assert_one_message("degraded resolver of app3 at 10.1.0.4");
    restart(false);
    w.agents[3].lookup = LOOKUP_UNKNOWN; /* It has yet to repeat its lookup. */
    run(MINUTE_S);
    assert_no_message();
    w.agents[3].lookup = LOOKUP_FRESH;
    run(MINUTE_S);
    assert_one_message("restored resolver of app3");
    assert_int_equal(w.n_writes, 2);
}

static void one_failed_lookup_of_every_host_raises_nothing(void **state)
{
    start_agents(50);
    set_lookups(LOOKUP_FAILING);
    run(PERIOD_S);
    set_lookups(LOOKUP_FRESH);
    run(2 * MINUTE_S);
    assert_null(alert_history_next(w.f.nodes[0].events, 0));
}

static void a_fault_of_the_fleet_is_one_alert(void **state)
{
    start_agents(FLEET);
    set_lookups(LOOKUP_FAILING);
    run(90);
    assert_one_message("degraded resolvers\n");
    restart(false);
    run(2 * MINUTE_S);
    assert_no_message();
    set_lookups(LOOKUP_FRESH);
    w.agents[7].lookup = LOOKUP_BYPASSED;
    run(2 * MINUTE_S);
    const char *log = notify_log(&w.f);
    assert_non_null(strstr(log, "restored resolvers"));
    assert_non_null(strstr(log, "degraded resolver of app7 at 10.1.0.8"));
    assert_null(strstr(strstr(log, "resolver of") + 1, "resolver of"));
}

static void an_invalid_file_on_many_hosts_is_one_message(void **state)
{
    start_agents(50);
    for (size_t i = 1; i < 50; i++) {
        w.agents[i].has_invalid_file = true;
        run(5);
    }
    run(MINUTE_S);
    assert_one_message("degraded configuration of hosts\n");
    assert_reason("configuration of hosts", "on app1 at 10.1.0.2");
    assert_reason("configuration of hosts", "48 more");

    restart(false);
    run(2 * MINUTE_S);
    assert_no_message();

    for (size_t i = 1; i < 50; i++)
        w.agents[i].has_invalid_file = false;
    run(2 * MINUTE_S);
    assert_one_message("restored configuration of hosts");
}

static void a_restart_keeps_a_shared_fault_together_despite_departed_hosts(void **state)
{
    start_agents(9);
    w.n_agents = 4;
    run(2 * MINUTE_S);
    set_lookups(LOOKUP_FAILING);
    run(90);
    assert_one_message("degraded resolvers\n");
    restart(false);
    run(1);
    assert_reason("resolvers", "4 of 4 hosts");
    run(2 * MINUTE_S);
    w.agents[0].lookup = LOOKUP_FRESH;
    run(MINUTE_S);
    assert_reason("resolvers", "3 of 4 hosts");
    assert_no_message();
    set_lookups(LOOKUP_FRESH);
    run(2 * MINUTE_S);
    assert_one_message("restored resolvers after");
}

static void a_restart_does_not_merge_the_faults_of_the_first_hosts_to_return(void **state)
{
    start_agents(9);
    for (size_t i = 0; i < 3; i++)
        w.agents[i].lookup = LOOKUP_FAILING;
    run(2 * MINUTE_S);
    assert_non_null(strstr(notify_log(&w.f), "resolver of app2"));
    restart(false);
    for (size_t i = 0; i < 3; i++)
        report(&w.agents[i]);
    run(3 * MINUTE_S);
    assert_no_message();
    assert_reason("resolver of app2 at 10.1.0.3", "reach no server");
}

static void an_upgrade_is_paced_and_a_reconnect_writes_nothing(void **state)
{
    restart(true);
    start_agents(FLEET);
    restart(true);
    run(MINUTE_S);
    assert_int_equal(w.n_writes, 0);
    for (size_t i = 0; i < FLEET; i++) {
        w.agents[i].version = "2.2.1";
        report(&w.agents[i]);
    }
    run(1);
    assert_in_range(w.n_writes, 1, FLEET / 2);
    run(MINUTE_S);
    assert_int_equal(w.n_writes, FLEET);
    assert_no_message();
}

static void a_dead_host_ends_its_alert_and_is_deleted(void **state)
{
    start_agents(1);
    set_lookups(LOOKUP_FAILING);
    run(90);
    assert_one_message("degraded");
    w.agents[0].is_running = false;
    run(2 * MINUTE_S);
    assert_one_message("removed resolver of app0");
    restart(false);
    run(HOUR_S + 10);
    assert_no_message();
    assert_int_equal(CONTAINER_OF(w.store.values.next, struct kv_entry, link)->len, 0);
}

static void other_nodes_know_a_host_by_its_instances_or_for_a_day(void **state)
{
    start_agents(2);
    add_instance(&w.agents[0], "a");
    restart(true);
    run(PERIOD_S + 1);
    assert_int_equal(w.n_writes, 1);
    w.agents[0].is_running = w.agents[1].is_running = false; /* They use another node. */
    skip_hours(25);
    run(2 * MINUTE_S);
    assert_listed("app0 2.2.0;");
    assert_silent("app1 62m;");
}

static void a_host_without_instances_is_silent_on_all_nodes_until_it_returns(void **state)
{
    restart(true);
    start_agents(2);
    w.agents[1].is_running = false;
    run(30);
    assert_silent("");
    run(47);
    assert_silent("app1 1m;");
    restart(true);
    run(2 * MINUTE_S);
    assert_silent("app1 3m;");
    w.agents[1].is_running = true;
    run(PERIOD_S + 1);
    restart(true);
    assert_silent("");
}

static void count_host(void *n, const struct listed_host *host)
{
    ++*(unsigned *)n;
}

static void a_host_stays_listed_while_it_falls_silent(void **state)
{
    start_agents(5); /* They report in different seconds, so some fall silent between two rounds. */
    for (size_t i = 0; i < w.n_agents; i++)
        w.agents[i].is_running = false;
    for (unsigned second = 0; second < 2 * MINUTE_S; second++) {
        unsigned n = 0;
        run(1);
        host_reports_each(w.reports, count_host, &n);
        assert_int_equal(n, w.n_agents);
    }
    assert_listed("");
}

static void a_host_that_moves_to_another_node_is_not_silent(void **state)
{
    restart(true);
    start_agents(1);
    struct host_reports *former = w.reports;
    w.reports = new_reports(true);
    load_reports();
    w.agents[0].is_running = false;
    run(MINUTE_S + 1);
    w.agents[0].is_running = true;
    run(PERIOD_S + 1);
    host_reports_free(w.reports);

    w.reports = former;
    w.agents[0].is_running = false;
    load_reports();
    run(2 * MINUTE_S);
    assert_silent("");
}

static void a_shared_name_alerts_unless_one_machine_replaces_the_other(void **state)
{
    start_namesakes(2);
    add_instance(&w.agents[0], "a");
    add_instance(&w.agents[1], "b");
    run(2 * PERIOD_S);
    assert_null(w.agents[1].name_holder); /* It may be the same machine, back from a power cut. */
    dns_fixture_remove(&w.f.dns, "web", "a");
    run(2 * MINUTE_S);
    assert_no_message();

    add_instance(&w.agents[0], "a");
    run(2 * MINUTE_S);
    assert_one_message("degraded hostname debian");
    assert_reason("hostname debian", "10.1.0.1 and 10.1.0.2");
    assert_reason("hostname debian", "stop the agent");
    assert_null(w.agents[0].name_holder);
    assert_string_equal(w.agents[1].name_holder, "10.1.0.1");
    restart(false);
    run(1);
    assert_reason("hostname debian", "10.1.0.1 and 10.1.0.2");
    run(2 * MINUTE_S);
    assert_no_message();
}

static void a_node_without_saved_alerts_lists_a_shared_name_at_once(void **state)
{
    start_namesakes(3);
    for (size_t i = 0; i < 3; i++)
        add_instance(&w.agents[i], w.agents[i].holder);
    run(2 * MINUTE_S);
    kv_fini(&w.f.kv);
    kv_init(&w.f.kv);
    restart(false);
    run(1);
    assert_reason("hostname debian", "10.1.0.1 and ");
    run(MINUTE_S);
    w.n_writes = w.f.n_writes = 0;
    run(2 * MINUTE_S);
    assert_int_equal(w.n_writes + w.f.n_writes, 0);
}

/* Runs two agents with one name, whose connections come from `source`. */
static void run_namesakes_from(const char *source)
{
    start_namesakes(2);
    for (size_t i = 0; i < 2; i++) {
        w.agents[i].source = source;
        add_instance(&w.agents[i], w.agents[i].holder);
    }
    run(3 * MINUTE_S);
}

static void a_second_agent_on_another_address_of_the_host_is_no_conflict(void **state)
{
    run_namesakes_from("10.1.0.1");
    assert_no_message();
    assert_null(w.agents[1].name_holder);
}

static void machines_behind_one_nat_address_conflict(void **state)
{
    run_namesakes_from("192.0.2.1");
    assert_one_message("degraded hostname debian");
}

static void one_token_cannot_take_all_room(void **state)
{
    char holder[16];
    const char *name_holder;
    const struct host_report r = {"app", "10.0.0.1", "2.2.0", LOOKUP_OFF, false, NULL, NULL};
    struct reporter from = {.token = "greedy", .host = "10.0.0.1", .holder = holder};
    int rc = 0;
    for (unsigned n = 0; rc == 0 && n <= HOST_REPORTS_MAX / 2; n++) {
        snprintf(holder, sizeof(holder), "h%u", n);
        rc = host_reports_put(w.reports, &from, &r, &name_holder, NULL);
    }
    assert_int_equal(rc, ERR_LIMIT);
    from.token = "modest";
    assert_int_equal(host_reports_put(w.reports, &from, &r, &name_holder, NULL), 0);
    from.holder = "two words";
    assert_int_equal(host_reports_put(w.reports, &from, &r, &name_holder, NULL), ERR_BADARG);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(one_host_alerts_once_and_recovers, setup, teardown),
        cmocka_unit_test_setup_teardown(one_failed_lookup_of_every_host_raises_nothing, setup, teardown),
        cmocka_unit_test_setup_teardown(a_fault_of_the_fleet_is_one_alert, setup, teardown),
        cmocka_unit_test_setup_teardown(an_invalid_file_on_many_hosts_is_one_message, setup, teardown),
        cmocka_unit_test_setup_teardown(a_restart_keeps_a_shared_fault_together_despite_departed_hosts, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(a_restart_does_not_merge_the_faults_of_the_first_hosts_to_return, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(an_upgrade_is_paced_and_a_reconnect_writes_nothing, setup, teardown),
        cmocka_unit_test_setup_teardown(a_dead_host_ends_its_alert_and_is_deleted, setup, teardown),
        cmocka_unit_test_setup_teardown(other_nodes_know_a_host_by_its_instances_or_for_a_day, setup, teardown),
        cmocka_unit_test_setup_teardown(a_host_without_instances_is_silent_on_all_nodes_until_it_returns, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(a_host_stays_listed_while_it_falls_silent, setup, teardown),
        cmocka_unit_test_setup_teardown(a_host_that_moves_to_another_node_is_not_silent, setup, teardown),
        cmocka_unit_test_setup_teardown(a_shared_name_alerts_unless_one_machine_replaces_the_other, setup, teardown),
        cmocka_unit_test_setup_teardown(a_node_without_saved_alerts_lists_a_shared_name_at_once, setup, teardown),
        cmocka_unit_test_setup_teardown(a_second_agent_on_another_address_of_the_host_is_no_conflict, setup, teardown),
        cmocka_unit_test_setup_teardown(machines_behind_one_nat_address_conflict, setup, teardown),
        cmocka_unit_test_setup_teardown(one_token_cannot_take_all_room, setup, teardown),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
