/* Start, run and end of the server.
 *
 * The order of the start: what can fail because of the user's files comes first (the caller has read them), then what
 * needs root (sockets, the limit of files), then root is dropped for good and the sandbox closed, and only then is
 * anything from the network looked at. The end is the start backwards: the workers first, because they read what the
 * control thread owns. */
#include "config.h" /* _GNU_SOURCE */

#include "daemon/server.h"

#include <errno.h>
#include <sched.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/io/clock.h"
#include "base/log.h"
#include "core/io/log.h"
#include "etcd/io/client.h"
#include "etcd/io/open.h"
#include "etcd/options.h"
#include "health/options.h"
#include "http/options.h"
#include "sys/privileges.h"
#include "sys/random.h"
#include "sys/sd_notify.h"

#define PROBE_FILES       2     /* of one probe: a script's pipe and process, or a second address that is tried */
#define KEPT_PROBES_MAX   16384 /* connections kept between probes */
#define BEHIND_WARN_MS    1000
#define FILES_BESIDE      512 /* descriptors beside connections and probes */
#define HOST_NAME_MAX_LEN 256

static unsigned usable_cores(void)
{
    cpu_set_t set;
    int n = sched_getaffinity(0, sizeof(set), &set) == 0 ? CPU_COUNT(&set) : (int)sysconf(_SC_NPROCESSORS_ONLN);
    return n > 0 ? (unsigned)n : 1;
}

/* ── hooks of the core and the loop ── */

static void on_change(void *arg, const struct effect *change)
{
    struct server *s = arg;
    notices_change(s->notifying.notices, change, turn_time(s->turn)->wall_us);
    if (s->httpd != NULL)
        httpd_change(s->httpd, change);
    imports_change(s->imports, change);
    exports_change(s->exports, change);
    regions_change(s, change);
}

static void on_changed(void *arg)
{
    control_changed(((struct server *)arg)->control);
}

/* A worker that stands still keeps new answers back, and the replies to writes with them. One line when it lasts, one
 * when it is over. */
static void tell_of_behind(struct server *s)
{
    uint64_t since_ms = publish_behind_since_ms(s->publisher), now_ms = turn_time(s->turn)->mono_ms;
    if (since_ms != 0 && s->behind_told_ms == 0 && now_ms - since_ms >= BEHIND_WARN_MS) {
        s->behind_told_ms = since_ms;
        log_event(LOG_LEVEL_WARN, "answers_behind", "retired_bytes", LOG_NUM(answers_retired(s->answers)), "why",
                  "a worker thread stands still and may hold old answers; changes and replies to writes wait for it",
                  NULL);
    } else if (since_ms == 0 && s->behind_told_ms != 0) {
        log_event(LOG_LEVEL_INFO, "answers_current", "behind_ms", LOG_NUM(now_ms - s->behind_told_ms), NULL);
        s->behind_told_ms = 0;
    }
}

static void on_turn_end(void *arg)
{
    struct server *s = arg;
    imports_turn(s->imports, !successor_has_registry(s));
    core_turn(s->core, turn_time(s->turn));
    notifying_turn(s);
    successor_turn(s);
    exports_turn(s->exports, s->predecessor.fd < 0 && !successor_has_registry(s));
    if (s->node != NULL)
        node_flush(s->node);
    tell_of_behind(s);
    for (unsigned i = 0; s->workers != NULL && i < s->n_workers; i++)
        if (answers_take_news(s->answers, i))
            worker_wake(s->workers[i]);
    control_flush(s->control);
    if (s->httpd != NULL)
        httpd_flush(s->httpd);
}

static uint64_t on_next_ms(void *arg)
{
    const struct server *s = arg;
    const struct loop_time *t = turn_time(s->turn);
    bool has_node = s->node != NULL && !successor_has_registry(s);
    uint64_t next_ms = core_next_ms(s->core), http_ms = s->httpd != NULL ? httpd_next_ms(s->httpd) : UINT64_MAX;
    const uint64_t others_ms[] = {
        has_node ? node_next_ms(s->node) : UINT64_MAX,
        imports_next_ms(s->imports),
        exports_next_ms(s->exports),
        notifying_next_ms(s),
    };
    next_ms = http_ms < next_ms ? http_ms : next_ms;
    for (size_t i = 0; i < sizeof(others_ms) / sizeof(others_ms[0]); i++) {
        if (others_ms[i] != UINT64_MAX) { /* from their clock to that of the leases */
            uint64_t at_ms = t->now_ms + (others_ms[i] > t->mono_ms ? others_ms[i] - t->mono_ms : 0);
            next_ms = at_ms < next_ms ? at_ms : next_ms;
        }
    }
    return next_ms;
}

