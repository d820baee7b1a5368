/* Connects the old and the new process of a graceful upgrade through a Unix socket.
 *
 * Abstract sockets have no permissions, so each side checks that its peer runs as root or as the same user. Another
 * local user can bind the name first, so a unit then uses a file in its runtime directory. That user can still try
 * to prevent an upgrade by filling the backlog. */
#include "config.h" /* _GNU_SOURCE */

#include "daemon/upgrade/handover.h"

#include <errno.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/time.h>
#include <sys/un.h>
#include <unistd.h>

#define RECEIVE_TIMEOUT_S 60 /* long enough for the old process to save a million instances */
#define CONNECT_TIMEOUT_S 5  /* time to wait for room in the listen backlog */

/* Builds the abstract address, whose path starts with a NUL byte. Returns its length. */
static socklen_t socket_name(const char *at, struct sockaddr_un *out)
{
    *out = (struct sockaddr_un){.sun_family = AF_UNIX};
    int n = snprintf(out->sun_path + 1, sizeof(out->sun_path) - 1, "rollcalld/%.90s", at);
    return (socklen_t)(offsetof(struct sockaddr_un, sun_path) + 1 + (size_t)n);
}

/* Builds the address in the unit's runtime directory. Returns false if there is none. */
static bool socket_file(const char *at, struct sockaddr_un *out)
{
    const char *directory = getenv("RUNTIME_DIRECTORY");
    *out = (struct sockaddr_un){.sun_family = AF_UNIX};
    if (directory == NULL)
        return false;
    const char *slash = strrchr(at, '/');
    int len =
        snprintf(out->sun_path, sizeof(out->sun_path), "%s/handover-%s", directory, slash != NULL ? slash + 1 : at);
    return (size_t)len < sizeof(out->sun_path);
}

static int bind_name_or_file(int fd, const char *at)
{
    struct sockaddr_un name;
    socklen_t len = socket_name(at, &name);
    int rc = bind(fd, (struct sockaddr *)&name, len);
    if (rc == 0 || !socket_file(at, &name))
        return rc;
    (void)unlink(name.sun_path);
    return bind(fd, (struct sockaddr *)&name, sizeof(name));
}

/* Returns true if the peer runs as root or as `self`. Stores its credentials in `peer`. */
static bool is_peer_trusted(int fd, uid_t self, struct ucred *peer)
{
    socklen_t len = sizeof(*peer);
    if (getsockopt(fd, SOL_SOCKET, SO_PEERCRED, peer, &len) != 0)
        return false;
    return peer->uid == 0 || peer->uid == self;
}

int handover_listen(const char *at)
{
    int fd = socket(AF_UNIX, SOCK_SEQPACKET | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (fd < 0)
        return -1;
    if (bind_name_or_file(fd, at) != 0 || listen(fd, 1) != 0) {
        int error = errno;
        close(fd);
        errno = error;
        return -1;
    }
    return fd;
}

int handover_accept(int listener, pid_t *pid)
{
    struct ucred peer;
    int fd = accept4(listener, NULL, NULL, SOCK_NONBLOCK | SOCK_CLOEXEC);
    if (fd < 0)
        return -1;
    if (!is_peer_trusted(fd, geteuid(), &peer)) {
        close(fd);
        return -1;
    }
    *pid = peer.pid;
    return fd;
}

/* Sets the timeouts of `fd` and connects it. Returns 0, or -1 with errno set. */
static int connect_with_timeouts(int fd, const char *at)
{
    const struct timeval receive_timeout = {.tv_sec = RECEIVE_TIMEOUT_S};
    const struct timeval connect_timeout = {.tv_sec = CONNECT_TIMEOUT_S};
    struct sockaddr_un name;
    if (setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &receive_timeout, sizeof(receive_timeout)) != 0)
        return -1;
    if (setsockopt(fd, SOL_SOCKET, SO_SNDTIMEO, &connect_timeout, sizeof(connect_timeout)) != 0)
        return -1;
    if (socket_file(at, &name) && connect(fd, (struct sockaddr *)&name, sizeof(name)) == 0)
        return 0;
    socklen_t len = socket_name(at, &name);
    return connect(fd, (struct sockaddr *)&name, len);
}

