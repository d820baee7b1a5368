"""The rollcalld process: arguments, startup, shutdown and suspension."""

import contextlib
import os
import signal
import socket
import sqlite3
import subprocess
import time

import pytest

from processes import cpu_seconds
from waiting import TIMEOUT_S, sometimes, wait_until


def rollcalld(*args, **kw):
    return subprocess.run([os.environ["ROLLCALLD"], *map(str, args)], stdin=subprocess.DEVNULL, capture_output=True,
                          text=True, timeout=TIMEOUT_S, **kw)


# ── arguments ──

def test_version_and_help():
    done = rollcalld("--version")
    assert done.returncode == 0 and done.stdout.startswith("rollcalld ")
    done = rollcalld("--help")
    assert done.returncode == 0
    for option in ("-c, --config FILE", "-t, --test", "--dev", "--dns ADDRESS:PORT", "-o, --option SECTION.KEY=VALUE",
                   "--ready-fd N"):
        assert option in done.stdout


@pytest.mark.parametrize("args, text", [
    (["--frobnicate"], "--frobnicate: unknown option"),
    (["-c"], "-c: needs a value"),
    (["surplus"], 'unexpected argument "surplus"'),
    (["-o", "dns.ttl"], 'expected SECTION.KEY=VALUE'),
    (["-o", "ttl=3"], 'expected SECTION.KEY=VALUE'),
    (["--ready-fd", "x"], "invalid --ready-fd \"x\": expected the number"),
])
def test_usage_error_exits_with_2(args, text):
    done = rollcalld(*args)
    assert done.returncode == 2 and done.stdout == ""
    assert done.stderr.startswith("rollcalld: ") and text in done.stderr


# ── -t ──

def test_config_check_accepts_a_valid_file(tmp_path):
    zone = tmp_path / "z"
    zone.write_text("$TTL 60\nwww A 192.0.2.1\n")
    conf = tmp_path / "rollcalld.conf"
    conf.write_text(f"[dns]\nzone_file = {zone}\nttl = 10s\n")
    done = rollcalld("-c", conf, "-t")
    assert (done.returncode, done.stderr) == (0, "")
    assert done.stdout == f"rollcalld: {conf} is valid\n"


def test_config_check_reports_the_line_number(tmp_path):
    conf = tmp_path / "rollcalld.conf"
    conf.write_text("[dns]\nttl = 10s\ntll_min = 1s\n")
    done = rollcalld("-c", conf, "-t")
    assert done.returncode == 1
    assert f"{conf}:3: " in done.stderr and "ttl_min" in done.stderr


def test_config_check_reads_zone_files(tmp_path):
    zone = tmp_path / "z"
    zone.write_text("$TTL 60\nwww A 192.0.2.1\nwww CNAME elsewhere\n")
    done = rollcalld("--dev", "-o", f"dns.zone_file={zone}", "-t")
    assert done.returncode == 1
    assert f"{zone}:3: " in done.stderr


def test_config_check_validates_the_password_file(tmp_path):
    password = tmp_path / "password"
    password.write_text("secret\n")
    password.chmod(0o644)
    done = rollcalld("--dev", "-o", f"registry.password_file={password}", "-t")
    assert done.returncode == 1 and "is accessible to other users; run" in done.stderr
    password.chmod(0o600)
    assert rollcalld("--dev", "-o", f"registry.password_file={password}", "-t").returncode == 0
    password.write_text("\nsecret\n")
    done = rollcalld("--dev", "-o", f"registry.password_file={password}", "-t")
    assert done.returncode == 1 and "its first line must be the password" in done.stderr
    assert "secret" not in done.stderr


def test_unreadable_secret_file_error_names_its_option():
    done = rollcalld("--dev", "-t", "-o", "notify ops.type=webhook", "-o", "notify ops.url=http://127.0.0.1:1/",
                     "-o", "notify ops.secret_file=/nonexistent")
    assert done.returncode == 1 and "secret_file /nonexistent" in done.stderr


def test_config_check_looks_up_script_users():
    script = ["-o", "script disk.command=/bin/true", "-o", "script disk.user=no-such-user"]
    done = rollcalld("--dev", *script, "-t")
    assert done.returncode == 1 and "no-such-user" in done.stderr and "disk" in done.stderr


def test_config_check_looks_up_the_server_user():
    done = rollcalld("--dev", "-o", "server.user=no-such-user", "-t")
    assert done.returncode == 1 and 'unknown user "no-such-user"' in done.stderr


def test_missing_config_file_is_reported():
    done = rollcalld("-c", "/nonexistent/rollcalld.conf", "-t")
    assert done.returncode == 1 and "/nonexistent/rollcalld.conf" in done.stderr


@pytest.mark.ipv6
def test_http_listens_on_the_configured_addresses(server):
    s = server(http="127.0.0.1:0,[::1]:0")
    assert len(s.ready["http"]) == 2 and f"http={','.join(s.ready['http'])}" in s.log()
    assert server(http="").ready["http"] == []


@pytest.mark.invariant
def test_non_loopback_registry_requires_a_password():
    done = rollcalld("--dev", "--registry", "0.0.0.0:0", "-t")
    assert done.returncode == 1 and "[access] closed = yes" in done.stderr


# ── startup and shutdown ──

