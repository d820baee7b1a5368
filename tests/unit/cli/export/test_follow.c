/* Tests when `rollcall export --watch` connects, polls and writes, on virtual time. The server, the file and the loader
 * are fakes. They log each action with its time in milliseconds, so an expectation reads as a timeline. */
#include <poll.h>
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "base/array.h"
#include "base/minmax.h"
#include "cli/export/export.h"
#include "cli/virtual/loader.h"

#define INFO(rows)      "+" rows "\r\n"
#define CHANGE(service) ">3\r\n+change\r\n:8\r\n%1\r\n+service\r\n+" service "\r\n"
#define SNAPSHOT        ">3\r\n+snapshot\r\n:8\r\n%1\r\n+service\r\n+db\r\n"
#define POSITION        ">2\r\n+synced\r\n:8\r\n"
#define START           "0 WATCH FROM 7; 0 write; "
#define LOAD_START      "0 READY=1; 0 WATCH FROM 7; 0 connected; 0 read; 0 load; "
#define RETRYING        "; retrying and leaving out unchanged; "

enum { SIGNAL_FD = 1000, SERVER_FD, KERNEL_FD };

static struct {
    struct cli cli;
    struct export x;
    struct virtual_table table;
    struct buf log;
    uint64_t now_ms;
    uint64_t stop_ms; /* when stop_signal arrives */
    int stop_signal;
    const char *frame; /* is pushed at frame_ms */
    uint64_t frame_ms;
    const char *info, *polled_info; /* the first reply to INFO, and the later ones; NULL for none */
    bool is_polled, logs_polls;
    int open_rcs[4], write_rcs[8], start_rc; /* the results of successive calls */
    size_t n_opens, n_writes;
    uint64_t tick_ms; /* when the loader wants to run */
    uint64_t kernel_change_ms;
} f;

/* ── fakes ── */

uint64_t __wrap_clock_mono_ms(void);
int __wrap_poll(struct pollfd *fds, nfds_t n, int timeout_ms);
int __wrap___poll_chk(struct pollfd *fds, nfds_t n, int timeout_ms, size_t size);
int __wrap_signals_block(void);
int __wrap_signals_wait(uint64_t deadline_ms);
void __wrap_sd_notify_send(const char *text);
int __wrap_cli_fail(int status, const char *format, ...);
int __wrap_cli_fail_err(const struct err *e);
int __wrap_client_open(struct client *c, struct err *e);
void __wrap_client_close(struct client *c);
void __wrap_client_failover(struct client *c);
int __wrap_client_call(struct client *c, const char *const *argv, size_t argc, struct reply *out, struct err *e);
int __wrap_client_send(struct client *c, const struct buf *requests, struct err *e);
int __wrap_client_receive(struct client *c, struct reply *out, struct err *e);

static void note(const char *text)
{
    buf_printf(&f.log, "%llu %s; ", (unsigned long long)f.now_ms, text);
}

uint64_t __wrap_clock_mono_ms(void)
{
    return f.now_ms;
}

static uint64_t readable_ms(int fd)
{
    if (fd == SIGNAL_FD)
        return f.stop_ms;
    if (fd == SERVER_FD && f.is_polled && f.polled_info != NULL)
        return f.now_ms;
    if (fd == SERVER_FD && f.frame != NULL)
        return f.frame_ms;
    return fd == KERNEL_FD ? f.kernel_change_ms : UINT64_MAX;
}

/* Advances the time to the first event. */
int __wrap_poll(struct pollfd *fds, nfds_t n, int timeout_ms)
{
    assert_true(timeout_ms >= 0);
    uint64_t until_ms = f.now_ms + (uint64_t)timeout_ms;
    for (nfds_t i = 0; i < n; i++)
        until_ms = MIN(until_ms, readable_ms(fds[i].fd));
    f.now_ms = MAX(f.now_ms, until_ms);
    for (nfds_t i = 0; i < n; i++)
        fds[i].revents = readable_ms(fds[i].fd) <= f.now_ms ? POLLIN : 0;
    return 0;
}

/* _FORTIFY_SOURCE may call this instead. */
int __wrap___poll_chk(struct pollfd *fds, nfds_t n, int timeout_ms, size_t size)
{
    return __wrap_poll(fds, n, timeout_ms);
}

int __wrap_signals_block(void)
{
    return SIGNAL_FD;
}

int __wrap_signals_wait(uint64_t deadline_ms)
{
    f.stop_ms = UINT64_MAX;
    return f.stop_signal;
}

