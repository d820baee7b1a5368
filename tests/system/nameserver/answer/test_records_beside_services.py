"""Static records at registered names. An address, CNAME, NS or DNAME hides the name; any other record adds or replaces
only its own type."""

import json
import signal

import pytest
import redis

from dns_client import additional, records
from http_client import http_request
from waiting import wait_until

TXT = '"replicaSet=rs0"'
NAMES = ["db", "primary.db", "m1.db", "all.db", "peers.db", "all.primary.db"]
SRV_NAMES = ["_db._tcp", "_db._primary", "_mongodb._tcp.db"]
ZONE = "".join(f"{name} TXT {TXT}\n" for name in NAMES + SRV_NAMES)
NO_RECORDS = "; A reload refuses a blank file.\n"
SRV = "0 1 27017 m1.db.service.local."


def with_zone(text, **options):
    return {"files": {"zone": text}, "options": {"dns.zone_file": "{directory}/zone", **options}}


def register(s, address="10.0.0.1"):
    s.call("REGISTER", "db", address, 27017, "ID", "m1", "TTL", "1h", "TAG", "primary", "PORT", "mongodb", 27017)


def resolve(s, name, rdtype="A"):
    return s.query_records(s.name(name), rdtype)


def load(s, text):
    n_reloads = s.log().count("event=reloaded")
    s.write("zone", text)
    s.signal(signal.SIGHUP)
    s.wait_log("event=reloaded", n_reloads + 1)


def hidden_warnings(s):
    findings = json.loads(s.doctor("--json"))
    return [f["message"] for f in findings if f["state"] == "warning" and "hidden" in f["message"]]


def assert_served(s, txt):
    for name in NAMES:
        assert resolve(s, name) == ["10.0.0.1"], name
    for name in NAMES + SRV_NAMES:
        assert resolve(s, name, "SRV") == [SRV], name
        assert (resolve(s, name, "TXT") == [TXT]) == txt, name


@pytest.mark.parametrize("on_empty", ["nodata", "nxdomain"])
def test_service_comes_and_goes_beside_txt_records(server, on_empty):
    s = server(**with_zone(ZONE, **{"dns.on_empty": on_empty}), config="[service db]\n")
    register(s)
    assert_served(s, txt=True)
    assert hidden_warnings(s) == []
    s.call("DRAIN", "db", "m1")
    assert resolve(s, "db") == resolve(s, "_db._tcp", "SRV") == []
    s.call("DEREGISTER", "db", "m1")
    for name in NAMES + SRV_NAMES:
        assert resolve(s, name, "TXT") == [TXT]
        assert resolve(s, name) == [] and s.dns.rcode(s.name(name)) == "NOERROR", name
        assert records(s.query(s.name(name), "ANY"), "HINFO")


def test_reloads_add_and_remove_the_records(server):
    s = server(**with_zone(""))
    register(s)
    for text in ZONE, NO_RECORDS, "db A 192.0.2.1\n" + ZONE, ZONE:
        load(s, text)
        if "192.0.2.1" in text:
            assert resolve(s, "db") == ["192.0.2.1"] and resolve(s, "db", "TXT") == [TXT]
        else:
            assert_served(s, txt=text != NO_RECORDS)


def test_each_node_serves_the_instances_with_its_own_zone_file(cluster):
    c = cluster(nodes=0)
    for i, text in enumerate((ZONE, "", "db MX 10 db\n")):
        c.add(f"n{i}", **with_zone(text + f"n{i}.node TXT host\n"))
    register(c[0])
    c.wait_answer("db", ["10.0.0.1"])
    for node in c:
        assert_served(node, txt=node is c[0])
        wait_until(lambda n=node: resolve(n, f"{n.node}.node"))
        assert resolve(node, f"{node.node}.node", "TXT") == ['"host"']


def test_records_replace_only_their_own_type(server):
    s = server(**with_zone('db SRV 0 0 1 primary.db\ndb MX 10 db\ndb NAPTR 1 1 "s" "x" "" db\nwww CNAME db\n'
                           "* TXT wild\nns TXT server\nvirtual.db TXT virtual\n"),
               config="[service db]\nvirtual = 198.18.0.20:27017\n")
    register(s)
    for name in "db", "www":
        assert resolve(s, name) == ["10.0.0.1"] and resolve(s, name, "TXT") == []
        assert resolve(s, name, "SRV") == ["0 0 1 primary.db.service.local."]
        assert len(resolve(s, name, "NAPTR")) == 1
    assert additional(s.query(s.name("db"), "MX")) == {"db.service.local.": ["10.0.0.1"]}
    assert resolve(s, "_db._tcp", "SRV") == [SRV]
    assert resolve(s, "other", "TXT") == ['"wild"']
    assert resolve(s, "virtual.db") == ["198.18.0.20"] and resolve(s, "virtual.db", "TXT") == ['"virtual"']
    assert resolve(s, "ns") and resolve(s, "ns", "TXT") == ['"server"']
    assert "replaces the SRV records" in " ".join(s.cli("explain", "db").stdout.split())
    s.call("REGISTER", "alias", "db.service.local", 27017)
    wait_until(lambda: resolve(s, "alias") == ["10.0.0.1"])
    s.call("DRAIN", "db", "m1")
    assert additional(s.query(s.name("db"), "MX")) == {}


def test_record_applies_only_to_its_own_domain(server):
    s = server(files={"zone": ZONE}, options={"dns.domain": "service.local, other.test",
                                              "dns.zone_file": ",{directory}/zone"})
    register(s)
    assert_served(s, txt=False)
    assert s.query_records("db.other.test") == ["10.0.0.1"] and s.query_records("db.other.test", "TXT") == [TXT]


@pytest.mark.parametrize("record", ["A 192.0.2.1", "AAAA 2001:db8::99", "CNAME ns", "NS ns.test.", "DNAME test."])
def test_hiding_record_hides_both_families_and_doctor_warns(server, record):
    s = server(**with_zone(""))
    register(s, "10.0.0.1,2001:db8::1")
    load(s, f"db {record}\n")
    for rdtype, address in ("A", "10.0.0.1"), ("AAAA", "2001:db8::1"), ("SRV", SRV):
        assert address not in records(s.query(s.name("db"), rdtype, flags=0), rdtype)
    [warning] = hidden_warnings(s)
    assert "service db" in warning and "remove" in warning
    with pytest.raises(redis.ResponseError, match="conflicts with a static name"):
        s.call("REGISTER", "db", "10.0.0.2", 27017)
    load(s, NO_RECORDS)
    assert hidden_warnings(s) == [] and resolve(s, "db") == ["10.0.0.1"]


@pytest.mark.invariant
def test_record_does_not_open_a_service_to_other_tokens(server, tmp_path):
    tokens = tmp_path / "tokens"
    tokens.write_text("root admin-secret admin\n")
    tokens.chmod(0o600)
    s = server(**with_zone(ZONE + "mail MX 10 mx.test.\n", **{"access.tokens": tokens, "access.anonymous": "read=web"}))
    s.call("AUTH", "admin-secret")
    register(s)
    for name in NAMES:
        assert "10.0.0.1" not in http_request(s, "GET", f"/v1/query?name={s.name(name)}")[2]
        assert "10.0.0.1" not in s.cli("explain", s.name(name), check=False).stdout
    assert "mx.test" in http_request(s, "GET", "/v1/query?name=mail.service.local&type=MX")[2]
