/* Opens the server's listening sockets. This happens once, before privileges are dropped, so that address errors appear
 * at startup. The message suggests a fix if the port is in use or privileged.
 *
 * An address that the host does not have is bound all the same (IP_FREEBIND). The kernel delivers to the socket
 * whenever the address exists, so the server needs no privileges and takes no action when it comes and goes.
 *
 * The DNS sockets of all workers share a port through SO_REUSEPORT. The first UDP and TCP sockets are bound without
 * that option, which fails if another process has the port. The option is set afterwards, so that the others can join.
 *
 * If a port that the kernel assigned for UDP is in use for TCP, another is tried. An existing Unix socket file is
 * replaced only if it refuses connections.
 *
 * The first bind is exclusive because Linux admits any process of the same user to a SO_REUSEPORT group. A second
 * server would otherwise receive half of the queries without notice. */
#include "config.h" /* _GNU_SOURCE */

#include "platform/net/listen.h"

#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

#include "base/log.h"
#include "base/text/cstr.h"
#include "platform/net/socket_address.h"
#include "platform/net/sockopt.h"

#define BACKLOG       1024
#define UDP_BUFFER    (1024 * 1024) /* requested buffer size; the kernel caps it at net.core.rmem_max */
#define PORT_ATTEMPTS 32            /* attempts to get an ephemeral port that is free for UDP and TCP */

enum sharing { EXCLUSIVE, SHARED };

void listen_address(const struct config_listen *at, struct listen_address *out)
{
    memset(out, 0, sizeof(*out));
    if (at->is_unix) {
        struct sockaddr_un *un = (struct sockaddr_un *)&out->addr;
        un->sun_family = AF_UNIX;
        CSTR_COPY(un->sun_path, at->path);
        out->len = sizeof(*un);
    } else {
        const union socket_address ip = socket_address_of(at->is_v6, at->address, at->port);
        memcpy(&out->addr, &ip, sizeof(ip));
        out->len = sizeof(ip);
    }
}

char *listen_text(const struct config_listen *at, char out[LISTEN_TEXT_MAX])
{
    char host[INET6_ADDRSTRLEN] = "";
    if (at->is_unix) {
        snprintf(out, LISTEN_TEXT_MAX, "unix:%s", at->path);
        return out;
    }
    inet_ntop(at->is_v6 ? AF_INET6 : AF_INET, at->address, host, sizeof(host));
    snprintf(out, LISTEN_TEXT_MAX, at->is_v6 ? "[%s]:%u" : "%s:%u", host, at->port);
    return out;
}

bool listen_is_wildcard(const struct config_listen *at)
{
    static const uint8_t any[16];
    return !at->is_unix && memcmp(at->address, any, at->is_v6 ? 16 : 4) == 0;
}

bool listen_is_missing(const struct config_listen *at)
{
    if (at->is_unix)
        return false;
    struct listen_address address;
    union socket_address ip;
    listen_address(at, &address);
    memcpy(&ip, &address.addr, sizeof(ip));
    return socket_address_is_missing(ip);
}

/* Returns true for fe80::/10. */
static bool is_v6_link_local(const struct config_listen *at)
{
    return at->is_v6 && at->address[0] == 0xfe && (at->address[1] & 0xc0) == 0x80;
}

/* Returns advice to append to the error message, or "" if there is none. */
static const char *hint(const struct config_listen *at, int error)
{
    if (error == EACCES && !at->is_unix && at->port < 1024)
        return "; ports below 1024 need root, CAP_NET_BIND_SERVICE or sysctl net.ipv4.ip_unprivileged_port_start";
    if (error == EADDRINUSE)
        return "; find the process that uses it with `ss -lnp`, or listen on another address or port";
    if (error == EINVAL && is_v6_link_local(at))
        return "; to serve an IPv6 link-local address, listen on [::]";
    if (at->is_unix && error == ENOENT)
        return "; its directory does not exist and could not be created";
    return "";
}

/* Closes `fd` unless it is -1, and reports the errno value `error` as ERR_IO. */
static int fail(const struct config_listen *at, int socktype, int fd, int error, struct err *e)
{
    char text[LISTEN_TEXT_MAX];
    if (fd >= 0)
        close(fd);
    const char *protocol = "/tcp";
    if (at->is_unix)
        protocol = "";
    else if (socktype == SOCK_DGRAM)
        protocol = "/udp";
    return err_set(e, ERR_IO, "cannot listen on %s%s: %s%s", listen_text(at, text), protocol, strerror(error),
                   hint(at, error));
}

