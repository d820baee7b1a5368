/* The kernel remembers the target of each connection, so new rules do not affect existing connections. Deleting the
 * entry of a pending one sends its next SYN through the rules again. Deleting that of an established one resets it at
 * its next packet, which is right only if the target's host is dead. The reason for a removal does not show that, so
 * this host tries one connection to the former target. */
#include "config.h" /* _GNU_SOURCE */

#include "cli/virtual/netfilter.h"

#include <endian.h>
#include <errno.h>
#include <netinet/in.h>
#include <poll.h>
#include <signal.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/array.h"
#include "base/io/clock.h"
#include "base/io/file.h"
#include "base/text/cstr.h"
#include "base/text/number.h"
#include "base/xalloc.h"
#include "cli/cli.h"
#include "cli/signals.h"

#define PROGRAM_MAX_S 30
#define REFUSAL_MS    200
#define DISCARD_PORT  9
#define PROBE_MS      4000 /* enough for three SYNs */

/* ── programs ── */

/* Runs in the child, with both files as its standard streams. The alarm ends a program that hangs. */
static _Noreturn void exec_program(const char *const *argv, int input, int output)
{
    if (dup2(input, STDIN_FILENO) >= 0 && dup2(output, STDOUT_FILENO) >= 0 && dup2(output, STDERR_FILENO) >= 0) {
        sigprocmask(SIG_SETMASK, signals_saved_mask(), NULL);
        alarm(PROGRAM_MAX_S);
        execvp(argv[0], (char *const *)(uintptr_t)argv);
        dprintf(output, "%s\n", errno == ENOENT ? "the program is not installed" : strerror(errno));
    }
    _exit(EXIT_FAILURE);
}

/* A pending signal would shorten the timeout of the next request; see client_options.interrupt_fd. */
static void discard_sigchld(void)
{
    sigset_t set;
    sigemptyset(&set);
    sigaddset(&set, SIGCHLD);
    (void)sigtimedwait(&set, NULL, &(struct timespec){.tv_sec = 0});
}

/* Runs a program, and appends what it prints to `output`. Returns 0, or ERR_UNAVAILABLE with its first line. */
static int run_program(const char *const *argv, const struct buf *input, struct buf *output, struct err *e)
{
    int in = memfd_create("input", MFD_CLOEXEC), out = memfd_create("output", MFD_CLOEXEC);
    int status = -1;
    pid_t pid = -1;
    if (in >= 0 && out >= 0 && pwrite(in, input->data, input->len, 0) == (ssize_t)input->len)
        pid = fork();
    if (pid == 0)
        exec_program(argv, in, out);
    bool has_run = pid > 0 && waitpid(pid, &status, 0) == pid;
    if (!has_run || lseek(out, 0, SEEK_SET) != 0 || file_read_fd(out, output) != 0)
        buf_puts(output, strerror(errno));
    discard_sigchld();
    close(in);
    close(out);
    const char *text = xbuf_cstr(output);
    if (status != 0)
        return err_set(e, ERR_UNAVAILABLE, "%s failed: %.*s", argv[0], (int)strcspn(text, "\n"), text);
    return 0;
}

int netfilter_load(const struct buf *rules, struct err *e)
{
    struct buf output = {0};
    int rc = run_program((const char *const[]){"nft", "-f", "-", NULL}, rules, &output, e);
    buf_fini(&output);
    return rc;
}

/* ── the table's handle ── */

/* From the kernel's headers, which a build with musl may lack. */
enum { NETLINK_NETFILTER = 12, REQUEST = 1, NEW_TABLE = 10 << 8, GET_TABLE, FAMILY_INET = 1, NAME = 1, HANDLE = 4 };
enum { NFTABLES_GROUP = 1 << 6 };

struct table_attribute {
    uint16_t len, type;
};

