"""One node loses etcd while its peers keep it."""

import json
import re
import signal

import pytest
import redis
from dns.rcode import NXDOMAIN

from dns_client import DnsClient
from ports import free_ports
from tcp_proxy import TcpProxy
from waiting import wait_until

pytestmark = pytest.mark.seconds(180)

SHORT = {"etcd.session": "2s", "etcd.max_staleness": "1s"}


@pytest.fixture
def outage(cluster):
    """Returns the cluster, a node that has lost etcd and its session, and the proxy that blocks it."""
    c = cluster(nodes=2)
    host, port = c.etcd.endpoints.split(":")
    with TcpProxy((host, int(port))) as proxy:
        lone = c.add("lone", options={**SHORT, "etcd.endpoints": proxy.address})
        write(c[0], "REGISTER", "web", "10.0.0.1", 80, "ID", "old", "TTL", 0)
        write(c[0], "REGISTER", "db", "10.0.1.1", 5432, "TTL", 0)
        c.wait_answer("db", ["10.0.1.1"])
        proxy.block()
        wait_until(lambda: "/rollcall/nodes/lone" not in c.etcd.keys(), what="the session expires")
        yield c, lone, proxy


def write(node, *words):
    """Sends a write until it is acknowledged, because a node on a slow machine can pause."""
    def is_acknowledged():
        try:
            node.call(*words)
        except redis.ResponseError as error:
            assert "UNAVAILABLE" in str(error)
            return False
        return True

    wait_until(is_acknowledged)


def feeder_of(node):
    return node.call("INFO", "cluster")["relay"]


def explanation(node, name):
    return node.cli("explain", name, check=False).stdout.replace("\n", " ")


def test_node_without_etcd_follows_a_deployment(outage):
    c, lone, proxy = outage
    write(c[0], "REGISTER", "web", "10.0.0.2", 80, "ID", "new", "TTL", 0, "TAG", "blue")
    write(c[0], "DEREGISTER", "web", "old")
    write(c[1], "REGISTER", "api", "10.0.2.1", 80, "ID", "a", "TTL", 0)
    c.wait_answer("api", ["10.0.2.1"])
    for name in ("web", "blue.web", "new.web"):
        assert lone.query_records(lone.name(name), "A") == ["10.0.0.2"]
    assert lone.query(lone.name("old.web"), "A").rcode() == NXDOMAIN
    assert lone.query_records(lone.name("db"), "A") == ["10.0.1.1"]

    write(c[0], "OVERRIDE", "web", "new", "WEIGHT", 7)
    wait_until(lambda: lone.query_records(lone.name("web"), "SRV")[0].split()[1] == "7")
    write(c[0], "DRAIN", "api", "a")
    c.wait_answer("api", [])
    write(c[0], "REGISTER", "job", "10.0.3.1", 80, "ID", "j", "TTL", 0, "CHECK", "ttl 1h")
    for status, addresses in (("passing", ["10.0.3.1"]), ("critical", [])):
        write(c[0], "REPORT", "job", "j", status)
        c.wait_answer("job", addresses)

    with pytest.raises(redis.ResponseError, match="UNAVAILABLE"):
        lone.call("REGISTER", "web", "10.0.0.3", 80)
    wait_until(lambda: "receives changes through the node n" in explanation(lone, "web"))
    wait_until(lambda: "receives changes through the node n" in lone.cli("status", "all", check=False).stdout)

    proxy.unblock()
    write(lone, "REGISTER", "web", "10.0.0.3", 80, "TTL", 0)
    c.wait_answer("web", ["10.0.0.2", "10.0.0.3"])
    wait_until(lambda: not feeder_of(lone))


