"""Reverse lookups of registered and unregistered addresses, with dig -x and the C library."""

import json
import sys
import urllib.parse
import urllib.request

import dns.rcode
import dns.reversename
import pytest

import hosts
from upstream import ONCE, Upstream, failed
from waiting import TIMEOUT_S

PRINTS_NAME = "import socket, sys; print(socket.getnameinfo((sys.argv[1], 80), socket.NI_NAMEREQD)[0])"


def ptr(address):
    return str(dns.reversename.from_address(address)).rstrip(".")


def test_dig_x(server):
    s = server()
    s.call("REGISTER", "web", "10.0.0.5,2001:db8::5", 80, "ID", "a")
    s.call("REGISTER", "user_db", "10.0.0.5", 5432, "ID", "b", "CHECK", "ttl 1h")
    assert s.dns.dig("-x", "10.0.0.5", "+short").split() == ["a.web.service.local.", "b.user-db.service.local."]
    assert s.dns.dig("-x", "2001:db8::5", "+short", "+tcp").split() == ["a.web.service.local."]
    s.call("DEREGISTER", "web", "a")
    assert s.dns.dig("-x", "10.0.0.5", "+short").split() == ["b.user-db.service.local."]


def test_registration_overrides_upstream_nxdomain(server):
    with Upstream(failed("NXDOMAIN")) as u:
        s = server(options={"forward.upstreams": u.address, **ONCE})
        assert s.dns.rcode(ptr("10.0.0.5"), "PTR") == s.dns.rcode(ptr("198.18.0.5"), "PTR") == "NXDOMAIN"
        assert len(u.queries) == 2
        for address in "10.0.0.5", "198.18.0.5":
            s.call("REGISTER", "web", address, 80, "ID", "a")
            for tcp in False, True:
                assert s.query(ptr(address), "PTR", tcp=tcp).answer[0].to_text().endswith("PTR a.web.service.local.")
        assert s.query(ptr("10.0.0.5"), "PTR").rcode() == dns.rcode.NXDOMAIN


def test_http_query_matches_dig(server):
    s = server()
    s.call("REGISTER", "web", "10.0.0.5", 80, "ID", "a")
    parameters = urllib.parse.urlencode({"name": ptr("10.0.0.5"), "type": "PTR"})
    with urllib.request.urlopen(f"http://{s.http}/v1/query?{parameters}", timeout=TIMEOUT_S) as reply:
        result = json.load(reply)
    line = s.dns.dig("-x", "10.0.0.5", "+noall", "+answer").split()
    assert line in [shown.split() for shown in result["text"].splitlines()]
    assert result["explanation"] == ["The instance a of web is registered at this address."]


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
            s.call("REGISTER", "web", "10.0.0.5,2001:db8::5", 80, "ID", "a")
        for address in "10.0.0.5", "2001:db8::5":
            assert host.run(*inside, "getent", "hosts", address).split() == [address, "a.web.service.local"]
            assert host.run(*inside, sys.executable, "-c", PRINTS_NAME, address).split() == ["a.web.service.local"]
    finally:
        host.close()
