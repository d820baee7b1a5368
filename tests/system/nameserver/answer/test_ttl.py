"""Record TTLs never exceed the remaining lease."""

import pytest

from waiting import sometimes, wait_until


def ttl_of(s, name, rdtype="A"):
    return s.query(name, rdtype).answer[0].ttl


def test_default_ttls_are_one_second(server):
    s = server()
    s.call("REGISTER", "web", "10.0.0.1", 80)
    assert ttl_of(s, "web.service.local") == ttl_of(s, "web.service.local", "SRV") == 1
    for name, rdtype in (("absent.service.local", "A"), ("web.service.local", "AAAA")):
        soa = s.query(name, rdtype).authority[0]
        assert soa.ttl == soa[0].minimum == 1


@pytest.mark.parametrize("ttl, wait_s", [(None, 5), (2, 5), (3, 5), (4, 6), (60, 62)])
def test_drain_time_covers_the_ttl_and_is_at_least_five_seconds(server, ttl, wait_s):
    s = server(options={"dns.ttl": ttl})
    s.call("REGISTER", "web", "10.0.0.1", 80, "ID", "a")
    assert s.call("DRAIN", "web", "a") == wait_s


def test_configured_ttl(server):
    s = server(config="[dns]\nttl = 7\n[service slow]\nttl = 60\n")
    s.call("REGISTER", "web", "10.0.0.1", 80, "TTL", "1h")
    s.call("REGISTER", "slow", "10.0.0.1", 80, "TTL", "1h")
    assert (ttl_of(s, "web.service.local"), ttl_of(s, "slow.service.local")) == (7, 60)


def test_lease_bounds_the_ttl(server):
    s = server(options={"dns.ttl": 60})
    s.call("REGISTER", "web", "10.0.0.1", 80, "ID", "a", "TTL", "50s")
    s.call("REGISTER", "web", "10.0.0.2", 80, "ID", "b", "TTL", "1h")
    assert 1 <= ttl_of(s, "web.service.local") <= 50
    assert 1 <= ttl_of(s, "a.web.service.local") <= 50
    assert ttl_of(s, "b.web.service.local") == 60
    s.call("DEREGISTER", "web", "a")
    assert ttl_of(s, "web.service.local") == 60


def test_ttl_counts_down_and_renewal_raises_it(server):
    s = server(options={"dns.ttl": 60})
    s.call("REGISTER", "web", "10.0.0.1", 80, "ID", "a", "TTL", "50s")

    def is_raised():
        """a renewal raises the TTL"""
        before = wait_until(lambda: (left := ttl_of(s, "web.service.local")) < 49 and left, what="the TTL counts down")
        s.call("RENEW", "web", "a")
        return ttl_of(s, "web.service.local") > before

    sometimes(is_raised)


def test_permanent_registration_has_the_full_ttl(server):
    s = server(options={"dns.ttl": 60})
    s.call("REGISTER", "web", "10.0.0.1", 80, "TTL", 0)
    assert ttl_of(s, "web.service.local") == 60


def test_negative_ttl_may_exceed_the_ttl(server):
    s = server(options={"dns.negative_ttl": 3})
    assert s.query("absent.service.local").authority[0].ttl == 3
