/* Maintains the local replica of the cluster's etcd keys: a full read at one revision (a resync), then a watch from the
 * next revision. The resync reads PAGE keys at a time and requests each page after the registry has received the
 * previous one. A watch that ends is restarted at the revision where it stopped.
 *
 * - Another resync is needed if etcd has compacted the revisions that the watch needs, was replaced or restored, or has
 *   lost an event. Unchanged keys are not delivered again, and keys missing from etcd are removed at the end.
 * - If etcd has no quorum at startup, the data of any member is good enough to serve DNS. The node acknowledges nothing
 *   until a linearizable read has confirmed the replica (freshness.c).
 * - If the initial load happened before this process held its node key, a second resync delivers the node's own
 *   instances again. */
#include "cluster/private.h"

#include <stdio.h>
#include <string.h>

#define PAGE     5000
#define PAGE_MIN 100  /* This many of the largest records fit in the etcd client's buffer. */
#define PAGE_MS  5000 /* Timeout for reading one page. */

static void end_watch(struct cluster *c)
{
    struct etcd_watcher *watcher = c->replica.watcher;
    c->replica.watcher = NULL;
    c->history.needs_check = true;
    if (watcher != NULL)
        c->deps.etcd->vtable->cancel(watcher);
}

bool replica_is_watching(const struct cluster *c)
{
    return !c->replica.needs_resync && c->replica.watcher != NULL;
}

void replica_resync(struct cluster *c, const char *reason)
{
    if (c->replica.needs_resync)
        return;
    cluster_log(c, LOG_LEVEL_WARN, "resync_started", "etcd", reason);
    c->replica.needs_resync = c->is_paused = true;
    c->replica.revision = 0;
    end_watch(c);
    writes_mark_unknown(c);
    cluster_wake(c);
}

void replica_restart_watch(struct cluster *c)
{
    end_watch(c);
    cluster_wake(c);
}

void replica_stop(struct cluster *c)
{
    end_watch(c);
}

/* ── completing a resync ── */

/* Removes a key that the resync did not find. An instance that was lost in an etcd restore stays, because its owner
 * will write it again (adopt.c). */
static int sweep_key(struct cluster *c, struct key *k)
{
    if (k->generation == c->replica.generation || (k->is_lost && k->owner != NULL))
        return 0;
    static const struct store_record removal = {.reason = CHANGE_DEREGISTERED};
    int rc = !record_path_is_valid(k->path) ? 0 : updates_add(c, k->path, &removal, c->replica.revision, 0);
    if (rc == 0)
        key_free(c, k);
    c->counts.repaired += rc == 0 && c->counts.resyncs > 0;
    return rc;
}

static int sweep(struct cluster *c)
{
    int rc = 0;
    for (struct map_node *n = map_each(&c->keys, NULL), *next; n != NULL && rc == 0; n = next) {
        next = map_each(&c->keys, n);
        rc = sweep_key(c, CONTAINER_OF(n, struct key, node));
    }
    for (struct list *at = c->nodes.next; at != &c->nodes && rc == 0; at = at->next) {
        struct node *n = CONTAINER_OF(at, struct node, link);
        if (n->generation != c->replica.generation && (n->mod != 0 || n == c->self))
            rc = node_event(c, n->owner.name, &(struct etcd_kv){.mod_revision = c->replica.revision}, true);
    }
    return rc;
}

static void complete_resync(struct cluster *c)
{
    char keys[24];
    (void)snprintf(keys, sizeof(keys), "%zu", c->keys.len);
    cluster_log(c, LOG_LEVEL_INFO, "sync_completed", keys, "");
    audit_resynced(c, c->replica.revision);
    cluster_kv_sweep(c);
    c->replica.needs_resync = c->replica.is_serializable = false; /* Later resyncs must not read stale data. */
    c->replica.revision = 0;
    c->counts.resyncs++;
    c->read_ms = 0; /* Check immediately whether the replica is up to date. */
    retry_reset(&c->replica.retry);
}

/* ── reading pages ── */

/* Starts a resync with its first page. Returns false if etcd needs a new epoch first; the resync then restarts. */
static bool begin_resync(struct cluster *c, const struct etcd_range_result *r)
{
    struct cluster_replica *p = &c->replica;
    const struct etcd_kv *epoch = epoch_find(c, r);
    if (!epoch_enter(c, &r->header, epoch)) {
        epoch_raise(c, &r->header, epoch);
        return false;
    }
    p->revision = c->received = r->header.revision;
    p->had_node_key = c->session.had_key;
    p->generation++;
    c->last = 0;
    c->leader = (struct leader){.is_pending = c->leader.is_pending};
    return true;
}

