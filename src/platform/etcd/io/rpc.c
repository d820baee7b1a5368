/* Tracks each etcd call from start to completion, including retries on other members.
 *
 *     etcd_rpc_start ──► waiting ──► sent ──► method->finish
 *                           ▲         │
 *                           └─────────┘ retry, if idempotent or certainly not processed
 *
 * A call is sent immediately if a member and a token are available; otherwise it waits, at most until its timeout. When
 * a member fails, its calls return to the waiting list. A call that may have been applied and is not idempotent fails
 * with ERR_UNAVAILABLE instead. */
#include "platform/etcd/io/client_private.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/io/clock.h"
#include "base/must.h"
#include "base/text/cstr.h"
#include "base/xalloc.h"

#define LOGINS_MAX 2 /* Maximum number of times that one call is retried with a new token. */

struct etcd_rpc {
    struct list link; /* In client.waiting while `call` is NULL, otherwise in client.sent. */
    struct etcd_caller caller;
    struct etcd_endpoint *endpoint; /* The member to which the call is pinned or was last sent. */
    struct grpc_call *call;
    ev_timer timer;
    uint64_t deadline_ms;
    unsigned token_serial, n_logins; /* Serial number of the token that was sent; number of rejected tokens. */
    bool is_pinned;                  /* The call may be sent only to `endpoint`. */
    bool needs_leader, is_established;
    size_t len;
    uint8_t message[];
};

void etcd_rpc_cancel(struct etcd_rpc *r)
{
    if (r->call != NULL)
        grpc_cancel(r->call);
    ev_timer_stop(r->caller.client->loop, &r->timer);
    list_remove(&r->link);
    free(r);
}

/* Frees the call, cancelling it if it is in flight, and then runs its completion handler. */
static void finish(struct etcd_rpc *r, int code, const char *reason, struct etcd_bytes response)
{
    struct etcd_caller k = r->caller;
    etcd_rpc_cancel(r);
    k.method->finish(&k, code, reason, response);
}

/* Frees the call and runs its completion handler with an error, whose message names the member if there is one. */
static void fail(struct etcd_rpc *r, int code, const char *reason)
{
    char text[ERR_TEXT_MAX];
    if (r->endpoint != NULL)
        snprintf(text, sizeof(text), "%.100s: %s", r->endpoint->text, reason);
    else
        CSTR_COPY(text, reason);
    finish(r, code, text, (struct etcd_bytes){0});
}

/* Moves the call from its current list to the end of those that wait to be sent. */
static void move_to_waiting(struct etcd_rpc *r)
{
    list_move(&r->caller.client->waiting, &r->link);
}

/* ── completion ── */

/* Maps a gRPC status to the error codes of platform/etcd/etcd.h. */
static int code_of(int status, const char *reason)
{
    switch (status) {
    case GRPC_INVALID_ARGUMENT:
    case GRPC_FAILED_PRECONDITION:
        return ERR_BADARG;
    case GRPC_NOT_FOUND:
        return ERR_NOTFOUND;
    case GRPC_OUT_OF_RANGE: /* The revision is compacted or in the future. */
        if (strstr(reason, "compacted") != NULL)
            return ERR_NOTFOUND;
        return ERR_BADARG;
    case GRPC_RESOURCE_EXHAUSTED: /* "too many requests" is worth a retry, but an exhausted quota is not. */
        if (strstr(reason, "space exceeded") != NULL)
            return ERR_LIMIT;
        return ERR_UNAVAILABLE;
    case GRPC_PERMISSION_DENIED:
    case GRPC_UNAUTHENTICATED:
        return ERR_NOAUTH;
    }
    return ERR_UNAVAILABLE;
}

/* Returns true if a call that has failed with `code` may be sent again, possibly to another member. */
static bool may_retry(const struct etcd_rpc *r, const struct grpc_end *end, int code)
{
    if (r->is_pinned)
        return false;
    if (end->is_unprocessed)
        return true;
    return code == ERR_UNAVAILABLE && r->caller.method->is_idempotent && !r->is_established;
}

/* Retries or fails a call that has ended with an error. An authentication error first causes a new login, and an
 * oversized read or write fails with ERR_SPACE. An error that suggests a lost leader counts against the member, which
 * may cause a failover. */
