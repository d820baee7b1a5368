"""A small catalog, and generated read requests for it. See consul_compare.py."""

import itertools
from urllib.parse import quote

NODE = "node1"


def service(name, number, status=None, **more):
    check = {"Check": {"TTL": "1h", "Status": status}} if status else {}
    return "/v1/agent/service/register", {"Name": name, "ID": f"{name}-{number}", "Address": f"10.77.0.{number}",
                                          "Port": 8000 + number, **check, **more}


CATALOG = [
    service("web", 1, "passing", Tags=["v1", "blue"], Meta={"version": "1.2", "a-b": 'say "x"'}),
    service("web", 2, "warning", Tags=["v1", "Green"], Meta={"version": "2"}, Weights={"Passing": 5, "Warning": 1}),
    service("web", 3, "critical", Tags=["v2"]),
    service("web", 4),
    service("db", 5, "passing", Tags=["primary"]),
    ("/v1/catalog/register", {"Node": "far", "Address": "10.77.0.60", "NodeMeta": {"rack": "x", "url": "a:b"},
                              "Service": {"Service": "web", "ID": "web-6", "Address": "10.77.0.6", "Port": 8006}}),
]

# {endpoint: [(selector, value)]}; each pair is combined with every operator.
CHECK = [("Status", "passing"), ("ServiceTags", "v1"), ("Service.Port", "1")]
SELECTORS = {
    "health/service/web": [
        ("Checks", "x"), ("Checks.Status", "passing"), ("Checks.Status", "critical"), ("Checks.ServiceTags", "v1"),
        ("Checks.Stats", "x"), ("Node", "x"), ("Node.Node", "far"), ("Node.Address", "10.77.0.60"),
        ("Node.Meta", "rack"), ("Node.Meta.rack", "x"), ("Service.ID", "web-1"), ("Service.Tags", "green"),
        ("Service.Tags.x", "v1"), ("Service.Meta", "version"), ("Service.Meta.version", "2"),
        ("Service.Meta.none", ""), ("Service.Port", "8001"), ("Service.Port", "x"), ("Service.Kind", ""),
        ("Service.Weights.Passing", "5"), ("Service.Connect.Native", "false"), ("Service.EnableTagOverride", "x"),
        ("Service.TaggedAddresses.lan_ipv4.Port", "8002"), ("Service.Proxy.DestinationServiceName", "web"),
        ("Service.Proxy.Upstreams", "x"), ("Service.CreateIndex", "1"), ("ServiceName", "web")],
    "health/service/none": [("Service.Port", "1"), ("Service.Prot", "1")],
    "health/checks/web": CHECK,
    "health/state/any": CHECK,
    f"health/node/{NODE}": CHECK[:1],
    "agent/checks": CHECK,
    "catalog/service/web": [("ServiceTags", "v1"), ("NodeMeta.rack", "x"), ("ServiceMeta.version", "2"),
                            ("Service.ID", "x")],
    "catalog/nodes": [("Node", "far"), ("Meta", "rack"), ("Tags", "x")],
    f"catalog/node/{NODE}": [("Tags", "v1"), ("Node", "x")],
    f"catalog/node-services/{NODE}": [("Service", "db")],
    "agent/services": [("Service", "db"), ("Kind", ""), ("Meta.version", "2"), ("Name", "x")],
}
OPERATORS = ['{s} == "{v}"', '{s} != "{v}"', '"{v}" in {s}', '{s} not contains "{v}"', "{s} is empty",
             "{s} is not empty", '{s} matches "^{v}$"', '{s} not matches "{v}"']
