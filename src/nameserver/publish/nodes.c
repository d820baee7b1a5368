/* The DNS names of the cluster nodes. */
#include "config.h" /* _GNU_SOURCE */

#include "nameserver/publish/private.h"

#include <stdio.h>
#include <string.h>

bool pub_node_name(const struct node_info *node, const struct dns_name *apex, struct dns_name *out)
{
    char text[NODE_NAME_MAX + sizeof(".node")];
    bool is_node_domain = apex->len > 5 && memcmp(apex->wire, "\4node", 5) == 0;
    snprintf(text, sizeof(text), "%s%s", node->name, is_node_domain ? "" : ".node");
    if (dns_name_parse(text, out, NULL) != 0)
        return false;
    /* The apex replaces the root label. It fits, because it has at most CONFIG_DOMAIN_MAX bytes. */
    size_t apex_at = out->len - 1U;
    memcpy(out->wire + apex_at, apex->wire, apex->len);
    out->len = (uint8_t)(apex_at + apex->len);
    dns_name_fold_exact(out);
    return true;
}

/* Builds a template with one A record, or one AAAA record if `a` is not IPv4. The caller owns it. Returns 0 or
 * ERR_NOMEM. */
static int address_template(struct publisher *p, const struct address *a, uint32_t ttl_s,
                            struct response_template **out)
{
    template_source_reset(&p->source);
    if (template_source_begin_set(&p->source, a->has_v4 ? DNS_A : DNS_AAAA, ttl_s) == NULL)
        return ERR_NOMEM;
    struct template_rr *rr = template_source_begin_rr(&p->source);
    if (a->has_v4)
        buf_append(&p->source.bytes, a->v4, sizeof(a->v4));
    else
        buf_append(&p->source.bytes, a->v6, sizeof(a->v6));
    template_source_end_rr(&p->source, rr);
    return template_new(&p->source, out);
}

/* Reads the address to publish for a node. Returns false if it is not listed, or has a host name instead. */
static bool address_of(const struct node_info *node, struct address *out)
{
    if (!node->is_listed)
        return false;
    if (address_parse(node->host, out, NULL) != 0)
        return false;
    return out->host == NULL;
}

/* Publishes the name of a cluster node as a static name with one address. The caller retires the template that it
 * replaces. Returns 0 or ERR_NOMEM. */
static int publish_address(struct publisher *p, struct snapshot *snap, const struct snapshot_domain *d,
                           const struct dns_name *name, const struct address *a)
{
    struct node_state state = {.role = NODE_PLAIN};
    int rc = address_template(p, a, d->failover.ttl_s, &state.tmpl); /* That TTL is [dns] ttl. */
    if (rc != 0)
        return rc;
    struct answer_node *n;
    rc = snapshot_publish(p->db, snap, &d->apex, name, 0, &state, &n);
    if (rc != 0) {
        template_free(state.tmpl);
        return rc;
    }
    n->is_cluster_node = true;
    return 0;
}

/* Adds, updates or removes the name of a cluster node in one domain. A name from a zone file takes precedence. Reverse
 * zones and invalid names are skipped. Returns 0 or ERR_NOMEM. */
static int build_name(struct publisher *p, struct snapshot *snap, const struct snapshot_domain *d,
                      const struct node_info *node)
{
    if (d->is_reverse)
        return 0;
    struct dns_name name;
    if (!pub_node_name(node, &d->apex, &name))
        return 0;
    if (snapshot_domain_of(snap, name.wire, name.len) != d)
        return 0;
    struct answer_node *n = snapshot_get(p->db, snap, &name, 0);
    bool is_published = n != NULL && n->is_published;
    if (is_published && !n->is_cluster_node)
        return 0;
    struct response_template *old = NULL;
    if (is_published)
        old = atomic_load(&n->tmpl);

    struct address a;
    if (address_of(node, &a)) {
        int rc = publish_address(p, snap, d, &name, &a);
        if (rc != 0)
            return rc;
    } else if (is_published) {
        snapshot_unpublish(p->db, snap, &d->apex, n);
    }
    if (old != NULL)
        retire(&p->db->batch, &old->retired);
    return 0;
}

int pub_nodes_build(struct publisher *p, struct snapshot *snap)
{
    if (p->nodes == NULL)
        return 0;
    for (const struct node_info *node = p->nodes->self; node != NULL; node = node->next) {
        for (size_t d = 0; d < snap->n_domains; d++) {
            int rc = build_name(p, snap, &snap->domains[d], node);
            if (rc != 0)
                return rc;
        }
    }
    return 0;
}

int publish_nodes(struct publisher *p, const struct node_list *nodes, const struct buf *own_addresses)
{
    struct snapshot *snap = publisher_snapshot(p);
    p->nodes = nodes;
    p->own_addresses = own_addresses;
    p->serial.is_outdated = true;
    p->zone_version++;
    if (snap == NULL)
        return 0;
    return pub_nodes_build(p, snap);
}
