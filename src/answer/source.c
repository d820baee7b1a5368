/* A cached template is current while its stamp matches, which covers the version of the member list and the snapshot.
 *
 * Renewals do not change the version. A template therefore records the earliest lease expiry that it saw, which can
 * only make the TTL too short, and is rebuilt when that bound would start to shorten it. By then most instances have
 * renewed, and the bound moves a lease ahead. */
#include "answer/source.h"

#include <string.h>

#include "answer/db/spillover.h"
#include "answer/records.h"
#include "base/counter.h"

#define REBUILD_MS     100 /* Least interval between rebuilds that only update the TTL, unless they are trivial. */
#define MEMBERS_PER_MS 16  /* A larger template waits longer, which limits these rebuilds to 1% of the time. */
#define TRIVIAL_MAX    64  /* A template of one member is trivial to rebuild if the list has at most this length. */

/* ── regions ── */

/* Returns the client's region, by Client Subnet or source address. Defaults to this server's region. */
static uint8_t client_region(const struct response *resp, const struct regions *r)
{
    struct parsed_query *q = resp->q;
    uint8_t region;
    if ((q->extras & (QUERY_SUBNET | QUERY_UNTRUSTED)) == QUERY_SUBNET && q->subnet[SUBNET_SOURCE_AT] != 0) {
        uint8_t address[16] = {0};
        memcpy(address, q->subnet + SUBNET_ADDRESS_AT, q->subnet_len - SUBNET_ADDRESS_AT);
        region = regions_at_scope(r, address, q->subnet[1] == 1 ? 4 : 16, &q->subnet[SUBNET_SCOPE_AT]);
    } else {
        region = regions_at(r, resp->item->client.address, resp->item->client.len);
    }
    return region != 0 ? region : r->local;
}

void source_use_region(struct response *resp, struct selection *sel)
{
    sel->version = atomic_load_explicit(&sel->name->version, memory_order_acquire);
    const struct member_list *list = sel->list = name_list(sel->name);
    const struct member *only = sel->member != NULL ? sel->member : list->owner;
    if (only != NULL ? spec_extra(only->spec)->n_addresses == 0 : list->n_regional == 0)
        return;
    sel->client = client_region(resp, resp->snapshot->regions);
    const struct member_plan *plan = list->plan;
    if (only != NULL || plan == NULL || node_has_role(sel->node, NODE_PEERS))
        return;
    uint8_t client = plan->regions == resp->snapshot->regions ? sel->client : client_region(resp, plan->regions);
    if (client != 0)
        sel->target = spillover_pick(plan->shares, plan->regions->n, client, &resp->reader->rng);
}

/* ── templates ── */

static uint64_t stale_ms_of(const struct response *resp, const struct records *b, const struct response_template *t)
{
    if (t->n_sets == 0 || t->expiry_ms == UINT64_MAX)
        return UINT64_MAX;
    bool is_trivial = b->n == 1 && (b->list == NULL || b->sel->member != NULL || b->list->n <= TRIVIAL_MAX);
    uint64_t ttl_ms = (uint64_t)t->sets[0].ttl_s * 1000;
    uint64_t earliest_ms = resp->lease_ms + (is_trivial ? 0 : REBUILD_MS + b->n / MEMBERS_PER_MS);
    return t->expiry_ms > earliest_ms + ttl_ms ? t->expiry_ms - ttl_ms : earliest_ms;
}

static struct cached_template *build(struct response *resp, const struct selection *sel, uint16_t type,
                                     const struct member_window *window)
{
    struct records b = {.resp = resp, .sel = sel, .type = type, .window = *window};
    void *block;
    size_t size;
    counter_add(&resp->reader->counters.cache_misses, 1);
    records_fill(&b);
    if (template_new_in(&resp->reader->scratch.source, offsetof(struct cached_template, tmpl), &block, &size) != 0)
        return NULL;
    struct cached_template *c = block;
    c->size = size;
    c->window = b.window;
    c->is_partial = b.is_partial;
    c->stale_ms = stale_ms_of(resp, &b, &c->tmpl);
    return c;
}

/* The rotation starts at random in each window, or some members could be skipped in every cycle. */
static void enter_window(struct answer_reader *r, struct template_entry *entry, struct cached_template *c)
{
    if (c->window.is_new && !c->window.has_fixed_part) {
        c->window.salt = (uint32_t)rng_u64(&r->rng);
        entry->position = c->window.salt >> 1;
    }
    c->window.is_new = false;
    c->tmpl.salt = c->window.salt;
}

void source_refresh(struct response *resp, struct selection *sel, uint16_t type, uint64_t stamp)
{
    struct answer_reader *r = resp->reader;
    sel->entry = cache_find(&r->cache, sel->key); /* Earlier queries of the batch may have added or evicted it. */
    bool is_first = sel->entry == NULL;
    if (is_first)
        sel->entry = cache_add(&r->cache, sel->key, &r->rng);
    struct cached_template *c = sel->entry->cached;
    struct member_window window = {.unit = 0};
    bool is_current = c != NULL && c->stamp == stamp && c->stale_ms > resp->lease_ms;
    if (c != NULL && c->is_partial) {
        is_current &= window_spend(&c->window) && !(c->window.is_udp_only && resp->rq->is_tcp);
        window = c->window;
    }
    if (!is_current) {
        c = build(resp, sel, type, &window);
        if (c == NULL)
            return;
        c->stamp = stamp;
        enter_window(r, sel->entry, c);
        cache_store(&r->cache, is_first && !c->is_partial ? NULL : sel->entry, c, resp->rq->now_ms);
    }
    c->is_used = true;
    sel->tmpl = &c->tmpl;
}

void source_begin(struct response *resp, struct selection *sel)
{
    if (sel->node == &instance_node || sel->node == &pointer_node) {
        const struct member *m = sel->node == &instance_node ? sel->member : NULL;
        *sel = (struct selection){.node = sel->node,
                                  .tmpl = &template_registered,
                                  .name = m != NULL ? m->service : NULL,
                                  .member = m,
                                  /* The exact form keeps domains apart that differ only in '_' and '-'. */
                                  .hash = hash_padded(resp->q->exact, resp->q->name_len, resp->reader->db->key)};
    } else {
        source_use_node(resp->reader, sel, resp->q->type);
    }
    if (sel->tmpl == &template_registered && sel->name != NULL && resp->snapshot->regions != NULL)
        source_use_region(resp, sel);
}

void source_select(struct response *resp, struct selection *sel)
{
    source_begin(resp, sel);
    if (sel->tmpl == &template_registered) {
        source_set_key(sel, resp->q->type);
        sel->entry = cache_find(&resp->reader->cache, sel->key);
        source_load(resp, sel, resp->q->type);
    }
    response_select(resp->reader, sel, resp->q->type);
}
