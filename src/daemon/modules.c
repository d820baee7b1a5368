#include "config.h" /* _GNU_SOURCE */

#include "daemon/modules.h"

#include <stdlib.h>

#include "cluster/io/module.h"
#include "core/io/probes.h"
#include "etcdsync/io/module.h"
#include "forward/io/module.h"
#include "http/io/module.h"
#include "nameserver/module.h"
#include "notify/io/module.h"
#include "protocol/io/module.h"
#include "publish/io/regions.h"
#include "querylog/io/module.h"
#include "servicefile/io/module.h"

/* Modules start and receive events in this order, and stop in the reverse order. */
static const struct module *const table[] = {
#if WITH_ETCD
    &cluster_module, /* first, because it updates the node's state for the others */
#endif
    &probes_module,      /* before notify, so that an invalid script fails a reload before deliveries are cancelled */
    &notify_module,      /* before the first registry change */
    &querylog_module,    /* before its readers, protocol and HTTP */
    &protocol_module,    /* uses notify */
    &regions_module,     /* checks the stored instances, then follows the changes */
    &servicefile_module, /* overrides stored instances */
#if WITH_ETCD
    &etcdsync_module,
#endif
#if WITH_HTTP
    &http_module, /* indexes the complete registry */
#endif
    &forward_module,    /* computes options for the workers */
    &nameserver_module, /* last, because the workers read data that the others own */
};

#define N_MODULES (sizeof(table) / sizeof(table[0]))
_Static_assert(N_MODULES <= MODULES_MAX, "raise MODULES_MAX");

static bool is_enabled(size_t i, const struct module_env *env)
{
    return table[i]->is_enabled == NULL || table[i]->is_enabled(env->config);
}

int modules_load(struct config *c, struct module_files *files, struct err *e)
{
    int rc = 0;
    for (size_t i = 0; rc == 0 && i < N_MODULES; i++)
        if (table[i]->load != NULL)
            rc = table[i]->load(c, &files->of[i], e);
    return rc;
}

void modules_unload(struct module_files *files)
{
    for (size_t i = 0; i < N_MODULES; i++)
        if (table[i]->unload != NULL)
            table[i]->unload(files->of[i]);
}

int modules_open(struct modules *m, struct module_env *env, struct err *e)
{
    int rc = 0;
    for (size_t i = 0; rc == 0 && i < N_MODULES; i++) {
        m->state[i] = calloc(1, table[i]->size);
        if (m->state[i] == NULL)
            return ERR_NOMEM;
        if (table[i]->open != NULL && is_enabled(i, env))
            rc = table[i]->open(m->state[i], env, e);
    }
    return rc;
}

int modules_start(struct modules *m, enum module_stage stage, struct module_env *env, const struct module_files *files,
                  struct err *e)
{
    int rc = 0;
    for (size_t i = 0; rc == 0 && i < N_MODULES; i++) {
        if (table[i]->stage == stage && is_enabled(i, env)) {
            rc = table[i]->start(m->state[i], env, files->of[i], e);
            m->is_running[i] = true; /* also after a failure, so that `stop` cleans up */
        }
    }
    return rc;
}

int modules_check(const struct modules *m, const struct module_files *files, struct err *e)
{
    int rc = 0;
    for (size_t i = 0; rc == 0 && i < N_MODULES; i++)
        if (m->is_running[i] && table[i]->check != NULL)
            rc = table[i]->check(m->state[i], files->of[i], e);
    return rc;
}

int modules_configure(struct modules *m, const struct config *c, struct err *e)
{
    int rc = 0;
    for (size_t i = 0; rc == 0 && i < N_MODULES; i++)
        if (m->is_running[i] && table[i]->configure != NULL)
            rc = table[i]->configure(m->state[i], c, e);
    return rc;
}

void modules_reloaded(struct modules *m, const struct module_files *files)
{
    for (size_t i = 0; i < N_MODULES; i++)
        if (m->is_running[i] && table[i]->reloaded != NULL)
            table[i]->reloaded(m->state[i], files->of[i]);
}

void modules_emit(struct modules *m, enum module_event event)
{
    for (size_t i = 0; i < N_MODULES; i++)
        if (m->is_running[i] && table[i]->on_event != NULL)
            table[i]->on_event(m->state[i], event);
}

void modules_change(struct modules *m, const struct effect *change)
{
    for (size_t i = 0; i < N_MODULES; i++)
        if (m->is_running[i] && table[i]->on_change != NULL)
            table[i]->on_change(m->state[i], change);
}

uint64_t modules_next_ms(const struct modules *m)
{
    uint64_t next_ms = UINT64_MAX;
    for (size_t i = 0; i < N_MODULES; i++)
        if (m->is_running[i] && table[i]->next_ms != NULL)
            next_ms = clock_earlier(next_ms, table[i]->next_ms(m->state[i]));
    return next_ms;
}

struct module_status modules_status(const struct modules *m)
{
    struct module_status status = {.not_ready = NULL};
    for (size_t i = 0; i < N_MODULES; i++)
        if (m->is_running[i] && table[i]->status != NULL)
            table[i]->status(m->state[i], &status);
    return status;
}

void modules_collect(const struct modules *m, const struct module_env *env, struct metric_sink *sink)
{
    for (size_t i = 0; i < N_MODULES; i++)
        if (table[i]->collect != NULL)
            table[i]->collect(m->state[i], env, sink);
}

void modules_stop(struct modules *m)
{
    for (size_t i = N_MODULES; i-- > 0;) {
        bool was_running = m->is_running[i];
        m->is_running[i] = false;
        if (was_running && table[i]->stop != NULL)
            table[i]->stop(m->state[i]);
    }
}

void modules_free(struct modules *m)
{
    for (size_t i = N_MODULES; i-- > 0;) {
        if (m->state[i] != NULL && table[i]->fini != NULL)
            table[i]->fini(m->state[i]);
        free(m->state[i]);
    }
}
