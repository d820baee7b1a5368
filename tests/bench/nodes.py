"""Benchmarks a cluster with one node per host: propagation time, load on etcd and memory per node.

All nodes run on this machine with the default cluster settings, so a change reaches them one after another."""

import collections
import contextlib
import os
import re
import time
import urllib.request
from statistics import median

import cluster
import dns_query
import machine
import names
import processes
import report
import servers
from etcd_server import Etcd
from resp_client import RespClient, encode
from waiting import wait_until

TITLE = "Large cluster"
DEFAULTS = {"pairs": 100, "seconds": 120.0, "services": 1000, "nodes": 100}
QUICK = {"pairs": 1, "seconds": 0.2, "services": 3, "nodes": 3}
MEMORY_MB = 40
RENEW_S = 10
OUTAGE_S = 10
WINDOW = 100  # queries in flight
ETCD_METRICS = {"requests": "grpc_server_msg_received_total", "bytes": "etcd_network_client_grpc_sent_bytes_total"}
SLOWEST = 3  # changes that the report explains


def peak_mb(pid):
    with open(f"/proc/{pid}/status", encoding="ascii") as status:
        return int(re.search(r"VmHWM:\s*(\d+)", status.read())[1]) * 1024 / 1e6


def waited_for_cpu_s(pid):
    """Returns the time for which the process's main thread was runnable but not running."""
    with open(f"/proc/{pid}/schedstat", encoding="ascii") as schedstat:
        return int(schedstat.read().split()[1]) / 1e9


class PerHostNode(servers.Rollcalld):
    environment = {}  # as in the systemd unit

    def __init__(self, build, number, etcd, directory):
        first = number % len(etcd.members)
        endpoints = ",".join(m.endpoint for m in etcd.members[first:] + etcd.members[:first])
        super().__init__(build, {"store.type": "etcd", "etcd.node": f"node-{number}", "etcd.endpoints": endpoints,
                                 "server.state_dir": directory, "etcd.snapshot_max_age": "1d", "server.workers": 2,
                                 "http.listen": "127.0.0.1:0"})
        machine.spread(self.pid)
        self.client, self.instances = RespClient(("127.0.0.1", self.registry)), []

    def pipeline(self, commands):
        """Sends the commands, and repeats those that get -UNAVAILABLE."""
        def all_succeed():
            self.client.send_raw(b"".join(encode(*words) for words in commands))
            errors = [(words, reply) for words in commands if isinstance(reply := self.client.read(), str)]
            if any(not reply.startswith("UNAVAILABLE") for _, reply in errors):
                raise machine.Failure(f"unexpected replies: {errors[:3]}")
            commands[:] = [words for words, _ in errors]
            return not commands
        wait_until(all_succeed)

    def await_answer(self, service, count):
        wait_until(lambda: dns_query.query(self.port, f"{service}.{names.DOMAIN}") == count)


