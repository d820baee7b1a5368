"""Benchmarks the HTTP API: registrations and reads compared with Consul, thousands of blocking queries and event
streams (watchers) on one service, and their effect on DNS queries.

The server and the load each have one core. Throughput is reported per second of server CPU time, which is insensitive
to other load on the machine."""

import contextlib
import json
import os
import resource
import subprocess
import time
import urllib.request
from collections import defaultdict
from statistics import median

import machine
import report
import servers

TITLE = "HTTP"
DEFAULTS = {"pairs": 7, "seconds": 1.0, "services": 10000, "large": 0}
QUICK = {"pairs": 1, "seconds": 0.1, "services": 50, "large": 0}
CONNECTIONS = 16
INSTANCES = 10
IDLE_S = 1.0
RESERVED_FILES = 1200  # file descriptors that the server needs for other purposes
SLICES = 8  # pairs of DNS measurements per round


class Bench:
    def __init__(self, args, progress):
        self.args, self.progress = args, progress
        self.open = []
        self.server = self.start()
        self.queries, self.query_us = [], []
        self.rates = defaultdict(list)  # (server, kind of request) -> requests per CPU second in each round

    def start(self):
        clients = 2 * self.args.services + 100
        self.open.append(servers.Rollcalld(self.args.build, {
            "registry.clients": 100, "dns.tcp_clients": 10, "health.max_probes": 10,
            "http.listen": "127.0.0.1:0", "http.clients": clients, "http.clients_per_address": clients}))
        fill(self.open[-1])
        return self.open[-1]

    def stop(self):
        while self.open:
            self.open.pop().stop()

    def load(self, connections, seconds, *request):
        return load(self.args.build, self.server, connections, seconds, *request)

    def measure(self, server, key, request):
        before = machine.cpu_seconds(server.pid)
        seen = saturate(self.args.build, server, self.args.seconds, request)
        self.rates[server.name, key].append(seen["requests"] / (machine.cpu_seconds(server.pid) - before))

    def start_consul(self, directory):
        consul = servers.Consul(directory, 0)
        self.open.append(consul)
        servers.wait_for("Consul", lambda: has_leader(consul))
        fill(consul)
        return consul

    def throughput(self, directory):
        """All reads come first, because Consul is still busy for a while after a series of registrations."""
        running = [self.server]
        if "consul" in self.args.servers and servers.Consul.missing() is None:
            running.append(self.start_consul(directory))
        for key in ("reads", "registrations"):
            for n in range(self.args.pairs):
                self.progress.say(f"HTTP: {key}, round {n + 1} of {self.args.pairs}")
                for server in running:
                    self.measure(server, key, requests(n)[key])

    def watch(self):
        """Opens equal numbers of blocking queries and event streams, and measures their memory and idle CPU use."""
        n, server = self.args.services, self.server
        with urllib.request.urlopen(url(server, "/v1/health/service/user_service"), timeout=30) as reply:
            index = reply.headers["X-Consul-Index"]
        rss = machine.rss_bytes(server.pid)
        self.watchers = [self.load(n, 0, "GET", f"/v1/health/service/user_service?index={index}&wait=600s"),
                         self.load(n, 0, "GET", "/v1/events?service=user_service")]
        for watchers in self.watchers:
            watchers.stdout.readline()
        while int(server.info()["http_waiting"]) < 2 * n:
            time.sleep(0.05)
        self.bytes = (machine.rss_bytes(server.pid) - rss) / (2 * n)
        before = machine.cpu_seconds(server.pid)
        time.sleep(IDLE_S)
        self.idle = (machine.cpu_seconds(server.pid) - before) / IDLE_S

    def measure_queries(self, directory):
        """Compares the worker's CPU time per DNS query on servers with and without watchers."""
        path = os.path.join(directory, "names")
        with open(path, "w", encoding="ascii") as f:
            f.write(f"user-service.service.local A {INSTANCES}\n")
        generator = servers.Generator(self.args.build, path)
        try:
            for server in (self.alone, self.server):
                generator.warm(server)
            for n in range(SLICES * self.args.pairs):
                pair = [self.alone, self.server][::1 if n % 2 == 0 else -1]
                us = {server: self.query(generator, server) for server in pair}
                self.queries.append(us[self.server] / us[self.alone])
                self.query_us.append(us[self.server])
        finally:
            generator.stop()

    def query(self, generator, server):
        before = machine.cpu_by_thread(server.pid)
        seen = generator.do("saturate", server.port, self.args.seconds / 4, self.args.window, 1)
        if seen["all_answers"] == 0 or seen["wrong"] > 0:
            raise machine.Failure(f"missing or incorrect DNS responses with watchers: {seen}")
        return machine.worker_seconds(before, machine.cpu_by_thread(server.pid), server.pid) * 1e6 / seen["all_answers"]

    def change(self):
        """Measures the CPU time needed to deliver one change to all watchers."""
        before = machine.cpu_seconds(self.server.pid)
        self.server.call("REGISTER user_service 10.0.1.1 80")
        for watchers in self.watchers:
            finish(watchers)
        self.wake = machine.cpu_seconds(self.server.pid) - before

    def run(self, directory):
        self.throughput(directory)
        self.progress.say(f"HTTP: {self.args.services} blocking queries and as many event streams")
        self.stop()
        self.alone, self.server = self.start(), self.start()  # identical, except that only one gets watchers
        self.watch()
        self.progress.say("HTTP: DNS queries with watchers")
        self.measure_queries(directory)
        self.change()


