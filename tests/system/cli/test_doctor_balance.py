"""`rollcall doctor NAME` shows the shares of the addresses, finds the cause of a skew, and raises no false alarm."""

import contextlib
import json
import socket

import pytest

from lan import Lan
from waiting import wait_until

NEIGHBOURS = {"10.0.0.21": 1, "10.0.0.22": 1, "10.0.0.23": 1, "10.0.0.24": 1}
WEIGHTED = {"10.1.0.5": 3, "10.1.0.6": 1}


@pytest.fixture
def lan(tmp_path):
    with contextlib.closing(Lan(tmp_path)) as network:
        yield network


def start(lan, server, host, **options):
    """With a TTL above its timeout, the doctor does not wait for a cached response to expire."""
    options = {"answer": "balanced", **options}
    lan.start_server(server, host, {"dns.ttl": "10m", **{f"dns.{key}": value for key, value in options.items()}})


def doctor(lan, *args, knows_server=True):
    options = ["--dns", lan.server_address] if knows_server else []
    return lan.client.output(lan.server.client, "doctor", "--timeout", "1m", *options, *args)


def finding(lan, name, *args, **kw):
    findings = json.loads(doctor(lan, "--json", name, *args, **kw))
    found = [f for f in findings if f["check"] == "balance"]
    assert len(found) == 1, findings
    return found[0]


def column(found, key):
    return {row["address"]: row[key] for row in found["shares"]}


def assert_warning(found, cause, fix):
    assert found["state"] == "warning" and cause in found["message"], found
    assert found.get("lines", found.get("command")).rstrip("\n").endswith(fix), found


@pytest.mark.parametrize("weights", [NEIGHBOURS, {"fd00::5": 9, "fd00::21": 1}])
def test_shares_are_shown(server, lan, weights):
    start(lan, server, lan.client)
    found = finding(lan, lan.register(weights))
    expected = {address: 100 * weight / sum(weights.values()) for address, weight in weights.items()}
    assert found["state"] == "ok" and found["message"].endswith("lookups follow the weights")
    assert column(found, "configured") == pytest.approx(expected, abs=0.2)
    assert column(found, "observed") == pytest.approx(expected, abs=5)


def test_tags_priorities_and_shared_addresses(server, lan):
    start(lan, server, lan.client)
    name = lan.register(NEIGHBOURS, "web")
    lan.register({"10.0.0.5": 1, "10.0.0.6": 2}, "web", "TAG", "v2")
    lan.server.call("REGISTER", "web", "10.0.0.5", 81, "TAG", "v2")
    lan.register({"10.0.0.7": 1}, "web", "TAG", "v2", "PRIORITY", 1)
    found = finding(lan, f"v2.{name}")
    assert found["message"].endswith("lookups follow the weights"), found
    assert column(found, "configured") == {"10.0.0.5": 50, "10.0.0.6": 50}


@pytest.mark.parametrize("prefix", ["10.0.0.", "fd00::"])
def test_addresses_of_a_host_name_share_its_weight(server, lan, prefix):
    start(lan, server, lan.remote, domain="example", answer="all")
    lan.register({f"{prefix}{n}": 1 for n in (21, 22, 23)}, "db")
    lan.start_server(server, lan.client, {"forward.upstreams": lan.router})
    name = lan.register({"db.example": 3, f"{prefix}5": 2})
    wait_until(lambda: f"{prefix}23" in lan.client.output("getent", "ahosts", f"all.{name}"))
    found = finding(lan, name)
    expected = {f"{prefix}{n}": share for n, share in ((21, 20), (22, 20), (23, 20), (5, 40))}
    assert column(found, "observed") == pytest.approx(expected, abs=5)
    assert column(found, "configured") == expected


def test_large_service_in_random_order(server, lan):
    start(lan, server, lan.remote, order="random")
    text = doctor(lan, lan.register({f"10.0.0.{n}": 1 for n in range(21, 221)}))
    assert "lookups follow the weights\n         CONFIGURED  OBSERVED  ADDRESS\n               0.5% " in text
    assert text.endswith("--json lists all 200 addresses.\n")


def test_spillover_is_not_a_skew(server, lan):
    lan.start_server(server, lan.client, {"dns.answer": "balanced", "dns.region": "eu",
                                          "region eu.subnets": "10.0.0.0/24", "region us.subnets": "10.1.0.0/16"})
    lan.register({"10.0.0.21": 1, **WEIGHTED}, "web")
    name = lan.register({"10.0.0.22": 1, "10.0.0.23": 1}, "web", "CHECK", "ttl 1h")
    for instance in ("10-0-0-22-80", "10-0-0-23-80"):
        for status in ("passing", "critical"):
            lan.server.call("REPORT", "web", instance, status)
    with lan.client:
        wait_until(lambda: set(lan.server.query_records(name)) & set(WEIGHTED), what="traffic spills over")
    found = finding(lan, name)
    assert found["state"] == "ok" and len(found["shares"]) == 3, found


