"""The OpenAPI description is valid, and agrees with what the server accepts and returns."""

import glob
import json
import pathlib
import re

import pytest

from event_stream import EventStream
from http_client import http_request
from openapi_client import OpenAPIClient, jsonschema
from source_tree import source_path
from waiting import wait_until

OPENAPI_SCHEMA = pathlib.Path("/usr/share/openapi-specification/schemas/v3.0/schema.yaml")
ADMIN = "admin-secret-1"
REGISTER = "PUT /v1/agent/service/register"
WEB = {"Name": "web", "ID": "a", "Address": "10.0.0.1", "Port": 80, "Tags": ["blue"], "Meta": {"k": "v"},
       "Ports": {"stats": 81, "dns": "53/udp"}, "Weights": {"Passing": 2}, "Locality": {"Region": "eu", "Zone": "z"},
       "RegionAddresses": {"us": "192.0.2.1"}, "Source": "test",
       "Checks": [{"CheckID": "beat", "TTL": "1h", "Status": "passing"},
                  {"CheckID": "role", "TTL": "1h", "Tag": "primary"}]}


def walk(node):
    """Yields all objects in a JSON value."""
    if isinstance(node, dict):
        yield node
        node = list(node.values())
    if isinstance(node, list):
        for item in node:
            yield from walk(item)


@pytest.fixture
def api(server):
    return OpenAPIClient(server())


# ── the document ──

def test_document_is_valid(api):
    def without_duplicates(pairs):
        assert len(dict(pairs)) == len(pairs), pairs
        return dict(pairs)

    yaml = pytest.importorskip("yaml", reason="python3-yaml is not installed")
    if not OPENAPI_SCHEMA.exists():
        pytest.skip("the package openapi-specification is not installed")
    text = http_request(api.server, "GET", "/v1/openapi.json?pretty")[2]
    assert json.loads(text, object_pairs_hook=without_duplicates) == api.document
    jsonschema.Draft4Validator(yaml.safe_load(OPENAPI_SCHEMA.read_text())).validate(api.document)
    ids = [operation["operationId"] for path in api.document["paths"].values() for operation in path.values()]
    assert len(set(ids)) == len(ids) and "get_v1_services_service" in ids
    for node in walk(api.document):
        api.resolve(node)
        assert "nullable" not in node or "type" in node, node
        for name, member in node.get("properties", {}).items():
            assert member, f"{name} needs a row in src/api/http/openapi/consul.c"


def test_attributes_are_described(api):
    table = pathlib.Path(source_path("src/model/spec/attribute.h")).read_text().partition("#define OPTIONS_WITH")[0]
    hidden = {"credential", "host_rank"}  # No interface shows them.
    names = set(re.findall(r"(?:ONE|MANY)\([A-Z_]+, (\w+),", table)) - hidden
    schemas = api.document["components"]["schemas"]
    assert "weight" in names and names <= set(schemas["Instance"]["required"])
    registered = {key.lower() for key in schemas["Registration"]["properties"]}
    assert {name for name in names if name.replace("_", "") not in registered} == {
        "node", "client", "host_name", "host_address", "keeper", "silent"}
    check = schemas["CheckDefinition"]["properties"]
    assert {"HTTP", "TTL", "CheckID", "TLSSkipVerify", "GRPCUseTLS", "FailuresBeforeCritical"} <= set(check)


def test_rare_members_are_described(api):
    """Some members appear only in states that the requests below do not reach, so this reads the sources."""
    patterns = ("api/render/*.c", "api/http/native/*.c", "api/http/consul/*.c", "api/explain/*.c",
                "nameserver/querylog/*.c", "control/alerts/alert_json.c", "control/alerts/notice.c",
                "model/registry/override/show.c")
    text = "".join(pathlib.Path(path).read_text() for p in patterns for path in glob.glob(source_path("src", p)))
    written = set(re.findall(r'\b(?:writer|json)_(?:text|number|u?int|bool|null|open\w*)\(&?[\w>-]+, "([a-zA-Z]\w*)"',
                             text))
    described = {name for node in walk(api.document) for name in node.get("properties", {})}
    map_keys, notifier_members = {"lan", "wan", "build", "dc", "role"}, {"sent", "failed", "waiting", "failing"}
    only_in_resp = {"unusable", "holders", "demoted"}  # of VIRTUAL
    assert written - described == map_keys | notifier_members | only_in_resp
    optional = {name for node in walk(api.document) for name in node.get("properties", {})
                if name.islower() and name not in node.get("required", [])}
    assert {name for name in optional if f'"{name}"' not in text} == set()


