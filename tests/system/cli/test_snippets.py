"""The output of `rollcall doctor --snippet` with real resolvers that validate under a signed root.

Like the real root, the test root proves that `local` and `internal` do not exist. A resolver that has cached this proof
may apply it to the service domain (RFC 8020 and RFC 8198)."""

import glob
import os
import pathlib
import re
import signal
import time

import dns.flags
import dns.message
import dns.name
import dns.query
import dns.rrset
import pytest

import hosts
from cluster import Cluster
from lone_host import ETC
from resolver_host import EXTERNAL, MAIN, SERVICE_ADDRESS, UPSTREAM, ResolverHost
from source_tree import source_path
from tools import Tool, built_in_path
from upstream import ADDRESS, Upstream, drop, failed, found
from waiting import TIMEOUT_S, sometimes, wait_until

pytestmark = [pytest.mark.third_party, pytest.mark.costly,
              pytest.mark.skipif(hosts.skip_reason() is not None, reason=str(hosts.skip_reason()))]

ROOT = f"""$TTL 3600
@ SOA ns.example.org. admin 1 1h 1h 1w 1h
@ NS ns.example.org.
ns.example.org A {UPSTREAM}
{EXTERNAL} A {ADDRESS}
forged.example.org A 192.0.2.1
"""
PRIVATE = {"corp.local": ("dc1", "A", "192.0.2.9"), "10.in-addr.arpa": ("1.0.9", "PTR", "dc1.corp.local.")}
NODES = ["10.77.0.11", "10.77.0.12", "10.77.0.13"]
COREDNS = pytest.param("coredns", marks=pytest.mark.interop)


@pytest.fixture(scope="module")
def root(tmp_path_factory):
    """Returns NSD's configuration file and the fields of the root's DS record."""
    directory = tmp_path_factory.mktemp("root")
    config = f'server:\n ip-address: 127.0.0.3\n zonesdir: "{directory}"\n xfrdir: "{directory}"\n rrl-ratelimit: 0\n'
    config += "".join(f' {key}: ""\n' for key in ("username", "database", "pidfile", "xfrdfile", "zonelistfile"))
    config += 'zone:\n name: "."\n zonefile: "db."\n'
    (directory / "db.").write_text(ROOT)
    (directory / "nsd.conf").write_text(config + "remote-control:\n control-enable: no\n")
    key = Tool("ldns-keygen").run("-a", "ECDSAP256SHA256", "-k", ".", cwd=directory).stdout.strip()
    Tool("ldns-signzone").accepts("-o", ".", "-i", "20200101", "-f", directory / "signed", directory / "db.",
                                  directory / key)
    (directory / "db.").write_text((directory / "signed").read_text().replace("192.0.2.1", "192.0.2.66"))
    return directory / "nsd.conf", (directory / f"{key}.ds").read_text().split()[3:7]


def private_response(query, zone):
    label, rdtype, rdata = PRIVATE[zone]
    record = dns.rrset.from_text(f"{label}.{zone}.", 60, "IN", rdtype, rdata)
    response = dns.message.make_response(query, recursion_available=True)
    response.flags |= dns.flags.AA
    if (query.question[0].name, query.question[0].rdtype) == (record.name, record.rdtype):
        response.answer.append(record)
    else:
        response.authority.append(dns.rrset.from_text(f"{zone}.", 60, "IN", "SOA", ". . 1 1 1 1 60"))
    return response


def relay(query):
    """Acts as the company's resolver, and as the root server for queries without the RD flag. NSD cannot also serve
    the private zones, because it would no longer deny that `local` exists."""
    for zone in PRIVATE:
        if query.question[0].name.is_subdomain(dns.name.from_text(zone)):
            return private_response(query, zone)
    response = dns.query.tcp(query, "127.0.0.3", timeout=TIMEOUT_S)
    if query.flags & dns.flags.RD:
        response.flags = response.flags & ~dns.flags.AA | dns.flags.RA
    return response


@pytest.fixture
def host(server, tmp_path, root, request):
    domain = getattr(request, "param", "service.local")
    h = ResolverHost(tmp_path, server, options={"forward.upstreams": UPSTREAM, "dns.domain": domain})
    request.addfinalizer(h.close)
    h.domain, h.anchor = domain, root[1]
    nsd = h.start_logged("nsd", "-d", "-c", root[0])
    wait_until(lambda: "nsd started" in h.log(), what="NSD has started")
    h.public_dns.handler = relay
    yield h
    h.public_dns.handler = drop
    nsd.terminate()  # SIGKILL would leave its child processes running.
    nsd.wait()


