"""Checks the history recorded by cluster_clients.py against the cluster's guarantees after a run.

    violations = verify(history, faults, timing)

`faults` lists the (begin, end) time of every injected fault."""

import math
from collections import namedtuple

import linearizable
from cluster_clients import SHORT_LEASE_S

Timing = namedtuple("Timing", "session_s freshness_s")
ADOPTION_S = 2.0  # time from the expiry of a node's session until other nodes own its instances
MARGIN_S = 1.0    # allows for machine load and the polling interval


def verify(history, faults, timing):
    return history.violations + histories(history) + revisions(history) + ends(history, faults, timing)


# ── writes and consistent reads ──

def histories(history):
    violations = []
    for key, ops in sorted(history.ops.items()):
        for op in ops:
            shown = history.shown.get((*key, op.value), math.inf) if op.kind == linearizable.PUT else math.inf
            if shown < op.begin:
                violations.append(f"{key}: {op} was visible at {shown:.3f}, before it was sent")
            op.end = min(op.end, shown)  # The write took effect no later than when a client first saw it.
        violation = linearizable.verify(ops)
        if violation is not None:
            violations.append(f"{key}: {violation}")
    return violations


def revisions(history):
    """Checks that a registration gets a higher revision than all that were acknowledged before it began, on any
    node."""
    violations, highest = [], -1
    ended = iter(sorted((end, revision >> history.revision_bits) for _, end, revision in history.revisions))
    at, revision = next(ended, (math.inf, 0))
    for begin, _, mine in sorted(history.revisions):
        while at < begin:
            highest = max(highest, revision)
            at, revision = next(ended, (math.inf, 0))
        if mine >> history.revision_bits <= highest:
            violations.append(f"a registration begun at {begin:.3f} has revision {mine}, which does not exceed a "
                              "previously acknowledged revision")
    return violations


# ── abandoned leases ──

def latest_end(renewed, faults, timing):
    """Returns the latest permitted expiry of a lease last renewed at `renewed`. Each fault adds its duration and a
    recovery time: an etcd member that rejoins can force an election, and expiry is suspended while there is no
    leader."""
    keeps = SHORT_LEASE_S * 1.001 + timing.freshness_s
    limit, left = renewed + keeps + MARGIN_S, sorted(faults)
    while left and left[0][0] < limit:
        begin, end = left.pop(0)
        if end > renewed:
            # Failover takes a session timeout plus adoption. An etcd leader change can restart the session timeout
            # once.
            limit += end - max(begin, renewed) + 2 * timing.session_s + ADOPTION_S + keeps
    return limit


def ends(history, faults, timing):
    violations, faults = [], [*faults, *history.outages]
    for renewed, end, name in history.abandoned:
        limit = latest_end(renewed, faults, timing)
        if end > limit:
            violations.append(f"{name}: last renewed at {renewed:.3f}, still registered {end - limit:.3f} s after the "
                              "latest permitted expiry")
    return violations
