/* Starts, runs and stops the server.
 *
 * The caller has already read the configuration. The server first does what needs root (sockets, the descriptor limit,
 * TLS keys), then drops its privileges and enters the sandbox, and only then reads from the network. */
#include "config.h" /* _GNU_SOURCE */

#include "daemon/server.h"

#include <errno.h>
#include <sched.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <unistd.h>

#include "base/io/clock.h"
#include "base/log.h"
#include "core/io/log.h"
#include "core/io/probes.h"
#include "forward/io/module.h"
#include "health/options.h"
#include "http/options.h"
#include "resolver/io/cares.h"
#include "net/admission.h"
#include "sys/privileges.h"
#include "sys/random.h"
#include "sys/sd_notify.h"

#define FDS_PER_PROBE     2     /* descriptors per probe: a script's pipe and pidfd, or sockets for two addresses */
#define IDLE_PROBES_MAX   16384 /* maximum number of connections kept open between probes */
#define RESERVED_FDS      512   /* descriptors reserved for uses other than connections and probes */
#define HOST_NAME_MAX_LEN 256

static const struct cluster_role standalone_role = {.is_joining = false, .is_leader = true};

static unsigned usable_cores(void)
{
    cpu_set_t set;
    int n = sched_getaffinity(0, sizeof(set), &set) == 0 ? CPU_COUNT(&set) : (int)sysconf(_SC_NPROCESSORS_ONLN);
    return n > 0 ? (unsigned)n : 1;
}

/* ── callbacks of the modules, the core and the event loop ── */

static void on_module_event(void *arg, enum module_event event)
{
    struct server *s = arg;
    if (event == MODULE_SYNCED) {
        server_restore_health(s);
        ev_break(s->loop, EVBREAK_ALL); /* ends the wait in server_join */
    }
    modules_emit(&s->modules, event);
}

void server_shut_down(struct server *s, enum stop_reason reason)
{
    s->lifecycle.stop = reason;
    ev_break(s->loop, EVBREAK_ALL);
}

static void on_shut_down(void *arg, enum stop_reason reason)
{
    server_shut_down(arg, reason);
}

static const char *not_ready(void *arg)
{
    const struct server *s = arg;
    return modules_status(&s->modules).not_ready;
}

struct daemon_callbacks server_callbacks(struct server *s)
{
    return (struct daemon_callbacks){
        .arg = s,
        .emit = on_module_event,
        .shut_down = on_shut_down,
        .collect = server_collect,
        .not_ready = not_ready,
    };
}

static void on_probe(void *arg, const struct probe_job *job)
{
    probes_run(((struct server *)arg)->probes, job);
}

static void on_change(void *arg, const struct effect *change)
{
    modules_change(&((struct server *)arg)->modules, change);
}

static void on_setting(void *arg, const struct registry_setting *setting)
{
    modules_setting(&((struct server *)arg)->modules, setting);
}

static void on_history_changed(void *arg)
{
    modules_emit(&((struct server *)arg)->modules, MODULE_HISTORY_CHANGED);
}

static bool has_stalled(void *arg)
{
    return modules_status(&((struct server *)arg)->modules).has_stalled;
}

static void on_iteration_begin(void *arg)
{
    modules_emit(&((struct server *)arg)->modules, MODULE_BEGIN);
}

static void on_iteration_end(void *arg)
{
    struct server *s = arg;
    modules_emit(&s->modules, MODULE_BEFORE_CORE);
    core_tick(s->core, s->time);
    modules_emit(&s->modules, MODULE_AFTER_CORE);
    server_reload_tick(s);
    old_process_tick(s);
    modules_emit(&s->modules, MODULE_FLUSH);
}

static uint64_t on_next_ms(void *arg)
{
    const struct server *s = arg;
    const struct loop_time *t = s->time;
    return clock_earlier(core_next_ms(s->core), clock_convert(modules_next_ms(&s->modules), t->mono_ms, t->now_ms));
}

static bool is_full(void *arg)
{
    return core_is_full(((struct server *)arg)->core);
}

static void on_stop_signal(struct ev_loop *loop, struct ev_signal *w, int events)
{
    struct server *s = w->data;
    log_event(LOG_LEVEL_INFO, "stopping", "signal", strsignal(w->signum), NULL);
    server_shut_down(s, STOP_SIGNAL);
}

static void on_reload_signal(struct ev_loop *loop, struct ev_signal *w, int events)
{
    struct err e;
    server_reload(w->data, &e);
}

/* ── startup ── */

