/* Applies a configuration at startup and on reload.
 *
 * A reload reads all files before it changes anything, so an invalid file only produces a log message. Applying the
 * configuration can still fail on memory allocation or on a script's user; the old one is then reapplied as a rollback.
 * Changed options that need a restart are logged and keep their old values. */
#include "config.h" /* _GNU_SOURCE */

#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/log.h"
#include "daemon/server.h"
#include "daemon/upgrade/handover.h"
#include "etcd/options.h"
#include "forward/io/module.h"
#include "sys/daemonize.h"
#include "sys/sd_notify.h"

/* Addresses of the name server ns.DOMAIN: [dns] ns_address, or by default the bound listening addresses. */
struct ns_addresses {
    uint8_t v4[CONFIG_LIST_MAX][4], v6[CONFIG_LIST_MAX][16];
    size_t n_v4, n_v6;
};

/* Returns true if an earlier DNS listener has the same IP address as listener `i`. */
static bool is_duplicate_address(const struct sockets *s, size_t i)
{
    for (size_t k = 0; k < i; k++)
        if (s->dns[k].is_v6 == s->dns[i].is_v6 &&
            memcmp(s->dns[k].address, s->dns[i].address, s->dns[i].is_v6 ? 16 : 4) == 0)
            return true;
    return false;
}

static void ns_from_sockets(const struct sockets *s, struct ns_addresses *out)
{
    for (size_t i = 0; i < s->n_dns; i++) {
        if (listen_is_wildcard(&s->dns[i]) || is_duplicate_address(s, i))
            continue;
        if (s->dns[i].is_v6)
            memcpy(out->v6[out->n_v6++], s->dns[i].address, 16);
        else
            memcpy(out->v4[out->n_v4++], s->dns[i].address, 4);
    }
}

/* Warns about each domain whose name server has no address, because resolvers that follow a delegation need one. */
static void warn_missing_ns_address(const struct zones *n)
{
    for (size_t i = 0; i < n->n_domains; i++) {
        const struct publish_domain *d = &n->domains[i];
        struct dns_name ns = d->apex;
        char text[DNS_NAME_TEXT_MAX];
        if (dns_name_prepend(&ns, "ns", 2) != 0 ||
            (d->zone != NULL && (zone_find(d->zone, &d->apex, DNS_NS) != NULL ||
                                 zone_find(d->zone, &ns, DNS_A) != NULL || zone_find(d->zone, &ns, DNS_AAAA) != NULL)))
            continue;
        log_event(LOG_LEVEL_WARN, "ns_without_address", "name", dns_name_text(ns.wire, text), "reason",
                  "the name server has no address record because [dns] listen has only wildcard addresses; set [dns] "
                  "ns_address if other servers delegate to this one",
                  NULL);
    }
}

static bool has_failover(const struct config *c)
{
    bool has_any = c->dns.policy.failover[0] != 0;
    for (size_t i = 0; i < c->n_services; i++)
        has_any |= c->services[i].policy.failover[0] != 0;
    return has_any;
}

struct resolvers {
    struct config_network networks[ACL_MAX];
    size_t n;
};

static bool add_resolver(void *arg, const struct config_network *network)
{
    struct resolvers *r = arg;
    if (r->n == ACL_MAX)
        return false;
    r->networks[r->n++] = *network;
    return true;
}

