"""The agent's checks of an instance with two addresses use one that accepts connections."""

import contextlib
import http.server
import json
import signal
import socket
import threading
import time

import pytest

from agent_site import outputs, put, wait_states
from listing import listed, pairs
from port_site import PortSite
from waiting import sometimes, wait_until

pytestmark = [pytest.mark.extended, pytest.mark.ipv6, pytest.mark.seconds(120)]

AGENT, PROGRAM = 1, 2
IPV6 = f"fd77::{PROGRAM + 1}"


class WebServer(http.server.ThreadingHTTPServer):
    """Listens on one address, and keeps connections open."""

    class Handler(http.server.BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def do_GET(self):
            self.server.connections.add(self.connection)
            self.server.n_requests += 1
            self.send_response(self.server.status)
            self.send_header("Content-Length", "0")
            self.end_headers()

        def log_message(self, *_):
            pass

    def __init__(self, site, address, port, status=200):
        self.address_family = socket.AF_INET6 if ":" in address else socket.AF_INET
        self.status, self.connections, self.n_requests = status, set(), 0
        with site.network[PROGRAM]:
            super().__init__((address, port), self.Handler)
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()
        site.callback(self.crash)

    def crash(self):
        self.shutdown()
        self.server_close()
        for connection in list(self.connections):
            with contextlib.suppress(OSError):
                connection.shutdown(socket.SHUT_RDWR)


@pytest.fixture
def site(start_agent, tmp_path, start_network, server):
    with PortSite(start_network(3), start_agent, tmp_path) as site:
        for host in site.network:
            host.run("ip", "address", "add", f"fd77::{host.number + 1}/64", "dev", "eth0", "nodad")
        site.start_server(server)
        yield site


def definition(site, port, check, ipv6=IPV6, **more):
    return {"address": f"{site.address(PROGRAM)},{ipv6}", "port": port, "check": check, **more}


def start(site, services):
    """Starts the agent with a dict of definitions in rollcall's own format."""
    directory = site.directory / "services.d"
    put(directory, "all.json", json.dumps({"services": {name: [each] for name, each in services.items()}}))
    with site.network[AGENT]:
        return site.start_agent(site.servers, "--services", directory)


def wait_served_at(site, service, *addresses):
    s = site.servers[0]

    def is_served():
        with site.network[0]:
            found = [address for kind in ("A", "AAAA") for address in s.query_records(s.name(service), kind)]
        return found == list(addresses) and listed(s, service)[0]["state"] == "passing"
    wait_until(is_served, what=f"{service} passes at {addresses}")


def test_checks_follow_the_address_that_accepts(site):
    s, ipv4 = site.servers[0], site.address(PROGRAM)
    only_ipv6 = {"tcp": definition(site, 81, "tcp://"),
                 "named": definition(site, 82, "http://named.service.local:82/ interval=1h")}
    others = {"moving": definition(site, 83, "http:///"),
              "dropped": definition(site, 84, "http:/// interval=1s timeout=1s fall=1"),
              "two-ports": definition(site, 85, ["tcp://", "tcp://:81"])}
    site.daemon(PROGRAM, IPV6, 81)
    site.daemon(PROGRAM, ipv4, 85)
    WebServer(site, IPV6, 82)
    moving = {address: WebServer(site, address, 83) for address in (ipv4, IPV6)}
    dropped = {address: WebServer(site, address, 84) for address in (ipv4, IPV6)}
    agent = start(site, {**only_ipv6, **others})
    wait_served_at(site, "two-ports", ipv4)
    for service in "moving", "dropped":
        site.wait_results(service, PROGRAM, "accepted", "accepted")
    assert moving[IPV6].n_requests == dropped[IPV6].n_requests == 0

    moving[ipv4].crash()
    site.firewall(PROGRAM, f"ip daddr {ipv4} tcp dport 84 drop")
    for service in *only_ipv6, "moving", "dropped":
        wait_served_at(site, service, IPV6)
    wait_until(lambda: moving[IPV6].n_requests >= len(moving[IPV6].connections) + 4)  # It keeps connections.
    assert "critical" not in agent.log()  # So a restart of the agent leaves no gap either.

    moving[ipv4] = WebServer(site, ipv4, 83)
    moving[IPV6].crash()
    wait_until(lambda: moving[ipv4].n_requests > 0)
    wait_states(s, "moving", "passing")


def test_real_failures_still_count(site):
    s, ipv4 = site.servers[0], site.address(PROGRAM)
    crashing = {"refused": definition(site, 81, "http:///"),
                "no-route": definition(site, 82, "http:///", ipv6="2001:db8::1"),
                "dropped": definition(site, 83, "http:///"),
                "single": {"address": ipv4, "port": 84, "check": "http:///"}}
    failing = {"error": definition(site, 85, "http:///"),
               "hung": definition(site, 86, "http:/// interval=1s timeout=200ms"),
               "other-host": definition(site, 87, f"tcp://{ipv4}:87"),
               "opted-out": definition(site, 87, "tcp://", meta={"rollcall-port-check": "no"})}
    site.firewall(PROGRAM, f"ip6 daddr {IPV6} tcp dport 83 drop")
    WebServer(site, ipv4, 85, status=503)
    site.daemon(PROGRAM, ipv4, 86)
    for port in 85, 86, 87:
        WebServer(site, IPV6, port)

    def leave_together():
        programs = [WebServer(site, ipv4, each["port"]) for each in crashing.values()]
        agent = start(site, {**crashing, **failing})
        for service in crashing:
            wait_states(s, service, "passing")
        wait_until(lambda: all(program.n_requests >= 3 for program in programs))  # The connections are kept.
        for program in programs:
            program.shutdown()
        for program in programs:
            program.crash()

        left_at = {}

        def have_left():
            for service in crashing:
                if listed(s, service)[0]["state"] != "passing":
                    left_at.setdefault(service, time.monotonic())
            return len(left_at) == len(crashing)
        wait_until(have_left)
        findings = [(pairs(i["checks"][0])["failure"], outputs(i)) for name in crashing for i in listed(s, name)]
        assert findings == [("refused", findings[-1][1])] * len(crashing)

        for service in failing:
            wait_states(s, service, "critical")
        assert "check_moved" not in agent.log()
        agent.stop(signal.SIGINT)
        print({service: round(at - left_at["single"], 3) for service, at in left_at.items()})
        return max(left_at.values()) - left_at["single"] < 0.5
    sometimes(leave_together, 3)
