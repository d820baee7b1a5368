"""`rollcall drain --wait` does not take a service down, and does not wait without a reason."""

import contextlib
import http.client
import json
import os
import re
import signal
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

import hosts
from agent_process import server_list
from agent_site import AgentSite, put, wait_served, wait_states
from cli_process import CliProcess
from listing import instance, listed
from scripted_target import ScriptedTarget
from source_tree import source_path
from waiting import TIMEOUT_S, stays, wait_until

SERVER, A, B = (f"{hosts.NETWORK}{n}" for n in (1, 2, 3))
ONE, TWO, THREE = (f"127.0.0.{n}" for n in (2, 3, 4))
PORT = 8080
REFUSED, USAGE = 1, 2
NO_WAIT = ("--wait", "--max-wait", 0)  # The command fails if it would wait.
EMPTY = "drained; now empty or without a working instance: "
PROGRAM = """
import http.server, socket, socketserver, sys, time
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.end_headers()
    def log_message(self, *_):
        pass
time.sleep(float(sys.argv[1]))
socketserver.ThreadingTCPServer.allow_reuse_address = True
socketserver.ThreadingTCPServer(("", int(sys.argv[2])), Handler).serve_forever()
"""
# Takes the place of ssh: Ansible starts each module with this interpreter.
INTERPRETER = """#!/bin/sh
export PATH={bin}:$PATH ROLLCALL_SERVER={server} REQUEST={request}
exec nsenter --net={namespace} python3 "$@"
"""
# The test restarts the program, and then removes the file.
SYSTEMCTL = """#!/bin/sh
[ "$1" != show ] || printf 'LoadState=loaded\\nActiveState=active\\n'
[ "$1" != restart ] || touch "$REQUEST"
while [ -e "$REQUEST" ]; do sleep 0.05; done
"""


def responds(address):
    with contextlib.closing(http.client.HTTPConnection(address, PORT, timeout=TIMEOUT_S)) as connection, \
            contextlib.suppress(ConnectionRefusedError):
        connection.request("GET", "/")
        return connection.getresponse().status == 200
    return False


class WebSite(AgentSite):
    """Hosts A and B run `web` and an agent. In a cluster, each of them uses a node of its own."""

    def __init__(self, network, servers, start_agent, directory, checks):
        super().__init__(network, start_agent, directory)
        self.servers, self.programs, self.agents = servers, {}, {}
        self.server_of = {A: servers[0], B: servers[-1]}
        for host in A, B:
            self.restart(host, 0)
            definition = {"name": "web", "port": PORT, "checks": checks}
            self.agents[host] = self.agent(host, definition, servers=[self.server_of[host]])
        for s in servers:
            wait_served(s, "web", A, B)
        wait_until(lambda: responds(A) and responds(B) and all(i["checks"] for i in listed(servers[0], "web")))

    def stop(self, host):
        if program := self.programs.pop(host, None):
            program.kill()
            program.wait()

    def restart(self, host, start_s):
        """Returns at once, like `systemctl restart`. The program opens its port after `start_s`."""
        self.stop(host)
        with self.hosts[host]:
            self.programs[host] = subprocess.Popen(["python3", "-c", PROGRAM, str(start_s), str(PORT)],
                                                   stderr=subprocess.DEVNULL)
        self.callback(self.stop, host)

    def drain(self, host, *words, check=True):
        with self.hosts[host]:
            return self.server_of[host].cli("drain", "--self", *words, check=check)

    def request(self, verdict):
        """`verdict` is any for a program that tries each address, or all for one that may pick any of them."""
        addresses = self.servers[0].query_records("web.service.local", "A")
        return bool(addresses) and verdict(map(responds, addresses))

    @contextlib.contextmanager
    def without_failed_requests(self, verdict=all):
        done, results = threading.Event(), []

        def send():
            while not done.wait(0.05):
                results.append(self.request(verdict))

        with ThreadPoolExecutor() as pool:
            traffic = pool.submit(send)
            try:
                yield
            finally:
                done.set()
            traffic.result()
        assert results and all(results), f"{results.count(False)} of {len(results)} requests have failed"


