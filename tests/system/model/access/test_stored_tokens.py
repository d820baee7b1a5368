"""Tokens in the store of a standalone server."""

import os
import re
import socket
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from access_fixture import connect, private_file, run, secret, token_file
from capabilities import need_namespaces
from event_stream import EventStream
from http_client import http_request, register
from ports import free_port
from resp_client import RespClient
from stored_tokens import Admin, as_root, digest, is_closed, is_valid, login
from waiting import TIMEOUT_S, wait_until

pytestmark = pytest.mark.invariant

SQLITE = {"store.type": "sqlite"}


def test_first_token_needs_the_unix_socket_and_admin_rights(server):
    s = server()
    done = s.cli("token", "create", "boss", "admin", check=False)
    assert done.returncode == 1 and "only root or the server's user" in done.stderr and done.stdout == ""
    assert run(s, "none", f"TOKEN REPLACE boss {digest('x')} admin").startswith("NOPERM")
    assert run(s, "none", f"TOKEN REVOKE boss {digest('x')}", unix=True).startswith("NOPERM")
    done = as_root(s, "create", "web", "write=web", check=False)
    assert done.returncode == 1 and "the first token must have the right admin" in done.stderr
    assert s.cli("token", "list").stdout == "no tokens\n"
    first = as_root(s, "create", "boss", "admin").stdout
    assert re.fullmatch("[0-9a-f]{32}\n", first) and is_closed(s) and is_valid(s, first.strip())
    assert "NOAUTH" in as_root(s, "create", "second", "admin", check=False).stderr


def test_other_users_cannot_create_the_first_token(server):
    if os.geteuid() != 0:
        pytest.skip("another user requires root")
    s = server()
    os.chmod(s.directory, 0o755)
    program = ("import os, socket, sys; os.setuid(65534); c = socket.socket(socket.AF_UNIX); c.connect(sys.argv[1]); "
               f"c.send(b'TOKEN CREATE boss {digest('x')} admin\\r\\n'); print(c.recv(99))")
    done = subprocess.run([sys.executable, "-c", program, s.unix_path], capture_output=True, text=True, check=True)
    assert "NOPERM" in done.stdout and not is_closed(s)


def test_client_finds_the_default_socket(server):
    need_namespaces()
    script = 'mount -t tmpfs none /run && ip link set lo up && exec "$@"'
    s = server(dev=False, config="", registry=None, through=["unshare", "-mn", "sh", "-c", script, "sh"],
               options={"registry.services_dir": "{directory}/none"})
    client = ["nsenter", "-t", str(s.pid), "-m", "-n", "--root", "--wd", s.client]
    done = subprocess.run([*client, "token", "create", "boss", "admin"], capture_output=True, text=True, check=False,
                          stdin=subprocess.DEVNULL, timeout=TIMEOUT_S)
    assert done.returncode == 0, done.stderr
    s.wait_log("event=token_created name=boss token=anonymous client=unix:0")


def test_anonymous_rights_outlast_the_first_token_but_create_none(server, tmp_path):
    s = server(options={"access.anonymous": "admin"})
    Admin(s, tmp_path)
    assert register(s, "web") == 200
    assert run(s, "none", f"TOKEN CREATE mine {digest('x')} admin", unix=True).startswith("NOAUTH")


def test_first_token_names_the_clients_that_lose_access(server):
    s = server()
    with RespClient(s.unix_path) as c:
        c.line("REGISTER web 10.0.0.1 80")
        c.line("REGISTER db 10.0.0.1 80 TTL 0")
    stream = EventStream(s)
    stream.until_live()
    with connect(s, "none") as c:
        assert c.line("PING") == "PONG"
        for answer in ("", "n\n"):
            done = as_root(s, "create", "boss", "admin", check=False, stdin=answer)
            assert done.returncode == 1 and done.stdout == "" and not is_closed(s)
        assert set(re.findall("^  (.*)", done.stderr, re.M)) == {
            "127.0.0.1 (rollcall protocol)", "127.0.0.1 (HTTP)", "web",
            f"the local user with ID {os.geteuid()} (rollcall protocol)"}
        as_root(s, "create", "boss", "admin", stdin="y\n")
        assert c.line("PING").startswith("NOAUTH") and b"data" not in stream.reply.read()
    stream.close()
    assert s.query_records(s.name("web"), "A") == ["10.0.0.1"]