def url(server, path):
    return f"http://127.0.0.1:{server.http}{path}"


def has_leader(consul):
    with contextlib.suppress(OSError), urllib.request.urlopen(url(consul, "/v1/status/leader"), timeout=30) as reply:
        return json.load(reply) != ""
    return False


def fill(server):
    for n in range(INSTANCES):
        body = {"Name": "user_service", "ID": f"user_service-{n}", "Address": f"10.0.0.{n}", "Port": 80, "Tags": ["v1"],
                "Meta": {"version": "1.0"}, "Check": {"TTL": "1h", "Status": "passing"}}
        request = urllib.request.Request(url(server, "/v1/agent/service/register"), json.dumps(body).encode(),
                                         method="PUT")
        urllib.request.urlopen(request, timeout=30).close()


def requests(number):
    """Returns the arguments of http_load for each kind of request. Round `number` registers IDs of its own."""
    body = {"Name": "load@", "ID": f"load-{number}-@", "Address": "10.0.0.1", "Port": 80, "Check": {"TTL": "1h"}}
    return {"reads": ("GET", "/v1/health/service/user_service?passing"),
            "registrations": ("PUT", "/v1/agent/service/register", json.dumps(body))}


def load(build, server, connections, seconds, *request):
    return machine.start([f"{build}/tests/bench/http_load", "127.0.0.1", str(server.http), str(connections),
                          str(seconds), *request], machine.LOAD_CORE, stdout=subprocess.PIPE, text=True)


def saturate(build, server, seconds, request):
    """Sends one of requests() for `seconds`, and returns the counters."""
    return finish(load(build, server, CONNECTIONS, seconds, *request))


def max_watchers(wanted):
    """Limits the number of pairs of a blocking query and an event stream to what RLIMIT_NOFILE allows."""
    most = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    return wanted if most == resource.RLIM_INFINITY else min(wanted, (most - RESERVED_FILES) * 3 // 8)


def finish(process):
    line = ""
    for line in process.stdout:
        pass
    process.stdout.close()
    if process.wait() != 0:
        raise machine.Failure(f"http_load failed: {line}")
    return json.loads(line)


def text(bench):
    n = bench.args.services
    rows = [(key, name, report.spread(rates, "{:,.0f}")) for (name, key), rates in bench.rates.items()]
    goals = report.Goals()
    for key in ("registrations", "reads"):
        if ratios := [a / b for a, b in zip(bench.rates["rollcalld", key], bench.rates["consul", key])]:
            goals.at_least(f"{key}, relative to Consul", median(ratios), 10, "{:.1f}")
    goals.at_most("memory per watcher, KiB", bench.bytes / 1024, 20, "{:.1f}")
    goals.at_most("CPU time to notify a watcher of a change, relative to a read",
                  bench.wake / (2 * n) * median(bench.rates["rollcalld", "reads"]), 3.5, "{:.1f}")
    goals.at_most("worker CPU per DNS query, with watchers relative to without", median(bench.queries), 1.1)
    return "\n\n".join([
        f"Peer: {machine.version('consul', 'version') or 'none'}, as one in-memory server (`-dev`). "
        f"Registrations in memory, and reads of a service with {INSTANCES} instances, over {CONNECTIONS} connections.",
        report.table(("request", "server", "per CPU second"), rows),
        f"{n:,} blocking queries and {n:,} event streams on one service: {bench.bytes / 1024:.1f} KiB per watcher, "
        f"{bench.idle * 1000:.1f} ms of CPU per second when idle, and {bench.wake:.2f} s of CPU to deliver a change to "
        "all of them.",
        f"A DNS query (A x {INSTANCES}) takes {report.spread(bench.query_us)} µs of worker CPU with these watchers, "
        f"{report.spread(bench.queries, '{:.3f}')} times as much as without them ({len(bench.queries)} pairs of "
        "measurements).", "### HTTP goals", goals.text()])


def run(args, directory, progress):
    args.services = max_watchers(args.services)
    bench = Bench(args, progress)
    try:
        bench.run(directory)
    finally:
        bench.stop()
    return text(bench)
