"""A server that gets SIGTERM finishes its forwarded queries, and waits for nothing else."""

import concurrent.futures
import signal
import threading

import dns.message
import pytest

from dns_client import records
from ports import free_port
from upstream import ADDRESS, Upstream, found
from waiting import TIMEOUT_S, wait_until
from with_sockets import activated, opened

SLOW, WEB = "slow.example.org", "web.service.local"


class SlowUpstream(Upstream):
    """Responds only after `released` is set. The server's timeout is too long for a test to pass by reaching it."""

    def __init__(self):
        self.released = threading.Event()
        super().__init__(lambda query: found(query) if self.released.wait(TIMEOUT_S) else None)
        self.options = {"forward.upstreams": self.address, "forward.timeout": "30s", "server.workers": 1}


@pytest.fixture
def upstream():
    with SlowUpstream() as u:
        yield u
        u.released.set()


def stop_during_lookup(s, upstream, tcp=False):
    """Returns the future result of the lookup."""
    lookup = concurrent.futures.ThreadPoolExecutor().submit(s.query_records, SLOW, tcp=tcp)
    wait_until(lambda: f"{SLOW}." in upstream.names())
    s.signal(signal.SIGTERM)
    s.wait_log("event=stopping")
    return lookup


@pytest.mark.parametrize("tcp", [False, True], ids=["udp", "tcp"])
def test_forwarded_query_is_answered(server, upstream, tcp):
    s = server(options=upstream.options)
    s.call("REGISTER", "web", "10.0.0.1", 80)
    lookup = stop_during_lookup(s, upstream, tcp)
    assert s.query_records(WEB, tcp=tcp) == ["10.0.0.1"]
    assert s.dns.rcode("new.example.org", tcp=tcp, timeout=10) == "SERVFAIL"
    upstream.released.set()
    assert lookup.result() == [ADDRESS] and s.process.wait(10) == 0


def test_new_queries_wait_in_activated_sockets(server, upstream):
    address = f"127.0.0.1:{free_port()}"
    with opened(f"udp:{address}") as udp, opened(f"tcp:{address}") as tcp:
        s = server(dns=address, options=upstream.options, **activated(udp, tcp))
        lookup = stop_during_lookup(s, upstream)
        wait_until(lambda: s.dns.send_udp(dns.message.make_query(WEB, "A").to_wire(), timeout=0.5) is None)
        with s.dns.udp_socket() as datagrams, s.dns.tcp() as stream:
            for client in (datagrams, stream):
                client.send(dns.message.make_query("new.example.org", "A").to_wire())
            upstream.released.set()
            assert lookup.result() == [ADDRESS] and s.process.wait(10) == 0
            s.restart()
            for packet in (datagrams.recv(512), stream.receive()):
                assert records(dns.message.from_wire(packet), "A") == [ADDRESS]


def test_second_signal_ends_the_wait(server, upstream):
    s = server(options=upstream.options)
    stop_during_lookup(s, upstream, tcp=True)
    s.signal(signal.SIGTERM)
    assert s.process.wait(10) == 0


@pytest.mark.parametrize("is_activated", [False, True], ids=["own-sockets", "activated"])
def test_idle_connection_does_not_delay_the_stop(server, upstream, is_activated):
    address = f"127.0.0.1:{free_port()}"
    sockets = activated(f"udp:{address}", f"tcp:{address}") if is_activated else {}
    s = server(dns=address, options=upstream.options, **sockets)
    with s.dns.tcp() as connection:
        connection.query(WEB)
        connection.send_raw(b"\0")  # It is in the middle of a query.
        s.signal(signal.SIGTERM)
        assert s.process.wait(3) == 0
