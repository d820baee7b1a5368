"""Runs one server for hours under constant change, and checks for leaks, incorrect responses and latency.

The load combines the writes of store_load.py, permanent services whose records must never change, one-second leases
that are renewed at most once, instances toggled by REPORT and then queried, and HTTP checks of a target that alternates
between healthy and failing. Each phase ends by comparing LIST with the ledger and sending SIGHUP. The run ends with
kill -9 and a final comparison."""

import itertools
import os
import random
import signal
import statistics
import time

import memory
import report
import store_load
from http_target import HttpTarget
from listing import listed
from resp_client import Error, RespClient
from store_kills import Kills
from waiting import wait_until

WRITES_PER_S = 500
PHASE_S = 300
SAMPLE_S = 5
STABLE, PER_STABLE = 100, 5
FLAPPING = 10
CHECKED = 50
CHECK_DEADLINE_S = 20  # time allowed for all HTTP checks to pass for the first time
TOGGLE_S = 30            # interval at which the HTTP target changes its status
SHORT_MAX = 2000       # More short leases than this indicate that expiry is not keeping up.
GROWTH = 1.1           # permitted ratio of memory use in the last quarter of the run to the first
GROWTH_KB = 8192       # additional permitted memory growth
FILES_MORE = 8
WAL_BYTES = 80 << 20   # the size limit of the write-ahead log plus one transaction
SLOW_MS = 1000


