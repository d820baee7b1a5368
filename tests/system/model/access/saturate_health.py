"""Saturators for the resources of health checks and alerts; see saturation.py."""

import contextlib
import os
import socket

from access_fixture import connect
from http_target import HttpTarget
from resp_client import Error, encode
from saturation import saturates
from upstream import ADDRESS, found
from waiting import wait_until

LOOPBACK = "127.0.0.1"
NO_RAISING = ("setpriv", "--bounding-set=-sys_resource") if os.geteuid() == 0 else ()
SCRIPTS = """
[script hang]
command = /bin/sleep 600
timeout = 10m
[script pass]
command = /bin/true
"""


def info(s, name):
    with connect(s, "admin") as c:
        fields = dict(line.split(":", 1) for line in c.call("INFO").splitlines() if ":" in line)
    return int(fields[name])


def send_all(s, commands):
    """Pipelines the commands with the token "greedy", and returns the error replies."""
    errors = []
    with connect(s, "greedy") as c:
        for start in range(0, len(commands), 200):
            batch = commands[start:start + 200]
            c.send_raw(b"".join(encode(*words) for words in batch))
            errors += [reply for reply in (c.read() for _ in batch) if isinstance(reply, Error)]
    return errors


def registration(service, instance_id, port, checks, address=LOOPBACK):
    words = ["REGISTER", service, address, port, "ID", instance_id]
    for check in checks:
        words += ["CHECK", check]
    return words


@contextlib.contextmanager
def silent_port():
    """Yields a port that accepts connections and never responds."""
    with socket.create_server((LOOPBACK, 0), backlog=4096) as listener:
        yield listener.getsockname()[1]


@contextlib.contextmanager
def refusing_port():
    with socket.socket() as bound:
        bound.bind((LOOPBACK, 0))
        yield bound.getsockname()[1]


@saturates("Probe slots", "Script processes", options={"health.max_probes": 16}, config=SCRIPTS)
def fill_probe_slots(s):
    with silent_port() as port:
        checks = ["http:// timeout=10m", "script:hang"]
        assert not send_all(s, [registration(f"greedy{n}", "a", port, checks) for n in range(20)])
        wait_until(lambda: info(s, "probes_waiting") == 32, what="the token has all of its 8 slots")
        yield
        with connect(s, "bystander") as c:
            assert c.call(*registration("web", "b", 80, ["script:pass"]))[0] == "b"
        wait_until(lambda: s.query_records(s.name("web"), "A") == [LOOPBACK], what="another script has passed")


@saturates("First and early probes", "Probe budget")
def fill_probe_schedule(s):
    with refusing_port() as port:
        versions = [[f"http:///{version}/{n}" for n in range(64)] for version in range(2)]
        assert not send_all(s, [registration("greedy", "a", port, versions[n % 2]) for n in range(100)])
        assert not send_all(s, [registration(f"greedy{n}", "a", port, versions[0]) for n in range(100)])
        assert info(s, "check_interval_ms") > 6000
        yield


@saturates("SYNs to unwatched addresses")
def fill_syn_schedule(s):
    with refusing_port() as port, socket.create_server((LOOPBACK, 0)) as own:
        addresses = [f"127.1.{n // 250}.{n % 250 + 1}" for n in range(6000)]  # 12 s at the limit
        assert not send_all(s, [("REGISTER", f"greedy{n // 500}", at, port) for n, at in enumerate(addresses)])
        with connect(s, "bystander") as c:
            assert c.call("REGISTER", "web", *own.getsockname(), "ID", "b")[0] == "b"
            wait_until(lambda: "tried" in c.call("LIST", "web")[0], what="another token's port has been tried")
            assert c.call("DEREGISTER", "web", "b") == 1
        yield


@saturates("Probe connections", through=(*NO_RAISING, "prlimit", "--nofile=512"), options={"server.workers": 1})
def fill_probe_connections(s):
    n_instances = info(s, "probe_connections_max") + 10
    with HttpTarget("0.0.0.0") as many, HttpTarget() as own:  # Checks of one address would share a connection.
        commands = [registration("greedy", f"i{n}", many.port, ["http://"], f"127.0.1.{n}") for n in range(n_instances)]
        assert not send_all(s, commands)
        wait_until(lambda: many.connections >= n_instances, what="the token has asked for all connections")
        with connect(s, "bystander") as c:
            assert c.call(*registration("web", "b", own.port, ["http://"]))[0] == "b"
            wait_until(lambda: len(own.paths) > own.connections, what="another token has kept a connection")
            assert c.call("DEREGISTER", "web", "b") == 1
        yield


