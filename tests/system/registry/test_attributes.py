"""Every instance attribute survives every route. These tests fail until a new row of ATTRIBUTE_TABLE has a sample in
SAMPLES. The sample of a flag is an empty list."""

import json
import urllib.request

import pytest
import redis

from waiting import wait_until

# All options except SESSION, which belongs to the connection.
SAYS = {"ID": ["a"], "TTL": ["2h"], "WEIGHT": ["3"], "PRIORITY": ["2"], "TAG": ["blue"], "META": ["k", "v"],
        "PORT": ["stats", "9/udp"],
        "CHECK": ["ttl 15s"], "REGION": ["eu"], "ADDR": ["us", "203.0.113.7"]}
OF_THE_MOMENT = ("remaining", "registered", "revision", "state", "served")


def register(s, without=None):
    s.call("REGISTER", "web", "10.0.0.5", 80, *(word for name, values in SAYS.items() if name != without
                                                for word in (name, *values)))


def said(s):
    """Returns the listed instance with its volatile fields cleared."""
    [instance] = json.loads(s.cli("ls", "web", "--json").stdout)
    return {**instance, **dict.fromkeys(OF_THE_MOMENT), "checks": [check["check"] for check in instance["checks"]]}


def test_nothing_is_forgotten(server):
    s, other = server(options={"store.type": "sqlite", "store.path": "{folder}/registry.db"}), server()
    with pytest.raises(redis.ResponseError, match="; expected " + ", ".join(SAYS) + " or SESSION"):
        s.call("REGISTER", "web", "10.0.0.5", 80, "NONSENSE")
    usage = str(s.call("HELP", "REGISTER"))
    assert all((f"[{name} " if values else f"[{name}]") in usage for name, values in SAYS.items())
    register(s)
    everything = said(s)
    for name in SAYS:
        if name != "ID":
            register(s, without=name)
            assert said(s) != everything, f"{name} is not listed, or to leave it out is no change"
    register(s)
    assert said(s) == everything
    s.restart()
    assert said(s) == everything, "the store"
    s.cli("backup", s.path("backup.json"))
    other.cli("restore", s.path("backup.json"))
    assert said(other) == everything, "backup and restore"
    check = json.dumps({"Name": "more", "ServiceID": "web:a", "TTL": "20s"}).encode()
    urllib.request.urlopen(urllib.request.Request(f"http://{s.http}/v1/agent/check/register", check, method="PUT"),
                           timeout=20).close()
    changed = said(s)
    assert changed["checks"] == ["ttl 15s", "ttl 20s"] and changed["meta"]["k"] == "v"
    assert {**changed, "checks": ["ttl 15s"], "meta": {"k": "v"}} == everything, "another check, by Consul's API"


def test_client_options(server):
    s, other = server(), server()
    register(s)
    options = []
    for name, values in SAYS.items():
        option = "named-port" if name == "PORT" else name.lower().replace("_", "-")
        options.append("=".join([f"--{option}", *values]))
    other.cli("register", "web", "10.0.0.5", 80, *options)
    assert said(other) == said(s)


def test_http_api(server):
    s = server()
    register(s)
    with urllib.request.urlopen(f"http://{s.http}/v1/services/web", timeout=20) as response:
        [instance] = json.load(response)["instances"]
    instance["checks"] = [check["check"] for check in instance["checks"]]
    expected = {key: value for key, value in said(s).items() if key not in (*OF_THE_MOMENT, "lease", "state_remaining")}
    assert {key: instance.get(key) for key in expected} == expected


def test_service_file(server):
    s, imported = server(), server()
    register(s)
    text = s.cli("export", "--format", "services").stdout
    static = server(files={"web.json": text}, options={"registry.services_dir": "{folder}"})
    imported.cli("import", static.path("web.json"))
    assert said(imported) == said(s)
    assert {**said(static), "file": None} == {**said(s), "file": None, "lease": 0, "lease_ms": 0}


def test_cluster(server, cluster):
    s, c = server(), cluster(nodes=2)
    register(s)
    register(c[0])
    wait_until(lambda: c[1].call("LIST", "web"))
    assert said(c[1]) == {**said(s), "owner": "n0"}
    # `ls` queries the owner, but a backup shows what this node read from etcd. Only the owner lists the checks.
    [replica], [expected] = (json.loads(node.cli("backup", "-").stdout)["services"] for node in (c[1], s))
    assert {**replica, "checks": None} == {**expected, "checks": None}
