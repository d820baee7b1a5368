"""The client accepts what it prints, and answers the habits of consul, docker, kubectl, systemctl and redis-cli."""

import json
import signal
import socket

import pytest

from cli_process import CliProcess
from http_client import http_request
from listing import instance, listed
from waiting import wait_until

REFUSED, USAGE, UNREACHABLE = 1, 2, 3


def run(s, line):
    return s.cli(*line.split(), check=False)


def fails(s, line, status, message):
    done = run(s, line)
    assert done.returncode == status and message in done.stderr, (line, done.stderr)


def drained(s):
    """Returns the instances that are draining, and ends their drain."""
    found = [f"{service} {i['id']}" for service in ("web", "db") for i in listed(s, service) if i["draining"]]
    for name in found:
        s.call("DRAIN", *name.split(), "OFF")
    return found


@pytest.fixture
def s(server):
    """A server with two domains and one instance for each kind of address."""
    s = server(options={"dns.domain": "service.local, lan", "registry.lease_default": "1h"})
    for line in ("web 10.0.0.1 80 ID a TAG v2 PORT admin 9100 CHECK ttl=1h", "web 10.0.0.1 81 ID b",
                 "web 2001:db8::1 80 ID c", "web 10.0.0.2,2001:db8::2 80 ID d ADDR office 192.0.2.2",
                 "db 10.0.0.3 5432 ID a", "db api.service.local 5432 ID alias", "api 10.0.0.4 1 ID e"):
        s.call("REGISTER", *(word.replace("=", " ") for word in line.split()))
    s.call("REPORT", "web", "a", "PASSING")
    return s


def test_register_accepts_an_endpoint(server):
    s = server()
    for typed, address, port in [
        ("10.0.0.5:8080", "10.0.0.5", 8080), ("[2001:db8::5]:80", "2001:db8::5", 80), (":81", "127.0.0.1", 81),
        ("[2001:db8::5] 80", "2001:db8::5", 80), ("2001:db8::5:80 82", "2001:db8::5:80", 82),
        ("10.0.0.5:80,[2001:db8::5]:80", "10.0.0.5,2001:db8::5", 80), ("10.0.0.5:83 83", "10.0.0.5", 83),
        ("db.service.local:5432", "db.service.local", 5432), ("db.service.local.:65535", "db.service.local", 65535),
    ]:
        assert run(s, f"register --id a --ttl permanent web {typed}").stdout == "registered web a, permanent\n"
        assert [(i["address"], i["port"]) for i in listed(s, "web")] == [(address, port)]
    for typed in ("2001:db8::5", "[2001:db8::5]", "[2001:db8::5]x:80", "10.0.0.5:", "10.0.0.5:http", "10.0.0.5:123456",
                  "10.0.0.5:80,[2001:db8::5]:81", "x" * 300 + ":80"):
        fails(s, f"register web {typed}", USAGE, "missing port")
    fails(s, "register web 10.0.0.5:80 81", USAGE, "already has a port")
    fails(s, "register web 10.0.0.5.:80", REFUSED, "invalid address")
    fails(s, "register web http://10.0.0.5:80/", USAGE, "expected ADDRESS:PORT")
    fails(s, "register 10.0.0.5 80", USAGE, "missing service name")
    fails(s, "register web.json", USAGE, "rollcall import web.json")


def test_register_shows_the_right_order(server):
    s = server()
    for typed in ("10.0.0.7 api 8080", "10.0.0.7 8080 api", "api 8080 10.0.0.7", "8080 api 10.0.0.7"):
        fails(s, f"register {typed}", USAGE, "`rollcall register api 10.0.0.7 8080`")
    fails(s, "register --keep 10.0.0.7:8080 api", USAGE, "`rollcall register api 10.0.0.7:8080`")
    fails(s, "register 2001:db8::7 api 53/udp", USAGE, "`rollcall register api 2001:db8::7 53/udp`")
    fails(s, "register 8080 api", USAGE, "`rollcall register api 8080`")
    fails(s, "register 10.0.0.7 api:8080", USAGE, "`rollcall register api 10.0.0.7 8080`")
    fails(s, "register localhost api 8080", USAGE, "`rollcall register api localhost 8080`")
    fails(s, "run --service 10.0.0.7 --port 80 -- true", USAGE, "--address 10.0.0.7")
    assert s.call("LIST") == []
    for typed in ("404 10.0.0.7 80", "404 10.0.0.7:80", "404 80", "404 web.service.local 80", "a web.service.local:80",
                  "a localhost 80", "localhost 10.0.0.7 80"):
        assert run(s, f"register {typed}").returncode == 0, typed


