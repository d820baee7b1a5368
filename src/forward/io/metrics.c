/* What INFO, /metrics and the log tell of forwarding: the counters of all workers together, and how upstreams do. Each
 * worker knows them from its own traffic; the one that has had the best answers is believed, and any that has found a
 * circle. */
#include "config.h" /* _GNU_SOURCE */

#include <string.h>

#include "base/log.h"
#include "daemon/server.h"
#include "dns/proto.h"
#include "forward/options.h"

#define LOOK_S     1.0
#define LOOKS      3 /* that find all upstreams failing before it is told */
#define ERRORS_MIN 5 /* some names are errors for everybody */
#define SILENT_MIN 2 /* one query may be lost */

static struct forward_health health(const struct server *s, size_t server)
{
    struct forward_health best = {.rtt_us = 0};
    bool is_loop = false;
    for (unsigned i = 0; s->workers != NULL && i < s->n_workers && s->workers[i] != NULL; i++) {
        struct forward_health h = forward_health(worker_forward(s->workers[i]), server);
        bool is_known = h.rtt_us != 0 || h.silent != 0, is_first = best.rtt_us == 0 && best.silent == 0;
        uint64_t troubles = (uint64_t)h.silent + h.errors, least = (uint64_t)best.silent + best.errors;
        if (is_known && (is_first || troubles < least || (troubles == least && h.rtt_us < best.rtt_us)))
            best = h;
        is_loop |= h.is_loop;
    }
    best.is_loop = is_loop;
    return best;
}

static const char *state_of(const struct forward_health *h)
{
    if (h->is_loop)
        return "asks this server in turn";
    if (h->silent > 0)
        return "does not answer";
    if (h->errors > 0)
        return h->rcode == DNS_REFUSED ? "refuses" : "fails";
    return h->rtt_us > 0 ? "answers" : "was not asked yet";
}

static char *text_of(const struct forward_server *server, char out[LISTEN_TEXT_MAX])
{
    struct config_listen at = {.is_v6 = server->is_v6, .port = server->port};
    memcpy(at.address, server->address, sizeof(at.address));
    return listen_text(&at, out);
}

void server_forward_collect(const struct server *s, struct metric_sink *sink)
{
    struct forward_values v = {.n_upstreams = s->forwarding.n_servers, .is_failing = s->upstreams.are_failing};
    char addresses[FORWARD_SERVERS_MAX][LISTEN_TEXT_MAX];
    for (unsigned i = 0; s->workers != NULL && i < s->n_workers && s->workers[i] != NULL; i++)
        counters_accumulate(&v.sum, forward_counters(worker_forward(s->workers[i])), sizeof(v.sum));
    for (size_t i = 0; i < v.n_upstreams; i++) {
        struct forward_health h = health(s, i);
        v.upstreams[i] = (struct upstream_values){text_of(&s->forwarding.servers[i], addresses[i]), state_of(&h), h};
    }
    const struct config_forward *c = forward_config(s->inputs->config);
    struct buf files;
    buf_init(&files, 0);
    for (size_t i = 0; i < c->n_upstreams; i++)
        if (c->upstreams[i].file[0] != '\0')
            buf_printf(&files, "%s%s", files.len > 0 ? "," : "", c->upstreams[i].file);
    v.files = buf_cstr(&files);
    metrics_emit(sink, &forward_metrics, &v);
    buf_fini(&files);
}

/* ── the log ── */

static void tell(const struct server *s)
{
    struct buf why;
    buf_init(&why, 0);
    for (uint32_t rest = s->upstreams.servers; rest != 0; rest &= rest - 1) {
        char text[LISTEN_TEXT_MAX];
        size_t i = (size_t)__builtin_ctz(rest);
        struct forward_health h = health(s, i);
        buf_printf(&why, "%s%s %s", why.len > 0 ? ", " : "", text_of(&s->forwarding.servers[i], text), state_of(&h));
    }
    log_event(LOG_LEVEL_WARN, "upstreams_failing", "why", buf_cstr(&why), "now",
              "names outside the domains are not answered", NULL);
    buf_fini(&why);
}

/* As all workers have found it together: 1: it is well; -1: it is not; 0: nobody knows. */
static int judge(const struct server *s, size_t server)
{
    uint64_t errors = 0, silent = 0;
    bool is_well = false;
    for (unsigned i = 0; i < s->n_workers; i++) {
        struct forward_health h = forward_health(worker_forward(s->workers[i]), server);
        if (h.is_loop)
            return -1;
        is_well |= h.rtt_us > 0 && h.silent == 0 && h.errors == 0;
        errors += h.errors;
        silent += h.silent;
    }
    return is_well ? 1 : errors >= ERRORS_MIN || silent >= SILENT_MIN ? -1 : 0;
}

/* Told once, and again when one of them answers. */
static void on_look(struct ev_loop *loop, struct ev_timer *timer, int events)
{
    struct server *s = timer->data;
    struct upstreams *u = &s->upstreams;
    bool is_failing = u->servers != 0, is_well = false;
    for (uint32_t rest = u->servers; rest != 0; rest &= rest - 1) {
        int judgement = judge(s, (size_t)__builtin_ctz(rest));
        is_failing &= judgement < 0;
        is_well |= judgement > 0;
    }
    if (u->are_failing && is_well) {
        log_event(LOG_LEVEL_INFO, "upstreams_recovered", NULL);
        u->are_failing = false;
    }
    u->looks = is_failing ? u->looks + 1 : 0;
    if (!u->are_failing && u->looks >= LOOKS) {
        u->are_failing = true;
        tell(s);
    }
}

void server_watch_upstreams(struct server *s)
{
    ev_timer_init(&s->upstreams.look, on_look, LOOK_S, LOOK_S);
    s->upstreams.look.data = s;
    ev_timer_start(s->loop, &s->upstreams.look);
}
