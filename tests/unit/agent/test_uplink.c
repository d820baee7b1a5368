/* Tests what the agent sends to the server for a manifest, on a virtual network. The server is a, and b is a container.
 * The uplink's thread and the test take turns: the test runs only while the thread waits. */
#include <errno.h>
#include <sched.h>
#include <semaphore.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include <cmocka.h>

#include "agent/io/leases.h"
#include "agent/io/uplink.h"
#include "base/array.h"
#include "base/minmax.h"
#include "base/text/ascii.h"
#include "base/text/cstr.h"
#include "base/xalloc.h"
#include "tests/lib/fakes/client_network.h"
#include "tests/lib/fakes/log.h"

#define CHECK      "agent:tcp://10.0.0.2:80"
#define REGISTER   "REGISTER a HOLDER h; "
#define RENEW      "RENEW a HOLDER h; "
#define DEREGISTER "DEREGISTER a HOLDER h; "
#define CRASHED    "DEREGISTER a CRASHED HOLDER h; "
#define PASSING    "REPORT a passing CHECK 1; "
#define CRITICAL   "REPORT a critical CHECK 1; "
#define CONTAINER  "source=container c on app1,holder=h,address=10.0.0.2,port=80"

/* A manifest with the instance "a" of the service "web", unless it is empty. */
struct wanted {
    bool is_empty, is_incomplete, may_lack_containers, shares_files;
    const char *checks[2], *renew_timeout;
    size_t n_tags;
    struct check_report reports[2];
    bool is_starting, is_draining, awaits_result;
};

static struct fixture {
    struct ev_loop *loop;
    struct uplink *uplink;
    struct manifest_crashes crashes;
    sem_t test_turn, thread_turn;
    atomic_bool is_stopping; /* The thread no longer waits for its turn. */
    uint64_t wake_ms;
    struct client_settings settings;
    struct client_options options;
    char config_path[32], token_path[32];
    struct buf requests, leftovers;
    size_t n_leftovers;
    struct agent_facts facts;
    const char *refused, *refusal; /* Requests with the first as a command get the second as an error. */
} f;

/* ── the server ── */

/* Leaves out the service, and of REGISTER all but the ID and the holder. */
static void note_request(const struct reply *request)
{
    const char *command = request->items[0].text;
    buf_puts(&f.requests, command);
    for (size_t i = strcmp(command, "AGENT") == 0 ? 1 : 2; i < request->n; i++) {
        const char *word = request->items[i].text;
        const char *previous = request->items[i - 1].text;
        if (strcmp(command, "REGISTER") != 0 || strcmp(previous, "ID") == 0)
            buf_printf(&f.requests, " %s", word);
        else if (strcmp(previous, "HOLDER") == 0)
            buf_printf(&f.requests, " HOLDER %s", word);
    }
    buf_puts(&f.requests, "; ");
}

static void serve(const struct reply *request, struct buf *out)
{
    const char *command = request->items[0].text;
    if (strcmp(command, "INFO") != 0 && strcmp(command, "AUTH") != 0)
        note_request(request);
    if (cstr_equal(command, f.refused))
        buf_printf(out, "-%s\r\n", f.refusal);
    else if (strcmp(command, "AGENT") == 0)
        buf_printf(out, "*%zu\r\n%s", f.n_leftovers, buf_cstr(&f.leftovers));
    else if (strcmp(command, "REGISTER") == 0)
        buf_puts(out, "*3\r\n+a\r\n:30\r\n:1\r\n");
    else
        buf_puts(out, ":1\r\n");
}

static size_t count_attempts(char server)
{
    size_t n = 0;
    for (const char *at = buf_cstr(&net.attempts); *at != '\0'; at++)
        n += *at == server;
    buf_reset(&net.attempts);
    return n;
}

/* ── steps ── */

#define assert_sent(expected) assert_log(&f.requests, expected)
#define SUBMIT(...)           submit(&(struct wanted){__VA_ARGS__})

