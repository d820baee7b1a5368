"""Follows docs/dns.md with real resolvers, which validate under a signed parent zone."""

import shlex
import signal

import dns.flags
import pytest

import hosts
from company_dns import DOMAIN, NODES, PRIMARY, RESOLVER, SECONDARY, CompanyDns, commented_lines, guide_block
from tools import Tool
from waiting import wait_until

pytestmark = [pytest.mark.extended,
              pytest.mark.skipif(hosts.skip_reason() is not None, reason=str(hosts.skip_reason()))]

NS = f"ns.{DOMAIN}"
DELEGATION = "; the zone example.org"
SNIPPETS = {"named": "bind", "pdns_recursor": "powerdns"}
# What the guide asks for with a delegation.
SETTINGS = {"named": "max-records-per-type 0;", "pdns_recursor": f", !{hosts.NETWORK}0/24"}


def slow(*values):
    return pytest.param(*values, marks=pytest.mark.interop)


@pytest.fixture
def company(tmp_path):
    c = CompanyDns(tmp_path)
    yield c
    c.close()


def start_server(company, server, listen="ADDRESS:53", options=None, **kw):
    """Starts a standalone server on the first host."""
    with company.hosts[0]:
        s = server(dns=listen.replace("ADDRESS", NODES[0]), registry=f"{NODES[0]}:5380", domain=DOMAIN,
                   options={"dns.domain": DOMAIN, "registry.insecure": "yes", **(options or {})}, **kw)
        s.call("REGISTER", "web", "10.9.0.1", 80, "TTL", 0)
    return s


def wait_announced(company, addresses, at=NODES, **kw):
    for node in at:
        wait_until(lambda n=node: company.lookup(NS, at=n, **kw) == sorted(addresses), what=f"{node} has {addresses}")


def connect(company, node, program, method):
    """Starts the parent zone and a resolver, and sends the domain to rollcalld as the guide says."""
    company.start_parent(guide_block(DELEGATION) if method == "delegation" else "")
    if method == "delegation":
        company.start_resolver(program, options=SETTINGS.get(program, ""))
        return
    with company.site:
        lines = node.cli("doctor", "--snippet", SNIPPETS.get(program, program)).stdout
    options = commented_lines(lines) if program == "named" else ""
    if method == "stub" and program == "named":
        lines = guide_block("// /etc/bind/named.conf.local")
    elif method == "stub":
        lines = lines.replace("forward-", "stub-") + "    stub-prime: yes\n"
    company.start_resolver(program, lines, options)


# ── resolvers ──

SETUPS = [("named", "stub"), slow("unbound", "stub"),
          *(slow(program, "delegation") for program in ("named", "unbound", "pdns_recursor", "kresd")),
          *(slow(program, "forwarding") for program in ("named", "unbound", "pdns_recursor", "kresd", "coredns",
                                                        "dnsmasq"))]


@pytest.mark.parametrize("listen", ["0.0.0.0:53", slow("127.0.0.1:53,ADDRESS:53")])
@pytest.mark.parametrize("program, method", SETUPS)
def test_every_lookup_succeeds_without_one_node(company, program, method, listen):
    """The node stays in the cluster, so the others keep announcing it. Each node's turn begins with a new resolver,
    because Unbound would still avoid the previous ones, as if all three had failed."""
    c = company.start_cluster(listen)
    wait_announced(company, NODES)
    connect(company, c[0], program, method)
    tries = 2 if program == "dnsmasq" else 1  # It asks another server only when the client repeats its query.

    def assert_resolved(numbers):
        for n in numbers:
            assert company.lookup(f"s{n}.{DOMAIN}", tries=tries) == [f"10.9.0.{n + 1}"], n

    for victim in range(len(NODES)):
        wait_until(lambda: company.lookup(DOMAIN, "NS") == [NS + "."], what="the resolver has the child's NS records")
        assert company.lookup(NS) == NODES
        assert_resolved(range(8))
        company.hosts.part(victim, company.site.number)
        assert_resolved(range(8, 32))
        company.hosts.heal()
        company.restart_resolver()


@pytest.mark.parametrize("program, method", [("named", "forwarding"), slow("named", "stub"), *SETUPS[1:6], *SETUPS[7:]])
def test_large_service_and_changes_reach_the_client(company, server, program, method):
    s = start_server(company, server)
    for n in range(2, 102):
        s.call("REGISTER", "web", f"10.9.0.{n}", 80, "TTL", 0, "TAG", "v1.2")
    connect(company, s, program, method)
    wait_until(lambda: company.lookup(NS) == NODES[:1], what="the resolver has loaded the zone")
    for name, kind in ("web", "SRV"), ("_web._tcp", "SRV"), ("all.web", "A"), ("peers.web", "A"):
        assert len(company.lookup(f"{name}.{DOMAIN}", kind)) == 101, name
    assert len(company.lookup(f"all.v1.2.web.{DOMAIN}")) == 100  # QNAME minimisation meets an empty non-terminal.
    assert company.lookup(f"db.{DOMAIN}") == "NXDOMAIN"
    s.call("REGISTER", "db", "10.9.1.1", 80, "TTL", 0, "ID", "a")
    wait_until(lambda: company.lookup(f"db.{DOMAIN}") == ["10.9.1.1"], what="the negative response has expired")
    s.call("DEREGISTER", "db", "a")
    wait_until(lambda: company.lookup(f"db.{DOMAIN}") == "NXDOMAIN", what="the removal shows")
    assert company.lookup("www.example.org") == ["192.0.2.80"]


