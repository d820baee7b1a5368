/* Collects the upstreams of all sections without duplicates, so that routes share each upstream's health data. This
 * server's own addresses are excluded to avoid a loop. */
#include "config.h" /* _GNU_SOURCE */

#include "forward/io/module.h"

#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/io/clock.h"
#include "base/log.h"
#include "forward/options.h"
#include "net/hostnet/clients.h"
#include "net/netconf.h"
#include "resolver/io/cares.h"
#include "sys/random.h"

#define POLL_S      2.0
#define SYSTEM_FILE "/etc/resolv.conf"

struct route_builder {
    struct forwarding *forwarding;
    struct forward_options *options;
    uint32_t servers; /* Bit mask of the upstreams of the current section. */
    uint32_t named;   /* Bit mask of the upstreams, in all sections, that are configured only by host name. */
};

/* ── upstreams ── */

static size_t address_len(bool is_v6)
{
    return is_v6 ? 16 : 4;
}

static bool has_address(const struct forward_server *server, bool is_v6, const uint8_t *address)
{
    return server->is_v6 == is_v6 && memcmp(server->address, address, address_len(is_v6)) == 0;
}

/* Returns true if a query to `server` would reach the listener. The IPv6 wildcard address also receives IPv4. */
static bool reaches_listener(const struct hostnet *h, const struct forward_server *server,
                             const struct config_listen *listener)
{
    if (listener->port != server->port)
        return false;
    if (has_address(server, listener->is_v6, listener->address))
        return true;
    bool receives_family = listener->is_v6 || !server->is_v6;
    return receives_family && listen_is_wildcard(listener) && hostnet_has_address(h, server->is_v6, server->address);
}

/* Returns true if a query to `server` would reach one of this process's own DNS listeners. */
static bool is_this_server(const struct forward_module_deps *deps, const struct forward_server *server)
{
    for (size_t i = 0; i < deps->sockets->n_dns; i++)
        if (reaches_listener(deps->hostnet, server, &deps->sockets->dns[i]))
            return true;
    return false;
}

/* Returns the index of `server` among the `n` servers, or `n` if it is not there. */
static size_t index_of(const struct forward_server *server, const struct forward_server *servers, size_t n)
{
    size_t i = 0;
    while (i < n && memcmp(&servers[i], server, sizeof(*server)) != 0)
        i++;
    return i;
}

/* Adds an upstream to the current section, and to the table if it is new. `is_named` says that its address comes from a
 * host name. Skips this server's own addresses, and with a warning any upstream for which the table has no room. */
static void add_server(struct route_builder *builder, const struct forward_server *server, bool is_named)
{
    struct forward_table *table = &builder->options->table;
    if (is_this_server(&builder->forwarding->deps, server))
        return;
    size_t i = index_of(server, table->servers, table->n_servers);
    if (i == FORWARD_SERVERS_MAX) {
        log_event(LOG_LEVEL_WARN, "forward_limit_exceeded", "reason", "too many upstreams; only the first 32 are used",
                  NULL);
        return;
    }
    uint32_t bit = UINT32_C(1) << i;
    if (i == table->n_servers) {
        memcpy(&table->servers[i], server, sizeof(*server));
        table->n_servers++;
        builder->named |= bit;
    }
    if (!is_named)
        builder->named &= ~bit;
    builder->servers |= bit;
}

/* Reads the name servers of a resolv.conf file. Returns false, with an empty list, if it is unreadable. */
static bool read_list(const char *path, struct forwarding_list *out)
{
    memset(out, 0, sizeof(*out));
    int n = netconf_name_servers(path, out->servers, CONFIG_LIST_MAX);
    if (n < 0)
        return false;
    out->n = (size_t)n;
    return true;
}

/* Returns how many of the listed name servers are this server itself. */
static size_t count_own(const struct forward_module_deps *deps, const struct forwarding_list *list)
{
    size_t n = 0;
    for (size_t i = 0; i < list->n; i++)
        if (is_this_server(deps, &list->servers[i]))
            n++;
    return n;
}

