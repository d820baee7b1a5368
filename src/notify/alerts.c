/* The alert table: a hash map by subject, and a list in order of last update.
 *
 * Some alerts never resolve, because an expired instance may never return. Resolved alerts and those of unregistered
 * subjects are therefore evictable: they are removed after a day, or earlier if the table is full. If nothing can be
 * evicted, new alerts are only counted. */
#include "notify/alerts.h"

#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/hash.h"

#define KEY_MAX (SERVICE_NAME_MAX + 1 + 255 + 1)

/* ── records ── */

/* Copies a string to *at and advances *at past it. Control characters become spaces, so that check output stays on one
 * line. Returns the copy, or NULL if `text` is NULL. */
static char *put_text(char **at, const char *text)
{
    if (text == NULL)
        return NULL;
    size_t size = strlen(text) + 1;
    char *copy = memcpy(*at, text, size);
    for (char *c = copy; *c != '\0'; c++)
        if (iscntrl((unsigned char)*c))
            *c = ' ';
    *at += size;
    return copy;
}

static size_t text_size(const char *text)
{
    if (text == NULL)
        return 0;
    return strlen(text) + 1;
}

int alert_record_new(const struct alert_event *event, struct instance_spec *spec, struct alert_record **out)
{
    const char *reason = event->reason != NULL ? event->reason : "";
    struct alert_record *r =
        malloc(sizeof(*r) + text_size(event->service) + text_size(event->subject) + text_size(reason));
    if (r == NULL)
        return ERR_NOMEM;
    *r = (struct alert_record){.refs = 1, .event = *event};
    if (spec != NULL)
        r->spec = spec_ref(spec);
    char *at = r->strings;
    r->event.service = put_text(&at, event->service);
    r->event.subject = put_text(&at, event->subject);
    r->event.reason = put_text(&at, reason);
    r->event.spec = event->subject != NULL ? r->spec : NULL; /* An event about a whole service shows no spec. */
    *out = r;
    return 0;
}

struct alert_record *alert_record_ref(struct alert_record *r)
{
    r->refs++;
    return r;
}

void alert_record_unref(struct alert_record *r)
{
    if (r == NULL)
        return;
    r->refs--;
    if (r->refs == 0) {
        spec_unref(r->spec);
        free(r);
    }
}

/* ── alert table ── */

/* Writes the table key "service/id", "service/" if `subject` is NULL, or "/component" if `service` is NULL. Returns its
 * length. */
static size_t make_key(const char *service, const char *subject, char out[KEY_MAX])
{
    char folded[SERVICE_NAME_MAX + 1] = "", id[INSTANCE_ID_MAX + 1] = "";
    if (service == NULL) /* component names are not normalised: they may exceed a label and contain spaces */
        return (size_t)snprintf(out, KEY_MAX, "/%.254s", subject);
    if (subject != NULL)
        label_fold(subject, id);
    return (size_t)snprintf(out, KEY_MAX, "%s/%s", label_fold(service, folded), id);
}

int alerts_init(struct alert_table *table, uint64_t hash_key)
{
    *table = (struct alert_table){.hash_key = hash_key};
    list_init(&table->all);
    list_init(&table->evictable);
    return map_init(&table->by_key);
}

void alerts_fini(struct alert_table *table)
{
    while (!list_is_empty(&table->all))
        alerts_remove(table, CONTAINER_OF(table->all.next, struct alert, link));
    map_fini(&table->by_key);
}

struct alert *alerts_find(const struct alert_table *table, const char *service, const char *subject)
{
    char key[KEY_MAX];
    size_t len = make_key(service, subject, key);
    MAP_FOR_EACH_HASH (struct alert, alert, &table->by_key, by_key, hash_bytes(key, len, table->hash_key))
        if (strcmp(alert->key, key) == 0)
            return alert;
    return NULL;
}

struct alert *alerts_next(const struct alert_table *table, const struct alert *after)
{
    struct list *next = table->all.next;
    if (after != NULL)
        next = after->link.next;
    if (next == &table->all)
        return NULL;
    return CONTAINER_OF(next, struct alert, link);
}

