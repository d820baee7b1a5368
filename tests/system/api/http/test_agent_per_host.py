"""Each calling host is a Consul agent of its own. X-Forwarded-For stands for the hosts, and host 0 is the server's."""

import concurrent.futures
import itertools
import json

import pytest

import consul_hosts
import store_file
from capabilities import need_namespaces
from consul_hosts import ADDRESSES, EXPORTER, SHARED_IDS, TTL, parsed, passing
from hosts import named
from http_client import http_request
from listing import listed
from waiting import wait_until

ONE_AGENT = "[http]\nagent_per_host = no\n"
STORED = {"store.type": "sqlite", "store.path": "{directory}/store.db"}
TOKENS = "web web-12345678 read=* write=web\nother other-123456 read=* write=other\nall all-12345678 write=*\n"
WEB, OTHER, ALL = (line.split()[1] for line in TOKENS.splitlines())


def caller(*servers, token=None):
    """Returns the `call` of consul_hosts, which uses the servers in turn."""
    turns = itertools.cycle(servers)

    def call(n, method, path, body=None):
        s = next(turns)
        if len(servers) > 1:
            http_request(s, "GET", "/v1/catalog/services?consistent")
        headers = {"X-Forwarded-For": ADDRESSES[n]} if n > 0 else None
        return parsed(*http_request(s, method, f"/v1/{path}", body and json.dumps(body), token, headers))
    return call


def register(call, n, at=None, **more):
    """Registers web-80 from host `n`, with the address of host `at`."""
    body = {"Name": "web", "ID": "web-80", "Address": ADDRESSES[at or n], "Port": 80, "Check": TTL, **more}
    assert call(n, "PUT", "agent/service/register", body)[0] == 200


def ports(s):
    return sorted(instance["port"] for instance in listed(s, "web"))


@pytest.fixture
def access(tmp_path):
    (tmp_path / "tokens").write_text(TOKENS)
    (tmp_path / "tokens").chmod(0o600)
    return {"access.tokens": tmp_path / "tokens"}


def test_hosts_of_a_standalone_server(server):
    call = caller(server())
    for ids in SHARED_IDS:
        consul_hosts.hosts_share_an_id(call, *ids)
    consul_hosts.hosts_list_only_their_own(call)


@pytest.mark.seconds(120)
def test_hosts_of_a_cluster_call_any_node(cluster):
    c = cluster(nodes=2)
    call = caller(*c.nodes)
    consul_hosts.hosts_share_an_id(call, "orders-8080")
    consul_hosts.hosts_list_only_their_own(call)

    at_one_node = caller(c[0])  # It chooses each instance ID before etcd has confirmed the others.
    with concurrent.futures.ThreadPoolExecutor(3) as pool:
        for k in range(5):
            list(pool.map(lambda n, k=k: register(at_one_node, n, ID=f"web-{k}"), ADDRESSES))
    assert sorted(passing(call, "web")) == sorted([*ADDRESSES] * 5)


def test_the_servers_own_host_is_one_more_agent(server):
    s = server()
    call = caller(s)
    register(call, 0, at=3)
    assert call(1, "GET", "agent/services")[1] == {}
    assert call(1, "PUT", "agent/service/maintenance/web-80?enable=true")[0] == 404
    for path in "name/web", "id/web-80":  # Host 1 may be a load balancer.
        assert call(1, "GET", f"agent/health/service/{path}")[0] == 200
    register(call, 1)
    assert call(2, "PUT", "agent/check/fail/service:web-80")[0] == 500
    for n, first in (1, 1), (0, 3):  # The second response must not come from the cache.
        assert passing(call, "web", n, "&near=_agent")[0] == first
    assert call(0, "PUT", "catalog/deregister", {"Node": ADDRESSES[1]})[0] == 200
    assert passing(call, "web") == [3]


def test_a_client_whose_address_has_changed(server):
    s = server()
    call = caller(s)
    register(call, 1)
    for is_drained in "true", "false":
        assert call(1, "PUT", f"agent/service/maintenance/web-80?enable={is_drained}")[0] == 200
        assert call(2, "PUT", "agent/service/deregister/web-80")[0] == 200
    assert passing(call, "web") == [1]
    s.wait_log("the deregistration is ignored")
    assert call(2, "PUT", "agent/check/fail/service:web-80")[0] == 500
    assert passing(call, "web") == [1]
    assert call(1, "PUT", "agent/check/fail/service:web-80")[0] == 200
    for status, expected in ("pass", [1]), ("warn", []):
        assert call(2, "PUT", f"agent/check/{status}/service:web-80")[0] == 200
        assert passing(call, "web") == expected
    assert call(1, "PUT", "agent/check/fail/service:web-80")[0] == 200
    assert call(2, "PUT", "agent/service/deregister/web-80")[0] == 200
    assert ports(s) == []

    register(call, 1, at=3)
    register(call, 2, at=3)
    assert ports(s) == [80] and call(1, "GET", "agent/services")[1] == {}
    register(call, 1, at=3, Port=81)
    register(call, 1, at=3, Port=82)
    assert ports(s) == [80, 82]
    for n in 1, 3:  # The host at its address may remove the one that is left.
        assert call(n, "PUT", "agent/service/deregister/web-80")[0] == 200
    assert ports(s) == []


