/* What the handlers of rollcall's own paths share. Private to http/. */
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

/* `states`: how many of its instances are in which state. services.c */
void own_states(struct json *j, const struct service *s);
/* Begins a reply of JSON that nobody may keep, with X-Rollcall-Revision. False: out of memory, return HTTP_REPLIED. */
bool own_begin(struct http_call *call, struct json *j) MUST_CHECK;

#endif
