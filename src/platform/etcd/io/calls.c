/* Implements the etcd client's individual requests, such as range reads, transactions, leases and watches. Each has an
 * etcd_method, which defines its retry policy and completion handler.
 *
 * Each watch uses its own gRPC stream. Three behaviours of etcd need handling:
 * - If the start revision is compacted, etcd reports this in a message but leaves the stream open forever.
 * - etcd 3.4 may repeat events after a member has caught up from a snapshot. Repeated events are dropped.
 * - If the start revision is exactly the compacted one, some versions, including 3.4.23, omit its deletes without an
 *   error. A watch therefore requests one earlier revision, so that etcd reports the compaction. */
#include "platform/etcd/io/client_private.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/text/ascii.h"
#include "base/text/cstr.h"
#include "base/xalloc.h"

#define WATCH_TIMEOUT_MS 5000 /* Timeout for etcd to confirm a new watch. */
#define ALARM_TIMEOUT_MS 2000
#define DENIED           "permission denied"
#define MALFORMED        "malformed response from etcd"
#define CANCELLED        "etcd canceled the watch"

struct etcd_watcher {
    struct etcd_rpc *rpc;
    struct etcd_watch_handler handler;
    int64_t next; /* First revision that has not been delivered yet. */
};

static struct etcd_client *client_of(struct etcd *e)
{
    return (struct etcd_client *)e;
}

/* Returns 0 if decoding has succeeded. Otherwise sets `*reason` and returns ERR_UNAVAILABLE, because the outcome of the
 * request is unknown. */
static int check_decoded(int code, const char **reason)
{
    if (code == 0)
        return 0;
    *reason = MALFORMED;
    return ERR_UNAVAILABLE;
}

/* ── reading and writing ── */

/* Completes a range call: decodes a successful response, and passes the result or the error to the caller's
 * callback. */
static void finish_range(const struct etcd_caller *k, int code, const char *reason, struct etcd_bytes response)
{
    struct etcd_range_result r;
    if (code == 0)
        code = check_decoded(etcd_decode_range(&k->client->in, response, &r), &reason);
    ((etcd_range_done *)k->done)(k->arg, code, reason, code == 0 ? &r : NULL);
}

/* Completes a transaction: decodes a successful response, and passes the result or the error to the caller's
 * callback. */
static void finish_txn(const struct etcd_caller *k, int code, const char *reason, struct etcd_bytes response)
{
    struct etcd_txn_result r;
    if (code == 0)
        code = check_decoded(etcd_decode_txn(&k->client->in, response, &r), &reason);
    ((etcd_txn_done *)k->done)(k->arg, code, reason, code == 0 ? &r : NULL);
}

static void finish_plain(const struct etcd_caller *k, int code, const char *reason, struct etcd_bytes response)
{
    ((etcd_done *)k->done)(k->arg, code, reason);
}

static void call_range(struct etcd *e, const struct etcd_range *r, uint32_t timeout_ms, etcd_range_done *done,
                       void *arg)
{
    static const struct etcd_method method = {.path = "/etcdserverpb.KV/Range",
                                              .is_bulk_read = true,
                                              .is_idempotent = true,
                                              .needs_leader = true,
                                              .finish = finish_range};
    struct etcd_caller k = {.client = client_of(e), .method = &method, .done = (void (*)(void))done, .arg = arg};
    struct etcd_bytes message = etcd_encode_range(&k.client->out, r);
    etcd_rpc_start(&k, message, &(struct etcd_rpc_options){.timeout_ms = timeout_ms, .is_local = r->is_serializable});
}

static void call_txn(struct etcd *e, const struct etcd_txn *t, uint32_t timeout_ms, etcd_txn_done *done, void *arg)
{
    static const struct etcd_method method = {
        .path = "/etcdserverpb.KV/Txn", .needs_leader = true, .finish = finish_txn};
    struct etcd_caller k = {.client = client_of(e), .method = &method, .done = (void (*)(void))done, .arg = arg};
    struct etcd_bytes message;
    int code = etcd_encode_txn(&k.client->out, t, &message);
    if (code != 0) {
        etcd_rpc_reject(&k, code);
        return;
    }
    etcd_rpc_start(&k, message, &(struct etcd_rpc_options){.timeout_ms = timeout_ms});
}

