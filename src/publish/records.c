/* Converts the instances of one name into the records of its template: A, AAAA, SRV and TXT. Errors are sticky in
 * p->source and are reported by template_new. */
#include "publish/private.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/hash.h"
#include "dns/srv_weights.h"
#include "dns/wire.h"

#define SKIPS_PER_BUILD 64 /* Skipping this many instances of other regions costs as much as building one. */

static bool dedupe_reset(struct publisher *p, size_t n)
{
    size_t cap = 16;
    while (cap < 2 * n)
        cap *= 2;
    if (p->dedupe_cap < cap) {
        uint32_t *table = realloc(p->dedupe, cap * sizeof(*table));
        if (table == NULL)
            return false;
        p->dedupe = table;
        p->dedupe_cap = cap;
    }
    memset(p->dedupe, 0, cap * sizeof(p->dedupe[0]));
    p->dedupe_mask = cap - 1;
    return true;
}

/* Adds an address record. Instances that share an address get one record with the sum of their weights.
 * Standby instances must be added last, and add no weight to an active address. */
static void add_address(struct publisher *p, const struct template_set_source *set, const uint8_t *address, size_t len,
                        uint32_t weight, bool is_standby)
{
    struct template_source *s = &p->source;
    uint64_t at = hash_bytes(address, len, p->key);
    for (;; at++) {
        uint32_t *slot = &p->dedupe[at & p->dedupe_mask];
        if (*slot == 0) {
            struct template_rr *rr = template_source_rr(s);
            if (rr == NULL)
                return;
            rr->weight = weight;
            rr->priority = is_standby;
            buf_append(&s->bytes, address, len);
            template_source_end(s, rr);
            *slot = (uint32_t)(s->n_rrs - set->first);
            return;
        }
        struct template_rr *rr = &s->rrs[set->first + *slot - 1];
        if (memcmp(s->bytes.data + rr->rdata, address, len) == 0) {
            if (rr->priority == is_standby && __builtin_add_overflow(rr->weight, weight, &rr->weight))
                rr->weight = UINT32_MAX;
            return;
        }
    }
}

/* Adds the A or AAAA records of the instances in the regional variant p->view. With `has_priorities`, all but the
 * lowest priority value that has such an address are standby. Returns that value. */
static uint16_t add_members(struct publisher *p, const struct template_set_source *set, bool has_priorities)
{
    const struct pub_member *members = has_priorities ? p->members.by_priority : p->members.items;
    uint16_t active = UINT16_MAX;
    for (size_t i = 0; i < p->members.n && !p->source.failed; i++) {
        if (!pub_is_in_view(p, &members[i]))
            continue;
        struct host_addresses scratch;
        const struct host_addresses *a = pub_addresses(p, &members[i], &scratch);
        uint16_t priority = instance_priority(members[i].instance);
        if (set->n == 0)
            active = priority;
        bool is_standby = has_priorities && priority > active;
        uint32_t weight = instance_weight(members[i].instance) * (p->members.n_by_host > 0 ? HOST_WEIGHT_UNIT : 1U);
        for (unsigned k = 0; a != NULL && set->type == DNS_A && k < a->n_v4; k++)
            add_address(p, set, a->v4[k], sizeof(a->v4[k]), weight / a->n_v4, is_standby);
        for (unsigned k = 0; a != NULL && set->type == DNS_AAAA && k < a->n_v6; k++)
            add_address(p, set, a->v6[k], sizeof(a->v6[k]), weight / a->n_v6, is_standby);
    }
    return set->n > 0 ? active : UINT16_MAX;
}

/* Adds the A or AAAA RRset. If the region has no IPv4 address, the A RRset uses all regions. AAAA has no such fallback,
 * because dual-stack clients prefer IPv6 and would leave their region for it. Returns the active priority within
 * the region, or UINT16_MAX if it has no such address. */
static uint16_t add_address_set(struct publisher *p, uint16_t type, uint32_t ttl_s, const struct service_policy *policy)
{
    const struct pub_members *m = &p->members;
    const struct pub_view view = p->view;
    struct template_set_source *set = template_source_set(&p->source, type, ttl_s);
    if (set == NULL || !dedupe_reset(p, m->n + m->n_by_host * (HOST_ADDRESSES_MAX - 1))) {
        p->source.failed = true;
        return UINT16_MAX;
    }
    set->order = (uint8_t)policy->order;
    set->max_answers = policy->answer == ANSWER_ONE ? 1 : policy->answer == ANSWER_ALL ? 0 : policy->max_answers;
    uint16_t active = add_members(p, set, policy->answer == ANSWER_BALANCED);
    if (type == DNS_A && view.target != 0 && p->source.n_rrs == set->first) {
        p->view.target = 0;
        add_members(p, set, policy->answer == ANSWER_BALANCED);
        p->view = view;
    }
    return active;
}

