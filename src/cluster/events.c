/* Applies etcd keys to the local replica, whether they come from the watch or from a resync.
 *
 * The events of one revision belong to one transaction. The event for the key `last` identifies the writer, and thus
 * which of this node's writes have committed. All other instance events reach the registry as remote changes. Events
 * for this process's node key update the write fence (session.c).
 *
 * Repeated revisions are skipped. An invalid value is logged and treated as an absent instance. Running out of memory
 * triggers a resync, and the outcome of in-flight writes is then unknown. */
#include "cluster/private.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/hash.h"

/* State shared by the events of one etcd revision. */
struct revision_context {
    int64_t revision;
    size_t position; /* Position of the next instance change within the transaction. */
    struct last_writer last;
    char actor[ACTOR_MAX];
};

/* ── instances ── */

static void track_key(struct cluster *c, struct key *k, struct node *owner, uint64_t until_ms,
                      const struct revision_context *x)
{
    key_put(c, k, owner, until_ms, x->revision);
    k->position = (uint8_t)(x->position < TXN_POSITIONS ? x->position : TXN_POSITIONS - 1);
}

/* Returns the owner to report to the registry, or NULL for this process. An instance under this node's name counts as
 * remote until this process holds the node key, because the previous process may still renew its lease. */
static struct owner *reported_owner(const struct cluster *c, struct key *k)
{
    k->is_inherited = k->owner == c->self && !c->session.had_key;
    return k->owner == c->self && !k->is_inherited ? NULL : &k->owner->owner;
}

/* Returns the actor of the transaction's write to `path`, or NULL. The lines have the order of the events. */
static const char *find_actor(struct revision_context *x, const char *path)
{
    size_t skip = strlen(path) + 1, left = x->last.actors_len;
    for (const char *at = x->last.actors, *end; left > 0 && (end = memchr(at, '\n', left)) != NULL; at = end + 1) {
        size_t len = (size_t)(end - at);
        left -= len + 1;
        if (len > skip && len - skip < ACTOR_MAX && at[skip - 1] == ' ' && memcmp(at, path, skip - 1) == 0) {
            x->last.actors = end + 1;
            x->last.actors_len = left;
            x->actor[len - skip] = '\0';
            return memcpy(x->actor, at + skip, len - skip);
        }
    }
    return NULL;
}

/* Reports a removed instance to the registry. A manual delete in etcd has no reason and counts as a deregistration. */
static int report_removed(struct cluster *c, const char *path, struct revision_context *x)
{
    const struct store_record removal = {.reason = x->last.reason != 0 ? x->last.reason : CHANGE_DEREGISTERED,
                                         .actor = find_actor(x, path)};
    return updates_add(c, path, &removal, x->revision, x->position++);
}

/* Handles an invalid value: tracks the key, but reports the instance to the registry as absent. */
static int instance_invalid(struct cluster *c, struct key *k, struct revision_context *x, const struct err *e)
{
    cluster_log(c, LOG_LEVEL_WARN, "invalid_etcd_value", k->path, e->text);
    track_key(c, k, NULL, 0, x);
    return report_removed(c, k->path, x);
}

static int instance_put(struct cluster *c, const char *path, const struct etcd_kv *kv, struct revision_context *x)
{
    struct record r;
    struct err e = {0};
    struct key *k = key_find_or_add(c, path);
    int rc = k != NULL ? record_read(&c->reader, path, kv->value, kv->value_len, &r, &e) : ERR_NOMEM;
    if (rc != 0)
        return rc == ERR_NOMEM ? rc : instance_invalid(c, k, x, &e);
    struct node *owner = r.spec != NULL ? node_find_or_add(c, r.owner) : NULL;
    if (owner == NULL && r.spec != NULL) {
        spec_unref(r.spec);
        return ERR_NOMEM;
    }
    track_key(c, k, owner, r.held_until_ms, x);
    k->binding = key_binding_of(c, r.spec, r.state);
    if (k->binding != KEY_MOVABLE && owner->owner.host[0] == '\0' && !r.spec->has_host) {
        char address[ADDRESS_TEXT_MAX]; /* The node may have left before this process started. */
        snprintf(owner->owner.host, sizeof(owner->owner.host), "%.45s", spec_target(r.spec, NULL, address));
    }
    k->is_imported = r.spec != NULL && spec_is_imported(r.spec);
    const struct store_record update = {
        .service = r.service,
        .id = r.id,
        .spec = r.spec,
        .state = r.state,
        .health_reason = r.health_reason,
        .is_draining = r.is_draining,
        .has_passed = r.has_passed,
        .hold_ms = r.held_until_ms > c->wall_ms ? r.held_until_ms - c->wall_ms : r.held_until_ms != 0,
        .owner = owner != NULL ? reported_owner(c, k) : NULL,
        .reason = x->last.reason,
        .actor = find_actor(x, path),
    };
    rc = updates_add(c, path, &update, x->revision, x->position++);
    spec_unref(r.spec);
    return rc;
}

