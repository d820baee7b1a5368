/* Follows the server's stream of changes, and reconnects after a failure. It resumes with WATCH FROM. If the server no
 * longer has the missed changes, because it restarted or its change log overflowed, it sends a snapshot instead.
 * That does not mention what has been removed meanwhile, so the client compares it with what it has printed. */
#include "cli/events/stream.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "base/hash.h"
#include "base/io/backoff.h"
#include "base/io/clock.h"
#include "base/xalloc.h"
#include "client/cmdline/screen.h"
#include "client/freshness.h"
#include "model/spec/spec.h"

/* The elements of a frame. A "live" frame has no object. */
enum { FRAME_TYPE, FRAME_NUMBER, FRAME_OBJECT };

static const char *const remembered[] = {"service", "id", "new", "address"};

struct printed_instance {
    struct map_node node; /* The hash stands for the service and the ID. */
    int64_t port;
    bool is_missing; /* from the current snapshot, so far */
    char texts[];    /* the `remembered` fields of the latest change, each with a NUL */
};

static void forget(struct stream *s, struct printed_instance *p)
{
    map_remove(&s->instances, &p->node);
    free(p);
}

/* Keeps what print_absent needs of the change of an instance, unless that is a removal. */
static void remember(struct stream *s, const struct reply *change)
{
    char key[SERVICE_NAME_MAX + INSTANCE_ID_MAX + 2];
    snprintf(key, sizeof(key), "%s %s", reply_field_text(change, "service", ""), reply_field_text(change, "id", ""));
    uint64_t hash = hash_text(label_fold(key, key), 0);
    struct printed_instance *p = map_entry(map_first(&s->instances, hash), offsetof(struct printed_instance, node));
    if (p != NULL)
        forget(s, p);
    if (strcmp(reply_field_text(change, "new", "none"), "none") == 0)
        return;
    struct buf texts = {0};
    for (size_t i = 0; i < ARRAY_LEN(remembered); i++) {
        buf_puts(&texts, reply_field_text(change, remembered[i], "?"));
        buf_putc(&texts, '\0');
    }
    p = xcalloc(1, sizeof(*p) + texts.len);
    p->port = reply_field_number(change, "port", 0);
    memcpy(p->texts, texts.data, texts.len);
    buf_fini(&texts);
    map_insert(&s->instances, &p->node, hash);
}

static struct reply text_item(const char *text)
{
    return (struct reply){.type = REPLY_TEXT, .text = (char *)(uintptr_t)text, .len = strlen(text)};
}

static int print_absent(const struct stream *s, const struct printed_instance *p, int64_t revision)
{
    const char *id = strchr(p->texts, '\0') + 1;
    const char *state = strchr(id, '\0') + 1;
    const char *address = strchr(state, '\0') + 1;
    struct reply items[] = {
        text_item("revision"), {.type = REPLY_NUMBER, .number = revision},
        text_item("kind"),     text_item("absent"),
        text_item("service"),  text_item(p->texts),
        text_item("id"),       text_item(id),
        text_item("old"),      text_item(state),
        text_item("new"),      text_item("none"),
        text_item("address"),  text_item(address),
        text_item("port"),     {.type = REPLY_NUMBER, .number = p->port},
        text_item("time_us"),  {.type = REPLY_NUMBER, .number = (int64_t)clock_wall_us()},
    };
    const struct reply change = {.type = REPLY_LIST, .is_map = true, .items = items, .n = ARRAY_LEN(items)};
    return cli_print_reply(s->cli, &change, s->write_text);
}

static void begin_snapshot(struct stream *s)
{
    s->in_snapshot = true;
    strcpy(s->from, "0"); /* A part of a snapshot cannot be resumed. */
    MAP_FOR_EACH (struct printed_instance, p, &s->instances, node)
        p->is_missing = true;
}

static int end_snapshot(struct stream *s, int64_t revision)
{
    int status = CLI_OK;
    s->in_snapshot = false;
    MAP_FOR_EACH_SAFE (struct printed_instance, p, &s->instances, node) {
        if (!p->is_missing || status != CLI_OK)
            continue;
        status = print_absent(s, p, revision);
        forget(s, p);
    }
    return status;
}

static void note_position(struct stream *s, int64_t number)
{
    snprintf(s->from, sizeof(s->from), "%" PRId64, number);
    if (!s->is_history && number != 0)
        s->revision = (uint64_t)number;
}

/* Saves the revision to resume from, and prints the frame's object. Returns the exit status of that, or
 * CLI_OK for a frame without an object, and for a reply that is not a frame. */
