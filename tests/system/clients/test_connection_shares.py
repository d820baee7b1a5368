"""With balanced responses, the connections that backends accept follow the weights, whichever way a client resolves
the name. `make check` runs a sample and `make soak` the rest. ROLLCALL_SEED repeats the random address plans of an
earlier run. Java's own cache is disabled. Behind a cache, the sampling error is a few percentage points.

To print the figures for docs/performance.md, run this as root in the build directory:

    ../tests/system/run ../tests/system/clients/test_connection_shares.py -s -m 'soak or not soak'
"""

import contextlib
import ipaddress
import itertools
import math
import os
import random

import pytest

from connection_counter import CLIENTS, Backends, Programs
from lan import Lan

pytestmark = pytest.mark.third_party

SEED = int(os.environ["ROLLCALL_SEED"])
CONNECTIONS, FILLS = 400, 200
CONNECTIONS_PER_FILL = 3  # Some caches reorder only the responses that follow the first one.

# The client has the addresses 10.0.0.20/24 and fd00::20/64.
PLANS = {
    "neighbours": {"10.0.0.21": 1, "10.0.0.22": 1, "10.0.0.23": 1, "10.0.0.24": 1},
    "canary": {"10.0.0.5": 99, "10.0.0.21": 1},
    "routed": {"10.0.0.5": 1, "10.0.1.5": 1, "10.9.0.5": 1},
    "ipv6": {"fd00::5": 1, "fd00::21": 1, "fd00::70": 1, "fd00::200": 1},
    "routed_canary": {"10.1.0.5": 99, "10.1.0.6": 1},
}
PATHS = list(itertools.product(("client", "remote"), ("direct", "systemd-resolved", "dnsmasq", "unbound")))
SAMPLE = {
    *(("client", "direct", "glibc", plan) for plan in PLANS),
    *(("client", "direct", client, "neighbours") for client in ("java", "node")),
    *(("remote", "direct", client, "ipv6") for client in ("glibc", "musl")),
    ("remote", "direct", "glibc", "routed"),
    ("remote", "systemd-resolved", "glibc", "neighbours"),
    ("client", "dnsmasq", "musl", "canary"),
    ("remote", "unbound", "glibc", "routed_canary"),
}
MATRIX = [*((*path, client, plan) for path in PATHS for client in CLIENTS for plan in PLANS),
          ("client", "named", "glibc", "routed_canary")]


def case(values, is_sampled):
    return pytest.param(*values, marks=[] if is_sampled else [pytest.mark.soak])


def start_path(lan, make_server, server_host, cache):
    lan.start_server(make_server, getattr(lan, server_host))
    if cache != "direct":
        lan.start_cache(cache, lan.client)


@pytest.fixture(scope="module")
def programs(tmp_path_factory):
    return Programs(tmp_path_factory.mktemp("programs"))


@pytest.fixture(scope="module")
def shared_lan(module_server, tmp_path_factory):
    """Yields a function that returns the network for a path. Consecutive tests of one path share it."""
    current = {}

    def get(*path):
        if path not in current:
            current.clear()
            cleanup.close()
            lan = cleanup.enter_context(contextlib.closing(Lan(tmp_path_factory.mktemp("lan"))))
            start_path(lan, module_server, *path)
            current[path] = lan
        return current[path]

    with contextlib.ExitStack() as cleanup:
        yield get


@pytest.fixture
def lan(tmp_path):
    with contextlib.closing(Lan(tmp_path)) as network:
        yield network


def assert_shares(lan, programs, client, weights, connections=CONNECTIONS):
    """Allows 2 percentage points, or behind a cache four standard deviations of a sample of FILLS responses."""
    name, process = lan.register(weights), programs.process(lan.client, client)
    if len(set(weights.values())) == 1:  # unequal weights are balanced by default
        with lan.server_host:
            lan.server.cli("set", name.split(".")[0], "--answer", "balanced")
    with Backends(lan.remote, weights) as backends:
        if lan.cache is None:
            backends.serve(process, name, connections)
        else:
            for _ in range(FILLS):
                lan.flush_cache(name)
                backends.serve(process, name, CONNECTIONS_PER_FILL)
    assert backends.n_failed == 0
    shares = {address: weight / sum(weights.values()) for address, weight in weights.items()}
    errors = {address: abs(backends.accepted[address] / backends.accepted.total() - share)
              for address, share in shares.items()}
    print(f"\nshares: {lan.server_address} {lan.cache} {client} {100 * max(errors.values()):.1f} points;",
          weights, [backends.accepted[address] for address in weights])
    for address, share in shares.items():
        assert errors[address] <= (4 * math.sqrt(share * (1 - share) / FILLS) if lan.cache else 0.02), address
        assert lan.cache or backends.accepted[address] > 0, address


