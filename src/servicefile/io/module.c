/* Synchronises the registry with the directory of service files.
 *
 * After any change, all files are read. Those whose contents changed are parsed and compared with the instances already
 * applied.
 *
 * An invalid or unreadable file is reported once per version, and its last valid contents stay in effect. If the
 * directory cannot be listed, nothing changes. If memory runs out, the scan is retried after a few seconds. */
#include "servicefile/io/module.h"

#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "base/hash.h"
#include "base/log.h"
#include "core/core.h"
#include "net/netconf.h"
#include "servicefile/io/watch.h"
#include "store/options.h"

struct services {
    const struct module_env *env; /* for `rollcalld -t`, only config, time and registry are set */
    struct services_watch *watch;
    struct static_set *set;
    struct effects effects;
    void (*report)(const char *text); /* receives errors for `rollcalld -t`; if NULL, they are logged */
    unsigned n_errors;                /* number of errors reported */
    bool has_dir;
};

/* State of one scan of the directory. */
struct dir_scan {
    struct services *v;
    bool is_forced;
    char **names; /* owned, sorted names of the files found */
    size_t n_names, cap_names;
};

/* ── reporting ── */

/* Reports an error. `impact` explains to the operator which definitions remain in effect. */
static void report_error(struct services *v, const char *text, const char *impact)
{
    v->n_errors++;
    if (v->report != NULL)
        v->report(text);
    else
        log_event(LOG_LEVEL_ERROR, "service_file", "reason", text, "impact", impact, NULL);
}

static void report_file_error(struct services *v, const char *name, const char *text)
{
    report_error(v, text,
                 static_set_n_defined(v->set, name) > 0 ? "the file's last valid contents remain in effect"
                                                        : "the file is ignored");
}

static void log_file(const char *status, const char *name, size_t n)
{
    log_event(LOG_LEVEL_INFO, "service_file", "file", name, "status", status, "instances", LOG_NUM((long long)n), NULL);
}

/* Logs each line of `warnings`, modifying the buffer in the process. */
static void log_warnings(struct buf *warnings)
{
    char *rest = NULL;
    buf_putc(warnings, '\0');
    if (warnings->failed)
        return; /* out of memory: drop the warnings */
    for (char *line = strtok_r((char *)warnings->data, "\n", &rest); line != NULL; line = strtok_r(NULL, "\n", &rest))
        log_event(LOG_LEVEL_WARN, "service_file", "text", line, NULL);
}

/* ── one file ── */

static int parse(struct services *v, const char *name, const char *text, size_t len, struct service_file *out,
                 struct buf *warnings, struct err *e)
{
    char host[ADDRESS_TEXT_MAX];
    const char *address = v->env->config->registry.services_address;
    const struct service_file_options o = {
        .label = name,
        .limits = &v->env->config->registry.options.limits,
        .address = address != NULL ? address : netconf_host_address(host),
    };
    return service_file_parse(text, len, &o, out, warnings, e);
}

static int load_file(struct dir_scan *r, const char *name, const char *text, size_t len, uint64_t hash)
{
    struct services *v = r->v;
    bool is_unchanged = static_set_is_unchanged(v->set, name, hash), is_new;
    struct service_file content;
    struct buf warnings;
    struct err e;
    if (is_unchanged && !r->is_forced)
        return 0;
    buf_init(&warnings, 0);
    int rc = parse(v, name, text, len, &content, &warnings, &e);
    if (rc == 0) {
        size_t n = content.n;
        rc = static_set_put(v->set, name, hash, &content, &is_new);
        if (rc == 0 && (is_new || !is_unchanged))
            log_file(is_new ? "loaded" : "changed", name, n);
        log_warnings(&warnings);
    } else if (rc != ERR_NOMEM) {
        report_file_error(v, name, e.text);
        rc = static_set_invalidate(v->set, name, hash);
    }
    buf_fini(&warnings);
    return rc;
}

