"""The agent keeps the service files of a directory registered, and runs their checks."""

import json
import os
import signal
import socket
import subprocess

import pytest

from agent_process import Agent
from agent_site import UNWATCHED, catch_up, listener, outputs, port_of, put, served, tcp_check, wait_served, wait_states
from certificates import reload, write_secret
from listing import listed, pairs
from scripted_target import ScriptedTarget
from waiting import TIMEOUT_S, wait_until

HOST = socket.gethostname().split(".")[0]
WEB = {"name": "web", "address": "127.0.0.2", "port": 80, **UNWATCHED}


@pytest.fixture
def files(tmp_path):
    return tmp_path / "services.d"


def dry_run(s, tmp_path, *args, env=None):
    agent = Agent(s, tmp_path, "--dry-run", *args, env=env)
    return subprocess.run(agent.command, capture_output=True, text=True, timeout=TIMEOUT_S, env=agent.env)


def test_the_agent_follows_a_directory_that_appears_later(server, start_agent, files):
    s = server()
    start_agent(s, "--services", files)
    put(files, "web.json", {**WEB, "id": "web-1", "tags": ["blue"]})
    [first] = wait_states(s, "web", "passing")
    assert first["id"].startswith("web-1-") and first["lease_ms"] > 0
    assert (first["tags"], first["source"]) == (["blue"], f"file web.json on {HOST}")
    put(files, "web.json", {**WEB, "id": "web-1", "address": "127.0.0.3"})
    wait_served(s, "web", "127.0.0.3")
    (files / "web.json").rename(files / "a.json")
    wait_until(lambda: listed(s, "web")[0]["source"] == f"file a.json on {HOST}")
    assert "event=deregistered" not in s.log()
    (files / "a.json").unlink()
    wait_states(s, "web")


def test_a_file_without_an_address_gets_the_one_of_rollcall_run(server, start_agent, files):
    s = server(options={"registry.services_address": "127.0.0.7"})
    put(files, "web.json", {"name": "web", "port": 80})
    start_agent(s)
    wait_served(s, "web", "127.0.0.7")


def test_an_invalid_file_keeps_its_last_valid_contents_even_across_a_restart(server, start_agent, files, tmp_path):
    s = server()
    put(tmp_path / "state", "other.json", "{}")
    put(files, "web.json", WEB)
    put(files, "gone.json", {**WEB, "name": "gone"})
    agent = start_agent(s, env={"STATE_DIRECTORY": str(tmp_path / "state")})
    [before] = wait_states(s, "web", "passing")
    wait_states(s, "gone", "passing")
    put(files, "web.json", '{"service": {\n"name": "web",\n"port": "x"}}')
    [line] = agent.wait_log("level=error")
    assert "web.json:3" in line and "last valid contents remain" in line
    catch_up(s, files, "one")
    assert agent.log().count("level=error") == 1
    agent.kill()
    (files / "gone.json").unlink()
    agent.start()
    wait_states(s, "gone")
    assert [i["revision"] for i in listed(s, "web")] == [before["revision"]]
    agent.signal(signal.SIGHUP)
    agent.wait_log("web.json:3", 3)
    assert sorted(os.listdir(tmp_path / "state/valid-services")) == ["web.json", "zz-one.json"]
    assert (tmp_path / "state/other.json").exists()


def test_saved_copies_are_private_and_a_problem_with_them_does_no_harm(server, start_agent, files, tmp_path):
    s = server()
    copies = tmp_path / "state/valid-services"
    (copies / "blocked.json").mkdir(parents=True)
    put(copies, "broken.json", "{")
    put(files, "broken.json", "{")
    put(files, "blocked.json", {**WEB, "name": "blocked"})
    put(files, "web.json", WEB)
    agent = start_agent(s, env={"STATE_DIRECTORY": str(tmp_path / "state")})
    wait_states(s, "web", "passing")
    wait_states(s, "blocked", "passing")
    [line] = agent.wait_log("event=state_not_saved")
    assert "blocked.json" in line
    assert (copies / "web.json").stat().st_mode & 0o777 == 0o600
    assert not (copies / "broken.json").exists()


def test_the_first_of_two_files_defines_an_instance(server, start_agent, files):
    s = server()
    put(files, "a.json", {**WEB, "id": "x"})
    put(files, "b.json", [{**WEB, "id": "x", "address": "127.0.0.3"}, {**WEB, "name": "api"}])
    agent = start_agent(s)
    agent.wait_log("is already defined by file a.json")
    wait_states(s, "api", "passing")
    wait_served(s, "web", "127.0.0.2")
    (files / "a.json").unlink()
    wait_served(s, "web", "127.0.0.3")