static int apply_names(struct server *s, const struct inputs *in)
{
    const struct config *c = in->config;
    struct ns_addresses ns = {.n_v4 = c->dns.n_ns_v4, .n_v6 = c->dns.n_ns_v6};
    memcpy(ns.v4, c->dns.ns_v4, sizeof(ns.v4));
    memcpy(ns.v6, c->dns.ns_v6, sizeof(ns.v6));
    if (ns.n_v4 + ns.n_v6 == 0)
        ns_from_sockets(&s->sockets, &ns);
    if (ns.n_v4 + ns.n_v6 == 0)
        warn_missing_ns_address(&in->names);
    char region[REGION_NAME_MAX + 1];
    struct resolvers resolvers = {.n = 0};
    forwarding_networks(&c->dns.client_subnet_from, add_resolver, &resolvers);
    struct publish_options o = {
        .domains = in->names.domains,
        .n_domains = in->names.n_domains,
        .negative_ttl_s = c->dns.negative_ttl_s,
        .ttl_min_s = c->dns.ttl_min_s,
        .ttl_s = c->dns.policy.ttl_s,
        .ns_v4 = ns.v4,
        .n_ns_v4 = ns.n_v4,
        .ns_v6 = ns.v6,
        .n_ns_v6 = ns.n_v6,
        .answer = {.is_ra_always = c->dns.ra_always,
                   .has_chaos = c->dns.chaos,
                   .version = "rollcall " PACKAGE_VERSION,
                   .server_id = s->id},
        .clusters = in->names.clusters,
        .n_clusters = in->names.n_clusters,
        .has_failover = has_failover(c),
        .serial_clock = s->time,
        .regions = {.regions = c->regions,
                    .n = c->n_regions,
                    .local = c->dns.region != NULL ? label_fold(c->dns.region, region) : NULL,
                    .threshold = (uint8_t)c->dns.region_threshold,
                    .resolvers = resolvers.networks,
                    .n_resolvers = resolvers.n},
    };
    memcpy(o.failover, c->dns.policy.failover, sizeof(o.failover));
    return publish_configure(s->publisher, &o, s->time->now_ms);
}

void server_registry_options(const struct server *s, const struct config *c, struct registry_options *out)
{
    *out = c->registry.options;
    out->domains = c->dns.domains;
    out->n_domains = c->dns.n_domains;
    out->is_shared = s->store_vtable->is_shared;
    out->lease_slack_ms = out->is_shared ? etcd_config(s->initial->config)->max_staleness_ms : 0;
}

/* Applies the policies, [service] sections and reserved names. The effects of each step run before the next step. */
static int apply_registry(struct server *s, const struct inputs *in)
{
    const struct config *c = in->config;
    const struct loop_time *t = s->time;
    struct effects x;
    struct registry_options options;
    server_registry_options(s, c, &options);
    struct service_section *sections = calloc(c->n_services + 1, sizeof(*sections));
    if (sections == NULL)
        return ERR_NOMEM;
    for (size_t i = 0; i < c->n_services; i++)
        sections[i] = (struct service_section){.name = c->services[i].name, .policy = c->services[i].policy};
    effects_init(&x);
    int rc = registry_configure(s->registry, &options, &c->dns.policy, sections, c->n_services, t->now_ms, &x);
    if (rc == 0) {
        core_effects(s->core, &x, t);
        rc =
            registry_reserve(s->registry, (const char *const *)in->names.reserved, in->names.n_reserved, t->now_ms, &x);
    }
    if (rc == 0)
        core_effects(s->core, &x, t);
    effects_fini(&x);
    free(sections);
    return rc;
}

int server_apply(struct server *s, const struct inputs *in, struct err *e)
{
    if (s->is_exec_denied && server_runs_programs(in->config)) {
        return err_set(e, ERR_BADARG,
                       "adding the first [script NAME], or [notify NAME] with a command, requires a restart: the "
                       "current sandbox does not allow running programs");
    }
    server_fit_limits(s, in->config);
    int rc = modules_configure(&s->modules, in, &s->limits, e);
    if (rc != 0)
        return rc;
    rc = apply_registry(s, in);
    if (rc == 0)
        rc = apply_names(s, in);
    if (rc != 0)
        return err_set(e, rc, "%s", err_string(rc));
    log_set_level(in->config->server.log_level);
    log_set_format(in->config->server.log_format);
    return 0;
}