static int add_name(struct dir_scan *r, const char *name)
{
    char **names = array_reserve(r->names, sizeof(*names), r->n_names, &r->cap_names, 16);
    if (names == NULL)
        return ERR_NOMEM;
    r->names = names;
    r->names[r->n_names] = strdup(name);
    return r->names[r->n_names] != NULL ? (r->n_names++, 0) : ERR_NOMEM;
}

static int on_file(void *arg, const char *name, const char *text, size_t len, const struct err *error)
{
    struct dir_scan *r = arg;
    int rc = add_name(r, name);
    if (rc != 0)
        return rc;
    if (text != NULL)
        return load_file(r, name, text, len, hash_bytes(text, len, 0));
    uint64_t hash = hash_bytes(error->text, strlen(error->text), 1); /* hash the error so that a new one is logged */
    if (!static_set_is_unchanged(r->v->set, name, hash) || r->is_forced)
        report_file_error(r->v, name, error->text);
    return static_set_invalidate(r->v->set, name, hash);
}

/* ── directory scan ── */

static int compare_names(const void *a, const void *b)
{
    return strcmp(*(const char *const *)a, *(const char *const *)b);
}

static bool has_name(void *arg, const char *name)
{
    const struct dir_scan *r = arg;
    return r->n_names > 0 && bsearch(&name, r->names, r->n_names, sizeof(*r->names), compare_names) != NULL;
}

static void on_file_removed(void *arg, const char *name)
{
    log_file("removed", name, 0);
}

/* Logs a missing directory, which is treated as empty. The level is warning if the directory existed before. */
static void log_missing_dir(struct services *v, bool exists, bool is_forced)
{
    const char *path = v->env->config->registry.services_dir;
    if (path != NULL && !exists && (v->has_dir || is_forced)) {
        log_event(v->has_dir ? LOG_LEVEL_WARN : LOG_LEVEL_INFO, "services_dir", "path", path, "reason",
                  "the directory does not exist, so no service files are loaded", NULL);
    }
    v->has_dir = exists;
}

static int scan_dir(struct dir_scan *r)
{
    struct services *v = r->v;
    const char *path = v->env->config->registry.services_dir;
    struct err e;
    int rc = path != NULL ? services_dir_read(path, on_file, r, &e) : ERR_NOTFOUND;
    if (rc == 0 || rc == ERR_NOTFOUND) {
        log_missing_dir(v, rc == 0, r->is_forced);
        static_set_prune(v->set, has_name, on_file_removed, r);
        return 0;
    }
    if (rc != ERR_NOMEM)
        report_error(v, e.text, "the previously loaded service files remain in effect");
    return rc;
}

static int on_add(void *arg, const struct service_file_item *item, const char *file, struct err *e)
{
    struct services *v = arg;
    const char *key = registry_origin(v->env->registry, item->service, item->desc->id, ORIGIN_ETCD);
    if (key != NULL) {
        return err_set(e, ERR_BADARG, "instance \"%s\" of service \"%s\" is already defined by %.128s", item->desc->id,
                       item->service, key);
    }
    int rc =
        registry_add_static(v->env->registry, item->service, item->desc, file, v->env->time->now_ms, &v->effects, e);
    if (v->env->core != NULL)
        core_effects(v->env->core, &v->effects, v->env->time);
    effects_clear(&v->effects);
    return rc;
}

static int on_remove(void *arg, const char *service, const char *id)
{
    struct services *v = arg;
    int rc = registry_remove_static(v->env->registry, service, id, v->env->time->now_ms, &v->effects);
    if (v->env->core != NULL) {
        core_effects(v->env->core, &v->effects, v->env->time);
        core_delete_saved_health(v->env->core, service, id);
    }
    effects_clear(&v->effects);
    return rc;
}

static void on_error(void *arg, const char *text)
{
    report_error(arg, text, "the rest of the file is applied");
}