@pytest.mark.interop
def test_bind_restarts_with_its_stub_zone_while_the_first_node_is_down(company):
    c = company.start_cluster()
    wait_announced(company, NODES)
    connect(company, c[0], "named", "stub")
    wait_until(lambda: list(company.directory.glob("named-*/service.stub")))
    company.processes[-1].terminate()
    company.processes[-1].wait()
    company.hosts.part(0, company.site.number)
    company.start_resolver("named", guide_block("// /etc/bind/named.conf.local"), f'validate-except {{ "{DOMAIN}"; }};')
    assert company.lookup(f"s1.{DOMAIN}") == ["10.9.0.2"]


# ── the addresses of ns.DOMAIN ──

@pytest.mark.parametrize("listen", ["127.0.0.1:53,ADDRESS:53", "0.0.0.0:53"])
def test_snippet_that_is_printed_on_a_node_works_on_other_hosts(company, listen):
    node = company.start_cluster(listen)[0]
    wait_announced(company, NODES)

    def snippet(name):
        with company.hosts[0]:
            return node.cli("doctor", "--server", f"unix:{node.unix_path}", "--snippet", name).stdout

    assert f"forwarders {{ {' port 53; '.join(NODES)} port 53; }};" in snippet("bind")
    assert "nameserver 127.0.0.1" in snippet("resolv")


def test_nodes_announce_the_same_five_live_servers(company):
    c = company.start_cluster(options={"etcd.session": "4s", "etcd.max_staleness": "2s"})
    for n in range(4, 8):
        company.hosts.add(hosts.Namespace())
        company.add_node(n, "ADDRESS:5300" if n == 7 else "0.0.0.0:53")
    running = {node.ready["registry"][0].split(":")[0]: node for node in c.nodes[:-1]}

    def agreed():
        first, *others = (company.lookup(NS, at=address) for address in running)
        return all(other == first for other in others) and set(first) <= set(running) and len(first) == 5 and first

    chosen = wait_until(agreed)
    wait_announced(company, chosen, at=[company.hosts[7].address], port=5300)
    running.pop(chosen[0]).kill()
    assert wait_until(agreed) == sorted(running)


def test_node_that_starts_without_etcd_announces_its_peers(company):
    c = company.start_cluster(options={"server.state_dir": "{directory}"})
    c.nodes.pop().stop()
    company.hosts[2].run("ip", "address", "add", f"{hosts.NETWORK}33/24", "dev", "eth0")
    company.add_node(2, f"{hosts.NETWORK}33:53")
    c[1].stop()
    node = company.add_node(1, "ADDRESS:53", dev=False, config="")
    expected = [*NODES[:2], f"{hosts.NETWORK}33"]
    wait_announced(company, expected, at=expected)
    c.etcd.members[0].kill()
    node.stop()
    with company.hosts[1]:
        node.launch()
    wait_announced(company, expected, at=[NODES[1]], timeout=1)


def test_wildcard_follows_the_address_of_the_host(company, server):
    host, moved = company.hosts[0], f"{hosts.NETWORK}99"
    host.run("ip", "link", "add", "docker0", "type", "bridge")
    host.run("ip", "address", "add", "172.17.0.1/16", "dev", "docker0")
    host.run("ip", "link", "set", "docker0", "up")
    host.run("ip", "address", "add", "169.254.7.7/16", "dev", "eth0")
    start_server(company, server, "0.0.0.0:53,[::]:53")
    assert company.lookup(NS, at=NODES[0]) == [NODES[0]] and company.lookup(NS, "AAAA", at=NODES[0]) == []
    host.run("ip", "address", "delete", f"{NODES[0]}/24", "dev", "eth0")
    host.run("ip", "address", "add", f"{moved}/24", "dev", "eth0")
    wait_announced(company, [moved], at=[moved])
    host.run("ip", "address", "add", "fd00::1/64", "dev", "eth0", "nodad")
    wait_until(lambda: company.lookup(NS, "AAAA", at=moved) == ["fd00::1"])


def test_bridge_is_not_announced_and_a_new_address_reaches_the_peers(company):
    company.hosts[1].run("ip", "link", "add", "docker0", "type", "bridge")
    company.hosts[1].run("ip", "address", "add", "172.17.0.1/16", "dev", "docker0")
    company.hosts[1].run("ip", "link", "set", "docker0", "up")
    company.start_cluster("127.0.0.1:53,172.17.0.1:53,ADDRESS:53,10.88.0.1:53,10.5.0.1:53")
    wait_announced(company, NODES)
    company.hosts[2].run("ip", "address", "add", "10.5.0.1/24", "dev", "eth0")
    wait_announced(company, [*NODES, "10.5.0.1"])


