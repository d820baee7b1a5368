"""A token for one service cannot capture or reserve the Consul IDs of another."""

import itertools
import json

import pytest
import redis

from http_client import ask, register

pytestmark = pytest.mark.invariant

TOKENS = "web web-12345678 write=web\nother other-123456 write=other\nall all-12345678 write=*\n"
WEB, OTHER, ALL = (line.split()[1] for line in TOKENS.splitlines())
TTL = {"TTL": "1h"}
VICTIMS = [({"ID": "web:8080", "Check": TTL}, "service:web:8080"),
           ({"ID": "web-1", "Checks": [TTL, TTL]}, "service:web-1:2"),
           ({"ID": "web", "Check": {**TTL, "CheckID": "web-alive"}}, "web-alive")]


def attack(node, service_id, check_id):
    register(node, "other", OTHER, ID=service_id, Check=TTL)
    register(node, "other", OTHER, ID=check_id.removeprefix("service:"), Check=TTL)
    register(node, "other", OTHER, ID="x", Check={**TTL, "CheckID": check_id})
    ask(node, "PUT", "/v1/catalog/register", json.dumps(
        {"Node": "n0", "Address": "10.0.0.9", "Service": {"Service": "other", "ID": service_id}}), OTHER)
    node.redis(password=OTHER).execute_command("REGISTER", "other", "10.0.0.9", 1, "CHECK", "ttl 1h", "META",
                                               "consul-id", service_id, "META", "consul-check-1", check_id)


def test_victim_is_unaffected(cluster, tmp_path):
    (tmp_path / "tokens").write_text(TOKENS)
    (tmp_path / "tokens").chmod(0o600)
    c = cluster(nodes=2, options={"access.tokens": tmp_path / "tokens"})

    def read(path):
        return json.loads(ask(c[0], "GET", f"/v1/{path}?consistent", token=ALL)[2])

    for option in ("NODE", "CLIENT"):
        with pytest.raises(redis.exceptions.NoPermissionError):
            c[1].redis(password=OTHER).execute_command("REGISTER", "other", "10.0.0.9", 1, option, "n0")
    cases = itertools.product(VICTIMS, c.nodes, [(WEB, False), (ALL, False), (WEB, True)])
    for (victim, check_id), node, (token, attacks_first) in cases:
        if attacks_first:
            attack(node, victim["ID"], check_id)
        assert register(c[0], "web", token, **victim) == 200
        attack(node, victim["ID"], check_id)
        ask(node, "PUT", f"/v1/agent/service/deregister/{victim['ID']}", token=OTHER)
        attack(node, victim["ID"], check_id)
        assert len(read("health/service/web")) == 1
        assert register(c[0], "web", token, **victim) == 200
        assert ask(c[0], "PUT", f"/v1/agent/check/pass/{check_id}", token=token)[0] == 200
        assert [check["CheckID"] for check in read("health/checks/web") if check["Status"] == "passing"] == [check_id]
        assert ask(c[0], "PUT", f"/v1/agent/service/deregister/{victim['ID']}", token=token)[0] == 200
        assert read("health/service/web") == []
        for instance in read("services/other")["instances"]:
            node.redis(password=OTHER).execute_command("DEREGISTER", "other", instance["id"])