/* Tunes a DNS socket. Responses have at most 1232 bytes, so ICMP messages that claim a smaller MTU are ignored, and
 * IPv4 sets DF (RFC 9715 section 3.1), which also saves generating a fragment ID. A wildcard socket must report each
 * query's local address; only a failure of that option returns -1. */
static int set_udp_options(int fd, const struct config_listen *at)
{
    (void)sockopt_set(fd, SOL_SOCKET, SO_RCVBUF, UDP_BUFFER);
    (void)sockopt_set(fd, SOL_SOCKET, SO_SNDBUF, UDP_BUFFER);
    if (at->is_v6)
        (void)sockopt_set(fd, IPPROTO_IPV6, IPV6_MTU_DISCOVER, IPV6_PMTUDISC_OMIT);
    else
        (void)sockopt_set(fd, IPPROTO_IP, IP_MTU_DISCOVER, IP_PMTUDISC_PROBE);
    if (!listen_is_wildcard(at))
        return 0;
    if (at->is_v6)
        return sockopt_set(fd, IPPROTO_IPV6, IPV6_RECVPKTINFO, 1);
    return sockopt_set(fd, IPPROTO_IP, IP_PKTINFO, 1);
}

/* Stores the port that `fd` is bound to in at->port. Returns 0, or -1 with errno set. */
static int read_bound_port(struct config_listen *at, int fd)
{
    struct sockaddr_storage addr;
    socklen_t len = sizeof(addr);
    if (getsockname(fd, (struct sockaddr *)&addr, &len) != 0)
        return -1;
    at->port = socket_address_endpoint(&addr).port;
    return 0;
}

/* Sets the options that must precede bind. Returns 0, or -1 with errno set. */
static int set_options(int fd, const struct config_listen *at, int socktype, enum sharing sharing)
{
    int rc = 0;
    if (at->is_v6)
        rc = sockopt_set(fd, IPPROTO_IPV6, IPV6_V6ONLY, 1);
    /* The IPv4 option also applies to IPv6 sockets. Where it is not supported, bind reports a missing address. */
    if (!listen_is_wildcard(at))
        (void)sockopt_set(fd, IPPROTO_IP, IP_FREEBIND, 1);
    if (rc == 0 && socktype == SOCK_STREAM)
        rc = sockopt_set(fd, SOL_SOCKET, SO_REUSEADDR, 1);
    if (rc == 0 && socktype == SOCK_DGRAM)
        rc = set_udp_options(fd, at);
    if (rc == 0 && sharing == SHARED)
        rc = sockopt_set(fd, SOL_SOCKET, SO_REUSEPORT, 1);
    return rc;
}

/* Opens and binds a socket without listening. Returns 0, or -1 with errno set; the caller then closes *fd if >= 0. Port
 * 0 in `at` is replaced by the assigned port. */
