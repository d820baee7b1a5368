"""One node on each host, where a host is a network namespace. etcd and the test itself run on a fourth host."""

import concurrent.futures
import itertools
import json
import signal
import socket

import pytest

import hosts
from cluster import Cluster
from dns_client import DnsClient
from http_client import http_request
from ports import free_port
from waiting import TIMEOUT_S, stays, wait_until

pytestmark = pytest.mark.seconds(120)

ADDRESSES = [f"{hosts.NETWORK}{n}" for n in (1, 2, 3)]
SHORT = {"etcd.session": "2s", "etcd.max_staleness": "1s", "etcd.node_grace": "3s"}
WEB = {"Name": "web", "ID": "web-9001", "Port": 9001}
LOCALHOST = {"TCP": "localhost:9001", "Interval": "200ms", "Timeout": "10s"}


class NodePerHostCluster(Cluster):
    def __init__(self, network):
        super().__init__(nodes=0, hosts=[network[3]])
        self.network, self.backends = network, []

    def start_nodes(self, options=None):
        self.options = options or {}
        for n in range(3):
            self.add_host(n)
            with self.network[n]:  # The kernel accepts the probes.
                self.backends.append(socket.create_server(("127.0.0.1", 9001), backlog=4096))

    def add_host(self, n):
        at = self.network[n].address
        with self.network[n]:
            return self.add(f"host{n}", dns=f"{at}:53", registry=f"{at}:5380", http=f"{at}:8500",
                            options={"registry.insecure": "yes", "http.insecure": "yes"})

    def restart(self, n):
        with self.network[n]:
            self[n].restart()

    def local(self, n, path, body=None):
        """Sends a write from host `n` to its own node."""
        with self.network[n]:
            return put(self[n], path, body)

    def own_ids(self, n):
        with self.network[n]:
            return sorted(get(self[n], "agent/services"))

    def local_cli(self, n, *args, **kw):
        """Runs the client on host `n`, whose node takes root for an operator."""
        with self.network[n]:
            return self[n].cli(*args, **kw)

    def register_web(self):
        for n in range(3):
            assert self.local(n, "agent/service/register", {**WEB, "Check": LOCALHOST}) == 200
        self.wait_answer("web", ADDRESSES)


@pytest.fixture
def fleet(request):
    if reason := hosts.skip_reason():
        pytest.skip(reason)
    network = hosts.Hosts(4)
    with network[3]:
        f = NodePerHostCluster(network)
        request.node.rollcall_servers = f.nodes
        yield f.start()
        errors = f.stop()
    request.node.rollcall_servers = []
    f.clean()
    for resource in (*f.backends, network):
        resource.close()
    assert not errors


def put(node, path, body=None):
    return http_request(node, "PUT", f"/v1/{path}", body and json.dumps(body))[0]


def get(node, path):
    status, _, text = http_request(node, "GET", f"/v1/{path}")
    assert status == 200, text
    return json.loads(text)


def nodes_of(node, service="web", query=""):
    return sorted(entry["Node"]["Node"] for entry in get(node, f"health/service/{service}?consistent&{query}"))


def owners(node, service):
    return [instance["owner"] or node.node for instance in get(node, f"services/{service}")["instances"]]


def backup(fleet, n):
    get(fleet[n], "catalog/services?consistent")
    return json.loads(fleet.local_cli(n, "backup", "-").stdout)["services"]


def test_dead_host_leaves_dns_and_returns(fleet):
    fleet.start_nodes(SHORT)
    fleet.register_web()
    fleet[2].call("REGISTER", "bare", ADDRESSES[2], 1, "TTL", 0)
    with fleet.network[2]:
        for node in fleet[2], fleet[0]:  # A client that fails over keeps its right to probe loopback.
            nodes_of(node)
            node.cli("register", "leased", ADDRESSES[2], 9001, "--check", "tcp://127.0.0.1 interval=1h remove=1s")
    fleet[2].call("REGISTER", "external", "192.0.2.7", 1, "TTL", 0)
    # `rollcall restore` writes an instance of a standalone server without a node.
    fleet.etcd.ctl("put", "/rollcall/instances/restored/x", "owner host2\nstate passing\nservice restored\nid x\n"
                   f"address {ADDRESSES[2]}\nport 9001\n\ncheck tcp://localhost interval=1s mode=consul\nauthor admin")
    bound = ("bare", "leased", "restored")
    for service in bound:
        fleet.wait_answer(service, ADDRESSES[2:])

    fleet[2].kill()
    fleet.wait_answer("web", ADDRESSES[:2])
    for service in bound:
        fleet.wait_answer(service, [])
        assert owners(fleet[0], service) == ["host2"]
    fleet.wait_answer("external", ["192.0.2.7"])
    wait_until(lambda: {m["Name"]: m["Status"] for m in get(fleet[0], "agent/members")} ==
               {"host0": 1, "host1": 1, "host2": 4})
    assert {check["Status"] for check in get(fleet[0], "health/node/host2")} == {"critical"}

    fleet.restart(2)
    fleet.wait_answer("web", ADDRESSES)
    for service in bound:
        fleet.wait_answer(service, ADDRESSES[2:])