def test_only_one_of_two_racing_first_tokens_gets_the_name(server):
    s = server(options=SQLITE)
    with RespClient(s.unix_path) as a, RespClient(s.unix_path) as b:
        for c, word in ((a, "a"), (b, "b")):
            c.send_raw(f"TOKEN CREATE boss {digest(word)} admin\r\n".encode())
        succeeded = [c.read() == "OK" for c in (a, b)]
    assert sorted(succeeded) == [False, True] and [is_valid(s, "a"), is_valid(s, "b")] == succeeded


@pytest.mark.parametrize("change", [["revoke", "app"], ["create", "app", "write=web", "--replace", "--yes"]])
def test_revocation_reaches_open_connections(server, tmp_path, change):
    s = server()
    admin = Admin(s, tmp_path)
    app = admin.create(s, "app", "write=web")
    with login(s, app) as c, login(s, app) as watcher, login(s, admin.secret) as kept, ThreadPoolExecutor() as pool:
        assert c.line("REGISTER web 10.0.0.1 80 ID a")[0] == "a" and register(s, "db", app) == 403
        assert watcher.line("WATCH") == "OK" and kept.line("SUBSCRIBE web")[0] == "subscribe"
        stream = EventStream(s, token=app)
        stream.until_live()
        index = http_request(s, "GET", "/v1/health/service/web", token=app)[1]["x-consul-index"]
        blocked = pool.submit(http_request, s, "GET", f"/v1/health/service/web?index={index}", token=app)
        with login(s, admin.secret) as observer:
            wait_until(lambda: "waiting:2" in observer.line("INFO http"))
        admin.cli(s, "token", *change)
        assert c.line("RENEW web a").startswith("NOAUTH") and register(s, "web", app) == 403
        assert watcher.is_closed() and blocked.result()[0] == 403 and b"data" not in stream.reply.read()
        stream.close()
        admin.cli(s, "drain", "web", "a")
        assert "draining" in kept.read()[2]


def test_invalid_requests_change_nothing(server, tmp_path):
    s = server()
    admin = Admin(s, tmp_path)
    app = admin.create(s, "app", "read=*", "rate_quota=1m")
    for args in (["create", "app", "admin"], ["revoke", "ap"]):
        assert admin.cli(s, "token", *args, check=False).returncode == 1
    for args in (["create", "a/b", "admin"], ["create", "anonymous", "admin"], ["create", "default", "admin"],
                 ["create", "x", "wirte=web"], ["create", "x", "rate_quota=1m"], ["create", "x"], ["list", "x"], [],
                 ["revoke"], ["revoke", "app", "--replace"], ["remove", "app"]):
        assert admin.cli(s, "token", *args, check=False).returncode == 2, args
    with login(s, admin.secret) as c:
        for name, hashed, rights in (("x", "abc", "admin"), ("x", "G" * 64, "admin"), ("x", digest("x"), ""),
                                     ("x", digest("x"), "admin #\n"), ("x", digest("x"), "read=a " * 200),
                                     ("x" * 64, digest("x"), "admin"), ("x", digest(app), "admin")):
            assert c.call("TOKEN", "CREATE", name, hashed, rights).startswith("BADARG"), (name, hashed, rights)
        assert admin.rights(s) == {"boss": "admin", "app": "read=* rate_quota=1m"}
        assert c.line("TOKEN REVOKE app") == c.line("TOKEN REVOKE app") == "OK"
        assert "was revoked" in c.call("TOKEN", "REPLACE", "app", digest(app), "admin")
    assert is_valid(s, admin.create(s, "app", "read=web")) and not is_valid(s, app)


def test_output_file_makes_the_command_repeatable(server, tmp_path):
    s, path = server(), tmp_path / "boss.token"
    assert as_root(s, "create", "boss", "read=*", "-o", path, check=False).returncode == 1 and not path.exists()
    for _ in range(2):
        assert as_root(s, "create", "boss", "admin", "-o", path).stdout == ""
    first = path.read_text()
    assert path.stat().st_mode & 0o777 == 0o600 and is_valid(s, first.strip())
    weak, shared = private_file(tmp_path / "weak", "password\n"), tmp_path / "shared"
    shared.write_text("0" * 32 + "\n")
    shared.chmod(0o666)
    for args in (["boss", "admin", "--replace", "-o", path], ["x", "admin", "-o", weak], ["x", "admin", "-o", shared]):
        assert s.cli("--token-file", path, "token", "create", *args, check=False).returncode == 1
    assert path.read_text() == first and is_valid(s, first.strip())


