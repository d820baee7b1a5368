"""The forwarding cache: TTLs, negative caching and serve-stale."""

import struct
import time

import dns.edns
import dns.message
import dns.rcode
import dns.rrset
import pytest

from dns_client import extended_error
from upstream import ADDRESS, ONCE, Upstream, drop, found
from waiting import sometimes, wait_until

NAME = "www.example.org"


def ttl(answer):
    return answer.answer[0].ttl


def test_repeated_queries_are_served_from_the_cache(server):
    with Upstream() as u:
        s = server(options={"forward.upstreams": u.address, **ONCE})
        begin = time.monotonic()
        for _ in range(100):
            assert s.query_records(NAME) == [ADDRESS]
        assert s.query_records("WWW.Example.ORG") == [ADDRESS] and s.query_records(NAME, tcp=True) == [ADDRESS]
        assert u.names() == [f"{NAME}."]
        wait_until(lambda: ttl(s.query(NAME)) < 300, what="the cached TTL counts down")
        assert ttl(s.query(NAME)) >= 300 - (time.monotonic() - begin) - 1


def test_nxdomain_is_cached(server):
    def nxdomain(query):
        answer = dns.message.make_response(query)
        answer.set_rcode(dns.rcode.NXDOMAIN)
        answer.authority.append(dns.rrset.from_text("example.org.", 300, "IN", "SOA", "ns. mail. 1 2 3 4 60"))
        return answer

    with Upstream(nxdomain) as u:
        s = server(options={"forward.upstreams": u.address, **ONCE})
        assert s.query(NAME).authority[0].ttl == 60  # the SOA's MINIMUM
        for _ in range(10):
            answer = s.query(NAME)
            assert answer.rcode() == dns.rcode.NXDOMAIN and 50 <= answer.authority[0].ttl <= 60
        assert len(u.queries) == 1


def test_without_a_cache(server):
    with Upstream() as u:
        s = server(options={"forward.upstreams": u.address, "forward.cache": 0, **ONCE})
        for _ in range(10):
            assert s.query_records(NAME) == [ADDRESS]
        assert len(u.queries) == 10


def test_stale_response_is_served_on_upstream_timeout(server):
    with Upstream(lambda query: found(query, ttl=1)) as u:
        s = server(options={"forward.upstreams": u.address, "forward.serve_stale": "1h"})
        assert s.query_records(NAME, use_edns=0) == [ADDRESS]
        u.handler = drop
        answer = wait_until(lambda: (lambda a: a if extended_error(a) else None)(s.query(NAME, use_edns=0)),
                            what="a stale response is served")
        assert extended_error(answer)[0] == 3 and ttl(answer) == 30 and answer.answer

        def is_prompt():
            """the next stale response is immediate"""
            begin = time.monotonic()
            assert extended_error(s.query(NAME, use_edns=0))[0] == 3
            return time.monotonic() - begin < 1

        sometimes(is_prompt)
        assert s.dns.rcode("other.example.org") == "SERVFAIL"


@pytest.mark.invariant
def test_forged_responses_are_not_cached(server):
    def flood(query):
        if query.transport == "tcp":
            return found(query)
        forged = found(query, "198.51.100.66").to_wire()
        return [struct.pack("!H", (query.id + 1 + i) % 65536) + forged[2:] for i in range(20000)]

    with Upstream(flood) as u:
        s = server(options={"forward.upstreams": u.address, "forward.timeout": "20s"})
        for i in range(2):
            assert s.query_records(f"n{i}.example") == [ADDRESS] and s.query_records(f"n{i}.example") == [ADDRESS]
