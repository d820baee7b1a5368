"""Every node knows of one that serves old data or has died, also while etcd still has its session."""

import json
import pathlib
import re
import socket

import pytest

import hosts
from cluster import Cluster
from notifications import events_in
from resp_client import RespClient
from waiting import stays, wait_until

pytestmark = pytest.mark.seconds(180)

NOTIFIER = "[notify ops]\ntype = exec\ncommand = /usr/bin/tee -a {directory}/sent\n"
PROMISED_S = 90


@pytest.fixture
def site(request):
    """Starts etcd on three hosts. The test runs on a fourth, and starts the nodes with start_nodes."""
    if reason := hosts.skip_reason():
        pytest.skip(reason)
    network = hosts.Hosts(4)
    with network[3]:
        c = Cluster(nodes=0, hosts=network.hosts[:3])
        c.network = network
        request.node.rollcall_servers = c.nodes
        yield c.start()
        network.heal()
        errors = c.stop()
    request.node.rollcall_servers = []
    c.clean()
    network.close()
    assert not errors


def start_nodes(c, order):
    """Starts the node nN beside the etcd member of each host N. The first leads. Returns them by number."""
    for n in order:
        at = c.network[n].address
        add = c.add if c.nodes else c.add_leader
        with c.network[n]:
            add(f"n{n}", dns=f"{at}:53", registry=f"{at}:5380", config=NOTIFIER,
                options={"registry.insecure": "yes", "etcd.endpoints": f"{at}:2379"})
    nodes = sorted(c.nodes, key=lambda node: node.node)
    wait_until(lambda: all(states(node) == ["live"] * 3 for node in nodes))
    return nodes


def status_of_member(c, n):
    return json.loads(c.etcd.ctl_at(n, "endpoint", "status", "-w", "json"))[0]["Status"]


def follower_of_etcd(c):
    """If etcd's leader lost the large packets, its followers would lose nothing."""
    statuses = [status_of_member(c, n) for n in range(3)]
    return next(n for n, status in enumerate(statuses) if status["leader"] != status["header"]["member_id"])


def states(node):
    return [n["state"] for n in json.loads(node.cli("status", "cluster", "--json").stdout)["cluster"]["nodes"]]


def name_servers(node):
    return sorted(node.query_records(node.name("ns"), "A"))


def resolving_program(node):
    program = RespClient((node.registry_host, node.registry_port))
    program.call("RESOLVE", "job")
    return program


def notified(nodes):
    """Returns the event and the subject of all that the notifiers have received."""
    return [(e["event"], e["id"] or e["service"]) for node in nodes for e in events_in(node.path("sent"))]


