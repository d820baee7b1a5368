"""`rollcall drain --wait` stops a bad release at the first host, and knows a host by its name."""

import json
import re
import signal
import socket
from pathlib import Path

import pytest

import hosts
from agent_site import put, served, wait_served, wait_states
from certificates import write_secret
from cli_process import CliProcess
from dns_client import DnsClient
from fake_engine import FakeEngine
from listing import instance, listed
from ports import free_port
from source_tree import source_path
from tcp_proxy import TcpProxy
from waiting import wait_until
from web_site import CHECKS, PORT, WebSite

SERVER, A, B = (f"{hosts.NETWORK}{n}" for n in (1, 2, 3))
ONE, TWO = "127.0.0.2", "127.0.0.3"
REFUSED, USAGE = 1, 2
NO_WAIT = ("--wait", "--max-wait", 0)
CLOSED = "its port refuses connections"


@pytest.fixture
def site(start_network, server, start_agent, tmp_path):
    network = start_network(3)
    s = server(registry=f"{SERVER}:7400", options={"registry.insecure": "yes", "store.type": "sqlite"})
    with WebSite(network, [s], start_agent, tmp_path) as site:
        yield site


@pytest.fixture
def closed_port():
    with socket.socket() as reserved:
        reserved.bind(("", 0))
        yield reserved.getsockname()[1]


def obstacle(s, *words):
    """Returns what the drain would wait for, or "". Leaves nothing drained."""
    with CliProcess(s, "drain", *NO_WAIT, *words) as drain:
        wait_until(lambda: drain.stdout() or drain.process.poll() is not None)
        if not drain.stdout():
            assert drain.end() == REFUSED
            return drain.stderr()
    s.cli("drain", "--off", *words)
    return ""


def register_reported(s, name, address=ONE):
    s.call("REGISTER", "web", address, 80, "ID", name, "CHECK", "ttl 1h")
    s.call("REPORT", "web", name, "PASSING")


# ── --min-healthy ──

@pytest.mark.extended
@pytest.mark.parametrize("checks, is_remote", [(CHECKS, False), (CHECKS, True), ([], True)],
                         ids=["HTTP check", "HTTP check, from afar", "no check, from afar"])
def test_a_quick_restart_does_not_hide_a_crash(site, checks, is_remote):
    site.start_web([A, B], checks)
    site.drain(A, "--only", "web")
    site.start_crash_loop(A, 4)
    words = "--only", "web", "--off", "--wait"
    if is_remote:
        done = site.servers[0].cli("drain", "--host", A, *words, check=False)
    else:
        done = site.drain(A, *words, check=False)
    assert done.returncode == REFUSED and "web did not keep working" in done.stderr


def test_a_crash_is_called_one(server):
    s = server()
    words = "drain", "web", "one", "--off", *NO_WAIT
    with socket.create_server((ONE, 0)) as program:
        s.call("REGISTER", "web", *program.getsockname(), "ID", "one")
        with CliProcess(s, *words, "--min-healthy", "1h") as release:
            release.wait_error("keeps working")
            program.close()
            assert release.end() == REFUSED
            errors = release.stderr(), s.cli(*words, check=False).stderr
    for error in errors:
        assert "crashed" in error and not re.search("firewall|port-check|min-healthy 0", error)


@pytest.mark.parametrize("failure", ["REPORT web one CRITICAL full", "DEREGISTER web one", "DRAIN web one"])
def test_the_first_failure_of_any_released_instance_ends_the_wait(server, failure):
    s = server()
    register_reported(s, "one"), register_reported(s, "two")
    with CliProcess(s, "drain", "--host", ONE, "--off", "--wait", "--min-healthy", "1h") as release:
        release.wait_error("waiting 1h to see that web keeps working")
        s.call(*failure.split())
        assert release.end() == REFUSED and "web did not keep working (one: " in release.stderr()


def test_timeouts_old_failures_and_max_wait_do_not_end_it(server):
    s = server()
    s.call("REGISTER", "web", ONE, 80, "ID", "one", "CHECK", "agent:slow")
    s.call("REPORT", "web", "one", "PASSING", "CHECK", 1)
    register_reported(s, "broken")
    s.call("REPORT", "web", "broken", "CRITICAL")
    with CliProcess(s, "drain", "--host", ONE, "--off", *NO_WAIT, "--min-healthy", "2s") as release:
        release.wait_error("keeps working")
        s.call("REPORT", "web", "one", "CRITICAL", "CHECK", 1, "FAILURE", "TIMEOUT", "FAILING", 4)
        assert release.end() == 0 and release.lines()[-1] == "back in service: web"
    assert instance(s, "web", "one")["checks"][0]["failure"] == "timeout"


