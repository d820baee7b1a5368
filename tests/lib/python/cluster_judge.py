"""Compares the DNS answers of every node, and of a host's resolver, with the true state of the backends.

An answer is correct about a backend if it matches the backend's state at some moment of a window that ends with the
response. The window is CHECK_BOUND_S or LEASE_BOUND_S long, and extends back across the periods in which a fault may
delay a change, and across those that exemptions() lists. A fault therefore never excuses a wrong answer about a backend
whose state has not changed. SERVFAIL is correct only during a fault, and while another node answers correctly.

An answer of the resolver is correct if it would be at one of the nodes that the resolver may believe. Those are all but
the ones that have stopped, and the ones that have been cut off for long enough to mark their answers as stale. Its
SERVFAIL is never excused by another node's answer.

The bounds follow from the settings below and the timeouts of docs/design/lease-protocol.md. None is measured.

These are all the exemptions:

- No lease expires while etcd is unwritable, because clients cannot renew either (rule 9).
- A node without etcd may keep the last instance of a service, unless another cluster has one. An empty answer helps
  no client.
- An instance without a network check may keep its state while etcd is unwritable and its owner is unreachable,
  because no other node can run its check. A node that restarts cannot authenticate, so it counts as unreachable.
- A node that reaches no other host may keep dead backends and omit live ones, but not all of a service. All its
  probes fail.
- A node that receives no large packets misses all changes of the registry.
- While the WAN is cut, all nodes may return SERVFAIL for a service without a live local instance, but must not deny
  it.

The bounds assume a responsive machine, so contrib/test repeats a schedule once if its only violations are this
judge's. A lost registration is checked separately and is final. The observer's `stalls` in soak.log, or
`unavailable` replies without a fault of etcd, show an overloaded machine."""

import math
from collections import Counter, namedtuple

from cluster_checker import ADOPTION_S, MARGIN_S

SESSION_S, FRESHNESS_S, GRACE_S, LEASE_S = 2, 1, 5, 3
STALE_S = 4     # [etcd] stale_after
INTERVAL_S, TIMEOUT_S, PROBES = 0.5, 0.5, 2
CHECK_OPTIONS = f"interval={INTERVAL_S * 1000:.0f}ms timeout={TIMEOUT_S * 1000:.0f}ms rise={PROBES} fall={PROBES}"
WRITE_S = 4     # timeout of a write, after which a node knows that etcd is unwritable
RETRY_S = 2     # longest pause between attempts to reach etcd
SNAPSHOT_S = 2  # longest interval between saves of a small local snapshot
WAN_S = 2       # timeout of a query to another cluster, and the time for which its failure is cached

CHECK_BOUND_S = PROBES * (INTERVAL_S + TIMEOUT_S) + TIMEOUT_S + MARGIN_S  # includes one confirmation
LEASE_BOUND_S = LEASE_S + FRESHNESS_S + MARGIN_S
FAILOVER_S = SESSION_S + ADOPTION_S
ELECTION_S = FAILOVER_S + SESSION_S  # A new etcd leader restarts the sessions.
RELIEF_S = STALE_S + 1 + 10 + ADOPTION_S  # A stale node that keeps its session says so, and loses its instances.

# The delay that each kind of fault may cause when it begins and when it ends.
DELAYS_S = {
    "backends": (0, 0),                   # A node cannot reach the backends.
    "peers": (0, 0),                      # The nodes reach etcd, but not each other.
    "wan": (0, WAN_S),                    # No node reaches the other cluster.
    "no etcd": (FAILOVER_S, FAILOVER_S + RETRY_S),  # One node reaches everything except etcd.
    "node": (FAILOVER_S, RETRY_S),        # A node does not run.
    "host": (ELECTION_S, ELECTION_S),     # A node and its etcd member do not run.
    "isolated": (ELECTION_S, ELECTION_S),  # They run, but reach no other host.
    "stalled": (RELIEF_S, ELECTION_S + RETRY_S),  # They receive no large packets.
    "pair": (ELECTION_S, ELECTION_S),     # A host cannot reach the next one.
    "member": (ELECTION_S, ELECTION_S),   # One etcd member fails.
    "outage": (WRITE_S, ELECTION_S + RETRY_S),  # etcd is unwritable.
    "restore": (0, ELECTION_S + RETRY_S),  # etcd returns to its state at the beginning of the fault.
}
STOPPED = ("node", "host")
AWAY = (*STOPPED, "isolated")
CUT_OFF = ("isolated", "stalled")
HARMLESS = ("backends", "peers", "wan")  # Every node still runs and uses etcd.

