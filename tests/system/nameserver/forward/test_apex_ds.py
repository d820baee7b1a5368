"""The DS records of a domain belong to its parent zone, so a recursive query for them goes upstream."""

import dns.flags
import dns.message
import dns.query
import dns.rcode
import dns.rdatatype
import dns.rrset
import pytest

from dns_client import split_address
from upstream import Upstream, drop, failed
from waiting import TIMEOUT_S

DOMAIN = "service.example.org"
DS = "12345 13 2 " + "ab" * 32


def record(name, kind, rdata):
    return dns.rrset.from_text(name + ".", 60, "IN", kind, rdata)


def signed(query):
    response = dns.message.make_response(query, recursion_available=True)
    response.flags |= dns.flags.AD
    response.answer.append(record(DOMAIN, "DS", DS))
    response.additional += [record(DOMAIN, "A", "203.0.113.66"), record(f"web.{DOMAIN}", "DS", DS)]
    return response


def unsigned(query, rcode=dns.rcode.NOERROR):
    response = dns.message.make_response(query, recursion_available=True)
    response.set_rcode(rcode)
    response.authority += [record("example.org", "SOA", ". . 1 1 1 1 60"), record(DOMAIN, "NSEC", "x.example.org. NS")]
    return response


def ask(s, name=DOMAIN, flags=dns.flags.RD, transport=dns.query.udp):
    host, port = split_address(s.ready["dns"][0])
    return transport(dns.message.make_query(name, "DS", want_dnssec=True, flags=flags), host, TIMEOUT_S, port)


def start(server, upstream, domain=DOMAIN, timeout="20s"):
    return server(domain=domain,
                  options={"dns.domain": domain, "forward.upstreams": upstream.address, "forward.timeout": timeout})


def is_local(response, domain=DOMAIN):
    owners = [(r.name.to_text(), dns.rdatatype.to_text(r.rdtype)) for r in response.answer + response.authority]
    return response.rcode() == dns.rcode.NOERROR and response.flags & dns.flags.AA and owners == [(domain + ".", "SOA")]


def test_only_the_records_of_the_parent_are_passed_on(server):
    with Upstream(signed) as upstream:
        s = start(server, upstream)
        for transport in dns.query.udp, dns.query.udp, dns.query.tcp:  # The second response is cached.
            response = ask(s, DOMAIN.upper(), transport=transport)
            assert response.answer == [record(DOMAIN, "DS", DS)] and not response.additional
            assert response.flags & dns.flags.AD


def test_proof_of_an_unsigned_delegation_is_passed_on(server):
    with Upstream(unsigned) as upstream:
        assert [dns.rdatatype.to_text(r.rdtype) for r in ask(start(server, upstream)).authority] == ["SOA", "NSEC"]


@pytest.mark.parametrize("handler", [drop, failed("SERVFAIL"), failed("REFUSED"), failed("NOERROR"),
                                     lambda query: unsigned(query, dns.rcode.NXDOMAIN)],
                         ids=["timeout", "servfail", "refused", "empty", "nxdomain"])
def test_failure_gives_the_local_response(server, handler):
    with Upstream(handler) as upstream:
        s = start(server, upstream, timeout="1s")
        assert is_local(ask(s)) and is_local(ask(s))


def test_upstream_that_sends_the_query_back_gets_the_local_response(server):
    with Upstream() as upstream:
        s = start(server, upstream, timeout="30s")
        host, port = split_address(s.ready["dns"][0])
        upstream.handler = lambda query: dns.query.udp(query, host, TIMEOUT_S, port)
        assert is_local(ask(s))
        upstream.handler = drop


@pytest.mark.parametrize("domain, name, flags", [
    (DOMAIN, DOMAIN, 0), (DOMAIN, f"ns.{DOMAIN}", dns.flags.RD),
    *((domain, domain, dns.flags.RD) for domain in ("service.local", "a.b.internal", "service.consul", "consul"))])
def test_other_queries_stay_here(server, domain, name, flags):
    with Upstream(signed) as upstream:
        assert is_local(ask(start(server, upstream, domain), name, flags), domain)
        assert name + "." not in upstream.names()
