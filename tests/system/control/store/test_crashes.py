"""Kills the server at random under heavy write load, and compares the recovered state with the acknowledged writes."""

import random

import pytest

from store_kills import Kills, choose_seed, verify

RATE = 3000      # target writes per second; the project guarantees 2,000
KILLS = 20


@pytest.mark.seconds(300)
@pytest.mark.extended
def test_acknowledged_writes_survive_sigkill():
    number = choose_seed()
    seen = verify(Kills(random.Random(number), RATE), number, KILLS)
    assert seen["refused"] == 0
