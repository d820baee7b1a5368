"""A token learns nothing about other services from explanations, and cannot change or list their catalog nodes."""

import json

import pytest

from access_fixture import connect, run, secret, token_file
from http_client import http_request
from waiting import wait_until

pytestmark = pytest.mark.invariant

ZONE = """alias CNAME payroll
deep CNAME a.payroll
*.wild CNAME payroll
moved DNAME payroll
mail MX 10 payroll
fixed.payroll A 192.0.2.1
legacy CNAME billing
fixed.gone A 192.0.2.1
"""


def get(s, client, target):
    status, _, text = http_request(s, "GET", target, token=secret(client))
    return status, text


# ── explanations ──


@pytest.mark.parametrize("zone", ["", "* A 192.0.2.2\n", ZONE], ids=["no zone", "wildcard", "aliases"])
def test_explanations_do_not_depend_on_other_services(server, tmp_path, zone):
    s = server(files={"zone": zone}, config="[service payroll]\n",
               options={"access.tokens": token_file(tmp_path, other="write=other,pay,api*"),
                        "dns.zone_file": "{directory}/zone"})
    relative = ["payroll", "PAYROLL", "pairoll", "a.payroll", "blue.payroll", "all.payroll", "peers.payroll",
                "_payroll._tcp", "_payroll._blue", "_http._tcp.payroll", "billing", "a.billing", "secret.other",
                "api.billing", "alias", "deep", "x.wild", "a.moved", "mail", "fixed.payroll", "legacy", "a.node",
                "pay", "api-payroll", "gone", "fixed.gone"]
    names = [*relative, *(f"{name}.service.local" for name in relative), "9.9.9.10.in-addr.arpa"]

    def observe():
        with connect(s, "other") as c:
            seen = {name: (c.call("EXPLAIN", name), get(s, "other", f"/v1/explain/{name}")) for name in names}
        for name in relative:
            for kind in "A", "SRV", "MX":
                status, text = get(s, "other", f"/v1/query?name={name}.service.local&type={kind}")
                seen[name, kind] = status, text if status != 200 else json.loads(text)["explanation"]
        return seen

    before = observe()
    for service in "payroll", "billing", "secret.other", "node":
        assert run(s, "admin", f"REGISTER {service} 10.9.9.9 80 ID a TAG blue TAG api PORT http 81")[0] == "a"
        assert run(s, "admin", f"REGISTER {service} 10.9.9.8 81 ID b WEIGHT 5")[0] == "b"
    assert observe() == before
    if zone == ZONE:
        assert "a service that the token may not read" in str(before["x.wild.service.local"])
        run(s, "admin", "REGISTER gone 10.9.9.7 80 TTL 1s")  # An alert also makes a service known.
        wait_until(lambda: "is down" in str(run(s, "admin", "EXPLAIN gone")))
        assert observe() == before


def test_explanation_has_only_the_services_of_the_token(server, tmp_path):
    s = server(options={"access.tokens": token_file(tmp_path, other="write=other,api*")})
    for service in "other", "payroll", "api.payroll":
        run(s, "admin", f"REGISTER {service} 10.9.9.9 80 ID api")
    dotted = str(run(s, "other", "EXPLAIN api.payroll"))
    assert "contains a dot" in dotted and "served" not in dotted
    assert run(s, "other", "EXPLAIN othr").endswith("did you mean other?")
    assert "mean" not in run(s, "other", "EXPLAIN payrol")
    assert get(s, "other", "/v1/query?name=none.other.service.local")[0] == 200


# ── catalog nodes ──


def catalog(s, client, operation, **body):
    return http_request(s, "PUT", f"/v1/catalog/{operation}", json.dumps(body), secret(client))[0]


def add(s, client, service, node, address, **more):
    assert catalog(s, client, "register", Node=node, Address=address, NodeMeta={"by": client},
                   Service={"Service": service, "Port": 80}, **more) == 200


