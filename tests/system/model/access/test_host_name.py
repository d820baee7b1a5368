"""A host whose agent has instances has one name: in DNS, in reverse lookups and in Consul's catalog."""

import json
import signal
import socket

import dns.zone
import pytest

import hosts
from agent_site import put
from http_client import http_request
from stored_tokens import Admin
from waiting import wait_until

NAME = "app1.node.service.local."


def reverse(s, address):
    return s.dns.dig("-x", address, "+short").split()


def claim(s, service, address, token=None, name="app1"):
    """Registers an instance as an agent does. It has no port, so the server never probes it."""
    s.redis(password=token).execute_command("REGISTER", service, address, 0, "ID", "a", "HOLDER", service,
                                            "HOST_NAME", name, "HOST_ADDRESS", address)


def catalog(s, token=None):
    return {n["Node"]: n["Address"] for n in json.loads(http_request(s, "GET", "/v1/catalog/nodes", None, token)[2])}


def test_name_outlasts_deployments(server, start_agent, tmp_path, start_network):
    services = tmp_path / "services.d"
    services.mkdir(mode=0o755)
    for service, port in ("exporter", 9100), ("rabbitmq", 5672):
        (services / f"{service}.json").write_text(json.dumps({"service": {"name": service, "port": port}}))
    network = start_network(4)
    options = {"server.id": "srv", "registry.insecure": "yes", "dns.domain": "service.local, node.consul"}
    s = server(registry=f"{network[0].address}:5380", options=options)
    for n, name in (3, "app1"), (2, "app1"), (1, "srv"):
        with network[n]:
            start_agent(s, through=hosts.named(name))
        wait_until(lambda n=n: network[n].address in s.query_records(s.name("peers", "rabbitmq")))
    address, nameless = network[3].address, [network[1].address, network[2].address]
    assert reverse(s, address) == [NAME]

    (services / "exporter.json").unlink()
    wait_until(lambda: s.query_records(s.name("peers", "exporter")) == [])
    assert reverse(s, address) == [NAME]
    assert s.query_records(NAME) == s.query_records("app1.node.consul") == [address]
    assert s.query_records("srv.node.consul") == []
    assert not any(reverse(s, other) for other in nameless)
    assert catalog(s)["app1"] == address and set(catalog(s)) == {"srv", "app1", *nameless}


def test_a_domain_below_home_arpa_is_no_reverse_zone(server):
    s = server(options={"dns.domain": "service.home.arpa"})
    claim(s, "web", "10.0.0.5")
    assert s.query_records("app1.node.service.home.arpa") == ["10.0.0.5"]
    assert reverse(s, "10.0.0.5") == ["app1.node.service.home.arpa."]


@pytest.mark.invariant
@pytest.mark.parametrize("invited", ["host-app1", "host-app1.node"])
def test_invitation_reserves_the_name(server, tmp_path, invited):
    s = server()
    admin = Admin(s, tmp_path)

    def owners():
        return s.query_records(NAME), catalog(s, admin.secret).get("app1")

    other = admin.create(s, "host-app2", "write=other")
    claim(s, "other", "10.6.6.6", other)
    body = {"Node": "app1", "Address": "10.6.6.6", "Service": {"Service": "other"}}
    assert http_request(s, "PUT", "/v1/catalog/register", json.dumps(body), other)[0] == 200
    admin.create(s, invited, "write=web")
    assert owners() == ([], None)

    renewed = admin.create(s, f"{invited}.2", "write=web")
    admin.cli(s, "token", "revoke", invited)
    claim(s, "web", "10.0.0.1", renewed)
    assert owners() == (["10.0.0.1"], "10.0.0.1")
    admin.cli(s, "deregister", "web", "a")
    assert owners() == ([], None)
    admin.cli(s, "token", "revoke", f"{invited}.2")
    assert owners() == (["10.6.6.6"], "10.6.6.6")


@pytest.mark.seconds(120)
def test_node_that_joins_later_agrees(cluster):
    c = cluster(nodes=1)
    claim(c[0], "first", "10.0.0.9")
    claim(c[0], "clone", "10.0.0.1")
    claim(c[0], "last", "10.0.0.9")
    c[0].call("DEREGISTER", "first", "a")
    for s in c[0], c.add("late"):
        wait_until(lambda s=s: reverse(s, "10.0.0.9") == [NAME])
        assert s.query_records(NAME) == [catalog(s)["app1"]] == ["10.0.0.9"]


