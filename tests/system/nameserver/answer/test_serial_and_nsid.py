"""The SOA serial and the name server identifier."""

import signal

import dns.edns
import pytest
from dns.serial import Serial

NSID = {"use_edns": 0, "options": [dns.edns.GenericOption(dns.edns.NSID, b"")]}


def serial(s):
    value = s.query(s.domain, "SOA").answer[0][0].serial
    assert s.query(s.name("absent")).authority[0][0].serial == value
    return Serial(value)


def reload_zone(s, text):
    before = s.log().count("event=reloaded")
    s.write("zone", text)
    s.signal(signal.SIGHUP)
    s.wait_log("event=reloaded", before + 1)


@pytest.mark.parametrize("zone", ["", "@ 60 SOA ns admin 7 3600 600 86400 30\n"], ids=["synthesised", "from_file"])
def test_serial_grows_with_every_change(server, zone):
    s = server(files={"zone": zone}, options={"dns.zone_file": "{directory}/zone"})
    changes = [lambda: s.call("REGISTER", "web", "10.0.0.1", 80, "ID", "a", "TTL", "1h"),
               lambda: s.call("DRAIN", "web", "a"), lambda: s.call("DEREGISTER", "web", "a")] * 5
    for change in [*changes, lambda: reload_zone(s, zone + "new A 192.0.2.1\n"), s.restart]:
        before = serial(s)
        change()
        assert serial(s) > before


def test_serial_stays_without_a_change(server):
    s = server(files={"zone": "a A 192.0.2.1\n"}, options={"dns.zone_file": "{directory}/zone"})
    s.call("REGISTER", "web", "10.0.0.1", 80, "ID", "a", "TTL", "1h")
    before = serial(s)
    s.call("RENEW", "web", "a")
    s.query_records(s.name("web"))
    reload_zone(s, "a A 192.0.2.1 ; the same record\n")
    assert serial(s) == before


def nsid(response):
    return [option.to_wire() for option in response.options if option.otype == dns.edns.NSID]


@pytest.mark.parametrize("tcp", [False, True])
def test_nsid_is_the_server_id(server, tcp):
    s = server()
    s.call("REGISTER", "web", "10.0.0.1", 80)
    server_id = list(s.query("id.server", "TXT", rdclass="CH").answer[0][0].strings)
    for name in ("web", "web", "absent"):  # The first query builds the template.
        assert nsid(s.query(s.name(name), tcp=tcp, **NSID)) == server_id
    assert nsid(s.query(s.name("web"), use_edns=0)) == []


def test_forwarded_responses_have_the_nsid_too(server):
    upstream = server(options={"dns.domain": "example.org", "dns.chaos": "no"})
    s = server(files={"zone": "alias CNAME ns.example.org.\n"},
               options={"dns.zone_file": "{directory}/zone", "forward.upstreams": f"127.0.0.1:{upstream.dns.port}"})
    (server_id,) = nsid(s.query(s.domain, **NSID))
    for name in ("ns.example.org", "ns.example.org", s.name("alias")):
        response = s.query(name, **NSID)
        assert nsid(response) == [server_id] and response.answer[-1][0].address == "127.0.0.1"
        assert nsid(s.query(name, use_edns=0)) == []


@pytest.mark.parametrize("options", [{"dns.chaos": "no"}, {"dns.allow": "192.0.2.0/24"}])
def test_nsid_is_withheld_like_the_server_id(server, options):
    assert nsid(server(options=options).query("service.local", **NSID)) == []
