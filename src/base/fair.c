#include "base/fair.h"

#include <stdlib.h>
#include <string.h>

#include "base/hash.h"

int fair_init(struct fair_queue *q, uint32_t limit, uint64_t seed)
{
    *q = (struct fair_queue){.seed = seed, .limit = limit};
    list_init(&q->root.waiting);
    return map_init(&q->shares);
}

void fair_fini(struct fair_queue *q)
{
    MAP_FOR_EACH_SAFE (struct fair_share, s, &q->shares, node)
        free(s);
    map_fini(&q->shares);
}

/* Returns a new reference to the share `name` below `parent`, which is created if necessary, or NULL if out of memory.
 * The keyed hash stands for the name. A collision would only make two siblings use one share. */
static struct fair_share *child_get(struct fair_queue *q, struct fair_share *parent, const char *name)
{
    uint64_t hash = ~parent->node.hash; /* Administrators have no name. */
    if (name != NULL)
        hash = hash_bytes(name, strlen(name), q->seed ^ parent->node.hash);
    MAP_FOR_EACH_HASH (struct fair_share, s, &q->shares, node, hash)
        if (s->parent == parent) {
            s->refs++;
            return s;
        }
    struct fair_share *s = malloc(sizeof(*s));
    if (s == NULL)
        return NULL;
    *s = (struct fair_share){.parent = parent, .refs = 1, .is_admin = name == NULL};
    parent->refs++;
    list_init(&s->turn);
    list_init(&s->waiting);
    map_insert(&q->shares, &s->node, hash);
    return s;
}

struct fair_share *fair_get(struct fair_queue *q, const char *token, const char *service)
{
    struct fair_share *parent = child_get(q, &q->root, token);
    if (parent == NULL)
        return NULL;
    struct fair_share *s = child_get(q, parent, service);
    fair_put(q, parent);
    return s;
}

void fair_put(struct fair_queue *q, struct fair_share *s)
{
    if (s == NULL)
        return;
    s->refs--;
    if (s->refs > 0 || s == &q->root)
        return;
    fair_put(q, s->parent);
    map_remove(&q->shares, &s->node);
    free(s);
}

void fair_push(struct fair_share *s, struct list *item)
{
    if (s->parent != NULL && list_is_empty(&s->waiting))
        fair_push(s->parent, &s->turn); /* With its first item, the share joins its parent's queue. */
    list_push(&s->waiting, item);
}

void fair_remove(struct fair_share *s, struct list *item)
{
    list_remove(item);
    if (s->parent != NULL && list_is_empty(&s->waiting))
        fair_remove(s->parent, &s->turn); /* With its last item, the share leaves its parent's queue. */
}

/* Returns how many slots the token may occupy now. A token may use half of what the other tokens leave free, and the
 * administrators seven eighths. */
static int64_t token_limit(const struct fair_queue *q, const struct fair_share *token)
{
    int64_t left = (int64_t)q->limit - (q->root.running - token->running);
    if (token->is_admin)
        return left - left / 8;
    return left - left / 2;
}

/* Apart from the token's limit, a service may take three quarters of the slots that the token's other services leave
 * free, scaled by the fraction that is free. The scaling stops a client from gaining much by adding services. */
bool fair_is_full(const struct fair_queue *q, const struct fair_share *s)
{
    int64_t limit = token_limit(q, s->parent);
    if (s->parent->running >= limit)
        return true;
    int64_t left = limit - (s->parent->running - s->running); /* what the token's other services leave free */
    /* The part is 3/4 * left * (left / limit), compared here without a division. */
    return 4 * limit * s->running >= 3 * left * left;
}

struct list *fair_peek(const struct fair_queue *q)
{
    LIST_FOR_EACH (struct fair_share, token, &q->root.waiting, turn)
        if (token->running < token_limit(q, token))
            LIST_FOR_EACH (struct fair_share, service, &token->waiting, turn)
                if (!fair_is_full(q, service))
                    return service->waiting.next;
    return NULL;
}

void fair_start(struct fair_share *s, struct list *item)
{
    fair_remove(s, item);
    s->refs++;
    for (; s != NULL; s = s->parent) {
        s->running++;
        if (s->parent != NULL && !list_is_empty(&s->waiting)) {
            list_remove(&s->turn);
            list_push(&s->parent->waiting, &s->turn);
        }
    }
}

void fair_finish(struct fair_queue *q, struct fair_share *s)
{
    for (struct fair_share *at = s; at != NULL; at = at->parent)
        at->running--;
    fair_put(q, s);
}
