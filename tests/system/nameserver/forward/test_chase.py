"""Responses that combine local data with that of upstreams and other clusters."""

import collections

import dns.edns
import dns.flags
import dns.message
import dns.query
import dns.rcode
import dns.rdatatype
import dns.rrset
import pytest

from dns_client import flags, records
from upstream import ADDRESS, Upstream, drop, failed, found
from waiting import TIMEOUT_S, wait_until

ZONE = """$TTL 60
db CNAME db.example.com.
*.apps CNAME db.example.com.
old DNAME example.com.
gone CNAME gone.example.com.
loop CNAME loop.example.com.
back CNAME app.example.com.
far CNAME api.dc2
"""
SIGNATURE = "RRSIG {} 13 3 300 20400101000000 20200101000000 1 example.com. AAAA"
OUTSIDE = {
    "db": ["A 192.0.2.1", "MX 5 mail.example.com."],
    "app": ["CNAME Web.service.local."],
    "signed": ["CNAME web.service.local.", SIGNATURE.format("CNAME")],
    "one": ["CNAME a.web.service.local."],
    "zigzag": ["CNAME db.service.local."],
    "loop": ["CNAME loop.service.local."],
    "remote": ["CNAME api.dc2.service.local."],
    "spare": ["CNAME api.service.local."],
    "new": ["CNAME new.service.local."],
    "pool": ["CNAME pool.service.local."],
    "many": ["CNAME many.service.local."],
    "near": ["CNAME near.service.local."],
    "big": [f"A 192.0.2.{i}" for i in range(29)],  # Fits in 512 bytes only without a chain.
    "four": [*(f"A 192.0.2.{i}" for i in range(4)), *(f"AAAA 2001:db8::{i}" for i in range(4)), SIGNATURE.format("A")],
}
REVERSE = "1.0.9.10.in-addr.arpa"
both_transports = pytest.mark.parametrize("tcp", [False, True], ids=["udp", "tcp"])


def rrset(name, text):
    return dns.rrset.from_text(name, 300, "IN", *text.split(" ", 1))


def resolver(query):
    """Acts as a validating resolver that knows OUTSIDE, and an outdated address for the target of "new"."""
    question = query.question[0]
    label = question.name[0].decode().lower()
    response = dns.message.make_response(query, recursion_available=True)
    response.flags |= dns.flags.AD
    known = [rrset(question.name, text) for text in OUTSIDE.get(label, [])]
    response.answer = [r for r in known if (r.covers or r.rdtype) in (question.rdtype, dns.rdatatype.CNAME)]
    if label == "new":
        response.answer.append(rrset("new.service.local.", "A 192.0.2.66"))
    elif not records(response, question.rdtype):
        response.set_rcode(dns.rcode.NXDOMAIN if response.answer or not known else dns.rcode.NOERROR)
        response.authority.append(rrset(".", "SOA a. b. 1 1 1 1 300"))
    return response


def start(make, upstream, **options):
    s = make(files={"zone": ZONE}, options={
        "dns.zone_file": "{directory}/zone", "forward.upstreams": upstream, "forward.timeout": "20s",
        "server.workers": 1, **options})
    s.call("REGISTER", "web", "10.9.0.1", 80, "ID", "a")
    s.register_host("a", "10.9.0.1")
    return s


@pytest.fixture(scope="module")
def daemon(module_server):
    other = start(module_server, "no")
    other.call("REGISTER", "api", "10.2.0.1", 80)
    with Upstream(resolver) as u:
        yield start(module_server, u.address, **{
            "forward dc2.service.local.upstreams": other.ready["dns"][0], "service api.failover": "dc2.service.local",
            "forward dc2.service.local.remote_domain": "service.local", "dns.failover": "dc2.service.local",
            "region eu.subnets": "127.1.0.0/16", "region us.subnets": "127.2.0.0/16",
            "dns.client_subnet_from": "127.0.0.1"})