@saturates("Lookups of check targets", through=("env", "HOSTALIASES=aliases"))
def fill_check_target_lookups(s):
    """For a name without a dot, glibc opens the file HOSTALIASES. With a FIFO, that blocks like a dead name server."""
    os.mkfifo(s.path("aliases"))
    checks = [f"http://slow{n}/ interval=100ms timeout=50ms" for n in range(60)]
    assert not send_all(s, [registration("greedy", "a", 80, checks)])
    s.wait_log("too many host name lookups are stalled")
    yield
    with HttpTarget() as target, connect(s, "bystander") as c:
        assert c.call(*registration("web", "b", target.port, ["http://localhost/"]))[0] == "b"
        wait_until(lambda: s.query_records(s.name("web"), "A") == [LOOPBACK], what="another check has resolved a name")


def ignore_slow_zone(query):
    if "slow" in str(query.question[0].name):
        return None
    return found(query)


@saturates("Lookups of instance addresses", upstream=ignore_slow_zone)
def fill_host_name_lookups(s):
    names = [f"h{n}.slow.example" for n in range(3000)] + ["db.example.org"]
    assert not send_all(s, [registration("greedy", f"i{n}", 80, [], name) for n, name in enumerate(names)])
    assert s.query_records(s.name("greedy"), "A") == []
    yield
    with connect(s, "bystander") as c:
        assert c.call(*registration("web", "b", 80, [], "db.example.org"))[0] == "b"
    wait_until(lambda: s.query_records(s.name("web"), "A") == [ADDRESS], what="the shared name is resolved")


@saturates("Active alerts", "Notifications", "Saved alert state")
def fill_alerts(s):
    """An instance with 60 KB of metadata takes 15 slots, and so does the alert of its service."""
    metadata = [word for n in range(14) for word in ("META", f"k{n}", "x" * 4096)]
    commands = []
    for n in range(340):
        commands += [registration(f"greedy{n}", "a", 80, ["ttl 1h"]) + metadata,
                     ["REPORT", f"greedy{n}", "a", "passing"], ["REPORT", f"greedy{n}", "a", "critical"]]
    assert not send_all(s, commands)
    wait_until(lambda: info(s, "alerts_active") < 680, what="the alert table is full")
    yield
    assert not send_all(s, [["REPORT", "greedy0", "a", status] for status in ("passing", "critical") * 100])
    with connect(s, "admin") as c:
        assert "service_down" in str(c.call("EVENTS", "web"))


@saturates("Silences")
def fill_silences(s):
    errors = send_all(s, [["SILENCE", f"greedy{n}", "1h"] for n in range(1000)])
    assert len(errors) == 500
    assert "token greedy has used its share" in errors[0]
    yield
    with connect(s, "bystander") as c:
        assert c.call("SILENCE", "web", "1h") == "OK"


@saturates("Export queue", options={"etcd.export": "skydns:/skydns"}, in_cluster=True)
def fill_export_queue(s):
    """JSON needs six bytes for each of these characters, so 100 values exceed the request size of etcd."""
    text = ["META", "text", "\x01" * 4096]
    assert not send_all(s, [registration("greedy", f"i{n}", 80, []) + text for n in range(150)])
    yield
    with connect(s, "bystander") as c:
        assert c.call(*registration("web", "b", 80, []))[0] == "b"
    wait_until(lambda: any("web/rollcall-b" in str(key) for key in s.etcd.keys("/skydns")), what="the key is exported")


def resolve_backend(query):
    if "backend" in str(query.question[0].name):
        return found(query, LOOPBACK)
    return found(query)


@saturates("Confirmations", "Probes for other nodes", "Stand-in probes", options={"etcd.session": "60s"},
           in_cluster=True, upstream=resolve_backend)
def fill_confirmations(s):
    """The checks need more than the stand-ins' 1,000 probes a second, and fail together. The instances have a host
    name, because no other node would probe a loopback address."""
    peer = s.add_node("n1")
    s.add_node("n2")  # A node stands in only if another agrees that the owner is gone.
    with refusing_port() as port:
        checks = [f"http:///{n} interval=1s fall=1" for n in range(60)]
        assert not send_all(peer, [registration("greedy", f"i{n}", port, checks, "backend.test") for n in range(20)])
        wait_until(lambda: info(peer, "cluster_confirmations") >= 600, what="more than a share has been confirmed")
        peer.kill()
        wait_until(lambda: info(s, "checks_probed") > 0, what="the remaining node stands in")
        yield
