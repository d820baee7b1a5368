"""A client host on an Ethernet-like network, for tests that depend on how the C library sorts addresses.

    lan = Lan(directory)                       # the client has 10.0.0.20/24 and fd00::20/64
    lan.start_server(server, lan.remote)    # or lan.client
    lan.start_cache("unbound", lan.client)  # optional
    name = lan.register({"10.0.0.5": 9, "10.0.0.21": 1})

The remote host is the client's router and owns every address except those of the client and of add_host(), so backends
can listen anywhere. IPv6 must be enabled, because glibc otherwise does not sort IPv4 addresses either.
Requires root."""

import ipaddress
import re
import signal
import socket
from pathlib import Path

import pytest

import hosts
from lone_host import LoneHost
from source_tree import source_path
from waiting import wait_until

INTERFACES = ("10.0.0.20/24", "fd00::20/64")
MAC = "02:00:00:00:00:01"  # With the same address at both ends, the link needs no neighbour discovery.
KEY = 'key "test" { algorithm hmac-sha256; secret "dGVzdHRlc3R0ZXN0dGVzdA=="; };\n'

# program: (snippet in contrib/resolver, configuration file, arguments, settings that precede the snippet)
CACHES = {
    "systemd-resolved": ("resolved.conf", "systemd/resolved.conf.d/rollcall.conf", [],
                         "[Resolve]\nLLMNR=no\nMulticastDNS=no\n"),
    "dnsmasq": ("dnsmasq.conf", "cache.conf", ["-k", "-C", "/run/cache.conf"],
                "listen-address=LISTEN\nbind-interfaces\nno-resolv\nno-hosts\nuser=root\npid-file=\nlog-facility=-\n"),
    "unbound": ("unbound.conf", "cache.conf", ["-d", "-c", "/run/cache.conf"], """server:
  interface: LISTEN
  access-control: 0.0.0.0/0 allow
  username: ""
  chroot: ""
  directory: "/run"
  use-syslog: no
remote-control:
  control-enable: yes
  control-interface: 127.0.0.1
  control-use-cert: no
"""),
    "named": ("bind.conf", "cache.conf", ["-g", "-n1", "-c", "/run/cache.conf"], KEY + """
options { directory "/run"; listen-on { LISTEN; }; listen-on-v6 { none; }; dnssec-validation no; };
controls { inet 127.0.0.1 allow { any; } keys { "test"; }; };
"""),
}


class LanHost(LoneHost):
    def __init__(self, directory):
        directory.mkdir()
        super().__init__(str(directory))
        self.directory = directory
        self.ip(f"address delete {hosts.NETWORK}1/24 dev lo", "address add 127.0.0.53/8 dev lo")

    def write(self, name, text):
        path = self.directory / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
        return path

    def ip(self, *commands):
        self.run("ip", "-batch", str(self.write("commands", "\n".join(commands))))


class Lan:
    def __init__(self, directory, interfaces=INTERFACES):
        if reason := hosts.skip_reason():
            pytest.skip(reason)
        self.client, self.remote = LanHost(directory / "client"), LanHost(directory / "remote")
        self.interfaces = [ipaddress.ip_interface(text) for text in interfaces]
        self.router = str(self.interfaces[0].network[-2])
        self.cache, self.n_services = None, 0
        self.directory, self.neighbours = directory, []
        self.client.run("ip", "link", "add", "eth0", "type", "veth", "peer", "name", "eth0", "netns",
                        f"/proc/self/fd/{self.remote.fd}", pass_fds=[self.remote.fd])
        for host in (self.client, self.remote):
            host.ip(f"link set eth0 address {MAC} arp off up")
        for interface in self.interfaces:
            router, default = interface.network[-2], "0.0.0.0/0" if interface.version == 4 else "::/0"
            self.client.ip(f"address add {interface} dev eth0", f"route add {default} via {router}")
            self.remote.ip(f"address add {router}/{interface.network.prefixlen} dev eth0 noprefixroute",
                           f"route add {interface.ip} dev eth0", f"route add local {default} dev lo table main")
        wait_until(lambda: not self.client.run("ip", "address", "show", "tentative"), what="the addresses are usable")

    def start_server(self, make_server, host, options=None):
        """Starts rollcalld on `host` and makes it the client's name server."""
        self.server_host = host
        self.server_address = "127.0.0.1" if host is self.client else self.router
        listen = f"{self.server_address}:53,[::1]:53,127.0.0.80:53"  # The last is that of contrib/clients.
        with host:
            self.server = make_server(dns=listen, options=options, through=host.wrapper)
            self.server.call("REGISTER", "ready", self.router, 80)
        self.client.write("resolv.conf", f"nameserver {self.server_address}\n")

    def add_host(self, address):
        """Returns another host in the client's IPv4 subnet. Its name server is rollcalld on the remote host."""
        host, link = LanHost(self.directory / address), f"eth{len(self.neighbours) + 1}"
        self.neighbours.append(host)
        host.run("ip", "link", "add", "eth0", "type", "veth", "peer", "name", link, "netns",
                 f"/proc/self/fd/{self.remote.fd}", pass_fds=[self.remote.fd])
        host.ip(f"link set eth0 address {MAC} arp off up",
                f"address add {address}/{self.interfaces[0].network.prefixlen} dev eth0")
        self.remote.ip(f"link set {link} address {MAC} arp off up", f"route add {address} dev {link}")
        self.remote.sysctl("net.ipv4.ip_forward=1")
        host.write("resolv.conf", f"nameserver {self.router}\n")
        return host

    def start_cache(self, program, host):
        """Starts a resolver with its snippet from contrib/resolver and makes it the client's name server."""
        snippet, file, arguments, settings = CACHES[program]
        address = "127.0.0.53"
        if host is self.remote:
            address = str(self.interfaces[0].network[-3])
            host.ip(f"address add {address} dev eth0")
        text = Path(source_path(f"contrib/resolver/{snippet}")).read_text(encoding="utf-8")
        text = re.sub(r"127\.0\.0\.1([:@#]| port )\d+", rf"{self.server_address}\g<1>53", text)
        host.write(f"run/{file}", settings.replace("LISTEN", address) + text)
        log = host.directory / "cache.log"
        with log.open("wb") as f:
            self.cache, self.cache_process = program, host.start(program, *arguments, stdout=f, stderr=f)
        self.client.write("resolv.conf", f"nameserver {address}\n")

        def cache_is_ready():
            assert self.cache_process.poll() is None, log.read_text()
            return self.router in self.client.output("getent", "ahostsv4", self.server.name("ready"))

        wait_until(cache_is_ready)

    def flush_cache(self, name):
        """Removes `name` from the cache on the client host."""
        if self.cache == "unbound":
            with self.client, socket.create_connection(("127.0.0.1", 8953)) as control:
                control.sendall(f"UBCT1 flush {name}\n".encode())
                assert control.recv(16) == b"ok\n"
        elif self.cache == "named":
            assert self.client.output("rndc", "-k", self.client.write("key", KEY), "flushname", name) == ""
        else:
            self.cache_process.send_signal(signal.SIGHUP if self.cache == "dnsmasq" else signal.SIGUSR2)

    def register(self, weights, service=None, *attributes):
        """Registers {address: weight} on port 80, by default as a new service. Returns the DNS name."""
        self.n_services += 1
        service = service or f"web{self.n_services}"
        with self.server_host:
            for address, weight in weights.items():
                self.server.call("REGISTER", service, address, 80, "WEIGHT", weight, *attributes)
        return self.server.name(service)

    def close(self):
        for host in (self.client, self.remote, *self.neighbours):
            host.close()