static int read_and_apply(struct services *v, bool is_forced)
{
    const struct static_sink sink = {.arg = v, .add = on_add, .remove = on_remove, .report = on_error};
    struct dir_scan r = {.v = v, .is_forced = is_forced};
    int rc = scan_dir(&r);
    if (rc == 0)
        rc = static_set_apply(v->set, &sink);
    for (size_t i = 0; i < r.n_names; i++)
        free(r.names[i]);
    free(r.names);
    return rc;
}

static void rescan(struct services *v, bool is_forced)
{
    services_watch_set(v->watch, v->env->config->registry.services_dir);
    if (read_and_apply(v, is_forced) == ERR_NOMEM) {
        log_event(LOG_LEVEL_ERROR, "service_file", "reason", "out of memory", "impact",
                  "loading the service files will be retried shortly", NULL);
        services_watch_retry(v->watch);
    }
}

static void on_changed(void *arg)
{
    rescan(arg, false);
}

/* ── module ── */

static bool is_enabled(const struct config *c)
{
    return !config_is_cluster(c);
}

static int reject_file(void *arg, const char *name, const char *text, size_t len, const struct err *error)
{
    return err_set(arg, ERR_BADARG,
                   "%s: service files are not supported in a cluster; register its instances with `rollcall import "
                   "FILE`, then remove it from the directory",
                   name);
}

/* A cluster node does not read service files, so it rejects them instead of ignoring them. */
static int load(struct config *c, void **files, struct err *e)
{
    if (is_enabled(c) || c->registry.services_dir == NULL)
        return 0;
    int rc = services_dir_read(c->registry.services_dir, reject_file, e, e);
    return rc == ERR_NOTFOUND ? 0 : rc;
}

static int start(void *self, struct module_env *env, const void *files, struct err *e)
{
    struct services *v = self;
    v->env = env;
    effects_init(&v->effects);
    int rc = static_set_new(&v->set);
    if (rc == 0)
        rc = services_watch_new(env->loop, &(struct services_watch_callbacks){.arg = v, .changed = on_changed},
                                &v->watch);
    if (rc == 0)
        rescan(v, true);
    return rc;
}

static void reloaded(void *self, const void *files)
{
    rescan(self, true);
}

static void collect(const void *self, const struct module_env *env, struct metric_sink *sink)
{
    if (env->cluster == NULL)
        services_collect(((const struct services *)self)->set, env->config->registry.services_dir, sink);
}

static void stop(void *self)
{
    struct services *v = self;
    services_watch_free(v->watch);
    static_set_free(v->set);
    effects_fini(&v->effects);
}

const struct module servicefile_module = {
    .size = sizeof(struct services),
    .stage = MODULE_STAGE_RESTORED,
    .is_enabled = is_enabled,
    .load = load,
    .start = start,
    .reloaded = reloaded,
    .collect = collect,
    .stop = stop,
};

/* ── configuration test (rollcalld -t) ── */

int services_check(const struct config *c, const struct zones *names, void (*report)(const char *text))
{
    struct module_env env = {.config = c, .time = &(struct loop_time){.now_ms = 0}};
    struct services v = {.env = &env, .report = report};
    effects_init(&v.effects);
    int rc = registry_new(&c->registry.options, &c->dns.policy, 0, 0, 0, &env.registry);
    if (rc == 0)
        rc = static_set_new(&v.set);
    if (rc == 0)
        rc = registry_reserve(env.registry, (const char *const *)names->reserved, names->n_reserved, 0, &v.effects);
    if (rc == 0) {
        log_set_level(LOG_LEVEL_WARN); /* suppress the info messages about valid files */
        rc = read_and_apply(&v, true);
        rc = rc == 0 && v.n_errors > 0 ? ERR_BADARG : rc;
    }
    if (rc == ERR_NOMEM)
        report("out of memory");
    stop(&v);
    registry_free(env.registry);
    return rc;
}
