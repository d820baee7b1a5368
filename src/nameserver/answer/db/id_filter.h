/* A set of the 32-bit hashes of labels, which lists the recently failed services (nameserver/publish/failed.c). False
 * positives occur with probability n / 2^32; there are no false negatives.
 *
 * Only the control thread writes; readers take no lock. Adding or removing a hash is a single store. A full filter is
 * copied and the old block retired, after which the owner must publish the new pointer. */
#ifndef NAMESERVER_ANSWER_DB_ID_FILTER_H
#define NAMESERVER_ANSWER_DB_ID_FILTER_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/rcu_retire.h"

struct id_filter {
    struct retired retired;
    uint32_t mask;
    uint32_t n_live, n_used; /* n_used includes tombstones. Control thread only. */
    _Atomic uint32_t hashes[];
};

/* Hashes a label, which must be normalised (lower case, '_' replaced by '-'). */
uint32_t id_filter_hash(const void *id, size_t len, uint64_t key);
/* Adds a hash. `*f` is NULL for an empty set. May replace `*f` and retire the old block to `batch`. */
void id_filter_add(struct id_filter **f, uint32_t hash, struct retire_batch *batch);
/* Removes a hash, which must be present. May replace `*f` by a smaller copy, or by NULL if the set has become empty,
 * and retire the old block to `batch`. */
void id_filter_remove(struct id_filter **f, uint32_t hash, struct retire_batch *batch);
/* Returns true if the filter contains the hash. Workers may call this. */
bool id_filter_has(const struct id_filter *f, uint32_t hash);

#endif
