/* Tracks each etcd call from start to completion, including retries on other members.
 *
 *     etcd_rpc_start ──► waiting ──► sent ──► method->finish
 *                           ▲         │
 *                           └─────────┘ retry, if idempotent or certainly not processed
 *
 * A call is sent immediately if a member and a token are available; otherwise it waits, at most until its timeout. When
 * a member fails, its calls return to the waiting list. A call that may have been applied and is not idempotent fails
 * with ERR_UNAVAILABLE instead. */
#include "etcd/io/client_private.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/io/clock.h"
#include "base/must.h"

#define LOGINS_MAX 2 /* Maximum number of times that one call is retried with a new token. */

struct etcd_rpc {
    struct list link; /* In client.waiting while `call` is NULL, otherwise in client.sent. */
    struct etcd_caller caller;
    struct etcd_endpoint *endpoint; /* The member to which the call is pinned or was last sent. */
    struct grpc_call *call;
    ev_timer timer;
    uint64_t deadline_ms;
    unsigned login, n_logins; /* Serial number of the token that was sent; number of rejected tokens. */
    bool is_fixed;            /* The call may be sent only to `endpoint`. */
    bool needs_leader, is_settled;
    size_t len;
    uint8_t message[];
};

static void drop(struct etcd_rpc *r)
{
    if (r->call != NULL)
        grpc_cancel(r->call);
    ev_timer_stop(r->caller.client->loop, &r->timer);
    list_remove(&r->link);
    free(r);
}

static void finish(struct etcd_rpc *r, int code, const char *why, struct etcd_bytes answer)
{
    struct etcd_caller k = r->caller;
    drop(r);
    k.method->finish(&k, code, why, answer);
}

static void fail(struct etcd_rpc *r, int code, const char *why)
{
    char text[ERR_TEXT_MAX];
    snprintf(text, sizeof(text), "%.100s%s%s", r->endpoint != NULL ? r->endpoint->text : "",
             r->endpoint != NULL ? ": " : "", why);
    finish(r, code, text, (struct etcd_bytes){0});
}

static void wait(struct etcd_rpc *r)
{
    list_remove(&r->link);
    list_push(&r->caller.client->waiting, &r->link);
}

/* ── completion ── */

static int code_of(int status, const char *why)
{
    switch (status) {
    case GRPC_INVALID_ARGUMENT:
    case GRPC_FAILED_PRECONDITION:
        return ERR_BADARG;
    case GRPC_NOT_FOUND:
        return ERR_NOTFOUND;
    case GRPC_OUT_OF_RANGE: /* The revision is compacted or in the future. */
        return strstr(why, "compacted") != NULL ? ERR_NOTFOUND : ERR_BADARG;
    case GRPC_RESOURCE_EXHAUSTED: /* "too many requests" is worth a retry, but an exhausted quota is not. */
        return strstr(why, "space exceeded") != NULL ? ERR_LIMIT : ERR_UNAVAILABLE;
    case GRPC_PERMISSION_DENIED:
    case GRPC_UNAUTHENTICATED:
        return ERR_NOAUTH;
    }
    return ERR_UNAVAILABLE;
}

static void on_failure(struct etcd_rpc *r, const struct grpc_end *end)
{
    bool is_refused = !r->caller.method->needs_no_token && etcd_login_is_refused(end->status, end->why);
    if (is_refused && etcd_rpc_log_in_again(r))
        return;
    struct etcd_client *c = r->caller.client;
    struct etcd_endpoint *p = r->endpoint;
    int code = is_refused ? ERR_NOAUTH : code_of(end->status, end->why);
    bool is_doubtful = code == ERR_UNAVAILABLE && r->needs_leader;
    bool may_repeat =
        end->is_unprocessed || (code == ERR_UNAVAILABLE && r->caller.method->is_repeatable && !r->is_settled);
    if (may_repeat && !r->is_fixed) {
        wait(r);
        etcd_client_look(c, ETCD_AGAIN_MS);
    } else {
        fail(r, code, end->why);
    }
    if (is_doubtful)
        etcd_endpoint_doubt(p, end->why);
}

static void on_ended(void *arg, const struct grpc_end *end)
{
    struct etcd_rpc *r = arg;
    r->call = NULL;
    if (end->status != GRPC_OK) {
        on_failure(r, end);
        return;
    }
    if (r->needs_leader)
        etcd_endpoint_well(r->endpoint);
    finish(r, 0, "", (struct etcd_bytes){end->answer, end->len});
}

static void on_message(void *arg, const uint8_t *message, size_t len)
{
    struct etcd_rpc *r = arg;
    struct etcd_caller k = r->caller;
    k.method->news(&k, (struct etcd_bytes){message, len});
}

static void on_timer(struct ev_loop *loop, ev_timer *timer, int events)
{
    struct etcd_rpc *r = timer->data;
    struct etcd_client *c = r->caller.client;
    struct etcd_endpoint *doubtful = r->call != NULL && r->needs_leader ? r->endpoint : NULL;
    if (r->call != NULL || c->why[0] == '\0')
        fail(r, ERR_UNAVAILABLE, "request timed out");
    else
        finish(r, ERR_UNAVAILABLE, c->why, (struct etcd_bytes){0});
    if (doubtful != NULL)
        etcd_endpoint_doubt(doubtful, "request timed out");
}

/* ── sending ── */

/* Returns the endpoint to which the call can be sent now, or NULL if the call must wait. */
static struct etcd_endpoint *way(const struct etcd_rpc *r)
{
    struct etcd_client *c = r->caller.client;
    struct etcd_endpoint *p = r->is_fixed ? r->endpoint : c->current;
    return p != NULL && p->grpc != NULL && grpc_is_ready(p->grpc) &&
                   (r->caller.method->needs_no_token || etcd_login_is_done(c))
               ? p
               : NULL;
}

