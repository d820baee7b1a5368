"""Applies random sequences of network events to a host whose resolv.conf names rollcalld. After each event, service
names and external names must resolve as they should in the host's new state."""

import os
import random
import signal
import subprocess

import dns.exception
import pytest

import hosts
from dns_client import DnsClient
from lan import MAC, LanHost
from upstream import Upstream, found
from waiting import wait_until

pytestmark = pytest.mark.third_party

SEED = int(os.environ.get("ROLLCALL_SEED", "1"))
SERVICE, EXTERNAL, COMPANY = "web.service.local", "www.example.com", "wiki.corp.example"
SWITCHED = "nameserver 127.0.0.1\n"
ISP_RESOLVER, VPN_RESOLVER, BRIDGE, CONTAINER = "192.0.2.53", "10.8.0.1", "172.17.0.1", "172.17.0.2"
VPN_ANSWER = "10.8.0.80"

# What a VPN client writes to resolv.conf. The "looping" resolver knows only the company's names, and forwards the rest
# to the previous entry of that file.
VPN_FILES = {
    "replacing": f"nameserver {VPN_RESOLVER}\n",
    "prepending": f"nameserver {VPN_RESOLVER}\n{SWITCHED}",
    "looping": f"nameserver {VPN_RESOLVER}\n",
}
VPN_ROUTES = {
    "split": ["10.9.0.0/16"],
    "halves": ["0.0.0.0/1", "128.0.0.0/1"],
    "default": ["default metric 1"],
}


def addresses(server, name):
    try:
        return DnsClient(f"{server}:53").query_records(name, timeout=1)
    except (dns.exception.Timeout, OSError) as error:
        return [repr(error)]


