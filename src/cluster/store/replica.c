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
#include "cluster/store/private.h"

#include <stdio.h>
#include <string.h>

#define PAGE    5000
#define PAGE_MS 5000 /* Timeout for reading one page. */

/* ── completing a resync ── */

/* Removes the instances and settings that the resync did not find from the key table, and queues their removal for the
 * registry. One that was lost in an etcd restore stays if it will be written again (adopt.c, settings.c). */
static void sweep_keys(struct cluster_store *s)
{
    static const struct store_record removal = {.reason = CHANGE_DEREGISTERED};
    MAP_FOR_EACH_SAFE (struct key, k, &s->keys.by_path, by_path) {
        bool was_found = k->generation == s->replica.generation;
        bool can_be_rewritten = k->owner != NULL || k->is_recoverable;
        if (was_found || (k->is_lost && can_be_rewritten))
            continue;
        if (key_path_is_valid(k->path))
            updates_add(s, k->path, &removal, s->replica.resync_revision, 0);
        key_free(s, k);
        if (s->counts.resyncs > 0)
            s->counts.repaired++;
    }
}

/* Treats the node keys that the resync did not find as deleted. */
static void sweep_nodes(struct cluster_store *s)
{
    const struct etcd_kv deletion = {.mod_revision = s->replica.resync_revision};
    LIST_FOR_EACH (struct key_owner, owner, &s->keys.owners, link) {
        bool was_found = owner->generation == s->replica.generation;
        bool was_expected = node_has_session(owner->node) || owner == s->keys.self;
        if (was_expected && !was_found)
            event_for_node(s, owner->node->name, &deletion, true);
    }
}

/* Removes what etcd no longer has, and ends the resync. */
static void complete_resync(struct cluster_store *s)
{
    struct cluster_replica *replica = &s->replica;
    char n_keys[24];
    sweep_keys(s);
    sweep_nodes(s);
    snprintf(n_keys, sizeof(n_keys), "%zu", s->keys.by_path.len - s->keys.n_settings);
    context_log(s->ctx, LOG_LEVEL_INFO, "sync_completed", n_keys, "");
    cluster_kv_sweep(s);
    s->audit.from = replica->resync_revision; /* A resync counts as an audit. */
    replica->needs_resync = false;
    replica->is_serializable = false; /* Later resyncs must not read stale data. */
    replica->resync_revision = 0;
    retry_reset(&replica->retry);
    s->counts.resyncs++;
    s->freshness.read_ms = 0; /* Check immediately whether the replica is up to date. */
}

/* ── reading pages ── */

/* Starts a resync at the revision of its first page. Begins a new generation, by which the keys that it finds are
 * marked, and forgets the leader until its key is read again. */
static void begin_resync(struct cluster_store *s, int64_t revision)
{
    struct cluster_replica *replica = &s->replica;
    replica->resync_revision = revision;
    replica->received = revision;
    replica->last_write = 0;
    replica->had_node_key = session_status(s->membership)->had_key;
    replica->generation++;
    settings_end_recovery_if_late(s);
    leader_forget(s->membership);
    s->cleanup = (struct cleanup){0};
    s->barriers = (struct barriers){0};
}

/* Sets the start of the next page to the successor of the key `kv`, by appending a zero byte. If the key is too long to
 * be one of rollcall's, skips the keys that share its truncated prefix. */
static void continue_after(struct cluster_replica *replica, const struct etcd_kv *kv)
{
    size_t len = kv->key_len;
    char suffix = '\0';
    if (len >= sizeof(replica->next)) {
        len = sizeof(replica->next) - 1;
        suffix = '\xff';
    }
    memcpy(replica->next, kv->key, len);
    replica->next[len] = suffix;
    replica->next_len = len + 1;
}

/* Applies the keys of one page of a resync. The last page completes the resync, and any other sets the start of the
 * next. */
static void apply_page(struct cluster_store *s, const struct etcd_range_result *page)
{
    for (size_t i = 0; i < page->n; i++)
        event_from_resync(s, &page->kvs[i]);
    if (!page->more || page->n == 0)
        complete_resync(s);
    else
        continue_after(&s->replica, &page->kvs[page->n - 1]);
}

/* Schedules a new resync from the first page. `etcd_code` is the result of the latest read. If its response was too
 * large, the pages become smaller. */
static void retry_resync(struct cluster_store *s, int etcd_code)
{
    struct cluster_replica *replica = &s->replica;
    bool is_initial_load = s->counts.resyncs == 0;
    bool was_too_large = etcd_code == ERR_SPACE;
    if (was_too_large && (PAGE >> replica->page_shift) > PAGE_MIN)
        replica->page_shift += 2; /* A quarter of the size. */
    /* etcd may have no quorum. During the initial load only, every other retry accepts a member's stale data. */
    replica->is_serializable = etcd_code == ERR_UNAVAILABLE && is_initial_load && !replica->is_serializable;
    replica->resync_revision = 0;
    s->history.needs_check = !is_initial_load;
    retry_later(s->ctx, &replica->retry);
}