/* Returns true if `list` has every server of `other`. */
static bool lists_all_of(const struct forwarding_list *list, const struct forwarding_list *other)
{
    for (size_t i = 0; i < other->n; i++)
        if (index_of(&other->servers[i], list->servers, list->n) == list->n)
            return false;
    return true;
}

/* Returns true if resolv.conf has been pointed at this server: its contents `now` list no other server, or this server
 * has taken the place of one in the earlier contents `before`. */
static bool is_switched(const struct forward_module_deps *deps, const struct forwarding_list *before,
                        const struct forwarding_list *now)
{
    size_t n_own = count_own(deps, now);
    if (n_own == now->n)
        return true;
    bool is_newly_listed = n_own > 0 && count_own(deps, before) == 0;
    return is_newly_listed && !lists_all_of(now, before);
}

/* `now` is the current contents of resolv.conf. If that file has been pointed at this server, adds the upstreams that
 * it listed before, from a copy in the state directory. Otherwise updates the copy if it differs and the module is
 * running. With --dev, the copy is kept only in memory. */
static void use_or_update_saved_servers(struct route_builder *builder, const struct forwarding_list *now)
{
    const struct config *c = builder->forwarding->config;
    struct forwarding_list *saved = &builder->forwarding->saved;
    char path[PATH_MAX];
    snprintf(path, sizeof(path), "%s/resolv.conf", c->server.state_dir);
    if (saved->n == 0 && !c->is_dev)
        (void)read_list(path, saved);
    if (is_switched(&builder->forwarding->deps, saved, now)) {
        for (size_t i = 0; i < saved->n; i++)
            add_server(builder, &saved->servers[i], false);
        if (builder->servers != 0)
            log_event(LOG_LEVEL_INFO, "upstreams_kept", "file", path, "impact",
                      "the previous upstreams stay in use; to change them, set [forward] upstreams", NULL);
    } else if (builder->forwarding->is_running && memcmp(saved, now, sizeof(*now)) != 0) {
        memcpy(saved, now, sizeof(*now));
        if (!c->is_dev && netconf_save_name_servers(path, now->servers, now->n) != 0)
            log_event(LOG_LEVEL_WARN, "upstreams_not_saved", "file", path, "reason", strerror(errno), "impact",
                      "[forward] upstreams must be set before resolv.conf points to this server", NULL);
    }
}

/* Adds the name servers of a resolv.conf file to the current section, and warns if it is unreadable. If the file is the
 * only default upstream, also uses or updates its copy in the state directory. */
static void add_file(struct route_builder *builder, const char *path)
{
    const struct config_forward *root = forward_config(builder->forwarding->config);
    struct forwarding_list list;
    if (!read_list(path, &list))
        log_event(LOG_LEVEL_WARN, "forward_file_unreadable", "file", path, "reason",
                  "cannot read this file, which is listed in [forward] upstreams", NULL);
    bool is_only_default = root->n_upstreams == 1 && path == root->upstreams[0].file; /* The same entry, not a copy. */
    if (is_only_default)
        use_or_update_saved_servers(builder, &list);
    for (size_t i = 0; i < list.n; i++)
        add_server(builder, &list.servers[i], false);
}

static void add_address(struct route_builder *builder, bool is_v6, const uint8_t *address, uint16_t port, bool is_named)
{
    struct forward_server server;
    memset(&server, 0, sizeof(server)); /* Servers are compared with memcmp. */
    server.is_v6 = is_v6;
    server.port = port;
    memcpy(server.address, address, address_len(is_v6));
    add_server(builder, &server, is_named);
}

static const struct forwarding_host *find_host(const struct forwarding *f, const char *name)
{
    for (size_t i = 0; i < f->n_hosts; i++)
        if (strcmp(f->hosts[i].name, name) == 0)
            return &f->hosts[i];
    return NULL;
}

