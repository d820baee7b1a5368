/* Tests which server a client connects to, how long it waits, and what it reports, on a virtual network. */
#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include <cmocka.h>

#include "base/array.h"
#include "client/client.h"
#include "client/server_info.h"
#include "tests/lib/fakes/client_network.h"

static struct client_options options;
static struct client client;
static struct err e;

static int set_up(void **state)
{
    net_init();
    options = (struct client_options){.server = "a,b,c", .timeout_ms = 3000, .interrupt_fd = -1};
    client_init(&client, &options);
    return 0;
}

static int tear_down(void **state)
{
    client_close(&client);
    net_fini();
    return 0;
}

static void assert_opens(char server, uint64_t after_ms)
{
    uint64_t start_ms = fake_now_ms;
    client.server_index = 0;
    assert_int_equal(client_open(&client, &e), 0);
    assert_int_equal(client.server_index, server - 'a');
    assert_int_equal(fake_now_ms - start_ms, after_ms);
    assert_int_equal(net.n_sockets, 1);
}

static void assert_open_fails(int rc, const char *text, uint64_t after_ms)
{
    uint64_t start_ms = fake_now_ms;
    client.server_index = 0;
    assert_int_equal(client_open(&client, &e), rc);
    assert_string_equal(e.text, text);
    assert_int_equal(fake_now_ms - start_ms, after_ms);
    assert_int_equal(net.n_sockets, 0);
}

static int ping(void)
{
    struct reply reply;
    int rc = client_call(&client, (const char *const[]){"PING"}, 1, &reply, &e);
    if (rc == 0)
        reply_fini(&reply);
    return rc;
}

/* ── connecting ── */

static void first_server_that_accepts_is_the_only_one_tried(void **state)
{
    static const int results[] = {0, EINPROGRESS, EINTR};
    for (size_t i = 0; i < ARRAY_LEN(results); i++) {
        net_a->connect_errno = results[i];
        assert_opens('a', 0);
        assert_log(&net.attempts, "a ");
    }
    assert_int_equal(net.n_undelayed, 3);
}

static void failure_starts_the_next_attempt_at_once(void **state)
{
    net_a->connect_errno = ENETUNREACH;
    net_b->connect_ms = 20;
    net_b->socket_error = ECONNREFUSED;
    assert_opens('c', 20);
    net_c->socket_error = ECONNREFUSED;
    assert_open_fails(ERR_IO, "cannot reach rollcalld at a,b,c: Connection refused", 20);
    net_c->connect_errno = ENETUNREACH;
    assert_open_fails(ERR_IO, "cannot reach rollcalld at a,b,c: Network is unreachable", 20);
}

static void attempts_start_at_the_current_server_and_wrap_around(void **state)
{
    client.server_index = 2;
    net_c->socket_error = net_a->socket_error = ECONNREFUSED;
    assert_int_equal(client_open(&client, &e), 0);
    assert_log(&net.attempts, "c a b ");
}

static void silent_server_gets_its_share_and_the_last_gets_the_whole_timeout(void **state)
{
    net_a->connect_ms = NEVER;
    assert_opens('b', 1000);
    net_b->connect_ms = NEVER;
    assert_opens('c', 2000);
    net_c->connect_ms = NEVER;
    assert_open_fails(ERR_IO, "cannot reach rollcalld at a,b,c: timed out", 5000);
}

static void slow_server_may_still_win(void **state)
{
    net_a->connect_ms = 1500;
    net_b->connect_ms = 500;
    assert_opens('a', 1500);
    net_b->connect_ms = 0;
    net_b->socket_error = net_c->socket_error = ECONNREFUSED;
    assert_opens('a', 1500);
    net_a->socket_error = ECONNREFUSED;
    assert_open_fails(ERR_IO, "cannot reach rollcalld at a,b,c: Connection refused", 1500);
}

static void each_address_of_a_host_is_tried(void **state)
{
    options.server = "abcd";
    net_a->connect_errno = ENETUNREACH;
    net_b->socket_error = ECONNREFUSED;
    assert_opens('a', 0);
    assert_log(&net.attempts, "a b c ");
    options.server = "c";
    net.socket_errno = EMFILE;
    assert_open_fails(ERR_IO, "cannot reach rollcalld at c: Too many open files", 0);
}

