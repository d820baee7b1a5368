"""A host in a company network, whose name server is BIND, before and after its resolv.conf points to rollcalld."""

import ipaddress
import random
import re
import signal
import subprocess

import dns.flags
import dns.rrset
import pytest

from cluster import Cluster
from dns_client import DnsClient, flags
from upstream import ADDRESS, Upstream, drop, failed, found
from waiting import wait_until

pytestmark = pytest.mark.third_party

COMPANY, PUBLIC = "10.77.0.53", "8.8.8.8"
SEARCH = "search corp.local svc.cluster.local example.com\n"
DOMAINS = ("corp.local", "svc.cluster.local", "local", "example.com", "internal", "lan", "test", "home.arpa", "onion",
           "invalid", "localhost", "localhost.example.com", "myservice.local", "service.localnet.example.com", "")
NETWORKS = ("10.9.0.0/16", "172.16.0.0/12", "192.168.0.0/16", "100.64.0.0/10", "169.254.0.0/16", "127.8.0.0/16",
            "198.51.100.0/24", "198.18.0.0/15", "fd00::/8", "fe80::/64", "2001:db8::/32")
OTHER_RECORDS = [
    ("_ldap._tcp.dc._msdcs.corp.local", "SRV", "0 100 389 dc1.corp.local."), ("dc1.corp.local", "A", "10.8.0.1"),
    ("corp.local", "MX", "5 dc1.corp.local."), ("corp.local", "TYPE65280", r"\# 2 0102"),
    ("corp.local", "HTTPS", "1 . alpn=h2"), ("corp.local", "TXT", " ".join(["x" * 250] * 8)), ("local", "TXT", "a"),
    ("legacy.local", "DNAME", "corp.local."), ("*.apps.corp.local", "A", "10.8.0.2"),
    *(("large.corp.local", "A", f"10.8.1.{i}") for i in range(90))]
APEX = f"$TTL 300\n@ SOA ns root 1 60 60 60 60\n@ NS ns\nns A {COMPANY}\n"


@pytest.fixture
def host(lone_host):
    for address in (COMPANY, PUBLIC, "fd77::53"):
        lone_host.run("ip", "address", "add", address, "dev", "lo")
    return lone_host


def start_bind(host, directory, zones):
    config = f"""options {{ directory "{directory}"; listen-on {{ {COMPANY}; }}; listen-on-v6 {{ fd77::53; }};
        notify no; pid-file none; session-keyfile none; dnssec-validation no; empty-zones-enable no; }};
        controls {{ }};"""
    for i, (name, text) in enumerate(zones.items()):
        (directory / f"zone{i}").write_text(APEX + text)
        config += f'zone "{name}" {{ type primary; file "zone{i}"; check-names ignore; }};'
    (directory / "named.conf").write_text(config)
    with open(directory / "named.log", "w") as log:
        host.start("named", "-g", "-n", 1, "-c", directory / "named.conf", stdout=log, stderr=subprocess.STDOUT)
    wait_until(lambda: " running\n" in (directory / "named.log").read_text())


def generate(count):
    """Returns the company's records, the names that resolve, and the addresses that have a name."""
    rng = random.Random(count)
    zone, names, addresses = list(OTHER_RECORDS), ["dc1", "dc1.legacy.local", "x.apps", "large"], []
    for i in range(count):
        name = f"h{i}.{DOMAINS[i % len(DOMAINS)]}".rstrip(".")
        alias = f"c{i}.{rng.choice(DOMAINS)}".rstrip(".")
        zone.append((alias, "CNAME", name + "."))
        names += [name, alias.removesuffix(".corp.local").removesuffix(".example.com")]
        for network in map(ipaddress.ip_network, rng.sample(NETWORKS, rng.randint(1, 3))):
            address = network[rng.randrange(1, network.num_addresses - 1)]
            zone.append((name, "A" if address.version == 4 else "AAAA", address))
            if str(address) not in addresses:
                addresses.append(str(address))
                owner = address.reverse_pointer
                if rng.random() < 0.2:  # A classless delegation (RFC 2317).
                    owner = owner.replace(".", ".0/25.", 1)
                    zone.append((address.reverse_pointer, "CNAME", owner + "."))
                zone.append((owner, "PTR", name + "."))
    return zone, names, addresses


