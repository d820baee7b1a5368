"""Load balancing, observed through DNS queries. With a single worker the distribution is exact."""

import random
import socket
from collections import Counter

import dns.message
import dns.query
import pytest

from waiting import wait_until


def first_of(s, name, rdtype, n):
    seen = Counter()
    for _ in range(n):
        answer = s.query_records(name, rdtype)
        seen[answer[0].split()[-1]] += 1
    return seen


@pytest.mark.parametrize("k", [1, 2, 3, 10, 100])
@pytest.mark.parametrize("rdtype", ["A", "SRV"])
def test_equal_instances_come_first_equally_often(server, k, rdtype):
    s = server(options={"server.workers": 1})
    for i in range(k):
        s.call("REGISTER", "web", f"10.0.{i // 250}.{i % 250 + 1}", 80)
    seen = first_of(s, "web.service.local", rdtype, 3 * k)
    assert len(seen) == k and set(seen.values()) == {3}


@pytest.mark.parametrize("rdtype", ["A", "SRV"])
def test_weights_are_exact(server, rdtype):
    s = server(options={"server.workers": 1})
    s.call("REGISTER", "web", "10.0.0.1", 80, "ID", "heavy", "WEIGHT", 3)
    s.call("REGISTER", "web", "10.0.0.2", 80, "ID", "light", "WEIGHT", 1)
    assert sorted(first_of(s, "web.service.local", rdtype, 80).values()) == [20, 60]


def register_weighted(s, weights):
    """Registers an instance for each weight, whose address and port end with its index plus one."""
    for n, weight in enumerate(weights, 1):
        s.call("REGISTER", "web", f"198.51.100.{n},2001:db8::{n}", n, "WEIGHT", weight)


def assert_half_shares(firsts, weights):
    counts = sorted(Counter(firsts).values())
    assert len(counts) == len(weights)
    assert all(count * 2 * sum(weights) >= len(firsts) * weight for count, weight in zip(counts, sorted(weights)))


@pytest.mark.parametrize("rdtype, weights, stride, options", [
    ("A", [1, 1], 2, {}), ("AAAA", [1] * 4, 2, {}), ("SRV", [1, 1], 2, {}), ("A", [1] * 3, 3, {}), ("A", [1, 1], 4, {}),
    ("A", [1, 3], 2, {}), ("SRV", [1, 2], 3, {}), ("A", [1, 1], 2, {"dns.answer": "balanced"}),
    ("A", [1, 1], 2, {"dns.answer": "one"}), ("A", [1, 1], 2, {"server.workers": 4})])
def test_a_program_that_resolves_several_times_reaches_every_instance(server, rdtype, weights, stride, options):
    s = server(options={"server.workers": 1, **options})
    register_weighted(s, weights)
    query = dns.message.make_query("web.service.local", rdtype)
    with socket.socket(type=socket.SOCK_DGRAM) as sock:  # One socket stays with one worker.
        sock.setblocking(False)
        firsts = [dns.query.udp(query, "127.0.0.1", 60, s.dns.port, sock=sock).answer[0][0]
                  for _ in range(20 * sum(weights) * stride)]
    for offset in range(stride):
        assert_half_shares(firsts[offset::stride], weights)


def test_retries_over_tcp_begin_with_every_instance(server):
    s = server(options={"server.workers": 1})
    register_weighted(s, [1] * 32)
    query = dns.message.make_query("all.web.service.local", "A")
    results = [dns.query.udp_with_fallback(query, "127.0.0.1", 60, s.dns.port) for _ in range(10 * 32)]
    assert all(is_tcp for _, is_tcp in results)
    assert_half_shares([response.answer[0][0] for response, _ in results], [1] * 32)


def test_glibc_reaches_each_of_26_addresses(server, lone_host):
    """glibc repeats the lookup with a larger buffer."""
    s = server(dns="127.0.0.1:53", options={"server.workers": 1}, through=lone_host.wrapper)
    for n in range(26):
        s.call("REGISTER", "web", f"198.51.100.{n + 1}", 80)
    lines = lone_host.output("getent", "-A", "ahosts", *[s.name("web")] * 260).splitlines()
    assert_half_shares([line.split()[0] for line in lines if s.name("web") in line], [1] * 26)


