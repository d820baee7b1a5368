"""Region-aware responses: local instances, EDNS Client Subnet, spillover and reload. Each client uses a different
loopback address."""

import json
import re
import signal

import pytest

from http_client import ask as ask_http
from waiting import wait_until

REGIONS = """
[region eu]
subnets = 127.1.0.0/16, 10.1.0.0/16
fallback = us
[region us]
subnets = 127.2.0.0/16, 10.2.0.0/16
[region ap]
subnets = 127.3.0.0/16, 10.3.0.0/16
[dns]
client_subnet_from = 127.9.0.53
"""
EU, US, AP, NOWHERE, RESOLVER = "127.1.0.9", "127.2.0.9", "127.3.0.9", "127.8.0.9", "127.9.0.53"
HOMES = {EU: {"10.1.0.1"}, US: {"10.2.0.1", "198.51.100.2"}, AP: {"10.3.0.1"}}


@pytest.fixture
def world(server):
    s = server(config=REGIONS)
    s.call("REGISTER", "web", "10.1.0.1", 80, "ID", "eu1")
    s.call("REGISTER", "web", "10.2.0.1", 80, "ID", "us1")
    s.call("REGISTER", "web", "192.168.0.2", 80, "ID", "us2", "REGION", "us", "ADDR", "us", "198.51.100.2")
    s.call("REGISTER", "web", "10.3.0.1", 80, "ID", "ap1")
    return s


def ask(s, client, *args, name="web.service.local"):
    return set(s.dns.dig("-b", client, name, "A", "+short", *args).split())


def test_clients_get_instances_of_their_region(world):
    for args in ([], ["+tcp"]):
        for client, home in HOMES.items():
            assert ask(world, client, *args) == home
        assert ask(world, NOWHERE, *args) == {"10.1.0.1", "10.2.0.1", "192.168.0.2", "10.3.0.1"}
    assert ask(world, US, name="us2.web.service.local") == {"198.51.100.2"}
    assert ask(world, EU, name="us2.web.service.local") == {"192.168.0.2"}


def test_a_resolver_asks_for_its_clients(world):
    text = world.dns.dig("-b", RESOLVER, "web.service.local", "A", "+subnet=10.2.3.0/24")
    assert "CLIENT-SUBNET: 10.2.3.0/24/16" in text and "198.51.100.2" in text and "10.1.0.1" not in text
    text = world.dns.dig("-b", EU, "web.service.local", "A", "+subnet=10.2.3.0/24")  # not a trusted resolver
    assert "CLIENT-SUBNET" not in text and re.search(r"\sA\s+10\.1\.0\.1$", text, re.M)


def test_a_region_is_lost_and_comes_back(world):
    assert ask(world, EU) == HOMES[EU]
    world.call("REGISTER", "web", "10.1.0.1", 80, "ID", "eu1", "TTL", 1)
    wait_until(lambda: ask(world, EU) in (HOMES[US] - {"198.51.100.2"} | {"192.168.0.2"}, HOMES[AP]))
    assert ask(world, AP) == HOMES[AP]
    world.call("REGISTER", "web", "10.1.0.1", 80, "ID", "eu1")
    assert all(ask(world, EU) == HOMES[EU] for _ in range(8))


def test_a_reload_moves_clients(world):
    assert ask(world, EU) == HOMES[EU]
    world.write("rollcalld.conf", REGIONS.replace("127.1.0.0/16, ", "").replace("[dns]", "[dns]\nregion = ap"))
    world.signal(signal.SIGHUP)
    world.wait_log("event=reloaded")
    assert ask(world, EU) == ask(world, NOWHERE) == HOMES[AP]


def test_nodes_in_different_regions(cluster):
    """An instance defaults to the region of the node that registered it. Both DNS and PICK prefer instances in the
    node's region."""
    c = cluster(nodes=0)
    for i, region in enumerate(("eu", "us")):
        c.add(region, config=f"[region eu]\n[region us]\n[dns]\nregion = {region}\n")
        c[i].call("REGISTER", "web", f"192.168.0.{i}", 80, "ADDR", "eu", f"203.0.113.{i}", "TTL", "2m")
    homes = (["203.0.113.0"], ["192.168.0.1"])
    for node, home in zip(c, homes):
        wait_until(lambda n=node: len(n.call("LIST", "web")) == 2)
        assert node.ask("web.service.local", "A") == home
        assert [node.call("PICK", "web")[0] for _ in range(4)] == 4 * home
    # The client re-registers through the other node.
    c[1].call("REGISTER", "web", "192.168.0.0", 80, "ADDR", "eu", "203.0.113.0", "TTL", "2m")
    assert c[1].ask("web.service.local", "A") == homes[1]
    c[0].call("DEREGISTER", "web", "192-168-0-0-80")
    wait_until(lambda: c[0].ask("web.service.local", "A") == ["203.0.113.1"])


def test_people_see_who_spills_over(world):
    world.call("REGISTER", "web", "10.1.0.1", 80, "ID", "eu1", "CHECK", "ttl 1h")
    world.call("REPORT", "web", "eu1", "PASSING")
    world.call("REPORT", "web", "eu1", "CRITICAL", "no disk")
    ask(world, EU)
    assert re.search(r"\sspillover from eu$", world.cli("ls").stdout, re.M)
    assert json.loads(world.cli("ls", "--json").stdout)[0]["spillover"] == ["eu"]
    assert re.search(r"^eu +0 +1 +1 +us \d+%, ap \d+%$", world.cli("ls", "web").stdout, re.M)
    assert 'region_spillover_services{region="eu"} 1\n' in ask_http(world, "GET", "/metrics")[2]


def test_a_region_that_nobody_knows(world):
    for i in range(3):
        world.call("REGISTER", "db", f"192.168.0.{i}", 80, "ID", f"x{i}", "REGION", "euu")
    assert re.search(r"^x0 .* euu \(unknown\)$", world.cli("ls", "db").stdout, re.M)
    assert len(re.findall("event=region_unknown region=euu .*did_you_mean=eu$", world.log(), re.M)) == 1
    world.write("rollcalld.conf", REGIONS.replace("[region ap]", "[region apac]"))
    world.call("REGISTER", "web", "192.168.0.3", 80, "REGION", "ap")
    world.signal(signal.SIGHUP)
    world.wait_log("event=region_unknown region=ap service=web")
