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

#define ADDRESSES_SHARDS   8192
#define ADDRESSES_TOGETHER 8

struct instance;
struct address_words;

struct addresses {
    _Atomic(struct address_words *) shards[ADDRESSES_SHARDS]; /* NULL for an empty shard. */
};

/* Frees the index's memory. All readers must have stopped. */
void addresses_fini(struct addresses *a);
/* Hashes a binary IPv4 or IPv6 address for the functions below. */
uint32_t addresses_hash(const void *address, size_t len, uint64_t key);
/* Adds the instance unless it is present. Replaced blocks go to `batch`. On ERR_NOMEM the index is unchanged. */
int addresses_add(struct addresses *a, uint32_t hash, const struct instance *i, struct retire_batch *batch) MUST_CHECK;
/* Removes the instance if it is present. Replaced blocks go to `batch`. */
void addresses_remove(struct addresses *a, uint32_t hash, const struct instance *i, struct retire_batch *batch);
/* Calls `each` for every instance with this address hash, in unspecified order, until it returns false. */
void addresses_each(const struct addresses *a, uint32_t hash, bool (*each)(void *arg, struct instance *i), void *arg);
/* Returns true if any instance has this address hash. Workers may call this. */
bool addresses_has(const struct addresses *a, uint32_t hash);

#endif