@pytest.mark.ipv6
def test_ready_line_has_the_real_addresses(server):
    s = server(dns="127.0.0.1:0,[::1]:0")
    line, = s.wait_log("event=ready")
    assert f"dns={','.join(s.ready['dns'])}" in line and f"registry={','.join(s.ready['registry'])}" in line
    assert s.ready["pid"] == s.pid and f"pid={s.pid}" in line
    assert all(not a.endswith(":0") for a in s.ready["dns"])


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT])
def test_signal_causes_a_clean_shutdown(server, number):
    s = server()
    s.call("REGISTER", "web", "10.0.0.1", 80)
    with s.dns.tcp() as tcp:
        tcp.query("web.service.local")
        s.signal(number)
        assert s.process.wait(TIMEOUT_S) == 0
    assert "event=stopping" in s.log() and "event=stopped" in s.log()


def test_service_manager_is_notified(server, tmp_path):
    path = str(tmp_path / "notify")
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.bind(path)
        manager.settimeout(TIMEOUT_S)
        s = server(env={"NOTIFY_SOCKET": path})
        assert manager.recv(256) == b"READY=1\nSTATUS="
        s.signal(signal.SIGHUP)
        reloading = manager.recv(256).split(b"\n")
        assert reloading[0] == b"RELOADING=1" and reloading[1].startswith(b"MONOTONIC_USEC=")
        assert manager.recv(256) == b"READY=1\nSTATUS="
        s.signal(signal.SIGTERM)
        assert manager.recv(256) == b"STOPPING=1"


def test_registrations_and_state_changes_are_logged(server):
    s = server()
    s.call("REGISTER", "web", "10.0.0.1", 80, "ID", "one", "TTL", "1h", "CHECK", "ttl 2h")
    s.wait_log("event=registered service=web id=one address=10.0.0.1 port=80 state=starting")
    s.call("REPORT", "web", "one", "CRITICAL", "disk full")
    line, = s.wait_log("event=state service=web id=one old=starting new=critical")
    assert "disk full" in line
    s.call("REPORT", "web", "one", "PASSING", "all good")
    s.call("DRAIN", "web", "one")
    line, = s.wait_log("event=state service=web id=one old=passing new=draining")
    assert " reason=DRAIN grade=down token=" in line  # not the check output
    s.call("DRAIN", "web", "one", "OFF")
    line, = s.wait_log("event=state service=web id=one old=draining new=passing")
    assert ' reason="DRAIN OFF" grade=up token=' in line
    s.call("REGISTER", "web", "10.0.0.1", 80, "ID", "one", "TTL", "1s", "CHECK", "ttl 2h")
    s.wait_log("event=expired service=web id=one state=passing")
    s.call("REGISTER", "web", "10.0.0.1", 80, "ID", "one", "TTL", "1h", "CHECK", "ttl 2h")
    s.call("DEREGISTER", "web", "one")
    s.wait_log("event=deregistered service=web id=one")


def test_connections_are_refused_while_the_store_closes(server):
    """The final commits can be slow, so new clients should fail over instead of waiting."""
    s = server(options={"store.type": "sqlite", "store.path": "{directory}/registry.db"})

    def is_refused():
        try:
            with socket.create_connection((s.registry_host, s.registry_port), 1):
                return False
        except ConnectionResetError:  # It was in the queue when the listener closed.
            return False
        except ConnectionRefusedError:
            return True

    def is_refused_before_the_end():
        with contextlib.closing(sqlite3.connect(s.path("registry.db"), isolation_level=None)) as db:
            db.execute("BEGIN IMMEDIATE")  # blocks the final commit for two seconds
            s.signal(signal.SIGTERM)
            wait_until(is_refused)
            has_waited = "store_failing" not in s.log()
            db.execute("COMMIT")
        s.stop()
        return has_waited or not s.start()

    sometimes(is_refused_before_the_end)


def test_suspension_expires_no_lease(server):
    s = server()

    def lease_survives():
        """the lease survives SIGSTOP, because the lease clock advances at most 1 s per loop iteration"""
        s.call("REGISTER", "web", "10.0.0.1", 80, "TTL", "3s")
        s.signal(signal.SIGSTOP)
        time.sleep(4.2)  # stay suspended for longer than the lease
        s.signal(signal.SIGCONT)
        return s.query_records("web.service.local") == ["10.0.0.1"]

    sometimes(lease_survives)
    wait_until(lambda: s.query_records("web.service.local") == [], what="the lease expires without renewals")


def test_lease_expires_on_time_on_an_idle_server(server):
    s = server()

    def ends_on_time():
        """a 3 s lease expires within 5 s"""
        count = s.log().count("event=expired")
        s.call("REGISTER", "web", "10.0.0.1", 80, "ID", "one", "TTL", "3s")
        begin = time.monotonic()
        s.wait_log("event=expired service=web id=one", count + 1)
        assert time.monotonic() - begin > 2.9
        # The lease clock advances at most 1 s per iteration, so a loop without periodic wakeups would be 3 s late.
        return time.monotonic() - begin < 5

    sometimes(ends_on_time)


def test_idle_server_uses_almost_no_cpu(server):
    s = server()
    s.call("REGISTER", "web", "10.0.0.1", 80, "TTL", "1h")

    def is_idle():
        """the server uses less than 0.1 s of CPU time in 2 s"""
        before = cpu_seconds(s.pid)
        time.sleep(2)  # measurement period
        return cpu_seconds(s.pid) - before < 0.1

    sometimes(is_idle)