def states(node, service):
    return {instance["address"]: instance["state"] for instance in get(node, f"services/{service}")["instances"]}


def test_rebuilt_host_serves_only_its_new_address(fleet):
    fleet.start_nodes(SHORT)
    old, new, translated = ADDRESSES[2], f"{hosts.NETWORK}66", "192.0.2.7"
    with fleet.network[2]:
        fleet[2].cli("register", "web", old, 9001, "--ttl=0", "--check", "tcp://localhost:9001")
        fleet[2].cli("register", "nat", translated, 9001, "--ttl=0", "--check", "tcp://localhost:9001")
        fleet[2].cli("register", "local", "127.0.0.1", 9001, "--ttl=0", "--check", "tcp://")
        fleet[2].cli("register", "bare", old, 1, "--ttl=0")
    wait_until(lambda: len(get(fleet[0], "catalog/nodes")) == 3)
    with fleet.network[0]:
        for name, address in (("remote", old), ("remote-nat", translated)):
            fleet[0].cli("register", name, address, 9001, "--ttl=0", "--node=host2", "--bound")
    for name, address in (("explicit", {"Address": old}), ("default", {})):
        assert fleet.local(2, "agent/service/register", {"Name": name, "Check": LOCALHOST, **address}) == 200
    for service in ("web", "bare", "remote", "explicit", "default"):
        fleet.wait_answer(service, [old])

    fleet[2].kill()
    fleet.wait_answer("web", [])
    fleet.network[2].run("ip", "address", "delete", f"{old}/24", "dev", "eth0")
    fleet.network[2].run("ip", "address", "add", f"{new}/24", "dev", "eth0")
    fleet.network[2].address = new
    rebuilt = fleet.add_host(2)
    with fleet.network[2]:
        rebuilt.cli("register", "web", new, 9001, "--ttl=0", "--check", "tcp://localhost:9001")
    for service, address in (("nat", translated), ("remote-nat", translated), ("local", "127.0.0.1"), ("default", new)):
        fleet.wait_answer(service, [address])
    wait_until(lambda: [i["checks"][0]["status"] for i in get(rebuilt, "services/web")["instances"]] == ["passing"] * 2)
    assert "no longer has its address" in rebuilt.cli("ls", "web").stdout
    wait_until(lambda: states(rebuilt, "web") == {old: "critical", new: "passing"})
    for service, addresses in (("web", [new]), ("bare", []), ("remote", []), ("explicit", [])):
        fleet.wait_answer(service, addresses)
    assert nodes_of(rebuilt, "explicit", "passing") == nodes_of(fleet[0], "explicit", "passing") == []


def test_bound_instance_follows_the_addresses_of_a_running_node(fleet):
    fleet.start_nodes()
    second = "10.78.0.3"

    def register():
        with fleet.network[2]:
            fleet[2].cli("register", "web", second, 9001, "--ttl=0", "--check", "tcp://localhost:9001")
        return get(fleet[2], "services/web")["instances"][0]["own_address"]

    fleet.network[2].run("ip", "address", "add", f"{second}/24", "dev", "eth0")
    wait_until(register, what="the node has seen the address")
    fleet.wait_answer("web", [second])
    fleet.network[2].run("ip", "address", "delete", f"{second}/24", "dev", "eth0")
    fleet.wait_answer("web", [])
    assert register() and states(fleet[2], "web") == {second: "critical"}, "a repeated registration changes nothing"
    fleet.network[2].run("ip", "address", "add", f"{second}/24", "dev", "eth0")
    fleet.wait_answer("web", [second])


