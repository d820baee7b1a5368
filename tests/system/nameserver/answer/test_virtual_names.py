"""[service NAME] virtual: the option, the name, and the targets that VIRTUAL reports."""

import json

import pytest
import redis

from listing import pairs
from waiting import wait_until

ONE = "[service web]\nvirtual = 198.18.0.10:80\n"
TWO = "[service web]\nvirtual = 198.18.0.10:80, 198.18.0.11:80\n"


def virtuals(s, *service):
    return [pairs(item) for item in s.call("VIRTUAL", *service)]


def shares(s):
    """Returns {target: percentage} for each virtual address."""
    result = []
    for virtual in virtuals(s):
        weights = {target["address"]: target["weight"] for target in map(pairs, virtual["targets"])}
        result.append({address: round(100 * weight / sum(weights.values())) for address, weight in weights.items()})
    return result


def apply(s, text):
    return s.cli("config", "apply", s.write("shared.conf", text), check=False)


def test_the_name_has_the_addresses_whatever_the_health_and_other_names_are_unchanged(server):
    s = server(config="[service User_db]\n"
                      "virtual = 198.18.0.10:80, [fd00:18::1]:80, 198.18.0.11:80, Main=198.18.0.12:1\n")
    for name in ("virtual.user_db", "VIRTUAL.user-db"):
        assert sorted(s.query_records(s.name(name), "A")) == ["198.18.0.10", "198.18.0.11"]
        assert s.query_records(s.name(name), "AAAA") == ["fd00:18::1"]
    assert s.query_records(s.name("virtual.main.user-db"), "A") == ["198.18.0.12"]
    s.call("REGISTER", "user_db", "10.0.0.1", 80, "ID", "a", "TAG", "other")
    s.call("REGISTER", "user_db", "10.0.0.2", 80, "ID", "main")
    for name, addresses in (("user_db", ["10.0.0.1", "10.0.0.2"]), ("other.user-db", ["10.0.0.1"]),
                            ("main.user-db", ["10.0.0.2"]), ("virtual.other.user-db", [])):
        assert sorted(s.query_records(s.name(name), "A")) == addresses
    zone = [line.split() for line in s.cli("export", "--format", "zone").stdout.splitlines() if "198.18.0.11" in line]
    assert [record[0] for record in zone] == ["virtual.user_db.service.local.", "virtual.user-db.service.local."]


@pytest.mark.parametrize("attribute", ["ID", "TAG"])
def test_a_tag_or_instance_called_virtual_keeps_its_name_unless_its_service_has_the_option(server, attribute):
    s = server()
    for service in ("web", "db"):
        s.call("REGISTER", service, "10.0.0.1", 80, attribute, "virtual")
    assert apply(s, ONE).returncode == 0
    assert s.query_records(s.name("virtual.db"), "A") == ["10.0.0.1"]
    assert s.query_records(s.name("virtual.web"), "A") == ["198.18.0.10"]
    assert s.query_records(s.name("web"), "A") == ["10.0.0.1"]
    assert apply(s, "[service web]\nttl = 2s\n").returncode == 0
    assert s.query_records(s.name("virtual.web"), "A") == ["10.0.0.1"]


def test_duplicate_and_unusable_addresses_are_refused(server):
    s = server()
    assert apply(s, ONE).returncode == 0
    special = ["127.0.0.2", "0.0.0.0", "169.254.169.254", "224.0.0.1", "255.255.255.255", "[::1]", "[fe80::1]",
               "[::ffff:198.18.0.1]", "[fd00:ec2::254]"]
    for value, message in [*((f"{address}:80", "loopback, link-local") for address in special),
                           *((text, "invalid address")
                             for text in ("198.18.0.1", "198.18.0.1:0", "db:80", "fd00::1:80")),
                           ("a.b=198.18.0.1:80", "invalid tag"), ("=198.18.0.1:80", "invalid tag"),
                           ("a" * 64 + "=198.18.0.1:80", "invalid tag"),
                           ("198.18.0.10:81", "198.18.0.10 is already the address of virtual.web"),
                           ("198.18.0.1:80, a=198.18.0.1:81", "already the address of virtual.db"),
                           ("198.18.0.1:80, 198.18.0.2:81", "the same port"),
                           ("198.18.0.1:80, 198.18.0.2:80, 198.18.0.3:80", "at most two")]:
        done = apply(s, f"{ONE}[service db]\nvirtual = {value}\n")
        assert done.returncode != 0 and message in done.stderr, value
    assert "TAG=ADDRESS:PORT" in apply(s, "[service primary.db]\nvirtual = 198.18.0.1:80\n").stderr
    assert [virtual["address"] for virtual in virtuals(s)] == ["198.18.0.10:80"]


