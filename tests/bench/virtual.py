"""Measures virtual addresses: the failed requests of programs that keep an address, and the cost of one change among
1,000 services. Requires root. It uses the LAN and the clients of the failover benchmark.

Three hosts run the same client at the same time: against Consul, the plain name and the virtual name. When the
instances are replaced, the old ones stop 5 s after their deregistration, and the measurement starts then. The cost
of a change includes periodic work, such as saving the file."""

import collections
import contextlib
import os
import random
import signal
import socket
import statistics
import sys
import tempfile
import time
from pathlib import Path

import hosts
import machine
import report
import servers
import tools
from failover.clients import ALL_CLIENTS, DIRECT, ClientHost, compile_java
from failover.network import FailoverNetwork
from failover.summary import with_range
from failover.systems import HTTP, Consul, ConsulAgents, Rollcall, RollcallAgents, RollcallCluster
from failover.trial import LEAD_S
from rollcall_server import Server
from virtual_host import Rules

TITLE = "Virtual addresses"
DEFAULTS = {"pairs": 3, "seconds": 30, "services": 1000}
QUICK = {"pairs": 1, "seconds": 8, "services": 50}
PERIOD_MS, PREPARATION_S, RETIREMENT_S = 100, 10, 5
N_CONNECTIONS, N_CHANGES = 200, 100
CONSUL, PLAIN, VIRTUAL = "Consul 10 s", "plain name", "virtual name"
ONE, TWO = ("198.18.0.10",), ("198.18.0.10", "198.18.0.11")
CRASH, DEAD_HOST, REPLACE, PORTS = "crash", "dead-host", "replace", "ports"

# `goals` is {client: the most requests that may fail under the virtual name}.
Row = collections.namedtuple("Row", "title event addresses goals servers has_agents", defaults=(Rollcall, False))
AGENT_CLIENTS = ("curl", "python", "java", "nginx-upstream", "haproxy-static")
ROWS = (Row("crash", CRASH, ONE, {"java": 3}),
        Row("dead host", DEAD_HOST, ONE, {"once": 15}),
        Row("dead host, with agents", DEAD_HOST, ONE, dict.fromkeys(AGENT_CLIENTS, 6), Rollcall, True),
        Row("dead host, with agents and a cluster", DEAD_HOST, ONE, dict.fromkeys(AGENT_CLIENTS, 9), RollcallCluster,
            True),
        Row("all instances replaced", REPLACE, ONE, {"nginx-upstream": 0}),
        Row("instances on different ports", PORTS, ONE, {"java": 0}),
        Row("crash, with two addresses", CRASH, TWO, {"python": 0}))
SHARES = f"""import sys, urllib.request
opener = urllib.request.build_opener(urllib.request.ProxyHandler({{}}))
print(*(opener.open("http://" + sys.argv[1]).read().decode().strip() for _ in range({N_CONNECTIONS})))"""

Name = collections.namedtuple("Name", "title name name_servers")  # what a ClientHost needs of a system


