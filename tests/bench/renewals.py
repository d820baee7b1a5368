"""Compares RENEW on rollcalld with SET on redis-server, using redis-benchmark with 50 connections and random keys, with
and without pipelining. Measurements are interleaved as in answers.py.

Without pipelining the client is the bottleneck, so both requests have 43 bytes and contain one random number."""

import contextlib
import os
import shutil
import socket
import subprocess
from statistics import median

import machine
import names
import report
import servers

TITLE = "Renewals"
DEFAULTS = {"pairs": 15, "seconds": 1.0, "services": 9000}  # gives 90,000 instances, all in one service
QUICK = {"pairs": 1, "seconds": 0.2, "services": 10}
REGISTER_BATCH = 300
CONNECTIONS = 50
PIPELINES = (64, 1)
SCOPED = "rollcalld with a scoped token"
TOKEN = "0123456789abcdef" * 2
FIRST_TRY = 20000  # requests in the calibration run that estimates the rate


def client_missing():
    return None if shutil.which("redis-benchmark") else "redis-benchmark: not installed (Debian package redis-tools)"


def register(server, count, timeout=60):
    """Registers `count` instances of one service, with IDs in the format of redis-benchmark's __rand_int__."""
    with socket.create_connection(("127.0.0.1", server.registry), timeout) as s, s.makefile("rb") as replies:
        for first in range(0, count, REGISTER_BATCH):
            batch = range(first, min(count, first + REGISTER_BATCH))
            lines = (f"REGISTER web 10.{i >> 16 & 255}.{i >> 8 & 255}.{i & 255} 80 ID {i:012d} TTL 24h\r\n"
                     for i in batch)
            s.sendall("".join(lines).encode())
            for _ in batch:
                first = replies.readline()
                if first != b"*3\r\n":
                    raise machine.Failure(f"REGISTER: {first.decode()}")
                for _ in range(4):
                    replies.readline()


