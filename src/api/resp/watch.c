/* Encodes the changes and events that one client follows with WATCH or SUBSCRIBE. A frame of WATCH has a type, the
 * number from which to resume, and the object. A subscriber receives the same object as JSON, because Redis clients
 * expect a string as the message. */
#include "api/resp/watch.h"

#include <fnmatch.h>
#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "api/resp/resp_backend.h"
#include "api/render/change_cursor.h"
#include "base/xalloc.h"

#define JSON_MAX 4096 /* bytes; enough for one change, whose names, address and check tags have bounded lengths */

struct subscription {
    char *name; /* as the client spelled it; owns the allocation, which also holds `folded` */
    char *folded;
    bool is_pattern;
};

#define SUBSCRIPTION_BYTES (sizeof(struct subscription) + 2 * (SERVICE_NAME_MAX + 1)) /* with the longest name */

enum watch_kind { WATCH_CHANGES, WATCH_SUBSCRIPTION, WATCH_EVENTS };

struct watch {
    enum watch_kind kind;
    struct change_cursor changes;  /* unused for WATCH_EVENTS */
    struct event_cursor events;    /* for WATCH_EVENTS */
    bool needs_reset;              /* the client has yet to learn that it gets a snapshot despite FROM */
    bool are_events_live;          /* for WATCH_EVENTS: the "live" frame has been sent */
    struct subscription *channels; /* for WATCH_SUBSCRIPTION; owned array of n_channels entries */
    size_t n_channels, cap;
};

static struct watch *allocate(enum watch_kind kind, const char *service, uint64_t revision)
{
    struct watch *w = xcalloc(1, sizeof(*w));

    w->kind = kind;
    change_cursor_init(&w->changes, service, revision);
    return w;
}

struct watch *watch_new(const struct command_server *s, const struct access_client *client, const char *service,
                        const uint64_t *from)
{
    bool wants_to_resume = from != NULL && change_can_resume(s->registry, *from);
    struct watch *w = allocate(WATCH_CHANGES, service, wants_to_resume ? *from : 0);

    if (!wants_to_resume || watch_is_lost(w, s, client)) {
        change_cursor_snapshot(&w->changes, s->registry);
        w->needs_reset = from != NULL;
    }
    return w;
}

struct watch *watch_new_events(const struct event_cursor *events)
{
    struct watch *w = allocate(WATCH_EVENTS, NULL, 0);

    w->events = *events;
    return w;
}

struct watch *watch_new_subscription(const struct command_server *s)
{
    struct watch *w = allocate(WATCH_SUBSCRIPTION, NULL, registry_revision(s->registry));

    w->changes.phase = CHANGE_PHASE_LIVE; /* Pub/Sub has no "live" frame. */
    return w;
}

void watch_free(struct watch *w)
{
    if (w == NULL)
        return;
    change_cursor_fini(&w->changes);
    for (size_t i = 0; i < w->n_channels; i++)
        free(w->channels[i].name);
    free(w->channels);
    free(w);
}

bool watch_is_subscription(const struct watch *w)
{
    return w != NULL && w->kind == WATCH_SUBSCRIPTION;
}

