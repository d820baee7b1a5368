/* Measures how far this cluster node's replica may lag behind etcd, so that a stale node stops acknowledging requests
 * and expiring leases. Every instance write also writes the key `last`, so its revision is that of the latest change.
 * The node reads this key linearizably every max_staleness_ms / 3. Once the registry has received that revision, it is
 * complete as of the time the read was sent. STORE_SYNC makes the same read on demand, and concurrent requests share
 * it.
 *
 * With a view older than max_staleness_ms, the node neither acknowledges requests nor expires leases (rule 3), because
 * another node may have taken over and removed an instance. The age is checked at the start of each event loop
 * iteration, before any request, so a resumed process notices immediately.
 *
 * If the watch fails to deliver a revision that the read has seen, the watch is restarted. If the revision of `last`
 * decreases, etcd was restored and the node resyncs. */
#include "cluster/store/private.h"

#include "base/minmax.h"

#define SYNC_MS        2000 /* Timeout of a STORE_SYNC request. */
#define SYNCS_MAX      4    /* STORE_SYNC starts another read only if fewer than this many are in flight. */
#define PERIODIC_READS 3    /* Reads per max_staleness_ms. */

void freshness_init(struct cluster_store *s)
{
    struct freshness *f = &s->freshness;
    f->is_paused = true;
    list_init(&f->syncs);
    for (size_t i = 0; i < READS_MAX; i++) {
        f->reads[i].store = s;
        list_init(&f->reads[i].syncs);
    }
}

void freshness_free(struct cluster_store *s)
{
    items_free(&s->freshness.syncs);
    for (size_t i = 0; i < READS_MAX; i++)
        items_free(&s->freshness.reads[i].syncs);
}

bool cluster_store_is_stalled(const struct cluster_store *s, uint64_t boot_ms)
{
    return s->freshness.was_fresh && boot_ms - s->freshness.fresh_ms >= s->ctx->staleness_ms;
}

void cluster_store_read_soon(struct cluster_store *s)
{
    s->freshness.read_ms = 0;
}

void freshness_sync(struct cluster_store *s, const struct store_op *op)
{
    struct item *i = item_new(UPDATE_DONE, op->ticket);
    i->deadline_ms = s->ctx->now_ms + SYNC_MS;
    list_push(&s->freshness.syncs, &i->link);
}

/* ── freshness reads ── */

/* Discards a read. Its STORE_SYNC requests return to the front of the queue, because they are the oldest. */
static void discard_read(struct cluster_store *s, struct freshness_read *read)
{
    list_splice(&read->syncs, &s->freshness.syncs);
    list_splice(&s->freshness.syncs, &read->syncs);
    read->stage = READ_UNUSED;
}

/* Receives the revision of etcd's latest write, which the registry must reach before the read proves freshness. The
 * read is discarded after an error or an intervening resync. A response from a replaced or restored etcd triggers a
 * resync. */
static void on_read(void *arg, int code, const char *reason, const struct etcd_range_result *result)
{
    struct freshness_read *read = arg;
    struct cluster_store *s = read->store;
    context_record_outcome(s->ctx, code, reason);
    context_wake(s->ctx);
    if (code != 0 || !replica_is_generation(s, read->generation)) {
        discard_read(s, read);
        return;
    }

    read->stage = READ_ANSWERED;
    read->response_ms = s->ctx->now_ms;
    uint64_t duration_ms = read->response_ms - read->sent_ms;
    if (!read->is_behind_writes || duration_ms < s->freshness.round_trip_ms)
        s->freshness.round_trip_ms = duration_ms;
    read->revision = 0;
    if (result->n > 0)
        read->revision = result->kvs[0].mod_revision;
    s->freshness.etcd_revision = result->header.revision;
    s->freshness.last_write = read->revision;

    bool is_other_cluster = result->header.cluster != s->epoch.cluster;
    bool has_gone_back = result->header.revision < read->received || read->revision < read->last_write;
    if (is_other_cluster || has_gone_back)
        replica_resync(s, "etcd was replaced or restored");
}

static struct freshness_read *find_unused_read(struct freshness *f)
{
    for (size_t i = 0; i < READS_MAX; i++)
        if (f->reads[i].stage == READ_UNUSED)
            return &f->reads[i];
    return NULL;
}

/* Sends a linearizable read of the key `last` to confirm the replica's freshness, unless all read slots are in use. The
 * read serves the STORE_SYNC requests that are waiting. */
