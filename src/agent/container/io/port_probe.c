/* Tests whether a container's TCP port accepts connections.
 *
 * A proxy closes the connection at once if the container refuses. So behind a proxy, the port counts as open if the
 * connection lasts or brings data. */
#include "agent/container/io/port_probe.h"

#include <errno.h>
#include <netdb.h>
#include <stdio.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/io/timer.h"
#include "base/list.h"
#include "platform/net/sockopt.h"

#define CONNECT_TIMEOUT_MS 2000 /* allows for one lost SYN */
#define PROXY_WAIT_MS      500

void port_probe_cancel(struct port_probe *p)
{
    if (!p->is_active)
        return;
    p->is_active = false;
    ev_io_stop(p->loop, &p->io);
    ev_timer_stop(p->loop, &p->timer);
    if (p->fd >= 0)
        close(p->fd);
}

static void finish(struct port_probe *p, enum port_state result)
{
    port_probe_cancel(p);
    p->done(p, result);
}

static void finish_after(struct port_probe *p, uint64_t delay_ms, enum port_state result)
{
    p->timeout_result = result;
    timer_restart_from_now(p->loop, &p->timer, delay_ms);
}

static void watch(struct port_probe *p, int events)
{
    ev_io_stop(p->loop, &p->io);
    ev_io_set(&p->io, p->fd, events);
    ev_io_start(p->loop, &p->io);
}

static enum port_state state_after(int error)
{
    if (error == ECONNREFUSED || error == ECONNRESET)
        return PORT_CLOSED;
    return PORT_UNREACHABLE;
}

static void on_timer(struct ev_loop *loop, ev_timer *timer, int revents)
{
    struct port_probe *p = CONTAINER_OF(timer, struct port_probe, timer);
    finish(p, p->timeout_result);
}

static void on_io(struct ev_loop *loop, ev_io *io, int revents)
{
    struct port_probe *p = CONTAINER_OF(io, struct port_probe, io);
    if (p->is_connected) {
        char byte;
        finish(p, recv(p->fd, &byte, 1, 0) > 0 ? PORT_OPEN : PORT_CLOSED);
        return;
    }

    int error = 0;
    socklen_t len = sizeof(error);
    if (getsockopt(p->fd, SOL_SOCKET, SO_ERROR, &error, &len) != 0)
        error = errno;
    if (error != 0) {
        finish(p, state_after(error));
    } else if (!p->is_proxied) {
        finish(p, PORT_OPEN);
    } else {
        p->is_connected = true;
        watch(p, EV_READ);
        finish_after(p, PROXY_WAIT_MS, PORT_OPEN);
    }
}

static void connect_to(struct port_probe *p, const struct addrinfo *to)
{
    p->fd = socket(to->ai_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (p->fd >= 0 && !p->is_proxied)
        hide_connection(p->fd);
    if (p->fd < 0) {
        finish_after(p, 0, errno == EAFNOSUPPORT ? PORT_UNREACHABLE : PORT_UNKNOWN);
    } else if (connect(p->fd, to->ai_addr, to->ai_addrlen) != 0 && errno != EINPROGRESS) {
        finish_after(p, 0, state_after(errno));
    } else {
        watch(p, EV_WRITE);
        finish_after(p, CONNECT_TIMEOUT_MS, PORT_UNREACHABLE);
    }
}

void port_probe_start(struct port_probe *p, const char *address, uint16_t port, bool is_proxied)
{
    *p = (struct port_probe){.loop = p->loop, .done = p->done, .is_active = true, .is_proxied = is_proxied, .fd = -1};
    ev_init(&p->io, on_io);
    ev_set_priority(&p->io, 1); /* After a stall, a result that has arrived precedes the timeout. */
    ev_init(&p->timer, on_timer);

    char service[sizeof("65535")];
    snprintf(service, sizeof(service), "%u", port);
    const struct addrinfo hints = {.ai_flags = AI_NUMERICHOST | AI_NUMERICSERV, .ai_socktype = SOCK_STREAM};
    struct addrinfo *to;
    if (getaddrinfo(address, service, &hints, &to) != 0) {
        finish_after(p, 0, PORT_UNKNOWN);
        return;
    }
    connect_to(p, to);
    freeaddrinfo(to);
}
