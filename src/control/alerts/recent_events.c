/* Keeps the history in a bounded array, and matches a node's own events with those that the leader has saved.
 *
 * Both normally have the same number, which follows from the revision. It differs if one node has had an event of its
 * own in between, or if a timer has fired just before a change on one node and just after it on the other. A copy is
 * therefore recognized by its contents, among the neighbours of its number. */
#include "control/alerts/recent_events.h"

#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "base/hash.h"
#include "base/minmax.h"
#include "base/text/cstr.h"
#include "base/xalloc.h"
#include "control/alerts/notice.h"

#define SLOT_TEXT_BYTES 256
#define NEIGHBOURS      128 /* on each side of a number */
#define NUMBERS_APART   4   /* Two copies are close in number, even if a node has received the change late, */
#define TIMES_APART_US  (60 * UINT64_C(1000000)) /* or else in time, even if a node has begun its timer late. */
#define LEAD_US         (10 * UINT64_C(1000000)) /* The leader may notice a fault this much earlier. */

void recent_events_init(struct recent_events *recent, uint32_t cap, uint64_t hash_key)
{
    recent->cap = MAX(cap, 1);
    recent->hash_key = hash_key;
    /* An event is added before room is made for it. */
    recent->entries = xcalloc((size_t)recent->cap + 1, sizeof(*recent->entries));
}

void recent_events_fini(struct recent_events *recent)
{
    for (uint32_t i = 0; i < recent->n; i++)
        alert_record_unref(recent->entries[i].record);
    free(recent->entries);
}

/* ── finding ── */

static bool is_numbered_up_to(const void *entry, uint64_t number)
{
    return ((const struct recent_entry *)entry)->number <= number;
}

uint32_t recent_events_index(const struct recent_events *recent, uint64_t after)
{
    return (uint32_t)array_lower_bound(recent->entries, sizeof(*recent->entries), recent->n, after, is_numbered_up_to);
}

/* The hashes are seeded and have 64 bits, so they stand for the names. */
static uint64_t hash_name(const char *name, uint64_t key)
{
    char copy[HOST_NAME_LEN_MAX + 1];
    CSTR_COPY_UNTIL(copy, cstr_or_empty(name), "");
    return hash_text(label_fold(copy, copy), key);
}

uint64_t recent_events_service_hash(const struct recent_events *recent, const char *service)
{
    return hash_name(service, recent->hash_key);
}

uint64_t recent_events_subject_hash(const struct recent_events *recent, const char *service, const char *subject)
{
    return hash_name(subject, recent_events_service_hash(recent, service));
}

/* Returns true if two events of one subject say the same. Reasons do not count, because each node may have its own. */
static bool say_the_same(const struct alert_event *a, const struct alert_event *b)
{
    if (a->kind != b->kind)
        return false;
    if (a->kind == NOTICE_INSTANCE)
        return notice_has_same_name(a, b);
    return cstr_equal(a->details, b->details);
}

static uint64_t distance(uint64_t a, uint64_t b)
{
    return a > b ? a - b : b - a;
}

/* Returns the entry that already stands for a saved event, or NULL. */
static struct recent_entry *find_copy(struct recent_events *recent, const struct alert_event *saved)
{
    uint64_t subject_hash = recent_events_subject_hash(recent, saved->service, saved->subject);
    uint32_t middle = recent_events_index(recent, saved->number - 1);
    uint32_t end = MIN(middle + NEIGHBOURS, recent->n);
    struct recent_entry *closest = NULL;

    for (uint32_t i = middle - MIN(middle, NEIGHBOURS); i < end; i++) {
        struct recent_entry *entry = &recent->entries[i];
        if (entry->subject_hash != subject_hash || !say_the_same(&entry->record->event, saved))
            continue;

        uint64_t numbers_apart = distance(entry->number, saved->number);
        uint64_t apart_us = distance(entry->record->event.wall_us, saved->wall_us);
        if (numbers_apart == 0 && apart_us == 0)
            return entry;
        if (entry->chunk != NO_CHUNK) /* It is the copy of another saved event. */
            continue;
        bool is_near = numbers_apart <= NUMBERS_APART || apart_us <= TIMES_APART_US;
        if (is_near && (closest == NULL || numbers_apart < distance(closest->number, saved->number)))
            closest = entry;
    }
    return closest;
}

const struct alert_event *recent_events_claim(struct recent_events *recent, const struct alert_event *event)
{
    /* A notice follows from a change. An alert may follow from a timer, and thus at a later revision on this node. */
    uint64_t earliest_us = UINT64_MAX;
    if (!alert_kind_is_notice(event->kind))
        earliest_us = alert_event_onset(event) - MIN(LEAD_US, alert_event_onset(event));
    bool may_be_older = recent->awaited_us >= earliest_us;
    uint32_t first = may_be_older ? 0 : recent_events_index(recent, event->number - 1);
    if (first == recent->n)
        return NULL;

    uint64_t subject_hash = recent_events_subject_hash(recent, event->service, event->subject);
    for (uint32_t i = first; i < recent->n; i++) {
        struct recent_entry *entry = &recent->entries[i];
        if (!entry->is_awaited || entry->subject_hash != subject_hash)
            continue;
        const struct alert_event *saved = &entry->record->event;
        bool is_recent = saved->number >= event->number || saved->wall_us >= earliest_us;
        if (is_recent && say_the_same(saved, event)) {
            entry->is_awaited = false;
            return saved;
        }
    }
    return NULL;
}

