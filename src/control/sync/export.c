/* Determines which keys the export of instances to etcd should contain.
 *
 * When an instance changes, its key in each format is queued and written at the end of the event loop iteration. A
 * process that becomes the writer scans the whole registry, one slice per iteration.
 *
 * Changed service options can affect many instances, so they trigger another scan. */
#include "control/sync/export_private.h"

#include <stdlib.h>
#include <string.h>

#include "base/hash.h"
#include "base/xalloc.h"
#include "model/registry/addresses.h"

#define SLICE 500 /* Maximum instances scanned per event loop iteration. */

/* ── keys ── */

void export_key_queue(struct export_key *k)
{
    k->is_written = false;
    fair_remove(k->share, &k->link);
    fair_push(k->share, &k->link);
}

void export_key_mark_synced(struct export *x, struct export_key *k)
{
    k->verified_ms = x->now_ms;
    fair_remove(k->share, &k->link);
    list_push(&x->synced, &k->link);
}

void export_key_free(struct export *x, struct export_key *k)
{
    map_remove(&x->keys, &k->node);
    fair_remove(k->share, &k->link);
    fair_put(&x->pending, k->share);
    spec_unref(k->spec);
    free(k);
}

static struct export_key *find_key(const struct export *x, const char *key, size_t len, uint64_t hash)
{
    MAP_FOR_EACH_HASH (struct export_key, k, &x->keys, node, hash)
        if (k->len == len && memcmp(k->key, key, len) == 0)
            return k;
    return NULL;
}

/* Takes over the reference to `share`. */
static struct export_key *create_key(struct export *x, struct fair_share *share, const char *key, size_t len,
                                     uint64_t hash)
{
    struct export_key *k = xcalloc(1, sizeof(*k) + len);
    k->share = share;
    k->len = (uint16_t)len;
    memcpy(k->key, key, len);
    list_init(&k->link);
    map_insert(&x->keys, &k->node, hash);
    return k;
}

/* ── instances ── */

/* Returns a reference to `spec`, or to a copy without an address that has left alone. `i` may be NULL. */
static struct instance_spec *served_spec_new(const struct instance *i, struct instance_spec *spec)
{
    char address[ADDRESS_TEXT_MAX];
    struct instance_spec *copy;
    bool has_omitted = i != NULL && !spec->has_host && syns_omitted(instance_shown_syns(i)) != 0;
    if (has_omitted && spec_with_address(spec, instance_served_target(i, address), &copy) == 0)
        return copy;
    return spec_ref(spec);
}

/* Sets the desired value of a key from the spec, the service's TTL (SkyDNS only), and the instance's weight and
 * priority including overrides. Keeps a reference to `spec`, and queues the key for writing if the value has
 * changed. */
static void set_value(const struct export *x, struct export_key *k, const struct service *service, const char *id,
                      struct instance_spec *spec)
{
    uint32_t ttl_s = 0;
    if (k->source->form == IMPORT_SKYDNS)
        ttl_s = service->policy.ttl_s;
    uint16_t weight = k->weight;
    uint16_t priority = k->priority;
    const struct instance *i = registry_instance(service, id);
    if (i != NULL) {
        weight = instance_weight(i);
        priority = instance_priority(i);
    }
    struct instance_spec *served = served_spec_new(i, spec);
    bool has_same_spec = k->spec != NULL && spec_equal_except_lease(k->spec, served);
    bool has_same_numbers = k->ttl_s == ttl_s && k->weight == weight && k->priority == priority;
    bool shows_text = x->shows_text && spec_meta(spec, EXPORT_META_TEXT) != NULL;
    bool has_same_text = k->shows_text == shows_text;

    spec_unref(k->spec);
    k->spec = served;
    k->ttl_s = ttl_s;
    k->weight = weight;
    k->priority = priority;
    k->shows_text = shows_text;
    if (!has_same_spec || !has_same_numbers || !has_same_text)
        export_key_queue(k);
}

/* Queues the deletion of a key, unless that was already requested. A key that was never sent to etcd (its lease is 0)
 * is freed instead. */
static void clear_value(struct export *x, struct export_key *k)
{
    if (k->lease == 0) {
        export_key_free(x, k);
    } else if (k->spec != NULL) {
        spec_unref(k->spec);
        k->spec = NULL;
        export_key_queue(k);
    }
}

/* Sets the desired state of an instance's key in one export target. A NULL `spec` deletes the key. Does nothing if the
 * target does not cover the service. */
static void update_key(struct export *x, const struct import_source *s, const struct service *service, const char *id,
                       struct instance_spec *spec)
{
    char key[EXPORT_KEY_MAX];
    size_t len = export_key(s, service, id, key);
    if (len == 0)
        return;

