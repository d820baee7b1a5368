"""The agent's instances outlive its restarts and the server's failures, and do not outlive its host."""

import os
import pathlib
import re
import signal
import subprocess
import sys
import threading

import pytest

from agent_process import Agent
from agent_site import UNWATCHED, catch_up, listener, port_of, put, served, tcp_check, wait_served, wait_states
from certificates import Authority, reload, tls_options, write_secret
from listing import listed, pairs
from ports import free_port
from scripted_target import ScriptedTarget
from waiting import TIMEOUT_S, wait_until

WEB = {"name": "web", "address": "127.0.0.2", "port": 1, **UNWATCHED}
ADMIN, OLD, NEW = "a" * 32, "b" * 32, "c" * 32


@pytest.fixture
def files(tmp_path):
    return tmp_path / "services.d"


def revisions(s, service):
    return sorted(i["revision"] for i in listed(s, service))


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGKILL])
def test_a_restart_changes_nothing_but_removes_what_has_vanished(server, start_agent, files, number):
    s = server()
    with listener() as sock:
        put(files, "web.json", [{**WEB, "id": "up", "check": tcp_check(port_of(sock))},
                                {**WEB, "id": "down", "check": tcp_check(free_port(), status="passing")},
                                {**WEB, "id": "drained"}])
        put(files, "old.json", {**WEB, "name": "old"})
        agent = start_agent(s)
        drained = [i["id"] for i in wait_states(s, "web", "passing", "passing", "critical") if not i["checks"]]
        s.call("DRAIN", "web", *drained)
        wait_states(s, "old", "passing")
        before = revisions(s, "web")
        agent.stop(number)
        (files / "old.json").unlink()
        agent.start()
        wait_states(s, "old")
        agent.wait_log("event=check", 4)
        catch_up(s, files, "marker")
        assert revisions(s, "web") == before


def test_sigint_deregisters(server, start_agent, files):
    s = server()
    put(files, "web.json", WEB)
    agent = start_agent(s)
    wait_served(s, "web", "127.0.0.2")
    assert agent.stop(signal.SIGINT) == 0
    assert listed(s, "web") == []
    assert "at 127.0.0.2, was deregistered" in s.cli("explain", "web").stdout


