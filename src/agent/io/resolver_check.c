#include "config.h"

#include "agent/io/resolver_check.h"

#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "agent/resolver_files.h"
#include "base/io/clock.h"
#include "base/io/file.h"
#include "base/log.h"
#include "base/minmax.h"
#include "base/text/cstr.h"
#include "dns/header.h"
#include "platform/net/dns_socket.h"
#include "platform/sys/random.h"

#define DOMAIN_LINE "\ndomain "
#define FILE_MAX    16384

/* A fault is logged within INTERVAL_S + ATTEMPTS * TIMEOUT_S. */
#define FIRST_S    1.0 /* By then, the agent has usually connected. */
#define INTERVAL_S 20.0
#define SWITCH_S   1.0 /* how often to look whether the resolver has been enabled or disabled */
#define TIMEOUT_S  2.0
#define ATTEMPTS   RESOLV_SERVERS_USED

static size_t count_servers(const struct resolver_check *c)
{
    return MIN(c->conf.n_servers, (size_t)RESOLV_SERVERS_USED);
}

static const char *latest_server(const struct resolver_check *c)
{
    return c->conf.servers[(c->n_attempts - 1) % count_servers(c)];
}

static void end_attempt(struct resolver_check *c)
{
    ev_timer_stop(c->loop, &c->timeout);
    if (!ev_is_active(&c->socket))
        return;
    ev_io_stop(c->loop, &c->socket);
    close(c->socket.fd);
}

static void finish(struct resolver_check *c, enum lookup_state state)
{
    const char *fault = lookup_state_fault(state);
    const char *culprit = state == LOOKUP_BYPASSED ? latest_server(c) : c->conf.servers[0];
    if (fault != NULL && state != c->result.state)
        log_event(LOG_LEVEL_WARN, "resolver_failed", "reason", fault, "name_server", culprit, "remedy",
                  "run `sudo rollcall doctor`", NULL);
    else if (state == LOOKUP_FRESH && lookup_state_fault(c->result.state) != NULL)
        log_event(LOG_LEVEL_INFO, "resolver_recovered", NULL);
    c->result.state = state;
    c->on_result(c->arg, c->result);
}

/* Returns the socket on which the response will arrive, or -1. */
static int send_query(const struct resolver_check *c, const char *server)
{
    struct forward_server to;
    return name_server_parse(server, &to) ? name_server_ask(&to, false, c->query, c->query_len, 0) : -1;
}

/* With `options rotate`, each server gets its share of the lookups, so one fresh response is not enough. */
static bool needs_attempt(const struct resolver_check *c)
{
    if (c->has_fresh_response)
        return c->conf.rotates && c->n_attempts < count_servers(c);
    return c->n_attempts < ATTEMPTS;
}

static void attempt_next(struct resolver_check *c)
{
    end_attempt(c);
    while (needs_attempt(c)) {
        int fd = send_query(c, c->conf.servers[c->n_attempts % count_servers(c)]);
        c->n_attempts++;
        if (fd < 0)
            continue;
        ev_io_set(&c->socket, fd, EV_READ);
        ev_io_start(c->loop, &c->socket);
        ev_timer_set(&c->timeout, TIMEOUT_S, 0);
        ev_timer_start(c->loop, &c->timeout);
        return;
    }
    finish(c, c->has_fresh_response ? LOOKUP_FRESH : LOOKUP_FAILING);
}

static void on_timeout(struct ev_loop *loop, ev_timer *watcher, int revents)
{
    attempt_next(watcher->data);
}

static void on_readable(struct ev_loop *loop, ev_io *watcher, int revents)
{
    struct resolver_check *c = watcher->data;
    uint8_t response[DNS_UDP_MAX];
    ssize_t len = recv(watcher->fd, response, sizeof(response), 0);
    enum lookup_state state = len < 0 ? LOOKUP_FAILING : host_lookup_judge(c->query, response, (size_t)len);

    /* The stub of systemd 247, as in Debian 11, removes the SOA record from every denial. */
    if (state == LOOKUP_BYPASSED && dns_authority_count(response) == 0 && strcmp(latest_server(c), RESOLVED_STUB) == 0)
        state = LOOKUP_FRESH;

    if (state == LOOKUP_BYPASSED) {
        end_attempt(c);
        finish(c, state);
    } else if (state != LOOKUP_UNKNOWN) {
        c->has_fresh_response |= state == LOOKUP_FRESH;
        attempt_next(c);
    }
}

static bool is_enabled(void)
{
    return access(RESOLVER_DIR "verified", F_OK) == 0;
}

/* Gets the servers' first domain. Returns false unless the resolver is enabled. */
static bool read_domain(struct dns_name *out)
{
    char routes[FILE_MAX], domain[DNS_NAME_TEXT_MAX];
    if (!is_enabled())
        return false;
    file_read_start(RESOLVER_DIR "routes", 0, routes, sizeof(routes));
    const char *line = strstr(routes, DOMAIN_LINE);
    if (line == NULL)
        return false;
    CSTR_COPY_UNTIL(domain, line + strlen(DOMAIN_LINE), "\n");
    return dns_name_parse(domain, out, NULL) == 0;
}

static void on_due(struct ev_loop *loop, ev_timer *watcher, int revents)
{
    struct resolver_check *c = watcher->data;
    struct dns_name domain;
    char text[FILE_MAX];
    ev_timer_again(loop, watcher); /* A late lookup must not bring the next one closer. */
    end_attempt(c);
    c->result.started_ms = clock_mono_ms();
    c->query_len = read_domain(&domain) ? host_lookup_query(&domain, random_u64(), c->query) : 0;
    if (c->query_len == 0) {
        finish(c, LOOKUP_OFF);
        return;
    }
    file_read_start("/etc/resolv.conf", 0, text, sizeof(text));
    resolv_conf_read(text, &c->conf);
    c->n_attempts = 0;
    c->has_fresh_response = false;
    attempt_next(c);
}

static void on_switch_due(struct ev_loop *loop, ev_timer *watcher, int revents)
{
    struct resolver_check *c = watcher->data;
    if (is_enabled() == c->was_enabled)
        return;
    c->was_enabled = !c->was_enabled;
    on_due(loop, &c->next, revents);
}

void resolver_check_start(struct resolver_check *c, struct ev_loop *loop)
{
    struct dns_name domain;
    c->loop = loop;
    ev_timer_init(&c->next, on_due, FIRST_S, INTERVAL_S);
    ev_init(&c->timeout, on_timeout);
    ev_init(&c->socket, on_readable);
    ev_timer_init(&c->next_switch, on_switch_due, SWITCH_S, SWITCH_S);
    c->next.data = c->next_switch.data = c->timeout.data = c->socket.data = c;
    c->was_enabled = is_enabled();
    ev_timer_start(loop, &c->next_switch);
    ev_timer_start(loop, &c->next);
    if (!read_domain(&domain)) /* The first report can then be complete. */
        finish(c, LOOKUP_OFF);
}

void resolver_check_stop(struct resolver_check *c)
{
    end_attempt(c);
    ev_timer_stop(c->loop, &c->next);
    ev_timer_stop(c->loop, &c->next_switch);
}