static void call_compact(struct etcd *e, int64_t revision, uint32_t timeout_ms, etcd_done *done, void *arg)
{
    static const struct etcd_method method = {
        .path = "/etcdserverpb.KV/Compact", .needs_leader = true, .finish = finish_plain};
    struct etcd_caller k = {.client = client_of(e), .method = &method, .done = (void (*)(void))done, .arg = arg};
    struct etcd_bytes message = etcd_encode_compact(&k.client->out, revision);
    etcd_rpc_start(&k, message, &(struct etcd_rpc_options){.timeout_ms = timeout_ms});
}

/* ── leases ── */

/* Completes a grant or a keepalive: passes the lease ID and its TTL, or the error, to the caller's callback. */
static void finish_lease(const struct etcd_caller *k, int code, const char *reason, struct etcd_bytes response)
{
    struct etcd_lease lease = {.id = k->lease};
    if (code == 0)
        code = check_decoded(etcd_decode_lease(&k->client->in, response, &lease), &reason);
    ((etcd_lease_done *)k->done)(k->arg, code, reason, lease.id, lease.ttl_s);
}

static void call_grant(struct etcd *e, int64_t ttl_s, uint32_t timeout_ms, etcd_lease_done *done, void *arg)
{
    /* A retry is safe: at worst it creates an unused lease, which expires by itself. */
    static const struct etcd_method method = {
        .path = "/etcdserverpb.Lease/LeaseGrant", .is_idempotent = true, .needs_leader = true, .finish = finish_lease};
    struct etcd_caller k = {.client = client_of(e), .method = &method, .done = (void (*)(void))done, .arg = arg};
    struct etcd_bytes message = etcd_encode_grant(&k.client->out, ttl_s);
    etcd_rpc_start(&k, message, &(struct etcd_rpc_options){.timeout_ms = timeout_ms});
}

static void call_keepalive(struct etcd *e, int64_t lease, uint32_t timeout_ms, etcd_lease_done *done, void *arg)
{
    /* etcd defines this method as a stream, but this client sends one request and reads one response. */
    static const struct etcd_method method = {.path = "/etcdserverpb.Lease/LeaseKeepAlive",
                                              .is_idempotent = true,
                                              .needs_leader = true,
                                              .is_passed_on = true,
                                              .finish = finish_lease};
    struct etcd_caller k = {
        .client = client_of(e), .method = &method, .done = (void (*)(void))done, .arg = arg, .lease = lease};
    struct etcd_bytes message = etcd_encode_lease(&k.client->out, lease);
    etcd_rpc_start(&k, message, &(struct etcd_rpc_options){.timeout_ms = timeout_ms});
}

static void call_revoke(struct etcd *e, int64_t lease, uint32_t timeout_ms, etcd_done *done, void *arg)
{
    static const struct etcd_method method = {
        .path = "/etcdserverpb.Lease/LeaseRevoke", .is_idempotent = true, .needs_leader = true, .finish = finish_plain};
    struct etcd_caller k = {.client = client_of(e), .method = &method, .done = (void (*)(void))done, .arg = arg};
    struct etcd_bytes message = etcd_encode_lease(&k.client->out, lease);
    etcd_rpc_start(&k, message, &(struct etcd_rpc_options){.timeout_ms = timeout_ms});
}

/* ── members ── */

/* Strips the "ENDPOINT: " prefix from an error message, because the status callback receives the endpoint anyway. */
static const char *without_endpoint(const char *reason, const char *endpoint)
{
    size_t len = strlen(endpoint);
    if (strncmp(reason, endpoint, len) != 0 || !ascii_has_prefix(reason + len, ": "))
        return reason;
    return reason + len + strlen(": ");
}

