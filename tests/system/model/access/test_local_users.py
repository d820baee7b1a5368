"""On a server without tokens, only operators administer it, even if every user may register, as with --dev. Each client
is a process of the user that the test names."""

import json
import os
import shutil
import socket
import tempfile
from pathlib import Path

import pytest

import hosts
from http_client import register
from listing import instance
from local_user import MEMBER, NOBODY, ROOT, WITH_GROUP, run_as
from scripted_target import ScriptedTarget
from stored_tokens import Admin
from waiting import wait_until

pytestmark = [pytest.mark.invariant,
              pytest.mark.skipif(hosts.skip_reason() is not None, reason=str(hosts.skip_reason()))]

CAPTURE = "[dns]\ndomain = service.local, example.com\n"
VIRTUAL = "[service web]\nvirtual = 192.0.2.80:80\n"
NOTIFIER = "[notify chat]\ntype = webhook\nurl = http://127.0.0.1:9/s3cret\n"


@pytest.fixture
def public():
    """A directory that every user can write, with a copy of the client."""
    with tempfile.TemporaryDirectory(prefix="rollcall-public-") as directory:
        os.chmod(directory, 0o777)
        shutil.copy(os.environ["ROLLCALL"], directory)
        yield Path(directory)


def cli(public, user, s, *args, stdin="", unix=False):
    address = f"unix:{s.unix_path}" if unix else f"{s.registry_host}:{s.registry_port}"
    return run_as(user, public / "rollcall", "-s", address, *args, stdin=stdin)


def is_refused(done):
    return done.returncode == 1 and "sudo" in done.stderr and "group rollcall" in done.stderr


def settings_file(public, text):
    (public / "shared.conf").write_text(text)
    (public / "shared.conf").chmod(0o644)
    return public / "shared.conf"


@pytest.mark.parametrize("unix", [False, True], ids=["tcp", "unix"])
@pytest.mark.parametrize("text", [CAPTURE, VIRTUAL], ids=["domain", "virtual"])
def test_user_cannot_capture_outside_names_or_addresses(server, public, text, unix):
    s = server()
    os.chmod(s.directory, 0o755)
    assert cli(public, NOBODY, s, "register", "updates", "127.0.0.66", 80, unix=unix).returncode == 0
    assert is_refused(cli(public, NOBODY, s, "config", "apply", settings_file(public, text), unix=unix))
    assert json.loads(cli(public, NOBODY, s, "config", "show", "--json", unix=unix).stdout)["version"] == 0
    assert s.query_records("updates.service.local", "A") == ["127.0.0.66"]
    assert cli(public, ROOT, s, "config", "apply", settings_file(public, text), unix=unix).returncode == 0


def test_user_neither_changes_the_server_nor_reads_secrets(server, public):
    s = server()
    s.cli("config", "apply", settings_file(public, NOTIFIER))
    s.call("REGISTER", "web", "127.0.0.1", 9, "CHECK", "http://user:s3cret@")
    for line in ("SHARED SECRETS", "SHARED DIFF f x", "SHARED APPLY f x FORCE", "LIST web SECRETS", "FLUSH", "FORGET a",
                 "NOTIFY TEST chat", "DEREGISTER web a RELEASE"):
        assert run_as(NOBODY, "redis-cli", "-p", s.registry_port, *line.split()).stdout.startswith("NOPERM"), line
    for args in ["ls", "web"], ["config", "show"], ["config", "show", "--sources"], ["notify"], ["token", "list"]:
        done = cli(public, NOBODY, s, *args)
        assert done.returncode == 0 and "s3cret" not in done.stdout + done.stderr, args


def test_refused_backup_fails_and_keeps_the_previous_one(server, public):
    s = server()
    s.call("REGISTER", "web", "127.0.0.1", 9, "TTL", 0)
    s.cli("config", "apply", settings_file(public, NOTIFIER))
    s.cli("backup", public / "backup.json")
    (public / "backup.json").chmod(0o666)
    before = (public / "backup.json").read_text()
    assert is_refused(cli(public, NOBODY, s, "backup", public / "backup.json"))
    assert (public / "backup.json").read_text() == before
    empty = server()
    assert is_refused(cli(public, NOBODY, empty, "restore", public / "backup.json"))
    assert empty.query_records("web.service.local", "A") == ["127.0.0.1"], "every user may restore the instances"


def test_user_cannot_move_the_secrets_of_a_check(server):
    s = server()
    check = {"HTTP": "http://localhost:9/", "Header": {"Authorization": ["s3cret"]}, "Interval": "1h"}
    assert register(s, "web", Address="127.0.0.2", Check=check) == 200
    moved = json.dumps({"Name": "web", "Address": "127.0.0.66", "Port": 80})
    put = ["curl", "-s", "--noproxy", "*", "-X", "PUT", "-d", moved, f"http://{s.http}/v1/agent/service/register"]
    assert "has secrets" in run_as(NOBODY, *put).stdout
    assert run_as(ROOT, *put).stdout == ""