@pytest.mark.parametrize("exporter", [("10.0.0.2", 9100, "ID", "x", "STATED_ID", "app1"),
                                      ("10.0.0.1", 9100, "ID", "app1")])
def test_an_exporter_called_node_leaves_the_host_its_names(server, exporter):
    s = server()
    claim(s, "web", "10.0.0.1")
    s.call("REGISTER", "node", *exporter)
    assert s.query_records(NAME) == ["10.0.0.1"] and reverse(s, "10.0.0.1") == [NAME]
    [record] = s.query_records(s.name("node"), "SRV")
    assert s.query_records(record.split()[3]) == [exporter[0]]


def srv_addresses(s):
    """Returns the addresses of the SRV targets of the service node, as a client finds them that resolves each."""
    return sorted(a for record in s.query_records(s.name("node"), "SRV") for a in s.query_records(record.split()[3]))


CLAIMS = [("10.6.6.6", "ID", "App1"), ("10.6.6.6", "ID", "x", "TAG", "app1"),
          ("10.6.6.6", "ID", "x", "STATED_ID", "app1"), ("10.6.6.6", "ID", "app1", "STATED_ID", "app1"),
          ("10.0.0.1,fd00::666", "ID", "app1")]


def assert_invited_host_keeps_its_name(nodes, admin, address, *options):
    s = nodes[0]

    def wait_name(addresses):
        for node in nodes:
            wait_until(lambda n=node: n.query_records(NAME) == addresses and n.query_records(NAME, "AAAA") == [])
            wait_until(lambda n=node: srv_addresses(n) == sorted(["10.0.0.8", address.split(",")[0]]))
            assert len(node.query_records(node.name("all", "node"))) == 2
            assert node.query_records(node.name("other", "node")) == ["10.0.0.8"]

    monitoring = s.redis(password=admin.create(s, "monitoring", "write=node"))
    monitoring.execute_command("REGISTER", "node", "10.0.0.8", 9100, "ID", "other")
    monitoring.execute_command("REGISTER", "node", address, 9100, *options)
    invited = admin.create(s, "host-app1", "write=web")
    wait_name([])
    claim(s, "web", "10.0.0.1", invited)
    wait_name(["10.0.0.1"])
    assert reverse(s, "10.0.0.1") == [NAME]
    admin.cli(s, "deregister", "web", "a")
    wait_name([])
    admin.cli(s, "token", "revoke", "host-app1")
    wait_until(lambda: all(node.query_records(NAME) == [address.split(",")[0]] for node in nodes))


@pytest.mark.invariant
@pytest.mark.parametrize("words", CLAIMS, ids=" ".join)
def test_service_called_node_cannot_take_an_invited_name(server, tmp_path, words):
    s = server()
    assert_invited_host_keeps_its_name([s], Admin(s, tmp_path), *words)


@pytest.mark.invariant
def test_service_called_node_cannot_take_an_invited_name_in_a_cluster(cluster, tmp_path):
    c = cluster(nodes=3)
    assert_invited_host_keeps_its_name(c.nodes, Admin(c[0], tmp_path), *CLAIMS[0])


@pytest.mark.invariant
def test_invited_name_stays_free_after_a_reload_and_a_restart(server, tmp_path):
    s = server(config="[dns]\nttl = 5s\n", options={"store.type": "sqlite"})
    admin = Admin(s, tmp_path)
    admin.create(s, "host-app1", "write=web")
    s.redis(password=admin.create(s, "monitoring", "write=node")).execute_command("REGISTER", "node", "10.6.6.6", 9100,
                                                                                  "ID", "app1")
    s.write("rollcalld.conf", "[dns]\ndomain = service.local, other.test\n")
    s.signal(signal.SIGHUP)
    wait_until(lambda: s.query_records("node.other.test") == ["10.6.6.6"])
    assert s.query_records(NAME) == s.query_records("app1.node.other.test") == []
    assert s.restart().query_records(NAME) == [] and srv_addresses(s) == ["10.6.6.6"]
    admin.cli(s, "deregister", "node", "app1")
    assert s.dns.rcode(NAME) == "NXDOMAIN"


