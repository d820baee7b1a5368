"""DNS cookies, response rate limiting (RRL), and access control for remote clients."""

import contextlib
import re
import signal
import subprocess
import threading
import urllib.request

import dns.edns
import dns.message
import dns.rcode
import pytest

from dns_client import DnsClient, extended_error
from ports import free_port
from tools import Tool
from upstream import ADDRESS, ONCE, Upstream, found
from waiting import wait_until

NAME = "web.service.local"
COOKIE = 10
CLIENT_COOKIE = b"\1\2\3\4\5\6\7\10"
OLD, NEW = "0123456789abcdef" * 2, "fedcba9876543210" * 2
REMOTE, REMOTE_ROUTER = "198.51.100.7", "198.51.100.1/24"
LIMITED = {"dns.rate_limit_except": "192.0.2.0/24"}  # Local clients are then subject to rate limiting.
FOREIGN_COOKIE = CLIENT_COOKIE + bytes(16)  # as another server has issued it

KNOT = """server:
    listen: 127.0.0.1@{port}
    rundir: {directory}
database:
    storage: {directory}
mod-cookies:
  - id: shared
    secret: 0x{secret}
template:
  - id: default
    global-module: mod-cookies/shared
"""


def counter(s, name):
    return int(s.call("INFO", "dns")[name])


def cookie_in(answer):
    return next((o.to_wire() for o in answer.options if o.otype == COOKIE), None)


def with_cookie(cookie, name=NAME, **more):
    return dns.message.make_query(name, "A", use_edns=0, options=[dns.edns.GenericOption(COOKIE, cookie)], **more)


def new_cookie(s):
    """Returns the cookie that the server issues in place of another server's."""
    cookie = cookie_in(s.dns.exchange(with_cookie(FOREIGN_COOKIE)))
    assert len(cookie) == 24 and cookie.startswith(CLIENT_COOKIE + b"\1\0\0\0")
    return cookie


def is_valid(s, cookie):
    """Validates a cookie using a query without a question section (RFC 7873 section 5.4)."""
    query = with_cookie(cookie)
    query.question = []
    answer = dns.message.from_wire(s.dns.send_udp(query.to_wire()))
    assert cookie_in(answer)[:8] == cookie[:8] and answer.rcode() in (dns.rcode.NOERROR, dns.rcode.BADCOOKIE)
    return answer.rcode() == dns.rcode.NOERROR


# ── cookies ──

def test_dig_and_kdig_get_cookies(server):
    s = server(options=LIMITED)
    s.call("REGISTER", "web", "10.0.0.1", 80)
    cookie = re.search(r"^; COOKIE: ([0-9a-f]{48}) \(good\)$", s.dns.dig(NAME, "+cookie"), re.M).group(1)
    again = s.dns.dig(NAME, f"+cookie={cookie}")
    assert f"; COOKIE: {cookie[:16]}" in again and "(good)" in again and "10.0.0.1" in again
    assert re.search(r"^;; COOKIE: [0-9A-F]{48}$", s.dns.kdig(NAME, f"+cookie={cookie}"), re.M)
    assert "COOKIE" not in s.dns.dig(NAME, "+nocookie")


@pytest.mark.parametrize("tcp", [False, True], ids=["udp", "tcp"])
@pytest.mark.parametrize("cookie", [CLIENT_COOKIE, FOREIGN_COOKIE], ids=["new", "has-server-cookie"])
def test_exempt_client_gets_a_cookie_only_if_it_has_one(server, cookie, tcp):
    def with_own_cookie(query):
        response = found(query)
        response.use_edns(options=[dns.edns.GenericOption(COOKIE, bytes(24)), dns.edns.EDEOption(0, "kept")])
        return response

    with Upstream(with_own_cookie) as u:
        s = server(options={"forward.upstreams": u.address, **ONCE})
        s.call("REGISTER", "web", "10.0.0.1", 80)
        local, forwarded, cached = (s.dns.exchange(with_cookie(cookie, name), tcp=tcp)
                                    for name in (NAME, "www.example.org", "www.example.org"))
        assert len(u.queries) == 1 and extended_error(forwarded) == (0, "kept")
    for answer in (local, forwarded, cached):
        cookies = [o.to_wire() for o in answer.options if o.otype == COOKIE]
        assert answer.answer and [is_valid(s, c) for c in cookies] == ([] if cookie == CLIENT_COOKIE else [True])


def test_each_server_generates_its_own_secret(server):
    one, other = server(), server()
    assert is_valid(one, new_cookie(one)) and not is_valid(other, new_cookie(one))


def test_shared_secret_rollover(server, tmp_path):
    """Follows the procedure in the manual. At every step, each server accepts the other's cookies."""
    files = [tmp_path / "one", tmp_path / "other"]
    for file in files:
        file.write_text(OLD)
        file.chmod(0o600)
    servers = [server(options={"dns.cookie_secret_file": file}) for file in files]
    first = new_cookie(servers[0])
    for step in (f"{OLD}\n{NEW}\n", f"{NEW}\n{OLD}\n", f"{NEW}\n"):
        for s, file in zip(servers, files):
            before = s.log().count("event=reloaded")
            file.write_text(step)
            s.signal(signal.SIGHUP)
            s.wait_log("event=reloaded", before + 1)
            wait_until(lambda s=s, step=step: is_valid(s, first) == (OLD in step), what="the new secrets are in use")
            cookies = [new_cookie(x) for x in servers]
            assert all(is_valid(x, c) for x in servers for c in cookies), f"{step!r} in {file}"


