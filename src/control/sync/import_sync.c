/* Reads and watches one etcd prefix from which instances are imported. A full read at one revision (a resync), in pages
 * of PAGE keys, is followed by a watch from the next revision.
 *
 * After a lost connection, the watch resumes where it stopped, provided that the etcd cluster ID is unchanged and the
 * revision has not decreased. Otherwise, or if the missing revisions are compacted or too large for one response, the
 * source is resynced, which is cheap for unchanged keys. Some etcd versions lose events, so the key count is verified
 * every AUDIT_MS. */
#include "control/sync/import_private.h"

#include <string.h>

#include "base/text/cstr.h"

#define PAGE     5000
#define PAGE_MIN 20 /* This many of etcd's largest values (1.5 MiB) fit in the etcd client's buffer. */
#define CALL_MS  5000
#define RETRY_MS 1000 /* Delay before a retry after a failure. */
#define AUDIT_MS 60000

/* Returns how many bytes of the source's prefix form the first key of its range. A SkyDNS range starts before the final
 * slash, so that it includes the key of the domain itself. */
static size_t range_start_len(const struct import_range *r)
{
    if (r->source.form == IMPORT_SKYDNS)
        return r->source.prefix_len - 1U;
    return r->source.prefix_len;
}

/* Writes the first key after the source's range, and returns its length. */
static size_t range_end(const struct import_range *r, char *end)
{
    const struct import_source *s = &r->source;
    if (!s->prefix_is_service)
        return etcd_prefix_end(s->prefix, s->prefix_len, end);
    memcpy(end, s->prefix, s->prefix_len);
    end[s->prefix_len] = '/' + 1; /* The first key after all "name/..." keys. */
    return s->prefix_len + 1U;
}

/* Notes the result of an etcd call, and reports the start and the end of an outage once each. */
static void track_outage(struct import *m, int code, const char *reason)
{
    bool is_failing = code != 0 && code != ERR_NOTFOUND; /* ERR_NOTFOUND means that a revision was compacted. */
    if (is_failing == m->is_failing)
        return;
    m->is_failing = is_failing;
    m->sink.report(m->sink.arg, NULL, is_failing ? reason : NULL);
}

/* Makes the source's next step due in `ms`, and wakes the event loop. */
static void schedule_in(struct import_range *r, uint64_t ms)
{
    r->due_ms = r->import->now_ms + ms;
    r->import->sink.wake(r->import->sink.arg);
}

/* Cancels the watch, and schedules a full read of the source in RETRY_MS. */
static void request_resync(struct import_range *r)
{
    import_unwatch(r);
    r->state = IMPORT_FIRST_PAGE;
    r->n_mismatches = 0;
    schedule_in(r, RETRY_MS);
}

static int parse_value(const void *source, const struct etcd_kv *kv, struct import_instance *out, struct err *e)
{
    return import_read(source, kv, out, e);
}

/* ── resync ── */

/* Sets the start of the next page to the successor of the key `last`, by appending a zero byte. */
static void next_after(struct import_range *r, const struct etcd_kv *last)
{
    if (last->key_len < sizeof(r->next)) {
        cstr_from_bytes(r->next, last->key, last->key_len);
        r->next_len = (uint16_t)(last->key_len + 1);
    } else { /* Skip the keys that start in the same way, which are also too long to be imported. */
        memcpy(r->next, last->key, sizeof(r->next) - 1);
        r->next[sizeof(r->next) - 1] = '\xff';
        r->next_len = sizeof(r->next);
    }
}

/* Applies the keys of a page. The last page completes the resync. */
static void apply_page(struct import_range *r, const struct etcd_range_result *page)
{
    for (size_t i = 0; i < page->n; i++)
        import_put(r, &page->kvs[i], parse_value, &r->source);
    if (page->more && page->n > 0) {
        next_after(r, &page->kvs[page->n - 1]);
        r->state = IMPORT_NEXT_PAGE;
        return;
    }
    import_sweep(r);
    r->state = IMPORT_RESYNCED;
    r->was_synced = true;
    r->received = r->revision;
    r->import->counts.resyncs++;
}

/* Receives one page of a resync, applies it, and schedules the next step. The first page fixes the revision of the
 * others. After an error, during a pause, or if etcd was replaced, the resync starts over, with smaller pages if this
 * one was too large. */
static void page_done(void *arg, int code, const char *reason, const struct etcd_range_result *page)
{
    struct import_range *r = arg;
    r->is_pending = false;
    track_outage(r->import, code, reason);

    bool was_too_large = code == ERR_SPACE;
    if (was_too_large && (PAGE >> r->page_shift) > PAGE_MIN)
        r->page_shift += 2; /* A quarter of the size. */
    if (code != 0 || import_is_paused(r->import)) {
        request_resync(r);
        return;
    }

    if (r->state == IMPORT_FIRST_PAGE) {
        r->revision = page->header.revision;
        r->cluster = page->header.cluster;
        r->generation++;
    } else if (page->header.cluster != r->cluster) {
        request_resync(r);
        return;
    }

    apply_page(r, page);
    schedule_in(r, 0);
}

