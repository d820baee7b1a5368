/* A missing listener alone proves nothing: the port may be translated, and a redirect in PREROUTING even refuses local
 * connections while it works for other hosts. In any doubt, the instance is therefore served as if it had no check. */
#include "client/port_check.h"

#include <errno.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>

#include "base/io/clock.h"
#include "base/text/cstr.h"
#include "client/client.h"
#include "platform/net/dial_error.h"
#include "platform/net/socket_address.h"
#include "platform/net/sockopt.h"

#define CONNECT_TIMEOUT_MS 10  /* The kernel usually refuses before connect returns. */
#define CONFIRM_MS         100 /* until a result that contradicts the status is tested again */
#define WARNING_MISSES     3   /* A program may start a little later than its client. */
#define OMISSION_MS        30000

static const struct check_spec thresholds = {.type = CHECK_TCP, .rise = 2, .fall = 3, .is_adaptive = true};

int port_check_verify_option(const char *value, struct err *e)
{
    if (value == NULL || strcmp(value, "yes") == 0 || strcmp(value, "no") == 0)
        return 0;
    return err_set(e, ERR_BADARG, "invalid metadata " PORT_CHECK_KEY "=%.32s: expected yes or no", value);
}

bool port_check_init(struct port_check *p, const char *address, uint16_t port, bool is_udp, const char *option)
{
    struct address parsed;
    *p = (struct port_check){.is_udp = is_udp};
    if (cstr_equal(option, "no") || port == 0 || address_parse(address, &parsed, NULL) != 0)
        return false;
    if (parsed.has_v4)
        p->endpoints[p->n_endpoints++] = ip_endpoint_of(false, parsed.v4, port);
    if (parsed.has_v6)
        p->endpoints[p->n_endpoints++] = ip_endpoint_of(true, parsed.v6, port);
    return p->n_endpoints > 0;
}

/* ── asking the kernel ── */

void port_scan_fini(struct port_scan *s)
{
    open_ports_fini(&s->tcp);
    open_ports_fini(&s->udp);
}

