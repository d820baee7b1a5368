"""The lists that come from an index agree with the complete ones, their indexes miss no change, and a shared response
shows a client no more than its own."""

import json
import random

import pytest

import mixed_catalog
from consul_hosts import TTL
from consul_watch import Watch, read
from http_client import http_request, register
from mixed_catalog import ADDRESSES, ALL, DB, NAMES, READER, ROOT, SECRETS
from waiting import wait_until


@pytest.fixture
def s(server, tmp_path):
    (tmp_path / "tokens").write_text(mixed_catalog.TOKENS)
    (tmp_path / "tokens").chmod(0o600)
    return server(options={"access.tokens": tmp_path / "tokens"})


def assert_parts_agree(s):
    checks = read(s, "health/state/any", ROOT)[1]
    for state in "warning", "critical":
        assert read(s, f"health/state/{state}", ROOT)[1] == [c for c in checks if c["Status"] == state]
    for node in ADDRESSES + NAMES:
        assert [c for c in read(s, f"health/node/{node}", ROOT)[1] if c["ServiceID"]] == \
            [c for c in checks if c["Node"].lower() == node.lower()]
    for token in ROOT, DB:
        in_use = {entry["Node"].lower() for name in read(s, "catalog/services", token)[1]
                  for entry in read(s, f"catalog/service/{name}", token)[1]}
        server, *others = (node["Node"].lower() for node in read(s, "catalog/nodes", token)[1])
        assert sorted(others) == sorted(in_use - {server})
    instances = read(s, "instances", ROOT)[1]
    for host in ADDRESSES:
        assert [(i["service"], i["id"]) for i in read(s, f"host-instances/{host}", ROOT)[1]] == \
            [(i["service"], i["id"]) for i in instances if host in (i["address"], i.get("host_address"))]


@pytest.mark.parametrize("seed", range(3))
def test_lists_follow_every_change(s, seed):
    rng, last, n_accepted, n_quiet = random.Random(seed), {}, 0, 0
    for _ in range(150):
        change = mixed_catalog.change(rng)
        n_accepted += mixed_catalog.apply(s, *change)
        assert_parts_agree(s)
        for token in READER, DB:
            index, nodes = read(s, "catalog/nodes", token)
            nodes = sorted(map(json.dumps, nodes))
            old_index, old_nodes = last.get(token, (0, None))
            assert index > old_index or (index, nodes) == (old_index, old_nodes), change
            n_quiet += index == old_index
            last[token] = index, nodes
    assert n_accepted > 100 and n_quiet > 20


def test_only_a_change_of_a_node_wakes_the_watchers_of_nodes(s):
    def put(token, path, body=None):
        assert mixed_catalog.apply(s, token, ADDRESSES[0], (f"agent/service/{path}", body))

    put(ALL, "register", {"Name": "web", "Port": 80})
    everything, only_db = Watch(s, "catalog/nodes", READER), Watch(s, "catalog/nodes", DB)
    put(DB, "register", {"Name": "db", "Port": 81})
    assert only_db.result() == everything.before != only_db.before
    put(ALL, "deregister/web")
    assert read(s, "catalog/nodes", READER)[0] == everything.index
    put(DB, "deregister/db")
    assert everything.result() == only_db.before


@pytest.mark.invariant
@pytest.mark.parametrize("n_instances", [1, 150], ids=["short", "streamed"])
def test_watchers_share_a_list_only_with_the_same_rights(s, n_instances):
    for service in "web", "db", "cache":
        for k in range(n_instances):
            body = {"Name": service, "ID": f"{service}{k}", "Port": k + 1, "Check": TTL,
                    "Tags": [f"{k}-{n}-{'t' * 40}" for n in range(3)]}
            assert mixed_catalog.apply(s, ALL, f"10.77.{len(service)}.{k + 1}", ("agent/service/register", body))
        check = {"CheckID": service, "ServiceID": service, "Status": "critical", "Output": "HTTP 500: secret"}
        body = {"Node": "10.77.2.1", "Address": "10.77.2.1", "Service": {"Service": service}, "Check": check}
        assert mixed_catalog.apply(s, ALL, None, ("catalog/register", body))
    assert [str(read(s, "health/state/critical", token)).count("secret") for token in SECRETS] == [3, 3, 1, 1, 0, 0]
    paths = ["health/state/critical", "health/state/any", "health/node/10.77.2.1", "catalog/nodes", "catalog/services"]
    watches = [Watch(s, path, token) for path in paths for token in SECRETS * 2]
    wait_until(lambda: s.redis(password=ROOT).info("http")["http_waiting"] == len(watches))
    assert mixed_catalog.apply(s, ALL, "10.77.9.9", ("agent/service/register", {"Name": "cache", "Port": 999}))
    for watch in watches:
        assert watch.result() == read(s, watch.path, watch.token)[1], (watch.path, watch.token)


def test_a_later_request_does_not_get_the_list_of_an_earlier_one(server):
    s = server()
    assert register(s, "web", Check=TTL) == 200
    for note in "first", "second":  # A note changes no index.
        assert http_request(s, "PUT", f"/v1/agent/check/pass/service:web?note={note}")[0] == 200
        assert read(s, "health/state/passing?index=1")[1][-1]["Output"] == note