/* Adds the addresses of an upstream that is configured by host name. Adds nothing until the name is resolved. */
static void add_host(struct route_builder *builder, const struct config_upstream *upstream)
{
    const struct forwarding_host *host = find_host(builder->forwarding, upstream->host);
    if (host == NULL)
        return;
    const struct host_addresses *addresses = host_cache_addresses(&host->subscriber);
    for (size_t i = 0; i < addresses->n_v4; i++)
        add_address(builder, false, addresses->v4[i], upstream->port, true);
    for (size_t i = 0; i < addresses->n_v6; i++)
        add_address(builder, true, addresses->v6[i], upstream->port, true);
}

static void add_upstream(struct route_builder *builder, const struct config_upstream *upstream)
{
    if (upstream->file[0] != '\0')
        add_file(builder, upstream->file);
    else if (upstream->host[0] != '\0')
        add_host(builder, upstream);
    else
        add_address(builder, upstream->is_v6, upstream->address, upstream->port, false);
}

/* Returns true if the default upstreams must be tried in order, instead of fastest first, because they may know
 * different names: they come from a resolv.conf file, or only some are public resolvers. Returns false if all are
 * public. `t` must hold only the default upstreams. */
static bool is_ordered(const struct config_forward *root, const struct forward_table *t)
{
    size_t n_public = 0;
    for (size_t i = 0; i < t->n_servers; i++)
        if (forward_server_is_public(&t->servers[i]))
            n_public++;
    if (n_public == t->n_servers) /* Public resolvers all know the same names. */
        return false;
    bool is_from_file = root->upstreams[0].file[0] != '\0';
    return is_from_file || n_public > 0;
}

/* Adds a section's route. `number` is 0 for [forward], and counts the [forward DOMAIN] sections from 1. Also adds its
 * upstreams to the table. Warns if none is usable, or if the route does not fit. */
static void add_route(struct route_builder *builder, const struct config_forward *section, uint32_t number)
{
    struct forward_options *options = builder->options;
    char name[DNS_NAME_TEXT_MAX];
    bool has_host = false; /* A host name may not be resolved yet; resolution failures are logged elsewhere. */
    if (options->table.n_routes == FORWARD_ROUTES_MAX) {
        log_event(LOG_LEVEL_WARN, "forward_limit_exceeded", "reason",
                  "too many [forward DOMAIN] sections; only the first 63 are used", NULL);
        return;
    }
    builder->servers = 0;
    for (size_t i = 0; i < section->n_upstreams; i++) {
        has_host |= section->upstreams[i].host[0] != '\0';
        add_upstream(builder, &section->upstreams[i]);
    }
    if (section->n_upstreams > 0 && builder->servers == 0 && !has_host) {
        log_event(LOG_LEVEL_WARN, "no_upstreams", "domain", dns_name_text(section->domain.wire, name), "reason",
                  "no upstream other than this server itself is available; set [forward] upstreams", NULL);
    }
    /* Tables are compared with memcmp, so padding and the unused bytes of names must stay zero. */
    struct forward_route *route = &options->table.routes[options->table.n_routes++];
    route->domain.len = section->domain.len;
    memcpy(route->domain.wire, section->domain.wire, route->domain.len);
    route->remote_domain.len = section->remote_domain.len;
    memcpy(route->remote_domain.wire, section->remote_domain.wire, route->remote_domain.len);
    route->number = number;
    route->servers = builder->servers;
    route->is_cluster = section->is_cluster;
    route->is_ordered = number == 0 && is_ordered(section, &options->table);
}

/* Returns true if all upstreams of the section are host names, or if it has none. */
static bool has_only_host_names(const struct config_forward *section)
{
    for (size_t i = 0; i < section->n_upstreams; i++)
        if (section->upstreams[i].host[0] == '\0')
            return false;
    return true;
}

