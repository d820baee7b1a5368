"""A client that keeps an instance without checks registered declares a RENEW_TIMEOUT. The timing rules are in
tests/sim/registry/renew_timeout.txt."""

import json
import signal

import pytest

from agent_site import put
from cli_process import CliProcess
from listing import listed
from waiting import stays, wait_until


@pytest.mark.parametrize("options, timeout", [([], 10), (["--ttl=5m"], 10), (["--renew-timeout=0"], 0),
                                              (["--check=ttl 1h"], 10), (["--renew-timeout=1m30s"], 90)])
def test_default(server, options, timeout):
    s = server()
    s.cli("register", "once", "10.0.0.1", 80)
    with CliProcess(s, "register", "--keep", "web", "10.0.0.1", "80", *options) as client:
        client.wait_line("registered")
        assert json.loads(s.cli("ls", "web", "--json").stdout)[0].get("renew_timeout") == timeout
    assert json.loads(s.cli("ls", "once", "--json").stdout)[0]["renew_timeout"] is None


def test_every_interface_takes_a_duration(server, start_agent, tmp_path):
    s = server()
    put(tmp_path / "services.d", "file.json", {"name": "file", "renew_timeout": "1d"})
    start_agent(s, "--address", "10.0.0.1")
    s.cli("register", "flag", "10.0.0.1", 80, "--renew-timeout", "20s")
    s.call("REGISTER", "command", "10.0.0.1", 80, "RENEW_TIMEOUT", "1500ms")
    wait_until(lambda: listed(s, "file"))
    assert [listed(s, name)[0]["renew_timeout"] for name in ("file", "flag", "command")] == [86400, 20, 2]

    for text in "25h", "86401", "20x", "-1s", "":
        done = s.cli("register", "bad", "10.0.0.1", 80, f"--renew-timeout={text}", check=False)
        assert done.returncode != 0 and "expected a duration from 0 to 86400 seconds" in done.stderr
    assert listed(s, "bad") == []


def test_silent_client_leaves_dns_and_returns(server):
    s = server()
    s.call("REGISTER", "web", "10.0.0.2", 80, "TTL", 0)

    def is_served():
        return "10.0.0.1" in s.query_records(s.name("all", "web"), "A")

    with CliProcess(s, "register", "--keep", "web", "10.0.0.1", "80", "--ttl=1h", "--renew-timeout=2s") as client:
        wait_until(is_served)
        stays(is_served, 2.5)
        client.signal(signal.SIGSTOP)
        wait_until(lambda: not is_served())
        for text in (s.cli("ls", "web").stdout, s.cli("explain", "web").stdout, s.log()):
            assert "no renewal for 2s" in text
        client.signal(signal.SIGCONT)
        wait_until(is_served)
