/* Maintains this cluster node's session, an etcd lease that shows the other nodes that this process is alive (rules 5
 * and 8). The lease is renewed at a third of its TTL, and has the key nodes/NODE attached.
 *
 * The revision at which this process last wrote the key is the fence, which each of its writes compares. A delayed
 * write can therefore never commit after the session has expired, a newer process has taken the key, or this process
 * has rewritten the key. The node rewrites it on purpose when the outcome of a transaction is unknown.
 *
 * The node obtains a lease, writes the key and keeps renewing. If the key expires, it opens a new session. A new
 * process that finds the key of another one, or the copy that outlasts the session, pings it and must exit if it
 * replies. Otherwise it overwrites the key, and the older process must exit when it sees that. */
#include "cluster/membership/private.h"

#include <string.h>

#include "base/text/cstr.h"

#define RANDOM_BITS        20   /* The low bits of an incarnation. */
#define RENEWALS_PER_TTL   3    /* Keepalives per session duration. */
#define RETRIES_PER_TTL    20   /* The same while they fail. */
#define INCUMBENT_PING_MS  2000 /* Timeout for the incumbent. It allows for one lost SYN. */
#define INCUMBENT_POLL_MS  500  /* Interval at which the key of an incumbent that cannot be identified is read. */
#define INCUMBENT_SESSIONS 2    /* Session durations that this key must last. They allow for an election in etcd. */
#define LEAVE_MS           1000 /* The longest time for which leaving delays a shutdown. */

/* Returns a unique process identity: the start time followed by random bits, so later processes compare higher. */
static uint64_t new_incarnation(struct membership *m, uint64_t wall_ms)
{
    return wall_ms << RANDOM_BITS | rng_below(&m->ctx->rng, 1 << RANDOM_BITS);
}

const struct session_status *session_status(const struct membership *m)
{
    return &m->session.status;
}

const char *session_previous_token(const struct membership *m)
{
    const char *token = m->self->token;
    if (m->session.status.had_key || token == NULL || strcmp(token, m->session.token) == 0)
        return NULL;
    return token;
}

int64_t session_fence(const struct membership *m)
{
    if (!m->session.has_key || m->session.status.is_superseded)
        return 0;
    return m->session.fence;
}

struct etcd_compare session_compare(const struct membership *m, int64_t fence, char key[KEY_MAX])
{
    size_t len = context_key(m->ctx, KEY_NODES, m->self->name, key);
    return (struct etcd_compare){key, len, fence};
}

void session_advance_fence(struct membership *m, int64_t fence)
{
    if (fence >= m->session.key_revision)
        m->session.has_key = false; /* session_begin then writes the key. */
}

/* Forgets an expired session, so that session_begin opens a new one. */
static void drop_session(struct etcd_session *s)
{
    s->lease = 0;
    s->fence = 0;
    s->has_key = false;
}

void session_reset_key(struct membership *m)
{
    struct etcd_session *s = &m->session;
    s->key_revision = 0;
    s->event_revision = 0;
    s->fence = 0;
    s->has_key = false;
}

/* ── other processes with this node's name ── */

/* Handles a node key that the process `incarnation` has written under this node's name. If that process is newer, it
 * supersedes this one. But if this one has never held the key, it raises its own incarnation instead. */
static void handle_name_conflict(struct membership *m, uint64_t incarnation)
{
    struct session_status *status = &m->session.status;
    if (incarnation <= status->incarnation)
        return; /* It is this process, or an older one whose key this process will overwrite. */
    if (status->had_key) {
        status->is_superseded = true;
        return;
    }
    /* This process started later, but the clock went back. It must still outrank the other one. */
    uint64_t other_start_ms = incarnation >> RANDOM_BITS;
    status->incarnation = new_incarnation(m, other_start_ms + 1);
}

/* Returns true if this process may take the name only from an incumbent that does not respond. */
static bool must_ask_incumbent(const struct membership *m)
{
    return !m->session.status.had_key && !m->ctx->options.replaces;
}

/* Returns the revision at which the name was last taken, as far as this process knows, or 0. */
static int64_t name_taken_revision(const struct etcd_session *s)
{
    if (s->key_revision != 0)
        return s->key_revision;
    return s->copy_revision;
}

/* Remembers the process that last took the name, if this one must ping it before it takes the name. */
static void note_incumbent(struct membership *m, const struct node_value *value)
{
    struct etcd_session *s = &m->session;
    if (!must_ask_incumbent(m) || s->status.is_superseded)
        return;
    bool is_other_process = value->token != NULL && strcmp(value->token, s->token) != 0;
    if (!is_other_process)
        return;
    if (strcmp(value->token, s->incumbent.token) != 0)
        s->incumbent.proven_ms = 0;
    s->incumbent.revision = name_taken_revision(s);
    CSTR_COPY(s->incumbent.address, value->address);
    CSTR_COPY(s->incumbent.token, value->token);
}

