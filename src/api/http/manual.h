/* Generates the list of HTTP API paths for the man page rollcall-http(7) from the route tables. */
#ifndef API_HTTP_MANUAL_H
#define API_HTTP_MANUAL_H

#include "base/buf.h"

/* Appends the list of paths for rollcall-http(7), in mdoc format. */
void http_write_man(struct buf *out);

#endif
