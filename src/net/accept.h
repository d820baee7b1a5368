/* Listening sockets of one kind of server, which share what is done when there are no more descriptors: the next client
 * is told so and closed, by a descriptor that is kept for that. Otherwise it would wait, and the socket stay ready.
 * Control thread only. */
#ifndef NET_ACCEPT_H
#define NET_ACCEPT_H

#include <ev.h>
#include <stdbool.h>
#include <sys/socket.h>

#include "base/err.h"
#include "base/list.h"

struct listeners_hooks {
    /* A client, whose descriptor is the callee's; `kind`: of listeners_add. */
    void (*accepted)(void *arg, int fd, const struct sockaddr_storage *from, socklen_t len, int kind);
    /* Likewise, but it must be closed before this returns. */
    void (*refused)(void *arg, int fd, int kind);
    void *arg;
};

struct listeners {
    struct ev_loop *loop;
    struct listeners_hooks hooks;
    struct list all;
    ev_timer rest; /* while spare_fd is lost */
    int spare_fd;
    bool is_paused;
};

void listeners_init(struct listeners *l, struct ev_loop *loop, const struct listeners_hooks *hooks);
/* The sockets stay the caller's. */
void listeners_fini(struct listeners *l);
/* ERR_NOMEM. */
int listeners_add(struct listeners *l, int fd, int kind) MUST_CHECK;
/* Clients wait meanwhile. */
void listeners_pause(struct listeners *l, bool is_paused);

#endif
