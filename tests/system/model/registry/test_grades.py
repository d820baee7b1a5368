"""Every interface shows what a name has chosen. Reports set the grades here, so nothing waits for a failure to ripen;
tests/sim/test_names.c follows hosts that die on virtual time."""

import collections
import json
import random
from urllib.parse import quote

import pytest

from http_client import http_request
from listing import instance, listed, state
from ports import free_port
from waiting import wait_until

# What the agent reports for an instance of each grade.
REPORTS = {
    "up": ["PASSING"],
    "doubtful": ["CRITICAL", "timed out", "FAILURE", "timeout", "FAILING", 3],
    "last_resort": ["CRITICAL", "connection refused", "FAILURE", "refused", "FAILING", 3],
    "down": ["CRITICAL", "HTTP 500", "FAILURE", "error", "FAILING", 60],
}
Member = collections.namedtuple("Member", "port priority tags")


def add(s, port, *options, check="ttl 1h"):
    """Registers a working instance of `web`, whose ID is its port."""
    s.call("REGISTER", "web", f"10.0.0.{port}", port, "ID", port, "TTL", "1h", "CHECK", check, *options)
    give_grade(s, port, "up")


def give_grade(s, port, grade):
    if grade != "up":
        s.call("REPORT", "web", port, *REPORTS["up"])  # Only a success raises a grade.
    s.call("REPORT", "web", port, *REPORTS[grade])


def ports_in(s, *labels):
    return {int(record.split()[2]) for record in s.query_records(s.name(*labels), "SRV", tcp=True)}


def chosen(members, grades, findings):
    """The rule of rollcall-health(7)."""
    up, doubtful, last_resorts = ([m for m in members if grades[m.port] == grade]
                                  for grade in ("up", "doubtful", "last_resort"))
    n = collections.Counter(findings[m.port] for m in members)
    if n["failing"] > len(up) or (n["error"] and 2 * n["unsteady"] >= len(up)):
        best = min((m.priority for m in up), default=0)
        up += [m for m in doubtful if m.priority >= best]
    return {m.port for m in up or last_resorts}


def without_standbys(members, ports):
    priorities = {m.port: m.priority for m in members if m.port in ports}
    return {port for port in ports if priorities[port] == min(priorities.values())}


def consul_passing(s, query=""):
    entries = json.loads(http_request(s, "GET", "/v1/health/service/web?passing" + query)[2])
    return {entry["Service"]["Port"] for entry in entries}


def test_explain_says_why_doubtful_instances_are_served_beside_one_that_is_up(server):
    s = server()
    for port in 1, 2, 3:
        add(s, port)
    for port in 1, 2:
        give_grade(s, port, "doubtful")
    assert "It stays" not in s.cli("explain", "web").stdout
    for grade in ("doubtful", "up") * 2:  # The last one fails in turn.
        give_grade(s, 3, grade)
    assert s.cli("explain", "web").stdout.count("because the instances that are up might not cope alone") == 2


def test_only_the_owner_of_a_failing_instance_gives_its_remaining_time(cluster):
    owner, other = cluster(nodes=2)
    add(owner, 1)
    give_grade(owner, 1, "last_resort")
    assert "more if it keeps failing." in owner.cli("explain", "web").stdout
    wait_until(lambda: "more if it keeps failing." in other.cli("explain", "web", check=False).stdout)  # It asks there.
    owner.kill()
    wait_until(lambda: "or until its checks have failed for 27s." in other.cli("explain", "web").stdout)


