"""Model of a host-bound instance ("Host-bound instances" in the lease protocol).

Node A hosts a healthy instance, and node B observes it. Time passes in ticks. Node A can restart, die with its host,
return at another address or lose its connection to etcd, and etcd can fail for both nodes. A node that can reach etcd
needs up to REJOIN ticks to open a session. Node B's watch is instantaneous; the simulation covers delays.
"""
from typing import NamedTuple

REJOIN = 2
GRACE = 3


class State(NamedTuple):
    node: str = "running"     # or "starting", "cut off" (from etcd only) or "dead"
    has_etcd: bool = True
    has_session: bool = True
    rejoining: int = 0        # ticks for which node A could have opened a session
    silent: int = 0           # node B's grace timer
    dead: int = 0             # consecutive ticks with etcd for which the dead node has had no session
    was_dead: bool = False    # the host has died since the node last had a session
    has_address: bool = True  # the host has the instance's address
    owner: str = "A"
    is_served: bool = True


class BindingModel:
    INVARIANT = "a host-bound instance is served while its host lives, and leaves DNS after the grace period"
    SAFEGUARDS = dict.fromkeys(("no-adoption", "grace", "ping", "outage", "return", "address"), "host-bound instances")

    def __init__(self, without=None):
        self.enabled = self.SAFEGUARDS.keys() - {without}
        self.initial = State()

    def is_violation(self, state):
        if not state.has_address and state.node == "running" and state.has_session:
            return state.is_served
        return state.dead > GRACE if state.is_served else not state.was_dead

    def steps(self, state):
        yield from self.faults(state)
        can_join = state.has_etcd and not state.has_session and state.node in ("running", "starting")
        if can_join:
            yield "node A joins", self.join(state)
        if not can_join or state.rejoining < REJOIN:
            yield "a tick passes", self.tick(state._replace(rejoining=state.rejoining + 1 if can_join else 0))
        if state.has_etcd and not state.has_session and "no-adoption" not in self.enabled:
            yield "node B adopts the instance and probes its own host", state._replace(owner="B")

    def join(self, state):
        is_served = state.is_served or "return" in self.enabled
        if not state.has_address and "address" in self.enabled:
            is_served = False
        return State(owner=state.owner, has_address=state.has_address, was_dead=not state.has_address,
                     is_served=is_served)

    def faults(self, state):
        if state.node == "dead" and not state.has_session:
            yield "the host is rebuilt at another address", state._replace(has_address=False)
        yield "etcd fails or recovers", state._replace(has_etcd=not state.has_etcd)
        yield "the host dies", state._replace(node="dead", was_dead=True)
        if state.node == "running" and state.has_session:
            yield "node A restarts", state._replace(node="starting", has_session=False)
            yield "node A loses etcd", state._replace(node="cut off")
        if state.node in ("cut off", "dead"):
            yield "the fault ends", state._replace(node="starting" if state.node == "dead" else "running", dead=0)
        if state.has_etcd and state.node != "running":
            yield "the session expires", state._replace(has_session=False)

    def tick(self, state):
        is_reached = state.node in ("running", "cut off") and "ping" in self.enabled
        restarts = state.has_session or is_reached or (not state.has_etcd and "outage" in self.enabled)
        silent = 0 if restarts else min(state.silent + 1, GRACE)
        is_down = state.has_etcd and state.owner == "A" and silent >= (GRACE if "grace" in self.enabled else 1)
        is_dead = state.node == "dead" and state.has_etcd and not state.has_session
        return state._replace(silent=silent, dead=min(state.dead + 1, GRACE + 1) if is_dead else 0,
                              is_served=state.is_served and not is_down)
