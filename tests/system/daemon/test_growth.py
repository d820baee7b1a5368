"""The cost of tokens, alerts, service files and zone files grows no faster than their number, and a reload leaves the
work on large files to another thread. The tests count instructions with callgrind, so no result depends on time."""

import contextlib
import hashlib
import json
import os
import subprocess

import pytest

from instruction_count import Counter
from resp_client import RespClient

pytestmark = [pytest.mark.extended, pytest.mark.no_sanitizer]


@pytest.fixture
def counter(tmp_path):
    return Counter(tmp_path)


def reload(s):
    subprocess.run([s.program, "--reload", str(s.pid)], check=True)


def call_all(client, commands):
    for command in commands:
        client.send(*command)
    return [client.read() for _ in commands]


def create_token(name):
    return "TOKEN", "CREATE", name, hashlib.sha256(name.encode()).hexdigest(), "admin"


def test_stored_tokens_add_nothing_to_a_change_or_a_reload(server, counter):
    s = counter.start(server)
    client = counter.client
    assert client.call(*create_token("root-token")) == "OK" and client.call("AUTH", "root-token") == "OK"

    def change(name):
        for command in create_token(name), ("TOKEN", "GRANT", name, "read=web"), ("TOKEN", "REVOKE", name):
            assert client.call(*command) == "OK"

    def costs(name):
        return counter.of_server(lambda: change(name)), counter.of_server(lambda: reload(s))

    costs("warm-up")
    few = costs("few")
    assert set(call_all(client, [create_token(f"t{i}") for i in range(500)])) == {"OK"}
    many = costs("many")
    assert many[0] < 1.5 * few[0] and many[1] < 1.5 * few[1]


def test_a_restore_takes_linear_time_in_the_tokens_of_both_sides(server, counter, tmp_path):
    (tmp_path / "token").write_text("root-token")
    (tmp_path / "token").chmod(0o600)

    def cost(n):
        s = server()
        with RespClient(s.unix_path) as client:
            call_all(client, [create_token("root-token")])
            call_all(client, [("AUTH", "root-token"), ("REGISTER", "web", "127.0.0.1", 0)])
            assert set(call_all(client, [create_token(f"t{i}") for i in range(n)])) == {"OK"}
        command = s.client, "-s", f"unix:{s.unix_path}", "--token-file", tmp_path / "token"
        subprocess.run([*command, "backup", s.path("backup.json")], check=True, capture_output=True)
        return counter.of_program(*command, "restore", s.path("backup.json"))

    assert_is_linear(cost, 300)


def test_the_user_of_a_connection_is_found_without_a_look_at_the_other_clients(server, counter):
    counter.prefix.append("--toggle-collect=*fstat*")
    s = counter.start(server)

    def cost():
        return counter.of_server(lambda: s.cli("flush"))

    alone = cost()
    with contextlib.ExitStack() as others:
        for _ in range(200):
            assert others.enter_context(RespClient(s.unix_path)).call("PING") == "PONG"
        assert 0 < cost() < 1.5 * alone


def test_an_import_of_an_export_needs_no_more_memory_than_a_restore(server):
    s = server()
    with RespClient(s.unix_path) as client:
        for first in range(0, 10000, 500):
            call_all(client, [("REGISTER", "web", "127.0.0.1", 0, "ID", f"i{i}", "TAG", "a", "META", "k", "v")
                              for i in range(first, first + 500)])
    s.cli("export", "-o", s.path("export.json"))
    s.cli("backup", s.path("backup.json"))

    def peak_kb(*args):
        usage = os.path.join(os.path.dirname(s.program), "tests/bench/usage")
        subprocess.run([usage, s.path("usage"), s.client, "-s", f"unix:{s.unix_path}", *args], check=True)
        with open(s.path("usage"), encoding="ascii") as f:
            return int(f.read().split()[1])

    assert peak_kb("import", s.path("export.json")) < 1.2 * peak_kb("restore", s.path("backup.json"))


def test_a_pick_does_not_read_each_instance(server, counter):
    counter.start(server)
    call_all(counter.client, [("REGISTER", "web", "127.0.0.1", 0, "ID", f"i{i}") for i in range(1000)])
    counter.client.call("DRAIN", "web", "i7")

    def cost(*command):
        counter.client.call(*command)
        return counter.of_server(lambda: counter.client.call(*command))

    assert cost("PICK", "web") < 0.1 * cost("RESOLVE", "web")


def token_file(directory, n):
    path = directory / "tokens"
    path.write_text("".join(f"t{i} secret-{i} admin\n" for i in range(n)))
    path.chmod(0o600)
    return f"access.tokens={path}"


def service_file(directory, content):
    (directory / "services").mkdir(exist_ok=True)
    (directory / "services/a.json").write_text(json.dumps(content, indent=1))
    return f"registry.services_dir={directory}/services"


def top_level_checks(directory, n):
    return service_file(directory, {
        "services": [{"name": f"s{i}", "port": 0} for i in reversed(range(n))],
        "checks": [{"id": "c", "service_id": f"s{i}", "ttl": "1h"} for i in range(n)]})


def services_with_warnings(directory, n):
    check = {"alias_service": "other"}  # Each of these gets a warning.
    return service_file(directory, {"services": [{"name": f"s{i}", "port": 0, "check": check} for i in range(n)]})


def assert_is_linear(cost, n):
    """The differences leave out the start of the program, and the margin allows for sorting."""
    least, once, twice = cost(1), cost(n), cost(2 * n)
    assert twice - once < 1.15 * (once - least)


@pytest.mark.parametrize("write", [token_file, top_level_checks, services_with_warnings])
def test_a_file_loads_in_linear_time(counter, tmp_path, write):
    command = os.environ["ROLLCALLD"], "--dev", "-t", "-o"
    assert_is_linear(lambda n: counter.of_program(*command, write(tmp_path, n)), 400)


def test_status_takes_linear_time_in_an_outage(server, counter):
    def cost(n):
        s = server()
        with RespClient(s.unix_path) as client:
            call_all(client, [("REGISTER", f"s{i}", "127.0.0.1", 0, "ID", "a", "CHECK", "ttl 1h") for i in range(n)])
            for status in "PASSING", "CRITICAL":
                call_all(client, [("REPORT", f"s{i}", "a", status) for i in range(n)])
            assert len(client.call("ALERTS")) >= n
        return counter.of_program(s.client, "-s", f"unix:{s.unix_path}", "status")

    assert_is_linear(cost, 100)


def test_a_reload_leaves_zone_records_to_another_thread(server, counter):
    n = 2000

    def zone(prefix, n):
        return "".join(f"{prefix}{i} A 192.0.2.1\n" for i in range(n))

    s = counter.start(server, files={"zone": zone("a", 1)}, options={"dns.zone_file": "{directory}/zone"})
    reload(s)
    base = counter.of_server(lambda: reload(s))
    s.write("zone", zone("a", n))
    reload(s)

    def per_record(action):
        return (counter.of_server(action) - base) / n

    s.write("zone", zone("b", n))
    changed = per_record(lambda: reload(s))
    assert s.query_records(s.name("b7")) == ["192.0.2.1"]
    unchanged = per_record(lambda: reload(s))
    settings = s.write("shared.conf", "[dns]\nnegative_ttl = 7\n")
    shared = per_record(lambda: s.cli("config", "apply", settings))
    assert unchanged < 50 and changed < 3500 and shared < 3500
