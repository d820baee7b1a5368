/* Indexes the instances whose IDs end in an agent's suffix, so that the AGENT command finds an agent's instances
 * without scanning all.
 *
 * It is a fixed table of lists, because any number of IDs may share a suffix, as in db-1-internal, and a list removes
 * each in constant time. Only an entry with such an ID has a list node. */
#ifndef MODEL_REGISTRY_AGENTS_H
#define MODEL_REGISTRY_AGENTS_H

#include "model/registry/entry.h"

struct agent_entry { /* The allocation of an entry that has has_agent_suffix set. */
    struct list link;
    struct entry entry;
};

static inline struct agent_entry *agent_entry_of(struct entry *e)
{
    return CONTAINER_OF(e, struct agent_entry, entry);
}

/* Returns whether a normalized ID has AGENT_SUFFIX_LEN bytes after its last hyphen. */
bool id_has_agent_suffix(const char *folded);
/* Adds an entry that has become registered to the index, or removes one that no longer is. */
void agents_update(struct registry *r, struct entry *e);

#endif
