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
import tools
from cluster_faults import FAULTS, skip_reason

SCHEDULES = int(os.environ.get("ROLLCALL_SCHEDULES", "3"))
SEED = int(os.environ.get("ROLLCALL_SEED", random.SystemRandom().randrange(1 << 32)))
FAULTS_S = 10
CONCURRENCY = 2
TIMEOUT_S = 150  # per schedule
LOG_CHARACTERS = 50000  # per log in a report
FAILURE_KINDS = (("backends", "peers", "wan"), ("outage", "no etcd", "stalled"),
                 ("node", "host", "isolated", "pair", "member", "restore"))


def first_seed():
    """Returns the first seed from SEED on at which the schedules have each kind of fault, if there are several."""
    def kinds(seed):
        plan = cluster_faults.make_plan(random.Random(seed), FAULTS_S, cluster_faults.NODES, list(FAULTS))
        return {name for _, _, name, _ in plan}

    return next(seed for seed in itertools.count(SEED)
                if SCHEDULES == 1 or set(FAULTS) == set().union(*map(kinds, range(seed, seed + SCHEDULES))))


def print_logs(directory):
    """Puts the logs into the report of a failed test, which outlasts the directory."""
    for log in sorted(directory.rglob("*.log")):
        print(f"── {log} ──\n{log.read_text(errors='replace')[-LOG_CHARACTERS:]}")


@pytest.fixture(scope="module")
def logs(tmp_path_factory):
    return tmp_path_factory.mktemp("logs")


@pytest.fixture(scope="module")
def runs(logs):
    reason = skip_reason()
    if reason is not None:
        pytest.skip(reason)
    with cluster_faults.run_pool(CONCURRENCY) as pool:
        yield [pool.submit(cluster_faults.run, first_seed() + n, FAULTS_S, f"--keep={logs}/{n}", timeout=TIMEOUT_S)
               for n in range(SCHEDULES)]


@pytest.mark.seconds(CONCURRENCY * TIMEOUT_S)
@pytest.mark.parametrize("number", range(SCHEDULES))
def test_fault_schedule_violates_no_invariant(runs, logs, number):
    seen = runs[number].result()
    print_logs(logs / str(number))
    assert not seen["violations"], "\n".join(
        [f"ROLLCALL_SCHEDULES=1 ROLLCALL_SEED={seen['seed']}", *seen["violations"], json.dumps(seen)])


def judged_run(kinds, directory):
    """Runs one failure of these kinds. Machine load can make DNS late, so contrib/test repeats such a run and reports
    the retry. A run with any other violation is final."""
    only = [f"--only={name}" for name, (_, kind, _) in cluster_failures.FAULTS.items() if kind in kinds]
    seen = cluster_failures.run(SEED, 0, *only, f"--keep={directory}/first")
    if seen["violations"] and seen["violations"] == seen.get("wrong answers") and "TESTS_RETRIED" in os.environ:
        first, seen = seen, cluster_failures.run(SEED, 0, *only, f"--keep={directory}/second")
        if seen["violations"]:
            return {**seen, "violations of the first run": first["violations"]}
        with open(f"{os.environ['TESTS_RETRIED']}/fault schedule ({kinds[0]}).log", "a", encoding="utf-8") as log:
            print(*first["violations"], json.dumps(first), sep="\n", file=log)
    return seen


@pytest.mark.seconds(2 * TIMEOUT_S)
def test_dns_matches_the_backends_under_single_failures(tmp_path):
    if reason := skip_reason():
        pytest.skip(reason)
    with cluster_faults.run_pool(len(FAILURE_KINDS)) as pool:
        directories = [tmp_path / kinds[0] for kinds in FAILURE_KINDS]
        for directory, seen in zip(directories, pool.map(judged_run, FAILURE_KINDS, directories)):
            if seen["violations"]:
                print_logs(directory)
            assert not seen["violations"], f"ROLLCALL_SEED={SEED}\n{json.dumps(seen, indent=1)}"
            assert seen["counts"][f"inside {cluster_judge.EXACT}"] > 0


def test_checker_detects_data_loss():
    """A standalone server with the memory store loses its registry when it is killed."""
    if reason := hosts.skip_reason(uses_prefix=True):
        pytest.skip(reason)
    seen = cluster_faults.run(1, 3, "--store", "memory", "--calm", "2")
    for wrong in ("an empty answer", "cannot linearize"):
        assert any(wrong in violation for violation in seen["violations"]), seen


@pytest.mark.costly
@pytest.mark.parametrize("script, is_injected",
                         [('echo retrying >&2; exec "$real" "$@"', True), ("echo no JSON", False)],
                         ids=["warning", "garbage"])
def test_compaction_survives_a_warning_of_etcdctl_or_else_fails_the_run(script, is_injected, tmp_path, monkeypatch):
    if reason := skip_reason():
        pytest.skip(reason)
    wrapper = tmp_path / "bin/etcdctl"
    wrapper.parent.mkdir()
    wrapper.write_text(f"#!/bin/sh\nreal={tools.find('etcdctl')}\n{script}\n")
    wrapper.chmod(0o755)
    monkeypatch.setenv("ROLLCALL_TEST_PEERS", str(tmp_path))
    seen = cluster_faults.run(1, 0.6, "--only=compact", "--calm=0", f"--keep={tmp_path}")
    assert [text.split(":")[0] for text in seen["violations"]] == ([] if is_injected else ["fault not injected"]), seen
    assert "event=ready" in (tmp_path / "node0.log").read_text() and (tmp_path / "etcd-m0.log").exists()
