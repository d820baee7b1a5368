"""The commands of the client: text output, JSON output and exit status."""

import json
import os
import shutil
import socket
import subprocess

import pytest

from cli_process import CliProcess
from waiting import TIMEOUT_S

REFUSED, USAGE, UNREACHABLE = 1, 2, 3
EXTERNAL_COMMANDS = ("agent", "cluster")


def plain(*args, env=None):
    """Runs the client without adding a server address."""
    return subprocess.run([os.environ["ROLLCALL"], *args], capture_output=True, text=True, timeout=TIMEOUT_S,
                          env={**os.environ, **(env or {})})


def test_register_is_seen_by_dns(server):
    s = server(options={"dns.txt_meta": "zone"})
    done = s.cli("register", "web", "10.0.0.5", "8080", "--ttl", "20s", "--tag", "v2", "--meta", "zone=a=b",
                 "--weight", "3", "--named-port", "metrics=9100", "--check", "ttl 15s", "--region", "EU-1",
                 "--addr", "office=203.0.113.7")
    assert done.stdout == "registered web 10-0-0-5-8080, lease 20s\n"
    s.cli("report", "web", "10-0-0-5-8080", "passing", "all is well")
    assert s.query_records("v2.web.service.local", "A") == ["10.0.0.5"]
    assert s.query_records("10-0-0-5-8080.web.service.local", "TXT") == ['"zone=a=b"']
    [instance] = json.loads(s.cli("ls", "web", "--json").stdout)
    assert instance["weight"] == 3 and instance["lease_ms"] == 20000 and instance["meta"] == {"zone": "a=b"}
    assert instance["ports"] == [{"name": "metrics", "number": 9100, "protocol": "tcp"}]
    assert instance["checks"][0]["output"] == "all is well" and instance["state"] == "passing"
    assert instance["region"] == "eu-1" and instance["region_addresses"] == {"office": "203.0.113.7"}
    assert [line.split()[-1] for line in s.cli("ls", "web").stdout.splitlines()[:2]] == ["REGION", "eu-1"]


def test_register_as_json(server):
    s = server()
    reply = json.loads(s.cli("--json", "register", "web", "2001:db8::1", "80", "--id", "a", "--ttl", "0").stdout)
    assert reply["service"] == "web" and reply["id"] == "a" and reply["lease_s"] == 0 and reply["revision"] > 0
    assert s.cli("register", "web", "10.0.0.1", "80", "--ttl", "0").stdout == "registered web 10-0-0-1-80, permanent\n"


def test_renew_and_deregister_of_known_and_unknown_instances(server):
    s = server(options={"registry.lease_default": "30s"})
    s.cli("register", "web", "10.0.0.1", "80")
    assert s.cli("renew", "web", "10-0-0-1-80").stdout == "renewed, lease 30s\n"
    assert json.loads(s.cli("renew", "web", "10-0-0-1-80", "--json").stdout) == {"lease_s": 30}
    assert s.cli("deregister", "web", "10-0-0-1-80").stdout == "deregistered\n"
    done = s.cli("deregister", "web", "10-0-0-1-80")
    assert done.stdout == "instance 10-0-0-1-80 of service web was not registered\n"
    done = s.cli("renew", "web", "10-0-0-1-80", check=False)
    assert done.returncode == REFUSED and done.stderr.startswith("rollcall: RENEW failed: NOLEASE ")
    assert "`rollcall ls SERVICE`" in done.stderr


def test_hold_blocks_reregistration(server):
    s = server()
    assert "--hold has no effect" in s.cli("deregister", "--hold", "1h", "web", "10-0-0-1-80").stderr
    s.cli("register", "web", "10.0.0.1", "80")
    assert s.cli("deregister", "--hold", "1h", "web", "10-0-0-1-80").stderr == ""
    done = s.cli("register", "web", "10.0.0.1", "80", check=False)
    assert done.returncode == REFUSED and 'BLOCKED id "10-0-0-1-80" is blocked from re-registering' in done.stderr


def test_drain_removes_from_dns_and_off_restores(server):
    s = server()
    s.cli("register", "web", "10.0.0.1", "80", "--meta", "rollcall-port-check=no")
    assert s.query_records("web.service.local", "A") == ["10.0.0.1"]
    done = s.cli("drain", "--wait", "--except", "web", "web", "10-0-0-1-80")
    assert done.stdout.splitlines() == ["draining, safe to stop in 5s", "safe to stop"]
    assert "all instances of web are drained" in s.doctor()
    assert s.query_records("web.service.local", "A") == []
    s.cli("drain", "--off", "web", "10-0-0-1-80")
    assert s.query_records("web.service.local", "A") == ["10.0.0.1"]
    assert "safe_s" in json.loads(s.cli("drain", "web", "10-0-0-1-80", "--json").stdout)


