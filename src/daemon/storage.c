/* Selects and opens the server's store, and restores the registry from it.
 *
 * The server refuses to start if the file is inaccessible, contains an invalid instance, or has damage that could undo
 * a drain or a setting (control/store/io/sqlite_open.h). */
#include "config.h" /* _GNU_SOURCE */

#include "daemon/server.h"

#include <errno.h>
#include <libgen.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "base/array.h"
#include "base/io/clock.h"
#include "base/list.h"
#include "base/log.h"
#include "base/xalloc.h"
#include "control/store/io/sqlite.h"
#include "control/store/io/sqlite_open.h"
#include "control/store/io/sqlite_repair.h"
#include "control/store/options.h"
#include "model/registry/override/override.h"
#include "platform/sys/mkdir.h"
#include "platform/sys/privileges.h"

/* Returns the allocated path of the store file, by default in the state directory. */
static char *store_path(const struct config *c)
{
    if (store_config(c)->path != NULL)
        return xstrdup(store_config(c)->path);
    return xasprintf("%s/registry.db", c->server.state_dir);
}

/* Returns true, with errno set, if `path` exists or cannot be reached, and access(2) denies `mode`. */
static bool is_denied(const char *path, int mode)
{
    return access(path, mode) != 0 && errno != ENOENT;
}

bool server_has_state_dir(const struct server *s)
{
    return !s->source.is_dev || strcmp(s->initial->config->server.state_dir, CONFIG_STATE_DIR) != 0;
}

int server_store_check(const struct config *c, struct err *e)
{
    if (store_config(c)->type != STORE_TYPE_SQLITE)
        return 0;
    char *path = store_path(c);
    const char *denied = NULL;
    if (is_denied(path, R_OK | W_OK)) {
        denied = path;
    } else {
        const char *dir = dirname(path); /* modifies `path` */
        if (is_denied(dir, W_OK))
            denied = dir;
    }
    int rc = 0;
    if (denied != NULL)
        rc = err_set(e, ERR_IO, "cannot write %s: %s; it must belong to %s", denied, strerror(errno), c->server.user);
    free(path);
    return rc;
}

int server_store_salvage(const struct config *c, struct err *e)
{
    if (store_config(c)->type != STORE_TYPE_SQLITE)
        return err_set(e, ERR_BADARG, "--repair applies only to [store] type = sqlite");
    if (geteuid() == 0 && privileges_uid(c->server.user) != 0) { /* The new file must belong to that user. */
        int rc = privileges_drop(c->server.user, e);
        if (rc != 0)
            return rc;
    }

    char *path = store_path(c);
    bool was_damaged = false;
    int rc = sqlite_database_repair(path, &was_damaged, e);
    if (rc == 0 && was_damaged)
        printf("rollcalld: repaired %s, and kept the original as %s" SQLITE_KEPT_SUFFIX "\n"
               "Instances, drains, overrides and tokens may be missing or outdated. Review them after the start, "
               "and then remove the original.\n",
               path, path);
    else if (rc == 0)
        printf("rollcalld: %s is intact\n", path);
    free(path);
    return rc;
}

void server_store_select(struct server *s)
{
    const struct config *c = s->inputs->config;
    char state_dir[PATH_MAX];
    snprintf(state_dir, sizeof(state_dir), "%s/", c->server.state_dir);
    if (!c->is_dev) /* Modules keep files there with any store, and report it if they cannot. */
        parent_dir_create(state_dir, c->server.user);
    s->store_vtable = server_shared_store(c);
    if (s->store_vtable != NULL)
        return;
    s->store_vtable = store_config(c)->type == STORE_TYPE_SQLITE ? &store_sqlite : &store_memory;
    s->store_path = store_path(c);
    if (s->store_vtable->is_durable)
        parent_dir_create(s->store_path, c->server.user);
}

int server_store_open(struct server *s, struct err *e)
{
    s->has_run_before = s->upgrade_in.fd >= 0 || access(server_store_file(s), F_OK) == 0;
    if (s->upgrade_in.fd >= 0) {
        int rc = new_process_take_registry(s, e);
        if (rc != 0)
            return rc;
    }
    if (s->store_vtable->is_shared)
        return 0; /* The cluster module provides it. */
    return s->store_vtable->open(s->store_path, main_loop_wake, s->main_loop, &s->store, e);
}

const char *server_store_file(const struct server *s)
{
    if (!s->store_vtable->is_durable || s->store_path == NULL)
        return "";
    return s->store_path;
}

static int submit_one(const struct store_op *op, void *arg)
{
    struct store *store = arg;
    return store->vtable->submit(store, op);
}

