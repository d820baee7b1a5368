"""peers.NAME lists every registered instance, so that the members of a cluster can find each other before they are
healthy."""

import signal

import pytest

from dns_client import flags
from waiting import wait_until

D = "service.local"
UNCHECKED = ("CHECK", "ttl 1h")  # The instance is starting until it reports.


def resolve(s, name, rdtype="A", **kw):
    return sorted(s.query_records(f"{name}.{D}", rdtype, **kw))


def targets(s, name):
    return sorted(record.split()[3] for record in s.query_records(f"{name}.{D}", "SRV"))


@pytest.mark.parametrize("options", [{}, {"dns.answer": "one"}, {"dns.answer": "balanced"}, {"dns.on_empty": "all"},
                                     {"dns.on_empty": "nxdomain"}], ids=str)
def test_instances_are_listed_in_every_state(server, options):
    s = server(options=options)
    for n in range(1, 6):
        s.call("REGISTER", "db", f"10.0.0.{n},fd00::{n}", 5432, "ID", f"n{n}", "TAG", f"shard{n % 2}", "PRIORITY", n,
               "WEIGHT", n, "PORT", "raft", 7000 + n, "PORT", "gossip", "7946/udp", *UNCHECKED)

    def check(numbers):
        assert resolve(s, "peers.db") == resolve(s, "PEERS.db") == [f"10.0.0.{n}" for n in numbers]
        assert resolve(s, "peers.db", "AAAA") == [f"fd00::{n}" for n in numbers]
        assert resolve(s, "peers.shard1.db") == [f"10.0.0.{n}" for n in numbers if n % 2 == 1]
        for name, port in (("peers.db", lambda n: 5432), ("_raft._tcp.peers.db", lambda n: 7000 + n),
                           ("_gossip._udp.peers.db", lambda n: 7946)):
            assert resolve(s, name, "SRV") == [f"{n} {256 * n} {port(n)} n{n}.db.{D}." for n in numbers]
        for n in numbers:
            assert resolve(s, f"n{n}.db") == [f"10.0.0.{n}"]
        answer = s.query(f"peers.db.{D}", "SRV", use_edns=0)
        assert len(answer.additional) == 2 * len(numbers) and not answer.options
        for parent in ("db", "shard1.db", "_tcp.peers.db"):  # A resolver may stop at NXDOMAIN (RFC 8020).
            assert s.dns.rcode(f"{parent}.{D}") == "NOERROR"

    check([1, 2, 3, 4, 5])
    s.call("REPORT", "db", "n1", "PASSING")
    s.call("REPORT", "db", "n2", "CRITICAL")
    s.call("DRAIN", "db", "n3")
    assert resolve(s, "db") == ["10.0.0.1"]
    check([1, 2, 3, 4, 5])
    s.call("DEREGISTER", "db", "n5")
    check([1, 2, 3, 4])


def test_names_exist_only_while_they_have_instances(server):
    s = server()
    names = ("peers.db", "peers.v1.2.db", "_raft._tcp.peers.db")
    s.call("REGISTER", "db", "10.0.0.1", 80, "ID", "a", "TAG", "v1.2", "PORT", "raft", 7000, *UNCHECKED)
    assert [targets(s, name) for name in names] == 3 * [[f"a.db.{D}."]]
    assert resolve(s, "_raft._tcp.peers.db") == resolve(s, "peers.db", "TXT") == []
    for name in ("peers.a.db", "peers.2.db", "x.peers.db", "_raft._udp.peers.db", "peers.web"):
        assert s.dns.rcode(f"{name}.{D}") == "NXDOMAIN", name
    s.call("DEREGISTER", "db", "a")
    assert [s.dns.rcode(f"{name}.{D}") for name in names] == 3 * ["NXDOMAIN"]


@pytest.mark.parametrize("service", ["db", "peers"])
def test_precedence_is_all_then_peers_then_id_then_tag(server, service):
    s = server()
    s.call("REGISTER", service, "10.0.0.1", 80, "ID", "Peers", "TAG", "x")
    s.call("REGISTER", service, "10.0.0.2", 80, "ID", "b", "TAG", "peers", "TAG", "peers.x")
    s.call("REGISTER", service, "10.0.0.3", 80, "ID", "c", "TAG", "x", "TAG", "all", *UNCHECKED)
    expected = {"peers": "123", "all": "12", "all.peers": "1", "peers.x": "13", "all.peers.x": "2", "peers.all": "3"}
    for name, numbers in expected.items():
        assert resolve(s, f"{name}.{service}") == [f"10.0.0.{n}" for n in numbers], name
        assert len(s.cli("explain", f"{name}.{service}").stdout.split(" is served")) == 1 + len(numbers), name
    assert f"all.Peers.{service}.{D}." in targets(s, f"peers.{service}")
    s.call("DEREGISTER", service, "peers")
    assert resolve(s, f"all.peers.{service}") == ["10.0.0.2"]


def test_all_regions_are_listed_with_the_addresses_for_the_client(server):
    s = server(config="[region eu]\nsubnets = 127.1.0.0/16, 10.1.0.0/16\n[region us]\nsubnets = 10.2.0.0/16\n")
    s.call("REGISTER", "db", "10.1.0.1", 80)
    s.call("REGISTER", "db", "10.2.0.1", 80, "ADDR", "eu", "198.51.100.1")
    for name, expected in (("all.db", ["10.1.0.1"]), ("peers.db", ["10.1.0.1", "198.51.100.1"])):
        assert sorted(s.dns.dig("-b", "127.1.0.9", f"{name}.{D}", "+short").split()) == expected


def test_large_set_is_truncated_over_udp_and_complete_over_tcp(server):
    s = server()
    addresses = sorted(f"10.0.{n // 250}.{1 + n % 250}" for n in range(1200))
    with s.redis().pipeline(transaction=False) as pipeline:
        for address in addresses:
            pipeline.execute_command("REGISTER", "db", address, 80, "TTL", "1h", *UNCHECKED)
        pipeline.execute()
    assert "flags: qr aa tc" in s.dns.dig("+ignore", f"peers.db.{D}")
    assert resolve(s, "peers.db", tcp=True) == addresses
    answer = s.query(f"peers.db.{D}", "SRV", tcp=True)
    assert sum(map(len, answer.answer)) == len(addresses) and "tc" not in flags(answer)


def test_zone_file_shadows_the_name_until_a_reload_removes_it(server):
    s = server(files={"db.zone": "peers.db A 192.0.2.1\n_raft._tcp.peers.db SRV 0 0 1 x\n"},
               options={"dns.zone_file": "{directory}/db.zone"})
    s.call("REGISTER", "db", "10.0.0.1", 80, "ID", "a", "PORT", "raft", 7000, *UNCHECKED)
    assert (resolve(s, "peers.db"), targets(s, "_raft._tcp.peers.db")) == (["192.0.2.1"], [f"x.{D}."])
    s.write("db.zone", "*.db A 192.0.2.2\n")
    s.signal(signal.SIGHUP)
    wait_until(lambda: resolve(s, "peers.db") == ["10.0.0.1"], what="the registered name appears")
    assert targets(s, "_raft._tcp.peers.db") == [f"a.db.{D}."]


def test_explain_reports_every_instance_as_served(server):
    s = server()
    s.call("REGISTER", "db", "10.0.0.1", 80, "ID", "a", "TAG", "v1", "PORT", "raft", 7000, *UNCHECKED)
    for name in ("peers.db", f"peers.v1.db.{D}", "_raft._tcp.peers.db"):
        summary, row = s.cli("explain", name).stdout.splitlines()
        assert "regardless of health" in summary and "a is served, starting" in row
