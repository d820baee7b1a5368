"""Saturates what writers store. The anonymous rights serve as a writer with small quotas."""

import socket

from access_fixture import connect, secret
from listing import pairs
from quota_fixture import LARGE, dotted_tags, until_refused
from resp_client import Error, encode
from saturation import saturates
from waiting import wait_until

SMALL_STORAGE = {"access.anonymous": "write=greedy* storage_quota=2m"}
LOW_RATE = {"access.anonymous": "write=greedy* rate_quota=2k"}


def register_large(c, port):
    return c.call("REGISTER", "greedy", "10.0.0.1", port, "ID", "a", *LARGE)


@saturates("Instances with their metadata and checks", options=SMALL_STORAGE)
def fill_instances(s):
    with connect(s, "none") as c:
        _, error = until_refused(lambda i: c.call("REGISTER", "greedy", "10.0.0.1", i + 1, *LARGE), 20)
        assert "storage quota" in error
        yield


@saturates("DNS names of services, tags and ports", options=SMALL_STORAGE)
def fill_names(s):
    with connect(s, "none") as c:
        _, error = until_refused(lambda i: c.call("REGISTER", "greedy", "10.0.0.1", i + 1, *dotted_tags(i)), 4)
    assert "storage quota" in error
    yield


@saturates("IDs blocked by `HOLD`", options={"access.anonymous": "write=greedy* storage_quota=16k"})
def fill_blocked_ids(s):
    def block(i):
        reply = c.call("REGISTER", "greedy", "10.0.0.1", 80, "ID", f"i{i}")
        c.call("DEREGISTER", "greedy", f"i{i}", "HOLD", "1h")
        return reply

    with connect(s, "none") as c:
        assert "storage quota" in until_refused(block, 40)[1]
    yield


@saturates("Services", "Instances of a service", options={"registry.max_services": 10, "registry.max_instances": 10})
def fill_services(s):
    with connect(s, "greedy") as c:
        assert "max_services" in until_refused(lambda i: c.call("REGISTER", f"greedy{i}", "10.0.0.1", 80), 10)[1]
        assert "10 instances" in until_refused(lambda i: c.call("REGISTER", "greedy0", "10.0.0.2", i + 1), 10)[1]
    yield


@saturates("Overrides")
def fill_overrides(s):
    def override_100(batch):
        ids = [f"i{batch}-{k}" for k in range(100)]
        for name in ids:
            c.send("REGISTER", "greedy", "10.0.0.1", 80, "ID", name)
        for _ in ids:
            c.read()
        for name in ids:
            c.send("OVERRIDE", "greedy", name, "WEIGHT", 2)
        return [c.read() for _ in ids][-1]

    with connect(s, "greedy") as c:
        assert "share of the overrides" in until_refused(override_100, 60)[1]
    yield
    with connect(s, "bystander") as c:
        c.call("REGISTER", "web", "10.0.0.1", 80, "ID", "b")
        assert not isinstance(c.call("OVERRIDE", "web", "b", "WEIGHT", 2), Error)


@saturates("Writes to the store", "Registrations that wait for an instance", options=LOW_RATE)
def fill_write_rate(s):
    with connect(s, "none") as c:
        for port in range(1, 31):
            c.send("REGISTER", "greedy", "10.0.0.1", port, "ID", "a", *LARGE)
        assert any("write rate quota" in str(reply) for reply in [c.read() for _ in range(30)])
        yield
        assert c.call("DRAIN", "greedy", "a") > 0
        assert c.call("DEREGISTER", "greedy", "a") == 1


@saturates("etcd's history", options={**LOW_RATE, "etcd.quota": "4m"}, in_cluster=True)
def fill_etcd_history(s):
    def is_compacted():
        try:
            s.etcd.ctl("get", "x", f"--rev={first}")
        except AssertionError as e:
            return "compacted" in str(e)
        return False

    first = s.etcd.revision()
    with connect(s, "none") as c:
        assert "write rate quota" in until_refused(lambda i: register_large(c, i + 1), 30)[1]
        assert "write rate quota" in until_refused(lambda i: c.call("DRAIN", "greedy", "a", *["OFF"][:i % 2]), 30)[1]
    wait_until(is_compacted, what="the leader has compacted etcd")
    yield


@saturates("Addresses that have used a token")
def fill_token_usage(s):
    def addresses(name):
        with connect(s, "admin") as c:
            tokens = {t["name"]: t for t in map(pairs, c.call("TOKEN", "LIST", "USAGE"))}
        return [pairs(client)["address"] for client in tokens[name]["clients"]]

    connect(s, "reader").close()
    sources = [f"127.1.{i // 250}.{i % 250 + 1}" for i in range(8192 + 2)]
    for source in sources:
        with socket.create_connection((s.registry_host, s.registry_port), source_address=(source, 0)) as c:
            c.sendall(encode("AUTH", secret("greedy")))
            assert c.recv(99) == b"+OK\r\n"
    assert addresses("greedy") == sources[2:] and addresses("reader") == ["127.0.0.1"]
    yield
