/* Cluster nodes: their DNS names, and the node to which a new registration belongs. */
#include "config.h" /* _GNU_SOURCE */

#include "nameserver/publish/private.h"

#include <stdio.h>
#include <string.h>

#include "dns/wire.h"
#include "model/registry/cluster/host.h"

/* ── names ── */

/* Builds NAME.node.DOMAIN, or NAME.DOMAIN in a domain such as node.consul. Returns false if the name is invalid. */
static bool name_of(const struct owner *node, const struct dns_name *apex, struct dns_name *out)
{
    char text[NODE_NAME_MAX + sizeof(".node")];
    bool is_node_domain = apex->len > 5 && memcmp(apex->wire, "\4node", 5) == 0;
    snprintf(text, sizeof(text), "%s%s", node->name, is_node_domain ? "" : ".node");
    if (dns_name_parse(text, out, NULL) != 0)
        return false;
    size_t apex_at = out->len - 1U; /* The apex replaces the root label. */
    if (apex_at + apex->len > DNS_NAME_MAX)
        return false;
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
static bool address_of(const struct owner *node, struct address *out)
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
                      const struct owner *node)
{
    if (d->is_reverse)
        return 0;
    struct dns_name name;
    if (!name_of(node, &d->apex, &name))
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
    for (const struct owner *node = p->nodes->self; node != NULL; node = node->next) {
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

/* ── the node of an instance ── */

/* Returns true if the instance's address is this node's name or one of this host's IP addresses. */
static bool is_own_address(const struct publisher *p, const struct instance_spec *d)
{
    char address[ADDRESS_TEXT_MAX];
    spec_target(d, NULL, address);
    if (strcasecmp(address, p->nodes->self->name) == 0)
        return true;
    return address_list_has(p->own_addresses, d);
}

/* Returns true if a bound instance is to leave DNS when its node loses the address. That applies only to an address
 * that the node has now, or had at an earlier registration `old` of the same endpoint, which may be NULL. The node
 * knows nothing about any other address, such as that of a container or a NAT router. Of another node, only the
 * address in its node key is known. `node` is NULL if it has never been seen. */
static bool has_node_address(const struct publisher *p, const struct owner *node, const struct instance_spec *d,
                             const struct instance *old)
{
    char address[ADDRESS_TEXT_MAX];
    if (host_is_loopback(spec_target(d, NULL, address)))
        return false;
    if (old != NULL && attribute_count(old->spec, ATTRIBUTE_OWN_ADDRESS) > 0)
        return true;
    if (node == p->nodes->self)
        return address_list_has(p->own_addresses, d);
    return node != NULL && node->is_live && strcmp(node->host, address) == 0;
}

/* Returns whether another host could not notice that the instance has failed: a script runs on the host of the owner,
 * and an instance with neither a health check nor a lease has only its node as a sign of life. `fallback` is the
 * service's default check, or NULL. */
static bool depends_on_host(const struct instance_spec *d, const struct check_spec *fallback)
{
    for (size_t k = 0; k < d->n_checks; k++)
        if (d->more->checks[k].type == CHECK_SCRIPT)
            return true;
    if (d->n_checks == 0 && fallback != NULL && fallback->type == CHECK_SCRIPT)
        return true;
    return d->lease_ms == 0 && !spec_has_health_check(d, fallback);
}

/* Returns true if only the node on the instance's host can judge its health. `is_local` says that it is known to run on
 * a node's host. */
static bool needs_binding(const struct publisher *p, const struct instance_spec *d, const struct check_spec *fallback,
                          bool is_local)
{
    if (!p->nodes->is_one_host && spec_probes_loopback(d, fallback, is_local))
        return true;
    return is_local && depends_on_host(d, fallback);
}

/* Returns true if an instance that is bound to another node repeats its registration here over the network, with the
 * same checks, and is to stay bound. Its client has then failed over, but the other node still runs the probes. */
static bool has_failed_over(const struct publisher *p, const struct instance_spec *old, const struct instance_spec *d,
                            const struct spec_input *in)
{
    const char *node = attribute_text(old, ATTRIBUTE_NODE);
    if (node == NULL || strcmp(node, p->nodes->self->name) == 0)
        return false;
    if (in->bound == NULL || !spec_is_bound(old))
        return false;
    return author_reach(in->author) == REACH_NETWORK && spec_same_checks(old, d);
}

bool pub_infer_node(const struct publisher *p, const char *service, const struct instance_spec *d,
                    struct spec_input *in)
{
    const struct service *s = registry_service(p->registry, service);
    const struct check_spec *fallback = NULL;
    const struct instance *old = NULL;
    if (s != NULL) {
        fallback = s->policy.check;
        old = registry_instance(s, d->id);
    }
    bool is_own = !p->nodes->is_one_host && is_own_address(p, d);
    /* A client that repeats its registration at another node must not move the instance there. */
    bool has_same_endpoint = old != NULL && spec_same_endpoint(old->spec, d);
    bool is_repeated = has_same_endpoint && !is_own && !in->is_from_agent;
    bool is_local = is_own || (is_repeated && spec_is_bound(old->spec));
    if (needs_binding(p, d, fallback, is_local))
        in->bound = ATTRIBUTE_FLAG_SET;
    if (in->bound != NULL && has_node_address(p, p->nodes->self, d, has_same_endpoint ? old : NULL))
        in->own_address = ATTRIBUTE_FLAG_SET;
    if (in->bound == NULL && d->n_checks == 0 && !in->is_from_agent)
        return false; /* A plain instance stays small. Its owner counts as its node. */

    in->node = p->nodes->self->name;
    if (is_repeated) {
        const char *node = attribute_text(old->spec, ATTRIBUTE_NODE);
        if (node != NULL)
            in->node = node;
        if (has_failed_over(p, old->spec, d, in))
            in->author = spec_author(old->spec);
    }
    if (is_own || in->bound != NULL)
        in->client = NULL;
    return true;
}

bool pub_infer_own_address(const struct publisher *p, const char *service, const struct instance_spec *d,
                           struct spec_input *in)
{
    if (!spec_is_bound(d) || in->own_address != NULL)
        return false;
    const struct instance *old = registry_find(p->registry, service, d->id);
    if (old != NULL && !spec_same_endpoint(old->spec, d))
        old = NULL;
    if (!has_node_address(p, p->nodes->find(p->nodes, in->node), d, old))
        return false;
    in->own_address = ATTRIBUTE_FLAG_SET;
    return true;
}
