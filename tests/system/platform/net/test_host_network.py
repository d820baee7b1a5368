"""The server follows the addresses and routes of its host. Each test has a network namespace of its own."""

import ipaddress
import json
import os
import signal
import socket
import subprocess
import sys

import dns.message
import dns.query
import dns.rcode
import pytest

import hosts
from cli_process import CliProcess
from dns_client import DnsClient
from http_client import http_request
from lan import LanHost
from upstream import Upstream
from waiting import TIMEOUT_S, wait_until

WITHOUT_NETLINK = [sys.executable, os.path.join(os.path.dirname(__file__), "without_netlink.py")]
LAN, NEXT_LAN = "192.168.1.20", "192.168.7.30"
DHCP = (f"address add {LAN}/24 dev eth0", "route add default via 192.168.1.1 metric 100")
NEXT_DHCP = ("address flush dev eth0", f"address add {NEXT_LAN}/24 dev eth0",
             "route add default via 192.168.7.1 metric 100")
VPNS = {
    "wg-quick": ("route add default dev TUNNEL table 51820", "rule add not fwmark 51820 table 51820",
                 "rule add table main suppress_prefixlength 0"),
    "openvpn": ("route add 0.0.0.0/1 dev TUNNEL", "route add 128.0.0.0/1 dev TUNNEL"),
    "lower metric": ("route add default dev TUNNEL metric 50",),
    "replacement": ("route replace default dev TUNNEL metric 100",),
}


def ethernet(name):
    """Returns the commands that add an interface with a carrier. Nothing answers at its other end."""
    return f"link add {name} type veth peer name {name}-end", f"link set {name}-end up", f"link set {name} up"


def bridge(name, address):
    return f"link add {name} type bridge", f"address add {address} dev {name}", f"link set {name} up"


@pytest.fixture
def host(tmp_path):
    """A host before DHCP, whose docker0 is older than its uplink. The test runs inside it."""
    if reason := hosts.skip_reason():
        pytest.skip(reason)
    lone = LanHost(tmp_path / "host")
    lone.ip(*bridge("docker0", "172.17.0.1/16"), *ethernet("eth0"))
    with lone:
        yield lone
    lone.close()


@pytest.fixture
def start(host, server, tmp_path):
    """Starts a server with DNS on all addresses, and the service `db` in a file without an address."""
    services = tmp_path / "services.d"
    services.mkdir()
    (services / "db.json").write_text(json.dumps({"service": {"name": "db", "port": 5432}}))

    def make(dns="127.0.0.1:5300,0.0.0.0:53", options=None, through=(), **more):
        return server(dev=False, config="", dns=dns, through=[*host.wrapper, *through],
                      options={"registry.services_dir": services, **(options or {})}, **more)
    return make


def addresses(s, service, rdtype="A"):
    return s.query_records(s.name("all", service), rdtype)


def wait_for(s, service, address, rdtype="A"):
    wait_until(lambda: addresses(s, service, rdtype) == [address], what=f"{service} at {address}")


def status(s):
    return json.loads(s.cli("--json", "status", "server").stdout)["server"]


def register(s, name, **more):
    body = json.dumps({"Name": name, "Port": 80, **more})
    assert http_request(s, "PUT", "/v1/agent/service/register", body)[0] == 200


def rcode_from(source):
    """Returns the result of a query for an external name from this source address."""
    query = dns.message.make_query("www.example.com", "A")
    return dns.rcode.to_text(dns.query.udp(query, "127.0.0.1", source=source, timeout=TIMEOUT_S).rcode())


# ── access lists ──

def test_the_first_query_from_a_new_bridge_is_forwarded(host, start):
    container = hosts.Namespace()
    with Upstream() as upstream:
        s = start(options={"forward.upstreams": upstream.address})
        host.run("ip", "link", "add", "port0", "type", "veth", "peer", "name", "eth0", "netns",
                 f"/proc/self/fd/{container.fd}", pass_fds=[container.fd])
        container.run("ip", "address", "add", "172.18.0.2/16", "dev", "eth0")
        container.run("ip", "link", "set", "eth0", "up")
        host.ip(*bridge("br-0123456789ab", "172.18.0.1/16"), "link set port0 master br-0123456789ab up")
        with container:
            wait_until(lambda: DnsClient("172.18.0.1:53").rcode("www.example.com") == "NOERROR")
    container.close()
    assert "netlink_refused" not in s.log()  # so no timer was involved


