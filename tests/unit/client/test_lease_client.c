/* Tests what a lease client sends, when it renews, and when it turns to another server, on a virtual network. */
#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "base/array.h"
#include "client/lease_client.h"
#include "tests/lib/fakes/client_network.h"

#define TIMEOUT_MS 15000
#define RENEW_MS   10000 /* for the default lease */

static struct {
    struct lease_client client;
    struct client_settings settings;
    struct lease leases[600];
    size_t n_leases, n_reports, n_outcomes;
    int prepare_rc;
    const char *prepare_error;
    struct err e;
} f;

static int prepare(struct lease_client *c, bool is_renewal, struct err *e)
{
    return f.prepare_rc != 0 ? err_set(e, f.prepare_rc, "%s", f.prepare_error) : 0;
}

static void encode_register(struct lease_client *c, struct lease *l, struct buf *requests)
{
    client_encode(requests, (const char *const[]){"REGISTER", l->service, l->id}, 3);
}

static size_t encode_reports(struct lease_client *c, struct lease *l, bool only_failures, struct buf *requests)
{
    for (size_t i = 0; i < f.n_reports; i++)
        client_encode(requests, (const char *const[]){only_failures ? "FAILURE" : "REPORT"}, 1);
    return f.n_reports;
}

static void on_outcome(struct lease_client *c, struct lease *l, enum lease_outcome outcome, const struct reply *reply)
{
    f.n_outcomes++;
}

static struct lease *add_lease(void)
{
    struct lease *l = &f.leases[f.n_leases++];
    *l = (struct lease){.service = "web", .holder = "h", .goal = LEASE_SERVED};
    snprintf(l->id, sizeof(l->id), "%zu", f.n_leases);
    list_push(&f.client.leases, &l->link);
    return l;
}

static int set_up(void **state)
{
    static const struct lease_callbacks callbacks = {.prepare = prepare,
                                                     .encode_register = encode_register,
                                                     .encode_reports = encode_reports,
                                                     .on_outcome = on_outcome};
    const struct client_options options = {.server = "a,b,c", .timeout_ms = TIMEOUT_MS, .interrupt_fd = -1};
    net_init();
    memset(&f, 0, sizeof(f));
    lease_client_init(&f.client, &callbacks, &f.settings, &options);
    return 0;
}

static int tear_down(void **state)
{
    client_close(&f.client.client);
    net_fini();
    return 0;
}

static bool is_connected(void)
{
    return f.client.client.fd >= 0;
}

static uint64_t due_in_ms(void)
{
    return f.client.due_ms - fake_now_ms;
}

/* What a user does after a change. The logs then show only this step. */
static int step(void)
{
    buf_reset(&net.requests);
    buf_reset(&net.attempts);
    int rc = lease_client_tend(&f.client, &f.e);
    if (rc == 0 && !is_connected())
        rc = lease_client_open(&f.client, &f.e);
    return rc != 0 ? rc : lease_client_sync(&f.client, &f.e);
}

static int step_when_due(void)
{
    fake_now_ms = MAX(fake_now_ms, f.client.due_ms);
    return step();
}

static struct lease *register_lease(void)
{
    struct lease *l = add_lease();
    assert_int_equal(step(), 0);
    buf_reset(&net.requests);
    buf_reset(&net.attempts);
    return l;
}

#define assert_sends(call, expected)                                                                                   \
    do {                                                                                                               \
        assert_int_equal(call, 0);                                                                                     \
        assert_log(&net.requests, expected);                                                                           \
    } while (0)

/* ── requests ── */

static void requests_name_the_holder(void **state)
{
    struct lease *l = register_lease();
    assert_sends(step_when_due(), "a: RENEW web 1 HOLDER h; ");
    l->goal = LEASE_DRAINED;
    assert_sends(step(), "a: DRAIN web 1 HOLDER h; ");
    l->goal = LEASE_SERVED;
    assert_sends(step(), "a: REGISTER web 1; ");
    l->goal = LEASE_CRASHED;
    assert_sends(step(), "a: DEREGISTER web 1 CRASHED HOLDER h; ");
}

