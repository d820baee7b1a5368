/* Silences suppress a service's notifications for a limited time. Each is a setting with the value
 * "AUTHOR UNTIL NOTE", or "AUTHOR UNTIL:TOKEN NOTE" if a token without admin rights has created it. An operator needs
 * silences during an outage, so a request applies on this node before its write, and even if that fails. In a
 * cluster that is an error, because another node may send the alerts.
 *
 * A store can also have the same value, without the author, as key-value state. Such a silence is loaded,
 * and deleted there when it ends or is replaced. A setting takes precedence. */
#include <fnmatch.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/duration.h"
#include "base/hash.h"
#include "base/text/ascii.h"
#include "base/text/cstr.h"
#include "base/text/number.h"
#include "base/xalloc.h"
#include "control/notify/private.h"

#define SILENCES_MAX      1000
#define SILENCE_MS_MAX    (UINT64_C(366) * 24 * 3600 * 1000)
#define SILENCE_VALUE_MAX (24 + 2 * AUTHOR_SIZE + SILENCE_NOTE_MAX)
/* Every alert is matched against every pattern, so a token's pattern counts as this many silences towards its share. */
#define PATTERN_SLOTS 25

bool notify_matches(const char *pattern, const char *name)
{
    if (strlen(pattern) > TAG_MAX || strlen(name) > TAG_MAX)
        return false;
    char folded_pattern[TAG_MAX + 1], folded_name[TAG_MAX + 1];
    return fnmatch(label_fold(pattern, folded_pattern), label_fold(name, folded_name), 0) == 0;
}

static uint64_t name_hash(const struct notify *n, const char *folded)
{
    return hash_text(folded, n->alerts->hash_key);
}

static struct silence *find(const struct notify *n, const char *folded)
{
    MAP_FOR_EACH_HASH (struct silence, s, &n->silences_by_name, by_name, name_hash(n, folded))
        if (strcmp(s->service, folded) == 0)
            return s;
    return NULL;
}

/* Creates a silence with the name and token of `silence`. */
static struct silence *add(struct notify *n, const struct notify_silence *silence)
{
    struct silence *s = xcalloc(1, sizeof(*s));
    s->share = fair_get(&n->silence_shares, silence->token, silence->service);
    strcpy(s->service, silence->service);
    if (silence->token != NULL)
        CSTR_COPY(s->token, silence->token);

    bool is_pattern = strchr(s->service, '*') != NULL;
    list_init(&s->pattern_link);
    if (is_pattern) {
        list_push(&n->patterns, &s->pattern_link);
        n->n_patterns++;
    }

    s->n_slots = 1;
    if (is_pattern && silence->token != NULL)
        s->n_slots = PATTERN_SLOTS;
    fair_occupy(s->share, &s->in_share, s->n_slots);

    list_push(&n->silences, &s->link);
    map_insert(&n->silences_by_name, &s->by_name, name_hash(n, s->service));
    n->have_silences_changed = true;
    return s;
}

/* Unlinks and frees a silence. Does not change the store. */
static void drop(struct notify *n, struct silence *s)
{
    if (!list_is_empty(&s->pattern_link))
        n->n_patterns--;
    list_remove(&s->pattern_link);
    list_remove(&s->link);
    map_remove(&n->silences_by_name, &s->by_name);
    fair_release(s->share, &s->in_share, s->n_slots);
    fair_put(&n->silence_shares, s->share);
    free(s);
    n->have_silences_changed = true;
}

void silences_init(struct notify *n)
{
    list_init(&n->silences);
    list_init(&n->patterns);
    fair_init(&n->silence_shares, SILENCES_MAX, n->alerts->hash_key);
}

void silences_free(struct notify *n)
{
    LIST_WHILE_FIRST (struct silence, first, &n->silences, link)
        drop(n, first);
    map_fini(&n->silences_by_name);
    fair_fini(&n->silence_shares);
}

/* Adds, replaces or, if until_us is 0, removes a silence in memory. The service name must be valid and normalised.
 * Returns 0 or ERR_LIMIT. */
static int apply(struct notify *n, const struct notify_silence *silence, struct err *e)
{
    struct silence *s = find(n, silence->service);
    if (silence->until_us == 0) {
        if (s != NULL)
            drop(n, s);
        return 0;
    }
    if (s == NULL) {
        if (n->silences_by_name.len == SILENCES_MAX)
            return err_set(e, ERR_LIMIT, "too many alert silences: at most %d", SILENCES_MAX);
        s = add(n, silence);
    }
    s->until_us = silence->until_us;
    s->storage = silence->storage;
    CSTR_COPY(s->author, cstr_or_empty(silence->author));
    strcpy(s->note, silence->note);
    return 0;
}

