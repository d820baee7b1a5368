"""Cross-cluster failover. The clusters use the same domain, and each appears in the others as a subdomain."""

import json
import subprocess

import dns.rcode
import pytest

from dns_client import extended_error, flags, records
from http_client import http_request
from ports import free_ports
from rollcall_server import Server
from upstream import Upstream, drop
from waiting import wait_until

DOMAIN = "service.local"


class Datacenters:
    """Three single-server clusters, dc1 to dc3. Each fails over to the other two in order. General forwarding is denied
    to the test's clients."""

    def __init__(self, make):
        self.ports = free_ports(3)
        self.make = make
        self.servers = [self.start(i) for i in range(3)]

    def start(self, i):
        others = [n for n in range(3) if n != i]
        options = {"forward.allow": "192.0.2.1", "dns.failover": ",".join(f"dc{n + 1}.{DOMAIN}" for n in others)}
        options["http.datacenter"] = f"dc{i + 1}"
        for n in others:
            options[f"forward dc{n + 1}.{DOMAIN}.upstreams"] = f"127.0.0.1:{self.ports[n]}"
            options[f"forward dc{n + 1}.{DOMAIN}.remote_domain"] = DOMAIN
        return self.make(dns=f"127.0.0.1:{self.ports[i]}", options=options)


@pytest.fixture
def clusters(server):
    return Datacenters(server)


def reason(answer):
    return [o.text for o in answer.options if o.otype == 15][-1]


def test_service_resolves_locally_or_by_failover(clusters):
    dc1, dc2, dc3 = clusters.servers
    dc2.call("REGISTER", "web", "10.2.0.1", 80, "ID", "a2")
    dc3.call("REGISTER", "web", "10.3.0.1", 80, "ID", "a3", "TAG", "v1", "TAG", "_mongodb._tcp")
    # Each remote cluster is a subdomain.
    assert dc1.query_records("web.dc2.service.local") == ["10.2.0.1"] and \
        dc1.query_records("web.dc3.service.local") == ["10.3.0.1"]
    # Without a local instance, the clusters are tried in order and the query name is preserved.
    answer = dc1.query("wEb.service.local", use_edns=0)
    assert [str(r) for r in answer.answer] == ["wEb.service.local. 1 IN A 10.2.0.1"]
    assert reason(answer) == "no local instance: failover to dc2.service.local" and "ra" not in flags(answer)
    # A name that has remote addresses is not NXDOMAIN for any type.
    answer = dc1.query("web.service.local", "AAAA", use_edns=0)
    assert answer.rcode() == dns.rcode.NOERROR and not answer.answer
    assert reason(answer) == "no local instance: failover to dc2.service.local"
    assert dc1.query("web.service.local", "HTTPS").rcode() == dns.rcode.NOERROR
    assert dc1.query_records("v1.web.service.local") == ["10.3.0.1"]  # a tag of a service that is unknown locally
    assert dc1.query_records("_mongodb._tcp.web.service.local") == ["10.3.0.1"]
    assert dc1.query_records("all.web.service.local") == dc1.query_records("ALL.web.service.local") == ["10.2.0.1"]
    assert dc1.query_records("all.v1.web.service.local") == ["10.3.0.1"]
    assert dc1.dns.dig("+short", "SRV", "_web._tcp.service.local") == "0 1 80 a2.web.dc2.service.local.\n"
    assert dc1.query_records("a2.web.dc2.service.local", tcp=True) == ["10.2.0.1"]
    # A local instance takes precedence.
    dc1.call("REGISTER", "web", "10.1.0.1", 80, "ID", "a1")
    assert dc1.query_records("web.service.local") == ["10.1.0.1"]
    dc1.call("DRAIN", "web", "a1")
    assert dc1.query_records("web.service.local") == ["10.2.0.1"]
    assert dc1.query_records("v1.web.service.local", tcp=True) == ["10.3.0.1"]
    # A cluster name cannot be used as a service name.
    with pytest.raises(Exception, match="domain of another cluster"):
        dc1.call("REGISTER", "dc2", "10.1.0.1", 80)


