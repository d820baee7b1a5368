"""The address that the agent and `rollcall run` register for a host whose server is elsewhere."""

import contextlib
import ipaddress
import json
import os
import socket

import pytest

from agent_site import put
from cli_process import CliProcess
from lan import Lan
from listing import listed
from waiting import wait_until

STABLE = "fd00::20"
RUN = ("run", "--service", "api", "--port", 8080, "--renew-timeout", 2, "--drain-wait", 0, "--", "sleep", 1000)

pytestmark = pytest.mark.ipv6


class Site:
    """A server on the router of `lan`, and a client host with a listener and the service file of `web`."""

    def __init__(self, lan, make_server, start_agent, directory, version):
        self.lan, self.make_agent = lan, start_agent
        self.registry = f"{lan.router}:5380" if version == 4 else f"[{lan.interfaces[1].network[-2]}]:5380"
        with lan.remote:
            self.server = make_server(registry=f"127.0.0.1:0,{self.registry}", through=lan.remote.wrapper,
                                      options={"registry.insecure": "yes"})
        put(directory / "services.d", "web.json", {"name": "web", "port": 8080})

    def start_agent(self, *args, **kw):
        with self.lan.client:
            return self.make_agent(None, "--server", self.registry, *args, through=self.lan.client.wrapper, **kw)

    def start_run(self):
        with self.lan.client:
            return CliProcess(self.server, *RUN, registry=self.registry)

    def cli(self, *args):
        return self.lan.client.output(os.environ["ROLLCALL"], "-s", self.registry, *args)

    def instances(self, service):
        with self.lan.remote:
            return listed(self.server, service)

    def wait_at(self, service, address, state="passing"):
        """Waits until the service has an instance in this state at the address, and returns it."""
        def matches():
            return [i for i in self.instances(service) if (i["address"], i["state"]) == (address, state)]
        return wait_until(matches, what=f"{service} is {state} at {address}")[0]

    def address_findings(self):
        return [f for f in json.loads(self.cli("--json", "--timeout", "100ms", "doctor")) if f["check"] == "address"]

    def add_temporary_address(self):
        """Lets the kernel create a temporary address and prefer it, as Ubuntu's defaults do. Returns it."""
        client = self.lan.client
        client.sysctl("net.ipv6.conf.eth0.use_tempaddr=2")
        client.ip(f"address change {STABLE}/64 dev eth0 mngtmpaddr valid_lft 9000 preferred_lft 9000")

        def source():
            [route] = json.loads(client.run("ip", "-json", "route", "get", "fd00::1"))
            return route["prefsrc"] != STABLE and route["prefsrc"]
        return wait_until(source, what="the kernel prefers a temporary address")


@pytest.fixture
def lan(tmp_path):
    with contextlib.closing(Lan(tmp_path)) as network:
        network.remote.ip("route add fd00::/64 dev eth0", "route add 10.0.0.21 dev eth0")
        with network.client:
            listener = socket.create_server(("", 8080), family=socket.AF_INET6, dualstack_ipv6=True)
        with listener:
            yield network


@pytest.fixture
def make_site(lan, server, start_agent, tmp_path):
    return lambda version: Site(lan, server, start_agent, tmp_path, version)


@pytest.mark.parametrize("version", [4, 6])
def test_clients_follow_a_new_address_although_the_old_one_can_still_be_bound(lan, make_site, version):
    old = lan.interfaces[version == 6]
    new = ipaddress.ip_interface(f"{old.ip + 1}/{old.network.prefixlen}")
    lan.client.sysctl("net.ipv4.ip_nonlocal_bind=1", "net.ipv6.ip_nonlocal_bind=1")
    site = make_site(version)
    site.start_agent()
    with site.start_run():
        for service in ("web", "api"):
            site.wait_at(service, str(old.ip))
        lan.client.ip(f"address delete {old} dev eth0", f"address add {new} dev eth0")
        for service in ("web", "api"):
            site.wait_at(service, str(new.ip))
            wait_until(lambda name=service: len(site.instances(name)) == 1, what="the old address is gone")


def test_clients_register_and_drain_the_stable_address(make_site):
    site = make_site(6)
    site.cli("register", "permanent", site.add_temporary_address(), "8080", "--ttl", "0")
    site.start_agent()
    site.cli("register", "once", "8080")
    with site.start_run():
        for service in ("web", "api", "once"):
            site.wait_at(service, STABLE)
        assert site.address_findings() == []
        site.cli("drain", "--self")
        assert site.wait_at("web", STABLE, "maintenance")["keeper"].endswith(f"@{STABLE}")


def test_a_stated_address_wins_over_the_stable_one(make_site):
    site = make_site(6)
    temporary = site.add_temporary_address()
    site.start_agent("--address", temporary)
    site.wait_at("web", temporary)
