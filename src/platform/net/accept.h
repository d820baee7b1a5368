/* Accepts connections on a group of listening sockets. When the process runs out of descriptors, a spare one is used to
 * accept the next client, send it an error and close it. Otherwise the client would hang and the listening socket would
 * stay readable. Control thread only. */
#ifndef PLATFORM_NET_ACCEPT_H
#define PLATFORM_NET_ACCEPT_H

#include <ev.h>
#include <stdbool.h>
#include <sys/socket.h>

#include "base/list.h"

struct listeners_callbacks {
    /* Called for a new connection. The callback owns `fd`. `kind` is the value passed to listeners_add. */
    void (*accepted)(void *arg, int fd, const struct sockaddr_storage *from, socklen_t len, int kind);
    /* Called for a connection that is rejected for lack of descriptors. Must close `fd` before returning. */
    void (*refused)(void *arg, int fd, int kind);
    void *arg;
};

struct listeners {
    struct ev_loop *loop;
    struct listeners_callbacks callbacks;
    struct list all;
    ev_timer retry_timer; /* runs while spare_fd cannot be reopened, or a socket does not listen yet */
    int spare_fd;
    bool is_paused;
};

/* Initializes an empty group and reserves its spare descriptor. */
void listeners_init(struct listeners *l, struct ev_loop *loop, const struct listeners_callbacks *callbacks);
/* Stops accepting connections. Does not close the listening sockets, which the caller owns. */
void listeners_fini(struct listeners *l);
/* Starts accepting connections on `fd`. */
void listeners_add(struct listeners *l, int fd, int kind);
/* Pauses or resumes accepting. During a pause, new clients wait in the listen backlog. */
void listeners_pause(struct listeners *l, bool is_paused);

#endif
