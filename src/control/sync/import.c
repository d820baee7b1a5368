/* Keeps one instance for each key that is imported from another program's data in etcd or from Consul's catalog.
 *
 * A value that is invalid or that the registry rejects is reported once, until the error changes. If two keys define
 * the same instance, the second is rejected. Rejected instances are retried one second after any instance is
 * removed. */
#include "control/sync/import_private.h"

#include <stdlib.h>
#include <string.h>

#include "base/hash.h"
#include "base/text/ascii.h"
#include "base/xalloc.h"

#define RETRY_MS 1000

/* ── error reporting ── */

/* Hashes an error message to suppress repeats. Omits the quoted value, which some programs change every second. The
 * result is never 0. */
static uint64_t hash_reason(const char *reason)
{
    const char *first_quote = strchr(reason, '"');
    if (first_quote == NULL)
        return hash_text(reason, 1) | 1;
    const char *last_quote = strrchr(reason, '"');
    uint64_t hash = hash_bytes(reason, (size_t)(first_quote - reason), 1);
    return hash_text(last_quote, hash) | 1;
}

void import_report(struct import *m, const char *key, const char *reason)
{
    m->counts.skipped++;
    m->sink.report(m->sink.arg, key, reason);
}

/* Reports a problem with the key, unless it is the same as the key's previous one. */
static void report_once(struct import_key *k, const char *reason)
{
    struct import *m = k->range->import;
    uint64_t hash = hash_reason(reason);
    if (hash != k->error_hash)
        import_report(m, k->key, reason);
    k->error_hash = hash;
}

/* ── instances ── */

static bool has_name(const struct import_instance *i, const char *service, const char *id)
{
    return label_equal(i->service, service) && label_equal(i->spec->id, id);
}

static uint64_t hash_name(const struct import *m, const char *service, const char *id)
{
    char folded_service[SERVICE_NAME_MAX + 1], folded_id[INSTANCE_ID_MAX + 1];
    uint64_t hash = hash_text(label_fold(service, folded_service), m->options.seed);
    return hash_text(label_fold(id, folded_id), hash);
}

/* Returns the key that currently defines the named instance, or NULL. */
static struct import_key *find_source_key(const struct import *m, const char *service, const char *id)
{
    MAP_FOR_EACH_HASH (struct import_key, key, &m->instances, by_name, hash_name(m, service, id))
        if (has_name(&key->instance, service, id))
            return key;
    return NULL;
}

const struct import_instance *import_find(const struct import *m, const char *service, const char *id)
{
    const struct import_key *k = find_source_key(m, service, id);
    return k != NULL ? &k->instance : NULL;
}

const struct import_instance *import_each(const struct import *m, const struct import_instance *after)
{
    const struct map_node *previous = NULL;
    if (after != NULL)
        previous = &CONTAINER_OF((uintptr_t)after, struct import_key, instance)->by_name;
    struct map_node *next = map_each(&m->instances, previous);
    if (next == NULL)
        return NULL;
    return &CONTAINER_OF(next, struct import_key, by_name)->instance;
}

bool import_is_same_endpoint(const struct instance_spec *a, const struct instance_spec *b)
{
    char address_a[ADDRESS_TEXT_MAX], address_b[ADDRESS_TEXT_MAX];
    return a->port == b->port && strcasecmp(spec_target(a, NULL, address_a), spec_target(b, NULL, address_b)) == 0;
}

static uint64_t hash_endpoint(const struct import *m, const char *service, const struct instance_spec *spec)
{
    char text[ADDRESS_TEXT_MAX];
    uint64_t hash = hash_text(label_fold(service, text), m->options.seed + spec->port);
    return hash_text(label_fold(spec_target(spec, NULL, text), text), hash);
}

const struct import_instance *import_each_at(const struct import *m, const char *service,
                                             const struct instance_spec *spec, const struct import_instance *after)
{
    MAP_FOR_EACH_HASH (struct import_key, k, &m->endpoints, by_endpoint, hash_endpoint(m, service, spec)) {
        const struct import_instance *i = &k->instance;
        if (after == NULL && label_equal(i->service, service) && import_is_same_endpoint(i->spec, spec))
            return i;
        if (i == after)
            after = NULL;
    }
    return NULL;
}