# What an answer may rely on, from the strictest to the most lenient.
EXACT = "exact"
CHANGE = "bound: a backend has just changed"
FAILOVER = "bound: a fault has just begun or ended"
REFERRED = "SERVFAIL while another node answers correctly"
LEASES = "exempt: no lease expires without etcd"
LAST = "exempt: the last instance stays without etcd, if no other cluster has one"
OWNER = "exempt: no network check, and the owner is unreachable"
ISOLATED = "exempt: the node reaches no other host"
STALLED = "exempt: the node receives no large packets"
WAN = "exempt: SERVFAIL for a service without local instances while the WAN is cut"
WRONG = "wrong"
GRADES = (EXACT, CHANGE, FAILOVER, REFERRED, LEASES, LAST, OWNER, ISOLATED, STALLED, WAN, WRONG)

NODES = range(3)
RESOLVER = "resolver"  # in place of a node's number

Sample = namedtuple("Sample", "sent received node service addresses is_servfail", defaults=(False,))
# `unwritable` has the nodes at which a write failed during the fault.
Fault = namedtuple("Fault", "kind node begin end unwritable", defaults=((),))
# `inside` is the first grade under which either answer about a backend would pass, or EXACT if only one does. `needed`
# is the first under which the actual answer passes.
Verdict = namedtuple("Verdict", "inside needed")


def settled(fault):
    return fault.end + DELAYS_S[fault.kind][1]


def stops_during(outage, faults):
    """Returns the faults that stop a node during `outage`, if that is an outage of etcd."""
    return [f for f in faults if outage.kind == "outage" and f.kind in STOPPED and outage.begin <= f.begin < outage.end]


def exemptions(backend, node, faults, is_last):
    """Yields (grade, begin, end) for the periods in which the answer of `node` about `backend` need not change.
    `is_last` says that the answer contains the backend, and that no cluster has another instance of its service."""
    for f in faults:
        is_outage = f.kind == "outage" or (f.kind == "pair" and f.unwritable)
        if is_outage and backend.is_leased:
            yield LEASES, f.begin, settled(f)
        if is_last and (is_outage or (f.kind == "no etcd" and f.node == node)):
            yield LAST, f.begin, settled(f)
        if f.kind == "isolated" and f.node == node:  # All its probes fail, whatever the state of the backends.
            yield ISOLATED, f.begin, settled(f)
        if f.kind == "stalled" and f.node == node:
            yield STALLED, f.begin, settled(f)
        if backend.has_network_check:
            continue
        if f.kind == "pair" and node in f.unwritable:
            yield OWNER, f.begin, settled(f)
        # Without etcd, a new process cannot authenticate, so it and its peers are unreachable.
        if any(stop.node in (node, backend.node) for stop in stops_during(f, faults)):
            yield OWNER, f.begin - SNAPSHOT_S, settled(f)


def absences(backend, faults):
    return [f for f in faults if backend.is_bound and f.kind in AWAY and f.node == backend.node]


def delays(backend, node, faults):
    """Yields the periods in which a change of `backend` may wait for a failover before `node` shows it."""
    yield from backend.requests
    for f in faults:
        if f.kind == "restore" or (f.kind in STOPPED and f.node == node):
            yield f.begin, settled(f)
        elif f.kind not in HARMLESS:
            yield f.begin, f.begin + DELAYS_S[f.kind][0]
            yield f.end, settled(f)
        for stop in stops_during(f, faults):
            if stop.node == node:  # It loads its snapshot once etcd has timed out.
                yield stop.begin - SNAPSHOT_S, stop.end + WRITE_S
    for f in absences(backend, faults):
        yield f.begin, min(f.end, f.begin + GRACE_S + DELAYS_S[f.kind][0])


