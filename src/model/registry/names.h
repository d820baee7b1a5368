/* Normalizes and hashes service names and instance IDs, finds services by them, and rejects the names that a
 * registration may not use. */
#ifndef MODEL_REGISTRY_NAMES_H
#define MODEL_REGISTRY_NAMES_H

#include <string.h>

#include "base/hash.h"
#include "model/registry/entry.h"

#define FOLDED_MAX 64 /* Buffer size for a normalized service name or instance ID. */
_Static_assert(FOLDED_MAX > SERVICE_NAME_MAX && FOLDED_MAX > INSTANCE_ID_MAX, "a folded name must fit");

/* Normalizes `name` into `out` with label_fold. Returns its length, or 0 if it is too long. */
static inline size_t fold_name(const char *name, char out[FOLDED_MAX])
{
    size_t len = strnlen(name, FOLDED_MAX);
    if (len == FOLDED_MAX)
        return 0;
    label_fold(name, out);
    return len;
}

/* Hashes a normalized name with the registry's key. */
static inline uint64_t name_hash(const struct registry *r, const char *folded, size_t len)
{
    return hash_bytes(folded, len, r->key);
}

/* Finds a service, even one that clients cannot see because it has no registered instances. Returns NULL if absent. */
struct service_entry *service_find(const struct registry *r, const char *name);

/* Returns whether registry_reserve reserved the name "id.service", or "service" if `id` is NULL. Ignores case. */
bool is_reserved(const struct registry *r, const char *service, const char *id);
/* Returns ERR_BADARG if a name is reserved, or if the service name ends in a served domain. */
int check_name_conflicts(const struct registry *r, const struct entry *e, const struct instance_spec *spec,
                         struct err *x) MUST_CHECK;

#endif