@both_transports
@pytest.mark.parametrize("name, rdtype, n_cnames, expected", [
    ("DB.service.local", "A", 1, "192.0.2.1"),
    ("db.service.local", "MX", 1, "5 mail.example.com."),
    ("db.service.local", "AAAA", 1, "NOERROR"),
    ("gone.service.local", "A", 1, "NXDOMAIN"),
    ("x.y.apps.service.local", "A", 1, "192.0.2.1"),
    ("db.old.service.local", "A", 1, "192.0.2.1"),
    ("App.example.com", "A", 1, "10.9.0.1"),
    ("app.example.com", "AAAA", 1, "NOERROR"),
    ("one.example.com", "A", 1, "10.9.0.1"),
    ("back.service.local", "A", 2, "10.9.0.1"),
    ("zigzag.example.com", "A", 2, "192.0.2.1"),
    ("far.service.local", "A", 1, "10.2.0.1"),
    ("remote.example.com", "A", 1, "10.2.0.1"),
    ("spare.example.com", "A", 1, "10.2.0.1"),
    ("db.dc2.service.local", "A", 1, "192.0.2.1"),
])
def test_chain_is_completed(daemon, tcp, name, rdtype, n_cnames, expected):
    with_cookie = {"use_edns": 0, "options": [dns.edns.GenericOption(10, b"12345678" * 3)]}
    for edns in ({}, {}, with_cookie, with_cookie):  # Each second query finds the external part in the cache.
        response = daemon.query(name, rdtype, tcp=tcp, **edns)
        chain = response.resolve_chaining()
        assert (str(chain.answer[0]) if chain.answer else dns.rcode.to_text(response.rcode())) == expected
        assert len(chain.cnames) == n_cnames and str(response.question[0].name) == name + "."
        assert flags(response) == {"qr", "rd", "ra"} | ({"aa"} if name.endswith("local") else set())
        assert len(response.authority) == (chain.answer is None)
        assert [o.otype for o in response.options].count(10) == bool(edns)


@both_transports
def test_cname_loop_fails(daemon, tcp):
    assert daemon.dns.rcode("loop.service.local", tcp=tcp) == "SERVFAIL"
    assert daemon.dns.rcode("loop.example.com", tcp=tcp) == "SERVFAIL"


def test_local_records_never_come_from_the_cache(daemon):
    assert daemon.dns.rcode("new.example.com") == "NXDOMAIN"
    for address in ("10.0.0.1", "10.0.0.2"):
        daemon.call("REGISTER", "new", address, 80, "ID", "n")
        assert daemon.query_records("new.example.com") == [address]


def test_local_records_are_selected_for_the_client(daemon):
    for n, region in ((1, "eu"), (2, "us")):
        daemon.call("REGISTER", "near", f"10.0.{n}.1", 80, "REGION", region)
    for n in (1, 2):
        query = dns.message.make_query("near.example.com", "A")
        direct = dns.query.udp(query, daemon.dns.host, TIMEOUT_S, daemon.dns.port, source=f"127.{n}.0.1")
        relayed = daemon.query("near.example.com", use_edns=0, options=[dns.edns.ECSOption(f"127.{n}.0.0", 24)])
        assert records(direct, "A") == records(relayed, "A") == [f"10.0.{n}.1"]
        assert relayed.options[0].scopelen >= 16


def test_alias_shares_the_rotation_of_its_service(daemon):
    for address in ("127.0.0.2", "127.0.0.9", "127.0.3.1", "127.7.0.1"):
        daemon.call("REGISTER", "pool", address, 80)
    names = ["pool.example.com", "pool.example.com", "pool.service.local"] * 8
    answers = [tuple(daemon.query_records(name)) for name in names]
    assert len(set(answers)) == 4 and answers == answers[:4] * 6


def test_signatures_and_additional_addresses_are_kept(daemon):
    response = daemon.query("signed.example.com", "SRV", want_dnssec=True, flags=dns.flags.RD | dns.flags.CD)
    types = [dns.rdatatype.to_text(r.rdtype) for r in response.answer + response.additional]
    assert types == ["CNAME", "RRSIG", "SRV", "A"]
    assert flags(response) == {"qr", "rd", "ra", "cd"} and response.ednsflags == dns.flags.DO


def test_large_service_behind_an_external_alias_needs_no_tcp(daemon):
    for n in range(40):
        daemon.call("REGISTER", "many", f"10.8.0.{n + 1}", 80)
    response = daemon.query("many.example.com")
    assert "tc" not in flags(response) and len(records(response, "A")) >= 25
    assert len(daemon.query_records("many.example.com", tcp=True)) == 40