/* Runs in the uplink's thread. */
static void yield_to_test(uint64_t until_ms)
{
    if (f.is_stopping) {
        sched_yield();
        return;
    }
    f.wake_ms = until_ms;
    sem_post(&f.test_turn);
    sem_wait(&f.thread_turn);
}

static void run_thread(void)
{
    sem_post(&f.thread_turn);
    sem_wait(&f.test_turn);
    ev_run(f.loop, EVRUN_NOWAIT);
}

static void pass(uint64_t ms)
{
    for (uint64_t end_ms = fake_now_ms + ms; fake_now_ms < end_ms; run_thread())
        fake_now_ms = MIN(f.wake_ms, end_ms);
}

static void on_facts(void *arg, const struct agent_facts *facts)
{
    f.facts = *facts;
}

/* Starts an agent that has no manifest yet. */
static void start(void)
{
    const struct uplink_options o = {
        .loop = f.loop, .settings = &f.settings, .client_options = &f.options, .on_facts = on_facts};
    f.is_stopping = false;
    assert_int_equal(uplink_start(&o, &f.uplink, NULL), 0);
    sem_wait(&f.test_turn);
    ev_run(f.loop, EVRUN_NOWAIT);
}

static void reload(void)
{
    uplink_reload(f.uplink);
    run_thread();
}

/* Creates a token file, and names it in client.conf. */
static void configure_token(void)
{
    FILE *config = fopen(f.config_path, "w");
    fprintf(config, "[client]\nserver = a\ntoken_file = %s\n", f.token_path);
    fclose(config);
    FILE *token = fopen(f.token_path, "w");
    fputs("secret\n", token);
    fclose(token);
}

static struct instance_spec *new_spec(const struct wanted *w)
{
    static const struct spec_limits limits = {.tags = 2000, .checks = ARRAY_LEN(w->checks)};
    static const char *tags[2000];
    for (size_t i = 0; i < w->n_tags; i++)
        tags[i] = "t";
    const struct spec_input input = {.id = "a",
                                     .address = "10.0.0.2",
                                     .port = "80",
                                     .source = "file a.json on app1",
                                     .renew_timeout = w->renew_timeout,
                                     .tags = tags,
                                     .n_tags = w->n_tags,
                                     .checks = w->checks,
                                     .n_checks = (size_t)(w->checks[0] != NULL) + (w->checks[1] != NULL)};
    struct instance_spec *spec;
    assert_int_equal(spec_new(&input, &limits, &spec, NULL), 0);
    return spec;
}

static void submit(const struct wanted *w)
{
    struct manifest *m = xcalloc(1, sizeof(*m) + sizeof(m->items[0]));
    strcpy(m->suffix, "h");
    m->is_complete = !w->is_incomplete;
    m->may_lack_containers = w->may_lack_containers;
    manifest_crashes_copy(&m->crashes, &f.crashes);
    if (!w->is_empty) {
        struct manifest_item *item = &m->items[m->n++];
        *item = (struct manifest_item){.service = "web",
                                       .spec = new_spec(w),
                                       .reports = xcalloc(ARRAY_LEN(w->reports), sizeof(*item->reports)),
                                       .is_starting = w->is_starting,
                                       .is_draining = w->is_draining,
                                       .awaits_result = w->awaits_result};
        for (size_t k = 0; k < item->spec->n_checks; k++)
            item->reports[k].stated = w->reports[k];
    }
    uplink_submit(f.uplink, m, w->shares_files);
    run_thread();
}

static void start_empty(void)
{
    start();
    SUBMIT(.is_empty = true);
    assert_sent("AGENT h; ");
    fake_log_reset();
}

static void start_registered(void)
{
    start_empty();
    SUBMIT(0);
    assert_sent(REGISTER);
    fake_log_reset();
}

