/* Selects the etcd member that the client uses.
 *
 * The first call triggers a connection. The first member that responds serves all calls and watches until it fails.
 * Using one member at a time ensures that the watch also delivers every change that a read has seen.
 *
 * - If the connection closes or times out (see net/grpc.h), the client tries the next member. After STAGGER_MS without
 *   a response, it tries another one in parallel.
 * - If a member responds but has no working leader, the client fails over after NO_LEADER_MS without a successful
 *   request that needs the leader. An election takes less time than that.
 * - If all members are down, each is retried with its own backoff.
 * - After a GOAWAY, in-flight calls may still complete, and new calls go to another member. */
#include "etcd/io/client_private.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/io/clock.h"
#include "base/log.h"

#define CONNECT_MS     2000
#define STAGGER_MS     300
#define NO_LEADER_MS   2500
#define BACKOFF_MIN_MS 100
#define BACKOFF_MAX_MS 2000
#define BUFFERED_MAX   (64u << 20) /* Maximum bytes buffered for incomplete responses. */

/* ── member selection ── */

void etcd_client_schedule(struct etcd_client *c, uint32_t within_ms)
{
    double within_s = within_ms / 1e3;
    if (ev_is_active(&c->dispatch) && ev_timer_remaining(c->loop, &c->dispatch) <= within_s)
        return;
    ev_timer_stop(c->loop, &c->dispatch);
    ev_timer_set(&c->dispatch, within_s, 0.);
    ev_timer_start(c->loop, &c->dispatch);
}

static void use_endpoint(struct etcd_client *c, struct etcd_endpoint *p)
{
    c->current = p;
    c->first = (size_t)(p - c->endpoints);
    p->healthy_ms = clock_mono_ms();
    log_event(LOG_LEVEL_INFO, "etcd_endpoint_selected", "endpoint", p->text, NULL);
}

/* Selects a connected member, or starts connecting to one more. */
static void select_endpoint(struct etcd_client *c)
{
    uint64_t now_ms = clock_mono_ms(), next_ms = UINT64_MAX;
    for (size_t i = 0; i < c->n_endpoints; i++) {
        struct etcd_endpoint *p = &c->endpoints[(c->first + i) % c->n_endpoints];
        if (p->retry_ms > now_ms) {
            next_ms = p->retry_ms < next_ms ? p->retry_ms : next_ms;
        } else if (p->grpc == NULL) {
            uint64_t other_ms = now_ms + (etcd_endpoint_connect(p) == 0 ? STAGGER_MS : BACKOFF_MAX_MS);
            next_ms = other_ms < next_ms ? other_ms : next_ms;
            break;
        } else if (grpc_is_ready(p->grpc)) {
            use_endpoint(c, p);
            return;
        }
    }
    if (next_ms != UINT64_MAX)
        etcd_client_schedule(c, (uint32_t)(next_ms - now_ms));
}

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

/* Takes a failed endpoint out of use for an exponentially growing, jittered delay. */
static void back_off(struct etcd_endpoint *p, const char *reason)
{
    struct etcd_client *c = p->client;
    uint32_t delay_ms = BACKOFF_MIN_MS << (p->failures < 5 ? p->failures : 5);
    delay_ms = delay_ms < BACKOFF_MAX_MS ? delay_ms : BACKOFF_MAX_MS;
    p->failures++;
    p->retry_ms = clock_mono_ms() + delay_ms / 2 + rng_below(&c->rng, delay_ms / 2 + 1);
    snprintf(c->last_error, sizeof(c->last_error), "%.100s: %s", p->text, reason);
    if (c->current != p)
        return;
    c->current = NULL;
    c->first = (size_t)(p - c->endpoints + 1) % c->n_endpoints;
    log_event(LOG_LEVEL_WARN, "etcd_endpoint_failed", "endpoint", p->text, "reason", reason, NULL);
}

static void on_opened(void *arg)
{
    struct etcd_endpoint *p = arg;
    etcd_client_schedule(p->client, 0);
}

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

int etcd_endpoint_connect(struct etcd_endpoint *p)
{
    struct etcd_client *c = p->client;
    if (p->grpc != NULL)
        return 0;
    return grpc_new(&(struct grpc_options){.loop = c->loop,
                                           .host = p->host,
                                           .port = p->port,
                                           .tls = c->tls,
                                           .server_name = c->server_name,
                                           .open_ms = CONNECT_MS,
                                           .buffer_max = BUFFERED_MAX,
                                           .pings = true},
                    &(struct grpc_callbacks){.arg = p, .opened = on_opened, .closed = on_closed}, &p->grpc);
}

void etcd_endpoint_succeeded(struct etcd_endpoint *p)
{
    p->healthy_ms = clock_mono_ms();
    p->failures = 0;
}