void __wrap_sd_notify_send(const char *text)
{
    note(text);
}

__attribute__((format(printf, 2, 3))) int __wrap_cli_fail(int status, const char *format, ...)
{
    char text[256];
    va_list args;
    va_start(args, format);
    vsnprintf(text, sizeof(text), format, args);
    va_end(args);
    note(text);
    return status;
}

int __wrap_cli_fail_err(const struct err *e)
{
    note(e->text);
    return CLI_REFUSED;
}

int __wrap_client_open(struct client *c, struct err *e)
{
    int rc = f.n_opens < ARRAY_LEN(f.open_rcs) ? f.open_rcs[f.n_opens++] : 0;
    if (rc != 0)
        return err_set(e, rc, "cannot connect");
    c->fd = SERVER_FD;
    return 0;
}

void __wrap_client_close(struct client *c)
{
    c->fd = -1;
}

void __wrap_client_failover(struct client *c)
{
    c->fd = -1;
    c->server_index++;
    f.is_polled = false;
}

static int read_text(void *arg, void *out, size_t cap, struct err *e)
{
    return snprintf(out, cap, "%s", *(const char **)arg);
}

static int parse_reply(const char *text, struct reply *out, struct err *e)
{
    struct reply_source source;
    reply_source_init(&source, read_text, &text);
    return reply_read(&source, out, e);
}

int __wrap_client_call(struct client *c, const char *const *argv, size_t argc, struct reply *out, struct err *e)
{
    if (strcmp(argv[0], "INFO") == 0)
        return parse_reply(f.info, out, e);
    buf_printf(&f.log, "%llu", (unsigned long long)f.now_ms);
    for (size_t i = 0; i < argc; i++)
        buf_printf(&f.log, " %s", argv[i]);
    buf_puts(&f.log, "; ");
    return parse_reply("+OK\r\n", out, e);
}

int __wrap_client_send(struct client *c, const struct buf *requests, struct err *e)
{
    assert_true(requests->len > 0);
    if (f.logs_polls)
        note("poll");
    f.is_polled = true;
    return 0;
}

int __wrap_client_receive(struct client *c, struct reply *out, struct err *e)
{
    const char *text = f.is_polled ? f.polled_info : f.frame;
    if (!f.is_polled)
        f.frame = NULL;
    f.is_polled = false;
    return parse_reply(text, out, e);
}

/* These functions take the place of export.c and of cli/virtual. */

static int read_registry(const char *action, const struct client *c, struct err *e)
{
    int rc = f.write_rcs[f.n_writes++ % ARRAY_LEN(f.write_rcs)];
    note(action);
    if (c->server_index != 0)
        note("from the next server");
    return rc != 0 ? err_set(e, rc, "%s failed", action) : 0;
}

int export_write(struct export *x, struct client *c, enum export_outcome *outcome, struct err *e)
{
    *outcome = EXPORT_WRITTEN;
    return read_registry("write", c, e);
}

int export_command(const struct export *x, int *status)
{
    return 0;
}

void virtual_connected(struct virtual_table *t, const struct client *c)
{
    note("connected");
}

/* Only "web" has a virtual address. */
bool virtual_mark_stale(struct virtual_table *t, const char *service)
{
    note(service != NULL ? service : "all");
    return service == NULL || strcmp(service, "web") == 0;
}

int virtual_read(struct virtual_table *t, struct client *c, struct err *e)
{
    if (f.now_ms >= t->read_all_ms)
        t->read_all_ms = UINT64_MAX;
    return read_registry("read", c, e);
}

int loader_start(struct rule_loader *l, struct err *e)
{
    l->changes_fd = KERNEL_FD;
    return f.start_rc != 0 ? err_set(e, f.start_rc, "nft failed") : 0;
}

void loader_apply(struct rule_loader *l)
{
    assert_non_null(f.cli.client.task); /* The upkeep must also run while a request waits. */
    note("load");
}

uint64_t loader_tick(void *loader)
{
    assert_true(f.x.is_loaded);
    if (f.now_ms >= f.kernel_change_ms) {
        note("restore");
        f.kernel_change_ms = UINT64_MAX;
    }
    if (f.now_ms >= f.tick_ms) {
        note("tick");
        f.tick_ms = UINT64_MAX;
    }
    return f.tick_ms;
}

void loader_stop(struct rule_loader *l, bool removes_rules)
{
    note(removes_rules ? "remove the rules" : "stop");
}

