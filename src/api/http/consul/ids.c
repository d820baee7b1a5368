/* An index that finds instances by their Consul IDs.
 *
 * The index has an entry for each ServiceID, CheckID and node name found in metadata. Entries borrow their strings from
 * the instance spec and are replaced when the spec changes.
 *
 *     by_text ──► newest "ext" ◄──► "ext" ◄──► "ext" ◄── by_instance
 *
 * Thousands of entries can share a string, such as a node name. Only the newest is in by_text, and the others are
 * linked to it.
 *
 * An address is a weak identity, which changes with DHCP, NAT and restarted containers, so heartbeats and
 * deregistrations fall back to the sole instance with the ID. Many clients deregister their ID at startup, so that
 * removes another host's instance only if it has passed and then failed. A host whose own instance was removed does not
 * fall back, because only the failure of its heartbeats makes it register again. Listings never do, because clients
 * delete what they find there. */
#include "api/http/consul/ids.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "api/http/consul/id_entry.h"
#include "api/http/consul/nodes.h"
#include "base/text/ascii.h"
#include "base/text/cstr.h"
#include "base/text/number.h"
#include "base/xalloc.h"

/* ── metadata ── */

bool http_meta_is_reserved(const char *key)
{
    return ascii_has_prefix(key, META_CONSUL);
}

const char *consul_node_meta_name(const char *key)
{
    return ascii_after_prefix(key, META_NODE_META);
}

/* Classifies a metadata pair. Returns false if its key is not indexed. */
static bool kind_of(const struct meta *m, uint8_t *kind)
{
    if (strcmp(m->key, META_ID) == 0)
        *kind = ENTRY_SERVICE;
    else if (ascii_has_prefix(m->key, META_CHECK))
        *kind = ENTRY_CHECK;
    else
        return false;
    return true;
}

/* ── entries ── */

static uint64_t hash_of(const struct http_ids *ids, uint8_t kind, const char *text)
{
    if (kind != ENTRY_NODE)
        return hash_text(text, ids->key + kind);
    return consul_node_hash(text, ids->key + kind);
}

static bool entry_matches(const struct consul_id_entry *e, uint8_t kind, const char *text)
{
    if (e->kind != kind)
        return false;
    if (kind == ENTRY_NODE)
        return strcasecmp(e->text, text) == 0;
    return strcmp(e->text, text) == 0;
}

struct consul_id_entry *id_entry_first(const struct http_ids *ids, uint8_t kind, const char *text)
{
    MAP_FOR_EACH_HASH (struct consul_id_entry, e, &ids->by_text, by_text, hash_of(ids, kind, text))
        if (entry_matches(e, kind, text))
            return e;
    return NULL;
}

/* Returns any entry of the instance, or NULL. */
static struct consul_id_entry *entry_of(const struct http_ids *ids, const struct instance *i)
{
    MAP_FOR_EACH_HASH (struct consul_id_entry, e, &ids->by_instance, by_instance, id_entry_instance_hash(ids, i))
        if (e->instance == i)
            return e;
    return NULL;
}

/* Adds an entry of a ring to the counts in `newest`, or with a `change` of -1 takes it out. */
static void count_entry(struct consul_id_entry *newest, const struct consul_id_entry *e, int change)
{
    uint64_t before = CONTAINER_OF(e->duplicates.prev, struct consul_id_entry, duplicates)->description;
    uint64_t after = CONTAINER_OF(e->duplicates.next, struct consul_id_entry, duplicates)->description;
    int n_added = (before != e->description) + (e->description != after) - (before != after);
    newest->n_differences += (uint32_t)(change * n_added);
    newest->n_hostless += (uint32_t)(change * e->is_hostless);
}

static void make_newest(struct http_ids *ids, struct consul_id_entry *e, const struct consul_id_entry *former)
{
    e->is_newest = true;
    e->n_hostless = former->n_hostless;
    e->n_differences = former->n_differences;
    e->slot = former->slot;
    if (e->kind == ENTRY_NODE)
        ids->nodes.items[e->slot] = e;
    map_insert(&ids->by_text, &e->by_text, e->by_text.hash);
}

