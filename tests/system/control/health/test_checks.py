"""Network and TTL health checks, and their effect on DNS responses."""

import socket
import subprocess

import pytest

from http_target import HttpTarget
from listing import check, instance, state
from ports import free_port
from waiting import TIMEOUT_S, stays, wait_until

WEB = "web.service.local"


@pytest.fixture
def target():
    with HttpTarget() as t:
        yield t


def with_timeout(check):
    """Adds a generous timeout, because the target shares this process with the test."""
    return check if check.startswith("ttl") or "timeout=" in check else f"{check} timeout=20s"


def register(s, port, *checks, id="a", address="127.0.0.1", more=()):
    words = [w for c in checks for w in ("CHECK", with_timeout(c))]
    return s.call("REGISTER", "web", address, port, "ID", id, "TTL", "0", *words, *more)


def wait_state(s, wanted, id="a", deadline=TIMEOUT_S):
    wait_until(lambda: state(s, "web", id) == wanted, deadline, f"{id} is {wanted}")


def test_first_success_serves_at_once(server, target):
    s = server()
    register(s, target.port, "http:///healthz interval=1h rise=5")
    wait_state(s, "passing")
    assert s.query_records(WEB) == ["127.0.0.1"]
    assert target.paths == ["/healthz"]


def test_not_served_before_the_first_result(server, target):
    s = server()
    target.delay_s = 20
    register(s, target.port, "http:/// interval=1h")
    wait_until(lambda: target.running == 1, what="the probe is in flight")
    assert state(s, "web", "a") == "starting"
    answer = s.query(WEB, use_edns=0)
    assert not answer.answer
    assert [o.code for o in answer.options if o.otype == 15] == [14]  # EDE Not Ready
    target.delay.set()
    wait_state(s, "passing")


def test_killed_target_leaves_dns_and_comes_back(server, target):
    s = server()
    register(s, target.port, "http:/// interval=100ms rise=2 fall=3")
    wait_until(lambda: s.query_records(WEB) == ["127.0.0.1"])
    target.stop()
    wait_until(lambda: s.query_records(WEB) == [], what="the instance leaves DNS")
    assert check(s, "web", "a") == ("critical", "connection refused")
    target.start()
    wait_until(lambda: s.query_records(WEB) == ["127.0.0.1"], what="the instance returns to DNS")


def test_fall_failures_and_rise_successes_in_a_row(server, target):
    s = server()
    register(s, target.port, "http:/// interval=150ms rise=4 fall=3")
    wait_state(s, "passing")
    target.counts.clear()
    target.status = 503
    wait_until(lambda: target.counts.get(503, 0) >= 2)
    assert state(s, "web", "a") == "passing" or target.counts[503] > 2
    wait_state(s, "critical")
    assert target.counts[503] >= 3
    assert check(s, "web", "a") == ("critical", "HTTP 503, expected 2xx: ok")
    target.counts.clear()
    target.status = 200
    wait_state(s, "passing")
    assert target.counts[200] >= 4


def test_intermittent_failures_do_not_change_the_state(server, target):
    s = server()
    register(s, target.port, "http:/// interval=100ms fall=20")
    wait_state(s, "passing")
    revision = instance(s, "web", "a")["revision"]
    for _ in range(3):
        target.counts.clear()
        target.status = 500
        wait_until(lambda: target.counts.get(500, 0) >= 1)
        target.status = 200
        wait_until(lambda: target.counts.get(200, 0) >= 1)
    assert instance(s, "web", "a")["revision"] == revision


def test_expect_sets_the_passing_status(server, target):
    s = server()
    target.status = 401
    register(s, target.port, "http:///private interval=1h expect=401")
    wait_state(s, "passing")
    assert check(s, "web", "a") == ("passing", "HTTP 401")


def test_timeout_is_critical(server, target):
    s = server()
    target.delay_s = 60
    register(s, target.port, "http:/// interval=10s timeout=200ms")
    wait_state(s, "critical")
    assert check(s, "web", "a") == ("critical", "timeout after 200ms")
    target.delay.set()


