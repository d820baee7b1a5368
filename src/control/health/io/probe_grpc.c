/* Runs gRPC health probes, as a client of the protocol grpc.health.v1.
 *
 * Each probe makes one call. An adaptive check then keeps the connection, whose end shows that the server has died.
 * Other checks always reconnect, because a server that accepts no new connections is unhealthy.
 *
 * Every response other than SERVING is critical, including an unknown service or an unimplemented protocol. A local
 * failure (no file descriptors, ports or memory, or an unreadable ca_file) yields CHECK_NONE, which does not affect the
 * instance's health. */
#include "control/health/io/probe_grpc.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/hash.h"
#include "base/io/clock.h"
#include "base/io/timer.h"
#include "base/list.h"
#include "base/map.h"
#include "base/xalloc.h"
#include "control/health/io/connect_watch.h"
#include "control/health/io/idle.h"
#include "control/health/io/lookups.h"
#include "control/health/io/result.h"
#include "platform/net/grpc.h"
#include "proto/health.pb-c.h"

#define RESPONSE_MAX 4096
#define MARGIN_MS    1000  /* added to gRPC timeouts so that the probe's own timer fires first */
#define IDLE_MS      30000 /* An unused connection is closed after this time, because its check may be gone. */
#define PATH         "/grpc.health.v1.Health/Check"

/* The statuses of grpc.health.v1, and a value for a call that returned none. */
enum { NO_STATUS = -1, SERVING = 1, NOT_SERVING = 2, SERVICE_UNKNOWN = 3 };

struct probe_grpc {
    struct ev_loop *loop;
    char *ca_file;
    /* TLS contexts, indexed by is_insecure. Created on first use, because loading the trust store takes 10 ms. */
    struct tls *tls[2];
    struct list running;
    struct map idle; /* connections between probes */
    struct idle_connections *connections;
    struct lookups *lookups;
    uint64_t seed;
    probe_done_fn *done;
    probe_cost_fn *cost;
    void *arg;
};

struct connection {
    struct map_node node; /* in prober->idle while `probe` is NULL */
    struct probe_grpc *prober;
    struct grpc *grpc;
    struct probe *probe;
    uint64_t key, endpoint;
    ev_timer expiry; /* runs while the connection is idle */
};

struct probe {
    struct list link;
    struct probe_grpc *prober;
    uint64_t id;
    const struct check_spec *spec;
    struct probe_target target;
    struct connection *connection; /* owned; may be NULL */
    ev_timer timeout;              /* covers the whole probe: lookup, connect and call */
    struct connect_watch connect;
    uint64_t started_ms; /* of the probe and then, once a new connection is open, of the call */
    uint32_t opening_ms; /* stands for the round trip, of which it includes at least one */
    size_t len;
    uint8_t request[CHECK_PATH_MAX + 8];
};

/* ── connections ── */

static void connection_leave_idle(struct connection *c)
{
    ev_timer_stop(c->prober->loop, &c->expiry);
    map_remove(&c->prober->idle, &c->node);
}

/* Closes a connection, whether it is idle or belongs to a probe. Accepts NULL. */
static void connection_free(struct connection *c)
{
    if (c == NULL)
        return;
    if (c->probe == NULL)
        connection_leave_idle(c);
    c->prober->connections->n--;
    grpc_free(c->grpc);
    free(c);
}

/* Closes a connection that has been idle for IDLE_MS. */
static void on_expiry(struct ev_loop *loop, ev_timer *timer, int events)
{
    connection_free(timer->data);
}

/* Moves the connection of a probe whose call has ended to the idle ones, for the next probe. Does nothing if the check
 * is not adaptive, the connection is unusable, or too many connections are open. */
static void keep_connection(struct probe *p)
{
    struct connection *c = p->connection;
    if (!p->spec->is_adaptive || !grpc_is_ready(c->grpc))
        return;
    if (idle_is_full(p->prober->connections, p->target.has_large_token))
        return;
    p->connection = NULL;
    c->probe = NULL;
    map_insert(&c->prober->idle, &c->node, c->key);
    timer_restart(c->prober->loop, &c->expiry, IDLE_MS / 1e3);
}