@pytest.mark.extended
def test_cookies_interoperate_with_knot(server, tmp_path):
    """Different implementations can share a secret (RFC 9018)."""
    tool, port, secret = Tool("knotd"), free_port(), tmp_path / "cookies"
    secret.write_text(OLD)
    secret.chmod(0o600)
    (tmp_path / "knot.conf").write_text(KNOT.format(directory=tmp_path, port=port, secret=OLD))
    s, knot = server(options={"dns.cookie_secret_file": secret}), DnsClient(f"127.0.0.1:{port}")
    process = subprocess.Popen([tool.program, "-c", tmp_path / "knot.conf"], env=tool.env, stdout=subprocess.DEVNULL,
                               stderr=subprocess.DEVNULL)
    try:
        packet = wait_until(lambda: knot.send_udp(with_cookie(CLIENT_COOKIE).to_wire(), timeout=1), what="knotd is up")
        unverified = dns.message.from_wire(packet)
        assert unverified.rcode() == dns.rcode.BADCOOKIE and is_valid(s, cookie_in(unverified))
        assert knot.exchange(with_cookie(new_cookie(s))).rcode() == dns.rcode.REFUSED  # it has no zones
    finally:
        process.kill()
        process.wait()


# ── response rate limiting ──

@pytest.fixture
def strict(server):
    """A server that limits unverified clients, including local ones, to one response per second."""
    s = server(options={"dns.rate_limit": 1, "server.workers": 1, **LIMITED})
    s.call("REGISTER", "web", "10.0.0.1", 80)
    return s


@contextlib.contextmanager
def flood(s):
    """Floods the server from the test's own network. Yields once rate limiting has started."""
    def send():
        with s.dns.udp_socket() as sender:
            while not stopping.wait(0.002):
                sender.send(query)

    query, stopping = dns.message.make_query(NAME, "A").to_wire(), threading.Event()
    sender = threading.Thread(target=send)
    sender.start()
    try:
        s.wait_log("event=rate_limited network=127.0.0.0/24")
        yield
    finally:
        stopping.set()
        sender.join()


def test_flood_gets_truncated_responses(strict):
    with flood(strict):
        wait_until(lambda: counter(strict, "rate_limited") > 100)
    wait_until(lambda: counter(strict, "truncated") == counter(strict, "rate_limited"), what="all queries are answered")
    with urllib.request.urlopen(f"http://{strict.http}/metrics") as page:
        assert int(re.search(r"^rollcall_dns_rate_limited_total (\d+)$", page.read().decode(), re.M).group(1)) > 100


def test_dig_gets_its_answer_during_a_flood(strict):
    """dig retries over TCP without a cookie, and over UDP with one. The first query in each second is not limited, so
    the test repeats until it sees a retry."""
    def run_dig(*options):
        out = strict.dns.dig(NAME, *options)
        assert "\t10.0.0.1\n" in out
        return out

    with flood(strict):
        wait_until(lambda: "Truncated, retrying in TCP mode" in run_dig("+nocookie"))
        wait_until(lambda: "BADCOOKIE, retrying" in run_dig("+cookie"))
        assert counter(strict, "badcookie") > 0


def test_client_with_a_cookie_is_not_rate_limited(strict):
    cookie = cookie_in(strict.dns.exchange(with_cookie(CLIENT_COOKIE)))
    with flood(strict):
        for _ in range(100):
            answer = strict.dns.exchange(with_cookie(cookie))
            assert answer.rcode() == dns.rcode.NOERROR and len(answer.answer) == 1
            cookie = cookie_in(answer)


def test_tcp_client_is_not_rate_limited(strict):
    with flood(strict), strict.dns.tcp() as t:
        for _ in range(100):
            assert len(t.query(NAME).answer) == 1


def test_local_clients_are_not_rate_limited(server):
    s = server(options={"dns.rate_limit": 1, "server.workers": 1})
    s.call("REGISTER", "web", "10.0.0.1", 80)
    assert all(s.query_records(NAME) == ["10.0.0.1"] for _ in range(100)) and counter(s, "rate_limited") == 0


# ── remote clients ──

def test_server_is_not_an_open_resolver(server, start_network):
    """By default, a client outside the server's networks is refused for out-of-zone names. With [dns] allow it is
    refused for all names."""
    server_host, client_host = start_network(2)
    client_host.run("ip", "address", "add", f"{REMOTE}/32", "dev", "eth0")
    server_host.run("ip", "route", "add", REMOTE, "via", client_host.address)
    with Upstream() as u:
        options = {"forward.upstreams": u.address, **ONCE}
        address = f"{server_host.address}:0"
        servers = [server(dns=address, options=options),
                   server(dns=address, options={**options, "dns.allow": "10.77.0.0/24"})]
        for s in servers:
            s.call("REGISTER", "web", "10.0.0.1", 80)
        with client_host:
            for s in servers:
                assert s.query_records("www.example.org") == [ADDRESS] and s.query_records(NAME) == ["10.0.0.1"]
                probe = s.dns.dig("-b", REMOTE, "www.example.org")
                assert "status: REFUSED" in probe and "EDE: 18 (Prohibited)" in probe \
                    and "recursion requested but not available" in probe
            assert "10.0.0.1" in servers[0].dns.dig("-b", REMOTE, NAME, "+short")
            probe = servers[1].dns.dig("-b", REMOTE, NAME)
            assert "status: REFUSED" in probe and "EDE: 18 (Prohibited)" in probe
        assert len(u.queries) == 2
        server_host.run("ip", "address", "add", REMOTE_ROUTER, "dev", "eth0")
        with client_host:  # the client is now in a directly connected network
            wait_until(lambda: ADDRESS in servers[0].dns.dig("-b", REMOTE, "www.example.org"),
                       what="the client is treated as local")
