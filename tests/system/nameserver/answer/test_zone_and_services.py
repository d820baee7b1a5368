"""Wildcards, delegations, DNAME and additional records where they meet registered names or size limits.
test_zone_peers.py covers purely static zones. Queries have RD=0, so that the server forwards nothing."""

import dns.message
import dns.rcode
import http_client
import pytest
from dns_client import additional, flags, records
from waiting import wait_until

ZONE = """\
$TTL 60
*         A     192.0.2.1
*._tcp    SRV   0 0 1 other
*.down    A     192.0.2.2
*.apps    CNAME ingress
*.broken  CNAME down
old       DNAME service.local.
grow      DNAME a.grow
mail      MX    10 smtp
          MX    20 down
          MX    30 smtp
_sip._udp SRV   0 0 5060 a.pbx
front     MX    10 ingress
sub       NS    bind
_udp.pbx  NS    ns.example.
c16       A     192.0.2.16
"""
ZONE += "".join(f"c{i} CNAME c{i + 1}\n" for i in range(16))
ZONE += "".join(f"many MX {i} mx{i}.Mail-Provider.example.\n" for i in range(20))
ZONE += "".join(f"big NS n{i}.big\nsibling NS n{i}.big\nn{i}.big AAAA 2001:db8::{i}\n" for i in range(13))
REVERSE = "$TTL 60\n* PTR unknown.example.\n9 NS ns.example.\n"
INSTANCES = [("ingress", "a", "10.0.0.1"), ("ingress", "b", "10.0.0.2"), ("ingress", "drained", "10.0.0.3"),
             ("down", "drained", "10.0.1.1"), ("smtp", "a", "10.0.2.1,2001:db8::25"), ("smtp", "drained", "10.0.2.2"),
             ("pbx", "a", "10.0.3.1"), ("bind", "a", "10.9.0.1")]
HEALTHY = {"10.0.0.1", "10.0.0.2"}


@pytest.fixture(scope="module", params=["nodata", "nxdomain"])
def daemon(module_server, request):
    s = module_server(files={"zone": ZONE, "reverse": REVERSE}, config="[service declared]\nttl = 5\n",
                      options={"server.workers": 1, "dns.domain": "service.local, 10.in-addr.arpa",
                               "dns.zone_file": "{directory}/zone, {directory}/reverse", "dns.on_empty": request.param})
    for service, name, address in INSTANCES:
        s.call("REGISTER", service, address, 80, "ID", name, "TTL", "1h", "TAG", "blue", "PORT", "sip", "5060/udp")
        if name == "drained":
            s.call("DRAIN", service, name)
    return s


def query(s, name, rdtype="A", **kw):
    return s.query(name if name.endswith("arpa") else s.name(name), rdtype, flags=0, **kw)


def resolve(s, name, rdtype="A"):
    return records(query(s, name, rdtype), rdtype)


def is_referral(response):
    return "aa" not in flags(response) and not response.answer and response.authority[0].rdtype == 2


@pytest.mark.parametrize("name", ["shop.apps", "a.b.apps", "ingress.old", "blue.ingress.old", "shop.apps.old.old"])
def test_aliases_give_the_healthy_instances_in_rotation(daemon, name):
    first, second = resolve(daemon, name), resolve(daemon, name)
    assert {first[0], second[0]} == set(first + second) == HEALTHY


@pytest.mark.parametrize("name", ["down", "blue.down", "_down._tcp", "_down._blue", "_sip._udp.down", "x.broken",
                                  "all.down", "down.old", "declared", "_declared._tcp", "red.ingress", "_ingress._red"])
def test_wildcard_does_not_answer_for_a_known_service(daemon, name):
    assert resolve(daemon, name) == resolve(daemon, name, "SRV") == []


def test_wildcard_answers_only_while_the_service_is_unknown(daemon):
    assert resolve(daemon, "new") == ["192.0.2.1"]
    daemon.call("REGISTER", "new", "10.0.4.1", 80, "ID", "a", "TTL", "1h")
    assert resolve(daemon, "new") == ["10.0.4.1"]
    daemon.call("DEREGISTER", "new", "a")
    assert resolve(daemon, "new") == ["192.0.2.1"]


def test_wildcard_does_not_answer_after_the_last_lease_has_expired(daemon):
    daemon.call("REGISTER", "Has_Crashed", "10.0.4.2", 80, "ID", "a", "TTL", "1s", "TAG", "green")
    wait_until(lambda: resolve(daemon, "has-crashed") != ["10.0.4.2"])
    for name in ("has_crashed", "a.has-crashed", "_has-crashed._tcp", "_has_crashed._green", "has-crashed.old"):
        assert query(daemon, name).rcode() == dns.rcode.NXDOMAIN
    assert set(resolve(daemon, "has-crashed.apps")) == HEALTHY
    daemon.call("REGISTER", "has-crashed", "10.0.4.3", 80, "ID", "a", "TTL", "1h")
    assert resolve(daemon, "has-crashed") == ["10.0.4.3"]
    daemon.call("DEREGISTER", "has-crashed", "a")
    assert resolve(daemon, "has-crashed") == ["192.0.2.1"]


