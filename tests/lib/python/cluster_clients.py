"""Clients of a registry that goes through bad times, each a thread with a connection to one node or another, and the
book of what they were told.

Writer   registers, renews, deregisters and lists instances that others work on, too
Keeper   owns an instance with a short lease, renews it at any node that responds, and occasionally abandons it
Asker    asks one node for services that are always there

What can be judged at once is (a lease that ended early, an empty answer, a node that went back in time); for the rest
there is cluster_judge.py. A node is what Clients need of it: `host` (a context manager), `port`, `dns` (a DnsClient),
`stamp` (another object after each start, stop and pause; None while it is not up)."""

import itertools
import math
import threading
import time
from collections import Counter, defaultdict

import dns.exception
import dns.rcode

from dns_client import records
from linearizable import DELETE, PRESENT, PUT, READ, Op
from listing import pairs
from resp_client import Closed, Error, RespClient
from waiting import wait_until

TIMEOUT_S = 3.0           # for an answer of the protocol; then the connection is given up
RENEWER_TIMEOUT_S = 0.7    # of who has a short lease: there is time for another node
DNS_TRIES, DNS_TRY_S = 2, 2.0
LONG_LEASE = "1h"
SHORT_LEASE_S = 2
MAX_PER_KIND = 3
STEADY, PER_STEADY = 6, 2  # services that are always there, and instances of each


class History:
    """What was seen, by all threads."""

    def __init__(self, freshness_s, revision_bits):
        """`revision_bits`: so many lower bits of a revision say only the place within a transaction."""
        self.freshness_s, self.revision_bits = freshness_s, revision_bits
        self.ops = defaultdict(list)        # (service, id): [Op]
        self.shown = {}                     # (service, id, version): the earliest answer that had it
        self.revisions = []                 # (begin, end, revision) of each registration
        self.outages = []                  # [begin, end]: no node knew anything for certain
        # (last renewal answered, first answer without it, name); math.inf: never seen gone
        self.abandoned = []
        self.versions = itertools.count(1)
        self.violations, self.counts = [], Counter()
        self.lock = threading.Lock()

    def violated(self, kind, text):
        """What goes wrong once goes wrong a hundred times: the first few of each kind are enough."""
        with self.lock:
            self.counts[kind] += 1
            if self.counts[kind] <= MAX_PER_KIND:
                self.violations.append(f"{kind}: {text}")

    def count(self, what):
        with self.lock:
            self.counts[what] += 1

    def note_shown(self, key, version, at):
        with self.lock:
            self.shown[*key, version] = min(at, self.shown.get((*key, version), math.inf))


class Link:
    """The way from one client to one node."""

    def __init__(self, node, history, timeout_s=TIMEOUT_S):
        self.node, self.history, self.timeout_s, self.client = node, history, timeout_s, None

    def close(self):
        if self.client is not None:
            self.client.close()
            self.client = None

    def call(self, *words):
        """(begin, end, reply). Reply None: no answer, or -UNAVAILABLE, which may come for something that will still
        happen; begin None: it was not even sent."""
        begin = None
        try:
            if self.client is None:
                with self.node.host:
                    self.client = RespClient(("127.0.0.1", self.node.port), timeout=self.timeout_s)
            begin = time.monotonic()
            reply = self.client.call(*words)
        except (OSError, Closed):
            self.close()
            self.history.count("no answer" if begin is not None else "nobody there")
            return begin, math.inf, None
        if isinstance(reply, Error) and reply.startswith("UNAVAILABLE"):
            self.history.count("unavailable")
            return begin, math.inf, None
        self.history.count(words[0])
        return begin, time.monotonic(), reply


class Client(threading.Thread):
    def __init__(self, nodes, history, rng, name, timeout_s=TIMEOUT_S):
        super().__init__(name=name, daemon=True)
        self.history, self.rng, self.stopping = history, rng, threading.Event()
        self.links = [Link(node, history, timeout_s) for node in nodes]

    def run(self):
        try:
            while not self.stopping.is_set():
                self.step()
        except Exception as error:  # a client that dies in silence would have nothing to complain about
            self.history.violated("a client ended", f"{self.name}: {type(error).__name__}: {error}")
            raise
        finally:
            for link in self.links:
                link.close()

    def pause(self, mean_s):
        self.stopping.wait(self.rng.expovariate(1 / mean_s))

    def unexpected(self, words, reply):
        self.history.violated("unexpected reply",
                              f"{self.name}: {' '.join(map(str, words))} was answered with {reply!r}")


def instances(reply):
    """{id: (version, revision)} of a LIST."""
    rows = map(pairs, filter(None, reply))
    return {row["id"]: (int(pairs(row["meta"]).get("v", 0)), row["revision"]) for row in rows}


# ── who works on what others work on ──

