/* Keeps a snapshot of the instances, settings and nodes on disk, for a restart during an etcd outage.
 *
 * The control thread collects references to the immutable specs, SLICE per iteration, and a thread writes them. A slow,
 * full or read-only disk therefore delays nothing but the snapshot. The interval between saves grows with the registry,
 * which bounds the write rate. */
#include "config.h" /* _GNU_SOURCE */

#include "cluster/io/private.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/hash.h"
#include "base/log.h"
#include "model/registry/backlog.h"
#include "platform/sys/thread.h"

#define SLICE       5000
#define INTERVAL_MS 1000   /* Minimum time between saves. Each instance adds 1 ms. */
#define POSTPONE_MS 120000 /* Saves would take a third of the time of a node that is short of CPU. */
#define REFRESHES   24     /* Saves of an unchanged registry per snapshot_max_age. */

/* etcd cannot confirm its identity during an outage, so the prefix and the endpoints, in any order, stand for it. */
void node_snapshot_init(struct local_node *n)
{
    struct local_snapshot *s = &n->snapshot;
    const struct config_etcd *c = n->config;
    s->is_enabled = c->snapshot_max_age_ms != 0;
    s->file.source = hash_text(c->prefix, 0);
    for (size_t i = 0; i < c->n_endpoints; i++)
        s->file.source += hash_text(c->endpoints[i], 0);
    snprintf(s->path, sizeof(s->path), "%s/snapshot-%s-%016" PRIx64 ".db", n->server_config->server.state_dir, n->name,
             s->file.source);
    s->file.path = s->path;
}

/* ── loading ── */

/* Called for each record of the snapshot file. Queues it for the registry, and returns 0 or an error. */
static int preload(const struct store_record *rec, void *arg)
{
    struct local_node *n = arg;
    return cluster_preload(n->cluster, rec, n->snapshot.file.revision);
}

static void log_unusable(const char *reason)
{
    log_event(LOG_LEVEL_WARN, "snapshot_unusable", "reason", reason, "impact",
              "queries for services get SERVFAIL until etcd is reachable", NULL);
}

/* Makes the only attempt to read the snapshot file, queues its records for the registry and logs the outcome. On
 * success, sets the time at which the snapshot becomes too old to serve. */
static void load(struct local_node *n)
{
    struct local_snapshot *s = &n->snapshot;
    struct err e = {0};
    s->was_read = true;
    if (sqlite_copy_read(&s->file, n->config->snapshot_max_age_ms, preload, n, &e) != 0) {
        log_unusable(e.text);
        return;
    }
    cluster_preload_nodes(n->cluster, buf_cstr(&s->file.nodes));
    if (s->file.damage[0] != '\0')
        log_event(LOG_LEVEL_ERROR, "snapshot_damaged", "file", s->path, "reason", s->file.damage, "impact",
                  "instances may be missing from DNS until etcd is reachable", NULL);

    uint64_t wall_ms = loop_time_host_us(n->time) / 1000;
    uint64_t age_ms = 0;
    if (wall_ms > s->file.wall_ms)
        age_ms = wall_ms - s->file.wall_ms;
    s->expiry_ms = n->time->mono_ms + n->config->snapshot_max_age_ms - age_ms;
    log_event(LOG_LEVEL_WARN, "snapshot_loaded", "file", s->path, "age_ms", LOG_NUM(age_ms), "impact",
              "DNS is served from the snapshot until etcd is reachable", NULL);
}

/* Returns true if the snapshot file should be read now: snapshots are enabled, no attempt has been made, no old process
 * has the registry, and etcd is failing before the initial load. */
static bool should_load(const struct local_node *n)
{
    if (!n->snapshot.is_enabled || n->snapshot.was_read)
        return false;
    /* During an upgrade, the old process keeps serving its replica, which is at least as recent. */
    return !n->deps.lifecycle->replaces_loaded && cluster_may_preload(n->cluster);
}

enum answer_db_view node_snapshot_view(struct local_node *n)
{
    struct local_snapshot *s = &n->snapshot;
    if (should_load(n))
        load(n);
    if (s->expiry_ms != 0 && n->time->mono_ms >= s->expiry_ms) {
        s->expiry_ms = 0;
        log_unusable("the snapshot has reached [etcd] snapshot_max_age");
    }
    return s->expiry_ms != 0 ? VIEW_SAVED : VIEW_NONE;
}

/* ── saving ── */

/* Starts to collect the registry for a snapshot. Does nothing while the node is joining or upgrading, or if etcd has
 * never confirmed the replica. */
static void begin_save(struct local_node *n)
{
    struct local_snapshot *s = &n->snapshot;
    struct cluster_status st;
    cluster_status(n->cluster, &st);
    if (n->role.is_joining || n->deps.lifecycle->upgrade != UPGRADE_NONE)
        return;
    if (st.age_ms == UINT64_MAX)
        return; /* Data that etcd has never confirmed must not replace a snapshot or reset its age. */
    s->file.wall_ms = loop_time_host_us(n->time) / 1000 - st.age_ms;
    s->file.revision = st.applied_revision;
    buf_reset(&s->file.nodes);
    cluster_save_nodes(n->cluster, &s->file.nodes);
    s->has_changes = false;
    s->error.code = 0;
    s->stage = SAVE_COLLECTING;
    registry_walk(n->late.registry, NULL, &s->cursor);
    s->setting_cursor = 0;
}

/* Appends a row with a copy of the next setting, and advances the cursor. Returns false if no setting is left. */
static bool collect_setting(struct local_snapshot *s)
{
    const struct registry_setting *setting = registry_next_setting(s->cursor.registry, &s->setting_cursor);
    if (setting == NULL)
        return false;
    const struct sqlite_copy_row row = {.setting = setting_copy(setting)};
    buf_append(&s->rows, &row, sizeof(row));
    return true;
}

