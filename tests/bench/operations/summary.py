"""Judges the results against the targets, and formats the report."""

import math
from collections import namedtuple
from statistics import median

import machine
import report

from .subjects import SMALL
from .table import ALL, ONE, WEB

OURS, BASELINE, CONSUL = "rollcall", "baseline", "Consul"
TIMED_OUT = "not done in"
CONSUL_SHARE, CONSUL_SIZE = 0.5, 10000
GROWTH = {ONE: 1.5, ALL: 12}  # for ten times the registry
CLIENT_MB = {ONE: 20, ALL: 50}
ITERATION_MS = 50
TARGETS = ("time limit", "share of Consul's CPU time", "growth", "client's memory", "longest iteration")

Result = namedtuple("Result", "title row layout cells")
Verdict = namedtuple("Verdict", "excess target result text")  # An excess above 1 is a miss.


class Cell:
    """The samples of one operation on one subject, or the reason why there are none."""

    def __init__(self):
        self.samples, self.spent_s, self.error = [], 0, None

    def ms(self, *fields):
        return 1000 * median(sum(getattr(sample, field) for field in fields) for sample in self.samples)

    def cpu_ms(self):
        return self.ms("server_s", "client_s")

    def most(self, field):
        return max(getattr(sample, field) for sample in self.samples)


def number(value):
    return f"{value:,.0f}" if value >= 100 else f"{value:.3g}"


def measured(result, name):
    return {n: cell for (subject, n), cell in sorted(result.cells.items()) if subject == name and not cell.error}


def judge(result):
    """Yields the excess, target and description of each comparison that the measured sizes allow."""
    ours, consul, scale = measured(result, OURS), measured(result, CONSUL), result.row.scale
    for (name, n), cell in result.cells.items():
        if name == OURS and (cell.error or "").startswith(TIMED_OUT):
            yield math.inf, TARGETS[0], f"{cell.error} at {n:,}"
    if CONSUL_SIZE in ours and CONSUL_SIZE in consul:
        a, b = ours[CONSUL_SIZE].cpu_ms(), consul[CONSUL_SIZE].cpu_ms()
        yield a / b / CONSUL_SHARE, TARGETS[1], f"{a / b:.2f}: {number(a)} against {number(b)} ms"
    factor = GROWTH[(ONE if result.layout == SMALL else ALL) if scale == WEB else scale]
    for few, many in zip(ours, list(ours)[1:]):
        for what, fields in [("CPU", ("server_s", "client_s"))] + [("elapsed", ("elapsed_s",))] * result.row.is_elapsed:
            a, b, limit = ours[few].ms(*fields), ours[many].ms(*fields), factor ** math.log10(many / few)
            if a <= 0:  # A small server can sleep through a sample, as between two rounds of SYNs.
                continue
            yield b / a / limit, TARGETS[2], (f"{b / a:.1f} times, limit {limit:g}: {number(a)} ms {what} at {few:,}, "
                                              f"{number(b)} at {many:,}")
    for n, cell in ours.items():
        if mb := cell.most("client_bytes") / 1e6:
            yield mb / CLIENT_MB[ONE if scale == ONE else ALL], TARGETS[3], f"{mb:.0f} MB at {n:,}"
        ms = cell.most("iteration_s") * 1000
        yield ms / ITERATION_MS, TARGETS[4], f"{ms:.0f} ms at {n:,}"


def verdicts(results):
    """Returns the worst verdict of each operation, layout and target, the worst first."""
    worst = []
    for result in results:
        worst += {target: Verdict(excess, target, result, text)
                  for excess, target, text in sorted(judge(result))}.values()
    return sorted(worst, key=lambda verdict: -verdict.excess)


def failures(results):
    """The baseline is exempt, because it may lack an operation."""
    return [f"{result.title} ({result.layout}, {n:,}) failed with {name}: {cell.error}" for result in results
            for (name, n), cell in result.cells.items()
            if name != BASELINE and cell.error and not cell.error.startswith(TIMED_OUT)]


def figures(cell):
    if cell is None or cell.error:
        return [cell.error[:40] if cell else ""] + [""] * 3
    has_client = cell.most("client_bytes") > 0
    return [number(cell.ms("server_s")), number(cell.ms("client_s")) if has_client else "",
            f"{cell.most('server_bytes') / 1e6:.0f}", f"{cell.most('client_bytes') / 1e6:.0f}" if has_client else ""]


def rows(result, peers):
    for (name, n), cell in sorted(result.cells.items()):
        if name == OURS:
            row = [result.title, result.layout, f"{n:,}", *figures(cell)]
            row += [""] * 3 if cell.error else [number(cell.ms("elapsed_s")), f"{cell.most('iteration_s') * 1000:.1f}",
                                                len(cell.samples)]
            for other in (result.cells.get((peer, n)) for peer in peers):
                is_comparable = other and not other.error and not cell.error
                row += [*figures(other), f"{cell.cpu_ms() / other.cpu_ms():.2f}" if is_comparable else ""]
            yield row


def text(results):
    judged = verdicts(results)
    misses = [verdict for verdict in judged if verdict.excess > 1]
    peers = [name for name in (CONSUL, BASELINE) if any(key[0] == name for r in results for key in r.cells)]
    shares = [verdict.excess * CONSUL_SHARE for verdict in judged if verdict.target == TARGETS[1]]
    columns = ("server ms", "client ms", "server MB", "client MB")
    return "\n\n".join([
        f"{len({result.title for result in results})} operations. Times are medians of CPU time, and memory is the "
        "peak. A ratio is that of rollcall's server and client together to the peer's." +
        (f" The median ratio to {machine.version('consul', 'version')} at {CONSUL_SIZE:,} instances is "
         f"{median(shares):.2f}." if shares else ""),
        report.table(("target", "rows judged", "missed"), [
            (target, *(sum(verdict.target == target for verdict in part) for part in (judged, misses)))
            for target in TARGETS[1:]]),
        "### Misses, worst first",
        report.table(("times the limit", "operation", "layout", "target", "measured"),
                     [(f"{v.excess:.1f}", v.result.title, v.result.layout, v.target, v.text) for v in misses]),
        "### All results",
        report.table(("operation", "layout", "instances", *columns, "elapsed ms", "longest iteration ms", "samples",
                      *(f"{peer}: {column}" for peer in peers for column in (*columns, "ratio"))),
                     [row for result in results for row in rows(result, peers)])])
