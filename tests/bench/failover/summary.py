"""Formats the results of the failover benchmark as tables, goals and a chart."""

from statistics import median

import chart
import machine
import report

from . import watcher
from .clients import CLIENTS, DIRECT
from .systems import CLUSTER, CLUSTER_AGENT, CONSUL_INTERVALS, GRPC, HTTP, HTTPS, NO_CHECK, OURS, OURS_AGENT, TCP
from .trial import ADD, CRASH, DEAD_HOST, HANG, NEVER, RETURN, STOP

END_S = 3  # A failure this close to the end of a trial shows only that the failures went on.
EVENT_TITLES = {CRASH: "Crash", HANG: "Hang", DEAD_HOST: "Dead host", STOP: "Planned stop", ADD: "Added instance",
                RETURN: "Return after a crash"}

LAYOUTS = (OURS, OURS_AGENT, CLUSTER, CLUSTER_AGENT)
# The rows of the DNS table: (event, check, the goal in seconds for each of the LAYOUTS, if there is one).
DNS_ROWS = (*((CRASH, check, (0.5,) * 4) for check in (HTTP, HTTPS, GRPC)), (CRASH, TCP, (2.5,) * 4),
            (CRASH, NO_CHECK, (15,) * 4), (HANG, HTTP, ()),
            *((DEAD_HOST, check, (6, 2.5, 8, 3.5)) for check in (HTTP, HTTPS, GRPC, TCP)),
            (DEAD_HOST, NO_CHECK, (15,) * 4),
            *((RETURN, check, (3,) * 4) for check in (HTTP, HTTPS, GRPC, TCP)),
            (STOP, HTTP, ()), (ADD, HTTP, ()))
CHART_PANELS = {(CRASH, HTTP): "Crash, HTTP check: time in DNS", (CRASH, TCP): "Crash, TCP check: time in DNS",
                (HANG, HTTP): "Hang: time in DNS", (DEAD_HOST, HTTP): "Dead host: time in DNS",
                (RETURN, HTTP): "Return after a crash: time until served",
                (ADD, HTTP): "Added instance: time until served"}


def systems(plan, with_cluster):
    titles = [OURS, OURS_AGENT]
    if with_cluster and plan.has_cluster:
        titles += [CLUSTER, CLUSTER_AGENT]
    if plan.has_consul:
        titles += CONSUL_INTERVALS
    return titles


def dns_rows(results):
    return [row for row in DNS_ROWS if (row[0], row[1], OURS) in results.dns]


def dns_title(event, check):
    return f"{EVENT_TITLES[event]}, {check} check"


# ── cells ──

def number(value, digits):
    if value == NEVER:
        return "never"
    return f"{value:.{digits}f}"


def middle(values, digits):
    return number(median(values), digits)


def with_range(values, digits):
    low, high = number(min(values), digits), number(max(values), digits)
    if low == high:
        return low
    return f"{middle(values, digits)} ({low} to {high})"


def client_cell(event, outcomes, form):
    failed, seconds = zip(*outcomes)
    has_failures = form(failed, 0) != "0"
    if event == ADD and has_failures:
        return f"{form(seconds, 1)}; {form(failed, 0)} failed"
    if event == ADD:
        return form(seconds, 1)
    if has_failures:
        return f"{form(failed, 0)} / {form(seconds, 1)}"
    return "0"


# ── tables ──

def dns_table(plan, results):
    titles = systems(plan, with_cluster=True)
    rows = [[dns_title(event, check), *(with_range(results.dns[event, check, title], 2) for title in titles)]
            for event, check, _ in dns_rows(results)]
    return report.table(["Seconds until DNS changes", *titles], rows)


def client_table(plan, results, event, form):
    """Clients without a failure share a row."""
    columns = [(path, title) for path in plan.paths for title in systems(plan, with_cluster=False)]
    head = [f"{EVENT_TITLES[event]}: failed / last, s"]
    if event == ADD:
        head = [f"{EVENT_TITLES[event]}: first request, s"]
    for path, title in columns:
        if path == DIRECT:
            head.append(title)
        else:
            head.append(f"{title}, resolved")
    rows, unaffected = [], []
    for client in plan.clients:
        cells = [client_cell(event, results.outcomes[event, client, path, title], form) for path, title in columns]
        if set(cells) == {"0"}:
            unaffected.append(CLIENTS[client].title)
        else:
            rows.append([CLIENTS[client].title, *cells])
    if unaffected:
        rows.insert(0, ["; ".join(unaffected), *["0"] * len(columns)])
    return report.table(head, rows)


