"""`rollcall drain --wait` does not take a service down, and does not wait without a reason."""

import json
import re
import select
import signal
import socket
import socketserver
import sys
import threading

import pytest

import hosts
from agent_site import put, served, wait_states
from cli_process import CliProcess
from listing import instance, listed
from ports import free_port
from scripted_target import ScriptedTarget
from waiting import stays, wait_until
from web_site import CHECKS, PORT, WebSite

SERVER, A, B = (f"{hosts.NETWORK}{n}" for n in (1, 2, 3))
ONE, TWO, THREE = (f"127.0.0.{n}" for n in (2, 3, 4))
REFUSED, USAGE = 1, 2
NO_WAIT = ("--wait", "--max-wait", 0)  # The command fails if it would wait.
RELEASE = ("--off", *NO_WAIT, "--min-healthy", 0)
UNTESTED = ("META", "rollcall-port-check", "no")  # The instance works, although nothing listens on its port.
EMPTY = "drained; now empty or without a working instance: "


@pytest.fixture(params=["standalone", "cluster", "no check"])
def site(request, start_network, server, cluster, start_agent, tmp_path):
    network = start_network(3)
    options = {"registry.insecure": "yes"}
    if request.param == "cluster":
        c = cluster(nodes=0, options=options)
        servers = [c.add(f"n{n}", registry=f"{SERVER}:{7400 + n}") for n in range(2)]
    else:
        servers = [server(registry=f"{SERVER}:7400", options=options)]
    with WebSite(network, servers, start_agent, tmp_path) as site:
        site.start_web([A, B], checks=[] if request.param == "no check" else CHECKS)
        yield site


@pytest.mark.costly
@pytest.mark.extended
@pytest.mark.parametrize("start_s", [3, pytest.param(15, marks=pytest.mark.soak)])
def test_a_rolling_restart_loses_no_request_and_a_broken_release_stops(site, start_s):
    def drain_and_restart(host, seconds):
        assert site.drain(host, "--wait").stdout.splitlines()[-1] == "safe to stop"
        site.restart(host, seconds)

    with site.without_failed_requests(all):
        drain_and_restart(B, start_s)
        assert site.drain(B, "--off", "--wait", "--min-healthy", "1s").stdout.splitlines()[-1] == "back in service: web"
    with site.without_failed_requests(any):  # A plain --off serves the instance until its next probe.
        for host, seconds in (A, start_s), (B, 3600):
            drain_and_restart(host, seconds)
            site.drain(host, "--off")
        done = site.drain(A, "--wait", "--max-wait", "2s", check=False)
        assert done.returncode == REFUSED and "waiting for another working instance of web" in done.stderr
        assert site.drain(B, *RELEASE, check=False).returncode == REFUSED


@pytest.mark.extended
def test_a_planned_shutdown_needs_force_for_the_last_host(site):
    assert site.drain(A, *NO_WAIT).stdout.splitlines()[-1] == "safe to stop"
    site.stop(A)
    site.agents[A].stop(signal.SIGINT)
    done = site.drain(B, *NO_WAIT, check=False)
    assert done.returncode == REFUSED and done.stdout == "" and site.request(all)
    assert re.fullmatch("rollcall: waiting .* of web .*, add --except web or --force", done.stderr.splitlines()[0])
    assert site.drain(B, "--force").stdout.splitlines()[-1] == "safe to stop"


def register(s, service, address, *options):
    s.call("REGISTER", service, address, 80, "ID", address.replace(".", "-"), "TTL", 0, *UNTESTED, *options)
    return address.replace(".", "-")


def register_reported(s, service, address, status, check="ttl 1h"):
    name = register(s, service, address, "CHECK", check)
    s.call("REPORT", service, name, status)
    return name


