/* Tracks the HTTP requests that wait for a change in the registry.
 *
 * Waiters are grouped by service name, so the service need not exist yet. A change moves a whole group to the `woken`
 * list in O(1). */
#include "api/http/waiters.h"

#include <stdlib.h>
#include <string.h>

#include "base/hash.h"
#include "base/must.h"
#include "base/xalloc.h"

struct http_group {
    struct map_node node;
    struct list waiters;
    size_t n; /* waiters that reference this group, including woken ones */
    char name[SERVICE_NAME_MAX + 1];
};

void http_waiters_init(struct http_waiters *w, uint64_t key, uint64_t now_ms)
{
    memset(w, 0, sizeof(*w));
    list_init(&w->catalog);
    list_init(&w->all);
    list_init(&w->woken);
    wheel_init(&w->wheel, now_ms);
    w->key = key;
}

void http_waiters_fini(struct http_waiters *w)
{
    must(w->groups.len == 0);
    map_fini(&w->groups);
}

static struct http_group *find(const struct http_waiters *w, const char *name, uint64_t hash)
{
    MAP_FOR_EACH_HASH (struct http_group, g, &w->groups, node, hash)
        if (strcmp(g->name, name) == 0)
            return g;
    return NULL;
}

static struct http_group *find_or_create(struct http_waiters *w, const char *name)
{
    uint64_t hash = hash_text(name, w->key);
    struct http_group *g = find(w, name, hash);
    if (g != NULL)
        return g;
    g = xcalloc(1, sizeof(*g));
    list_init(&g->waiters);
    memcpy(g->name, name, strlen(name) + 1);
    map_insert(&w->groups, &g->node, hash);
    return g;
}

/* Drops one waiter's reference to the group, and frees the group after the last. */
static void leave_group(struct http_waiters *w, struct http_group *g)
{
    g->n--;
    if (g->n > 0)
        return;
    map_remove(&w->groups, &g->node);
    free(g);
}

void http_waiter_init(struct http_waiter *waiter)
{
    list_init(&waiter->link);
    wheel_entry_init(&waiter->timer);
    waiter->group = NULL;
    waiter->is_timed_out = false;
}

void http_waiters_add(struct http_waiters *w, struct http_waiter *waiter, const struct http_wait *wait)
{
    struct list *list = wait->topic == TOPIC_CATALOG ? &w->catalog : &w->all;
    http_waiters_remove(w, waiter);
    waiter->is_timed_out = false;
    if (wait->topic == TOPIC_SERVICE) {
        waiter->group = find_or_create(w, wait->service);
        waiter->group->n++;
        list = &waiter->group->waiters;
    }
    list_push(list, &waiter->link);
    wheel_arm(&w->wheel, &waiter->timer, wait->until_ms);
    w->n++;
}

void http_waiters_remove(struct http_waiters *w, struct http_waiter *waiter)
{
    if (list_is_empty(&waiter->link))
        return;
    list_remove(&waiter->link);
    wheel_disarm(&w->wheel, &waiter->timer);
    w->n--;
    if (waiter->group != NULL)
        leave_group(w, waiter->group);
    waiter->group = NULL;
}

void http_waiters_changed(struct http_waiters *w, const char *folded, bool is_catalog)
{
    if (w->n == 0)
        return;
    struct http_group *g = find(w, folded, hash_text(folded, w->key));
    if (g != NULL)
        list_splice(&w->woken, &g->waiters);
    if (is_catalog)
        list_splice(&w->woken, &w->catalog);
    list_splice(&w->woken, &w->all);
}

struct http_waiter *http_waiters_next(struct http_waiters *w, uint64_t now_ms)
{
    struct http_waiter *waiter = NULL;
    if (!list_is_empty(&w->woken)) {
        waiter = CONTAINER_OF(w->woken.next, struct http_waiter, link);
    } else {
        struct wheel_entry *e = wheel_pop(&w->wheel, now_ms);
        if (e == NULL)
            return NULL;
        waiter = CONTAINER_OF(e, struct http_waiter, timer);
        waiter->is_timed_out = true;
    }
    http_waiters_remove(w, waiter);
    return waiter;
}

uint64_t http_waiters_next_ms(const struct http_waiters *w)
{
    return list_is_empty(&w->woken) ? wheel_next_ms(&w->wheel) : 0;
}
