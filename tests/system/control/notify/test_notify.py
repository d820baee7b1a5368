"""Each alert is sent once, even across crashes, upgrades and leader changes."""

import contextlib
import re
import socket
import sqlite3

import pytest

import store_file
from notifications import messages_in
from ports import free_port
from waiting import wait_until

CONFIG = """
[notify ops]
type = exec
command = /usr/bin/tee -a {directory}/received
group_wait = 300ms
"""
SQLITE = {"store.type": "sqlite", "store.path": "{directory}/registry.db"}


def messages(s):
    return messages_in(s.path("received"))


def notified(s):
    """Returns the events of each message: [["service_down web", "critical web/a"], ...]."""
    return [[f"{e['event']} {e['service'] or ''}" + (f"/{e['id']}" if e["id"] else "") for e in m["events"]]
            for m in messages(s)]


def event(words):
    return dict(zip(words[::2], words[1::2]))


def report(s, status):
    wait_until(lambda: s.call("REPORT", "web", "a", status, "disk full") in (True, "OK"), what="the report is accepted")


def register(s):
    s.call("REGISTER", "web", "10.0.0.1", 80, "ID", "a", "TTL", "1h", "CHECK", "ttl 1h")
    report(s, "PASSING")


FAILED, RESOLVED = ["service_down web", "critical web/a"], ["passing web/a", "service_up web"]


def test_crash_does_not_duplicate_alerts(server):
    """After the restart, the check reports the same failure again."""
    s = server(config=CONFIG, options=SQLITE)
    register(s)
    report(s, "CRITICAL")
    wait_until(lambda: notified(s) == [FAILED], what="the alert is sent")
    wait_until(lambda: s.call("NOTIFY")[0][3] == 1, what="the delivery is recorded")
    s.call("REGISTER", "db", "10.0.0.2", 80)  # ensures that the notification state is committed
    s.kill()
    s.expected_status = 0
    s.start()
    report(s, "CRITICAL")
    s.call("REGISTER", "mail", "10.0.0.1", 80, "ID", "a", "TTL", "1h", "CHECK", "ttl 1h")
    s.call("REPORT", "mail", "a", "PASSING")
    s.call("REPORT", "mail", "a", "CRITICAL")
    wait_until(lambda: notified(s) == [FAILED, ["service_down mail", "critical mail/a"]],
               what="only the new alert is sent")
    report(s, "PASSING")
    wait_until(lambda: notified(s)[2:] == [RESOLVED], what="the recovery is sent")
    assert [event(e)["event"] for e in s.call("EVENTS", "web")] == ["critical", "service_down", "passing", "service_up"]
    assert messages(s)[0]["events"][0]["reason"] == "a has failed: ttl 1h: disk full"
    assert s.log().count("event=service_down service=web") == 1


def test_alert_is_resolved_after_an_upgrade(server):
    s = server(config=CONFIG, dns=f"127.0.0.1:{free_port()}", registry=f"127.0.0.1:{free_port()}",
               http=f"127.0.0.1:{free_port()}")
    register(s)
    report(s, "CRITICAL")
    wait_until(lambda: notified(s) == [FAILED], what="the alert is sent")
    wait_until(lambda: s.call("NOTIFY")[0][3] == 1, what="the delivery is recorded")
    s.replace()
    report(s, "PASSING")
    wait_until(lambda: notified(s) == [FAILED, RESOLVED], what="the recovery is sent")


def test_alert_is_resolved_by_a_new_leader(cluster):
    c = cluster(nodes=0)
    for name in ("n0", "n1"):
        c.add(name, config=CONFIG)
    register(c[0])
    report(c[0], "CRITICAL")
    wait_until(lambda: notified(c[0]) + notified(c[1]) == [FAILED], what="one node sends the alert")
    leader, other = (c[0], c[1]) if notified(c[0]) else (c[1], c[0])
    wait_until(lambda: leader.call("NOTIFY")[0][3] == 1, what="the delivery is recorded")
    assert [event(n.call("EVENTS")[0])["reason"] for n in c] == ["ttl 1h: disk full"] * 2
    leader.stop()
    report(other, "PASSING")
    wait_until(lambda: "service_up web" in sum(notified(other), []), what="the new leader sends the recovery")
    assert [n for n in sum(notified(other), []) if leader.node not in n] == RESOLVED and notified(leader) == [FAILED]