def test_fixed_timing_holds_no_connection(server, target):
    s = server()
    register(s, target.port, "http:/// interval=100ms")
    wait_until(lambda: target.counts.get(200, 0) >= 10)
    assert target.connections >= 10
    wait_until(lambda: not target.sockets)


def test_probe_of_another_port_and_host(server, target):
    s = server()
    register(s, 9, f"http://127.0.0.1:{target.port}/ interval=1h", address="192.0.2.1")
    wait_state(s, "passing")
    assert s.query_records(WEB) == ["192.0.2.1"]


def test_host_name_is_resolved(server, target):
    s = server()
    register(s, 9, f"http://localhost:{target.port}/ interval=1h", f"tcp://localhost:{target.port} interval=1h")
    wait_state(s, "passing")


def test_unknown_host_name_is_critical(server, monkeypatch):
    monkeypatch.setenv("RES_OPTIONS", "attempts:0")  # glibc then fails without querying the host's name servers
    s = server()
    register(s, 9, "http://nowhere.invalid/ interval=1h")
    wait_state(s, "critical")
    status, output = check(s, "web", "a")
    assert output in ("cannot resolve nowhere.invalid", "timeout after 20s")


def test_tcp(server):
    s = server()
    port = free_port()
    listener = socket.create_server(("127.0.0.1", port), backlog=50)
    register(s, port, "tcp:// interval=100ms fall=1 rise=1")
    wait_state(s, "passing")
    assert check(s, "web", "a") == ("passing", "connected")
    listener.close()
    wait_state(s, "critical")
    # A probe that was connecting when the listener closed gets a reset instead.
    wait_until(lambda: check(s, "web", "a") == ("critical", "connection refused"))
    with socket.create_server(("127.0.0.1", port), backlog=50):
        wait_state(s, "passing")


def test_worst_check_decides(server, target):
    s = server()
    with HttpTarget() as other:
        register(s, target.port, "http:/// interval=100ms fall=1 rise=1",
                 f"http://:{other.port}/ interval=100ms fall=1 rise=1")
        wait_state(s, "passing")
        other.status = 500
        wait_state(s, "critical")
        assert [c["status"] for c in instance(s, "web", "a")["checks"]] == ["passing", "critical"]
        other.status = 200
        wait_state(s, "passing")


def test_moved_instance_is_probed_at_once(server, target):
    s = server()
    with HttpTarget() as other:
        other.status = 500
        register(s, target.port, "http:/// interval=1h fall=1")
        wait_state(s, "passing")
        register(s, other.port, "http:/// interval=1h fall=1")
        wait_state(s, "critical")


def test_draining_is_still_checked(server, target):
    s = server()
    register(s, target.port, "http:/// interval=100ms fall=1 rise=1")
    wait_state(s, "passing")
    s.call("DRAIN", "web", "a")
    target.status = 500
    wait_until(lambda: check(s, "web", "a")[0] == "critical")
    assert state(s, "web", "a") == "draining"
    s.call("DRAIN", "web", "a", "OFF")
    wait_state(s, "critical")


def test_deregistered_is_not_probed_again(server, target):
    s = server()
    register(s, target.port, "http:/// interval=100ms")
    wait_state(s, "passing")
    s.call("DEREGISTER", "web", "a")
    target.paths.clear()
    stays(lambda: len(target.paths) <= 1, 0.5)  # one probe may have been in flight


def test_remove_deregisters_a_persistently_critical_instance(server, target):
    s = server()
    register(s, target.port, "http:/// interval=100ms fall=1 remove=1s")
    wait_state(s, "passing")
    target.stop()
    s.wait_log("new=critical")
    wait_until(lambda: state(s, "web", "a") is None, what="the instance is removed")
    assert s.dns.rcode(WEB) == "NXDOMAIN"
    s.wait_log("event=removed")


