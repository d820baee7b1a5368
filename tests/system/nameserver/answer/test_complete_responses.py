"""By default a response has every healthy instance, unless the operator has made the weights unequal."""

import json

import dns.flags
import dns.message
import dns.query
import pytest
from dns_client import records
from http_client import register
from waiting import TIMEOUT_S

WEB = "web.service.local"
N = 12  # more than a balanced response has


def v4(n):
    return f"198.18.{n // 250}.{n % 250 + 1}"


def add(s, numbers, *attributes):
    pipe = s.redis().pipeline(transaction=False)
    for n in numbers:
        pipe.execute_command("REGISTER", "web", f"{v4(n)},2001:db8::{n + 1:x}", 80, "ID", f"i{n}", *attributes)
    pipe.execute()


def is_complete(s, name=WEB, numbers=range(N)):
    """Also checks that `explain` agrees."""
    responses = [set(s.query_records(name)) for _ in range(3)]
    result = all(response == set(map(v4, numbers)) for response in responses)
    assert result or max(map(len, responses)) <= 8
    explanation = s.cli("explain", name).stdout
    assert (f"gRPC and other clients that need every address must use all.{name}" in explanation) != result
    return result


def udp(s, name, rdtype, size):
    """Returns the addresses, and the number of bytes that the response leaves unused."""
    query = dns.message.make_query(name, rdtype, **({"payload": size} if size > 512 else {}))
    response = dns.query.udp(query, s.dns.host, TIMEOUT_S, s.dns.port)
    assert not response.flags & dns.flags.TC
    return records(response, rdtype), size - len(response.to_wire())


@pytest.mark.parametrize("size", [512, 1232])
@pytest.mark.parametrize("rdtype, record_size", [("A", 16), ("AAAA", 28)])
def test_large_sets_rotate_through_udp_and_are_complete_over_tcp(server, tmp_path, rdtype, record_size, size):
    (tmp_path / "zone").write_text("alias CNAME blue.web\n")
    s = server(options={"server.workers": 1, "dns.zone_file": tmp_path / "zone"})
    add(s, range(80), "TAG", "blue")
    add(s, [80], "TAG", "blue", "PRIORITY", 1)
    for name in (WEB, "alias.service.local"):
        complete = set(s.query_records(name, rdtype, tcp=True))
        first, unused = udp(s, name, rdtype, size)
        assert len(complete) == 80 and 0 <= unused < record_size
        seen = set(first)
        for _ in range(80 - len(first)):
            seen.update(udp(s, name, rdtype, size)[0])
        assert seen == complete


@pytest.mark.parametrize("weight", [1, 100])
def test_thousands_of_instances_are_complete_over_tcp(server, weight):
    s = server(options={"server.workers": 1})
    add(s, range(3000), "WEIGHT", weight)
    for _ in range(2):  # the second query caches a template that is only long enough for UDP
        assert len(udp(s, WEB, "A", 512)[0]) == 29
    assert len(set(s.dns.dig("+tcp", "+short", WEB).split())) == 3000
    s.cli("set", "web", "i2999", "--weight", 2)
    assert len(s.query_records(WEB)) <= 8


def test_standby_instances_are_omitted(server):
    s = server()
    add(s, range(N))
    add(s, range(N, 1500), "PRIORITY", 1, "WEIGHT", 5)
    assert is_complete(s) and len(s.query_records(WEB, "AAAA")) == N
    assert set(s.dns.dig("+short", f"all.{WEB}").split()[:N]) == set(map(v4, range(N)))
    s.call("REGISTER", "db", "10.0.0.1", 80)
    s.call("REGISTER", "db", "10.0.0.2,fd00::2", 80, "PRIORITY", 1)
    assert s.query_records("db.service.local", "AAAA") == [] and \
        s.query_records("all.db.service.local", "AAAA") == ["fd00::2"]


def test_only_the_weights_in_a_response_are_compared(server):
    s = server()
    add(s, range(N), "WEIGHT", 99, "TAG", "stable")
    assert is_complete(s)
    add(s, [N], "CHECK", "ttl 1h")
    assert is_complete(s)
    s.call("REPORT", "web", f"i{N}", "PASSING")
    assert not is_complete(s, numbers=range(N + 1))
    assert is_complete(s, f"stable.{WEB}") and is_complete(s, f"all.{WEB}", range(N + 1))
    assert s.cli("set", "web", f"i{N}", "--weight", 99).stdout == "override set\n"
    assert is_complete(s, numbers=range(N + 1))
    assert f"must use all.{WEB}" in s.cli("set", "web", f"i{N}", "--reset").stdout
    s.call("DRAIN", "web", f"i{N}")
    assert is_complete(s)


def test_other_regions_do_not_count(server):
    s = server(config="[region eu]\nsubnets = 127.0.0.0/8\n[region us]\nsubnets = 10.2.0.0/16\n")
    add(s, range(N), "REGION", "eu")
    add(s, range(N, 2 * N), "REGION", "us", "WEIGHT", 3)
    assert is_complete(s)
    s.cli("set", "web", "i0", "--weight", 2)
    assert not is_complete(s)


def test_shared_addresses_are_not_unequal_weights(server):
    s = server()
    add(s, range(N), "WEIGHT", 10)
    s.call("REGISTER", "web", v4(0), 81, "WEIGHT", 10)
    assert is_complete(s)


@pytest.mark.parametrize("source", ["api", "file", "backup"])
@pytest.mark.parametrize("warning", [{}, {"Warning": 1}], ids=["passing", "both"])
def test_consul_weights_keep_the_response_complete(server, tmp_path, source, warning):
    definitions = [{"ID": f"i{n}", "Address": v4(n), "Port": 80, "Weights": {"Passing": 1 if n else 9, **warning}}
                   for n in range(N)]
    if source == "file":
        (tmp_path / "web.json").write_text(json.dumps({"services": [{"Name": "web", **d} for d in definitions]}))
    s = server(options={"server.workers": 1, "registry.services_dir": str(tmp_path)})
    if source != "file":
        for definition in definitions:
            register(s, "web", **definition)
    if source == "backup":
        s.cli("backup", tmp_path / "backup")
        s = server(options={"server.workers": 1})
        s.cli("restore", tmp_path / "backup")
    assert is_complete(s)
    assert [s.query_records(WEB)[0] for _ in range(20)].count(v4(0)) == 9
    srv = s.query_records(WEB, "SRV", tcp=True)
    assert sorted(int(record.split()[1]) for record in srv) == [256] * (N - 1) + [9 * 256]

    s.cli("set", "web", "i1", "--priority", 0)
    assert is_complete(s)
    for setting, undo in ((["i1", "--weight", 1], ["i1"]), (["--answer", "balanced"], [])):
        assert f"must use all.{WEB}" in s.cli("set", "web", *setting).stdout
        assert not is_complete(s)
        s.cli("set", "web", *undo, "--reset")
        assert is_complete(s)


def test_a_warning_weight_keeps_the_response_complete(server):
    s = server()
    for n in range(N):
        register(s, "web", ID=f"i{n}", Address=v4(n), Weights={"Passing": 10, "Warning": 1},
                 Check={"TTL": "1h", "Status": "passing" if n else "warning"})
    assert len({record.split()[1] for record in s.query_records(WEB, "SRV", tcp=True)}) == 2
    assert is_complete(s)
