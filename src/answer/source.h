/* Finds the template for a name that exists. A static name has its template in its node. For a registered name, the
 * worker looks in its cache and builds the template if it is missing or outdated. Internal to answer/.
 *
 * The steps are separate so that a batch can prefetch between them; source_select takes all of them at once. */
#ifndef ANSWER_SOURCE_H
#define ANSWER_SOURCE_H

#include "answer/response.h"
#include "base/hash.h"

/* Sets the cache key of a registered name for a query type and the selected regions. Rare types share one key. */
static inline void source_set_key(struct selection *sel, uint16_t type)
{
    uint64_t variant = (type <= DNS_SRV ? type : 0U) | (uint32_t)sel->client << 8 | (uint32_t)sel->target << 16;
    sel->key = sel->hash + variant * HASH_C1;
}

/* Reads sel->node, which must be in the name table, and prefetches what the next step needs. Ignores regions. */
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
    sel->client = sel->target = 0;
    sel->hash = sel->node->hash;
    source_set_key(sel, type);
    __builtin_prefetch(sel->name);
    __builtin_prefetch(cache_bucket(&r->cache, sel->key));
}

/* If the response for a registered name depends on the client, sets sel->client and sel->target. During spillover, the
 * target is chosen at random. The snapshot must have regions. */
void source_use_region(struct response *resp, struct selection *sel);

/* Looks up sel->key and prefetches the cached template. Returns false if there is none. */
static inline bool source_find_entry(const struct answer_reader *r, struct selection *sel)
{
    sel->entry = cache_find(&r->cache, sel->key);
    if (sel->entry == NULL || sel->entry->cached == NULL)
        return false;
    prefetch_lines(&sel->entry->cached->stamp, TEMPLATE_LINES);
    return true;
}

/* The part of source_load that handles cache misses and the windows of long lists. */
void source_refresh(struct response *resp, struct selection *sel, uint16_t type, uint64_t stamp);

/* Sets sel->tmpl and sel->entry for the registered name in resp->q. The template is valid until the batch ends. If
 * memory runs out, sel->tmpl remains &template_registered. */
static inline void source_load(struct response *resp, struct selection *sel, uint16_t type)
{
    const _Atomic uint64_t *latest = sel->name != NULL ? &sel->name->version : &resp->reader->db->version;
    uint64_t version = sel->target != 0 ? sel->version : atomic_load_explicit(latest, memory_order_acquire);
    /* A member is found before the version is read, so a newer version does not imply that the member is current. */
    uint64_t stamp =
        version * HASH_C2 + resp->snapshot->stamp + sel->key + (uintptr_t)sel->node + (uintptr_t)sel->member;
    struct cached_template *c = sel->entry != NULL ? sel->entry->cached : NULL;
    if (c == NULL || c->stamp != stamp || c->stale_ms <= resp->lease_ms || c->is_partial) {
        source_refresh(resp, sel, type, stamp);
        return;
    }
    c->is_used = true;
    sel->tmpl = &c->tmpl;
}

/* Like source_use_node followed by source_use_region, for any node. instance_node requires sel->member. */
void source_begin(struct response *resp, struct selection *sel);
/* Selects the RRset of the queried type for sel->node, starting with source_begin. */
void source_select(struct response *resp, struct selection *sel);

#endif
