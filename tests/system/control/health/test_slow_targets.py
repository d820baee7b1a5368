"""Checks with default timing neither remove nor burden a slow target, whether the server or the agent runs them.
tests/sim/test_failover.c tests the timing rules themselves."""

import contextlib
import json
import signal
import socket
import subprocess
import sys
import threading
import time
import urllib.request
from concurrent.futures import ThreadPoolExecutor

import pytest

from backend import Backend
from listing import listed
from scripted_target import ScriptedTarget
from waiting import stays, wait_until

pytestmark = pytest.mark.extended

APPLICATION = """import time
def app(environ, start_response):
    time.sleep(0.5 if environ["PATH_INFO"] == "/work" else 0)
    start_response("200 OK", [])
    return [b"ok"]
"""


@pytest.fixture(params=["server", "agent"])
def site(request, server, start_agent, tmp_path):
    """A server whose add(service, address, port, ...) registers an instance that it or an agent checks."""
    s = server()
    files = tmp_path / "services.d"
    files.mkdir(mode=0o755)
    if request.param == "agent":
        start_agent(s)

    def add(service, address, port, check="http://", tags=()):
        if request.param == "server":
            s.call("REGISTER", service, address, port, "TTL", "1h", "CHECK", check,
                   *(word for tag in tags for word in ("TAG", tag)))
            return
        new = tmp_path / "new.json"
        new.write_text(json.dumps({"services": {service: [{"address": address, "port": port, "check": check,
                                                           "tags": tags}]}}))
        new.chmod(0o644)
        new.rename(files / f"{service}-{address}-{port}.json")

    s.add = add
    return s


def n_served(s, *labels):
    return len(s.query_records(s.name(*labels), "SRV", tcp=True))


class SlowingTarget(ScriptedTarget):
    delay_s = 0

    def finish_request(self, request, client_address):
        time.sleep(self.delay_s)
        super().finish_request(request, client_address)


def test_slow_instances_are_served(site):
    with SlowingTarget() as a, SlowingTarget("127.0.0.2") as b:
        for service, check in ("always", "http:///200?delay=2.5"), ("fixed", "http:///200?delay=2.5 interval=10s"):
            site.add(service, "127.0.0.1", a.port, check)
        wait_until(lambda: n_served(site, "always") == n_served(site, "fixed") == 1)
        for address, target in ("127.0.0.1", a), ("127.0.0.2", b):
            site.add("web", address, target.port, 'http:// header="Connection: close"')
        wait_until(lambda: n_served(site, "web") == 2)
        a.delay_s = b.delay_s = 3
        stays(lambda: n_served(site, "web") > 0 and n_served(site, "always") == 1, 12)
        wait_until(lambda: n_served(site, "web") == 2)


@pytest.mark.extended
def test_pause_empties_neither_a_service_nor_a_tag(site):
    with Backend("http") as paused, Backend("http") as replica:
        site.add("sole", "127.0.0.1", paused.port)
        site.add("db", "127.0.0.1", paused.port, tags=["primary"])
        site.add("db", "127.0.0.1", replica.port)
        site.add("spared", "127.0.0.1", paused.port)
        site.add("spared", "127.0.0.1", replica.port)
        wait_until(lambda: [n_served(site, name) for name in ("sole", "db", "spared")] == [1, 2, 2])
        paused.signal(signal.SIGSTOP)
        stays(lambda: n_served(site, "sole") == n_served(site, "primary", "db") == 1, 8)
        wait_until(lambda: n_served(site, "spared") == 1)
        wait_until(lambda: n_served(site, "primary", "db") == 0)
        paused.signal(signal.SIGCONT)
        wait_until(lambda: [n_served(site, name) for name in ("sole", "db", "spared")] == [1, 2, 2])


@contextlib.contextmanager
def gunicorn(directory):
    """Runs one synchronous worker, and yields its port."""
    pytest.importorskip("gunicorn", reason="apt-get install python3-gunicorn")
    (directory / "application.py").write_text(APPLICATION)
    with socket.create_server(("127.0.0.1", 0), backlog=128) as listener:
        command = [sys.executable, "-m", "gunicorn", "--bind", f"fd://{listener.fileno()}", "application:app"]
        with subprocess.Popen(command, cwd=directory, pass_fds=[listener.fileno()]) as process:
            try:
                yield listener.getsockname()[1]
            finally:
                process.send_signal(signal.SIGQUIT)


@pytest.mark.extended
def test_gunicorn_worker_with_a_queue(site, tmp_path):
    """Six clients keep requests of 0.5 s waiting, so every probe waits for 3 s."""
    is_done = threading.Event()

    def load(port):
        while not is_done.is_set():
            urllib.request.urlopen(f"http://127.0.0.1:{port}/work", timeout=60).close()

    with gunicorn(tmp_path) as port, ThreadPoolExecutor(6) as clients:
        site.add("web", "127.0.0.1", port)
        wait_until(lambda: n_served(site, "web") == 1)
        try:
            for _ in range(6):
                clients.submit(load, port)
            # The first probe times out, unless it joins the queue so early that it takes less than 2 s.
            stays(lambda: n_served(site, "web") == 1, 8)
            wait_until(lambda: "HTTP 200" in str(listed(site, "web")[0]["checks"]), what="a probe passes")
        finally:
            is_done.set()
    assert "grade=down" not in site.log() and not site.call("EVENTS", "web")


def test_costly_and_limited_targets_are_probed_rarely(server):
    s = server()
    with ScriptedTarget() as costly, ScriptedTarget() as limited, ScriptedTarget() as cheap:
        for target, path in (costly, "200?delay=0.5"), (limited, "429"), (cheap, "200"):
            s.call("REGISTER", "web", "127.0.0.1", target.port, "TTL", "1h", "CHECK", f"http:///{path}")
        wait_until(lambda: len(cheap.requests) >= 8)
        assert len(costly.requests) <= 5  # four probes to measure the cost, and the test of a second connection
        assert len(limited.requests) == 1
        assert n_served(s, "web") == 3