def snippet(host, name, server=None):
    s = server or host.server
    return host.output(s.client, "-s", f"{s.registry_host}:{s.registry_port}", "doctor", "--snippet", name)


def main_configuration(program, anchor, is_iterative):
    """Returns a configuration that trusts the test root and sends the private zones to the upstream."""
    if program == "coredns":
        return f". {{\n bind 127.0.0.2\n cache\n forward . {UPSTREAM}\n}}\nimport INCLUDES\n"
    text = MAIN[program][1]
    if program == "dnsmasq":
        text = re.sub(r"20326.*", ",".join(anchor), text)
        return text.replace("server=/example.org/", f"server=/{'/'.join(PRIVATE)}/") + "rebind-domain-ok=/corp.local/\n"
    if program == "named":
        text = text.replace("auto;", "yes; empty-zones-enable no;")
        text = text.replace('"example.org";', "".join(f'"{name}";' for name in PRIVATE))
        text += "".join(f'zone "{name}" {{ type forward; forward only; forwarders {{ {UPSTREAM}; }}; }};\n'
                        for name in PRIVATE)
        return text + 'trust-anchors {{ . static-ds {} {} {} "{}"; }};\n'.format(*anchor)
    text = re.sub(r'20326[^"]*', " ".join(anchor), text)
    text = text.replace('domain-insecure: "example.org"', "unblock-lan-zones: yes")
    for name in PRIVATE:
        text += f"server:\n domain-insecure: {name}\nforward-zone:\n name: {name}\n forward-addr: {UPSTREAM}\n"
        text += " forward-no-cache: yes\n"
    return text.replace("forward-", "stub-") if is_iterative else text


def install(host, name, lines, is_iterative=False):
    """Installs a snippet as its comments describe. Returns the resolver's process, if there is one."""
    if name == "resolv":
        host.write("nsswitch.conf", "passwd: files\n" + snippet(host, "nsswitch"))
        host.write("resolv.conf", lines)
        return None
    if name == "networkmanager":
        process = host.start_network_manager()
        host.write("networkmanager/rollcall.conf", lines)
        process.send_signal(signal.SIGHUP)
        written = pathlib.Path(host.directory, "run/NetworkManager/resolv.conf")
        host.write("resolv.conf", wait_until(lambda: written.exists() and written.read_text()))
        return process
    if name == "resolved":
        host.write("run/dnssec-trust-anchors.d/root.positive", f". IN DS {' '.join(host.anchor)}\n")
        host.write("run/systemd/resolved.conf.d/corp.conf", "[Resolve]\nDomains=corp.local\n")
        host.write("run/systemd/resolved.conf.d/zz-rollcall.conf", lines)
        return host.start_resolved(unsigned=None)
    if name == "coredns":
        lines = lines.replace("{\n", "{\n bind 127.0.0.2\n", 1)
    program = "named" if name == "bind" else name
    return host.start_resolver(program, lines, " ".join(re.findall(r"validate-except { (.*?) };", lines)),
                               main_configuration(program, host.anchor, is_iterative))


def assert_other_names_resolve(host):
    assert host.resolve(EXTERNAL) == [ADDRESS]
    assert host.resolve("dc1.corp.local") == ["192.0.2.9"]
    assert host.output("getent", "hosts", "10.9.0.1").split() == ["10.9.0.1", "dc1.corp.local"]


@pytest.mark.parametrize("host", ["service.local", "service.internal"], indirect=True)
@pytest.mark.parametrize("name", ["unbound", "unbound-iterative", "bind", "dnsmasq", "resolved", "resolv",
                                  "networkmanager", COREDNS])
def test_services_resolve_after_a_signed_denial(host, name):
    name, _, mode = name.partition("-")
    install(host, name, snippet(host, name), is_iterative=bool(mode))
    tld = host.domain.split(".")[1]
    for i, absent in enumerate([f"printer.{tld}.", f"{tld}.", f"absent.{host.domain}."]):
        host.server.call("REGISTER", f"new{i}", SERVICE_ADDRESS, 80, "TTL", 0)
        assert host.resolve(absent) == []
        assert host.resolve(f"new{i}.{host.domain}") == [SERVICE_ADDRESS], absent
    assert_other_names_resolve(host)
    if name in ("unbound", "bind", "dnsmasq", "resolved"):
        assert host.resolve("forged.example.org") == []
    else:  # These do not validate, but must pass signatures to a client that does.
        anchor = host.write("anchor", 'trust-anchors {{ . static-ds {} {} {} "{}"; }};\n'.format(*host.anchor))
        assert "; fully validated" in host.output("delv", "-a", anchor, EXTERNAL)


