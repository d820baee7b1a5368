"""`register --keep` and `watch` across server restarts and lost leases."""

import json
import signal
import socket
import subprocess

import pytest
from cli_process import CliProcess
from ports import free_port
from tcp_proxy import TcpProxy
from waiting import TIMEOUT_S, lasts, sometimes, wait_until


def address_of(s):
    return f"{s.registry_host}:{s.registry_port}"


def test_keep_renews_and_deregisters_on_exit(server):
    s = server()

    def renews():
        """the instance outlives its lease without re-registering"""
        with CliProcess(s, "register", "--keep", "web", "10.0.0.1", "80", "--ttl", "3s") as cli:
            assert cli.wait_line("registered") == "registered web 10-0-0-1-80, lease 3s"
            has_lasted = lasts(lambda: s.query_records("web.service.local", "A") == ["10.0.0.1"], 4.5)
            assert cli.end(signal.SIGINT) == 0
            assert s.query_records("web.service.local", "A") == []
            return has_lasted and cli.lines() == ["registered web 10-0-0-1-80, lease 3s"]

    sometimes(renews)


def test_keep_reregisters_after_losing_its_lease(server):
    s = server()
    with CliProcess(s, "register", "--keep", "--json", "web", "10.0.0.1", "80", "--ttl", "1s") as cli:
        cli.wait_line("registered")
        s.call("DEREGISTER", "web", "10-0-0-1-80")
        again = json.loads(cli.wait_line("registered", count=2))
        assert again["event"] == "registered" and again["id"] == "10-0-0-1-80"
        assert cli.terminate() == 0


def test_keep_survives_a_server_restart(server):
    s = server(registry=f"127.0.0.1:{free_port()}")
    with CliProcess(s, "register", "--keep", "web", "10.0.0.1", "80", "--ttl", "3s") as cli:
        cli.wait_line("registered")
        s.stop()
        cli.wait_error("retrying")
        s.restart()
        cli.wait_line("registered again: web 10-0-0-1-80, lease 3s")
        assert s.query_records("web.service.local", "A") == ["10.0.0.1"]
        assert cli.terminate() == 0


def test_keep_fails_over(server):
    """The first server is killed and the second hangs. Each time the client registers with the next one."""
    one, other, third = server(), server(), server()
    with CliProcess(one, "register", "--keep", "web", "10.0.0.1", "80", "--ttl", "3s",
                    registry=",".join(map(address_of, (one, other, third)))) as cli:
        cli.wait_line("registered")
        one.kill()
        wait_until(lambda: other.query_records("web.service.local", "A") == ["10.0.0.1"], what="the client fails over")
        other.signal(signal.SIGSTOP)
        wait_until(lambda: third.query_records("web.service.local", "A") == ["10.0.0.1"],
                   what="the client fails over again")
        assert cli.terminate() == 0
        assert "retrying" not in cli.stderr()


def test_single_command_fails_over(server):
    dead, s = server(), server()
    dead.kill()
    s.call("REGISTER", "web", "10.0.0.1", 80)
    assert s.cli("-s", f"{address_of(dead)},{address_of(s)}", "pick", "web").stdout == "10.0.0.1:80\n"
    done = s.cli("-s", f"{address_of(dead)},127.0.0.1:1", "pick", "web", check=False)
    assert done.returncode == 3 and f"cannot reach rollcalld at {address_of(dead)},127.0.0.1:1: " in done.stderr


def test_keep_retries_an_unreachable_server(server):
    s = server()
    with CliProcess(s, "register", "--keep", "web", "10.0.0.1", "80", registry="127.0.0.1:1") as cli:
        cli.wait_error("retrying")
        assert cli.terminate() == 0
        assert cli.stderr().count("retrying") == 1


def test_keep_exits_promptly_while_the_server_hangs(server):
    s = server()
    with socket.create_server(("127.0.0.1", 0)) as silent:
        with CliProcess(s, "register", "--keep", "--timeout", "1m", "web", "10.0.0.1", "80",
                        registry=f"127.0.0.1:{silent.getsockname()[1]}") as cli:
            silent.accept()[0].recv(1)
            assert cli.end(signal.SIGTERM) == 0