def proxy_and_lose_a_reply(listener, target):
    """Passes connections on, one at a time, and ends the first that creates a token before its reply."""
    has_lost = False
    while True:
        with listener.accept()[0] as client, socket.socket(socket.AF_UNIX) as upstream:
            upstream.connect(target)
            while request := client.recv(4096):
                upstream.sendall(request)
                reply = upstream.recv(4096)
                if b"CREATE" in request and not has_lost:
                    has_lost = True
                    break
                client.sendall(reply)
                if b"CREATE" in request:
                    return


def test_first_token_survives_a_lost_reply(server, tmp_path):
    s = server()
    with socket.create_server(s.path("proxy"), family=socket.AF_UNIX) as listener:
        listener.settimeout(TIMEOUT_S)
        proxy = threading.Thread(target=proxy_and_lose_a_reply, args=(listener, s.unix_path))
        proxy.start()
        done = s.cli("-s", s.path("proxy"), "token", "create", "boss", "admin", "--yes")
        proxy.join()
    assert is_valid(s, done.stdout.strip())


def test_stored_and_file_tokens_form_one_set(server, tmp_path):
    s = server(options={"access.tokens": token_file(tmp_path)})
    path = private_file(tmp_path / "admin", secret("admin"))

    def token(*args):
        return s.cli("--token-file", path, "token", *args, check=False)
    assert "NOAUTH" in as_root(s, "create", "boss", "admin", check=False).stderr
    stored = token("create", "writer", "write=web").stdout.strip()
    assert [register(s, "web", stored), register(s, "payroll", stored), register(s, "payroll", secret("writer"))] == \
        [200, 403, 200]
    assert re.search(r"writer +file +- +- +\w+ +write=payroll\nwriter +store +20\S+ \S+ +admin +\w+ +write=web\n",
                     token("list").stdout)
    for name in ("writer", "reader"):
        done = token("revoke", name)
        assert done.returncode == 1 and "is still valid" in done.stderr and is_valid(s, secret(name))
    assert not is_valid(s, stored)


def test_only_admins_see_changes_and_nobody_sees_secrets(server, tmp_path):
    s = server(options=SQLITE)
    admin = Admin(s, tmp_path)
    reader = admin.create(s, "reader", "read=*")
    with login(s, reader) as watcher, login(s, reader) as auditor, login(s, admin.secret) as c:
        assert watcher.line("WATCH") == auditor.line("WATCH * AUDIT") == "OK"
        stream = EventStream(s, token=admin.secret)
        stream.until_live()
        hidden = admin.create(s, "hidden", "read=web")
        admin.cli(s, "token", "revoke", "hidden")
        c.line("REGISTER web 10.0.0.1 80")
        for read in (watcher.read, auditor.read, stream.reply.readline):
            while "10.0.0.1" not in (frame := str(read())):
                assert "hidden" not in frame and "token_" not in frame
        stream.close()
        with login(s, reader) as other:
            assert "token_" not in str(other.line("AUDIT"))
        shown = s.log() + str(c.line("AUDIT")) + admin.cli(s, "token", "list", "--json").stdout
    assert re.search("audit +token_revoked +hidden  token=boss", admin.cli(s, "events").stdout)
    assert "event=token_created name=hidden token=boss client=127.0.0.1 interface=resp" in shown
    assert hidden not in shown and digest(hidden) not in shown
    s.stop()
    stored = Path(s.path("registry.db")).read_bytes()
    assert digest(reader).encode() in stored and reader.encode() not in stored


def test_revoking_every_token_does_not_reopen_the_server(server, tmp_path):
    s = server(options=SQLITE)
    admin = Admin(s, tmp_path)
    done = admin.cli(s, "token", "revoke", "boss", check=False, stdin="")
    assert done.returncode == 1 and "the last admin token" in done.stderr and is_valid(s, admin.secret)
    admin.cli(s, "token", "revoke", "boss", "--yes")
    assert is_closed(s) and is_closed(s.restart()) and "event=no_tokens" in s.log()
    assert admin.cli(s, "token", "create", "boss", "admin", check=False).returncode == 1
    # The dead token in the client's configuration is no obstacle.
    assert is_valid(s, as_root(s, "create", "boss", "admin", "--token-file", admin.path).stdout.strip())


