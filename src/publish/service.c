/* Builds the templates of one name and publishes them, domain by domain.
 *
 *     members ──► template_source ──► template_new ──► nodes: the name and its SRV aliases
 *
 * An uncached name still gets its nodes, because they record that it exists.
 *
 * The template and any missing nodes are allocated first, so that the swap cannot fail. If memory runs out, the new
 * nodes are removed, the old template stays in service and the name stays dirty.
 *
 * A static name takes precedence, node by node, so a name may be shadowed while its alias is published. A shadowed
 * service keeps its node as an empty non-terminal, because its instance names are below it. */
#include "publish/private.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/hash.h"
#include "dns/wire.h"

#define THROTTLE_NS     1200 /* Pause between rebuilds, per instance: four times the cost of building it. */
#define SKIPS_PER_BUILD 64   /* Skipping this many instances of other regions costs as much as building one. */

/* ── the nodes that a name needs in a domain ── */

struct node_plan {
    struct dns_name name;
    bool is_needed, is_srv_only;
    bool is_hidden; /* Shadowed by a static name, so the node is needed only for the names below it. */
};

static bool name_of_labels(struct dns_name *out, const struct dns_name *apex, const char *const *labels)
{
    *out = *apex;
    for (; *labels != NULL; labels++) {
        size_t len = strlen(*labels);
        if (len > DNS_LABEL_MAX || dns_name_prepend(out, *labels, len) != 0)
            return false;
    }
    return true;
}

static bool underscored(char out[DNS_LABEL_MAX + 2], const char *label)
{
    return snprintf(out, DNS_LABEL_MAX + 2, "_%s", label) <= DNS_LABEL_MAX;
}

static void plan_node(struct node_plan *plan, const struct dns_name *apex, bool is_srv_only, const char *const *labels)
{
    plan->is_needed = name_of_labels(&plan->name, apex, labels);
    plan->is_srv_only = is_srv_only;
}

#define LABELS(...)                                                                                                    \
    (const char *const[])                                                                                              \
    {                                                                                                                  \
        __VA_ARGS__, NULL                                                                                              \
    }

static void plan_nodes(const struct pub_name *n, const struct dns_name *apex, bool has_aliases, struct node_plan *plans)
{
    const char *service = n->service->folded;
    char under_service[DNS_LABEL_MAX + 2], under_label[DNS_LABEL_MAX + 2];
    bool fits = underscored(under_service, service);
    bool label_fits = underscored(under_label, n->label);
    switch (n->kind) {
    case PUB_SERVICE:
        plan_node(&plans[0], apex, false, LABELS(service));
        if (has_aliases && fits) {
            plan_node(&plans[1], apex, true, LABELS("_tcp", under_service));
            plan_node(&plans[2], apex, true, LABELS("_udp", under_service));
        }
        break;
    case PUB_LABEL:
        plan_node(&plans[0], apex, false, LABELS(service, n->label));
        if (has_aliases && fits && label_fits && n->owner == NULL)
            plan_node(&plans[1], apex, true, LABELS(under_label, under_service));
        break;
    case PUB_PORT:
        if (has_aliases && label_fits)
            plan_node(&plans[0], apex, true, LABELS(service, n->is_udp ? "_udp" : "_tcp", under_label));
        break;
    }
}

/* ── records ── */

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

/* Adds an address record. Instances that share an address get one record with the sum of their weights. */
static void add_address(struct publisher *p, const struct template_set_source *set, const uint8_t *address, size_t len,
                        uint32_t weight)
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
            buf_append(&s->bytes, address, len);
            template_source_end(s, rr);
            *slot = (uint32_t)(s->n_rrs - set->first);
            return;
        }
        struct template_rr *rr = &s->rrs[set->first + *slot - 1];
        if (memcmp(s->bytes.data + rr->rdata, address, len) == 0) {
            rr->weight += weight;
            return;
        }
    }
}

/* Adds the A or AAAA records of the instances in the regional variant p->view. */
static void add_members(struct publisher *p, const struct template_set_source *set, uint16_t type)
{
    const struct pub_members *m = &p->members;
    for (size_t i = 0; i < m->n && !p->source.failed; i++) {
        if (!pub_is_in_view(p, &m->items[i]))
            continue;
        struct host_addresses scratch;
        const struct host_addresses *a = pub_addresses(p, &m->items[i], &scratch);
        uint32_t weight = m->items[i].instance->desc->weight;
        for (unsigned k = 0; a != NULL && type == DNS_A && k < a->n_v4; k++)
            add_address(p, set, a->v4[k], sizeof(a->v4[k]), weight);
        for (unsigned k = 0; a != NULL && type == DNS_AAAA && k < a->n_v6; k++)
            add_address(p, set, a->v6[k], sizeof(a->v6[k]), weight);
    }
}

/* Adds the A or AAAA RRset. If the region has no IPv4 address, the A RRset uses all regions. AAAA has no such fallback,
 * because dual-stack clients prefer IPv6 and would leave their region for it. */
