"""[consul] import with a fake Consul: the union of both registries, instances in both, and outages."""

import contextlib
import json
import os
import socket
import ssl
import tempfile

import pytest
import redis

from certificates import Authority, reload, write_secret
from fake_consul import FakeConsul
from http_client import http_request, metrics, register
from listing import alerts, listed
from ports import free_port
from rollcall_server import ServerError
from steady_load import SteadyLoad
from waiting import stays, wait_until

SQLITE = {"store.type": "sqlite", "store.path": "{directory}/registry.db"}
TOKEN = "5ec7e7-70ken"


@pytest.fixture
def consul():
    fake = FakeConsul()
    yield fake
    fake.close()


@pytest.fixture
def importer(server, consul):
    def make(config="", options=None, **kw):
        return server(config=f"[consul]\nimport = {consul.url}\n{config}", options=options, **kw)
    return make


def addresses(s, name):
    return sorted(s.query_records(s.name(name), "A"))


def wait_addresses(s, name, expected):
    wait_until(lambda: addresses(s, name) == expected, what=f"{name} is {expected}")


def wait_sources(s, service, expected):
    wait_until(lambda: sorted(row.get("source") or "ours" for row in listed(s, service)) == expected,
               what=f"{service} has instances from {expected}")


def catch_up(s, consul):
    """Returns once the server has applied all earlier changes in Consul."""
    name = f"mark{consul.index}"
    consul.add(name, "10.8.8.8", node="server")
    wait_addresses(s, name, ["10.8.8.8"])


def stall_reason(s):
    return s.call("INFO", "import")["consul_import_stalled"]


def test_names_and_http_give_the_union(importer, consul):
    consul.add("Web", "10.0.0.1", id="web_1", Tags=["v1"], Meta={"k": "v", "consul-result-1": "critical"},
               Weights={"Passing": 5, "Warning": 2})
    consul.add("db", "", 5432, Tags=["primary"])
    consul.add("vault", "vault.service.local")
    consul.add("alias", "db.service.local")
    s = importer()
    assert addresses(s, "v1.web") == ["10.0.0.1"], "startup waits for the first listing"
    assert addresses(s, "primary.db") == addresses(s, "vault") == ["127.0.0.100"]
    wait_addresses(s, "alias", ["127.0.0.100"])
    s.call("REGISTER", "web", "10.0.0.2", 80)
    assert addresses(s, "web") == ["10.0.0.1", "10.0.0.2"]
    theirs, _ = json.loads(http_request(s, "GET", "/v1/health/service/web?passing")[2])
    assert (theirs["Node"]["Node"], theirs["Node"]["Address"]) == ("app1", "127.0.0.100")
    assert [theirs["Service"][key] for key in ("ID", "Tags", "Meta", "Weights")] == \
        ["web_1", ["v1"], {"k": "v"}, {"Passing": 5, "Warning": 2}]
    assert "Consul node app1" in s.cli("ls", "web").stdout
    assert "Consul node app1" in s.cli("explain", "web").stdout
    assert metrics(s)["rollcall_consul_import_instances"] == 5
    assert "10.0.0.1" not in s.cli("export", "--format", "services").stdout
    consul.remove("web_1")
    wait_addresses(s, "web", ["10.0.0.2"])
    assert {request[:2] for request in consul.requests} == {("GET", "/v1/internal/ui/nodes")}


def test_health_is_consuls_and_raises_no_alert(importer, consul):
    consul.add("web", "127.0.0.2", 1, id="a", status="warning")
    s = importer("[service web]\ncheck = tcp:// interval=100ms fall=1\n", {"registry.allow_permanent": "no"})
    assert addresses(s, "web") == ["127.0.0.2"]
    for check, service in ("serfHealth", ""), ("_service_maintenance:a", "a"):
        consul.check(check, "critical", service=service)
        wait_addresses(s, "web", [])
        assert f"Consul's check {check} is critical" in s.cli("explain", "web", check=False).stdout
        consul.check(check, "passing", service=service)
        wait_addresses(s, "web", ["127.0.0.2"])
    assert alerts(s, "web") == []
    assert s.call("INFO", "health")["probes_started"] == 0


