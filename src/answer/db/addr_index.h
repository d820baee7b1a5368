/* Index from IP address to instances, for reverse lookups. The control thread enumerates the instances; workers only
 * test whether there are any. A large index takes 11 to 13 bytes per instance address. Instance pointers are never
 * dereferenced here.
 *
 *     address hash ─► shard (13 bits) ─► words: [ other 19 hash bits | pointer 45 ] [..] [..]   linear probing
 *                                                                       └─► an instance
 *     more than ADDR_INDEX_INLINE_MAX instances with one hash:          └─► an overflow block of words
 *
 * False positives occur with probability n / 2^32, so the caller must compare the addresses of the instances found.
 * There are no false negatives. Only the control thread writes; readers take no lock. */
#ifndef ANSWER_DB_ADDR_INDEX_H
#define ANSWER_DB_ADDR_INDEX_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/err.h"
#include "base/rcu_retire.h"

#define ADDR_INDEX_SHARDS     8192
#define ADDR_INDEX_INLINE_MAX 8

struct instance;
struct addr_block;

struct addr_index {
    _Atomic(struct addr_block *) shards[ADDR_INDEX_SHARDS]; /* NULL for an empty shard. */
};

/* Frees the index's memory. All readers must have stopped. */
void addr_index_fini(struct addr_index *a);
/* Hashes a binary IPv4 or IPv6 address for the functions below. */
uint32_t addr_index_hash(const void *address, size_t len, uint64_t key);
/* Adds the instance unless it is present. Replaced blocks go to `batch`. On ERR_NOMEM the index is unchanged. */
int addr_index_add(struct addr_index *a, uint32_t hash, const struct instance *i,
                   struct retire_batch *batch) MUST_CHECK;
/* Removes the instance if it is present. Replaced blocks go to `batch`. */
void addr_index_remove(struct addr_index *a, uint32_t hash, const struct instance *i, struct retire_batch *batch);
/* Calls `each` for every instance with this address hash, in unspecified order, until it returns false. */
void addr_index_each(const struct addr_index *a, uint32_t hash, bool (*each)(void *arg, struct instance *i), void *arg);
/* Returns true if any instance has this address hash. Workers may call this. */
bool addr_index_has(const struct addr_index *a, uint32_t hash);

#endif
