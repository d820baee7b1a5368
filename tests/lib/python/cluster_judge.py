"""Compares the DNS answers of every node with the true state of the backends.

An answer is correct about a backend if it matches the backend's state at some moment of a window that ends with the
response. The window is CHECK_BOUND_S or LEASE_BOUND_S long, and extends back across the periods in which a fault may
delay a change. A fault therefore never excuses a wrong answer about a backend whose state has not changed.

The bounds follow from the settings below and the timeouts of docs/design/lease-protocol.md. None is measured."""

from collections import Counter, namedtuple

from cluster_checker import ADOPTION_S, MARGIN_S

SESSION_S, FRESHNESS_S, GRACE_S, LEASE_S = 2, 1, 5, 3
INTERVAL_S, TIMEOUT_S, PROBES = 0.5, 0.5, 2
CHECK_OPTIONS = f"interval={INTERVAL_S * 1000:.0f}ms timeout={TIMEOUT_S * 1000:.0f}ms rise={PROBES} fall={PROBES}"
WRITE_S = 4     # timeout of a write, after which a node knows that etcd is unwritable
RETRY_S = 2     # longest pause between attempts to reach etcd
SNAPSHOT_S = 2  # longest interval between saves of a small local snapshot

CHECK_BOUND_S = PROBES * (INTERVAL_S + TIMEOUT_S) + TIMEOUT_S + MARGIN_S  # includes one confirmation
LEASE_BOUND_S = LEASE_S + FRESHNESS_S + MARGIN_S
FAILOVER_S = SESSION_S + ADOPTION_S
ELECTION_S = FAILOVER_S + SESSION_S  # A new etcd leader restarts the sessions.

# The delay that each kind of fault may cause when it begins and when it ends.
DELAYS_S = {
    "backends": (0, 0),                   # A node cannot reach the backends.
    "node": (FAILOVER_S, RETRY_S),        # A node does not run.
    "host": (ELECTION_S, ELECTION_S),     # A node and its etcd member do not run.
    "isolated": (ELECTION_S, ELECTION_S),  # They run, but reach no other host.
    "pair": (ELECTION_S, ELECTION_S),     # A host cannot reach the next one.
    "member": (ELECTION_S, ELECTION_S),   # One etcd member fails.
    "outage": (WRITE_S, ELECTION_S + RETRY_S),  # etcd is unwritable.
    "restore": (0, ELECTION_S + RETRY_S),  # etcd returns to its state at the beginning of the fault.
}
STOPPED = ("node", "host")
AWAY = (*STOPPED, "isolated")

Sample = namedtuple("Sample", "sent received node service addresses")
# `owned` has the IDs of the node's instances if it restarts during an outage. `unwritable` has the nodes at which a
# write failed during the fault.
Fault = namedtuple("Fault", "kind node begin end owned unwritable", defaults=((), ()))


def settled(fault):
    return fault.end + DELAYS_S[fault.kind][1]


def exemptions(backend, node, faults, is_served, is_alone):
    """Yields the periods in which etcd is unwritable for `node` and its answer about `backend` need not change."""
    for f in faults:
        is_outage = f.kind == "outage" or (f.kind == "pair" and f.unwritable)
        if is_outage and (backend.is_leased or (is_alone and is_served)):  # lease expiry; all instances have failed
            yield f.begin, settled(f)
        if (f.kind in AWAY and f.node == node) or (f.kind == "pair" and node in f.unwritable):  # unreachable owners
            yield f.begin, settled(f)
        for restart in faults:  # Without etcd, a new process cannot authenticate, so it and its peers are unreachable.
            if f.kind == "outage" and restart.kind == "node" and f.begin < restart.begin < f.end \
                    and (restart.node == node or backend.id in restart.owned):
                yield f.begin - SNAPSHOT_S, settled(f)


def absences(backend, faults):
    return [f for f in faults if backend.is_bound and f.kind in AWAY and f.node == backend.node]