void etcd_endpoint_failed(struct etcd_endpoint *p, const char *reason)
{
    struct etcd_client *c = p->client;
    if (p != c->current || c->n_endpoints == 1 || clock_mono_ms() - p->healthy_ms < NO_LEADER_MS)
        return;
    back_off(p, reason);
    etcd_rpc_fail_over(p, reason);
    etcd_client_schedule(c, 0);
}

/* ── lifecycle ── */

/* Parses an endpoint such as "https://etcd-1:2379", "[2001:db8::1]" or "10.0.0.1". */
static int parse_endpoint(const char *text, bool has_tls, struct etcd_endpoint *p, struct err *e)
{
    char rest[8] = "", end = '\0';
    unsigned port = ETCD_PORT;
    const char *at = text;
    bool is_https = strncmp(at, "https://", 8) == 0;
    if (is_https || strncmp(at, "http://", 7) == 0) {
        if (is_https != has_tls)
            return err_set(e, ERR_BADARG, "endpoint %s: %s", text,
                           has_tls ? "uses http://, but TLS is configured"
                                   : "uses https://, but TLS is not configured");
        at += is_https ? 8 : 7;
    }
    int n = at[0] == '[' ? sscanf(at, "[%255[0-9a-fA-F:.]]%7s", p->host, rest)
                         : sscanf(at, "%255[^][:/ ]%7s", p->host, rest);
    if (n < 1 || (n == 2 && (sscanf(rest, ":%5u%c", &port, &end) != 1 || port == 0 || port > 65535)))
        return err_set(e, ERR_BADARG, "invalid endpoint %s: expected host or host:port", text);
    p->port = (uint16_t)port;
    snprintf(p->text, sizeof(p->text), at[0] == '[' ? "[%s]:%u" : "%s:%u", p->host, port);
    return 0;
}

static int copy_string(const char *from, char **to, struct err *e)
{
    *to = from != NULL ? strdup(from) : NULL;
    return from == NULL || *to != NULL ? 0 : err_set(e, ERR_NOMEM, "%s", err_string(ERR_NOMEM));
}

static int apply_options(struct etcd_client *c, const struct etcd_client_options *o, struct err *e)
{
    int rc = o->n_endpoints > 0 ? 0 : err_set(e, ERR_BADARG, "no etcd endpoint is configured");
    if (rc == 0 && (o->user == NULL) != (o->password == NULL))
        rc = err_set(e, ERR_BADARG, "etcd authentication requires both a user and a password");
    if (rc == 0)
        rc = copy_string(o->user, &c->user, e);
    if (rc == 0)
        rc = copy_string(o->password, &c->password, e);
    if (rc == 0)
        rc = copy_string(o->server_name, &c->server_name, e);
    if (rc == 0 && o->tls != NULL)
        rc = tls_new(o->tls, &c->tls, e);
    if (rc == 0 && (c->endpoints = calloc(o->n_endpoints, sizeof(*c->endpoints))) == NULL)
        rc = err_set(e, ERR_NOMEM, "%s", err_string(ERR_NOMEM));
    for (size_t i = 0; rc == 0 && i < o->n_endpoints; i++) {
        c->endpoints[i].client = c;
        c->n_endpoints = i + 1;
        rc = parse_endpoint(o->endpoints[i], o->tls != NULL, &c->endpoints[i], e);
    }
    return rc;
}

static void on_reject(struct ev_loop *loop, ev_timer *timer, int events)
{
    struct etcd_client *c = timer->data;
    size_t n = c->n_rejected; /* The callbacks may append more entries, which the next run handles. */
    for (size_t i = 0; i < n; i++) {
        struct etcd_rejection r = c->rejected[i];
        int code = r.code == ERR_NOMEM ? ERR_UNAVAILABLE : r.code;
        r.caller.method->finish(&r.caller, code, err_string(r.code), (struct etcd_bytes){0});
    }
    c->n_rejected -= n;
    memmove(c->rejected, c->rejected + n, c->n_rejected * sizeof(c->rejected[0]));
}

int etcd_client_new(const struct etcd_client_options *o, struct etcd **out, struct err *e)
{
    struct etcd_client *c = calloc(1, sizeof(*c));
    if (c == NULL)
        return err_set(e, ERR_NOMEM, "%s", err_string(ERR_NOMEM));
    c->etcd.vtable = &etcd_client_vtable;
    c->loop = o->loop;
    c->rng.state = o->seed;
    list_init(&c->waiting);
    list_init(&c->sent);
    ev_timer_init(&c->dispatch, on_dispatch, 0., 0.);
    ev_timer_init(&c->reject, on_reject, 0., 0.);
    c->dispatch.data = c->reject.data = c;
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
    for (size_t i = 0; i < c->n_endpoints; i++)
        grpc_free(c->endpoints[i].grpc);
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
