"""Every instance attribute survives every route. These tests fail until a new row of ATTRIBUTE_TABLE has a sample in
SAMPLES. The sample of a flag is an empty list."""

import json
import re
import urllib.request

import pytest
import redis

from waiting import wait_until

# All options of REGISTER.
SAMPLES = {"ID": ["a"], "TTL": ["2h"], "WEIGHT": ["3"], "PRIORITY": ["2"], "TAG": ["blue"], "META": ["k", "v"],
           "PORT": ["stats", "9/udp"],
           "CHECK": ["ttl 15s"], "AUTHOR": ["remote:app"], "REGION": ["eu"], "ADDR": ["us", "203.0.113.7"],
           "NODE": ["n0"], "BOUND": [], "CLIENT": ["10.0.0.9"], "RENEW_TIMEOUT": ["20"], "OWN_ADDRESS": [],
           "SOURCE": ['container "a\\b" <é> on app1'], "HOLDER": ["h1"], "HOST_NAME": ["app1"],
           "HOST_ADDRESS": ["10.0.0.8"], "STATED_ID": ["m1"]}
VOLATILE = ("remaining_ms", "registered_ms", "revision", "state", "served", "reason", "reason_text", "address_lost",
            "cause")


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
    with pytest.raises(redis.ResponseError, match="; HELP REGISTER lists the options$"):
        s.call("REGISTER", "web", "10.0.0.5", 80, "NONSENSE")
    usage = str(s.call("HELP", "REGISTER"))
    assert re.findall(r"\[([A-Z_]+)", usage) == list(SAMPLES)
    assert all((f"[{name} " if values else f"[{name}]") in usage for name, values in SAMPLES.items())
    register(s)
    everything = listed(s)
    for name in SAMPLES:
        if name not in ("ID", "HOLDER"):  # An amendment keeps the holder.
            register(s, without=name)
            assert listed(s) != everything, f"{name} is not listed, or omitting it has no effect"
    register(s)
    assert listed(s) == everything
    s.restart()
    assert listed(s) == everything, "a restart changed an attribute"
    s.cli("backup", s.path("backup.json"))
    other.cli("restore", s.path("backup.json"))
    assert listed(other) == {**everything, "holder": None}, "backup and restore changed an attribute"
    check = json.dumps({"Name": "more", "ServiceID": "web:a", "TTL": "20s"}).encode()
    client = {"X-Forwarded-For": SAMPLES["CLIENT"][0]}  # The instance belongs to that host's Consul agent.
    request = urllib.request.Request(f"http://{s.http}/v1/agent/check/register", check, client, method="PUT")
    urllib.request.urlopen(request, timeout=20).close()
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
    assert listed(imported) == {**listed(s), "holder": None}
    assert listed(static) == {**listed(s), "file": "web.json", "source": "file web.json", "lease_ms": 0,
                              "holder": None}
    assert "source" not in static.cli("export", "--format", "services").stdout


def test_source_is_shown_and_changes_nothing_else(server):
    s = server(files={"web.json": '{"service": {"name": "web", "id": "f", "address": "10.0.0.1", "port": 80}}'},
               options={"registry.services_dir": "{directory}"})
    checked = ("REGISTER", "web", "10.0.0.2", 80, "ID", "c", "CHECK", "ttl 1h", "SOURCE")
    s.call(*checked, "container old")
    s.call("REPORT", "web", "c", "PASSING", "fine")
    s.call(*checked, "container new")
    s.call("REGISTER", "web", "10.0.0.1", 80, "ID", "f", "SOURCE", "a renewal of what the file defines")
    s.call("REGISTER", "web", "10.0.0.3", 80, "ID", "n")
    rows = s.cli("ls", "--checks", "web").stdout.splitlines()
    column = rows[0].index("SOURCE")
    assert {row[0]: row[column:] for row in rows[1:4]} == {"f": "file web.json", "c": "container new", "n": ""}
    assert rows[-3].split() == ["c", "passing", "ttl", "1h", "fine"]
    assert rows[-1] == "nothing checks f, n"
    explained = s.cli("explain", "web").stdout
    assert all(f"  {who} is served" in explained for who in ("f (file web.json)", "c (container new)", "n"))
    s.call(*checked, "x" * 200)
    for invalid in ("", "x" * 201, "two\nlines", "\x1b[31m"):
        with pytest.raises(redis.ResponseError, match="expected 1 to 200 printable bytes"):
            s.call(*checked, invalid)
    s.call(*checked, b"\xc2\x9b31m \xff")
    for command in ("ls", "explain"):
        assert "\x9b" not in s.cli(command, "web").stdout and json.loads(s.cli(command, "web", "--json").stdout)


def test_cluster(server, cluster):
    s, c = server(), cluster(nodes=2)
    register(s)
    register(c[0])
    wait_until(lambda: c[1].call("LIST", "web"))
    assert listed(c[1]) == {**listed(s), "owner": "n0"}
    # `ls` queries the owner, but a backup shows what this node read from etcd.
    [replica], [expected] = (json.loads(node.cli("backup", "-").stdout)["services"] for node in (c[1], s))
    assert replica == expected
