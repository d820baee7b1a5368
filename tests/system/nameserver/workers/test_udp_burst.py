"""A UDP burst is answered completely and does not starve TCP. The worker then becomes idle again."""

import signal
import socket
import struct

import dns.message

from dns_client import split_address
from processes import cpu_ticks
from waiting import TIMEOUT_S, stays, wait_until

SOCKETS, EACH = 5, 80  # the total fits Linux's default receive buffer of 208 KiB


def burst(s, sockets, query):
    """Queues the UDP queries and one TCP query while the server is suspended. Returns the TCP socket."""
    s.signal(signal.SIGSTOP)
    for i, client in enumerate(sockets):
        for k in range(EACH):
            client.send(struct.pack("!H", i * EACH + k) + query[2:])
    tcp = socket.create_connection(sockets[0].getpeername(), TIMEOUT_S)
    tcp.sendall(struct.pack("!H", len(query)) + query)
    s.signal(signal.SIGCONT)
    return tcp


def receive(client, ids, query):
    """Receives all responses for one client, retrying queries that were dropped on a busy machine."""
    missing, attempts = set(ids), TIMEOUT_S  # one attempt per second
    while missing:
        try:
            missing.discard(struct.unpack("!H", client.recv(4096)[:2])[0])
        except TimeoutError:
            attempts -= 1
            assert attempts > 0, f"{len(missing)} queries got no response"
            for i in missing:
                client.send(struct.pack("!H", i) + query[2:])


def test_burst_is_answered_and_the_worker_goes_idle(server):
    s = server(options={"server.workers": 1, "server.log_level": "warn"})
    s.call("REGISTER", "web", "10.0.0.1", 80)
    assert s.query_records("web.service.local") == ["10.0.0.1"]
    query = dns.message.make_query("web.service.local", "A", id=7).to_wire()
    sockets = []
    for _ in range(SOCKETS):
        sockets.append(socket.socket(socket.AF_INET, socket.SOCK_DGRAM))
        sockets[-1].settimeout(1)
        sockets[-1].connect(split_address(s.ready["dns"][0]))
    for _ in range(20):
        tcp = burst(s, sockets, query)
        for i, client in enumerate(sockets):
            receive(client, range(i * EACH, (i + 1) * EACH), query)
        assert dns.message.from_wire(tcp.recv(4096)[2:]).answer
        tcp.close()
    for client in sockets:
        client.close()

    def sleeps():
        before = cpu_ticks(s.pid)
        try:
            stays(lambda: cpu_ticks(s.pid) <= before + 1, 0.3)
        except AssertionError:
            return False
        return True

    wait_until(sleeps, what="the worker is idle")
    assert s.query_records("web.service.local") == ["10.0.0.1"]
