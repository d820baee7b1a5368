/* Describes the JSON types of the native HTTP API for the OpenAPI document. They follow the functions in src/api/render
 * and src/api/http/native that write these objects. */
#include "api/http/openapi/schema.h"
#include "control/alerts/alert_event.h"
#include "model/registry/instance.h"

#define TIME     "Microseconds since 1970."
#define REVISION "The registry's revision at the last change."

/* clang-format off */
#define COUNTS \
    {"registered", "integer", "The service's number of instances."}, \
    {"served", "integer", "The number of them that DNS returns."}, \
    {"states", "map of integer", "Their number in each state that occurs."}, \
    {"silent", "optional integer", "The number of healthy instances whose clients have stopped renewing."}, \
    {"hidden", "optional boolean", "True if a dot in its name or the zone file keeps the service out of DNS."}
/* clang-format on */

static const struct api_member service[] = {
    {"name", "string", NULL},
    COUNTS,
    {"unresolved", "optional integer", "The number of healthy instances whose host name has no address."},
    {"closed", "optional integer", "The number of instances whose port refuses connections."},
    {"unverified", "optional integer", "The number of served instances whose address may be unreachable."},
    {"withheld", "optional boolean", "The service has crashed this server, so its names get SERVFAIL here."},
    {"revision", "integer", REVISION},
    {"spillover", "array of string", "The regions whose clients also receive instances from other regions."},
    {"virtual", "optional map of string", "The virtual addresses, with their names before the domain."},
    {"override_answer", "optional AnswerMode", NULL},
    {"share", "optional Override", "The share of one of its tags."},
    {0},
};

static const struct api_member instance[] = {
    {"id", "string", NULL},
    {"address", "string", "A host name, an IP address, or an IPv4 and an IPv6 address separated by a comma."},
    {"port", "uint16", NULL},
    {"state", "InstanceState", NULL},
    {"served", "boolean", "Whether the service's name has chosen the instance."},
    {"reason", "string", "Why the service's name does or does not have the instance, such as standby."},
    {"reason_text", "optional string", "The same for people, unless the reason is passing."},
    {"grade", "string", "What its own evidence says about the instance: up, doubtful, last_resort or down."},
    {"finding", "optional string", "The evidence for the grade, such as refused, unless it is simply up or down."},
    {"finding_text", "optional string", "The same for people."},
    {"srv_weight", "uint16", "The weight of the instance's SRV records, before they are scaled."},
    {"stated_name", "optional string", "own or shared, if the DNS name of its stated ID has the instance."},
    {"name_taken", "optional boolean", "True if a host has the name ID.node, so that the instance is all.ID.node."},
    {"records", "map of array of string",
     "The instance's record types in each name, by the labels before the service."},
    {"draining", "boolean", NULL},
    {"passed_ms", "optional integer", "The age of the probes that its checks have passed. Only its owner knows."},
    {"probed", "optional boolean", "Whether those probes began after its last drain."},
    {"state_remaining_ms", "integer", "The time until the state held or lost ends, or 0."},
    {"lease_ms", "integer", "The lease duration; 0 for a permanent instance."},
    {"owner", "null or string", "The cluster node that holds the lease, unless it is this one."},
    {"remaining_ms", "null or integer", "The time until the lease expires, if this node holds it."},
    {"registered_ms", "integer", "The time since the registration."},
    {"revision", "integer", REVISION},
    {"file", "null or string", "The service file that defines the instance."},
    {"in_region", "null or string", "The configured region to which the server assigns the instance."},
    {"override_weight override_priority", "optional uint16", "The value in effect under an override or a share."},
    {"by_share", "optional boolean", "True if those values follow from the service's share."},
    {"stopping", "optional boolean", "True if only the instance's client has drained it."},
    {"host_drain", "optional string", "The reason for the drain of the host."},
    {"drained_hosts", "optional array of string", "The names and addresses under which the host is drained."},
    {"drains", "optional array of Override", "The drains of its host, its region and its tags, and its own."},
    {"cause", "optional string", "Why the instance became critical or held. It is the same at every node."},
    {"overdue", "optional string", "A message while renew_timeout has passed without a renewal."},
    {"silent_ms", "optional integer", "The time since a silent client's last renewal, if this node holds the lease."},
    {"address_lost", "optional string", "A message while the node lacks the instance's address."},
    {"resolved", "optional array of string", "The addresses of the host name."},
    {"tried", "optional array of TriedAddress", "The addresses at which the server's SYNs have a result."},
    {"unresolved", "optional null or string", "The error of the latest lookup of the host name."},
    {"incomplete", "optional string", "The limit because of which an alias may lack addresses."},
    {"source", "null or string", "What defines the instance, such as a file or a container."},
    {"ports", "array of NamedPort", NULL},
    {"check_tags", "optional array of string", "The tags that passing checks have added."},
    {"checks", "array of Check", NULL},
    {0},
};

