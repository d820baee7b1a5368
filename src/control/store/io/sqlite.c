/* Stores the registry of a standalone server in an SQLite file. A dedicated thread commits the control thread's writes
 * in groups.
 *
 *     control thread                                      store thread
 *     submit ─► `staged` (no lock, no wakeup)
 *     poll   ─► moves `staged` to `pending`, signals ───► commits up to GROUP_MAX writes with one fsync
 *     poll   ◄─ `done` ◄─ wake ────────────────────────── the whole group has succeeded or failed
 *
 * A group consists of the writes that arrived during the previous commit, so a slow disk produces larger groups and
 * never blocks the control thread. Every minute the thread writes a heartbeat, from which the next server process
 * computes the downtime.
 *
 * Failure handling:
 * - If a transaction fails, its writes complete as failed, or with an unknown outcome if it has reached the WAL. Later
 *   transactions are still attempted, and a heartbeat every second, so recovery is automatic. The first failure and
 *   the recovery are logged.
 * - If the disk hangs, writes and their clients wait, and writes beyond PENDING_MAX are rejected. Lease expiries and
 *   health changes must not wait, or DNS would return dead instances. After HANG_MS they complete as failed, so the
 *   registry applies and resubmits them. If the first write succeeded after all, the duplicate is harmless.
 *
 * Key-value state is committed with the next group, or on its own, and no client waits for it. After a failure it is
 * retried with the next transaction, or after a second. The history waits while the disk is nearly full. */
#include "config.h" /* _GNU_SOURCE */

#include "control/store/io/sqlite.h"

#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "base/buf.h"
#include "base/io/clock.h"
#include "base/log.h"
#include "base/minmax.h"
#include "base/text/cstr.h"
#include "base/xalloc.h"
#include "model/spec/spec.h"
#include "model/spec/spec_text.h"
#include "control/store/io/sqlite_file.h"
#include "control/store/io/sqlite_open.h"
#include "platform/sys/thread.h"

#define GROUP_MAX   2048   /* maximum writes per transaction */
#define PENDING_MAX 262144 /* maximum outstanding writes, about 40 MB */
#define UPKEEP_MS   1000
#define HANG_MS     (DATABASE_BUSY_MS + 1000) /* The disk counts as hung after this time. */

/* A FIFO queue of writes. */
struct queue {
    struct sqlite_write *first, **end;
    size_t n;
};

struct sqlite_store {
    struct store base; /* must be first */
    void (*wake)(void *);
    void *wake_arg;
    char *path;

    /* Used only by the control thread. */
    struct queue staged;
    struct buf text; /* scratch buffer for serializing an instance spec */
    size_t n_waiting;
    bool has_kv_changes; /* Key-value state has changed since the last poll. */

    pthread_t thread;
    bool is_running;
    pthread_mutex_t lock; /* protects the following members, up to `status` */
    pthread_cond_t work;  /* signalled when there is data to write, and at shutdown */
    struct queue pending, done;
    struct kv kv_pending;       /* key-value changes waiting to be written */
    bool is_kv_due;             /* Write `kv_pending` now instead of at the next upkeep. */
    struct sqlite_write *group; /* the writes being committed, or NULL */
    uint64_t busy_since_ms;     /* monotonic time at which the thread began its current I/O; 0 while idle */
    bool is_stopping;
    struct store_status status;

    pthread_mutex_t file_lock; /* serializes access to `file` between the store thread and loads */
    struct sqlite_file *file;
    uint64_t revision;      /* highest registry revision seen in a write */
    struct kv kv_in_flight; /* key-value changes being committed; store thread only */
};

static void queue_init(struct queue *q)
{
    q->first = NULL;
    q->end = &q->first;
    q->n = 0;
}

static void queue_push(struct queue *q, struct sqlite_write *w)
{
    w->next = NULL;
    *q->end = w;
    q->end = &w->next;
    q->n++;
}

/* Removes and returns the first write. The queue must not be empty. */
static struct sqlite_write *queue_pop(struct queue *q)
{
    struct sqlite_write *w = q->first;
    q->first = w->next;
    if (q->first == NULL)
        q->end = &q->first;
    q->n--;
    return w;
}