static void on_stop_signal(struct ev_loop *loop, struct ev_signal *w, int events)
{
    struct server *s = w->data;
    log_event(LOG_LEVEL_INFO, "stopping", "signal", strsignal(w->signum), NULL);
    s->end = SERVER_IS_TOLD;
    ev_break(loop, EVBREAK_ALL);
}

static void on_reload_signal(struct ev_loop *loop, struct ev_signal *w, int events)
{
    server_reload(w->data);
}

/* ── start ── */

/* How many workers are wanted, and room for their descriptors. */
static void size_up(struct server *s)
{
    const struct config *c = s->inputs->config;
    unsigned places = c->server.n_cpus > 0 ? (unsigned)c->server.n_cpus : usable_cores();
    s->n_workers = c->server.workers > 0 ? c->server.workers : places;
    uint64_t wanted = FILES_BESIDE + c->registry.clients + http_config(c)->clients +
                      (uint64_t)s->n_workers * c->dns.tcp_clients +
                      PROBE_FILES * (uint64_t)health_config(c)->max_probes;
    uint64_t have = privileges_raise_files(wanted + KEPT_PROBES_MAX);
    /* Few servers have all the clients that they allow, so what is short is shared. */
    s->kept_probes = have >= wanted + KEPT_PROBES_MAX || have / 2 > KEPT_PROBES_MAX ? KEPT_PROBES_MAX : have / 2;
    if (have < wanted) {
        log_event(LOG_LEVEL_WARN, "few_descriptors", "have", LOG_NUM(have), "wanted", LOG_NUM(wanted), "why",
                  "connections beyond them are turned away early; raise LimitNOFILE or ulimit -n", NULL);
    }
}

static int set_id(struct server *s)
{
    char host[HOST_NAME_MAX_LEN] = "";
    const char *id = s->inputs->config->server.id;
    if (id == NULL && gethostname(host, sizeof(host) - 1) == 0)
        id = host;
    s->id = strdup(id != NULL ? id : "");
    return s->id != NULL ? 0 : ERR_NOMEM;
}

/* The pure parts and what joins them. */
static int make_core(struct server *s)
{
    const struct config *c = s->inputs->config;
    uint64_t now_ms = turn_time(s->turn)->now_ms, revision = s->store_vtable->revision(s->store);
    s->registry_id = random_u64();
    struct registry_options options;
    server_registry_options(s, c, &options);
    if (revision == 0 && !s->store_vtable->is_shared)
        revision = turn_time(s->turn)->wall_us; /* grows from run to run though nothing is kept */
    if (s->predecessor.fd >= 0) {
        s->registry_id = s->predecessor.registry_id;
        revision = revision > s->predecessor.revision ? revision : s->predecessor.revision;
    }
    if (answers_new(s->n_workers + 1, random_u64(), &s->answers) != 0 ||
        registry_new(&options, &c->dns.policy, revision, random_u64(), now_ms, &s->registry) != 0 ||
        publisher_new(s->answers, s->registry, &s->publisher) != 0 ||
        health_new(health_config(c)->max_probes, random_u64(), now_ms, &s->health) != 0 ||
        residents_new(s->hosts, &s->residents) != 0 || changes_new(c->registry.history, revision, &s->changes) != 0)
        return ERR_NOMEM;
    struct core_parts parts = {
        .registry = s->registry,
        .publisher = s->publisher,
        .health = s->health,
        .residents = s->residents,
        .changes = s->changes,
        .store_vtable = s->store_vtable,
        .store = s->store,
    };
    struct core_hooks hooks = {.arg = s,
                               .probe = server_probe,
                               .changed = on_changed,
                               .log = journal_change,
                               .change = on_change,
                               .is_outrun = s->node != NULL ? server_is_outrun : NULL};
    return core_new(&parts, &hooks, &s->core);
}

static int make_control(struct server *s)
{
    const struct config *c = s->inputs->config;
    struct control_options o = {
        .loop = s->loop,
        .core = s->core,
        .time = turn_time(s->turn),
        .registry = &c->registry.options,
        .version = PACKAGE_VERSION,
        .password = s->inputs->password,
        .cluster = s->node != NULL ? node_hooks(s->node) : NULL,
        .notifiers = &s->notifier_hooks,
        .notices = s->notifying.notices,
        .notify = s->notifying.notify,
        .collect = server_collect,
        .collect_arg = s,
        .limits = {.clients = c->registry.clients,
                   .line_max = c->registry.line_max,
                   .output_max = c->registry.output_max},
    };
    int rc = control_new(&o, &s->control);
    for (size_t i = 0; rc == 0 && i < s->sockets.registry.n; i++)
        rc = control_listen(s->control, s->sockets.registry.fds[i]);
    return rc;
}