def test_every_second_pick_reaches_every_instance(server):
    s = server()
    register_weighted(s, [1, 1])
    assert_half_shares([str(s.call("PICK", "web")) for _ in range(80)][::2], [1, 1])


@pytest.mark.parametrize("answer", ["auto", "balanced"])
def test_first_lookups_of_a_name_advance_by_one_place(server, answer):
    s = server(options={"server.workers": 1, "dns.answer": answer})
    for service, k in enumerate([2, 3, 4, 5] * 3):
        for n in range(k):
            s.call("REGISTER", f"s{service}", f"198.51.100.{n + 1}", 80)
        firsts = [int(s.query_records(s.name(f"s{service}"))[0].split(".")[-1]) for _ in range(32)]
        assert {(after - before) % k for before, after in zip(firsts, firsts[1:])} == {1}


def test_a_and_aaaa_pairs_rotate_independently(server):
    s = server(options={"server.workers": 1})
    for i in range(2):
        s.call("REGISTER", "dual", f"10.0.0.{i + 1},2001:db8::{i + 1}", 80)
    v4, v6 = Counter(), Counter()
    for _ in range(20):
        v4[s.query_records("dual.service.local", "A")[0]] += 1
        v6[s.query_records("dual.service.local", "AAAA")[0]] += 1
    assert set(v4.values()) == {10} and set(v6.values()) == {10}


def test_shared_address_gets_the_sum_of_the_weights(server):
    s = server(options={"server.workers": 1})
    for port in (80, 81, 82):
        s.call("REGISTER", "web", "10.0.0.1", port)
    s.call("REGISTER", "web", "10.0.0.2", 80)
    assert first_of(s, "web.service.local", "A", 40) == {"10.0.0.1": 30, "10.0.0.2": 10}
    assert sorted(s.query_records("all.web.service.local", "A")) == ["10.0.0.1", "10.0.0.2"]


def test_update_keeps_the_rotation_index(server):
    s = server(options={"server.workers": 1})
    for i in (1, 2, 3):
        s.call("REGISTER", "web", f"10.0.0.{i}", 80, "ID", f"i{i}")
    seen = Counter()
    for i in range(30):
        seen[s.query_records("web.service.local")[0]] += 1
        s.call("REGISTER", "web", "10.0.0.3", 80, "ID", "i3", "META", "n", i)  # update after each query
    assert set(seen.values()) == {10}


@pytest.mark.parametrize("mode,limit,count", [("auto", 0, 20), ("one", 0, 1), ("all", 0, 20), ("balanced", 0, 8),
                                              ("auto", 3, 3), ("all", 8, 8), ("balanced", 12, 12)])
def test_answer_modes(server, mode, limit, count):
    s = server(config=f"[service web]\nanswer = {mode}\nmax_answers = {limit}\n")
    for i in range(20):
        s.call("REGISTER", "web", f"127.1.0.{i + 1}", 80)  # these sort alike on every host
    assert len(s.query_records("web.service.local")) == count
    assert len(s.query_records("all.web.service.local")) == 20


def test_narrowed_response_names_the_complete_set(server):
    s = server(options={"dns.answer": "balanced"})
    for i in range(200):
        s.call("REGISTER", "web", f"127.0.0.{i + 1}", 80, "TAG", "v1.2" if i < 20 else "old")
    for name, count in (("web.service.local", 200), ("v1.2.web.service.local", 20)):
        assert f"(balanced subset of all.{name}" in s.dns.dig(name)
        assert "EDE" not in s.dns.dig(f"all.{name}")
        assert len(set(s.dns.dig("+noedns", "+short", f"all.{name}").split())) == count  # retries over TCP, like glibc


