"""Measures server CPU time on the paths that real clients take: first queries, NXDOMAIN, cookies, low load and TCP.

The speed of a shared machine changes within a fraction of a second. A round therefore alternates between the servers
several times, in random order, and adds up the short slices of each. The servers restart for every round, so that
their caches are empty and no result depends on the memory layout of one process. A second copy of rollcalld runs as one
more peer, and its ratio to the first shows which differences are noise.

- A slice ends when no thread of the server is runnable, so it includes work that follows the last response.
- The service, tag and instance names belong to different services, so no query prepares the response to another.
- At low load, the generator waits for each response and never catches up, so each query wakes the server once. The
  baseline is then an echo server on libev, because a blocking receive would need a thread for each socket. Such a
  query takes three system calls, against two in gdnsd, which blocks in recvmmsg.
- The walk over uncached names does not wait for responses. A stall of the machine overflows any receive buffer, so
  compare the losses with those of the echo server, whose buffer is as large as rollcalld's.
- The cost of a REGISTER includes the following 100 ms, so that work started by a timer counts.
- Consul and CoreDNS get one slice per round, because they cost ten times as much or more. They hold only the
  services of the repeated queries. They get no TCP, because their DNS library closes a connection after 128 queries."""

import contextlib
import os
import random
import socket
import tempfile
import time
from collections import Counter, defaultdict
from functools import partial

import dns_query
import machine
import names
import servers

TITLE = "Query paths"
DEFAULTS = {"pairs": 15, "seconds": 0.02, "services": 15000}
QUICK = {"pairs": 1, "seconds": 0.02, "services": 30}
OURS, COPY, PREVIOUS = "rollcalld", "rollcalld, second copy", "previous release"
REPEATED = {"cached": "cached name", "nxdomain": "random NXDOMAIN", "below": "NXDOMAIN below a service",
            "cookie": "client cookie", "low": "5,000 queries/s", "tcp": "pipelined TCP"}
FIRST = {"service": "first query, service", "tag": "first query, tag", "instance": "first query, instance"}
PASSES = 5              # slices per server and round on the FIRST paths
MORE_PASSES = {"cached": 2, "nxdomain": 2, "below": 2, "cookie": 2, "low": 6, "tcp": 1}  # multiples of PASSES
HOT_SERVICES = 100      # services on the REPEATED paths
LOW_PER_S = 5000
SLOW_WINDOW = 32        # With more queries in flight, the responses of Consul and CoreDNS could be counted as lost.
WALK_NAMES, WALK_PER_S, WALKS = 128000, 64000, 3
BIG_INSTANCES = 9900
TAGS = [f"v{n}" for n in range(10)]
DEFERRED_WORK_S = 0.1   # Work that a timer starts within this time after a REGISTER counts as its cost.
TAGGED = "after tag queries"


class UntunedRollcalld(servers.Rollcalld):
    """Runs without the huge pages that docs/performance.md recommends, because they are not the default."""
    environment = {}


def write_lines(path, lines):
    with open(path, "w", encoding="ascii") as f:
        f.writelines(line + "\n" for line in lines)
    return path


def is_checked(server):
    """Returns the generator's CHECK argument."""
    return int(not isinstance(server, servers.Echo))


def wait_until_loaded(server, services):
    """Waits until the server answers for the services with the numbers `services`."""
    def is_loaded():
        with contextlib.suppress(OSError):
            return all(dns_query.query(server.port, f"{names.service(n)}.{names.DOMAIN}") for n in services)
        return False
    servers.wait_for(server.name, is_loaded)


