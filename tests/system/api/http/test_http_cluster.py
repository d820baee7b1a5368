"""The HTTP API in a cluster. Each node's host is a separate Consul agent, and all share one catalog."""

import concurrent.futures
import json

import pytest

from event_stream import EventStream, brief
from http_client import http_request, metrics
from waiting import TIMEOUT_S, wait_until

pytestmark = pytest.mark.seconds(120)


def register(node, headers=None, **service):
    body = json.dumps({"Port": 80, **service})
    assert http_request(node, "PUT", "/v1/agent/service/register", body, headers=headers)[0] == 200


def found(node, query=""):
    return [(i["Node"]["Node"], i["Service"]["Address"]) for i in
            json.loads(http_request(node, "GET", f"/v1/health/service/web?{query}")[2])]


def test_each_node_is_an_agent_of_one_catalog(cluster):
    c = cluster(nodes=2)
    register(c[0], Name="web", Address="10.0.0.1")  # no ID: each agent has a "web" of its own
    register(c[1], Name="web", Address="10.0.0.2", Check={"TTL": "1h", "Status": "passing"})
    for node in c:
        assert sorted(found(node, "consistent&passing")) == [("n0", "10.0.0.1"), ("n1", "10.0.0.2")]
    assert [s["Address"] for s in json.loads(http_request(c[0], "GET", "/v1/agent/services")[2]).values()] == \
        ["10.0.0.1"]
    assert http_request(c[1], "PUT", "/v1/agent/service/deregister/web")[0] == 200
    assert found(c[0], "consistent") == [("n0", "10.0.0.1")]


def test_each_node_can_be_one_agent_for_all_hosts(cluster):
    c = cluster(nodes=2, options={"http.agent_per_host": "no"})
    for node, n in (c[0], 1), (c[0], 2), (c[1], 3):
        register(node, {"X-Forwarded-For": f"10.0.0.{n}"}, Name="web", ID="web-80", Address=f"10.0.0.{n}")
    for client, left in ("10.0.0.1", [("n0", "10.0.0.2")]), ("10.0.0.2", []):  # A client reaches its own at any node.
        assert len(found(c[1], "consistent")) > len(left)
        http_request(c[1], "PUT", "/v1/agent/service/deregister/web-80", headers={"X-Forwarded-For": client})
        assert found(c[0], "consistent") == left


def test_two_agents_register_the_same_id_concurrently(cluster):
    """Each node chooses the registry ID before it has seen the other's registration."""
    c = cluster(nodes=2)
    with concurrent.futures.ThreadPoolExecutor(2) as pool:
        for n in range(50):
            list(pool.map(lambda i, n=n: register(c[i], Name="web", ID=f"web-{n}", Address=f"10.0.{i}.{n}"), range(2)))
    both = {(f"n{i}", f"10.0.{i}.{n}") for i in range(2) for n in range(50)}
    for node in c:
        assert set(found(node, "consistent")) == both


def test_change_wakes_a_blocking_query_on_another_node(cluster):
    c = cluster(nodes=2)
    register(c[0], Name="web", ID="w", Address="10.0.0.1", Check={"TTL": "1h"})
    index = http_request(c[1], "GET", "/v1/health/service/web?consistent")[1]["x-consul-index"]
    with concurrent.futures.ThreadPoolExecutor() as pool:
        waiting = pool.submit(found, c[1], f"passing&index={index}&wait=60s")
        wait_until(lambda: c[1].redis().info("http")["http_waiting"] == 1)
        assert http_request(c[0], "PUT", "/v1/agent/check/pass/service:w")[0] == 200
        assert waiting.result(timeout=TIMEOUT_S) == [("n0", "10.0.0.1")]


def test_heartbeat_at_another_node_reaches_the_owner(cluster):
    c = cluster(nodes=2)
    register(c[0], {"X-Forwarded-For": "10.0.0.1:4711"}, Name="web", ID="host:web:80", Address="10.0.0.1",
             Check={"TTL": "1h"})
    assert found(c[1], "consistent&passing") == []
    assert http_request(c[1], "PUT", "/v1/agent/check/pass/service:host:web:80?note=from+afar",
                        headers={"X-Forwarded-For": "10.0.0.1, 10.9.9.9"})[0] == 200
    assert found(c[0], "passing") == [("10.0.0.1", "10.0.0.1")]
    wait_until(lambda: found(c[1], "passing") == [("10.0.0.1", "10.0.0.1")])


def test_node_with_a_stale_view_is_not_ready(cluster):
    c = cluster(nodes=2, options={"etcd.stale_after": "3s"})
    stream = EventStream(c[1])
    stream.until_live()
    register(c[0], Name="web", ID="w", Address="10.0.0.1")
    assert brief(stream.next()) == ("change", "web", "w", "none", "passing")
    assert http_request(c[0], "GET", "/readyz")[0] == 200
    found = metrics(c[0])
    assert found["rollcall_cluster_nodes"] == 2 and found["rollcall_cluster_staleness_seconds"] < 3
    c.etcd.members[0].pause()
    wait_until(lambda: http_request(c[0], "GET", "/readyz")[::2] == (503, "stale: etcd is unreachable or slow\n"))
    assert http_request(c[0], "GET", "/healthz")[0] == 200 and metrics(c[0])["rollcall_ready"] == 0
    c.etcd.members[0].resume()
    wait_until(lambda: http_request(c[0], "GET", "/readyz")[0] == 200)


@pytest.mark.soak
def test_node_loads_more_data_than_fits_in_one_etcd_response(cluster):
    c = cluster(nodes=1)
    for k in range(600):  # more than 64 MiB in total
        register(c[0], Name="web", ID=f"i{k}", Tags=["t" * 4000] * 16, Meta={f"k{m}": "v" * 4000 for m in range(14)})
    c[0].restart()
    wait_until(lambda: http_request(c[0], "GET", "/readyz")[0] == 200)
    assert len(c[0].call("LIST", "web")) == 600
