/* Silences suppress a service's notifications for a limited time. Each has its own store key, which any node may
 * write. */
#include <fnmatch.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/text/ascii.h"
#include "notify/private.h"

#define SILENCES_MAX      1000
#define SILENCE_VALUE_MAX (24 + SILENCE_NOTE_MAX)

bool notify_matches(const char *pattern, const char *name)
{
    if (strlen(pattern) > TAG_MAX || strlen(name) > TAG_MAX)
        return false;
    char folded_pattern[TAG_MAX + 1], folded_name[TAG_MAX + 1];
    return fnmatch(label_fold(pattern, folded_pattern), label_fold(name, folded_name), 0) == 0;
}

static struct silence *find(const struct notify *n, const char *folded)
{
    LIST_FOR_EACH (struct silence, s, &n->silences, link)
        if (strcmp(s->service, folded) == 0)
            return s;
    return NULL;
}

/* Unlinks and frees a silence. Does not change the store. */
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

/* Adds, replaces or, if until_us is 0, removes a silence in memory, and has all alerts evaluated again. The service
 * name must be valid and normalised. Returns 0, ERR_LIMIT or ERR_NOMEM. */
static int apply(struct notify *n, const struct notify_silence *silence, struct err *e)
{
    struct silence *s = find(n, silence->service);
    n->evaluated = 0;
    if (silence->until_us == 0) {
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
        strcpy(s->service, silence->service);
        s->is_pattern = strchr(silence->service, '*') != NULL;
        list_push(&n->silences, &s->link);
        n->n_silences++;
    }
    s->until_us = silence->until_us;
    strcpy(s->note, silence->note);
    return 0;
}

/* Writes a silence to the store, or deletes it there if until_us is 0. */
static void save(struct notify *n, const struct notify_silence *silence)
{
    char key[sizeof(NOTIFY_SILENCE_KEY) + SERVICE_NAME_MAX], value[SILENCE_VALUE_MAX] = "";
    snprintf(key, sizeof(key), NOTIFY_SILENCE_KEY "%s", silence->service);
    if (silence->until_us != 0)
        snprintf(value, sizeof(value), "%" PRIu64 " %s", silence->until_us, silence->note);
    n->callbacks.save(n->callbacks.arg, key, value, strlen(value));
}

/* Returns 0 for a valid service name or a pattern with '*', and otherwise an error with a message in `e`. */
static int check_pattern(const char *service, struct err *e)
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
    int rc = check_pattern(s->service, e);
    if (rc != 0)
        return rc;
    if (strlen(s->note) > SILENCE_NOTE_MAX)
        return err_set(e, ERR_BADARG, "the note exceeds %d bytes", SILENCE_NOTE_MAX);
    char folded[SERVICE_NAME_MAX + 1];
    struct notify_silence silence = {.service = label_fold(s->service, folded), .note = s->note};
    if (s->until_us > t->wall_us) /* A time in the past ends the silence. */
        silence.until_us = s->until_us;
    rc = apply(n, &silence, e);
    if (rc != 0)
        return rc;
    save(n, &silence);
    return 0;
}

void silence_restore(struct notify *n, const char *service, const char *value, size_t len)
{
    char text[SILENCE_VALUE_MAX] = "", folded[SERVICE_NAME_MAX + 1];
    if (check_pattern(service, NULL) != 0 || len >= sizeof(text))
        return;
    memcpy(text, value, len);
    if (text[0] != '\0' && !ascii_is_digit(text[0]))
        return;
    char *note;
    uint64_t until_us = strtoull(text, &note, 10); /* An empty value yields 0, which removes the silence. */
    if (*note == ' ')
        note++;
    if (strlen(note) > SILENCE_NOTE_MAX)
        return;
    const struct notify_silence silence = {.service = label_fold(service, folded), .until_us = until_us, .note = note};
    (void)!apply(n, &silence, NULL); /* on failure, the service's alerts are merely not silenced */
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

static bool matches_service(const struct silence *s, const char *folded_service)
{
    if (s->is_pattern)
        return fnmatch(s->service, folded_service, 0) == 0;
    return strcmp(s->service, folded_service) == 0;
}

/* An alert about the server has an empty service name, which the pattern "*" matches. */
bool silence_covers(const struct notify *n, const struct alert *alert)
{
    char service[SERVICE_NAME_MAX + 1];
    snprintf(service, sizeof(service), "%.*s", (int)strcspn(alert->key, "/"), alert->key);
    LIST_FOR_EACH (const struct silence, s, &n->silences, link)
        if (matches_service(s, service))
            return true;
    return false;
}

bool notify_silence_at(const struct notify *n, size_t index, struct notify_silence *out)
{
    LIST_FOR_EACH (const struct silence, s, &n->silences, link) {
        if (index == 0) {
            *out = (struct notify_silence){.service = s->service, .until_us = s->until_us, .note = s->note};
            return true;
        }
        index--;
    }
    return false;
}
