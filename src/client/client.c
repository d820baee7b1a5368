/* The client's interface is blocking, but its sockets are not: every wait is a poll with the request's deadline.
 *
 * Connection, resolution, timeout and protocol errors name the server's address. They close the connection, because a
 * late reply would be mistaken for the reply to the next request. An interrupt, such as a signal during `rollcall run`,
 * shortens the deadline but leaves a healthy server enough time to reply. */
#include "client/client.h"

#include <errno.h>
#include <netdb.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <arpa/inet.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include "api/resp/version.h"
#include "base/io/clock.h"
#include "base/io/file.h"
#include "base/minmax.h"
#include "base/text/ascii.h"
#include "base/text/cstr.h"
#include "base/text/host_port.h"
#include "base/xalloc.h"
#include "platform/net/tls.h"

#define PASSWORD_MAX 1024
#define SERVER_MAX   (NI_MAXHOST + 16)

/* ── waiting ── */

/* Returns the time limit for a request that starts now. */
static struct client_wait new_time_limit(const struct client_options *o)
{
    return (struct client_wait){.deadline_ms = clock_mono_ms() + o->timeout_ms, .interrupt_fd = o->interrupt_fd};
}

/* Reacts to an interrupt: stops watching for it, and leaves the request at most CLIENT_INTERRUPT_MS. */
static void shorten_time_limit(struct client_wait *w)
{
    uint64_t soon = clock_mono_ms() + CLIENT_INTERRUPT_MS;
    w->interrupt_fd = -1;
    w->deadline_ms = MIN(w->deadline_ms, soon);
}

/* Returns the timeout for poll: the time until the deadline, or -1 for none. */
static int poll_timeout_ms(const struct client_wait *w)
{
    uint64_t now_ms = clock_mono_ms();
    if (w->deadline_ms <= now_ms)
        return 0;
    uint64_t left_ms = w->deadline_ms - now_ms;
    return left_ms > INT32_MAX ? -1 : (int)left_ms;
}

/* Waits until `fd` is ready. An interrupt shortens the deadline in `w`. Returns 0, or ERR_IO at the deadline or if poll
 * fails. */
static int wait_for(struct client_wait *w, int fd, short events, struct err *e)
{
    for (;;) {
        struct pollfd fds[] = {{.fd = fd, .events = events}, {.fd = w->interrupt_fd, .events = POLLIN}};
        int n = poll(fds, 2, poll_timeout_ms(w));
        if (n > 0 && fds[0].revents != 0)
            return 0;
        if (n > 0)
            shorten_time_limit(w);
        else if (n == 0)
            return err_set(e, ERR_IO, "timed out");
        else if (errno != EINTR)
            return err_set(e, ERR_IO, "%s", strerror(errno));
    }
}

enum transfer { TRANSFER_READ, TRANSFER_WRITE, TRANSFER_HANDSHAKE };

/* Returns a positive number after progress, 0 if the operation would block, ERR_MORE at EOF, or another error. */
static ssize_t try_transfer(struct client *c, enum transfer what, void *data, size_t len, struct err *e)
{
    if (what == TRANSFER_READ)
        return transport_read(c->fd, c->tls, data, len, e);
    if (what == TRANSFER_WRITE)
        return transport_write(c->fd, c->tls, data, len, e);
    return tls_handshake(c->tls, e);
}

/* Waits until the operation makes progress, and returns the number of bytes or an error. EOF is 0 for a read and ERR_IO
 * otherwise. OpenSSL may raise SIGPIPE, which is ignored only here, because it must still end `rollcall ls | head`. */
