"""Model of concurrent creation (rule 10).

Node A handles one REGISTER for an instance that does not exist. Meanwhile, node B registers and deregisters the same
instance. The transactions of node A reach etcd after any delay and in any order, and its watch may lag by any amount.
The search is bounded by the length of etcd's log and by the number of attempts that node A makes.
"""
from typing import NamedTuple, Optional

MAX_EVENTS = 7
MAX_ATTEMPTS = 3

ABSENT = 0  # the revision that etcd reports for a key that does not exist


class Write(NamedTuple):
    """A transaction of node A."""
    attempt: int
    expected_revision: int


class Event(NamedTuple):
    """An entry in etcd's log. A write whose comparison fails has one too, because it still updates the key `last`."""
    revision: int                  # of the instance key after this event
    write: Optional[Write] = None  # None for a change by node B


class State(NamedTuple):
    log: tuple = ()
    n_received: int = 0                 # events that the watch has delivered to node A
    n_attempts: int = 0
    in_flight: frozenset = frozenset()  # writes that have not reached etcd
    pending: Optional[Write] = None     # the write on which the request is waiting
    abandoned: frozenset = frozenset()  # creates that lost a conflict and whose outcome node A does not know
    is_acknowledged: bool = False
    is_deregistered: bool = False       # the last request was a DEREGISTER that followed the acknowledgement

    @property
    def revision(self):
        return self.log[-1].revision if self.log else ABSENT

    @property
    def known_revision(self):
        return self.log[self.n_received - 1].revision if self.n_received else ABSENT

    @property
    def next_revision(self):
        return len(self.log) + 1

    def with_event(self, revision, write=None):
        return self._replace(log=self.log + (Event(revision, write),))


class CreationModel:
    INVARIANT = "a deregistered instance does not reappear"
    SAFEGUARDS = {
        "write-wait": "rule 10",
        "read-wait": "rule 10",
    }

    def __init__(self, without=None):
        self.enabled = self.SAFEGUARDS.keys() - {without}
        self.initial = State()

    def is_violation(self, state):
        return state.is_deregistered and state.revision != ABSENT

    def steps(self, state):
        if len(state.log) < MAX_EVENTS:
            yield from self.commits(state)
        if state.n_received < len(state.log):
            yield self.receive_event(state)
        if not state.pending and not state.is_acknowledged:
            yield from self.handle_request(state)

    def commits(self, state):
        if state.revision == ABSENT:
            yield "node B registers", state.with_event(state.next_revision)._replace(is_deregistered=False)
        else:
            yield "node B deregisters", state.with_event(ABSENT)._replace(is_deregistered=state.is_acknowledged)
        for write in sorted(state.in_flight):
            arrived = state._replace(in_flight=state.in_flight - {write})
            if write.expected_revision == state.revision:
                yield f"write {write.attempt} commits", arrived.with_event(state.next_revision, write)
            else:
                yield f"write {write.attempt} fails its comparison", arrived.with_event(state.revision, write)

    def receive_event(self, state):
        event, pending = state.log[state.n_received], state.pending
        has_key_changed = event.revision != state.known_revision
        state = state._replace(n_received=state.n_received + 1, abandoned=state.abandoned - {event.write})
        if not pending or not has_key_changed:
            return "node A receives an event", state
        state = state._replace(pending=None)
        if event.write == pending:
            return f"node A sees write {pending.attempt} and acknowledges", state._replace(is_acknowledged=True)
        if pending.expected_revision == ABSENT:
            state = state._replace(abandoned=state.abandoned | {pending})
        return f"node A sees a conflict and abandons write {pending.attempt}", state

    def handle_request(self, state):
        """An existing instance may differ from the request (a write) or equal it (a renewal); both are explored."""
        may_write = not state.abandoned or "write-wait" not in self.enabled
        may_read = not state.abandoned or "read-wait" not in self.enabled
        if may_write and state.n_attempts < MAX_ATTEMPTS:
            write = Write(state.n_attempts + 1, state.known_revision)
            sent = state._replace(n_attempts=write.attempt, pending=write, in_flight=state.in_flight | {write})
            yield f"node A sends write {write.attempt}", sent
        if may_read and state.n_received == len(state.log) and state.revision != ABSENT:
            yield "node A reads an identical instance and acknowledges", state._replace(is_acknowledged=True)
