/* What WATCH streams, for as long as it takes: a connection that is lost is made again, and goes on behind the last
 * frame. */
#ifndef CLI_STREAM_H
#define CLI_STREAM_H

#include "cli/cli.h"

struct stream {
    struct cli *cli;
    const char *words[3]; /* the request without FROM; `n_words` of them */
    size_t n_words;
    char from[24]; /* the last revision seen; "" if none */
    /* Each frame. CLI_OK: go on. */
    int (*show)(const struct cli *cli, const struct reply *frame);
    struct client client;
    bool has_seen; /* a frame came over this connection */
};

/* Until `show` or the server ends it: the exit status, which is explained. */
int stream_run(struct stream *s);

#endif