class Trial:
    """One row, which the clients of all three names observe at the same time."""

    def __init__(self, row, has_consul, directory, cleanup):
        self.row, self.network = row, FailoverNetwork(directory, cleanup)
        network = self.network
        self.ports = dict.fromkeys(network.backends, 80)
        if row.event == PORTS:
            self.ports.update({host: 8080 + host.number for host in network.backends[:3]})
        agents = ConsulAgents(network) if has_consul else None
        network.start_backends(network.backends, self.ports)
        addresses = ", ".join(f"{address}:80" for address in row.addresses)
        service = RollcallAgents.service(HTTP) if row.has_agents else HTTP.lower()
        ours = row.servers(network, cleanup, config=f"[service {service}]\nvirtual = {addresses}\n")
        if row.has_agents:
            ours = RollcallAgents(ours)
        survivors = ours.name_servers[-1:]
        self.systems = [ours]
        self.names = {PLAIN: Name(PLAIN, ours.name, survivors),
                      VIRTUAL: Name(VIRTUAL, lambda check: f"virtual.{ours.name(check)}", survivors)}
        if has_consul:
            agents.join()
            self.systems.append(Consul(agents, CONSUL))
            self.names[CONSUL] = self.systems[-1]
        self.hosts = {title: ClientHost(host, DIRECT, [name], row.goals, PERIOD_MS)
                      for host, (title, name) in zip(network.clients, self.names.items())}
        host = self.hosts[VIRTUAL].host
        host.ip(f"route add default via {network.rollcall_host.address}")
        self.rules = Rules(host, f"{survivors[0].address}:5380", directory)
        cleanup.callback(self.rules.close)

    def register(self, backends, is_new):
        for system in self.systems:
            for host in backends:
                system.register(host, HTTP, is_new, self.ports[host])

    def prepare(self):
        first = self.network.backends[:2] if self.row.event == REPLACE else self.network.backends
        self.register(first, is_new=False)
        self.rules.start()
        for title, client in self.hosts.items():
            if title != VIRTUAL:
                lookup = ("getent", "hosts", self.names[title].name(HTTP))
                seen = set()  # Consul returns three addresses at a time.
                servers.wait_for(title, lambda: seen.update(client.host.output(*lookup).splitlines()) or
                                 len(seen) == len(first))
        servers.wait_for("the rules", lambda: sum(len(self.rules.targets(address) or ())
                                                  for address in self.row.addresses) == len(first))

    def shares(self):
        """Returns {title: the connections of each backend}."""
        outputs = {title: client.host.output(sys.executable, "-c", SHARES, self.names[title].name(HTTP))
                   for title, client in self.hosts.items()}
        return {title: [output.count(f'"{host.address}"') for host in self.network.backends]
                for title, output in outputs.items()}

    def cause_event(self):
        network = self.network
        if self.row.event == CRASH:
            network.signal_subject(signal.SIGKILL)
        elif self.row.event == DEAD_HOST:
            network.cut_subject()
        elif self.row.event == REPLACE:
            self.register(network.backends[2:], is_new=False)
            time.sleep(1)
            for system in self.systems:
                for host in network.backends[:2]:
                    system.deregister(host)
            time.sleep(RETIREMENT_S)
            for host in network.backends[:2]:
                network.processes[host].kill()

    def failures(self, seconds, classes):
        """Returns {(client, title): the number of requests that failed or were slow}, from before the event until
        `seconds` after its end."""
        clients = self.hosts.values()
        for client in clients:
            client.start(classes)
        servers.wait_for("the clients to start", lambda: all(client.is_ready() for client in clients))
        for client in clients:
            client.begin()
        time.sleep(random.uniform(*LEAD_S))
        since = time.time()
        self.cause_event()
        until = time.time() + seconds
        time.sleep(seconds)
        for client in clients:
            client.end()
        result = {}
        for title, client in self.hosts.items():
            client.wait()
            for (program, _, _), requests in client.requests().items():
                counted = [request for request in requests if since - PERIOD_MS / 1000 <= request.start < until]
                if len(counted) < 0.9 * seconds * 1000 / PERIOD_MS:
                    raise machine.Failure(f"{self.row.title}: only {len(counted)} requests to the {title}")
                result[program, title] = sum(request.backend is None for request in counted)
        return result


# ── the cost of a change ──

def cpu_ms(pid):
    """Includes the children that have ended, such as nft."""
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    return sum(map(int, fields[11:15])) * 1000 / os.sysconf("SC_CLK_TCK")


def is_accepted(address):
    with socket.socket() as connection:
        return connection.connect_ex((address, 80)) == 0