# ── requests and responses ──

def register_samples(api):
    api.call(REGISTER + "?replace-existing-checks=true", WEB)
    api.call("PUT /v1/agent/check/pass/{role}")
    api.call(REGISTER, {"Name": "db", "Address": "localhost"})
    api.call("PUT /v1/agent/check/register", {"Name": "more", "ServiceID": "a", "TTL": "1h", "Status": "passing"})
    api.call("PUT /v1/catalog/register",
             {"Node": "far", "Address": "10.0.0.2", "Service": {"Service": "web", "ID": "b", "Port": 80},
              "Check": {"CheckID": "remote", "ServiceID": "b", "Status": "passing"}})


def report_health(api):
    for method in ("PUT", "GET"):
        for word, status in (("warn", 429), ("fail", 503), ("pass", 200)):
            api.call(f"{method} /v1/agent/check/{word}/{{beat}}?note=text")
            for target in ("name/{web}", "id/{a}", "name/{web}?format=text", "id/{a}?format=text"):
                api.call(f"GET /v1/agent/health/service/{target}", status=status)
    api.call("PUT /v1/agent/check/update/{beat}", {"Status": "passing", "Output": "fine"})
    api.call("PUT /v1/agent/check/pass/{unknown}", status=500)


def override_and_drain(api):
    api.call("PUT /v1/services/{web}?answer=all")
    api.call("PUT /v1/instances/{web}/{a}?weight=3&priority=0")
    api.call("PUT /v1/instances/{web}/{a}?drain=yes")
    api.call("PUT /v1/instances/{web}/{unknown}?drain=yes", status=404)
    api.call("PUT /v1/hosts/{10.0.0.1}?drain=yes&reason=repair")
    api.call("PUT /v1/tags/{web}/{blue}?drain=yes&reason=bad&force=yes")
    api.call("PUT /v1/tags/{db}/{canary}?share=10")
    api.call("PUT /v1/regions/{eu}?drain=yes&service=web")
    for target in "tags/{web}/{unknown}", "regions/{unknown}":
        api.call(f"PUT /v1/{target}?drain=yes", status=404)
    for method in ("PUT", "GET"):
        api.call(f"{method} /v1/agent/service/maintenance/{{a}}?enable=true")
        api.call(f"{method} /v1/agent/service/maintenance/{{unknown}}?enable=true", status=404)
    api.call("PUT /v1/agent/maintenance?enable=false")
    assert api.call("PUT /v1/silences/{web}?duration=1h&note=repair")
    assert api.call("DELETE /v1/alerts/{web}?id=unknown") == {"removed": False}


