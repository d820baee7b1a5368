/* Checks that a local instance listens at the address and port that DNS gives.
 *
 * A missing listener alone proves nothing: the port may be translated, and a redirect in PREROUTING even refuses local
 * connections while it works for other hosts. A refusal is therefore only a warning. In any other doubt, the instance
 * is served as if it lacked this check. */
#include "control/health/io/port_check.h"

#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "base/array.h"
#include "base/io/file.h"
#include "base/log.h"
#include "base/text/cstr.h"
#include "platform/net/dial_blocking.h"
#include "platform/net/socket_address.h"

#define CONNECT_TIMEOUT_MS 10  /* The kernel usually refuses before connect returns. */
#define CONFIRM_MS         100 /* until a result that contradicts the status is tested again */
#define WARNING_MISSES     3   /* A program may start a little later than its client. */

#define REFUSED_NOTE "connection refused; the port lost its listener; see rollcall-agent(8)"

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

/* ── remembering listeners ── */

/* A port that has had a listener has an empty file, such as "10.0.0.5:80.tcp". It is never deleted, because a release
 * may remove a definition, and bring it back with a daemon that does not start. */
static bool find_path(const struct port_check *p, enum port_listener listener, char out[PATH_MAX])
{
    static const char *const suffixes[] = {
        [LISTENER_ELSEWHERE] = "other", [LISTENER_TCP] = "tcp", [LISTENER_UDP] = "udp"};
    char endpoint[IP_ENDPOINT_TEXT_MAX];
    return p->state_path != NULL &&
           snprintf(out, PATH_MAX, "%s/" PORT_MEMORY_DIR "/%s.%s", p->state_path,
                    ip_endpoint_text(&p->endpoints[0], endpoint), suffixes[listener]) < PATH_MAX;
}

/* Sets p->listener, and remembers it. Logs a failure. */
static void learn_listener(struct port_check *p, enum port_listener listener)
{
    char path[PATH_MAX], directory[PATH_MAX];
    p->listener = listener;
    if (!find_path(p, listener, path))
        return;

    snprintf(directory, sizeof(directory), "%s/" PORT_MEMORY_DIR, p->state_path);
    (void)mkdir(directory, 0700);                           /* file_replace reports a failure. */
    if (file_replace(path, "", 0, 0600, FILE_NO_SYNC) != 0) /* Waiting for the disk would delay the renewals. */
        log_event(LOG_LEVEL_WARN, "state_not_saved", "path", path, "reason", strerror(errno), NULL);
}

static bool has_had_listener(const struct port_check *p)
{
    return p->listener > LISTENER_ELSEWHERE;
}

static bool has_other_checks(const struct port_check *p)
{
    return p->cover != PORT_UNCOVERED;
}

void port_check_assume_listener(struct port_check *p)
{
    if (!has_had_listener(p))
        learn_listener(p, p->is_udp ? LISTENER_UDP : LISTENER_TCP);
}

static enum port_listener recall_listener(const struct port_check *p)
{
    char path[PATH_MAX];
    for (enum port_listener listener = LISTENER_UDP; listener > LISTENER_NONE; listener--)
        if (find_path(p, listener, path) && access(path, F_OK) == 0)
            return listener;
    return LISTENER_NONE;
}

bool port_check_define(struct port_check *p, const struct instance_spec *d, enum port_cover cover,
                       const char *state_path)
{
    char address[ADDRESS_TEXT_MAX];
    struct port_check next;
    if (cover == PORT_EXEMPT || !port_check_init(&next, spec_address(d, address), d->port, !spec_may_accept_tcp(d),
                                                 spec_meta(d, PORT_CHECK_KEY))) {
        *p = (struct port_check){.n_endpoints = 0};
        return false;
    }

    next.cover = cover;
    bool is_same = p->n_endpoints == next.n_endpoints && ip_endpoint_is_equal(&p->endpoints[0], &next.endpoints[0]) &&
                   ip_endpoint_is_equal(&p->endpoints[1], &next.endpoints[1]);
    if (is_same && p->cover == cover) {
        p->is_udp = next.is_udp;
        return true;
    }

    next.state_path = state_path;
    next.listener = is_same ? p->listener : recall_listener(&next);
    next.is_requested = p->is_requested;
    *p = next;
    return true;
}

/* ── asking the kernel ── */

void port_scan_fini(struct port_scan *s)
{
    open_ports_fini(&s->tcp);
    open_ports_fini(&s->udp);
}