/* Copies the forwarding options to `out` for the host name resolver. The default route omits upstreams configured by
 * name, which could not be found again after an address change. If there are no others, it uses the servers in
 * /etc/resolv.conf. */
static void build_resolver_routes(const struct route_builder *all, const struct config_forward *root,
                                  struct forward_options *out)
{
    struct route_builder builder = {.forwarding = all->forwarding, .options = out};
    memcpy(out, all->options, sizeof(*out));
    bool has_root = out->table.n_routes > 0 && out->table.routes[0].domain.len == 1;
    if (!has_root && out->table.n_routes == FORWARD_ROUTES_MAX)
        return;
    if (!has_root) { /* Insert an empty default route. */
        memmove(&out->table.routes[1], &out->table.routes[0], out->table.n_routes * sizeof(out->table.routes[0]));
        out->table.n_routes++;
        memset(&out->table.routes[0], 0, sizeof(out->table.routes[0]));
        out->table.routes[0].domain.len = 1;
    }
    builder.servers = out->table.routes[0].servers & ~all->named;
    if (has_only_host_names(root))
        add_file(&builder, SYSTEM_FILE);
    out->table.routes[0].servers = builder.servers;
}

/* Recomputes the options of the workers and the resolver. Logs unreadable files and other problems. */
static void update_options(struct forwarding *f)
{
    const struct config_forward *c = forward_config(f->config);
    struct route_builder builder = {.forwarding = f, .options = &f->options};
    struct forward_options resolver;
    memset(&f->options, 0, sizeof(f->options));
    if (c->n_upstreams > 0)
        add_route(&builder, c, 0);
    for (size_t i = 0; i < c->n_domains; i++)
        add_route(&builder, &c->domains[i], (uint32_t)i + 1);
    build_resolver_routes(&builder, c, &resolver);
    f->options.timeout_ms = c->timeout_ms;
    f->options.tries = c->tries;
    f->options.has_random_case = c->has_random_case;
    f->options.cache_bytes = c->cache;
    f->options.stale_ms = c->serve_stale_ms;
    f->options.loop_token = f->loop_token;
    f->acl.is_forwarding = f->options.table.n_routes > 0;
    hostnet_build_acl(f->deps.hostnet, &c->allow, &f->acl.allow);
    resolver_configure(f->deps.resolver, &resolver.table);
}

void forwarding_configure_resolver(struct resolver *resolver, const struct config *c, const struct sockets *sockets,
                                   const struct hostnet *hostnet)
{
    const struct forward_module_deps deps = {.sockets = sockets, .hostnet = hostnet, .resolver = resolver};
    update_options(&(struct forwarding){.deps = deps, .config = c});
}

/* Recomputes the options, and emits the event that makes the DNS workers adopt them. */
static void update_workers(struct forwarding *f)
{
    update_options(f);
    f->deps.daemon.emit(f->deps.daemon.arg, MODULE_UPSTREAMS_CHANGED);
}

/* ── watching files and host names ── */

/* Polls the files for changes. inotify is unsuitable, because resolv.conf is often a symbolic
 * link, and its target may not exist yet at boot. */
static void on_poll(struct ev_loop *loop, struct ev_timer *timer, int events)
{
    struct forwarding *f = timer->data;
    bool has_changed = false;
    for (size_t i = 0; i < f->n_files; i++) {
        uint64_t digest = netconf_name_servers_digest(f->files[i].path);
        if (digest != f->files[i].digest) {
            log_event(LOG_LEVEL_INFO, "forward_file_changed", "file", f->files[i].path, NULL);
            f->files[i].digest = digest;
            has_changed = true;
        }
    }
    if (has_changed)
        update_workers(f);
}

/* Called when the host name of an upstream has been looked up for the first time, or its addresses have changed. */
static void on_host(struct host_subscriber *subscriber)
{
    struct forwarding *f = CONTAINER_OF(subscriber, struct forwarding_host, subscriber)->owner;
    update_workers(f);
}

