/* Detects that etcd has lost acknowledged writes. A restore from a backup can keep etcd's cluster ID, and other clients
 * can raise the revision above the old one before this node reconnects, so neither number is reliable.
 *
 * Every instance transaction writes a unique value to the key `last`. Before the node resumes its watch or resyncs, it
 * reads that key at the revision at which it last saw it change. A different result requires a new epoch (epoch.c). If
 * that revision is compacted, the node can only verify that the current value is not older. */
#include "cluster/private.h"

#include "base/hash.h"

void history_record(struct cluster *c, const struct etcd_kv *last)
{
    c->history.revision = last->mod_revision;
    c->history.hash = hash_bytes(last->value, last->value_len, 0);
    c->history.is_compacted = false;
}

static bool is_intact(const struct etcd_history *h, const struct etcd_range_result *r)
{
    if (r->n == 0 || r->kvs[0].mod_revision < h->revision)
        return false;
    return r->kvs[0].mod_revision > h->revision || hash_bytes(r->kvs[0].value, r->kvs[0].value_len, 0) == h->hash;
}

static void check_done(void *arg, int code, const char *reason, const struct etcd_range_result *r)
{
    struct cluster *c = arg;
    struct etcd_history *h = &c->history;
    bool is_future = code == ERR_BADARG && strstr(reason, "future revision") != NULL;
    c->replica.is_pending = false;
    cluster_wake(c);
    if (code == ERR_NOTFOUND && !h->is_compacted) {
        h->is_compacted = true;
    } else if (!is_future && !etcd_succeeded(c, code, reason)) {
        retry_later(c, &c->replica.retry);
    } else if (is_future || !is_intact(h, r)) {
        h->is_lost = true;
        replica_resync(c, "etcd was replaced or restored");
    } else {
        h->needs_check = h->is_compacted = false;
    }
}

bool history_check(struct cluster *c)
{
    struct etcd_history *h = &c->history;
    char key[KEY_MAX];
    h->needs_check = h->needs_check && h->revision != 0 && !h->is_lost;
    if (!h->needs_check)
        return false;
    const struct etcd_range r = {
        .key = key, .key_len = key_name(c, "last", "", key), .revision = h->is_compacted ? 0 : h->revision};
    c->replica.is_pending = true;
    c->deps.etcd->vtable->range(c->deps.etcd, &r, CALL_MS, check_done, c);
    return true;
}
