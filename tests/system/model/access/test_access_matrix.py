"""Tries every command and route with every kind of token. The server's own tables list the operations, so a new one
fails until it has a rule here. The rules are deliberately not derived from the server's."""

import http.client
import json
import re

import pytest

from access_fixture import connect, secret, token_file
from http_client import http_request
from resp_client import Error
from waiting import TIMEOUT_S

pytestmark = pytest.mark.invariant

# A rule is the list of clients that may perform the operation.
CLIENTS = ["none", "wrong", "other", "reader", "writer", "admin"]
PUBLIC, ANY, READ, WRITE, ADMIN, NODES = (CLIENTS[i:] for i in (0, 2, 3, 4, 5, 6))
WRITE_SOME = ["other", *WRITE]

COMMANDS = [
    (PUBLIC, ["AUTH other-secret", "AUTH other other-secret", "HELLO 3 AUTH default other-secret", "QUIT", "RESET"]),
    (ANY, ["PING", "HELLO 3", "INFO", "HELP", "ECHO x", "CLIENT ID", "SELECT 0", "CONFIG GET save", "COMMAND", "LIST",
           "LIST CONSISTENT", "NODES", "HEARTBEAT h1", "HOSTS",
           "WATCH", "WATCH * EVENTS", "WATCH * AUDIT", "SUBSCRIBE *", "PSUBSCRIBE p*", "UNSUBSCRIBE",
           "PUNSUBSCRIBE", "EVENTS", "AUDIT", "SILENCE", "EXPLAIN", "OVERRIDE", "HOST 10.9.9.9",
           "AGENT d6a9494c568d", "FIND a 10.9.9.9", "ALERTS", "ALERTS LIST pay*", "DRAINS", "EVENTS pay*",
           "AUDIT pay*", "WATCH pay* EVENTS", "GROUP * REGION eu"]),
    (READ, ["PICK payroll", "RESOLVE payroll", "RESOLVE all.payroll.service.local", "VIRTUAL payroll",
            "FIND a 10.9.9.9 payroll", "FIND a 10.9.9.9 payroll CONSISTENT",
            "LIST payroll", "LIST PayRoll CONSISTENT", "REGIONS payroll", "WATCH payroll",
            "WATCH payroll FROM 1", "WATCH payroll EVENTS", "WATCH payroll AUDIT", "SUBSCRIBE * payroll",
            "EVENTS payroll", "AUDIT payroll COUNT 1", "QUERIES payroll TOP", "OVERRIDE payroll", "DRAINS payroll",
            "GROUP payroll TAG blue", "GROUP payroll REGION eu", "CALLERS payroll"]),
    (READ, ["EXPLAIN payroll", "EXPLAIN x.payroll", "EXPLAIN _payroll._tcp"]),
    (WRITE, ["REGISTER payroll 10.9.9.9 81", "RENEW payroll a", "DEREGISTER payroll a", "DRAIN payroll a",
             "REPORT payroll a CRITICAL", "SILENCE payroll 1h", "OVERRIDE payroll a WEIGHT 2",
             "OVERRIDE payroll a RESET", "OVERRIDE payroll ANSWER all", "OVERRIDE payroll RESET",
             "ALERTS DISMISS payroll", "DRAIN payroll a REASON x", "GROUP payroll TAG blue DRAIN",
             "GROUP payroll TAG blue OFF", "GROUP payroll TAG blue SHARE 10", "GROUP payroll TAG * RESET",
             "GROUP payroll REGION eu DRAIN FORCE", "GROUP payroll REGION eu OFF"]),
    (WRITE_SOME, ["HOSTINFO h1 app1 10.0.0.1 2.1.0 off", "HOSTINFO h1 GONE"]),
    (ADMIN, ["NOTIFY", "LIST payroll SECRETS", "SILENCE * 0", "SILENCE payroll* 0", "HOST 10.9.9.9 DRAIN",
             "HOST 10.9.9.9 OFF", "QUERIES *", "OVERRIDE payroll x WEIGHT 2 FORCE",
             "OVERRIDE payroll ANSWER all FORCE", "FLUSH", "FLUSH payroll", "FORGET a", "EXPLAIN pairoll",
             "SHARED", "SHARED SECRETS", "SHARED DIFF f [dns] FORCE", "SHARED APPLY f [dns] FORCE",
             "ALERTS DISMISS *", "ZONE service.local", "GROUP * REGION eu DRAIN", "GROUP * REGION eu SERVICES KEEP",
             "GROUP * REGION eu OFF", "GROUP * REGION eu SERVICES", "GROUP * REGION eu SERVICES FORGET"]),
    (ADMIN, ["TOKEN LIST", "TOKEN LIST HASHES", "TOKEN LIST USAGE", "TOKEN CLIENTS", "TOKEN REMAINS old",
             "DEREGISTER payroll x RELEASE", f"TOKEN CREATE new {'1' * 64} admin",
             f"TOKEN REPLACE new {'2' * 64} read=*", "TOKEN GRANT new write=web", "TOKEN REVOKE new",
             f"TOKEN REVOKE old {'3' * 64}"]),
    (NODES, ["PEER 1 RENEW payroll a", "PEER 1 BY x RENEW payroll a", "NODE 1 a admin-secret"]),
]

