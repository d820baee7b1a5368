"""Runs one schedule of the drill and prints its result as JSON; see tests/soak/drill.

Other programs call run(), which starts this script in the namespaces that hosts.py requires."""

import argparse
import collections
import json
import math
import pathlib
import random
import shutil
import tempfile
import time

import cluster_faults
import drill_judge
from drill_site import DrillSite
from drill_steps import CLUSTER_FAULTS, FAULTS, ORDINARY, STANDALONE_FAULTS, UNEVENTFUL, standalone
from drill_upgrade import UPGRADES, make_old_site

STEPS = {**{step.__name__: step for step in (standalone, *ORDINARY, *FAULTS, *CLUSTER_FAULTS, *STANDALONE_FAULTS)},
         **UPGRADES}
STANDALONE_EVERY = 5  # Multiples of this are the seeds with a single server.
ROUNDS = 3  # Each has one step of ordinary life and one fault.
STEP_TIMEOUT_S = 300


def make_plan(seed):
    rng = random.Random(seed)
    if seed % STANDALONE_EVERY == 0:
        plan, faults = [standalone], [rng.choice(STANDALONE_FAULTS), *rng.sample(FAULTS, ROUNDS - 1)]
    else:
        plan, faults = [], rng.sample(FAULTS + CLUSTER_FAULTS, ROUNDS)
    for steps in zip(rng.sample(ORDINARY, ROUNDS), faults):
        plan += steps
    return [step.__name__ for step in plan]


def execute(site, plan):
    """Returns the start time of each step that ran, and the error that ended the last one, if any."""
    starts = []
    try:
        for name in plan:
            starts.append(time.monotonic())
            STEPS[name](site)
            site.settle()
            if STEPS[name] in (*UNEVENTFUL, *UPGRADES.values()):
                site.record.uneventful.append((starts[-1], time.monotonic()))
        time.sleep(drill_judge.GROUP_WAIT_S)  # The last messages are still to come.
    except (AssertionError, OSError) as error:
        return starts, str(error)
    return starts, None


def report(seed, plan, starts, error, record):
    """Returns the seconds that the judges counted, and one text with a timeline for each step that failed."""
    findings, violations, counts = drill_judge.judge(record), [], collections.Counter()
    for number, (begin, end) in enumerate(zip(starts, [*starts[1:], math.inf])):
        own = [finding for finding in findings if begin <= finding.begin < end]
        for finding in own:
            counts[f"{plan[number]}: seconds {finding.kind}"] += finding.seconds
        wrong = [finding for finding in own if finding.is_violation]
        lines, names = [finding.text for finding in wrong], sorted({finding.name for finding in wrong})
        if error is not None and end == math.inf:
            lines, names = [*lines, error], names or list(record.samples[0].working)
        if lines:
            title = f"seed {seed}, step {number + 1} ({plan[number]}):"
            violations.append("\n  ".join([title, *lines, *drill_judge.timeline(record, names, begin, end)]))
    times_ms = sorted(1000 * lookup.seconds for lookup in record.lookups) or [0]
    lookups = (f"{len(record.lookups)} lookups, 99th percentile {times_ms[len(times_ms) * 99 // 100]:.1f} ms, "
               f"slowest {times_ms[-1]:.0f} ms")
    return {"seed": seed, "violations": violations, "counts": counts, "lookups": lookups}


def make_site(directory, seed, first_step):
    if first_step == standalone.__name__:
        return DrillSite(directory, random.Random(seed), n_servers=1)
    if first_step in UPGRADES:
        return make_old_site(directory, random.Random(seed), first_step)
    return DrillSite(directory, random.Random(seed))


def run_schedule(seed, plan, keep):
    with tempfile.TemporaryDirectory(prefix="rollcall-drill-") as directory:
        site = make_site(pathlib.Path(directory), seed, plan[0])
        try:
            site.start()
            starts, error = execute(site, plan)
            site.record.samples = [sample for sample in site.observer.finish() if sample.at >= starts[0] - 5]
            site.record.lookups = [lookup for lookup in site.observer.lookups if lookup.at >= starts[0]]
            for node in site.nodes:
                node.end()
        finally:
            site.close(keep)
            for host in site.applications if keep else ():
                shutil.copytree(host.directory, pathlib.Path(keep, host.name), dirs_exist_ok=True)
    result = report(seed, plan, starts, error, site.record)
    result["violations"] += [f"seed {seed}, {node.name}: {text}" for node in site.nodes for text in node.errors]
    return result


def run(seed, plan, keep=None):
    """Runs the steps with the programs in ROLLCALLD and ROLLCALL. `keep` is a directory for their logs."""
    options = ["--keep", str(keep)] if keep else []
    return cluster_faults.run_script(__file__, seed, [*options, *plan], STEP_TIMEOUT_S * len(plan))


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seed", type=int, required=True)
    parser.add_argument("--keep")
    parser.add_argument("plan", nargs="+", choices=list(STEPS))
    args = parser.parse_args()
    print(json.dumps(run_schedule(args.seed, args.plan, args.keep)))


if __name__ == "__main__":
    main()
