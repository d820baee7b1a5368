/* Resumes with WATCH FROM. If the server no longer has the missed changes, because it restarted or its change log
 * overflowed, it sends a snapshot instead. */
#include "cli/stream.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <time.h>

#include "cli/backoff.h"

/* Saves the revision to resume from. Snapshot frames are skipped, because their revisions are unordered; the "live"
 * frame that follows them has the snapshot's revision. */
static void save_revision(struct stream *s, const struct reply *f)
{
    bool is_live = f->n >= 2 && f->items[1].type == REPLY_NUMBER && f->items[0].type == REPLY_TEXT &&
                   strcmp(f->items[0].text, "snapshot") != 0;
    if (is_live)
        snprintf(s->from, sizeof(s->from), "%" PRId64, f->items[1].number);
}

/* Streams over one connection. Returns CLI_UNREACHABLE and sets `e` when the connection is lost or rejected. */
static int follow(struct stream *s, struct err *e)
{
    const char *argv[5];
    size_t n = s->argc;
    struct reply r;
    memcpy(argv, s->argv, sizeof(s->argv));
    if (s->from[0] != '\0') {
        argv[n++] = "FROM";
        argv[n++] = s->from;
    }
    s->has_received = false;
    if (client_open(&s->client, e) != 0 || client_call(&s->client, argv, n, &r, e) != 0)
        return CLI_UNREACHABLE;
    int status = CLI_OK;
    while (status == CLI_OK && r.type != REPLY_ERROR) {
        s->has_received = true;
        reply_fini(&r);
        if (client_next(&s->client, &r, e) != 0)
            return CLI_UNREACHABLE;
        save_revision(s, &r);
        status = r.type == REPLY_ERROR ? CLI_OK : s->on_frame(s->cli, &r);
    }
    if (r.type == REPLY_ERROR) {
        (void)err_set(e, ERR_UNAVAILABLE, "%s", r.text);
        client_failover(&s->client);
        status = CLI_UNREACHABLE;
    }
    reply_fini(&r);
    return status;
}

int stream_run(struct stream *s)
{
    struct backoff backoff = backoff_new();
    bool was_connected = false;
    int status;
    struct err previous = {.code = 0};
    client_init(&s->client, &s->cli->client);
    for (;;) {
        struct err e = {.code = 0};
        status = follow(s, &e);
        client_close(&s->client);
        if (status != CLI_UNREACHABLE)
            return status;
        was_connected |= s->has_received;
        if (!was_connected)
            return cli_fail_err(&e);
        if (s->has_received || strcmp(e.text, previous.text) != 0)
            (void)cli_fail(status, "%s; reconnecting", e.text);
        previous = e;
        if (s->has_received)
            backoff.ms = 0;
        uint32_t pause_ms = backoff_next_ms(&backoff);
        (void)nanosleep(&(struct timespec){.tv_sec = pause_ms / 1000, .tv_nsec = (long)(pause_ms % 1000) * 1000000},
                        NULL);
    }
}