def read_everything(api):
    """An empty list would validate against any schema, so each response must have contents."""
    for target in (
            "/v1/health/service/{web}?passing=false&near=_agent&index=0&wait=1s&stale", "/v1/health/checks/{web}",
            "/v1/health/state/{any}?consistent", "/v1/health/node/{far}", "/v1/catalog/services",
            "/v1/catalog/service/{web}", "/v1/catalog/service/{web}?tag=blue&tag=primary&filter=ServicePort==80",
            "/v1/catalog/nodes", "/v1/catalog/nodes?node-meta=consul-network-segment:", "/v1/catalog/node/{far}",
            "/v1/catalog/node-services/{far}", "/v1/catalog/datacenters", "/v1/agent/services", "/v1/agent/checks",
            "/v1/agent/service/{a}?hash=old", "/v1/agent/self", "/v1/agent/members?wan&segment=_all",
            "/v1/status/leader", "/v1/status/peers", "/v1/services?pretty", "/v1/services/{web}", "/v1/services/{db}",
            "/v1/host-instances/{10.0.0.1}", "/v1/history?service=web&count=50", "/v1/explain/{web}", "/v1/server",
            "/v1/query?name=web.service.local&type=SRV", "/v1/prometheus?portless", "/v1/instances",
            "/v1/prometheus/{web}?port=stats&tag=blue", "/metrics", "/healthz", "/readyz", "/", "/page/{main.js}",
            "/page/{style.css}", "/page/{icon.svg}", "/v1/openapi.json", "/v1/tags/{web}/{blue}", "/v1/regions/{eu}",
            "/v1/history?audit&since=1d&until=0s", "/v1/services/{web}?routing", "/v1/forecast?host=10.0.0.1",
            "/v1/forecast?service=web&id=a", "/v1/forecast?service=web&tag=blue", "/v1/forecast?region=eu"):
        assert api.call(f"GET {target}"), target
    endpoints = api.call("POST /v3/discovery:endpoints", {"resource_names": ["web"]})
    assert endpoints["resources"][0]["endpoints"]
    current = {"resource_names": ["web"], "version_info": endpoints["version_info"]}
    api.call("POST /v3/discovery:endpoints", current, 304)


def read_missing_things(api):
    for target in ("/v1/catalog/node/{x}", "/v1/catalog/node-services/{x}", "/v1/services/{x}", "/v1/explain/{x}",
                   "/v1/kv/?keys"):
        api.call(f"GET {target}")
    for target in ("/v1/agent/service/{x}", "/v1/agent/health/service/name/{x}", "/v1/agent/health/service/id/{x}",
                   "/v1/agent/health/service/id/{x}?format=text", "/v1/kv/{x}", "/v1/kv/?recurse", "/page/{x}"):
        api.call(f"GET {target}", status=404)
    etag = {"If-None-Match": http_request(api.server, "GET", "/")[1]["etag"]}
    api.call("GET /", status=304, headers=etag)
    api.call("GET /page/{index.html}", status=304, headers=etag)


def read_query_log(api):
    for parameters, member in (("name=web", "queries"), ("top", "clients")):
        cursor = api.call(f"GET /v1/queries?{parameters}")["cursor"]

        def has_query():
            api.server.query_records("web.service.local", "A")
            return api.call(f"GET /v1/queries?{parameters}&cursor={cursor}")[member]

        wait_until(has_query)
    assert api.call("GET /v1/callers/{web}")["callers"]


def remove_samples(api):
    api.call("PUT /v1/services/{web}?reset=yes")
    api.call("PUT /v1/catalog/deregister", {"Node": "far"})
    api.call("DELETE /v1/instances/{web}/{a}")
    for method in ("PUT", "GET"):
        api.call(f"{method} /v1/agent/check/deregister/{{more}}")
        api.call(f"{method} /v1/agent/service/deregister/{{db}}")


def check_events(api, stream):
    """Validates events until each kind that the document describes has occurred."""
    api.check_request("GET", "/v1/events", "service=web&from=0&last=0", None)
    api.check_response("GET", "/v1/events", stream.reply.status, stream.reply.headers, "")
    missing = {name for name in api.document["components"]["schemas"] if name.endswith("Event")}
    while missing:
        event, data = stream.next()
        name = event.capitalize() + "Event"
        api.validator({"$ref": f"#/components/schemas/{name}"}).validate(data)
        missing.discard(name)
    stream.close()


def provoke_common_errors(api):
    for (method, path), operation in api.operations.items():
        line = f"{method} {path.replace('{}', '{x}')}"
        api.send(line + "?%zz", status=400)
        if operation.get("security") != []:
            api.send(line, status=403, token="unknown-token")