/* Adds the entry to both maps as the newest with its kind and text. The previous newest one remains only in the ring of
 * duplicates. */
static void insert(struct http_ids *ids, struct consul_id_entry *e)
{
    struct consul_id_entry *before = id_entry_first(ids, e->kind, e->text);
    list_init(&e->duplicates);
    if (before != NULL) {
        map_remove(&ids->by_text, &before->by_text);
        before->is_newest = false;
        list_push(&before->duplicates, &e->duplicates);
    } else if (e->kind == ENTRY_NODE) {
        e->slot = slots_add(&ids->nodes, e);
    }
    e->by_text.hash = hash_of(ids, e->kind, e->text);
    make_newest(ids, e, before != NULL ? before : e);
    count_entry(e, e, 1);
    map_insert(&ids->by_instance, &e->by_instance, id_entry_instance_hash(ids, e->instance));
}

/* Removes an entry from the index and frees it. If it was the newest with its text, the next older one takes its place.
 * Must not read the text of any entry, because the spec that owns it may already have been freed. */
static void drop(struct http_ids *ids, struct consul_id_entry *e)
{
    struct consul_id_entry *next = id_entry_next(e);
    count_entry(id_entry_newest(ids, e), e, -1);
    if (e->is_newest) {
        map_remove(&ids->by_text, &e->by_text);
        if (next != NULL)
            make_newest(ids, next, e);
        else if (e->kind == ENTRY_NODE)
            slots_remove(&ids->nodes, e->slot);
    }
    list_remove(&e->duplicates);
    map_remove(&ids->by_instance, &e->by_instance);
    free(e);
}

/* Returns the text that may be the name of the instance's node, or NULL. consul_node_name decides whether it is. */
static const char *recorded_node(const struct instance_spec *spec)
{
    const char *name = spec_meta(spec, META_NODE);
    if (name == NULL)
        name = attribute_text(spec, ATTRIBUTE_HOST_NAME);
    if (name == NULL)
        name = attribute_text(spec, ATTRIBUTE_CLIENT);
    return name;
}

/* Indexes the instance under `text`, which is borrowed. */
static void add_entry(struct http_ids *ids, struct instance *i, uint8_t kind, const char *text)
{
    struct consul_id_entry *e = xmalloc(sizeof(*e));
    *e = (struct consul_id_entry){
        .instance = i, .text = text, .kind = kind, .is_hostless = recorded_node(i->spec) == NULL};
    if (kind == ENTRY_NODE)
        e->description = consul_node_description(i, ids->key);
    insert(ids, e);
}

/* Adds entries for the ServiceID and the CheckIDs in the instance's metadata, for its Consul node, and for the cluster
 * node on whose host it runs. */
static void index_instance(struct http_ids *ids, struct instance *i)
{
    const struct instance_spec *spec = i->spec;
    if (spec == NULL)
        return;
    for (uint16_t k = 0; k < spec->n_meta; k++) {
        const struct meta *m = &spec->more->meta[k];
        uint8_t kind;
        if (kind_of(m, &kind))
            add_entry(ids, i, kind, m->value);
    }

    const char *node = recorded_node(spec);
    if (node != NULL)
        add_entry(ids, i, ENTRY_NODE, node);
    node = consul_keeper_address(spec); /* It names the node if the server rejects the HOST_NAME. */
    if (node != NULL && strcmp(node, recorded_node(spec)) != 0)
        add_entry(ids, i, ENTRY_NODE, node);
    node = spec_local_node(spec);
    if (node != NULL)
        add_entry(ids, i, ENTRY_AGENT, node);
}

