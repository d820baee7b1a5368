/* The index has an entry for each ServiceID, CheckID and node name found in metadata. Entries borrow their strings from
 * the instance spec and are replaced when the spec changes.
 *
 *     by_text ──► newest "ext" ◄──► "ext" ◄──► "ext" ◄── by_instance
 *
 * Thousands of entries can share a string, such as a node name. Only the newest is in by_text, and the others are
 * linked to it.
 *
 * If an entry cannot be allocated, the next lookup rebuilds the index from the registry. */
#include "http/consul/ids.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/hash.h"
#include "base/list.h"
#include "base/map.h"

enum entry_kind { ENTRY_SERVICE, ENTRY_CHECK, ENTRY_NODE, ENTRY_AGENT };

struct consul_id_entry {
    struct map_node by_text; /* in the map only if is_newest */
    struct map_node by_instance;
    struct list duplicates; /* ring of entries with the same kind and text, newest first */
    struct instance *instance;
    const char *text; /* borrowed from the instance spec */
    uint8_t kind;
    bool is_newest;
};

struct http_ids {
    struct registry *registry;
    struct map by_text, by_instance;
    uint64_t key;
    bool is_partial; /* an allocation failed, so the index must be rebuilt */
};

/* ── metadata ── */

static bool has_prefix(const char *text, const char *prefix)
{
    return strncmp(text, prefix, strlen(prefix)) == 0;
}

bool http_meta_is_reserved(const char *key)
{
    return has_prefix(key, META_CONSUL);
}

/* Classifies a metadata pair. Returns false if its key is not indexed. */
static bool kind_of(const struct meta *m, uint8_t *kind)
{
    if (strcmp(m->key, META_ID) == 0)
        *kind = ENTRY_SERVICE;
    else if (strcmp(m->key, META_NODE) == 0)
        *kind = ENTRY_NODE;
    else if (has_prefix(m->key, META_CHECK))
        *kind = ENTRY_CHECK;
    else
        return false;
    return true;
}

/* ── entries ── */

static uint64_t hash_of(const struct http_ids *ids, uint8_t kind, const char *text)
{
    return hash_bytes(text, strlen(text), ids->key + kind);
}

static uint64_t hash_of_instance(const struct http_ids *ids, const struct instance *i)
{
    return hash_mix((uintptr_t)i ^ HASH_C1, ids->key ^ HASH_C2);
}

/* Returns the newest entry with this kind and text, or NULL. */
static struct consul_id_entry *first_entry(const struct http_ids *ids, uint8_t kind, const char *text)
{
    MAP_FOR_EACH_HASH (struct consul_id_entry, e, &ids->by_text, by_text, hash_of(ids, kind, text))
        if (e->kind == kind && strcmp(e->text, text) == 0)
            return e;
    return NULL;
}

static struct consul_id_entry *next_entry(const struct consul_id_entry *e)
{
    struct consul_id_entry *next = CONTAINER_OF(e->duplicates.next, struct consul_id_entry, duplicates);
    return next->is_newest ? NULL : next;
}

static struct consul_id_entry *entry_of(const struct http_ids *ids, const struct instance *i)
{
    MAP_FOR_EACH_HASH (struct consul_id_entry, e, &ids->by_instance, by_instance, hash_of_instance(ids, i))
        if (e->instance == i)
            return e;
    return NULL;
}

static void insert(struct http_ids *ids, struct consul_id_entry *e)
{
    struct consul_id_entry *before = first_entry(ids, e->kind, e->text);
    list_init(&e->duplicates);
    if (before != NULL) {
        map_remove(&ids->by_text, &before->by_text);
        before->is_newest = false;
        list_push(&before->duplicates, &e->duplicates);
    }
    e->is_newest = true;
    map_insert(&ids->by_text, &e->by_text, hash_of(ids, e->kind, e->text));
    map_insert(&ids->by_instance, &e->by_instance, hash_of_instance(ids, e->instance));
}

/* Must not read the text of any entry, because the spec that owns it may already have been freed. */
static void drop(struct http_ids *ids, struct consul_id_entry *e)
{
    struct consul_id_entry *next = next_entry(e);
    if (e->is_newest)
        map_remove(&ids->by_text, &e->by_text);
    if (e->is_newest && next != NULL) {
        next->is_newest = true;
        map_insert(&ids->by_text, &next->by_text, e->by_text.hash);
    }
    list_remove(&e->duplicates);
    map_remove(&ids->by_instance, &e->by_instance);
    free(e);
}

