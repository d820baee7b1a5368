"""Until its port opens, a program under `rollcall run` has its own name, but gets no traffic."""

import json
import signal
import socket

import pytest
import redis

from cli_process import CliProcess
from http_client import http_request
from listing import alerts, instance, listed, pairs, state
from ports import free_port
from waiting import stays, wait_until

OLD, NEW, OTHER = "127.0.0.11", "127.0.0.12", "127.0.0.13"


def run(s, port, *options, address=NEW, program=("sleep", 600)):
    """The test opens the port in place of the program."""
    return CliProcess(s, "run", "--service", "zk", "--id", "z1", "-a", address, "-p", port, *options, "--", *program)


def resolve(s, name):
    return s.query_records(s.name(name), "A")


def views(s):
    """Returns whether each way to select an instance has NEW."""
    found = [resolve(s, name) for name in ("zk", "all.zk", "blue.zk")]
    found += [s.cli("export", "--format", form, "zk").stdout for form in ("hosts", "nginx", "haproxy", "prometheus")]
    found += [s.cli("export").stdout, s.cli("pick", "zk", check=False).stdout]
    found += [http_request(s, "GET", "/v1/health/service/zk?passing")]
    has_srv = [bool(s.query_records(s.name(name), "SRV")) for name in ("_zk._tcp", "_admin._tcp.zk")]
    return [NEW in str(view) for view in found] + has_srv


def test_the_program_resolves_its_own_name_first(server):
    s = server()
    dig = ["dig", "+short", "@127.0.0.1", "-p", s.dns.port, s.name("z1.zk"), s.name("peers.zk"), s.name("zk")]
    with run(s, free_port(), program=dig) as cli:
        assert cli.end() == 0 and cli.lines() == [NEW, NEW]
    assert listed(s) == [] and alerts(s, "zk") == []


@pytest.mark.parametrize("policy, options", [
    ("on_empty = all", []),
    ("on_empty = all", ["--check", "ttl 1h initial=passing"]),
    ("on_empty = nxdomain\ncheck = tcp://", []),
])
def test_it_is_served_only_once_it_is_ready(server, policy, options):
    s = server(config=f"[service zk]\n{policy}\n")
    port = free_port()
    with run(s, port, "--tag", "blue", "--named-port", "admin=81", *options) as cli:
        wait_until(lambda: resolve(s, "z1.zk") == [NEW])
        with pytest.raises(redis.ResponseError):
            s.call("REPORT", "zk", "z1", "PASSING", "CHECK", 1)
        assert not any(views(s)) and state(s, "zk", "z1") == "starting"
        with socket.create_server((NEW, port)):
            cli.wait_error("registered zk z1")
            wait_until(lambda: all(views(s)))
    assert alerts(s, "zk") == []


def test_it_stays_unready_across_renewals_and_a_restart(server):
    s = server(registry=f"127.0.0.1:{free_port()}", options={"store.type": "sqlite", "dns.on_empty": "all"})
    with run(s, free_port(), "--ttl", "2s"):
        wait_until(lambda: resolve(s, "z1.zk"))
        s.restart()
        stays(lambda: resolve(s, "zk") == [], 3)
        wait_until(lambda: resolve(s, "z1.zk"))


def test_it_is_stopped_without_waiting_for_caches(server):
    s = server(options={"dns.ttl": 3600})
    s.call("REGISTER", "zk", OTHER, 80, "TTL", "1h")
    with run(s, free_port(), "--drain-wait", "1h") as cli:
        wait_until(lambda: resolve(s, "z1.zk"))
        assert cli.terminate() == 0
    assert resolve(s, "peers.zk") == [OTHER] and alerts(s, "zk") == []


def test_failed_starts_are_one_alert(server):
    s = server()
    for _ in range(2):
        with run(s, free_port(), program=["false"]) as cli:
            assert cli.end() == 1
    assert listed(s) == [] and set(alerts(s, "zk")) == {"crashed", "service_down"}
    assert "false (exit status 1)" in s.cli("alerts").stdout and "failed-start" not in s.cli("alerts").stdout


@pytest.mark.parametrize("listening", ["127.0.0.1", NEW])
def test_the_default_address_follows_the_program(server, listening):
    s, port = server(options={"registry.services_address": NEW}), free_port()
    with CliProcess(s, "run", "--service", "zk", "--port", port, "--", "sleep", 600):
        wait_until(lambda: resolve(s, "peers.zk") == [NEW])
        with socket.create_server((listening, port)):
            wait_until(lambda: resolve(s, "zk") == resolve(s, "peers.zk") == [listening])


