"""Generates writes on several connections, some of them pipelined, and records each reply in a ledger.

Each instance uses one connection, so its operations are ordered. Every field of an instance is derived from a version
number, which makes a torn write detectable after a crash."""

import random
import selectors
import socket
import time

import ledger
from listing import listed, pairs
from resp_client import encode

LEASE_S = 86400
SEND_SIZE = 1 << 18


def description(version):
    """Returns the REGISTER arguments that follow the service name, and the fields that LIST should report."""
    address = f"10.{version % 200}.{version // 200 % 200}.{version % 251}"
    port, weight = 1024 + version % 60000, 1 + version % 65535
    filler = (f"{version:x}." * 40)[:version * 7 % 200]
    tag = f"t{version % 9973}"
    words = (address, port, "TTL", f"{LEASE_S}s", "WEIGHT", weight, "PRIORITY", version % 100, "TAG", tag, "META", "v",
             version, "META", "filler", filler, "PORT", "metrics", port)
    shown = {"address": address, "port": port, "weight": weight, "priority": version % 100, "tags": [tag],
             "meta": {"v": str(version), "filler": filler}, "lease_ms": LEASE_S * 1000,
             "ports": [["name", "metrics", "number", port, "protocol", "tcp"]]}
    return words, shown


def request(key, op):
    service, id = key
    if op[0] == ledger.PUT:
        address, port, *more = description(op[1])[0]
        return encode("REGISTER", service, address, port, "ID", id, *more)
    if op[0] == ledger.DELETE:
        return encode("DEREGISTER", service, id)
    return encode("DRAIN", service, id) if op[1] else encode("DRAIN", service, id, "OFF")


def state_of(item):
    """Converts a LIST row to a ledger state. Returns an error string if its fields do not match its version."""
    item = dict(item, meta=pairs(item["meta"]))
    try:
        version = int(item["meta"]["v"])
    except (KeyError, ValueError):
        return f"no version in {item}"
    shown = description(version)[1]
    wrong = {k: item.get(k) for k, v in shown.items() if item.get(k) != v}
    if wrong or item["state"] not in ("passing", "draining"):
        return f"torn write of version {version}: {wrong or item['state']}"
    return (version, item["state"] == "draining")


def read_back(client, only=""):
    """{key: state} of all services whose name begins with `only`, by LIST."""
    found = {}
    for name in [s["name"] for s in listed(client)]:
        if name.startswith(only):
            for item in listed(client, name):
                found[name, item["id"]] = state_of(item)
    return found


class Connection:
    def __init__(self, address, keys, window):
        self.socket = socket.create_connection(address)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.socket.setblocking(False)
        self.keys, self.window = keys, window
        self.waiting = []  # (key, op) in request order; entries from `head` onwards await a reply
        self.head = 0
        self.out, self.buffer = bytearray(), bytearray()

    def open(self):
        return len(self.waiting) - self.head

    def flush(self):
        if self.out:
            try:
                del self.out[:self.socket.send(memoryview(self.out)[:SEND_SIZE].tobytes())]
            except BlockingIOError:
                pass

    def next(self):
        key_op = self.waiting[self.head]
        self.head += 1
        if self.head > 4096:
            del self.waiting[:self.head]
            self.head = 0
        return key_op