static void add_entry(struct http_ids *ids, const struct consul_id_entry *e)
{
    struct consul_id_entry *new = malloc(sizeof(*new));
    ids->is_partial |= new == NULL;
    if (new != NULL)
        insert(ids, memcpy(new, e, sizeof(*e)));
}

static void add(struct http_ids *ids, struct instance *i)
{
    const struct instance_spec *d = i->spec;
    const char *node = d != NULL ? spec_local_node(d) : NULL;
    for (uint16_t k = 0; d != NULL && k < d->n_meta; k++) {
        struct consul_id_entry e = {.instance = i, .text = d->more->meta[k].value};
        if (kind_of(&d->more->meta[k], &e.kind))
            add_entry(ids, &e);
    }
    if (node != NULL)
        add_entry(ids, &(struct consul_id_entry){.instance = i, .text = node, .kind = ENTRY_AGENT});
}

static void clear(struct http_ids *ids)
{
    MAP_FOR_EACH_SAFE (struct consul_id_entry, entry, &ids->by_instance, by_instance)
        drop(ids, entry);
}

static void fill(struct http_ids *ids)
{
    ids->is_partial = false;
    for (struct service *s = registry_each(ids->registry, NULL); s != NULL; s = registry_each(ids->registry, s))
        LIST_FOR_EACH (struct instance, instance, &s->ordered, link)
            add(ids, instance);
}

int http_ids_new(struct registry *registry, uint64_t key, struct http_ids **out)
{
    struct http_ids *ids = calloc(1, sizeof(*ids));
    if (ids == NULL || map_init(&ids->by_text) != 0 || map_init(&ids->by_instance) != 0) {
        if (ids != NULL)
            map_fini(&ids->by_text);
        free(ids);
        return ERR_NOMEM;
    }
    ids->registry = registry;
    ids->key = key;
    fill(ids);
    *out = ids;
    return 0;
}

void http_ids_free(struct http_ids *ids)
{
    if (ids == NULL)
        return;
    clear(ids);
    map_fini(&ids->by_text);
    map_fini(&ids->by_instance);
    free(ids);
}

void http_ids_change(struct http_ids *ids, const struct effect *x)
{
    if (x->u.change.instance == NULL || (x->u.change.old_spec == x->u.change.new_spec && !x->u.change.is_removed))
        return;
    for (struct consul_id_entry *e; (e = entry_of(ids, x->u.change.instance)) != NULL;)
        drop(ids, e);
    if (!x->u.change.is_removed)
        add(ids, x->u.change.instance);
}

/* ── lookup ── */

static struct consul_id_entry *lookup(struct http_ids *ids, uint8_t kind, const char *text)
{
    if (ids->is_partial) {
        clear(ids);
        fill(ids);
    }
    return first_entry(ids, kind, text);
}

/* Finds an instance without META_ID by its implicit ServiceID, such as "web:10-0-0-5-8080". */
static struct instance *find_implicit(const struct http_ids *ids, const char *text)
{
    char name[SERVICE_NAME_MAX + 1];
    size_t len = strcspn(text, ":");
    if (text[len] == '\0' || len > SERVICE_NAME_MAX || strlen(text + len + 1) > INSTANCE_ID_MAX)
        return NULL;
    memcpy(name, text, len);
    name[len] = '\0';
    struct instance *i = registry_find(ids->registry, name, text + len + 1);
    return i != NULL && spec_meta(i->spec, META_ID) == NULL ? i : NULL;
}

bool http_has_check(const struct instance *i, const char *check_id, uint16_t *check)
{
    char id[HTTP_ID_MAX];
    for (*check = 0; i != NULL && *check < http_n_checks(i); ++*check)
        if (strcmp(http_check_id(i, *check, id), check_id) == 0)
            return true;
    return false;
}

const char *consul_node_name(const struct http_server *s, const struct instance *i)
{
    const char *node = i != NULL ? spec_meta(i->spec, META_NODE) : s->node;
    if (node == NULL && s->nodes != NULL)
        node = attribute_text(i->spec, ATTRIBUTE_NODE);
    return node != NULL ? node : i->owner != NULL ? i->owner->name : s->node;
}

