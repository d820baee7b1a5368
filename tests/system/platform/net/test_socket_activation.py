"""Sockets inherited from a service manager (systemd socket activation)."""

import os
import socket
import subprocess
import sys

from ports import free_port
from waiting import TIMEOUT_S
from with_sockets import activated


def test_inherited_sockets_are_used_and_preserved(server, tmp_path):
    """Also covers more workers than sockets, and an upgrade to a process without socket activation."""
    dns, http, unix = f"127.0.0.1:{free_port()}", f"127.0.0.1:{free_port()}", str(tmp_path / "x.sock")
    s = server(dns=dns, http=http, registry=f"127.0.0.1:{free_port()},unix:{unix}", options={"server.workers": 3},
               **activated(f"udp:{dns}", f"tcp:{dns}", f"tcp:{http}", f"unix:{unix}"))
    inode = os.stat(unix).st_ino

    def works():
        for _ in range(10):
            assert s.query_records("web.service.local", "A") == s.query_records("web.service.local", "A", tcp=True) == \
                ["10.0.0.1"]
        with socket.socket(socket.AF_UNIX) as c:
            c.settimeout(TIMEOUT_S)
            c.connect(unix)
            c.sendall(b"PING\r\n")
            assert c.recv(100) == b"+PONG\r\n"

    s.call("REGISTER", "web", "10.0.0.1", 80, "TTL", 0)
    works()
    assert "socket_unused" not in s.log()
    s.command = s.command[s.command.index("--") + 1:]
    s.replace()
    works()
    s.stop()
    assert os.stat(unix).st_ino == inode, "the inherited socket's file was replaced"


def test_unconfigured_socket_is_closed(server):
    other = f"127.0.0.1:{free_port()}"
    s = server(**activated(f"udp:{other}"))
    s.wait_log(f"event=socket_unused address={other} protocol=udp")
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as free:
        free.bind(("127.0.0.1", int(other.split(":")[1])))


def test_sockets_for_another_pid_are_ignored(server):
    """The server may have inherited environment variables that were meant for another process."""
    s = server(env={"LISTEN_PID": "1", "LISTEN_FDS": "1"})
    assert s.query_records("service.local", "SOA") and "socket_unused" not in s.log()


def test_dual_stack_socket_is_rejected():
    port = free_port()
    code = f"""import os, socket
s = socket.socket(socket.AF_INET6, socket.SOCK_DGRAM)
s.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 0)
s.bind(("::", {port}))
os.dup2(os.dup(s.fileno()), 3)
os.environ.update(LISTEN_PID=str(os.getpid()), LISTEN_FDS="1")
os.execv({os.environ["ROLLCALLD"]!r}, ["rollcalld", "--dev", "-o", "dns.listen=[::]:{port}"])"""
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, timeout=TIMEOUT_S)
    assert done.returncode == 1 and "set BindIPv6Only=ipv6-only in its socket unit" in done.stderr
