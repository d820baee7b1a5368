"""Checks that the history of operations on one instance is linearizable.

    history = [Op(0.1, 0.2, PUT, 7), Op(0.15, math.inf, DELETE), Op(0.3, 0.4, READ, 7)]
    violation = verify(history)  # None if linearizable

Each operation must appear to take effect atomically between its request and its reply (Herlihy and Wing). One without a
reply may take effect at any later time, or never. Linearizability is compositional, so instances are checked
separately. The algorithm is that of Wing and Gong, with Lowe's memoisation.

Three optimisations shorten the search without losing solutions: a valid operation that does not change the state is
applied immediately, indistinguishable unacknowledged writes are tried in one order only, and acknowledged operations
are tried first."""

import math

PUT, DELETE, READ, PRESENT = "put", "delete", "read", "present"

CONFIGURATIONS_MAX = 500_000  # Bounds the search to a few seconds. A history that exceeds it fails the check.
SHOWN_MAX = 12


class Op:
    """One client operation. `end` is math.inf if there was no reply. `value` depends on `kind`:

        PUT      the version written
        READ     the version read, or None if the instance did not exist
        DELETE   whether the instance existed, or None if unknown
        PRESENT  unused; an acknowledged renewal proves that the instance existed

    `note` appears in error messages."""
    __slots__ = ("begin", "end", "kind", "value", "note")

    def __init__(self, begin, end, kind, value=None, note=""):
        self.begin, self.end, self.kind, self.value, self.note = begin, end, kind, value, note

    def __repr__(self):
        end = "no reply" if self.end == math.inf else f"{self.end:.3f}"
        value = "" if self.value is None and self.kind != READ else self.value
        return f"{self.begin:.3f} to {end}: {self.kind} {value} {self.note}".rstrip()


WRONG = object()


def step(state, op):
    """Returns the state after `op`, or WRONG if its reply is impossible in `state`."""
    if op.kind == PUT:
        return op.value
    if op.kind == READ:
        return state if state == op.value else WRONG
    if op.kind == PRESENT:
        return state if state is not None else WRONG
    return None if op.value is None or op.value == (state is not None) else WRONG


UNSEEN = "unread version"


def prepare(history):
    """Drops reads without a reply, gives all versions that were never read the same value, and sorts by start time."""
    seen = {op.value for op in history if op.kind == READ}
    kept = []
    for op in history:
        if op.end == math.inf and op.kind in (READ, PRESENT):
            continue
        if op.kind == PUT and op.value not in seen:
            op = Op(op.begin, op.end, PUT, UNSEEN, f"{op.value} {op.note}")
        kept.append(op)
    return sorted(kept, key=lambda op: op.begin)


def candidates(ops, by_end, done):
    """Returns the indices of the operations that began before any remaining operation ended, acknowledged ones
    first."""
    horizon = next((ops[i].end for i in by_end if not done >> i & 1), math.inf)
    answered, open_ends, kinds = [], [], set()
    first = (~done & (done + 1)).bit_length() - 1  # index of the lowest clear bit
    for i in range(first, len(ops)):
        op = ops[i]
        if op.begin > horizon:
            break
        if done >> i & 1:
            continue
        if op.end != math.inf:
            answered.append(i)
        elif (op.kind, op.value) not in kinds:
            kinds.add((op.kind, op.value))
            open_ends.append(i)
    answered.sort(key=lambda i: ops[i].end)
    return answered + open_ends


def moves(ops, by_end, done, state):
    """Returns the valid next steps as (index, new state). A step that does not change the state is returned alone."""
    out = []
    for i in candidates(ops, by_end, done):
        after = step(state, ops[i])
        if after is WRONG:
            continue
        if after == state and ops[i].kind != PUT and ops[i].end != math.inf:
            return [(i, state)]
        out.append((i, after))
    return out


def verify(history, initial=None):
    """Returns None if the history is linearizable, otherwise an error message."""
    ops = prepare(history)
    by_end = sorted((i for i, op in enumerate(ops) if op.end != math.inf), key=lambda i: ops[i].end)
    wanted = sum(1 << i for i in by_end)
    seen, stack, best = {(0, initial)}, [(0, initial)], (0, initial)
    while stack:
        done, state = stack.pop()
        if done & wanted == wanted:
            return None
        if (done & wanted).bit_count() > (best[0] & wanted).bit_count():
            best = done, state
        for i, after in reversed(moves(ops, by_end, done, state)):
            following = (done | 1 << i, after)
            if following not in seen:
                seen.add(following)
                stack.append(following)
        if len(seen) > CONFIGURATIONS_MAX:
            return f"no linearization found within {CONFIGURATIONS_MAX} attempts; {explain(ops, by_end, best)}"
    return explain(ops, by_end, best)


def explain(ops, by_end, best):
    """Describes the first operation that the longest valid ordering cannot include, and the operations near it."""
    done, state = best
    stuck = ops[next(i for i in by_end if not done >> i & 1)]
    around = [op for op in ops if op.begin <= stuck.end and op.end >= stuck.begin - 1]
    shown = "".join(f"\n    {op}" for op in around[-SHOWN_MAX:])
    return f"cannot linearize [{stuck}], where the state was {state}. Nearby operations:{shown}"
