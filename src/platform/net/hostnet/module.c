/* Keeps the server's description of the host's network current by following the kernel's events.
 *
 * The first event of a burst starts a timer, and the network is read once when it expires.
 *
 * - If a read fails, the previous state stays in use and the read is repeated.
 * - If the kernel sends no events (gVisor), the network is read periodically.
 * - The server does not start without a first read, because it would take 127.0.0.1 for the host's address. */
#include "config.h" /* _GNU_SOURCE */

#include "platform/net/hostnet/module.h"

#include <errno.h>
#include <limits.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/io/clock.h"
#include "base/io/file.h"
#include "base/io/timer.h"
#include "base/log.h"
#include "model/spec/address.h"
#include "platform/net/hostnet/kernel.h"

#define SETTLE_S            0.1   /* from the first event of a burst to the read */
#define POLL_S              2.0   /* between reads without events, and after a failure */
#define FIRST_READ_MS       10000 /* for which a starting server repeats a read that changes of the network interrupt */
#define FIRST_READ_PAUSE_MS 10
#define LOG_QUIET_S         10.0 /* between log messages about changed addresses */

/* Makes the next read happen in `delay_s` seconds, unless one is due earlier. */
static void schedule_read(struct hostnet_monitor *m, double delay_s)
{
    timer_hasten(m->deps.loop, &m->timer, delay_s);
}

static void handle_failure(struct hostnet_monitor *m, int rc)
{
    if (rc == ERR_MORE) { /* The network is still changing. */
        schedule_read(m, SETTLE_S);
        return;
    }
    if (!m->is_failing)
        log_event(LOG_LEVEL_WARN, "networks_unknown", "reason", strerror(errno), "impact",
                  "the last known addresses and routes of this host stay in use until they can be read", NULL);
    m->is_failing = true;
    schedule_read(m, POLL_S);
}

/* Replaces m->current with the present state, or leaves it unchanged and schedules another attempt. Returns the result
 * of hostnet_read_netlink. */
static int refresh(struct hostnet_monitor *m)
{
    struct hostnet next = {.peer = m->deps.peer};
    int rc = hostnet_read_netlink(&next);
    if (rc != 0) {
        handle_failure(m, rc);
        hostnet_fini(&next);
        return rc;
    }
    hostnet_fini(&m->current);
    m->current = next;
    m->is_failing = false;
    if (!ev_is_active(&m->events))
        schedule_read(m, POLL_S);
    return 0;
}

/* At boot, a container engine may be creating many interfaces. */
static int read_first(struct hostnet_monitor *m, struct err *e)
{
    uint64_t deadline_ms = clock_mono_ms() + FIRST_READ_MS;
    int rc = refresh(m);
    while (rc == ERR_MORE && clock_mono_ms() < deadline_ms) {
        (void)poll(NULL, 0, FIRST_READ_PAUSE_MS);
        rc = refresh(m);
    }

    if (rc == ERR_MORE)
        return err_set(e, ERR_IO, "cannot read this host's network, because its interfaces or addresses keep changing");
    if (rc != 0)
        return err_set(e, ERR_IO, "cannot read this host's network; allow the address family AF_NETLINK");
    return 0;
}

/* Chooses the default address again. Returns true for a change. */
static bool choose_address(struct hostnet_monitor *m)
{
    const struct sockets *s = m->deps.sockets;
    const struct default_address_options options = {
        .services_address = m->config->registry.services_address,
        .node = m->deps.node,
        .kept = m->kept,
        .listeners = {[PROTOCOL_DNS] = {s->dns, s->n_dns},
                      [PROTOCOL_REGISTRY] = {s->registry.at, s->registry.n},
                      [PROTOCOL_HTTP] = {s->http.at, s->http.n},
                      [PROTOCOL_HTTPS] = {s->http_tls.at, s->http_tls.n}},
    };
    return default_address_update(&m->address, &m->current, &options);
}

/* Loads the default address that the server keeps, because a new one would change IDs and drop drains. The first start
 * writes the file: empty for a new server, and with the address that the routes alone give for an existing store. */
static void load_kept_address(struct hostnet_monitor *m)
{
    char path[PATH_MAX], text[ADDRESS_TEXT_MAX] = "";
    snprintf(path, sizeof(path), "%s/kept-address", m->config->server.state_dir);
    if (file_read_line(path, text, sizeof(text)) >= 0) {
        m->kept = hostnet_ip_parse(text);
        return;
    }

    (void)choose_address(m);
    const struct hostnet_ip absent = {.len = 0}, earlier = hostnet_choose(&m->current, &absent).ip;
    bool is_in_use = !m->address.is_configured && !host_is_loopback(m->address.for_local_clients);
    bool must_keep = m->deps.has_run_before && is_in_use;
    if (must_keep)
        hostnet_ip_text(&earlier, text);

    /* Without the file, every later start would look like an upgrade. */
    if (file_replace(path, text, strlen(text), 0640, FILE_SYNC) != 0)
        log_event(LOG_LEVEL_WARN, "address_not_saved", "file", path, "reason", strerror(errno), "impact",
                  "the default address may change now or at the next start, which ends drains", "remedy",
                  "set [registry] services_address", NULL);
    else if (must_keep)
        m->kept = earlier;
}

