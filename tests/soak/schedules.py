"""A cluster on hosts of its own under random faults, again and again; each run judges what its clients were told."""

import concurrent.futures
import os
import random
import shutil
from collections import Counter

import cluster_faults
import hosts
import report
import tools

TROUBLE_S = 20
RUN_S = 40             # about, with start, healing and calm
COMPLAINING_MAX = 5    # schedules; then there is enough to look at


def why_not():
    return "no etcd: see contrib/packages.sh" if tools.find("etcd") is None else hosts.why_not()


def schedule(seed, folder):
    """What the nodes have logged stays there if there is something to complain of."""
    folder = os.path.join(folder, str(seed))
    seen = cluster_faults.run(seed, TROUBLE_S, "--keep", folder)
    if not seen["complaints"]:
        shutil.rmtree(folder, ignore_errors=True)
    return seen


def run(args, log):
    """(text, whether all was well)"""
    if why_not() is not None:
        log.say(f"cluster: {why_not()}")
        return f"Not run: {why_not()}", False
    seeds, seen = random.Random(args.seed), []
    with cluster_faults.several(args.at_once) as pool:
        folder = os.path.join(args.build, "soak-logs")
        waiting = [pool.submit(schedule, seeds.randrange(1 << 32), folder) for _ in range(args.schedules)]
        for done in concurrent.futures.as_completed(waiting):
            if done.cancelled():
                continue
            seen.append(done.result())
            log.write(f"cluster: {seen[-1]}")
            complaining = sum(bool(s["complaints"]) for s in seen)
            log.step(f"cluster: {len(seen)} of {args.schedules}, {complaining} with complaints",
                     (args.schedules - len(seen)) * RUN_S / args.at_once)
            if complaining >= COMPLAINING_MAX:
                for later in waiting:
                    later.cancel()
    return text(seen, args)


def text(seen, args):
    counts, faults = Counter(), Counter()
    for one in seen:
        counts.update(one["counts"])
        faults.update(step[2] for step in one.get("plan", ()))
    complaining = [s for s in seen if s["complaints"]]
    bars = report.Bars()
    bars.at_most("schedules with an answer that was wrong, early, late, missing or empty", len(complaining), 0,
                 "{:.0f}")
    bars.at_least("schedules", len(seen), args.schedules, "{:.0f}")
    answered = ("REGISTER", "RENEW", "DEREGISTER", "LIST", "DNS", "unavailable", "no answer")
    parts = [
        f"Three hosts in network namespaces, each with a member of etcd and a node; {TROUBLE_S} s of random faults in "
        f"each schedule, {args.at_once} at a time. Seed {args.seed}.",
        report.table(("fault", "times"), [(name, f"{faults[name]:,}") for name in cluster_faults.FAULTS]),
        report.table(("answers", "number"), [(name, f"{counts[name]:,}") for name in answered]), bars.text()]
    if complaining:
        parts.append("\n".join(f"- seed {s['seed']}: {c}" for s in complaining for c in s["complaints"][:3]))
    return "\n\n".join(parts), not complaining and len(seen) == args.schedules
