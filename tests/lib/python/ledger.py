"""Records the writes that a test sent and their replies, to determine which states are valid after a crash.

The operations on an instance use one connection and take effect in order, so any prefix of the unacknowledged ones may
have been applied. With disk faults (`may_refuse`), any subsequence is possible, because the server may have rejected
some and crashed before replying. An operation rejected with -UNAVAILABLE has no effect in the running server, but may
remain in the file until the next commit (docs/design/store.md). It may reappear only after a crash before that commit.

A state is None (not registered) or (version, is_draining). The version determines the whole instance spec.

The crash tests compare this record with LIST, instead of trusting the server's account of what it stored. The ledger
cannot see what LIST omits, so they also run `PRAGMA integrity_check` on a copy of the file."""

from collections import deque

PUT, DELETE, DRAIN = "put", "delete", "drain"


def apply(state, op):
    """Returns the state after `op`, which is (PUT, version), (DELETE,) or (DRAIN, on)."""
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
        self.open = deque()  # rejected and unacknowledged operations (Sent), oldest first


class Ledger:
    def __init__(self, may_refuse=False):
        self.may_refuse = may_refuse
        self.entries = {}
        self.stamp = 0
        self.last_commit = 0  # stamp of the latest acknowledged operation that changed a state
        self.highest = 0      # highest revision seen, across restarts
        self.floor = 0        # highest revision seen before the last restart
        self.revisions = set()  # revisions assigned since the last restart
        self.violations = []
        self.counts = {"acknowledged": 0, "refused": 0, "unacknowledged": 0, "unacknowledged but applied": 0,
                       "refused but applied": 0}

    def entry(self, key):
        found = self.entries.get(key)
        if found is None:
            found = self.entries[key] = Entry()
        return found

    def violated(self, text):
        self.violations.append(text)

    # ── while the server runs ──

    def sent(self, key, op):
        e = self.entry(key)
        self.stamp += 1
        e.open.append(Sent(op, self.stamp))
        e.predicted = apply(e.predicted, op)

    def _oldest(self, key):
        e = self.entries[key]
        return e, next(s for s in e.open if s.refused_at is None)

    def acknowledged(self, key, found_one=True):
        """Marks the oldest pending operation on `key` as applied. `found_one` is false if the server replied that the
        instance does not exist."""
        e, s = self._oldest(key)
        if s.op[0] != PUT and found_one != (e.acked is not None):
            self.violated(f"{key}: the reply to {s.op} incorrectly implies that the instance was "
                          f"{'' if found_one else 'not '}registered")
        state = apply(e.acked, s.op)
        if state == e.acked:
            e.open.remove(s)  # Nothing was committed, so earlier rejected operations may still be in the file.
        else:
            self.last_commit = max(self.last_commit, s.stamp)
            e.acked = state
            while e.open.popleft() is not s:
                pass  # This commit overwrote the earlier rejected operations.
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
        """Records the revision of a change. It must be unique and exceed all revisions from before the restart."""
        if number <= self.floor:
            self.violated(f"revision {number} after the restart, though {self.floor} was seen before it")
        if number in self.revisions:
            self.violated(f"revision {number} was assigned twice")
        self.revisions.add(number)
        self.highest = max(self.highest, number)

    def revision_seen(self, number):
        """Records the registry revision reported by INFO, which must not decrease across a restart."""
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
        """Checks the registry contents after a restart and adopts them as the new baseline. `found` is {key: state},
        with an error string as the state of a corrupt instance."""
        for key in found.keys() - self.entries.keys():
            self.violated(f"{key}: {found[key]} exists but was never written")
            self.entry(key)
        for key, e in self.entries.items():
            state = found.get(key)
            if state not in self.allowed(e):
                self.violated(f"{key}: last acknowledged state {e.acked}, followed by the unacknowledged (operation, "
                              f"was refused) pairs {[(s.op, s.refused_at is not None) for s in e.open]}; found {state}")
            self._count(e, state)
            e.acked = e.predicted = state
            e.open.clear()
        self.floor = self.highest
        self.revisions.clear()

    def _count(self, e, state):
        refused = sum(s.refused_at is not None for s in e.open)
        self.counts["unacknowledged"] += len(e.open) - refused
        if state != e.acked and e.open:
            self.counts["unacknowledged but applied" if refused < len(e.open) else "refused but applied"] += 1
