#include "net/handshakes.h"

#include "base/io/clock.h"

#define RUN_MS 3 /* No further step starts after this time in one event loop iteration. */

static void on_timer(struct ev_loop *loop, ev_timer *timer, int events)
{
    struct handshakes *s = CONTAINER_OF(timer, struct handshakes, timer);
    uint64_t until_ms = clock_mono_ms() + RUN_MS;
    for (unsigned n_empty = 0; n_empty++ < HANDSHAKE_QUEUES;) {
        struct list *queue = &s->queues[s->next++ % HANDSHAKE_QUEUES];
        if (list_is_empty(queue))
            continue;
        struct handshake *h = CONTAINER_OF(queue->next, struct handshake, link);
        handshake_cancel(h);
        s->step(h);
        n_empty = 0;
        if (clock_mono_ms() >= until_ms) {
            ev_timer_start(loop, timer);
            return;
        }
    }
}

static void on_ready(struct ev_loop *loop, ev_io *io, int events)
{
    struct handshake *h = CONTAINER_OF(io, struct handshake, io);
    ev_io_stop(loop, io);
    list_push(h->queue, &h->link);
    ev_timer_start(loop, &h->scheduler->timer);
}

void handshake_wait(struct handshakes *s, struct handshake *h, int fd, int events, uint64_t source)
{
    *h = (struct handshake){.scheduler = s, .queue = &s->queues[source % HANDSHAKE_QUEUES]};
    list_init(&h->link);
    ev_io_init(&h->io, on_ready, fd, events);
    ev_io_start(s->loop, &h->io);
}

bool handshake_cancel(struct handshake *h)
{
    if (h->scheduler == NULL)
        return false;
    ev_io_stop(h->scheduler->loop, &h->io);
    list_remove(&h->link);
    h->scheduler = NULL;
    return true;
}

void handshakes_init(struct handshakes *s, struct ev_loop *loop, void (*step)(struct handshake *h))
{
    *s = (struct handshakes){.loop = loop, .step = step};
    ev_timer_init(&s->timer, on_timer, 0., 0.);
    for (int i = 0; i < HANDSHAKE_QUEUES; i++)
        list_init(&s->queues[i]);
}

void handshakes_fini(struct handshakes *s)
{
    ev_timer_stop(s->loop, &s->timer);
}
