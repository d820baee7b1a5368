/* Watches the idle connections of health probes for a hangup.
 *
 * libcurl does not watch its idle connections, and libev cannot wait for a hangup without also waking up for data. The
 * sockets are therefore in a separate epoll set, which costs one system call per connection and none per probe. */
#include "control/health/io/idle.h"

#include <sys/epoll.h>
#include <unistd.h>

#define IDLE_MIN 64 /* lower bound of the limit */
#define BATCH    64 /* hangups handled per event loop iteration */

/* Called when targets have closed watched connections. Reports the endpoints of up to BATCH of them. */
static void on_hangups(struct ev_loop *loop, ev_io *io, int revents)
{
    struct idle_connections *c = io->data;
    struct epoll_event events[BATCH];
    int n = epoll_wait(io->fd, events, BATCH, 0);
    for (int i = 0; i < n; i++)
        c->closed(c->arg, events[i].data.u64);
}

void idle_init(struct idle_connections *c, const struct prober_options *o)
{
    *c = (struct idle_connections){.loop = o->loop, .max = o->max_idle, .closed = o->closed, .arg = o->arg};
    if (c->max < IDLE_MIN)
        c->max = IDLE_MIN;
    ev_io_init(&c->io, on_hangups, -1, EV_READ);
    /* A response that ends with a hangup is read first. Its socket is then closed, and is not reported. */
    ev_set_priority(&c->io, EV_MINPRI);
    c->io.data = c;
}

void idle_fini(struct idle_connections *c)
{
    ev_io_stop(c->loop, &c->io);
    if (c->io.fd >= 0)
        close(c->io.fd);
}

bool idle_is_full(const struct idle_connections *c, bool has_large_token)
{
    if (has_large_token)
        return c->n > c->max - c->max / 8;
    return c->n > c->max;
}

void idle_watch(struct idle_connections *c, int fd, uint64_t endpoint)
{
    if (c->io.fd < 0) {
        int set = epoll_create1(EPOLL_CLOEXEC);
        if (set < 0)
            return;
        ev_io_set(&c->io, set, EV_READ);
        ev_io_start(c->loop, &c->io);
    }
    struct epoll_event event = {.events = EPOLLRDHUP | EPOLLONESHOT, .data.u64 = endpoint};
    (void)epoll_ctl(c->io.fd, EPOLL_CTL_ADD, fd, &event);
}

void idle_unwatch(struct idle_connections *c, int fd)
{
    (void)epoll_ctl(c->io.fd, EPOLL_CTL_DEL, fd, NULL);
}
