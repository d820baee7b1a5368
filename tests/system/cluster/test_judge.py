"""Tests cluster_judge.py with invented answers."""

import math
from types import SimpleNamespace

import pytest

import cluster_judge
from cluster_judge import Fault, Sample, verify

NEVER = math.inf
OUTAGE = Fault("outage", 1, 10, 40)
NO_ETCD = Fault("no etcd", 0, 10, 40)
WAN_CUT = Fault("wan", 0, 10, 40)
OWNER_DIES = Fault("node", 1, 10, 40)
OWNER_RESTARTS = Fault("node", 1, 12, 13)
RESTART = Fault("node", 0, 12, 13)
EARLY, LATE, SERVFAIL = "live backend omitted", "dead backend served", "unjustified SERVFAIL"


def backend(address, kind="checked", dies=NEVER, appears=-NEVER):
    """The backend belongs to node 1."""
    return SimpleNamespace(service="s", address=address, node=1, downtime=[[-NEVER, appears], [dies, NEVER]],
                           requests=[], is_bound=kind == "bound", is_leased=kind == "leased",
                           is_remote=kind == "remote", has_network_check=kind in ("checked", "alone", "remote"))


def answers(node, *changes):
    """Returns one answer per second. Each change is (time, addresses or None for SERVFAIL)."""
    samples = []
    for at in range(60):
        addresses = [addresses for since, addresses in changes if since <= at][-1]
        samples.append(Sample(at, at, node, "s", set(addresses or ""), addresses is None))
    return samples


def kinds(samples, backends, faults):
    return sorted({text.split(":")[0] for text in verify(samples, backends, faults)[0]})


@pytest.mark.parametrize("kind, faults, dies, leaves_dns, expected", [
    ("checked", [], 20, 23, None),
    ("checked", [], 20, 25, LATE),
    ("checked", [], 20, 19, EARLY),
    ("checked", [Fault("backends", 0, 10, 70)], NEVER, 11, EARLY),
    ("checked", [Fault("peers", 0, 19, 70)], 20, 25, LATE),
    ("checked", [Fault("node", 1, 19, 40)], 20, 26, None),
    ("checked", [Fault("node", 1, 19, 40)], 20, 28, LATE),
    ("checked", [OUTAGE], 20, 25, LATE),
    ("checked", [OUTAGE, OWNER_DIES], 20, 25, LATE),
    ("checked", [OUTAGE, OWNER_RESTARTS], 20, 25, LATE),
    ("checked", [OUTAGE, RESTART], 11, 20, None),
    ("checked", [OUTAGE, RESTART], 11, 22, LATE),
    ("checked", [Fault("pair", 0, 10, 40, unwritable=[0])], 20, 25, LATE),
    ("checked", [Fault("isolated", 0, 10, 40)], 20, 45, None),
    ("checked", [Fault("isolated", 2, 10, 40)], 20, 25, LATE),
    ("checked", [NO_ETCD], 20, 25, LATE),
    ("alone", [OUTAGE], 20, 45, None),
    ("alone", [NO_ETCD], 20, 45, None),
    ("alone", [NO_ETCD._replace(node=2)], 20, 25, LATE),
    ("leased", [OUTAGE], 20, 45, None),
    ("leased", [OUTAGE], 20, 55, LATE),
    ("leased", [OUTAGE], 30, 20, EARLY),
    ("leased", [NO_ETCD], 20, 27, LATE),
    ("bound", [Fault("host", 1, 10, 70)], NEVER, 20, None),
    ("bound", [Fault("host", 1, 10, 70)], NEVER, 12, EARLY),
    ("bound", [Fault("host", 1, 10, 70)], NEVER, 26, LATE),
    ("bound", [OUTAGE], 20, 25, LATE),
    ("bound", [OUTAGE, OWNER_RESTARTS], 20, 45, None),
    ("bound", [OUTAGE, OWNER_RESTARTS._replace(node=2)], 20, 45, LATE),
])
def test_verdict(kind, faults, dies, leaves_dns, expected):
    backends = [backend("a", kind, dies)] + ([] if kind == "alone" else [backend("b")])
    assert kinds(answers(0, (0, "ab"), (leaves_dns, "b")), backends, faults) == ([expected] if expected else [])


