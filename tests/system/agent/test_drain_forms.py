"""`rollcall drain` reports only what has happened, however an instance or a host is named."""

import json
import re
import signal

import pytest
import redis

import hosts
from agent_site import put, served, wait_served, wait_states
from certificates import write_secret
from cli_process import CliProcess
from fake_engine import FakeEngine
from http_client import http_request
from listing import listed
from ports import free_port
from steering import ls
from waiting import wait_until
from web_site import PORT, WebSite

SERVER, A, B = (f"{hosts.NETWORK}{n}" for n in (1, 2, 3))
BRIDGED = "172.17.0.2"  # Each host may have a container there.
HERE, ONE, TWO = "127.0.0.1", "127.0.0.2", "127.0.0.3"
NAME = "machine.service.local"  # It has the address ONE.
REFUSED, USAGE = 1, 2
NO_WAIT = ("--wait", "--max-wait", 0)
RELEASE = ("--off", *NO_WAIT, "--min-healthy", 0)


@pytest.fixture(params=["standalone", pytest.param("cluster", marks=pytest.mark.extended)])
def nodes(request):
    """Two servers that share a registry, or the same one twice."""
    if request.param == "cluster":
        return list(request.getfixturevalue("cluster")(nodes=2))
    return [request.getfixturevalue("server")(options={"store.type": "sqlite"})] * 2


@pytest.fixture
def named(server):
    return server(options={"dns.zone_file": "{directory}/zone"}, files={"zone": f"machine 60 A {ONE}\n"})


def register(s, service, name, address, *options):
    s.call("REGISTER", service, address, 80, "ID", name, "META", "rollcall-port-check", "no", *options)


def keep(s, service, name):
    """Registers an instance that --self covers."""
    register(s, service, name, HERE, "HOLDER", "test")


def drain(s, *words):
    return s.cli("drain", *words, check=False)


def drained_hosts(s):
    return [override["host"] for override in ls(s, "--overrides") if "host" in override]


def follow_refusal(s, *words):
    """Expects the command to fail, and runs those that it prints, which must all succeed."""
    done = drain(s, *words)
    assert done.returncode == REFUSED and "no longer draining" not in done.stdout, words
    results = [drain(s, *command.split()) for command in re.findall(r"^  rollcall drain (.*)", done.stderr, re.M)]
    assert {result.returncode for result in results} == {0}


# ── unknown hosts ──

@pytest.mark.parametrize("host", ["mistyped", TWO])
def test_an_unknown_host_is_drained_only_by_force(server, host):
    s = server()
    register(s, "web", "a", ONE)
    for words in (), ("--json",), ("--only", "web"), ("--off",):
        done = drain(s, "--host", host, *words)
        assert done.returncode == REFUSED and done.stdout == "" and drained_hosts(s) == []
    s.cli("drain", "--host", host, "--force")
    assert drained_hosts(s) == [host]
    s.cli("drain", "--host", host, "--off")
    assert "safe to stop" in s.cli("drain", "--host", ONE).stdout


# ── --off in another form ──

def test_off_in_another_form_fails_and_prints_the_command(nodes):
    s, other = nodes
    keep(s, "web", "a"), register(s, "web", "b", TWO)
    of_instance = ["web a", f"{HERE}:80", f"--host {HERE} --only web", "--self --only web"]
    groups = [of_instance, [f"--host {HERE}"], ["--self"]]
    for made in groups:
        for ended in (words for group in groups for words in group):
            s.cli("drain", *made[-1].split())
            wait_served(other, "web", TWO)
            if ended in made:
                assert "no longer draining" in other.cli("drain", "--off", *ended.split()).stdout
            else:
                follow_refusal(other, "--off", *ended.split())
            wait_served(s, "web", HERE, TWO)


@pytest.mark.parametrize("options", [("--off", "--json"), RELEASE])
def test_one_drained_instance_among_others_is_enough(server, options):
    s = server()
    register(s, "web", "a", ONE), register(s, "db", "a", ONE)
    s.cli("drain", "web", "a")
    follow_refusal(s, "--host", ONE, *options)
    s.cli("drain", "--host", ONE)
    follow_refusal(s, "web", "a", *options)
    assert served(s, "web") == served(s, "db") == [ONE]
    s.cli("drain", "--host", ONE, *options)  # A repetition does no harm.


