/* Routes of the native API: features without a Consul equivalent, and endpoints for Prometheus and Envoy. */
#include "http/api/api.h"
#include "http/routes.h"

const struct http_route http_api_routes[] = {
    {HTTP_GET, "/v1/events", RIGHT_CUSTOM, api_events, .query = "service from last",
     .help = "Streams registry changes as server-sent events."},
    {HTTP_GET, "/v1/services", RIGHT_ANY, api_services,
     .help = "Lists all services with their instance counts by state."},
    {HTTP_GET, "/v1/services/:service", RIGHT_READ, api_service, .can_wait = true,
     .help = "Returns a service's instances, checks, leases and routing by region."},
    {HTTP_PUT, "/v1/instances/:service/:id", RIGHT_WRITE, api_drain, .query = "drain",
     .help = "Removes an instance from DNS responses (drain=yes) or restores it (drain=no)."},
    {HTTP_DELETE, "/v1/instances/:service/:id", RIGHT_WRITE, api_deregister, .help = "Deregisters an instance."},
    {HTTP_GET, "/v1/history", RIGHT_ANY, api_history, .query = "service count",
     .help = "Lists recent alerts and recoveries, like EVENTS in rollcall-protocol(7)."},
    {HTTP_GET, "/v1/queries", RIGHT_CUSTOM, api_queries, .query = "name top cursor",
     .help = "Reads this server's DNS query log, like QUERIES in rollcall-protocol(7)."},
    {HTTP_GET, "/v1/query", RIGHT_ANY, api_query, .query = "name type",
     .help = "Returns the response to a DNS query, with an explanation."},
    {HTTP_GET, "/v1/server", RIGHT_ANY, api_server, .help = "Returns this server's name, version and domains."},
    {HTTP_GET, "/v1/prometheus", RIGHT_ANY, api_targets, .query = "port tag",
     .help = "Lists all instances as targets for Prometheus' http_sd_configs."},
    {HTTP_GET, "/v1/prometheus/:service", RIGHT_READ, api_targets, .query = "port tag",
     .help = "Lists the instances of one service as Prometheus targets."},
    {HTTP_POST, "/v3/discovery:endpoints", RIGHT_CUSTOM, api_endpoints,
     .help = "Implements Envoy's REST endpoint discovery; each service is an Envoy cluster."},
    {HTTP_GET, "/metrics", RIGHT_ANY, api_metrics, .help = "Returns metrics in the Prometheus text format."},
    {HTTP_GET, "/healthz", RIGHT_NONE, api_alive, .help = "Liveness check: succeeds while the server is running."},
    {HTTP_GET, "/readyz", RIGHT_NONE, api_ready,
     .help = "Readiness check: returns 503 unless the served data is known to be current."},
    {.pattern = NULL},
};