/* Makes the server list an instance of an earlier agent, with fields such as "state=passing,checks=1". */
static void leave_behind(const char *id, const char *fields)
{
    char text[256];
    snprintf(text, sizeof(text), "service=web,id=%s,%s", id, fields);
    size_t n = 1;
    for (const char *c = text; *c != '\0'; c++)
        n += *c == ',';
    buf_printf(&f.leftovers, "%%%zu\r\n", n);
    for (char *rest = text; rest != NULL;) {
        char *value = strsep(&rest, ",");
        const char *key = strsep(&value, "=");
        buf_printf(&f.leftovers, "+%s\r\n", key);
        if (strcmp(key, "checks") == 0)
            buf_puts(&f.leftovers, *value == '1' ? "*1\r\n_\r\n" : "*2\r\n_\r\n_\r\n");
        else if (strcmp(key, "stopping") == 0)
            buf_puts(&f.leftovers, "#t\r\n");
        else
            buf_printf(&f.leftovers, "%c%s\r\n", strcmp(key, "port") == 0 ? ':' : '+', value);
    }
    f.n_leftovers++;
}

static void crash(void)
{
    struct instance_spec *spec = new_spec(&(struct wanted){0});
    manifest_crashes_add(&f.crashes, "web", spec);
    spec_unref(spec);
}

static void refuse(const char *request, const char *error)
{
    f.refused = request;
    f.refusal = error;
}

static void stop(bool must_leave)
{
    f.is_stopping = true;
    sem_post(&f.thread_turn);
    uplink_stop(f.uplink, must_leave);
    f.uplink = NULL;
}

static int set_up(void **state)
{
    f = (struct fixture){.loop = ev_loop_new(EVFLAG_AUTO),
                         .options = {.timeout_ms = 5000, .interrupt_fd = -1},
                         .config_path = "/tmp/rollcall-conf-XXXXXX",
                         .token_path = "/tmp/rollcall-token-XXXXXX"};
    sem_init(&f.test_turn, 0, 0);
    sem_init(&f.thread_turn, 0, 0);
    fake_log_reset();
    net_init();
    net.serve = serve;
    net.on_wait = yield_to_test;
    net_b->address = "10.0.0.2";

    int config_fd = mkstemp(f.config_path);
    dprintf(config_fd, "[client]\nserver = a\n");
    close(config_fd);
    close(mkstemp(f.token_path));
    setenv("ROLLCALL_CONFIG", f.config_path, 1);
    client_settings_init(&f.settings);
    return client_settings_load(&f.settings, &f.options, NULL);
}

static int tear_down(void **state)
{
    stop(false);
    ev_loop_destroy(f.loop);
    manifest_crashes_fini(&f.crashes);
    client_settings_fini(&f.settings);
    unlink(f.config_path);
    unlink(f.token_path);
    buf_fini(&f.requests);
    buf_fini(&f.leftovers);
    net_fini();
    return 0;
}

static void start_over(void)
{
    tear_down(NULL);
    set_up(NULL);
}

/* ── instances ── */

static void test_an_instance_is_registered_renewed_and_removed(void **state)
{
    start_registered();
    SUBMIT(0);
    pass(LEASES_RENEW_MS - 1);
    assert_sent("");
    pass(1);
    assert_sent(RENEW);
    SUBMIT(.renew_timeout = "4");
    assert_sent(REGISTER);
    pass(2000);
    assert_sent(RENEW RENEW);
    SUBMIT(.renew_timeout = "4", .is_draining = true);
    assert_sent("DRAIN a HOLDER h; ");
    SUBMIT(.is_empty = true);
    pass(LEASES_RENEW_MS);
    assert_sent(DEREGISTER);
}

static void test_each_change_of_a_report_is_sent_at_once(void **state)
{
    struct wanted w = {.checks = {CHECK, CHECK "1"}, .reports = {{.status = CHECK_PASSING}}};
    start_empty();
    submit(&w);
    submit(&w);
    assert_sent(REGISTER PASSING);
    w.reports[0].note = "ok";
    submit(&w);
    assert_sent("REPORT a passing ok CHECK 1; ");
    w.reports[0].status = CHECK_NONE;
    w.reports[1] = (struct check_report){.status = CHECK_CRITICAL, .failure = FAILURE_TIMEOUT, .is_provisional = true};
    submit(&w);
    assert_sent("REPORT a critical CHECK 2 FAILURE timeout FAILING 0; ");
    w.reports[1].failing_s = 7;
    submit(&w);
    assert_sent("REPORT a critical CHECK 2 FAILURE timeout FAILING 7; ");
}