static int read_and_apply(struct server *s, struct err *e)
{
    struct inputs *next;
    /* While publishing is stalled, a reload would create another complete snapshot that could not be freed. */
    if (publish_stalled_since_ms(s->publisher) != 0)
        return err_set(e, ERR_UNAVAILABLE, "cannot publish DNS changes: a worker thread is stalled");
    struct buf fixed;
    int rc = inputs_load(&s->source, &next, e);
    if (rc != 0)
        return rc;
    rc = modules_check(&s->modules, &next->files, e);
    if (rc != 0) {
        inputs_free(next);
        return rc;
    }
    rc = server_apply(s, next, e);
    if (rc != 0) {
        struct err rollback_err;
        if (server_apply(s, s->inputs, &rollback_err) != 0) {
            log_event(LOG_LEVEL_ERROR, "reload_rollback_failed", "reason", rollback_err.text, NULL);
            return rc; /* Leak `next`, because parts of it may still be in use. */
        }
        inputs_free(next);
        return rc;
    }
    buf_init(&fixed, 0);
    config_fixed_changes(s->initial->config, next->config, &fixed);
    if (fixed.len > 0)
        log_event(LOG_LEVEL_WARN, "restart_needed", "options", buf_cstr(&fixed), NULL);
    buf_fini(&fixed);
    modules_reloaded(&s->modules, next, &s->limits);
    modules_emit(&s->modules, MODULE_CERTIFICATE_CHECK);
    if (s->inputs != s->initial)
        inputs_free(s->inputs);
    s->inputs = next;
    return 0;
}

int server_reload(struct server *s, struct err *e)
{
    char state[ERR_TEXT_MAX + 32];
    sd_notify_reloading();
    int rc = read_and_apply(s, e);
    s->pending_reloads += rc == 0;
    if (rc != 0) {
        s->failed_reloads++;
        log_event(LOG_LEVEL_ERROR, "reload_failed", "reason", e->text, "impact",
                  "the previous configuration remains in effect", NULL);
        snprintf(state, sizeof(state), "READY=1\nSTATUS=Reload failed: %.*s", (int)strcspn(e->text, "\n"), e->text);
        sd_notify_send(state);
    }
    return rc;
}

static void reply(struct server *s, const char *text)
{
    handover_send_text(s->reload_client, text);
    close(s->reload_client);
    s->reload_client = -1;
    ev_io_start(s->loop, &s->on_reload_request);
}

void server_reload_tick(struct server *s)
{
    if (s->pending_reloads == 0 || modules_status(&s->modules).is_reloading)
        return;
    for (; s->pending_reloads > 0; s->pending_reloads--) {
        s->reloads++;
        log_event(LOG_LEVEL_INFO, "reloaded", "file", s->source.path, NULL);
    }
    sd_notify_send("READY=1\nSTATUS=");
    if (s->reload_client >= 0)
        reply(s, "ok");
}

static void on_request(struct ev_loop *loop, struct ev_io *io, int events)
{
    struct server *s = CONTAINER_OF(io, struct server, on_reload_request);
    struct err e;
    pid_t pid;
    if ((s->reload_client = handover_accept(io->fd, &pid)) < 0)
        return;
    ev_io_stop(loop, io); /* Other clients wait in the backlog until this one has its reply. */
    if (server_reload(s, &e) != 0)
        reply(s, e.text);
}

/* The name includes the PID namespace, because containers may share a network namespace. */
static const char *socket_name(pid_t pid, char out[LISTEN_TEXT_MAX])
{
    struct stat ns;
    snprintf(out, LISTEN_TEXT_MAX, "reload/%u/%d", stat("/proc/self/ns/pid", &ns) == 0 ? (unsigned)ns.st_ino : 0, pid);
    return out;
}

void server_reload_listen(struct server *s)
{
    char name[LISTEN_TEXT_MAX];
    ev_io_init(&s->on_reload_request, on_request, handover_listen(socket_name(s->main_pid, name)), EV_READ);
    if (s->on_reload_request.fd >= 0)
        ev_io_start(s->loop, &s->on_reload_request);
    else
        log_event(LOG_LEVEL_WARN, "reload_socket_failed", "remedy", "reload with SIGHUP", NULL);
}

int server_reload_request(pid_t pid, struct err *e)
{
    char name[LISTEN_TEXT_MAX];
    struct handover_message m;
    struct stat process;
    int fd = -1;
    snprintf(name, sizeof(name), "/proc/%d", daemonize_server_pid(pid));
    bool has_reply = stat(name, &process) == 0 &&
                     handover_connect(socket_name(pid, name), process.st_uid, &fd, e) == 0 &&
                     handover_receive(fd, &m) == 0;
    if (fd >= 0)
        close(fd);
    if (!has_reply)
        return err_set(e, ERR_IO, "no reply from process %d; check the PID, and run as root or the server's user", pid);
    return strcmp(m.text, "ok") == 0 ? 0 : err_set(e, ERR_BADARG, "reload failed: %s", m.text);
}