static void invalid_address_ends_the_attempts(void **state)
{
    static const char *const lists[] = {"http://a,b", "redis://a:1,b", ":1,b", ",b", "[a,b", "unix:,b"};
    for (size_t i = 0; i < ARRAY_LEN(lists); i++) {
        options.server = lists[i];
        assert_int_equal(client_open(&client, &e), ERR_BADARG);
        assert_log(&net.attempts, "");
    }
    options.server = "http://a";
    assert_open_fails(ERR_BADARG, "invalid server address \"http://a\": expected host:port, [v6]:port or unix:/path",
                      0);
    options.server = "unknown,b";
    assert_opens('b', 0);
}

static void servers_are_compared_by_host_and_port(void **state)
{
    assert_true(client_servers_are_among("B:5380,unix:/c", "a,b,/c"));
    assert_false(client_servers_are_among("a,b:1", "a,b"));
    assert_false(client_servers_are_among("a", "b"));
    assert_false(client_servers_are_among("http://a", "a,http://a"));
    assert_false(client_servers_are_among("a", "http://a"));
}

static void plain_connection_has_a_timeout(void **state)
{
    net_a->socket_error = ECONNREFUSED;
    net_b->connect_ms = 499;
    int fd = client_connect("ab", "80", 500, &e);
    assert_true(fd >= 0);
    close(fd);
    net_b->connect_ms = 501;
    assert_int_equal(client_connect("b", "80", 500, &e), ERR_IO);
    assert_string_equal(e.text, "timed out");
    assert_int_equal(client_connect("a", "80", 500, &e), ERR_IO);
    assert_int_equal(client_connect("unknown", "80", 500, &e), ERR_IO);
}

/* ── TLS ── */

static void handshake_is_part_of_the_attempt(void **state)
{
    options.has_tls = true;
    net_a->handshake_ms = NEVER;
    net_b->handshake_ms = 30;
    assert_opens('b', 1030);
    assert_int_equal(net.n_sessions, 1);
    net_b->handshake_writes = true;
    assert_opens('b', 1030);
    net_b->handshake_rc = ERR_MORE;
    assert_opens('c', 1030);
    options.server = "/a";
    assert_opens('a', 0);
    assert_int_equal(net.n_sessions, 0);
}

static void note_about_tls_follows_only_a_failed_handshake(void **state)
{
    options.server = "a,b";
    options.has_tls = true;
    net_a->handshake_rc = net_b->handshake_rc = ERR_IO;
    assert_open_fails(ERR_IO, "cannot reach rollcalld at a,b: handshake failed", 0);
    options.tls_note = "note";
    net_b->socket_error = ECONNREFUSED;
    assert_open_fails(ERR_IO, "cannot reach rollcalld at a,b: Connection refused; note", 0);
    assert_int_equal(net.n_sessions, 0);
    net_a->socket_error = ECONNREFUSED;
    assert_open_fails(ERR_IO, "cannot reach rollcalld at a,b: Connection refused", 0);
    net_b->socket_error = 0;
    net_b->handshake_rc = 1;
    assert_opens('b', 0);
    net.tls_open_rc = ERR_NOMEM;
    assert_open_fails(ERR_IO, "cannot reach rollcalld at a,b: out of memory", 0);
}

/* ── waiting ── */

static void timeout_resets_the_connection_and_selects_the_next_server(void **state)
{
    net_a->stall_ms = 100;
    net_a->reply_ms = 3000;
    assert_opens('a', 3100);
    assert_opens('a', 3100);
    assert_int_equal(net.n_resets, 0);
    net_a->reply_ms = 3001;
    assert_int_equal(ping(), ERR_IO);
    assert_string_equal(e.text, "rollcalld at a: timed out");
    assert_int_equal(net.n_resets, 1);
    assert_int_equal(client.server_index, 1);
}

static void interrupt_leaves_a_grace_period(void **state)
{
    options.interrupt_fd = NET_INTERRUPT_FD;
    assert_opens('a', 0);
    net.interrupt_ms = fake_now_ms + 100;
    net_a->reply_ms = 200;
    assert_int_equal(ping(), 0);
    net_a->reply_ms = NEVER;
    assert_int_equal(ping(), ERR_IO);
    assert_int_equal(fake_now_ms - NET_START_MS, 200 + CLIENT_INTERRUPT_MS);
}

static void only_a_signal_restarts_poll(void **state)
{
    assert_opens('a', 0);
    net_a->reply_ms = 10;
    net.poll_errno = EINTR;
    assert_int_equal(ping(), 0);
    net.poll_errno = EINVAL;
    assert_int_equal(ping(), ERR_IO);
    assert_string_equal(e.text, "rollcalld at a: Invalid argument");
}