static void failures_precede_the_renewal_and_each_reply_has_an_outcome(void **state)
{
    register_lease();
    f.n_reports = 2;
    f.n_outcomes = 0;
    assert_sends(step_when_due(), "a: FAILURE; a: FAILURE; a: RENEW web 1 HOLDER h; a: REPORT; a: REPORT; ");
    assert_int_equal(f.n_outcomes, 5);
}

static void removal_comes_after_registrations_and_drains(void **state)
{
    struct lease *removed = register_lease();
    struct lease *drained = register_lease();
    register_lease();
    removed->goal = LEASE_REMOVED;
    drained->goal = LEASE_DRAINED;
    net_reply("RENEW", "-NOLEASE no instance");
    assert_sends(step_when_due(), "a: DRAIN web 2 HOLDER h; a: RENEW web 3 HOLDER h; a: REGISTER web 3; "
                                  "a: DEREGISTER web 1 HOLDER h; ");
}

static void pipelines_are_long_but_within_the_limit(void **state)
{
    for (size_t i = 0; i < ARRAY_LEN(f.leases); i++)
        add_lease();
    assert_int_equal(step(), 0);
    assert_int_equal(f.n_outcomes, ARRAY_LEN(f.leases));
    assert_in_range(net.longest_pipeline, CLIENT_PIPELINE / 2, CLIENT_PIPELINE);

    f.n_outcomes = 0;
    net_reply("a: RENEW web 3 ", REPLY_CLOSE);
    assert_int_equal(step_when_due(), ERR_IO);
    assert_int_equal(f.n_outcomes, 2);
    assert_int_equal(f.client.client.server_index, 1);
}

/* ── time ── */

/* That is the reply to a heartbeat which has ended the drain of a former machine. */
static void plain_interval_schedules_the_next_heartbeat(void **state)
{
    register_lease();
    net_reply("HEARTBEAT", ":1");
    assert_int_equal(lease_client_tend(&f.client, &f.e), 0);
    assert_true(lease_client_next_ms(&f.client) == fake_now_ms + 1);
}

static void shortest_lease_sets_the_interval_from_the_start_of_the_round(void **state)
{
    assert_sends(step(), "");
    assert_true(f.client.due_ms == UINT64_MAX);
    net_a->reply_ms = 100;
    register_lease();
    assert_int_equal(due_in_ms(), RENEW_MS - 100);
    net.lease_s = 60;
    register_lease();
    assert_int_equal(due_in_ms(), RENEW_MS - 300); /* A heartbeat has preceded the round. */
    net.lease_s = 6;
    register_lease();
    assert_int_equal(due_in_ms(), 2000 - 100);
    fake_now_ms = f.client.due_ms - 100 - 1; /* The heartbeat takes 100 ms. */
    assert_sends(step(), "");
    assert_int_equal(step_when_due(), 0);
    assert_int_equal(due_in_ms(), 2000 - 100);
}

static void backoff_grows_but_stays_within_the_interval(void **state)
{
    net.lease_s = 3;
    register_lease();
    client_close(&f.client.client);
    lease_client_back_off(&f.client);
    assert_in_range(due_in_ms(), BACKOFF_MIN_MS / 2, BACKOFF_MIN_MS * 3 / 2);
    for (int i = 0; i < 7; i++)
        lease_client_back_off(&f.client);
    assert_int_equal(due_in_ms(), 1000);
}

static void failed_change_does_not_postpone_the_renewal(void **state)
{
    register_lease();
    lease_client_back_off(&f.client);
    assert_in_range(due_in_ms(), BACKOFF_MIN_MS / 2, BACKOFF_MIN_MS * 3 / 2);
    fake_now_ms = f.client.due_ms - 1;
    lease_client_back_off(&f.client);
    assert_int_equal(due_in_ms(), 1);
    fake_now_ms++;
    lease_client_back_off(&f.client);
    assert_in_range(due_in_ms(), 2 * BACKOFF_MIN_MS, 6 * BACKOFF_MIN_MS);
}