def test_the_end_of_maintenance_keeps_a_parked_instance_but_no_second_host_drain(server):
    s = server()
    keep(s, "web", "a")
    for words in "web a", f"--host {HERE}":
        s.cli("drain", *words.split())
    done = s.cli("drain", "--host", HERE, "--off")
    assert "no longer draining" not in done.stdout and "rollcall drain --off web a" in done.stderr
    s.cli("drain", "--host", HERE, *RELEASE, "--except", "web")

    for words in "--self", f"--host {HERE}":
        s.cli("drain", *words.split())
    follow_refusal(s, "--host", HERE, "--off")
    assert served(s, "web") == [HERE]


def test_each_advised_command_succeeds_and_names_who_may_run_it(server):
    s = server()
    keep(s, "web", "a")
    for words in "web a", "--self", f"--host {HERE}":
        s.cli("drain", *words.split())
    assert "as an admin, such as root on a server" in drain(s, "web", "a", "--off").stderr
    s.cli("drain", "web", "a")
    follow_refusal(s, "--self", "--only", "web", "--off")
    assert served(s, "web") == [HERE]
    s.cli("drain", "web", "a")
    assert "admin" not in drain(s, "--self", "--off").stderr
    assert drain(s, "--self", "--off", "--force", "--wait").returncode == USAGE


def test_a_release_says_each_thing_once(server):
    s = server()
    register(s, "web", "a", ONE), register(s, "db", "a", ONE)
    for words in "web a", f"--host {ONE}":
        s.cli("drain", *words.split())
    assert s.cli("drain", "--host", ONE, *RELEASE).stderr.count("warning: some instances") == 1

    done = drain(s, "--host", ONE, "--only", "job", *RELEASE)
    assert done.returncode == REFUSED and "no drain has ended" in done.stdout and "all the same" not in done.stderr
    s.cli("drain", "--host", ONE)
    s.call("DEREGISTER", "db", "a")
    assert "the drain has ended all the same" in drain(s, "--host", ONE, *RELEASE).stderr


def test_an_instance_that_is_stopping_has_no_drain_to_end(server):
    s = server()
    register(s, "web", "a", ONE, "HOLDER", "run")
    s.call("DRAIN", "web", "a", "HOLDER", "run")
    s.cli("drain", "--host", ONE, "--off")


def test_consuls_maintenance_modes(nodes):
    s, _ = nodes
    body = json.dumps({"Name": "web", "ID": "c", "Port": 80})
    assert http_request(s, "PUT", "/v1/agent/service/register", body)[0] == 200
    [instance] = listed(s, "web")
    for path, words in ("maintenance", ("web", instance["id"])), ("service/maintenance/c", ("--host", HERE)):
        assert http_request(s, "PUT", f"/v1/agent/{path}?enable=true")[0] == 200
        follow_refusal(s, "--off", *words)
        assert served(s, "web") == [HERE] and drained_hosts(s) == []


def test_a_name_and_its_address(named):
    register(named, "web", "a", NAME), register(named, "db", "a", ONE)
    wait_served(named, "web", ONE)
    for made, ended in (NAME, ONE), (ONE, NAME):
        named.call("HOST", made, "DRAIN")
        follow_refusal(named, "--host", ended, "--off")
        assert drained_hosts(named) == []


def test_a_drain_that_selects_nothing_at_the_address_is_found(start_network, server, start_agent, tmp_path):
    network = start_network(2)
    s = server(registry=f"{SERVER}:7400", options={"registry.insecure": "yes"})
    with WebSite(network, [s], start_agent, tmp_path) as site:
        site.agent(A, {"name": "web", "address": "172.17.0.2", "port": PORT})
        wait_until(lambda: A in s.cli("hosts").stdout and listed(s, "web"))
        s.cli("drain", "--host", A)
        with site.hosts[A]:
            follow_refusal(s, "--self", "--off")
        assert drained_hosts(s) == []


def test_only_without_a_match(server):
    s = server()
    register(s, "web", "a", ONE), register(s, "web", "b", TWO)
    for words in ("--host", ONE, "--only", "wbe"), ("--host", "mistyped", "--only", "web"):
        s.cli("drain", "--host", ONE, "--only", "web")
        follow_refusal(s, *words, "--off")

    # The program is restarting, first as the host's only one, and then beside another deployment.
    restarting = "drain", "--host", ONE, "--only", "web", "--off"
    s.call("DEREGISTER", "web", "a")
    assert "no drain has ended" in s.cli(*restarting).stdout
    register(s, "db", "a", ONE)
    s.cli("drain", "db", "a")
    assert "no drain has ended" in s.cli(*restarting).stdout
    s.cli("drain", "--host", ONE)
    follow_refusal(s, *restarting[1:])

    with CliProcess(s, "drain", "--host", ONE, "--only", "new", "--off", "--wait", "--min-healthy", 0) as release:
        release.wait_error("waiting for an instance to register")
        register(s, "new", "a", ONE)
        assert release.end() == 0


