"""Who uses a service, as `rollcall queries --callers`, CALLERS and /v1/callers tell it."""
import json
import time

import dns.message
import dns.query
import pytest

import hosts
from http_client import http_request
from listing import pairs
from ports import free_port
from waiting import TIMEOUT_S, wait_until

ZONE = "$TTL 60\nshop CNAME front\nfront CNAME target\n"


@pytest.fixture(scope="module")
def shared(module_server):
    """Each test uses services of its own. One worker, so that all queries pass the same filter."""
    return module_server(files={"zone": ZONE}, options={
        "server.workers": 1, "dns.domain": "service.local, service.consul", "dns.zone_file": "{directory}/zone,",
        "http.datacenter": "dc1", "forward dc2.service.local.upstreams": f"127.0.0.1:{free_port()}",
        "forward dc2.service.local.remote_domain": "service.local"})


def now_us():
    return time.time_ns() // 1000


def ask(s, source, name, rdtype="A", tcp=False):
    send = dns.query.tcp if tcp else dns.query.udp
    return send(dns.message.make_query(name, rdtype), s.dns.host, port=s.dns.port, source=source, timeout=TIMEOUT_S)


def register(s, service, *args):
    s.call("REGISTER", service, "127.0.0.200", 0, "ID", "a", "TTL", "1h", *args)


def callers(s, *args):
    return json.loads(s.cli("queries", "--callers", "--json", *args).stdout)


def clients(s, service):
    return [caller["client"] for caller in callers(s, service)["callers"]]


def test_all_interfaces_list_the_earlier_callers_with_their_hosts(shared):
    register(shared, "web")
    shared.register_host("app1", "127.0.0.5")
    before_us = now_us()
    ask(shared, "127.0.0.5", "web.service.local")
    between_us = now_us()
    ask(shared, "127.0.0.6", "web.service.local")
    ask(shared, "127.0.0.7", "webs.service.local")

    result = callers(shared, "web")
    newer, older = (caller["time_us"] for caller in result["callers"])
    assert result["since_us"] < before_us <= older <= between_us <= newer <= now_us()
    assert result == {"since_us": result["since_us"], "complete": True, "callers": [
        {"client": "127.0.0.6", "time_us": newer}, {"client": "127.0.0.5", "host": "app1", "time_us": older}]}
    assert json.loads(http_request(shared, "GET", "/v1/callers/web")[2]) == result
    assert [pairs(caller) for caller in pairs(shared.call("CALLERS", "WEB"))["callers"]] == result["callers"]
    assert callers(shared, "web.service.local") == result
    rows = [line.split()[:2] for line in shared.cli("queries", "--callers", "web").stdout.splitlines()]
    assert rows[:3] == [["CLIENT", "HOST"], ["127.0.0.6", "-"], ["127.0.0.5", "app1"]]

    wait_until(lambda: ask(shared, "127.0.0.5", "web.service.local") and clients(shared, "web")[0] == "127.0.0.5")
    assert clients(shared, "web") == ["127.0.0.5", "127.0.0.6"]


@pytest.mark.parametrize("network", [1, 2], ids=["plain", "beside the query log"])
def test_every_name_of_a_service_counts(shared, network):
    service = f"my_db{network}"
    register(shared, service, "TAG", "blue", "PORT", "admin", 81)
    if network == 2:
        shared.call("QUERIES", "*")
    queries = [(f"{name}.service.local", "A") for name in (
        service, service.upper().replace("_", "-"), f"blue.{service}", f"a.{service}", f"all.{service}",
        f"peers.{service}", f"missing.{service}", f"{service}.dc1")]
    queries += [(f"{name}.service.local", "SRV") for name in (
        f"_{service}._tcp", f"_{service}._blue", f"_admin._tcp.{service}")]
    queries += [(f"{service}.service.consul", "AAAA"), (f"{service}.service.local", "A", True)]
    sources = [f"127.0.{network}.{i + 1}" for i in range(len(queries))]
    for source, query in zip(sources, queries):
        ask(shared, source, *query)
    assert clients(shared, service) == sources[::-1]


def test_an_alias_in_a_zone_file_counts_for_its_target(shared):
    register(shared, "target")
    assert len(ask(shared, "127.0.0.5", "shop.service.local").answer) == 3
    assert clients(shared, "target") == clients(shared, "shop") == ["127.0.0.5"]


