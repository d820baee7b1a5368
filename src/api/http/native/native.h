/* Handlers of the native HTTP API (described in routes.c) and their shared helpers. Private to http/. */
#ifndef API_HTTP_NATIVE_NATIVE_H
#define API_HTTP_NATIVE_NATIVE_H

#include "base/json.h"
#include "api/http/http.h"
#include "api/render/render.h"

typedef enum http_outcome api_handler(struct http_call *call);
api_handler api_events;                                                                             /* events.c */
api_handler api_services, api_service, api_host, api_tag, api_region, api_overrides, api_instances; /* services.c */
api_handler api_modify_instance, api_modify_tag, api_drain_host, api_drain_region, api_deregister, api_set_answer,
    api_dismiss, api_silence;                                    /* writes.c */
api_handler api_history, api_queries, api_callers;               /* history.c */
api_handler api_query, api_explain;                              /* query.c */
api_handler api_forecast;                                        /* forecast.c */
api_handler api_targets, api_endpoints;                          /* discovery.c */
api_handler api_alive, api_ready, api_server, api_hosts;         /* status.c */
api_handler api_metrics;                                         /* metrics.c */
extern const struct metric_table service_metrics, alert_metrics; /* metrics.c */

/* Returns the context in which objects are rendered for the call's client. */
struct render_context api_context(const struct http_call *call);
/* Starts an uncacheable JSON response with an X-Rollcall-Revision header. */
void api_begin(struct http_call *call, struct json *j);

#endif