/* Requests the first page of a resync, or the next one at the revision of the first. page_done receives it. */
static void read_page(struct import_range *r)
{
    char end[IMPORT_KEY_MAX + 1];
    struct etcd_range page = {.end = end, .end_len = range_end(r, end), .limit = PAGE >> r->page_shift};
    if (r->state == IMPORT_FIRST_PAGE) {
        page.key = r->source.prefix;
        page.key_len = range_start_len(r);
    } else {
        page.key = r->next;
        page.key_len = r->next_len;
        page.revision = r->revision;
    }
    r->is_pending = true;
    r->import->etcd->vtable->range(r->import->etcd, &page, CALL_MS, page_done, r);
}

/* ── watch ── */

/* Applies the events of the watch to the imported keys. During a pause, they trigger a resync instead. */
static void on_events(void *arg, const struct etcd_header *header, const struct etcd_event *events, size_t n)
{
    struct import_range *r = arg;
    if (n > 0 && import_is_paused(r->import)) {
        request_resync(r);
        return;
    }
    for (size_t i = 0; i < n; i++) {
        const struct etcd_kv *kv = &events[i].kv;
        if (kv->mod_revision <= r->received) /* Skip repeated events. */
            continue;
        if (events[i].is_delete)
            import_delete(r, kv);
        else
            import_put(r, kv, parse_value, &r->source);
    }
    if (n > 0)
        r->received = events[n - 1].kv.mod_revision;
}

/* Called when the watch has failed. Schedules a resync if a new watch would fail too, because its revisions are
 * compacted (ERR_NOTFOUND) or too large (ERR_SPACE). Otherwise schedules an audit, which restarts the watch. */
static void on_ended(void *arg, int code, const char *reason)
{
    struct import_range *r = arg;
    r->watcher = NULL;
    track_outage(r->import, code, reason);
    if (code == ERR_NOTFOUND || code == ERR_SPACE)
        request_resync(r);
    else
        schedule_in(r, RETRY_MS);
}

/* Watches the source from the first revision not yet received, and sets the time of the next audit. */
static void start_watch(struct import_range *r)
{
    char end[IMPORT_KEY_MAX + 1];
    const struct etcd_watch w = {.key = r->source.prefix,
                                 .key_len = range_start_len(r),
                                 .end = end,
                                 .end_len = range_end(r, end),
                                 .from = r->received + 1};
    const struct etcd_watch_handler h = {.arg = r, .events = on_events, .ended = on_ended};
    r->watcher = r->import->etcd->vtable->watch(r->import->etcd, &w, &h);
    r->due_ms = r->import->now_ms + AUDIT_MS;
}

/* Receives the result of an audit. Requests a resync if etcd was replaced or restored, or if the key count is wrong
 * twice in a row, since undelivered events can explain one wrong count. Otherwise restarts a lost watch, or schedules
 * the next audit. */
static void audit_done(void *arg, int code, const char *reason, const struct etcd_range_result *found)
{
    struct import_range *r = arg;
    r->is_pending = false;
    track_outage(r->import, code, reason);
    if (code != 0) {
        schedule_in(r, RETRY_MS);
        return;
    }

    if ((uint64_t)found->count != r->n_keys && !r->has_long_keys)
        r->n_mismatches++;
    else
        r->n_mismatches = 0;

    bool has_other_history = found->header.cluster != r->cluster || found->header.revision < r->received;
    if (has_other_history || r->n_mismatches > 1)
        request_resync(r);
    else if (r->watcher == NULL)
        start_watch(r);
    else if (r->n_mismatches > 0)
        schedule_in(r, RETRY_MS);
    else
        schedule_in(r, AUDIT_MS);
}

/* Requests the number of keys in the source, which audit_done compares with the tracked keys. */
static void start_audit(struct import_range *r)
{
    char end[IMPORT_KEY_MAX + 1];
    const struct etcd_range all = {.key = r->source.prefix,
                                   .key_len = range_start_len(r),
                                   .end = end,
                                   .end_len = range_end(r, end),
                                   .count_only = true};
    r->is_pending = true;
    r->import->etcd->vtable->range(r->import->etcd, &all, CALL_MS, audit_done, r);
}

void import_sync(struct import_range *r)
{
    if (r->is_pending || r->import->now_ms < r->due_ms)
        return;
    switch (r->state) {
    case IMPORT_FIRST_PAGE:
    case IMPORT_NEXT_PAGE:
        read_page(r);
        break;
    case IMPORT_RESYNCED:
        r->state = IMPORT_FOLLOWING;
        start_watch(r);
        break;
    case IMPORT_FOLLOWING:
        start_audit(r);
        break;
    }
}

void import_unwatch(struct import_range *r)
{
    if (r->watcher != NULL)
        r->import->etcd->vtable->cancel(r->watcher);
    r->watcher = NULL;
}
