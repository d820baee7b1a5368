/* Incremental parser for requests in RESP (the Redis protocol, versions 2 and 3) or inline format. The caller's buffer
 * must begin with a request, which may be incomplete. Performs no I/O.
 *
 *     *3\r\n$5\r\nRENEW\r\n$3\r\nweb\r\n$1\r\na\r\n    RESP: length-prefixed arguments, any bytes except NUL
 *     RENEW web "a"\n                                  inline: one line, space-separated, with Redis quoting
 *
 * An incomplete request is parsed again from its start, but only once enough bytes have arrived to make progress. A
 * connection therefore stores just two numbers between reads, and no argument array. */
#ifndef API_RESP_RESP_H
#define API_RESP_RESP_H

#include <stddef.h>

#include "base/buf.h"
#include "base/err.h"

#define RESP_ARGS_MAX 2048 /* per request, including the command name; enough for an instance at all its limits */

/* One argument. `text` is NUL-terminated only after resp_terminate; `len` excludes the NUL. */
struct resp_arg {
    char *text;
    size_t len;
};

/* A parsed request. One of these is reused for all connections of a thread. */
struct resp_request {
    struct resp_arg args[RESP_ARGS_MAX];
    size_t n;            /* number of arguments; 0 for an empty request, which gets no reply */
    size_t consumed;     /* length of the request in the input buffer */
    bool is_inline;      /* the arguments point into `unquoted`, which the next request may overwrite */
    struct buf unquoted; /* storage for the arguments of an inline request */
};

/* Per-connection parser state for an incomplete request. It is all zero at the start of each request. */
struct resp_progress {
    size_t need;    /* minimum input length before parsing is worth retrying */
    size_t scanned; /* bytes of an inline request already searched for a newline */
};

void resp_request_init(struct resp_request *rq); /* Prepares `rq` for parsing. */
void resp_request_fini(struct resp_request *rq); /* Frees the request's storage, but not `rq` itself. */

/* Parses one request of at most `max` bytes. Does not modify `data`, so the request can be parsed again. Returns:
 * - 0 if it is complete. The arguments point into `data` or rq->unquoted.
 * - ERR_MORE if it is incomplete. `p` records the progress.
 * - ERR_BADARG or ERR_LIMIT with rq->consumed > 0 if it failed but can be skipped.
 * - ERR_FORMAT or ERR_LIMIT with rq->consumed == 0 for a framing error. The caller must reply and disconnect. */
int resp_parse(struct resp_progress *p, char *data, size_t len, size_t max, struct resp_request *rq,
               struct err *e) MUST_CHECK;

/* NUL-terminates each argument by overwriting the CR after it, so the request cannot be parsed again. Returns 0, or
 * ERR_BADARG if `is_text` is set and an argument contains a NUL. */
int resp_terminate(struct resp_request *rq, bool is_text, struct err *e) MUST_CHECK;

#endif