/* All pairs of an address are shared out, however many there are. */
static int listen_to(struct server *s, unsigned worker, size_t dns_index)
{
    const struct sockets *all = &s->sockets;
    int rc = 0;
    for (unsigned i = worker; rc == 0 && i < all->n_pairs[dns_index]; i += s->n_workers)
        rc = worker_listen(s->workers[worker], &all->pairs[dns_index][i], listen_is_wildcard(&all->dns[dns_index]));
    return rc;
}

int server_start_workers(struct server *s, struct err *e)
{
    const struct config *c = s->inputs->config;
    struct worker_options o;
    int filled = sockets_fill(&s->sockets, e);
    if (filled != 0)
        return filled;
    limits_start(&s->limits, s->loop, server_configure_workers, s);
    forwarding_watch(&s->forwarding, c);
    server_watch_upstreams(s);
    server_worker_options(s, s->inputs, &o);
    struct worker_parts parts = {
        .wake = turn_wake, .wake_arg = s->turn, .key = random_u64(), .limited = &s->limits.limited};
    s->workers = calloc(s->n_workers, sizeof(struct worker *));
    if (s->workers == NULL)
        return ERR_NOMEM;
    for (unsigned i = 0; i < s->n_workers; i++) {
        parts.reader = answers_reader(s->answers, i);
        parts.cpu = c->server.n_cpus > 0 ? c->server.cpus[i % c->server.n_cpus] : WORKER_ANYWHERE;
        int rc = worker_new(&parts, &o, &s->workers[i]);
        for (size_t k = 0; rc == 0 && k < s->sockets.n_dns; k++)
            rc = listen_to(s, i, k);
        if (rc == 0)
            rc = worker_start(s->workers[i], e);
        if (rc != 0)
            return rc;
    }
    return 0;
}

static void watch_signals(struct server *s)
{
    signal(SIGPIPE, SIG_IGN);
    ev_signal_init(&s->on_term, on_stop_signal, SIGTERM);
    ev_signal_init(&s->on_int, on_stop_signal, SIGINT);
    ev_signal_init(&s->on_hup, on_reload_signal, SIGHUP);
    s->on_term.data = s->on_int.data = s->on_hup.data = s;
    ev_signal_start(s->loop, &s->on_term);
    ev_signal_start(s->loop, &s->on_int);
    ev_signal_start(s->loop, &s->on_hup);
}

static int make_services(struct server *s)
{
    const struct services_parts parts = {
        .loop = s->loop, .registry = s->registry, .core = s->core, .time = turn_time(s->turn)};
    int rc = services_new(&parts, &s->services);
    if (rc == 0)
        services_load(s->services, s->inputs->config);
    return rc;
}

/* What others have in etcd, and what they get there. */
static int make_imports(struct server *s, struct err *e)
{
    const struct config *c = s->inputs->config;
    bool is_needed = etcd_config(c)->n_import + etcd_config(c)->n_export > 0;
    int rc = is_needed ? etcd_open(s->loop, s->inputs, random_u64(), &s->etcd, e) : 0;
    const struct imports_parts parts = {.etcd = s->etcd,
                                        .turn = s->turn,
                                        .registry = s->registry,
                                        .core = s->core,
                                        .inputs = s->inputs,
                                        .node = s->node,
                                        .seed = random_u64(),
                                        .ready = server_imported,
                                        .arg = s};
    rc = rc == 0 ? imports_new(&parts, &s->imports) : rc;
    if (rc == 0 && !imports_is_ready(s->imports))
        answers_set_view(s->answers, VIEW_NONE); /* to say that a name does not exist would be believed */
    else if (rc == 0)
        server_store_presume(s);
    return rc == 0 ? exports_new(&parts, &s->exports) : rc;
}

/* Everything that runs, but the workers. */
static int make_parts(struct server *s, struct err *e)
{
    bool is_shared = s->store_vtable->is_shared;
    struct turn_hooks hooks = {
        .arg = s, .begin = is_shared ? server_begin_turn : NULL, .end = on_turn_end, .next_ms = on_next_ms};
    s->loop = ev_loop_new(EVBACKEND_EPOLL | EVFLAG_NOENV);
    if (s->loop == NULL || turn_new(s->loop, &hooks, &s->turn) != 0 ||
        hosts_new(random_u64(), clock_mono_ms(), &s->hosts) != 0 || resolver_new(s->loop, s->hosts, &s->resolver) != 0)
        return ERR_NOMEM;
    s->mark = random_u64();
    s->forwarding =
        (struct forwarding){.loop = s->loop, .resolved = s->hosts, .changed = server_configure_workers, .arg = s};
    struct prober_options prober = {.loop = s->loop,
                                    .ca_file = health_config(s->inputs->config)->ca_file,
                                    .max_kept = s->kept_probes,
                                    .seed = random_u64(),
                                    .done = server_probe_done,
                                    .arg = s};
    int rc = set_id(s);
    if (rc == 0)
        rc = server_store_open(s, e);
    if (rc == 0)
        rc = make_core(s);
    if (rc == 0)
        rc = prober_new(&prober, &s->prober, e);
    if (rc == 0)
        rc = notifying_new(s);
    if (rc == 0)
        rc = make_control(s);
    if (rc == 0)
        rc = server_apply(s, s->inputs, e);
    if (rc == 0)
        rc = server_store_load(s, e);
    if (rc == 0) {
        regions_look(s);
        publish_on_spill(s->publisher, regions_spilled, s);
    }
    if (rc == 0 && !is_shared)
        rc = make_services(s); /* files win over what the store holds */
    if (rc == 0)
        rc = make_imports(s, e);
    if (rc == 0)
        rc = server_http_new(s, e);
    if (rc == 0)
        notifying_begin(s);
    return rc;
}

