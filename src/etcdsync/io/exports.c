/* Configures the exporter (etcdsync/export.h) and its lease TTL. etcd failures are logged and are never fatal. */
#include "config.h" /* _GNU_SOURCE */

#include "etcdsync/io/exports.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/log.h"
#include "etcd/options.h"
#include "sys/random.h"

#define OUTLIVE_S 60 /* Minimum lease TTL, long enough that readers do not notice a restart or a leader election. */

struct exports {
    struct module_env *env;
    struct export *export;
    char waits[ERR_TEXT_MAX]; /* Current etcd error, or "". */
};

static void on_tell(void *arg, const char *why)
{
    struct exports *x = arg;
    snprintf(x->waits, sizeof(x->waits), "%s", why != NULL ? why : "");
    if (why != NULL)
        log_event(LOG_LEVEL_WARN, "export_stalled", "reason", why, "impact", "the operation will be retried", NULL);
    else
        log_event(LOG_LEVEL_INFO, "export_resumed", NULL);
}

static void on_wake(void *arg)
{
    turn_wake(((struct exports *)arg)->env->turn);
}

static int make_export(struct exports *x, struct etcd *etcd)
{
    const struct config *c = x->env->config;
    const struct export_sink sink = {.arg = x, .tell = on_tell, .wake = on_wake};
    uint32_t outlive_s = 2 * etcd_config(c)->session_s; /* A new leader is elected only after the session expires. */
    struct export_options o = {.ttl_s = outlive_s > OUTLIVE_S ? outlive_s : OUTLIVE_S, .seed = random_u64()};
    struct import_source *sources;
    int rc = import_sources(etcd_config(c)->export, etcd_config(c)->n_export, c->dns.domains, c->dns.n_domains,
                            &sources, &o.n_sources);
    if (rc == 0) {
        o.sources = sources;
        rc = export_new(&o, &sink, x->env->registry, etcd, &x->export);
        free(sources);
    }
    return rc;
}

int exports_new(struct module_env *env, struct etcd *etcd, struct exports **out)
{
    *out = NULL;
    if (etcd_config(env->config)->n_export == 0)
        return 0;
    struct exports *x = calloc(1, sizeof(*x));
    if (x == NULL)
        return ERR_NOMEM;
    x->env = env;
    int rc = make_export(x, etcd);
    if (rc != 0) {
        exports_free(x);
        return rc;
    }
    *out = x;
    return 0;
}

void exports_free(struct exports *x)
{
    if (x != NULL) {
        export_free(x->export);
        free(x);
    }
}

void exports_change(struct exports *x, const struct effect *change)
{
    if (x != NULL)
        export_change(x->export, change);
}

void exports_turn(struct exports *x)
{
    if (x != NULL) {
        bool has_registry = x->env->upgrade == UPGRADE_NONE || x->env->upgrade == UPGRADE_SETTLING;
        export_turn(x->export, has_registry && x->env->is_leader, x->env->time->mono_ms);
    }
}

uint64_t exports_next_ms(const struct exports *x)
{
    return x != NULL ? export_next_ms(x->export) : UINT64_MAX;
}

const char *exports_waits(const struct exports *x)
{
    return x != NULL ? x->waits : "";
}

void exports_counts(const struct exports *x, struct export_counts *out)
{
    *out = (struct export_counts){.keys = 0};
    if (x != NULL)
        export_counts(x->export, out);
}
