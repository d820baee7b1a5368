"""Region-aware responses: local instances, EDNS Client Subnet, spillover and reload. Each client uses a different
loopback address."""

import json
import re
import signal

import pytest

from http_client import http_request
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
EU, US, AP, NO_REGION, RESOLVER = "127.1.0.9", "127.2.0.9", "127.3.0.9", "127.8.0.9", "127.9.0.53"
LOCAL = {EU: {"10.1.0.1"}, US: {"10.2.0.1", "198.51.100.2"}, AP: {"10.3.0.1"}}


@pytest.fixture
def daemon(server):
    s = server(config=REGIONS)
    s.call("REGISTER", "web", "10.1.0.1", 80, "ID", "eu1")
    s.call("REGISTER", "web", "10.2.0.1", 80, "ID", "us1")
    s.call("REGISTER", "web", "192.168.0.2", 80, "ID", "us2", "REGION", "us", "ADDR", "us", "198.51.100.2")
    s.call("REGISTER", "web", "10.3.0.1", 80, "ID", "ap1")
    return s


def resolve(s, client, *args, name="all.web.service.local"):
    """Queries the complete name by default, because a balanced response depends on this host's subnets."""
    return set(s.dns.dig("-b", client, name, "A", "+short", *args).split())


def test_clients_get_instances_of_their_region(daemon):
    for args in ([], ["+tcp"]):
        for client, expected in LOCAL.items():
            assert resolve(daemon, client, *args) == expected
            assert set() < resolve(daemon, client, *args, name="web.service.local") <= expected
        assert resolve(daemon, NO_REGION, *args) == {"10.1.0.1", "10.2.0.1", "192.168.0.2", "10.3.0.1"}
    assert resolve(daemon, US, name="us2.web.service.local") == {"198.51.100.2"}
    assert resolve(daemon, EU, name="us2.web.service.local") == {"192.168.0.2"}


@pytest.mark.invariant
def test_client_subnet_is_accepted_only_from_trusted_resolvers(daemon):
    text = daemon.dns.dig("-b", RESOLVER, "all.web.service.local", "A", "+subnet=10.2.3.0/24")
    assert "CLIENT-SUBNET: 10.2.3.0/24/16" in text and "198.51.100.2" in text and "10.1.0.1" not in text
    text = daemon.dns.dig("-b", EU, "web.service.local", "A", "+subnet=10.2.3.0/24")  # not a trusted resolver
    assert "CLIENT-SUBNET" not in text and re.search(r"\sA\s+10\.1\.0\.1$", text, re.M)


def test_region_fails_over_and_recovers(daemon):
    assert resolve(daemon, EU) == LOCAL[EU]
    daemon.call("REGISTER", "web", "10.1.0.1", 80, "ID", "eu1", "TTL", 1)
    wait_until(lambda: resolve(daemon, EU) in (LOCAL[US] - {"198.51.100.2"} | {"192.168.0.2"}, LOCAL[AP]))
    assert resolve(daemon, AP) == LOCAL[AP]
    daemon.call("REGISTER", "web", "10.1.0.1", 80, "ID", "eu1")
    assert all(resolve(daemon, EU) == LOCAL[EU] for _ in range(8))


def test_reload_changes_client_regions(daemon):
    assert resolve(daemon, EU) == LOCAL[EU]
    daemon.write("rollcalld.conf", REGIONS.replace("127.1.0.0/16, ", "").replace("[dns]", "[dns]\nregion = ap"))
    daemon.signal(signal.SIGHUP)
    daemon.wait_log("event=reloaded")
    assert resolve(daemon, EU) == resolve(daemon, NO_REGION) == LOCAL[AP]


def test_nodes_in_different_regions(cluster):
    """An instance defaults to the region of the node that registered it. Both DNS and PICK prefer instances in the
    node's region."""
    c = cluster(nodes=0)
    for i, region in enumerate(("eu", "us")):
        c.add(region, config=f"[region eu]\n[region us]\n[dns]\nregion = {region}\n")
        c[i].call("REGISTER", "web", f"192.168.0.{i}", 80, "ADDR", "eu", f"203.0.113.{i}", "TTL", "2m")
    local_addresses = (["203.0.113.0"], ["192.168.0.1"])
    for node, expected in zip(c, local_addresses):
        wait_until(lambda n=node: len(n.call("LIST", "web")) == 2)
        assert node.query_records("web.service.local", "A") == expected
        assert [node.call("PICK", "web")[0] for _ in range(4)] == 4 * expected
    # The client re-registers through the other node.
    c[1].call("REGISTER", "web", "192.168.0.0", 80, "ADDR", "eu", "203.0.113.0", "TTL", "2m")
    assert c[1].query_records("web.service.local", "A") == local_addresses[1]
    c[0].call("DEREGISTER", "web", "192-168-0-0-80")
    wait_until(lambda: c[0].query_records("web.service.local", "A") == ["203.0.113.1"])


def test_spillover_is_shown_in_ls_and_metrics(daemon):
    daemon.call("REGISTER", "web", "10.1.0.1", 80, "ID", "eu1", "CHECK", "ttl 1h")
    daemon.call("REPORT", "web", "eu1", "PASSING")
    daemon.call("REPORT", "web", "eu1", "CRITICAL", "no disk")
    resolve(daemon, EU)
    assert re.search(r"\sspillover from eu$", daemon.cli("ls").stdout, re.M)
    assert json.loads(daemon.cli("ls", "--json").stdout)[0]["spillover"] == ["eu"]
    assert re.search(r"^eu +0 +1 +1 +us \d+%, ap \d+%$", daemon.cli("ls", "web").stdout, re.M)
    assert 'region_spillover_services{region="eu"} 1\n' in http_request(daemon, "GET", "/metrics")[2]


def test_unknown_region_is_reported(daemon):
    for i in range(3):
        daemon.call("REGISTER", "db", f"192.168.0.{i}", 80, "ID", f"x{i}", "REGION", "euu")
    assert re.search(r"^x0 .* euu \(unknown\)$", daemon.cli("ls", "db").stdout, re.M)
    assert len(re.findall("event=region_unknown region=euu .*did_you_mean=eu$", daemon.log(), re.M)) == 1
    daemon.write("rollcalld.conf", REGIONS.replace("[region ap]", "[region apac]"))
    daemon.call("REGISTER", "web", "192.168.0.3", 80, "REGION", "ap")
    daemon.signal(signal.SIGHUP)
    daemon.wait_log("event=region_unknown region=ap service=web")