/* ── adding ── */

static struct recent_entry entry_of(const struct recent_events *recent, struct alert_record *r)
{
    const struct alert_event *event = &r->event;
    size_t text_len = strlen(cstr_or_empty(event->service)) + strlen(cstr_or_empty(event->subject)) +
                      strlen(event->reason) + strlen(cstr_or_empty(event->details));
    uint64_t service_hash = recent_events_service_hash(recent, event->service);
    return (struct recent_entry){.record = r,
                                 .number = event->number,
                                 .service_hash = service_hash,
                                 .subject_hash = hash_name(event->subject, service_hash),
                                 .chunk = NO_CHUNK,
                                 .n_slots = (uint16_t)MIN(r->n_slots + text_len / SLOT_TEXT_BYTES, UINT16_MAX)};
}

/* Gives an entry another number. Its record may be shared with an alert, so it gets a new one. */
static void renumber(struct recent_entry *entry, uint64_t number)
{
    struct alert_record *old = entry->record;
    struct alert_event event = old->event;
    event.number = number;
    entry->record = alert_record_new(&event, old->spec);
    entry->number = number;
    alert_record_unref(old);
}

/* Inserts the entry at its number, and returns its index. Events that are in the way get the next higher numbers. */
static uint32_t insert(struct recent_events *recent, struct recent_entry entry)
{
    uint32_t at = recent->n;
    if (entry.number <= recent->last)
        at = recent_events_index(recent, entry.number - 1);
    memmove(&recent->entries[at + 1], &recent->entries[at], (recent->n - at) * sizeof(entry));
    recent->entries[at] = entry;
    recent->n++;
    recent->n_slots += entry.n_slots;

    for (uint32_t i = at + 1; i < recent->n && recent->entries[i].number <= recent->entries[i - 1].number; i++) {
        renumber(&recent->entries[i], recent->entries[i - 1].number + 1);
        recent->entries[i].chunk = NO_CHUNK; /* The store must not keep two events with one number. */
    }
    recent->last = MAX(recent->last, recent->entries[recent->n - 1].number);
    return at;
}

static void remove_entry(struct recent_events *recent, struct recent_entry *entry)
{
    size_t n_after = (size_t)(&recent->entries[recent->n] - entry) - 1;
    recent->n_slots -= entry->n_slots;
    alert_record_unref(entry->record);
    memmove(entry, entry + 1, n_after * sizeof(*entry));
    recent->n--;
}

void recent_events_append(struct recent_events *recent, struct alert_record *r)
{
    insert(recent, entry_of(recent, alert_record_ref(r)));
}

/* Returns a record of the saved event, with what only this node's own copy knows. `own` may be NULL. */
static struct alert_record *record_of_saved(const struct alert_event *saved, const struct alert_record *own)
{
    if (own == NULL)
        return alert_record_new(saved, saved->spec);
    struct alert_event event = *saved;
    if (event.since_us == 0)
        event.since_us = own->event.since_us;
    return alert_record_new(&event, own->spec != NULL ? own->spec : saved->spec);
}

static bool is_latest_of_service(const struct recent_events *recent, uint32_t at)
{
    for (uint32_t i = at + 1; i < recent->n; i++)
        if (recent->entries[i].service_hash == recent->entries[at].service_hash)
            return false;
    return true;
}

const struct alert_event *recent_events_merge(struct recent_events *recent, const struct alert_event *saved,
                                              struct saved_origin origin)
{
    struct recent_entry *copy = find_copy(recent, saved);
    bool is_known = copy != NULL && copy->number == saved->number && copy->record->event.wall_us == saved->wall_us;
    if (is_known) {
        copy->chunk = origin.chunk;
        copy->saved_len = origin.len;
        return NULL;
    }

    struct recent_entry entry = entry_of(recent, record_of_saved(saved, copy != NULL ? copy->record : NULL));
    entry.chunk = origin.chunk;
    entry.saved_len = origin.len;
    entry.is_awaited = copy == NULL && origin.is_running;
    if (entry.is_awaited)
        recent->awaited_us = MAX(recent->awaited_us, saved->wall_us);
    if (copy != NULL)
        remove_entry(recent, copy);

    uint32_t at = insert(recent, entry);
    recent->is_rearranged = true;
    return is_latest_of_service(recent, at) ? recent_events_at(recent, at) : NULL;
}
