/* Describes the JSON types of the Consul-compatible API for the OpenAPI document. A request takes its members from the
 * decoder's tables. The rows here describe only those for which a table does not give the type, or which HTTP treats
 * differently from a service file. The responses follow the functions in src/api/http/consul that write them. */
#include "api/http/openapi/schema.h"
#include "control/servicefile/definition.h"

/* Fields that only a service file may set. */
#define FILE_SERVICE_FIELDS "lease draining static node client host_name host_address connect"
#define FILE_CHECK_FIELDS   "args script_args script h2ping"

static const struct api_member service_definition[] = {
    {"ID", "optional string", "The ServiceID (default: the name of the service)."},
    {"Address", "optional string", "An IP address or a host name (default: the address of the client or the node)."},
    {"Port", "optional uint16", NULL},
    {"Ports", "optional PortMap or array of PortDefinition", "Named ports."},
    {"TaggedAddresses", "optional map of TaggedAddressDefinition", "Stored and returned, without an effect on DNS."},
    {0},
};

static const struct api_member check_definition[] = {
    {"HTTP", "optional string", "The URL of an HTTP or HTTPS check."},
    {"TCP UDP", "optional string", "HOST:PORT."},
    {"GRPC", "optional string", "HOST:PORT, optionally followed by /SERVICE."},
    {"TTL", "optional Duration", "The maximum time between two heartbeats."},
    {"Header", "optional map of array of string", "The headers of an HTTP check."},
    {"Expect Warn", "optional integer or string", "HTTP statuses, such as 200,204 or 2xx."},
    {"OutputMaxSize", "optional integer", "Lowers the number of bytes of a response that the output shows."},
    {"DeregisterCriticalServiceAfter", "optional Duration", "A time below one minute counts as one minute."},
    {"H2PingUseTLS", "optional boolean", "Ignored."},
    {0},
};

static const struct api_member catalog_request[] = {
    {"Node", "string", NULL},
    {"Datacenter", "optional string", "Must be this server's datacenter."},
    {0},
};

static const struct api_member node[] = {
    {"ID Node Address Datacenter", "string", NULL},
    {"TaggedAddresses", "null or map of string", NULL},
    {"CreateIndex ModifyIndex", "integer", NULL},
    {0},
};

static const struct api_member service[] = {
    {"ID Service Address", "string", NULL},
    {"Port", "uint16", NULL},
    {"Tags", "array of string", NULL},
    {"Meta", "null or map of string", NULL},
    {"TaggedAddresses", "map of ConsulAddress", NULL},
    {"Weights", "ConsulWeights", NULL},
    {"Locality", "optional ConsulLocality", NULL},
    {"EnableTagOverride", "boolean", NULL},
    {0},
};

