/* Selects the etcd member that the client uses.
 *
 * The first call triggers a connection. The first member that responds serves all calls and watches until it fails.
 * Using one member at a time ensures that the watch also delivers every change that a read has seen.
 *
 * - If the connection closes or times out (see platform/net/grpc.h), the client tries the next member. After STAGGER_MS
 *   without a response, it tries another one in parallel.
 * - If a member responds but lags or has no working leader, the client fails over after NO_LEADER_MS without a
 *   successful request that needs both. An election takes less time than that.
 * - If all members are down, each is retried with its own backoff.
 * - After a GOAWAY, in-flight calls may still complete, and new calls go to another member. */
#include "platform/etcd/io/client_private.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/backoff.h"
#include "base/io/clock.h"
#include "base/io/timer.h"
#include "base/log.h"
#include "base/minmax.h"
#include "base/text/host_port.h"
#include "base/text/number.h"
#include "base/xalloc.h"

#define CONNECT_MS     2000
#define STAGGER_MS     300
#define NO_LEADER_MS   2500
#define BACKOFF_MIN_MS 100
#define BACKOFF_MAX_MS 2000
#define BUFFERED_MAX   (64u << 20) /* Maximum bytes buffered for incomplete responses. */

/* ── member selection ── */

void etcd_client_schedule(struct etcd_client *c, uint32_t within_ms)
{
    timer_hasten(c->loop, &c->dispatch, within_ms / 1e3);
}

/* Makes `p` the member that serves all calls, and logs this. */
static void use_endpoint(struct etcd_client *c, struct etcd_endpoint *p)
{
    c->current = p;
    c->first = (size_t)(p - c->endpoints);
    p->healthy_ms = clock_mono_ms();
    log_event(LOG_LEVEL_INFO, "etcd_endpoint_selected", "endpoint", p->text, NULL);
}

/* Tries to select the member that serves all calls. Skips members that are backing off or still connecting. The first
 * other one is selected if it is ready; if it has no connection, one is started. Without a selection, schedules the
 * next attempt, unless all members are already connecting. */
static void select_endpoint(struct etcd_client *c)
{
    uint64_t now_ms = clock_mono_ms();
    uint64_t next_ms = UINT64_MAX; /* When to call this function again. */
    for (size_t i = 0; i < c->n_endpoints; i++) {
        struct etcd_endpoint *p = &c->endpoints[(c->first + i) % c->n_endpoints];
        if (p->retry_ms > now_ms) {
            next_ms = MIN(next_ms, p->retry_ms);
        } else if (p->grpc == NULL) {
            int rc = etcd_endpoint_connect(p);
            uint32_t wait_ms = rc == 0 ? STAGGER_MS : BACKOFF_MAX_MS;
            next_ms = MIN(next_ms, now_ms + wait_ms);
            break;
        } else if (grpc_is_ready(p->grpc)) {
            use_endpoint(c, p);
            return;
        }
    }
    if (next_ms != UINT64_MAX)
        etcd_client_schedule(c, (uint32_t)(next_ms - now_ms));
}

/* Runs on the dispatch timer. Selects a member and starts a login if necessary, then sends the calls that can be
 * sent. */
static void on_dispatch(struct ev_loop *loop, ev_timer *timer, int events)
{
    struct etcd_client *c = timer->data;
    if (c->current != NULL && !grpc_is_ready(c->current->grpc))
        c->current = NULL; /* The member has sent GOAWAY. */
    if (c->current == NULL)
        select_endpoint(c);
    if (c->current != NULL && !etcd_login_is_done(c))
        etcd_login_begin(c);
    etcd_rpc_send_waiting(c);
}

/* ── endpoints ── */

/* Takes a failed endpoint out of use for an exponentially growing, jittered delay. Stores the reason as the client's
 * last error. If it was the current member, deselects it and logs the failure. */
static void back_off(struct etcd_endpoint *p, const char *reason)
{
    struct etcd_client *c = p->client;
    p->backoff_ms = backoff_double(p->backoff_ms, BACKOFF_MIN_MS, BACKOFF_MAX_MS);
    p->retry_ms = clock_mono_ms() + p->backoff_ms / 2 + rng_below(&c->rng, p->backoff_ms / 2 + 1);
    snprintf(c->last_error, sizeof(c->last_error), "%.100s: %s", p->text, reason);
    if (c->current != p)
        return;
    c->current = NULL;
    c->first = (size_t)(p - c->endpoints + 1) % c->n_endpoints;
    log_event(LOG_LEVEL_WARN, "etcd_endpoint_failed", "endpoint", p->text, "reason", reason, NULL);
}

/* Called when the connection to a member is ready. Schedules the dispatch of the waiting calls. */
static void on_opened(void *arg)
{
    struct etcd_endpoint *p = arg;
    etcd_client_schedule(p->client, 0);
}

/* Called when the connection to a member has failed or closed. Backs the member off, frees the connection, and fails
 * the waiting calls that are pinned to it. The other waiting calls are dispatched again. */
static void on_closed(void *arg, int code, const char *reason)
{
    struct etcd_endpoint *p = arg;
    struct etcd_client *c = p->client;
    back_off(p, reason);
    grpc_free(p->grpc);
    p->grpc = NULL;
    etcd_rpc_fail_waiting(c, p, ERR_UNAVAILABLE, reason);
    if (!list_is_empty(&c->waiting))
        etcd_client_schedule(c, 0);
}

int etcd_endpoint_open(const struct etcd_endpoint *p, const struct grpc_callbacks *callbacks, struct grpc **out)
{
    struct etcd_client *c = p->client;
    return grpc_new(&(struct grpc_options){.loop = c->loop,
                                           .host = p->host,
                                           .port = p->port,
                                           .tls = c->tls,
                                           .server_name = c->server_name,
                                           .open_ms = CONNECT_MS,
                                           .buffer_max = BUFFERED_MAX,
                                           .pings = true},
                    callbacks, out);
}

