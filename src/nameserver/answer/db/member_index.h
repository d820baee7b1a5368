/* Defines the hash index that finds an instance by its DNS name, ID.SERVICE. Instance names are too numerous for the
 * name table; here each takes 11 to 13 bytes in a large index.
 *
 *     hash ─► shard (13 bits) ─► words: [ other 19 hash bits | pointer 45 ] [..] [..]   linear probing
 *                                                               └─► a member
 *
 * False positives occur with probability n / 2^32, so the caller must compare the keys of the members found. Only the
 * control thread writes; readers take no lock. */
#ifndef NAMESERVER_ANSWER_DB_MEMBER_INDEX_H
#define NAMESERVER_ANSWER_DB_MEMBER_INDEX_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/rcu_retire.h"

#define MEMBER_INDEX_SHARDS 8192

struct member;
struct index_block;

struct member_index {
    _Atomic(struct index_block *) shards[MEMBER_INDEX_SHARDS]; /* NULL for an empty shard. */
};

/* Frees the index's memory. All readers must have stopped. */
void member_index_fini(struct member_index *a);
/* Hashes two normalised labels in wire format, for the functions below. */
uint32_t member_index_hash(const void *bytes, size_t len, uint64_t key);
/* Adds an entry. Replaced blocks go to `batch`. */
void member_index_add(struct member_index *a, uint32_t hash, const struct member *m, struct retire_batch *batch);
/* Replaces the entry of `old` by `next`, so that readers always find one of them. Removes
 * the entry if `next` is NULL. Replaced blocks go to `batch`. */
void member_index_replace(struct member_index *a, uint32_t hash, const struct member *old, const struct member *next,
                          struct retire_batch *batch);
/* Calls `each` for every member with this hash, in unspecified order, until it returns false. Workers may call this. */
void member_index_each(const struct member_index *a, uint32_t hash, bool (*each)(void *arg, const struct member *m),
                       void *arg);
/* Stores the most likely member for each of `n` hashes in `out`, if it has one, and returns their number. The lookups
 * overlap their cache misses, so this serves to prefetch for member_index_each. Workers may call this. */
size_t member_index_guess(const struct member_index *a, const uint32_t *hashes, size_t n, const struct member **out);

#endif