# ── ttl checks ──


def test_ttl_check_follows_reports(server):
    s = server()
    register(s, 80, "ttl 4s")
    assert state(s, "web", "a") == "starting"
    assert s.query_records(WEB) == []
    s.call("REPORT", "web", "a", "PASSING", "all systems go")
    assert s.query_records(WEB) == ["127.0.0.1"]
    assert check(s, "web", "a") == ("passing", "all systems go")
    wait_state(s, "critical")
    assert s.query_records(WEB) == []
    s.call("REPORT", "web", "a", "WARNING", "disk 91% full")
    assert (state(s, "web", "a"), s.query_records(WEB)) == ("warning", ["127.0.0.1"])
    s.call("REPORT", "web", "a", "CRITICAL", "disk full")
    assert s.query_records(WEB) == []
    assert check(s, "web", "a") == ("critical", "disk full")


def test_ttl_check_with_remove(server):
    s = server()
    register(s, 80, "ttl 500ms remove=1s")
    s.call("REPORT", "web", "a", "PASSING")
    wait_until(lambda: state(s, "web", "a") is None, what="the instance is removed after reports stop")


# ── https ──


@pytest.fixture(scope="module")
def certificate(tmp_path_factory):
    directory = tmp_path_factory.mktemp("tls")
    files = directory / "cert.pem", directory / "key.pem"
    subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes",
                    "-days", "2", "-subj", "/CN=test", "-addext", "subjectAltName=IP:127.0.0.1", "-keyout", files[1],
                    "-out", files[0]],
                   check=True, capture_output=True)
    return tuple(map(str, files))


def test_https_verifies(server, certificate):
    s = server()
    with HttpTarget(certificate=certificate) as t:
        register(s, t.port, "https:/// interval=1h")
        wait_state(s, "critical")
        assert "certificate" in check(s, "web", "a")[1]
        register(s, t.port, "https:/// interval=1h insecure=yes")
        wait_state(s, "passing")


def test_https_with_a_ca_file(server, certificate):
    s = server(options={"health.ca_file": certificate[0]})
    with HttpTarget(certificate=certificate) as t:
        register(s, t.port, "https:/// interval=1h")
        wait_state(s, "passing")
        assert check(s, "web", "a") == ("passing", "HTTP 200")


# ── checks configured per service ──


def test_check_of_the_service_section(server, target):
    s = server(config="[service web]\ncheck = http:///own interval=100ms timeout=20s fall=1\n")
    register(s, target.port)
    wait_state(s, "passing")
    assert set(target.paths) == {"/own"}
    register(s, target.port, "http:///mine interval=100ms", id="b")
    wait_state(s, "passing", id="b")
    assert instance(s, "web", "b")["checks"][0]["check"] == "http:///mine interval=100ms timeout=20s"


def test_reload_changes_the_check_of_the_service(server, target):
    s = server(config="[service web]\ncheck = http:///old interval=100ms timeout=20s\n")
    register(s, target.port)
    wait_state(s, "passing")
    s.write("rollcalld.conf", "[service web]\ncheck = http:///new interval=100ms timeout=20s\n")
    s.signal(1)
    wait_until(lambda: "/new" in target.paths, what="the new check runs")
    assert s.query_records(WEB) == ["127.0.0.1"]  # the instance stays in DNS during the reload


# ── many ──


@pytest.mark.seconds(300)
def test_many_checks_and_max_probes(server, target):
    s = server(options={"health.max_probes": 8})
    target.delay_s = 0.02
    n = 200
    for i in range(n):
        register(s, target.port, f"http:///{i} interval=1h", id=f"i{i}")
    wait_until(lambda: len(s.call("LIST", "web")) == n)
    wait_until(lambda: all(e[e.index("state") + 1] == "passing" for e in s.call("LIST", "web")), 60)
    assert sorted(target.paths) == sorted(f"/{i}" for i in range(n))  # each exactly once
    assert 1 < target.peak <= 8
