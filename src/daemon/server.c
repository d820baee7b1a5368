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
#include <unistd.h>

#include "api/http/options.h"
#include "base/io/clock.h"
#include "base/log.h"
#include "base/minmax.h"
#include "base/xalloc.h"
#include "control/core/io/log.h"
#include "control/core/io/probes.h"
#include "model/registry/backlog.h"
#include "model/registry/registry.h"
#include "nameserver/forward/io/module.h"
#include "nameserver/forward/options.h"
#include "nameserver/hostnames/io/cares.h"
#include "nameserver/workers/module.h"
#include "platform/sys/privileges.h"
#include "platform/sys/random.h"
#include "platform/sys/sd_notify.h"

#define HOST_NAME_MAX_LEN 256
#define OVERLOAD_ALERT_MS 30000     /* A shorter overload needs no remedy. */
#define HEADROOM_BYTES    (1 << 20) /* more than a TLS handshake or a transaction of SQLite needs */
#define HEADROOM_EVERY_MS 1000

static const struct cluster_role standalone_role = {.is_joining = false, .is_leader = true};

static unsigned usable_cores(void)
{
    cpu_set_t set;
    if (sched_getaffinity(0, sizeof(set), &set) == 0)
        return (unsigned)CPU_COUNT(&set);
    long n = sysconf(_SC_NPROCESSORS_ONLN);
    return (unsigned)MAX(n, 1);
}

/* ── callbacks of the modules, the core and the event loop ── */

/* While a port is taken, the retry timer of its listener keeps the self-checks running. */
static void retry_taken_ports(struct server *s)
{
    char reason[ERR_TEXT_MAX];
    struct condition c = {.subject = "API port", .severity = SEVERITY_CRITICAL};
    const struct config_listen *taken = sockets_retry(&s->sockets, s->time->mono_ms);
    if (taken != NULL) {
        snprintf(reason, sizeof(reason),
                 "another program has %s; find it with `ss -anpt`, and stop it or change rollcalld's option listen",
                 taken->text);
        c.reason = reason;
    }
    alerting_report(s->alerting, &c);
}

static void check_overload(struct server *s)
{
    static const char reason[] = "clients keep having to wait, so dead instances leave DNS later; give rollcalld and "
                                 "etcd more CPU time or a faster disk, or block any flood of connections";
    bool is_overloaded = registry_overload_ms(s->registry, s->time->now_ms) >= OVERLOAD_ALERT_MS;
    if (is_overloaded && !s->is_overloaded)
        log_event(LOG_LEVEL_WARN, "overloaded", "reason", reason, NULL);
    else if (!is_overloaded && s->is_overloaded)
        log_event(LOG_LEVEL_INFO, "overload_ended", NULL);
    s->is_overloaded = is_overloaded;
    const struct condition c = {
        .subject = "load", .severity = SEVERITY_WARNING, .reason = is_overloaded ? reason : NULL};
    alerting_report(s->alerting, &c);
}

/* Passes an event that a module emits to all running modules. Once the initial state has arrived from etcd, first
 * restores the saved health states and ends the wait for that state. */
