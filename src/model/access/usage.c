/* Records which addresses have used each access token. The hashes need no secret seed: admins choose the names, and a
 * name has few addresses. */
#include "model/access/usage.h"

#include <stdlib.h>
#include <string.h>

#include "base/hash.h"
#include "base/xalloc.h"

struct token_usage *usage_find(const struct map *all, const char *name)
{
    MAP_FOR_EACH_HASH (struct token_usage, u, all, node, hash_text(name, 0))
        if (strcmp(u->name, name) == 0)
            return u;
    return NULL;
}

struct token_usage *usage_keep(struct map *all, const char *name)
{
    struct token_usage *u = usage_find(all, name);
    if (u != NULL)
        return u;
    u = xcalloc(1, sizeof(*u) + strlen(name) + 1);
    list_init(&u->uses);
    strcpy(u->name, name);
    map_insert(all, &u->node, hash_text(name, 0));
    return u;
}

static void forget(struct token_usage *u, struct token_use *use)
{
    map_remove(&u->by_address, &use->node);
    list_remove(&use->link);
    free(use);
}

void usage_drop(struct map *all, struct token_usage *u)
{
    if (u == NULL)
        return;
    LIST_WHILE_FIRST (struct token_use, use, &u->uses, link)
        forget(u, use);
    map_remove(all, &u->node);
    map_fini(&u->by_address);
    free(u);
}

void usage_free_all(struct map *all)
{
    MAP_FOR_EACH_SAFE (struct token_usage, u, all, node)
        usage_drop(all, u);
    map_fini(all);
}

static struct token_use *find_or_add(struct token_usage *u, const char *address)
{
    uint64_t hash = hash_text(address, 0);
    MAP_FOR_EACH_HASH (struct token_use, use, &u->by_address, node, hash)
        if (strcmp(use->address, address) == 0)
            return use;
    if (u->by_address.len == USAGE_ADDRESSES_MAX)
        forget(u, CONTAINER_OF(u->uses.next, struct token_use, link));
    struct token_use *added = xmalloc(sizeof(*added));
    strcpy(added->address, address);
    list_init(&added->link);
    map_insert(&u->by_address, &added->node, hash);
    return added;
}

void usage_note(struct token_usage *u, const char *address, uint64_t mono_ms)
{
    struct token_use *use = find_or_add(u, address);
    use->last_ms = mono_ms;
    list_remove(&use->link);
    list_push(&u->uses, &use->link);
    struct token_use *oldest = CONTAINER_OF(u->uses.next, struct token_use, link);
    if (mono_ms - oldest->last_ms > USAGE_IDLE_MAX_MS)
        forget(u, oldest);
}
