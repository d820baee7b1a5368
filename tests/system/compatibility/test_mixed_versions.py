"""Nodes and clients of earlier releases work with today's; see docs/compatibility.md and tests/lib/old_release."""

import contextlib
import json
import os
import socket
import tempfile
from pathlib import Path

import pytest
import redis

import hosts
from certificates import Authority
from cli_process import CliProcess
from http_client import http_request, register
from listing import instance, listed, pairs
from ports import free_port
from waiting import lasts, wait_until

pytestmark = pytest.mark.seconds(120)

STEADY, CHANGING = "127.0.0.2", "127.0.0.3"  # The first stays healthy, so that no rule protects a last instance.


@pytest.fixture
def programs(release_1_0):
    """The directory with the programs of each release."""
    return {"old": release_1_0, "new": os.path.dirname(os.environ["ROLLCALLD"])}


@pytest.fixture
def mixed(cluster, programs):
    """A cluster with one node of each release, which is named after it."""
    c = cluster(nodes=0)
    nodes = {release: c.add(release, programs=programs[release], registry=f"127.0.0.1:{free_port()}")
             for release in ("old", "new")}
    nodes["old"].wait_log("event=node_joined node=new")
    nodes["new"].wait_log("event=node_joined node=old")
    return nodes


@pytest.fixture
def backend_host():
    """Moves the test to a host of its own, and returns a second one. Nodes do not confirm a probe of loopback."""
    if reason := hosts.skip_reason():
        pytest.skip(reason)
    with contextlib.closing(hosts.Hosts(2)) as network, network[0]:
        yield network[1]


@pytest.fixture
def script():
    """A script that every user can run. A test replaces its text."""
    with tempfile.TemporaryDirectory(prefix="rollcall-public-") as directory:
        os.chmod(directory, 0o755)
        path = Path(directory, "check")
        path.write_text("exit 0")
        path.chmod(0o644)
        yield path


def info(server, field):
    return server.call("INFO")[field]


def feature_level(server):
    return pairs(server.call("HELLO")).get("feature_level")


def wait_served(servers, service, *addresses):
    for s in servers:
        wait_until(lambda s=s: sorted(s.query_records(s.name("all", service), "A")) == sorted(addresses),
                   what=f"{s.program} answers {service} with {addresses}")


def assert_nothing_was_rejected(servers):
    for s in servers:
        assert "invalid_etcd_value" not in s.log() and "level=error" not in s.log()


def follow_leases_and_reports(owner, other, service):
    both = [owner, other]
    owner.call("REGISTER", service, STEADY, 80)
    owner.call("REGISTER", service, CHANGING, 80, "ID", "a", "CHECK", "ttl 1h")
    owner.call("REPORT", service, "a", "PASSING")
    wait_served(both, service, STEADY, CHANGING)

    n_proxied = info(other, "cluster_proxied")
    other.call("RENEW", service, "a")
    new_options = ["FAILURE", "error", "PUBLIC", 2] if other.node == "new" else []  # It must not pass them on.
    other.call("REPORT", service, "a", "CRITICAL", "db is down", "CHECK", 1, *new_options)
    wait_served(both, service, STEADY)
    other.call("REPORT", service, "a", "PASSING")
    wait_served(both, service, STEADY, CHANGING)
    assert info(other, "cluster_proxied") == n_proxied + 3
    assert instance(other, service, "a")["owner"] == owner.node

    other.call("DRAIN", service, "a")
    wait_served(both, service, STEADY)
    owner.call("DRAIN", service, "a", "OFF")
    wait_served(both, service, STEADY, CHANGING)
    other.call("DEREGISTER", service, "a")
    wait_served(both, service, STEADY)


def follow_a_backend(owner, other, service, host):
    both = [owner, other]
    port = free_port()

    def listen():
        with host:
            return socket.create_server((host.address, port), backlog=4096)

    owner.call("REGISTER", service, STEADY, port)
    with listen():
        owner.call("REGISTER", service, host.address, port, "CHECK", f"tcp://:{port} interval=200ms timeout=1s")
        wait_served(both, service, STEADY, host.address)
    wait_served(both, service, STEADY)
    assert info(owner, "cluster_confirmations") > 0
    with listen():
        wait_served(both, service, STEADY, host.address)


