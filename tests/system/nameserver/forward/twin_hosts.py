"""Twin hosts, with and without the local resolver, look up the same names at the same times, while their name servers
follow a seeded schedule of faults and changed records.

A lookup is worse if its outcome is neither the twin's nor what the site's records said meanwhile. test_twins.py
allows a small share of worse lookups under faults, and none in a schedule that only changes records."""

import collections
import contextlib
import functools
import itertools
import os
import pathlib
import random
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor

import dns.flags
import dns.message
import dns.name
import dns.rdatatype
import dns.rrset

from hosts import NETWORK, Hosts
from local_resolver import Clients, LocalResolver, StubResolver
from upstream import Upstream, failed

SECONDS, LOOKUPS = 45, 40  # of a schedule; afterwards, all name servers are healthy
OFFSET_S = 0.25  # Servers change at full seconds. Neither a lookup nor its client's retries should race with that.
SPARE_DELAY_S = 0.03  # Spares are further away, so a healthy first server wins musl's race.
SLOW_S = [0.4, 1.3, 2.2, 3.1, 4.4, 6.1]
FAULTS = 3 * ["silent", "slow"] + ["closed", "SERVFAIL", "REFUSED", "lame"]

# An outcome is a list of addresses in their order, or one of these.
MISSING, FAILED = "", "failed"
DOMAIN = "corp.example"
SHARED = {"www.example.com": "203.0.113.1", "pool.example.com": "203.0.113.13 203.0.113.11 203.0.113.12"}
PUBLIC = SHARED | {"split.example.com": "203.0.113.2", "blocked.example.com": "203.0.113.3"}
SITE = SHARED | {"split.example.com": "10.99.0.2", f"wiki.{DOMAIN}": "10.99.0.1"}
CHANGING = [f"new.{DOMAIN}", f"moved.{DOMAIN}"]
NAMES = [*PUBLIC, f"wiki.{DOMAIN}", "wiki", "missing.example.com", *CHANGING]
SOA = dns.rrset.from_text(".", 3600, "IN", "SOA", "ns. admin. 1 3600 600 86400 3600")

Condition = collections.namedtuple("Condition", "kind delay_s")
Result = collections.namedtuple("Result", "name start_s end_s outcome")


def at(timeline, seconds):
    """A timeline has an entry for each second, and the last one stays."""
    return timeline[min(int(seconds), len(timeline) - 1)]


def during(timeline, start_s, end_s):
    return [at(timeline, second) for second in range(int(start_s), int(end_s) + 1)]


class Schedule:
    """The first name server is the site's, and the last is a public one. Every third seed has another between them.
    Every tenth seed only changes records."""

    def __init__(self, seed):
        self.seed, self.has_faults = seed, seed % 10 != 0
        self.random = random.Random(seed)
        self.site = self.draw_records()
        self.records = [self.site, [PUBLIC]]
        if seed % 3 == 0:
            self.records.insert(1, self.random.choice(self.records))
        self.conditions = [self.draw_conditions(0.5, 0)]
        self.conditions += [self.draw_conditions(0.25, SPARE_DELAY_S) for _ in self.records[1:]]
        self.lookups = sorted((self.random.randrange(SECONDS) + OFFSET_S, self.random.choice(NAMES))
                              for _ in range(LOOKUPS))

    def draw_records(self):
        timeline = [SITE]
        while len(timeline) < SECONDS:
            outcome = self.random.choice([MISSING, f"10.99.1.{len(timeline)}"])
            timeline += [timeline[-1] | {self.random.choice(CHANGING): outcome}] * self.random.randint(2, 8)
        return timeline

    def draw_conditions(self, fault_share, delay_s):
        timeline = []
        while len(timeline) < SECONDS:
            kind = self.random.choice(FAULTS) if self.has_faults and self.random.random() < fault_share else "healthy"
            condition = Condition(kind, self.random.choice(SLOW_S) if kind == "slow" else delay_s)
            timeline += [condition] * self.random.randint(2, 14)
        return timeline[:SECONDS] + [Condition("healthy", delay_s)]

    def true_outcomes(self, result):
        """Returns what the site's records have said during the lookup."""
        name = result.name if "." in result.name else f"{result.name}.{DOMAIN}"
        return {records.get(name, MISSING) for records in during(self.site, result.start_s, result.end_s)}

    def __str__(self):
        lines = []
        for records, conditions in zip(self.records, self.conditions):
            changes = [f"{second} s {f'delay {now.delay_s} s' if now.kind == 'slow' else now.kind}"
                       for second, (before, now) in enumerate(itertools.pairwise([None, *conditions])) if now != before]
            lines.append(f"{'site' if records is self.site else 'public'}: {', '.join(changes)}")
        return "\n".join(lines)


