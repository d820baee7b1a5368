"""Benchmarks the SQLite store: durable registrations compared with plain SQLite, their effect on DNS queries, and the
startup time and file size with a million instances, and what an idle server writes.

In each round, a new server receives registrations on 64 connections with one request in flight on each. Renewals sent
in the same way need no disk access and give an upper bound for any store. The registrations are repeated at pipeline
depths 2 and 64, and plain SQLite writes the same rows in transactions of 64. The report shows the median of the
per-round ratios. The server may use both cores for these measurements, and one core for all others."""

import contextlib
import os
import shutil
import signal
import subprocess
import time
from statistics import median

import dns_query
import machine
import names
import processes
import report
import servers
from servers import finish, load

TITLE = "Store"
DEFAULTS = {"pairs": 7, "seconds": 0.5, "services": 2000, "large": 100000, "idle": 300}
QUICK = {"pairs": 1, "seconds": 0.5, "services": 20, "large": 30, "idle": 1}
CONNECTIONS = 64
GROUP = 64
SLICES = 3         # pairs of DNS measurements per round, without and with write load
MARGIN_S = 0.2      # The write load starts this long before a measurement and ends this long after it.
STARTS = 3         # starts measured after a clean shutdown, and again after kill -9
START_RATIO = 1    # the goal for a start, relative to plain SQLite reading as many rows into memory
FILE_BYTES = 400
IDLE_MB_PER_DAY = 100


