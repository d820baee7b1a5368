"""Graceful upgrade: `rollcalld --replace` takes over from a running server without interrupting service."""

import json
import socket
import threading
import time
import urllib.request

import pytest
import redis

from event_stream import EventStream
from http_target import HttpTarget
from listing import ids, instance, pairs, state
from ports import free_port
from steady_load import SteadyLoad
from upgrade import NAME, STORES, addresses
from upstream import ADDRESS, Upstream, drop
from waiting import TIMEOUT_S, wait_until


def replaced_under_load(s):
    s.call("REGISTER", "web", "10.0.0.1", 80, "TTL", 0)
    wait_until(lambda: s.query_records(NAME, "A"), what="the service resolves")
    with SteadyLoad(s, NAME) as load:
        pids = [s.pid]
        for _ in range(3):
            s.replace()
            pids.append(s.pid)
            load.more(1000)
    print(f"{load.questions} queries and {load.calls} calls in {load.seconds:.1f} s, "
          f"{sum(map(len, load.acknowledged.values()))} registrations, {load.connections} connections")
    assert len(set(pids)) == 4
    assert (load.lost, load.wrong, load.lost_calls, load.errors) == (0, 0, [], [])
    assert load.connections > 4, "the upgrades caused no reconnections"
    for service, acknowledged in load.acknowledged.items():
        assert set(acknowledged) <= ids(s, service)


@pytest.mark.extended
@pytest.mark.parametrize("store", STORES)
def test_repeated_upgrades_under_load(server, store):
    replaced_under_load(server(options=STORES[store], **addresses()))


def test_cluster_node_upgrades_under_load(cluster):
    c = cluster(nodes=1)
    replaced_under_load(c.add("n9", **addresses()))


@pytest.mark.parametrize("store", STORES)
def test_state_is_preserved(server, store):
    s = server(options=STORES[store], **addresses())
    s.call("REGISTER", "web", "10.0.0.2", 81, "ID", "b", "TAG", "v2", "META", "zone", "z1", "TTL", 0)
    s.call("REGISTER", "web", "10.0.0.1", 80, "ID", "a", "TTL", "1h", "CHECK", "ttl 1h")
    s.call("REPORT", "web", "a", "PASSING")
    s.call("REGISTER", "web", "10.0.0.3", 80, "ID", "gone")
    s.call("DEREGISTER", "web", "gone", "HOLD", "1h")
    s.call("DRAIN", "web", "b")
    s.call("REGISTER", "db", "10.0.0.4", 80, "ID", "a", "CHECK", "ttl 1h")
    s.call("REPORT", "db", "a", "PASSING")
    s.call("REPORT", "db", "a", "CRITICAL", "disk")
    s.call("SILENCE", "db-*", "2h", "a move")
    events = s.call("EVENTS")
    before, registry = s.call("LIST", "web"), s.redis().info("store")["registry_id"]
    s.replace()
    after = s.call("LIST", "web")
    assert [pairs(i)["id"] for i in after] == [pairs(i)["id"] for i in before]
    assert state(s, "web", "a") == "passing" and state(s, "web", "b") == state_of(before, "b")
    with pytest.raises(redis.ResponseError, match="is blocked from re-registering for"):
        s.call("REGISTER", "web", "10.0.0.3", 80, "ID", "gone")
    assert s.redis().info("store")["registry_id"] == registry
    assert [pairs(e)["event"] for e in events] == ["critical", "service_down"] and s.call("EVENTS") == events
    assert [(pairs(x)["service"], pairs(x)["note"]) for x in s.call("SILENCE")] == [("db-*", "a move")]
    assert s.query_records(NAME, "A") == ["10.0.0.1"]


@pytest.mark.parametrize("store", STORES)
def test_remaining_lease_time_is_preserved(server, store):
    s = server(options=STORES[store], **addresses())

    def left(id):
        return instance(s, "web", id)["remaining_ms"] / 1000

    s.call("REGISTER", "web", "10.0.0.1", 81, "ID", "late", "TTL", "6s")
    s.call("REGISTER", "web", "10.0.0.1", 82, "ID", "a", "TTL", "1h")
    wait_until(lambda: left("a") <= 3598, what="part of the lease has elapsed")
    began = time.monotonic()
    s.replace()
    assert 3000 < left("a") <= 3598
    assert 5 >= left("late") > 4.9 - (time.monotonic() - began), "its client has 5 s to reconnect"
    s.call("RENEW", "web", "a")
    assert left("a") > 3598