/* Returns an idle connection that the probe may use, or NULL. Only adaptive checks reuse one. It closes the connection
 * that it finds if that is unusable or now denied, or if `must_reconnect` is set. */
static struct connection *find_connection(const struct probe *p, uint64_t key, bool must_reconnect)
{
    const struct probe_target *t = &p->target;
    struct connection *c = map_entry(map_first(&p->prober->idle, key), offsetof(struct connection, node));
    if (c == NULL || !p->spec->is_adaptive)
        return NULL;
    bool is_denied = target_denial(t, target_address(t, t->host), t->port) != NULL; /* after a reload */
    if (!is_denied && !must_reconnect && grpc_is_ready(c->grpc))
        return c;
    connection_free(c);
    return NULL;
}

/* ── results ── */

static void probe_free(struct probe *p)
{
    ev_timer_stop(p->prober->loop, &p->timeout);
    connect_watch_stop(&p->connect, p->prober->loop);
    list_remove(&p->link);
    connection_free(p->connection);
    free(p);
}

/* Frees the probe, with any connection that it still has, and then reports its result. */
static void finish(struct probe *p, struct probe_result result)
{
    struct probe_grpc *prober = p->prober;
    uint64_t id = p->id;
    char summary[CHECK_OUTPUT_MAX];
    result.response_ms = (uint32_t)(clock_mono_ms() - p->started_ms);
    result.round_trip_ms = p->opening_ms;
    target_annotate(&p->target, &result, summary);
    probe_free(p);
    prober->done(prober->arg, id, &result);
}

/* Ends the probe as critical. A host name lookup that is still running is recorded as abandoned. */
static void on_timeout(struct ev_loop *loop, ev_timer *timer, int events)
{
    struct probe *p = timer->data;
    char text[RESULT_TIMEOUT_MAX];
    if (grpc_is_resolving(p->connection->grpc))
        lookups_abandon(p->prober->lookups, p->target.client, clock_mono_ms());
    if (p->connect.is_late && grpc_is_connecting(p->connection->grpc))
        finish(p, result_timeout(TIMEOUT_CONNECT, RESULT_NO_CONNECTION));
    else
        finish(p, result_timeout(TIMEOUT_RESPONSE, result_timeout_text(p->spec->timeout_ms, text)));
}

static bool is_connecting(const void *arg)
{
    const struct probe *p = arg;
    return grpc_is_connecting(p->connection->grpc);
}

static void on_late_connection(void *arg)
{
    struct probe *p = arg;
    ev_timer_again(p->prober->loop, &p->timeout);
}

static void on_connect_timeout(void *arg)
{
    struct probe *p = arg;
    on_timeout(p->prober->loop, &p->timeout, 0);
}

static const struct connect_callbacks connect_callbacks = {is_connecting, on_late_connection, on_connect_timeout};

/* ── health check call ── */

/* Returns the serving status in a call's response. The gRPC error NOT_FOUND yields SERVICE_UNKNOWN, and any other error
 * or an undecodable response yields NO_STATUS. */
static int status_of(const struct grpc_end *end)
{
    if (end->status == GRPC_NOT_FOUND)
        return SERVICE_UNKNOWN;
    if (end->status != GRPC_OK)
        return NO_STATUS;
    Pb__HealthCheckResponse *response = pb__health_check_response__unpack(NULL, end->len, end->response);
    if (response == NULL)
        return NO_STATUS;
    int status = response->status;
    pb__health_check_response__free_unpacked(response, NULL);
    return status;
}

/* Called when the health call has ended. Keeps the connection if it can be reused, and ends the probe: passing for
 * SERVING, and otherwise critical with the reason. */
