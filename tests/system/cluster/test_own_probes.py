"""A node that cannot rely on etcd or on an instance's owner probes the instance itself."""

import contextlib
import socket

import pytest

import hosts
from dns_client import DnsClient
from listing import pairs
from ports import free_ports
from waiting import wait_until

pytestmark = pytest.mark.seconds(180)

TIMING = "interval=200ms timeout=1s"


@pytest.fixture
def listen():
    """Starts TCP backends. The backlog holds all probes of a test."""
    with contextlib.ExitStack() as stack:
        yield lambda address, port=0: stack.enter_context(socket.create_server((address, port), backlog=4096))


@pytest.fixture
def failover(server):
    """Starts a second cluster, in which `web` is at 10.2.0.1. Returns the options that fail over to it."""
    dc2 = server()
    dc2.call("REGISTER", "web", "10.2.0.1", 80, "TTL", 0)
    return failover_to(dc2)


def failover_to(dc2):
    return {"dns.failover": "dc2.service.local", "forward dc2.service.local.upstreams": dc2.ready["dns"][0],
            "forward dc2.service.local.remote_domain": "service.local"}


def add_node_with_snapshot(c, state_dir):
    dns, registry = (f"127.0.0.1:{port}" for port in free_ports(2))
    node = c.add("late", dev=False, config="", dns=dns, registry=registry, http="127.0.0.1:0",
                 options={"server.state_dir": state_dir, "etcd.address": registry, "forward.upstreams": "127.0.0.1:9"})
    node.dns = DnsClient(dns)
    return node


def address_of(backend):
    return backend.getsockname()[0]


def addresses_of(backends):
    return [address_of(backend) for backend in backends]


def register(node, backend, *options):
    address, port = backend.getsockname()
    node.call("REGISTER", "web", address, port, "TTL", 0, "CHECK", f"tcp://:{port} {TIMING}", *options)


def test_the_last_node_filters_the_instances_of_dead_owners(cluster, listen):
    c = cluster(nodes=3)
    backends = [listen(f"127.0.0.{n}") for n in range(2, 8)]
    for n, backend in enumerate(backends):
        register(c[n % 3], backend)
    c.wait_answer("web", addresses_of(backends))
    c.etcd.members[0].kill()
    c[0].kill()
    c[1].kill()
    for backend in backends[:2]:
        backend.close()
    c.wait_answer("web", addresses_of(backends[2:]))


def test_a_node_that_starts_from_its_snapshot_probes(cluster, listen, tmp_path):
    c = cluster(nodes=1)
    node = add_node_with_snapshot(c, tmp_path)
    backends = [listen(f"127.0.0.{n}") for n in range(2, 5)]
    endpoints = [backend.getsockname() for backend in backends]
    for backend in backends:
        register(c[0], backend)
    c.wait_answer("web", addresses_of(backends))
    node.stop()
    c.etcd.members[0].kill()
    c[0].kill()
    backends[0].close()
    node.launch()
    node.wait_log("event=snapshot_loaded")
    c.wait_answer("web", addresses_of(backends[1:]))
    backends[1].close()
    live = addresses_of([listen(*endpoints[0]), backends[2]])
    c.wait_answer("web", live)
    c.etcd.members[0].start()
    c.etcd.wait_healthy()

    def is_stored():
        assert endpoints[1][0] not in node.query_records(node.name("all", "web"), "A")
        return "critical" in c.etcd.ctl("get", "--prefix", "/rollcall/instances/web/127-0-0-3")

    wait_until(is_stored)
    c.wait_answer("web", live)


def test_a_node_that_starts_from_its_snapshot_fails_over(cluster, server, listen, tmp_path):
    dc2 = server()
    for name in ("web", "remote"):
        dc2.call("REGISTER", name, "10.2.0.1", 80, "TTL", 0)
    c = cluster(nodes=0, options=failover_to(dc2))
    node = add_node_with_snapshot(c, tmp_path)
    backend = listen("127.0.0.2")
    register(node, backend)
    c.wait_answer("web", ["127.0.0.2"])
    node.stop()
    c.etcd.members[0].kill()
    backend.close()
    node.launch()
    node.wait_log("event=snapshot_loaded")
    for name in ("web", "remote"):
        c.wait_answer(name, ["10.2.0.1"])
        assert node.dns.rcode(node.name(name), "AAAA") == "NOERROR"
    assert node.dns.rcode(node.name("unknown")) == "SERVFAIL"


def test_a_cluster_without_etcd_fails_over(cluster, failover, listen):
    c = cluster(nodes=2, options=failover)
    backends = [listen(f"127.0.0.{n}") for n in (2, 3)]
    for node, backend in zip(c, backends):
        register(node, backend)
    c.wait_answer("web", addresses_of(backends))
    c.etcd.members[0].kill()
    first = backends[0].getsockname()
    for backend in backends:
        backend.close()
    c.wait_answer("web", ["10.2.0.1"])
    for node in c:
        listing = node.cli("ls", "web").stdout
        assert "connection refused" in listing and "critical" in listing
        assert not [line for line in listing.splitlines() if "127.0.0." in line and "passing" in line]
    listen(*first)
    c.wait_answer("web", [first[0]])


def test_queried_services_get_the_probe_budget_first(cluster, listen):
    """The instances of `idle` alone exceed the budget, and come first in the registry."""
    c = cluster(nodes=2, options={"etcd.stale_after": "0"})
    owner, survivor = c
    (closed_port,) = free_ports(1)
    for n in range(210):
        owner.call("REGISTER", "idle", "127.0.0.2", closed_port, "ID", f"i{n}", "TTL", 0, "CHECK", f"tcp:// {TIMING}")
    backends = [listen(f"127.0.0.{n}") for n in (2, 3)]
    for backend in backends:
        register(owner, backend)
    c.wait_answer("web", addresses_of(backends))
    c.etcd.members[0].kill()
    owner.kill()
    backends[0].close()
    c.wait_answer("web", addresses_of(backends[1:]), nodes=[survivor])


def test_a_region_that_is_cut_off_serves_its_own_backends(start_network, cluster, listen):
    """Host 0 is the region us and runs etcd. Host 1 is the region eu."""
    network = start_network(2)
    options = {"region us.subnets": f"{hosts.NETWORK}1/32", "region eu.subnets": f"{hosts.NETWORK}2/32",
               "registry.insecure": "yes"}
    c = cluster(nodes=0, hosts=[network[0]], options=options)
    backends = {}
    for region, host in (("us", network[0]), ("eu", network[1])):
        addresses = [f"{hosts.NETWORK}{100 + 10 * host.number + n}" for n in range(9)]
        for address in addresses:
            host.run("ip", "address", "add", f"{address}/24", "dev", "eth0")
        with host:
            node = c.add(region, registry=f"{host.address}:0", dns=f"{host.address}:0")
            backends[region] = [listen(address) for address in addresses]
            for backend in backends[region]:
                register(node, backend, "REGION", region)
    with network[1]:
        wait_until(lambda: [pairs(row)["state"] for row in c[1].call("LIST", "web")] == ["passing"] * 18)
        network.part(0, 1)
        for backend in backends["eu"][3:]:
            backend.close()
        live = set(addresses_of(backends["eu"][:3]))
        wait_until(lambda: {a for _ in range(50) for a in c[1].query_records(c[1].name("web"), "A")} == live)
    network.heal()