/* Moves all writes of `from` to the end of `to`. */
static void queue_join(struct queue *to, struct queue *from)
{
    if (from->n == 0)
        return;
    *to->end = from->first;
    to->end = from->end;
    to->n += from->n;
    queue_init(from);
}

static void queue_free(struct queue *q)
{
    while (q->n > 0)
        free(queue_pop(q));
}

/* ── the store thread ── */

/* Records the result of a transaction in the status, and wakes the control thread if it differs from the last. Logs
 * only the first failure and the recovery. */
static void update_status(struct sqlite_store *s, int rc, const struct err *e)
{
    pthread_mutex_lock(&s->lock);
    bool was_failing = s->status.error[0] != '\0';
    if (rc == 0)
        s->status.error[0] = '\0';
    else
        CSTR_COPY(s->status.error, e->text);
    pthread_mutex_unlock(&s->lock);
    bool is_failing = rc != 0;
    if (is_failing != was_failing)
        s->wake(s->wake_arg);
    if (rc != 0 && !was_failing)
        log_event(LOG_LEVEL_ERROR, "store_failing", "reason", e->text, "impact",
                  "registrations and other changes are rejected until the store is writable again; DNS is still served",
                  NULL);
    else if (rc == 0 && was_failing)
        log_event(LOG_LEVEL_WARN, "store_recovered", "path", s->path, NULL);
}

/* Moves the oldest GROUP_MAX pending writes, or all if there are fewer, to `group`. The caller holds s->lock. */
static void take_group(struct sqlite_store *s, struct queue *group)
{
    queue_init(group);
    if (s->pending.n <= GROUP_MAX) {
        queue_join(group, &s->pending);
        return;
    }
    while (group->n < GROUP_MAX)
        queue_push(group, queue_pop(&s->pending));
}

/* Hands a finished group to the control thread and wakes it. Writes that were already reported as failed are freed
 * instead. A commit is counted in the status, and key-value changes that failed are queued again. */
static void finish_group(struct sqlite_store *s, struct queue *group, bool is_committed)
{
    pthread_mutex_lock(&s->lock);
    if (is_committed) {
        s->status.writes += group->n + s->kv_in_flight.by_key.len;
        s->status.commits++;
        kv_clear(&s->kv_in_flight);
    } else {
        kv_merge_older(&s->kv_pending, &s->kv_in_flight);
    }

    s->group = NULL;
    while (group->n > 0) {
        struct sqlite_write *w = queue_pop(group);
        if (w->is_abandoned)
            free(w);
        else
            queue_push(&s->done, w);
    }
    pthread_mutex_unlock(&s->lock);
    s->wake(s->wake_arg);
}

/* Moves the history from s->kv_in_flight back to the pending changes if the disk is short of space. Otherwise it could
 * take the registrations' last pages, or fail together with them. Returns true if it has moved any. The caller holds
 * s->file_lock. */
static bool hold_back_history(struct sqlite_store *s)
{
    struct kv held;
    kv_init(&held);
    LIST_FOR_EACH_SAFE (struct kv_entry, entry, &s->kv_in_flight.values, link)
        if (kv_is_history(entry->key))
            kv_move(&held, &s->kv_in_flight, entry);
    if (held.by_key.len == 0)
        return false;

    bool is_short = !sqlite_file_reserve(s->file);
    pthread_mutex_lock(&s->lock);
    bool has_changed = s->status.is_short != is_short;
    s->status.is_short = is_short;
    kv_merge_older(is_short ? &s->kv_pending : &s->kv_in_flight, &held);
    pthread_mutex_unlock(&s->lock);
    kv_fini(&held);
    if (has_changed)
        s->wake(s->wake_arg);
    return is_short;
}

/* Writes the group and s->kv_in_flight in one transaction, and empties both. Records the outcome in the status, and
 * hands the writes with their result to the control thread. */
