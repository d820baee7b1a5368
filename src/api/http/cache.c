/* A direct-mapped cache of encoded HTTP responses. The key consists of the route, the path argument and the parameters
 * that affect the response. A new entry evicts the previous one in its slot.
 *
 * The version covers more than the service's revision, because check output can change without a new revision. */
#include "api/http/cache.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "api/http/consul/nodes.h"
#include "base/array.h"
#include "base/hash.h"
#include "base/text/ascii.h"
#include "base/text/cstr.h"
#include "base/xalloc.h"

#define SLOTS         256
#define CACHE_KEY_MAX 256
#define SMALL_BYTES   16384              /* a response up to this size is cached even beyond BYTES_MAX */
#define BYTES_MAX     (64 * 1024 * 1024) /* total size of the bodies, including evicted ones that are being sent */

struct http_cache_slot {
    struct http_response *response; /* NULL if the slot is unused */
    const struct http_route *route;
    uint64_t version;
    uint64_t n_requests, generation; /* those of the server when the response was begun */
    size_t len;
    char key[CACHE_KEY_MAX];
};

struct http_cache {
    uint64_t seed;
    size_t bytes;
    struct http_cache_slot slots[SLOTS];
};

struct http_cache_key {
    char text[CACHE_KEY_MAX];
    size_t len; /* 0 if the key is too long, which disables caching */
};

struct http_cache *http_cache_new(uint64_t key)
{
    struct http_cache *c = xcalloc(1, sizeof(*c));
    c->seed = key;
    return c;
}

static void evict(struct http_cache_slot *s)
{
    http_response_unref(s->response);
    s->response = NULL;
}

void http_cache_free(struct http_cache *c)
{
    for (size_t i = 0; c != NULL && i < SLOTS; i++)
        evict(&c->slots[i]);
    free(c);
}

size_t http_cache_bytes(const struct http_cache *c)
{
    return c->bytes;
}

uint64_t http_cache_version(const struct service *s, uint64_t index)
{
    uint64_t version = hash_mix(index, HASH_C1);
    if (s == NULL)
        return version;
    version = hash_mix(version ^ s->policy.answer, HASH_C1); /* A reload changes it without a new revision. */
    return hash_mix(version ^ s->check_changes, HASH_C2);
}

/* While the cache exceeds its size limit, evicts the responses that no request is using. */
static void trim(struct http_cache *c)
{
    for (size_t i = 0; c->bytes > BYTES_MAX && i < SLOTS; i++)
        if (c->slots[i].response != NULL && c->slots[i].response->refs == 1)
            evict(&c->slots[i]);
}

bool http_cache_has_room(struct http_cache *c, const struct http_response *r)
{
    trim(c);
    bool is_counted_here = r->total_bytes == &c->bytes;
    if (!is_counted_here || r->body.failed)
        return false;
    return r->body.len < BYTES_MAX / 2 && c->bytes <= BYTES_MAX;
}

/* ── cache keys ── */

/* Returns true for a query parameter that is left out of the cache key, because it does not affect the response. */
static bool is_ignored_param(const char *name)
{
    static const char *const names[] = {"index", "wait", "token", "dc"};
    for (size_t i = 0; i < ARRAY_LEN(names); i++)
        if (strcmp(names[i], name) == 0)
            return true;
    return false;
}

/* Appends `text` and its NUL. If it does not fit, sets key->len to 0, which marks the key as unusable. */
static void key_append(struct http_cache_key *key, const char *text)
{
    size_t size = strlen(text) + 1;
    if (key->len == 0 || key->len + size > CACHE_KEY_MAX) {
        key->len = 0;
        return;
    }
    memcpy(key->text + key->len, text, size);
    key->len += size;
}

static bool lists_all_services(const struct http_call *call)
{
    return call->route->right == RIGHT_ANY;
}

/* Appends what distinguishes clients that may see different lists of all services. The right to write reveals the
 * output of checks, which the catalog does not have. */
static void key_append_rights(struct http_cache_key *key, const struct http_call *call)
{
    const struct access_client *c = &call->access;
    bool is_catalog = ascii_has_prefix(call->route->pattern, "/v1/catalog/");
    char text[32];
    if (http_is_allowed(call, is_catalog ? RIGHT_READ : RIGHT_WRITE, NULL)) {
        key_append(key, "all");
    } else if (c->operators != NULL && access_is_limited_by_user(c) && *c->verdict == OPERATOR_UNSURE) {
        key->len = 0; /* It may turn out to be an operator while it writes the list. */
    } else if (http_is_allowed(call, RIGHT_READ, NULL) && !access_may_write_some(c)) {
        key_append(key, "read");
    } else {
        snprintf(text, sizeof(text), "%p", (const void *)c->token); /* It is unique within a generation. */
        key_append(key, text);
    }
}

/* Builds the key of a request and returns its slot, or NULL if the request shares no response. */
static struct http_cache_slot *slot_of(struct http_call *call, struct http_cache_key *key)
{
    const struct http_target *t = &call->request->target;
    struct http_cache *c = call->server->cache;
    if (lists_all_services(call) && (call->is_timed_out || http_client_index(call) == 0))
        return NULL;
    key->len = 1;
    key->text[0] = (char)call->is_synced; /* affects the X-Consul-Effective-Consistency header */
    if (cstr_equal(http_param(call, "near"), "_agent"))
        key_append(key, consul_agent_name(call));
    key_append(key, cstr_or_empty(call->args[0]));
    if (lists_all_services(call))
        key_append_rights(key, call);
    else
        key_append(key, http_is_allowed(call, RIGHT_WRITE, call->args[0]) ? "w" : ""); /* affects check output */
    for (size_t i = 0; i < t->n_params; i++) {
        if (is_ignored_param(t->params[i].name))
            continue;
        key_append(key, t->params[i].name);
        key_append(key, t->params[i].value);
    }
    if (key->len == 0)
        return NULL;
    return &c->slots[hash_bytes(key->text, key->len, c->seed ^ (uintptr_t)call->route) % SLOTS];
}

bool http_cache_find(struct http_call *call, uint64_t version)
{
    struct http_cache_key key;
    struct http_cache_slot *s = slot_of(call, &key);
    if (s == NULL || s->response == NULL)
        return false;
    bool has_same_key = s->route == call->route && s->len == key.len && memcmp(s->key, key.text, key.len) == 0;
    if (!has_same_key || s->version != version || s->generation != call->server->generation || s->response->body.failed)
        return false;
    if (lists_all_services(call) && call->request->number > s->n_requests)
        return false;
    http_response_unref(call->response);
    call->response = http_response_ref(s->response);
    return true;
}

void http_cache_put(struct http_call *call, uint64_t version)
{
    struct http_cache *c = call->server->cache;
    struct http_cache_key key;
    struct http_cache_slot *s = slot_of(call, &key);
    if (s == NULL || call->response->body.failed)
        return;
    evict(s);
    trim(c);
    if (c->bytes > BYTES_MAX && call->response->body.len > SMALL_BYTES)
        return;
    s->response = http_response_ref(call->response);
    s->route = call->route;
    s->version = version;
    s->n_requests = call->server->n_requests;
    s->generation = call->server->generation;
    s->len = key.len;
    memcpy(s->key, key.text, key.len);
    c->bytes += s->response->body.len;
    s->response->total_bytes = &c->bytes;
}