static void send_rpc(struct etcd_rpc *r, struct etcd_endpoint *p)
{
    struct etcd_client *c = r->caller.client;
    const struct etcd_method *method = r->caller.method;
    struct grpc_header headers[GRPC_HEADERS_MAX];
    struct grpc_request request = {.path = method->path, .message = r->message, .len = r->len, .headers = headers};
    uint64_t now_ms = clock_mono_ms();
    if (method->news != NULL) {
        request.is_stream = true;
        headers[request.n_headers++] =
            (struct grpc_header){"hasleader", "true"}; /* Makes etcd end the stream if it has no leader. */
    } else {
        request.timeout_ms = r->deadline_ms > now_ms ? (uint32_t)(r->deadline_ms - now_ms) : 1;
    }
    if (c->token != NULL && c->token[0] != '\0')
        headers[request.n_headers++] = (struct grpc_header){"token", c->token};
    r->call = grpc_call(p->grpc, &request, &(struct grpc_handler){.arg = r, .message = on_message, .ended = on_ended});
    if (r->call == NULL) /* Out of memory: the call stays in the waiting list. */
        return;
    r->endpoint = p;
    r->login = c->login;
    list_remove(&r->link);
    list_push(&c->sent, &r->link);
}

void etcd_rpc_send_waiting(struct etcd_client *c)
{
    struct list all;
    list_init(&all);
    list_splice(&all, &c->waiting);
    while (!list_is_empty(&all)) {
        struct etcd_rpc *r = CONTAINER_OF(all.next, struct etcd_rpc, link);
        wait(r);
        struct etcd_endpoint *p = way(r);
        if (p != NULL)
            send_rpc(r, p);
    }
}

struct etcd_rpc *etcd_rpc_start(const struct etcd_caller *k, struct etcd_bytes message,
                                const struct etcd_rpc_options *o)
{
    struct etcd_client *c = k->client;
    struct etcd_rpc *r = malloc(sizeof(*r) + message.len);
    if (r == NULL)
        return NULL;
    *r = (struct etcd_rpc){.caller = *k,
                           .endpoint = o->endpoint,
                           .is_fixed = o->endpoint != NULL,
                           .needs_leader = k->method->needs_leader && !o->is_local,
                           .deadline_ms = clock_mono_ms() + o->timeout_ms,
                           .len = message.len};
    if (message.len > 0)
        memcpy(r->message, message.data, message.len);
    list_init(&r->link);
    list_push(&c->waiting, &r->link);
    ev_timer_init(&r->timer, on_timer, o->timeout_ms / 1e3, 0.);
    r->timer.data = r;
    ev_now_update(c->loop); /* Count the timeout from now, not from the start of this event loop iteration. */
    ev_timer_start(c->loop, &r->timer);
    struct etcd_endpoint *p = way(r);
    if (p != NULL)
        send_rpc(r, p);
    else
        etcd_client_look(c, 0);
    return r;
}

/* ── cancellation and failover ── */

void etcd_rpc_cancel(struct etcd_rpc *r)
{
    drop(r);
}

void etcd_rpc_settle(struct etcd_rpc *r)
{
    r->is_settled = true;
    ev_timer_stop(r->caller.client->loop, &r->timer);
}

bool etcd_rpc_log_in_again(struct etcd_rpc *r)
{
    struct etcd_client *c = r->caller.client;
    if (r->n_logins == LOGINS_MAX)
        return false;
    r->n_logins++;
    if (r->call != NULL)
        grpc_cancel(r->call);
    r->call = NULL;
    etcd_login_forget(c, r->login);
    wait(r);
    etcd_client_look(c, 0);
    return true;
}

void etcd_rpc_leave(struct etcd_endpoint *p, const char *why)
{
    struct etcd_client *c = p->client;
    struct list all;
    list_init(&all);
    list_splice(&all, &c->sent);
    while (!list_is_empty(&all)) {
        struct etcd_rpc *r = CONTAINER_OF(all.next, struct etcd_rpc, link);
        list_remove(&r->link);
        list_push(&c->sent, &r->link);
        if (r->endpoint != p || r->is_fixed || !r->caller.method->is_repeatable)
            continue;
        grpc_cancel(r->call);
        r->call = NULL;
        if (r->is_settled)
            fail(r, ERR_UNAVAILABLE, why);
        else
            wait(r);
    }
}

void etcd_rpc_end_waiting(struct etcd_client *c, const struct etcd_endpoint *p, int code, const char *why)
{
    struct list all;
    list_init(&all);
    list_splice(&all, &c->waiting);
    while (!list_is_empty(&all)) {
        struct etcd_rpc *r = CONTAINER_OF(all.next, struct etcd_rpc, link);
        wait(r);
        if (p == NULL || (r->is_fixed && r->endpoint == p))
            fail(r, code, why);
    }
}

void etcd_rpc_free_all(struct etcd_client *c)
{
    list_splice(&c->sent, &c->waiting);
    while (!list_is_empty(&c->sent)) {
        struct etcd_rpc *r = CONTAINER_OF(c->sent.next, struct etcd_rpc, link);
        if (r->caller.method->news != NULL)
            free(r->caller.arg); /* A stream owns its struct etcd_watcher. */
        drop(r);
    }
}

void etcd_rpc_refuse(const struct etcd_caller *k, int code)
{
    struct etcd_client *c = k->client;
    must(c->n_refusals < ETCD_REFUSALS_MAX);
    c->refusals[c->n_refusals++] = (struct etcd_refusal){.caller = *k, .code = code};
    ev_timer_start(c->loop, &c->refuse);
}
