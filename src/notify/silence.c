/* Silences suppress a service's notifications for a limited time. Each has its own store key, which any node may
 * write. */
#include <fnmatch.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "notify/private.h"

#define SILENCES_MAX      1000
#define SILENCE_VALUE_MAX (24 + SILENCE_NOTE_MAX)

bool notify_matches(const char *pattern, const char *name)
{
    char a[TAG_MAX + 1], b[TAG_MAX + 1];
    return strlen(pattern) <= TAG_MAX && strlen(name) <= TAG_MAX &&
           fnmatch(label_fold(pattern, a), label_fold(name, b), 0) == 0;
}

static struct silence *find(const struct notify *n, const char *folded)
{
    LIST_FOR_EACH (struct silence, s, &n->silences, link)
        if (strcmp(s->service, folded) == 0)
            return s;
    return NULL;
}

static void drop(struct notify *n, struct silence *s)
{
    list_remove(&s->link);
    free(s);
    n->n_silences--;
}

void silences_free(struct notify *n)
{
    while (!list_is_empty(&n->silences))
        drop(n, CONTAINER_OF(n->silences.next, struct silence, link));
}

static int set(struct notify *n, const struct notify_silence *x, struct err *e)
{
    struct silence *s = find(n, x->service);
    n->evaluated = 0;
    if (x->until_us == 0) {
        if (s != NULL)
            drop(n, s);
        return 0;
    }
    if (s == NULL) {
        if (n->n_silences == SILENCES_MAX)
            return err_set(e, ERR_LIMIT, "too many alert silences: at most %d", SILENCES_MAX);
        s = calloc(1, sizeof(*s));
        if (s == NULL)
            return err_set(e, ERR_NOMEM, "%s", err_string(ERR_NOMEM));
        strcpy(s->service, x->service);
        s->is_pattern = strchr(x->service, '*') != NULL;
        list_push(&n->silences, &s->link);
        n->n_silences++;
    }
    s->until_us = x->until_us;
    strcpy(s->note, x->note);
    return 0;
}

static void save(struct notify *n, const struct notify_silence *x)
{
    char key[sizeof(SILENCE_KEY) + SERVICE_NAME_MAX], value[SILENCE_VALUE_MAX];
    snprintf(key, sizeof(key), SILENCE_KEY "%s", x->service);
    int len = x->until_us != 0 ? snprintf(value, sizeof(value), "%" PRIu64 " %s", x->until_us, x->note) : 0;
    n->callbacks.save(n->callbacks.arg, key, value, (size_t)len);
}

static int check(const char *service, struct err *e)
{
    static const char letters[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_*";
    if (strchr(service, '*') == NULL)
        return service_name_check(service, e);
    if (strlen(service) <= SERVICE_NAME_MAX && service[strspn(service, letters)] == '\0')
        return 0;
    return err_set(e, ERR_BADARG, "invalid value \"%.70s\": expected a service name or a pattern, such as db-* or *",
                   service);
}

int notify_silence(struct notify *n, const struct notify_silence *s, const struct loop_time *t, struct err *e)
{
    char folded[SERVICE_NAME_MAX + 1];
    int rc = check(s->service, e);
    if (rc == 0 && strlen(s->note) > SILENCE_NOTE_MAX)
        rc = err_set(e, ERR_BADARG, "the note exceeds %d bytes", SILENCE_NOTE_MAX);
    if (rc != 0)
        return rc;
    const struct notify_silence x = {.service = label_fold(s->service, folded),
                                     .until_us = s->until_us > t->wall_us ? s->until_us : 0,
                                     .note = s->note};
    rc = set(n, &x, e);
    if (rc == 0)
        save(n, &x);
    return rc;
}

void silence_restore(struct notify *n, const char *service, const char *value, size_t len)
{
    char text[SILENCE_VALUE_MAX] = "", folded[SERVICE_NAME_MAX + 1], *end;
    if (check(service, NULL) != 0 || len >= sizeof(text))
        return;
    memcpy(text, value, len);
    struct notify_silence x = {.service = label_fold(service, folded), .until_us = strtoull(text, &end, 10)};
    x.note = *end == ' ' ? end + 1 : end;
    if (strchr("0123456789", text[0]) != NULL && strlen(x.note) <= SILENCE_NOTE_MAX)
        (void)!set(n, &x, NULL); /* on failure, the service's alerts are merely not silenced */
}

void silences_tick(struct notify *n, const struct loop_time *t)
{
    LIST_FOR_EACH_SAFE (struct silence, s, &n->silences, link) {
        if (s->until_us > t->wall_us)
            continue;
        if (n->is_leader)
            save(n, &(struct notify_silence){.service = s->service});
        drop(n, s);
        n->evaluated = 0;
    }
}

bool silence_covers(const struct notify *n, const struct alert *p)
{
    char service[SERVICE_NAME_MAX + 1];
    snprintf(service, sizeof(service), "%.*s", (int)strcspn(p->key, "/"), p->key);
    LIST_FOR_EACH (const struct silence, s, &n->silences, link)
        if (s->is_pattern ? fnmatch(s->service, service, 0) == 0 : strcmp(s->service, service) == 0)
            return true;
    return false;
}

bool notify_silence_at(const struct notify *n, size_t index, struct notify_silence *out)
{
    struct list *at = n->silences.next;
    while (at != &n->silences && index-- > 0)
        at = at->next;
    if (at == &n->silences)
        return false;
    const struct silence *s = CONTAINER_OF(at, struct silence, link);
    *out = (struct notify_silence){.service = s->service, .until_us = s->until_us, .note = s->note};
    return true;
}