struct http_ids *http_ids_new(struct registry *registry, uint64_t key)
{
    struct http_ids *ids = xcalloc(1, sizeof(*ids));
    ids->registry = registry;
    ids->key = key;
    for (struct service *s = registry_each(registry, NULL); s != NULL; s = registry_each(registry, s))
        LIST_FOR_EACH (struct instance, instance, &s->ordered, link)
            index_instance(ids, instance);
    return ids;
}

void http_ids_free(struct http_ids *ids)
{
    if (ids == NULL)
        return;
    MAP_FOR_EACH_SAFE (struct consul_id_entry, entry, &ids->by_instance, by_instance)
        drop(ids, entry);
    map_fini(&ids->by_text);
    map_fini(&ids->by_instance);
    slots_fini(&ids->nodes);
    free(ids);
}

static struct removal removal_of(const struct http_ids *ids, const char *host, const struct instance_spec *spec)
{
    char address[ADDRESS_TEXT_MAX];
    const char *service_id = cstr_or_empty(spec_meta(spec, META_ID));
    return (struct removal){.host_and_id = hash_text(service_id, hash_text(host, ids->key)),
                            .endpoint = hash_text(spec_address(spec, address), ids->key + spec->port)};
}

static void remember_removal(const struct http_server *s, struct instance_spec *spec)
{
    if (spec_meta(spec, META_ID) == NULL || spec_meta(spec, META_NODE) != NULL)
        return;
    struct removal removal = removal_of(s->ids, consul_former_host(s, spec), spec);
    s->ids->removals[removal.host_and_id % N_REMOVALS] = removal;
}

static bool is_uniform(const struct consul_id_entry *newest)
{
    return newest != NULL && !list_is_empty(&newest->duplicates) && newest->n_differences == 0;
}

/* Returns false if the nodes would be the same without the instance. */
static bool shapes_node(const struct http_ids *ids, const struct instance *i)
{
    MAP_FOR_EACH_HASH (struct consul_id_entry, e, &ids->by_instance, by_instance, id_entry_instance_hash(ids, i))
        if (e->instance == i && e->kind == ENTRY_NODE && !is_uniform(id_entry_newest(ids, e)))
            return true;
    return false;
}

bool http_ids_change(const struct http_server *s, const struct registry_change *change)
{
    struct http_ids *ids = s->ids;
    struct instance *i = change->instance;
    bool is_removed = change->is_removed;
    bool has_new_spec = change->old_spec != change->new_spec;
    if (i == NULL || (!has_new_spec && !is_removed))
        return false;
    bool has_shaped_node = shapes_node(ids, i);
    for (struct consul_id_entry *e = entry_of(ids, i); e != NULL; e = entry_of(ids, i))
        drop(ids, e);
    if (is_removed)
        remember_removal(s, change->old_spec);
    else
        index_instance(ids, i);
    return has_shaped_node || shapes_node(ids, i);
}

/* ── lookup ── */

/* Finds an instance without META_ID by its implicit ServiceID, such as "web:10-0-0-5-8080". */
static struct instance *find_implicit(const struct http_ids *ids, const char *text)
{
    char name[SERVICE_NAME_MAX + 1];
    size_t len = strcspn(text, ":");
    if (text[len] == '\0' || len > SERVICE_NAME_MAX || strlen(text + len + 1) > INSTANCE_ID_MAX)
        return NULL;
    cstr_from_bytes(name, text, len);
    struct instance *i = registry_find(ids->registry, name, text + len + 1);
    if (i == NULL || spec_meta(i->spec, META_ID) != NULL)
        return NULL;
    return i;
}

/* Returns whether `i`, which may be NULL, has this CheckID, and sets *check to the index of that check. */
static bool http_has_check(const struct instance *i, const char *check_id, uint16_t *check)
{
    *check = 0;
    if (i == NULL)
        return false;
    for (uint16_t k = 0; k < instance_n_check_specs(i); k++) {
        char id[HTTP_ID_MAX];
        if (strcmp(http_check_id(i, k, id), check_id) == 0) {
            *check = k;
            return true;
        }
    }
    return false;
}