def test_invalid_entries_are_skipped_and_reported_once(importer, consul):
    consul.add("we b", "10.0.0.1")
    consul.add("shop..prod", "10.0.0.1")
    consul.add("web", "/run/web.sock")
    consul.add("web", "10.0.0.2", 70000)
    consul.add("web", "", 0, SocketPath="/run/web.sock")
    consul.add("web", "10.0.0.3", 0, SocketPath="")
    s = importer()
    consul.add("web", "10.0.0.4", SocketPath="/run/web.sock")
    wait_addresses(s, "web", ["10.0.0.3", "10.0.0.4"])
    assert len(s.wait_log("import_skipped")) == 5 == metrics(s)["rollcall_consul_import_skipped_total"]
    assert "only on a Unix socket" in s.log()


@pytest.mark.parametrize("port, expected", [(0, "8080"), (81, "81")])
def test_default_port_stands_in_for_a_missing_port(importer, consul, port, expected):
    def srv_ports(name):
        return [record.split()[2] for record in s.query_records(s.name(name), "SRV")]

    ports = [{"Name": "grpc", "Port": 9090, "Default": False}, {"Name": "http", "Port": 8080, "Default": True}]
    consul.add("imported", "10.0.0.1", port, Ports=[{"Name": "not_a_port_name", "Port": 1}, *ports])
    s = importer()
    assert register(s, "registered", Ports=ports, Port=port) == 200
    for service in "imported", "registered":
        assert srv_ports(service) == [expected]
        assert srv_ports(f"_grpc._tcp.{service}") == ["9090"]
    s.wait_log("some named ports are omitted")


def test_odd_entry_affects_no_other_on_its_node(importer, consul):
    consul.add("web", "10.0.0.1")
    s = importer()
    for name, members, expected in (
            ("number", {"Proxy": {"Config": {"limit": 10**19}}}, ["10.0.0.2"]),
            ("key", {"Proxy": {"Config": {"a\0b": 1}}}, ["10.0.0.2"]),
            ("id", {"id": "\0x", "status": "critical"}, []),
            ("port", {"port": 10**19}, []),
            ("web\0x", {}, [])):
        consul.add(name, "10.0.0.2", **members)
        catch_up(s, consul)
        assert addresses(s, "web") == ["10.0.0.1"], name
        assert addresses(s, name.replace("\0", "")) == expected
    assert len(s.wait_log("import_skipped")) == 2 and not stall_reason(s)


def test_unreadable_node_keeps_its_instances(importer, consul):
    consul.add("web", "10.0.0.1")
    consul.add("web", "10.0.0.2", node="app2")
    s = importer()
    nested = b"[" * 3000 + b"]" * 3000  # Consul accepts this depth.
    others = json.dumps([consul.nodes["server"]]).encode()
    consul.fail(200, {}, b'[{"Node": "app1", "Services": [{"Proxy": %s}]}, %s' % (nested, others[1:]))
    wait_addresses(s, "web", ["10.0.0.1"])
    assert "nodes are unreadable" in s.doctor()
    assert "key=app1" in s.wait_log("import_skipped")[0]


def test_clients_cannot_remove_or_forge_an_imported_instance(importer, consul):
    consul.add("web", "10.0.0.1")
    s = importer()
    id = listed(s, "web")[0]["id"]
    result = s.cli("deregister", "web", id, check=False)
    assert result.returncode != 0 and "deregister it in Consul" in result.stderr
    status, _, body = http_request(s, "PUT", "/v1/catalog/deregister", json.dumps({"Node": "app1"}))
    assert status == 400 and "deregister it in Consul" in body
    assert addresses(s, "web") == ["10.0.0.1"]
    with pytest.raises(redis.ResponseError, match="reserved"):
        s.call("REGISTER", "web", "10.0.0.2", 80, "META", "consul-import", "yes")