static void backoff_ends_with_a_renewal_unless_everything_is_refused(void **state)
{
    register_lease();
    lease_client_back_off(&f.client);
    register_lease();
    assert_int_not_equal(f.client.backoff.ms, 0);
    net_reply(" web ", "-NOPERM no");
    assert_int_equal(step_when_due(), 0);
    assert_sends(step(), "");
    assert_true(f.client.has_refusal);
    assert_int_not_equal(f.client.backoff.ms, 0);
    net_reply(" web 2", NULL);
    assert_int_equal(step_when_due(), 0);
    assert_int_equal(f.client.backoff.ms, 0);

    lease_client_back_off(&f.client);
    f.leases[0].goal = f.leases[1].goal = LEASE_IDLE;
    assert_sends(step_when_due(), "");
    assert_false(f.client.has_refusal);
    assert_int_equal(f.client.backoff.ms, 0);
}

/* Returns how long the client waits for a reply that does not come. */
static uint64_t patience_ms(void)
{
    fake_now_ms = MAX(fake_now_ms, f.client.due_ms);
    uint64_t start_ms = fake_now_ms;
    net_reply_once(" web ", REPLY_NEVER);
    assert_int_equal(step(), ERR_IO);
    return fake_now_ms - start_ms;
}

static void reply_is_awaited_for_one_interval_until_all_servers_have_missed_it(void **state)
{
    f.client.options.server = "a,b";
    register_lease();
    assert_int_equal(patience_ms(), RENEW_MS);
    assert_int_equal(patience_ms(), RENEW_MS);
    assert_int_equal(patience_ms(), TIMEOUT_MS);

    net_a->reply_ms = net_b->reply_ms = RENEW_MS / 2;
    assert_int_equal(step(), 0);
    net_a->reply_ms = net_b->reply_ms = 0;
    assert_sends(step(), ""); /* Only a renewal shows that the server is prompt. */
    assert_int_equal(patience_ms(), TIMEOUT_MS);
    assert_int_equal(patience_ms(), 2 * TIMEOUT_MS);

    net_a->reply_ms = net_b->reply_ms = RENEW_MS / 2 - 1;
    assert_int_equal(step(), 0);
    net_a->reply_ms = net_b->reply_ms = 0;
    assert_int_equal(patience_ms(), RENEW_MS);
    assert_int_equal(patience_ms(), RENEW_MS);
}

static void only_server_gets_the_whole_timeout_and_no_probe(void **state)
{
    f.client.options.server = "a";
    add_lease();
    assert_int_equal(step(), 0);
    assert_log(&net.attempts, "a ");
    assert_int_equal(patience_ms(), TIMEOUT_MS);
}

static void greeting_is_awaited_for_one_interval_too(void **state)
{
    register_lease();
    client_close(&f.client.client);
    f.client.renew_ms = 2000;
    net_reply("HELLO", REPLY_NEVER);
    assert_int_equal(step(), ERR_IO);
    assert_int_equal(fake_now_ms - NET_START_MS, 3 * 2000);
    assert_int_equal(step(), ERR_IO);
    assert_int_equal(fake_now_ms - NET_START_MS, 3 * 2000 + 3 * TIMEOUT_MS);
}

static void patience_grows_until_a_busy_server_completes_the_handshake(void **state)
{
    f.client.options.has_tls = true;
    add_lease();
    net_a->handshake_ms = net_b->handshake_ms = net_c->handshake_ms = 3 * TIMEOUT_MS;
    assert_int_equal(step(), ERR_IO);
    assert_int_equal(step(), ERR_IO);
    assert_int_equal(step(), 0);
    assert_int_equal(patience_ms(), RENEW_MS);
}

static void patience_does_not_grow_for_servers_that_are_off(void **state)
{
    f.client.options.has_tls = true;
    f.client.options.server = "a";
    net_a->connect_ms = NEVER;
    for (unsigned n = 1; n <= 5; n++) {
        assert_int_equal(step(), ERR_IO);
        assert_int_equal(fake_now_ms - NET_START_MS, n * TIMEOUT_MS);
    }
}

/* ── failover ── */

