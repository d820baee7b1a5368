/* Tests how the loader drives nft, conntrack, ss and netlink. The programs and the sockets are fakes, which record what
 * they are asked to do, so the test needs neither privileges nor a network. */
#include <errno.h>
#include <fcntl.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include <cmocka.h>

#include "base/io/file.h"
#include "cli/virtual/netfilter.h"
#include "cli/signals.h"

#define FDS_MAX 256

static struct {
    struct err e;
    FILE *log; /* a file, because child processes append to it */
    int n_open_fds;
    const char *listing, *program_error;
    int exec_errno, socket_errno, bind_errno;
    int kernel_fd; /* the other end of the latest netlink socket */
    struct buf kernel_reply;
} f;

/* ── fakes ── */

int __wrap_execvp(const char *file, char *const *argv);
int __wrap_socket(int family, int type, int protocol);
int __wrap_bind(int fd, const struct sockaddr *address, socklen_t len);

static int fail_with(int error)
{
    errno = error;
    return error != 0 ? -1 : 0;
}

/* conntrack prints its summary before it flushes the end of the listing. */
static void print_listing(void)
{
    int n_flushed = (int)(strrchr(f.listing, ':') - f.listing);
    dprintf(STDOUT_FILENO, "%.*s", n_flushed, f.listing);
    dprintf(STDERR_FILENO, "conntrack: 6 flow entries have been shown.\n");
    dprintf(STDOUT_FILENO, "%s", f.listing + n_flushed);
}

/* Runs in the child, in place of the program. */
int __wrap_execvp(const char *file, char *const *argv)
{
    struct buf input = {0};
    sigset_t blocked;
    if (f.exec_errno != 0)
        return fail_with(f.exec_errno);
    sigprocmask(SIG_BLOCK, NULL, &blocked);
    if (alarm(0) == 0 || sigismember(&blocked, SIGTERM) != sigismember(signals_saved_mask(), SIGTERM))
        dprintf(fileno(f.log), "nothing can stop ");
    for (size_t i = 0; argv[i] != NULL; i++)
        dprintf(fileno(f.log), "%s%s", i > 0 ? " " : "", argv[i]);
    if (file_read_fd(STDIN_FILENO, &input) == 0)
        dprintf(fileno(f.log), "%s; ", buf_cstr(&input));
    buf_fini(&input);
    if (f.program_error != NULL)
        dprintf(STDERR_FILENO, "%s", f.program_error);
    else if (strcmp(argv[1], "-L") == 0)
        print_listing();
    _exit(f.program_error != NULL);
}

int __wrap_socket(int family, int type, int protocol)
{
    int ends[2];
    if (f.socket_errno != 0)
        return fail_with(f.socket_errno);
    assert_int_equal(socketpair(AF_UNIX, SOCK_DGRAM | SOCK_NONBLOCK, 0, ends), 0);
    close(f.kernel_fd);
    f.kernel_fd = ends[1];
    if (f.kernel_reply.len > 0)
        assert_int_equal(write(f.kernel_fd, f.kernel_reply.data, f.kernel_reply.len), f.kernel_reply.len);
    return ends[0];
}

int __wrap_bind(int fd, const struct sockaddr *address, socklen_t len)
{
    return fail_with(f.bind_errno);
}

/* ── helpers ── */

static int count_open_fds(void)
{
    int n = 0;
    for (int fd = 0; fd < FDS_MAX; fd++)
        n += fcntl(fd, F_GETFD) >= 0;
    return n;
}

static int setup(void **state)
{
    memset(&f, 0, sizeof(f));
    f.n_open_fds = count_open_fds();
    f.log = tmpfile();
    f.kernel_fd = -1;
    return f.log == NULL;
}

/* Fails if a descriptor has leaked. */
static int teardown(void **state)
{
    close(f.kernel_fd);
    fclose(f.log);
    buf_fini(&f.kernel_reply);
    return count_open_fds() != f.n_open_fds;
}

/* Compares what has happened since the previous call. */
static void expect_log(const char *expected)
{
    struct buf text = {0};
    int fd = fileno(f.log);
    assert_int_equal(lseek(fd, 0, SEEK_SET), 0);
    assert_int_equal(file_read_fd(fd, &text), 0);
    assert_string_equal(buf_cstr(&text), expected);
    buf_fini(&text);
    assert_int_equal(ftruncate(fd, 0), 0);
    assert_int_equal(lseek(fd, 0, SEEK_SET), 0);
}

/* Returns the message of the error, or "". */
static const char *load(void)
{
    struct buf rules = {0};
    buf_puts(&rules, " <rules>");
    int rc = netfilter_load(&rules, &f.e);
    buf_fini(&rules);
    assert_true(rc == 0 || rc == ERR_UNAVAILABLE);
    return rc != 0 ? f.e.text : "";
}

/* ── nft ── */

static void nft_reads_the_rules_and_leaves_no_signal_pending(void **state)
{
    sigset_t pending;
    assert_string_equal(load(), "");
    expect_log("nft -f - <rules>; ");
    sigpending(&pending);
    assert_false(sigismember(&pending, SIGCHLD));
}

static void a_failure_of_nft_has_its_reason_in_one_line(void **state)
{
    f.program_error = "syntax error\n  ^^^\n";
    assert_string_equal(load(), "nft failed: syntax error");
    f.exec_errno = ENOENT;
    assert_string_equal(load(), "nft failed: the program is not installed");
    f.exec_errno = EACCES;
    assert_string_equal(load(), "nft failed: Permission denied");
}

/* ── netlink ── */