@pytest.fixture(params=["standalone", "cluster", "no check"])
def site(request, start_network, server, cluster, start_agent, tmp_path):
    network = start_network(3)
    options = {"registry.insecure": "yes"}
    if request.param == "cluster":
        c = cluster(nodes=0, options=options)
        servers = [c.add(f"n{n}", registry=f"{SERVER}:{7400 + n}") for n in range(2)]
    else:
        servers = [server(registry=f"{SERVER}:7400", options=options)]
    checks = [] if request.param == "no check" else [f"http://localhost:{PORT}/"]
    with WebSite(network, servers, start_agent, tmp_path, checks) as site:
        yield site


@pytest.mark.extended
@pytest.mark.parametrize("start_s", [3, pytest.param(15, marks=pytest.mark.soak)])
def test_a_rolling_restart_loses_no_request_and_a_broken_release_stops(site, start_s):
    def drain_and_restart(host, seconds):
        assert site.drain(host, "--wait").stdout.splitlines()[-1] == "safe to stop"
        site.restart(host, seconds)

    with site.without_failed_requests(all):
        drain_and_restart(B, start_s)
        assert site.drain(B, "--off", "--wait").stdout.splitlines()[-1] == "back in service: web"
    with site.without_failed_requests(any):  # A plain --off serves the instance until its next probe.
        for host, seconds in (A, start_s), (B, 3600):
            drain_and_restart(host, seconds)
            site.drain(host, "--off")
        done = site.drain(A, "--wait", "--max-wait", "2s", check=False)
        assert done.returncode == REFUSED and "waiting for another working instance of web" in done.stderr
        assert site.drain(B, "--off", *NO_WAIT, check=False).returncode == REFUSED


@pytest.mark.extended
def test_a_planned_shutdown_never_waits(site):
    for host, last_line in (A, "safe to stop"), (B, EMPTY + "web"):
        done = site.drain(host, *NO_WAIT)
        assert (done.stdout.splitlines()[-1], done.stderr) == (last_line, "")
        site.stop(host)
        site.agents[host].stop(signal.SIGINT)


@pytest.mark.interop
@pytest.mark.parametrize("site", ["standalone"], indirect=True)
def test_the_play_of_the_guide(site, tmp_path):
    def write_program(name, text):
        (tmp_path / name).write_text(text)
        (tmp_path / name).chmod(0o755)

    def has_ended():
        for host in A, B:
            if (tmp_path / f"restart-{host}").exists():
                site.restart(host, 8)
                restarted.append(host)
                (tmp_path / f"restart-{host}").unlink()
        return play.poll() is not None

    guide = Path(source_path("docs/application-hosts.md")).read_text(encoding="utf-8")
    (tmp_path / "play.yml").write_text(re.search(r"```yaml\n(- name: Restart.*?)```", guide, re.S)[1])
    (tmp_path / "inventory").write_text("[web]\n" + "".join(
        f"{host} ansible_python_interpreter={tmp_path}/python-{host} ansible_become=false\n" for host in (A, B)))
    write_program("systemctl", SYSTEMCTL)
    for host in A, B:
        write_program(f"python-{host}", INTERPRETER.format(
            bin=f"{tmp_path}:{os.path.dirname(os.environ['ROLLCALL'])}", server=server_list(site.servers),
            request=tmp_path / f"restart-{host}", namespace=f"/proc/{os.getpid()}/fd/{site.hosts[host].fd}"))
    ansible = Path(os.environ["ROLLCALL_TEST_PEERS"], "applications/bin/ansible-playbook")
    restarted = []
    with site.without_failed_requests(), subprocess.Popen(
            [ansible, "-c", "local", "-i", "inventory", "play.yml"], cwd=tmp_path, stdin=subprocess.DEVNULL,
            env={**os.environ, "ANSIBLE_HOME": str(tmp_path), "LC_ALL": "C.UTF-8"}) as play:
        wait_until(has_ended)
    assert play.returncode == 0 and restarted == [A, B]


def register(s, service, address, *options):
    s.call("REGISTER", service, address, 80, "ID", address.replace(".", "-"), "TTL", 0, *options)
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
    s.cli("drain", "--off", *NO_WAIT, *words, check=False)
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
        assert f"relying on the grade of web {two}" in drain.stderr()


