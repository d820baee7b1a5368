/* Connects to a rollcall server, sends requests and receives their replies. The client's interface is blocking, but its
 * sockets are not: every wait is a poll with the request's deadline.
 *
 * Connection, resolution, timeout and protocol errors name the server's address. They close the connection, because a
 * late reply would be mistaken for the reply to the next request. An interrupt, such as a signal during `rollcall run`,
 * shortens the deadline but leaves a healthy server enough time to reply. */
#include "config.h" /* _GNU_SOURCE */

#include "client/client.h"

#include <errno.h>
#include <netdb.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include "base/hash.h"
#include "base/io/clock.h"
#include "base/minmax.h"
#include "base/text/ascii.h"
#include "base/text/cstr.h"
#include "base/text/host_port.h"
#include "base/xalloc.h"
#include "client/freshness.h"
#include "client/hello.h"
#include "client/own_server.h"
#include "client/settings.h"
#include "client/token_file.h"
#include "model/spec/spec.h"
#include "platform/net/socket_address.h"
#include "platform/net/sockopt.h"
#include "platform/net/tls.h"

#define SERVER_MAX     (NI_MAXHOST + 16)
#define ROUTE_PROBE_MS 100  /* What a dead server costs client_choose_server. */
#define NEAR_US        5000 /* Round trips within a region differ by less. */

/* ── waiting ── */

/* Returns the time limit for a request that starts now. */
static struct client_wait new_time_limit(const struct client_options *o)
{
    return (struct client_wait){
        .deadline_ms = clock_mono_ms() + o->timeout_ms, .interrupt_fd = o->interrupt_fd, .task = o->task};
}

/* Reacts to an interrupt: stops watching for it, and leaves the request at most CLIENT_INTERRUPT_MS. */
static void shorten_time_limit(struct client_wait *w)
{
    uint64_t soon = clock_mono_ms() + CLIENT_INTERRUPT_MS;
    w->interrupt_fd = -1;
    w->deadline_ms = MIN(w->deadline_ms, soon);
}

/* Waits until one of the `n` descriptors is ready. `fds` has room for two more: the task's, and the interrupt, which
 * shortens the deadline in `w`. Returns 0, or ERR_IO at the deadline or if poll fails. */
static int wait_for(struct client_wait *w, struct pollfd *fds, size_t n, struct err *e)
{
    for (;;) {
        uint64_t task_ms = w->task != NULL ? w->task->run(w->task->arg) : UINT64_MAX;
        fds[n] = (struct pollfd){.fd = w->interrupt_fd, .events = POLLIN};
        fds[n + 1] = (struct pollfd){.fd = w->task != NULL ? w->task->fd : -1, .events = POLLIN};
        int n_ready = poll(fds, n + 2, clock_left_ms(MIN(w->deadline_ms, task_ms)));
        if (n_ready < 0 && errno != EINTR)
            return err_set(e, ERR_IO, "%s", strerror(errno));
        if (n_ready > (fds[n].revents != 0) + (fds[n + 1].revents != 0))
            return 0;
        if (clock_mono_ms() >= w->deadline_ms)
            return err_set(e, ERR_IO, "timed out");
        if (fds[n].revents != 0)
            shorten_time_limit(w);
    }
}

enum transfer { TRANSFER_READ, TRANSFER_WRITE };

/* Waits until the operation makes progress, and returns the number of bytes or an error. EOF is 0 for a read and ERR_IO
 * otherwise. OpenSSL may raise SIGPIPE, which is ignored only around its calls, because it must still end
 * `rollcall ls | head`. */