@pytest.mark.parametrize("args", [[], ["--address", "127.0.0.7"]])
def test_a_second_agent_with_the_same_ids_does_not_start(server, start_agent, files, tmp_path, args):
    s = server(options={"registry.services_address": "127.0.0.7"})
    put(files, "web.json", WEB)
    first = start_agent(s, *args)
    wait_served(s, "web", "127.0.0.2")
    second = Agent(s, tmp_path)
    done = subprocess.run(second.command, capture_output=True, text=True, timeout=TIMEOUT_S, env=second.env)
    assert done.returncode == 1 and f"another agent (process {first.pid})" in done.stderr
    subprocess.run([*second.command, "--dry-run"], capture_output=True, timeout=TIMEOUT_S, env=second.env, check=True)
    assert served(s, "web") == ["127.0.0.2"]


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root")
def test_another_user_cannot_keep_the_agent_from_starting(server, start_agent, files):
    s = server()
    agent = start_agent(s, "--address", "127.0.0.7")
    agent.wait_log("event=connected")
    descriptors = {os.readlink(fd) for fd in pathlib.Path(f"/proc/{agent.pid}/fd").iterdir()}
    sockets = [line.split() for line in pathlib.Path("/proc/net/unix").read_text().splitlines()]
    [name] = [row[7] for row in sockets if f"socket:[{row[6]}]" in descriptors and "@rollcall-agent/" in row[-1]]
    agent.kill()
    squat = ("import os, socket, sys; os.setuid(65534); s = socket.socket(socket.AF_UNIX); "
             f"s.bind('\\0{name[1:]}'); s.listen(); print(flush=True); sys.stdin.read()")
    with subprocess.Popen([sys.executable, "-c", squat], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as squatter:
        squatter.stdout.readline()
        put(files, "web.json", WEB)
        agent.start()
        wait_served(s, "web", "127.0.0.2")
    assert agent.log().count("event=lock_failed") == 1


def test_the_drain_of_a_host_outlasts_a_stop(server, start_agent, files):
    s = server()
    put(files, "web.json", WEB)
    agent = start_agent(s)
    wait_served(s, "web", "127.0.0.2")
    s.cli("drain", "--host", "127.0.0.2")
    agent.stop(signal.SIGINT)
    wait_states(s, "web")
    agent.start()
    agent.wait_log("event=registered", 2)
    assert served(s, "web") == []
    s.call("HOST", "127.0.0.2", "OFF")
    wait_served(s, "web", "127.0.0.2")


def test_hosts_with_the_same_file_and_name_do_not_collide(server, start_agent, files):
    s = server()
    put(files, "web.json", {"name": "web", "id": "web-1", "port": 80})
    one, two = (start_agent(s, "--address", address) for address in ("127.0.0.2", "127.0.0.3"))
    wait_served(s, "web", "127.0.0.2", "127.0.0.3")
    one.kill()
    two.kill()
    (files / "web.json").unlink()
    one.start()
    wait_served(s, "web", "127.0.0.3")


def test_another_clients_registration_is_not_renewed(server, start_agent, files):
    s = server()
    put(files, "web.json", WEB)
    agent = start_agent(s)
    [own] = wait_states(s, "web", "passing")
    s.call("REGISTER", "web", "127.0.0.9", 80, "ID", own["id"], "TTL", "5s")
    s.wait_log("event=expired service=web")
    wait_served(s, "web", "127.0.0.2")
    assert agent.log().count("another client has registered") == 1


def test_a_silent_agent_is_treated_like_a_silent_rollcall_run(server, start_agent, files, tmp_path):
    """Its instances leave DNS after the renew timeout if others remain, and return only with new results."""
    s = server()
    target = ScriptedTarget()
    s.call("REGISTER", "web", "127.0.0.3", 80, "META", "rollcall-port-check", "no")
    short = {**WEB, "renew_timeout": 1}
    check = {"http": f"http://{target.endpoint}/200", "interval": "1h"}
    put(files, "web.json", [{**short, "check": check}, {**short, "name": "last", "check": check}])
    put(files, "default.json", {**WEB, "name": "default"})
    agent = start_agent(s)
    assert wait_states(s, "default", "passing")[0]["renew_timeout"] == 10
    wait_served(s, "web", "127.0.0.2", "127.0.0.3")
    wait_served(s, "last", "127.0.0.2")
    agent.kill()
    wait_served(s, "web", "127.0.0.3")
    assert "event=client_silent" in s.log() and "tcp://: connection refused" in s.log()
    assert served(s, "last") == ["127.0.0.2"]
    before = len(s.log())
    failing = {"http": f"http://{target.endpoint}/200?delay=0.3", "expect": 204, "interval": "1h"}
    put(files, "web.json", {**short, "check": failing})
    agent.start()
    wait_until(lambda: [pairs(c)["status"] for i in listed(s, "web") for c in i["checks"]] == ["critical"])
    wait_until(lambda: not any(i["silent"] for i in listed(s, "web")))
    assert not re.search(r"service=web .*=passing", s.log()[before:])
    target.shutdown()


def test_200_instances_return_after_the_server_has_lost_them(server, start_agent, files):
    s = server(registry=f"127.0.0.1:{free_port()}")
    with listener() as sock:
        check = tcp_check(port_of(sock), interval="1h")
        put(files, "web.json", [{**WEB, "port": 1000 + n, "check": check} for n in range(200)])
        start_agent(s)
        for _ in range(2):
            wait_until(lambda: [i["served"] for i in listed(s)] == [200])
            s.restart()


def test_the_agent_registers_again_after_it_reconnects(server, start_agent, files):
    """The server may have an older definition, which a renewal would keep."""
    def tags(s):
        return [i["tags"] for i in listed(s, "web")]

    servers = [server(), server()]
    put(files, "web.json", {**WEB, "tags": ["old"]})
    start_agent(servers, "--timeout", "1s")
    [first] = wait_until(lambda: [s for s in servers if tags(s)])
    [second] = [s for s in servers if s is not first]
    first.signal(signal.SIGSTOP)
    try:
        wait_until(lambda: tags(second))
        put(files, "web.json", {**WEB, "tags": ["new"]})
        wait_until(lambda: tags(second) == [["new"]])
    finally:
        first.signal(signal.SIGCONT)
    assert tags(first) == [["old"]]
    second.kill()
    wait_until(lambda: tags(first) == [["new"]], 20)


def test_a_deregistered_instance_returns(server, start_agent, files):
    s = server(options={"registry.lease_default": "1s"})
    put(files, "web.json", WEB)
    start_agent(s)
    [web] = wait_states(s, "web", "passing")
    s.call("DEREGISTER", "web", web["id"])
    wait_states(s, "web", "passing")


def test_a_hung_server_delays_no_check_and_is_replaced(server, start_agent, files):
    first, second = server(), server()
    with listener() as sock:
        put(files, "web.json", {**WEB, "check": tcp_check(port_of(sock))})
        agent = start_agent([first, second])
        wait_states(first, "web", "passing")
        first.signal(signal.SIGSTOP)
        second.signal(signal.SIGSTOP)
        try:
            put(files, "new.json", {**WEB, "name": "new", "check": tcp_check(port_of(sock))})
            agent.wait_log("service=new")
            sock.close()
            agent.wait_log("status=critical", 2)
            second.signal(signal.SIGCONT)
            wait_states(second, "web", "critical")
        finally:
            first.signal(signal.SIGCONT)
            second.signal(signal.SIGCONT)


def test_a_token_from_a_pipe_outlasts_a_restart_of_the_server(server, start_agent, files, tmp_path):
    s = server(registry=f"127.0.0.1:{free_port()}",
               options={"access.tokens": write_secret(tmp_path / "tokens", f"host {OLD} write=*\n")})
    os.mkfifo(pipe := tmp_path / "pipe")
    threading.Thread(target=pipe.write_text, args=(OLD,), daemon=True).start()
    put(files, "web.json", WEB)
    start_agent(s, env={"ROLLCALL_TOKEN_FILE": str(pipe)})
    wait_served(s, "web", "127.0.0.2")
    s.restart()
    put(files, "db.json", {**WEB, "name": "db"})
    wait_served(s, "db", "127.0.0.2")


def test_a_scoped_token_over_tls_from_client_conf_can_be_rotated(server, start_agent, files, tmp_path):
    ca = Authority(tmp_path, "ca")
    tokens = write_secret(tmp_path / "tokens", f"admin {ADMIN} admin\nhost {OLD} write=web,marker*\n")
    s = server(options={**tls_options(*ca.issue(tmp_path / "server"), ca.pem), "access.tokens": tokens,
                        "registry.lease_default": "3s"})
    admin = s.redis_unix(password=ADMIN)
    admin.call = admin.execute_command
    token = write_secret(tmp_path / "token", OLD)
    conf = write_secret(tmp_path / "client.conf", f"[client]\nserver = 127.0.0.1:{s.registry_port}\n"
                        f"tls_ca = {ca.pem}\ntoken_file = {token}\n")
    put(files, "both.json", [WEB, {**WEB, "name": "db"}])
    agent = start_agent(None, env={"ROLLCALL_CONFIG": str(conf)})
    wait_served(s, "web", "127.0.0.2")
    agent.wait_log("event=instance_rejected")
    agent.signal(signal.SIGHUP)  # Another attempt follows.
    catch_up(admin, files, "marker")
    [line] = agent.wait_log("event=instance_rejected")
    assert "service=db" in line and "NOPERM" in line and "file both.json" in line

    write_secret(tokens, f"admin {ADMIN} admin\nhost {OLD} write=web,marker*\nnew {NEW} write=*\n")
    reload(s)
    write_secret(token, NEW)
    wait_served(s, "db", "127.0.0.2")

    write_secret(token, OLD)
    write_secret(tokens, f"admin {ADMIN} admin\nhost {OLD} write=*\n")
    reload(s)
    catch_up(admin, files, "other")


def test_a_cluster_node_fails(cluster, start_agent, files):
    c = cluster(nodes=2, options={"registry.services_dir": files})
    with listener() as sock:
        put(files, "web.json", {**WEB, "check": tcp_check(port_of(sock))})
        start_agent(c.nodes)
        c.wait_answer("web", ["127.0.0.2"])
        c[0].kill()
        wait_until(lambda: [i["owner"] for i in listed(c[1], "web")] == [None], what="the other node owns the lease")
        assert served(c[1], "web") == ["127.0.0.2"]
        assert "old=passing" not in c[1].log().replace("old=passing new=passing", "")
    wait_states(c[1], "web", "critical")


def test_a_silent_agent_leaves_dns_on_every_node(cluster, start_agent, files):
    c = cluster(nodes=2)
    c[1].call("REGISTER", "web", "127.0.0.3", 80)
    with listener() as sock:
        put(files, "web.json", {**WEB, "renew_timeout": 1, "check": tcp_check(port_of(sock))})
        agent = start_agent(c.nodes)
        c.wait_answer("web", ["127.0.0.2", "127.0.0.3"])
        agent.signal(signal.SIGSTOP)
        c.wait_answer("web", ["127.0.0.3"])
        agent.signal(signal.SIGCONT)
        c.wait_answer("web", ["127.0.0.2", "127.0.0.3"])
