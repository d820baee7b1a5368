/* Publishes the DNS names of the cluster's nodes and of the hosts that run an agent, and the reverse names of those
 * hosts. They are static names, so a query needs no code of its own for them.
 *
 * HOST.node can also be an ID or a tag of a service called node, as the exporters of Prometheus often are. The service
 * has the name, unless it is that of a cluster node or of an invited host. */
#include "config.h" /* _GNU_SOURCE */

#include "nameserver/publish/private.h"

#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "base/must.h"
#include "dns/reverse.h"

static bool is_node_domain(const struct dns_name *apex)
{
    return apex->len > 5 && memcmp(apex->wire, "\4node", 5) == 0;
}

/* Returns the first domain that is not a reverse zone, or NULL if there is none. */
static const struct snapshot_domain *main_domain(const struct snapshot *snap)
{
    for (size_t d = 0; d < snap->n_domains; d++)
        if (!snap->domains[d].is_reverse)
            return &snap->domains[d];
    return NULL;
}

bool pub_node_name(const char *node, const struct dns_name *apex, struct dns_name *out)
{
    char text[NODE_NAME_MAX + sizeof(".node")];
    snprintf(text, sizeof(text), "%s%s", node, is_node_domain(apex) ? "" : ".node");
    if (dns_name_parse(text, out, NULL) != 0)
        return false;
    /* The apex replaces the root label. It fits, because it has at most CONFIG_DOMAIN_MAX bytes. */
    size_t apex_at = out->len - 1U;
    memcpy(out->wire + apex_at, apex->wire, apex->len);
    out->len = (uint8_t)(apex_at + apex->len);
    dns_name_fold_exact(out);
    return true;
}

bool pub_reverse_name(const char *address, struct dns_name *out)
{
    char text[REVERSE_TEXT_MAX];
    struct address a;
    if (address_parse(address, &a, NULL) != 0 || a.host != NULL)
        return false;
    reverse_format(a.has_v4 ? a.v4 : a.v6, a.has_v4 ? sizeof(a.v4) : sizeof(a.v6), text);
    return dns_name_parse(text, out, NULL) == 0;
}

struct host_record {
    uint16_t type; /* 0 for no record. */
    bool is_held;  /* The name exists even without a record, which keeps it from the service `node`. */
    const uint8_t *rdata;
    size_t len;
};

/* Publishes a static name with at most one record. The caller retires the template that it replaces. */
static void publish_record(struct publisher *p, struct snapshot *snap, const struct dns_name *apex,
                           const struct dns_name *name, struct host_record record)
{
    template_source_reset(&p->source);
    if (record.type != 0) {
        template_source_begin_set(&p->source, record.type, snap->domains[0].failover.ttl_s); /* [dns] ttl */
        struct template_rr *rr = template_source_begin_rr(&p->source);
        buf_append(&p->source.bytes, record.rdata, record.len);
        template_source_end_rr(&p->source, rr);
    }
    const struct node_state state = {.tmpl = template_new(&p->source), .role = NODE_PLAIN};
    struct answer_node *n = snapshot_publish(p->db, snap, apex, name, 0, &state);
    n->is_host = true;
}

/* Adds, updates or removes a name, unless a zone file has it. */
static void set_record(struct publisher *p, struct snapshot *snap, const struct dns_name *apex,
                       const struct dns_name *name, struct host_record record)
{
    struct answer_node *n = snapshot_get(p->db, snap, name, 0);
    bool is_published = n != NULL && n->is_published;
    if (is_published && !n->is_host)
        return;
    struct response_template *old = is_published ? atomic_load(&n->tmpl) : NULL;
    bool exists = record.type != 0 || record.is_held;
    if (exists)
        publish_record(p, snap, apex, name, record);
    else if (is_published)
        snapshot_unpublish(p->db, snap, apex, n);
    if (exists != is_published)
        p->zone_version++;
    if (old != NULL)
        retire(&p->db->batch, &old->retired);
    p->visits++;
}