/* ── helpers ── */

static int setup(void **state)
{
    memset(&f, 0, sizeof(f));
    f.cli.client = (struct client_options){.server = "a,b", .timeout_ms = 5000};
    f.x = (struct export){.cli = &f.cli, .path = "out", .is_watch = true, .interval_ms = 200};
    f.table.read_all_ms = UINT64_MAX;
    f.stop_signal = SIGTERM;
    f.info = INFO("revision:7");
    f.polled_info = f.info;
    f.tick_ms = UINT64_MAX;
    f.kernel_change_ms = UINT64_MAX;
    return 0;
}

static int teardown(void **state)
{
    buf_fini(&f.log);
    return 0;
}

static void use_loader(void)
{
    f.x.virtuals = &f.table;
    f.x.is_loaded = true;
}

static void push(uint64_t at_ms, const char *frame)
{
    f.frame_ms = at_ms;
    f.frame = frame;
}

/* Runs the export from time 0 until a signal arrives, and returns its log. */
static const char *run_until(uint64_t stop_ms, int expected_status)
{
    buf_reset(&f.log);
    f.now_ms = 0;
    f.stop_ms = stop_ms;
    f.n_opens = 0;
    f.n_writes = 0;
    assert_int_equal(export_follow(&f.x), expected_status);
    assert_null(f.cli.client.task);
    return buf_cstr(&f.log);
}

#define expect_until(stop_ms, log) assert_string_equal(run_until(stop_ms, CLI_OK), log)

/* ── a file ── */

static void a_change_is_written_at_most_once_per_interval(void **state)
{
    push(50, CHANGE("web"));
    expect_until(30000, START "200 write; ");
    push(700, CHANGE("web"));
    expect_until(30000, START "700 write; ");
    push(700, POSITION);
    expect_until(30000, START);
}

static void the_server_is_polled_for_changes_that_watch_omits(void **state)
{
    static const char *const changes[] = {INFO("services:1"), INFO("services_protected:1"), INFO("protections_total:1"),
                                          INFO("quiet_changes_total:1")};
    f.logs_polls = true;
    for (size_t i = 0; i < ARRAY_LEN(changes); i++) {
        f.polled_info = changes[i];
        expect_until(25000, START "10000 poll; 10000 write; 20000 poll; ");
    }
    f.info = "$22\r\nrevision:7\r\nservices:1\r\n";
    f.polled_info = f.info;
    expect_until(15000, START "10000 poll; ");
    f.polled_info = "-UNAVAILABLE busy\r\n";
    expect_until(15000, START "10000 poll; ");
}

static void a_single_service_with_host_names_is_written_at_each_interval(void **state)
{
    f.x.has_hosts = true;
    expect_until(500, START);
    f.x.names = (const char *const[]){"web"};
    f.x.n_names = 1;
    expect_until(500, "0 WATCH web FROM 7; 0 write; 200 write; 400 write; ");
    f.x.has_hosts = false;
    expect_until(500, "0 WATCH web FROM 7; 0 write; ");
}

static void a_silent_server_is_replaced_after_the_timeout(void **state)
{
    f.polled_info = NULL;
    f.logs_polls = true;
    expect_until(14999, START "10000 poll; ");
    expect_until(15000, START "10000 poll; ");
    push(9990, CHANGE("web"));
    f.x.interval_ms = 12000;
    expect_until(14000, START "10000 poll; 12000 write; ");
    expect_until(15001, START "10000 poll; 15000 rollcalld at a,b: timed out" RETRYING);
    assert_non_null(strstr(run_until(16000, CLI_OK), " from the next server; "));
}

static void an_invalid_frame_ends_the_connection(void **state)
{
    push(500, "?\r\n");
    assert_non_null(strstr(run_until(501, CLI_OK), RETRYING));
}

static void a_failed_write_is_reported_once_and_retried(void **state)
{
    f.write_rcs[0] = ERR_UNAVAILABLE;
    f.write_rcs[1] = ERR_UNAVAILABLE;
    f.write_rcs[3] = ERR_UNAVAILABLE;
    push(3000, CHANGE("web"));
    expect_until(4000, START "0 write failed; retrying; 1200 write; 2400 write; "
                             "3000 write; 3000 write failed; retrying; ");
}

