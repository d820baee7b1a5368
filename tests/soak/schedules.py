"""The cluster parts of the soak run: many random schedules of cluster_faults.py or cluster_failures.py."""

import concurrent.futures
import os
import random
import shutil
import time
from collections import Counter, namedtuple

import cluster_failures
import cluster_faults
import cluster_judge
import hosts
import report
import tools

# `run_s` is the approximate duration of a schedule, including startup and recovery.
Part = namedtuple("Part", "module faults_s run_s at_once")
PARTS = {"cluster": Part(cluster_faults, 20, 40, 2),
         "backends": Part(cluster_failures, cluster_failures.SECONDS, 42, 12)}
FAILED_MAX = 5    # The run stops after this many failed schedules.


def skip_reason():
    for program in ("etcd", "nft"):
        if tools.find(program) is None:
            return f"no {program}: see contrib/packages.sh"
    return hosts.skip_reason(uses_prefix=True)


def schedule(part, seed, directory, delay_s):
    """Runs one schedule. Keeps the node logs under `directory` only if it finds violations."""
    directory = os.path.join(directory, str(seed))
    time.sleep(delay_s)
    seen = part.module.run(seed, part.faults_s, "--keep", directory)
    if not seen["violations"]:
        shutil.rmtree(directory, ignore_errors=True)
    return seen


def run(name, args, log):
    """Runs all schedules and returns (report text, whether they passed)."""
    if skip_reason() is not None:
        log.say(f"{name}: {skip_reason()}")
        return f"Not run: {skip_reason()}", False
    seeds, seen = random.Random(args.seed), []
    part = PARTS[name]._replace(at_once=args.at_once or PARTS[name].at_once)
    with cluster_faults.run_pool(part.at_once) as pool:
        directory = os.path.join(args.build, "soak-logs")
        # Startup needs the most CPU time, so the first schedules start one second apart.
        waiting = [pool.submit(schedule, part, seeds.randrange(1 << 32), directory, n if n < part.at_once else 0)
                   for n in range(args.schedules)]
        for done in concurrent.futures.as_completed(waiting):
            if done.cancelled():
                continue
            seen.append(done.result())
            log.write(f"{name}: {seen[-1]}")
            failed = sum(bool(s["violations"]) for s in seen)
            log.step(f"{name}: {len(seen)} of {args.schedules}, {failed} with violations",
                     (args.schedules - len(seen)) * part.run_s / part.at_once)
            if failed >= FAILED_MAX:
                for later in waiting:
                    later.cancel()
    return text(part, seen, args)


def shares(counts):
    """Returns a table of the answers that the judge graded."""
    rows = [(grade, *(f"{100 * counts[f'{column} {grade}'] / counts['answers']:.2f} %"
                      for column in ("inside", "needed"))) for grade in cluster_judge.GRADES]
    return report.table((f"{counts['answers']:,} DNS answers", "fell inside", "needed it"), rows)


def text(part, seen, args):
    counts, faults = Counter(), Counter()
    for one in seen:
        counts.update(one["counts"])
        faults.update(step[2] for step in one.get("plan", ()))
    failed = [s for s in seen if s["violations"]]
    goals = report.Goals()
    goals.at_most("schedules with a consistency, expiry or availability violation", len(failed), 0,
                  "{:.0f}")
    if part.module is cluster_failures:
        goals.at_most("acknowledged writes lost", counts["acknowledged write lost"], 0, "{:.0f}")
    goals.at_least("schedules", len(seen), args.schedules, "{:.0f}")
    answered = ("REGISTER", "RENEW", "DEREGISTER", "LIST", "DNS", "unavailable", "no reply")
    parts = [
        f"Three hosts in network namespaces, each with an etcd member and a node; random faults begin during "
        f"{part.faults_s} s of each schedule, {part.at_once} at a time. Seed {args.seed}.",
        report.table(("fault", "times"), [(name, f"{faults[name]:,}") for name in part.module.FAULTS]),
        report.table(("replies", "number"), [(name, f"{counts[name]:,}") for name in answered if counts[name]]),
        *([shares(counts)] if counts["answers"] else []),
        goals.text()]
    if failed:
        parts.append("\n".join(f"- seed {s['seed']}: {c}" for s in failed for c in s["violations"][:3]))
    return "\n\n".join(parts), not failed and len(seen) == args.schedules