static void delete_from_kv(struct notify *n, const char *folded)
{
    char key[sizeof(NOTIFY_SILENCE_KEY) + SERVICE_NAME_MAX];
    snprintf(key, sizeof(key), NOTIFY_SILENCE_KEY "%s", folded);
    n->callbacks.save(n->callbacks.arg, key, "", 0);
}

/* Returns the event that writes the setting of the silence with this normalised name, or deletes it if `s` is NULL. */
static struct event setting_event(struct notify *n, const char *name, const struct silence *s,
                                  const struct actor *actor)
{
    n->requested.value[0] = '\0';
    if (s != NULL)
        snprintf(n->requested.value, sizeof(n->requested.value), "%s %" PRIu64 "%s%s %s", s->author, s->until_us,
                 s->token[0] != '\0' ? ":" : "", s->token, s->note);
    return notify_setting_event(n, EVENT_SILENCE, name, actor);
}

int notify_check_pattern(const char *service, struct err *e)
{
    if (strchr(service, '*') == NULL)
        return stored_service_name_check(service, e);
    if (strlen(service) <= SERVICE_NAME_MAX && strchr(service, '.') == NULL &&
        service_pattern_check(service, NULL) == 0)
        return 0;
    return err_set(e, ERR_BADARG, "invalid value \"%.70s\": expected a service name or a pattern, such as db-* or *",
                   service);
}

/* Returns true if the token has half of the silences that the others have left. Only the node that receives a request
 * tests this, because the nodes may load silences in different orders. */
static bool is_share_full(struct notify *n, const char *token)
{
    struct fair_share *share = fair_get(&n->silence_shares, token, NULL);
    bool is_full = fair_is_full(&n->silence_shares, share);
    fair_put(&n->silence_shares, share);
    return is_full;
}

int notify_silence(struct notify *n, const struct notify_silence *s, const struct loop_time *t, struct err *e)
{
    int rc = notify_check_pattern(s->service, e);
    if (rc != 0)
        return rc;
    if (strlen(s->note) > SILENCE_NOTE_MAX)
        return err_set(e, ERR_BADARG, "the note exceeds %d bytes", SILENCE_NOTE_MAX);

    char folded[SERVICE_NAME_MAX + 1];
    struct notify_silence silence = *s;
    silence.service = label_fold(s->service, folded);
    if (s->until_us <= t->wall_us) /* A time in the past ends the silence. */
        silence.until_us = 0;

    bool is_new = silence.until_us != 0 && find(n, folded) == NULL;
    if (is_new && s->token != NULL && is_share_full(n, s->token))
        return err_set(e, ERR_LIMIT, "too many alert silences: token %s has used its share of %d", s->token,
                       SILENCES_MAX);

    const struct silence *old = find(n, folded);
    bool was_in_kv = old != NULL && old->storage == SILENCE_IN_KV;
    rc = apply(n, &silence, e);
    if (rc != 0)
        return rc;
    if (was_in_kv)
        delete_from_kv(n, folded);
    return 0;
}

/* Other nodes may have an unsaved silence, and would not hear of the deletion of a setting that does not exist. So this
 * first writes one that has already ended. */
static void announce_end(struct notify *n, const char *name, const char *author, const struct actor *actor)
{
    struct silence ended = {.until_us = 0};
    CSTR_COPY(ended.author, author);
    const struct event write = setting_event(n, name, &ended, actor);
    n->callbacks.submit(n->callbacks.arg, &write);
}

int silence_describe_failure(const char *node, const struct effect *reply, struct err *e)
{
    return err_set(e, reply->u.reply.code,
                   "not saved, so the change applies only on the node %s, until it restarts: %s", node,
                   reply->u.reply.text);
}

