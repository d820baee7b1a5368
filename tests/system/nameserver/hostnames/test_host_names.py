"""Instances registered by host name: the server resolves the name and serves its addresses."""

import contextlib
import json
import os
import socket
import struct
import threading
import time

import dns.message
import dns.rcode
import dns.rdatatype
import dns.rrset
import pytest

import hosts
from http_client import http_request
from http_target import HttpTarget
from upstream import Upstream, failed, found
from waiting import TIMEOUT_S, wait_until


class Zone:
    """A fake zone that maps names to a list of addresses or to a CNAME target. Other names are NXDOMAIN."""

    def __init__(self, **names):
        self.names = {f"{name}.example": addresses for name, addresses in names.items()}

    def __call__(self, query):
        question = query.question[0]
        answer = dns.message.make_response(query, recursion_available=True)
        name, addresses = question.name, self.names.get(question.name.to_text(omit_final_dot=True).lower())
        if isinstance(addresses, str):
            answer.answer.append(dns.rrset.from_text(name, 1, "IN", "CNAME", f"{addresses}."))
            name, addresses = f"{addresses}.", self.names[addresses]
        if addresses is None:
            answer.set_rcode(dns.rcode.NXDOMAIN)
        kind = dns.rdatatype.to_text(question.rdtype)
        mine = [a for a in addresses or [] if (":" in a) == (kind == "AAAA")]
        if mine:
            answer.answer.append(dns.rrset.from_text_list(name, 1, "IN", kind, mine))
        return answer


def wait_for(s, service, *addresses, kind="A"):
    wait_until(lambda: sorted(s.query_records(s.name("all", service), kind)) == sorted(addresses),
               what=f"{service} has {addresses}")


def listed(s, service):
    (row,) = s.call("LIST", service)
    return dict(zip(row[::2], row[1::2]))


def test_peers_name_has_the_addresses_of_unhealthy_hosts(server):
    with Upstream(Zone(db=["10.1.0.1", "10.1.0.2"])) as u:
        s = server(options={"forward.upstreams": u.address})
        for host in ("db", "missing"):
            s.call("REGISTER", "db", f"{host}.example", 5432, "ID", host, "CHECK", "ttl 1h")
        wait_until(lambda: sorted(s.query_records(s.name("peers", "db"))) == ["10.1.0.1", "10.1.0.2"],
                   what="the host resolves")
        assert s.query_records(s.name("peers", "db"), "SRV") == ["0 1 5432 db.db.service.local."]


def test_host_names_work_with_every_registration_method(server):
    zone = Zone(db=["10.1.0.1", "10.1.0.2", "2001:db8::1"], api="api-1.example", web=["10.1.0.4"], job=["10.1.0.5"])
    zone.names["api-1.example"] = ["10.1.0.3"]
    with Upstream(zone) as u:
        s = server(options={"forward.upstreams": u.address, "registry.services_dir": "{directory}"},
                   files={"job.json": json.dumps({"services": {"job": ["job.example:7"]}})})
        assert s.call("REGISTER", "db", "db.example", 5432)[0] == "db-example-5432"
        s.cli("register", "api", "api.example", 80)
        assert http_request(s, "PUT", "/v1/agent/service/register",
                            '{"Name": "web", "Address": "web.example", "Port": 80}')[0] == 200
        wait_for(s, "db", "10.1.0.1", "10.1.0.2")
        wait_for(s, "db", "2001:db8::1", kind="AAAA")
        wait_for(s, "api", "10.1.0.3")
        wait_for(s, "web", "10.1.0.4")
        wait_for(s, "job", "10.1.0.5")
        answer = s.query(s.name("db"), "SRV")
        assert [str(r) for r in answer.answer[0]] == ["0 1 5432 db-example-5432.db.service.local."]
        assert sorted(str(r) for records in answer.additional
                      for r in records) == ["10.1.0.1", "10.1.0.2", "2001:db8::1"]
        assert s.call("PICK", "db") == ["10.1.0.1", 5432, "db-example-5432"]
        assert (listed(s, "db")["address"],
                listed(s, "db")["resolved"]) == ("db.example", ["10.1.0.1", "10.1.0.2", "2001:db8::1"])
        assert "10.1.0.1\tdb-example-5432.db.service.local" in s.cli("export", "--format", "hosts").stdout
        assert '"address": "db.example"' in s.cli("export", "--format", "services").stdout
        (node,) = json.loads(http_request(s, "GET", "/v1/catalog/service/web")[2])
        assert node["ServiceAddress"] == "web.example"


