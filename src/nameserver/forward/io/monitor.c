/* Combines the workers' observations of the upstreams for the metrics and the log. The best observation counts, except
 * that a forwarding loop counts if any worker has detected it. */
#include "config.h" /* _GNU_SOURCE */

#include "base/counter.h"
#include "base/log.h"
#include "dns/proto.h"
#include "nameserver/forward/io/module.h"
#include "nameserver/forward/options.h"

#define POLL_S       1.0
#define POLLS        3 /* Consecutive polls with all upstreams failing before a warning is logged. */
#define ERRORS_MIN   5 /* Consecutive errors that mark an upstream as failing. Some names fail on any server. */
#define TIMEOUTS_MIN 2 /* Consecutive timeouts that mark an upstream as failing. One may be packet loss. */

/* Returns true if a round-trip time has been measured for the upstream, or its latest query has timed out. */
static bool is_observed(const struct forward_health *h)
{
    return h->rtt_us != 0 || h->timeouts != 0;
}

/* Returns true if `a` has fewer consecutive failures than `b`, or as many and a lower round-trip time. */
static bool is_healthier(const struct forward_health *a, const struct forward_health *b)
{
    uint32_t a_failures = a->timeouts + a->errors;
    uint32_t b_failures = b->timeouts + b->errors;
    if (a_failures != b_failures)
        return a_failures < b_failures;
    return a->rtt_us < b->rtt_us;
}

/* Returns the best observation that any worker has of the upstream. A forwarding loop counts if any worker has
 * detected it. */
static struct forward_health health(const struct forwarding *f, size_t server)
{
    struct forward_health best = {.rtt_us = 0};
    bool is_loop = false;
    bool has_search_loop = false;
    for (unsigned i = 0; i < f->n_workers; i++) {
        struct forward_health h = forward_health(f->workers[i], server);
        is_loop |= h.is_loop;
        has_search_loop |= h.has_search_loop;
        if (!is_observed(&h))
            continue;
        if (!is_observed(&best) || is_healthier(&h, &best))
            best = h;
    }
    best.is_loop = is_loop;
    best.has_search_loop = has_search_loop;
    return best;
}

static const char *state_of(const struct forward_health *h)
{
    if (h->is_loop)
        return "forwarding_loop";
    if (h->timeouts > 0)
        return "unresponsive";
    if (h->errors > 0)
        return h->rcode == DNS_REFUSED ? "refusing" : "failing";
    if (h->is_stale)
        return "stale";
    return h->rtt_us > 0 ? "up" : "unknown";
}

/* Returns the default route, or one without upstreams. */
static struct forward_route default_route(const struct forwarding *f)
{
    const struct forward_route *root = forward_route_find(&f->options.table, (const uint8_t *)"", 1);
    if (root == NULL)
        return (struct forward_route){.servers = 0};
    return *root;
}

/* Returns the bit mask of the default upstreams, including their fallback while that is in use. */
static uint32_t default_servers(const struct forwarding *f)
{
    struct forward_route root = default_route(f);
    for (uint32_t rest = root.servers; rest != 0; rest &= rest - 1)
        if (!health(f, (size_t)__builtin_ctz(rest)).is_loop)
            return root.servers;
    return root.servers | root.fallback;
}

static bool uses_fallback(const struct forwarding *f)
{
    return (default_servers(f) & default_route(f).fallback) != 0;
}

/* Returns the bit mask of the upstreams of all routes, without a fallback that is not in use. */
static uint32_t active_servers(const struct forwarding *f)
{
    uint32_t servers = default_servers(f);
    for (size_t i = 0; i < f->options.table.n_routes; i++)
        servers |= f->options.table.routes[i].servers;
    return servers;
}

/* Writes the addresses of the default upstreams' fallback, separated by commas. */
static void print_fallback(const struct forwarding *f, struct buf *out)
{
    for (uint32_t rest = default_route(f).fallback; rest != 0; rest &= rest - 1) {
        char text[LISTEN_TEXT_MAX];
        upstream_text(&f->options.table.servers[__builtin_ctz(rest)], text);
        buf_printf(out, "%s%s", out->len > 0 ? "," : "", text);
    }
}

void forwarding_collect(const void *self, struct metric_sink *sink)
{
    const struct forwarding *f = self;
    struct forward_values v = {
        .source = upstream_sources_origin(&f->sources), .is_failing = f->is_failing, .table = &f->options.table};
    char addresses[FORWARD_SERVERS_MAX][LISTEN_TEXT_MAX];
    for (unsigned i = 0; i < f->n_workers; i++)
        counters_accumulate(&v.sum, forward_counters(f->workers[i]), sizeof(v.sum));

    for (uint32_t rest = active_servers(f); rest != 0; rest &= rest - 1) {
        size_t i = (size_t)__builtin_ctz(rest);
        struct forward_health h = health(f, i);
        upstream_text(&f->options.table.servers[i], addresses[i]);
        v.upstreams[v.n_upstreams++] =
            (struct upstream_values){.address = addresses[i], .state = state_of(&h), .health = h};
    }

    const struct config_forward *c = forward_config(f->config);
    struct buf files = {0};
    for (size_t i = 0; i < c->n_upstreams; i++)
        if (c->upstreams[i].file[0] != '\0')
            buf_printf(&files, "%s%s", files.len > 0 ? "," : "", c->upstreams[i].file);
    v.files = buf_cstr(&files);

    struct buf fallback = {0};
    print_fallback(f, &fallback);
    v.fallback = buf_cstr(&fallback);

    metrics_emit(sink, &forward_metrics, &v);
    buf_fini(&fallback);
    buf_fini(&files);
}