@pytest.mark.parametrize("server_host, cache, client, plan", [case(row, row in SAMPLE) for row in MATRIX])
def test_connections_follow_the_weights(shared_lan, programs, server_host, cache, client, plan):
    assert_shares(shared_lan(server_host, cache), programs, client, PLANS[plan])


def random_interfaces(rng):
    v4 = ipaddress.ip_network(rng.choice(["10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16"]))
    v6 = ipaddress.ip_network(rng.choice(["fd00::/8", "2001:db8::/32"]))
    # The last addresses of a subnet belong to the remote host.
    return [f"{network[rng.randrange(network.num_addresses) & ~4 | 1]}/{length}"
            for network, length in ((v4, rng.randint(16, 27)), (v6, 64))]


def random_plan(rng, interface):
    """Returns up to 12 addresses at random distances from the client, inside and outside its subnet."""
    host_bits = interface.max_prefixlen - interface.network.prefixlen
    weights, size, plan = rng.choice([[1], [1, 3], [1, 2, 5, 10]]), rng.randint(2, 12), {}
    while len(plan) < size:
        bits = rng.choice([3, 5, host_bits, host_bits + 2, host_bits + 8])
        address = ipaddress.ip_address(int(interface.ip) ^ rng.getrandbits(bits))
        if address not in (interface.ip, interface.network[0], interface.network[-1]):
            plan[str(address)] = rng.choice(weights)
    return plan


@pytest.mark.parametrize("server_host, cache, clients, n_plans",
                         [case((host, "direct", ["glibc"], 1), True) for host in ("client", "remote")] +
                         [case((*path, CLIENTS, 3 if "direct" in path else 1), False) for path in PATHS])
def test_random_address_plans(server, tmp_path, programs, server_host, cache, clients, n_plans):
    rng = random.Random(f"{SEED} {server_host} {cache} {n_plans}")
    interfaces = random_interfaces(rng)
    print(f"ROLLCALL_SEED={SEED}, client {interfaces}")
    with contextlib.closing(Lan(tmp_path, interfaces)) as lan:
        start_path(lan, server, server_host, cache)
        for client, interface in itertools.product(clients, lan.interfaces * n_plans):
            assert_shares(lan, programs, client, random_plan(rng, interface))


def test_musl_with_two_addresses_of_one_server(server, lan, programs):
    """musl sends each query to all name servers and uses the first response."""
    lan.start_server(server, lan.client, {"server.workers": 1})
    lan.client.write("resolv.conf", "nameserver 127.0.0.1\nnameserver ::1\n")
    assert_shares(lan, programs, "musl", {"10.1.0.5": 1, "10.1.0.6": 1})


@pytest.mark.parametrize("client", [case([client], client == "glibc") for client in ("glibc", "musl", "go", "java")])
def test_failed_connections_before_a_crash_is_detected(server, lan, programs, client):
    """The first backend of each plan refuses connections. Java's Socket tries only the first address."""
    plans = {  # name: (weights, share of failed connections when balanced, if the client tries all addresses)
        "routed": ({f"10.1.0.{n}": 1 for n in (5, 6, 7, 8)}, 0),
        "paired": ({f"10.0.0.{n}": 1 for n in (22, 21, 23, 24)}, 0),
        "nearest": (PLANS["neighbours"], 0.25),
        "weighted": ({"10.1.0.5": 9, "10.1.0.6": 1}, 0.8),
    }
    lan.start_server(server, lan.client, {**{f"service {plan}.answer": "balanced" for plan in plans},
                                          "service weighted-complete.answer": "all"})
    for plan, (weights, share) in plans.items():
        limits = {plan: share + 4 * math.sqrt(share * (1 - share) / CONNECTIONS), f"{plan}-complete": 0}
        for service, limit in limits.items():
            with Backends(lan.remote, list(weights)[1:]) as backends:
                backends.serve(programs.process(lan.client, client), lan.register(weights, service), CONNECTIONS)
            print(f"\nfailed: {client} {service} {backends.n_failed} of {CONNECTIONS}")
            assert client == "java" or backends.n_failed <= limit * CONNECTIONS
