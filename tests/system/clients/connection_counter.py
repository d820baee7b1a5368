"""Counts the connections that backends accept from programs in several languages.

The programs are in connect/. For each input line "NAME COUNT", they connect to port 80 of NAME that many times in the
usual way of their language, and print the number of successes."""

import collections
import selectors
import socket
import subprocess
from pathlib import Path

from tools import Tool
from waiting import TIMEOUT_S

SOURCES = Path(__file__).parent / "connect"
IP_FREEBIND = 15
BATCH = 100  # connections; fits the listen queue

# client: (build command, command)
CLIENTS = {
    "glibc": ("gcc -o {out}/glibc {src}/connect.c", "{out}/glibc"),
    "musl": ("musl-gcc -static -o {out}/musl {src}/connect.c", "{out}/musl"),
    # Go would otherwise use glibc for .local names.
    "go": ("go build -o {out}/go {src}/connect.go", "env GODEBUG=netdns=go {out}/go"),
    "java": ("javac -J-XX:TieredStopAtLevel=1 -d {out} {src}/Connect.java",
             "java -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -XX:-UsePerfData -Dsun.net.inetaddr.ttl=0 "
             "-cp {out} Connect"),
    "node": ("node --version", "node {src}/connect.js"),
}


class Programs:
    """Builds each client once, and starts it once per host."""

    def __init__(self, directory):
        self.directory, self.built, self.processes = directory, set(), {}

    def process(self, host, client):
        if (host, client) not in self.processes:
            build, command = ([word.format(out=self.directory, src=SOURCES) for word in line.split()]
                              for line in CLIENTS[client])
            if client not in self.built:
                compiler = Tool(build[0])
                compiler.env.setdefault("GOCACHE", str(self.directory / "go-cache"))
                compiler.accepts(*build[1:])
                self.built.add(client)
            self.processes[host, client] = host.start(*command, stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                                                      text=True)
        return self.processes[host, client]


class Backends(selectors.DefaultSelector):
    """Listens on port 80 of each address. `accepted` counts the connections by address. A context manager."""

    def __init__(self, host, addresses):
        super().__init__()
        self.accepted, self.n_failed = collections.Counter(), 0
        for address in addresses:
            with host:
                listener = socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET)
            listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            listener.setsockopt(socket.SOL_IP, IP_FREEBIND, 1)
            listener.bind((address, 80))
            listener.listen()
            self.register(listener, selectors.EVENT_READ, address)

    def serve(self, process, name, count):
        """Makes the client connect `count` times, and accepts the connections."""
        for done in range(0, count, BATCH):
            attempts = min(BATCH, count - done)
            print(name, attempts, file=process.stdin, flush=True)
            connected = int(process.stdout.readline())
            self.n_failed += attempts - connected
            for _ in range(connected):
                key, _ = self.select(TIMEOUT_S)[0]
                key.fileobj.accept()[0].close()
                self.accepted[key.data] += 1

    def close(self):
        for key in self.get_map().values():
            key.fileobj.close()
        super().close()