static void reply_begin(uint16_t type)
{
    const uint16_t header[10] = {[2] = type};
    buf_reset(&f.kernel_reply);
    buf_append(&f.kernel_reply, header, sizeof(header));
}

static void reply_attribute(uint16_t type, const char *value, uint16_t len)
{
    const uint16_t header[] = {4 + len, type};
    buf_append(&f.kernel_reply, header, sizeof(header));
    buf_append(&f.kernel_reply, value, len);
    while (f.kernel_reply.len % 4 != 0)
        buf_putc(&f.kernel_reply, 0);
}

static void reply_table(uint16_t type)
{
    reply_begin(type);
    reply_attribute(1, "rollcall", 9);
    reply_attribute(2, "\0\0\0\0", 4);
    reply_attribute(4, "\0\0\0\0\0\0\1\2", 8);
}

static void only_a_complete_reply_with_a_table_has_a_handle(void **state)
{
    enum { ERROR = 2, NEW_TABLE = 0xa00 };
    assert_int_equal(netfilter_table_handle(), 0);
    reply_table(NEW_TABLE);
    assert_int_equal(netfilter_table_handle(), 0x102);
    f.kernel_reply.len--;
    assert_int_equal(netfilter_table_handle(), 0);
    reply_table(ERROR);
    assert_int_equal(netfilter_table_handle(), 0);
    reply_begin(NEW_TABLE);
    buf_append(&f.kernel_reply, (char[16]){0}, 16); /* An attribute without a length must not cause an endless loop. */
    assert_int_equal(netfilter_table_handle(), 0);
}

static void changes_are_reported_once(void **state)
{
    int fd = netfilter_subscribe();
    assert_false(netfilter_has_changed(fd));
    assert_int_equal(write(f.kernel_fd, "one", 3), 3);
    assert_int_equal(write(f.kernel_fd, "two", 3), 3);
    assert_true(netfilter_has_changed(fd));
    assert_false(netfilter_has_changed(fd));
    close(fd);
}

static void a_subscription_may_fail(void **state)
{
    f.bind_errno = EPERM;
    assert_int_equal(netfilter_subscribe(), -1);
    f.socket_errno = EPROTONOSUPPORT;
    assert_int_equal(netfilter_subscribe(), -1);
    assert_false(netfilter_has_changed(-1));
}

/* ── connections ── */

static void pending_and_open_connections_are_listed_and_can_be_ended(void **state)
{
    struct buf listing = {0};
    f.listing = "tcp 6 9 TIME_WAIT src=10.0.0.9 dst=198.18.0.1 sport=6 dport=80 src=10.1.0.2 dst=10.0.0.9 sport=81\n"
                "tcp 6 9 SYN_SENT src=10.0.0.9 dst=198.18.0.1 sport=7 dport=80 src=10.1.0.256 dst=10.0.0.9 sport=81\n"
                "tcp 6 9 SYN_SENT src=10.0.0.9 dst=198.18.0.1 sport=7 dport=80 src=10.1.0.2\n"
                "tcp 6 9 SYN_SENT src=10.0.0.9\n"
                "tcp 6 9 SYN_SENT src=10.0.0.9 dst=198.18.0.1 sport=7 dport=80 src=10.1.0.2 dst=10.0.0.9 sport=81\n"
                "tcp 6 9 FIN_WAIT src=fd02::9 dst=fd00::1 sport=8 dport=80 packets=3 bytes=9 src=fd01::2 dst=fd02::9 "
                "sport=65535 dport=8 packets=5 bytes=9\n";
    assert_int_equal(netfilter_list(false, false, &listing, &f.e), 0);
    expect_log("conntrack -L -f ipv4 -p tcp --dst-nat; ");
    const struct tracked_connection *all = (const void *)listing.data;
    assert_int_equal(listing.len, 2 * sizeof(*all));
    assert_int_equal(all[1].n_received, 5);
    netfilter_forget(&all[0]);
    expect_log("conntrack -D -p tcp --orig-dst 198.18.0.1 --reply-src 10.1.0.2 --reply-port-src 81 --state=SYN_SENT; ");
    netfilter_forget(&all[1]);
    expect_log("conntrack -D -p tcp --orig-dst fd00::1 --reply-src fd01::2 --reply-port-src 65535; ");
    assert_int_equal(netfilter_abort(all, 2, &f.e), 0);
    expect_log("ss --kill --tcp --numeric ( src 10.0.0.9:7 and dst 198.18.0.1:80 ) or "
               "( src [fd02::9]:8 and dst [fd00::1]:80 ); ");
    assert_int_equal(netfilter_abort(all, 0, &f.e), 0);
    expect_log("");

    buf_reset(&listing);
    f.program_error = "interrupted\n";
    assert_int_equal(netfilter_list(true, true, &listing, &f.e), ERR_UNAVAILABLE);
    expect_log("conntrack -L -f ipv6 -p tcp --state=SYN_SENT; ");
    assert_int_equal(listing.len, 0);
    buf_fini(&listing);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(nft_reads_the_rules_and_leaves_no_signal_pending, setup, teardown),
        cmocka_unit_test_setup_teardown(a_failure_of_nft_has_its_reason_in_one_line, setup, teardown),
        cmocka_unit_test_setup_teardown(only_a_complete_reply_with_a_table_has_a_handle, setup, teardown),
        cmocka_unit_test_setup_teardown(changes_are_reported_once, setup, teardown),
        cmocka_unit_test_setup_teardown(a_subscription_may_fail, setup, teardown),
        cmocka_unit_test_setup_teardown(pending_and_open_connections_are_listed_and_can_be_ended, setup, teardown),
    };
    (void)signals_block();
    return cmocka_run_group_tests(tests, NULL, NULL);
}
