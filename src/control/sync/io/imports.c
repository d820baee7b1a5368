/* Runs the import of instances from other programs' etcd keys in the server, and logs its errors. On a standalone
 * server, a new key becomes a static instance that is served by the end of the same event loop iteration. It is not
 * written to the store, because etcd already persists it. */
#include "config.h" /* _GNU_SOURCE */

#include "control/sync/io/imports.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/log.h"
#include "base/text/cstr.h"
#include "base/xalloc.h"
#include "control/sync/io/module.h"
#include "control/sync/io/reconciler.h"
#include "platform/etcd/options.h"
#include "platform/sys/random.h"

#define STARTUP_MS 5000 /* Maximum time that startup waits for the initial import. */

struct imports {
    struct etcdsync_module_deps deps;
    uint64_t startup_ms; /* Deadline for the initial import, or 0 if startup is not waiting for it. */
    struct import *import;
    struct effects effects;
    bool is_complete;             /* The completion of the initial import has been logged. */
    char error[ERR_TEXT_MAX];     /* Current etcd error, or "". */
    struct reconciler reconciler; /* Active only on the leader of a cluster. */
};

/* Passes the accumulated effects to the core, and clears them. During the initial import, changes are hidden from the
 * log and the watchers (is_quiet): they would flood the log, and no client is watching yet. */
static void apply_effects(struct imports *m)
{
    for (size_t i = 0; i < m->effects.n; i++)
        if (m->startup_ms != 0 && m->effects.items[i].type == EFFECT_CHANGE)
            m->effects.items[i].u.change.is_quiet = true;
    core_effects(m->deps.core, &m->effects, m->deps.time);
    effects_clear(&m->effects);
}

/* After an upgrade has handed a standalone registry to the new process, this one must not change it. */
static bool is_handed_over(void *arg)
{
    const struct imports *m = arg;
    return m->deps.lifecycle->upgrade == UPGRADE_HANDED_OVER;
}

/* Adds an imported instance to a standalone registry as a static one. Returns ERR_BADARG if a service file defines it,
 * or else the registry's result. */
static int on_add(void *arg, const struct import_instance *i, const char *key, struct err *e)
{
    struct imports *m = arg;
    char origin[sizeof(IMPORT_ORIGIN) + IMPORT_KEY_MAX];
    const char *file = registry_origin(m->deps.registry, i->service, i->spec->id, ORIGIN_FILE);
    if (file != NULL) {
        return err_set(e, ERR_BADARG, "instance \"%s\" of service \"%s\" is already defined by %.128s", i->spec->id,
                       i->service, file);
    }
    snprintf(origin, sizeof(origin), IMPORT_ORIGIN "%s", key);
    int rc = registry_add_static(m->deps.registry, i->service, i->spec, origin, m->deps.time->now_ms, &m->effects, e);
    apply_effects(m);
    return rc;
}

/* Removes an imported instance and its saved health state from a standalone server. */
static void on_withdraw(void *arg, const struct import_instance *i)
{
    struct imports *m = arg;
    registry_remove_static(m->deps.registry, i->service, i->spec->id, m->deps.time->now_ms, &m->effects);
    apply_effects(m);
    core_delete_saved_health(m->deps.core, i->service, i->spec->id);
}

static void on_cluster_withdraw(void *arg, const struct import_instance *i)
{
    reconciler_enqueue(&((struct imports *)arg)->reconciler, i->service, i->spec->id);
}

/* Adding and withdrawing are the same: the reconciler decides later what the instance needs. */
static int on_cluster_add(void *arg, const struct import_instance *i, const char *key, struct err *e)
{
    on_cluster_withdraw(arg, i);
    return 0;
}

/* Logs a skipped key. If `key` is NULL, stores and logs an etcd outage instead, or its end if `reason` is NULL too. */
static void on_report(void *arg, const char *key, const char *reason)
{
    struct imports *m = arg;
    if (key != NULL) {
        log_event(LOG_LEVEL_WARN, "import_skipped", "key", key, "reason", reason, NULL);
        return;
    }
    if (reason == NULL) {
        m->error[0] = '\0';
        log_event(LOG_LEVEL_INFO, "import_resumed", NULL);
        return;
    }
    CSTR_COPY(m->error, reason);
    const char *impact = "the operation will be retried";
    if (m->is_complete)
        impact = "previously imported instances are still served but are not updated";
    log_event(LOG_LEVEL_WARN, "import_stalled", "reason", reason, "impact", impact, NULL);
}

static void on_wake(void *arg)
{
    main_loop_wake(((struct imports *)arg)->deps.main_loop);
}