static void on_ended(void *arg, const struct grpc_end *end)
{
    struct probe *p = arg;
    char text[ERR_TEXT_MAX];
    int status = status_of(end);
    keep_connection(p);

    if (status == SERVING) {
        finish(p, result_passing("SERVING"));
        return;
    }

    if (status == SERVICE_UNKNOWN)
        snprintf(text, sizeof(text), "unknown gRPC service \"%.128s\"", p->spec->path);
    else if (end->status == GRPC_UNIMPLEMENTED)
        snprintf(text, sizeof(text), "the server does not implement grpc.health.v1");
    else if (status == NOT_SERVING)
        snprintf(text, sizeof(text), "NOT_SERVING");
    else if (end->status == GRPC_OK)
        snprintf(text, sizeof(text), "the gRPC health status is neither SERVING nor NOT_SERVING");
    else
        snprintf(text, sizeof(text), "gRPC status %d", (int)end->status);
    struct probe_result result = result_error(text);
    if (status == NO_STATUS && end->status != GRPC_UNIMPLEMENTED)
        result.detail = end->reason;
    finish(p, result);
}

/* Sends the health request on the probe's connection; on_ended gets the result. Returns false if nghttp2 is out of
 * memory. */
static bool start_call(struct probe *p)
{
    struct grpc_request r = {
        .path = PATH, .message = p->request, .len = p->len, .timeout_ms = p->spec->timeout_ms + MARGIN_MS};
    return grpc_call(p->connection->grpc, &r, &(struct grpc_handler){.arg = p, .ended = on_ended}) != NULL;
}

/* Called when a new connection is established. Reports its cost to the scheduler, and starts the health call. If that
 * is impossible, the probe ends. */
static void on_opened(void *arg)
{
    struct connection *c = arg;
    struct probe *p = c->probe;
    p->opening_ms = 1 + (uint32_t)(clock_mono_ms() - p->started_ms);
    p->started_ms = clock_mono_ms();
    p->prober->cost(p->prober->arg, p->id, p->spec->type == CHECK_GRPCS ? PROBE_COST_HANDSHAKE : PROBE_COST_CONNECTION);
    if (!grpc_is_ready(c->grpc)) /* the server announced its shutdown during the handshake */
        finish(p, result_error("the gRPC server is shutting down"));
    else if (!start_call(p))
        finish(p, result_unknown("out of memory"));
}

/* Called when a connection fails or is closed. Its probe ends as critical, or without a verdict (CHECK_NONE) if this
 * host lacked resources (ERR_LIMIT). An idle connection is reported to the scheduler and freed. */
static void on_closed(void *arg, int code, const char *reason)
{
    struct connection *c = arg;
    if (c->probe != NULL) {
        if (code == ERR_LIMIT)
            finish(c->probe, result_unknown(reason));
        else
            finish(c->probe, result_of_errno(grpc_open_errno(c->grpc), reason));
        return;
    }
    struct idle_connections *connections = c->prober->connections;
    connections->closed(connections->arg, c->endpoint);
    connection_free(c);
}

/* ── connection setup ── */

/* Sets *out to the shared TLS context for the check, which is created on first use, or to NULL for plain gRPC. */
static int get_tls(struct probe_grpc *g, const struct check_spec *spec, struct tls **out, struct err *e)
{
    *out = NULL;
    if (spec->type == CHECK_GRPC)
        return 0;
    struct tls **t = &g->tls[spec->is_insecure];
    if (*t == NULL) {
        const struct tls_files files = {.ca = g->ca_file, .is_insecure = spec->is_insecure, .is_probe = true};
        int rc = tls_new(&files, t, e);
        if (rc != 0)
            return rc;
    }
    *out = *t;
    return 0;
}

/* Returns the key under which the probe's connection is kept while idle. Probes share a connection only if it meets the
 * same requirements, and if the guard treats them alike. */
static uint64_t connection_key(const struct probe *p, const struct grpc_options *o)
{
    const uint32_t numbers[] = {o->port, p->spec->type, p->spec->is_insecure, p->target.reach};
    uint64_t key = hash_bytes(numbers, sizeof(numbers), p->prober->seed);
    key = hash_bytes(o->host, strlen(o->host), key);
    return hash_bytes(o->server_name, strlen(o->server_name), key);
}

