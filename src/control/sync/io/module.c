#include "config.h" /* _GNU_SOURCE */

#include "control/sync/io/module.h"

#include "platform/etcd/io/client.h"
#include "platform/etcd/io/open.h"
#include "platform/sys/secret.h"

struct etcdsync {
    struct etcdsync_module_deps deps;
    const struct config_etcd *config;
    struct etcd *etcd;
    struct imports *imports; /* NULL if no import is configured. */
    struct exports *exports; /* NULL if no export is configured. */
};

static bool is_enabled(const struct config *c)
{
    return etcd_config(c)->n_import + etcd_config(c)->n_export > 0;
}

/* Reads the etcd password into `*files` and verifies the TLS files, if an import or an export is configured. */
static int load(struct config *c, void **files, struct err *e)
{
    if (!is_enabled(c))
        return 0;
    return etcd_load_credentials(etcd_config(c), files, e);
}

int etcdsync_module_start(struct etcdsync *s, const struct etcdsync_module_deps *deps,
                          const struct module_settings *settings, struct err *e)
{
    const char *password = settings->files;
    s->deps = *deps;
    s->config = etcd_config(settings->config);
    int rc = etcd_open(deps->loop, s->config, password, &s->etcd, e);
    if (rc != 0)
        return rc;
    rc = imports_new(deps, settings->config, s->etcd, &s->imports);
    if (rc != 0)
        return rc;
    return exports_new(deps, settings->config, s->etcd, &s->exports);
}

static void on_event(void *self, enum module_event event)
{
    struct etcdsync *s = self;
    if (event == MODULE_BEFORE_CORE)
        imports_tick(s->imports);
    else if (event == MODULE_FLUSH)
        exports_tick(s->exports);
    else if (event == MODULE_CERTIFICATE_CHECK && !s->deps.is_cluster)
        etcd_client_check_certificates(s->etcd, alerting_check_certificate, s->deps.alerting);
}

static void on_change(void *self, const struct registry_change *change)
{
    struct etcdsync *s = self;
    imports_change(s->imports, change);
    exports_change(s->exports, change);
}

static uint64_t next_ms(const void *self)
{
    const struct etcdsync *s = self;
    return clock_earlier(imports_next_ms(s->imports), exports_next_ms(s->exports));
}

static void status(const void *self, struct module_status *out)
{
    if (!imports_is_ready(((const struct etcdsync *)self)->imports)) {
        out->not_ready = "the initial import from etcd has not finished yet";
        out->is_syncing = true;
    }
}

static void collect(const void *self, struct metric_sink *sink)
{
    const struct etcdsync *s = self;
    etcdsync_collect(s->imports, s->exports, sink);
}

static void stop(void *self)
{
    struct etcdsync *s = self;
    imports_free(s->imports);
    exports_free(s->exports);
    etcd_client_free(s->etcd);
}

const struct module etcdsync_module = {
    .size = sizeof(struct etcdsync),
    .is_enabled = is_enabled,
    .load = load,
    .unload = secret_free,
    .on_event = on_event,
    .on_change = on_change,
    .next_ms = next_ms,
    .status = status,
    .collect = collect,
    .stop = stop,
};
