"""Benchmarks etcd import and export: the latency from a put until DNS serves it (compared with a plain etcd watch), the
cost of the initial import, and the time to export all instances."""

import contextlib
import os
import time
from statistics import median

import machine
import names
import processes
import report
import servers
import tools
from etcd_server import Etcd
from servers import finish, load

TITLE = "Import and export"
DEFAULTS = {"pairs": 5, "seconds": 2.0, "services": 5000}
QUICK = {"pairs": 1, "seconds": 0.2, "services": 30}
PAUSE_US = 2000   # pause between latency samples
SAMPLES_PER_S = 60   # approximate, for each of etcd and DNS
FOUND_RATIO = 2.5  # the goal for the latency of DNS, relative to that of a watch
LOAD_S = 1        # CPU time goal for importing 50,000 instances at startup
IMPORT = "plain:/bench"
KINDS = {"a standalone server": {"store.type": "memory"},
         "a cluster node": {"store.type": "etcd", "etcd.node": "bench"}}


class Bench:
    def __init__(self, args, progress):
        self.args, self.progress = args, progress
        self.delays = {kind: [] for kind in KINDS}
        if tools.find("etcd") is None:
            raise machine.Failure("exchange needs etcd (Debian packages etcd-server and etcd-client)")
        self.etcd = Etcd(syncs=True)
        self.servers = {}
        self.loads = []

    def close(self):
        for server in self.servers.values():
            server.stop()
        self.etcd.clean()

    def start(self, kind, **options):
        self.servers[kind] = server = servers.Rollcalld(self.args.build,
                                                        {"etcd.endpoints": self.etcd.endpoints, **options})
        machine.spread(server.pid)
        return server

    def found(self, kind):
        self.progress.step("exchange: import latency", self.args.seconds)
        count = max(5, int(self.args.seconds * SAMPLES_PER_S))
        self.delays[kind].append(machine.run_json([os.path.join(self.args.build, "tests/bench/beside_etcd"), "found",
                                                   str(count), str(PAUSE_US), self.etcd.endpoints,
                                                   str(self.servers[kind].port)]))

    def load(self):
        """Measures the CPU time of startup, which includes the complete initial import."""
        count = self.args.services * names.PER_SERVICE
        self.progress.step("exchange: initial import", 5)
        machine.run_json([os.path.join(self.args.build, "tests/bench/beside_etcd"), "fill", str(count),
                          self.etcd.endpoints])
        for _ in range(self.args.pairs):
            server = self.start("load", **{"etcd.import": IMPORT, "store.type": "memory"})
            self.loads.append(processes.cpu_seconds(server.pid))
            if server.info()["import_instances"] != str(count):
                raise machine.Failure("the initial import is incomplete")
            server.stop()

    def export(self):
        """Registers instances in bulk and measures the time until all of them are exported."""
        count = self.args.services * names.PER_SERVICE
        self.progress.step("exchange: export", 5)
        server = self.start("export", **{"etcd.export": "plain:/svc"})
        begin = time.monotonic()
        finish(load(self.args.build, server.registry, "register", 0, count, 0, 0, "TTL", "10m"))
        registered, cpu = time.monotonic(), processes.cpu_seconds(server.pid)
        servers.wait_for("the export", lambda: server.info()["export_keys"] == str(count)
                         and server.info()["export_pending"] == "0", 120)
        self.export_s, self.register_s = time.monotonic() - begin, registered - begin
        self.export_cpu_s = processes.cpu_seconds(server.pid) - cpu

    def run(self):
        self.progress.plan(15 + 2 * self.args.pairs * self.args.seconds)
        self.etcd.start()
        self.load()
        self.etcd.ctl("del", "", "--from-key=true")
        for kind, options in KINDS.items():
            self.start(kind, **{"etcd.import": IMPORT, **options})
        for _ in range(self.args.pairs):
            for kind in KINDS:
                self.found(kind)
        self.export()


def text(bench):
    goals, rows = report.Goals(), []
    for kind, delays in bench.delays.items():
        ms = {(source, what): [w[source][what] / 1000 for w in delays] for source in ("etcd", "dns")
              for what in ("p50", "p99")}
        rows += [(f"{what}{kind}", *(report.spread(ms[source, p]) for p in ("p50", "p99")))
                 for source, what in (("etcd", "until the etcd watch event, with "), ("dns", "until answered by "))]
        ratio = median(dns / etcd for dns, etcd in zip(ms["dns", "p50"], ms["etcd", "p50"]))
        goals.at_most(f"put until DNS answers, {kind}, p50, relative to the watch event", ratio, FOUND_RATIO, "{:.2f}")
    count = bench.args.services * names.PER_SERVICE
    goals.at_most(f"CPU seconds to import {count:,} instances at startup", median(bench.loads), LOAD_S, "{:.2f}")
    return "\n\n".join([
        f"One etcd member, {bench.args.pairs} rounds; medians, with quartiles. Each key is a new service, which is "
        "queried repeatedly until it resolves.",
        report.table(("latency from an etcd put, ms", "p50", "p99"), rows),
        f"{count:,} instances were exported to etcd within {bench.export_s:.1f} s of the first registration. "
        f"Registering took {bench.register_s:.1f} s, and the rest of the export used {bench.export_cpu_s:.2f} s of "
        "CPU.",
        "### Import and export goals", goals.text()])


def run(args, _, progress):
    """Runs the benchmark and returns its report section."""
    with contextlib.closing(Bench(args, progress)) as bench:
        bench.run()
    return text(bench)