def replace_working_predecessor(first, second):
    port = free_port()
    with run(first, port, "--wait-port", 0, address=OLD) as old:
        old.wait_error("registered")
        for program in "true", "false", "/nonexistent":
            with run(second, port, program=[program]) as cli:
                cli.end()
        with run(second, port) as new:
            new.wait_error("until this one is ready")
            assert resolve(first, "zk") == resolve(second, "z1.zk") == [OLD] and "again" not in old.stderr()
            with socket.create_server((NEW, port)):
                wait_until(lambda: resolve(first, "zk") == [NEW])


def test_a_working_predecessor_keeps_the_id(server):
    s = server()
    replace_working_predecessor(s, s)


@pytest.mark.extended
def test_a_working_predecessor_on_another_node_keeps_the_id(cluster):
    c = cluster(nodes=2)
    replace_working_predecessor(c[0], c[1])


def test_a_working_predecessor_from_an_agent_keeps_the_name(server):
    s = server()
    s.call("REGISTER", "zk", OLD, 80, "ID", "z1-suffix", "STATED_ID", "z1")
    with run(s, free_port()) as new:
        new.wait_error("until this one is ready")
        assert resolve(s, "z1.zk") == [OLD]


@pytest.mark.parametrize("is_drained", [False, True])
def test_a_dead_predecessor_yields_although_it_is_the_only_instance(server, is_drained):
    s, port = server(options={"registry.lease_default": "1h"}), free_port()
    with run(s, port, "--wait-port", 0, "--renew-timeout", 1, address=OLD) as old:
        old.wait_error("registered")
        if is_drained:
            s.cli("drain", "zk", "z1")
        old.signal(signal.SIGSTOP)
        with run(s, port):
            wait_until(lambda: resolve(s, "z1.zk") == [NEW], 20)  # It would stay a last resort for 30 s.
        old.signal(signal.SIGCONT)


def replace_silent_predecessor(first, second, *options):
    port = free_port()
    first.call("REGISTER", "zk", OTHER, 80, "TTL", "1h")
    with run(first, port, "--wait-port", 0, "--renew-timeout", 1, *options, address=OLD) as old:
        old.wait_error("registered")
        old.signal(signal.SIGSTOP)
        with run(second, port):
            wait_until(lambda: resolve(first, "z1.zk") == [NEW])
            assert resolve(first, "zk") == [OTHER]
            old.signal(signal.SIGCONT)
            wait_until(lambda: OLD in resolve(first, "all.zk"))


def test_a_silent_predecessor_yields_until_it_returns(server):
    s = server(options={"registry.lease_default": "1h"})
    replace_silent_predecessor(s, s)


@pytest.mark.extended
def test_a_silent_predecessor_on_another_node_yields_until_it_returns(cluster):
    c = cluster(nodes=2)
    replace_silent_predecessor(c[0], c[1], "--ttl", "1h")


@pytest.mark.soak
def test_a_slow_program_raises_an_alert_and_keeps_running(server):
    s, port = server(), free_port()
    with run(s, port) as cli:
        cli.wait_error("warning")
        assert alerts(s, "zk") == []
        wait_until(lambda: alerts(s, "zk") == ["critical", "service_down"])
        assert "its port has not opened" in s.cli("alerts").stdout
        with socket.create_server((NEW, port)):
            wait_until(lambda: alerts(s, "zk")[2:] == ["passing", "service_up"])


@pytest.mark.parametrize("words", [["8125/udp"], [8125, "--named-port", "stats=8125/udp"]])
def test_a_udp_port_is_not_awaited(server, words):
    s = server()
    with run(s, *words, "--wait-port", "1ms") as cli:
        cli.wait_error("registered")
        assert resolve(s, "zk") == [NEW] and len(instance(s, "zk", "z1")["ports"]) == 1


def test_every_form_of_a_udp_port_gives_the_same_instance(server, tmp_path):
    s = server(options={"registry.services_address": NEW})
    s.call("REGISTER", "a", NEW, "8125/udp")
    for words in ["b", NEW, "8125/udp"], ["c", f"{NEW}:8125/udp"], ["d", "8125/udp"]:
        s.cli("register", *words)
    (tmp_path / "file").write_text(json.dumps({"services": {"e": [f"{NEW}:8125/udp"], "f": [{"port": "8125/udp"}]}}))
    s.cli("import", tmp_path / "file")
    for service in "abcdef":
        [found] = listed(s, service)
        assert found["port"] == 8125 and found["id"].endswith("-8125")
        assert [pairs(port) for port in found["ports"]] == [{"name": "main", "number": 8125, "protocol": "udp"}]
        s.cli("deregister", service, NEW, "8125/udp")
    assert listed(s) == []