static void add_addresses(struct publisher *p, uint16_t type, uint32_t ttl_s, const struct service_policy *policy)
{
    const struct pub_members *m = &p->members;
    const struct pub_view view = p->view;
    struct template_set_source *set = template_source_set(&p->source, type, ttl_s);
    if (set == NULL || !dedupe_reset(p, m->n + m->n_by_host * (HOST_ADDRESSES_MAX - 1))) {
        p->source.failed = true;
        return;
    }
    set->order = (uint8_t)policy->order;
    set->max_answers = policy->answer == ANSWER_ONE ? 1 : policy->answer == ANSWER_FEW ? policy->max_answers : 0;
    add_members(p, set, type);
    if (type == DNS_A && view.target != 0 && p->source.n_rrs == set->first) {
        p->view.target = 0;
        add_members(p, set, type);
        p->view = view;
    }
}

/* Preserves the case of the service name but replaces '_' by '-', because a target is a host name (RFC 952, RFC 1123),
 * in which clients reject '_'. Lookups treat both characters as equal, so the target resolves. */
bool pub_target_suffix(struct dns_name *out, const struct service *s, const struct dns_name *apex)
{
    char host[SERVICE_NAME_MAX + 1];
    size_t len = strlen(s->name);
    for (size_t i = 0; i <= len; i++)
        host[i] = s->name[i] == '_' ? '-' : s->name[i];
    return name_of_labels(out, apex, LABELS(host));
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
    rr->priority = d->priority;
    rr->weight = d->weight;
    uint8_t head[7];
    wire_put16(head, d->priority);
    wire_put16(head + 2, d->weight);
    wire_put16(head + 4, m->port);
    head[6] = (uint8_t)id_len;
    buf_append(&p->source.bytes, head, sizeof(head));
    buf_append(&p->source.bytes, d->id, id_len);
    buf_append(&p->source.bytes, suffix->wire, suffix->len);
    template_source_end(&p->source, rr);
    for (unsigned i = 0; i < a->n_v4; i++)
        template_source_extra(&p->source, rr, DNS_A, ttl_s, a->v4[i], sizeof(a->v4[i]));
    for (unsigned i = 0; i < a->n_v6; i++)
        template_source_extra(&p->source, rr, DNS_AAAA, ttl_s, a->v6[i], sizeof(a->v6[i]));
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
    if (n->kind != PUB_PORT) {
        add_addresses(p, DNS_A, ttl_s, policy);
        add_addresses(p, DNS_AAAA, ttl_s, policy);
    }
    add_srv(p, n, apex, ttl_s);
    p->work += p->members.n / SKIPS_PER_BUILD + p->source.n_rrs / 2;
    if (n->owner != NULL)
        add_txt(p, n->owner->desc, ttl_s);
}

/* ── publishing nodes ── */

static void uninstall(struct publisher *p, struct snapshot *snap, struct pub_nodes *at)
{
    for (unsigned k = 0; k < NODES_PER_NAME; k++)
        if (at->nodes[k] != NULL)
            snapshot_unpublish(p->db, snap, at->nodes[k]);
    if (at->tmpl != NULL)
        pub_template_retire(p, at->tmpl, NULL);
    *at = (struct pub_nodes){0};
}

static struct node_state state_of(const struct pub_name *n, const struct node_plan *plan,
                                  struct response_template *tmpl)
{
    tmpl = plan->is_hidden ? NULL : tmpl;
    return (struct node_state){.tmpl = tmpl,
                               .is_srv_only = plan->is_srv_only,
                               .is_rotated = tmpl != NULL && tmpl != &template_uncached && n->owner == NULL};
}

/* Creates the planned nodes that are missing. If one cannot be created, removes the new ones again. */
static int acquire_nodes(struct publisher *p, struct snapshot *snap, const struct dns_name *apex,
                         const struct pub_name *n, const struct node_plan *plans, struct response_template *tmpl,
                         struct pub_nodes *at)
{
    struct answer_node *before[NODES_PER_NAME];
    memcpy(before, at->nodes, sizeof(before));
    int rc = 0;
    for (unsigned k = 0; k < NODES_PER_NAME && rc == 0; k++) {
        if (!plans[k].is_needed)
            continue;
        struct node_state state = state_of(n, &plans[k], tmpl);
        uint8_t n_loose = (uint8_t)(plans[k].name.len - apex->len);
        rc = snapshot_acquire(p->db, snap, apex, &plans[k].name, n_loose, &state, &at->nodes[k]);
    }
    for (unsigned k = 0; k < NODES_PER_NAME && rc != 0; k++) {
        if (at->nodes[k] != NULL && before[k] == NULL)
            snapshot_unpublish(p->db, snap, at->nodes[k]);
        at->nodes[k] = before[k];
    }
    return rc;
}

