/* Saves the history of alert events in the store, and loads it. The current chunk is rewritten at most once per second
 * when there are new events. Loading skips invalid lines, such as hand-edited ones. */
#include "control/alerts/history.h"

#include <inttypes.h>
#include <stdio.h>

#include "control/alerts/alert_line.h"

#define WRITE_MS 1000

void history_init(struct history *h, struct alert_tracker *tracker, const struct history_callbacks *callbacks)
{
    *h = (struct history){.callbacks = *callbacks, .tracker = tracker};
}

/* Extracts the chunk number from a key such as "history/0000000007". Returns false for any other key. */
static bool parse_key(const char *key, uint32_t *chunk)
{
    int end = 0;
    if (sscanf(key, HISTORY_KEY "%" SCNu32 "%n", chunk, &end) != 1)
        return false;
    return key[end] == '\0';
}

void history_load(struct history *h, const char *key, const void *value, size_t len)
{
    uint32_t chunk;
    if (!parse_key(key, &chunk))
        return;
    if (chunk < h->chunk || len == 0)
        return;
    h->chunk = chunk;
    h->from = h->saved;

    const char *at = value;
    const char *end = at + len;
    char line[ALERT_LINE_MAX];
    bool is_first = true;
    struct instance_spec *lost = NULL; /* from the previous line */
    while (alert_line_next(&at, end, line)) {
        struct alert_event event;
        bool is_valid = alert_line_parse(line, &event);
        event.spec = lost;
        if (is_valid && event.number != 0)
            alert_history_restore(h->tracker, &event);
        spec_unref(lost);
        lost = alert_line_parse_lost(line);

        if (!is_valid || event.number == 0)
            continue;
        if (is_first)
            h->from = event.number - 1;
        is_first = false;
        h->saved = event.number;
    }
    spec_unref(lost);
}

/* A `len` of 0 deletes the chunk. */
static void save_chunk(struct history *h, uint32_t chunk, const void *value, size_t len)
{
    char key[sizeof(HISTORY_KEY "4294967295")];
    snprintf(key, sizeof(key), HISTORY_KEY "%010" PRIu32, chunk);
    h->callbacks.save(h->callbacks.arg, key, value, len);
}

static bool has_room_for_line(const struct buf *chunk)
{
    return chunk->len + 2 * ALERT_LINE_MAX <= HISTORY_CHUNK;
}

/* Rewrites the current chunk with as many events as fit. If it is full, starts a new one and deletes the oldest. */
static void write_chunk(struct history *h)
{
    struct buf value = {0};
    uint64_t last_number = h->from;
    while (has_room_for_line(&value)) {
        const struct alert_event *event = alert_history_next(h->tracker, last_number);
        if (event == NULL)
            break;
        if (alert_kind_is_loss(event->kind) && event->spec != NULL)
            alert_line_write_lost(event->spec, &value);
        alert_line_write(event, &value);
        last_number = event->number;
    }

    save_chunk(h, h->chunk, value.data, value.len);
    h->saved = last_number;

    if (!has_room_for_line(&value)) {
        h->from = last_number;
        h->chunk++;
        if (h->chunk >= HISTORY_CHUNKS)
            save_chunk(h, h->chunk - HISTORY_CHUNKS, NULL, 0);
    }

    buf_fini(&value);
}

static bool has_unsaved_events(const struct history *h)
{
    return alert_history_next(h->tracker, h->saved) != NULL;
}

uint64_t history_tick(struct history *h, const struct loop_time *t)
{
    if (has_unsaved_events(h) && t->mono_ms >= h->next_ms) {
        h->next_ms = t->mono_ms + WRITE_MS;
        write_chunk(h);
    }
    if (has_unsaved_events(h))
        return h->next_ms;
    return UINT64_MAX;
}

void history_flush(struct history *h)
{
    while (has_unsaved_events(h))
        write_chunk(h);
}
