"""Measures memory use, registration throughput and DNS latency with a million leases.

The control thread and the write load share one core. The DNS worker and a low-priority query generator share the other,
so latency reflects contention between the threads rather than CPU scheduling. The generator queries unchanging services
at a fixed rate.

The generator spins under SCHED_IDLE, so the worker preempts it at once and the core never sleeps. On a virtual
machine, waking a core can take milliseconds."""

import contextlib
import os
import time
from statistics import median

import machine
import names
import report
import servers
from servers import finish, load

TITLE = "Scale"
DEFAULTS = {"services": 100000, "seconds": 15.0}
QUICK = {"services": 200, "seconds": 0.5}
STABLE = 1000          # unchanging services that the generator queries
ADDRESSES = 8          # addresses per response with dns.max_answers
QUERIES_PER_S = 5000
LEASE = "90s"           # long enough that no lease expires between phases
RENEW_SHARE = 0.03     # fraction of the instances renewed per second
FLAPS_PER_S = 100
TIMEOUT_SECONDS = 120
BYTES_PER_INSTANCE = 450


class Bench:
    def __init__(self, args, directory, progress):
        self.args, self.directory, self.progress = args, directory, progress
        self.count = args.services * names.PER_SERVICE
        self.big = self.count // 20
        self.slice_s = 0.1 if args.quick else 1
        self.server, self.generators, self.rows, self.facts = None, {}, [], []

    # ── DNS measurements ──

    def start(self):
        begin = time.monotonic()
        self.server = servers.Rollcalld(self.args.build, {"dns.max_answers": ADDRESSES})
        self.facts.append(("startup with an empty registry", f"{(time.monotonic() - begin) * 1000:.0f} ms"))
        stable = STABLE * names.PER_SERVICE
        finish(self.load("register", self.count, stable, 0, 0, "TTL", "24h"))
        self.generator("staying", range(self.args.services, self.args.services + STABLE))
        worker = machine.busiest_thread(self.server.pid)
        os.sched_setaffinity(worker, {machine.LOAD_CORE})
        self.worker = worker

    def generator(self, key, services, more=(), warm=True):
        path = os.path.join(self.directory, key)
        with open(path, "w", encoding="ascii") as f:
            f.writelines(f"{names.service(n)}.{names.DOMAIN} A {ADDRESSES}\n" for n in services)
            f.writelines(f"{line}\n" for line in more)
        self.generators[key] = servers.Generator(self.args.build, path, low_priority=not self.args.quick)
        if warm:
            self.generators[key].warm(self.server)

    def load(self, what, first, count, rate, seconds, *words):
        return load(self.args.build, self.server.registry, what, first, count, rate, seconds, *words,
                    core=machine.SERVER_CORE)

    def send_queries(self, key):
        return self.generators[key].do("pace", self.server.port, self.slice_s, QUERIES_PER_S, 1)

    def during(self, what, is_done, key="staying", at_least=3):
        """Measures DNS latency until is_done() returns true, and adds a row to the report."""
        slices, before, begin = [], machine.cpu_by_thread(self.server.pid), time.monotonic()
        while len(slices) < at_least or not is_done():
            self.progress.step(f"scale: {what}", 1)
            slices.append(self.send_queries(key))
            if time.monotonic() - begin > TIMEOUT_SECONDS:
                raise machine.Failure(f"{what}: timed out after {TIMEOUT_SECONDS} s")
        took, after = time.monotonic() - begin, machine.cpu_by_thread(self.server.pid)
        cpu = {tid: (t - before.get(tid, 0)) / took for tid, t in after.items()}
        self.rows.append({"what": what, "seconds": took, "slices": slices, "worker": cpu.pop(self.worker),
                          "rest": sum(cpu.values())})
        return slices

    def quiet(self):
        """Adds two idle measurements, so that the baseline is sampled throughout the run."""
        for _ in range(2):
            self.progress.step("scale: idle", 1)
            self.rows[0]["slices"].append(self.send_queries("staying"))

    def during_load(self, what, process, **kw):
        """Measures DNS latency until the load process exits, and returns its counters."""
        try:
            self.during(what, lambda: process.poll() is not None, **kw)
            return finish(process)
        finally:
            machine.stop(process, 1)

    def instances(self):
        return int(self.server.info()["instances"])

    # ── phases ──

    def fill(self, what):
        counts = self.during_load(what, self.load("register", 0, self.count, 0, 0, "TTL", LEASE), at_least=1)
        self.facts.append((what, f"{counts['seconds']:.1f} s, {counts['requests'] / counts['seconds']:,.0f}/s"))

    def renewals(self):
        rate = self.count * RENEW_SHARE
        counts = self.during_load("renewals", self.load("renew", 0, self.count // 2, rate, self.args.seconds))
        self.facts.append(("renewals",
                           f"{counts['requests'] / counts['seconds']:,.0f}/s of {rate:,.0f}/s requested; maximum "
                           f"latency {counts['longest_ms']:.0f} ms"))

    def first_queries(self):
        """Measures queries for names whose responses are not yet cached."""
        self.generator("first", range(self.args.services), warm=False)
        process = self.load("renew", self.count // 2, self.count // 2, self.count * RENEW_SHARE, self.args.seconds)
        self.during_load("first queries for uncached names, and renewals", process, key="first")

    def flapping(self):
        first = self.count + STABLE * names.PER_SERVICE
        counts = finish(self.load("big", first, self.big, 0, 0, "TTL", "24h", "CHECK", '"ttl 1h"'))
        self.facts.append((f"one service of {self.big:,} registers", f"{counts['seconds']:.1f} s"))
        finish(self.load("pass", first, self.big, 0, 0))  # Instances are not served until their check passes.
        stay = range(self.args.services, self.args.services + STABLE)
        self.generator("big", stay, [f"big.{names.DOMAIN} A {ADDRESSES}"] * (STABLE // 9))
        process = self.load("flap", first, self.big, FLAPS_PER_S, self.args.seconds)
        counts = self.during_load(f"one service of {self.big:,} flaps, {FLAPS_PER_S}/s; it gets 10 % of the queries",
                                  process, key="big")
        self.facts.append(("flaps",
                           f"{counts['requests'] / counts['seconds']:,.0f}/s; maximum latency "
                           f"{counts['longest_ms']:.0f} ms"))

    def expiry(self):
        stay = STABLE * names.PER_SERVICE + self.big
        for batch, ttl in servers.leases_that_end_together(self.count):
            finish(self.load("register", batch.start, len(batch), 0, 0, "TTL", ttl))
        servers.wait_for("the first expiry", lambda: self.instances() < stay + self.count, TIMEOUT_SECONDS)
        begin = time.monotonic()
        self.during(f"{self.count:,} expire simultaneously", lambda: self.instances() == stay)
        self.facts.append(("time from the first expiry to the last", f"{time.monotonic() - begin:.1f} s"))
        self.facts.append(("memory after expiry", f"{machine.rss_bytes(self.server.pid) / 1e6:,.0f} MB"))

    def run(self):
        self.progress.plan(self.args.seconds * 3 + 24 + self.count / 16000)
        self.progress.step("scale: start", 2)
        self.start()
        self.during("idle", lambda: True, at_least=6)
        empty = machine.rss_bytes(self.server.pid)
        self.fill(f"{self.count:,} instances of {self.args.services:,} services register")
        full = machine.rss_bytes(self.server.pid)
        self.weight = (full - empty) / self.count
        self.facts.append(("memory before and after registration, without queries",
                           f"{empty / 1e6:,.0f} MB, {full / 1e6:,.0f} MB: {self.weight:.0f} bytes each"))
        for phase in (self.renewals, self.first_queries, self.flapping, self.expiry):
            self.quiet()
            phase()
        self.quiet()
        self.fill(f"{self.count:,} register once more")
        self.facts.append(("memory after registering again", f"{machine.rss_bytes(self.server.pid) / 1e6:,.0f} MB"))
        begin = time.monotonic()
        self.server.stop()
        self.facts.append((f"shutdown with {self.count:,} instances", f"{(time.monotonic() - begin) * 1000:.0f} ms"))

    def close(self):
        for generator in self.generators.values():
            generator.stop()
        if self.server is not None:
            self.server.stop()


def text(bench):
    idle = median(s["p99"] for s in bench.rows[0]["slices"])
    rows = []
    for row in bench.rows:
        slices = row["slices"]
        p99 = [s["p99"] for s in slices]
        bad = sum(s["missing"] + s["wrong"] for s in slices)
        rows.append((row["what"], len(slices), f"{median(s['p50'] for s in slices):,.0f}", f"{median(p99):,.0f}",
                     f"{median(p99) / idle:.2f}", f"{max(p99):,.0f}", f"{max(s['max'] for s in slices):,.0f}",
                     f"{bad} of {sum(s['sent'] for s in slices):,}" if bad else "none",
                     f"{row['rest'] * 100:.0f} %", f"{row['worker'] * 100:.0f} %"))
    goals = report.Goals()
    goals.at_most("memory per leased instance, bytes", bench.weight, BYTES_PER_INSTANCE, "{:.0f}")
    return "\n\n".join([
        f"DNS latency at {QUERIES_PER_S:,} queries per second for {STABLE:,} unchanging services while other services "
        "change. The control thread and the write load share one core, and the DNS worker and the query generator "
        "share the other. Latencies are in µs, measured over one-second intervals.",
        report.table(("registry activity", "seconds", "p50, median", "p99, median", "p99 relative to idle",
                      "p99, worst second",
                      "maximum", "lost or incorrect", "control thread CPU", "worker CPU"), rows),
        report.table(("metric", "measured"), bench.facts), "### Scale goals", goals.text()])


def run(args, directory, progress):
    """Runs the benchmark and returns its report section."""
    with contextlib.closing(Bench(args, directory, progress)) as bench:
        bench.run()
    return text(bench)
