"""Backends that die and recover during a fault schedule, and the threads that record their state and the DNS answers.

    web     TCP listeners on a separate host. One per node never dies, and its check has `remove=`.
    solo    one such listener, so that the service is sometimes empty
    leased  backends without a check, which renew a lease while they are alive
    local   two host-bound instances per node: one with a check on loopback, and one with neither check nor lease

cluster_judge.py compares the two records."""

import contextlib
import ctypes
import functools
import math
import socket
import struct
import time

import dns.message

from cluster_clients import RENEWER_TIMEOUT_S, Client, Link, instances
from cluster_judge import CHECK_OPTIONS, LEASE_S, Sample
from dns_client import records
from listing import pairs
from resp_client import Error
from waiting import wait_until

NETWORK = "10.78.0.0/24"
PORT = 9001
SAMPLE_S = 0.3
SO_ATTACH_FILTER = 26
DROP_ALL = ctypes.create_string_buffer(struct.pack("HBBI", 6, 0, 0, 0))  # the BPF program `ret #0`


class Backend:
    """`node` is the number of the registering node, and `listen` is (host, address) or None. `downtime` lists the
    [begin, end] of each period in which the backend was dead."""

    def __init__(self, service, address, node, listen=None, is_mortal=True):
        self.service, self.address, self.node, self.listen, self.is_mortal = service, address, node, listen, is_mortal
        self.is_bound, self.is_leased = service == "local", service == "leased"
        self.id = address.replace(".", "-")
        self.socket, self.downtime = None, [[-math.inf, math.inf]]
        self.set("alive")

    def set(self, state):
        """`state` is "alive", "refusing" (the process has exited) or "silent" (its host drops all packets)."""
        self.state = state
        if state == "alive":
            self.downtime[-1][1] = time.monotonic()
        else:
            self.downtime.append([time.monotonic(), math.inf])
        if self.socket is not None and state == "silent":
            self.socket.setsockopt(socket.SOL_SOCKET, SO_ATTACH_FILTER,
                                   struct.pack("HP", 1, ctypes.addressof(DROP_ALL)))
        elif self.socket is not None:
            self.socket.close()
        if self.listen is not None and state == "alive":
            with self.listen[0]:  # The backlog holds all probes of a run, so a busy interpreter cannot fail one.
                self.socket = socket.create_server((self.listen[1], PORT), backlog=4096)

    def registration(self):
        words = ["REGISTER", self.service, self.address, PORT, "ID", self.id, "TTL",
                 f"{LEASE_S}s" if self.is_leased else 0]
        if self.listen is not None:
            words += ["CHECK", f"tcp://{self.listen[1]}:{PORT} {CHECK_OPTIONS}{'' if self.is_mortal else ' remove=1s'}"]
        return words


def make_backends(cluster):
    remote, backends = cluster.backend_host, []
    remote.run("ip", "route", "add", "local", NETWORK, "dev", "lo")
    for i, service in enumerate(["web"] * 9 + ["solo"] + ["leased"] * 2):
        address = NETWORK.replace("0/24", str(1 + i))
        backends.append(Backend(service, address, i % len(cluster.nodes),
                                None if service == "leased" else (remote, address), i >= len(cluster.nodes)))
    for n, node in enumerate(cluster.nodes):
        second = f"10.79.0.{1 + n}"  # Each instance needs its own address to be recognised in an answer.
        node.host.run("ip", "address", "add", second, "dev", "eth0")
        node.host.run("ip", "route", "add", NETWORK, "via", remote.address, "metric", "2")
        backends += [Backend("local", second, n, (node.host, "127.0.0.1")),
                     Backend("local", node.host.address, n, is_mortal=False)]
    return backends


def plan_changes(rng, backends, seconds):
    """Returns [(time, backend index, state)] in order. Most states last longer than the judge's bounds."""
    changes = []
    for i, backend in enumerate(backends):
        at, state = rng.uniform(0, 15), "alive"
        while backend.is_mortal and at < seconds:
            state = rng.choice(["refusing", "silent"]) if state == "alive" else "alive"
            changes.append((round(at, 2), i, state))
            at += rng.uniform(2, 22)
    return sorted(changes)


def call(node, history, *words):
    """Repeats a command until the node returns a list."""
    with contextlib.closing(Link(node, history)) as link:
        [reply] = wait_until(lambda: (got := link.call(*words)[2]) is not None and [got], what=f"{words} gets a reply")
    assert isinstance(reply, list), f"{words}: {reply}"
    return reply


