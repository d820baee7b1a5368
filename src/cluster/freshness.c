/* Tracks the age of this node's view of etcd. Every instance write also writes the key `last`, so its revision is that
 * of the latest change. The node reads this key linearizably every max_staleness_ms / 3. Once the registry has received
 * that revision, it is complete as of the time the read was sent. STORE_SYNC makes the same read on demand, and
 * concurrent requests share it.
 *
 * With a view older than max_staleness_ms, the node neither acknowledges requests nor expires leases (rule 3), because
 * another node may have taken over and removed an instance. The age is checked at the start of each event loop
 * iteration, before any request, so a resumed process notices immediately.
 *
 * If the watch fails to deliver a revision that the read has seen, the watch is restarted. If the revision of `last`
 * decreases, etcd was restored and the node resyncs. */
#include "cluster/private.h"

#define SYNC_MS   2000 /* Timeout of a STORE_SYNC request. */
#define SYNCS_MAX 4    /* STORE_SYNC starts another read only if fewer than this many are in flight. */

static const char no_view[] = "cannot confirm the current revision with etcd";

bool view_is_fresh(const struct cluster *c)
{
    bool is_member = c->session.was_taken && !c->is_left && !c->is_superseded;
    return is_member && c->fresh_ms != 0 && c->now_ms - c->fresh_ms < c->options.freshness_ms;
}

bool cluster_is_outrun(const struct cluster *c, uint64_t boot_ms)
{
    return c->was_trusted && boot_ms - c->fresh_ms >= c->options.freshness_ms;
}

int view_sync(struct cluster *c, const struct store_op *op)
{
    struct item *i = item_new(NEWS_DONE, op->ticket);
    if (i == NULL)
        return ERR_NOMEM;
    i->deadline_ms = c->now_ms + SYNC_MS;
    list_push(&c->syncs, &i->link);
    return 0;
}

/* ── freshness reads ── */

static void give_back(struct cluster *c, struct look *l)
{
    list_splice(&l->syncs, &c->syncs); /* Keep the oldest requests first: those of this read. */
    list_splice(&c->syncs, &l->syncs);
    l->is_used = false;
}

/* Triggers a resync if the response shows that etcd was replaced or restored. */
static void check_etcd(struct cluster *c, const struct look *l, const struct etcd_header *header)
{
    if (header->cluster != c->epoch.cluster || header->revision < l->received || l->revision < l->last)
        copy_want(c, "etcd was replaced or restored");
}

static void look_done(void *arg, int code, const char *why, const struct etcd_range_result *r)
{
    struct look *l = arg;
    struct cluster *c = l->cluster;
    bool is_answer = etcd_answered(c, code, why);
    cluster_wake(c);
    if (!is_answer || c->copy.is_wanted || l->copy != c->copy.number) {
        give_back(c, l);
        return;
    }
    l->is_answered = true;
    l->revision = r->n > 0 ? r->kvs[0].mod_revision : 0;
    l->answered_ms = c->now_ms;
    c->newest = r->header.revision;
    c->newest_last = l->revision;
    check_etcd(c, l, &r->header);
}

static void look(struct cluster *c)
{
    char key[KEY_MAX];
    const struct etcd_range r = {.key = key, .key_len = key_name(c, "last", "", key), .keys_only = true};
    for (size_t i = 0; i < LOOKS; i++) {
        struct look *l = &c->looks[i];
        if (l->is_used)
            continue;
        l->is_used = true;
        l->is_answered = false;
        l->copy = c->copy.number;
        l->sent_ms = c->now_ms;
        l->received = c->received;
        l->last = c->last;
        if (!writes_haunt(c)) /* STORE_SYNC requests wait until abandoned creates are resolved (rule 10). */
            list_splice(&l->syncs, &c->syncs);
        c->parts.etcd->vtable->range(c->parts.etcd, &r, CALL_MS, look_done, l);
        return;
    }
}

static size_t on_their_way(const struct cluster *c)
{
    size_t n = 0;
    for (size_t i = 0; i < LOOKS; i++)
        n += c->looks[i].is_used && !c->looks[i].is_answered;
    return n;
}

/* ── confirmation and timeouts ── */

/* The registry has caught up with this read: records the freshness and completes its STORE_SYNC requests. */
static void confirmed(struct cluster *c, struct look *l)
{
    if (l->sent_ms > c->fresh_ms)
        c->fresh_ms = l->sent_ms;
    while (!list_is_empty(&l->syncs))
        item_answer(c, CONTAINER_OF(l->syncs.next, struct item, link), NEWS_DONE, 0, NULL);
    l->is_used = false;
}

void view_follow(struct cluster *c)
{
    int64_t told = news_told(c);
    for (size_t i = 0; i < LOOKS; i++) {
        struct look *l = &c->looks[i];
        if (!l->is_used || !l->is_answered)
            continue;
        if (c->copy.is_wanted || l->copy != c->copy.number)
            give_back(c, l);
        else if (l->revision <= told)
            confirmed(c, l);
    }
    c->is_ready = c->is_ready || (!c->copy.is_wanted && told == c->received);
    if (!c->copy.is_wanted && !writes_haunt(c) && !list_is_empty(&c->syncs) && on_their_way(c) < SYNCS_MAX)
        look(c);
    /* Resume only after the pause has been reported to the registry, however short it was. */
    if (c->is_paused && c->is_pause_told && !c->copy.is_wanted && told == c->received && view_is_fresh(c)) {
        c->is_paused = false;
        c->was_trusted = true;
        cluster_wake(c); /* There may be orphaned instances to adopt or a leader to elect. */
    }
}

static void end_late(struct cluster *c, struct list *syncs)
{
    while (!list_is_empty(syncs)) {
        struct item *i = CONTAINER_OF(syncs->next, struct item, link);
        if (i->deadline_ms > c->now_ms)
            return;
        item_answer(c, i, NEWS_FAILED, ERR_UNAVAILABLE, no_view);
    }
}

void view_begin(struct cluster *c)
{
    end_late(c, &c->syncs);
    for (size_t i = 0; i < LOOKS; i++) {
        struct look *l = &c->looks[i];
        end_late(c, &l->syncs);
        bool is_silent = l->is_used && l->is_answered && l->revision > c->received &&
                         l->answered_ms + c->options.freshness_ms < c->now_ms &&
                         c->copy.heard_ms + c->options.freshness_ms < c->now_ms;
        if (is_silent && copy_is_followed(c))
            copy_watch_again(c);
    }
    if (is_due(c, c->look_ms)) { /* This timer also ensures that all other deadlines are checked regularly. */
        c->look_ms = due_in(c, c->options.freshness_ms / 3);
        if (!c->copy.is_wanted)
            look(c);
    }
    if (!view_is_fresh(c))
        c->is_paused = true;
    c->was_trusted = !c->is_paused;
}