def test_address_changes_and_lookup_failures(server):
    zone = Zone(db=["10.1.0.1"])
    with Upstream(zone) as u:
        s = server(options={"forward.upstreams": u.address})
        s.call("REGISTER", "db", "db.example", 5432, "TTL", "1h")
        wait_for(s, "db", "10.1.0.1")
        u.handler = failed("SERVFAIL")
        wait_until(lambda: listed(s, "db")["unresolved"] == "no usable response from any name server",
                   what="a lookup has failed")
        assert s.query_records("db.service.local") == ["10.1.0.1"] and s.call("INFO", "hosts")["names_unresolved"] == 1
        zone.names["db.example"] = ["10.1.0.2"]
        u.handler = zone
        wait_for(s, "db", "10.1.0.2")
        del zone.names["db.example"]
        wait_for(s, "db")
        assert (listed(s, "db")["served"], listed(s, "db")["unresolved"]) == (0, "host name not found")
        assert "host name not found" in s.cli("ls", "db").stdout
        assert len(s.wait_log("event=host_unresolved")) == 2 and len(s.wait_log("event=host_resolved")) == 1


@pytest.mark.skipif(os.geteuid() != 0, reason="binding port 53 requires root")
def test_server_never_queries_itself(free_port_53, server):
    """The only configured name server is the server itself, so the lookup fails without sending a query."""
    s = server(options={"forward.upstreams": "{directory}/resolv.conf, 127.0.0.64:53"}, dns="127.0.0.64:53",
               files={"resolv.conf": "nameserver 127.0.0.64\n"})
    s.call("REGISTER", "me", "localhost", 80)
    wait_for(s, "me", "127.0.0.1")
    queries = s.call("INFO", "dns")["queries"]
    s.call("REGISTER", "db", "db.example", 5432)
    wait_until(lambda: listed(s, "db")["unresolved"], what="the failure is reported")
    assert s.call("INFO", "dns")["queries"] == queries


HOSTS_FILE = """127.0.0.1 localhost
127.0.1.1 debian.example debian
127.0.0.2 own.example
127.0.0.3 tunnel.example
10.1.0.9 own.lan.example
10.77.0.1 pool.example
::1 pool.example
"""


@pytest.fixture
def server_with_hosts_file(server, tmp_path):
    """Starts a server on a host that is called `own`."""
    if reason := hosts.skip_reason():
        pytest.skip(reason)
    (tmp_path / "hosts").write_text(HOSTS_FILE)
    mount = ["unshare", "--mount", "sh", "-c", 'mount --bind "$0" /etc/hosts && exec "$@"', str(tmp_path / "hosts")]
    return lambda upstreams: server(options={"forward.upstreams": upstreams}, through=hosts.named("own") + mount)


def test_own_name_gets_the_address_in_dns(server_with_hosts_file):
    expected = {"debian.example": "10.1.0.1", "own.example": "10.1.0.1", "debian": "10.1.0.1",
                "tunnel.example": "127.0.0.3", "own.lan.example": "10.1.0.9"}
    with Upstream(lambda query: found(query, "10.1.0.1")) as u:
        s = server_with_hosts_file(u.address)
        for n, (name, address) in enumerate(expected.items()):
            s.call("REGISTER", f"s{n}", name, 80)
            wait_for(s, f"s{n}", address)


