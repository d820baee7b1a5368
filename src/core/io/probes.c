/* Connects the core to the prober, and logs probes that start late or cannot start. */
#include "core/io/probes.h"

#include "base/log.h"
#include "core/core.h"
#include "health/io/prober.h"
#include "health/options.h"
#include "sys/random.h"

#define PROBE_WARN_MS 10000
#define PROBE_LATE_MS 1000 /* A probe that starts later than this causes a warning. */

struct probes {
    struct module_env *env;
    struct health *health;
    struct prober *prober;
    uint64_t probe_warned_ms, late_warned_ms; /* monotonic time of the last warning of each kind */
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

static void warn_if_overloaded(struct probes *p, const struct probe_job *job)
{
    struct health_counts n;
    health_counts(p->health, &n);
    if (job->late_ms > PROBE_LATE_MS && may_warn(p, &p->late_warned_ms)) {
        log_event(LOG_LEVEL_WARN, "probes_late", "late_ms", LOG_NUM((long long)job->late_ms), "running",
                  LOG_NUM((long long)n.running), "waiting", LOG_NUM((long long)n.waiting), "reason",
                  n.running >= health_config(p->env->config)->max_probes
                      ? "the [health] max_probes limit is reached; many health checks may be timing out"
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

void probes_run(struct probes *p, const struct probe_job *job)
{
    struct err e;
    warn_if_overloaded(p, job);
    if (prober_start(p->prober, job, &e) != 0)
        on_done(p, job->probe, CHECK_NONE, e.text);
}

static int start(void *self, struct module_env *env, const void *files, struct err *e)
{
    struct probes *p = env->probes = self;
    const struct prober_options o = {.loop = env->loop,
                                     .ca_file = health_config(env->config)->ca_file,
                                     .max_idle = env->max_probe_connections,
                                     .seed = random_u64(),
                                     .done = on_done,
                                     .arg = p};
    p->env = env;
    p->health = core_deps(env->core)->health;
    return prober_new(&o, &p->prober, e);
}

static int configure(void *self, const struct config *c, struct err *e)
{
    struct probes *p = self;
    health_set_max_probes(p->health, health_config(c)->max_probes);
    return prober_set_scripts(p->prober, c->scripts, c->n_scripts, e);
}

static void collect(const void *self, const struct module_env *env, struct metric_sink *sink)
{
    health_collect(core_deps(env->core)->health, env->max_probe_connections, sink);
}

static void stop(void *self)
{
    prober_free(((struct probes *)self)->prober);
}

const struct module probes_module = {
    .size = sizeof(struct probes),
    .stage = MODULE_STAGE_CORE,
    .start = start,
    .configure = configure,
    .collect = collect,
    .stop = stop,
};
