#include "control/core/registration.h"

#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "model/registry/cluster/host.h"
#include "model/registry/host_name.h"
#include "model/spec/attribute.h"
#include "platform/config/regions.h"

#define RANK_SIZE sizeof("4294967295")

/* ── the node of an instance ── */

/* Returns true if the instance's address is this node's name or one of this host's IP addresses. */
static bool is_own_address(const struct registry *r, const struct instance_spec *d)
{
    char address[ADDRESS_TEXT_MAX];
    spec_target(d, NULL, address);
    if (strcasecmp(address, registry_nodes(r)->self->name) == 0)
        return true;
    return registry_has_address(r, d);
}

/* Returns true if a bound instance is to leave DNS when its node loses the address. That applies only to an address
 * that the node has now, or had at an earlier registration `old` of the same endpoint, which may be NULL. The node
 * knows nothing about any other address, such as that of a container or a NAT router. Of another node, only the
 * address in its node key is known. `node` is NULL if it has never been seen. */
static bool has_node_address(const struct registry *r, const struct node_info *node, const struct instance_spec *d,
                             const struct instance *old)
{
    char address[ADDRESS_TEXT_MAX];
    if (host_is_loopback(spec_target(d, NULL, address)))
        return false;
    if (old != NULL && attribute_count(old->spec, ATTRIBUTE_OWN_ADDRESS) > 0)
        return true;
    if (node == registry_nodes(r)->self)
        return registry_has_address(r, d);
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
static bool needs_binding(const struct registry *r, const struct instance_spec *d, const struct check_spec *fallback,
                          bool is_local)
{
    if (!registry_nodes(r)->is_one_host && spec_probes_loopback(d, fallback, is_local))
        return true;
    return is_local && depends_on_host(d, fallback);
}

/* Returns true if an instance that is bound to another node repeats its registration here over the network, with the
 * same checks, and is to stay bound. Its client has then failed over, but the other node still runs the probes. */
static bool has_failed_over(const struct registry *r, const struct instance_spec *old, const struct instance_spec *d,
                            const struct spec_input *in)
{
    const char *node = attribute_text(old, ATTRIBUTE_NODE);
    if (node == NULL || strcmp(node, registry_nodes(r)->self->name) == 0)
        return false;
    if (in->bound == NULL || !spec_is_bound(old))
        return false;
    return author_reach(in->author) == REACH_NETWORK && spec_same_checks(old, d);
}

/* Infers the cluster node of a new registration `d`, which was built from `in`, and whether only that node can judge
 * its health (BOUND). Stores them in `in`, where it may also restore the previous author. Returns
 * false, with `in` unchanged, for an instance that needs no node. */
static bool infer_node(const struct registry *r, const char *service, const struct instance_spec *d,
                       struct spec_input *in)
{
    const struct node_list *nodes = registry_nodes(r);
    const struct service *s = registry_service(r, service);
    const struct check_spec *fallback = NULL;
    const struct instance *old = NULL;
    if (s != NULL) {
        fallback = s->policy.check;
        old = registry_instance(s, d->id);
    }
    bool is_own = !nodes->is_one_host && is_own_address(r, d);
    /* A client that repeats its registration at another node must not move the instance there. */
    bool has_same_endpoint = old != NULL && spec_same_endpoint(old->spec, d);
    bool is_repeated = has_same_endpoint && !is_own && !in->is_from_agent;
    bool is_local = is_own || (is_repeated && spec_is_bound(old->spec));
    if (needs_binding(r, d, fallback, is_local))
        in->bound = ATTRIBUTE_FLAG_SET;
    if (in->bound != NULL && has_node_address(r, nodes->self, d, has_same_endpoint ? old : NULL))
        in->own_address = ATTRIBUTE_FLAG_SET;
    if (in->bound == NULL && d->n_checks == 0 && !in->is_from_agent)
        return false; /* A plain instance stays small. Its owner counts as its node. */

    in->node = nodes->self->name;
    if (is_repeated) {
        const char *node = attribute_text(old->spec, ATTRIBUTE_NODE);
        if (node != NULL)
            in->node = node;
        if (has_failed_over(r, old->spec, d, in))
            in->author = spec_author(old->spec);
    }
    if (is_own && in->client != NULL && in->bound == NULL) /* for spec_local_node; the client may be a container */
        in->own_address = ATTRIBUTE_FLAG_SET;
    return true;
}

/* For a registration that names its node: sets OWN_ADDRESS in `in` if `d` is bound to an address of that node. Returns
 * true if it has changed `in`. */
static bool infer_own_address(const struct registry *r, const char *service, const struct instance_spec *d,
                              struct spec_input *in)
{
    if (!spec_is_bound(d) || in->own_address != NULL)
        return false;
    const struct instance *old = registry_find(r, service, d->id);
    if (old != NULL && !spec_same_endpoint(old->spec, d))
        old = NULL;
    const struct node_list *nodes = registry_nodes(r);
    if (!has_node_address(r, nodes->find(nodes, in->node), d, old))
        return false;
    in->own_address = ATTRIBUTE_FLAG_SET;
    return true;
}

/* ── the region of an instance ── */

/* Returns the region attribute of a registered instance, or NULL if it has none or is unknown. */
static const char *registered_region(const struct registry *r, const char *service, const char *id)
{
    const struct instance *i = registry_find(r, service, id);
    if (i == NULL)
        return NULL;
    return attribute_text(i->spec, ATTRIBUTE_REGION);
}

/* Returns the region to assign to an instance by default, or NULL if it already has one or this server has none. The
 * default is the instance's previously registered region, or else this server's. */
static const char *default_region(const struct registry *r, const char *service, const struct instance_spec *d)
{
    const struct regions *regions = registry_regions(r);
    if (regions == NULL || regions->local == 0)
        return NULL;
    if (attribute_text(d, ATTRIBUTE_REGION) != NULL || regions_of_spec(regions, d) != 0)
        return NULL;
    const char *previous = registered_region(r, service, d->id);
    if (previous != NULL)
        return previous;
    return regions->list[regions->local - 1].name;
}

/* ── the host of an instance ── */

/* Returns true if `i` comes from another host than the spec `arg` or, if its host is unknown, another author. */
static bool is_foreign(const void *arg, const struct instance *i)
{
    const struct instance_spec *d = arg;
    if (spec_has_keeper(i->spec))
        return strcmp(spec_keeper_host(i->spec), spec_keeper_host(d)) != 0;
    return !spec_same_author(i->spec, d);
}

/* Returns true if a foreign instance is at the HOST_ADDRESS of `d`. */
static bool is_host_address_used(const struct registry *r, const struct instance_spec *d)
{
    struct address a;
    if (address_parse(attribute_text(d, ATTRIBUTE_HOST_ADDRESS), &a, NULL) != 0 || a.host != NULL)
        return false;
    if (a.has_v4)
        return registry_find_at_address(r, a.v4, sizeof(a.v4), is_foreign, d) != NULL;
    return registry_find_at_address(r, a.v6, sizeof(a.v6), is_foreign, d) != NULL;
}

/* Sets in->host_rank, which is written to `text`, or withdraws the claim. Returns true if it has changed `in`. */
static bool rank_host(const struct registry *r, const struct instance_spec *d, struct spec_input *in,
                      char text[RANK_SIZE])
{
    uint32_t rank;
    if (!spec_has_keeper(d) || attribute_count(d, ATTRIBUTE_HOST_ADDRESS) == 0)
        return false;
    if (!registry_admit_claim(r, d, is_host_address_used(r, d), &rank)) {
        in->host_address = NULL;
        return true;
    }
    if (rank == 0)
        return false;
    snprintf(text, RANK_SIZE, "%u", rank);
    in->host_rank = text;
    return true;
}

/* ── the spec ── */

/* Returns the form of CHECK_OF_PORT to register for `d`, or NULL if that check does not apply. An instance keeps the
 * form that it has, and with it the check's state. */
static const char *choose_port_check(const struct registry *r, const char *service, const struct instance_spec *d,
                                     const char *requested)
{
    const struct service *s = registry_service(r, service);
    bool uses_default_check = d->n_checks == 0 && s != NULL && s->policy.check != NULL;
    if (uses_default_check || d->n_checks >= spec_default_limits.checks)
        return NULL;
    const struct instance *old = registry_find(r, service, d->id);
    if (old != NULL && registry_file(r, old) != NULL) /* A client may only repeat its definition. */
        return NULL;
    if (old != NULL && spec_has_check_of_port(old->spec))
        return old->spec->more->checks[spec_find_port_check(old->spec)].text;
    return requested;
}

int registration_spec_new(const struct registry *r, const char *service, struct spec_input *in,
                          struct instance_spec **out, struct err *e)
{
    bool is_clustered = registry_nodes(r) != NULL;
    bool needs_node = is_clustered && in->node == NULL;
    if (in->node != NULL && in->node[0] == '\0')
        in->node = NULL;
    const char *port_check = NULL;
    if (in->n_checks > 0 && check_is_of_port(in->checks[in->n_checks - 1]))
        port_check = in->checks[--in->n_checks]; /* The defaults are those of an instance without it. */
    int rc = spec_new(in, &spec_default_limits, out, e);
    if (rc != 0)
        return rc;

    /* The defaults depend on the parsed spec, which is immutable, so it is built again if any of them applies. */
    bool has_changed = false;
    if (needs_node)
        has_changed = infer_node(r, service, *out, in);
    else if (is_clustered && in->node != NULL)
        has_changed = infer_own_address(r, service, *out, in);
    const char *region = default_region(r, service, *out);
    if (region != NULL) {
        in->region = region;
        has_changed = true;
    }

    char rank[RANK_SIZE];
    has_changed |= rank_host(r, *out, in, rank);
    if (has_changed) {
        spec_unref(*out);
        rc = spec_new(in, &spec_default_limits, out, e);
    }
    in->host_rank = NULL;
    if (rc != 0 || port_check == NULL)
        return rc;

    struct instance_spec *plain = *out;
    *out = spec_with_port_check(plain, choose_port_check(r, service, plain, port_check));
    spec_unref(plain);
    return 0;
}
