"""Configuration, creation and revocation of tokens, and the audit trail."""

import json
import os
import re
import signal
from concurrent.futures import ThreadPoolExecutor

import pytest

from access_fixture import connect, private_file, run, secret, token_file
from event_stream import EventStream
from http_client import http_request, register
from ports import free_ports
from rollcall_server import LEASE_S, ServerError
from waiting import wait_until

pytestmark = pytest.mark.invariant

REGISTER = 'REGISTER payroll 10.0.0.1 80 ID a CHECK "ttl 1h"'


def reload(s, event="event=reloaded"):
    count = s.log().count(event)
    s.signal(signal.SIGHUP)
    s.wait_log(event, count + 1)


@pytest.mark.parametrize("option", ["registry.password_file", "access.tokens"])
def test_any_credential_protects_every_interface(server, tmp_path, option):
    s = server(options={option: token_file(tmp_path) if "tokens" in option else
                        private_file(tmp_path / "password", secret("admin"))})
    for unix in (False, True):
        assert run(s, "none", REGISTER, unix).startswith("NOAUTH")
        assert run(s, "admin", REGISTER, unix)[0] == "a"
    assert [register(s, "db", secret(name)) for name in ("none", "wrong", "admin")] == [403, 403, 200]
    assert run(s, "none", "AUTH reader admin-secret").startswith("NOAUTH")
    assert s.query_records(s.name("db"), "A") == ["10.0.0.1"]


def test_anonymous_rights(server, tmp_path):
    s = server(options={"access.tokens": token_file(tmp_path), "access.anonymous": "read=* write=web"})
    assert [register(s, "web"), register(s, "db"), register(s, "web", secret("wrong"))] == [200, 403, 403]
    assert run(s, "none", "LIST db") == [] and run(s, "none", REGISTER).startswith("NOAUTH")
    assert run(s, "none", "REGISTER web 10.0.0.1 81 ID b" + " " * 5000)[0] == "b"
    assert run(s, "none", 'AUTH ""').startswith("NOAUTH")


def test_token_file_cannot_grant_anonymous_rights(server, tmp_path):
    with pytest.raises(ServerError, match=r"tokens:1: .*\[access\] anonymous"):
        server(options={"access.tokens": private_file(tmp_path / "tokens", "all - write=*")})


def test_bad_token_file_never_opens_access(server, tmp_path):
    path = token_file(tmp_path)
    s = server(options={"access.tokens": path})
    for damage in (lambda: path.write_text(""), path.unlink):
        damage()
        reload(s, "event=reload_failed")
        assert register(s, "web") == 403 and run(s, "admin", "PING") == "PONG"
        with pytest.raises(ServerError, match="status 1"):
            server(options={"access.tokens": path})


@pytest.mark.parametrize("line", ["WATCH", "WATCH * EVENTS", "WATCH * AUDIT", "SUBSCRIBE *", "PSUBSCRIBE *"])
def test_streams_omit_unreadable_services(server, tmp_path, line):
    s = server(options={"access.tokens": token_file(tmp_path)})
    with connect(s, "other") as c:
        c.line(line)
        for service in ("payroll", "other"):
            run(s, "admin", REGISTER.replace("payroll", service))
            run(s, "admin", f"REPORT {service} a PASSING")
            run(s, "admin", f"REPORT {service} a CRITICAL")
        while "other" not in (frame := str(c.read())):
            assert "payroll" not in frame
    assert [row[1] for row in run(s, "other", "LIST")] == ["other"]


@pytest.mark.parametrize("rights, error", [(None, "NOAUTH"), ("write=other", "NOPERM")])
def test_reload_revokes_open_connections(server, tmp_path, rights, error):
    s = server(options={"access.tokens": token_file(tmp_path)})
    with connect(s, "writer") as c, connect(s, "writer") as watcher, connect(s, "reader") as kept, \
            ThreadPoolExecutor() as pool:
        c.line(REGISTER)
        assert watcher.line("WATCH") == "OK" and kept.line("SUBSCRIBE payroll")[0] == "subscribe"
        stream = EventStream(s, token=secret("writer"))
        stream.until_live()
        target = "/v1/health/service/payroll"
        index = http_request(s, "GET", target, token=secret("writer"))[1]["x-consul-index"]
        blocked = pool.submit(http_request, s, "GET", f"{target}?index={index}", token=secret("writer"))
        wait_until(lambda: "waiting:2" in run(s, "admin", "INFO http"))
        token_file(tmp_path, writer=rights, next="write=payroll")
        reload(s)
        assert watcher.is_closed() and blocked.result()[0] == 403 and b"data" not in stream.reply.read()
        stream.close()
        assert c.line("RENEW payroll a").startswith(error)
        assert c.call("AUTH", secret("next")) == "OK" and c.line("RENEW payroll a") == LEASE_S
        c.line("DRAIN payroll a")
        assert "draining" in kept.read()[2]