/* Completes the status call of a member that has denied its status. That member has responded, so the call succeeds
 * even if it denies its alarms too, or lacks the quorum that they need. */
static void finish_alarms(const struct etcd_caller *k, int code, const char *reason, struct etcd_bytes response)
{
    struct etcd_status s = {.endpoint = k->endpoint->text, .version = "", .is_restricted = true};
    if (code == 0)
        (void)!etcd_decode_alarms(&k->client->in, response, &s.has_no_space);
    ((etcd_status_done *)k->done)(k->arg, 0, "", &s);
}

/* Continues a status call that was denied with a request for the alarms, which any user may read. */
static void request_alarms(const struct etcd_caller *status_call)
{
    static const struct etcd_method method = {.path = "/etcdserverpb.Maintenance/Alarm", .finish = finish_alarms};
    struct etcd_caller k = *status_call;
    k.method = &method;
    const struct etcd_rpc_options o = {.timeout_ms = ALARM_TIMEOUT_MS, .endpoint = k.endpoint};
    etcd_rpc_start(&k, (struct etcd_bytes){0}, &o);
}

/* Completes a status call. The callback receives the member's status, only its endpoint after an error, or NULL if
 * there is no such member. */
static void finish_status(const struct etcd_caller *k, int code, const char *reason, struct etcd_bytes response)
{
    etcd_status_done *done = (etcd_status_done *)k->done;
    if (k->endpoint == NULL) { /* There is no such member. */
        done(k->arg, code, reason, NULL);
        return;
    }
    if (code == ERR_NOAUTH && strstr(reason, DENIED) != NULL) {
        request_alarms(k);
        return;
    }
    struct etcd_status s = {.endpoint = NULL};
    if (code == 0)
        code = check_decoded(etcd_decode_status(&k->client->in, response, &s), &reason);
    s.endpoint = k->endpoint->text;
    done(k->arg, code, without_endpoint(reason, s.endpoint), &s);
}

/* Requests the status of the member at index `endpoint`, and connects to it if necessary. The call never fails over to
 * another member. For an index past the last member, `done` later receives ERR_BADARG. */
static void call_status(struct etcd *e, size_t endpoint, uint32_t timeout_ms, etcd_status_done *done, void *arg)
{
    static const struct etcd_method method = {.path = "/etcdserverpb.Maintenance/Status", .finish = finish_status};
    struct etcd_client *c = client_of(e);
    struct etcd_caller k = {.client = c, .method = &method, .done = (void (*)(void))done, .arg = arg};
    if (endpoint >= c->n_endpoints) {
        etcd_rpc_reject(&k, ERR_BADARG);
        return;
    }
    struct etcd_endpoint *p = &c->endpoints[endpoint];
    k.endpoint = p;
    int code = etcd_endpoint_connect(p);
    if (code != 0) {
        etcd_rpc_reject(&k, code);
        return;
    }
    etcd_rpc_start(&k, (struct etcd_bytes){0}, &(struct etcd_rpc_options){.timeout_ms = timeout_ms, .endpoint = p});
}

/* ── watches ── */

/* Frees the watcher of a stream that has ended, and calls its `ended` callback, always with an error. Notes for the
 * next watch whether a response was too large (ERR_SPACE). */
static void finish_watch(const struct etcd_caller *k, int code, const char *reason, struct etcd_bytes response)
{
    struct etcd_watcher *w = k->arg;
    struct etcd_watch_handler handler = w->handler;
    free(w);
    k->client->was_watch_too_large = code == ERR_SPACE;
    if (code == 0) /* A watch has no successful end. */
        handler.ended(handler.arg, ERR_UNAVAILABLE, CANCELLED);
    else
        handler.ended(handler.arg, code, reason);
}

/* Cancels the stream, frees the watcher, and calls its `ended` callback with this error. */
static void end_watch(const struct etcd_caller *k, int code, const char *reason)
{
    struct etcd_watcher *w = k->arg;
    etcd_rpc_cancel(w->rpc);
    finish_watch(k, code, reason, (struct etcd_bytes){0});
}

