/* Turns the change log into frames for one client.
 *
 * Each change yields one frame and advances the watch's revision. A client without a starting revision first receives
 * every instance in "snapshot" frames. The snapshot may exceed the connection's output limit, so it pauses when the
 * budget is used up and resumes on the next call. */
#include "protocol/watch.h"

#include <fnmatch.h>
#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "base/json.h"
#include "notify/alert_event.h"
#include "protocol/listing.h"

#define SCAN_MAX     4096 /* changes and subscriptions examined per call, since most may concern other services */
#define FRAME_FIELDS 10

struct subscription {
    char *name; /* as the client spelled it; owns the allocation, which also holds `folded` */
    char *folded;
    bool is_pattern;
};

struct watch {
    bool is_subscription, is_alert_stream, in_snapshot, is_live_pending;
    uint64_t revision;                  /* last revision processed */
    struct event_cursor events;         /* position of an alert stream */
    char service[SERVICE_NAME_MAX + 1]; /* normalised name of the watched service, or "" for all services */
    struct registry_cursor walk;        /* snapshot position, valid while in_snapshot is set */
    struct subscription *channels;      /* owned array of n_channels entries */
    size_t n_channels, cap;
};

static int new_watch(const struct command_server *s, struct watch **out)
{
    struct watch *w = calloc(1, sizeof(*w));

    if (w == NULL)
        return ERR_NOMEM;
    w->revision = registry_revision(s->registry);
    *out = w;
    return 0;
}

static int new_stream(const struct command_server *s, const char *service, struct watch **out)
{
    if (new_watch(s, out) != 0)
        return ERR_NOMEM;
    if (service != NULL && strlen(service) < sizeof((*out)->service))
        (void)label_fold(service, (*out)->service);
    (*out)->is_live_pending = true;
    return 0;
}

int watch_new_events(const struct command_server *s, const char *service, uint64_t from, bool is_audit,
                     struct watch **out)
{
    if (new_stream(s, service, out) != 0)
        return ERR_NOMEM;
    (*out)->is_alert_stream = true;
    (*out)->events = (struct event_cursor){.number = from, .revision = UINT64_MAX};
    if (is_audit) { /* One number stands for two positions, so it can be ahead of either history. */
        uint64_t newest = alert_history_tail(s->alerts, 0);
        (*out)->events.number = from < newest ? from : newest;
        (*out)->events.revision = from / 2 < (*out)->revision ? from / 2 : (*out)->revision;
    }
    return 0;
}

static void end_snapshot(struct watch *w)
{
    if (w->in_snapshot)
        registry_walk_end(&w->walk);
    w->in_snapshot = false;
}

int watch_new(const struct command_server *s, const char *service, const uint64_t *from, struct watch **out)
{
    struct watch *w;

    if (new_stream(s, service, &w) != 0)
        return ERR_NOMEM;
    w->in_snapshot = from == NULL || *from > w->revision || !changelog_covers(s->changelog, *from);
    if (w->in_snapshot)
        registry_walk(s->registry, service != NULL ? registry_service(s->registry, service) : NULL, &w->walk);
    else
        w->revision = *from;
    *out = w;
    return 0;
}

int watch_new_subscription(const struct command_server *s, struct watch **out)
{
    if (new_watch(s, out) != 0)
        return ERR_NOMEM;
    (*out)->is_subscription = true;
    return 0;
}

void watch_free(struct watch *w)
{
    if (w == NULL)
        return;
    end_snapshot(w);
    for (size_t i = 0; i < w->n_channels; i++)
        free(w->channels[i].name);
    free(w->channels);
    free(w);
}

bool watch_is_subscription(const struct watch *w)
{
    return w != NULL && w->is_subscription;
}

/* ── channels ── */

static struct subscription *find_channel(const struct watch *w, const char *name, bool is_pattern)
{
    for (size_t i = 0; i < w->n_channels; i++)
        if (w->channels[i].is_pattern == is_pattern && strcmp(w->channels[i].name, name) == 0)
            return &w->channels[i];
    return NULL;
}

int watch_subscribe(struct watch *w, const char *name, bool is_pattern)
{
    size_t len = strlen(name) + 1;

    if (find_channel(w, name, is_pattern) != NULL)
        return 0;
    if (w->n_channels == WATCH_CHANNELS_MAX)
        return ERR_LIMIT;
    struct subscription *channels = array_reserve(w->channels, sizeof(*channels), w->n_channels, &w->cap, 4);
    if (channels == NULL)
        return ERR_NOMEM;
    w->channels = channels;
    char *text = malloc(2 * len);
    if (text == NULL)
        return ERR_NOMEM;
    memcpy(text, name, len);
    w->channels[w->n_channels++] =
        (struct subscription){.name = text, .folded = label_fold(name, text + len), .is_pattern = is_pattern};
    return 0;
}

void watch_unsubscribe(struct watch *w, const char *name, bool is_pattern)
{
    struct subscription *c = find_channel(w, name, is_pattern);

    if (c == NULL)
        return;
    free(c->name);
    *c = w->channels[--w->n_channels];
}

size_t watch_n_channels(const struct watch *w)
{
    return w->n_channels;
}

const char *watch_any_channel(const struct watch *w, bool is_pattern)
{
    for (size_t i = 0; i < w->n_channels; i++)
        if (w->channels[i].is_pattern == is_pattern)
            return w->channels[i].name;
    return NULL;
}

/* ── frames ── */