static int open_inet(struct config_listen *at, int socktype, enum sharing sharing, int *fd)
{
    struct listen_address address;
    listen_address(at, &address);
    *fd = socket(address.addr.ss_family, socktype | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (*fd < 0)
        return -1;
    if (set_options(*fd, at, socktype, sharing) != 0)
        return -1;
    if (bind(*fd, (struct sockaddr *)&address.addr, address.len) != 0)
        return -1;
    if (at->port == 0)
        return read_bound_port(at, *fd);
    return 0;
}

/* Returns true if a process may be listening on the Unix socket, and false only if a connection is refused. */
static bool has_listener(const struct listen_address *address)
{
    int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (fd < 0)
        return true; /* The check is impossible, so assume that the socket is in use. */
    bool is_in_use = connect(fd, (const struct sockaddr *)&address->addr, address->len) == 0 || errno != ECONNREFUSED;
    close(fd);
    return is_in_use;
}

/* Binds a Unix socket that all users can connect to. Uses the umask instead of a later chmod, because the directory's
 * owner could swap the file before root changes its mode. */
static int bind_unix(int fd, const struct listen_address *address)
{
    mode_t mask = umask(0111);
    int rc = bind(fd, (const struct sockaddr *)&address->addr, address->len);
    umask(mask);
    return rc;
}

/* Opens and binds a Unix socket without listening. Replaces a stale socket file; any other existing file gives
 * EADDRINUSE. Returns 0, or -1 with errno set. */
static int open_unix(const struct config_listen *at, int *fd)
{
    struct listen_address address;
    struct stat st;
    listen_address(at, &address);
    if (lstat(at->path, &st) == 0) {
        if (!S_ISSOCK(st.st_mode) || has_listener(&address)) {
            errno = EADDRINUSE;
            return -1;
        }
        if (unlink(at->path) != 0)
            return -1;
    }
    *fd = socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (*fd < 0)
        return -1;
    return bind_unix(*fd, &address);
}

int listen_open(struct config_listen *at, int *fd, struct err *e)
{
    *fd = -1;
    int rc;
    if (at->is_unix)
        rc = open_unix(at, fd);
    else
        rc = open_inet(at, SOCK_STREAM, EXCLUSIVE, fd);
    if (rc == 0)
        rc = listen(*fd, BACKLOG);
    if (rc != 0) {
        rc = fail(at, SOCK_STREAM, *fd, errno, e);
        *fd = -1;
    }
    return rc;
}

int listen_open_reserved(struct config_listen *at, int *fd, bool *is_taken, struct err *e)
{
    *is_taken = open_inet(at, SOCK_STREAM, SHARED, fd) != 0 || listen(*fd, BACKLOG) != 0;
    if (*is_taken && errno != EADDRINUSE)
        return fail(at, SOCK_STREAM, -1, errno, e);
    if (*is_taken)
        log_event(LOG_LEVEL_ERROR, "port_taken", "address", at->text, "remedy", "see `ss -anpt`", NULL);
    return 0;
}

bool listen_is_free(struct config_listen *at)
{
    int fd;
    bool is_free = open_inet(at, SOCK_STREAM, SHARED, &fd) == 0;
    listen_close(at, fd);
    return is_free;
}

bool listen_retry(const struct config_listen *at, int fd)
{
    struct listen_address address;
    listen_address(at, &address);
    bool is_bound = bind(fd, (struct sockaddr *)&address.addr, address.len) == 0 || errno == EINVAL;
    return is_bound && listen(fd, BACKLOG) == 0;
}

int listen_reserve(struct config_listen *at, int listener)
{
    int fd;
    (void)sockopt_set(listener, SOL_SOCKET, SO_REUSEPORT, 1); /* An inherited listener may lack it. */
    /* With SO_REUSEADDR, a socket that does not listen would exclude nobody. */
    if (open_inet(at, SOCK_STREAM, SHARED, &fd) == 0 && sockopt_set(fd, SOL_SOCKET, SO_REUSEADDR, 0) == 0)
        return fd;
    listen_close(at, fd);
    return -1;
}

static int set_nonblock_cloexec(int fd)
{
    int flags = fcntl(fd, F_GETFL);
    if (flags < 0)
        return -1;
    if (fcntl(fd, F_SETFL, flags | O_NONBLOCK) != 0)
        return -1;
    return fcntl(fd, F_SETFD, FD_CLOEXEC);
}

/* Returns true for a [::] socket that also accepts IPv4. Its IPv4-mapped clients would not match configured
 * networks. */
static bool is_dual_stack(const struct config_listen *at, int fd)
{
    if (!at->is_v6 || !listen_is_wildcard(at))
        return false;
    int is_v6_only = 1;
    socklen_t len = sizeof(is_v6_only);
    if (getsockopt(fd, IPPROTO_IPV6, IPV6_V6ONLY, &is_v6_only, &len) != 0)
        return false;
    return !is_v6_only;
}

int listen_adopt(const struct config_listen *at, int socktype, int fd, struct err *e)
{
    if (is_dual_stack(at, fd)) {
        return err_set(e, ERR_IO,
                       "the inherited socket for %s also accepts IPv4; set BindIPv6Only=ipv6-only in its socket unit",
                       at->text);
    }
    int rc = set_nonblock_cloexec(fd);
    if (rc == 0 && socktype == SOCK_DGRAM)
        rc = set_udp_options(fd, at);
    else if (rc == 0)
        rc = listen(fd, BACKLOG);
    if (rc != 0)
        return fail(at, socktype, -1, errno, e);
    return 0;
}

void listen_close(const struct config_listen *at, int fd)
{
    if (fd < 0)
        return;
    close(fd);
    if (at->is_unix)
        (void)unlink(at->path); /* If this is not permitted, the next start replaces the stale file. */
}

/* ── a port shared by the workers ── */

void listen_close_pairs(struct listen_pair *pairs, unsigned n)
{
    for (unsigned i = 0; i < n; i++) {
        if (pairs[i].udp >= 0)
            close(pairs[i].udp);
        if (pairs[i].tcp >= 0)
            close(pairs[i].tcp);
        pairs[i] = (struct listen_pair){.udp = -1, .tcp = -1};
    }
}

/* Binds the first worker's UDP and TCP sockets exclusively, and then lets the other workers share the port. Returns 0,
 * ERR_IO, or ERR_MORE (retry) if the port that the kernel assigned for UDP is in use for TCP. */
static int try_open_first_pair(struct config_listen *at, struct listen_pair *pair, struct err *e)
{
    bool is_ephemeral = at->port == 0;
    if (open_inet(at, SOCK_DGRAM, EXCLUSIVE, &pair->udp) != 0) {
        int error = errno;
        return fail(at, SOCK_DGRAM, -1, error, e);
    }
    if (open_inet(at, SOCK_STREAM, EXCLUSIVE, &pair->tcp) != 0) {
        int error = errno;
        if (is_ephemeral && error == EADDRINUSE) {
            listen_close_pairs(pair, 1);
            at->port = 0;
            return ERR_MORE;
        }
        return fail(at, SOCK_STREAM, -1, error, e);
    }
    if (sockopt_set(pair->udp, SOL_SOCKET, SO_REUSEPORT, 1) != 0 ||
        sockopt_set(pair->tcp, SOL_SOCKET, SO_REUSEPORT, 1) != 0)
        return fail(at, SOCK_STREAM, -1, errno, e);
    return 0;
}

/* Opens the first pair when no socket is inherited. With port 0, retries until a port is free for UDP and TCP. */
static int open_first_pair(struct config_listen *at, struct listen_pair *pair, struct err *e)
{
    for (unsigned attempt = 0; attempt < PORT_ATTEMPTS; attempt++) {
        int rc = try_open_first_pair(at, pair, e);
        if (rc != ERR_MORE)
            return rc;
    }
    return fail(at, SOCK_STREAM, -1, EADDRINUSE, e);
}

/* Prepares a socket for use by a worker: sets its options, and listens if it is TCP. Does nothing if `fd` is -1. */
static int adopt(const struct config_listen *at, int socktype, int fd, struct err *e)
{
    if (fd < 0)
        return 0;
    int rc = listen_adopt(at, socktype, fd, e);
    (void)sockopt_set(fd, SOL_SOCKET, SO_REUSEPORT, 1); /* lets the other workers bind the same port */
    return rc;
}

/* Opens *fd if it is missing: in the SO_REUSEPORT group of `first`, or exclusively if `first` is -1. If it cannot join
 * the group, the workers share `first` itself. */
static int open_if_missing(struct config_listen *at, int socktype, int first, int *fd, struct err *e)
{
    if (*fd >= 0)
        return 0;
    if (open_inet(at, socktype, first >= 0 ? SHARED : EXCLUSIVE, fd) == 0)
        return adopt(at, socktype, *fd, e);
    int error = errno;
    if (*fd >= 0)
        close(*fd);
    *fd = -1;
    if (first >= 0)
        *fd = fcntl(first, F_DUPFD_CLOEXEC, 0);
    if (*fd < 0)
        return fail(at, socktype, -1, error, e);
    return 0;
}

int listen_fill_pairs(struct config_listen *at, struct listen_pair *pairs, unsigned n, struct err *e)
{
    int rc = 0;
    for (unsigned i = 1; rc == 0 && i < n; i++) {
        rc = open_if_missing(at, SOCK_DGRAM, pairs[0].udp, &pairs[i].udp, e);
        if (rc == 0)
            rc = open_if_missing(at, SOCK_STREAM, pairs[0].tcp, &pairs[i].tcp, e);
    }
    return rc;
}

/* Opens a UDP and a TCP socket for each of `n` workers on one port, when none is inherited. Returns 0 or ERR_IO. */
static int open_all_pairs(struct config_listen *at, struct listen_pair *pairs, unsigned n, struct err *e)
{
    int rc = open_first_pair(at, &pairs[0], e);
    if (rc != 0)
        return rc;
    if (listen(pairs[0].tcp, BACKLOG) != 0)
        return fail(at, SOCK_STREAM, -1, errno, e);
    return listen_fill_pairs(at, pairs, n, e);
}

int listen_open_pairs(struct config_listen *at, struct listen_pair *pairs, unsigned n, struct err *e)
{
    bool is_inherited = pairs[0].udp >= 0 || pairs[0].tcp >= 0;
    if (!is_inherited)
        return open_all_pairs(at, pairs, n, e);
    int rc = 0;
    for (unsigned i = 0; rc == 0 && i < n; i++) {
        rc = adopt(at, SOCK_DGRAM, pairs[i].udp, e);
        if (rc == 0)
            rc = adopt(at, SOCK_STREAM, pairs[i].tcp, e);
    }
    if (rc == 0)
        rc = open_if_missing(at, SOCK_DGRAM, -1, &pairs[0].udp, e);
    if (rc == 0)
        rc = open_if_missing(at, SOCK_STREAM, -1, &pairs[0].tcp, e);
    return rc;
}