def owned_by(owner, node, history):
    """Returns the IDs of the instances that `node` lists with this owner."""
    rows = [pairs(row) for service in ("web", "solo", "local") for row in call(node, history, "LIST", service) if row]
    return {row["id"] for row in rows if row.get("owner") == owner.name}


def verify_listed(backends, nodes, history):
    """Reports lost registrations separately from late answers. Only leased and host-bound instances may be removed."""
    for service in sorted({b.service for b in backends if not b.is_leased and not b.is_bound}):
        listed = instances(call(nodes[0], history, "LIST", service, "CONSISTENT"))
        if lost := [b.id for b in backends if b.service == service and b.id not in listed]:
            history.violated("acknowledged write lost", f"{service}: {lost}")


class Heartbeat(Client):
    """Renews the lease of a backend while it is alive, and fails over like the rollcall client."""

    def __init__(self, nodes, history, backend):
        super().__init__(nodes[backend.node:] + nodes[:backend.node], history, None, backend.id, RENEWER_TIMEOUT_S)
        self.backend = backend

    def renew(self):
        reply = self.links[0].call("RENEW", self.backend.service, self.backend.id)[2]
        return self.links[0].call(*self.backend.registration())[2] if isinstance(reply, Error) else reply

    def step(self):
        if self.backend.state == "alive" and self.renew() is None:
            self.links.append(self.links.pop(0))
            self.stopping.wait(0.1)
        else:
            self.stopping.wait(LEASE_S / 4)


class Registrar(Client):
    """Adds permanent instances at one node. Unlike other writes, these must also survive a restore of etcd."""

    def __init__(self, node, history, rng):
        super().__init__([node], history, rng, f"kept-{node.name}")
        self.acknowledged, self.failures = set(), []

    def step(self):
        id, begin = f"i{next(self.history.versions)}", time.monotonic()
        if isinstance(self.links[0].call("REGISTER", self.name, "10.0.0.1", 80, "ID", id, "TTL", 0)[2], list):
            self.acknowledged.add(id)
        else:
            self.failures.append(begin)
        self.stopping.wait(self.rng.uniform(1, 2))

    def verify(self, nodes):
        for node in nodes:
            if lost := self.acknowledged - set(instances(call(node, self.history, "LIST", self.name, "CONSISTENT"))):
                self.history.violated("acknowledged write lost", f"{self.name} at {node.name}: {sorted(lost)}")


@functools.lru_cache(maxsize=None)
def parse(response_without_id):
    """Returns (service, addresses). Responses repeat, and parsing them all would dominate the CPU time of a run."""
    message = dns.message.from_wire(b"\0\0" + response_without_id)
    return message.question[0].name[1].decode(), frozenset(records(message, "A"))


class Observer(Client):
    """Applies `changes`, a list of (monotonic time, backend, state), and queries every node for every service."""

    def __init__(self, nodes, history, backends):
        super().__init__([], history, None, "observer")
        self.changes, self.samples, self.sent, self.sockets = [], [], [], []
        self.queries = [dns.message.make_query(f"all.{service}.service.local", "A").to_wire()[2:]
                        for service in sorted({backend.service for backend in backends})]
        for node in nodes:
            with node.host:
                self.sockets.append(socket.socket(type=socket.SOCK_DGRAM | socket.SOCK_NONBLOCK))

    def step(self):
        while self.changes and self.changes[0][0] <= time.monotonic():
            _, backend, state = self.changes.pop(0)
            backend.set(state)
        id = len(self.sent).to_bytes(2, "big")
        self.sent.append(time.monotonic())
        for s in self.sockets:
            for query in self.queries:
                s.sendto(id + query, ("127.0.0.1", 53))
        self.stopping.wait(SAMPLE_S)
        for n, s in enumerate(self.sockets):
            with contextlib.suppress(BlockingIOError):
                while response := s.recv(512):
                    sent = self.sent[int.from_bytes(response[:2], "big")]
                    self.samples.append(Sample(sent, time.monotonic(), n, *parse(response[2:])))

    def sees_all(self, backends):
        seen = {(sample.node, address) for sample in self.samples for address in sample.addresses}
        return len(seen) == len(self.sockets) * len(backends)
