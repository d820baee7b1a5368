"""Formats result tables and updates the report, which has one section per benchmark."""

import os
import re
import statistics

HEAD = """# Benchmark results

"4.95 (4.45 to 5.39)" is a median with its quartiles, unless its section says otherwise. "A x 10" is a response with ten
A records. "echo" is a UDP echo server that sends packets of the same size, which is the lower bound for a name server.
Latency percentiles from the project's own load generators have a resolution of 3 to 6 %.
"""
ORDER = ("Query paths", "Answers", "Forwarding", "Renewals", "Comparison with the previous release", "Checks",
         "Silent clients", "Scale", "Store", "Cluster", "Large cluster", "Import and export", "Import from Consul",
         "Operations", "Agent", "Idle agents", "Failover", "Virtual addresses", "Everyday events", "Fleet")


def quartiles(values):
    """(lower quartile, median, upper quartile)"""
    if len(values) < 2:
        return values[0], values[0], values[0]
    return tuple(statistics.quantiles(values, n=4, method="inclusive"))


def spread(values, form="{:.2f}"):
    """Formats the median and quartiles as a table cell."""
    low, middle, high = quartiles(values)
    return f"{form.format(middle)} ({form.format(low)} to {form.format(high)})"


def table(head, rows):
    lines = ["| " + " | ".join(head) + " |", "|" + "---|" * len(head)]
    return "\n".join([*lines, *("| " + " | ".join(map(str, row)) + " |" for row in rows)])


class Goals:
    """A table that compares measured values with the project's goals."""

    def __init__(self):
        self.rows = []

    def at_most(self, what, seen, limit, form="{:.3f}", noise=0.0):
        """A value that exceeds the limit by no more than the fraction `noise` passes, and is marked as such."""
        remark = " within the spread" if seen > limit else ""
        self._add(what, seen, limit, form, "at most", seen <= limit * (1 + noise), remark)

    def at_least(self, what, seen, limit, form="{:.3f}"):
        self._add(what, seen, limit, form, "at least", seen >= limit)

    def _add(self, what, seen, limit, form, word, met, remark=""):
        verdict = "met" + remark if met else "**not met**"
        self.rows.append((what, form.format(seen), f"{word} {form.format(limit)}", verdict))

    def all_met(self):
        return all(row[-1].startswith("met") for row in self.rows)

    def text(self):
        return table(("goal", "measured", "required", ""), self.rows) if self.rows else ""


def write_section(path, title, text, head=HEAD, order=ORDER):
    """Replaces the section `title` of the file, or adds it; the others stay as they are."""
    sections = {}
    if os.path.exists(path):
        with open(path, encoding="utf-8") as f:
            parts = re.split(r"^## (.+)$", f.read(), flags=re.MULTILINE)
        sections = {name: body.strip() for name, body in zip(parts[1::2], parts[2::2])}
    sections[title] = text.strip()
    with open(path + ".new", "w", encoding="utf-8") as f:
        f.write(head)
        for name in sorted(sections, key=lambda name: order.index(name) if name in order else len(order)):
            f.write(f"\n## {name}\n\n{sections[name]}\n")
    os.replace(path + ".new", path)
