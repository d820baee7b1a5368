"""Compares the cost of everything but authoritative queries with that in an earlier release; paths.py has those.

Each round starts new servers and gives both releases the same load, in random order. The metric is the CPU time of all
threads. The two servers with health checks run at the same time, because probes cannot be sent in slices.

There are 31 rounds, because with 11 a ratio can be off by 15 %."""

import contextlib
import json
import os
import random
import tempfile
import time
import urllib.request
from collections import defaultdict
from statistics import median

import checks
import forward
import machine
import names
import report
import servers
import tools
from etcd_server import Etcd

TITLE = "Comparison with the previous release"
DEFAULTS = {"pairs": 31, "seconds": 0.25, "services": 3000}
QUICK = {"pairs": 1, "seconds": 0.1, "services": 5}
LIMIT = 1.1
FORWARDED_NAMES = 1000
CHECKED_SHARE = 0.1  # of the instances; by default, the server slows down more than a few thousand checks
PROBE_SLICES = 8     # A measurement of probes lasts this many times as long as the others.
LEASE = ("TTL", "24h")
PROBES = {"HTTP probe": ("http://", CHECKED_SHARE), "TCP probe": ("tcp://", CHECKED_SHARE),
          "HTTP probe with a body of 150 kB": ("http:///large", CHECKED_SHARE / 10)}
HTTP_CONNECTIONS = 16
REGISTER = "/v1/agent/service/register"
HTTP_REQUESTS = {"reads": ("GET", "/v1/health/service/user_service?passing"), "registrations": (
    "PUT", REGISTER,
    json.dumps({"Name": "load@", "ID": "load-@", "Address": "10.0.0.1", "Port": 80, "Check": {"TTL": "1h"}}))}