/* Sets the start of the next page to the successor of the key `last`, by appending a zero byte. If `last` is too long
 * to be a rollcall key, skips the keys that share its truncated prefix. */
static void next_after(struct cluster_replica *p, const struct etcd_kv *last)
{
    bool is_long = last->key_len >= sizeof(p->next);
    size_t len = is_long ? sizeof(p->next) - 1 : last->key_len;
    memcpy(p->next, last->key, len);
    p->next[len] = is_long ? '\xff' : '\0';
    p->next_len = len + 1;
}

static int apply_page(struct cluster *c, const struct etcd_range_result *r)
{
    struct cluster_replica *p = &c->replica;
    int rc = 0;
    for (size_t i = 0; i < r->n && rc == 0; i++)
        rc = event_from_resync(c, &r->kvs[i]);
    if (rc != 0)
        return rc;
    if (!r->more || r->n == 0) {
        rc = sweep(c);
        if (rc == 0)
            complete_resync(c);
        return rc;
    }
    next_after(p, &r->kvs[r->n - 1]);
    return 0;
}

static void page_done(void *arg, int code, const char *reason, const struct etcd_range_result *r)
{
    struct cluster *c = arg;
    struct cluster_replica *p = &c->replica;
    p->is_pending = false;
    cluster_wake(c);
    if (etcd_succeeded(c, code, reason)) {
        if (p->revision == 0 && !begin_resync(c, r))
            return;
        if (r->header.cluster == c->epoch.cluster && apply_page(c, r) == 0)
            return;
    }
    if (code == ERR_NOMEM && PAGE >> p->page_shift > PAGE_MIN)
        p->page_shift += 2;
    /* etcd may have no quorum. During the initial load only, every other retry accepts a member's stale data. */
    p->is_serializable = code == ERR_UNAVAILABLE && c->counts.resyncs == 0 && !p->is_serializable;
    p->revision = 0;
    c->history.needs_check = c->counts.resyncs > 0;
    retry_later(c, &p->retry);
}

static void read_page(struct cluster *c)
{
    struct cluster_replica *p = &c->replica;
    char end[KEY_MAX];
    bool is_first = p->revision == 0;
    const struct etcd_range r = {
        .key = is_first ? c->options.prefix : p->next,
        .key_len = is_first ? c->prefix_len : p->next_len,
        .end = end,
        .end_len = etcd_prefix_end(c->options.prefix, c->prefix_len, end),
        .revision = p->revision,
        .limit = PAGE >> p->page_shift,
        .is_serializable = p->is_serializable,
    };
    p->is_pending = true;
    c->deps.etcd->vtable->range(c->deps.etcd, &r, PAGE_MS, page_done, c);
}

/* ── watch ── */

static void watch_ended(void *arg, int code, const char *reason)
{
    struct cluster *c = arg;
    c->replica.watcher = NULL;
    c->history.needs_check = true;
    (void)etcd_succeeded(c, code, reason);
    retry_later(c, &c->replica.retry);
    if (code == ERR_NOTFOUND)
        replica_resync(c, "etcd has compacted the revisions needed to resume the watch");
    if (code == ERR_NOMEM)
        replica_resync(c, "the missed changes are too large for one watch response");
    cluster_wake(c);
}

static void start_watch(struct cluster *c)
{
    char end[KEY_MAX];
    const struct etcd_watch w = {
        .key = c->options.prefix,
        .key_len = c->prefix_len,
        .end = end,
        .end_len = etcd_prefix_end(c->options.prefix, c->prefix_len, end),
        .from = c->received + 1,
    };
    const struct etcd_watch_handler h = {.arg = c, .events = events_received, .ended = watch_ended};
    c->replica.activity_ms = c->now_ms;
    c->replica.watcher = c->deps.etcd->vtable->watch(c->deps.etcd, &w, &h);
    if (c->replica.watcher == NULL)
        retry_later(c, &c->replica.retry);
    else
        cluster_wake(c); /* Queued writes may be waiting for the watch. */
}

void replica_begin(struct cluster *c)
{
    struct cluster_replica *p = &c->replica;
    if (replica_is_watching(c) && c->session.had_key && !p->had_node_key)
        replica_resync(c, "this process took over the node name and must load the node's instances");
    if (p->watcher != NULL || p->is_pending || !is_due(c, p->retry.at_ms) || history_check(c))
        return;
    bool is_delivered = list_is_empty(&c->events) && c->delivering == NULL;
    if (!p->needs_resync)
        start_watch(c);
    else if (is_delivered && (c->session.had_key || c->session.has_failed))
        read_page(c);
}