@pytest.mark.parametrize("zone, option, name_server, addresses", [
    ("", "192.0.2.53", NS, ["192.0.2.53"]),
    ("ns A 192.0.2.54\n", "192.0.2.53", NS, ["192.0.2.54"]),
    ("@ NS a.example.org.\n", "", "a.example.org", "NXDOMAIN")], ids=["option", "address", "name"])
def test_option_and_zone_file_win(company, zone, option, name_server, addresses):
    (company.directory / "zone").write_text(zone)
    company.start_cluster(options={"dns.ns_address": option, "dns.zone_file": company.directory / "zone"})
    assert company.lookup(DOMAIN, "NS", at=NODES[2]) == [name_server + "."]
    assert company.lookup(NS, at=NODES[2]) == addresses


# ── DNSSEC ──

def validate(company, name, at):
    anchor = company.directory / "anchor"
    anchor.write_text(f'trust-anchors {{ . static-ds {company.key_tag} 13 2 "{company.digest}"; }};\n')
    with company.site:
        return Tool("delv").run("-a", anchor, f"@{at}", name).stdout


@pytest.mark.parametrize("program", ["unbound", slow("named"), slow("pdns_recursor"), slow("kresd")])
def test_validating_client_finds_the_insecure_delegation(company, server, program):
    s = start_server(company, server, options={"forward.upstreams": RESOLVER})
    connect(company, s, program, "delegation")
    text = validate(company, f"web.{DOMAIN}", NODES[0])
    assert "; unsigned answer" in text and "10.9.0.1" in text, text


def test_secondary_serves_the_signed_export(company, server):
    d = company.directory
    s = start_server(company, server, files={"zone": "www 60 CNAME web\n"},
                     options={"dns.zone_file": "{directory}/zone"})
    (d / "knot.conf").write_text(f"server:\n    listen: {PRIMARY}\n    rundir: {d}\ndatabase:\n    storage: {d}\n"
                                 + guide_block("# /etc/knot").replace("/var/lib/knot", str(d)))
    company.start("knotd", "-c", d / "knot.conf")
    wait_until((d / "knot.sock").exists)
    knotc = Tool("knotc")
    command = guide_block("rollcall export").replace("\\\n", "").replace("/var/lib/knot", str(d))
    command = command.replace("knotc", f"{knotc.program} -s {d}/knot.sock")
    company.run_logged([s.client, "-s", NODES[0], *shlex.split(command)[1:]], env=knotc.env)
    wait_until(lambda: company.lookup(f"www.{DOMAIN}", at=PRIMARY) == ["10.9.0.1"])

    ds = Tool("keymgr").accepts("-c", d / "knot.conf", DOMAIN, "ds")
    company.start_parent(f"service NS ns2\nns1 A {PRIMARY}\nns2 A {SECONDARY}\n{ds}")
    # The servers share a host, so the notifications come from its first address.
    company.start_resolver("named", guide_block("// /etc/bind/named.conf.local on"),
                           f"transfer-source {SECONDARY}; allow-notify {{ {RESOLVER}; }};", SECONDARY)
    company.start_resolver("unbound")
    for n in range(2, 102):
        s.call("REGISTER", "web", f"10.9.0.{n}", 80, "TTL", 0, "TAG", "blue")
    s.write("zone", "www 60 CNAME web\nmail 60 MX 10 web\n")
    s.signal(signal.SIGHUP)
    wait_until(lambda: company.lookup(f"mail.{DOMAIN}", "MX", at=SECONDARY) == [f"10 web.{DOMAIN}."])
    wait_until(lambda: len(company.lookup(f"_web._tcp.{DOMAIN}", "SRV", at=SECONDARY)) == 101)
    for name, kind in ("www", "A"), ("_web._blue", "SRV"), ("mail", "MX"):
        response = company.query(f"{name}.{DOMAIN}", kind, want_dnssec=True)
        assert response.answer and response.flags & dns.flags.AD, response


def test_bind_loads_an_export_with_a_large_service_and_an_underscore(company, server):
    s = start_server(company, server)
    with company.site:
        for n in range(1, 102):
            s.call("REGISTER", "user_service", f"10.9.1.{n}", 80, "TTL", 0)
        s.cli("export", "--format", "zone", "--domain", DOMAIN, "-o", company.directory / "service.zone")

    company.start_parent()
    zone = guide_block("// /etc/bind/named.conf.local on the primary")
    company.start_resolver("named", zone.replace("/var/lib/bind", str(company.directory)))
    wait_until(lambda: company.lookup(f"web.{DOMAIN}") == ["10.9.0.1"], what="BIND has loaded the zone")
    assert len(company.lookup(f"user_service.{DOMAIN}", "SRV")) == 101
