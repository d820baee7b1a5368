"""`rollcall export --watch` keeps a file up to date and tolerates server outages."""

import itertools
import json
import os
import signal
import socket
import threading
import time

from cli_process import CliProcess
from waiting import sometimes, stays, wait_until


def read(path):
    try:
        with open(path, encoding="utf-8") as f:
            return f.read()
    except FileNotFoundError:
        return None


def export(s, path, *args, **kw):
    return CliProcess(s, "export", "--watch", "--interval", "50ms", "-o", path, *args, **kw)


def register(s, n, service="web"):
    s.call("REGISTER", service, f"10.0.0.{n}", 80, "TTL", 0)


def test_file_is_updated_until_sigterm(server):
    s = server()
    path = s.path("targets.json")
    register(s, 1)
    with export(s, path, "--format", "prometheus") as p:
        assert p.wait_line("wrote") == f"wrote {path}: 1 instance of 1 service"
        register(s, 2)
        wait_until(lambda: "10.0.0.2:80" in read(path))
        s.call("DRAIN", "web", "10-0-0-2-80")
        wait_until(lambda: "10.0.0.2:80" not in read(path))
        s.call("DRAIN", "web", "10-0-0-2-80", "OFF")
        register(s, 3, "api")
        wait_until(lambda: len(json.loads(read(path))) == 3)
        assert p.terminate() == 0 and p.stderr() == ""
    assert not [name for name in os.listdir(s.directory) if name.startswith(".")]


def test_only_named_services_are_watched(server):
    s = server()
    path = s.path("hosts")
    register(s, 1)
    register(s, 2, "api")
    for names in (("web",), ("web", "other")):
        with export(s, path, "--format", "hosts", *names) as p:
            wait_until(lambda: "10.0.0.1" in (read(path) or ""))
            register(s, 3, "api")
            register(s, 4)
            wait_until(lambda: "10.0.0.4" in read(path))
            assert "10.0.0.2" not in read(path) and "10.0.0.3" not in read(path)
            s.call("DEREGISTER", "web", "10-0-0-4-80")
            wait_until(lambda: "10.0.0.4" not in read(path))
            assert p.end(signal.SIGINT) == 0


def test_changes_are_batched(server):
    s = server()
    path, log = s.path("hosts"), s.path("log")
    register(s, 250)
    with CliProcess(s, "export", "--watch", "--interval", "500ms", "-o", path, "--format", "hosts", "--", "sh", "-c",
                    f"echo run >>{log}") as p:
        p.wait_line("wrote")
        begin = time.monotonic()
        for n in range(1, 201):
            register(s, n)
        wait_until(lambda: len(read(path).splitlines()) == 202)
        wait_until(lambda: read(log).count("run") == len(p.lines()))
        assert len(p.lines()) <= 2 + (time.monotonic() - begin) / 0.5
        assert p.terminate() == 0


def test_file_is_replaced_atomically(server):
    s = server()
    path = s.path("services.json")
    for n in range(1, 200):
        register(s, n)
    with CliProcess(s, "export", "--watch", "--interval", "1ms", "-o", path) as p:
        p.wait_line("wrote")
        stopping, bad, seen = threading.Event(), [], set()

        def poll_file():
            while not stopping.is_set():
                text = read(path)
                try:
                    seen.add(len(json.loads(text)["services"]))
                except (ValueError, TypeError):
                    bad.append(text)

        reader = threading.Thread(target=poll_file)
        reader.start()
        try:
            for _ in range(20):
                s.call("DEREGISTER", "web", "10-0-0-7-80")
                seen.clear()
                wait_until(lambda: 198 in seen)
                seen.clear()  # a stale 199 would end the wait early and merge two changes into one write
                register(s, 7)
                wait_until(lambda: 199 in seen)
        finally:
            stopping.set()
            reader.join()
        assert bad == [] and seen <= {198, 199} and len(p.lines()) > 20
        assert p.terminate() == 0


def test_restart_of_the_server_keeps_the_file(server):
    s = server(registry="127.0.0.1:0")
    path = s.path("nginx.conf")
    register(s, 1)
    unix = f"unix:{s.unix_path}"
    with export(s, path, "--format", "nginx", registry=unix) as p:
        p.wait_line("wrote")
        before, inode = read(path), os.stat(path).st_ino
        s.stop()
        p.wait_error("retrying and leaving ")
        stays(lambda: read(path) == before, 0.3)
        s.start()  # with an empty registry
        p.wait_error("0 served instances, but --min-instances requires 1")
        assert read(path) == before and os.stat(path).st_ino == inode
        register(s, 9)
        wait_until(lambda: "10.0.0.9" in read(path))
        assert "10.0.0.1:" not in read(path)
        assert p.terminate() == 0
        retries = [line for line in p.stderr().splitlines() if "retrying" in line]
        assert 0 < len(retries) == len(set(retries))  # each reason is printed once
        assert p.stderr().count("--min-instances") == 1