static void on_failure(struct etcd_rpc *r, const struct grpc_end *end)
{
    struct etcd_client *c = r->caller.client;
    struct etcd_endpoint *p = r->endpoint;
    int code = code_of(end->status, end->reason);
    if (!r->caller.method->needs_no_token && etcd_is_auth_error(end->status, end->reason)) {
        if (etcd_rpc_reauthenticate(r))
            return;
        code = ERR_NOAUTH;
    }
    if (r->caller.method->is_bulk_read && strcmp(end->reason, GRPC_TOO_LARGE) == 0)
        code = ERR_SPACE;
    const char *limit = etcd_exceeded_limit(end->reason);
    if (limit != NULL) {
        fail(r, ERR_SPACE, limit);
        return;
    }

    bool is_leader_suspect = code == ERR_UNAVAILABLE && r->needs_leader;
    if (may_retry(r, end, code)) {
        move_to_waiting(r);
        etcd_client_schedule(c, ETCD_RETRY_MS);
    } else {
        fail(r, code, end->reason);
    }
    if (is_leader_suspect)
        etcd_endpoint_failed(p, end->reason);
}

/* Called when the gRPC call has ended. Completes the call with its response, or retries or fails it after an error. */
static void on_ended(void *arg, const struct grpc_end *end)
{
    struct etcd_rpc *r = arg;
    r->call = NULL;
    if (end->status != GRPC_OK) {
        on_failure(r, end);
        return;
    }
    if (r->needs_leader && !r->caller.method->is_passed_on)
        etcd_endpoint_succeeded(r->endpoint);
    finish(r, 0, "", (struct etcd_bytes){end->response, end->len});
}

static void on_message(void *arg, const uint8_t *message, size_t len)
{
    struct etcd_rpc *r = arg;
    struct etcd_caller k = r->caller;
    k.method->on_message(&k, (struct etcd_bytes){message, len});
}

/* Fails a call that has timed out. If it is still waiting for a member, the latest connection error explains why. The
 * timeout of a sent call that needs the leader counts against the member, which may cause a failover. */
static void on_timer(struct ev_loop *loop, ev_timer *timer, int events)
{
    struct etcd_rpc *r = timer->data;
    struct etcd_client *c = r->caller.client;
    struct etcd_endpoint *p = r->endpoint;
    bool is_sent = r->call != NULL;
    bool is_leader_suspect = is_sent && r->needs_leader;
    if (!is_sent && c->last_error[0] != '\0')
        finish(r, ERR_UNAVAILABLE, c->last_error, (struct etcd_bytes){0});
    else
        fail(r, ERR_UNAVAILABLE, "request timed out");
    if (is_leader_suspect)
        etcd_endpoint_failed(p, "request timed out");
}

/* ── sending ── */

/* Returns the endpoint to which the call can be sent now, or NULL if the call must wait. */
static struct etcd_endpoint *ready_endpoint(const struct etcd_rpc *r)
{
    struct etcd_client *c = r->caller.client;
    struct etcd_endpoint *p = r->is_pinned ? r->endpoint : c->current;
    if (p == NULL || p->grpc == NULL || !grpc_is_ready(p->grpc))
        return NULL;
    if (!r->caller.method->needs_no_token && !etcd_login_is_done(c))
        return NULL;
    return p;
}

/* Sends a waiting call to the member `p`, with the authentication token if there is one, and moves it to client.sent. A
 * unary call also carries its remaining timeout. */
static void send_rpc(struct etcd_rpc *r, struct etcd_endpoint *p)
{
    struct etcd_client *c = r->caller.client;
    const struct etcd_method *method = r->caller.method;
    struct grpc_header headers[GRPC_HEADERS_MAX];
    struct grpc_request request = {.path = method->path, .message = r->message, .len = r->len, .headers = headers};
    uint64_t now_ms = clock_mono_ms();
    if (method->on_message != NULL) {
        request.is_stream = true;
        headers[request.n_headers++] =
            (struct grpc_header){"hasleader", "true"}; /* Makes etcd end the stream if it has no leader. */
    } else if (r->deadline_ms > now_ms) {
        request.timeout_ms = (uint32_t)(r->deadline_ms - now_ms);
    } else {
        request.timeout_ms = 1; /* 0 would mean no timeout. */
    }
    if (!cstr_is_empty(c->token))
        headers[request.n_headers++] = (struct grpc_header){"token", c->token};

    r->call = grpc_call(p->grpc, &request, &(struct grpc_handler){.arg = r, .message = on_message, .ended = on_ended});
    if (r->call == NULL) /* nghttp2 has refused it: the call stays in the waiting list. */
        return;

    r->endpoint = p;
    r->token_serial = c->token_serial;
    list_move(&c->sent, &r->link);
}

