"""Checks with default timing against real processes. tests/sim/test_failover.c tests the timing rules themselves."""

import re
import select
import signal
import socket
import time

import pytest

from backend import Backend
from certificates import Authority
from http_target import HttpTarget
from listing import check, state
from waiting import lasts, sometimes, wait_until

SOONER_THAN_THE_INTERVAL_S = 1.0
UNTRIED = ("META", "rollcall-port-check", "no")  # No program listens on the port, so a SYN would fail the instance.


def register(s, port, spec):
    """Registers the instance "a". A second one, which is never probed, lets the service spare it."""
    s.call("REGISTER", "web", "127.0.0.2", port, "ID", "spare", "TTL", "1h", *UNTRIED)
    s.call("REGISTER", "web", "127.0.0.1", port, "ID", "a", "TTL", "1h", "CHECK", spec)
    wait_until(lambda: is_served(s))


def is_served(s):
    return "127.0.0.1" in s.query_records("all.web.service.local")


def health(s):
    return {key: int(value) for key, value in s.call("INFO", "health").items()}


def wait_for_a_probe(s):
    before = health(s)["probes_started"]
    wait_until(lambda: health(s)["probes_started"] > before and health(s)["probes_running"] == 0)


@pytest.mark.parametrize("scheme", ["http", "https", "grpc", "grpcs"])
def test_crash_is_noticed_before_the_next_regular_probe(server, tmp_path, scheme):
    authority = Authority(tmp_path, "ca")
    certificate = authority.issue(tmp_path / "backend") if scheme.endswith("s") else ()
    s = server(options={"health.ca_file": authority.pem})
    with Backend(scheme.rstrip("s"), certificate) as backend:
        register(s, backend.port, f"{scheme}://")

        def crash_and_restart():
            wait_for_a_probe(s)
            backend.stop()
            is_quick = not lasts(lambda: is_served(s), SOONER_THAN_THE_INTERVAL_S)
            wait_until(lambda: not is_served(s))
            assert check(s, "web", "a") == ("critical", "connection refused")
            backend.start()
            wait_until(lambda: is_served(s))
            return is_quick

        sometimes(crash_and_restart)


@pytest.mark.parametrize("scheme", ["http", "grpc"])
def test_pause_is_tolerated_and_hang_is_not(server, scheme):
    s = server()
    with Backend(scheme) as backend:
        register(s, backend.port, f"{scheme}://")

        def hang_and_resume():
            backend.signal(signal.SIGSTOP)
            is_timely = lasts(lambda: is_served(s), 3.5) and not lasts(lambda: is_served(s), 5)
            backend.signal(signal.SIGCONT)
            wait_until(lambda: check(s, "web", "a")[1] != "timeout after 2s" and is_served(s))
            return is_timely

        sometimes(hang_and_resume)


def test_last_instance_stays_in_dns(server):
    s = server()
    with Backend("http") as backend:
        register(s, backend.port, "http://")
        s.call("DEREGISTER", "web", "spare")
    began = time.monotonic()
    wait_until(lambda: check(s, "web", "a")[1] == "connection refused")
    for _ in range(3):
        wait_for_a_probe(s)
    wait_until(lambda: state(s, "web", "a") == "critical")
    outputs = [s.cli(command, "web", check=False).stdout for command in ("explain", "ls")] + [s.doctor("web")]
    of_instance, of_host = s.cli("explain", "web", "a").stdout, s.cli("ls", "--host", "127.0.0.1").stdout
    if time.monotonic() - began < 25:
        for name, text in ("this name", outputs[0]), ("web", of_instance):
            limit = re.search(f"It stays in {name} because there is no better instance, until one appears, "
                              r"or for about (\d+)s more if it keeps failing\.", text)
            assert 27 - (time.monotonic() - began) - 1 <= int(limit[1]) <= 27
        assert "a is served for lack of better instances, although its port has refused connections." in outputs[1]
        assert "refused" in of_host
        assert is_served(s) and not s.call("EVENTS", "web")
        assert "as a last resort" in outputs[0] and "its port has refused connections" in outputs[0]
        assert "critical, served as last resort" in outputs[1] and "passing" not in outputs[1]
        assert "web serves only critical instances" in outputs[2]
    s.call("REGISTER", "web", "127.0.0.2", 80, "ID", "spare", *UNTRIED)
    assert not is_served(s) and "It stays" not in s.cli("explain", "web").stdout + s.cli("explain", "web", "a").stdout
    listing = s.cli("ls", "web").stdout
    if time.monotonic() - began < 25:
        assert "\na is not served: its port has refused connections.\n" in listing and "last_resort" not in listing


def test_server_that_has_closed_its_listener_leaves_dns(server):
    """Node.js 18 does this after server.close(): the open connection still gets status 200."""
    s = server()
    with HttpTarget() as target:
        register(s, target.port, "http://")
        wait_until(lambda: target.counts[200] >= 5)
        assert target.connections < target.counts[200] - 1
        target.close_listener()
        before = target.counts[200]
        wait_until(lambda: not is_served(s))
        assert target.counts[200] - before <= 4
        wait_until(lambda: not target.sockets, what="the server has closed its connection")


@pytest.mark.parametrize("spec, defers_accept", [("tcp://", 0), ("tcp://", 1), ("tcp://localhost", 0)])
def test_program_does_not_see_a_tcp_check(server, spec, defers_accept):
    s = server()
    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_DEFER_ACCEPT, defers_accept)
        register(s, listener.getsockname()[1], spec)

        def probe_is_unseen():
            if not select.select([listener], [], [], 0.3)[0]:
                return True
            listener.accept()[0].close()  # A stall of the server lets the handshake complete.
            wait_for_a_probe(s)
            return False

        sometimes(probe_is_unseen, attempts=3)
    wait_until(lambda: not is_served(s))


def test_idle_connection_does_not_delay_a_graceful_grpc_stop(server):
    grpc_health = pytest.importorskip("grpc_health", reason="apt-get install python3-grpcio")
    s = server()
    with grpc_health.HealthTarget() as target:
        register(s, target.port, "grpc://")
        wait_for_a_probe(s)
        assert len(target.peers) == 1, "the second probe used a new connection"
        assert target.server.stop(grace=3600).wait(20)
    wait_until(lambda: not is_served(s))


def test_status_shows_the_interval_in_effect(server):
    s = server()
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        assert health(s)["check_interval_ms"] == 1500
        for n in range(250):
            checks = [word for k in range(8) for word in ("CHECK", f"http:///{k}")]
            s.call("REGISTER", "web", "127.0.0.1", unused.getsockname()[1], "ID", f"i{n}", *checks)
        lines = s.cli("status", "health").stdout.splitlines()
        assert ["check_interval_ms", "2000"] in [line.split() for line in lines]
