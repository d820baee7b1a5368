"""A token for one service cannot capture or reserve the Consul IDs of another."""

import itertools
import json

import pytest
import redis

from http_client import http_request, register

pytestmark = pytest.mark.invariant

TOKENS = "web web-12345678 write=web\nother other-123456 write=other\nall all-12345678 write=*\n"
WEB, OTHER, ALL = (line.split()[1] for line in TOKENS.splitlines())
TTL = {"TTL": "1h"}
VICTIMS = [({"ID": "web:8080", "Check": TTL}, "service:web:8080"),
           ({"ID": "7f3a", "Checks": [TTL, TTL]}, "service:7f3a:2"),
           ({"ID": "web", "Check": {**TTL, "CheckID": "alive"}}, "alive")]


def attack(node, service_id, check_id):
    register(node, "other", OTHER, ID=service_id, Check=TTL)
    register(node, "other", OTHER, ID=check_id.removeprefix("service:"), Check=TTL)
    register(node, "other", OTHER, ID="x", Check={**TTL, "CheckID": check_id})
    http_request(node, "PUT", "/v1/catalog/register", json.dumps(
        {"Node": "n0", "Address": "10.0.0.9", "Service": {"Service": "other", "ID": service_id}}), OTHER)
    node.redis(password=OTHER).execute_command("REGISTER", "other", "10.0.0.9", 1, "CHECK", "ttl 1h", "META",
                                               "consul-id", service_id, "META", "consul-check-1", check_id)


@pytest.fixture
def access(tmp_path):
    (tmp_path / "tokens").write_text(TOKENS)
    (tmp_path / "tokens").chmod(0o600)
    return {"access.tokens": tmp_path / "tokens"}


def test_victim_inherits_neither_address_nor_checks(server, access):
    s = server(options=access)
    for token, service, address in (OTHER, "other", "10.6.6.6"), (WEB, "web", "10.0.0.1"):
        body = {"Node": "far", "Address": address, "SkipNodeUpdate": True, "Service": {"Service": service}}
        assert http_request(s, "PUT", "/v1/catalog/register", json.dumps(body), token)[0] == 200
    assert s.query_records(s.name("web"), "A") == ["10.0.0.1"]
    assert register(s, "other", OTHER, ID="x", Check=TTL) == register(s, "db", ALL, ID="x") == 200
    assert s.query_records(s.name("db"), "A") == ["10.0.0.1"]


def test_victim_is_unaffected(cluster, access):
    c = cluster(nodes=2, options=access)

    def read(path):
        return json.loads(http_request(c[0], "GET", f"/v1/{path}?consistent", token=ALL)[2])

    for option in ("NODE", "CLIENT"):
        with pytest.raises(redis.exceptions.NoPermissionError):
            c[1].redis(password=OTHER).execute_command("REGISTER", "other", "10.0.0.9", 1, option, "n0")
    cases = itertools.product(VICTIMS, c.nodes, [(WEB, False), (ALL, False), (WEB, True), (ALL, True)])
    for (victim, check_id), node, (token, attacks_first) in cases:
        if attacks_first:
            attack(node, victim["ID"], check_id)
        assert register(c[0], "web", token, **victim) == 200
        attack(node, victim["ID"], check_id)
        http_request(node, "PUT", f"/v1/agent/service/deregister/{victim['ID']}", token=OTHER)
        attack(node, victim["ID"], check_id)
        assert len(read("health/service/web")) == 1
        assert register(c[0], "web", token, **victim) == 200
        assert http_request(c[0], "PUT", f"/v1/agent/check/pass/{check_id}", token=token)[0] == 200
        assert [check["CheckID"] for check in read("health/checks/web") if check["Status"] == "passing"] == [check_id]
        assert http_request(c[0], "PUT", f"/v1/agent/service/deregister/{victim['ID']}", token=token)[0] == 200
        assert read("health/service/web") == []
        for instance in read("services/other")["instances"]:
            node.redis(password=OTHER).execute_command("DEREGISTER", "other", instance["id"])
