/* Queues updates for the registry. Results that do not depend on a watch event go first, then events in etcd's order.
 *
 * Each poll returns one update, which the registry processes before it polls again, so every write that it submits is
 * based on all updates delivered so far. Writes are sent only when the queue is empty. This ensures that a write is
 * never sent after an event that conflicts with it.
 *
 * If an event cannot be queued for lack of memory, the caller triggers a resync. */
#include "cluster/checks.h"

#include <stdlib.h>
#include <string.h>

#include "base/must.h"

struct item *item_new(enum store_update_kind kind, uint64_t ticket)
{
    struct item *i = calloc(1, sizeof(*i));
    if (i == NULL)
        return NULL;
    list_init(&i->link);
    i->update = (struct store_update){.kind = kind, .ticket = ticket};
    return i;
}

void item_free(struct item *i)
{
    if (i == NULL)
        return;
    list_remove(&i->link);
    spec_unref(i->record.spec);
    free(i->health_reason);
    free(i->actor);
    free(i->text);
    free(i);
}

void item_complete(struct cluster *c, struct item *i, enum store_update_kind kind, int code, const char *text)
{
    i->update.kind = kind;
    i->update.code = code;
    i->update.text = text;
    list_remove(&i->link);
    list_push(&c->results, &i->link);
    cluster_wake(c);
}

int64_t updates_delivered(const struct cluster *c)
{
    int64_t first = c->received + 1;
    if (c->delivering != NULL && c->delivering->revision != 0)
        first = c->delivering->revision;
    else if (!list_is_empty(&c->events))
        first = CONTAINER_OF(c->events.next, struct item, link)->revision;
    return first - 1 < c->received ? first - 1 : c->received;
}

/* ── queueing ── */

/* Creates an update for an instance. `service` and `id` give the original spelling; if NULL, `path` supplies them. */
static struct item *item_for_instance(enum store_update_kind kind, const char *path, const char *service,
                                      const char *id)
{
    struct item *i = item_new(kind, 0);
    size_t len = strlen(path) + 1;
    char *names = i != NULL ? malloc(len) : NULL;
    if (names == NULL) {
        free(i);
        return NULL;
    }
    memcpy(names, path, len);
    char *slash = strchr(names, '/');
    must(slash != NULL);
    *slash = '\0';
    if (service != NULL) { /* Folding preserves the length, so the original names fit. */
        memcpy(names, service, strlen(service));
        memcpy(slash + 1, id, strlen(id));
    }
    i->text = names;
    i->record.service = names;
    i->record.id = slash + 1;
    i->update.record = &i->record;
    return i;
}

/* Cancels a pending write to the instance if it is based on an older revision. The registry applies the same rule. */
static void check_conflict(struct cluster *c, const char *path, const struct item *i)
{
    struct write *w = write_find(c, path);
    bool is_absent = i->record.spec == NULL && i->record.hold_ms == 0;
    if (w != NULL && w->base < i->update.revision && !(is_absent && w->base == 0))
        write_abandon(c, w);
}

int updates_add(struct cluster *c, const char *path, const struct store_record *r, int64_t revision, size_t position)
{
    struct item *i = item_for_instance(UPDATE_REPLICATED, path, r->service, r->id);
    if (i == NULL)
        return ERR_NOMEM;
    if (check_output_copy(r->health_reason, &i->health_reason) != 0 ||
        (r->actor != NULL && (i->actor = strdup(r->actor)) == NULL)) {
        item_free(i);
        return ERR_NOMEM;
    }
    const struct store_record names = i->record;
    i->record = *r;
    i->record.service = names.service;
    i->record.id = names.id;
    i->record.health_reason = i->health_reason;
    i->record.actor = i->actor;
    i->record.spec = r->spec != NULL ? spec_ref(r->spec) : NULL;
    i->update.revision = i->record.revision = epoch_public(c, revision, position);
    i->record.has_failed_since = overlay_restore(c, path, &i->record);
    /* A resync arrives in key order, so its revision counts as delivered only after all of its keys. */
    i->revision = c->replica.needs_resync ? c->replica.revision : revision;
    list_push(&c->events, &i->link);
    check_conflict(c, path, i);
    return 0;
}

int updates_add_orphan(struct cluster *c, const char *path)
{
    struct item *i = item_for_instance(UPDATE_ORPHANED, path, NULL, NULL);
    if (i == NULL)
        return ERR_NOMEM;
    const struct key *k = key_find(c, path);
    item_complete(c, i, k != NULL && k->binding != KEY_MOVABLE ? UPDATE_STRANDED : UPDATE_ORPHANED, 0, NULL);
    return 0;
}

/* ── delivery ── */

/* Repeats the conflict check for a write that was submitted after the event was queued. */
static void recheck_conflict(struct cluster *c, const struct item *i)
{
    char path[RECORD_PATH_MAX];
    if (i->update.kind != UPDATE_REPLICATED || c->writes.len == 0)
        return;
    (void)record_path(i->record.service, i->record.id, path);
    check_conflict(c, path, i);
}

/* Frees the update from the previous poll, or returns false if there is none. Checks for conflicts again, because a
 * registry that was out of memory may have processed the update late. */
static bool finish_delivery(struct cluster *c)
{
    struct item *i = c->delivering;
    if (i == NULL)
        return false;
    recheck_conflict(c, i);
    item_free(i);
    c->delivering = NULL;
    return true;
}

static void begin_delivery(struct cluster *c, struct item *i)
{
    list_remove(&i->link);
    c->delivering = i;
    recheck_conflict(c, i);
}

size_t updates_poll(struct store *s, struct store_update *out, size_t cap)
{
    struct cluster *c = (struct cluster *)(void *)s;
    if (cap == 0)
        return 0;
    bool was_delivering = finish_delivery(c);
    view_update(c);
    if (c->is_paused != c->is_pause_reported) {
        c->is_pause_reported = c->is_paused;
        *out = (struct store_update){.kind = c->is_paused ? UPDATE_PAUSED : UPDATE_RESUMED};
        return 1;
    }
    struct list *from = !list_is_empty(&c->results) ? &c->results : &c->events;
    if (!list_is_empty(from)) {
        begin_delivery(c, CONTAINER_OF(from->next, struct item, link));
        *out = c->delivering->update;
        return 1;
    }
    if (was_delivering && !replica_is_watching(c))
        cluster_wake(c); /* The resync reads its next page only when the queue is empty. */
    writes_send(c);
    return 0;
}