/* Limits each kind of connection to about `share` descriptors. Returns the number that they need together. */
static uint64_t set_limits(struct server *s, const struct config *c, uint64_t share)
{
    s->limits.registry_clients = (uint32_t)MIN(c->registry.clients, share);
    s->limits.http_clients = (uint32_t)MIN(http_config(c)->clients, share);
    s->limits.tcp_clients = (uint32_t)MIN(c->dns.tcp_clients, share / s->n_workers + 1);
    s->limits.max_probes = (uint32_t)MIN(health_config(c)->max_probes, share / FDS_PER_PROBE + 1);
    uint64_t clients = s->limits.registry_clients + s->limits.http_clients;
    return clients + ADMISSION_RESERVE(clients) + (uint64_t)s->n_workers * s->limits.tcp_clients +
           FDS_PER_PROBE * (uint64_t)s->limits.max_probes;
}

/* Eviction protects clients only if each listener reaches its own limit before the process runs out of descriptors. */
void server_fit_limits(struct server *s, const struct config *c)
{
    uint64_t wanted = set_limits(s, c, UINT32_MAX), used = wanted;
    uint64_t required = RESERVED_FDS + wanted + IDLE_PROBES_MAX, limit = privileges_raise_files(required);
    uint64_t available = limit - MIN(RESERVED_FDS, limit / 4), idle_min = MIN(IDLE_PROBES_MAX, limit / 8);
    for (uint64_t share = available; share > 0 && used + idle_min > available; share -= share / 256 + 1)
        used = set_limits(s, c, share);
    if (s->probes == NULL) /* The first call, as root. The prober keeps this value. */
        s->max_idle_probe_connections = MIN(IDLE_PROBES_MAX, available - MIN(used, available));
    else if (used < wanted)
        log_event(LOG_LEVEL_WARN, "file_limit_low", "limit", LOG_NUM(limit), "required", LOG_NUM(required),
                  "registry_clients", LOG_NUM(s->limits.registry_clients), "http_clients",
                  LOG_NUM(s->limits.http_clients), "tcp_clients", LOG_NUM(s->limits.tcp_clients), "max_probes",
                  LOG_NUM(s->limits.max_probes), "reason",
                  "connection limits were reduced to fit the open file limit; raise LimitNOFILE or ulimit -n", NULL);
}

static void size_resources(struct server *s)
{
    const struct config *c = s->inputs->config;
    unsigned n_cpus = c->server.n_cpus > 0 ? (unsigned)c->server.n_cpus : usable_cores();
    s->n_workers = c->server.workers > 0 ? c->server.workers : n_cpus;
    server_fit_limits(s, c);
}

static int set_id(struct server *s)
{
    char host[HOST_NAME_MAX_LEN] = "";
    const char *id = s->inputs->config->server.id;
    if (id == NULL && gethostname(host, sizeof(host) - 1) == 0)
        id = host;
    s->node.name = s->id = strdup(id != NULL ? id : "");
    return s->id != NULL ? 0 : ERR_NOMEM;
}

/* Creates the components that do no I/O, and the core that connects them. */
static int make_core(struct server *s)
{
    const struct config *c = s->inputs->config;
    uint64_t now_ms = s->time->now_ms, revision = s->store_vtable->revision(s->store);
    s->registry_id = random_u64();
    struct registry_options options;
    server_registry_options(s, c, &options);
    if (revision == 0 && !s->store_vtable->is_shared)
        revision = s->time->wall_us; /* keeps revisions increasing across restarts without a durable store */
    if (s->upgrade_in.fd >= 0) {
        s->registry_id = s->upgrade_in.registry_id;
        revision = revision > s->upgrade_in.revision ? revision : s->upgrade_in.revision;
    }
    if (answer_db_new(s->n_workers + 1, random_u64(), &s->answer_db) != 0 ||
        registry_new(&options, &c->dns.policy, revision, random_u64(), now_ms, &s->registry) != 0 ||
        publisher_new(s->answer_db, s->registry, &s->publisher) != 0 ||
        health_new(s->limits.max_probes, random_u64(), now_ms, &s->health) != 0 ||
        host_instances_new(s->host_cache, &s->host_instances) != 0 ||
        changelog_new(c->registry.history, revision, &s->changelog) != 0)
        return ERR_NOMEM;
    struct core_deps deps = {
        .registry = s->registry,
        .publisher = s->publisher,
        .health = s->health,
        .host_instances = s->host_instances,
        .changelog = s->changelog,
        .store_vtable = s->store_vtable,
        .store = s->store,
        .first_revision = revision,
    };
    struct core_callbacks callbacks = {.arg = s,
                                       .probe = on_probe,
                                       .changed = on_history_changed,
                                       .log = core_log_change,
                                       .change = on_change,
                                       .setting = on_setting,
                                       .is_stalled = s->store_vtable->is_shared ? has_stalled : NULL};
    return core_new(&deps, &callbacks, &s->core);
}

int server_start_workers(struct server *s, struct err *e)
{
    int rc = sockets_fill(&s->sockets, e);
    return rc == 0 ? modules_start(s, MODULE_STAGE_DNS, e) : rc;
}

