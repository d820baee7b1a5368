"""The registration protocol with real clients: redis-cli, redis-benchmark, nc and python3-redis."""

import fcntl
import json
import os
import pty
import re
import select
import struct
import subprocess
import sys
import termios
import time
from pathlib import Path

import pytest
import redis

from ports import free_port
from resp_client import RespClient
from rollcall_server import LEASE_S
from source_tree import source_path
from waiting import TIMEOUT_S, wait_until


def pairs(flat):
    """RESP2's flat map as a dict."""
    return dict(zip(flat[::2], flat[1::2]))


# ── redis-cli ──

def test_redis_cli_commands_and_errors(server):
    s = server(options={"registry.lease_default": None})
    assert s.redis_cli("REGISTER", "web", "10.0.0.5", 8080, "TAG", "v1").splitlines()[:2] == ["10-0-0-5-8080", "30"]
    assert s.redis_cli("RENEW", "web", "10-0-0-5-8080") == "30\n"
    assert s.redis_cli("PICK", "web", "TAG", "v1") == "10.0.0.5\n8080\n10-0-0-5-8080\n"
    assert "10.0.0.5" in s.redis_cli("LIST", "web")
    assert "did you mean RENEW?" in s.redis_cli("RENEWE", "web", "x", check=False)
    assert s.redis_cli("DEREGISTER", "web", "10-0-0-5-8080") == "1\n"
    assert s.redis_cli("INFO", "clients").startswith("# Clients")


def test_redis_cli_in_resp3_and_from_a_script(server):
    s = server()
    assert s.redis_cli("-3", "--no-raw", "HELLO", "3").lstrip().startswith("1# ")
    out = s.redis_cli(stdin='REGISTER web 10.0.0.5 80 ID a META note "two words"\nPING\nRENEW web a\nRENEW web b\n')
    lines = out.split("\n")
    assert lines[0] == "a" and "PONG" in lines and str(LEASE_S) in lines
    assert any(line.startswith("NOLEASE ") for line in lines)
    assert "two words" in s.redis_cli("LIST", "web")


def test_redis_cli_pipes_a_file(server):
    """--pipe sends all commands at once, followed by an ECHO that marks the last reply."""
    s = server()
    out = s.redis_cli("--pipe", stdin="".join(f"REGISTER web 10.0.0.5 {p}\r\nRENEW web 10-0-0-5-{p}\r\n"
                                              for p in range(1, 2001)))
    assert "errors: 0, replies: 4000" in out
    assert s.redis().info("registry")["instances"] == 2000


def test_echo_is_binary_safe(server):
    """redis-cli --pipe ends with an ECHO of twenty random bytes; one run in thirteen has a NUL among them."""
    s = server()
    assert s.redis(decode_responses=False).execute_command("ECHO", bytes(range(256))) == bytes(range(256))


def test_redis_cli_subscribes(server):
    s = server()
    cli = subprocess.Popen(["redis-cli", "-h", s.registry_host, "-p", str(s.registry_port), "SUBSCRIBE", "web"],
                           stdout=subprocess.PIPE, text=True, bufsize=1)
    try:
        assert [cli.stdout.readline().strip() for _ in range(3)] == ["subscribe", "web", "1"]
        s.call("REGISTER", "web", "10.0.0.5", 80, "ID", "a")
        assert [cli.stdout.readline().strip() for _ in range(2)] == ["message", "web"]
        assert json.loads(cli.stdout.readline())["id"] == "a"
    finally:
        cli.kill()
        cli.wait()


class Terminal:
    """Runs a program in a pseudo-terminal with 120 columns."""

    def __init__(self, command):
        try:
            self.fd, inner = pty.openpty()
        except OSError as error:  # a chroot without devpts
            pytest.skip(f"cannot open a pseudo-terminal: {error}")
        fcntl.ioctl(inner, termios.TIOCSWINSZ, struct.pack("HHHH", 40, 120, 0, 0))
        self.process = subprocess.Popen(command, stdin=inner, stdout=inner, stderr=inner,
                                        env={**os.environ, "TERM": "dumb"})
        os.close(inner)

    def type(self, text, until):
        """Types a line; returns what the program prints up to `until`."""
        os.write(self.fd, text.encode() + b"\n")
        seen, end = "", time.monotonic() + TIMEOUT_S
        while until not in seen:
            assert select.select([self.fd], [], [], max(0, end - time.monotonic()))[0], seen
            seen += os.read(self.fd, 65536).decode()
        return seen

    def close(self):
        self.process.kill()
        self.process.wait()
        os.close(self.fd)


def test_redis_cli_help_shows_rollcall_commands(server):
    """Interactive redis-cli builds its help from COMMAND DOCS."""
    s = server()
    terminal = Terminal(["redis-cli", "-h", s.registry_host, "-p", str(s.registry_port)])
    try:
        terminal.type("help DRAIN", "removes an instance from DNS responses")
        terminal.type("PING", "PONG")
        terminal.type("REGISTER web 10.0.0.5 80 ID a", f"(integer) {LEASE_S}")
    finally:
        terminal.close()


