/* Instances that files define.
 *
 * What a file says of an id is its placement, kept beside the entry because few have one. It is level-triggered: an
 * entry whose `is_place_due` is set compares what is there with its placement whenever it settles, and then is as the
 * file has it, or, without a placement any more, leaves.
 *
 * The happy path: nothing of an instance of a file is in the store, so it is installed, changed and taken away at once.
 *
 * What can go wrong: the id is registered, or held, by somebody. The file wins, for good: the store deletes its row
 * first, once a second until it does, and only then is the instance the file's; a restart in between finds one of the
 * two, never both. Memory is short: what is due stays due, at once. */
#include "registry/private.h"

#include <stdlib.h>
#include <string.h>

#include "base/hash.h"
#include "base/must.h"

static uint64_t placement_hash(const struct registry *r, const struct entry *e)
{
    return hash_mix((uint64_t)(uintptr_t)e ^ r->key, UINT64_C(0x9e3779b97f4a7c15));
}

/* NULL: no file has a say. */
static struct placement *find(const struct registry *r, const struct entry *e)
{
    if (!e->is_placed && !e->is_place_due)
        return NULL;
    MAP_FOR_EACH_HASH (struct placement, placement, &r->placements, node, placement_hash(r, e))
        if (placement->entry == e)
            return placement;
    return NULL;
}

static void placement_free(struct placement *p)
{
    description_unref(p->desc);
    free(p);
}

static void placement_drop(struct registry *r, struct placement *p)
{
    map_remove(&r->placements, &p->node);
    placement_free(p);
}

void placements_free(struct registry *r)
{
    if (r->placements.buckets == NULL) /* never came to be */
        return;
    MAP_FOR_EACH_SAFE (struct placement, placement, &r->placements, node)
        placement_free(placement);
    map_fini(&r->placements);
}

const char *registry_file(const struct registry *r, const struct instance *i)
{
    const struct entry *e = entry_of((struct instance *)(uintptr_t)i);
    bool is_settled = e->is_placed && e->busy == NULL; /* else somebody registers it: its file had gone, and is back */
    const struct placement *p = is_settled ? find(r, e) : NULL;
    return p != NULL ? p->file : NULL;
}

bool placement_refuses(struct registry *r, const struct op *op, struct effects *out)
{
    const struct placement *p = find(r, op->entry);
    if (p == NULL)
        return false;
    reply_error(r, out, op->request, ERR_BADARG,
                "instance \"%s\" of service \"%s\" is defined by %.128s: change it there", p->desc->id,
                op->entry->pub.service->name, p->file);
    return true;
}

/* ── settling ── */

static const struct store_news committed = {.kind = NEWS_DONE};

/* Whoever registered it before has no part in it any more. */
static int install(struct registry *r, struct entry *e, struct description *desc, struct op *op, uint64_t now_ms,
                   struct effects *out)
{
    bool is_there = entry_is_registered(e) && e->pub.state != STATE_LOST && description_is_same(e->pub.desc, desc);
    if (!is_there) {
        op->desc = description_ref(desc);
        int rc = put_prepare(r, op, now_ms);
        if (rc != 0)
            return rc;
        put_apply(r, op, &committed, now_ms, out);
    }
    entry_untie(r, e);
    e->is_place_due = e->is_unsaved = false;
    e->retry_ms = 0;
    return 0;
}

int placement_settle(struct registry *r, struct entry *e, struct op **spare, uint64_t now_ms, struct effects *out)
{
    const struct placement *p = find(r, e);
    bool has_row = !e->is_placed && (entry_is_registered(e) || e->pub.deadline_ms > now_ms);
    int rc = 0;
    if (!e->is_place_due || (p != NULL && has_row && e->retry_ms > now_ms))
        return 0;
    if (p == NULL && (!e->is_placed || !entry_is_registered(e))) { /* nothing of it came to be */
        e->is_placed = e->is_place_due = false;
        return 0;
    }
    if (r->dead_desc != NULL)
        return 1; /* a step can bury one description; the timer is due at once */
    if (*spare == NULL)
        rc = op_new(OP_PLACE, e, 0, spare);
    if (rc != 0)
        return rc;
    struct op *op = *spare;
    op->cause = p != NULL ? OP_PLACE : OP_UNPLACE;
    if (p != NULL && !has_row) {
        rc = install(r, e, p->desc, op, now_ms, out);
    } else if (p != NULL) {
        *spare = NULL;
        op->desc = description_ref(p->desc);
        op_persist(r, op, STORE_DELETE, out);
        return 1;
    } else {
        delete_apply(r, op, &committed, now_ms, out);
        e->is_place_due = false;
    }
    op_free(r, op);
    *spare = NULL;
    return rc == 0 ? 1 : rc;
}

void placement_row_deleted(struct entry *e)
{
    e->is_placed = true; /* as far as the store is concerned; what the file says is still due */
    e->retry_ms = 0;
    if (!entry_is_registered(e))
        e->pub.deadline_ms = 0; /* the end of a hold */
}

/* ── what the files say ── */

static int settle_now(struct registry *r, struct entry *e, uint64_t now_ms, struct effects *out)
{
    return e->busy == NULL ? entry_settle(r, e, NULL, now_ms, out) : 0;
}

static int make_placement(struct registry *r, struct entry *e, struct description *desc, const char *file)
{
    struct placement *old = find(r, e);
    if (r->placements.buckets == NULL && map_init(&r->placements) != 0)
        return ERR_NOMEM;
    size_t size = strlen(file) + 1;
    struct placement *p = malloc(sizeof(*p) + size);
    if (p == NULL)
        return ERR_NOMEM;
    *p = (struct placement){.entry = e, .desc = description_ref(desc)};
    memcpy(p->file, file, size);
    if (old != NULL)
        placement_drop(r, old);
    map_insert(&r->placements, &p->node, placement_hash(r, e));
    e->is_place_due = true;
    return 0;
}

int registry_place(struct registry *r, const char *service, struct description *desc, const char *file, uint64_t now_ms,
                   struct effects *out, struct err *x)
{
    struct entry *e;
    must(desc->lease_ms == 0);
    registry_bury(r);
    int rc = service_name_check(service, x);
    if (rc == 0)
        rc = effects_reserve(out, START_EFFECTS, 0);
    if (rc == 0)
        rc = entry_make_room(r, service, desc->id, &e, x);
    if (rc != 0)
        return rc;
    rc = check_clashes(r, e, desc, x);
    if (rc == 0)
        rc = make_placement(r, e, desc, file);
    if (rc == 0)
        return settle_now(r, e, now_ms, out);
    entry_discard_if_unused(r, e);
    return rc;
}

int registry_unplace(struct registry *r, const char *service, const char *id, uint64_t now_ms, struct effects *out)
{
    registry_bury(r);
    struct entry *e = entry_lookup(r, service, id, 0);
    int rc = effects_reserve(out, START_EFFECTS, 0);
    if (rc != 0 || e == NULL || (!e->is_placed && !e->is_place_due))
        return rc;
    struct placement *p = find(r, e);
    if (p != NULL)
        placement_drop(r, p);
    e->is_place_due = true;
    return settle_now(r, e, now_ms, out);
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
