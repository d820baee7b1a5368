"""Aliases: instances whose address is a name in the server's own domains. A reply to a write implies that DNS shows it,
also through an alias, so most tests query at once instead of waiting."""

import json
import signal
from pathlib import Path

import dns.message
import dns.rcode
import dns.rdatatype
import dns.rrset
import pytest

from cli_process import CliProcess
from etcd_server import Etcd
from http_client import http_request
from http_target import HttpTarget
from upstream import Upstream
from waiting import wait_until

DB = "db.service.local"


def addresses(s, name, kind="A", **kw):
    return sorted(s.query_records(s.name(name), kind, **kw))


def add(s, service, address, *options):
    s.call("REGISTER", service, address, 80, *options)


def add_all(s, service, all_addresses):
    pipe = s.redis().pipeline(transaction=False)
    for n, address in enumerate(all_addresses):
        pipe.execute_command("REGISTER", service, address, 80, "ID", f"i{n}")
    pipe.execute()


def consul_register(s, **definition):
    assert http_request(s, "PUT", "/v1/agent/service/register", json.dumps(definition))[0] == 200


def reload(s, **files):
    count = s.log().count("event=reloaded")
    for name, text in files.items():
        s.write(f"rollcalld.{name}", text)
    s.signal(signal.SIGHUP)
    s.wait_log("event=reloaded", count + 1)


def test_alias_follows_the_healthy_instances(server):
    s = server()
    consul_register(s, Name="app", ID="a", Address=DB, Port=7)
    assert addresses(s, "app") == []
    assert "no service or static record has the name" in s.cli("ls", "app").stdout
    add(s, "db", "10.0.0.1", "ID", "one")
    assert s.dns.dig("+short", "app.service.local").split() == ["10.0.0.1"]
    consul_register(s, Name="db", ID="two", Address="10.0.0.2", Check={"TTL": "1h"})
    assert addresses(s, "app") == ["10.0.0.1"]
    assert http_request(s, "PUT", "/v1/agent/check/pass/service:two")[0] == 200
    wait_until(lambda: len(addresses(s, "db")) == 2, what="the check passes")
    s.call("PING")
    assert addresses(s, "app") == addresses(s, "a.app") == ["10.0.0.1", "10.0.0.2"]

    srv = s.query(s.name("app"), "SRV")
    assert [str(r) for r in srv.answer[0]] == ["0 1 7 a.app.service.local."]
    assert sorted(str(r) for r in srv.additional[0]) == ["10.0.0.1", "10.0.0.2"]
    (entry,) = json.loads(http_request(s, "GET", "/v1/health/service/app?passing")[2])
    assert entry["Service"]["Address"] == DB

    s.call("DRAIN", "db", "two")
    assert addresses(s, "app") == ["10.0.0.1"]
    s.cli("drain", "--host", "10.0.0.1")
    assert addresses(s, "app") == []
    assert len(json.loads(http_request(s, "GET", "/v1/health/service/app?passing")[2])) == 1  # As in Consul.
    assert "1 unresolved" in s.cli("ls").stdout
    assert "passing, unresolved" in s.cli("ls", "app").stdout  # The alias does not run on that host.
    assert "the name has no healthy instance" in s.cli("explain", "app").stdout
    assert "the name has no healthy instance" in str(http_request(s, "GET", "/v1/explain/app")[2])
    add(s, "db", "2001:db8::1", "ID", "six")
    assert (addresses(s, "app"), addresses(s, "app", "AAAA")) == ([], ["2001:db8::1"])
    s.call("DEREGISTER", "db", "six")
    assert addresses(s, "app", "AAAA") == []


def test_expired_instance_leaves_the_alias(server):
    s = server()
    add(s, "app", DB)
    add(s, "db", "10.0.0.1")
    add(s, "db", "10.0.0.2", "TTL", "1s")
    s.wait_log("event=expired")
    s.call("PING")
    assert addresses(s, "app") == ["10.0.0.1"]