@pytest.mark.parametrize("seed", range(4))
def test_each_name_chooses_among_its_own_instances(server, seed):
    s, rng = server(), random.Random(seed)
    members = [Member(port, rng.choice((0, 0, 1, 2)), rng.sample(("v1", "v2"), rng.randrange(3)))
               for port in range(1, 8)]
    for m in members:
        add(s, m.port, "PRIORITY", m.priority, *(word for tag in m.tags for word in ("TAG", tag)))
    grades = {m.port: "up" for m in members}

    for _ in range(60):
        port = rng.choice(members).port
        grades[port] = rng.choice(("doubtful", *REPORTS))
        give_grade(s, port, grades[port])
        if grades[port] == "doubtful" and rng.random() < 0.5:
            s.call("REPORT", "web", port, "CRITICAL", "HTTP 503", "FAILURE", "error", "FAILING", 3)

        rows = listed(s, "web")
        findings = {row["port"]: row.get("finding") for row in rows}
        expected = chosen(members, grades, findings)
        assert {row["port"]: row["grade"] for row in rows} == grades
        assert {row["port"] for row in rows if row["state"] == "passing"} == {p for p in grades if grades[p] == "up"}
        assert {row["port"] for row in rows if row["served"]} == expected, (members, grades)
        assert listed(s)[0]["served"] == s.call("INFO", "registry")["served"] == len(expected)
        assert ports_in(s, "all", "web") == expected, (members, grades)
        assert consul_passing(s) == without_standbys(members, expected)
        assert not expected or s.call("PICK", "web")[1] in expected
        for tag in "v1", "v2":
            expected = chosen([m for m in members if tag in m.tags], grades, findings)
            assert ports_in(s, "all", tag, "web") == expected, (members, grades)
            assert consul_passing(s, f"&tag={tag}") == without_standbys(members, expected)
            assert consul_passing(s, f"&filter={tag}+in+Service.Tags") == without_standbys(members, expected)


def test_a_filter_for_a_tag_selects_the_name_of_that_tag(server):
    s = server()
    for port, tag, grade in (1, "v1", "up"), (2, "v1", "last_resort"), (3, "v2", "last_resort"), (4, "v3", "down"):
        add(s, port, "TAG", "all-versions", "TAG", tag)
        give_grade(s, port, grade)
    for text, ports in [('"v2" in Service.Tags', {3}), ("Service.Tags contains `v2`", {3}),
                        ('Service.Service matches "^w" and (v2 in Checks.ServiceTags)', {3}),
                        ("v1 in Service.Tags or v2 in Service.Tags or v3 in Service.Tags", {1, 3}),
                        ("v1 in Service.Tags", {1}), ("all-versions in Service.Tags", {1}),
                        ("v1 not in Service.Tags", set()), ("v2 not in Service.Tags or Service.Port == 3", {1}),
                        ("v2 in Service.ID or Service.Port != 1", set())]:
        assert consul_passing(s, "&filter=" + quote(text)) == ports, text


def test_another_cluster_is_preferred_to_a_last_resort(server):
    address = f"127.0.0.1:{free_port()}"
    remote = server(dns=address)
    s = server(options={"dns.failover": "dc2.service.local", "forward dc2.service.local.upstreams": address,
                        "forward dc2.service.local.remote_domain": "service.local"})
    add(s, 1)
    give_grade(s, 1, "last_resort")
    assert s.query_records(s.name("web")) == ["10.0.0.1"]
    add(remote, 2)
    wait_until(lambda: s.query_records(s.name("web")) == ["10.0.0.2"], what="the name fails over")
    give_grade(s, 1, "doubtful")
    assert s.query_records(s.name("web")) == ["10.0.0.1"]


@pytest.mark.parametrize("has_peer", [False, True], ids=["served", "not_served"])
def test_only_failures_that_are_not_served_count_as_flapping(server, has_peer):
    s = server(options={"health.flap_changes": 3})
    add(s, 1)
    if has_peer:
        add(s, 2)
    for _ in range(20):
        give_grade(s, 1, "doubtful")
    give_grade(s, 1, "up")
    assert state(s, "web", "1") == ("held" if has_peer else "passing")


def test_remove_waits_until_no_name_has_the_instance(server):
    s = server()
    add(s, 1, check="ttl 1h remove=1s")
    give_grade(s, 1, "doubtful")
    s.call("REGISTER", "witness", "10.0.0.9", 80, "ID", "a", "TTL", 3)
    wait_until(lambda: state(s, "witness", "a") is None, what="three seconds pass")
    assert ports_in(s, "web") == {1}
    add(s, 2)
    wait_until(lambda: state(s, "web", "1") is None, what="the instance is removed")


@pytest.mark.parametrize("event", ["restart", "upgrade"])
def test_grades_outlast_the_process(server, tmp_path, event):
    s = server(options={"store.type": "sqlite", "store.path": str(tmp_path / "db")}, dns=f"127.0.0.1:{free_port()}")
    for port, grade in (1, "doubtful"), (2, "last_resort"), (3, "down"):
        add(s, port)
        give_grade(s, port, grade)
    s.restart() if event == "restart" else s.replace()
    assert [instance(s, "web", id)["grade"] for id in "123"] == ["doubtful", "last_resort", "down"]
    assert ports_in(s, "web") == {1}
