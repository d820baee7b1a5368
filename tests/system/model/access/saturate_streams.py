"""Saturators for the section "Connections and streams"; see saturation.py."""

import contextlib
import json
import socket
from pathlib import Path

from access_fixture import connect, secret
from certificates import Authority, reload
from dns_client import split_address
from event_stream import EventStream
from http_client import http_request
from resp_client import Error, RespClient, encode
from saturation import saturates
from waiting import TIMEOUT_S, wait_until

BUFFER_LIMIT = 128 << 20
CACHE_LIMIT = 64 << 20
CLIENTS = 32


def info(s, name):
    """Returns a number from INFO."""
    with connect(s, "admin") as c:
        lines = c.call("INFO").splitlines()
    return int(next(line for line in lines if line.startswith(name + ":")).split(":")[1])


def large_attributes():
    """Returns arguments of REGISTER that add 112 KB to an instance."""
    words = []
    for i in range(14):
        words += ["TAG", f"{i} ".ljust(4000, "t"), "META", f"k{i}", 4000 * "m"]
    return words


def pipeline(c, commands):
    """Sends the commands at once, and checks that each succeeds."""
    c.send_raw(b"".join(encode(*words) for words in commands))
    for _ in commands:
        reply = c.read()
        assert not isinstance(reply, Error), reply


def http_head(method, target, token, length=0):
    lines = [f"{method} {target} HTTP/1.1", "Host: localhost", f"X-Consul-Token: {secret(token) or ''}",
             f"Content-Length: {length}", "", ""]
    return "\r\n".join(lines).encode()


class Flood(contextlib.ExitStack):
    """Connections that send something and never read."""

    def add(self, address, data):
        """Connects to "HOST:PORT" or the path of a Unix socket. The server may close the connection at any time."""
        is_unix = address.startswith("/")
        sock = self.enter_context(socket.socket(socket.AF_UNIX if is_unix else socket.AF_INET))
        sock.settimeout(TIMEOUT_S)
        wait_until(lambda: sock.connect_ex(address if is_unix else split_address(address)) == 0)
        with contextlib.suppress(ConnectionError):
            sock.sendall(data)
        return sock


def protocol_address(s):
    return f"{s.registry_host}:{s.registry_port}"


LOGIN = encode("AUTH", secret("greedy"))


@saturates("Change log", "History", options={"registry.history": 16})
def fill_history(s):
    with connect(s, "writer") as c:
        _, _, revision = c.call("REGISTER", "payroll", "10.0.0.1", 80, "ID", "a")
    with connect(s, "greedy") as c:
        pipeline(c, [("REGISTER", f"greedy{i % 20}", "10.0.0.2", 1 + i, "ID", "a") for i in range(12000)])
    with connect(s, "admin") as c:
        assert len(c.call("AUDIT", "greedy0", "COUNT", 1000)) < 12000 // 20, "the history is thinned"
    everything = EventStream(s, last_event_id=revision, token=secret("admin"))
    assert everything.until_live()[0] == "reset"
    everything.close()
    yield
    with connect(s, "writer") as c:
        assert c.call("DEREGISTER", "payroll", "a") == 1
    own = EventStream(s, last_event_id=revision, token=secret("reader"))
    assert own.until_live() == [("change", "payroll", "a", "passing", "none")]
    own.close()
    with connect(s, "admin") as c:
        assert len([entry for entry in c.call("AUDIT", "payroll") if "audit" in entry]) == 2
        assert c.call("WATCH", "payroll", "FROM", revision) == "OK"
        assert c.read()[0] == "change"


@saturates("Connections and their file descriptors", "Watchers, event streams and blocking queries",
           options={"registry.clients": CLIENTS, "http.clients": CLIENTS})
