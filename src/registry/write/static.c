/* Static instances, which are defined by files.
 *
 * Few entries have a static definition, so definitions are in a separate map. Updates are level-triggered: while
 * `is_static_dirty` is set, each reconciliation tries to make the entry match its definition, or to remove it if there
 * is none. Static instances are not stored, so this normally completes at once. If memory runs out, it is retried.
 *
 * A file takes precedence over a client's registration or HOLD of the same ID. The stored row is deleted first, with a
 * retry every second, and only then does the instance become static. A restart therefore never finds both. */
#include "registry/write/static.h"

#include <stdlib.h>
#include <string.h>

#include "base/hash.h"
#include "registry/emit.h"
#include "registry/entry.h"
#include "registry/lease/session.h"
#include "registry/private.h"
#include "registry/write/commit.h"
#include "registry/write/op.h"

/* The definition of a static instance, and the file that it comes from. */
struct static_def {
    struct map_node node; /* In registry->static_defs, keyed by entry. */
    struct entry *entry;
    struct instance_spec *spec; /* Holds a reference. */
    char file[];
};

static uint64_t static_def_hash(const struct registry *r, const struct entry *e)
{
    return hash_mix((uint64_t)(uintptr_t)e ^ r->key, UINT64_C(0x9e3779b97f4a7c15));
}

/* Returns the entry's static definition, or NULL if no file defines it. */
static struct static_def *find(const struct registry *r, const struct entry *e)
{
    if (!e->is_static && !e->is_static_dirty)
        return NULL;
    MAP_FOR_EACH_HASH (struct static_def, placement, &r->static_defs, node, static_def_hash(r, e))
        if (placement->entry == e)
            return placement;
    return NULL;
}

static void static_def_free(struct static_def *p)
{
    spec_unref(p->spec);
    free(p);
}

static void static_def_remove(struct registry *r, struct static_def *p)
{
    map_remove(&r->static_defs, &p->node);
    static_def_free(p);
}

void static_defs_free(struct registry *r)
{
    if (r->static_defs.buckets == NULL) /* The map was never initialized. */
        return;
    MAP_FOR_EACH_SAFE (struct static_def, placement, &r->static_defs, node)
        static_def_free(placement);
    map_fini(&r->static_defs);
}

const char *registry_file(const struct registry *r, const struct instance *i)
{
    const struct entry *e = entry_of((struct instance *)(uintptr_t)i);
    /* A pending write means that a client registered the ID while the file was temporarily missing. */
    bool is_installed = e->is_static && e->pending == NULL;
    const struct static_def *p = is_installed ? find(r, e) : NULL;
    return p != NULL ? p->file : NULL;
}

bool static_reject_write(struct registry *r, const struct op *op, struct effects *out)
{
    const struct static_def *p = find(r, op->entry);
    if (p == NULL)
        return false;
    reply_error(r, out, op->request, r->is_changing_static ? ERR_UNAVAILABLE : ERR_BADARG,
                "instance \"%s\" of service \"%s\" is defined by %.128s: %s", p->spec->id, op->entry->pub.service->name,
                p->file, r->is_changing_static ? "the service files are being applied; try again" : "change it there");
    return true;
}

void registry_set_changing_static(struct registry *r, bool is_changing)
{
    r->is_changing_static = is_changing;
}

/* ── reconciliation ── */

static const struct store_update committed = {.kind = UPDATE_DONE};

/* Installs a static definition, and unbinds the instance from the session of any client that registered it earlier. */
static int install(struct registry *r, struct entry *e, struct instance_spec *spec, struct op *op, uint64_t now_ms,
                   struct effects *out)
{
    bool is_unchanged = entry_is_registered(e) && e->pub.state != STATE_LOST && spec_equal(e->pub.spec, spec);
    if (!is_unchanged) {
        op->spec = spec_ref(spec);
        int rc = put_prepare(r, op, now_ms);
        if (rc != 0)
            return rc;
        put_apply(r, op, &committed, now_ms, out);
    }
    entry_unbind(r, e);
    e->is_static_dirty = e->is_unsaved = false;
    e->retry_ms = 0;
    return 0;
}

int static_reconcile(struct registry *r, struct entry *e, struct op **spare, uint64_t now_ms, struct effects *out)
{
    const struct static_def *p = find(r, e);
    bool has_row = !e->is_static && (entry_is_registered(e) || e->pub.deadline_ms > now_ms);
    int rc = 0;
    if (!e->is_static_dirty || (p != NULL && has_row && e->retry_ms > now_ms))
        return 0;
    /* The definition was removed before it took effect. */
    if (p == NULL && (!e->is_static || !entry_is_registered(e))) {
        e->is_static = e->is_static_dirty = false;
        return 0;
    }
    if (r->dead_spec != NULL)
        return 1; /* A step can release only one spec. The timer retries this immediately. */
    if (*spare == NULL)
        rc = op_new(OP_ADD_STATIC, e, NULL, spare);
    if (rc != 0)
        return rc;
    struct op *op = *spare;
    op->cause = p != NULL ? OP_ADD_STATIC : OP_REMOVE_STATIC;
    if (p != NULL && !has_row) {
        rc = install(r, e, p->spec, op, now_ms, out);
    } else if (p != NULL) {
        *spare = NULL;
        op->spec = spec_ref(p->spec);
        op_persist(r, op, STORE_DELETE, out);
        return 1;
    } else {
        delete_apply(r, op, &committed, now_ms, out);
        e->is_static_dirty = false;
    }
    op_free(r, op);
    *spare = NULL;
    return rc == 0 ? 1 : rc;
}

/* ── adding and removing definitions ── */

int static_def_set(struct registry *r, struct entry *e, struct instance_spec *spec, const char *file)
{
    struct static_def *old = find(r, e);
    if (r->static_defs.buckets == NULL && map_init(&r->static_defs) != 0)
        return ERR_NOMEM;
    size_t size = strlen(file) + 1;
    struct static_def *p = malloc(sizeof(*p) + size);
    if (p == NULL)
        return ERR_NOMEM;
    *p = (struct static_def){.entry = e, .spec = spec_ref(spec)};
    memcpy(p->file, file, size);
    if (old != NULL)
        static_def_remove(r, old);
    map_insert(&r->static_defs, &p->node, static_def_hash(r, e));
    e->is_static_dirty = true;
    return 0;
}

void static_def_unset(struct registry *r, struct entry *e)
{
    struct static_def *p = find(r, e);
    if (p != NULL)
        static_def_remove(r, p);
    e->is_static_dirty = true;
}

const char *registry_origin(const struct registry *r, const char *service, const char *id, enum origin_kind kind)
{
    const struct instance *instance = registry_find(r, service, id);
    const char *origin = instance != NULL ? registry_file(r, instance) : NULL;
    if (origin == NULL)
        return NULL;
    bool is_imported = strncmp(origin, IMPORT_ORIGIN, strlen(IMPORT_ORIGIN)) == 0;
    return is_imported == (kind == ORIGIN_ETCD) ? origin : NULL;
}