def test_silences_reach_an_old_node_and_a_dismissal_is_refused(mixed):
    new = mixed["new"]
    new.call("SILENCE", "web", "1h")
    wait_until(lambda: mixed["old"].call("SILENCE"))
    new.call("REGISTER", "web", STEADY, 80, "ID", "a")
    new.call("DEREGISTER", "web", "a", "CRASHED")
    assert "once all nodes run release 1.1" in new.cli("alerts", "dismiss", "web", check=False).stderr
    assert_nothing_was_rejected(mixed.values())


def test_nodes_proxy_and_confirm_in_both_directions(backend_host, mixed):
    for owner, other in (mixed["old"], mixed["new"]), (mixed["new"], mixed["old"]):
        follow_leases_and_reports(owner, other, f"reported-{owner.node}")
        follow_a_backend(owner, other, f"probed-{owner.node}", backend_host)
    assert_nothing_was_rejected(mixed.values())


def follow_a_script(servers, service, script):
    script.write_text("echo db is down; exit 2")
    wait_served(servers, service, STEADY)
    script.write_text("exit 0")
    wait_served(servers, service, STEADY, CHANGING)


def define_service(directory, service, script):
    directory.mkdir(mode=0o755, exist_ok=True)
    check = {"args": ["sh", str(script)], "interval": "100ms"}
    path = directory / "service.json"
    path.write_text(json.dumps({"service": {"name": service, "address": CHANGING, "port": 80, "check": check}}))
    path.chmod(0o644)


def follow_lease_holders(programs, target, servers, service):
    """`register --keep` and `run` register, renew and, at their end, drain or deregister."""
    target.call("REGISTER", service, STEADY, 80)
    for command in (["register", "--keep", "--ttl", "3s", service, CHANGING, 80],
                    ["run", "--ttl", "3s", "--service", service, "--address", CHANGING, "--port", 80, "--wait-port", 0,
                     "--drain-wait", "1s", "--", "sleep", 600]):
        n_renewals = info(target, "renews_total")
        with CliProcess(target, *command, programs=programs) as client:
            wait_served(servers, service, STEADY, CHANGING)
            wait_until(lambda n=n_renewals: info(target, "renews_total") > n, what="the client renews its lease")
            client.terminate()
            assert len(listed(target, service)) == 1, client.stderr()
            assert "BADARG" not in client.stderr() and "rejected" not in client.stderr()
        wait_served(servers, service, STEADY)


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root")
@pytest.mark.parametrize("client_release, server_release", [("old", "new"), ("new", "old")])
def test_clients_use_a_server_of_the_other_release(server, start_agent, programs, script, tmp_path, client_release,
                                                   server_release):
    s = server(programs=programs[server_release])
    follow_lease_holders(programs[client_release], s, [s], "web")
    s.call("REGISTER", "db", STEADY, 80)
    define_service(tmp_path / "services.d", "db", script)
    agent = start_agent(s, programs=programs[client_release])
    wait_served([s], "db", STEADY, CHANGING)
    follow_a_script([s], "db", script)
    assert agent.stop() == 0 and "level=error" not in agent.log()


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root")
@pytest.mark.parametrize("client_release, node_release", [("new", "old"), ("new", "new"), ("old", "new")])
def test_clients_use_a_mixed_cluster(mixed, start_agent, programs, script, tmp_path, client_release, node_release):
    nodes = list(mixed.values())
    node = mixed[node_release]
    [peer] = [n for n in nodes if n is not node]
    follow_lease_holders(programs[client_release], node, nodes, "web")
    peer.call("REGISTER", "db", STEADY, 80)
    define_service(tmp_path / "services.d", "db", script)
    agent = start_agent(node, programs=programs[client_release])
    wait_served(nodes, "db", STEADY, CHANGING)
    follow_a_script(nodes, "db", script)

    def peer_owns_all():
        return [row["owner"] for row in listed(peer, "db")] == [None, None]  # LIST names only other nodes.

    node.stop()  # The other release adopts the instance, and then hands it back.
    wait_until(peer_owns_all)
    node.start()
    wait_served(nodes, "db", STEADY, CHANGING)
    follow_a_script(nodes, "db", script)
    assert agent.stop() == 0 and "BADARG" not in agent.log()
    assert_nothing_was_rejected(nodes)


