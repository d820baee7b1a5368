"""Clients that send the obsolete argument SESSION keep their instances while they live."""

import signal

import pytest

from cli_process import CliProcess
from listing import instance
from resp_client import RespClient
from waiting import stays, wait_until

NAME = "web.service.local"


def test_session_is_accepted_with_one_warning(server):
    s = server()
    s.call("REGISTER", "other", "127.0.0.2", 80)
    for _ in range(20):
        with RespClient((s.registry_host, s.registry_port)) as c:
            c.call("REGISTER", "web", "127.0.0.2", 80, "SESSION", "ID", "a", "TTL", "1h")
    s.wait_log("event=argument_removed")
    [warning] = [line for line in s.log().splitlines() if "SESSION" in line]
    assert "service=web id=a" in warning and "a check or a short lease" in warning
    assert instance(s, "web", "a")["remaining_ms"] > 3000 * 1000


@pytest.mark.parametrize("ttl", [[], ["--ttl", "0"]], ids=["default", "permanent"])
def test_instance_ends_with_a_client_that_renews(server, ttl):
    s = server(options={"registry.lease_default": "2s"})
    with CliProcess(s, "register", "--keep", "--session", *ttl, "web", "127.0.0.2", "80") as cli:
        cli.wait_line("registered")
        assert "use --check or a short --ttl" in cli.stderr()
        s.wait_log("event=argument_removed")
        stays(lambda: s.query_records(NAME) == ["127.0.0.2"], 3)
        cli.end(signal.SIGKILL)
        wait_until(lambda: s.call("LIST") == [], what="the lease expires")


def test_session_grace_is_accepted_with_a_warning(server):
    s = server(options={"registry.session_grace": "1s"})
    s.wait_log("session_grace has been removed and is ignored. Register with a check or a short lease")
