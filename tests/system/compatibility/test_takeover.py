"""Today's programs take over from those of the previous release, with what they have stored; see docs/installation.md.
test_drill.py judges the lookups meanwhile."""

import json
import os
import re
import socket
import subprocess

import pytest

from agent_site import put
from cli_process import CliProcess
from http_client import http_request
from listing import listed
from ports import free_port
from record_samples import fill
from rollcall_server import ServerError
from waiting import TIMEOUT_S, wait_until

pytestmark = pytest.mark.seconds(180)

CURRENT = os.path.dirname(os.environ["ROLLCALLD"])
ADDRESS = "127.0.0.2"
SQLITE = {"store.type": "sqlite", "store.path": "{directory}/registry.db"}


def fixed_ports():
    """A graceful upgrade needs them."""
    return {listener: f"127.0.0.1:{free_port()}" for listener in ("dns", "registry", "http")}


@pytest.fixture(params=["standalone", "cluster"])
def servers(request, server, cluster, previous_release):
    """A list of servers of the previous release."""
    options = {"forward.upstreams": "127.0.0.1:9"}
    if request.param == "standalone":
        return [server(programs=previous_release, options={**options, **SQLITE}, **fixed_ports())]
    c = cluster(nodes=0, options=options)
    return [c.add(name, programs=previous_release, **fixed_ports()) for name in "ab"]


def upgrade(servers):
    for s in servers:
        s.use_programs(CURRENT)
        s.replace()


def assert_nothing_was_rejected(servers):
    for s in servers:
        assert not re.findall(r".*event=\w*(?:invalid|unknown_|unsupported|unusable|damaged|rejected).*", s.log())


def test_every_kind_of_record_survives(servers, tmp_path):
    fill(servers, tmp_path)

    def contents(s):
        def read(*words):
            return s.cli("--token-file", tmp_path / "admin.token", *words).stdout

        backup = json.loads(read("backup", "-"))
        for override in backup["overrides"]:  # The old release stores the author of a drain, but does not show it.
            override.pop("author", None)
        states = {service: {row["id"]: row["state"] for row in json.loads(read("ls", service, "--json"))}
                  for service in ("web", "shop", "mail", "idle")}
        records = [sorted(map(json.dumps, backup[part])) for part in ("services", "overrides", "tokens")]
        hosts = [(host["name"], host["version"]) for host in json.loads(read("hosts", "--json"))]
        return (records, backup["settings"], states, hosts, sorted(s.query_records(s.name("web"))),
                "planned" in read("silence"), "queue is stuck" in read("events"))

    expected = contents(servers[0])
    upgrade(servers)
    for s in servers:
        wait_until(lambda: contents(s) == expected)
    assert_nothing_was_rejected(servers)


WITH_TOKENS = "[access]\ntokens = {directory}/file\nanonymous = admin\n"
WITH_ZONE = "[dns]\nzone_file = {directory}/file\n"
OWN_DOMAIN = "[dns]\ndomain = service.local, corp.internal\n"


def run_test(s):
    return subprocess.run([*s.command, "-t"], capture_output=True, text=True, timeout=TIMEOUT_S)


@pytest.fixture
def private_files():
    previous = os.umask(0o077)
    yield
    os.umask(previous)


@pytest.mark.usefixtures("private_files")
@pytest.mark.parametrize("config, file, place", [
    ("[http]\nallowed_hosts = a.test\uff0cb.test\n", "", "rollcalld.conf:2"),
    (WITH_TOKENS, '# the shop\nshop made-up-secret write="web"\n', "file:2"),
    (WITH_ZONE, "printer A 192.0.2.9\nwww CNAME web\u200b\n", "file:2"),
    ("[dns]\nttl = 5s\n[service web.corp.internal]\n", "", "rollcalld.conf:3")],
    ids=["configuration", "tokens", "zone", "only_with_the_shared_domain"])
def test_refused_local_value_leaves_the_old_process_running(server, previous_release, config, file, place):
    s = server(programs=previous_release, dev=False, config=config, files={"file": file}, **fixed_ports())
    s.call("REGISTER", "web", ADDRESS, 0)
    s.cli("config", "apply", "-", stdin=OWN_DOMAIN)
    wait_until(lambda: s.query_records("web.corp.internal") == [ADDRESS])
    before = run_test(s)
    assert before.returncode == 1 and place in before.stderr

    with pytest.raises(ServerError, match=f"(?s)status 1.*rollcalld: [^\\n]*{place}"):
        upgrade([s])
    assert s.is_running() and s.query_records("web.corp.internal") == [ADDRESS]

    s.write("rollcalld.conf", "")
    upgrade([s])
    assert s.query_records("web.corp.internal") == [ADDRESS]


