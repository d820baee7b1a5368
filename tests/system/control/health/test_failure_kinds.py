"""The kind of a failure and the private part of an output travel as values, from a probe to the registry."""

import contextlib
import os
import socket

import pytest
import redis

from cluster_failures import add_rule
from listing import listed, pairs
from scripted_target import ScriptedTarget
from waiting import wait_until

WRITER, READER = "a" * 32, "b" * 32


@pytest.fixture
def access(tmp_path, monkeypatch):
    """Returns the server's options, and makes the agent a writer."""
    for name, text in ("tokens", f"ops {WRITER} admin\nreader {READER} read=*\n"), ("token", WRITER):
        (tmp_path / name).write_text(text)
        (tmp_path / name).chmod(0o600)
    monkeypatch.setenv("ROLLCALL_PASSWORD_FILE", str(tmp_path / "token"))
    return {"access.tokens": str(tmp_path / "tokens")}


@pytest.fixture
def targets():
    """Returns a check for each kind of failure, as a spec and as a Consul definition."""
    with contextlib.ExitStack() as stack:
        web = stack.enter_context(ScriptedTarget())
        silent = stack.enter_context(socket.create_server(("127.0.0.1", 0), backlog=128))
        closed = stack.enter_context(socket.socket())
        closed.bind(("127.0.0.1", 0))
        yield {"error": f"http://{web.endpoint}/500?body=connection%20refused&pad=9",
               "refused": f"http://127.0.0.1:{closed.getsockname()[1]}/",
               "timeout": f"http://127.0.0.1:{silent.getsockname()[1]}/"}


def only_check(s, service, token=None):
    with s.redis_unix(password=token) as client:
        rows = client.execute_command("LIST", service)
    return pairs(pairs(rows[0])["checks"][0]) if rows else {}


def failure(s, service, token=None):
    return wait_until(lambda: only_check(s, service, token).get("failure"), what=f"the check of {service} fails")


def test_probes_of_the_server(server, targets):
    s = server()
    for kind, url in targets.items():
        s.call("REGISTER", kind, "127.0.0.1", 80, "CHECK", f"{url} timeout={'100ms' if kind == 'timeout' else '20s'}")
    assert [failure(s, kind) for kind in targets] == list(targets)


@pytest.mark.extended
@pytest.mark.parametrize("verdict, kind", [("reject", "timeout"), ("reject with tcp reset", "refused")])
def test_only_a_reset_is_a_refusal(server, verdict, kind, start_network):
    checks = ["tcp://", "tcp:// body=x", "tls://", "http://", "https://", "grpc://"]
    _, there = start_network(2)
    add_rule(there, f"tcp dport 80 {verdict}", "input")
    there.sysctl("net.ipv4.icmp_ratelimit=0")
    s = server()
    for n, check in enumerate(checks):
        s.call("REGISTER", f"s{n}", there.address, 80, "CHECK", f"{check} interval=1m")
        assert failure(s, f"s{n}") == kind, check
        for word in "firewall", "interval=10s":
            assert (word in only_check(s, f"s{n}")["output"]) == (kind == "timeout"), check


@pytest.mark.parametrize("code, timeout, kind", [("echo timeout: connection refused; exit 2", "1m", "error"),
                                                 ("kill -9 $$", "1m", "error"), ("exec sleep 60", "100ms", "timeout")])
def test_scripts(server, tmp_path, code, timeout, kind):
    script = tmp_path / "probe"
    script.write_text(f"#!/bin/sh\n{code}\n")
    os.chmod(script, 0o755)
    s = server(config=f"[script probe]\ncommand = {script}\ntimeout = {timeout}\n")
    s.call("REGISTER", "db", "127.0.0.1", 80, "CHECK", "script:probe")
    assert failure(s, "db") == kind


def test_probes_of_the_agent_through_a_node_that_proxies_them(cluster, access, start_agent, targets, tmp_path):
    c = cluster(nodes=2, options=access)
    (tmp_path / "services.d").mkdir(mode=0o755)
    for kind, url in targets.items():
        timeout = "100ms" if kind == "timeout" else "20s"
        (tmp_path / "services.d" / f"{kind}.json").write_text(
            f'{{"service": {{"name": "{kind}", "address": "127.0.0.1", "port": 80, '
            f'"check": {{"http": "{url}", "interval": "30s", "timeout": "{timeout}"}}}}}}')
    start_agent(c[0])
    assert [failure(c[0], kind, WRITER) for kind in targets] == list(targets)
    assert "........." in only_check(c[0], "error", WRITER)["output"]
    assert only_check(c[0], "error", READER)["output"] == "HTTP 500, expected 2xx"

    with c[0].redis_unix(password=WRITER) as owner, c[1].redis_unix(password=WRITER) as other:
        owner.execute_command("REGISTER", "job", "127.0.0.1", 80, "ID", "a", "CHECK", "ttl 1h")
        other.execute_command("REPORT", "job", "a", "critical", "broken, secret", "FAILURE", "refused", "PUBLIC", 6)
    assert failure(c[0], "job", WRITER) == "refused"
    assert [only_check(c[0], "job", token)["output"] for token in (WRITER, READER)] == ["broken, secret", "broken"]


@pytest.mark.parametrize("kind, grade", [("refused", "last_resort"), ("timeout", "doubtful"), ("error", "doubtful")])
def test_reported_failure_is_graded_like_a_probe(server, kind, grade):
    s = server()
    s.call("REGISTER", "job", "127.0.0.1", 80, "ID", "a", "CHECK", "ttl 1h")
    for seconds, expected in (3, (grade, True)), (27, ("down", False)):
        s.call("REPORT", "job", "a", "passing")
        s.call("REPORT", "job", "a", "critical", "FAILURE", kind, "FAILING", seconds)
        [row] = listed(s, "job")
        assert (row["grade"], bool(row["served"])) == expected and row["state"] == "critical"


def test_report_options(server):
    s = server()
    s.call("REGISTER", "job", "127.0.0.1", 80, "ID", "a", "CHECK", "ttl 1h")
    s.call("REPORT", "job", "a", "critical", "PUBLIC", 511, "FAILURE", "TIMEOUT", "CHECK", 1)
    assert failure(s, "job") == "timeout"
    for words in ("critical FAILURE none", "passing FAILURE error", "passing PUBLIC 0", "passing PUBLIC 512",
                  "passing PUBLIC x", "passing PUBLIC 1 PUBLIC 2", "passing CHECK 1 CHECK 1",
                  "critical FAILURE error FAILURE error", "passing FAILING 1", "critical FAILING x",
                  "critical FAILING 1 FAILING 1"):
        with pytest.raises(redis.ResponseError, match="BADARG"):
            s.call("REPORT", "job", "a", *words.split())
    assert listed(s, "job")[0]["state"] == "critical" and failure(s, "job") == "timeout"
    s.call("REPORT", "job", "a", "critical", "connection refused")
    assert "failure" not in only_check(s, "job")
