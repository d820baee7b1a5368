"""Models of confirmation and of the overlay, each with an owner, a peer and one instance."""
from typing import NamedTuple, Optional

MAX_REVISION = 3


class Probing(NamedTuple):
    owner: int = 0
    cut_off: Optional[int] = None  # the node that cannot reach the instance, which is alive throughout
    is_isolated: bool = False      # the nodes cannot reach each other
    is_confirming: bool = False
    is_critical: bool = False
    is_unconfirmed: bool = False
    n_takeovers: int = 0           # within the cooldown time
    is_wrong: bool = False


class ConfirmationModel:
    INVARIANT = "a live instance is never removed, is critical only at an isolated owner, and does not keep moving"
    SAFEGUARDS = {"confirmation": "a peer repeats a failed probe",
                  "isolation": "an unconfirmed failure does not remove the instance",
                  "cooldown": "a new owner keeps the instance for a while"}
    initial = Probing()

    def __init__(self, without=None):
        self.without = without

    def steps(self, s):
        yield "the link between the nodes changes", s._replace(is_isolated=not s.is_isolated)
        yield "the cooldown ends", s._replace(n_takeovers=0)
        yield from self.verdicts(s) if s.is_confirming else self.probes(s)
        if s.is_critical and (not s.is_unconfirmed or self.without == "isolation"):
            yield "the owner applies remove=", s._replace(is_wrong=True)

    def probes(self, s):
        for node in (None, 0, 1):
            yield f"the node that is cut off becomes {node}", s._replace(cut_off=node)
        if s.cut_off != s.owner:
            yield "the probe passes", s._replace(is_critical=False)
        elif self.without == "confirmation":
            yield "the probe fails", s._replace(is_critical=True, is_wrong=not s.is_isolated)
        else:
            yield "the probe fails", s._replace(is_confirming=True)

    def verdicts(self, s):
        s = s._replace(is_confirming=False, is_critical=s.is_isolated, is_unconfirmed=True)
        yield "no verdict arrives" if s.is_isolated else "the peer's probe passes", s
        if not s.is_isolated and (s.n_takeovers == 0 or self.without == "cooldown"):
            yield "the peer takes over", s._replace(owner=1 - s.owner, n_takeovers=s.n_takeovers + 1)

    @staticmethod
    def is_violation(s):
        return s.is_wrong or s.n_takeovers > 1


class Result(NamedTuple):
    revision: int
    is_healthy: bool


class Outage(NamedTuple):
    is_writable: bool = True
    is_owner_up: bool = True
    is_reachable: bool = True          # from the peer
    stored: Result = Result(1, True)
    is_healthy: bool = True            # Otherwise the instance, which is the last of its service, refuses connections.
    in_flight: frozenset = frozenset()
    reported: Optional[Result] = None  # the owner's result at the peer
    probed: Optional[str] = None       # the outcome of the peer's own probe


class OverlayModel:
    INVARIANT = "the overlay never hides a newer write, and a node ends up serving what it can know to be healthy"
    SAFEGUARDS = {"void": "a write of the instance voids earlier reports",
                  "lifetime": "reports expire once etcd accepts writes",
                  "stand-in": "a node that cannot rely on etcd probes the instance itself",
                  "last-instance": "a timeout does not remove the last instance of a service"}
    initial = Outage()

    def __init__(self, without=None):
        self.without = without

    def report_or_stored(self, s):
        if s.reported and (s.reported.revision >= s.stored.revision or self.without == "void"):
            return s.reported
        return s.stored

    def is_served(self, s):
        if s.probed is None:
            return self.report_or_stored(s).is_healthy
        if s.probed == "timeout":
            return s.stored.is_healthy and self.without != "last-instance"
        return s.probed == "passing"

    def steps(self, s):
        yield "etcd fails or recovers", s._replace(is_writable=not s.is_writable)
        yield "the owner dies or is replaced", s._replace(is_owner_up=not s.is_owner_up)
        yield "the peer's route to the instance changes", s._replace(is_reachable=not s.is_reachable)
        yield "messages are lost", s._replace(in_flight=frozenset())
        if s.stored.revision < MAX_REVISION:
            yield "the instance fails or recovers", s._replace(is_healthy=not s.is_healthy)
        if s.is_owner_up and not s.is_writable:
            yield "the owner reports", s._replace(in_flight=s.in_flight | {Result(s.stored.revision, s.is_healthy)})
        yield from self.inevitable_steps(s)

    def probe(self, s):
        """Returns what the peer's probe would find, or None if it does not stand in."""
        if (s.is_writable and s.is_owner_up) or self.without == "stand-in":
            return None
        if not s.is_reachable:
            return "timeout"
        return "passing" if s.is_healthy else "refused"

    def inevitable_steps(self, s):
        for result in s.in_flight:
            yield "a report arrives", s._replace(reported=result, in_flight=s.in_flight - {result})
        if s.probed != self.probe(s):
            yield "the peer probes, or stops probing", s._replace(probed=self.probe(s))
        if s.is_writable and s.is_owner_up and s.stored.is_healthy != s.is_healthy:
            yield "the owner writes", s._replace(stored=Result(s.stored.revision + 1, s.is_healthy), probed=None)
        if s.is_writable and s.reported and self.without != "lifetime":
            yield "the report expires", s._replace(reported=None)

    def is_violation(self, s):
        if self.report_or_stored(s).revision < s.stored.revision:
            return True
        if any(self.inevitable_steps(s)):
            return False
        can_know = s.is_reachable or (s.is_writable and s.is_owner_up)
        if can_know:
            return self.is_served(s) != s.is_healthy
        return s.is_healthy and s.stored.is_healthy and not self.is_served(s)
