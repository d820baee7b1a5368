#include "config.h" /* _GNU_SOURCE */

#include "tests/sim/lone_module.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/must.h"
#include "cluster/io/private.h"
#include "daemon/schema.h"
#include "tests/lib/c/config_text.h"
#include "tests/lib/fakes/clock.h"
#include "tests/lib/fakes/log.h"

#define ROWS_SHOWN 8 /* A snapshot with more rows is traced only with their number. */

struct module_world module_world;

static struct lone_node *node;
static struct local_node *module;
static struct cluster_module_outputs outputs;
static struct config *first_config, *reloaded_config;
static struct alerting alerting;
static bool has_etcd_client, has_peer_pool, is_stopped;
static struct {
    void *(*run)(void *); /* NULL unless the thread has yet to run. */
    void *arg;
    bool is_joinable;
} thread;

#define TRACE(topic, ...) trace(&node->trace, topic, __VA_ARGS__)

/* Declares and defines the replacement of a function. tests/sim/Makefile.inc lists them for the linker. */
#define FAKE(type, name, ...)                                                                                          \
    type __wrap_##name(__VA_ARGS__);                                                                                   \
    type __wrap_##name(__VA_ARGS__)

/* ── etcd and the peers ── */

FAKE(int, etcd_open, struct ev_loop *loop, const struct config_etcd *c, const char *password, struct etcd **out,
     struct err *e)
{
    if (c->user != NULL)
        return err_set(e, ERR_BADARG, "cannot open etcd");
    has_etcd_client = true;
    *out = &node->etcd.etcd;
    return 0;
}

FAKE(void, etcd_client_free, struct etcd *e)
{
    has_etcd_client = false;
}

FAKE(void, etcd_client_check_certificates, struct etcd *e, etcd_certificate_fn *report, void *arg)
{
    report(arg, "etcd client certificate", "node.pem", 42);
}

FAKE(struct peers *, peers_new, const struct peers_options *o)
{
    has_peer_pool = true;
    return &node->peers;
}

FAKE(void, peers_free, struct peers *p)
{
    has_peer_pool = false;
}

FAKE(void, peers_flush, struct peers *p)
{
    node->n_flushed = node->n_outstanding;
}

FAKE(void, peers_reloaded, struct peers *p)
{
}

FAKE(void, peers_counts, struct peers *p, struct peers_counts *out)
{
    *out = (struct peers_counts){.connected = 1, .requests = 2, .failed = 3};
}

/* ── the system ── */

FAKE(uint64_t, random_u64, void)
{
    return 1 + 2 * UINT64_C(0x9e3779b97f4a7c15); /* The seed of lone_node_start, so that the jitter is the same. */
}

FAKE(int, gethostname, char *name, size_t size)
{
    (void)snprintf(name, size, "a");
    return 0;
}

FAKE(void, main_loop_set_skew, struct main_loop *loop, int64_t skew_ms)
{
}

FAKE(void, main_loop_wake, void *loop)
{
    node->is_woken = true;
}

FAKE(void, ev_break, struct ev_loop *loop, int how)
{
    TRACE(TOPIC_DAEMON, "the event loop ends");
}

FAKE(void, sd_notify_send, const char *state)
{
    TRACE(TOPIC_DAEMON, "systemd: %s", state);
}

static void trace_log(const char *line)
{
    TRACE(TOPIC_LOG, "%s", line);
}

static void set_clock(void)
{
    fake_now_ms = LONE_BOOT_MS + node->trace.now_ms + module_world.clock_lead_ms;
}

/* ── the snapshot file ── */

static void run_thread(void)
{
    void *(*run)(void *) = thread.run;
    thread.run = NULL;
    if (run != NULL)
        (void)run(thread.arg);
}

FAKE(int, pthread_create, pthread_t *id, const pthread_attr_t *attributes, void *(*run)(void *), void *arg)
{
    if (module_world.are_threads_failing)
        return EAGAIN;
    must(!thread.is_joinable);
    thread.is_joinable = true;
    thread.run = run;
    thread.arg = arg;
    if (!module_world.is_disk_slow)
        run_thread();
    return 0;
}

FAKE(int, pthread_join, pthread_t id, void **result)
{
    must(thread.is_joinable);
    thread.is_joinable = false;
    if (thread.run != NULL)
        TRACE(TOPIC_DISK, "the control thread waits");
    run_thread();
    return 0;
}

