"""Backends that die and recover during a fault schedule, and the threads that record their state and the DNS answers.

    web     TCP listeners on a separate host. One per node never dies, and its check has `remove=`. Two others
            have a long lease, which is renewed at every node.
    solo    one such listener, so that the service is sometimes empty
    leased  backends without a check, which renew a lease while they are alive
    local   two host-bound instances per node: one with a check on loopback, and one with neither check nor lease

Only the schedules that need them have these:

    app     one instance without a check, which each deployment replaces
    api     one listener, which the first deployment adds and the later ones replace
    both    two listeners that die together, and an instance in the other cluster
    remote  only an instance in the other cluster

cluster_judge.py compares the two records."""

import contextlib
import ctypes
import functools
import math
import socket
import struct
import threading
import time

import dns.message
import dns.rcode

import hosts
from cluster_clients import LONG_LEASE, RENEWER_TIMEOUT_S, Client, Link, instances
from cluster_judge import CHECK_OPTIONS, LEASE_S, RESOLVER, Sample
from dns_client import records
from resp_client import Error
from waiting import wait_until

NETWORK = "10.78.0.0/24"
PORT = 9001
SAMPLE_S = 0.3
SO_ATTACH_FILTER = 26
DROP_ALL = ctypes.create_string_buffer(struct.pack("HBBI", 6, 0, 0, 0))  # the BPF program `ret #0`


class Backend:
    """`node` is the number of the registering node, or None in the other cluster. `listen` is (host, address) or None.
    `downtime` lists the [begin, end] of each period in which the backend was dead, and `requests` those in which its
    registration or deregistration was under way. Only a mortal backend dies at random."""

    def __init__(self, service, address, node, listen=None, is_mortal=False):
        self.service, self.address, self.node, self.listen, self.is_mortal = service, address, node, listen, is_mortal
        self.is_bound, self.is_leased, self.is_remote = service == "local", service == "leased", node is None
        # The instance in the other cluster counts too, because it is served when the network checks fail.
        self.has_network_check = self.is_remote or (listen is not None and not self.is_bound)
        self.id, self.lease = address.replace(".", "-"), f"{LEASE_S}s" if self.is_leased else 0
        self.socket, self.downtime, self.requests = None, [[-math.inf, math.inf]], []
        self.state, self.lock = "refusing", threading.Lock()
        self.set("alive")

    def set(self, state):
        """`state` is "alive", "refusing" (the process has exited), "silent" (its host drops all packets) or "gone",
        which is final."""
        with self.lock:
            if self.state != "gone":
                self._set(state)

    def _set(self, state):
        if state == "alive":
            self.downtime[-1][1] = time.monotonic()
        elif self.state == "alive":
            self.downtime.append([time.monotonic(), math.inf])
        self.state = state
        if self.socket is not None and state == "silent":
            self.socket.setsockopt(socket.SOL_SOCKET, SO_ATTACH_FILTER,
                                   struct.pack("HP", 1, ctypes.addressof(DROP_ALL)))
        elif self.socket is not None:
            self.socket.close()
        if self.listen is not None and state == "alive":
            with self.listen[0]:  # The backlog holds all probes of a run, so a busy interpreter cannot fail one.
                self.socket = socket.create_server((self.listen[1], PORT), backlog=4096)

    def registration(self):
        words = ["REGISTER", self.service, self.address, PORT, "ID", self.id, "TTL", self.lease]
        if self.listen is not None:
            remove = " remove=1s" if self.service == "web" and not self.is_mortal else ""
            words += ["CHECK", f"tcp://{self.listen[1]}:{PORT} {CHECK_OPTIONS}{remove}"]
        return words

    def request(self, node, history, *words):
        begin = time.monotonic()
        call(node, history, *words)
        self.requests.append((begin, time.monotonic()))


def address_of(number):
    return NETWORK.replace("0/24", str(number))


def listener(cluster, service, number, node, is_mortal=False):
    """Returns a backend with a network check."""
    return Backend(service, address_of(number), node, (cluster.backend_host, address_of(number)), is_mortal)


def settle(node, generation):
    """Gives a stopped node's host two new addresses, and returns its host-bound backends. Each needs its own address
    to be recognised in an answer. The node uses the second, so that the host's etcd member never has to move."""
    n = node.host.number
    checked, plain = f"10.79.{generation}.{1 + n}", f"{hosts.NETWORK}{10 * (generation + 1) + n}"
    for address in (checked, plain):
        node.host.run("ip", "address", "add", address, "dev", "eth0")
    node.move(plain)
    return [Backend("local", checked, n, (node.host, "127.0.0.1"), is_mortal=True), Backend("local", plain, n)]