@pytest.mark.parametrize("host", ["service.internal"], indirect=True)
def test_validating_client_gets_the_signed_denial_of_an_ancestor(host):
    anchor = host.write("anchor", 'trust-anchors {{ . static-ds {} {} {} "{}"; }};\n'.format(*host.anchor))
    for _ in range(2):  # The second pass uses the cache.
        text = host.output("delv", "-a", anchor, "+cdflag", "internal.")
        assert "negative response, fully validated" in text and "NXDOMAIN" in text
        for options in (["+dnssec"], ["+cdflag"]):
            assert "status: NOERROR" in host.output("dig", *options, "internal.")


def add_file(host, path, text):
    """Gives the host's programs a file that this machine need not have, through an overlay on its directory."""
    below = next(parent for parent in pathlib.Path(path).parents if parent.is_dir())
    host.write(f"overlay/{os.path.relpath(path, below)}", text)
    overlay = f"mount -t overlay -o lowerdir={host.directory}/overlay:{below} overlay {below}"
    host.wrapper[-2] = f"{overlay} && {host.wrapper[-2]}"


def start_multicast_dns(host, monkeypatch):
    root = os.environ.get("ROLLCALL_TEST_TOOLS", "")
    modules = [path for lib in ("lib", "usr/lib") for path in glob.glob(f"{root}/{lib}/*/libnss_mdns4_minimal.so.2")]
    if not modules:
        pytest.skip("libnss-mdns is not installed")
    config = host.write("avahi.conf", "[server]\nhost-name=printer\nenable-dbus=no\nallow-interfaces=eth0\n")
    for name, line in (("passwd", "avahi:x:0:0::/:/bin/false\n"), ("group", "avahi:x:0:\n")):
        host.write(name, ETC[name] + line)
    host.start_logged("avahi-daemon", "-f", config, "--no-drop-root", "--no-chroot", "--no-rlimits")
    wait_until(lambda: "Server startup complete" in host.log(), what="Avahi has started")
    monkeypatch.setenv("LD_LIBRARY_PATH", os.path.dirname(modules[0]))


@pytest.mark.parametrize("allow, is_blocked", [(None, False), ("# .local\n.lab.local\n", False),
                                               (".local.\n.local\n", True)])
def test_doctor_knows_when_mdns4_blocks_services(host, monkeypatch, allow, is_blocked):
    start_multicast_dns(host, monkeypatch)
    host.write("nsswitch.conf", "passwd: files\nhosts: files mdns4 [NOTFOUND=return] dns\n")
    if allow is not None:
        add_file(host, "/etc/mdns.allow", allow)
    assert host.resolve("web.service.local") == ([] if is_blocked else [SERVICE_ADDRESS])
    states = [f["state"] for f in host.doctor("--timeout", "1s")[1] if f["check"] == "nsswitch"]
    assert states == ["error" if is_blocked else "ok"]


def test_nsswitch_snippet_keeps_multicast_dns(host, monkeypatch):
    install(host, "resolv", snippet(host, "resolv"))
    start_multicast_dns(host, monkeypatch)
    assert host.resolve("printer.local") == [UPSTREAM]
    assert host.resolve("web.service.local") == [SERVICE_ADDRESS]
    assert_other_names_resolve(host)
    host.public_dns.handler = lambda query: (found if query.question[0].name[0] == b"nas" else relay)(query)
    assert host.resolve("nas.local") == [ADDRESS]  # [NOTFOUND=return] would end this lookup before DNS.


def bypassed_domains(host, *options):
    return [f for f in host.doctor(*options)[1] if "systemd-resolved sends" in str(f)]


def connect_vpn(host, monkeypatch):
    monkeypatch.setenv("PATH", os.path.dirname(Tool("resolvectl").program), prepend=os.pathsep)
    host.run("ip", "address", "add", "10.79.0.1/24", "dev", "peer")
    host.write("run/systemd/resolved.conf.d/zz.conf", "[Resolve]\nDNSSEC=no\n")
    host.start_bus()
    host.start_resolved(has_dhcp=True)
    for setting in (["dns", "peer", "10.79.0.1"], ["domain", "peer", "~vpn.example.org"]):
        wait_until(lambda: host.output("resolvectl", *setting) == "", what="resolvectl succeeds")


