/* Cluster nodes: their DNS names, and the node to which a new registration belongs. */
#include "config.h" /* _GNU_SOURCE */

#include "publish/private.h"

#include <stdio.h>
#include <string.h>

#include "dns/wire.h"

/* ── names ── */

/* Builds NAME.node.DOMAIN, or NAME.DOMAIN in a domain such as node.consul. Returns false if the name is invalid. */
static bool name_of(const struct owner *node, const struct dns_name *apex, struct dns_name *out)
{
    char text[NODE_NAME_MAX + sizeof(".node")];
    snprintf(text, sizeof(text), "%s%s", node->name,
             apex->len > 5 && memcmp(apex->wire, "\4node", 5) == 0 ? "" : ".node");
    if (dns_name_parse(text, out, NULL) != 0 || out->len - 1 + apex->len > DNS_NAME_MAX)
        return false;
    memcpy(out->wire + out->len - 1, apex->wire, apex->len);
    out->len = (uint8_t)(out->len - 1 + apex->len);
    dns_name_fold_exact(out);
    return true;
}

static int address_template(struct publisher *p, const struct address *a, uint32_t ttl_s,
                            struct response_template **out)
{
    template_source_reset(&p->source);
    if (template_source_set(&p->source, a->has_v4 ? DNS_A : DNS_AAAA, ttl_s) == NULL)
        return ERR_NOMEM;
    struct template_rr *rr = template_source_rr(&p->source);
    buf_append(&p->source.bytes, a->has_v4 ? a->v4 : a->v6, a->has_v4 ? sizeof(a->v4) : sizeof(a->v6));
    template_source_end(&p->source, rr);
    return template_new(&p->source, out);
}

/* The name is static, so the snapshot owns its template. A name from a zone file takes precedence. */
static int build_name(struct publisher *p, struct snapshot *snap, const struct snapshot_domain *d,
                      const struct owner *node)
{
    struct dns_name name;
    struct address a;
    struct node_state state = {.role = NODE_PLAIN};
    if (d->is_reverse || !name_of(node, &d->apex, &name) || snapshot_domain_of(snap, name.wire, name.len) != d)
        return 0;
    struct answer_node *n = snapshot_get(p->db, snap, &name, 0);
    n = n != NULL && n->is_owned ? n : NULL;
    if (n != NULL && !n->is_cluster_node)
        return 0;
    struct response_template *old = n != NULL ? atomic_load(&n->tmpl) : NULL;
    if (node->is_listed && address_parse(node->host, &a, NULL) == 0 && a.host == NULL) {
        if (address_template(p, &a, d->failover.ttl_s, &state.tmpl) != 0)
            return ERR_NOMEM;
        if (snapshot_acquire(p->db, snap, &d->apex, &name, 0, &state, &n) != 0) {
            template_free(state.tmpl);
            return ERR_NOMEM;
        }
        n->is_cluster_node = true;
    } else if (n != NULL) {
        snapshot_unpublish(p->db, snap, &d->apex, n);
    }
    if (old != NULL)
        retire(&p->db->batch, &old->retired);
    return 0;
}

int pub_nodes_build(struct publisher *p, struct snapshot *snap)
{
    int rc = 0;
    for (const struct owner *node = p->nodes != NULL ? p->nodes->self : NULL; node != NULL; node = node->next)
        for (size_t d = 0; rc == 0 && d < snap->n_domains; d++)
            rc = build_name(p, snap, &snap->domains[d], node);
    return rc;
}

int publish_nodes(struct publisher *p, const struct node_list *nodes, const struct buf *own_addresses)
{
    struct snapshot *snap = publisher_snapshot(p);
    p->nodes = nodes;
    p->own_addresses = own_addresses;
    p->serial.is_outdated = true;
    return snap != NULL ? pub_nodes_build(p, snap) : 0;
}

/* ── the node of an instance ── */

static bool is_own_address(const struct publisher *p, const struct instance_spec *d)
{
    char address[ADDRESS_TEXT_MAX], item[ADDRESS_TEXT_MAX + 2];
    size_t len = (size_t)snprintf(item, sizeof(item), ",%s,", spec_target(d, NULL, address));
    return strcasecmp(address, p->nodes->self->name) == 0 ||
           (p->own_addresses->len > 0 && memmem(p->own_addresses->data, p->own_addresses->len, item, len) != NULL);
}

/* Returns whether another host could not notice that the instance has failed: a script runs on the host of the owner,
 * and an instance with neither a health check nor a lease has only its node as a sign of life. */
static bool depends_on_host(const struct instance_spec *d, const struct check_spec *fallback)
{
    for (size_t k = 0; k < d->n_checks; k++)
        if (d->more->checks[k].type == CHECK_SCRIPT)
            return true;
    if (d->n_checks == 0 && fallback != NULL && fallback->type == CHECK_SCRIPT)
        return true;
    return d->lease_ms == 0 && !spec_has_health_check(d, fallback);
}

bool pub_place(const struct publisher *p, const char *service, const struct instance_spec *d, struct spec_input *in)
{
    const struct service *s = registry_service(p->registry, service);
    const struct check_spec *fallback = s != NULL ? s->policy.check : NULL;
    const struct instance *old = s != NULL ? registry_instance(s, d->id) : NULL;
    bool is_own = !p->nodes->is_one_host && is_own_address(p, d);
    /* A client that repeats its registration at another node must not move the instance there. */
    bool is_repeated = !is_own && !in->is_from_agent && old != NULL && spec_same_endpoint(old->spec, d);
    const char *node = is_repeated ? attribute_text(old->spec, ATTRIBUTE_NODE) : NULL;
    bool is_local = is_own || (is_repeated && spec_is_bound(old->spec));
    if ((!p->nodes->is_one_host && spec_probes_loopback(d, fallback, is_local)) ||
        (is_local && depends_on_host(d, fallback)))
        in->bound = ATTRIBUTE_FLAG_SET;
    if (in->bound == NULL && d->n_checks == 0 && !in->is_from_agent)
        return false; /* A plain instance stays small. Its owner counts as its node. */
    /* A local client that fails over is remote here, but its node continues to run the same probes. */
    if (node != NULL && strcmp(node, p->nodes->self->name) != 0 && in->bound != NULL && spec_is_bound(old->spec) &&
        author_reach(in->author) == REACH_NETWORK && spec_same_checks(old->spec, d))
        in->author = spec_author(old->spec);
    in->node = node != NULL ? node : p->nodes->self->name;
    in->client = is_own || in->bound != NULL ? NULL : in->client;
    return true;
}