def test_node_that_restarts_without_etcd_still_judges_its_host(fleet, tmp_path):
    fleet.options = {**SHORT, "etcd.node_grace": "1h"}
    peer = fleet.add_host(0)
    kept, lost, lost_later = ADDRESSES[2], "10.78.0.3", "10.79.0.3"
    host = fleet.network[2]
    for address in (lost, lost_later):
        host.run("ip", "address", "add", f"{address}/24", "dev", "eth0")
    with host, socket.create_server(("127.0.0.1", 9001), backlog=4096) as backend:
        node = fleet.add("host2", dev=False, config="", dns=f"{kept}:53", registry=f"{kept}:5380", http="127.0.0.1:0",
                         options={"registry.insecure": "yes", "server.state_dir": tmp_path,
                                  "forward.upstreams": "127.0.0.1:9"})
        node.dns = DnsClient(f"{kept}:53")
        for address in (kept, lost):
            node.cli("register", "web", address, 9001, "--ttl=0", "--check", "tcp://localhost interval=200ms")
        node.cli("register", "bare", lost_later, 1, "--ttl=0")
        fleet.wait_answer("web", [kept, lost])
        host.run("ip", "address", "delete", f"{lost}/24", "dev", "eth0")
        fleet.wait_answer("web", [kept])
        node.stop()
        fleet.network.part(2, 3)
        host.run("ip", "address", "delete", f"{lost_later}/24", "dev", "eth0")
        node.launch()
        node.wait_log("event=snapshot_loaded")
        fleet.wait_answer("bare", [])
        backend.close()
        fleet.wait_answer("web", [])
        with socket.create_server(("127.0.0.1", 9001), backlog=4096):
            fleet.wait_answer("web", [kept])
            stays(lambda: all(n.query_records(n.name("all", "web"), "A") == [kept] for n in (node, peer)), 1)
        fleet.network.heal()
        node.wait_log("event=node_joined node=host2")
        node.stop()


def test_dead_backend_leaves_while_renewals_are_spread_over_parted_nodes(fleet):
    fleet.start_nodes()
    address = fleet.network[3].address
    with socket.create_server((address, 9002), backlog=4096):
        fleet[0].call("REGISTER", "web", address, 9002, "ID", "x", "TTL", 60, "CHECK", "tcp:// interval=2s fall=4")
        fleet.wait_answer("web", [address])
        fleet.network.part(0, 1, 2)
    nodes = itertools.cycle(fleet.nodes)

    def has_left():
        next(nodes).call("RENEW", "web", "x")
        return states(fleet[0], "web") == {address: "critical"}

    wait_until(has_left)
    fleet.wait_answer("web", [])
    for node in fleet:
        warning = f"warning: network partition: node {node.node} cannot reach 2 nodes"
        wait_until(lambda: warning in node.cli("status").stdout)
    fleet.network.heal()
    wait_until(lambda: "warning: network partition" not in fleet[0].cli("status").stdout)


def test_silent_host_leaves_dns_before_its_session_ends(fleet):
    """No session can end while etcd is stopped, so only the peers' own observations can explain the result."""
    fleet.start_nodes()
    fleet.register_web()
    with fleet.network[3]:
        fleet.add("witness", registry=f"{fleet.network[3].address}:5380", options={"registry.insecure": "yes"})
    for n, address in enumerate(ADDRESSES):
        with fleet.network[n]:
            fleet.backends.append(socket.create_server((address, 9002), backlog=4096))
        fleet[n].call("REGISTER", "api", address, 9002, "TTL", 0, "CHECK", "tcp://")
    fleet.wait_answer("api", ADDRESSES)
    fleet.etcd.members[0].pause()

    fleet[1].kill()  # Its host refuses connections, so it keeps its grace period.
    fleet.network.cut(2)
    fleet[2].kill()
    for service in ("web", "api"):
        fleet.wait_answer(service, ADDRESSES[:2])
    assert "event=node_silent node=host2" in fleet[0].log() and "node_silent node=host1" not in fleet[0].log()

    fleet.etcd.members[0].resume()
    fleet.network.heal()
    fleet.restart(2)
    fleet.wait_answer("api", ADDRESSES)


