/* Keeps the table of active and recently resolved alerts, and evicts old ones. It is a hash map by subject, and a list
 * in order of last update.
 *
 * Some alerts never resolve, because an expired instance may never return. Resolved alerts and those of unregistered
 * subjects are therefore evictable: they are removed after a day.
 *
 * If the table is full, the token with the most alerts gives one up: an evictable one, or else an active alert of one
 * of its larger services, which messages then only count. */
#include "control/alerts/alerts.h"

#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/hash.h"
#include "base/text/cstr.h"
#include "base/xalloc.h"

#define KEY_MAX (SERVICE_NAME_MAX + 1 + 255 + 1)
/* Names of shares. No token or service has a space in its name. */
#define UNKNOWN_TOKEN    "unknown token"
#define EVICTABLE_ALERTS "evictable alerts"

/* ── records ── */

/* Copies a string to *at and advances *at past it. Control characters become spaces, so that check output stays on one
 * line. Returns the copy, or NULL if `text` is NULL. */
static char *put_text(char **at, const char *text)
{
    if (text == NULL)
        return NULL;
    char *copy = cstr_pack(at, text);
    for (char *c = copy; *c != '\0'; c++)
        if (iscntrl((unsigned char)*c))
            *c = ' ';
    return copy;
}

static size_t text_size(const char *text)
{
    if (text == NULL)
        return 0;
    return strlen(text) + 1;
}

/* Returns the size of those parts of a spec that can be large. */
static size_t spec_text_size(const struct instance_spec *spec)
{
    size_t size = 0;
    for (uint16_t i = 0; i < spec->n_tags; i++)
        size += text_size(spec->more->tags[i]);
    for (uint16_t i = 0; i < spec->n_meta; i++)
        size += text_size(spec->more->meta[i].key) + text_size(spec->more->meta[i].value);
    for (uint16_t i = 0; i < spec->n_checks; i++)
        size += text_size(spec->more->checks[i].text);
    return size;
}

