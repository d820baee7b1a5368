"""Reserves ports for servers that need a known port or must restart on the same one.

The ports lie below the ephemeral range, so the kernel does not assign them to other sockets. An abstract Unix socket
locks each port until this process exits. The C tests use the same locks (tests/conformance/etcd_members.c)."""

import random
import socket

FIRST, LAST = 10240, 32767  # The ephemeral range of Linux starts at 32768.

_held = []


def free_port():
    """Reserves and returns a port that is free for TCP and UDP on 127.0.0.1."""
    while True:
        port = random.SystemRandom().randint(FIRST, LAST)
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
