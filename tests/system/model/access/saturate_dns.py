"""Saturators for the forwarder, DNS over TCP, the query log and the server log. The bystander has the same address."""

import contextlib
import signal
import socket
import struct
import time
import uuid

from access_fixture import connect
from listing import pairs
from saturation import saturates
from upstream import ADDRESS, ONCE, found
from waiting import wait_until

BATCH = 100  # queries that certainly fit into a socket buffer
IP_PKTINFO = 8


def counter(s, name):
    with connect(s, "greedy") as c:
        fields = dict(line.split(":", 1) for line in c.call("INFO").splitlines() if ":" in line)
    return int(fields[name])


def packet(name):
    labels = b"".join(bytes([len(label)]) + label.encode() for label in name.split("."))
    return struct.pack("!6H", 1, 0x100, 1, 0, 0, 0) + labels + b"\0\0\1\0\1"


def exchange(s, names):
    """Sends a query for each name, and waits for the responses."""
    with s.dns.udp_socket() as client:
        for start in range(0, len(names), BATCH):
            for name in names[start:start + BATCH]:
                client.send(packet(name))
            for _ in names[start:start + BATCH]:
                client.recv(2048)


@contextlib.contextmanager
def silent_upstream(s):
    """Opens the port to which the server sends slow.example, and never responds."""
    address = ("127.0.53.1", int(s.dns.port))
    with socket.socket(type=socket.SOCK_DGRAM) as udp, socket.create_server(address, backlog=1024):
        udp.bind(address)
        with open(s.path("rollcalld.conf"), "a", encoding="utf-8") as f:
            f.write(f"[forward slow.example]\nupstreams = {address[0]}:{address[1]}\n")
        s.signal(signal.SIGHUP)
        s.wait_log("event=reloaded")
        yield


def fill_slots(s, pattern):
    with silent_upstream(s), s.dns.udp_socket() as client:
        for start in range(0, 2200, BATCH):
            for i in range(start, start + BATCH):
                client.send(packet(pattern.format(i)))
            s.query(s.domain)
        # On a slow machine, the last queries displace overdue ones instead of being rejected.
        assert counter(s, "overload_rejected") + counter(s, "displaced") > 0
        yield


ONE_WORKER = {"server.workers": 1}


@saturates("Forwarder slots", "Upstream UDP sockets", options=ONE_WORKER)
def fill_forwarder_slots(s):
    yield from fill_slots(s, "www.{}.slow.example")


@saturates("Waiters for one question", options=ONE_WORKER)
def fill_one_question(s):
    yield from fill_slots(s, "www.slow.example")


@saturates("Upstream TCP sockets", "DNS connections and their buffers",
           options={**ONE_WORKER, "dns.tcp_clients_per_address": 4})
def fill_dns_connections(s):
    with silent_upstream(s), contextlib.ExitStack() as stack:
        busy = stack.enter_context(s.dns.tcp())
        for i in range(300):
            busy.send(packet(f"{i}.slow.example"))
        wait_until(lambda: counter(s, "sent") >= 256)
        for _ in range(8):
            stack.enter_context(s.dns.tcp()).query(s.domain)
        assert counter(s, "tcp_limited") > 0
        assert s.query_records("tcp.example.org", "A", tcp=True) == [ADDRESS]
        yield


@saturates("Forwarder cache", "Failure cache", options={**ONE_WORKER, "forward.cache": "16k"},
           config="[forward fail.example]\nupstreams = 127.0.0.1:1\n")
def fill_forwarder_cache(s):
    exchange(s, ["www.example.org"])
    exchange(s, ["www.example.org"])
    exchange(s, [f"{i}.unique.example" for i in range(150)])
    exchange(s, [f"{i}.fail.example" for i in range(1100)])
    cached = counter(s, "cached")
    exchange(s, ["0.unique.example"])
    assert counter(s, "cached") == cached
    exchange(s, ["www.example.org"])
    assert counter(s, "cached") == cached + 1
    yield


def respond_once(seen):
    """Gives the names in brief.example a TTL of 1 s, and does not respond to their second query."""
    def respond(query):
        name = query.question[0].name.to_text()
        if not name.endswith("brief.example."):
            return found(query)
        if name in seen:
            return None
        seen.add(name)
        return found(query, ttl=1)
    return respond


@saturates("Prefetches", options={**ONE_WORKER, **ONCE}, upstream=respond_once(set()))
def fill_prefetches(s):
    def use_new_names():
        """Queries 60 names until they have expired. A busy machine may miss the time for their prefetch."""
        names = [f"{uuid.uuid4()}.brief.example" for _ in range(60)]
        exchange(s, names)
        expiry = time.monotonic() + 1
        with s.dns.udp_socket() as client:
            while time.monotonic() < expiry:
                for name in names:
                    client.send(packet(name))
                time.sleep(0.02)
        return counter(s, "prefetched") >= 48

    wait_until(use_new_names)
    yield


@saturates("Rate limit table", options={**ONE_WORKER, "dns.rate_limit": 1, "dns.rate_limit_except": "127.0.0.1",
                                        "forward.allow": "127.0.0.1"})
def fill_rate_limit_table(s):
    query = packet(s.domain)
    with socket.socket(type=socket.SOCK_DGRAM) as client:
        for start in range(256, 17000, BATCH):
            for network in [start, *range(start, start + BATCH)]:
                source = struct.pack("!I4B4x", 0, 127, network >> 8, network & 255, 1)  # struct in_pktinfo
                client.sendmsg([query], [(socket.IPPROTO_IP, IP_PKTINFO, source)], 0, ("127.0.0.1", s.dns.port))
            exchange(s, [s.domain])
    assert counter(s, "rate_limited") > 0
    yield


@saturates("Query log rings", "Query log readers", "Query rankings")
def fill_query_log(s):
    with connect(s, "bystander") as bystander, connect(s, "greedy") as c:
        cursor = pairs(bystander.call("QUERIES", "web"))["cursor"]
        for _ in range(40):
            c.call("QUERIES", "greedy", "TOP")
        c.call("QUERIES", "greedy")
        assert counter(s, "querylog_readers") == 32
        padding = ".".join(["x" * 52] * 4)
        exchange(s, [f"{i}.{padding}.greedy.{s.domain}" for i in range(7500)])
        wait_until(lambda: counter(s, "querylog_dropped_reader") + counter(s, "querylog_dropped_worker") > 0)
        bystander.call("QUERIES", "web", "CURSOR", cursor)
        yield
        wait_until(lambda: pairs(bystander.call("QUERIES", "web", "CURSOR", cursor))["queries"])


def churn_until(s, name):
    """Registers and deregisters an instance until a counter is above 0."""
    def churn(c):
        for _ in range(500):
            c.send("REGISTER", "greedy", "10.0.0.1", 80, "ID", "a")
            c.send("DEREGISTER", "greedy", "a")
        for _ in range(1000):
            c.read()
        return counter(s, name) > 0

    with connect(s, "greedy") as c:
        wait_until(lambda: churn(c))


@saturates("Log lines", options={"server.log_level": "info"})
def fill_log(s):
    churn_until(s, "log_suppressed")
    yield
    assert "event=log_limited token=greedy" in s.log()
    assert "event=registered service=web" in s.log()


@saturates("Log backlog")
def fill_log_backlog(s):
    """Restarts the server with a FIFO as its standard error, which it holds open itself and never reads."""
    s.command = ["sh", "-c", 'mkfifo log && exec "$@" 2<>log', "sh", *s.command]
    s.restart()
    churn_until(s, "log_dropped")
    yield