def test_another_host_cannot_remove_an_instance_that_is_starting(server):
    s = server()
    call = caller(s)
    register(call, 1, Check={"TTL": "1h"})
    for _state in "starting", "critical":
        assert call(2, "PUT", "agent/service/deregister/web-80")[0] == 200
        assert ports(s) == [80]
        assert call(1, "PUT", "agent/check/fail/service:web-80")[0] == 200
    assert call(1, "PUT", "agent/service/deregister/web-80")[0] == 200
    assert ports(s) == []


def test_a_host_learns_that_it_has_lost_its_instance(server):
    s = server()
    call = caller(s)
    for n in 1, 2:
        register(call, n)
    assert call(0, "PUT", "catalog/deregister", {"Node": ADDRESSES[2]})[0] == 200
    assert call(2, "PUT", "agent/check/pass/service:web-80")[0] == 500

    assert call(1, "PUT", "agent/service/deregister/web-80")[0] == 200
    register(call, 3, at=1)  # One client calls from a pool of addresses.
    assert call(1, "PUT", "agent/check/pass/service:web-80")[0] == 200


@pytest.mark.seconds(120)
def test_containers_of_two_nodes_have_the_same_address(cluster, start_network):
    def call(n, method, path, body=None, source="172.17.0.2"):
        with network[n]:
            http_request(c[n], "GET", "/v1/catalog/services?consistent")
            headers = {"X-Forwarded-For": source}
            return parsed(*http_request(c[n], method, f"/v1/{path}", body and json.dumps(body), None, headers))

    network = start_network(2)
    c = cluster(nodes=0, hosts=[network[0]], options={"registry.insecure": "yes"})
    for host in network:
        host.run("ip", "link", "add", "docker0", "up", "type", "bridge")
        host.run("ip", "address", "add", "172.17.0.1/16", "dev", "docker0")
        with host:
            c.add(f"n{host.number}", registry=f"{host.address}:5380")
    for n in 0, 1:
        assert call(n, "GET", "agent/services")[1] == {}
        assert call(n, "PUT", "agent/service/register", {"Name": "web", "Port": 80})[0] == 200
    nodes = sorted((entry["Node"], entry["Address"]) for entry in call(0, "GET", "catalog/service/web")[1])
    assert nodes == [("172.17.0.2@n0", "172.17.0.2"), ("172.17.0.2@n1", "172.17.0.2")]
    for other in "127.0.0.1", "172.17.0.3":
        assert call(0, "GET", "agent/services", source=other)[1] == {}
    for _ in range(2):
        assert call(1, "PUT", "agent/service/deregister/web")[0] == 200
    assert list(call(0, "GET", "agent/services")[1]) == ["web"]

    assert call(0, "PUT", "agent/service/register", {"Name": "db"}, source="10.77.0.9")[0] == 200
    assert list(call(1, "GET", "agent/services", source="10.77.0.9")[1]) == ["db"]
    assert c.stop() == []


def test_instances_of_an_earlier_release_keep_working(server):
    s = server(config=ONE_AGENT, options=STORED)
    call = caller(s)
    for n in ADDRESSES:
        register(call, n, ID=f"web:{n}")
    s.stop()
    store_file.omit_additions_of_1_2(s.path("store.db"))
    s.write("rollcalld.conf", "")
    s.start()
    register(call, 1, ID="web:1")
    register(call, 1, ID="web:2", Port=81)
    assert sorted(call(1, "GET", "agent/services")[1]) == ["web:1", "web:2"] and ports(s) == [80, 80, 80, 81]
    assert call(2, "PUT", "agent/check/fail/service:web:2")[0] == 200
    for n in 1, 3:
        assert sorted(passing(call, "web")) == [1, 1, 3]
        assert call(n, "PUT", "agent/service/deregister/web:3")[0] == 200
    assert passing(call, "web") == [1, 1]


def test_another_token_cannot_capture_a_hosts_id(server, access):
    s = server(options=access)
    web, other = caller(s, token=WEB), caller(s, token=OTHER)
    register(other, 2, at=1, Name="other")
    register(web, 1)
    assert web(2, "PUT", "agent/check/warn/service:web-80")[0] == 200
    assert (passing(web, "web"), passing(web, "other")) == ([], [1])

    both = caller(s, token=ALL)
    register(both, 1, at=3, Name="db", ID="x")
    register(other, 3, Name="other", ID="x", Port=81)
    assert both(3, "PUT", "agent/check/fail/service:x")[0] == 200
    assert (passing(web, "db"), sorted(passing(web, "other"))) == ([], [1, 3])


