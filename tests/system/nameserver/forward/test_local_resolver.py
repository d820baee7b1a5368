"""The local resolver of an application host gives the answers that the servers would give, and outlasts them."""

import collections
import json
import os
import pathlib
import signal

import pytest

from forwarding_host import UPSTREAM, host_with_upstream
from hosts import NETWORK
from local_resolver import LocalResolver
from tools import built_in_path
from upstream import ADDRESS, Upstream

SERVERS = [f"{NETWORK}{n}" for n in (11, 12, 13)]
CONFIG = f"[region near]\nsubnets = {NETWORK}0/24\nfallback = far\n[region far]\nsubnets = 10.2.0.0/16\n"
WEB = "web.service.local"


@pytest.fixture
def site(server, tmp_path):
    """Yields three servers, the local resolver and the host's own upstream."""
    with host_with_upstream(tmp_path), Upstream(host=UPSTREAM, port=53) as upstream:
        servers = [server(dns=f"{address}:53", config=CONFIG, options={"server.workers": 1}) for address in SERVERS]
        with LocalResolver(tmp_path, SERVERS, UPSTREAM) as local:
            yield servers, local.server, upstream


def everywhere(servers, *command):
    for s in servers:
        s.call(*command)


def first_addresses(s, count=600):
    return collections.Counter(s.query(WEB).answer[0][0].address for _ in range(count))


@pytest.mark.parametrize("instances, failed, share", [
    ({f"{NETWORK}21": 9, f"{NETWORK}22": 1}, [], 0.9),
    ({f"{NETWORK}21": 1, "10.2.0.1": 1}, [], 1),
    ({f"{NETWORK}21": 1, f"{NETWORK}22": 1, "10.2.0.1": 1}, [f"{NETWORK}22"], 5 / 7),
], ids=["weights", "regions", "spillover"])
@pytest.mark.extended
def test_shares_are_those_of_the_servers(site, instances, failed, share):
    servers, local, _ = site
    for address, weight in instances.items():
        everywhere(servers, "REGISTER", "web", address, 80, "WEIGHT", weight, "CHECK", "ttl 1h initial=passing")
    for address in failed:
        everywhere(servers, "REPORT", "web", f"{address}.80".replace(".", "-"), "critical")
    for s in (servers[0], local):
        assert first_addresses(s)[f"{NETWORK}21"] / 600 == pytest.approx(share, abs=0.08)


def test_the_next_lookup_follows_a_failover(site):
    servers, local, _ = site
    for n in range(21, 31):
        everywhere(servers, "REGISTER", "web", f"{NETWORK}{n}", 80, "ID", "only")
        assert local.query_records(WEB) == [f"{NETWORK}{n}"]
        everywhere(servers, "DEREGISTER", "web", "only")
        assert local.query_records(WEB) == []


def test_names_resolve_while_the_servers_freeze(site):
    servers, local, upstream = site
    everywhere(servers, "REGISTER", "web", f"{NETWORK}21", 80)
    try:
        for n, s in enumerate(servers):
            assert local.query_records(WEB) == [f"{NETWORK}21"]
            s.signal(signal.SIGSTOP)
            assert local.query_records(f"www{n}.example.org") == [ADDRESS]
        response = local.query(WEB, use_edns=0)
        assert (response.answer[0].ttl, response.answer[0][0].address) == (1, f"{NETWORK}21")
    finally:
        for s in servers:
            s.signal(signal.SIGCONT)
    assert len(upstream.queries) == 3 and all(s.call("INFO", "forward")["forward_queries"] == 0 for s in servers)


@pytest.mark.parametrize("has_run_before", [False, True], ids=["nothing stored", "a stored response"])
def test_doctor_does_not_take_the_resolver_for_a_server(site, tmp_path, has_run_before):
    servers, local, _ = site
    root = tmp_path / "root"
    config = pathlib.Path(f"{root}{built_in_path(os.environ['ROLLCALL'], '/resolver/rollcalld.conf')}")
    for path, text in (config, ""), (root / "etc/resolv.conf", (tmp_path / "resolv.conf").read_text()):
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)

    def first_finding():
        return json.loads(local.cli("-s", "127.0.0.1:1", "doctor", "--json", "--root", root, check=False).stdout)[0]

    if has_run_before:
        assert first_finding()["state"] == "warning"  # A host may use only the servers' DNS.
    for s in servers:
        s.stop()
    finding = first_finding()
    assert finding["state"] == "error" and "systemctl start rollcalld" in json.dumps(finding)
