/* From the folder of service files to the registry.
 *
 * The happy path: something has changed, so all files are read; those whose bytes are the same as before are left
 * alone, the others are parsed, and what they say is compared with what holds.
 *
 * What can go wrong: a file is wrong or unreadable, which is said once for each version of its bytes; what it said
 * before holds. The folder cannot be listed: everything holds. Memory is short: in a few seconds it is tried again. */
#include "servicefile/io/module.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/hash.h"
#include "base/log.h"
#include "servicefile/io/watch.h"

struct services {
    struct services_parts parts;
    const struct config *config; /* NULL: nothing is loaded yet */
    struct services_watch *watch;
    struct placed *placed;
    struct effects effects;
    void (*tell)(const char *text); /* -t: told what is wrong; NULL: the log is */
    unsigned n_wrong;               /* told so far */
    bool has_folder;
};

/* One reading of the folder. */
struct reading {
    struct services *v;
    bool is_forced;
    char **names; /* owned: of the files that are there, in order */
    size_t n_names, cap_names;
};

/* ── telling ── */

/* `now`: what holds all the same. */
static void wrong(struct services *v, const char *text, const char *now)
{
    v->n_wrong++;
    if (v->tell != NULL)
        v->tell(text);
    else
        log_event(LOG_LEVEL_ERROR, "service_file", "why", text, "now", now, NULL);
}

static void wrong_file(struct services *v, const char *name, const char *text)
{
    wrong(v, text, placed_says(v->placed, name) > 0 ? "what the file said before holds" : "nothing of the file holds");
}

static void log_file(const char *what, const char *name, size_t n)
{
    log_event(LOG_LEVEL_INFO, "service_file", "file", name, "is", what, "instances", LOG_NUM((long long)n), NULL);
}

/* Each is a line. Uses the buffer up. */
static void log_warnings(struct buf *warnings)
{
    char *rest = NULL;
    buf_putc(warnings, '\0');
    if (warnings->failed)
        return; /* no memory even for the warnings: what matters more will fail soon */
    for (char *line = strtok_r((char *)warnings->data, "\n", &rest); line != NULL; line = strtok_r(NULL, "\n", &rest))
        log_event(LOG_LEVEL_WARN, "service_file", "text", line, NULL);
}

/* ── one file ── */

static int parse(struct services *v, const char *name, const char *text, size_t len, struct service_file *out,
                 struct buf *warnings, struct err *e)
{
    const struct service_file_options o = {
        .label = name,
        .limits = &v->config->registry.options.limits,
        .address = v->config->registry.services_address,
        .address_option = "[registry] services_address",
    };
    return service_file_parse(text, len, &o, out, warnings, e);
}

static int take_file(struct reading *r, const char *name, const char *text, size_t len, uint64_t mark)
{
    struct services *v = r->v;
    bool is_read = placed_is_read(v->placed, name, mark), is_new;
    struct service_file content;
    struct buf warnings;
    struct err e;
    if (is_read && !r->is_forced)
        return 0;
    buf_init(&warnings, 0);
    int rc = parse(v, name, text, len, &content, &warnings, &e);
    if (rc == 0) {
        size_t n = content.n;
        rc = placed_put(v->placed, name, mark, &content, &is_new);
        if (rc == 0 && (is_new || !is_read))
            log_file(is_new ? "loaded" : "changed", name, n);
        log_warnings(&warnings);
    } else if (rc != ERR_NOMEM) {
        wrong_file(v, name, e.text);
        rc = placed_spoil(v->placed, name, mark);
    }
    buf_fini(&warnings);
    return rc;
}

static int keep_name(struct reading *r, const char *name)
{
    if (r->n_names == r->cap_names) {
        size_t cap = r->cap_names == 0 ? 16 : 2 * r->cap_names;
        char **names = realloc(r->names, cap * sizeof(*names));
        if (names == NULL)
            return ERR_NOMEM;
        r->names = names;
        r->cap_names = cap;
    }
    r->names[r->n_names] = strdup(name);
    return r->names[r->n_names] != NULL ? (r->n_names++, 0) : ERR_NOMEM;
}

static int on_file(void *arg, const char *name, const char *text, size_t len, const struct err *why)
{
    struct reading *r = arg;
    int rc = keep_name(r, name);
    if (rc != 0)
        return rc;
    if (text != NULL)
        return take_file(r, name, text, len, hash_bytes(text, len, 0));
    uint64_t mark = hash_bytes(why->text, strlen(why->text), 1); /* another reason is told, too */
    if (!placed_is_read(r->v->placed, name, mark) || r->is_forced)
        wrong_file(r->v, name, why->text);
    return placed_spoil(r->v->placed, name, mark);
}

/* ── all of them ── */

static int compare_names(const void *a, const void *b)
{
    return strcmp(*(const char *const *)a, *(const char *const *)b);
}

static bool has_name(void *arg, const char *name)
{
    const struct reading *r = arg;
    return r->n_names > 0 && bsearch(&name, r->names, r->n_names, sizeof(*r->names), compare_names) != NULL;
}

static void on_gone(void *arg, const char *name)
{
    log_file("gone", name, 0);
}

