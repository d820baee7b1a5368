"""Simulated hosts that run a web server, and a client that finds them in DNS."""

import contextlib
import http.client
import itertools
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor

from agent_site import AgentSite, wait_served
from listing import listed, pairs
from waiting import TIMEOUT_S, wait_until

PORT = 8080
CHECKS = [f"http://localhost:{PORT}/"]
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
SUPERVISOR = """
import subprocess, sys, time
crashing = f"import signal; signal.alarm({sys.argv[2]})" + sys.argv[1]
while True:
    subprocess.run(["setpriv", "--pdeathsig=KILL", sys.executable, "-c", crashing, "0", sys.argv[3]])
    time.sleep(0.1)
"""


def responds(address):
    with contextlib.closing(http.client.HTTPConnection(address, PORT, timeout=TIMEOUT_S)) as connection, \
            contextlib.suppress(ConnectionError):
        connection.request("GET", "/")
        return connection.getresponse().status == 200
    return False


def has_passed(instance):
    """A check that has only its initial status has no output. Nor has one that another node owns."""
    checks = [pairs(check) for check in instance["checks"]]
    return checks and all(check["status"] == "passing" and (check["output"] or instance["owner"]) for check in checks)


class WebSite(AgentSite):
    """In a cluster, the hosts use the nodes in turn."""

    def __init__(self, network, servers, start_agent, directory):
        super().__init__(network, start_agent, directory)
        self.servers, self.programs, self.agents = servers, {}, {}
        self.server_of = dict(zip(self.hosts, itertools.cycle(servers)))

    def start_web(self, addresses, checks):
        """Runs `web` and an agent on these hosts."""
        for host in addresses:
            self.restart(host, 0)
            definition = {"name": "web", "port": PORT, "checks": checks}
            self.agents[host] = self.agent(host, definition, servers=[self.server_of[host]])
        for s in self.servers:
            wait_served(s, "web", *addresses)
        wait_until(lambda: all(map(responds, addresses)) and all(map(has_passed, listed(self.servers[0], "web"))))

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

    def start_crash_loop(self, host, lifetime_s):
        """Replaces the program by one that crashes after each start, and that returns as quickly as under systemd."""
        self.stop(host)
        with self.hosts[host]:
            self.programs[host] = subprocess.Popen(["python3", "-c", SUPERVISOR, PROGRAM, str(lifetime_s), str(PORT)],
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