SERVICE = {"Name": "payroll", "ID": "a", "Address": "10.9.9.9", "Port": 80, "Tags": ["blue"],
           "Check": {"CheckID": "beat", "TTL": "1h", "Status": "passing"}}
EXTERNAL = {"Node": "far", "Address": "10.1.1.1", "Service": {"Service": "payroll", "ID": "b", "Address": "10.9.9.9"},
            "Check": {"CheckID": "remote", "Name": "remote", "ServiceID": "b", "Status": "passing"}}

# Braces enclose the value of a placeholder. A request is sent with every method of its route.
ROUTES = [
    (PUBLIC, ["/", "/page/{main.js}", "/healthz", "/readyz"]),
    (ANY, ["/metrics", "/v1/openapi.json", "/v1/server", "/v1/services", "/v1/history", "/v1/events", "/v1/prometheus",
           "/v1/events?last=100", "/v1/catalog/services", "/v1/catalog/nodes", "/v1/catalog/node/{far}",
           "/v1/catalog/node-services/{far}", "/v1/catalog/datacenters", "/v1/health/state/{any}",
           "/v1/health/node/{far}", "/v1/agent/services", "/v1/agent/checks", "/v1/agent/self", "/v1/agent/members",
           "/v1/status/leader", "/v1/status/peers", "/v1/kv/{key}", "/v1/query?name=static.service.local",
           "/v1/overrides", "/v1/hosts", "/v1/instances", "/v1/host-instances/{10.9.9.9}", "GET /v1/regions/{eu}",
           "/v1/forecast?host=10.9.9.9", "/v1/forecast?region=eu",
           "/v1/kv/?keys", ("/v3/discovery:endpoints", {"resource_names": ["payroll"]})]),
    (ADMIN, ["/v1/explain/{pairoll}", "/v1/query?name=pairoll.service.local"]),
    (READ, ["/v1/explain/{payroll}", "/v1/explain/{a.payroll.service.local}"]),
    (READ, ["/v1/health/service/{payroll}", "/v1/catalog/service/{payroll}", "/v1/health/checks/{payroll}",
            "/v1/callers/{payroll}", "GET /v1/services/{payroll}?routing", "/v1/forecast?service=payroll&id=a",
            "/v1/forecast?service=payroll&tag=blue", "/v1/forecast?service=payroll&region=eu",
            "/v1/agent/service/{a}", "/v1/agent/health/service/name/{payroll}", "/v1/agent/health/service/id/{a}",
            "GET /v1/services/{payroll}", "/v1/prometheus/{payroll}", "/v1/events?service=payroll",
            "/v1/history?service=payroll", "/v1/queries?name=payroll", "GET /v1/tags/{payroll}/{blue}",
            *(f"/v1/query?name={name}.service.local&type={kind}" for name, kind in (
                ("payroll", "A"), ("a.payroll", "A"), ("all.payroll", "A"), ("_payroll._tcp", "SRV"), ("alias", "A"),
                ("chain", "SRV"), ("x.wild", "A"), ("a.moved", "A"), ("mail", "MX")))]),
    (WRITE, [("/v1/agent/service/register", {**SERVICE, "Port": 81}), "/v1/agent/service/deregister/{a}",
             "/v1/agent/service/maintenance/{a}?enable=true", "/v1/agent/service/maintenance/{a}?enable=false",
             "/v1/agent/check/pass/{beat}", "/v1/agent/check/warn/{beat}", "/v1/agent/check/fail/{beat}",
             ("/v1/agent/check/update/{beat}", {"Status": "critical"}), "/v1/agent/check/deregister/{beat}",
             ("/v1/agent/check/register", {"Name": "more", "ServiceID": "a", "TTL": "1h"}),
             ("/v1/catalog/register", {**EXTERNAL, "Address": "10.1.1.2"}),
             ("/v1/catalog/register", {**EXTERNAL, "Service": None}),
             ("/v1/catalog/deregister", {"Node": "far"}), ("/v1/catalog/deregister", {"Node": "far", "ServiceID": "b"}),
             ("/v1/catalog/deregister", {"Node": "far", "CheckID": "remote"}),
             "/v1/instances/{payroll}/{a}?drain=yes", "/v1/instances/{payroll}/{a}?weight=2",
             "PUT /v1/services/{payroll}?answer=all", "/v1/silences/{payroll}?duration=1h",
             "DELETE /v1/alerts/{payroll}", "PUT /v1/tags/{payroll}/{blue}?drain=no",
             "PUT /v1/tags/{payroll}/{blue}?reset=yes", "PUT /v1/regions/{eu}?service=payroll&drain=yes"]),
    (ADMIN, ["/v1/hosts/{10.9.9.9}?drain=yes", "/v1/agent/maintenance?enable=true", "/v1/silences/{*}?duration=0",
             "PUT /v1/regions/{eu}?drain=yes"]),
]