static void test_a_starting_instance_reports_a_failure_only_to_replace_a_result(void **state)
{
    struct wanted w = {.checks = {CHECK}, .reports = {{.status = CHECK_CRITICAL}}, .is_starting = true};
    start_empty();
    submit(&w);
    w.n_tags = 1;
    submit(&w);
    assert_sent(REGISTER REGISTER);
    w.reports[0].status = CHECK_PASSING;
    submit(&w);
    w.reports[0].status = CHECK_CRITICAL;
    submit(&w);
    assert_sent(PASSING CRITICAL);

    const struct {
        const char *first_check, *second_check;
        bool is_starting;
        const char *expected;
    } rows[] = {
        {CHECK, CHECK, false, REGISTER CRITICAL},
        {CHECK, CHECK "1", true, REGISTER CRITICAL REGISTER CRITICAL},
        {CHECK " initial=passing", CHECK " initial=passing", true, REGISTER CRITICAL},
    };
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        start_over();
        start_empty();
        SUBMIT(.checks = {rows[i].first_check}, .reports = {{.status = CHECK_CRITICAL}}, .is_starting = true);
        SUBMIT(.checks = {rows[i].second_check}, .reports = {{.status = CHECK_CRITICAL}},
               .is_starting = rows[i].is_starting);
        assert_sent(rows[i].expected);
    }
}

static void test_a_refusal_is_retried_and_logged_once_per_reason(void **state)
{
    start_empty();
    refuse("REGISTER", "LIMIT quota: 10 of 10");
    SUBMIT(0);
    assert_logged("instance_rejected; ");
    assert_true(fake_log_has("reason=LIMIT quota: 10 of 10"));
    refuse("REGISTER", "LIMIT quota: 11 of 10");
    pass(LEASES_RENEW_MS);
    assert_logged("");
    refuse("REGISTER", "NOPERM no");
    pass(LEASES_RENEW_MS);
    assert_logged("instance_rejected; ");
    refuse(NULL, NULL);
    pass(LEASES_RENEW_MS);
    assert_logged("registered; ");
    refuse("RENEW", "NOPERM no");
    pass(LEASES_RENEW_MS);
    assert_logged("instance_rejected; ");
}

static void test_an_instance_that_exceeds_a_request_is_not_sent(void **state)
{
    start_empty();
    SUBMIT(.n_tags = 1100);
    pass(LEASES_RENEW_MS);
    assert_sent("");
    assert_logged("instance_rejected; ");
}

static void test_a_removal_is_repeated_unless_it_is_refused(void **state)
{
    for (int has_crashed = 0; has_crashed <= 1; has_crashed++) {
        start_registered();
        if (has_crashed)
            crash();
        refuse("DEREGISTER", "UNAVAILABLE no store");
        SUBMIT(.is_empty = true);
        assert_sent(has_crashed ? CRASHED : DEREGISTER);
        refuse("DEREGISTER", "NOPERM no");
        pass(3 * LEASES_RENEW_MS);
        assert_sent(has_crashed ? CRASHED : DEREGISTER);
        start_over();
    }
}

static void test_a_refused_change_does_not_prevent_the_removal(void **state)
{
    start_registered();
    refuse("REGISTER", "NOPERM no");
    SUBMIT(.n_tags = 1);
    SUBMIT(.is_empty = true);
    assert_sent(REGISTER DEREGISTER);
}

static void test_a_ttl_check_comes_with_advice(void **state)
{
    start_empty();
    SUBMIT(.checks = {"ttl 10s"});
    assert_sent(REGISTER);
    assert_true(fake_log_has("rollcall report web a passing"));
}