def test_localhost_means_the_agents_host_and_secrets_stay_there(server, start_agent, files):
    s = server()
    target = ScriptedTarget()
    with listener() as sock:
        port = port_of(sock)
        http = {"http": f"http://user:secret@localhost:{target.port}/200?key=secret", "header": {"X": ["secret"]}}
        put(files, "web.json", {**WEB, "address": "192.0.2.1", "checks": [http, tcp_check(port)]})
        start_agent(s)
        [web] = wait_states(s, "web", "passing")
    names = [f"agent:http://localhost:{target.port}/200", f"agent:tcp://localhost:{port}"]
    assert [pairs(c)["check"] for c in web["checks"]] == names
    assert "secret" not in str(s.call("LIST", "web", "SECRETS"))
    [web] = wait_states(s, "web", "critical")
    assert "refused" in outputs(web)[1]
    with listener(port):
        wait_served(s, "web", "192.0.2.1")
    target.shutdown()


def test_logs_and_alerts_name_a_check_without_its_path(server, start_agent, files):
    s = server()
    with ScriptedTarget() as target:
        url = f"http://127.0.0.1:{target.port}"
        check = {"http": f"{url}/500/hunter2", "interval": "100ms", "status": "passing"}
        put(files, "web.json", {**WEB, "checks": [check]})
        put(files, "typo.json", {**WEB, "name": "typo", "checks": [{**check, "http": "http://127.0.0.1:o/hunter2"}]})
        put(files, "scheme.json", {**WEB, "name": "scheme", "checks": [{**check, "http": "localhost/a@hunter2"}]})
        agent = start_agent(s)
        s.call("REGISTER", "api", "127.0.0.1", 80, "CHECK", f"{check['http']} interval=100ms initial=passing")
        agent.wait_log(f'check="{url}/* initial=passing" status=critical')
        wait_until(lambda: s.cli("alerts", check=False).stdout.count(f"{url}/*") >= 2, what="both alerts")
        assert {request.path for request in target.requests} == {"/500/hunter2"}
    assert "typo.json" in agent.log() and "scheme.json" in agent.log()
    for text in agent.log(), s.log(), s.cli("events").stdout, s.cli("alerts", "--json", check=False).stdout:
        assert "hunter2" not in text
    assert check["http"] in s.cli("ls", "api", "--json").stdout


def test_checks_may_differ_only_in_what_the_server_does_not_see(server, start_agent, files):
    s = server()
    target = ScriptedTarget()
    url = f"http://localhost:{target.port}/200"
    checks = [{"http": f"{url}?a"}, {"http": f"{url}?b"}, {"http": url, "method": "HEAD"}]
    put(files, "web.json", {**WEB, "checks": [{**check, "interval": "100ms"} for check in checks]})
    start_agent(s)
    [web] = wait_states(s, "web", "passing")
    assert [pairs(c)["check"] for c in web["checks"]] == [f"agent:{url}{end}" for end in ("", "[2]", "[3]")]
    target.shutdown()


def test_an_adaptive_check_removes_the_last_instance_once_there_is_another(server, start_agent, files):
    s = server()
    with listener() as sock:
        put(files, "web.json", {**WEB, "check": f"tcp://127.0.0.1:{port_of(sock)}"})
        start_agent(s)
        wait_served(s, "web", "127.0.0.2")
    wait_until(lambda: "refused" in str(listed(s, "web")))
    assert served(s, "web") == ["127.0.0.2"]
    s.call("REGISTER", "web", "127.0.0.3", 80)
    wait_until(lambda: served(s, "web") == ["127.0.0.3"], 20, "less than the 27 s for the last instance of a service")


def test_a_check_decides_a_tag(server, start_agent, files):
    s = server()
    with listener() as sock:
        put(files, "web.json", {**WEB, "check": tcp_check(port_of(sock), tag="primary")})
        start_agent(s)
        wait_until(lambda: [i["tags"] for i in listed(s, "web")] == [["primary"]])
    wait_until(lambda: listed(s, "web")[0]["tags"] == [])
    assert served(s, "web") == ["127.0.0.2"]


def test_the_program_reports_a_ttl_check_but_cannot_overrule_the_agent(server, start_agent, files):
    s = server()
    with listener() as sock:
        put(files, "web.json", {**WEB, "checks": [tcp_check(port_of(sock)), {"ttl": "10m"}]})
        agent = start_agent(s)
        [web] = wait_states(s, "web", "starting")
        agent.wait_log(f"`rollcall report web {web['id']} passing`")
        s.cli("report", "web", web["id"], "passing")
        wait_states(s, "web", "passing")
    wait_states(s, "web", "critical")
    agent.kill()
    s.cli("report", "web", web["id"], "passing")
    assert served(s, "web") == []


