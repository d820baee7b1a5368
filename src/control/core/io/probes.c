/* Starts the health probes that are due, keeps their list of forbidden target addresses current, and logs probes that
 * are delayed. */
#include "control/core/io/probes.h"

#include <string.h>

#include "base/log.h"
#include "base/text/cstr.h"
#include "base/text/number.h"
#include "platform/etcd/options.h"
#include "control/health/guard.h"
#include "control/health/io/prober.h"
#include "control/health/io/target.h"
#include "control/health/options.h"
#include "platform/sys/random.h"

#define GUARD_TTL_MS  1000
#define PROBE_WARN_MS 10000
#define PROBE_LATE_MS 1000 /* A probe that starts later than this causes a warning. */

struct probes {
    struct probes_module_deps deps;
    const struct config *config;
    struct health *health;
    struct prober *prober;
    struct guard guard;
    uint64_t guard_expiry_ms;
    struct served_domains domains;
    uint64_t probe_warned_ms, late_warned_ms, share_warned_ms; /* monotonic time of the last warning of each kind */
    bool has_warned_connections;
};

/* One cause usually affects many probes, so the warnings are rate limited. Returns true, and records the time in
 * *warned_ms, if a warning may be logged now. */
static bool claim_warning_slot(const struct probes *p, uint64_t *warned_ms)
{
    uint64_t now_ms = p->deps.time->mono_ms;
    if (*warned_ms != 0 && now_ms - *warned_ms < PROBE_WARN_MS)
        return false;
    *warned_ms = now_ms;
    return true;
}

/* Warns, at a limited rate, that a probe could not start. The logged count includes this probe, which the scheduler has
 * not counted yet. */
static void warn_not_started(struct probes *p, const char *reason)
{
    if (!claim_warning_slot(p, &p->probe_warned_ms))
        return;
    struct health_counts n;
    health_counts(p->health, &n);
    log_event(LOG_LEVEL_WARN, "probe_not_started", "reason", reason, "count", LOG_NUM((long long)n.failed + 1), NULL);
}

/* Passes the result of a probe to the core. CHECK_NONE means that it could not start, which causes a warning. */
static void on_done(void *arg, uint64_t probe, const struct probe_result *result)
{
    struct probes *p = arg;
    static const struct probe_result discarded = {.status = CHECK_NONE, .summary = ""};
    if (result->status == CHECK_NONE)
        warn_not_started(p, result->summary);
    if (p->deps.lifecycle->upgrade >= UPGRADE_SETTLING)
        result = &discarded; /* The registry is being handed to the new process. */
    core_probe_done(p->deps.core, probe, result, p->deps.time);
}

/* Called when a target has closed a connection that a probe had opened. Its process may have died, so the scheduler
 * makes the adaptive checks of that endpoint due. */
static void on_closed(void *arg, uint64_t endpoint)
{
    struct probes *p = arg;
    health_connection_closed(p->health, endpoint, p->deps.time->now_ms);
}

static void on_cost(void *arg, uint64_t probe, enum probe_cost cost)
{
    struct probes *p = arg;
    health_set_cost(p->health, probe, cost);
}

/* Warns, at a limited rate, that the job's service or token has used up its share of the concurrent probes. */
static void warn_share_reached(struct probes *p, const struct probe_job *job)
{
    if (!claim_warning_slot(p, &p->share_warned_ms))
        return;
    const char *token = spec_token(job->spec);
    const char *token_key = token != NULL ? "token" : NULL; /* NULL ends the list of fields. */
    log_event(LOG_LEVEL_WARN, "probe_share_reached", "service", job->service, "remedy",
              "shorten the timeout of hanging checks, or raise [health] max_probes", token_key, token, NULL);
}