def test_resumed_node_checks_again_before_it_serves(fleet):
    fleet.start_nodes(SHORT)
    with fleet.network[2], socket.create_server(("127.0.0.1", 9002)):
        for service, port in (("dead", 9002), ("alive", 9001)):
            fleet[2].call("REGISTER", service, ADDRESSES[2], port, "CHECK", "tcp://127.0.0.1 interval=1h")
            fleet.wait_answer(service, ADDRESSES[2:])
    fleet[2].signal(signal.SIGSTOP)
    for service in ("dead", "alive"):
        fleet.wait_answer(service, [], nodes=fleet[:2])
    fleet[2].signal(signal.SIGCONT)
    fleet.wait_answer("alive", ADDRESSES[2:])
    fleet.wait_answer("dead", [], 20)


def test_restart_leaves_no_gap(fleet):
    fleet.start_nodes()
    fleet.register_web()
    for backend in fleet.backends[:2]:  # An adopted check would now fail.
        backend.close()
    assert fleet.local(2, "agent/service/register", {"Name": "job", "Check": {"TTL": "1h"}}) == 200
    [before] = get(fleet[0], "health/service/web?filter=Node.Node==host2")
    fleet[2].stop()
    wait_until(lambda: nodes_of(fleet[0], "job") and owners(fleet[0], "job") != ["host2"])
    assert [fleet.own_ids(n) for n in (0, 1)] == [["web-9001"]] * 2
    fleet.restart(2)
    assert fleet.own_ids(2) == ["job", "web-9001"]
    wait_until(lambda: fleet.local(2, "agent/check/pass/service:job") == 200)
    assert nodes_of(fleet[0], "job", "passing") == ["host2"]
    assert get(fleet[0], "health/service/web?filter=Node.Node==host2") == [before], "the instance was written"


@pytest.mark.soak
def test_node_that_loses_only_etcd_stays_in_dns(fleet):
    fleet.start_nodes(SHORT)
    fleet.register_web()
    fleet.network.part(2, 3)
    fleet[0].wait_log("node_left")
    stays(lambda: sorted(fleet[0].query_records(fleet[0].name("all", "web"), "A")) == ADDRESSES, 8)
    fleet.network.cut(2)
    fleet.wait_answer("web", ADDRESSES[:2], nodes=fleet[:2])
    fleet.network.heal()
    fleet.wait_answer("web", ADDRESSES)


def test_scope_of_ids(fleet):
    fleet.start_nodes()
    for service in (WEB, {**WEB, "ID": "web:80"}, {**WEB, "ID": "web", "Address": "192.0.2.7"}):
        for n in (0, 1, 2, 0, 1, 2):
            assert fleet.local(n, "agent/service/register", {**service, "Check": {"TTL": "1h"}}) == 200
        for n in range(3):
            for _ in range(3):
                assert fleet.local(n, f"agent/service/deregister/{service['ID']}") == 200
                assert nodes_of(fleet[n]) == [f"host{k}" for k in range(n + 1, 3)]
            assert fleet.local(n, f"agent/check/pass/service:{service['ID']}") == 500
            assert fleet.local(n, f"agent/service/maintenance/{service['ID']}?enable=true") == 404

    # A host reaches its own registration at any node. Other hosts do not.
    for n in (1, 0):
        assert put(fleet[n], "agent/service/register", {**WEB, "Check": {"TTL": "1h"}}) == 200
        assert [nodes_of(node) for node in fleet] == [[fleet.network[3].address]] * 3
    assert put(fleet[1], "agent/check/pass/service:web-9001") == 200
    assert fleet.local(2, "agent/service/register", WEB) == 200
    assert len(nodes_of(fleet[1])) == 2
    with fleet.network[2]:
        assert get(fleet[1], "agent/services")["web-9001"]["Address"] == ADDRESSES[2]
        for _ in range(2):
            assert put(fleet[1], "agent/service/deregister/web-9001") == 200
    assert nodes_of(fleet[2], query="passing") == [fleet.network[3].address]

    # A container registers its host's address. The instance is the container's, and still runs on that host.
    assert put(fleet[1], "agent/service/register", {**WEB, "Address": ADDRESSES[1]}) == 200
    fleet.wait_answer("web", ADDRESSES[1:2])
    fleet.local_cli(0, "drain", "--host", "host1")
    fleet.wait_answer("web", [])
    assert put(fleet[2], "agent/service/deregister/web-9001") == 200
    assert nodes_of(fleet[0]) == []


