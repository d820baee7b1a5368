"""A check from Consul's catalog API keeps its client's status, and every view says that it is not run."""

import json

import pytest

from http_client import http_request, register
from listing import instance
from ports import free_port
from waiting import wait_until

SQLITE = {"store.type": "sqlite", "store.path": "{directory}/db"}


def register_for_esm(s, port, status):
    check = {"CheckID": "db-tcp", "ServiceID": "db1", "Status": status, "Output": "from the client",
             "Definition": {"TCP": f"127.0.0.1:{port}", "Interval": "1s"}}
    body = {"Node": "ext", "Address": "127.0.0.1", "NodeMeta": {"external-node": "true"},
            "Service": {"ID": "db1", "Service": "db", "Port": port}, "Check": check}
    assert http_request(s, "PUT", "/v1/catalog/register", json.dumps(body))[0] == 200


def assert_not_run(s, status):
    wait_until(lambda: s.query_records(s.name("db")) == (["127.0.0.1"] if status == "passing" else []))
    for words in ("ls", "db"), ("explain", "db"):
        text = s.cli(*words, check=False).stdout
        assert "not run" in text and "ttl 24h" not in text, text
    [[listed]] = [i["checks"] for i in json.loads(s.cli("ls", "db", "--json").stdout)]
    assert (listed["status"], listed["external"]) == (status, True)
    [shown] = json.loads(http_request(s, "GET", "/v1/health/checks/db")[2])
    assert (shown["Status"], shown["Output"], shown["Type"]) == (status, "from the client", "")


@pytest.mark.parametrize("status", ["passing", "critical"])
def test_it_is_shown_as_not_run_also_after_a_restart_and_a_restore(server, status):
    s, restored = server(options=SQLITE), server()
    register_for_esm(s, free_port(), status)
    assert_not_run(s, status)
    s.restart()
    assert_not_run(s, status)
    restored.cli("restore", "-", stdin=s.cli("backup", "-").stdout)
    assert_not_run(restored, status)


def test_every_node_shows_it_as_not_run(cluster):
    c = cluster(nodes=2)
    for status in "passing", "critical":
        register_for_esm(c[0], free_port(), status)
        for node in c:
            assert_not_run(node, status)


def test_a_real_ttl_check_is_shown_as_one(server):
    s = server()
    assert register(s, "db", ID="db1", Address="127.0.0.1", Check={"TTL": "1h", "Status": "warning"}) == 200
    for words in ("ls", "db"), ("explain", "db"):
        text = s.cli(*words, check=False).stdout
        assert "ttl 1h" in text and "not run" not in text, text
    assert "external" not in instance(s, "db", "db1")["checks"][0]
    assert json.loads(http_request(s, "GET", "/v1/health/checks/db")[2])[0]["Type"] == "ttl"
