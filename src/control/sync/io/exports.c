/* Configures the exporter (control/sync/export.h) and its lease TTL. etcd failures are logged and are never
 * fatal. */
#include "config.h" /* _GNU_SOURCE */

#include "base/minmax.h"
#include "control/sync/io/exports.h"

#include <stdlib.h>

#include "base/log.h"
#include "base/text/cstr.h"
#include "platform/etcd/options.h"
#include "control/sync/io/module.h"
#include "platform/sys/random.h"

#define TTL_MIN_S 60 /* Minimum etcd lease TTL, so that exported keys survive a restart or a leader election. */

struct exports {
    struct etcdsync_module_deps deps;
    struct export *export;
    char error[ERR_TEXT_MAX]; /* Current etcd error, or "". */
};

/* Stores and logs the etcd error that stalls the export. A NULL `reason` means that it has recovered. */
static void on_report(void *arg, const char *reason)
{
    struct exports *x = arg;
    CSTR_COPY(x->error, cstr_or_empty(reason));
    if (reason != NULL)
        log_event(LOG_LEVEL_WARN, "export_stalled", "reason", reason, "impact", "the operation will be retried", NULL);
    else
        log_event(LOG_LEVEL_INFO, "export_resumed", NULL);
}

static void on_wake(void *arg)
{
    main_loop_wake(((struct exports *)arg)->deps.main_loop);
}

/* Creates x->export for the targets in [etcd] export. Returns 0 or ERR_NOMEM. */
static int make_export(struct exports *x, const struct config *c, struct etcd *etcd)
{
    const struct export_sink sink = {.arg = x, .report = on_report, .wake = on_wake};
    uint32_t ttl_s = 2 * etcd_config(c)->session_s; /* A new leader is elected only after the session expires. */
    struct export_options o = {.ttl_s = MAX(ttl_s, TTL_MIN_S), .seed = random_u64()};
    struct import_source *sources;
    int rc = import_sources(etcd_config(c)->export, etcd_config(c)->n_export, c->dns.domains, c->dns.n_domains,
                            &sources, &o.n_sources);
    if (rc != 0)
        return rc;
    o.sources = sources;
    rc = export_new(&o, &sink, x->deps.registry, etcd, &x->export);
    free(sources);
    return rc;
}

int exports_new(const struct etcdsync_module_deps *deps, const struct config *c, struct etcd *etcd,
                struct exports **out)
{
    *out = NULL;
    if (etcd_config(c)->n_export == 0)
        return 0;
    struct exports *x = calloc(1, sizeof(*x));
    if (x == NULL)
        return ERR_NOMEM;
    x->deps = *deps;
    int rc = make_export(x, c, etcd);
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

void exports_change(struct exports *x, const struct registry_change *change)
{
    if (x != NULL)
        export_change(x->export, change);
}

void exports_tick(struct exports *x)
{
    if (x != NULL) {
        bool has_registry =
            x->deps.lifecycle->upgrade == UPGRADE_NONE || x->deps.lifecycle->upgrade == UPGRADE_SETTLING;
        export_tick(x->export, has_registry && x->deps.role->is_leader, x->deps.time->mono_ms);
    }
}

uint64_t exports_next_ms(const struct exports *x)
{
    if (x == NULL)
        return UINT64_MAX;
    return export_next_ms(x->export);
}

const char *exports_error(const struct exports *x)
{
    return x != NULL ? x->error : "";
}

void exports_counts(const struct exports *x, struct export_counts *out)
{
    *out = (struct export_counts){.keys = 0};
    if (x != NULL)
        export_counts(x->export, out);
}
