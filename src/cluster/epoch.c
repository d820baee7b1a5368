/* Computes the public revisions that clients see: offset + TXN_POSITIONS x etcd revision + position of the change in
 * its transaction. They are equal on all nodes and never decrease. When etcd is replaced by an empty one or restored
 * from a backup, its own revisions go back, so the first node to notice raises the offset above all issued revisions.
 *
 * A node notices this when the etcd cluster ID changes, a linearizable read returns a lower revision than before, a
 * write is missing (history.c), or another node has raised the offset. A new offset is at least the wall clock in
 * microseconds, which grows faster than the revisions. It therefore exceeds all earlier revisions even if no running
 * node remembers them.
 *
 * The offset is a multiple of TXN_POSITIONS, so the revisions of one transaction differ only in their low bits. It is
 * written by compare-and-swap; if two nodes raise it concurrently, the loser reads it again. */
#include "cluster/private.h"

#include <string.h>

#include "cluster/fields.h"

static const struct record_field rows[] = {
    {"cluster", offsetof(struct epoch, cluster), true},
    {"offset", offsetof(struct epoch, offset), true},
};
#define N_ROWS (sizeof(rows) / sizeof(rows[0]))

uint64_t epoch_public(const struct cluster *c, int64_t revision, size_t position)
{
    return c->epoch.offset + (uint64_t)revision * TXN_POSITIONS +
           (position < TXN_POSITIONS ? position : TXN_POSITIONS - 1);
}

int64_t epoch_revision(const struct cluster *c, uint64_t public)
{
    return public > c->epoch.offset ? (int64_t)((public - c->epoch.offset) / TXN_POSITIONS) : 0;
}

/* Returns an upper bound of the public revisions that this node has issued. */
static uint64_t highest(const struct cluster *c)
{
    return c->epoch.offset != 0 ? epoch_public(c, c->received, TXN_POSITIONS - 1) : 0;
}

uint64_t epoch_offset(const struct etcd_kv *kv)
{
    struct epoch e = {0};
    char scratch[FIELDS_SHORT_MAX];
    return fields_parse_short(rows, N_ROWS, kv->value, kv->value_len, scratch, &e) == 0 ? e.offset : 0;
}

const struct etcd_kv *epoch_find(const struct cluster *c, const struct etcd_range_result *r)
{
    char key[KEY_MAX];
    size_t len = key_name(c, "epoch", "", key);
    for (size_t i = 0; i < r->n; i++)
        if (r->kvs[i].key_len == len && memcmp(r->kvs[i].key, key, len) == 0)
            return &r->kvs[i];
    return NULL;
}

/* Invalidates the revisions of the previous epoch, so that the resync delivers every key to the registry again. */
static void invalidate_revisions(struct cluster *c)
{
    MAP_FOR_EACH (struct key, k, &c->keys, node) {
        k->mod = -1;
        c->n_lost += !k->is_lost;
        k->is_lost = true;
    }
    c->lost_ms = c->purge_ms = c->now_ms + 2 * (uint64_t)c->options.session_ms;
    session_reset_key(c);
}

bool epoch_enter(struct cluster *c, const struct etcd_header *header, const struct etcd_kv *kv)
{
    struct epoch e = {0};
    char scratch[FIELDS_SHORT_MAX];
    if (kv == NULL || fields_parse_short(rows, N_ROWS, kv->value, kv->value_len, scratch, &e) != 0 ||
        e.cluster != header->cluster)
        return false;
    if (e.offset == c->epoch.offset)
        return header->revision >= c->received && !c->history.is_lost;
    if (e.offset <= highest(c))
        return false;
    invalidate_revisions(c);
    c->epoch = e;
    c->history = (struct etcd_history){0};
    return true;
}

static void raise_done(void *arg, int code, const char *reason, const struct etcd_txn_result *result)
{
    struct cluster *c = arg;
    (void)result; /* The resync restarts and reads the current epoch, whichever node wrote it. */
    c->replica.is_pending = false;
    if (!etcd_succeeded(c, code, reason))
        retry_later(c, &c->replica.retry);
    cluster_wake(c);
}

void epoch_raise(struct cluster *c, const struct etcd_header *header, const struct etcd_kv *kv)
{
    char key[KEY_MAX];
    size_t len = key_name(c, "epoch", "", key);
    uint64_t above = highest(c) + 1, lowest = c->wall_us > above ? c->wall_us : above;
    const struct epoch e = {.cluster = header->cluster,
                            .offset = (lowest + TXN_POSITIONS - 1) / TXN_POSITIONS * TXN_POSITIONS};
    buf_reset(&c->value);
    fields_format(rows, N_ROWS, &e, &c->value);
    const struct etcd_compare compare = {ETCD_MOD, key, len, kv != NULL ? kv->mod_revision : 0};
    const struct etcd_op put = {
        .type = ETCD_PUT, .key = key, .key_len = len, .value = (char *)c->value.data, .value_len = c->value.len};
    const struct etcd_txn txn = {.compares = &compare, .n_compares = 1, .then = &put, .n_then = 1};
    if (c->value.failed) {
        retry_later(c, &c->replica.retry);
        return;
    }
    cluster_log(c, LOG_LEVEL_INFO, "new_epoch", "etcd",
                "new or restored etcd data; registry revisions continue above all earlier ones");
    c->replica.is_pending = true;
    c->deps.etcd->vtable->txn(c->deps.etcd, &txn, CALL_MS, raise_done, c);
}
