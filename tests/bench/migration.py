"""Follows a real Consul with [consul] import, and measures the idle cost, the connections and the delay of changes.

Each change follows the previous one at once, so it waits for the whole pause between two listings of Consul."""

import contextlib
import http.client
import json
import os
import time

import machine
import report
import servers
from dns_client import DnsClient

TITLE = "Import from Consul"
DEFAULTS = {"seconds": 60.0, "services": 1000}
QUICK = {"seconds": 6.0, "services": 20}
PER_SERVICE = 3
PER_NODE = 10
CHANGES = 40


class Catalog(servers.Server):
    program, source = "consul", "conda-forge package consul"

    def __init__(self, directory):
        self.port = servers.free_port()
        path = os.path.join(directory, "consul.json")
        ports = {"http": self.port, "server": servers.free_port(), "serf_lan": servers.free_port(), "serf_wan": -1,
                 "dns": -1, "grpc": -1}
        with open(path, "w", encoding="ascii") as f:
            json.dump({"bind_addr": "127.0.0.1", "log_level": "err", "disable_update_check": True, "ports": ports}, f)
        self.launch("agent", "-dev", "-config-file", path)

    def register(self, number, name, status="passing"):
        """Returns whether Consul has accepted the instance."""
        node = number // PER_NODE
        body = {"Node": f"node{node}", "Address": f"127.1.{node // 250}.{node % 250 + 1}",
                "Service": {"ID": f"{name}-{number}", "Service": name, "Port": 8000 + number % PER_NODE,
                            "Tags": ["v1", "eu"], "Meta": {"version": "1.2.3"}},
                "Check": {"CheckID": f"check-{number}", "Name": "HTTP", "ServiceID": f"{name}-{number}",
                          "Status": status, "Output": "HTTP GET http://localhost:8000/health: 200 OK Output: ok"}}
        with contextlib.suppress(ConnectionError), \
                contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.port)) as connection:
            connection.request("PUT", "/v1/catalog/register", json.dumps(body))
            return connection.getresponse().status == 200
        return False


def count_connections(port):
    with open("/proc/net/tcp", encoding="ascii") as f:
        rows = [line.split() for line in f]
    return sum(row[2].endswith(f":{port:04X}") and row[3] == "01" for row in rows)


def measure_idle(consul, server, seconds):
    """Returns the CPU shares of rollcalld and Consul, and the most connections between them."""
    pids = server.pid, consul.pid
    before, start, most = [machine.cpu_seconds(pid) for pid in pids], time.monotonic(), 0
    while time.monotonic() < start + seconds:
        most = max(most, count_connections(consul.port))
        time.sleep(0.2)
    return *((machine.cpu_seconds(pid) - cpu) / seconds for pid, cpu in zip(pids, before)), most


def measure_change(consul, server, number, status):
    dns, name = DnsClient(f"127.0.0.1:{server.port}"), f"new{number}.service.local"
    if not consul.register(number, f"new{number}", status):
        raise machine.Failure("Consul has rejected a registration")
    start = time.monotonic()
    servers.wait_for("the change", lambda: bool(dns.query_records(name)) == (status == "passing"))
    return time.monotonic() - start


def run(args, directory, progress):
    """Runs the benchmark and returns its report section."""
    if reason := Catalog.missing():
        raise machine.Failure(f"Consul is {reason}")
    count = args.services * PER_SERVICE
    progress.plan(args.seconds)
    with contextlib.ExitStack() as stack:
        consul = Catalog(directory)
        stack.callback(consul.stop)
        for number in range(count):
            servers.wait_for("Consul", lambda n=number: consul.register(n, f"svc{n % args.services}"))
        server = servers.Rollcalld(args.build, {"consul.import": f"http://127.0.0.1:{consul.port}",
                                                "store.type": "sqlite", "server.state_dir": directory})
        stack.callback(server.stop)
        servers.wait_for("the import", lambda: int(server.info()["state_passing"]) >= count)
        progress.step(f"following {args.services:,} services", args.seconds)
        cpu, consul_cpu, connections = measure_idle(consul, server, args.seconds)
        delays = [1000 * measure_change(consul, server, count + k // 2, ("passing", "critical")[k % 2])
                  for k in range(CHANGES)]
    goals = report.Goals()
    goals.at_most("idle CPU time, in percent of a core", 100 * cpu, 2, "{:.2f}")
    goals.at_most("connections to Consul", connections, 199, "{}")
    goals.at_most("longest delay of a change, in ms", max(delays), 1000, "{:.0f}")
    return "\n\n".join([
        f"Consul has {args.services:,} services with {PER_SERVICE} instances each, on {count // PER_NODE} nodes. It "
        f"used {100 * consul_cpu:.1f} % of a core while nothing changed. {CHANGES} consecutive changes took "
        f"{report.spread(delays, '{:.0f}')} ms from Consul's reply to rollcalld's DNS response.",
        "### Import from Consul: goals", goals.text()])