/* How well an instance matches a request, best first. */
enum id_rank {
    RANK_OWN_HERE,       /* the calling host registered it at this node */
    RANK_OWN_OTHER_NODE, /* the calling host registered it at another node */
    RANK_SAME_ENDPOINT,  /* another host registered it, with the address and port that are being registered */
    RANK_AT_CALLER,      /* another host registered it, with the address of the calling host */
    RANK_HERE,           /* it is on this server, or on the node that the search names */
    RANK_NO_NODE,        /* it records no node, as after restoring a standalone server's backup into a cluster */
    RANK_SOLE,           /* the client may write it, whichever host has registered it */
    RANK_READ_ONLY,      /* any of the above, but the client may not write its service */
    RANK_FORBIDDEN,      /* likewise, and the client may not read it either */
    RANK_NONE,           /* it does not match */
};

struct id_search {
    const struct http_call *call;
    const char *node, *check_id;      /* each may be NULL */
    const char *address, *port;       /* of a registration, or NULL */
    bool is_failure;                  /* the request reports a check as critical */
    bool accepts_sole;                /* RANK_SOLE applies */
    struct instance *best[RANK_NONE]; /* the best candidate of each rank, or NULL */
    bool is_ambiguous[RANK_NONE];     /* several instances have this rank, so none of them can be chosen */
};

/* Returns true if the instance has the address that the search is to register. */
static bool has_searched_address(const struct id_search *s, const struct instance *i)
{
    char address[ADDRESS_TEXT_MAX];
    return s->address != NULL && strcasecmp(spec_address(i->spec, address), s->address) == 0;
}

/* Ranks an instance for a server that is one agent. A remote client also finds its own at the other cluster nodes. */
static enum id_rank rank_by_server(const struct id_search *s, const struct instance *i)
{
    const struct http_server *server = s->call->server;
    const char *client = attribute_text(i->spec, ATTRIBUTE_CLIENT);
    bool is_own = server->nodes != NULL && cstr_equal(client, consul_client_id(s->call));
    if (consul_is_on_server(server, i))
        return is_own ? RANK_OWN_HERE : RANK_HERE;
    if (s->address != NULL && !has_searched_address(s, i)) /* The client may register several hosts, one per node. */
        return RANK_NONE;
    if (attribute_count(i->spec, ATTRIBUTE_NODE) > 0)
        return is_own ? RANK_OWN_OTHER_NODE : RANK_NONE;
    /* A plain native instance never records its node. It belongs to the agent of its owner. */
    bool is_plain = spec_n_own_checks(i->spec) == 0 && spec_meta(i->spec, META_ID) == NULL;
    return is_plain ? RANK_NONE : RANK_NO_NODE;
}

/* Ranks an instance if each host is an agent. */
static enum id_rank rank_by_host(const struct id_search *s, const struct instance *i)
{
    if (consul_is_on_agent(s->call, i))
        return consul_is_on_server(s->call->server, i) ? RANK_OWN_HERE : RANK_OWN_OTHER_NODE;
    bool has_same_endpoint = has_searched_address(s, i) && i->spec->port == number_at_start(s->port);
    if (has_same_endpoint && !host_is_loopback(s->address) && consul_may_be_same_host(s->call, i))
        return RANK_SAME_ENDPOINT;
    if (consul_has_agent_address(s->call, i))
        return RANK_AT_CALLER;
    /* Any host may have registered an instance that records none. It stays within reach, but is not replaced. */
    if (recorded_node(i->spec) == NULL && s->address == NULL)
        return rank_by_server(s, i);
    return RANK_NONE;
}

/* Ranks an instance by where it was registered, without regard to the client's rights. */
static enum id_rank rank_of(const struct id_search *s, const struct instance *i)
{
    const struct http_server *server = s->call->server;
    if (s->node != NULL) {
        bool is_on_node = strcmp(consul_node_name(server, i), s->node) == 0;
        return is_on_node ? RANK_HERE : RANK_NONE;
    }
    if (consul_is_external(i))
        return RANK_NONE;
    return server->has_agent_per_host ? rank_by_host(s, i) : rank_by_server(s, i);
}

