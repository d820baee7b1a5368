/* Queues updates for the registry. Results that do not depend on a watch event go first, then events in etcd's order.
 *
 * Each poll returns one update, which the registry processes before it polls again, so every write that it submits is
 * based on all updates delivered so far. Writes are sent only when the queue is empty. This ensures that a write is
 * never sent after an event that conflicts with it.
 *
 * If an event cannot be queued for lack of memory, the caller triggers a resync. */
#include "cluster/private.h"

#include <stdlib.h>
#include <string.h>

#include "base/must.h"

struct item *item_new(enum store_news_kind kind, uint64_t ticket)
{
    struct item *i = calloc(1, sizeof(*i));
    if (i == NULL)
        return NULL;
    list_init(&i->link);
    i->news = (struct store_news){.kind = kind, .ticket = ticket};
    return i;
}

void item_free(struct item *i)
{
    if (i == NULL)
        return;
    list_remove(&i->link);
    description_unref(i->record.desc);
    free(i->why);
    free(i->text);
    free(i);
}

void item_answer(struct cluster *c, struct item *i, enum store_news_kind kind, int code, const char *text)
{
    i->news.kind = kind;
    i->news.code = code;
    i->news.text = text;
    list_remove(&i->link);
    list_push(&c->answers, &i->link);
    cluster_wake(c);
}

int64_t news_told(const struct cluster *c)
{
    int64_t first = c->received + 1;
    if (c->telling != NULL && c->telling->revision != 0)
        first = c->telling->revision;
    else if (!list_is_empty(&c->events))
        first = CONTAINER_OF(c->events.next, struct item, link)->revision;
    return first - 1 < c->received ? first - 1 : c->received;
}

/* ── queueing ── */

/* Creates an update for an instance. `service` and `id` give the original spelling; if NULL, `path` supplies them. */
static struct item *item_about(enum store_news_kind kind, const char *path, const char *service, const char *id)
{
    struct item *i = item_new(kind, 0);
    size_t len = strlen(path) + 1;
    char *names = i != NULL ? malloc(len) : NULL;
    if (names == NULL) {
        free(i);
        return NULL;
    }
    memcpy(names, path, len);
    char *slash = strchr(names, '/');
    must(slash != NULL);
    *slash = '\0';
    if (service != NULL) { /* Folding preserves the length, so the original names fit. */
        memcpy(names, service, strlen(service));
        memcpy(slash + 1, id, strlen(id));
    }
    i->text = names;
    i->record.service = names;
    i->record.id = slash + 1;
    i->news.record = &i->record;
    return i;
}

/* Cancels a pending write to the instance if it is based on an older revision. The registry applies the same rule. */
static void overtake(struct cluster *c, const char *path, const struct item *i)
{
    struct write *w = write_find(c, path);
    bool is_nothing = i->record.desc == NULL && i->record.hold_ms == 0;
    if (w != NULL && w->base < i->news.revision && !(is_nothing && w->base == 0))
        write_overtaken(c, w);
}

int news_copied(struct cluster *c, const char *path, const struct store_record *r, int64_t revision, size_t place)
{
    struct item *i = item_about(NEWS_COPIED, path, r->service, r->id);
    if (i == NULL)
        return ERR_NOMEM;
    if (check_output_copy(r->why, &i->why) != 0) {
        item_free(i);
        return ERR_NOMEM;
    }
    const struct store_record names = i->record;
    i->record = *r;
    i->record.service = names.service;
    i->record.id = names.id;
    i->record.why = i->why;
    i->record.desc = r->desc != NULL ? description_ref(r->desc) : NULL;
    i->news.revision = i->record.revision = epoch_public(c, revision, place);
    /* A resync arrives in key order, so its revision counts as delivered only after all of its keys. */
    i->revision = c->copy.is_wanted ? c->copy.revision : revision;
    list_push(&c->events, &i->link);
    overtake(c, path, i);
    return 0;
}

int news_orphaned(struct cluster *c, const char *path)
{
    struct item *i = item_about(NEWS_ORPHANED, path, NULL, NULL);
    if (i == NULL)
        return ERR_NOMEM;
    item_answer(c, i, NEWS_ORPHANED, 0, NULL);
    return 0;
}

/* ── delivery ── */

/* Repeats the conflict check for a write that was submitted after the event was queued. */
static void overtake_again(struct cluster *c, const struct item *i)
{
    char path[RECORD_PATH_MAX];
    if (i->news.kind != NEWS_COPIED || c->writes.len == 0)
        return;
    (void)record_path(i->record.service, i->record.id, path);
    overtake(c, path, i);
}

/* Frees the update from the previous poll, or returns false if there is none. Checks for conflicts again, because a
 * registry that was out of memory may have processed the update late. */
static bool told(struct cluster *c)
{
    struct item *i = c->telling;
    if (i == NULL)
        return false;
    overtake_again(c, i);
    item_free(i);
    c->telling = NULL;
    return true;
}

static void tell(struct cluster *c, struct item *i)
{
    list_remove(&i->link);
    c->telling = i;
    overtake_again(c, i);
}

size_t news_poll(struct store *s, struct store_news *out, size_t cap)
{
    struct cluster *c = (struct cluster *)(void *)s;
    if (cap == 0)
        return 0;
    bool was_telling = told(c);
    view_follow(c);
    if (c->is_paused != c->is_pause_told) {
        c->is_pause_told = c->is_paused;
        *out = (struct store_news){.kind = c->is_paused ? NEWS_PAUSED : NEWS_RESUMED};
        return 1;
    }
    struct list *from = !list_is_empty(&c->answers) ? &c->answers : &c->events;
    if (!list_is_empty(from)) {
        tell(c, CONTAINER_OF(from->next, struct item, link));
        *out = c->telling->news;
        return 1;
    }
    if (was_telling && !copy_is_followed(c))
        cluster_wake(c); /* The resync reads its next page only when the queue is empty. */
    writes_send(c);
    return 0;
}