def waits(s, *words):
    """Returns whether the drain would wait. If not, this interrupts the wait for cached responses, and ends it."""
    with CliProcess(s, "drain", *NO_WAIT, *words) as drain:
        wait_until(lambda: drain.stdout() or drain.process.poll() is not None)
        if not drain.stdout():
            assert drain.end() == REFUSED and "nothing was drained" in drain.stderr()
            return True
    s.cli("drain", *RELEASE, *words, check=False)
    return False


def test_it_drains_only_once_another_instance_works(server):
    s = server()
    one, two = register(s, "web", ONE), register_reported(s, "web", TWO, "CRITICAL")
    assert waits(s, "web", one) and waits(s, "--host", ONE) and waits(s, "web", ONE)
    with CliProcess(s, "drain", "--wait", "web", one, "--json") as drain:
        drain.wait_error(f"waiting for another working instance of web ({two}: critical)")
        assert instance(s, "web", one)["state"] == "passing"
        s.call("REPORT", "web", two, "PASSING")
        assert drain.end() == 0 and json.loads(drain.stdout()) == {"safe_s": 5}
        assert f"going by the last known health of web {two}, because" in drain.stderr()


def test_it_does_not_wait_if_that_would_protect_nothing(server):
    s = server()
    one, two = register_reported(s, "web", ONE, "CRITICAL"), register_reported(s, "web", TWO, "CRITICAL")
    assert not waits(s, "web", one)
    s.call("REPORT", "web", one, "PASSING")
    assert waits(s, "web", one)
    s.call("DRAIN", "web", two)
    assert waits(s, "web", one) and not waits(s, "web", two)


def test_force_except_and_a_plain_drain_skip_the_wait(server):
    s = server()
    for service in "web", "db":
        register(s, service, ONE)
        register_reported(s, service, TWO, "CRITICAL")
    assert waits(s, "--host", ONE, "--except", "db")
    assert "--except dbb matches none" in s.cli("drain", "--host", ONE, *NO_WAIT, "--except", "dbb", check=False).stderr
    assert not waits(s, "--host", ONE, "--except", "db", "--except", "WEB")
    with CliProcess(s, "drain", "--force", "--host", ONE) as drain:
        assert drain.end() == 0 and drain.lines() == ["draining, safe to stop in 5s", "safe to stop"]
    s.cli("drain", "--host", ONE, "--off")
    assert s.cli("drain", "--host", ONE).stdout == "draining, safe to stop in 5s\n"
    for words in ("--off --force --wait", "--except db", "--max-wait 1m", "--wait --max-wait soon",
                  "--wait --except a,b"):
        assert s.cli("drain", "--host", ONE, *words.split(), check=False).returncode == USAGE


@pytest.mark.parametrize("loss", ["crashed", "expired", "stopped"])
def test_it_waits_however_the_other_instance_has_left(server, loss):
    s = server()
    one = register(s, "web", ONE)
    s.call("REGISTER", "web", TWO, 80, "ID", "two", "TTL", "1s" if loss == "expired" else "1h")
    if loss != "expired":
        s.call("DEREGISTER", "web", "two", *["CRASHED"] * (loss == "crashed"))
    wait_states(s, "web", "passing")
    s.cli("alerts", "dismiss", "web", check=False)
    assert waits(s, "web", one)


@pytest.mark.extended
@pytest.mark.parametrize("lifetime_s", [0, 1])
def test_a_crash_loop_is_not_back_in_service(server, lifetime_s):
    s = server()
    port = free_port()
    program = f"import socket, time; s = socket.create_server(('', {port})); time.sleep({lifetime_s}); exit(1)"
    register(s, "exporter", "127.0.0.1")
    s.cli("drain", "--host", "127.0.0.1")
    for n in range(8):
        with CliProcess(s, "run", "--service", "web", "-a", "127.0.0.1", "-p", port, "--", sys.executable, "-c",
                        program) as run:
            if n == 3:
                release = CliProcess(s, "drain", "--host", "127.0.0.1", "--off", "--wait")
            assert run.end() != 0
    with release:
        assert release.process.poll() is None and "a working instance of web" in release.stderr()


