/* Rewrites the current history chunk at most once per second when there are new events. If memory runs out, the write
 * is retried a second later. Loading skips invalid lines, such as hand-edited ones or those of another version. */
#include "notify/history.h"

#include <inttypes.h>
#include <stdio.h>

#include "notify/alert_line.h"

#define WRITE_MS 1000
#define PREFIX   "history/"

void history_init(struct history *h, struct alert_tracker *n, const struct history_callbacks *callbacks)
{
    *h = (struct history){.callbacks = *callbacks, .tracker = n};
}

void history_load(struct history *h, const char *key, const void *value, size_t len)
{
    uint32_t chunk;
    bool is_first = true;
    int end = 0;
    char line[ALERT_LINE_MAX];
    if (sscanf(key, PREFIX "%" SCNu32 "%n", &chunk, &end) != 1 || key[end] != '\0' || chunk < h->chunk || len == 0)
        return;
    h->chunk = chunk;
    h->from = h->saved;
    for (const char *at = value, *last = at + len; (at = alert_line_next(at, last, line)) != NULL;) {
        struct alert_event x;
        if (!alert_line_parse(line, &x) || x.number == 0)
            continue;
        alert_history_restore(h->tracker, &x);
        h->from = is_first ? x.number - 1 : h->from;
        is_first = false;
        h->saved = x.number;
    }
}

static void save_chunk(struct history *h, uint32_t chunk, const struct buf *value)
{
    char key[sizeof(PREFIX) + 10];
    (void)snprintf(key, sizeof(key), PREFIX "%010" PRIu32, chunk);
    h->callbacks.save(h->callbacks.arg, key, value != NULL ? value->data : NULL, value != NULL ? value->len : 0);
}

/* Rewrites the current chunk with as many events as fit. If it is full, starts a new one and deletes the oldest. */
static void write_chunk(struct history *h)
{
    const struct alert_event *x;
    struct buf value;
    buf_init(&value, 0);
    uint64_t number = h->from;
    while (value.len + ALERT_LINE_MAX <= HISTORY_CHUNK && (x = alert_history_next(h->tracker, number)) != NULL) {
        alert_line_write(x, &value);
        number = x->number;
    }
    if (!value.failed) {
        save_chunk(h, h->chunk, &value);
        h->saved = number;
    }
    if (value.len + ALERT_LINE_MAX > HISTORY_CHUNK) {
        h->from = number;
        h->chunk++;
        if (h->chunk >= HISTORY_CHUNKS)
            save_chunk(h, h->chunk - HISTORY_CHUNKS, NULL);
    }
    buf_fini(&value);
}

uint64_t history_tick(struct history *h, const struct loop_time *t)
{
    if (alert_history_next(h->tracker, h->saved) == NULL)
        return UINT64_MAX;
    if (t->mono_ms < h->next_ms)
        return h->next_ms;
    h->next_ms = t->mono_ms + WRITE_MS;
    write_chunk(h);
    return alert_history_next(h->tracker, h->saved) != NULL ? h->next_ms : UINT64_MAX;
}

void history_flush(struct history *h)
{
    uint64_t before;
    do {
        before = h->saved;
        if (alert_history_next(h->tracker, before) != NULL)
            write_chunk(h);
    } while (h->saved > before);
}