@pytest.mark.parametrize("answer", ["auto", pytest.param("all", marks=pytest.mark.soak)])
def test_sorting(server, lan, answer):
    start(lan, server, lan.client, answer=answer)
    found = finding(lan, lan.register(NEIGHBOURS, "web"))
    assert_warning(found, "the C library sorts", "rollcall set web --answer balanced")
    assert column(found, "observed")["10.0.0.21"] == 100
    assert all(text in found["advice"] for text in ("all.web.service.local", "nginx", "gRPC"))
    with lan.client:
        lan.server.cli(*found["command"].split()[1:])
    assert finding(lan, "web.service.local")["message"].endswith("lookups follow the weights")


def test_fixed_order(server, lan):
    start(lan, server, lan.client, order="fixed")
    found = finding(lan, lan.register(NEIGHBOURS))
    assert found["state"] == "ok" and "`order`" in found["message"] and 100 in column(found, "observed").values(), found


def test_mixed_address_families(server, lan):
    start(lan, server, lan.client)
    found = finding(lan, lan.register({"10.0.0.5": 1, "fd00::5": 1}))
    assert found["state"] == "warning" and found["message"].endswith("skips instances without such an address: 1")


@pytest.mark.parametrize("cache", ["dnsmasq", *(pytest.param(name, marks=pytest.mark.soak)
                                                for name in ("systemd-resolved", "named"))])
def test_local_cache_is_explained_without_a_warning(server, lan, cache):
    start(lan, server, lan.remote)
    lan.start_cache(cache, lan.client)
    found = finding(lan, lan.register({**NEIGHBOURS, **WEIGHTED}))
    assert found["state"] == "ok" and "a cache reuses each response for 600 s" in found["message"], found


@pytest.mark.soak
@pytest.mark.parametrize("cache", ["dnsmasq", "unbound", "systemd-resolved"])
def test_expiring_responses_raise_no_false_alarm(server, lan, cache):
    start(lan, server, lan.remote, ttl="1s")
    lan.start_cache(cache, lan.client)
    found = finding(lan, lan.register(WEIGHTED), "--timeout", "20s")
    assert found["state"] == "ok", found


def test_shuffling_cache(server, lan):
    start(lan, server, lan.client, answer="all")
    lan.start_cache("dnsmasq", lan.client)
    found = finding(lan, lan.register({"10.1.0.5": 99, "10.1.0.6": 1}))
    assert "a cache that shuffles addresses" in found["advice"], found


def test_client_behind_a_cache_on_another_host(server, lan):
    lan.start_server(server, lan.remote, {"dns.ttl": "10m", "service repaired.answer": "one"})
    lan.start_cache("unbound", lan.remote)
    assert_warning(finding(lan, lan.register(NEIGHBOURS)), "a cache hides this host's address", "--answer one")
    assert finding(lan, lan.register(NEIGHBOURS, "repaired"))["state"] == "ok"


@pytest.mark.parametrize("cache", ["unbound", *(pytest.param(name, marks=pytest.mark.soak)
                                                for name in ("dnsmasq", "named"))])
def test_only_the_remote_cache_is_known(server, lan, cache):
    start(lan, server, lan.remote)
    lan.start_cache(cache, lan.remote)
    lan.register(WEIGHTED, "web", "PRIORITY", 1)
    found = finding(lan, lan.register(NEIGHBOURS, "web"), knows_server=False)
    assert_warning(found, "a cache hides this host's address", "--answer one")
    assert column(found, "configured") == dict.fromkeys(NEIGHBOURS, 25)
    assert finding(lan, lan.register(WEIGHTED), knows_server=False)["state"] == "ok"


def test_static_name_has_no_weights(server, lan):
    zone = lan.client.write("zone", "".join(f"static A {address}\n" for address in NEIGHBOURS))
    start(lan, server, lan.client, zone_file=zone)
    findings = json.loads(doctor(lan, "--json", "static.service.local"))
    assert [f["state"] for f in findings if f["check"] in ("lookup", "balance")] == ["ok"], findings


def test_nscd(server, lan):
    start(lan, server, lan.client)
    etc = lan.client.write("etc/nscd.conf", "enable-cache hosts yes\npositive-time-to-live hosts 3600\n").parent
    lan.client.wrapper[-2] = f"mount -t overlay -o lowerdir={etc}:/etc overlay /etc && {lan.client.wrapper[-2]}"
    lan.client.start("nscd", "-F")
    with contextlib.chdir(lan.client.directory), socket.socket(socket.AF_UNIX) as s:
        wait_until(lambda: s.connect_ex("run/nscd/socket") == 0, what="nscd listens")
    assert_warning(finding(lan, lan.register(NEIGHBOURS)), "nscd reuses one result", "enable-cache hosts no")
