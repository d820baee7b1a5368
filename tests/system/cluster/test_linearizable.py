"""Tests of the linearizability checker itself. No server is involved."""

import math
import random

import pytest

from cluster_clients import History
from cluster_checker import Timing, ends
from linearizable import DELETE, PRESENT, PUT, READ, Op, verify

pytestmark = pytest.mark.about_others

LOST = math.inf


def history(*rows):
    return [Op(*row) for row in rows]


RIGHT = {
    "nothing": (),
    "one after the other": ((0, 1, PUT, 1), (2, 3, READ, 1), (4, 5, DELETE, True), (6, 7, READ, None),
                            (8, 9, DELETE, False)),
    "a read beside a write sees either": ((0, 1, PUT, 1), (2, 9, PUT, 2), (3, 4, READ, 1), (5, 6, READ, 2)),
    "the later of two writes side by side": ((0, 5, PUT, 1), (1, 4, PUT, 2), (6, 7, READ, 1)),
    "a write without answer that happened late": ((0, 1, PUT, 1), (2, LOST, PUT, 2), (3, 4, READ, 1), (5, 6, READ, 2)),
    "a write without answer that never happened": ((0, 1, PUT, 1), (2, LOST, PUT, 2), (3, 4, READ, 1)),
    "a deregistration without answer explains the gap": ((0, 1, PUT, 1), (2, LOST, DELETE), (3, 4, READ, 1),
                                                         (5, 6, READ, None)),
    "a registration that nobody saw explains who was deregistered": ((0, LOST, PUT, 1), (2, 3, DELETE, True)),
    "renewed while it was there": ((0, 1, PUT, 1), (2, 3, PRESENT), (4, 5, DELETE, True)),
}
WRONG = {
    "never written": ((0, 1, PUT, 1), (2, 3, READ, 2)),
    "an acknowledged write is lost": ((0, 1, PUT, 1), (2, 3, READ, None)),
    "an old read after a new one": ((0, 1, PUT, 1), (2, 9, PUT, 2), (3, 4, READ, 2), (5, 6, READ, 1)),
    "read before it was asked for": ((0, 1, READ, 1), (2, 3, PUT, 1)),
    "deregistered twice": ((0, 1, PUT, 1), (2, 3, DELETE, True), (4, 5, DELETE, True)),
    "a deregistration that did nothing": ((0, 1, PUT, 1), (2, 3, DELETE, True), (4, 5, READ, 1)),
    "one write without answer does not happen twice": (
        (0, 1, PUT, 1), (2, LOST, PUT, 2), (3, 4, READ, 2), (5, 6, DELETE, True), (7, 8, READ, None), (9, 10, READ, 2)),
    "two removals need two deregistrations": (
        (0, 1, PUT, 1), (2, LOST, DELETE), (3, 4, READ, None), (5, 6, PUT, 2), (7, 8, READ, None)),
    "renewed though it was gone": ((0, 1, PUT, 1), (2, 3, DELETE, True), (4, 5, PRESENT)),
    "no such instance, though it was there": ((0, 1, PUT, 1), (2, 3, DELETE, False)),
}


@pytest.mark.parametrize("name", RIGHT)
def test_right(name):
    assert verify(history(*RIGHT[name])) is None


@pytest.mark.parametrize("name", WRONG)
def test_wrong(name):
    assert "no order explains" in verify(history(*WRONG[name]))


def made(rng, n, clients):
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


def test_long_histories():
    """300 operations from ten clients, with 10 % of writes unacknowledged, pass until a stale read is added."""
    refused = 0
    for seed in range(10):
        rng = random.Random(seed)
        ops = made(rng, 300, 10)
        assert verify(ops) is None, f"seed {seed}"
        reads = [op for op in ops if op.kind == READ and op.value is not None]
        late = reads[-1]
        late.value = reads[len(reads) // 4].value  # a value that was overwritten long before
        refused += verify(ops) is not None
    assert refused == 10


def test_a_lease_that_outlives_its_end():
    """Periods in which no node had a current view do not count."""
    book = History(1, 0)
    book.abandoned = [(10.0, 14.5, "keeper")]
    assert "still there 0." in ends(book, [], Timing(2, 1))[0]
    book.outages = [[11.0, 13.0]]
    assert ends(book, [], Timing(2, 1)) == []
    book.outages = [[20.0, 23.0]]
    assert len(ends(book, [[1.0, 2.0]], Timing(2, 1))) == 1
