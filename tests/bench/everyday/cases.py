"""What happens to the backends. To add a case, write a function that fills in a Schedule, and add a row to CASES."""

import math
import random
from collections import namedtuple
from functools import partial

from .model import (BROKEN, CAPACITY_PER_S, HUNG, POWERED_OFF, STOPPED, TOO_MANY_REQUESTS, UNAVAILABLE, UNHEALTHY,
                    WORKING, State)

SIZES = (3, 4, 10)
SMALL_SIZES = (2, 3)
# `load` is a share of the capacity of all instances. `limit` is in percent of the requests; None accepts any result.
Case = namedtuple("Case", "title fill load limit sizes", defaults=(SIZES,))


class Schedule:
    """One case for one number of instances. Instances are numbers, and times are seconds from the start."""

    def __init__(self, key, size, seconds, seed):
        self.key, self.size, self.seconds = key, size, seconds
        self.name = f"{key}-{size}"
        self.seed = f"{seed} {self.name}"
        self.random = random.Random(self.seed)
        self.all = range(size)
        self.most = range(round(0.7 * size))
        self.initial = [WORKING] * size
        self.changes = []                  # (time, instance, state)
        self.loads = {0: CASES[key].load}  # {time from which it applies: load}
        self.counted = (0, seconds)        # the period in which requests count
        self.reports_overload = False      # whether /healthz fails while a backend sheds requests
        self.has_primary = False           # whether clients ask for the instance that passes a tag check
        CASES[key].fill(self)

    def set(self, at, instances, state):
        self.changes += [(at, instance, state) for instance in instances if at < self.seconds]

    def during(self, at, seconds, instances, state):
        self.set(at, instances, state)
        self.set(at + seconds, instances, WORKING)

    def every(self, seconds):
        """Returns the start of each period, delayed at random so that events are not in step with the probes."""
        return [at + self.random.uniform(0, 2) for at in range(0, math.ceil(self.seconds), seconds)]

    def loses_power(self, instance):
        return any(changed == instance and not state.has_power for _, changed, state in self.changes)

    def arrivals(self):
        """Yields the times of the requests without end: a Poisson process that is the same in every call."""
        gaps = random.Random(f"{self.seed} arrivals")
        starts = sorted(self.loads)
        for at, end in zip(starts, [*starts[1:], math.inf]):
            per_s = self.loads[at] * self.size * CAPACITY_PER_S
            while (at := at + gaps.expovariate(per_s)) < end:
                yield at


def most_fail(state, schedule):
    for at in schedule.every(60):
        for instance in schedule.most:
            schedule.during(at + schedule.random.uniform(0, 4), 40, [instance], state)


def blue_green(schedule):
    old, new = schedule.all[::2], schedule.all[1::2]
    for at in schedule.every(40):
        schedule.set(at, new, WORKING)
        schedule.set(at + 5, old, UNHEALTHY)
        schedule.set(at + 10, old, BROKEN)
        old, new = new, old


def second_switch(schedule):
    """The last instance is the new version. It takes over, is rolled back, and takes over again a minute later."""
    *old, new = schedule.all
    at = schedule.random.uniform(0, 2)
    schedule.during(at, 5, [new], BROKEN)
    schedule.during(at + 10, 5, old, BROKEN)
    schedule.during(at + 20, 60, [new], BROKEN)
    schedule.set(at + 85, old, BROKEN)
    schedule.counted = (at + 85, at + 115)


def errors_in_turn(schedule):
    delay = schedule.random.uniform(0, 2)
    for number, at in enumerate(range(0, math.ceil(schedule.seconds), 7)):
        schedule.during(at + delay, 4, [number % schedule.size], BROKEN)


def partial_failure(schedule):
    schedule.set(0, schedule.most, State(errors=0.8, health_errors=0.8))


def overload(schedule):
    schedule.reports_overload = True


def lost_instance(schedule):
    schedule.reports_overload = True
    schedule.during(5, 20, [0], STOPPED)
    schedule.counted = (35, schedule.seconds)


def flaky_check(schedule):
    schedule.set(0, schedule.all, State(health_errors=0.6))


def false_alarm(state, schedule):
    schedule.during(5, 20, schedule.most, state)
    schedule.counted = (5, 35)


def after_overload(schedule):
    schedule.reports_overload = True
    schedule.loads[30] = 0.2
    schedule.set(35, [0], BROKEN)
    schedule.counted = (35, 75)