static void trouble_with_a_server_selects_the_next(void **state)
{
    static const struct {
        const char *reply, *text;
        int rc;
    } rows[] = {{"-NOAUTH revoked", "NOAUTH revoked", ERR_NOAUTH},
                {"+OK", "unexpected reply format; check that the client and server versions match", ERR_FORMAT},
                {"-UNAVAILABLE first", "UNAVAILABLE first", ERR_UNAVAILABLE}};
    add_lease();
    add_lease();
    net_reply("web 2", "-UNAVAILABLE second");
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        net_reply("web 1", rows[i].reply);
        assert_int_equal(step(), rows[i].rc);
        assert_string_equal(f.e.text, rows[i].text);
        assert_int_equal(lease_client_tend(&f.client, &f.e), 0);
        assert_false(is_connected());
        assert_int_equal(f.client.client.server_index, (i + 1) % 3);
    }
}

static void unavailable_server_is_kept_if_it_handles_something_or_is_alone(void **state)
{
    add_lease();
    add_lease();
    net_reply("web 2", "-UNAVAILABLE store");
    assert_int_equal(step(), ERR_UNAVAILABLE);
    assert_true(is_connected());
    net_reply("web 1", "-UNAVAILABLE store");
    f.client.options.server = "a";
    assert_int_equal(step(), ERR_UNAVAILABLE);
    assert_true(is_connected());
    f.client.options.server = "a,b";
    assert_int_equal(step(), ERR_UNAVAILABLE);
    assert_int_equal(lease_client_tend(&f.client, &f.e), 0);
    assert_false(is_connected());
}

static void server_is_kept_only_while_it_reports_an_outage(void **state)
{
    register_lease();
    net_reply("RENEW", "-UNAVAILABLE OUTAGE no etcd");
    for (int i = 0; i < 5; i++) {
        assert_int_equal(step_when_due(), ERR_UNAVAILABLE);
        assert_log(&net.requests, "a: RENEW web 1 HOLDER h; ");
        lease_client_back_off(&f.client);
    }
    net_reply("RENEW", ":30");
    assert_sends(step_when_due(), "a: RENEW web 1 HOLDER h; a: REGISTER web 1; ");
    net_reply("RENEW", "-UNAVAILABLE cut off");
    assert_int_equal(step_when_due(), ERR_UNAVAILABLE);
    assert_int_equal(lease_client_tend(&f.client, &f.e), 0);
    assert_false(is_connected());
}

/* Like the agent, the client renews every 2.5 s. */
static void register_at_overloaded_server(void)
{
    f.client.renew_ms = 2500;
    net_reply("a: HELLO", "%3\r\n+rollcall_protocol\r\n:1\r\n+fresh\r\n#t\r\n+overloaded\r\n#t");
    net_reply("a: HEARTBEAT h WITHLOAD", "*2\r\n:0\r\n#t");
    net_a->reply_ms = 2000;
    add_lease();
    assert_int_equal(lease_client_open(&f.client, &f.e), 0);
    net_a->reply_ms = 4000;
    assert_sends(step(), "a: REGISTER web 1; ");
    net_a->reply_ms = 0;
}

static void overloaded_server_gets_ten_seconds_until_it_has_caught_up(void **state)
{
    register_at_overloaded_server();
    net_a->reply_ms = 4000; /* for the heartbeat, and again for the renewal */
    assert_sends(step_when_due(), "a: RENEW web 1 HOLDER h; ");
    net_a->reply_ms = 0;
    net_reply("a: HEARTBEAT", "*2\r\n:0\r\n#f");
    assert_int_equal(patience_ms(), 2500);
}

static void slow_heartbeats_do_not_prolong_the_wait(void **state)
{
    register_at_overloaded_server();
    uint64_t served_ms = fake_now_ms;
    net_a->reply_ms = 6000;
    assert_int_equal(step_when_due(), ERR_IO);
    assert_int_equal(fake_now_ms - served_ms, 10000);
}