@pytest.mark.parametrize("role", ["follower", "leader"])
def test_node_that_loses_large_packets_is_stale_everywhere_and_relieved(site, role):
    number = follower_of_etcd(site)
    numbers = [n for n in range(3) if n != number]
    nodes = start_nodes(site, [number, *numbers] if role == "leader" else [*numbers, number])
    stale, current = nodes[number], [nodes[n] for n in numbers]
    addresses = [host.address for host in site.network.hosts[:3]]
    stale.call("REGISTER", "job", "192.0.2.1", 0, "ID", "abandoned", "TTL", "20s")
    stale.call("REGISTER", "job", "192.0.2.2", 0, "ID", "permanent", "TTL", 0)
    with site.network[3]:
        backend = socket.create_server((site.network[3].address, 80), backlog=4096)
    stale.call("REGISTER", "db", site.network[3].address, 80, "ID", "only", "TTL", 0, "CHECK", "tcp:// interval=1s")
    site.wait_answer("db", [site.network[3].address])
    program = resolving_program(stale)

    site.network.drop_large_packets(number)
    large = [word for k in range(8) for word in ("META", f"k{k}", "x" * 400)]
    current[0].call("REGISTER", "web", "192.0.2.3", 0, "TTL", 0, *large)
    wait_until(lambda: ("degraded", f"node {stale.node}") in notified(current), PROMISED_S, "a notification names it")
    assert f"/rollcall/nodes/{stale.node}" in site.etcd.ctl_at(numbers[0], "get", "--prefix", "/rollcall/nodes/")

    with site.network[number]:  # A long reply would not reach another host.
        assert states(stale)[number] == "stale"
        assert name_servers(stale) == addresses
        assert "although other nodes are current" in re.sub(r"\s+", " ", stale.cli("doctor", check=False).stdout)
        assert "stale, leader" not in stale.cli("status", "cluster").stdout
        servers = ",".join(f"{node.registry_host}:5380" for node in (stale, current[0]))
        backup = stale.cli("-s", servers, "--timeout", "2s", "backup", stale.path("backup"), check=False)
        assert backup.returncode == 1 and json.loads(pathlib.Path(stale.path("backup")).read_text())["backup"]["stale"]
    assert len(program.call("RESOLVE", "job")) > 0 and program.is_closed()
    for node in current:
        assert states(node) == ["stale" if n == number else "live" for n in range(3)]
        assert f"node {stale.node} is stale" in node.cli("status").stdout
        assert f"node {stale.node} is stale" in re.sub(r"\s+", " ", node.cli("doctor", check=False).stdout)
        assert name_servers(node) == [addresses[n] for n in numbers]

    backend.close()
    site.wait_answer("job", ["192.0.2.2"], PROMISED_S, current)
    wait_until(lambda: ("expired", "abandoned") in notified(current), PROMISED_S, "the others send the alerts")
    wait_until(lambda: ("critical", "only") in notified(current), PROMISED_S)
    assert notified([stale]) == []

    for node in current:  # The stale node cannot read the tokens of the new processes, so they never hear it.
        with site.network[nodes.index(node)]:
            node.restart()
    wait_until(lambda: all(states(node)[number] == "unreachable" for node in current))
    [leader] = wait_until(lambda: [node for node in current if node.call("INFO", "cluster")["leader"] == node.node])
    assert all(f"node {stale.node} recovered" not in node.cli("events").stdout for node in current)
    assert f"node {stale.node}" in leader.cli("alerts", check=False).stdout

    site.network.heal()
    wait_until(lambda: all(states(node) == ["live"] * 3 for node in nodes), PROMISED_S)
    wait_until(lambda: all(name_servers(node) == addresses for node in nodes))
    wait_until(lambda: f"node {stale.node}" not in leader.cli("alerts", check=False).stdout)
    site.wait_answer("job", ["192.0.2.2"])


def test_outage_of_etcd_blames_no_node_and_dead_nodes_are_unreachable(site):
    nodes = start_nodes(site, range(3))
    addresses = [host.address for host in site.network.hosts[:3]]
    nodes[0].call("REGISTER", "job", "192.0.2.2", 0, "TTL", 0)
    program = resolving_program(nodes[0])
    for member in site.etcd.members:
        member.pause()
    wait_until(lambda: all(states(node) == ["stale"] * 3 for node in nodes), 30)
    assert all(name_servers(node) == addresses for node in nodes)
    assert program.call("RESOLVE", "job") == program.call("RESOLVE", "job"), "no other node knows more"
    assert " is stale" not in nodes[0].cli("status").stdout

    for member in site.etcd.members:
        member.resume()
    wait_until(lambda: all(states(node) == ["live"] * 3 for node in nodes), 30)
    stays(lambda: all(name_servers(node) == addresses for node in nodes), 2)
    for node in nodes:
        assert "serves stale data" not in node.cli("events").stdout

    for n in (1, 2):
        site.etcd.members[n].kill()
        nodes[n].kill()
    wait_until(lambda: states(nodes[0]) == ["stale", "unreachable", "unreachable"], 30)


def test_node_leaves_an_etcd_member_that_passes_on_keepalives_but_lags(site):
    node = site.add_leader("a")
    address = re.search(r"endpoint=([\d.]+)", node.wait_log("event=etcd_endpoint_selected")[-1])[1]
    number = [host.address for host in site.network.hosts].index(address)
    other = (number + 1) % 3
    site.etcd.ctl("move-leader", f"{status_of_member(site, other)['header']['member_id']:x}")

    site.network.drop_large_packets(number)
    site.etcd.ctl_at(other, "put", "/ballast", "x" * 4000)
    node.wait_log("event=etcd_endpoint_failed")
    wait_until(lambda: node.cli("register", "web", "192.0.2.1", "0", check=False).returncode == 0)
    assert "event=stale" not in node.log()