/* clang-format off */
const struct api_type api_consul_types[] = {
    /* requests */
    {"Duration", "A duration such as 500ms or 1m30s, or a number of nanoseconds.", .alias = "string or int64"},
    {"Registration", "An instance. rollcall-services(5) describes the members.", .fields = &definition_service_fields,
     .shared = service_definition, .omitted = FILE_SERVICE_FIELDS, .is_closed = true, .members = API_MEMBERS(
        {"Name", "string", "The name of the service."},
        {"Check", "optional CheckDefinition", NULL},
        {"Checks", "optional array of CheckDefinition", NULL})},
    {"PortMap", "Maps a name to a port, such as 8080 or \"53/udp\".", .alias = "map of positive16 or string"},
    {"PortDefinition", .members = API_MEMBERS(
        {"Name", "string", NULL},
        {"Port", "positive16", NULL},
        {"Default", "optional boolean", "Makes this the port of a service that has no Port."})},
    {"TaggedAddressDefinition", .members = API_MEMBERS(
        {"Address", "optional string", NULL},
        {"Port", "optional uint16", NULL})},
    {"CheckDefinition", "A health check. It needs either TTL, or Interval and one of HTTP, TCP, UDP and GRPC.",
     .fields = &definition_check_fields, .shared = check_definition, .omitted = FILE_CHECK_FIELDS, .is_closed = true},
    {"CheckRegistration", "A CheckDefinition for an instance that is already registered.",
     .fields = &definition_check_fields, .shared = check_definition, .omitted = FILE_CHECK_FIELDS, .is_closed = true,
     .members = API_MEMBERS(
        {"Name ServiceID", "string", NULL})},
    {"CheckUpdate", .members = API_MEMBERS(
        {"Status", "ConsulStatus", NULL},
        {"Output", "optional string", NULL})},
    {"CatalogRegistration", "Needs a Service, or checks of a service that is already registered.",
     .needs_any = "Service Check Checks", .shared = catalog_request, .members = API_MEMBERS(
        {"Address", "optional string", "The address of the node."},
        {"NodeMeta", "optional map of string", NULL},
        {"SkipNodeUpdate", "optional boolean", "An existing node keeps its address and metadata."},
        {"Service", "optional CatalogServiceDefinition", NULL},
        {"Check", "optional CatalogCheckDefinition", NULL},
        {"Checks", "optional array of CatalogCheckDefinition", NULL})},
    {"CatalogServiceDefinition", .fields = &definition_service_fields, .shared = service_definition,
     .omitted = FILE_SERVICE_FIELDS " name check checks", .members = API_MEMBERS(
        {"Service", "string", "The name of the service."})},
    {"CatalogCheckDefinition", "A check that is never run. Its status is critical by default.", .members = API_MEMBERS(
        {"CheckID Name ServiceID Notes Output", "optional string", NULL},
        {"Status", "optional ConsulStatus", NULL})},
    {"CatalogDeregistration", "Names an instance, else a check, else all instances of the node.",
     .shared = catalog_request, .members = API_MEMBERS(
        {"ServiceID CheckID", "optional string", NULL})},

    /* parts of responses */
    {"ConsulStatus", .alias = "one of passing warning critical"},
    {"ConsulEmpty", .help = "An empty placeholder for a feature that rollcall lacks."},
    {"ConsulAddress", .members = API_MEMBERS(
        {"Address", "string", NULL},
        {"Port", "uint16", NULL})},
    {"ConsulWeights", .members = API_MEMBERS(
        {"Passing Warning", "uint16", NULL})},
    {"ConsulLocality", .members = API_MEMBERS(
        {"Region", "string", NULL},
        {"Zone", "optional string", NULL})},
    {"ConsulProxy", .members = API_MEMBERS(
        {"Mode", "string", NULL},
        {"MeshGateway Expose", "ConsulEmpty", NULL})},

    /* catalog and health */
    {"ConsulNode", .shared = node, .members = API_MEMBERS(
        {"Meta", "null or map of string", NULL})},
    {"ConsulService", .shared = service, .members = API_MEMBERS(
        {"Proxy", "ConsulProxy", NULL},
        {"Connect", "ConsulEmpty", NULL},
        {"CreateIndex ModifyIndex", "integer", NULL})},
    {"ConsulCheck", .members = API_MEMBERS(
        {"Node CheckID Name Notes Output ServiceID ServiceName Type", "string", NULL},
        {"Status", "ConsulStatus", NULL},
        {"ServiceTags", "array of string", NULL},
        {"Interval Timeout", "string", "Always empty."},
        {"Definition", "ConsulEmpty", NULL},
        {"ExposedPort CreateIndex ModifyIndex", "integer", NULL})},
    {"ConsulHealth", .members = API_MEMBERS(
        {"Node", "ConsulNode", NULL},
        {"Service", "ConsulService", NULL},
        {"Checks", "array of ConsulCheck", NULL})},
    {"ConsulCatalogService", .shared = node, .members = API_MEMBERS(
        {"NodeMeta", "null or map of string", NULL},
        {"ServiceKind ServiceID ServiceName ServiceAddress ServiceSocketPath", "string", NULL},
        {"ServicePort", "uint16", NULL},
        {"ServiceTags", "array of string", NULL},
        {"ServiceMeta", "map of string", NULL},
        {"ServiceTaggedAddresses", "map of ConsulAddress", NULL},
        {"ServiceWeights", "ConsulWeights", NULL},
        {"ServiceEnableTagOverride", "boolean", NULL},
        {"ServiceProxy", "ConsulProxy", NULL},
        {"ServiceConnect", "ConsulEmpty", NULL})},
    {"ConsulNodeServiceMap", .members = API_MEMBERS(
        {"Node", "ConsulNode", NULL},
        {"Services", "map of ConsulService", NULL})},
    {"ConsulNodeServiceList", .members = API_MEMBERS(
        {"Node", "null or ConsulNode", NULL},
        {"Services", "null or array of ConsulService", NULL})},

    /* agent */
    {"ConsulAgentService", .shared = service, .members = API_MEMBERS(
        {"Datacenter", "string", NULL},
        {"ContentHash", "optional string", "Only in the response about one instance."})},
    {"ConsulAgentHealth", .members = API_MEMBERS(
        {"AggregatedStatus", "ConsulStatus", NULL},
        {"Service", "ConsulAgentService", NULL},
        {"Checks", "array of ConsulCheck", NULL})},
    {"ConsulMember", .members = API_MEMBERS(
        {"Name Addr", "string", NULL},
        {"Tags", "map of string", NULL},
        {"Status", "integer", "1 if the server is alive, and 4 if it has failed."},
        {"Port ProtocolMin ProtocolMax ProtocolCur DelegateMin DelegateMax DelegateCur", "integer", NULL})},
    {"ConsulConfig", .members = API_MEMBERS(
        {"Datacenter PrimaryDatacenter NodeName NodeID", "string", NULL},
        {"Revision", "string", "The version of rollcall."},
        {"Version", "string", "The version of Consul that it emulates."},
        {"Server", "boolean", NULL})},
    {"ConsulSelf", .members = API_MEMBERS(
        {"Config", "ConsulConfig", NULL},
        {"Member", "ConsulMember", NULL},
        {"DebugConfig Stats", "ConsulEmpty", NULL},
        {"Meta", "map of string", NULL})},
    {0},
};
/* clang-format on */