static void overloaded_server_may_be_unavailable_for_ten_seconds(void **state)
{
    register_at_overloaded_server();
    uint64_t served_ms = fake_now_ms;
    net_reply("a: RENEW", "-UNAVAILABLE stalled");
    net_reply("a: REGISTER", "-UNAVAILABLE stalled");
    while (step_when_due() != 0) {
        assert_in_range(fake_now_ms - served_ms, 0, 12500);
        lease_client_back_off(&f.client);
    }
    assert_log(&net.requests, "b: REGISTER web 1; ");
    assert_true(fake_now_ms - served_ms >= 10000);
}

static void lost_connection_is_reported_before_other_trouble(void **state)
{
    add_lease();
    add_lease();
    net_reply("web 1", "-NOAUTH revoked");
    net_reply("web 2", REPLY_CLOSE);
    assert_int_equal(step(), ERR_IO);
}

static void failed_preparation_sends_nothing_and_selects_the_next_server(void **state)
{
    register_lease()->goal = LEASE_REMOVED;
    add_lease();
    f.prepare_rc = ERR_UNAVAILABLE;
    f.prepare_error = LEASE_OUTAGE "starting";
    assert_int_equal(step(), ERR_UNAVAILABLE);
    lease_client_back_off(&f.client);
    assert_int_equal(step_when_due(), ERR_UNAVAILABLE);
    assert_log(&net.attempts, ""); /* All nodes are starting. */
    f.prepare_error = "UNAVAILABLE starting";
    assert_int_equal(step_when_due(), ERR_UNAVAILABLE);
    assert_log(&net.requests, "");
    assert_int_equal(f.client.client.server_index, 1);
}

static void server_is_chosen_once_after_each_loss(void **state)
{
    add_lease();
    assert_sends(step(), "a: REGISTER web 1; ");
    assert_log(&net.attempts, "a b c a ");
    client_close(&f.client.client);
    assert_sends(step(), "a: REGISTER web 1; ");
    assert_int_equal(due_in_ms(), RENEW_MS);

    client_failover(&f.client.client);
    net_reply("b: REGISTER", "-UNAVAILABLE store");
    assert_int_equal(step(), ERR_UNAVAILABLE);
    assert_log(&net.attempts, "b c b ");
    assert_sends(step(), "c: REGISTER web 1; ");
    assert_log(&net.attempts, "c ");
    client_failover(&f.client.client);
    assert_int_equal(step(), 0);
    assert_log(&net.attempts, "a b a ");
}

static void server_is_chosen_again_while_none_responds(void **state)
{
    net_a->socket_error = net_b->socket_error = net_c->socket_error = ECONNREFUSED;
    assert_int_equal(step(), ERR_IO);
    net_a->socket_error = net_b->socket_error = net_c->socket_error = 0;
    assert_int_equal(step(), 0);
    assert_log(&net.attempts, "a b c a ");
}

/* ── stopping ── */

#define DEREGISTER(server) server ": DEREGISTER web 1 HOLDER h; "

static void last_sync_tries_a_new_connection_to_each_server(void **state)
{
    register_lease()->goal = LEASE_REMOVED;
    net_reply("DEREGISTER", "-NOPERM no");
    assert_sends(lease_client_sync_now(&f.client, &f.e),
                 DEREGISTER("a") DEREGISTER("b") DEREGISTER("c") DEREGISTER("a"));
    assert_log(&net.attempts, "b c a ");

    client_close(&f.client.client);
    net_reply("DEREGISTER", REPLY_NEVER);
    assert_int_equal(lease_client_sync_now(&f.client, &f.e), ERR_IO);
    assert_log(&net.requests, DEREGISTER("a") DEREGISTER("b") DEREGISTER("c"));

    net_reply("b: DEREGISTER", NULL);
    assert_sends(lease_client_sync_now(&f.client, &f.e), DEREGISTER("a") DEREGISTER("b"));
}

static void last_sync_repeats_a_request_that_has_failed(void **state)
{
    register_lease()->goal = LEASE_REMOVED;
    net_reply_once("DEREGISTER", "-NOPERM no");
    assert_sends(step(), DEREGISTER("a"));
    assert_sends(lease_client_sync_now(&f.client, &f.e), DEREGISTER("a"));
}