def vacate(node, backends):
    """Removes the addresses that settle() gave to the node's host."""
    for backend in backends:
        if backend.is_bound and backend.node == node.host.number and backend.state != "gone":
            backend.set("gone")
            node.host.run("ip", "address", "delete", f"{backend.address}/32", "dev", "eth0")


def make_backends(cluster):
    count = len(cluster.nodes)
    cluster.backend_host.run("ip", "route", "add", "local", NETWORK, "dev", "lo")
    backends = [listener(cluster, service, 1 + i, i % count, is_mortal=i >= count)
                for i, service in enumerate(["web"] * 9 + ["solo"])]
    for backend in backends[count:count + 2]:
        backend.lease = LONG_LEASE
    backends += [Backend("leased", address_of(11 + i), 1 + i, is_mortal=True) for i in range(2)]
    for node in cluster.nodes:
        node.host.run("ip", "route", "add", NETWORK, "via", cluster.backend_host.address, "metric", "2")
        backends += settle(node, 0)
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
    """Repeats a command until the node replies, and requires success."""
    with contextlib.closing(Link(node, history)) as link:
        [reply] = wait_until(lambda: (got := link.call(*words)[2]) is not None and [got], what=f"{words} gets a reply")
    assert not isinstance(reply, Error), f"{words}: {reply}"
    return reply


def verify_listed(backends, nodes, history):
    """Reports lost registrations separately from late answers. Only leased and host-bound instances may be removed."""
    backends = [b for b in backends if not (b.is_leased or b.is_bound or b.is_remote or b.state == "gone")]
    for service in sorted({b.service for b in backends}):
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


class Sidecar(Client):
    """Renews long leases at one node, even those of dead backends. Every node has one, as if behind a load balancer."""

    def __init__(self, node, history, rng, backends):
        super().__init__([node], history, rng, f"sidecar of {node.name}")
        self.backends = [backend for backend in backends if backend.lease == LONG_LEASE]

    def step(self):
        for backend in self.backends:
            self.links[0].call("RENEW", backend.service, backend.id)
        self.stopping.wait(self.rng.uniform(0.2, 0.8))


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
    """Returns the last fields of a Sample. Responses repeat, and parsing them all would dominate a run's CPU time."""
    message = dns.message.from_wire(b"\0\0" + response_without_id)
    is_servfail = message.rcode() == dns.rcode.SERVFAIL
    return message.question[0].name[1].decode(), frozenset(records(message, "A")), is_servfail


class Observer(Client):
    """Applies `changes`, a list of (monotonic time, backend, state), and queries every node and the resolver of
    an application host for every service."""

    def __init__(self, nodes, resolver_host, history, services):
        super().__init__([], history, None, "observer")
        self.changes, self.samples, self.sent, self.sockets = [], [], [], {}
        self.queries = [dns.message.make_query(f"all.{service}.service.local", "A").to_wire()[2:]
                        for service in sorted(services)]
        for n, host in [*enumerate(node.host for node in nodes), (RESOLVER, resolver_host)]:
            with host:
                self.sockets[n] = socket.socket(type=socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)

    def step(self):
        while self.changes and self.changes[0][0] <= time.monotonic():
            _, backend, state = self.changes.pop(0)
            backend.set(state)
        id = len(self.sent).to_bytes(2, "big")
        self.sent.append(time.monotonic())
        for n, s in self.sockets.items():
            for query in self.queries:
                s.sendto(id + query, ("127.0.0.80" if n == RESOLVER else "127.0.0.1", 53))
        self.stopping.wait(SAMPLE_S)
        for n, s in self.sockets.items():
            with contextlib.suppress(BlockingIOError):
                while response := s.recv(512):
                    sent = self.sent[int.from_bytes(response[:2], "big")]
                    self.samples.append(Sample(sent, time.monotonic(), n, *parse(response[2:])))

    def stalls(self, zero):
        """Returns (time after `zero`, seconds) of each long delay of this thread, which shows an overloaded machine."""
        delays = [(begin - zero, end - begin - SAMPLE_S) for begin, end in zip(self.sent, self.sent[1:])]
        return [(round(at, 1), round(delay, 1)) for at, delay in delays if at > 0 and delay > SAMPLE_S]

    def sees_all(self, backends):
        """Returns whether every node and the resolver have served every local backend."""
        seen = {(sample.node, address) for sample in self.samples for address in sample.addresses}
        return all((n, b.address) in seen for n in self.sockets for b in backends if not b.is_remote)