int notify_request_silence(struct notify *n, struct registry *r, const struct silence_request *request,
                           const struct loop_time *t, struct event *out, struct err *e)
{
    const struct actor *actor = &request->client->actor;
    struct notify_silence silence = {.service = request->service,
                                     .note = cstr_or_empty(request->note),
                                     .author = access_name(request->client),
                                     .storage = SILENCE_UNSAVED};

    uint64_t duration_ms;
    int rc = duration_parse(request->duration, &duration_ms);
    if (rc != 0 || duration_ms > SILENCE_MS_MAX)
        return err_set(e, ERR_BADARG,
                       "invalid duration \"%.32s\": expected at most a year, such as 2h; 0 ends a silence",
                       request->duration);

    if (!access_allows(request->client, RIGHT_ADMIN, NULL))
        silence.token = access_name(request->client);

    if (duration_ms == 0) {
        rc = quota_admit_recovery(r, actor, t->now_ms, e);
    } else {
        silence.until_us = t->wall_us + duration_ms * 1000;
        rc = quota_admit_change(r, actor, t->now_ms, e);
    }
    if (rc != 0)
        return rc;

    rc = notify_check_pattern(request->service, e);
    if (rc != 0)
        return rc;
    char folded[SERVICE_NAME_MAX + 1];
    const struct silence *old = find(n, label_fold(request->service, folded));
    bool was_saved = old != NULL && old->storage == SILENCE_SAVED;

    rc = notify_silence(n, &silence, t, e);
    if (rc != 0)
        return rc;

    if (duration_ms == 0 && request->is_in_cluster && !was_saved)
        announce_end(n, folded, silence.author, actor);
    *out = setting_event(n, folded, find(n, folded), actor);
    if (duration_ms == 0) /* The registry counts only the settings that it writes. */
        quota_count_value(r, actor, strlen(silence.note), t->now_ms);
    if (n->callbacks.log_silence != NULL)
        n->callbacks.log_silence(request);
    return 0;
}

void silence_restore(struct notify *n, enum silence_storage storage, const char *service, const char *value, size_t len)
{
    char copy[SILENCE_VALUE_MAX] = "", folded[SERVICE_NAME_MAX + 1];
    if (notify_check_pattern(service, NULL) != 0 || len >= sizeof(copy))
        return;

    const struct silence *old = find(n, label_fold(service, folded));
    if (storage == SILENCE_IN_KV && old != NULL && old->storage != SILENCE_IN_KV)
        return;

    char *text = memcpy(copy, value, len);
    const char *author = NULL;
    if (storage == SILENCE_SAVED && len > 0)
        author = strsep(&text, " ");
    if (text == NULL)
        return;

    if (text[0] != '\0' && !ascii_is_digit(text[0]))
        return;
    uint64_t until_us = number_at_start(text); /* An empty value yields 0, which removes the silence. */
    char *note = text + strspn(text, "0123456789");
    const char *token = NULL;
    if (*note == ':') {
        token = note + 1;
        note += strcspn(note, " ");
    }
    if (*note == ' ') {
        *note = '\0';
        note++;
    }
    if (strlen(note) > SILENCE_NOTE_MAX)
        return;

    const struct notify_silence silence = {
        .service = folded, .until_us = until_us, .note = note, .token = token, .author = author, .storage = storage};
    (void)!apply(n, &silence, NULL); /* on failure, the service's alerts are merely not silenced */
}

void silences_tick(struct notify *n, const struct loop_time *t)
{
    LIST_FOR_EACH_SAFE (struct silence, s, &n->silences, link) {
        if (s->until_us > t->wall_us)
            continue;
        if (n->is_leader && s->storage == SILENCE_IN_KV) {
            delete_from_kv(n, s->service);
        } else if (n->is_leader) {
            const struct event deletion = setting_event(n, s->service, NULL, NULL);
            drop(n, s);
            n->callbacks.submit(n->callbacks.arg, &deletion);
            return; /* That may have changed the list. It also causes another tick. */
        }
        drop(n, s);
    }
}

/* An alert about the server has an empty service name, which the pattern "*" matches. */
bool silence_covers_service(const struct notify *n, const char *name)
{
    char service[SERVICE_NAME_MAX + 1];
    label_fold(name, service);
    if (find(n, service) != NULL)
        return true;
    LIST_FOR_EACH (const struct silence, s, &n->patterns, pattern_link)
        if (fnmatch(s->service, service, 0) == 0)
            return true;
    return false;
}

static bool is_silenced(void *n, const char *service, const struct instance_spec *spec)
{
    return silence_covers_service(n, service);
}

static bool is_audible(void *n, const char *service, const struct instance_spec *spec)
{
    return !silence_covers_service(n, service);
}

bool silence_covers(struct notify *n, const struct alert *alert)
{
    if (silence_covers_service(n, cstr_or_empty(alert->newest->event.service)))
        return true;
    return !host_alert_affects(n->tracker, alert, is_audible, n) &&
           host_alert_affects(n->tracker, alert, is_silenced, n);
}

bool notify_silence_at(const struct notify *n, size_t index, struct notify_silence *out)
{
    LIST_FOR_EACH (const struct silence, s, &n->silences, link) {
        if (index == 0) {
            *out = (struct notify_silence){.service = s->service,
                                           .until_us = s->until_us,
                                           .note = s->note,
                                           .author = s->author,
                                           .storage = s->storage};
            return true;
        }
        index--;
    }
    return false;
}
