/* Applies each changed etcd key to this cluster node's replica of the data, whether it comes from the watch or from a
 * full read.
 *
 * The events of one revision belong to one transaction. The event for the key `last` identifies the writer, and thus
 * which of this node's writes have committed. All other instance events reach the registry as remote changes. Events
 * for the node keys, their copies and the leader key go to the membership.
 *
 * Repeated revisions are skipped. An invalid value is logged and treated as an absent instance. */
#include "cluster/store/private.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/array.h"
#include "base/hash.h"
#include "base/minmax.h"
#include "base/text/ascii.h"
#include "base/text/cstr.h"
#include "model/registry/setting/value.h"

/* State shared by the events of one etcd revision. A resync knows only the revision and the position. */
struct transaction {
    int64_t revision;
    size_t position; /* Position of the next instance change. */
    struct last_writer last;
    const struct etcd_kv *epoch_key; /* Its write of the key `epoch`, or NULL. */
    const char *actors;              /* Unread part of the key `actors`; not NUL-terminated. */
    size_t actors_len;
    struct actor actor; /* Storage for the result of find_actor. */
};

/* ── instances and settings ── */

/* Records in the key table that the transaction has written the key, with its owner, revision and position. */
static void track_key(struct cluster_store *s, struct key *k, struct key_owner *owner, uint64_t until_ms,
                      const struct transaction *txn)
{
    key_put(s, k, owner, until_ms, txn->revision);
    k->position = (uint8_t)MIN(txn->position, TXN_POSITIONS - 1);
}

/* Returns the actor of the transaction's write to `path`, or NULL. The lines "PATH ACTOR" have the order of the events,
 * so the next search starts after the line that was found. */
static const struct actor *find_actor(struct transaction *txn, const char *path)
{
    size_t path_len = strlen(path);
    const char *line = txn->actors;
    size_t left = txn->actors_len;
    while (left > 0) {
        const char *end = memchr(line, '\n', left);
        if (end == NULL)
            return NULL;
        size_t len = (size_t)(end - line);
        left -= len + 1;

        bool is_for_path = len > path_len + 1 && memcmp(line, path, path_len) == 0 && line[path_len] == ' ';
        if (is_for_path && len - path_len - 1 < ACTOR_TEXT_MAX) {
            char text[ACTOR_TEXT_MAX] = "";
            memcpy(text, line + path_len + 1, len - path_len - 1);
            txn->actor = actor_parse(text);
            txn->actors = end + 1;
            txn->actors_len = left;
            return &txn->actor;
        }
        line = end + 1;
    }
    return NULL;
}

/* Queues the change of an instance for the registry, with its actor, at the next position of the transaction. */
static void queue_change(struct cluster_store *s, const char *path, struct store_record *r, struct transaction *txn)
{
    r->actor = find_actor(txn, path);
    updates_add(s, path, r, txn->revision, txn->position);
    txn->position++;
}

/* Queues the removal of an instance or a setting for the registry, with the transaction's reason. A manual delete in
 * etcd has no reason and counts as a deregistration. */
static void queue_removal(struct cluster_store *s, const char *path, struct transaction *txn)
{
    struct store_record removal = {.reason = CHANGE_DEREGISTERED};
    if (txn->last.reason != 0)
        removal.reason = (uint8_t)txn->last.reason;
    queue_change(s, path, &removal, txn);
}

/* Tracks a re-registration block and queues it for the registry. One that has expired but is still stored is reported
 * with 1 ms left. */
static void apply_block(struct cluster_store *s, struct key *k, const struct record *r, struct transaction *txn)
{
    struct store_record block = {.service = r->service, .id = r->id, .hold_ms = 1, .reason = (uint8_t)txn->last.reason};
    block.drains = r->drains;
    if (r->blocked_until_ms > s->ctx->wall_ms)
        block.hold_ms = r->blocked_until_ms - s->ctx->wall_ms;
    track_key(s, k, NULL, r->blocked_until_ms, txn);
    queue_change(s, k->path, &block, txn);
}

