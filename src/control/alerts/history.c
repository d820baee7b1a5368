/* Saves the history in chunks, and loads them. Loading skips invalid lines, such as hand-edited ones.
 *
 * Each event knows its chunk. A write adds the events that have none to the newest chunk, whatever their age, so a new
 * leader saves what the previous one has missed, and erases nothing. It then rewrites the chunks that have lost events,
 * and joins neighbours that fit into one. */
#include "control/alerts/history.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "base/minmax.h"
#include "base/xalloc.h"
#include "control/alerts/alert_line.h"
#include "control/alerts/tracker.h"

#define WRITE_MS      1000
#define PROMPT_WRITES 10 /* These need no pause, so that a crash just after a few commands loses none of them. */
/* etcd keeps every version of a value until the next compaction, so only a small chunk is written again and again. */
#define OPEN_CHUNK_BYTES 2048
#define HEADER_FORMAT    "since %" PRIu64 " %" PRIu64 "\n"
#define LINES_BYTES      (HISTORY_CHUNK - sizeof("since 18446744073709551615 18446744073709551615\n"))

struct history_chunk {
    uint32_t index;
    uint32_t n_saved;  /* events that it has in the store */
    uint32_t n_events; /* those of them that are still in memory; see measure_chunks */
    size_t len;        /* their bytes */
    uint64_t after;    /* Their numbers are above this one, so that a pass over them can skip the older events. */
};

void history_init(struct history *h, struct alert_tracker *tracker, const struct history_callbacks *callbacks)
{
    *h = (struct history){.callbacks = *callbacks, .tracker = tracker};
}

void history_fini(struct history *h)
{
    free(h->chunks);
}

/* ── the list of chunks ── */

static bool has_lower_index(const void *chunk, uint64_t index)
{
    return ((const struct history_chunk *)chunk)->index < index;
}

/* Returns the position of the first chunk whose index is at least `index`. */
static size_t position_of(const struct history *h, uint32_t index)
{
    return array_lower_bound(h->chunks, sizeof(*h->chunks), h->n_chunks, index, has_lower_index);
}

static struct history_chunk *find_or_add_chunk(struct history *h, uint32_t index)
{
    size_t at = position_of(h, index);
    if (at < h->n_chunks && h->chunks[at].index == index)
        return &h->chunks[at];
    h->chunks = array_reserve(h->chunks, sizeof(*h->chunks), h->n_chunks, &h->cap, 16);
    memmove(&h->chunks[at + 1], &h->chunks[at], (h->n_chunks - at) * sizeof(*h->chunks));
    h->n_chunks++;
    h->chunks[at] = (struct history_chunk){.index = index, .after = h->tracker->history.last};
    return &h->chunks[at];
}

static void remove_chunk(struct history *h, size_t at)
{
    h->n_chunks--;
    memmove(&h->chunks[at], &h->chunks[at + 1], (h->n_chunks - at) * sizeof(*h->chunks));
}

/* Moves the events of one chunk to another, or to NO_CHUNK. */
static void move_events(struct history *h, const struct history_chunk *from, uint32_t to)
{
    struct recent_events *recent = &h->tracker->history;
    for (uint32_t i = recent_events_index(recent, from->after); i < recent->n; i++)
        if (recent->entries[i].chunk == from->index)
            recent->entries[i].chunk = to;
}

/* ── loading ── */

void history_reset(struct history *h)
{
    struct recent_events *recent = &h->tracker->history;
    for (uint32_t i = 0; i < recent->n; i++)
        recent->entries[i].chunk = NO_CHUNK;
    recent->is_rearranged = true;
    recent->was_paused = false;
    h->n_chunks = 0;
}

/* Extracts the index from a key such as "history/0000000007". Returns false for any other key. */
static bool parse_key(const char *key, uint32_t *index)
{
    int end = 0;
    if (sscanf(key, KV_HISTORY_PREFIX "%" SCNu32 "%n", index, &end) != 1)
        return false;
    return key[end] == '\0' && *index < NO_CHUNK / 2; /* Later chunks need indexes too. */
}

static void load_header(struct recent_events *recent, const char *line)
{
    uint64_t began_us, dropped_us;
    if (sscanf(line, "since %" SCNu64 " %" SCNu64, &began_us, &dropped_us) != 2 || began_us == 0)
        return;
    recent->began_us = recent->began_us != 0 ? MIN(recent->began_us, began_us) : began_us;
    recent->dropped_us = MAX(recent->dropped_us, dropped_us);
}