static ssize_t transfer(struct client *c, enum transfer what, void *data, size_t len, struct err *e)
{
    void (*on_pipe)(int) = signal(SIGPIPE, SIG_IGN);
    ssize_t n = 0;
    while (n == 0) {
        if (what == TRANSFER_READ)
            n = transport_read(c->fd, c->tls, data, len, e);
        else
            n = transport_write(c->fd, c->tls, data, len, e);
        if (n != 0)
            break;
        bool wants_write = c->tls != NULL ? tls_wants_write(c->tls) : what == TRANSFER_WRITE;
        struct pollfd fds[3] = {{.fd = c->fd, .events = wants_write ? POLLOUT : POLLIN}};
        n = wait_for(&c->wait, fds, 1, e);
    }
    signal(SIGPIPE, on_pipe);
    if (n != ERR_MORE)
        return n;
    return what == TRANSFER_READ ? 0 : ERR_IO;
}

/* Reads for the reply parser from the client `arg`. Returns the number of bytes, 0 at EOF, or a negative error code. */
static int source_read(void *arg, void *to, size_t cap, struct err *e)
{
    return (int)transfer(arg, TRANSFER_READ, to, cap, e);
}

static int send_all(struct client *c, const struct buf *b, struct err *e)
{
    for (size_t sent = 0; sent < b->len;) {
        ssize_t n = transfer(c, TRANSFER_WRITE, b->data + sent, b->len - sent, e);
        if (n < 0)
            return (int)n;
        sent += (size_t)n;
    }
    return 0;
}

/* ── connecting ── */

/* A connection that is being set up. The attempt_ functions do not wait. They return ERR_MORE until it is complete, and
 * then 0 or an error. */
struct attempt {
    struct pollfd *socket; /* borrowed; the descriptor is -1 after a failure */
    struct host_port to;   /* The host is "" for a Unix socket. */
    struct addrinfo *addresses, *address, *next_address;
    struct tls_conn *tls;
    const char *tls_name;
    bool checks_listener;
};

static void attempt_close(struct attempt *a)
{
    tls_close(a->tls);
    a->tls = NULL;
    if (a->socket->fd >= 0)
        close(a->socket->fd);
    a->socket->fd = -1;
}

static int attempt_fail(struct attempt *a, int error, struct err *e)
{
    attempt_close(a);
    return err_set(e, ERR_IO, "%s", strerror(error));
}

