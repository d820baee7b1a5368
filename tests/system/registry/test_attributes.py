"""Every instance attribute survives every route. These tests fail until a new row of ATTRIBUTE_TABLE has a sample in
SAMPLES. The sample of a flag is an empty list."""

import json
import urllib.request

import pytest
import redis

from waiting import wait_until

# All options except SESSION, which belongs to the connection.
SAMPLES = {"ID": ["a"], "TTL": ["2h"], "WEIGHT": ["3"], "PRIORITY": ["2"], "TAG": ["blue"], "META": ["k", "v"],
           "PORT": ["stats", "9/udp"],
           "CHECK": ["ttl 15s"], "AUTHOR": ["remote:app"], "REGION": ["eu"], "ADDR": ["us", "203.0.113.7"],
           "NODE": ["n0"], "BOUND": [], "CLIENT": ["10.0.0.9"], "RENEW_TIMEOUT": ["20"], "OWN_ADDRESS": []}
VOLATILE = ("remaining_ms", "registered_ms", "revision", "state", "served", "address_lost")


def register(s, without=None):
    s.call("REGISTER", "web", "10.0.0.5", 80, *(word for name, values in SAMPLES.items() if name != without
                                                for word in (name, *values)))


def listed(s):
    """Returns the listed instance with its volatile fields cleared."""
    [instance] = json.loads(s.cli("ls", "web", "--json").stdout)
    return {**instance, **dict.fromkeys(VOLATILE), "checks": [check["check"] for check in instance["checks"]]}


@pytest.mark.invariant
def test_attributes_survive_restart_backup_and_update(server):
    s, other = server(options={"store.type": "sqlite", "store.path": "{directory}/registry.db"}), server()
    with pytest.raises(redis.ResponseError, match="; expected " + ", ".join(SAMPLES) + " or SESSION"):
        s.call("REGISTER", "web", "10.0.0.5", 80, "NONSENSE")
    usage = str(s.call("HELP", "REGISTER"))
    assert all((f"[{name} " if values else f"[{name}]") in usage for name, values in SAMPLES.items())
    register(s)
    everything = listed(s)
    for name in SAMPLES:
        if name != "ID":
            register(s, without=name)
            assert listed(s) != everything, f"{name} is not listed, or omitting it has no effect"
    register(s)
    assert listed(s) == everything
    s.restart()
    assert listed(s) == everything, "a restart changed an attribute"
    s.cli("backup", s.path("backup.json"))
    other.cli("restore", s.path("backup.json"))
    assert listed(other) == everything, "backup and restore changed an attribute"
    check = json.dumps({"Name": "more", "ServiceID": "web:a", "TTL": "20s"}).encode()
    urllib.request.urlopen(urllib.request.Request(f"http://{s.http}/v1/agent/check/register", check, method="PUT"),
                           timeout=20).close()
    changed = listed(s)
    assert changed["checks"] == ["ttl 15s", "ttl 20s"] and changed["meta"]["k"] == "v"
    assert {**changed, "checks": ["ttl 15s"], "meta": {"k": "v"}} == everything, "adding a check changed an attribute"


def test_client_options(server):
    s, other = server(), server()
    register(s)
    options = []
    for name, values in SAMPLES.items():
        option = "named-port" if name == "PORT" else name.lower().replace("_", "-")
        options.append("=".join([f"--{option}", *values]))
    other.cli("register", "web", "10.0.0.5", 80, *options)
    assert listed(other) == listed(s)


def test_http_api(server):
    s = server()
    register(s)
    with urllib.request.urlopen(f"http://{s.http}/v1/services/web", timeout=20) as response:
        [instance] = json.load(response)["instances"]
    instance["checks"] = [check["check"] for check in instance["checks"]]
    expected = {key: value for key, value in listed(s).items() if key not in VOLATILE}
    assert {key: instance.get(key) for key in expected} == expected


def test_service_file(server):
    s, imported = server(), server()
    register(s)
    text = s.cli("export", "--format", "services").stdout
    static = server(files={"web.json": text}, options={"registry.services_dir": "{directory}"})
    imported.cli("import", static.path("web.json"))
    assert listed(imported) == listed(s)
    assert {**listed(static), "file": None} == {**listed(s), "file": None, "lease_ms": 0}


def test_cluster(server, cluster):
    s, c = server(), cluster(nodes=2)
    register(s)
    register(c[0])
    wait_until(lambda: c[1].call("LIST", "web"))
    assert listed(c[1]) == {**listed(s), "owner": "n0"}
    # `ls` queries the owner, but a backup shows what this node read from etcd.
    [replica], [expected] = (json.loads(node.cli("backup", "-").stdout)["services"] for node in (c[1], s))
    assert replica == expected
