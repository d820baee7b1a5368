/* Prints the server's stream of changes for `rollcall watch` and `rollcall events`. After a lost connection, reconnects
 * and resumes after the last frame. */
#ifndef CLI_EVENTS_STREAM_H
#define CLI_EVENTS_STREAM_H

#include "base/map.h"
#include "cli/cli.h"

struct stream {
    struct cli *cli;
    const char *argv[3]; /* the WATCH request, without the FROM argument */
    size_t argc;
    char from[24];     /* the last revision received, or "" if none */
    bool is_history;   /* The frames have the numbers of events instead of revisions. */
    uint64_t revision; /* the latest that the output has reached and that all nodes share, or 0 */
    /* Appends the instance, change or event of a frame as text; see cli_print_reply. */
    void (*write_text)(const struct reply *object, struct buf *out);
    struct client client;
    bool has_received;    /* the current connection has received a frame */
    bool in_snapshot;     /* it is between the start of a snapshot and the "live" frame */
    struct map instances; /* those that exist according to the output so far */
};

/* Prints frames until that fails, and reconnects with backoff after a lost connection or an error reply.
 * Gives up only if the first connection receives no reply other than an error. Prints errors and returns the exit
 * status. */
int stream_run(struct stream *s);

/* Appends "  NAME=VALUE" for each of these fields that the event has. */
void stream_print_fields(const struct reply *event, const char *const *names, size_t n, struct buf *out);

#endif
