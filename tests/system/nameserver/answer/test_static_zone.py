"""Static zone data: record types, CNAME chains to services, and precedence over registrations."""

import pytest
import redis
from dns_client import flags, records

import rollcall_server

ZONE = """\
$TTL 60
@       SOA   ns1 admin 7 3600 600 86400 30
@       NS    ns1
@       MX    10 mail
@       TXT   "v=spf1 -all"
@       CAA   0 issue "ca.example.net"
ns1     A     192.0.2.53
        AAAA  2001:db8::53
mail    A     192.0.2.25
www     CNAME shop
deep1   CNAME deep2
deep2   CNAME deep3
deep3   CNAME www
outside CNAME www.example.com.
nowhere CNAME absent
ptr     PTR   host.example.com.
_sip._tcp SRV 5 10 5060 mail
a.b.c   A     192.0.2.1
"""


@pytest.fixture(scope="module")
def daemon(module_server):
    s = module_server(files={"zone": ZONE}, options={"server.workers": 1, "dns.zone_file": "{directory}/zone"})
    for i in (1, 2):
        s.call("REGISTER", "shop", f"10.0.0.{i}", 80, "TTL", "1h")
    return s


RECORDS = [
    ("", "NS", ["ns1.service.local."]),
    ("", "MX", ["10 mail.service.local."]),
    ("", "TXT", ['"v=spf1 -all"']),
    ("", "CAA", ['0 issue "ca.example.net"']),
    ("ns1.", "A", ["192.0.2.53"]),
    ("NS1.", "AAAA", ["2001:db8::53"]),
    ("ptr.", "PTR", ["host.example.com."]),
    ("_sip._tcp.", "SRV", ["5 10 5060 mail.service.local."]),
    ("a.b.c.", "A", ["192.0.2.1"]),
    ("www.", "CNAME", ["shop.service.local."]),
]


@pytest.mark.parametrize("name,rdtype,expected", RECORDS)
def test_static_records(daemon, name, rdtype, expected):
    answer = daemon.query(f"{name}service.local", rdtype)
    assert records(answer, rdtype) == expected
    assert "aa" in flags(answer) and answer.answer[0].ttl == 60


def test_soa_is_that_of_the_file_except_for_the_serial(daemon):
    (soa,) = daemon.query("service.local", "SOA").answer
    assert soa.ttl == 60
    assert soa[0].replace(serial=7).to_text() == "ns1.service.local. admin.service.local. 7 3600 600 86400 30"


@pytest.mark.parametrize("name", ["c", "b.c"])
def test_empty_non_terminals_exist(daemon, name):
    assert daemon.dns.rcode(f"{name}.service.local") == "NOERROR"


@pytest.mark.parametrize("name,links", [("www", 1), ("deep1", 4)])
def test_cname_ends_at_a_balanced_service(daemon, name, links):
    seen = set()
    for _ in range(2):
        answer = daemon.query(f"{name}.service.local", "A")
        assert len(records(answer, "CNAME")) == links
        seen.add(records(answer, "A")[0])
    assert seen == {"10.0.0.1", "10.0.0.2"}


def test_cname_to_srv(daemon):
    assert len(records(daemon.query("www.service.local", "SRV"), "SRV")) == 2


def test_out_of_zone_cname_is_not_followed(daemon):
    answer = daemon.query("outside.service.local", "A")
    assert (answer.rcode(), records(answer, "CNAME"), records(answer, "A")) == (0, ["www.example.com."], [])


def test_dangling_cname_is_nxdomain_with_the_cname(daemon):
    answer = daemon.query("nowhere.service.local", "A")
    assert answer.rcode() == 3 and records(answer, "CNAME") == ["absent.service.local."]
    assert answer.authority[0].rdtype == 6


def test_case_folds_but_underscore_does_not(daemon):
    assert daemon.query_records("_SIP._TCP.service.local", "SRV")
    assert daemon.dns.rcode("-sip.-tcp.service.local", "SRV") == "NXDOMAIN"


def test_static_name_blocks_registration(daemon):
    with pytest.raises(redis.ResponseError, match="BADARG"):
        daemon.call("REGISTER", "mail", "10.0.0.1", 80)
    assert daemon.query_records("mail.service.local") == ["192.0.2.25"]


def test_zone_file_error_includes_the_line_number(server):
    with pytest.raises(rollcall_server.ServerError, match=r"zone:2"):
        server(files={"zone": "$TTL 60\nx A 192.0.2\n"}, options={"dns.zone_file": "{directory}/zone"})


def test_records_outside_the_zone_are_skipped(server):
    zone = "a A 192.0.2.1\nmail.example.com. A 192.0.2.2\n  TXT inherits\nb A 192.0.2.3\n"
    s = server(files={"zone": zone}, options={"dns.zone_file": "{directory}/zone"})
    [warning] = s.wait_log("zone_records_skipped")
    assert "records=2" in warning and "zone:2: 'mail.example.com.' is outside the zone" in warning
    assert s.query_records("a.service.local") + s.query_records("b.service.local") == ["192.0.2.1", "192.0.2.3"]
    assert s.dns.rcode("mail.example.com") == "REFUSED"


def test_cname_loop_across_two_files_ends(server):
    files = {"one": "a A 10.0.0.1\nround CNAME round.corp.example.\n", "two": "round CNAME round.service.local.\n"}
    s = server(files=files, options={"dns.domain": "service.local, corp.example",
                                     "dns.zone_file": "{directory}/one, {directory}/two"})
    assert s.query_records("round.service.local") == [] and s.query_records("a.service.local") == ["10.0.0.1"]