/* Returns true if `i` wins over `other`, an instance of another service with the same ID. The client's own instance
 * wins, and otherwise the older one, so that one token cannot capture the ID of another. */
static bool takes_precedence(const struct access_client *c, const struct instance *i, const struct instance *other)
{
    bool is_author = access_is_author(c, i->spec);
    if (is_author != access_is_author(c, other->spec))
        return is_author;
    return i->order < other->order;
}

/* Records `i` as the best candidate of its rank, unless it does not match the search. Among equals, the first one
 * (the newest) wins, except that takes_precedence decides between services if tokens are in use. A second instance of
 * the same service can mark the rank as ambiguous. */
static void consider_candidate(struct id_search *s, struct instance *i)
{
    const struct http_call *call = s->call;
    enum id_rank rank = rank_of(s, i);
    bool may_be_sole = s->accepts_sole && !s->is_ambiguous[RANK_SOLE] && consul_may_be_same_host(call, i);
    if (rank == RANK_NONE && !may_be_sole)
        return;
    uint16_t ignored;
    if (s->check_id != NULL && !http_has_check(i, s->check_id, &ignored))
        return;

    bool may_write = http_is_allowed(call, RIGHT_WRITE, i->service->name);
    if (may_be_sole && may_write) {
        s->is_ambiguous[RANK_SOLE] = s->best[RANK_SOLE] != NULL && s->best[RANK_SOLE] != i;
        s->best[RANK_SOLE] = i;
    }

    if (rank == RANK_NONE)
        return;
    if (!may_write) {
        bool may_read = http_is_allowed(call, RIGHT_READ, i->service->name);
        rank = may_read ? RANK_READ_ONLY : RANK_FORBIDDEN;
    }

    const struct instance *other = s->best[rank];
    if (other == NULL) {
        s->best[rank] = i;
    } else if (other->service != i->service) {
        if (call->server->tokens != NULL && takes_precedence(&call->access, i, other))
            s->best[rank] = i;
    } else if (other != i) {
        /* A ServiceID is unique only per agent, and these ranks can span several. */
        s->is_ambiguous[rank] = rank == RANK_OWN_OTHER_NODE || rank == RANK_AT_CALLER || rank == RANK_NO_NODE;
    }
}

/* Looks among the instances of a host, which may be NULL, for one that has a rank and shares the text of `newest`.
 * Returns false if *found would not be the only one, or if the host has more instances than the text. */
static bool find_on_host(const struct id_search *s, const char *host, const struct consul_id_entry *newest,
                         struct instance **found)
{
    const struct http_ids *ids = s->call->server->ids;
    size_t n = 0;
    struct instance *const *candidates = host != NULL ? registry_host_candidates(ids->registry, host, &n) : NULL;
    const struct consul_id_entry *in_step = newest;
    for (size_t k = 0; k < n; k++) {
        struct instance *i = candidates[k];
        in_step = id_entry_next(in_step);
        if (in_step == NULL)
            return false;
        MAP_FOR_EACH_HASH (struct consul_id_entry, e, &ids->by_instance, by_instance, id_entry_instance_hash(ids, i)) {
            if (e->instance != i || e->by_text.hash != newest->by_text.hash || rank_of(s, i) == RANK_NONE)
                continue;
            if (*found != NULL && *found != i)
                return false;
            *found = i;
        }
    }
    return true;
}

/* Considers the instances of the ring that can have a rank. Thousands of hosts may use one ID. Apart from RANK_SOLE and
 * the hostless ones, an instance has a rank only on the host that the search names, or at the address to register. */
