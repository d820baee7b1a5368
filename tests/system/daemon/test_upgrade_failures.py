"""Failed upgrades: at whichever step the new process fails, the old one keeps serving and loses no data.

These tests use the fake new process of upgrade.py; test_upgrade.py uses real ones."""

import contextlib
import os
import signal
import socket
import sqlite3
import subprocess
import sys
import time

import pytest
import redis

from listing import ids
from ports import free_port
from rollcall_server import ServerError
from upgrade import NAME, STORES, FakeNewProcess, addresses, after_handover
from waiting import TIMEOUT_S, stays, wait_until


def before_handshake(x):
    """Does nothing, so that the new process disconnects before the handshake."""


def after_sockets(x):
    x.receive_until("store ")


def during_handover(x):
    x.receive_until("store ")
    x.send("release_registry")


def invalid_messages(x):
    x.send("serving")
    x.send("x" * 5000)
    after_handover(x)
    x.send("release_registry")


STEPS = (before_handshake, after_sockets, during_handover, after_handover, invalid_messages)


def assert_serving(s, before, number):
    """Checks that the server has all its instances, accepts writes and answers queries."""
    assert s.call("REGISTER", "web", "10.0.0.2", 1000 + number, "ID", f"n{number}", "TTL", 0)[1] is not None
    assert ids(s, "web") == before | {f"n{number}"}
    assert s.query_records(NAME, "A")


@pytest.mark.parametrize("store", STORES)
def test_new_process_may_fail_at_any_step(server, store):
    s = server(options=STORES[store], **addresses())
    s.call("REGISTER", "web", "10.0.0.1", 80, "ID", "a", "TTL", "1h")
    for number, step in enumerate(STEPS):
        before = ids(s, "web")
        x = FakeNewProcess(s)
        step(x)
        x.end()
        s.wait_log("event=upgrade_failed", number + 1)
        assert_serving(s, before, number)
    before = ids(s, "web")
    s.replace()
    assert_serving(s, before, len(STEPS))
    s.restart()  # with SQLite, everything was also persisted
    assert len(ids(s, "web")) == (len(before) + 1 if store == "sqlite" else 0)


def test_database_changes_by_the_new_process_are_undone(server):
    s = server(options=STORES["sqlite"], **addresses())
    for id in ("a", "b", "held"):
        s.call("REGISTER", "web", "10.0.0.1", 80, "ID", id, "TTL", "1h")
    s.call("DEREGISTER", "web", "held", "HOLD", "1h")
    x = FakeNewProcess(s)
    after_handover(x)
    with contextlib.closing(sqlite3.connect(s.path("registry.db"))) as db, db:
        assert db.execute("DELETE FROM instance").rowcount == 2
        assert db.execute("DELETE FROM hold").rowcount == 1
    x.end()
    s.wait_log("event=upgrade_failed")
    s.restart()
    assert ids(s, "web") == {"a", "b"}
    with pytest.raises(redis.ResponseError, match="is blocked from re-registering for"):
        s.call("REGISTER", "web", "10.0.0.1", 80, "ID", "held")


def test_a_reload_fails_once_the_new_process_has_read_its_files(server):
    s = server(**addresses())
    reload = [s.program, "--reload", str(s.pid)]
    x = FakeNewProcess(s)
    after_sockets(x)
    done = subprocess.run(reload, capture_output=True, text=True, timeout=TIMEOUT_S)
    assert done.returncode != 0 and "being replaced" in done.stderr
    x.end()
    wait_until(lambda: "event=upgrade_failed" in s.log())
    subprocess.run(reload, check=True, timeout=TIMEOUT_S)


def test_handover_serves_dns_and_suspends_expiry(server):
    s = server(**addresses())
    registered = time.monotonic()
    s.call("REGISTER", "web", "10.0.0.1", 80, "ID", "a", "TTL", "2s")
    x = FakeNewProcess(s)
    after_handover(x)
    if s.query_records(NAME, "A") == ["10.0.0.1"]:
        suspended = time.monotonic()
        stays(lambda: s.query_records(NAME, "A") == ["10.0.0.1"], 3, "the instance is served during the handover")
        registered += time.monotonic() - suspended
    x.end()
    has_lasted = s.cli("renew", "web", "a", check=False).returncode == 0 and s.query_records(NAME, "A") == ["10.0.0.1"]
    # On a loaded machine, the steps before and after the handover can use up the lease.
    assert has_lasted or time.monotonic() - registered > 1.5


def test_node_reclaims_its_name(cluster):
    """The new process has already claimed the node name in etcd when it fails."""
    c = cluster(nodes=1)
    s = c.add("n9", **addresses())
    s.call("REGISTER", "web", "10.0.0.1", 80, "ID", "a", "TTL", "1h")
    x = FakeNewProcess(s)
    after_handover(x)
    twin = c.add("n9")
    assert ids(twin, "web") == {"a"}
    twin.kill()
    x.end()
    s.wait_log("event=upgrade_failed")
    wait_until(lambda: "UNAVAILABLE" not in s.cli("renew", "web", "a", check=False).stderr, what="the node rejoins")
    assert_serving(s, {"a"}, 0)
    c.wait_answer("web", ["10.0.0.1", "10.0.0.2"], nodes=[c[0], s])