def test_instance_name_blocks_a_wildcard_whether_cached_or_not(daemon):
    for _ in range(2):
        assert query(daemon, "x.drained.down").rcode() == dns.rcode.NXDOMAIN
        assert resolve(daemon, "drained.down") == ["10.0.1.1"]
        assert resolve(daemon, "other.down") == ["192.0.2.2"]


def test_wildcard_skips_a_service_name_followed_by_a_search_domain(server):
    wildcard = "$TTL 60\n* A 192.0.2.1\n"
    corp = wildcard + "*.lab CNAME www\n*.service.local.real A 192.0.2.1\nfixed.service.local.few A 192.0.2.1\n"
    s = server(files={"corp": corp, "any": wildcard}, options={
        "dns.domain": "service.local, corp.example, service.local.test, service.consul, svc.example",
        "dns.zone_file": "{directory}/any, {directory}/corp, {directory}/any,,"})
    for name in ("WEB.Service.Local.corp.example", "blue.web.service.consul.corp.example",
                 "web.service.local.lab.corp.example", "web.service.local.other.corp.example",
                 "web.service.local.service.local", "web.service.local.service.local.test"):
        assert s.dns.rcode(name) == "NXDOMAIN", name
    for name in ("www", "a.b.c", "nas.local", "service.local", "a.myservice.local", "web.svc.example", "www.lab",
                 "web.service.local.real", "fixed.service.local.few"):
        assert s.query_records(f"{name}.corp.example") == ["192.0.2.1"], name
    assert s.query_records("www.service.local.test") == ["192.0.2.1"]


def test_reverse_wildcard_covers_the_neighbours_of_a_host(daemon):
    daemon.register_host("app1", "10.0.0.1")
    assert resolve(daemon, "1.0.0.10.in-addr.arpa", "PTR") == ["app1.node.service.local."]
    assert resolve(daemon, "77.0.0.10.in-addr.arpa", "PTR") == ["unknown.example."]


@pytest.mark.parametrize("name,rdtype", [("1.0.9.10.in-addr.arpa", "PTR"), ("_sip._udp.pbx", "SRV")])
def test_delegation_occludes_registered_names(daemon, name, rdtype):
    daemon.register_host("app9", "10.9.0.1")
    assert is_referral(query(daemon, name, rdtype))


@pytest.mark.parametrize("name,rdtype,target,v4,count", [("mail", "MX", "smtp", "10.0.2.1", 2),
                                                         ("_sip._udp", "SRV", "a.pbx", "10.0.3.1", 1),
                                                         ("x.sub", "A", "bind", "10.9.0.1", 1)])
def test_first_response_has_the_healthy_addresses_of_its_targets(daemon, name, rdtype, target, v4, count):
    packet = daemon.dns.send_udp(dns.message.make_query(daemon.name(name), rdtype, flags=0).to_wire())
    response = dns.message.from_wire(packet)
    assert additional(response) == {daemon.name(target) + ".": [v4]}
    assert packet[11] == count and response.additional[0].ttl == 1


def test_additional_addresses_vary_without_disturbing_the_rotation(daemon):
    pairs = [(query(daemon, "front", "MX").additional[0][0].address, resolve(daemon, "ingress")[0]) for _ in range(30)]
    extra, direct = zip(*pairs)
    assert set(extra) == HEALTHY
    assert sum(a == b for a, b in zip(direct, direct[1:])) <= 2  # Only the end of a round may repeat an address.


def test_only_missing_in_domain_glue_truncates(daemon):
    assert "tc" in flags(query(daemon, "x.big"))
    assert "tc" not in flags(query(daemon, "x.sibling"))
    assert len(query(daemon, "x.big", tcp=True).additional) == 13


def test_compression_avoids_truncation_and_keeps_the_case(daemon):
    assert resolve(daemon, "many", "MX") == [f"{i} mx{i}.Mail-Provider.example." for i in range(20)]
    assert daemon.query_records("FRONT.SERVICE.local", "MX") == ["10 ingress.service.local."]


@pytest.mark.parametrize("name,rdtype", [("_sip._udp", "SRV"), ("old", "DNAME")])
def test_newer_types_are_not_compressed(daemon, name, rdtype):
    packet = daemon.dns.send_udp(dns.message.make_query(daemon.name(name), rdtype).to_wire())
    assert packet.count(b"\7service\5local\0") == 2


def test_chains_end_after_16_links(daemon):
    assert resolve(daemon, "c0") == ["192.0.2.16"]
    assert len(records(query(daemon, "x.grow", tcp=True), "CNAME")) == 16


def test_http_query_explains_a_referral(daemon):
    assert "is delegated" in http_client.http_request(daemon, "GET", "/v1/query?name=x.sub.service.local")[2]
