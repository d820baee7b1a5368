/* Client for grpc.health.v1.
 *
 * Each probe opens a new connection and makes one call. Connections are not reused: a server that accepts no new
 * connections is unhealthy, and verifying an idle connection takes pings, which servers answer by disconnecting.
 *
 * Every response other than SERVING is critical, including an unknown service or an unimplemented protocol. A local
 * failure (no file descriptors, ports or memory, or an unreadable ca_file) yields CHECK_NONE, which does not affect the
 * instance's health. */
#include "health/io/probe_grpc.h"

#include <arpa/inet.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/duration.h"
#include "base/io/clock.h"
#include "base/list.h"
#include "health/io/lookups.h"
#include "net/grpc.h"
#include "proto/health.pb-c.h"

#define RESPONSE_MAX 4096
#define MARGIN_MS    1000 /* added to gRPC timeouts so that the probe's own timer fires first */
#define PATH         "/grpc.health.v1.Health/Check"

enum { SERVING = 1, NOT_SERVING = 2, SERVICE_UNKNOWN = 3 };

struct probe_grpc {
    struct ev_loop *loop;
    char *ca_file;
    /* TLS contexts, indexed by is_insecure. Created on first use, because loading the trust store takes 10 ms. */
    struct tls *tls[2];
    struct list running;
    struct lookups *lookups;
    probe_done_fn *done;
    void *arg;
};

struct probe {
    struct list link;
    struct probe_grpc *owner;
    uint64_t id;
    const struct check_spec *spec;
    struct probe_target target;
    struct grpc *grpc;
    ev_timer timeout; /* covers the whole probe: lookup, connect and call */
    size_t len;
    uint8_t request[CHECK_PATH_MAX + 8];
};

static void probe_free(struct probe *p)
{
    ev_timer_stop(p->owner->loop, &p->timeout);
    list_remove(&p->link);
    grpc_free(p->grpc);
    free(p);
}

static void finish(struct probe *p, enum check_status status, const char *output)
{
    struct probe_grpc *owner = p->owner;
    uint64_t id = p->id;
    char text[CHECK_OUTPUT_MAX];
    target_output(&p->target, output, text);
    probe_free(p);
    owner->done(owner->arg, id, status, text);
}

static void on_timeout(struct ev_loop *loop, ev_timer *timer, int events)
{
    struct probe *p = timer->data;
    char text[64], timeout[DURATION_TEXT_MAX];
    if (grpc_is_resolving(p->grpc))
        lookups_abandon(p->owner->lookups, p->target.client, clock_mono_ms());
    snprintf(text, sizeof(text), "timeout after %s", duration_format(p->spec->timeout_ms, timeout));
    finish(p, CHECK_CRITICAL, text);
}

/* ── health check call ── */

static int status_of(const struct grpc_end *end)
{
    Pb__HealthCheckResponse *m = pb__health_check_response__unpack(NULL, end->len, end->response);
    int status = m != NULL ? m->status : -1;
    if (m != NULL)
        pb__health_check_response__free_unpacked(m, NULL);
    return status;
}

static void on_ended(void *arg, const struct grpc_end *end)
{
    struct probe *p = arg;
    char text[ERR_TEXT_MAX];
    int status = end->status == GRPC_OK ? status_of(end) : end->status == GRPC_NOT_FOUND ? SERVICE_UNKNOWN : -1;
    if (status == SERVING) {
        finish(p, CHECK_PASSING, "SERVING");
        return;
    }
    if (status == SERVICE_UNKNOWN)
        snprintf(text, sizeof(text), "unknown gRPC service \"%.128s\"", p->spec->path);
    else if (end->status == GRPC_UNIMPLEMENTED)
        snprintf(text, sizeof(text), "the server does not implement grpc.health.v1");
    else if (end->status == GRPC_OK)
        snprintf(text, sizeof(text), "%s",
                 status == NOT_SERVING ? "NOT_SERVING" : "the gRPC health status is neither SERVING nor NOT_SERVING");
    else
        snprintf(text, sizeof(text), "gRPC status %d: %.200s", (int)end->status, end->reason);
    finish(p, CHECK_CRITICAL, text);
}