/* Handles a server at the incumbent's address that may or may not be the incumbent. Only a running process renews its
 * session, so the key decides. Returns true once it has lasted long enough, and otherwise schedules another attempt. */
static bool wait_for_incumbent_session(struct membership *m)
{
    struct etcd_session *s = &m->session;
    if (s->key_revision == 0)
        return false;
    if (s->incumbent.proven_ms == 0)
        s->incumbent.proven_ms = m->ctx->now_ms + INCUMBENT_SESSIONS * (uint64_t)m->ctx->options.session_ms;
    if (m->ctx->now_ms >= s->incumbent.proven_ms)
        return true;
    s->key_revision = 0; /* The next write succeeds only if the key has expired, and otherwise leads to a new ping. */
    s->retry.at_ms = context_schedule_in(m->ctx, INCUMBENT_POLL_MS);
    return false;
}

/* Receives the outcome of ping_incumbent. Any other process rejects the incumbent's token, which counts as no reply. */
static void on_incumbent_pinged(void *arg, int code, uint32_t lease_ms, const char *text)
{
    struct membership *m = arg;
    struct etcd_session *s = &m->session;
    s->is_pending = false;
    context_wake(m->ctx);
    bool is_running = peer_has_replied(code);
    if (code == ERR_NOAUTH)
        is_running = wait_for_incumbent_session(m);
    if (!is_running)
        return;
    s->status.is_superseded = true;
    s->status.refused_by = s->incumbent.address;
}

/* Asks whether the incumbent still runs. A later revision of the key needs another ping. */
static void ping_incumbent(struct membership *m)
{
    struct etcd_session *s = &m->session;
    struct peers *peers = m->ctx->deps.peers;
    const struct peer_address to = {
        .node = m->self->name, .address = s->incumbent.address, .token = s->incumbent.token};
    const struct proxy_request ping = {.kind = PEER_PING, .service = "", .id = "", .from = m->self->name};
    s->incumbent.revision = 0;
    s->is_pending = true;
    peers->vtable->request(peers, &to, &ping, INCUMBENT_PING_MS, on_incumbent_pinged, m);
}

void session_retake_name(struct membership *m, uint64_t wall_us)
{
    /* Outrank the other process, whose key may still arrive. */
    m->session.status.incarnation = new_incarnation(m, wall_us / 1000);
    m->session.status.is_superseded = false;
    m->session.has_key = false;
}

/* Records the outcome of a grant or of a write of the node key. An error delays the next attempt. */
static void end_pending_call(struct membership *m, int code, const char *reason)
{
    struct etcd_session *s = &m->session;
    s->is_pending = false;
    context_wake(m->ctx);
    context_record_outcome(m->ctx, code, reason);
    if (code == 0)
        return;
    s->status.has_failed = true;
    s->incumbent.proven_ms = 0; /* An outage of etcd prolongs all sessions. */
    retry_later(m->ctx, &s->retry);
}

/* ── the node key ── */

/* Handles the deletion of this node's key. If this process held the key, its session has ended and is forgotten. */
static void on_key_deleted(struct membership *m)
{
    struct etcd_session *s = &m->session;
    s->key_revision = 0;
    if (!s->has_key)
        return;
    if (!s->status.has_left)
        context_log(m->ctx, LOG_LEVEL_WARN, "session_lost", m->self->name, "this node's etcd session expired");
    drop_session(s);
}

void session_event(struct membership *m, const struct etcd_kv *kv, const struct node_value *value, bool is_delete)
{
    struct etcd_session *s = &m->session;
    bool is_latest = kv->mod_revision >= s->key_revision; /* The response to a later put may have arrived first. */
    s->event_revision = kv->mod_revision;
    s->fence = 0;
    if (is_delete) {
        if (is_latest)
            on_key_deleted(m);
        return;
    }
    if (is_latest) {
        bool is_ours = value->incarnation == s->status.incarnation && kv->lease == s->lease;
        s->key_revision = kv->mod_revision;
        if (is_ours)
            s->fence = kv->mod_revision;
        else
            s->has_key = false;
        note_incumbent(m, value);
    }
    handle_name_conflict(m, value->incarnation);
}

static int64_t revision_of(const struct etcd_kv *kv)
{
    return kv != NULL ? kv->mod_revision : 0;
}

/* Handles a write of the node key that failed a comparison, and returned the key and its copy instead. Remembers the
 * revisions that the next attempt must compare, and checks whether another process has taken the name. */