static void read_sockets(struct port_scan *s)
{
    if (s->is_read)
        return;
    open_ports_read(&s->tcp, IPPROTO_TCP);
    open_ports_read(&s->udp, IPPROTO_UDP);
    s->is_read = true;
}

static bool listens_on(const struct open_ports *listeners, const char *address, uint16_t port)
{
    struct port_check p;
    return port_check_init(&p, address, port, false, NULL) && open_ports_include(listeners, &p.endpoints[0]);
}

bool port_scan_needs_loopback(struct port_scan *s, const char *host_address, uint16_t port, bool is_udp, bool is_there)
{
    read_sockets(s);
    const struct open_ports *by_preference[] = {&s->tcp, &s->udp};
    for (size_t i = is_udp ? 1 : 0; i < ARRAY_LEN(by_preference); i++) {
        if (listens_on(by_preference[i], host_address, port))
            return false;
        if (listens_on(by_preference[i], LOOPBACK_ADDRESS, port))
            return true;
    }
    return is_there;
}

bool port_scan_moves_spec(struct port_scan *s, const char *host_address, const struct instance_spec *d, bool is_there)
{
    if (cstr_equal(spec_meta(d, PORT_CHECK_KEY), "no"))
        return false;
    return port_scan_needs_loopback(s, host_address, d->port, !spec_may_accept_tcp(d), is_there);
}

/* Returns the result of the first endpoint that does not refuse, or FAILURE_REFUSED. As in the server's probes, only a
 * reset is a refusal, and an ICMP error is a timeout. */
static enum failure_kind try_endpoints(const struct ip_endpoint *endpoints, size_t n, int timeout_ms)
{
    for (size_t i = 0; i < n; i++) {
        int result = dial_try(&endpoints[i], DIAL_HIDDEN, (uint32_t)timeout_ms);
        if (result != ECONNREFUSED)
            return result == 0 ? FAILURE_NONE : FAILURE_TIMEOUT;
    }
    return FAILURE_REFUSED;
}

enum failure_kind port_check_connect(const struct port_check *p, int timeout_ms)
{
    return try_endpoints(p->endpoints, p->n_endpoints, timeout_ms);
}

/* The endpoints of a check that are on this host. */
struct own_endpoints {
    struct ip_endpoint items[2];
    size_t n;
};

static struct own_endpoints find_own_endpoints(const struct port_check *p)
{
    struct own_endpoints own = {.n = 0};
    for (size_t i = 0; i < p->n_endpoints; i++)
        if (socket_address_is_own(&p->endpoints[i]))
            own.items[own.n++] = p->endpoints[i];
    return own;
}

static bool has_listener(const struct own_endpoints *own, const struct open_ports *listeners)
{
    for (size_t i = 0; i < own->n; i++)
        if (open_ports_include(listeners, &own->items[i]))
            return true;
    return false;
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
    bool may_be_udp = p->is_udp || p->has_seen_udp || has_had_listener(p);
    p->has_seen_udp = has_listener(own, &scan->udp);
    if (has_listener(own, &scan->tcp))
        return LISTENER_TCP;
    return p->has_seen_udp && may_be_udp ? LISTENER_UDP : LISTENER_NONE;
}

/* Says why the port would refuse a connection. */
static void describe_refusal(const struct port_check *p, const struct ip_endpoint *at, const struct port_scan *scan,
                             char out[ERR_TEXT_MAX])
{
    char own_text[IP_ENDPOINT_TEXT_MAX], other_text[IP_ENDPOINT_TEXT_MAX];
    const struct ip_endpoint *other = open_ports_find(p->is_udp ? &scan->udp : &scan->tcp, at->port);
    ip_endpoint_text(at, own_text);
    if (other != NULL)
        snprintf(out, ERR_TEXT_MAX, "a program listens only on %s, not on %s%s", ip_endpoint_text(other, other_text),
                 own_text, has_had_listener(p) ? " any more; connection refused" : "");
    else if (has_had_listener(p))
        strcpy(out, REFUSED_NOTE);
    else
        snprintf(out, ERR_TEXT_MAX, "no program has listened on %s yet", own_text);
}

/* Returns whether a refusal of this port, which has no listener, would be worth the server's SYN. Beside other checks,
 * a port that no program has ever had is redirected, or only a label. */
static bool may_be_closed(const struct port_check *p, const struct port_scan *scan)
{
    if (p->is_udp || p->has_seen_udp)
        return false;
    bool is_elsewhere = open_ports_find(&scan->tcp, p->endpoints[0].port) != NULL;
    if (p->cover == PORT_COVERED)
        return is_elsewhere && !has_had_listener(p);
    return is_elsewhere || p->listener != LISTENER_NONE || !has_other_checks(p);
}