@pytest.mark.parametrize("store", ["sqlite", "memory"])
def test_losing_the_store_does_not_reopen_the_server(server, tmp_path, store):
    s = server(dev=False, config="", dns=f"127.0.0.1:{free_port()}",
               options={"store.type": store, "registry.services_dir": "{directory}/none"})
    admin = Admin(s, tmp_path)
    s.replace()
    assert is_closed(s) and is_valid(s, admin.secret)
    s.kill()
    assert is_valid(s.restart(), admin.secret) == (store == "sqlite")
    s.stop()
    for path in Path(s.directory).glob("registry.db*"):
        path.unlink()
    assert is_closed(s.start()) and not is_valid(s, admin.secret)
    assert Admin(s, tmp_path).rights(s) == {"boss": "admin"}


def test_repair_does_not_reopen_the_server(server, tmp_path):
    s = server(options=SQLITE)
    admin = Admin(s, tmp_path)
    s.stop()
    store = Path(s.path("registry.db"))
    store.write_bytes(store.read_bytes().replace(digest(admin.secret).encode(), digest("forged").encode()))
    subprocess.run([*s.command, "--repair"], check=True, capture_output=True)
    assert is_closed(s.start()) and not is_valid(s, "forged")


def test_token_file_recovers_from_a_lost_admin_token(server, tmp_path):
    s, path = server(config=""), tmp_path / "tokens"
    lost = Admin(s, tmp_path).secret
    rescue = private_file(tmp_path / "rescue", s.cli("token", "create", "rescue", "admin", "--file", path).stdout)
    s.write("rollcalld.conf", f"[access]\ntokens = {path}\n")
    subprocess.run([s.program, "--reload", str(s.pid)], check=True)
    new = s.cli("--token-file", rescue, "token", "create", "boss", "admin", "--replace").stdout.strip()
    s.write("rollcalld.conf", "")
    subprocess.run([s.program, "--reload", str(s.pid)], check=True)
    assert is_closed(s) and [is_valid(s, t) for t in (lost, rescue.read_text().strip(), new)] == [False, False, True]


def test_ended_secrets_stay_ended(server, tmp_path):
    s = server()
    with login(s, Admin(s, tmp_path).secret) as c:
        def create(name, n):
            return c.call("TOKEN", "REPLACE", name, digest(str(n)), "read=*")

        for n in range(33):  # The odd ones are revoked, and the even ones replaced.
            assert create("k", n) == create("k", n) == "OK"
            assert n % 2 == 0 or c.line("TOKEN REVOKE k") == "OK"
        for name in "k", "other":
            assert all("use a new one" in create(name, n) for n in range(32))
        assert create("k", 33) == "OK"
        assert "use a new one" in create("other", 1) and create("other", 0) == "OK"


def test_demoting_the_last_admin_needs_confirmation(server, tmp_path):
    s = server()
    admin = Admin(s, tmp_path)
    done = admin.cli(s, "token", "create", "boss", "read=*", "--replace", stdin="n\n", check=False)
    assert done.returncode == 1 and "last admin token" in done.stderr and is_valid(s, admin.secret)
    assert is_valid(s, admin.cli(s, "token", "create", "boss", "admin", "--replace", stdin="").stdout.strip())


def test_grant_adds_one_right_and_changes_nothing_else(server, tmp_path):
    s = server()
    admin = Admin(s, tmp_path)
    with login(s, admin.create(s, "shop", "read=db", "write=web")) as c:
        c.call("REGISTER", "web", "10.0.0.5", 80, "ID", "old")
        for _ in range(2):
            admin.cli(s, "token", "grant", "shop", "write=api")
        assert c.call("RENEW", "web", "old") > 0
        assert c.call("REGISTER", "api", "10.0.0.5", 80, "ID", "new")[0] == "new"
        assert c.call("REGISTER", "db", "10.0.0.5", 80).startswith("NOPERM")
    admin.create(s, "gone", "read=db")
    admin.cli(s, "token", "revoke", "gone")
    for arguments in ["shop", "db"], ["shop", "write=a admin"], ["shop"], ["gone", "write=db"], ["new", "write=db"]:
        assert admin.cli(s, "token", "grant", *arguments, check=False).returncode != 0
    assert admin.rights(s) == {"boss": "admin", "shop": "read=db write=web write=api", "gone": None}

    for quota in "1m", "2m", "1m":  # The last one applies.
        admin.cli(s, "token", "grant", "shop", f"storage_quota={quota}")
    assert admin.rights(s)["shop"].endswith("write=api storage_quota=2m storage_quota=1m")


def test_simultaneous_grants(server, tmp_path):
    s = server(options={"store.type": "sqlite", "store.path": tmp_path / "registry.db"})
    Admin(s, tmp_path).assert_no_grant_is_lost([s])
