#include "base/fair.h"

#include <stdlib.h>

#include "base/hash.h"
#include "base/minmax.h"
#include "base/xalloc.h"

void fair_init(struct fair_queue *q, uint32_t limit, uint64_t seed)
{
    *q = (struct fair_queue){.seed = seed, .limit = limit};
    list_init(&q->root.waiting);
    list_init(&q->root.children);
}

void fair_fini(struct fair_queue *q)
{
    map_free_entries(&q->shares, offsetof(struct fair_share, node));
}

/* Returns a new reference to the share `name` below `parent`, which is created if necessary.
 * The keyed hash stands for the name. A collision would only make two siblings use one share. */
static struct fair_share *child_get(struct fair_queue *q, struct fair_share *parent, const char *name)
{
    uint64_t hash = ~parent->node.hash; /* Administrators have no name. */
    if (name != NULL)
        hash = hash_text(name, q->seed ^ parent->node.hash);
    MAP_FOR_EACH_HASH (struct fair_share, s, &q->shares, node, hash)
        if (s->parent == parent) {
            s->refs++;
            return s;
        }

    struct fair_share *s = xmalloc(sizeof(*s));
    *s = (struct fair_share){.parent = parent, .refs = 1, .is_admin = name == NULL};
    parent->refs++;
    list_init(&s->turn);
    list_init(&s->waiting);
    list_init(&s->children);
    list_push(&parent->children, &s->sibling);
    parent->n_children++;
    map_insert(&q->shares, &s->node, hash);
    return s;
}

struct fair_share *fair_get(struct fair_queue *q, const char *token, const char *service)
{
    struct fair_share *parent = child_get(q, &q->root, token);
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
    list_remove(&s->sibling);
    s->parent->n_children--;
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
    int64_t n_others = q->root.running - token->running;
    if (!token->is_admin)
        return fair_half(q->limit, n_others);
    int64_t left = q->limit - n_others;
    return left - left / 8;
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

/* Dequeues an item, and moves its service and token to the back of their queues. */
static void end_turn(struct fair_share *s, struct list *item)
{
    fair_remove(s, item);
    for (; s->parent != NULL; s = s->parent)
        if (!list_is_empty(&s->waiting))
            list_move(&s->parent->waiting, &s->turn);
}

void fair_start(struct fair_share *s, struct list *item)
{
    end_turn(s, item);
    s->refs++;
    for (; s != NULL; s = s->parent)
        s->running++;
}

void fair_finish(struct fair_queue *q, struct fair_share *s)
{
    for (struct fair_share *at = s; at != NULL; at = at->parent)
        at->running--;
    fair_put(q, s);
}

void fair_push_first(struct fair_share *s, struct list *item)
{
    fair_push(s, item);
    list_remove(item);
    list_push(s->waiting.next, item);
}

size_t fair_count(const struct fair_queue *q)
{
    size_t n = 0;
    LIST_FOR_EACH (const struct fair_share, token, &q->root.waiting, turn)
        LIST_FOR_EACH (const struct fair_share, service, &token->waiting, turn)
            for (const struct list *at = service->waiting.next; at != &service->waiting; at = at->next)
                n++;
    return n;
}

struct list *fair_pop(struct fair_queue *q)
{
    if (fair_is_empty(q))
        return NULL;
    struct fair_share *token = CONTAINER_OF(q->root.waiting.next, struct fair_share, turn);
    struct fair_share *service = CONTAINER_OF(token->waiting.next, struct fair_share, turn);
    struct list *item = service->waiting.next;
    end_turn(service, item);
    return item;
}

void fair_occupy(struct fair_share *s, struct list *item, uint32_t n_slots)
{
    fair_push(s, item);
    for (; s != NULL; s = s->parent)
        s->running += n_slots;
}

void fair_release(struct fair_share *s, struct list *item, uint32_t n_slots)
{
    fair_remove(s, item);
    for (; s != NULL; s = s->parent)
        s->running -= n_slots;
}

struct fair_share *fair_largest(struct fair_queue *q)
{
    struct fair_share *largest = CONTAINER_OF(q->root.children.next, struct fair_share, sibling);
    LIST_FOR_EACH (struct fair_share, token, &q->root.children, sibling)
        if (token->running > largest->running)
            largest = token;
    uint32_t average = MAX(largest->running / largest->n_children, 1);
    for (;;) { /* Smaller services move to the back, so that the next call need not pass them again. */
        struct fair_share *service = CONTAINER_OF(largest->children.next, struct fair_share, sibling);
        if (service->running >= average)
            return service;
        list_move(&largest->children, &service->sibling);
    }
}

/* Each round meets the demands up to the level, and divides the rest equally among the larger ones. */
uint64_t fair_level(const struct list *demands, uint64_t total)
{
    uint64_t level = 0;
    for (;;) {
        uint64_t left = total;
        uint64_t n_larger = 0;
        LIST_FOR_EACH (const struct fair_demand, demand, demands, link)
            if (demand->amount <= level)
                left -= demand->amount;
            else
                n_larger++;
        if (n_larger == 0)
            return total;
        if (left / n_larger <= level)
            return level;
        level = left / n_larger;
    }
}