static void test_a_crash_before_the_registration_is_made_up_for_once(void **state)
{
    start_empty();
    crash();
    SUBMIT(.is_empty = true);
    assert_sent(REGISTER CRASHED);
    crash();
    manifest_crashes_remove(&f.crashes, spec_key("web", "a"));
    SUBMIT(.is_empty = true);
    pass(LEASES_RENEW_MS);
    assert_sent("");

    refuse("REGISTER", "UNAVAILABLE no store");
    crash();
    SUBMIT(.is_empty = true);
    refuse(NULL, NULL);
    pass(LEASES_RENEW_MS);
    assert_sent(REGISTER REGISTER CRASHED);

    refuse("REGISTER", "NOPERM no");
    crash();
    SUBMIT(.is_empty = true);
    pass(LEASES_RENEW_MS);
    assert_sent(REGISTER CRASHED);
}

static void test_a_crash_outlasts_an_outage_unless_the_instance_returns(void **state)
{
    enum { STAYS_AWAY, RETURNS, RETURNS_AND_STOPS };
    static const char *const expected[] = {
        [STAYS_AWAY] = "AGENT h; " REGISTER CRASHED,
        [RETURNS] = "AGENT h; " REGISTER,
        [RETURNS_AND_STOPS] = "AGENT h; ",
    };
    for (size_t fate = 0; fate < ARRAY_LEN(expected); fate++) {
        start_empty();
        net_a->socket_error = ECONNREFUSED;
        uplink_reload(f.uplink);
        crash();
        crash();
        SUBMIT(.is_empty = true);
        assert_sent("");
        crash();
        SUBMIT(.is_empty = true);
        if (fate != STAYS_AWAY) {
            crash();
            manifest_crashes_remove(&f.crashes, spec_key("web", "a"));
        }
        SUBMIT(.is_empty = fate != RETURNS);
        net_a->socket_error = 0;
        pass(BACKOFF_MIN_MS * 2);
        assert_sent(expected[fate]);
        start_over();
    }
}

/* ── what an earlier agent has left ── */

static void test_a_leftover_is_removed_once_all_sources_are_listed(void **state)
{
    leave_behind("a", "source=file a.json on app1,holder=h");
    leave_behind("b", "source=file b.json on app1");
    leave_behind("c", "state=passing"); /* No agent has registered this one. */
    start();
    SUBMIT(.is_empty = true, .is_incomplete = true, .may_lack_containers = true);
    assert_sent("AGENT h; ");
    SUBMIT(.is_empty = true, .may_lack_containers = true);
    assert_sent(DEREGISTER "DEREGISTER b; ");
}

static void test_a_doubtful_leftover_waits_for_a_new_result(void **state)
{
    static const struct {
        const char *fields, *before_result, *after_result;
    } rows[] = {
        {"source=x,state=passing", "AGENT h; " REGISTER, PASSING},
        {"source=x,state=critical", "AGENT h; ", REGISTER PASSING},
        {"source=x,stopping=", "AGENT h; ", REGISTER PASSING},
    };
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        leave_behind("a", rows[i].fields);
        start();
        SUBMIT(.checks = {CHECK}, .awaits_result = true);
        assert_sent(rows[i].before_result);
        SUBMIT(.checks = {CHECK}, .reports = {{.status = CHECK_PASSING}});
        assert_sent(rows[i].after_result);
        SUBMIT(.checks = {CHECK}, .awaits_result = true);
        pass(LEASES_RENEW_MS);
        assert_sent(RENEW);
        start_over();
    }
}

static void test_a_leftover_gets_no_second_start_allowance(void **state)
{
    static const struct {
        const char *fields, *expected;
    } rows[] = {
        {"source=x,state=starting,checks=1", "AGENT h; " REGISTER},
        {"source=x,state=starting,checks=2", "AGENT h; " CRITICAL REGISTER CRITICAL},
        {"source=x,state=passing,checks=1", "AGENT h; " CRITICAL REGISTER CRITICAL},
    };
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        leave_behind("a", rows[i].fields);
        start();
        SUBMIT(.checks = {CHECK}, .reports = {{.status = CHECK_CRITICAL}}, .is_starting = true);
        assert_sent(rows[i].expected);
        start_over();
    }
}

