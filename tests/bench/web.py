"""Benchmarks the HTTP API: registrations and reads compared with Consul 1.10, thousands of blocking queries and event
streams (watchers) on one service, and their effect on DNS queries.

The server and the load each have one core. Throughput is reported per second of server CPU time, which is insensitive
to other load on the machine."""

import json
import os
import resource
import subprocess
import time
import urllib.request
from statistics import median

import machine
import report
import servers

TITLE = "HTTP"
DEFAULTS = {"pairs": 7, "seconds": 1.0, "services": 10000, "large": 0}
QUICK = {"pairs": 1, "seconds": 0.1, "services": 50, "large": 0}
CONSUL = {"registrations": 191, "reads": 5800}  # requests per second of Consul 1.10.12, with one core for the client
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
        self.rates = {"registrations": [], "reads": []}
        self.walls = {"registrations": [], "reads": []}

    def start(self):
        clients = 2 * self.args.services + 100
        self.open.append(servers.Rollcalld(self.args.build, {
            "registry.clients": 100, "dns.tcp_clients": 10, "health.max_probes": 10,
            "http.listen": "127.0.0.1:0", "http.clients": clients, "http.clients_per_address": clients}))
        self.fill(self.open[-1])
        return self.open[-1]

    def stop(self):
        while self.open:
            self.open.pop().stop()

    def load(self, connections, seconds, *request):
        return machine.start([f"{self.args.build}/tests/bench/http_load", "127.0.0.1", str(self.server.http),
                              str(connections), str(seconds), *request], machine.LOAD_CORE, stdout=subprocess.PIPE,
                             text=True)

    def measure(self, key, *request):
        before = machine.cpu_seconds(self.server.pid)
        seen = finish(self.load(CONNECTIONS, self.args.seconds, *request))
        self.rates[key].append(seen["requests"] / (machine.cpu_seconds(self.server.pid) - before))
        self.walls[key].append(seen["requests"] / seen["seconds"])

    def fill(self, server):
        for n in range(INSTANCES):
            body = {"Name": "user_service", "ID": f"user_service-{n}", "Address": f"10.0.0.{n}", "Port": 80,
                    "Tags": ["v1"],
                    "Meta": {"version": "1.0"}, "Check": {"TTL": "1h", "Status": "passing"}}
            request = urllib.request.Request(url(server, "/v1/agent/service/register"), json.dumps(body).encode(),
                                             method="PUT")
            urllib.request.urlopen(request, timeout=30).close()

    def watch(self):
        """Opens equal numbers of blocking queries and event streams, and measures their memory and idle CPU use."""
        n, server = self.args.services, self.server
        with urllib.request.urlopen(url(server, "/v1/health/service/user_service"), timeout=30) as reply:
            index = reply.headers["X-Consul-Index"]
        rss = machine.rss_bytes(server.pid)
        self.watchers = [self.load(n, 0, "GET", f"/v1/health/service/user_service?index={index}&wait=600s"),
                         self.load(n, 0, "GET", "/v1/events?service=user_service")]
        for load in self.watchers:
            load.stdout.readline()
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
        for load in self.watchers:
            finish(load)
        self.wake = machine.cpu_seconds(self.server.pid) - before

    def run(self, directory):
        for n in range(self.args.pairs):
            self.progress.say(f"HTTP: round {n + 1} of {self.args.pairs}")
            self.measure("reads", "GET", "/v1/health/service/user_service?passing")
            self.measure("registrations", "PUT", "/v1/agent/service/register", json.dumps(
                {"Name": "load@", "ID": f"load-{n}-@", "Address": "10.0.0.1", "Port": 80, "Check": {"TTL": "1h"}}))
        self.progress.say(f"HTTP: {self.args.services} blocking queries and as many event streams")
        self.stop()
        self.alone, self.server = self.start(), self.start()  # identical, except that only one gets watchers
        self.watch()
        self.progress.say("HTTP: DNS queries with watchers")
        self.measure_queries(directory)
        self.change()


def url(server, path):
    return f"http://127.0.0.1:{server.http}{path}"


def max_watchers(wanted):
    """Limits the number of pairs of a blocking query and an event stream to what RLIMIT_NOFILE allows."""
    most = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    return wanted if most == resource.RLIM_INFINITY else min(wanted, (most - RESERVED_FILES) * 3 // 8)


def finish(load):
    line = ""
    for line in load.stdout:
        pass
    load.stdout.close()
    if load.wait() != 0:
        raise machine.Failure(f"http_load failed: {line}")
    return json.loads(line)


def text(bench):
    n = bench.args.services
    rows = [(key, report.spread(bench.rates[key], "{:,.0f}"), report.spread(bench.walls[key], "{:,.0f}"),
             f"{CONSUL[key]:,}")
            for key in ("registrations", "reads")]
    goals = report.Goals()
    for key in ("registrations", "reads"):
        goals.at_least(f"{key}, relative to Consul", median(bench.rates[key]) / CONSUL[key], 10, "{:.1f}")
    goals.at_most("memory per watcher, KiB", bench.bytes / 1024, 20, "{:.1f}")
    goals.at_most(f"CPU to notify {2 * n:,} watchers of a change, s", bench.wake, 1, "{:.2f}")
    goals.at_most("worker CPU per DNS query, with watchers relative to without", median(bench.queries), 1.1)
    return "\n\n".join([
        f"Registrations in memory, and reads of a service with {INSTANCES} instances, over {CONNECTIONS} connections.",
        report.table(("", "per CPU second", "per elapsed second", "Consul 1.10"), rows),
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
