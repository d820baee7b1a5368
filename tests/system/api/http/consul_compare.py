"""Sends the requests of consul_reads.py and consul_writes.py to Consul or rollcalld, and reduces each outcome to one
line: HTTP status, instances and health verdicts. consul-1.7.3-*.json hold Consul's outcomes.

The allowed differences are listed here. The parameters of later Consul releases are tested without a peer."""

import json
import pathlib
import re
import zlib

import consul_reads
import consul_writes
from consul_watch import Watch, read
from http_client import http_request
from waiting import wait_until

# Intentional differences, all listed in rollcall-http(7). Patterns for: (case, Consul's outcome, rollcall's outcome).
DIFFERENCES = [
    (r".*\?filter=.*|.*segment=x", "500", "400"),
    (r".*\[\[:digit:]]`", "200 .*", "400"),
    (r"(health|catalog)/[a-z-]+/", "400", "404"),
    (r"\w+/connect/web|session/list|coordinate/nodes", "200.*", "501"),
    ("query", "200.*", "400"),
    (r".*\?wait=5", "400", "(200|404) .*"),
    (r"catalog/nodes\?ns=other", "200 .*", "400"),
    ("script", "500 absent", "400 absent"),
    ("maintenance and a new derived ID", ".* passing=0 .*", ".* passing=1 .*"),
    ("alias", "200 .*", "400 absent"),
]


def recording(kind):
    return pathlib.Path(__file__).with_name(f"consul-1.7.3-{kind}.json")


def unexpected(consul, rollcall):
    """Describes the differences between two sets of outcomes that DIFFERENCES does not allow."""
    assert consul.keys() == rollcall.keys(), "the cases changed; run ROLLCALL_RECORD=1 make check-interop"
    rows = [(name, consul[name], rollcall[name]) for name in consul if consul[name] != rollcall[name]]
    return ["%s: Consul %r, rollcall %r" % row for row in rows
            if not any(all(map(re.fullmatch, patterns, row)) for patterns in DIFFERENCES)]


def get(agent, path):
    status, _, text = http_request(agent, "GET", f"/v1/{path}")
    assert status == 200, text
    return json.loads(text)


def is_synced(agent):
    """The catalog has the agent's services and checks, which Consul copies in the background."""
    services = (get(agent, f"catalog/node/{consul_reads.NODE}") or {}).get("Services", {})
    checks = {c["CheckID"]: c["Status"] for c in get(agent, "health/state/any") if c["ServiceID"]}
    return services.keys() - {"consul"} == get(agent, "agent/services").keys() and \
        checks == {key: c["Status"] for key, c in get(agent, "agent/checks").items()}


def names(value):
    """Yields the instances, checks, nodes or services in a response."""
    if isinstance(value, list):
        for element in value:
            yield from names(element)
    elif not isinstance(value, dict):
        yield from [value] if value else []
    elif "Checks" in value:
        yield value["Service"]["ID"] + "=" + "+".join(sorted({c["Status"] for c in value["Checks"] or []}))
    elif "CheckID" in value:
        yield f"{value['CheckID']}={value['Status']}"
    elif "Services" in value:
        yield from names([value["Node"], value["Services"]])
    elif key := next((k for k in ("ServiceID", "Node", "ID", "Addr") if k in value), None):
        yield value[key]
    else:
        for key, member in value.items():
            yield from [",".join([key, *sorted(member)])] if isinstance(member, list) else names(member)


def reads(agent):
    for path, body in consul_reads.CATALOG:
        assert http_request(agent, "PUT", path, json.dumps(body))[0] == 200
    wait_until(lambda: is_synced(agent))
    outcomes = {}
    for name, target, headers in consul_reads.requests():
        status, headers, text = http_request(agent, "GET", target, headers=headers)
        words = [str(status), *(["index"] if status in (200, 404) and "x-consul-index" in headers else [])]
        if status in (200, 429, 503):
            found = names(json.loads(text)) if "json" in headers["content-type"] else [text]
            words += sorted(n for n in found if n != "consul")  # Consul lists itself as a service
        outcomes[name] = " ".join(words)
    return outcomes


def has_results(agent):
    """Every probe has run. A check is critical and has no output until then."""
    return all(c["Output"] or c["Status"] != "critical" for c in get(agent, "agent/checks").values()
               if c["Type"] in ("http", "tcp", "grpc"))


def describe(agent, service_id):
    service = get(agent, "agent/services").get(service_id)
    if service is None:
        return "absent"
    path = f"health/service/{service['Service']}"
    checks = sorted(get(agent, path)[0]["Checks"], key=lambda c: c["CheckID"])
    verdicts = [c["Status"] for c in checks if c["ServiceID"]]
    fields = [service["Address"], service["Port"], service["Tags"], sorted(service["Meta"].items()),
              list(service["Weights"].values()), sorted(service.get("TaggedAddresses", {}))]
    return f"checks={verdicts} passing={len(get(agent, path + '?passing'))} {fields}"


def writes(agent):
    ids = {name: f"s{zlib.crc32(name.encode()):x}" for name in consul_writes.SCENARIOS}
    statuses = {}
    with consul_writes.target() as port:
        for name, steps in consul_writes.SCENARIOS.items():
            steps = json.loads(json.dumps(steps).replace("$ID", ids[name]).replace("$PORT", str(port)))
            statuses[name] = [str(http_request(agent, "PUT", f"/v1/{path}", body and json.dumps(body))[0])
                              for path, body in steps]
        wait_until(lambda: has_results(agent) and is_synced(agent))
        return {name: " ".join([*statuses[name], describe(agent, ids[name])]) for name in ids}


def summary(value):
    racks = re.findall(r"'rack': '(\w+)'", str(value))
    return " ".join(sorted(n for n in [*names(value), *racks] if n != "consul"))


def outcome_of(agent, watch):
    """Returns what a blocking query has delivered, or "same" if its list has not changed. A missed change times out."""
    index, value = read(agent, watch.path)
    if summary(value) == summary(watch.before):
        return "same"
    is_reset = index == 1  # Consul does so for a node that is gone, and lets the query wait.
    return summary(value if is_reset else watch.result())


def watches(agent):
    wait_until(lambda: is_synced(agent))
    outcomes = {}
    for name, (path, body) in consul_writes.CATALOG_CHANGES.items():
        waiting = [Watch(agent, watched) for watched in consul_writes.WATCHED * 2]
        assert http_request(agent, "PUT", f"/v1/{path}", json.dumps(body))[0] == 200
        for watch in waiting:
            outcome = outcome_of(agent, watch)
            assert outcomes.setdefault(f"{name}: {watch.path}", outcome) == outcome
            watch.connection.close()
    return outcomes
