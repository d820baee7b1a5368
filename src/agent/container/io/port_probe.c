/* Tests whether a container's TCP port accepts connections.
 *
 * A proxy closes the connection at once if the container refuses. So behind a proxy, the port counts as open if the
 * connection lasts or brings data. */
#include "agent/container/io/port_probe.h"

#include <errno.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/io/timer.h"
#include "base/list.h"
#include "platform/net/dial.h"

#define CONNECT_TIMEOUT_MS 2000 /* allows for one lost SYN */
#define PROXY_WAIT_MS      500

void port_probe_cancel(struct port_probe *p)
{
    if (!p->is_active)
        return;
    p->is_active = false;
    dial_cancel(p->dial);
    ev_timer_stop(p->loop, &p->timer);
    if (ev_is_active(&p->io)) {
        ev_io_stop(p->loop, &p->io);
        close(p->io.fd);
    }
}

static void finish(struct port_probe *p, enum port_state result)
{
    port_probe_cancel(p);
    p->done(p, result);
}

/* Only a reset means that the port is closed. A firewall's ICMP error says no more about it than silence does. */
static enum port_state state_after(int error)
{
    if (error == ECONNREFUSED || error == ECONNRESET)
        return PORT_CLOSED;
    bool may_lack_ipv6 = error == EADDRNOTAVAIL; /* Unlike a shortage, that would never end. */
    return dial_is_local_error(error) && !may_lack_ipv6 ? PORT_UNKNOWN : PORT_UNREACHABLE;
}

/* Either the connection through the proxy has lasted, or the dial has not started. */
static void on_timer(struct ev_loop *loop, ev_timer *timer, int revents)
{
    struct port_probe *p = CONTAINER_OF(timer, struct port_probe, timer);
    finish(p, ev_is_active(&p->io) ? PORT_OPEN : PORT_UNKNOWN);
}

static void on_readable(struct ev_loop *loop, ev_io *io, int revents)
{
    char byte;
    finish(CONTAINER_OF(io, struct port_probe, io), recv(io->fd, &byte, 1, 0) > 0 ? PORT_OPEN : PORT_CLOSED);
}

static void on_dialled(void *arg, int fd, int os_errno, const char *reason)
{
    struct port_probe *p = arg;
    p->dial = NULL;
    if (fd < 0) {
        finish(p, state_after(os_errno));
    } else if (!p->is_proxied) {
        close(fd);
        finish(p, PORT_OPEN);
    } else {
        ev_io_set(&p->io, fd, EV_READ);
        ev_io_start(p->loop, &p->io);
        timer_restart_from_now(p->loop, &p->timer, PROXY_WAIT_MS);
    }
}

void port_probe_start(struct port_probe *p, const char *address, uint16_t port, bool is_proxied)
{
    *p = (struct port_probe){.loop = p->loop, .done = p->done, .is_active = true, .is_proxied = is_proxied};
    ev_init(&p->io, on_readable);
    ev_set_priority(&p->io, 1); /* After a stall, a result that has arrived precedes the timeout. */
    ev_init(&p->timer, on_timer);

    ev_now_update(p->loop); /* The timeout counts from libev's cached time. */
    if (dial_start(p->loop, address, port, CONNECT_TIMEOUT_MS, on_dialled, p, &p->dial) != 0)
        timer_restart_from_now(p->loop, &p->timer, 0);
    else if (!is_proxied)
        dial_hide(p->dial);
}