static int handle_frame(struct stream *s, struct reply *frame)
{
    struct reply *items = frame->items;
    if (frame->n <= FRAME_NUMBER || items[FRAME_NUMBER].type != REPLY_NUMBER)
        return CLI_OK;
    const char *type = reply_text(&items[FRAME_TYPE], "");
    bool is_present = strcmp(type, "snapshot") == 0, is_live = strcmp(type, "live") == 0;

    if (!s->in_snapshot && (is_present || strcmp(type, "reset") == 0))
        begin_snapshot(s);
    if (!s->in_snapshot || is_live)
        note_position(s, items[FRAME_NUMBER].number);
    if (is_live)
        return end_snapshot(s, items[FRAME_NUMBER].number);
    if (frame->n <= FRAME_OBJECT || !items[FRAME_OBJECT].is_map)
        return CLI_OK;

    int status = cli_print_reply(s->cli, &items[FRAME_OBJECT], s->write_text);
    if (is_present || strcmp(type, "change") == 0)
        remember(s, &items[FRAME_OBJECT]);
    return status;
}

/* Connects and sends WATCH. Returns 0 with the server's reply, or an error of the client. */
static int send_watch(struct stream *s, struct reply *out, struct err *e)
{
    const char *argv[5];
    size_t n = s->argc;
    memcpy(argv, s->argv, sizeof(s->argv));
    if (s->from[0] != '\0') {
        argv[n++] = "FROM";
        argv[n++] = s->from;
    }
    int rc = client_open(&s->client, e);
    if (rc == 0)
        rc = client_freshness_require_revision(&s->client, s->revision, e);
    if (rc != 0 && s->client.fd >= 0)
        client_failover(&s->client);
    if (rc != 0)
        return rc;
    client_watch_host(&s->client, 2 * s->cli->client.timeout_ms); /* A host that loses power closes no connection. */
    return client_call(&s->client, argv, n, out, e);
}

/* Streams over one connection. Returns the status with which printing failed, or CLI_UNREACHABLE with `e` set when the
 * connection is lost or rejected. After an error reply, the next connection goes to the next server. */
static int follow(struct stream *s, struct err *e)
{
    struct reply r;
    s->has_received = s->in_snapshot = false;
    if (send_watch(s, &r, e) != 0)
        return CLI_UNREACHABLE;
    while (r.type != REPLY_ERROR) {
        s->has_received = true;
        int status = handle_frame(s, &r); /* ignores the first reply, which is OK */
        reply_fini(&r);
        if (status != CLI_OK)
            return status;
        if (client_freshness_receive_frame(&s->client, &r, e) != 0)
            return CLI_UNREACHABLE;
    }
    err_set(e, ERR_UNAVAILABLE, "%s", r.text);
    reply_fini(&r);
    client_failover(&s->client);
    return CLI_UNREACHABLE;
}

static int follow_servers(struct stream *s)
{
    struct backoff backoff = backoff_new();
    bool was_connected = false;
    struct err previous = {.code = 0};
    client_init(&s->client, &s->cli->client);

    for (;;) {
        struct err e = {.code = 0};
        int status = follow(s, &e);
        client_close(&s->client);
        if (status != CLI_UNREACHABLE)
            return status;

        if (s->has_received) {
            was_connected = true;
            backoff.ms = 0;
        }
        if (!was_connected)
            return cli_fail_err(&e);

        bool is_new_failure = s->has_received || strcmp(e.text, previous.text) != 0;
        if (is_new_failure)
            cli_fail(status, "%s; reconnecting", e.text);
        previous = e;
        backoff_sleep(&backoff);
        client_settings_reload(&s->cli->settings, &s->cli->client);
    }
}

int stream_run(struct stream *s)
{
    int status = follow_servers(s);
    MAP_FOR_EACH_SAFE (struct printed_instance, p, &s->instances, node)
        forget(s, p);
    map_fini(&s->instances);
    return status;
}

/* Quotes a value with spaces, so that a reason cannot imitate the fields after it. */
static void write_value(struct buf *out, const char *value)
{
    if (strpbrk(value, " \"") == NULL) {
        screen_text(out, value);
        return;
    }
    struct buf quoted = {0};
    buf_json_string(&quoted, value, strlen(value));
    screen_text(out, buf_cstr(&quoted));
    buf_fini(&quoted);
}

void stream_print_fields(const struct reply *event, const char *const *names, size_t n, struct buf *out)
{
    for (size_t i = 0; i < n; i++) {
        int64_t number = reply_field_number(event, names[i], -1);
        const char *text = reply_field_text(event, names[i], "");
        if (text[0] != '\0') {
            buf_printf(out, "  %s=", names[i]);
            write_value(out, text);
        } else if (number >= 0) {
            buf_printf(out, "  %s=%" PRId64, names[i], number);
        }
    }
}