void server_store_retry(struct server *s)
{
    if (s->registry != NULL && s->store_vtable->is_durable)
        (void)!registry_save_failed(s->registry, submit_one, s->store); /* No later attempt is possible. */
}

void server_store_close(struct server *s)
{
    if (s->store == NULL || s->store_vtable->is_shared)
        return;
    server_store_retry(s);
    s->store_vtable->close(s->store);
}

/* The stored health state of a static instance, held until the service files have been loaded. */
struct saved_health_entry {
    struct list link;
    struct store_record record; /* Its strings point into `names`. */
    char names[];
};

/* Keeps a copy of a stored health state until server_restore_health applies it. */
static void push_saved_health(struct server *s, const struct store_record *rec)
{
    size_t service_size = strlen(rec->service) + 1;
    size_t id_size = strlen(rec->id) + 1;
    size_t tags_size = strlen(rec->check_tags) + 1;
    size_t note_size = rec->drain_note != NULL ? strlen(rec->drain_note) + 1 : 0;
    struct saved_health_entry *entry = xmalloc(sizeof(*entry) + service_size + id_size + tags_size + note_size);
    entry->record = *rec;
    entry->record.service = memcpy(entry->names, rec->service, service_size);
    entry->record.id = memcpy(entry->names + service_size, rec->id, id_size);
    entry->record.check_tags = memcpy(entry->names + service_size + id_size, rec->check_tags, tags_size);
    if (rec->drain_note != NULL)
        entry->record.drain_note =
            memcpy(entry->names + service_size + id_size + tags_size, rec->drain_note, note_size);
    list_push(&s->saved_health, &entry->link);
}

/* Removes the first entry from the list, which must not be empty. The caller frees it. */
static struct saved_health_entry *pop_saved_health(struct server *s)
{
    struct saved_health_entry *entry = CONTAINER_OF(s->saved_health.next, struct saved_health_entry, link);
    list_remove(&entry->link);
    return entry;
}

void server_restore_health(struct server *s)
{
    const struct loop_time *t = s->time;
    struct effects x;
    effects_init(&x);
    while (!list_is_empty(&s->saved_health)) {
        struct saved_health_entry *entry = pop_saved_health(s);
        int rc = registry_restore_health(s->registry, &entry->record, t->now_ms, &x);
        if (rc == ERR_NOTFOUND) /* No file defines the instance any more. */
            core_delete_saved_health(s->core, entry->record.service, entry->record.id);
        core_effects(s->core, &x, t);
        free(entry);
    }
    effects_fini(&x);
}

void server_store_free(struct server *s)
{
    while (!list_is_empty(&s->saved_health))
        free(pop_saved_health(s));
    free(s->store_path);
}

/* The drain was never acknowledged or in effect. To apply it now could take a working host out of DNS. */
static void discard_drain(struct server *s, const struct registry_setting *drain)
{
    log_event(LOG_LEVEL_WARN, "drain_discarded", "key", drain->key, "reason",
              "an earlier release crashed while it stored this drain; drain the host again if necessary", NULL);
    core_delete_unloaded_setting(s->core, drain);
}

struct restore_ctx {
    struct server *server;
    uint64_t instances, blocked, downtime_ms;
};

/* Called for each record that a store loads. Sets a health state aside for later, and passes any other record to the
 * core. Counts instances and re-registration blocks in the struct restore_ctx `arg`. */
static int restore_one(const struct store_record *rec, void *arg)
{
    struct restore_ctx *r = arg;
    if (rec->is_saved_health) {
        push_saved_health(r->server, rec);
        return 0;
    }
    if (rec->setting != NULL && override_is_malformed_drain(rec->setting)) {
        discard_drain(r->server, rec->setting);
        return 0;
    }
    if (rec->setting != NULL)
        return core_restore(r->server->core, rec, r->server->time);
    if (rec->spec != NULL)
        r->instances++;
    else
        r->blocked++; /* a re-registration block */
    r->downtime_ms = rec->downtime_ms;
    return core_restore(r->server->core, rec, r->server->time);
}

static int copy_kv_entry(void *arg, const char *key, const void *value, size_t len)
{
    struct store *to = arg;
    return to->vtable->kv_put(to, key, value, len);
}

int server_store_copy_kv(struct store *from, struct store *to, struct err *e)
{
    return from->vtable->kv_load(from, copy_kv_entry, to, e);
}

/* Loads the temporary file in which an old process with a memory store has saved its registry. */
static int load_saved(struct server *s, struct restore_ctx *r, struct err *e)
{
    struct store *store;
    int rc = store_sqlite.open(s->upgrade_in.saved_path, main_loop_wake, s->main_loop, &store, e);
    if (rc == 0) {
        rc = store_sqlite.load(store, restore_one, r, e);
        if (rc == 0)
            rc = server_store_copy_kv(store, s->store, e);
        store_sqlite.close(store);
    }
    return rc;
}

