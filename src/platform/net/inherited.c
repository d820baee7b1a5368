/* Implements sd_listen_fds(3) without libsystemd: the descriptors start at 3, and the environment holds their count.
 * $LISTEN_FDNAMES is ignored, because sockets are identified by address. */
#include "config.h" /* _GNU_SOURCE */

#include "platform/net/inherited.h"

#include <fcntl.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

#include "base/log.h"
#include "base/text/number.h"
#include "base/xalloc.h"
#include "platform/net/listen.h"
#include "platform/net/socket_address.h"
#include "platform/net/sockopt.h"

#define FIRST_FD 3

/* Returns the value of an option such as SO_TYPE, or 0 on an error. */
static int option_of(int fd, int name)
{
    int value = 0;
    socklen_t len = sizeof(value);
    (void)getsockopt(fd, SOL_SOCKET, name, &value, &len);
    return value;
}

void inherited_add(struct inherited *set, int fd, enum socket_origin origin)
{
    /* systemd sets this option, with which any user who may use the port can bind the same UDP address and receive its
     * queries. The change also applies to systemd's copy, and so outlasts this process. */
    if (option_of(fd, SO_TYPE) == SOCK_DGRAM)
        sockopt_set(fd, SOL_SOCKET, SO_REUSEADDR, 0);
    set->sockets = xreallocarray(set->sockets, set->n + 1, sizeof(*set->sockets));
    set->sockets[set->n++] = (struct inherited_socket){.fd = fd, .origin = origin};
}

/* Returns the number of descriptors that systemd has passed to this process. */
static int count_passed(void)
{
    pid_t pid = (pid_t)number_or(getenv("LISTEN_PID"), INT_MAX, 0);
    bool is_for_our_init = pid == 1 && getppid() == 1; /* see daemonize.h */
    if (pid != getpid() && !is_for_our_init)
        return 0;
    return (int)number_or(getenv("LISTEN_FDS"), INT_MAX, 0);
}

/* systemd keeps its copy. If the unit's user has changed, that would exclude this process too, so it is disabled. */
static void close_reservation(int fd)
{
    struct stat st;
    if (fstat(fd, &st) == 0 && st.st_uid != geteuid())
        sockopt_set(fd, SOL_SOCKET, SO_REUSEADDR, 1);
    close(fd);
}

void inherited_from_systemd(struct inherited *set)
{
    int end_fd = FIRST_FD + count_passed();
    unsetenv("LISTEN_PID"); /* Child processes must not see these variables. */
    unsetenv("LISTEN_FDS");
    unsetenv("LISTEN_FDNAMES");
    for (int fd = FIRST_FD; fd < end_fd; fd++) {
        if (fcntl(fd, F_SETFD, FD_CLOEXEC) != 0)
            break;
        if (option_of(fd, SO_TYPE) == SOCK_STREAM && !option_of(fd, SO_ACCEPTCONN))
            close_reservation(fd);
        else
            inherited_add(set, fd, SOCKET_IS_SYSTEMD);
    }
}

/* Gets the address that `fd` is bound to. Returns false unless it is an IPv4, IPv6 or Unix socket. */
static bool bound_address(int fd, struct config_listen *out)
{
    struct sockaddr_storage addr;
    socklen_t len = sizeof(addr);
    memset(&addr, 0, sizeof(addr));
    *out = (struct config_listen){.port = 0};
    if (getsockname(fd, (struct sockaddr *)&addr, &len) != 0)
        return false;
    if (addr.ss_family == AF_INET || addr.ss_family == AF_INET6) {
        const struct ip_endpoint at = socket_address_endpoint(&addr);
        *out = (struct config_listen){.is_v6 = at.is_v6, .port = at.port};
        memcpy(out->address, at.address, sizeof(out->address));
        return true;
    }
    out->is_unix = addr.ss_family == AF_UNIX;
    memcpy(out->path, ((const struct sockaddr_un *)&addr)->sun_path, sizeof(out->path) - 1);
    return out->is_unix;
}

static bool is_same(const struct config_listen *a, const struct config_listen *b)
{
    if (a->is_unix != b->is_unix || a->is_v6 != b->is_v6)
        return false;
    if (a->is_unix)
        return strcmp(a->path, b->path) == 0;
    size_t address_len = a->is_v6 ? 16 : 4;
    return a->port == b->port && memcmp(a->address, b->address, address_len) == 0;
}

int inherited_take(struct inherited *set, const struct config_listen *at, int socktype, enum socket_origin *origin)
{
    for (size_t i = 0; i < set->n; i++) {
        int fd = set->sockets[i].fd;
        if (fd < 0 || option_of(fd, SO_TYPE) != socktype)
            continue;
        struct config_listen bound;
        if (!bound_address(fd, &bound) || !is_same(&bound, at))
            continue;
        set->sockets[i].fd = -1;
        if (origin != NULL)
            *origin = set->sockets[i].origin;
        return fd;
    }
    return -1;
}

void inherited_close(struct inherited *set)
{
    for (size_t i = 0; i < set->n; i++) {
        struct config_listen bound;
        char text[LISTEN_TEXT_MAX];
        int fd = set->sockets[i].fd;
        if (fd < 0)
            continue;
        bool is_known = bound_address(fd, &bound);
        log_event(LOG_LEVEL_WARN, "socket_unused", "address", is_known ? listen_text(&bound, text) : "unknown",
                  "protocol", option_of(fd, SO_TYPE) == SOCK_DGRAM ? "udp" : "tcp", "reason",
                  "closing an inherited socket that matches no listen address in the configuration", NULL);
        close(fd);
    }
    free(set->sockets);
    *set = (struct inherited){.n = 0};
}
