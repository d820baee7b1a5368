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
    n_takeovers: int = 0           # within the hold-down time
    is_wrong: bool = False


class ConfirmationModel:
    INVARIANT = "a live instance is never removed, is critical only at an isolated owner, and does not keep moving"
    SAFEGUARDS = {"confirmation": "a peer repeats a failed probe",
                  "isolation": "an unconfirmed failure does not remove the instance",
                  "hold-down": "a new owner keeps the instance for a while"}
    initial = Probing()

    def __init__(self, without=None):
        self.without = without

    def steps(self, s):
        yield "the link between the nodes changes", s._replace(is_isolated=not s.is_isolated)
        yield "the hold-down ends", s._replace(n_takeovers=0)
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
        if not s.is_isolated and (s.n_takeovers == 0 or self.without == "hold-down"):
            yield "the peer takes over", s._replace(owner=1 - s.owner, n_takeovers=s.n_takeovers + 1)

    @staticmethod
    def is_violation(s):
        return s.is_wrong or s.n_takeovers > 1


class Result(NamedTuple):
    revision: int
    is_healthy: bool


class Outage(NamedTuple):
    is_writable: bool = True
    stored: Result = Result(1, True)
    is_healthy: bool = True             # according to the owner's checks
    announced: Optional[Result] = None  # the owner's overlay
    in_flight: frozenset = frozenset()
    received: Optional[Result] = None   # the peer's overlay


class OverlayModel:
    INVARIANT = "the overlay never hides a newer write, and ends with the latest result in etcd and at the peer"
    SAFEGUARDS = {"void": "a write of the instance voids earlier results",
                  "lifetime": "results expire once etcd accepts writes",
                  "write-back": "the owner compares its checks with the stored state, not with the overlay"}
    initial = Outage()

    def __init__(self, without=None):
        self.without = without

    def view(self, s, result):
        return result if result and (result.revision >= s.stored.revision or self.without == "void") else s.stored

    def steps(self, s):
        yield "etcd fails or recovers", s._replace(is_writable=not s.is_writable)
        yield "the owner restarts", s._replace(announced=None)
        yield "messages are lost", s._replace(in_flight=frozenset())
        if s.stored.revision < MAX_REVISION:
            yield "the instance fails or recovers", s._replace(is_healthy=not s.is_healthy)
        if s.announced or not s.is_writable:
            result = Result(s.stored.revision, s.is_healthy)
            yield "the owner announces its result", s._replace(announced=result, in_flight=s.in_flight | {result})
        yield from self.inevitable_steps(s)

    def inevitable_steps(self, s):
        for result in s.in_flight:
            yield "a result arrives", s._replace(received=result, in_flight=s.in_flight - {result})
        known = self.view(s, s.announced) if self.without == "write-back" else s.stored
        if s.is_writable and known.is_healthy != s.is_healthy:
            yield "the owner writes", s._replace(stored=Result(s.stored.revision + 1, s.is_healthy))
        if s.is_writable and s.received and self.without != "lifetime":
            yield "the peer's result expires", s._replace(received=None)

    def is_violation(self, s):
        shown = self.view(s, s.received)
        is_settled = s.is_writable and not any(self.inevitable_steps(s))
        return shown.revision < s.stored.revision or (
            is_settled and not shown.is_healthy == s.stored.is_healthy == s.is_healthy)