static void consider_ring(struct id_search *s, const struct consul_id_entry *newest)
{
    const struct http_server *server = s->call->server;
    const char *host = s->node != NULL ? consul_node_host(server, s->node) : consul_agent_host(s->call);
    struct instance *near = NULL;
    bool is_narrowed =
        host != NULL && find_on_host(s, host, newest, &near) && find_on_host(s, s->address, newest, &near);
    if (is_narrowed && near != NULL)
        consider_candidate(s, near);

    uint32_t n_hostless = s->node == NULL && s->address == NULL ? newest->n_hostless : 0;
    for (const struct consul_id_entry *e = newest; e != NULL; e = id_entry_next(e)) {
        bool needs_all = !is_narrowed || (s->accepts_sole && !s->is_ambiguous[RANK_SOLE]);
        if (!needs_all && n_hostless == 0)
            return;
        if (needs_all || e->is_hostless)
            consider_candidate(s, e->instance);
        if (e->is_hostless && n_hostless > 0)
            n_hostless--;
    }
}

/* Considers the instances that have this ServiceID or CheckID. */
static void consider_all(struct id_search *s, uint8_t kind, const char *text)
{
    struct http_ids *ids = s->call->server->ids;
    const struct consul_id_entry *newest = id_entry_first(ids, kind, text);
    if (newest != NULL)
        consider_ring(s, newest);
    if (kind != ENTRY_SERVICE)
        return;
    struct instance *implicit = find_implicit(ids, text);
    if (implicit != NULL)
        consider_candidate(s, implicit);
}

/* Returns true if `i` is the client's own, and `other` is another token's instance of another service. That token can
 * claim any host, and so any rank. */
static bool is_captured_by(const struct http_call *call, const struct instance *i, const struct instance *other)
{
    if (call->server->tokens == NULL || i->service == other->service)
        return false;
    return access_is_author(&call->access, i->spec) && !access_is_author(&call->access, other->spec);
}

/* Returns true if the request may apply to `i` although another host has registered it. A host that has lost its own
 * instance must get an error instead, so that it registers again. */
static bool may_fall_back(const struct id_search *s, const struct instance *i)
{
    if (s->is_failure && instance_state_is_healthy(i->verdict.state))
        return false;
    const struct http_ids *ids = s->call->server->ids;
    struct removal candidate = removal_of(ids, consul_client_host(s->call), i->spec);
    const struct removal *lost = &ids->removals[candidate.host_and_id % N_REMOVALS];
    return lost->host_and_id != candidate.host_and_id || lost->endpoint == candidate.endpoint;
}

/* Returns the candidate of the best rank that is not ambiguous, or NULL. */
static struct instance *best_candidate(const struct id_search *s)
{
    struct instance *best = NULL;
    for (enum id_rank rank = 0; rank < RANK_NONE; rank++) {
        struct instance *i = s->best[rank];
        if (i == NULL || s->is_ambiguous[rank])
            continue;
        if (rank == RANK_SOLE && !may_fall_back(s, i))
            continue;
        if (best == NULL || (rank < RANK_READ_ONLY && is_captured_by(s->call, i, best)))
            best = i;
    }
    return best;
}

struct instance *http_ids_service(const struct http_call *call, const char *node, const char *service_id)
{
    struct id_search s = {.call = call, .node = node};
    consider_all(&s, ENTRY_SERVICE, service_id);
    return best_candidate(&s);
}

struct instance *http_ids_service_or_sole(const struct http_call *call, const char *service_id)
{
    struct id_search s = {.call = call, .accepts_sole = call->server->has_agent_per_host};
    consider_all(&s, ENTRY_SERVICE, service_id);
    return best_candidate(&s);
}

struct instance *http_ids_replaced(const struct http_call *call, const char *node, const char *service_id,
                                   const char *address, const char *port)
{
    struct id_search s = {.call = call, .node = node, .address = address, .port = port};
    consider_all(&s, ENTRY_SERVICE, service_id);
    struct instance *i = best_candidate(&s);
    if (i == NULL || !http_is_allowed(call, RIGHT_WRITE, i->service->name))
        return NULL; /* Both services may use the ID, so that neither can reserve it. */
    return i;
}