/* No folder is as good as an empty one, but worth a word, and a loud one when it was there before. */
static void tell_folder(struct services *v, bool is_there, bool is_forced)
{
    const char *path = v->config->registry.services_dir;
    if (path != NULL && !is_there && (v->has_folder || is_forced)) {
        log_event(v->has_folder ? LOG_LEVEL_WARN : LOG_LEVEL_INFO, "services_dir", "path", path, "why",
                  "there is no such folder, so it has no files", NULL);
    }
    v->has_folder = is_there;
}

static int read_folder(struct reading *r)
{
    struct services *v = r->v;
    const char *path = v->config->registry.services_dir;
    struct err e;
    int rc = path != NULL ? services_dir_read(path, on_file, r, &e) : ERR_NOTFOUND;
    if (rc == 0 || rc == ERR_NOTFOUND) {
        tell_folder(v, rc == 0, r->is_forced);
        placed_drop(v->placed, has_name, on_gone, r);
        return 0;
    }
    if (rc != ERR_NOMEM)
        wrong(v, e.text, "what the files said before holds");
    return rc;
}

static int on_place(void *arg, const struct service_file_item *item, const char *file, struct err *e)
{
    struct services *v = arg;
    const char *key = registry_origin(v->parts.registry, item->service, item->desc->id, ORIGIN_ETCD);
    if (key != NULL) {
        return err_set(e, ERR_BADARG, "instance \"%s\" of service \"%s\" is defined by %.128s, too", item->desc->id,
                       item->service, key);
    }
    int rc = registry_place(v->parts.registry, item->service, item->desc, file, v->parts.time->now_ms, &v->effects, e);
    if (v->parts.core != NULL)
        core_effects(v->parts.core, &v->effects, v->parts.time);
    effects_clear(&v->effects);
    return rc;
}

static int on_take(void *arg, const char *service, const char *id)
{
    struct services *v = arg;
    int rc = registry_unplace(v->parts.registry, service, id, v->parts.time->now_ms, &v->effects);
    if (v->parts.core != NULL) {
        core_effects(v->parts.core, &v->effects, v->parts.time);
        core_forget(v->parts.core, service, id);
    }
    effects_clear(&v->effects);
    return rc;
}

static void on_tell(void *arg, const char *text)
{
    wrong(arg, text, "the rest of the file holds");
}

static int read_and_apply(struct services *v, bool is_forced)
{
    const struct placed_sink sink = {.arg = v, .place = on_place, .take = on_take, .tell = on_tell};
    struct reading r = {.v = v, .is_forced = is_forced};
    int rc = read_folder(&r);
    if (rc == 0)
        rc = placed_apply(v->placed, &sink);
    for (size_t i = 0; i < r.n_names; i++)
        free(r.names[i]);
    free(r.names);
    return rc;
}

static void load(struct services *v, bool is_forced)
{
    services_watch_set(v->watch, v->config->registry.services_dir);
    if (read_and_apply(v, is_forced) == ERR_NOMEM) {
        log_event(LOG_LEVEL_ERROR, "service_file", "why", "out of memory", "now", "it is tried again soon", NULL);
        services_watch_again(v->watch);
    }
}

static void on_changed(void *arg)
{
    load(arg, false);
}

int services_new(const struct services_parts *parts, struct services **out)
{
    struct services *v = calloc(1, sizeof(*v));
    if (v == NULL)
        return ERR_NOMEM;
    const struct services_watch_hooks hooks = {.arg = v, .changed = on_changed};
    v->parts = *parts;
    effects_init(&v->effects);
    int rc = placed_new(&v->placed);
    if (rc == 0 && parts->loop != NULL)
        rc = services_watch_new(parts->loop, &hooks, &v->watch);
    if (rc != 0) {
        services_free(v);
        return rc;
    }
    *out = v;
    return 0;
}

void services_free(struct services *v)
{
    if (v == NULL)
        return;
    services_watch_free(v->watch);
    placed_free(v->placed);
    effects_fini(&v->effects);
    free(v);
}

void services_load(struct services *v, const struct config *c)
{
    v->config = c;
    load(v, true);
}

void services_counts(const struct services *v, struct placed_counts *out)
{
    placed_counts(v->placed, out);
}

/* ── -t ── */

int services_check(const struct inputs *in, void (*tell)(const char *text))
{
    const struct loop_time time = {.now_ms = 0};
    const struct config *c = in->config;
    struct services_parts parts = {.time = &time};
    struct services *v = NULL;
    int rc = registry_new(&c->registry.options, &c->dns.policy, 0, 0, 0, &parts.registry);
    if (rc == 0)
        rc = services_new(&parts, &v);
    if (rc == 0) {
        rc = registry_reserve(parts.registry, (const char *const *)in->names.reserved, in->names.n_reserved, 0,
                              &v->effects);
    }
    if (rc == 0) {
        log_set_level(LOG_LEVEL_WARN); /* which files there are is no news here */
        v->tell = tell;
        v->config = c;
        rc = read_and_apply(v, true);
        rc = rc == 0 && v->n_wrong > 0 ? ERR_BADARG : rc;
    }
    if (rc == ERR_NOMEM)
        tell("out of memory");
    services_free(v);
    registry_free(parts.registry);
    return rc;
}