def test_maintenance_drains_only_the_calling_host(server):
    s = server(options={"registry.services_address": ADDRESSES[3]})
    call = caller(s)
    register(call, 0, at=3)
    register(call, 1)
    assert call(1, "PUT", "agent/maintenance?enable=true")[0] == 200
    assert passing(call, "web") == [3]


def test_a_server_can_be_one_agent(server):
    call = caller(server(config=ONE_AGENT))
    register(call, 1)
    register(call, 2)
    assert passing(call, "web") == [2]
    assert call(3, "PUT", "agent/service/deregister/web-80")[0] == 200
    assert passing(call, "web") == []


def test_containers_share_the_agent_of_a_standalone_server(server, start_network):
    def register_container(address):
        body = json.dumps({"Name": "web", "ID": "web-80", "Address": address, "Port": 80})
        assert http_request(s, "PUT", "/v1/agent/service/register", body, None, {"X-Forwarded-For": address})[0] == 200

    with start_network(1)[0] as host:
        host.run("ip", "link", "add", "docker0", "up", "type", "bridge")
        host.run("ip", "address", "add", "172.17.0.1/16", "dev", "docker0")
        s = server(config=ONE_AGENT, options=STORED)
        register_container("172.17.0.2")  # This records the container's address as the client.
        s.write("rollcalld.conf", "")
        s.restart()
        for address in "172.17.0.3", "172.17.0.4":
            assert list(caller(s)(0, "GET", "agent/services")[1]) == ["web-80"]
            register_container(address)
            assert [(i["id"], i["address"]) for i in listed(s, "web")] == [("web-80", address)]


def test_the_node_of_an_agents_instance_is_its_host(server, start_agent, tmp_path):
    need_namespaces()
    s = server(options={"server.id": "srv"})
    call = caller(s)
    (tmp_path / "services.d").mkdir(mode=0o755)
    services = [EXPORTER, {"name": "vip", "address": "192.0.2.1"}]
    (tmp_path / "services.d/a.json").write_text(json.dumps({"services": services}))
    for n, address in ADDRESSES.items():
        start_agent(s, "--address", address, through=named(f"app.dc{n}"))
    expected = [(f"app.dc{n}", address) for n, address in ADDRESSES.items()]

    def nodes(path):
        return sorted((entry["Node"], entry["Address"]) for entry in call(0, "GET", path)[1])

    wait_until(lambda: nodes("catalog/service/node-exporter") == nodes("catalog/service/vip") == expected)
    assert nodes("catalog/nodes") == [*expected, ("srv", "127.0.0.1")]
    assert len(call(0, "GET", "catalog/node/app.dc2")[1]["Services"]) == 2
    assert [check["CheckID"] for check in call(0, "GET", "health/node/app.dc2")[1]] == ["serfHealth"]


def test_an_agent_without_a_name_of_its_own_is_in_the_catalog(server, start_agent, tmp_path, start_network):
    (tmp_path / "services.d").mkdir(mode=0o755)
    (tmp_path / "services.d/a.json").write_text(json.dumps({"service": EXPORTER}))
    network = start_network(2)
    s = server(registry=f"{network[0].address}:5380", options={"server.id": "srv", "registry.insecure": "yes"})
    call = caller(s)
    with network[1]:
        start_agent(s, "--address", ADDRESSES[1], through=named("localhost"))
    wait_until(lambda: passing(call, "node-exporter") == [1])
    assert [node["Node"] for node in call(0, "GET", "catalog/nodes")[1]] == ["srv", ADDRESSES[1]]
    assert len(call(0, "GET", f"catalog/node/{ADDRESSES[1]}")[1]["Services"]) == 1


def test_a_token_cannot_pose_as_a_server_or_another_host(server, access):
    s = server(options={"server.id": "srv", **access})
    call = caller(s, token=WEB)
    claims = [(WEB, "web", "app1", "10.0.0.1"), (OTHER, "other", "app1", "10.6.6.6"),
              (OTHER, "other", "SRV", "10.6.6.7")]
    for token, service, name, address in claims:
        s.redis(password=token).execute_command("REGISTER", service, address, 80, "HOST_NAME", name)
    body = {"Node": "app1", "Address": "10.6.6.8", "Service": {"Service": "other"}}
    assert caller(s, token=OTHER)(0, "PUT", "catalog/register", body)[0] == 200
    nodes = {node["Node"]: node["Address"] for node in call(0, "GET", "catalog/nodes")[1]}
    assert nodes == {"srv": "127.0.0.1", "app1": "10.0.0.1"}
    assert ("SRV", "10.6.6.7") not in [(e["Node"], e["Address"]) for e in call(0, "GET", "catalog/service/other")[1]]
    assert caller(s, token=OTHER)(0, "PUT", "catalog/deregister", {"Node": "app1"})[0] == 200
    assert len(call(0, "GET", "catalog/service/web")[1]) == 1