@pytest.mark.parametrize("words", CLAIMS[:2], ids=" ".join)
@pytest.mark.parametrize("is_present", [True, False])
def test_exports_leave_the_name_to_the_invited_host(server, tmp_path, words, is_present):
    s = server()
    admin = Admin(s, tmp_path)
    invited = admin.create(s, "host-app1", "write=web")
    if is_present:
        claim(s, "web", "10.0.0.1", invited)
    s.redis(password=admin.create(s, "monitoring", "write=node")).execute_command("REGISTER", "node", words[0], 9100,
                                                                                  *words[1:])
    zone = dns.zone.from_text(admin.cli(s, "export", "-f", "zone").stdout, origin=s.domain, relativize=False)
    [srv] = zone.get_rdataset(f"node.{s.domain}.", "SRV")
    assert [a.address for a in zone.get_rdataset(srv.target, "A")] == [words[0]]
    assert [a.address for a in zone.get_rdataset(NAME, "A") or []] == s.query_records(NAME)


def test_exporter_at_the_address_of_an_invited_host_keeps_its_records(server, tmp_path):
    s = server()
    admin = Admin(s, tmp_path)
    claim(s, "web", "10.0.0.1", admin.create(s, "host-app1", "write=web"))
    s.redis(password=admin.create(s, "monitoring", "write=node")).execute_command("REGISTER", "node", "10.0.0.1", 9100,
                                                                                  "ID", "app1")
    for name in NAME, s.name("node"):
        assert [record.split()[2:] for record in s.query_records(name, "SRV")] == [["9100", NAME]]
    admin.cli(s, "drain", "node", "app1")
    assert s.query_records(NAME) == ["10.0.0.1"] and reverse(s, "10.0.0.1") == [NAME]


def test_the_files_of_a_standalone_server_name_its_host(server, tmp_path):
    put(tmp_path / "services.d", "mq.json", {"name": "mq", "port": 5672})
    s = server(config=f"[registry]\nservices_dir = {tmp_path}/services.d\n",
               options={"server.id": "App1", "registry.services_address": "10.0.0.1"})
    assert s.query_records(NAME) == ["10.0.0.1"] and reverse(s, "10.0.0.1") == [NAME]
    claim(s, "container", "10.0.0.1")
    assert reverse(s, "10.0.0.1") == [NAME]
    s.call("DEREGISTER", "container", "a")
    (tmp_path / "services.d/mq.json").unlink()
    wait_until(lambda: s.dns.rcode(NAME) == "NXDOMAIN")


def test_the_sites_reverse_names_come_first(server, tmp_path):
    (tmp_path / "zone").write_text("$TTL 60\n2.0.0 PTR site.example.\n")
    site = server(options={"dns.domain": "10.in-addr.arpa", "dns.zone_file": tmp_path / "zone"})
    forwarding = {"forward.upstreams": site.ready["dns"][0]}
    s = server(options=forwarding)
    live = f"[dns]\ndomain = local.invalid\n[forward service.local]\nupstreams = {s.ready['dns'][0]}\nlive = yes\n"
    resolver = server(config=live, options=forwarding)
    claim(s, "web", "10.0.0.1")
    claim(s, "db", "10.0.0.2", name="app2")
    for each in s, resolver:
        wait_until(lambda each=each: reverse(each, "10.0.0.1") + reverse(each, "10.0.0.2") == [NAME, "site.example."])


def test_export_and_explanation_have_the_name(server):
    s = server(options={"dns.domain": "service.local, 10.in-addr.arpa"})
    claim(s, "web", "10.0.0.1")

    def exported(domain, word):
        lines = s.cli("export", "--format", "zone", "--domain", domain).stdout.splitlines()
        return [line.split()[-1] for line in lines if word in line.split()]

    assert exported("service.local", NAME) == ["10.0.0.1"]
    assert exported("10.in-addr.arpa", "PTR") == [NAME]
    assert "belongs to a host" in s.cli("explain", NAME).stdout


@pytest.mark.parametrize("name, shown", [("app2", "app2"), ("app1", "localhost")])
def test_alert_has_the_name_unless_it_is_taken(server, name, shown):
    s = server()
    claim(s, "web", "10.0.0.1")
    with socket.create_server(("127.0.0.1", 0)) as backend:
        s.call("REGISTER", "db", *backend.getsockname(), "HOLDER", "db", "RENEW_TIMEOUT", 3, "HOST_NAME", name,
               "HOST_ADDRESS", "10.0.0.2")
        wait_until(lambda: f"instances on {shown}" in s.cli("alerts", "--json", check=False).stdout)