    uint64_t hash = hash_bytes(key, len, x->options.seed);
    struct export_key *k = find_key(x, key, len, hash);
    if (k == NULL) {
        if (spec == NULL)
            return;
        k = create_key(x, fair_get(&x->pending, spec_token(spec), service->name), key, len, hash);
        k->source = s;
    }
    if (k->source != s) /* If two targets yield the same key, the first one keeps it. */
        return;

    if (spec != NULL)
        set_value(x, k, service, id, spec);
    else
        clear_value(x, k);
}

/* Calls update_key for every export target. */
static void update_keys(struct export *x, const struct service *service, const char *id, struct instance_spec *spec)
{
    for (size_t i = 0; i < x->options.n_sources; i++)
        update_key(x, &x->sources[i], service, id, spec);
}

/* Makes the instance's keys exist if DNS serves it and it was not imported, and otherwise queues their deletion. */
static void sync_instance(struct export *x, const struct instance *i)
{
    bool is_exported = instance_is_served(i) && !i->service->is_hidden && !import_owns(x->registry, i);
    update_keys(x, i->service, i->spec->id, is_exported ? i->spec : NULL);
}

void export_show_text(struct export *x, bool shows_text)
{
    x->needs_walk |= x->is_writer && x->shows_text != shows_text;
    x->shows_text = shows_text;
}

void export_change(struct export *x, const struct registry_change *change)
{
    if (!x->is_writer)
        return;
    const struct instance *i = change->instance;
    const struct instance_spec *old = change->old_spec;
    const struct name_tally *tally = &change->service->tally;
    bool may_move_others = tally->n[GRADE_DOUBTFUL] + tally->n[GRADE_LAST_RESORT] > 0; /* The name chooses anew. */
    if (i == NULL || may_move_others)
        x->needs_walk = true;
    if (i == NULL)
        return;
    if (change->is_removed) {
        if (old != NULL)
            update_keys(x, change->service, old->id, NULL);
    } else if (i->spec != NULL) {
        sync_instance(x, i);
    }
}

/* ── full scan and lifecycle ── */

static void end_walk(struct export *x)
{
    if (x->is_walking)
        registry_walk_end(&x->walk);
    x->is_walking = false;
}

static void begin_walk(struct export *x)
{
    x->needs_walk = false;
    x->is_walking = true;
    registry_walk(x->registry, NULL, &x->walk);
}

/* Continues the scan of the registry for up to SLICE steps, if one is in progress, and updates each instance's keys. */
static void walk_slice(struct export *x)
{
    for (unsigned n = 0; n < SLICE && x->is_walking; n++) {
        const struct instance *i = registry_walk_instance(&x->walk);
        if (i != NULL) {
            sync_instance(x, i);
            continue;
        }
        const struct service *next = registry_walk_service(&x->walk);
        if (next == NULL)
            end_walk(x);
    }
}

/* Drops the local state. The keys stay in etcd until the next writer takes them over or the lease expires. */
static void reset_state(struct export *x)
{
    end_walk(x);
    x->needs_walk = false;
    x->lease = 0;
    x->old_lease = 0;
    x->lease_ms = 0;
    x->has_taken_over = false;
    memset(x->batch, 0, sizeof(x->batch));
    MAP_FOR_EACH_SAFE (struct export_key, key, &x->keys, node)
        export_key_free(x, key);
}

struct export *export_new(const struct export_options *o, const struct export_sink *sink, struct registry *registry,
                          struct etcd *etcd)
{
    struct export *x = xcalloc(1, sizeof(*x) + o->n_sources * sizeof(x->sources[0]));
    x->options = *o;
    memcpy(x->sources, o->sources, o->n_sources * sizeof(x->sources[0]));
    x->sink = *sink;
    x->registry = registry;
    x->etcd = etcd;
    list_init(&x->synced);
    fair_init(&x->pending, 0, o->seed);
    return x;
}

void export_free(struct export *x)
{
    if (x == NULL)
        return;
    reset_state(x);
    map_fini(&x->keys);
    fair_fini(&x->pending);
    buf_fini(&x->values);
    free(x);
}

void export_tick(struct export *x, bool is_writer, uint64_t now_ms)
{
    x->now_ms = now_ms;
    if (is_writer && !x->is_writer)
        x->needs_walk = true;
    else if (!is_writer && x->is_writer)
        reset_state(x);
    x->is_writer = is_writer;
    if (x->needs_walk && !x->is_walking) /* Restarts could keep a scan from ever ending. */
        begin_walk(x);
    walk_slice(x);
    if (is_writer)
        export_write_due(x);
}

uint64_t export_next_ms(const struct export *x)
{
    if (!x->is_writer)
        return UINT64_MAX;
    if (x->is_walking || x->needs_walk)
        return 0;
    return export_write_ms(x);
}

void export_counts(const struct export *x, struct export_counts *out)
{
    *out = x->counts;
    out->keys = x->keys.len;
    out->pending = fair_count(&x->pending);
}
