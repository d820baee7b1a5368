/* Tracks the age of this node's view of etcd. Every instance write also writes the key `last`, so its revision is that
 * of the latest change. The node reads this key linearizably every max_staleness_ms / 3. Once the registry has received
 * that revision, it is complete as of the time the read was sent. STORE_SYNC makes the same read on demand, and
 * concurrent requests share it.
 *
 * With a view older than max_staleness_ms, the node neither acknowledges requests nor expires leases (rule 3), because
 * another node may have taken over and removed an instance. The age is checked at the start of each event loop
 * iteration, before any request, so a resumed process notices immediately.
 *
 * If the watch fails to deliver a revision that the read has seen, the watch is restarted. If the revision of `last`
 * decreases, etcd was restored and the node resyncs. */
#include "cluster/private.h"

#define SYNC_MS   2000 /* Timeout of a STORE_SYNC request. */
#define SYNCS_MAX 4    /* STORE_SYNC starts another read only if fewer than this many are in flight. */

static const char no_view[] = "cannot confirm the current revision with etcd";

bool view_is_fresh(const struct cluster *c)
{
    bool is_member = c->session.had_key && !c->has_left && !c->is_superseded;
    return is_member && c->fresh_ms != 0 && c->now_ms - c->fresh_ms < c->options.max_staleness_ms;
}

bool cluster_is_stalled(const struct cluster *c, uint64_t boot_ms)
{
    return c->was_fresh && boot_ms - c->fresh_ms >= c->options.max_staleness_ms;
}

int view_sync(struct cluster *c, const struct store_op *op)
{
    struct item *i = item_new(UPDATE_DONE, op->ticket);
    if (i == NULL)
        return ERR_NOMEM;
    i->deadline_ms = c->now_ms + SYNC_MS;
    list_push(&c->syncs, &i->link);
    return 0;
}

/* ── freshness reads ── */

static void requeue_syncs(struct cluster *c, struct freshness_read *rd)
{
    list_splice(&rd->syncs, &c->syncs); /* Keep the oldest requests first: those of this read. */
    list_splice(&c->syncs, &rd->syncs);
    rd->is_used = false;
}

/* Triggers a resync if the response shows that etcd was replaced or restored. */
static void check_etcd(struct cluster *c, const struct freshness_read *rd, const struct etcd_header *header)
{
    if (header->cluster != c->epoch.cluster || header->revision < rd->received || rd->revision < rd->last)
        replica_resync(c, "etcd was replaced or restored");
}

static void read_done(void *arg, int code, const char *reason, const struct etcd_range_result *r)
{
    struct freshness_read *rd = arg;
    struct cluster *c = rd->cluster;
    bool is_ok = etcd_succeeded(c, code, reason);
    cluster_wake(c);
    if (!is_ok || c->replica.needs_resync || rd->generation != c->replica.generation) {
        requeue_syncs(c, rd);
        return;
    }
    rd->has_response = true;
    rd->revision = r->n > 0 ? r->kvs[0].mod_revision : 0;
    rd->response_ms = c->now_ms;
    c->newest = r->header.revision;
    c->newest_last = rd->revision;
    check_etcd(c, rd, &r->header);
}

static void start_read(struct cluster *c)
{
    char key[KEY_MAX];
    const struct etcd_range r = {.key = key, .key_len = key_name(c, "last", "", key), .keys_only = true};
    for (size_t i = 0; i < READS_MAX; i++) {
        struct freshness_read *rd = &c->reads[i];
        if (rd->is_used)
            continue;
        rd->is_used = true;
        rd->has_response = false;
        rd->generation = c->replica.generation;
        rd->sent_ms = c->now_ms;
        rd->received = c->received;
        rd->last = c->last;
        if (!writes_has_abandoned(c)) /* STORE_SYNC requests wait until abandoned creates are resolved (rule 10). */
            list_splice(&rd->syncs, &c->syncs);
        c->deps.etcd->vtable->range(c->deps.etcd, &r, CALL_MS, read_done, rd);
        return;
    }
}

static size_t reads_in_flight(const struct cluster *c)
{
    size_t n = 0;
    for (size_t i = 0; i < READS_MAX; i++)
        n += c->reads[i].is_used && !c->reads[i].has_response;
    return n;
}

/* ── confirmation and timeouts ── */

/* The registry has caught up with this read: records the freshness and completes its STORE_SYNC requests. */
static void confirm_read(struct cluster *c, struct freshness_read *rd)
{
    if (rd->sent_ms > c->fresh_ms)
        c->fresh_ms = rd->sent_ms;
    while (!list_is_empty(&rd->syncs))
        item_complete(c, CONTAINER_OF(rd->syncs.next, struct item, link), UPDATE_DONE, 0, NULL);
    rd->is_used = false;
}

void view_update(struct cluster *c)
{
    int64_t delivered = updates_delivered(c);
    for (size_t i = 0; i < READS_MAX; i++) {
        struct freshness_read *rd = &c->reads[i];
        if (!rd->is_used || !rd->has_response)
            continue;
        if (c->replica.needs_resync || rd->generation != c->replica.generation)
            requeue_syncs(c, rd);
        else if (rd->revision <= delivered)
            confirm_read(c, rd);
    }
    c->is_ready = c->is_ready || (!c->replica.needs_resync && delivered == c->received);
    if (!c->replica.needs_resync && !writes_has_abandoned(c) && !list_is_empty(&c->syncs) &&
        reads_in_flight(c) < SYNCS_MAX)
        start_read(c);
    /* Resume only after the pause has been reported to the registry, however short it was. */
    if (c->is_paused && c->is_pause_reported && !c->replica.needs_resync && delivered == c->received &&
        view_is_fresh(c)) {
        c->is_paused = false;
        c->was_fresh = true;
        cluster_wake(c); /* There may be orphaned instances to adopt or a leader to elect. */
    }
}

static void expire_syncs(struct cluster *c, struct list *syncs)
{
    while (!list_is_empty(syncs)) {
        struct item *i = CONTAINER_OF(syncs->next, struct item, link);
        if (i->deadline_ms > c->now_ms)
            return;
        item_complete(c, i, UPDATE_FAILED, ERR_UNAVAILABLE, no_view);
    }
}

void view_begin(struct cluster *c)
{
    expire_syncs(c, &c->syncs);
    for (size_t i = 0; i < READS_MAX; i++) {
        struct freshness_read *rd = &c->reads[i];
        expire_syncs(c, &rd->syncs);
        bool is_stalled = rd->is_used && rd->has_response && rd->revision > c->received &&
                          rd->response_ms + c->options.max_staleness_ms < c->now_ms &&
                          c->replica.activity_ms + c->options.max_staleness_ms < c->now_ms;
        if (is_stalled && replica_is_watching(c))
            replica_restart_watch(c);
    }
    if (is_due(c, c->read_ms)) { /* This timer also ensures that all other deadlines are checked regularly. */
        c->read_ms = due_in(c, c->options.max_staleness_ms / 3);
        if (!c->replica.needs_resync)
            start_read(c);
    }
    if (!view_is_fresh(c))
        c->is_paused = true;
    c->was_fresh = !c->is_paused;
}