def test_ours_decides_once_its_checks_have_reported(importer, consul):
    consul.add("web", "10.0.0.1", id="a", Tags=["theirs", "both", "not, a name"])
    s = importer()
    s.call("REGISTER", "web", "10.0.0.1", 80, "ID", "x", "TAG", "ours", "TAG", "both", "CHECK", "ttl 1h")
    catch_up(s, consul)
    assert addresses(s, "web") == ["10.0.0.1"]
    s.call("REPORT", "web", "x", "passing")
    wait_sources(s, "web", ["ours"])
    assert listed(s, "web")[0]["tags"] == ["ours", "both", "theirs"]
    assert addresses(s, "theirs.web") == addresses(s, "ours.web") == ["10.0.0.1"]

    consul.add("web", "10.0.0.1", id="a", Tags=["new"], status="critical")
    wait_addresses(s, "new.web", ["10.0.0.1"])
    assert addresses(s, "theirs.web") == []

    consul.add("web", "10.0.0.1", id="a")
    for command in ("REPORT", "web", "x", "critical"), ("DRAIN", "web", "x"):
        s.call(*command)
        catch_up(s, consul)
        assert addresses(s, "web") == []
    s.call("DEREGISTER", "web", "x")
    wait_addresses(s, "web", ["10.0.0.1"])


@pytest.mark.parametrize("check", [{}, {"Status": "critical"}])
def test_consul_client_moves_without_a_gap(importer, consul, check):
    consul.add("web", "10.0.0.1", id="a")
    s = importer()
    assert register(s, "web", ID="a", Check={"TTL": "1h", **check}) == 200
    catch_up(s, consul)
    assert addresses(s, "web") == ["10.0.0.1"]
    assert http_request(s, "PUT", "/v1/agent/check/pass/service:a")[0] == 200
    wait_sources(s, "web", ["ours"])


@pytest.mark.parametrize("check", [{}, {"Status": "passing"}])
def test_ttl_that_expires_without_a_report_leaves_the_verdict_to_consul(importer, consul, check):
    consul.add("web", "10.0.0.1", id="a")
    s = importer(options=SQLITE)
    assert register(s, "web", ID="a", Check={"TTL": "1s", **check}) == 200
    wait_until(lambda: "no heartbeat" in s.cli("ls", "web").stdout, what="the TTL expires")
    for _ in "before", "after the restart":
        catch_up(s, consul)
        assert addresses(s, "web") == ["10.0.0.1"]
        s.restart()

    def is_replaced_after_heartbeat():
        assert http_request(s, "PUT", "/v1/agent/check/pass/service:a")[0] == 200
        return len(listed(s, "web")) == 1
    wait_until(is_replaced_after_heartbeat)


def test_copied_file_with_a_ttl_check_waits_for_heartbeats(importer, consul, start_agent, tmp_path):
    consul.add("web", "10.0.0.1")
    s = importer()
    start_agent(s)
    definition = {"name": "web", "address": "10.0.0.1", "port": 80, "check": {"ttl": "1s"}}
    (tmp_path / "services.d/web.json").write_text(json.dumps({"service": definition}))
    wait_until(lambda: "no heartbeat" in s.cli("ls", "web").stdout, what="the TTL expires")
    catch_up(s, consul)
    assert addresses(s, "web") == ["10.0.0.1"]


def test_copied_script_check_decides_only_after_it_has_passed(importer, consul, start_agent, tmp_path):
    def wait_copy(state):
        wait_until(lambda: [row["state"] for row in listed(s, "db") if "db.json" in row["source"]] == [state])
        catch_up(s, consul)

    if os.geteuid() != 0:
        pytest.skip("only root can run a script as nobody")
    consul.add("db", "10.0.0.1")
    s = importer()
    start_agent(s)
    with tempfile.NamedTemporaryFile(dir="/tmp") as password:  # Only root can read it.
        check = {"args": ["sh", "-c", f"cat {password.name} || exit 2"], "interval": "100ms"}
        definition = {"name": "db", "address": "10.0.0.1", "port": 80, "check": check}
        (tmp_path / "services.d/db.json").write_text(json.dumps({"service": definition}))
        wait_copy("critical")
        assert addresses(s, "db") == ["10.0.0.1"]
        consul.add("db", "10.0.0.1", status="critical")
        wait_addresses(s, "db", [])

        os.chmod(password.name, 0o644)
        wait_copy("passing")
        consul.add("db", "10.0.0.1")
    wait_copy("critical")
    assert addresses(s, "db") == []


def test_file_borrows_tags_except_those_of_its_checks(importer, consul, tmp_path):
    definition = {"name": "db", "address": "10.0.0.1", "port": 80, "checks": ["ttl 1h tag=primary"]}
    (tmp_path / "db.json").write_text(json.dumps({"service": definition}))
    s = importer(options={"registry.services_dir": tmp_path})
    consul.add("db", "10.0.0.1", Tags=["primary", "eu"])
    wait_addresses(s, "eu.db", ["10.0.0.1"])
    assert addresses(s, "primary.db") == []
    assert len(listed(s, "db")) == 1


