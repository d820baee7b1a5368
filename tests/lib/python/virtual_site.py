"""A server, a client host with the loader, and hosts for instances, as network namespaces. Requires root."""

import collections
import contextlib
import signal
import socket
import subprocess
import threading

import pytest

import hosts
from lan import LanHost
from virtual_host import Rules, endpoint
from waiting import TIMEOUT_S

WEB, WEB6, DB = "198.18.0.10", "fd00:18::10", "198.18.0.20"
SETTINGS = f"[service web]\nvirtual = {WEB}:80, [{WEB6}]:80\n[service db]\nvirtual = primary={DB}:5432\n"


class VirtualAddressSite:
    """The client host has the rules, and its default route leads to the server's host, which does not forward."""

    def __init__(self, make_server, directory, cleanup, client=None):
        self.cleanup = cleanup
        self.hosts = cleanup.enter_context(contextlib.closing(hosts.Hosts(0)))
        for host in (client or LanHost(directory / "client"), *(hosts.Namespace() for _ in range(3))):
            self.hosts.add(host)
        self.client, self.router, self.a, self.b = self.hosts
        if client is None:
            self.client.write("resolv.conf", f"nameserver {self.router.address}\n")
        for host in self.hosts:
            host.address6 = f"fd00::{host.number + 1}"
            host.run("ip", "address", "add", f"{host.address6}/64", "dev", "eth0", "nodad")
        self.client.run("ip", "route", "add", "default", "via", self.router.address)
        self.client.run("ip", "-6", "route", "add", "default", "via", self.router.address6)
        with self.router:
            self.server = make_server(config=SETTINGS, options={"registry.insecure": "yes"},
                                      dns=f"{self.router.address}:53", registry=f"{self.router.address}:5380")
        self.rules = Rules(self.client, f"{self.router.address}:5380", directory)
        cleanup.callback(self.rules.close)

    def call(self, *words):
        with self.router:
            return self.server.call(*words)

    def configure(self, text):
        self.server.write("rollcalld.conf", text)
        self.server.signal(signal.SIGHUP)

    def rollcall(self, *args):
        with self.client:
            return subprocess.run([*self.client.wrapper, self.server.client, "-s", self.rules.server, *args],
                                  stdout=subprocess.PIPE, text=True, timeout=TIMEOUT_S, check=False).stdout

    def listen(self, host, address, port):
        """Starts a backend that answers each byte with its ADDRESS:PORT, and returns that."""
        family = socket.AF_INET6 if ":" in address else socket.AF_INET
        with host:
            listener = socket.create_server((address, port), family=family)
        self.cleanup.enter_context(listener)
        self.cleanup.callback(listener.shutdown, socket.SHUT_RDWR)
        name = endpoint(address, port)

        def talk(connection):
            with connection, contextlib.suppress(OSError):
                while connection.recv(1):
                    connection.sendall(name.encode())

        def accept():
            with contextlib.suppress(OSError):
                while True:
                    threading.Thread(target=talk, args=(listener.accept()[0],), daemon=True).start()

        threading.Thread(target=accept, daemon=True).start()
        return name

    def backend(self, host, port, *attributes, address=None, service="web"):
        """Starts and registers a backend, whose ID is its port."""
        address = address or host.address
        name = self.listen(host, address, port)
        self.call("REGISTER", service, address, port, "ID", port, *attributes)
        return name

    def start(self, *targets):
        self.rules.start()
        self.rules.wait_for(WEB, *targets)

    def connect(self, address=WEB, port=80, host=None, timeout=TIMEOUT_S):
        with host or self.client:
            return socket.create_connection((address, port), timeout)

    def request(self, *args, **kw):
        with self.connect(*args, **kw) as connection:
            return ask(connection)

    def shares(self, n, *args, **kw):
        return collections.Counter(self.request(*args, **kw) for _ in range(n))

    def attach(self, address, link, bridge=None):
        """Returns a new namespace at the other end of a veth of the client host, which may be a port of a bridge."""
        guest = self.cleanup.enter_context(contextlib.closing(hosts.Namespace()))
        guest.address = address
        self.client.run("ip", "link", "add", link, "type", "veth", "peer", "name", "eth0", "netns",
                        f"/proc/self/fd/{guest.fd}", pass_fds=[guest.fd])
        self.client.run("ip", "link", "set", link, *(["master", bridge] if bridge else []), "up")
        guest.run("ip", "address", "add", f"{address}/24", "dev", "eth0")
        guest.run("ip", "link", "set", "eth0", "up")
        return guest

    def containers(self, n):
        self.client.run("ip", "link", "add", "br0", "up", "type", "bridge")
        self.client.run("ip", "address", "add", "172.17.0.1/24", "dev", "br0")
        self.client.sysctl("net.ipv4.ip_forward=1")
        self.a.run("ip", "route", "add", "172.17.0.0/24", "via", self.client.address)
        guests = [self.attach(f"172.17.0.{i + 2}", f"veth{i}", "br0") for i in range(n)]
        for guest in guests:
            guest.run("ip", "route", "add", "default", "via", "172.17.0.1")
        return guests


def ask(connection):
    connection.sendall(b"?")
    return connection.recv(100).decode()


@contextlib.contextmanager
def open_site(make_server, directory, client=None):
    if reason := hosts.skip_reason():
        pytest.skip(reason)
    with contextlib.ExitStack() as cleanup:
        yield VirtualAddressSite(make_server, directory, cleanup, client)
