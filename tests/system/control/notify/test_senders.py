"""An alert is sent as long as any node of a cluster has a notifier for it, and only once for each notifier."""

import pathlib
import signal
import socket
import time

import pytest

from certificates import Authority, reload
from notifications import events_in, messages_in
from waiting import lasts, wait_until

SHORT = {"etcd.session": "3s", "etcd.max_staleness": "1s"}


def notifier(name, filters=""):
    return f"[notify {name}]\ntype = exec\ncommand = /usr/bin/tee -a {{directory}}/{name}\ngroup_wait = 0\n{filters}\n"


def sent(node, name, about=""):
    """Returns the events that `node` has sent through the notifier, such as "critical web/a"."""
    events = (f"{e['event']} {e['service'] or ''}/{e['id'] or ''}" for e in events_in(node.path(name)))
    return [event for event in events if about in event]


def report(node, service, status):
    """Another instance stays healthy, so there is no alert about its service."""
    if status == "CRITICAL":
        node.call("REGISTER", service, "10.0.0.2", 80, "ID", "spare", "TTL", "1h")
        node.call("REGISTER", service, "10.0.0.1", 80, "ID", "x", "TTL", "1h", "CHECK", "ttl 1h initial=passing")
    wait_until(lambda: node.cli("report", service, "x", status.lower(), check=False).returncode == 0)


def senders(c):
    return [node.node for node in c.running() if node.redis().info("notify")["notify_sender"]]


def wait_saved(c, text):
    wait_until(lambda: text in c.etcd.ctl("get", "--prefix", "/rollcall/state/all/notify/"), what="the state is saved")


def test_leader_without_notifiers_and_the_death_of_the_sender(cluster):
    c = cluster(nodes=0)
    leader = c.add_leader("z")
    a, b = (c.add(name, config=notifier("ops"), options=options) for name, options in (("a", SHORT), ("b", {})))
    wait_until(lambda: leader.call("SILENCE", "db", "1h") and b.call("SILENCE"), what="the silence has spread")
    report(leader, "db", "CRITICAL")
    report(leader, "web", "CRITICAL")
    wait_until(lambda: sent(a, "ops", "/x") == ["critical web/x"], what="the first node with the notifier sends")
    wait_saved(c, "\n1 ")
    assert senders(c) == ["a"]

    a.kill()
    report(leader, "mail", "CRITICAL")
    wait_until(lambda: sent(b, "ops", "/x") == ["critical mail/x"], what="the next one continues")
    wait_until(lambda: "degraded /node a" in sent(b, "ops"))
    report(leader, "web", "PASSING")
    leader.call("SILENCE", "db", 0)
    wait_until(lambda: sorted(sent(b, "ops", "/x")[1:]) == ["critical db/x", "passing web/x"])


def test_each_notifier_and_each_filter_is_served_once(cluster):
    c = cluster(nodes=0)
    a = c.add_leader("a", config=notifier("all") + notifier("team", "services = web"))
    b = c.add("b", config=notifier("all") + notifier("team", "services = db") + notifier("own"))
    for service in "web", "db":
        report(b, service, "CRITICAL")
    both = ["critical db/x", "critical web/x"]
    wait_until(lambda: sorted(sent(a, "all")) == both == sorted(sent(b, "own")))
    wait_until(lambda: sent(a, "team") == ["critical web/x"] and sent(b, "team") == ["critical db/x"])
    assert sent(b, "all") == []

    def saved():
        return sorted(key.split("/")[-2].split("@")[0] for key in c.etcd.keys("/rollcall/state/all/notify/"))

    wait_until(lambda: saved() == ["all", "own", "team", "team"])
    b.write("rollcalld.conf", "")
    reload(b)
    wait_until(lambda: saved() == ["all", "team"] and senders(c) == ["a"], what="only the unused state is deleted")


def test_alert_of_a_node_without_the_notifier(cluster, tmp_path):
    ca = Authority(tmp_path, "ca")
    pem, key = ca.issue(tmp_path / "b", days=10)
    c = cluster(nodes=0)
    a = c.add_leader("a", config=notifier("both") + notifier("ops"))
    b = c.add("b", config=notifier("both"),
              options={"http.tls_listen": "127.0.0.1:0", "http.tls_cert": pem, "http.tls_key": key})
    events = ["degraded /HTTPS certificate of node b", "restored /HTTPS certificate of node b"]
    wait_until(lambda: sent(a, "ops") == events[:1] == sent(b, "both"))
    ca.issue(tmp_path / "b")
    reload(b)
    wait_until(lambda: sent(a, "ops") == events == sent(b, "both"))
    assert sent(a, "both") == []


@pytest.mark.extended
def test_etcd_outage_reaches_every_notifier(cluster):
    """The sender of `ops` fails together with etcd, while the leader survives."""
    c = cluster(nodes=0, options={"etcd.stale_after": "2s"})
    a = c.add_leader("a", config=notifier("all"))
    b, last = (c.add(name, config=notifier("all") + notifier("ops")) for name in "bc")
    wait_until(lambda: senders(c) == ["a", "b"])
    b.kill()
    c.etcd.members[0].kill()
    wait_until(lambda: sent(a, "all", "/etcd") == ["degraded /etcd"] == sent(last, "ops", "/etcd"))
    assert sent(last, "all") == []