def test_min_instances_0_allows_an_empty_file(server):
    s = server()
    path = s.path("hosts")
    register(s, 1)
    with export(s, path, "--format", "hosts", "--min-instances", "0") as p:
        p.wait_line("wrote")
        s.call("DEREGISTER", "web", "10-0-0-1-80")
        wait_until(lambda: len(read(path).splitlines()) == 1)
        assert p.terminate() == 0


def test_watch_waits_for_the_server_to_start(server):
    s = server()
    path = s.path("hosts")
    s.stop()
    with export(s, path, "--format", "hosts", registry=f"unix:{s.unix_path}") as p:
        p.wait_error("cannot reach rollcalld")
        s.start()
        register(s, 1)
        wait_until(lambda: "10.0.0.1" in (read(path) or ""))
        assert p.terminate() == 0


def test_unresponsive_server_is_detected(server):
    s = server()
    paths = (s.path(f"hosts{n}") for n in itertools.count())
    register(s, 1)

    def reports_no_error():
        """an idle but responsive server causes no error"""
        with export(s, next(paths), "--format", "hosts", "--timeout", "300ms") as p:
            p.wait_line("wrote")
            time.sleep(1)  # observation period
            return p.stderr() == ""

    sometimes(reports_no_error)
    path = next(paths)
    with export(s, path, "--format", "hosts", "--timeout", "300ms") as p:
        p.wait_line("wrote")
        s.signal(signal.SIGSTOP)
        p.wait_error("retrying and leaving ")
        s.signal(signal.SIGCONT)
        register(s, 2)
        wait_until(lambda: "10.0.0.2" in read(path))
        assert p.terminate() == 0


def test_service_added_by_reload_updates_the_file(server):
    s = server(config="[service web]\n")
    path = s.path("nginx.conf")
    with export(s, path, "--format", "nginx", "--timeout", "300ms", "--min-instances", "0") as p:
        p.wait_line("wrote")
        with open(s.path("rollcalld.conf"), "a", encoding="utf-8") as f:
            f.write("[service api]\n")
        s.signal(signal.SIGHUP)
        wait_until(lambda: "upstream api.rollcall.alt {" in read(path))
        assert p.terminate() == 0


def test_failed_write_is_retried(server):
    s = server()
    directory = s.path("sub")
    register(s, 1)
    with export(s, os.path.join(directory, "hosts"), "--format", "hosts") as p:
        p.wait_error("No such file or directory; retrying")
        stays(lambda: p.stderr().count("retrying") == 1, 0.4)
        os.mkdir(directory)
        wait_until(lambda: "10.0.0.1" in (read(os.path.join(directory, "hosts")) or ""))
        assert p.terminate() == 0


def test_failed_command_is_reported_and_rerun_on_change(server):
    s = server()
    path = s.path("hosts")
    register(s, 1)
    with export(s, path, "--format", "hosts", "--", "sh", "-c", f"cp {path} {s.path('copy')}; exit 3") as p:
        p.wait_error("command sh exited with status 3")
        register(s, 2)
        wait_until(lambda: "10.0.0.2" in (read(s.path("copy")) or ""))
        assert p.terminate() == 0


def test_signal_also_terminates_the_command(server):
    s = server()
    register(s, 1)
    with export(s, s.path("hosts"), "--format", "hosts", "--", "sh",
                "-c", f"echo > {s.path('begun')}; exec sleep 60") as p:
        wait_until(lambda: os.path.exists(s.path("begun")))
        assert p.end(signal.SIGTERM) == 0


def test_authentication_error_is_fatal(server, tmp_path):
    password = tmp_path / "password"
    password.write_text("sesame\n")
    password.chmod(0o600)
    s = server(options={"registry.password_file": str(password)})
    with export(s, s.path("hosts"), "--format", "hosts") as p:
        assert p.end() == 1 and "NOAUTH" in p.stderr()


def test_signal_leaves_no_temporary_file(server):
    s = server()
    with socket.create_server(("127.0.0.1", 0)) as listener:
        address = f"127.0.0.1:{listener.getsockname()[1]}"
        with CliProcess(s, "export", "-o", s.path("hosts"), "--timeout", "30s", registry=address) as p, \
                listener.accept()[0] as peer:
            assert b"HELLO" in peer.recv(4096)
            peer.sendall(b"%1\r\n+rollcall_protocol\r\n:1\r\n")  # The peer never replies to the next request.
            wait_until(lambda: [name for name in os.listdir(s.directory) if name.startswith(".hosts.")])
            assert p.end(signal.SIGTERM) == 3
    assert not [name for name in os.listdir(s.directory) if "hosts" in name]
