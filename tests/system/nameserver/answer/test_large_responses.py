"""Very large RRsets: thousands of instances over TCP."""

import socket

import dns.message
import pytest
from dns_client import additional, flags, records
from waiting import TIMEOUT_S


def register(s, service, count):
    """Registers with pipelined inline commands, because python3-redis would take seconds."""
    lines = (f"REGISTER {service} 10.{i >> 16}.{i >> 8 & 255}.{i & 255} {8000 + i % 1000} ID i{i} TTL 1h\r\n"
             for i in range(count))
    with socket.create_connection((s.registry_host, s.registry_port), TIMEOUT_S) as c:
        c.sendall("".join(lines).encode())
        replies = b""
        while replies.count(b"*3\r\n") < count:
            part = c.recv(1 << 20)
            assert part and b"-" not in part.split(b"\r\n")[0][:1]
            replies += part


def tcp_answer(s, name, rdtype):
    with s.dns.tcp() as t:
        t.send(dns.message.make_query(name, rdtype, use_edns=0).to_wire())
        packet = t.receive()
    return packet, dns.message.from_wire(packet)


def test_thousand_srv_with_addresses_past_offset_16383(server):
    s = server()
    register(s, "big", 1000)
    packet, answer = tcp_answer(s, "big.service.local", "SRV")
    assert len(packet) > 16384 and "tc" not in flags(answer)
    targets = {r.split()[3]: int(r.split()[2]) for r in records(answer, "SRV")}
    assert len(targets) == 1000
    addresses = additional(answer, "A")
    for i in range(1000):
        target = f"i{i}.big.service.local."
        assert targets[target] == 8000 + i
        if target in addresses:  # as many as fit
            assert addresses[target] == [f"10.0.{i >> 8 & 255}.{i & 255}"]
    assert len(addresses) > 400
    # ldns's own tool must be able to read it, too
    assert s.dns.drill("-t", "big.service.local", "SRV").count("\tSRV\t") >= 1000


@pytest.mark.parametrize("rdtype", ["SRV", "A"])
@pytest.mark.extended
def test_rrset_over_64_kib_returns_rotating_subsets(server, rdtype):
    s = server(options={"server.workers": 1, "dns.answer": "all"})
    register(s, "huge", 6000)
    seen = set()
    for _ in range(4):
        packet, answer = tcp_answer(s, "huge.service.local", rdtype)
        got = records(answer, rdtype)
        assert len(packet) <= 65535 and "tc" not in flags(answer)
        assert 1000 < len(got) < 6000 and len(set(got)) == len(got)
        seen.update(got)
    if rdtype == "A":
        assert len(packet) > 65000
    assert len(seen) > len(got), "every response contains the same subset"


@pytest.mark.extended
def test_rotation_over_five_thousand_addresses(server):
    s = server(options={"server.workers": 1, "dns.answer": "balanced"})
    register(s, "huge", 5000)
    seen = [address for _ in range(625) for address in s.query_records("huge.service.local")]
    assert len(seen) == 5000
    first = {s.query_records("huge.service.local")[0] for _ in range(1000)}
    assert len(first) == 1000