def fill_connections(s):
    with Flood() as flood:
        for _ in range(2 * CLIENTS):
            flood.add(protocol_address(s), b"")
            flood.add(protocol_address(s), LOGIN + encode("WATCH")).recv(1)
            flood.add(s.http, http_head("GET", "/v1/events", "greedy")).recv(1)
        for _ in range(2 * CLIENTS):
            flood.add(s.http, b"GET / HT")
            flood.add(s.http, http_head("GET", "/v1/kv/a?index=1&wait=10m", "greedy"))
        n_accepted = 6 * CLIENTS
        wait_until(lambda: info(s, "refused_total") > 0 and info(s, "http_accepted") >= n_accepted)
        assert info(s, "http_refused") > 0
        yield


@saturates("TLS handshakes", options={"registry.clients": CLIENTS})
def fill_handshakes(s):
    ca = Authority(Path(s.directory), "ca")
    pem, key = ca.issue(Path(s.path("server")))
    with open(s.path("rollcalld.conf"), "a", encoding="utf-8") as config:
        config.write(f"\n[registry]\ntls_cert = {pem}\ntls_key = {key}\ntls_mode = prefer\n")
    reload(s)
    hello = ca.client_hello()
    with Flood() as flood:
        for _ in range(4 * CLIENTS):
            flood.add(protocol_address(s), hello)
        wait_until(lambda: info(s, "refused_total") > 0)
        yield
        with RespClient((s.registry_host, s.registry_port)) as c:
            c.socket = ca.wrap(c.socket)
            assert c.call("AUTH", secret("bystander")) == "OK"


@saturates("Protocol buffers, subscriptions and oversized TLS sessions")
def fill_protocol_buffers(s):
    unfinished = b"*4\r\n" + 3 * (b"$44000\r\n" + 44000 * b"x" + b"\r\n")  # takes a buffer of 256 KiB
    large = encode("REGISTER", "payroll", "10.0.0.1", 80, *large_attributes())
    with Flood() as flood, connect(s, "writer") as other:
        with connect(s, "greedy") as c:
            c.call("PSUBSCRIBE", *(f"pattern{i}" for i in range(256)))
            assert info(s, "buffered_bytes") > 0
        wait_until(lambda: info(s, "buffered_bytes") == 0)
        other.send_raw(large[:-100])
        wait_until(lambda: info(s, "buffered_bytes") > 0)
        with connect(s, "greedy") as c:
            pipeline(c, [("REGISTER", "greedy", "10.0.0.2", 1 + i, *large_attributes()) for i in range(8)])
        for _ in range(20):
            flood.add(s.unix_path, LOGIN + encode("LIST", "greedy"))
        wait_until(lambda: info(s, "buffered_bytes") > 20 * 80000, what="the unread replies are counted")
        for _ in range(560):
            flood.add(protocol_address(s), LOGIN + unfinished)
        wait_until(lambda: info(s, "buffer_evictions_total") > 0)
        assert info(s, "buffered_bytes") <= BUFFER_LIMIT
        yield
        other.send_raw(large[-100:])  # The oldest of all buffers has survived, because its token holds little.
        assert not isinstance(other.read(), Error)
    wait_until(lambda: info(s, "buffered_bytes") == 0)


@saturates("HTTP buffers")
def fill_http_buffers(s):
    with Flood() as flood:
        for _ in range(320):  # Each takes a buffer of 512 KiB.
            flood.add(s.http, http_head("PUT", "/v1/agent/service/register", "none", 500000) + 263000 * b" ")
        wait_until(lambda: info(s, "http_buffer_evictions") > 0)
        assert info(s, "http_buffered_bytes") <= BUFFER_LIMIT
        yield
        large = 400000 * " " + json.dumps({"Name": "payroll", "Port": 80})
        assert http_request(s, "PUT", "/v1/agent/service/register", large, secret("writer"))[0] == 200
    wait_until(lambda: info(s, "http_buffered_bytes") == 0)


@saturates("HTTP response cache")
def fill_response_cache(s):
    """Each check repeats the tags, so one element has a megabyte. The unknown parameter makes the requests differ."""
    checks = [word for i in range(16) for word in ("CHECK", f"ttl {i + 1}m")]
    with connect(s, "greedy") as c:
        pipeline(c, [("REGISTER", "greedy", "10.0.0.2", 1 + i, *large_attributes(), *checks) for i in range(20)])
    with Flood() as flood:
        for i in range(80):
            flood.add(s.http, http_head("GET", f"/v1/health/service/greedy?n={i}", "greedy")).recv(1)
        wait_until(lambda: info(s, "http_buffered_bytes") > 0 and info(s, "http_cached_bytes") > CACHE_LIMIT)
        yield
        assert info(s, "http_cached_bytes") < CACHE_LIMIT + (2 << 20)


