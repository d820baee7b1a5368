"""Restart with the SQLite store: which state is restored, and which instances must pass their checks again."""

import contextlib
import json
import sqlite3
import subprocess
import sys

import pytest

import store_file
from http_target import HttpTarget
from listing import check, instance, state
from store_kills import new_server
from waiting import wait_until

NAME = "all.web.service.local"
LEASE_S = 300


@pytest.fixture
def store_server():
    """A running server with the SQLite store."""
    s = new_server()
    s.start()
    yield s
    if s.is_running():
        s.stop()
    s.clean()


def age(server, seconds):
    """Backdates the stored timestamps to simulate downtime."""
    with store_file.edit(server.path("registry.db")) as db:
        db.execute("UPDATE server SET alive_ms = alive_ms - ?1, boot_ms = boot_ms - ?1", (seconds * 1000,))
        # On a machine that has just started, a long downtime includes a reboot.
        db.execute("UPDATE server SET boot_id = '' WHERE boot_ms < 0")


def restart(server, after_s=0, kill=False):
    if kill:
        server.kill()
        server.process = None
    server.stop()
    if after_s:
        age(server, after_s)
    server.expected_status = 0
    server.start()


def rows(server, service="web"):
    return [dict(zip(item[::2], item[1::2])) for item in server.call("LIST", service)]


@pytest.fixture
def checked(store_server):
    """Yields (server, target) with the passing instances "a" and "b". The target then stops responding, so a passing
    state after a restart can only come from the store."""
    s = store_server
    with HttpTarget() as target:
        spec = f"http://127.0.0.1:{target.port}/ interval=10m timeout=10m"
        s.call("REGISTER", "web", "10.0.0.1", 80, "ID", "a", "TTL", f"{LEASE_S}s", "CHECK", spec)
        s.call("REGISTER", "web", "10.0.0.2", 80, "ID", "b", "TTL", f"{LEASE_S}s", "CHECK", spec)
        wait_until(lambda: state(s, "web", "a") == state(s, "web", "b") == "passing")
        target.delay_s = 60
        yield s, target
        target.delay.set()