static const struct api_member override[] = {
    {"host", "optional string", "The drained host."},
    {"service id reason", "optional string", NULL},
    {"tag", "optional string", "The tag that is drained, or that has the share."},
    {"region", "optional string", "The drained region."},
    {"share", "optional integer", "The percentage of the service's traffic that the tag is to get."},
    {"weight priority", "optional uint16", NULL},
    {"answer", "optional AnswerMode", NULL},
    {0},
};

static const struct api_member change[] = {
    {"revision", "integer", NULL},
    {"kind", "string", "What happened, such as registered, state or expired."},
    {"service id address", "string", NULL},
    {"old new", "InstanceState", NULL},
    {"port", "uint16", NULL},
    {"time_us", "integer", TIME},
    {"check_tags", "optional array of string", "The tags that passing checks have added."},
    {0},
};

static const struct api_member explanation[] = {
    {"name", "string", "The absolute DNS name."},
    {"balanced", "boolean", "Whether the responses are balanced by weight."},
    {"has_share", "boolean", "Whether a tag of the service has a share, which all.NAME does not keep."},
    {"instances", "array of ExplainedInstance", NULL},
    {"explanation warnings", "array of string", NULL},
    {0},
};

static const struct api_member revision[] = {{"revision", "integer", NULL}, {0}};