def test_outage_is_treated_like_silent_hosts(importer, consul):
    with socket.create_server(("0.0.0.0", 0)) as listener, socket.create_server(("127.0.0.3", 0)) as stopping:
        port = listener.getsockname()[1]
        consul.add("web", "127.0.0.2", port)
        consul.add("web", "127.0.0.3", stopping.getsockname()[1])
        consul.add("web", "127.0.0.4", port, status="critical")
        consul.add("web", "127.0.0.5", port)
        consul.add("web", "127.0.0.6", 1)
        consul.add("local", "127.0.0.8", 1, node="remote")
        consul.add("portless", "127.0.0.7", 0)
        s = importer(options=SQLITE)
        s.call("REGISTER", "web", "127.0.0.5", port, "ID", "x")
        wait_sources(s, "web", ["Consul node app1"] * 4 + ["ours"])
        consul.fail()
        wait_until(lambda: stall_reason(s))
        s.call("DEREGISTER", "web", "x")
        s.restart()
        assert addresses(s, "web") == ["127.0.0.2", "127.0.0.3", "127.0.0.6"]

        wait_addresses(s, "web", ["127.0.0.2", "127.0.0.3"])
        assert "Consul import" in s.cli("alerts", check=False).stdout
        assert "from Consul is stalled: Consul responds with HTTP status 500" in s.doctor()
        assert "Consul is unavailable" in s.cli("ls", "web").stdout
        assert "Consul is unavailable" in s.cli("explain", "web").stdout
        stopping.close()
        wait_addresses(s, "web", ["127.0.0.2"])
        assert addresses(s, "portless") == ["127.0.0.7"]
        assert addresses(s, "local") == ["127.0.0.8"], "this host cannot judge another's loopback address"
        assert alerts(s, "web") == []

        consul.fail(403)
        wait_until(lambda: "denies the token" in s.cli("alerts", check=False).stdout, what="the new cause")
        assert "denies the token" in s.log()

        consul.recover()
        wait_addresses(s, "web", ["127.0.0.2", "127.0.0.3", "127.0.0.5", "127.0.0.6"])
        wait_until(lambda: "Consul import" not in s.cli("alerts", check=False).stdout, what="the alert is resolved")
        wait_until(lambda: not any(row.get("silent") for row in listed(s, "web")), what="the probes end")


def test_instance_that_restarts_during_an_outage_returns(importer, consul):
    with socket.create_server(("127.0.0.2", 0)) as primary, socket.create_server(("127.0.0.3", 0)) as replica:
        endpoint = primary.getsockname()
        consul.add("db", *endpoint, Tags=["primary"])
        consul.add("db", *replica.getsockname())
        s = importer(options=SQLITE)
        wait_addresses(s, "primary.db", ["127.0.0.2"])
        consul.fail()
        wait_until(lambda: all(row.get("silent") for row in listed(s, "db")), what="the probes begin")
        primary.close()
        wait_addresses(s, "primary.db", [])
        s.restart()
        stays(lambda: len(listed(s, "db")) == 2 and addresses(s, "db") == ["127.0.0.3"], 5)  # Outlasts the lease.
        with socket.create_server(endpoint):
            wait_addresses(s, "primary.db", ["127.0.0.2"])


def test_ports_that_were_never_open_empty_no_name(importer, consul):
    """A firewall that rejects the server's probes looks like this."""
    consul.add("db", "127.0.0.2", 1, Tags=["primary"])
    consul.add("db", "127.0.0.3", 1)
    s = importer()
    wait_addresses(s, "primary.db", ["127.0.0.2"])
    consul.fail()
    wait_until(lambda: [row["state"] for row in listed(s, "db")] == ["critical"] * 2, what="the probes fail")
    stays(lambda: addresses(s, "primary.db") == ["127.0.0.2"] and len(addresses(s, "db")) == 2, 5)
    assert len(json.loads(http_request(s, "GET", "/v1/health/service/db?passing")[2])) == 2


