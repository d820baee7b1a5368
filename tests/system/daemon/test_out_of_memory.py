"""A server exits when memory runs out, and floods do not take it there. docs/performance.md has the limits."""

import contextlib
import json
import resource
import socket
import struct

import dns.message
import pytest

from certificates import Authority, tls_options
from dns_client import split_address
from resp_client import Closed, Error, RespClient, encode
from upstream import Upstream
from waiting import TIMEOUT_S, wait_until

pytestmark = pytest.mark.no_sanitizer  # A sanitizer reserves terabytes, and has an allocator of its own.
MB, GB = 10**6, 10**9
HUGE_CLIENT_HELLO = b"\x16\x03\x01\x00\x10" + b"\x01\x02\x00\x00" + bytes(12)  # announces 128 KiB


def data_bytes(s):
    with open(f"/proc/{s.pid}/status", encoding="ascii") as status:
        return 1024 * int(next(line.split()[1] for line in status if line.startswith("VmData")))


def limit_data(s, limit):
    resource.prlimit(s.pid, resource.RLIMIT_DATA, (limit, limit))


# ── a full server ──

def fill_until_exit(s):
    """Registers instances until the server exits for lack of memory. Returns the IDs that it has acknowledged."""
    limit_data(s, data_bytes(s) + 8 * MB)
    s.expected_status = 1
    acknowledged = set()
    with RespClient(s.unix_path) as client, contextlib.suppress(Closed, ConnectionError):
        for start in range(0, 9000, 30):
            batch = range(start, start + 30)
            for n in batch:
                client.send("REGISTER", "web", "10.0.0.1", n + 1, "ID", n, "META", "padding", "x" * 4000)
            for n in batch:
                if not isinstance(client.read(), Error):
                    acknowledged.add(str(n))
        pytest.fail("the server is still running")
    assert s.process.wait(TIMEOUT_S) == 1 and acknowledged
    return acknowledged


def served_ids(s):
    return {instance["id"] for instance in json.loads(s.cli("ls", "--json", "web").stdout) if instance["served"]}


@pytest.mark.invariant
def test_a_full_server_exits_with_one_line_and_keeps_its_writes(server):
    s = server(options={"store.type": "sqlite", "server.log_format": "json", "server.log_level": "error"})
    acknowledged = fill_until_exit(s)
    events = [json.loads(line)["event"] for line in s.log().splitlines()]
    assert events.count("out_of_memory") == 1 and events[-1] == "out_of_memory"
    assert served_ids(s.restart()) >= acknowledged


@pytest.mark.invariant
def test_a_full_node_exits_and_keeps_its_writes(cluster):
    node = cluster(nodes=1)[0]
    acknowledged = fill_until_exit(node)
    assert node.log().count("event=out_of_memory") == 1
    node.restart()
    wait_until(lambda: served_ids(node) >= acknowledged, what="every acknowledged instance is served")


@pytest.mark.descriptors(5100)  # Even if a few suffice, the test can be a whole backlog ahead of the server.
def test_the_event_loop_exits_in_the_same_way(server):
    """An idle connection needs little more than its place in libev's table, which then grows by a large step."""
    s = server()
    limit_data(s, data_bytes(s))
    s.expected_status = 1
    with contextlib.ExitStack() as stack, contextlib.suppress(ConnectionError):
        for _ in range(5000):
            stack.enter_context(socket.create_connection((s.registry_host, s.registry_port)))
        s.process.wait(TIMEOUT_S)
    assert s.process.wait(TIMEOUT_S) == 1 and "event=out_of_memory" in s.log()