def downtime(backend, faults):
    """A host-bound instance also counts as dead once its node has been away for the grace period."""
    away = [(f.begin + GRACE_S - MARGIN_S, f.end) for f in absences(backend, faults)]
    return sorted((begin, end) for begin, end in [*backend.downtime, *away] if begin < end)


def uptime(backend):
    ends = [-math.inf, *(end for _, end in backend.downtime)]
    begins = [*(begin for begin, _ in backend.downtime), math.inf]
    return [(end, begin) for end, begin in zip(ends, begins) if end < begin]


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


class Case:
    """Judges the answers of one node about one backend. `members` are all backends of its service."""

    def __init__(self, backend, members, node, faults):
        self.backend, self.node, self.faults = backend, node, faults
        self.bound_s = LEASE_BOUND_S if backend.is_leased else CHECK_BOUND_S
        self.dead = downtime(backend, faults)
        self.known_dead = self.dead
        if backend.is_remote:  # It belongs in the answer only while no local instance does.
            self.dead = sorted(period for other in members if not other.is_remote for period in uptime(other))
            self.known_dead = self.dead
        elif node == backend.node:  # An isolated node still reaches its own host.
            self.known_dead = backend.downtime
        self.steps = {False: self.make_steps(False), True: self.make_steps(len(members) == 1)}

    def make_steps(self, is_last):
        """Returns [(grade, bound, periods)]. Each step also has the periods of the steps before it."""
        periods = [(FAILOVER, *period) for period in delays(self.backend, self.node, self.faults)]
        periods += exemptions(self.backend, self.node, self.faults, is_last)
        periods.sort(key=lambda period: -period[2])
        steps = [(EXACT, 0, []), (CHANGE, self.bound_s, [])]
        for grade in sorted({grade for grade, _, _ in periods}, key=GRADES.index):
            so_far = [(begin, end) for other, begin, end in periods if GRADES.index(other) <= GRADES.index(grade)]
            steps.append((grade, self.bound_s, so_far))
        return steps

    def permissions(self, sample, is_served):
        """Yields (grade, whether the answer may contain the backend, whether it may omit it)."""
        is_away = any(f.begin <= sample.received <= f.end for f in absences(self.backend, self.faults))
        for grade, bound_s, periods in self.steps[is_served]:
            start = window_start(sample.sent, bound_s, periods)
            may_serve = was_alive(self.known_dead, start, sample.received)
            # A node that has returned needs the usual time to detect a death that occurred just before.
            if self.backend.is_bound and not is_away:
                may_serve |= was_alive(self.backend.downtime, sample.sent - bound_s, sample.received)
            yield grade, may_serve, was_dead(self.dead, start, sample.received)
        # A node that reaches no peer cannot confirm a failure, but must not empty a service.
        if sample.addresses and any(f.kind == "isolated" and f.node == self.node
                                    and f.begin <= sample.sent <= settled(f) for f in self.faults):
            yield ISOLATED, may_serve, True

    def verdict(self, sample):
        is_served = self.backend.address in sample.addresses
        permissions = list(self.permissions(sample, is_served))
        either = [grade for grade, may_serve, may_omit in permissions if may_serve and may_omit and grade != EXACT]
        actual = [grade for grade, may_serve, may_omit in permissions if (may_serve if is_served else may_omit)]
        return Verdict(either[0] if either else EXACT, actual[0] if actual else WRONG)


def most_lenient(verdicts):
    """Combines the verdicts about each backend into one about the answer."""
    return Verdict(max((v.inside for v in verdicts), key=GRADES.index, default=EXACT),
                   max((v.needed for v in verdicts), key=GRADES.index, default=EXACT))


