"""Formats the results of answers.py: one table per scenario, and the performance goals."""

from statistics import median

import machine
import report
from answers import BALANCED, CHANGING, MIX_PER_S, PACED, PLAIN, QUERYLOG
from servers import Gdnsd


def ratios(bench, over, under, metric="us"):
    """Returns the per-round ratios of two measurement series, or an empty list if either is missing."""
    return [a[metric] / b[metric] for a, b in zip(bench.results.get(over, []), bench.results.get(under, []))]


def faults(slices):
    """Formats the number of lost or incorrectly answered queries as "N of TOTAL" or "none"."""
    bad, sent = sum(s["wrong"] + s["missing"] for s in slices), sum(s["sent"] for s in slices)
    return "none" if bad == 0 else f"{bad} of {sent:,}"


def size_of(bench, key, name):
    if name == "echo":
        name = "million" if key == "many" else "rollcalld"
    sizes = bench.sizes[key][name].values()
    return " / ".join(sorted({str(most) if least == most else f"{least}-{most}" for least, most in sizes}))


def plain_table(bench, key, row_names):
    head = ("server", "CPU per query, µs", "worker thread only", "queries/s", "utilisation", "response, bytes",
            "ratio to echo", "lost or incorrect")
    rows = []
    for name in row_names:
        slices = bench.results.get((key, name))
        if slices:
            rows.append((name, report.spread([s["us"] for s in slices]),
                         f"{median(s['worker'] for s in slices):.2f}" if name in ("rollcalld", "million") else "",
                         f"{median(s['qps'] for s in slices):,.0f}",
                         f"{median(s['busy'] for s in slices) * 100:.0f} %",
                         size_of(bench, key, name), report.spread(ratios(bench, (key, name), (key, "echo")), "{:.3f}"),
                         faults(slices)))
    return report.table(head, rows)


def changing_table(bench):
    rows = []
    for key in CHANGING:
        slices = bench.results.get((key, "rollcalld"))
        if slices:
            quiet = CHANGING[key][1]
            rows.append((quiet, f"{median(s['changes'] for s in slices):,.0f}",
                         report.spread([s["worker"] for s in bench.results[quiet, "rollcalld"]]),
                         report.spread([s["worker"] for s in slices]),
                         report.spread(ratios(bench, (key, "rollcalld"), (quiet, "rollcalld"), "worker"), "{:.3f}"),
                         f"{median(s['us'] for s in slices):.2f}", faults(slices)))
    return report.table(("scenario", "requests/s", "worker CPU per query, µs, no changes", "with changes", "ratio",
                         "including the control thread", "lost or incorrect"), rows) if rows else None


def paced_table(bench):
    rows = []
    for load in PACED:
        for name in ("echo", *bench.servers):
            slices = bench.results.get((f"paced {load}", name))
            if slices:
                times = [f"{median(s[p] for s in slices):,.0f}" for p in ("p50", "p99", "p999")]
                to_echo = ratios(bench, (f"paced {load}", name), (f"paced {load}", "echo"))
                rows.append((f"{load}: {bench.rates[load]:,}/s", name, report.spread([s["us"] for s in slices]),
                             report.spread(to_echo, "{:.3f}"), *times, faults(slices)))
    return report.table(("load", "server", "CPU per query, µs", "ratio to echo", "p50, µs", "p99", "p99.9",
                         "lost or incorrect"), rows) if rows else None


def goals(bench):
    found = report.Goals()

    def add(what, over, under, limit, metric="us"):
        seen = ratios(bench, over, under, metric)
        if seen:
            found.at_most(what, median(seen), limit)

    add("CPU per query, A x 10, relative to echo", ("a1", "rollcalld"), ("a1", "echo"), 1.05)
    add("CPU per query, SRV x 10 with additional, relative to echo", ("srv1", "rollcalld"), ("srv1", "echo"), 1.05)
    for key, (what, _, _) in BALANCED.items():
        add(f"CPU per query, {what}, relative to echo", (key, "rollcalld"), (key, "echo"), 1.05)
    add("CPU per query, A x 10, relative to gdnsd", ("a1", "rollcalld"), ("a1", "gdnsd"), 1.00)
    services = f"{bench.args.services:,} names relative to one name"
    add(f"A x 10, {services}", ("a10k", "rollcalld"), ("a1", "rollcalld"), 1.15)
    add(f"SRV x 10, {services}", ("srv10k", "rollcalld"), ("srv1", "rollcalld"), 1.15)
    for key, (_, quiet) in CHANGING.items():
        add(f"worker CPU, {quiet}, with registry changes relative to without", (key, "rollcalld"), (quiet, "rollcalld"),
            1.10, "worker")
    add("A x 10, with regions relative to without", ("regions", "rollcalld"),
        ("a1", "rollcalld"), 1.10)
    add(f"{bench.args.large * 11:,} names relative to the names of one service", ("many", "million"),
        ("few", "million"), 1.5)
    for key in list(QUERYLOG)[1:]:
        add(f"CPU per query with {key}, relative to no query log", ("querylog", key), ("querylog", "off"), 1.15)
    return found.text()


def versions():
    peers = [machine.version("gdnsd", "version"), machine.version("knotd", "--version")]
    return ", ".join(filter(None, peers)) or "none"


def text(bench):
    args, parts = bench.args, []
    parts.append(f"Peers: {versions()}. {args.pairs} rounds of {args.seconds} s per measurement, {args.window} queries "
                 "in flight from 8 source ports, EDNS; medians with quartiles. The server runs on one core and the "
                 "load generator on another. Utilisation is server CPU time divided by elapsed time. Ratios compare "
                 "measurements from the same round."
                 + (f" {Gdnsd.name} {Gdnsd.note}, which shrinks SRV responses." if "gdnsd" in bench.servers else ""))
    parts += bench.skipped
    for key, (what, _, _) in PLAIN.items():
        if (key, "rollcalld") in bench.results:
            parts.append("### " + what.format(services=args.services) + f" (`{key}`)")
            parts.append(plain_table(bench, key, ("echo", *bench.servers)))
    for key in bench.balanced:
        parts += [f"### {BALANCED[key][0]} (`{key}`)", plain_table(bench, key, ("echo", "rollcalld"))]
    if (changing := changing_table(bench)) is not None:
        parts += [f"### With {MIX_PER_S:,} registry requests per second: half renewals, half changes", changing]
    if (paced := paced_table(bench)) is not None:
        parts += ["### At a fixed rate, one name; latency measured from the scheduled send time", paced]
    if ("many", "million") in bench.results:
        parts.append(f"### A queries for {args.large:,} services and their {args.large * 10:,} instances, at random "
                     "(`million`)")
        parts.append(plain_table(bench, "many", ("echo", "million")))
        few = bench.results["few", "million"]
        parts.append("Querying only the eleven names of one service on the same server: "
                     f"{report.spread([s['us'] for s in few])} µs, {median(s['qps'] for s in few):,.0f} queries/s.")
    parts += ["### Query goals", goals(bench)]
    return "\n\n".join(parts)
