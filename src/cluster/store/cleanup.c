/* Runs the cluster leader's cleanup of etcd: it compacts the history, and deletes expired re-registration blocks
 * (DEREGISTER ... HOLD). The history would otherwise exhaust the quota. A delayed delete is harmless, because it
 * compares the key's revision. */
#include "cluster/store/private.h"

#include <string.h>

#include "base/text/cstr.h"

/* Interval between scans for expired re-registration blocks. Blocks also stay this much longer, for clock skew. */
#define SWEEP_MS       60000
#define SWEEP_MAX      500 /* Maximum deletes that are pending after a scan. */
#define SWEEP_AGAIN_MS 100 /* Interval after a scan that has reached SWEEP_MAX. */

#define COMPACT_RETRY_MS 60000 /* Short, so that the alert ends soon after the operator has repaired the cause. */
#define REVISION_BYTES   64    /* What etcd stores for a revision of a key, besides the key and the value. */
/* etcd holds the writes of two runs, and its pages can be half empty. History then takes a quarter of the quota. */
#define RUNS_PER_QUOTA 16

/* Receives the result of a compaction. A failure is kept for the status, logged if it is new, and retried. */
static void on_compacted(void *arg, int code, const char *reason)
{
    struct cluster_store *s = arg;
    if (code == 0 || code == ERR_NOTFOUND) { /* ERR_NOTFOUND means that the revision is already compacted. */
        s->compaction_error[0] = '\0';
        return;
    }
    if (s->compaction_error[0] == '\0')
        context_log(s->ctx, LOG_LEVEL_WARN, "compaction_failed", "etcd", reason);
    CSTR_COPY(s->compaction_error, reason);
    s->cleanup.retry_ms = context_schedule_in(s->ctx, COMPACT_RETRY_MS);
}

/* Compacts etcd's history before `revision`. */
static void compact(struct cluster_store *s, int64_t revision)
{
    struct etcd *etcd = s->ctx->deps.etcd;
    s->cleanup.compacted = revision;
    s->cleanup.retry_ms = 0;
    etcd->vtable->compact(etcd, revision, CALL_MS, on_compacted, s);
}

/* Repeats a compaction that has failed, unless a resync has made its revision unreliable. */
static void retry_compaction_if_due(struct cluster_store *s)
{
    const struct cleanup *c = &s->cleanup;
    if (c->retry_ms != 0 && c->compacted != 0 && context_due_or_schedule(s->ctx, c->retry_ms))
        compact(s, c->compacted);
}

void cleanup_count_event(struct cluster_store *s, const struct etcd_kv *kv)
{
    s->cleanup.history_bytes += REVISION_BYTES + kv->key_len + kv->value_len;
}

/* Returns whether so much has been written since the previous run that the next one cannot wait for its time. */
static bool is_history_large(const struct cluster_store *s)
{
    uint64_t quota = s->ctx->options.etcd_quota;
    return quota > 0 && s->cleanup.history_bytes >= quota / RUNS_PER_QUOTA;
}

/* Compacts etcd up to the revision that the previous run has recorded, and records the current one for the next. */
static void compact_if_due(struct cluster_store *s)
{
    struct cleanup *c = &s->cleanup;
    bool is_first_run = c->compact_to == 0;
    if (!is_first_run && !is_history_large(s) && !context_due_or_schedule(s->ctx, c->compact_at_ms))
        return;
    if (c->compact_to > c->compacted)
        compact(s, c->compact_to);
    c->compact_to = s->replica.received;
    c->history_bytes = 0;
    c->compact_at_ms = context_schedule_in(s->ctx, s->ctx->options.compact_ms);
}

void cleanup_delete_key(struct cluster_store *s, const struct key *k)
{
    char service[RECORD_PATH_MAX];
    size_t len = strcspn(k->path, "/");
    cstr_from_bytes(service, k->path, len);
    const struct store_op op = {.kind = STORE_DELETE,
                                .service = service,
                                .id = k->path + len + 1,
                                .base = epoch_public_revision(s, k->revision, 0)};
    writes_submit(s, &op);
}

/* Submits deletes for up to SWEEP_MAX re-registration blocks that expired at least SWEEP_MS ago. Returns the time until
 * the next scan. */
static uint64_t delete_expired_blocks(struct cluster_store *s)
{
    size_t n_pending = 0;
    LIST_FOR_EACH (const struct key, k, &s->keys.unowned, link) {
        bool is_expired_block = k->until_ms != 0 && k->until_ms + SWEEP_MS <= s->ctx->wall_ms;
        if (!is_expired_block)
            continue;
        if (write_find(s, k->path) == NULL)
            cleanup_delete_key(s, k);
        n_pending++;
        if (n_pending == SWEEP_MAX)
            return SWEEP_AGAIN_MS;
    }
    return SWEEP_MS;
}

void cleanup_begin(struct cluster_store *s)
{
    if (!cluster_store_is_current(s) || !leader_is_self(s->membership))
        return;
    if (s->ctx->options.compact_ms > 0)
        compact_if_due(s);
    retry_compaction_if_due(s);
    if (s->cleanup.sweep_ms == 0) /* A node that has just started does not know yet whether its clock is wrong. */
        s->cleanup.sweep_ms = s->ctx->now_ms + SWEEP_MS;
    if (context_due_or_schedule(s->ctx, s->cleanup.sweep_ms)) {
        uint64_t interval_ms = delete_expired_blocks(s);
        s->cleanup.sweep_ms = context_schedule_in(s->ctx, interval_ms);
    }
}
