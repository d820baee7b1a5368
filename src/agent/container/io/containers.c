/* Registers this host's Docker and Podman containers by passing the events and listings of every engine to the agent's
 * table of containers. All engines share one table, so a container that is visible on two sockets, as when docker.sock
 * is a link to Podman's socket, belongs to the first and is registered once. */
#include "agent/container/io/containers.h"

#include <arpa/inet.h>
#include <ifaddrs.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "agent/container/io/container.h"
#include "agent/container/io/network_watch.h"
#include "base/array.h"
#include "base/io/clock.h"
#include "base/text/cstr.h"
#include "base/xalloc.h"
#include "model/spec/skipped.h"
#include "platform/net/hostnet/choice.h"
#include "platform/net/hostnet/kernel.h"

#define IDLE_CONNECTIONS_MAX 4
#define REINSPECT_MS         300000 /* for a change that neither an event nor a listing has shown */

struct container_source {
    struct container_table table;
    struct curl_loop *curl;
    ev_timer wakeup;
    struct network_watch networks;
    bool has_ended_listing;
    bool seeks_own_container;   /* Inspections wait, because their addresses depend on the result. */
    bool uses_route;            /* The host's address is on loopback, and no operator has chosen that. */
    struct ifaddrs *interfaces; /* read once per listing, or NULL */
    size_t n_engines;
    struct engine_link engines[];
};

static const char *const usual_sockets[] = {DOCKER_SOCKET, PODMAN_SOCKET};

static void inspect_all(struct container_source *all)
{
    MAP_FOR_EACH (struct container, c, &all->table.by_id, node)
        container_request_inspection(c);
}

/* Returns the container if it is known and belongs to `engine`, which takes it over from an engine that is down. Sets
 * *is_known in either case. */
static struct container *claim(struct container_source *all, struct engine_link *engine, const char *id, bool *is_known)
{
    struct container *c = container_find(&all->table, id);
    *is_known = c != NULL;
    if (c == NULL)
        return NULL;
    if (c->engine->state == ENGINE_DOWN)
        c->engine = engine;
    return c->engine == engine ? c : NULL;
}

static void on_event(void *arg, struct engine_link *engine, const struct api_event *event)
{
    struct container_source *all = arg;
    bool is_known;
    struct container *c = claim(all, engine, event->id, &is_known);
    bool may_run = event->action == API_CREATED || event->action == API_STARTED || event->action == API_SIGNALED;
    if (!is_known && may_run)
        c = container_add(&all->table, engine, event->id);
    if (c != NULL)
        container_handle_event(c, event);
    if (event->action == API_PROBED)
        return;
    LIST_FOR_EACH (struct container, guest, &all->table.guests, guest_link) {
        if (strcmp(guest->provider_id, event->id) == 0) {
            guest->provider_hash = 0;
            container_request_inspection(guest);
        }
    }
}

/* ── the agent's own container ── */

static bool is_own_address(const struct ifaddrs *interfaces, const char *text)
{
    struct in_addr address;
    if (inet_pton(AF_INET, text, &address) != 1)
        return false;
    for (const struct ifaddrs *i = interfaces; i != NULL; i = i->ifa_next) {
        if (i->ifa_addr == NULL || i->ifa_addr->sa_family != AF_INET)
            continue;
        if (((const struct sockaddr_in *)(const void *)i->ifa_addr)->sin_addr.s_addr == address.s_addr)
            return true;
    }
    return false;
}

/* Returns an object whose keys are the container's networks if the agent has one of its addresses, or else NULL. */
static json_t *networks_if_own(struct container_source *all, const json_t *summary)
{
    if (all->interfaces == NULL && getifaddrs(&all->interfaces) != 0)
        all->interfaces = NULL;
    json_t *networks = object_child(summary, "NetworkSettings", "Networks");
    const char *name;
    const json_t *network;
    json_object_foreach (networks, name, network)
        if (is_own_address(all->interfaces, object_text(network, "IPAddress")))
            return networks;
    return NULL;
}

static void detect_own_container(struct container_source *all, const json_t *summary)
{
    struct container_table *t = &all->table;
    json_t *networks = networks_if_own(all, summary);
    if (networks == NULL || json_equal(networks, t->own_networks))
        return;
    if (t->own_networks == NULL && !t->options.has_address)
        log_event(LOG_LEVEL_INFO, "agent_in_container", "impact",
                  "containers are registered under their own addresses; for published ports, give the agent --address",
                  NULL);
    all->seeks_own_container = false;
    json_decref(t->own_networks);
    t->own_networks = json_incref(networks);
    inspect_all(all);
}

/* ── the host's addresses ── */

/* Brings table.route up to date, unless the host's network cannot be read. */
static void follow_default_route(struct container_source *all)
{
    struct hostnet network = {0};
    int rc = all->uses_route ? hostnet_read_netlink(&network) : 0;
    struct hostnet_choice choice = hostnet_choose(&network, &all->table.route);
    hostnet_fini(&network);
    if (choice.basis != HOSTNET_BY_ROUTE)
        choice.ip = (struct hostnet_ip){0};
    if (rc != 0 || hostnet_ip_equal(&choice.ip, &all->table.route))
        return;
    all->table.route = choice.ip;
    inspect_all(all);
}