/* Returns whether a TCP connection gets a reset. As in the server's probes, an ICMP error is no refusal. */
static bool is_refused(const struct ip_endpoint *at)
{
    const union socket_address to = socket_address_of(at->is_v6, at->address, at->port);
    int fd = socket(to.any.sa_family, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    if (fd < 0)
        return false;
    hide_connection(fd);
    int error = connect(fd, &to.any, sizeof(to)) == 0 ? 0 : errno;
    socklen_t len = sizeof(error);
    if (error == EINPROGRESS && poll(&(struct pollfd){.fd = fd, .events = POLLOUT}, 1, CONNECT_TIMEOUT_MS) == 1)
        (void)getsockopt(fd, SOL_SOCKET, SO_ERROR, &error, &len);
    bool has_reset = error == ECONNREFUSED && !connection_is_unanswered(fd);
    close(fd);
    return has_reset;
}

/* The endpoints of a check that are on this host. */
struct own_endpoints {
    const struct ip_endpoint *items[2];
    size_t n;
};

static bool has_listener(const struct own_endpoints *own, const struct open_ports *listeners)
{
    for (size_t i = 0; i < own->n; i++)
        if (open_ports_include(listeners, own->items[i]))
            return true;
    return false;
}

static bool are_all_refused(const struct own_endpoints *own)
{
    for (size_t i = 0; i < own->n; i++)
        if (!is_refused(own->items[i]))
            return false;
    return true;
}

/* ── probing ── */

static enum port_event apply_result(struct port_check *p, bool is_failure, const char *note, uint64_t now_ms)
{
    const struct check_result failure = {.status = CHECK_CRITICAL, .kind = FAILURE_REFUSED};
    const struct check_result success = {.status = CHECK_PASSING};
    const struct check_result *result = is_failure ? &failure : &success;
    bool has_changed = check_step(&p->state, &thresholds, result, now_ms);
    if (!is_failure)
        p->state.passed_ms = now_ms;
    if (p->state.status == result->status)
        CSTR_COPY(p->note, note);
    else
        p->due_ms = now_ms + CONFIRM_MS;
    return has_changed ? PORT_CHANGED : PORT_UNCHANGED;
}

static enum port_event warn_once(struct port_check *p)
{
    bool has_warned = p->has_warned;
    p->has_warned = true;
    return has_warned ? PORT_UNCHANGED : PORT_UNCHECKED;
}

static enum port_listener find_listener(struct port_check *p, const struct own_endpoints *own,
                                        const struct port_scan *scan)
{
    /* A resolver's socket looks like a listener, and may briefly have the number of a translated port. */
    bool may_be_udp = p->is_udp || p->has_seen_udp || p->listener != LISTENER_NONE;
    p->has_seen_udp = has_listener(own, &scan->udp);
    if (has_listener(own, &scan->tcp))
        return LISTENER_TCP;
    return p->has_seen_udp && may_be_udp ? LISTENER_UDP : LISTENER_NONE;
}

static enum port_event judge(struct port_check *p, const struct own_endpoints *own, const struct port_scan *scan,
                             uint64_t now_ms)
{
    enum port_listener found = find_listener(p, own, scan);
    if (found != LISTENER_NONE) {
        enum port_event event = apply_result(p, false, "a program listens on the port", now_ms);
        if (p->listener != LISTENER_NONE)
            return event;
        p->listener = found;
        return PORT_LEARNED;
    }
    bool needs_udp = p->listener == LISTENER_UDP || p->is_udp; /* A kernel may be able to list only TCP sockets. */
    int os_errno = needs_udp ? scan->udp.os_errno : scan->tcp.os_errno;
    if (os_errno != 0) {
        p->state = (struct check_state){.status = CHECK_NONE};
        snprintf(p->note, sizeof(p->note), "cannot list the listening sockets (AF_NETLINK, sock_diag): %s",
                 strerror(os_errno));
        return warn_once(p);
    }
    if (p->listener == LISTENER_NONE) {
        char endpoint[IP_ENDPOINT_TEXT_MAX];
        snprintf(p->note, sizeof(p->note), "no program has listened on %s yet",
                 ip_endpoint_text(own->items[0], endpoint));
        return ++p->n_misses < WARNING_MISSES ? PORT_UNCHANGED : warn_once(p);
    }
    if (are_all_refused(own))
        return apply_result(p, true, "connection refused; the port has lost its listener", now_ms);
    return apply_result(p, false, "the port has lost its listener, but does not refuse connections", now_ms);
}

/* Returns a multiple of the interval, so that all ports share a scan. It is at least a third of an interval away. */
static uint64_t next_probe_ms(uint64_t now_ms)
{
    uint64_t latest_ms = now_ms + CHECK_ADAPTIVE_INTERVAL_MS + CHECK_ADAPTIVE_INTERVAL_MS / 3;
    return latest_ms - latest_ms % CHECK_ADAPTIVE_INTERVAL_MS;
}

enum port_event port_check_probe(struct port_check *p, struct port_scan *scan, uint64_t now_ms)
{
    p->due_ms = next_probe_ms(now_ms);
    if (!scan->is_read) {
        open_ports_read(&scan->tcp, IPPROTO_TCP);
        open_ports_read(&scan->udp, IPPROTO_UDP);
        scan->is_read = true;
    }
    if (dial_is_local_error(scan->tcp.os_errno) || dial_is_local_error(scan->udp.os_errno))
        return PORT_UNCHANGED; /* A shortage says nothing about the port. */
    struct own_endpoints own = {.n = 0};
    for (size_t i = 0; i < p->n_endpoints; i++)
        if (socket_address_is_own(&p->endpoints[i]))
            own.items[own.n++] = &p->endpoints[i];
    if (own.n > 0)
        return judge(p, &own, scan, now_ms);
    p->state = (struct check_state){.status = CHECK_NONE};
    return PORT_UNCHANGED;
}

/* ── requests ── */

void port_check_plan(struct lease *l, bool is_supported, uint64_t now_ms)
{
    struct port_check *p = l->port;
    p->was_accepted |= p->is_requested && l->is_registered;
    /* A quota or a full store refuses the changed registration, but still lets the previous one renew the lease. */
    if (p->is_requested && !p->was_accepted && l->has_failed)
        p->omitted_until_ms = now_ms + OMISSION_MS;
    bool is_omitted = now_ms < p->omitted_until_ms && p->state.status == CHECK_PASSING;
    bool is_wanted = is_supported && check_has_results(&p->state) && !is_omitted;
    l->has_new_spec |= is_wanted != p->is_requested;
    p->is_requested = is_wanted;
}

const char *port_check_text(const struct port_check *p)
{
    if (p == NULL || !p->is_requested)
        return NULL;
    return p->state.status == CHECK_PASSING ? CHECK_OF_OPEN_PORT : CHECK_OF_PORT;
}

size_t port_check_encode_report(struct lease *l, bool only_failures, struct buf *requests)
{
    if (l->goal != LEASE_SERVED || !l->port->is_requested)
        return 0;
    if (l->id[0] == '\0') { /* The reply to REGISTER has yet to name it. */
        l->has_new_reports = true;
        return 0;
    }
    struct check_report report = check_report_of(&l->port->state, &thresholds);
    if (only_failures && report.status != CHECK_CRITICAL)
        return 0;
    report.check = CHECK_OF_PORT;
    report.note = l->port->note;
    report.passed_age_ms = check_passed_age_ms(check_passed_ms(&l->port->state), clock_mono_ms());
    struct report_command command;
    size_t argc = report_command_init(&command, l->service, l->id, &report);
    client_encode(requests, command.argv, argc);
    return 1;
}
