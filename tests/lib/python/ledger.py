"""The test's own book of what it wrote and what was acknowledged: after a crash it alone says what must be there.

Ops of one instance are sent in order, on one connection, and take effect in that order. So of those that were sent and
not answered, any first few may have happened, and none of the rest; on a disk that fails (`may_refuse`) any of them, in
order, because the server may have refused some without being able to say so. One that was answered with -UNAVAILABLE
has not happened in the running server; in the file it may stand until the next commit has taken its place
(docs/design/store.md), so only a crash before that commit may bring it back.

A state is None (not registered) or (version, is_draining); the version stands for the whole description.
"""

from collections import deque

PUT, DELETE, DRAIN = "put", "delete", "drain"


def apply(state, op):
    """`op`: (PUT, version), (DELETE,) or (DRAIN, on)."""
    if op[0] == DELETE:
        return None
    if op[0] == PUT:
        return (op[1], state[1] if state is not None else False)
    return (state[0], op[1]) if state is not None else None


class Sent:
    __slots__ = ("op", "stamp", "refused_at")

    def __init__(self, op, stamp):
        self.op, self.stamp, self.refused_at = op, stamp, None


class Entry:
    __slots__ = ("acked", "open", "predicted")

    def __init__(self, state=None):
        self.acked = self.predicted = state
        self.open = deque()  # Sent, in order; those refused and those not answered


class Ledger:
    def __init__(self, may_refuse=False):
        self.may_refuse = may_refuse
        self.entries = {}
        self.stamp = 0
        self.last_commit = 0  # stamp of the youngest op that was acknowledged and changed something
        self.highest = 0      # revision seen so far, of all lives of the server
        self.floor = 0        # the same, before this life
        self.revisions = set()  # of this life
        self.violations = []
        self.counts = {"acknowledged": 0, "refused": 0, "not answered": 0, "not answered, but done": 0,
                       "refused, but done": 0}

    def entry(self, key):
        found = self.entries.get(key)
        if found is None:
            found = self.entries[key] = Entry()
        return found

    def violated(self, text):
        self.violations.append(text)

    # ── while it runs ──

    def sent(self, key, op):
        e = self.entry(key)
        self.stamp += 1
        e.open.append(Sent(op, self.stamp))
        e.predicted = apply(e.predicted, op)

    def _oldest(self, key):
        e = self.entries[key]
        return e, next(s for s in e.open if s.refused_at is None)

    def acknowledged(self, key, found_one=True):
        """The oldest unanswered op of `key` is done. `found_one` False: the server said that there was no such
        instance."""
        e, s = self._oldest(key)
        if s.op[0] != PUT and found_one != (e.acked is not None):
            self.violated(f"{key}: {s.op} was answered as if the instance was {'' if found_one else 'not '}there")
        state = apply(e.acked, s.op)
        if state == e.acked:
            e.open.remove(s)  # nothing was written: what was refused before it stays in doubt
        else:
            self.last_commit = max(self.last_commit, s.stamp)
            e.acked = state
            while e.open.popleft() is not s:
                pass  # refused before this one was written: no longer in doubt
        self.counts["acknowledged"] += 1

    def refused(self, key):
        e, s = self._oldest(key)
        s.refused_at = self.stamp
        self.counts["refused"] += 1
        e.predicted = e.acked
        for later in e.open:
            if later.refused_at is None:
                e.predicted = apply(e.predicted, later.op)

    def revision(self, number):
        """Handed out for a change."""
        if number <= self.floor:
            self.violated(f"revision {number} after the restart, though {self.floor} was seen before it")
        if number in self.revisions:
            self.violated(f"revision {number} was handed out twice")
        self.revisions.add(number)
        self.highest = max(self.highest, number)

    def revision_seen(self, number):
        """Of the whole registry, as INFO has it."""
        if number < self.floor:
            self.violated(f"the registry is at revision {number}, though {self.floor} was seen before the restart")
        self.highest = max(self.highest, number)

    # ── after a crash ──

    def allowed(self, e):
        states, reached = {e.acked}, {e.acked}
        for s in e.open:
            if s.refused_at is not None and s.refused_at < self.last_commit:
                continue
            done = {apply(state, s.op) for state in reached}
            reached = done | reached if self.may_refuse or s.refused_at is not None else done
            states |= reached
        return states

    def verify(self, found):
        """`found`: {key: state} of the whole registry, or a text in place of a state that no description has. What was
        found is what counts from now on."""
        for key in found.keys() - self.entries.keys():
            self.violated(f"{key}: {found[key]} is there and was never sent")
            self.entry(key)
        for key, e in self.entries.items():
            state = found.get(key)
            if state not in self.allowed(e):
                self.violated(f"{key}: acknowledged was {e.acked}, then "
                              f"{[(s.op, s.refused_at is not None) for s in e.open]} without answer or refused (True); "
                              f"found {state}")
            self._count(e, state)
            e.acked = e.predicted = state
            e.open.clear()
        self.floor = self.highest
        self.revisions.clear()

    def _count(self, e, state):
        refused = sum(s.refused_at is not None for s in e.open)
        self.counts["not answered"] += len(e.open) - refused
        if state != e.acked and e.open:
            self.counts["not answered, but done" if refused < len(e.open) else "refused, but done"] += 1