ZONE = """static A 192.0.2.1
alias CNAME payroll
chain CNAME alias
*.wild CNAME payroll
moved DNAME payroll
mail MX 10 payroll
"""


@pytest.fixture
def s(server, tmp_path):
    """A server with an alert, a silence and changes that mention the service payroll."""
    s = server(files={"zone": ZONE}, config="[region eu]\n",
               options={"access.tokens": token_file(tmp_path), "dns.zone_file": "{directory}/zone"})
    s.admin = connect(s, "admin")
    restore(s)
    assert s.admin.line("REPORT payroll a PASSING") == "OK"
    assert s.admin.line("REPORT payroll a CRITICAL") == s.admin.line("SILENCE payroll 1h") == "OK"
    restore(s)
    assert s.admin.line("OVERRIDE payroll a WEIGHT 3") == 0
    yield s
    s.admin.close()


def restore(s):
    s.admin.line("DEREGISTER payroll a")
    for path, body in (("/v1/agent/service/register", SERVICE), ("/v1/catalog/register", EXTERNAL)):
        assert http_request(s, "PUT", path, json.dumps(body), secret("admin"))[0] == 200


def check(s, rule, label, attempt):
    """attempt(client) returns the reply, or None if access was denied."""
    for client in CLIENTS:
        before = s.admin.line("AUDIT COUNT 1")
        reply = attempt(client)
        assert (reply is not None) == (client in rule), (label, client, reply)
        if client not in READ:
            assert "10.9.9.9" not in str(reply) and ("payroll" not in str(reply) or "payroll" in label), (label, client)
        if s.admin.line("AUDIT COUNT 1") != before:
            assert client in WRITE, (label, client)
            assert f"'token', '{client}'" in str(s.admin.line("AUDIT COUNT 3")), (label, client)
            restore(s)


def try_command(s, client, line, unix):
    with connect(s, client, unix) as c:
        replies = [c.line(line)]
        if line.startswith("FORGET") and replies[0] == "BADARG this server is not part of a cluster":
            return replies  # The command has passed the access check.
        if isinstance(replies[0], Error):
            assert re.match("NOAUTH|NOPERM|BADARG this server is not part of a cluster", replies[0]), (line, replies)
            return None
        while line.startswith("WATCH") and replies[-1][0] != "live":
            replies.append(c.read())
        return replies


@pytest.mark.parametrize("unix", [False, True])
def test_every_command(s, unix):
    assert {line.split()[0] for _, lines in COMMANDS for line in lines} == \
        {name.upper() for name in s.admin.line("COMMAND LIST")}
    for rule, lines in COMMANDS:
        for line in lines:
            check(s, rule, line, lambda client: try_command(s, client, line, unix))


def try_route(s, client, method, target, body):
    c = http.client.HTTPConnection(s.http, timeout=TIMEOUT_S)
    c.request(method, re.sub("[{}]", "", target), body and json.dumps(body),
              {"X-Consul-Token": secret(client)} if secret(client) else {})
    reply, text = c.getresponse(), b""
    while (line := reply.readline()) not in (b"", b"event: live\n"):
        text += line
    c.close()
    assert reply.status in (403, 404 if "/kv/{" in target else 200), (target, client, text)
    return None if reply.status == 403 else text


def pattern(target):
    return re.sub("{.*?}", "{}", target.split("?")[0])


def expand(row, methods):
    """Returns (method, target) for the method that the row names, or else for all methods of its path."""
    method, _, target = row.rpartition(" ")
    return [(m, target) for m in ([method] if method else methods[pattern(target)])]


def test_every_route(s):
    paths = json.loads(http_request(s, "GET", "/v1/openapi.json", token=secret("admin"))[2])["paths"]
    methods = {pattern(path): [m.upper() for m in item if m != "parameters"] for path, item in paths.items()}
    requests = [(rule, *(r if isinstance(r, tuple) else (r, None))) for rule, rows in ROUTES for r in rows]
    assert {(method, pattern(target)) for _, row, _ in requests for method, target in expand(row, methods)} == {
        (method, path) for path in methods for method in methods[path]}
    for rule, row, body in requests:
        for method, target in expand(row, methods):
            check(s, rule, f"{method} {target} {body}", lambda client: try_route(s, client, method, target, body))