struct table_message { /* struct nlmsghdr, struct nfgenmsg and the attributes */
    uint32_t len;
    uint16_t type, flags;
    uint32_t sequence, sender;
    uint8_t family, version;
    uint16_t generation;
    uint8_t attributes[512];
};

/* Asks the kernel itself, because this is polled and nft would read the whole rule set. */
uint64_t netfilter_table_handle(void)
{
    const size_t header_len = offsetof(struct table_message, attributes);
    struct table_attribute a = {sizeof(a) + sizeof(NFTABLES_TABLE), NAME};
    struct table_message m = {.len = header_len + a.len, .type = GET_TABLE, .flags = REQUEST, .family = FAMILY_INET};
    memcpy(m.attributes, &a, sizeof(a));
    memcpy(m.attributes + sizeof(a), NFTABLES_TABLE, sizeof(NFTABLES_TABLE));
    int fd = socket(AF_NETLINK, SOCK_RAW | SOCK_CLOEXEC, NETLINK_NETFILTER);
    ssize_t len = -1;
    if (send(fd, &m, m.len, 0) > 0)
        len = recv(fd, &m, sizeof(m), MSG_DONTWAIT);
    close(fd);
    uint64_t handle;
    if (len < 0 || m.type != NEW_TABLE)
        return 0;
    for (size_t at = 0; header_len + at + sizeof(a) + sizeof(handle) <= (size_t)len; at += (a.len + 3U) & ~3U) {
        memcpy(&a, m.attributes + at, sizeof(a));
        memcpy(&handle, m.attributes + at + sizeof(a), sizeof(handle));
        if (a.type == HANDLE)
            return be64toh(handle);
        if (a.len == 0)
            break;
    }
    return 0;
}

int netfilter_subscribe(void)
{
    const struct { /* struct sockaddr_nl */
        uint16_t family, padding;
        uint32_t port, groups;
    } address = {.family = AF_NETLINK, .groups = NFTABLES_GROUP};
    int fd = socket(AF_NETLINK, SOCK_RAW | SOCK_NONBLOCK | SOCK_CLOEXEC, NETLINK_NETFILTER);
    if (fd < 0 || bind(fd, (const void *)&address, sizeof(address)) == 0)
        return fd;
    close(fd);
    return -1;
}

bool netfilter_has_changed(int fd)
{
    bool has_changed = false;
    char start;
    while (recv(fd, &start, sizeof(start), 0) > 0 || errno == ENOBUFS)
        has_changed = true;
    return has_changed;
}

/* ── probes ── */