def test_node_catches_up_after_a_compaction_and_outlives_its_feeders(outage):
    c, lone, _ = outage
    lone.signal(signal.SIGSTOP)
    for n in range(40):  # Several pages, each of several messages.
        meta = [word for k in range(20) for word in ("META", f"k{k}", "x" * 500)]
        write(c[0], "REGISTER", "big", f"10.0.4.{n}", 80, "TTL", 0, *meta)
    write(c[0], "DEREGISTER", "web", "old")
    write(c[0], "REGISTER", "web", "10.0.0.2", 80, "TTL", 0)
    c.etcd.ctl("compact", str(c.etcd.revision()))
    lone.signal(signal.SIGCONT)
    c.wait_answer("web", ["10.0.0.2"])
    assert len(json.loads(lone.cli("ls", "--json", "big").stdout)) == 40

    name = wait_until(lambda: feeder_of(lone))
    feeder, other = sorted(c.nodes[:2], key=lambda node: node.node != name)
    feeder.kill()
    write(other, "REGISTER", "api", "10.0.2.1", 80, "TTL", 0)
    c.wait_answer("api", ["10.0.2.1"])

    other.kill()
    wait_until(lambda: "has found no peer" in explanation(lone, "web"))
    assert lone.query_records(lone.name("web"), "A") == ["10.0.0.2"]


def token_of(c, name):
    return re.search(r"token (\w+)", c.etcd.ctl("get", f"/rollcall/holders/{name}"))[1]


def test_node_follows_a_rolling_restart_of_its_peers(outage):
    c, lone, _ = outage
    old_token = token_of(c, "n0")
    c.etcd.ctl("put", "/rollcall/holders/removed", "address 127.0.0.1:9\ntoken secret\nincarnation 1\n")
    for n, peer in enumerate(c.nodes[:2]):
        peer.stop()
        peer.restart()
        write(peer, "REGISTER", f"api{n}", "10.0.2.1", 80, "TTL", 0)
        c.wait_answer(f"api{n}", ["10.0.2.1"])
    write(c[0], "DRAIN", "web", "old")
    c.wait_answer("web", [])

    assert "removed" not in c[0].cli("status", "all", check=False).stdout
    for name, token in (("removed", "secret"), ("lone", token_of(c, "lone")), ("lone", old_token)):
        with pytest.raises(redis.RedisError, match="invalid node authentication token"):
            c[0].call("NODE", 1, name, token)


@pytest.mark.parametrize("ending", ["stop", "kill"])
def test_restarted_node_follows_a_deployment(cluster, tmp_path, ending):
    c = cluster(nodes=1)
    host, port = c.etcd.endpoints.split(":")
    dns, registry = (f"127.0.0.1:{port}" for port in free_ports(2))
    with TcpProxy((host, int(port))) as proxy:
        lone = c.add("lone", dev=False, config="", dns=dns, registry=registry, http="127.0.0.1:0",
                     options={**SHORT, "etcd.endpoints": proxy.address, "etcd.address": registry,
                              "server.state_dir": tmp_path, "forward.upstreams": "127.0.0.1:9"})
        lone.dns = DnsClient(dns)
        write(lone, "REGISTER", "web", "10.0.0.1", 80, "ID", "old", "TTL", 0)
        c[0].kill()
        c[0].restart()  # The snapshot must have the token of the new process.
        token = token_of(c, "n0").encode()
        wait_until(lambda: any(token in path.read_bytes() for path in tmp_path.glob("snapshot-lone-*.db")))
        getattr(lone, ending)()
        proxy.block()
        write(c[0], "REGISTER", "web", "10.0.0.2", 80, "ID", "new", "TTL", 0)
        write(c[0], "DEREGISTER", "web", "old")
        lone.expected_status = 0
        lone.launch()
        lone.wait_log("event=snapshot_loaded")
        c.wait_answer("web", ["10.0.0.2"])
        write(c[0], "REGISTER", "api", "10.0.2.1", 80, "TTL", 0)
        c.wait_answer("api", ["10.0.2.1"])

        proxy.unblock()
        write(lone, "REGISTER", "web", "10.0.0.3", 80, "TTL", 0)
        c.wait_answer("web", ["10.0.0.2", "10.0.0.3"])
        wait_until(lambda: not feeder_of(lone))
        lone.stop()
