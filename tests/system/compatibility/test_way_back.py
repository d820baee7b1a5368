"""The previous release takes over what today's servers, and the clients on their hosts, have stored; see "Go back" in
docs/upgrades.md. test_drill.py judges the lookups meanwhile."""

import json
import os
import re
import socket
from pathlib import Path

import pytest

import store_file
from agent_site import put
from cli_process import CliProcess
from http_client import http_request
from listing import listed
from ports import free_port
from record_samples import fill
from rollcall_server import ServerError
from waiting import wait_until

pytestmark = pytest.mark.seconds(180)

CURRENT = os.path.dirname(os.environ["ROLLCALLD"])
ADDRESS = "127.0.0.2"
SQLITE = {"store.type": "sqlite", "store.path": "{directory}/registry.db"}


def fixed_ports():
    """A graceful upgrade needs them."""
    return {listener: f"127.0.0.1:{free_port()}" for listener in ("dns", "registry", "http")}


@pytest.fixture(params=["standalone", "cluster"])
def start_servers(request, server, cluster):
    """Returns a function that starts a list of servers."""
    def start(options=None):
        options = {"forward.upstreams": "127.0.0.1:9", **(options or {})}
        if request.param == "standalone":
            return [server(options={**options, **SQLITE}, **fixed_ports())]
        c = cluster(nodes=0, options=options)
        return [c.add(name, **fixed_ports()) for name in "ab"]

    return start


def install(programs, servers):
    for s in servers:
        s.use_programs(programs)
        s.replace()


def assert_nothing_was_rejected(servers):
    for s in servers:
        assert not re.findall(r".*event=\w*(?:invalid|unknown_|unsupported|unusable|damaged|rejected).*", s.log())


def test_every_kind_of_record_survives_the_way_back_and_a_second_upgrade(start_servers, previous_release, tmp_path):
    servers = start_servers()
    fill(servers, tmp_path)

    def contents(s):
        def read(*words):
            return s.cli("--token-file", tmp_path / "admin.token", *words).stdout

        backup = json.loads(read("backup", "-"))
        states = {service: {row["id"]: row["state"] for row in json.loads(read("ls", service, "--json"))}
                  for service in ("web", "shop", "mail", "idle")}
        records = [sorted(map(json.dumps, backup[part])) for part in ("services", "overrides", "tokens")]
        # 2.2 also lists the agents that have no stored report, and so no state of a resolver.
        hosts = [(host["name"], host["version"]) for host in json.loads(read("hosts", "--json"))
                 if host["resolver"] != "unknown"]
        return (records, backup["settings"], states, hosts, sorted(s.query_records(s.name("web"))),
                "planned" in read("silence"), "queue is stuck" in read("events"))

    expected = contents(servers[0])
    for programs in previous_release, CURRENT:
        install(programs, servers)
        for s in servers:
            wait_until(lambda: contents(s) == expected)
    assert_nothing_was_rejected(servers)


@pytest.mark.parametrize("registers_again", [False, True])
def test_consul_clients_keep_their_instances_after_an_upgrade(server, previous_release, registers_again):
    s = server(programs=previous_release, options=SQLITE, **fixed_ports())
    clients = {"web": "10.0.0.1", "web:a": "10.0.0.2", "Web 3": "10.0.0.3", "web-local": "127.0.0.1"}

    def call(service_id, path, body=None, method="PUT"):
        status, *_, text = http_request(s, method, f"/v1/agent/{path}".replace(" ", "%20"), body and json.dumps(body),
                                        None, {"X-Forwarded-For": clients[service_id]})
        assert status == 200
        return text

    def register_all():
        for service_id, address in clients.items():
            call(service_id, "service/register",
                 {"Name": "web", "ID": service_id, "Address": address, "Port": 80, "Check": {"TTL": "1h"}})

    register_all()
    ids = sorted(row["id"] for row in listed(s, "web"))
    install(CURRENT, [s])
    if registers_again:
        register_all()
    assert sorted(row["id"] for row in listed(s, "web")) == ids
    for service_id, address in clients.items():
        assert list(json.loads(call(service_id, "services", method="GET"))) == [service_id]
        call(service_id, f"check/pass/service:{service_id}")
        assert s.query_records(s.name("web")) == [address]
        call(service_id, f"service/deregister/{service_id}")
    assert listed(s, "web") == []


def test_previous_release_restores_a_backup(server, previous_release, tmp_path):
    new, old = server(), server(programs=previous_release)
    new.call("REGISTER", "web", ADDRESS, 80, "TTL", 0, "META", "latin1", b"gr\xfc\xdf")
    new.call("REGISTER", "db", ADDRESS, 5432, "HOLDER", "h", "CHECK", "agent:port initial=passing")
    new.cli("backup", "--rotate", tmp_path / "daily")
    old.cli("restore", *tmp_path.glob("daily/*"))
    for service in "web", "db":
        assert old.query_records(old.name(service)) == [ADDRESS]


