"""Runs three servers and a thousand hosts through deployments and failures, and judges DNS. Requires root.

    site        servers, hosts and their network
    agents      real agents, and crowds of them in one process
    observer    what DNS returns, and what it should
    scenarios   the events and their goals
    throttle    CPU limits for the servers

The agents have settled once each has a connection to a running server, and none opens another for 35 s. A power-on
is complete once every agent has renewed its leases and DNS then stays right for 35 s. DNS alone would mislead,
because the servers first answer from their snapshots. The observer pauses for 0.2 s between samples, so its times
can be that much too long. The throttled cases limit each rollcalld, but not etcd, and need a writable CPU
controller.

The site differs from a real one in these ways:

- All agents share one core, so they start four at a time, and run their checks only every five minutes. They still
  report at every renewal. Beyond fs.inotify.max_user_instances, they notice a changed file only within 5 s.
- The hosts run no local resolver, no `rollcall virtual` and no refresh timer, and have the same machine ID.
- The agents do not verify the servers' certificates, and the etcd members use no TLS among themselves. The agents
  offer only X25519, so that the results do not depend on openssl.cnf.
- Above 3,000 hosts, a few processes run the code of all agents, and checks pass without a probe. Each row then
  states how busy the agents' core was. Near 100 %, late heartbeats are the benchmark's fault, not the servers'."""

import contextlib
import copy
import math
import resource
import tempfile
import time
from pathlib import Path

import hosts
import machine
import report
import servers
import tools
from failover import verify_choices

from . import throttle
from .observer import PATIENCE_S
from .scenarios import SCENARIOS, THROTTLED, Trial
from .site import FleetSite

TITLE = "Fleet"
N_HOSTS = 1000
DEFAULTS = {"seconds": 35.0, "services": 10}
QUICK = {"hosts": 6, "services": 10, "seconds": 1.0, "cases": ("idle", "host")}
COLUMNS = ("scenario", "result", "false alarms", "unanswered queries", "connections per host", "silent marks",
           "etcd revisions", "rollcalld, MB", "etcd, MB", "etcd's database, MB")


def measure(trial, name, scenario):
    """Runs a scenario, and returns its row of the table."""
    site, observer = trial.site, trial.observer
    trial.name = name
    observer.false_alarms.clear()
    observer.n_unanswered = 0
    accepted_before, revision_before = site.n_accepted(), site.etcd_revision()
    marks_before = [server.n_silent_marks() for server in site.servers]
    began, crowd_s_before = time.monotonic(), site.crowd_seconds()
    remark = scenario(trial)
    if site.crowds:
        share = (site.crowd_seconds() - crowd_s_before) / (time.monotonic() - began)
        remark += f"; the agents used {100 * share:.0f} % of their core"
    if trial.until_right() == math.inf:
        trial.goals.at_most(f"{name}: seconds until DNS is right again", math.inf, PATIENCE_S, "{:.0f}")
    trial.goals.at_most(f"{name}: live addresses missing", len(observer.false_alarms), 0, "{}")
    n_accepted = site.n_accepted() - accepted_before
    n_marks = max(server.n_silent_marks() - before for server, before in zip(site.servers, marks_before))
    sizes = [(machine.rss_bytes(s.process.pid), machine.rss_bytes(s.member.process.pid), s.database_bytes())
             for s in site.servers]
    return (name, remark, len(observer.false_alarms), observer.n_unanswered, f"{n_accepted / len(site.hosts):.1f}",
            n_marks, site.etcd_revision() - revision_before, *(f"{max(column) / 1e6:.0f}" for column in zip(*sizes)))


def plan_sites(args):
    """Returns a copy of `args` and the steps for each site. A throttled case has a site of its own."""
    cases = args.cases or [*SCENARIOS, *(() if args.hosts or args.throttle else THROTTLED)]
    verify_choices("case", cases, {**SCENARIOS, **THROTTLED})
    plans = []

    def add(steps, n_hosts, cpu_percent, logs):
        site_args = copy.copy(args)
        site_args.hosts, site_args.throttle = args.hosts or n_hosts, args.throttle or cpu_percent
        site_args.logs = args.logs and Path(args.logs, logs)
        plans.append((site_args, steps))

    if steps := [(name, SCENARIOS[name]) for name in cases if name in SCENARIOS]:
        add([("start", Trial.start), *steps], N_HOSTS, None, logs=".")
    for name, (scenario, n_hosts, cpu_percent) in THROTTLED.items():
        if name in cases:
            add([(f"start for {name}", Trial.start), (name, scenario)], n_hosts, cpu_percent, logs=name)
    return plans


def run_site(args, steps, directory, goals, progress):
    """Returns the part of the report for one site."""
    rows = []
    with contextlib.ExitStack() as cleanup:
        try:
            site = FleetSite(args, Path(tempfile.mkdtemp(dir=directory)), cleanup)
        except throttle.Unavailable as reason:
            notice = f"Skipped {', '.join(name for name, _ in steps[1:])}, because {reason}."
            progress.say(notice)
            return notice
        trial = Trial(site, args.seconds, goals)
        for name, scenario in steps:
            progress.step(f"fleet: {name}", args.seconds)
            rows.append(measure(trial, name, scenario))
            progress.say(" | ".join(map(str, rows[-1])))
    limit = f", each rollcalld with {args.throttle:g} % of a core during the fault" if args.throttle else ""
    crowds = f" in {len(site.crowds)} processes" if site.crowds else ""
    return f"{args.hosts:,} hosts{crowds}{limit}:\n\n{report.table(COLUMNS, rows)}"


def run(args, directory, progress):
    """Returns the report section, or raises MissedLimit with it."""
    if reason := hosts.skip_reason():
        raise machine.Failure(reason)
    if tools.find("etcd") is None:
        raise machine.Failure("fleet needs etcd, which is not installed")
    if args.hosts is not None and args.hosts < 3:
        raise machine.Failure("fleet needs at least 3 hosts")
    if args.agents_per_process is not None and args.agents_per_process < 1:
        raise machine.Failure("--agents-per-process must be at least 1")
    if args.throttle is not None and args.throttle < throttle.MIN_PERCENT:
        raise machine.Failure(f"--throttle must be at least {throttle.MIN_PERCENT}")
    _, max_files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (max_files, max_files))  # as the server's unit does

    plans, goals = plan_sites(args), report.Goals()
    progress.plan(sum(len(steps) for _, steps in plans) * args.seconds)
    parts = [run_site(site_args, steps, directory, goals, progress) for site_args, steps in plans]
    text = "\n\n".join([
        f"Hosts with an agent, a token and {args.services} services each use three servers with "
        f"{servers.version(args.programs or args.build)} and {machine.version('etcd', '--version')}. CPU time and "
        "sizes are the largest of the three, and sizes are taken after each scenario.",
        *parts, "### Fleet: goals", goals.text()])
    if not goals.all_met() and not args.quick:
        raise machine.MissedLimit("fleet: a goal was not met", text)
    return text