struct alert_record *alert_record_new(const struct alert_event *event, struct instance_spec *spec)
{
    const char *reason = cstr_or_empty(event->reason);
    size_t size = text_size(event->service) + text_size(event->subject) + text_size(reason) + text_size(event->details);
    struct alert_record *r = xmalloc(sizeof(*r) + size);
    *r = (struct alert_record){.refs = 1, .event = *event, .n_slots = 1};
    if (spec != NULL) {
        r->spec = spec_ref(spec);
        r->n_slots += (uint32_t)(spec_text_size(spec) / ALERT_SLOT_BYTES);
    }
    char *at = r->strings;
    r->event.service = put_text(&at, event->service);
    r->event.subject = put_text(&at, event->subject);
    r->event.reason = put_text(&at, reason);
    if (event->details != NULL)
        r->event.details = cstr_pack(&at, event->details);
    r->event.spec = event->subject != NULL ? r->spec : NULL; /* An event about a whole service shows no spec. */
    return r;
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

const char *alert_record_token(const struct alert_record *r)
{
    if (r->spec != NULL)
        return spec_token(r->spec);
    if (r->event.service == NULL) /* The administrators are responsible for the server. */
        return NULL;
    return UNKNOWN_TOKEN; /* The event was loaded from the store. */
}

/* ── alert table ── */

/* Writes the table key "service/id", "service/" if `subject` is NULL, or "/component" if `service` is NULL. Returns its
 * length. */
static size_t make_key(const char *service, const char *subject, char out[KEY_MAX])
{
    char folded[SERVICE_NAME_MAX + 1] = "", id[ALERT_SUBJECT_MAX] = "";
    if (service == NULL) /* component names are not normalised: they may exceed a label and contain spaces */
        return (size_t)snprintf(out, KEY_MAX, "/%.254s", subject);
    if (subject != NULL)
        label_fold(subject, id);
    return (size_t)snprintf(out, KEY_MAX, "%s/%s", label_fold(service, folded), id);
}

void alerts_init(struct alert_table *table, uint64_t hash_key)
{
    *table = (struct alert_table){.hash_key = hash_key};
    list_init(&table->all);
    list_init(&table->evictable);
    list_init(&table->unverified);
    list_init(&table->looping);
    fair_init(&table->shares, ALERTS_MAX, hash_key);
}

void alerts_fini(struct alert_table *table)
{
    LIST_WHILE_FIRST (struct alert, first, &table->all, link)
        alerts_remove(table, first);
    map_fini(&table->by_key);
    map_fini(&table->groups);
    fair_fini(&table->shares);
}

struct alert *alerts_find(const struct alert_table *table, const char *service, const char *subject)
{
    if (service != NULL && alerts_find_group(table, service) == NULL) /* the usual case, which needs no key */
        return NULL;
    char key[KEY_MAX];
    size_t len = make_key(service, subject, key);
    MAP_FOR_EACH_HASH (struct alert, alert, &table->by_key, by_key, hash_bytes(key, len, table->hash_key))
        if (strcmp(alert->key, key) == 0)
            return alert;
    return NULL;
}

/* The hash is seeded and has 64 bits, so it stands for the name. */
static uint64_t service_hash(const struct alert_table *table, const char *service)
{
    char folded[SERVICE_NAME_MAX + 1];
    return hash_text(label_fold(service, folded), table->hash_key);
}

struct alert_group *alerts_find_group(const struct alert_table *table, const char *service)
{
    if (table->groups.len == 0) /* Each registration asks several times, and usually there is no alert. */
        return NULL;
    return map_entry(map_first(&table->groups, service_hash(table, service)), offsetof(struct alert_group, node));
}

/* Makes a new alert a member of its service's group. */
static void join_group(struct alert_table *table, struct alert *alert, const char *service)
{
    struct alert_group *group = alerts_find_group(table, service);
    if (group == NULL) {
        group = xcalloc(1, sizeof(*group));
        list_init(&group->failures);
        list_init(&group->losses);
        list_init(&group->shortages);
        map_insert(&table->groups, &group->node, service_hash(table, service));
    }
    group->refs++;
    alert->group = group;
}

static void leave_group(struct alert_table *table, struct alert *alert)
{
    struct alert_group *group = alert->group;
    list_remove(&alert->in_group);
    if (group->last_crashed == alert)
        group->last_crashed = NULL;
    group->refs--;
    if (group->refs == 0) {
        map_remove(&table->groups, &group->node);
        free(group);
    }
}

/* Moves the alert to the list of its group where it now belongs. */
static void sort_into_group(struct alert *alert)
{
    const struct alert_event *event = &alert->newest->event;
    list_remove(&alert->in_group);
    if (alert->group == NULL || event->subject == NULL || !alert_is_active(alert))
        return;
    if (event->kind == ALERT_SHORTAGE)
        list_push(&alert->group->shortages, &alert->in_group);
    else if (list_is_empty(&alert->evictable))
        list_push(&alert->group->failures, &alert->in_group);
    else
        list_push(&alert->group->losses, &alert->in_group);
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

/* Returns a reference to the share that is charged for an alert with this latest event. */
static struct fair_share *share_for(struct alert_table *table, const struct alert_record *r, bool is_evictable)
{
    const char *service = is_evictable ? EVICTABLE_ALERTS : r->event.service;
    if (alert_event_host(&r->event) != NULL) /* A share of its own lets it outlast the alerts that it stands for. */
        return fair_get(&table->shares, r->event.subject, service);
    return fair_get(&table->shares, alert_record_token(r), service);
}

/* Charges an alert that holds no slots to the share where it now belongs. */
static void occupy_share(struct alert_table *table, struct alert *alert)
{
    struct fair_share *share = share_for(table, alert->newest, !list_is_empty(&alert->evictable));
    fair_put(&table->shares, alert->share);
    alert->share = share;
    fair_occupy(alert->share, &alert->in_share, alert->newest->n_slots);
}

void alerts_mark_changed(struct alert_table *table, struct alert *alert)
{
    table->n_changes++;
    alert->change = table->n_changes;
    list_move(&table->all, &alert->link);
}

struct alert *alerts_add(struct alert_table *table, struct alert_record *r)
{
    char key[KEY_MAX];
    size_t len = make_key(r->event.service, r->event.subject, key);
    struct alert *alert = xmalloc(sizeof(*alert) + len + 1);
    *alert = (struct alert){.newest = r, .began_us = alert_event_onset(&r->event), .severity = r->event.severity};

    alert->share = share_for(table, r, false);
    if (r->event.service != NULL)
        join_group(table, alert, r->event.service);
    memcpy(alert->key, key, len + 1);

    list_init(&alert->link);
    list_init(&alert->evictable);
    list_init(&alert->looping);
    list_init(&alert->unverified);
    list_init(&alert->in_group);
    list_init(&alert->merged);
    list_init(&alert->in_host);

    sort_into_group(alert);
    map_insert(&table->by_key, &alert->by_key, hash_bytes(key, len, table->hash_key));
    fair_occupy(alert->share, &alert->in_share, r->n_slots);
    alerts_mark_changed(table, alert);
    return alert;
}

void alerts_update(struct alert_table *table, struct alert *alert, struct alert_record *r)
{
    fair_release(alert->share, &alert->in_share, alert->newest->n_slots);
    alert_record_unref(alert->newest);
    alert->newest = r;
    alert->hold_ms = 0;
    sort_into_group(alert);
    occupy_share(table, alert);
    alerts_mark_changed(table, alert);
}

bool alerts_set_reason(struct alert *alert, const char *reason)
{
    struct alert_record *old = alert->newest;
    struct alert_event event = old->event;
    if (strcmp(event.reason, reason) == 0)
        return false;
    event.reason = reason;
    alert->newest = alert_record_new(&event, old->spec);
    alert->newest->n_slots = old->n_slots; /* The spec may have been attached since they were charged. */
    alert_record_unref(old);
    return true;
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
    sort_into_group(alert);
    fair_release(alert->share, &alert->in_share, alert->newest->n_slots);
    occupy_share(table, alert);
}

void alerts_set_unverified(struct alert_table *table, struct alert *alert, bool is_unverified)
{
    list_remove(&alert->unverified);
    if (is_unverified)
        list_push(&table->unverified, &alert->unverified);
}

void alerts_merge(struct alert_table *table, struct alert *alert, struct alert *host)
{
    if (alert->host == host)
        return;
    list_remove(&alert->in_host);
    if (alert->host != NULL && list_is_empty(&alert->host->merged))
        alerts_set_unverified(table, alert->host, true);
    alert->host = host;
    alerts_mark_changed(table, alert);
    if (host != NULL) {
        list_push(&host->merged, &alert->in_host);
        alerts_mark_changed(table, host);
    }
}

void alerts_remove(struct alert_table *table, struct alert *alert)
{
    if (alert->host != NULL)
        alert->host->has_lost_parts = true;
    alerts_merge(table, alert, NULL);
    LIST_WHILE_FIRST (struct alert, part, &alert->merged, in_host)
        alerts_merge(table, part, NULL);
    alerts_set_unverified(table, alert, false);
    map_remove(&table->by_key, &alert->by_key);
    list_remove(&alert->link);
    list_remove(&alert->evictable);
    list_remove(&alert->looping);
    if (alert->group != NULL)
        leave_group(table, alert);
    fair_release(alert->share, &alert->in_share, alert->newest->n_slots);
    fair_put(&table->shares, alert->share);
    alert_record_unref(alert->newest);
    free(alert->missed_by);
    free(alert->held_reason);
    free(alert);
}

/* Returns true if evicting the alert would keep a notification from being sent, provided that any notifier wants it. */
static bool is_unsent(const struct alert *alert)
{
    return has_pending_notification(alert) || (alert_is_active(alert) && alert->notified == 0);
}

static struct alert *alert_in_share(struct list *link)
{
    return CONTAINER_OF(link, struct alert, in_share);
}

/* Returns the oldest evictable alert of the token that is charged for `r`, or NULL. */
static struct alert *oldest_evictable(struct alert_table *table, const struct alert_record *r)
{
    struct fair_share *share = fair_get(&table->shares, alert_record_token(r), EVICTABLE_ALERTS);
    struct alert *oldest = NULL;
    if (!list_is_empty(&share->waiting))
        oldest = alert_in_share(share->waiting.next);
    fair_put(&table->shares, share);
    return oldest;
}

/* Returns the alert that a full table misses least. Of a service's active alerts, that is the newest, for which the
 * notifiers are least likely to expect a recovery. The alert about the whole service goes last. */
static struct alert *choose_victim(struct alert_table *table)
{
    struct fair_share *largest = fair_largest(&table->shares);
    struct alert *oldest = alert_in_share(largest->waiting.next);
    struct alert *newest = alert_in_share(largest->waiting.prev);
    if (!list_is_empty(&oldest->evictable))
        return oldest;
    struct alert *evictable = oldest_evictable(table, oldest->newest);
    if (evictable != NULL && !is_unsent(evictable))
        return evictable;
    if (newest != oldest && newest->newest->event.subject == NULL)
        return alert_in_share(newest->in_share.prev);
    return newest;
}

void alerts_trim(struct alert_table *table)
{
    while (table->shares.root.running > table->shares.limit) {
        struct alert *victim = choose_victim(table);
        if (is_unsent(victim) && victim->host == NULL)
            table->dropped[victim->newest->event.kind]++;
        alerts_remove(table, victim);
    }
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
    LIST_WHILE_FIRST (struct alert, oldest, &table->evictable, evictable) {
        if (now_ms - oldest->evictable_ms < after_ms)
            return;
        bool needs_recovery = (oldest->group != NULL || oldest->has_lost_parts) && alert_is_active(oldest);
        if (needs_recovery) {
            oldest->end_reason = "it has been gone for a day";
            alerts_set_unverified(table, oldest, true);
        }
        bool has_parts = !list_is_empty(&oldest->merged);
        if (needs_recovery || has_parts || has_pending_notification(oldest)) { /* Keep it for another period. */
            oldest->evictable_ms = now_ms;
            list_move(&table->evictable, &oldest->evictable);
        } else {
            alerts_remove(table, oldest);
        }
    }
}
