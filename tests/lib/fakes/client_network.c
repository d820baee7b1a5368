/* The system calls are replaced through --wrap. The functions of platform/net/tls.h are simply defined here. */
#include "config.h" /* _GNU_SOURCE */

#include "tests/lib/fakes/client_network.h"

#include <arpa/inet.h>
#include <ctype.h>
#include <errno.h>
#include <netdb.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>
#include <sys/un.h>

#include <cmocka.h>

#include "base/array.h"
#include "base/minmax.h"
#include "platform/net/tls.h"

#define FIRST_FD  1000
#define POLLS_MAX 10000 /* More in one test mean that the client spins. */

struct connection {
    struct net_server *server;
    bool is_open, is_closed_by_server, resets_on_close;
    short awaited; /* the event that occurs at ready_ms */
    uint64_t ready_ms, writable_ms;
    struct buf replies;
    size_t n_read;
};

struct tls_conn {
    struct connection *connection;
};

struct rule {
    const char *pattern, *reply;
    size_t n_left;
};

struct net net;

static struct {
    struct connection connections[8];
    struct rule rules[16];
    size_t n_rules, n_polls, n_addresses;
} f;

void net_init(void)
{
    static const char *const addresses[] = {"192.0.2.1", "192.0.2.2", "192.0.2.3", "192.0.2.4"};
    memset(&f, 0, sizeof(f));
    fake_now_ms = NET_START_MS;
    net = (struct net){.interrupt_ms = UINT64_MAX, .task_ms = UINT64_MAX, .lease_s = 30};
    for (unsigned i = 0; i < NET_SERVERS; i++)
        net.servers[i] = (struct net_server){.connect_errno = EINPROGRESS,
                                             .handshake_rc = 1,
                                             .address = addresses[i],
                                             .local_address = "192.0.2.100",
                                             .round_trip_us = 10000 * i};
    signal(SIGPIPE, SIG_DFL);
}

static bool is_sigpipe_ignored(void)
{
    struct sigaction action;
    sigaction(SIGPIPE, NULL, &action);
    return action.sa_handler == SIG_IGN;
}

void net_fini(void)
{
    buf_fini(&net.attempts);
    buf_fini(&net.requests);
    assert_int_equal(net.n_sockets, 0);
    assert_int_equal(net.n_sessions, 0);
    assert_int_equal(f.n_addresses, 0);
    assert_false(is_sigpipe_ignored());
}

static struct connection *connection_of(int fd)
{
    assert_in_range(fd, FIRST_FD, FIRST_FD + ARRAY_LEN(f.connections) - 1);
    assert_true(f.connections[fd - FIRST_FD].is_open);
    return &f.connections[fd - FIRST_FD];
}

static void await(struct connection *c, short event, uint32_t delay_ms)
{
    c->awaited = event;
    c->ready_ms = fake_now_ms + delay_ms;
}

static int fail_once(int *error)
{
    errno = *error;
    *error = 0;
    return -1;
}

/* ── the servers ── */

void net_reply(const char *pattern, const char *reply)
{
    assert_true(f.n_rules < ARRAY_LEN(f.rules));
    f.rules[f.n_rules++] = (struct rule){pattern, reply, SIZE_MAX};
}

void net_reply_once(const char *pattern, const char *reply)
{
    net_reply(pattern, reply);
    f.rules[f.n_rules - 1].n_left = 1;
}

void net_hang_up(void)
{
    for (size_t i = 0; i < ARRAY_LEN(f.connections); i++) {
        f.connections[i].is_closed_by_server = true;
        await(&f.connections[i], POLLIN, 0);
    }
}

static const char *take_reply(const char *entry)
{
    for (size_t i = f.n_rules; i > 0; i--) {
        struct rule *rule = &f.rules[i - 1];
        if (rule->n_left > 0 && strstr(entry, rule->pattern) != NULL) {
            rule->n_left--;
            return rule->reply;
        }
    }
    return NULL;
}

/* The ID of an instance is its address. */
static void grant(const struct reply *request, struct buf *out)
{
    const char *command = request->items[0].text;
    if (strcmp(command, "HELLO") == 0)
        buf_puts(out, "%2\r\n+rollcall_protocol\r\n:1\r\n+fresh\r\n#t\r\n");
    else if (strcmp(command, "HEARTBEAT") == 0)
        buf_puts(out, "*2\r\n:0\r\n#f\r\n"); /* The server wants no more of them. */
    else if (strcmp(command, "REGISTER") == 0)
        buf_printf(out, "*3\r\n+%s\r\n:%u\r\n:7\r\n", request->items[2].text, net.lease_s);
    else
        buf_puts(out, ":1\r\n");
}