def sources(sample, faults):
    """Returns the nodes from which the answer may have come."""
    if sample.node != RESOLVER:
        return [sample.node]
    excluded = set()
    for f in faults:
        if f.kind in STOPPED and f.begin + MARGIN_S < sample.sent and sample.received < f.end:
            excluded.add(f.node)
        if f.kind in CUT_OFF and f.begin + STALE_S + MARGIN_S < sample.sent and sample.received < f.end:
            excluded.add(f.node)
    return [node for node in NODES if node not in excluded] or list(NODES)


def verdicts_at_best_source(sample, cases, faults):
    """Returns {case: verdict} for the source at which the answer needs the least excuse."""
    candidates = [{case: case.verdict(sample) for case in cases[node]} for node in sources(sample, faults)]
    return min(candidates, key=lambda seen: GRADES.index(most_lenient(seen.values()).needed))


def grade_servfail(sample, cases, correct, faults):
    """`correct` has the correct answers of the other nodes to the same query."""
    kinds = {f.kind for f in faults if f.begin <= sample.received and sample.sent <= settled(f) + WRITE_S}
    is_answered = any(other.received <= sample.received + MARGIN_S for other in correct)
    if is_answered and kinds.difference(HARMLESS):
        return REFERRED
    # No node can know whether the other cluster has an instance, so none can answer.
    if "wan" in kinds and all(case.backend.is_remote or case.verdict(sample).needed != WRONG for case in cases):
        return WAN
    return WRONG


def describe(what, samples, zero):
    place = "the resolver" if samples[0].node == RESOLVER else f"node{samples[0].node}"
    return f"{what} at {place}, {len(samples)} answers from {samples[0].sent - zero:.1f} to " \
           f"{samples[-1].sent - zero:.1f} s"


def verify_service(samples, members, faults, zero):
    """Returns ([(time, violation)], [verdict of each answer]) for the samples of one service."""
    cases = {node: [Case(backend, members, node, faults) for backend in members] for node in NODES}
    verdicts, correct, wrong = [], {}, {}
    for sample in (s for s in samples if not s.is_servfail):
        seen = verdicts_at_best_source(sample, cases, faults)
        verdicts.append(most_lenient(seen.values()))
        if verdicts[-1].needed != WRONG and sample.node != RESOLVER:
            correct.setdefault(sample.sent, []).append(sample)
        for case in (case for case, verdict in seen.items() if verdict.needed == WRONG):
            kind = "dead backend served" if case.backend.address in sample.addresses else "live backend omitted"
            dead = [(round(begin - zero, 1), round(end - zero, 1)) for begin, end in case.dead if end > zero]
            what = f"{kind}: {sample.service} {case.backend.address} (dead {dead})"
            wrong.setdefault((what, sample.node), []).append(sample)
    for sample in (s for s in samples if s.is_servfail):
        others = () if sample.node == RESOLVER else correct.get(sample.sent, ())
        grade = grade_servfail(sample, cases[sources(sample, faults)[0]], others, faults)
        verdicts.append(Verdict(grade, grade))
        if grade == WRONG:
            wrong.setdefault((f"unjustified SERVFAIL: {sample.service}", sample.node), []).append(sample)
    return [(answers[0].sent, describe(what, answers, zero)) for (what, _), answers in wrong.items()], verdicts


def verify(samples, backends, faults, zero=0):
    """Returns (violations, counts). Messages give times relative to `zero`. The counts are "answers", and for each
    grade the number of answers that fell "inside GRADE" and that "needed GRADE"."""
    violations, counts = [], Counter(answers=len(samples))
    for service in {sample.service for sample in samples}:
        found, verdicts = verify_service([sample for sample in samples if sample.service == service],
                                         [backend for backend in backends if backend.service == service], faults, zero)
        violations += found
        counts.update(f"inside {verdict.inside}" for verdict in verdicts)
        counts.update(f"needed {verdict.needed}" for verdict in verdicts)
    return [text for _, text in sorted(violations)], counts
