"""Runs three servers and a thousand hosts through deployments and failures, and judges DNS. Requires root.

    site        servers, hosts and their network
    observer    what DNS returns, and what it should
    scenarios   the events and their goals

docs/design/benchmarks.md explains the method."""

import contextlib
import math
import resource
from pathlib import Path

import hosts
import machine
import report
import servers
import tools
from failover import verify_choices

from .observer import PATIENCE_S
from .scenarios import SCENARIOS, Trial
from .site import PORTS, FleetSite

TITLE = "Fleet"
DEFAULTS = {"hosts": 1000, "seconds": 35.0, "cases": tuple(SCENARIOS)}
QUICK = {"hosts": 6, "seconds": 1.0, "cases": ("idle", "host")}
COLUMNS = ("scenario", "result", "false alarms", "unanswered queries", "connections per host", "rollcalld, MB",
           "etcd, MB", "etcd's database, MB")


def measure(trial, name, scenario):
    """Runs a scenario, and returns its row of the table."""
    site, observer = trial.site, trial.observer
    observer.false_alarms.clear()
    observer.n_unanswered = 0
    accepted_before = sum(server.n_accepted() for server in site.servers)
    remark = scenario(trial)
    if trial.until_right() == math.inf:
        trial.goals.at_most(f"{name}: seconds until DNS is right again", math.inf, PATIENCE_S, "{:.0f}")
    trial.goals.at_most(f"{name}: live addresses missing", len(observer.false_alarms), 0, "{}")
    n_accepted = sum(server.n_accepted() for server in site.servers) - accepted_before
    sizes = [(machine.rss_bytes(s.process.pid), machine.rss_bytes(s.member.process.pid), s.database_bytes())
             for s in site.servers]
    return (name, remark, len(observer.false_alarms), observer.n_unanswered, f"{n_accepted / len(site.hosts):.1f}",
            *(f"{max(column) / 1e6:.0f}" for column in zip(*sizes)))


def run(args, directory, progress):
    """Returns the report section, or raises MissedLimit with it."""
    if reason := hosts.skip_reason():
        raise machine.Failure(reason)
    if tools.find("etcd") is None:
        raise machine.Failure("fleet needs etcd, which is not installed")
    if args.hosts < 3:
        raise machine.Failure("fleet needs at least 3 hosts")
    verify_choices("case", args.cases, SCENARIOS)
    _, max_files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (max_files, max_files))  # as the server's unit does

    rows, steps = [], [("start", Trial.start), *((name, SCENARIOS[name]) for name in args.cases)]
    progress.plan(len(steps) * args.seconds)
    with contextlib.ExitStack() as cleanup:
        trial = Trial(FleetSite(args, Path(directory), cleanup), args.seconds)
        for name, scenario in steps:
            progress.step(f"fleet: {name}", args.seconds)
            rows.append(measure(trial, name, scenario))
            progress.say(" | ".join(map(str, rows[-1])))
    text = "\n\n".join([
        f"{args.hosts:,} hosts with an agent, a token and {len(PORTS)} services each use three servers with "
        f"{servers.version(trial.site.programs)} and {machine.version('etcd', '--version')}. CPU time and sizes are "
        "the largest of the three, and sizes are taken after each scenario.",
        report.table(COLUMNS, rows), "### Fleet: goals", trial.goals.text()])
    if not trial.goals.all_met() and not args.quick:
        raise machine.MissedLimit("fleet: a goal was not met", text)
    return text