def test_redis_benchmark_renews(server):
    s = server()
    s.call("REGISTER", "web", "10.0.0.5", 80, "ID", "a", "TTL", "1h")
    done = subprocess.run(["redis-benchmark", "-h", s.registry_host, "-p", str(s.registry_port), "-n", "100000",
                           "-P", "64", "-c", "20", "RENEW", "web", "a"], capture_output=True, text=True,
                          timeout=TIMEOUT_S)
    assert done.returncode == 0, done.stdout + done.stderr
    assert "Error" not in done.stdout + done.stderr and "WARNING" not in done.stderr
    info = s.redis().info("registry")
    assert info["renews_total"] >= 100000


# ── nc ──

def nc(text, *args):
    return subprocess.run(["nc", "-N", *args], input=text.encode(), capture_output=True,
                          timeout=TIMEOUT_S).stdout.decode()


def test_nc_gets_every_reply_after_half_close(server):
    """nc -N half-closes the connection immediately. The server must send all replies before it closes."""
    s = server()
    out = nc("REGISTER web 10.0.0.5 80 ID a\n" + "RENEW web a\n" * 3000 + "LIST\nPING\n", s.registry_host,
             str(s.registry_port))
    assert out.startswith(f"*3\r\n$1\r\na\r\n:{LEASE_S}\r\n")
    assert out.count(f":{LEASE_S}\r\n") == 3001
    assert out.endswith("+PONG\r\n") and "$3\r\nweb\r\n" in out


def test_many_inline_renewals_in_one_packet(server):
    """The renewals use names of different lengths and are mixed with other commands."""
    s = server()
    leases = {f"i{'x' * n}": 3600 + n for n in range(20)}
    for id, lease in leases.items():
        s.call("REGISTER", f"web-{id}", "10.0.0.1", 80, "ID", id, "TTL", lease)
    with RespClient((s.registry_host, s.registry_port)) as c:
        c.send_raw("".join(f"RENEW web-{id} {id}\r\nDRAIN web-{id} {id} OFF\r\nRENEW web-{id} {id}\r\n"
                           f"RENEW nobody {id}\r\n"
                           for id in leases).encode())
        for lease in leases.values():
            assert [c.read() for _ in range(3)] == [lease, 0, lease]
            assert c.read().startswith("NOLEASE")


def test_nc_over_the_unix_socket(server):
    s = server()
    out = nc("PING over unix\nPING\n", "-U", s.unix_path)
    assert out.startswith("-BADARG PING does not take 2 arguments") and out.endswith("+PONG\r\n")


def test_nc_watches(server):
    s = server()
    client = subprocess.Popen(["nc", s.registry_host, str(s.registry_port)], stdin=subprocess.PIPE,
                              stdout=subprocess.PIPE)
    try:
        client.stdin.write(b"WATCH web\n")
        client.stdin.flush()
        seen = b""
        while b"live" not in seen:
            seen += client.stdout.read1()
        s.call("REGISTER", "web", "10.0.0.5", 80, "ID", "a")
        while b"registered" not in seen:
            seen += client.stdout.read1()
    finally:
        client.kill()
        client.wait()


# ── python3-redis ──

def test_python_gets_nolease_after_deregistration(server):
    s = server()
    r = s.redis(client_name="worker-1")
    me, lease, revision = r.execute_command("REGISTER", "web", "10.0.0.5", 8080, "ID", "a", "TTL", "20s")
    assert (me, lease) == ("a", 20) and revision > 0
    assert r.execute_command("RENEW", "web", me) == 20
    assert r.execute_command("DEREGISTER", "web", me) == 1
    with pytest.raises(redis.ResponseError, match="^NOLEASE "):
        r.execute_command("RENEW", "web", me)
    assert r.client_getname() == "worker-1"
    assert r.ping() is True
    assert r.info()["connected_clients"] >= 1
    assert s.redis_unix().ping() is True


def test_python_pipeline_keeps_the_order(server):
    s = server()
    p = s.redis().pipeline(transaction=False)
    for i in range(500):
        p.execute_command("REGISTER", "web", "10.0.0.5", 1000 + i, "ID", f"i{i}")
        p.execute_command("RENEW", "web", f"i{i}")
        p.execute_command("PICK", "web")
        p.execute_command("RENEW", "web", f"x{i}")
    replies = p.execute(raise_on_error=False)
    assert len(replies) == 2000
    for i in range(500):
        registered, renewed, picked, refused = replies[4 * i:4 * i + 4]
        assert registered[0] == f"i{i}" and renewed == LEASE_S and picked[0] == "10.0.0.5"
        assert isinstance(refused, redis.ResponseError) and f"x{i}" in str(refused)