static void on_opened(void *arg)
{
    struct probe *p = arg;
    if (!grpc_is_ready(p->grpc)) { /* the server announced its shutdown during the handshake */
        finish(p, CHECK_CRITICAL, "the gRPC server is shutting down");
        return;
    }
    struct grpc_request r = {
        .path = PATH, .message = p->request, .len = p->len, .timeout_ms = p->spec->timeout_ms + MARGIN_MS};
    if (grpc_call(p->grpc, &r, &(struct grpc_handler){.arg = p, .ended = on_ended}) == NULL)
        finish(p, CHECK_NONE, "out of memory");
}

static void on_closed(void *arg, int code, const char *reason)
{
    finish(arg, code == ERR_LIMIT ? CHECK_NONE : CHECK_CRITICAL, reason);
}

/* ── connection setup ── */

static int get_tls(struct probe_grpc *g, const struct check_spec *spec, struct tls **out, struct err *e)
{
    *out = NULL;
    if (spec->type == CHECK_GRPC)
        return 0;
    struct tls **t = &g->tls[spec->is_insecure];
    int rc = *t != NULL ? 0 : tls_new(&(struct tls_files){.ca = g->ca_file, .is_insecure = spec->is_insecure}, t, e);
    *out = *t;
    return rc;
}

static int open_probe(struct probe_grpc *g, const struct probe_job *job, struct probe *p, struct err *e)
{
    const struct check_spec *spec = job->spec;
    char sni[CHECK_SPEC_TEXT_MAX];
    struct grpc_options o = {.loop = g->loop,
                             .host = target_address(&p->target, p->target.host),
                             .port = p->target.port,
                             .filter = target_filter,
                             .filter_arg = &p->target,
                             .server_name = check_option(spec, "sni", sni) > 0 ? sni : p->target.host,
                             .open_ms = spec->timeout_ms + MARGIN_MS,
                             .buffer_max = RESPONSE_MAX};
    int rc = get_tls(g, spec, &o.tls, e);
    if (rc != 0)
        return rc;
    struct grpc_callbacks callbacks = {.arg = p, .opened = on_opened, .closed = on_closed};
    rc = grpc_new(&o, &callbacks, &p->grpc);
    return rc == 0 ? 0 : err_set(e, rc, "%s", err_string(rc));
}

int probe_grpc_start(struct probe_grpc *g, const struct probe_job *job, const struct probe_target *target,
                     struct err *e)
{
    struct probe *p = calloc(1, sizeof(*p));
    if (p == NULL)
        return err_set(e, ERR_NOMEM, "cannot start the probe: out of memory");
    Pb__HealthCheckRequest m;
    pb__health_check_request__init(&m);
    m.service = (char *)(uintptr_t)job->spec->path;
    p->len = pb__health_check_request__pack(&m, p->request);
    p->owner = g;
    p->target = *target;
    p->id = job->probe;
    p->spec = job->spec;
    ev_timer_init(&p->timeout, on_timeout, job->spec->timeout_ms / 1e3, 0.);
    p->timeout.data = p;
    ev_now_update(g->loop); /* libev's cached time may be stale in a long event loop iteration */
    ev_timer_start(g->loop, &p->timeout);
    list_push(&g->running, &p->link);
    int rc = open_probe(g, job, p, e);
    if (rc != 0)
        probe_free(p);
    return rc;
}

/* ── lifecycle ── */

int probe_grpc_new(const struct prober_options *o, struct probe_grpc **out)
{
    struct probe_grpc *g = calloc(1, sizeof(*g));
    if (g == NULL)
        return ERR_NOMEM;
    list_init(&g->running);
    g->loop = o->loop;
    g->lookups = o->lookups;
    g->done = o->done;
    g->arg = o->arg;
    if (o->ca_file != NULL && (g->ca_file = strdup(o->ca_file)) == NULL) {
        free(g);
        return ERR_NOMEM;
    }
    *out = g;
    return 0;
}

void probe_grpc_free(struct probe_grpc *g)
{
    if (g == NULL)
        return;
    while (!list_is_empty(&g->running))
        probe_free(CONTAINER_OF(g->running.next, struct probe, link));
    tls_free(g->tls[0]);
    tls_free(g->tls[1]);
    free(g->ca_file);
    free(g);
}
