/* A map of small values, ordered by when each was last set. Stores use it for the key-value state that they hold in
 * addition to the registry (store_vtable.kv_put), and for values that they have not written yet. */
#ifndef REGISTRY_KV_H
#define REGISTRY_KV_H

#include <stddef.h>
#include <stdint.h>

#include "base/err.h"
#include "base/list.h"
#include "base/map.h"

#define KEPT_KEY_MAX   200
#define KEPT_VALUE_MAX 65536

typedef int kept_visit(void *arg, const char *key, const void *value, size_t len);

struct kept_value {
    struct map_node by_key;
    struct list link;
    uint32_t mark;    /* For use by the caller. kv_set resets it to 0. */
    size_t len;       /* Length of the value. 0 marks the key for deletion. */
    const char *data; /* The value, stored after the key in the same allocation. */
    char key[];
};

struct kept {
    struct list values;
    struct map by_key;
};

int kept_init(struct kept *k) MUST_CHECK; /* After ERR_NOMEM, only kv_fini may be called. */
/* Both free all entries. After kv_clear the map remains usable. */
void kept_fini(struct kept *k);
void kept_clear(struct kept *k);
/* Stores a copy of the value. Returns ERR_BADARG for an invalid length, or ERR_NOMEM; the map is then unchanged. */
int kept_set(struct kept *k, const char *key, const void *value, size_t len) MUST_CHECK;
struct kept_value *kept_find(const struct kept *k, const char *key); /* Returns NULL if the key is absent. */
/* Removes and frees an entry. */
void kept_drop(struct kept *k, struct kept_value *v);
void kept_move(struct kept *to, struct kept *from, struct kept_value *v); /* `to` must not contain the key yet. */
/* Moves all entries of `older` to the front of `k`. If both contain a key, the value in `k` takes precedence. */
void kept_put_back(struct kept *k, struct kept *older);
/* Calls `each` for every entry in order. Stops at the first nonzero result and returns it. */
int kept_each(const struct kept *k, kept_visit *each, void *arg);

#endif