static void commit_group(struct sqlite_store *s, struct queue *group)
{
    struct err e;
    pthread_mutex_lock(&s->file_lock);
    int rc = sqlite_file_commit(s->file, group->first, &s->kv_in_flight, &e);
    bool may_try_again = rc != 0 && group->n > 0 && !sqlite_file_is_in_doubt(s->file);
    if (may_try_again && hold_back_history(s)) /* The disk has filled up just now, or a quota is exhausted. */
        rc = sqlite_file_commit(s->file, group->first, &s->kv_in_flight, &e);
    enum store_update_kind failure = sqlite_file_is_in_doubt(s->file) ? UPDATE_OUTCOME_UNKNOWN : UPDATE_FAILED;
    for (struct sqlite_write *w = group->first; w != NULL; w = w->next) {
        w->outcome = rc == 0 ? UPDATE_DONE : failure;
        w->is_read_only = sqlite_file_read_only_reason(s->file) != NULL;
        /* Use the maximum, because the write of a static instance's health state may carry no revision. */
        s->revision = MAX(s->revision, w->revision);
    }
    pthread_mutex_unlock(&s->file_lock);
    update_status(s, rc, &e);
    finish_group(s, group, rc == 0);
}

/* Copies the file's description of damage to the status, and wakes the control thread if it has changed. The caller
 * holds s->file_lock. */
static void update_damage(struct sqlite_store *s)
{
    char damage[ERR_TEXT_MAX];
    sqlite_file_describe_damage(s->file, damage);
    pthread_mutex_lock(&s->lock);
    bool has_changed = strcmp(damage, s->status.damage) != 0;
    memcpy(s->status.damage, damage, sizeof(damage));
    pthread_mutex_unlock(&s->lock);
    if (has_changed)
        s->wake(s->wake_arg);
}

/* Writes the current time and revision to the file, and records the outcome in the status. */
static void heartbeat(struct sqlite_store *s)
{
    struct err e;
    pthread_mutex_lock(&s->file_lock);
    int rc = sqlite_file_heartbeat(s->file, s->revision, &e);
    pthread_mutex_unlock(&s->file_lock);
    update_status(s, rc, &e);
}

/* Follows the damage, and writes a heartbeat if that is due or the store is failing. A success then shows the recovery,
 * and overwrites in the WAL what a failed commit has left there. */
static void upkeep(struct sqlite_store *s)
{
    pthread_mutex_lock(&s->lock);
    bool is_failing = s->status.error[0] != '\0';
    pthread_mutex_unlock(&s->lock);

    pthread_mutex_lock(&s->file_lock);
    update_damage(s);
    bool is_due = sqlite_file_needs_heartbeat(s->file);
    pthread_mutex_unlock(&s->file_lock);

    if (is_failing || is_due)
        heartbeat(s);
}

static struct timespec next_upkeep(void)
{
    struct timespec t;
    (void)clock_gettime(CLOCK_MONOTONIC, &t);
    t.tv_sec += UPKEEP_MS / 1000;
    return t;
}

/* Returns true if writes are pending or key-value changes are due. The caller holds s->lock. */
static bool has_work(const struct sqlite_store *s)
{
    return s->pending.n > 0 || s->is_kv_due;
}

/* Waits for writes, shutdown or the time `until`. Then takes a group of writes, which may be empty, moves the key-value
 * changes to kv_in_flight, and marks the thread as busy. Returns false if the store is stopping and no work is left. */
static bool wait_for_work(struct sqlite_store *s, const struct timespec *until, struct queue *group)
{
    pthread_mutex_lock(&s->lock);
    s->busy_since_ms = 0;
    bool is_timed_out = false;
    while (!has_work(s) && !s->is_stopping && !is_timed_out)
        is_timed_out = pthread_cond_timedwait(&s->work, &s->lock, until) != 0;
    bool should_exit = s->is_stopping && !has_work(s);
    take_group(s, group);
    kv_merge_older(&s->kv_in_flight, &s->kv_pending);
    s->is_kv_due = false;
    s->group = group->first;
    s->busy_since_ms = clock_mono_ms();
    pthread_mutex_unlock(&s->lock);
    return !should_exit;
}

static bool is_past(const struct timespec *t)
{
    struct timespec now;
    (void)clock_gettime(CLOCK_MONOTONIC, &now);
    if (now.tv_sec != t->tv_sec)
        return now.tv_sec > t->tv_sec;
    return now.tv_nsec >= t->tv_nsec;
}

