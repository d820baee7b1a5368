/* Follows the server's stream of changes, and reconnects after a failure. It resumes with WATCH FROM. If the server no
 * longer has the missed changes, because it restarted or its change log overflowed, it sends a snapshot instead. */
#include "cli/stream.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/io/backoff.h"

/* The elements of a frame. A "live" frame has no object. */
enum { FRAME_TYPE, FRAME_NUMBER, FRAME_OBJECT };

/* Saves the revision to resume from, and prints the frame's object. Returns the exit status of that, or
 * CLI_OK for a frame without an object, and for a reply that is not a frame. */
static int handle_frame(struct stream *s, const struct reply *frame)
{
    const struct reply *items = frame->items;
    if (frame->n <= FRAME_NUMBER)
        return CLI_OK;
    if (items[FRAME_TYPE].type != REPLY_TEXT || items[FRAME_NUMBER].type != REPLY_NUMBER)
        return CLI_OK;
    /* The revisions within a snapshot are unordered. The "live" frame that follows has the one to resume from. */
    if (strcmp(items[FRAME_TYPE].text, "snapshot") != 0)
        snprintf(s->from, sizeof(s->from), "%" PRId64, items[FRAME_NUMBER].number);
    if (frame->n <= FRAME_OBJECT || !items[FRAME_OBJECT].is_map)
        return CLI_OK;
    return cli_print_reply(s->cli, &items[FRAME_OBJECT], s->write_text);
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
    if (rc != 0)
        return rc;
    return client_call(&s->client, argv, n, out, e);
}

/* Streams over one connection. Returns the status with which printing failed, or CLI_UNREACHABLE with `e` set when the
 * connection is lost or rejected. After an error reply, the next connection goes to the next server. */
static int follow(struct stream *s, struct err *e)
{
    struct reply r;
    s->has_received = false;
    if (send_watch(s, &r, e) != 0)
        return CLI_UNREACHABLE;
    while (r.type != REPLY_ERROR) {
        s->has_received = true;
        int status = handle_frame(s, &r); /* ignores the first reply, which is OK */
        reply_fini(&r);
        if (status != CLI_OK)
            return status;
        if (client_receive_frame(&s->client, &r, e) != 0)
            return CLI_UNREACHABLE;
    }
    err_set(e, ERR_UNAVAILABLE, "%s", r.text);
    reply_fini(&r);
    client_failover(&s->client);
    return CLI_UNREACHABLE;
}

int stream_run(struct stream *s)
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
    }
}
