/* Finds the prebuilt DNS records (the response template) of a name that exists. A static name has its template in its
 * node. For a registered name, the worker looks in its cache and builds the template if it is missing or outdated.
 * Internal to answer/.
 *
 * The steps are separate so that a batch can prefetch between them; source_select takes all of them at once:
 *
 *     source_use_node ──► region_select ──► source_set_key ──► source_find_entry ──► source_load */
#ifndef NAMESERVER_ANSWER_SOURCE_H
#define NAMESERVER_ANSWER_SOURCE_H

#include "nameserver/answer/response.h"
#include "base/hash.h"

/* Sets the cache key of a registered name for a query type and the selected regions. Rare types share one key. */
static inline void source_set_key(struct selection *sel, uint16_t type)
{
    if (type > DNS_SRV)
        type = 0;
    uint64_t variant = type | (uint32_t)sel->client_region << 8 | (uint32_t)sel->target_region << 16;
    sel->key = sel->hash + variant * HASH_C1;
}

/* Sets sel->tmpl from sel->node, which must be in the name table, and prefetches what the next step needs. For a
 * registered name, that is the placeholder template_registered, and the cache key is set too, ignoring regions. */
static inline void source_use_node(const struct answer_reader *r, struct selection *sel, uint16_t type)
{
    sel->tmpl = node_template(sel->node);
    sel->entry = NULL;
    if (sel->tmpl != &template_registered) {
        prefetch_lines(sel->tmpl, TEMPLATE_LINES);
        return;
    }
    sel->name = node_members(sel->node);
    sel->member = NULL;
    sel->client_region = 0;
    sel->target_region = 0;
    sel->hash = sel->node->hash;
    source_set_key(sel, type);
    __builtin_prefetch(sel->name);
    __builtin_prefetch(cache_bucket(&r->cache, sel->key));
}

/* Sets sel->entry to the cache entry of sel->key, or NULL, and prefetches its template. Returns false if no template is
 * cached. */
static inline bool source_find_entry(const struct answer_reader *r, struct selection *sel)
{
    sel->entry = cache_find(&r->cache, sel->key);
    if (sel->entry == NULL || sel->entry->cached == NULL)
        return false;
    prefetch_lines(&sel->entry->cached->stamp, TEMPLATE_LINES);
    return true;
}

/* Returns the version of the published data from which the selection's template is to be built. */
static inline uint64_t source_version(const struct selection *sel)
{
    if (sel->target_region != 0) /* The list was read when the region was chosen. */
        return sel->version;
    return atomic_load_explicit(&sel->name->version, memory_order_acquire);
}

/* Returns the value that a cached template must have in `stamp` to be valid for the selection. */
static inline uint64_t source_stamp(const struct response *resp, const struct selection *sel)
{
    uint64_t of_data = source_version(sel) * HASH_C2 + resp->snapshot->stamp;
    /* A member is found before the version is read, so a newer version does not imply that the member is current. */
    return of_data + sel->key + (uintptr_t)sel->node + (uintptr_t)sel->member;
}

/* Returns true if the template, which may be NULL, matches the published data and its TTL needs no update. */
static inline bool source_is_current(const struct response *resp, const struct cached_template *c, uint64_t stamp)
{
    return c != NULL && c->stamp == stamp && c->stale_ms > resp->lease_ms;
}

/* The slow path of source_load. Creates the cache entry if it is missing, charges the query to the window of a long
 * list, and builds the template if it is absent or outdated. Sets sel->entry and sel->tmpl. */
void source_refresh(struct response *resp, struct selection *sel, uint16_t type, uint64_t stamp);

/* Sets sel->tmpl and sel->entry for the registered name in resp->q. The template is valid until the batch ends. */
static inline void source_load(struct response *resp, struct selection *sel, uint16_t type)
{
    uint64_t stamp = source_stamp(resp, sel);
    struct cached_template *c = NULL;
    if (sel->entry != NULL)
        c = sel->entry->cached;
    if (!source_is_current(resp, c, stamp) || c->is_partial) {
        source_refresh(resp, sel, type, stamp);
        return;
    }
    c->is_used = true;
    sel->tmpl = &c->tmpl;
}

/* Sets sel->tmpl for sel->node: a static name's own template, or the placeholder template_registered for a registered
 * name, whose records source_load supplies later. If regions are configured, also chooses the client's region and the
 * region that serves it. instance_node requires sel->member. */
void source_set_template_and_regions(struct response *resp, struct selection *sel);
/* Finds or builds the template of sel->node, and selects its RRset of the queried type as response_select does. */
void source_select(struct response *resp, struct selection *sel);

#endif
