/* Connects the core to the prober, keeps the prober's guard current, and logs probes that are delayed. */
#include "core/io/probes.h"

#include <stdlib.h>
#include <string.h>

#include "base/log.h"
#include "core/core.h"
#include "etcd/options.h"
#include "health/guard.h"
#include "health/io/prober.h"
#include "health/io/target.h"
#include "health/options.h"
#include "net/netconf.h"
#include "net/sockets.h"
#include "sys/random.h"

#define GUARD_TTL_MS  1000
#define PROBE_WARN_MS 10000
#define PROBE_LATE_MS 1000 /* A probe that starts later than this causes a warning. */

struct probes {
    struct module_env *env;
    struct health *health;
    struct prober *prober;
    struct guard guard;
    uint64_t guard_expiry_ms;
    uint64_t probe_warned_ms, late_warned_ms, share_warned_ms; /* monotonic time of the last warning of each kind */
    bool has_warned_connections;
};

/* One cause usually affects many probes, so the warnings are rate limited. */
static bool may_warn(const struct probes *p, uint64_t *warned_ms)
{
    uint64_t now_ms = p->env->time->mono_ms;
    if (*warned_ms != 0 && now_ms - *warned_ms < PROBE_WARN_MS)
        return false;
    *warned_ms = now_ms;
    return true;
}

static void warn_not_started(struct probes *p, const char *reason)
{
    if (!may_warn(p, &p->probe_warned_ms))
        return;
    struct health_counts n;
    health_counts(p->health, &n);
    log_event(LOG_LEVEL_WARN, "probe_not_started", "reason", reason, "count", LOG_NUM((long long)n.failed + 1), NULL);
}

static void on_done(void *arg, uint64_t probe, enum check_status status, const char *output)
{
    struct probes *p = arg;
    if (status == CHECK_NONE)
        warn_not_started(p, output);
    if (p->env->upgrade >= UPGRADE_SETTLING)
        status = CHECK_NONE; /* Discard the result: the registry is being handed to the new process. */
    core_probe_done(p->env->core, probe, status, output, p->env->time);
}

static void on_closed(void *arg, uint64_t endpoint)
{
    struct probes *p = arg;
    health_connection_closed(p->health, endpoint, p->env->time->now_ms);
}

static void on_cost(void *arg, uint64_t probe, enum probe_cost cost)
{
    struct probes *p = arg;
    health_set_cost(p->health, probe, cost);
}

static void warn_if_overloaded(struct probes *p, const struct probe_job *job)
{
    struct health_counts n;
    health_counts(p->health, &n);
    if (job->fills_share && may_warn(p, &p->share_warned_ms))
        log_event(LOG_LEVEL_WARN, "probe_share_reached", "service", job->service, "remedy",
                  "shorten the timeout of hanging checks, or raise [health] max_probes",
                  spec_token(job->spec) != NULL ? "token" : NULL, spec_token(job->spec), NULL);
    if (job->late_ms > PROBE_LATE_MS && may_warn(p, &p->late_warned_ms)) {
        log_event(LOG_LEVEL_WARN, "probes_late", "late_ms", LOG_NUM((long long)job->late_ms), "running",
                  LOG_NUM((long long)n.running), "waiting", LOG_NUM((long long)n.waiting), "reason",
                  job->fills_share ? "a share of [health] max_probes is reached; many health checks may be timing out"
                                   : "health checks became due faster than the server could start them",
                  NULL);
    }
    if (n.checks > p->env->max_probe_connections && !p->has_warned_connections) {
        p->has_warned_connections = true;
        log_event(
            LOG_LEVEL_WARN, "probe_connection_limit", "checks", LOG_NUM((long long)n.checks), "limit",
            LOG_NUM((long long)p->env->max_probe_connections), "reason",
            "too few file descriptors to keep a connection open for every health check; raise LimitNOFILE or ulimit -n",
            NULL);
    }
}

static void add_own(void *own, const struct config_network *network, const uint8_t *address)
{
    struct in6_addr a = guard_address(network->is_v6, address);
    buf_append(own, &a, sizeof(a));
}

static void add_endpoints(struct guard *g, unsigned kind, const struct config_listen *at, size_t n)
{
    for (; n > 0; n--, at++) {
        struct guard_endpoint x = {guard_address(at->is_v6, at->address), at->port, kind};
        buf_append(&g->endpoints, &x, at->is_unix ? 0 : sizeof(x));
    }
}

