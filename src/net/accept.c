/* While the spare descriptor is closed to reject a client, another thread may take its slot. Clients cannot be rejected
 * without a spare, so accepting is suspended until it can be reopened. */
#include "config.h" /* _GNU_SOURCE */
#include "net/accept.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <unistd.h>

#define ACCEPTS_PER_TURN 64
#define REST_S           0.1

struct listener {
    ev_io io;
    struct list link;
    struct listeners *owner;
    int kind;
};

static void listen_or_not(struct listeners *l, bool listens)
{
    LIST_FOR_EACH (struct listener, one, &l->all, link)
        if (listens)
            ev_io_start(l->loop, &one->io);
        else
            ev_io_stop(l->loop, &one->io);
}

static void keep_spare(struct listeners *l)
{
    if (l->spare_fd < 0)
        l->spare_fd = open("/dev/null", O_RDONLY | O_CLOEXEC);
    listen_or_not(l, l->spare_fd >= 0 && !l->is_paused);
    if (l->spare_fd < 0) {
        ev_timer_set(&l->rest, REST_S, 0.);
        ev_timer_start(l->loop, &l->rest);
    }
}

static void on_rested(struct ev_loop *loop, ev_timer *timer, int events)
{
    keep_spare(CONTAINER_OF(timer, struct listeners, rest));
}

static void refuse(struct listeners *l, const struct listener *at)
{
    if (l->spare_fd >= 0)
        close(l->spare_fd);
    l->spare_fd = -1;
    int fd = accept4(at->io.fd, NULL, NULL, SOCK_NONBLOCK | SOCK_CLOEXEC);
    if (fd >= 0)
        l->hooks.refused(l->hooks.arg, fd, at->kind);
    keep_spare(l);
}

static void on_client(struct ev_loop *loop, ev_io *io, int events)
{
    const struct listener *at = CONTAINER_OF(io, struct listener, io);
    struct listeners *l = at->owner;
    for (int n = 0; n < ACCEPTS_PER_TURN; n++) {
        struct sockaddr_storage from = {.ss_family = AF_UNIX};
        socklen_t len = sizeof(from);
        int fd = accept4(io->fd, (struct sockaddr *)&from, &len, SOCK_NONBLOCK | SOCK_CLOEXEC);
        if (fd < 0 && (errno == EMFILE || errno == ENFILE)) {
            refuse(l, at);
            return;
        }
        if (fd < 0 && (errno == ECONNABORTED || errno == EINTR))
            continue;
        if (fd < 0)
            return;
        l->hooks.accepted(l->hooks.arg, fd, &from, len, at->kind);
    }
}

int listeners_add(struct listeners *l, int fd, int kind)
{
    struct listener *one = malloc(sizeof(*one));
    if (one == NULL)
        return ERR_NOMEM;
    one->owner = l;
    one->kind = kind;
    ev_io_init(&one->io, on_client, fd, EV_READ);
    ev_io_start(l->loop, &one->io);
    list_init(&one->link);
    list_push(&l->all, &one->link);
    return 0;
}

void listeners_pause(struct listeners *l, bool is_paused)
{
    l->is_paused = is_paused;
    listen_or_not(l, !is_paused);
}

void listeners_init(struct listeners *l, struct ev_loop *loop, const struct listeners_hooks *hooks)
{
    *l = (struct listeners){.loop = loop, .hooks = *hooks, .spare_fd = open("/dev/null", O_RDONLY | O_CLOEXEC)};
    list_init(&l->all);
    ev_timer_init(&l->rest, on_rested, 0., 0.);
}

void listeners_fini(struct listeners *l)
{
    while (!list_is_empty(&l->all)) {
        struct listener *one = CONTAINER_OF(l->all.next, struct listener, link);
        ev_io_stop(l->loop, &one->io);
        list_remove(&one->link);
        free(one);
    }
    ev_timer_stop(l->loop, &l->rest);
    if (l->spare_fd >= 0)
        close(l->spare_fd);
}
