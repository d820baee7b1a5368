/* Entries are in a hash map for lookup and in a list for ordering. After initialization, only kv_set can fail. */
#include "registry/kv.h"

#include <stdlib.h>
#include <string.h>

#include "base/hash.h"

static uint64_t hash_of(const char *key)
{
    return hash_bytes(key, strlen(key), 0); /* The server generates the keys, so a fixed seed is safe. */
}

int kv_init(struct kv *k)
{
    list_init(&k->values);
    return map_init(&k->by_key);
}

void kv_remove(struct kv *k, struct kv_entry *v)
{
    map_remove(&k->by_key, &v->by_key);
    list_remove(&v->link);
    free(v);
}

void kv_clear(struct kv *k)
{
    while (!list_is_empty(&k->values))
        kv_remove(k, CONTAINER_OF(k->values.next, struct kv_entry, link));
}

void kv_fini(struct kv *k)
{
    kv_clear(k);
    map_fini(&k->by_key);
}

struct kv_entry *kv_find(const struct kv *k, const char *key)
{
    struct map_node *n = map_first(&k->by_key, hash_of(key));
    while (n != NULL && strcmp(CONTAINER_OF(n, struct kv_entry, by_key)->key, key) != 0)
        n = map_next(n);
    return n != NULL ? CONTAINER_OF(n, struct kv_entry, by_key) : NULL;
}

int kv_set(struct kv *k, const char *key, const void *value, size_t len)
{
    size_t size = strlen(key) + 1;
    if (size == 1 || size > KV_KEY_MAX + 1 || len > KV_VALUE_MAX)
        return ERR_BADARG;
    struct kv_entry *v = malloc(sizeof(*v) + size + len), *old = kv_find(k, key);
    if (v == NULL)
        return ERR_NOMEM;
    *v = (struct kv_entry){.len = len, .data = v->key + size};
    memcpy(v->key, key, size);
    if (len > 0)
        memcpy(v->key + size, value, len);
    if (old != NULL)
        kv_remove(k, old);
    map_insert(&k->by_key, &v->by_key, hash_of(key));
    list_push(&k->values, &v->link);
    return 0;
}

void kv_move(struct kv *to, struct kv *from, struct kv_entry *v)
{
    map_remove(&from->by_key, &v->by_key);
    list_remove(&v->link);
    map_insert(&to->by_key, &v->by_key, hash_of(v->key));
    list_push(&to->values, &v->link);
}

void kv_merge_older(struct kv *k, struct kv *older)
{
    struct list newer;
    list_init(&newer);
    list_splice(&newer, &k->values);
    while (!list_is_empty(&older->values)) {
        struct kv_entry *v = CONTAINER_OF(older->values.next, struct kv_entry, link);
        if (kv_find(k, v->key) != NULL)
            kv_remove(older, v);
        else
            kv_move(k, older, v);
    }
    list_splice(&k->values, &newer);
}

int kv_each(const struct kv *k, kv_visit_fn *each, void *arg)
{
    int rc = 0;
    for (struct list *at = k->values.next; at != &k->values && rc == 0; at = at->next) {
        const struct kv_entry *v = CONTAINER_OF(at, struct kv_entry, link);
        rc = each(arg, v->key, v->data, v->len);
    }
    return rc;
}
