/* The ways in which a user can refer to an instance. The server selects by them for FIND, and the client ranks the
 * results. */
#ifndef MODEL_SPEC_MATCH_H
#define MODEL_SPEC_MATCH_H

#include "model/spec/spec.h"

/* Only the matches of the highest kind count. */
enum match_kind { MATCH_NONE, MATCH_CONTAINER, MATCH_STATED_ID, MATCH_EXACT };

/* Compares `name` with an instance's ID, its stated ID, and the name and ID of its container. `stated_id` and `source`
 * may be NULL. */
enum match_kind match_id(const char *name, const char *id, const char *stated_id, const char *source);
/* Returns true if `text`, which may be a v4,v6 pair, includes all of `wanted`. */
bool match_address_text(const char *text, const struct address *wanted);
/* The same for any address of an instance, including those for other regions, and `resolved`, which may be NULL. */
bool match_address(const struct instance_spec *d, const struct address_set *resolved, const struct address *wanted);

/* Returns true if match_address may find the instance by an IP address other than its registered ones. */
static inline bool spec_has_indirect_addresses(const struct instance_spec *d)
{
    return d->has_host || spec_extra(d)->n_addresses > 0;
}

#endif
