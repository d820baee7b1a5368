/* Finds out which local user is at the other end of a connection.
 *
 * A Unix socket carries the peer's credentials. For TCP, the socket table of sock_diag(7) gives the user of the peer's
 * socket, but not the groups.
 *
 * Any local user can aim a health check at the server, and choose what it sends. The server's own connections must
 * therefore not count, although they have its user. */
#include "config.h" /* _GNU_SOURCE */

#include "platform/net/peer_user.h"

#include <linux/inet_diag.h>
#include <linux/sock_diag.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/io/file.h"
#include "base/minmax.h"
#include "base/text/number.h"
#include "base/xalloc.h"
#include "platform/net/netlink.h"
#include "platform/net/socket_address.h"

static enum operator_verdict verdict_of(bool is_operator)
{
    return is_operator ? OPERATOR_YES : OPERATOR_NO;
}

static bool is_operator_user(uid_t user)
{
    return user == 0 || user == geteuid();
}

/* ── Unix sockets ── */

static bool has_supplementary_group(int fd, gid_t group)
{
    socklen_t len = 0;
    (void)getsockopt(fd, SOL_SOCKET, SO_PEERGROUPS, NULL, &len); /* This fails, and sets the length. */
    if (len == 0)
        return false;
    gid_t *groups = xmalloc(len);
    bool is_member = false;
    if (getsockopt(fd, SOL_SOCKET, SO_PEERGROUPS, groups, &len) == 0)
        for (size_t i = 0; i < len / sizeof(*groups); i++)
            is_member |= groups[i] == group;
    free(groups);
    return is_member;
}

static bool unix_peer_is_operator(int fd, gid_t group)
{
    struct ucred peer;
    socklen_t len = sizeof(peer);
    if (getsockopt(fd, SOL_SOCKET, SO_PEERCRED, &peer, &len) != 0 || peer.pid == getpid())
        return false;
    if (is_operator_user(peer.uid))
        return true;
    if (group == PEER_NO_GROUP)
        return false;
    return peer.gid == group || has_supplementary_group(fd, group);
}

/* ── TCP ── */

/* Copies an IPv4 or IPv6 socket address into the fields of a sock_diag request. */
static void copy_endpoint(const struct sockaddr_storage *from, void *address, __be16 *port)
{
    const struct ip_endpoint at = socket_address_endpoint(from);
    memcpy(address, at.address, sizeof(at.address));
    *port = htons(at.port);
}

static int copy_socket(const struct nlmsghdr *message, void *out)
{
    memcpy(out, mnl_nlmsg_get_payload(message), sizeof(struct inet_diag_msg));
    return MNL_CB_OK;
}

/* Looks up this host's TCP socket that is bound to `from` and connected to `to`. Returns 0, ERR_UNAVAILABLE if there is
 * none, or ERR_IO if the kernel cannot be asked. */
static int find_socket(const struct sockaddr_storage *from, const struct sockaddr_storage *to,
                       struct inet_diag_msg *out)
{
    struct inet_diag_req_v2 body = {.sdiag_family = (uint8_t)from->ss_family,
                                    .sdiag_protocol = IPPROTO_TCP,
                                    .id.idiag_cookie = {INET_DIAG_NOCOOKIE, INET_DIAG_NOCOOKIE}};
    copy_endpoint(from, body.id.idiag_src, &body.id.idiag_sport);
    copy_endpoint(to, body.id.idiag_dst, &body.id.idiag_dport);
    union netlink_request request;
    netlink_prepare(&request, SOCK_DIAG_BY_FAMILY, 0, &body, sizeof(body));

    static _Thread_local struct mnl_socket *nl; /* It stays open, because opening it costs more than the lookup. */
    if (nl == NULL)
        nl = netlink_open(NETLINK_SOCK_DIAG);
    *out = (struct inet_diag_msg){.idiag_inode = 0}; /* A reply without a socket then belongs to nobody. */
    return nl != NULL ? netlink_ask(nl, &request, copy_socket, out) : ERR_IO;
}

