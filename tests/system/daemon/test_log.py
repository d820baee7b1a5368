"""A log destination that stops reading does not stop the server, and one client cannot fill the log."""

import os
import pty
import re
import select
import socket

from capabilities import need_namespaces
from resp_client import RespClient
from waiting import TIMEOUT_S, wait_until

# Gives the server a private /dev, in which "log" leads to the socket $0.
WITH_SYSLOG = 'mount -t tmpfs none /dev && mknod -m 666 /dev/null c 1 3 && ln -s "$0" /dev/log && exec "$@"'


def register(s, ids):
    with s.redis().pipeline(transaction=False) as pipeline:
        for i in ids:
            pipeline.execute_command("REGISTER", "web", "10.0.0.1", 80, "ID", f"i{i}")
        pipeline.execute()


def read_until(fd, pattern):
    text = b""
    poll = select.poll()
    poll.register(fd, select.POLLIN)
    while not re.search(pattern, text[-4096:]):
        assert poll.poll(TIMEOUT_S * 1000)
        text += os.read(fd, 4096)
    return text.decode()


def assert_lines_are_dropped_and_counted(s, fd):
    """Each line is written or counted, and the count is logged without a further event."""
    register(s, range(4500))
    text = read_until(fd, rb"event=log_resumed dropped_lines=\d+\s")
    dropped = s.redis().info("server")["log_dropped"]
    assert f"dropped_lines={dropped}" in text
    assert 4500 <= text.count("event=registered") + dropped < 4520  # A busy machine adds warnings about stalls.
    return text


def test_syslog(server, tmp_path):
    need_namespaces()
    path = tmp_path / "log"

    def syslogd():
        path.unlink(missing_ok=True)
        daemon = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        daemon.bind(str(path))
        return daemon

    with syslogd() as daemon:
        s = server(options={"server.log": "syslog"}, through=["unshare", "--mount", "sh", "-c", WITH_SYSLOG, str(path)])
        text = assert_lines_are_dropped_and_counted(s, daemon.fileno())
    assert re.search(rf"^<30>\w+ +\d+ [\d:]+ rollcalld\[{s.pid}\]: level=info event=registered", text, re.MULTILINE)
    with syslogd() as restarted:
        register(s, ["new"])
        read_until(restarted.fileno(), b"id=inew")


def test_terminal(server):
    reader, terminal = pty.openpty()
    s = server(through=["sh", "-c", 'exec "$@" 2>"$0"', os.ttyname(terminal)])
    assert_lines_are_dropped_and_counted(s, reader)
    s.stop()
    os.close(reader)
    os.close(terminal)


def test_change_is_charged_to_the_token_that_made_it(server, tmp_path):
    (tmp_path / "tokens").touch(0o600)
    (tmp_path / "tokens").write_text("ci ci-secret-12345 write=web\nops ops-secret-12345 admin\n")
    s = server(options={"access.tokens": tmp_path / "tokens", "server.log_level": "info"})
    with RespClient(s.unix_path) as c:
        def churn():
            for port in range(1, 1000):
                c.send("REGISTER", "web", "10.0.0.1", port, "ID", "a")
            for port in range(1, 1000):
                c.read()
            return "event=log_limited token=ci" in s.log()

        c.call("AUTH", "ci-secret-12345")
        wait_until(churn)
        for port in range(1, 100):  # These take the lines that the token has earned since.
            c.send("REGISTER", "web", "10.0.0.1", port, "ID", "a")
        c.send("AUTH", "ops-secret-12345")
        c.send("DEREGISTER", "web", "a")
        assert "token=ops" in s.wait_log("event=deregistered")[0]