class Bench:
    def __init__(self, args, directory, progress):
        self.args, self.directory, self.progress = args, directory, progress
        self.count = args.services * names.PER_SERVICE
        self.rates = {"plain": [], "renewals": [], "two": [], "pipelined": [], "sqlite": []}
        self.costs = []  # per round, CPU seconds per registration: (control thread, store thread, clients)
        self.worker_us = {"quiet": [], "beside": []}
        self.write_rates = []
        self.row_read_s = []  # per round, the time that plain SQLite takes to read a row
        self.starts = {"clean": [], "killed": []}
        self.ready = {"clean": [], "killed": []}
        self.open = []

    def keep(self, thing):
        self.open.append(thing)
        return thing

    def close(self):
        for thing in reversed(self.open):
            thing.stop()

    def path(self, name):
        return os.path.join(self.directory, name)

    def server(self, path, **more):
        return self.keep(servers.Rollcalld(self.args.build, {"store.type": "sqlite", "store.path": path, **more}))

    # ── throughput ──

    def rate(self, key, server, what, window, *words):
        seen = finish(load(self.args.build, server.registry, what, 0, self.count, 0, 0, *words, connections=CONNECTIONS,
                           window=window))
        self.rates[key].append(seen["requests"] / seen["seconds"])

    def rate_of_server(self, key, window):
        path = self.path(f"{key}.db")
        remove_file(path)
        server = self.server(path)
        machine.spread(server.pid)
        begin = cpu_of_all(server.pid)
        self.rate(key, server, "register", window, "TTL", "24h")
        if key == "plain":
            self.costs.append([(b - a) / self.count for a, b in zip(begin, cpu_of_all(server.pid))])
            self.rate("renewals", server, "renew", window)
        server.stop()
        return path

    def rate_of_sqlite(self, source):
        target = self.path("alone.db")
        remove_file(target)
        seen = machine.run_json([os.path.join(self.args.build, "tests/bench/sqlite_rate"), source, target, str(GROUP)],
                                machine.SERVER_CORE, env={**os.environ, **servers.ENVIRONMENT})
        if seen["rows"] != self.count:
            raise machine.Failure(f"{source} has {seen['rows']} rows, expected {self.count}")
        self.rates["sqlite"].append(seen["rows"] / seen["seconds"])
        self.row_read_s.append(seen["read_seconds"] / seen["rows"])

    def round(self, where):
        self.progress.step(f"{where}: {CONNECTIONS} connections, one request each", 3)
        source = self.rate_of_server("plain", 1)
        self.progress.step(f"{where}: {CONNECTIONS} connections, two requests each", 2)
        self.rate_of_server("two", 2)
        self.progress.step(f"{where}: plain SQLite", 1)
        self.rate_of_sqlite(source)
        self.progress.step(f"{where}: {CONNECTIONS} connections, {GROUP} requests each", 1)
        self.rate_of_server("pipelined", GROUP)

    # ── effect on DNS queries ──

    def start_queries(self):
        self.queried = self.server(self.path("queried.db"))
        finish(load(self.args.build, self.queried.registry, "register", 0, 1000, 0, 0, "TTL", "24h"))
        path = self.path("names")
        names.write_services(path, 100, ["A"])
        self.generator = self.keep(servers.Generator(self.args.build, path))
        self.generator.warm(self.queried)

    def slice(self, key):
        before = machine.thread_seconds(self.queried.pid, "worker")
        seen = self.generator.do("saturate", self.queried.port, self.args.seconds, self.args.window, 1)
        spent = machine.thread_seconds(self.queried.pid, "worker") - before
        if seen["wrong"] or not seen["answers"]:
            raise machine.Failure(f"DNS measurement failed: {seen['wrong']} incorrect responses, {seen['answers']} "
                                  "responses counted")
        self.worker_us[key].append(spent * 1e6 / seen["all_answers"])

    def queries(self, where):
        for n in range(SLICES):
            self.progress.step(f"{where}: DNS queries", 3 * self.args.seconds)
            self.slice("quiet")
            first = 10000 * (1 + len(self.worker_us["beside"]))
            writes = load(self.args.build, self.queried.registry, "replace", first, 10000, 0,
                          self.args.seconds + 2 * MARGIN_S, "TTL", "24h", connections=CONNECTIONS, window=1)
            try:
                time.sleep(MARGIN_S)
                self.slice("beside")
                seen = finish(writes)
            finally:
                machine.stop(writes, 0)
            self.write_rates.append(seen["requests"] / seen["seconds"])

    # ── a million instances ──

    def fill(self):
        self.large_count = self.args.large * names.PER_SERVICE
        path = self.path("large.db")
        self.progress.step(f"{self.large_count:,} instances register", self.large_count / 30000)
        server = self.server(path)
        seen = finish(load(self.args.build, server.registry, "register", 0, self.large_count, 0, 0, "TTL", "24h"))
        self.fill_rate = seen["requests"] / seen["seconds"]
        self.wal_bytes = size_of(path + "-wal")
        server.stop()
        self.file_bytes = size_of(path) / self.large_count
        return path

    def start(self, path, key):
        """Measures the time from exec until the server resolves the last registered service."""
        begin = time.monotonic()
        server = self.server(path)
        name = f"{names.service(self.args.large - 1)}.{names.DOMAIN}"
        answers = dns_query.query(server.port, name)
        self.starts[key].append(processes.cpu_seconds(server.pid))
        self.ready[key].append(time.monotonic() - begin)
        if answers != names.PER_SERVICE:
            raise machine.Failure(f"{name}: unexpected number of answer records after startup: {answers}")
        finish(load(self.args.build, server.registry, "replace", 0, min(1000, self.large_count), 0, 0, "TTL", "24h"))
        return server

    def large(self):
        path = self.fill()
        for _ in range(STARTS if not self.args.quick else 1):
            for key, number in (("clean", signal.SIGKILL), ("killed", signal.SIGTERM)):
                self.progress.step(f"{self.large_count:,} instances: restart ({key})", 5)
                server = self.start(path, key)
                server.process.send_signal(number)
                server.process.wait(60)

    # ── an idle server ──

    def idle(self):
        self.progress.step("an idle server", self.args.idle)
        server = self.server(self.path("idle.db"))
        before = written_bytes(server.pid)
        time.sleep(self.args.idle)
        self.idle_mb_per_day = (written_bytes(server.pid) - before) / 1e6 * 86400 / self.args.idle

    def run(self):
        args = self.args
        self.progress.plan(args.pairs * (7 + SLICES * 3 * args.seconds) + args.large * 10 / 30000 + STARTS * 10
                           + args.idle)
        self.start_queries()
        for n in range(args.pairs):
            where = f"store, round {n + 1} of {args.pairs}"
            self.round(where)
            self.queries(where)
        self.large()
        self.idle()


def cpu_of_all(pid):
    """Returns the CPU seconds of the control thread, the store thread and the finished load generators."""
    ended = os.times()
    return (machine.cpu_by_thread(pid)[pid], machine.thread_seconds(pid, "store"),
            ended.children_user + ended.children_system)


