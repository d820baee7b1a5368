"""Measures server CPU time per DNS query, compared with a UDP echo server and with other name servers.

All servers share one core and receive load in turn. A slice is one short measurement, and a round has one slice per
scenario and server, so background noise affects all servers alike. Ratios compare slices of the same round. The report
shows the median over all rounds.

- The metric is CPU time, because queries per second also depend on the generator. On loopback, sending includes the
  receiver's interrupt handling, so ratios are comparable, but absolute times do not transfer to other machines.
- 128 queries from 8 ports are in flight. That fills batches, whereas 256 overflow the default receive buffers of
  gdnsd and Knot DNS.
- All names are queried once before the measurement. The other servers have the same records, rotation and one UDP
  thread.
- The scenario with concurrent changes compares only the worker's CPU time, since that of the control thread must
  grow."""

import contextlib
import os
import subprocess
import time
from functools import partial

import machine
import names
import servers
from servers import finish, load

TITLE = "Answers"
MARGIN_S = 0.25  # The write load starts this long before a measurement and ends this long after it.
MIX_PER_S = 20000    # half renewals, half changes (updates, registrations and deregistrations)

# key: (title, query type, one name or all services)
PLAIN = {
    "a1": ("A x 10, one name", "A", "one"),
    "srv1": ("SRV x 10 with additional addresses, one name", "SRV", "one"),
    "a10k": ("A x 10, {services:,} names at random", "A", "all"),
    "srv10k": ("SRV x 10 with additional addresses, {services:,} names at random", "SRV", "all"),
}
# key: (title, baseline scenario in PLAIN)
CHANGING = {
    "a1-changes": ("A x 10, one name, while 10,000 instances change and 10,000 leases are renewed per second", "a1"),
    "a10k-changes": ("A x 10, names at random, while 10,000 instances change and 10,000 leases are renewed per second",
                     "a10k"),
}
# key: (title, instance addresses, addresses per response). The load generator runs on this host, at 127.0.0.1.
BALANCED = {
    "balanced": ("A x 8 of 10, answer = balanced", [f"198.51.100.{i}" for i in range(1, 11)], 8),
    "narrowed": ("A x 5 of 10, narrowed for a client in the instances' subnet",
                 [f"127.0.0.{first + i}" for first in (8, 16) for i in range(5)], 5),
}
PACED = {f"{key}, {share} %": (key, share) for key in ("a1", "srv1") for share in (5, 50)}  # % of peak throughput
DEFAULTS = {"pairs": 31, "seconds": 0.25, "services": 10000, "large": 100000}
QUICK = {"pairs": 1, "seconds": 0.2, "services": 50, "large": 100}
SCENARIOS = [*PLAIN, *BALANCED, *CHANGING, "regions", "querylog", "paced", "million"]
# title: arguments of `rollcall queries`, or None to run no client
QUERYLOG = {"off": None, "rollcall queries": [], "rollcall queries --top": ["--top"], "dnstap to a file": None}
REGIONS = {"home": "127.0.0.0/8, 10.0.0.0/16", "north": "10.1.0.0/16", "south": "10.2.0.0/16", "west": "10.3.0.0/16"}


