"""Settings for the graceful upgrade tests, and a fake new process that a test controls step by step."""

import os
import socket

from ports import free_port
from waiting import TIMEOUT_S

NAME = "web.service.local"
STORES = {"memory": {}, "sqlite": {"store.type": "sqlite", "store.path": "{directory}/registry.db"}}


def addresses():
    """Returns listen addresses with fixed ports, so that the new process can use the same ones."""
    return {what: f"127.0.0.1:{free_port()}" for what in ("dns", "registry", "http")}


class FakeNewProcess:
    """Implements the handshake of src/daemon/upgrade/new_process.c."""

    def __init__(self, server):
        self.socket = socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        self.socket.settimeout(TIMEOUT_S)
        self.socket.connect(f"\0rollcalld/{server.ready['dns'][0]}")
        self.fds = []

    def receive(self):
        text, fds, _, _ = socket.recv_fds(self.socket, 8192, 64)
        self.fds += fds
        return text.decode()

    def receive_until(self, word):
        while not (text := self.receive()).startswith(word):
            assert text, f"the connection closed before {word}"
        return text

    def send(self, text):
        self.socket.send(text.encode())

    def end(self):
        self.socket.close()
        for fd in self.fds:
            os.close(fd)


def after_handover(x):
    x.receive_until("store ")
    x.send("release_registry")
    x.receive_until("registry_released ")