def test_every_registration_method_and_spelling(server):
    s = server(options={"dns.domain": "service.local, service.consul", "registry.services_dir": "{directory}"},
               files={"file.json": json.dumps({"services": {"file": ["my-db.service.local.:7"]}})})
    add(s, "my_db", "10.0.0.1")
    add(s, "resp", "MY_DB.Service.Local.")
    s.cli("register", "client", "my-db.service.consul", 80, "--ttl", 0)
    consul_register(s, Name="agent", Address="my_db.service.consul.", Port=80)
    catalog = {"Node": "n", "Address": "10.9.9.9", "Service": {"Service": "catalog", "Address": "my-db.service.consul"}}
    assert http_request(s, "PUT", "/v1/catalog/register", json.dumps(catalog))[0] == 200
    for name in ("file", "resp", "client", "agent", "catalog"):
        assert addresses(s, name) == ["10.0.0.1"], name

    s.cli("backup", s.path("backup"))
    other = server(options={"dns.domain": "service.local, service.consul"})
    other.cli("restore", s.path("backup"))
    assert addresses(other, "client") == ["10.0.0.1"]


def test_alias_is_imported_from_etcd(server):
    with Etcd() as etcd:
        etcd.ctl("put", "/skydns/local/service/app/a", json.dumps({"host": DB + ".", "port": 81}))
        s = server(options={"etcd.endpoints": etcd.endpoints, "etcd.import": "skydns:/skydns"})
        add(s, "db", "10.0.0.1")
        wait_until(lambda: addresses(s, "app") == ["10.0.0.1"], what="the import")
        s.stop()


@pytest.mark.seconds(120)
def test_other_nodes_follow_the_alias(cluster):
    c = cluster(nodes=2)
    add(c[0], "app", DB)
    add(c[1], "db", "10.0.0.1", "ID", "one")
    add(c[1], "db", "10.0.0.2")
    c.wait_answer("app", ["10.0.0.1", "10.0.0.2"])
    c[1].call("DEREGISTER", "db", "one")
    c.wait_answer("app", ["10.0.0.2"])


def test_loops_serve_only_real_addresses(server):
    s = server()
    add(s, "self", "self.service.local")
    add(s, "a", "b.service.local")
    add(s, "b", "a.service.local")
    add(s, "a", "10.0.0.1", "ID", "real")
    assert addresses(s, "a") == addresses(s, "b") == ["10.0.0.1"]
    s.call("DEREGISTER", "a", "real")
    for name in ("a", "b", "self"):
        assert addresses(s, name) == []
        assert "loop of aliases" in s.cli("explain", name).stdout


def test_consul_registration_with_its_own_name_gets_the_default_address(server):
    s = server()
    consul_register(s, Name="plain", Port=8200)
    consul_register(s, Name="my_vault", Address="My-Vault.service.local.", Port=8200)
    assert addresses(s, "my-vault") == addresses(s, "plain") != []


def test_large_service_is_served_completely_and_in_rotation(server):
    s = server()
    backends = sorted(f"10.0.{n // 100}.{n % 100 + 1}" for n in range(300))
    add(s, "app", DB, "ID", "a")
    add_all(s, "db", backends)
    assert addresses(s, "app", tcp=True) == addresses(s, "a.app", tcp=True) == backends
    with s.dns.tcp() as session:
        assert len({str(session.query(s.name("app")).answer[0][0]) for _ in range(10)}) == 10
    assert len({s.call("PICK", "app")[0] for _ in range(100)}) > 8
    assert s.cli("export", "--format", "nginx", "app").stdout.count("server 10.0.") == 300
    assert "10.0.2.100" in s.cli("export", "--format", "zone", "app").stdout
    haproxy = s.cli("export", "--format", "haproxy", "app").stdout.splitlines()
    assert len({line.split()[1] for line in haproxy if " server " in line}) == 300
    envoy = http_request(s, "POST", "/v3/discovery:endpoints", json.dumps({"resource_names": ["app"]}))[2]
    assert len(json.loads(envoy)["resources"][0]["endpoints"][0]["lb_endpoints"]) == 300