class Bench:
    def __init__(self, args, directory, progress):
        self.args, self.directory, self.progress = args, directory, progress
        self.builds = {"previous": args.baseline, "current": args.build}
        self.count = args.services * names.PER_SERVICE
        self.results = defaultdict(lambda: defaultdict(list))  # row -> release -> the value in each round

    def start(self, stack, release, options=None):
        server = servers.Rollcalld(self.builds[release], options)
        stack.callback(server.stop)
        return server

    def measure(self, what, release, server, action):
        """Records the server's CPU time for each of the operations whose number action() returns."""
        before = machine.settled_seconds(server.pid)
        operations = action()
        cpu = machine.settled_seconds(server.pid) - before
        self.results[f"{what}, µs"][release].append(cpu * 1e6 / operations)

    def load(self, server, workload, count, *words):
        process = servers.load(self.args.build, server.registry, workload, 0, count, 0, 0, *words)
        return servers.finish(process)["requests"]

    # ── cases; each measures one release once ──

    def memory_store(self, stack, release):
        server = self.start(stack, release)
        empty = machine.rss_bytes(server.pid)
        self.measure("REGISTER", release, server, lambda: self.load(server, "register", self.count, *LEASE))
        self.results["memory per instance, bytes"][release].append((machine.rss_bytes(server.pid) - empty) / self.count)
        self.measure("RENEW", release, server, lambda: self.load(server, "renew", self.count))

    def sqlite_store(self, stack, release):
        directory = stack.enter_context(tempfile.TemporaryDirectory(dir=self.directory))
        options = {"store.type": "sqlite", "store.path": os.path.join(directory, "registry.db")}
        server = self.start(stack, release, options)
        self.measure("REGISTER with SQLite", release, server, lambda: self.load(server, "register", self.count, *LEASE))
        server.stop()
        server = self.start(stack, release, options)
        cpu = machine.settled_seconds(server.pid)
        self.results["startup with SQLite, per instance, µs"][release].append(cpu * 1e6 / self.count)

    def etcd_store(self, stack, release):
        self.etcd.ctl("del", "", "--from-key=true")
        server = self.start(stack, release,
                            {"store.type": "etcd", "etcd.node": "bench", "etcd.endpoints": self.etcd.endpoints})
        self.measure("REGISTER with etcd", release, server,
                     lambda: self.load(server, "register", self.args.services, *LEASE))

    def http(self, stack, release):
        server = self.start(stack, release, {"http.listen": "127.0.0.1:0"})
        for n in range(names.PER_SERVICE):
            body = {"Name": "user_service", "ID": f"user_service-{n}", "Address": f"10.0.0.{n}", "Port": 80,
                    "Tags": ["v1"], "Meta": {"version": "1.0"}, "Check": {"TTL": "1h", "Status": "passing"}}
            urllib.request.urlopen(urllib.request.Request(f"http://127.0.0.1:{server.http}{REGISTER}",
                                                          json.dumps(body).encode(), method="PUT"), timeout=30).close()
        for what, request in HTTP_REQUESTS.items():
            self.measure(f"HTTP {what}", release, server, lambda: self.http_load(server, request))

    def http_load(self, server, request):
        seen = machine.run_json([f"{self.args.build}/tests/bench/http_load", "127.0.0.1", str(server.http),
                                 str(HTTP_CONNECTIONS), str(self.args.seconds), *request], machine.LOAD_CORE)
        if seen["errors"]:
            raise machine.Failure(f"http_load: {seen}")
        return seen["requests"]

    def forwarding(self, stack, release):
        path = os.path.join(self.directory, "names")
        with open(path, "w", encoding="ascii") as f:
            f.writelines(f"{names.service(n)}.{forward.OUTSIDE} A 1\n" for n in range(FORWARDED_NAMES))
        generator = servers.Generator(self.args.build, path)
        stack.callback(generator.stop)
        server = self.start(stack, release, {"forward.upstreams": f"127.0.0.1:{generator.do('upstream')['port']}"})
        generator.warm(server)
        load = (server.port, self.args.seconds, self.args.window)
        self.measure("forwarded query, cache hit", release, server,
                     lambda: generator.do("saturate", *load, 1)["all_answers"])
        self.measure("forwarded query, cache miss", release, server,
                     lambda: generator.do("fresh", *load)["all_answers"])

    # ── health checks ──

    def start_checks(self, stack, release, kind):
        check, share = PROBES[kind]
        target = checks.Target(self.args.build)
        stack.callback(target.stop)
        server = self.start(stack, release)
        count = max(1, int(self.count * share))
        interval = " interval=100ms" * self.args.quick
        self.load(server, "target", count, target.port, *LEASE, "CHECK", json.dumps(check + interval))
        servers.wait_for("the initial health checks", lambda: int(server.info()["state_passing"]) == count)
        return server

    def probes(self, stack, kind):
        def sample():
            return {release: (machine.cpu_seconds(server.pid), int(server.info()["probes_started"]))
                    for release, server in running.items()}

        running = {release: self.start_checks(stack, release, kind) for release in self.builds}
        time.sleep(0 if self.args.quick else 2 * int(running["current"].info()["check_interval_ms"]) / 1000)
        for _ in range(self.args.pairs):
            before = sample()
            time.sleep(PROBE_SLICES * self.args.seconds)
            for release, (cpu, probes) in sample().items():
                cpu_before, probes_before = before[release]
                cost_us = (cpu - cpu_before) * 1e6 / max(1, probes - probes_before)
                self.results[f"{kind}, µs"][release].append(cost_us)

    def rounds(self, cases):
        order = random.Random(1)
        for number in range(self.args.pairs):
            self.progress.step(f"both releases, round {number + 1}", 10)
            for case in cases:
                for release in order.sample(list(self.builds), len(self.builds)):
                    with contextlib.ExitStack() as stack:
                        case(stack, release)

    def run(self):
        probes_s = self.args.pairs * PROBE_SLICES * self.args.seconds + 15
        self.progress.plan(10 * self.args.pairs + len(PROBES) * probes_s)
        cases = [self.memory_store, self.sqlite_store, self.http, self.forwarding]
        with contextlib.ExitStack() as stack:
            if tools.find("etcd") is not None:
                self.etcd = Etcd()
                stack.callback(self.etcd.clean)
                self.etcd.start()
                cases.append(self.etcd_store)
            self.rounds(cases)
        for kind in PROBES:
            self.progress.step(f"both releases, {kind}", probes_s)
            with contextlib.ExitStack() as stack:
                self.probes(stack, kind)


def text(bench):
    rows, worst = [], 0
    for what, seen in bench.results.items():
        ratios = [new / old for new, old in zip(seen["current"], seen["previous"]) if old > 0] or [1]
        rows.append((what, report.spread(seen["previous"]), report.spread(seen["current"]), report.spread(ratios)))
        worst = max(worst, median(ratios))
    goals = report.Goals()
    goals.at_most("highest ratio", worst, LIMIT, "{:.2f}")
    previous = servers.version(bench.args.baseline)
    return "\n\n".join([
        f"CPU time of the server for each operation, with {bench.count:,} instances, and a tenth of them with etcd or "
        f"with default checks, or a hundredth with large bodies. Medians with quartiles of {bench.args.pairs} rounds; "
        "ratios compare measurements from the same round. "
        "For authoritative queries, see the [query paths](#query-paths).",
        report.table(("", previous, servers.version(bench.args.build), "ratio"), rows), goals.text()])


def run(args, directory, progress):
    """Runs the benchmark and returns its report section."""
    if args.baseline is None:
        raise machine.Failure("release needs --baseline; `make bench-release` builds one")
    bench = Bench(args, directory, progress)
    bench.run()
    return text(bench)
