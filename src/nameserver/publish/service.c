/* Adds a service, tag or named port to the table of DNS names, in each domain: the name itself, its SRV aliases,
 * all.NAME and peers.NAME. All of these nodes lead to the name's member list.
 *
 * A static name that is more than a supplement takes precedence, node by node, so a name may be shadowed while its
 * alias is published. A shadowed service keeps its node as an empty non-terminal, because its instance names are
 * below it.
 *
 * The peers names have nodes of their own, because matching the label after a failed lookup would slow down every
 * NXDOMAIN response. They ignore regions and never fail over, because members that see different sets would form
 * separate clusters. */
#include "nameserver/publish/private.h"

#include <stdio.h>
#include <string.h>

/* The nodes of a name, in the order of their creation. */
enum { PLAN_NAME, PLAN_ALIAS, PLAN_UDP_ALIAS, PLAN_ALL, PLAN_PEERS, NODES_PER_NAME };

/* ── the nodes that a name needs in a domain ── */

struct node_plan {
    struct dns_name name;
    uint8_t role;   /* Flags of enum node_role. */
    bool is_valid;  /* The name can have this node. */
    bool is_needed; /* Its layout requires the node. */
};

/* Prepends the labels of dotted text, the last one first. Returns false if that makes no valid name. */
static bool prepend_dotted(struct dns_name *name, const char *text)
{
    size_t end = strlen(text);
    while (end > 0) {
        size_t start = end;
        while (start > 0 && text[start - 1] != '.')
            start--;
        if (dns_name_prepend(name, text + start, end - start) != 0)
            return false;
        if (start == 0)
            break;
        end = start - 1;
    }
    return true;
}

/* Prepends each string of a NULL-terminated array in turn to the apex. Returns false if the name is invalid. */
static bool name_of_labels(struct dns_name *out, const struct dns_name *apex, const char *const *labels)
{
    *out = *apex;
    for (; *labels != NULL; labels++)
        if (!prepend_dotted(out, *labels))
            return false;
    return true;
}

/* Writes "_LABEL". Returns false if that is not a single valid label. */
static bool underscored(char out[DNS_LABEL_MAX + 2], const char *label)
{
    int len = snprintf(out, DNS_LABEL_MAX + 2, "_%s", label);
    return len <= DNS_LABEL_MAX && strchr(label, '.') == NULL;
}

/* Describes the node whose name is `labels` below the apex. `labels` ends with NULL, and starts with the one next to
 * the apex. An invalid name makes the node neither valid nor needed. */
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

/* Returns true if the name needs its SRV aliases. They vanish when on_empty denies the name, with two exceptions:
 * without their nodes, they would not fail over, and those of named ports would match a wildcard below the service. */
static bool needs_aliases(const struct pub_name *n, const struct snapshot_domain *d, unsigned layout)
{
    if ((layout & LAYOUT_DENIED) == 0 || (layout & LAYOUT_FAILOVER) != 0)
        return true;
    return name_is_port(&n->shared) && d->has_wildcards;
}

/* Plans the nodes of a service: NAME, all.NAME, peers.NAME, and the SRV aliases _NAME._tcp and _NAME._udp, which are
 * needed only with `has_aliases`. */
static void plan_service(const char *service, const struct dns_name *apex, bool has_aliases, struct node_plan *plans)
{
    plan_node(&plans[PLAN_NAME], apex, NODE_PLAIN, true, LABELS(service));
    plan_node(&plans[PLAN_ALL], apex, NODE_COMPLETE, true, LABELS(service, LABEL_ALL));
    plan_node(&plans[PLAN_PEERS], apex, NODE_COMPLETE | NODE_PEERS, true, LABELS(service, LABEL_PEERS));
    char under_service[DNS_LABEL_MAX + 2];
    if (!underscored(under_service, service))
        return;
    plan_node(&plans[PLAN_ALIAS], apex, NODE_SRV_ONLY, has_aliases, LABELS("_tcp", under_service));
    plan_node(&plans[PLAN_UDP_ALIAS], apex, NODE_SRV_ONLY, has_aliases, LABELS("_udp", under_service));
}

/* Plans the nodes of a tag: TAG.NAME, all.TAG.NAME, peers.TAG.NAME, and the SRV alias _NAME._TAG, which is needed only
 * with `has_alias`. The tags "all" and "peers" have no TAG.NAME, and "tcp" and "udp" no alias. */
static void plan_tag(const struct member_name *name, const struct dns_name *apex, bool has_alias,
                     struct node_plan *plans)
{
    const char *service = name->service->label;
    const char *tag = name->label;
    if (!label_is_reserved(tag))
        plan_node(&plans[PLAN_NAME], apex, NODE_PLAIN, true, LABELS(service, tag));
    plan_node(&plans[PLAN_ALL], apex, NODE_COMPLETE, true, LABELS(service, tag, LABEL_ALL));
    plan_node(&plans[PLAN_PEERS], apex, NODE_COMPLETE | NODE_PEERS, true, LABELS(service, tag, LABEL_PEERS));
    char under_service[DNS_LABEL_MAX + 2];
    char under_tag[DNS_LABEL_MAX + 2];
    bool is_service_valid = underscored(under_service, service);
    bool is_tag_valid = underscored(under_tag, tag);
    if (is_service_valid && is_tag_valid && !is_protocol(tag))
        plan_node(&plans[PLAN_ALIAS], apex, NODE_SRV_ONLY, has_alias, LABELS(under_tag, under_service));
}