def test_doctor_names_the_local_resolver_for_the_domain_of_a_vpn(host, server, monkeypatch):
    connect_vpn(host, monkeypatch)
    marker = built_in_path(os.environ["ROLLCALL"], "/resolver/name-servers")
    add_file(host, marker, "127.0.0.80\n")
    host.write("resolver/name-servers", "127.0.0.80\n")  # This one shows if the machine has that directory.
    with host, Upstream(found, "10.79.0.1", 53):
        remote = server(dns="10.77.0.5:53", registry="10.77.0.5:0", options={"registry.insecure": "yes"})
        to_remote = ("-s", f"10.77.0.5:{remote.registry_port}")
        resolver = server(dns="127.0.0.80:53", options={"forward.upstreams": UPSTREAM})
        host.write("resolv.conf", "nameserver 127.0.0.80\n")
        (finding,) = bypassed_domains(host, *to_remote)
        assert finding["file"] == marker.replace("name-servers", "conf.d/vpn.conf")
        assert finding["command"] == "sudo systemctl restart rollcall-resolver"
        resolver.stop()
        server(dns="127.0.0.80:53", config=finding["lines"], options={"forward.upstreams": UPSTREAM})
        assert host.resolve("wiki.vpn.example.org") == [ADDRESS]
        assert not bypassed_domains(host, *to_remote)


def test_doctor_finds_the_domain_of_a_vpn(host, server, monkeypatch):
    connect_vpn(host, monkeypatch)
    with host, Upstream(found, "10.79.0.1", 53):
        assert host.resolve("wiki.vpn.example.org") == [ADDRESS]
        for address in ("127.0.0.53", "127.0.0.1"):
            host.write("resolv.conf", f"nameserver {address}\n")
            (finding,) = bypassed_domains(host)
        assert host.resolve("wiki.vpn.example.org") == []
        host.output("dig", "@127.0.0.53", "ns.example.org")  # A query makes it read resolv.conf.
        assert "Global: 127.0.0.1" in host.output("resolvectl", "dns")  # Forwarding to the stub would be a loop.
        host.server.stop()
        host.server = server(dns="127.0.0.1:53", config=finding["lines"], options={"forward.upstreams": UPSTREAM})
        assert host.resolve("wiki.vpn.example.org") == [ADDRESS]
        assert not bypassed_domains(host)


@pytest.mark.parametrize("name", ["unbound", "bind", "dnsmasq"])
def test_failover_between_clusters_passes_the_resolver(host, server, name):
    with host:
        server(dns="10.77.0.5:53").call("REGISTER", "db", "10.2.0.1", 80, "TTL", 0)
        host.server.stop()
        host.server = server(dns="127.0.0.1:53", options={
            "forward.upstreams": UPSTREAM, "dns.failover": "dc2.service.local",
            "forward dc2.service.local.upstreams": "10.77.0.5",
            "forward dc2.service.local.remote_domain": "service.local"})
    install(host, name, snippet(host, name))
    assert host.resolve("db.service.local") == ["10.2.0.1"]


def test_reverse_zone_through_unbound_keeps_other_names(host):
    """Follows the advice for reverse lookups in docs/dns.md."""
    host.server.register_host("app1", SERVICE_ADDRESS)
    lines = snippet(host, "unbound")
    lines += lines.replace("service.local", "10.in-addr.arpa")
    main = main_configuration("unbound", host.anchor, False).replace("10.in-addr.arpa", "168.192.in-addr.arpa")
    host.start_resolver("unbound", lines, main=main)
    assert_other_names_resolve(host)
    assert "app1.node.service.local" in host.output("getent", "hosts", SERVICE_ADDRESS)


@pytest.mark.parametrize("name", ["resolv", "networkmanager"])
def test_search_domains_are_kept(host, name):
    host.write("resolv.conf", f"nameserver {UPSTREAM}\nsearch example.org corp.local\n")
    install(host, name, snippet(host, name))
    assert [host.resolve(short) for short in ("www", "dc1", "web")] == [[ADDRESS], ["192.0.2.9"], []]


@pytest.mark.parametrize("source", ["sample", "doctor"])
def test_service_cannot_capture_a_name_that_fails(host, source):
    """glibc tries the search domains after SERVFAIL or NXDOMAIN."""
    host.write("resolv.conf", f"nameserver {UPSTREAM}\n")
    lines = snippet(host, "resolv")
    if source == "sample":
        lines = pathlib.Path(source_path("contrib/resolver/resolv.conf")).read_text(encoding="utf-8")
    host.server.call("REGISTER", "org", "203.0.113.66", 80, "TAG", "deb.debian")
    host.public_dns.handler = failed("SERVFAIL")
    install(host, "resolv", lines)
    assert host.resolve("deb.debian.org") == []
    install(host, "resolv", lines + "search service.local\n")
    assert host.resolve("deb.debian.org") == ["203.0.113.66"]