/* Merges the events in [at, end), and returns their number. */
static uint32_t load_lines(struct history *h, uint32_t index, const char *at, const char *end)
{
    char line[HISTORY_LINE_MAX];
    struct instance_spec *lost = NULL; /* from the previous line */
    const char *start = at;            /* of the event, including that line */
    uint32_t n_events = 0;

    while (alert_line_next(&at, end, line, sizeof(line))) {
        struct alert_event event;
        bool is_event = alert_line_parse(line, &event) && event.number != 0;
        if (is_event) {
            event.spec = lost;
            alert_history_merge(h->tracker, &event, index, (uint16_t)(at - start));
            n_events++;
        } else {
            load_header(&h->tracker->history, line);
        }

        spec_unref(lost);
        lost = is_event ? NULL : alert_line_parse_lost(line);
        if (lost == NULL)
            start = at;
    }
    spec_unref(lost);
    return n_events;
}

void history_load(struct history *h, const char *key, const void *value, size_t len)
{
    uint32_t index;
    if (strcmp(key, HISTORY_PAUSE_KEY) == 0)
        h->tracker->history.was_paused = len > 0;
    if (!parse_key(key, &index))
        return;
    size_t at = position_of(h, index);
    if (at < h->n_chunks && h->chunks[at].index == index) {
        h->chunks[at].after = 0; /* A merge may have renumbered its events. */
        move_events(h, &h->chunks[at], NO_CHUNK);
        remove_chunk(h, at);
        h->tracker->history.is_rearranged = true;
    }
    if (len == 0)
        return;
    uint32_t n_events = load_lines(h, index, value, (const char *)value + len);
    find_or_add_chunk(h, index)->n_saved = n_events;
    h->tracker->history.is_rearranged = true;
}

/* ── saving ── */

/* A `len` of 0 deletes the chunk. */
static void save_value(struct history *h, uint32_t index, const void *value, size_t len)
{
    char key[sizeof(KV_HISTORY_PREFIX "4294967295")];
    snprintf(key, sizeof(key), KV_HISTORY_PREFIX "%010" PRIu32, index);
    h->callbacks.save(h->callbacks.arg, key, value, len);
}

static void write_event(const struct alert_event *event, struct buf *out)
{
    if (alert_kind_is_loss(event->kind) && event->spec != NULL)
        alert_line_write_lost(event->spec, out);
    alert_line_write(event, out);
}

static void count_entry(struct history_chunk *chunk, const struct recent_entry *entry)
{
    chunk->n_events++;
    chunk->len += entry->saved_len;
    chunk->after = MIN(chunk->after, entry->number - 1);
}

/* Writes the chunk with its events and, if `takes_unsaved`, with those that have no chunk. Returns false if some do not
 * fit, which are then unsaved. */
static bool write_chunk(struct history *h, struct history_chunk *chunk, bool takes_unsaved)
{
    struct recent_events *recent = &h->tracker->history;
    struct buf value = {0};
    bool has_room = true;
    buf_printf(&value, HEADER_FORMAT, recent->began_us, recent->dropped_us);
    uint64_t after = takes_unsaved ? MIN(chunk->after, h->saved) : chunk->after;
    struct recent_entry *first = &recent->entries[recent_events_index(recent, after)];
    *chunk = (struct history_chunk){.index = chunk->index, .after = recent->last};

    for (struct recent_entry *entry = first; entry < recent->entries + recent->n; entry++) {
        bool is_wanted = entry->chunk == chunk->index || (takes_unsaved && entry->chunk == NO_CHUNK);
        if (!is_wanted)
            continue;
        entry->chunk = NO_CHUNK;
        size_t start = value.len;
        if (has_room)
            write_event(&entry->record->event, &value);
        has_room = has_room && chunk->len + (value.len - start) <= LINES_BYTES;
        if (!has_room) {
            value.len = start;
            continue;
        }
        entry->chunk = chunk->index;
        entry->saved_len = (uint16_t)(value.len - start);
        count_entry(chunk, entry);
    }

    chunk->n_saved = chunk->n_events;
    save_value(h, chunk->index, value.data, value.len);
    buf_fini(&value);
    return has_room;
}

/* Counts what each chunk still has in memory, and finds the oldest event that has no chunk. */
static void measure_chunks(struct history *h)
{
    const struct recent_events *recent = &h->tracker->history;
    struct history_chunk *chunk = NULL;
    for (size_t k = 0; k < h->n_chunks; k++)
        h->chunks[k] =
            (struct history_chunk){.index = h->chunks[k].index, .n_saved = h->chunks[k].n_saved, .after = recent->last};
    h->saved = recent->last;

    for (const struct recent_entry *entry = recent->entries; entry < recent->entries + recent->n; entry++) {
        if (entry->chunk == NO_CHUNK) {
            h->saved = MIN(h->saved, entry->number - 1);
            continue;
        }
        if (chunk == NULL || chunk->index != entry->chunk)
            chunk = find_or_add_chunk(h, entry->chunk);
        count_entry(chunk, entry);
    }
}