int server_start(struct server *s, const struct config_source *src, struct inputs *in, bool replaces, struct err *e)
{
    memset(s, 0, sizeof(*s));
    s->predecessor.fd = -1;
    list_init(&s->notes);
    e->text[0] = '\0';
    s->source = *src;
    s->inputs = s->first = in;
    s->started_ms = clock_mono_ms();
    size_up(s);
    int rc = server_open_sockets(s, replaces, e);
    if (rc == 0)
        rc = server_store_find(s);
    if (rc == 0)
        rc = server_http_secrets(s, e);
    if (rc == 0)
        rc = server_confine(s, e);
    if (rc == 0)
        rc = make_parts(s, e);
    if (rc == 0) {
        core_turn(s->core, turn_time(s->turn)); /* the first publication, before the first question */
        watch_signals(s);
    }
    if (rc == 0 && replaces)
        server_pause(s, true); /* until nobody else answers DNS: who has a reply finds what it promised */
    else if (rc == 0)
        rc = server_start_workers(s, e);
    if (rc != 0 && e->text[0] == '\0')
        err_set(e, rc, "%s", err_meaning(rc));
    return rc;
}

/* For whoever started it and wants to know where it answers. */
static void tell_listeners(const struct server *s, int fd)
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
        log_event(LOG_LEVEL_WARN, "ready_fd", "why", strerror(errno), NULL);
    buf_fini(&text);
    close(fd);
}

void server_tell_ready(const struct server *s, int fd)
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
              s->store_vtable->name, "pid", LOG_NUM(getpid()), NULL);
    supervisor_tell("READY=1");
    if (fd >= 0)
        tell_listeners(s, fd);
    buf_fini(&dns);
    buf_fini(&registry);
    buf_fini(&http);
}

void server_run(struct server *s)
{
    turn_begin(s->turn);
    ev_run(s->loop, 0);
    on_turn_end(s); /* replies that the signal found half-way */
    if (s->end != SERVER_IS_REPLACED)
        supervisor_tell("STOPPING=1");
}

/* ── end ── */

/* The end has begun: to be told so again must not make it an unclean one. */
static void ignore_signals(void)
{
    signal(SIGTERM, SIG_IGN);
    signal(SIGINT, SIG_IGN);
    signal(SIGHUP, SIG_IGN);
}

void server_stop(struct server *s)
{
    ignore_signals();
    successor_stop(s);
    for (unsigned i = 0; s->workers != NULL && i < s->n_workers; i++)
        worker_free(s->workers[i]);
    ev_timer_stop(s->loop, &s->upstreams.look);
    forwarding_stop(&s->forwarding);
    limits_stop(&s->limits);
    services_free(s->services);
    imports_free(s->imports);
    exports_free(s->exports);
    etcd_client_free(s->etcd);
    s->imports = NULL; /* the last turns of the core go on without them */
    s->exports = NULL;
    notifiers_free(s->notifiers); /* which answers who waits for a sample */
    control_free(s->control);
    httpd_free(s->httpd);
    server_http_forget(s);
    s->httpd = NULL; /* the core goes on to its end without it */
    prober_free(s->prober);
    resolver_free(s->resolver);
    sockets_close(&s->sockets); /* before the store, which may wait for its disk: who connects is to go elsewhere */
    server_store_close(s);
}

void server_free(struct server *s)
{
    free(s->workers);
    core_free(s->core);
    notifying_free(s);
    changes_free(s->changes);
    health_free(s->health);
    residents_free(s->residents);
    publisher_free(s->publisher);
    registry_free(s->registry);
    node_free(s->node);
    hosts_free(s->hosts); /* those who followed names are gone */
    answers_free(s->answers);
    turn_free(s->turn);
    if (s->loop != NULL)
        ev_loop_destroy(s->loop);
    free(s->id);
    server_store_free(s);
    if (s->first != s->inputs)
        inputs_free(s->first);
    inputs_free(s->inputs);
}
