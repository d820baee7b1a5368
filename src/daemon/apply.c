/* Applies the configuration to the server's modules, its registry and its DNS names, at startup and on reload. */
#include "config.h" /* _GNU_SOURCE */

#include <stdlib.h>
#include <string.h>

#include "base/log.h"
#include "base/xalloc.h"
#include "daemon/ns_address.h"
#include "daemon/server.h"
#include "platform/etcd/options.h"
#include "platform/net/hostnet/clients.h"

/* Sets the addresses of ns.DOMAIN, and tells the other nodes those of this one. */
static void choose_ns_addresses(struct server *s, const struct config *c, struct ns_addresses *out)
{
    char offer[NS_OFFER_MAX];
    const struct ns_host host = {.sockets = &s->sockets,
                                 .network = &s->network->current,
                                 .node_address = s->local_node != NULL ? s->node.ip : "",
                                 .default_address = s->network->address.text};
    ns_address_offer(&host, offer);
    if (s->local_node != NULL)
        s->node.set_ns_offer(s->local_node, offer);
    *out = (struct ns_addresses){.n_v4 = c->dns.n_ns_v4, .n_v6 = c->dns.n_ns_v6};
    memcpy(out->v4, c->dns.ns_v4, sizeof(out->v4));
    memcpy(out->v6, c->dns.ns_v6, sizeof(out->v6));
    if (out->n_v4 + out->n_v6 == 0)
        ns_address_choose(offer, s->node.nodes, out);
}

/* Returns true if any service can fail over to another cluster. */
static bool has_failover(const struct config *c)
{
    for (size_t i = 0; i < c->n_services; i++)
        if (c->services[i].policy.failover[0] != 0)
            return true;
    return c->dns.policy.failover[0] != 0;
}

/* The networks of [dns] client_subnet_from. */
struct resolvers {
    struct config_network networks[ACL_MAX];
    size_t n;
};

/* Appends a network to the struct resolvers `arg`. Returns false if that is full. */
static bool add_resolver(void *arg, const struct config_network *network)
{
    struct resolvers *r = arg;
    if (r->n == ACL_MAX)
        return false;
    r->networks[r->n++] = *network;
    return true;
}

void server_apply_names(struct server *s, struct inputs *in)
{
    const struct config *c = in->config;
    struct ns_addresses ns;
    choose_ns_addresses(s, c, &ns);

    char folded[REGION_NAME_MAX + 1];
    const char *local_region = NULL;
    if (c->dns.region != NULL)
        local_region = label_fold(c->dns.region, folded);

    struct resolvers resolvers = {.n = 0};
    hostnet_expand_clients(&s->network->current, &c->dns.client_subnet_from, add_resolver, &resolvers);

    struct publish_options o = {
        .domains = in->names->domains,
        .n_domains = in->names->n_domains,
        .zone_names = in->prebuilt,
        .negative_ttl_s = c->dns.negative_ttl_s,
        .ttl_min_s = c->dns.ttl_min_s,
        .ttl_s = c->dns.policy.ttl_s,
        .ns_v4 = ns.v4,
        .n_ns_v4 = ns.n_v4,
        .ns_v6 = ns.v6,
        .n_ns_v6 = ns.n_v6,
        .answer = {.is_ra_always = c->dns.ra == CONFIG_RA_ALWAYS,
                   .has_chaos = c->dns.chaos,
                   .txt_meta = c->dns.txt_meta,
                   .version = "rollcall " PACKAGE_VERSION,
                   .server_id = s->id},
        .clusters = in->names->clusters,
        .n_clusters = in->names->n_clusters,
        .own_subdomain = c->own_subdomain,
        .has_failover = has_failover(c),
        .services = c->services,
        .n_services = c->n_services,
        .serial_clock = s->time,
        .regions = {.regions = c->regions,
                    .n = c->n_regions,
                    .local = local_region,
                    .threshold = (uint8_t)c->dns.region_threshold,
                    .resolvers = resolvers.networks,
                    .n_resolvers = resolvers.n},
    };
    in->prebuilt = NULL;
    memcpy(o.failover, c->dns.policy.failover, sizeof(o.failover));

    registry_count_quiet_change(s->registry); /* Makes `rollcall export --watch` read the static records again. */
    publish_configure(s->publisher, &o, s->time->now_ms);
}

void server_registry_options(const struct server *s, const struct config *c, struct registry_options *out)
{
    *out = c->registry.options;
    out->is_shared = s->store_vtable->is_shared;
    out->lease_slack_ms = 0;
    if (out->is_shared)
        out->lease_slack_ms = etcd_config(s->initial->config)->max_staleness_ms;
}

/* Applies the policies, [service] sections and reserved names. The effects of each step run before the next step. */
static int apply_registry(struct server *s, const struct inputs *in)
{
    const struct config *c = in->config;
    const struct loop_time *t = s->time;
    struct effects x;
    struct registry_options options;
    server_registry_options(s, c, &options);
    struct service_section *sections = xcalloc(c->n_services, sizeof(*sections));
    for (size_t i = 0; i < c->n_services; i++)
        sections[i] = (struct service_section){.name = c->services[i].name, .policy = c->services[i].policy};

    effects_init(&x);
    int rc = registry_configure(s->registry, &options, &c->dns.policy, sections, c->n_services, t->now_ms, &x);
    if (rc == 0) {
        core_effects(s->core, &x, t);
        registry_reserve(s->registry, &in->names->reserved, &x);
        core_effects(s->core, &x, t);
    }
    effects_fini(&x);
    free(sections);
    return rc;
}

int server_apply(struct server *s, struct inputs *in, struct err *e)
{
    if (s->is_exec_denied && server_runs_programs(in->config)) {
        return err_set(e, ERR_BADARG,
                       "adding the first [script NAME], or [notify NAME] with a command, requires a restart: the "
                       "current sandbox does not allow running programs");
    }
    server_fit_limits(s, in->config);
    int rc = modules_configure(&s->modules, in, &s->limits, e);
    if (rc != 0)
        return rc;
    rc = apply_registry(s, in);
    if (rc != 0)
        return err_set_code(e, rc);
    server_apply_names(s, in);
    log_set_level(in->config->server.log_level);
    log_set_format(in->config->server.log_format);
    return 0;
}