static void warn_late(struct probes *p, const struct probe_job *job, const struct health_counts *n)
{
    if (!claim_warning_slot(p, &p->late_warned_ms))
        return;
    const char *reason = "health checks became due faster than the server could start them";
    if (job->fills_share)
        reason = "a share of [health] max_probes is reached; many health checks may be timing out";
    log_event(LOG_LEVEL_WARN, "probes_late", "late_ms", LOG_NUM(job->late_ms), "running", LOG_NUM(n->running),
              "waiting", LOG_NUM(n->waiting), "reason", reason, NULL);
}

/* Logs warnings if the job fills its share of the concurrent probes or starts late, and once if there are more checks
 * than connections that may stay open. */
static void warn_if_overloaded(struct probes *p, const struct probe_job *job)
{
    struct health_counts n;
    health_counts(p->health, &n);
    if (job->fills_share)
        warn_share_reached(p, job);
    if (job->late_ms > PROBE_LATE_MS)
        warn_late(p, job, &n);
    if (n.checks > p->deps.max_idle_connections && !p->has_warned_connections) {
        p->has_warned_connections = true;
        log_event(
            LOG_LEVEL_WARN, "probe_connection_limit", "checks", LOG_NUM(n.checks), "limit",
            LOG_NUM(p->deps.max_idle_connections), "reason",
            "too few file descriptors to keep a connection open for every health check; raise LimitNOFILE or ulimit -n",
            NULL);
    }
}

static void add_own_addresses(struct guard *g, const struct hostnet *h)
{
    for (size_t i = 0; i < h->n_addresses; i++) {
        const struct hostnet_ip *ip = &h->addresses[i].ip;
        struct in6_addr a = guard_address(hostnet_ip_is_v6(ip), ip->bytes);
        buf_append(&g->own, &a, sizeof(a));
    }
}

/* Adds the IP addresses among `at` to the endpoints that the guard protects. `kind` is GUARD_*. */
static void add_endpoints(struct guard *g, unsigned kind, const struct config_listen *at, size_t n)
{
    for (size_t i = 0; i < n; i++) {
        if (at[i].is_unix)
            continue;
        struct guard_endpoint endpoint = {guard_address(at[i].is_v6, at[i].address), at[i].port, kind};
        buf_append(&g->endpoints, &endpoint, sizeof(endpoint));
    }
}

/* Adds the addresses of the cluster's nodes to the endpoints that the guard protects from probes. */
static void add_nodes(struct guard *g, const struct probes_module_deps *deps)
{
    const void *cursor = NULL;
    for (;;) {
        const char *address = deps->next_node_address(deps->node_arg, &cursor);
        if (address == NULL)
            return;
        struct config_listen at;
        if (config_listen_parse(address, &at, NULL) == 0)
            add_endpoints(g, GUARD_PEER, &at, 1);
    }
}

/* Adds the etcd members to the endpoints that the guard protects from probes. */
static void add_etcd(struct guard *g, const struct config_etcd *etcd)
{
    for (size_t i = 0; i < etcd->n_endpoints; i++) {
        struct config_listen at;
        if (config_listen_parse(etcd->endpoints[i], &at, NULL) == 0) {
            add_endpoints(g, GUARD_ETCD, &at, 1);
        } else { /* NAME:PORT, of which only the port is known */
            at = (struct config_listen){.port = (uint16_t)number_at_start(strrchr(etcd->endpoints[i], ':') + 1)};
            add_endpoints(g, GUARD_ETCD_NAME, &at, 1);
        }
    }
}

/* Protects the cluster's nodes from probes, and also etcd if the server uses it as its store or for import or
 * export. */
static void add_cluster(struct guard *g, const struct probes *p)
{
    const struct config_etcd *etcd = etcd_config(p->config);
    bool is_cluster = p->deps.next_node_address != NULL;
    if (is_cluster)
        add_nodes(g, &p->deps);
    if (is_cluster || etcd->n_import + etcd->n_export > 0)
        add_etcd(g, etcd);
}