int server_store_load(struct server *s, struct err *e)
{
    struct restore_ctx r = {.server = s};
    uint64_t begin_ms = clock_mono_ms();
    if (s->store_vtable->is_shared)
        return 0; /* The contents of a shared store arrive later, as store updates. */

    int rc;
    if (s->upgrade_in.saved_path[0] != '\0')
        rc = load_saved(s, &r, e);
    else
        rc = s->store_vtable->load(s->store, restore_one, &r, e);
    if (rc != 0)
        return rc;

    if (s->upgrade_in.fd >= 0 && s->upgrade_in.leases_fd >= 0)
        server_leases_read(s, s->upgrade_in.leases_fd);
    if (r.instances + r.blocked > 0) {
        log_event(LOG_LEVEL_INFO, "restored", "instances", LOG_NUM(r.instances), "held", LOG_NUM(r.blocked),
                  "downtime_ms", r.downtime_ms != UINT64_MAX ? LOG_NUM(r.downtime_ms) : "unknown", "duration_ms",
                  LOG_NUM(clock_mono_ms() - begin_ms), NULL);
    }
    return 0;
}

/* ── saving the registry for a graceful upgrade ── */

struct save_ctx {
    struct store *store;
    size_t n_waiting; /* writes that were submitted and have not completed */
};

/* Collects completed writes, or sleeps for 1 ms if there are none. Returns ERR_IO if a write has failed. */
static int poll_writes(struct save_ctx *to)
{
    const struct timespec delay = {.tv_nsec = 1000000};
    struct store_update updates[64];
    size_t n = store_sqlite.poll(to->store, updates, ARRAY_LEN(updates));
    for (size_t i = 0; i < n; i++)
        if (updates[i].kind != UPDATE_DONE)
            return ERR_IO;
    to->n_waiting -= n;
    if (n == 0)
        (void)nanosleep(&delay, NULL);
    return 0;
}

/* Submits one write, and waits while the store's queue is full. */
static int save_one(const struct store_op *op, void *arg)
{
    struct save_ctx *to = arg;
    for (;;) {
        int rc = store_sqlite.submit(to->store, op);
        if (rc == 0)
            to->n_waiting++;
        if (rc != ERR_UNAVAILABLE)
            return rc;
        rc = poll_writes(to);
        if (rc != 0)
            return rc;
    }
}

/* Writes the whole registry to an SQLite store, and waits until it is committed. */
static int save_all(const struct server *s, struct store *store)
{
    struct save_ctx to = {.store = store};
    int rc = registry_save(s->registry, s->time->now_ms, save_one, &to);
    while (rc == 0 && to.n_waiting > 0)
        rc = poll_writes(&to);
    return rc;
}

int server_store_save(struct server *s, char **path, struct err *e)
{
    struct store *store;
    char dir[PATH_MAX];
    const char *parent = getenv("RUNTIME_DIRECTORY"); /* Under systemd, the new process has a /tmp of its own. */
    if (parent == NULL || access(parent, W_OK) != 0)
        parent = "/tmp";
    snprintf(dir, sizeof(dir), "%s/rollcalld-XXXXXX", parent);

    *path = NULL;
    if (mkdtemp(dir) == NULL)
        return err_set(e, ERR_IO, "%s: %s", dir, strerror(errno));
    *path = xasprintf("%s/registry.db", dir);
    int rc = store_sqlite.open(*path, main_loop_wake, s->main_loop, &store, e);
    if (rc == 0) {
        rc = server_store_copy_kv(s->store, store, e);
        if (rc == 0)
            rc = save_all(s, store);
        store_sqlite.close(store);
        if (rc != 0)
            err_set(e, rc, "cannot write the registrations to %s", *path);
    }
    return rc;
}

void server_store_repair(struct server *s)
{
    if (save_all(s, s->store) != 0) {
        log_event(LOG_LEVEL_ERROR, "store_incomplete", "reason",
                  "cannot undo the changes that the new process made to the store during the failed upgrade", NULL);
    }
}

void server_store_discard(char **path)
{
    static const char *const suffixes[] = {"", "-wal", "-shm", ".lock"};
    char name[PATH_MAX];
    if (*path == NULL)
        return;
    for (size_t i = 0; i < ARRAY_LEN(suffixes); i++) {
        snprintf(name, sizeof(name), "%s%s", *path, suffixes[i]);
        (void)unlink(name);
    }
    parent_dir_remove(*path);
    free(*path);
    *path = NULL;
}