void replica_receive_page(struct cluster_store *s, int code, const struct etcd_range_result *page)
{
    if (code != 0) {
        retry_resync(s, code);
        return;
    }
    bool is_first = s->replica.resync_revision == 0;
    if (is_first) {
        if (!epoch_enter(s, page))
            return; /* The resync restarts once etcd has a usable epoch. */
        begin_resync(s, page->header.revision);
    }
    if (page->header.cluster != s->epoch.cluster) /* etcd was replaced since the first page. */
        retry_resync(s, 0);
    else
        apply_page(s, page);
}

static void on_page(void *arg, int code, const char *reason, const struct etcd_range_result *page)
{
    struct cluster_store *s = arg;
    s->replica.is_pending = false;
    context_wake(s->ctx);
    context_record_outcome(s->ctx, code, reason);
    replica_receive_page(s, code, page);
}

/* Requests the first page of a resync, or the next one at the revision of the first. */
static void read_page(struct cluster_store *s)
{
    struct cluster_replica *replica = &s->replica;
    struct etcd *etcd = s->ctx->deps.etcd;
    char end[KEY_MAX];
    struct etcd_range range = {
        .key = s->ctx->options.prefix,
        .key_len = s->ctx->prefix_len,
        .end = end,
        .end_len = etcd_prefix_end(s->ctx->options.prefix, s->ctx->prefix_len, end),
        .revision = replica->resync_revision,
        .limit = PAGE >> replica->page_shift,
        .is_serializable = replica->is_serializable,
    };
    if (replica->resync_revision != 0) {
        range.key = replica->next;
        range.key_len = replica->next_len;
    }
    replica->is_pending = true;
    etcd->vtable->range(etcd, &range, PAGE_MS, on_page, s);
}

/* ── watch ── */

/* Called when the watch has failed. Schedules a new one, which follows a check that etcd was not restored. If the
 * missed events cannot be delivered, triggers a resync. */
static void on_watch_ended(void *arg, int code, const char *reason)
{
    struct cluster_store *s = arg;
    s->replica.watcher = NULL;
    s->history.needs_check = true;
    context_record_outcome(s->ctx, code, reason);
    retry_later(s->ctx, &s->replica.retry);
    if (code == ERR_NOTFOUND)
        replica_resync(s, "etcd has compacted the revisions needed to resume the watch");
    if (code == ERR_SPACE)
        replica_resync(s, "the missed changes are too large for one watch response");
    context_wake(s->ctx);
}

/* Watches the cluster's prefix from the first revision not yet received. */
static void start_watch(struct cluster_store *s)
{
    struct etcd *etcd = s->ctx->deps.etcd;
    char end[KEY_MAX];
    const struct etcd_watch watch = {
        .key = s->ctx->options.prefix,
        .key_len = s->ctx->prefix_len,
        .end = end,
        .end_len = etcd_prefix_end(s->ctx->options.prefix, s->ctx->prefix_len, end),
        .from = s->replica.received + 1,
    };
    const struct etcd_watch_handler handler = {.arg = s, .events = events_received, .ended = on_watch_ended};
    s->replica.activity_ms = s->ctx->now_ms;
    s->replica.watcher = etcd->vtable->watch(etcd, &watch, &handler);
    context_wake(s->ctx); /* Queued writes may be waiting for the watch. */
}

bool replica_may_read_page(const struct cluster_store *s)
{
    const struct session_status *session = session_status(s->membership);
    bool is_delivered = list_is_empty(&s->updates.events) && s->updates.delivering == NULL;
    bool has_tried_to_join = session->had_key || session->has_failed;
    return is_delivered && (has_tried_to_join || s->feed.peer != NULL);
}

void replica_begin(struct cluster_store *s)
{
    struct cluster_replica *replica = &s->replica;
    bool has_key_since_load = session_status(s->membership)->had_key && !replica->had_node_key;
    if (has_key_since_load)
        replica_resync(s, "this process took over the node name and must load the node's instances");
    if (replica->watcher != NULL || replica->is_pending || s->feed.peer != NULL)
        return;
    if (!context_due_or_schedule(s->ctx, replica->retry.at_ms))
        return;
    if (replica->format != FORMAT_ACCEPTED)
        format_check(s);
    else if (history_needs_check(s))
        history_check(s);
    else if (!replica->needs_resync)
        start_watch(s);
    else if (replica_may_read_page(s))
        read_page(s);
}
