/* Abandons the etcd watch, or this node's whole replica of etcd, after a fault. Any file that finds one calls these
 * functions, and replica.c then starts over. */
#include "cluster/store/private.h"

void cluster_store_pause(struct cluster_store *s)
{
    s->freshness.is_paused = true;
}

void replica_end_watch(struct cluster_store *s)
{
    struct etcd_watcher *watcher = s->replica.watcher;
    s->replica.watcher = NULL;
    s->history.needs_check = true;
    if (watcher != NULL)
        s->ctx->deps.etcd->vtable->cancel(watcher);
}

void replica_resync(struct cluster_store *s, const char *reason)
{
    if (s->replica.needs_resync)
        return;
    context_log(s->ctx, LOG_LEVEL_WARN, "resync_started", "etcd", reason);
    s->replica.needs_resync = true;
    cluster_store_pause(s);
    replica_end_watch(s);
    writes_mark_unknown(s);
    context_wake(s->ctx);
}
