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

/* Copies a string to *at, replacing control characters with spaces so that check output stays on one line. */
static char *put_text(char **at, const char *text)
{
    char *begin = *at;
    if (text == NULL)
        return NULL;
    for (; *text != '\0'; text++)
        *(*at)++ = iscntrl((unsigned char)*text) ? ' ' : *text;
    *(*at)++ = '\0';
    return begin;
}

static size_t text_size(const char *text)
{
    return text != NULL ? strlen(text) + 1 : 0;
}

int alert_record_new(const struct alert_event *n, struct instance_spec *spec, struct alert_record **out)
{
    struct alert_record *r =
        malloc(sizeof(*r) + text_size(n->service) + text_size(n->subject) + text_size(n->reason) + 1);
    if (r == NULL)
        return ERR_NOMEM;
    *r = (struct alert_record){.refs = 1, .event = *n, .spec = spec != NULL ? spec_ref(spec) : NULL};
    char *at = r->strings;
    r->event.service = put_text(&at, n->service);
    r->event.subject = put_text(&at, n->subject);
    r->event.reason = put_text(&at, n->reason != NULL ? n->reason : "");
    r->event.spec = n->subject != NULL ? r->spec : NULL;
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
    if (r != NULL && --r->refs == 0) {
        spec_unref(r->spec);
        free(r);
    }
}

/* ── alert table ── */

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
    MAP_FOR_EACH_HASH (struct alert, p, &table->by_key, by_key, hash_bytes(key, len, table->hash_key))
        if (strcmp(p->key, key) == 0)
            return p;
    return NULL;
}

struct alert *alerts_next(const struct alert_table *table, const struct alert *after)
{
    struct list *next = after != NULL ? after->link.next : table->all.next;
    return next != &table->all ? CONTAINER_OF(next, struct alert, link) : NULL;
}

struct alert *alerts_since(const struct alert_table *table, uint64_t change)
{
    struct alert *first = NULL, *p;
    for (struct list *at = table->all.prev; at != &table->all; at = at->prev) {
        p = CONTAINER_OF(at, struct alert, link);
        if (p->change <= change)
            break;
        first = p;
    }
    return first;
}

/* Returns true if a notifier has yet to receive the alert or its recovery. */
static bool has_pending_notification(const struct alert *p)
{
    return p->due != 0 || (p->notified != 0 && !alert_is_active(p));
}

static void evict_oldest(struct alert_table *table)
{
    struct alert *p = CONTAINER_OF(table->evictable.next, struct alert, evictable);
    table->dropped[p->newest->event.kind] += has_pending_notification(p);
    alerts_remove(table, p);
}

int alerts_add(struct alert_table *table, struct alert_record *r, struct alert **out)
{
    char key[KEY_MAX];
    size_t len = make_key(r->event.service, r->event.subject, key);
    if (table->by_key.len >= ALERTS_MAX && list_is_empty(&table->evictable))
        return ERR_LIMIT;
    struct alert *p = malloc(sizeof(*p) + len + 1);
    if (p == NULL)
        return ERR_NOMEM;
    if (table->by_key.len >= ALERTS_MAX)
        evict_oldest(table);
    *p = (struct alert){.began_us = r->event.wall_us,
                        .severity = r->event.severity,
                        .service = key[0] != '/' ? hash_bytes(key, strcspn(key, "/"), table->hash_key) : 0};
    memcpy(p->key, key, len + 1);
    list_init(&p->link);
    list_init(&p->evictable);
    map_insert(&table->by_key, &p->by_key, hash_bytes(key, len, table->hash_key));
    alerts_update(table, p, r);
    *out = p;
    return 0;
}

void alerts_update(struct alert_table *table, struct alert *p, struct alert_record *r)
{
    alert_record_unref(p->newest);
    p->newest = r;
    p->change = ++table->n_changes;
    list_remove(&p->link);
    list_push(&table->all, &p->link);
}

void alerts_set_evictable(struct alert_table *table, struct alert *p, bool is_evictable)
{
    if (is_evictable != list_is_empty(&p->evictable))
        return;
    list_remove(&p->evictable);
    p->evictable_ms = 0;
    if (is_evictable)
        list_push(&table->evictable, &p->evictable);
}

void alerts_set_unverified(struct alert_table *table, struct alert *p, bool is_unverified)
{
    table->n_unverified += (uint32_t)is_unverified - (uint32_t)p->is_unverified;
    p->is_unverified = is_unverified;
}

void alerts_remove(struct alert_table *table, struct alert *p)
{
    alerts_set_unverified(table, p, false);
    map_remove(&table->by_key, &p->by_key);
    list_remove(&p->link);
    list_remove(&p->evictable);
    alert_record_unref(p->newest);
    free(p);
}

void alerts_expire(struct alert_table *table, uint64_t now_ms, uint64_t after_ms)
{
    struct alert *p;
    for (struct list *at = table->evictable.prev; at != &table->evictable; at = at->prev) {
        p = CONTAINER_OF(at, struct alert, evictable);
        if (p->evictable_ms != 0)
            break;
        p->evictable_ms = now_ms;
    }
    while (!list_is_empty(&table->evictable)) {
        p = CONTAINER_OF(table->evictable.next, struct alert, evictable);
        if (now_ms - p->evictable_ms < after_ms)
            return;
        if (!has_pending_notification(p)) {
            alerts_remove(table, p);
            continue;
        }
        p->evictable_ms = now_ms;
        list_remove(&p->evictable);
        list_push(&table->evictable, &p->evictable);
    }
}