static uint64_t run_task(void *log)
{
    buf_printf(log, "%d ", (int)(fake_now_ms - NET_START_MS));
    if (net.task_ms <= fake_now_ms)
        net.task_ms = UINT64_MAX;
    return fake_now_ms + 400;
}

static void task_runs_while_a_request_waits(void **state)
{
    struct buf log = {0};
    const struct client_task task = {.run = run_task, .arg = &log, .fd = NET_TASK_FD};
    assert_opens('a', 0);
    options.task = &task;
    net.task_ms = fake_now_ms + 500;
    net_a->reply_ms = 1000;
    assert_int_equal(ping(), 0);
    assert_log(&log, "0 400 500 900 ");
    buf_fini(&log);
}

static uint64_t run_overdue_task(void *n_runs_left)
{
    return --*(int *)n_runs_left > 0 ? fake_now_ms - 1 : UINT64_MAX;
}

static void overdue_task_runs_at_once(void **state)
{
    int n_runs_left = 3;
    const struct client_task task = {.run = run_overdue_task, .arg = &n_runs_left, .fd = -1};
    options.task = &task;
    net_a->connect_ms = 10;
    assert_opens('a', 10);
    assert_int_equal(n_runs_left, 0);
}

static void stream_has_no_timeout(void **state)
{
    struct buf request = {0};
    struct reply frame;
    assert_opens('a', 0);
    net_a->reply_ms = NEVER;
    client_encode(&request, (const char *const[]){"WATCH"}, 1);
    assert_int_equal(client_send(&client, &request, &e), 0);
    assert_int_equal(client_receive_frame(&client, &frame, &e), 0);
    buf_fini(&request);
}

/* ── requests ── */

static void timeout_on_an_unusual_port_gets_a_hint(void **state)
{
    net_a->reply_ms = NEVER;
    options.server = "a";
    assert_open_fails(ERR_IO, "rollcalld at a: timed out", 3000);
    options.server = "a:53";
    assert_open_fails(ERR_IO, "rollcalld at a:53: timed out; check that this is the registration port (default: 5380)",
                      3000);
}

static void empty_token_file_is_an_error(void **state)
{
    options.password_file = "/dev/null";
    assert_open_fails(ERR_BADARG, "cannot read the token file /dev/null: its first line is empty", 0);
}

static void refusal_says_why_no_token_was_sent(void **state)
{
    struct reply reply;
    options.token_note = "why";
    assert_opens('a', 0);
    net_reply("PING", "-NOPERM no");
    assert_int_equal(client_call(&client, (const char *const[]){"PING"}, 1, &reply, &e), 0);
    assert_string_equal(reply.text, "NOPERM no (why)");
    assert_int_equal(reply.len, strlen(reply.text));
    reply_fini(&reply);
}

static void info_is_read_or_its_failure_is_classified(void **state)
{
    static const struct {
        const char *reply, *text;
        int rc;
    } rows[] = {{"-NOAUTH no token", "NOAUTH no token", ERR_NOAUTH},
                {"-NOPERM no", "NOPERM no", ERR_UNAVAILABLE},
                {":1", "invalid reply to INFO: expected a string", ERR_FORMAT},
                {REPLY_NEVER, "rollcalld at a: timed out", ERR_IO}};
    struct server_info info = {.instances = 0};
    assert_opens('a', 0);
    net_reply("INFO", "$27\r\nregistry_id:r\r\ninstances:12");
    assert_int_equal(server_info_read(&client, &info, &e), 0);
    assert_string_equal(info.registry_id, "r");
    assert_int_equal(info.instances, 12);
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        net_reply("INFO", rows[i].reply);
        assert_int_equal(server_info_read(&client, &info, &e), rows[i].rc);
        assert_string_equal(e.text, rows[i].text);
    }
}

/* ── choosing a server ── */

static char choose(size_t avoided)
{
    client.server_index = 'd' - 'a';
    client_choose_server(&client, avoided);
    return (char)('a' + client.server_index);
}

static void server_on_this_host_is_preferred(void **state)
{
    net_c->address = net_c->local_address = "2001:db8::1";
    assert_int_equal(choose(SIZE_MAX), 'c');
    net_c->address = "2001:db8::2";
    assert_int_equal(choose(SIZE_MAX), 'a');
    net_b->address = net_c->address = "127.0.0.2";
    assert_int_equal(choose(SIZE_MAX), 'b');
    assert_int_equal(choose(1), 'c');
    options.server = "a,/d,c";
    assert_int_equal(choose(SIZE_MAX), 'b');
}

