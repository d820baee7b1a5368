"""Workers answer every registered name from the published data, without the control thread."""

import socket
import struct

import dns.message
import pytest

from dns_client import split_address
from stopped_thread import StoppedThread
from waiting import TIMEOUT_S

DOMAIN = "service.local"
A, SRV = 1, 33
WINDOW = 50  # a burst of queries or responses fits Linux's default receive buffer of 208 KiB


def wire_name(name):
    return b"".join(bytes([len(label)]) + label.encode() for label in name.split(".")) + b"\0"


def address_of(service, instance):
    return bytes([10, instance + 1, service >> 8, service & 255])


def register(s, services):
    """Gives each service three instances, of which n0 and n1 are blue."""
    with s.redis() as redis:
        pipe = redis.pipeline(transaction=False)
        for i in range(services):
            for k in range(3):
                pipe.execute_command("REGISTER", f"svc{i}", socket.inet_ntoa(address_of(i, k)), 8000 + k, "ID", f"n{k}",
                                     "TAG", "blue" if k < 2 else "red", "TTL", "1h")
        pipe.execute()


def cases(i):
    """Yields seven names of service `i`, each with a type and the set of the expected RDATA."""
    addresses = [address_of(i, k) for k in range(3)]
    targets = [wire_name(f"n{k}.svc{i}.{DOMAIN}") for k in range(3)]
    records = [struct.pack("!HHH", 0, 1, 8000 + k) + targets[k] for k in range(3)]
    yield f"svc{i}.{DOMAIN}", A, set(addresses)
    yield f"_svc{i}._tcp.{DOMAIN}", SRV, set(records)
    yield f"blue.svc{i}.{DOMAIN}", A, set(addresses[:2])
    yield f"red.svc{i}.{DOMAIN}", SRV, {records[2]}
    for k in range(3):
        yield f"n{k}.svc{i}.{DOMAIN}", A, {addresses[k]}


def query_for(name, rdtype, query_id):
    return struct.pack("!6H", query_id, 0, 1, 0, 0, 0) + wire_name(name) + struct.pack("!HH", rdtype, 1)


def answers_of(response, query):
    """Returns the RDATA of the answer section. dnspython would take most of the test's time."""
    assert response[:2] == query[:2] and response[2:4] == b"\x84\0", dns.message.from_wire(response)
    at, found = len(query), set()
    for _ in range(struct.unpack_from("!H", response, 6)[0]):
        length = struct.unpack_from("!H", response, at + 10)[0]
        found.add(response[at + 12:at + 12 + length])
        at += 12 + length
    return found


@pytest.mark.parametrize("services", [200, pytest.param(10000, marks=[pytest.mark.extended, pytest.mark.costly])])
def test_first_queries_need_no_control_thread(server, services):
    s = server(options={"dns.answer": "all", "server.log_level": "warn"})
    if (reason := StoppedThread.skip_reason(s.pid)) is not None:
        pytest.skip(reason)
    register(s, services)
    all_cases = [case for i in range(services) for case in cases(i)]
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as udp, StoppedThread(s.pid):
        udp.connect(split_address(s.ready["dns"][0]))
        udp.settimeout(TIMEOUT_S)
        for first in range(0, len(all_cases), WINDOW):
            batch = all_cases[first:first + WINDOW]
            queries = [query_for(name, rdtype, k) for k, (name, rdtype, _) in enumerate(batch)]
            for query in queries:
                udp.send(query)
            for query, (name, _, expected) in zip(queries, batch):
                assert answers_of(udp.recv(4096), query) == expected, name


def test_pipelined_first_queries_keep_their_order(server):
    s = server(options={"dns.answer": "all"})
    register(s, 20)
    batch = [case for i in range(20) for case in cases(i)]
    queries = [query_for(name, rdtype, k) for k, (name, rdtype, _) in enumerate(batch)]
    with s.dns.tcp() as tcp:
        tcp.send_raw(b"".join(struct.pack("!H", len(query)) + query for query in queries))
        for query, (name, _, expected) in zip(queries, batch):
            assert answers_of(tcp.receive(), query) == expected, name


def test_instance_name_tracks_repeated_registration(server):
    s = server()
    s.call("REGISTER", "web", "10.0.0.1", 80, "ID", "stays")
    for _ in range(5):
        assert s.dns.rcode(f"a.web.{DOMAIN}", "A") == "NXDOMAIN"
        s.call("REGISTER", "web", "10.0.0.2", 80, "ID", "a")
        assert [r.address for r in s.dns.query(f"a.web.{DOMAIN}", "A").answer[0]] == ["10.0.0.2"]
        s.call("DEREGISTER", "web", "a")