class Writer(Client):
    """All its requests go to one node, so that it can tell when that node's own view goes back."""

    def __init__(self, node, history, rng, name, keys, pause_s=0.02):
        super().__init__([node], history, rng, name)
        self.link, self.keys, self.pause_s = self.links[0], keys, pause_s
        # of this life of the node: {key: (revision, whether it was gone after that)}
        self.stamp, self.latest = None, {}

    def step(self):
        key = self.rng.choice(self.keys)
        self.rng.choices((self.register, self.deregister, self.renew, self.read, self.read_local),
                         (30, 15, 15, 25, 15))[0](key)
        self.pause(self.pause_s)

    def note(self, key, *op):
        self.history.ops[key].append(Op(*op, note=self.name))

    def register(self, key):
        version = next(self.history.versions)
        words = ("REGISTER", key[0], "10.0.0.1", 1 + version % 65535, "ID", key[1], "TTL", LONG_LEASE, "META", "v",
                 version)
        begin, end, reply = self.link.call(*words)
        if begin is None:
            return
        if reply is not None and not isinstance(reply, list):
            return self.unexpected(words, reply)
        self.note(key, begin, end, PUT, version)
        if reply is not None:
            self.history.revisions.append((begin, end, reply[2]))

    def deregister(self, key):
        begin, end, reply = self.link.call("DEREGISTER", *key)
        if begin is None:
            return
        if reply not in (None, 0, 1):
            return self.unexpected(("DEREGISTER", *key), reply)
        self.note(key, begin, end, DELETE, None if reply is None else reply == 1)

    def renew(self, key):
        begin, end, reply = self.link.call("RENEW", *key)
        if reply is None:
            return
        if isinstance(reply, Error) and reply.startswith("NOLEASE"):
            self.note(key, begin, end, READ, None)
        elif isinstance(reply, int):
            # the owner may not have heard yet of a deregistration elsewhere
            self.note(key, begin - self.history.freshness_s, end, PRESENT)
        else:
            self.unexpected(("RENEW", *key), reply)

    def read(self, key):
        """What everybody agrees on."""
        begin, end, reply = self.link.call("LIST", key[0], "CONSISTENT")
        if reply is None:
            return
        found = instances(reply)
        for other in self.keys:
            if other[0] == key[0]:
                self.note(other, begin, end, READ, found[other[1]][0] if other[1] in found else None)

    def read_local(self, key):
        """What this node knows: it may be old, never older than before, and nothing that is not decided."""
        stamp = self.link.node.stamp
        _, end, reply = self.link.call("LIST", key[0])
        if reply is None or stamp is None or self.link.node.stamp is not stamp:
            return
        if stamp is not self.stamp:
            self.stamp, self.latest = stamp, {}
        found = instances(reply)
        for other in self.keys:
            if other[0] == key[0]:
                self.compare(other, found.get(other[1]), end)

    def compare(self, key, found, at):
        revision, was_gone = self.latest.get(key, (-1, False))
        if found is None:
            self.latest[key] = (revision, revision >= 0)
            return
        version, now = found[0], found[1] >> self.history.revision_bits
        if now < revision or (was_gone and now == revision):
            self.history.violated("a node went back",
                                  f"{self.name}: {key} from {revision}{', gone,' if was_gone else ''} to {now}")
        self.latest[key] = (now, False)
        self.history.note_shown(key, version, at)


# ── who keeps a lease ──

