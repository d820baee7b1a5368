/* Which instances are at an address: for the control thread, which finds them, and for readers, who only ask whether
 * there are any. A set of 64-bit words, 11 to 13 bytes for each address of an instance where there are many; nothing of
 * an instance is looked at.
 *
 *     hash of an address ─► shard (13 bits) ─► words: [ the other 19 bits | pointer 45 ] [..] [..]   linear probing
 *                                                                             └─► an instance
 *     more than ADDRESSES_TOGETHER of one hash:                               └─► a set of words for them alone
 *
 * An address whose hash is not in it has no instance; one whose hash is may have some (a chance of n / 2^32 for one
 * that has none), so who finds instances compares. One writer, the control thread; readers take no lock. */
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
    _Atomic(struct address_words *) shards[ADDRESSES_SHARDS]; /* NULL: empty */
};

/* When there are no readers any more. */
void addresses_fini(struct addresses *a);
uint32_t addresses_hash(const void *address, size_t len, uint64_t key);
/* Nothing happens if it is there already. ERR_NOMEM: nothing has changed. */
int addresses_add(struct addresses *a, uint32_t hash, const struct instance *i, struct retire_batch *batch) MUST_CHECK;
/* Nothing happens if it is not there. */
void addresses_remove(struct addresses *a, uint32_t hash, const struct instance *i, struct retire_batch *batch);
/* Calls `each` for the instances of a hash, in no order, until it returns false. */
void addresses_each(const struct addresses *a, uint32_t hash, bool (*each)(void *arg, struct instance *i), void *arg);
/* Readers. */
bool addresses_has(const struct addresses *a, uint32_t hash);

#endif
