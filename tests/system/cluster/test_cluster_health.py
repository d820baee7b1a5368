"""Health checks of real backends while a node cannot reach them or etcd accepts no writes."""

import contextlib
import json
import socket

import pytest

from http_client import http_request
from listing import pairs, transition
from resp_client import RespClient
from tools import Tool
from waiting import wait_until

pytestmark = pytest.mark.seconds(180)


@pytest.fixture
def listen():
    """Starts TCP backends. The backlog holds all probes of a test."""
    with contextlib.ExitStack() as stack:
        yield lambda address, port=0: stack.enter_context(socket.create_server((address, port), backlog=4096))


def register(node, backend, options=""):
    address, port = backend.getsockname()
    node.call("REGISTER", "web", address, port, "TTL", 0, "CHECK", f"tcp://:{port} interval=200ms timeout=1s {options}")
    return port


def owners(node):
    return [pairs(row).get("owner") for row in node.call("LIST", "web")]


FIREWALL_RULES = {"reject": "reject", "reset": "reject with tcp reset",
                  "admin-prohibited": "reject with icmpx type admin-prohibited"}


def reject(host, address, ports, rule):
    """Applies an nftables rule to the host's connections to these ports."""
    nft = Tool("nft")
    with host:
        nft.accepts("add table inet test; add chain inet test out { type filter hook output priority 0; }; "
                    f"add rule inet test out ip daddr {address} tcp dport {{ {', '.join(map(str, ports))} }} {rule}")


@pytest.mark.parametrize("fault", ["drop", "unreachable", "blackhole", "prohibit", *FIREWALL_RULES])
def test_a_peer_takes_over_what_a_node_cannot_reach(start_network, cluster, listen, fault):
    network = start_network(3)
    c = cluster(nodes=0, hosts=[network[0]])
    for name, host in (("a", network[1]), ("b", network[0])):
        with host:
            c.add(name, registry=f"{host.address}:0", dns=f"{host.address}:0", options={"registry.insecure": "yes"})
    a, b = c
    target = network[2].address
    with network[2]:
        backends = [listen(target) for _ in range(6)]
    for backend in backends[1:]:
        register(a, backend, "fall=1 remove=1s")
    wait_until(lambda: len(b.query_records(b.name("all", "web"), "SRV")) == 5)
    a.wait_log("event=node_joined node=b")
    if fault == "drop":
        network.part(1, 2)
    elif fault in FIREWALL_RULES:
        reject(network[1], target, [backend.getsockname()[1] for backend in backends], FIREWALL_RULES[fault])
    else:
        network[1].run("ip", "route", "add", fault, target)
    register(a, backends[0], "remove=1s")
    wait_until(lambda: owners(a) == ["b"] * 6 and len(a.query_records(a.name("all", "web"), "SRV")) == 6)
    wait_until(lambda: "node a cannot reach web/" in str(a.call("EVENTS")))
    if fault == "drop":
        network.cut(2)
        wait_until(lambda: not owners(a), what="remove= applies once both nodes fail to reach the instances")


@pytest.mark.parametrize("text", ["db is down", "127.0.0.2:5432 - no response"])
def test_the_words_of_a_script_do_not_decide_while_etcd_is_down(cluster, tmp_path, text):
    script, broken = tmp_path / "probe", tmp_path / "broken"
    script.write_text(f"#!/bin/sh\ntest -e {broken} || exit 0\necho '{text}'\nexit 2\n")
    script.chmod(0o755)
    c = cluster(nodes=0)
    a, _ = (c.add(name, config=f"[script probe]\ncommand = {script}\n") for name in "ab")
    a.call("REGISTER", "db", "127.0.0.2", 5432, "TTL", 0, "CHECK", "script:probe interval=200ms")
    c.wait_answer("db", ["127.0.0.2"])
    c.etcd.members[0].kill()
    broken.touch()
    c.wait_answer("db", [])


def fill(etcd):
    with pytest.raises(AssertionError, match="space exceeded"):
        for _ in range(100):
            etcd.ctl("put", "/other", "x" * 100000)


def free_space(etcd):
    etcd.ctl("compact", "--physical", str(etcd.revision()))
    etcd.ctl("defrag")
    etcd.ctl("alarm", "disarm")


def consul_passing(node, index=0):
    _, headers, body = http_request(node, "GET", f"/v1/health/service/web?passing&index={index}")
    return int(headers["x-consul-index"]), sorted(entry["Service"]["Address"] for entry in json.loads(body))


@pytest.mark.parametrize("fault", ["down", "quota", pytest.param("no quorum", marks=pytest.mark.soak)])
def test_results_apply_while_etcd_accepts_no_writes(cluster, listen, fault):
    c = cluster(nodes=0, members=2 if fault == "no quorum" else 1, args=["--quota-backend-bytes", "600000"])
    a, b = (c.add(name, http="127.0.0.1:0") for name in "ab")
    x, y = "127.0.0.2", "127.0.0.3"
    first, second = listen(x), listen(y)
    port, _ = register(a, first), register(b, second)
    c.wait_answer("web", [x, y])
    index, _ = consul_passing(b)
    with RespClient((b.registry_host, b.registry_port)) as watcher:
        watcher.call("WATCH")
        while watcher.read()[0] != "live":
            pass
        fill(c.etcd) if fault == "quota" else c.etcd.members[0].kill()
        first.close()
        new_index, passing = consul_passing(b, index)
        assert new_index > index and passing == [y]
        assert transition(watcher.read())[5:7] == ["passing", "critical"]
    c.wait_answer("web", [y])
    if fault == "quota":
        wait_until(lambda: http_request(a, "GET", "/readyz")[0] == http_request(b, "GET", "/readyz")[0] == 503)
    second.close()
    c.wait_answer("web", [])
    listen(x, port)
    c.wait_answer("web", [x])
    free_space(c.etcd) if fault == "quota" else c.etcd.members[0].start()
    c.etcd.wait_healthy()
    wait_until(lambda: "critical" in c.etcd.ctl("get", "--prefix", "/rollcall/instances/web/127-0-0-3"))
    wait_until(lambda: http_request(b, "GET", "/readyz")[0] == 200)
    c.wait_answer("web", [x])
