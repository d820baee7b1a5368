/* Tests what `run` and `register --keep` retry, print and report to systemd, on a virtual network. */
#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include <cmocka.h>

#include "base/array.h"
#include "cli/register/keepalive.h"
#include "tests/lib/c/capture.h"
#include "tests/lib/fakes/client_network.h"

#define REGISTER   "a: REGISTER web x 80 HOLDER h; "
#define RENEW      "a: RENEW web x HOLDER h; "
#define DEREGISTER "a: DEREGISTER web x HOLDER h; "
#define REFUSED    "Connection refused"

static struct {
    struct keepalive keepalive;
    struct cli cli;
    struct registration registration;
    struct own_address own_address;
    FILE *messages;
    char printed[256];
    int systemd_fd;
} f;

/* ── helpers ── */

static void restart(void)
{
    client_close(&f.keepalive.client.client);
    keepalive_init(&f.keepalive, &f.cli, &f.registration, f.messages);
}

/* Returns the socket to which sd_notify_send writes. */
static int listen_as_systemd(void)
{
    struct sockaddr_un at = {.sun_family = AF_UNIX};
    char name[64];
    int len = snprintf(name, sizeof(name), "@rollcall-keepalive-%d", (int)getpid());
    memcpy(at.sun_path + 1, name + 1, (size_t)len - 1);
    int fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_NONBLOCK, 0);
    assert_int_equal(bind(fd, (struct sockaddr *)&at, offsetof(struct sockaddr_un, sun_path) + (size_t)len), 0);
    setenv("NOTIFY_SOCKET", name, 1);
    return fd;
}

static int set_up(void **state)
{
    net_init();
    memset(&f, 0, sizeof(f));
    f.cli.client = (struct client_options){.server = "a", .timeout_ms = 5000, .interrupt_fd = -1};
    f.registration = (struct registration){.service = "web", .address = "x", .port = "80", .holder = "h"};
    f.systemd_fd = listen_as_systemd();
    f.messages = fmemopen(f.printed, sizeof(f.printed), "w");
    keepalive_init(&f.keepalive, &f.cli, &f.registration, f.messages);
    return 0;
}

static int tear_down(void **state)
{
    client_close(&f.keepalive.client.client);
    fclose(f.messages);
    close(f.systemd_fd);
    net_fini();
    return 0;
}

static uint64_t due_in_ms(void)
{
    return f.keepalive.client.due_ms - fake_now_ms;
}

/* An empty `part` means that the text must be empty. */
static void assert_mentions(const char *text, const char *part)
{
    if (part[0] == '\0')
        assert_string_equal(text, "");
    else if (strstr(text, part) == NULL)
        fail_msg("no \"%s\" in \"%s\"", part, text);
}

static void assert_next_status(const char *part)
{
    char status[512] = "";
    (void)recv(f.systemd_fd, status, sizeof(status) - 1, 0);
    assert_mentions(status, part);
}

/* Takes the next step when it is due, and checks what it sends and which error it prints. */
static void assert_step(int status, const char *requests, const char *error)
{
    fake_now_ms = MAX(fake_now_ms, f.keepalive.client.due_ms);
    capture_begin();
    int actual = keepalive_step(&f.keepalive);
    assert_mentions(capture_end(), error);
    assert_int_equal(actual, status);
    assert_log(&net.requests, requests);
}

static void assert_end(int status, const char *error)
{
    capture_begin();
    int actual = keepalive_end(&f.keepalive, false);
    assert_mentions(capture_end(), error);
    assert_int_equal(actual, status);
}

/* ── registering and renewing ── */

static void each_registration_is_announced_and_a_renewal_is_not(void **state)
{
    assert_step(CLI_OK, REGISTER, "");
    assert_next_status("STATUS=Registered");
    assert_step(CLI_OK, RENEW, "");
    net_reply("RENEW", "-NOLEASE no instance");
    net.lease_s = 1;
    assert_step(CLI_OK, RENEW REGISTER, "");
    net.lease_s = 0;
    assert_step(CLI_OK, RENEW REGISTER, "");
    assert_string_equal(f.printed, "registered web x, lease 30s\nregistered again: web x, lease 1s\n"
                                   "registered again: web x, permanent\n");
}

static void json_names_the_event(void **state)
{
    f.cli.is_json = true;
    assert_step(CLI_OK, REGISTER, "");
    assert_string_equal(f.printed,
                        "{\"event\":\"registered\",\"service\":\"web\",\"id\":\"x\",\"lease_s\":30,\"revision\":7}\n");
}

static void hidden_service_is_warned_about_once(void **state)
{
    f.registration.service = "w.b";
    assert_step(CLI_OK, "a: REGISTER w.b x 80 HOLDER h; ", "w.b");
    client_close(&f.keepalive.client.client);
    assert_step(CLI_OK, "a: REGISTER w.b x 80 HOLDER h; ", "");
}

static void holder_has_a_default(void **state)
{
    f.registration.holder = NULL;
    restart();
    assert_string_not_equal(f.keepalive.lease.holder, "");
}