class Bench:
    def __init__(self, args, directory, progress):
        self.args, self.directory, self.progress = args, directory, progress
        self.servers, self.skipped, self.results, self.renewed = {}, [], {}, {}
        self.count = args.services * names.PER_SERVICE

    def start(self):
        tokens = os.path.join(self.directory, "tokens")
        with open(os.open(tokens, os.O_WRONLY | os.O_CREAT, 0o600), "w") as f:
            f.write(f"bench {TOKEN} read=* write=api-*,db,web\n")
        # The anonymous rights serve the set-up and INFO; the measured connections authenticate.
        scoped = {"access.tokens": tokens, "access.anonymous": "write=web storage_quota=64g rate_quota=1g"}
        for name, options in (("rollcalld", {}), (SCOPED, scoped)):
            rollcalld = self.servers[name] = servers.Rollcalld(self.args.build, options)
            register(rollcalld, self.count)
            rollcalld.port = rollcalld.registry
        if "redis" not in self.args.servers:
            return
        if (reason := servers.Redis.missing()) is not None:
            self.skipped.append(f"redis: {reason}, skipped")
            self.progress.say(self.skipped[-1])
            return
        self.servers["redis"] = servers.Redis(self.directory)
        self.servers["redis"].wait()

    def command(self, name):
        """Returns the command for a server. Both commands have short replies and the same number of keys."""
        if name == "redis":
            return ["SET", "key:__rand_int__", "30"]
        return [*(["-a", TOKEN] if name == SCOPED else []), "RENEW", "web", "__rand_int__"]

    def benchmark(self, name, pipeline, requests):
        done = machine.start(["redis-benchmark", "-p", str(self.servers[name].port), "-c", str(CONNECTIONS), "-P",
                              str(pipeline), "-n", str(requests), "-r", str(self.count), "--csv", *self.command(name)],
                             machine.LOAD_CORE, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
        try:
            out, errors = done.communicate(timeout=60)
        finally:
            machine.stop(done, 1)
        lines = out.strip().splitlines()
        if done.returncode != 0 or len(lines) < 2:
            raise machine.Failure(f"redis-benchmark of {name}: {errors.strip() or out.strip()}")
        return dict(zip(fields(lines[0]), fields(lines[-1])))

    def slice(self, name, pipeline, requests):
        """Takes one measurement. The CPU time includes the small cost of opening and closing connections."""
        server = self.servers[name]
        before = machine.cpu_seconds(server.pid)
        line = self.benchmark(name, pipeline, requests)
        cpu = machine.cpu_seconds(server.pid) - before
        self.expect_renewals(name, requests)
        return {"rate": float(line["rps"]), "us": cpu * 1e6 / requests, "p99": float(line["p99_latency_ms"])}

    def expect_renewals(self, name, requests):
        """Checks the server's renewal counter, because redis-benchmark counts errors as replies. The counter may exceed
        `requests`, because redis-benchmark always fills its last pipelines."""
        if name != "redis":
            before = self.renewed.get(name, 0)
            seen = int(self.servers[name].info()["renews_total"])
            if not requests <= seen - before < requests + CONNECTIONS * max(PIPELINES):
                raise machine.Failure(f"the server counted {seen - before} renewals, expected {requests}")
            self.renewed[name] = seen

    def run(self):
        args = self.args
        self.progress.plan(args.pairs * 6 * args.seconds + 8)
        self.progress.step(f"registering {self.count:,} instances", 8)
        self.start()
        requests = {(name, p): max(1000, int(self.slice(name, p, FIRST_TRY)["rate"] * args.seconds))
                    for p in PIPELINES for name in self.servers}
        for n in range(args.pairs):
            for pipeline in PIPELINES:
                for name in self.servers:
                    self.progress.step(f"renewals, round {n + 1} of {args.pairs}: {name}, -P {pipeline}", args.seconds)
                    slice_ = self.slice(name, pipeline, requests[name, pipeline])
                    self.results.setdefault((name, pipeline), []).append(slice_)

    def close(self):
        for server in self.servers.values():
            server.stop()


def fields(line):
    return [field.strip('"') for field in line.split(",")]


def text(bench):
    args = bench.args
    parts = [f"Peer: {machine.version('redis-server', '--version') or 'none'}. redis-benchmark with {CONNECTIONS} "
             f"connections; {bench.count:,} instances and as many keys, at random; {args.pairs} rounds of about "
             f"{args.seconds} s per measurement, medians with quartiles; server on one core, client on another. If the "
             "CPU time per request multiplied by the rate is well below one second, the client was the bottleneck.",
             *bench.skipped]
    rows, goals = [], report.Goals()
    for pipeline in PIPELINES:
        for name, verb in (("redis", "SET"), ("rollcalld", "RENEW"), (SCOPED, "RENEW")):
            slices = bench.results.get((name, pipeline))
            if slices:
                rows.append((f"-P {pipeline}", f"{name} {verb}", report.spread([s["rate"] for s in slices], "{:,.0f}"),
                             report.spread([s["us"] for s in slices]), f"{median(s['p99'] for s in slices):.2f}"))
        for name, label in (("rollcalld", "RENEW"), (SCOPED, "Scoped RENEW")):
            if ("redis", pipeline) in bench.results and (name != SCOPED or pipeline > 1):
                pairs = zip(bench.results[name, pipeline], bench.results["redis", pipeline])
                goals.at_least(f"{label} throughput relative to SET, -P {pipeline}",
                               median(a["rate"] / b["rate"] for a, b in pairs), 1.0)
    parts.append(report.table(("pipeline", "request", "requests/s", "server CPU per request, µs", "p99, ms"), rows))
    if goals.rows:
        parts += ["### Renewal goals", goals.text()]
    return "\n\n".join(parts)


def run(args, directory, progress):
    """Runs the benchmark and returns its report section."""
    if (reason := client_missing()) is not None:
        progress.say(f"renewals: {reason}, skipped")
        return f"{reason}; skipped."
    with contextlib.closing(Bench(args, directory, progress)) as bench:
        bench.run()
    return text(bench)