/* The store thread: commits groups of writes, and writes a heartbeat periodically and once more before it exits. */
static void *thread_main(void *arg)
{
    struct sqlite_store *s = arg;
    struct queue group;
    struct timespec next = next_upkeep();
    pthread_setname_np(pthread_self(), "store");
    while (wait_for_work(s, &next, &group)) {
        pthread_mutex_lock(&s->file_lock);
        hold_back_history(s);
        pthread_mutex_unlock(&s->file_lock);
        if (group.n > 0 || s->kv_in_flight.by_key.len > 0)
            commit_group(s, &group);
        if (is_past(&next)) {
            upkeep(s);
            next = next_upkeep();
        }
    }
    heartbeat(s);
    return NULL;
}

/* Starts the store thread with signals blocked, because the control thread handles them. */
static int start_thread(struct sqlite_store *s, struct err *e)
{
    int rc = thread_start(&s->thread, NULL, thread_main, s);
    if (rc != 0)
        return err_set(e, ERR_IO, "cannot start the store's thread: %s; check the limits on memory and tasks",
                       strerror(rc));
    s->is_running = true;
    return 0;
}

/* ── open and close ── */

static void init_locks(struct sqlite_store *s)
{
    pthread_condattr_t attributes;
    pthread_condattr_init(&attributes);
    pthread_condattr_setclock(&attributes, CLOCK_MONOTONIC);
    pthread_cond_init(&s->work, &attributes);
    pthread_condattr_destroy(&attributes);
    pthread_mutex_init(&s->lock, NULL);
    pthread_mutex_init(&s->file_lock, NULL);
}

/* Waits for the thread to write all outstanding changes, then closes the file and frees the store. Accepts NULL. */
static void sqlite_close(struct store *store)
{
    struct sqlite_store *s = (struct sqlite_store *)store;
    if (s == NULL)
        return;

    if (s->is_running) {
        pthread_mutex_lock(&s->lock);
        queue_join(&s->pending, &s->staged);
        s->is_stopping = true;
        s->is_kv_due = true; /* make a last attempt to write the key-value state */
        pthread_cond_signal(&s->work);
        pthread_mutex_unlock(&s->lock);
        pthread_join(s->thread, NULL);
    }

    sqlite_file_close(s->file);
    queue_free(&s->done);
    kv_fini(&s->kv_pending);
    kv_fini(&s->kv_in_flight);
    pthread_cond_destroy(&s->work);
    pthread_mutex_destroy(&s->lock);
    pthread_mutex_destroy(&s->file_lock);
    buf_fini(&s->text);
    free(s->path);
    free(s);
}

static void init_status(struct sqlite_store *s)
{
    s->status.path = s->path;
    s->status.registry_id = sqlite_file_registry_id(s->file);
    sqlite_file_describe_damage(s->file, s->status.damage);
    const char *reason = sqlite_file_read_only_reason(s->file);
    if (reason != NULL) {
        struct err e;
        update_status(s, err_set(&e, ERR_IO, "%s", reason), &e);
    }
}

/* Opens or creates the database, and starts the store thread, which calls `wake` when writes have finished. Returns 0,
 * or an error after which nothing remains to be closed. */
static int sqlite_open(const char *path, void (*wake)(void *), void *wake_arg, struct store **out, struct err *e)
{
    struct sqlite_store *s = xcalloc(1, sizeof(*s));
    s->base.vtable = &store_sqlite;
    s->wake = wake;
    s->wake_arg = wake_arg;
    queue_init(&s->staged);
    queue_init(&s->pending);
    queue_init(&s->done);
    init_locks(s);
    s->path = xstrdup(path);
    kv_init(&s->kv_pending);
    kv_init(&s->kv_in_flight);

    int rc = sqlite_file_open(path, &s->file, e);
    if (rc == 0) {
        s->revision = sqlite_file_revision(s->file);
        init_status(s);
        rc = start_thread(s, e);
    }
    if (rc != 0) {
        sqlite_close(&s->base);
        return rc;
    }

    *out = &s->base;
    return 0;
}

/* Returns the revision at which the registry starts, as determined when the file was opened. */
static uint64_t sqlite_revision(const struct store *store)
{
    const struct sqlite_store *s = (const struct sqlite_store *)store;
    return sqlite_file_revision(s->file);
}

static int sqlite_load(struct store *store, store_record_fn *each, void *arg, struct err *e)
{
    struct sqlite_store *s = (struct sqlite_store *)store;
    pthread_mutex_lock(&s->file_lock);
    int rc = sqlite_file_load(s->file, each, arg, e);
    pthread_mutex_unlock(&s->file_lock);
    return rc;
}

