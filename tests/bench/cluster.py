"""Benchmarks three nodes on three etcd members: replication latency, registration throughput, etcd writes caused by
renewals, failover time and startup cost.

All processes share two cores, so timings are compared only with those of plain etcd in the same round."""

import contextlib
import os
import random
import time
from statistics import median

import dns_query
import machine
import names
import processes
import report
import servers
import tools
from etcd_server import Etcd
from servers import finish, load

TITLE = "Cluster"
DEFAULTS = {"pairs": 5, "seconds": 2.0, "services": 10000}
QUICK = {"pairs": 1, "seconds": 0.2, "services": 30}
NODES = 3
LEASE = "10m"            # long enough that no lease expires on a slow machine
SESSION_S = 6
RENEWALS_PER_S = 3000    # equivalent to 30,000 instances that renew every 10 s
PAUSE_US = 2000          # pause between latency samples
SAMPLES_PER_S = 60          # approximate, for each of etcd and rollcalld
ADOPTION_S = 5
QUERIES_PER_S = 2000
VISIBLE_MS = 1
START_CPU_S = 2
STARTS = 3


def require_etcd():
    if tools.find("etcd") is None:
        raise machine.Failure("cluster needs etcd (Debian packages etcd-server and etcd-client; "
                              "ROLLCALL_TEST_TOOLS may name a directory with the unpacked packages, which avoids "
                              "starting the etcd service)")


class ClusterNode(servers.Rollcalld):
    """A cluster node that may run on both cores."""

    def __init__(self, build, number, etcd):
        super().__init__(build, {"store.type": "etcd", "etcd.node": f"node-{number}", "etcd.endpoints": etcd.endpoints,
                                 "etcd.session": f"{SESSION_S}s", "etcd.max_staleness": f"{SESSION_S // 2}s"})
        self.number = number
        machine.spread(self.pid)

    def owned(self):
        """Returns {node name: number of instances owned}, as reported by this node."""
        rows = [dict(pair.split("=", 1) for pair in text.split(",")) for name, text in self.info().items()
                if name.startswith("node") and name[4:].isdigit()]
        return {row["name"]: int(row["instances"]) for row in rows}