class Bench:
    def __init__(self, args, directory, progress):
        self.args, self.directory, self.progress = args, directory, progress
        self.rounds = defaultdict(lambda: defaultdict(Counter))  # (path, server) -> round -> sum of its slices
        self.sizes, self.memory = {}, {}  # (path, server) -> response size; server -> resident bytes
        self.passes = 1 if args.quick else PASSES
        self.hot = min(HOT_SERVICES, args.services)
        self.big = args.services if args.quick else BIG_INSTANCES
        self.random = random.Random(1)
        self.peers, self.skipped = [], []
        for kind in (servers.Gdnsd, servers.Knot, servers.Consul, servers.CoreDNS):
            if kind.name in args.servers and (reason := kind.missing()):
                self.skipped.append(f"{kind.name}: {reason}, skipped")
                progress.say(self.skipped[-1])
            elif kind.name in args.servers:
                self.peers.append(kind)

    # ── servers and generators; each is stopped when `stack` closes ──

    @staticmethod
    def keep(stack, process):
        stack.callback(process.stop)
        return process

    def generator(self, stack, key, lines):
        return self.keep(stack,
                         servers.Generator(self.args.build, write_lines(os.path.join(self.directory, key), lines)))

    def rollcalld(self, stack, name, workload, count, tags):
        server = self.keep(stack, UntunedRollcalld(self.args.baseline if name == PREVIOUS else self.args.build))
        words = [word for tag in tags for word in ("TAG", tag)]
        servers.finish(servers.load(self.args.build, server.registry, workload, 0, count, 0, 0, "TTL", "24h", *words))
        return server

    def start(self, stack, zone, services, tags=()):
        """Starts gdnsd, Knot and each rollcalld with the same records. Queries only the last service."""
        directory = stack.enter_context(tempfile.TemporaryDirectory(dir=self.directory))
        running = {kind.name: self.keep(stack, kind(directory, zone))
                   for kind in (servers.Gdnsd, servers.Knot) if kind in self.peers}
        for name in self.shuffled([OURS, COPY, PREVIOUS] if self.args.baseline else [OURS, COPY]):
            running[name] = self.rollcalld(stack, name, "register", services * names.PER_SERVICE, tags)
        for server in running.values():
            wait_until_loaded(server, [services - 1])
        return running

    def start_slow(self, stack, zone):
        running = {kind.name: self.keep(stack, kind(self.directory, records))
                   for kind, records in ((servers.Consul, self.hot), (servers.CoreDNS, zone)) if kind in self.peers}
        for server in running.values():
            wait_until_loaded(server, range(self.hot))
        return running

    # ── slices ──

    def shuffled(self, items):
        return self.random.sample(list(items), len(items))

    def measure(self, key, number, server, action):
        """Adds the counters that action() returns, and the CPU time of all the server's threads, to round `number`."""
        before = machine.settled_seconds(server.pid)
        counts = action()
        cpu = machine.settled_seconds(server.pid) - before
        if counts["all_answers"] == 0:
            raise machine.Failure(f"{server.name} sent no responses")
        self.rounds[key][number].update({field: counts.get(field, 0) for field in
                                         ("all_answers", "sent", "wrong", "missing")}, cpu=cpu)

    def command(self, path, server, seconds, window):
        """Returns the generator's command for one slice of a REPEATED path."""
        check = is_checked(server)
        if path in ("nxdomain", "below"):
            return "fresh", server.port, seconds, window
        if path == "tcp":
            return "stream", server.port, seconds, window
        if path == "low":
            return "singly", server.port, seconds, LOW_PER_S, check
        return "saturate", server.port, seconds, window, check

    def alternate(self, number, path, generator, running, passes, seconds, window):
        for _ in range(passes):
            for name, server in self.shuffled(running.items()):
                self.measure((path, name), number, server,
                             partial(generator.do, *self.command(path, server, seconds, window)))

    # ── names that are queried repeatedly ──

    def warm(self, generators, running):
        for name, server in running.items():
            for path in ("cached", "nxdomain", "below", "cookie"):
                (length, (_, self.sizes[path, name])), = generators[path].warm(server).items()
                self.sizes[path, "query"] = length

    def repeated_round(self, number, zone, generators):
        args = self.args
        with contextlib.ExitStack() as stack:
            running, slow = self.start(stack, zone, self.hot), self.start_slow(stack, zone)
            self.warm(generators, {**running, **slow})
            sizes = {self.sizes["cached", "query"]: self.sizes["cached", OURS]}
            echoes = {kind.name: self.keep(stack, kind(args.build, sizes, 600))
                      for kind in (servers.Echo, servers.LibevEcho)}
            for path, generator in generators.items():
                self.alternate(number, path, generator, {**running, **(echoes if path in ("cached", "low") else {})},
                               self.passes * MORE_PASSES[path], args.seconds, args.window)
                if path != "tcp":  # The generator does not reconnect when Consul or CoreDNS closes a connection.
                    self.alternate(number, path, generator, slow, 1, self.passes * args.seconds,
                                   min(args.window, SLOW_WINDOW))
                if number == 0 and path == "cached":
                    self.memory = {name: machine.rss_bytes(s.pid) for name, s in {**running, **slow}.items()}

    def repeated(self, stack):
        zone = os.path.join(self.directory, "small.zone")
        names.write_zone(zone, self.hot)
        known = [f"{names.service(n)}.{names.DOMAIN} A {names.PER_SERVICE}" for n in range(self.hot)]
        label = "x" * len(names.service(0))  # The generator makes it unique.
        lists = {"nxdomain": [f"{label}.{names.DOMAIN} A 0"],
                 "below": [f"{label}.{names.service(n)}.{names.DOMAIN} A 0" for n in range(self.hot)],
                 "cookie": [line + " cookie" for line in known]}
        generators = {path: self.generator(stack, path, lists.get(path, known)) for path in REPEATED}
        for number in range(self.args.pairs):
            self.progress.step(f"repeated names, round {number + 1}", 500 * self.args.seconds)
            self.repeated_round(number, zone, generators)

    # ── names that are queried once ──

    def first_names(self):
        """Returns {path: query list}. No service is in two lists, so no query profits from an earlier one. The walk
        comes last, and uses the remaining instance names."""
        numbers = self.shuffled(range(self.args.services - 1))
        services, tags, instances = (numbers[i::3] for i in range(3))
        queried = {n * names.PER_SERVICE for n in instances}
        rest = self.shuffled([i for i in range(len(numbers) * names.PER_SERVICE) if i not in queried])
        return {"service": [f"{names.service(n)}.{names.DOMAIN} A {names.PER_SERVICE}" for n in services],
                "tag": [f"{TAGS[0]}.{names.service(n)}.{names.DOMAIN} A {names.PER_SERVICE}" for n in tags],
                "instance": [f"{names.instance_name(n * names.PER_SERVICE)} A 1" for n in instances],
                "walk": [f"{names.instance_name(i)} A 1" for i in rest[:WALK_NAMES]]}

    def first_round(self, number, running, generators, lists):
        for path in FIRST:
            count = len(lists[path]) // self.passes
            for first in range(0, count * self.passes, count):
                for name, server in self.shuffled(running.items()):
                    self.measure((path, name), number, server,
                                 partial(generators[path].do, "once", server.port, first, count, self.args.window))

    def walk(self, number, running, generator):
        for name, server in self.shuffled(running.items()):
            self.measure(("walk", name), number, server,
                         partial(generator.do, "walk", server.port, WALK_PER_S, is_checked(server)))

    def first(self, stack):
        zone = os.path.join(self.directory, "large.zone")
        names.write_zone(zone, self.args.services, TAGS[:1])
        lists = self.first_names()
        generators = {path: self.generator(stack, path, lines) for path, lines in lists.items()}
        for number in range(self.args.pairs):
            self.progress.step(f"first queries, round {number + 1}", self.args.services / 2500)
            with contextlib.ExitStack() as this_round:
                running = self.start(this_round, zone, self.args.services, TAGS[:1])
                self.first_round(number, running, generators, lists)
                if number < WALKS:  # The echo server shows how many queries a stall of the machine loses.
                    echo = self.keep(this_round, servers.Echo(self.args.build, {}, 600))
                    self.walk(number, {**running, echo.name: echo}, generators["walk"])

    # ── REGISTER in a large service ──

    @staticmethod
    def query_tags(server):
        counts = dns_query.query_many(server.port, [f"{tag}.big.{names.DOMAIN}" for tag in TAGS])
        return {"sent": len(TAGS), "all_answers": len(TAGS), "wrong": counts.count(0)}

    @staticmethod
    def register(connection, i):
        tags = "".join(f" TAG {tag}" for tag in TAGS)
        connection.sendall(f"REGISTER big {names.address(i)} {names.PORT} TTL 24h{tags}\r\n".encode())
        reply = connection.recv(4096)
        time.sleep(DEFERRED_WORK_S)
        return {"sent": 1, "all_answers": 1, "wrong": int(not reply.startswith(b"*"))}

    def large_service(self, stack):
        """Adds one instance per round to three servers, one of which answers a query for each tag beforehand. Every
        instance has every tag. The cost of those queries is recorded too, because a change can defer work to them."""
        running = {name: self.rollcalld(stack, name, "big", self.big, TAGS) for name in (OURS, COPY, TAGGED)}
        connections = {name: stack.enter_context(socket.create_connection(("127.0.0.1", server.registry), 30))
                       for name, server in running.items()}
        for number in range(self.args.pairs):
            self.progress.step(f"REGISTER in a large service, round {number + 1}", 3 * DEFERRED_WORK_S)
            self.measure(("tag query", TAGGED), number, running[TAGGED], partial(self.query_tags, running[TAGGED]))
            for name, server in self.shuffled(running.items()):
                self.measure(("register", name), number, server,
                             partial(self.register, connections[name], self.big + number))

    def run(self):
        args = self.args
        self.progress.plan(args.pairs * (500 * args.seconds + args.services / 2500 + 3 * DEFERRED_WORK_S))
        for phase in (self.repeated, self.first, self.large_service):
            with machine.on_load_core(), contextlib.ExitStack() as stack:
                phase(stack)


def run(args, directory, progress):
    """Runs the benchmark, writes the chart beside the results file, and returns the report section."""
    import paths_report
    bench = Bench(args, directory, progress)
    bench.run()
    results = getattr(args, "results", None)
    with open(os.path.join(os.path.dirname(results) if results else directory, "chart.svg"), "w",
              encoding="utf-8") as f:
        f.write(paths_report.svg(bench))
    return paths_report.text(bench)
