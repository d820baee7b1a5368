/* Accepts connections, and uses a spare descriptor to reject clients when the process runs out of descriptors.
 *
 * While the spare descriptor is closed to reject a client, another thread may take its slot. Clients cannot be rejected
 * without a spare, so accepting is suspended until it can be reopened. */
#include "config.h" /* _GNU_SOURCE */
#include "platform/net/accept.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/io/timer.h"
#include "base/xalloc.h"

#define ACCEPT_BATCH 64
#define RETRY_S      0.1

struct listener {
    ev_io io;
    struct list link;
    struct listeners *parent;
    int kind;
};

static void set_accepting(struct listeners *l, bool is_accepting)
{
    LIST_FOR_EACH (struct listener, listener, &l->all, link)
        if (is_accepting)
            ev_io_start(l->loop, &listener->io);
        else
            ev_io_stop(l->loop, &listener->io);
}

/* Reopens the spare descriptor, which is needed to reject clients when no other is free. Accepts connections if that
 * succeeds and the listeners are not paused. Otherwise stops accepting, and after a failure retries on a timer. */
static void reserve_spare(struct listeners *l)
{
    if (l->spare_fd < 0)
        l->spare_fd = open("/dev/null", O_RDONLY | O_CLOEXEC);
    set_accepting(l, l->spare_fd >= 0 && !l->is_paused);
    if (l->spare_fd < 0)
        timer_restart(l->loop, &l->retry_timer, RETRY_S);
}

static void on_retry(struct ev_loop *loop, ev_timer *timer, int events)
{
    reserve_spare(CONTAINER_OF(timer, struct listeners, retry_timer));
}

/* Rejects one waiting client when the process is out of descriptors. Gives up the spare descriptor to accept it, lets
 * the `refused` callback close it, and reopens the spare. */
static void refuse(struct listeners *l, const struct listener *at)
{
    if (l->spare_fd >= 0)
        close(l->spare_fd);
    l->spare_fd = -1;
    int fd = accept4(at->io.fd, NULL, NULL, SOCK_NONBLOCK | SOCK_CLOEXEC);
    if (fd >= 0)
        l->callbacks.refused(l->callbacks.arg, fd, at->kind);
    reserve_spare(l);
}

/* Called when a listening socket is readable. Passes up to ACCEPT_BATCH new connections to the `accepted` callback, or
 * rejects one if the process is out of descriptors. */
static void on_client(struct ev_loop *loop, ev_io *io, int events)
{
    const struct listener *at = CONTAINER_OF(io, struct listener, io);
    struct listeners *l = at->parent;
    for (int n = 0; n < ACCEPT_BATCH; n++) {
        struct sockaddr_storage from = {.ss_family = AF_UNIX};
        socklen_t len = sizeof(from);
        int fd = accept4(io->fd, (struct sockaddr *)&from, &len, SOCK_NONBLOCK | SOCK_CLOEXEC);
        if (fd < 0 && (errno == EMFILE || errno == ENFILE)) {
            refuse(l, at);
            return;
        }
        if (fd < 0 && (errno == ECONNABORTED || errno == EINTR))
            continue;
        if (fd < 0 && errno == EINVAL) { /* The socket does not listen yet, and is always readable until it does. */
            ev_io_stop(loop, io);
            timer_restart(loop, &l->retry_timer, RETRY_S);
        }
        if (fd < 0)
            return;

        l->callbacks.accepted(l->callbacks.arg, fd, &from, len, at->kind);
    }
}

void listeners_add(struct listeners *l, int fd, int kind)
{
    struct listener *listener = xmalloc(sizeof(*listener));
    listener->parent = l;
    listener->kind = kind;
    ev_io_init(&listener->io, on_client, fd, EV_READ);
    ev_io_start(l->loop, &listener->io);
    list_init(&listener->link);
    list_push(&l->all, &listener->link);
}

void listeners_pause(struct listeners *l, bool is_paused)
{
    l->is_paused = is_paused;
    set_accepting(l, !is_paused);
}

void listeners_init(struct listeners *l, struct ev_loop *loop, const struct listeners_callbacks *callbacks)
{
    *l = (struct listeners){.loop = loop, .callbacks = *callbacks, .spare_fd = open("/dev/null", O_RDONLY | O_CLOEXEC)};
    list_init(&l->all);
    ev_timer_init(&l->retry_timer, on_retry, 0., 0.);
}

void listeners_fini(struct listeners *l)
{
    LIST_WHILE_FIRST (struct listener, listener, &l->all, link) {
        ev_io_stop(l->loop, &listener->io);
        list_remove(&listener->link);
        free(listener);
    }
    ev_timer_stop(l->loop, &l->retry_timer);
    if (l->spare_fd >= 0)
        close(l->spare_fd);
}
