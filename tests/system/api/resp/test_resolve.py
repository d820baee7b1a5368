"""RESOLVE returns the instances that a name has in DNS, and REGISTER needs no address."""

import contextlib
import random
import socket

import consul
import pytest
import redis

import hosts
from waiting import stays, wait_until

REGIONS = """
[region eu]
subnets = 127.1.0.0/16, 10.1.0.0/16
[region us]
subnets = 127.2.0.0/16, 10.2.0.0/16
"""
NAMES = ["web", "all.web", "peers.web", "blue.web", "all.blue.web", "peers.blue.web", "i0.web", "red.web", "other"]


def addresses_in_dns(s, name, dual_stack):
    """Omits the IPv6 address of an instance that also has an IPv4 address."""
    found = {*s.query_records(s.name(name), "A"), *s.query_records(s.name(name), "AAAA")}
    return found - dual_stack


@pytest.mark.parametrize("seed", range(6))
def test_each_name_has_the_instances_of_its_address_records(server, seed):
    rng = random.Random(seed)
    mode, on_empty = ("auto", "all")[seed % 3 == 2], ("all", "nodata")[seed % 2]
    s = server(config=f"[dns]\nanswer = {mode}\non_empty = {on_empty}\n")
    dual_stack = {f"2001:db8:1::{k + 1}" for k in range(5)}
    n_found = 0
    for _ in range(40):
        k = rng.randrange(5)
        address = rng.choice([f"10.0.0.{k + 1}", f"2001:db8::{k + 1}", f"10.0.0.{k + 1},2001:db8:1::{k + 1}"])
        s.call("DEREGISTER", "web", f"i{k}")
        s.call("REGISTER", "web", address, 80, "ID", f"i{k}", "PRIORITY", rng.randrange(3), "CHECK", "ttl 1h",
               *rng.choice([(), ("TAG", "blue")]))
        for command in rng.choice([[], ["PASSING"], ["PASSING"], ["CRITICAL"], ["PASSING", "DRAIN"]]):
            s.call(*(("DRAIN", "web", f"i{k}") if command == "DRAIN" else ("REPORT", "web", f"i{k}", command)))
        for name in NAMES:
            listed = [address for address, *_ in s.call("RESOLVE", name)]
            assert sorted(listed) == sorted(addresses_in_dns(s, name, dual_stack)), name
            n_found += len(listed)
    assert n_found > 100


def test_rows_have_the_port_the_id_and_the_weight(server):
    s = server()
    s.call("REGISTER", "user_service", "10.0.0.1", 80, "ID", "a", "WEIGHT", 90, "PORT", "admin", 81)
    s.call("REGISTER", "user_service", "10.0.0.2", 90, "ID", "b", "WEIGHT", 10)
    s.call("REGISTER", "user_service", "10.0.0.3", 80, "ID", "standby", "PRIORITY", 1)
    both = [["10.0.0.1", 80, "a", 9], ["10.0.0.2", 90, "b", 1]]
    for name in "user_service", "User-Service", "user_service.service.local.", "_user_service._tcp":
        assert s.call("RESOLVE", name) == both
    assert s.call("RESOLVE", "_admin._tcp.user_service") == [["10.0.0.1", 81, "a", 1]]
    s.call("OVERRIDE", "user_service", "b", "WEIGHT", 90)
    assert [row[3] for row in s.call("RESOLVE", "user_service")] == [1, 1]

    s.call("REGISTER", "alias", "user_service.service.local", 5432, "ID", "x")
    wait_until(lambda: sorted(s.call("RESOLVE", "alias")) == [["10.0.0.1", 5432, "x", 1], ["10.0.0.2", 5432, "x", 1]])

    s.call("DRAIN", "user_service", "a")
    s.call("DRAIN", "user_service", "b")
    assert s.call("RESOLVE", "user_service") == [["10.0.0.3", 80, "standby", 1]]


def test_a_large_service_is_complete(server):
    s = server()
    with s.redis().pipeline(transaction=False) as pipe:
        for k in range(3000):
            pipe.execute_command("REGISTER", "web", f"10.0.{k // 250}.{k % 250 + 1}", 80)
        pipe.execute()
    assert len({row[2] for row in s.call("RESOLVE", "web")}) == 3000