@pytest.mark.parametrize("listener", ["registry", "https"])
def test_a_server_that_cannot_accept_tls_clients_exits(server, tmp_path, listener):
    """Here the allocations of the TLS libraries fail before any of the server's own."""
    ca = Authority(tmp_path, "ca")
    s = server(options=tls_options(*ca.issue(tmp_path / "server"), ca.pem))
    limit_data(s, data_bytes(s) + 2 * MB)
    s.expected_status = 1

    def accepts_tls():
        try:
            with socket.create_connection(split_address(s.ready[listener][0]), TIMEOUT_S) as sock, ca.wrap(sock):
                return True
        except OSError:
            return False

    with RespClient(s.unix_path) as client, contextlib.suppress(Closed, ConnectionError):
        for port in range(1, 1000):
            padding = [word for key in "abcd" for word in ("META", key, "x" * 4000)]
            assert not isinstance(client.call("REGISTER", "web", "10.0.0.1", port, *padding), Error)
            if not accepts_tls():
                break
    wait_until(lambda: not accepts_tls() and not s.is_running(), what="the server exits")
    assert s.log().count("event=out_of_memory") == 1


# ── floods ──

def flood(stack, address, count, requests, wrap=None):
    """Opens `count` connections from 250 addresses. They take turns to send one of `requests`, and never read."""
    for n in range(count):
        sock = stack.enter_context(socket.socket())
        if wrap is None:
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 2048)
        sock.bind((f"127.1.{n % 250}.1", 0))
        sock.settimeout(TIMEOUT_S)
        sock.connect(split_address(address))
        with contextlib.suppress(OSError):  # The server may have closed it for another.
            if wrap is not None:
                sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                sock = stack.enter_context(wrap(sock))
                sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 2048)  # Any earlier, it delays the handshake.
            sock.setblocking(False)
            sock.send(requests[n % len(requests)])


def flood_udp(s):
    with s.dns.udp_socket() as sock:
        for n in range(10000):
            name = f"n{n}.example.org" if n % 2 else s.name(f"n{n}")
            sock.send(dns.message.make_query(name, "A").to_wire())


def large_dns_requests(s):
    query = dns.message.make_query(s.name("all", "web"), "SRV").to_wire()
    return b"\xff\xff" + bytes(65000), (struct.pack("!H", len(query)) + query) * 2000


HALF_A_REQUEST = b"*2\r\n$4\r\nPING\r\n$250000\r\n"
REGISTRY_REQUESTS = HALF_A_REQUEST + bytes(240000), HALF_A_REQUEST + bytes(16000), encode("LIST", "web") * 10
HTTP_REQUESTS = (b"PUT /v1/agent/service/register HTTP/1.1\r\nHost: localhost\r\nContent-Length: 500000\r\n\r\n" +
                 bytes(490000),
                 b"GET /v1/health/service/web?pretty HTTP/1.1\r\nHost: localhost\r\n\r\n" * 10,
                 b"GET /v1/events HTTP/1.1\r\nHost: localhost\r\n\r\n")


def start_limited(server, stack, limit, options):
    upstream = stack.enter_context(Upstream())
    s = server(options={"forward.upstreams": upstream.address, **options})
    limit_data(s, limit)
    for n in range(500):
        s.call("REGISTER", "web", f"10.0.{n // 250}.{n % 250 + 1}", 80)
    return s


def assert_serves(s):
    assert s.redis_unix().execute_command("REGISTER", "db", "10.0.9.1", 5432)
    assert s.query_records(s.name("db"), tcp=True) == ["10.0.9.1"]
    assert "out_of_memory" not in s.log()


@pytest.mark.costly
@pytest.mark.extended
@pytest.mark.descriptors(13000)
def test_floods_on_all_ports_fit_the_stated_limit(server):
    with contextlib.ExitStack() as stack:
        s = start_limited(server, stack, int(1.6 * GB), {"server.workers": 1, "registry.clients": 2000})
        flood(stack, s.ready["registry"][0], 2500, REGISTRY_REQUESTS)
        flood(stack, s.http, 2500, HTTP_REQUESTS)
        flood(stack, s.ready["dns"][0], 2500, large_dns_requests(s))
        flood_udp(s)
        assert_serves(s)


