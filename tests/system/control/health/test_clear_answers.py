"""A clear answer of a check is neither overruled nor forgotten. The servers have default settings, and each scenario
runs at once with checks at the server and at agents, standalone and in a cluster."""

import contextlib
import itertools
import json

import pytest

from checked_service import A, B, C, CheckedService, for_each
from http_client import http_request
from ports import free_port
from waiting import wait_until

pytestmark = [pytest.mark.seconds(60), pytest.mark.costly]

PASS, FAIL = (200, 0), (503, 0)


@pytest.fixture
def pair(cluster):
    c = cluster(nodes=0)
    for name in "ab":
        c.add(name, registry=f"127.0.0.1:{free_port()}")  # Agents must find a node again after its restart.
    c[0].wait_log("event=node_joined node=b")
    return c


@pytest.fixture
def services_on(pair, start_agent, tmp_path):
    with contextlib.ExitStack() as stack:
        yield lambda site, nodes: [stack.enter_context(CheckedService(f"{site}-server", nodes)),
                                   stack.enter_context(CheckedService(f"{site}-agent", nodes, start_agent, tmp_path))]


@pytest.fixture
def clustered(pair, services_on):
    return services_on("cluster", pair.nodes)


@pytest.fixture
def services(server, services_on, clustered):
    return services_on("standalone", [server(dev=False, registry=f"127.0.0.1:{free_port()}")]) + clustered


def add_three(web):
    endpoints = [web.add(address, "")[0] for address in (A, B, C)]
    wait_until(lambda: web.has(A, B, C))
    return endpoints


# ── error responses and hangs ──

def test_a_majority_that_answers_503_leaves(services):
    def scenario(web):
        a, b, c = add_three(web)
        b.status = 503
        web.soon_has(A, C)
        c.status = 503
        web.soon(lambda: web.has(A) or any(B in found for found in web.served()), True)
        web.keeps(A)
        a.status = 503  # Without a working instance, an empty name would not help.
        web.soon_has(A, B, C)
        b.status = 200
        web.soon_has(B)
    for_each(services, scenario)


def test_a_majority_that_fails_most_requests_stays_out(services):
    def scenario(web):
        _, b, c = add_three(web)
        b.script, c.script = (itertools.cycle(4 * [FAIL] + [PASS]) for _ in range(2))
        web.soon_has(A)
        web.keeps(A, n_probes=6)
        b.script = iter([PASS])  # A run of successes brings it back only until it fails again.
        web.soon_has(A, B)
        b.script = itertools.cycle(4 * [FAIL] + [PASS])
        web.soon_has(A)
        web.keeps(A)
    for_each(services, scenario)


def test_a_hang_after_slow_responses_does_not_get_the_longest_timeout(services):
    def scenario(web):
        _, b, _ = add_three(web)
        b.script = iter(3 * [(200, 1.2)] + 5 * [PASS] + [(200, 60)])
        wait_until(lambda: b.delay_s == 60 or not web.has(A, B, C))
        assert b.delay_s == 60, "the instance has left for being slow"
        web.soon_has(A, C, n_probes=6)  # A timeout of 10 s would outlast them.
    for_each(services, scenario)


# ── the status 429 ──

def add_roles(vault, options=""):
    """Returns the endpoints of the active instance A and of B, which answers 429."""
    [a], [b] = vault.add(A, f"tag=active {options}"), vault.add(B, f"tag=active {options}", status=429)
    wait_until(lambda: vault.has(A, tag="active") and 429 in b.counts)
    return a, b


@pytest.mark.parametrize("options", ["", "expect=200"])
def test_the_tag_follows_every_switchover(services, options):
    def scenario(vault):
        old, new = add_roles(vault, options)
        for _ in range(3):
            old.status, new.status = 429, 200
            vault.soon_has(new.address, tag="active")
            old, new = new, old
    for_each(services, scenario)


def test_the_tag_moves_if_the_promotion_precedes_the_demotion(services):
    def scenario(vault):
        a, b = add_roles(vault)
        b.status = 200
        wait_until(lambda: vault.has(A, B, tag="active"))
        vault.keeps(A, B, tag="active", n_probes=2)
        a.status = 429
        vault.soon_has(B, tag="active")
    for_each(services, scenario)


def test_429_slows_only_a_check_without_a_tag_or_expect(services):
    def scenario(web):
        plain, *others = web.add(A, "", "tag=active", "expect=200", "expect=429", status=429)
        wait_until(lambda: plain.n_probes)
        web.soon(lambda: [endpoint.n_probes >= 4 for endpoint in others], [True, True, True])
        assert plain.n_probes < 4
    for_each(services, scenario)


def test_a_holder_reports_429_and_keeps_its_tag_until_another_gains_it(services):
    def scenario(vault):
        a, b = add_roles(vault)
        a.status = 429
        vault.soon(lambda: "HTTP 429" in vault.checks(vault.nodes[0], A)[0]["output"], True)
        vault.keeps(A, tag="active")
        b.status = 200
        vault.soon_has(B, tag="active", n_probes=5)
        b.status = 429
        vault.keeps(B, tag="active")
    for_each(services, scenario)


def test_with_expect_a_holder_loses_its_tag_to_429_and_regains_it(services):
    def scenario(vault):
        a, _ = add_roles(vault, "expect=200")
        a.status = 429
        vault.soon_has(tag="active")
        a.status = 200
        vault.soon_has(A, tag="active")
    for_each(services, scenario)


# ── the status of each check ──

def fail_first_of_two_checks(web):
    failing, _ = web.add(A, "", "interval=1h")
    web.add(B, "")
    wait_until(lambda: web.has(A, B))
    failing.status = 503
    web.soon_has(B)
    return failing


def test_a_restart_does_not_fail_the_check_that_passed(services):
    failing = for_each(services, fail_first_of_two_checks)
    for owner in {web.nodes[0] for web in services}:
        owner.restart()

    def recover(web):
        web.keeps(B, n_probes=2)
        failing[web].status = 200
        web.soon_has(A, B)
    for_each(services, recover)


def test_every_node_shows_the_status_of_each_check(clustered):
    def scenario(web):
        def in_consul_api(node):
            entries = json.loads(http_request(node, "GET", f"/v1/health/service/{web.name}")[2])
            [checks] = [entry["Checks"] for entry in entries if entry["Service"]["Address"] == A]
            return [c["Status"] for c in checks if c["ServiceID"]]

        def in_list(node):
            return [c["status"] for c in web.checks(node, A)]

        fail_first_of_two_checks(web)
        for statuses in in_consul_api, in_list:
            web.soon(lambda: [statuses(node) for node in web.nodes], 2 * [["critical", "passing"]])
    for_each(clustered, scenario)


def test_noisy_checks_of_an_instance_that_is_out_cause_no_stream_of_writes(pair, clustered):
    def scenario(web):
        failing, flapping = web.add(A, *2 * ["interval=200ms rise=1 fall=1"])
        web.add(B, "")
        wait_until(lambda: web.has(A, B))
        failing.status = 503
        web.soon_has(B)
        n_probes = failing.n_probes
        failing.script = itertools.cycle([FAIL, (503, 1)])  # an error and a timeout
        flapping.script = itertools.cycle([FAIL, PASS])
        wait_until(lambda: failing.n_probes >= n_probes + 20)  # The first few changes are written.
        revision, n_probes = pair.etcd.revision(), flapping.n_probes
        wait_until(lambda: flapping.n_probes >= n_probes + 40)
        assert pair.etcd.revision() - revision < 15  # The other service and the alerts write too.
    for_each(clustered, scenario)