def test_check_of_localhost_warns_unless_it_reaches_the_instance(server):
    """No probe leaves the host, because each check names localhost or is no probe."""
    s = server()
    warning = "probes its own host as localhost; to probe 192.0.2.7, omit the host"
    check = f"--check http://localhost:{s.dns.port}/"
    done = run(s, f"register api 192.0.2.7 8080 --check tcp://localhost {check}")
    assert done.returncode == 0 and done.stderr.count(warning) == 1
    assert "as ::1;" in run(s, "register api 192.0.2.7:8080 --check tcp://[::1]").stderr
    assert warning in run(s, f"run --service job --address 192.0.2.7:80 --wait-port 0 {check} -- sleep 1").stderr
    for address, warns in (("192.0.2.7", True), ("127.0.0.2", False)):
        service = {"name": "db", "address": address, "port": 5432, "check": "tcp://localhost"}
        assert (warning in s.cli("import", "-", stdin=json.dumps({"service": service})).stderr) == warns
    for typed in (f"127.0.0.2 8080 {check}", f"8080 {check}", "127.0.0.2 8080 --check http://",
                  "192.0.2.7 8080 --meta CHECK=tcp://localhost"):
        assert "probes" not in run(s, f"register api {typed}").stderr, typed
    assert "probes" not in s.cli("register", "api", socket.gethostname(), 8080, *check.split()).stderr


def test_ls_gives_the_cause_of_a_failure(server):
    s = server()
    for one in "abcd":
        s.call("REGISTER", "web", "10.0.0.1", 80, "ID", one, "CHECK", "ttl 1h")
    s.call("REPORT", "web", "a", "PASSING")
    s.call("REPORT", "web", "b", "PASSING")
    s.call("REPORT", "web", "b", "CRITICAL", "disk full")
    s.call("REPORT", "web", "c", "WARNING", "slow")
    rows = [line.split(None, 4)[4].split(None, 1) for line in run(s, "ls --host 10.0.0.1").stdout.splitlines()[1:]]
    assert sorted(rows) == [["critical", "ttl 1h: disk full"], ["passing", "-"],
                            ["starting", "its checks have not passed yet"], ["warning", "ttl 1h: slow"]]


def test_a_check_copied_from_the_listing_of_an_agent_is_refused(s):
    """Nothing would run it, so the instance would never be served."""
    fails(s, "register --keep new 10.0.0.9:80 --check agent:tcp://", USAGE, 'omit "agent:"')


def test_run_and_import_accept_an_endpoint(server):
    s = server()
    for option in ("--address", "--port"):
        done = s.cli("run", "--service", "job", option, "[2001:db8::5]:80", "--wait-port", 0, "--", "sh", "-c",
                     f"until {s.client} -s {s.unix_path} pick job; do sleep 0.02; done")
        assert done.stdout == "[2001:db8::5]:80\n"
    s.cli("import", "--address", "[2001:db8::5]:80", "--ttl", "permanent", "-",
          stdin='{"service": {"name": "web", "port": 81}}')
    assert s.cli("pick", "web").stdout == "[2001:db8::5]:81\n"


def test_every_form_of_an_instance(s):
    wait_until(lambda: any(i.get("resolved") for i in listed(s, "db")), what="the alias is resolved")
    forms = {
        "web a": ["web 10.0.0.1:80", "web 10.0.0.1 80", "web 10.0.0.1:9100", "10.0.0.1:80", "web.lan. a",
                  "a.web.service.local", "A.WEB.LAN.:80", "web a.web.service.local."],
        "web b": ["b"],
        "web c": ["web [2001:db8::1]:80", "web 2001:DB8:0::1", "[2001:db8::1]"],
        "web d": ["web 10.0.0.2:80,[2001:db8::2]:80", "web 10.0.0.2,2001:db8::2 80", "10.0.0.2", "[2001:db8::2]:80",
                  "web 192.0.2.2:80"],
        "db alias": ["db api.service.local:5432", "db API.service.local.", "db 10.0.0.4:5432",
                     "api.service.local:5432"],
    }
    for name, typed in forms.items():
        for operands in typed:
            assert (run(s, f"drain {operands}").returncode, drained(s)) == (0, [name]), operands