static void guard_fini(struct guard *g)
{
    buf_fini(&g->own);
    buf_fini(&g->endpoints);
}

/* Rebuilds the guard, which restricts the targets of probes, from the addresses of this host, its listeners, its peers
 * and etcd. Does nothing within GUARD_TTL_MS of the last rebuild. */
static void refresh_guard(struct probes *p)
{
    if (p->deps.time->mono_ms < p->guard_expiry_ms)
        return;
    const struct sockets *s = p->deps.sockets;
    struct guard next = {.config = p->guard.config};
    add_endpoints(&next, GUARD_LISTENER, s->dns, s->n_dns);
    add_endpoints(&next, GUARD_LISTENER, s->registry.at, s->registry.n);
    add_endpoints(&next, GUARD_LISTENER, s->http.at, s->http.n);
    add_endpoints(&next, GUARD_LISTENER, s->http_tls.at, s->http_tls.n);
    add_cluster(&next, p);
    add_own_addresses(&next, p->deps.hostnet);
    guard_fini(&p->guard);
    p->guard = next;
    p->guard_expiry_ms = p->deps.time->mono_ms + GUARD_TTL_MS;
}

/* Returns whether the address leads to this host, or to its containers or virtual machines. */
static bool is_host_local(const struct hostnet *h, const struct hostnet_ip *ip)
{
    return !hostnet_ip_is_routable(ip) || hostnet_find_address(h, ip) != NULL || hostnet_is_guest(h, ip);
}

/* Returns whether the job probes the port of another host's instance, at an address that differs here. */
static bool is_misdirected(const struct probes *p, const struct probe_job *job)
{
    char address[ADDRESS_TEXT_MAX];
    const char *host = NULL;
    if (spec_has_keeper(job->spec))
        host = spec_keeper_host(job->spec);
    else if (spec_is_silent(job->spec)) /* It is imported from Consul. */
        host = spec_meta(job->spec, META_NODE_ADDRESS);
    if (host == NULL)
        return false;

    bool is_users_check =
        job->check_spec->has_tag || spec_is_checked_by_server(job->spec, job->instance->service->policy.check);
    if (is_users_check)
        return false;

    const char *target = spec_target(job->spec, job->resolved, address);
    if (strcmp(host, nodes_own_host(p->deps.nodes)) == 0 || strcmp(host, target) == 0 || host_is_loopback(host))
        return false;
    const struct hostnet_ip ip = hostnet_ip_parse(target);
    if (ip.len == 0)
        return host_is_loopback(target);
    return is_host_local(p->deps.hostnet, &ip);
}

/* Returns whether the job names loopback for an instance of another host. A configured address is this host's, even if
 * it is translated (NAT). */
static bool is_of_other_host(const struct probes *p, const struct probe_job *job)
{
    char address[ADDRESS_TEXT_MAX];
    if (!host_is_loopback(job->check_spec->host))
        return false;
    const struct hostnet_ip ip = hostnet_ip_parse(spec_target(job->spec, job->resolved, address));
    bool is_configured = cstr_list_contains(cstr_or_empty(p->config->registry.services_address), address);
    return ip.len != 0 && !is_configured && !is_host_local(p->deps.hostnet, &ip);
}

void probes_run(struct probes *p, const struct probe_job *job)
{
    static const struct probe_result misdirected = {
        .status = CHECK_CRITICAL, .kind = FAILURE_ERROR, .summary = "not probed: the address is local to each host"};
    struct err e;
    if (is_misdirected(p, job)) {
        on_done(p, job->probe, &misdirected);
        return;
    }
    warn_if_overloaded(p, job);
    refresh_guard(p);
    struct probe_job located = *job;
    located.is_of_other_host = is_of_other_host(p, job);
    health_set_domains(p->health, &located, &p->domains);
    if (prober_start(p->prober, &located, &e) != 0)
        on_done(p, job->probe, &(struct probe_result){.status = CHECK_NONE, .summary = e.text});
}