static void test_a_container_without_its_engine_is_kept_while_it_listens(void **state)
{
    leave_behind("a", CONTAINER);
    leave_behind("b", CONTAINER ",state=critical");
    leave_behind("c", "source=container c on app1,address=db.example.com,port=80");
    leave_behind("d", "source=container c on app1,address=10.0.0.3,port=0");
    start();
    SUBMIT(.is_empty = true, .may_lack_containers = true);
    assert_sent("AGENT h; " RENEW);
    SUBMIT(.is_empty = true, .may_lack_containers = true);
    pass(2 * LEASES_RENEW_MS);
    assert_sent(RENEW RENEW);
    net_b->socket_error = ECONNREFUSED;
    pass(2 * LEASES_RENEW_MS);
    assert_sent("");
    SUBMIT(.is_empty = true);
    assert_true(ascii_has_prefix(buf_cstr(&f.requests), DEREGISTER));
}

static void test_such_a_container_is_kept_for_five_minutes(void **state)
{
    leave_behind("a", CONTAINER);
    start();
    SUBMIT(.is_empty = true, .may_lack_containers = true);
    pass(300000 - LEASES_RENEW_MS - 1);
    buf_reset(&f.requests);
    pass(3 * LEASES_RENEW_MS);
    assert_sent(RENEW);
}

static void test_silent_containers_do_not_hold_up_a_registration(void **state)
{
    for (char id[] = "b"; id[0] <= 'z'; id[0]++)
        leave_behind(id, CONTAINER);
    net_b->connect_ms = NEVER;
    start();
    SUBMIT(.may_lack_containers = true);
    pass(1000);
    bool is_registered = strstr(buf_cstr(&f.requests), REGISTER) != NULL;
    net_b->connect_ms = 0;
    pass(1000); /* The thread cannot stop during a probe. */
    assert_true(is_registered);
}

/* ── the connection ── */

static void test_a_lasting_failure_is_retried_with_backoff_and_logged_once(void **state)
{
    net_a->socket_error = ECONNREFUSED;
    start();
    pass(10000);
    assert_logged("server_failed; ");
    assert_in_range(count_attempts('a'), 3, 30);
    net_a->socket_error = EHOSTUNREACH;
    pass(10000);
    assert_logged("server_failed; ");
}

static void test_a_closed_connection_is_replaced_before_the_next_renewal(void **state)
{
    start_registered();
    net_hang_up();
    run_thread();
    pass(LEASES_RENEW_MS / 2);
    assert_sent(REGISTER);
}

static void test_a_server_that_withholds_the_facts_is_left(void **state)
{
    static const char *const errors[] = {"NOAUTH no token", "UNAVAILABLE loading"};
    for (size_t i = 0; i < ARRAY_LEN(errors); i++) {
        refuse("INFO", errors[i]);
        start();
        assert_int_equal(net.n_sockets, 0);
        assert_true(fake_log_has(errors[i]));
        start_over();
    }
}

static void test_a_reload_publishes_a_new_token_even_without_a_server(void **state)
{
    start_registered();
    configure_token();
    net_a->socket_error = ECONNREFUSED;
    reload();
    assert_string_equal(f.facts.token_file, f.token_path);
}

static void test_a_new_token_file_is_tried_after_a_refusal(void **state)
{
    configure_token();
    start_empty();
    refuse("REGISTER", "NOPERM no");
    SUBMIT(0);
    buf_reset(&net.attempts);
    pass(LEASES_RENEW_MS);
    assert_int_equal(count_attempts('a'), 0);
    /* Unlike a write, this does not depend on the resolution of file times. */
    assert_int_equal(unlink(f.token_path), 0);
    pass(LEASES_RENEW_MS);
    assert_int_not_equal(count_attempts('a'), 0);
}