def test_local_value_that_the_shared_settings_override_stops_no_upgrade(server, previous_release):
    s = server(programs=previous_release, dev=False, config="[dns]\ndomain = a.test\uff0cb.test\n", **fixed_ports())
    s.call("REGISTER", "web", ADDRESS, 0)
    s.cli("config", "apply", "-", stdin=OWN_DOMAIN)
    wait_until(lambda: run_test(s).returncode == 0)
    upgrade([s])
    assert s.query_records("web.corp.internal") == [ADDRESS]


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
    upgrade([s])
    if registers_again:
        register_all()
    assert sorted(row["id"] for row in listed(s, "web")) == ids
    for service_id, address in clients.items():
        assert list(json.loads(call(service_id, "services", method="GET"))) == [service_id]
        call(service_id, f"check/pass/service:{service_id}")
        assert s.query_records(s.name("web")) == [address]
        call(service_id, f"service/deregister/{service_id}")
    assert listed(s, "web") == []


def wait_for_check(s, service, state):
    wait_until(lambda: [(len(row["checks"]), row["state"]) for row in listed(s, service)] == [(1, state)],
               what=f"the check of {service}'s port is {state}")


def define_daemons(directory, **listeners):
    for name, listener in listeners.items():
        put(directory, f"{name}.json", {"name": name, "address": ADDRESS, "port": listener.getsockname()[1]})


def test_dead_daemon_stays_out_of_dns(server, start_agent, previous_release, tmp_path):
    """Only the first agent sees its port open. Each has a new server, so it can rely only on the agent's state."""
    (tmp_path / "agent").mkdir(mode=0o700)

    def start(programs):
        s = server(programs=programs)
        s.call("REGISTER", "db", "127.0.0.3", 80)  # A last instance would be served in any case.
        return s, start_agent(s, env={"STATE_DIRECTORY": str(tmp_path / "agent")}, programs=programs)

    with socket.create_server((ADDRESS, 0)) as daemon:
        define_daemons(tmp_path / "services.d", db=daemon)
        s, agent = start(previous_release)
        wait_until(lambda: any(row["checks"] for row in listed(s, "db")))

    agent.stop()
    s, agent = start(CURRENT)
    wait_until(lambda: "critical" in [row["state"] for row in listed(s, "db")])
    assert s.query_records(s.name("all", "db")) == ["127.0.0.3"]
    assert "level=error" not in agent.log()


def test_ports_and_the_drain_of_one_service_survive(servers, start_agent, previous_release, tmp_path):
    """The package restarts the agent, but `register --keep` stays old."""
    s = servers[0]
    (tmp_path / "agent").mkdir(mode=0o700)
    env = {"STATE_DIRECTORY": str(tmp_path / "agent")}
    states = {"running": "passing", "kept": "passing", "stopped": "critical", "drained": "draining"}

    with socket.create_server((ADDRESS, 0)) as running, socket.create_server((ADDRESS, 0)) as stopped:
        define_daemons(tmp_path / "services.d", running=running, stopped=stopped, drained=running)
        agent = start_agent(s, env=env, programs=previous_release)
        with CliProcess(s, "register", "--keep", "kept", ADDRESS, running.getsockname()[1], programs=previous_release):
            for service in states:
                wait_for_check(s, service, "passing")
            stopped.close()
            s.cli("drain", "--self", "--only", "drained")
            wait_for_check(s, "stopped", "critical")
            ids = [listed(s, service)[0]["id"] for service in states]

            agent.stop()
            upgrade(servers)
            assert s.query_records(s.name("running")) == s.query_records(s.name("kept")) == [ADDRESS]
            agent = start_agent(s, env=env, programs=CURRENT)
            agent.wait_log("event=connected")
            for service, state in states.items():
                wait_for_check(s, service, state)
            assert [listed(s, service)[0]["id"] for service in states] == ids
            assert "level=error" not in agent.log()
    assert_nothing_was_rejected(servers)


def test_dead_daemon_of_the_servers_own_file_stays_out_of_dns(server, previous_release, tmp_path):
    with socket.create_server((ADDRESS, 0)) as daemon:
        define_daemons(tmp_path / "services.d", db=daemon)
        s = server(programs=previous_release, dev=False, config="",
                   options={"registry.services_dir": tmp_path / "services.d"}, **fixed_ports())
        wait_for_check(s, "db", "passing")
    wait_for_check(s, "db", "critical")

    upgrade([s])
    wait_for_check(s, "db", "critical")
    assert_nothing_was_rejected([s])