/* Creates m->import for the sources in [etcd] import, with the sink of a cluster node or a standalone server. */
static void make_import(struct imports *m, const struct config *c, struct etcd *etcd)
{
    struct import_sink sink = {.arg = m, .report = on_report, .wake = on_wake};
    if (m->deps.is_cluster) {
        sink.add = on_cluster_add;
        sink.withdraw = on_cluster_withdraw;
    } else {
        sink.add = on_add;
        sink.withdraw = on_withdraw;
        sink.is_paused = is_handed_over;
    }
    struct import_options o = {.seed = random_u64()};
    struct import_source *sources = import_sources(etcd_config(c)->import, etcd_config(c)->n_import, c->dns.domains,
                                                   c->dns.n_domains, &o.n_sources);
    for (size_t i = 0; i < o.n_sources; i++)
        sources[i].records_key = m->deps.is_cluster;
    o.sources = sources;
    m->import = import_new(&o, &sink, etcd);
    free(sources);
}

struct imports *imports_new(const struct etcdsync_module_deps *deps, const struct config *c, struct etcd *etcd)
{
    if (etcd_config(c)->n_import == 0)
        return NULL;
    struct imports *m = xcalloc(1, sizeof(*m));
    m->deps = *deps;
    /* A cluster node does not wait, because the shared registry already contains the imported instances. */
    if (!deps->is_cluster)
        m->startup_ms = m->deps.time->mono_ms + STARTUP_MS;
    m->reconciler = (struct reconciler){
        .core = deps->core, .main_loop = deps->main_loop, .time = deps->time, .marker = META_ETCD_KEY};
    reconciler_init(&m->reconciler);
    effects_init(&m->effects);
    make_import(m, c, etcd);
    m->reconciler.import = m->import;
    return m;
}

void imports_free(struct imports *m)
{
    if (m != NULL) {
        import_free(m->import);
        reconciler_stop(&m->reconciler);
        effects_fini(&m->effects);
        free(m);
    }
}

/* Lets the server start serving after the initial import has completed or timed out. A timeout is logged. In the new
 * process of an upgrade it shuts the process down instead, so that the old one continues. */
static void finish_startup(const struct etcdsync_module_deps *deps, bool is_complete)
{
    if (!is_complete && deps->lifecycle->upgrade == UPGRADE_TAKING_OVER) {
        log_event(LOG_LEVEL_ERROR, "start_failed", "reason",
                  "cannot read the [etcd] import keys; the upgrade is aborted and the old process continues to serve",
                  NULL);
        deps->daemon.shut_down(deps->daemon.arg, STOP_FAILED);
        return;
    }
    if (!is_complete) {
        log_event(LOG_LEVEL_WARN, "import_timeout", "reason", "the initial import from etcd did not complete in time",
                  "impact", "DNS responses omit the instances that have not been imported yet", NULL);
    }
    deps->daemon.emit(deps->daemon.arg, MODULE_SYNCED);
    /* The change log omits the initial import, so watchers must start after it. */
    changelog_reset(core_deps(deps->core)->changelog, registry_revision(deps->registry));
    deps->daemon.emit(deps->daemon.arg, MODULE_HISTORY_CHANGED);
    answer_db_set_view(deps->answer_db, VIEW_CURRENT);
}

void imports_tick(struct imports *m)
{
    struct import_counts counts;
    if (m == NULL)
        return;

    import_tick(m->import, m->deps.time->mono_ms);
    import_counts(m->import, &counts);
    if (counts.is_complete && !m->is_complete) {
        m->is_complete = true;
        log_event(LOG_LEVEL_INFO, "imported", "keys", LOG_NUM(counts.keys), "instances", LOG_NUM(counts.instances),
                  NULL);
    }

    if (m->deps.is_cluster) {
        bool has_registry = m->deps.lifecycle->upgrade != UPGRADE_HANDED_OVER;
        reconciler_tick(&m->reconciler, counts.is_complete && has_registry && m->deps.role->is_leader);
        return;
    }

    bool is_starting = m->startup_ms != 0;
    if (is_starting && (counts.is_complete || m->deps.time->mono_ms >= m->startup_ms)) {
        m->startup_ms = 0;
        finish_startup(&m->deps, counts.is_complete);
    }
}

uint64_t imports_next_ms(const struct imports *m)
{
    if (m == NULL)
        return UINT64_MAX;
    uint64_t next_ms = import_next_ms(m->import);
    if (m->deps.is_cluster)
        return clock_earlier(next_ms, reconciler_next_ms(&m->reconciler));
    if (m->startup_ms != 0)
        return clock_earlier(next_ms, m->startup_ms);
    return next_ms;
}

void imports_change(struct imports *m, const struct registry_change *change)
{
    if (m != NULL)
        reconciler_change(&m->reconciler, change);
}

bool imports_is_ready(const struct imports *m)
{
    return m == NULL || m->startup_ms == 0;
}

const char *imports_error(const struct imports *m)
{
    return m != NULL ? m->error : "";
}

void imports_counts(const struct imports *m, struct import_counts *out)
{
    *out = (struct import_counts){.keys = 0};
    if (m != NULL)
        import_counts(m->import, out);
}
