/* Tests how the export drives nft and conntrack, and how it probes former targets. The programs and the sockets are
 * fakes, which record what they are asked to do, so the test needs neither privileges nor a network. */
#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include <cmocka.h>

#include "base/array.h"
#include "base/io/file.h"
#include "cli/virtual/netfilter.h"
#include "cli/signals.h"

#define FDS_MAX 256

/* A line of `conntrack -L` for a connection to port 80 of a virtual address. */
#define CONNECTION(state, virtual, target, port)                                                                       \
    "tcp 6 9 " state " src=10.0.0.9 dst=" virtual " sport=7 dport=80 src=" target " dst=10.0.0.9 sport=" port          \
                                                  " dport=7\n"
#define PENDING(target)     CONNECTION("SYN_SENT", "198.18.0.1", target, "81")
#define ESTABLISHED(target) CONNECTION("ESTABLISHED", "198.18.0.1", target, "81")

#define LIST(family, filter) "conntrack -L -f " family " -p tcp " filter "; "
#define LIST_V4              LIST("ipv4", "--dst-nat")
#define LIST_V6              LIST("ipv6", "--dst-nat")
#define FORGET(state, virtual, target, port)                                                                           \
    "conntrack -D -p tcp --orig-dst " virtual " --reply-src " target " --state " state " --reply-port-src " port "; "
#define MOVE(target) FORGET("SYN_SENT", "198.18.0.1", target, "81")
#define RESET(target)                                                                                                  \
    FORGET("ESTABLISHED", "198.18.0.1", target, "81")                                                                  \
    "virtual.web: reset the connections to " target ":81, which does not respond; "

static struct {
    struct rule_target target;
    struct virtual_entry web, web6, db;
    struct netfilter_probes probes;
    struct err e;
    FILE *log; /* a file, because child processes append to it */
    uint64_t now_ms;
    int n_open_fds;
    const char *listing_v4, *listing_v6, *program_error;
    int exec_errno, socket_errno, bind_errno, connect_errno;
    int outcome; /* of new TCP connections: 0, an errno, or EINPROGRESS for none yet */
    int outcomes[FDS_MAX], hops;
    int kernel_fd; /* the other end of the latest netlink socket */
    struct buf kernel_reply;
} f;

/* ── fakes ── */

uint64_t __wrap_clock_mono_ms(void);
int __wrap_cli_fail(int status, const char *format, ...);
int __wrap_execvp(const char *file, char *const *argv);
int __wrap_socket(int family, int type, int protocol);
int __wrap_bind(int fd, const struct sockaddr *address, socklen_t len);
int __wrap_connect(int fd, const struct sockaddr *address, socklen_t len);
int __wrap_setsockopt(int fd, int level, int name, const void *value, socklen_t len);
int __wrap_getsockopt(int fd, int level, int name, void *value, socklen_t *len);

uint64_t __wrap_clock_mono_ms(void)
{
    return f.now_ms;
}

__attribute__((format(printf, 2, 3))) int __wrap_cli_fail(int status, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    vdprintf(fileno(f.log), format, args);
    va_end(args);
    dprintf(fileno(f.log), "; ");
    return status;
}

static int fail_with(int error)
{
    errno = error;
    return error != 0 ? -1 : 0;
}

/* Runs in the child, in place of nft or conntrack. */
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
    if (strcmp(argv[1], "-L") == 0)
        dprintf(STDOUT_FILENO, "%s", strcmp(argv[3], "ipv4") == 0 ? f.listing_v4 : f.listing_v6);
    if (f.program_error != NULL)
        dprintf(STDERR_FILENO, "%s", f.program_error);
    _exit(f.program_error != NULL);
}

static int netlink_socket(void)
{
    int ends[2];
    assert_int_equal(socketpair(AF_UNIX, SOCK_DGRAM | SOCK_NONBLOCK, 0, ends), 0);
    close(f.kernel_fd);
    f.kernel_fd = ends[1];
    if (f.kernel_reply.len > 0)
        assert_int_equal(write(f.kernel_fd, f.kernel_reply.data, f.kernel_reply.len), f.kernel_reply.len);
    return ends[0];
}