def test_every_operation(server, tmp_path):
    tokens = tmp_path / "tokens"
    tokens.write_text(f"root {ADMIN} admin\n")
    tokens.chmod(0o600)
    s = server(config="[region eu]\nsubnets = 10.0.0.0/8\n[service web]\n",
               options={"access.tokens": tokens})
    api = OpenAPIClient(s, ADMIN)
    register_samples(api)
    stream = EventStream(s, "?service=web&from=0&last=0", token=ADMIN)
    report_health(api)
    read_everything(api)
    read_query_log(api)
    override_and_drain(api)
    read_everything(api)
    assert len(api.call("GET /v1/overrides")) == 7
    s.redis(password=ADMIN).execute_command("HOSTINFO", "h1", "app1", "10.0.0.1", "2.1.0", "failing")
    assert api.call("GET /v1/hosts")
    check_events(api, stream)
    remove_samples(api)
    read_missing_things(api)
    provoke_common_errors(api)
    declared = {(*key, status) for key, operation in api.operations.items() for status in operation["responses"]}
    assert {response for response in declared - api.responses_seen if response[2] != "default"} == set()
    parameters = {p["name"] for o in api.operations.values() for p in o["parameters"] if p["in"] == "query"}
    assert parameters - api.parameters_seen == set()


def test_cluster_members(cluster):
    c = cluster(nodes=2)
    c[1].call("REGISTER", "web", "10.0.0.1", 80)
    api = OpenAPIClient(c[0])
    assert api.call("GET /v1/services/{web}?consistent")["instances"][0]["owner"] == "n1"
    assert api.call("GET /v1/server")["nodes"]
    assert api.call("GET /v1/agent/members")


# ── request bodies, generated from their schemas ──

# No value is empty or a number in a string; see test_other_forms_are_accepted.
ODD_VALUES = ("x", 7, -1, 1.5, True, [[7]], {"k": [7]})
CHECK = {"HTTP": "http://127.0.0.1:1/", "Interval": "1h"}
CATALOG_CHECK = {"CheckID": "remote", "ServiceID": "a"}
CATALOG_SERVICE = {"Service": "db", "ID": "a"}
# Valid values by type or by member, where the simplest value of its type is not one.
SAMPLES = {"Registration": {"Name": "db", "Address": "127.0.0.1", "Port": 1},
           "CheckDefinition": CHECK, "CheckRegistration": {**CHECK, "Name": "more", "ServiceID": "a"},
           "CatalogRegistration": {"Node": "far", "Address": "127.0.0.1", "Service": CATALOG_SERVICE},
           "CatalogServiceDefinition": CATALOG_SERVICE, "CatalogCheckDefinition": CATALOG_CHECK,
           "Duration": "1m", "HTTP": CHECK["HTTP"], "TCP": "127.0.0.1:1", "UDP": "127.0.0.1:1", "GRPC": "127.0.0.1:1",
           "Expect": 200, "Warn": 429, "Address": "127.0.0.1", "RegionAddresses": "127.0.0.1", "Author": "admin",
           "Datacenter": "dc1", "ServiceID": "a", "FailuresBeforeWarning": 1}
BODIES = (REGISTER, "PUT /v1/agent/check/register", "PUT /v1/agent/check/update/{beat}", "PUT /v1/catalog/register",
          "PUT /v1/catalog/deregister", "POST /v3/discovery:endpoints")


def sample(api, schema, name):
    """Returns a value that the server accepts for the member `name`."""
    type_name = schema.get("allOf", [schema])[0].get("$ref", "").rpartition("/")[2]
    schema = api.resolve(schema)
    if type_name in SAMPLES:
        return SAMPLES[type_name]
    if "anyOf" in schema:
        return sample(api, schema["anyOf"][0], name)
    if "properties" in schema:
        return {key: sample(api, schema["properties"][key], key) for key in schema.get("required", [])}
    if "items" in schema:
        return [sample(api, schema["items"], name)]
    if "additionalProperties" in schema:
        return {"k": sample(api, schema["additionalProperties"], name)}
    if "enum" in schema:
        return schema["enum"][0]
    simplest = {"integer": schema.get("maximum", 1), "boolean": True}.get(schema.get("type"), "x")
    return SAMPLES.get(name, simplest)


def with_member(body, name, value):
    """Returns `body` with a member. A check has only one target, and a TTL check has no interval."""
    replaced = {"TCP": ["HTTP"], "UDP": ["HTTP"], "GRPC": ["HTTP"], "TTL": ["HTTP", "Interval"]}.get(name, [])
    return {**{key: body[key] for key in body if key not in replaced}, name: value}