def test_last_leader_pages_for_a_service_during_an_etcd_outage(cluster):
    c = cluster(nodes=0, options={**SHORT, "etcd.stale_after": "5s"})
    leader, other = c.add_leader("b", config=notifier("ops")), c.add("a", config=notifier("ops"))
    wait_until(lambda: c.etcd.keys("/rollcall/state/all/alerting/a"))
    with socket.create_server(("127.0.0.1", 0)) as backend:
        leader.call("REGISTER", "web", *backend.getsockname(), "CHECK", "tcp:// interval=200ms timeout=1s")
        wait_until(lambda: leader.query_records(leader.name("web")))
        c.etcd.members[0].kill()
        wait_until(lambda: sent(leader, "ops", "/etcd"))  # Its session has run out by now.
    wait_until(lambda: "service_down web/" in sent(leader, "ops"))
    assert sent(other, "ops", "web") == []
    other.kill()
    wait_until(lambda: senders(c) == [], what="a node that may be cut off stops paging for services")


def report_etcd_outage(cluster, group_wait):
    """Returns a cluster whose etcd is paused, its last leader, which has reported that, and the other node."""
    c = cluster(nodes=0, options={**SHORT, "etcd.stale_after": "2s"})
    config = notifier("ops").replace("group_wait = 0", f"group_wait = {group_wait}")
    old, new = c.add_leader("a", config=config), c.add("b", config=config)
    wait_until(lambda: c.etcd.keys("/rollcall/state/all/alerting/b") and senders(c) == ["a"])
    c.etcd.members[0].pause()
    wait_until(lambda: sent(old, "ops") == ["degraded /etcd"])
    return c, old, new


@pytest.mark.extended
def test_the_end_of_an_outage_that_changes_the_leader_is_sent_once(cluster):
    c, old, new = report_etcd_outage(cluster, "2s")
    old.signal(signal.SIGSTOP)  # It must lose the election.
    c.etcd.members[0].resume()
    wait_until(lambda: new.redis_unix().info("cluster")["leader"] == "b")
    old.signal(signal.SIGCONT)
    wait_until(lambda: senders(c) == ["b"])
    report(new, "web", "CRITICAL")
    wait_until(lambda: sent(new, "ops", "web") and sent(old, "ops", "restored /etcd"))
    assert sent(new, "ops", "/etcd") == []


@pytest.mark.extended
def test_a_node_that_stops_leaves_the_end_of_an_outage_to_the_next(cluster):
    c, old, new = report_etcd_outage(cluster, "4s")
    new.signal(signal.SIGSTOP)  # It must lose the election.
    c.etcd.members[0].resume()
    old.wait_log("event=fresh")
    wait_until(lambda: c.etcd.keys("/rollcall/leader"))
    report(old, "web", "CRITICAL")
    wait_saved(c, " web ")
    new.signal(signal.SIGCONT)
    old.stop()
    wait_until(lambda: sent(old, "ops", "restored /etcd") + sent(new, "ops", "restored /etcd"), 20)


@pytest.mark.extended
def test_a_new_sender_continues_the_group_wait(cluster):
    c = cluster(nodes=0)
    config = notifier("ops").replace("group_wait = 0", "group_wait = 6s")
    old, new = c.add_leader("a", config=config), c.add("b", config=config)
    report(old, "web", "CRITICAL")
    old.stop()
    wait_until(lambda: senders(c) == ["b"])
    takeover_us = time.time() * 1e6
    message = wait_until(lambda: messages_in(new.path("ops")))[0]
    assert message["time_us"] - message["events"][0]["time_us"] > 5.9e6, "a brief failure would be sent"
    assert message["time_us"] - takeover_us < 5e6, "the wait has begun again"


def test_a_restart_of_a_node_sends_nothing(cluster):
    c = cluster(nodes=0)
    a, b = c.add_leader("a", config=notifier("ops")), c.add("b")
    b.stop()
    a.wait_log("node_left")
    report(a, "web", "CRITICAL")
    wait_until(lambda: "critical web/x" in sent(a, "ops"))
    b.start()
    report(b, "web", "PASSING")
    wait_until(lambda: "passing web/x" in sent(a, "ops"))
    assert sent(a, "ops", "/node") == []


@pytest.mark.extended
def test_a_typo_on_every_node_is_one_message(cluster):
    c = cluster(nodes=0)
    config = notifier("ops").replace("group_wait = 0", "group_wait = 3s")
    nodes = [c.add_leader("a", config=config), c.add("b", config=config), c.add("c", config=config)]
    valid = [pathlib.Path(node.path("rollcalld.conf")).read_text() for node in nodes]
    for node in nodes:
        node.write("rollcalld.conf", "typo\n")
        reload(node, "reload_failed")
    events = [f"degraded /configuration of node {name}" for name in "abc"]
    wait_until(lambda: sorted(sent(nodes[0], "ops")) == events)
    assert len(nodes[0].wait_log("event=notified")) == 1  # The server logs that after the receiver has finished.

    for node, text in zip(nodes, valid):
        node.write("rollcalld.conf", text)
    wait_until(lambda: len(sent(nodes[0], "ops", "restored")) == 3)
    assert sent(nodes[1], "ops") == sent(nodes[2], "ops") == []


@pytest.mark.soak
@pytest.mark.seconds(180)
def test_a_node_that_starts_without_etcd_says_so(cluster):
    c = cluster(nodes=0)
    a = c.add_leader("a", config=notifier("ops"))
    a.stop()
    c.etcd.stop()
    a.launch()
    assert lasts(lambda: not sent(a, "ops"), 70)
    wait_until(lambda: sent(a, "ops") == ["degraded /etcd"])
    c.etcd.start()
    wait_until(lambda: sent(a, "ops") == ["degraded /etcd", "restored /etcd"], deadline=60)
