"""The default upstreams of a host whose resolv.conf points to rollcalld, while VPNs and networks come and go."""

import contextlib
import re
import signal
import subprocess
from pathlib import Path

import dns.edns
import dns.rcode
import pytest

from dns_client import extended_error
from lan import Lan
from tools import Tool
from upstream import Upstream, drop, failed, found
from waiting import wait_until

HOME, VPN, CAFE, LOCAL_VPN = "10.0.0.53", "10.8.0.53", "10.1.0.53", "127.0.0.2"
THIS = "127.0.0.1"
LOCAL_RESOLVER = ("127.0.0.80", "169.254.80.53", "169.254.80.54", "169.254.80.55")
WEB, WIKI = "10.0.0.80", "10.8.0.80"


def name_servers(*addresses):
    return "".join(f"nameserver {address}\n" for address in addresses)


class Laptop:
    """Each of the network's name servers resolves all names to its own address."""

    def __init__(self, lan, make_server, upstreams):
        self.host, self.make_server, self.upstreams = lan.client, make_server, upstreams
        self.remote, self.server = lan.remote, None

    def start(self, *listed):
        self.list(*listed)
        self.server = self.make_server(dev=False, config="", dns=f"{THIS}:53", registry=f"{THIS}:5380",
                                       http=f"{THIS}:8500", through=self.host.wrapper)
        self.server.call("REGISTER", "web", WEB, 80, "TTL", 0)
        return self.server

    def start_and_switch(self):
        self.start(HOME)
        self.list(THIS)
        wait_until(lambda: self.status("upstream_source") != "/etc/resolv.conf")
        return self.server

    def list(self, *addresses):
        self.host.write("resolv.conf", name_servers(*addresses))

    def status(self, field):
        return re.search(rf"^{field}:(.*)$", self.server.redis_cli("INFO", "forward"), re.M)[1].strip()

    def wait_for_upstream(self, address):
        """The name is always the same, so a response that stays in the cache fails the test."""
        wait_until(lambda: self.server.query_records("www.example.com") == [address], what=f"{address} answers")

    def lookup(self, name):
        return self.host.output("getent", "ahostsv4", name).split(" ")[0]

    def reload(self):
        count = self.server.log().count("event=reloaded")
        self.server.signal(signal.SIGHUP)
        self.server.wait_log("event=reloaded", count + 1)

    def start_vpn_resolver(self, *options, upstream=THIS):
        """Starts a dnsmasq that knows corp.example, and forwards other names to `upstream`."""
        log = self.host.directory / "dnsmasq.log"
        with log.open("w") as f:
            process = self.host.start(
                "dnsmasq", "-k", "-C", "/dev/null", "--no-resolv", "--no-hosts", "--user=root", "--pid-file=",
                "--log-facility=-", "--bind-interfaces", f"--listen-address={LOCAL_VPN}", f"--server={upstream}",
                "--local=/corp.example/", f"--host-record=wiki.corp.example,{WIKI}", *options,
                stdout=f, stderr=subprocess.STDOUT)
        wait_until(lambda: "using nameserver" in log.read_text())
        return process


@pytest.fixture
def laptop(server, tmp_path):
    with contextlib.ExitStack() as stack:
        lan = Lan(tmp_path, interfaces=("10.0.0.20/24",))
        stack.callback(lan.close)
        with lan.remote:
            upstreams = {address: Upstream(lambda query, a=address: found(query, a), address, 53)
                         for address in (HOME, VPN, CAFE)}
            for upstream in upstreams.values():
                upstream.__enter__()

        def close_upstreams():
            with lan.remote:
                for upstream in upstreams.values():
                    upstream.close()

        stack.callback(close_upstreams)
        stack.enter_context(lan.client)
        yield Laptop(lan, server, upstreams)


