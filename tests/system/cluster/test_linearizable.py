"""Tests of the linearizability checker itself. No server is involved."""

import math
import random

import pytest

from cluster_clients import History
from cluster_checker import Timing, ends
from linearizable import DELETE, PRESENT, PUT, READ, Op, verify

pytestmark = pytest.mark.third_party

LOST = math.inf


def history(*rows):
    return [Op(*row) for row in rows]


VALID = {
    "empty": (),
    "sequential": ((0, 1, PUT, 1), (2, 3, READ, 1), (4, 5, DELETE, True), (6, 7, READ, None),
                   (8, 9, DELETE, False)),
    "concurrent read sees either value": ((0, 1, PUT, 1), (2, 9, PUT, 2), (3, 4, READ, 1), (5, 6, READ, 2)),
    "concurrent writes in either order": ((0, 5, PUT, 1), (1, 4, PUT, 2), (6, 7, READ, 1)),
    "unacknowledged write applied late": ((0, 1, PUT, 1), (2, LOST, PUT, 2), (3, 4, READ, 1), (5, 6, READ, 2)),
    "unacknowledged write never applied": ((0, 1, PUT, 1), (2, LOST, PUT, 2), (3, 4, READ, 1)),
    "unacknowledged deregistration explains an empty read": ((0, 1, PUT, 1), (2, LOST, DELETE), (3, 4, READ, 1),
                                                             (5, 6, READ, None)),
    "unacknowledged registration explains a deregistration": ((0, LOST, PUT, 1), (2, 3, DELETE, True)),
    "renewed while registered": ((0, 1, PUT, 1), (2, 3, PRESENT), (4, 5, DELETE, True)),
}
INVALID = {
    "never written": ((0, 1, PUT, 1), (2, 3, READ, 2)),
    "an acknowledged write is lost": ((0, 1, PUT, 1), (2, 3, READ, None)),
    "stale read after a newer read": ((0, 1, PUT, 1), (2, 9, PUT, 2), (3, 4, READ, 2), (5, 6, READ, 1)),
    "read before the write": ((0, 1, READ, 1), (2, 3, PUT, 1)),
    "deregistered twice": ((0, 1, PUT, 1), (2, 3, DELETE, True), (4, 5, DELETE, True)),
    "a deregistration that did nothing": ((0, 1, PUT, 1), (2, 3, DELETE, True), (4, 5, READ, 1)),
    "unacknowledged write applied twice": (
        (0, 1, PUT, 1), (2, LOST, PUT, 2), (3, 4, READ, 2), (5, 6, DELETE, True), (7, 8, READ, None), (9, 10, READ, 2)),
    "two removals need two deregistrations": (
        (0, 1, PUT, 1), (2, LOST, DELETE), (3, 4, READ, None), (5, 6, PUT, 2), (7, 8, READ, None)),
    "renewed after deregistration": ((0, 1, PUT, 1), (2, 3, DELETE, True), (4, 5, PRESENT)),
    "registered instance not found": ((0, 1, PUT, 1), (2, 3, DELETE, False)),
}


@pytest.mark.parametrize("name", VALID)
def test_valid_history_is_accepted(name):
    assert verify(history(*VALID[name])) is None


@pytest.mark.parametrize("name", INVALID)
def test_invalid_history_is_rejected(name):
    assert "cannot linearize" in verify(history(*INVALID[name]))


def random_history(rng, n, clients):
    """Generates a linearizable register history by applying each operation at a known time."""
    now, state, free, ops = 0.0, None, [0.0] * clients, []
    for version in range(n):
        now += rng.expovariate(1)
        client = min(range(clients), key=free.__getitem__)
        begin = max(free[client], now - rng.expovariate(1))
        now = max(now, begin)
        end = free[client] = now + rng.expovariate(1)
        kind = rng.choice((PUT, DELETE, READ, READ))
        value = version if kind == PUT else state if kind == READ else state is not None
        state = version if kind == PUT else None if kind == DELETE else state
        lost = kind != READ and rng.random() < 0.1
        ops.append(Op(begin, math.inf if lost else end, kind, None if lost and kind == DELETE else value))
    return ops


@pytest.mark.costly
def test_long_histories():
    """300 operations from ten clients, with 10 % of writes unacknowledged, pass until a stale read is added."""
    refused = 0
    for seed in range(10):
        rng = random.Random(seed)
        ops = random_history(rng, 300, 10)
        assert verify(ops) is None, f"seed {seed}"
        reads = [op for op in ops if op.kind == READ and op.value is not None]
        late = reads[-1]
        late.value = reads[len(reads) // 4].value  # a value that was overwritten long before
        refused += verify(ops) is not None
    assert refused == 10


def test_late_lease_expiry_is_detected():
    """Periods in which no node had a current view do not count."""
    record = History(1, 0)
    record.abandoned = [(10.0, 14.5, "keeper")]
    assert "still registered 0." in ends(record, [], Timing(2, 1))[0]
    record.outages = [[11.0, 13.0]]
    assert ends(record, [], Timing(2, 1)) == []
    record.outages = [[20.0, 23.0]]
    assert len(ends(record, [[1.0, 2.0]], Timing(2, 1))) == 1