def test_every_command_that_takes_an_instance(s):
    for operands in ("web 10.0.0.1:80", "web 10.0.0.1 80", "10.0.0.1:80", "a.web.lan"):
        assert run(s, f"renew {operands}").stdout.startswith("renewed")
        assert run(s, f"explain {operands}").stdout.startswith("This is the instance a of web")
        s.cli("report", *operands.split(), "warning", operands)
        s.cli("set", "--weight", 7, *operands.split())
        a = instance(s, "web", "a")
        assert (a["checks"][0]["output"], a["override_weight"]) == (operands, 7)
        assert json.loads(run(s, f"set --json --reset {operands}").stdout)["removed"]
    assert run(s, "explain b").stdout.startswith("This is the instance b of web")
    assert run(s, "deregister 10.0.0.1:81").stderr == "rollcall: 10.0.0.1:81 is the instance b of web\n"
    assert run(s, "deregister web 10.0.0.1:80").stdout == "deregistered\n"
    done = s.cli("deregister", "web", "10.0.0.1:80")
    assert done.stdout == "no matching instance was registered at 10.0.0.1:80\n" and "rollcall ls" in done.stderr
    assert sorted(i["id"] for i in listed(s, "web")) == ["c", "d"]


def test_ambiguous_or_unknown_instance_changes_nothing(s):
    for line, candidates in [("drain web 10.0.0.1", ["web a", "web b"]), ("deregister a", ["db a", "web a"]),
                             ("drain db", ["db a", "db alias"]), ("deregister api.lan", ["api e"])]:
        done = run(s, line)
        assert done.returncode == USAGE
        assert sorted(row.strip().split("  ")[0] for row in done.stderr.splitlines()[1:]) == candidates
    for line in ("drain web 10.0.0.1:82", "drain web 10.0.0.3", "drain 10.0.0.2,2001:db8::1", "drain web a.db.lan",
                 "deregister --hold 1m web 10.0.0.9", "set --reset 10.0.0.9:80"):
        fails(s, line, REFUSED, "no instance matches")
    for operands in ("10.0.0.1:80 81", "10.0.0.1 80x", "10.0.0.1 000080"):
        fails(s, f"drain web {operands}", USAGE, "unexpected argument")
    for line in ("drain web :81", "deregister web :81", "deregister :81"):  # as from "$UNSET:81"
        assert run(s, line).returncode != 0
    assert drained(s) == [] and len(listed(s, "web")) == 4 and len(listed(s, "api")) == 1
    for port in range(1, 23):
        s.call("REGISTER", "many", "10.0.0.9", port)
    lines = run(s, "drain 10.0.0.9").stderr.splitlines()
    assert "matches 22 instances" in lines[0] and len(lines) == 22 and lines[-1] == "  and 2 more"


def test_every_command_that_takes_a_service_or_a_host(s):
    def ids(operands):
        return "".join(sorted(i["id"] for i in json.loads(run(s, f"ls --json {operands}").stdout)))

    for name in ("web.service.local", "WEB.lan.", "all.web.lan", "_web._tcp.lan"):
        assert ids(name) == "abcd"
    assert [ids(name) for name in ("v2.web.lan", "_web._v2.lan", "c.web.lan.", "web.lance")] == ["a", "a", "c", ""]
    assert [ids(host) for host in ("10.0.0.1", "10.0.0.1:80", "--host [2001:db8::1]:80")] == ["ab", "ab", "c"]
    assert run(s, "pick v2.web.lan.").stdout == "10.0.0.1:80\n"
    assert run(s, "pick b.web.lan.").stdout == "10.0.0.1:81\n"
    for command in ("events {}", "export -f nginx --min-instances {0}=1 {0}", "set --answer all {}", "set --reset {}"):
        assert run(s, command.format("api.lan.")).stdout == s.cli(*command.format("api").split()).stdout != ""
    assert run(s, "silence api.lan 1m").stderr == "" and "\napi " in run(s, "silence").stdout
    fails(s, "-s /nonexistent ls web.lan", UNREACHABLE, "cannot reach")
    fails(s, "watch v2.web.lan", USAGE, 'for the whole service, use "web"')
    assert "every instance on 10.0.0.2" in s.cli("drain", "--host", "10.0.0.2:80,[2001:db8::2]:80").stderr
    assert "10.0.0.2" in run(s, "ls --overrides").stdout


def test_name_that_ends_in_a_domain_is_refused_with_the_fix(server, tmp_path):
    (tmp_path / "shop.json").write_text('{"service": {"name": "shop.lan", "address": "10.0.0.1", "port": 80}}')
    s = server(options={"dns.domain": "service.local, lan", "registry.services_dir": str(tmp_path)})
    s.wait_log("appends the domain lan; use")
    for line in ("register shop.service.local 10.0.0.1:80", "register shop.LAN. 10.0.0.1:80",
                 "run --service shop.lan --port 1 --wait-port 0 -- sleep 600", f"import {tmp_path}/shop.json"):
        fails(s, line, REFUSED, 'use "shop"')
    assert 'use "shop"' in s.redis_cli("REGISTER", "shop.lan", "10.0.0.1", 80, check=False)
    status, _, text = http_request(s, "PUT", "/v1/agent/service/register", '{"Name": "shop.lan"}')
    assert status == 400 and "appends the domain lan" in text
    assert run(s, "ls").stderr == "no services\n"