/* ── writes ── */

/* Copies the operation and its strings into one allocation. `attributes` may be "". */
static struct sqlite_write *make_instance_write(const struct store_op *op, const char *address, const char *attributes)
{
    enum { N_STRINGS = 6 };
    char tags[CHECK_TAGS_SIZE] = "";
    if (op->spec != NULL)
        spec_check_tags(op->spec, tags);

    size_t len = strlen(op->service) + strlen(op->id) + strlen(tags) + strlen(address) + strlen(attributes);
    if (op->drain_note != NULL)
        len += strlen(op->drain_note);
    struct sqlite_write *w = xmalloc(sizeof(*w) + len + N_STRINGS); /* One NUL for each string. */
    *w = (struct sqlite_write){
        .ticket = op->ticket,
        .revision = op->revision,
        .hold_ms = op->hold_ms,
        .kind = op->kind,
        .state = op->state,
        .finding = op->finding,
        .evidence = op->evidence,
        .drains = op->drains,
        .is_forced = op->is_forced,
    };

    char *at = w->bytes;
    w->service = cstr_pack(&at, op->service);
    w->id = cstr_pack(&at, op->id);
    w->check_tags = cstr_pack(&at, tags);
    w->address = cstr_pack(&at, address);
    if (op->drain_note != NULL)
        w->drain_note = cstr_pack(&at, op->drain_note);
    if (attributes[0] != '\0')
        w->attributes = cstr_pack(&at, attributes);
    return w;
}

/* Returns a copy of a STORE_PUT with its spec serialized. Overwrites s->text. */
static struct sqlite_write *make_put(struct sqlite_store *s, const struct store_op *op)
{
    char address[ADDRESS_TEXT_MAX];
    const struct instance_spec *spec = op->spec;
    buf_reset(&s->text);
    spec_text_write(spec, &s->text);
    const char *attributes = buf_cstr(&s->text);
    struct sqlite_write *w = make_instance_write(op, spec_address(spec, address), attributes);
    w->port = spec->port;
    w->weight = spec->weight;
    w->priority = spec->priority;
    w->lease_ms = spec->lease_ms;
    return w;
}

static struct sqlite_write *make_setting_write(const struct store_op *op)
{
    const struct registry_setting *setting = op->setting;
    struct sqlite_write *w = xmalloc(sizeof(*w) + strlen(setting->key) + 1 + setting->len);
    *w = (struct sqlite_write){.ticket = op->ticket, .revision = op->revision, .kind = op->kind, .setting = *setting};
    char *at = w->bytes;
    w->setting.key = cstr_pack(&at, setting->key);
    if (setting->value != NULL)
        w->setting.value = memcpy(at, setting->value, setting->len);
    return w;
}

/* Returns a copy of the operation for the store thread. */
static struct sqlite_write *make_write(struct sqlite_store *s, const struct store_op *op)
{
    if (op->kind == STORE_PUT)
        return make_put(s, op);
    if (op->kind == STORE_SETTING)
        return make_setting_write(op);
    return make_instance_write(op, "", "");
}

/* Stages a copy of the operation, which the next poll hands to the store thread. Returns 0, or ERR_UNAVAILABLE if too
 * many writes are outstanding. */
static int sqlite_submit(struct store *store, const struct store_op *op)
{
    struct sqlite_store *s = (struct sqlite_store *)store;
    if (s->n_waiting >= PENDING_MAX)
        return ERR_UNAVAILABLE;
    queue_push(&s->staged, make_write(s, op));
    s->n_waiting++;
    return 0;
}

/* Reports queued and in-flight writes as failed if they must not wait for a hung disk (lease expiries and health
 * changes). In-flight writes are only flagged, because the store thread still reads them; it frees them afterwards.
 * Returns the number of updates written to `out`. The caller holds s->lock. */
