/* Between the core and the prober: probes go out, results come in, and what hinders them is told. */
#include "daemon/server.h"

#include "base/log.h"
#include "health/options.h"

#define PROBE_WARN_MS 10000
#define PROBE_LATE_MS 1000 /* later than this is told */

/* What is wrong with one probe is wrong with many: one line in a while tells of all. */
static bool may_warn(const struct server *s, uint64_t *warned_ms)
{
    uint64_t now_ms = turn_time(s->turn)->mono_ms;
    if (*warned_ms != 0 && now_ms - *warned_ms < PROBE_WARN_MS)
        return false;
    *warned_ms = now_ms;
    return true;
}

static void warn_of_probe(struct server *s, const char *why)
{
    if (!may_warn(s, &s->probe_warned_ms))
        return;
    struct health_counts n;
    health_counts(s->health, &n);
    log_event(LOG_LEVEL_WARN, "probe_not_made", "why", why, "so_far", LOG_NUM((long long)n.failed + 1), NULL);
}

void server_probe_done(void *arg, uint64_t probe, enum check_status status, const char *output)
{
    struct server *s = arg;
    if (status == CHECK_NONE)
        warn_of_probe(s, output);
    if (s->successor.stage >= SUCCESSOR_WAITS)
        status = CHECK_NONE; /* it would change the registry, which is about to go, or has gone */
    core_probe_done(s->core, probe, status, output, turn_time(s->turn));
}

static void warn_of_load(struct server *s, const struct probe_job *job)
{
    struct health_counts n;
    health_counts(s->health, &n);
    if (job->late_ms > PROBE_LATE_MS && may_warn(s, &s->late_warned_ms)) {
        log_event(LOG_LEVEL_WARN, "probes_late", "late_ms", LOG_NUM((long long)job->late_ms), "running",
                  LOG_NUM((long long)n.running), "waiting", LOG_NUM((long long)n.waiting), "why",
                  n.running >= health_config(s->inputs->config)->max_probes
                      ? "max_probes run already; many do not answer?"
                      : "more became due than could be started",
                  NULL);
    }
    if (n.checks > s->kept_probes && !s->has_warned_kept) {
        s->has_warned_kept = true;
        log_event(LOG_LEVEL_WARN, "few_probe_connections", "checks", LOG_NUM((long long)n.checks), "kept",
                  LOG_NUM((long long)s->kept_probes), "why",
                  "probes beyond them connect anew each time; raise LimitNOFILE or ulimit -n", NULL);
    }
}

void server_probe(void *arg, const struct probe_job *job)
{
    struct server *s = arg;
    struct err e;
    warn_of_load(s, job);
    if (prober_start(s->prober, job, &e) != 0)
        server_probe_done(s, job->probe, CHECK_NONE, e.text);
}