/* An instance name is not balanced, because all its addresses lead to the same instance. */
static void add_addresses(struct publisher *p, const struct pub_name *n, const struct dns_name *apex, uint32_t ttl_s)
{
    const struct service_policy *policy = &n->service->service->policy;
    struct template_set_source *v4 = &p->source.sets[p->source.n_sets], *v6 = v4 + 1;
    uint16_t v4_priority = add_address_set(p, DNS_A, ttl_s, policy);
    uint16_t v6_priority = add_address_set(p, DNS_AAAA, ttl_s, policy);
    if (p->source.failed || n->owner != NULL || policy->answer == ANSWER_FEW || policy->answer == ANSWER_ALL)
        return;
    /* Dual-stack clients would prefer a standby instance with IPv6 to an active one without it. */
    v6->is_standby = policy->answer == ANSWER_BALANCED && v6_priority > v4_priority;
    if (v4->n < 2 && v6->n < 2)
        return;
    char domain[DNS_NAME_TEXT_MAX], text[2 * DNS_NAME_TEXT_MAX];
    dns_name_text(apex->wire, domain);
    snprintf(text, sizeof(text), "balanced subset of all.%s%s%s.%s", n->label, n->label[0] != '\0' ? "." : "",
             n->service->folded, domain);
    template_source_balance(&p->source, v4, v6->n == 0, text);
    template_source_balance(&p->source, v6, false, text);
    p->work += (v4->n + v6->n) / 2; /* The cost of sorting. */
}

static uint16_t warning_weight(const struct instance_spec *d)
{
    const char *text = spec_meta(d, META_WARNING_WEIGHT);
    uint16_t weight = text != NULL ? (uint16_t)strtoul(text, NULL, 10) : d->weight;
    return weight > 0 ? weight : 1; /* The rotation schedule needs positive weights. */
}

static void add_srv_record(struct publisher *p, const struct pub_member *m, const struct dns_name *suffix,
                           uint32_t ttl_s)
{
    const struct instance_spec *d = m->instance->desc;
    size_t id_len = strlen(d->id);
    struct host_addresses scratch;
    const struct host_addresses *a = pub_addresses(p, m, &scratch);
    if (a == NULL)
        return; /* The host name is unresolved, and a target without an address is useless. */
    if (1 + id_len + suffix->len > DNS_NAME_MAX)
        return; /* Unreachable, given the length limits on names and domains. */
    struct template_rr *rr = template_source_rr(&p->source);
    if (rr == NULL)
        return;
    rr->priority = instance_priority(m->instance);
    rr->weight = m->instance->state == STATE_WARNING ? warning_weight(d) : d->weight;
    if (m->instance->has_override)
        rr->weight = instance_override(m->instance, "weight", (uint16_t)rr->weight);
    uint8_t head[6];
    wire_put16(head, rr->priority);
    wire_put16(head + 2, (uint16_t)rr->weight);
    wire_put16(head + 4, m->port);
    buf_append(&p->source.bytes, head, sizeof(head));
    if (label_is_all(d->id))
        buf_puts(&p->source.bytes, "\3all");
    buf_putc(&p->source.bytes, (char)id_len);
    buf_append(&p->source.bytes, d->id, id_len);
    buf_append(&p->source.bytes, suffix->wire, suffix->len);
    template_source_end(&p->source, rr);
    for (unsigned i = 0; i < a->n_v4; i++)
        template_source_extra(&p->source, rr, DNS_A, ttl_s, a->v4[i], sizeof(a->v4[i]));
    for (unsigned i = 0; i < a->n_v6; i++)
        template_source_extra(&p->source, rr, DNS_AAAA, ttl_s, a->v6[i], sizeof(a->v6[i]));
}

static void scale_srv_weights(struct template_source *s, const struct template_set_source *set)
{
    struct srv_weights all = {0};
    for (size_t i = set->first; i < s->n_rrs; i++)
        srv_weights_add(&all, (uint16_t)s->rrs[i].weight);
    for (size_t i = set->first; i < s->n_rrs && !s->failed; i++)
        wire_put16(s->bytes.data + s->rrs[i].rdata + 2, srv_weights_scale(&all, (uint16_t)s->rrs[i].weight));
}

