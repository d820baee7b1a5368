"""The cluster part of the soak run: executes many random fault schedules with cluster_faults.py."""

import concurrent.futures
import os
import random
import shutil
from collections import Counter

import cluster_faults
import hosts
import report
import tools

FAULTS_S = 20
RUN_S = 40             # approximate duration of a schedule, including startup and recovery
FAILED_MAX = 5    # The run stops after this many failed schedules.


def skip_reason():
    return "no etcd: see contrib/packages.sh" if tools.find("etcd") is None else hosts.skip_reason()


def schedule(seed, folder):
    """Runs one schedule. Keeps the node logs under `folder` only if it finds violations."""
    folder = os.path.join(folder, str(seed))
    seen = cluster_faults.run(seed, FAULTS_S, "--keep", folder)
    if not seen["violations"]:
        shutil.rmtree(folder, ignore_errors=True)
    return seen


def run(args, log):
    """Runs all schedules and returns (report text, whether they passed)."""
    if skip_reason() is not None:
        log.say(f"cluster: {skip_reason()}")
        return f"Not run: {skip_reason()}", False
    seeds, seen = random.Random(args.seed), []
    with cluster_faults.run_pool(args.at_once) as pool:
        folder = os.path.join(args.build, "soak-logs")
        waiting = [pool.submit(schedule, seeds.randrange(1 << 32), folder) for _ in range(args.schedules)]
        for done in concurrent.futures.as_completed(waiting):
            if done.cancelled():
                continue
            seen.append(done.result())
            log.write(f"cluster: {seen[-1]}")
            failed = sum(bool(s["violations"]) for s in seen)
            log.step(f"cluster: {len(seen)} of {args.schedules}, {failed} with violations",
                     (args.schedules - len(seen)) * RUN_S / args.at_once)
            if failed >= FAILED_MAX:
                for later in waiting:
                    later.cancel()
    return text(seen, args)


def text(seen, args):
    counts, faults = Counter(), Counter()
    for one in seen:
        counts.update(one["counts"])
        faults.update(step[2] for step in one.get("plan", ()))
    failed = [s for s in seen if s["violations"]]
    goals = report.Goals()
    goals.at_most("schedules with a consistency, expiry or availability violation", len(failed), 0,
                  "{:.0f}")
    goals.at_least("schedules", len(seen), args.schedules, "{:.0f}")
    answered = ("REGISTER", "RENEW", "DEREGISTER", "LIST", "DNS", "unavailable", "no reply")
    parts = [
        f"Three hosts in network namespaces, each with an etcd member and a node; {FAULTS_S} s of random faults in "
        f"each schedule, {args.at_once} at a time. Seed {args.seed}.",
        report.table(("fault", "times"), [(name, f"{faults[name]:,}") for name in cluster_faults.FAULTS]),
        report.table(("replies", "number"), [(name, f"{counts[name]:,}") for name in answered]), goals.text()]
    if failed:
        parts.append("\n".join(f"- seed {s['seed']}: {c}" for s in failed for c in s["violations"][:3]))
    return "\n\n".join(parts), not failed and len(seen) == args.schedules
