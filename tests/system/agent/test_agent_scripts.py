"""Script checks come only from root's files, and get none of the agent's privileges."""

import os
import pathlib
import pwd
import shutil
import signal
import socket
import tempfile

import pytest

import hosts
from agent_process import server_list
from agent_site import catch_up, outputs, put, wait_states
from certificates import write_secret
from http_client import http_request
from listing import listed
from waiting import wait_until

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="needs root")
NOBODY = pwd.getpwnam("nobody")


def script(command, name="web"):
    return {"name": name, "address": "127.0.0.2", "port": 80,
            "check": {"args": ["sh", "-c", command], "interval": "100ms"}}


@pytest.fixture
def files(tmp_path):
    return tmp_path / "services.d"


@pytest.fixture
def public():
    """A directory that every user can read."""
    with tempfile.TemporaryDirectory(prefix="rollcall-public-") as directory:
        os.chmod(directory, 0o755)
        yield pathlib.Path(directory)


def test_the_exit_status_decides_even_in_the_servers_directory(server, start_agent, files, public):
    status = public / "status"
    put(public, "status", "0")
    put(files, "web.json", script(f"echo $ROLLCALL_SERVICE $ROLLCALL_PORT; exit $(cat {status})"))
    s = server(options={"registry.services_dir": files})
    assert "the server leaves this file to the agent" in s.log()
    start_agent(s)
    assert outputs(wait_states(s, "web", "passing")[0]) == ["exit 0: web 80"]
    for code, state in ("1", "warning"), ("2", "critical"), ("0", "passing"):
        put(public, "status", code)
        wait_states(s, "web", state)


@pytest.mark.invariant
@pytest.mark.parametrize("runner", ["agent", "server"])
def test_only_writers_see_what_a_script_prints(server, start_agent, files, tmp_path, runner):
    command = "echo cannot connect to postgres://app:hunter2@db; exit 2"
    tokens = {"admin": "a" * 32, "read=*": "b" * 32, "write=web": "c" * 32}
    paths = {rights: write_secret(tmp_path / token, token) for rights, token in tokens.items()}
    lines = "".join(f"{token[0]} {token} {rights}\n" for rights, token in tokens.items())
    s = server(config="[script db]\ncommand = /bin/sh {directory}/db.sh\n", files={"db.sh": command},
               options={"access.tokens": write_secret(tmp_path / "tokens", lines)})
    if runner == "agent":
        put(files, "web.json", script(command))
        start_agent(s, "--token-file", paths["admin"])
    else:
        s.cli("--token-file", paths["admin"], "register", "web", "127.0.0.2:80", "--check", "script:db interval=100ms")

    def shown_to(rights):
        commands = [("ls", "--json", "web"), ("explain", "web"), ("events",), ("alerts",)]
        routes = ["/v1/health/service/web", "/v1/services/web"]
        return ([s.cli("--token-file", paths[rights], *words, check=False).stdout for words in commands] +
                [http_request(s, "GET", route, None, tokens[rights])[2] for route in routes])

    full = "exit 2: cannot connect to postgres://app:hunter2@db"
    wait_until(lambda: "exit 2" in shown_to("read=*")[0])
    assert "hunter2" not in str(shown_to("read=*"))
    assert [full in text for text in shown_to("write=web")] == [True, False, False, False, True, True]


@pytest.mark.invariant
def test_a_script_inherits_nothing(server, start_agent, files):
    s = server()
    command = "echo $(id -u) $(id -G) $(ls /proc/self/fd) ${SECRET-unset} ${ROLLCALL_CONFIG-unset}"
    command += " $(grep NoNewPrivs /proc/self/status)"
    put(files, "web.json", script(command))
    start_agent(s, env={"SECRET": "x"}, through=["setpriv", "--groups", "4,5"])
    [web] = wait_states(s, "web", "passing")
    descriptors = "0 1 2 3"  # ls has opened 3.
    assert outputs(web) == [f"exit 0: {NOBODY.pw_uid} {NOBODY.pw_gid} {descriptors} unset unset NoNewPrivs: 1"]


@pytest.mark.invariant
@pytest.mark.parametrize("option", ["--token-file", "--engine"])
def test_no_script_runs_while_its_user_can_open_the_token_or_the_socket(server, start_agent, files, public, option):
    secret = public / "secret"
    options = {}
    if option == "--engine":
        with socket.socket(socket.AF_UNIX) as engine:
            engine.bind(str(secret))
    else:
        secret.write_text("a" * 32)
        put(public, "tokens", f"host {'a' * 32} write=*\n")
        (public / "tokens").chmod(0o600)
        options = {"access.tokens": public / "tokens", "access.anonymous": "read=*"}
    secret.chmod(0o602 if option == "--engine" else 0o604)
    s = server(options=options)
    put(files, "web.json", script("true"))
    start_agent(s, option, secret)
    assert f"user who has access to {secret}" in outputs(wait_states(s, "web", "critical")[0])[0]
    secret.chmod(0o600)
    wait_states(s, "web", "passing")
    for owned, mode in (secret, 0o600), (public, 0o755):  # An owner can change the mode.
        owned.chmod(0)
        os.chown(owned, NOBODY.pw_uid, 0)
        wait_states(s, "web", "critical")
        os.chown(owned, 0, 0)
        owned.chmod(mode)
        wait_states(s, "web", "passing")