def test_it_outlasts_a_server_that_is_down_at_its_end(server):
    s = server(registry=f"127.0.0.1:{free_port()}", options={"store.type": "sqlite"})
    register_reported(s, "one")
    with CliProcess(s, "drain", "--host", ONE, "--off", "--wait", "--min-healthy", "2s") as release:
        release.wait_error("keeps working")
        s.stop()
        wait_until(lambda: release.stderr().count("cannot reach") > 5 or release.process.poll() is not None)
        s.start()
        assert release.end() == 0


@pytest.mark.parametrize("words", ["--wait --min-healthy 1s", "--off --min-healthy 1s", "--off -w --min-healthy soon"])
def test_min_healthy_is_not_ignored(server, words):
    assert server().cli("drain", "--host", ONE, *words.split(), check=False).returncode == USAGE


# ── closed ports ──

def test_an_instance_without_a_check_works_only_while_its_port_is_open(server, closed_port):
    s = server()
    register_reported(s, "one")
    s.call("REGISTER", "web", TWO, closed_port, "ID", "two", "PRIORITY", 1)
    assert CLOSED in obstacle(s, "web", "one")
    refusal = s.cli("drain", "web", "two", "--off", *NO_WAIT, check=False).stderr
    assert CLOSED in refusal and "--except web" in refusal
    assert instance(s, "web", "two")["state"] == "passing"
    with socket.create_server((TWO, 0)) as listener:
        s.call("REGISTER", "web", TWO, listener.getsockname()[1], "ID", "two")
        assert obstacle(s, "web", "one") == ""


def test_a_host_name_is_tested_at_its_address(server, closed_port):
    s = server(options={"dns.zone_file": "{directory}/zone"}, files={"zone": f"machine 60 A {TWO}\n"})
    register_reported(s, "one")
    s.call("REGISTER", "web", "machine.service.local", closed_port, "ID", "two")
    wait_served(s, "web", ONE, TWO)
    assert CLOSED in obstacle(s, "web", "one")


def test_a_closed_port_is_protected_only_as_the_last_instance(server, closed_port):
    """The two may await their first deployment, or serve UDP."""
    s = server()
    for name, address in ("one", ONE), ("two", TWO):
        s.call("REGISTER", "web", address, closed_port, "ID", name)
    assert obstacle(s, "web", "one") == ""
    s.cli("drain", "web", "two")
    assert "two: it is drained" in obstacle(s, "web", "one")
    s.call("DEREGISTER", "web", "two")
    assert "the last one in service" in obstacle(s, "web", "one")


@pytest.mark.parametrize("options, is_exempt", [
    ("META rollcall-port-check no", True), ("PORT dns {port}/udp", True), ("CHECK agent:rare", True),
    ("PORT statsd 8125/udp", False)])
def test_exemptions(server, closed_port, options, is_exempt):
    s = server()
    register_reported(s, "one")
    s.call("REGISTER", "web", TWO, closed_port, "ID", "two", *options.format(port=closed_port).split())
    if "CHECK" in options:
        s.call("REPORT", "web", "two", "PASSING", "CHECK", 1)
    assert (obstacle(s, "web", "one") == "") == is_exempt


@pytest.mark.parametrize("health", [None, "healthy"])
def test_a_container_that_outlives_its_program(server, start_agent, tmp_path, health):
    s = server()
    register_reported(s, "one")
    with FakeEngine(tmp_path / "engine") as engine:
        container = engine.run("web", {"rollcall.service": "web"}, health=health)
        agent = start_agent(s, "--engine", engine.path)
        wait_states(s, "web", "passing", "passing")
        assert obstacle(s, "web", "one") == ""
        container.close_port()
        assert (container.id[:12] in obstacle(s, "web", "one")) == (health is None)
        agent.stop()


@pytest.mark.parametrize("address, is_tested", [(B, True), ("127.0.0.1", False), ("172.17.0.1", False)])
def test_the_local_addresses_of_another_host_are_not_tested(site, address, is_tested):
    site.hosts[A].run("ip", "link", "add", "docker0", "up", "type", "bridge")
    site.hosts[A].run("ip", "address", "add", "172.17.0.1/16", "dev", "docker0")
    [s] = site.servers
    register_reported(s, "one", A)
    with site.hosts[B]:
        s.cli("register", "web", address, PORT, "--ttl", 0)
    with site.hosts[A]:
        assert (CLOSED in obstacle(s, "web", "one")) == is_tested