def test_old_address_of_a_rebuilt_host_must_not_return():
    backends, faults = [backend("a", "bound", dies=10), backend("b", "bound", appears=40)], [OWNER_DIES]
    assert kinds(answers(0, (0, "a"), (18, ""), (41, "b")), backends, faults) == []
    assert kinds(answers(0, (0, "a"), (18, ""), (41, "ab")), backends, faults) == [LATE]


CURRENT = ((0, "a"), (15, "b"))


@pytest.mark.parametrize("cut_off, other, expected", [
    (CURRENT, CURRENT, []),
    (((0, "a"), (17, None), (42, "b")), CURRENT, []),
    (((0, "a"), (42, "b")), CURRENT, [LATE, EARLY]),
    (((0, "a"), (17, ""), (42, "b")), CURRENT, [EARLY]),
    (((0, "a"), (17, None)), CURRENT, [SERVFAIL]),
    (((0, None), (42, "b")), CURRENT, [SERVFAIL]),
    (((0, "a"), (17, None), (42, "b")), ((0, "a"), (15, None), (42, "b")), [SERVFAIL]),
    (((0, "a"), (17, None), (42, "b")), ((0, "a"), (15, "ab"), (42, "b")), [LATE, SERVFAIL]),
])
def test_deployment_while_one_node_has_no_etcd(cut_off, other, expected):
    backends = [backend("a", "plain", dies=15), backend("b", "plain", appears=15)]
    assert kinds(answers(0, *cut_off) + answers(1, *other), backends, [NO_ETCD]) == expected


@pytest.mark.parametrize("kind", cluster_judge.CUT_OFF)
@pytest.mark.parametrize("changes, expected", [
    (((0, "a"), (18, "b")), []),
    (((0, "a"), (42, "b")), [LATE, EARLY]),
    (((0, "a"), (18, "b"), (35, "a"), (36, "b")), [LATE, EARLY]),
    (((0, "a"), (18, None), (42, "b")), [SERVFAIL]),
])
def test_resolver_must_not_believe_a_node_that_is_cut_off(kind, changes, expected):
    backends = [backend("a", "plain", dies=15), backend("b", "plain", appears=15)]
    nodes = answers(0, (0, "a"), (42, "b")) + answers(1, *CURRENT)
    assert kinds(nodes + answers(cluster_judge.RESOLVER, *changes), backends, [Fault(kind, 0, 10, 40)]) == expected


@pytest.mark.parametrize("changes, expected", [
    (((0, "a"), (22, "r")), []),
    (((0, "a"), (45, "r")), [LATE, EARLY]),
    (((0, "a"), (22, ""), (45, "r")), [EARLY]),
    (((0, "ar"), (22, "r")), [LATE]),
])
def test_failover_to_another_cluster_during_an_outage(changes, expected):
    assert kinds(answers(0, *changes), [backend("a", dies=20), backend("r", "remote")], [OUTAGE]) == expected


@pytest.mark.parametrize("local, changes, expected", [
    ([], ((0, "r"), (11, None), (42, "r")), []),
    ([], ((0, "r"), (11, ""), (42, "r")), [EARLY]),
    ([], ((0, "r"), (11, None)), [SERVFAIL]),
    ([backend("a")], ((0, "a"), (11, None), (42, "a")), [SERVFAIL]),
])
def test_wan_cut(local, changes, expected):
    assert kinds(answers(0, *changes) + answers(1, *changes), [*local, backend("r", "remote")], [WAN_CUT]) == expected


def test_counts_say_what_each_answer_relied_on():
    samples = answers(0, (0, "a"), (30, ""))
    _, counts = verify(samples, [backend("a", "leased", dies=19.5)], [OUTAGE])
    assert counts == {"answers": 60,
                      f"inside {cluster_judge.EXACT}": 27, f"needed {cluster_judge.EXACT}": 50,
                      f"inside {cluster_judge.CHANGE}": 5, f"needed {cluster_judge.CHANGE}": 5,
                      f"inside {cluster_judge.LEASES}": 28, f"needed {cluster_judge.LEASES}": 5}
