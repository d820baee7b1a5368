"""Formats the results of paths.py as tables, goals and a chart."""

from statistics import median

import chart
import machine
import names
import report
import servers
from paths import COPY, FIRST, OURS, PREVIOUS, REPEATED, SLOW_WINDOW, TAGGED, TAGS, WALK_PER_S
from servers import Consul, CoreDNS, Echo, Gdnsd, Knot, LibevEcho

ROWS = (OURS, COPY, PREVIOUS, Echo.name, LibevEcho.name, Gdnsd.name, Knot.name, CoreDNS.name, Consul.name)
PEERS = {Gdnsd: ("gdnsd", "version"), Knot: ("Knot DNS", "--version"), CoreDNS: ("CoreDNS", "-version"),
         Consul: ("Consul", "version")}  # (title, argument that prints the version)
TITLES = {**REPEATED, **FIRST}
BEST = "the better of gdnsd and Knot DNS"
# (path, server that rollcalld is compared with, limit)
GOALS = [("cached", Echo.name, 1.05), *((path, BEST, 1.2) for path in FIRST), ("nxdomain", BEST, 1.03),
         ("below", BEST, 1.03), ("cookie", BEST, 1.03), ("low", BEST, 1.1), ("low", LibevEcho.name, 1.05),
         *((path, PREVIOUS, 1) for path in TITLES)]


def rounds(bench, path, name):
    return list(bench.rounds.get((path, name), {}).values())


def costs(bench, path, name):
    """Returns the CPU time per response of each round, in microseconds."""
    return [r["cpu"] * 1e6 / r["all_answers"] for r in rounds(bench, path, name)]


def ratios(bench, path, over, under):
    return [a / b for a, b in zip(costs(bench, path, over), costs(bench, path, under))]


def noise(bench, path):
    """Returns how far from 1 the quartiles of the ratio between the two copies of rollcalld are."""
    return max(abs(quartile - 1) for quartile in report.quartiles(ratios(bench, path, OURS, COPY)))


def total(bench, path, name, field):
    return sum(r[field] for r in rounds(bench, path, name))


def faults(bench, path, name):
    bad = total(bench, path, name, "missing") + total(bench, path, name, "wrong")
    return f"{bad:,} of {total(bench, path, name, 'sent'):,}" if bad else "none"


def peer_titles(bench):
    """Returns {server name: title with version} for the peers that ran."""
    return {kind.name: machine.version(kind.program, argument).replace(kind.program, title)
            for kind, (title, argument) in PEERS.items() if kind in bench.peers}


def path_table(bench, paths):
    rows = [(TITLES[path], name, report.spread(costs(bench, path, name)),
             report.spread(ratios(bench, path, OURS, name), "{:.3f}") if name != OURS else "",
             bench.sizes.get((path, name), ""), faults(bench, path, name))
            for path in paths for name in ROWS if rounds(bench, path, name)]
    return report.table(("path", "server", "CPU per query, µs", "rollcalld relative to it", "response, bytes",
                         "lost or incorrect"), rows)


def walk_table(bench):
    rows = [(name, f"{median(costs(bench, 'walk', name)):.2f}",
             ", ".join(f"{r['missing'] + r['wrong']:,}" for r in rounds(bench, "walk", name)))
            for name in ROWS if rounds(bench, "walk", name)]
    return report.table(("server", "CPU per query, µs", "lost or incorrect, each walk"), rows)


def register_table(bench):
    rows = [(what, report.spread(costs(bench, "register", name), "{:,.0f}"),
             report.spread(ratios(bench, "register", name, OURS)) if name != OURS else "")
            for name, what in ((OURS, "REGISTER"), (COPY, "REGISTER, second copy"), (TAGGED, f"REGISTER {TAGGED}"))]
    rows.append(("tag query after a REGISTER", report.spread(costs(bench, "tag query", TAGGED), "{:,.0f}"), ""))
    return report.table(("request", "CPU per request, µs", "relative to the first row"), rows)


def best_peer(bench, path):
    """Returns the name of gdnsd or Knot DNS, whichever ran and used less CPU time, or None."""
    ran = [name for name in (Gdnsd.name, Knot.name) if rounds(bench, path, name)]
    return min(ran, key=lambda name: median(costs(bench, path, name)), default=None)


def goals(bench):
    found = report.Goals()
    for path, name, limit in GOALS:
        if name == BEST:
            name = best_peer(bench, path)
        if seen := ratios(bench, path, OURS, name):
            found.at_most(f"{TITLES[path]}, relative to {name} (spread {noise(bench, path):.1%})", median(seen), limit,
                          noise=noise(bench, path))
    found.at_most(f"REGISTER {TAGGED}, relative to without", median(ratios(bench, "register", TAGGED, OURS)), 5)
    lost = {name: total(bench, "walk", name, "missing") for name in ROWS if rounds(bench, "walk", name)}
    baseline = min((name for name in (Gdnsd.name, Knot.name) if name in lost), key=lost.get, default=Echo.name)
    found.at_most(f"queries lost in the walks, mean of both copies, compared with {baseline}",
                  (lost[OURS] + lost[COPY]) / 2, lost[baseline], "{:,.0f}")
    found.at_most("incorrect responses", sum(total(bench, path, name, "wrong") for path, name in bench.rounds
                                             if name in (OURS, COPY, TAGGED)), 0, "{:,}")
    return found.text()


def text(bench):
    args = bench.args
    memory = ", ".join(f"{name} {bench.memory[name] / 1e6:.0f} MB" for name in ROWS
                       if name in bench.memory and name != COPY)
    notes = ["rollcalld uses one worker, the memory store and the default DNS settings."]
    if args.baseline:
        notes.append(f"The previous release is {servers.version(args.baseline)}.")
    notes += ["Knot DNS runs without its cookie module, so it ignores cookies."] * (Knot in bench.peers)
    notes += [kind.note for kind in (CoreDNS, Consul) if kind in bench.peers]
    return "\n\n".join([
        f"Peers: {', '.join(peer_titles(bench).values()) or 'none'}. A queries with EDNS for services of "
        f"{names.PER_SERVICE} instances, {args.window} in flight from 8 source ports ({SLOW_WINDOW} for Consul and "
        f"CoreDNS). CPU time includes all threads. Medians with quartiles of {args.pairs} rounds; ratios compare "
        "measurements from the same round.", " ".join(notes), *bench.skipped,
        f"### Repeated queries, {bench.hot} services", path_table(bench, REPEATED),
        f"Resident memory after the first queries for cached names: {memory}.",
        f"### First query for a name, {args.services:,} services", path_table(bench, FIRST),
        f"### Walk over {rounds(bench, 'walk', OURS)[0]['sent']:,} uncached instance names at {WALK_PER_S:,} queries/s",
        walk_table(bench),
        f"### REGISTER in a service of {bench.big:,} instances with {len(TAGS)} tags each", register_table(bench),
        "### Query path goals",
        "The spread is the largest distance from 1 of the quartiles of rollcalld relative to its second copy. "
        f"Goals that name a peer refer to {BEST}.", goals(bench)])


def svg(bench):
    titles = {OURS: OURS, **peer_titles(bench)}
    rows = {title: {titles[name]: median(costs(bench, path, name)) for name in titles if rounds(bench, path, name)}
            for path, title in TITLES.items()}
    return chart.bars("Server CPU time per DNS query, in µs (lower is better)", list(titles.values()), rows)