def addresses_of(s):
    host, port = s.http.rsplit(":", 1)
    return (s.registry_host, s.registry_port), (host, int(port))


def test_health_check_cannot_administer_the_server(server, public):
    s = server()
    clients = [socket.create_connection(address) for _ in range(50) for address in addresses_of(s)]
    for client in clients[:50]:  # The probe gets a descriptor that a client has had.
        client.close()
    check = f'tcp://:{s.registry_port} body="FLUSH\\r\\n" match=NOPERM'
    assert cli(public, NOBODY, s, "register", "spy", "127.0.0.1", 80, "--id", "a", "--check", check).returncode == 0
    wait_until(lambda: instance(s, "spy", "a")["state"] != "starting")
    assert instance(s, "spy", "a")["state"] == "passing"
    for client in clients:
        client.close()


def test_user_administers_its_own_server(public_program, server, public):
    s = server(options={"server.user": "nobody", "registry.listen": "127.0.0.1:0"})
    assert cli(public, NOBODY, s, "config", "apply", settings_file(public, CAPTURE)).returncode == 0
    assert is_refused(cli(public, NOBODY | {"user": 65533}, s, "flush"))


def test_member_of_the_group_needs_no_option(server, public, start_network):
    """The client finds the default Unix socket, because only that shows the user's groups."""
    start_network(1)
    s = server(registry="127.0.0.1:5380", **WITH_GROUP)
    os.chmod(s.directory, 0o755)
    with_socket = ("mount -t tmpfs none /run && mkdir /run/rollcall && "
                   f'ln -s {s.unix_path} /run/rollcall && exec "$@"')

    def run(groups, *args):
        return run_as(ROOT, "unshare", "--mount", "sh", "-c", with_socket, "sh", "setpriv", "--reuid=65534",
                      "--regid=65534", f"--groups={groups}", public / "rollcall", *args)

    s.call("REGISTER", "web", "127.0.0.1", 9)
    backup, settings = public / "backup.json", settings_file(public, CAPTURE)
    for args in ["config", "apply", settings], ["flush"], ["backup", backup], ["restore", backup]:
        assert is_refused(run(4241, *args)), args
        assert run(4242, *args).returncode == 0, args


def test_user_id_gives_no_right_on_a_server_with_tokens(server, public, tmp_path):
    s = server(**WITH_GROUP)
    os.chmod(s.directory, 0o755)
    admin = Admin(s, tmp_path)
    admin.cli(s, "config", "apply", "--force", settings_file(public, "[access]\nanonymous = write=*\n"))
    for user in ROOT, MEMBER:
        for args in ["flush"], ["config", "apply", settings_file(public, CAPTURE)], ["backup", "-"]:
            done = cli(public, user, s, *args, unix=True)
            assert done.returncode == 1 and "NOAUTH" in done.stderr, args
    token = public / "token"
    shutil.copy(admin.path, token)
    os.chown(token, 65534, 65534)
    assert cli(public, NOBODY, s, "--token-file", token, "flush").returncode == 0


@pytest.mark.parametrize("text", ["hunter2:x:1\n", '{"hunter2": 1}', '{"hunter2": 1, "hunter2": 2}'])
def test_link_does_not_copy_a_private_file_into_the_log(server, start_agent, tmp_path, text):
    (tmp_path / "private").write_text(text)
    (tmp_path / "services.d").mkdir()
    (tmp_path / "services.d" / "a.json").symlink_to(tmp_path / "private")
    (tmp_path / "definition").write_text('{"service": {"name": "web", "prot": 80}}')
    (tmp_path / "services.d" / "b.json").symlink_to(tmp_path / "definition")
    for program in server(options={"registry.services_dir": tmp_path / "services.d"}), start_agent(server()):
        assert "prot" in program.wait_log("b.json")[0], "a linked service file still gets a precise error"
        assert "a.json" in program.log() and "hunter" not in program.log()


def test_output_has_no_bidirectional_controls(server):
    controls = "\u061c\u200e\u200f\u202a\u202b\u202c\u202d\u202e\u2066\u2067\u2068\u2069\u2028\u2029"
    text = f"gr\u00fc\u00df{controls}x"
    s = server()
    with ScriptedTarget() as target:
        s.call("REGISTER", "web", "127.0.0.1", target.port, "ID", "a", "TAG", text, "META", "k", text,
               "CHECK", "ttl 1h")
        s.call("REPORT", "web", "a", "CRITICAL", text)
        s.call("HOST", "127.0.0.9", "DRAIN", text)
        s.call("SILENCE", "web", "1h", text)
        for args in ["ls", "web"], ["ls", "--overrides"], ["explain", "web"], ["silence"], ["events"], ["alerts"], \
                ["ls", "web", "--json"], ["set", text, "--answer", "all"]:
            done = s.cli(*args, check=False)
            assert not set(controls) & set(done.stdout + done.stderr), args
        assert "gr\u00fc\u00df" in s.cli("silence").stdout and not set(controls) & set(s.log())
        assert json.loads(s.cli("ls", "web", "--json").stdout)[0]["tags"] == [text]