/* Gives an idle connection to the probe, and starts the health call on it. Returns 0, or ERR_NOMEM from nghttp2. */
static int reuse_connection(struct probe *p, struct connection *c, struct err *e)
{
    connection_leave_idle(c);
    c->probe = p;
    p->connection = c;
    if (!start_call(p))
        return err_set_code(e, ERR_NOMEM);
    return 0;
}

/* Starts the health call on an idle connection, or else begins to open a new one. After an error, the caller frees the
 * probe, which releases the connection. */
static int open_probe(struct probe_grpc *g, const struct probe_job *job, struct probe *p, struct err *e)
{
    const struct check_spec *spec = job->check_spec;
    char sni[CHECK_SPEC_TEXT_MAX];
    struct grpc_options o = {.loop = g->loop,
                             .host = target_address(&p->target, p->target.host),
                             .port = p->target.port,
                             .filter = target_filter,
                             .filter_arg = &p->target,
                             .server_name = p->target.host,
                             .open_ms = spec->timeout_ms + MARGIN_MS,
                             .buffer_max = RESPONSE_MAX};
    if (check_option(spec, "sni", sni) > 0)
        o.server_name = sni;

    uint64_t key = connection_key(p, &o);
    struct connection *c = find_connection(p, key, job->must_reconnect);
    if (c != NULL)
        return reuse_connection(p, c, e);

    int rc = get_tls(g, spec, &o.tls, e);
    if (rc != 0)
        return rc;

    c = xmalloc(sizeof(*c));
    *c = (struct connection){.prober = g, .probe = p, .key = key, .endpoint = job->endpoint};
    ev_init(&c->expiry, on_expiry);
    c->expiry.data = c;
    p->connection = c;
    g->connections->n++;

    struct grpc_callbacks callbacks = {.arg = c, .opened = on_opened, .closed = on_closed};
    rc = grpc_new(&o, &callbacks, &c->grpc);
    if (rc != 0)
        return err_set_code(e, rc);
    return 0;
}

int probe_grpc_start(struct probe_grpc *g, const struct probe_job *job, const struct probe_target *target,
                     struct err *e)
{
    struct probe *p = xcalloc(1, sizeof(*p));
    Pb__HealthCheckRequest m;
    pb__health_check_request__init(&m);
    m.service = (char *)(uintptr_t)job->check_spec->path;
    p->len = pb__health_check_request__pack(&m, p->request);

    p->prober = g;
    p->target = *target;
    p->id = job->probe;
    p->started_ms = clock_mono_ms();
    p->spec = job->check_spec;

    double timeout_s = job->check_spec->timeout_ms / 1e3;
    ev_timer_init(&p->timeout, on_timeout, timeout_s, timeout_s);
    connect_watch_init(&p->connect, &connect_callbacks, p);
    p->timeout.data = p;
    ev_now_update(g->loop); /* libev's cached time may be stale in a long event loop iteration */
    ev_timer_start(g->loop, &p->timeout);
    connect_watch_start(&p->connect, g->loop, job);

    list_push(&g->running, &p->link);
    int rc = open_probe(g, job, p, e);
    if (rc != 0)
        probe_free(p);
    return rc;
}

/* ── lifecycle ── */

struct probe_grpc *probe_grpc_new(const struct prober_options *o)
{
    struct probe_grpc *g = xcalloc(1, sizeof(*g));
    list_init(&g->running);
    g->loop = o->loop;
    g->lookups = o->lookups;
    g->connections = o->idle;
    g->seed = o->seed;
    g->done = o->done;
    g->cost = o->cost;
    g->arg = o->arg;
    if (o->ca_file != NULL)
        g->ca_file = xstrdup(o->ca_file);
    return g;
}

void probe_grpc_free(struct probe_grpc *g)
{
    LIST_WHILE_FIRST (struct probe, first, &g->running, link)
        probe_free(first);
    MAP_FOR_EACH_SAFE (struct connection, c, &g->idle, node)
        connection_free(c);
    map_fini(&g->idle);
    tls_free(g->tls[0]);
    tls_free(g->tls[1]);
    free(g->ca_file);
    free(g);
}