void containers_set_host_address(struct container_source *all, const char *address, bool is_configured)
{
    struct container_table *t = &all->table;
    all->uses_route = host_is_loopback(address) && !is_configured && !t->options.has_address;
    follow_default_route(all);
    if (strcmp(address, t->host_address) == 0)
        return;
    CSTR_COPY(t->host_address, address);
    inspect_all(all);
    container_table_wake(t);
}

/* ── listings ── */

/* A container that has joined another's network namespace changes with it. */
static void compare_provider(struct container_source *all, struct engine_link *engine, const json_t *summary)
{
    const char *id = object_text(summary, "Id");
    LIST_FOR_EACH (struct container, guest, &all->table.guests, guest_link) {
        if (guest->engine != engine || strcmp(guest->provider_id, id) != 0)
            continue;
        uint64_t hash = api_summary_hash(summary);
        if (hash != guest->provider_hash)
            container_request_inspection(guest);
        guest->provider_hash = hash;
        guest->provider_listed = engine->n_listings;
    }
}

static void on_summary(void *arg, struct engine_link *engine, const json_t *summary)
{
    struct container_source *all = arg;
    detect_own_container(all, summary);
    compare_provider(all, engine, summary);

    const char *id = object_text(summary, "Id");
    bool is_known;
    struct container *c = claim(all, engine, id, &is_known);
    /* Only an inspection shows registrator's variables. The second listing does not delay the registrations. */
    bool inspects_all = engine->n_listings == (all->table.options.is_dry_run ? 1 : 2);
    bool is_relevant = labels_are_relevant(json_object_get(summary, "Labels"), all->table.options.compose);
    if (!is_known && (is_relevant || inspects_all))
        c = container_add(&all->table, engine, id);
    if (c == NULL)
        return;

    container_note_labels(c, json_object_get(summary, "Labels"));
    uint64_t hash = api_summary_hash(summary);
    /* An inspection that is under way will replace the state, and a second one would add to a slow engine's load. */
    bool is_contradicted = !c->is_inspecting && api_summary_contradicts(summary, &c->state);
    if (hash != c->summary_hash || is_contradicted)
        container_request_inspection(c);
    c->summary_hash = hash;
    c->listed = engine->n_listings;
}

static void on_not_healthy(void *arg, struct engine_link *engine, const char *id)
{
    struct container_source *all = arg;
    struct container *c = container_find(&all->table, id);
    if (c != NULL && c->engine == engine)
        c->listed_unhealthy = engine->n_listings;
}

static bool differs_from_listing(const struct container *c)
{
    const struct engine_link *engine = c->engine;
    bool has_lost_provider = c->provider_id[0] != '\0' && c->provider_listed != engine->n_listings;
    if (c->listed != engine->n_listings || has_lost_provider)
        return true;
    enum check_status health = c->state.health;
    if (!engine->version.is_podman || health == CHECK_NONE)
        return false;
    return (health == CHECK_CRITICAL) != (c->listed_unhealthy == engine->n_listings);
}

static void on_listed(void *arg, struct engine_link *engine)
{
    struct container_source *all = arg;
    if (all->interfaces != NULL)
        freeifaddrs(all->interfaces);
    all->interfaces = NULL;
    json_decref(all->table.reach); /* With Podman, a new network may have the ID of a removed one. */
    all->table.reach = NULL;
    /* The first listing may precede the engine's record that the agent's own container has started. */
    if (engine->n_listings > 1)
        all->seeks_own_container = false;

    follow_default_route(all);
    if (!all->table.options.is_dry_run)
        network_watch_listed(&all->networks, engine);
    uint64_t now_ms = clock_mono_ms();
    MAP_FOR_EACH (struct container, c, &all->table.by_id, node) {
        bool is_old = c->inspected_ms != 0 && now_ms - c->inspected_ms >= REINSPECT_MS;
        if (c->engine == engine && (is_old || differs_from_listing(c)))
            container_request_inspection(c);
    }
    container_table_wake(&all->table);
}

static void on_lost(void *arg, struct engine_link *engine)
{
    struct container_source *all = arg;
    MAP_FOR_EACH (struct container, c, &all->table.by_id, node)
        if (c->engine == engine)
            container_handle_engine_loss(c);
    network_watch_lost(&all->networks, engine);
    container_table_wake(&all->table);
}

static bool is_first_listing_complete(const struct container_source *all)
{
    for (size_t i = 0; i < all->n_engines; i++)
        if (all->engines[i].state == ENGINE_STARTING)
            return false;
    return all->table.n_unsettled == 0;
}