static void start_read(struct cluster_store *s)
{
    struct etcd *etcd = s->ctx->deps.etcd;
    struct freshness_read *read = find_unused_read(&s->freshness);
    if (read == NULL)
        return;
    read->stage = READ_IN_FLIGHT;
    read->generation = s->replica.generation;
    read->received = s->replica.received;
    read->last_write = s->replica.last_write;
    read->sent_ms = s->ctx->now_ms;
    read->is_behind_writes = s->writes.n_batches > 0;
    if (!writes_has_abandoned(s)) /* STORE_SYNC requests wait until abandoned writes are resolved (rule 10). */
        list_splice(&read->syncs, &s->freshness.syncs);
    char key[KEY_MAX];
    const struct etcd_range range = {.key = key, .key_len = context_key(s->ctx, KEY_LAST, "", key), .keys_only = true};
    etcd->vtable->range(etcd, &range, CALL_MS, on_read, read);
}

/* Returns true if STORE_SYNC requests are waiting and a read could serve them now. */
static bool should_read_for_syncs(const struct cluster_store *s)
{
    if (list_is_empty(&s->freshness.syncs) || s->replica.needs_resync || writes_has_abandoned(s))
        return false;
    size_t n_in_flight = 0;
    for (size_t i = 0; i < READS_MAX; i++)
        if (s->freshness.reads[i].stage == READ_IN_FLIGHT)
            n_in_flight++;
    return n_in_flight < SYNCS_MAX;
}

/* ── confirmation and timeouts ── */

/* The registry has caught up with this read: records the freshness and completes its STORE_SYNC requests. */
static void confirm_read(struct cluster_store *s, struct freshness_read *read)
{
    s->freshness.fresh_ms = MAX(s->freshness.fresh_ms, read->sent_ms);
    LIST_FOR_EACH_SAFE (struct item, sync, &read->syncs, link)
        item_complete(s, sync, UPDATE_DONE, 0, NULL);
    read->stage = READ_UNUSED;
}

void freshness_update(struct cluster_store *s)
{
    struct freshness *f = &s->freshness;
    int64_t delivered = updates_delivered(s);
    for (size_t i = 0; i < READS_MAX; i++) {
        struct freshness_read *read = &f->reads[i];
        if (read->stage != READ_ANSWERED)
            continue;
        if (!replica_is_generation(s, read->generation))
            discard_read(s, read);
        else if (read->revision <= delivered)
            confirm_read(s, read);
    }
    if (should_read_for_syncs(s))
        start_read(s);

    bool is_registry_complete = !s->replica.needs_resync && delivered == s->replica.received;
    if (!is_registry_complete)
        return;
    f->is_ready = true;
    /* Resume only after the pause has been reported to the registry, however short it was. */
    if (f->is_paused && f->is_pause_reported && freshness_is_fresh(s)) {
        f->is_paused = false;
        f->was_fresh = true;
        context_wake(s->ctx); /* There may be orphaned instances to adopt or a leader to elect. */
    }
}

/* Fails the requests that have timed out. The list is in order of their deadlines. */
static void expire_syncs(struct cluster_store *s, struct list *syncs)
{
    LIST_FOR_EACH_SAFE (struct item, sync, syncs, link) {
        if (sync->deadline_ms > s->ctx->now_ms)
            return;
        item_complete(s, sync, UPDATE_FAILED, ERR_UNAVAILABLE, "cannot confirm the current revision with etcd");
    }
}

/* Returns true if the read has seen a write that the replica still lacks, and the watch has since delivered nothing for
 * max_staleness_ms. */
static bool shows_stalled_watch(const struct cluster_store *s, const struct freshness_read *read)
{
    if (read->stage != READ_ANSWERED || read->revision <= s->replica.received)
        return false;
    uint64_t idle_since_ms = MAX(read->response_ms, s->replica.activity_ms);
    return idle_since_ms + s->ctx->options.max_staleness_ms < s->ctx->now_ms;
}

void freshness_begin(struct cluster_store *s)
{
    struct freshness *f = &s->freshness;
    expire_syncs(s, &f->syncs);
    for (size_t i = 0; i < READS_MAX; i++) {
        expire_syncs(s, &f->reads[i].syncs);
        if (replica_is_watching(s) && shows_stalled_watch(s, &f->reads[i])) {
            replica_end_watch(s);
            context_wake(s->ctx);
        }
    }

    if (context_due_or_schedule(s->ctx,
                                f->read_ms)) { /* This timer also ensures that all other deadlines are checked. */
        uint32_t shortest_ms = MIN(s->ctx->staleness_ms, s->ctx->options.max_staleness_ms); /* during a change */
        f->read_ms = context_schedule_in(s->ctx, shortest_ms / PERIODIC_READS);
        if (!s->replica.needs_resync)
            start_read(s);
    }

    if (!freshness_is_fresh(s))
        f->is_paused = true;
    f->was_fresh = !f->is_paused;
}