/* Returns true if the service `node` has an instance with the host's name as its ID, and with no other address. */
static bool has_twin(const struct publisher *p, const struct host_claim *c)
{
    char text[ADDRESS_TEXT_MAX];
    const struct instance *namesake = registry_find(p->registry, NODE_LABEL, c->parts[CLAIM_NAME].text);
    if (namesake == NULL || spec_extra(namesake->spec)->n_addresses > 0)
        return false;
    return strcmp(spec_address(namesake->spec, text), c->parts[CLAIM_ADDRESS].text) == 0;
}

/* Returns true if a host leaves its name to a service. */
static bool yields_to_service(const struct publisher *p, const struct snapshot *snap, const struct snapshot_domain *d,
                              const struct host_claim *c)
{
    if (is_node_domain(&d->apex)) /* Such a domain is for hosts, unless it is the site's main one. */
        return d == main_domain(snap) && strstr(d->text, ".consul.") == NULL;
    struct dns_name name;
    const char *host = c->parts[CLAIM_NAME].text;
    if (label_is_reserved(host) || !pub_node_name(host, &d->apex, &name))
        return true;
    if (c->parts[CLAIM_NAME].is_proven)
        return has_twin(p, c);
    const struct pub_name *n = pub_name_at(p, d, &name);
    return n != NULL && n->shared.kind != NAME_STATED_ID; /* A stated ID still has its name with the suffix. */
}

/* Returns true if a host was invited under the name, and the service `node` must not have it while the host is away.
 * Only that host or an admin can give the name to an instance. */
static bool is_held_for_host(const struct publisher *p, const char *host)
{
    if (label_is_reserved(host) || registry_named_host(p->registry, CLAIM_NAME, host) != NULL)
        return false;
    const struct instance *namesake = registry_find(p->registry, NODE_LABEL, host);
    if (namesake == NULL)
        return registry_name_is_reserved(p->registry, host, NULL);
    return !namesake->spec->is_by_admin && registry_name_is_reserved(p->registry, host, namesake->spec);
}

/* Returns the address of the cluster node or else of the host that has a name in the domain, or "". */
static const char *address_of(const struct publisher *p, const struct snapshot *snap, const struct snapshot_domain *d,
                              const char *host)
{
    for (const struct node_info *node = p->nodes != NULL ? p->nodes->self : NULL; node != NULL; node = node->next)
        if (node->is_listed && strcasecmp(node->name, host) == 0)
            return node->host;
    const struct host_claim *c = registry_named_host(p->registry, CLAIM_NAME, host);
    return c != NULL && !yields_to_service(p, snap, d, c) ? c->parts[CLAIM_ADDRESS].text : "";
}

/* Updates the name of a cluster node or a host in each forward domain. */
static void build_name(struct publisher *p, struct snapshot *snap, const char *host)
{
    for (const struct snapshot_domain *d = snap->domains; d < snap->domains + snap->n_domains; d++) {
        struct dns_name name;
        if (d->is_reverse || !pub_node_name(host, &d->apex, &name) ||
            snapshot_domain_of(snap, name.wire, name.len) != d)
            continue;
        struct address a;
        struct host_record record = {0};
        if (address_parse(address_of(p, snap, d, host), &a, NULL) == 0 && a.host == NULL)
            record = a.has_v4 ? (struct host_record){.type = DNS_A, .rdata = a.v4, .len = sizeof(a.v4)}
                              : (struct host_record){.type = DNS_AAAA, .rdata = a.v6, .len = sizeof(a.v6)};
        struct pub_name *shadowed = pub_name_at(p, d, &name);
        record.is_held = shadowed != NULL && !is_node_domain(&d->apex) && is_held_for_host(p, host);
        set_record(p, snap, &d->apex, &name, record);
        if (shadowed != NULL)
            pub_name_reinstall(p, shadowed);
    }
}

