/* Creates the table nodes of one name, domain by domain: the name itself, its SRV aliases, all.NAME and peers.NAME.
 * All of them lead to the name's member list. If memory runs out, some nodes are left as they were, and the caller
 * tries again.
 *
 * A static name takes precedence, node by node, so a name may be shadowed while its alias is published. A shadowed
 * service keeps its node as an empty non-terminal, because its instance names are below it. */
#include "publish/private.h"

#include <stdio.h>
#include <string.h>

#define NODES_PER_NAME 5 /* The name itself, at most two SRV aliases, all.NAME and peers.NAME. */

/* ── the nodes that a name needs in a domain ── */

struct node_plan {
    struct dns_name name;
    uint8_t role;   /* Flags of enum node_role. */
    bool is_valid;  /* The name can have this node. */
    bool is_needed; /* Its layout requires the node. */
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

static void plan_node(struct node_plan *plan, const struct dns_name *apex, uint8_t role, bool is_needed,
                      const char *const *labels)
{
    plan->is_valid = name_of_labels(&plan->name, apex, labels);
    plan->is_needed = plan->is_valid && is_needed;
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

static void plan_nodes(const struct pub_name *n, const struct snapshot_domain *d, unsigned layout,
                       struct node_plan *plans)
{
    const struct dns_name *apex = &d->apex;
    const char *service = n->shared.service->label, *label = n->shared.label;
    /* Without their nodes, the SRV aliases of a service that is down would not fail over, and those of its named ports
     * would match a wildcard below the service. */
    bool has_aliases = (layout & (LAYOUT_DENIED | LAYOUT_FAILOVER)) != LAYOUT_DENIED ||
                       (n->shared.kind >= NAME_TCP_PORT && d->has_wildcards);
    char under_service[DNS_LABEL_MAX + 2], under_label[DNS_LABEL_MAX + 2];
    bool fits = underscored(under_service, service);
    bool label_fits = underscored(under_label, label);
    switch (n->shared.kind) {
    case NAME_SERVICE:
        plan_node(&plans[0], apex, NODE_PLAIN, true, LABELS(service));
        plan_node(&plans[3], apex, NODE_COMPLETE, true, LABELS(service, LABEL_ALL));
        plan_node(&plans[4], apex, NODE_COMPLETE | NODE_PEERS, true, LABELS(service, LABEL_PEERS));
        if (fits) {
            plan_node(&plans[1], apex, NODE_SRV_ONLY, has_aliases, LABELS("_tcp", under_service));
            plan_node(&plans[2], apex, NODE_SRV_ONLY, has_aliases, LABELS("_udp", under_service));
        }
        break;
    case NAME_LABEL:
        if (!label_is_reserved(label))
            plan_node(&plans[0], apex, NODE_PLAIN, true, LABELS(service, label));
        plan_node(&plans[3], apex, NODE_COMPLETE, true, LABELS(service, label, LABEL_ALL));
        plan_node(&plans[4], apex, NODE_COMPLETE | NODE_PEERS, true, LABELS(service, label, LABEL_PEERS));
        if (fits && label_fits && !is_protocol(label))
            plan_node(&plans[1], apex, NODE_SRV_ONLY, has_aliases && (layout & LAYOUT_OWNER) == 0,
                      LABELS(under_label, under_service));
        break;
    default:
        if (label_fits) {
            const char *protocol = n->shared.kind == NAME_UDP_PORT ? "_udp" : "_tcp";
            plan_node(&plans[0], apex, NODE_SRV_ONLY, has_aliases, LABELS(service, protocol, under_label));
            plan_node(&plans[4], apex, NODE_SRV_ONLY | NODE_PEERS, true,
                      LABELS(service, LABEL_PEERS, protocol, under_label));
        }
        break;
    }
}

/* ── publishing nodes ── */

static int install(struct publisher *p, struct snapshot *snap, const struct snapshot_domain *d, struct pub_name *n,
                   unsigned layout)
{
    struct node_plan plans[NODES_PER_NAME] = {0};
    plan_nodes(n, d, layout, plans);
    bool exists = (layout & LAYOUT_EXISTS) != 0;
    bool may_deny = !exists || !snapshot_has_static(p->db, snap, &plans[0].name, true);
    for (unsigned i = 0; i < NODES_PER_NAME; i++) {
        unsigned k = exists ? i : NODES_PER_NAME - 1 - i; /* NAME must not briefly be an empty non-terminal. */
        struct node_plan *plan = &plans[k];
        if (!plan->is_valid || snapshot_is_remote(snap, plan->name.wire, plan->name.len))
            continue;
        bool is_shadowed = exists && snapshot_has_static(p->db, snap, &plan->name, false);
        bool has_instances = k == 0 && n->shared.kind == NAME_SERVICE && (layout & LAYOUT_MEMBERS) != 0;
        uint8_t n_loose = (uint8_t)(plan->name.len - d->apex.len);
        const struct node_state state = {is_shadowed ? NULL : &template_registered, &n->shared, plan->role, may_deny};
        struct answer_node *node;
        if ((layout & LAYOUT_KEEP) != 0 && (!exists || is_shadowed || !plan->is_needed))
            continue;
        if (exists && (is_shadowed ? has_instances : plan->is_needed)) {
            if (snapshot_acquire(p->db, snap, &d->apex, &plan->name, n_loose, &state, &node) != 0)
                return ERR_NOMEM;
        } else if ((node = snapshot_get(p->db, snap, &plan->name, n_loose)) != NULL && node->is_owned &&
                   node_members(node) == &n->shared) {
            snapshot_unpublish(p->db, snap, &d->apex, node);
        }
    }
    return 0;
}

int pub_name_install(struct publisher *p, struct snapshot *snap, struct pub_name *n, unsigned layout)
{
    int rc = 0;
    for (size_t d = 0; d < snap->n_domains && rc == 0; d++)
        rc = install(p, snap, &snap->domains[d], n, layout);
    return rc;
}
