"""kill -9 at random points under thousands of writes a second; what is lost or comes back, the test's own book says."""

import random

import pytest

from store_kills import Kills, choose_seed, verify

RATE = 3000      # asked for; 2,000 a second is what the project promises to survive
KILLS = 20


@pytest.mark.seconds(300)
def test_kills():
    number = choose_seed()
    seen = verify(Kills(random.Random(number), RATE), number, KILLS)
    assert seen["refused"] == 0
