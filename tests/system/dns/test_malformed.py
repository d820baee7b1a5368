"""Malformed queries. The server must send the expected error response, drop the query or close the connection,
and it must answer the next valid query."""

import random
import struct

import dns.exception
import dns.message
import pytest
from waiting import wait_until

GOOD = dns.message.make_query("web.service.local", "A", use_edns=0).to_wire()
HEADER = struct.pack("!6H", 0x4242, 0x0100, 1, 0, 0, 0)


@pytest.fixture(scope="module")
def daemon(module_server):
    s = module_server()
    s.call("REGISTER", "web", "10.0.0.1", 80, "TTL", "1h")
    return s


def is_responsive(s):
    """Checks that a valid query is answered over UDP and TCP. UDP is retried, because a flood may have filled the
    socket buffer."""
    def answered():
        try:
            return s.query_records("web.service.local", timeout=1) == ["10.0.0.1"]
        except dns.exception.Timeout:
            return False

    return wait_until(answered, what="a valid query is answered") \
        and s.query_records("web.service.local", tcp=True) == ["10.0.0.1"]


def flood(s, packets):
    """Sends the packets and checks that everything received is a DNS response."""
    with s.dns.udp_socket(0.2) as sock:
        for i, packet in enumerate(packets):
            sock.send(packet)
            if i % 16 == 15:
                drain(sock)
        drain(sock)
    assert is_responsive(s)


def drain(sock):
    sock.setblocking(False)
    try:
        while True:
            answer = sock.recv(65535)
            assert len(answer) >= 12 and answer[2] & 0x80
    except BlockingIOError:
        pass
    finally:
        sock.settimeout(0.2)


def test_random_bytes(daemon):
    rng = random.Random(1)
    flood(daemon, [rng.randbytes(rng.randrange(1, 600)) for _ in range(5000)])


def test_random_bytes_after_a_valid_header(daemon):
    rng = random.Random(2)
    flood(daemon, [HEADER + rng.randbytes(rng.randrange(0, 300)) for _ in range(5000)])


def test_every_prefix(daemon):
    flood(daemon, [GOOD[:n] for n in range(len(GOOD))])


def test_every_flipped_bit(daemon):
    flood(daemon, [GOOD[:i] + bytes([GOOD[i] ^ 1 << b]) + GOOD[i + 1:] for i in range(len(GOOD)) for b in range(8)])


POINTERS = {
    "to itself": b"\xc0\x0c",
    "to the header": b"\xc0\x00",
    "forward": b"\xc0\xff",
    "after a label": b"\3web\xc0\x0c",
    "past the end": b"\xff\xff",
    "reserved 0x40": b"\x41a\0",
    "reserved 0x80": b"\x81a\0",
    "name of 256 bytes": b"\x3f" + b"a" * 63 + (b"\x3f" + b"b" * 63) * 3 + b"\0",
    "label past the end": b"\x3fabc",
    "unterminated": b"\1a" * 100,
}


@pytest.mark.parametrize("name", POINTERS.values(), ids=POINTERS.keys())
def test_malformed_names_are_formerr(daemon, name):
    answer = daemon.dns.send_udp(HEADER + name + b"\0\1\0\1")
    assert answer[:2] == b"\x42\x42" and answer[3] & 15 == 1
    assert is_responsive(daemon)


def test_oversized_datagram(daemon):
    answer = daemon.dns.send_udp(GOOD + b"\0" * 20000, timeout=1)
    assert answer is None or answer[3] & 15 == 1
    assert is_responsive(daemon)


def test_datagram_size_limit_applies_to_every_read(server):
    """At low load, a worker alternates between recvmmsg and recvfrom, which report truncation differently."""
    s = server(options={"server.workers": 1})
    s.call("REGISTER", "web", "10.0.0.1", 80)
    padding = 2048 - len(GOOD) - 4
    largest = GOOD[:-2] + struct.pack("!3H", padding + 4, 12, padding) + bytes(padding)
    for packet, rcode in ((largest, 0), (largest + b"\0", 1)):
        assert [s.dns.send_udp(packet)[3] & 15 for _ in range(10)] == [rcode] * 10


@pytest.mark.parametrize("size", [12, 100, 4096, 65535])
def test_tcp_garbage(daemon, size):
    with daemon.dns.tcp() as t:
        t.send(b"\x42\x42\1\0\0\1\0\0\0\0\0\0" + b"\xff" * (size - 12))
        answer = t.receive()
        assert answer is None or answer[3] & 15 == 1
    assert is_responsive(daemon)


def test_tcp_valid_query_of_65535_bytes(daemon):
    """The query is filled up with an EDNS padding option, which is unusual but valid."""
    padding = 65535 - len(GOOD) - 4
    packet = GOOD[:-2] + struct.pack("!HHH", padding + 4, 12, padding) + b"\0" * padding
    assert len(packet) == 65535
    with daemon.dns.tcp() as t:
        t.send(packet)
        assert dns.message.from_wire(t.receive()).answer
    assert is_responsive(daemon)


def test_tcp_too_short_messages(daemon):
    for size in range(12):
        with daemon.dns.tcp() as t:
            t.send(b"\0" * size)
            t.send(GOOD)
            answer = t.receive()
            assert answer is None or answer[:2] == GOOD[:2]
    assert is_responsive(daemon)


def test_tcp_byte_by_byte_and_all_at_once(daemon):
    with daemon.dns.tcp() as t:
        for byte in struct.pack("!H", len(GOOD)) + GOOD:
            t.send_raw(bytes([byte]))
        assert dns.message.from_wire(t.receive()).answer
        t.send_raw((struct.pack("!H", len(GOOD)) + GOOD) * 500)
        for _ in range(500):
            assert dns.message.from_wire(t.receive()).answer


def test_client_that_never_reads_does_not_block_others(daemon):
    """The server stops reading from a client whose responses pile up."""
    with daemon.dns.tcp(timeout=1) as t:
        try:
            for _ in range(2000):
                t.send_raw((struct.pack("!H", len(GOOD)) + GOOD) * 50)
        except (TimeoutError, ConnectionError):
            pass
        assert is_responsive(daemon)