def rolling(schedule):
    for start in schedule.every(max(60, 15 * schedule.size)):
        for instance in schedule.all:
            at = start + 15 * instance
            schedule.set(at, [instance], STOPPED)
            schedule.during(at + 2, 8, [instance], BROKEN)


def draining(schedule):
    """Deployments follow each other without a pause. An instance drains through /healthz, and its port stays open."""
    for number, at in enumerate(schedule.every(14)):
        instance = number % schedule.size
        schedule.set(at, [instance], UNHEALTHY)
        schedule.during(at + 5, 3, [instance], BROKEN)


def crash_loop(schedule):
    for at in schedule.every(12):
        schedule.during(at, 5, [0], STOPPED)


def reboot(schedule):
    for at in schedule.every(60):
        schedule.set(at + 5, [0], POWERED_OFF)
        schedule.during(at + 30, 5, [0], STOPPED)


def switchover(standby_status, schedule):
    standby = State(errors=1, role_status=standby_status)
    schedule.has_primary = True
    schedule.initial[1:] = [standby] * (schedule.size - 1)
    for number, at in enumerate(schedule.every(30)):
        schedule.set(at + 10, [number % schedule.size], standby)
        schedule.set(at + 10, [(number + 1) % schedule.size], WORKING)


def untagged_switchover(schedule):
    """The standbys fail their only check, so the service's own name must follow the primary."""
    schedule.initial[1:] = [BROKEN] * (schedule.size - 1)
    delay = schedule.random.uniform(0, 2)
    for number, at in enumerate(range(0, math.ceil(schedule.seconds), 8)):
        schedule.set(at + delay, [number % schedule.size], BROKEN)
        schedule.set(at + delay, [(number + 1) % schedule.size], WORKING)


CASES = {
    "bad-reload": Case("Bad reload on most", partial(most_fail, BROKEN), load=0.2, limit=6),
    "hang": Case("Most hang for 40 s of every 60", partial(most_fail, HUNG), load=0.2, limit=10),
    "blue-green": Case("Blue/green through `/healthz`", blue_green, load=0.2, limit=1),
    "second-switch": Case("A switch after an earlier rollback, 2 / 3 instances", second_switch, load=0.2, limit=8,
                          sizes=SMALL_SIZES),
    "draining": Case("Rolling deployments in a row that drain through 503, 2 / 3 instances", draining, load=0.2,
                     limit=1, sizes=SMALL_SIZES),
    "errors-in-turn": Case("Each answers 503 for 4 s in turn, every 7 s, 2 / 3 instances", errors_in_turn, load=0.2,
                           limit=22, sizes=SMALL_SIZES),
    "partial-failure": Case("Most fail 80 % of requests", partial_failure, load=0.2, limit=20),
    "load-95": Case("Load 95 %", overload, load=0.95, limit=13),
    "load-110": Case("Load 110 %", overload, load=1.1, limit=16),
    "load-150": Case("Load 150 %", overload, load=1.5, limit=47),
    "lost-instance": Case("Load 80 %, from 10 s after a lost instance returns", lost_instance, load=0.8, limit=1),
    "flaky-check": Case("Only `/healthz` fails, 60 % of the time on all", flaky_check, load=0.6, limit=13),
    "false-alarm": Case("Only `/healthz` fails, on most, for 20 s", partial(false_alarm, UNHEALTHY), load=0.8,
                        limit=None),
    "slow-check": Case("Only the probes of most take 12 s, for 20 s", partial(false_alarm, State(probe_s=12)),
                       load=0.6, limit=None),
    "after-overload": Case("One breaks 5 s after an overload", after_overload, load=1.1, limit=9),
    # These limits allow each event the time in rollcall-health(7), or 4 s for a tag, and 1 s for the DNS cache.
    "rolling": Case("Rolling deployment", rolling, load=0.4, limit=6),
    "rolling-pair": Case("Rolling deployment of two instances", rolling, load=0.4, limit=6, sizes=(2,)),
    "crash-loop": Case("One is in a crash loop", crash_loop, load=0.4, limit=10),
    "reboot": Case("One host reboots", reboot, load=0.4, limit=5),
    "switchover-503": Case("Switchover, standbys answer 503", partial(switchover, UNAVAILABLE), load=0.05, limit=17),
    "switchover-429": Case("Switchover, standbys answer 429", partial(switchover, TOO_MANY_REQUESTS), load=0.05,
                           limit=17),
    "untagged-switchover": Case("Roles switch every 8 s without a tag check, 2 / 3 instances", untagged_switchover,
                                load=0.05, limit=None, sizes=SMALL_SIZES),
}