@pytest.mark.parametrize("host", ["", "Debian.example"])
@pytest.mark.parametrize("listener, verdict", [("127.0.0.5", "passing"), ("127.0.1.1", "critical")])
def test_first_probe_of_the_own_full_name_tests_the_address_in_dns(server_with_hosts_file, host, listener, verdict):
    may_respond = threading.Event()

    def respond(query):
        may_respond.wait(TIMEOUT_S)
        return found(query, "127.0.0.5")

    with Upstream(respond) as u, HttpTarget(listener) as target:
        s = server_with_hosts_file(u.address)
        for kind in "http", "tcp":
            check = f"{kind}://{host}:{target.port} interval=1h"
            s.call("REGISTER", kind, "debian.example", target.port, "CHECK", check)
        s.call("REGISTER", "later", listener, target.port, "CHECK", "tcp://")
        wait_for(s, "later", listener)
        may_respond.set()
        wait_until(lambda: all(listed(s, kind)["state"] != "starting" for kind in ("http", "tcp")))
        assert [listed(s, kind)["state"] for kind in ("http", "tcp")] == [verdict] * 2


@pytest.mark.ipv6
def test_a_check_tries_each_address_of_another_name_although_one_is_this_hosts(lone_host, server_with_hosts_file):
    with socket.create_server(("::1", 0), family=socket.AF_INET6) as listener:
        s, port = server_with_hosts_file("no"), listener.getsockname()[1]
        s.call("REGISTER", "web", "pool.example", port, "CHECK", f"tcp://pool.example:{port} interval=1h")
        wait_until(lambda: listed(s, "web")["state"] != "starting")
        assert listed(s, "web")["state"] == "passing"


def test_checks_run_although_the_name_has_no_address(server):
    with Upstream(Zone(blocked=["0.0.0.0"])) as u, HttpTarget() as target:
        s = server(options={"forward.upstreams": u.address})
        names = ["missing.example", "blocked.example", "missing.service.local", "service.local", "i.s0.service.local"]
        for n, name in enumerate(names):
            s.call("REGISTER", f"s{n}", name, 80, "ID", "i", "CHECK", f"tcp://127.0.0.1:{target.port} interval=1h")
        wait_until(lambda: all(listed(s, f"s{n}")["state"] == "passing" for n in range(len(names))))


@pytest.fixture
def own_host(lone_host, server, tmp_path):
    """Returns a function that starts a server on a host that is called `own`, and has the address 172.16.0.20."""
    lone_host.run("ip", "link", "add", "eth0", "up", "type", "veth", "peer", "name", "eth1")
    lone_host.run("ip", "link", "set", "eth1", "up")
    lone_host.run("ip", "address", "add", "172.16.0.20/24", "dev", "eth0")
    lone_host.run("ip", "route", "add", "default", "via", "172.16.0.1")

    def start(entry, listen="172.16.0.20:0", **options):
        (tmp_path / "hosts").write_text(f"127.0.0.1 localhost\n{entry}\n127.0.0.3 tunnel\n")
        return server(dns=listen, options=options, through=hosts.named("own") + lone_host.wrapper)
    return start


def addresses_of(s, name):
    """Registers an instance by the host name, and returns its addresses."""
    service = name.replace(".", "-")
    s.call("REGISTER", service, name, 80)
    return wait_until(lambda: s.query_records(s.name(service), "A"), what=f"{name} is resolved")


@pytest.mark.parametrize("listen", ["172.16.0.20:0", "127.0.0.1:0"])
@pytest.mark.parametrize("in_dns, expected", [({"own": ["10.1.0.1"]}, "10.1.0.1"), ({}, "172.16.0.20")])
@pytest.mark.parametrize("placeholder", ["127.0.1.1", "127.0.0.1"])
def test_own_short_and_full_name_get_the_same_address(own_host, listen, in_dns, expected, placeholder):
    with Upstream(Zone(**in_dns)) as u:
        s = own_host(f"{placeholder} Own.example own", listen, **{"forward example.upstreams": u.address})
        assert [addresses_of(s, name) for name in ("own", "own.example")] == [[expected]] * 2


@pytest.mark.parametrize("outcome", ["NXDOMAIN", "NOERROR", "SERVFAIL", "REFUSED", "no server"])
def test_own_names_get_the_hosts_address_if_dns_has_none(own_host, outcome):
    with contextlib.ExitStack() as stack:
        upstream = "127.0.0.1:9" if outcome == "no server" else stack.enter_context(Upstream(failed(outcome))).address
        s = own_host("127.0.1.1 debian.example debian", **{"forward.upstreams": upstream})
        assert [addresses_of(s, name) for name in ("debian", "debian.example")] == [["172.16.0.20"]] * 2
        assert not listed(s, "debian").get("unresolved") and s.call("INFO", "hosts")["names_unresolved"] == 0


