/* Keeps the revision numbers that a cluster's clients see from going back when etcd is replaced or restored from a
 * backup. These public revisions are equal on all nodes: offset + TXN_POSITIONS x etcd revision + position of the
 * change in its transaction. When etcd's own revisions go back, the first node to notice raises the offset above all
 * issued revisions.
 *
 * A node notices this when the etcd cluster ID changes, a linearizable read returns a lower revision than before, a
 * write is missing (history.c), or another node has raised the offset. A new offset is at least the wall clock in
 * microseconds, which grows faster than the revisions. It therefore exceeds all earlier revisions even if no running
 * node remembers them.
 *
 * The offset is a multiple of TXN_POSITIONS, so the revisions of one transaction differ only in their low bits. It is
 * written by compare-and-swap; if two nodes raise it concurrently, the loser reads it again. */
#include "cluster/store/private.h"

#include <string.h>

#include "base/minmax.h"

#define LOST_SESSIONS 2 /* Session durations in which the owners may rewrite the instances that etcd has lost. */

/* Returns an upper bound of the public revisions that this node has issued. */
static uint64_t highest_issued(const struct cluster_store *s)
{
    if (s->epoch.offset == 0)
        return 0;
    return epoch_public_revision(s, s->replica.received, TXN_POSITIONS - 1);
}

/* Returns the key `epoch` from a page, or NULL if it is absent. */
static const struct etcd_kv *find_epoch_key(const struct cluster_store *s, const struct etcd_range_result *page)
{
    char key[KEY_MAX];
    size_t len = context_key(s->ctx, KEY_EPOCH, "", key);
    for (size_t i = 0; i < page->n; i++)
        if (page->kvs[i].key_len == len && memcmp(page->kvs[i].key, key, len) == 0)
            return &page->kvs[i];
    return NULL;
}

/* Returns true if the epoch stored in etcd can be used without making public revisions go back. It must belong to the
 * etcd cluster in `header`. An offset that is new to this node must exceed all revisions that it has issued; with an
 * unchanged offset, etcd must not have lost any write. */
static bool is_usable(const struct cluster_store *s, const struct epoch *stored, const struct etcd_header *header)
{
    if (stored->offset == 0 || stored->cluster != header->cluster)
        return false;
    if (stored->offset != s->epoch.offset)
        return stored->offset > highest_issued(s);
    return header->revision >= s->replica.received && !s->history.is_lost;
}

uint64_t epoch_recovery_ms(const struct cluster_store *s)
{
    return LOST_SESSIONS * (uint64_t)s->ctx->options.session_ms;
}

/* Adopts a new epoch after etcd was replaced or restored, and forgets all etcd revisions of the previous one. All keys
 * count as lost until they are read or written again, and this node must rewrite its node key. */
static void change_epoch(struct cluster_store *s, const struct epoch *epoch)
{
    s->epoch = *epoch;
    s->history = (struct etcd_history){0};
    keys_mark_lost(s);
    s->adoption.lost_ms = s->ctx->now_ms + epoch_recovery_ms(s);
    s->adoption.purge_ms = s->adoption.lost_ms;
    session_reset_key(s->membership);
    s->kv.stale_fence = 0;
}

/* Called when the write of a new epoch has ended. An error delays the next attempt. It does not matter which node won,
 * because the resync restarts and reads the current epoch. */
static void on_raised(void *arg, int code, const char *reason, const struct etcd_txn_result *result)
{
    struct cluster_store *s = arg;
    s->replica.is_pending = false;
    context_record_outcome(s->ctx, code, reason);
    if (code != 0)
        retry_later(s->ctx, &s->replica.retry);
    context_wake(s->ctx);
}

/* Writes a new epoch for the etcd cluster with this ID, provided that the key still has `key_revision`. Its offset is
 * above all revisions that this node has issued. */
static void raise_offset(struct cluster_store *s, uint64_t etcd_cluster, int64_t key_revision)
{
    struct etcd *etcd = s->ctx->deps.etcd;
    uint64_t first_unused = highest_issued(s) + 1;
    uint64_t lowest = MAX(s->ctx->wall_us, first_unused);
    uint64_t rounded_up = (lowest + TXN_POSITIONS - 1) / TXN_POSITIONS * TXN_POSITIONS;
    const struct epoch epoch = {.format = ETCD_FORMAT, .cluster = etcd_cluster, .offset = rounded_up};
    buf_reset(&s->value);
    epoch_format(&epoch, &s->value);
    char key[KEY_MAX];
    size_t len = context_key(s->ctx, KEY_EPOCH, "", key);
    const struct etcd_compare compare = {key, len, key_revision};
    const struct etcd_op put = {
        .type = ETCD_PUT, .key = key, .key_len = len, .value = (char *)s->value.data, .value_len = s->value.len};
    const struct etcd_txn txn = {.compares = &compare, .n_compares = 1, .then = &put, .n_then = 1};
    context_log(s->ctx, LOG_LEVEL_INFO, "new_epoch", "etcd",
                "new or restored etcd data; registry revisions continue above all earlier ones");
    s->replica.is_pending = true;
    etcd->vtable->txn(etcd, &txn, CALL_MS, on_raised, s);
}

bool epoch_enter(struct cluster_store *s, const struct etcd_range_result *first_page)
{
    const struct etcd_header *header = &first_page->header;
    const struct etcd_kv *kv = find_epoch_key(s, first_page);
    if (kv == NULL) {
        raise_offset(s, header->cluster, 0);
        return false;
    }
    if (!format_verify(s, kv))
        return false;
    const struct epoch stored = epoch_parse(kv);
    if (!is_usable(s, &stored, header)) {
        raise_offset(s, header->cluster, kv->mod_revision);
        return false;
    }
    if (stored.offset != s->epoch.offset)
        change_epoch(s, &stored);
    return true;
}