# ── a name that does not cover the address ──

@pytest.mark.parametrize("only", [(), ("--only", "web")], ids=["host", "only"])
def test_a_name_is_not_safe_to_stop_while_its_address_is_served(named, only):
    register(named, "web", "by-name", NAME), register(named, "web", "by-address", ONE), register(named, "web", "b", TWO)
    wait_until(lambda: all(i["served"] for i in listed(named, "web")))
    done = drain(named, "--host", NAME, *NO_WAIT, *only)
    assert done.returncode == REFUSED and f"web by-address; use --host {ONE}" in done.stderr
    assert all(i["served"] for i in listed(named, "web"))

    done = drain(named, "--host", NAME, *only)
    assert "safe to stop" not in done.stdout and "web by-address" in done.stderr
    assert (done.returncode, drained_hosts(named)) == (0 if only else REFUSED, [])
    named.cli("drain", "--host", ONE, *only)
    assert "safe to stop" in named.cli("drain", "--host", NAME, *only).stdout


def test_a_name_needs_no_address_for_what_is_not_at_stake(named):
    register(named, "web", "a", NAME), register(named, "web", "b", TWO), register(named, "db", "a", ONE)
    wait_served(named, "web", ONE, TWO)
    for words in ("--only", "web"), ("--except", "db"):
        with CliProcess(named, "drain", "--host", NAME, *NO_WAIT, *words) as accepted:
            accepted.wait_line("draining, safe to stop")


def test_the_second_address_of_an_agent(start_network, server, start_agent, tmp_path):
    network = start_network(3)
    s = server(registry=f"{SERVER}:7400", options={"registry.insecure": "yes"})
    second = "172.17.0.2"
    with WebSite(network, [s], start_agent, tmp_path) as site:
        for n in 2, 3:
            site.agent(f"{hosts.NETWORK}{n}", {"name": "db", "address": second}, through=hosts.named(f"app{n}"))
        wait_until(lambda: s.cli("hosts").stdout.count("app") == 2 and len(listed(s, "db")) == 2)
        register(s, "web", "a", second)
        assert f"cover web a; use --host {second}" in drain(s, "--host", "app2", *NO_WAIT, "--except", "db").stderr
        s.call("DEREGISTER", "web", "a")
        for host in "app2", A:
            assert "safe to stop" in s.cli("drain", "--host", host).stdout


def test_a_host_with_two_addresses(start_network, server, start_agent, tmp_path):
    network = start_network(3)
    s = server(registry=f"{SERVER}:7400", options={"registry.insecure": "yes"})
    b, second, appliance, anycast = (f"{hosts.NETWORK}{n}" for n in (3, 21, 30, 40))
    for number, address in (1, second), (1, anycast), (2, anycast):
        network[number].run("ip", "address", "add", f"{address}/32", "dev", "lo")

    def is_safe(host):
        done = s.cli("drain", "--host", host)
        s.cli("drain", "--host", host, "--off")
        return "safe to stop" in done.stdout

    with WebSite(network, [s], start_agent, tmp_path) as site:
        site.agent(A, {"name": "web"}, {"name": "api", "address": second}, {"name": "nas", "address": appliance},
                   through=hosts.named("h1"))
        site.agent(b, {"name": "web"}, through=hosts.named("h2"))
        wait_served(s, "web", A, b), wait_served(s, "api", second), wait_served(s, "nas", appliance)
        wait_until(lambda: len(s.call("HOSTS")) == 2)
        done = drain(s, "--host", second, *NO_WAIT, "--except", "api")
        assert done.returncode == REFUSED and "does not cover" in done.stderr and "use --host h1" in done.stderr

        register(s, "lb", "a", anycast)
        assert all(map(is_safe, ("h1", appliance, anycast)))
        register(s, "db", "a", second)
        done = drain(s, "--host", "h1", *NO_WAIT, "--except", "api", "--except", "nas")
        assert done.returncode == REFUSED and f"cover db a; use --host {second}" in done.stderr
        assert drained_hosts(s) == [] and is_safe("h2")
        s.cli("drain", "db", "a")
        assert is_safe("h1")

        register(s, "backup", "a", appliance)
        words = "--host", "h1", *NO_WAIT, "--except", "api", "--except", "nas"
        advice = drain(s, *words).stderr
        assert f"--host {appliance} for them if they stop with the host" in advice and "--except" in advice
        with CliProcess(s, "drain", *words, "--except", "backup") as accepted:
            accepted.wait_line("draining, safe to stop")
        assert served(s, "backup") == [appliance]