/* Moves to the next service, and copies its name. Returns false at the end. */
static bool collect_service(struct local_snapshot *s)
{
    const struct service *service = registry_walk_service(&s->cursor);
    if (service == NULL)
        return false;
    s->service = arena_copy(&s->names, service->name, strlen(service->name));
    return true;
}

/* Appends a row for the instance, which holds a reference to its spec. */
static void collect_instance(struct local_snapshot *s, const struct instance *i)
{
    const struct verdict v = instance_own_verdict(i);
    const char *note = instance_drain_note(i);
    if (note != NULL)
        note = arena_copy(&s->names, note, strlen(note));
    const struct sqlite_copy_row row = {.service = s->service,
                                        .spec = spec_ref(i->spec),
                                        .state = v.state,
                                        .finding = v.finding,
                                        .evidence = v.evidence,
                                        .drains = i->drains,
                                        .drain_note = note};
    buf_append(&s->rows, &row, sizeof(row));
}

/* Collects the next setting, instance or service name. Returns false at the end. */
static bool collect_next(struct local_snapshot *s)
{
    if (collect_setting(s))
        return true;
    const struct instance *i = registry_walk_instance(&s->cursor);
    if (i == NULL)
        return collect_service(s);
    collect_instance(s, i);
    return true;
}

/* Runs on the snapshot thread. Writes the collected rows, stores the result in s->error, and sets is_written. */
static void *write_file(void *arg)
{
    struct local_snapshot *s = arg;
    size_t n = s->rows.len / sizeof(struct sqlite_copy_row);
    s->error.code = sqlite_copy_write(&s->file, (const void *)s->rows.data, n, &s->error);
    s->is_written = true;
    return NULL;
}

/* Hands the collected rows to a new thread, and schedules the next save. If the thread cannot start, records the error
 * and skips to releasing the rows. */
static void start_writing(struct local_node *n)
{
    struct local_snapshot *s = &n->snapshot;
    size_t n_rows = s->rows.len / sizeof(struct sqlite_copy_row);
    s->earliest_ms = n->time->mono_ms + INTERVAL_MS + n_rows; /* Each row adds 1 ms. */
    s->refresh_ms = s->earliest_ms + n->config->snapshot_max_age_ms / REFRESHES;
    s->is_written = false;
    int error = thread_start(&s->thread, NULL, write_file, s);
    if (error == 0) {
        s->stage = SAVE_WRITING;
    } else {
        err_set(&s->error, ERR_NOMEM, "%s: %s", s->path, strerror(error));
        s->stage = SAVE_RELEASING;
    }
}

/* Collects up to SLICE items of the registry. At its end, moves on to writing the file. */
static void collect_slice(struct local_node *n)
{
    for (size_t i = 0; i < SLICE; i++) {
        if (!collect_next(&n->snapshot)) {
            registry_walk_end(&n->snapshot.cursor);
            start_writing(n);
            return;
        }
    }
}

/* Releases up to SLICE of the collected rows. After the last one, ends the save. A failed save is repeated later, and
 * only the first of consecutive failures is logged. */
static void release_slice(struct local_snapshot *s)
{
    for (size_t i = 0; i < SLICE && s->rows.len > 0; i++) {
        s->rows.len -= sizeof(struct sqlite_copy_row);
        struct sqlite_copy_row *row = (void *)(s->rows.data + s->rows.len);
        spec_unref(row->spec);
        free(row->setting);
    }
    if (s->rows.len > 0)
        return;
    buf_fini(&s->rows);
    arena_fini(&s->names);
    if (s->error.code != 0 && !s->is_failing)
        log_event(LOG_LEVEL_WARN, "snapshot_not_saved", "reason", s->error.text, "impact",
                  "after a restart during an etcd outage, this node would serve older services or none", NULL);
    s->is_failing = s->error.code != 0;
    if (s->is_failing)
        s->has_changes = true;
    s->stage = SAVE_IDLE;
}

/* Advances the save as far as one slice of each stage allows. If `may_block`, it waits for the thread. */
static void continue_save(struct local_node *n, bool may_block)
{
    struct local_snapshot *s = &n->snapshot;
    if (s->stage == SAVE_COLLECTING)
        collect_slice(n);
    if (s->stage == SAVE_WRITING && (may_block || s->is_written)) {
        pthread_join(s->thread, NULL);
        s->stage = SAVE_RELEASING;
    }
    if (s->stage == SAVE_RELEASING)
        release_slice(s);
}

void node_snapshot_tick(struct local_node *n)
{
    struct local_snapshot *s = &n->snapshot;
    uint64_t nodes_version = cluster_saved_nodes_version(n->cluster);
    if (nodes_version != s->nodes_version)
        s->has_changes = true;
    s->nodes_version = nodes_version;
    uint64_t due_ms = s->has_changes ? s->earliest_ms : s->refresh_ms;
    if (registry_is_behind(n->late.registry, n->time->now_ms))
        due_ms += POSTPONE_MS;
    if (s->is_enabled && s->stage == SAVE_IDLE && n->time->mono_ms >= due_ms)
        begin_save(n);
    continue_save(n, false);
    if (s->stage == SAVE_COLLECTING || s->stage == SAVE_RELEASING)
        main_loop_wake(n->deps.main_loop);
}

void node_snapshot_stop(void *self)
{
    struct local_node *n = self;
    struct local_snapshot *s = &n->snapshot;
    while (s->stage != SAVE_IDLE)
        continue_save(n, true);
    if (s->is_enabled && s->has_changes && n->deps.lifecycle->stop == STOP_SIGNAL)
        begin_save(n);
    while (s->stage != SAVE_IDLE)
        continue_save(n, true);
    s->is_enabled = false;
}