/* Log rotation scripts often send SIGUSR1, whose default action would terminate the server. */
static void on_unused_signal(struct ev_loop *loop, struct ev_signal *w, int events)
{
    log_event(LOG_LEVEL_WARN, "signal_ignored", "signal", strsignal(w->signum), "remedy", "send SIGHUP to reload",
              NULL);
}

static void watch_signal(struct server *s, struct ev_signal *w, int signo,
                         void (*callback)(struct ev_loop *, struct ev_signal *, int))
{
    ev_signal_init(w, callback, signo);
    w->data = s;
    ev_signal_start(s->loop, w);
}

void server_defer_signals(int how)
{
    sigset_t set;
    sigemptyset(&set);
    sigaddset(&set, SIGHUP);
    sigaddset(&set, SIGUSR1);
    sigaddset(&set, SIGUSR2);
    pthread_sigmask(how, &set, NULL);
}

static void watch_signals(struct server *s)
{
    signal(SIGPIPE, SIG_IGN);
    watch_signal(s, &s->on_term, SIGTERM, on_stop_signal);
    watch_signal(s, &s->on_int, SIGINT, on_stop_signal);
    watch_signal(s, &s->on_hup, SIGHUP, on_reload_signal);
    watch_signal(s, &s->on_usr1, SIGUSR1, on_unused_signal);
    watch_signal(s, &s->on_usr2, SIGUSR2, on_unused_signal);
    server_defer_signals(SIG_UNBLOCK);
}

static int make_loop(struct server *s)
{
    struct main_loop_callbacks callbacks = {
        .arg = s, .begin = on_iteration_begin, .end = on_iteration_end, .next_ms = on_next_ms, .is_full = is_full};
    s->loop = ev_loop_new(EVBACKEND_EPOLL | EVFLAG_NOENV);
    if (s->loop == NULL || main_loop_new(s->loop, &callbacks, &s->main_loop) != 0 ||
        host_cache_new(random_u64(), clock_mono_ms(), &s->host_cache) != 0 ||
        resolver_new(s->loop, s->host_cache, &s->resolver) != 0)
        return ERR_NOMEM;
    s->time = main_loop_time(s->main_loop);
    return 0;
}

/* Starts everything but the workers. */
static int start_components(struct server *s, struct err *e)
{
    int rc = make_loop(s);
    if (rc == 0)
        rc = set_id(s);
    if (rc == 0)
        rc = server_store_open(s, e);
    if (rc == 0)
        rc = modules_start(s, MODULE_STAGE_STORE, e);
    if (rc == 0 && s->node.store != NULL)
        s->store = s->node.store;
    if (rc == 0)
        rc = make_core(s);
    if (rc == 0)
        rc = modules_start(s, MODULE_STAGE_CORE, e);
    if (rc == 0)
        server_connect_cluster(s);
    if (rc == 0)
        rc = server_apply(s, s->inputs, e);
    if (rc == 0)
        rc = server_store_load(s, e);
    if (rc == 0)
        rc = modules_start(s, MODULE_STAGE_RESTORED, e);
    if (rc != 0)
        return rc;
    if (modules_status(&s->modules).is_syncing)
        answer_db_set_view(s->answer_db, VIEW_NONE); /* SERVFAIL, because clients would cache a premature NXDOMAIN */
    else
        server_restore_health(s);
    modules_emit(&s->modules, MODULE_RESTORED);
    return 0;
}

int server_start(struct server *s, const struct config_source *src, struct inputs *in, bool replaces, struct err *e)
{
    memset(s, 0, sizeof(*s));
    s->lifecycle.upgrade = replaces ? UPGRADE_TAKING_OVER : UPGRADE_NONE;
    s->node.role = &standalone_role;
    s->upgrade_in.fd = s->reload_client = -1;
    list_init(&s->saved_health);
    e->text[0] = '\0';
    s->source = *src;
    s->inputs = s->initial = in;
    s->started_ms = clock_mono_ms();
    size_resources(s);
    int rc = server_open_sockets(s, replaces, e);
    if (rc == 0)
        rc = modules_init(&s->modules, in->config);
    if (rc == 0)
        rc = server_store_select(s);
    if (rc == 0)
        rc = server_confine(s, e);
    if (rc == 0)
        rc = start_components(s, e);
    if (rc == 0) {
        core_tick(s->core, s->time); /* publish a snapshot before the first query arrives */
        watch_signals(s);
    }
    if (rc == 0 && !replaces)
        server_hosts_restore(s);
    if (rc == 0 && replaces)
        /* Accept no writes while the old process still serves DNS, because its responses would not reflect them. */
        server_pause(s, true);
    else if (rc == 0)
        rc = server_start_workers(s, e);
    if (rc != 0 && e->text[0] == '\0')
        err_set(e, rc, "%s", err_string(rc));
    return rc;
}