def test_a_network_that_is_gone_is_no_longer_local(host, start):
    host.ip("route add local 172.17.0.2 dev lo")  # a source address that outlives the bridge
    with Upstream() as upstream:
        start(options={"forward.upstreams": upstream.address})
        assert rcode_from("172.17.0.2") == "NOERROR"
        host.ip("link delete docker0")
        wait_until(lambda: rcode_from("172.17.0.2") == "REFUSED")


# ── the default address ──

def test_a_service_file_follows_the_uplink(host, start):
    s = start(dns="127.0.0.1:5300")
    assert addresses(s, "db") == ["127.0.0.1"]
    host.ip(*DHCP)
    wait_for(s, "db", LAN)
    assert status(s)["default_address_reason"] == "source of the default route (eth0)"
    host.ip(*NEXT_DHCP)
    wait_for(s, "db", NEXT_LAN)


@pytest.mark.parametrize("commands", [DHCP, DHCP[:1]], ids=["default route", "no default route"])
def test_an_older_docker0_is_not_the_uplink(host, start, commands):
    host.ip(*commands)
    s = start()
    assert addresses(s, "db") == [LAN]
    assert "ambiguous" not in s.log()


def test_a_bridge_with_the_only_address_is_used(host, start):
    host.ip("link delete eth0", *bridge("br0", f"{LAN}/24"))
    assert addresses(start(), "db") == [LAN]


def test_a_bridge_beside_an_idle_uplink_is_reported(host, start):
    host.ip(*bridge("br0", f"{LAN}/24"))
    [warning] = start().wait_log(f"{LAN} is as likely; set")
    assert "level=warn" in warning and "[registry] services_address" in warning


def test_a_service_file_keeps_its_drain_and_overrides(host, start):
    def listed():
        [row] = s.cli("ls", "db").stdout.split("\n\n")[0].splitlines()[1:]
        return row.split()[:4]

    host.ip(*DHCP)
    s = start()
    instance = listed()[0]
    s.cli("drain", "db", instance)
    s.cli("set", "db", instance, "--weight", "7")
    host.ip(*NEXT_DHCP)
    wait_until(lambda: listed() == [instance, f"{NEXT_LAN}:5432", "draining", "7"])
    s.stop()
    host.ip("address flush dev eth0")
    s.start()
    host.ip(*DHCP)
    wait_until(lambda: listed() == [instance, f"{LAN}:5432", "draining", "7"])


def test_a_host_drain_outlasts_a_gap_and_a_new_address_is_reported(host, start):
    host.ip(*DHCP)
    s = start()
    s.cli("drain", "--host", LAN)
    host.ip("address flush dev eth0")
    wait_until(lambda: status(s)["default_address_reason"].startswith("last known address"))
    assert (status(s)["default_address"], addresses(s, "db")) == (LAN, [])
    assert "host_drain_left" not in s.log()
    host.ip(*NEXT_DHCP)
    s.wait_log(f"level=warn event=host_drain_left host={LAN} address={NEXT_LAN}")


def test_a_consul_registration_without_an_address_has_and_follows_the_uplink(host, start):
    host.ip(*DHCP)
    s = start()
    register(s, "web")
    register(s, "fixed", Address=LAN)
    assert DnsClient(f"{LAN}:53").query_records(s.name("web"), "A") == [LAN]
    host.ip(*NEXT_DHCP)
    wait_for(s, "web", NEXT_LAN)
    [entry] = json.loads(http_request(s, "GET", "/v1/catalog/service/web")[2])
    assert (entry["ServiceID"], entry["Address"], entry["ServiceMeta"]) == ("web", NEXT_LAN, {})
    assert addresses(s, "fixed") == [LAN]
    s.stop()
    host.ip("address flush dev eth0", "address add 10.3.0.4/24 dev eth0")
    s.start()
    wait_for(s, "web", "10.3.0.4")
    register(s, "web")
    assert len(s.call("LIST", "web")) == 1