/* Returns the index of the chunk that takes new events. */
static uint32_t open_index(const struct history *h)
{
    if (h->n_chunks == 0)
        return 0;
    const struct history_chunk *last = &h->chunks[h->n_chunks - 1];
    if (last->n_events > 0)
        return last->index + 1;
    bool is_previous_open = h->n_chunks > 1 && last[-1].len < OPEN_CHUNK_BYTES;
    return is_previous_open ? last[-1].index : last->index;
}

static void save_unsaved(struct history *h)
{
    uint32_t index = open_index(h);
    while (!write_chunk(h, find_or_add_chunk(h, index), true))
        index++;

    /* The last chunk stays empty, because a leader of 4.0.0 overwrites that one with its own alerts. */
    if (h->chunks[h->n_chunks - 1].index == index)
        write_chunk(h, find_or_add_chunk(h, index + 1), false);
}

/* Lets the chunk at `at` take over the following ones that fit, except the last two, and writes it if it has changed.
 * Those are deleted only afterwards, so an interruption loses nothing. */
static void tidy_chunk(struct history *h, size_t at)
{
    struct history_chunk *chunk = &h->chunks[at];
    bool has_changed = chunk->n_events != chunk->n_saved;
    size_t end = at + 1;
    for (; end + 2 < h->n_chunks && chunk->len + h->chunks[end].len <= LINES_BYTES; end++) {
        const struct history_chunk *next = &h->chunks[end];
        has_changed |= next->n_events > 0;
        chunk->len += next->len;
        chunk->after = MIN(chunk->after, next->after);
        move_events(h, next, chunk->index);
    }

    if (has_changed && !write_chunk(h, chunk, false))
        h->tracker->history.is_rearranged = true;
    for (; end > at + 1; end--) {
        save_value(h, h->chunks[end - 1].index, NULL, 0);
        remove_chunk(h, end - 1);
    }
}

static bool is_saved(const struct history *h)
{
    const struct recent_events *recent = &h->tracker->history;
    return h->saved == recent->last && !recent->is_rearranged && !recent->was_paused;
}

bool history_pause(struct history *h)
{
    if (h->tracker->history.was_paused)
        return false;
    h->tracker->history.was_paused = true;
    h->callbacks.save(h->callbacks.arg, HISTORY_PAUSE_KEY, "yes\n", strlen("yes\n"));
    return true;
}

void history_flush(struct history *h)
{
    struct recent_events *recent = &h->tracker->history;
    if (is_saved(h))
        return;
    if (recent->is_rearranged)
        measure_chunks(h);
    recent->is_rearranged = false;

    if (h->saved < recent->last || recent->was_paused) /* After a pause, the first line may have to record a gap. */
        save_unsaved(h);
    h->saved = recent->last;
    for (size_t at = 0; at < h->n_chunks; at++)
        tidy_chunk(h, at);

    if (recent->was_paused)
        h->callbacks.save(h->callbacks.arg, HISTORY_PAUSE_KEY, NULL, 0);
    recent->was_paused = false;
}

uint64_t history_tick(struct history *h, const struct loop_time *t)
{
    uint64_t credit_ms = (PROMPT_WRITES - 1) * WRITE_MS;
    if (!is_saved(h) && h->paid_ms <= t->mono_ms + credit_ms) {
        h->paid_ms = MAX(h->paid_ms, t->mono_ms) + WRITE_MS;
        history_flush(h);
    }
    if (is_saved(h))
        return UINT64_MAX;
    return h->paid_ms - MIN(credit_ms, h->paid_ms);
}

/* ── metrics ── */

struct history_values {
    bool is_waiting;
};

static const struct metric rows[] = {
    {"history_waiting", "rollcall_history_waiting",
     "1 while this server has events that it has yet to save, otherwise 0.",
     METRIC_MEMBER(struct history_values, is_waiting)},
};
const struct metric_table history_metrics = METRIC_TABLE(INFO_NOTIFY, rows);

void history_collect(const struct history *h, bool is_leader, struct metric_sink *sink)
{
    const struct history_values values = {.is_waiting = is_leader && !is_saved(h)};
    metrics_emit(sink, &history_metrics, &values);
}