/* Once any engine runs, it can give the address of a removed container to a new one, which a probe cannot notice. */
static bool has_listed_an_engine(const struct container_source *all)
{
    if (!is_first_listing_complete(all))
        return false;
    for (size_t i = 0; i < all->n_engines; i++)
        if (all->engines[i].state == ENGINE_UP)
            return true;
    return false;
}

static void on_wakeup(struct ev_loop *loop, ev_timer *timer, int revents)
{
    struct container_source *all = CONTAINER_OF(timer, struct container_source, wakeup);
    if (!all->seeks_own_container && all->table.host_address[0] != '\0')
        container_table_start_inspections(&all->table);
    if (!all->has_ended_listing && is_first_listing_complete(all)) {
        all->has_ended_listing = true;
        source_end_listing(all->table.source);
    }
    if (has_listed_an_engine(all))
        source_set_may_lack_containers(all->table.source, false);
}

/* ── the host's report ── */

enum lookup_state containers_lookup_state(const struct container_source *all)
{
    return all->networks.state;
}

bool containers_have_news(const struct container_source *all)
{
    return all->table.has_news;
}

void containers_add_skipped(struct container_source *all, struct manifest *m)
{
    all->table.has_news = false;
    MAP_FOR_EACH (const struct container, c, &all->table.by_id, node) {
        if (c->skip_reason[0] == '\0')
            continue;
        skipped_add(&m->skipped, c->service_label, c->name, c->skip_reason);
        m->has_invalid_label |= c->has_invalid_label;
        if (c->retry_ms != 0 && c->may_work)
            buf_printf(&m->uninspected, "%.12s ", c->id);
    }
}

/* ── setup ── */

static size_t count_engines(const struct containers_options *o)
{
    return o->n_engines != 0 ? o->n_engines : ARRAY_LEN(usual_sockets);
}

static int add_engine(struct container_source *all, const char *socket, bool is_optional, struct err *e)
{
    static const struct engine_callbacks callbacks = {
        .on_event = on_event,
        .on_summary = on_summary,
        .on_listed = on_listed,
        .on_not_healthy = on_not_healthy,
        .on_lost = on_lost,
    };

    bool is_required = all->table.options.is_dry_run && !is_optional;
    const struct engine_options o = {
        .loop = all->table.loop,
        .curl = all->curl,
        .socket = socket,
        .is_optional = is_optional,
        .failure_level = is_required ? LOG_LEVEL_ERROR : LOG_LEVEL_WARN,
        .callbacks = &callbacks,
        .arg = all,
    };
    int rc = engine_start(&all->engines[all->n_engines], &o, e);
    if (rc == 0)
        all->n_engines++;
    return rc;
}

static int start(struct container_source *all, struct inventory *inventory, const struct containers_options *o,
                 struct err *e)
{
    struct container_table *t = &all->table;
    t->source = inventory_add_source(inventory);
    if (curl_loop_new(t->loop, IDLE_CONNECTIONS_MAX, engine_request_done, NULL, &all->curl) != 0)
        exit_out_of_memory();
    source_begin_listing(t->source);
    source_set_may_lack_containers(t->source, true);
    bool is_usual = o->n_engines == 0;
    for (size_t i = 0; i < count_engines(o); i++) {
        const char *socket = is_usual ? usual_sockets[i] : o->engines[i];
        int rc = add_engine(all, socket, is_usual, e);
        if (rc != 0)
            return rc;
    }
    return 0;
}

int containers_start(struct ev_loop *loop, struct inventory *inventory, const struct containers_options *o,
                     struct container_source **out, struct err *e)
{
    struct container_source *all = xcalloc(1, sizeof(*all) + count_engines(o) * sizeof(all->engines[0]));
    all->table = (struct container_table){.loop = loop, .options = *o, .wakeup = &all->wakeup};
    all->table.options.engines = NULL;
    all->seeks_own_container = access("/.dockerenv", F_OK) == 0 || access("/run/.containerenv", F_OK) == 0;
    known_images_init(&all->table.images, o->state_path, o->is_dry_run);
    list_init(&all->table.queue);
    list_init(&all->table.guests);
    ev_init(&all->wakeup, on_wakeup);
    network_watch_init(&all->networks, loop);
    int rc = start(all, inventory, o, e);
    if (rc != 0) {
        containers_free(all);
        return rc;
    }
    *out = all;
    return 0;
}

void containers_free(struct container_source *all)
{
    if (all == NULL)
        return;
    MAP_FOR_EACH_SAFE (struct container, c, &all->table.by_id, node)
        container_free(c);
    map_fini(&all->table.by_id);
    network_watch_fini(&all->networks);
    for (size_t i = 0; i < all->n_engines; i++)
        engine_stop(&all->engines[i]);
    ev_timer_stop(all->table.loop, &all->wakeup);
    curl_loop_free(all->curl);
    json_decref(all->table.own_networks);
    json_decref(all->table.reach);
    json_decref(all->table.servers);
    known_images_fini(&all->table.images);
    if (all->interfaces != NULL)
        freeifaddrs(all->interfaces);
    free(all);
}