@pytest.mark.parametrize("config, advice", [(ONE, "Use the name virtual.web instead"), ("", "the option `virtual`")],
                         ids=["with", "without"])
@pytest.mark.parametrize("command", ["explain", "doctor"])
def test_the_advice_for_different_ports_names_the_virtual_address(request, server, config, advice, command):
    if command == "doctor" and config:
        request.getfixturevalue("lone_host")  # The doctor connects to the virtual address.
    s = server(config=config)
    for port in (80, 81):
        s.call("REGISTER", "web", "192.0.2.1", port)
    output = s.doctor("web") if command == "doctor" else s.cli("explain", "web", check=False).stdout
    assert advice in " ".join(output.split())


def test_only_served_instances_of_the_lowest_priority_are_targets(server):
    s = server(config=ONE)
    for number, attributes in enumerate([("WEIGHT", 3), (), ("PRIORITY", 1), (), ("CHECK", "ttl 1h")], 1):
        s.call("REGISTER", "web", f"10.0.0.{number}", 8000 + number, "ID", number, *attributes)
    s.call("DRAIN", "web", 4)
    assert shares(s) == [{"10.0.0.1:8001": 75, "10.0.0.2:8002": 25}]
    s.call("DRAIN", "web", 1)
    s.call("DRAIN", "web", 2)
    assert shares(s) == [{"10.0.0.3:8003": 100}]


@pytest.mark.parametrize("option", ["", "on_empty = all"])
def test_when_all_instances_fail_the_targets_are_those_of_dns(server, option):
    s = server(config=f"{ONE}{option}\n")
    for status in ("PASSING", "CRITICAL"):
        for number in (1, 2):
            s.call("REGISTER", "web", f"10.0.0.{number}", 80, "ID", number, "CHECK", "ttl 1h")
            s.call("REPORT", "web", number, status)
    served = s.query_records(s.name("all.web"), "A")
    assert bool(served) == bool(option)
    assert set(shares(s)[0]) == {f"{address}:80" for address in served}


def test_no_target_has_a_weight_of_zero(server):
    s = server(config=ONE)
    for number in (1, 2):
        s.call("REGISTER", "web", f"10.0.0.{number}", 80, "ID", number)
    with pytest.raises(redis.ResponseError):
        s.call("REGISTER", "web", "10.0.0.3", 80, "WEIGHT", 0)
    with pytest.raises(redis.ResponseError):
        s.call("OVERRIDE", "web", 1, "WEIGHT", 0)
    assert shares(s) == [{"10.0.0.1:80": 50, "10.0.0.2:80": 50}]


def test_no_registration_leads_to_loopback_metadata_or_a_virtual_address(server):
    s = server(config=f"{ONE}[service db]\nvirtual = [fd00:18::1]:80, 198.18.0.20:80\n")
    for service in ("web", "db"):
        for address in ("127.0.0.1", "169.254.169.254", "100.100.100.200", "198.18.0.20", "::1", "fe80::1",
                        "fd00:ec2::254", "fd00:18::1"):
            s.call("REGISTER", service, address, 80)
        s.call("REGISTER", service, "10.0.0.1,fd00::1", 0)
        s.call("REGISTER", service, "10.0.0.2,fd00::2", 80, "PRIORITY", 9)
    assert shares(s) == [{"10.0.0.2:80": 100}, {"[fd00::2]:80": 100}, {"10.0.0.2:80": 100}]
    assert [virtual["unusable"] for virtual in virtuals(s)] == [9, 9, 9]


def test_the_usable_addresses_of_a_host_name_share_its_weight(server):
    s = server(config=ONE)
    for address in ("10.0.1.1", "10.0.1.2"):
        s.call("REGISTER", "pool", address, 1)
    s.call("REGISTER", "trap", "169.254.169.254", 1)
    for address in (s.name("pool"), s.name("trap"), "10.0.0.1"):
        s.call("REGISTER", "web", address.rstrip("."), 80)
    wait_until(lambda: shares(s) == [{"10.0.1.1:80": 25, "10.0.1.2:80": 25, "10.0.0.1:80": 50}])


