"""A probe reads a long body to its end, although only the start decides the result."""

import socket
import subprocess

import pytest

from listing import check
from ports import free_port
from scripted_target import ScriptedTarget
from tools import Tool
from waiting import TIMEOUT_S, sometimes, wait_until

MIB = 1 << 20


def first_result(s, id, spec):
    s.call("REGISTER", "web", "127.0.0.1", 9, "ID", id, "TTL", 0, "CHECK", spec)
    wait_until(lambda: check(s, "web", id)[1])
    return check(s, "web", id)


def sends_whole_body(s, size):
    """Returns whether a target with a small socket buffer could send the body, and the probe then closed in order."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 1 << 17)
        listener.settimeout(TIMEOUT_S)
        port = listener.getsockname()[1]
        s.call("REGISTER", "web", "127.0.0.1", port, "ID", port, "CHECK", "http:/// interval=1h")
        with listener.accept()[0] as connection:
            connection.recv(4096)
            try:
                connection.sendall(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n" % size + bytes(size))
                is_sent = connection.recv(1) == b""
            except ConnectionError:
                is_sent = False
    wait_until(lambda: check(s, "web", str(port)) == ("passing", "HTTP 200"))
    return is_sent


def test_a_body_is_read_up_to_4_mib(server):
    s = server()
    sometimes(lambda: sends_whole_body(s, 4 * MIB), attempts=3)
    assert not sends_whole_body(s, 5 * MIB)


def test_only_the_start_of_a_body_decides(server):
    s = server()
    with ScriptedTarget() as t:
        for id, (spec, status) in enumerate([
            ("200?pad=70000&fault=stalled timeout=10m", "passing"),
            ("200?pad=70000&fault=stalled timeout=900ms", "passing"),
            ("200?pad=70000&fault=short", "passing"),
            ("302?pad=70000&fault=stalled&to=/200 redirects=1 timeout=900ms", "passing"),
            ("500?pad=70000&fault=stalled timeout=10m", "critical"),
            ("200?pad=70000&body=up match=up", "critical"),
        ]):
            assert first_result(s, str(id), f"http://{t.endpoint}/{spec} interval=1h")[0] == status, spec


def test_endless_bodies_leave_room_for_an_ordinary_one(server):
    s = server()
    with ScriptedTarget() as t:
        for id in range(20):
            s.call("REGISTER", "stream", "127.0.0.1", 9, "ID", id, "CHECK",
                   f"http://{t.endpoint}/200?fault=endless interval=100ms timeout=10s")
        wait_until(lambda: len(t.requests) > 200)
        sometimes(lambda: sends_whole_body(s, MIB // 2), attempts=3)
        assert {check(s, "stream", str(id))[0] for id in range(20)} == {"passing"}
        s.stop()


@pytest.mark.third_party
def test_node_exporter_logs_no_error(server, tmp_path):
    """The text file makes the size of the response independent of this machine's devices."""
    exporter, s, port, log = Tool("prometheus-node-exporter"), server(), free_port(), tmp_path / "log"
    (tmp_path / "jobs.prom").write_text("".join(f'job_runs{{job="{n:0100}"}} 1\n' for n in range(5000)))
    command = [exporter.program, f"--web.listen-address=127.0.0.1:{port}", "--collector.disable-defaults",
               "--collector.textfile", f"--collector.textfile.directory={tmp_path}"]

    with log.open("w") as output, subprocess.Popen(command, stderr=output, env=exporter.env) as process:
        try:
            wait_until(lambda: "Listening on" in log.read_text())
            for id in "abc":
                assert first_result(s, id, f"http://:{port}/metrics") == ("passing", "HTTP 200")
            assert "level=error" not in log.read_text().lower()
        finally:
            process.kill()
