"""GET /v1/events: snapshots, changes, resumption, and resource use with thousands of clients."""

import signal
import socket
import time

import pytest

from event_stream import EventStream, brief
from http_client import TOKENS, count, http_request
from memory import MEASURED, resident_kb, scaled_kb
from processes import cpu_ticks
from waiting import TIMEOUT_S, sometimes, wait_until


def test_stream_starts_with_a_snapshot(server):
    s = server()
    s.call("REGISTER", "web", "10.0.0.5", 80, "ID", "a")
    s.call("REGISTER", "db", "10.0.0.6", 5432, "ID", "b")
    stream = EventStream(s)
    assert stream.until_live() == ["reset", ("present", "web", "a", "none", "passing"),
                                   ("present", "db", "b", "none", "passing")]
    s.call("REGISTER", "web", "10.0.0.7", 80, "ID", "c")
    event, data = stream.next()
    assert event == "change" and stream.id == data["revision"]
    assert {k: data[k]
            for k in ("kind", "service", "id", "old", "new", "address", "port", "registered", "served", "states")} == {
        "kind": "registered", "service": "web", "id": "c", "old": "none", "new": "passing", "address": "10.0.0.7",
        "port": 80,
        "registered": 2, "served": 2, "states": {"passing": 2}}
    s.call("DEREGISTER", "web", "c")
    assert brief(stream.next()) == ("change", "web", "c", "passing", "none")


def test_stream_resumes_from_a_revision(server):
    s = server(options={"registry.history": 16})
    stream = EventStream(s)
    stream.until_live()
    s.call("REGISTER", "web", "10.0.0.5", 80, "ID", "a")
    stream.next()
    stream.close()
    s.call("DRAIN", "web", "a")
    s.call("DEREGISTER", "web", "a")
    changes = [("change", "web", "a", "passing", "draining"), ("change", "web", "a", "draining", "none")]
    assert EventStream(s, last_event_id=stream.id).until_live() == changes
    assert EventStream(s, f"?from={stream.id}").until_live() == changes
    assert EventStream(s, "?last=1").until_live() == changes[1:]
    for i in range(40):
        s.call("REGISTER", "db", "10.0.0.6", 5432 + i)
    # the history does not reach back that far
    assert EventStream(s, last_event_id=stream.id).until_live()[0] == "reset"
    assert EventStream(s, last_event_id=2 ** 63 - 1).until_live()[0] == "reset"  # an ID from another server run


def test_filtered_stream_ignores_other_services(server):
    s = server()
    stream = EventStream(s, "?service=My-Web")
    assert stream.until_live() == ["reset"]
    wait_until(lambda: count(s, "http_waiting") == 1)
    s.call("REGISTER", "db", "10.0.0.5", 80)
    assert count(s, "http_waiting") == 1
    s.call("REGISTER", "my_web", "10.0.0.5", 80, "ID", "a")
    assert brief(stream.next()) == ("change", "my_web", "a", "none", "passing")
    assert http_request(s, "GET", "/v1/events?service=a:b")[0] == 400


@pytest.mark.invariant
def test_stream_is_filtered_by_token_permissions(server, tmp_path):
    tokens = tmp_path / "tokens"
    tokens.write_text(TOKENS)
    tokens.chmod(0o600)
    s = server(options={"access.tokens": tokens, "access.anonymous": "read=web"})
    s.call("AUTH", "operator-1234")
    s.call("REGISTER", "db", "10.0.0.5", 80, "ID", "a")
    s.call("REGISTER", "web", "10.0.0.5", 80, "ID", "b")
    stream = EventStream(s)
    assert stream.until_live() == ["reset", ("present", "web", "b", "none", "passing")]
    s.call("DRAIN", "db", "a")
    s.call("DRAIN", "web", "b")
    assert brief(stream.next())[1] == "web"
    assert http_request(s, "GET", "/v1/events?service=db")[0] == 403
    assert len(EventStream(s, token="operator-1234").until_live()) == 3


@pytest.mark.extended
@pytest.mark.descriptors(13000)  # The server then accepts 2,000 HTTP connections.
def test_idle_streams_use_little_memory_and_cpu(server):
    n = 2000
    s = server(options={"http.clients": n + 10, "http.clients_per_address": n + 10}, env=MEASURED)
    host, port = s.http.rsplit(":", 1)
    before_kb = resident_kb(s.pid)
    readers = [socket.create_connection((host, int(port)), timeout=TIMEOUT_S) for _ in range(n)]
    s.signal(signal.SIGSTOP)  # The requests then arrive together, as after an outage.
    for i, reader in enumerate(readers):
        reader.sendall(f"GET /v1/events?service=s{i % 100} HTTP/1.1\r\nHost: x\r\n\r\n".encode())
    s.signal(signal.SIGCONT)
    wait_until(lambda: count(s, "http_waiting") == n)
    assert resident_kb(s.pid) - before_kb < scaled_kb(s.pid, 40 * n)

    def is_quiet():
        """the server uses at most 0.1 s of CPU time in 2 s"""
        ticks = cpu_ticks(s.pid)
        time.sleep(2)  # measurement period
        return cpu_ticks(s.pid) - ticks <= 10

    sometimes(is_quiet)
    for reader in readers[7::100]:
        drain(reader)
    s.call("REGISTER", "s7", "10.0.0.5", 80)
    for reader in readers[7::100]:
        wait_until(lambda r=reader: b"event: change" in r.recv(4096))
    assert count(s, "http_waiting") == n
    for reader in readers:
        reader.close()
    wait_until(lambda: count(s, "http_streams") == 0)


def drain(reader):
    """Reads and discards the headers and the snapshot."""
    got = b""
    while b"event: live" not in got or not got.endswith(b"\n\n\r\n"):
        got += reader.recv(4096)