def test_self_names_what_it_misses(server):
    s = server()
    register(s, "web", "a", HERE), register(s, "web", "b", TWO)
    assert "--self does not cover web a" in drain(s, "--self", *NO_WAIT).stderr and drained_hosts(s) == []
    done = s.cli("drain", "--self")
    assert "safe to stop" not in done.stdout and "does not cover web a" in done.stderr


# ── a host is its address ──

@pytest.fixture
def two_addresses(start_network, server, start_agent, tmp_path):
    """The agent of app1 has `web` at its own address, and `db` at a bridge's. That of app2 has the same."""
    network = start_network(3)
    s = server(registry=f"{SERVER}:7400", options={"registry.insecure": "yes"})
    with WebSite(network, [s], start_agent, tmp_path) as site:
        for name, address in ("app1", A), ("app2", B):
            site.agents[address] = site.agent(address, {"name": "web"}, {"name": "db", "address": BRIDGED, "id": name},
                                              through=hosts.named(name))
        wait_until(lambda: len(s.call("HOSTS")) == len(listed(s, "db")) == len(listed(s, "web")) == 2)
        yield s, site


def in_maintenance(s):
    return sorted((name, i["id"]) for name in ("db", "web") for i in listed(s, name) if i["state"] == "maintenance")


@pytest.mark.parametrize("made", ["app1", A, "--self"])
def test_a_name_and_its_agents_address_mean_the_same(two_addresses, made):
    s, site = two_addresses
    for ended in "APP1", A:
        selected = sorted((row["service"], row["id"]) for row in ls(s, "--host", ended))
        done = site.drain(A) if made == "--self" else s.cli("drain", "--host", made)
        assert "safe to stop" in done.stdout and len(drained_hosts(s)) == 1
        assert in_maintenance(s) == selected and len(selected) == 2
        assert [host["name"] for host in json.loads(s.cli("hosts", "--json").stdout) if host["drains"]] == ["app1"]
        s.cli("drain", "--host", ended, "--off")
        assert drained_hosts(s) == in_maintenance(s) == []


def test_a_host_that_has_drained_itself_and_stopped_is_released_by_its_name(two_addresses):
    s, site = two_addresses
    site.drain(A)
    site.agents[A].stop(signal.SIGINT)
    wait_until(lambda: len(listed(s, "web")) == 1)
    s.cli("drain", "--host", "app1", "--off")
    assert drained_hosts(s) == []


def test_a_hosts_drain_covers_what_its_agent_registers_later(two_addresses):
    s, site = two_addresses
    s.cli("drain", "--host", "app1")
    put(site.directory / A, "late.json", {"name": "late", "address": "172.18.0.7"})
    wait_states(s, "late", "maintenance")


def test_a_drain_that_would_miss_instances_changes_nothing(two_addresses):
    s, _ = two_addresses
    register(s, "api", "a", BRIDGED)
    done = drain(s, "--host", "app1")
    assert done.returncode == REFUSED and "api a" in done.stderr and drained_hosts(s) == in_maintenance(s) == []
    assert "safe to stop" not in s.cli("drain", "--host", "app1", "--force").stdout and in_maintenance(s)


def test_a_server_on_loopback_is_drained_by_its_name(start_network, server, start_agent, tmp_path):
    start_network(1)
    s = server()
    put(tmp_path / "services.d", "all.json", [{"name": "web"}, {"name": "db", "address": SERVER}])
    start_agent(s, through=hosts.named("solo"))
    wait_until(lambda: s.call("HOSTS") and listed(s, "web") and listed(s, "db"))
    s.cli("drain", "--host", "solo")
    assert drained_hosts(s) == [HERE] and served(s, "db") == []
    s.cli("drain", "--host", "solo", "--off")

    register(s, "api", "a", SERVER)
    assert drain(s, "--host", HERE).returncode == REFUSED and drained_hosts(s) == []

    assert "solo" in s.cli("hosts").stdout
    excepted = "--except", "web", "--except", "db", "--except", "api"
    with CliProcess(s, "drain", "--host", "solo", *NO_WAIT, *excepted) as accepted:
        accepted.wait_line("draining, safe to stop")
    assert served(s, "web") == served(s, "db") == served(s, "api") == []
    s.cli("drain", "--host", "solo", "--off")
    assert drained_hosts(s) == []


