"""Every node agrees on what is wrong now. tests/unit/control/alerts/test_rules.c has the rules themselves."""

import json
import socket
import urllib.request

import pytest

from listing import alerts, listed, pairs
from waiting import wait_until


def test_min_instances_begins_with_an_allowance_and_a_replacement_ends_an_outage(server):
    s = server(config="[service web]\nmin_instances = 2\n")
    s.call("REGISTER", "web", "10.0.0.1", 80, "ID", "old")
    s.call("DEREGISTER", "web", "old", "CRASHED")
    s.call("REGISTER", "web", "10.0.0.2", 80, "ID", "new")
    wait_until(lambda: alerts(s, "web") == ["crashed", "service_down", "removed", "service_up"])


@pytest.mark.extended
def test_a_dead_etcd_member_is_a_warning(cluster):
    c = cluster(nodes=1, members=3)

    def events():
        return [(e["event"], e["severity"]) for e in map(pairs, c[0].call("EVENTS")) if e["id"] == "etcd members"]

    c.etcd.members[2].kill()
    wait_until(lambda: events() == [("degraded", "warning")], 30)
    assert c[0].redis().info("cluster")["members_failing"] == 1


def test_every_node_shows_the_same_cause(cluster):
    c = cluster(nodes=2, options={"http.listen": "127.0.0.1:0"})
    for id, statuses in (("new", ["CRITICAL"]), ("old", ["PASSING", "CRITICAL"]), ("starting", [])):
        c[0].call("REGISTER", "web", "10.0.0.1", 80, "ID", id, "TTL", "1h", "CHECK", "ttl 1h")
        for status in statuses:
            c[0].call("REPORT", "web", id, status, "disk full")
    expected = [("critical", "ttl 1h: disk full")] * 2 + [("starting", None)]
    for node in c:
        wait_until(lambda: [(i["state"], i.get("cause")) for i in listed(node, "web")] == expected)
        with urllib.request.urlopen(f"http://{node.http}/v1/health/checks/web") as response:
            assert ["disk full" in check["Output"] for check in json.load(response)] == [True, True, False]


def outages(node):
    return {a["service"]: a["reason"] for a in map(pairs, node.call("ALERTS")) if a["event"] == "service_down"}


def test_every_node_says_why_a_service_is_down(cluster):
    c = cluster(nodes=2)
    c[0].call("REGISTER", "web", "10.0.0.1", 80, "ID", "a", "TTL", "1h", "CHECK", "ttl 1h")
    c[0].call("REPORT", "web", "a", "PASSING")
    c[0].call("REPORT", "web", "a", "CRITICAL", "disk full")
    c[0].call("REGISTER", "db", "10.0.0.2", 80, "ID", "b", "TTL", "1s")
    c[0].call("REGISTER", "mail", "10.0.0.3", 80, "ID", "c")
    c[0].call("DEREGISTER", "mail", "c", "CRASHED")
    expected = {"web": "a has failed: ttl 1h: disk full", "db": "b has not renewed its lease", "mail": "c has crashed"}
    for node in c:
        wait_until(lambda: outages(node) == expected)
        for service, reason in expected.items():
            assert reason in rollcall(node, "alerts", service).splitlines()[1]
            node.wait_log(f'level=warn event=service_down service={service} reason="{reason}"')
    c[0].call("REPORT", "web", "a", "PASSING")
    c[1].wait_log("event=service_up service=web")


@pytest.mark.extended
@pytest.mark.seconds(90)
def test_every_node_says_why_a_last_resort_has_failed(cluster):
    """The instance has no alert of its own, and only one node has its check's output."""
    c = cluster(nodes=2)
    with socket.create_server(("127.0.0.1", 0)) as listener:
        port = listener.getsockname()[1]
        c[0].call("REGISTER", "web", "127.0.0.1", port, "ID", "a", "TTL", "1h", "CHECK", f"tcp://:{port}")
        c.wait_answer("web", ["127.0.0.1"])
    for node in c:
        assert wait_until(lambda: outages(node), 60) == {"web": f"a has failed: tcp://:{port}: connection refused"}


def test_the_reason_of_an_outage_omits_the_body_of_a_response(server):
    s = server()
    s.call("REGISTER", "web", "10.0.0.1", 80, "ID", "a", "TTL", "1h", "CHECK", "ttl 1h")
    s.call("REPORT", "web", "a", "PASSING")
    s.call("REPORT", "web", "a", "CRITICAL", "HTTP 500: password", "PUBLIC", len("HTTP 500"))
    assert outages(s) == {"web": "a has failed: ttl 1h: HTTP 500"}


def active(node):
    return sorted(f"{a['event']} {a['service']}/{a['id'] or ''}" for a in map(pairs, node.call("ALERTS")))


def rollcall(node, *words):
    done = node.cli(*words)
    return done.stdout + done.stderr