def measure_changes(n_services, directory, cleanup):
    """Removes and adds the only working instance of a service in turn. Returns the CPU time of a change, on the host
    and in the server, and the times until connections followed, all in ms."""
    client, remote = cleanup.enter_context(contextlib.closing(hosts.Hosts(2)))
    client.run("ip", "route", "add", "default", "via", remote.address)
    addresses = [f"198.18.{i // 250}.{i % 250 + 1}" for i in range(n_services)]
    server = Server(config="".join(f"[service s{i}]\nvirtual = {address}:80\n" for i, address in enumerate(addresses)),
                    registry=f"{remote.address}:5380", options={"registry.insecure": "yes", "server.log_level": "warn"})
    cleanup.callback(server.clean)
    with remote:
        server.start()
        cleanup.enter_context(socket.create_server((remote.address, 8000), backlog=4096))
        for i in range(n_services):
            for port in range(8001, 8005):
                server.call("REGISTER", f"s{i}", remote.address, port, "PRIORITY", 1)
    rules = Rules(client, f"{remote.address}:5380", directory)
    cleanup.callback(rules.close)
    rules.start()
    servers.wait_for("the rules", lambda: rules.targets(addresses[-1]))
    pids, delays = (rules.process.pid, server.pid), []
    before = [cpu_ms(pid) for pid in pids]
    for i in random.choices(range(n_services), k=N_CHANGES // 2):
        for is_added, words in ((True, ("REGISTER", f"s{i}", remote.address, 8000, "ID", "a")),
                                (False, ("DEREGISTER", f"s{i}", "a"))):
            time.sleep(0.2)
            with client:
                start = time.monotonic()
                server.call(*words)
                while is_accepted(addresses[i]) != is_added and time.monotonic() < start + 10:
                    time.sleep(0.002)
                delays.append(1000 * (time.monotonic() - start))
    return *((cpu_ms(pid) - start) / N_CHANGES for pid, start in zip(pids, before)), delays


# ── the report ──

def text(args, titles, failures, shares, changes):
    goals = report.Goals()
    rows = []
    for row in ROWS:
        for client, goal in row.goals.items():
            case, runs = f"{ALL_CLIENTS[client].title}; {row.title}", failures[row.title]
            rows.append([case, *(with_range([run[client, title] for run in runs], 0) for title in titles)])
            goals.at_most(case, max(run[client, VIRTUAL] for run in runs), goal, "{:.0f}")
    rows.append([f"Shares of {N_CONNECTIONS} glibc connections, in the first run",
                 *("/".join(map(str, shares[0][title])) for title in titles)])
    deviation = max(abs(100 * count / N_CONNECTIONS - 25) for run in shares for count in run[VIRTUAL])
    goals.at_most("Deviation of a share", deviation, 5, "{:.1f} points")
    host_ms, server_ms, delays = changes
    goals.at_most(f"CPU time of one change among {args.services:,} services", host_ms + server_ms, 50, "{:.1f} ms")
    goals.at_most("Time until connections follow a change, median", statistics.median(delays), 100, "{:.0f} ms")
    return "\n\n".join([
        f"Runs: {args.pairs}. Each client sends {1000 // PERIOD_MS} requests per second, for {args.seconds:g} s "
        "after the event. Cells have the median and the range, and the goals apply to the worst run.",
        report.table(["Failed or slow requests", *titles], rows),
        f"A change takes {host_ms:.1f} ms of CPU time on the host, including nft and conntrack, and "
        f"{server_ms:.1f} ms in the server. The slowest of {N_CHANGES} changes took effect after {max(delays):.0f} ms.",
        goals.text()])


@contextlib.contextmanager
def scope(directory):
    with tempfile.TemporaryDirectory(dir=directory) as own, contextlib.ExitStack() as cleanup:
        yield Path(own), cleanup


def run(args, directory, progress):
    programs = ("nft", "conntrack", "javac", "nginx", "haproxy", "curl")
    missing = [program for program in programs if tools.find(program) is None]
    if reason := hosts.skip_reason() or missing and f"not installed: {', '.join(missing)}":
        raise machine.Failure(reason)
    os.environ.update(ROLLCALLD=os.path.join(args.build, "rollcalld"), ROLLCALL=os.path.join(args.build, "rollcall"))
    has_consul = "consul" in args.servers and tools.find("consul") is not None
    compile_java(directory)
    progress.plan(args.pairs * len(ROWS) * (args.seconds + PREPARATION_S))
    with scope(directory) as own:
        changes = measure_changes(args.services, *own)
    failures, shares = collections.defaultdict(list), []
    for number in range(args.pairs):
        for row in ROWS:
            progress.step(f"virtual: {row.title}, run {number + 1} of {args.pairs}", args.seconds + PREPARATION_S)
            with scope(directory) as own:
                trial = Trial(row, has_consul, *own)
                trial.prepare()
                if row is ROWS[0]:
                    shares.append(trial.shares())
                failures[row.title].append(trial.failures(args.seconds, directory))
    return text(args, [CONSUL] * has_consul + [PLAIN, VIRTUAL], failures, shares, changes)
