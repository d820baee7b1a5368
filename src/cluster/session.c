/* The session: a lease of etcd's, renewed each third of its time, and on it the key nodes/NODE, by which the others
 * know that this process lives (rules 5 and 8).
 *
 * The revision at which this process last wrote that key is the fence: each of its writes compares it. So writes fail
 * for ever once the session is over, once a later process of the same name has taken the key, and once we have written
 * the key again ourselves: which is what we do when nobody can say what became of a transaction.
 *
 * The happy path: grant, put the key over whatever is there, renew. What can go wrong: the key is gone (it took etcd
 * too long to hear of us): a new session. Somebody else has it: if that process began later, this one must end; an
 * older one is replaced. */
#include "cluster/private.h"

/* A time with something random behind it. That of the start makes a later process have a greater one, and no two are
 * equal. */
static uint64_t new_incarnation(struct cluster *c, uint64_t ms)
{
    return ms << 20 | rng_below(&c->rng, 1 << 20);
}

int64_t session_fence(const struct cluster *c)
{
    return c->session.is_taken && !c->is_superseded ? c->session.fence : 0;
}

void session_doubt(struct cluster *c, int64_t fence)
{
    if (fence >= c->session.key)
        c->session.is_taken = false;
}

static void lose(struct etcd_session *s)
{
    s->lease = s->fence = 0;
    s->is_taken = false;
}

void session_forget(struct cluster *c)
{
    c->session.key = c->session.heard = c->session.fence = 0;
    c->session.is_taken = false;
    c->values.doubted = 0;
}

/* Another process has our name. */
static void meet(struct cluster *c, uint64_t incarnation)
{
    if (incarnation < c->incarnation)
        return;
    if (!c->session.was_taken) {
        c->incarnation =
            new_incarnation(c, (incarnation >> 20) + 1); /* the clock went back: we begin later all the same */
    } else {
        c->is_superseded = true;
    }
}

void cluster_retake(struct cluster *c, uint64_t wall_us)
{
    c->incarnation = new_incarnation(c, wall_us / 1000); /* later than the other's, whose key we may yet hear of */
    c->is_superseded = c->session.is_taken = false;
}

/* ── the node key ── */

void session_event(struct cluster *c, const struct etcd_kv *kv, uint64_t incarnation, bool is_delete)
{
    struct etcd_session *s = &c->session;
    bool is_ours = !is_delete && incarnation == c->incarnation && kv->lease == s->lease;
    bool is_news = kv->mod_revision >= s->key; /* the answer to a later put may have been faster */
    s->heard = kv->mod_revision;
    s->fence = is_ours && is_news ? kv->mod_revision : 0;
    if (is_news) {
        s->key = is_delete ? 0 : kv->mod_revision;
        if (is_delete && s->is_taken) {
            if (!c->is_left)
                cluster_log(c, LOG_LEVEL_WARN, "session_lost", c->options.node, "this node's etcd session expired");
            lose(s);
        }
        s->is_taken = s->is_taken && is_ours;
    }
    if (!is_delete && incarnation != c->incarnation)
        meet(c, incarnation);
    writes_fenced(c);
}

static void take_done(void *arg, int code, const char *why, const struct etcd_txn_result *result)
{
    struct cluster *c = arg;
    struct etcd_session *s = &c->session;
    s->is_asking = false;
    cluster_wake(c);
    if (!etcd_answered(c, code, why)) {
        if (code != ERR_UNAVAILABLE && code != ERR_LIMIT)
            s->lease = 0; /* it was over before the key was put */
        s->has_failed = true;
        retry_later(c, &s->retry);
    } else if (result->succeeded) {
        retry_reset(&s->retry);
        if (result->header.revision < s->heard)
            return; /* what it tells is over: the key has changed again since */
        s->is_taken = s->was_taken = true;
        s->key = result->header.revision;
    } else {
        const struct etcd_kv *kv = result->n > 0 ? result->ops[0].kv : NULL;
        s->key = kv != NULL ? kv->mod_revision : 0;
        if (kv != NULL && node_incarnation(kv) != c->incarnation)
            meet(c, node_incarnation(kv));
    }
}

static void take(struct cluster *c)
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
    s->is_asking = true;
    c->parts.etcd->vtable->txn(c->parts.etcd, &txn, CALL_MS, take_done, c);
}

/* ── the lease ── */

static void granted(void *arg, int code, const char *why, int64_t lease, int64_t ttl_s)
{
    struct cluster *c = arg;
    struct etcd_session *s = &c->session;
    (void)ttl_s;
    s->is_asking = false;
    cluster_wake(c);
    if (!etcd_answered(c, code, why)) {
        s->has_failed = true;
        retry_later(c, &s->retry);
        return;
    }
    s->lease = lease;
    s->renew_ms = c->now_ms + c->options.session_ms / 3;
}

static void renewed(void *arg, int code, const char *why, int64_t lease, int64_t ttl_s)
{
    struct cluster *c = arg;
    struct etcd_session *s = &c->session;
    s->is_renewing = false;
    cluster_wake(c);
    if (s->lease == 0 || (lease != 0 && lease != s->lease))
        return; /* of an earlier session */
    if (!etcd_answered(c, code, why))
        s->renew_ms = c->now_ms + c->options.session_ms / 20;
    else if (ttl_s == 0)
        lose(s);
}

void session_begin(struct cluster *c)
{
    struct etcd_session *s = &c->session;
    struct etcd *etcd = c->parts.etcd;
    if (c->is_left || c->is_superseded)
        return;
    if (c->incarnation == 0)
        c->incarnation = new_incarnation(c, c->wall_ms);
    if (s->lease != 0 && !s->is_renewing && is_due(c, s->renew_ms)) {
        s->is_renewing = true;
        s->renew_ms = due_in(c, c->options.session_ms / 3);
        etcd->vtable->keepalive(etcd, s->lease, c->options.session_ms / 3, renewed, c);
    }
    if (s->is_taken || s->is_asking || !is_due(c, s->retry.at_ms))
        return;
    if (s->lease != 0) {
        take(c);
    } else {
        s->is_asking = true;
        etcd->vtable->grant(etcd, c->options.session_ms / 1000, CALL_MS, granted, c);
    }
}
