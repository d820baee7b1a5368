"""The requests of the control benchmark: at least one for every protocol command and every HTTP route.

In each registry, the service web has the instance i0 on the host 10.0.0.1, and the server is named n1."""

import json

FILTER = "/v1/health/service/web?filter=Service.Port==1"

COMMANDS = (
    "RENEW web i0", "REGISTER web 10.9.9.9 80 ID extra", "DEREGISTER web extra", "DRAIN web i0", "DRAIN web i0 OFF",
    "OVERRIDE web i0 WEIGHT 5", "OVERRIDE", "OVERRIDE web i0 RESET", "HOST 10.0.0.1", "HOST 10.9.9.9",
    "HOST 10.0.0.1 DRAIN", "HOST 10.0.0.1 OFF", "REPORT web i0 WARNING", "REPORT web i0 PASSING",
    "LIST", "LIST web", "LIST web SECRETS CONSISTENT", "EXPLAIN", "EXPLAIN wbe", "NODES",
    "FIND i0 10.0.0.1", "FIND i0 10.0.0.1 web CONSISTENT", "ZONE service.local", "VIRTUAL", "VIRTUAL web",
    "REGIONS web", "WATCH", "WATCH web", "WATCH * AUDIT FROM 1", "SUBSCRIBE web", "UNSUBSCRIBE", "PSUBSCRIBE *",
    "PUNSUBSCRIBE", "NOTIFY", "EVENTS COUNT 100000", "AUDIT", "AUDIT COUNT 100000", "QUERIES *", "QUERIES * TOP",
    "ALERTS", "ALERTS DISMISS web",
    "SILENCE web 1h", "SILENCE", "PING", "AUTH token", "HELLO 3", "INFO", "HELP", "QUIT", "ECHO x", "RESET",
    "CLIENT ID", "SELECT 0", "CONFIG GET *", "COMMAND DOCS", "NODE 1 n2 token", "PEER 1 RENEW web i0", "FLUSH",
    "SHARED", "AGENT qblyb9kf", "FORGET n2", "TOKEN LIST", "TOKEN CLIENTS", "HEARTBEAT h1",
    "HOSTINFO h1 app1 10.0.0.1 2.1.0 fresh", "HOSTS")

# These make the publisher build responses, which it then keeps up to date. They run after the other requests.
LAST_COMMANDS = ("PICK web", "PICK web TAG blue", "RESOLVE web", "EXPLAIN web")

READS = (
    FILTER, "/v1/health/service/web", "/v1/health/service/web?tag=none", "/v1/health/service/web?near=_agent&pretty",
    "/v1/health/service/web?filter=Service.ID+matches+%60(a|b)*c%60", "/v1/health/checks/web", "/v1/health/state/any",
    "/v1/health/node/n1", "/v1/catalog/service/web", "/v1/catalog/services",
    "/v1/catalog/services?filter=ServicePort==1", "/v1/catalog/nodes", "/v1/catalog/node/n1",
    "/v1/catalog/node-services/n1", "/v1/catalog/datacenters", "/v1/agent/services",
    "/v1/agent/services?filter=Port==1", "/v1/agent/service/web:i0", "/v1/agent/checks",
    "/v1/agent/health/service/name/web", "/v1/agent/health/service/id/web:i0", "/v1/agent/self", "/v1/agent/members",
    "/v1/status/leader", "/v1/status/peers", "/v1/kv/key", "/v1/kv/", "/v1/events", "/v1/events?last=100000",
    "/v1/services", "/v1/services/web", "/v1/host-instances/10.0.0.1", "/v1/overrides", "/v1/history?count=1000",
    "/v1/queries?name=*", "/v1/hosts", "/v1/server", "/v1/prometheus",
    "/v1/instances", "/v1/prometheus/web", "/metrics", "/healthz", "/readyz", "/", "/page/index.html",
    "/v1/openapi.json")

WRITES = (
    ("PUT /v1/agent/service/register",
     {"Name": "web", "ID": "x", "Address": "10.9.9.9", "Port": 80, "Check": {"TTL": "1h"}}),
    ("PUT /v1/agent/check/pass/service:x", None), ("PUT /v1/agent/check/warn/service:x", None),
    ("PUT /v1/agent/check/fail/service:x", None), ("PUT /v1/agent/check/update/service:x", {"Status": "passing"}),
    ("PUT /v1/agent/check/register", {"Name": "c", "ServiceID": "x", "TTL": "1h"}),
    ("PUT /v1/agent/check/deregister/c", None), ("PUT /v1/agent/service/maintenance/x?enable=true", None),
    ("PUT /v1/agent/service/deregister/x", None), ("PUT /v1/agent/maintenance?enable=true", None),
    ("PUT /v1/agent/maintenance?enable=false", None),
    ("PUT /v1/catalog/register", {"Node": "e", "Address": "10.9.9.9", "Service": {"Service": "web", "Port": 80}}),
    ("PUT /v1/catalog/deregister", {"Node": "e"}), ("PUT /v1/instances/web/i0?drain=yes", None),
    ("PUT /v1/instances/web/i0?drain=no", None), ("DELETE /v1/instances/web/none", None),
    ("PUT /v1/hosts/10.0.0.1?drain=yes", None), ("PUT /v1/hosts/10.0.0.1?drain=no", None),
    ("DELETE /v1/alerts/web", None),
    ("PUT /v1/silences/web?duration=1h", None), ("POST /v3/discovery:endpoints", {"resource_names": ["web"]}))

HTTP = (*((f"GET {target}", "") for target in READS),
        *((line, json.dumps(body) if body else "") for line, body in WRITES),
        ("GET /v1/query?name=web.service.local", ""), ("GET /v1/explain/web", ""))


def is_covered(path):
    """Returns whether a request matches a path of the OpenAPI description."""
    paths = [line.split()[1].split("?")[0] for line, _ in HTTP]
    return any(p.startswith(path.split("{")[0]) for p in paths) if "{" in path else path in paths
