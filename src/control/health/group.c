/* Groups the health checks that are probed early after the same event, such as a closed connection to their common
 * target. A group exists only while it has members, so its rate limit is forgotten with the last one. */
#include "control/health/group.h"

#include <stdlib.h>
#include <string.h>

#include "base/hash.h"
#include "base/xalloc.h"
#include "model/spec/spec.h"

uint64_t group_tag_hash(const char *folded_service, const char *tag, uint64_t seed)
{
    char folded_tag[TAG_NAME_MAX + 1];
    uint64_t service_hash = hash_bytes(folded_service, strlen(folded_service), seed);
    return hash_bytes(label_fold(tag, folded_tag), strlen(tag), service_hash);
}

struct slot_group *group_find(const struct map *groups, uint64_t hash)
{
    return map_entry(map_first(groups, hash), offsetof(struct slot_group, node));
}

void group_join(struct map *groups, struct group_member *member, uint64_t hash)
{
    struct slot_group *group = group_find(groups, hash);
    if (group == NULL) {
        group = xcalloc(1, sizeof(*group));
        list_init(&group->members);
        map_insert(groups, &group->node, hash);
    }
    member->group = group;
    list_push(&group->members, &member->link);
}

void group_leave(struct map *groups, struct group_member *member)
{
    struct slot_group *group = member->group;
    if (group == NULL)
        return;
    member->group = NULL;
    list_remove(&member->link);
    if (list_is_empty(&group->members)) {
        map_remove(groups, &group->node);
        free(group);
    }
}

void groups_fini(struct map *groups)
{
    map_free_entries(groups, offsetof(struct slot_group, node));
}
