/* Builds the templates of one name and publishes them, domain by domain.
 *
 *     members ──► template_source ──► template_new ──► nodes: the name, its SRV aliases and all.NAME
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

#define THROTTLE_NS 1200 /* Pause between rebuilds, per instance: four times the cost of building it. */

/* ── the nodes that a name needs in a domain ── */

struct node_plan {
    struct dns_name name;
    uint8_t role; /* An enum node_role. */
    bool is_needed;
    bool is_hidden; /* Shadowed by a static name, so the node is needed only for the names below it. */
};

/* Prepends each string in turn. A string with dots contributes several labels. */
static bool name_of_labels(struct dns_name *out, const struct dns_name *apex, const char *const *labels)
{
    *out = *apex;
    for (; *labels != NULL; labels++) {
        for (size_t end = strlen(*labels), start = end; start > 0; end = start - 1) {
            for (start = end; start > 0 && (*labels)[start - 1] != '.';)
                start--;
            if (end - start > DNS_LABEL_MAX || dns_name_prepend(out, *labels + start, end - start) != 0)
                return false;
        }
    }
    return true;
}

static bool underscored(char out[DNS_LABEL_MAX + 2], const char *label)
{
    return snprintf(out, DNS_LABEL_MAX + 2, "_%s", label) <= DNS_LABEL_MAX && strchr(label, '.') == NULL;
}

static void plan_node(struct node_plan *plan, const struct dns_name *apex, uint8_t role, const char *const *labels)
{
    plan->is_needed = name_of_labels(&plan->name, apex, labels);
    plan->role = role;
}

#define LABELS(...)                                                                                                    \
    (const char *const[])                                                                                              \
    {                                                                                                                  \
        __VA_ARGS__, NULL                                                                                              \
    }

/* _web._tcp and _web._udp belong to the whole service, even if it has a tag with that name. */
static bool is_protocol(const char *label)
{
    return strcmp(label, "tcp") == 0 || strcmp(label, "udp") == 0;
}

static void plan_nodes(const struct pub_name *n, const struct dns_name *apex, bool has_aliases, struct node_plan *plans)
{
    const char *service = n->service->folded;
    char under_service[DNS_LABEL_MAX + 2], under_label[DNS_LABEL_MAX + 2];
    bool fits = underscored(under_service, service);
    bool label_fits = underscored(under_label, n->label);
    switch (n->kind) {
    case PUB_SERVICE:
        plan_node(&plans[0], apex, NODE_PLAIN, LABELS(service));
        plan_node(&plans[3], apex, NODE_COMPLETE, LABELS(service, "all"));
        if (has_aliases && fits) {
            plan_node(&plans[1], apex, NODE_SRV_ONLY, LABELS("_tcp", under_service));
            plan_node(&plans[2], apex, NODE_SRV_ONLY, LABELS("_udp", under_service));
        }
        break;
    case PUB_LABEL:
        if (!label_is_all(n->label))
            plan_node(&plans[0], apex, NODE_PLAIN, LABELS(service, n->label));
        if (!list_is_empty(&n->links))
            plan_node(&plans[3], apex, NODE_COMPLETE, LABELS(service, n->label, "all"));
        if (has_aliases && fits && label_fits && n->owner == NULL && !is_protocol(n->label))
            plan_node(&plans[1], apex, NODE_SRV_ONLY, LABELS(under_label, under_service));
        break;
    case PUB_PORT:
        if (has_aliases && label_fits)
            plan_node(&plans[0], apex, NODE_SRV_ONLY, LABELS(service, n->is_udp ? "_udp" : "_tcp", under_label));
        break;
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

/* ── publishing nodes ── */

static void uninstall(struct publisher *p, struct snapshot *snap, struct pub_nodes *at)
{
    /* all.NAME goes first, or NAME would briefly be an empty non-terminal. */
    for (unsigned k = NODES_PER_NAME; k-- > 0;)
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
    return (struct node_state){
        .tmpl = tmpl, .role = plan->role, .is_rotated = tmpl != NULL && tmpl != &template_uncached && n->owner == NULL};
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
    /* Without their nodes, the SRV aliases of a service that is down would not fail over, and those of its named ports
     * would match a wildcard below the service. */
    bool keeps_aliases =
        n->service->service->policy.failover[0] != 0 || (n->kind == PUB_PORT && snap->domains[d].has_wildcards);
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
        bool may_have_children =
            n->kind == PUB_SERVICE ? p->members.n_registered > 0 : n->kind == PUB_LABEL && n->service->n_dotted > 0;
        is_nxdomain = is_nxdomain && !may_have_children && !snapshot_has_static(p->db, snap, &plans[0].name, true);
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
