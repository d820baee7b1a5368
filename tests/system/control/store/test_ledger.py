"""Tests of the store's test tools: the ledger of acknowledged writes and the disk fault injector."""

import errno
import os
import random
import subprocess
import sys

import pytest

import fault_disk
import store_load
from ledger import DELETE, DRAIN, PUT, Ledger

KEY = ("web", "a")


def make_ledger(*ops, answered):
    """A ledger in which the first `answered` of the ops were acknowledged."""
    ledger = Ledger()
    for op in ops:
        ledger.sent(KEY, op)
    for _ in range(answered):
        ledger.acknowledged(KEY)
    return ledger


def violations(ledger, found):
    ledger.verify(found)
    return ledger.violations


# ── ledger ──

@pytest.mark.parametrize("ops, answered, found, is_valid", [
    ([(PUT, 1)], 1, {KEY: (1, False)}, True),
    ([(PUT, 1)], 1, {}, False),                                      # an acknowledged registration is lost
    ([(PUT, 1), (PUT, 2)], 2, {KEY: (1, False)}, False),              # an outdated version
    ([(PUT, 1), (DELETE,)], 2, {KEY: (1, False)}, False),             # a deregistration is lost
    ([(PUT, 1), (DELETE,)], 2, {}, True),
    ([(PUT, 1), (DRAIN, True)], 2, {KEY: (1, False)}, False),         # a drain is lost
    ([(PUT, 1), (DRAIN, True), (PUT, 2)], 3, {KEY: (2, True)}, True),  # an update preserves draining
    ([(PUT, 1), (PUT, 2)], 1, {KEY: (1, False)}, True),               # unacknowledged: either state is valid
    ([(PUT, 1), (PUT, 2)], 1, {KEY: (2, False)}, True),
    ([(PUT, 1), (PUT, 2)], 1, {}, False),
    ([(PUT, 1), (DELETE,), (PUT, 2)], 1, {}, True),
    ([(PUT, 1), (DRAIN, True), (PUT, 2)], 1, {KEY: (2, False)}, False),  # the update without the earlier drain
    ([(PUT, 1)], 1, {KEY: "torn write of version 1"}, False),
    ([(PUT, 1)], 1, {KEY: (1, False), ("web", "b"): (7, False)}, False),  # an instance that was never registered
])
def test_allowed_states_after_a_crash(ops, answered, found, is_valid):
    assert (violations(make_ledger(*ops, answered=answered), found) == []) == is_valid


def test_rejected_write_may_reappear_only_before_the_next_commit():
    ledger = make_ledger((PUT, 1), (PUT, 2), answered=1)
    ledger.refused(KEY)
    assert ledger.allowed(ledger.entries[KEY]) == {(1, False), (2, False)}
    ledger.sent(("web", "b"), (PUT, 3))
    ledger.acknowledged(("web", "b"))
    assert violations(ledger, {KEY: (2, False), ("web", "b"): (3, False)})


def test_no_op_acknowledgment_leaves_the_outcome_unknown():
    ledger = make_ledger((PUT, 1), (DELETE,), answered=0)
    ledger.refused(KEY)
    ledger.acknowledged(KEY, found_one=False)
    assert ledger.allowed(ledger.entries[KEY]) == {None, (1, False)}


def test_unacknowledged_write_may_have_been_rejected():
    ops = [(PUT, 1), (PUT, 2), (DRAIN, True)]
    assert violations(make_ledger(*ops, answered=1), {KEY: (1, True)})
    unsure = make_ledger(*ops, answered=1)
    unsure.may_refuse = True
    assert not violations(unsure, {KEY: (1, True)})


def test_recovered_state_becomes_the_baseline():
    ledger = make_ledger((PUT, 1), (PUT, 2), answered=1)
    assert not violations(ledger, {KEY: (2, False)})
    assert violations(ledger, {KEY: (1, False)})