def test_pick_prints_an_address_and_nothing_else(server):
    s = server()
    s.cli("register", "web", "10.0.0.1", "80", "--tag", "v1", "--named-port", "m=9100")
    s.cli("register", "web", "2001:db8::1", "80", "--tag", "v2")
    assert {s.cli("pick", "web").stdout for _ in range(4)} == {"10.0.0.1:80\n", "[2001:db8::1]:80\n"}
    assert s.cli("pick", "web", "--tag", "v2").stdout == "[2001:db8::1]:80\n"
    assert s.cli("pick", "web", "--port", "m").stdout == "10.0.0.1:9100\n"
    assert json.loads(s.cli("pick", "web", "--tag", "v1", "--json").stdout) == {
        "address": "10.0.0.1", "port": 80, "id": "10-0-0-1-80"}
    done = s.cli("pick", "nobody", check=False)
    assert done.returncode == REFUSED and done.stdout == "" and "UNAVAILABLE" in done.stderr


def test_ls_aligns_columns_and_shows_unhealthy_instances(server):
    s = server()
    assert s.cli("ls").stdout == "" and s.cli("ls").stderr == "no services\n"
    assert json.loads(s.cli("ls", "--json").stdout) == []
    s.cli("register", "api", "10.0.0.1", "80", "--ttl", "0")
    s.cli("register", "user_service", "10.0.0.2", "8080", "--check", "ttl 1h", "--ttl", "0")
    assert s.cli("ls").stdout == ("SERVICE       SERVED  REGISTERED  ISSUES\n"
                                  "api           1       1\n"
                                  "user_service  0       1           1 starting\n")
    s.cli("report", "user_service", "10-0-0-2-8080", "critical", "no\x1b[31m disk")
    assert s.cli("ls", "USER-SERVICE").stdout == (
        "ID             ADDRESS        STATE     WEIGHT  LEASE      TAGS  PORTS\n"
        "10-0-0-2-8080  10.0.0.2:8080  critical  1       permanent\n"
        "\n"
        "10-0-0-2-8080  critical  ttl 1h  no?[31m disk\n")
    services = json.loads(s.cli("ls", "--json").stdout)
    assert [x["name"] for x in services] == ["api", "user_service"] and services[1]["states"]["critical"] == 1
    assert s.cli("ls", "nobody").stderr == "no instances of nobody; see `rollcall explain nobody`\n"


def test_ls_sorts_by_name_and_id(server):
    s = server()
    names = list("dbgaecf")
    for name in names:
        s.call("REGISTER", name, "10.0.0.5", 80)
        s.call("REGISTER", "web", "10.0.0.5", ord(name), "ID", name)

    def first_column(*args):
        return [line.split()[0] for line in s.cli("ls", *args).stdout.split("\n\n")[0].splitlines()[1:]]

    assert first_column() == sorted(names) + ["web"]
    assert first_column("web") == sorted(names)
    assert first_column("--host", "10.0.0.5") == sorted(names) + ["web"] * len(names)
    for name in names:
        s.call("OVERRIDE", "web", name, "WEIGHT", 2)
    assert [override["id"] for override in json.loads(s.cli("ls", "--json", "--overrides").stdout)] == sorted(names)
    assert [instance["id"] for instance in json.loads(s.cli("ls", "--json", "web").stdout)] == sorted(names)


def test_ls_shows_a_healthy_instance_once(server):
    s = server()
    for id, status in (("good", "passing"), ("slow", "warning"), ("sick", "critical")):
        s.cli("register", "web", "10.0.0.1", "80", "--id", id, "--check", "ttl 1h", "--source", "deploy")
        s.cli("report", "web", id, status, f"feels {id}")
    table, details = s.cli("ls", "web").stdout.split("\n\n")
    assert table.count("good") == 1 and table.count("deploy") == 3
    assert details == "sick  critical  ttl 1h  feels sick\nslow  warning   ttl 1h  feels slow\n"
    for words in (["--checks", "web"], ["web", "--checks"]):
        assert s.cli("ls", *words).stdout.endswith(f"\n\ngood  passing   ttl 1h  feels good\n{details}")
    for words in (["--checks"], ["--checks", "--overrides"]):
        assert s.cli("ls", *words, check=False).returncode == USAGE