def test_a_virtual_address_is_refused_until_no_old_node_is_left(mixed):
    new = mixed["new"]
    settings = new.write("shared.conf", "[service web]\nvirtual = 198.18.0.10:80\n")
    done = new.cli("config", "apply", settings, check=False)
    assert done.returncode == 1 and "must first be upgraded" in done.stderr
    new.cli("config", "apply", new.write("shared.conf", "[service web]\nttl = 2s\n"))
    mixed["old"].wait_log("event=shared_settings_loaded")
    # The nodes announce their new settings one after the other, so they may differ for a moment.
    wait_until(lambda: lasts(lambda: "[service web]" not in str(new.call("NODES")), 3), what="the nodes agree")


def test_the_feature_level_rises_with_the_upgrade_of_the_last_old_node(cluster, server, programs):
    c = cluster(nodes=0, options={"etcd.node_grace": "3s"})  # A removal takes effect when the node counts as down.
    addresses = {name: f"127.0.0.1:{free_port()}" for name in ("dns", "registry", "http")}
    a = c.add("a", programs=programs["old"])
    b = c.add("b", programs=programs["old"], **addresses)
    a.call("REGISTER", "web", STEADY, 80)
    b.call("REGISTER", "web", CHANGING, 80)
    assert feature_level(a) is None

    b.stop()  # A node that is down still counts, even for a process that has never seen it.
    a.use_programs(programs["new"])
    a.restart()
    a.wait_log("event=features_limited node=b")
    assert feature_level(a) == 0
    b.start()
    c.wait_answer("web", [STEADY, CHANGING])
    assert feature_level(a) == 0
    with_match = ["REGISTER", "cache", STEADY, free_port(), "CHECK", "tcp:// match=+PONG"]
    with pytest.raises(redis.ResponseError, match="need release 1.1 on all nodes"):
        a.call(*with_match)
    with pytest.raises(redis.ResponseError, match="need release 1.1 on all nodes"):
        a.call("REGISTER", "backup", STEADY, 80, "CHECK", "ttl 48h")
    with pytest.raises(redis.ResponseError, match="BLOCKED HOLDER needs"):
        a.call("REGISTER", "held", STEADY, 80, "HOLDER", "h")
    assert register(a, "held", holder="h") != 200 and listed(a, "held") == []

    b.use_programs(programs["new"])
    b.replace()
    a.wait_log("event=features_enabled")
    own_level = feature_level(server())
    assert feature_level(a) == feature_level(b) == own_level > 0
    a.call(*with_match)
    c.wait_answer("web", [STEADY, CHANGING])

    late = c.add("late", programs=programs["old"])
    a.wait_log("event=features_limited node=late")
    assert feature_level(a) == 0
    late.stop()
    a.call("FORGET", "late")
    wait_until(lambda: feature_level(a) == own_level, what="the level rises after the removal")


