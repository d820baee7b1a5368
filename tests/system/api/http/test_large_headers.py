"""Requests within the limit that rollcall-http(7) promises work in any shape, and larger ones never hang."""

import contextlib
import http.client
import json
import socket
import ssl

import pytest

from certificates import Authority, tls_options
from dns_client import split_address
from http_client import http_request
from memory import resident_kb
from waiting import TIMEOUT_S

HEAD_BYTES, COOKIE_BYTES, FIELDS = 16000, 8000, 80  # the promise
BUFFER_BYTES = 32 * 1024  # libmicrohttpd's limit

# These have the longest response headers.
PAGE, LISTING = "GET /?pretty=", "GET /v1/health/service/web?cached&pretty="
REGISTER = "PUT /v1/agent/service/register?pretty="


@pytest.fixture(params=["http", "https"])
def connect(request, server, tmp_path):
    """Returns a function that opens a connection to one server, which is its attribute `server`."""
    ca = Authority(tmp_path, "ca")
    s = server(options=tls_options(*ca.issue(tmp_path / "server"), ca.pem))

    def open_connection():
        sock = socket.create_connection(split_address(s.ready[request.param][0]), TIMEOUT_S)
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        return ca.wrap(sock) if request.param == "https" else sock

    open_connection.server = s
    return open_connection


def head(start, lines=(), body=""):
    lines = [f"{start} HTTP/1.1", "Host: localhost", f"Content-Length: {len(body)}", *lines]
    return "".join(line + "\r\n" for line in lines) + "\r\n"


def headers(count, n_bytes):
    return [f"X-{i}: ".ljust(n_bytes // count - len("\r\n"), "v") for i in range(count)]


def cookies(count, n_bytes):
    pairs = [f"c{i}=".ljust(n_bytes // count - len("; "), "v") for i in range(count)]
    return ["Cookie: " + "; ".join(pairs)]


def padded(start, lines, body=""):
    """Returns a request whose query fills it up to the promised size."""
    padding = HEAD_BYTES - len(head(start, lines, body))
    assert padding >= 0
    return (head(start + "x" * padding, lines, body) + body).encode()


def read_response(stream):
    """Returns the status and the body of the next response."""
    status = int(stream.readline().split()[1])
    fields = http.client.parse_headers(stream)
    return status, stream.read(int(fields["Content-Length"]))


def respond(sock, request):
    with contextlib.suppress(OSError):  # A refusal may arrive before the request is complete.
        sock.sendall(request)
    with sock.makefile("rb") as stream:
        return read_response(stream)


def registration(name):
    return json.dumps({"Name": name, "Address": "192.0.2.1"}) + " " * 40000


def is_registered(s, name):
    return http_request(s, "GET", f"/v1/catalog/service/{name}")[2] != "[]"


# Each request also has Host and Content-Length.
PROMISED = {
    "long_url": [],
    "one_header": headers(1, 15800),
    "many_headers": headers(FIELDS - 2, 15800),
    "one_cookie": cookies(1, COOKIE_BYTES) + headers(1, 7800),
    "many_cookies_and_long_url": cookies(FIELDS - 3, COOKIE_BYTES),
    "cookies_and_headers": cookies(40, COOKIE_BYTES) + headers(FIELDS - 43, 7800),
}


def test_promised_headers_work_on_one_connection(connect):
    with connect() as sock:
        for name, lines in PROMISED.items():
            for request in padded(PAGE, lines), padded(LISTING, lines), padded(REGISTER, lines, registration("web")):
                assert respond(sock, request)[0] == 200, name


def test_promised_headers_work_when_more_data_follows_them(connect):
    """The buffer grows for headers that are nearly complete, and a body or the next request then fills it."""
    for name, lines in PROMISED.items():
        for request in padded(PAGE, lines), padded(REGISTER, lines, registration("web")):
            with connect() as sock, sock.makefile("rb") as stream:
                sock.sendall(request[:HEAD_BYTES - 100])
                assert http_request(connect.server, "GET", "/healthz")[0] == 200  # The server has read that part.
                sock.sendall(request[HEAD_BYTES - 100:] + request)
                assert [read_response(stream)[0] for _ in range(2)] == [200, 200], name


def test_a_single_cookie_may_take_nearly_all_of_the_promised_size(connect):
    with connect() as sock:
        assert respond(sock, padded(LISTING, cookies(1, 15850)))[0] == 200


# Each shape has a range of sizes around the point at which the buffer is full.
GROWING = {
    "url": (lambda n: ("x" * n, []), range(BUFFER_BYTES - 1000, BUFFER_BYTES + 100, 13)),
    "one_header": (lambda n: ("", headers(1, n)), range(BUFFER_BYTES - 1000, BUFFER_BYTES + 100, 13)),
    "many_headers": (lambda n: ("", headers(n, 20 * n)), range(370, 400)),
    "one_cookie": (lambda n: ("", cookies(1, n)), range(15800, 16500, 7)),
    "many_cookies": (lambda n: ("", cookies(n, 20 * n)), range(295, 325)),
}


@pytest.mark.parametrize("start", [PAGE, LISTING], ids=["page", "listing"])
@pytest.mark.parametrize("shape", GROWING)
def test_every_size_near_the_end_of_the_buffer_gets_a_response(connect, start, shape):
    make, sizes = GROWING[shape]
    statuses = []
    for n in [*sizes, 3 * sizes.stop]:
        padding, lines = make(n)
        with connect() as sock:
            statuses.append(respond(sock, head(start + padding, lines).encode())[0])
    n_served = statuses.count(200)
    assert n_served > 0 and set(statuses[n_served:]) in ({431}, {414, 431}), statuses


def test_a_write_takes_effect_only_if_it_is_acknowledged(connect):
    statuses = set()
    for n in range(BUFFER_BYTES - 1200, BUFFER_BYTES, 40):
        body = registration(f"web{n}")
        with connect() as sock:
            status, _ = respond(sock, (head(REGISTER, headers(1, n), body) + body).encode())
        assert is_registered(connect.server, f"web{n}") == (status == 200), n
        statuses.add(status)
    assert statuses == {200, 431}


def test_a_write_with_too_many_cookies_is_refused_without_waiting(connect):
    """For a few of these sizes, libmicrohttpd 0.9.75 closes the connection without a response."""
    body = registration("web")
    for n in [*range(16100, 16500, 15), *range(BUFFER_BYTES - 800, BUFFER_BYTES, 30)]:
        with connect() as sock, sock.makefile("rb") as stream, contextlib.suppress(ConnectionError, ssl.SSLError):
            sock.sendall((head(REGISTER, cookies(1, n), body) + body).encode())
            assert stream.read(12) in (b"HTTP/1.1 431", b""), n
    assert not is_registered(connect.server, "web")


@pytest.mark.parametrize("n", [16, 17, 400, 5000])
def test_query_parameters(server, n):
    status, _, text = http_request(server(), "GET", "/v1/health/service/web?" + "&".join(["tag=a"] * n))
    assert (status, text.strip()) == ((200, "[]") if n == 16 else (400, "too many parameters: the limit is 16"))


@pytest.mark.no_sanitizer
def test_an_idle_connection_takes_little_more_than_its_buffer(server):
    s = server()
    before_kb = resident_kb(s.pid)
    with contextlib.ExitStack() as stack:
        sockets = [stack.enter_context(socket.create_connection(split_address(s.http), TIMEOUT_S)) for _ in range(100)]
        for sock in sockets:
            assert respond(sock, padded(LISTING, PROMISED["one_cookie"]))[0] == 200
        assert (resident_kb(s.pid) - before_kb) / len(sockets) < 40
