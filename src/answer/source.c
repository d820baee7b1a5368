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

#define REBUILD_MS 100 /* Least interval between rebuilds that only update the TTL of several instances. */

/* ── regions ── */

/* Returns the client's region, by Client Subnet or source address. Defaults to this server's region. */
static uint8_t client_region(const struct response *resp)
{
    const struct regions *r = resp->snapshot->regions;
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
    const struct member_list *list = name_list(sel->name);
    const struct member *only = sel->member != NULL ? sel->member : list->owner;
    if (only != NULL ? spec_extra(only->spec)->n_addresses == 0 : list->n_regional == 0)
        return;
    sel->client = client_region(resp);
    const struct member_plan *plan = list->plan;
    /* For a moment after a reload, the plan may be for the previous regions. */
    if (only == NULL && plan != NULL && sel->client != 0 && plan->n == resp->snapshot->regions->n)
        sel->target = spillover_pick(plan->shares, plan->n, sel->client, &resp->reader->rng);
}

/* ── templates ── */

static uint64_t stale_ms_of(const struct response *resp, const struct records *b, const struct response_template *t)
{
    if (t->n_sets == 0 || t->expiry_ms == UINT64_MAX)
        return UINT64_MAX;
    uint64_t ttl_ms = (uint64_t)t->sets[0].ttl_s * 1000, earliest_ms = resp->lease_ms + (b->n > 1 ? REBUILD_MS : 0);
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

static bool is_plain_rotation(const struct response_template *t)
{
    return t->n_sets > 0 && t->sets->shape != TEMPLATE_BALANCED && t->sets->n_groups == 1 &&
           template_groups(t, t->sets)->n_slots == 0;
}

void source_refresh(struct response *resp, struct selection *sel, uint16_t type, uint64_t stamp)
{
    struct answer_reader *r = resp->reader;
    sel->entry = cache_find(&r->cache, sel->key); /* Earlier queries of the batch may have added or evicted it. */
    bool is_first = sel->entry == NULL;
    if (is_first)
        sel->entry = cache_add(&r->cache, sel->key, &r->rng);
    struct cached_template *c = sel->entry->cached;
    struct member_window window = {.start = 0};
    bool is_current = c != NULL && c->stamp == stamp && c->stale_ms > resp->lease_ms;
    if (c != NULL && c->is_partial) {
        is_current &= window_spend(&c->window, &r->rng) && !(c->window.is_udp_only && resp->rq->is_tcp);
        window = c->window;
    }
    if (!is_current) {
        c = build(resp, sel, type, &window);
        if (c == NULL)
            return;
        c->stamp = stamp;
        cache_store(&r->cache, is_first && !c->is_partial ? NULL : sel->entry, c, resp->rq->now_ms);
    }
    if (c->is_partial && c->window.unit != 0 && is_plain_rotation(&c->tmpl))
        sel->entry->position = (uint32_t)((c->window.spent - 1) / c->window.unit); /* Continues in list order. */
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