class Bench:
    def __init__(self, args, directory, progress):
        self.args, self.directory, self.progress = args, directory, progress
        self.open, self.servers, self.generators, self.echoes = [], {}, {}, {}
        self.sizes = {}  # scenario -> server -> {query size: response size range}
        self.skipped = []
        self.results = {}  # (scenario, server) -> [slice]
        self.regional = None  # rollcalld with regions
        self.balanced = {}  # scenario -> rollcalld with answer = balanced
        self.logging = {}  # key of QUERYLOG -> rollcalld
        self.readers = []  # `rollcall queries` processes
        self.rates = {}

    def wants(self, key):
        return not self.args.only or key in self.args.only

    def keep(self, server):
        self.open.append(server)
        return server

    def close(self):
        for reader in self.readers:
            machine.stop(reader)
        for thing in reversed(self.open):
            thing.stop()

    # ── servers ──

    def start_servers(self):
        zone = os.path.join(self.directory, "zone")
        names.write_zone(zone, self.args.services)
        for kind in (servers.Gdnsd, servers.Knot):
            if kind.name not in self.args.servers:
                continue
            reason = kind.missing()
            if reason:
                self.skipped.append(f"{kind.name}: {reason}, skipped")
                self.progress.say(self.skipped[-1])
            else:
                self.servers[kind.name] = self.keep(kind(self.directory, zone))
        self.servers["rollcalld"] = self.register(self.args.services)

    def register(self, services):
        self.progress.step(f"registering {services * names.PER_SERVICE:,} instances", services / 20000)
        server = self.keep(servers.Rollcalld(self.args.build))
        finish(load(self.args.build, server.registry, "register", 0, services * names.PER_SERVICE, 0, 0, "TTL", "24h"))
        return server

    def start_plain(self, key):
        """Starts the generator and the echo server for a scenario, and warms up every server."""
        what, kind, which = PLAIN[key]
        path = os.path.join(self.directory, key)
        names.write_services(path, 1 if which == "one" else self.args.services, [kind])
        self.progress.step(f"{key}: warming up", 1)
        generator = self.generators[key] = self.keep(servers.Generator(self.args.build, path))
        self.sizes[key] = {name: generator.warm(server) for name, server in self.servers.items()}
        self.echoes[key] = self.keep(self.echo(self.sizes[key]["rollcalld"]))

    def echo(self, sizes):
        return servers.Echo(self.args.build, {length: most for length, (_, most) in sizes.items()}, 3600)

    def start_regions(self):
        """Starts a server that has ten instances of one service in each region and returns those of the client's
        region."""
        config = os.path.join(self.directory, "regions.conf")
        with open(config, "w", encoding="ascii") as f:
            f.writelines(f"[region {name}]\nsubnets = {subnets}\n" for name, subnets in REGIONS.items())
        self.regional = self.keep(servers.Rollcalld(self.args.build, config=config))
        for i in range(len(REGIONS) * names.PER_SERVICE):
            address = f"10.{i % len(REGIONS)}.0.{i}"
            self.regional.call(f"REGISTER {names.service(0)} {address} {names.PORT} TTL 24h")
        self.generators["a1"].warm(self.regional)

    def start_balanced(self, key):
        _, addresses, count = BALANCED[key]
        server = self.balanced[key] = self.keep(servers.Rollcalld(self.args.build, {"dns.answer": "balanced"}))
        for address in addresses:
            server.call(f"REGISTER {names.service(0)} {address} {names.PORT} TTL 24h")
        path = os.path.join(self.directory, key)
        names.write_services(path, 1, ["A"], count)
        self.generators[key] = self.keep(servers.Generator(self.args.build, path))
        self.sizes[key] = {"rollcalld": self.generators[key].warm(server)}
        self.echoes[key] = self.keep(self.echo(self.sizes[key]["rollcalld"]))

    def start_querylog(self):
        for key, args in QUERYLOG.items():
            options = {"dns.dnstap": os.path.join(self.directory, "dnstap")} if "dnstap" in key else {}
            server = self.logging[key] = self.keep(servers.Rollcalld(self.args.build, options))
            finish(load(self.args.build, server.registry, "register", 0, names.PER_SERVICE, 0, 0, "TTL", "24h"))
            self.generators["a1"].warm(server)
            if args is not None:
                client = ["env", "ROLLCALL_CONFIG=/dev/null", os.path.join(self.args.build, "rollcall"),
                          "-s", f"127.0.0.1:{server.registry}"]
                self.readers.append(machine.start([*client, "queries", "--duration", "1h", *args], machine.LOAD_CORE,
                                                  stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL))
                servers.wait_for(key, lambda: server.info()["querylog_readers"] == "1")

    def start_million(self):
        """Starts a separate large server, to compare queries for all its names with queries for one service."""
        self.servers["million"] = server = self.register(self.args.large)
        for key, count in (("few", 1), ("many", self.args.large)):
            path = os.path.join(self.directory, key)
            names.write_everything(path, count)
            self.progress.step(f"warming up {count * 11:,} names", count / 5000)
            self.generators[key] = self.keep(servers.Generator(self.args.build, path))
            sizes = self.generators[key].warm(server, 120)
        self.echoes["many"] = self.keep(self.echo(sizes))
        self.sizes["many"] = {"million": sizes}

    # ── slices ──

    def measure(self, server, begin):
        """Runs the load function `begin` and returns its counters together with the server's CPU usage."""
        before = machine.cpu_by_thread(server.pid)
        counts = begin()
        after = machine.cpu_by_thread(server.pid)
        if counts["all_answers"] == 0:
            raise machine.Failure(f"{server.name} sent no responses")
        total = sum(after.values()) - sum(before.get(t, 0.0) for t in after)
        answers = counts["all_answers"]
        return {**counts, "us": total * 1e6 / answers, "qps": counts["answers"] / counts["seconds"],
                "worker": machine.worker_seconds(before, after, server.pid) * 1e6 / answers,
                "busy": total / counts["seconds"]}

    def saturate(self, key, name, server, generator):
        slice_ = self.measure(server, lambda: self.generators[generator].do(
            "saturate", server.port, self.args.seconds, self.args.window, int(name != "echo")))
        self.results.setdefault((key, name), []).append(slice_)

    def changing(self, key):
        """Measures queries while the registry is under write load."""
        server = self.servers["rollcalld"]
        count = self.args.services * names.PER_SERVICE
        mix = load(self.args.build, server.registry, "mix", 0, count, MIX_PER_S, self.args.seconds + 2 * MARGIN_S,
                   "TTL", "24h")
        try:
            time.sleep(MARGIN_S)
            self.saturate(key, "rollcalld", server, CHANGING[key][1])
            counts = finish(mix)
        finally:
            machine.stop(mix, 0)
        self.results[key, "rollcalld"][-1]["changes"] = counts["requests"] / counts["seconds"]

    def paced(self, name):
        for pace, (key, _) in PACED.items():
            server = self.echoes[key] if name == "echo" else self.servers[name]
            self.progress.step(f"{self.where}: paced, {pace}, {name}", self.args.seconds + 0.02)
            send_queries = partial(self.generators[key].do, "pace", server.port, self.args.seconds, self.rates[pace])
            counts = self.measure(server, partial(send_queries, int(name != "echo")))
            self.results.setdefault((f"paced {pace}", name), []).append(counts)

    def set_rates(self):
        """Derives the fixed query rates from the peak throughput of rollcalld. All servers and rounds use the same
        rates."""
        server = self.servers["rollcalld"]
        for pace, (key, share) in PACED.items():
            seen = self.generators[key].do("saturate", server.port, self.args.seconds, self.args.window, 1)
            full = seen["answers"] / seen["seconds"]
            self.rates[pace] = max(100, round(full * share / 10000) * 100)

    # ── rounds ──

    def prepare(self):
        args = self.args
        quiet = [CHANGING[key][1] for key in filter(self.wants, CHANGING)] + ["a1"] * self.wants("regions")
        quiet += ["a1"] * self.wants("querylog")
        plain = [key for key in PLAIN if self.wants(key) or key in quiet]
        if self.wants("paced"):
            plain += [key for key in dict.fromkeys(key for key, _ in PACED.values()) if key not in plain]
        slices = len(plain) * (len(args.servers)) + sum(self.wants(c) for c in (*CHANGING, "regions"))
        slices += len(PACED) * len(args.servers) * self.wants("paced") + 3 * self.wants("million")
        slices += 2 * sum(map(self.wants, BALANCED)) + len(QUERYLOG) * self.wants("querylog")
        self.progress.plan(args.pairs * slices * (args.seconds + 0.02) + len(plain) + args.services / 20000)
        if self.wants("million"):
            self.progress.plan(args.large / 20000 + args.large / 5000)
        if plain:
            self.start_servers()
        for key in plain:
            self.start_plain(key)
        for key in filter(self.wants, BALANCED):
            self.start_balanced(key)
        if self.wants("regions"):
            self.start_regions()
        if self.wants("million"):
            self.start_million()
        if self.wants("paced"):
            self.set_rates()
        return plain

    def round(self, plain):
        cost = self.args.seconds + 0.02
        for key in plain:
            for name, server in [("echo", self.echoes[key]), *self.servers.items()]:
                if name != "million":
                    self.progress.step(f"{self.where}: {key}, {name}", cost)
                    self.saturate(key, name, server, key)
            if key == "a1" and self.wants("regions"):  # Run right after the baseline to limit noise.
                self.progress.step(f"{self.where}: regions", cost)
                self.saturate("regions", "rollcalld", self.regional, "a1")
        for key, balanced in self.balanced.items():
            for name, server in (("echo", self.echoes[key]), ("rollcalld", balanced)):
                self.progress.step(f"{self.where}: {key}, {name}", cost)
                self.saturate(key, name, server, key)
        for key in filter(self.wants, CHANGING):
            self.progress.step(f"{self.where}: {key}", cost)
            self.changing(key)
        if self.wants("paced"):
            for name in ("echo", *self.servers):
                if name != "million":
                    self.paced(name)
        if self.wants("million"):
            million = self.servers["million"]
            for key, name, server in (("few", "million", million), ("many", "million", million),
                                      ("many", "echo", self.echoes["many"])):
                self.progress.step(f"{self.where}: {key} names, {name}", cost)
                self.saturate(key, name, server, key)

    def run(self):
        plain = self.prepare()
        for n in range(self.args.pairs):
            self.where = f"round {n + 1} of {self.args.pairs}"
            self.round(plain)
        if "a1" in self.generators and self.wants("querylog"):  # Last, because a stream's backlog disturbs the others.
            self.start_querylog()
            for key in list(QUERYLOG) * self.args.pairs:
                self.progress.step(f"query log: {key}", self.args.seconds + 0.02)
                self.saturate("querylog", key, self.logging[key], "a1")


def run(args, directory, progress):
    """Runs the benchmark and returns its report section."""
    import answers_report
    with contextlib.closing(Bench(args, directory, progress)) as bench:
        bench.run()
    return answers_report.text(bench)
