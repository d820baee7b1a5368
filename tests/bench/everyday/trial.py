"""One run: connects each system's copy of the model to real probes and DNS, and plays all schedules at once."""

import asyncio
import contextlib
import itertools
import random
import socket
import time
from collections import namedtuple

import machine
from failover.watcher import address_query, address_record
from hosts import Hosts
from lan import LanHost

from .cases import SIZES
from .model import WORKING, Service

FIRST_PORT = 8000
CACHE_S = 1
READY_S = 60
TICK_S = 0.05

# `failed` is {(system, case, size): percent}, and lacks schedules that ended before their requests began to count.
Outcome = namedtuple("Outcome", "failed lags_s lost_queries probes_per_s")


class EverydayNetwork:
    """The nth instances of all services share a host, except that an instance that loses power has its own."""

    def __init__(self, schedules, directory, cleanup):
        directory.mkdir()
        self.directory = directory
        self.hosts = cleanup.enter_context(contextlib.closing(Hosts(0)))
        self.rollcall_host = self.consul_host = self.add_host()
        shared = [self.add_host() for _ in range(max(*SIZES, *(schedule.size for schedule in schedules)))]
        self.places = {schedule: [self.add_host() if schedule.loses_power(n) else shared[n] for n in schedule.all]
                       for schedule in schedules}
        self.backends = self.hosts[1:]

    def add_host(self):
        self.hosts.add(LanHost(self.directory / f"host{len(self.hosts)}"))
        return self.hosts[-1]

    def power_off(self, host):
        self.hosts.cut(host.number)
        while host.started:
            with host.started.pop() as process:
                process.kill()


class ProbeConnection(asyncio.Protocol):
    def __init__(self, endpoint):
        self.endpoint, self.transport, self.request = endpoint, None, b""
        self.delayed = None  # the timer of a response that is waiting

    def connection_made(self, transport):
        self.transport = transport
        self.endpoint.connections.add(self)

    def connection_lost(self, _error):
        self.endpoint.connections.discard(self)
        if self.delayed:
            self.delayed.cancel()

    def data_received(self, data):
        self.request += data
        if not self.request.endswith(b"\r\n\r\n"):
            return
        if delay_s := self.endpoint.backend.state.probe_s:
            self.delayed = asyncio.get_running_loop().call_later(delay_s, self.respond)
        else:
            self.respond()

    def respond(self):
        status = self.endpoint.probe(self.request.split()[1].decode())
        self.transport.write(b"HTTP/1.1 %d Status\r\nContent-Length: 0\r\n\r\n" % status)
        self.request, self.delayed = b"", None

    def resume(self):
        if self.delayed:
            self.delayed.cancel()
            self.respond()


class Endpoint:
    """The HTTP server of one backend."""

    def __init__(self, service, backend, host, port):
        self.service, self.backend, self.host, self.port = service, backend, host, port
        self.record = address_record(host.address)
        self.listener, self.connections, self.probes = None, set(), 0

    async def listen(self):
        if self.listener is None:
            with self.host:
                bound = socket.create_server(("", self.port))
            self.listener = await asyncio.get_running_loop().create_server(lambda: ProbeConnection(self), sock=bound)

    def close(self):
        if self.listener is not None:
            self.listener.close()
            self.listener = None
        for connection in self.connections:
            connection.transport.abort()

    def probe(self, path):
        now = time.monotonic()
        self.probes += now >= self.service.started
        return self.service.probe(self.backend, path, now)


