/* Queues etcd's changes and the results of writes, and delivers them to the registry.
 *
 * Each poll returns one update, which the registry processes before it polls again, so every write that it submits is
 * based on all updates delivered so far. Writes are sent only when the queue is empty. This ensures that a write is
 * never sent after an event that conflicts with it. */
#include "cluster/store/private.h"

#include <string.h>

#include "base/minmax.h"
#include "base/must.h"
#include "base/xalloc.h"

void updates_init(struct update_queue *q)
{
    list_init(&q->results);
    list_init(&q->events);
}

void updates_free(struct update_queue *q)
{
    item_free(q->delivering);
    items_free(&q->results);
    items_free(&q->events);
}

/* Returns the first item of a list, or NULL if it is empty. */
static struct item *first_item(const struct list *items)
{
    return list_entry(items, items->next, offsetof(struct item, link));
}

int64_t updates_delivered(const struct cluster_store *s)
{
    const struct item *oldest_event = s->updates.delivering;
    if (oldest_event == NULL || oldest_event->revision == 0)
        oldest_event = first_item(&s->updates.events);
    if (oldest_event == NULL)
        return s->replica.received;
    return MIN(oldest_event->revision - 1, s->replica.received);
}

/* ── queueing ── */

/* Splits the path SERVICE/ID in i->text in place, and points the record's names to the two parts. If the record already
 * has names, their original spelling overwrites the case-folded one. */
static void set_names(struct item *i)
{
    char *slash = strchr(i->text, '/');
    must(slash != NULL);
    *slash = '\0';
    if (i->record.service != NULL) { /* Folding preserves the length, so the original names fit. */
        memcpy(i->text, i->record.service, strlen(i->record.service));
        memcpy(slash + 1, i->record.id, strlen(i->record.id));
    }
    i->record.service = i->text;
    i->record.id = slash + 1;
}

/* Points the item's record to a copy of its setting or, if it has none, to a deletion. */
static void set_setting(struct item *i)
{
    struct registry_setting setting;
    if (i->record.setting != NULL) {
        setting = *i->record.setting;
    } else {
        bool is_valid = setting_path_parse(i->text, &setting);
        must(is_valid);
    }
    i->setting = setting_copy(&setting);
    i->record.setting = i->setting;
}

/* Creates an update for the valid `path` with a copy of `r`. The strings of the copy belong to the item. */
static struct item *item_for_path(enum store_update_kind kind, const char *path, const struct store_record *r)
{
    struct item *i = item_new(kind, 0);
    i->text = xstrdup(path);
    if (r->actor != NULL)
        i->actor = actor_copy(r->actor);
    i->health_reason = check_output_copy(r->health_reason);
    if (r->drain_note != NULL)
        i->drain_note = xstrdup(r->drain_note);
    i->record = *r;
    i->record.drain_note = i->drain_note;
    i->record.health_reason = i->health_reason;
    i->record.actor = i->actor;
    if (r->spec != NULL)
        i->record.spec = spec_ref(r->spec);
    i->update.record = &i->record;
    if (path_is_setting(path))
        set_setting(i);
    else
        set_names(i);
    return i;
}

/* Returns true if the record removes a setting, or removes an instance without blocking its re-registration. */
static bool is_deletion(const struct store_record *r)
{
    if (r->setting != NULL)
        return r->setting->value == NULL;
    return r->spec == NULL && r->hold_ms == 0;
}

/* Cancels the pending write to `path` if it is based on an older revision than the update `i`. The exception is a write
 * that creates the key when the update is a deletion, because the key is then still absent. The registry applies the
 * same rule. */
static void cancel_conflicting_write(struct cluster_store *s, const char *path, const struct item *i)
{
    struct write *w = write_find(s, path);
    if (w == NULL || w->is_barrier_only || w->base >= i->update.revision)
        return;
    bool expects_no_key = w->base == 0;
    if (expects_no_key && is_deletion(&i->record))
        return;
    write_abandon(s, w);
}

/* If etcd's record is no newer than the local snapshot and would undo a failure that this node knows, has the overlay
 * record a report of that failure, and returns true. */
static bool report_saved_failure(const struct cluster_store *s, const char *path, const struct store_record *r)
{
    if (r->revision > s->snapshot_revision || !instance_state_is_healthy(r->state))
        return false;
    const struct key *k = key_find(s, path);
    return k != NULL && s->on_saved_failure(s->failure_arg, r, k->was_critical);
}

void updates_add(struct cluster_store *s, const char *path, const struct store_record *r, int64_t revision,
                 size_t position)
{
    struct item *i = item_for_path(UPDATE_REPLICATED, path, r);
    i->record.revision = epoch_public_revision(s, revision, position);
    i->update.revision = i->record.revision;
    i->record.has_failed_since = report_saved_failure(s, path, &i->record);
    i->record.is_from_feed = s->feed.peer != NULL;
    i->revision = revision;
    /* A resync arrives in key order, so its revision counts as delivered only after all of its keys. */
    if (s->replica.needs_resync)
        i->revision = s->replica.resync_revision;
    list_push(&s->updates.events, &i->link);
    cancel_conflicting_write(s, path, i);
}

void updates_request_rewrite(struct cluster_store *s, const char *path)
{
    enum store_update_kind kind = key_is_bound(s, path) ? UPDATE_STRANDED : UPDATE_ORPHANED;
    struct item *i = item_for_path(kind, path, &(struct store_record){0});
    item_complete(s, i, kind, 0, NULL);
}

/* ── delivery ── */

/* If `i` is a change from etcd, cancels a pending write that conflicts with it. Such a write may have been submitted
 * after the change was queued. */
static void recheck_conflict(struct cluster_store *s, const struct item *i)
{
    char path[RECORD_PATH_MAX];
    if (i->update.kind != UPDATE_REPLICATED || s->writes.by_path.len == 0)
        return;
    if (i->setting != NULL) {
        cancel_conflicting_write(s, i->text, i);
        return;
    }
    record_path(i->record.service, i->record.id, path);
    cancel_conflicting_write(s, path, i);
}

void updates_finish_delivery(struct cluster_store *s)
{
    item_free(s->updates.delivering);
    s->updates.delivering = NULL;
}

const struct item *updates_begin_delivery(struct cluster_store *s)
{
    struct item *i = first_item(&s->updates.results);
    if (i == NULL)
        i = first_item(&s->updates.events);
    if (i == NULL)
        return NULL;
    list_remove(&i->link);
    s->updates.delivering = i;
    recheck_conflict(s, i);
    return i;
}