/* Adds a resolv.conf file to those that are polled for changes, unless that list is full. */
static void watch_file(struct forwarding *f, const char *path)
{
    if (f->n_files < FORWARDING_FILES)
        f->files[f->n_files++] = (struct forwarding_file){path, netconf_name_servers_digest(path)};
}

/* Subscribes to the addresses of an upstream's host name, unless the list of hosts is full. Logs a failure. */
static void watch_host(struct forwarding *f, const char *name)
{
    if (f->n_hosts == FORWARD_SERVERS_MAX)
        return;
    struct forwarding_host *host = &f->hosts[f->n_hosts];
    *host = (struct forwarding_host){.owner = f, .name = name, .subscriber = {.on_update = on_host, .is_urgent = true}};
    if (host_cache_subscribe(f->deps.host_cache, name, clock_mono_ms(), &host->subscriber) == 0)
        f->n_hosts++;
    else
        log_event(LOG_LEVEL_WARN, "upstream_lookup_failed", "name", name, "reason", "out of memory", NULL);
}

/* Starts to watch the resolv.conf files and host names among the section's upstreams. */
static void watch_section(struct forwarding *f, const struct config_forward *section)
{
    for (size_t i = 0; i < section->n_upstreams; i++) {
        const struct config_upstream *upstream = &section->upstreams[i];
        if (upstream->file[0] != '\0')
            watch_file(f, upstream->file);
        else if (upstream->host[0] != '\0')
            watch_host(f, upstream->host);
    }
}

/* Stops watching all files and host names. */
static void unwatch(struct forwarding *f)
{
    for (size_t i = 0; i < f->n_hosts; i++)
        host_cache_unsubscribe(f->deps.host_cache, &f->hosts[i].subscriber);
    f->n_files = f->n_hosts = 0;
}

/* ── module ── */

/* Adopts a configuration, at startup and after a reload: replaces the watched files and host names, restarts the poll
 * timer and recomputes the options. */
static void reloaded(void *self, const struct module_settings *settings)
{
    struct forwarding *f = self;
    const struct config_forward *c = forward_config(settings->config);
    f->config = settings->config;
    unwatch(f);
    watch_section(f, c);
    for (size_t i = 0; i < c->n_domains; i++)
        watch_section(f, &c->domains[i]);
    if (has_only_host_names(c))
        watch_file(f, SYSTEM_FILE); /* The host name resolver falls back to this file. */
    ev_timer_again(f->deps.loop, &f->poll);
    update_options(f);
}

int forward_module_start(struct forwarding *f, const struct forward_module_deps *deps,
                         const struct module_settings *settings, struct err *e)
{
    f->deps = *deps;
    f->is_running = true;
    f->loop_token = random_u64();
    ev_timer_init(&f->poll, on_poll, POLL_S, POLL_S);
    f->poll.data = f;
    reloaded(f, settings);
    forwarding_start_monitor(f);
    f->workers = calloc(deps->n_workers, sizeof(*f->workers));
    return f->workers != NULL ? 0 : ERR_NOMEM;
}

void forwarding_add_worker(struct forwarding *f, const struct forward *forwarder)
{
    f->workers[f->n_workers++] = forwarder;
}

/* The host's addresses decide which clients are local, and which upstreams are this server itself. */
static void on_event(void *self, enum module_event event)
{
    if (event == MODULE_ADDRESSES_CHANGED)
        update_workers(self);
}

static void stop(void *self)
{
    struct forwarding *f = self;
    ev_timer_stop(f->deps.loop, &f->poll);
    ev_timer_stop(f->deps.loop, &f->monitor);
    unwatch(f);
    free(f->workers);
}

const struct module forward_module = {
    .size = sizeof(struct forwarding),
    .reloaded = reloaded,
    .on_event = on_event,
    .collect = forwarding_collect,
    .stop = stop,
};
