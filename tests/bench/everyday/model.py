"""Backends with a capacity, and the simulated requests that they receive. Times are seconds, and are passed in."""

import math
import random
from collections import deque, namedtuple

CAPACITY_PER_S = 100
TOKEN_S = 1 / CAPACITY_PER_S
BURST = 20
SHED_SHARE, SHED_MEMORY_S = 0.05, 1
OK, TOO_MANY_REQUESTS, UNAVAILABLE = 200, 429, 503
HEALTH_PATH, ROLE_PATH = "/healthz", "/primary"
STRICT_ROLE_PATH = "/primary?standbycode=503"

# `errors` and `health_errors` are the shares of requests and of health probes that fail.
# A probe waits for `probe_s`, or until the state changes.
State = namedtuple("State", "errors health_errors role_status is_listening has_power probe_s",
                   defaults=(0, 0, OK, True, True, 0))
WORKING = State()
BROKEN = State(errors=1, health_errors=1)
UNHEALTHY = State(health_errors=1)
HUNG = State(errors=1, probe_s=math.inf)
STOPPED = BROKEN._replace(is_listening=False)
POWERED_OFF = STOPPED._replace(has_power=False)


class Backend:
    def __init__(self, state):
        self.state = state
        self.full_at = 0.0   # when the token bucket is full again
        self.shed = deque()  # the times of the requests that found no token

    def admit(self, now):
        """Takes a token from the bucket, and returns whether there was one."""
        if self.full_at < now:
            self.full_at = now
        elif self.full_at - now > (BURST - 1) * TOKEN_S:
            self.shed.append(now)
            return False
        self.full_at += TOKEN_S
        return True

    def is_overloaded(self, now):
        while self.shed and self.shed[0] < now - SHED_MEMORY_S:
            self.shed.popleft()
        return len(self.shed) > SHED_SHARE * CAPACITY_PER_S * SHED_MEMORY_S


class Service:
    """One system's copy of the backends of a schedule. Call advance() before a change to `cached` or to a state."""

    def __init__(self, schedule):
        self.schedule = schedule
        self.backends = [Backend(state) for state in schedule.initial]
        self.cached = []  # the backends in the clients' DNS cache
        self.sent = self.failed = 0
        self.random = random.Random(f"{schedule.seed} outcomes")
        self.arrivals = schedule.arrivals()
        self.started = self.next_arrival = math.inf

    def start(self, now):
        self.started = now
        self.next_arrival = next(self.arrivals)

    def advance(self, now):
        """Simulates the requests that have arrived since the last call."""
        first, last = self.schedule.counted
        while self.started + self.next_arrival <= now:
            succeeds = self.request(self.started + self.next_arrival)
            if first <= self.next_arrival < last:
                self.sent += 1
                self.failed += not succeeds
            self.next_arrival = next(self.arrivals)

    def request(self, now):
        if not self.cached:
            return False
        backend = self.cached[int(self.random.random() * len(self.cached))]  # choice() is several times slower.
        return backend.admit(now) and self.random.random() >= backend.state.errors

    def probe(self, backend, path, now):
        """Returns the HTTP status for a probe."""
        self.advance(now)
        if not backend.admit(now):
            return UNAVAILABLE
        if path == ROLE_PATH:
            return backend.state.role_status
        if path == STRICT_ROLE_PATH:
            passes = backend.state.role_status == OK
        else:
            is_overloaded = self.schedule.reports_overload and backend.is_overloaded(now)
            passes = not is_overloaded and self.random.random() >= backend.state.health_errors
        return OK if passes else UNAVAILABLE