static ssize_t transfer(struct client *c, enum transfer what, void *data, size_t len, struct err *e)
{
    void (*on_pipe)(int) = signal(SIGPIPE, SIG_IGN);
    ssize_t n = 0;
    while (n == 0) {
        n = try_transfer(c, what, data, len, e);
        if (n != 0)
            break;
        bool wants_write = c->tls != NULL ? tls_wants_write(c->tls) : what == TRANSFER_WRITE;
        n = wait_for(&c->wait, c->fd, wants_write ? POLLOUT : POLLIN, e);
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

/* Connects a non-blocking socket, and waits for the result until the deadline. Returns 0 or ERR_IO. */
static int connect_socket(int fd, const struct sockaddr *address, socklen_t len, struct client_wait *w, struct err *e)
{
    int failure = 0;
    socklen_t size = sizeof(failure);
    if (connect(fd, address, len) == 0)
        return 0;
    if (errno != EINPROGRESS && errno != EINTR)
        return err_set(e, ERR_IO, "%s", strerror(errno));
    int rc = wait_for(w, fd, POLLOUT, e);
    if (rc != 0)
        return rc;
    (void)getsockopt(fd, SOL_SOCKET, SO_ERROR, &failure, &size);
    if (failure != 0)
        return err_set(e, ERR_IO, "%s", strerror(failure));
    return 0;
}

/* Returns a non-blocking stream socket that is connected to the address, or ERR_IO. */
static int connect_to(const struct sockaddr *address, socklen_t len, struct client_wait *w, struct err *e)
{
    int fd = socket(address->sa_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (fd < 0)
        return err_set(e, ERR_IO, "%s", strerror(errno));
    int rc = connect_socket(fd, address, len, w, e);
    if (rc == 0)
        return fd;
    close(fd);
    return rc;
}

/* Resolves the host and tries its addresses in order. Returns a connected descriptor with TCP_NODELAY, ERR_BADARG for
 * an invalid port, or ERR_IO. */
static int connect_host(const char *host, const char *port, struct client_wait *w, struct err *e)
{
    const struct addrinfo hints = {.ai_socktype = SOCK_STREAM, .ai_flags = AI_NUMERICSERV};
    const int one = 1;
    struct addrinfo *found;
    int failure = getaddrinfo(host, port, &hints, &found);
    if (failure == EAI_SERVICE)
        return err_set(e, ERR_BADARG, "the port must be a number up to 65535");
    if (failure != 0)
        return err_set(e, ERR_IO, "%s", gai_strerror(failure));
    int fd = ERR_IO;
    for (struct addrinfo *at = found; at != NULL && fd < 0; at = at->ai_next)
        fd = connect_to(at->ai_addr, at->ai_addrlen, w, e);
    freeaddrinfo(found);
    if (fd >= 0)
        (void)setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &one, sizeof(one));
    return fd;
}

int client_connect(const char *host, const char *port, uint32_t timeout_ms, struct err *e)
{
    struct client_wait w = {.deadline_ms = clock_mono_ms() + timeout_ms, .interrupt_fd = -1};
    return connect_host(host, port, &w, e);
}

/* Returns a descriptor that is connected to the Unix socket, ERR_BADARG for an invalid path, or ERR_IO. */
static int connect_unix(const char *path, struct client_wait *w, struct err *e)
{
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    if (path[0] == '\0' || strlen(path) >= sizeof(address.sun_path))
        return err_set(e, ERR_BADARG, "a Unix socket path must be 1 to %zu bytes long", sizeof(address.sun_path) - 1);
    strcpy(address.sun_path, path);
    return connect_to((const struct sockaddr *)&address, sizeof(address), w, e);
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

/* Connects to "unix:/path", "/path" or a TCP address, and returns the descriptor or a negative error code. Sets `to`
 * unless the server is a Unix socket. */
static int connect_server(const char *server, struct host_port *to, struct client_wait *w, struct err *e)
{
    const char *path = unix_path_of(server);
    if (path != NULL)
        return connect_unix(path, w, e);
    if (!split_server(server, to))
        return err_set(e, ERR_BADARG, "expected host:port, [v6]:port or unix:/path");
    return connect_host(to->host, to->port, w, e);
}

/* ── connection lifecycle ── */

void client_init(struct client *c, const struct client_options *options)
{
    c->fd = -1;
    c->server_index = 0;
    c->tls = NULL;
    c->options = options;
    c->feature_level = FEATURE_LEVEL_1_0;
    c->hello_ms = 0;
    c->wait = (struct client_wait){.deadline_ms = UINT64_MAX, .interrupt_fd = -1};
}

void client_close(struct client *c)
{
    void (*on_pipe)(int) = signal(SIGPIPE, SIG_IGN);
    tls_close(c->tls);
    signal(SIGPIPE, on_pipe);
    c->tls = NULL;
    if (c->fd >= 0)
        close(c->fd);
    c->fd = -1;
}

size_t client_server_count(const struct client *c)
{
    return count_servers(c->options->server);
}

void client_failover(struct client *c)
{
    client_close(c);
    c->server_index = (c->server_index + 1) % client_server_count(c);
}

/* Reads the first line of a file, without its line ending. Returns 0, or ERR_BADARG if it is unreadable or empty. */
static int password_read(const char *path, char out[PASSWORD_MAX], struct err *e)
{
    ssize_t len = file_read_line(path, out, PASSWORD_MAX);
    if (len > 0)
        return 0;
    const char *reason = len < 0 ? strerror(errno) : "its first line is empty";
    return err_set(e, ERR_BADARG, "cannot read the token file %s: %s", path, reason);
}

/* Sends AUTH with the password from the password file. Returns 0, ERR_UNAVAILABLE from a node that has not loaded its
 * tokens, ERR_NOAUTH for any other error reply, or the error of reading the file or of the request. */
static int authenticate(struct client *c, struct err *e)
{
    char password[PASSWORD_MAX];
    struct reply r;
    int rc = password_read(c->options->password_file, password, e);
    if (rc == 0)
        rc = client_call(c, (const char *const[]){"AUTH", password}, 2, &r, e);
    if (rc != 0)
        return rc;
    if (r.type == REPLY_ERROR)
        rc = err_set(e, reply_is_unavailable(&r) ? ERR_UNAVAILABLE : ERR_NOAUTH, "%s", r.text);
    reply_fini(&r);
    return rc;
}

/* Sets up TLS on the connected socket and completes the handshake. Returns 0 or an error; the caller then closes the
 * connection. */
static int start_tls(struct client *c, struct tls *tls, const char *host, struct err *e)
{
    if (tls_open(tls, c->fd, host, &c->tls) != 0)
        return err_set_code(e, ERR_NOMEM);
    ssize_t n = transfer(c, TRANSFER_HANDSHAKE, NULL, 0, e);
    return n < 0 ? (int)n : 0;
}

/* Connects the client to one server. Uses TLS unless `tls` is NULL or the server is a Unix socket. */
static int open_one(struct client *c, const char *server, struct tls *tls, struct err *e)
{
    struct host_port to = {.host = ""};
    int fd = connect_server(server, &to, &c->wait, e);
    if (fd < 0)
        return fd;
    c->fd = fd;
    if (tls == NULL || to.host[0] == '\0')
        return 0;
    int rc = start_tls(c, tls, to.host, e);
    if (rc == 0)
        return 0;
    client_close(c);
    if (c->options->tls_note == NULL)
        return rc;
    const struct err cause = *e;
    return err_set(e, rc, "%s; %s", cause.text, c->options->tls_note);
}

/* Tries each server once, starting with the current one, and divides the timeout equally among them. Stops at a
 * connection or an invalid address, and leaves c->server_index at that server. Returns 0 or the last error. */
static int open_any(struct client *c, struct tls *tls, struct err *e)
{
    char server[SERVER_MAX];
    size_t n = client_server_count(c);
    int rc = ERR_IO;
    for (size_t i = 0; i < n; i++) {
        if (i > 0)
            c->server_index = (c->server_index + 1) % n;
        server_at(c->options->server, c->server_index, server);
        c->wait = new_time_limit(c->options);
        c->wait.deadline_ms = clock_mono_ms() + c->options->timeout_ms / n;
        rc = open_one(c, server, tls, e);
        if (rc == 0 || rc == ERR_BADARG)
            break;
    }
    return rc;
}

/* Interprets the reply to HELLO. Returns 0 if the protocol version matches or a password is missing, ERR_UNAVAILABLE if
 * the server refuses the connection, and ERR_FORMAT for another program or version. */
static int check_hello(const struct client *c, const struct reply *hello, struct err *e)
{
    char server[SERVER_MAX];
    if (reply_is_error(hello, "NOAUTH"))
        return 0; /* The client's request will be rejected too, and that error names the command. */
    if (reply_is_error(hello, "LIMIT") || reply_is_unavailable(hello))
        return err_set(e, ERR_UNAVAILABLE, "%s", hello->text);
    server_at(c->options->server, c->server_index, server);
    if (hello->type == REPLY_ERROR)
        return err_set(e, ERR_FORMAT, "the server at %s rejected HELLO: %s", server, hello->text);
    int64_t version = reply_field_number(hello, "rollcall_protocol", -1);
    if (version < 0)
        return err_set(e, ERR_FORMAT, "the server at %s is not rollcalld, or does not state its protocol version",
                       server);
    if (version != PROTOCOL_VERSION)
        return err_set(e, ERR_FORMAT,
                       "rollcalld at %s speaks protocol version %lld, but this client speaks version %d; use the "
                       "client of rollcall %.32s",
                       server, (long long)version, PROTOCOL_VERSION, reply_field_text(hello, "version", "?"));
    return 0;
}

/* Sends HELLO, and notes the feature level in its reply. Returns 0, or an error of client_call or check_hello. */
static int send_hello(struct client *c, struct err *e)
{
    struct reply hello;
    c->feature_level = FEATURE_LEVEL_1_0;
    c->hello_ms = clock_mono_ms();
    int rc = client_call(c, (const char *const[]){"HELLO", "3"}, 2, &hello, e);
    if (rc != 0)
        return rc;
    rc = check_hello(c, &hello, e);
    if (rc == 0)
        c->feature_level = reply_field_number(&hello, "feature_level", FEATURE_LEVEL_1_0);
    reply_fini(&hello);
    return rc;
}

bool client_may_use(struct client *c, enum feature feature)
{
    if (c->fd < 0)
        return false;
    if (clock_mono_ms() - c->hello_ms >= CLIENT_FEATURES_MS) {
        struct err ignored;
        size_t server_index = c->server_index;
        (void)send_hello(c, &ignored);
        c->server_index = server_index; /* After a failure, the next request fails too, and selects the next server. */
    }
    return c->feature_level >= feature;
}

/* Authenticates, selects RESP3 for its maps and booleans, and checks the protocol version before any request is
 * sent. */
static int greet(struct client *c, struct err *e)
{
    if (c->options->password_file != NULL) {
        int rc = authenticate(c, e);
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
    reply_source_init(&c->source, source_read, c);
    return 0;
}

int client_open(struct client *c, struct err *e)
{
    int rc = ERR_IO;
    client_close(c);
    for (size_t left = client_server_count(c); left > 0; left--) {
        rc = client_open_transport(c, e);
        if (rc != 0)
            return rc;
        rc = greet(c, e);
        if (rc != 0 && c->fd >= 0)
            client_failover(c); /* During a rotation, the next node may know the token. */
        bool is_fault_of_node = rc == ERR_IO || rc == ERR_UNAVAILABLE;
        if (!is_fault_of_node)
            break;
    }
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
    xbuf_check(requests);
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
    struct sockaddr_storage a;
    socklen_t len = sizeof(a);
    strcpy(out, "127.0.0.1");
    if (c->fd < 0)
        return;
    if (get(c->fd, (struct sockaddr *)&a, &len) != 0)
        return;
    if (a.ss_family == AF_INET)
        inet_ntop(AF_INET, &((const struct sockaddr_in *)(const void *)&a)->sin_addr, out, CLIENT_ADDRESS_MAX);
    if (a.ss_family == AF_INET6)
        inet_ntop(AF_INET6, &((const struct sockaddr_in6 *)(const void *)&a)->sin6_addr, out, CLIENT_ADDRESS_MAX);
}

void client_local_address(const struct client *c, char out[CLIENT_ADDRESS_MAX])
{
    address_of(c, getsockname, out);
}

void client_server_address(const struct client *c, char out[CLIENT_ADDRESS_MAX])
{
    address_of(c, getpeername, out);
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