@saturates("Time of the control thread", "Pipelined requests")
def fill_request_queue(s):
    """Each HOST walks over all instances."""
    n_connections, n_requests = 200, 1500
    with connect(s, "greedy") as c:
        pipeline(c, [("REGISTER", "greedy", "10.0.0.2", 1 + i) for i in range(2000)])
    with Flood() as flood:
        for _ in range(n_connections):
            flood.add(protocol_address(s), LOGIN + n_requests * encode("HOST", "10.9.9.9"))
        yield
        assert n_connections < info(s, "requests_total") < n_connections * n_requests


@saturates("Series of services in /metrics")
def fill_series(s):
    with connect(s, "greedy") as c:
        pipeline(c, [("REGISTER", f"greedy{i}", "10.0.0.2", 80, "CHECK", "ttl 1h") for i in range(1010)])
    with connect(s, "writer") as c:
        pipeline(c, [("REGISTER", "payroll", "10.0.0.1", 80, "CHECK", "ttl 1h")])
    text = http_request(s, "GET", "/metrics", token=secret("admin"))[2]
    assert "rollcall_services_omitted 11\n" in text
    assert 'service="payroll"' in text
    yield


@saturates("Series of alerts in /metrics")
def fill_alert_series(s):
    for token, service, count in ("greedy", "greedy", 1010), ("writer", "payroll", 1):
        with connect(s, token) as c:
            pipeline(c, [("REGISTER", service, "10.0.0.2", 80, "ID", i, "CHECK", "ttl 1h initial=passing")
                         for i in range(count + 1)])
            pipeline(c, [("REPORT", service, i, "CRITICAL") for i in range(count)])
    text = http_request(s, "GET", "/metrics", token=secret("admin"))[2]
    assert "rollcall_alerts_omitted 11\n" in text
    assert 'severity="warning",service="payroll"' in text
    yield


@saturates("Write queue of SQLite", options={"store.type": "sqlite"})
def fill_sqlite_queue(s):
    """A token reaches its storage quota long before the queue is full, so this only makes the queue long."""
    with Flood() as flood:
        for k in range(4):
            requests = [encode("REGISTER", f"greedy{k}", "10.0.0.2", 1 + i) for i in range(1000)]
            flood.add(protocol_address(s), LOGIN + b"".join(requests))
        yield
        wait_until(lambda: info(s, "requests_total") > 4000)


@saturates("Requests proxied to other nodes", in_cluster=True)
def fill_proxy_slots(s):
    """The limit takes too many instances for etcd here. tests/sim/cluster_node/proxy_shares.txt reaches it."""
    owner = s.add_node("n1")
    with connect(owner, "greedy") as c:
        pipeline(c, [("REGISTER", "greedy", "10.0.0.2", 1 + i, "ID", i, "CHECK", "ttl 1h") for i in range(200)])
    reports = b"".join(encode("REPORT", "greedy", i, "PASSING") for i in range(200))
    with Flood() as flood:
        for _ in range(20):
            flood.add(protocol_address(s), LOGIN + 10 * reports)
        wait_until(lambda: info(s, "cluster_proxied") > 0)
        yield


@saturates("Write queue of a cluster node", in_cluster=True)
def fill_write_queue(s):
    """etcd cannot be held up without pausing the node. tests/sim/cluster_node/writes_lanes.txt reaches the limit."""
    with Flood() as flood:
        for k in range(2):
            requests = [encode("REGISTER", f"greedy{k}", "10.0.0.2", 1 + i) for i in range(1000)]
            flood.add(protocol_address(s), LOGIN + b"".join(requests))
        wait_until(lambda: info(s, "requests_total") > 2000)
        yield
