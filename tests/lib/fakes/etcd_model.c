/* Client calls of the etcd model. A request is delivered and applied, and its response is sent back, while a timeout
 * runs at the client.
 *
 *     call ──► request in flight ──► (waits for link and leader) ──► applied ──► response in flight ──► callback
 *                  └── lost: never applied                                           └── lost: client times out
 *
 * Client and server are independent: a write may be applied long after its client has timed out or died. A call is
 * freed when neither side needs it any more. */
#include "tests/lib/fakes/etcd_model_private.h"

#include <stdlib.h>

#include "base/must.h"

#define RETRANSMIT_US 500000 /* Maximum delay before an undeliverable message is retransmitted. */
#define DROP_PERMILLE 100    /* Probability that an undeliverable message is dropped instead of retransmitted. */
#define ABORTS_MAX    1000   /* Limit on the calls aborted at shutdown, since their callbacks can start new calls. */

/* ── message delivery ── */

static void free_if_finished(struct call *c)
{
    struct etcd_client *client = c->client;
    if (!c->is_completed || vtimer_is_armed(&c->request) || vtimer_is_armed(&c->response))
        return;
    arena_fini(&c->arena);
    free(c);
    if (--client->n_calls == 0 && client->is_disconnected)
        free(client);
}

/* Runs the client's callback, then frees the call unless its request is still in flight. */
static void complete_call(struct call *c)
{
    bool ok = c->code == 0;
    vtimer_disarm(&c->deadline);
    vtimer_disarm(&c->response);
    list_remove(&c->link);
    switch (c->kind) {
    case CALL_RANGE:
        c->done.range(c->arg, c->code, c->reason, ok ? &c->result.range : NULL);
        break;
    case CALL_TXN:
        c->done.txn(c->arg, c->code, c->reason, ok ? &c->result.txn : NULL);
        break;
    case CALL_GRANT:
    case CALL_KEEPALIVE:
        c->done.lease(c->arg, c->code, c->reason, ok ? c->result.lease[0] : 0, ok ? c->result.lease[1] : 0);
        break;
    case CALL_STATUS:
        c->done.status(c->arg, c->code, c->reason, ok ? &c->result.status : NULL);
        break;
    case CALL_REVOKE:
    case CALL_COMPACT:
        c->done.plain(c->arg, c->code, c->reason);
        break;
    }
    c->is_completed = true;
    free_if_finished(c);
}

/* Fails the call with an unknown outcome: its request may still be in flight and be applied later. */
static void abort_call(struct call *c, const char *reason)
{
    c->code = ERR_UNAVAILABLE;
    c->reason = reason;
    complete_call(c);
}

static void on_deadline(struct vtimer *t)
{
    abort_call(CONTAINER_OF(t, struct call, deadline), "request timed out");
}

/* Drops the call's message. Half of the time the client notices a broken connection early; otherwise it waits for its
 * timeout. */
static void drop_message(struct call *c)
{
    struct etcd_model *m = c->client->model;
    if (!c->is_completed && rng_chance(&m->rng, 500)) {
        uint64_t detect_us = model_latency_us(m) + rng_below(&m->rng, RETRANSMIT_US);
        if (c->deadline.due_us > m->time->now_us + detect_us)
            vtimer_arm(&c->deadline, detect_us);
    }
    free_if_finished(c);
}

/* If the message is not deliverable now, schedules a retransmission or drops it, and returns true. */
static bool defer_or_drop(struct call *c, struct vtimer *t, bool is_deliverable)
{
    struct etcd_model *m = c->client->model;
    if (is_deliverable)
        return false;
    if (rng_chance(&m->rng, DROP_PERMILLE))
        drop_message(c);
    else
        vtimer_arm(t, LATENCY_MIN_US + rng_below(&m->rng, RETRANSMIT_US));
    return true;
}

static void on_request(struct vtimer *t)
{
    struct call *c = CONTAINER_OF(t, struct call, request);
    struct etcd_model *m = c->client->model;
    bool is_local = c->kind == CALL_STATUS || (c->kind == CALL_RANGE && c->args.range.is_serializable);
    if (defer_or_drop(c, t, !c->client->is_send_blocked && (is_local || model_has_leader(m))))
        return;
    if (c->n_restores == m->n_restores)
        model_execute(c);
    if (c->is_completed)
        free_if_finished(c);
    else if (c->n_restores != m->n_restores || rng_chance(&m->rng, m->faults.lost_permille))
        drop_message(c);
    else
        vtimer_arm(&c->response, model_latency_us(m));
}

static void on_response(struct vtimer *t)
{
    struct call *c = CONTAINER_OF(t, struct call, response);
    if (!defer_or_drop(c, t, !c->client->is_receive_blocked))
        complete_call(c);
}

/* ── etcd_vtable implementation ── */

static struct call *start_call(struct etcd *e, enum kind kind, uint32_t timeout_ms, void *arg)
{
    struct etcd_client *client = client_of(e);
    struct etcd_model *m = client->model;
    struct call *c = calloc(1, sizeof(*c));
    must(c != NULL && !client->is_disconnected);
    c->client = client;
    c->n_restores = m->n_restores;
    c->kind = kind;
    c->arg = arg;
    c->reason = "";
    vtimer_init(&c->request, m->time, NULL, on_request);
    vtimer_init(&c->response, m->time, client->host, on_response);
    vtimer_init(&c->deadline, m->time, client->host, on_deadline);
    list_push(&client->calls, &c->link);
    client->n_calls++;
    client->total_calls++;
    vtimer_arm(&c->deadline, (uint64_t)timeout_ms * 1000);
    if (client->is_shut_down)
        return c;
    if (rng_chance(&m->rng, m->faults.lost_permille))
        drop_message(c);
    else
        vtimer_arm(&c->request, model_latency_us(m));
    return c;
}

