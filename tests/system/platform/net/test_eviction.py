"""At the connection limit, no client can lock out another. All connections come from the same address."""

import http.client
import json
import os
import signal
import socket

import pytest

from certificates import Authority, tls_options, write_secret
from dns_client import split_address
from resp_client import encode
from waiting import TIMEOUT_S, wait_until

pytestmark = pytest.mark.invariant
LIMIT, RESERVE = 16, 3
VICTIM, OTHER = "victim-token-1", "other-token-12"


@pytest.fixture(scope="module")
def pki(tmp_path_factory):
    directory = tmp_path_factory.mktemp("pki")
    ca = Authority(directory, "ca")
    return ca, tls_options(*ca.issue(directory / "server"), ca.pem)


class Interface:
    def __init__(self, s, name, ca):
        self.ca, self.is_http, self.is_tls = ca, name.startswith("http"), name in ("https", "tls")
        self.address = s.unix_path if name == "unix" else \
            split_address(s.ready[name if self.is_http else "registry"][0])

    def connect(self, data=b"", is_raw=False):
        sock = socket.socket(socket.AF_UNIX if isinstance(self.address, str) else socket.AF_INET)
        sock.settimeout(TIMEOUT_S)
        sock.connect(self.address)
        sock = self.ca.wrap(sock) if self.is_tls and not is_raw else sock
        if data:
            sock.sendall(data)
        return sock

    def request(self, sock, token, is_write):
        """Returns whether the request succeeded."""
        if self.is_http:
            c = http.client.HTTPConnection("127.0.0.1")
            c.sock = sock
            write = "PUT", "/v1/agent/service/register", json.dumps({"Name": "web", "Port": 80})
            c.request(*(write if is_write else ("GET", "/healthz")), headers={"X-Consul-Token": token or ""})
            reply = c.getresponse()
            reply.read()
            return reply.status == 200
        if token:
            sock.sendall(encode("AUTH", token))
            sock.recv(1000)
        sock.sendall(encode("REGISTER", "web", "10.0.0.1", 80) if is_write else encode("PING"))
        return sock.recv(1000)[:1] in (b"*", b"+")

    def after_read(self, token):
        sock = self.connect()
        self.request(sock, token, False)
        return sock


def is_open(sock):
    sock.setblocking(False)
    try:
        while socket.socket.recv(sock, 65536):
            pass
    except OSError as error:
        return isinstance(error, BlockingIOError)
    return False


@pytest.mark.parametrize("name, token", [
    *((name, VICTIM) for name in ("http", "https", "tcp", "tls", "unix")), ("http", None), ("tcp", None),
    *(pytest.param(name, None, marks=pytest.mark.soak) for name in ("https", "tls", "unix"))])
@pytest.mark.extended
def test_floods_do_not_affect_a_writer(server, pki, tmp_path, name, token):
    ca, options = pki
    tokens = write_secret(tmp_path / "tokens", f"victim {VICTIM} write=web\nother {OTHER} write=other\n")
    s = server(options={**options, "registry.tls_mode": "prefer", "registry.clients": LIMIT, "http.clients": LIMIT,
                        "access.tokens": token and tokens})
    at, hello = Interface(s, name, ca), ca.client_hello()
    floods = {"idle": lambda: at.connect(is_raw=True),
              "slow": lambda: at.connect(b"PUT / HTTP/1.1\r\nContent-Length: 9\r\n\r\nx" if at.is_http else b"*3\r\n"),
              "one request": lambda: at.after_read(None)}
    if at.is_tls:
        floods.update({"hello": lambda: at.connect(hello, True), "half a hello": lambda: at.connect(hello[:99], True)})
    if token:
        floods.update({"wrong token": lambda: at.after_read("x" * 14), "other token": lambda: at.after_read(OTHER),
                       "idle again": floods["idle"]})
    victims, held = [], []
    for kind, flood in floods.items():
        held += [flood() for _ in range(LIMIT + RESERVE + 1)]
        victims.append(at.connect())
        assert all(at.request(sock, token, True) for sock in victims), kind
        wait_until(lambda: sum(map(is_open, held)) + len(victims) <= LIMIT + RESERVE, what=f"the limit holds: {kind}")
    for sock in victims + held:
        sock.close()


def test_floods_at_a_low_open_file_limit(server):
    no_raising = ("setpriv", "--bounding-set=-sys_resource") if os.geteuid() == 0 else ()
    s = server(through=(*no_raising, "prlimit", "--nofile=256"),
               options={"server.workers": 1, "dns.tcp_clients_per_address": 1000})
    s.wait_log("file_limit_low")
    s.process.send_signal(signal.SIGHUP)
    s.wait_log("reloaded")
    held = []
    for listener in "dns", "registry", "http":
        held += [socket.create_connection(split_address(s.ready[listener][0])) for _ in range(256)]
    wait_until(lambda: sum(map(is_open, held)) < 256)
    for at in Interface(s, "http", None), Interface(s, "tcp", None):
        held.append(at.connect())
        assert at.request(held[-1], None, True)
    assert s.query("web.service.local", tcp=True).answer
    for sock in held:
        sock.close()
