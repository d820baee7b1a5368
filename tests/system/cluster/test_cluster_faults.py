"""Three hosts, each with a member of etcd and a node, under random faults: every answer that the clients got is judged.

tests/lib/python/cluster_faults.py makes the hosts, the clients and the faults, tests/lib/python/cluster_judge.py
judges. Two schedules run at a time, since a host that waits for a timeout needs no processor. ROLLCALL_SEED repeats the
plan of a run, ROLLCALL_SCHEDULES says how many there are."""

import json
import os
import random

import pytest

import cluster_faults
import hosts
import tools

SCHEDULES = int(os.environ.get("ROLLCALL_SCHEDULES", "12"))
SEED = int(os.environ.get("ROLLCALL_SEED", random.SystemRandom().randrange(1 << 32)))
TROUBLE_S = 10
AT_ONCE = 2
TIMEOUT_S = 150  # of a schedule


def skip_reason():
    if tools.find("etcd") is None:
        return "etcd is not installed, nor unpacked below ROLLCALL_TEST_TOOLS"
    return hosts.skip_reason()


@pytest.fixture(scope="module")
def runs():
    reason = skip_reason()
    if reason is not None and reason.startswith("apt-get") and os.environ.get("ROLLCALL_TESTS_REQUIRED"):
        pytest.fail(reason)  # it could be had; that this user may make no namespaces is another matter
    if reason is not None:
        pytest.skip(reason)
    with cluster_faults.run_pool(AT_ONCE) as pool:
        yield [pool.submit(cluster_faults.run, SEED + n, TROUBLE_S, timeout=TIMEOUT_S) for n in range(SCHEDULES)]


@pytest.mark.seconds(AT_ONCE * TIMEOUT_S)
@pytest.mark.parametrize("number", range(SCHEDULES))
def test_a_schedule(runs, number):
    seen = runs[number].result()
    assert not seen["violations"], f"ROLLCALL_SEED={SEED + number}\n" + "\n".join(seen["violations"]) + "\n" \
        + json.dumps(seen)


def test_the_judge_notices_a_registry_that_forgets():
    """One host without etcd, whose store keeps nothing: after a kill there is much to complain of."""
    if hosts.skip_reason() is not None:
        pytest.skip(hosts.skip_reason())
    seen = cluster_faults.run(1, 3, "--store", "memory", "--calm", "2")
    for wrong in ("an empty answer", "no order explains"):
        assert any(wrong in violation for violation in seen["violations"]), seen
