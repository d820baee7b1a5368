"""Queries every service at every running server, and compares the responses with the instances that are alive.

A false alarm is a live address that a server has returned since the instance started, and then omits."""

import contextlib
import math
import socket
import struct
import time
from collections import defaultdict

from dns_query import encode_name

INTERVAL_S = 0.2
TIMEOUT_S = 1
PATIENCE_S = 90  # for DNS to become right
WINDOW = 50  # queries in flight
EDNS = struct.pack("!BHHIH", 0, 41, 4096, 0, 0)
A_RECORD = struct.Struct("12x4s")  # with a compressed name
NOERROR, NXDOMAIN, TRUNCATED = 0, 3, 0x0200


class Observer:
    def __init__(self, site):
        self.site = site
        self.services = sorted({service for host in site.hosts for service in host.services})
        self.questions = [encode_name(f"{service}.service.local") + struct.pack("!HH", 1, 1)
                          for service in self.services]
        self.live = defaultdict(set)    # {service: packed addresses}
        self.served = defaultdict(set)  # {(server, service): the live addresses that it has ever returned}
        self.false_alarms = set()       # of (service, address)
        self.n_unanswered = 0
        self.is_clean = False           # In the latest sample, all queries were answered without a dead address.
        self.is_right = False           # They also had every live one.
        self.sampled_at = 0
        self.dead_seen_at = 0           # when a response last had a dead address

    def expect(self, host, services):
        """States which of the host's services are alive from now on."""
        address = socket.inet_aton(host.address)
        for service in host.services:
            if service in services:
                self.live[service].add(address)
                continue
            self.live[service].discard(address)
            for server in self.site.servers:
                self.served[server, service].discard(address)

    def _query(self, server):
        """Returns {service: addresses}, without the services that got no usable response."""
        answers = {}
        with self.site.router, socket.socket(type=socket.SOCK_DGRAM) as s, contextlib.suppress(OSError):
            s.settimeout(TIMEOUT_S)
            s.connect((server.address, 53))
            for first in range(0, len(self.questions), WINDOW):
                batch = self.questions[first:first + WINDOW]
                for number, question in enumerate(batch, first):
                    s.send(struct.pack("!6H", number, 0, 1, 0, 0, 1) + question + EDNS)
                for _ in batch:
                    response = s.recv(4096)
                    number, flags, count = struct.unpack_from("!HH2xH", response)
                    records = response[12 + len(self.questions[number]):][:count * A_RECORD.size]
                    if flags & 0xf in (NOERROR, NXDOMAIN) and not flags & TRUNCATED:
                        answers[self.services[number]] = {address for address, in A_RECORD.iter_unpack(records)}
        return answers

    def compare(self, server, answers):
        self.n_unanswered += len(self.services) - len(answers)
        if len(answers) < len(self.services):
            self.is_clean = self.is_right = False
        for service, addresses in answers.items():
            live, served = self.live[service], self.served[server, service]
            self.false_alarms.update((service, address) for address in served - addresses)
            served |= addresses & live
            if not addresses <= live:
                self.is_clean, self.dead_seen_at = False, time.monotonic()
            self.is_right &= addresses == live

    def sample_if_due(self):
        if time.monotonic() < self.sampled_at + INTERVAL_S:
            return
        self.is_clean = self.is_right = True
        for server in self.site.running_servers():
            self.compare(server, self._query(server))
        self.sampled_at = time.monotonic()

    def samples(self, seconds, interval_s=INTERVAL_S):
        """Yields the time of each sample."""
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            time.sleep(interval_s)
            self.sample_if_due()
            yield self.sampled_at

    def watch(self, seconds, interval_s=INTERVAL_S):
        for _ in self.samples(seconds, interval_s):
            pass

    def seconds_until(self, condition, since, lasting_s, patience_s=PATIENCE_S):
        """Returns the time from `since` until the condition began to hold for `lasting_s`, or infinity."""
        began = math.inf
        for now in self.samples(patience_s + lasting_s):
            began = min(began, now) if condition() else math.inf
            if now - began >= lasting_s:
                return began - since
        return math.inf