@pytest.mark.parametrize("weights, expected", [
    ([1], [{1: 100}, {1: 100}]),
    ([1, 1, 1], [{1: 100}, {2: 50, 3: 50}]),
    ([5, 5, 5, 5], [{1: 50, 2: 50}, {3: 50, 4: 50}]),
    ([1, 99], [{1: 2, 2: 98}, {2: 100}]),
], ids=["one", "odd", "even", "canary"])
def test_two_addresses_lead_to_half_of_the_instances_each(server, weights, expected):
    s = server(config=TWO)
    for number, weight in enumerate(weights, 1):
        s.call("REGISTER", "web", f"10.0.0.{number}", 80, "WEIGHT", weight)
    assert shares(s) == [{f"10.0.0.{number}:80": share for number, share in half.items()} for half in expected]


def test_the_targets_are_in_the_region_of_the_client_and_spill_over_like_dns(server):
    s = server(config=f"{ONE}[region eu]\nsubnets = 127.0.0.0/8, 10.1.0.0/16\n[region us]\nsubnets = 10.2.0.0/16\n")
    for number in (1, 2):
        s.call("REGISTER", "web", f"10.1.0.{number}", 80, "ID", number, "CHECK", "ttl 1h")
        s.call("REPORT", "web", number, "PASSING")
    s.call("REGISTER", "web", "10.2.0.1", 80, "WEIGHT", 10, "ADDR", "eu", "192.0.2.1")
    assert shares(s) == [{"10.1.0.1:80": 50, "10.1.0.2:80": 50}]
    s.call("REPORT", "web", 2, "CRITICAL")
    answered_by = pairs(pairs(s.call("REGIONS", "web")[0])["answered_by"])
    assert shares(s) == [{"10.1.0.1:80": answered_by["eu"], "192.0.2.1:80": answered_by["us"]}]


def test_a_token_sees_only_the_addresses_of_its_services(server, tmp_path):
    tokens = tmp_path / "tokens"
    tokens.touch(0o600)
    tokens.write_text("app app-0123456789abcdef read=web\n")
    s = server(config=f"{ONE}[service db]\nvirtual = 198.18.0.20:80\n", options={"access.tokens": tokens})
    client = s.redis(password="app-0123456789abcdef")
    assert [pairs(item)["name"] for item in client.execute_command("VIRTUAL")] == ["virtual.web"]
    with pytest.raises(redis.ResponseError):
        client.execute_command("VIRTUAL", "db")


def test_every_node_of_a_cluster_knows_whether_a_tag_was_lost_by_an_answer(cluster):
    owner, other = cluster(2).nodes
    assert apply(owner, "[service db]\nvirtual = primary=198.18.0.20:80\n").returncode == 0
    for id in (1, 2, 3):
        owner.call("REGISTER", "db", f"10.0.0.{id}", 80, "ID", id, "CHECK", "ttl 10m tag=primary")
        owner.call("REPORT", "db", id, "passing")
    owner.call("REPORT", "db", 1, "critical")
    owner.call("REPORT", "db", 2, "critical", "", "FAILURE", "timeout")
    wait_until(lambda: [(v["holders"], v["demoted"]) for v in virtuals(other)] == [(1, ["10.0.0.1:80"])])
    owner.call("REPORT", "db", 2, "critical")
    wait_until(lambda: [sorted(v["demoted"]) for v in virtuals(other)] == [["10.0.0.1:80", "10.0.0.2:80"]])


def test_explain_and_the_list_of_services_show_the_address(server):
    s = server(config=ONE)
    s.call("REGISTER", "web", "10.0.0.1", 80)
    for name in ("web", "virtual.web"):
        output = s.cli("explain", name).stdout
        assert "virtual.web has the address 198.18.0.10:80, which leads to 1 instance" in output
        assert "static" not in output
    assert json.loads(s.cli("ls", "--json").stdout)[0]["virtual"] == {"198.18.0.10:80": "virtual.web"}


@pytest.mark.parametrize("args", ["-f nftables web", "-f nftables --all", "-f nftables --load", "--load --watch -o x"])
def test_the_export_refuses_options_that_do_not_apply(server, args):
    assert server().cli("export", *args.split(), check=False).returncode == 2