static void on_module_event(void *arg, enum module_event event)
{
    struct server *s = arg;
    if (event == MODULE_SELF_CHECK) {
        server_shared_self_check(s);
        crashes_self_check(s);
        file_alert_self_check(s);
        retry_taken_ports(s);
        check_overload(s);
    }

    if (event == MODULE_SYNCED) {
        server_shared_update(s); /* before the modules start to accept requests */
        server_restore_health(s);
        s->tokens.is_outdated = true;
        server_tokens_update(s);
    }
    if (event == MODULE_SYNCED || event == MODULE_SYNC_OVERDUE)
        ev_break(s->loop, EVBREAK_ALL); /* ends the wait in server_join or server_await_registry */

    if (event == MODULE_ADDRESSES_CHANGED || event == MODULE_DEFAULT_ADDRESS_CHANGED || event == MODULE_NODES_CHANGED)
        server_apply_names(s, s->inputs);
    if (event == MODULE_ADDRESSES_CHANGED)
        listen_watch_update(&s->listen_watch);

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

/* Returns the reason why the served data may be out of date, or NULL if the server is ready. */
static const char *not_ready(void *arg)
{
    const struct server *s = arg;
    return modules_status(&s->modules).not_ready;
}

static void each_client(void *arg, access_client_fn *visit, void *visit_arg)
{
    modules_each_client(&((struct server *)arg)->modules, visit, visit_arg);
}

static enum operator_verdict ask_kernel(void *arg, int fd)
{
    const struct server *s = arg;
    return peer_judge(fd, &s->operators);
}

/* An insecure interface admits the whole network, so it would gain nothing by refusing the users of this host. */
static const struct access_tokens *local_rights(void *arg, bool is_http)
{
    const struct inputs *in = ((const struct server *)arg)->inputs;
    bool is_insecure = is_http ? http_config(in->config)->insecure : in->config->registry.insecure;
    return is_insecure ? NULL : in->local;
}

struct daemon_callbacks server_callbacks(struct server *s)
{
    return (struct daemon_callbacks){
        .arg = s,
        .emit = on_module_event,
        .shut_down = on_shut_down,
        .collect = server_collect,
        .not_ready = not_ready,
        .each_client = each_client,
        .operators = {.ask = ask_kernel, .local_rights = local_rights, .arg = s},
    };
}

/* Called by the core to start a health check. */
static void on_probe(void *arg, const struct probe_job *job)
{
    probes_run(((struct server *)arg)->probes, job);
}

/* Called by the core for each registry change, which it passes to the modules. */
static void on_change(void *arg, const struct registry_change *change)
{
    struct server *s = arg;
    crashes_note_change(s, change);
    modules_change(&s->modules, change);
}

/* Called by the core for each changed setting, which it passes to the modules. */
static void on_setting(void *arg, const struct setting_change *change)
{
    struct server *s = arg;
    const struct registry_setting *setting = change->setting;
    if (setting->kind == SETTING_CONFIG)
        s->shared.may_differ = true; /* A reload must not run inside the core. */
    if (setting->kind == SETTING_TOKEN)
        buf_append(&s->tokens.changed, setting->key, strlen(setting->key) + 1);
    modules_setting(&s->modules, change);
}

static void on_history_changed(void *arg)
{
    modules_emit(&((struct server *)arg)->modules, MODULE_HISTORY_CHANGED);
}

/* Returns true if this node's view of etcd has gone stale during the current event loop iteration. */
static bool has_stalled(void *arg)
{
    return modules_status(&((struct server *)arg)->modules).has_stalled;
}

static void on_iteration_begin(void *arg)
{
    struct server *s = arg;
    uint64_t behind_ms = main_loop_behind_ms(s->main_loop);
    if (behind_ms != 0)
        registry_note_busy_loop(s->registry, behind_ms, s->time->now_ms);
    modules_emit(&s->modules, MODULE_BEGIN);
    server_shared_update(s); /* A cluster node has just received its updates, and has published none. */
}

/* Exits if memory is about to run out. Otherwise only the larger allocations of libraries might fail, and the server
 * would stay up without being able to accept an HTTPS client or to write to its store. */
static void check_headroom(struct server *s)
{
    if (s->time->mono_ms < s->headroom_due_ms)
        return;
    s->headroom_due_ms = s->time->mono_ms + HEADROOM_EVERY_MS;
    void *volatile block = xmalloc(HEADROOM_BYTES); /* The compiler must not omit the allocation. */
    free(block);
}

/* Called at the end of each event loop iteration. Runs the core between the modules' phases, advances any reload or
 * upgrade, and lets the modules send their replies. */
static void on_iteration_end(void *arg)
{
    struct server *s = arg;
    check_headroom(s);
    server_reload_advance(s);
    modules_emit(&s->modules, MODULE_BEFORE_CORE);
    core_tick(s->core, s->time);
    if (server_shared_update(s))
        core_tick(s->core, s->time); /* The reply to SHARED APPLY is sent only after its effect is published. */
    server_tokens_update(s);         /* before a reply or a change reaches any client */
    modules_emit(&s->modules, MODULE_AFTER_CORE);
    server_reload_tick(s);
    old_process_tick(s);
    modules_emit(&s->modules, MODULE_FLUSH);
}

/* Returns the earliest time, on the lease clock, at which the core or a module has work. */
static uint64_t on_next_ms(void *arg)
{
    const struct server *s = arg;
    const struct loop_time *t = s->time;
    /* The modules use the monotonic clock; the core and the event loop use the lease clock. */
    uint64_t modules_ms = clock_convert(modules_next_ms(&s->modules), t->mono_ms, t->now_ms);
    return clock_earlier(core_next_ms(s->core), modules_ms);
}

/* Returns true if the core has enough work for this event loop iteration, so that further requests must wait. */
static bool is_full(void *arg)
{
    return core_is_full(((struct server *)arg)->core);
}

static void on_stop_signal(struct ev_loop *loop, struct ev_signal *w, int events)
{
    struct server *s = w->data;
    log_event(LOG_LEVEL_INFO, "stopping", "signal", strsignal(w->signum), NULL);
    s->n_stop_signals++;
    server_shut_down(s, STOP_SIGNAL);
}

static void on_reload_signal(struct ev_loop *loop, struct ev_signal *w, int events)
{
    server_reload(w->data);
}

/* ── startup ── */

/* Returns the number of DNS worker threads: as configured, else one per configured CPU, else one per usable core. */
static unsigned count_workers(const struct config *c)
{
    if (c->server.workers > 0)
        return c->server.workers;
    if (c->server.n_cpus > 0)
        return (unsigned)c->server.n_cpus;
    return usable_cores();
}

/* Sets the server's name: [server] id, or else the host name. */
static void set_id(struct server *s)
{
    char host[HOST_NAME_MAX_LEN] = "";
    const char *id = s->inputs->config->server.id;
    if (id == NULL) {
        if (gethostname(host, sizeof(host) - 1) != 0)
            host[0] = '\0';
        id = host;
    }
    s->id = xstrdup(id);
    s->node.name = s->id; /* A cluster node replaces it with its node name. */
}

/* Returns the revision that the registry continues from, which must not be lower than one that clients have seen. It is
 * the store's revision, or the Unix time in microseconds if a local store has none. In an upgrade, it is at least the
 * old process's revision. */
static uint64_t first_revision(const struct server *s)
{
    uint64_t revision = s->store_vtable->revision(s->store);
    if (revision == 0 && !s->store_vtable->is_shared)
        revision = s->time->wall_us; /* keeps revisions increasing across restarts without a durable store */
    if (s->upgrade_in.fd >= 0)
        revision = MAX(revision, s->upgrade_in.revision);
    return revision;
}

/* Gets a token's quota from the current token set or, if there is none, that of the local users. */
static bool lookup_quota(void *arg, const char *token, struct quota *out)
{
    const struct server *s = arg;
    if (s->tokens.current != NULL)
        return access_quota(s->tokens.current, token, out);
    if (strcmp(token, ACTOR_ANONYMOUS) != 0 || !access_quota(s->inputs->local, token, out))
        return false;
    out->is_for_local_users = true;
    return true;
}

static bool may_write(void *arg, const struct registrant *registrant, const char *service)
{
    const struct server *s = arg;
    return access_may_still_write(s->tokens.current, registrant, service);
}

/* Creates the components that do no I/O. */
static void make_core_parts(struct server *s, uint64_t revision)
{
    const struct config *c = s->inputs->config;
    uint64_t now_ms = s->time->now_ms;
    struct registry_options options;
    server_registry_options(s, c, &options);
    s->answer_db = answer_db_new(s->n_workers + 1, random_u64()); /* The last reader is the control thread. */
    s->registry = registry_new(&options, &c->dns.policy, revision, random_u64(), now_ms);
    registry_set_quotas(s->registry, lookup_quota, s);
    registry_set_rights(s->registry, may_write, s);
    registry_set_host(s->registry, s->id, NULL, now_ms);
    s->publisher = publisher_new(s->answer_db, s->registry);
    s->health = health_new(s->limits.max_probes, random_u64(), now_ms);
    s->host_instances = host_instances_new(s->host_cache, s->publisher, s->registry, random_u64());
    s->changelog = changelog_new(c->registry.history, revision);
}

/* The network of a rootless container is a program, which completes a connection for each SYN. */
static bool may_send_syns(void)
{
    if (!privileges_are_rootless())
        return true;
    log_event(LOG_LEVEL_INFO, "ports_untried", "reason", "the server runs in a rootless container", "impact",
              "an instance without a check or a client stays in DNS when it dies", NULL);
    return false;
}

/* Creates the core and its components on the open store. The registry keeps its ID in an upgrade, and otherwise gets a
 * random one. */
static void make_core(struct server *s)
{
    if (s->upgrade_in.fd >= 0)
        s->registry_id = s->upgrade_in.registry_id;
    else
        s->registry_id = random_u64();

    uint64_t revision = first_revision(s);
    make_core_parts(s, revision);

    struct core_deps deps = {
        .registry = s->registry,
        .publisher = s->publisher,
        .health = s->health,
        .host_instances = s->host_instances,
        .changelog = s->changelog,
        .store_vtable = s->store_vtable,
        .store = s->store,
        .first_revision = revision,
        .seed = random_u64(),
        .sends_syns = may_send_syns(),
    };
    struct core_callbacks callbacks = {.arg = s,
                                       .probe = on_probe,
                                       .changed = on_history_changed,
                                       .log = core_log_change,
                                       .change = on_change,
                                       .setting = on_setting,
                                       .is_stalled = s->store_vtable->is_shared ? has_stalled : NULL};
    s->core = core_new(&deps, &callbacks);
}

int server_start_workers(struct server *s, struct err *e)
{
    int rc = sockets_fill(&s->sockets, e);
    if (rc != 0)
        return rc;
    s->at_workers = s->inputs;
    return modules_start(s, MODULE_STAGE_DNS, e);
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

/* Installs the server's signal handlers, ignores SIGPIPE, and unblocks the signals that were deferred during
 * startup. */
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
    if (s->loop == NULL)
        return ERR_NOMEM;
    s->main_loop = main_loop_new(s->loop, &callbacks);
    s->time = main_loop_time(s->main_loop);
    return 0;
}

static int make_resolver(struct server *s)
{
    s->host_cache = host_cache_new(random_u64(), clock_mono_ms());
    return resolver_new(s->loop, s->host_cache, &s->resolver);
}

/* Without TLS, the other nodes would send this node's token to the program that has its port. */
static int check_node_port(const struct server *s, struct err *e)
{
    const struct config *c = s->inputs->config;
    const struct socket_list *list = &s->sockets.registry;
    bool has_tls = c->registry.tls_cert != NULL && c->registry.tls_mode != CONFIG_TLS_ALLOW;
    if (!s->store_vtable->is_shared || has_tls)
        return 0;
    for (size_t i = 0; i < list->n; i++)
        if (list->is_taken[i] && !config_listen_is_local(&list->at[i]))
            return err_set(e, ERR_IO, "cannot join without TLS while another program has %s", list->at[i].text);
    return 0;
}

/* Does what may need root, and then drops the privileges. */
static int start_privileged(struct server *s, bool replaces, struct err *e)
{
    server_fit_limits(s, s->inputs->config);
    int rc = server_open_sockets(s, replaces, e);
    if (rc != 0)
        return rc;
    server_store_select(s);
    rc = check_node_port(s, e);
    if (rc != 0)
        return rc;
    return server_confine(s, e);
}

/* Opens the local store, or starts the cluster module, which provides a shared one. */
static int start_store(struct server *s, struct err *e)
{
    int rc = server_store_open(s, e);
    if (rc != 0)
        return rc;
    rc = modules_start(s, MODULE_STAGE_STORE, e);
    if (rc != 0)
        return rc;
    listen_watch_init(&s->listen_watch, &s->sockets); /* after the hostnet module, so that no change is missed */
    if (s->store_vtable->is_shared)
        s->store = s->node.store;
    return 0;
}

/* Creates the core with an empty registry, starts the modules that must see all its changes, and configures them. */
static int start_core(struct server *s, struct err *e)
{
    make_core(s);
    crashes_start(s);
    int rc = modules_start(s, MODULE_STAGE_CORE, e);
    if (rc != 0)
        return rc;
    server_connect_cluster(s);
    return server_apply(s, s->inputs, e);
}

/* Fills the registry from the store and the service files. The contents of etcd arrive later, in server_join. Until
 * then, DNS queries get SERVFAIL and the saved health states are not restored. */
static int restore_registry(struct server *s, struct err *e)
{
    int rc = server_store_load(s, e);
    if (rc != 0)
        return rc;
    server_tokens_start(s);
    rc = modules_start(s, MODULE_STAGE_RESTORED, e);
    if (rc != 0)
        return rc;
    file_alert_start(s);
    server_shared_update(s);
    if (modules_status(&s->modules).is_syncing)
        answer_db_set_view(s->answer_db, VIEW_NONE); /* SERVFAIL, because clients would cache a premature NXDOMAIN */
    else
        server_restore_health(s);
    modules_emit(&s->modules, MODULE_RESTORED);
    return 0;
}

/* Starts everything but the workers. */
static int start_components(struct server *s, struct err *e)
{
    modules_init(&s->modules, s->inputs->config);
    set_id(s);
    int rc = make_loop(s);
    if (rc == 0)
        rc = make_resolver(s);
    if (rc == 0)
        rc = start_store(s, e);
    if (rc == 0)
        rc = start_core(s, e);
    if (rc == 0)
        rc = restore_registry(s, e);
    return rc;
}

/* Publishes the first snapshot, installs the signal handlers, restores the resolver cache and starts the workers. In an
 * upgrade, it pauses the server instead of the last two steps, which server_take_over performs. */
static int start_serving(struct server *s, bool replaces, struct err *e)
{
    core_tick(s->core, s->time); /* publish a snapshot before the first query arrives */
    watch_signals(s);
    if (replaces) {
        /* Accept no writes while the old process still serves DNS, because its responses would not reflect them. */
        server_pause(s, true);
        return 0;
    }
    server_hosts_restore(s);
    return server_start_workers(s, e);
}

int server_start(struct server *s, const struct config_source *src, struct inputs *in, struct shared_text *copy,
                 bool replaces, struct err *e)
{
    *s = (struct server){
        .lifecycle.upgrade = replaces ? UPGRADE_TAKING_OVER : UPGRADE_NONE,
        .source = *src,
        .inputs = in,
        .initial = in,
        .n_workers = count_workers(in->config),
        .upgrade_in.fd = -1,
        .reload_client = -1,
        .operators = {.group = PEER_NO_GROUP, .each_client = each_client, .arg = s},
        .node.role = &standalone_role,
        .started_ms = clock_mono_ms(),
    };
    list_init(&s->saved_health);
    server_shared_init(s, copy);

    e->text[0] = '\0';
    int rc = start_privileged(s, replaces, e);
    if (rc == 0)
        rc = start_components(s, e);
    if (rc == 0)
        rc = start_serving(s, replaces, e);
    if (rc != 0 && e->text[0] == '\0')
        err_set_code(e, rc);
    return rc;
}

bool server_join(struct server *s)
{
    if (modules_status(&s->modules).is_syncing) {
        if (s->lifecycle.upgrade == UPGRADE_TAKING_OVER) /* The forward module starts later, with the workers. */
            forwarding_configure_resolver(s->resolver, s->inputs->config, &s->sockets, &s->network->current);
        main_loop_begin(s->main_loop);
        while (modules_status(&s->modules).is_syncing && s->lifecycle.stop == STOP_NONE)
            ev_run(s->loop, 0);
    }
    return s->lifecycle.stop == STOP_NONE;
}

bool server_await_registry(struct server *s)
{
    if (s->node.role->is_joining) {
        sd_notify_send("READY=1");
        main_loop_begin(s->main_loop);
    }
    while (s->node.role->is_joining && s->lifecycle.stop == STOP_NONE)
        ev_run(s->loop, 0);
    if (s->lifecycle.stop != STOP_NONE)
        return false;

    /* The resolver cache restores only host names that are in use, and a node has just learned which those are. */
    if (s->local_node != NULL && !s->lifecycle.replaces_loaded)
        server_hosts_restore(s);
    return true;
}

/* Writes the listening addresses and the PID as JSON to the --ready-fd descriptor, and closes it. */
static void write_ready_fd(const struct server *s, int fd)
{
    struct buf text = {0};
    struct json j = json_begin(&text, false);
    json_open(&j, NULL, '{');
    sockets_json(&j, "dns", s->sockets.dns, s->sockets.n_dns);
    sockets_json(&j, "registry", s->sockets.registry.at, s->sockets.registry.n);
    sockets_json(&j, "http", s->sockets.http.at, s->sockets.http.n);
    sockets_json(&j, "https", s->sockets.http_tls.at, s->sockets.http_tls.n);
    json_uint(&j, "pid", (uint64_t)getpid());
    json_close(&j, '}');
    buf_putc(&text, '\n');
    if (write(fd, text.data, text.len) != (ssize_t)text.len)
        log_event(LOG_LEVEL_WARN, "ready_fd_failed", "reason", strerror(errno), NULL);
    buf_fini(&text);
    close(fd);
}

/* Port 53 is the only one that resolv.conf can name, and a host that names it needs other names too. */
static void warn_if_trial_does_not_forward(const struct server *s)
{
    if (!s->source.is_dev || forward_config(s->inputs->config)->n_upstreams > 0)
        return;

    for (size_t i = 0; i < s->sockets.n_dns; i++) {
        if (s->sockets.dns[i].port == 53) {
            log_event(LOG_LEVEL_WARN, "not_forwarding", "impact",
                      "--dev does not forward, so other names fail if resolv.conf lists only this server", "fix",
                      "add -o forward.upstreams=ADDRESS, with the address of your network's name server", NULL);
            return;
        }
    }
}

void server_report_ready(const struct server *s, int fd)
{
    struct buf dns = {0}, registry = {0}, http = {0};
    warn_if_trial_does_not_forward(s);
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

/* Keeps the server running until the forwarded queries have their responses. A second signal ends the wait. */
static void finish_queries(struct server *s)
{
    uint64_t deadline_ms = clock_mono_ms() + forward_config(s->inputs->config)->timeout_ms;
    nameserver_drain(s->nameserver, s->sockets.is_dns_from_systemd ? DRAIN_TO_QUEUE : DRAIN_TO_CLOSE);
    while (nameserver_stage(s->nameserver) != WORKER_DONE && clock_mono_ms() < deadline_ms && s->n_stop_signals == 1)
        ev_run(s->loop, EVRUN_ONCE);
}

void server_run(struct server *s)
{
    crashes_serve(s);
    main_loop_begin(s->main_loop);
    if (s->lifecycle.stop == STOP_NONE)
        ev_run(s->loop, 0);
    if (s->lifecycle.stop == STOP_SIGNAL)
        finish_queries(s);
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
    server_reload_stop(s);
    crashes_stop(s);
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
    access_tokens_free(s->tokens.current);
    buf_fini(&s->tokens.changed);
    server_store_free(s);
    server_shared_fini(s);

    if (s->at_workers != s->inputs && s->at_workers != s->initial)
        inputs_free(s->at_workers);
    if (s->initial != s->inputs)
        inputs_free(s->initial);
    inputs_free(s->inputs);
}
