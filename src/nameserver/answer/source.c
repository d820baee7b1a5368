/* Finds the response template for a DNS name, and rebuilds it if the cached one is outdated.
 *
 * A cached template is current while its stamp matches, which covers the version of the member list and the snapshot.
 *
 * Renewals do not change the version. A template therefore records the earliest lease expiry that it saw, which can
 * only make the TTL too short, and is rebuilt when that bound would start to shorten it. By then most instances have
 * renewed, and the bound moves a lease ahead. */
#include "nameserver/answer/source.h"

#include "nameserver/answer/records.h"
#include "nameserver/answer/region.h"
#include "nameserver/answer/window.h"
#include "base/counter.h"

#define REBUILD_MS     100 /* Least interval between rebuilds that only update the TTL, unless they are trivial. */
#define MEMBERS_PER_MS 16  /* A larger template waits longer, which limits these rebuilds to 1% of the time. */
#define TRIVIAL_MAX    64  /* A template of one member is trivial to rebuild if the list has at most this length. */

/* Returns when to rebuild a template only to update its TTL: once its earliest lease would shorten the TTL, but not
 * sooner than the cost of the rebuild allows. Returns UINT64_MAX if it has no records or they never expire. */
static uint64_t stale_ms_of(const struct response_template *t, const struct records_extent *extent, uint64_t now_ms)
{
    if (t->n_sets == 0 || t->expiry_ms == UINT64_MAX)
        return UINT64_MAX;
    bool is_trivial = extent->n_members == 1 && extent->n_scanned <= TRIVIAL_MAX;
    uint64_t earliest_ms = now_ms;
    if (!is_trivial)
        earliest_ms += REBUILD_MS + extent->n_members / MEMBERS_PER_MS;
    uint64_t ttl_ms = (uint64_t)t->sets[0].ttl_s * 1000;
    if (t->expiry_ms > earliest_ms + ttl_ms)
        return t->expiry_ms - ttl_ms;
    return earliest_ms;
}

/* Builds the selection's template, continuing from the state in `window`. Counts a cache miss. The caller owns the
 * result. */
static struct cached_template *build(struct response *resp, const struct selection *sel, uint16_t type,
                                     const struct member_window *window)
{
    counter_add(&resp->reader->counters.cache_misses, 1);
    struct records_extent extent = {.window = *window};
    records_fill(resp, sel, type, &extent);
    size_t size;
    struct cached_template *c =
        template_new_in(&resp->reader->scratch.source, offsetof(struct cached_template, tmpl), &size);
    c->size = size;
    c->window = extent.window;
    c->is_partial = extent.is_partial;
    c->stale_ms = stale_ms_of(&c->tmpl, &extent, resp->lease_ms);
    return c;
}

/* Prepares a template that was just built for a window (subset) of a long member list, and marks the window as used. A
 * new window gets a random rotation position and salt, or some members could be skipped in every cycle. That is omitted
 * if it has a fixed part, which means members that are in every window. */
static void enter_window(struct answer_reader *r, struct template_entry *entry, struct cached_template *c)
{
    if (c->window.is_new && !c->window.has_fixed_part) {
        c->window.salt = (uint32_t)rng_u64(&r->rng);
        entry->position = rotation_start((uint16_t)c->window.salt);
    }
    c->window.is_new = false;
    c->tmpl.salt = c->window.salt;
}

void source_refresh(struct response *resp, struct selection *sel, uint16_t type, uint64_t stamp)
{
    struct answer_reader *r = resp->reader;
    sel->entry = cache_find(&r->cache, sel->key); /* Earlier queries of the batch may have added or evicted it. */
    bool is_first_query = sel->entry == NULL;
    if (is_first_query)
        sel->entry = cache_add(&r->cache, sel->key, &r->rng);

    struct cached_template *c = sel->entry->cached;
    struct member_window window = {.unit = 0};
    bool is_usable = source_is_current(resp, c, stamp);
    if (c != NULL && c->is_partial) {
        bool has_moved = !window_spend(&c->window);
        bool is_too_short = c->window.is_udp_only && resp->rq->is_tcp;
        if (has_moved || is_too_short)
            is_usable = false;
        window = c->window;
    }
    if (!is_usable) {
        c = build(resp, sel, type, &window);
        c->stamp = stamp;
        enter_window(r, sel->entry, c);
        /* A template is kept from the second query on, but a window at once, because it holds the position. */
        if (is_first_query && !c->is_partial)
            cache_store(&r->cache, NULL, c, resp->rq->now_ms);
        else
            cache_store(&r->cache, sel->entry, c, resp->rq->now_ms);
    }
    c->is_used = true;
    sel->tmpl = &c->tmpl;
}

/* Resets the selection for an instance name, with the placeholder template_registered. Its node stands for many names,
 * so the hash is that of the query name. */
static void use_instance_name(const struct response *resp, struct selection *sel)
{
    const struct member *instance = sel->member;
    /* The exact form keeps domains apart that differ only in '_' and '-'. */
    uint64_t hash = hash_padded(resp->q->exact, resp->q->name_len, resp->reader->db->key);
    *sel = (struct selection){.node = &instance_node,
                              .tmpl = &template_registered,
                              .name = instance->service,
                              .member = instance,
                              .hash = hash};
}

void source_set_template_and_regions(struct response *resp, struct selection *sel)
{
    if (sel->node == &instance_node)
        use_instance_name(resp, sel);
    else
        source_use_node(resp->reader, sel, resp->q->type);
    if (sel->tmpl == &template_registered && resp->snapshot->regions != NULL)
        region_select(resp, sel);
}

void source_select(struct response *resp, struct selection *sel)
{
    source_set_template_and_regions(resp, sel);
    if (sel->tmpl == &template_registered) {
        source_set_key(sel, resp->q->type);
        sel->entry = cache_find(&resp->reader->cache, sel->key);
        source_load(resp, sel, resp->q->type);
    }
    response_select(resp->reader, sel, resp->q->type);
}