@pytest.mark.parametrize("listed", [[VPN], [VPN, THIS]], ids=["replaced", "prepended"])
def test_upstreams_return_after_a_vpn(laptop, listed):
    s = laptop.start_and_switch()
    for action in (lambda: None, laptop.reload, s.restart, s.replace):
        laptop.list(*listed)
        laptop.wait_for_upstream(VPN)
        action()
        assert s.query_records("www.example.com") == [VPN]
        laptop.list(THIS)
        laptop.wait_for_upstream(HOME)
    laptop.list(*listed)
    laptop.wait_for_upstream(VPN)
    s.stop()
    laptop.list(THIS)
    s.start()
    assert laptop.lookup("www.example.com") == HOME and laptop.lookup("web.service.local") == WEB
    assert re.search(r"upstream_source\W+/.*/upstreams\n", s.cli("status", "forward").stdout)


@pytest.mark.invariant
def test_names_do_not_leave_a_vpn_that_times_out(laptop):
    s = laptop.start_and_switch()
    laptop.list(VPN, THIS)
    laptop.wait_for_upstream(VPN)
    laptop.upstreams[VPN].handler = drop
    assert s.dns.rcode("wiki.corp.example") == "SERVFAIL"
    laptop.upstreams[VPN].handler = lambda query: found(query, WIKI)
    assert s.query_records("mail.corp.example") == [WIKI]
    assert not [name for name in laptop.upstreams[HOME].names() if "corp" in name]


@pytest.mark.third_party
@pytest.mark.parametrize("starts_late, options", [(False, []), (True, ["--filter-AAAA"])],
                         ids=["running", "starts-late-and-filters"])
def test_vpn_resolver_forwards_to_this_server(laptop, starts_late, options):
    s = laptop.start_and_switch()
    if not starts_late:
        resolver = laptop.start_vpn_resolver(*options)
    laptop.host.write("resolv.conf", name_servers(LOCAL_VPN) + "search corp.example example.com service.local\n"
                      "options attempts:1 timeout:20\n")
    wait_until(lambda: laptop.status("upstream_fallback") == f"{HOME}:53")
    if starts_late:
        resolver = laptop.start_vpn_resolver(*options)
    assert laptop.lookup("first.example.com") == HOME
    assert laptop.lookup("web.service.local") == WEB and laptop.lookup("wiki.corp.example") == WIKI
    assert s.query_records("direct.example.com") == s.query_records("tcp.example.com", tcp=True) == [HOME]
    assert s.query_records("www.example.org") == [HOME] and s.query_records("wiki.corp.example") == [WIKI]
    assert s.dns.rcode("missing.corp.example") == "NXDOMAIN"
    assert LOCAL_VPN in s.wait_log("event=forwarding_loop")[0]
    assert "state=forwarding_loop" in laptop.status("upstream_0")
    laptop.reload()
    assert laptop.lookup("reloaded.example.com") == HOME
    assert s.log().count("event=forwarding_loop") == 1
    s.restart()
    assert laptop.lookup("restarted.example.com") == HOME
    resolver.kill()
    laptop.list(THIS)
    wait_until(lambda: laptop.status("upstream_fallback") == "")
    laptop.wait_for_upstream(HOME)


@pytest.mark.third_party
def test_switch_and_vpn_come_while_the_server_is_stopped(laptop):
    s = laptop.start(HOME)
    s.stop()
    resolver = laptop.start_vpn_resolver()
    laptop.list(LOCAL_VPN)
    s.start()
    assert s.query_records("first.example.com") == [HOME]
    s.wait_log("event=forwarding_loop")
    resolver.kill()
    laptop.list(THIS)
    wait_until(lambda: laptop.status("upstream_source") != "/etc/resolv.conf")
    assert laptop.lookup("second.example.com") == HOME