def test_ls_of_thousands(server):
    s = server()
    client = s.redis()
    with client.pipeline(transaction=False) as pipe:
        for i in range(3000):
            pipe.execute_command("REGISTER", "many", f"10.1.{i // 250}.{i % 250 + 1}", 80, "META", "k", "v" * 200)
        pipe.execute()
    assert len(json.loads(s.cli("ls", "many", "--json").stdout)) == 3000
    table, unchecked = s.cli("ls", "many").stdout.split("\n\n")
    assert len(table.splitlines()) == 3001 and unchecked.endswith(" and 2995 more\n")


def test_status(server):
    s = server()
    s.cli("register", "web", "10.0.0.1", "80")
    assert "Registry\n" in s.cli("status", "all").stdout
    report = json.loads(s.cli("status", "--json").stdout)
    assert report["registry"]["instances"] == 1 and "dns_listen" in report["server"]
    assert list(json.loads(s.cli("status", "registry", "--json").stdout)) == ["registry"]
    assert s.cli("status", "nonsense", check=False).returncode == REFUSED


def test_usage_errors_suggest_a_fix(server):
    s = server()
    for args, message in [
        (["lss"], 'unknown command "lss"; did you mean "ls"?'),
        (["xyzzy"], 'unknown command "xyzzy"; run `rollcall help` to list the commands'),
        (["ls", "--jsn"], "unknown option --jsn; did you mean --json?"),
        (["renew", "web"], "rollcall renew: missing instance ID (usage: rollcall renew SERVICE ID)\n"),
        (["drain"], "drain: missing service name ("),
        (["deregister", "web"], "deregister: missing instance ID ("),
        (["register", "web"], "register: missing port ("),
        (["register", "web", "10.0.0.1"], "register: missing port: "),
        (["report", "web", "a"], "report: missing health status ("),
        (["import"], "import: missing file name ("),
        (["renew", "web", "a", "b"], 'unexpected argument "b"'),
        (["register", "web", "10.0.0.1", "80", "--meta", "k"], 'invalid --meta "k": expected KEY=VALUE'),
        (["--timeout", "soon", "ls"], 'invalid --timeout "soon": expected a duration'),
        ([], "missing command"),
    ]:
        done = s.cli(*args, check=False)
        assert done.returncode == USAGE and message in done.stderr, args
    done = s.cli("register", "web", "10.0.0", "80", check=False)
    assert done.returncode == REFUSED and "BADARG" in done.stderr


def test_help_covers_every_command(server):
    overview = plain("help")
    assert overview.returncode == 0 and "usage: rollcall" in overview.stdout
    commands = [line.split()[0] for line in overview.stdout.splitlines() if line.startswith("  ") and line[2].isalpha()]
    assert "register" in commands and len(commands) > 15
    assert set(EXTERNAL_COMMANDS) < set(commands)
    for command in set(commands) - set(EXTERNAL_COMMANDS):
        page = plain("help", command)
        assert page.returncode == 0 and page.stdout.startswith(f"usage: rollcall {command}")
        assert plain(command, "--help").stdout == page.stdout
    assert plain("help", "lss").returncode == USAGE
    assert plain("--version").stdout.startswith("rollcall ")


def test_help_puts_the_common_case_first():
    overview = plain("--help").stdout
    examples = [line.split("#")[0].split()[:3] for line in overview.split("\n\n")[0].splitlines()]
    assert examples == [["rollcall", "register", "web"], ["rollcall", "ls", "web"], ["sudo", "rollcall", "resolver"]]
    assert "\nregister instances:\n  register " in overview and "\ntroubleshoot:\n  explain " in overview
    for command in ("register", "run"):
        page = plain("help", command).stdout
        places = [page.index(text) for text in ("\noptions:", " --check SPEC", f"\nexample:\n  rollcall {command} ",
                                                "\nmore options:", " --weight N", "\nglobal options:", "rollcall(1)")]
        assert places == sorted(places) and page.count(" --weight N") == 1
        assert not [name for name in ("--author", "--client", "--node", "--bound", "--own-address") if name in page]
    assert "more options" not in plain("help", "drain").stdout


