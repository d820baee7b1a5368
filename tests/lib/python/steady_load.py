"""Generates continuous DNS and registration load, and detects every lost query or failed request.

The clients run in a separate process, so that the test does not slow them down.

    with SteadyLoad(server, name) as load:
        server.replace()
        load.more(2000)          # waits for 2000 more responses
    load.questions, load.lost, load.acknowledged, load.errors
"""

import multiprocessing
import selectors
import socket
import struct
import threading
import time

import dns.message

from dns_client import split_address
from resp_client import Closed, Error, RespClient
from waiting import TIMEOUT_S, wait_until

SOCKETS = 64
CLIENTS = 4


class UdpQueries:
    """Keeps one UDP query in flight on each of many sockets, without retries."""

    def __init__(self, address, name, answered, stop):
        self.address, self.answered, self.stop = split_address(address), answered, stop
        self.query = dns.message.make_query(name, "A").to_wire()
        self.selector = selectors.DefaultSelector()
        self.number = 0
        self.waiting = {}  # socket: (id, since)
        self.wrong = 0

    def send_query(self, s):
        self.number = (self.number + 1) % 65536
        s.send(self.number.to_bytes(2, "big") + self.query[2:])
        self.waiting[s] = (self.number, time.monotonic())

    def receive(self, s):
        answer = s.recv(4096)
        if int.from_bytes(answer[:2], "big") == self.waiting[s][0]:
            self.wrong += answer[3] & 15 != 0 or answer[7] == 0  # an error rcode or an empty answer section
            del self.waiting[s]
            self.answered.value += 1
            if not self.stop.is_set():
                self.send_query(s)

    def run(self):
        """Runs until stopped. Returns the number of lost queries and the number of error or empty responses."""
        for _ in range(SOCKETS):
            s = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
            s.connect(self.address)
            self.selector.register(s, selectors.EVENT_READ)
            self.send_query(s)
        while self.waiting and time.monotonic() - min(since for _, since in self.waiting.values()) < TIMEOUT_S:
            for key, _ in self.selector.select(0.1):
                self.receive(key.fileobj)
        return len(self.waiting), self.wrong


class TcpQueries(threading.Thread):
    """Sends each query on a new TCP connection, as dig and glibc do, without retries."""

    def __init__(self, address, name, stop):
        super().__init__()
        self.address, self.stop = split_address(address), stop
        query = dns.message.make_query(name, "A").to_wire()
        self.query = struct.pack("!H", len(query)) + query
        self.answered, self.lost = 0, []

    def send_query(self):
        with socket.create_connection(self.address, TIMEOUT_S) as s, s.makefile("rb") as answers:
            s.sendall(self.query)
            size = answers.read(2)
            answer = answers.read(struct.unpack("!H", size)[0]) if len(size) == 2 else b""
        if len(answer) < 12 or answer[3] & 15 != 0 or answer[7] == 0:
            raise ConnectionError(f"unexpected response {answer!r}")

    def run(self):
        while not self.stop.is_set():
            try:
                self.send_query()
                self.answered += 1
            except OSError as error:
                self.lost.append(repr(error))


class Registrations(threading.Thread):
    """Registers and renews instances. If the connection closes, reconnects and retries the request."""

    def __init__(self, address, number, stop):
        super().__init__()
        self.address, self.number, self.stop = address, number, stop
        self.acknowledged, self.errors, self.connections = [], [], 0
        self.client = None

    def call(self, *words):
        while True:
            try:
                if self.client is None:
                    self.client = RespClient(self.address)
                    self.connections += 1
                return self.client.call(*words)
            except (Closed, ConnectionError):
                self.client.close() if self.client else None
                self.client = None

    def expect(self, *words):
        reply = self.call(*words)
        if isinstance(reply, Error):
            self.errors.append(f"{' '.join(map(str, words))}: {reply}")
        return reply

    def run(self):
        while not self.stop.is_set():
            n = len(self.acknowledged)
            id = f"c{self.number}-{n}"
            if not isinstance(self.expect("REGISTER", f"load-{self.number}", "10.1.0.1", 1 + n % 65000, "ID", id, "TTL",
                                          "5m"), Error):
                self.acknowledged.append(id)
            for old in self.acknowledged[-5:]:
                self.expect("RENEW", f"load-{self.number}", old)
        if self.client is not None:
            self.client.close()


def work(pipe, stop, answered, dns_address, registry, name):
    clients = [Registrations(registry, n, stop) for n in range(CLIENTS)]
    calls = TcpQueries(dns_address, name, stop)
    for thread in (calls, *clients):
        thread.start()
    lost, wrong = UdpQueries(dns_address, name, answered, stop).run()
    for thread in (calls, *clients):
        thread.join()
    pipe.send({"lost": lost, "wrong": wrong, "calls": calls.answered, "lost_calls": calls.lost,
               "acknowledged": {f"load-{c.number}": c.acknowledged for c in clients},
               "errors": [e for c in clients for e in c.errors], "connections": sum(c.connections for c in clients)})


class SteadyLoad:
    """A context manager that runs the load. On exit, it sets these attributes:

        questions, lost, wrong  UDP queries that were answered, lost, and answered incorrectly
        calls, lost_calls       the number of answered TCP queries, and the errors of the others
        acknowledged            the registered instances, as {service: ids}

    `errors` lists the registry's error replies, and `connections` counts the connections made to it."""

    def __init__(self, server, name):
        self.answered, self.stop = multiprocessing.Value("Q", 0), multiprocessing.Event()
        self.pipe, other = multiprocessing.Pipe()
        self.process = multiprocessing.Process(
            target=work, args=(other, self.stop, self.answered, server.ready["dns"][0],
                               (server.registry_host, server.registry_port), name))

    def __enter__(self):
        self.process.start()
        self.since = time.monotonic()
        self.more(1000)
        return self

    def more(self, n):
        """Waits for `n` more UDP responses."""
        until = self.answered.value + n
        wait_until(lambda: self.answered.value >= until, what=f"{n} more responses")

    def __exit__(self, kind, *_):
        self.stop.set()
        self.seconds = time.monotonic() - self.since
        self.questions = self.answered.value
        try:
            if kind is None and self.pipe.poll(2 * TIMEOUT_S):
                self.__dict__.update(self.pipe.recv())
        finally:
            self.process.kill()
            self.process.join()
