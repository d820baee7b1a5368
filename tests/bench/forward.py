"""Measures CPU time per forwarded query, for cache misses and hits, compared with dnsmasq and Unbound. Also measures
how a flood of queries for unreachable upstreams affects the latency of authoritative responses.

The load generator also acts as the upstream, because a third process would compete for a core and appear as server
latency. dnsmasq and Unbound have Debian's defaults, with the same limit on in-flight queries as rollcalld and without
validation. See answers.py for the method."""

import contextlib
import os
import socket
from statistics import median

import answers
import machine
import names
import report
import servers
from answers_report import faults, ratios

TITLE = "Forwarding"
# Each service contributes ten local names and ten out-of-zone names.
DEFAULTS = {"pairs": 31, "seconds": 0.25, "services": 100}
QUICK = {"pairs": 1, "seconds": 0.2, "services": 5}
OUTSIDE = "outer.example"  # the same length as names.DOMAIN
KINDS = {"new": "cache miss", "known": "cache hit", "ours": "local name"}
DEAD = {"closed": "upstream port closed", "silent": "upstream times out"}
OURS_PER_S, OTHERS_PER_S = 20000, 20000
TIMEOUT_MS = 400  # the value of [forward] timeout


class Silent:
    """An upstream that never answers."""

    def __init__(self):
        self.socket = socket.socket(type=socket.SOCK_DGRAM)
        self.socket.bind(("127.0.0.1", 0))
        self.port = self.socket.getsockname()[1]

    def stop(self):
        self.socket.close()


class Bench(answers.Bench):
    def prepare(self):
        """Writes equally long lists of local and out-of-zone names, and starts the servers."""
        ours, others = (os.path.join(self.directory, name) for name in ("ours", "others"))
        with open(ours, "w", encoding="ascii") as f, open(others, "w", encoding="ascii") as g:
            for i in range(self.args.services * names.PER_SERVICE):
                name = names.instance_name(i)
                f.write(f"{name} A 1\n")
                g.write(f"{name.removesuffix(names.DOMAIN)}{OUTSIDE} A 1\n")
        for key, paths in {"new": (others,), "known": (others,), "ours": (ours, others)}.items():
            self.generators[key] = self.keep(servers.Generator(self.args.build, *paths))
        upstream = self.generators["new"].do("upstream")["port"]
        for kind in (servers.Dnsmasq, servers.Unbound):
            if kind.name in self.args.servers and (reason := kind.missing()):
                self.skipped.append(f"{kind.name}: {reason}, skipped")
                self.progress.say(self.skipped[-1])
            elif kind.name in self.args.servers:
                self.servers[kind.name] = self.keep(kind(self.directory, upstream))
        self.servers["rollcalld"] = self.register(upstream)
        self.dead = {"closed": self.register(servers.free_port()), "silent": self.register(self.keep(Silent()).port)}
        slices = 2 * len(self.servers) + 2 * len(self.dead)
        self.progress.plan(self.args.pairs * slices * self.args.seconds)

    def register(self, upstream):
        server = self.keep(servers.Rollcalld(self.args.build, {"forward.upstreams": f"127.0.0.1:{upstream}",
                                                               "forward.timeout": f"{TIMEOUT_MS}ms"}))
        servers.finish(servers.load(self.args.build, server.registry, "register", 0,
                                    self.args.services * names.PER_SERVICE, 0, 0, "TTL", "24h"))
        self.generators["ours"].warm(server)
        return server

    def slice(self, key, name, server, generator, *order):
        """Takes one measurement and appends it to the results for (key, name)."""
        self.progress.step(f"{self.where}: {key}, {name}", self.args.seconds)
        self.results.setdefault((key, name),
                                []).append(self.measure(server, lambda: self.generators[generator].do(*order)))

    def round(self, _):
        args = self.args
        for name, server in self.servers.items():
            self.generators["new"].warm(server)
            if name != "dnsmasq":  # Its default cache is too small for all the names.
                self.slice("known", name, server, "known", "saturate", server.port, args.seconds, args.window, 1)
            self.slice("new", name, server, "new", "fresh", server.port, args.seconds, args.window)
        server = self.servers["rollcalld"]
        self.slice("ours", "rollcalld", server, "ours", "saturate", server.port, args.seconds, args.window, 1)
        for name, server in self.dead.items():
            self.slice("alone", name, server, "ours", "beside", server.port, args.seconds, OURS_PER_S, 0)
            self.slice("flood", name, server, "ours", "beside", server.port, args.seconds, OURS_PER_S, OTHERS_PER_S)