class RoamingLaptop:
    """The host, its surroundings, and the events. The network numbered N is 10.0.N.0/24, and the resolver at
    ISP_RESOLVER answers differently in each."""

    def __init__(self, directory, rng):
        self.rng = rng
        self.host, self.router, self.container = (LanHost(directory / name) for name in ("host", "router", "container"))
        self.network, self.vpn, self.stop_vpn_resolver, self.has_bridge = 0, None, None, False
        self.server = None
        self.connect(self.router, "eth0")
        self.host.ip(f"link set eth0 address {MAC} arp off up")
        self.router.ip(f"link set eth0 address {MAC} arp off up", f"address add {ISP_RESOLVER} dev eth0",
                       "route add default dev eth0")
        with self.router:
            self.isp = Upstream(lambda query: found(query, self.isp_answer()), ISP_RESOLVER, 53).__enter__()
        self.change_address()

    def connect(self, other, link):
        self.host.run("ip", "link", "add", link, "type", "veth", "peer", "name", "eth0", "netns",
                      f"/proc/self/fd/{other.fd}", pass_fds=[other.fd])

    def start(self, make_server):
        """Starts rollcalld and then points resolv.conf to it, as the README does."""
        self.host.write("resolv.conf", f"nameserver {ISP_RESOLVER}\n")
        services = self.host.write("services/web.json", '{"service": {"name": "web", "port": 80}}').parent
        with self.host:
            self.server = make_server(dev=False, config="", dns=f"127.0.0.1:53,{BRIDGE}:53", registry="127.0.0.1:5380",
                                      http="127.0.0.1:8500", options={"registry.services_dir": services},
                                      through=self.host.wrapper)
        self.host.write("resolv.conf", SWITCHED)
        self.server.wait_log("event=upstreams_kept")  # A server that misses the switch cannot recognise a VPN.

    def close(self):
        with self.router:
            self.isp.close()
        for host in (self.host, self.router, self.container):
            host.close()

    def address(self):
        return f"10.0.{self.network}.20"

    def isp_answer(self):
        return f"203.0.113.{self.network}"

    # ── events ──

    def change_address(self):
        self.network += 1
        self.host.ip("address flush dev eth0 scope global", f"address add {self.address()}/24 dev eth0",
                     f"route add default via 10.0.{self.network}.1 metric 100")
        if self.vpn:
            self.keep_isp_outside_vpn()

    def keep_isp_outside_vpn(self):
        self.host.ip(f"route replace {ISP_RESOLVER} via 10.0.{self.network}.1")

    def toggle_vpn(self):
        if self.vpn:
            self.stop_vpn_resolver()
            self.host.ip("link delete tun0")
            self.host.write("resolv.conf", SWITCHED)
            self.vpn = None
            return "down"
        self.vpn, routes = self.rng.choice(sorted(VPN_FILES)), self.rng.choice(sorted(VPN_ROUTES))
        self.keep_isp_outside_vpn()
        self.host.ip("tuntap add tun0 mode tun", f"address add {VPN_RESOLVER}/24 dev tun0", "link set tun0 up",
                     *(f"route add {route} dev tun0" for route in VPN_ROUTES[routes]))
        self.stop_vpn_resolver = self.start_vpn_resolver()
        self.host.write("resolv.conf", VPN_FILES[self.vpn])
        return f"{self.vpn}, {routes}"

    def start_vpn_resolver(self):
        """Returns the function that stops it."""
        rules = [f"--address=/#/{VPN_ANSWER}"]
        if self.vpn == "looping":
            rules = [f"--address=/corp.example/{VPN_ANSWER}", "--server=127.0.0.1", "--cache-size=0"]
        process = self.host.start("dnsmasq", "-k", "--conf-file=", "--no-resolv", "--no-hosts", "--bind-interfaces",
                                  f"--listen-address={VPN_RESOLVER}", "--user=root", "--pid-file=", "--local-ttl=300",
                                  "--log-facility=-", *rules, stderr=subprocess.DEVNULL)
        with self.host:
            wait_until(lambda: addresses(VPN_RESOLVER, COMPANY) == [VPN_ANSWER], what="the VPN's resolver responds")

        def stop():
            process.kill()
            process.wait()
        return stop

    def toggle_bridge(self):
        self.has_bridge = not self.has_bridge
        if not self.has_bridge:
            self.host.ip("link delete veth0", "link delete docker0")
            return "removed"
        self.connect(self.container, "veth0")
        self.host.ip("link add docker0 type bridge", f"address add {BRIDGE}/16 dev docker0",
                     "link set veth0 master docker0 up", "link set docker0 up")
        self.container.ip(f"address add {CONTAINER}/16 dev eth0", "link set eth0 up")
        return "added"

    def reload(self):
        count = self.server.log().count("event=reloaded")
        self.server.signal(signal.SIGHUP)
        self.server.wait_log("event=reloaded", count + 1)

    def upgrade(self):
        with self.host:
            self.server.replace()

    def restart(self):
        with self.host:
            self.server.restart()

    def crash_and_miss_an_event(self):
        self.server.kill()
        event = self.rng.choice([self.change_address, self.toggle_vpn, self.toggle_bridge])
        detail = event()
        self.restart()
        return f"{event.__name__} {detail or ''}"

    def random_event(self):
        """Applies one event and returns its description."""
        event = self.rng.choice([self.toggle_vpn, self.toggle_vpn, self.toggle_vpn, self.change_address,
                                 self.toggle_bridge, self.reload, self.upgrade, self.restart,
                                 self.crash_and_miss_an_event])
        return f"{event.__name__} {event() or ''}".strip()

    # ── the expected state ──

    def wrong_answers(self):
        """Queries rollcalld from the host and the container, and returns what differs from the expected answers."""
        external = self.isp_answer() if self.vpn in (None, "looping") else VPN_ANSWER
        clients = [(self.host, "127.0.0.1")]
        if self.has_bridge:
            clients.append((self.container, BRIDGE))
        if self.vpn == "looping":
            clients.append((self.host, VPN_RESOLVER))
        wrong = []
        for client, server in clients:
            for name, expected in ((SERVICE, self.address()), (EXTERNAL, external)):
                with client:
                    actual = addresses(server, name)
                if actual != [expected]:
                    wrong.append(f"{name} at {server} is {actual} instead of {expected}")
        return wrong

    def settle(self, history):
        wrong = []

        def is_settled():
            wrong[:] = self.wrong_answers()
            return not wrong
        try:
            wait_until(is_settled, deadline=30)  # Far below the TTL of 300 s, which would hide a missing flush.
        except AssertionError:
            pytest.fail("\n".join([*wrong, "after:", *history, self.server.log()[-6000:]]), pytrace=False)


@pytest.mark.parametrize("sequence", [0, 1, *(pytest.param(n, marks=pytest.mark.soak) for n in range(2, 100))])
def test_names_resolve_after_each_event(server, tmp_path, sequence):
    if reason := hosts.skip_reason():
        pytest.skip(reason)
    if not os.path.exists("/dev/net/tun"):
        pytest.skip("/dev/net/tun is missing")
    laptop = RoamingLaptop(tmp_path, random.Random(f"{SEED} {sequence}"))
    try:
        laptop.start(server)
        history = [f"start (ROLLCALL_SEED={SEED})"]
        laptop.settle(history)
        for _ in range(15):
            history.append(laptop.random_event())
            laptop.settle(history)
    finally:
        laptop.close()