@pytest.mark.parametrize("command", EXTERNAL_COMMANDS)
def test_external_command_runs_the_program_beside_the_client(tmp_path, command):
    (tmp_path / "bin").mkdir()
    (tmp_path / "link").symlink_to(shutil.copy(os.environ["ROLLCALL"], tmp_path / "bin/rollcall"))
    program = tmp_path / f"bin/rollcall-{command}"

    def run(*args):
        return subprocess.run([tmp_path / "link", *args], capture_output=True, text=True, timeout=TIMEOUT_S)

    done = run(command)
    assert done.returncode == REFUSED and f"cannot run {program}: No such file or directory" in done.stderr
    program.write_text('#!/bin/sh\nfor word; do echo "$word"; done\nexit 7\n')
    program.chmod(0o755)
    done = run("-s", command, "--json", command, "two words", "--unknown", "--", "-h")
    assert done.returncode == 7
    assert done.stdout.splitlines() == ["-s", command, "--json", "two words", "--unknown", "--", "-h"]
    assert run(command).stdout == ""
    assert run("help", command).stdout == run(command, "--help").stdout == "--help\n"


@pytest.mark.parametrize("address,text", [
    ("127.0.0.1:1", "cannot reach rollcalld at 127.0.0.1:1: Connection refused"),
    ("unix:/nonexistent", "cannot reach rollcalld at unix:/nonexistent: No such file or directory"),
    ("/nonexistent", "cannot reach rollcalld at /nonexistent: No such file or directory"),
])
def test_unreachable_server(address, text):
    done = plain("-s", address, "ls")
    assert done.returncode == UNREACHABLE and text in done.stderr


@pytest.mark.parametrize("address", ["unix:", "[::1", "[::1]x", ":80", "127.0.0.1:http", "127.0.0.1:"])
def test_invalid_server_address(address):
    assert plain("-s", address, "ls").returncode in (USAGE, UNREACHABLE)


def test_server_address_from_the_environment(server):
    s = server()
    for address in (f"{s.registry_host}:{s.registry_port}", f"unix:{s.unix_path}", str(s.unix_path)):
        assert plain("ls", "--json", env={"ROLLCALL_SERVER": address}).stdout == "[]\n"


@pytest.mark.invariant
def test_passwords(server, tmp_path):
    for name, text in (("password", "open sesame\n"), ("wrong", "x\n")):
        (tmp_path / name).write_text(text)
        (tmp_path / name).chmod(0o600)
    right, wrong = str(tmp_path / "password"), str(tmp_path / "wrong")
    s = server(options={"registry.password_file": right})
    done = s.cli("ls", check=False)
    assert done.returncode == REFUSED and "NOAUTH" in done.stderr and "--password-file" in done.stderr
    assert s.cli("--password-file", right, "ls", "--json").stdout == "[]\n"
    assert s.cli("ls", "--json", env={"ROLLCALL_PASSWORD_FILE": right}).stdout == "[]\n"
    assert s.cli("--password-file", wrong, "ls", check=False).returncode == REFUSED
    assert s.cli("--password-file", "/nonexistent", "ls", check=False).returncode == USAGE


def test_wrong_port_is_diagnosed(server):
    s = server()
    for address in (s.ready["dns"][0], s.http):
        done = plain("-s", address, "--timeout", "1s", "ls")
        assert done.returncode == UNREACHABLE and done.stderr.startswith(f"rollcall: rollcalld at {address}: ")
        assert "; check that this is the registration port (default: 5380)" in done.stderr


@pytest.mark.parametrize("hello, message", [
    (b"%2\r\n+version\r\n+9.0\r\n+rollcall_protocol\r\n:2\r\n",
     "speaks protocol version 2, but this client speaks version 1; use the client of rollcall 9.0"),
    (b"%1\r\n+server\r\n+redis\r\n", "is not rollcalld"),
    (b"-ERR unknown command\r\n", "rejected HELLO: ERR unknown command")])
def test_unknown_protocol_is_refused_before_any_request(server, hello, message):
    with socket.create_server(("127.0.0.1", 0)) as listener:
        address = f"127.0.0.1:{listener.getsockname()[1]}"
        with CliProcess(server(), "deregister", "web", "a", registry=address) as cli, listener.accept()[0] as peer:
            assert b"HELLO" in peer.recv(4096)
            peer.sendall(hello)
            assert cli.end() == 3 and message in cli.stderr()
            assert peer.recv(4096) == b""


def test_pick_refuses_a_malformed_reply(server):
    with socket.create_server(("127.0.0.1", 0)) as listener:
        address = f"127.0.0.1:{listener.getsockname()[1]}"
        with CliProcess(server(), "pick", "web", registry=address) as cli, listener.accept()[0] as peer:
            assert b"HELLO" in peer.recv(4096)
            peer.sendall(b"%1\r\n+rollcall_protocol\r\n:1\r\n")
            assert b"PICK" in peer.recv(4096)
            peer.sendall(b"*3\r\n:1\r\n:2\r\n:3\r\n")
            assert cli.end() == 3 and "unexpected reply format" in cli.stderr()
