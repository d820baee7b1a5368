/* Generates documentation from the route tables. */
#ifndef HTTP_MANUAL_H
#define HTTP_MANUAL_H

#include "base/buf.h"

/* Appends the list of paths for rollcall-http(7), in mdoc format. */
void http_write_man(struct buf *out);

#endif