@pytest.mark.third_party
def test_vpn_resolver_is_used_again_when_its_loop_ends(laptop):
    s = laptop.start_and_switch()
    resolver = laptop.start_vpn_resolver()
    laptop.host.write("resolv.conf", name_servers(LOCAL_VPN) + "search example.com\n")
    s.wait_log("event=forwarding_loop ")
    assert s.query_records("www.example.com") == [HOME]
    resolver.kill()
    resolver.wait()
    laptop.start_vpn_resolver(upstream=VPN)
    s.wait_log("event=forwarding_loop_ended")  # No query is needed.
    assert s.query_records("www.example.com") == s.query_records("www.example.org") == [VPN]


@pytest.mark.third_party
def test_vpn_resolver_returns_only_a_search_domain(laptop):
    s = laptop.start_and_switch()
    laptop.start_vpn_resolver(f"--server=/lan.example/{THIS}", upstream=VPN)
    laptop.host.write("resolv.conf", name_servers(LOCAL_VPN) + "search lan.example\n")
    assert "search domains" in s.wait_log("event=forwarding_loop ")[0]
    assert s.query_records("printer.lan.example") == [HOME] and s.query_records("www.example.com") == [VPN]


@pytest.mark.parametrize("closed", ["::1", LOCAL_VPN])
def test_closed_port_of_this_host_does_not_displace_the_server(laptop, closed):
    s = laptop.start_and_switch()
    laptop.list(closed, THIS)
    laptop.reload()
    assert s.query_records("www.example.com") == [HOME]
    if closed == LOCAL_VPN:
        with Upstream(lambda query: found(query, WIKI), closed, 53):
            laptop.wait_for_upstream(WIKI)


@pytest.mark.skipif(not Path("/dev/net/tun").exists(), reason="/dev/net/tun is missing")
def test_switch_during_a_vpn_does_not_outlast_its_tunnel(laptop):
    s = laptop.start_and_switch()
    saved = Path(laptop.status("upstream_source"))
    laptop.list(HOME)
    wait_until(lambda: "switched" not in saved.read_text())
    laptop.host.ip("tuntap add tun0 mode tun", "address add 10.9.0.2/32 dev tun0", "link set tun0 up",
                   f"route add {VPN} dev tun0")
    laptop.list(VPN)
    wait_until(lambda: "tunneled" in saved.read_text())
    laptop.list(THIS)
    s.restart()
    assert laptop.status("upstream_source") == str(saved) and f"address={VPN}:53" in laptop.status("upstream_0")
    laptop.host.ip("link delete tun0")
    laptop.wait_for_upstream(HOME)


def test_networkmanager_is_followed(laptop):
    record = "run/NetworkManager/no-stub-resolv.conf"
    laptop.host.write(record, name_servers(HOME))
    laptop.start(THIS)
    assert laptop.lookup("www.example.com") == HOME
    laptop.host.write(record, name_servers(CAFE))
    laptop.wait_for_upstream(CAFE)
    assert laptop.status("upstream_source") == "/" + record


@pytest.mark.third_party
def test_resolvconf_is_followed(laptop):
    """resolvconf ends resolv.conf after a loopback address, so only its records show the changes."""
    program = Path(Tool("resolvconf").program)
    helpers = program.parent.parent / "lib/resolvconf"  # The package may be unpacked anywhere.
    script = laptop.host.write("resolvconf", program.read_text().replace("/lib/resolvconf", str(helpers)))

    def resolvconf(option, interface, *addresses):
        process = laptop.host.start("bash", script, option, interface, stdin=subprocess.PIPE, text=True)
        process.communicate(name_servers(*addresses))
        assert process.returncode == 0

    resolvconf("-a", "eth0.dhclient", HOME)
    resolvconf("-a", "lo.rollcall", THIS)
    laptop.start_and_switch()
    resolvconf("-a", "tun0", VPN)
    laptop.wait_for_upstream(VPN)
    resolvconf("-a", "eth0.dhclient", CAFE)
    wait_until(lambda: laptop.status("upstream_fallback") == f"{CAFE}:53")
    resolvconf("-d", "tun0")
    laptop.wait_for_upstream(CAFE)