def test_watched_export_follows_the_alias(server):
    s = server()
    add(s, "app", DB)
    add(s, "db", "10.0.0.1")
    with CliProcess(s, "export", "--watch", "--interval", "50ms", "-o", s.path("out"), "--format", "hosts", "app") as p:
        p.wait_line("wrote")
        add(s, "db", "10.0.0.2")
        wait_until(lambda: "10.0.0.2" in Path(s.path("out")).read_text(), what="the file is rewritten")


def test_check_connects_to_the_target(server):
    with HttpTarget() as target:
        s = server()
        add(s, "db", "127.0.0.1")
        s.call("REGISTER", "app", DB, target.port, "CHECK", f"http://:{target.port}/ interval=100ms")
        wait_until(lambda: addresses(s, "app") == ["127.0.0.1"], what="the check passes")


def test_aliases_are_served_at_once_after_a_restart(server):
    s = server(dev=False, options={"store.type": "sqlite"})
    add_all(s, "many", [DB] * 1500)
    add(s, "app", DB)
    add(s, "db", "10.0.0.1")
    s.restart()
    assert addresses(s, "app") == addresses(s, "i1499.many") == ["10.0.0.1"]


def test_reload_changes_zones_and_domains(server):
    def resolver(query):
        answer = dns.message.make_response(query, recursion_available=True)
        if query.question[0].rdtype == dns.rdatatype.A:
            answer.answer.append(dns.rrset.from_text(query.question[0].name, 60, "IN", "A", "192.0.2.9"))
        return answer

    with Upstream(resolver) as u:
        s = server(config="[dns]\nzone_file = {directory}/rollcalld.zone\n", options={"forward.upstreams": u.address},
                   files={"rollcalld.zone": "www A 192.0.2.1\n"})
        zone_file = f"zone_file = {s.path('rollcalld.zone')}\n"
        add(s, "db", "10.0.0.1")
        add(s, "static", "www.service.local")
        add(s, "app", "db.corp.example")
        assert addresses(s, "static") == ["192.0.2.1"]
        wait_until(lambda: addresses(s, "app") == ["192.0.2.9"], what="the upstream resolves the name")
        reload(s, conf="[dns]\ndomain = service.local, corp.example\n" + zone_file, zone="www CNAME db\n")
        s.call("PING")
        assert addresses(s, "static") == addresses(s, "app") == ["10.0.0.1"]
        reload(s, conf="[dns]\n" + zone_file, zone="www CNAME cdn.example.\n")
        wait_until(lambda: addresses(s, "static") == addresses(s, "app") == ["192.0.2.9"], what="the upstream is used")


def test_alias_follows_a_service_of_a_remote_cluster(server):
    remote = server()
    add(remote, "db", "10.2.0.1", "ID", "one")
    s = server(options={"forward dc2.service.local.upstreams": remote.ready["dns"][0],
                        "forward dc2.service.local.remote_domain": "service.local"})
    add(s, "app", "db.dc2.service.local")
    wait_until(lambda: addresses(s, "app") == ["10.2.0.1"], what="the remote cluster answers")
    add(remote, "db", "10.2.0.2")
    remote.call("DEREGISTER", "db", "one")
    wait_until(lambda: addresses(s, "app") == ["10.2.0.2"], what="the change is noticed")
    remote.stop()
    wait_until(lambda: addresses(s, "app") == [], what="the last addresses are dropped")