/* Judges a port without a listener whose refusal is only a suspicion. */
static enum port_event suspect(struct port_check *p, const struct own_endpoints *own, const struct port_scan *scan,
                               uint64_t now_ms)
{
    static const struct check_result warning = {.status = CHECK_WARNING, .is_immediate = true};
    describe_refusal(p, &own->items[0], scan, p->note);
    if (p->listener == LISTENER_NONE && open_ports_find(&scan->tcp, own->items[0].port) != NULL)
        learn_listener(p, LISTENER_ELSEWHERE);

    if (may_be_closed(p, scan) && try_endpoints(own->items, own->n, CONNECT_TIMEOUT_MS) == FAILURE_REFUSED) {
        bool has_changed = check_step(&p->state, &thresholds, &warning, now_ms);
        p->state.passed_ms = 0;
        return has_changed ? PORT_CHANGED : PORT_UNCHANGED;
    }

    p->state = (struct check_state){.status = CHECK_NONE};
    return has_other_checks(p) || ++p->n_misses < WARNING_MISSES ? PORT_UNCHANGED : warn_once(p);
}

static enum port_event judge(struct port_check *p, const struct own_endpoints *own, const struct port_scan *scan,
                             uint64_t now_ms)
{
    enum port_listener found = find_listener(p, own, scan);
    if (found != LISTENER_NONE) {
        enum port_event event = apply_result(p, false, "a program listens on the port", now_ms);
        if (has_had_listener(p))
            return event;
        learn_listener(p, found);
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

    if (has_other_checks(p) || !has_had_listener(p))
        return suspect(p, own, scan, now_ms);

    char note[ERR_TEXT_MAX];
    describe_refusal(p, &own->items[0], scan, note);
    if (try_endpoints(own->items, own->n, CONNECT_TIMEOUT_MS) == FAILURE_REFUSED)
        return apply_result(p, true, note, now_ms);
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
    read_sockets(scan);
    if (dial_is_local_error(scan->tcp.os_errno) || dial_is_local_error(scan->udp.os_errno))
        return PORT_UNCHANGED; /* A shortage says nothing about the port. */
    const struct own_endpoints own = find_own_endpoints(p);
    if (own.n > 0)
        return judge(p, &own, scan, now_ms);
    p->state = (struct check_state){.status = CHECK_NONE};
    return PORT_UNCHANGED;
}

/* ── results ── */

const char *port_check_form(const struct port_check *p)
{
    bool would_reset_syns = p->listener == LISTENER_UDP && !p->is_udp && p->cover == PORT_NEARBY;
    bool is_needless = has_other_checks(p) && p->state.status == CHECK_PASSING && !would_reset_syns;
    if (!check_has_results(&p->state) || is_needless)
        return NULL;
    return p->state.status == CHECK_CRITICAL ? CHECK_OF_PORT : CHECK_OF_OPEN_PORT;
}

const char *port_check_expected_form(const struct port_check *p, struct port_scan *scan)
{
    if (has_had_listener(p) && !has_other_checks(p)) /* It may be closed, so it is not served before its probe. */
        return CHECK_OF_PORT;
    read_sockets(scan);
    const struct own_endpoints own = find_own_endpoints(p);
    bool is_open = has_listener(&own, &scan->tcp) || has_listener(&own, &scan->udp);
    return !is_open && may_be_closed(p, scan) ? CHECK_OF_OPEN_PORT : NULL;
}

struct check_report port_check_report(const struct port_check *p, uint64_t now_ms)
{
    struct check_report report = check_report_of(&p->state, &thresholds);
    report.check = CHECK_OF_PORT;
    report.note = p->note;
    report.passed_age_ms = check_passed_age_ms(check_passed_ms(&p->state), now_ms);
    return report;
}

void port_check_log(const struct port_check *p, enum port_event event, const char *service, const char *id)
{
    if (event == PORT_UNCHECKED)
        log_event(LOG_LEVEL_WARN, "port_unchecked", "service", service, "id", id, "reason", p->note, "impact",
                  "a closed port does not take the instance out of DNS", NULL);
    else if (event == PORT_CHANGED || (event == PORT_LEARNED && !has_other_checks(p)))
        log_event(p->state.status == CHECK_PASSING ? LOG_LEVEL_INFO : LOG_LEVEL_WARN, "check", "service", service, "id",
                  id, "check", "port", "status", check_status_name(p->state.status), "output", p->note, NULL);
}
