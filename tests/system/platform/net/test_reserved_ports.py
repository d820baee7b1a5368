"""The API ports of the packaged server. tests/install/packages_guest covers them under the real systemd."""

import contextlib
import socket

import pytest

from http_client import metrics
from ports import free_port
from rollcall_server import ServerError
from waiting import stays, wait_until


class DescriptorStore:
    """Keeps descriptors as systemd does."""

    def __init__(self, path):
        self.env = {"NOTIFY_SOCKET": path, "ROLLCALLD_RESERVE_PORTS": "1"}
        self.kept = []
        self.socket = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
        self.socket.bind(path)

    def ports(self):
        with contextlib.suppress(BlockingIOError):
            while True:
                text, fds, _, _ = socket.recv_fds(self.socket, 4096, 16)
                if b"FDSTOREREMOVE=1" in text:
                    self.release()
                self.kept += [socket.socket(fileno=fd) for fd in fds]
        return {each.getsockname()[1] for each in self.kept}

    def release(self):
        while self.kept:
            self.kept.pop().close()


@pytest.fixture
def systemd(tmp_path):
    store = DescriptorStore(str(tmp_path / "notify"))
    with store.socket:
        yield store
    store.release()


def accepts(port):
    with socket.socket() as client:
        return client.connect_ex(("127.0.0.1", port)) == 0


def test_ports_of_a_dead_server_refuse_clients_and_other_listeners(server, systemd):
    registry, http, changed = free_port(), free_port(), free_port()
    s = server(registry=f"127.0.0.1:{registry}", http=f"127.0.0.1:{http}", env=systemd.env)
    s.call("PING")
    s.kill()
    assert systemd.ports() == {registry, http}
    for port in registry, http:
        assert not accepts(port)
        with pytest.raises(OSError, match="in use"):
            socket.create_server(("127.0.0.1", port))
    server(registry=f"127.0.0.1:{registry}", http=f"127.0.0.1:{changed}", env=systemd.env).call("PING")
    assert systemd.ports() == {registry, changed}
    socket.create_server(("127.0.0.1", http)).close()


def test_two_options_cannot_share_a_port(server, systemd):
    address = f"127.0.0.1:{free_port()}"
    with pytest.raises(ServerError, match=f"cannot listen on {address}"):
        server(registry=address, http=address, env=systemd.env)


def test_taken_port_raises_an_alert_and_is_tried_again(server, systemd):
    port = free_port()
    with socket.create_server(("127.0.0.1", port)):
        s = server(dns=f"127.0.0.1:{free_port()}", http=f"127.0.0.1:{port}", env=systemd.env)
        s.replace()
        assert s.query_records("service.local", "SOA")
        wait_until(lambda: f"another program has 127.0.0.1:{port}" in s.cli("alerts").stdout)
    stays(lambda: not accepts(port), 1, "the other program can restart")
    wait_until(lambda: accepts(port), deadline=60)
    assert metrics(s)
    assert "another program" not in s.cli("alerts").stdout
    assert port not in systemd.ports()


def test_node_without_tls_does_not_advertise_a_taken_port(server, systemd):
    port = free_port()
    options = {"store.type": "etcd", "etcd.endpoints": f"127.0.0.1:{free_port()}", "etcd.address": f"127.0.0.1:{port}",
               "access.closed": "yes"}
    with socket.create_server(("127.0.0.1", port)), pytest.raises(AssertionError, match="cannot join without TLS"):
        server(registry=f"0.0.0.0:{port}", options=options, env=systemd.env)