struct alert *alerts_since(const struct alert_table *table, uint64_t change)
{
    struct alert *first = NULL;
    for (struct list *at = table->all.prev; at != &table->all; at = at->prev) {
        struct alert *alert = CONTAINER_OF(at, struct alert, link);
        if (alert->change <= change)
            break;
        first = alert;
    }
    return first;
}

/* Returns true if a notifier has yet to receive the alert or its recovery. */
static bool has_pending_notification(const struct alert *alert)
{
    return alert->due != 0 || (alert->notified != 0 && !alert_is_active(alert));
}

/* Frees the alert that has been evictable for longest; there must be one. Counts it as dropped if a notifier had yet to
 * receive it. */
static void evict_oldest(struct alert_table *table)
{
    struct alert *alert = CONTAINER_OF(table->evictable.next, struct alert, evictable);
    if (has_pending_notification(alert))
        table->dropped[alert->newest->event.kind]++;
    alerts_remove(table, alert);
}

int alerts_add(struct alert_table *table, struct alert_record *r, struct alert **out)
{
    char key[KEY_MAX];
    size_t len = make_key(r->event.service, r->event.subject, key);
    if (table->by_key.len >= ALERTS_MAX && list_is_empty(&table->evictable))
        return ERR_LIMIT;
    struct alert *alert = malloc(sizeof(*alert) + len + 1);
    if (alert == NULL)
        return ERR_NOMEM;
    if (table->by_key.len >= ALERTS_MAX)
        evict_oldest(table);
    *alert = (struct alert){.began_us = r->event.wall_us, .severity = r->event.severity};
    if (r->event.service != NULL)
        alert->service_hash = hash_bytes(key, strcspn(key, "/"), table->hash_key);
    memcpy(alert->key, key, len + 1);
    list_init(&alert->link);
    list_init(&alert->evictable);
    map_insert(&table->by_key, &alert->by_key, hash_bytes(key, len, table->hash_key));
    alerts_update(table, alert, r);
    *out = alert;
    return 0;
}

void alerts_update(struct alert_table *table, struct alert *alert, struct alert_record *r)
{
    alert_record_unref(alert->newest);
    alert->newest = r;
    table->n_changes++;
    alert->change = table->n_changes;
    list_remove(&alert->link);
    list_push(&table->all, &alert->link);
}

void alerts_set_evictable(struct alert_table *table, struct alert *alert, bool is_evictable)
{
    bool was_evictable = !list_is_empty(&alert->evictable);
    if (is_evictable == was_evictable)
        return;
    list_remove(&alert->evictable);
    alert->evictable_ms = 0;
    if (is_evictable)
        list_push(&table->evictable, &alert->evictable);
}

void alerts_set_unverified(struct alert_table *table, struct alert *alert, bool is_unverified)
{
    if (is_unverified == alert->is_unverified)
        return;
    if (is_unverified)
        table->n_unverified++;
    else
        table->n_unverified--;
    alert->is_unverified = is_unverified;
}

void alerts_remove(struct alert_table *table, struct alert *alert)
{
    alerts_set_unverified(table, alert, false);
    map_remove(&table->by_key, &alert->by_key);
    list_remove(&alert->link);
    list_remove(&alert->evictable);
    alert_record_unref(alert->newest);
    free(alert);
}

/* Notes the time in the alerts that have become evictable since the last call, which are at the end of the list. */
static void stamp_evictable(struct alert_table *table, uint64_t now_ms)
{
    for (struct list *at = table->evictable.prev; at != &table->evictable; at = at->prev) {
        struct alert *alert = CONTAINER_OF(at, struct alert, evictable);
        if (alert->evictable_ms != 0)
            break;
        alert->evictable_ms = now_ms;
    }
}

void alerts_expire(struct alert_table *table, uint64_t now_ms, uint64_t after_ms)
{
    stamp_evictable(table, now_ms);
    while (!list_is_empty(&table->evictable)) {
        struct alert *oldest = CONTAINER_OF(table->evictable.next, struct alert, evictable);
        if (now_ms - oldest->evictable_ms < after_ms)
            return;
        if (has_pending_notification(oldest)) { /* Keep it for another period. */
            oldest->evictable_ms = now_ms;
            list_remove(&oldest->evictable);
            list_push(&table->evictable, &oldest->evictable);
        } else {
            alerts_remove(table, oldest);
        }
    }
}