bool peer_listener_user(const struct sockaddr *address, socklen_t len, uid_t *out)
{
    struct sockaddr_storage local = {0}, no_peer = {.ss_family = address->sa_family};
    struct inet_diag_msg found;
    memcpy(&local, address, len);
    if (find_socket(&local, &no_peer, &found) != 0 || found.idiag_state != TCP_LISTEN)
        return false;
    *out = found.idiag_uid;
    return true;
}

/* Returns a bound above all open descriptors, or 0 if it is unknown. */
static size_t descriptor_table_size(void)
{
    char status[1024]; /* The field is among the first lines. */
    (void)file_read_start("/proc/self/status", 0, status, sizeof(status));
    const char *field = strstr(status, "\nFDSize:\t");
    return field != NULL ? (size_t)number_at_start(field + strlen("\nFDSize:\t")) : 0;
}

struct descriptor_table {
    struct pollfd *at; /* by descriptor; `fd` is -1 for those that need no look */
    size_t n;
};

static void skip_client(void *table, const struct access_client *client)
{
    struct descriptor_table *t = table;
    if ((size_t)client->fd < t->n)
        t->at[client->fd].fd = -1;
}

/* The scan below also meets descriptors that other threads are opening or closing. That is harmless, because all
 * connections that can carry a client's bytes, as checks and notifications do, belong to the scanning thread. */
#ifdef __SANITIZE_THREAD__
const char *__tsan_default_suppressions(void);
const char *__tsan_default_suppressions(void)
{
    return "race:judge_own_user\n";
}
#endif

/* Judges a socket of the server's user, which counts unless this process has it open. There may be many thousand
 * descriptors, so it looks neither at the connections of clients nor, thanks to one poll, at closed ones. */
static enum operator_verdict judge_own_user(uint32_t inode, const struct peer_operators *o)
{
    struct descriptor_table t = {.n = descriptor_table_size()};
    if (t.n == 0)
        return OPERATOR_UNSURE;
    t.at = xcalloc(t.n, sizeof(*t.at));
    for (size_t fd = 0; fd < t.n; fd++)
        t.at[fd].fd = (int)fd;
    o->each_client(o->arg, skip_client, &t);
    (void)poll(t.at, MIN(t.n, (size_t)sysconf(_SC_OPEN_MAX)), 0); /* A failure only costs time. */

    bool is_own = false;
    for (size_t k = 0; k < t.n && !is_own; k++) {
        struct stat st;
        bool may_be_own = t.at[k].fd >= 0 && t.at[k].revents != POLLNVAL;
        if (may_be_own && fstat(t.at[k].fd, &st) == 0 && S_ISSOCK(st.st_mode))
            is_own = st.st_ino == inode;
    }
    free(t.at);
    return verdict_of(!is_own);
}

/* Until it exits, the old process of an upgrade may have probes that wait in the queue of the shared listener. */
static bool has_old_process(const struct peer_operators *o)
{
    return o->old_process != 0 && kill(o->old_process, 0) == 0;
}

static enum operator_verdict judge_tcp_peer(int fd, const struct sockaddr_storage *local,
                                            const struct peer_operators *o)
{
    struct sockaddr_storage peer = {0};
    socklen_t len = sizeof(peer);
    struct inet_diag_msg found;
    if (getpeername(fd, (struct sockaddr *)&peer, &len) != 0)
        return OPERATOR_NO;
    int rc = find_socket(&peer, local, &found);
    if (rc == ERR_IO)
        return OPERATOR_UNSURE;
    /* A socket that its owner has closed appears as root's, and the kernel may return a listener instead of none. */
    if (rc != 0 || found.idiag_inode == 0 || found.idiag_state == TCP_LISTEN)
        return OPERATOR_NO;
    if (found.idiag_uid == geteuid())
        return has_old_process(o) ? OPERATOR_UNSURE : judge_own_user(found.idiag_inode, o);
    return verdict_of(is_operator_user(found.idiag_uid));
}

enum operator_verdict peer_judge(int fd, const struct peer_operators *o)
{
    struct sockaddr_storage local = {0};
    socklen_t len = sizeof(local);
    if (getsockname(fd, (struct sockaddr *)&local, &len) != 0)
        return OPERATOR_NO;
    if (local.ss_family == AF_UNIX)
        return verdict_of(unix_peer_is_operator(fd, o->group));
    return judge_tcp_peer(fd, &local, o);
}
