"""Tests cluster_judge.py with invented answers."""

import math
from types import SimpleNamespace

import pytest

from cluster_judge import Fault, Sample, verify

NEVER = math.inf
OUTAGE = Fault("outage", 1, 10, 40)
RESTART = Fault("node", 1, 12, 13, owned={"a"})
EARLY, LATE = "live backend omitted", "dead backend served"


@pytest.mark.parametrize("kind, faults, dies, leaves_dns, expected", [
    ("checked", [], 20, 23, None),
    ("checked", [], 20, 25, LATE),
    ("checked", [], 20, 19, EARLY),
    ("checked", [Fault("backends", 0, 10, 70)], NEVER, 11, EARLY),
    ("checked", [Fault("node", 1, 19, 40)], 20, 26, None),
    ("checked", [Fault("node", 1, 19, 40)], 20, 28, LATE),
    ("checked", [OUTAGE], 20, 25, LATE),
    ("checked", [OUTAGE, RESTART], 20, 45, None),
    ("checked", [OUTAGE, RESTART._replace(owned=())], 20, 45, LATE),
    ("alone", [OUTAGE], 20, 45, None),
    ("leased", [OUTAGE], 20, 45, None),
    ("leased", [OUTAGE], 20, 55, LATE),
    ("leased", [OUTAGE], 30, 20, EARLY),
    ("bound", [Fault("host", 1, 10, 70)], NEVER, 20, None),
    ("bound", [Fault("host", 1, 10, 70)], NEVER, 12, EARLY),
    ("bound", [Fault("host", 1, 10, 70)], NEVER, 26, LATE),
])
def test_verdict(kind, faults, dies, leaves_dns, expected):
    backends = [SimpleNamespace(service="s", id=name, address=name, node=node, downtime=[[end, NEVER]],
                                is_bound=kind == "bound", is_leased=kind == "leased")
                for name, node, end in (("a", 1, dies), ("b", 2, NEVER))]
    samples = [Sample(at, at, 0, "s", {"a", "b"} if at < leaves_dns else {"b"}) for at in range(60)]
    violations, _ = verify(samples, backends[:1] if kind == "alone" else backends, faults)
    assert [text.split(":")[0] for text in violations] == ([expected] if expected else [])