static void server_that_does_not_accept_at_once_is_not_chosen(void **state)
{
    options.server = "a,http://b,c";
    net_a->connect_ms = NEVER;
    assert_int_equal(choose(SIZE_MAX), 'c');
    assert_int_equal(fake_now_ms - NET_START_MS, 100);
    assert_int_equal(choose(2), 'd');
}

/* Returns the servers that any of 60 hosts chooses. The hosts reach c from another address if `is_c_apart`. */
static const char *chosen_servers(bool is_c_apart)
{
    static char chosen[4], local[16];
    strcpy(chosen, "---");
    net_a->local_address = net_b->local_address = local;
    net_c->local_address = is_c_apart ? "10.1.0.1" : local;
    for (int host = 1; host <= 60; host++) {
        snprintf(local, sizeof(local), "10.0.0.%d", host);
        char server = choose(SIZE_MAX);
        assert_int_equal(choose(SIZE_MAX), server);
        chosen[server - 'a'] = server;
    }
    return chosen;
}

static void hosts_spread_over_the_servers_that_are_as_near_as_the_first(void **state)
{
    net_a->round_trip_us = 20000;
    net_b->round_trip_us = 100;
    net_c->round_trip_us = 25000;
    assert_string_equal(chosen_servers(false), "abc");
    assert_string_equal(chosen_servers(true), "ab-");
    net_b->round_trip_us = 25001;
    assert_string_equal(chosen_servers(false), "a-c");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(first_server_that_accepts_is_the_only_one_tried, set_up, tear_down),
        cmocka_unit_test_setup_teardown(failure_starts_the_next_attempt_at_once, set_up, tear_down),
        cmocka_unit_test_setup_teardown(attempts_start_at_the_current_server_and_wrap_around, set_up, tear_down),
        cmocka_unit_test_setup_teardown(silent_server_gets_its_share_and_the_last_gets_the_whole_timeout, set_up,
                                        tear_down),
        cmocka_unit_test_setup_teardown(slow_server_may_still_win, set_up, tear_down),
        cmocka_unit_test_setup_teardown(each_address_of_a_host_is_tried, set_up, tear_down),
        cmocka_unit_test_setup_teardown(invalid_address_ends_the_attempts, set_up, tear_down),
        cmocka_unit_test_setup_teardown(servers_are_compared_by_host_and_port, set_up, tear_down),
        cmocka_unit_test_setup_teardown(plain_connection_has_a_timeout, set_up, tear_down),
        cmocka_unit_test_setup_teardown(handshake_is_part_of_the_attempt, set_up, tear_down),
        cmocka_unit_test_setup_teardown(note_about_tls_follows_only_a_failed_handshake, set_up, tear_down),
        cmocka_unit_test_setup_teardown(timeout_resets_the_connection_and_selects_the_next_server, set_up, tear_down),
        cmocka_unit_test_setup_teardown(interrupt_leaves_a_grace_period, set_up, tear_down),
        cmocka_unit_test_setup_teardown(only_a_signal_restarts_poll, set_up, tear_down),
        cmocka_unit_test_setup_teardown(task_runs_while_a_request_waits, set_up, tear_down),
        cmocka_unit_test_setup_teardown(overdue_task_runs_at_once, set_up, tear_down),
        cmocka_unit_test_setup_teardown(stream_has_no_timeout, set_up, tear_down),
        cmocka_unit_test_setup_teardown(timeout_on_an_unusual_port_gets_a_hint, set_up, tear_down),
        cmocka_unit_test_setup_teardown(empty_token_file_is_an_error, set_up, tear_down),
        cmocka_unit_test_setup_teardown(refusal_says_why_no_token_was_sent, set_up, tear_down),
        cmocka_unit_test_setup_teardown(info_is_read_or_its_failure_is_classified, set_up, tear_down),
        cmocka_unit_test_setup_teardown(server_on_this_host_is_preferred, set_up, tear_down),
        cmocka_unit_test_setup_teardown(server_that_does_not_accept_at_once_is_not_chosen, set_up, tear_down),
        cmocka_unit_test_setup_teardown(hosts_spread_over_the_servers_that_are_as_near_as_the_first, set_up, tear_down),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
