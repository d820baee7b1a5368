/* Selects and opens the server's store, and restores the registry from it.
 *
 * The server refuses to start if the file is inaccessible, is corrupt or contains an invalid instance, because clients
 * would treat an incomplete registry as authoritative. */
#include "config.h" /* _GNU_SOURCE */

#include "daemon/server.h"

#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "base/io/clock.h"
#include "base/list.h"
#include "base/log.h"
#include "store/io/backends.h"
#include "store/io/sqlite.h"
#include "store/options.h"
#include "sys/mkdir.h"

#define SAVED_IN "/tmp/rollcalld-XXXXXX"

/* Returns the allocated path of the store file, by default in the state directory, or NULL if out of memory. */
static char *store_path(const struct config *c)
{
    char *path;
    if (store_config(c)->path != NULL)
        return strdup(store_config(c)->path);
    return asprintf(&path, "%s/registry.db", c->server.state_dir) >= 0 ? path : NULL;
}

int server_store_find(struct server *s)
{
    const struct config *c = s->inputs->config;
    if (s->env.store_vtable != NULL) /* a module provides the store */
        return 0;
    s->env.store_vtable = store_find(store_config(c)->type);
    s->store_path = store_path(c);
    if (s->store_path == NULL)
        return ERR_NOMEM;
    if (s->env.store_vtable->is_durable)
        (void)folder_make(s->store_path, c->server.user);
    return 0;
}

int server_store_open(struct server *s, struct err *e)
{
    int rc = s->predecessor.fd >= 0 ? predecessor_take_registry(s, e) : 0;
    if (rc != 0 || s->env.store_vtable->is_shared)
        return rc;
    return s->env.store_vtable->open(s->store_path, turn_wake, s->env.turn, &s->env.store, e);
}

void server_store_close(struct server *s)
{
    if (s->env.store != NULL && !s->env.store_vtable->is_shared)
        s->env.store_vtable->close(s->env.store);
}

/* The stored health state of a static instance, held until the service files have been loaded. */
struct note {
    struct list link;
    struct store_record record; /* record.service and record.id point into `names` */
    char names[];
};

static int keep_note(struct server *s, const struct store_record *rec)
{
    size_t service = strlen(rec->service) + 1, id = strlen(rec->id) + 1;
    struct note *n = malloc(sizeof(*n) + service + id);
    if (n == NULL)
        return ERR_NOMEM;
    n->record = *rec;
    n->record.service = memcpy(n->names, rec->service, service);
    n->record.id = memcpy(n->names + service, rec->id, id);
    list_init(&n->link);
    list_push(&s->notes, &n->link);
    return 0;
}

static struct note *pop_note(struct server *s)
{
    struct note *n = !list_is_empty(&s->notes) ? CONTAINER_OF(s->notes.next, struct note, link) : NULL;
    if (n != NULL)
        list_remove(&n->link);
    return n;
}

void server_store_presume(struct server *s)
{
    const struct loop_time *t = s->env.time;
    struct effects x;
    effects_init(&x);
    for (struct note *n; (n = pop_note(s)) != NULL; free(n)) {
        if (registry_presume(s->env.registry, &n->record, t->now_ms, &x) == ERR_NOTFOUND)
            core_forget(s->env.core, n->record.service, n->record.id);
        core_effects(s->env.core, &x, t);
    }
    effects_fini(&x);
}

void server_store_free(struct server *s)
{
    for (struct note *n; (n = pop_note(s)) != NULL;)
        free(n);
    free(s->store_path);
}

struct restored {
    struct server *server;
    uint64_t instances, held, away_ms;
};

static int restore_one(const struct store_record *rec, void *arg)
{
    struct restored *r = arg;
    if (rec->is_note)
        return keep_note(r->server, rec);
    r->instances += rec->desc != NULL;
    r->held += rec->desc == NULL;
    r->away_ms = rec->away_ms;
    return core_restore(r->server->env.core, rec, r->server->env.time);
}

static int carry_one(void *arg, const char *key, const void *value, size_t len)
{
    struct store *to = arg;
    return to->vtable->keep(to, key, value, len);
}

int server_store_carry(struct store *from, struct store *to, struct err *e)
{
    return from->vtable->kept(from, carry_one, to, e);
}