def test_crashed_instance_is_reported_at_every_node(cluster):
    c = cluster(nodes=0)
    for name in ("n0", "n1"):
        c.add(name, config=CONFIG)
    register(c[0])
    assert c[1].call("DEREGISTER", "web", "a", "CRASHED") == 1
    wait_until(lambda: notified(c[0]) + notified(c[1]) == [["service_down web", "crashed web/a"]], what="it is sent")
    for node in c:
        wait_until(lambda: "its process ended unexpectedly" in node.cli("explain", "web", check=False).stdout)
    c[0].call("REGISTER", "web", "10.0.0.1", 80, "ID", "a", "TTL", "1h")
    wait_until(lambda: RESOLVED in notified(c[0]) + notified(c[1]), what="the recovery is sent")


def test_notifier_without_grouping_reports_every_crash(server):
    s = server(config=CONFIG.replace("300ms", "0\nevents = crashed"))
    for count in (1, 2):
        register(s)
        s.call("DEREGISTER", "web", "a", "CRASHED")
        wait_until(lambda: notified(s) == [["crashed web/a"]] * count, what="the crash is sent")
        wait_until(lambda: s.call("NOTIFY")[0][3] == count, what="the delivery is recorded")


def test_crash_loop_is_reported_although_the_instance_is_served(server):
    # A loop is one alert, so a message about an earlier crash would be the only one.
    s = server(config=CONFIG.replace("300ms", "5s") + "events = crashed\n", options=SQLITE)
    registration = ("REGISTER", "web", "10.0.0.1", 80, "ID", "a", "TTL", "1h", "SOURCE", "container web1 on app1")
    s.call(*registration)
    for _ in range(3):
        s.call("DEREGISTER", "web", "a", "CRASHED")
        s.call(*registration)
    wait_until(lambda: "container web1 on app1, 3 times in a row" in str(messages(s)), what="the loop is sent")
    assert re.search(r"is served, passing for \w+: it is in a crash loop", s.cli("explain", "web").stdout)
    s.restart()
    assert "it is in a crash loop" in s.cli("explain", "web").stdout
    s.call("DEREGISTER", "web", "a", "CRASHED")
    assert "4 times in a row" in s.cli("events", "web").stdout


def test_crash_in_maintenance_raises_an_alert_only_for_a_new_instance(server):
    s = server()
    register(s)
    assert "CRASHED takes no value" in s.redis_cli("DEREGISTER", "web", "a", "CRASHED", "1", check=False)
    s.call("HOST", "10.0.0.1", "DRAIN")
    assert s.call("DEREGISTER", "web", "a", "CRASHED") == 1 and s.call("EVENTS") == []
    register(s)
    s.call("DEREGISTER", "web", "a", "CRASHED")
    assert event(s.call("EVENTS")[0])["event"] == "crashed"


def test_surviving_node_reports_an_etcd_outage(cluster):
    """The leader fails together with etcd. The surviving node joined later but still has the event history."""
    c = cluster(nodes=0, options={"etcd.stale_after": "2s"})
    first = c.add("n0", config=CONFIG)
    register(first)
    report(first, "CRITICAL")
    wait_until(lambda: c.etcd.keys("/rollcall/state/history"), what="the history is in etcd")
    last = c.add("n1", config=CONFIG)
    assert [event(e)["event"] for e in last.call("EVENTS")] == ["critical", "service_down"]
    first.kill()
    c.etcd.members[0].kill()
    wait_until(lambda: notified(last) == [["degraded /etcd"]], what="the etcd outage is reported")