def wait_for_check(s, service, state):
    wait_until(lambda: [(len(row["checks"]), row["state"]) for row in listed(s, service)] == [(1, state)],
               what=f"the check of {service}'s port is {state}")


def define_daemons(directory, **listeners):
    for name, listener in listeners.items():
        put(directory, f"{name}.json", {"name": name, "address": ADDRESS, "port": listener.getsockname()[1]})


@pytest.mark.parametrize("first", ["previous", "current"])
def test_dead_daemon_stays_out_of_dns(server, start_agent, previous_release, tmp_path, first):
    """Only the first agent sees its port open. Each has a new server, so it can rely only on the agent's state."""
    releases = (previous_release, CURRENT) if first == "previous" else (CURRENT, previous_release)
    (tmp_path / "agent").mkdir(mode=0o700)

    def start(programs):
        s = server(programs=programs)
        s.call("REGISTER", "db", "127.0.0.3", 80)  # A last instance would be served in any case.
        return s, start_agent(s, env={"STATE_DIRECTORY": str(tmp_path / "agent")}, programs=programs)

    with socket.create_server((ADDRESS, 0)) as daemon:
        define_daemons(tmp_path / "services.d", db=daemon)
        s, agent = start(releases[0])
        wait_until(lambda: any(row["checks"] for row in listed(s, "db")))

    for programs in reversed(releases):
        agent.stop()
        s, agent = start(programs)
        wait_until(lambda: "critical" in [row["state"] for row in listed(s, "db")])
        assert s.query_records(s.name("all", "db")) == ["127.0.0.3"]
        assert "level=error" not in agent.log()


def test_ports_and_the_drain_of_one_service_survive(start_servers, start_agent, previous_release, tmp_path):
    """The package restarts the agent, but `register --keep` stays new."""
    servers = start_servers()
    s = servers[0]
    (tmp_path / "agent").mkdir(mode=0o700)
    env = {"STATE_DIRECTORY": str(tmp_path / "agent")}
    states = {"running": "passing", "kept": "passing", "stopped": "critical", "drained": "draining"}

    with socket.create_server((ADDRESS, 0)) as running, socket.create_server((ADDRESS, 0)) as stopped:
        define_daemons(tmp_path / "services.d", running=running, stopped=stopped, drained=running)
        agent = start_agent(s, env=env)
        with CliProcess(s, "register", "--keep", "kept", ADDRESS, running.getsockname()[1]):
            for service in states:
                wait_for_check(s, service, "passing")
            stopped.close()
            s.cli("drain", "--self", "--only", "drained")
            wait_for_check(s, "stopped", "critical")
            ids = [listed(s, service)[0]["id"] for service in states]

            for programs in previous_release, CURRENT:
                agent.stop()
                install(programs, servers)
                assert s.query_records(s.name("running")) == s.query_records(s.name("kept")) == [ADDRESS]
                agent = start_agent(s, env=env, programs=programs)
                agent.wait_log("event=connected")
                for service, state in states.items():
                    wait_for_check(s, service, state)
                assert [listed(s, service)[0]["id"] for service in states] == ids
                assert "level=error" not in agent.log()
    assert_nothing_was_rejected(servers)


def test_dead_daemon_of_the_servers_own_file_stays_out_of_dns(server, previous_release, tmp_path):
    with socket.create_server((ADDRESS, 0)) as daemon:
        define_daemons(tmp_path / "services.d", db=daemon)
        s = server(dev=False, config="", options={"registry.services_dir": tmp_path / "services.d"}, **fixed_ports())
        wait_for_check(s, "db", "passing")
    wait_for_check(s, "db", "critical")

    for programs in previous_release, CURRENT:
        install(programs, [s])
        wait_for_check(s, "db", "critical")
    assert_nothing_was_rejected([s])


@pytest.mark.parametrize("change", ["UPDATE instance SET attributes = 'rack r1'",
                                    "UPDATE setting SET value = CAST(value || 'rack r1' || char(10) AS BLOB)",
                                    "PRAGMA user_version = 99"], ids=["attribute", "override", "schema"])
def test_server_says_that_a_store_is_newer(server, change):
    s = server(options=SQLITE)
    s.call("REGISTER", "web", ADDRESS, 80)
    s.call("HOST", ADDRESS, "DRAIN")
    s.stop()
    path = Path(s.path("registry.db"))
    with store_file.edit(path) as db:
        db.execute(change)
    before = path.read_bytes()
    with pytest.raises(ServerError, match="from a newer release") as refusal:
        s.start()
    assert "delete" not in str(refusal.value) and "--repair" not in str(refusal.value)
    assert path.read_bytes() == before