def test_bad_responses_remove_nothing(importer, consul, tmp_path):
    consul.add("web", "10.0.0.1")
    write_secret(tmp_path / "token", TOKEN + "\n")
    s = importer(f"token_file = {tmp_path}/token\n")
    server_only = json.dumps([consul.nodes["server"]]).encode()
    for reply, reason in (
            ((403, {}, TOKEN.encode()), "denies the token"),
            ((404, {}, b""), "the URL has a path"),
            ((200, {}, b"[]"), "lists no service"),
            ((200, {"X-Consul-Knownleader": "false"}, server_only), "no leader"),
            ((200, {}, server_only[:-1]), "not a list"),
            ((302, {"Location": consul.url + "/elsewhere"}, b""), "status 302"),
            ((200, {}, b'[{"a":' + b"[" * 1000000), "node is too large"),
            ((200, {}, b'[{"Node": "a", "Services": 1}, {"a": tru}]'), "without a readable name"),
            ((200, {}, b"[" + b" " * (65 << 20)), "response is too large")):
        consul.fail(*reply)
        wait_until(lambda r=reason: r in stall_reason(s), what=reason)
        assert addresses(s, "web") == ["10.0.0.1"]
        consul.recover()
        wait_until(lambda: not stall_reason(s), what="the import resumes")
    assert {request[2] for request in consul.requests} == {TOKEN}
    assert TOKEN not in s.cli("status").stdout + s.cli("status", "all").stdout
    assert TOKEN not in s.log() + s.cli("config", "show", check=False).stdout


def test_services_that_acls_hide_cause_a_warning(importer, consul):
    s = importer()
    for is_filtered in False, True, True, False:
        consul.headers = {"X-Consul-Results-Filtered-By-Acls": "true"} if is_filtered else {}
        catch_up(s, consul)
        wait_until(lambda f=is_filtered: metrics(s)["rollcall_consul_import_filtered"] == f)
        assert ("ACLs hide" in s.doctor()) == is_filtered
    [line] = s.wait_log("import_filtered")
    assert "level=warn" in line


def test_import_may_be_a_shared_setting(server, consul):
    s = server(options=SQLITE)
    s.cli("config", "apply", "-", stdin=f"[consul]\nimport = {consul.url}\n")
    wait_addresses(s, "consul", ["10.9.9.9"])


@pytest.mark.invariant
def test_token_goes_only_to_the_local_url(importer, consul, tmp_path):
    def share(url):
        s.cli("config", "apply", s.write("shared.conf", f"[consul]\nimport = {url}\n"))

    token_file = tmp_path / "token"
    write_secret(token_file, TOKEN)
    with socket.create_server(("127.0.0.2", 0)) as backend, contextlib.closing(FakeConsul()) as other:
        consul.add("web", "127.0.0.2", backend.getsockname()[1])
        s = importer(f"token_file = {token_file}\n")
        share(other.url)
        assert "set it as [consul] import in rollcalld.conf" in wait_until(lambda: stall_reason(s))
        wait_until(lambda: listed(s, "web")[0]["silent"])
        assert addresses(s, "web") == ["127.0.0.2"] and other.requests == []
        share(consul.url + "/")
        catch_up(s, consul)
        share(other.url)
        s.write("rollcalld.conf", f"[consul]\nimport = {other.url}\ntoken_file = {token_file}\n")
        reload(s)
        catch_up(s, other)
        assert {request[2] for request in consul.requests + other.requests} == {TOKEN}


def test_token_in_the_url_is_rejected(server):
    with pytest.raises(ServerError, match="put the token in token_file") as error:
        server(config=f"[consul]\nimport = http://127.0.0.1:8500/?token={TOKEN}\n")
    assert TOKEN not in str(error.value)


def test_own_api_is_not_imported(server):
    address = f"127.0.0.1:{free_port()}"
    s = server(http=address, options={"consul.import": f"http://{address}"})
    wait_until(lambda: "not Consul" in stall_reason(s))


def test_certificate_is_verified(server, tmp_path):
    authority = Authority(tmp_path, "ca")
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(*authority.issue(tmp_path / "consul"))
    consul = FakeConsul(context)
    try:
        s = server(config=f"[consul]\nimport = {consul.url}\n")
        assert "certificate" in stall_reason(s) and consul.requests == []
        s.write("rollcalld.conf", f"[consul]\nimport = {consul.url}\nca_file = {authority.pem}\n")
        reload(s)
        wait_addresses(s, "consul", ["10.9.9.9"])
    finally:
        consul.close()