/* Loads the temporary file in which an old process with a memory store has saved its registry. */
static int load_saved(struct server *s, struct restored *r, struct err *e)
{
    struct store *store;
    int rc = store_sqlite.open(s->predecessor.saved, turn_wake, s->env.turn, &store, e);
    if (rc == 0) {
        rc = store_sqlite.load(store, restore_one, r, e);
        if (rc == 0)
            rc = server_store_carry(store, s->env.store, e);
        store_sqlite.close(store);
    }
    return rc;
}

int server_store_load(struct server *s, struct err *e)
{
    struct restored r = {.server = s};
    uint64_t begin_ms = clock_mono_ms();
    if (s->env.store_vtable->is_shared)
        return 0; /* The contents of a shared store arrive later, as store updates. */
    int rc = s->predecessor.saved[0] != '\0' ? load_saved(s, &r, e)
                                             : s->env.store_vtable->load(s->env.store, restore_one, &r, e);
    if (rc == 0 && s->predecessor.fd >= 0 && s->predecessor.leases >= 0)
        server_leases_take(s, s->predecessor.leases);
    if (rc == 0 && r.instances + r.held > 0) {
        log_event(LOG_LEVEL_INFO, "restored", "instances", LOG_NUM(r.instances), "held", LOG_NUM(r.held), "downtime_ms",
                  r.away_ms != UINT64_MAX ? LOG_NUM(r.away_ms) : "unknown", "duration_ms",
                  LOG_NUM(clock_mono_ms() - begin_ms), NULL);
    }
    return rc;
}

/* ── saving the registry for a graceful upgrade ── */

struct saving {
    struct store *store;
    size_t n_waiting;
};

/* Collects completed writes, or sleeps for 1 ms if there are none. Returns ERR_IO if a write has failed. */
static int take_news(struct saving *to)
{
    const struct timespec moment = {.tv_nsec = 1000000};
    struct store_news news[64];
    size_t n = store_sqlite.poll(to->store, news, sizeof(news) / sizeof(news[0]));
    for (size_t i = 0; i < n; i++)
        if (news[i].kind != NEWS_DONE)
            return ERR_IO;
    to->n_waiting -= n;
    if (n == 0)
        (void)nanosleep(&moment, NULL);
    return 0;
}

static int save_one(const struct store_op *op, void *arg)
{
    struct saving *to = arg;
    int rc;
    while ((rc = store_sqlite.submit(to->store, op)) == ERR_UNAVAILABLE && (rc = take_news(to)) == 0) {
        /* The store's write queue is full, so retry. */
    }
    to->n_waiting += rc == 0;
    return rc;
}

static int save_all(const struct server *s, struct store *store)
{
    struct saving to = {.store = store};
    int rc = registry_save(s->env.registry, s->env.time->now_ms, save_one, &to);
    while (rc == 0 && to.n_waiting > 0)
        rc = take_news(&to);
    return rc;
}

int server_store_save(struct server *s, char **path, struct err *e)
{
    struct store *store;
    char folder[] = SAVED_IN;
    if (mkdtemp(folder) == NULL || asprintf(path, "%s/registry.db", folder) < 0) {
        *path = NULL;
        return err_set(e, ERR_IO, "%s: %s", folder, strerror(errno));
    }
    int rc = store_sqlite.open(*path, turn_wake, s->env.turn, &store, e);
    if (rc == 0) {
        rc = server_store_carry(s->env.store, store, e);
        if (rc == 0)
            rc = save_all(s, store);
        store_sqlite.close(store);
        if (rc != 0)
            err_set(e, rc, "cannot write the registrations to %s", *path);
    }
    return rc;
}

void server_store_mend(struct server *s)
{
    if (save_all(s, s->env.store) != 0) {
        log_event(LOG_LEVEL_ERROR, "store_incomplete", "reason",
                  "cannot undo the changes that the new process made to the store during the failed upgrade", NULL);
    }
}

void server_store_discard(char **path)
{
    static const char *const parts[] = {"", "-wal", "-shm", ".lock"};
    char name[PATH_MAX];
    for (size_t i = 0; *path != NULL && i < sizeof(parts) / sizeof(parts[0]); i++) {
        snprintf(name, sizeof(name), "%s%s", *path, parts[i]);
        (void)unlink(name);
    }
    if (*path != NULL)
        folder_remove(*path);
    free(*path);
    *path = NULL;
}