class Bench:
    def __init__(self, args, directory, progress):
        self.args, self.directory, self.progress = args, directory, progress
        self.etcd, self.nodes = Etcd(1 if args.quick else 3, syncs=True), []
        self.phases, self.changes = {}, []

    def close(self):
        for node in self.nodes:
            node.client.close()
            node.process.kill()  # A clean shutdown would make the remaining nodes adopt the instances.
        for node in self.nodes:
            node.stop()
        self.etcd.clean()

    def counters(self):
        total = collections.Counter(seconds=time.monotonic(), revisions=self.etcd.revision())
        total["node CPU"] = self.node_cpu_s() / len(self.nodes)
        for member in self.etcd.members:
            total["etcd CPU"] += processes.cpu_seconds(member.process.pid)
            with urllib.request.urlopen(member.health_url + "/metrics", timeout=30) as response:
                page = response.read().decode()
            for key, metric in ETCD_METRICS.items():
                total[key] += sum(map(float, re.findall(rf"^{metric}\S* (\S+)$", page, re.MULTILINE)))
        return total

    def measure(self, name, act):
        self.progress.step(f"nodes: {name}", self.args.seconds / 3)
        before = self.counters()
        act()
        self.phases[name] = self.counters() - before

    def have_caught_up(self):
        """Paces the writes, which etcd accepts faster than all nodes together can apply them on two cores."""
        for node in self.nodes:
            node.client.send("LIST", "none", "CONSISTENT")
        return all([isinstance(node.client.read(), list) for node in self.nodes])

    def register(self):
        for i in range(self.args.services * names.PER_SERVICE):
            self.nodes[i % len(self.nodes)].instances.append((names.service(i // names.PER_SERVICE), i))
        for node in self.nodes:
            node.pipeline([("REGISTER", service, f"10.{i >> 16}.{i >> 8 & 255}.{i & 255}", 8080, "ID", f"i{i}", "TTL",
                            "1h", "TAG", "production", "META", "version", "1.2.3") for service, i in node.instances])
            wait_until(self.have_caught_up)

    def query_all(self):
        """Verifies the replicas and fills the response caches, which count towards the memory."""
        wanted = [f"{names.service(n)}.{names.DOMAIN}" for n in range(self.args.services)]
        for node in self.nodes:
            for first in range(0, len(wanted), WINDOW):
                if set(dns_query.query_many(node.port, wanted[first:first + WINDOW])) != {names.PER_SERVICE}:
                    raise machine.Failure(f"the node on port {node.port} does not serve all instances")

    def outage(self):
        for member in self.etcd.members:
            member.pause()
        time.sleep(min(OUTAGE_S, self.args.seconds))
        self.descriptors = [len(os.listdir(f"/proc/{node.pid}/fd")) for node in self.nodes]
        for member in self.etcd.members:
            member.resume()
        self.etcd.wait_healthy()

    def renew(self):
        begin, step_s = time.monotonic(), min(RENEW_S, self.args.seconds) / len(self.nodes)
        for step in range(round(self.args.seconds / step_s)):
            node = self.nodes[step % len(self.nodes)]
            node.pipeline([("RENEW", service, f"i{i}") for service, i in node.instances])
            time.sleep(max(0, begin + (step + 1) * step_s - time.monotonic()))

    def snapshot_times(self):
        return {entry.stat().st_mtime_ns for entry in os.scandir(self.directory) if entry.name.endswith(".db")}

    def node_cpu_s(self):
        return sum(processes.cpu_seconds(node.pid) for node in self.nodes)

    def change(self, number):
        """Registers a service and waits until every node serves it. Returns the duration, and what may explain it."""
        cpu_s, snapshots = self.node_cpu_s(), self.snapshot_times()
        waited_s = [waited_for_cpu_s(node.pid) for node in self.nodes]
        begin = time.monotonic()
        self.nodes[number % len(self.nodes)].pipeline([("REGISTER", f"new-{number}", "10.0.0.1", 80, "TTL", "1h")])
        acknowledged = time.monotonic()
        for node in self.nodes:
            node.await_answer(f"new-{number}", 1)
        end = time.monotonic()
        waited_s = [waited_for_cpu_s(node.pid) - before for node, before in zip(self.nodes, waited_s)]
        return {"change": number + 1, "ms": 1000 * (end - begin), "until acknowledged": 1000 * (acknowledged - begin),
                "longest wait of a node for the CPU": 1000 * max(waited_s),
                "CPU of all nodes": 1000 * (self.node_cpu_s() - cpu_s),
                "snapshots saved": len(self.snapshot_times() - snapshots)}

    def propagate(self):
        self.changes = [self.change(number) for number in range(self.args.pairs)]

    def run(self):
        args = self.args
        self.progress.plan(args.seconds + 30)
        self.etcd.start()
        for number in range(args.nodes):
            self.nodes.append(PerHostNode(args.build, number, self.etcd, self.directory))
        self.empty_mb = [peak_mb(node.pid) for node in self.nodes]
        self.measure("registering all instances", self.register)
        self.query_all()
        self.measure(f"renewing every {RENEW_S} s", self.renew)
        self.measure(f"{args.pairs} single changes", self.propagate)
        # This node loads the whole registry at once, which may need more memory than following the changes.
        self.nodes.append(PerHostNode(args.build, args.nodes, self.etcd, self.directory))
        self.measure("etcd paused, then resumed", self.outage)
        self.full_mb = [peak_mb(node.pid) for node in self.nodes]
        self.etcd_mb = [peak_mb(member.process.pid) for member in self.etcd.members]


def text(bench):
    args, goals = bench.args, report.Goals()
    goals.at_most("peak resident memory of a node, MB", max(bench.full_mb), MEMORY_MB, "{:.1f}")
    series = {"REGISTER until every node has answered a query with it, ms": [c["ms"] for c in bench.changes],
              "memory of an empty node, MB": bench.empty_mb,
              "peak memory of a node, all services queried, MB": bench.full_mb,
              "peak memory of an etcd member, MB": bench.etcd_mb,
              "file descriptors of a node while etcd is paused": bench.descriptors}
    slowest = sorted(bench.changes, key=lambda change: change["ms"], reverse=True)[:SLOWEST]
    return "\n\n".join([
        f"{args.nodes} nodes with two workers each, {args.services * names.PER_SERVICE:,} instances and "
        f"{len(bench.etcd.members)} members of etcd {cluster.etcd_version()}, all on two cores. The etcd columns are "
        "sums over the members.",
        report.table(("", "median", "maximum"), [(k, f"{median(v):.1f}", f"{max(v):.1f}") for k, v in series.items()]),
        "The slowest changes, with times in ms:",
        report.table(tuple(slowest[0]), [[f"{value:.0f}" for value in change.values()] for change in slowest]),
        report.table(("phase", "seconds", "etcd writes", "etcd requests/s", "etcd kB/s sent", "etcd CPU", "node CPU"),
                     [(name, f"{p['seconds']:.1f}", p["revisions"], f"{p['requests'] / p['seconds']:,.0f}",
                       f"{p['bytes'] / p['seconds'] / 1000:,.0f}", f"{p['etcd CPU'] / p['seconds']:.1%}",
                       f"{p['node CPU'] / p['seconds']:.2%}") for name, p in bench.phases.items()]),
        goals.text()])


def run(args, directory, progress):
    """Runs the benchmark and returns its report section."""
    cluster.require_etcd()
    with contextlib.closing(Bench(args, directory, progress)) as bench:
        bench.run()
    return text(bench)