def test_other_names_are_accepted_as_in_consul(s):
    for name in ("lan", "local", "service", "shop-lan"):
        assert run(s, f"register {name} 10.0.0.7:80").stderr == ""
        assert s.query_records(f"{name}.lan", "A") == ["10.0.0.7"]
    for name in ("v2.web", "shop.plan", "shop.lan.eu", "10.0.0.1"):
        assert "warning: " + name + " will not resolve" in s.cli("register", "--id", "x", name, "10.0.0.8:80").stderr
        assert [i["id"] for i in json.loads(s.cli("ls", "--json", name).stdout)] == ["x"]
    assert run(s, "ls").stdout.count("not in DNS") == 4


def test_name_with_an_underscore_gets_its_spelling_for_urls(server, tmp_path):
    s = server()
    note = "in URLs, write user_service as user-service"

    def notes_of_doctor(*name):
        found = json.loads(s.cli("doctor", "--json", "--root", tmp_path, *name, check=False).stdout)
        return [(f["state"], f["message"].split(",")[1]) for f in found if "in URLs" in f["message"]]

    assert s.cli("register", "web-shop", "10.0.0.6:80").stderr == ""
    assert "URL" not in s.cli("register", "v2.old_shop", "10.0.0.6:80").stderr
    assert notes_of_doctor() == []

    done = s.cli("register", "user_service", "10.0.0.7:80")
    assert done.stderr.count(note) == 1 and "URL" not in done.stdout
    assert s.query_records(s.name("user-service"), "A") == ["10.0.0.7"]
    assert s.cli("register", "--json", "video_service", "10.0.0.8:80").stderr == ""
    assert [state for state, _ in notes_of_doctor()] == ["ok"]
    assert notes_of_doctor("video_service") == [("ok", " write video_service as video-service")]
    assert notes_of_doctor("web-shop") == notes_of_doctor("_web-shop._tcp") == []

    with socket.create_server(("127.0.0.1", 0)) as listener:
        endpoint = ["--address", "127.0.0.1", "--port", listener.getsockname()[1]]
        with CliProcess(s, "run", "--service", "user_service", *endpoint, "--", "sleep", 600) as process:
            process.wait_error(note)


def test_service_that_is_older_than_the_domain_stays_usable(server):
    s = server(config="[dns]\ndomain = service.local\n")
    s.call("REGISTER", "shop.lan", "10.0.0.1", 80, "ID", "a", "TTL", 0)
    s.write("rollcalld.conf", "[dns]\ndomain = service.local, lan\n")
    s.signal(signal.SIGHUP)
    s.wait_log("event=reloaded")
    fails(s, "register cart.lan 10.0.0.1:80", REFUSED, 'use "cart"')
    s.call("REGISTER", "shop.lan", "10.0.0.1", 80, "ID", "a", "TTL", 0)
    assert run(s, "deregister shop.lan a").stdout == "deregistered\n"


def test_words_of_other_tools_name_ours(server):
    s = server()
    for line, meant in {
        "unregister": "deregister", "unregster": "deregister", "rm": "deregister", "dereg": "deregister", "list": "ls",
        "PS": "ls", "get": "ls", "members": "status cluster", "version": "--version", "undrain": "drain --off",
        "unsilence": "silence SERVICE 0", "logs": "events", "REGISTER": "register", "help list": "ls",
        "restart": "sudo systemctl restart rollcalld", "token ls": "list", "token rm ci": "revoke",
    }.items():
        fails(s, line, USAGE, f'did you mean "{meant}"?')
    for line, meant in {
        "-v": "--version", "ls -o json": "--json", "ls --format=json": "--json", "--host a ls": "--server",
        "run --name web": "--service", "run -port=80": "--port", "-server=a ls": "--server",
        "register --label a=b": "--meta", "register -ttl 1m": "--ttl", "import --host a": "--address",
    }.items():
        fails(s, line, USAGE, f"did you mean {meant}?")
    fails(s, "register --name web", USAGE, "--name; expected [--keep] [OPTIONS] SERVICE [ADDRESS] PORT")
    fails(s, "register web --port 80", USAGE, "give PORT without an option name")
    fails(s, "register --service=web 80", USAGE, "give SERVICE without an option name")
    fails(s, "register --address 10.0.0.1 web 80", USAGE, "give ADDRESS without an option name")
    fails(s, "status cluster", REFUSED, "this server is standalone")
    fails(s, "status web", REFUSED, "rollcall ls SERVICE")
    fails(s, "-s http://127.0.0.1:8500 ls", USAGE, "host:port")