@pytest.mark.parametrize("kill", [False, True])
def test_passing_instances_are_served_immediately(checked, kill):
    s, target = checked
    restart(s, LEASE_S // 2, kill)
    assert sorted(s.query_records(NAME, "A")) == ["10.0.0.1", "10.0.0.2"]
    assert target.counts == {200: 2}, "a check was answered after the restart"
    assert [r["state"] for r in rows(s)] == ["passing", "passing"]


def test_failing_check_overrides_the_restored_state(checked):
    """A restored instance becomes critical after `fall` failures, like any other."""
    s, target = checked
    s.call("REGISTER", "web", "10.0.0.3", 80, "ID", "c", "CHECK",
           f"http://127.0.0.1:{target.port}/ interval=100ms timeout=5s fall=2")
    target.delay.set()
    wait_until(lambda: state(s, "web", "c") == "passing")
    target.status = 500
    restart(s)
    wait_until(lambda: state(s, "web", "c") == "critical")


def test_long_downtime_keeps_health_and_tags_until_the_first_result(store_server):
    s = store_server
    with HttpTarget() as target:
        spec = f"http://127.0.0.1:{target.port}/ interval=10m timeout=10m"
        s.call("REGISTER", "web", "10.0.0.1", 80, "ID", "a", "CHECK", spec, "CHECK", f"{spec} tag=primary")
        wait_until(lambda: s.query_records("primary.web.service.local", "A") == ["10.0.0.1"])
        target.delay_s, target.status = 60, 500
        restart(s, 86400)
        assert s.query_records(NAME, "A") == s.query_records("primary.web.service.local", "A") == ["10.0.0.1"]
        target.delay.set()
        wait_until(lambda: [(r["state"], r["tags"]) for r in rows(s)] == [("critical", [])])


@pytest.mark.parametrize("last_heartbeat_s, has_crashed, is_long", [(55, True, False), (200, True, True),
                                                                    (55, False, True)])
def test_time_since_the_last_heartbeat_of_a_crashed_server_is_no_downtime(store_server, last_heartbeat_s, has_crashed,
                                                                          is_long):
    s = store_server
    with HttpTarget() as target:
        spec = f"http://127.0.0.1:{target.port}/ interval=10m fall=3"
        s.call("REGISTER", "web", "10.0.0.1", 80, "ID", "a", "TTL", "50s", "CHECK", spec)
        wait_until(lambda: state(s, "web", "a") == "passing")
        s.stop()
        age(s, last_heartbeat_s)
        if has_crashed:
            crash = "import os, sqlite3, sys; db = sqlite3.connect(sys.argv[1]); db.execute('VACUUM'); os._exit(0)"
            subprocess.run([sys.executable, "-c", crash, s.path("registry.db")], check=True)
        target.status = 500
        s.start()
        wait_until(lambda: "500" in check(s, "web", "a")[1])
        assert check(s, "web", "a")[0] == ("critical" if is_long else "passing")


def test_critical_instance_stays_critical(store_server):
    s = store_server
    s.call("REGISTER", "web", "10.0.0.1", 80, "ID", "bad", "CHECK", "ttl 1h")
    s.call("REGISTER", "web", "10.0.0.2", 80, "ID", "warned", "CHECK", "ttl 1h")
    s.call("REPORT", "web", "bad", "CRITICAL", "out of memory")
    s.call("REPORT", "web", "warned", "WARNING")
    assert s.query_records(NAME, "A") == ["10.0.0.2"]
    restart(s)
    assert {r["id"]: r["state"] for r in rows(s)} == {"bad": "critical", "warned": "warning"}
    assert s.query_records(NAME, "A") == ["10.0.0.2"]
    assert check(s, "web", "bad")[0] == "critical"


def test_latest_health_state_is_restored(store_server):
    """Changes of state are stored, too."""
    s = store_server
    s.call("REGISTER", "web", "10.0.0.1", 80, "ID", "a", "CHECK", "ttl 1h")
    for word in ("PASSING", "CRITICAL"):
        s.call("REPORT", "web", "a", word)
    restart(s, kill=True)
    assert s.query_records(NAME, "A") == []
    s.call("REPORT", "web", "a", "PASSING")
    restart(s, kill=True)
    assert s.query_records(NAME, "A") == ["10.0.0.1"]


@pytest.mark.parametrize("kill", [False, True])
def test_registry_contents_are_preserved(store_server, kill):
    s = store_server
    words = ["WEIGHT", 7, "PRIORITY", 3, "TAG", "blue", "TAG", "v 2", "META", "k", "a=b \u00fc\n\"x\"", "META", "empty",
             "", "PORT", "metrics", "9100", "PORT", "log", "514/udp", "TTL", "10m"]
    s.call("REGISTER", "Web_1", "10.0.0.1,2001:db8::1", 80, "ID", "full", *words)
    for n in (5, 3, 9):
        s.call("REGISTER", "web", f"10.0.0.{n}", 80, "ID", f"i{n}")
    s.call("REGISTER", "web", "10.0.0.7", 80, "ID", "forever", "TTL", 0)
    s.call("DRAIN", "web", "i3")
    s.call("REGISTER", "web", "10.0.0.55", 81, "ID", "i5")  # an update keeps the list position
    s.call("REGISTER", "web", "10.0.0.8", 80, "ID", "gone")
    s.call("DEREGISTER", "web", "gone", "HOLD", "10m")
    before, full = rows(s), rows(s, "web-1")
    services = [x[1] for x in s.call("LIST")]
    revision = s.redis().info("registry")["revision"]
    restart(s, LEASE_S // 2, kill)
    assert s.redis().info("registry")["revision"] >= revision
    assert [x[1] for x in s.call("LIST")] == services == ["Web_1", "web"]
    shown = ("id", "address", "port", "state", "weight", "priority", "tags", "meta", "ports", "lease_ms", "checks")
    for old, new in zip(before + full, rows(s) + rows(s, "web-1"), strict=True):
        assert {k: new[k] for k in shown} == {k: old[k] for k in shown}
        # The lease restarts in full. It would be 150 s shorter if the downtime counted.
        assert new["remaining_ms"] is None if new["id"] == "forever" \
            else new["lease_ms"] - 100000 < new["remaining_ms"] <= new["lease_ms"]
    assert [r["id"] for r in rows(s)] == ["i5", "i3", "i9", "forever"]
    assert state(s, "web", "i3") == "draining"
    with pytest.raises(Exception, match="is blocked from re-registering for"):
        s.call("REGISTER", "web", "10.0.0.8", 80, "ID", "gone")
    assert s.call("REGISTER", "web", "10.0.0.10", 80, "ID", "new")[2] > revision
    assert s.call("DRAIN", "web", "i3", "OFF") == 0 and state(s, "web", "i3") == "passing"


def test_draining_and_permanent_instances_survive_long_downtime(store_server):
    s = store_server
    s.call("REGISTER", "web", "10.0.0.1", 80, "ID", "forever", "TTL", 0)
    s.call("REGISTER", "web", "10.0.0.2", 80, "ID", "draining")
    s.call("DRAIN", "web", "draining")
    restart(s, 86400)
    assert [(r["id"], r["state"]) for r in rows(s)] == [("forever", "passing"), ("draining", "draining")]
    assert s.query_records(NAME, "A") == ["10.0.0.1"]


def test_reregistration_block_uses_wall_clock_time(store_server):
    """Downtime counts towards the duration of the block."""
    s = store_server
    s.call("REGISTER", "web", "10.0.0.1", 80, "ID", "a")
    s.call("DEREGISTER", "web", "a", "HOLD", "10m")
    s.stop()
    with store_file.edit(s.path("registry.db")) as db:
        assert db.execute("UPDATE hold SET until_ms = until_ms - 600000").rowcount == 1
    s.start()
    assert s.call("REGISTER", "web", "10.0.0.1", 80, "ID", "a")[0] == "a"


def test_unrenewed_leases_expire_after_a_restart(store_server):
    s = store_server
    s.call("REGISTER", "web", "10.0.0.1", 80, "ID", "a", "TTL", "4s")
    restart(s)
    assert s.query_records(NAME, "A") == ["10.0.0.1"] and 1 <= instance(s, "web", "a")["remaining_ms"] <= 4000
    wait_until(lambda: instance(s, "web", "a") is None)
    restart(s)
    assert instance(s, "web", "a") is None


def test_revision_is_preserved_with_an_empty_registry(store_server):
    s = store_server
    s.call("REGISTER", "web", "10.0.0.1", 80, "ID", "a")
    s.call("DEREGISTER", "web", "a")
    revision = s.redis().info("registry")["revision"]
    restart(s, kill=True)
    assert s.call("REGISTER", "web", "10.0.0.1", 80, "ID", "a")[2] > revision


# ── static instances ──

@pytest.fixture
def static_instances(tmp_path):
    """Yields (server, service file) with "a" and "c" passing and "b" draining. Further probes get no response."""
    directory = tmp_path / "services.d"
    directory.mkdir()
    s = new_server(options={"registry.services_dir": str(directory)})
    with HttpTarget() as target:
        spec = f"http://127.0.0.1:{target.port}/ interval=10m timeout=10m"
        (directory / "web.json").write_text(json.dumps({"services": {"web": [
            {"id": id, "address": f"10.0.0.{n}", "port": 80, "check": spec} for n, id in enumerate("abc", 1)]}}))
        s.start()
        wait_until(lambda: [state(s, "web", id) for id in "abc"] == ["passing"] * 3)
        s.call("DRAIN", "web", "b", "REASON", "new disk")
        target.delay_s = 60
        yield s, directory / "web.json"
        target.delay.set()
        s.stop()
        s.clean()


@pytest.mark.parametrize("downtime_s, kill", [(LEASE_S // 2, False), (LEASE_S // 2, True), (86400, False)])
def test_static_instances_are_served_immediately(static_instances, downtime_s, kill):
    s, path = static_instances
    wait_until(lambda: s.call("INFO", "store")["store_waiting"] == 0)  # health state is saved asynchronously
    restart(s, downtime_s, kill)
    assert sorted(s.query_records(NAME, "A")) == ["10.0.0.1", "10.0.0.3"]
    assert [r["state"] for r in rows(s)] == ["passing", "draining", "passing"]
    assert [drain["reason"] for drain in json.loads(s.cli("ls", "--overrides", "--json").stdout)] == ["new disk"]


def test_state_of_removed_static_instances_is_deleted(static_instances):
    s, path = static_instances
    content = json.loads(path.read_text())
    del content["services"]["web"][0]
    path.write_text(json.dumps(content))
    restart(s)
    assert [r["id"] for r in rows(s)] == ["b", "c"]
    s.stop()
    with contextlib.closing(sqlite3.connect(s.path("registry.db"))) as db:
        assert sorted(id for id, in db.execute("SELECT id FROM static_health")) == ["b", "c"]
    s.expected_status = 0
    s.start()


def test_static_instance_state_is_deleted_without_a_restart(static_instances):
    """Otherwise a later instance with the same ID would inherit the draining state."""
    s, path = static_instances
    before = path.read_text()
    path.write_text('{"services": {}}')
    wait_until(lambda: rows(s) == [])
    s.stop()
    path.write_text(before)
    s.expected_status = 0
    s.start()
    assert [r["state"] for r in rows(s)] == ["starting"] * 3
