"""Model of max_staleness that differs between nodes and changes while they run (rule 11), in discrete time.

The node A owns an instance. At any time, the node B may take it over and then expire it as early as its slack allows.
A goes on acknowledging renewals until it sees that. A's configuration may change at any time. A may also be replaced by
a new process, while the old one runs on without etcd.

B's slack is what A's key announces when the takeover commits, because the watch delivers both in order. B's own value
can only add to it. The model leaves out the lease duration, which adds the same to the promise and to the deadline.
"""
from typing import NamedTuple, Optional

VALUES = (1, 2, 4)  # of max_staleness, in ticks
LONGEST = max(VALUES)


class State(NamedTuple):
    configured: int
    in_use: int
    announced: int
    inherited: int = 0  # the announcement of the previous process, which A still repeats
    view_age: int = 0  # ticks since A's replica was last known to be complete
    since_change: int = LONGEST  # ticks since A last wrote its key or changed its configuration
    has_read: bool = True  # A has confirmed its replica since then.
    old_process: int = 0  # ticks for which the previous process remains fresh
    slack: Optional[int] = None  # ticks left of B's slack; None before the takeover
    is_late: bool = False  # A renewal was acknowledged after the slack had run out.


class TimingModel:
    INVARIANT = "a lease outlasts the acknowledgements of a node with any max_staleness"
    SAFEGUARDS = {
        "announcement": "rule 11",
        "announce-first": "rule 11",
        "read-first": "rule 11",
        "inheritance": "rule 11",
    }

    def __init__(self, without=None):
        self.enabled = self.SAFEGUARDS.keys() - {without}
        self.initial = State(configured=VALUES[0], in_use=VALUES[0], announced=VALUES[0])

    def is_violation(self, state):
        return state.is_late

    def steps(self, state):
        yield "one tick passes", self.tick(state)
        if state.slack is None:
            slack = state.announced if "announcement" in self.enabled else min(VALUES)
            yield "B takes the instance over", state._replace(slack=slack)
            # Later, A would see the takeover and stop acknowledging, which ends the run.
            yield "A confirms its view", state._replace(view_age=0, has_read=True)
            for value in VALUES:
                yield f"a process with max_staleness {value} replaces A", self.replace(state, value)
        elif state.slack == 0 and (state.view_age < state.in_use or state.old_process > 0):
            yield "A acknowledges a renewal", state._replace(is_late=True)
        for value in VALUES:
            yield f"A is configured with {value}", state._replace(configured=value, since_change=0, has_read=False)
        yield from self.transitions(state)

    def transitions(self, state):
        announcement = max(state.configured, state.in_use, state.inherited)
        is_announced = state.announced == announcement
        if not is_announced:
            yield f"A announces {announcement}", state._replace(announced=announcement, since_change=0, has_read=False)
        if not is_announced and "announce-first" in self.enabled:
            return
        if not state.has_read and "read-first" in self.enabled:
            return
        yield f"A starts to use {state.configured}", state._replace(in_use=state.configured)
        if state.since_change >= state.inherited:
            yield "A stops repeating the previous announcement", state._replace(inherited=0)

    def replace(self, state, value):
        inherited = state.announced if "inheritance" in self.enabled else 0
        return State(configured=value, in_use=value, announced=max(value, inherited), inherited=inherited,
                     since_change=0, old_process=max(state.old_process, state.in_use - state.view_age))

    def tick(self, state):
        return state._replace(view_age=min(state.view_age + 1, LONGEST),
                              since_change=min(state.since_change + 1, LONGEST),
                              old_process=max(state.old_process - 1, 0),
                              slack=None if state.slack is None else max(state.slack - 1, 0))
