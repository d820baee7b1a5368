/* Entries are in a hash map for lookup and in a list for ordering. After initialization, only kv_set can fail. */
#include "registry/kv.h"

#include <stdlib.h>
#include <string.h>

#include "base/hash.h"

static uint64_t hash_of(const char *key)
{
    return hash_bytes(key, strlen(key), 0); /* The server generates the keys, so a fixed seed is safe. */
}

int kept_init(struct kept *k)
{
    list_init(&k->values);
    return map_init(&k->by_key);
}

void kept_drop(struct kept *k, struct kept_value *v)
{
    map_remove(&k->by_key, &v->by_key);
    list_remove(&v->link);
    free(v);
}

void kept_clear(struct kept *k)
{
    while (!list_is_empty(&k->values))
        kept_drop(k, CONTAINER_OF(k->values.next, struct kept_value, link));
}

void kept_fini(struct kept *k)
{
    kept_clear(k);
    map_fini(&k->by_key);
}

struct kept_value *kept_find(const struct kept *k, const char *key)
{
    struct map_node *n = map_first(&k->by_key, hash_of(key));
    while (n != NULL && strcmp(CONTAINER_OF(n, struct kept_value, by_key)->key, key) != 0)
        n = map_next(n);
    return n != NULL ? CONTAINER_OF(n, struct kept_value, by_key) : NULL;
}

int kept_set(struct kept *k, const char *key, const void *value, size_t len)
{
    size_t size = strlen(key) + 1;
    if (size == 1 || size > KEPT_KEY_MAX + 1 || len > KEPT_VALUE_MAX)
        return ERR_BADARG;
    struct kept_value *v = malloc(sizeof(*v) + size + len), *old = kept_find(k, key);
    if (v == NULL)
        return ERR_NOMEM;
    *v = (struct kept_value){.len = len, .data = v->key + size};
    memcpy(v->key, key, size);
    if (len > 0)
        memcpy(v->key + size, value, len);
    if (old != NULL)
        kept_drop(k, old);
    map_insert(&k->by_key, &v->by_key, hash_of(key));
    list_push(&k->values, &v->link);
    return 0;
}

void kept_move(struct kept *to, struct kept *from, struct kept_value *v)
{
    map_remove(&from->by_key, &v->by_key);
    list_remove(&v->link);
    map_insert(&to->by_key, &v->by_key, hash_of(v->key));
    list_push(&to->values, &v->link);
}

void kept_put_back(struct kept *k, struct kept *older)
{
    struct list newer;
    list_init(&newer);
    list_splice(&newer, &k->values);
    while (!list_is_empty(&older->values)) {
        struct kept_value *v = CONTAINER_OF(older->values.next, struct kept_value, link);
        if (kept_find(k, v->key) != NULL)
            kept_drop(older, v);
        else
            kept_move(k, older, v);
    }
    list_splice(&k->values, &newer);
}

int kept_each(const struct kept *k, kept_visit *each, void *arg)
{
    int rc = 0;
    for (struct list *at = k->values.next; at != &k->values && rc == 0; at = at->next) {
        const struct kept_value *v = CONTAINER_OF(at, struct kept_value, link);
        rc = each(arg, v->key, v->data, v->len);
    }
    return rc;
}
