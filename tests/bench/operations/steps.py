"""The steps from which operations are made. A step is called with a subject, and raises Failure if its result is wrong.

An expectation is a regular expression that the result must contain, or Each(text, quantity): the result must have the
text at least as often as that attribute of the subject says."""

import contextlib
import http.client
import json
import os
import queue
import re
import selectors
import shlex
import signal
import socket
import ssl
import subprocess
import threading
import time
from collections import namedtuple

import machine

from .subjects import Consul

PROTOCOL, HTTP, CONSUL_API, CLIENT, FILES = "protocol", "HTTP", "Consul's API", "client", "files"
CONSUL_PATHS = ("/v1/agent/", "/v1/catalog/", "/v1/health/", "/v1/status/", "/v1/kv/")
QUIET_S = 0.02

Each = namedtuple("Each", "text quantity")


class Step(namedtuple("Step", "interface title function")):
    def __call__(self, subject):
        self.function(subject)


def holds(s, result, expected):
    if isinstance(expected, Each):
        return result.count(expected.text.encode()) >= getattr(s, expected.quantity)
    return re.search(s.expand(expected).encode(), result) is not None


def verify(s, result, expected):
    if not holds(s, result, expected):
        raise machine.Failure(f"expected {expected}, got {bytes(result[:300])}")


def command(line, expected):
    return Step(PROTOCOL, line, lambda s: verify(s, s.pipeline([s.expand(line)]), expected))


def interface_of(target):
    return CONSUL_API if target.startswith(CONSUL_PATHS) else HTTP


def request(line, expected="", body=None, status=200):
    method, target = line.split()
    return Step(interface_of(target), line, lambda s: verify(
        s, s.request(method, s.expand(target), body and s.expand(json.dumps(body)), status), expected))


def get(target, expected):
    return request(f"GET {target}", expected)


def put(target, body=None, expected=""):
    return request(f"PUT {target}", expected, body)


def over_tls(target, expected):
    def run(s):
        context = ssl.create_default_context(cafile=s.keys / "ca.pem")
        with contextlib.closing(http.client.HTTPSConnection("127.0.0.1", s.https, context=context)) as connection:
            connection.request("GET", target)
            verify(s, connection.getresponse().read(), expected)
    return Step(interface_of(target), f"GET {target}, with a TLS handshake", run)