def test_a_client_gets_its_region_and_the_spillover(server):
    s = server(config=REGIONS)
    for k in range(1, 5):
        s.call("REGISTER", "web", f"10.1.0.{k}", 80, "ID", f"eu{k}", "CHECK", "ttl 1h initial=passing")
    s.call("REGISTER", "web", "10.2.0.1", 80, "WEIGHT", 4, "ADDR", "eu", "198.51.100.1")

    def resolve(client):
        with socket.create_connection(("127.0.0.1", s.registry_port), source_address=(client, 0)) as connection:
            connection.sendall(b"RESOLVE web\r\nQUIT\r\n")
            return {word for word in connection.makefile().read().split() if word.count(".") == 3}

    def in_dns(client):
        return set(s.dns.dig("-b", client, "+short", *["all.web.service.local"] * 200).split())

    assert resolve("127.1.0.9") == in_dns("127.1.0.9") == {f"10.1.0.{k}" for k in range(1, 5)}
    assert resolve("127.2.0.9") == in_dns("127.2.0.9") == {"10.2.0.1"}
    for k in range(2, 5):
        s.call("REPORT", "web", f"eu{k}", "CRITICAL")
    assert resolve("127.1.0.9") == in_dns("127.1.0.9") == {"10.1.0.1", "198.51.100.1"}


@pytest.mark.parametrize("name", ["ns", "www", "service.local", "web.dc2", "web.dc2.service.local", "a..b", ""])
def test_a_name_without_instances_of_this_cluster_is_an_error_and_not_an_empty_list(server, name):
    s = server(config="[forward dc2.service.local]\nupstreams = 127.0.0.1:9\nremote_domain = service.local\n",
               options={"dns.zone_file": "{directory}/zone"}, files={"zone": "www CNAME web\n"})
    s.call("REGISTER", "web", "10.0.0.1", 80)
    with pytest.raises(redis.ResponseError, match="BADARG"):
        s.call("RESOLVE", name)


@pytest.mark.extended
def test_a_node_without_etcd_and_peers_replies_and_then_closes_the_connection(cluster):
    c = cluster(nodes=1)
    c[0].call("REGISTER", "web", "10.0.0.1", 80, "ID", "a")
    client = c[0].redis()

    def connection_id():
        with contextlib.suppress(redis.ConnectionError):
            assert client.execute_command("RESOLVE", "web") == [["10.0.0.1", 80, "a", 1]]
            return client.client_id()

    first = connection_id()
    stays(lambda: connection_id() == first, 6)
    c.etcd.stop()
    second = wait_until(lambda: (found := connection_id()) != first and found)
    assert connection_id() == second  # A new connection is kept for a while.


# ── REGISTER without an address ──

def test_a_local_client_of_a_development_server_gets_loopback(server):
    s = server()
    assert s.call("REGISTER", "web", 8080)[0] == "127-0-0-1-8080"
    assert s.redis_unix().execute_command("REGISTER", "statsd", "8125/udp", "ID", "x", "TAG", "v2")[0] == "x"
    assert s.call("RESOLVE", "v2.statsd") == [["127.0.0.1", 8125, "x", 1]]


@pytest.mark.parametrize("arguments, error", [
    (["10.0.0.5"], "must be a port, or an address that a port follows"),
    (["http"], "must be a port"),
    (["TTL", 30], '"TTL".* must be a port'),
    (["808o", "CHECK", "tcp://"], '"808o".* must be a port'),
    (["10.0.0.5", "ttl", 30], '"10.0.0.5".* an address that a port follows'),
    ([70000], "70000"),
    ([8080, 9090], 'unknown REGISTER option "9090"'),
    ([8080, "10.0.0.5"], 'unknown REGISTER option "10.0.0.5"'),
])
def test_a_mistake_registers_nothing(server, arguments, error):
    s = server()
    with pytest.raises(redis.ResponseError, match=error):
        s.call("REGISTER", "web", *arguments)
    assert s.call("LIST") == []


@pytest.mark.extended
def test_the_address_is_the_one_that_consuls_api_gives(server):
    if reason := hosts.skip_reason():
        pytest.skip(reason)
    network = hosts.Hosts(2)
    here, there = network
    try:
        with here:
            s = server(registry="0.0.0.0:5380", http="0.0.0.0:8500",
                       options={"registry.insecure": "yes", "http.insecure": "yes"})
        for port, (client, to) in enumerate([(here, "127.0.0.1"), (here, here.address), (there, here.address)], 80):
            with client:
                redis.Redis(to, 5380).execute_command("REGISTER", "resp", port)
                consul.Consul(to, 8500).agent.service.register("http", f"http{port}", port=port)
        with here:
            expected = [[here.address, 80], [here.address, 81], [there.address, 82]]
            for service in "resp", "http":
                rows = redis.Redis(port=5380, decode_responses=True).execute_command("RESOLVE", f"peers.{service}")
                assert [row[:2] for row in rows] == expected
            s.stop()
    finally:
        network.close()