def lookups(host, keys):
    """Returns glibc's results as a set of lines, because the order of addresses varies."""
    by_getaddrinfo = {line.split()[0] for line in host.output("getent", "-A", "ahosts", *keys).splitlines()}
    return by_getaddrinfo | {" ".join(line.split()) for line in host.output("getent", "hosts", *keys).splitlines()}


def outcome(client, name, rdtype, **query):
    response = client.query(name, rdtype, **query)
    answer = {(r.name, data) for r in response.answer for data in r}
    return "truncated" if "tc" in flags(response) else (response.rcode(), flags(response) - {"aa"}, answer)


@pytest.mark.parametrize("count", [100, pytest.param(3000, marks=pytest.mark.soak)])
def test_switch_changes_no_result(host, server, tmp_path, count):
    zone, names, addresses = generate(count)
    keys = [*names, *addresses, *(f"missing.{d}" for d in DOMAINS), "10.7.7.7"]
    start_bind(host, tmp_path, {".": "".join(f"{name}. {rdtype} {data}\n" for name, rdtype, data in zone)})
    resolv_conf = tmp_path / "resolv.conf"
    resolv_conf.write_text(f"{SEARCH}nameserver {COMPANY}\nnameserver {PUBLIC}\n")
    with Upstream(failed("NXDOMAIN"), PUBLIC, 53):
        before = lookups(host, keys)
        assert len(before) > len(names) + len(addresses)
        s = server(dev=False, config="", dns="127.0.0.1:53", through=host.wrapper)
        resolv_conf.write_text("nameserver 127.0.0.1\n")
        s.wait_log("the previous upstreams stay in use")
        for n, address in enumerate([a for a in addresses if a.startswith(("10.", "198.18.", "fd"))][:20]):
            s.register_host(f"app{n}", address)
        for options in ("", "options use-vc\n", "options edns0 trust-ad\n"):
            resolv_conf.write_text(f"{SEARCH}nameserver 127.0.0.1\n{options}")
            for _ in range(2):  # The second pass uses the cache.
                # A stalled machine can delay a PTR response beyond 300 ms, so only that difference is retried.
                after = lookups(host, keys)
                if any(".node.service.local" in line for line in after):
                    after = lookups(host, keys)
                assert after ^ before == set()
        for question in {(name, t) for name, rdtype, _ in OTHER_RECORDS for t in (rdtype, "ANY", "SOA", "DS")}:
            for query in ({"want_dnssec": True, "payload": 1232}, {"tcp": True, "flags": dns.flags.CD | dns.flags.AD}):
                assert outcome(s.dns, *question, **query) == outcome(DnsClient(f"{COMPANY}:53"), *question, **query)


@pytest.mark.parametrize("others", [[], ["::1", PUBLIC]], ids=["alone", "with-others"])
def test_upstreams_survive_the_switch(host, server, tmp_path, others):
    def upstreams_after(action, *listed):
        (tmp_path / "resolv.conf").write_text("".join(f"nameserver {address}\n" for address in listed))
        action()
        return re.findall(r"address=\[?([^],]+)]?:53,", s.redis_cli("INFO", "forward"))

    def reload():
        count = s.log().count("event=reloaded")
        s.signal(signal.SIGHUP)
        s.wait_log("event=reloaded", count + 1)

    (tmp_path / "resolv.conf").write_text(f"nameserver {COMPANY}\nnameserver fe80::53%lo\n")
    s = server(dev=False, config="", dns="127.0.0.1:53", registry="127.0.0.1:5380", http="127.0.0.1:8500",
               through=host.wrapper)
    with Upstream(found, COMPANY, 53):
        for action in (reload, s.replace, s.restart):
            assert upstreams_after(action, "127.0.0.1", *others) == [COMPANY, "fe80::53", *others]
            assert s.query_records("dc1.corp.local") == [ADDRESS]
    # This server is only prepended to the original list, so later changes apply.
    assert upstreams_after(reload, "127.0.0.1", "fe80::53%lo", COMPANY) == ["fe80::53", COMPANY]
    assert upstreams_after(reload, "127.0.0.1", "10.77.0.54") == ["10.77.0.54"]
    assert upstreams_after(s.restart, "127.0.0.1") == ["10.77.0.54"]


def test_upstreams_are_saved_without_a_local_database(host, server, tmp_path):
    (tmp_path / "resolv.conf").write_text(f"nameserver {COMPANY}\n")
    s = server(dev=False, config="", dns="127.0.0.1:53", through=host.wrapper,
               options={"store.type": "memory", "server.state_dir": tmp_path / "state"})
    (tmp_path / "resolv.conf").write_text("nameserver 127.0.0.1\n")
    s.restart()
    with Upstream(found, COMPANY, 53):
        assert host.output("getent", "-A", "ahostsv4", "dc1.corp.local").startswith(ADDRESS)