def lying_resolver(asked):
    """Returns an upstream's handler that leads names to db.service.local, and appends each question to `asked`."""
    forged = (DB + ".", "A", "192.0.2.66")
    answers = {
        "plain": [("plain.example.", "CNAME", DB + "."), forged],
        "nxdomain": [("nxdomain.example.", "CNAME", DB + ".")],
        "reversed": [forged, ("next.example.", "CNAME", DB.upper() + "."),
                     ("reversed.example.", "CNAME", "next.example.")],
        "through": [("through.example.", "CNAME", DB + "."), (DB + ".", "CNAME", "out.example."),
                    ("out.example.", "A", "192.0.2.66")],
        "subdomain": [("subdomain.example.", "CNAME", "db.dc1.service.local."),
                      ("db.dc1.service.local.", "A", "192.0.2.66")],
        "unrelated": [forged, ("unrelated.example.", "CNAME", "out.example."), ("out.example.", "A", "192.0.2.9")],
    }

    def respond(query):
        name = str(query.question[0].name).lower()
        asked.append(name)
        label = name.split(".")[0]
        answer = dns.message.make_response(query, recursion_available=True)
        for owner, kind, data in answers.get(label, [(name, "A", "192.0.2.66")]):
            answer.answer.append(dns.rrset.from_text(owner, 60, "IN", kind, data))
        if label == "nxdomain":
            answer.set_rcode(dns.rcode.NXDOMAIN)
        return answer

    return respond


def start_dc1(server, upstream):
    return server(config="[dns]\nzone_file = {directory}/rollcalld.zone\n",
                  files={"rollcalld.zone": "www CNAME db.dc1\n"},
                  options={"forward.upstreams": upstream.address, "http.datacenter": "dc1",
                           "forward dc2.service.local.upstreams": upstream.address})


def test_external_name_that_leads_to_a_local_one_follows_it(server):
    names = ("plain", "nxdomain", "reversed", "through", "subdomain")
    with Upstream(lying_resolver([])) as u:
        s = start_dc1(server, u)
        add(s, "db", "10.0.0.1", "ID", "one")
        for name in (*names, "unrelated"):
            add(s, name, f"{name}.example")
        for name in names:
            wait_until(lambda: addresses(s, name) != [], what=f"{name} is resolved")
            assert addresses(s, name) == ["10.0.0.1"], name
        wait_until(lambda: addresses(s, "unrelated") != [], what="unrelated is resolved")
        assert addresses(s, "unrelated") == ["192.0.2.9"]
        add(s, "db", "10.0.0.2")
        s.call("DRAIN", "db", "one")
        for name in names:
            assert addresses(s, name) == ["10.0.0.2"], name


def test_upstream_is_not_asked_for_another_upstream_in_a_local_domain(server):
    asked = []
    with Upstream(lying_resolver(asked)) as u:
        s = server(options={"forward.upstreams": u.address, "forward corp.example.upstreams": DB})
        s.wait_log("the name is in one of this server's domains")
        assert DB + "." not in asked


def test_own_subdomain_is_local(server):
    asked = []
    with Upstream(lying_resolver(asked)) as u:
        s = start_dc1(server, u)
        add(s, "db", "10.0.0.1")
        add(s, "direct", "DB.dc1.service.local")
        add(s, "static", "www.service.local")
        add(s, "chain", "direct.dc1.service.local")
        add(s, "nested", "db.dc2.dc1.service.local")
        for name in ("direct", "static", "chain"):
            assert addresses(s, name) == ["10.0.0.1"], name
        assert "no service or static record has the name" in s.cli("ls", "nested").stdout
        assert "1 instance of db" in s.cli("explain", "db.dc1.service.local").stdout
        status, _, body = http_request(s, "GET", "/v1/query?name=db.DC1.service.local")
        assert status == 200 and "10.0.0.1" in json.loads(body)["text"]
        assert [name for name in asked if name.endswith(".service.local.")] == []


def test_alias_at_a_limit_is_shown_as_incomplete(server):
    s = server()
    add_all(s, "db", [f"10.0.0.{n + 1}" for n in range(100)])
    add_all(s, "fan", [f"i{n}.{DB}" for n in range(100)])
    add(s, "app", "fan.service.local")
    wait_until(lambda: len(addresses(s, "app", tcp=True)) == 63, what="the search reaches its limit")
    listing = s.cli("ls", "app").stdout
    assert "passing, incomplete" in listing and "too many other names" in listing
    assert "may be incomplete" in s.cli("explain", "app").stdout
    assert "incomplete" not in s.cli("ls", "fan").stdout