@functools.cache  # dnspython would take most of the test's CPU time.
def render(labels, rdtype, edns, kind, outcome):
    """Returns a response in wire format, without its ID."""
    name = dns.name.Name(labels)
    query = dns.message.make_query(name, rdtype, use_edns=edns)
    response = failed("NOERROR")(query)
    if kind in ("SERVFAIL", "REFUSED"):
        response = failed(kind)(query)
    elif kind == "lame":
        response.flags &= ~dns.flags.RA
    elif outcome == MISSING or rdtype != dns.rdatatype.A:
        response = failed("NXDOMAIN" if outcome == MISSING else "NOERROR")(query)
        response.authority = [SOA]
    else:  # dnspython would shuffle a single RRset.
        response.answer = [dns.rrset.from_text(name, 300, "IN", "A", each) for each in outcome.split()]
    return response.to_wire()[2:]


class NameServer(contextlib.ExitStack):
    def __init__(self, address):
        super().__init__()
        self.address, self.upstream = address, None

    def change(self, condition, records):
        self.kind, self.records = condition.kind, records
        if self.kind == "closed":
            self.close()
            self.upstream = None
            return
        self.upstream = self.upstream or self.enter_context(Upstream(self.respond, self.address, 53))
        self.upstream.delay_s = condition.delay_s

    def respond(self, query):
        if self.kind == "silent":
            return None
        question = query.question[0]
        outcome = self.records.get(question.name.to_text(omit_final_dot=True).lower(), MISSING)
        response = render(question.name.labels, question.rdtype, query.edns, self.kind, outcome)
        return query.id.to_bytes(2, "big") + response


class Clock:
    """The time of a schedule, which begins when its threads have had time to start."""

    def __init__(self):
        self.zero, self.lag_s = time.monotonic() + 1, 0

    def now_s(self):
        return time.monotonic() - self.zero

    def wait_until(self, seconds):
        time.sleep(max(0, seconds - self.now_s()))
        self.lag_s = max(self.lag_s, self.now_s() - seconds)


def run_lookups(host, stub, program, schedule, clock):
    """A slow lookup does not delay the next, which gets another thread and process."""
    def look_up(start_s, name):
        line = clients.ask(name)
        assert line, f"{program} has ended"
        return Result(name, start_s, clock.now_s(), line.strip())

    with host, contextlib.closing(Clients(program)) as clients, ThreadPoolExecutor(LOOKUPS) as pool:
        stub.adopt_thread()
        futures = []
        for start_s, name in schedule.lookups:
            clock.wait_until(start_s)
            futures.append(pool.submit(look_up, start_s, name))
    return [future.result() for future in futures]


def run(schedule, programs):
    """Returns {client: [(result without the resolver, result with it)]} for {client: its program}. The twins of a
    client share a network namespace, and differ in their resolv.conf. Call it in a process of its own."""
    with contextlib.suppress(PermissionError):
        os.setpriority(os.PRIO_PROCESS, 0, -15)  # On a busy machine, the twins would fall behind the schedule.
    with contextlib.ExitStack() as stack:
        def new_directory():
            return pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory()))

        remote, *client_hosts = stack.enter_context(contextlib.closing(Hosts(1 + len(programs))))
        stack.enter_context(remote)
        remote.sysctl("net.ipv4.icmp_ratemask=0")  # Both twins must learn of a closed port.
        servers = [stack.enter_context(NameServer(f"{NETWORK}{53 + n}")) for n in range(len(schedule.records))]
        for server in servers:
            remote.run("ip", "address", "add", server.address, "dev", "eth0")
        resolv_conf = f"search {DOMAIN}\n" + "".join(f"nameserver {server.address}\n" for server in servers)
        twins = []
        for host in client_hosts:
            with host:
                resolver = stack.enter_context(LocalResolver(new_directory(), [remote.address], resolv_conf))
            twins.append([StubResolver(new_directory(), resolv_conf), resolver])

        clock = Clock()
        pool = stack.enter_context(ThreadPoolExecutor(2 * len(programs)))
        futures = {client: [pool.submit(run_lookups, host, stub, programs[client], schedule, clock) for stub in stubs]
                   for client, host, stubs in zip(programs, client_hosts, twins)}
        for second in range(SECONDS + 1):
            clock.wait_until(second)
            for server, conditions, records in zip(servers, schedule.conditions, schedule.records):
                server.change(conditions[second], at(records, second))
        if clock.lag_s > OFFSET_S:
            print(f"seed {schedule.seed} may not reproduce: the machine was up to {clock.lag_s:.1f} s late", flush=True)
        return {client: list(zip(plain.result(), local.result())) for client, (plain, local) in futures.items()}