/* clang-format off */
const struct api_type api_native_types[] = {
    {"InstanceState", "The state none occurs only in changes.", .words = instance_state_names},
    {"AnswerMode", "Which addresses an A or AAAA response has.", .words = answer_mode_names},
    {"AlertKind", .words = alert_kind_words},
    {"Severity", .words = alert_severity_words},

    /* services and instances */
    {"Service", .shared = service},
    {"ServiceDetail", .shared = service, .members = API_MEMBERS(
        {"instances", "array of Instance", NULL},
        {"regions", "array of Region", NULL},
        {"drains", "array of Override", "Those of its own tags and regions, even if they cover no instance."},
        {"names", "optional array of ServiceName", "Only with routing. It has up to 8 ports and 8 tags."},
        {"groups", "optional array of TrafficGroup", "Only with routing."})},
    {"ServiceName", "A name that a service has in DNS.", .members = API_MEMBERS(
        {"name", "string", "The name in the first domain."},
        {"kind", "one of service all peers virtual port tag", NULL},
        {"type", "one of A AAAA SRV", "The record type to ask for."},
        {"address", "optional string", "The virtual address."})},
    {"TrafficGroup", "The instances of a service in one region, and on one side of its share.", .members = API_MEMBERS(
        {"region", "null or string", NULL},
        {"tagged", "boolean", "Whether they have the tag with the share."},
        {"instances", "map of integer", "By ID, the millionths that each gets from the clients of its own region."},
        {"registered served", "integer", NULL},
        {"share_ppm", "integer", "The millionths that the group gets from the clients outside all regions."})},
    {"Forecast", .members = API_MEMBERS(
        {"complete", "boolean", "False if the drain may also take instances that the token may not read."},
        {"names", "array of NameForecast", "The names of services and of tags that would lose an instance."})},
    {"NameForecast", "What a name would have after a drain.", .members = API_MEMBERS(
        {"name", "string", "SERVICE or TAG.SERVICE."},
        {"served", "integer", "The number of instances, with the standbys."},
        {"up", "integer", "The number of them that have the grade up."},
        {"text", "string", "The same for people."})},
    {"Instance", .shared = instance, .has_attributes = true},
    {"HostInstance", .shared = instance, .has_attributes = true, .members = API_MEMBERS(
        {"service", "string", NULL})},
    {"InstanceSummary", "Its members mean the same as in Instance.", .members = API_MEMBERS(
        {"service id address grade", "string", NULL},
        {"port", "uint16", NULL},
        {"state", "InstanceState", NULL},
        {"source host_address", "null or string", NULL},
        {"tags", "array of string", NULL},
        {"meta region_addresses", "map of string", NULL},
        {"ports", "array of NamedPort", NULL},
        {"resolved", "optional array of string", NULL},
        {"unresolved incomplete", "optional null or string", NULL})},
    {"TriedAddress", .members = API_MEMBERS(
        {"address", "string", NULL},
        {"result", "one of accepted refused silent unopened", NULL},
        {"omitted", "optional string", "Why the address is not served, although another one is."})},
    {"NamedPort", .members = API_MEMBERS(
        {"name", "string", NULL},
        {"number", "uint16", NULL},
        {"protocol", "one of tcp udp", NULL})},
    {"Check", .members = API_MEMBERS(
        {"check", "string", "The check spec without secrets; see rollcall-health(7)."},
        {"tag", "optional string", "The tag that the check controls."},
        {"from", "one of instance service", "What defines the check."},
        {"status", "one of none passing warning critical", NULL},
        {"since_ms", "integer", "The time in this status."},
        {"output", "string", NULL},
        {"external", "optional boolean", "The check is not run, and has the status that was registered."},
        {"witness", "optional one of pending accepted refused unreached", "What the server has seen of the address."},
        {"failure", "optional one of error refused timeout", "The kind of the latest result, if it is a failure."})},
    {"Region", "The instances of a service in a region, and the routing of the region's clients.",
     .members = API_MEMBERS(
        {"region", "string", NULL},
        {"served registered expected", "integer", NULL},
        {"answered_by", "map of integer", "The percentage of clients that each region serves."})},
    {"Override", "An override of a service or an instance, a share, or a drain.", .shared = override,
     .members = API_MEMBERS(
        {"draining", "optional boolean", "True for the drain of a single instance."},
        {"author", "optional string", "The token that has made a drain or a share."},
        {"time_us", "optional integer", TIME},
        {"effects", "optional array of ShareEffect", NULL})},
    {"ShareEffect", "What a share comes to for some clients.", .members = API_MEMBERS(
        {"region", "null or string", "That of the clients. Null stands for those outside all regions, and exports."},
        {"share", "integer", "The percentage that the tag really gets."},
        {"tagged others", "integer", "The served instances on each side."},
        {"overloaded", "optional one of tagged others", "The side that gets more than twice its usual traffic."})},
    {"Host", "A host that runs an agent.", .members = API_MEMBERS(
        {"name address", "string", NULL},
        {"version", "string", "That of the agent."},
        {"resolver", "one of fresh failing bypassed leaking partial off unknown",
         "The result of a lookup through its resolv.conf."},
        {"resolver_fault", "null or string", "The same for people, if it is a fault."},
        {"name_holder", "null or string", "The address of another host that has this one's name."},
        {"silent_since_us", "optional integer", "When a silent host was last heard. " TIME},
        {"invalid_file", "boolean", "Whether the agent has an invalid service file, client.conf or label."},
        {"addresses", "string", "Those of the host's interfaces, with commas between them."},
        {"skipped", "array of SkippedContainer", NULL},
        {"agent", "string", "The suffix of the agent's IDs."},
        {"token client", "string", NULL},
        {"drains", "array of Override", "The drains of the host, under any of its names."})},
    {"SkippedContainer", "A container that has labels, but is not registered.", .members = API_MEMBERS(
        {"service", "null or string", "As the labels name it."},
        {"container reason", "string", NULL})},
    {"WriteResult", .members = API_MEMBERS(
        {"safe_s", "optional integer", "After a drain: the seconds until it is safe to stop."},
        {"removed", "optional boolean", "Otherwise: whether the request removed something."})},

    /* events */
    {"ResetEvent", "A snapshot follows.", .shared = revision},
    {"PresentEvent", "An instance of the snapshot.", .shared = change},
    {"LiveEvent", "The client is up to date.", .shared = revision},
    {"ChangeEvent", .shared = change, .members = API_MEMBERS(
        {"down", "optional boolean", "The service has lost its last instance without a deregistration."},
        COUNTS)},
    {"OverrideEvent", .shared = override, .members = API_MEMBERS(
        {"revision", "integer", NULL},
        {"kind", "one of override_set override_reset share_set share_reset host_drained host_undrained tag_drained "
                 "tag_undrained region_drained region_undrained", NULL},
        {"time_us", "integer", TIME},
        {"token client interface", "null or string", "Identifies the client that made the change."})},
    {"Alert", "An alert or a recovery.", .members = API_MEMBERS(
        {"severity", "Severity", NULL},
        {"event", "AlertKind", NULL},
        {"service", "null or string", "Null for an event about the server."},
        {"id", "null or string", "The instance, the shortage or the server component."},
        {"reason", "string", NULL},
        {"number", "integer", "An increasing event number."},
        {"time_us", "integer", TIME},
        {"since_us", "integer", "When the failure began. " TIME},
        {"served registered", "integer", NULL},
        {"duration_ms", "null or integer", "The duration of the failure that this event ends."},
        {"age_ms", "optional integer", "This member and the following ones are only in the list of active alerts."},
        {"gone", "optional boolean", "Its subject is no longer registered, so it can be dismissed."},
        {"silenced", "optional boolean", NULL},
        {"address", "optional null or string", "That of the instance."},
        {"author", "optional null or string", "That of the instance."})},
    {"HistoryEntry", "An alert, a recovery or a change. See AUDIT in rollcall-protocol(7).", .members = API_MEMBERS(
        {"severity", "one of info warning critical audit notice", NULL},
        {"event", "string", NULL},
        {"number", "integer", "An increasing event number."},
        {"time_us", "integer", TIME},
        {"service id", "optional null or string", NULL},
        {"reason", "optional string", NULL},
        {"since_us down_since_us", "optional integer", TIME},
        {"duration_ms", "optional null or integer", "The duration of the failure that this event ends."},
        {"served registered", "optional integer", NULL},
        {"token client interface", "optional string", "The author of a change."},
        {"state old", "optional InstanceState", NULL},
        {"address check_tags host_name", "optional string", NULL},
        {"port", "optional uint16", NULL},
        {"host tag region answer", "optional string", "These and the next describe an override."},
        {"share weight priority", "optional integer", NULL},
        {"name rights sections", "optional string", "These and the next describe a setting that only admins see."},
        {"version", "optional integer", NULL})},

    /* DNS queries */
    {"Explanation", .shared = explanation},
    {"ExplainedInstance", .members = API_MEMBERS(
        {"id state text", "string", NULL},
        {"reason", "optional string", "Why the name does or does not have a registered instance."},
        {"finding", "optional string", "The reason for its grade, if that says more than the state."},
        {"owner", "optional string", "Another node, whose explanation has the details of that finding."},
        {"served", "boolean", NULL},
        {"since_us", "integer", TIME},
        {"source", "null or string", NULL})},
    {"QueryResult", .shared = explanation, .members = API_MEMBERS(
        {"type", "string", NULL},
        {"status", "string", "The response code, such as NOERROR."},
        {"answers", "integer", "The number of records in the answer section."},
        {"extended_error", "string", NULL},
        {"text", "string", "The response in presentation format."})},
    {"QueryLog", "Has queries and backlog or, with the parameter top, the three rankings.", .members = API_MEMBERS(
        {"cursor", "string", "Identifies the reader in the next request."},
        {"total dropped", "integer", NULL},
        {"queries", "optional array of LoggedQuery", NULL},
        {"backlog", "optional integer", "The number of queries that remain to be read."},
        {"names clients nxdomains", "optional array of QueryCount", NULL})},
    {"LoggedQuery", .members = API_MEMBERS(
        {"time_us", "integer", TIME},
        {"client name type rcode", "string", NULL},
        {"port", "uint16", NULL},
        {"transport", "one of udp tcp", NULL},
        {"answer_count", "integer", NULL},
        {"answer", "array of string", NULL})},
    {"QueryCount", .members = API_MEMBERS(
        {"name client", "optional string", NULL},
        {"count", "integer", NULL})},
    {"Callers", .members = API_MEMBERS(
        {"since_us", "integer", "The Unix time in microseconds after which no client of this server is missing."},
        {"complete", "boolean", "False if the cluster has other nodes, each of which has its own callers."},
        {"callers", "array of Caller", "The newest first."})},
    {"Caller", .members = API_MEMBERS(
        {"client", "string", "The IP address from which the query came."},
        {"host", "optional string", "The name of the host with that address."},
        {"time_us", "integer", TIME})},

    /* the server */
    {"Server", .members = API_MEMBERS(
        {"node version", "string", NULL},
        {"not_ready_reason", "null or string", NULL},
        {"stale", "boolean", "Whether this node has lost etcd for so long that its data may be out of date."},
        {"tokens", "boolean", "Whether access control is enabled."},
        {"time_us", "integer", TIME},
        {"domains", "array of string", NULL},
        {"nodes", "array of Node", "Empty on a standalone server."},
        {"alerts", "array of Alert", "Up to 100 active alerts, the critical ones first."},
        {"unlisted_alerts", "integer", "How many more there are. `rollcall alerts` lists all."},
        {"silences", "array of Silence", NULL})},
    {"Node", .members = API_MEMBERS(
        {"name", "string", NULL},
        {"address", "null or string", NULL},
        {"state", "one of live stale unreachable disconnected down leaving", NULL},
        {"silent_since_us", "optional integer", "When its etcd session ended. " TIME},
        {"leader self", "boolean", NULL},
        {"instances", "integer", NULL},
        {"clock_ahead_seconds clock_behind_seconds", "integer", "By how much the host's clock is wrong."},
        {"differences", "array of string", "The settings in which the node differs."},
        {"differs_from", "null or string", "The node with the most common settings."})},
    {"Silence", .members = API_MEMBERS(
        {"service", "string", "A name or a pattern."},
        {"until_us", "integer", TIME},
        {"remaining_ms", "integer", NULL},
        {"note", "string", NULL},
        {"author", "string", "The name of the token that has set it, or empty if that is unknown."},
        {"saved", "boolean", "If false, it applies only on this node, and only until that restarts."})},
    {"OpenAPIDocument", .members = API_MEMBERS(
        {"openapi", "string", NULL})},

    /* Prometheus and Envoy */
    {"PrometheusTarget", .members = API_MEMBERS(
        {"targets", "array of string", NULL},
        {"labels", "map of string", NULL})},
    {"EnvoyRequest", .members = API_MEMBERS(
        {"resource_names", "array of string", "The names of services."},
        {"version_info", "optional string", "The version that Envoy has."})},
    {"EnvoyResponse", .members = API_MEMBERS(
        {"version_info type_url", "string", NULL},
        {"resources", "array of EnvoyAssignment", NULL})},
    {"EnvoyAssignment", .members = API_MEMBERS(
        {"@type cluster_name", "string", NULL},
        {"endpoints", "array of EnvoyPriority", NULL})},
    {"EnvoyPriority", .members = API_MEMBERS(
        {"priority", "integer", NULL},
        {"lb_endpoints", "array of EnvoyLbEndpoint", NULL})},
    {"EnvoyLbEndpoint", .members = API_MEMBERS(
        {"endpoint", "EnvoyEndpoint", NULL},
        {"health_status", "one of HEALTHY DEGRADED DRAINING UNHEALTHY", NULL},
        {"load_balancing_weight", "uint16", NULL})},
    {"EnvoyEndpoint", .members = API_MEMBERS(
        {"address", "EnvoyAddress", NULL})},
    {"EnvoyAddress", .members = API_MEMBERS(
        {"socket_address", "EnvoySocketAddress", NULL})},
    {"EnvoySocketAddress", .members = API_MEMBERS(
        {"address", "string", NULL},
        {"port_value", "uint16", NULL})},
    {0},
};
/* clang-format on */