static void rejected_credentials_end_the_command_only_at_the_start(void **state)
{
    f.write_rcs[1] = ERR_NOAUTH;
    push(500, CHANGE("web"));
    expect_until(501, START "500 write; 500 write failed" RETRYING);
    f.info = "-NOAUTH send a token\r\n";
    assert_string_equal(run_until(1, CLI_REFUSED), "0 NOAUTH send a token; ");
    f.open_rcs[0] = ERR_BADARG;
    assert_string_equal(run_until(1, CLI_REFUSED), "0 cannot connect; ");
}

static void a_repeated_connection_error_is_reported_once(void **state)
{
    f.open_rcs[0] = ERR_IO;
    f.open_rcs[1] = ERR_IO;
    const char *log = run_until(5000, CLI_OK);
    assert_ptr_equal(strstr(log, "0 cannot connect" RETRYING), log);
    assert_null(strstr(log + strlen("0 cannot connect"), "cannot connect"));
    assert_non_null(strstr(log, " write; "));
    assert_null(strstr(log, "next server")); /* The client has tried them all. */
}

/* ── --load ── */

static void only_changes_that_concern_the_table_are_loaded(void **state)
{
    use_loader();
    push(50, CHANGE("web"));
    expect_until(900, LOAD_START "50 web; 200 read; 200 load; 900 stop; ");
    f.table.read_all_ms = 1000;
    push(1050, CHANGE("web"));
    expect_until(1500, LOAD_START "1000 all; 1000 read; 1000 load; 1050 web; 1200 read; 1200 load; 1500 stop; ");
    push(300, CHANGE("db"));
    expect_until(900, LOAD_START "300 db; 900 stop; ");
    push(300, SNAPSHOT);
    expect_until(900, LOAD_START "300 all; 300 read; 300 load; 900 stop; ");
}

static void all_addresses_are_read_at_the_first_poll_that_is_due(void **state)
{
    use_loader();
    f.logs_polls = true;
    f.table.read_all_ms = 2000;
    expect_until(2500, LOAD_START "1000 poll; 2000 poll; 2000 all; 2000 read; 2000 load; 2500 stop; ");
}

static void the_loader_runs_during_waits(void **state)
{
    use_loader();
    f.tick_ms = 300;
    f.kernel_change_ms = 600;
    expect_until(900, LOAD_START "300 tick; 600 restore; 900 stop; ");
}

static void a_failed_read_loads_nothing_and_never_ends_the_upkeep(void **state)
{
    use_loader();
    f.write_rcs[0] = ERR_NOAUTH;
    expect_until(1, "0 READY=1; 0 WATCH FROM 7; 0 connected; 0 read; 0 read failed" RETRYING "1 stop; ");
}

static void only_sigint_removes_the_rules(void **state)
{
    use_loader();
    f.stop_signal = SIGINT;
    expect_until(100, LOAD_START "100 remove the rules; ");
}

static void the_command_fails_if_nft_does_not_work(void **state)
{
    use_loader();
    f.start_rc = ERR_UNAVAILABLE;
    assert_string_equal(run_until(100, CLI_REFUSED), "0 nft failed; ");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(a_change_is_written_at_most_once_per_interval, setup, teardown),
        cmocka_unit_test_setup_teardown(the_server_is_polled_for_changes_that_watch_omits, setup, teardown),
        cmocka_unit_test_setup_teardown(a_single_service_with_host_names_is_written_at_each_interval, setup, teardown),
        cmocka_unit_test_setup_teardown(a_silent_server_is_replaced_after_the_timeout, setup, teardown),
        cmocka_unit_test_setup_teardown(a_failed_write_is_reported_once_and_retried, setup, teardown),
        cmocka_unit_test_setup_teardown(rejected_credentials_end_the_command_only_at_the_start, setup, teardown),
        cmocka_unit_test_setup_teardown(a_repeated_connection_error_is_reported_once, setup, teardown),
        cmocka_unit_test_setup_teardown(only_changes_that_concern_the_table_are_loaded, setup, teardown),
        cmocka_unit_test_setup_teardown(all_addresses_are_read_at_the_first_poll_that_is_due, setup, teardown),
        cmocka_unit_test_setup_teardown(the_loader_runs_during_waits, setup, teardown),
        cmocka_unit_test_setup_teardown(a_failed_read_loads_nothing_and_never_ends_the_upkeep, setup, teardown),
        cmocka_unit_test_setup_teardown(only_sigint_removes_the_rules, setup, teardown),
        cmocka_unit_test_setup_teardown(the_command_fails_if_nft_does_not_work, setup, teardown),
        cmocka_unit_test_setup_teardown(an_invalid_frame_ends_the_connection, setup, teardown),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
