/* Protection against cross-site requests and DNS rebinding. Private to http/. */
#ifndef API_HTTP_ORIGIN_H
#define API_HTTP_ORIGIN_H

#include "api/http/http.h"

/* Returns true after setting an error response: 403 for a write that a cross-origin page or a health check may have
 * sent, or 421 for a Host that may come from DNS rebinding. The call must have been authorized. */
bool http_origin_reject(struct http_call *call) MUST_CHECK;

#endif
