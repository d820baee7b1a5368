/* Protection against cross-site requests and DNS rebinding. Private to http/. */
#ifndef HTTP_ORIGIN_H
#define HTTP_ORIGIN_H

#include "http/http.h"

/* Sets an error response and returns true if a cross-origin page may have sent the request. Needs call->token. */
bool http_origin_reject(struct http_call *call) MUST_CHECK;

#endif