def variants(api, schema, name):
    """Yields (value, is_sample): the sample, and values that differ from it in one place at any depth."""
    base = sample(api, schema, name)
    schema = api.resolve(schema)
    yield base, True
    yield from ((value, False) for value in ODD_VALUES)
    if "maximum" in schema:
        yield schema["maximum"] + 1, False
    if "maxLength" in schema:
        yield "x" * (schema["maxLength"] + 1), False
    for alternative in schema.get("anyOf", []):
        if api.resolve(alternative)["type"] in ("array", "object"):
            yield from variants(api, alternative, name)
    if "items" in schema:
        yield from (([value], is_sample) for value, is_sample in variants(api, schema["items"], name))
    if "properties" in schema:
        yield {**base, "Unknown": "x"}, False
        for key in schema.get("required", []):
            yield {"Token": "x", **{k: v for k, v in base.items() if k != key}}, False
        for key, member in schema["properties"].items():
            yield from ((with_member(base, key, value), is_sample) for value, is_sample in variants(api, member, key))
    elif "additionalProperties" in schema:
        yield from (({"k": v}, is_sample) for v, is_sample in variants(api, schema["additionalProperties"], name))


@pytest.mark.extended
def test_server_rejects_what_the_schema_rejects(api):
    assert len(BODIES) == sum("requestBody" in operation for operation in api.operations.values())
    api.call(REGISTER, {**WEB, "Address": "127.0.0.1"})  # The sample checks probe this address.
    disagreements = []
    for line in BODIES:
        method, path = line.split()
        schema = api.body_schema(method, path)
        validator = api.validator(schema, is_strict=False)
        for body, is_sample in variants(api, schema, None):
            assert validator.is_valid(body) or not is_sample, body
            if not is_sample and validator.is_valid(body):
                continue
            status, _, text = http_request(api.server, method, re.sub("[{}]", "", path), json.dumps(body))
            if status != (200 if is_sample else 400):
                disagreements.append(f"{line} {json.dumps(body)}: {status} {text}")
    assert not disagreements, "\n".join(disagreements)


def test_unsupported_members_are_rejected(api):
    validator = api.validator(api.body_schema(*REGISTER.split()), is_strict=False)
    for members in ({"Lease": "1h"}, {"Draining": True}, {"Node": "n"}, {"Client": "10.0.0.9"}, {"Nmae": "web"},
                    {"Connect": {"Native": True}}, {"SocketPath": "/x"}, {"Weights": {"Unknown": 1}},
                    {"Check": {"Args": ["true"]}}, {"Check": {"Script": "true"}}, {"Check": {"H2PING": "127.0.0.1:1"}},
                    {"Weight": 0}, {"Weights": {"Passing": 65536}}, {"Check": {**CHECK, "Status": "ok"}},
                    {"Check": {**CHECK, "SuccessBeforePassing": 101}}):
        assert not validator.is_valid({"Name": "web", **members}), members
        api.send(REGISTER, {"Name": "web", **members}, 400)


def test_catalog_registration_needs_a_service_or_a_check(api):
    validator = api.validator(api.body_schema("PUT", "/v1/catalog/register"), is_strict=False)
    node = {"Node": "far", "Address": "127.0.0.1"}
    for members, status in (({}, 400), ({"Service": CATALOG_SERVICE}, 200), ({"Check": CATALOG_CHECK}, 200),
                            ({"Checks": [CATALOG_CHECK]}, 200)):
        assert validator.is_valid({**node, **members}) == (status == 200), members
        api.send("PUT /v1/catalog/register", {**node, **members}, status)


def test_other_forms_are_accepted(api):
    """These are the exceptions that the document's description names."""
    for body in ({"name": "web", "enable_tag_override": True}, {"Name": "web", "Port": "80"},
                 {"Name": "web", "Tags": None, "Unknown": ""},
                 {"Name": "web", "Check": {"TTL": "1h", "SuccessBeforePassing": 101}}):
        api.send(REGISTER, body)