FAKE(int, sqlite_copy_write, const struct sqlite_copy *c, const struct sqlite_copy_row *rows, size_t n, struct err *e)
{
    char revision[LONE_NAME_SIZE];
    char text[512] = "";
    for (size_t i = 0; n <= ROWS_SHOWN && i < n; i++) {
        const struct sqlite_copy_row *row = &rows[i];
        char *end = text + strlen(text);
        if (row->setting != NULL)
            (void)snprintf(end, sizeof(text) - strlen(text), ", a setting");
        else
            (void)snprintf(end, sizeof(text) - strlen(text), ", %s/%s %s", row->service, row->spec->id,
                           instance_state_name(row->state));
    }
    TRACE(TOPIC_DISK, "writes %zu rows as of %" PRIu64 " ms and revision %s%s", n, c->wall_ms - LONE_WALL_MS,
          lone_node_format_revision(node, c->revision, revision), text);
    if (module_world.is_disk_failing)
        return err_set(e, ERR_IO, "the disk is full");
    return 0;
}

FAKE(int, sqlite_copy_read, struct sqlite_copy *c, uint64_t max_age_ms, store_record_fn *each, void *arg, struct err *e)
{
    static const struct spec_limits limits = {0};
    struct store_record r = {.service = "web", .id = "saved", .state = STATE_PASSING};
    TRACE(TOPIC_DISK, "reads %s", c->path);
    if (!module_world.has_snapshot)
        return err_set(e, ERR_IO, "no such file");
    c->wall_ms = LONE_WALL_MS + node->trace.now_ms - (uint64_t)module_world.snapshot_age_ms;
    must(spec_new(&(struct spec_input){.id = r.id, .address = "192.0.2.1", .port = "80"}, &limits, &r.spec, NULL) == 0);
    int rc = each(&r, arg);
    spec_unref(r.spec);
    return rc;
}

/* ── the other modules ── */

FAKE(void, answer_db_set_view, struct answer_db *db, enum answer_db_view view)
{
    static const char *const names[] = {[VIEW_CURRENT] = "current",
                                        [VIEW_BEHIND] = "behind",
                                        [VIEW_STALE] = "stale",
                                        [VIEW_SAVED] = "saved",
                                        [VIEW_NONE] = "none"};
    TRACE(TOPIC_DAEMON, "view %s", names[view]);
}

FAKE(void, publish_nodes, struct publisher *p, const struct node_list *nodes)
{
    TRACE(TOPIC_DAEMON, "publishes the nodes");
}

__typeof__(registry_set_host) __real_registry_set_host;
FAKE(void, registry_set_host, struct registry *r, const char *name, const struct buf *addresses, uint64_t now_ms)
{
    TRACE(TOPIC_DAEMON, "own addresses %.*s", (int)addresses->len, addresses->data);
    __real_registry_set_host(r, name, addresses, now_ms);
}

FAKE(void, alerting_report, struct alerting *a, const struct condition *c)
{
    const char *text = c->reason != NULL ? c->reason : "ok";
    TRACE(TOPIC_ALERT, "%s%s: %s", c->subject, c->is_cluster_wide ? " (cluster-wide)" : "",
          c->is_tentative ? "as before" : text);
}

FAKE(void, alerting_check_certificate, void *arg, const char *subject, const char *file, uint64_t expiry_us)
{
    TRACE(TOPIC_ALERT, "%s expires at %" PRIu64, subject, expiry_us);
}

FAKE(void, digest_write, const struct config *initial, const struct config *current, struct buf *out)
{
}

FAKE(uint64_t, alerting_notifiers_of, const struct alerting *a, const char *name)
{
    return 1;
}

FAKE(void, alerting_load_value, struct alerting *a, const char *key, const void *value, size_t len)
{
    TRACE(TOPIC_KV, "%s=%.*s", key, (int)len, (const char *)value);
}

static void on_emit(void *arg, enum module_event event)
{
    static const char *const names[] = {[MODULE_NODES_CHANGED] = "nodes changed",
                                        [MODULE_SYNCED] = "synced",
                                        [MODULE_SYNC_OVERDUE] = "continues its startup",
                                        [MODULE_SAVE] = "save"};
    TRACE(TOPIC_DAEMON, "%s", names[event]);
}

static void on_shut_down(void *arg, enum stop_reason reason)
{
    must(reason == STOP_SUPERSEDED || reason == STOP_FAILED);
    TRACE(TOPIC_DAEMON, "shuts down");
    module_world.lifecycle.upgrade = UPGRADE_HANDED_OVER; /* This stops the module, as the exit would. */
}

/* ── the daemon ── */

static struct config *parse_config(const char *more)
{
    char text[1024];
    struct config *c;
    struct err e;
    (void)snprintf(text, sizeof(text),
                   "[registry]\nlisten = 10.0.0.1:5380\ninsecure = yes\n[server]\nstate_dir = /state\n"
                   "[store]\ntype = etcd\n[etcd]\nprefix = " SCRIPTED_PREFIX "\nmax_staleness = 3s\n%s\n",
                   more);
    if (config_parse(text, strlen(text), "t.conf", &(struct config_source){.schema = &daemon_schema}, &c, &e) != 0) {
        fprintf(stderr, "%s\n", e.text);
        exit(99);
    }
    return c;
}