@pytest.mark.parametrize("host", [["--host", "127.0.0.1"], ["--self"]], ids=["--host", "--self"])
def test_a_release_that_crashes_at_its_start_stops_at_the_first_host(server, host):
    s = server()
    register(s, "web", TWO)
    release = "drain", *RELEASE
    with CliProcess(s, "register", "--keep", "db", "127.0.0.1", 80, "--meta", "rollcall-port-check=no") as db:
        db.wait_line("registered")
        s.cli("drain", *host)
        assert s.cli("run", "--service", "web", "-a", "127.0.0.1", "-p", PORT, "--", "false", check=False).returncode
        done = s.cli(*release, *host, check=False)
        assert done.returncode == REFUSED and "a working instance of web" in done.stderr
        assert s.cli(*release, *host, "--except", "web").stdout.splitlines()[-1] == "back in service: db"
    assert s.cli(*release, "--host", TWO).stdout.splitlines()[-1] == "back in service: web"
    assert waits(s, "--host", TWO)


def test_a_tag_that_becomes_empty_is_only_named(server):
    s = server()
    register_reported(s, "db", ONE, "PASSING", "ttl 1h tag=primary")
    register_reported(s, "db", THREE, "CRITICAL", "ttl 1h tag=primary")
    done = s.cli("drain", *NO_WAIT, "--host", ONE)
    assert done.stdout.splitlines()[-1] == EMPTY + "primary.db" and "safe to stop" not in done.stdout


@pytest.mark.parametrize("only", [(), ("--only", "web")], ids=["host", "only"])
def test_it_undoes_only_its_own_drain_if_another_host_drains_too(server, only):
    s = server()
    register(s, "web", ONE), register(s, "web", TWO)
    s.call("REGISTER", "web", ONE, 81, "ID", "old", "TTL", 0)
    s.call("DRAIN", "web", "old")
    with CliProcess(s, "drain", "--wait", "--host", ONE, *only, "--json") as drain:
        wait_until(lambda: served(s, "web") == [TWO])
        s.call("HOST", TWO, "DRAIN", "kernel")
        drain.wait_error("waiting for another working instance of web")
        assert served(s, "web") == [ONE] and instance(s, "web", "old")["state"] == "draining"
        assert "kernel" in s.cli("ls", "--overrides").stdout
        s.call("HOST", TWO, "OFF")
        assert drain.end() == 0 and json.loads(drain.stdout()) == {"safe_s": 5} and served(s, "web") == [TWO]


@pytest.mark.invariant
@pytest.mark.parametrize("target", [("web", "127-0-0-2"), ("--host", ONE), ("--host", ONE, "--only", "web")])
def test_it_fails_if_someone_ends_its_drain(server, target):
    s = server()
    register(s, "web", ONE), register(s, "web", TWO)
    with CliProcess(s, "drain", "--wait", *target) as drain:
        drain.wait_line("draining")
        s.cli("drain", "--off", *target)
        assert drain.end() == REFUSED and drain.lines()[-1] != "safe to stop"
        assert "not safe to stop" in drain.stderr() and served(s, "web") == [ONE, TWO]


def test_after_an_undo_it_does_not_trust_a_new_instance_at_once(server):
    s = server()
    one, two = register(s, "web", ONE), register(s, "web", TWO)
    with CliProcess(s, "drain", "--wait", "web", one) as drain:
        drain.wait_line("draining")
        s.call("DEREGISTER", "web", two, "CRASHED")
        drain.wait_error("undid the drain")
        register(s, "web", TWO)
        drain.wait_error("it has only just registered")
        assert served(s, "web") == [ONE, TWO]