def test_chain_can_cause_truncation(daemon):
    assert "tc" not in flags(daemon.query("big.example.com"))
    assert "tc" in flags(daemon.query("big.old.service.local"))
    assert len(daemon.query_records("big.old.service.local", tcp=True)) == 29


@both_transports
@pytest.mark.parametrize("name", ["four.example.com", "four.old.service.local"])
def test_cached_addresses_rotate_evenly(daemon, name, tcp):
    first = collections.Counter()
    for rdtype in ("A", "AAAA") * 20:
        addresses = daemon.query_records(name, rdtype, tcp=tcp, want_dnssec=True)
        assert len(addresses) == 4
        first[addresses[0]] += 1
    assert list(first.values()) == [5] * 8


def test_every_second_cached_response_begins_with_each_address(daemon):
    first = collections.Counter([daemon.query_records("four.example.com", "A")[0] for _ in range(160)][::2])
    assert len(first) == 4 and min(first.values()) >= 10


@both_transports
def test_ancestor_of_a_domain_exists(server, tcp):
    with Upstream(resolver) as u:
        s = server(options={"dns.domain": "service.eu.internal,service.local", "forward.upstreams": u.address})
        for name in ("internal", "eu.internal", "local") * 2:
            response = s.query(name, "SOA", tcp=tcp)
            assert response.rcode() == dns.rcode.NOERROR and not response.answer and "ad" not in flags(response)
            assert name + "." in u.names()
        assert s.dns.rcode("us.internal", tcp=tcp) == s.dns.rcode("ernal", tcp=tcp) == "NXDOMAIN"


@pytest.mark.parametrize("allow, query_flags", [("local", 0), ("192.0.2.1", dns.flags.RD)])
def test_client_without_recursion_gets_local_data(server, allow, query_flags):
    with Upstream() as u:
        s = start(server, u.address, **{"forward.allow": allow})
        assert len(s.query("db.service.local", flags=query_flags).answer) == 1
        assert s.query_records(REVERSE, "PTR", flags=query_flags) == ["a.node.service.local."]
        assert not u.queries


def test_without_default_upstreams(server):
    s = start(server, "no", **{"forward corp.example.upstreams": "127.0.0.1:9"})
    assert s.dns.rcode("www.example.com") == "REFUSED"
    assert records(s.query("db.service.local"), "CNAME") == ["db.example.com."]
    assert s.query_records(REVERSE, "PTR") == ["a.node.service.local."]


def test_upstream_that_rejects_queries(server):
    with Upstream(lambda q: found(q) if q.edns < 0 else failed("FORMERR")(q)) as u:
        s = start(server, u.address)
        assert s.query_records("db.service.local", use_edns=0) == [ADDRESS]
        u.handler = failed("REFUSED")
        assert s.dns.rcode("gone.service.local") == "SERVFAIL"


@both_transports
def test_host_name_is_the_fallback_for_its_address(server, tcp):
    def knows_host(query):
        response = failed("NOERROR")(query)
        response.answer.append(rrset(query.question[0].name, "PTR host.example.com."))
        return response

    with Upstream() as u:
        s = start(server, u.address)
        for u.handler in (failed("NXDOMAIN"), failed("NOERROR"), failed("REFUSED")):
            assert s.query_records(REVERSE, "PTR", tcp=tcp) == ["a.node.service.local."]
        u.handler = knows_host
        wait_until(lambda: s.query_records(REVERSE, "PTR", tcp=tcp) == ["host.example.com."])
        u.handler = drop
        s.register_host("b", "10.9.0.2")
        assert s.query_records("2.0.9.10.in-addr.arpa", "PTR", tcp=tcp) == ["b.node.service.local."]


@pytest.mark.parametrize("query_flags", [0, dns.flags.RD], ids=["stub-zone", "forward-zone"])
def test_upstream_that_routes_the_reverse_zone_back(server, query_flags):
    def send_back(query):
        query.flags = query_flags
        return s.dns.exchange(query)

    with Upstream(send_back) as u:
        s = start(server, u.address, **{"forward.tries": 1})
        assert s.query_records(REVERSE, "PTR") == ["a.node.service.local."]
        assert s.dns.rcode("7.0.9.10.in-addr.arpa", "PTR") == "NXDOMAIN"