pid_t handover_peer(int fd)
{
    struct ucred peer = {.pid = 0};
    (void)getsockopt(fd, SOL_SOCKET, SO_PEERCRED, &peer, &(socklen_t){sizeof(peer)});
    return peer.pid;
}

int handover_connect(const char *at, uid_t self, int *fd, struct err *e)
{
    *fd = socket(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0);
    if (*fd < 0 || connect_with_timeouts(*fd, at) != 0) {
        int rc = errno == ECONNREFUSED ? ERR_NOTFOUND : ERR_IO;
        const char *reason = strerror(errno);
        if (errno == EAGAIN)
            reason = "connection timed out";
        return err_set(e, rc, "cannot connect to the running server on %s: %s", at, reason);
    }
    struct ucred server = {.uid = (uid_t)-1};
    bool trusts_server = is_peer_trusted(*fd, self, &server);
    bool is_trusted_by_server = geteuid() == 0 || geteuid() == server.uid;
    if (!trusts_server || !is_trusted_by_server)
        return err_set(e, ERR_NOAUTH, "the server on %s runs as user %u; replace it as that user", at,
                       (unsigned)server.uid);
    return 0;
}

/* ── messages ── */

int handover_send(int fd, const struct handover_message *m)
{
    _Alignas(struct cmsghdr) char control[CMSG_SPACE(sizeof(m->fds))] = {0};
    struct iovec iov = {.iov_base = (void *)(uintptr_t)m->text, .iov_len = strlen(m->text)};
    struct msghdr h = {.msg_iov = &iov, .msg_iovlen = 1};
    if (m->n_fds > 0) {
        h.msg_control = control;
        h.msg_controllen = CMSG_SPACE(m->n_fds * sizeof(int));
        struct cmsghdr *c = CMSG_FIRSTHDR(&h);
        c->cmsg_level = SOL_SOCKET;
        c->cmsg_type = SCM_RIGHTS;
        c->cmsg_len = CMSG_LEN(m->n_fds * sizeof(int));
        memcpy(CMSG_DATA(c), m->fds, m->n_fds * sizeof(int));
    }
    if (sendmsg(fd, &h, MSG_NOSIGNAL) < 0)
        return ERR_IO;
    return 0;
}

int handover_send_text(int fd, const char *text)
{
    if (send(fd, text, strlen(text), MSG_NOSIGNAL) < 0)
        return ERR_IO;
    return 0;
}

int handover_receive(int fd, struct handover_message *m)
{
    _Alignas(struct cmsghdr) char control[CMSG_SPACE(sizeof(m->fds))];
    struct iovec iov = {.iov_base = m->text, .iov_len = sizeof(m->text) - 1};
    struct msghdr h = {.msg_iov = &iov, .msg_iovlen = 1, .msg_control = control, .msg_controllen = sizeof(control)};
    ssize_t n = recvmsg(fd, &h, MSG_CMSG_CLOEXEC);
    m->n_fds = 0;
    if (n < 0 && (errno == EAGAIN || errno == EINTR))
        return ERR_MORE;
    if (n <= 0)
        return ERR_IO;
    m->text[n] = '\0';
    struct cmsghdr *c = CMSG_FIRSTHDR(&h);
    if (c != NULL && c->cmsg_level == SOL_SOCKET && c->cmsg_type == SCM_RIGHTS) {
        m->n_fds = (c->cmsg_len - CMSG_LEN(0)) / sizeof(int);
        memcpy(m->fds, CMSG_DATA(c), m->n_fds * sizeof(int));
    }
    return 0;
}

const char *handover_arguments(const struct handover_message *m, const char *word)
{
    size_t len = strlen(word);
    if (strncmp(m->text, word, len) != 0 || m->text[len] != ' ')
        return NULL;
    return m->text + len + 1;
}
