"""Model of an instance whose client may fall silent (docs/design/registry.md, "Silent clients").

The instance has no check. Its program may die, and another may then open the same port."""
from typing import NamedTuple


class State(NamedTuple):
    port: str = "own"           # who listens: "own", "nobody" or "other"
    has_died: bool = False
    is_chosen: bool = False     # a user chose the lease
    is_needed: bool = True      # the service cannot spare the instance
    is_heard: bool = True
    is_probed: bool = False     # the silence is stored
    is_served: bool = True
    is_claimed: bool = False    # another client has registered the address and port
    was_refused: bool = False
    is_wrong: bool = False


class SilenceModel:
    INVARIANT = "a silent client's instance is served while it works and is needed, and never on weaker evidence"
    SAFEGUARDS = {"extension": "an open port extends the lease",
                  "stored-silence": "a restart keeps a silent instance served",
                  "keeper": "a chosen lease expires",
                  "need": "an open port keeps only an instance that is needed",
                  "claim": "another client's registration ends the extension",
                  "no-return": "only the client brings an instance back"}
    initial = State()

    def __init__(self, without=None):
        self.without = without

    def steps(self, s):
        if s.port == "own":
            yield "the program dies", s._replace(port="nobody", has_died=True)
            yield "the client registers", State(is_needed=s.is_needed)
            yield "the client registers with a TTL", State(is_needed=s.is_needed, is_chosen=True)
        elif s.port == "nobody":
            yield "another program opens the port", s._replace(port="other")
        else:
            yield "its client registers it", s._replace(is_claimed=True)
        if s.is_heard:
            yield "the other instances change", s._replace(is_needed=not s.is_needed)
            yield "the client falls silent", s._replace(is_heard=False)
        else:
            yield from self.server_steps(s)

    def server_steps(self, s):
        if not s.is_probed and (not s.is_chosen or self.without == "keeper"):
            yield "the owner stores the silence", s._replace(is_probed=True)
            return
        if s.is_probed and s.port == "nobody":
            yield "the probe is refused", s._replace(is_served=False, was_refused=True)
        elif s.is_probed and self.without == "no-return":
            yield "the probe passes", s._replace(is_served=True)
        if s.is_probed and self.without == "stored-silence":
            yield "the server restarts", s._replace(is_served=False)
        if s.is_served and self.may_extend(s):
            is_wrong = s.is_chosen or s.is_claimed or not s.is_needed
            yield "the owner extends the lease", s._replace(is_wrong=is_wrong)
        else:
            yield "the lease expires", s._replace(is_served=False)

    def may_extend(self, s):
        if not s.is_probed or s.port == "nobody" or self.without == "extension":
            return False
        if s.is_claimed and self.without != "claim":
            return False
        return s.is_needed or self.without == "need"

    @staticmethod
    def is_violation(s):
        must_be_served = s.is_needed and not s.has_died and not s.is_chosen
        if must_be_served and not s.is_served:
            return True
        return s.is_wrong or (s.was_refused and s.is_served)
