/* A map of small values, ordered by when each was last set. Stores use it for the key-value state that they hold in
 * addition to the registry (store_vtable.kv_put), and for values that they have not written yet. */
#ifndef MODEL_REGISTRY_KV_H
#define MODEL_REGISTRY_KV_H

#include <stddef.h>
#include <stdint.h>

#include "base/err.h"
#include "base/list.h"
#include "base/map.h"

#define KV_KEY_MAX   200
#define KV_VALUE_MAX 65536

typedef int kv_visit_fn(void *arg, const char *key, const void *value, size_t len);

struct kv_entry {
    struct map_node by_key;
    struct list link;
    uint32_t mark;    /* For use by the caller. kv_set resets it to 0. */
    size_t len;       /* Length of the value. 0 marks the key for deletion. */
    const char *data; /* The value, stored after the key in the same allocation. */
    char key[];
};

struct kv {
    struct list values;
    struct map by_key;
};

void kv_init(struct kv *k);
/* Frees all entries and the map's own memory. */
void kv_fini(struct kv *k);
/* Frees all entries. The map remains usable. */
void kv_clear(struct kv *k);
/* Stores a copy of the value. Returns ERR_BADARG for an invalid length; the map is then unchanged. */
int kv_set(struct kv *k, const char *key, const void *value, size_t len) MUST_CHECK;
struct kv_entry *kv_find(const struct kv *k, const char *key); /* Returns NULL if the key is absent. */
/* Removes and frees an entry. */
void kv_remove(struct kv *k, struct kv_entry *v);
void kv_move(struct kv *to, struct kv *from, struct kv_entry *v); /* `to` must not contain the key yet. */
/* Moves all entries of `older` to the front of `k`. If both contain a key, the value in `k` takes precedence. */
void kv_merge_older(struct kv *k, struct kv *older);
/* Calls `each` for every entry in order. Stops at the first nonzero result and returns it. */
int kv_each(const struct kv *k, kv_visit_fn *each, void *arg);

#endif