def goals(plan, results):
    """Compares the slowest run with each goal."""
    table = report.Goals()
    for event, check, limits in dns_rows(results):
        for title, limit in zip(LAYOUTS, limits):
            if title in systems(plan, with_cluster=True):
                slowest = max(results.dns[event, check, title])
                table.at_most(f"{dns_title(event, check)}, {title}", slowest, limit, "{:.2f} s")
    return table


# ── comparison with Consul ──

def is_worse(ours, theirs, resolution):
    """Returns whether our best run is worse than their worst, by more than the measurement can resolve."""
    return min(ours) > max(theirs) + resolution


def comparisons(plan, results, consul):
    """Yields (description, our values, Consul's values, resolution) for every cell."""
    for event, check, _ in dns_rows(results):
        for title in LAYOUTS:
            if title in systems(plan, with_cluster=True):
                yield (f"{dns_title(event, check)}, {title}: seconds until DNS changes",
                       results.dns[event, check, title], results.dns[event, check, consul], watcher.PERIOD_S)
    for (event, client, path, title), outcomes in results.outcomes.items():
        if title in LAYOUTS:
            what = f"{EVENT_TITLES[event]}, {CLIENTS[client].title}, {path}, {title}"
            our_failed, our_seconds = zip(*outcomes)
            their_failed, their_seconds = zip(*results.outcomes[event, client, path, consul])
            yield f"{what}: failed requests", our_failed, their_failed, 1
            has_ended = event == ADD or max(their_seconds) < plan.seconds - END_S
            if has_ended:
                yield f"{what}: seconds", our_seconds, their_seconds, CLIENTS[client].period_ms / 1000


def verdict(plan, results):
    """Lists the missed goals, and the cells that are worse than Consul's."""
    missed = [f"- {what}: {seen}; the goal is {limit}." for what, seen, limit, word in goals(plan, results).rows
              if word != "met"]
    parts = ["Every run met the goals."]
    if missed:
        parts = ["The slowest run missed these goals:", "\n".join(missed)]
    if not plan.has_consul:
        return parts
    worse = [[what, with_range(ours, 1), f"{consul}: {with_range(theirs, 1)}"] for consul in CONSUL_INTERVALS
             for what, ours, theirs, resolution in comparisons(plan, results, consul)
             if is_worse(ours, theirs, resolution)]
    if worse:
        return [*parts, report.table(["Worse than Consul in every run", OURS, "Consul"], worse)]
    return [*parts, "No cell is worse than Consul's beyond the spread of the runs."]


# ── documents ──

def conditions(plan):
    words = f"Runs: {plan.runs}, each for {plan.seconds:g} s after the event."
    if plan.has_consul:
        words += f" Compared with {machine.version('consul', 'version').capitalize()}."
    if plan.missing:
        words += f" Not installed: {', '.join(plan.missing)}."
    return words


def text(plan, results):
    legend = ('Cells have the median and the range. "6 / 2.9" means that 6 requests failed, and that the last of them '
              'began 2.9 s after the event.')
    tables = [client_table(plan, results, event, with_range) for event in plan.events]
    return "\n\n".join([f"{conditions(plan)} {legend}", dns_table(plan, results), *tables, "### Goals",
                        goals(plan, results).text(), *verdict(plan, results)])


def svg(plan, results):
    titles = [title for title in systems(plan, with_cluster=True) if title != CLUSTER_AGENT]  # for lack of room
    panels = {heading: {title: min(median(results.dns[event, check, title]), plan.seconds) for title in titles}
              for (event, check), heading in CHART_PANELS.items()}
    return chart.bars("Time until DNS follows a change of one backend, in seconds (lower is better)", titles, panels)


def publish(plan, results, directory):
    """Writes the chart into `directory`."""
    (directory / "failover.svg").write_text(svg(plan, results), encoding="utf-8")