@pytest.mark.parametrize("zone", ["* A 192.0.2.1\n*.apps CNAME web",
                                  "* CNAME other\nother A 192.0.2.1\nx.apps CNAME web",
                                  "* CNAME web"], ids=["address", "other_alias", "own_alias"])
def test_remote_wildcard_does_not_answer_for_a_service_that_is_down(server, zone):
    def make(dns, options):
        return server(dns=dns, files={"zone": zone}, options={**options, "dns.zone_file": "{directory}/zone"})

    dc1, _, dc3 = Datacenters(make).servers
    dc3.call("REGISTER", "web", "10.3.0.1", 80, "TTL", "1h")
    for service in ("web", "db"):
        dc1.call("REGISTER", service, "10.1.0.1", 80, "ID", "a", "TTL", "1h")
        dc1.call("DRAIN", service, "a")
    for _ in range(2):  # The second responses come from the cache.
        for name in ("web", "all.web", "x.apps"):
            assert records(dc1.query(dc1.name(name)), "A") == ["10.3.0.1"]
        assert not dc1.query(dc1.name("db")).answer


def test_peers_names_never_fail_over(clusters):
    dc1, dc2, _ = clusters.servers
    dc2.call("REGISTER", "db", "10.2.0.1", 80, "TAG", "v1", "PORT", "raft", 7000)
    names = [f"{name}.{DOMAIN}" for name in ("peers.v1.db", "_raft._tcp.peers.db", "peers.db")]
    assert [dc1.query_records(name, "SRV") for name in names] == [[], [], []]
    dc1.call("REGISTER", "db", "10.1.0.1", 80, "ID", "a", "CHECK", "ttl 1h")
    assert [dc1.query_records(name, "SRV") for name in names] == [[], [], [f"0 1 80 a.db.{DOMAIN}."]]
    assert dc1.query_records(f"db.{DOMAIN}") == dc1.query_records(f"peers.db.dc2.{DOMAIN}") == ["10.2.0.1"]
    dc2.call("REGISTER", "peers", "10.2.0.2", 80)  # an ordinary service
    assert dc1.query_records(f"peers.{DOMAIN}") == ["10.2.0.2"] and dc1.query_records(f"_peers._tcp.{DOMAIN}", "SRV")


def test_http_query_explains_failover(clusters):
    """The endpoint cannot query other clusters, and must not wait for a response that is never built."""
    dc1 = clusters.servers[0]
    dc1.call("REGISTER", "web", "10.1.0.1", 80, "ID", "a1")
    dc1.call("DRAIN", "web", "a1")
    for name, status, reason in (("web", "NOERROR", "a1 is excluded, draining"),
                                 ("nobody", "NXDOMAIN", "No registered instance or static record")):
        reply = json.loads(http_request(dc1, "GET", f"/v1/query?name={name}.{DOMAIN}")[2])
        assert (reply["status"], reply["answers"]) == (status, 0) and reason in str(reply)
        assert reply["explanation"][-1] == "DNS queries for this name fail over to other clusters."
    assert http_request(dc1, "GET", f"/v1/query?name=web.dc2.{DOMAIN}")[::2] == (
        404, "this name belongs to another cluster and can only be queried over DNS")


def test_mutual_failover_does_not_loop(clusters):
    dc1, dc2, dc3 = clusters.servers
    answer = dc1.query("web.service.local", use_edns=0)
    assert answer.rcode() == dns.rcode.NXDOMAIN and not answer.answer
    assert reason(answer) == "failover found no instance in: dc2.service.local dc3.service.local"
    for other in (dc2, dc3):
        info = other.call("INFO", "forward")
        assert int(info["failovers"]) == 0 and int(info["sent"]) == 0


def test_unreachable_clusters_yield_the_local_response(clusters):
    dc1, dc2, dc3 = clusters.servers
    dc1.call("REGISTER", "web", "10.1.0.1", 80, "ID", "a1", "CHECK", "ttl 1h")
    dc1.call("REPORT", "web", "a1", "passing")
    dc1.call("REPORT", "web", "a1", "critical")
    dc2.stop()
    dc3.stop()
    answer = dc1.query("web.service.local", use_edns=0)
    assert answer.rcode() == dns.rcode.NOERROR and not answer.answer and answer.authority
    assert extended_error(answer)[1] == "1 registered, 0 served"
    assert reason(answer) == (
        "failover found no instance in: dc2.service.local (no response) dc3.service.local (no response)")
    clusters.start(1).call("REGISTER", "web", "10.2.0.1", 80)
    wait_until(lambda: dc1.query_records("web.service.local") == ["10.2.0.1"])


