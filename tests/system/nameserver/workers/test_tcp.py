"""DNS over TCP: pipelining, framing, idle connections and their limits."""

import contextlib
import resource
import socket
import struct

import dns.edns
import dns.message
import dns.rcode
import pytest

import hosts
from dns_client import split_address
from waiting import TIMEOUT_S, wait_until

NAME = "web.service.local"


def query_wire(name=NAME, rdtype="A"):
    return dns.message.make_query(name, rdtype).to_wire()


def counter(s, name):
    info = s.call("INFO", "dns")
    if isinstance(info, dict):
        return int(info[name])
    return int(next(line.split(":")[1] for line in info.splitlines() if line.startswith(name + ":")))


def test_thousand_pipelined_queries(server):
    s = server()
    s.call("REGISTER", "web", "10.0.0.1", 80)
    messages = [dns.message.make_query(NAME, "A") for _ in range(1000)]
    with s.dns.tcp() as tcp:
        tcp.send_raw(b"".join(struct.pack("!H", len(m.to_wire())) + m.to_wire() for m in messages))
        answers = [dns.message.from_wire(tcp.receive()) for _ in messages]
    assert all(m.is_response(a) and len(a.answer) == 1 for m, a in zip(messages, answers))


def test_queries_before_fin_are_answered(server):
    s = server()
    s.call("REGISTER", "web", "10.0.0.1", 80)
    with s.dns.tcp() as tcp:
        tcp.send(query_wire())
        tcp.send(query_wire())
        tcp.socket.shutdown(socket.SHUT_WR)
        assert tcp.receive() is not None and tcp.receive() is not None
        assert tcp.receive() is None


def test_keepalive_option_reports_the_idle_timeout(server):
    s = server()
    q = dns.message.make_query(NAME, "A", use_edns=0, options=[dns.edns.GenericOption(11, b"")])
    with s.dns.tcp() as tcp:
        tcp.send(q.to_wire())
        answer = dns.message.from_wire(tcp.receive())
    keepalives = [o for o in answer.options if int(o.otype) == 11]
    assert [o.to_wire() for o in keepalives] == [struct.pack("!H", 100)]


def test_connection_limit_per_address(server):
    s = server(options={"dns.tcp_clients_per_address": 5})
    held = [s.dns.tcp() for _ in range(5)]
    for tcp in held:
        tcp.query(NAME)
    held[0].query(NAME)
    held.append(s.dns.tcp())
    held[-1].query(NAME)
    with held.pop(1) as longest_idle:
        assert longest_idle.is_closed()
    assert counter(s, "tcp_limited") == 1
    held.pop().socket.close()
    wait_until(lambda: counter(s, "tcp_open") == 4, what="the closed connection is released")
    with s.dns.tcp() as again:
        again.query(NAME)
    for tcp in held:
        tcp.query(NAME)
        tcp.socket.close()


@pytest.mark.skipif(hosts.skip_reason() is not None, reason=str(hosts.skip_reason()))
def test_ipv6_64_prefix_counts_as_one_client(server):
    """A single host can use any address in its /64."""
    with contextlib.closing(hosts.Namespace()) as host, host:
        host.run("ip", "link", "set", "lo", "up")
        for address in ("2001:db8::1", "2001:db8::2", "2001:db8::3", "2001:db8:0:1::1"):
            host.run("ip", "address", "add", f"{address}/128", "dev", "lo", "nodad")
        s = server(options={"dns.tcp_clients_per_address": 2, "server.workers": 1},
                   dns="[2001:db8::1]:0")

        def connect(address):
            return socket.create_connection((s.dns.host, s.dns.port), TIMEOUT_S, source_address=(address, 0))

        held = [connect("2001:db8::2"), connect("2001:db8::3")]
        wait_until(lambda: counter(s, "tcp_open") == 2, what="both connections are accepted")
        with connect("2001:db8::1"), connect("2001:db8:0:1::1") as other:
            assert held[0].recv(1) == b""
            other.sendall(struct.pack("!H", len(query_wire())) + query_wire())
            assert len(other.recv(2)) > 0
        for one in held:
            one.close()
        s.stop()


def test_longest_idle_connection_is_evicted(server):
    s = server(options={"dns.tcp_clients": 3})
    old, older, young = s.dns.tcp(), s.dns.tcp(), s.dns.tcp()
    for tcp in (old, older, young, old):
        tcp.query(NAME)
    with s.dns.tcp() as newest:
        newest.query(NAME)
        assert older.is_closed()
        for tcp in (old, young):
            tcp.query(NAME)
            tcp.socket.close()
    assert counter(s, "tcp_evicted") == 1


def open_idle(host, port, n, addresses=50):
    """Opens n idle connections from many source addresses."""
    sockets = []
    for i in range(n):
        s = socket.socket()
        s.setblocking(False)
        s.bind((f"127.0.1.{i % addresses + 1}", 0))
        try:
            s.connect((host, port))
        except BlockingIOError:
            pass
        sockets.append(s)
    return sockets


@pytest.mark.seconds(300)
@pytest.mark.extended
@pytest.mark.descriptors(10200)
def test_ten_thousand_idle_connections(server):
    n = 10000
    s = server(options={"server.workers": 2, "dns.tcp_clients": 1000,
                        "dns.tcp_clients_per_address": 1000})
    s.call("REGISTER", "web", "10.0.0.1", 80)
    sockets = open_idle(s.dns.host, s.dns.port, n)
    wait_until(lambda: counter(s, "tcp_accepted") == n, 60, "all connections are accepted")
    assert counter(s, "tcp_open") <= 2000
    assert counter(s, "tcp_evicted") > 0
    for _ in range(20):
        assert s.query_records(NAME, tcp=True) == ["10.0.0.1"]
        assert s.query_records(NAME) == ["10.0.0.1"]
    for held in sockets:
        held.close()
    wait_until(lambda: counter(s, "tcp_open") == 0, 60, "all connections are closed")


def test_descriptor_exhaustion_evicts_old_connections(server):
    s = server(options={"dns.tcp_clients": 1000, "dns.tcp_clients_per_address": 1000})
    s.call("REGISTER", "web", "10.0.0.1", 80)
    resource.prlimit(s.pid, resource.RLIMIT_NOFILE, (64, 64))
    sockets = open_idle(s.dns.host, s.dns.port, 300)
    wait_until(lambda: counter(s, "tcp_accepted") >= 300, what="all connections are accepted")
    assert counter(s, "tcp_accept_errors") > 0 and counter(s, "tcp_open") < 64
    assert s.query_records(NAME, tcp=True) == ["10.0.0.1"]
    for held in sockets:
        held.close()


def test_flood_of_connections_that_reset(server):
    s = server()
    s.call("REGISTER", "web", "10.0.0.1", 80)
    for _ in range(500):
        with socket.create_connection(split_address(s.ready["dns"][0]), TIMEOUT_S) as c:
            c.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            c.sendall(b"\x00\x1d" + query_wire()[:7])
    wait_until(lambda: counter(s, "tcp_open") == 0, what="all connections are closed")
    assert s.query_records(NAME, tcp=True) == ["10.0.0.1"]


@pytest.mark.invariant
def test_denied_client_is_refused_over_tcp(server):
    s = server(options={"dns.allow": "192.0.2.0/24"})
    with s.dns.tcp() as tcp:
        assert tcp.query(NAME, use_edns=0).rcode() == dns.rcode.REFUSED
