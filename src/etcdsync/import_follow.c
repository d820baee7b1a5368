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
#define PAUSE_MS 1000 /* Delay before a retry after a failure. */
#define LOOK_MS  60000

static size_t range_end(const struct import_range *r, char *end)
{
    const struct import_source *s = &r->source;
    if (!s->is_name)
        return etcd_prefix_end(s->from, s->from_len, end);
    memcpy(end, s->from, s->from_len);
    end[s->from_len] = '/' + 1; /* The first key after all "name/..." keys. */
    return s->from_len + 1U;
}

/* Returns true if the etcd call succeeded. Reports the start and the end of an outage once each. */
static bool has_answered(struct import_range *r, int code, const char *why)
{
    struct import *m = r->import;
    if (m->is_failing != (code != 0 && code != ERR_NOTFOUND)) {
        m->is_failing = !m->is_failing;
        m->sink.tell(m->sink.arg, NULL, m->is_failing ? why : NULL);
    }
    return code == 0;
}

static void pause_for(struct import_range *r, uint64_t ms)
{
    r->due_ms = r->import->now_ms + ms;
    r->import->sink.wake(r->import->sink.arg);
}

static void copy_again(struct import_range *r)
{
    if (r->watcher != NULL)
        r->import->etcd->vtable->cancel(r->watcher);
    r->watcher = NULL;
    r->has_copy = false;
    r->revision = 0;
    r->n_odd = 0;
    pause_for(r, PAUSE_MS);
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

static int take_page(struct import_range *r, const struct etcd_range_result *page)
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
    r->has_copy = rc == 0;
    r->is_known = r->is_known || r->has_copy;
    r->received = r->revision;
    r->import->counts.copies += rc == 0;
    return rc;
}

static void page_done(void *arg, int code, const char *why, const struct etcd_range_result *page)
{
    struct import_range *r = arg;
    r->is_asking = false;
    if (!has_answered(r, code, why)) {
        copy_again(r);
        return;
    }
    if (r->revision == 0) {
        r->revision = page->header.revision;
        r->cluster = page->header.cluster;
        r->copy++;
    }
    if (page->header.cluster != r->cluster || take_page(r, page) != 0)
        copy_again(r);
    else
        pause_for(r, 0);
}

static void read_page(struct import_range *r)
{
    char end[IMPORT_KEY_MAX + 1];
    bool is_first = r->revision == 0;
    const struct etcd_range page = {
        .key = is_first ? r->source.from : r->next,
        .key_len = is_first ? r->source.from_len : r->next_len,
        .end = end,
        .end_len = range_end(r, end),
        .revision = r->revision,
        .limit = PAGE,
    };
    r->is_asking = true;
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
            rc = events[i].is_delete ? import_drop(r, kv) : import_put(r, kv);
    }
    if (rc != 0)
        copy_again(r);
    else if (n > 0)
        r->received = events[n - 1].kv.mod_revision;
}

static void on_ended(void *arg, int code, const char *why)
{
    struct import_range *r = arg;
    r->watcher = NULL;
    (void)has_answered(r, code, why);
    if (code == ERR_NOTFOUND)
        copy_again(r);
    else
        pause_for(r, PAUSE_MS);
}

static void watch(struct import_range *r)
{
    char end[IMPORT_KEY_MAX + 1];
    const struct etcd_watch w = {.key = r->source.from,
                                 .key_len = r->source.from_len,
                                 .end = end,
                                 .end_len = range_end(r, end),
                                 .from = r->received + 1};
    const struct etcd_watch_handler h = {.arg = r, .events = on_events, .ended = on_ended};
    r->watcher = r->import->etcd->vtable->watch(r->import->etcd, &w, &h);
    r->due_ms = r->import->now_ms + (r->watcher != NULL ? LOOK_MS : PAUSE_MS);
}

/* Checks the cluster ID, revision and key count. Undelivered events can explain one wrong count, so two are
 * required. */
static void look_done(void *arg, int code, const char *why, const struct etcd_range_result *found)
{
    struct import_range *r = arg;
    r->is_asking = false;
    if (!has_answered(r, code, why)) {
        pause_for(r, PAUSE_MS);
        return;
    }
    r->n_odd = (uint64_t)found->count != r->n_keys && !r->has_long ? r->n_odd + 1 : 0;
    if (found->header.cluster != r->cluster || found->header.revision < r->received || r->n_odd > 1)
        copy_again(r);
    else if (r->watcher == NULL)
        watch(r);
    else
        pause_for(r, r->n_odd > 0 ? PAUSE_MS : LOOK_MS);
}

static void look(struct import_range *r)
{
    char end[IMPORT_KEY_MAX + 1];
    const struct etcd_range all = {.key = r->source.from,
                                   .key_len = r->source.from_len,
                                   .end = end,
                                   .end_len = range_end(r, end),
                                   .count_only = true};
    r->is_asking = true;
    r->import->etcd->vtable->range(r->import->etcd, &all, CALL_MS, look_done, r);
}

void import_follow(struct import_range *r)
{
    if (r->is_asking || r->import->now_ms < r->due_ms)
        return;
    if (!r->has_copy)
        read_page(r);
    else if (r->revision != 0) { /* A resync has just completed, so the watch can start without an audit. */
        r->revision = 0;
        watch(r);
    } else {
        look(r);
    }
}

void import_unfollow(struct import_range *r)
{
    if (r->watcher != NULL)
        r->import->etcd->vtable->cancel(r->watcher);
    r->watcher = NULL;
}
