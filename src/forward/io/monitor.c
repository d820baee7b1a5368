/* Combines the workers' observations of the upstreams for the metrics and the log. The best observation counts, except
 * that a forwarding loop counts if any worker has detected it. */
#include "config.h" /* _GNU_SOURCE */

#include <string.h>

#include "base/counter.h"
#include "base/log.h"
#include "dns/proto.h"
#include "forward/io/module.h"
#include "forward/options.h"

#define POLL_S       1.0
#define POLLS        3 /* Consecutive polls with all upstreams failing before a warning is logged. */
#define ERRORS_MIN   5 /* Consecutive errors that mark an upstream as failing. Some names fail on any server. */
#define TIMEOUTS_MIN 2 /* Consecutive timeouts that mark an upstream as failing. One may be packet loss. */

static struct forward_health health(const struct forwarding *f, size_t server)
{
    struct forward_health best = {.rtt_us = 0};
    bool is_loop = false;
    for (unsigned i = 0; i < f->n_workers; i++) {
        struct forward_health h = forward_health(f->workers[i], server);
        bool is_known = h.rtt_us != 0 || h.timeouts != 0, is_first = best.rtt_us == 0 && best.timeouts == 0;
        uint64_t failures = (uint64_t)h.timeouts + h.errors, fewest = (uint64_t)best.timeouts + best.errors;
        if (is_known && (is_first || failures < fewest || (failures == fewest && h.rtt_us < best.rtt_us)))
            best = h;
        is_loop |= h.is_loop;
    }
    best.is_loop = is_loop;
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
    return h->rtt_us > 0 ? "up" : "unknown";
}

static char *text_of(const struct forward_server *server, char out[LISTEN_TEXT_MAX])
{
    struct config_listen at = {.is_v6 = server->is_v6, .port = server->port};
    memcpy(at.address, server->address, sizeof(at.address));
    return listen_text(&at, out);
}

void forwarding_collect(const void *self, struct metric_sink *sink)
{
    const struct forwarding *f = self;
    struct forward_values v = {.n_upstreams = f->options.table.n_servers, .is_failing = f->is_failing};
    char addresses[FORWARD_SERVERS_MAX][LISTEN_TEXT_MAX];
    for (unsigned i = 0; i < f->n_workers; i++)
        counters_accumulate(&v.sum, forward_counters(f->workers[i]), sizeof(v.sum));
    for (size_t i = 0; i < v.n_upstreams; i++) {
        struct forward_health h = health(f, i);
        v.upstreams[i] = (struct upstream_values){text_of(&f->options.table.servers[i], addresses[i]), state_of(&h), h};
    }
    const struct config_forward *c = forward_config(f->config);
    struct buf files;
    buf_init(&files, 0);
    for (size_t i = 0; i < c->n_upstreams; i++)
        if (c->upstreams[i].file[0] != '\0')
            buf_printf(&files, "%s%s", files.len > 0 ? "," : "", c->upstreams[i].file);
    v.files = buf_cstr(&files);
    metrics_emit(sink, &forward_metrics, &v);
    buf_fini(&files);
}

/* ── logging ── */

static void log_failing(const struct forwarding *f, uint32_t servers)
{
    struct buf reason;
    buf_init(&reason, 0);
    for (uint32_t rest = servers; rest != 0; rest &= rest - 1) {
        char text[LISTEN_TEXT_MAX];
        size_t i = (size_t)__builtin_ctz(rest);
        struct forward_health h = health(f, i);
        buf_printf(&reason, "%s%s %s", reason.len > 0 ? ", " : "", text_of(&f->options.table.servers[i], text),
                   state_of(&h));
    }
    log_event(LOG_LEVEL_WARN, "upstreams_failing", "reason", buf_cstr(&reason), "impact",
              "queries for names outside the served domains fail", NULL);
    buf_fini(&reason);
}

/* Combines all workers' observations of an upstream. Returns 1 if it is healthy, -1 if failing, and 0 if unknown. */
static int classify(const struct forwarding *f, size_t server)
{
    uint64_t errors = 0, timeouts = 0;
    bool is_healthy = false;
    for (unsigned i = 0; i < f->n_workers; i++) {
        struct forward_health h = forward_health(f->workers[i], server);
        if (h.is_loop)
            return -1;
        is_healthy |= h.rtt_us > 0 && h.timeouts == 0 && h.errors == 0;
        errors += h.errors;
        timeouts += h.timeouts;
    }
    return is_healthy ? 1 : errors >= ERRORS_MIN || timeouts >= TIMEOUTS_MIN ? -1 : 0;
}

/* Logs once when all default upstreams are failing, and once when one of them recovers. */
static void on_poll(struct ev_loop *loop, struct ev_timer *timer, int events)
{
    struct forwarding *f = timer->data;
    const struct forward_route *root = forward_route_find(&f->options.table, (const uint8_t *)"", 1);
    uint32_t servers = root != NULL ? root->servers : 0;
    bool is_failing = servers != 0, is_healthy = false;
    for (uint32_t rest = servers; rest != 0; rest &= rest - 1) {
        int state = classify(f, (size_t)__builtin_ctz(rest));
        is_failing &= state < 0;
        is_healthy |= state > 0;
    }
    if (f->is_failing && is_healthy) {
        log_event(LOG_LEVEL_INFO, "upstreams_recovered", NULL);
        f->is_failing = false;
    }
    f->failed_polls = is_failing ? f->failed_polls + 1 : 0;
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