class Player:
    """Plays one schedule against one system."""

    def __init__(self, system, network, schedule, port):
        self.system, self.network, self.schedule = system, network, schedule
        self.service = Service(schedule)
        self.endpoints = [Endpoint(self.service, backend, host, port)
                          for backend, host in zip(self.service.backends, network.places[schedule])]
        self.lost_queries = 0

    def register(self):
        for endpoint in self.endpoints:
            self.system.register(endpoint.host, self.schedule, endpoint.port)

    async def resolve(self, server):
        """Refreshes the DNS cache, which keeps its addresses if there is no response."""
        with self.network.rollcall_host:
            client = socket.socket(type=socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
        with client:
            client.sendto(address_query(self.system.name(self.schedule)), (server.address, 53))
            try:
                response = await asyncio.wait_for(asyncio.get_running_loop().sock_recv(client, 4096), CACHE_S)
            except asyncio.TimeoutError:
                self.lost_queries += 1
                return
        self.service.advance(time.monotonic())
        self.service.cached = [endpoint.backend for endpoint in self.endpoints if endpoint.record in response]

    async def wait_until_served(self):
        working = [backend for backend in self.service.backends if backend.state == WORKING]
        deadline = time.monotonic() + READY_S
        while self.service.cached != working:
            if time.monotonic() > deadline:
                raise machine.Failure(f"{self.system.name(self.schedule)} has {len(self.service.cached)} addresses "
                                      f"after {READY_S} s, expected {len(working)}")
            await asyncio.sleep(CACHE_S)
            await self.resolve(self.system.name_servers[0])

    async def sleep_until(self, at):
        await asyncio.sleep(self.service.started + at - time.monotonic())

    async def follow_dns(self):
        name_servers = itertools.cycle(self.system.name_servers)
        at = random.Random(f"{self.schedule.seed} cache").uniform(0, CACHE_S)
        while at < self.schedule.seconds:
            await self.sleep_until(at)
            await self.resolve(next(name_servers))
            at += CACHE_S

    async def change(self, endpoint, state):
        self.service.advance(time.monotonic())
        had_power, endpoint.backend.state = endpoint.backend.state.has_power, state
        if had_power and not state.has_power:
            await asyncio.to_thread(self.network.power_off, endpoint.host)
        elif state.has_power and not had_power:
            await asyncio.to_thread(self.network.hosts.plug, endpoint.host.number)
            await asyncio.to_thread(self.system.boot, endpoint.host)
        if state.is_listening:
            await endpoint.listen()
            for connection in endpoint.connections:
                connection.resume()
        else:
            endpoint.close()

    async def follow_schedule(self):
        for at, instance, state in sorted(self.schedule.changes, key=lambda change: change[0]):
            await self.sleep_until(at)
            await self.change(self.endpoints[instance], state)
        await self.sleep_until(self.schedule.seconds)
        self.service.advance(time.monotonic())

    async def play(self):
        self.service.start(time.monotonic())
        await asyncio.gather(self.follow_dns(), self.follow_schedule())


async def sample_lags(seconds):
    """Measures for how long the event loop keeps probes waiting."""
    lags, end = [], time.monotonic() + seconds
    while (before := time.monotonic()) < end:
        await asyncio.sleep(TICK_S)
        lags.append(time.monotonic() - before - TICK_S)
    return lags


async def play_all(players, seconds):
    """Returns samples of the event loop's lag."""
    with contextlib.ExitStack() as cleanup:
        for player in players:
            for endpoint in player.endpoints:
                await endpoint.listen()
                cleanup.callback(endpoint.close)
            await asyncio.to_thread(player.register)
        await asyncio.gather(*(player.wait_until_served() for player in players))
        lags_s, *_ = await asyncio.gather(sample_lags(seconds), *(player.play() for player in players))
    return lags_s


def verify_programs(title, network):
    """An agent that did not survive would keep its instances out of DNS, which can look like a good result."""
    for host in network.hosts:
        for process in host.started:
            if process.poll() is not None:
                raise machine.Failure(f"{title}: a program on {host.address} exited with status {process.returncode}")


def run(columns, schedules, seconds, directory):
    """Returns the Outcome. `columns` is {system: Column}."""
    networks, players = {}, {}
    with contextlib.ExitStack() as cleanup:
        for key, column in columns.items():
            network = networks[key] = EverydayNetwork(schedules, directory / key, cleanup)
            system = column.start(network, cleanup)
            for port, schedule in enumerate(schedules, FIRST_PORT):
                players[key, schedule.key, schedule.size] = Player(system, network, schedule, port)
        lags_s = asyncio.run(play_all(players.values(), seconds))
        for key, network in networks.items():
            verify_programs(key, network)

    failed, probes = {}, dict.fromkeys(columns, 0)
    for (key, case, size), player in players.items():
        probes[key] += sum(endpoint.probes for endpoint in player.endpoints)
        if player.service.sent:
            failed[key, case, size] = 100 * player.service.failed / player.service.sent
    lost_queries = sum(player.lost_queries for player in players.values())
    return Outcome(failed, lags_s, lost_queries, max(probes.values()) / seconds)