def test_own_names_keep_their_entry_until_the_host_has_an_address(lone_host, own_host):
    for device in ("eth0", "lo"):
        lone_host.run("ip", "address", "flush", "dev", device, "scope", "global")
    s = own_host("127.0.1.1 own.example own", "127.0.0.1:0")
    assert [addresses_of(s, name) for name in ("own", "own.example")] == [["127.0.1.1"]] * 2
    lone_host.run("ip", "address", "add", "172.16.0.21/24", "dev", "eth0")
    lone_host.run("ip", "route", "add", "default", "via", "172.16.0.1")
    wait_for(s, "own", "172.16.0.21")


def test_own_short_name_without_a_full_one_is_not_sent_upstream(own_host):
    with Upstream(found) as u:
        s = own_host("127.0.1.1 own", **{"forward.upstreams": u.address})
        assert addresses_of(s, "own") == ["172.16.0.20"] and u.names() == []


def test_deliberate_entries_of_short_names_stay(own_host):
    s = own_host("10.1.0.9 own")
    expected = {"own": ["10.1.0.9"], "tunnel": ["127.0.0.3"], "localhost": ["127.0.0.1"]}
    assert {name: addresses_of(s, name) for name in expected} == expected


def test_explain_knows_a_program_that_binds_the_own_short_name(own_host):
    s = own_host("127.0.1.1 own")
    with HttpTarget("127.0.1.1") as bound, HttpTarget("172.16.0.20") as reachable:
        cases = {"bound": ("own", bound.port), "reachable": ("own", reachable.port),
                 "stated": ("127.0.1.1", bound.port), "other": ("tunnel", bound.port)}
        for service, (address, port) in cases.items():
            s.call("REGISTER", service, address, port, "CHECK", "tcp:// interval=100ms")
        wait_until(lambda: [listed(s, service)["state"] for service in cases] ==
                   ["critical", "passing", "passing", "critical"])
        advised = [service for service in cases if "binds that name" in s.cli("explain", service, check=False).stdout]
        assert advised == ["bound"]


def test_checks_use_the_resolved_address(server, monkeypatch):
    monkeypatch.setenv("RES_OPTIONS", "attempts:0")  # an early probe must not query the host's name servers
    with HttpTarget() as target, Upstream(Zone(web=["127.0.0.1"])) as u:
        s = server(options={"forward.upstreams": u.address})
        s.call("REGISTER", "web", "web.example", target.port, "CHECK", f"http://:{target.port}/ interval=100ms")
        wait_for(s, "web", "127.0.0.1")
        assert listed(s, "web")["state"] == "passing"


def test_upstreams_by_name(server):
    """An upstream's name is resolved through /etc/resolv.conf or, as here, /etc/hosts."""
    with Upstream(Zone(www=["10.2.0.1"], db=["10.1.0.1"])) as u:
        port = u.address.split(":")[1]
        s = server(options={"forward.upstreams": f"localhost:{port}", "forward example.upstreams": u.address})
        wait_until(lambda: s.dns.rcode("www.test") == "NXDOMAIN", what="the upstream's name is resolved")
        assert s.query_records("www.example") == ["10.2.0.1"]
        s.call("REGISTER", "db", "db.example", 5432)
        wait_for(s, "db", "10.1.0.1")