@pytest.mark.invariant
@pytest.mark.parametrize("name", ["docker.sock", "podman/podman.sock"])
def test_the_usual_sockets_are_guarded_even_without_an_engine(server, start_agent, files, public, name):
    if reason := hosts.skip_reason():
        pytest.skip(reason)
    (public / "podman").mkdir(mode=0o755)
    with socket.socket(socket.AF_UNIX) as engine:
        engine.bind(str(public / name))
    (public / name).chmod(0o606)
    s = server()
    put(files, "web.json", script("true"))
    start_agent(s, through=["unshare", "--mount", "sh", "-c", 'mount --bind "$0" /run && exec "$@"', str(public)])
    assert f"user who has access to /run/{name}" in outputs(wait_states(s, "web", "critical")[0])[0]


@pytest.mark.parametrize("args", [["/bin/true --password hunter2"], ["true hunter2"], ["PASSWORD=hunter2 true"],
                                  ["PASSWORD=hunter2/x", "true"], ["missing", "hunter2"], ["/missing", "hunter2"]])
def test_a_script_that_cannot_start_keeps_its_arguments_secret(server, start_agent, files, args):
    s = server()
    put(files, "web.json", {**script(""), "check": {"args": args, "interval": "100ms"}})
    start_agent(s)
    [web] = wait_states(s, "web", "critical")
    assert outputs(web)[0].startswith("exit 127: cannot run ")
    assert "hunter2" not in f"{web} {s.call('LIST', 'web', 'SECRETS')} {s.call('EVENTS')} {s.log()}"


def test_a_new_token_is_guarded_even_if_the_server_rejects_it(server, start_agent, files, public, tmp_path):
    s = server()
    put(files, "web.json", script("true"))
    put(tmp_path, "client.conf", "")
    agent = start_agent(s, env={"ROLLCALL_CONFIG": str(tmp_path / "client.conf")})
    wait_states(s, "web", "passing")
    put(public, "token", "")
    put(tmp_path, "client.conf", f"[client]\nserver = {server_list(s)}\ntoken_file = {public}/token\n")
    agent.signal(signal.SIGHUP)
    agent.wait_log(f"user who has access to {public}/token")


@pytest.mark.invariant
def test_scripts_come_only_from_files_that_only_root_can_change(server, start_agent, files, tmp_path):
    def linked(name, mode=0o755):
        put(tmp_path / name, "real.json", script("true", name))
        (tmp_path / name).chmod(mode)
        (files / f"{name}.json").symlink_to(f"../{name}/real.json")

    for name in "owner", "group", "world":
        put(files, f"{name}.json", script("true", name))
    os.chown(files / "owner.json", NOBODY.pw_uid, 0)
    (files / "group.json").chmod(0o664)
    (files / "world.json").chmod(0o646)
    linked("good")
    linked("open", 0o757)
    linked("sticky", 0o1777)
    linked("link")
    os.lchown(files / "link.json", NOBODY.pw_uid, 0)
    linked("hop", 0o775)  # A link in this directory leads on to a good file.
    put(tmp_path / "good", "hop.json", script("true", "hop"))
    (tmp_path / "hop" / "real.json").unlink()
    (tmp_path / "hop" / "real.json").symlink_to(tmp_path / "good" / "hop.json")
    s = server()
    agent = start_agent(s)
    catch_up(s, files, "marker")
    assert sorted(i["name"] for i in listed(s)) == ["good", "marker"]
    assert len(agent.wait_log("a file that only root can change")) == 7
    (files / "group.json").chmod(0o644)
    wait_states(s, "group", "passing")


def test_an_ordinary_user_must_ask_for_scripts(server, start_agent, public, monkeypatch):
    built = pathlib.Path(os.environ["ROLLCALL"])
    shutil.copy(built.with_name("rollcall-agent"), public)
    monkeypatch.setenv("ROLLCALL", shutil.copy(built, public))
    as_nobody = ["setpriv", "--reuid", str(NOBODY.pw_uid), "--regid", str(NOBODY.pw_gid), "--clear-groups"]
    s = server()
    put(public / "files", "web.json", script("true"))
    agent = start_agent(s, "--services", public / "files", through=as_nobody)
    agent.wait_log("give your own name to --script-user")
    agent.stop()
    start_agent(s, "--services", public / "files", "--script-user", "nobody", through=as_nobody)
    wait_states(s, "web", "passing")


def test_root_is_no_script_user(server):
    done = server().cli("agent", "--dry-run", "--engine", "none", "--script-user", "root", check=False)
    assert done.returncode == 2 and "name an unprivileged user" in done.stderr