def test_revisions_do_not_repeat():
    ledger = Ledger()
    ledger.revision(5)
    ledger.revision(6)
    assert not ledger.violations
    ledger.revision(6)
    assert len(ledger.violations) == 1
    ledger.verify({})
    ledger.revision(6)
    assert len(ledger.violations) == 2
    ledger.revision_seen(5)
    assert len(ledger.violations) == 3
    ledger.revision(7)
    assert len(ledger.violations) == 3


def test_wrong_deregister_reply_is_detected():
    ledger = make_ledger((PUT, 1), (DELETE,), answered=1)
    ledger.acknowledged(KEY, found_one=False)
    assert len(ledger.violations) == 1


def test_mixture_of_two_versions_is_detected():
    item = {"id": "a", "state": "passing", **store_load.description(7)[1]}
    item["meta"] = [x for pair in item["meta"].items() for x in pair]
    assert store_load.state_of(item) == (7, False)
    assert "torn write of version 7" in store_load.state_of({**item, "port": store_load.description(8)[1]["port"]})


def test_fragmented_replies():
    data = b"*3\r\n$1\r\na\r\n:30\r\n:17\r\n-UNAVAILABLE no\r\n"
    whole, end = store_load.parse(data, 0)
    assert whole == ["a", 30, 17] and store_load.parse(data, end) == ("UNAVAILABLE no", len(data))
    for n in range(end):
        assert store_load.parse(data[:n], 0) is None


# ── disk fault injector ──

WRITER = """
import os, sys
fd = os.open(sys.argv[1], os.O_RDWR | os.O_CREAT)
for line in sys.stdin:
    what, *words = line.split()
    try:
        if what == "write":
            print(os.pwrite(fd, words[1].encode() * 4096, int(words[0]) * 4096))
        else:
            print(os.fsync(fd))
    except OSError as error:
        print(error.errno)
    sys.stdout.flush()
"""


@pytest.fixture
def disk(tmp_path):
    missing = fault_disk.skip_reason()
    if missing:
        pytest.skip(missing)
    return fault_disk.FaultDisk(str(tmp_path / "file"), str(tmp_path), keeps_synced=True)


@pytest.fixture
def writer(disk):
    process = subprocess.Popen([sys.executable, "-c", WRITER, disk.path], stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                               text=True, env={**os.environ, **disk.env()})

    def do(*words):
        process.stdin.write(" ".join(map(str, words)) + "\n")
        process.stdin.flush()
        return process.stdout.readline().strip()

    yield do
    process.kill()
    process.communicate()


def test_faults_are_injected_and_cleared(disk, writer):
    assert writer("write", 0, "a") == "4096" and disk.calls("write") == 1
    disk.fail("write", errno.ENOSPC)
    assert writer("write", 0, "a") == str(errno.ENOSPC)
    disk.fail("write", fault_disk.SHORT)
    assert writer("write", 0, "a") == "2048" and disk.faults("write") == 2
    disk.fail("sync", errno.EIO, skip=1)
    assert writer("sync") == "None"
    assert writer("sync") == str(errno.EIO)
    disk.heal()
    assert writer("write", 0, "a") == "4096" and writer("sync") == "None"
    assert (disk.faults("write"), disk.faults("sync"), disk.calls("sync")) == (2, 1, 3)


def test_power_failure_loses_unsynced_data(disk, writer):
    for n in range(8):
        writer("write", n, "a")
    assert writer("sync") == "None"
    for n in range(8):
        writer("write", n, "b")
    disk.fail("sync", errno.EIO)
    assert writer("sync") == str(errno.EIO)
    disk.heal()
    assert writer("sync") == "None"  # does not recover the data lost by the failed sync
    lost = disk.cut_power(random.Random(1))
    with open(disk.path, encoding="ascii") as f:
        sectors = [sector[0] for sector in iter(lambda: f.read(4096), "")]
    assert len(sectors) == 8 and set(sectors) == {"a", "b"} and sectors.count("a") == lost > 0
    assert disk.cut_power(random.Random(2)) == 0