static void holder_option_has_a_limit(void **state)
{
    static const struct cli_command command = {.name = "run", .usage = "..."};
    static const struct arg_row row = {REGISTRATION_KEY(ATTRIBUTE_HOLDER), 0, "holder", "NAME", ""};
    char holder[HOLDER_MAX + 2] = "";
    f.cli.command = &command;
    memset(holder, 'h', HOLDER_MAX);
    assert_int_equal(registration_option(&f.cli, &f.registration, &row, holder), CLI_OK);
    restart();
    assert_string_equal(f.keepalive.lease.holder, holder);
    holder[HOLDER_MAX] = 'h';
    assert_int_equal(registration_option(&f.cli, &f.registration, &row, holder), CLI_USAGE);
}

static void renew_timeout_shortens_the_interval(void **state)
{
    registration_add_renew_timeout(&f.registration);
    restart();
    assert_step(CLI_OK, "a: REGISTER web x 80 RENEW_TIMEOUT " RENEW_TIMEOUT_DEFAULT " HOLDER h; ", "");
    assert_int_equal(due_in_ms(), atoi(RENEW_TIMEOUT_DEFAULT) * 1000 / 4);
}

static void restart_of_the_server_is_no_error(void **state)
{
    assert_step(CLI_OK, REGISTER, "");
    net_reply("RENEW", REPLY_CLOSE);
    assert_step(CLI_OK, RENEW REGISTER, "");
}

static void failure_is_printed_once_until_a_registration_succeeds(void **state)
{
    net_a->socket_error = ECONNREFUSED;
    assert_step(CLI_OK, "", REFUSED);
    assert_in_range(due_in_ms(), BACKOFF_MIN_MS / 2, BACKOFF_MIN_MS * 3 / 2);
    fake_now_ms = f.keepalive.client.due_ms - 1;
    assert_int_equal(keepalive_step(&f.keepalive), CLI_OK);
    assert_log(&net.attempts, "a ");
    assert_step(CLI_OK, "", "");
    net_a->socket_error = 0;
    assert_step(CLI_OK, REGISTER, "");
    net_a->socket_error = ECONNREFUSED;
    net_reply("RENEW", REPLY_CLOSE);
    assert_step(CLI_OK, RENEW, REFUSED);
    assert_next_status("STATUS=NOT REGISTERED");
    assert_next_status("STATUS=Registered");
    assert_next_status("STATUS=NOT RENEWED");
    assert_next_status("");
}

static void temporary_refusal_is_retried_on_the_same_connection(void **state)
{
    static const char *const replies[] = {"-LIMIT x", "-QUOTA x", "-BLOCKED x", "-UNAVAILABLE x"};
    for (size_t i = 0; i < ARRAY_LEN(replies); i++) {
        net_reply_once("REGISTER", replies[i]);
        assert_step(CLI_OK, REGISTER, replies[i] + 1);
    }
    assert_step(CLI_OK, REGISTER, "");
    assert_log(&net.attempts, "a ");
}

static void other_errors_are_fatal_before_the_first_registration(void **state)
{
    net_reply("REGISTER", "-NOPERM no");
    assert_step(CLI_REFUSED, REGISTER, "NOPERM no");
    restart();
    net_reply("REGISTER", "-NOAUTH no");
    assert_step(CLI_REFUSED, REGISTER, "NOAUTH no");
}

static void run_gives_up_only_an_invalid_registration(void **state)
{
    f.keepalive.retries_all_errors = true;
    net_reply("REGISTER", "-NOPERM no");
    assert_step(CLI_OK, REGISTER, "NOPERM no");
    net_reply("REGISTER", "-BADARG no");
    assert_step(CLI_REFUSED, REGISTER, "BADARG no");
}

static void later_errors_are_retried_on_a_new_connection(void **state)
{
    assert_step(CLI_OK, REGISTER, "");
    net_reply("RENEW", "-NOAUTH no");
    assert_step(CLI_OK, RENEW, "NOAUTH no");
    net_reply_once("REGISTER", "-BADARG no");
    assert_step(CLI_OK, REGISTER, "BADARG no");
    assert_step(CLI_OK, REGISTER, "");
    assert_log(&net.attempts, "a a a ");
}

static void superseded_client_keeps_asking_while_it_is_connected(void **state)
{
    assert_step(CLI_OK, REGISTER, "");
    net_reply("RENEW", "-BLOCKED other");
    assert_step(CLI_OK, RENEW, "BLOCKED other");
    assert_in_range(due_in_ms(), BACKOFF_MIN_MS / 2, BACKOFF_MIN_MS * 3 / 2);
    for (int i = 0; i < 7; i++)
        assert_step(CLI_OK, RENEW, "");
    assert_true(due_in_ms() < BACKOFF_MAX_MS / 2);

    net_reply_once("RENEW", "-NOAUTH no");
    assert_step(CLI_OK, RENEW, "NOAUTH no");
    assert_true(due_in_ms() >= BACKOFF_MAX_MS / 2);
    net_reply("RENEW", "-NOLEASE no instance");
    net_reply("REGISTER", "-LIMIT full");
    assert_step(CLI_OK, RENEW REGISTER, "LIMIT full");
    assert_true(due_in_ms() >= BACKOFF_MAX_MS / 2);
}