def test_created_tokens_work_after_a_reload(server, tmp_path):
    s, path = server(config=""), tmp_path / "tokens"

    def create(*args):
        return s.cli("token", "create", "--file", path, *args, check=False)
    first = create("ci", "write=web").stdout
    path.write_text(path.read_text() + "# no final newline")
    second = json.loads(create("--json", "ci", "read=*", "write=web").stdout)["token"]
    assert re.fullmatch("[0-9a-f]{32}", second) and second != first.strip() and path.stat().st_mode & 0o007 == 0
    text = path.read_text()
    for bad in (["ci"], ["ci", "wirte=web"], ["c i", "admin"], ["#ci", "admin"], ["ci", "read=a\nb 12345678 admin"]):
        assert create(*bad).returncode == 2 and path.read_text() == text
    with connect(s, "none") as c:
        assert c.line("PING") == "PONG"
        s.write("rollcalld.conf", f"[access]\ntokens = {path}\n")
        reload(s)
        assert c.line("PING").startswith("NOAUTH")
    s.cli("--token-file", s.write("first", first), "register", "web", "10.0.0.1", 80)
    done = s.cli("register", "db", "10.0.0.1", 80, env={"ROLLCALL_TOKEN_FILE": s.write("second", second)}, check=False)
    assert done.returncode == 1 and 'token "ci" lacks the right write=db' in done.stderr


def test_one_token_cannot_use_up_the_services(server, tmp_path):
    s = server(options={"access.tokens": token_file(tmp_path, other="write=o*"), "registry.max_services": 6,
                        "store.type": "sqlite", "store.path": "{directory}/db"})
    for order in range(6), range(5, -1, -1):
        with connect(s, "other") as c:
            c.send_raw("".join(f"REGISTER o{n} 10.0.0.1 80 ID a\r\n" for n in order).encode())
            assert {n for n in order if "has used its share" in c.read()} == {3, 4, 5}
        s.restart()
    assert run(s, "other", "DEREGISTER o0 a") == 1 and register(s, "o5", secret("other")) == 200
    assert run(s, "writer", REGISTER)[0] == "a"


def audit_trail(s):
    """Returns the changes that `rollcall events` prints, after checking that the log has them too."""
    lines = s.cli("--token-file", s.write("token", secret("admin")), "events", "--json").stdout.splitlines()
    found = [(e["event"], e["id"], e["token"], e["client"], e["interface"])
             for e in map(json.loads, lines) if "token" in e]
    assert found == re.findall(r"event=(\w+) \S+ id=(\S+) .* token=(\S+) client=(\S+) interface=(\S+)", s.log())
    assert "-secret" not in s.log()
    return found


def check_audit_trail(owner, peer):
    run(owner, "writer", REGISTER, unix=True)
    assert run(peer, "admin", "REPORT payroll a PASSING") == "OK"
    assert http_request(peer, "PUT", "/v1/instances/payroll/a?drain=yes", token=secret("writer"))[0] == 200
    with connect(peer, "admin") as c:
        c.send_raw(b"DEREGISTER payroll a\r\nREGISTER other 10.0.0.2 80 ID b TTL 1s\r\nRESET\r\n")
        assert [c.read(), c.read()[0], c.read()] == [1, "b", "RESET"]
    for s in {owner, peer}:
        s.wait_log("event=expired")
        assert audit_trail(s) == [("registered", "a", "writer", f"unix:{os.getuid()}", "resp"),
                                  ("state", "a", "admin", "127.0.0.1", "resp"),
                                  ("state", "a", "writer", "127.0.0.1", "http"),
                                  ("deregistered", "a", "admin", "127.0.0.1", "resp"),
                                  ("registered", "b", "admin", "127.0.0.1", "resp")]


def test_audit_trail(server, tmp_path):
    s = server(options={"access.tokens": token_file(tmp_path)})
    check_audit_trail(s, s)
    run(s, "writer", "SILENCE payroll 1h")
    s.wait_log("event=silenced service=payroll duration=1h token=writer client=127.0.0.1 interface=resp")


@pytest.mark.seconds(120)
def test_audit_trail_of_a_cluster(cluster, tmp_path):
    c = cluster(nodes=2, options={"access.tokens": token_file(tmp_path)})
    check_audit_trail(c[0], c[1])


@pytest.mark.seconds(120)
def test_node_token_is_verified_and_rotated_by_an_upgrade(cluster, tmp_path):
    c = cluster(nodes=1, options={"access.tokens": token_file(tmp_path)})
    dns, registry, http = (f"127.0.0.1:{port}" for port in free_ports(3))
    s = c.add("b", dns=dns, registry=registry, http=http, options={"server.state_dir": "{directory}"})
    token = re.search(r"^token (\w+)", c.etcd.ctl("get", "/rollcall/nodes/b"), re.M)[1]
    for wrong in ("x" + token[1:], token[:-1] + "x", token[:-1], token + "0", '""', secret("admin")):
        assert run(s, "none", f"NODE 1 n0 {wrong}").startswith("NOAUTH")
    assert run(s, "none", f"AUTH {token}").startswith("NOAUTH")
    wait_until(lambda: run(s, "writer", REGISTER)[0] == "a")
    with connect(s, "none") as peer:
        assert len(peer.call("NODE", 1, "n0", token)) == len(token)
        assert peer.line("LIST").startswith("NOAUTH")
        s.replace()
        assert peer.is_closed()
    assert run(s, "none", f"NODE 1 n0 {token}").startswith("NOAUTH")
    wait_until(lambda: run(c[0], "writer", "RENEW payroll a") == LEASE_S)
