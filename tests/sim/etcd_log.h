/* Reads the cluster's records from the etcd model's log, independently of the parser under test. cluster/store/record.h
 * defines their format. */
#ifndef TESTS_SIM_ETCD_LOG_H
#define TESTS_SIM_ETCD_LOG_H

#include "model/registry/registry.h"
#include "tests/lib/fakes/etcd_store.h"

/* Finds the line "NAME VALUE" in a record's header, which ends at the first empty line. Copies VALUE, or "" if the
 * field is absent, to `out` and returns `out`. */
const char *etcd_log_field(const struct etcd_kv *kv, const char *name, char out[32]);
uint64_t etcd_log_number(const struct etcd_kv *kv, const char *name);
/* Returns true if the change writes a registered instance, and false for a delete, a re-registration block or NULL. */
bool etcd_log_is_instance(const struct etcd_change *c);
/* Returns why an instance was removed, as recorded in the `last` key by the same transaction. */
enum change_kind etcd_log_reason(const struct etcd_store *s, const struct etcd_change *c);

#endif