class Measurements:
    """Resource samples, latencies and errors collected during the run."""

    def __init__(self):
        self.samples = []  # (seconds, resident kB, descriptors, database bytes, WAL bytes)
        self.dns_ms, self.write_ms, self.wrong = [], [], []

    def sample(self, at, server):
        path = server.path("registry.db")
        self.samples.append((at, memory.resident_kb(server.pid), len(os.listdir(f"/proc/{server.pid}/fd")),
                             os.path.getsize(path), os.path.getsize(path + "-wal") if os.path.exists(path + "-wal")
                             else 0))

    def quarters(self, column):
        """Returns the medians of a sample column in the first and last quarters of the run."""
        n = max(1, len(self.samples) // 4)
        values = [s[column] for s in self.samples]
        return statistics.median(values[:n]), statistics.median(values[-n:])


class Churn:
    def __init__(self, args, log):
        self.args, self.log, self.rng = args, log, random.Random(args.seed)
        self.kills = Kills(self.rng, WRITES_PER_S)
        self.server, self.watch, self.target = self.kills.server, Measurements(), HttpTarget()
        self.n_short = itertools.count()
        self.flapping = dict.fromkeys(range(FLAPPING), True)  # whether each instance should be in DNS
        self.renewals = []

    # ── setup and helpers ──

    def prepare(self):
        self.kills.start()
        self.client = RespClient((self.server.registry_host, self.server.registry_port), timeout=30)
        for n in range(STABLE * PER_STABLE):
            self.write("REGISTER", f"stable-{n // PER_STABLE}", f"10.9.{n // 250}.{n % 250}", 80, "TTL", 0)
        for n in self.flapping:
            self.write("REGISTER", f"flap-{n}", f"10.8.0.{n}", 80, "ID", "f", "TTL", 0, "CHECK", "ttl 1h")
            self.write("REPORT", f"flap-{n}", "f", "PASSING")
        self.target.start()
        check = f"http://127.0.0.1:{self.target.port}/ interval=1s timeout=1s"
        for n in range(CHECKED):
            self.write("REGISTER", "checked", f"10.7.0.{n}", 80, "TTL", 0, "CHECK", check)
        self.begin = self.next_sample = self.next_toggle = time.monotonic()

    def write(self, *words):
        begin = time.monotonic()
        reply = self.client.call(*words)
        self.watch.write_ms.append((time.monotonic() - begin) * 1000)
        if isinstance(reply, Error):
            self.wrong(f"{words}: {reply}")
        return reply

    def wrong(self, text):
        self.watch.wrong.append(text)
        self.log.write(f"churn: WRONG: {text}")

    def verify_answer(self, name, expected):
        begin = time.monotonic()
        seen = sorted(self.server.query_records(f"all.{name}.service.local", "A"))
        self.watch.dns_ms.append((time.monotonic() - begin) * 1000)
        if seen != expected:
            self.wrong(f"{name}: {seen}, expected {expected}")

    def verify_stable(self, service):
        first = service * PER_STABLE
        self.verify_answer(f"stable-{service}",
                           sorted(f"10.9.{n // 250}.{n % 250}" for n in range(first, first + PER_STABLE)))

    # ── workload ──

    def tick(self):
        n = next(self.n_short)
        self.write("REGISTER", f"short-{n % 20}", f"10.6.{n // 250 % 250}.{n % 250}", 80, "ID", f"s{n}", "TTL", "1s")
        if n % 2 == 0:
            self.renewals.append((time.monotonic() + 0.5, f"short-{n % 20}", f"s{n}"))
        while self.renewals and self.renewals[0][0] < time.monotonic():
            reply = self.client.call("RENEW", *self.renewals.pop(0)[1:])
            if isinstance(reply, Error) and not reply.startswith("NOLEASE"):
                self.wrong(f"RENEW: {reply}")
        self.verify_stable(self.rng.randrange(STABLE))
        if n % 5 == 0:
            self.flap(self.rng.randrange(FLAPPING))
        now = time.monotonic()
        if now >= self.next_toggle:
            self.toggle_target(now)
        if now >= self.next_sample:
            self.watch.sample(now - self.begin, self.server)
            self.next_sample = now + SAMPLE_S

    def flap(self, n):
        self.flapping[n] = not self.flapping[n]
        self.write("REPORT", f"flap-{n}", "f", "PASSING" if self.flapping[n] else "CRITICAL")
        self.verify_answer(f"flap-{n}", [f"10.8.0.{n}"] if self.flapping[n] else [])

    def checked_states(self):
        return {item["state"] for item in listed(self.client, "checked")}

    def toggle_target(self, now):
        """Verifies that all HTTP checks reflect the target's current status, then toggles that status."""
        if self.next_toggle > self.begin:
            expected = {"passing" if self.target.status == 200 else "critical"}
            if (seen := self.checked_states()) != expected:
                self.wrong(f"HTTP checks: {seen}, expected {expected}")
            self.target.status = 500 if self.target.status == 200 else 200
        else:
            wait_until(lambda: self.checked_states() == {"passing"}, CHECK_DEADLINE_S, "the initial checks pass")
        self.next_toggle = time.monotonic() + TOGGLE_S

    def phase(self, seconds, load):
        load.run(seconds, WRITES_PER_S, self.tick)
        load.finish()
        found = store_load.read_back(self.client, only="kill-")
        for key, e in self.kills.ledger.entries.items():
            if found.get(key) != e.acked:
                self.wrong(f"{key}: {found.get(key)} is listed, but the acknowledged state is {e.acked}")
        short = sum(s["registered"] for s in listed(self.client) if s["name"].startswith("short-"))
        if short > SHORT_MAX:
            self.wrong(f"too many short leases are still registered: {short}")
        self.server.signal(signal.SIGHUP)
        self.log.write(f"churn: {self.watch.samples[-1]}, wrong: {len(self.watch.wrong)}")

    def run(self):
        self.prepare()
        address = (self.server.registry_host, self.server.registry_port)
        load = store_load.Load(self.kills.ledger, address, self.kills.keys, self.rng, next_version=self.kills.versions)
        end = self.begin + self.args.minutes * 60
        try:
            while (left := end - time.monotonic()) > 0:
                self.log.step(f"churn: {len(self.watch.wrong)} wrong", left)
                self.phase(min(left, PHASE_S), load)
                self.kills.ledger.revisions.clear()  # Bounds memory use; uniqueness is checked per phase.
        finally:
            load.close()
        self.writes = load.answered
        self.client.close()
        self.server.kill()
        self.kills.start()
        self.kills.read_back(only="kill-")
        for service in range(STABLE):
            self.verify_stable(service)
        self.server.stop()

    def close(self):
        self.target.stop()
        self.kills.close()


def percentiles(values):
    """Formats p50, p99, p99.9 and the maximum as table cells."""
    ordered = sorted(values)
    return [f"{ordered[min(len(ordered) - 1, int(len(ordered) * share))]:.2f}" for share in (0.5, 0.99, 0.999, 1)]


def text(churn):
    w = churn.watch
    violations = w.wrong + churn.kills.ledger.violations
    rss, fds, size = w.quarters(1), w.quarters(2), w.quarters(3)
    wal = max(s[4] for s in w.samples)
    goals = report.Goals()
    goals.at_most("incorrect responses and lost writes", len(violations), 0, "{:.0f}")
    goals.at_most("memory, last quarter, kB", rss[1], rss[0] * GROWTH + GROWTH_KB, "{:,.0f}")
    goals.at_most("descriptors, last quarter", fds[1], fds[0] + FILES_MORE, "{:.0f}")
    goals.at_most("database size, last quarter, kB", size[1] / 1024, size[0] / 1024 * 1.5 + 1024, "{:,.0f}")
    goals.at_most("write-ahead log, maximum, kB", wal / 1024, WAL_BYTES / 1024, "{:,.0f}")
    passed = goals.all_met() and not churn.kills.errors
    # Latency depends on machine load, so it is reported but does not fail the run.
    goals.at_most("slowest DNS response, ms", max(w.dns_ms), SLOW_MS, "{:.1f}")
    lines = [
        f"{churn.args.minutes:g} minutes, {churn.writes:,} writes on 16 connections, {next(churn.n_short):,} "
        f"one-second leases, {sum(churn.target.counts.values()):,} HTTP checks, {len(w.dns_ms):,} verified DNS "
        f"responses. Seed {churn.args.seed}.",
        report.table(("latency at the client, ms", "p50", "p99", "p99.9", "maximum"),
                     [("DNS query", *percentiles(w.dns_ms)),
                      ("durable write", *percentiles(w.write_ms))]),
        report.table(("metric", "first quarter", "last quarter"),
                     [("memory, kB", f"{rss[0]:,.0f}", f"{rss[1]:,.0f}"),
                      ("descriptors", f"{fds[0]:.0f}", f"{fds[1]:.0f}"),
                      ("database size, kB", f"{size[0] / 1024:,.0f}", f"{size[1] / 1024:,.0f}")]),
        goals.text()]
    if violations:
        lines.append("\n".join(f"- {c}" for c in violations[:20]))
    return "\n\n".join(lines), passed


def run(args, log):
    churn = Churn(args, log)
    try:
        churn.run()
    finally:
        churn.close()
    return text(churn)