static size_t abandon_forced_writes(struct sqlite_store *s, struct store_update *out, size_t cap)
{
    size_t n = 0;
    struct queue others;
    queue_init(&others);
    for (struct sqlite_write *w = s->group; w != NULL && n < cap; w = w->next) {
        if (!w->is_forced || w->is_abandoned)
            continue;
        w->is_abandoned = true;
        out[n++] = (struct store_update){.kind = UPDATE_FAILED, .ticket = w->ticket};
    }

    while (s->pending.n > 0) {
        struct sqlite_write *w = queue_pop(&s->pending);
        if (!w->is_forced || n == cap) {
            queue_push(&others, w);
            continue;
        }
        out[n++] = (struct store_update){.kind = UPDATE_FAILED, .ticket = w->ticket};
        free(w);
    }
    queue_join(&s->pending, &others);
    return n;
}

/* Returns true if the store thread has been blocked for HANG_MS. Unless the store is already failing, sets its error
 * and logs it. The caller holds s->lock. */
static bool check_hung(struct sqlite_store *s)
{
    bool is_hung = s->busy_since_ms != 0 && clock_mono_ms() - s->busy_since_ms >= HANG_MS;
    if (is_hung && s->status.error[0] == '\0') {
        snprintf(s->status.error, sizeof(s->status.error), "%s: disk I/O is stalled", s->path);
        log_event(LOG_LEVEL_ERROR, "store_failing", "reason", s->status.error, "impact",
                  "registrations and other changes are delayed until the store responds; "
                  "lease expiry and health checks continue",
                  NULL);
    }
    return is_hung;
}

/* Hands the staged writes and key-value changes to the store thread. Stores up to `cap` results of finished writes in
 * `out`, and returns their number. If the disk hangs, these include failures for the writes that must not wait. */
static size_t sqlite_poll(struct store *store, struct store_update *out, size_t cap)
{
    struct sqlite_store *s = (struct sqlite_store *)store;
    size_t n = 0;
    if (s->n_waiting == 0 && !s->has_kv_changes)
        return 0;

    pthread_mutex_lock(&s->lock);
    if (s->staged.n > 0 || s->has_kv_changes) {
        queue_join(&s->pending, &s->staged);
        if (s->has_kv_changes)
            s->is_kv_due = true;
        s->has_kv_changes = false;
        pthread_cond_signal(&s->work);
    }

    for (; n < cap && s->done.n > 0; n++) {
        struct sqlite_write *w = queue_pop(&s->done);
        out[n] = (struct store_update){.kind = w->outcome, .ticket = w->ticket, .is_read_only = w->is_read_only};
        free(w);
    }
    if (check_hung(s))
        n += abandon_forced_writes(s, out + n, cap - n);
    pthread_mutex_unlock(&s->lock);

    s->n_waiting -= n;
    return n;
}

/* ── key-value state ── */

/* Queues a key-value change. The store thread writes it after the next poll at the latest. */
static int sqlite_kv_set(struct store *store, const char *key, const void *value, size_t len)
{
    struct sqlite_store *s = (struct sqlite_store *)store;
    pthread_mutex_lock(&s->lock);
    int rc = kv_set(&s->kv_pending, key, value, len);
    pthread_mutex_unlock(&s->lock);
    if (rc == 0)
        s->has_kv_changes = true;
    return rc;
}

/* Visits the values in the file, and then the newer ones that wait to be written. */
static int sqlite_kv_each(struct store *store, kv_visit_fn *each, void *arg, struct err *e)
{
    struct sqlite_store *s = (struct sqlite_store *)store;
    pthread_mutex_lock(&s->file_lock);
    int rc = sqlite_file_kv_each(s->file, each, arg, e);
    pthread_mutex_lock(&s->lock);
    if (rc == 0)
        rc = kv_each(&s->kv_pending, each, arg);
    pthread_mutex_unlock(&s->lock);
    pthread_mutex_unlock(&s->file_lock);
    return rc;
}

static void sqlite_status(struct store *store, struct store_status *out)
{
    struct sqlite_store *s = (struct sqlite_store *)store;
    pthread_mutex_lock(&s->lock);
    *out = s->status;
    pthread_mutex_unlock(&s->lock);
    out->waiting = s->n_waiting;
}

const struct store_vtable store_sqlite = {
    .name = "sqlite",
    .is_durable = true,
    .open = sqlite_open,
    .close = sqlite_close,
    .revision = sqlite_revision,
    .load = sqlite_load,
    .submit = sqlite_submit,
    .poll = sqlite_poll,
    .status = sqlite_status,
    .kv_put = sqlite_kv_set,
    .kv_load = sqlite_kv_each,
};
