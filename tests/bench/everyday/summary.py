"""Judges the means of all runs, and formats the report."""

from statistics import mean

import report

from .cases import CASES, SIZES

OURS, CONSUL, BASELINE = "rollcall", "Consul", "baseline"  # the kinds of column; only ours are judged
MARGIN_PERCENT = 1
MAX_LAG_S = 0.5  # a quarter of the shortest timeout of a probe
MAX_MEAN_LAG_S = 0.025  # Responses that take 75 ms make the server probe less often.
MAX_PROBES_PER_S = 500  # The server's budget is 1,000, and a probe that opens a connection counts twice.


class Summary:
    def __init__(self, columns, outcomes):
        self.columns, self.outcomes = columns, outcomes
        self.failed = {cell: mean(outcome.failed[cell] for outcome in outcomes) for cell in outcomes[0].failed}

    def misses_limit(self, system, case, size):
        limit = CASES[case].limit
        return self.columns[system].kind == OURS and limit is not None and self.failed[system, case, size] > limit

    def missed_cases(self):
        return sorted({case for system, case, size in self.failed if self.misses_limit(system, case, size)})

    def number(self, *cell):
        if cell not in self.failed:
            return "–"
        text = f"{self.failed[cell]:.1f}"
        return f"**{text}**" if self.misses_limit(*cell) else text

    def row(self, key):
        case = CASES[key]
        cells = [" / ".join(self.number(system, key, size) for size in case.sizes) for system in self.columns]
        return case.title, *cells, "accepted" if case.limit is None else case.limit

    def results_of(self, kind, case, size):
        return [(self.failed[system, case, size], column.title) for system, column in self.columns.items()
                if column.kind == kind and (system, case, size) in self.failed]

    def comparison(self, cases):
        rows = []
        for key in cases:
            for size in CASES[key].sizes:
                worst = max(self.results_of(OURS, key, size), default=None)
                best = min(self.results_of(CONSUL, key, size), default=None)
                if worst and best and worst[0] > best[0] + MARGIN_PERCENT:
                    rows.append((CASES[key].title, size, "{:.1f} ({})".format(*worst), "{:.1f} ({})".format(*best)))
        return report.table(("case", "instances", "rollcall's worst", "Consul's best"), rows) if rows else "Nowhere."

    def validity(self):
        goals = report.Goals()
        goals.at_most("longest lag of the backends' event loop, in seconds",
                      max(max(outcome.lags_s) for outcome in self.outcomes), MAX_LAG_S, "{:.2f}")
        goals.at_most("its mean lag", max(mean(outcome.lags_s) for outcome in self.outcomes), MAX_MEAN_LAG_S)
        goals.at_most("lost DNS queries", sum(outcome.lost_queries for outcome in self.outcomes), 0, "{:.0f}")
        goals.at_most("probes per second of one system",
                      max(outcome.probes_per_s for outcome in self.outcomes), MAX_PROBES_PER_S, "{:.0f}")
        if goals.all_met():
            return goals.text()
        return goals.text() + "\n\n**The results are unreliable.** Use an idle machine, or fewer systems at a time."

    def text(self, args):
        head = ("case", *(column.title for column in self.columns.values()), "limit")
        parts = [f"Failed requests in percent, for {' / '.join(map(str, SIZES))} instances: means of {args.pairs} x "
                 f"{args.seconds:.0f} s, starting with seed {args.seed}. Bold numbers miss the limit.",
                 report.table(head, map(self.row, args.cases))]
        if {OURS, CONSUL} <= {column.kind for column in self.columns.values()}:
            parts += [f"### Where Consul does better by more than {MARGIN_PERCENT} % of the requests",
                      self.comparison(args.cases)]
        return "\n\n".join([*parts, "### Validity of the measurement", self.validity()])