class Bench:
    def __init__(self, args, directory, progress):
        self.args, self.directory, self.progress = args, directory, progress
        # Instances that each node registers per round, rounded to whole services.
        self.share = max(1, args.services // args.pairs // NODES) * names.PER_SERVICE
        self.nodes, self.generators, self.rates, self.ratios = [], [], {"etcd": [], "nodes": []}, []
        self.delays, self.starts = [], []
        require_etcd()
        self.etcd = Etcd(NODES, syncs=True)

    def close(self):
        for thing in (*self.generators, *self.nodes):
            thing.stop()
        self.etcd.clean()

    def first(self, number, node):
        """Returns the index of the first instance that `node` registers in round `number`."""
        return (number * NODES + node) * self.share

    def tool(self, *words):
        return machine.run_json([os.path.join(self.args.build, "tests/bench/beside_etcd"), *map(str, words)])

    def node(self, number):
        node = ClusterNode(self.args.build, number, self.etcd)
        self.nodes.append(node)
        return node

    def start(self):
        self.progress.step("cluster: start", 5)
        self.etcd.start()
        for number in range(NODES):
            self.node(number)

    def load_all(self, what, first, count, rate, seconds, *words, **kw):
        """Starts a load generator for each node. first(n) and count(n) select the instances for node n."""
        return [load(self.args.build, node.registry, what, first(n), count(n), rate / NODES, seconds, *words, **kw)
                for n, node in enumerate(self.nodes)]

    # ── replication latency ──

    def visible(self):
        a, b = random.sample(range(NODES), 2)
        count = max(5, int(self.args.seconds * SAMPLES_PER_S))
        self.progress.step("cluster: replication latency", 2 * self.args.seconds)
        self.delays.append(self.tool("visible", count, PAUSE_US, self.etcd.members[a].endpoint,
                                     self.etcd.members[b].endpoint, self.nodes[a].registry, self.nodes[b].registry))

    # ── throughput ──

    def rate(self, number):
        """Measures registration throughput, then batched puts directly to etcd for the same duration."""
        share = self.share
        self.progress.step("cluster: registrations", share * NODES / 6000)
        before = time.monotonic()
        seen = [finish(p) for p in self.load_all("register", lambda n: self.first(number, n), lambda n: share, 0, 0,
                                                 "TTL", LEASE)]
        took = time.monotonic() - before
        self.rates["nodes"].append(sum(s["requests"] for s in seen) / max(s["seconds"] for s in seen))
        bare = self.tool("batch", max(0.2, took), *(m.endpoint for m in self.etcd.members))
        self.rates["etcd"].append(bare["writes"] / bare["seconds"])

    # ── renewals ──

    def renewals(self):
        """Renews all instances at all nodes, so that most renewals are proxied to the lease owner."""
        self.progress.step("cluster: renewals", 5 * self.args.seconds)
        before, begin = self.etcd.revision(), time.monotonic()
        seen = [finish(p) for p in self.load_all("renew", lambda n: 0, lambda n: self.registered(), RENEWALS_PER_S,
                                                 5 * self.args.seconds)]
        self.writes_per_s = (self.etcd.revision() - before) / (time.monotonic() - begin)
        self.renewed_per_s = sum(s["requests"] / s["seconds"] for s in seen)
        self.passed = sum(int(node.info()["cluster_proxied"]) for node in self.nodes)

    def registered(self):
        return self.share * self.args.pairs * NODES

    # ── failover ──

    def adoption(self):
        """Kills a node that owns a third of the instances and measures how long the others take to adopt them. Its most
        recent instances are continuously renewed and queried at the surviving nodes."""
        dying, others = self.nodes[-1], self.nodes[:-1]
        self.progress.step("cluster: failover", 20)
        self.adopted = dying.owned()[f"node-{dying.number}"]
        first, path = self.first(self.args.pairs - 1, NODES - 1), os.path.join(self.directory, "adopted")
        with open(path, "w", encoding="ascii") as f:
            services = range(first // names.PER_SERVICE, (first + self.share) // names.PER_SERVICE)
            f.writelines(f"{names.service(n)}.{names.DOMAIN} A {names.PER_SERVICE}\n" for n in services)
        generators = [servers.Generator(self.args.build, path) for _ in others]
        self.generators += generators
        for generator, node in zip(generators, others):
            generator.warm(node)
        renewing = [load(self.args.build, node.registry, "renew", first, self.share, RENEWALS_PER_S / 2, 3600)
                    for node in others]
        try:
            self.kill_and_query(dying, list(zip(generators, others)))
        finally:
            for process in renewing:
                machine.stop(process, 5)
        self.nodes.remove(dying)

    def kill_and_query(self, dying, pairs):
        begin = time.monotonic()
        dying.process.kill()
        self.queries_sent = self.wrong = 0
        while True:
            for generator, node in pairs:
                seen = generator.do("pace", node.port, 0.2, QUERIES_PER_S, 1)
                self.queries_sent += seen["sent"]
                self.wrong += seen["wrong"] + seen["missing"]
            if all(node.owned().get(f"node-{dying.number}", 0) == 0 for _, node in pairs):
                break
            if time.monotonic() - begin > 120:
                raise machine.Failure("the instances of a dead node are not adopted after 120 s: "
                                      f"{pairs[0][1].owned()}")
        self.adoption_s = time.monotonic() - begin

    # ── startup ──

    def starting(self):
        """Measures the CPU time from exec until a new node resolves the last registered service."""
        name = f"{names.service(self.registered() // names.PER_SERVICE - 1)}.{names.DOMAIN}"
        for n in range(STARTS if not self.args.quick else 1):
            self.progress.step("cluster: node startup", 3)
            node = self.node(NODES + n)
            answers = dns_query.query(node.port, name)
            self.starts.append(processes.cpu_seconds(node.pid))
            if answers != names.PER_SERVICE:
                raise machine.Failure(f"{name}: unexpected number of answer records after startup: {answers}")
            node.stop()
            self.nodes.remove(node)

    def run(self):
        args = self.args
        self.progress.plan(35 + args.pairs * 2 * args.seconds + 5 * args.seconds + self.registered() / 6000)
        self.start()
        for number in range(args.pairs):
            self.visible()
            self.rate(number)
        self.renewals()
        self.starting()
        self.adoption()


def text(bench):
    delays = {(source, what): [w[source][what] / 1000 for w in bench.delays] for source in ("etcd", "registry")
              for what in ("p50", "p99")}
    rates = bench.rates
    ratios = [a / b for a, b in zip(rates["nodes"], rates["etcd"])]
    goals = report.Goals()
    goals.at_most("REGISTER until visible at another node, p50, ms", median(delays["registry", "p50"]),
                  median(delays["etcd", "p50"]) + VISIBLE_MS, "{:.2f}")
    goals.at_most("REGISTER until visible at another node, p99, ms", median(delays["registry", "p99"]),
                  2 * median(delays["etcd", "p99"]), "{:.2f}")
    goals.at_least("registration throughput relative to batched etcd puts", median(ratios), 0.5)
    goals.at_most("etcd writes per second caused by renewals", bench.writes_per_s, 0, "{:.2f}")
    goals.at_most(f"seconds until {bench.adopted:,} instances of a dead node have another owner", bench.adoption_s,
                  SESSION_S + ADOPTION_S, "{:.1f}")
    goals.at_most("lost or incomplete DNS responses during failover", bench.wrong, 0, "{:.0f}")
    goals.at_most(f"CPU seconds from exec to the first response, {bench.registered():,} instances",
                  median(bench.starts),
                  START_CPU_S)
    return "\n\n".join([
        f"etcd {etcd_version()}, {NODES} members and {NODES} nodes on loopback, {bench.args.pairs} rounds; medians, "
        "with quartiles.",
        report.table(("replication latency, ms", "p50", "p99"),
                     [(what, *(report.spread(delays[source, p]) for p in ("p50", "p99")))
                      for source, what in (("etcd", "etcd: put until the watch event"),
                                           ("registry", "REGISTER until the WATCH event"))]),
        report.table(("writes", "per second"),
                     [("registrations at three nodes", report.spread(rates["nodes"], "{:,.0f}")),
                      ("puts, 100 in a transaction, at three members", report.spread(rates["etcd"], "{:,.0f}"))]),
        f"{bench.renewed_per_s:,.0f} renewals per second were sent to random nodes, and a total of {bench.passed:,} "
        f"were proxied to the lease owner. {bench.queries_sent:,} DNS queries were sent during the failover of a "
        "killed node.",
        "### Cluster goals", goals.text()])


def etcd_version():
    done = machine.version(tools.find("etcd"), "--version") or ""
    return done.split(" ")[-1]


def run(args, directory, progress):
    """Runs the benchmark and returns its report section."""
    with contextlib.closing(Bench(args, directory, progress)) as bench:
        bench.run()
    return text(bench)
