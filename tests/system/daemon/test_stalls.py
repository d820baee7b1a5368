"""While a worker or the whole server is stalled, memory stays bounded and only published writes are acknowledged.
Normal operation resumes afterwards."""

import re
import signal
import socket
import struct
import threading
import time

import pytest

from dns_client import split_address
from memory import MEASURED, resident_kb, scaled_kb
from processes import is_sleeping, threads
from resp_client import RespClient, encode
from stopped_thread import StoppedThread
from waiting import TIMEOUT_S, stays, wait_until

SOCKETS = 16        # the kernel hashes source ports to workers; this many reach all of them
INSTANCES = 300     # each update rebuilds a response with this many records
RETIRED_KB = 65536  # PUBLISH_RETIRED_MAX; twice this may be pending, plus one loop iteration's worth
OTHER_KB = 65536    # allowance for allocator overhead


class QuerySockets:
    """Sockets that reach every worker."""

    def __init__(self, s):
        self.sockets = []
        for _ in range(SOCKETS):
            u = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
            u.connect(split_address(s.ready["dns"][0]))
            self.sockets.append(u)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for u in self.sockets:
            u.close()

    def send(self, service, number=0):
        name = b"".join(bytes([len(label)]) + label.encode() for label in (service, "service", "local")) + b"\0"
        for u in self.sockets:
            u.send(struct.pack("!6H", number, 0x0100, 1, 0, 0, 0) + name + struct.pack("!2H", 1, 1))

    def receive(self, u, number, deadline):
        """Returns the answer count of the response with ID `number`, or None on timeout."""
        end = time.monotonic() + deadline
        while (left := end - time.monotonic()) > 0:
            u.settimeout(left)
            try:
                answer = u.recv(4096)
            except TimeoutError:
                break
            if answer[:2] == struct.pack("!H", number):
                return struct.unpack("!H", answer[6:8])[0]
        return None

    def query(self, service, number, deadline):
        """Queries on every socket and returns the answer counts, with None for a timeout."""
        self.send(service, number)
        return [self.receive(u, number, deadline) for u in self.sockets]


def connect(s):
    return RespClient((s.registry_host, s.registry_port))


def dns_info(client):
    return {key: int(value) for key, value in re.findall(r"(\w+):(\d+)\r?\n", client.call("INFO", "dns"))}


def update(i):
    """Returns the i-th update. It changes a port, which rebuilds all responses of the service."""
    k = i % INSTANCES
    return "REGISTER", "web", f"10.0.{k // 100}.{k % 100 + 1}", 1024 + i % 50000, "ID", f"n{k}"


class Writer(threading.Thread):
    """Sends updates one at a time on a dedicated connection."""

    def __init__(self, s):
        super().__init__()
        self.client = connect(s)
        self.stopping = False
        self.replies = 0
        self.errors = []

    def run(self):
        while not self.stopping and not self.errors:
            reply = self.client.call(*update(self.replies))
            if not isinstance(reply, list):
                self.errors.append(reply)
            self.replies += 1
        self.client.close()

    def end(self):
        self.stopping = True
        self.join()
        assert self.errors == []


def settled_value(number):
    """Returns the value of `number()` once it has been constant for half a second."""
    last = number()
    while True:
        time.sleep(0.5)
        if last == (last := number()):
            return last


def stop_between_polls(thread, other_worker, client, dns_sockets):
    """Steps the worker through system calls until it is between two polls, where it blocks the RCU grace period."""
    for i in range(200):
        dns_sockets.send("web")
        thread.to_next_call(1)
        wait_until(lambda: is_sleeping(other_worker))  # While it answers, it delays the grace period too.
        client.call(*update(INSTANCES + i))
        if dns_info(client)["retired_bytes"] > 0:
            return
    pytest.fail("the worker was never found between two polls")