int lone_module_start(struct lone_node *n, const char *config, struct err *e)
{
    static struct sockets sockets;
    static struct hostnet_address address = {.ip = {4, {192, 0, 2, 7}}};
    static const struct hostnet hostnet = {.addresses = &address, .n_addresses = 1};
    node = n;
    is_stopped = false;
    first_config = parse_config(config);
    sockets.registry.at[0] = first_config->registry.listen[0];
    const struct cluster_module_deps deps = {.time = &n->time,
                                             .daemon = {.emit = on_emit, .shut_down = on_shut_down},
                                             .lifecycle = &module_world.lifecycle,
                                             .sockets = &sockets,
                                             .hostnet = &hostnet};
    fake_log_listener = trace_log;
    set_clock();
    module = calloc(1, cluster_module.size);
    must(module != NULL);
    int rc = cluster_module_start(module, &deps, &(struct module_settings){.config = first_config}, &outputs, e);
    if (rc == 0)
        n->cluster = module->cluster;
    return rc;
}

void lone_module_connect(void)
{
    const struct cluster_module_late_deps deps = {.core = node->core,
                                                  .registry = node->registry,
                                                  .publisher = node->publisher,
                                                  .answer_db = node->answer_db,
                                                  .alerting = &alerting};
    set_clock();
    cluster_module_connect(module, &deps);
}

void lone_module_stop(void)
{
    if (!is_stopped)
        cluster_module.stop(module);
    is_stopped = true;
    module_world.lifecycle.upgrade = UPGRADE_HANDED_OVER;
}

void lone_module_free(void)
{
    cluster_module.fini(module);
    must(!has_etcd_client && !has_peer_pool && !thread.is_joinable);
    free(module);
    config_free(first_config);
    config_free(reloaded_config);
    reloaded_config = NULL;
    module_world = (struct module_world){0};
}

void lone_module_event(enum module_event event)
{
    if (!module_world.is_disk_slow)
        run_thread();
    set_clock();
    cluster_module.on_event(module, event);
}

void lone_module_on_change(const struct registry_change *change)
{
    cluster_module.on_change(module, change);
}

void lone_module_on_setting(const struct setting_change *setting)
{
    cluster_module.on_setting(module, setting);
}

uint64_t lone_module_next_ms(void)
{
    return cluster_module.next_ms(module);
}

void lone_module_receive(const struct proxy_request *q)
{
    outputs.commands->receive(outputs.commands->arg, q);
}

void lone_module_reload(const char *config)
{
    must(reloaded_config == NULL);
    reloaded_config = parse_config(config);
    cluster_module.reloaded(module, &(struct module_settings){.config = reloaded_config});
}

void lone_module_print_status(void)
{
    const struct command_cluster *commands = outputs.commands;
    struct module_status status = {0};
    struct buf text = {0};
    const void *cursor = NULL;
    const char *own_token = commands->token_of(commands->arg, "a");
    must(own_token == NULL || commands->knows_token(commands->arg, own_token));
    set_clock();
    cluster_module.status(module, &status);
    buf_printf(&text, "%s at %s: %s", outputs.name, outputs.ip, status.not_ready != NULL ? status.not_ready : "ready");
    const bool flags[] = {outputs.role->is_leader, status.is_syncing, status.is_leaving, status.has_stalled};
    const char *const names[] = {"leads", "syncing", "leaving", "stalled"};
    for (size_t i = 0; i < sizeof(flags) / sizeof(flags[0]); i++)
        if (flags[i])
            buf_printf(&text, ", %s", names[i]);
    for (const char *a = outputs.next_node_address(module, &cursor); a != NULL;
         a = outputs.next_node_address(module, &cursor))
        buf_printf(&text, " [%s]", a);
    TRACE(TOPIC_RESULT, "%s", buf_cstr(&text));
    buf_fini(&text);

    /* The status of other modules must remain. */
    status = (struct module_status){.is_syncing = true, .is_leaving = true, .has_stalled = true};
    cluster_module.status(module, &status);
    must(status.is_syncing && status.is_leaving && status.has_stalled);
}

void lone_module_print_metrics(void)
{
    struct buf sections[INFO_SECTIONS] = {0};
    struct buf prometheus = {0};
    cluster_module.collect(module, &(struct metric_sink){.sections = sections});
    cluster_module.collect(module, &(struct metric_sink){.prometheus = &prometheus});
    for (const char *line = buf_cstr(&sections[INFO_CLUSTER]); *line != '\0'; line = strchr(line, '\n') + 1)
        TRACE(TOPIC_RESULT, "%.*s", (int)strcspn(line, "\r\n"), line);
    const char *live = strstr(buf_cstr(&prometheus), "\nrollcall_cluster_nodes ") + 1;
    TRACE(TOPIC_RESULT, "%.*s", (int)strcspn(live, "\n"), live);
    buf_fini(&sections[INFO_CLUSTER]);
    buf_fini(&prometheus);
}