/* Completes one of this node's own writes. The value needs no parsing, because the registry already has it. */
static int instance_committed(struct cluster *c, struct write *w, struct revision_context *x)
{
    struct key *k = w->value != NULL ? key_find_or_add(c, w->path) : NULL;
    bool has_memory = k != NULL || w->value == NULL;
    if (k != NULL) {
        bool was_remote = w->owner == c->self && k->owner != NULL && k->owner != c->self;
        c->counts.taken_over += was_remote && k->owner->mod != 0;
        c->counts.adopted += was_remote && k->owner->mod == 0;
        track_key(c, k, w->owner, w->until_ms, x);
        k->binding = w->binding;
    } else if (w->value == NULL) {
        key_free(c, key_find(c, w->path));
    }
    write_committed(c, w, x->revision, x->position++);
    return has_memory ? 0 : ERR_NOMEM;
}

/* Tracks a key with an invalid instance name. The registry never sees it, but the key count in audit.c includes it. */
static int track_invalid_key(struct cluster *c, const char *path, bool is_delete, const struct revision_context *x)
{
    struct key *k = is_delete ? key_find(c, path) : key_find_or_add(c, path);
    if (is_delete)
        key_free(c, k);
    else if (k != NULL)
        track_key(c, k, NULL, 0, x);
    return is_delete || k != NULL ? 0 : ERR_NOMEM;
}

static int instance_event(struct cluster *c, const char *path, const struct etcd_kv *kv, bool is_delete,
                          struct revision_context *x)
{
    struct write *w = x->last.batch != 0 ? write_find(c, path) : NULL;
    if (w != NULL && w->batch != NULL && w->batch->number == x->last.batch && w->item.update.ticket != 0)
        return instance_committed(c, w, x);
    if (!record_path_is_valid(path))
        return track_invalid_key(c, path, is_delete, x);
    if (!is_delete)
        return instance_put(c, path, kv, x);
    key_free(c, key_find(c, path));
    return report_removed(c, path, x);
}

/* ── all keys ── */

/* Returns the rest of `name` after `prefix`, or NULL if `name` does not start with `prefix`. */
static const char *skip_prefix(const char *name, const char *prefix)
{
    size_t len = strlen(prefix);
    return strncmp(name, prefix, len) == 0 ? name + len : NULL;
}

/* Copies the key without the cluster prefix to `out` as a string. Returns false if the key is too long or contains a
 * NUL, except below instances/: audit.c counts those keys, so they get a hash as a substitute name. */
static bool name_of(const struct cluster *c, const struct etcd_kv *kv, char out[KEY_MAX])
{
    static const char counted[] = "instances/";
    if (kv->key_len < c->prefix_len)
        return false;
    const char *name = kv->key + c->prefix_len;
    size_t len = kv->key_len - c->prefix_len;
    if (len < KEY_MAX && memchr(name, '\0', len) == NULL) {
        memcpy(out, name, len);
        out[len] = '\0';
        return true;
    }
    (void)snprintf(out, KEY_MAX, "%s%016" PRIx64, counted, hash_bytes(name, len, c->options.seed));
    return len >= strlen(counted) && memcmp(name, counted, strlen(counted)) == 0;
}

static int apply(struct cluster *c, const struct etcd_kv *kv, bool is_delete, struct revision_context *x)
{
    char name[KEY_MAX];
    const char *rest;
    if (!name_of(c, kv, name))
        return 0;
    if ((rest = skip_prefix(name, "instances/")) != NULL)
        return instance_event(c, rest, kv, is_delete, x);
    if ((rest = skip_prefix(name, "nodes/")) != NULL)
        return node_event(c, rest, kv, is_delete);
    if ((rest = skip_prefix(name, "kept/" KV_REACHED)) != NULL) {
        if (node_find(c, rest) != NULL)
            node_find(c, rest)->grace_from_ms = c->now_ms;
        return 0;
    }
    if ((rest = skip_prefix(name, "kept/")) != NULL)
        return cluster_kv_event(c, rest, kv, is_delete);
    if (strcmp(name, "leader") == 0)
        return leader_event(c, kv, is_delete);
    if (strcmp(name, "last") != 0)
        return 0;
    c->last = is_delete ? 0 : kv->mod_revision;
    if (!is_delete)
        history_record(c, kv);
    return 0;
}

