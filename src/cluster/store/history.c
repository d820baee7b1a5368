/* Detects that etcd has lost acknowledged writes. A restore from a backup can keep etcd's cluster ID, and other clients
 * can raise the revision above the old one before this node reconnects, so neither number is reliable.
 *
 * Every instance transaction writes a unique value to the key `last`. Before the node resumes its watch or resyncs, it
 * reads that key at the revision at which it last saw it change. A different result requires a new epoch (epoch.c). If
 * that revision is compacted, the node can only verify that the current value is not older. */
#include "cluster/store/private.h"

#include "base/hash.h"

void history_record(struct cluster_store *s, const struct etcd_kv *last)
{
    s->history = (struct etcd_history){.revision = last->mod_revision,
                                       .hash = hash_bytes(last->value, last->value_len, 0),
                                       .is_lost = s->history.is_lost};
}

bool history_needs_check(const struct cluster_store *s)
{
    return s->history.needs_check && s->history.revision != 0 && !s->history.is_lost;
}

/* Returns true if the key `last` in the result is the remembered write or a later one. */
static bool is_intact(const struct etcd_history *h, const struct etcd_range_result *result)
{
    if (result->n == 0)
        return false;
    const struct etcd_kv *last = &result->kvs[0];
    if (last->mod_revision == h->revision)
        return hash_bytes(last->value, last->value_len, 0) == h->hash;
    return last->mod_revision > h->revision;
}

/* Records that etcd has lost an acknowledged write, and triggers a resync, which then requires a new epoch. */
static void declare_lost(struct cluster_store *s)
{
    s->history.is_lost = true;
    replica_resync(s, "etcd was replaced or restored");
}

/* Receives the key `last` as of the remembered revision. If etcd no longer has that write, it was restored, which
 * triggers a resync. After a compaction (ERR_NOTFOUND) or another error, the check is repeated. */
static void on_checked(void *arg, int code, const char *reason, const struct etcd_range_result *result)
{
    struct cluster_store *s = arg;
    struct etcd_history *h = &s->history;
    s->replica.is_pending = false;
    context_wake(s->ctx);

    if (code == ERR_NOTFOUND && !h->is_compacted) {
        h->is_compacted = true; /* The next attempt reads the current value. */
        return;
    }
    if (code == ERR_BADARG && strstr(reason, "future revision") != NULL) {
        declare_lost(s);
        return;
    }

    context_record_outcome(s->ctx, code, reason);
    if (code != 0) {
        retry_later(s->ctx, &s->replica.retry);
    } else if (!is_intact(h, result)) {
        declare_lost(s);
    } else {
        h->needs_check = false;
        h->is_compacted = false;
    }
}

void history_check(struct cluster_store *s)
{
    struct etcd *etcd = s->ctx->deps.etcd;
    char key[KEY_MAX];
    struct etcd_range range = {.key = key, .key_len = context_key(s->ctx, KEY_LAST, "", key)};
    if (!s->history.is_compacted)
        range.revision = s->history.revision;
    s->replica.is_pending = true;
    etcd->vtable->range(etcd, &range, CALL_MS, on_checked, s);
}