/* An eventfd stands in for a TCP socket. While it is full it is not writable, like a pending connection. */
int __wrap_socket(int family, int type, int protocol)
{
    if (f.socket_errno != 0)
        return fail_with(f.socket_errno);
    if (family == AF_NETLINK)
        return netlink_socket();
    int fd = eventfd(0, 0);
    assert_in_range(fd, 0, FDS_MAX - 1);
    f.outcomes[fd] = f.outcome;
    if (f.outcome == EINPROGRESS)
        assert_int_equal(eventfd_write(fd, UINT64_MAX - 1), 0);
    return fd;
}

int __wrap_bind(int fd, const struct sockaddr *address, socklen_t len)
{
    return fail_with(f.bind_errno);
}

int __wrap_connect(int fd, const struct sockaddr *address, socklen_t len)
{
    const struct sockaddr_in *v4 = (const void *)address;
    const struct sockaddr_in6 *v6 = (const void *)address;
    char text[IP_ENDPOINT_TEXT_MAX];
    struct ip_endpoint at = address->sa_family == AF_INET6 ? ip_endpoint_of(true, &v6->sin6_addr, ntohs(v6->sin6_port))
                                                           : ip_endpoint_of(false, &v4->sin_addr, ntohs(v4->sin_port));
    dprintf(fileno(f.log), "probe %s; ", ip_endpoint_text(&at, text));
    return fail_with(f.connect_errno);
}

int __wrap_setsockopt(int fd, int level, int name, const void *value, socklen_t len)
{
    memcpy(&f.hops, value, sizeof(f.hops));
    return 0;
}

int __wrap_getsockopt(int fd, int level, int name, void *value, socklen_t *len)
{
    int error = f.outcomes[fd] == EINPROGRESS ? 0 : f.outcomes[fd];
    memcpy(value, &error, sizeof(error));
    return 0;
}

/* ── helpers ── */

static struct ip_endpoint endpoint(const char *text)
{
    struct ip_endpoint at;
    assert_true(ip_endpoint_parse(text, &at));
    return at;
}

static int count_open_fds(void)
{
    int n = 0;
    for (int fd = 0; fd < FDS_MAX; fd++)
        n += fcntl(fd, F_GETFD) >= 0;
    return n;
}

/* The address "web" has the target 10.1.0.1:81, and has lost another one. */
static int setup(void **state)
{
    memset(&f, 0, sizeof(f));
    f.n_open_fds = count_open_fds();
    f.log = tmpfile();
    f.kernel_fd = -1;
    f.now_ms = 1000;
    f.listing_v4 = "";
    f.listing_v6 = "";
    f.connect_errno = EINPROGRESS;
    f.target.at = endpoint("10.1.0.1:81");
    f.web =
        (struct virtual_entry){.name = "virtual.web", .targets = &f.target, .n_targets = 1, .has_lost_target = true};
    f.web.at = endpoint("198.18.0.1:80");
    f.db.at = endpoint("198.18.0.2:80");
    f.web6.at = endpoint("[fd00::1]:80");
    return f.log == NULL;
}

/* Fails if a descriptor has leaked. */
static int teardown(void **state)
{
    for (size_t i = 0; i < f.probes.n; i++)
        close(f.probes.items[i].probe_fd);
    close(f.kernel_fd);
    fclose(f.log);
    buf_fini(&f.kernel_reply);
    return count_open_fds() != f.n_open_fds;
}