/* ── resync ── */

/* The key has no owner and no revision, so the initial load replaces or removes it and no node adopts it. The registry
 * sees a remote owner, so it runs neither a lease nor checks. */
int cluster_preload(struct cluster *c, const struct store_record *saved, uint64_t snapshot_revision)
{
    char path[RECORD_PATH_MAX];
    if (saved->spec == NULL || service_name_check(saved->service, NULL) != 0 || instance_id_check(saved->id, NULL) != 0)
        return ERR_FORMAT;
    struct store_record update = *saved;
    update.owner = &c->self->owner;
    (void)record_path(saved->service, saved->id, path);
    struct key *k = key_find_or_add(c, path);
    if (k == NULL)
        return ERR_NOMEM;
    k->was_critical = saved->state == STATE_CRITICAL;
    c->snapshot_revision = snapshot_revision;
    return updates_add(c, path, &update, 0, 1);
}

bool cluster_may_preload(const struct cluster *c)
{
    return c->replica.generation == 0 && c->counts.error[0] != '\0';
}

int event_from_resync(struct cluster *c, const struct etcd_kv *kv)
{
    char name[KEY_MAX];
    struct revision_context x = {.revision = kv->mod_revision};
    const char *path = name_of(c, kv, name) ? skip_prefix(name, "instances/") : NULL;
    struct key *k = path != NULL ? key_find(c, path) : NULL;
    bool is_same = k != NULL && k->mod == kv->mod_revision;
    bool is_known = is_same && !(k->is_inherited && c->session.had_key);
    x.position =
        is_same ? k->position : 0; /* With a lower position, the registry would ignore the new owner as outdated. */
    if (!is_known) {
        int rc = apply(c, kv, false, &x);
        k = rc == 0 && path != NULL ? key_find(c, path) : NULL;
        c->counts.repaired += k != NULL && c->counts.resyncs > 0;
        if (rc != 0)
            return rc;
    }
    if (k != NULL)
        k->generation = c->replica.generation;
    return 0;
}

/* ── watch ── */

/* Parses the key `last` from the events of one revision. Returns false if the epoch (revision offset) has changed. */
static bool read_last(const struct cluster *c, const struct etcd_event *events, size_t n, struct last_writer *out)
{
    char name[KEY_MAX];
    uint64_t epoch = 0;
    for (size_t i = 0; i < n; i++) {
        if (events[i].is_delete || !name_of(c, &events[i].kv, name))
            continue;
        if (strcmp(name, "last") == 0)
            last_read(c, &events[i].kv, out);
        else if (strcmp(name, "epoch") == 0)
            epoch = epoch_offset(&events[i].kv);
        if (strcmp(name, "actors") == 0) { /* follows `last` */
            out->actors = events[i].kv.value;
            out->actors_len = events[i].kv.value_len;
        }
    }
    epoch = epoch != 0 ? epoch : out->epoch;
    return epoch == 0 || epoch == c->epoch.offset;
}

/* Applies the events of one revision. */
static int apply_all(struct cluster *c, const struct etcd_event *events, size_t n, const struct last_writer *last)
{
    struct revision_context x = {.revision = events[0].kv.mod_revision, .last = *last};
    int rc = 0;
    for (size_t i = 0; i < n && rc == 0; i++)
        rc = apply(c, &events[i].kv, events[i].is_delete, &x);
    if (rc == 0) {
        c->received = x.revision;
        batch_committed(c, last->batch);
    }
    return rc;
}

void events_received(void *arg, const struct etcd_header *header, const struct etcd_event *events, size_t n)
{
    struct cluster *c = arg;
    c->replica.activity_ms = c->now_ms;
    retry_reset(&c->replica.retry);
    if (header->cluster != c->epoch.cluster)
        replica_resync(c, "etcd was replaced");
    for (size_t i = 0, end; i < n && !c->replica.needs_resync; i = end) {
        struct last_writer last = {0};
        for (end = i + 1; end < n && events[end].kv.mod_revision == events[i].kv.mod_revision;)
            end++;
        if (events[i].kv.mod_revision <= c->received)
            continue;
        if (!read_last(c, events + i, end - i, &last))
            replica_resync(c, "the revision epoch changed");
        else if (apply_all(c, events + i, end - i, &last) != 0)
            replica_resync(c, "out of memory while applying an etcd event");
    }
    cluster_wake(c);
}