def test_a_drain_that_existed_keeps_its_reason(server):
    s = server()
    register(s, "web", ONE)
    s.call("HOST", ONE, "DRAIN", "disk")
    assert s.cli("drain", *NO_WAIT, "--host", ONE).stdout.splitlines()[-1] == EMPTY + "web"
    assert "disk" in s.cli("ls", "--overrides").stdout


def test_only_drains_the_instances_of_one_service(server):
    s = server()
    only = "drain", "--host", ONE, "--only", "web"
    register(s, "redis", ONE)
    assert "no instance of web" in s.cli(*only, *NO_WAIT).stderr
    assert "an instance to register" in s.cli(*only, *RELEASE, check=False).stderr

    register(s, "web", ONE), register(s, "web", TWO)
    s.call("REGISTER", "web", ONE, 81, "ID", "second", "TTL", 0)
    assert s.cli(*only, *NO_WAIT).stdout.splitlines()[-1] == "safe to stop"
    assert served(s, "web") == [TWO] and served(s, "redis") == [ONE]
    assert s.cli(*only, *RELEASE).stdout.splitlines()[-1] == "back in service: web"
    assert [i["state"] for i in listed(s, "web")] == ["passing"] * 3

    s.call("HOST", ONE, "DRAIN")
    assert s.cli(*only, *RELEASE, check=False).returncode == REFUSED
    s.call("HOST", ONE, "OFF")

    s.cli(*only)
    assert served(s, "web") == [TWO]
    for words in "web a --only web", "--self --only a --only b", "--self --only a,b", "--self --only a --tag x":
        assert s.cli("drain", *words.split(), check=False).returncode == USAGE


@pytest.mark.parametrize("own", ["127.0.0.1", pytest.param("::1", marks=pytest.mark.ipv6)])
def test_self_does_not_overlook_the_files_of_the_server(server, tmp_path, own):
    put(tmp_path / "services.d", "web.json",
        [{"name": "web", "address": a, "port": 80, "meta": {"rollcall-port-check": "no"}} for a in (own, "192.0.2.1")])
    s = server(options={"registry.services_dir": tmp_path / "services.d"})
    done = s.cli("drain", "--self", "--wait", check=False)
    assert done.returncode == REFUSED and f"use --host {own}" in done.stderr
    s.cli("drain", "--self", "--only", "web", "--wait")
    assert served(s, "web") == ["192.0.2.1"]


def test_self_fails_if_it_cannot_list_an_address(server):
    s = server()
    register(s, "web", "127.0.0.1")

    def relay(client):
        """Passes each request on, until one lists the address."""
        with client, socket.create_connection((s.registry_host, s.registry_port)) as upstream:
            while True:
                [source, *_], _, _ = select.select([client, upstream], [], [])
                data = source.recv(65536)
                if not data or data.endswith(b"HOST\r\n$9\r\n127.0.0.1\r\n"):
                    return
                (upstream if source is client else client).sendall(data)

    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), lambda client, *_: relay(client)) as proxy:
        threading.Thread(target=proxy.serve_forever, daemon=True).start()
        done = s.cli("-s", "%s:%d" % proxy.server_address, "drain", "--self", "--wait", "--except", "web", check=False)
        proxy.shutdown()
    assert done.returncode != 0 and "cannot tell whether --self covers 127.0.0.1" in done.stderr
    assert served(s, "web") == ["127.0.0.1"]


def test_off_waits_for_each_service_among_the_released_instances(server):
    s = server()
    register(s, "web", TWO)
    s.call("HOST", ONE, "DRAIN")
    with CliProcess(s, "drain", "--off", "--wait", "--min-healthy", 0, "--host", ONE, "--except", "db") as release:
        release.wait_error("waiting for an instance to register")
        release.signal(signal.SIGSTOP)
        one = register_reported(s, "web", ONE, "CRITICAL")
        register_reported(s, "db", ONE, "CRITICAL")
        s.call("DRAIN", "api", register(s, "api", ONE))
        release.signal(signal.SIGCONT)
        release.wait_error(f"waiting for a working instance of web ({one}: critical); to go on without waiting,"
                           " add --except web")
        s.call("REPORT", "web", one, "PASSING")
        assert release.end() == 0 and release.lines()[-1] == "back in service: web"
        release.wait_error("some instances stay out of service")
    s.call("HOST", ONE, "DRAIN")
    done = s.cli("drain", *RELEASE, "--host", ONE, "--except", "db", "--json")
    assert json.loads(done.stdout) == {"removed": True}
    s.call("HOST", ONE, "DRAIN")
    assert "still out of service" in s.cli("drain", *RELEASE, "web", one, check=False).stderr