static void test_nothing_is_sent_between_a_new_address_and_its_manifest(void **state)
{
    start_registered();
    net_a->local_address = "10.0.0.9";
    pass(2 * LEASES_RENEW_MS);
    assert_sent("");
    assert_string_equal(f.facts.own.text, "10.0.0.9");
    SUBMIT(0);
    assert_sent(RENEW);
}

static void test_an_idle_agent_asks_only_a_server_on_its_host_for_news(void **state)
{
    for (int is_local = 0; is_local <= 1; is_local++) {
        if (is_local)
            net_a->address = net_a->local_address;
        start_registered();
        buf_reset(&net.requests);
        pass(10000);
        assert_int_equal(strstr(buf_cstr(&net.requests), "INFO") != NULL, is_local);
        start_over();
    }
}

static void test_a_server_that_shares_files_is_retried_without_backoff(void **state)
{
    start_registered();
    net_a->socket_error = ECONNREFUSED;
    uplink_reload(f.uplink);
    SUBMIT(.shares_files = true);
    pass(10000);
    buf_reset(&net.attempts);
    pass(2000);
    assert_true(count_attempts('a') >= 4);
}

static void test_only_leaving_deregisters(void **state)
{
    start_registered();
    stop(false);
    assert_sent("");

    start_over();
    leave_behind("a", CONTAINER);
    start();
    SUBMIT(.is_empty = true, .is_incomplete = true);
    assert_sent("AGENT h; ");
    stop(true);
    assert_sent(DEREGISTER "HOSTINFO GONE; ");
}

static void test_leaving_without_a_server_warns_if_there_may_be_leases(void **state)
{
    start_registered();
    net_a->socket_error = ECONNREFUSED;
    net_hang_up();
    run_thread();
    stop(true);
    assert_logged("server_failed; ");

    start_over();
    start();
    stop(true);
    assert_logged("");
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(test_an_instance_is_registered_renewed_and_removed),
        TEST(test_each_change_of_a_report_is_sent_at_once),
        TEST(test_a_starting_instance_reports_a_failure_only_to_replace_a_result),
        TEST(test_a_refusal_is_retried_and_logged_once_per_reason),
        TEST(test_an_instance_that_exceeds_a_request_is_not_sent),
        TEST(test_a_removal_is_repeated_unless_it_is_refused),
        TEST(test_a_refused_change_does_not_prevent_the_removal),
        TEST(test_a_ttl_check_comes_with_advice),
        TEST(test_a_crash_before_the_registration_is_made_up_for_once),
        TEST(test_a_crash_outlasts_an_outage_unless_the_instance_returns),
        TEST(test_a_leftover_is_removed_once_all_sources_are_listed),
        TEST(test_a_doubtful_leftover_waits_for_a_new_result),
        TEST(test_a_leftover_gets_no_second_start_allowance),
        TEST(test_a_container_without_its_engine_is_kept_while_it_listens),
        TEST(test_such_a_container_is_kept_for_five_minutes),
        TEST(test_silent_containers_do_not_hold_up_a_registration),
        TEST(test_a_lasting_failure_is_retried_with_backoff_and_logged_once),
        TEST(test_a_closed_connection_is_replaced_before_the_next_renewal),
        TEST(test_a_server_that_withholds_the_facts_is_left),
        TEST(test_a_reload_publishes_a_new_token_even_without_a_server),
        TEST(test_a_new_token_file_is_tried_after_a_refusal),
        TEST(test_nothing_is_sent_between_a_new_address_and_its_manifest),
        TEST(test_an_idle_agent_asks_only_a_server_on_its_host_for_news),
        TEST(test_a_server_that_shares_files_is_retried_without_backoff),
        TEST(test_only_leaving_deregisters),
        TEST(test_leaving_without_a_server_warns_if_there_may_be_leases),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