class Renewer(Client):
    """Renews at one node as long as that answers, then at another, as a client does that has a list of them; what has
    become of the lease it asks all of them."""

    def __init__(self, nodes, history, rng, name, abandon_rate=0.04):
        super().__init__(nodes, history, rng, name, RENEWER_TIMEOUT_S)
        self.abandon_rate = abandon_rate
        self.key = (name, "i")
        self.sticky = self.latest = rng.choice(self.links)
        self.promised = self.answered = 0.0  # until then; when the last renewal was answered
        self.is_registered = False
        self.address = None                  # another one for each registration
        self.seen_by = set()                 # stamps of nodes that have answered with it

    def step(self):
        if not self.is_registered:
            self.register()
        elif self.rng.random() < self.abandon_rate:
            self.abandon()
        else:
            self.rng.choice((self.renew, self.renew, self.check, self.check_dns, self.check_dns))()
        self.pause(0.15)

    def first_answer(self, links, words):
        """(begin, end, reply) of the first node that answers; reply None: there is none."""
        for link in links:
            begin, end, reply = link.call(*words)
            if reply is not None:
                self.latest = link
                return begin, end, reply
        return None, math.inf, None

    def call_any(self, *words):
        return self.first_answer(self.rng.sample(self.links, len(self.links)), words)

    def call_sticky(self, *words):
        """At the node that answered last time, if it still does."""
        begin, end, reply = self.first_answer(sorted(self.links, key=lambda link: link is not self.sticky), words)
        self.sticky = self.latest if reply is not None else self.sticky
        return begin, end, reply

    def promise(self, begin, end):
        self.promised = max(self.promised, begin + SHORT_LEASE_S)
        self.answered = end

    def gone(self, what, at):
        """It is not there any more, as everybody agrees on."""
        if at < self.promised:
            self.history.violated("a lease ended early",
                                  f"{self.name}: {what} {self.promised - at:.3f} s before its end, at {at:.3f}")
        self.is_registered = False

    def register(self):
        version = next(self.history.versions)
        self.address = f"10.{version >> 16 & 255}.{version >> 8 & 255}.{version & 255}"
        begin, end, reply = self.call_sticky("REGISTER", self.key[0], self.address, 80, "ID", "i", "TTL",
                                             f"{SHORT_LEASE_S}s")
        if reply is None:
            return
        if not isinstance(reply, list):
            return self.unexpected(("REGISTER", *self.key), reply)
        self.is_registered, self.seen_by = True, set()
        self.promise(begin, end)

    def renew(self):
        begin, end, reply = self.call_sticky("RENEW", *self.key)
        if isinstance(reply, Error) and reply.startswith("NOLEASE"):
            self.gone("-NOLEASE", end)
        elif isinstance(reply, int):
            self.promise(begin, end)
        elif reply is not None:
            self.unexpected(("RENEW", *self.key), reply)

    def check(self):
        _, end, reply = self.call_any("LIST", self.key[0], "CONSISTENT")
        if reply is not None and "i" not in instances(reply):
            self.gone("not in LIST", end)

    def check_dns(self):
        """Who has seen it goes on answering, if with another address: of an earlier registration that had no answer,
        and was done late."""
        node = self.rng.choice(self.links).node
        stamp = node.stamp
        if stamp is None:
            return
        answer = query(node, self.key[0], self.history)
        now = time.monotonic()
        if answer is None or node.stamp is not stamp:
            return
        addresses = records(answer, "A")
        if self.address in addresses:
            self.seen_by.add(stamp)
        elif not addresses and stamp in self.seen_by and now < self.promised:
            self.history.violated("left DNS early",
                                  f"{self.name}: at {node.name} {self.promised - now:.3f} s before the end of the "
                                  "lease")

    def abandon(self):
        """No renewal any more: how long does it stay?"""
        end, silent_since = math.inf, None
        while self.is_registered and not self.stopping.is_set():
            asked = time.monotonic()
            _, at, reply = self.call_any("LIST", self.key[0], "CONSISTENT")
            if reply is None:
                silent_since = silent_since or asked
            elif silent_since is not None:
                self.history.outages.append([silent_since, at])
                silent_since = None
            if reply is not None and "i" not in instances(reply):
                end = at
                self.gone("not in LIST", at)
            self.pause(0.1)
        self.history.abandoned.append((self.answered, end, self.name))


# ── who only asks ──

def query(node, service, history):
    """The answer that a client gets which tries twice; None: none."""
    stamp = node.stamp
    for _ in range(DNS_TRIES):
        try:
            with node.host:
                answer = node.dns.query(f"{service}.service.local", "A", timeout=DNS_TRY_S)
        except (OSError, dns.exception.DNSException):
            continue
        if answer.rcode() in (dns.rcode.SERVFAIL, dns.rcode.REFUSED):
            continue  # a client goes to another server, and this one should not make it
        history.count("DNS")
        return answer
    if stamp is not None and node.stamp is stamp:
        history.violated("no answer of DNS",
                         f"{node.name}: {service}, {DNS_TRIES} tries of {DNS_TRY_S:g} s, at {time.monotonic():.3f}")
    return None


class Querier(Client):
    def __init__(self, node, history, rng, name):
        super().__init__([node], history, rng, name)
        self.node = node

    def step(self):
        stamp = self.node.stamp
        if stamp is not None:
            service = f"steady-{self.rng.randrange(STEADY)}"
            answer = query(self.node, service, self.history)
            if answer is not None and not records(answer, "A") and self.node.stamp is stamp:
                self.history.violated("an empty answer",
                                      f"{self.node.name}: {service} at {time.monotonic():.3f}: {answer}")
        self.pause(0.02)


def register_steady(nodes, history):
    """What Askers ask for. All nodes answer it when this returns."""
    link = Link(nodes[0], history)
    for service, n in itertools.product(range(STEADY), range(PER_STEADY)):
        words = ("REGISTER", f"steady-{service}", f"10.9.{service}.{n}", 80, "TTL", LONG_LEASE)
        # etcd may still be busy with its start
        reply = wait_until(lambda w=words: link.call(*w)[2], what=f"{words} is answered")
        if not isinstance(reply, list):
            raise AssertionError(f"{words}: {reply}")
    link.close()
    for node in nodes:  # what is registered last is known last
        wait_until(lambda n=node: (answer := query(n, f"steady-{STEADY - 1}", history)) is not None
                   and records(answer, "A"), what=f"{node.name} answers what was registered")