def nodes(s, client):
    """Returns the external nodes, after checking that the endpoints for one node agree with the list."""
    listed = json.loads(get(s, client, "/v1/catalog/nodes")[1])
    for node in listed:
        for route in "node", "node-services":
            assert json.loads(get(s, client, f"/v1/catalog/{route}/{node['Node']}")[1])["Node"] == node
    return [(node["Node"], node["Address"], node["Meta"]["by"]) for node in listed if "by" in node["Meta"]]


@pytest.fixture
def s(server, tmp_path):
    return server(options={"access.tokens": token_file(tmp_path), "server.id": "here", "store.type": "sqlite",
                           "store.path": "{directory}/db"})


@pytest.mark.parametrize("name", ["far", "FAR"])
def test_token_cannot_change_or_capture_a_node(s, name):
    add(s, "other", "other", "older", "10.6.6.6")
    add(s, "writer", "payroll", "far", "10.1.1.1")
    add(s, "other", "other", name, "10.6.6.6")
    add(s, "other", "other", name, "10.6.6.7", SkipNodeUpdate=True)
    assert run(s, "other", f"REGISTER other 10.6.6.8 80 META consul-node {name}").startswith("NOPERM")
    assert nodes(s, "admin") == nodes(s, "reader") == [("far", "10.1.1.1", "writer")]
    s.restart()
    assert nodes(s, "admin") == [("far", "10.1.1.1", "writer")]

    # The guest does not keep the owner from moving the node, from removing it, or from creating it again.
    add(s, "writer", "payroll", "far", "10.1.1.2")
    assert nodes(s, "admin") == [("far", "10.1.1.2", "writer")]
    assert catalog(s, "writer", "deregister", Node="far") == 200
    assert nodes(s, "reader") == [] and len(s.query_records(s.name("other"))) == 1
    add(s, "writer", "payroll", "far", "10.1.1.3")
    assert nodes(s, "admin") == [("far", "10.1.1.3", "writer")]


def test_token_cannot_remove_a_node(s):
    add(s, "writer", "payroll", "far", "10.1.1.1")
    add(s, "other", "other", "far", "10.1.1.1")
    assert [catalog(s, "other", "deregister", Node="far") for _ in range(2)] == [200, 403]
    assert nodes(s, "admin") == [("far", "10.1.1.1", "writer")] and s.query_records(s.name("other")) == []


def test_token_sees_only_the_nodes_of_its_services(s):
    targets = [f"/v1/{route}/far" for route in ("catalog/node", "catalog/node-services", "health/node")]
    unknown = [get(s, "other", target) for target in targets]
    add(s, "writer", "payroll", "far", "10.1.1.1")
    assert nodes(s, "other") == []
    assert unknown == [get(s, "other", target) for target in targets]
    add(s, "other", "other", "far", "10.6.6.6")
    add(s, "writer", "payroll", "far", "10.1.1.2")
    assert nodes(s, "other") == [("far", "10.6.6.6", "other")]


def test_token_cannot_pose_as_a_server(s):
    before = get(s, "admin", "/v1/catalog/nodes")
    server_node, = json.loads(before[1])
    for name in "HERE", server_node["ID"]:
        add(s, "other", "other", name, "10.6.6.6")
        assert json.loads(get(s, "admin", f"/v1/catalog/node/{name}")[1])["Node"] == server_node
        assert get(s, "admin", "/v1/catalog/nodes") == before


@pytest.mark.seconds(120)
def test_token_cannot_take_the_name_of_a_cluster_node(cluster, tmp_path):
    s = cluster(nodes=1, options={"access.tokens": token_file(tmp_path, other="write=no*")})[0]
    name = s.name(s.node, "node")
    before = s.query_records(name), get(s, "admin", "/v1/catalog/nodes")
    assert run(s, "other", f"REGISTER node 10.6.6.6 80 ID {s.node} TAG {s.node}")[0] == s.node
    add(s, "other", "node", s.node.upper(), "10.6.6.6")
    assert before[0] and (s.query_records(name), get(s, "admin", "/v1/catalog/nodes")) == before
