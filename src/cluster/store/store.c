/* Creates and runs a cluster node's store, connects it to the registry, and reports its status. private.h describes the
 * other files. */
#include "cluster/store/private.h"

#include <stdlib.h>

#include "base/minmax.h"
#include "base/text/cstr.h"
#include "base/xalloc.h"
#include "cluster/membership/messages.h"

/* ── lifecycle ── */

struct cluster_store *cluster_store_new(struct cluster_context *ctx, struct membership *m,
                                        cluster_store_failure_fn *on_saved_failure, void *arg)
{
    struct cluster_store *s = xcalloc(1, sizeof(*s));
    s->interface.vtable = &store_cluster;
    s->ctx = ctx;
    s->membership = m;
    s->on_saved_failure = on_saved_failure;
    s->failure_arg = arg;
    s->replica.needs_resync = true;

    list_init(&s->proxied);
    list_init(&s->feed.clients);
    buf_init(&s->feed.response, FEED_RESPONSE_MAX);
    updates_init(&s->updates);
    freshness_init(s);
    writes_init(&s->writes);
    kv_init(&s->kv.stored);
    kv_init(&s->kv.sending);
    kv_init(&s->kv.unsaved);
    fair_init(&s->proxy_slots, ctx->options.max_proxied, context_hash(ctx, "proxy slots"));
    keys_init(s);
    return s;
}

void cluster_store_free(struct cluster_store *s)
{
    replica_end_watch(s);
    feed_server_free(s);
    buf_fini(&s->feed.response);
    updates_free(&s->updates);
    writes_free(&s->writes);
    items_free(&s->proxied);
    fair_fini(&s->proxy_slots);
    freshness_free(s);
    keys_free(s);
    cluster_kv_free(s);
    record_reader_fini(&s->reader);
    buf_fini(&s->value);
    free(s);
}

void cluster_store_begin(struct cluster_store *s)
{
    writes_expire(s);
    feed_begin(s);
    replica_begin(s);
    freshness_begin(s);
    feed_server_begin(s);
}

void cluster_store_reread_blocks(struct cluster_store *s)
{
    LIST_FOR_EACH (struct key, k, &s->keys.unowned, link)
        key_invalidate(k);
    if (!list_is_empty(&s->keys.unowned))
        replica_resync(s, "the wall clock was corrected");
}

bool cluster_store_receive(struct cluster_store *s, const struct node *from, const struct proxy_request *q)
{
    if (q->kind == PEER_FEED)
        feed_receive(s, from, q);
    else if (q->kind == PEER_FIND_FEEDER || q->kind == PEER_WATCH || q->kind == PEER_RANGE)
        feed_serve(s, from, q);
    else
        return false;
    return true;
}

void cluster_store_run_tasks(struct cluster_store *s)
{
    if (!cluster_store_knows_format(s))
        return;
    adopt_begin(s);
    cleanup_begin(s);
    forget_begin(s);
    audit_begin(s);
    cluster_kv_begin(s);
}

void cluster_store_cancel_backoffs(struct cluster_store *s)
{
    retry_reset(&s->replica.retry);
}

/* ── the local snapshot ── */

bool cluster_store_may_preload(const struct cluster_store *s)
{
    return s->replica.generation == 0 && context_is_etcd_failing(s->ctx);
}

bool cluster_store_has_preloaded(const struct cluster_store *s)
{
    return s->snapshot_revision != 0;
}

/* The key has no owner and no revision, so the initial load replaces or removes it and no node adopts it. The registry
 * sees a remote owner, so it runs no lease, and checks only as a stand-in. */
int cluster_store_preload(struct cluster_store *s, const struct store_record *saved, uint64_t snapshot_revision)
{
    char path[RECORD_PATH_MAX];
    if (saved->setting != NULL)
        return settings_preload(s, saved);
    if (saved->spec == NULL || stored_service_name_check(saved->service, NULL) != 0 ||
        instance_id_check(saved->id, NULL) != 0)
        return ERR_FORMAT;
    record_path(saved->service, saved->id, path);
    struct key *k = key_find_or_add(s, path);
    k->was_critical = saved->state == STATE_CRITICAL;
    k->binding = key_binding_of(s, saved->spec, record_verdict(saved));
    s->snapshot_revision = snapshot_revision;
    struct store_record update = *saved;
    update.remote_owner = &s->keys.self->node->info;
    updates_add(s, path, &update, 0, PRELOADED_REVISION);
    return 0;
}

/* The initial load ends the assumed session of every key owner whose key it does not find. */
int cluster_store_preload_node(struct cluster_store *s, const char *name, const char *address, const char *token,
                               const char *ns_offer)
{
    if (!node_name_is_valid(name))
        return ERR_FORMAT;
    node_assume_key(key_owner_find_or_add(s, name)->node, address, token, ns_offer);
    return 0;
}

/* ── store interface ── */

struct store *cluster_store_interface(struct cluster_store *s)
{
    return &s->interface;
}

