"""Resolvers and other clusters avoid a server with old data, but use it if there is no better one.

The cluster has the default settings, so a server becomes stale after 10 s. One test therefore goes through all
stages."""

import contextlib
import re

import pytest

import cluster_faults
import hosts
from cluster_backends import call
from cluster_clients import History
from cluster_failures import add_rule
from dns_client import DnsClient, extended_error
from local_resolver import LocalResolver
from waiting import wait_until

EDE_STALE = 3
LOOKUPS = 100
DC1 = "dc1.service.local"
BEFORE = {"web": ["10.0.0.1"], "gone": ["10.0.0.2"], "db": ["10.0.0.3", "10.0.0.4"]}
AFTER = {"web": ["10.0.0.11"], "gone": [], "db": ["10.0.0.4"], "new": ["10.0.0.12"]}


class Site(cluster_faults.NamespaceCluster):
    """Three servers with their etcd members, and an application host."""

    def options(self, store, host):
        return {"store.type": "etcd", "etcd.endpoints": self.endpoints(host), "etcd.node": f"node{host.number}"}

    def call(self, n, *words):
        return call(self.nodes[n], History(0, 0), *words)

    def register(self, n, service, address):
        self.call(n, "REGISTER", service, address, 80, "ID", address.replace(".", "-"), "TTL", 0)

    def is_stale(self, n):
        response = DnsClient(f"{self.nodes[n].address}:53").query("service.local", "SOA", use_edns=0)
        return extended_error(response) == (EDE_STALE, "")

    def queries(self):
        """Returns how many DNS queries each server has had."""
        texts = [self.call(n, "INFO", "dns") for n in range(len(self.nodes))]
        return [int(re.search(r"^queries:(\d+)", text, re.M)[1]) for text in texts]

    def queries_during(self, act):
        before = self.queries()
        act()
        return [after - earlier for earlier, after in zip(before, self.queries())]


@pytest.fixture
def site():
    if reason := hosts.skip_reason() or cluster_faults.skip_reason():
        pytest.skip(reason)
    with contextlib.closing(Site()) as site:
        site.start()
        with site.backend_host:
            yield site


def wrong_lookups(client, domain="service.local", **query):
    """Returns the wrong results among LOOKUPS lookups."""
    names = list(AFTER) * (LOOKUPS // len(AFTER))
    results = [(name, sorted(client.query_records(f"all.{name}.{domain}", **query))) for name in names]
    return [(name, addresses) for name, addresses in results if addresses != AFTER[name]]


def make_first_server_the_nearest(site, resolver, dc2):
    """The others respond late to the queries by which their distance is measured."""
    for node in site.nodes[1:]:
        node.pause()
    for n in range(LOOKUPS):
        resolver.query(f"unknown-{n}.service.local")
        dc2.query(f"unknown-{n}.{DC1}")
    for node in site.nodes[1:]:
        node.resume()


def state_of_first_server(dc2):
    """Also gives dc2 a reason to ask its upstreams."""
    dc2.query(f"web.{DC1}")
    return dc2.call("INFO", "forward")["upstream_0"]["state"]


def deploy(site):
    site.register(1, "web", "10.0.0.11")
    site.register(1, "new", "10.0.0.12")
    site.call(1, "DEREGISTER", "web", "10-0-0-1")
    site.call(1, "DEREGISTER", "gone", "10-0-0-2")
    site.call(1, "DRAIN", "db", "10-0-0-3")


@pytest.mark.seconds(180)
def test_stale_server_is_a_last_resort(site, server, tmp_path):
    addresses = [node.address for node in site.nodes]
    for service, instances in BEFORE.items():
        for address in instances:
            site.register(1, service, address)
    dc2 = server(options={"server.workers": 1, "dns.failover": DC1, f"forward {DC1}.upstreams": ",".join(addresses),
                          f"forward {DC1}.remote_domain": "service.local"})

    with LocalResolver(tmp_path, addresses, "127.0.0.1") as local:
        resolver = local.server
        wait_until(lambda: DnsClient(f"{addresses[0]}:53").query_records("db.service.local"))
        make_first_server_the_nearest(site, resolver, dc2)

        # That server loses the others.
        reconnect = add_rule(site.hosts[0], f"ip saddr {{ {', '.join(addresses[1:])} }} drop", "input")
        deploy(site)
        wait_until(lambda: site.is_stale(0), what="the first server is stale")
        assert wrong_lookups(resolver) == []
        assert wrong_lookups(resolver, use_edns=0) == []
        assert wrong_lookups(resolver, tcp=True) == []
        assert wrong_lookups(dc2, DC1) == []
        assert dc2.query_records("web.service.local") == AFTER["web"]
        assert site.queries_during(lambda: wrong_lookups(resolver))[0] <= 2
        assert state_of_first_server(dc2) == "stale"
        reconnect()
        wait_until(lambda: state_of_first_server(dc2) == "up", what="the first server is trusted again")

        # The opposite error: etcd stops, and all servers are stale.
        for member in site.etcd.members:
            member.kill()
        wait_until(lambda: all(site.is_stale(n) for n in range(3)), what="all servers are stale")
        assert wrong_lookups(resolver) == [] and wrong_lookups(dc2, DC1) == []
        assert sum(site.queries_during(lambda: wrong_lookups(resolver))) <= LOOKUPS + 3

        # Only the first server is left, and the resolver has never had the name.
        site.hosts.cut(1)
        site.hosts.cut(2)
        assert resolver.query_records("new.service.local") == AFTER["new"]
        assert wrong_lookups(resolver) == []