def test_remote_service_is_not_denied_while_its_cluster_is_cut_off(server):
    with Upstream(drop) as wan:
        dc1 = server(config=f"[dns]\nfailover = dc2.{DOMAIN}\n[service known]\nttl = 2\n"
                            f"[forward dc2.{DOMAIN}]\nupstreams = {wan.address}\nremote_domain = {DOMAIN}\n")
        dc1.call("REGISTER", "alias", f"web.dc2.{DOMAIN}", 80, "TTL", 0)
        dc1.call("REGISTER", "starting", "10.1.0.1", 80, "TTL", 0, "CHECK", "ttl 1h")
        dc1.call("REGISTER", "drained", "10.1.0.1", 80, "TTL", 0, "ID", "a", "TAG", "v1")
        dc1.call("DRAIN", "drained", "a")
        names = ("web", "known", "web.dc2", "alias", "starting", "drained", "v1.drained")
        for name, rdtype in (("web", "HTTPS"), ("_web._tcp", "SRV"), *((name, "A") for name in names)):
            answer = dc1.query(dc1.name(name), rdtype, use_edns=0)
            assert answer.rcode() == dns.rcode.SERVFAIL and "aa" not in flags(answer), name
        # A resolver must be able to continue with its search list.
        assert dc1.dns.rcode(dc1.name("www.example.com")) == dc1.dns.rcode(dc1.name("example.com")) == "NXDOMAIN"
        assert dc1.dns.rcode(dc1.name("_ldap._tcp.example.com"), "SRV") == "NXDOMAIN"


def test_a_tag_with_a_virtual_address_still_fails_over(clusters):
    dc1, dc2, _ = clusters.servers
    dc1.cli("config", "apply", dc1.write("shared.conf", "[service db]\nvirtual = primary=198.18.0.20:5432\n"))
    dc2.call("REGISTER", "db", "10.2.0.1", 5432, "TAG", "primary")
    assert dc1.query_records("primary.db.service.local") == ["10.2.0.1"]
    assert dc1.query_records("virtual.primary.db.service.local") == ["198.18.0.20"]


def test_a_service_with_a_static_txt_record_still_fails_over(server):
    """The record makes the name exist in dc2, which has no instance either. That must not end the search."""
    def make(options, **kw):
        return server(files={"zone": "db TXT replicaSet=rs0\n"},
                      options={**options, "dns.zone_file": "{directory}/zone"}, **kw)

    dc1, _, dc3 = Datacenters(make).servers
    dc3.call("REGISTER", "db", "10.3.0.1", 27017, "ID", "c")
    assert dc1.query_records("db.service.local") == ["10.3.0.1"]
    dc1.call("REGISTER", "db", "10.1.0.1", 27017, "ID", "a")
    assert dc1.query_records("db.service.local") == ["10.1.0.1"]
    dc1.call("DRAIN", "db", "a")
    assert dc1.query_records("db.service.local", "SRV") == ["0 1 27017 c.db.dc3.service.local."]
    n_sent = queries_sent([dc1])
    assert dc1.query_records("db.service.local", "TXT") == ['"replicaSet=rs0"']
    assert queries_sent([dc1]) == n_sent


def test_one_unreachable_cluster_prevents_a_denial(clusters):
    dc1, _, dc3 = clusters.servers
    dc3.stop()
    answer = dc1.query("web.service.local", use_edns=0)
    assert answer.rcode() == dns.rcode.SERVFAIL
    assert reason(answer) == "failover found no instance in: dc2.service.local dc3.service.local (no response)"


def queries_sent(servers):
    return sum(int(s.call("INFO", "forward")["sent"]) for s in servers)


