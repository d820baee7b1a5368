"""Malformed input and overload on the registration port. The server must reply with an error or close the connection,
keep its memory bounded, and answer the next valid request."""

import os
import random
import resource
import signal
import socket
import threading

import pytest

from memory import MEASURED, resident_kb
from processes import cpu_seconds
from resp_client import Closed, Error, RespClient, encode
from rollcall_server import LEASE_S
from waiting import stays, wait_until
from with_sockets import activated


def connect(s, **kw):
    return RespClient((s.registry_host, s.registry_port), **kw)


def descriptors(pid):
    return len(os.listdir(f"/proc/{pid}/fd"))


def send_until_closed(client, data):
    try:
        client.send_raw(data)
    except OSError:
        pass  # the test has closed the connection


def is_responsive(s):
    return s.redis().ping() and s.redis().execute_command("LIST") is not None


# ── malformed input ──

@pytest.mark.parametrize("noise", [
    b"*1\r\n:4\r\n", b"*x\r\n", b"*-x\r\n", b"*1\r\n$-5\r\n", b"*2\r\n$4\r\nPING\r\nPING\r\n", b"*1\r\n$4\r\nPINGPING",
    b"*" + b"1" * 100, b"*1\r\n$99999999999999999999\r\n", b"*1000000\r\n",
], ids=repr)
def test_framing_error_closes_the_connection(server, noise):
    s = server()
    with connect(s) as c:
        c.send_raw(encode("PING") + noise + encode("PING"))
        assert c.read() == "PONG"
        error = c.read()
        assert isinstance(error, Error) and error.split()[0] in ("BADARG", "LIMIT")
        with pytest.raises(Closed):
            c.read()
    assert is_responsive(s)


@pytest.mark.parametrize("noise", [
    b"REGISTER \"web\n", b"A 'b'c\n", b"*2\r\n$4\r\nPING\r\n$3\r\na\0b\r\n", b"\0\0\0\n", b"\xff\xfe\n",
    b"RENEW \x00 a\n", b"A " * 2000 + b"\n", b"*1\r\n$0\r\n\r\n",
], ids=lambda n: repr(n[:24]))
def test_invalid_request_is_rejected_and_skipped(server, noise):
    s = server()
    with connect(s) as c:
        c.send_raw(noise + encode("PING"))
        assert isinstance(c.read(), Error)
        assert c.read() == "PONG"


@pytest.mark.parametrize("head", [b"POST / HTTP/1.1\r\nHost: 127.0.0.1", b"POST /' HTTP/1.1\r\nHost: a'b",
                                  b'POST /"a"b HTTP/1.0', b"POST /\0 HTTP/1.1", b"Host: a'b"])
def test_http_request_is_rejected(server, head):
    """A web page can make a browser post to a loopback port: the body must not be run."""
    s = server()
    with connect(s) as c:
        c.send_raw(head + b"\r\nContent-Length: 30\r\n\r\nREGISTER evil 10.0.0.1 80\r\n")
        assert "not HTTP" in c.read()
        assert c.is_closed()
    assert s.call("LIST") == []


def test_random_bytes(server):
    s = server()
    rng = random.Random(7)
    for _ in range(300):
        with connect(s) as c:
            try:
                c.send_raw(rng.randbytes(rng.randrange(1, 5000)))
                c.socket.shutdown(socket.SHUT_WR)
            except OSError:
                continue  # the server had closed already
            assert c.is_closed()
    assert is_responsive(s)


# ── oversized requests and floods ──

def test_inline_request_of_a_mebibyte(server):
    s = server()
    with connect(s) as c:
        c.send_raw(b"REGISTER " + b"x" * (1 << 20) + b"\nPING\n")
        error = c.read()
        assert error.startswith("LIMIT the request is longer than 262144 bytes")
        with pytest.raises(Closed):
            c.read()
    assert is_responsive(s)


def test_argument_of_a_mebibyte_is_rejected(server):
    s = server()
    with connect(s) as c:
        c.send("REGISTER", "x" * (1 << 20))
        assert c.read().startswith("LIMIT ")
        assert c.is_closed()
    assert is_responsive(s)


@pytest.mark.parametrize("limit, item", [
    (256, lambda i: ("TAG", f"t{i}")),
    (128, lambda i: ("META", f"k{i}", "v")),
    (15, lambda i: ("META", f"k{i}", "v" * 4090)),
    (64, lambda i: ("PORT", f"p{i}", 1 + i)),
    (64, lambda i: ("CHECK", f"ttl {1 + i}m")),
], ids=["tags", "metadata", "metadata_bytes", "ports", "checks"])
def test_limits_of_an_instance(server, limit, item):
    def register(n):
        return c.call("REGISTER", "web", "10.0.0.1", 80, "ID", "a", *(word for i in range(n) for word in item(i)))

    with connect(server()) as c:
        assert register(limit)[0] == "a"
        assert register(limit + 1).startswith("LIMIT ")