def test_local_clients_of_a_loopback_server_stay_on_loopback(host, start):
    host.ip(*DHCP)
    s = start(dns="127.0.0.1:5300")
    register(s, "web")
    assert addresses(s, "web") == ["127.0.0.1"]
    assert (status(s)["default_address"], status(s)["local_client_address"]) == (LAN, "127.0.0.1")


def test_a_client_prefers_its_connection_to_a_default_on_loopback(host, server):
    s = server(dev=False, config="", registry="172.17.0.1:5380", through=host.wrapper,
               options={"registry.insecure": "yes"})
    assert status(s)["local_client_address"] == "127.0.0.1"
    s.cli("register", "web", "80")
    assert addresses(s, "web") == ["172.17.0.1"]


@pytest.mark.parametrize("vpn", VPNS)
def test_a_vpn_changes_the_route_but_not_the_address(host, start, vpn):
    if os.path.exists("/dev/net/tun"):
        tunnel = "corp"
        host.ip("tuntap add corp mode tun", "link set corp up")
    else:  # The server also recognizes a tunnel by its name.
        tunnel = "tun0"
        host.ip(*ethernet(tunnel))
    host.ip(*DHCP, f"address add 10.8.0.2/24 dev {tunnel}")
    s = start()
    host.ip(*(command.replace("TUNNEL", tunnel) for command in VPNS[vpn]))
    s.wait_log(f"default_route_changed interface={tunnel}")
    assert status(s)["default_address"] == LAN
    assert s.log().count("event=default_address ") == 1
    s.restart()
    assert addresses(s, "db") == [LAN]
    host.ip(f"link delete {tunnel}", "route replace default via 192.168.1.1 metric 100")
    s.wait_log("default_route_changed interface=eth0")


def test_the_best_default_route_decides_and_a_tie_is_reported(host, start):
    host.ip(*DHCP, *ethernet("eth1"), "address add 10.2.0.9/24 dev eth1", "route add default via 10.2.0.1 metric 600")
    s = start()
    assert addresses(s, "db") == [LAN]
    host.ip("route delete default metric 100")
    wait_for(s, "db", "10.2.0.9")
    host.ip("route add default metric 10 nexthop via 192.168.1.1 nexthop via 10.2.0.1")
    [warning] = s.wait_log("ambiguous")
    assert "level=warn" in warning
    assert status(s)["default_address"] == "10.2.0.9"
    assert f"ambiguous: {LAN} is as likely; set [registry] services_address" in s.cli("status", "server").stdout
    s.write("rollcalld.conf", f"[registry]\nservices_address = {LAN}\n")
    s.signal(signal.SIGHUP)
    wait_for(s, "db", LAN)
    assert status(s)["default_address_reason"] == "set by [registry] services_address"


@pytest.mark.extended
def test_the_route_to_etcd_precedes_the_default_route(host, start):
    host.ip(*DHCP, *ethernet("eth1"), "address add 10.2.0.9/24 dev eth1")
    s = start(options={"etcd.endpoints": "10.5.0.1:2379", "etcd.import": "plain:/svc"})
    assert addresses(s, "db") == [LAN]
    host.ip("route add 10.5.0.0/24 via 10.2.0.1")
    wait_for(s, "db", "10.2.0.9")
    assert status(s)["default_address_reason"] == "reaches etcd (eth1)"


PUBLIC, PRIVATE = "203.0.113.7", "10.0.0.1"
TWO_NETWORKS = (f"address add {PUBLIC}/24 dev eth0", "route add default via 203.0.113.1", *ethernet("eth1"),
                f"address add {PRIVATE}/24 dev eth1")


def address_findings(s):
    findings = json.loads(s.cli("--json", "--timeout", "100ms", "doctor", check=False).stdout)
    return [f for f in findings if f["check"] == "address"]