# ── services that have stopped cleanly ──

@pytest.mark.parametrize("host", [("--host", HERE), ("--self",)], ids=["--host", "--self"])
def test_off_waits_for_the_services_that_the_drain_took_out(nodes, host):
    s, other = nodes
    for service in "web", "db", "retired", "parked":
        keep(s, service, "a")
    register(s, "web", "b", TWO)
    s.cli("drain", "parked", "a")
    s.cli("drain", *host)
    keep(s, "job", "a")
    for service in "web", "retired", "parked", "job":
        s.call("DEREGISTER", service, "a")
    s.cli("drain", *host, "--reason", "again")
    other.restart()

    with CliProcess(other, "drain", *host, "--off", "--wait", "--min-healthy", 0, "--except", "retired") as release:
        release.wait_error("waiting for a working instance of web (it has not registered again since the drain);"
                           " to go on without waiting, add --except")
        assert served(other, "db") == [HERE]
        keep(s, "web", "new")
        assert release.end() == 0 and release.lines()[-1] == "back in service: db, web"
    s.cli("drain", *host, *RELEASE)


@pytest.mark.parametrize("host", [("--host", HERE), ("--self",)], ids=["--host", "--self"])
def test_a_repetition_awaits_a_missing_service_until_it_returns_or_is_excused(nodes, host):
    s, other = nodes

    def release(node, *words):
        return drain(node, *host, *RELEASE, *words)

    for ending in "return", "excuse":
        keep(s, "web", "a"), keep(s, "db", "a")
        s.cli("drain", *host)
        s.call("DEREGISTER", "web", "a")
        assert release(s).returncode == release(s).returncode == REFUSED and served(s, "db") == [HERE]
        other.restart()
        keep(other, "db", "a")
        done = release(other)
        assert done.returncode == REFUSED and "web (it has not registered" in done.stderr

        if ending == "return":
            keep(other, "web", "a")
            assert release(other).returncode == 0
            other.call("DEREGISTER", "web", "a")
        else:
            assert release(other, "--except", "web").returncode == 0
        other.restart()
        keep(s, "db", "a")
        s.cli("drain", *host)
        assert release(s).returncode == 0


@pytest.mark.parametrize("host", [("--host", HERE), ("--self",)], ids=["--host", "--self"])
@pytest.mark.parametrize("ending", [("--off",), RELEASE], ids=["plain", "failed wait"])
def test_a_later_drain_does_not_await_a_retired_service(server, host, ending):
    s = server()
    keep(s, "retired", "a"), keep(s, "db", "a")
    s.cli("drain", *host)
    s.call("DEREGISTER", "retired", "a")
    assert drain(s, *host, *ending).returncode == (REFUSED if ending == RELEASE else 0)
    s.cli("drain", *host)
    s.cli("drain", *host, *RELEASE)
    s.cli("drain", *host, *RELEASE)


def test_kept_services_are_replaced_by_those_of_the_next_drain(server):
    s = server()
    for services in ["web2", "db"], ["web", "db"]:
        for service in services:
            s.call("REGISTER", service, "10.0.0.9", 0, "ID", "a")
        s.call("HOST", "10.0.0.9", "DRAIN")
        s.call("HOST", "10.0.0.9", "SERVICES", "KEEP")
        s.call("HOST", "10.0.0.9", "OFF")
        for service in services:
            s.call("DEREGISTER", service, "a")
    assert sorted(s.call("HOST", "10.0.0.9", "SERVICES", "FORGET")) == ["db", "web"]
    assert s.call("HOST", "10.0.0.9", "SERVICES") == []


def test_a_retired_service_fails_unless_it_is_excepted(server):
    s = server()
    for excepted, status in ((), REFUSED), (("--except", "WEB"), 0):
        register(s, "web", "a", ONE)
        s.cli("drain", "--host", ONE)
        s.call("DEREGISTER", "web", "a")
        assert drain(s, "--host", ONE, *RELEASE, *excepted).returncode == status