int etcd_endpoint_connect(struct etcd_endpoint *p)
{
    if (p->grpc != NULL)
        return 0;
    const struct grpc_callbacks callbacks = {.arg = p, .opened = on_opened, .closed = on_closed};
    return etcd_endpoint_open(p, &callbacks, &p->grpc);
}

void etcd_endpoint_succeeded(struct etcd_endpoint *p)
{
    p->healthy_ms = clock_mono_ms();
    p->backoff_ms = 0;
}

void etcd_endpoint_failed(struct etcd_endpoint *p, const char *reason)
{
    struct etcd_client *c = p->client;
    if (p != c->current || c->n_endpoints == 1)
        return;
    bool may_be_election = clock_mono_ms() - p->healthy_ms < NO_LEADER_MS;
    if (may_be_election)
        return;
    back_off(p, reason);
    etcd_rpc_fail_over(p, reason);
    etcd_client_schedule(c, 0);
}

/* ── lifecycle ── */

/* Parses an endpoint such as "etcd-1:2379", "[2001:db8::1]" or "10.0.0.1". */
static int parse_endpoint(const char *text, struct etcd_endpoint *p, struct err *e)
{
    struct host_port parts;
    bool has_host = host_port_split(text, NULL, &parts) && parts.host[0] != '\0';
    bool has_stray_characters = strpbrk(parts.host, parts.has_brackets ? "/ " : "/ :") != NULL;
    p->port = ETCD_PORT;
    bool is_port_valid = parts.port == NULL || number_parse_u16(parts.port, 1, &p->port);
    if (!has_host || has_stray_characters || !is_port_valid)
        return err_set(e, ERR_BADARG, "invalid endpoint %s: expected host or host:port", text);
    strcpy(p->host, parts.host);
    if (parts.has_brackets)
        snprintf(p->text, sizeof(p->text), "[%s]:%u", p->host, p->port);
    else
        snprintf(p->text, sizeof(p->text), "%s:%u", p->host, p->port);
    return 0;
}

static int create_endpoints(struct etcd_client *c, const struct etcd_client_options *o, struct err *e)
{
    c->endpoints = xcalloc(o->n_endpoints, sizeof(*c->endpoints));
    c->n_endpoints = o->n_endpoints;
    for (size_t i = 0; i < o->n_endpoints; i++) {
        c->endpoints[i].client = c;
        int rc = parse_endpoint(o->endpoints[i], &c->endpoints[i], e);
        if (rc != 0)
            return rc;
    }
    return 0;
}

/* Validates and copies the credentials, loads the TLS files and parses the endpoints. After an error, the caller must
 * free the client. */
static int apply_options(struct etcd_client *c, const struct etcd_client_options *o, struct err *e)
{
    if (o->n_endpoints == 0)
        return err_set(e, ERR_BADARG, "no etcd endpoint is configured");
    bool has_user = o->user != NULL;
    bool has_password = o->password != NULL;
    if (has_user != has_password)
        return err_set(e, ERR_BADARG, "etcd authentication requires both a user and a password");

    if (has_user) {
        c->user = xstrdup(o->user);
        c->password = xstrdup(o->password);
    }
    if (o->server_name != NULL)
        c->server_name = xstrdup(o->server_name);
    if (o->tls != NULL) {
        int rc = tls_new(o->tls, &c->tls, e);
        if (rc != 0)
            return rc;
    }
    return create_endpoints(c, o, e);
}

/* Runs the callbacks of the calls that could not be started. */
static void on_reject(struct ev_loop *loop, ev_timer *timer, int events)
{
    struct etcd_client *c = timer->data;
    size_t n = c->n_rejected; /* The callbacks may append more entries, which the next run handles. */
    for (size_t i = 0; i < n; i++) {
        struct etcd_rejection r = c->rejected[i];
        r.caller.method->finish(&r.caller, r.code, err_string(r.code), (struct etcd_bytes){0});
    }
    c->n_rejected -= n;
    memmove(c->rejected, c->rejected + n, c->n_rejected * sizeof(c->rejected[0]));
}

int etcd_client_new(const struct etcd_client_options *o, struct etcd **out, struct err *e)
{
    struct etcd_client *c = xcalloc(1, sizeof(*c));
    c->etcd.vtable = &etcd_client_vtable;
    c->loop = o->loop;
    c->rng.state = o->seed;
    list_init(&c->waiting);
    list_init(&c->sent);
    ev_timer_init(&c->dispatch, on_dispatch, 0., 0.);
    ev_timer_init(&c->reject, on_reject, 0., 0.);
    c->dispatch.data = c;
    c->reject.data = c;

    int rc = apply_options(c, o, e);
    if (rc != 0) {
        etcd_client_free(&c->etcd);
        return rc;
    }
    c->first = rng_below(&c->rng, (uint32_t)c->n_endpoints);
    *out = &c->etcd;
    return 0;
}

void etcd_client_free(struct etcd *e)
{
    struct etcd_client *c = (struct etcd_client *)e;
    if (c == NULL)
        return;

    etcd_rpc_free_all(c);
    ev_timer_stop(c->loop, &c->dispatch);
    ev_timer_stop(c->loop, &c->reject);
    for (size_t i = 0; i < c->n_endpoints; i++) {
        grpc_free(c->endpoints[i].grpc);
        grpc_free(c->endpoints[i].probe);
    }
    free(c->endpoints);
    tls_free(c->tls);
    arena_fini(&c->in);
    arena_fini(&c->out);
    free(c->server_name);
    free(c->user);
    free(c->password);
    free(c->token);
    free(c);
}