def test_dismissal_ends_the_alerts_of_instances_that_are_gone_at_all_nodes(cluster):
    c = cluster(nodes=2)
    c[0].call("REGISTER", "db", "10.0.0.9", 80, "ID", "sick", "TTL", "1h", "CHECK", "ttl 1h initial=passing")
    c[0].call("REPORT", "db", "sick", "CRITICAL")
    for number in range(3):
        c[0].call("REGISTER", "web", f"10.0.0.{number + 1}", 80, "ID", f"i{number}")
    for number in range(3):
        c[0].call("DEREGISTER", "web", f"i{number}", "CRASHED")
    remaining = ["crashed web/i0", "crashed web/i1", "crashed web/i2", "critical db/sick", "service_down db/",
                 "service_down web/"]
    wait_until(lambda: all(active(node) == remaining for node in c))
    assert rollcall(c[1], "alerts", "web").splitlines()[1].split()[:4] == ["critical", "service_down", "web", "-"]

    assert "rollcall alerts dismiss" in rollcall(c[1], "alerts")
    assert c[1].cli("alerts", "dismiss", check=False).returncode == 2

    for words, ended in ((["deregister", "web", "i0"], ["crashed web/i0"]),
                         (["deregister", "web", "10.0.0.2"], ["crashed web/i1"]),
                         (["alerts", "dismiss", "*"], ["crashed web/i2", "service_down web/"])):
        rollcall(c[1], *words)
        remaining = [alert for alert in remaining if alert not in ended]
        wait_until(lambda: all(active(node) == remaining for node in c), what=f"{words} has ended {ended}")
    mistyped = c[0].cli("alerts", "dismiss", "wbe", check=False)
    assert mistyped.returncode == 1 and "no matching instance is gone and has an alert" in mistyped.stderr

    c[1].stop()
    c[1].start()
    wait_until(lambda: active(c[1]) == remaining)


def described(node):
    return sorted((a["event"], a["id"] or "", a["reason"], a["author"] or "") for a in map(pairs, node.call("ALERTS")))


@pytest.mark.parametrize("is_cluster", [False, True])
def test_a_restart_keeps_the_alerts_as_they_are(request, is_cluster):
    if is_cluster:
        c = request.getfixturevalue("cluster")(nodes=0)
        nodes = [c.add_leader("a"), c.add("b")]  # Only a leader saves the alerts.
    else:
        nodes = [request.getfixturevalue("server")(options={"store.type": "sqlite", "store.path": "{directory}/db"})]
    s = nodes[0]
    s.call("REGISTER", "web", "10.0.0.1", 80, "ID", "gone", "SOURCE", "a file")
    s.call("DEREGISTER", "web", "gone", "CRASHED")
    # Its alert outlasts the new checks, which have never passed. A restart must not give them a new allowance.
    s.call("REGISTER", "db", "10.0.0.2", 80, "ID", "new", "TTL", "1h", "CHECK", "ttl 1h")
    for status in ("PASSING", "CRITICAL"):
        s.call("REPORT", "db", "new", status, "no data")
    s.call("REGISTER", "db", "10.0.0.3", 80, "ID", "new", "TTL", "1h", "CHECK", "ttl 2h")
    s.call("REGISTER", "mail", "10.0.0.4", 80, "ID", "old", "TTL", "1h", "CHECK", "ttl 1h")
    for status in ("PASSING", "CRITICAL"):
        s.call("REPORT", "mail", "old", status, "disk full")
    before = described(s)
    assert [alert[:3] for alert in before if alert[1]] == [
        ("crashed", "gone", "a file"), ("critical", "new", "ttl 1h: no data"), ("critical", "old", "ttl 1h: disk full")]
    wait_until(lambda: described(nodes[-1]) == before)
    for node in nodes:
        node.stop()
        node.start()
        wait_until(lambda: [alert for alert in described(node) if alert[0] != "degraded"] == before, 20)
    assert "its alert has ended" in rollcall(s, "deregister", "web", "10.0.0.1")


def test_a_silence_says_whether_it_is_saved(cluster):
    def silences(node):
        return [(s["service"], s["author"], bool(s["saved"])) for s in map(pairs, node.call("SILENCE"))]

    c = cluster(nodes=2)
    assert rollcall(c[0], "silence", "db*", "1d12h") == rollcall(c[0], "silence", "brief*", "300ms") == ""
    wait_until(lambda: c.etcd.keys("/rollcall/settings/silence/") == ["/rollcall/settings/silence/db*"])
    c[1].stop()
    c[1].start()
    wait_until(lambda: silences(c[1]) == [("db*", "anonymous", True)])

    c.etcd.members[0].kill()
    done = c[0].cli("--timeout", "20s", "silence", "web*", "2h", check=False)
    assert done.returncode == 1 and "not saved" in done.stderr
    assert silences(c[0]) == [("db*", "anonymous", True), ("web*", "anonymous", False)]


@pytest.mark.extended
@pytest.mark.seconds(150)
def test_a_restart_within_the_start_allowance_loses_no_alert(server):
    s = server(options={"store.type": "sqlite", "store.path": "{directory}/db"})
    for service in "never", "late":
        s.call("REGISTER", service, "10.0.0.1", 80, "ID", "a", "TTL", 0, "CHECK", "ttl 1h")
        s.call("REPORT", service, "a", "CRITICAL", "no data")
    s.restart()
    s.call("REPORT", "late", "a", "PASSING")
    assert alerts(s, "never") == []
    wait_until(lambda: alerts(s, "never") == ["critical", "service_down"], deadline=90)
    assert alerts(s, "late") == []