/* Starts a TCP connection whose packets have this hop limit, or the default for -1. Returns the socket or -1. */
static int probe_start(const struct ip_endpoint *at, int hops)
{
    struct sockaddr_in v4 = {.sin_family = AF_INET, .sin_port = htons(at->port)};
    struct sockaddr_in6 v6 = {.sin6_family = AF_INET6, .sin6_port = htons(at->port)};
    memcpy(&v4.sin_addr, at->address, sizeof(v4.sin_addr));
    memcpy(&v6.sin6_addr, at->address, sizeof(v6.sin6_addr));
    int fd = socket(at->is_v6 ? AF_INET6 : AF_INET, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (fd < 0)
        return -1;
    int rc;
    if (at->is_v6) {
        (void)setsockopt(fd, IPPROTO_IPV6, IPV6_UNICAST_HOPS, &hops, sizeof(hops));
        rc = connect(fd, (struct sockaddr *)&v6, sizeof(v6));
    } else {
        (void)setsockopt(fd, IPPROTO_IP, IP_TTL, &hops, sizeof(hops));
        rc = connect(fd, (struct sockaddr *)&v4, sizeof(v4));
    }
    if (rc == 0 || errno == EINPROGRESS)
        return fd;
    close(fd);
    return -1;
}

/* Waits for the outcome of probe_start. Returns 0 or an errno, which is ETIMEDOUT while it is pending. */
static int probe_result(int fd, int timeout_ms)
{
    int error = ETIMEDOUT;
    socklen_t len = sizeof(error);
    if (poll(&(struct pollfd){.fd = fd, .events = POLLOUT}, 1, timeout_ms) > 0)
        (void)getsockopt(fd, SOL_SOCKET, SO_ERROR, &error, &len);
    return error;
}

/* The rules refuse every other port themselves. With a hop limit of 1, no other host can do that in their place. */
int netfilter_check_rules(const struct ip_endpoint *virtual)
{
    struct ip_endpoint other = *virtual;
    other.port = virtual->port == DISCARD_PORT ? DISCARD_PORT + 1 : DISCARD_PORT;
    int fd = probe_start(&other, 1);
    if (fd < 0)
        return ERR_IO;
    int error = probe_result(fd, REFUSAL_MS);
    close(fd);
    return error == ECONNREFUSED ? 0 : ERR_NOTFOUND;
}

/* ── connections ── */

/* Deletes the entries of the connections in one TCP state. conntrack fails if they have ended meanwhile. */
static void forget(const struct former_target *f, const char *state)
{
    char virtual[IP_ADDRESS_TEXT_MAX], address[IP_ADDRESS_TEXT_MAX], port[sizeof("65535")];
    struct buf none = {0}, output = {0};
    ip_endpoint_address(&f->virtual, virtual);
    ip_endpoint_address(&f->at, address);
    snprintf(port, sizeof(port), "%u", f->at.port);
    const char *const argv[] = {"conntrack",   "-D",    "-p",      "tcp", "--orig-dst",       virtual,
                                "--reply-src", address, "--state", state, "--reply-port-src", port,
                                NULL};
    (void)run_program(argv, &none, &output, NULL);
    buf_fini(&output);
}

/* Parses the next address field `key` and the port field after it, and advances *rest. Returns false if it fails. */
static bool parse_endpoint(const char **rest, const char *key, const char *port_key, struct ip_endpoint *out)
{
    char address[IP_ADDRESS_TEXT_MAX];
    struct address parsed;
    const char *field = strstr(*rest, key);
    *rest = field != NULL ? strstr(field, port_key) : NULL;
    if (*rest == NULL)
        return false;
    CSTR_COPY_UNTIL(address, field + strlen(key), " ");
    if (address_parse(address, &parsed, NULL) != 0)
        return false;
    uint16_t port = (uint16_t)number_at_start(*rest + strlen(port_key));
    *out = ip_endpoint_of(parsed.has_v6, parsed.has_v6 ? parsed.v6 : parsed.v4, port);
    return true;
}

/* Parses a line such as "tcp 6 9 SYN_SENT src=A dst=VIRTUAL sport=1 dport=80 src=TARGET dst=A sport=8080 dport=1".
 * Returns true if that is a connection to a virtual address that leads to none of its targets. */
static bool parse_connection(const struct virtual_table *t, const char *line, struct former_target *f)
{
    *f = (struct former_target){.has_pending = strstr(line, " SYN_SENT ") != NULL,
                                .has_established = strstr(line, " ESTABLISHED ") != NULL};
    if (!f->has_pending && !f->has_established)
        return false;
    if (!parse_endpoint(&line, " dst=", " dport=", &f->virtual) || !parse_endpoint(&line, " src=", " sport=", &f->at))
        return false;
    const struct virtual_entry *v = virtual_find(t, &f->virtual);
    if (v == NULL || v->is_omitted)
        return false;
    return ip_endpoint_is_equal(&f->at, &v->at) || (v->has_lost_target && !virtual_has_target(v, &f->at));
}

/* Adds a connection to a buffer of struct former_target, which has each pair of addresses once. */
static void add_connection(struct buf *found, const struct former_target *next)
{
    struct former_target *all = (void *)found->data;
    for (size_t i = 0; i < found->len / sizeof(*all); i++) {
        if (ip_endpoint_is_equal(&all[i].virtual, &next->virtual) && ip_endpoint_is_equal(&all[i].at, &next->at)) {
            all[i].has_pending |= next->has_pending;
            all[i].has_established |= next->has_established;
            return;
        }
    }
    buf_append(found, next, sizeof(*next));
}

static void start_probe(struct netfilter_probes *probes, struct former_target f)
{
    if (probes->n == NETFILTER_PROBES_MAX)
        return;
    f.probe_fd = probe_start(&f.at, -1);
    f.deadline_ms = clock_mono_ms() + PROBE_MS;
    if (f.probe_fd >= 0)
        probes->items[probes->n++] = f;
}

/* Examines the connections of a family that the option `filter` of conntrack selects. `probes` may be NULL. */
static int move_connections(const struct virtual_table *t, const char *family, const char *filter,
                            struct netfilter_probes *probes, struct err *e)
{
    const char *const argv[] = {"conntrack", "-L", "-f", family, "-p", "tcp", filter, NULL};
    struct buf none = {0}, listing = {0}, found = {0};
    int rc = run_program(argv, &none, &listing, e);
    for (char *rest = (char *)listing.data; rc == 0 && rest != NULL;) {
        struct former_target f;
        if (parse_connection(t, strsep(&rest, "\n"), &f))
            add_connection(&found, &f);
    }
    const struct former_target *all = (const void *)found.data;
    for (size_t i = 0; i < found.len / sizeof(*all); i++) {
        if (all[i].has_pending)
            forget(&all[i], "SYN_SENT");
        if (all[i].has_established && probes != NULL)
            start_probe(probes, all[i]);
    }
    buf_fini(&listing);
    buf_fini(&found);
    return rc;
}

int netfilter_move_pending(const struct virtual_table *t, struct netfilter_probes *probes, struct err *e)
{
    bool has_v4 = false, has_v6 = false;
    for (const struct virtual_entry *v = t->entries; v < t->entries + t->n; v++) {
        has_v4 |= v->has_lost_target && !v->at.is_v6;
        has_v6 |= v->has_lost_target && v->at.is_v6;
    }
    int rc = has_v4 ? move_connections(t, "ipv4", "--dst-nat", probes, e) : 0;
    if (rc == 0 && has_v6)
        rc = move_connections(t, "ipv6", "--dst-nat", probes, e);
    return rc;
}

int netfilter_move_untranslated(const struct virtual_table *t, struct err *e)
{
    int rc = move_connections(t, "ipv4", "--state=SYN_SENT", NULL, e);
    if (rc == 0)
        rc = move_connections(t, "ipv6", "--state=SYN_SENT", NULL, e);
    return rc;
}

/* Resets the connections to a dead target, unless it has become a target again. */
static void reset_connections(const struct virtual_table *t, const struct former_target *f)
{
    const struct virtual_entry *v = virtual_find(t, &f->virtual);
    char text[IP_ENDPOINT_TEXT_MAX];
    if (v == NULL || virtual_has_target(v, &f->at))
        return;
    forget(f, "ESTABLISHED");
    cli_fail(CLI_OK, "%s: reset the connections to %s, which does not respond", v->name,
             ip_endpoint_text(&f->at, text));
}

void netfilter_reset_dead(const struct virtual_table *t, struct netfilter_probes *probes)
{
    size_t n_kept = 0;
    for (const struct former_target *f = probes->items; f < probes->items + probes->n; f++) {
        int error = probe_result(f->probe_fd, 0);
        bool is_silent = error == ETIMEDOUT || error == EHOSTUNREACH;
        if (error == ETIMEDOUT && clock_mono_ms() < f->deadline_ms) {
            probes->items[n_kept++] = *f;
            continue;
        }
        close(f->probe_fd);
        if (is_silent)
            reset_connections(t, f);
    }
    probes->n = n_kept;
}
