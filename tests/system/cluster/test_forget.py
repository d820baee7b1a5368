"""A node that is removed on purpose raises no alert and leaves no trace."""

import json

import pytest
import redis

from waiting import wait_until

SHORT = {"etcd.session": "2s", "etcd.max_staleness": "1s", "etcd.node_grace": "2s"}


def states(node):
    status = json.loads(node.cli("status", "cluster", "--json").stdout)
    return {n["name"]: n["state"] for n in status["cluster"]["nodes"]}


def events(node, subject):
    found = (dict(zip(e[::2], e[1::2])) for e in node.call("EVENTS"))
    return [e["event"] for e in found if e["id"] == subject]


def test_forgotten_before_the_stop(cluster):
    c = cluster(nodes=0)
    a, b = c.add("a"), c.add("b")
    assert "will be forgotten when it stops" in b.cli("forget", "b").stdout
    assert c.etcd.keys("/rollcall/state/all/forgotten/b")
    wait_until(lambda: states(a) == {"a": "live", "b": "leaving"}, what="the mark is shown")
    b.stop()
    wait_until(lambda: states(a) == {"a": "live"}, what="the node is not listed")
    assert events(a, "node b") == []

    b.start()
    wait_until(lambda: not c.etcd.keys("/rollcall/state/all/forgotten/b"), what="the new process deletes the mark")
    b.stop()
    wait_until(lambda: events(a, "node b") == ["degraded"], what="the node is monitored again")


def test_forgotten_after_a_crash(cluster):
    c = cluster(nodes=0, options=SHORT)
    a, b = c.add("a"), c.add("b", config="[notify log]\ntype = exec\ncommand = /bin/true\n")
    b.call("REGISTER", "web", "10.0.0.1", 80, "ID", "w")
    wait_until(lambda: c.etcd.keys("/rollcall/state/all/alerting/b"), what="the node has announced its notifier")
    b.kill()
    wait_until(lambda: events(a, "node b") == ["degraded"], what="the alert is raised")
    for _ in range(2):
        wait_until(lambda: a.cli("forget", "b", check=False).stdout == "forgot node b\n", what="it is forgotten")
    wait_until(lambda: states(a) == {"a": "live"}, what="the node is not listed")
    assert a.query_records(a.name("web"), "A") == ["10.0.0.1"]
    wait_until(lambda: events(a, "node b") == ["degraded", "removed"], what="the alert is resolved")
    wait_until(lambda: len([key for key in c.etcd.keys("/rollcall/") if key.endswith("/b")]) == 1,
               what="only the mark remains")
    assert sorted(states(c.add("late"))) == ["a", "late"]
    for name, message in (("typo", 'unknown node "typo"'), ("a/b", "invalid")):
        with pytest.raises(redis.ResponseError, match=message):
            a.call("FORGET", name)


def test_standalone_server_refuses(server):
    assert "not part of a cluster" in server().cli("forget", "a", check=False).stderr