@pytest.mark.parametrize("prober", ["server", "agent", pytest.param("another node", marks=pytest.mark.extended)])
def test_a_pass_from_before_the_end_of_a_drain_proves_nothing(server, start_agent, tmp_path, prober, request):
    owner, s = request.getfixturevalue("cluster")(nodes=2) if prober == "another node" else [server()] * 2
    with ScriptedTarget(TWO) as target:
        url = f"http://{target.endpoint}/"
        if prober == "agent":
            put(tmp_path / "services.d", "web.json", [{"name": "web", "id": "two", "address": TWO, "port": 80,
                                                      "check": {"http": url, "interval": "1m"}}])
            start_agent(s)
        else:
            owner.call("REGISTER", "web", TWO, 80, "ID", "two", "CHECK", f"{url} interval=1m")
        one = register(s, "web", ONE)
        wait_states(s, "web", "passing", "passing")
        assert not waits(s, "web", one)
        for words in ("web", "two"), ("--host", TWO):
            s.cli("drain", *words)
            assert s.cli("drain", *RELEASE, *words, check=False).returncode == REFUSED
        if prober == "agent":
            stays(lambda: waits(s, "web", one), 3, "the agent's repeated report proves nothing")
        assert "no probe has passed since its drain" in s.cli("drain", "web", one, *NO_WAIT, check=False).stderr
        assert not waits(s, "web", "two")  # The other instance has no check.


@pytest.mark.parametrize("prober", ["server", "agent"])
def test_the_next_probe_ends_the_wait_and_the_grade_stands_in_for_rare_ones(server, start_agent, tmp_path, prober):
    s = server()
    with ScriptedTarget(ONE) as target:
        url = f"http://{target.endpoint}/"
        intervals = {"often": "1s", "rarely": "61s", "never": None}
        if prober == "agent":
            put(tmp_path / "services.d", "all.json", [
                {"name": name, "address": ONE, "port": target.port,
                 "checks": [{"http": url, "interval": t}] if t else []}
                for name, t in intervals.items()])
            start_agent(s)
        for name, interval in intervals.items():
            if prober == "server":
                register(s, name, ONE, *(("CHECK", f"{url} interval={interval}") if interval else ()))
            wait_states(s, name, "passing")
        s.cli("drain", "--host", ONE)
        done = s.cli("drain", "--off", "--wait", "--max-wait", "50s", "--min-healthy", 0, "--host", ONE)
        note = done.stderr.splitlines()[-1]
        assert "last known health" in note and "rarely" in note and "often" not in note


def test_it_does_not_advise_to_except_the_only_service(server):
    s = server()
    one = register_reported(s, "web", ONE, "PASSING")
    two = register_reported(s, "web", TWO, "CRITICAL")
    only = "--wait", "--host", ONE, "--only", "web"
    with CliProcess(s, "drain", *only) as drain:
        drain.wait_error(f"web ({two}: critical); to drain anyway, add --force")
    s.call("DRAIN", "web", one)
    s.call("REPORT", "web", one, "CRITICAL")
    with CliProcess(s, "drain", "--off", "--min-healthy", 0, *only) as release:
        release.wait_error("waiting for a working instance of web")
        s.call("REPORT", "web", one, "PASSING")
        assert release.end() == 0 and "--except" not in release.stderr()
