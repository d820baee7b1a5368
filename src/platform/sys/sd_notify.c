/* Reports the server's state to systemd. Each notification is one datagram to $NOTIFY_SOCKET, which is a path or, with
 * a leading '@', an abstract name. */
#include "config.h" /* _GNU_SOURCE */

#include "platform/sys/sd_notify.h"

#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <time.h>
#include <unistd.h>

void sd_notify_send(const char *state)
{
    sd_notify_send_fd(state, -1);
}

void sd_notify_send_fd(const char *state, int attached)
{
    const char *path = getenv("NOTIFY_SOCKET");
    struct sockaddr_un un = {.sun_family = AF_UNIX};
    if (path == NULL || strlen(path) >= sizeof(un.sun_path))
        return;
    if (path[0] != '/' && path[0] != '@')
        return;
    memcpy(un.sun_path, path, strlen(path));
    if (path[0] == '@')
        un.sun_path[0] = '\0';

    int fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    if (fd < 0)
        return;

    socklen_t len = (socklen_t)(offsetof(struct sockaddr_un, sun_path) + strlen(path));
    _Alignas(struct cmsghdr) char control[CMSG_SPACE(sizeof(int))] = {0};
    struct iovec iov = {.iov_base = (void *)(uintptr_t)state, .iov_len = strlen(state)};
    struct msghdr h = {.msg_name = &un, .msg_namelen = len, .msg_iov = &iov, .msg_iovlen = 1};
    if (attached >= 0) {
        h.msg_control = control;
        h.msg_controllen = sizeof(control);
        struct cmsghdr *c = CMSG_FIRSTHDR(&h);
        *c = (struct cmsghdr){.cmsg_len = CMSG_LEN(sizeof(int)), .cmsg_level = SOL_SOCKET, .cmsg_type = SCM_RIGHTS};
        memcpy(CMSG_DATA(c), &attached, sizeof(int));
    }

    (void)sendmsg(fd, &h, MSG_NOSIGNAL);
    close(fd);
}

const char *sd_notify_socket(void)
{
    return getenv("NOTIFY_SOCKET");
}

void sd_notify_set_socket(const char *name)
{
    (void)setenv("NOTIFY_SOCKET", name, 1);
}

void sd_notify_reloading(void)
{
    struct timespec now;
    char state[64];
    clock_gettime(CLOCK_MONOTONIC, &now);
    snprintf(state, sizeof(state), "RELOADING=1\nMONOTONIC_USEC=%lld",
             (long long)now.tv_sec * 1000000 + now.tv_nsec / 1000);
    sd_notify_send(state);
}
