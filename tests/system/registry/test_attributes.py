"""What an instance says of itself, on every way that it can go. An option of REGISTER that is new has to be added here,
and then shows where it was forgotten."""

import json
import urllib.request

import pytest
import redis

# All options but SESSION, which is of the connection.
SAYS = {"ID": ["a"], "TTL": ["2h"], "WEIGHT": ["3"], "PRIORITY": ["2"], "TAG": ["blue"], "META": ["k", "v"],
        "PORT": ["stats", "9/udp"],
        "CHECK": ["ttl 15s"], "REGION": ["eu"], "ADDR": ["us", "203.0.113.7"]}
OF_THE_MOMENT = ("left", "registered", "revision", "state", "served")


def register(s, without=None):
    s.call("REGISTER", "web", "10.0.0.5", 80, *(word for name, values in SAYS.items() if name != without
                                                for word in (name, *values)))


def said(s):
    """What is listed of the instance, without what changes by itself."""
    [instance] = json.loads(s.cli("ls", "web", "--json").stdout)
    return {**instance, **dict.fromkeys(OF_THE_MOMENT), "checks": [check["check"] for check in instance["checks"]]}


def test_nothing_is_forgotten(server):
    s, other = server(options={"store.type": "sqlite", "store.path": "{folder}/registry.db"}), server()
    with pytest.raises(redis.ResponseError, match="should be " + ", ".join(SAYS) + " or SESSION"):
        s.call("REGISTER", "web", "10.0.0.5", 80, "NONSENSE")
    usage = str(s.call("HELP", "REGISTER"))
    assert all(f"[{name} " in usage for name in SAYS)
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