size_t watch_bytes(const struct watch *w)
{
    if (w == NULL)
        return 0;
    return w->n_channels * SUBSCRIPTION_BYTES;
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
    w->channels = array_reserve(w->channels, sizeof(*w->channels), w->n_channels, &w->cap, 4);
    char *text = xmalloc(2 * len); /* holds the name and then its normalized form */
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

/* The state of one call of watch_pump, and the argument of its change_sink. */
struct framer {
    struct watch *watch;
    struct render_context context;
    struct resp_writer *out;
    struct resp_backend backend;
};

/* Starts a frame, and returns the writer for its object. */
static struct writer *begin_frame(struct framer *f, const char *type, uint64_t number)
{
    resp_push(f->out, 3);
    resp_text(f->out, type);
    resp_int(f->out, number);
    return resp_backend_init(&f->backend, f->out);
}

static uint64_t resume_point(const struct framer *f, uint64_t revision)
{
    return change_resume_point(f->context.registry, revision);
}

static void write_snapshot_frame(void *framer, const struct instance *i)
{
    struct framer *f = framer;

    render_present(begin_frame(f, "snapshot", i->revision), &f->context, i);
}

static void write_change_frame(void *framer, const struct change *c)
{
    struct framer *f = framer;

    render_change(begin_frame(f, "change", resume_point(f, c->revision)), &f->context, c);
}

static void write_override_frame(void *framer, const struct change *c)
{
    render_override_change(begin_frame(framer, "override", resume_point(framer, c->revision)), c);
}

/* Writes a frame without an object. */
static void write_marker(struct framer *f, const char *type, uint64_t number)
{
    resp_push(f->out, 2);
    resp_text(f->out, type);
    resp_int(f->out, number);
}

static void write_live_frame(void *framer, uint64_t revision)
{
    write_marker(framer, "live", resume_point(framer, revision));
}

/* Returns true if the subscription covers the service whose name, normalized by label_fold, is `folded`. */
static bool channel_matches(const struct subscription *c, const char *folded)
{
    if (c->is_pattern)
        return fnmatch(c->folded, folded, 0) == 0;
    return strcmp(c->folded, "*") == 0 || strcmp(c->folded, folded) == 0;
}

/* Writes a Pub/Sub message for one subscription. For a pattern, it also names the service that matched. */
static void write_message(struct resp_writer *out, const struct subscription *channel, const char *service,
                          const struct buf *payload)
{
    if (channel->is_pattern) {
        resp_push(out, 4);
        resp_text(out, "pmessage");
        resp_text(out, channel->name);
        resp_text(out, service);
    } else {
        resp_push(out, 3);
        resp_text(out, "message");
        resp_text(out, channel->name);
    }
    resp_bulk(out, (const char *)payload->data, payload->len);
}

/* Writes one Pub/Sub message for each subscription that matches the change. */
static void write_messages(void *framer, const struct change *c)
{
    struct framer *f = framer;
    char folded[SERVICE_NAME_MAX + 1];
    struct buf payload;

    label_fold(c->service, folded);
    buf_init(&payload, JSON_MAX);
    for (size_t i = 0; i < f->watch->n_channels; i++) {
        const struct subscription *channel = &f->watch->channels[i];
        if (!channel_matches(channel, folded))
            continue;
        if (payload.len == 0) {
            struct json j = json_begin(&payload, false);
            struct writer w = writer_json(&j);
            render_change(&w, &f->context, c);
        }
        write_message(f->out, channel, c->service, &payload);
    }
    if (payload.failed)
        f->out->out->failed = true;
    buf_fini(&payload);
}

bool watch_is_lost(const struct watch *w, const struct command_server *s, const struct access_client *client)
{
    return w->kind != WATCH_EVENTS && change_cursor_is_lost(&w->changes, client, s->changelog);
}

/* Writes frames for the next events, and returns WATCH_MORE if the budget is used up or the buffer fails. Otherwise
 * returns WATCH_CURRENT, after sending the "live" frame if the client has caught up for the first time. */
static enum watch_result pump_events(struct framer *f, size_t budget)
{
    struct event_cursor *events = &f->watch->events;
    const struct buf *bytes = f->out->out;
    size_t end_len = bytes->len + budget;

    while (event_cursor_next(events, &f->context)) {
        event_cursor_write(events, &f->context, begin_frame(f, "event", events->number));
        if (bytes->len >= end_len || bytes->failed)
            return WATCH_MORE;
    }
    if (!f->watch->are_events_live)
        write_marker(f, "live", events->number);
    f->watch->are_events_live = true;
    return WATCH_CURRENT;
}

enum watch_result watch_pump(struct watch *w, const struct command_server *s, const struct access_client *client,
                             struct resp_writer *out, size_t budget)
{
    struct framer framer = {.watch = w, .context = command_render_context(s, client), .out = out};

    if (w->kind == WATCH_EVENTS)
        return pump_events(&framer, budget);
    if (watch_is_lost(w, s, client))
        return WATCH_LOST;
    if (w->needs_reset)
        write_marker(&framer, "reset", 0);
    w->needs_reset = false;
    const struct change_sink sink = {.arg = &framer,
                                     .present = write_snapshot_frame,
                                     .change = w->kind == WATCH_SUBSCRIPTION ? write_messages : write_change_frame,
                                     .override = w->kind == WATCH_SUBSCRIPTION ? NULL : write_override_frame,
                                     .live = write_live_frame,
                                     .out = out->out,
                                     .budget = budget,
                                     .n_filters = w->n_channels};
    bool is_current = change_cursor_pump(&w->changes, &framer.context, &sink);
    return is_current ? WATCH_CURRENT : WATCH_MORE;
}
