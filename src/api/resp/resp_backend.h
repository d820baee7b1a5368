/* Implements the format-independent writer of structured values (base/writer.h) for RESP, the Redis protocol. It writes
 * whole values: close every map and array before the buffer is sent.
 *
 *     struct resp_backend backend;
 *     render_service(resp_backend_init(&backend, &call->reply), context, service);
 *
 * RESP2 has neither maps nor booleans, so it receives flat arrays and the integers 1 and 0. */
#ifndef API_RESP_RESP_BACKEND_H
#define API_RESP_RESP_BACKEND_H

#include "base/writer.h"
#include "api/resp/resp_write.h"

#define RESP_BACKEND_DEPTH_MAX 6 /* maps and arrays that may be open at once */

struct resp_container {
    size_t header_at;  /* offset of its header in the buffer */
    size_t n_elements; /* keys and values written so far */
};

struct resp_backend {
    struct writer writer;
    struct resp_writer *out;
    unsigned depth;                                         /* number of open containers */
    struct resp_container open[RESP_BACKEND_DEPTH_MAX + 1]; /* indexed by depth; 0 stands for the top level */
};

/* Returns a writer that appends to `out`. It borrows `out` and lives in `b`, which needs no cleanup. */
struct writer *resp_backend_init(struct resp_backend *b, struct resp_writer *out);

#endif