/* Tracks an instance and queues it for the registry. Another process has written it, or this one with a write that it
 * has abandoned. */
static void apply_instance(struct cluster_store *s, struct key *k, const struct record *r, struct transaction *txn)
{
    struct key_owner *owner = key_owner_find_or_add(s, r->owner);
    track_key(s, k, owner, 0, txn);
    k->binding = key_binding_of(s, r->spec, verdict_of(r->state, r->finding));
    k->is_imported = spec_is_imported(r->spec);
    if (k->binding != KEY_MOVABLE && !r->spec->has_host) {
        char address[ADDRESS_TEXT_MAX]; /* The node may have left before this process started. */
        node_assume_host(owner->node, spec_target(r->spec, NULL, address));
    }

    struct store_record instance = {
        .service = r->service,
        .id = r->id,
        .spec = r->spec,
        .state = r->state,
        .finding = r->finding,
        .evidence = r->evidence,
        .health_reason = r->health_reason,
        .drains = r->drains,
        .drain_note = r->drain_note,
        .has_passed = r->has_passed,
        .reason = (uint8_t)txn->last.reason,
    };
    /* An instance under this node's name counts as remote until this process holds the node key, because the previous
     * process may still renew its lease. */
    k->is_inherited = owner == s->keys.self && !session_status(s->membership)->had_key;
    if (owner != s->keys.self || k->is_inherited)
        instance.remote_owner = &owner->node->info;
    queue_change(s, k->path, &instance, txn);
}

/* Applies a new value of an instance key: an instance or a re-registration block. An invalid value is logged and
 * reported to the registry as a removal, but its key stays tracked. */
static void apply_value(struct cluster_store *s, const char *path, const struct etcd_kv *kv, struct transaction *txn)
{
    struct record r;
    struct err e = {0};
    struct key *k = key_find_or_add(s, path);
    if (record_read(&s->reader, path, kv->value, kv->value_len, &r, &e) != 0) {
        context_log(s->ctx, LOG_LEVEL_WARN, "invalid_etcd_value", path, e.text);
        track_key(s, k, NULL, 0, txn);
        queue_removal(s, path, txn);
    } else if (r.spec == NULL) {
        apply_block(s, k, &r, txn);
    } else {
        apply_instance(s, k, &r, txn);
        spec_unref(r.spec);
    }
}

/* Tracks a setting's key and queues its new value for the registry. An invalid value is logged and reported as a
 * removal. */
static void apply_setting(struct cluster_store *s, const char *path, const struct etcd_kv *kv, struct transaction *txn)
{
    struct key *k = key_find_or_add(s, path);
    track_key(s, k, NULL, 0, txn);
    struct registry_setting setting;
    setting_path_parse(path, &setting); /* The caller has validated the path. */
    setting.value = kv->value_len > 0 ? kv->value : "";
    setting.len = kv->value_len;
    union setting_value value;
    struct err e = {0};
    if (setting_decode(&setting, &value, &e) != 0) {
        settings_track_value(s, k, NULL, 0);
        context_log(s->ctx, LOG_LEVEL_WARN, "invalid_etcd_value", path, e.text);
        queue_removal(s, path, txn);
        return;
    }
    settings_track_value(s, k, setting.value, setting.len);
    queue_change(s, path, &(struct store_record){.setting = &setting}, txn);
}

/* Updates the key table after one of this node's own writes, and counts an instance that it has taken over from a live
 * node or adopted from a dead one. */