# ── hosts ──

def start_named_agent(site, host, name, *services):
    agent = site.agent(host, *services, through=hosts.named(name))
    wait_until(lambda: host in [h["address"] for h in json.loads(site.servers[0].cli("hosts", "--json").stdout)])
    return agent


def served_to(host, s, service):
    with TcpProxy((s.dns.host, s.dns.port), SERVER) as name_server, host:
        return sorted(DnsClient(name_server.address).query_records(s.name("all", service), tcp=True))


def drained_hosts(s):
    return [override["host"] for override in json.loads(s.cli("ls", "--overrides", "--json").stdout)]


def test_a_name_drains_the_host_and_releases_it_while_it_is_down(site):
    [s] = site.servers
    for host in A, B:
        site.listen(host, PORT)
    agent = start_named_agent(site, A, "app1", {"name": "web", "port": PORT})
    start_named_agent(site, B, "app2", {"name": "web", "port": PORT})
    s.call("REGISTER", "web", A, PORT, "ID", "permanent", "TTL", 0)
    wait_states(s, "web", "passing", "passing", "passing")
    assert obstacle(s, "--host", "APP1") == ""

    s.cli("drain", "--host", "app1")
    assert served(s, "web") == [B] and drained_hosts(s) == [A]
    assert "its host is drained" in obstacle(s, "--host", "app2")
    agent.stop(signal.SIGINT)
    s.restart()
    assert s.cli("drain", "--host", "app1", "--off").stderr == "" and drained_hosts(s) == []


def test_a_name_covers_what_its_agent_has_at_other_addresses(site):
    [s] = site.servers
    start_named_agent(site, A, "app1", {"name": "web", "port": PORT}, {"name": "db", "address": "172.17.0.2"})
    wait_served(s, "db", "172.17.0.2")
    s.cli("drain", "--host", "app1")
    assert served(s, "web") == served(s, "db") == []
    s.cli("drain", "--host", "app1", "--off")
    assert drained_hosts(s) == []


@pytest.mark.parametrize("token", ["app", "app.2", "other"])
def test_a_name_never_drains_another_host_behind_nat(start_network, server, start_agent, tmp_path, token):
    network = start_network(3)
    tokens = write_secret(tmp_path / "tokens", "".join(f"{t} {t}-secret admin\n" for t in {"app", token}))
    s = server(options={"access.tokens": tokens})
    as_app = "--token-file", write_secret(tmp_path / "app", "app-secret")
    put(tmp_path / "services.d", "web.json", {"name": "web", "port": PORT})

    with TcpProxy((s.registry_host, s.registry_port), SERVER) as nat:
        for host, name, own in (network[1], "app1", "app"), (network[2], "app2", token):
            with host:
                start_agent(None, "--server", nat.address, "--token-file",
                            write_secret(tmp_path / name, f"{own}-secret"), through=hosts.named(name))
        wait_until(lambda: served(s, "web") == [A, B] and s.cli(*as_app, "hosts").stdout.count("app") == 2)

        s.cli(*as_app, "drain", "--host", "app1")
        assert served_to(network[2], s, "web") == [B]

        [other] = (i["id"] for i in json.loads(s.cli(*as_app, "ls", "web", "--json").stdout) if i["address"] == B)
        s.cli(*as_app, "drain", "web", other)
        for _ in range(2):
            assert other not in s.cli(*as_app, "drain", "--host", "app1", "--off").stderr
        s.cli(*as_app, "drain", "web", other, "--off")
        s.cli(*as_app, "drain", "--host", "app1")

        [keeper] = {i["keeper"] for i in json.loads(s.cli(*as_app, "ls", "web", "--json").stdout) if i["address"] == A}
        s.cli(*as_app, "drain", "--host", keeper)  # as 3.0.0 did
        s.cli(*as_app, "drain", "--host", "app1", "--off")
        assert served(s, "web") == [A, B]


def test_the_former_and_further_agents_of_a_host_are_no_other_hosts(site):
    [s] = site.servers
    db = {"name": "db", "address": "172.17.0.2"}
    start_named_agent(site, A, "old", db).stop()
    start_named_agent(site, A, "app1", db).stop()
    start_named_agent(site, A, "app1", db)
    with site.hosts[A]:
        site.start_agent(s, through=hosts.named("further"))
    wait_until(lambda: len(json.loads(s.cli("hosts", "--json").stdout)) == 3)
    wait_served(s, "db", "172.17.0.2")
    s.cli("drain", "--host", "app1")
    assert served(s, "db") == []