static void serve_by_test(struct connection *c, const struct reply *request)
{
    size_t len = c->replies.len;
    net.serve(request, &c->replies);
    c->is_closed_by_server = c->replies.len == len;
}

static void serve(struct connection *c, const struct reply *request)
{
    struct buf entry = {0};
    buf_printf(&entry, "%c:", (int)('a' + (c->server - net.servers)));
    for (size_t i = 0; i < request->n; i++)
        buf_printf(&entry, " %s", request->items[i].text);
    bool is_hello = strcmp(request->items[0].text, "HELLO") == 0;
    bool is_heartbeat = strcmp(request->items[0].text, "HEARTBEAT") == 0;
    if (is_heartbeat)
        net.n_heartbeats++;
    else if (!is_hello)
        buf_printf(&net.requests, "%s; ", buf_cstr(&entry));
    const char *reply = take_reply(buf_cstr(&entry));
    buf_fini(&entry);
    if (reply == NULL && net.serve != NULL && !is_hello && !is_heartbeat)
        serve_by_test(c, request);
    else if (reply == NULL)
        grant(request, &c->replies);
    else if (strcmp(reply, REPLY_CLOSE) == 0)
        c->is_closed_by_server = true;
    else if (strcmp(reply, REPLY_NEVER) == 0)
        await(c, POLLIN, NEVER);
    else
        buf_printf(&c->replies, "%s\r\n", reply);
}

struct unread {
    const char *at;
    size_t len;
};

static int read_requests(void *arg, void *out, size_t cap, struct err *e)
{
    struct unread *unread = arg;
    size_t n = MIN(cap, unread->len);
    memcpy(out, unread->at, n);
    unread->at += n;
    unread->len -= n;
    return (int)n;
}

ssize_t transport_write(int fd, struct tls_conn *tls, const void *from, size_t len, struct err *e)
{
    struct connection *c = connection_of(fd);
    if (fake_now_ms < c->writable_ms) {
        await(c, POLLOUT, (uint32_t)(c->writable_ms - fake_now_ms));
        return 0;
    }
    await(c, POLLIN, c->server->reply_ms);
    struct reply_source source;
    struct reply request;
    struct unread unread = {from, len};
    struct err end;
    reply_source_init(&source, read_requests, &unread);
    for (size_t n = 1; !c->is_closed_by_server && reply_read(&source, &request, &end) == 0; n++) {
        serve(c, &request);
        reply_fini(&request);
        net.longest_pipeline = MAX(net.longest_pipeline, n);
    }
    return (ssize_t)len;
}

ssize_t transport_read(int fd, struct tls_conn *tls, void *to, size_t cap, struct err *e)
{
    struct connection *c = connection_of(fd);
    size_t n = MIN(cap, c->replies.len - c->n_read);
    if (fake_now_ms < c->ready_ms)
        return 0;
    if (n == 0) {
        assert_true(c->is_closed_by_server); /* Otherwise the client awaits a reply to nothing. */
        return ERR_MORE;
    }
    memcpy(to, c->replies.data + c->n_read, n);
    c->n_read += n;
    if (c->n_read == c->replies.len && !c->is_closed_by_server)
        await(c, POLLIN, NEVER);
    return (ssize_t)n;
}

/* ── TLS ── */

int tls_new(const struct tls_files *files, struct tls **out, struct err *e)
{
    *out = malloc(1);
    return 0;
}

void tls_free(struct tls *t)
{
    free(t);
}

int tls_open(struct tls *t, int fd, const char *name, struct tls_conn **out)
{
    if (net.tls_open_rc != 0)
        return net.tls_open_rc;
    struct connection *c = connection_of(fd);
    await(c, c->server->handshake_writes ? POLLOUT : POLLIN, c->server->handshake_ms);
    *out = malloc(sizeof(**out));
    (*out)->connection = c;
    net.n_sessions++;
    return 0;
}

void tls_close(struct tls_conn *c)
{
    if (c == NULL)
        return;
    assert_true(is_sigpipe_ignored());
    net.n_sessions--;
    free(c);
}

int tls_handshake(struct tls_conn *c, struct err *e)
{
    assert_true(is_sigpipe_ignored());
    if (fake_now_ms < c->connection->ready_ms)
        return 0;
    int rc = c->connection->server->handshake_rc;
    return rc > 0 ? rc : err_set(e, rc, "handshake failed");
}

bool tls_wants_write(const struct tls_conn *c)
{
    return c->connection->awaited == POLLOUT;
}

/* ── the system ── */