/* Called for each registration. Returns ERR_BADARG if the guard is certain to deny the target of one of its checks,
 * and 0 otherwise. Host names are judged when they are probed, even the instance's own DNS names, so that a backup
 * is restored whatever the domains are. */
static int verify_targets(void *arg, const struct event *ev, struct err *e)
{
    struct probes *p = arg;
    struct probe_job job = {.spec = ev->u.reg.spec, .service = ev->service};
    struct probe_target t;
    char label[CHECK_LABEL_MAX];
    for (size_t k = 0; k < job.spec->n_checks; k++) {
        job.check_spec = &job.spec->more->checks[k];
        if (job.check_spec->type == CHECK_TTL)
            continue;

        refresh_guard(p);
        target_init(&t, &job, &p->guard);
        const char *address = target_address(&t, t.host);
        /* localhost is denied only if both of its addresses are. */
        if (strcasecmp(address, "localhost") == 0 && target_denial(&t, "::1", t.port) != NULL)
            address = "127.0.0.1";
        const char *denial = target_denial(&t, address, t.port);
        if (denial == NULL)
            continue;

        bool misses_instance = host_is_loopback(address) && !host_is_loopback(t.instance);
        return err_set(e, ERR_BADARG, "check \"%.100s\" is %s%s", check_label(job.check_spec, label), denial,
                       misses_instance ? "; to probe the instance, omit the host, as in tcp://:PORT" : "");
    }
    return 0;
}

static void read_domains(struct served_domains *out, const struct config *c)
{
    char text[DNS_NAME_TEXT_MAX];
    out->n = 0;
    for (size_t i = 0; i < c->dns.n_domains; i++)
        served_domains_add(out, dns_name_text_undotted(c->dns.domains[i].wire, text));
    if (c->own_subdomain.len > 0)
        served_domains_add(out, dns_name_text_undotted(c->own_subdomain.wire, text));
}

int probes_module_start(struct probes *p, const struct probes_module_deps *deps, const struct module_settings *settings,
                        struct err *e)
{
    const struct prober_options o = {.loop = deps->loop,
                                     .guard = &p->guard,
                                     .ca_file = health_config(settings->config)->ca_file,
                                     .max_idle = deps->max_idle_connections,
                                     .seed = random_u64(),
                                     .done = on_done,
                                     .closed = on_closed,
                                     .cost = on_cost,
                                     .arg = p};
    p->deps = *deps;
    p->config = settings->config;
    read_domains(&p->domains, p->config);
    p->health = core_deps(deps->core)->health;
    registry_set_verifier(core_deps(deps->core)->registry, verify_targets, p);
    return prober_new(&o, &p->prober, e);
}

static int configure(void *self, const struct module_settings *settings, struct err *e)
{
    struct probes *p = self;
    const struct config *c = settings->config;
    p->guard.config = *health_config(c);
    health_set_max_probes(p->health, settings->limits.max_probes);
    return prober_set_scripts(p->prober, c->scripts, c->n_scripts, e);
}

static void reloaded(void *self, const struct module_settings *settings)
{
    struct probes *p = self;
    p->config = settings->config;
    read_domains(&p->domains, p->config);
}

static void on_event(void *self, enum module_event event)
{
    struct probes *p = self;
    if (event == MODULE_ADDRESSES_CHANGED)
        p->guard_expiry_ms = 0;
}

static void collect(const void *self, struct metric_sink *sink)
{
    const struct probes *p = self;
    health_collect(p->health, p->deps.max_idle_connections, sink);
}

static void stop(void *self)
{
    struct probes *p = self;
    prober_free(p->prober);
    guard_fini(&p->guard);
}

const struct module probes_module = {
    .size = sizeof(struct probes),
    .configure = configure,
    .reloaded = reloaded,
    .on_event = on_event,
    .collect = collect,
    .stop = stop,
};
