/* What the log of the etcd model says of a cluster: values are read as an operator would read them, not by the code
 * that is tested (cluster/record.h has their format). */
#ifndef TESTS_SIM_WITNESS_H
#define TESTS_SIM_WITNESS_H

#include "registry/registry.h"
#include "tests/lib/fakes/etcd_store.h"

/* "word text" on a line of its own, before an empty one; "": it is not there. Returns out. */
const char *witness_word(const struct etcd_kv *kv, const char *name, char out[32]);
uint64_t witness_number(const struct etcd_kv *kv, const char *name);
/* Not a held id, not a delete. NULL is allowed. */
bool witness_is_instance(const struct etcd_change *c);
/* Why an instance went: as its writer told all others. */
enum change_kind witness_reason(const struct etcd_store *s, const struct etcd_change *c);

#endif
