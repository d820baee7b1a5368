"""What can only be judged when all is over: the book of cluster_clients.py against CLUSTER's promises.

    complaints = judge(book, troubles, timing)

`troubles`: (begin, end) of everything that was done to the cluster."""

import math
from collections import namedtuple

import linearizable
from cluster_clients import SHORT_LEASE_S

Timing = namedtuple("Timing", "session_s freshness_s")
ADOPTION_S = 2.0  # from the end of a session until others have taken its instances over
MARGIN_S = 1.0    # for a busy machine, and the time between two looks


def verify(history, faults, timing):
    return history.violations + histories(history) + revisions(history) + ends(history, faults, timing)


# ── writes and consistent reads ──

def histories(history):
    violations = []
    for key, ops in sorted(history.ops.items()):
        for op in ops:
            shown = history.shown.get((*key, op.value), math.inf) if op.kind == linearizable.PUT else math.inf
            if shown < op.begin:
                violations.append(f"{key}: {op} was seen at {shown:.3f} already")
            op.end = min(op.end, shown)  # whoever could see it knows that it had happened
        violation = linearizable.verify(ops)
        if violation is not None:
            violations.append(f"{key}: {violation}")
    return violations


def revisions(history):
    """Who registers after somebody else had his answer gets a higher revision, whatever the node."""
    violations, highest = [], -1
    ended = iter(sorted((end, revision >> history.revision_bits) for _, end, revision in history.revisions))
    at, revision = next(ended, (math.inf, 0))
    for begin, _, mine in sorted(history.revisions):
        while at < begin:
            highest = max(highest, revision)
            at, revision = next(ended, (math.inf, 0))
        if mine >> history.revision_bits <= highest:
            violations.append(f"a registration begun at {begin:.3f} has revision {mine}, no more than one that was "
                              "answered before")
    return violations


# ── leases that nobody renews ──

def latest_end(renewed, faults, timing):
    """When an instance is gone at the latest that was renewed then for the last time. Trouble has an aftermath: a
    member of etcd that was cut off makes the others elect a leader when it is back, and time without one does not
    count."""
    keeps = SHORT_LEASE_S * 1.001 + timing.freshness_s
    limit, left = renewed + keeps + MARGIN_S, sorted(faults)
    while left and left[0][0] < limit:
        begin, end = left.pop(0)
        if end > renewed:
            # a death costs a session and its adoption; a change of etcd's leader may renew the session once in full
            limit += end - max(begin, renewed) + 2 * timing.session_s + ADOPTION_S + keeps
    return limit


def ends(history, faults, timing):
    violations, faults = [], [*faults, *history.outages]
    for renewed, gone, name in history.abandoned:
        limit = latest_end(renewed, faults, timing)
        if gone != math.inf and gone > limit:
            violations.append(f"{name}: last renewed at {renewed:.3f}, still there {gone - limit:.3f} s after the "
                              "latest end")
    return violations
