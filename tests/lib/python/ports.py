"""Ports for a server that is told one before it listens, or comes back on the same one.

What was closed a moment ago the kernel gives to whoever asks for any port. These are below those that it gives by
itself, and one is ours until this process ends: a name in the kernel's abstract namespace tells that to the other
tests, those in C too (tests/conformance/etcd_members.c)."""

import random
import socket

FIRST, LAST = 10240, 32767  # Linux gives 32768 and above

_held = []


def free_port():
    """One of 127.0.0.1, free for TCP and UDP."""
    while True:
        port = random.randint(FIRST, LAST)
        name = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        try:
            name.bind(f"\0rollcall-test-port-{port}")
            for kind in (socket.SOCK_STREAM, socket.SOCK_DGRAM):
                with socket.socket(socket.AF_INET, kind) as s:
                    s.bind(("127.0.0.1", port))
        except OSError:
            name.close()
            continue
        _held.append(name)
        return port


def free_ports(n):
    return [free_port() for _ in range(n)]