def test_mass_failure_is_grouped(server):
    """A thousand failures produce one message. A hung notifier blocks neither other notifiers nor DNS."""
    with socket.create_server(("127.0.0.1", 0)) as silent:
        hang = f"[notify hang]\ntype = webhook\nurl = http://127.0.0.1:{silent.getsockname()[1]}/\ngroup_wait = 0\n"
        s = server(config=CONFIG.replace("300ms", "2s") + hang)
        names = [(f"web{i % 100}", f"i{i}") for i in range(1000)]
        pipe = s.redis().pipeline(transaction=False)
        for service, id in names:
            pipe.execute_command("REGISTER", service, "10.0.0.1", 80, "ID", id, "CHECK", "ttl 1h")
            pipe.execute_command("REPORT", service, id, "PASSING")
        pipe.execute()
        for service, id in names:
            pipe.execute_command("REPORT", service, id, "CRITICAL")
        pipe.execute()
        wait_until(lambda: s.query_records("web1.service.local", "A") == [] and messages(s),
                   what="the failure is reported")
        assert [m["counts"] for m in messages(s)] == [{"critical": 1000, "service_down": 100}]
        assert [(n[1], n[3], n[7]) for n in s.call("NOTIFY")] == [("ops", 1, 0), ("hang", 0, 1100)]


def saved_state(s):
    """Returns the key-value state in the database of a stopped server."""
    with contextlib.closing(sqlite3.connect(s.path("registry.db"))) as db:
        return dict(db.execute("SELECT key, value FROM kv"))


@pytest.mark.parametrize("first_line", [b"version 2\n", b"version 10\n", b""])
def test_state_of_an_unknown_version_is_reported_and_left_unchanged(server, first_line):
    s = server(config=CONFIG, options=SQLITE)
    register(s)
    report(s, "CRITICAL")
    wait_until(lambda: s.call("NOTIFY")[0][3] == 1, what="the delivery is recorded")
    s.stop()
    saved = saved_state(s)
    assert sorted(saved) == ["all/notify/ops/00", "history/0000000000", "history/0000000001"]
    assert all(value.startswith(b"version 1\n") for value in saved.values())
    unknown = {key: value.replace(b"version 1\n", first_line) for key, value in saved.items()}
    unknown["all/silence/db"] = first_line + b"9999999999999999 without an author"
    with store_file.edit(s.path("registry.db")) as db:
        db.executemany("INSERT OR REPLACE INTO kv (key, value) VALUES (?, ?)", unknown.items())

    s.start()
    for key in unknown:
        s.wait_log(f"event=alert_state_unsupported key={key} ")
    assert s.call("SILENCE") == [] and s.call("EVENTS") == []
    s.call("REGISTER", "mail", "10.0.0.1", 80, "ID", "a", "TTL", "1h", "CHECK", "ttl 1h")
    s.call("REPORT", "mail", "a", "PASSING")
    s.call("REPORT", "mail", "a", "CRITICAL")
    wait_until(lambda: "critical mail/a" in sum(notified(s), []), what="alerts are still sent")
    s.call("SILENCE", "mail", "1h")
    s.stop()
    assert saved_state(s) == unknown
    s.start()
    assert [event(silence)["service"] for silence in s.call("SILENCE")] == ["mail"]


def test_silence_of_an_unknown_version_replaces_the_known_one(cluster):
    """Otherwise the leader would delete the key when the silence that it knows expires."""
    c = cluster(nodes=2)
    key = "/rollcall/state/all/silence/web"
    c.etcd.ctl("put", key, "version 1\n9999999999999999 without an author")
    wait_until(lambda: all(node.call("SILENCE") for node in c), what="all nodes have the silence")
    c.etcd.ctl("put", key, "version 2\nforever")
    for node in c:
        node.wait_log("event=alert_state_unsupported key=all/silence/web ")
        assert node.call("SILENCE") == []
    assert c.etcd.ctl("get", "--print-value-only", key) == "version 2\nforever\n"