def client(line, expected="", statuses=(0,), is_endless=False):
    """Runs rollcall, or consul. An endless command is stopped once it has printed what is expected."""
    def run(s):
        process = subprocess.Popen(
            [f"{s.build}/tests/bench/usage", s.dir / "usage", *s.client, *shlex.split(s.expand(line))], cwd=s.dir,
            env=os.environ | s.environment, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        with process:
            try:
                output, is_stopped = bytearray(), False
                while part := process.stdout.read1(1 << 20):
                    output += part
                    if is_endless and not is_stopped and len(part) < 65536 and holds(s, output, expected):
                        process.terminate()
                        is_stopped = True
                process.wait()
            finally:
                process.kill()
        if process.returncode not in statuses and not is_stopped:
            raise machine.Failure(f"{line}: exit status {process.returncode}, {bytes(output[-300:])}")
        verify(s, output, expected)
        microseconds, kib = map(int, (s.dir / "usage").read_text().split())
        s.client_s, s.client_bytes = s.client_s + microseconds / 1e6, max(s.client_bytes, kib * 1024)
    return Step(CLIENT, line, run)


def sequence(title, *steps, interface=None):
    def run(s):
        for step in steps:
            step(s)
    return Step(interface or steps[0].interface, title, run)


def until(field, value):
    """Waits until a field of INFO equals a number, or the subject's attribute of that name."""
    return lambda s: s.wait(lambda: s.info(field) == getattr(s, str(value), value))


def eventually(target, expected):
    return lambda s: s.wait(lambda: holds(s, s.request("GET", target), expected))


def reload(config=None):
    def run(s):
        before = s.info("reloads")
        if config is not None:
            s.config.write_text(s.expand(config))
        s.server.process.send_signal(signal.SIGHUP)
        until("reloads", before + 1)(s)
    return run


# ── many connections ──

def open_commands(line, count=1):
    def run(s):
        for _ in range(count):
            s.send(s.server.registry, s.expand(f"{line}\r\n").encode())
    return run


def open_requests(target, count=1):
    def run(s):
        for _ in range(count):
            s.send(s.server.http, f"GET {target} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n".encode())
    return run


def open_blocking(target, count, wait="5m"):
    def run(s):
        s.request("GET", target)
        index = s.response.headers["X-Consul-Index"]
        open_requests(f"{target}{'&' if '?' in target else '?'}index={index}&wait={wait}", count)(s)
        if not isinstance(s, Consul):
            until("http_waiting", count)(s)
    return run


def receive(marker, is_required=True):
    """Reads until each waiting connection has received `marker` and the server is idle. Unless the marker is required,
    the server's silence suffices. A connection that ends without it is a failure either way."""
    def run(s):
        wanted, tails = s.expand(marker).encode(), dict.fromkeys(s.waiting, b"")
        with selectors.DefaultSelector() as selector:
            for connection in s.waiting:
                selector.register(connection, selectors.EVENT_READ)
            while selector.get_map():
                ready = selector.select(QUIET_S if tails and not is_required else 0.001)
                if not ready and not (tails and is_required) and not machine.is_running(s.server.pid):
                    break
                for connection in (key.fileobj for key, _ in ready):
                    part = connection.recv(1 << 20)
                    if connection in tails:
                        tails[connection] = tails[connection][-200:] + part
                        if wanted in tails[connection]:
                            del tails[connection]
                        elif not part:
                            raise machine.Failure(f"expected {marker}, got {tails[connection]}")
                    if not part:
                        selector.unregister(connection)
                        s.waiting.remove(connection)
                        connection.close()
    return run


def set_aside(s):
    """Keeps the waiting connections open until the sample ends, but no longer reads them."""
    s.idle, s.waiting = s.waiting, []


def stream(line, marker):
    """Sends a command or a GET request on a new connection, and reads up to `marker`."""
    if line.startswith("GET "):
        return sequence(line, open_requests(line[4:]), receive(marker), interface=HTTP)
    return sequence(line, open_commands(line), receive(marker), interface=PROTOCOL)


def distant(step, round_trip_s):
    """Runs a client's step through a proxy that delays the replies."""
    def copy(source, sink, delay_s):
        parts = queue.SimpleQueue()
        threading.Thread(target=deliver, args=(parts, sink), daemon=True).start()
        with contextlib.suppress(OSError):
            while part := source.recv(1 << 20):
                parts.put((time.monotonic() + delay_s, part))
        parts.put((0, b""))

    def deliver(parts, sink):
        with contextlib.suppress(OSError):
            for due, part in iter(parts.get, (0, b"")):
                time.sleep(max(due - time.monotonic(), 0))
                sink.sendall(part)
            sink.shutdown(socket.SHUT_WR)

    def accept(s, listener):
        with contextlib.suppress(OSError):
            while True:
                near, far = listener.accept()[0], socket.create_connection(("127.0.0.1", s.server.registry))
                s.waiting += near, far
                for direction in ((near, far, 0), (far, near, round_trip_s)):
                    direction[1].setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                    threading.Thread(target=copy, args=direction, daemon=True).start()

    def run(s):
        with socket.create_server(("127.0.0.1", 0)) as listener:
            threading.Thread(target=accept, args=(s, listener), daemon=True).start()
            direct, s.client = s.client, [*s.client[:-1], f"127.0.0.1:{listener.getsockname()[1]}"]
            try:
                step(s)
            finally:
                s.client = direct
                listener.shutdown(socket.SHUT_RDWR)
    return Step(CLIENT, f"{step.title}, {round_trip_s * 1000:.0f} ms away", run)
