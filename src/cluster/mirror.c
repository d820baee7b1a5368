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

#define PAGE    5000
#define PAGE_MS 5000 /* Timeout for reading one page. */

static void end_watch(struct cluster *c)
{
    struct etcd_watcher *watcher = c->copy.watcher;
    c->copy.watcher = NULL;
    if (watcher != NULL)
        c->parts.etcd->vtable->cancel(watcher);
}

bool copy_is_followed(const struct cluster *c)
{
    return !c->copy.is_wanted && c->copy.watcher != NULL;
}

void copy_want(struct cluster *c, const char *why)
{
    if (c->copy.is_wanted)
        return;
    cluster_log(c, LOG_LEVEL_WARN, "resync_started", "etcd", why);
    c->copy.is_wanted = c->is_paused = true;
    c->copy.revision = 0;
    end_watch(c);
    writes_give_up(c);
    cluster_wake(c);
}

void copy_watch_again(struct cluster *c)
{
    end_watch(c);
    cluster_wake(c);
}

void copy_stop(struct cluster *c)
{
    end_watch(c);
}

/* ── completing a resync ── */

/* Removes a key that the resync did not find. An instance that was lost in an etcd restore stays, because its owner
 * will write it again (adopt.c). */
static int sweep_key(struct cluster *c, struct key *k)
{
    if (k->copy == c->copy.number || (k->is_lost && k->owner != NULL))
        return 0;
    static const struct store_record gone = {.reason = CHANGE_DEREGISTERED};
    int rc = !record_path_is_good(k->path) ? 0 : news_copied(c, k->path, &gone, c->copy.revision, 0);
    if (rc == 0)
        key_free(c, k);
    c->counts.repaired += rc == 0;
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
        if (n->copy != c->copy.number && (n->mod != 0 || n == c->self))
            rc = node_event(c, n->owner.name, &(struct etcd_kv){.mod_revision = c->copy.revision}, true);
    }
    return rc;
}

static void complete(struct cluster *c)
{
    char keys[24];
    (void)snprintf(keys, sizeof(keys), "%zu", c->keys.len);
    cluster_log(c, LOG_LEVEL_INFO, "sync_completed", keys, "");
    audit_copied(c, c->copy.revision);
    values_sweep(c);
    c->copy.is_wanted = c->copy.is_serializable = false; /* Later resyncs must not read stale data. */
    c->copy.revision = 0;
    c->counts.copies++;
    c->look_ms = 0; /* Check immediately whether the replica is up to date. */
    retry_reset(&c->copy.retry);
}

/* ── reading pages ── */

/* Starts a resync with its first page. Returns false if etcd needs a new epoch first; the resync then restarts. */
static bool begin(struct cluster *c, const struct etcd_range_result *r)
{
    struct resync *p = &c->copy;
    const struct etcd_kv *epoch = epoch_find(c, r);
    if (!epoch_enter(c, &r->header, epoch)) {
        epoch_raise(c, &r->header, epoch);
        return false;
    }
    p->revision = c->received = r->header.revision;
    p->is_own = c->session.was_taken;
    p->number++;
    c->last = 0;
    c->leader = (struct leader){.is_asking = c->leader.is_asking};
    return true;
}

/* Sets the start of the next page to the successor of the key `last`, by appending a zero byte. If `last` is too long
 * to be a rollcall key, skips the keys that share its truncated prefix. */
static void next_after(struct resync *p, const struct etcd_kv *last)
{
    bool is_long = last->key_len >= sizeof(p->next);
    size_t len = is_long ? sizeof(p->next) - 1 : last->key_len;
    memcpy(p->next, last->key, len);
    p->next[len] = is_long ? '\xff' : '\0';
    p->next_len = len + 1;
}

static int take(struct cluster *c, const struct etcd_range_result *r)
{
    struct resync *p = &c->copy;
    int rc = 0;
    for (size_t i = 0; i < r->n && rc == 0; i++)
        rc = event_copied(c, &r->kvs[i]);
    if (rc != 0)
        return rc;
    if (!r->more || r->n == 0) {
        rc = sweep(c);
        if (rc == 0)
            complete(c);
        return rc;
    }
    next_after(p, &r->kvs[r->n - 1]);
    return 0;
}

static void page_done(void *arg, int code, const char *why, const struct etcd_range_result *r)
{
    struct cluster *c = arg;
    struct resync *p = &c->copy;
    p->is_asking = false;
    cluster_wake(c);
    if (etcd_answered(c, code, why)) {
        if (p->revision == 0 && !begin(c, r))
            return;
        if (r->header.cluster == c->epoch.cluster && take(c, r) == 0)
            return;
    }
    /* etcd may have no quorum. During the initial load only, every other retry accepts a member's stale data. */
    p->is_serializable = code == ERR_UNAVAILABLE && c->counts.copies == 0 && !p->is_serializable;
    p->revision = 0;
    retry_later(c, &p->retry);
}

static void read_page(struct cluster *c)
{
    struct resync *p = &c->copy;
    char end[KEY_MAX];
    bool is_first = p->revision == 0;
    const struct etcd_range r = {
        .key = is_first ? c->options.prefix : p->next,
        .key_len = is_first ? c->prefix_len : p->next_len,
        .end = end,
        .end_len = etcd_prefix_end(c->options.prefix, c->prefix_len, end),
        .revision = p->revision,
        .limit = PAGE,
        .is_serializable = p->is_serializable,
    };
    p->is_asking = true;
    c->parts.etcd->vtable->range(c->parts.etcd, &r, PAGE_MS, page_done, c);
}

/* ── watch ── */

static void watch_ended(void *arg, int code, const char *why)
{
    struct cluster *c = arg;
    c->copy.watcher = NULL;
    (void)etcd_answered(c, code, why);
    retry_later(c, &c->copy.retry);
    if (code == ERR_NOTFOUND)
        copy_want(c, "etcd has compacted the revisions needed to resume the watch");
    cluster_wake(c);
}

static void watch(struct cluster *c)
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
    c->copy.heard_ms = c->now_ms;
    c->copy.watcher = c->parts.etcd->vtable->watch(c->parts.etcd, &w, &h);
    if (c->copy.watcher == NULL)
        retry_later(c, &c->copy.retry);
    else
        cluster_wake(c); /* Queued writes may be waiting for the watch. */
}

void copy_begin(struct cluster *c)
{
    struct resync *p = &c->copy;
    if (copy_is_followed(c) && c->session.was_taken && !p->is_own)
        copy_want(c, "this process took over the node name and must load the node's instances");
    if (p->watcher != NULL || p->is_asking || !is_due(c, p->retry.at_ms))
        return;
    bool is_told = list_is_empty(&c->events) && c->telling == NULL;
    if (!p->is_wanted)
        watch(c);
    else if (is_told && (c->session.was_taken || c->session.has_failed))
        read_page(c);
}