def test_hosts_get_their_consul_nodes_after_the_last_node_of_1_1(cluster, programs, release_1_1, start_agent, tmp_path):
    c = cluster(nodes=0)
    addresses = {name: f"127.0.0.1:{free_port()}" for name in ("dns", "registry", "http")}
    old, new = c.add("old", programs=release_1_1, **addresses), c.add("new")
    new.wait_log("event=features_limited node=old")
    (tmp_path / "services.d").mkdir(mode=0o755)
    (tmp_path / "services.d/web.json").write_text(json.dumps({"service": {"name": "web", "address": STEADY}}))
    start_agent(new)
    assert register(new, "web", ID="web-80") == 200
    for host in "10.0.0.2", "10.0.0.3":
        body = json.dumps({"Name": "web", "ID": "web-80", "Port": 80})
        assert http_request(new, "PUT", "/v1/agent/service/register", body, headers={"X-Forwarded-For": host})[0] == 200
    wait_served([old, new], "web", STEADY, "10.0.0.1", "10.0.0.2", "10.0.0.3")
    assert_nothing_was_rejected([old, new])

    old.use_programs(programs["new"])
    old.replace()
    wait_until(lambda: any(row["host_name"] for row in listed(new, "web")), what="the agent names its host")


def test_an_old_node_accepts_the_authors_of_drains_and_holds(mixed, tmp_path):
    old, new = mixed["old"], mixed["new"]
    secret = new.cli("-s", f"unix:{new.unix_path}", "token", "create", "boss", "admin", "--yes").stdout.strip()
    token = tmp_path / "token"
    token.write_text(secret)
    token.chmod(0o600)
    writer = new.redis_unix(password=secret)
    for line in ("REGISTER web 10.0.0.1 80 ID a", "REGISTER web 10.0.0.2 80 ID b", "REGISTER web 10.0.0.3 80 ID c",
                 "DRAIN web a", "DEREGISTER web b HOLD 1h", "HOST 10.0.0.3 DRAIN"):
        writer.execute_command(*line.split())
    old.wait_log("event=host_drained")
    rows = json.loads(old.cli("--token-file", token, "ls", "web", "--json").stdout)
    assert {row["id"]: row["state"] for row in rows} == {"a": "draining", "c": "maintenance"}
    with pytest.raises(redis.ResponseError, match="blocked"):
        old.redis_unix(password=secret).execute_command("REGISTER", "web", "10.0.0.2", 80, "ID", "b")
    assert "release 1.1" in new.cli("--token-file", token, "drain", "--self", check=False).stderr
    assert "release 1.1" in new.cli("--token-file", token, "drain", "--host", "a@10.0.0.1", check=False).stderr


def test_old_node_presents_its_certificate(cluster, programs, tmp_path):
    ca = Authority(tmp_path, "ca")
    c = cluster(nodes=0)
    for release in "old", "new":
        pem, key = ca.issue(tmp_path / release, usage="serverAuth")
        node = c.add(release, programs=programs[release],
                     options={"registry.tls_cert": pem, "registry.tls_key": key, "registry.tls_ca": ca.pem})
        node.redis_unix().execute_command("REGISTER", "web", f"10.0.0.{len(c)}", 80, "ID", release)
    c.wait_answer("web", ["10.0.0.1", "10.0.0.2"])
    for node, peer in zip(c, ("new", "old")):
        assert node.redis_unix().execute_command("RENEW", "web", peer) > 0
        assert "rejected the handshake" not in node.log()
        node.wait_log(f"event=node_connected node={peer}")


def test_old_node_serves_what_the_name_has_chosen(mixed):
    new, both = mixed["new"], list(mixed.values())
    failure = ["CRITICAL", "HTTP 500", "FAILURE", "error", "FAILING", 3]
    new.call("REGISTER", "web", CHANGING, 80, "ID", "a", "CHECK", "ttl 1h")
    new.call("REPORT", "web", "a", "PASSING")
    wait_served(both, "web", CHANGING)
    new.call("REPORT", "web", "a", *failure)
    wait_until(lambda: instance(new, "web", "a")["state"] == "critical")
    new.call("REGISTER", "witness", STEADY, 80)  # The old node receives this after the failure.
    wait_served(both, "witness", STEADY)
    assert mixed["old"].query_records(new.name("web")) == [CHANGING]

    new.call("REGISTER", "web", STEADY, 80, "ID", "b")
    wait_served(both, "web", STEADY)
    new.call("DEREGISTER", "web", "b")
    wait_served(both, "web", CHANGING)
    assert_nothing_was_rejected(both)