static void log_address(const struct hostnet_monitor *m)
{
    enum log_level level = m->address.is_ambiguous ? LOG_LEVEL_WARN : LOG_LEVEL_INFO;
    log_event(level, "default_address", "address", m->address.text, "reason", m->address.reason, NULL);
}

static void follow_address(struct hostnet_monitor *m)
{
    if (!choose_address(m))
        return;
    log_address(m);
    m->deps.daemon.emit(m->deps.daemon.arg, MODULE_DEFAULT_ADDRESS_CHANGED);
}

static void announce_addresses(struct hostnet_monitor *m)
{
    if (ev_now(m->deps.loop) >= m->quiet_until) {
        log_event(LOG_LEVEL_INFO, "networks_changed", "impact",
                  "access lists that use the keyword local now match this host's current networks", NULL);
        m->quiet_until = ev_now(m->deps.loop) + LOG_QUIET_S;
    }
    m->deps.daemon.emit(m->deps.daemon.arg, MODULE_ADDRESSES_CHANGED);
}

static void announce_route(struct hostnet_monitor *m)
{
    const struct hostnet_link *link = hostnet_find_link(&m->current, m->current.internet_v4.link);
    if (link == NULL)
        link = hostnet_find_link(&m->current, m->current.internet_v6.link);
    const char *name = "none";
    if (link != NULL)
        name = link->name;
    log_event(LOG_LEVEL_INFO, "default_route_changed", "interface", name, NULL);
    m->deps.daemon.emit(m->deps.daemon.arg, MODULE_DEFAULT_ROUTE_CHANGED);
}

/* Reads the network, and tells the modules what has changed. */
static void on_timer(struct ev_loop *loop, struct ev_timer *timer, int events)
{
    struct hostnet_monitor *m = timer->data;
    uint64_t addresses = hostnet_addresses_digest(&m->current);
    uint64_t route = hostnet_route_digest(&m->current);
    refresh(m);
    if (hostnet_addresses_digest(&m->current) != addresses)
        announce_addresses(m);
    if (hostnet_route_digest(&m->current) != route)
        announce_route(m);
    follow_address(m);
}

static void on_events(struct ev_loop *loop, struct ev_io *io, int events)
{
    struct hostnet_monitor *m = io->data;
    if (hostnet_events_drain(io->fd, &m->deps.peer))
        schedule_read(m, SETTLE_S);
}

static void subscribe(struct hostnet_monitor *m)
{
    int fd = hostnet_events_open();
    if (fd < 0) {
        log_event(LOG_LEVEL_WARN, "netlink_refused", "reason", strerror(errno), "impact",
                  "changes of this host's network are noticed up to 2 s late", "remedy",
                  "allow the address family AF_NETLINK", NULL);
        return;
    }
    ev_io_init(&m->events, on_events, fd, EV_READ);
    m->events.data = m;
    ev_io_start(m->deps.loop, &m->events);
}

int hostnet_module_start(struct hostnet_monitor *m, const struct hostnet_module_deps *deps,
                         const struct module_settings *settings, struct err *e)
{
    m->deps = *deps;
    m->config = settings->config;
    ev_init(&m->timer, on_timer);
    m->timer.data = m;
    subscribe(m); /* before the first read, so that no change is missed */
    int rc = read_first(m, e);
    if (rc != 0)
        return rc;
    if (deps->has_state_dir)
        load_kept_address(m);
    (void)choose_address(m);
    log_address(m);
    return 0;
}

static void reloaded(void *self, const struct module_settings *settings)
{
    struct hostnet_monitor *m = self;
    m->config = settings->config;
    follow_address(m);
}

static void collect(const void *self, struct metric_sink *sink)
{
    default_address_collect(&((const struct hostnet_monitor *)self)->address, sink);
}

static void stop(void *self)
{
    struct hostnet_monitor *m = self;
    ev_timer_stop(m->deps.loop, &m->timer);
    if (ev_is_active(&m->events)) {
        ev_io_stop(m->deps.loop, &m->events);
        close(m->events.fd);
    }
}

static void fini(void *self)
{
    hostnet_fini(&((struct hostnet_monitor *)self)->current);
}

const struct module hostnet_module = {
    .size = sizeof(struct hostnet_monitor),
    .reloaded = reloaded,
    .collect = collect,
    .stop = stop,
    .fini = fini,
};
