"""What systemd and container runtimes rely on: -t, --reload, environment variables and running as PID 1.
tests/install repeats this with the real programs."""

import os
import pathlib
import signal
import subprocess
import tempfile

import pytest

from capabilities import need_namespaces
from processes import children
from waiting import TIMEOUT_S, wait_until

needs_root = pytest.mark.skipif(os.geteuid() != 0, reason="switching users requires root")
WEBHOOK = "[notify ops]\ntype = webhook\nurl = https://127.0.0.1:1/\n"


def rollcalld(*args, user=None, **env):
    return subprocess.run([os.environ["ROLLCALLD"], *map(str, args)], env={**os.environ, **env}, capture_output=True,
                          text=True, timeout=TIMEOUT_S, check=False, user=user)


def ttl(s):
    s.call("REGISTER", "web", "10.0.0.1", 80)
    return s.query(s.name("web")).answer[0].ttl


@needs_root
@pytest.mark.parametrize("option, content", [
    ("[dns]\nzone_file", "www 60 A 192.0.2.1"),
    ("[dns]\ncookie_secret_file", "ab" * 16),
    ("[registry]\npassword_file", "a-long-enough-secret"),
    ("[health]\nca_file", ""),
    ("[script disk]\ncommand", ""),
    ("[store]\ntype = sqlite\npath", ""),
    (WEBHOOK + "secret_file", "secret"),
    (WEBHOOK + "ca_file", ""),
])
def test_validation_uses_the_permissions_of_the_server_user(option, content):
    with tempfile.TemporaryDirectory(prefix="rollcall-test-") as directory:
        os.chmod(directory, 0o755)
        private, conf = pathlib.Path(directory, "private"), pathlib.Path(directory, "conf")
        private.write_text(content + "\n")
        private.chmod(0o700)
        conf.write_text(f"[server]\nuser = nobody\n{option} = {private}\n")
        conf.chmod(0o644)
        done = rollcalld("--dev", "-t", "-c", conf)
        assert done.returncode == 1 and str(private) in done.stderr and "permission denied" in done.stderr.lower()


def test_reload_command_reports_the_result(server):
    s = server(config="")
    s.write("rollcalld.conf", "[dns]\nttl = 7s\n")
    assert rollcalld("--reload", s.pid).returncode == 0
    assert ttl(s) == 7
    s.write("rollcalld.conf", "[dns]\ntll = 9s\n")
    done = rollcalld("--reload", s.pid)
    assert done.returncode == 1 and 'unknown key "tll"' in done.stderr
    assert ttl(s) == 7
    assert "no reply from process" in rollcalld("--reload", os.getpid()).stderr


@needs_root
@pytest.mark.invariant
def test_other_users_cannot_reload(public_program, server):
    s = server()
    assert rollcalld("--reload", s.pid, user=65534).returncode == 1
    assert rollcalld("--reload", s.pid).returncode == 0
    assert s.log().count("event=reloaded") == 1


def test_environment_overrides_the_file_but_not_the_command_line(server):
    given = {"config": "[dns]\nttl = 7s\n", "env": {"ROLLCALLD_OPT_DNS_TTL": "8s"}}
    assert ttl(server(**given)) == 8
    assert ttl(server(**given, options={"dns.ttl": "9s"})) == 9


@pytest.mark.parametrize("name", ["", "DNS", "DNS_", "DNS_TLL", "DNS_NEGATIVE_TTL", "NO_SECTION", "A_" * 99])
def test_invalid_variables_are_rejected(name):
    done = rollcalld("--dev", "-t", **{"ROLLCALLD_OPT_" + name: "x"})
    assert done.returncode in (1, 2) and "ROLLCALLD_OPT_" in done.stderr


@pytest.mark.parametrize("number", [signal.SIGUSR1, signal.SIGUSR2])
def test_user_signals_do_not_stop_the_server(server, number):
    s = server()
    s.signal(number)
    s.wait_log("event=signal_ignored")
    assert s.call("PING")


@pytest.mark.parametrize("number, event", [(signal.SIGHUP, "reloaded"), (signal.SIGUSR1, "signal_ignored")])
def test_signals_during_startup_are_deferred(server, number, event):
    s = server(config="")
    s.stop()
    path = s.path("rollcalld.conf")
    os.unlink(path)
    os.mkfifo(path)
    s.launch()
    with open(path, "w", encoding="ascii"):  # The server now waits for the content of its configuration.
        s.signal(number)
        os.unlink(path)
        s.write("rollcalld.conf", "")
    s.wait_ready().wait_log(f"event={event}")


def start_as_pid_1(server, *through, **kw):
    """Returns the server and the ID that its PID 1 has outside the namespace."""
    need_namespaces()
    s = server(through=["unshare", "--pid", "--kill-child", "--mount-proc", *through], **kw)
    return s, children(s.pid)[0]


def test_pid_1_reaps_orphans_and_forwards_signals(server):
    s, init = start_as_pid_1(server, "env", "--ignore-signal=CHLD")
    try:
        before = children(init)
        subprocess.run(["nsenter", "-p", "-t", str(init), "setsid", "--fork", "true"], check=True)
        wait_until(lambda: children(init) == before)
        os.kill(init, signal.SIGTSTP)  # No shell could resume the server.
        os.kill(init, signal.SIGHUP)
        s.wait_log("event=reloaded")
    finally:
        os.kill(init, signal.SIGTERM)
    assert s.process.wait(TIMEOUT_S) == 0


def test_pid_1_reloads_after_the_server_has_dropped_privileges(server):
    s, init = start_as_pid_1(server, options={"server.user": "nobody", "registry.listen": "127.0.0.1:0"})
    try:
        subprocess.run(["nsenter", "-p", "-m", "--root", "--wd", "-t", str(init), s.program, "--reload", "1"],
                       check=True)
        assert "event=reloaded" in s.log() and " pid=1\n" in s.log()
    finally:
        os.kill(init, signal.SIGTERM)
    assert s.process.wait(TIMEOUT_S) == 0