static void write_frame(struct resp_writer *w, const char *type, const char *kind, const struct change *c)
{
    char address[ADDRESS_TEXT_MAX];

    resp_push(w, change_shows_check_tags(c) ? FRAME_FIELDS + 1 : FRAME_FIELDS);
    resp_text(w, type);
    resp_int(w, c->revision);
    resp_text(w, kind);
    resp_text(w, c->service);
    resp_text(w, c->spec->id);
    resp_text(w, instance_state_name(c->old_state));
    resp_text(w, instance_state_name(c->new_state));
    resp_text(w, spec_address(c->spec, address));
    resp_int(w, c->spec->port);
    resp_int(w, c->wall_us);
    if (change_shows_check_tags(c))
        listing_write_check_tags(w, c->spec);
}

static void write_live(struct resp_writer *w, uint64_t revision)
{
    resp_push(w, 2);
    resp_text(w, "live");
    resp_int(w, revision);
}

static void write_json(struct buf *out, const struct change *c)
{
    struct json j = json_begin(out, false);

    json_open(&j, NULL, '{');
    change_json(&j, change_kind_name(c->kind), c);
    json_close(&j, '}');
}

#define JSON_MAX 2048 /* bytes; enough for one change, whose names, address and check tags have bounded lengths */

static bool channel_matches(const struct subscription *c, const char *folded)
{
    if (c->is_pattern)
        return fnmatch(c->folded, folded, 0) == 0;
    return strcmp(c->folded, "*") == 0 || strcmp(c->folded, folded) == 0;
}

static void write_messages(struct watch *w, struct resp_writer *out, const struct change *c)
{
    char folded[SERVICE_NAME_MAX + 1];
    struct buf json;

    (void)label_fold(c->service, folded);
    buf_init(&json, JSON_MAX);
    for (size_t i = 0; i < w->n_channels; i++) {
        const struct subscription *ch = &w->channels[i];
        if (!channel_matches(ch, folded))
            continue;
        if (json.len == 0)
            write_json(&json, c);
        resp_push(out, ch->is_pattern ? 4 : 3);
        resp_text(out, ch->is_pattern ? "pmessage" : "message");
        resp_text(out, ch->name);
        if (ch->is_pattern)
            resp_text(out, c->service);
        resp_bulk(out, (const char *)json.data, json.len);
    }
    if (json.failed)
        out->out->failed = true;
    buf_fini(&json);
}

static void write_change(struct watch *w, struct resp_writer *out, const struct change *c)
{
    char folded[SERVICE_NAME_MAX + 1];

    if (w->is_subscription) {
        write_messages(w, out, c);
        return;
    }
    if (w->service[0] != '\0' && strcmp(label_fold(c->service, folded), w->service) != 0)
        return;
    write_frame(out, "change", change_kind_name(c->kind), c);
}

/* ── snapshot ── */

/* Returns the next instance of the snapshot, or NULL at the end. */
static const struct instance *next_instance(struct watch *w, const struct access_client *client)
{
    const struct instance *i;

    while ((i = registry_walk_instance(&w->walk)) == NULL || !access_allows(client, RIGHT_READ, i->service->name))
        if (w->service[0] != '\0' || registry_walk_service(&w->walk) == NULL)
            return NULL;
    return i;
}

/* Continues the snapshot. Returns false if the output reached length `end` before the snapshot was complete. */
static bool write_snapshot(struct watch *w, const struct command_server *s, const struct access_client *client,
                           struct resp_writer *out, size_t end)
{
    const struct instance *i;

    while (w->in_snapshot) {
        if (out->out->len >= end || out->out->failed)
            return false;
        if ((i = next_instance(w, client)) == NULL) {
            end_snapshot(w);
            break;
        }
        struct change c = change_present(i, s->time->wall_us);
        write_frame(out, "snapshot", "present", &c);
    }
    return true;
}

bool watch_is_lost(const struct watch *w, const struct command_server *s)
{
    return !w->is_alert_stream && !changelog_covers(s->changelog, w->revision);
}

static enum watch_result pump_events(struct watch *w, const struct command_server *s,
                                     const struct access_client *client, struct resp_writer *out, size_t end)
{
    while (event_cursor_next(&w->events, s, client, w->service)) {
        resp_push(out, 3);
        resp_text(out, "event");
        resp_int(out, event_cursor_number(&w->events));
        event_cursor_write(&w->events, out);
        if (out->out->len >= end || out->out->failed)
            return WATCH_MORE;
    }
    if (w->is_live_pending)
        write_live(out, event_cursor_number(&w->events));
    w->is_live_pending = false;
    return WATCH_CURRENT;
}

enum watch_result watch_pump(struct watch *w, const struct command_server *s, const struct access_client *client,
                             struct resp_writer *out, size_t budget)
{
    size_t end = out->out->len + budget;
    const struct change *c;

    if (w->is_alert_stream)
        return pump_events(w, s, client, out, end);
    if (watch_is_lost(w, s))
        return WATCH_LOST;
    if (!write_snapshot(w, s, client, out, end))
        return WATCH_MORE;
    for (size_t scanned = 0; (c = changelog_after(s->changelog, w->revision)) != NULL; scanned += 1 + w->n_channels) {
        if (out->out->len >= end || out->out->failed || scanned >= SCAN_MAX)
            return WATCH_MORE;
        if (access_allows(client, RIGHT_READ, c->service) && !service_name_is_internal(c->service))
            write_change(w, out, c);
        w->revision = c->revision;
    }
    if (registry_revision(s->registry) > w->revision)
        w->revision = registry_revision(s->registry); /* skip revisions that did not change an instance */
    if (w->is_live_pending) {
        w->is_live_pending = false;
        write_live(out, w->revision);
    }
    return WATCH_CURRENT;
}