def test_long_ids_stay_distinct(server, start_agent, files):
    s = server()
    put(files, "web.json", [{**WEB, "id": "a" * 62 + end} for end in "bc"] + [{**WEB, "id": "a" * 54}])
    start_agent(s)
    assert {len(i["id"]) for i in wait_states(s, "web", *["passing"] * 3)} == {63}


def test_the_servers_files_are_left_to_it_until_it_stops_loading_them(server, start_agent, files, tmp_path):
    put(files, "web.json", WEB)
    (tmp_path / "link").symlink_to(files)
    s = server(config=f"[registry]\nservices_dir = {tmp_path}/link\n")
    agent = start_agent(s)
    agent.wait_log("event=connected")
    assert agent.log().count("event=files_left_to_server") == 1
    assert [i["file"] for i in listed(s, "web")] == ["web.json"]
    s.write("rollcalld.conf", "[registry]\nservices_dir =\n")
    reload(s)
    agent.wait_log("event=registered")
    assert [i["file"] for i in listed(s, "web")] == [None]
    s.write("rollcalld.conf", f"[registry]\nservices_dir = {files}\n")
    reload(s)
    agent.wait_log("event=deregistered")
    assert [i["file"] for i in listed(s, "web")] == ["web.json"]


def test_a_link_between_the_directories_registers_a_file_once(server, start_agent, files, tmp_path):
    theirs = tmp_path / "theirs"
    put(files, "a.json", {**WEB, "name": "a"})
    put(theirs, "b.json", {**WEB, "name": "b"})
    (theirs / "link-a.json").symlink_to(files / "a.json")
    (files / "link-b.json").symlink_to(theirs / "b.json")
    s = server(options={"registry.services_dir": theirs})
    start_agent(s)
    catch_up(s, files, "own")
    assert [i["file"] for i in listed(s, "a") + listed(s, "b")] == ["link-a.json", "b.json"]


def test_a_dry_run_shows_what_the_agent_then_registers(server, start_agent, files, tmp_path):
    s = server()
    put(files, "web.json", {**WEB, "tags": ["blue"], "meta": {"k": "v"}, "check": "ttl 1m"})
    done = dry_run(s, tmp_path, "--json")
    assert (done.returncode, done.stderr) == (0, "")
    [shown] = json.loads(done.stdout)
    assert (shown["tags"], shown["meta"], shown["checks"]) == (["blue"], {"k": "v"}, ["ttl 1m"])
    row = dry_run(s, tmp_path).stdout.splitlines()[1]
    assert row.split()[:4] == ["web", shown["id"], "127.0.0.2:80", "blue"]
    assert listed(s) == []
    start_agent(s)
    [web] = wait_states(s, "web", "starting")
    assert all(web[key] == shown[key] for key in ("id", "address", "port", "weight", "source"))


def test_a_dry_run_needs_no_server_and_fails_for_an_invalid_file(files, tmp_path):
    conf = tmp_path / "client.conf"
    conf.write_text(f"[client]\nserver = unix:{tmp_path}/none\n[agent]\naddress = 192.0.2.9\n")
    env = {"ROLLCALL_CONFIG": str(conf)}
    put(files, "web.json", {"name": "web", "port": 80})
    assert "192.0.2.8:80" in dry_run(None, tmp_path, "--address", "192.0.2.8", env=env).stdout
    put(files, "bad.json", "{\n]")
    done = dry_run(None, tmp_path, env=env)
    assert done.returncode == 1 and "bad.json:2" in done.stderr and "192.0.2.9:80" in done.stdout
    assert dry_run(None, tmp_path, "--services", conf, env=env).returncode == 1


def test_a_dry_run_fails_for_what_the_token_may_not_do(server, files, tmp_path):
    s = server(options={"access.tokens": write_secret(tmp_path / "tokens", f"host {'a' * 32} write=web\n")})

    def errors(token):
        done = dry_run(s, tmp_path, "--token-file", token)
        assert done.returncode == (1 if done.stderr else 0) and "web.json" in done.stdout
        return done.stderr

    put(files, "web.json", WEB)
    good = write_secret(tmp_path / "good", "a" * 32)
    assert errors(good) == ""
    assert "NOAUTH" in errors(write_secret(tmp_path / "bad", "b" * 32))
    assert f"token file {tmp_path}: Is a directory" in errors(tmp_path)
    assert dry_run(s, tmp_path).returncode == 1
    put(files, "db.json", [{**WEB, "name": "db", "port": port} for port in (1, 2)])
    [line] = errors(good).splitlines()
    assert "lacks the right write=db" in line