static void add_cluster(struct guard *g, const struct module_env *env)
{
    const struct config_etcd *etcd = etcd_config(env->config);
    struct config_listen at;
    const char *text;
    for (const void *node = NULL; env->cluster != NULL && (text = env->node_address(env, &node)) != NULL;)
        if (config_listen_parse(text, &at, NULL) == 0)
            add_endpoints(g, GUARD_PEER, &at, 1);
    for (size_t i = 0; (env->cluster != NULL || etcd->n_import + etcd->n_export > 0) && i < etcd->n_endpoints; i++) {
        bool is_name = config_listen_parse(etcd->endpoints[i], &at, NULL) != 0;
        if (is_name)
            at = (struct config_listen){.port = (uint16_t)atoi(strrchr(etcd->endpoints[i], ':') + 1)};
        add_endpoints(g, is_name ? GUARD_ETCD_NAME : GUARD_ETCD, &at, 1);
    }
}

/* On failure, running probes keep the previous guard. */
static int refresh_guard(struct probes *p, struct err *e)
{
    if (p->env->time->mono_ms < p->guard_expiry_ms)
        return 0;
    const struct sockets *s = p->env->sockets;
    struct guard next = {.config = p->guard.config}, unused = p->guard;
    add_endpoints(&next, GUARD_LISTENER, s->dns, s->n_dns);
    add_endpoints(&next, GUARD_LISTENER, s->registry.at, s->registry.n);
    add_endpoints(&next, GUARD_LISTENER, s->http.at, s->http.n);
    add_endpoints(&next, GUARD_LISTENER, s->http_tls.at, s->http_tls.n);
    add_cluster(&next, p->env);
    bool is_complete = netconf_networks(add_own, &next.own) == 0 && !next.own.failed && !next.endpoints.failed;
    *(is_complete ? &p->guard : &unused) = next;
    p->guard_expiry_ms = is_complete ? p->env->time->mono_ms + GUARD_TTL_MS : 0;
    buf_fini(&unused.own);
    buf_fini(&unused.endpoints);
    return is_complete ? 0 : err_set(e, ERR_IO, "cannot list the addresses of this host");
}

void probes_run(struct probes *p, const struct probe_job *job)
{
    struct err e;
    warn_if_overloaded(p, job);
    if (refresh_guard(p, &e) != 0 || prober_start(p->prober, job, &e) != 0)
        on_done(p, job->probe, CHECK_NONE, e.text);
}

/* Rejects a registration with a check that is certain to be denied. Host names are judged when they are probed. */
static int verify_targets(void *arg, const struct event *ev, struct err *e)
{
    struct probes *p = arg;
    struct probe_job job = {.spec = ev->u.reg.spec, .service = ev->service};
    struct probe_target t;
    char label[CHECK_LABEL_MAX];
    for (size_t k = 0; k < job.spec->n_checks; k++) {
        job.check_spec = &job.spec->more->checks[k];
        if (job.check_spec->type == CHECK_TTL || refresh_guard(p, NULL) != 0)
            continue;
        target_init(&t, &job, &p->guard);
        const char *address = target_address(&t, t.host);
        if (strcasecmp(address, "localhost") == 0 && target_denial(&t, "::1", t.port) != NULL)
            address = "127.0.0.1";
        const char *denial = target_denial(&t, address, t.port);
        if (denial != NULL)
            return err_set(e, ERR_BADARG, "check \"%.100s\" is %s", check_label(job.check_spec, label), denial);
    }
    return 0;
}

static int start(void *self, struct module_env *env, const void *files, struct err *e)
{
    struct probes *p = env->probes = self;
    const struct prober_options o = {.loop = env->loop,
                                     .guard = &p->guard,
                                     .ca_file = health_config(env->config)->ca_file,
                                     .max_idle = env->max_probe_connections,
                                     .seed = random_u64(),
                                     .done = on_done,
                                     .closed = on_closed,
                                     .cost = on_cost,
                                     .arg = p};
    p->env = env;
    p->health = core_deps(env->core)->health;
    registry_set_verifier(core_deps(env->core)->registry, verify_targets, p);
    return prober_new(&o, &p->prober, e);
}

static int configure(void *self, const struct config *c, struct err *e)
{
    struct probes *p = self;
    p->guard.config = *health_config(c);
    health_set_max_probes(p->health, p->env->max_probes);
    return prober_set_scripts(p->prober, c->scripts, c->n_scripts, e);
}

static void collect(const void *self, const struct module_env *env, struct metric_sink *sink)
{
    health_collect(core_deps(env->core)->health, env->max_probe_connections, sink);
}

static void stop(void *self)
{
    struct probes *p = self;
    prober_free(p->prober);
    buf_fini(&p->guard.own);
    buf_fini(&p->guard.endpoints);
}

const struct module probes_module = {
    .size = sizeof(struct probes),
    .stage = MODULE_STAGE_CORE,
    .start = start,
    .configure = configure,
    .collect = collect,
    .stop = stop,
};
