"""Measures how long clients fail after a backend has failed, with rollcall and with Consul. Requires root.

    network    the LAN and the backends          trial      one event, from preparation to results
    systems    rollcall and Consul               watcher    the time in DNS
    clients    the client programs               summary    tables, goals and the chart

Each event gets a new LAN, on which all systems check the same four backends, and all clients see the same event:

    crash          The process is killed, and started again after 30 s.
    hang           The process is stopped, so the kernel accepts connections but nothing responds.
    dead host      The host's link goes down, which also cuts off its Consul agent and its node of the cluster.
    planned stop   The instance is drained, or put into maintenance in Consul, and the process ends 5 s later.

rollcall has default settings, standalone and as three nodes, of which the slowest counts. Consul has an agent on
every backend host, so gossip detects a dead host. Apart from the check interval it has its defaults, which include a
TTL of 0 and a check timeout of 10 s; a shorter one would detect a hang sooner. Its checks start as passing, because
waiting for the first probe would fix the position of the event within the interval.

Clients do not wait for earlier requests, because a blocked client would hide the failures of a hang. A request fails
if it has no correct response within 2 s. curl and psql send one request per second, and the others two. After a dead
host, curl reaches the next address close to that limit, so its row says little about DNS. Without EDNS, Consul
returns three of the four addresses, so a client that resolves the name only once misses the failing backend in a
quarter of the runs.

A cell counts as worse than Consul's if rollcall's best run is worse than Consul's worst by more than one request or
sampling period. With three runs and hundreds of cells, chance alone can list one. The benchmark needs about two
thirds of a core; with less, requests time out for all systems alike."""

import contextlib
import os
import tempfile
from collections import defaultdict, namedtuple
from pathlib import Path

import hosts
import machine
import tools

from . import summary
from .clients import CLIENTS, DIRECT, PATHS, RESOLVED, compile_java
from .trial import EVENTS, Trial

TITLE = "Failover"
DEFAULTS = {"pairs": 3, "seconds": 30, "events": EVENTS, "clients": tuple(CLIENTS)}
QUICK = {"pairs": 1, "seconds": 8}
PREPARATION_S = 15  # for the progress output

# `classes` is the directory of the compiled Java client. `missing` lists the programs that are not installed.
Plan = namedtuple("Plan", "runs seconds events clients paths has_consul has_cluster classes missing")
# Like the results of Trial.run(), with a list of one value per run.
Results = namedtuple("Results", "dns outcomes")


def verify_choices(what, chosen, known):
    for name in chosen:
        if name not in known:
            raise machine.Failure(f'unknown {what} "{name}": expected one of {", ".join(known)}')


def make_plan(args, directory):
    verify_choices("event", args.events, EVENTS)
    verify_choices("client", args.clients, CLIENTS)
    programs = {"etcd", RESOLVED, *(CLIENTS[client].program for client in args.clients)}
    if "consul" in args.servers:
        programs.add("consul")
    missing = sorted(program for program in programs if tools.find(program) is None)
    programs.difference_update(missing)
    paths = [DIRECT]
    if RESOLVED in programs:
        paths = PATHS
    if "javac" in programs:
        compile_java(directory)
    clients = [client for client in CLIENTS if client in args.clients and CLIENTS[client].program in programs]
    return Plan(runs=args.pairs, seconds=args.seconds, events=[event for event in EVENTS if event in args.events],
                clients=clients, paths=paths, has_consul="consul" in programs, has_cluster="etcd" in programs,
                classes=directory, missing=missing)


def measure(plan, directory, progress):
    results = Results(defaultdict(list), defaultdict(list))
    progress.plan(plan.runs * len(plan.events) * (plan.seconds + PREPARATION_S))
    for number in range(plan.runs):
        for event in plan.events:
            progress.step(f"failover: {event}, run {number + 1} of {plan.runs}", plan.seconds + PREPARATION_S)
            with tempfile.TemporaryDirectory(dir=directory) as own, contextlib.ExitStack() as cleanup:
                dns, outcomes = Trial(plan, event, Path(own), cleanup).run()
            for key, seconds in dns.items():
                results.dns[key].append(seconds)
            for key, outcome in outcomes.items():
                results.outcomes[key].append(outcome)
    return results


def is_complete(plan):
    has_everything = plan.has_consul and not plan.missing and len(plan.clients) == len(CLIENTS)
    is_long_enough = plan.runs >= DEFAULTS["pairs"] and plan.seconds >= DEFAULTS["seconds"]
    return has_everything and is_long_enough and len(plan.events) == len(EVENTS)


def run(args, directory, progress):
    """Returns the report section. With a results file, a complete run also draws the chart."""
    reason = hosts.skip_reason()
    if reason:
        raise machine.Failure(reason)
    os.environ.update(ROLLCALLD=os.path.join(args.build, "rollcalld"), ROLLCALL=os.path.join(args.build, "rollcall"))
    plan = make_plan(args, directory)
    if plan.missing:
        progress.say(f"failover: not installed, and left out: {', '.join(plan.missing)}")
    results = measure(plan, directory, progress)
    if args.results and is_complete(plan):
        summary.publish(plan, results, Path(args.results).parent)
    elif args.results:
        progress.say("failover: the run is incomplete, so it draws no chart")
    return summary.text(plan, results)
