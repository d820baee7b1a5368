/* Small values by key: what a store keeps beside the registry (store_vtable.keep), or has still to write. In the order
 * in which they were last set. */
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
    uint32_t mark;    /* the user's; 0 when it is set */
    size_t len;       /* 0: the key is to be forgotten */
    const char *data; /* behind the key */
    char key[];
};

struct kept {
    struct list values;
    struct map by_key;
};

int kept_init(struct kept *k) MUST_CHECK; /* ERR_NOMEM: only kept_fini may follow */
void kept_fini(struct kept *k);
void kept_clear(struct kept *k);
/* ERR_BADARG: too long. ERR_NOMEM: nothing has changed. */
int kept_set(struct kept *k, const char *key, const void *value, size_t len) MUST_CHECK;
struct kept_value *kept_find(const struct kept *k, const char *key); /* NULL: there is none */
void kept_drop(struct kept *k, struct kept_value *v);
void kept_move(struct kept *to, struct kept *from, struct kept_value *v); /* `to` has none of that key */
/* Those of `older` come before what `k` has; where both have one that of `k` stays. `older` is empty then. */
void kept_put_back(struct kept *k, struct kept *older);
/* Each in order; a result other than 0 ends it and is returned. */
int kept_each(const struct kept *k, kept_visit *each, void *arg);

#endif