def test_unread_responses_for_envoy_keep_no_parsed_request(server):
    s = server()
    with s.redis().pipeline(transaction=False) as pipeline:
        for n in range(5000):
            pipeline.execute_command("REGISTER", "web", "10.0.0.1", n + 1)
        pipeline.execute()
    limit_data(s, data_bytes(s) + 200 * MB)
    body = json.dumps({"resource_names": ["web"], "node": [{}] * 150000}, separators=(",", ":"))
    with contextlib.ExitStack() as stack:
        for _ in range(15):
            sock = stack.enter_context(socket.socket())
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 2048)
            sock.settimeout(TIMEOUT_S)
            sock.connect(split_address(s.http))
            sock.sendall(f"POST /v3/discovery:endpoints?pretty HTTP/1.1\r\nHost: localhost\r\n"
                         f"Content-Length: {len(body)}\r\n\r\n{body}".encode())
            assert sock.recv(12) == b"HTTP/1.1 200"
        assert_serves(s)


@pytest.mark.soak
@pytest.mark.seconds(900)
@pytest.mark.descriptors(16000)
def test_floods_with_tls_fit_the_stated_limit(server, tmp_path):
    ca = Authority(tmp_path, "ca")
    spare_files = resource.getrlimit(resource.RLIMIT_NOFILE)[0] - 11000
    with contextlib.ExitStack() as stack:
        s = start_limited(server, stack, 6 * GB, tls_options(*ca.issue(tmp_path / "server"), ca.pem) |
                          {"server.workers": 2, "registry.tls_mode": "prefer"})
        # Filling the kernel's buffers with listings costs the server far more time.
        mostly_incomplete = REGISTRY_REQUESTS[1:] + REGISTRY_REQUESTS[1:2] * 8
        flood(stack, s.ready["registry"][0], min(spare_files, 30000), mostly_incomplete, ca.wrap)
        flood(stack, s.ready["registry"][0], 5000, [HUGE_CLIENT_HELLO])
        flood(stack, s.ready["https"][0], 2500, HTTP_REQUESTS, ca.wrap)
        flood(stack, s.ready["dns"][0], 2500, large_dns_requests(s))
        flood_udp(s)
        assert_serves(s)


@pytest.mark.extended
@pytest.mark.descriptors(17000)
def test_oversized_handshakes_are_limited_but_ordinary_ones_are_not(server, tmp_path):
    ca = Authority(tmp_path, "ca")
    s = server(options=tls_options(*ca.issue(tmp_path / "server"), ca.pem))
    admin = s.redis_unix()
    with contextlib.ExitStack() as stack:
        for _ in range(50):
            sock = stack.enter_context(socket.create_connection((s.registry_host, s.registry_port), TIMEOUT_S))
            sock.sendall(ca.client_hello())
            assert sock.recv(1)
        assert admin.info("clients")["buffered_bytes"] < 500000  # The first one pays for OpenSSL's initialization.
        limit_data(s, data_bytes(s) + 350 * MB)
        flood(stack, s.ready["registry"][0], 2500, [HUGE_CLIENT_HELLO])
        wait_until(lambda: admin.info("clients")["buffer_evictions_total"] > 1000, what="the excess is closed")
        with ca.wrap(socket.create_connection((s.registry_host, s.registry_port), TIMEOUT_S)) as client:
            client.sendall(encode("PING"))
            assert client.recv(100) == b"+PONG\r\n"


def test_the_tags_that_a_listing_remembers_count_as_buffers(server):
    s = server()
    with s.redis().pipeline(transaction=False) as pipeline:
        for n in range(500):
            tags = [word for k in range(100) for word in ("TAG", f"route={n}-{k}-{'x' * 200}")]
            pipeline.execute_command("REGISTER", "web", "10.0.0.1", n + 1, *tags)
        pipeline.execute()
    with contextlib.ExitStack() as stack:
        sock = stack.enter_context(socket.create_connection(split_address(s.http), TIMEOUT_S))
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 100000)
        sock.sendall(b"GET /v1/catalog/services HTTP/1.1\r\nHost: localhost\r\n\r\n")
        assert len(stack.enter_context(sock.makefile("rb")).read(3 * MB)) == 3 * MB
        assert s.call("INFO")["http_buffered_bytes"] > 100000
    wait_until(lambda: s.call("INFO")["http_buffered_bytes"] == 0)
