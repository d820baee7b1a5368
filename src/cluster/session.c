/* The node's session: an etcd lease, renewed at a third of its TTL, with the key nodes/NODE attached. The key shows
 * other nodes that this process is alive (rules 5 and 8).
 *
 * The revision at which this process last wrote the key is the fence, which each of its writes compares. A delayed
 * write can therefore never commit after the session has expired, a newer process has taken the key, or this process
 * has rewritten the key. The node rewrites it on purpose when the outcome of a transaction is unknown.
 *
 * The node obtains a lease, overwrites any existing key and keeps renewing. If the key expires, it opens a new session.
 * If another process holds the key, the newer process wins and the older one must exit. */
#include "cluster/private.h"

/* Returns a unique process identity: the start time `ms` followed by random bits, so later processes compare higher. */
static uint64_t new_incarnation(struct cluster *c, uint64_t ms)
{
    return ms << 20 | rng_below(&c->rng, 1 << 20);
}

int64_t session_fence(const struct cluster *c)
{
    return c->session.has_key && !c->is_superseded ? c->session.fence : 0;
}

void session_advance_fence(struct cluster *c, int64_t fence)
{
    if (fence >= c->session.key)
        c->session.has_key = false;
}

static void drop_session(struct etcd_session *s)
{
    s->lease = s->fence = 0;
    s->has_key = false;
}

void session_reset_key(struct cluster *c)
{
    c->session.key = c->session.event_revision = c->session.fence = 0;
    c->session.has_key = false;
    c->kv.stale_fence = 0;
}

/* Handles a node key that another process with the same node name has written. */
static void handle_name_conflict(struct cluster *c, uint64_t incarnation)
{
    if (incarnation < c->incarnation)
        return;
    if (!c->session.had_key) {
        c->incarnation =
            /* This process started later but the clock went back, so force a higher incarnation. */
            new_incarnation(c, (incarnation >> 20) + 1);
    } else {
        c->is_superseded = true;
    }
}

void cluster_reclaim_name(struct cluster *c, uint64_t wall_us)
{
    c->incarnation = new_incarnation(c, wall_us / 1000); /* Outrank the other process, whose key may still arrive. */
    c->is_superseded = c->session.has_key = false;
}

/* ── the node key ── */

void session_event(struct cluster *c, const struct etcd_kv *kv, uint64_t incarnation, bool is_delete)
{
    struct etcd_session *s = &c->session;
    bool is_ours = !is_delete && incarnation == c->incarnation && kv->lease == s->lease;
    bool is_latest = kv->mod_revision >= s->key; /* The response to a later put may have arrived first. */
    s->event_revision = kv->mod_revision;
    s->fence = is_ours && is_latest ? kv->mod_revision : 0;
    if (is_latest) {
        s->key = is_delete ? 0 : kv->mod_revision;
        if (is_delete && s->has_key) {
            if (!c->has_left)
                cluster_log(c, LOG_LEVEL_WARN, "session_lost", c->options.node, "this node's etcd session expired");
            drop_session(s);
        }
        s->has_key = s->has_key && is_ours;
    }
    if (!is_delete && incarnation != c->incarnation)
        handle_name_conflict(c, incarnation);
    writes_fenced(c);
}

static void on_key_written(void *arg, int code, const char *reason, const struct etcd_txn_result *result)
{
    struct cluster *c = arg;
    struct etcd_session *s = &c->session;
    s->is_pending = false;
    cluster_wake(c);
    if (!etcd_succeeded(c, code, reason)) {
        if (code != ERR_UNAVAILABLE && code != ERR_LIMIT)
            s->lease = 0; /* The lease expired before the key was written. */
        s->has_failed = true;
        retry_later(c, &s->retry);
    } else if (result->succeeded) {
        retry_reset(&s->retry);
        if (result->header.revision < s->event_revision)
            return; /* The response is outdated: the key has changed again since. */
        s->has_key = s->had_key = true;
        s->key = result->header.revision;
    } else {
        const struct etcd_kv *kv = result->n > 0 ? result->ops[0].kv : NULL;
        s->key = kv != NULL ? kv->mod_revision : 0;
        if (kv != NULL && node_incarnation(kv) != c->incarnation)
            handle_name_conflict(c, node_incarnation(kv));
    }
}

static void write_node_key(struct cluster *c)
{
    struct etcd_session *s = &c->session;
    char key[KEY_MAX];
    size_t len = key_name(c, "nodes/", c->options.node, key);
    buf_reset(&c->value);
    node_write(c, &c->value);
    if (c->value.failed) {
        retry_later(c, &s->retry);
        return;
    }
    const struct etcd_compare compare = {ETCD_MOD, key, len, s->key};
    const struct etcd_op put = {.type = ETCD_PUT,
                                .key = key,
                                .key_len = len,
                                .value = (char *)c->value.data,
                                .value_len = c->value.len,
                                .lease = s->lease};
    const struct etcd_op get = {.type = ETCD_GET, .key = key, .key_len = len};
    const struct etcd_txn txn = {
        .compares = &compare, .n_compares = 1, .then = &put, .n_then = 1, .otherwise = &get, .n_otherwise = 1};
    s->is_pending = true;
    c->deps.etcd->vtable->txn(c->deps.etcd, &txn, CALL_MS, on_key_written, c);
}

/* ── the lease ── */

static void on_granted(void *arg, int code, const char *reason, int64_t lease, int64_t ttl_s)
{
    struct cluster *c = arg;
    struct etcd_session *s = &c->session;
    (void)ttl_s;
    s->is_pending = false;
    cluster_wake(c);
    if (!etcd_succeeded(c, code, reason)) {
        s->has_failed = true;
        retry_later(c, &s->retry);
        return;
    }
    s->lease = lease;
    s->renew_ms = c->now_ms + c->options.session_ms / 3;
}

static void on_renewed(void *arg, int code, const char *reason, int64_t lease, int64_t ttl_s)
{
    struct cluster *c = arg;
    struct etcd_session *s = &c->session;
    s->is_renewing = false;
    cluster_wake(c);
    if (s->lease == 0 || (lease != 0 && lease != s->lease))
        return; /* The response belongs to an earlier session. */
    if (!etcd_succeeded(c, code, reason))
        s->renew_ms = c->now_ms + c->options.session_ms / 20;
    else if (ttl_s == 0)
        drop_session(s);
}

void session_begin(struct cluster *c)
{
    struct etcd_session *s = &c->session;
    struct etcd *etcd = c->deps.etcd;
    if (c->has_left || c->is_superseded)
        return;
    if (c->incarnation == 0)
        c->incarnation = new_incarnation(c, c->wall_ms);
    if (s->lease != 0 && !s->is_renewing && is_due(c, s->renew_ms)) {
        s->is_renewing = true;
        s->renew_ms = due_in(c, c->options.session_ms / 3);
        etcd->vtable->keepalive(etcd, s->lease, c->options.session_ms / 3, on_renewed, c);
    }
    if (s->has_key || s->is_pending || !is_due(c, s->retry.at_ms))
        return;
    if (s->lease != 0) {
        write_node_key(c);
    } else {
        s->is_pending = true;
        etcd->vtable->grant(etcd, c->options.session_ms / 1000, CALL_MS, on_granted, c);
    }
}
