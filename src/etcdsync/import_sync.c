/* Keeps one import source in sync: a full read at one revision (a resync) in pages of PAGE keys, then a watch from the
 * next revision.
 *
 * After a lost connection, the watch resumes where it stopped, provided that the etcd cluster ID is unchanged and the
 * revision has not decreased. Otherwise, or if the missing revisions are compacted, the source is resynced, which is
 * cheap for unchanged keys. Some etcd versions lose events, so the key count is verified every AUDIT_MS. */
#include "etcdsync/import_private.h"

#include <string.h>

#define PAGE     5000
#define CALL_MS  5000
#define RETRY_MS 1000 /* Delay before a retry after a failure. */
#define AUDIT_MS 60000

/* A SkyDNS range starts before the final slash, so that it includes the key of the domain itself. */
static size_t range_start_len(const struct import_range *r)
{
    return r->source.prefix_len - (r->source.form == IMPORT_SKYDNS ? 1U : 0U);
}

static size_t range_end(const struct import_range *r, char *end)
{
    const struct import_source *s = &r->source;
    if (!s->is_name)
        return etcd_prefix_end(s->prefix, s->prefix_len, end);
    memcpy(end, s->prefix, s->prefix_len);
    end[s->prefix_len] = '/' + 1; /* The first key after all "name/..." keys. */
    return s->prefix_len + 1U;
}

/* Returns true if the etcd call succeeded. Reports the start and the end of an outage once each. */
static bool check_result(struct import_range *r, int code, const char *reason)
{
    struct import *m = r->import;
    if (m->is_failing != (code != 0 && code != ERR_NOTFOUND)) {
        m->is_failing = !m->is_failing;
        m->sink.report(m->sink.arg, NULL, m->is_failing ? reason : NULL);
    }
    return code == 0;
}

static void schedule_in(struct import_range *r, uint64_t ms)
{
    r->due_ms = r->import->now_ms + ms;
    r->import->sink.wake(r->import->sink.arg);
}

static void request_resync(struct import_range *r)
{
    if (r->watcher != NULL)
        r->import->etcd->vtable->cancel(r->watcher);
    r->watcher = NULL;
    r->is_synced = false;
    r->revision = 0;
    r->n_mismatches = 0;
    schedule_in(r, RETRY_MS);
}

/* ── resync ── */

/* Sets the start of the next page to the successor of the key `last`, by appending a zero byte. */
static void next_after(struct import_range *r, const struct etcd_kv *last)
{
    bool is_long = last->key_len >= sizeof(r->next);
    r->next_len = (uint16_t)(is_long ? sizeof(r->next) : last->key_len + 1);
    memcpy(r->next, last->key, r->next_len - 1U);
    r->next[r->next_len - 1] = is_long ? '\xff' : '\0';
}

static int apply_page(struct import_range *r, const struct etcd_range_result *page)
{
    int rc = 0;
    for (size_t i = 0; i < page->n && rc == 0; i++)
        rc = import_put(r, &page->kvs[i]);
    if (rc != 0 || (page->more && page->n > 0)) {
        if (rc == 0)
            next_after(r, &page->kvs[page->n - 1]);
        return rc;
    }
    rc = import_sweep(r);
    r->is_synced = rc == 0;
    r->was_synced = r->was_synced || r->is_synced;
    r->received = r->revision;
    r->import->counts.resyncs += rc == 0;
    return rc;
}

static void page_done(void *arg, int code, const char *reason, const struct etcd_range_result *page)
{
    struct import_range *r = arg;
    r->is_pending = false;
    if (!check_result(r, code, reason)) {
        request_resync(r);
        return;
    }
    if (r->revision == 0) {
        r->revision = page->header.revision;
        r->cluster = page->header.cluster;
        r->generation++;
    }
    if (page->header.cluster != r->cluster || apply_page(r, page) != 0)
        request_resync(r);
    else
        schedule_in(r, 0);
}

static void read_page(struct import_range *r)
{
    char end[IMPORT_KEY_MAX + 1];
    bool is_first = r->revision == 0;
    const struct etcd_range page = {
        .key = is_first ? r->source.prefix : r->next,
        .key_len = is_first ? range_start_len(r) : r->next_len,
        .end = end,
        .end_len = range_end(r, end),
        .revision = r->revision,
        .limit = PAGE,
    };
    r->is_pending = true;
    r->import->etcd->vtable->range(r->import->etcd, &page, CALL_MS, page_done, r);
}

/* ── watch ── */

static void on_events(void *arg, const struct etcd_header *header, const struct etcd_event *events, size_t n)
{
    struct import_range *r = arg;
    int rc = 0;
    (void)header;
    for (size_t i = 0; i < n && rc == 0; i++) {
        const struct etcd_kv *kv = &events[i].kv;
        if (kv->mod_revision > r->received) /* Skip repeated events. */
            rc = events[i].is_delete ? import_delete(r, kv) : import_put(r, kv);
    }
    if (rc != 0)
        request_resync(r);
    else if (n > 0)
        r->received = events[n - 1].kv.mod_revision;
}

static void on_ended(void *arg, int code, const char *reason)
{
    struct import_range *r = arg;
    r->watcher = NULL;
    (void)check_result(r, code, reason);
    if (code == ERR_NOTFOUND)
        request_resync(r);
    else
        schedule_in(r, RETRY_MS);
}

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
    r->due_ms = r->import->now_ms + (r->watcher != NULL ? AUDIT_MS : RETRY_MS);
}

/* Checks the cluster ID, revision and key count. Undelivered events can explain one wrong count, so two are
 * required. */
static void audit_done(void *arg, int code, const char *reason, const struct etcd_range_result *found)
{
    struct import_range *r = arg;
    r->is_pending = false;
    if (!check_result(r, code, reason)) {
        schedule_in(r, RETRY_MS);
        return;
    }
    r->n_mismatches = (uint64_t)found->count != r->n_keys && !r->has_long_keys ? r->n_mismatches + 1 : 0;
    if (found->header.cluster != r->cluster || found->header.revision < r->received || r->n_mismatches > 1)
        request_resync(r);
    else if (r->watcher == NULL)
        start_watch(r);
    else
        schedule_in(r, r->n_mismatches > 0 ? RETRY_MS : AUDIT_MS);
}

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
    if (!r->is_synced)
        read_page(r);
    else if (r->revision != 0) { /* A resync has just completed, so the watch can start without an audit. */
        r->revision = 0;
        start_watch(r);
    } else {
        start_audit(r);
    }
}

void import_unwatch(struct import_range *r)
{
    if (r->watcher != NULL)
        r->import->etcd->vtable->cancel(r->watcher);
    r->watcher = NULL;
}
