"""What a server with default settings does against forged and careless responses: source ports, TTLs and local
names."""

import itertools
import os

import dns.flags
import dns.message
import dns.rcode
import dns.rrset
import pytest

from dns_client import records
from forwarding_host import UPSTREAM, host_with_upstream
from upstream import Upstream, drop
from waiting import wait_until

pytestmark = pytest.mark.extended

OURS, FORGED = "10.0.0.1", "198.51.100.66"
DAY, HOUR = 86400, 3600


@pytest.fixture
def host(tmp_path):
    with host_with_upstream(tmp_path) as lone:
        yield lone


@pytest.fixture
def upstream(host):
    with Upstream(host=UPSTREAM, port=53) as u:
        yield u


@pytest.fixture
def s(host, upstream, server):
    started = server(dev=False, config="", dns="127.0.0.1:53", through=host.wrapper)
    started.call("REGISTER", "web", OURS, 80)
    return started


def responding(answer=(), authority=(), additional=(), rcode="NOERROR"):
    """Returns a query handler. Each record is a line of a zone file, in which @ stands for the query name."""
    def handler(query):
        response = dns.message.make_response(query, recursion_available=True)
        response.want_dnssec(bool(query.ednsflags & dns.flags.DO))
        response.set_rcode(dns.rcode.from_text(rcode))
        for section, lines in zip(response.sections[1:], (answer, authority, additional)):
            for line in lines:
                name, ttl, rdtype, data = line.replace("@", str(query.question[0].name)).split(maxsplit=3)
                section.append(dns.rrset.from_text(name, int(ttl), "IN", rdtype, data))
        return response
    return handler


def test_source_ports_and_ids_vary(s, upstream):
    for i in range(500):
        s.query_records(f"n{i}.example")
    # Random draws repeat about 4 of the ports and 2 of the IDs.
    assert len({port for _, _, port in upstream.queries}) >= 475
    assert len({query.id for query, _, _ in upstream.queries}) >= 475


def test_unanswered_queries_do_not_exhaust_descriptors(s, upstream):
    upstream.handler = drop
    with s.dns.udp_socket() as client:  # One source port reaches one worker.
        before = len(os.listdir(f"/proc/{s.pid}/fd"))
        for i in range(600):
            client.send(dns.message.make_query(f"n{i}.example", "A").to_wire())
            if i % 50 == 49:
                wait_until(lambda: f"n{i}.example." in upstream.names())
        assert len(os.listdir(f"/proc/{s.pid}/fd")) - before <= 128 + 8
    assert len({port for _, _, port in upstream.queries}) > 100


@pytest.mark.parametrize("tcp", [False, True])
def test_ttls_are_capped(s, upstream, tcp):
    cases = [(responding([f"@ {2**31 - 1} A {OURS}"]), DAY),
             (responding([f"@ {2**31} A {OURS}"]), 0),
             (responding([f"@ 300 A {OURS}"]), 300),
             (responding([f"@ 0 A {OURS}"], additional=[f"other. {30 * DAY} A {OURS}"]), DAY),  # It is not cached.
             (responding(authority=[f". {7 * DAY} SOA ns. mail. 1 2 3 4 {7 * DAY}"], rcode="NXDOMAIN"), HOUR),
             (responding(authority=[f". {7 * DAY} SOA ns. mail. 1 2 3 4 900"]), 900)]
    for i, (upstream.handler, expected) in enumerate(cases):
        responses = [s.query(f"n{i}.example", tcp=tcp, want_dnssec=True) for _ in range(8)]
        ttls = [max(rrset.ttl for section in r.sections[1:] for rrset in section) for r in responses]
        assert ttls[0] == max(ttls) == expected
        assert all(r.ednsflags == dns.flags.DO for r in responses)


def assert_not_forged(response):
    text = response.to_text()
    assert FORGED not in text and "forged" not in text, text


@pytest.mark.invariant
@pytest.mark.parametrize("tcp", [False, True])
def test_alias_gets_the_local_address_in_any_order(s, upstream, tcp):
    lines = ["@ 300 CNAME step.example.", "step.example. 300 CNAME web.service.local.",
             f"WEB.Service.local. 300 A {FORGED}"]
    for i, order in enumerate(itertools.permutations(lines)):
        upstream.handler = responding(order)
        for _ in range(4):  # Later responses come from the cache.
            assert records(s.query(f"n{i}.example", tcp=tcp), "A") == [OURS]
            assert_not_forged(s.query(f"n{i}.example", tcp=tcp, flags=0))


@pytest.mark.invariant
@pytest.mark.parametrize("tcp", [False, True])
def test_records_for_local_names_are_removed_from_every_section(s, upstream, tcp):
    real = "@ 300 A 203.0.113.1"
    forged = [f"web.service.local. 300 A {FORGED}", "Service.Local. 300 NS forged.",
              "service.local. 300 SOA forged. mail. 1 2 3 4 5", "x.service.local. 300 CNAME forged.",
              "service.local. 300 DNAME forged.", "local. 300 DNAME forged."]
    handlers = [handler for line in forged for handler in (
        responding([line, real]), responding([real, line]), responding([real], [line]), responding([real], [], [line]))]
    for i, upstream.handler in enumerate(handlers):
        for flags in (dns.flags.RD, 0) * 3:
            response = s.query(f"n{i}.example", tcp=tcp, flags=flags, use_edns=0)
            assert_not_forged(response)
            assert records(response, "A") == ["203.0.113.1"] and response.edns == 0


def test_dname_into_the_local_domain_gets_the_local_address(s, upstream):
    upstream.handler = responding([f"web.service.local. 300 A {FORGED}", "old.example. 300 DNAME service.local.",
                                   "@ 300 CNAME web.service.local."])
    assert records(s.query("web.old.example"), "A") == [OURS]
