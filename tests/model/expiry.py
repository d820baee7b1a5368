"""Model of lease renewal and expiry: two nodes, one etcd and one instance, in discrete time.

A client may renew at either node at any time. Nodes may crash and restart, and a delete may commit late or be lost.
No step is ever forced, so the search includes network partitions and stalled processes of any duration: both are runs
in which a node takes no step that involves etcd. A proxied renewal is a renewal at the owner. Writes other than the
delete commit immediately.

All times are relative to the present. The state space is therefore finite, and the result holds for runs of any length.
"""
from typing import NamedTuple, Optional

# Durations, in ticks.
LEASE = 4
SESSION = 3
FRESHNESS = 2

NODES = (0, 1)


class Node(NamedTuple):
    """The memory of a running process."""
    deadline: Optional[int]    # ticks until it expires the instance; None if it does not consider itself the owner
    view_age: int = 0          # ticks since its replica was last known to be complete, at most FRESHNESS
    is_outdated: bool = False  # the instance key has changed, and the watch has not delivered the change

    @property
    def is_fresh(self):
        return self.view_age < FRESHNESS


class Delete(NamedTuple):
    """A delete that has been sent and can still commit."""
    sender: int
    has_sender_crashed: bool = False


class State(NamedTuple):
    owner: Optional[int]  # the node named in the instance key; None once the key is deleted
    sessions: tuple       # per node: ticks until etcd may expire its session; None if it has expired
    nodes: tuple          # per node: a Node, or None while it is down
    promised: int         # ticks left of the last acknowledged lease
    delete: Optional[Delete] = None

    def with_node(self, i, node):
        return self._replace(nodes=replace_item(self.nodes, i, node))

    def with_session(self, i, ticks):
        return self._replace(sessions=replace_item(self.sessions, i, ticks))


def replace_item(items, i, item):
    return items[:i] + (item,) + items[i + 1:]


def count_down(ticks):
    return None if ticks is None else max(ticks - 1, 0)


class ExpiryModel:
    INVARIANT = "an acknowledged lease does not expire early"
    SAFEGUARDS = {
        "restart": "rule 2",
        "freshness": "rule 3",
        "slack": "rule 4",
        "swap": "rule 5",
        "fence": "rule 5",
        "undecided": "rule 6",
    }

    def __init__(self, without=None):
        self.enabled = self.SAFEGUARDS.keys() - {without}
        self.slack = FRESHNESS if "slack" in self.enabled else 0
        self.full_lease = LEASE + self.slack
        self.initial = State(owner=0, sessions=(SESSION, SESSION), nodes=(Node(self.full_lease), Node(None)),
                             promised=LEASE)

    def is_violation(self, state):
        return state.owner is None and state.promised > 0

    def steps(self, state):
        if state.owner is None:
            return
        yield "one tick passes", self.tick(state)
        yield from self.etcd_steps(state)
        for i in NODES:
            if state.nodes[i] is None:
                yield f"node {i} restarts", self.restart(state, i)
            else:
                yield f"node {i} crashes", self.crash(state, i)
                yield from self.node_steps(state, i)
                yield from self.renewals(state, i)

    def etcd_steps(self, state):
        if state.delete:
            yield "the delete commits", state._replace(owner=None)
            yield "the delete is lost", state._replace(delete=None)
        for i in NODES:
            if state.sessions[i] == 0:
                yield f"the session of node {i} expires", self.change_node_key(state, i, None)

    def node_steps(self, state, i):
        node = state.nodes[i]
        yield f"node {i} confirms its view", state.with_node(i, self.confirm_view(node, state.owner == i))
        if state.sessions[i] is None:
            yield f"node {i} opens a new session", self.change_node_key(state, i, SESSION)
        else:
            yield f"node {i} renews its session", state.with_session(i, SESSION)
        if not node.is_fresh or not self.can_write(state, i):
            return
        if node.deadline == 0 and not state.delete:
            yield f"node {i} sends a delete", state._replace(delete=Delete(i))
        if node.deadline is None and state.sessions[state.owner] is None:
            yield f"node {i} adopts the instance", self.write_instance(state, i)

    def renewals(self, state, i):
        node = state.nodes[i]
        if "freshness" in self.enabled and not node.is_fresh:
            return
        acknowledged = state._replace(promised=LEASE)
        must_defeat_delete = "undecided" in self.enabled and state.delete == Delete(i)
        if node.deadline is not None and not must_defeat_delete:
            renewed = node._replace(deadline=self.full_lease)
            yield f"node {i} acknowledges a renewal from memory", acknowledged.with_node(i, renewed)
        elif self.can_write(state, i):
            yield f"node {i} writes itself as owner and acknowledges a renewal", self.write_instance(acknowledged, i)
            if state.owner != i:
                yield f"node {i} rewrites the instance and acknowledges a renewal", self.rewrite(acknowledged)

    def can_write(self, state, i):
        """Returns whether a write by node i passes both comparisons of rule 5."""
        if "swap" in self.enabled and state.nodes[i].is_outdated:
            return False
        return "fence" not in self.enabled or state.sessions[i] is not None

    def write_instance(self, state, i):
        """Makes node i the owner. The new revision invalidates a pending delete and the other node's replica."""
        nodes = tuple(node and node._replace(is_outdated=True) for node in state.nodes)
        state = state._replace(owner=i, nodes=nodes, delete=None if "swap" in self.enabled else state.delete)
        return state.with_node(i, Node(self.full_lease, nodes[i].view_age))

    def rewrite(self, state):
        """Gives the instance key a new revision and keeps its owner."""
        node = state.nodes[state.owner]
        state = state._replace(delete=None if "swap" in self.enabled else state.delete)
        return state.with_node(state.owner, node and node._replace(is_outdated=True))

    def change_node_key(self, state, i, session):
        """Writes or removes the key of node i, which invalidates a pending delete from that node."""
        if "fence" in self.enabled and state.delete and state.delete.sender == i:
            state = state._replace(delete=None)
        return state.with_session(i, session)

    def confirm_view(self, node, is_owner):
        if not is_owner or node.deadline is None:
            return Node(None)
        if node.is_outdated and "restart" in self.enabled:
            return Node(self.full_lease)
        if node.is_fresh:
            return Node(node.deadline)
        return Node(max(node.deadline, LEASE // 2 + self.slack))

    def crash(self, state, i):
        if state.delete == Delete(i):
            state = state._replace(delete=Delete(i, has_sender_crashed=True))
        return state.with_node(i, None)

    def restart(self, state, i):
        node = Node(self.full_lease if state.owner == i else None)
        return self.change_node_key(state, i, SESSION).with_node(i, node)

    def tick(self, state):
        nodes = tuple(node and Node(count_down(node.deadline), min(node.view_age + 1, FRESHNESS), node.is_outdated)
                      for node in state.nodes)
        return state._replace(nodes=nodes, sessions=tuple(map(count_down, state.sessions)),
                              promised=count_down(state.promised))