bool server_join(struct server *s)
{
    if (modules_status(&s->modules).is_syncing) {
        if (s->lifecycle.upgrade == UPGRADE_TAKING_OVER)
            forwarding_configure_resolver(s->resolver, s->inputs->config, &s->sockets);
        main_loop_begin(s->main_loop);
        while (modules_status(&s->modules).is_syncing && s->lifecycle.stop == STOP_NONE)
            ev_run(s->loop, 0);
        if (s->lifecycle.upgrade == UPGRADE_NONE && s->local_node != NULL)
            server_hosts_restore(s);
    }
    return s->lifecycle.stop == STOP_NONE;
}

/* Writes the listening addresses and the PID as JSON to the --ready-fd descriptor, and closes it. */
static void write_ready_fd(const struct server *s, int fd)
{
    struct buf text;
    buf_init(&text, 0);
    struct json j = json_begin(&text, false);
    json_open(&j, NULL, '{');
    sockets_json(&j, "dns", s->sockets.dns, s->sockets.n_dns);
    sockets_json(&j, "registry", s->sockets.registry.at, s->sockets.registry.n);
    sockets_json(&j, "http", s->sockets.http.at, s->sockets.http.n);
    sockets_json(&j, "https", s->sockets.http_tls.at, s->sockets.http_tls.n);
    json_uint(&j, "pid", (uint64_t)getpid());
    json_close(&j, '}');
    buf_putc(&text, '\n');
    if (text.failed || write(fd, text.data, text.len) != (ssize_t)text.len)
        log_event(LOG_LEVEL_WARN, "ready_fd_failed", "reason", strerror(errno), NULL);
    buf_fini(&text);
    close(fd);
}

void server_report_ready(const struct server *s, int fd)
{
    struct buf dns, registry, http;
    buf_init(&dns, 0);
    buf_init(&registry, 0);
    buf_init(&http, 0);
    sockets_text(s->sockets.dns, s->sockets.n_dns, &dns);
    sockets_text(s->sockets.registry.at, s->sockets.registry.n, &registry);
    sockets_text(s->sockets.http.at, s->sockets.http.n, &http);
    log_event(LOG_LEVEL_INFO, "ready", "version", PACKAGE_VERSION, "dns", buf_cstr(&dns), "registry",
              buf_cstr(&registry), "http", buf_cstr(&http), "workers", LOG_NUM(s->n_workers), "store",
              s->store_vtable->name, "pid", LOG_NUM(s->main_pid), NULL);
    sd_notify_send("READY=1\nSTATUS=");
    if (fd >= 0)
        write_ready_fd(s, fd);
    buf_fini(&dns);
    buf_fini(&registry);
    buf_fini(&http);
}

void server_run(struct server *s)
{
    main_loop_begin(s->main_loop);
    ev_run(s->loop, 0);
    on_iteration_end(s); /* Finish the interrupted iteration, so that pending replies are sent. */
    if (s->lifecycle.stop != STOP_REPLACED)
        sd_notify_send("STOPPING=1");
}

/* ── shutdown ── */

void server_leave(struct server *s)
{
    if (s->lifecycle.stop == STOP_SUPERSEDED || s->lifecycle.stop == STOP_REPLACED)
        return;
    modules_emit(&s->modules, MODULE_LEAVE);
    if (modules_status(&s->modules).is_leaving)
        ev_run(s->loop, 0); /* a second signal also ends this wait */
}

/* Ignores signals during shutdown, so that a repeated signal cannot cause an unclean exit. */
static void ignore_signals(void)
{
    signal(SIGTERM, SIG_IGN);
    signal(SIGINT, SIG_IGN);
    signal(SIGHUP, SIG_IGN);
    signal(SIGUSR1, SIG_IGN);
    signal(SIGUSR2, SIG_IGN);
}

void server_stop(struct server *s)
{
    ignore_signals();
    old_process_stop(s);
    modules_stop(&s->modules);
    resolver_free(s->resolver);
    sockets_close(&s->sockets); /* Closing the store may block on disk, so first let new clients fail over. */
    server_store_close(s);
}

void server_free(struct server *s)
{
    core_free(s->core);
    changelog_free(s->changelog);
    health_free(s->health);
    host_instances_free(s->host_instances);
    publisher_free(s->publisher);
    registry_free(s->registry);
    modules_free(&s->modules);
    host_cache_free(s->host_cache); /* must come after its subscribers have been freed */
    answer_db_free(s->answer_db);
    main_loop_free(s->main_loop);
    if (s->loop != NULL)
        ev_loop_destroy(s->loop);
    free(s->id);
    server_store_free(s);
    if (s->initial != s->inputs)
        inputs_free(s->initial);
    inputs_free(s->inputs);
}
