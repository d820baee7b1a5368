#include "config.h" /* _GNU_SOURCE */

#include "virtual/netfilter.h"

#include <endian.h>
#include <errno.h>
#include <netinet/in.h> /* With musl, it must precede the kernel's headers. */
#include <linux/netfilter.h>
#include <linux/netfilter/nf_tables.h>
#include <linux/netfilter/nfnetlink.h>
#include <linux/rtnetlink.h>
#include <signal.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/io/file.h"
#include "base/minmax.h"
#include "base/must.h"
#include "base/text/cstr.h"
#include "base/text/number.h"
#include "client/signals.h"

#define PROGRAM_MAX_S 30
#define ABORT_BATCH   64 /* The kernel limits the size of a socket filter. */

/* ── programs ── */

/* Runs in the child, with the files as its standard streams. The alarm ends a program that hangs. */
static _Noreturn void exec_program(const char *const *argv, int input, int output, int errors)
{
    if (dup2(input, STDIN_FILENO) >= 0 && dup2(output, STDOUT_FILENO) >= 0 && dup2(errors, STDERR_FILENO) >= 0) {
        sigprocmask(SIG_SETMASK, signals_saved_mask(), NULL);
        alarm(PROGRAM_MAX_S);
        execvp(argv[0], (char *const *)(uintptr_t)argv);
        dprintf(errors, "%s\n", errno == ENOENT ? "the program is not installed" : strerror(errno));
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

static bool read_back(int fd, struct buf *text)
{
    return lseek(fd, 0, SEEK_SET) == 0 && file_read_fd(fd, text) == 0;
}

/* Runs a program, and appends its standard output to `output`. Returns 0, or ERR_UNAVAILABLE with the first line of its
 * standard error. In a shared file, the summary of conntrack would land in the middle of an entry. */
static int run_program(const char *const *argv, const struct buf *input, struct buf *output, struct err *e)
{
    int in = memfd_create("input", MFD_CLOEXEC), out = memfd_create("output", MFD_CLOEXEC);
    int errors = memfd_create("errors", MFD_CLOEXEC);
    struct buf reason = {0};
    int status = -1, rc = 0;
    pid_t pid = -1;
    bool has_files = in >= 0 && out >= 0 && errors >= 0;
    if (has_files && pwrite(in, input->data, input->len, 0) == (ssize_t)input->len)
        pid = fork();
    if (pid == 0)
        exec_program(argv, in, out, errors);

    bool has_exited = pid > 0 && waitpid(pid, &status, 0) == pid;
    bool has_run = has_exited && read_back(out, output) && read_back(errors, &reason);
    const char *text = has_run ? buf_cstr(&reason) : strerror(errno);
    if (!has_run || status != 0)
        rc = err_set(e, ERR_UNAVAILABLE, "%s failed: %.*s", argv[0], (int)strcspn(text, "\n"), text);

    discard_sigchld();
    close(in);
    close(out);
    close(errors);
    buf_fini(&reason);
    return rc;
}

int netfilter_load(const struct buf *rules, struct err *e)
{
    struct buf output = {0};
    int rc = run_program((const char *const[]){"nft", "-f", "-", NULL}, rules, &output, e);
    buf_fini(&output);
    return rc;
}

bool netfilter_accepts(const struct buf *rules)
{
    struct buf output = {0};
    int rc = run_program((const char *const[]){"nft", "-c", "-f", "-", NULL}, rules, &output, NULL);
    buf_fini(&output);
    return rc == 0;
}

/* ── netlink ── */

#define NFTABLES_MESSAGE(type) (NFNL_SUBSYS_NFTABLES << 8 | (type))

struct table_message {
    struct nlmsghdr header;
    struct nfgenmsg body;
    uint8_t attributes[512];
};

#define HEADER_LEN offsetof(struct table_message, attributes)

static void add_name(struct table_message *m, uint16_t type, const char *name)
{
    const struct nlattr a = {sizeof(a) + strlen(name) + 1, type};
    uint8_t *at = m->attributes + (m->header.nlmsg_len - HEADER_LEN);
    memcpy(at, &a, sizeof(a));
    strcpy((char *)at + sizeof(a), name);
    m->header.nlmsg_len += NLMSG_ALIGN(a.nla_len);
}

/* Puts the kernel's description of our table, or of a chain in it, into `m`. Returns its length, or 0 if there is no
 * such object. It does not use nft, because this is polled and nft would read the whole rule set. */
static size_t describe(const char *chain, struct table_message *m)
{
    *m = (struct table_message){
        .header = {.nlmsg_len = HEADER_LEN,
                   .nlmsg_type = NFTABLES_MESSAGE(chain != NULL ? NFT_MSG_GETCHAIN : NFT_MSG_GETTABLE),
                   .nlmsg_flags = NLM_F_REQUEST},
        .body.nfgen_family = NFPROTO_INET};
    add_name(m, chain != NULL ? (int)NFTA_CHAIN_TABLE : (int)NFTA_TABLE_NAME, NFTABLES_TABLE);
    if (chain != NULL)
        add_name(m, NFTA_CHAIN_NAME, chain);

    int fd = socket(AF_NETLINK, SOCK_RAW | SOCK_CLOEXEC, NETLINK_NETFILTER);
    ssize_t len = -1;
    if (send(fd, m, m->header.nlmsg_len, 0) > 0)
        len = recv(fd, m, sizeof(*m), MSG_DONTWAIT);
    close(fd);
    return len < 0 || m->header.nlmsg_type == NLMSG_ERROR ? 0 : (size_t)len;
}

bool netfilter_has_chain(const char *name)
{
    struct table_message m;
    return describe(name, &m) > 0;
}

uint64_t netfilter_table_handle(void)
{
    struct table_message m;
    struct nlattr a;
    uint64_t handle;
    size_t len = describe(NULL, &m);
    for (size_t at = 0; HEADER_LEN + at + sizeof(a) + sizeof(handle) <= len; at += NLMSG_ALIGN(a.nla_len)) {
        memcpy(&a, m.attributes + at, sizeof(a));
        memcpy(&handle, m.attributes + at + sizeof(a), sizeof(handle));
        if (a.nla_type == NFTA_TABLE_HANDLE)
            return be64toh(handle);
        if (a.nla_len == 0)
            break;
    }
    return 0;
}

static int subscribe(int protocol, uint32_t groups)
{
    const struct sockaddr_nl address = {.nl_family = AF_NETLINK, .nl_groups = groups};
    int fd = socket(AF_NETLINK, SOCK_RAW | SOCK_NONBLOCK | SOCK_CLOEXEC, protocol);
    if (fd < 0 || bind(fd, (const void *)&address, sizeof(address)) == 0)
        return fd;
    close(fd);
    return -1;
}

int netfilter_subscribe(void)
{
    return subscribe(NETLINK_NETFILTER, 1 << (NFNLGRP_NFTABLES - 1));
}

int netfilter_subscribe_routes(void)
{
    return subscribe(NETLINK_ROUTE, RTMGRP_IPV4_ROUTE | RTMGRP_IPV6_ROUTE);
}

bool netfilter_has_changed(int fd)
{
    bool has_changed = false;
    char start;
    while (recv(fd, &start, sizeof(start), 0) > 0 || errno == ENOBUFS)
        has_changed = true;
    return has_changed;
}

/* ── connections ── */

/* Parses the next address field `key` and the next port field after it. Returns false if it fails. */
static bool parse_endpoint(const char *text, const char *key, const char *port_key, struct ip_endpoint *out)
{
    char address[IP_ADDRESS_TEXT_MAX];
    struct address parsed;
    const char *field = strstr(text, key);
    const char *port = field != NULL ? strstr(field, port_key) : NULL;
    if (port == NULL)
        return false;
    CSTR_COPY_UNTIL(address, field + strlen(key), " ");
    if (address_parse(address, &parsed, NULL) != 0)
        return false;
    *out = ip_endpoint_of(parsed.has_v6, parsed.has_v6 ? parsed.v6 : parsed.v4,
                          (uint16_t)number_at_start(port + strlen(port_key)));
    return true;
}

/* Parses a line such as "tcp 6 9 SYN_SENT src=A dst=VIRTUAL sport=1 dport=80 packets=1 src=TARGET dst=A sport=8080
 * dport=1 packets=0". Returns false unless the connection is pending, or open in at least one direction. */
static bool parse_connection(const char *line, struct tracked_connection *c)
{
    bool is_open = strstr(line, " ESTABLISHED ") != NULL || strstr(line, " FIN_WAIT ") != NULL ||
                   strstr(line, " CLOSE_WAIT ") != NULL;
    const char *reply = strstr(line, " dport=");
    if (reply == NULL || (!is_open && strstr(line, " SYN_SENT ") == NULL))
        return false;
    *c = (struct tracked_connection){.state = is_open ? TRACKED_OPEN : TRACKED_PENDING};
    if (!parse_endpoint(reply, " src=", " sport=", &c->at))
        return false;
    const char *packets = strstr(strstr(reply, " src="), " packets=");
    if (packets != NULL)
        c->n_received = number_at_start(packets + strlen(" packets="));
    return parse_endpoint(line, " src=", " sport=", &c->client) &&
           parse_endpoint(line, " dst=", " dport=", &c->virtual);
}

int netfilter_list(bool is_v6, bool is_pending, struct buf *out, struct err *e)
{
    const char *family = is_v6 ? "ipv6" : "ipv4";
    const char *filter = is_pending ? "--state=SYN_SENT" : "--dst-nat";
    const char *const argv[] = {"conntrack", "-L", "-f", family, "-p", "tcp", filter, NULL};
    struct buf none = {0}, listing = {0};
    int rc = run_program(argv, &none, &listing, e);
    for (char *rest = (char *)(uintptr_t)buf_cstr(&listing); rc == 0 && rest != NULL;) {
        struct tracked_connection c;
        if (parse_connection(strsep(&rest, "\n"), &c))
            buf_append(out, &c, sizeof(c));
    }
    buf_fini(&listing);
    return rc;
}

void netfilter_forget(const struct tracked_connection *c)
{
    char virtual[IP_ADDRESS_TEXT_MAX], address[IP_ADDRESS_TEXT_MAX], port[sizeof("65535")];
    struct buf none = {0}, output = {0};
    ip_endpoint_address(&c->virtual, virtual);
    ip_endpoint_address(&c->at, address);
    snprintf(port, sizeof(port), "%u", c->at.port);
    const char *state = c->state == TRACKED_PENDING ? "--state=SYN_SENT" : NULL;
    const char *const argv[] = {"conntrack",        "-D", "-p",  "tcp", "--orig-dst", virtual, "--reply-src", address,
                                "--reply-port-src", port, state, NULL};
    (void)run_program(argv, &none, &output, NULL); /* It fails if the connections have ended meanwhile. */
    buf_fini(&output);
}

/* Names each socket, because the peer of all is the virtual address. `n` must not be 0: ss would abort every socket. */
static int abort_batch(const struct tracked_connection *all, size_t n, struct err *e)
{
    char client[IP_ENDPOINT_TEXT_MAX], virtual[IP_ENDPOINT_TEXT_MAX];
    struct buf filter = {0}, none = {0}, output = {0};
    must(n > 0);
    for (size_t i = 0; i < n; i++)
        buf_printf(&filter, "%s( src %s and dst %s )", i > 0 ? " or " : "", ip_endpoint_text(&all[i].client, client),
                   ip_endpoint_text(&all[i].virtual, virtual));
    const char *const argv[] = {"ss", "--kill", "--tcp", "--numeric", buf_cstr(&filter), NULL};
    int rc = run_program(argv, &none, &output, e);
    buf_fini(&filter);
    buf_fini(&output);
    return rc;
}

int netfilter_abort(const struct tracked_connection *all, size_t n, struct err *e)
{
    int rc = 0;
    for (size_t at = 0; rc == 0 && at < n; at += ABORT_BATCH)
        rc = abort_batch(all + at, MIN(n - at, ABORT_BATCH), e);
    return rc;
}