def test_the_messages_about_a_file_suit_the_agent(server, files, tmp_path):
    put(files, "old.json", {**WEB, "check": {"script": "true", "interval": "1s"}})
    put(files, "web.json", {**WEB, "check": tcp_check(1, deregister_critical_service_after="1m")})
    log = dry_run(server(), tmp_path).stderr
    assert "check.script: Consul has replaced this key with args" in log
    assert "is ignored: an instance stays registered as long as its file defines it" in log


def test_a_named_directory_that_is_missing_causes_a_warning(server, tmp_path):
    done = dry_run(server(), tmp_path, "--services", tmp_path / "typo")
    assert done.returncode == 0 and f"event=services_dir_missing path={tmp_path}/typo" in done.stderr


def test_ids_depend_neither_on_the_spelling_of_the_directory_nor_on_its_target(server, tmp_path, monkeypatch):
    s = server()
    link = tmp_path / "link"

    def instance_id(path):
        return json.loads(dry_run(s, tmp_path, "--json", "--services", path).stdout)[0]["id"]

    for name in "one", "two":
        put(tmp_path / name, "web.json", WEB)
    link.symlink_to("one")
    expected = instance_id(link)
    link.unlink()
    link.symlink_to("two")
    monkeypatch.chdir(tmp_path)
    for path in "link", "./link/.", f"{tmp_path}//link/", "one/../link":
        assert instance_id(path) == expected
    assert instance_id("two") != expected


@pytest.mark.parametrize("args, message", [
    (["--address", "10.0.0.256"], "--address"),
    (["--engine", "none", "--engine", "/x"], "excludes other engines"),
    (["--script-user", "no-such-user"], "unknown user"),
    (["extra"], "unexpected argument"),
])
def test_invalid_options(tmp_path, args, message):
    done = dry_run(None, tmp_path, *args)
    assert done.returncode == 2 and message in done.stderr


def test_an_empty_directory_in_client_conf_is_located(tmp_path):
    conf = tmp_path / "client.conf"
    conf.write_text(f"[client]\nserver = unix:{tmp_path}/none\n[agent]\nservices =\naddress = 192.0.2.9\n")
    env = {"ROLLCALL_CONFIG": str(conf)}
    done = subprocess.run([os.environ["ROLLCALL"], "agent", "--dry-run", "--engine", "none"], capture_output=True,
                          text=True, timeout=TIMEOUT_S, env={**os.environ, **env})
    assert done.returncode == 2 and f"{conf}:4: [agent] services: expected a directory" in done.stderr, done
    assert dry_run(None, tmp_path, env=env).returncode == 0, "--services replaces the value"


def test_the_service_manager_is_notified_without_a_server(start_agent, tmp_path):
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        name = f"rollcall-agent-test-{os.getpid()}"
        manager.bind("\0" + name)
        manager.settimeout(TIMEOUT_S)
        agent = start_agent(None, "--server", f"unix:{tmp_path}/none", env={"NOTIFY_SOCKET": "@" + name})
        assert manager.recv(100) == b"READY=1"
        agent.wait_log("event=server_failed")


def test_dry_run_fails_until_an_hcl_file_is_converted(server, tmp_path, files):
    s = server()
    put(files, "other.json", {**WEB, "name": "other"})
    (files / "web.hcl").write_text('service { name = "web" }')
    done = dry_run(s, tmp_path, "--services", files)
    assert done.returncode == 1 and "web.hcl: HCL is not supported" in done.stderr
    put(files, "web.json", WEB)
    (files / "b.yaml").write_text("service: {name: b}")
    done = dry_run(s, tmp_path, "--services", files)
    assert done.returncode == 0 and done.stderr.count("b.yaml: this file registers nothing") == 1


def test_dry_run_names_the_user_of_each_file_with_a_script(server, tmp_path, files):
    if os.geteuid() != 0:
        pytest.skip("only root can run a script as another user")
    s = server()
    put(files, "web.json", WEB)
    put(files, "db.json", {**WEB, "name": "db", "check": {"args": ["true"], "interval": "1s"}})
    for user, options in ("nobody", []), ("daemon", ["--script-user", "daemon"]):
        [line] = dry_run(s, tmp_path, *options).stderr.splitlines()
        assert f"event=script_user file=db.json user={user} " in line