EXPRESSIONS = [
    "Checks.Status == passing", "not Checks.Status != passing", "v1 in Service.Tags and blue not in Service.Tags",
    "Service.Port == 8001 or Service.Port == 8002 and v2 in Service.Tags", "(Service.Port==8001)",
    "not (Service.Port == 8001 or Service.Port == 8002)", 'Service.Meta["a-b"] == `say "x"`',
    'Service["Meta"][`version`] == 1.2', r'Service.ID == "web\x2d1"', 'Service.Port == "0x1f41"',
    "Service.Connect.Native == 0", "Service.Port == 8001 or Nothing == 1", "Service.Port = 1", "Service.Port ==",
    "(Service.Port == 1", "service.port == 1", "Service..Port == 1", "Service.Port. == 1", " ",
    *(f"Service.ID matches `{r}`" for r in (
        r"\d", r"^web-[1-3]$", r"[^\w-]", "(?i)WEB-1", "-(1|2)", "^(?:w|e|b)+.4", "x*", r"b\-?2$", "^.{5}$", "^.{2,4}$",
        "[[:digit:]]", "w.*?3", "(", "[a", "*", r"(a)\1")),
    r'Service.Address matches "\\.3$"',
]

CATALOG_ENDPOINTS = ["health/service/web", "health/checks/web", "health/state/any", f"health/node/{NODE}",
                     "catalog/service/web", "catalog/services", "catalog/nodes", f"catalog/node/{NODE}",
                     f"catalog/node-services/{NODE}", "kv/x"]
PARAMETERS = ["", "dc=", "dc=dc1", "dc=other", "ns=", "ns=other", "stale", "consistent", "stale&consistent", "cached",
              "cached&consistent", "max_stale=5s", "max_stale=x", "index=x", "index=1&wait=1ms", "wait=x", "wait=5",
              "near=_agent", "near=nowhere", "node-meta=rack:x", "node-meta=rack:y", "node-meta=rack",
              "node-meta=rack:x&node-meta=url:a:b", "node-meta=rack:x&node-meta=url:c",
              "node-meta=consul-network-segment:", "filter=", "pretty", "unknown=1"]
OTHERS = [
    *(f"{e}/service/web?{p}" for e in ("health", "catalog")
      for p in ("tag=v1", "tag=v1&tag=blue", "tag=v1&tag=v2", "tag=green", "tag=", "tag=v1&passing")),
    *(f"health/service/web?passing{v}" for v in ("", "=1", "=true", "=True", "=0", "=false", "=False", "=f", "=no")),
    *(f"health/state/{s}" for s in ("passing", "warning", "critical", "unknown", "PASSING", "")),
    *(f"{e}/{n}" for e in ("health/node", "catalog/node", "catalog/node-services")
      for n in ("far", "none", NODE.upper(), "")),
    *(f"{e}/{n}" for e in ("health/service", "health/checks", "catalog/service") for n in ("WEB", "none", "")),
    *(f"agent/health/service/{s}{f}" for f in ("", "?format=text")
      for s in ("name/web", "name/db", "name/none", "id/web-1", "id/web-2", "id/web-3", "id/web-6", "id/none")),
    *(f"agent/service/{s}" for s in ("web-1", "web-1?hash=0", "web-1?wait=x", "web-6", "none")),
    *(f"{e}{p}" for e in ("status/leader", "status/peers", "agent/services", "catalog/datacenters")
      for p in ("", "?dc=other")),
    *(f"agent/members{p}" for p in ("", "?wan=1", "?segment=_all", "?segment=x")),
    *(f"kv/{k}" for k in ("", "?keys", "?recurse", "a/?keys", "a/b?raw", "a?recurse")),
    "health/connect/web", "catalog/connect/web", "session/list", "query", "acl/tokens", "coordinate/nodes",
]
HEADERS = [("agent/health/service/id/web-2", "Accept", "text/plain"),
           ("health/service/web", "X-Consul-Namespace", "other"),
           ("health/service/web?cached", "Cache-Control", "max-age=0")]


def requests():
    """Yields (name, target, headers)."""
    filters = [(endpoint, operator.format(s=s, v=v)) for endpoint, pairs in SELECTORS.items()
               for (s, v), operator in itertools.product(pairs, OPERATORS)]
    for endpoint, text in filters + [("health/service/web", e) for e in EXPRESSIONS]:
        yield f"{endpoint}?filter={text}", f"/v1/{endpoint}?filter={quote(text)}", {}
    for target in [f"{e}?{p}" for e, p in itertools.product(CATALOG_ENDPOINTS, PARAMETERS)] + OTHERS:
        yield target, f"/v1/{target}", {}
    for target, name, value in HEADERS:
        yield f"{target} {name}: {value}", f"/v1/{target}", {name: value}