def test_a_server_that_starts_to_listen_on_a_private_network_gives_out_that_address(host, start):
    host.ip(*TWO_NETWORKS)
    s = start(dns="127.0.0.1:5300")
    assert addresses(s, "db") == [PUBLIC]
    s.command += ["-o", f"dns.listen=127.0.0.1:5300,172.17.0.1:53,{PRIVATE}:53"]
    for _ in range(2):
        s.restart()
        s.cli("register", "web", "80")
        assert addresses(s, "db") == addresses(s, "web") == [PRIVATE]
    assert address_findings(s) == []
    host.ip("link set eth1 down")
    wait_until(lambda: status(s)["default_address_reason"].startswith("last known address"))
    assert addresses(s, "db") == [PRIVATE]


@pytest.mark.parametrize("is_graceful", [True, False], ids=["reload", "restart"])
def test_a_server_upgraded_from_2_0_keeps_the_public_address_until_told_otherwise(host, start, is_graceful):
    host.ip(*TWO_NETWORKS)
    s = start(dns=f"127.0.0.1:5300,{PRIVATE}:53", registry="127.0.0.1:5380", http=None)
    os.remove(s.path("kept-address"))
    host.ip("link set eth1 down")  # as a VPN that comes up later
    (s.replace if is_graceful else s.restart)()
    host.ip("link set eth1 up")
    wait_until(lambda: status(s)["default_address_better"] == PRIVATE)
    assert addresses(s, "db") == [PUBLIC]
    s.restart()
    assert addresses(s, "db") == [PUBLIC] == [status(s)["local_client_address"]]
    [finding] = address_findings(s)
    assert finding["state"] == "warning"
    s.write("rollcalld.conf", finding["lines"])
    s.signal(signal.SIGHUP)
    wait_for(s, "db", PRIVATE)
    assert address_findings(s) == []


def test_a_server_that_cannot_note_its_address_says_so(host, start):
    host.ip(*DHCP)
    s = start()
    assert "address_not_saved" not in s.log()
    os.remove(s.path("kept-address"))
    os.mkdir(s.path("kept-address"))
    s.restart()
    s.wait_log("event=address_not_saved")
    assert addresses(s, "db") == [LAN]


@pytest.mark.ipv6
def test_doctor_advises_allowing_the_whole_ipv6_network(host, start):
    """Queries may come from any temporary address in it."""
    host.ip("address add 2001:db8:0:1::5/64 dev eth0 nodad")
    s = start(dns="[2001:db8:0:1::5]:53", options={"dns.allow": "192.0.2.0/24"})
    findings = json.loads(s.cli("doctor", "--json", "--dns", "2001:db8:0:1::5", check=False).stdout)
    [refusal] = [f for f in findings if "refuses queries" in f["message"]]
    assert refusal["lines"].endswith("[dns]\nallow = 2001:db8:0:1::/64\n")


@pytest.mark.ipv6
def test_an_ipv6_only_host_has_its_preferred_address(host, start):
    host.ip("address add 2001:db8::5/64 dev eth0 nodad", "address add 2001:db8::6/64 dev eth0 nodad preferred_lft 0",
            "route add default via fe80::1 dev eth0")
    assert addresses(start(), "db", "AAAA") == ["2001:db8::5"]


# ── the client ──

def run(s):
    return CliProcess(s, "run", "--service", "web", "--port", 8080, "--renew-timeout", 2, "--drain-wait", 0, "--",
                      "sleep", 1000)


def test_run_registers_and_follows_the_default_address(host, start):
    host.ip(*DHCP)
    s = start()
    with socket.create_server(("", 8080)), run(s) as client:
        wait_for(s, "web", LAN)
        host.ip(*NEXT_DHCP)
        wait_for(s, "web", NEXT_LAN)
        wait_until(lambda: len(s.call("LIST", "web")) == 1)
        client.end(signal.SIGTERM)


