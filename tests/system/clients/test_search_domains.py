"""A service's name leads to no other machine, and waits for no other name server, on a host with a search domain."""

import json
import re
import shutil

import dns.rcode
import pytest

import tools
from greeter import GRPC_METHOD, GRPC_PORT
from resolver_site import (BRIDGE, ENABLE, MASQUERADE, OPEN_DNS, RESOLV_CONF, ROUTER, SERVER, WEB, WEB_ADDRESS,
                           ResolverSite, serve)
from source_tree import source_path
from upstream import drop
from waiting import wait_until

pytestmark = [pytest.mark.third_party, pytest.mark.costly]

WILDCARD, WILDCARD_V6 = "10.99.0.66", "2001:db8::66"
DOWN = "down.service.local"
SUFFIXED = f"{WEB}.corp.example"
GRPC = f"""import sys, grpc
channel = grpc.insecure_channel(sys.argv[1] + ":{GRPC_PORT}")
print(channel.unary_unary("{GRPC_METHOD}")(b"", timeout=30).decode().split()[1])
"""


@pytest.fixture
def site(server, tmp_path):
    with ResolverSite() as site:
        site.start(server, tmp_path)
        yield site


def set_wildcard(site, record):
    """Gives every name below corp.example the record. Without one, the name servers do not respond."""
    def answer(query):
        name = query.question[0].name.to_text(omit_final_dot=True).lower()
        return serve({name: record} if name.endswith(".corp.example") else {})(query)

    for address in ROUTER, OPEN_DNS:
        site.name_servers[address].handler = answer if record else drop


def connect(site, way):
    """Lets the host find services, and returns the prefix for its commands."""
    host = site.host
    if way == "server":
        site.list_servers(SERVER)
        return ""
    if way == "resolved":
        site.start_resolved(link=f"DNS={ROUTER}\nDomains=corp.example")
    elif way == "container":
        host.run(BRIDGE)
        with host.network:
            tools.Tool("nft").accepts(MASQUERADE)

    host.run(ENABLE)
    if way == "relay":
        host.run("systemctl stop rollcall-resolver.service; systemctl mask --runtime rollcall-resolver.service")
    elif way == "container":
        host.run(f"mkdir -p /etc/netns/container; grep -v ' 127' {RESOLV_CONF} >/etc/netns/container/resolv.conf")
        return "ip netns exec container"
    return ""


def start_backends(site):
    shutil.copy(source_path("tests/system/clients/greeter.py"), site.host.path("/etc"))
    site.write("/etc/client.py", GRPC)
    for n, address in enumerate([WEB_ADDRESS, WILDCARD, WILDCARD_V6]):
        site.host.run(f"ip address add {address} dev lo")
        site.start_unit(f"greeter{n}", f"/usr/bin/python3 /etc/greeter.py {address}")
    wait_until(lambda: site.host.run(f"ss -Hltn sport = {GRPC_PORT}").count("\n") == 3)


def reached(site, name, prefix=""):
    """Returns where getent, glibc, musl and gRPC go."""
    glibc, musl = site.look_up(name, prefix)
    getent = site.host.attempt(f"{prefix} getent hosts {name}").stdout.split()[:1]
    grpc = site.host.attempt(f"GRPC_DNS_RESOLVER=ares {prefix} /usr/bin/python3 /etc/client.py {name}").stdout
    return getent, list(glibc), list(musl), grpc.split()


@pytest.mark.ipv6
def test_wildcard_in_a_zone_of_the_server_takes_no_clients(site, tmp_path):
    (tmp_path / "corp").write_text(f"$TTL 60\n* A {WILDCARD}\n")
    site.start_server(f"[dns]\ndomain = service.local, corp.example\nzone_file = , {tmp_path}/corp\n")
    site.server.call("REGISTER", "down", "10.99.0.82", 80, "TTL", 0, "CHECK", "ttl 1h")
    connect(site, "server")
    start_backends(site)
    assert reached(site, WEB) == ([WEB_ADDRESS],) * 4
    assert reached(site, DOWN) == ([],) * 4
    assert reached(site, "shop.corp.example") == ([WILDCARD],) * 4


@pytest.mark.ipv6
@pytest.mark.parametrize("way", ["server", "resolver", "resolved", "container", "relay"])
def test_clients_reach_the_service_or_nothing(site, way):
    site.server.call("REGISTER", "down", "10.99.0.82", 80, "TTL", 0, "CHECK", "ttl 1h")
    prefix = connect(site, way)
    start_backends(site)
    for record in f"A {WILDCARD}", f"AAAA {WILDCARD_V6}", None:
        set_wildcard(site, record)
        assert reached(site, WEB, prefix) == ([WEB_ADDRESS],) * 4
        assert reached(site, DOWN, prefix) == ([],) * 4
    for address in ROUTER, OPEN_DNS:
        assert not [name for name in site.name_servers[address].names() if ".service.local." in name.lower()]


