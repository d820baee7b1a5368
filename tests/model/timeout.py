"""Model of a REGISTER that times out (rule 10).

Node A has sent a create, which reaches etcd after any delay, and has told its client that the outcome is unknown. The
client may then repeat the REGISTER at either node, and finally deregisters the instance at either node. All other
writes commit immediately, and the replicas are up to date. A create that no longer compares its barrier is ordered only
before a DEREGISTER at node A.
"""
from typing import NamedTuple


class State(NamedTuple):
    exists: bool = False
    is_in_flight: bool = True      # the create can still commit
    is_in_doubt: bool = True       # node A does not know that it cannot
    compares_barrier: bool = True
    is_barred: bool = False        # the barrier has been written since the create was sent
    is_deregistered: bool = False  # a node has acknowledged the DEREGISTER


class TimeoutModel:
    INVARIANT = "a timed-out registration does not follow a DEREGISTER"
    SAFEGUARDS = {
        "timeout-write-wait": "rule 10",
        "timeout-read-wait": "rule 10",
        "resync-wait": "rule 10",
        "delete-barrier": "rule 10",
        "read-barrier": "rule 10",
    }

    def __init__(self, without=None):
        self.enabled = self.SAFEGUARDS.keys() - {without}
        self.initial = State()

    def is_violation(self, state):
        return state.is_deregistered and state.exists

    def steps(self, state):
        if state == self.initial:
            yield "the create was sent without its barrier", state._replace(compares_barrier=False)
        if state.is_in_flight and not (state.compares_barrier and state.is_barred):
            yield "the create commits", state._replace(exists=True, is_in_flight=False)
        if state.is_in_flight:
            yield "node A advances its fence", state._replace(is_in_flight=False)
        else:
            yield "the watch resolves the create", state._replace(is_in_doubt=False)
        if "resync-wait" not in self.enabled:
            yield "node A resynchronises and forgets the create", state._replace(is_in_doubt=False)
        if not state.is_deregistered:
            yield from self.requests(state)

    def requests(self, state):
        may_write = not state.is_in_doubt or "timeout-write-wait" not in self.enabled
        may_read = not state.is_in_doubt or "timeout-read-wait" not in self.enabled
        deregistered = state._replace(exists=False, is_deregistered=True)
        yield "node B registers", state._replace(exists=True)
        if state.exists and may_write:
            yield "node A deletes the instance and acknowledges", deregistered
        if not state.exists and may_read:
            yield "node A reads that there is no instance and acknowledges", deregistered
        if not state.compares_barrier:
            return
        if state.exists:
            is_barred = "delete-barrier" in self.enabled
            yield "node B deletes the instance and acknowledges", deregistered._replace(is_barred=is_barred)
        else:
            is_barred = "read-barrier" in self.enabled
            yield "node B finds no instance and acknowledges", deregistered._replace(is_barred=is_barred)