def test_import_and_register_use_the_default_address(host, start):
    host.ip(*DHCP)
    s = start()
    s.cli("import", "-", stdin='{"service": {"name": "imported", "port": 80}}')
    s.cli("register", "once", "80")
    assert addresses(s, "imported") == addresses(s, "once") == [LAN]
    with CliProcess(s, "register", "--keep", "--renew-timeout", 2, "kept", 80) as client:
        wait_for(s, "kept", LAN)
        host.ip(*NEXT_DHCP)
        wait_for(s, "kept", NEXT_LAN)
        client.end(signal.SIGTERM)


def test_run_keeps_a_loopback_program_on_loopback(host, start):
    host.ip(*DHCP)
    s = start()
    with socket.create_server(("127.0.0.1", 8080)), run(s) as client:
        wait_for(s, "web", "127.0.0.1")
        assert f"does not listen on this host's address {LAN}" in client.stderr()
        client.end(signal.SIGTERM)


# ── bursts and failures ──

@pytest.mark.ipv6
def test_containers_cause_no_work(host, start):
    host.ip(*DHCP)
    for link in ("eth0", "eth0-end"):  # Their link-local addresses would become usable during the test.
        host.ip(f"link set {link} addrgenmode none", f"address flush dev {link} scope link")
    s = start()
    for i in range(50):
        host.ip(f"link add veth{i} master docker0 up type veth peer name inner{i}",
                f"address add fe80::2/64 dev veth{i}")
    host.ip("route replace default via 192.168.1.2 metric 100")
    s.wait_log("default_route_changed")
    assert "networks_changed" not in s.log()
    assert s.log().count("event=default_address ") == 1


def test_a_change_is_found_after_the_kernel_has_dropped_its_events(host, start):
    s = start()
    s.signal(signal.SIGSTOP)
    with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW) as netlink:
        count = netlink.getsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF) // 256  # An event takes more than that.
    host.ip(*(f"route add blackhole {ipaddress.ip_address('10.0.0.0') + i}" for i in range(count)), *DHCP)
    assert any(int(line.split()[8]) for line in host.run("cat", "/proc/self/net/netlink").splitlines()[1:])  # Drops
    s.signal(signal.SIGCONT)
    wait_for(s, "db", LAN)


def test_a_start_among_changes_of_the_network_waits_for_a_complete_read(host, start):
    """A change interrupts a dump that takes several datagrams."""
    host.ip(*DHCP, *(f"address add {ipaddress.ip_address('10.0.0.0') + i}/32 dev docker0" for i in range(3000)))
    changes = "address add 10.9.9.9/32 dev lo\naddress delete 10.9.9.9/32 dev lo"
    command = [*host.wrapper, "timeout", "3", "sh", "-c", 'yes "$0" | ip -batch -', changes]
    with subprocess.Popen(command) as changing:
        s = start()
        while changing.poll() is None:
            assert addresses(s.restart(), "db") == [LAN]
    assert all(f"address={LAN} " in line for line in s.wait_log("event=default_address "))


def test_without_netlink_the_server_does_not_start(host):
    done = subprocess.run([*host.wrapper, *WITHOUT_NETLINK, "socket", os.environ["ROLLCALLD"], "--dev"],
                          capture_output=True, text=True, timeout=TIMEOUT_S, check=False)
    assert done.returncode == 1 and "cannot read this host's network; allow the address family" in done.stderr, done


def test_without_netlink_events_the_network_is_polled(host, start):
    host.ip("route add local 192.168.1.99 dev lo")
    with Upstream() as upstream:
        s = start(options={"forward.upstreams": upstream.address}, through=[*WITHOUT_NETLINK, "bind"])
        s.wait_log("netlink_refused")
        assert addresses(s, "db") == ["127.0.0.1"]
        assert (rcode_from("172.17.0.1"), rcode_from("192.168.1.99")) == ("NOERROR", "REFUSED")
        host.ip(*DHCP)
        wait_for(s, "db", LAN)
        s.wait_log("default_route_changed interface=eth0")
        wait_until(lambda: rcode_from("192.168.1.99") == "NOERROR")