static void add_srv(struct publisher *p, const struct pub_name *n, const struct dns_name *apex, uint32_t ttl_s)
{
    struct dns_name suffix;
    struct template_set_source *set = template_source_set(&p->source, DNS_SRV, ttl_s);
    if (set == NULL || !pub_target_suffix(&suffix, n->service->service, apex))
        return;
    set->order = (uint8_t)n->service->service->policy.order;
    set->target_at = RR_FIXED + 6;
    for (size_t i = 0; i < p->members.n && !p->source.failed; i++)
        if (pub_is_in_view(p, &p->members.by_priority[i]))
            add_srv_record(p, &p->members.by_priority[i], &suffix, ttl_s);
    scale_srv_weights(&p->source, set);
}

/* Adds the metadata as TXT: one key=value string per pair, or a single empty string (RFC 6763 section 6). */
static void add_txt(struct publisher *p, const struct instance_spec *d, uint32_t ttl_s)
{
    if (template_source_set(&p->source, DNS_TXT, ttl_s) == NULL)
        return;
    struct template_rr *rr = template_source_rr(&p->source);
    if (rr == NULL)
        return;
    struct buf *out = &p->source.bytes;
    size_t start = out->len;
    for (unsigned i = 0; i < d->n_meta; i++) {
        size_t key = strlen(d->more->meta[i].key), value = strlen(d->more->meta[i].value);
        if (key + 1 + value > META_PAIR_MAX || out->len - start + key + value + 2 > UINT16_MAX)
            continue;
        buf_putc(out, (char)(key + 1 + value));
        buf_append(out, d->more->meta[i].key, key);
        buf_putc(out, '=');
        buf_append(out, d->more->meta[i].value, value);
    }
    if (out->len == start)
        buf_putc(out, 0);
    template_source_end(&p->source, rr);
}

/* Adds an EDE (RFC 8914) that explains an empty answer, or unhealthy instances served by on_empty or protection. */
static void add_ede(struct publisher *p)
{
    const struct pub_members *m = &p->members;
    struct template_source *s = &p->source;
    bool is_starting = m->n_registered > 0 && m->n_starting == m->n_registered;
    char *text = (char *)s->ede + 6;
    size_t cap = sizeof(s->ede) - 6;
    int len = m->n_served > 0 ? snprintf(text, cap, "protection mode: %u registered, %u passing, %u served",
                                         m->n_registered, m->n_passing, m->n_served)
              : is_starting   ? snprintf(text, cap, "%u starting", m->n_registered)
                              : snprintf(text, cap, "%u registered, 0 served", m->n_registered);
    wire_put16(s->ede, DNS_OPTION_EDE);
    wire_put16(s->ede + 2, (uint16_t)(2 + len));
    wire_put16(s->ede + 4, is_starting ? EDE_NOT_READY : EDE_OTHER);
    s->ede_len = (uint8_t)(6 + len);
}

/* Adds the service's failover clusters. Instance names identify one specific instance and never fail over. */
static void add_failover(struct publisher *p, const struct pub_name *n, const struct dns_name *apex, uint32_t ttl_s)
{
    if (n->owner != NULL)
        return;
    p->source.is_failing_over = p->members.n_served == 0;
    p->source.failover = (struct failover_list){.ttl_s = ttl_s, .apex_len = apex->len};
    memcpy(p->source.failover.clusters, n->service->service->policy.failover, sizeof(p->source.failover.clusters));
}

void pub_source_fill(struct publisher *p, const struct pub_name *n, const struct dns_name *apex)
{
    const struct service_policy *policy = &n->service->service->policy;
    uint32_t ttl_s = policy->ttl_s > p->ttl_floor_s ? policy->ttl_s : p->ttl_floor_s;
    template_source_reset(&p->source);
    p->source.expiry_ms = p->members.expiry_ms;
    if (p->members.n_served == 0 || p->members.n_served > p->members.n_passing)
        add_ede(p);
    add_failover(p, n, apex, ttl_s);
    if (p->members.n == 0)
        return;
    if (n->kind != PUB_PORT)
        add_addresses(p, n, apex, ttl_s);
    add_srv(p, n, apex, ttl_s);
    p->work += p->members.n / SKIPS_PER_BUILD + p->source.n_rrs / 2;
    if (n->owner != NULL)
        add_txt(p, n->owner->desc, ttl_s);
}