/* Implements store_vtable.submit. Returns 0 if the operation is accepted or ignored. A removal after failed checks
 * (CHANGE_REMOVED) gets ERR_UNAVAILABLE unless this node is known to reach its peers. */
static int submit(struct store *interface, const struct store_op *op)
{
    struct cluster_store *s = CONTAINER_OF(interface, struct cluster_store, interface);
    switch (op->kind) {
    case STORE_PUT:
    case STORE_STATE:
    case STORE_DELETE:
        /* To an isolated node, all instances look dead. */
        if (op->reason == CHANGE_REMOVED && !membership_confirm_contact(s->membership))
            return ERR_UNAVAILABLE;
        writes_submit(s, op);
        break;
    case STORE_PROXY:
        proxy_submit(s, op);
        break;
    case STORE_SYNC:
        if (op->is_deregistration)
            writes_submit_barrier(s, op);
        else
            freshness_sync(s, op);
        break;
    case STORE_SETTING:
        writes_submit_setting(s, op);
        break;
    case STORE_HEALTH:
        break; /* The health of static (file-defined) instances is not shared with other nodes. */
    }
    return 0;
}

/* Implements store_vtable.poll. Returns at most one update, which is valid until the next call. A change between paused
 * and resumed goes first. If no update is left, sends the queued writes to etcd and returns 0. */
static size_t poll_updates(struct store *interface, struct store_update *out, size_t cap)
{
    struct cluster_store *s = CONTAINER_OF(interface, struct cluster_store, interface);
    struct freshness *f = &s->freshness;
    if (cap == 0)
        return 0;

    bool was_delivering = s->updates.delivering != NULL;
    if (was_delivering)
        updates_finish_delivery(s);

    freshness_update(s);
    if (f->is_paused != f->is_pause_reported) {
        f->is_pause_reported = f->is_paused;
        *out = (struct store_update){.kind = f->is_paused ? UPDATE_PAUSED : UPDATE_RESUMED};
        return 1;
    }

    const struct item *i = updates_begin_delivery(s);
    if (i != NULL) {
        *out = i->update;
        return 1;
    }

    if (was_delivering && !replica_is_watching(s))
        context_wake(s->ctx); /* The resync reads its next page only when the queue is empty. */
    writes_send(s);
    return 0;
}

/* Returns the public revision of the latest event, or 0 before the initial load. */
static uint64_t received_revision(const struct store *interface)
{
    const struct cluster_store *s = CONTAINER_OF((uintptr_t)interface, struct cluster_store, interface);
    return epoch_public_revision(s, s->replica.received, 0);
}

/* Returns the offset at which the public revisions of the current epoch start, or 0 before the initial load. */
static uint64_t first_revision(const struct store *interface)
{
    const struct cluster_store *s = CONTAINER_OF((uintptr_t)interface, struct cluster_store, interface);
    return s->epoch.offset;
}

static void store_status(struct store *interface, struct store_status *out)
{
    const struct cluster_store *s = CONTAINER_OF(interface, struct cluster_store, interface);
    *out = (struct store_status){.registry_id = s->epoch.offset, /* Changes when etcd is replaced or restored. */
                                 .writes = s->counts.writes,
                                 .commits = s->counts.transactions,
                                 .waiting = s->writes.by_path.len};
    CSTR_COPY(out->error, s->ctx->etcd_error);
}

const struct store_vtable store_cluster = {
    .name = "etcd",
    .is_durable = true,
    .is_shared = true,
    .revision = received_revision,
    .first_revision = first_revision,
    .submit = submit,
    .poll = poll_updates,
    .status = store_status,
    .kv_put = cluster_kv_put,
    .kv_load = cluster_kv_load,
};

/* ── status ── */

struct replica_progress cluster_store_progress(const struct cluster_store *s)
{
    return (struct replica_progress){.age_ms = cluster_store_age_ms(s),
                                     .is_ready = s->freshness.is_ready,
                                     .is_paused = s->freshness.is_paused,
                                     .is_delivered = updates_delivered(s) == s->replica.received,
                                     .lacks_etcd = feed_is_needed(s),
                                     .feeder = s->feed.peer,
                                     .revision = received_revision(&s->interface)};
}

void cluster_store_status(const struct cluster_store *s, struct cluster_status *out)
{
    out->is_fresh = !s->freshness.is_paused;
    out->is_recovering = !replica_is_watching(s) || s->keys.n_lost > 0;
    out->age_ms = cluster_store_age_ms(s);
    out->applied_revision = 0;
    if (!s->replica.needs_resync)
        out->applied_revision = epoch_public_revision(s, updates_delivered(s), TXN_POSITIONS - 1);
    out->etcd_revision = MAX(s->freshness.etcd_revision, s->replica.received);
    out->lag = MAX(s->freshness.last_write - s->replica.received, 0);
    if (s->feed.peer != NULL && s->feed.has_delivered)
        out->feeder = s->feed.peer->name;
    out->counts = s->counts;
    if (leader_node(s->membership) == membership_self(s->membership))
        strcpy(out->compaction_error, s->compaction_error);
}