/* Plans the nodes of a named port: _PORT._tcp.NAME, which is needed only with `has_alias`, and _PORT._tcp.peers.NAME,
 * or the same with _udp. Plans none if _PORT is not a valid label. */
static void plan_port(const struct member_name *name, const struct dns_name *apex, bool has_alias,
                      struct node_plan *plans)
{
    char under_port[DNS_LABEL_MAX + 2];
    if (!underscored(under_port, name->label))
        return;
    const char *service = name->service->label;
    const char *protocol = name->kind == NAME_UDP_PORT ? "_udp" : "_tcp";
    plan_node(&plans[PLAN_NAME], apex, NODE_SRV_ONLY, has_alias, LABELS(service, protocol, under_port));
    plan_node(&plans[PLAN_PEERS], apex, NODE_SRV_ONLY | NODE_PEERS, true,
              LABELS(service, LABEL_PEERS, protocol, under_port));
}

/* Fills in the nodes that the name can have in a domain. `plans` must be zeroed. */
static void plan_nodes(const struct pub_name *n, const struct snapshot_domain *d, unsigned layout,
                       struct node_plan plans[NODES_PER_NAME])
{
    bool has_aliases = needs_aliases(n, d, layout);
    /* An instance whose ID equals the tag takes over TAG.NAME. _NAME._TAG would then list that instance instead of the
     * tag's members, so the alias is left out. */
    bool is_id_of_instance = (layout & LAYOUT_SHADOWED) != 0;
    if (n->shared.kind == NAME_SERVICE)
        plan_service(n->shared.label, &d->apex, has_aliases, plans);
    else if (n->shared.kind == NAME_LABEL)
        plan_tag(&n->shared, &d->apex, has_aliases && !is_id_of_instance, plans);
    else if (n->shared.kind == NAME_STATED_ID)
        plan_node(&plans[PLAN_NAME], &d->apex, NODE_COMPLETE | NODE_PEERS, true,
                  LABELS(n->shared.service->label, n->shared.label));
    else if (name_is_port(&n->shared))
        plan_port(&n->shared, &d->apex, has_aliases, plans);
    if ((layout & LAYOUT_PORT) != 0)
        plans[PLAN_NAME].is_needed = false;
}

bool pub_label_is_static(const struct publisher *p, const struct snapshot *snap, const struct pub_name *n)
{
    for (size_t d = 0; d < snap->n_domains; d++) {
        struct dns_name name;
        bool is_valid =
            name_of_labels(&name, &snap->domains[d].apex, LABELS(n->shared.service->label, n->shared.label));
        if (is_valid && snapshot_has_static(p->db, snap, &name, false))
            return true;
    }
    return false;
}

/* ── publishing nodes ── */

struct installation { /* One name in one domain. */
    struct answer_db *db;
    struct snapshot *snap;
    const struct dns_name *apex;
    struct member_name *name;
    unsigned layout;
};

/* Creates, updates or removes one node, as its plan, the layout and the static names require. */
static void install_node(const struct installation *in, const struct node_plan *plan)
{
    bool exists = (in->layout & LAYOUT_EXISTS) != 0;
    bool has_static = exists && snapshot_has_static(in->db, in->snap, &plan->name, true);
    bool is_shadowed = has_static && snapshot_has_static(in->db, in->snap, &plan->name, false);
    bool has_records = exists && !is_shadowed && plan->is_needed;
    if (!has_records && (in->layout & LAYOUT_ADD_ONLY) != 0)
        return;

    bool is_service_node = in->name->kind == NAME_SERVICE && plan->role == NODE_PLAIN;
    bool is_empty_non_terminal = is_shadowed && is_service_node && (in->layout & LAYOUT_MEMBERS) != 0;
    uint8_t n_loose = (uint8_t)(plan->name.len - in->apex->len);
    if (has_records || is_empty_non_terminal) {
        struct node_state state = {.members = in->name, .role = plan->role, .may_deny = !has_static};
        if (has_records)
            state.tmpl = &template_registered;
        snapshot_publish(in->db, in->snap, in->apex, &plan->name, n_loose, &state);
        return;
    }
    struct answer_node *node = snapshot_get(in->db, in->snap, &plan->name, n_loose);
    if (node != NULL && node->is_published && node_members(node) == in->name)
        snapshot_unpublish(in->db, in->snap, in->apex, node);
}

/* Creates, updates or removes the nodes of a name in one domain, as its enum pub_layout requires. Skips those in the
 * subdomain of a remote cluster. */
static void install_in_domain(struct publisher *p, struct snapshot *snap, const struct snapshot_domain *d,
                              struct pub_name *n, unsigned layout)
{
    struct node_plan plans[NODES_PER_NAME] = {0};
    plan_nodes(n, d, layout, plans);
    bool exists = (layout & LAYOUT_EXISTS) != 0;
    const struct installation in = {
        .db = p->db,
        .snap = snap,
        .apex = &d->apex,
        .name = &n->shared,
        .layout = layout,
    };
    for (unsigned i = 0; i < NODES_PER_NAME; i++) {
        const struct node_plan *plan = &plans[i];
        if (!exists) /* Removal is in reverse order, so that NAME is not briefly an empty non-terminal. */
            plan = &plans[NODES_PER_NAME - 1 - i];
        if (!plan->is_valid || snapshot_is_remote(snap, plan->name.wire, plan->name.len))
            continue;
        install_node(&in, plan);
    }
}

void pub_name_install(struct publisher *p, struct snapshot *snap, struct pub_name *n, unsigned layout)
{
    for (size_t d = 0; d < snap->n_domains; d++)
        install_in_domain(p, snap, &snap->domains[d], n, layout);
}
