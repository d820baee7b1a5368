"""A check with default settings does no harm to a working service."""

import contextlib
import http.client
import json
import os
import socket
import threading
import time
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest

from http_client import metrics
from http_target import HttpTarget
from listing import alerts, check, listed, state
from waiting import sometimes, wait_until

PROMPT_S = 0.5  # A concurrency test blocks a server for 0.1 s, and an idle connection would for seconds.


class BlockingServer(HTTPServer):
    """Python's HTTPServer with HTTP/1.1. Each worker serves one connection until the client closes it."""

    class Handler(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def do_GET(self):
            self.server.paths.append(self.path)
            self.send_response(302 if self.path == "/moved" else 200)
            self.send_header("Location", "/health")
            self.send_header("Content-Length", "2")
            self.end_headers()
            self.wfile.write(b"ok")

        def log_message(self, *_):
            pass

    request_queue_size = 64

    def __init__(self, n_workers):
        super().__init__(("0.0.0.0", 0), self.Handler)
        self.paths, self.errors = [], []
        for _ in range(n_workers):
            threading.Thread(target=self.work, daemon=True).start()

    def work(self):
        with contextlib.suppress(OSError):
            while True:
                self.process(*self.get_request())

    def process(self, connection, peer):
        with connection:
            try:
                self.finish_request(connection, peer)
            except OSError as error:
                self.errors.append(error)

    def server_close(self):
        self.socket.shutdown(socket.SHUT_RDWR)  # This ends the workers.
        super().server_close()

    def longest_delay(self, seconds):
        """Sends requests as a client would, and returns the duration of the slowest."""
        longest, end = 0, time.monotonic() + seconds
        while (began := time.monotonic()) < end:
            with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.server_port, timeout=10)) as client:
                client.request("GET", "/client")
                client.getresponse().read()
            longest = max(longest, time.monotonic() - began)
            time.sleep(0.02)
        return longest


def has_no_failed_probe(s):
    return metrics(s)['rollcall_check_results_total{result="critical"}'] == 0


@pytest.mark.parametrize("spec", ["http:///health", "http:///health interval=10s", "http:///moved redirects=1"])
def test_single_threaded_server_is_not_blocked(server, spec):
    s = server()
    with BlockingServer(1) as target:
        s.call("REGISTER", "web", "127.0.0.1", target.server_port, "ID", "a", "CHECK", spec)
        wait_until(lambda: "/health" in target.paths)
        sometimes(lambda: target.longest_delay(2) < PROMPT_S, attempts=3)
        assert check(s, "web", "a") == ("passing", "HTTP 200")
        assert has_no_failed_probe(s)
        assert not target.errors


def test_several_checks_and_servers_leave_a_worker_free(server):
    servers = [server(), server()]
    services = {"web": "127.0.0.1", "api": "127.0.0.1", "admin": "127.0.0.2"}
    with BlockingServer(2) as target:
        for s in servers:
            for service, address in services.items():
                s.call("REGISTER", service, address, target.server_port, "CHECK", "http:///a", "CHECK", "http:///b")
        wait_until(lambda: all(s.query_records(f"{name}.service.local") for s in servers for name in services))
        sometimes(lambda: target.longest_delay(7) < 2 * PROMPT_S, attempts=3)  # This includes a replacement.
        assert all(map(has_no_failed_probe, servers))
        assert not target.errors


def test_status_204_passes(server):
    s = server()
    with HttpTarget() as target:
        target.status = 204
        s.call("REGISTER", "web", "127.0.0.1", target.port, "ID", "a", "CHECK", "http:///health")
        wait_until(lambda: state(s, "web", "a") != "starting")
        assert s.query_records("web.service.local") == ["127.0.0.1"]


@pytest.mark.parametrize("prober", ["server", "agent"])
def test_rate_limited_instances_are_served_without_an_alert(server, start_agent, tmp_path, prober):
    s = server()
    addresses = ["127.0.0.2", "127.0.0.3"]
    with HttpTarget("0.0.0.0") as target:
        if prober == "agent":
            instances = [{"id": a[-1], "address": a, "port": target.port, "check": "http:///health"} for a in addresses]
            (tmp_path / "services.d").mkdir(mode=0o755)
            (tmp_path / "services.d" / "web.json").write_text(json.dumps({"services": {"web": instances}}))
            os.chmod(tmp_path / "services.d" / "web.json", 0o644)
            start_agent(s)
        else:
            for address in addresses:
                s.call("REGISTER", "web", address, target.port, "CHECK", "http:///health")

        def states():
            return [row["state"] for row in listed(s, "web")]

        wait_until(lambda: states() == ["passing"] * 2)
        earlier_alerts = alerts(s, "web")
        target.status = 429
        wait_until(lambda: "passing" not in states())
        assert states() == ["warning"] * 2
        wait_until(lambda: sorted(s.query_records("all.web.service.local")) == addresses)
        assert {s.query_records("web.service.local")[0] for _ in range(100)} == set(addresses)
        assert alerts(s, "web") == earlier_alerts
        wait_until(lambda: not target.sockets, what="no connection is held, whose end would cause a probe")