def test_request_just_below_the_size_limit(server):
    s = server()
    with connect(s) as c:
        assert c.call("PING", "x" * 262000) == "x" * 262000
        assert c.call("RENEW", "x" * 1000, "a").startswith("BADARG ")


@pytest.mark.extended
def test_million_pipelined_errors(server):
    s = server(env=MEASURED)
    n = 1000000
    before = resident_kb(s.pid)
    with connect(s) as c:
        sender = threading.Thread(target=c.send_raw, args=(b"X\n" * n,))
        sender.start()
        received, size = 0, 0
        line = None
        while received < n:
            data = c.socket.recv(1 << 20)
            assert data
            line = line or data.split(b"\r\n")[0]
            received += data.count(b"\r\n")
            size += len(data)
        sender.join()
        assert line == b'-BADARG unknown command "X"; HELP lists the commands'
        assert size == n * (len(line) + 2)
        c.send("PING")
        assert c.read() == "PONG"
    assert resident_kb(s.pid) - before < 8000
    assert is_responsive(s)


def test_backpressure_on_a_client_that_does_not_read(server):
    """The server buffers a bounded amount and stops reading. Replies arrive in order once the client reads."""
    s = server(env=MEASURED)
    s.call("REGISTER", "web", "10.0.0.1", 80, "ID", "a", "TTL", "1h")
    n = 200000
    before = resident_kb(s.pid)
    with connect(s, receive_buffer=4096) as c:
        request = b"RENEW web a\nPING\nLIST\n"
        sender = threading.Thread(target=send_until_closed, args=(c, request * n))
        sender.start()
        wait_until(lambda: s.redis().info("clients")["requests_total"] > 1000, what="the server is processing requests")
        count, observer = [], s.redis()  # a new connection may send requests of its own

        def is_stuck():
            count.append(observer.info("clients")["requests_total"])
            return len(count) > 20 and count[-1] - count[-21] == 20  # our own INFO requests
        wait_until(is_stuck, what="the server stops reading")
        assert resident_kb(s.pid) - before < 8000
        assert is_responsive(s)
        for _ in range(n // 100):
            assert c.read() == 3600
            assert c.read() == "PONG"
            assert c.read()[0][1] == "web"
        c.socket.shutdown(socket.SHUT_RDWR)
        sender.join()


@pytest.mark.extended
def test_a_slow_link_does_not_accumulate_sent_output(server):
    """The send buffer is as small as on a slow link, so the server always has some output waiting."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 16384)
        s = server(registry=f"127.0.0.1:{listener.getsockname()[1]}", env=MEASURED, **activated(listener))
    word = "x" * 1000
    n = 40000  # Together, the replies exceed the reply limit of 32 MiB.
    before = resident_kb(s.pid)
    with connect(s, receive_buffer=4096) as c:
        sender = threading.Thread(target=send_until_closed, args=(c, encode("PING", word) * n))
        sender.start()
        for i in range(n):
            assert c.read() == word
            if i % 1000 == 0:
                assert resident_kb(s.pid) - before < 8000
        sender.join()


def test_expensive_requests_do_not_starve_other_clients(server):
    """Each LIST takes milliseconds, and each connection pipelines ten thousand of them."""
    s = server()
    p = s.redis().pipeline(transaction=False)
    for i in range(2000):
        p.execute_command("REGISTER", f"web{i}", "10.0.0.1", 80, "TTL", "2s" if i == 0 else "1h")
    p.execute()
    floods = [connect(s) for _ in range(4)]
    senders = [threading.Thread(target=send_until_closed, args=(c, b"LIST\n" * 10000)) for c in floods]
    for t in senders:
        t.start()
    for t in senders:
        t.join()
    requests_before = s.redis().info("clients")["requests_total"]
    for _ in range(20):
        with connect(s) as c:
            assert c.call("PING") == "PONG"
    # The PINGs were answered before any flood had finished.
    assert s.redis().info("clients")["requests_total"] < requests_before + 10000
    wait_until(lambda: s.query_records("web0.service.local") == [], what="leases expire during the flood")
    assert requests_before < 40000, "the flood finished too early to affect other clients"
    for c in floods:
        c.close()


@pytest.mark.extended
@pytest.mark.costly
def test_list_over_the_reply_limit_is_streamed(server):
    """A slow reader uses bounded memory, does not block other clients, and gets its replies in order."""
    s = server(options={"registry.max_instances": 100000}, env=MEASURED)
    n = 50000
    p = s.redis().pipeline(transaction=False)
    for i in range(n):
        p.execute_command("REGISTER", "web", "10.0.0.1", 80, "ID", f"i{i}", "TTL", "1h")
    p.execute()
    before = resident_kb(s.pid)
    with connect(s) as slow, connect(s) as other:
        slow.send_raw(encode("LIST", "web") + encode("PING", "after"))
        assert other.call("PING") == "PONG"
        assert resident_kb(s.pid) - before < 4096
        assert other.call("DEREGISTER", "web", f"i{n - 1}") == 1
        items = slow.read()
        assert len(items) == n and items[-1] is None
        assert [item[1] for item in items[:-1]] == [f"i{i}" for i in range(n - 1)]
        assert slow.read() == "after"


def test_replies_keep_the_order_over_twenty_thousand_requests(server):
    s = server()
    n = 5000
    with connect(s) as c:
        out = b"".join(encode("REGISTER", "web", "10.0.0.1", 1 + i, "ID", f"i{i}") + encode("PING", f"p{i}") +
                       encode("RENEW", "web", f"i{i}") + b"NOSUCHVERB\n" for i in range(n))
        sender = threading.Thread(target=c.send_raw, args=(out,))
        sender.start()
        for i in range(n):
            assert c.read()[0] == f"i{i}"
            assert c.read() == f"p{i}"
            assert c.read() == LEASE_S
            assert c.read().startswith("BADARG unknown command")
        sender.join()


def test_fragmented_requests(server):
    s = server()
    with connect(s) as c:
        for byte in encode("REGISTER", "web", "10.0.0.1", 80, "ID", "a"):
            c.send_raw(bytes([byte]))
        assert c.read()[0] == "a"
        for part in (b"RENEW", b" web", b" a\r", b"\nPI", b"NG\n"):
            c.send_raw(part)
        assert c.read() == LEASE_S
        assert c.read() == "PONG"


# ── connection limits ──

@pytest.mark.extended
@pytest.mark.descriptors(17000)
def test_ten_thousand_idle_connections(server):
    n = 10000
    s = server(options={"registry.clients": n + 10, "dns.tcp_clients": 10, "health.max_probes": 10}, env=MEASURED)
    before = resident_kb(s.pid)
    idle = []
    try:
        for i in range(n):
            c = socket.create_connection((s.registry_host, s.registry_port))
            idle.append(c)
            if i % 2:
                c.send(b"PING\r\nREN")
        wait_until(lambda: s.redis().info("clients")["connected_clients"] == n + 1)
        assert (resident_kb(s.pid) - before) / n < 2  # KiB per connection
        before = cpu_seconds(s.pid)
        s.call("REGISTER", "web", "10.0.0.1", 80)
        assert s.query_records("web.service.local") == ["10.0.0.1"]
        assert cpu_seconds(s.pid) - before < 1
        assert all(c.recv(100) == b"+PONG\r\n" for c in idle[1::500])
    finally:
        for c in idle:
            c.close()
    wait_until(lambda: s.redis().info("clients")["connected_clients"] < 5)
    assert is_responsive(s)


def test_client_limit_is_enforced(server):
    s = server(options={"registry.clients": 5})
    clients = [connect(s) for _ in range(5)]
    assert all(c.call("PING") == "PONG" for c in clients)
    with connect(s) as c, connect(s):  # the reserve holds one connection
        assert c.read().startswith("LIMIT too many clients")
        assert c.is_closed()
    clients.pop().close()
    wait_until(lambda: accepts_client(s), what="a connection slot is free")
    for c in clients:
        assert c.call("PING") == "PONG"
        c.close()


def test_unauthenticated_connections_are_evicted(server, tmp_path):
    (tmp_path / "password").write_text("secret-1\n")
    (tmp_path / "password").chmod(0o600)
    s = server(options={"registry.clients": 5, "registry.password_file": tmp_path / "password"})
    with connect(s) as known:
        assert known.call("AUTH", "secret-1") == "OK"
        silent = [connect(s) for _ in range(10)]
        assert silent[0].is_closed() and silent[5].is_closed()
        assert known.call("REGISTER", "web" * 2000, "10.0.0.1", 80).startswith("BADARG ")  # within the size limit
        assert silent[-1].call("AUTH", "x" * 5000).startswith("LIMIT ")
        with connect(s) as c:
            assert c.call("AUTH", "secret-1") == "OK" and c.call("PING") == "PONG"
        for c in silent:
            c.close()


def test_descriptor_exhaustion_rejects_clients(server):
    """New clients get an error instead of hanging, and are accepted again once descriptors are free."""
    s = server()
    assert accepts_client(s)
    wait_until(lambda: s.redis().info("clients")["connected_clients"] == 1)
    limit = descriptors(s.pid) + 20
    resource.prlimit(s.pid, resource.RLIMIT_NOFILE, (limit, limit))
    clients = []
    with pytest.raises(AssertionError, match="LIMIT the server has no more file descriptors"):
        for _ in range(40):
            clients.append(connect(s))
            reply = clients[-1].call("PING")
            assert reply == "PONG", reply
    assert 15 <= len(clients) <= 22
    for _ in range(50):
        with connect(s) as c:
            assert c.read().startswith("LIMIT ")
    assert clients[0].call("PING") == "PONG"
    for c in clients[1:]:
        c.close()
    wait_until(lambda: accepts_client(s), what="new clients are accepted again")


def test_loss_of_the_spare_descriptor(server):
    """Another thread may take the spare descriptor. The listeners must not spin, and must reacquire it."""
    s = server()
    assert accepts_client(s)
    resource.prlimit(s.pid, resource.RLIMIT_NOFILE, (3, descriptors(s.pid) + 100))
    host, port = s.http.rsplit(":", 1)
    for address in (s.registry_host, s.registry_port), (host, int(port)):
        with socket.create_connection(address):
            begin = cpu_seconds(s.pid)
            stays(lambda: cpu_seconds(s.pid) - begin < 0.3, 1)
    resource.prlimit(s.pid, resource.RLIMIT_NOFILE, (descriptors(s.pid) + 20,) * 2)
    wait_until(lambda: accepts_client(s))
    clients = [connect(s) for _ in range(40)]
    assert clients[-1].read().startswith("LIMIT the server has no more")
    for c in clients:
        c.close()


@pytest.mark.ipv6
def test_every_listener(server):
    s = server(registry="127.0.0.1:0,[::1]:0")
    addresses = s.ready["registry"]
    assert len(addresses) == 3
    for address in addresses:
        if address.startswith("unix:"):
            where = address[len("unix:"):]
        else:
            host, port = address.rsplit(":", 1)
            where = (host.strip("[]"), int(port))
        with RespClient(where) as c:
            assert c.call("PING", address) == address


def test_limits_change_on_reload(server):
    s = server(dev=False, config="[server]\n[dns]\n[registry]\nclients = 3\n")
    clients = [connect(s) for _ in range(3)]
    assert all(c.call("PING") == "PONG" for c in clients)
    with connect(s) as c, connect(s):  # the reserve holds one connection
        assert c.read().startswith("LIMIT too many clients")
    s.write("rollcalld.conf", "[registry]\nclients = 50\nlease_max = 1h\n")
    s.signal(signal.SIGHUP)
    s.wait_log("event=reloaded")
    clients += [connect(s) for _ in range(10)]
    assert all(c.call("PING") == "PONG" for c in reversed(clients))
    assert clients[0].call("REGISTER", "web", "10.0.0.1", 80, "TTL", "2h").startswith("BADARG TTL")
    for c in clients:
        c.close()


def accepts_client(s):
    with connect(s) as c:
        try:
            return c.call("PING") == "PONG"
        except (Closed, ConnectionError):
            return False


def test_connections_leak_no_descriptors(server):
    s = server()
    s.call("REGISTER", "first", "10.0.0.1", 0)  # The first write opens the socket that identifies local users.
    before = descriptors(s.pid)
    for i in range(2000):
        c = connect(s)
        if i % 3 == 0:
            c.send("REGISTER", "web", "10.0.0.1", 80)
        elif i % 3 == 1:
            c.send("WATCH")
        c.close()
    wait_until(lambda: descriptors(s.pid) <= before, what="all descriptors are closed")
    assert is_responsive(s)


def test_clean_shutdown_with_connected_clients(server):
    s = server()
    clients = [connect(s) for _ in range(50)]
    for c in clients[::2]:
        c.call("REGISTER", "web", "10.0.0.1", 80)
        c.call("WATCH")
    clients[1].send_raw(b"*3\r\n$5\r\nREN")
    s.stop()
    assert all(c.is_closed() for c in clients)