def test_a_hosts_own_token_learns_what_to_wait_for(server, tmp_path):
    s = server(options={"access.tokens": write_secret(tmp_path / "tokens", "app app-secret write=web,db\n")})
    token = "--token-file", write_secret(tmp_path / "app", "app-secret")
    for service in "web", "db":
        s.cli(*token, "register", service, HERE, 0, "--id", "a", "--holder", "test")
    s.cli(*token, "drain", "--self")
    s.cli(*token, "deregister", "web", "a")
    assert "web (it has not registered" in s.cli(*token, "drain", "--self", *RELEASE, check=False).stderr


@pytest.mark.parametrize("reason", ["", "x" * 200], ids=["no reason", "long reason"])
def test_more_services_than_the_drain_can_name(server, reason):
    s = server(options={"store.type": "sqlite"})
    services = [f"service-number-{n}" for n in range(40)]
    for gone, words, status in (0, (), 0), (1, (), REFUSED), (1, ("--except", services[-1]), 0):
        for service in services:
            register(s, service, "a", ONE)
        s.cli("drain", "--host", ONE)
        s.cli("drain", "--host", ONE, "--reason", reason)
        for service in services[len(services) - gone:]:
            s.call("DEREGISTER", service, "a")
        s.restart()
        assert drain(s, "--host", ONE, *RELEASE, *words).returncode == status


# ── containers ──

@pytest.mark.parametrize("name", ["shop-web-1", "shop_web_1", "web.1.x7k2"])
def test_a_container_is_named_as_in_docker_ps(server, start_agent, tmp_path, name):
    s = server()
    with FakeEngine(tmp_path / "engine") as engine:
        container, other = (engine.run(n, {"rollcall.service": "web"}) for n in (name, f"{name}0"))
        agent = start_agent(s, "--engine", engine.path)
        wait_states(s, "web", "passing", "passing")
        for words in ("web", name), ("web", container.id[:12]), ("web", container.id), (name,):
            s.cli("drain", *words)
            assert served(s, "web") == [other.address]
            assert container.id[:12] in s.cli("explain", "web", words[-1]).stdout
            s.cli("set", *words, "--weight", 2)
            s.cli("drain", *words, *RELEASE)
        for unknown in name[:-1], container.id[:11], container.id[:12] + "x", container.id[:12] + "ffff":
            assert drain(s, "web", unknown).returncode == REFUSED
        assert len(served(s, "web")) == 2
        agent.stop()


@pytest.mark.parametrize("name", ["only-h1", "only_h1"])
def test_off_follows_a_container_that_is_created_anew(server, name):
    s = server()
    s.call("REGISTER", "web", ONE, free_port(), "ID", "0123456789ab-a", "SOURCE", f"container {name} on h1")
    s.cli("drain", "web", name)
    with CliProcess(s, "drain", "web", name, "--off", "--wait", "--min-healthy", 0) as release:
        release.wait_error("its port refuses")
        s.call("DEREGISTER", "web", "0123456789ab-a")
        register(s, "web", "111111111111-a", TWO, "SOURCE", f"container {name}0 on h1")
        release.wait_error("waiting for an instance to register")
        register(s, "web", "222222222222-a", ONE, "SOURCE", f"container {name} on h1")
        assert release.end() == 0


def test_a_containers_name_must_be_unique_and_yields_to_an_id(server):
    s = server()
    for name, address in ("a", ONE), ("b", TWO):
        register(s, "web", name, address, "SOURCE", f"container web1 on host-{name}")
    done = drain(s, "web", "web1")
    assert done.returncode == USAGE and "matches 2 instances" in done.stderr
    register(s, "web", "c", HERE, "STATED_ID", "web1")
    s.cli("drain", "web", "web1")
    assert served(s, "web") == [ONE, TWO]


# ── bad input ──

@pytest.mark.parametrize("addresses", [f"{ONE} {TWO}", f"{ONE}\nweb a b", ",".join([ONE] * 60)],
                         ids=["space", "line", "long"])
def test_a_report_with_invalid_addresses_is_refused(server, addresses):
    s = server()
    with pytest.raises(redis.ResponseError, match="invalid ADDRESSES"):
        s.call("HOSTINFO", "agent", "h1", ONE, "4.0.0", "off", "ADDRESSES", addresses)
    assert s.call("HOSTS") == []