def test_hostile_responses(server):
    """Covers too many addresses, unusable addresses, CNAME loops and garbage. Only usable addresses are served."""
    zone = Zone(x=[f"10.{i // 250}.{i % 250}.1" for i in range(3000)] + [f"2001:db8::{i:x}" for i in range(1, 2000)])
    # Encoding these on demand could take longer than the server waits.
    many = {kind: zone(dns.message.make_query("x.example", kind)).to_wire(max_size=65535)
            for kind in (dns.rdatatype.A, dns.rdatatype.AAAA)}

    def loop(query):
        answer = dns.message.make_response(query)
        answer.answer = [dns.rrset.from_text(query.question[0].name, 1, "IN", "CNAME", "y.example."),
                         dns.rrset.from_text("y.example.", 1, "IN", "CNAME", "x.example.")]
        return answer

    def truncated(query):
        if query.transport == "udp":
            return struct.pack("!H", query.id) + b"\x83\x80" + query.to_wire()[4:]
        return struct.pack("!H", query.id) + many[query.question[0].rdtype][2:]

    for handler, expected in ((truncated, [f"10.0.{i}.1" for i in range(8)]), (loop, []),
                              (Zone(x=["0.0.0.0", "::", "224.0.0.1"]), []),
                              (lambda q: q.to_wire()[:2] + b"\x81\x80" + b"\xff" * 500, [])):
        with Upstream(handler) as u:
            s = server(options={"forward.upstreams": u.address, "dns.max_answers": 100})
            s.call("REGISTER", "web", "x.example", 80)
            wait_until(lambda: listed(s, "web")["resolved"] or listed(s, "web")["unresolved"],
                       what="the lookup completes")
            wait_for(s, "web", *expected)
            s.stop()


def test_host_name_is_resolved_again_after_a_restart(server):
    zone = Zone(db=["10.1.0.1"])
    with Upstream(zone) as u:
        s = server(options={"forward.upstreams": u.address, "store.type": "sqlite", "store.path": "{directory}/db"})
        s.call("REGISTER", "db", "db.example", 5432, "TTL", 0)
        wait_for(s, "db", "10.1.0.1")
        zone.names["db.example"] = ["10.1.0.2"]
        s.restart()
        wait_for(s, "db", "10.1.0.2")


@pytest.mark.parametrize("header, is_kept", [("rollcall-resolver-cache 2\n", True), ("", False)])
def test_saved_addresses_in_an_unknown_format_are_not_used(server, header, is_kept):
    """A file of another version is left as it is. One without a header is damaged, and is replaced."""
    with Upstream(Zone(db=["10.1.0.1"])) as u:
        s = server(dev=False, options={"forward.upstreams": u.address})
        s.call("REGISTER", "db", "db.example", 5432)
        s.stop()
        text = header + "db.example 10.9.9.9\n"
        path = s.write("resolver-cache", text)
        assert s.restart().query_records(s.name("db")) in (["10.1.0.1"], [])
        wait_for(s, "db", "10.1.0.1")
        assert ("event=resolver_cache_ignored" in s.log()) == is_kept
        s.stop()
        with open(path) as saved:
            assert saved.read() == (text if is_kept else "rollcall-resolver-cache 1\ndb.example 10.1.0.1\n")


def test_each_node_of_a_cluster_resolves(cluster):
    with Upstream(Zone(db=["10.1.0.1"])) as one, Upstream(Zone(db=["10.1.0.2"])) as other:
        c = cluster(nodes=1, options={"forward.upstreams": one.address})
        c.add("other", options={"forward.upstreams": other.address})
        c[0].call("REGISTER", "db", "db.example", 5432)
        wait_for(c[0], "db", "10.1.0.1")
        wait_for(c[1], "db", "10.1.0.2")
        assert c[1].call("DEREGISTER", "db", "db-example-5432") == 1
        wait_for(c[0], "db")


@pytest.mark.parametrize("has_crashed", [False, True])
def test_first_response_after_a_restart_has_the_addresses(server, has_crashed):
    """After a clean stop the upstream fails, and after a crash it is slow."""
    zone, has_restarted = Zone(db=["10.1.0.1"]), False

    def respond(query):
        response = zone(query)
        if has_restarted and has_crashed:
            time.sleep(0.05)
        elif has_restarted:
            response.answer.clear()
            response.set_rcode(dns.rcode.SERVFAIL)
        return response

    with Upstream(respond) as u:
        s = server(dev=False, options={"forward.upstreams": u.address})
        s.call("REGISTER", "db", "db.example", 5432)
        wait_for(s, "db", "10.1.0.1")
        if has_crashed:
            s.kill()
        has_restarted = True
        assert s.restart().query_records(s.name("db")) == ["10.1.0.1"]