/* Points the nodes to the new template, removes unneeded nodes and retires the old template. Cannot fail. */
static void swap_nodes(struct publisher *p, struct snapshot *snap, const struct pub_name *n,
                       const struct node_plan *plans, struct response_template *tmpl, struct pub_nodes *at)
{
    for (unsigned k = 0; k < NODES_PER_NAME; k++) {
        struct node_state state = state_of(n, &plans[k], tmpl);
        if (plans[k].is_needed) {
            snapshot_set(p->db, at->nodes[k], &state);
        } else if (at->nodes[k] != NULL) {
            snapshot_unpublish(p->db, snap, at->nodes[k]);
            at->nodes[k] = NULL;
        }
    }
    if (n->kind == PUB_SERVICE && at->nodes[0] != NULL)
        atomic_store_explicit(&at->nodes[0]->id_filter, n->service->id_filter, memory_order_release);
    if (at->tmpl != NULL)
        pub_template_retire(p, at->tmpl, tmpl);
    at->tmpl = tmpl != &template_uncached ? tmpl : NULL;
}

/* Builds the template of a cached name and its regional variants. `before` is the previous template, or NULL. */
static int build(struct publisher *p, struct pub_name *n, const struct dns_name *apex, bool is_nxdomain,
                 const struct response_template *before, struct response_template **out)
{
    uint64_t regions = 0;
    pub_source_fill(p, n, apex);
    p->source.is_nxdomain = is_nxdomain;
    p->source.n_variants = p->members.is_regional ? p->regions->n + 1 : 0;
    int rc = template_new(&p->source, out);
    if (rc == 0 && p->members.is_regional)
        rc = pub_regions_build(p, n, apex, before, *out);
    if (rc == 0 && before != NULL) {
        bool is_used = pub_template_is_used(before, &regions);
        pub_template_set_used(*out, is_used, regions);
    }
    return rc;
}

/* Publishes the name in domain `d`. `has_members` is true if p->members has been collected for this name. */
static int install(struct publisher *p, struct snapshot *snap, struct pub_name *n, size_t d, bool has_members,
                   struct pub_nodes *at)
{
    const struct dns_name *apex = &snap->domains[d].apex;
    bool is_nxdomain = has_members && p->members.n == 0 && n->service->service->policy.on_empty == ON_EMPTY_NXDOMAIN;
    struct node_plan plans[NODES_PER_NAME] = {0};
    /* Without their nodes, the SRV aliases of a service that is down would not fail over, or would match a wildcard. */
    bool keeps_aliases = n->service->service->policy.failover[0] != 0 || snap->domains[d].has_wildcards;
    plan_nodes(n, apex, !is_nxdomain || keeps_aliases, plans);
    bool has_nodes = false;
    for (unsigned k = 0; k < NODES_PER_NAME; k++) {
        plans[k].is_hidden = plans[k].is_needed && snapshot_has_static(p->db, snap, &plans[k].name, false);
        if (plans[k].is_hidden)
            plans[k].is_needed = k == 0 && n->kind == PUB_SERVICE && n->service->id_filter != NULL;
        if (snapshot_is_remote(snap, plans[k].name.wire, plans[k].name.len))
            plans[k].is_needed = false;
        has_nodes |= plans[k].is_needed;
    }
    if (!has_nodes) {
        uninstall(p, snap, at);
        return 0;
    }
    struct response_template *tmpl = &template_uncached;
    int rc = 0;
    if (n->cache != NULL) {
        is_nxdomain = is_nxdomain && (n->kind != PUB_SERVICE || p->members.n_registered == 0) &&
                      !snapshot_has_static(p->db, snap, &plans[0].name, true);
        tmpl = NULL;
        rc = build(p, n, apex, is_nxdomain, at->tmpl, &tmpl);
    }
    if (rc == 0)
        rc = acquire_nodes(p, snap, apex, n, plans, tmpl, at);
    if (rc == 0)
        swap_nodes(p, snap, n, plans, tmpl, at);
    else if (tmpl != NULL && tmpl != &template_uncached)
        pub_template_retire(p, tmpl, at->tmpl); /* A worker may have seen it through a new node. */
    return rc;
}

void pub_name_uninstall(struct publisher *p, struct snapshot *snap, struct pub_name *n, struct pub_nodes *domains)
{
    for (size_t d = 0; d < snap->n_domains; d++)
        uninstall(p, snap, &domains[d]);
}

int pub_name_install(struct publisher *p, struct snapshot *snap, struct pub_name *n, struct pub_nodes *domains)
{
    p->visits++;
    p->work = 0;
    if (!pub_name_exists(n)) {
        pub_name_uninstall(p, snap, n, domains);
        return 0;
    }
    bool has_members = n->cache != NULL || n->service->service->policy.on_empty == ON_EMPTY_NXDOMAIN;
    int rc = has_members ? pub_members_gather(p, n) : 0;
    if (rc == 0 && n->cache != NULL)
        pub_regions_plan(p, n);
    for (size_t d = 0; d < snap->n_domains && rc == 0; d++)
        rc = install(p, snap, n, d, has_members, &domains[d]);
    if (rc == 0 && n->cache != NULL) {
        n->cache->expiry_ms = p->members.expiry_ms;
        uint64_t work = p->work > p->members.n_registered ? p->work : p->members.n_registered;
        n->cache->next_build_ms = p->now_ms + work * THROTTLE_NS / 1000000;
    }
    return rc;
}