int __real_getaddrinfo(const char *host, const char *port, const struct addrinfo *hints, struct addrinfo **out);
int __wrap_getaddrinfo(const char *host, const char *port, const struct addrinfo *hints, struct addrinfo **out);
void __real_freeaddrinfo(struct addrinfo *all);
void __wrap_freeaddrinfo(struct addrinfo *all);
int __real_socket(int family, int type, int protocol);
int __wrap_socket(int family, int type, int protocol);
int __wrap_connect(int fd, const struct sockaddr *address, socklen_t len);
int __real_close(int fd);
int __wrap_close(int fd);
int __wrap_getsockopt(int fd, int level, int name, void *out, socklen_t *len);
int __wrap_setsockopt(int fd, int level, int name, const void *value, socklen_t len);
int __wrap_getsockname(int fd, struct sockaddr *out, socklen_t *len);
int __wrap_getpeername(int fd, struct sockaddr *out, socklen_t *len);
int __real_poll(struct pollfd *fds, nfds_t n, int timeout_ms);
int __wrap_poll(struct pollfd *fds, nfds_t n, int timeout_ms);
int __wrap___poll_chk(struct pollfd *fds, nfds_t n, int timeout_ms, size_t size);
int __wrap_ppoll(struct pollfd *fds, nfds_t n, const struct timespec *timeout, const sigset_t *mask);
int __wrap___ppoll_chk(struct pollfd *fds, nfds_t n, const struct timespec *timeout, const sigset_t *mask, size_t size);
int __wrap_nanosleep(const struct timespec *duration, struct timespec *left);
unsigned __wrap_sleep(unsigned seconds);

static const char *name_of_address(const char *address)
{
    static const char *const names[NET_SERVERS] = {"a", "b", "c", "d"};
    for (size_t i = 0; i < NET_SERVERS; i++)
        if (strcmp(net.servers[i].address, address) == 0)
            return names[i];
    return names[0];
}

/* Every address has the form of a Unix socket's, with the server's name as its path. */
int __wrap_getaddrinfo(const char *host, const char *port, const struct addrinfo *hints, struct addrinfo **out)
{
    static struct sockaddr_un addresses[] = {{AF_INET, "/a"}, {AF_INET, "/b"}, {AF_INET, "/c"}, {AF_INET, "/d"}};
    if ((hints->ai_flags & AI_NUMERICHOST) != 0)
        return __real_getaddrinfo(host, port, hints, out);
    if (isdigit((unsigned char)host[0]))
        host = name_of_address(host);
    size_t n = strlen(host);
    if (strspn(host, "abcd") < n)
        return EAI_NONAME;
    struct addrinfo *all = calloc(n, sizeof(*all));
    for (size_t i = 0; i < n; i++) {
        all[i].ai_addr = (struct sockaddr *)&addresses[host[i] - 'a'];
        all[i].ai_next = i + 1 < n ? &all[i + 1] : NULL;
    }
    f.n_addresses++;
    *out = all;
    return 0;
}

void __wrap_freeaddrinfo(struct addrinfo *all)
{
    if (all->ai_addrlen != 0) { /* Ours have no length. */
        __real_freeaddrinfo(all);
        return;
    }
    f.n_addresses--;
    free(all);
}

int __wrap_socket(int family, int type, int protocol)
{
    if ((type & ~(SOCK_NONBLOCK | SOCK_CLOEXEC)) == SOCK_DGRAM) { /* Only notifications of systemd are delivered. */
        errno = EAFNOSUPPORT;
        return family == AF_UNIX ? __real_socket(family, type, protocol) : -1;
    }
    if (net.socket_errno != 0)
        return fail_once(&net.socket_errno);
    int i = 0;
    while (f.connections[i].is_open)
        i++;
    f.connections[i] = (struct connection){.is_open = true};
    net.n_sockets++;
    return FIRST_FD + i;
}

int __wrap_connect(int fd, const struct sockaddr *address, socklen_t len)
{
    errno = EBADF;
    if (fd < 0)
        return -1;
    char name = address->sa_data[1];
    errno = ENOENT;
    if (name < 'a' || name >= 'a' + NET_SERVERS) /* It is the socket of a daemon such as nscd, and none is running. */
        return -1;
    struct connection *c = connection_of(fd);
    buf_printf(&net.attempts, "%c ", name);
    c->server = &net.servers[name - 'a'];
    c->writable_ms = fake_now_ms + c->server->stall_ms;
    await(c, POLLOUT, c->server->connect_ms);
    errno = c->server->connect_errno;
    return errno == 0 ? 0 : -1;
}

int __wrap_close(int fd)
{
    if (fd != 0 && fd < FIRST_FD)
        return __real_close(fd);
    struct connection *c = connection_of(fd);
    c->is_open = false;
    buf_fini(&c->replies);
    net.n_sockets--;
    net.n_resets += c->resets_on_close;
    return 0;
}

