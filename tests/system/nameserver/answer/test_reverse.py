"""Reverse lookups of hosts and of other addresses, with dig -x and the C library."""

import json
import sys
import urllib.parse
import urllib.request

import dns.rcode
import dns.reversename
import pytest

import hosts
from http_client import register
from upstream import ONCE, Upstream, failed
from waiting import TIMEOUT_S

PRINTS_NAME = "import socket, sys; print(socket.getnameinfo((sys.argv[1], 80), socket.NI_NAMEREQD)[0])"


def ptr(address):
    return str(dns.reversename.from_address(address)).rstrip(".")


def test_only_hosts_have_reverse_names(server):
    s = server()
    s.register_host("app1", "10.0.0.5")
    s.register_host("app2", "2001:db8::5")
    s.call("REGISTER", "web", "10.0.0.6,2001:db8::6", 80)
    assert s.dns.dig("-x", "10.0.0.5", "+short").split() == ["app1.node.service.local."]
    assert s.dns.dig("-x", "2001:db8::5", "+short", "+tcp").split() == ["app2.node.service.local."]
    assert s.dns.dig("-x", "10.0.0.6", "+short") == s.dns.dig("-x", "2001:db8::6", "+short") == ""


@pytest.mark.parametrize("has_agent", [False, True], ids=["no agent", "agent"])
def test_programs_that_register_their_reverse_name_stay_independent(server, has_agent):
    """Like Spring Cloud, each program registers the reverse name of its address, or else the address."""
    def start(service):
        names = s.query_records(ptr("10.0.0.5"), "PTR")
        address = names[0].rstrip(".") if names else "10.0.0.5"
        assert register(s, service, ID=service, Address=address) == 200

    with Upstream(failed("NXDOMAIN")) as u:
        s = server(options={"forward.upstreams": u.address})
        if has_agent:
            s.register_host("app1", "10.0.0.5")
        for service in "orders", "billing", "orders":  # The first program crashes, and starts again.
            start(service)
        assert s.query_records(s.name("orders")) == s.query_records(s.name("billing")) == ["10.0.0.5"]

        s.call("DEREGISTER", "orders", "orders")
        assert s.query_records(s.name("billing")) == ["10.0.0.5"]


def test_host_overrides_upstream_nxdomain(server):
    with Upstream(failed("NXDOMAIN")) as u:
        s = server(options={"forward.upstreams": u.address, **ONCE})
        assert s.dns.rcode(ptr("10.0.0.5"), "PTR") == s.dns.rcode(ptr("198.18.0.5"), "PTR") == "NXDOMAIN"
        assert len(u.queries) == 2
        for address in "10.0.0.5", "198.18.0.5":
            s.register_host("a", address)
            for tcp in False, True:
                assert s.query(ptr(address), "PTR", tcp=tcp).answer[0].to_text().endswith("PTR a.node.service.local.")
        assert s.query(ptr("10.0.0.5"), "PTR").rcode() == dns.rcode.NXDOMAIN


def test_http_query_matches_dig(server):
    s = server()
    s.register_host("a", "10.0.0.5")
    parameters = urllib.parse.urlencode({"name": ptr("10.0.0.5"), "type": "PTR"})
    with urllib.request.urlopen(f"http://{s.http}/v1/query?{parameters}", timeout=TIMEOUT_S) as reply:
        result = json.load(reply)
    line = s.dns.dig("-x", "10.0.0.5", "+noall", "+answer").split()
    assert line in [shown.split() for shown in result["text"].splitlines()]
    assert result["explanation"] == ["The name belongs to a host; it resolves regardless of health."]


def test_c_library_finds_the_name(server, tmp_path):
    if reason := hosts.skip_reason():
        pytest.skip(reason)
    mounts = []
    for name, text in {"resolv.conf": "nameserver 127.0.0.1\n", "nsswitch.conf": "hosts: files dns\n"}.items():
        (tmp_path / name).write_text(text)
        mounts.append(f"mount --bind {tmp_path}/{name} /etc/{name}")
    inside = ["unshare", "--mount", "--", "sh", "-c", " && ".join([*mounts, 'exec "$@"']), "sh"]
    host = hosts.Namespace()
    try:
        host.run("ip", "link", "set", "lo", "up")
        with host:
            s = server(dns="127.0.0.1:53")
            s.register_host("a", "10.0.0.5")
            s.register_host("b", "2001:db8::5")
        for address, name in ("10.0.0.5", "a.node.service.local"), ("2001:db8::5", "b.node.service.local"):
            assert host.run(*inside, "getent", "hosts", address).split() == [address, name]
            assert host.run(*inside, sys.executable, "-c", PRINTS_NAME, address).split() == [name]
    finally:
        host.close()
