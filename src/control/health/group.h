/* Groups the health checks that are probed early after the same event, and limits how often each group is triggered.
 * The groups are kept in a map by a hash, which is their whole identity: a collision causes only a needless probe. */
#ifndef CONTROL_HEALTH_GROUP_H
#define CONTROL_HEALTH_GROUP_H

#include <stdint.h>

#include "base/list.h"
#include "base/map.h"

struct slot_group {
    struct map_node node;
    struct list members;
    uint64_t bucket_empty_ms; /* time at which the leaky bucket of events is empty */
};

struct group_member {
    struct slot_group *group; /* NULL unless it has joined one */
    struct list link;
};

/* Returns the hash for the checks that decide `tag` in a service. `tag` must satisfy tag_is_name. */
uint64_t group_tag_hash(const char *folded_service, const char *tag, uint64_t seed);
/* Returns NULL if the group has no members. */
struct slot_group *group_find(const struct map *groups, uint64_t hash);
/* Adds `member` to the group with this hash, which is created if necessary. */
void group_join(struct map *groups, struct group_member *member, uint64_t hash);
/* Removes `member` from its group, if it is in one, and frees a group that becomes empty. */
void group_leave(struct map *groups, struct group_member *member);
/* Frees the map and its groups, without accessing their members. */
void groups_fini(struct map *groups);

#endif
