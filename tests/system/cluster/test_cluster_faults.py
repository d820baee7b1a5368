"""Injects random faults into three hosts, each running an etcd member and a node, and verifies every response.

See tests/lib/python/cluster_faults.py and cluster_failures.py. Schedules run concurrently because they mostly wait.
ROLLCALL_SEED reproduces a schedule, and ROLLCALL_SCHEDULES sets the number of schedules."""

import itertools
import json
import os
import random

import pytest

import cluster_failures
import cluster_faults
import cluster_judge
import hosts
from cluster_faults import FAULTS, skip_reason

SCHEDULES = int(os.environ.get("ROLLCALL_SCHEDULES", "3"))
SEED = int(os.environ.get("ROLLCALL_SEED", random.SystemRandom().randrange(1 << 32)))
FAULTS_S = 10
CONCURRENCY = 2
TIMEOUT_S = 150  # per schedule
FAILURE_KINDS = (("backends", "peers", "wan"), ("outage", "no etcd"),
                 ("node", "host", "isolated", "pair", "member", "restore"))


def first_seed():
    """Returns the first seed from SEED on at which the schedules have each kind of fault, if there are several."""
    def kinds(seed):
        plan = cluster_faults.make_plan(random.Random(seed), FAULTS_S, cluster_faults.NODES, list(FAULTS))
        return {name for _, _, name, _ in plan}

    return next(seed for seed in itertools.count(SEED)
                if SCHEDULES == 1 or set(FAULTS) == set().union(*map(kinds, range(seed, seed + SCHEDULES))))


@pytest.fixture(scope="module")
def runs():
    reason = skip_reason()
    if reason is not None:
        pytest.skip(reason)
    with cluster_faults.run_pool(CONCURRENCY) as pool:
        yield [pool.submit(cluster_faults.run, first_seed() + n, FAULTS_S, timeout=TIMEOUT_S) for n in range(SCHEDULES)]


@pytest.mark.seconds(CONCURRENCY * TIMEOUT_S)
@pytest.mark.parametrize("number", range(SCHEDULES))
def test_fault_schedule_violates_no_invariant(runs, number):
    seen = runs[number].result()
    assert not seen["violations"], "\n".join(
        [f"ROLLCALL_SCHEDULES=1 ROLLCALL_SEED={seen['seed']}", *seen["violations"], json.dumps(seen)])


def judged_run(kinds):
    """Runs one failure of these kinds. Machine load can make DNS late, so contrib/test repeats such a run and reports
    the retry. A run with any other violation is final."""
    only = [f"--only={name}" for name, (_, kind, _) in cluster_failures.FAULTS.items() if kind in kinds]
    seen = cluster_failures.run(SEED, 0, *only)
    if seen["violations"] and seen["violations"] == seen.get("wrong answers") and "TESTS_RETRIED" in os.environ:
        first, seen = seen, cluster_failures.run(SEED, 0, *only)
        if seen["violations"]:
            return {**seen, "violations of the first run": first["violations"]}
        with open(f"{os.environ['TESTS_RETRIED']}/fault schedule ({kinds[0]}).log", "a", encoding="utf-8") as log:
            print(*first["violations"], json.dumps(first), sep="\n", file=log)
    return seen


@pytest.mark.seconds(2 * TIMEOUT_S)
def test_dns_matches_the_backends_under_single_failures():
    if reason := skip_reason():
        pytest.skip(reason)
    with cluster_faults.run_pool(len(FAILURE_KINDS)) as pool:
        for seen in pool.map(judged_run, FAILURE_KINDS):
            assert not seen["violations"], f"ROLLCALL_SEED={SEED}\n{json.dumps(seen, indent=1)}"
            assert seen["counts"][f"inside {cluster_judge.EXACT}"] > 0


def test_checker_detects_data_loss():
    """A standalone server with the memory store loses its registry when it is killed."""
    if reason := hosts.skip_reason(uses_prefix=True):
        pytest.skip(reason)
    seen = cluster_faults.run(1, 3, "--store", "memory", "--calm", "2")
    for wrong in ("an empty answer", "cannot linearize"):
        assert any(wrong in violation for violation in seen["violations"]), seen