def test_cluster_node_creates_the_state_directory(host, tmp_path):
    c = Cluster(nodes=0, options={"server.state_dir": tmp_path / "state", "forward.upstreams": "no"})
    try:
        c.start()
        c.add("n0", dev=False, config="", options={"etcd.address": "127.0.0.1:5380"})
        assert (tmp_path / "state").is_dir()
    finally:
        errors = c.stop()
        c.clean()
    assert not errors


@pytest.mark.parametrize("rcode", ["NXDOMAIN", "NOERROR", "REFUSED"])
def test_spare_does_not_deny_a_name_after_packet_loss(host, server, tmp_path, rcode):
    (tmp_path / "resolv.conf").write_text(f"nameserver {COMPANY}\nnameserver {PUBLIC}\n")
    server(dev=False, config="", dns="127.0.0.1:53", through=host.wrapper)
    (tmp_path / "resolv.conf").write_text("nameserver 127.0.0.1\noptions attempts:1\n")
    with Upstream(failed(rcode), PUBLIC, 53), Upstream(drop, COMPANY, 53) as first:
        first.handler = lambda query: found(query) if len(first.queries) > 2 else None
        assert host.output("getent", "-A", "ahostsv4", "wiki.example.com.").startswith(ADDRESS)


def test_private_names_are_withheld_from_public_resolvers(host, server):
    with Upstream(found, PUBLIC, 53) as public, Upstream(found, COMPANY, 53):
        for upstreams, rcode in ((PUBLIC, "NXDOMAIN"), (f"{PUBLIC},{COMPANY}", "NOERROR")):
            s = server(options={"forward.upstreams": upstreams})
            assert s.dns.rcode("dc1.corp.local") == s.dns.rcode("1.0.9.10.in-addr.arpa", "PTR") == rcode
            assert s.query_records("www.example.com") == [ADDRESS]
        assert set(public.names()) == {"www.example.com."}


DELEGATIONS = f"""$TTL 60
glue NS ns.glue
ns.glue A {COMPANY}
sibling NS ns.glue
static NS bind
bind A {COMPANY}
registered NS dns
external NS missing.example.com.
external NS ns.example.com.
six NS six.example.com.
nested NS other.glue
partly NS ns.dead
partly NS ns.example.com.
dead NS ns.dead
ns.dead A 10.77.0.99
self NS ns.self
ns.self A 127.0.0.1
cycle NS ns.elcyc
elcyc NS ns.cycle
alias CNAME www.glue
"""
CHILD = f"""www A 192.0.2.1
other A {COMPANY}
up CNAME dns.service.local.
out CNAME ns.example.com.
deep NS ns.deep
ns.deep A 10.77.0.54
"""


@pytest.mark.parametrize("options", ["", "options use-vc\n"], ids=["udp", "tcp"])
def test_delegations_are_followed_for_stub_clients(host, server, tmp_path, options):
    children = ("glue", "sibling", "static", "registered", "external", "six", "nested", "partly")
    start_bind(host, tmp_path, {"example.com": "six AAAA fd77::53\nin CNAME www.glue.service.local.\n",
                                **{f"{child}.service.local": CHILD for child in children}})
    s = server(dns="127.0.0.1:53", files={"zone": DELEGATIONS},
               options={"dns.zone_file": "{directory}/zone", "forward.upstreams": COMPANY})
    s.call("REGISTER", "dns", COMPANY, 53)
    (tmp_path / "resolv.conf").write_text(f"nameserver 127.0.0.1\nsearch service.local\noptions ndots:3\n{options}")
    expected = {**{name: "192.0.2.1" for name in ("alias", "in.example.com.", *(f"www.{c}" for c in children))},
                "up.glue": COMPANY, "out.glue": COMPANY, "www.deep.glue": ADDRESS}
    with Upstream(found, "10.77.0.54", 53):
        assert {name: host.output("getent", "-A", "ahostsv4", name).split(" ")[0] for name in expected} == expected
    assert s.dns.rcode("missing.glue.service.local") == "NXDOMAIN"
    assert s.query_records("static.service.local", "NS") == ["ns.static.service.local."]
    for child in ("dead", "self", "cycle"):
        assert s.dns.rcode(f"www.{child}.service.local", tcp=bool(options)) == "SERVFAIL"
    referral = s.query("www.glue.service.local", flags=0)
    assert not referral.answer and str(referral.authority[0][0]) == "ns.glue.service.local."