@pytest.mark.parametrize("store", STORES)
def test_static_instances_are_served_immediately(server, tmp_path, store):
    """The health state is inherited: the check never passes in the new process."""
    with HttpTarget() as target:
        (tmp_path / "web.json").write_text(json.dumps({"services": {"web": [
            {"address": "127.0.0.1", "port": target.port, "check": f"http://:{target.port}/ interval=1h"}]}}))
        s = server(options={"registry.services_dir": str(tmp_path), **STORES[store]}, **addresses())
        wait_until(lambda: s.query_records(NAME, "A") == ["127.0.0.1"], what="the check passes")
        target.status = 500
        s.replace()
        assert s.query_records(NAME, "A") == ["127.0.0.1"]


def check_resolver_cache(s, upstream):
    """Checks that the new process serves a host name's addresses while the upstream is unresponsive."""
    s.call("REGISTER", "db", "db.example", 5432, "TTL", "1h")
    wait_until(lambda: s.query_records("db.service.local") == [ADDRESS], what="the name is resolved")
    upstream.handler = drop
    s.replace()
    assert s.query_records("db.service.local") == [ADDRESS]


@pytest.mark.parametrize("store", STORES)
def test_resolver_cache_is_preserved(server, store):
    with Upstream() as u:
        check_resolver_cache(server(options={"forward.upstreams": u.address, **STORES[store]}, **addresses()), u)


def test_cluster_node_preserves_the_resolver_cache(cluster):
    with Upstream() as u:
        check_resolver_cache(cluster(nodes=1, options={"forward.upstreams": u.address}).add("n9", **addresses()), u)


def state_of(listing, id):
    return next(p["state"] for p in map(pairs, listing) if p["id"] == id)


def test_waiting_clients_are_released(server):
    """A blocking query returns the current state. Event streams and idle connections are closed."""
    s = server(**addresses())
    s.call("REGISTER", "web", "10.0.0.1", 80, "TTL", 0)
    url = f"http://{s.http}/v1/health/service/web"
    with urllib.request.urlopen(url, timeout=TIMEOUT_S) as now:
        index = now.headers["X-Consul-Index"]
    replies = []

    def watch():
        with urllib.request.urlopen(f"{url}?index={index}&wait=10m", timeout=TIMEOUT_S) as reply:
            replies.append((reply.status, len(json.load(reply))))

    watcher = threading.Thread(target=watch)
    watcher.start()
    events = EventStream(s)
    assert events.until_live() == ["reset", ("present", "web", "10-0-0-1-80", "none", "passing")]
    with socket.create_connection((s.registry_host, s.registry_port), TIMEOUT_S) as idle:
        wait_until(lambda: s.redis().info("http")["http_waiting"] > 0, what="the blocking query is waiting")
        s.replace()
        assert (events.reply.read(), idle.recv(1)) == (b"", b"")
    events.close()
    watcher.join(TIMEOUT_S)
    assert replies == [(200, 1)]


def test_old_process_resigns_leadership(cluster):
    """Otherwise the cluster would have no leader until the old etcd session expired."""
    c = cluster(nodes=0, options={"etcd.session": "1h"})
    s = c.add("n0", **addresses())

    def lease(key):
        found = json.loads(c.etcd.ctl("get", f"/rollcall/{key}", "--write-out=json")).get("kvs")
        return found and found[0]["lease"]

    wait_until(lambda: lease("leader"), what="the node becomes leader")
    s.replace()
    wait_until(lambda: lease("leader") == lease("nodes/n0"), what="the new process becomes leader")


def test_upgrade_with_changed_options(server):
    """Changes the number of workers, and adds and removes listen addresses."""
    s = server(options={"server.workers": 3}, **addresses())
    s.call("REGISTER", "web", "10.0.0.1", 80, "TTL", 0)
    more = f"127.0.0.1:{free_port()}"
    s.replace("-o", "server.workers=1", "-o", f"dns.listen={s.ready['dns'][0]},{more}", "-o", "http.listen=")
    assert s.ready["dns"][1] == more and s.ready["http"] == []
    assert all(s.query_records(NAME, "A") == ["10.0.0.1"] for _ in range(30))  # 30 source ports reach all 3 sockets
    s.replace("-o", "server.workers=4")
    assert all(s.query_records(NAME, "A") == ["10.0.0.1"] for _ in range(30))
    assert s.http is not None


def test_service_manager_gets_the_new_pid(server, tmp_path):
    """An upgrade reports MAINPID and never STOPPING, even if the new process has no NOTIFY_SOCKET variable."""
    path = str(tmp_path / "notify")
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.bind(path)
        manager.settimeout(TIMEOUT_S)
        s = server(env={"NOTIFY_SOCKET": path}, **addresses())
        assert manager.recv(100) == b"READY=1\nSTATUS="
        s.env = {}
        for _ in range(2):
            s.replace()
            assert [manager.recv(100), manager.recv(100)] == [f"MAINPID={s.pid}".encode(), b"READY=1\nSTATUS="]
        s.stop()
        assert manager.recv(100) == b"STOPPING=1"