bool import_is_paused(const struct import *m)
{
    return m->sink.is_paused != NULL && m->sink.is_paused(m->sink.arg);
}

/* Schedules another attempt, in RETRY_MS, to add the instances that were rejected. */
static void retry_soon(struct import *m)
{
    m->retry_ms = m->now_ms + RETRY_MS;
    m->sink.wake(m->sink.arg);
}

/* Removes the key's instance from the sink, if it was added. A removal schedules a retry of the rejected instances. */
static void remove_instance(struct import_key *k)
{
    struct import *m = k->range->import;
    if (!k->is_added)
        return;
    m->sink.withdraw(m->sink.arg, &k->instance);
    map_remove(&m->instances, &k->by_name);
    map_remove(&m->endpoints, &k->by_endpoint);
    k->is_added = false;
    retry_soon(m); /* A rejected instance may have needed the name or the room. */
}

/* Adds the key's instance to the sink, or updates it if it was already added. A rejected instance is reported and
 * removed. */
static void add_instance(struct import_key *k)
{
    struct import *m = k->range->import;
    struct err e;
    const char *service = k->instance.service;
    const char *id = k->instance.spec->id;

    const struct import_key *source_key = find_source_key(m, service, id);
    int rc;
    if (source_key == NULL || source_key == k)
        rc = m->sink.add(m->sink.arg, &k->instance, k->key, &e);
    else
        rc = err_set(&e, ERR_BADARG, "instance \"%s\" of service \"%s\" is already imported from the key %.128s", id,
                     service, source_key->key);
    if (rc != 0) {
        report_once(k, e.text);
        remove_instance(k);
        return;
    }

    if (k->is_added)
        map_remove(&m->endpoints, &k->by_endpoint);
    else
        map_insert(&m->instances, &k->by_name, hash_name(m, service, id));
    map_insert(&m->endpoints, &k->by_endpoint, hash_endpoint(m, service, k->instance.spec));
    k->is_added = true;

    if (k->instance.warning != NULL)
        report_once(k, k->instance.warning);
    else
        k->error_hash = 0;
}

bool import_owns(const struct registry *r, const struct instance *i)
{
    const char *origin = registry_file(r, i);
    bool is_static_import = origin != NULL && ascii_has_prefix(origin, IMPORT_ORIGIN);
    return is_static_import || spec_is_imported(i->spec); /* The latter applies in a cluster. */
}

/* ── keys ── */

static struct import_key *find_key(const struct import_range *r, const struct etcd_kv *kv, uint64_t hash)
{
    MAP_FOR_EACH_HASH (struct import_key, k, &r->import->keys, node, hash)
        if (k->range == r && k->len == kv->key_len && memcmp(k->key, kv->key, k->len) == 0)
            return k;
    return NULL;
}

/* Starts to track an etcd key, without an instance. */
static struct import_key *make_key(struct import_range *r, const struct etcd_kv *kv, uint64_t hash)
{
    struct import_key *k = xcalloc(1, sizeof(*k) + kv->key_len + 1);
    k->range = r;
    k->len = (uint16_t)kv->key_len;
    memcpy(k->key, kv->key, kv->key_len);
    map_insert(&r->import->keys, &k->node, hash);
    r->n_keys++;
    return k;
}

static void free_key(struct import_key *k)
{
    map_remove(&k->range->import->keys, &k->node);
    k->range->n_keys--;
    spec_unref(k->instance.spec);
    free(k);
}

/* Gives the key a new instance and adds it to the sink, after withdrawing a previous one of another name. Takes over
 * the reference to its spec. */
static void replace_instance(struct import_key *k, const struct import_instance *parsed)
{
    if (k->is_added && !has_name(&k->instance, parsed->service, parsed->spec->id))
        remove_instance(k);
    spec_unref(k->instance.spec);
    k->instance = *parsed;
    add_instance(k);
}

/* Leaves the key without an instance. */
static void clear_instance(struct import_key *k)
{
    remove_instance(k);
    spec_unref(k->instance.spec);
    k->instance = (struct import_instance){.spec = NULL};
}

/* Applies the new value of a key. An invalid value is reported once and removes the key's instance. So does a key that
 * is not meant for import (ERR_NOTFOUND), but without a report. */
