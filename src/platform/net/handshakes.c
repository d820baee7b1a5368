#include "config.h" /* _GNU_SOURCE */
#include "platform/net/handshakes.h"

#include <poll.h>

/* Called when the socket is ready. Stops watching it, and queues the handshake's next step as deferred work. */
static void on_ready(struct ev_loop *loop, ev_io *io, int events)
{
    struct handshake *h = CONTAINER_OF(io, struct handshake, io);
    ev_io_stop(loop, io);
    slices_defer(h->scheduler->slices, &h->slice, h->scheduler->step, h->source);
}

void handshake_wait(const struct handshakes *s, struct handshake *h, int fd, int events, uint64_t source)
{
    *h = (struct handshake){.scheduler = s, .source = source};
    ev_io_init(&h->io, on_ready, fd, events);
    ev_io_start(s->loop, &h->io);
}

bool handshake_is_waiting(const struct handshake *h)
{
    return h->io.active || h->slice.slices != NULL;
}

bool handshake_is_abandoned(const struct handshake *h)
{
    struct pollfd socket = {.fd = h->io.fd, .events = POLLRDHUP};
    return poll(&socket, 1, 0) == 1;
}

bool handshake_cancel(struct handshake *h)
{
    if (!handshake_is_waiting(h))
        return false;
    ev_io_stop(h->scheduler->loop, &h->io);
    slice_cancel(&h->slice);
    return true;
}