def on_host(host, name, *command):
    """Runs a command under another host name, and returns its output."""
    return host.output("unshare", "--uts", "sh", "-c", 'echo "$0" >/proc/sys/kernel/hostname && exec "$@"', name,
                       *command)


def test_doctor_finds_every_search_domain_that_captures(host):
    s = host.server
    doctor = (s.client, "-s", f"{s.registry_host}:{s.registry_port}", "doctor")
    lookup = ("getent", "ahostsv4", "deb.debian.org")
    s.call("REGISTER", "org", "203.0.113.66", 80, "TAG", "deb.debian", "TAG", "deb.debian.org")
    host.public_dns.handler = failed("SERVFAIL")
    for name, line, kept in (("h.service.local", "", "."), ("h.org.Service.Local", "", "."),
                             ("h", "search org.service.local.", "."), ("h", "domain service.local", "."),
                             ("h", "search a.example service.local b.example", "a.example b.example")):
        host.write("resolv.conf", f"nameserver 127.0.0.1\n{line}\n")
        assert "203.0.113.66" in on_host(host, name, *lookup)
        assert "is a search domain" in on_host(host, name, *doctor)
        lines = on_host(host, name, *doctor, "--snippet", "resolv")
        assert f"\nsearch {kept}\n" in lines
        host.write("resolv.conf", lines)
        assert on_host(host, name, *lookup) == ""
        assert "is a search domain" not in on_host(host, name, *doctor)
    assert "203.0.113.66" in host.output("env", "LOCALDOMAIN=service.local", *lookup)
    assert "LOCALDOMAIN" in host.output("env", "LOCALDOMAIN=a.example service.local", *doctor)


def test_domain_of_an_ordinary_host_name_is_still_searched(host):
    s = host.server
    doctor = (s.client, "-s", f"{s.registry_host}:{s.registry_port}", "doctor")
    host.write("resolv.conf", on_host(host, "h.example.org", *doctor, "--snippet", "resolv"))
    assert ADDRESS in on_host(host, "h.example.org", "getent", "ahostsv4", "www")
    for name in ("h.example.org", "h.myservice.local", "h.service.local.example", "service.local"):
        assert "is a search domain" not in on_host(host, name, *doctor)


def test_networkmanager_accepts_an_empty_search_list(host):
    host.write("resolv.conf", f"nameserver {UPSTREAM}\nsearch service.local\n")
    install(host, "networkmanager", snippet(host, "networkmanager"))
    assert [host.resolve(name) for name in ("web.service.local", "web")] == [[SERVICE_ADDRESS], []]


@pytest.fixture
def nodes(host):
    with host:
        c = Cluster(nodes=0, options={"forward.upstreams": UPSTREAM, "registry.insecure": "yes"})
        try:
            c.start()
            for i, address in enumerate(NODES):
                c.add(f"n{i}", dns=f"{address}:53", registry=f"{address}:0")
            c[2].call("REGISTER", "db", "10.77.0.98", 80, "TTL", 0)
            c.wait_answer("db", ["10.77.0.98"])
            yield c
        finally:
            errors = c.stop()
            c.clean()
    assert not errors


@pytest.mark.parametrize("names", [("resolv", "networkmanager", "unbound", "bind", "dnsmasq", "resolved"),
                                   pytest.param(("coredns",), marks=pytest.mark.interop)], ids=["debian", "coredns"])
def test_lookups_survive_the_loss_of_the_first_node(host, nodes, names):
    def resolves():
        return host.resolve("db.service.local") == ["10.77.0.98"]

    def resolves_before_the_default_timeout():
        start = time.monotonic()
        return resolves() and time.monotonic() - start < 5

    snippets = {name: snippet(host, name, nodes[0]) for name in names}
    nodes[0].stop()
    with Upstream(drop, NODES[0], 53):
        for name, lines in snippets.items():
            assert all(address in lines for address in NODES), lines
            process = install(host, name, lines)
            if name in ("resolv", "networkmanager"):
                sometimes(resolves_before_the_default_timeout)
            else:
                wait_until(resolves, what=name)
            if process:
                process.kill()
                process.wait()
    assert "omits node n0" in snippet(host, "resolv", nodes[1])