def costs(bench):
    rows = []
    for key, what in KINDS.items():
        for name in bench.servers:
            if slices := bench.results.get((key, name)):
                rows.append((what, name, report.spread([s["us"] for s in slices]),
                             f"{1e6 / median(s['us'] for s in slices):,.0f}",
                             f"{median(s['busy'] for s in slices) * 100:.0f} %", faults(slices)))
    return report.table(("query", "server", "CPU per query, µs", "queries per CPU second", "utilisation",
                         "lost or incorrect"), rows)


def flood(bench):
    rows = []
    for name, what in DEAD.items():
        alone, slices = (bench.results[key, name] for key in ("alone", "flood"))
        others = [s["others"] for s in slices]
        rows.append((what, *(report.spread([s["p99"] for s in some], "{:,.0f}") for some in (alone, slices)),
                     report.spread(ratios(bench, ("flood", name), ("alone", name), "p99")), faults(alone + slices),
                     f"{sum(s['wrong'] for s in others):,} of {sum(s['sent'] for s in others):,}",
                     f"{max(s['max'] for s in others) / 1000:,.0f}"))
    return report.table(("", "p99 for local names, µs, no flood", "during the flood", "ratio", "lost or incorrect",
                         "failed forwarded queries", "slowest failure, ms"), rows)


def goals(bench):
    found = report.Goals()
    for key, name in (("new", "dnsmasq"), ("known", "unbound")):
        if seen := ratios(bench, (key, name), (key, "rollcalld")):
            found.at_least(f"queries per CPU second, {KINDS[key]}, relative to {name}", median(seen), 1)
    found.at_most("CPU per cache hit, relative to a local name", median(ratios(bench, ("known", "rollcalld"),
                                                                                      ("ours", "rollcalld"))), 1.3)
    for name, what in DEAD.items():
        found.at_most(f"p99 for local names during a forwarding flood, {what}, relative to no flood",
                      median(ratios(bench, ("flood", name), ("alone", name), "p99")), 1.5)
        slices = bench.results["flood", name]
        stall_us = max(s["max"] for s in slices)  # A stall of the machine delays local responses and failures alike.
        found.at_most("slowest failure of a forwarded query, relative to the timeout plus the slowest local response",
                      max(s["others"]["max"] for s in slices) / (TIMEOUT_MS * 1000 + stall_us), 1)
    return found.text()


def text(bench):
    args = bench.args
    peers = [machine.version("dnsmasq", "--version"), machine.version("unbound", "-V")]
    return "\n\n".join([
        f"Peers: {', '.join(filter(None, peers)) or 'none'}. {args.pairs} rounds of {args.seconds} s per measurement, "
        f"{args.window} queries in flight from 8 source ports, EDNS, {args.services * names.PER_SERVICE:,} names with "
        "one address each; medians with quartiles. The upstream runs on the generator's core and responds immediately.",
        *bench.skipped, costs(bench),
        f"### {OURS_PER_S:,} local queries per second, with a flood of {OTHERS_PER_S:,} per second for unreachable "
        "upstreams", f"`[forward] timeout` is {TIMEOUT_MS} ms.", flood(bench), "### Forwarding goals", goals(bench)])


def run(args, directory, progress):
    """Runs the benchmark and returns its report section."""
    with contextlib.closing(Bench(args, directory, progress)) as bench:
        bench.run()
    return text(bench)
