"""Has a history of one instance an order in which every answer is right?

    history = [Op(0.1, 0.2, PUT, 7), Op(0.15, math.inf, DELETE), Op(0.3, 0.4, READ, 7)]
    complaint = judge(history)  # None: it has

Linearizability, after Herlihy and Wing: each op takes effect at one moment between its request and its answer; one that
was never answered takes effect at some moment after its request, or not at all. The search is Wing and Gong's, with the
memory of what was tried that Lowe added. It holds for a registry if it holds for each instance, so each is judged
alone.

The search is short because of three things that lose nothing: an op that changes nothing and would be right now is
taken at once; writes without an answer that nobody can tell apart are tried in one order only; and whoever has an
answer goes first."""

import math

PUT, DELETE, READ, PRESENT = "put", "delete", "read", "present"

CONFIGURATIONS_MAX = 500_000  # some seconds; a history that needs more counts as wrong, so that none is passed over
SHOWN_MAX = 12


class Op:
    """`value`: PUT: the version that is written. READ: the one that was seen, None: there was no instance. DELETE:
    whether there was one, None where nobody knows. PRESENT: a renewal was acknowledged, so there was one. `end` is
    math.inf if there was no answer."""
    __slots__ = ("begin", "end", "kind", "value", "note")

    def __init__(self, begin, end, kind, value=None, note=""):
        self.begin, self.end, self.kind, self.value, self.note = begin, end, kind, value, note

    def __repr__(self):
        end = "no answer" if self.end == math.inf else f"{self.end:.3f}"
        value = "" if self.value is None and self.kind != READ else self.value
        return f"{self.begin:.3f} to {end}: {self.kind} {value} {self.note}".rstrip()


WRONG = object()


def step(state, op):
    """The state after `op`, or WRONG if its answer could not have been given."""
    if op.kind == PUT:
        return op.value
    if op.kind == READ:
        return state if state == op.value else WRONG
    if op.kind == PRESENT:
        return state if state is not None else WRONG
    return None if op.value is None or op.value == (state is not None) else WRONG


UNSEEN = "a version that nobody saw"


def prepare(history):
    """Without questions that were never answered, in the order of their begins; what nobody can tell apart has one
    value."""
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
    """Indices of the ops that may be next: begun before any op that is not done has ended. Those with an answer
    first."""
    horizon = next((ops[i].end for i in by_end if not done >> i & 1), math.inf)
    answered, open_ends, kinds = [], [], set()
    first = (~done & (done + 1)).bit_length() - 1  # the lowest one that is not done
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
    """What may be next, with the state after it; a single one if it costs nothing to take it now."""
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
    """None, or a text that says which answer no order explains."""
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
            return f"no order was found within {CONFIGURATIONS_MAX} attempts; {explain(ops, by_end, best)}"
    return explain(ops, by_end, best)


def explain(ops, by_end, best):
    """The first answer that is left over by the order that got furthest, and what was going on around it."""
    done, state = best
    stuck = ops[next(i for i in by_end if not done >> i & 1)]
    around = [op for op in ops if op.begin <= stuck.end and op.end >= stuck.begin - 1]
    shown = "".join(f"\n    {op}" for op in around[-SHOWN_MAX:])
    return f"no order explains [{stuck}], where the state was {state}. Around it:{shown}"