bool http_is_on_agent(const struct http_server *s, const struct instance *i)
{
    return spec_meta(i->spec, META_NODE) == NULL && strcmp(consul_node_name(s, i), s->node) == 0;
}

const char *http_remote_client(const struct http_call *call, char out[IP_ADDRESS_TEXT_MAX])
{
    const char *text = call->request->forwarded_for;
    if (call->server->nodes == NULL)
        return NULL;
    if (text == NULL || sscanf(text + (text[0] == '['), "%45[0-9a-fA-F.:]", out) != 1)
        return call->request->peer != NULL ? strcpy(out, call->request->peer) : NULL;
    char *dot = strchr(out, '.');
    if (dot != NULL) /* Some load balancers append the port. */
        dot[strcspn(dot, ":")] = '\0';
    return out;
}

/* How well an instance matches a request, best first. */
enum id_rank {
    RANK_OWN_HERE,
    RANK_OWN_ELSEWHERE, /* a remote client registered it at another node */
    RANK_HERE,
    RANK_UNPLACED,  /* an earlier version registered it without recording the node */
    RANK_READ_ONLY, /* any of the above, but the client may not write its service */
    RANK_FORBIDDEN,
    RANK_NONE,
};

struct id_search {
    const struct http_call *call;
    const char *node, *check_id; /* each may be NULL */
    struct instance *best[RANK_NONE];
    bool is_ambiguous[RANK_NONE];
};

static enum id_rank rank_of(const struct id_search *s, const struct instance *i)
{
    char buffer[IP_ADDRESS_TEXT_MAX];
    const struct instance_spec *d = i->spec;
    if (s->node != NULL)
        return strcmp(consul_node_name(s->call->server, i), s->node) == 0 ? RANK_HERE : RANK_NONE;
    const char *client = attribute_text(d, ATTRIBUTE_CLIENT);
    bool is_own = client != NULL && http_remote_client(s->call, buffer) != NULL && strcmp(client, buffer) == 0;
    if (http_is_on_agent(s->call->server, i))
        return is_own ? RANK_OWN_HERE : RANK_HERE;
    if (attribute_count(d, ATTRIBUTE_NODE) > 0 || spec_meta(d, META_NODE) != NULL)
        return is_own ? RANK_OWN_ELSEWHERE : RANK_NONE;
    return d->n_checks > 0 || spec_meta(d, META_ID) != NULL ? RANK_UNPLACED : RANK_NONE;
}

/* Decides between two services with the same ID, so that one token cannot capture the ID of another. */
static bool takes_precedence(const struct access_client *c, const struct instance *i, const struct instance *rival)
{
    bool is_author = access_is_author(c, i->spec);
    return is_author != access_is_author(c, rival->spec) ? is_author : i->order < rival->order;
}

/* Among equals, the first offer wins, which is the newest. */
static void offer(struct id_search *s, struct instance *i)
{
    uint16_t ignored;
    enum id_rank rank = i != NULL ? rank_of(s, i) : RANK_NONE;
    if (rank == RANK_NONE || (s->check_id != NULL && !http_has_check(i, s->check_id, &ignored)))
        return;
    if (!http_is_allowed(s->call, RIGHT_WRITE, i->service->name))
        rank = http_is_allowed(s->call, RIGHT_READ, i->service->name) ? RANK_READ_ONLY : RANK_FORBIDDEN;
    const struct instance *rival = s->best[rank];
    if (rival == NULL || (s->call->server->tokens != NULL && rival->service != i->service &&
                          takes_precedence(&s->call->access, i, rival)))
        s->best[rank] = i;
    else if (rival != i && rival->service == i->service)
        s->is_ambiguous[rank] = rank == RANK_OWN_ELSEWHERE || rank == RANK_UNPLACED;
}

static void offer_all(struct id_search *s, uint8_t kind, const char *text)
{
    for (struct consul_id_entry *e = lookup(s->call->server->ids, kind, text); e != NULL; e = next_entry(e))
        offer(s, e->instance);
    if (kind == ENTRY_SERVICE)
        offer(s, find_implicit(s->call->server->ids, text));
}

static struct instance *best_offer(const struct id_search *s)
{
    for (enum id_rank rank = 0; rank < RANK_NONE; rank++)
        if (s->best[rank] != NULL && !s->is_ambiguous[rank])
            return s->best[rank];
    return NULL;
}

