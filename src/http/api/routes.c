/* rollcall's own paths: what Consul has no word for, and what other programs ask for in forms of theirs. */
#include "http/api/api.h"
#include "http/routes.h"

const struct http_route http_own_routes[] = {
    {HTTP_GET, "/v1/events", RIGHT_OWN, own_events, .query = "service from last",
     .help = "Changes as they happen, as server-sent events."},
    {HTTP_GET, "/v1/services", RIGHT_ANY, own_services,
     .help = "All services, with how many instances are in which state."},
    {HTTP_GET, "/v1/services/:service", RIGHT_READ, own_service, .can_wait = true,
     .help = "A service's instances, their checks and leases; who answers which region."},
    {HTTP_PUT, "/v1/instances/:service/:id", RIGHT_WRITE, own_drain, .query = "drain",
     .help = "Takes an instance out of the answers (drain=yes), or back in (drain=no)."},
    {HTTP_DELETE, "/v1/instances/:service/:id", RIGHT_WRITE, own_deregister, .help = "Ends a registration."},
    {HTTP_GET, "/v1/history", RIGHT_ANY, own_history, .query = "service count",
     .help = "What has failed and what is well again, as EVENTS in rollcall-protocol(7)."},
    {HTTP_GET, "/v1/query", RIGHT_ANY, own_query, .query = "name type",
     .help = "What a DNS query is answered, and why."},
    {HTTP_GET, "/v1/server", RIGHT_ANY, own_server, .help = "This server: name, version, domains."},
    {HTTP_GET, "/v1/prometheus", RIGHT_ANY, own_targets, .query = "port tag",
     .help = "All instances as targets, for Prometheus' http_sd_configs."},
    {HTTP_GET, "/v1/prometheus/:service", RIGHT_READ, own_targets, .query = "port tag",
     .help = "The instances of a service as targets, likewise."},
    {HTTP_POST, "/v3/discovery:endpoints", RIGHT_OWN, own_endpoints,
     .help = "Envoy's endpoint discovery over REST; the clusters are services."},
    {HTTP_GET, "/metrics", RIGHT_NONE, own_metrics, .help = "Figures for Prometheus."},
    {HTTP_GET, "/healthz", RIGHT_NONE, own_alive, .help = "Does the server run?"},
    {HTTP_GET, "/readyz", RIGHT_NONE, own_ready, .help = "Does it know what it answers? 503 if not."},
    {.pattern = NULL},
};