@pytest.mark.parametrize("way", ["server", "resolver", "relay"])
def test_other_names_resolve_as_before(site, way):
    site.start_server(f"""[dns]\ndomain = service.local, service.consul, internal, svc.example
[forward corp.local]\nupstreams = {OPEN_DNS}
[forward lab.corp.example]\nupstreams = {OPEN_DNS}
[forward service.local.real.corp.example]\nupstreams = {OPEN_DNS}\n""")
    connect(site, way)
    set_wildcard(site, f"A {WILDCARD}")
    for name in ("www.consul", "git.internal", "nas.local", "a.myservice.local", "service.local", "dc.corp.local",
                 "web.svc.example", "api.service.local.real", "blue.payments.service.local.real"):
        assert site.resolves(f"{name}.corp.example.", WILDCARD), name
    for name in "WEB.Service.Local", "blue.web.service.consul", "web.service.local.lab":
        assert site.resolves(f"{name}.corp.example."), name


def test_the_denial_names_its_rule(server):
    s = server(options={"forward.upstreams": "127.0.0.1:9"})
    response = s.query(SUFFIXED, use_edns=0)
    assert response.rcode() == dns.rcode.NXDOMAIN and "followed by a search domain" in str(response)


def test_a_new_search_domain_does_not_reload_systemd_resolved(site):
    def process():
        return site.host.run("systemctl show -P MainPID systemd-resolved")

    connect(site, "resolved")
    site.host.run("resolvectl domain eth0 corp.example lab.corp.example")
    assert "name server of a search domain" in site.complaints()
    before = process()
    assert "systemctl restart systemd-resolved" in site.host.attempt(ENABLE).stderr
    assert process() == before and "systemctl restart systemd-resolved" in site.complaints()

    site.host.run("systemctl restart systemd-resolved")
    set_wildcard(site, f"A {WILDCARD}")
    assert site.resolves(f"{WEB}.lab.corp.example.") and site.complaints() == ""


@pytest.mark.parametrize("line", ["search\tCorp.Example. . # the office", "domain corp.example"])
def test_the_search_domains_of_a_static_file_are_routed_once(site, line):
    site.start_resolved(link=f"DNS={ROUTER}\nDomains=~corp.example\nDNSDefaultRoute=yes")
    site.write(RESOLV_CONF, f"{line}\nnameserver 127.0.0.53\n")
    site.host.run(ENABLE)
    assert site.host.attempt(ENABLE).stderr == "Nothing has changed.\n"

    site.host.run("systemctl restart systemd-resolved")
    set_wildcard(site, f"A {WILDCARD}")
    assert site.resolves(f"{SUFFIXED}.") and site.complaints() == ""


def test_a_global_search_domain_stays_if_the_server_forwards_it(site):
    site.start_server(f"[forward corp.example]\nupstreams = {ROUTER}\n")
    site.start_resolved("Domains=corp.example")
    site.host.run(ENABLE)
    assert "search corp.example" in site.host.run("cat /run/systemd/resolve/stub-resolv.conf")
    assert site.resolves("wiki.corp.example", "10.99.0.1") and site.resolves(WEB, WEB_ADDRESS)


@pytest.mark.parametrize("record", [f"A {WILDCARD}", f"AAAA {WILDCARD_V6}"])
def test_doctor_finds_a_wildcard_that_rollcall_cannot_stop(site, record):
    def advice():
        findings = json.loads(site.host.attempt(f"rollcall -s {SERVER}:5380 doctor --json").stdout)
        return [f["advice"] for f in findings if (f["check"], f["state"]) == ("search", "error")]

    site.start_server("[dns]\ndomain = service.local, service.consul\n")
    assert advice() == []
    set_wildcard(site, record)
    first, second = advice()
    assert "TXT record for service.local.corp.example " in first and "service.consul.corp.example" in second
    site.host.run(ENABLE)
    assert advice() == []


def test_doctors_advice_ends_a_wildcard_in_a_zone_of_the_server(site, tmp_path):
    def advised_names():
        return re.findall(r"TXT record for (\S+)", site.host.attempt(f"rollcall -s {SERVER}:5380 doctor").stdout)

    zone = f"$TTL 60\n* A {WILDCARD}\n"
    config = f"[dns]\ndomain = service.lan, corp.example\nzone_file = , {tmp_path}/corp\n"
    (tmp_path / "corp").write_text(zone)
    site.start_server(config)
    connect(site, "server")
    assert advised_names() == ["service.lan.corp.example", "corp.example.corp.example"]

    (tmp_path / "corp").write_text(zone + 'service.lan TXT "-"\ncorp.example TXT "-"\n')
    site.start_server(config)
    assert advised_names() == [] and site.resolves("shop.corp.example.", WILDCARD)
    assert site.resolves("web.service.lan.corp.example.") and site.resolves("web.corp.example.corp.example.")


def test_doctor_refers_to_advice_about_the_resolver_only_if_it_has_some(site):
    def advice():
        findings = json.loads(site.host.attempt(f"rollcall -s {SERVER}:5380 doctor --json").stdout)
        return next(f["advice"] for f in findings if (f["check"], f["state"]) == ("search", "error"))

    site.start_server("[dns]\ndomain = service.example\n")
    set_wildcard(site, f"A {WILDCARD}")
    site.host.run(ENABLE)
    assert advice().startswith("Add a TXT record")
    site.start_server("[dns]\ndomain = service.example, service.consul\n")
    assert advice().startswith("First follow the advice about the local resolver")
