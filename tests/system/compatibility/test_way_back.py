"""The previous release takes over what today's servers, and the clients on their hosts, have stored; see "Go back" in
docs/upgrades.md. test_drill.py judges the lookups meanwhile."""

import json
import os
import re
import socket
from pathlib import Path

import pytest

import store_file
from cli_process import CliProcess
from listing import listed
from ports import free_port
from record_samples import fill
from rollcall_server import ServerError
from waiting import wait_until

pytestmark = pytest.mark.seconds(180)

CURRENT = os.path.dirname(os.environ["ROLLCALLD"])
ADDRESS = "127.0.0.2"
SQLITE = {"store.type": "sqlite", "store.path": "{directory}/registry.db"}


@pytest.fixture(params=["standalone", "cluster"])
def start_servers(request, server, cluster):
    """Returns a function that starts a list of servers with fixed ports, which a graceful upgrade needs."""
    def settings():
        return {listener: f"127.0.0.1:{free_port()}" for listener in ("dns", "registry", "http")}

    def start():
        options = {"forward.upstreams": "127.0.0.1:9"}
        if request.param == "standalone":
            return [server(options={**options, **SQLITE}, **settings())]
        c = cluster(nodes=0, options=options)
        return [c.add(name, **settings()) for name in "ab"]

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
        for instance in backup["services"]:
            if instance["name"] == "idle":
                instance.pop("checks", None)  # Only today's backup omits the check of a port.
        states = {service: {row["id"]: row["state"] for row in json.loads(read("ls", service, "--json"))}
                  for service in ("web", "shop", "mail", "idle")}
        records = [sorted(map(json.dumps, backup[part])) for part in ("services", "overrides", "tokens")]
        return (records, backup["settings"], states, sorted(s.query_records(s.name("web"))),
                "planned" in read("silence"), "queue is stuck" in read("events"))

    expected = contents(servers[0])
    for programs in previous_release, CURRENT:
        install(programs, servers)
        for s in servers:
            wait_until(lambda: contents(s) == expected)
    assert_nothing_was_rejected(servers)


def test_previous_release_restores_a_backup(server, previous_release, tmp_path):
    new, old = server(), server(programs=previous_release)
    new.call("REGISTER", "web", ADDRESS, 80, "TTL", 0, "META", "latin1", b"gr\xfc\xdf")
    new.call("REGISTER", "db", ADDRESS, 5432, "HOLDER", "h", "CHECK", "agent:port initial=passing")
    new.cli("backup", tmp_path / "backup.json")
    old.cli("restore", tmp_path / "backup.json")
    for service in "web", "db":
        assert old.query_records(old.name(service)) == [ADDRESS]


def test_instances_lose_the_check_of_their_port(start_servers, start_agent, previous_release, tmp_path):
    """The package restarts the agent, but `register --keep` stays new. The older release judges no port, so it serves
    the daemon that was stopped, which may have been started again."""
    servers = start_servers()
    s = servers[0]

    def wait_for(service, n_checks, state):
        wait_until(lambda: [(len(row["checks"]), row["state"]) for row in listed(s, service)] == [(n_checks, state)],
                   what=f"{service} is {state} with {n_checks} checks")

    (tmp_path / "services.d").mkdir(mode=0o755)
    with socket.create_server((ADDRESS, 0)) as running, socket.create_server((ADDRESS, 0)) as stopped:
        ports = {"running": running.getsockname()[1], "stopped": stopped.getsockname()[1]}
        definitions = [{"name": name, "address": ADDRESS, "port": port} for name, port in ports.items()]
        (tmp_path / "services.d/all.json").write_text(json.dumps({"services": definitions}))
        (tmp_path / "agent").mkdir(mode=0o700)
        env = {"STATE_DIRECTORY": str(tmp_path / "agent")}
        agent = start_agent(s, env=env)
        with CliProcess(s, "register", "--keep", "kept", ADDRESS, ports["running"]):
            services = [*ports, "kept"]
            for service in services:
                wait_for(service, 1, "passing")
            stopped.close()
            wait_for("stopped", 1, "critical")
            ids = [listed(s, service)[0]["id"] for service in services]

            agent.stop()
            install(previous_release, servers)
            assert s.query_records(s.name("running")) == s.query_records(s.name("kept")) == [ADDRESS]
            agent = start_agent(s, env=env, programs=previous_release)
            for service in services:
                wait_for(service, 0, "passing")
            assert [listed(s, service)[0]["id"] for service in services] == ids
            assert "level=error" not in agent.log()
    assert_nothing_was_rejected(servers)


@pytest.mark.soak
def test_alert_that_the_previous_release_lacks_ends(start_servers, previous_release):
    servers = start_servers()
    servers[0].cli("config", "apply", "-", stdin="[notify ops]\ntype = webhook\nurl = http://127.0.0.1:9/\n")
    servers[0].call("HOSTINFO", "abcdefgh", "app1", "10.0.0.5", "2.1.0", "failing")
    wait_until(lambda: any("event=notify_failed" in s.log() for s in servers), deadline=90)
    install(previous_release, servers)
    wait_until(lambda: not any("resolver of app1" in s.cli("alerts").stdout for s in servers), deadline=90)
    assert_nothing_was_rejected(servers)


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