def test_it_does_not_wait_if_that_would_protect_nothing(server):
    s = server()
    one, two = register_reported(s, "web", ONE, "CRITICAL"), register_reported(s, "web", TWO, "CRITICAL")
    assert not waits(s, "web", one)
    s.call("REPORT", "web", one, "PASSING")
    assert waits(s, "web", one)
    s.call("DRAIN", "web", two)
    assert not waits(s, "web", one)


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
    for words in "--off --force", "--except db", "--max-wait 1m", "--wait --max-wait soon", "--wait --except a,b":
        assert s.cli("drain", "--host", ONE, *words.split(), check=False).returncode == USAGE


@pytest.mark.parametrize("loss", ["crashed", "expired"])
def test_a_lost_instance_counts_while_it_has_its_alert(server, loss):
    s = server()
    one = register(s, "web", ONE)
    s.call("REGISTER", "web", TWO, 80, "ID", "two", "TTL", "1s" if loss == "expired" else "1h")
    if loss == "crashed":
        s.call("DEREGISTER", "web", "two", "CRASHED")
    wait_states(s, "web", "passing")
    assert f"two: {loss}" in s.cli("drain", "web", one, *NO_WAIT, check=False).stderr
    s.call("ALERTS", "DISMISS", "web")
    assert not waits(s, "web", one)


@pytest.mark.parametrize("host", [["--host", "127.0.0.1"], ["--self"]], ids=["--host", "--self"])
def test_a_release_that_crashes_at_its_start_stops_at_the_first_host(server, host):
    s = server()
    register(s, "web", TWO)
    release = "drain", "--off", *NO_WAIT
    with CliProcess(s, "register", "--keep", "db", "127.0.0.1", 80) as db:
        db.wait_line("registered")
        s.cli("drain", *host)
        assert s.cli("run", "--service", "web", "-a", "127.0.0.1", "-p", PORT, "--", "false", check=False).returncode
        done = s.cli(*release, *host, check=False)
        assert done.returncode == REFUSED and "a working instance of web" in done.stderr
        assert s.cli(*release, *host, "--except", "web").stdout.splitlines()[-1] == "back in service: db"
    assert s.cli(*release, "--host", TWO).stdout.splitlines()[-1] == "back in service: web"
    assert waits(s, "--host", TWO)


def test_the_last_line_names_what_is_empty_also_if_two_hosts_drain_at_once(server):
    s = server()
    register(s, "web", ONE), register(s, "web", TWO)
    register(s, "api", ONE), register(s, "api", THREE)
    register_reported(s, "db", ONE, "PASSING", "ttl 1h tag=primary")
    register_reported(s, "db", THREE, "CRITICAL", "ttl 1h tag=primary")
    with CliProcess(s, "drain", "--wait", "--host", ONE) as drain:
        drain.wait_line("draining")
        s.call("HOST", TWO, "DRAIN")
        assert drain.end() == 0 and drain.lines()[-1] == EMPTY + "web, primary.db"
        assert "safe to stop" not in drain.stdout()


def test_off_waits_for_each_service_among_the_released_instances(server):
    s = server()
    register(s, "web", TWO)
    s.call("HOST", ONE, "DRAIN")
    with CliProcess(s, "drain", "--off", "--wait", "--host", ONE, "--except", "db") as release:
        release.wait_error("waiting for an instance to register")
        release.signal(signal.SIGSTOP)
        one = register_reported(s, "web", ONE, "CRITICAL")
        register_reported(s, "db", ONE, "CRITICAL")
        s.call("DRAIN", "api", register(s, "api", ONE))
        release.signal(signal.SIGCONT)
        release.wait_error(f"waiting for a working instance of web ({one}: critical)\n")
        s.call("REPORT", "web", one, "PASSING")
        assert release.end() == 0 and release.lines()[-1] == "back in service: web"
    s.call("HOST", ONE, "DRAIN")
    assert "still out of service" in s.cli("drain", "--off", *NO_WAIT, "web", one).stdout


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
            assert s.cli("drain", "--off", *NO_WAIT, *words, check=False).returncode == REFUSED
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
        note = s.cli("drain", "--off", "--wait", "--max-wait", "50s", "--host", ONE).stderr.splitlines()[-1]
        assert "relying on the grade" in note and "rarely" in note and "often" not in note