static void on_key_differs(struct membership *m, const struct etcd_txn_result *result)
{
    const struct etcd_kv *kv = NULL;
    const struct etcd_kv *copy = NULL;
    if (result->n > 0)
        kv = result->ops[0].kv;
    if (result->n > 1)
        copy = result->ops[1].kv;
    m->session.key_revision = revision_of(kv);
    m->session.copy_revision = revision_of(copy);

    if (kv == NULL)
        kv = copy;
    if (kv == NULL)
        return;
    char scratch[FIELDS_SHORT_MAX];
    struct node_value value;
    node_parse_key(kv, scratch, &value); /* An invalid key has no incumbent. */
    note_incumbent(m, &value);
    timing_inherit(m, &value);
    handle_name_conflict(m, value.incarnation);
}

/* Receives the result of write_node_key. After a success, this process holds the key, unless it has changed again. An
 * error delays the next attempt, and a failed comparison updates the revision that it compares. */
static void on_key_written(void *arg, int code, const char *reason, const struct etcd_txn_result *result)
{
    struct membership *m = arg;
    struct etcd_session *s = &m->session;
    end_pending_call(m, code, reason);
    if (code != 0) {
        if (code != ERR_UNAVAILABLE && code != ERR_LIMIT)
            s->lease = 0; /* The lease expired before the key was written. */
        return;
    }
    if (!result->succeeded) {
        on_key_differs(m, result);
        return;
    }

    retry_reset(&s->retry);
    if (result->header.revision < s->event_revision)
        return; /* The response is outdated: the key has changed again since. */
    s->has_key = true;
    s->status.had_key = true;
    m->timing.changed_ms = m->ctx->now_ms;
    s->key_revision = result->header.revision;
}

/* Sends a transaction that writes this node's key, attached to the session, and its copy. If the key has changed since
 * this process last saw it, the transaction reads it instead. A process that must ask the incumbent also compares and
 * reads the copy. on_key_written receives the result. */
static void write_node_key(struct membership *m)
{
    struct etcd_session *s = &m->session;
    struct etcd *etcd = m->ctx->deps.etcd;
    char key[KEY_MAX], copy[KEY_MAX];
    struct buf value = {0};

    m->timing.announced_ms = timing_announcement(m);
    m->is_key_outdated = false;
    node_format_own_key(m, &value);

    size_t copy_len = context_key(m->ctx, KEY_NODE_COPIES, m->self->name, copy);
    const struct etcd_compare compares[] = {session_compare(m, s->key_revision, key),
                                            {copy, copy_len, s->copy_revision}};
    size_t key_len = compares[0].key_len;
    const char *text = (char *)value.data;
    const struct etcd_op writes[] = {
        {.type = ETCD_PUT, .key = key, .key_len = key_len, .value = text, .value_len = value.len, .lease = s->lease},
        {.type = ETCD_PUT, .key = copy, .key_len = copy_len, .value = text, .value_len = value.len}};
    const struct etcd_op reads[] = {{.type = ETCD_GET, .key = key, .key_len = key_len},
                                    {.type = ETCD_GET, .key = copy, .key_len = copy_len}};

    size_t n_compared = must_ask_incumbent(m) ? 2 : 1;
    const struct etcd_txn txn = {.compares = compares,
                                 .n_compares = n_compared,
                                 .then = writes,
                                 .n_then = 2,
                                 .otherwise = reads,
                                 .n_otherwise = n_compared};
    s->is_pending = true;
    etcd->vtable->txn(etcd, &txn, CALL_MS, on_key_written, m);
    buf_fini(&value);
}

/* ── the lease ── */

/* Receives the etcd lease of a new session, and sets the time of its first renewal. An error delays the next
 * attempt. */
static void on_granted(void *arg, int code, const char *reason, int64_t lease, int64_t ttl_s)
{
    struct membership *m = arg;
    struct etcd_session *s = &m->session;
    end_pending_call(m, code, reason);
    if (code != 0)
        return;
    s->lease = lease;
    s->renew_ms = m->ctx->now_ms + s->lease_ms / RENEWALS_PER_TTL;
}

/* Receives the result of a keepalive. An error brings the next one forward, and a TTL of 0 means that the session has
 * expired. A result for an earlier session is ignored. */
static void on_renewed(void *arg, int code, const char *reason, int64_t lease, int64_t ttl_s)
{
    struct membership *m = arg;
    struct etcd_session *s = &m->session;
    s->is_renewing = false;
    context_wake(m->ctx);
    bool is_for_earlier_session = s->lease == 0 || (lease != 0 && lease != s->lease);
    if (is_for_earlier_session)
        return;
    context_record_outcome(m->ctx, code, reason);
    if (code != 0)
        s->renew_ms = m->ctx->now_ms + s->lease_ms / RETRIES_PER_TTL;
    else if (ttl_s == 0)
        drop_session(s);
}