static void model_range(struct etcd *e, const struct etcd_range *r, uint32_t timeout_ms, etcd_range_done *done,
                        void *arg)
{
    struct call *c = start_call(e, CALL_RANGE, timeout_ms, arg);
    c->done.range = done;
    c->args.range = *r;
    c->args.range.key = arena_copy(&c->arena, r->key, r->key_len);
    c->args.range.end = r->end != NULL ? arena_copy(&c->arena, r->end, r->end_len) : NULL;
}

static void model_txn(struct etcd *e, const struct etcd_txn *t, uint32_t timeout_ms, etcd_txn_done *done, void *arg)
{
    struct call *c = start_call(e, CALL_TXN, timeout_ms, arg);
    c->done.txn = done;
    c->args.txn = etcd_txn_copy(&c->arena, t);
}

static void model_grant(struct etcd *e, int64_t ttl_s, uint32_t timeout_ms, etcd_lease_done *done, void *arg)
{
    struct call *c = start_call(e, CALL_GRANT, timeout_ms, arg);
    c->done.lease = done;
    c->args.number = ttl_s;
}

static void model_keepalive(struct etcd *e, int64_t lease, uint32_t timeout_ms, etcd_lease_done *done, void *arg)
{
    struct call *c = start_call(e, CALL_KEEPALIVE, timeout_ms, arg);
    c->done.lease = done;
    c->args.number = lease;
}

static void model_revoke(struct etcd *e, int64_t lease, uint32_t timeout_ms, etcd_done *done, void *arg)
{
    struct call *c = start_call(e, CALL_REVOKE, timeout_ms, arg);
    c->done.plain = done;
    c->args.number = lease;
}

static void model_status(struct etcd *e, size_t endpoint, uint32_t timeout_ms, etcd_status_done *done, void *arg)
{
    struct call *c = start_call(e, CALL_STATUS, timeout_ms, arg);
    c->done.status = done;
    c->args.number = (int64_t)endpoint;
}

static void model_compact(struct etcd *e, int64_t revision, uint32_t timeout_ms, etcd_done *done, void *arg)
{
    struct call *c = start_call(e, CALL_COMPACT, timeout_ms, arg);
    c->done.plain = done;
    c->args.number = revision;
}

static const struct etcd_vtable model_vtable = {
    .range = model_range,
    .txn = model_txn,
    .watch = model_watch,
    .cancel = model_cancel,
    .grant = model_grant,
    .keepalive = model_keepalive,
    .revoke = model_revoke,
    .status = model_status,
    .compact = model_compact,
};

/* ── clients ── */

struct etcd *etcd_model_connect(struct etcd_model *m, struct vhost *host)
{
    struct etcd_client *c = calloc(1, sizeof(*c));
    must(c != NULL);
    c->etcd.vtable = &model_vtable;
    c->model = m;
    c->host = host;
    c->id = ++m->n_clients;
    list_init(&c->calls);
    list_init(&c->watchers);
    list_push(&m->clients, &c->link);
    return &c->etcd;
}

unsigned etcd_model_client_id(const struct etcd *e)
{
    return ((const struct etcd_client *)(const void *)e)->id;
}

uint64_t etcd_model_call_count(const struct etcd *e)
{
    return ((const struct etcd_client *)(const void *)e)->total_calls;
}

void etcd_model_shutdown(struct etcd *e)
{
    struct etcd_client *c = client_of(e);
    c->is_shut_down = true;
    for (struct list *at = c->calls.next; at != &c->calls; at = at->next) {
        struct vtimer *request = &CONTAINER_OF(at, struct call, link)->request;
        if (vtimer_is_armed(request) && c->model->faults.dead_sender_delay_us > 0 && rng_chance(&c->model->rng, 500))
            vtimer_arm(request, rng_below(&c->model->rng, c->model->faults.dead_sender_delay_us));
    }
    for (unsigned n = 0; !list_is_empty(&c->calls); n++) {
        must(n < ABORTS_MAX);
        abort_call(CONTAINER_OF(c->calls.next, struct call, link), "the client ends");
    }
}

void etcd_model_disconnect(struct etcd *e)
{
    struct etcd_client *c = client_of(e);
    must(c->is_shut_down && list_is_empty(&c->calls) && list_is_empty(&c->watchers));
    list_remove(&c->link);
    c->is_disconnected = true;
    if (c->n_calls == 0)
        free(c);
}

void etcd_model_partition(struct etcd *e, bool is_send_blocked, bool is_receive_blocked)
{
    struct etcd_client *c = client_of(e);
    c->is_send_blocked = is_send_blocked;
    c->is_receive_blocked = is_receive_blocked;
    if (is_send_blocked || is_receive_blocked)
        model_watch_outage(c);
}

void model_reset_connection(struct etcd_client *client)
{
    for (struct list *at = client->calls.next; at != &client->calls; at = at->next) {
        struct call *c = CONTAINER_OF(at, struct call, link);
        vtimer_disarm(&c->response);
        vtimer_arm(&c->deadline, model_latency_us(client->model));
    }
    model_watch_reset(client);
}