/* The calls pass through a temporary list one by one, because a callback may start or cancel others. */
void etcd_rpc_send_waiting(struct etcd_client *c)
{
    struct list all;
    list_init(&all);
    list_splice(&all, &c->waiting);
    LIST_WHILE_FIRST (struct etcd_rpc, r, &all, link) {
        move_to_waiting(r);
        struct etcd_endpoint *p = ready_endpoint(r);
        if (p != NULL)
            send_rpc(r, p);
    }
}

struct etcd_rpc *etcd_rpc_start(const struct etcd_caller *k, struct etcd_bytes message,
                                const struct etcd_rpc_options *o)
{
    struct etcd_client *c = k->client;
    struct etcd_rpc *r = xmalloc(sizeof(*r) + message.len);
    *r = (struct etcd_rpc){.caller = *k,
                           .endpoint = o->endpoint,
                           .is_pinned = o->endpoint != NULL,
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

    struct etcd_endpoint *p = ready_endpoint(r);
    if (p != NULL)
        send_rpc(r, p);
    else
        etcd_client_schedule(c, 0);
    return r;
}

/* ── streams and failover ── */

void etcd_rpc_established(struct etcd_rpc *r)
{
    r->is_established = true;
    ev_timer_stop(r->caller.client->loop, &r->timer);
}

bool etcd_rpc_reauthenticate(struct etcd_rpc *r)
{
    struct etcd_client *c = r->caller.client;
    if (r->n_logins == LOGINS_MAX)
        return false;
    r->n_logins++;
    if (r->call != NULL)
        grpc_cancel(r->call);
    r->call = NULL;
    etcd_login_invalidate(c, r->token_serial);
    move_to_waiting(r);
    etcd_client_schedule(c, 0);
    return true;
}

void etcd_rpc_fail_over(struct etcd_endpoint *p, const char *reason)
{
    struct etcd_client *c = p->client;
    struct list all;
    list_init(&all);
    list_splice(&all, &c->sent);
    LIST_WHILE_FIRST (struct etcd_rpc, r, &all, link) {
        list_move(&c->sent, &r->link);
        if (r->endpoint != p || r->is_pinned || !r->caller.method->is_idempotent)
            continue;
        grpc_cancel(r->call);
        r->call = NULL;
        if (r->is_established)
            fail(r, ERR_UNAVAILABLE, reason);
        else
            move_to_waiting(r);
    }
}

void etcd_rpc_fail_waiting(struct etcd_client *c, const struct etcd_endpoint *p, int code, const char *reason)
{
    struct list all;
    list_init(&all);
    list_splice(&all, &c->waiting);
    LIST_WHILE_FIRST (struct etcd_rpc, r, &all, link) {
        move_to_waiting(r);
        if (p == NULL || (r->is_pinned && r->endpoint == p))
            fail(r, code, reason);
    }
}

void etcd_rpc_free_all(struct etcd_client *c)
{
    list_splice(&c->sent, &c->waiting);
    LIST_WHILE_FIRST (struct etcd_rpc, r, &c->sent, link) {
        if (r->caller.method->on_message != NULL)
            free(r->caller.arg); /* A stream owns its struct etcd_watcher. */
        etcd_rpc_cancel(r);
    }
}

void etcd_rpc_reject(const struct etcd_caller *k, int code)
{
    struct etcd_client *c = k->client;
    must(c->n_rejected < ETCD_REJECTED_MAX);
    c->rejected[c->n_rejected++] = (struct etcd_rejection){.caller = *k, .code = code};
    ev_timer_start(c->loop, &c->reject);
}