struct instance *http_ids_service(const struct http_call *call, const char *node, const char *service_id)
{
    struct id_search s = {.call = call, .node = node};
    offer_all(&s, ENTRY_SERVICE, service_id);
    return best_offer(&s);
}

/* Default CheckIDs are not indexed, because they contain the ServiceID. */
struct instance *http_ids_check(const struct http_call *call, const char *node, const char *check_id, uint16_t *check)
{
    char id[HTTP_ID_MAX];
    struct id_search s = {.call = call, .node = node, .check_id = check_id};
    offer_all(&s, ENTRY_CHECK, check_id);
    if (has_prefix(check_id, "service:") && strlen(check_id) < sizeof(id)) {
        char *number = strrchr(strcpy(id, check_id + strlen("service:")), ':');
        offer_all(&s, ENTRY_SERVICE, id);
        if (number != NULL) {
            *number = '\0';
            offer_all(&s, ENTRY_SERVICE, id);
        }
    }
    return http_has_check(best_offer(&s), check_id, check) ? best_offer(&s) : NULL;
}

struct instance *http_ids_agent_instance(struct http_ids *ids, const char *node)
{
    struct consul_id_entry *e = lookup(ids, ENTRY_AGENT, node);
    return e != NULL ? e->instance : NULL;
}

struct instance *http_ids_node_instance(struct http_ids *ids, const char *node)
{
    struct consul_id_entry *e = lookup(ids, ENTRY_NODE, node);
    return e != NULL ? e->instance : NULL;
}

struct instance *http_ids_node_next(const struct http_ids *ids, const struct instance *i)
{
    MAP_FOR_EACH_HASH (struct consul_id_entry, e, &ids->by_instance, by_instance, hash_of_instance(ids, i))
        if (e->instance == i && e->kind == ENTRY_NODE && next_entry(e) != NULL)
            return next_entry(e)->instance;
    return NULL;
}

/* ── ID formatting ── */

uint16_t http_n_checks(const struct instance *i)
{
    return i->spec->n_checks > 0 ? i->spec->n_checks : instance_n_checks(i);
}

char *http_service_id(const struct instance *i, char out[HTTP_ID_MAX])
{
    const char *id = spec_meta(i->spec, META_ID);
    if (id != NULL)
        snprintf(out, HTTP_ID_MAX, "%s", id);
    else
        snprintf(out, HTTP_ID_MAX, "%s:%s", i->service->name, i->spec->id);
    return out;
}

const struct check_spec *http_check_spec(const struct instance *i, uint16_t check)
{
    return i->spec->n_checks > 0 ? &i->spec->more->checks[check] : &i->checks->specs[check];
}

char *http_check_id(const struct instance *i, uint16_t check, char out[HTTP_ID_MAX])
{
    char service_id[HTTP_ID_MAX];
    const char *id = spec_check_meta(i->spec, META_CHECK, check);
    if (id == NULL)
        return check_default_id(http_service_id(i, service_id), check, http_n_checks(i), out);
    snprintf(out, HTTP_ID_MAX, "%s", id);
    return out;
}

const char *http_instance_id(const char *service, const char *service_id, const char *node,
                             char out[INSTANCE_ID_MAX + 1], const char **meta_id)
{
    char a[HTTP_ID_MAX], b[HTTP_ID_MAX], qualified[2 * HTTP_ID_MAX];
    size_t len = strlen(service);
    if (service_id == NULL || service_id[0] == '\0')
        service_id = service;
    *meta_id = service_id;
    if (strlen(service_id) >= HTTP_ID_MAX || len >= HTTP_ID_MAX)
        return NULL; /* the caller rejects the overlong value */
    if (strcmp(label_fold(service, a), label_fold(service_id, b)) == 0)
        return NULL;
    if (node != NULL) { /* include the node name, because another node may use the same ServiceID */
        snprintf(qualified, sizeof(qualified), "%s:%.*s", service_id, CONSUL_ID_MAX, node);
        return instance_id_derive(qualified, out);
    }
    if (strncmp(service, service_id, len) == 0 && service_id[len] == ':' && strchr(service_id + len, '_') == NULL &&
        instance_id_check(service_id + len + 1, NULL) == 0) {
        *meta_id = NULL;
        return strcpy(out, service_id + len + 1);
    }
    if (instance_id_check(service_id, NULL) == 0)
        return strcpy(out, service_id);
    return instance_id_derive(service_id, out);
}