@pytest.mark.parametrize("listen", ["0.0.0.0:0", "127.0.0.1:0, 127.0.0.2:0, 127.0.0.3:0"])
def test_copies_of_a_query_receive_the_same_address(server, listen):
    """musl sends each query to all name servers from one socket, and any of the responses may arrive first."""
    s = server(dns=listen, options={"server.workers": 1, "dns.answer": "balanced"})
    for i in (1, 2, 3):
        s.call("REGISTER", "web", f"198.51.100.{i}", 80)
    ports = [int(address.rsplit(":", 1)[1]) for address in s.ready["dns"]] * 3
    seen = Counter()
    for number in range(30):
        query = dns.message.make_query("web.service.local", "A", id=number)
        with socket.socket(type=socket.SOCK_DGRAM) as sock:
            sock.setblocking(False)
            firsts = {dns.query.udp(query, f"127.0.0.{i + 1}", 60, ports[i], sock=sock).answer[0][0]
                      for i in random.sample(range(3), 3)}
        assert len(firsts) == 1
        seen.update(firsts)
    assert list(seen.values()) == [10, 10, 10]


def test_local_clients_stay_balanced_when_the_host_joins_a_subnet(server, tmp_path, lone_host):
    addresses = [f"172.16.0.{i}" for i in (21, 22, 23, 24)]
    (tmp_path / "resolv.conf").write_text("nameserver 127.0.0.1\n")
    lone_host.run("ip", "link", "add", "eth0", "up", "type", "veth", "peer", "name", "eth1")
    lone_host.run("ip", "address", "add", "fd00::20/64", "dev", "eth0")  # glibc sorts only on a host with IPv6
    s = server(dns="127.0.0.1:53", options={"server.workers": 1, "dns.answer": "balanced"}, through=lone_host.wrapper)
    for address in addresses:
        s.call("REGISTER", "web", address, 80)

    def resolve():
        return [line.split()[0] for line in lone_host.output("getent", "ahostsv4", s.name("web")).splitlines()]

    assert set(resolve()) == set(addresses)
    lone_host.run("ip", "address", "add", "172.16.0.20/24", "dev", "eth0")
    wait_until(lambda: set(resolve()) < set(addresses))
    assert sorted(resolve()[0] for _ in addresses) == addresses


def test_srv_weights_keep_their_ratio_when_divided_by_256(server):
    s = server()
    for registered, published in (([10, 10], [10, 10]), ([10, 90], [2560, 23040]), ([1, 255], [256, 65280]),
                                  ([100, 900], [256, 2304]), ([512, 1024], [512, 1024]), ([301, 600], [32809, 65400]),
                                  ([1, 65535], [1, 65535])):
        for i, weight in enumerate(registered):
            s.call("REGISTER", "web", f"198.51.100.{i + 1}", 80, "WEIGHT", weight)
        assert sorted(int(record.split()[1]) for record in s.query_records("web.service.local", "SRV")) == published


def test_order_fixed(server):
    s = server(config="[service web]\norder = fixed\n")
    for i in (1, 2, 3):
        s.call("REGISTER", "web", f"10.0.0.{i}", 80)
    assert first_of(s, "web.service.local", "A", 12) == {"10.0.0.1": 12}


def test_order_random_is_weighted(server):
    s = server(config="[service web]\norder = random\n")
    s.call("REGISTER", "web", "10.0.0.1", 80, "WEIGHT", 3)
    s.call("REGISTER", "web", "10.0.0.2", 80)
    seen = first_of(s, "web.service.local", "A", 1000)
    assert 650 < seen["10.0.0.1"] < 850  # 750 expected; 100 is more than seven standard deviations


@pytest.mark.parametrize("policy,expected",
                         [("nodata", ("NOERROR", 0)), ("nxdomain", ("NOERROR", 0)), ("all", ("NOERROR", 2))])
def test_on_empty(server, policy, expected):
    s = server(config=f"[service web]\non_empty = {policy}\n")
    for i in (1, 2):
        s.call("REGISTER", "web", f"127.1.0.{i}", 80, "ID", f"i{i}", "CHECK", "ttl 1h")
        s.call("REPORT", "web", f"i{i}", "CRITICAL")
    # The names i1.web and i2.web still exist, so web cannot be NXDOMAIN (RFC 8020).
    assert (s.dns.rcode("web.service.local"), len(s.query_records("web.service.local"))) == expected


def test_on_empty_nxdomain_without_subdomains(server):
    s = server(config="[service web]\non_empty = nxdomain\n[service api]\n")
    assert s.dns.rcode("web.service.local") == "NXDOMAIN"
    assert s.dns.rcode("api.service.local") == "NOERROR"