def test_more_delegated_servers_than_upstream_slots(host, server):
    zone = "$TTL 60\n" + "".join(f"z{i} NS ns.z{i}\nns.z{i} A 10.77.0.{i}\n" for i in range(100, 140))
    s = server(files={"zone": zone},
               options={"dns.zone_file": "{directory}/zone", "forward.upstreams": COMPANY, "server.workers": 1})
    for i in range(100, 140):
        with Upstream(found, f"10.77.0.{i}", 53):
            assert s.query_records(f"www.z{i}.service.local") == [ADDRESS]


def scripted(responses):
    """Returns the behaviour of a server that has three sections of records for each first label."""
    def handler(query):
        response = failed("NOERROR")(query)
        for section, lines in zip(response.sections[1:], responses[query.question[0].name[0].decode()]):
            for name, rdtype, data in (line.replace("@", "lab.service.local.").split() for line in lines):
                section.append(dns.rrset.from_text(name, 60, "IN", rdtype, data))
        return response
    return handler


@pytest.fixture
def lab(host, server):
    return server(files={"zone": "$TTL 60\nlab NS a\nlab NS b\na A 10.77.0.61\nb A 10.77.0.62\n"},
                  options={"dns.zone_file": "{directory}/zone", "forward.upstreams": COMPANY, "server.workers": 1})


@pytest.mark.parametrize("tcp", [False, True], ids=["udp", "tcp"])
@pytest.mark.invariant
def test_delegated_server_is_trusted_only_for_its_zone(lab, tcp):
    forged = ["bank.example. A 192.0.2.66", "web.service.local. A 192.0.2.66", "local. DNAME forged."]
    parent = scripted({"www": ([*forged, "www.@ A 192.0.2.1"], ["example. NS forged."], forged),
                       "short": ([*forged, "short.@ CNAME www.@"], [], []),
                       "up": ([], ["sub.@ NS ns.sub.@"], ["ns.sub.@ A 10.77.0.63"])})
    child = scripted({"up": (["up.sub.@ CNAME www.@", "www.@ A 192.0.2.66"], [], [])})
    with Upstream(parent, "10.77.0.61", 53), Upstream(child, "10.77.0.63", 53):
        for name in ("www", "short", "up.sub") * 2:  # The second pass uses the cache.
            response = lab.query(f"{name}.lab.service.local", tcp=tcp, use_edns=0)
            assert str(response.resolve_chaining().answer[0]) == "192.0.2.1"
            assert not re.search(r"forged|\.66", str(response)) and response.edns == 0 and "tc" not in flags(response)


@pytest.mark.parametrize("query", [{"use_edns": 0}, {"use_edns": -1, "tcp": True}], ids=["udp", "tcp"])
def test_upstream_cannot_add_records_for_local_names(lab, query):
    glue = "ns.example. A 192.0.2.1"
    upstream = scripted({"a": (["a.example. NS web.service.local."], [], [glue, "WEB.service.local. A 192.0.2.66"]),
                         "b": (["b.example. NS ns.example."], [], [glue])})
    with Upstream(upstream, COMPANY, 53):
        for _ in range(2):  # The second pass uses the cache.
            response = lab.query("a.example", "NS", **query)
            assert response.answer and response.edns == query["use_edns"]
            assert [rrset.name.to_text() for rrset in response.additional] == ["ns.example."]
            assert lab.query("b.example", "NS", **query).additional


def test_referral_is_not_counted_as_nodata(lab):
    assert lab.query("www.lab.service.local", flags=0).authority
    assert not lab.query("a.service.local", "TXT").answer
    assert {"noerror:1", "nodata:1"} <= set(lab.redis_cli("INFO", "dns").split())


def test_lame_server_is_skipped(lab):
    lame = scripted({"root": ([], [". NS a.example."], []), "same": ([], ["@ NS ns.@"], ["ns.@ A 10.77.0.61"])})
    with Upstream(lame, "10.77.0.61", 53):
        assert lab.dns.rcode("root.x.lab.service.local") == "SERVFAIL"
        with Upstream(found, "10.77.0.62", 53):
            assert lab.query_records("root.lab.service.local", tcp=True) == \
                lab.query_records("same.lab.service.local") == [ADDRESS]