def test_python_pubsub_loop(server):
    s = server()
    p = s.redis(health_check_interval=1).pubsub()
    p.subscribe("web", "*")
    p.psubscribe("we*")
    for kind in ("subscribe", "subscribe", "psubscribe"):
        assert next(p.listen())["type"] == kind
    s.call("REGISTER", "Web", "10.0.0.5", 80, "ID", "a", "TTL", "1s")
    got = [next(p.listen()) for _ in range(3)]
    assert [(m["type"], m["channel"]) for m in got] == [("message", "web"), ("message", "*"), ("pmessage", "Web")]
    change = json.loads(got[0]["data"])
    assert change["kind"] == "registered" and change["old"] == "none" and change["new"] == "passing"
    assert change["address"] == "10.0.0.5" and change["port"] == 80 and change["id"] == "a"
    assert abs(change["time_us"] / 1e6 - time.time()) < 60
    p.unsubscribe("*")
    p.punsubscribe()
    m = wait_until(lambda: next((x for x in iter(lambda: p.get_message(timeout=0.1), None)
                                 if x["type"] == "message" and x["channel"] == "web"), None), what="the lease expires")
    assert json.loads(m["data"])["kind"] == "expired"
    p.close()


def test_python_pubsub_handlers_in_a_thread(server):
    s = server()
    seen = []
    p = s.redis().pubsub(ignore_subscribe_messages=True)
    p.subscribe(**{"*": lambda m: seen.append(json.loads(m["data"])["id"])})
    thread = p.run_in_thread(sleep_time=0.01)
    try:
        wait_until(lambda: s.redis().info("clients")["watching_clients"] == 1, what="the subscription is active")
        for i in range(100):
            s.call("REGISTER", "web", "10.0.0.5", 1000 + i, "ID", f"i{i}")
        wait_until(lambda: len(seen) == 100, what="all changes are received")
        assert seen == [f"i{i}" for i in range(100)]
    finally:
        thread.stop()
        thread.join()


@pytest.mark.invariant
def test_python_with_a_password(server, tmp_path):
    path = tmp_path / "password"
    path.write_text("open sesame\n")
    path.chmod(0o600)
    s = server(options={"registry.password_file": str(path)})
    assert s.redis(password="open sesame").ping() is True
    assert s.redis(username="default", password="open sesame").ping() is True
    with pytest.raises(redis.AuthenticationError):
        s.redis().ping()
    with pytest.raises(redis.RedisError):
        s.redis(password="wrong").ping()
    for _ in range(100):
        with pytest.raises(redis.RedisError):
            s.redis(password="wrong").ping()
    assert "count=1" in s.wait_log("auth_failed")[0]
    assert s.log().count("auth_failed") < 50  # the log message is rate limited


def test_list_returns_services_and_instances(server):
    s = server()
    r = s.redis()
    r.execute_command("REGISTER", "web", "10.0.0.5,2001:db8::1", 80, "ID", "a", "META", "k", "v", "TAG", "t", "PORT",
                      "m", "9/udp")
    r.execute_command("REGISTER", "db", "10.0.0.6", 5432, "TTL", "0")
    services = [pairs(x) for x in r.execute_command("LIST")]
    assert [x["name"] for x in services] == ["web", "db"]
    assert services[0]["served"] == services[0]["registered"] == 1 and services[0]["states"] == ["passing", 1]
    (web,) = [pairs(x) for x in r.execute_command("LIST", "WEB")]
    assert web["address"] == "10.0.0.5,2001:db8::1" and web["tags"] == ["t"] and web["meta"] == ["k", "v"]
    assert web["ports"] == [["name", "m", "number", 9, "protocol", "udp"]] and 0 < web["remaining_ms"] <= LEASE_S * 1000
    (db,) = [pairs(x) for x in r.execute_command("LIST", "db")]
    assert db["lease_ms"] == 0 and db["remaining_ms"] is None


def test_all_commands_are_documented(server):
    """Every command that HELP lists appears in rollcall-protocol(7)."""
    s = server()
    manual = open(source_path("man/rollcall-protocol.7"), encoding="utf-8").read()
    commands = [line.split()[0] for line in s.redis().execute_command("HELP")]
    assert "RENEW" in commands and len(commands) > 15
    for name in [*commands, *(v.upper() for v in s.redis().command())]:
        assert re.search(rf"^\.(It )?(Ic|Xo).*\b{name}\b|^\.Ic {name}\b", manual, re.M), f"{name} is not in the manual"


def test_python_example_of_the_man_page_outlasts_a_restart(server):
    page = (Path(__file__).parents[4] / "man/rollcall-protocol.7").read_text()
    example = re.search(r"^import redis, time\n.*?(?=^\.Ed)", page, re.DOTALL | re.MULTILINE)[0]
    s = server(registry=f"127.0.0.1:{free_port()}")
    command = [sys.executable, "-u", "-c", example.replace("5380", str(s.registry_port))]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as program:
        try:
            wait_until(lambda: s.query_records("web.service.local") == ["10.0.0.5"], what="it registers")
            s.stop()
            assert program.stdout.readline().startswith("cannot register:")
            s.start()
            wait_until(lambda: s.query_records("web.service.local") == ["10.0.0.5"], what="it registers again")
        finally:
            program.kill()