@pytest.mark.parametrize("apply", [reload, lambda s: s.restart()], ids=["reload", "restart"])
def test_adding_and_removing_the_option(server, consul, apply):
    consul.add("web", "10.0.0.1")
    consul.add("web", "10.0.0.2", Tags=["theirs"])
    s = server(config="", options=SQLITE)
    s.call("REGISTER", "web", "10.0.0.2", 80)
    for config, web, theirs in (f"[consul]\nimport = {consul.url}/\n", ["10.0.0.1"], ["10.0.0.2"]), ("", [], []):
        s.write("rollcalld.conf", config)
        apply(s)
        wait_addresses(s, "web", [*web, "10.0.0.2"])
        wait_addresses(s, "theirs.web", theirs)


def test_reload_with_another_url_follows_the_new_server(importer, consul):
    consul.add("web", "10.0.0.1")
    s = importer()
    assert addresses(s, "web") == ["10.0.0.1"]
    with contextlib.closing(FakeConsul()) as other:
        other.add("web", "10.0.0.2")
        s.write("rollcalld.conf", f"[consul]\nimport = {other.url}\n")
        reload(s)
        wait_addresses(s, "web", ["10.0.0.2"])
        consul.add("web", "10.0.0.3")
        catch_up(s, other)
        assert addresses(s, "web") == ["10.0.0.2"], "the previous server is no longer followed"


def test_upgrade_keeps_serving_and_following(importer, consul):
    consul.add("web", "10.0.0.1")
    s = importer(**{what: f"127.0.0.1:{free_port()}" for what in ("dns", "registry", "http")})
    with SteadyLoad(s, "web.service.local") as load:
        s.replace()
        load.more(200)
    assert (load.lost, load.wrong) == (0, 0)
    catch_up(s, consul)


def test_cluster(cluster, consul):
    """All nodes agree, also on borrowed tags, and a leader without the option removes nothing."""
    consul.add("web", "10.0.0.1", id="a")
    consul.add("web", "10.0.0.2", id="b", Tags=["theirs"])
    config = f"[consul]\nimport = {consul.url}\n"
    c = cluster(nodes=0)
    first = c.add_leader("n0", config=config)
    second = c.add("n1", config=config)
    second.call("REGISTER", "web", "10.0.0.2", 80)
    for node in c:
        wait_sources(node, "web", ["Consul node app1", "ours"])
    c.wait_answer("theirs.web", ["10.0.0.2"])
    consul.add("web", "10.0.0.2", id="b", Tags=["new"])
    c.wait_answer("new.web", ["10.0.0.2"])

    first.stop()
    consul.add("web", "10.0.0.3", id="a")
    c.wait_answer("web", ["10.0.0.2", "10.0.0.3"])

    first.write("rollcalld.conf", "")
    first.start()
    second.stop()
    wait_until(lambda: first.call("INFO", "cluster")["leader"] == "n0", what="the node without the option leads")
    stays(lambda: addresses(first, "web") == ["10.0.0.2", "10.0.0.3"], 1)
    second.write("rollcalld.conf", "")
    second.start()
    c.wait_answer("web", ["10.0.0.2"])


def test_cluster_imports_while_any_node_reads_consul(cluster, consul):
    with contextlib.closing(FakeConsul()) as other:
        c = cluster(nodes=0)
        leader = c.add_leader("n0", config=f"[consul]\nimport = {consul.url}\n")
        c.add("n1", config=f"[consul]\nimport = {other.url}\n")
        c.wait_answer("consul", ["10.9.9.9"])
        consul.fail()
        leader.wait_log("import_stalled")
        other.add("web", "127.0.0.2", 0)
        c.wait_answer("web", ["127.0.0.2"])
        stays(lambda: not stall_reason(leader) and not listed(leader, "web")[0].get("silent"), 5)  # Past the 6 s.
        assert "Consul import" not in leader.cli("alerts", check=False).stdout

        other.fail()
        wait_until(lambda: f"{consul.url} from node n0" in leader.cli("alerts", check=False).stdout, what="the alert")
        wait_until(lambda: listed(leader, "web")[0].get("silent"), what="the leader treats it as an outage")
        consul.recover()
        c.wait_answer("web", [])