@pytest.mark.seconds(400)
@pytest.mark.extended
def test_stalled_worker_blocks_writes_and_bounds_memory(server):
    s = server(options={"server.workers": 2, "server.log_level": "warn"}, config="[service web]\nanswer = all\n",
               env=MEASURED)
    skip_reason = StoppedThread.skip_reason(s.pid)
    if skip_reason:
        pytest.skip(skip_reason)
    with connect(s) as client, connect(s) as late, connect(s) as flood, QuerySockets(s) as dns_sockets:
        for i in range(INSTANCES):
            assert isinstance(client.call(*update(i)), list)
        assert None not in dns_sockets.query("web", 1, TIMEOUT_S)
        writer = Writer(s)
        worker, other_worker = threads(s.pid, "worker")
        with StoppedThread(worker) as thread:
            stop_between_polls(thread, other_worker, client, dns_sockets)
            before = resident_kb(s.pid)
            writer.start()
            wait_until(lambda: dns_info(client)["publish_stalled_ms"] > 0, 240, "publishing stalls")
            s.wait_log("event=publish_stalled")
            replies = settled_value(lambda: writer.replies)
            late.send("REGISTER", "late", "10.9.9.9", 80)
            flood.socket.setblocking(False)
            with pytest.raises(BlockingIOError):  # the server applies backpressure
                for i in range(1000000):
                    flood.send_raw(encode(*update(i)))
            limit = scaled_kb(s.pid, 2 * RETIRED_KB + OTHER_KB)
            stays(lambda: dns_info(client)["retired_bytes"] < 2048 * RETIRED_KB and resident_kb(s.pid) - before < limit,
                  3, "memory is bounded")
            assert writer.replies == replies  # nothing is acknowledged
            answers = dns_sockets.query("late", 2, 1)
            assert 0 in answers and None in answers and 1 not in answers  # the other worker serves old data
            s.signal(signal.SIGHUP)
            assert "thread is stalled" in s.wait_log("event=reload_failed")[0]
        assert isinstance(late.read(), list)
        assert dns_sockets.query("late", 3, TIMEOUT_S) == [1] * SOCKETS
        wait_until(lambda: writer.replies > replies + 100, what="updates resume")
        writer.end()
        info = dns_info(client)
        assert info["publish_stalled_ms"] == 0 and info["retired_bytes"] < 1024 * RETIRED_KB


def test_idle_workers_do_not_delay_reclamation(server):
    s = server(options={"server.workers": 2, "server.log_level": "warn"})
    with connect(s) as client:
        for i in range(5000):
            client.send(*update(i))
        for i in range(5000):
            assert isinstance(client.read(), list)
        assert dns_info(client)["retired_bytes"] == 0


LEASES = 100


@pytest.mark.extended
def test_server_recovers_from_suspension_under_load(server):
    """Suspends the server for longer than the leases, under continuous updates, renewals and queries."""
    s = server(options={"server.workers": 2}, env=MEASURED)
    stopping = threading.Event()

    def renew():
        with connect(s) as client:
            while not stopping.wait(0.2):
                for i in range(LEASES):
                    client.send("RENEW", "leased", f"n{i}")
                for i in range(LEASES):
                    client.read()

    def send_queries():
        with QuerySockets(s) as dns_sockets:
            while not stopping.wait(0.001):
                dns_sockets.send("web")
    with connect(s) as client, QuerySockets(s) as dns_sockets:
        for i in range(LEASES):
            assert isinstance(client.call("REGISTER", "leased", f"10.1.0.{i + 1}", 80, "ID", f"n{i}", "TTL", "8s"),
                              list)
        writer, others = Writer(s), [threading.Thread(target=renew), threading.Thread(target=send_queries)]
        for thread in (writer, *others):
            thread.start()
        wait_until(lambda: writer.replies > INSTANCES, what="updates are acknowledged")
        before, replies = resident_kb(s.pid), writer.replies
        s.signal(signal.SIGSTOP)
        time.sleep(9.2)  # stay suspended for longer than the leases
        s.signal(signal.SIGCONT)
        wait_until(lambda: writer.replies > replies + INSTANCES, what="updates resume")
        # The kernel drops queries until the workers have read the backlog that filled their sockets.
        wait_until(lambda: None not in dns_sockets.query("web", 1, 1), what="all workers answer")
        assert resident_kb(s.pid) - before < scaled_kb(s.pid, OTHER_KB)
        stopping.set()
        for thread in others:
            thread.join()
        writer.end()
        assert dns_info(client)["publish_stalled_ms"] == 0
    assert "event=expired" not in s.log() and "event=publish_stalled" not in s.log()