def test_a_nodes_name_covers_what_another_node_has_registered_at_its_address(fleet):
    fleet.start_nodes()
    fleet.register_web()
    fleet.local_cli(0, "register", "db", ADDRESSES[1], 0, "--id=far", "--ttl=0")
    fleet.wait_answer("db", ADDRESSES[1:2])
    done = fleet.local_cli(0, "drain", "--host", "host1", "--wait", "--max-wait", 0, check=False)
    assert done.returncode == 1 and "another working instance of db" in done.stderr
    fleet.wait_answer("web", ADDRESSES)

    assert "safe to stop" in fleet.local_cli(0, "drain", "--host", "host1").stdout
    fleet.wait_answer("db", [])
    fleet.wait_answer("web", [ADDRESSES[0], ADDRESSES[2]])


def test_a_node_cannot_take_the_native_id_of_another_nodes_instance(fleet):
    def register(n):
        return fleet.local_cli(n, "register", "db", ADDRESSES[n], 9001, "--id=x", "--ttl=0", check=False)

    fleet.start_nodes()
    assert register(0).returncode == 0
    assert "in use on node host0" in register(1).stderr
    fleet[0].stop()
    fleet[1].wait_log("event=node_left node=host0")
    assert "in use on node host0" in register(1).stderr, "the node may only be restarting"


def test_nodes_are_listed_backed_up_and_removed(fleet):
    fleet.start_nodes()
    fleet.register_web()
    first, expected = fleet[0], {f"host{n}": address for n, address in enumerate(ADDRESSES)}
    first.call("REGISTER", "node", ADDRESSES[1], 9100, "TTL", 0)
    assert first.query_records(first.name("node"), "A") == [ADDRESSES[1]]
    assert {node["Node"]: node["Address"] for node in get(first, "catalog/nodes")} == expected
    assert {node["Name"]: node["Addr"] for node in get(first, "agent/members")} == expected
    assert {name: first.query_records(first.name(name, "node"), "A")[0] for name in expected} == expected
    assert list(get(first, "catalog/node/host2")["Services"]) == ["web-9001"]
    index = http_request(first, "GET", "/v1/catalog/nodes")[1]["x-consul-index"]
    with concurrent.futures.ThreadPoolExecutor() as pool:
        waiting = pool.submit(get, first, f"catalog/nodes?index={index}&wait=60s")
        fleet.add_host(3)
        assert len(waiting.result(TIMEOUT_S)) == 4

    before = backup(fleet, 0)
    fleet.local_cli(0, "backup", first.path("backup.json"))
    fleet.etcd.ctl("del", "--prefix", "/rollcall/instances/")
    fleet.wait_answer("web", [])
    fleet.local_cli(1, "restore", "--deregistered", first.path("backup.json"))
    fleet.wait_answer("web", ADDRESSES)
    assert backup(fleet, 2) == before and sorted(owners(fleet[1], "web")) == list(expected)

    assert fleet.local(2, "agent/service/register", {**WEB, "ID": "web:80", "Check": {"TTL": "1h"}}) == 200
    fleet[2].stop()
    wait_until(lambda: put(first, "catalog/deregister", {"Node": "host2"}) and nodes_of(first) == ["host0", "host1"])
    assert put(first, "catalog/deregister", {"Node": "host1"}) == 200 and nodes_of(first) == ["host0", "host1"]


def test_forgotten_host_takes_its_instances_along(fleet):
    fleet.start_nodes({"etcd.session": "2s", "etcd.max_staleness": "1s"})
    fleet.register_web()
    fleet[2].kill()
    wait_until(lambda: fleet.local_cli(0, "forget", "host2", check=False).returncode == 0, what="the node is forgotten")
    wait_until(lambda: len(fleet[1].call("NODES")) == 2, what="the node is not listed")
    fleet.wait_answer("web", ADDRESSES[:2])
    assert sorted(owners(fleet[1], "web")) == ["host0", "host1"]
    assert fleet[0].call("EVENTS", "web") == []


def test_agent_is_unavailable_until_the_registry_is_loaded(cluster):
    c = cluster(nodes=0)
    c.etcd.stop()
    address = f"127.0.0.1:{free_port()}"
    node = c.add("n0", start=False, http=address)
    node.http = address
    node.launch()
    node.wait_log("joining")
    for path in ("services", "checks", "service/x", "health/service/id/x", "members", "service/deregister/x"):
        assert http_request(node, "GET", f"/v1/agent/{path}")[0] == 503, path