@pytest.mark.parametrize("args, text", [
    (["-o", "dns.ttl=never"], "never"),
    (["-o", "store.type=sqlite", "-o", "store.path={directory}/other.db"],
     "[store] differs from that of the running server (memory"),
    (["-o", "http.listen=192.0.2.1:80"], "192.0.2.1:80"),
    (["-o", "http.listen=unix:{directory}/a/b/http.sock"], "cannot listen on unix:"),
    (["-o", "http.tls_listen=127.0.0.1:0", "-o", "http.tls_cert=/none", "-o", "http.tls_key=/none"], "/none"),
])
def test_invalid_configuration_aborts_the_upgrade(server, args, text):
    s = server(**addresses())
    s.call("REGISTER", "web", "10.0.0.1", 80, "ID", "a", "TTL", 0)
    with pytest.raises(ServerError) as error:
        s.replace(*(a.replace("{directory}", s.directory) for a in args))
    assert text in str(error.value)
    assert_serving(s, {"a"}, 0)


def test_an_emptied_zone_file_aborts_the_upgrade(server):
    s = server(files={"zone": "www A 192.0.2.1\n"}, options={"dns.zone_file": "{directory}/zone"}, **addresses())
    s.write("zone", "\n")
    with pytest.raises(ServerError, match="the zone file is empty"):
        s.replace()
    assert s.query_records(s.name("www")) == ["192.0.2.1"]
    for text in "; no records\n", "":
        s.write("zone", text)
        s.replace()
        assert s.query_records(s.name("www")) == []


def test_replace_without_a_running_server_fails(server):
    s = server(**addresses())
    with pytest.raises(ServerError, match="there is no server on .* to replace; start without --replace"):
        s.replace("-o", f"dns.listen=127.0.0.1:{free_port()}")


def test_a_taken_socket_name_does_not_prevent_the_upgrade_of_a_unit(server, monkeypatch, tmp_path_factory):
    monkeypatch.setenv("RUNTIME_DIRECTORY", str(tmp_path_factory.mktemp("run")))
    at = addresses()
    with socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as impostor:
        impostor.bind(f"\0rollcalld/{at['dns']}")
        s = server(**at)
        s.call("REGISTER", "web", "10.0.0.1", 80, "ID", "a", "TTL", 0)
        s.replace()
    s.replace()
    s.replace()  # The file is stale by now.
    assert ids(s, "web") == {"a"}


def test_incompatible_handshake_version_is_rejected(server):
    """The test relays the greeting of a real old process, with another version number."""
    s = server(**addresses())
    s.call("REGISTER", "web", "10.0.0.1", 80, "ID", "a", "TTL", 0)
    other = f"127.0.0.1:{free_port()}"
    with socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as listener:
        listener.bind(f"\0rollcalld/{other}")
        listener.listen(1)
        listener.settimeout(TIMEOUT_S)
        done = subprocess.Popen([*s.command, "--replace", "-o", f"dns.listen={other}"], stderr=subprocess.PIPE,
                                text=True)
        relay = FakeNewProcess(s)
        assert relay.receive().startswith("rollcalld 1 ")
        with listener.accept()[0] as new:
            new.send(b"rollcalld 99 7.0.0")
            stderr = done.communicate(timeout=TIMEOUT_S)[1]
            assert new.recv(100) == b"", "the new process asks for nothing"
        relay.end()
    assert "is rollcalld 7.0.0, which does not support a graceful upgrade to" in stderr
    assert "(handover protocol 99 instead of 1); restart it" in stderr
    assert done.returncode == 1
    s.wait_log("event=upgrade_failed")
    assert_serving(s, {"a"}, 0)


def test_full_listen_backlog_times_out(server):
    s = server(**addresses())
    other, waiting = f"127.0.0.1:{free_port()}", []
    with socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as listener:
        listener.bind(f"\0rollcalld/{other}")
        listener.listen(1)
        with pytest.raises(BlockingIOError):
            while True:
                waiting.append(socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET | socket.SOCK_NONBLOCK))
                waiting[-1].connect(listener.getsockname())
        done = subprocess.run([*s.command, "--replace", "-o", f"dns.listen={other}"], capture_output=True, text=True,
                              timeout=TIMEOUT_S)
    for one in waiting:
        one.close()
    assert done.returncode == 1 and "connection timed out" in done.stderr


def test_stopping_the_old_process_stops_the_new_one(server):
    """A new process that has received the registry would otherwise keep running."""
    s = server(**addresses())
    code = """import sys
from upgrade import FakeNewProcess, after_handover
class Ready:
    ready = {"dns": sys.argv[1:]}
x = FakeNewProcess(Ready)
after_handover(x)
print("ready", flush=True)
x.receive()"""
    with subprocess.Popen([sys.executable, "-c", code, s.ready["dns"][0]], stdout=subprocess.PIPE, text=True,
                          env={**os.environ, "PYTHONPATH": os.pathsep.join(sys.path)}) as new_process:
        assert new_process.stdout.readline() == "ready\n"
        s.stop()
        assert new_process.wait(TIMEOUT_S) == -signal.SIGTERM


@pytest.mark.skipif(os.geteuid() != 0, reason="switching users requires root")
def test_other_users_cannot_replace_the_server(public_program, server):
    s = server(options={"server.user": "daemon"}, **addresses())
    code = f"""import socket
s = socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET)
s.connect("\\0rollcalld/{s.ready['dns'][0]}")
try:
    print(s.recv(100))
except ConnectionError:
    print(b"")"""
    for user, expected in ((65534, "b''"), ("daemon", "b'rollcalld ")):
        done = subprocess.run([sys.executable, "-c", code], user=user, capture_output=True, text=True,
                              timeout=TIMEOUT_S)
        assert done.stdout.startswith(expected), done
    done = subprocess.run([*s.command, "--replace"], user=65534, capture_output=True, text=True, timeout=TIMEOUT_S)
    assert "replace it as that user" in done.stderr, done
    s.replace()  # starts as root, then switches to the user daemon