static void track_own_write(struct cluster_store *s, const struct write *w, const struct transaction *txn)
{
    if (w->value == NULL) {
        key_free(s, key_find(s, w->path));
        return;
    }
    struct key *k = key_find_or_add(s, w->path);
    bool was_remote = k->owner != NULL && k->owner != s->keys.self;
    if (was_remote && w->owner == s->keys.self) {
        if (node_has_session(k->owner->node))
            s->counts.taken_over++;
        else
            s->counts.adopted++;
    }
    track_key(s, k, w->owner, w->until_ms, txn);
    k->binding = w->binding;
    if (path_is_setting(w->path))
        settings_track_value(s, k, w->value, w->value_len);
}

/* Returns this node's pending write to `path` if it was sent in this transaction and the registry waits for its result
 * (it has a ticket). Otherwise returns NULL. */
static struct write *find_own_write(const struct cluster_store *s, const char *path, const struct transaction *txn)
{
    struct write *w = write_find(s, path);
    if (w == NULL || w->batch == NULL)
        return NULL;
    if (w->batch->number != txn->last.batch || w->item.update.ticket == 0)
        return NULL;
    return w;
}

/* Queues the removal of a deleted key for the registry, if its path is valid, and forgets the key. */
static void apply_delete(struct cluster_store *s, const char *path, struct transaction *txn)
{
    if (key_path_is_valid(path))
        queue_removal(s, path, txn);
    key_free(s, key_find(s, path));
}

/* Applies a change of the instance or setting at `path`. If it is a pending write of this node, completes that write;
 * otherwise queues the change for the registry. */
static void event_for_path(struct cluster_store *s, const char *path, const struct etcd_kv *kv, bool is_delete,
                           struct transaction *txn)
{
    struct write *w = find_own_write(s, path, txn);
    if (w != NULL) { /* The value needs no parsing, because the registry already has it. */
        track_own_write(s, w, txn);
        write_committed(s, w, txn->revision, txn->position);
        txn->position++;
    } else if (is_delete) {
        apply_delete(s, path, txn);
    } else if (!key_path_is_valid(path)) { /* The registry never sees it, but the key count in audit.c includes it. */
        track_key(s, key_find_or_add(s, path), NULL, 0, txn);
    } else if (path_is_setting(path)) {
        apply_setting(s, path, kv, txn);
    } else {
        apply_value(s, path, kv, txn);
    }
}

/* ── other keys ── */

void event_for_node(struct cluster_store *s, const char *name, const struct etcd_kv *kv, bool is_delete)
{
    if (!node_name_is_valid(name))
        return;
    if (is_delete && key_owner_find(s, name) == NULL)
        return;
    struct key_owner *owner = key_owner_find_or_add(s, name);
    owner->generation = s->replica.generation;
    s->audit.has_node_changed = true;
    node_event(owner->node, kv, is_delete);
    cluster_kv_recall_digest(s, owner->node);
    if (!node_has_session(owner->node))
        owner->scan_ms = s->ctx->now_ms;
    if (owner == s->keys.self)
        writes_requeue_in_flight(s);
}

static void event_for_copy(struct cluster_store *s, const char *name, const struct etcd_kv *kv, bool is_delete)
{
    if (!node_name_is_valid(name))
        return;
    copy_event(s->membership, name, kv, is_delete);
}

/* Applies a change of the key `leader`. Restarts the compaction interval, and drops unsaved leader-only values if
 * another node leads. */
static void event_for_leader(struct cluster_store *s, const struct etcd_kv *kv, bool is_delete)
{
    leader_event(s->membership, kv, is_delete);
    s->cleanup.compact_to = 0;
    cluster_kv_drop_if_other_leads(s);
}

/* Records a change of the key `last`, which every transaction of instances or settings writes. Its revision serves the
 * freshness check, and its value the detection of an etcd restore. */
static void event_for_last(struct cluster_store *s, const struct etcd_kv *kv, bool is_delete)
{
    if (is_delete) {
        s->replica.last_write = 0;
        return;
    }
    s->replica.last_write = kv->mod_revision;
    history_record(s, kv);
}

