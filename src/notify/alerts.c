/* The alert table: a hash map by subject, and a list in order of last update.
 *
 * Some alerts never resolve, because an expired instance may never return. Resolved alerts and those of unregistered
 * subjects are therefore evictable: they are removed after a day, or earlier if the table is full. If nothing can be
 * evicted, new alerts are only counted. */
#include "notify/alerts.h"

#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/hash.h"

#define KEY_MAX (SERVICE_NAME_MAX + 1 + 255 + 1)

/* ── records ── */

/* Copies a string to *at, replacing control characters with spaces so that check output stays on one line. */
static char *put_text(char **at, const char *text)
{
    char *begin = *at;
    if (text == NULL)
        return NULL;
    for (; *text != '\0'; text++)
        *(*at)++ = iscntrl((unsigned char)*text) ? ' ' : *text;
    *(*at)++ = '\0';
    return begin;
}

static size_t text_size(const char *text)
{
    return text != NULL ? strlen(text) + 1 : 0;
}

int record_new(const struct notice *n, struct description *desc, struct alert_record **out)
{
    struct alert_record *r = malloc(sizeof(*r) + text_size(n->service) + text_size(n->subject) + text_size(n->why) + 1);
    if (r == NULL)
        return ERR_NOMEM;
    *r = (struct alert_record){.refs = 1, .notice = *n, .desc = desc != NULL ? description_ref(desc) : NULL};
    char *at = r->texts;
    r->notice.service = put_text(&at, n->service);
    r->notice.subject = put_text(&at, n->subject);
    r->notice.why = put_text(&at, n->why != NULL ? n->why : "");
    r->notice.desc = n->subject != NULL ? r->desc : NULL;
    *out = r;
    return 0;
}

struct alert_record *record_ref(struct alert_record *r)
{
    r->refs++;
    return r;
}

void record_unref(struct alert_record *r)
{
    if (r != NULL && --r->refs == 0) {
        description_unref(r->desc);
        free(r);
    }
}

/* ── alert table ── */

static size_t make_key(const char *service, const char *subject, char out[KEY_MAX])
{
    char folded[SERVICE_NAME_MAX + 1] = "", id[INSTANCE_ID_MAX + 1] = "";
    if (service == NULL) /* component names are not normalised: they may exceed a label and contain spaces */
        return (size_t)snprintf(out, KEY_MAX, "/%.254s", subject);
    if (subject != NULL)
        label_fold(subject, id);
    return (size_t)snprintf(out, KEY_MAX, "%s/%s", label_fold(service, folded), id);
}

int problems_init(struct problems *ps, uint64_t hash_key)
{
    *ps = (struct problems){.hash_key = hash_key};
    list_init(&ps->all);
    list_init(&ps->lapsed);
    return map_init(&ps->by_key);
}

void problems_fini(struct problems *ps)
{
    while (!list_is_empty(&ps->all))
        problems_drop(ps, CONTAINER_OF(ps->all.next, struct problem, link));
    map_fini(&ps->by_key);
}

struct problem *problems_find(const struct problems *ps, const char *service, const char *subject)
{
    char key[KEY_MAX];
    size_t len = make_key(service, subject, key);
    MAP_FOR_EACH_HASH (struct problem, p, &ps->by_key, by_key, hash_bytes(key, len, ps->hash_key))
        if (strcmp(p->key, key) == 0)
            return p;
    return NULL;
}

struct problem *problems_next(const struct problems *ps, const struct problem *after)
{
    struct list *next = after != NULL ? after->link.next : ps->all.next;
    return next != &ps->all ? CONTAINER_OF(next, struct problem, link) : NULL;
}

struct problem *problems_since(const struct problems *ps, uint64_t change)
{
    struct problem *first = NULL, *p;
    for (struct list *at = ps->all.prev; at != &ps->all; at = at->prev) {
        p = CONTAINER_OF(at, struct problem, link);
        if (p->change <= change)
            break;
        first = p;
    }
    return first;
}

/* Returns true if a notifier has yet to receive the alert or its recovery. */
static bool is_awaited(const struct problem *p)
{
    return p->due != 0 || (p->told != 0 && !problem_lasts(p));
}

static void drop_lapsed(struct problems *ps)
{
    struct problem *p = CONTAINER_OF(ps->lapsed.next, struct problem, lapsed);
    ps->missed[p->newest->notice.kind] += is_awaited(p);
    problems_drop(ps, p);
}

int problems_add(struct problems *ps, struct alert_record *r, struct problem **out)
{
    char key[KEY_MAX];
    size_t len = make_key(r->notice.service, r->notice.subject, key);
    if (ps->by_key.len >= PROBLEMS_MAX && list_is_empty(&ps->lapsed))
        return ERR_LIMIT;
    struct problem *p = malloc(sizeof(*p) + len + 1);
    if (p == NULL)
        return ERR_NOMEM;
    if (ps->by_key.len >= PROBLEMS_MAX)
        drop_lapsed(ps);
    *p = (struct problem){.began_us = r->notice.wall_us,
                          .severity = r->notice.severity,
                          .service = key[0] != '/' ? hash_bytes(key, strcspn(key, "/"), ps->hash_key) : 0};
    memcpy(p->key, key, len + 1);
    list_init(&p->link);
    list_init(&p->lapsed);
    map_insert(&ps->by_key, &p->by_key, hash_bytes(key, len, ps->hash_key));
    problems_renew(ps, p, r);
    *out = p;
    return 0;
}

void problems_renew(struct problems *ps, struct problem *p, struct alert_record *r)
{
    record_unref(p->newest);
    p->newest = r;
    p->change = ++ps->n_changes;
    list_remove(&p->link);
    list_push(&ps->all, &p->link);
}

void problems_lapse(struct problems *ps, struct problem *p, bool has_lapsed)
{
    if (has_lapsed != list_is_empty(&p->lapsed))
        return;
    list_remove(&p->lapsed);
    p->lapsed_ms = 0;
    if (has_lapsed)
        list_push(&ps->lapsed, &p->lapsed);
}

void problems_doubt(struct problems *ps, struct problem *p, bool is_unsure)
{
    ps->n_unsure += (uint32_t)is_unsure - (uint32_t)p->is_unsure;
    p->is_unsure = is_unsure;
}

void problems_drop(struct problems *ps, struct problem *p)
{
    problems_doubt(ps, p, false);
    map_remove(&ps->by_key, &p->by_key);
    list_remove(&p->link);
    list_remove(&p->lapsed);
    record_unref(p->newest);
    free(p);
}

void problems_forget(struct problems *ps, uint64_t now_ms, uint64_t after_ms)
{
    struct problem *p;
    for (struct list *at = ps->lapsed.prev; at != &ps->lapsed; at = at->prev) {
        p = CONTAINER_OF(at, struct problem, lapsed);
        if (p->lapsed_ms != 0)
            break;
        p->lapsed_ms = now_ms;
    }
    while (!list_is_empty(&ps->lapsed)) {
        p = CONTAINER_OF(ps->lapsed.next, struct problem, lapsed);
        if (now_ms - p->lapsed_ms < after_ms)
            return;
        if (!is_awaited(p)) {
            problems_drop(ps, p);
            continue;
        }
        p->lapsed_ms = now_ms;
        list_remove(&p->lapsed);
        list_push(&ps->lapsed, &p->lapsed);
    }
}