static void last_sync_reconnects_to_the_only_server_unless_it_hangs(void **state)
{
    f.client.options.server = "a";
    register_lease()->goal = LEASE_REMOVED;
    net_reply_once("DEREGISTER", REPLY_CLOSE);
    assert_sends(lease_client_sync_now(&f.client, &f.e), DEREGISTER("a") DEREGISTER("a"));

    add_lease();
    net_reply_once("REGISTER", REPLY_NEVER);
    assert_int_equal(lease_client_sync_now(&f.client, &f.e), ERR_IO);
    net_a->socket_error = ECONNREFUSED;
    assert_int_equal(lease_client_sync_now(&f.client, &f.e), ERR_IO);
    assert_string_equal(f.e.text, "cannot reach rollcalld at a: Connection refused");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(requests_name_the_holder, set_up, tear_down),
        cmocka_unit_test_setup_teardown(failures_precede_the_renewal_and_each_reply_has_an_outcome, set_up, tear_down),
        cmocka_unit_test_setup_teardown(removal_comes_after_registrations_and_drains, set_up, tear_down),
        cmocka_unit_test_setup_teardown(pipelines_are_long_but_within_the_limit, set_up, tear_down),
        cmocka_unit_test_setup_teardown(plain_interval_schedules_the_next_heartbeat, set_up, tear_down),
        cmocka_unit_test_setup_teardown(shortest_lease_sets_the_interval_from_the_start_of_the_round, set_up,
                                        tear_down),
        cmocka_unit_test_setup_teardown(backoff_grows_but_stays_within_the_interval, set_up, tear_down),
        cmocka_unit_test_setup_teardown(failed_change_does_not_postpone_the_renewal, set_up, tear_down),
        cmocka_unit_test_setup_teardown(backoff_ends_with_a_renewal_unless_everything_is_refused, set_up, tear_down),
        cmocka_unit_test_setup_teardown(reply_is_awaited_for_one_interval_until_all_servers_have_missed_it, set_up,
                                        tear_down),
        cmocka_unit_test_setup_teardown(only_server_gets_the_whole_timeout_and_no_probe, set_up, tear_down),
        cmocka_unit_test_setup_teardown(greeting_is_awaited_for_one_interval_too, set_up, tear_down),
        cmocka_unit_test_setup_teardown(patience_grows_until_a_busy_server_completes_the_handshake, set_up, tear_down),
        cmocka_unit_test_setup_teardown(patience_does_not_grow_for_servers_that_are_off, set_up, tear_down),
        cmocka_unit_test_setup_teardown(trouble_with_a_server_selects_the_next, set_up, tear_down),
        cmocka_unit_test_setup_teardown(server_is_kept_only_while_it_reports_an_outage, set_up, tear_down),
        cmocka_unit_test_setup_teardown(unavailable_server_is_kept_if_it_handles_something_or_is_alone, set_up,
                                        tear_down),
        cmocka_unit_test_setup_teardown(overloaded_server_gets_ten_seconds_until_it_has_caught_up, set_up, tear_down),
        cmocka_unit_test_setup_teardown(slow_heartbeats_do_not_prolong_the_wait, set_up, tear_down),
        cmocka_unit_test_setup_teardown(overloaded_server_may_be_unavailable_for_ten_seconds, set_up, tear_down),
        cmocka_unit_test_setup_teardown(lost_connection_is_reported_before_other_trouble, set_up, tear_down),
        cmocka_unit_test_setup_teardown(failed_preparation_sends_nothing_and_selects_the_next_server, set_up,
                                        tear_down),
        cmocka_unit_test_setup_teardown(server_is_chosen_once_after_each_loss, set_up, tear_down),
        cmocka_unit_test_setup_teardown(server_is_chosen_again_while_none_responds, set_up, tear_down),
        cmocka_unit_test_setup_teardown(last_sync_tries_a_new_connection_to_each_server, set_up, tear_down),
        cmocka_unit_test_setup_teardown(last_sync_repeats_a_request_that_has_failed, set_up, tear_down),
        cmocka_unit_test_setup_teardown(last_sync_reconnects_to_the_only_server_unless_it_hangs, set_up, tear_down),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