/* A peer has recorded in etcd that the node `name` replies although it has no session. Restarts its grace period. */
static void event_for_reached(struct cluster_store *s, const char *name)
{
    struct node *n = node_find(s->membership, name);
    if (n != NULL)
        node_restart_grace(n);
}

/* Copies the key without the cluster prefix to `out` as a string. A key is unusable if it is too long, contains a NUL
 * or starts with "instances//". Below instances/ or settings/, where the audit counts all keys, an unusable key is
 * named by its directory and a hash. Any other gets the name "". */
static void name_of(const struct cluster_store *s, const struct etcd_kv *kv, char out[KEY_MAX])
{
    static const char *const counted[] = {KEY_INSTANCES, KEY_SETTINGS "/"};
    out[0] = '\0';
    if (kv->key_len < s->ctx->prefix_len)
        return;
    const char *name = kv->key + s->ctx->prefix_len;
    size_t len = kv->key_len - s->ctx->prefix_len;
    if (len < KEY_MAX && memchr(name, '\0', len) == NULL) {
        cstr_from_bytes(out, name, len);
        if (!ascii_has_prefix(out, KEY_INSTANCES "/"))
            return;
    }
    for (size_t i = 0; i < ARRAY_LEN(counted); i++)
        if (len >= strlen(counted[i]) && ascii_has_prefix(name, counted[i]))
            snprintf(out, KEY_MAX, "%s%016" PRIx64, counted[i], hash_bytes(name, len, s->ctx->options.seed));
}

/* Returns the path within a key name: "web/a" for "instances/web/a", and "/KIND/KEY", with its leading slash, for
 * "settings/KIND/KEY". Returns NULL for any other name. */
static const char *path_of(const char *name)
{
    if (ascii_has_prefix(name, KEY_INSTANCES))
        return name + strlen(KEY_INSTANCES);
    if (ascii_has_prefix(name, KEY_SETTINGS "/"))
        return name + strlen(KEY_SETTINGS);
    return NULL;
}

bool event_is_missing(const struct cluster_store *s, const struct etcd_kv *kv)
{
    char name[KEY_MAX];
    name_of(s, kv, name);
    const char *path = path_of(name);
    if (path == NULL)
        return false;
    const struct key *k = key_find(s, path);
    if (k == NULL)
        return !s->audit.has_deletes;
    return k->revision < kv->mod_revision;
}

/* Applies a change of any key. */
static void apply(struct cluster_store *s, const struct etcd_kv *kv, bool is_delete, struct transaction *txn)
{
    char name[KEY_MAX];
    name_of(s, kv, name);
    const char *path = path_of(name);
    if (path != NULL)
        event_for_path(s, path, kv, is_delete, txn);
    else if (ascii_has_prefix(name, KEY_NODES))
        event_for_node(s, name + strlen(KEY_NODES), kv, is_delete);
    else if (ascii_has_prefix(name, KEY_NODE_COPIES))
        event_for_copy(s, name + strlen(KEY_NODE_COPIES), kv, is_delete);
    else if (ascii_has_prefix(name, KEY_STATE KV_REACHED))
        event_for_reached(s, name + strlen(KEY_STATE KV_REACHED));
    else if (ascii_has_prefix(name, KEY_STATE))
        cluster_kv_event(s, name + strlen(KEY_STATE), kv, is_delete);
    else if (strcmp(name, KEY_LEADER) == 0)
        event_for_leader(s, kv, is_delete);
    else if (strcmp(name, KEY_LAST) == 0)
        event_for_last(s, kv, is_delete);
    else if (ascii_has_prefix(name, KEY_BARRIERS))
        barriers_event(&s->barriers, name + strlen(KEY_BARRIERS), kv, is_delete);
}

/* ── resync ── */

/* Applies an instance or setting key that a resync has read, unless the registry has it with the right owner. Marks the
 * key as found by this resync. */