def test_keep_exits_on_a_rejected_registration(server):
    s = server()
    with CliProcess(s, "register", "--keep", "web", "10.0.0", "80") as cli:
        assert cli.end() == 1
        assert "BADARG" in cli.stderr()


def test_keep_retries_during_a_reregistration_block(server):
    s = server()
    with CliProcess(s, "register", "--keep", "--ttl", "1s", "web", "10.0.0.1", "80") as cli:
        cli.wait_line("registered")
        s.cli("deregister", "--hold", "3s", "web", "10-0-0-1-80")
        cli.wait_line("registered again")
        assert "BLOCKED" in cli.stderr()
        assert cli.end(signal.SIGTERM) == 0


def test_watch_prints_snapshot_and_changes(server):
    s = server()
    s.call("REGISTER", "web", "10.0.0.1", 80, "CHECK", "ttl 1h", "TTL", 0)
    with CliProcess(s, "watch") as text, CliProcess(s, "watch", "WEB", "--json") as lines:
        assert "web 10-0-0-1-80  10.0.0.1:80  starting" in text.wait_line("present")
        lines.wait_line("present")
        s.call("REPORT", "web", "10-0-0-1-80", "PASSING")
        assert "starting -> passing" in text.wait_line("state")
        s.call("REGISTER", "api", "2001:db8::1", 80)
        assert "[2001:db8::1]:80  passing" in text.wait_line("registered")
        s.call("REGISTER", "both", "10.0.0.1,2001:db8::1", 80)
        assert " 10.0.0.1:80,[2001:db8::1]:80  passing" in text.wait_line("registered", count=2)
        s.call("DEREGISTER", "web", "10-0-0-1-80")
        assert text.wait_line("deregistered").endswith("passing -> removed")
        last = json.loads(lines.wait_line("deregistered"))
        assert last["service"] == "web" and last["old"] == "passing" and last["port"] == 80
        events = [json.loads(line) for line in lines.lines()]
        assert [e["kind"] for e in events] == ["present", "state", "deregistered"]
        assert [e["revision"] for e in events] == sorted(e["revision"] for e in events)


def test_watch_from_a_revision(server):
    s = server()
    revision = s.call("REGISTER", "web", "10.0.0.1", 80)[2]
    s.call("REGISTER", "web", "10.0.0.2", 80)
    with CliProcess(s, "watch", "--json", "--from", revision) as cli:
        assert json.loads(cli.wait_line("registered"))["id"] == "10-0-0-2-80"
        assert len(cli.lines()) == 1


def test_watch_resumes_after_reconnecting(server):
    s = server()
    s.call("REGISTER", "web", "10.0.0.1", 80, "TTL", 0)
    proxy = TcpProxy((s.registry_host, s.registry_port))
    with proxy, CliProcess(s, "watch", "--json", registry=proxy.address) as cli:
        cli.wait_line("present")
        s.call("REGISTER", "web", "10.0.0.2", 80, "TTL", 0)
        cli.wait_line("registered")
        proxy.cut()
        cli.wait_error("reconnecting")
        s.call("REGISTER", "web", "10.0.0.3", 80, "TTL", 0)
        cli.wait_line("registered", count=2)
        assert [json.loads(line)["id"][:8] for line in cli.lines()] == ["10-0-0-1", "10-0-0-2", "10-0-0-3"]


@pytest.mark.parametrize("command", [["ls"], ["watch"]])
def test_output_that_cannot_be_written_is_an_error(server, command):
    s = server()
    s.call("REGISTER", "web", "10.0.0.1", 80)
    with open("/dev/full", "w") as full:
        done = subprocess.run([s.client, "-s", address_of(s), *command], stdout=full, stderr=subprocess.PIPE, text=True,
                              timeout=TIMEOUT_S)
    assert done.returncode == 1 and "cannot write" in done.stderr


@pytest.mark.parametrize("words", [["--version"], ["ls", "--help"]])
def test_help_that_cannot_be_written_is_an_error(server, words):
    with open("/dev/full", "w") as full:
        assert subprocess.run([server().client, *words], stdout=full, timeout=TIMEOUT_S).returncode == 1