/* Default CheckIDs are not indexed, because they contain the ServiceID. */
static struct instance *find_check(struct id_search *s, uint16_t *check)
{
    consider_all(s, ENTRY_CHECK, s->check_id);
    char service_id[HTTP_ID_MAX];
    if (ascii_has_prefix(s->check_id, "service:") && strlen(s->check_id) < sizeof(service_id)) {
        strcpy(service_id, s->check_id + strlen("service:"));
        consider_all(s, ENTRY_SERVICE, service_id);
        /* The part after the last colon may be the number of the check, not a part of the ServiceID. */
        char *last_colon = strrchr(service_id, ':');
        if (last_colon != NULL) {
            *last_colon = '\0';
            consider_all(s, ENTRY_SERVICE, service_id);
        }
    }
    struct instance *best = best_candidate(s);
    if (!http_has_check(best, s->check_id, check))
        return NULL;
    return best;
}

struct instance *http_ids_check(const struct http_call *call, const char *node, const char *check_id, uint16_t *check)
{
    struct id_search s = {.call = call, .node = node, .check_id = check_id};
    return find_check(&s, check);
}

struct instance *http_ids_check_or_sole(const struct http_call *call, const char *check_id, enum check_status status,
                                        uint16_t *check)
{
    struct id_search s = {.call = call,
                          .check_id = check_id,
                          .is_failure = status == CHECK_CRITICAL,
                          .accepts_sole = call->server->has_agent_per_host};
    return find_check(&s, check);
}

/* ── ID formatting ── */

char *http_service_id(const struct instance *i, char out[HTTP_ID_MAX])
{
    const char *id = spec_meta(i->spec, META_ID);
    if (id != NULL)
        cstr_put(out, id, HTTP_ID_MAX - 1);
    else
        strcpy(stpcpy(stpcpy(out, i->service->name), ":"), i->spec->id);
    return out;
}

char *http_check_id(const struct instance *i, uint16_t check, char out[HTTP_ID_MAX])
{
    char service_id[HTTP_ID_MAX];
    const char *id = spec_check_meta(i->spec, META_CHECK, check);
    if (id == NULL)
        return spec_default_check_id(i->spec, http_service_id(i, service_id), check, out);
    cstr_put(out, id, HTTP_ID_MAX - 1);
    return out;
}

/* Returns the instance ID in a ServiceID of the form SERVICE:ID, as http_service_id writes it, or NULL. */
static const char *implicit_instance_id(const char *service, const char *service_id)
{
    size_t len = strlen(service);
    if (strncmp(service, service_id, len) != 0 || service_id[len] != ':')
        return NULL;
    const char *id = service_id + len + 1;
    if (strchr(id, '_') != NULL || instance_id_check(id, NULL) != 0)
        return NULL;
    return id;
}

const char *http_instance_id(const char *service, const char *service_id, const char *node,
                             char out[INSTANCE_ID_MAX + 1], const char **meta_id)
{
    if (cstr_is_empty(service_id))
        service_id = service;
    *meta_id = service_id;
    if (strlen(service_id) >= HTTP_ID_MAX || strlen(service) >= HTTP_ID_MAX)
        return NULL; /* the caller rejects the overlong value */

    char folded_service[HTTP_ID_MAX], folded_id[HTTP_ID_MAX];
    if (strcmp(label_fold(service, folded_service), label_fold(service_id, folded_id)) == 0)
        return NULL;
    if (node != NULL) { /* include the node name, because another node may use the same ServiceID */
        char qualified[2 * HTTP_ID_MAX];
        snprintf(qualified, sizeof(qualified), "%s:%.*s", service_id, CONSUL_ID_MAX, node);
        return instance_id_derive(qualified, out);
    }

    const char *implicit = implicit_instance_id(service, service_id);
    if (implicit != NULL) {
        *meta_id = NULL;
        return strcpy(out, implicit);
    }
    if (instance_id_check(service_id, NULL) == 0)
        return strcpy(out, service_id);
    return instance_id_derive(service_id, out);
}