def written_bytes(pid):
    """Returns what the process has sent to the disk, without the journal of the file system."""
    with open(f"/proc/{pid}/io", encoding="ascii") as f:
        return int(dict(line.split(": ") for line in f)["write_bytes"])


def size_of(path):
    return os.path.getsize(path) if os.path.exists(path) else 0


def remove_file(path):
    for part in ("", "-wal", "-shm"):
        with contextlib.suppress(FileNotFoundError):
            os.unlink(path + part)


def file_system(directory):
    if shutil.which("findmnt") is None:
        return "an unknown file system"
    done = subprocess.run(["findmnt", "-no", "FSTYPE", "-T", directory], capture_output=True, text=True, check=False)
    return done.stdout.strip() or "an unknown file system"


def text(bench):
    rates, us = bench.rates, bench.worker_us
    ratios = {key: [a / b for a, b in zip(rates[key], rates["sqlite"])] for key in rates}
    cost = [b / q for q, b in zip(us["quiet"], us["beside"])]
    rows = [(f"{CONNECTIONS} connections, {window} in flight", report.spread(rates[key], "{:,.0f}"),
             report.spread(ratios[key]))
            for key, window in (("plain", "one request each"), ("two", "two each"), ("pipelined", f"{GROUP} each"))]
    rows += [(f"plain SQLite, transactions of {GROUP}", report.spread(rates["sqlite"], "{:,.0f}"), "1"),
             ("for comparison: renewals (no disk access), one request each in flight",
              report.spread(rates["renewals"], "{:,.0f}"), report.spread(ratios["renewals"]))]
    control, store, clients = (median(cost) * 1e6 for cost in zip(*bench.costs))
    starts = [(f"after {word}", report.spread(bench.starts[key]), report.spread(bench.ready[key]))
              for key, word in (("clean", "a clean shutdown"),
                                ("killed", "kill -9, with 1,000 changes since the start"))]
    goals = report.Goals()
    what = f"durable registrations per second from {CONNECTIONS} connections, relative to plain SQLite"
    goals.at_least(f"{what}: one request each", median(ratios["plain"]), 0.5)
    goals.at_least(f"{what}: two requests each", median(ratios["two"]), 0.5)
    goals.at_least(f"{what}: {GROUP} requests each", median(ratios["pipelined"]), 0.5)
    goals.at_most("worker CPU per DNS query, with writes relative to without", median(cost), 1.1)
    read_s = median(bench.row_read_s) * bench.large_count
    goals.at_most(f"CPU time until the first response, relative to plain SQLite reading as many rows ({read_s:.2f} s)",
                  max(median(s) for s in bench.starts.values()) / read_s, START_RATIO, "{:.1f}")
    goals.at_most("database bytes per instance", bench.file_bytes, FILE_BYTES, "{:.0f}")
    goals.at_most("MB that an idle server writes in a day", bench.idle_mb_per_day, IDLE_MB_PER_DAY, "{:.0f}")
    return "\n\n".join([
        f"{bench.args.pairs} rounds of {bench.count:,} registrations each, on {file_system(bench.directory)}; medians, "
        "with quartiles. A registration counts when it is acknowledged, that is, on disk.",
        report.table(("registrations", "per second", "relative to plain SQLite"), rows),
        f"CPU time per registration in the first row: {control:.1f} µs in the control thread, {store:.1f} µs in the "
        f"store thread and {clients:.1f} µs in the clients. This limits two cores to "
        f"{2e6 / (control + store + clients):,.0f} registrations per second.",
        f"Worker CPU time per DNS query: {report.spread(us['quiet'])} µs without writes, and "
        f"{report.spread(us['beside'])} µs with {median(bench.write_rates):,.0f} durable changes per second from "
        f"{CONNECTIONS} connections, a ratio of {report.spread(cost, '{:.3f}')}.",
        f"{bench.large_count:,} instances of {bench.args.large:,} services were registered over one connection at "
        f"{bench.fill_rate:,.0f} per second. The database uses {bench.file_bytes:.0f} bytes per instance, and its "
        f"write-ahead log reached {bench.wal_bytes / 1e6:.0f} MB.",
        report.table(("start", "CPU until the first response, s", "elapsed time, s"), starts), "### Store goals",
        goals.text()])


def run(args, directory, progress):
    """Runs the benchmark and returns its report section."""
    with contextlib.closing(Bench(args, directory, progress)) as bench:
        bench.run()
    return text(bench)