def test_host_moves_to_a_network_whose_dhcp_client_keeps_no_record(laptop):
    laptop.start_and_switch()
    saved = Path(laptop.status("upstream_source"))
    laptop.remote.ip("route add 10.1.0.20 dev eth0")
    laptop.host.ip("address flush dev eth0", "address add 10.1.0.20/24 dev eth0", "route add default via 10.1.0.254")
    laptop.list(CAFE)
    wait_until(lambda: CAFE in saved.read_text())
    laptop.list(THIS)
    wait_until(lambda: laptop.status("upstream_source") != "/etc/resolv.conf")
    assert laptop.lookup("www.example.com") == CAFE


@pytest.mark.parametrize("is_listed_first", [False, True])
def test_absent_bridge_in_resolv_conf_is_this_server(laptop, is_listed_first):
    """A set-up for containers may add the address to resolv.conf and to [dns] listen in either order."""
    bridge = "172.17.0.1"
    s = laptop.start_and_switch()
    if is_listed_first:
        laptop.list(THIS, bridge)
        wait_until(lambda: bridge in s.redis_cli("INFO", "forward"))
    s.command += ["--dns", f"{THIS}:53,{bridge}:53"]
    s.restart()
    laptop.list(THIS, bridge)
    laptop.reload()
    laptop.wait_for_upstream(HOME)
    assert bridge not in s.redis_cli("INFO", "forward")


def test_lookup_without_a_route_is_not_cached(laptop):
    laptop.host.ip("route delete default")
    s = laptop.start(VPN)
    for _ in range(2):
        assert extended_error(s.query("www.example.com", use_edns=0))[0] == dns.edns.EDECode.NETWORK_ERROR
    laptop.host.ip(f"route add {VPN} via 10.0.0.254")
    laptop.wait_for_upstream(VPN)


def enable_resolver(laptop, own, header=""):
    """Writes resolv.conf as `rollcall resolver enable` does."""
    laptop.host.write("resolv.conf", f"{header}{name_servers(*LOCAL_RESOLVER)}#rollcall: nameserver {own}\n")


def test_marked_name_servers_are_followed(laptop):
    s = laptop.start(VPN)
    for own in (HOME, CAFE):
        enable_resolver(laptop, own)
        laptop.wait_for_upstream(own)
        assert not [address for address in LOCAL_RESOLVER if address in s.redis_cli("INFO", "forward")]


def test_records_of_networkmanager_outrank_marked_name_servers(laptop):
    record = laptop.host.write("run/NetworkManager/no-stub-resolv.conf", name_servers(HOME))
    s = laptop.start(HOME)
    enable_resolver(laptop, HOME, "# Generated by NetworkManager\n")
    wait_until(lambda: laptop.status("upstream_source") != "/etc/resolv.conf")
    record.write_text(name_servers(CAFE))
    laptop.wait_for_upstream(CAFE)
    assert not [address for address in LOCAL_RESOLVER if address in s.redis_cli("INFO", "forward")]


def test_local_resolver_asks_only_the_listed_name_server(laptop, server):
    """Neither the host's rollcall server nor the name server of DHCP may undo a rejection."""
    laptop.host.write("run/NetworkManager/no-stub-resolv.conf", name_servers(CAFE))
    enable_resolver(laptop, HOME)
    config = f"[dns]\ndomain = local.invalid\n[forward service.local]\nupstreams = {VPN}, {THIS}\nlive = yes\n"
    with Upstream(lambda query: found(query, WIKI), THIS, 53):
        local = server(dev=False, config=config, dns=f"{LOCAL_RESOLVER[0]}:53", through=laptop.host.wrapper)
        assert local.query_records("www.example.com") == [HOME]
        laptop.upstreams[HOME].handler = failed("SERVFAIL")
        assert local.query("bogus.example.com").rcode() == dns.rcode.SERVFAIL
    enable_resolver(laptop, CAFE)
    wait_until(lambda: local.query_records("www.example.com") == [CAFE])