static void new_address_replaces_the_instance(void **state)
{
    f.keepalive.own_address = &f.own_address;
    f.registration.address = f.own_address.text;
    assert_step(CLI_OK, "a: REGISTER web 192.0.2.100 80 HOLDER h; ", "");
    assert_step(CLI_OK, "a: RENEW web 192.0.2.100 HOLDER h; ", "");
    net_a->local_address = "192.0.2.200";
    net_reply_once("DEREGISTER", "-NOPERM no");
    assert_step(CLI_OK, "a: REGISTER web 192.0.2.200 80 HOLDER h; a: DEREGISTER web 192.0.2.100; ", "");
    assert_step(CLI_OK, "a: RENEW web 192.0.2.200 HOLDER h; ", "");
    assert_end(CLI_OK, "");
    assert_log(&net.requests, "a: DEREGISTER web 192.0.2.200 HOLDER h; ");
}

/* ── stopping ── */

static void drain_reports_when_it_is_safe_to_stop_and_ends_the_renewals(void **state)
{
    assert_step(CLI_OK, REGISTER, "");
    assert_step(CLI_OK, RENEW, "");
    net_reply("DRAIN", ":0");
    keepalive_drain(&f.keepalive);
    assert_int_equal(f.keepalive.safe_ms, 0);
    assert_log(&net.requests, "a: DRAIN web x HOLDER h; ");
    net_reply("DRAIN", ":1");
    keepalive_drain(&f.keepalive);
    assert_int_equal(f.keepalive.safe_ms, fake_now_ms + 1000);
    assert_true(f.keepalive.client.due_ms == UINT64_MAX);
}

static void end_deregisters_and_disconnects(void **state)
{
    assert_int_equal(keepalive_end(&f.keepalive, true), CLI_OK);
    assert_log(&net.attempts, "");
    restart();
    assert_step(CLI_OK, REGISTER, "");
    net_reply_once("DEREGISTER", "-NOPERM no");
    assert_end(CLI_OK, "");
    assert_log(&net.requests, DEREGISTER DEREGISTER);
    assert_int_equal(net.n_sockets, 0);
    restart();
    assert_step(CLI_OK, REGISTER, "");
    assert_int_equal(keepalive_end(&f.keepalive, true), CLI_OK);
    assert_log(&net.requests, "a: DEREGISTER web x CRASHED HOLDER h; ");
}

static void each_failure_to_stop_prints_its_own_reason(void **state)
{
    assert_step(CLI_OK, REGISTER, "");
    net_reply(" web x", "-NOPERM no");
    capture_begin();
    keepalive_drain(&f.keepalive);
    assert_mentions(capture_end(), "NOPERM no");
    assert_end(CLI_REFUSED, "NOPERM no");
    net_a->connect_ms = NEVER;
    assert_end(CLI_UNREACHABLE, "timed out");
    assert_int_equal(fake_now_ms - NET_START_MS, LEASE_EXIT_TIMEOUT_MS);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(each_registration_is_announced_and_a_renewal_is_not, set_up, tear_down),
        cmocka_unit_test_setup_teardown(json_names_the_event, set_up, tear_down),
        cmocka_unit_test_setup_teardown(hidden_service_is_warned_about_once, set_up, tear_down),
        cmocka_unit_test_setup_teardown(holder_has_a_default, set_up, tear_down),
        cmocka_unit_test_setup_teardown(holder_option_has_a_limit, set_up, tear_down),
        cmocka_unit_test_setup_teardown(renew_timeout_shortens_the_interval, set_up, tear_down),
        cmocka_unit_test_setup_teardown(restart_of_the_server_is_no_error, set_up, tear_down),
        cmocka_unit_test_setup_teardown(failure_is_printed_once_until_a_registration_succeeds, set_up, tear_down),
        cmocka_unit_test_setup_teardown(temporary_refusal_is_retried_on_the_same_connection, set_up, tear_down),
        cmocka_unit_test_setup_teardown(other_errors_are_fatal_before_the_first_registration, set_up, tear_down),
        cmocka_unit_test_setup_teardown(run_gives_up_only_an_invalid_registration, set_up, tear_down),
        cmocka_unit_test_setup_teardown(later_errors_are_retried_on_a_new_connection, set_up, tear_down),
        cmocka_unit_test_setup_teardown(superseded_client_keeps_asking_while_it_is_connected, set_up, tear_down),
        cmocka_unit_test_setup_teardown(new_address_replaces_the_instance, set_up, tear_down),
        cmocka_unit_test_setup_teardown(drain_reports_when_it_is_safe_to_stop_and_ends_the_renewals, set_up, tear_down),
        cmocka_unit_test_setup_teardown(end_deregisters_and_disconnects, set_up, tear_down),
        cmocka_unit_test_setup_teardown(each_failure_to_stop_prints_its_own_reason, set_up, tear_down),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