class Load:
    """The write load on one server process."""

    def __init__(self, book, address, keys, rng=random, plain=12, pipelined=4, window=32, next_version=None):
        self.ledger, self.rng = book, rng
        self.version = next_version
        count = plain + pipelined
        self.connections = [Connection(address, keys[n::count], 1 if n < plain else window) for n in range(count)]
        self.selector = selectors.DefaultSelector()
        for c in self.connections:
            self.selector.register(c.socket, selectors.EVENT_READ, c)
        self.sent = self.answered = 0
        self.errors = {}  # counts of error replies other than -UNAVAILABLE, by message

    # ── requests ──

    def _op(self, key):
        state = self.ledger.entry(key).predicted
        roll = self.rng.random()
        if state is None or roll < 0.6:
            return (ledger.PUT, next(self.version))
        return (ledger.DELETE,) if roll < 0.8 else (ledger.DRAIN, not state[1])

    def _fill(self, c, room):
        while c.open() < c.window and room > 0:
            key = self.rng.choice(c.keys)
            op = self._op(key)
            self.ledger.sent(key, op)
            c.waiting.append((key, op))
            c.out += request(key, op)
            self.sent += 1
            room -= 1
        c.flush()

    # ── replies ──

    def _answer(self, c, value):
        key, op = c.next()
        self.answered += 1
        if isinstance(value, list):
            self.ledger.acknowledged(key)
            self.ledger.revision(value[2])
        elif isinstance(value, int):
            self.ledger.acknowledged(key, found_one=op[0] != ledger.DELETE or value == 1)
        elif value.startswith("NOLEASE") and op[0] == ledger.DRAIN:
            self.ledger.acknowledged(key, found_one=False)
        else:
            if not value.startswith("UNAVAILABLE"):
                self.errors[value] = self.errors.get(value, 0) + 1
            self.ledger.refused(key)

    def _read(self, c):
        """Processes the available replies. Returns False if the connection is closed."""
        try:
            data = c.socket.recv(1 << 18)
        except BlockingIOError:
            return True
        except OSError:
            data = b""
        c.buffer += data
        at = 0
        while (parsed := parse(c.buffer, at)) is not None:
            value, at = parsed
            self._answer(c, value)
        del c.buffer[:at]
        return bool(data)

    # ── runs ──

    def run(self, seconds, rate, tick=None, tick_s=0.02):
        """Sends `rate` writes per second and calls `tick` every `tick_s`. Fails if the server closes a connection."""
        begin = now = time.monotonic()
        first, next_tick = self.sent, begin + tick_s
        while now - begin < seconds:
            share = max(0, int((now - begin) * rate) - (self.sent - first))
            order = self.rng.sample(self.connections, len(self.connections)) if share else ()
            for c in order:
                before = self.sent
                self._fill(c, min(share, 8))
                share -= self.sent - before
            for c in self.connections:
                c.flush()
            for event, _ in self.selector.select(0.001):
                if not self._read(event.data):
                    raise AssertionError("the server closed a connection")
            now = time.monotonic()
            if tick is not None and now >= next_tick:
                tick()
                next_tick = now + tick_s

    def finish(self, deadline=30.0):
        """Waits for the replies to all pending requests."""
        end = time.monotonic() + deadline
        while any(c.open() for c in self.connections):
            if time.monotonic() > end:
                raise AssertionError(f"{sum(c.open() for c in self.connections)} requests are not answered after "
                                     f"{deadline} s")
            for c in self.connections:
                c.flush()
            for event, _ in self.selector.select(0.05):
                if not self._read(event.data):
                    raise AssertionError("the server closed a connection")

    def fill_windows(self):
        """Sends requests until the pipeline of every connection is full."""
        for c in self.connections:
            self._fill(c, c.window)

    def drain_replies(self):
        """Reads the replies that the server sent before it was killed."""
        for c in self.connections:
            c.socket.settimeout(10)
            while self._read(c):
                pass

    def close(self):
        self.selector.close()
        for c in self.connections:
            c.socket.close()


def parse(data, at):
    """Parses one RESP value and returns (value, end offset), or None if incomplete. Errors and bulk strings are str."""
    end = data.find(b"\r\n", at)
    if end < 0:
        return None
    kind, rest = data[at], data[at + 1:end]
    end += 2
    if kind == 0x3a:  # ':'
        return int(rest), end
    if kind in b"+-":
        return rest.decode(), end
    n = int(rest)
    if kind == 0x24:  # '$'
        return (data[end:end + n].decode(), end + n + 2) if len(data) >= end + n + 2 else None
    values = []
    for _ in range(n):  # '*'
        parsed = parse(data, end)
        if parsed is None:
            return None
        value, end = parsed
        values.append(value)
    return values, end