def test_own_subdomain_returns_the_local_instances(clusters):
    dc1, dc2, _ = clusters.servers
    dc1.call("REGISTER", "db", "10.1.0.1", 80)
    dc2.call("REGISTER", "web", "10.2.0.1", 80, "ID", "a2")
    for query in ({}, {"tcp": True}, {"flags": 0}):
        answer = dc2.query("Web.DC2.service.local", **query)
        assert [str(r) for r in answer.answer] == ["Web.DC2.service.local. 1 IN A 10.2.0.1"] and "aa" in flags(answer)
    assert dc2.query_records("_web._tcp.dc2.service.local", "SRV") == ["0 1 80 a2.web.dc2.service.local."]
    assert dc2.query_records("a2.web.dc2.service.local") == ["10.2.0.1"]
    for name in ("db.dc2", "db.dc1.dc2", "web.dc2.dc2"):  # The subdomain never leads to another cluster.
        assert dc2.dns.rcode(dc2.name(name)) == "NXDOMAIN"
    dc2.call("DRAIN", "web", "a2")
    assert dc2.query_records("web.dc2.service.local") == []
    assert queries_sent(clusters.servers) == 0


def test_clusters_can_share_their_sections(server):
    port, other = free_ports(2)
    sections = "".join(f"[forward dc{n}.{DOMAIN}]\nupstreams = 127.0.0.1:{p}\nremote_domain = {DOMAIN}\n"
                       for n, p in ((1, port), (2, other)))
    dc1, _ = (server(dns=f"127.0.0.1:{p}", config=f"[dns]\nfailover = dc1.{DOMAIN}, dc2.{DOMAIN}\n{sections}",
                     options={"http.datacenter": name}) for name, p in (("dc1", port), ("dc2", other)))
    dc1.call("REGISTER", "web", "10.1.0.1", 80)
    assert dc1.query_records("web.dc1.service.local") == ["10.1.0.1"]
    assert dc1.dns.rcode("db.service.local") == "NXDOMAIN"


@pytest.mark.parametrize("is_named", [True, False])
def test_nested_subdomains_do_not_bounce(server, is_named):
    def make(dns, options):
        return server(dns=dns, options=options if is_named else {**options, "http.datacenter": None})

    servers = Datacenters(make).servers
    servers[0].call("REGISTER", "web", "10.1.0.1", 80, "TAG", "dc1")
    for s in servers:
        for name in ("web.dc1.dc2.dc1", "web" + ".dc1.dc2" * 20, "web" + ".dc3.dc2.dc1" * 10):
            assert s.dns.rcode(s.name(name)) == "NXDOMAIN"
    assert queries_sent(servers) == 0
    assert servers[1].query_records("dc1.web.dc1.service.local") == ["10.1.0.1"]  # a tag


def test_static_name_in_a_cluster_subdomain_is_rejected():
    s = Server(options={"dns.domain": f"{DOMAIN},example.org", "dns.zone_file": "{directory}/ours,{directory}/other",
                        "store.type": "memory", f"forward dc2.{DOMAIN}.upstreams": "192.0.2.1"})
    try:
        s.write("ours", "www IN A 192.0.2.1\n")
        s.write("other", "www.dc2 IN A 192.0.2.1\n")
        assert subprocess.run([*s.command, "-t"], capture_output=True, check=False).returncode == 0
        s.write("ours", "www.dc2 IN A 192.0.2.1\n")
        done = subprocess.run([*s.command, "-t"], capture_output=True, text=True, check=False)
        assert done.returncode == 1 and f"www.dc2.{DOMAIN}. in {s.path('ours')}" in done.stderr
    finally:
        s.clean()


def test_failover_returns_the_whole_set(clusters):
    dc1, dc2, _ = clusters.servers
    for service, count in (("web", 20), ("big", 100)):
        for n in range(count):
            dc2.call("REGISTER", service, f"10.2.0.{n + 1}", 80)
    assert len(dc1.query_records("web.service.local")) == len(dc1.query_records("web.dc2.service.local")) == 20
    # dig retries over TCP, like glibc. dc1 has then cached the addresses that dc2 fitted in a UDP response.
    assert len(dc1.dns.dig("+noedns", "+short", "big.service.local").split()) >= 70
    assert len(dc1.dns.dig("+noedns", "+short", "all.big.service.local").split()) == 100
