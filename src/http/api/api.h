/* Handlers of the native HTTP API (described in routes.c) and their shared helpers. Private to http/. */
#ifndef HTTP_API_API_H
#define HTTP_API_API_H

#include "base/json.h"
#include "http/http.h"

typedef enum http_outcome own_handler(struct http_call *call);
own_handler own_events;                                           /* events.c */
own_handler own_services, own_service, own_drain, own_deregister; /* services.c */
own_handler own_history;                                          /* history.c */
own_handler own_query;                                            /* query.c */
own_handler own_targets, own_endpoints;                           /* discovery.c */
own_handler own_metrics, own_alive, own_ready, own_server;        /* status.c */

/* Writes the JSON member "states": the number of instances in each state. `s` may be NULL. */
void own_states(struct json *j, const struct service *s);
/* Starts an uncacheable JSON response with an X-Rollcall-Revision header. Returns false if out of memory; the handler
 * must then return HTTP_RESPONDED. */
bool own_begin(struct http_call *call, struct json *j) MUST_CHECK;

#endif