int __wrap_getsockopt(int fd, int level, int name, void *out, socklen_t *len)
{
    const struct net_server *server = connection_of(fd)->server;
    if (level == SOL_SOCKET)
        *(int *)out = server->socket_error;
    else
        ((struct tcp_info *)out)->tcpi_rtt = server->round_trip_us;
    return 0;
}

int __wrap_setsockopt(int fd, int level, int name, const void *value, socklen_t len)
{
    if (level == SOL_SOCKET && name == SO_LINGER)
        connection_of(fd)->resets_on_close = ((const struct linger *)value)->l_onoff != 0;
    if (level == IPPROTO_TCP && name == TCP_NODELAY)
        net.n_undelayed += *(const int *)value != 0;
    return 0;
}

static int put_address(const char *text, void *out)
{
    struct sockaddr_in v4 = {.sin_family = AF_INET};
    struct sockaddr_in6 v6 = {.sin6_family = AF_INET6};
    if (inet_pton(AF_INET, text, &v4.sin_addr) == 1)
        memcpy(out, &v4, sizeof(v4));
    if (inet_pton(AF_INET6, text, &v6.sin6_addr) == 1)
        memcpy(out, &v6, sizeof(v6));
    return 0;
}

int __wrap_getsockname(int fd, struct sockaddr *out, socklen_t *len)
{
    return put_address(connection_of(fd)->server->local_address, out);
}

int __wrap_getpeername(int fd, struct sockaddr *out, socklen_t *len)
{
    return put_address(connection_of(fd)->server->address, out);
}

static uint64_t ready_ms(const struct pollfd *p)
{
    if (p->fd < 0)
        return UINT64_MAX;
    if (p->fd == NET_INTERRUPT_FD)
        return net.interrupt_ms;
    if (p->fd == NET_TASK_FD)
        return net.task_ms;
    if (p->fd < FIRST_FD)
        return __real_poll(&(struct pollfd){.fd = p->fd, .events = p->events}, 1, 0) > 0 ? 0 : UINT64_MAX;
    const struct connection *c = connection_of(p->fd);
    return p->events == c->awaited ? c->ready_ms : UINT64_MAX;
}

static uint64_t first_event_ms(const struct pollfd *fds, nfds_t n, uint64_t deadline_ms)
{
    for (size_t i = 0; i < n; i++)
        deadline_ms = MIN(deadline_ms, ready_ms(&fds[i]));
    return deadline_ms;
}

int __wrap_poll(struct pollfd *fds, nfds_t n, int timeout_ms)
{
    f.n_polls++;
    assert_true(f.n_polls < POLLS_MAX);
    if (net.poll_errno != 0)
        return fail_once(&net.poll_errno);
    uint64_t deadline_ms = timeout_ms < 0 ? UINT64_MAX : fake_now_ms + (uint64_t)timeout_ms;
    for (;;) {
        uint64_t until_ms = first_event_ms(fds, n, deadline_ms);
        if (until_ms <= fake_now_ms)
            break;
        if (net.on_wait != NULL)
            net.on_wait(until_ms);
        else
            fake_now_ms = until_ms;
    }
    int n_ready = 0;
    for (size_t i = 0; i < n; i++) {
        fds[i].revents = 0;
        if (ready_ms(&fds[i]) <= fake_now_ms) {
            fds[i].revents = fds[i].events;
            n_ready++;
        }
    }
    return n_ready;
}

int __wrap_ppoll(struct pollfd *fds, nfds_t n, const struct timespec *timeout, const sigset_t *mask)
{
    if (timeout == NULL)
        return __wrap_poll(fds, n, -1);
    return __wrap_poll(fds, n, (int)(timeout->tv_sec * 1000 + (timeout->tv_nsec + 999999) / 1000000));
}

int __wrap_nanosleep(const struct timespec *duration, struct timespec *left)
{
    return __wrap_ppoll(NULL, 0, duration, NULL);
}

unsigned __wrap_sleep(unsigned seconds)
{
    return (unsigned)__wrap_poll(NULL, 0, (int)seconds * 1000);
}

/* _FORTIFY_SOURCE may call the next two instead. */
int __wrap___poll_chk(struct pollfd *fds, nfds_t n, int timeout_ms, size_t size)
{
    return __wrap_poll(fds, n, timeout_ms);
}

int __wrap___ppoll_chk(struct pollfd *fds, nfds_t n, const struct timespec *timeout, const sigset_t *mask, size_t size)
{
    return __wrap_ppoll(fds, n, timeout, mask);
}