static const struct virtual_table *table(void)
{
    static struct virtual_entry entries[3];
    static const struct virtual_table t = {.entries = entries, .n = ARRAY_LEN(entries)};
    entries[0] = f.web;
    entries[1] = f.web6;
    entries[2] = f.db;
    return &t;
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

static void expect_move(const char *listing_v4, const char *expected)
{
    f.listing_v4 = listing_v4;
    assert_int_equal(netfilter_move_pending(table(), &f.probes, &f.e), 0);
    expect_log(expected);
}

static void expect_resets_after(uint64_t ms, const char *expected)
{
    f.now_ms += ms;
    netfilter_reset_dead(table(), &f.probes);
    expect_log(expected);
}

static void start_probe(int outcome)
{
    f.outcome = outcome;
    expect_move(ESTABLISHED("10.1.0.2"), LIST_V4 "probe 10.1.0.2:81; ");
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

/* ── the check of the rules ── */

static int check_rules(const char *address, const char *expected)
{
    const struct ip_endpoint at = endpoint(address);
    f.hops = 0;
    int rc = netfilter_check_rules(&at);
    expect_log(expected);
    return rc;
}

static void the_rules_exist_if_this_host_refuses_another_port(void **state)
{
    f.outcome = ECONNREFUSED;
    assert_int_equal(check_rules("198.18.0.1:80", "probe 198.18.0.1:9; "), 0);
    assert_int_equal(f.hops, 1);
    assert_int_equal(check_rules("[fd00::1]:9", "probe [fd00::1]:10; "), 0);
    assert_int_equal(f.hops, 1);
    f.outcome = 0;
    f.connect_errno = 0;
    assert_int_equal(check_rules("198.18.0.1:80", "probe 198.18.0.1:9; "), ERR_NOTFOUND);
    f.connect_errno = ENETUNREACH;
    assert_int_equal(check_rules("198.18.0.1:80", "probe 198.18.0.1:9; "), ERR_IO);
    f.socket_errno = EAFNOSUPPORT;
    assert_int_equal(check_rules("[fd00::1]:80", ""), ERR_IO);
}

/* ── connections ── */

static void only_families_that_have_lost_a_target_are_listed(void **state)
{
    expect_move("", LIST_V4);
    f.web.has_lost_target = false;
    expect_move("", "");
    f.web6.has_lost_target = true;
    f.listing_v6 = CONNECTION("SYN_SENT", "fd00::1", "fd01::2", "65535");
    expect_move("", LIST_V6 FORGET("SYN_SENT", "fd00::1", "fd01::2", "65535"));
}

static void other_connections_are_left_alone(void **state)
{
    static const char *const lines[] = {
        PENDING("10.1.0.1"),                                     /* a current target */
        CONNECTION("TIME_WAIT", "198.18.0.1", "10.1.0.2", "81"), /* closed */
        CONNECTION("SYN_SENT", "198.18.0.2", "10.1.0.2", "81"),  /* Its address has not lost a target. */
        CONNECTION("SYN_SENT", "192.0.2.1", "10.1.0.2", "81"),   /* not a virtual address */
        PENDING("10.1.0.256"),
        "tcp 6 9 SYN_SENT src=10.0.0.9 dst=198.18.0.1 sport=7 dport=80 src=10.1.0.2\n",
        "tcp 6 9 SYN_SENT src=10.0.0.9\n",
    };
    struct buf listing = {0};
    for (size_t i = 0; i < ARRAY_LEN(lines); i++)
        buf_puts(&listing, lines[i]);
    expect_move(buf_cstr(&listing), LIST_V4);
    buf_fini(&listing);
    f.web.is_omitted = true;
    expect_move(PENDING("10.1.0.2"), LIST_V4);
}

static void each_former_target_of_an_address_is_handled_once(void **state)
{
    expect_move(PENDING("10.1.0.2") ESTABLISHED("10.1.0.3") ESTABLISHED("10.1.0.2") PENDING("10.1.0.3"),
                LIST_V4 MOVE("10.1.0.2") "probe 10.1.0.2:81; " MOVE("10.1.0.3") "probe 10.1.0.3:81; ");
    f.db.has_lost_target = true;
    expect_move(PENDING("10.1.0.2") PENDING("10.1.0.2") CONNECTION("SYN_SENT", "198.18.0.2", "10.1.0.2", "81"),
                LIST_V4 MOVE("10.1.0.2") FORGET("SYN_SENT", "198.18.0.2", "10.1.0.2", "81"));
}

static void connections_that_began_without_the_rules_are_moved(void **state)
{
    f.listing_v4 = CONNECTION("SYN_SENT", "198.18.0.2", "198.18.0.2", "80") ESTABLISHED("10.1.0.2");
    assert_int_equal(netfilter_move_untranslated(table(), &f.e), 0);
    expect_log(LIST("ipv4", "--state=SYN_SENT") FORGET("SYN_SENT", "198.18.0.2", "198.18.0.2", "80")
                   LIST("ipv6", "--state=SYN_SENT"));
}

static void a_failed_listing_is_an_error_and_is_not_used(void **state)
{
    f.program_error = "interrupted\n";
    f.listing_v4 = PENDING("10.1.0.2");
    f.web6.has_lost_target = true;
    assert_int_equal(netfilter_move_pending(table(), &f.probes, &f.e), ERR_UNAVAILABLE);
    expect_log(LIST_V4);
    assert_int_equal(netfilter_move_untranslated(table(), &f.e), ERR_UNAVAILABLE);
    expect_log(LIST("ipv4", "--state=SYN_SENT"));
}

static void connections_to_a_silent_host_are_reset_after_four_seconds(void **state)
{
    start_probe(ECONNREFUSED);
    start_probe(EINPROGRESS);
    assert_int_equal(f.hops, -1);
    expect_resets_after(3999, "");
    expect_resets_after(1, RESET("10.1.0.2"));
    assert_int_equal(f.probes.n, 0);
}

static void connections_to_an_unreachable_host_are_reset_at_once(void **state)
{
    start_probe(EHOSTUNREACH);
    expect_resets_after(0, RESET("10.1.0.2"));
}

static void connections_stay_unless_the_host_is_known_to_be_dead(void **state)
{
    start_probe(0);
    f.connect_errno = ENETUNREACH;
    start_probe(EINPROGRESS);
    assert_int_equal(f.probes.n, 1);
    expect_resets_after(4000, "");
}

static void connections_stay_if_the_target_returns_or_the_address_goes(void **state)
{
    start_probe(EHOSTUNREACH);
    f.target.at = endpoint("10.1.0.2:81");
    expect_resets_after(0, "");
    f.web.n_targets = 0;
    start_probe(EHOSTUNREACH);
    f.web.at = endpoint("198.18.0.3:80");
    expect_resets_after(0, "");
}

static void the_number_of_probes_is_limited(void **state)
{
    struct buf listing = {0};
    for (int i = 0; i <= NETFILTER_PROBES_MAX; i++)
        buf_printf(&listing, ESTABLISHED("10.2.0.%d"), i);
    f.listing_v4 = buf_cstr(&listing);
    assert_int_equal(netfilter_move_pending(table(), &f.probes, &f.e), 0);
    assert_int_equal(f.probes.n, NETFILTER_PROBES_MAX);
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
        cmocka_unit_test_setup_teardown(the_rules_exist_if_this_host_refuses_another_port, setup, teardown),
        cmocka_unit_test_setup_teardown(only_families_that_have_lost_a_target_are_listed, setup, teardown),
        cmocka_unit_test_setup_teardown(other_connections_are_left_alone, setup, teardown),
        cmocka_unit_test_setup_teardown(each_former_target_of_an_address_is_handled_once, setup, teardown),
        cmocka_unit_test_setup_teardown(connections_that_began_without_the_rules_are_moved, setup, teardown),
        cmocka_unit_test_setup_teardown(a_failed_listing_is_an_error_and_is_not_used, setup, teardown),
        cmocka_unit_test_setup_teardown(connections_to_a_silent_host_are_reset_after_four_seconds, setup, teardown),
        cmocka_unit_test_setup_teardown(connections_to_an_unreachable_host_are_reset_at_once, setup, teardown),
        cmocka_unit_test_setup_teardown(connections_stay_unless_the_host_is_known_to_be_dead, setup, teardown),
        cmocka_unit_test_setup_teardown(connections_stay_if_the_target_returns_or_the_address_goes, setup, teardown),
        cmocka_unit_test_setup_teardown(the_number_of_probes_is_limited, setup, teardown),
    };
    (void)signals_block();
    return cmocka_run_group_tests(tests, NULL, NULL);
}