/* Sends a keepalive for the session's etcd lease if there is one, a renewal is due and none is in flight. Schedules the
 * next renewal. */
static void renew_if_due(struct membership *m)
{
    struct etcd_session *s = &m->session;
    struct etcd *etcd = m->ctx->deps.etcd;
    uint32_t interval_ms = s->lease_ms / RENEWALS_PER_TTL;
    if (s->lease == 0 || s->is_renewing)
        return;
    if (!context_due_or_schedule(m->ctx, s->renew_ms))
        return;
    s->is_renewing = true;
    s->renew_ms = context_schedule_in(m->ctx, interval_ms);
    etcd->vtable->keepalive(etcd, s->lease, interval_ms, on_renewed, m);
}

/* An old lease that is not revoked expires by itself. */
static void on_old_lease_revoked(void *arg, int code, const char *reason)
{
}

/* Makes session_begin write the node key again if the timing has changed. etcd cannot change the duration of a lease,
 * so the key moves to a new one. The old one is then revoked, because the key `leader` may be attached to it. */
static void follow_timing(struct membership *m)
{
    struct etcd_session *s = &m->session;
    struct etcd *etcd = m->ctx->deps.etcd;
    if (!s->has_key)
        return;
    if (s->old_lease != 0)
        etcd->vtable->revoke(etcd, s->old_lease, CALL_MS, on_old_lease_revoked, m);
    s->old_lease = 0;
    if (s->lease_ms != m->ctx->options.session_ms) {
        s->old_lease = s->lease;
        drop_session(s);
    } else if (m->timing.announced_ms != timing_announcement(m)) {
        s->has_key = false;
    }
}

void session_begin(struct membership *m, uint64_t replica_age_ms)
{
    struct etcd_session *s = &m->session;
    struct etcd *etcd = m->ctx->deps.etcd;
    if (s->status.has_left || s->status.is_superseded)
        return;

    if (s->status.incarnation == 0)
        s->status.incarnation = new_incarnation(m, m->ctx->own_wall_ms);
    timing_begin(m, replica_age_ms);
    follow_timing(m);
    if (m->is_key_outdated && session_fence(m) != 0)
        session_advance_fence(m, session_fence(m));
    renew_if_due(m);

    if (s->has_key || s->is_pending)
        return;
    if (!context_due_or_schedule(m->ctx, s->retry.at_ms))
        return;

    bool has_unasked_incumbent = s->incumbent.revision != 0 && s->incumbent.revision == name_taken_revision(s);
    if (has_unasked_incumbent && must_ask_incumbent(m)) {
        ping_incumbent(m);
    } else if (s->lease != 0) {
        write_node_key(m);
    } else {
        s->is_pending = true;
        s->lease_ms = m->ctx->options.session_ms;
        etcd->vtable->grant(etcd, s->lease_ms / 1000, CALL_MS, on_granted, m);
    }
}

/* ── leaving ── */

void session_leave(struct membership *m, void (*done)(void *arg), void *arg)
{
    struct departure *d = &m->departure;
    m->session.status.has_left = true;
    d->done = done;
    d->arg = arg;
    d->done_ms = m->ctx->now_ms;
    if (m->session.lease != 0)
        d->done_ms = context_schedule_in(m->ctx, LEAVE_MS);
    context_wake(m->ctx);
}

/* Called when the revocation of the session has ended, and lets the departure complete at once. The outcome does not
 * matter: if the revocation failed, the session expires by itself. */
static void on_revoked(void *arg, int code, const char *reason)
{
    struct membership *m = arg;
    m->departure.done_ms = m->ctx->now_ms;
    context_wake(m->ctx);
}

/* Asks etcd, once, to revoke the session of a leaving node. A pending write delays this by up to half of LEAVE_MS. */
static void revoke_if_due(struct membership *m, bool has_pending_write)
{
    struct departure *d = &m->departure;
    struct etcd *etcd = m->ctx->deps.etcd;
    if (d->is_revoking || m->session.lease == 0)
        return;
    if (has_pending_write && !context_due_or_schedule(m->ctx, d->done_ms - LEAVE_MS / 2))
        return;
    d->is_revoking = true;
    etcd->vtable->revoke(etcd, m->session.lease, LEAVE_MS, on_revoked, m);
}

void session_continue_leaving(struct membership *m, bool has_pending_write)
{
    struct departure *d = &m->departure;
    void (*done)(void *) = d->done;
    if (done == NULL)
        return;
    revoke_if_due(m, has_pending_write);
    if (!context_due_or_schedule(m->ctx, d->done_ms))
        return;
    d->done = NULL;
    done(d->arg);
}