def test_own_lookups_do_not_count_and_hide_no_real_one(shared):
    register(shared, "tested")
    shared.doctor("tested")
    shared.cli("explain", "tested")
    assert http_request(shared, "GET", "/v1/query?name=tested.service.local")[0] == 200
    assert callers(shared, "tested")["callers"] == []
    text = shared.cli("queries", "--callers", "tested").stdout
    assert text.startswith("No DNS client has asked since 2") and "exports" in text and "unused" not in text

    assert "127.0.0.200" in shared.cli("internal", "dns", shared.dns.host, shared.dns.port, "tested.service.local",
                                       "A").stdout
    shared.query("tested.service.local")
    assert clients(shared, "tested") == ["127.0.0.1"]


def test_a_retired_service_keeps_its_callers_through_a_flood_of_names(server):
    s = server(options={"server.workers": 1})
    register(s, "cart")
    register(s, "quiet")
    since_us = callers(s, "quiet")["since_us"]
    ask(s, "127.0.0.5", "cart.service.local")
    s.call("DEREGISTER", "cart", "a")
    ask(s, "127.0.0.6", "cart.service.local")

    packet = dns.message.make_query("xxxxx.service.local", "A").to_wire()
    with s.dns.udp_socket() as client:
        for first in range(0, 3000, 50):
            for number in range(first, first + 50):
                client.send(packet.replace(b"xxxxx", b"%05d" % number))
            for _ in range(50):
                client.recv(2048)
    ask(s, "127.0.0.7", "quiet.service.local")

    assert clients(s, "cart") == ["127.0.0.6", "127.0.0.5"]
    assert clients(s, "quiet") == ["127.0.0.7"] and callers(s, "quiet")["since_us"] == since_us
    flooded = [callers(s, name) for name in ("00000", "02999")]
    forgotten = [result for result in flooded if not result["callers"]]
    assert forgotten and all(result["since_us"] > since_us for result in forgotten)


@pytest.mark.parametrize("args, status, cause", [
    ([], 2, "needs the name of a service"), (["web", "--top"], 2, "cannot be combined"),
    (["*"], 1, "invalid"), (["example.com"], 1, "dot"), (["wbe"], 0, "wbe has no instances")])
def test_a_wrong_name_does_not_pass_for_an_idle_service(shared, args, status, cause):
    done = shared.cli("queries", "--callers", *args, check=False)
    assert done.returncode == status and cause in done.stderr


def test_a_restart_begins_a_new_list_which_has_ipv6_clients_too(server):
    s = server(dns="[::1]:0")
    ask(s, "::1", "web.service.local")
    assert clients(s, "web") == ["::1"]
    before_us = now_us()
    s.restart()
    result = callers(s, "web")
    assert result["callers"] == [] and result["since_us"] > before_us


def test_the_client_merges_the_nodes_and_fails_without_one(cluster, start_network):
    start_network(1)
    roaming = f"{hosts.NETWORK}1"
    a, b = cluster(nodes=2)
    wait_until(lambda: len(a.call("NODES")) == 2)
    for node, source in (a, roaming), (a, "127.0.0.1"), (b, "127.0.0.1"), (b, roaming):
        ask(node, source, "web.service.local")
    result = callers(a, "web")
    assert [(caller["client"], caller.get("host")) for caller in result["callers"]] == \
        [(roaming, None), ("127.0.0.1", "n1"), ("127.0.0.1", "n0")]
    of_nodes = [json.loads(http_request(node, "GET", "/v1/callers/web")[2]) for node in (a, b)]
    assert result["complete"] and result["since_us"] == max(each["since_us"] for each in of_nodes)
    assert not of_nodes[0]["complete"] and callers(a, "web", "--local") == of_nodes[0]

    b.kill()
    done = a.cli("queries", "--callers", "web", "--json", check=False)
    assert done.returncode == 3 and "node n1" in done.stderr and json.loads(done.stdout) == of_nodes[0]
    assert "incomplete" in a.cli("queries", "--callers", "web", check=False).stdout


def test_a_forgotten_node_takes_its_time_with_it(cluster):
    a, b = cluster(nodes=2)
    ask(b, "127.0.0.1", "web.service.local")
    [caller] = callers(a, "web")["callers"]
    b.stop()
    wait_until(lambda: a.cli("forget", "n1", check=False).returncode == 0)
    result = wait_until(lambda: callers(a, "web", "--local")["complete"] and callers(a, "web"))
    assert result["callers"] == [] and result["since_us"] > caller["time_us"]