/* Finds the PTR target for an address. Returns false unless a host has the address, and its name resolves to it. */
static bool find_target(const struct publisher *p, const struct snapshot *snap, const char *address,
                        struct dns_name *out)
{
    const struct snapshot_domain *d = main_domain(snap);
    const struct host_claim *c = registry_named_host(p->registry, CLAIM_ADDRESS, address);
    if (d == NULL || c == NULL || !pub_node_name(c->parts[CLAIM_NAME].text, &d->apex, out))
        return false;
    const struct answer_node *n = snapshot_get(p->db, snap, out, 0);
    if (n != NULL && n->is_host)
        return strcmp(address_of(p, snap, d, c->parts[CLAIM_NAME].text), address) == 0;
    char text[ADDRESS_TEXT_MAX];
    const struct instance *namesake = registry_find(p->registry, NODE_LABEL, c->parts[CLAIM_NAME].text);
    return namesake != NULL && strcmp(spec_target(namesake->spec, NULL, text), address) == 0;
}

/* Updates the name and the reverse name that `c` claims, whichever host has them. */
static void build_claim(struct publisher *p, struct snapshot *snap, const struct host_claim *c)
{
    build_name(p, snap, c->parts[CLAIM_NAME].text);
    struct dns_name name, target;
    struct host_record record = {0};
    if (find_target(p, snap, c->parts[CLAIM_ADDRESS].text, &target))
        record = (struct host_record){.type = DNS_PTR, .rdata = target.wire, .len = target.len};
    must(pub_reverse_name(c->parts[CLAIM_ADDRESS].text, &name));
    /* As its own apex, the name gets no parents, which would hide the wildcards of a reverse zone. */
    set_record(p, snap, &name, &name, record);
}

void pub_nodes_build(struct publisher *p, struct snapshot *snap)
{
    for (const struct node_info *node = p->nodes != NULL ? p->nodes->self : NULL; node != NULL; node = node->next)
        build_name(p, snap, node->name);
    for (const struct host_claim *c = NULL; (c = registry_next_claim(p->registry, c)) != NULL;)
        build_claim(p, snap, c);
    const struct pub_name *head = pub_name_find(p, NULL, NAME_SERVICE, NODE_LABEL);
    if (head == NULL)
        return;
    LIST_FOR_EACH (const struct pub_name, n, &head->link, link)
        pub_nodes_review_label(p, snap, n);
}

void pub_nodes_review_label(struct publisher *p, struct snapshot *snap, const struct pub_name *n)
{
    bool is_label = n->shared.kind == NAME_LABEL || n->shared.kind == NAME_STATED_ID;
    if (!is_label || !name_is_of_node(&n->shared) || !node_name_is_valid(n->shared.label))
        return;
    build_name(p, snap, n->shared.label);
}

void pub_nodes_note_token(struct publisher *p)
{
    struct pub_name *head = pub_name_find(p, NULL, NAME_SERVICE, NODE_LABEL);
    if (head != NULL)
        pub_service_mark_dirty(p, head);
}

bool pub_nodes_are_outdated(const struct publisher *p)
{
    return publisher_snapshot(p) != NULL && registry_changed_claim(p->registry) != NULL;
}

void pub_nodes_update(struct publisher *p)
{
    p->serial.is_outdated = true;
    p->zone_version++;
    build_claim(p, publisher_snapshot(p), registry_changed_claim(p->registry));
    registry_pop_changed_claim(p->registry);
}

void pub_nodes_note_label(struct publisher *p, const struct pub_name *head, const char *label)
{
    if (name_is_of_node(&head->shared))
        registry_review_name(p->registry, label);
}

void publish_nodes(struct publisher *p, const struct node_list *nodes)
{
    struct snapshot *snap = publisher_snapshot(p);
    p->nodes = nodes;
    p->serial.is_outdated = true;
    p->zone_version++;
    if (snap != NULL)
        pub_nodes_build(p, snap);
}
