/* Intrusive doubly linked list.
 *
 *     struct job { struct list link; int n; };
 *     struct list jobs;
 *     list_init(&jobs);
 *     list_push(&jobs, &job->link);                      // at the tail
 *     for (struct list *at = jobs.next; at != &jobs; at = at->next)
 *         use(CONTAINER_OF(at, struct job, link));
 *     list_remove(&job->link);                           // safe when already removed
 */
#ifndef BASE_LIST_H
#define BASE_LIST_H

#include <stdbool.h>
#include <stddef.h>

#define CONTAINER_OF(ptr, type, member) ((type *)(void *)((char *)(ptr)-offsetof(type, member)))

struct list {
    struct list *next, *prev;
};

static inline void list_init(struct list *l) /* Initializes an empty list or an unlinked node. */
{
    l->next = l->prev = l;
}

static inline bool list_is_empty(const struct list *l) /* True for an empty list or an unlinked node. */
{
    return l->next == l;
}

static inline void list_push(struct list *head, struct list *node) /* Appends `node` at the tail. */
{
    node->prev = head->prev;
    node->next = head;
    head->prev->next = node;
    head->prev = node;
}

/* Unlinks `node` and reinitializes it, so that removing it again is harmless. */
static inline void list_remove(struct list *node)
{
    node->prev->next = node->next;
    node->next->prev = node->prev;
    list_init(node);
}

/* Moves a node from its list, if any, to the tail of `head`. */
static inline void list_move(struct list *head, struct list *node)
{
    list_remove(node);
    list_push(head, node);
}

/* Moves all nodes of `from` to the tail of `to`, leaving `from` empty. */
static inline void list_splice(struct list *to, struct list *from)
{
    if (list_is_empty(from))
        return;
    from->next->prev = to->prev;
    to->prev->next = from->next;
    from->prev->next = to;
    to->prev = from->prev;
    list_init(from);
}

/* Returns the entry that embeds `node` at `offset`, or NULL if `node` is the head. */
static inline void *list_entry(const struct list *head, struct list *node, size_t offset)
{
    return node != head ? (char *)node - offset : NULL;
}

/* Declares `type *item` and iterates over the entries, which are linked through `member`. `head` is evaluated
 * repeatedly. Only the SAFE variant allows the body to remove or free `item`. */
#define LIST_FOR_EACH(type, item, head, member)                                                                        \
    for (type *item = list_entry(head, (head)->next, offsetof(type, member)); item != NULL;                            \
         item = list_entry(head, item->member.next, offsetof(type, member)))
#define LIST_FOR_EACH_SAFE(type, item, head, member)                                                                   \
    for (type *item = list_entry(head, (head)->next, offsetof(type, member)), *item##_next;                            \
         item != NULL && (item##_next = list_entry(head, item->member.next, offsetof(type, member)), 1);               \
         item = item##_next)
/* Declares `type *item` and runs the body with the first entry until the list is empty. The body must remove that entry
 * or leave the loop, and may change the list in any other way. */
#define LIST_WHILE_FIRST(type, item, head, member)                                                                     \
    for (type * item; (item = list_entry(head, (head)->next, offsetof(type, member))) != NULL;)

#endif
