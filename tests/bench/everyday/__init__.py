"""Counts the requests that fail during everyday events, with rollcall and with Consul. Requires root.

    cases      the schedules and their limits     trial      one run, with real probes and DNS
    model      backends and requests              summary    the verdict and the tables
    systems    rollcall and Consul

Servers, agents, probes and DNS are real, with the layouts and default settings of the failover benchmark. Requests
are simulated. They arrive at random, go to a random address from a DNS cache of 1 s, and are not retried. The limits
of the cases are meant for runs of 120 s on an idle core.

- Beyond its capacity, a backend answers 503, also to probes. In the cases of overload, its /healthz also fails while
  it sheds requests.
- Each system has its own LAN and backends, because its responses decide their load and thus their health. The seed
  gives all systems the same events and requests. It does not fix the times of the probes, so runs with one seed
  still differ.
- All cases run at once, as services of 3, 4 and 10 instances, of which "most" are 2, 3 and 7. The report calls the
  results unreliable if the backends' event loop lagged, a query was lost, or the probes came near the probe budget.
- A reboot is a loss of power: the host's link goes down, and its agent is killed.
- In a switchover, only the primary serves requests. rollcall has a tag check. Consul has none, so it checks the role
  as the instance's health, and its standbys always answer 503, because it would serve those that answer 429. In the
  case without a tag check, both systems have only the health check, which the standbys fail.
- With --baseline, each of rollcall's layouts also runs with that release. Choose few, or the machine is not idle."""

import os
import resource
import tempfile
from collections import namedtuple
from functools import partial
from pathlib import Path

import hosts
import machine
import servers
import tools
from failover import verify_choices
from failover.systems import Rollcall, RollcallCluster

from . import trial
from .cases import CASES, Schedule
from .summary import BASELINE, CONSUL, OURS, Summary
from .systems import AgentChecks, ConsulChecks, ServerChecks

TITLE = "Everyday events"
DEFAULTS = {"pairs": 2, "seconds": 120, "seed": 1, "cases": tuple(CASES)}
QUICK = {"pairs": 1, "seconds": 3}
PREPARATION_S = 40  # for the progress output

# start(network, cleanup) returns the system. `needs` is a program that may not be installed.
Column = namedtuple("Column", "title kind start needs", defaults=(None,))


def layouts(kind, build):
    return {
        "server": Column("server", kind, partial(ServerChecks, Rollcall, build)),
        "agent": Column("agents", kind, partial(AgentChecks, Rollcall, build)),
        "cluster": Column("cluster", kind, partial(ServerChecks, RollcallCluster, build), "etcd"),
        "cluster-agent": Column("cluster, agents", kind, partial(AgentChecks, RollcallCluster, build), "etcd"),
    }


def choose_columns(args, progress):
    known = {
        **layouts(OURS, args.build),
        "consul-2s": Column("Consul 2 s", CONSUL, partial(ConsulChecks, "2s"), "consul"),
        "consul-10s": Column("Consul 10 s", CONSUL, partial(ConsulChecks, "10s"), "consul"),
    }
    verify_choices("system", args.systems or (), known)
    columns = {}
    for key in args.systems or known:
        column = known[key]
        if column.needs is None or tools.find(column.needs):
            columns[key] = column
        elif args.systems:
            raise machine.Failure(f"{key} needs {column.needs}, which is not installed")
        else:
            progress.say(f"everyday: {key} is left out, because {column.needs} is not installed")
    if args.baseline:
        build = os.path.abspath(args.baseline)
        for key, column in layouts(BASELINE, build).items():
            if key in columns:
                columns[f"baseline-{key}"] = column._replace(title=f"{servers.version(build)}, {column.title}")
    return columns


def run(args, directory, progress):
    """Returns the report section, or raises MissedLimit with it."""
    if reason := hosts.skip_reason():
        raise machine.Failure(reason)
    verify_choices("case", args.cases, CASES)
    columns = choose_columns(args, progress)
    os.environ.update(ROLLCALLD=os.path.join(args.build, "rollcalld"), ROLLCALL=os.path.join(args.build, "rollcall"))
    _, max_files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (max_files, max_files))  # Every backend has its own sockets.

    outcomes = []
    progress.plan(args.pairs * (args.seconds + PREPARATION_S))
    for number in range(args.pairs):
        progress.step(f"everyday: run {number + 1} of {args.pairs}", args.seconds + PREPARATION_S)
        schedules = [Schedule(key, size, args.seconds, args.seed + number)
                     for key in args.cases for size in CASES[key].sizes]
        with tempfile.TemporaryDirectory(dir=directory) as own:
            outcomes.append(trial.run(columns, schedules, args.seconds, Path(own)))
    summary = Summary(columns, outcomes)
    missed = summary.missed_cases()
    if missed and not args.quick:
        raise machine.MissedLimit(f"everyday: too many requests failed in {', '.join(missed)}", summary.text(args))
    return summary.text(args)