static void apply_value(struct import_key *k, const struct etcd_kv *kv, import_parse_fn *parse, const void *arg)
{
    struct import_instance parsed;
    struct err e;
    if (parse(arg, kv, &parsed, &e) == 0) {
        replace_instance(k, &parsed);
    } else {
        clear_instance(k);
        if (e.code != ERR_NOTFOUND)
            report_once(k, e.text);
    }
    k->mod_revision = kv->mod_revision;
}

/* A key that is too long is only reported. A known key whose revision has not changed is only marked as seen. */
void import_put(struct import_range *r, const struct etcd_kv *kv, import_parse_fn *parse, const void *arg)
{
    struct import *m = r->import;
    if (kv->key_len > IMPORT_KEY_MAX) {
        char start[IMPORT_KEY_MAX / 4] = "";
        memcpy(start, kv->key, sizeof(start) - 1);
        r->has_long_keys = true;
        import_report(m, start, "the key is too long");
        return;
    }
    uint64_t hash = hash_bytes(kv->key, kv->key_len, m->options.seed);
    struct import_key *k = find_key(r, kv, hash);
    if (k == NULL)
        k = make_key(r, kv, hash);
    k->generation = r->generation;
    if (k->mod_revision != kv->mod_revision)
        apply_value(k, kv, parse, arg);
}

static void delete_key(struct import_key *k)
{
    remove_instance(k);
    free_key(k);
}

void import_delete(struct import_range *r, const struct etcd_kv *kv)
{
    struct import_key *k = find_key(r, kv, hash_bytes(kv->key, kv->key_len, r->import->options.seed));
    if (k != NULL)
        delete_key(k);
}

void import_sweep(struct import_range *r)
{
    MAP_FOR_EACH_SAFE (struct import_key, k, &r->import->keys, node)
        if (k->range == r && k->generation != r->generation)
            delete_key(k);
}

/* ── lifecycle ── */

struct import *import_new(const struct import_options *o, const struct import_sink *sink, struct etcd *etcd)
{
    struct import *m = xcalloc(1, sizeof(*m) + o->n_sources * sizeof(m->ranges[0]));
    m->options = *o;
    m->sink = *sink;
    m->etcd = etcd;
    m->retry_ms = UINT64_MAX;
    for (size_t i = 0; i < o->n_sources; i++)
        m->ranges[i] = (struct import_range){.import = m, .source = o->sources[i]};
    return m;
}

void import_free(struct import *m)
{
    if (m == NULL)
        return;
    for (size_t i = 0; i < m->options.n_sources; i++)
        import_unwatch(&m->ranges[i]);
    MAP_FOR_EACH_SAFE (struct import_key, key, &m->keys, node)
        free_key(key);
    map_fini(&m->keys);
    map_fini(&m->instances);
    map_fini(&m->endpoints);
    free(m);
}

/* Tries again to add the valid instances that were rejected. */
static void retry_rejected(struct import *m)
{
    if (import_is_paused(m)) {
        retry_soon(m);
        return;
    }
    m->retry_ms = UINT64_MAX;
    MAP_FOR_EACH (struct import_key, k, &m->keys, node)
        if (k->instance.spec != NULL && !k->is_added)
            add_instance(k);
}

void import_tick(struct import *m, uint64_t now_ms)
{
    m->now_ms = now_ms;
    if (now_ms >= m->retry_ms)
        retry_rejected(m);
    for (size_t i = 0; i < m->options.n_sources; i++)
        import_sync(&m->ranges[i]);
}

uint64_t import_next_ms(const struct import *m)
{
    uint64_t next = m->retry_ms;
    for (size_t i = 0; i < m->options.n_sources; i++) {
        const struct import_range *r = &m->ranges[i];
        if (!r->is_pending && r->due_ms < next)
            next = r->due_ms;
    }
    return next;
}

void import_counts(const struct import *m, struct import_counts *out)
{
    *out = m->counts;
    out->keys = m->keys.len;
    out->instances = m->instances.len;
    out->is_complete = true;
    for (size_t i = 0; i < m->options.n_sources; i++)
        if (!m->ranges[i].was_synced)
            out->is_complete = false;
}