/* Ends a watch that etcd has cancelled, or restarts it if a new authentication token may help. */
static void on_watch_cancelled(const struct etcd_caller *k, const struct etcd_watch_response *update)
{
    struct etcd_watcher *w = k->arg;
    char reason[ERR_TEXT_MAX] = CANCELLED;
    bool is_denied = strstr(update->reason, DENIED) != NULL || etcd_is_auth_error(GRPC_OK, update->reason);
    if (is_denied && k->client->user != NULL) {
        if (etcd_rpc_reauthenticate(w->rpc))
            return;
    }
    if (update->compacted != 0) {
        snprintf(reason, sizeof(reason), "revision %lld is compacted; the oldest available is %lld", (long long)w->next,
                 (long long)update->compacted);
        end_watch(k, ERR_NOTFOUND, reason);
        return;
    }
    if (update->reason[0] != '\0')
        CSTR_COPY(reason, update->reason);
    end_watch(k, is_denied ? ERR_NOAUTH : ERR_UNAVAILABLE, reason);
}

/* Handles one message of a watch stream, and passes its new events to the handler. A malformed message ends the watch,
 * and a cancellation by etcd ends or restarts it. Any other message confirms the watch, which stops its timeout. */
static void on_watch_message(const struct etcd_caller *k, struct etcd_bytes message)
{
    struct etcd_watcher *w = k->arg;
    struct etcd_watch_response update;
    if (etcd_decode_watch(&k->client->in, message, &update) != 0) {
        end_watch(k, ERR_UNAVAILABLE, MALFORMED);
        return;
    }
    if (update.is_cancelled) {
        on_watch_cancelled(k, &update);
        return;
    }

    etcd_rpc_established(w->rpc);
    /* Skip the events before `next`, which call_watch has requested in addition. */
    while (update.n > 0 && update.events[0].kv.mod_revision < w->next) {
        update.events++;
        update.n--;
    }
    if (update.n == 0)
        return;

    w->next = update.events[update.n - 1].kv.mod_revision + 1;
    w->handler.events(w->handler.arg, &update.header, update.events, update.n); /* The callback may free `w`. */
}

/* Starts a watch that delivers the events from revision watch->from on. */
static struct etcd_watcher *call_watch(struct etcd *e, const struct etcd_watch *watch,
                                       const struct etcd_watch_handler *h)
{
    static const struct etcd_method method = {.path = "/etcdserverpb.Watch/Watch",
                                              .is_bulk_read = true,
                                              .is_idempotent = true,
                                              .finish = finish_watch,
                                              .on_message = on_watch_message};
    struct etcd_watcher *w = xmalloc(sizeof(*w));
    struct etcd_caller k = {.client = client_of(e), .method = &method, .arg = w};
    struct etcd_watch request = *watch;
    *w = (struct etcd_watcher){.handler = *h, .next = watch->from};
    /* Starting one revision early makes etcd report a compaction that has discarded deletes. But that revision may be
     * the one that exceeded the buffer, in which case every watch would fail again. */
    if (request.from > 1 && !k.client->was_watch_too_large)
        request.from--;
    k.client->was_watch_too_large = false;
    struct etcd_bytes message = etcd_encode_watch(&k.client->out, &request);
    w->rpc = etcd_rpc_start(&k, message, &(struct etcd_rpc_options){.timeout_ms = WATCH_TIMEOUT_MS});
    return w;
}

static void call_cancel(struct etcd_watcher *w)
{
    etcd_rpc_cancel(w->rpc);
    free(w);
}

const struct etcd_vtable etcd_client_vtable = {
    .range = call_range,
    .txn = call_txn,
    .watch = call_watch,
    .cancel = call_cancel,
    .grant = call_grant,
    .keepalive = call_keepalive,
    .revoke = call_revoke,
    .status = call_status,
    .compact = call_compact,
};