/* ── logging ── */

/* Logs that all default upstreams fail, with the address and state of each in the bit mask `servers`. */
static void log_failing(const struct forwarding *f, uint32_t servers)
{
    struct buf reason = {0};
    for (uint32_t rest = servers; rest != 0; rest &= rest - 1) {
        char text[LISTEN_TEXT_MAX];
        size_t i = (size_t)__builtin_ctz(rest);
        struct forward_health h = health(f, i);
        buf_printf(&reason, "%s%s %s", reason.len > 0 ? ", " : "", upstream_text(&f->options.table.servers[i], text),
                   state_of(&h));
    }
    log_event(LOG_LEVEL_WARN, "upstreams_failing", "reason", buf_cstr(&reason), "impact",
              "queries for names outside the served domains fail", NULL);
    buf_fini(&reason);
}

static void log_loop(const struct forwarding *f, const struct forward_server *server, const struct forward_health *h)
{
    char text[LISTEN_TEXT_MAX];
    const char *impact = "the other upstreams are used, if there are any";
    if (!h->is_loop)
        impact = "the host's earlier name servers are used for the search domains that loop";
    else if (uses_fallback(f))
        impact = "the host's earlier name servers are used instead";
    log_event(LOG_LEVEL_WARN, "forwarding_loop", "upstream", upstream_text(server, text), "reason",
              "this upstream forwards queries back to this server", "impact", impact, NULL);
}

/* Logs each forwarding loop that has begun or ended since the last call. */
static void log_loop_changes(struct forwarding *f)
{
    struct server_list loops = {.n = 0};
    for (size_t i = 0; i < f->options.table.n_servers; i++) {
        const struct forward_server *server = &f->options.table.servers[i];
        struct forward_health h = health(f, i);
        bool was_logged = server_list_has(&f->logged_loops, server);
        char text[LISTEN_TEXT_MAX];
        if (h.is_loop || h.has_search_loop) {
            server_list_add(&loops, server);
            if (!was_logged)
                log_loop(f, server, &h);
        } else if (was_logged && h.rtt_us != 0) { /* New options erase the loops together with the measurements. */
            log_event(LOG_LEVEL_INFO, "forwarding_loop_ended", "upstream", upstream_text(server, text), NULL);
        }
    }
    f->logged_loops = loops;
}

enum upstream_verdict { UPSTREAM_UNKNOWN, UPSTREAM_HEALTHY, UPSTREAM_FAILING };

/* Judges an upstream. It is failing if any worker has found a forwarding loop, and otherwise healthy if it works for
 * any worker. If it works for none, the failures of all workers add up, and too few leave it unknown. */
static enum upstream_verdict classify(const struct forwarding *f, size_t server)
{
    uint64_t errors = 0;
    uint64_t timeouts = 0;
    bool is_healthy = false;
    for (unsigned i = 0; i < f->n_workers; i++) {
        struct forward_health h = forward_health(f->workers[i], server);
        if (h.is_loop)
            return UPSTREAM_FAILING;
        is_healthy |= h.rtt_us > 0 && h.timeouts == 0 && h.errors == 0;
        errors += h.errors;
        timeouts += h.timeouts;
    }
    if (is_healthy)
        return UPSTREAM_HEALTHY;
    if (errors >= ERRORS_MIN || timeouts >= TIMEOUTS_MIN)
        return UPSTREAM_FAILING;
    return UPSTREAM_UNKNOWN;
}

/* Logs forwarding loops. Logs once when all default upstreams have been failing for POLLS polls, and once when one
 * of them recovers. f->is_failing is set in between. */
static void on_poll(struct ev_loop *loop, struct ev_timer *timer, int events)
{
    struct forwarding *f = timer->data;
    if (uses_fallback(f))
        upstream_sources_report_loop(&f->sources);
    log_loop_changes(f);

    uint32_t servers = default_servers(f);
    bool are_all_failing = servers != 0;
    bool is_any_healthy = false;
    for (uint32_t rest = servers; rest != 0; rest &= rest - 1) {
        enum upstream_verdict verdict = classify(f, (size_t)__builtin_ctz(rest));
        are_all_failing &= verdict == UPSTREAM_FAILING;
        is_any_healthy |= verdict == UPSTREAM_HEALTHY;
    }

    if (f->is_failing && is_any_healthy) {
        log_event(LOG_LEVEL_INFO, "upstreams_recovered", NULL);
        f->is_failing = false;
    }

    if (are_all_failing)
        f->failed_polls++;
    else
        f->failed_polls = 0;
    if (!f->is_failing && f->failed_polls >= POLLS) {
        f->is_failing = true;
        log_failing(f, servers);
    }
}

void forwarding_start_monitor(struct forwarding *f)
{
    ev_timer_init(&f->monitor, on_poll, POLL_S, POLL_S);
    f->monitor.data = f;
    ev_timer_start(f->deps.loop, &f->monitor);
}