static int attempt_connect(struct attempt *a, const struct sockaddr *address, socklen_t len, struct err *e)
{
    int fd = socket(address->sa_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    *a->socket = (struct pollfd){.fd = fd, .events = POLLOUT};
    if (fd < 0)
        return attempt_fail(a, errno, e);
    if (address->sa_family == AF_INET6) /* The source address is registered, and identifies the host's drain. */
        socket_prefer_stable_source(fd);
    if (connect(fd, address, len) == 0 || errno == EINPROGRESS || errno == EINTR)
        return ERR_MORE;
    return attempt_fail(a, errno, e);
}

/* Continues with the host's remaining addresses. Leaves `e` as it is if there are none. */
static int attempt_next_address(struct attempt *a, struct err *e)
{
    int rc = ERR_IO;
    for (; rc == ERR_IO && a->next_address != NULL; a->next_address = a->next_address->ai_next) {
        a->address = a->next_address;
        if (!a->checks_listener || own_server_check_listener(a->address, e) == 0)
            rc = attempt_connect(a, a->address->ai_addr, a->address->ai_addrlen, e);
    }
    return rc;
}

/* Resolves the host, which may block. An invalid port is ERR_BADARG. */
static int attempt_start_tcp(struct attempt *a, const char *host, const char *port, struct err *e)
{
    const struct addrinfo hints = {.ai_socktype = SOCK_STREAM, .ai_flags = AI_NUMERICSERV};
    int failure = getaddrinfo(host, port, &hints, &a->addresses);
    if (failure == EAI_SERVICE)
        return err_set(e, ERR_BADARG, "the port must be a number up to 65535");
    if (failure != 0)
        return err_set(e, ERR_IO, "%s", gai_strerror(failure));
    a->next_address = a->addresses;
    return attempt_next_address(a, e);
}

static int attempt_start_unix(struct attempt *a, const char *path, struct err *e)
{
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    if (path[0] == '\0' || strlen(path) >= sizeof(address.sun_path))
        return err_set(e, ERR_BADARG, "a Unix socket path must be 1 to %zu bytes long", sizeof(address.sun_path) - 1);
    strcpy(address.sun_path, path);
    return attempt_connect(a, (const struct sockaddr *)&address, sizeof(address), e);
}

static int attempt_handshake(struct attempt *a, struct err *e)
{
    ssize_t n = tls_handshake(a->tls, e);
    if (n > 0)
        return 0;
    if (n == 0) {
        a->socket->events = tls_wants_write(a->tls) ? POLLOUT : POLLIN;
        return ERR_MORE;
    }
    return n == ERR_MORE ? ERR_IO : (int)n;
}

/* Call it when the socket is ready. Uses TLS unless `tls` is NULL or the server is a Unix socket. */
static int attempt_continue(struct attempt *a, struct tls *tls, struct err *e)
{
    if (a->tls != NULL)
        return attempt_handshake(a, e);

    int failure = 0;
    socklen_t size = sizeof(failure);
    (void)getsockopt(a->socket->fd, SOL_SOCKET, SO_ERROR, &failure, &size);
    if (failure != 0) {
        (void)attempt_fail(a, failure, e);
        return attempt_next_address(a, e);
    }
    if (a->checks_listener && a->address != NULL && own_server_check_listener(a->address, e) != 0)
        return ERR_IO; /* The listener has changed since the first check. */

    (void)sockopt_set(a->socket->fd, IPPROTO_TCP, TCP_NODELAY, 1);
    if (tls == NULL || a->to.host[0] == '\0')
        return 0;
    if (tls_open(tls, a->socket->fd, a->tls_name != NULL ? a->tls_name : a->to.host, &a->tls) != 0)
        return err_set_code(e, ERR_NOMEM);
    return attempt_handshake(a, e);
}

int client_connect(const char *host, const char *port, uint32_t timeout_ms, struct err *e)
{
    struct client_wait w = {.deadline_ms = clock_mono_ms() + timeout_ms, .interrupt_fd = -1};
    struct pollfd fds[3] = {{.fd = -1}};
    struct attempt a = {.socket = fds};
    int rc = attempt_start_tcp(&a, host, port, e);
    while (rc == ERR_MORE) {
        rc = wait_for(&w, fds, 1, e);
        if (rc == 0)
            rc = attempt_continue(&a, NULL, e);
    }
    if (a.addresses != NULL)
        freeaddrinfo(a.addresses);
    if (rc == 0)
        return fds[0].fd;
    attempt_close(&a);
    return rc;
}

/* Counts the entries of a comma-separated list. */
static size_t count_servers(const char *list)
{
    size_t n = 1;
    for (; *list != '\0'; list++)
        if (*list == ',')
            n++;
    return n;
}

/* Copies the list entry with the given zero-based index to `out`. An overlong entry yields "". The index
 * wraps around, because the list may have become shorter. */
static void server_at(const char *list, size_t number, char out[SERVER_MAX])
{
    for (number %= count_servers(list); number > 0; number--)
        list = strchr(list, ',') + 1;
    size_t len = strcspn(list, ",");
    if (len >= SERVER_MAX)
        len = 0;
    cstr_from_bytes(out, list, len);
}

static bool split_server(const char *server, struct host_port *out)
{
    bool is_url = strstr(server, "://") != NULL; /* as for Consul or Redis */
    return !is_url && host_port_split(server, CLIENT_DEFAULT_PORT, out) && out->host[0] != '\0';
}

/* Returns the path of "unix:/path" or "/path", or NULL for a TCP address. */
static const char *unix_path_of(const char *server)
{
    static const char prefix[] = "unix:";
    if (ascii_has_prefix(server, prefix))
        return server + strlen(prefix);
    return server[0] == '/' ? server : NULL;
}

static bool is_same_server(const char *a, const char *b)
{
    struct host_port parts_a, parts_b;
    const char *path_a = unix_path_of(a);
    const char *path_b = unix_path_of(b);
    if (path_a != NULL && path_b != NULL)
        return strcmp(path_a, path_b) == 0;
    if (path_a != NULL || path_b != NULL)
        return false;
    if (!split_server(a, &parts_a) || !split_server(b, &parts_b))
        return false;
    return strcasecmp(parts_a.host, parts_b.host) == 0 && strcmp(parts_a.port, parts_b.port) == 0;
}

static bool is_listed(const char *server, const char *list)
{
    char entry[SERVER_MAX];
    for (size_t i = 0; i < count_servers(list); i++) {
        server_at(list, i, entry);
        if (is_same_server(server, entry))
            return true;
    }
    return false;
}

bool client_servers_are_among(const char *servers, const char *listed)
{
    char server[SERVER_MAX];
    for (size_t i = 0; i < count_servers(servers); i++) {
        server_at(servers, i, server);
        if (!is_listed(server, listed))
            return false;
    }
    return true;
}

/* Starts to connect to "unix:/path", "/path" or a TCP address. */
static int attempt_start(struct attempt *a, const char *server, struct err *e)
{
    const char *path = unix_path_of(server);
    if (a->checks_listener && cstr_equal(path, CLIENT_DEFAULT_SOCKET) && access(path, F_OK) != 0)
        server = CLIENT_DEFAULT_SERVER; /* for --dev, or a [registry] listen without the socket */
    else if (path != NULL)
        return attempt_start_unix(a, path, e);
    if (!split_server(server, &a->to))
        return err_set(e, ERR_BADARG, "expected host:port, [v6]:port or unix:/path");
    return attempt_start_tcp(a, a->to.host, a->to.port, e);
}

/* ── connection lifecycle ── */

void client_init(struct client *c, const struct client_options *options)
{
    c->fd = -1;
    c->server_index = 0;
    c->tls = NULL;
    c->options = options;
    c->is_overloaded = false;
    c->freshness = (struct client_freshness){.is_known = false};
    c->wait = (struct client_wait){.deadline_ms = UINT64_MAX, .interrupt_fd = -1};
}

/* Closes the connection with a reset, which also tells a stalled server that nobody awaits its replies. */
static void abandon(struct client *c)
{
    void (*on_pipe)(int) = signal(SIGPIPE, SIG_IGN);
    tls_close(c->tls);
    signal(SIGPIPE, on_pipe);
    c->tls = NULL;
    c->is_overloaded = false;
    if (c->fd >= 0)
        close(c->fd);
    c->fd = -1;
}

void client_close(struct client *c)
{
    if (c->fd >= 0)
        sockopt_reset_on_close(c->fd, false);
    abandon(c);
}

void client_watch_host(const struct client *c, uint32_t limit_ms)
{
    (void)sockopt_set(c->fd, SOL_SOCKET, SO_KEEPALIVE, 1);
    (void)sockopt_set(c->fd, IPPROTO_TCP, TCP_KEEPIDLE, 1);
    (void)sockopt_set(c->fd, IPPROTO_TCP, TCP_KEEPINTVL, 1);
    (void)sockopt_set(c->fd, IPPROTO_TCP, TCP_USER_TIMEOUT, (int)limit_ms);
}

size_t client_server_count(const struct client *c)
{
    return count_servers(c->options->server);
}

void client_write_server(const struct client *c, size_t index, struct buf *out)
{
    char server[SERVER_MAX];
    server_at(c->options->server, index, server);
    buf_puts(out, server);
}

void client_failover(struct client *c)
{
    client_close(c);
    c->server_index = (c->server_index + 1) % client_server_count(c);
}

/* Sends AUTH with the password from the file `path`. Returns 0, ERR_UNAVAILABLE from a node that has not loaded its
 * tokens, ERR_NOAUTH for any other error reply, or the error of reading the file or of the request. */
static int authenticate(struct client *c, const char *path, struct err *e)
{
    char password[CLIENT_TOKEN_MAX];
    struct reply r;
    if (!own_server_may_send_token(c->fd, path))
        return err_set(e, ERR_NOAUTH,
                       "%s is only for the Unix socket; add that to [registry] listen, or use another token", path);
    int rc = token_file_read(c->options, password, e);
    if (rc == 0)
        rc = client_call(c, (const char *const[]){"AUTH", password}, 2, &r, e);
    if (rc != 0)
        return rc;
    bool is_unneeded = c->options->has_local_token && reply_is_error(&r, "BADARG"); /* The server is open again. */
    if (r.type == REPLY_ERROR && !is_unneeded)
        rc = err_set(e, reply_is_unavailable(&r) ? ERR_UNAVAILABLE : ERR_NOAUTH, "%s (token file %s)", r.text, path);
    reply_fini(&r);
    if (rc == ERR_NOAUTH && !cstr_is_empty(c->options->piped_token))
        token_file_reread_pipe(c->options);
    return rc;
}

/* The attempts of one client_open_transport. The arrays are indexed like the list of servers. */
struct race {
    struct attempt *attempts;
    struct pollfd *sockets;
    size_t n, n_open;
    struct tls *tls;
};

/* Continues the attempts whose sockets are ready. Gives the client the first connection that is complete. */
static void race_continue(struct race *r, struct client *c, struct err *e)
{
    for (size_t i = 0; i < r->n && c->fd < 0; i++) {
        struct attempt *a = &r->attempts[i];
        if (a->socket->revents == 0)
            continue;
        int rc = attempt_continue(a, r->tls, e);
        c->has_begun_tls |= a->tls != NULL;
        if (rc == ERR_MORE)
            continue;
        if (rc == 0) {
            c->server_index = i;
            c->fd = a->socket->fd;
            c->tls = a->tls;
            a->socket->fd = -1;
            a->tls = NULL;
        }
        attempt_close(a);
        r->n_open--;
    }
}

/* Tries each server once, starting with the current one. The next attempt starts when the latest has failed or has had
 * its share of the timeout. Earlier ones continue meanwhile (as in RFC 8305), because their servers may only be slow.
 * Returns 0, ERR_BADARG or ERR_IO, and leaves c->server_index at the server that is connected or was tried last. */
static int race_run(struct race *r, struct client *c, struct err *e)
{
    char server[SERVER_MAX];
    size_t first = c->server_index;
    for (size_t k = 0; k < r->n && c->fd < 0; k++) {
        c->server_index = (first + k) % r->n;
        struct attempt *latest = &r->attempts[c->server_index];
        server_at(c->options->server, c->server_index, server);
        int rc = attempt_start(latest, server, e);
        if (rc == ERR_BADARG)
            return rc;
        if (rc == ERR_MORE)
            r->n_open++;

        bool is_last = k == r->n - 1;
        c->wait = new_time_limit(c->options);
        if (!is_last)
            c->wait.deadline_ms = clock_mono_ms() + c->options->timeout_ms / r->n;

        while (c->fd < 0) {
            bool has_hope = is_last ? r->n_open > 0 : latest->socket->fd >= 0;
            if (!has_hope || wait_for(&c->wait, r->sockets, r->n, e) != 0)
                break;
            race_continue(r, c, e);
        }
    }
    return c->fd >= 0 ? 0 : ERR_IO;
}

/* Connects to any server, like race_run. */
static int open_any(struct client *c, struct tls *tls, struct err *e)
{
    struct race r = {.n = client_server_count(c), .tls = tls};
    r.attempts = xcalloc(r.n, sizeof(*r.attempts));
    r.sockets = xcalloc(r.n + 2, sizeof(*r.sockets));
    for (size_t i = 0; i < r.n; i++) {
        r.sockets[i].fd = -1;
        r.attempts[i].socket = &r.sockets[i];
        r.attempts[i].tls_name = c->options->tls_name;
        r.attempts[i].checks_listener = c->options->checks_listener;
    }

    void (*on_pipe)(int) = signal(SIGPIPE, SIG_IGN);
    c->has_begun_tls = false;
    int rc = race_run(&r, c, e);

    for (size_t i = 0; i < r.n; i++) {
        attempt_close(&r.attempts[i]);
        if (r.attempts[i].addresses != NULL)
            freeaddrinfo(r.attempts[i].addresses);
    }
    signal(SIGPIPE, on_pipe);
    free(r.attempts);
    free(r.sockets);

    if (rc == 0 || !c->has_begun_tls || c->options->tls_note == NULL)
        return rc;
    const struct err cause = *e;
    return err_set(e, rc, "%s; %s", cause.text, c->options->tls_note);
}

/* Sends HELLO, and notes what its reply says. Returns 0, or an error of client_call or hello_check. */
static int send_hello(struct client *c, struct err *e)
{
    struct reply hello;
    int rc = client_call(c, (const char *const[]){"HELLO", "3"}, 2, &hello, e);
    if (rc != 0)
        return rc;
    char server[SERVER_MAX];
    server_at(c->options->server, c->server_index, server);
    rc = hello_check(&hello, server, e);
    c->is_overloaded = reply_field_is_true(&hello, "overloaded");
    c->is_server_full = reply_is_error(&hello, "LIMIT");
    c->is_operator = reply_field_is_true(&hello, "operator");
    c->has_local_rights = !c->is_operator && reply_field(&hello, "operator") != NULL;
    if (rc == 0)
        client_freshness_note(c, &hello);
    reply_fini(&hello);
    return rc;
}

/* Authenticates, selects RESP3 for its maps and booleans, and checks the protocol version before any request is
 * sent. */
int client_greet(struct client *c, struct err *e)
{
    if (c->options->password_file != NULL) {
        int rc = authenticate(c, c->options->password_file, e);
        if (rc != 0)
            return rc;
    }
    return send_hello(c, e);
}

int client_open_transport(struct client *c, struct err *e)
{
    const struct tls_files files = {.ca = c->options->tls_ca, .is_resp = true};
    struct err cause = {.code = 0};
    struct tls *tls = NULL;
    if (c->options->has_tls || files.ca != NULL) {
        if (tls_new(&files, &tls, &cause) != 0)
            return err_set(e, ERR_BADARG, "cannot read the CA file %s", cause.text);
    }

    int rc = open_any(c, tls, &cause);
    tls_free(tls);
    if (rc == ERR_BADARG)
        return err_set(e, rc, "invalid server address \"%s\": %s", c->options->server, cause.text);
    if (rc != 0 && c->options->server_file != NULL)
        return err_set(e, rc, "cannot reach rollcalld at %.100s (from %s): %s", c->options->server,
                       c->options->server_file, cause.text);
    if (rc != 0)
        return err_set(e, rc, "cannot reach rollcalld at %s: %s", c->options->server, cause.text);

    /* If this process is killed, the kernel would otherwise retransmit for minutes, and an old REPORT could follow a
     * newer one. */
    sockopt_reset_on_close(c->fd, true);
    reply_source_init(&c->source, source_read, c);
    return 0;
}

/* Moves the connection to the default Unix socket if the user is an operator there, as a member of the group is. */
static void retry_on_socket(struct client *c)
{
    struct client_options on_socket = *c->options;
    struct client other;
    if (!client_use_default_socket(&on_socket))
        return;
    client_init(&other, &on_socket);
    if (client_open_transport(&other, NULL) == 0 && client_greet(&other, NULL) == 0 && other.is_operator) {
        client_close(c);
        c->fd = other.fd;
        other.fd = -1;
    }
    client_close(&other);
}

/* Opens the first server that responds, starting with the current one. Stores its index in *tried, even if it then
 * refuses the client. */
static int open_first(struct client *c, size_t *tried, struct err *e)
{
    int rc = ERR_IO;
    client_close(c);
    for (size_t left = client_server_count(c); left > 0; left--) {
        rc = client_open_transport(c, e);
        if (rc != 0)
            return rc;
        *tried = c->server_index;
        rc = client_greet(c, e);
        if (rc != 0 && c->fd >= 0)
            client_failover(c); /* During a rotation, the next node may know the token. */
        bool is_fault_of_node = rc == ERR_IO || rc == ERR_UNAVAILABLE;
        if (!is_fault_of_node)
            break;
    }
    return rc;
}

int client_open(struct client *c, struct err *e)
{
    size_t tried = 0, fresh_index;
    int rc = open_first(c, &tried, e);

    /* A stale node rejects the tokens that it has missed, and tells a stranger nothing about itself. */
    bool may_be_stale = rc == ERR_NOAUTH || (rc == 0 && client_freshness_is_worth_searching(c));
    if (may_be_stale && client_freshness_find_server(c, tried, &fresh_index)) {
        c->server_index = fresh_index;
        rc = open_first(c, &tried, e);
    }

    if (rc == 0 && c->has_local_rights)
        retry_on_socket(c);
    return rc;
}

/* Returns a hint if the user may have given the server's DNS or HTTP port, which accept connections too: nothing has
 * been received, and the TCP port is not the default. Otherwise returns "". */
static const char *port_hint(const struct client *c, const char *server)
{
    struct host_port to;
    bool has_received = c->source.end > 0;
    bool is_unix = strchr(server, '/') != NULL;
    if (has_received || is_unix)
        return "";
    if (!split_server(server, &to) || strcmp(to.port, CLIENT_DEFAULT_PORT) == 0)
        return "";
    return "; check that this is the registration port (default: " CLIENT_DEFAULT_PORT ")";
}

/* Returns `rc`. If it is an error, closes the connection, selects the next server, and sets `e` to the cause with the
 * failed server's address. */
static int finish_io(struct client *c, int rc, const struct err *cause, struct err *e)
{
    char server[SERVER_MAX];
    if (rc == 0)
        return 0;
    server_at(c->options->server, c->server_index, server);
    abandon(c);
    client_failover(c);
    return err_set(e, rc, "rollcalld at %s: %s%s", server, cause->text, port_hint(c, server));
}

void client_encode(struct buf *requests, const char *const *argv, size_t n)
{
    buf_printf(requests, "*%zu\r\n", n);
    for (size_t i = 0; i < n; i++)
        buf_printf(requests, "$%zu\r\n%s\r\n", strlen(argv[i]), argv[i]);
}

int client_send(struct client *c, const struct buf *requests, struct err *e)
{
    struct err cause = {.code = 0};
    c->wait = new_time_limit(c->options);
    int rc;
    if (c->fd < 0)
        rc = err_set(&cause, ERR_IO, "connection lost");
    else
        rc = send_all(c, requests, &cause);
    return finish_io(c, rc, &cause, e);
}

/* Appends to a refusal why no token was sent. */
static void add_token_note(const struct client *c, struct reply *r)
{
    const char *note = c->options->token_note;
    bool is_refusal = reply_is_error(r, "NOAUTH") || reply_is_error(r, "NOPERM");
    if (note == NULL || !is_refusal)
        return;
    r->text = xrealloc(r->text, r->len + strlen(note) + sizeof(" ()"));
    r->len += (size_t)sprintf(r->text + r->len, " (%s)", note);
}

int client_receive(struct client *c, struct reply *out, struct err *e)
{
    struct err cause = {.code = 0};
    c->wait = new_time_limit(c->options);
    int rc = reply_read(&c->source, out, &cause);
    if (rc == 0)
        add_token_note(c, out);
    return finish_io(c, rc, &cause, e);
}

int client_receive_head(struct client *c, struct reply *out, size_t *n, struct err *e)
{
    struct err cause = {.code = 0};
    c->wait = new_time_limit(c->options);
    int rc = reply_read_head(&c->source, out, n, &cause);
    if (rc == 0)
        add_token_note(c, out);
    return finish_io(c, rc, &cause, e);
}

int client_call(struct client *c, const char *const *argv, size_t n, struct reply *out, struct err *e)
{
    struct buf request = {0};
    client_encode(&request, argv, n);
    int rc = client_send(c, &request, e);
    buf_fini(&request);
    if (rc != 0)
        return rc;
    return client_receive(c, out, e);
}

bool client_await_input(const struct client *c, uint64_t until_ms)
{
    struct client_wait wait = {.deadline_ms = until_ms, .interrupt_fd = -1};
    struct pollfd fds[3] = {{.fd = c->fd, .events = POLLIN}};
    return c->source.at < c->source.end || wait_for(&wait, fds, 1, NULL) == 0;
}

int client_receive_frame(struct client *c, struct reply *out, struct err *e)
{
    struct err cause = {.code = 0};
    c->wait = (struct client_wait){.deadline_ms = UINT64_MAX, .interrupt_fd = -1};
    int rc = reply_read(&c->source, out, &cause);
    return finish_io(c, rc, &cause, e);
}

/* Formats the IP address that `get`, which is getsockname or getpeername, returns for the connection. Yields
 * "127.0.0.1" if there is none. */
static void address_of(const struct client *c, int (*get)(int fd, struct sockaddr *to, socklen_t *len),
                       char out[CLIENT_ADDRESS_MAX])
{
    union socket_address a;
    socklen_t len = sizeof(a);
    strcpy(out, "127.0.0.1");
    if (c->fd < 0 || get(c->fd, &a.any, &len) != 0 || a.any.sa_family == AF_UNIX)
        return;
    const struct ip_endpoint at = socket_address_endpoint(&a);
    ip_endpoint_address(&at, out);
}

void client_local_address(const struct client *c, char out[CLIENT_ADDRESS_MAX])
{
    address_of(c, getsockname, out);
}

void client_server_address(const struct client *c, char out[CLIENT_ADDRESS_MAX])
{
    address_of(c, getpeername, out);
}

/* How this host reaches a server. */
struct route {
    char local[CLIENT_ADDRESS_MAX];
    uint32_t round_trip_us;
    bool is_own_host;
};

/* Returns false if the server does not accept a connection at once. */
static bool probe_route(const char *server, struct route *out)
{
    struct host_port to;
    *out = (struct route){.is_own_host = unix_path_of(server) != NULL};
    if (out->is_own_host)
        return true;
    if (!split_server(server, &to))
        return false;
    struct client probe = {.fd = client_connect(to.host, to.port, ROUTE_PROBE_MS, NULL)};
    if (probe.fd < 0)
        return false;

    char remote[CLIENT_ADDRESS_MAX];
    struct tcp_info info = {0};
    socklen_t size = sizeof(info);
    (void)getsockopt(probe.fd, IPPROTO_TCP, TCP_INFO, &info, &size);
    client_local_address(&probe, out->local);
    client_server_address(&probe, remote);
    close(probe.fd);
    out->round_trip_us = info.tcpi_rtt;
    out->is_own_host = strcmp(out->local, remote) == 0 || host_is_loopback(remote);
    return true;
}

void client_choose_server(struct client *c, size_t avoided)
{
    char server[SERVER_MAX];
    struct route route, first = {.local = ""};
    uint64_t best_score = 0;
    for (size_t i = 0; i < client_server_count(c); i++) {
        server_at(c->options->server, i, server);
        if (i == avoided || !probe_route(server, &route))
            continue;
        if (route.is_own_host) {
            c->server_index = i;
            return;
        }

        if (first.local[0] == '\0')
            first = route;
        bool is_near = route.round_trip_us <= first.round_trip_us + NEAR_US;
        bool has_same_address = strcmp(route.local, first.local) == 0;    /* The client may register it. */
        uint64_t score = hash_bytes(route.local, strlen(route.local), i); /* rendezvous hashing */
        if (is_near && has_same_address && score >= best_score) {
            best_score = score;
            c->server_index = i;
        }
    }
}

size_t client_list_request(const char *service, const char *argv[3])
{
    size_t n = 0;
    argv[n++] = "LIST";
    if (service == NULL)
        return n;
    argv[n++] = service;
    if (strcasecmp(service, "CONSISTENT") == 0) /* The server would otherwise read the name as the keyword. */
        argv[n++] = "CONSISTENT";
    return n;
}
