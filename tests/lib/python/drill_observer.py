"""Records the drill as a client sees it: which addresses accept requests, what each server answers, and what
the getaddrinfo of glibc and of musl returns on a host with a local resolver."""

import asyncio
import concurrent.futures
import contextlib
import errno
import functools
import http.server
import itertools
import json
import socket
import socketserver
import threading
import time

import dns.message
import dns.rcode

from dns_client import records
from drill_judge import SAMPLE_S, Alert, Lookup, Sample
from local_resolver import Clients, build_musl_client, look_up_with_glibc

REACH_S = 1      # A host that acknowledges nothing for this long is dead.
RESOLVE_S = 5    # A resolver gives up on a server after this time.
PATIENCE_S = 10  # A backend that responds within this time is slow, but works.
CLOSED_PORT = 9


async def exchange(kind, address, request, timeout_s):
    """Returns the response, or b"" after any failure."""
    loop = asyncio.get_running_loop()

    async def talk():
        await loop.sock_connect(s, address)
        await loop.sock_sendall(s, request)
        return await loop.sock_recv(s, 4096)

    with socket.socket(type=kind) as s, contextlib.suppress(OSError, asyncio.TimeoutError):
        s.setblocking(False)
        if kind == socket.SOCK_STREAM:  # The kernel's timer is right even if this thread runs late.
            s.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, 1000 * REACH_S)
        return await asyncio.wait_for(talk(), timeout_s)
    return b""


async def accepted_names(address, port):
    response = await exchange(socket.SOCK_STREAM, (address, port), b"GET /names HTTP/1.1\r\n\r\n", PATIENCE_S)
    return [(name, address) for name in response.decode().partition("\r\n\r\n")[2].split()]


@functools.cache
def query_for(name):
    return dns.message.make_query(f"{name}.service.local", "A").to_wire()


@functools.cache  # Responses repeat, and parsing them would be most of the observer's work.
def addresses_in(response):
    """Returns None if a resolver would try the next server."""
    message = dns.message.from_wire(response) if response else None
    if message is None or message.rcode() not in (dns.rcode.NOERROR, dns.rcode.NXDOMAIN):
        return None
    return frozenset(records(message, "A"))


async def resolve(name, node):
    response = await exchange(socket.SOCK_DGRAM, (node.address, 53), query_for(name), RESOLVE_S)
    return name, node.name, addresses_in(response)


class AlertReceiver(http.server.BaseHTTPRequestHandler):
    """Appends the events of each new webhook message to `server.alerts`."""

    def do_POST(self):
        message = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        if message["id"] not in self.server.seen:
            self.server.seen.add(message["id"])
            self.server.alerts.extend(Alert(time.monotonic(), *(event[key] for key in Alert._fields[1:]))
                                      for event in message["events"])
        self.send_response(204)
        self.end_headers()

    def log_message(self, *_):
        pass


def receive_alerts(host, alerts):
    """Starts a webhook receiver on `host`, and returns its URL."""
    with host:
        server = socketserver.TCPServer((host.address, 0), AlertReceiver)
    server.alerts, server.seen = alerts, set()
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return "http://%s:%d/" % server.server_address


class Observer(threading.Thread):
    """Runs on `host`, and tries every (address, port) of `endpoints`, whether or not a backend should be there."""

    def __init__(self, host, nodes, names, endpoints, resolver):
        super().__init__(daemon=True)
        self.host, self.nodes, self.names, self.endpoints = host, nodes, names, endpoints
        self.samples, self.stopping = [], threading.Event()
        self.resolver, self.lookups = resolver, []
        self.pool = concurrent.futures.ThreadPoolExecutor(16)
        self.musl = Clients(build_musl_client(resolver.directory))
        self.libraries = {"glibc": look_up_with_glibc, "musl": self.musl.look_up}

    def reaches(self, address):
        """Returns whether the host at `address` refuses a connection to a closed port."""
        with self.host, socket.socket() as s:
            s.settimeout(REACH_S)
            return s.connect_ex((address, CLOSED_PORT)) == errno.ECONNREFUSED

    def look_up_all(self, library):
        """Records each lookup, and returns the results as resolve() does."""
        results = []
        for name in self.names:
            begin = time.monotonic()
            results.append((name, library, self.libraries[library](f"{name}.service.local")))
            self.lookups.append(Lookup(begin, name, time.monotonic() - begin, results[-1][2] is None, library))
        return results

    async def take_sample(self):
        sample = Sample(time.monotonic(), {name: set() for name in self.names}, {name: {} for name in self.names})
        lookups = [asyncio.wrap_future(self.pool.submit(self.look_up_all, library)) for library in self.libraries]
        await asyncio.wait(lookups, timeout=0.05)  # Their times would include waits for the interpreter's lock.
        queries = asyncio.gather(*(resolve(name, node) for name in self.names for node in self.nodes))
        for accepted in await asyncio.gather(*(accepted_names(*endpoint) for endpoint in self.endpoints)):
            for name, address in accepted:
                sample.working[name].add(address)
        for name, server, addresses in itertools.chain(await queries, *await asyncio.gather(*lookups)):
            if addresses is not None:
                sample.answers[name][server] = addresses
        self.samples.append(sample)

    async def observe(self):
        tasks = []
        while not self.stopping.is_set():
            tasks.append(asyncio.create_task(self.take_sample()))
            await asyncio.sleep(SAMPLE_S)
        await asyncio.gather(*tasks)

    def run(self):
        with self.host, self.resolver, contextlib.closing(self.musl):
            self.resolver.adopt_thread()
            asyncio.run(self.observe())

    def finish(self):
        """Returns the samples in order."""
        self.stopping.set()
        self.join()
        return sorted(self.samples, key=lambda sample: sample.at)