def delays(backend, faults):
    """Yields the periods in which a change of `backend` may wait for a failover."""
    for f in faults:
        if f.kind == "restore":
            yield f.begin, settled(f)
        elif f.kind != "backends":
            yield f.begin, f.begin + DELAYS_S[f.kind][0]
            yield f.end, settled(f)
    for f in absences(backend, faults):
        yield f.begin, min(f.end, f.begin + GRACE_S + DELAYS_S[f.kind][0])


def downtime(backend, faults):
    """A host-bound instance also counts as dead once its node has been away for the grace period."""
    away = [(f.begin + GRACE_S - MARGIN_S, f.end) for f in absences(backend, faults)]
    return sorted((begin, end) for begin, end in [*backend.downtime, *away] if begin < end)


def window_start(at, bound_s, periods):
    """`periods` must be sorted by their end, latest first."""
    start = at - bound_s
    for begin, end in periods:
        if begin < at and end > start:
            start = min(start, begin - bound_s)
    return start


def was_dead(periods, start, stop):
    return any(begin <= stop and end >= start for begin, end in periods)


def was_alive(periods, start, stop):
    for begin, end in periods:
        if begin <= start < end:
            start = end
    return start <= stop


def is_starting(sample, faults):
    """A node that has no replica yet returns SERVFAIL until etcd responds or times out."""
    return not sample.addresses and any(f.kind in STOPPED and f.node == sample.node
                                        and f.begin <= sample.received and sample.sent <= settled(f) + WRITE_S
                                        for f in faults)


def is_isolated(sample, faults):
    return any(f.kind == "isolated" and f.node == sample.node and f.begin <= sample.sent <= settled(f) for f in faults)


def verdicts(backend, node, samples, faults, is_alone):
    """Yields (verdict, sample) for the answers of one node about one backend."""
    dead, bound_s = downtime(backend, faults), LEASE_BOUND_S if backend.is_leased else CHECK_BOUND_S
    known_dead = backend.downtime if node == backend.node else dead  # An isolated node still reaches its own host.
    periods = [sorted([*delays(backend, faults), *exemptions(backend, node, faults, is_served, is_alone)],
                      key=lambda period: -period[1]) for is_served in (False, True)]
    for sample in samples:
        is_served = backend.address in sample.addresses
        window = window_start(sample.sent, bound_s, periods[is_served]), sample.received
        may_serve, may_omit = was_alive(known_dead, *window), was_dead(dead, *window)
        # A node that has returned needs the usual time to detect a death that occurred just before.
        if not any(f.begin <= sample.received <= f.end for f in absences(backend, faults)):
            may_serve |= was_alive(backend.downtime, sample.sent - bound_s, sample.received)
        # A node that reaches no peer cannot confirm a failure, but must not empty a service.
        if (may_serve and may_omit) or (may_serve and sample.addresses and is_isolated(sample, faults)):
            yield "undecided", sample
        else:
            yield f"{'live' if may_serve else 'dead'} backend {'served' if is_served else 'omitted'}", sample


def verify(samples, backends, faults, zero=0):
    """Returns (violations, number of answers per verdict). Messages give times relative to `zero`."""
    violations, counts, series = [], Counter(), {}
    for sample in samples:
        if not is_starting(sample, faults):
            series.setdefault((sample.node, sample.service), []).append(sample)
    for (node, service), answers in series.items():
        members = [backend for backend in backends if backend.service == service]
        for backend in members:
            seen = list(verdicts(backend, node, answers, faults, len(members) == 1))
            counts.update(verdict for verdict, _ in seen)
            for wrong in ("live backend omitted", "dead backend served"):
                if times := [sample.sent - zero for verdict, sample in seen if verdict == wrong]:
                    dead = [(round(a - zero, 1), round(b - zero, 1)) for a, b in downtime(backend, faults)[1:]]
                    violations.append((times[0], f"{wrong}: {service} {backend.address} at node{node}, {len(times)} "
                                                 f"answers from {times[0]:.1f} to {times[-1]:.1f} s; dead {dead}"))
    return [text for _, text in sorted(violations)], counts