def test_off_waits_for_a_name_that_has_yet_to_register(site):
    [s] = site.servers
    site.listen(A, PORT)
    with CliProcess(s, "drain", "--host", "app1", "--only", "web", "--off", "--wait", "--min-healthy", 0) as release:
        release.wait_error("waiting for app1 to register")
        start_named_agent(site, A, "app1", {"name": "web", "port": PORT})
        assert release.end() == 0 and release.lines()[-1] == "back in service: web"


def test_an_agent_without_instances_is_known_but_twins_are_not_guessed(site):
    [s] = site.servers
    start_named_agent(site, A, "app")
    assert obstacle(s, "--host", "app") == obstacle(s, "--host", A, "--only", "new") == ""
    start_named_agent(site, B, "app")
    assert "give one of these addresses" in obstacle(s, "--host", "app") and drained_hosts(s) == []


@pytest.mark.parametrize("host", ["mistyped", TWO, f"app@{TWO}"])
def test_an_unknown_host_is_never_safe_to_stop(server, host):
    s = server()
    for only in (), ("--only", "web"):
        assert "matches no instance, agent or node" in obstacle(s, "--host", host, *only)
    assert drained_hosts(s) == []
    assert "safe to stop" not in s.cli("drain", "--host", host, "--force").stdout
    assert drained_hosts(s) == [host]
    assert "no longer draining, but no instance matches" in s.cli("drain", "--host", host, "--off").stdout
    assert drained_hosts(s) == [] and obstacle(s, "--self") == ""


def test_the_advice_for_a_full_name_leads_to_the_drain(site):
    [s] = site.servers
    for host, name in (A, "app1"), (B, "app2"):
        site.listen(host, PORT)
        start_named_agent(site, host, name, {"name": "web", "port": PORT})
    wait_served(s, "web", A, B)
    advice = obstacle(s, "--host", "app1.corp.example")
    assert "its name in `rollcall hosts`" in advice and "--force" not in advice

    [name] = [row.split()[0] for row in s.cli("hosts").stdout.splitlines() if A in row]
    assert s.cli("drain", "--host", name, "--wait").stdout.endswith("\nsafe to stop\n")
    for wait in (), NO_WAIT:
        done = s.cli("drain", "--host", "app1.corp.example", "--off", *wait, check=False)
        assert done.returncode == REFUSED and "no drain has ended" in done.stderr and "all the same" not in done.stderr
    assert served_to(site.hosts[B], s, "web") == [B]


def test_a_host_whose_only_instance_has_crashed_can_be_rolled_back(server):
    s = server()
    register_reported(s, "one"), register_reported(s, "two", TWO)
    s.call("DEREGISTER", "web", "one", "CRASHED")
    assert obstacle(s, "--host", ONE) == ""


def test_a_node_without_instances_is_known(cluster):
    [node] = cluster(nodes=1)
    [listing] = json.loads(node.cli("status", "cluster", "--json").stdout)["cluster"]["nodes"]
    assert obstacle(node, "--host", listing["name"]) == obstacle(node, "--host", "127.0.0.1") == ""


def test_the_name_of_a_node_drains_the_address_of_its_agent(start_network, cluster, start_agent, tmp_path):
    start_network(1)
    node = cluster(nodes=0, options={"registry.insecure": "yes"}).add("node-1", registry=f"{SERVER}:7400")
    put(tmp_path / "services.d", "web.json", {"name": "web", "port": 80})
    start_agent(node)
    wait_served(node, "web", SERVER)
    node.cli("drain", "--host", "node-1")
    assert served(node, "web") == []
    node.cli("drain", "--host", "node-1", "--off")
    assert drained_hosts(node) == []


# ── advice ──

@pytest.mark.parametrize("drain", ["--self", "--self --only web"])
def test_it_names_the_drain_that_an_interrupted_play_has_left(site, drain):
    [s] = site.servers
    site.start_web([A, B], checks=[])
    site.drain(B, *drain.split()[1:])
    advice = site.drain(A, *NO_WAIT, check=False).stderr
    assert "--force" not in advice
    with site.hosts[B]:
        s.cli(*advice.split("`")[-2].split()[1:], "--min-healthy", 0)
    assert [i["state"] for i in listed(s, "web")] == ["passing", "passing"]


def test_the_guide_restarts_an_only_instance_without_a_drain():
    guide = Path(source_path("docs/registering.md")).read_text(encoding="utf-8")
    assert "only instance, restart it without a drain" in guide