static void resync_path(struct cluster_store *s, const char *path, const struct etcd_kv *kv)
{
    struct transaction txn = {.revision = kv->mod_revision};
    struct key *k = key_find(s, path);
    if (k != NULL && k->revision == kv->mod_revision) {
        bool has_become_own = k->is_inherited && session_status(s->membership)->had_key;
        if (!has_become_own) {
            k->generation = s->replica.generation;
            return;
        }
        txn.position = k->position; /* With a lower position, the registry would ignore the new owner as outdated. */
    }
    event_for_path(s, path, kv, false, &txn);
    key_find(s, path)->generation = s->replica.generation;
    if (s->counts.resyncs > 0)
        s->counts.repaired++;
}

void event_from_resync(struct cluster_store *s, const struct etcd_kv *kv)
{
    char name[KEY_MAX];
    name_of(s, kv, name);
    const char *path = path_of(name);
    if (path != NULL)
        resync_path(s, path, kv);
    else
        apply(s, kv, false, &(struct transaction){.revision = kv->mod_revision});
}

/* ── watch ── */

/* Fills in what the keys `last`, `actors` and `epoch` say about the events of one revision. */
static void describe_transaction(const struct cluster_store *s, const struct etcd_event *events, size_t n,
                                 struct transaction *txn)
{
    char name[KEY_MAX];
    for (size_t i = 0; i < n; i++) {
        const struct etcd_kv *kv = &events[i].kv;
        if (events[i].is_delete)
            continue;
        name_of(s, kv, name);
        if (strcmp(name, KEY_LAST) == 0) {
            txn->last = last_writer_parse(s, kv);
        } else if (strcmp(name, KEY_EPOCH) == 0) {
            txn->epoch_key = kv;
        } else if (strcmp(name, KEY_ACTORS) == 0) {
            txn->actors = kv->value;
            txn->actors_len = kv->value_len;
        }
    }
}

/* Returns true if the transaction changes the offset of public revisions, or if its writer used another one. */
static bool is_of_other_epoch(const struct cluster_store *s, const struct transaction *txn)
{
    if (txn->epoch_key != NULL)
        return epoch_parse(txn->epoch_key).offset != s->epoch.offset;
    return txn->last.epoch != 0 && txn->last.epoch != s->epoch.offset;
}

/* Applies the events of one revision, unless they were already received, and resolves this node's batch if it wrote
 * them. An unknown format or another epoch triggers a resync instead. */
static void apply_transaction(struct cluster_store *s, const struct etcd_event *events, size_t n)
{
    struct transaction txn = {.revision = events[0].kv.mod_revision};
    if (txn.revision <= s->replica.received)
        return;
    describe_transaction(s, events, n, &txn);
    if (txn.epoch_key != NULL && !format_verify(s, txn.epoch_key))
        return;
    if (is_of_other_epoch(s, &txn)) {
        replica_resync(s, "the revision epoch changed");
        return;
    }

    for (size_t i = 0; i < n; i++) {
        cleanup_count_event(s, &events[i].kv);
        apply(s, &events[i].kv, events[i].is_delete, &txn);
    }
    s->replica.received = txn.revision;
    bool has_all_events = batch_committed(s, txn.last.batch);
    if (!has_all_events)
        replica_resync(s, "etcd reported a write conflict, but the watch did not deliver the conflicting change");
}

void events_received(void *arg, const struct etcd_header *header, const struct etcd_event *events, size_t n)
{
    struct cluster_store *s = arg;
    s->replica.activity_ms = s->ctx->now_ms;
    retry_reset(&s->replica.retry);
    if (header->cluster != s->epoch.cluster)
        replica_resync(s, "etcd was replaced");
    size_t first = 0;
    while (first < n && !s->replica.needs_resync) {
        size_t end = first + 1;
        while (end < n && events[end].kv.mod_revision == events[first].kv.mod_revision)
            end++;
        apply_transaction(s, events + first, end - first);
        first = end;
    }
    context_wake(s->ctx);
}
