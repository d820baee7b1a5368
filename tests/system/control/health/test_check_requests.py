"""What probes send, where they connect and how they judge the response, for native and Consul definitions."""

import contextlib
import itertools
import json
import socket
import ssl
import subprocess

import pytest

from http_client import register
from listing import check, instance, state
from ports import free_port
from scripted_target import ScriptedTarget
from waiting import TIMEOUT_S, wait_until

IDS = (f"i{n}" for n in itertools.count())

# The verdicts of Consul 1.7.3, by the part of the URL after the port.
CONSUL_VERDICTS = {
    "passing": ["", "?a=b", "#top", "/200/a b/é", "/204", "/299", "/200?delay=3", "/200?hops=9", "/200?fault=short",
                "/200?fault=endless", "/302?to=200/a%20b", *(f"/{n}?to=/200" for n in (301, 302, 303, 307, 308))],
    "warning": ["/429", "/302?to=/429"],
    "critical": ["/304", "/300?to=/200", "/302", "/302?to=/500", "/200?hops=10", "/401", "/500?fault=endless",
                 "/302?to=file:///etc/passwd", "/302?to=ftp://127.0.0.1/", "/302?to=http://["],
}


@pytest.fixture(scope="module")
def certificate(tmp_path_factory):
    directory = tmp_path_factory.mktemp("tls")
    files = str(directory / "cert.pem"), str(directory / "key.pem")
    subprocess.run(["openssl", "req", "-x509", "-newkey", "ed25519", "-nodes", "-subj", "/CN=test", "-out", files[0],
                    "-addext", "subjectAltName=DNS:web.test,DNS:localhost", "-keyout", files[1]],
                   check=True, capture_output=True)
    return files


@pytest.fixture
def s(server, certificate):
    return server(options={"health.ca_file": certificate[0]})


@pytest.fixture
def t():
    with ScriptedTarget() as target:
        yield target


def result(s, id):
    wait_until(lambda: check(s, "web", id)[1], what="the first probe has ended")
    return check(s, "web", id)


def start_native(s, spec, timeout="20s", address="127.0.0.1"):
    id = next(IDS)
    s.call("REGISTER", "web", address, 9, "ID", id, "TTL", 0, "CHECK", f"{spec} interval=1h timeout={timeout}")
    return id


def native(s, spec, **more):
    return result(s, start_native(s, spec, **more))


def consul(s, address="127.0.0.1", **fields):
    id = next(IDS)
    assert register(s, "web", ID=id, Address=address, Port=9, Check={"Interval": "1h", **fields}) == 200
    return result(s, id)


def test_consul_verdicts(s, t):
    for verdict, paths in CONSUL_VERDICTS.items():
        for path in paths:
            assert consul(s, HTTP=f"http://{t.endpoint}{path}")[0] == verdict, path
    assert consul(s, HTTP=f"http://{t.endpoint}/302?to=/200", DisableRedirects=True)[0] == "critical"
    assert consul(s, HTTP=f"http://{t.endpoint}/429;body=abcdef", OutputMaxSize=3) == ("warning", "HTTP 429: abc")


def test_native_verdicts(s, t):
    for spec, *expected in [
        ("204", "passing", "HTTP 204"),
        ("204 expect=200", "critical", "HTTP 204, expected 200"),
        ("429", "warning", "HTTP 429"),
        ("429 warn=503", "warning", "HTTP 429"),
        ("429 expect=2xx", "critical", "HTTP 429, expected 2xx"),
        ("429 expect=2xx warn=429", "warning", "HTTP 429"),
        ("429 expect=200,429", "passing", "HTTP 429"),
        ("302?to=/200", "critical", "HTTP 302, expected 2xx (add redirects=3 to follow it)"),
        ("204 expect=200,204", "passing", "HTTP 204"),
        ("404 expect=2xx,4xx", "passing", "HTTP 404"),
        ("503;body=busy warn=5xx", "warning", "HTTP 503: busy"),
        ("200?hops=2 redirects=2", "passing", "HTTP 200"),
        ("200?hops=3 redirects=2", "critical", "too many redirects"),
        ('200?pad=40000&body=%00is++up match="is  up"', "passing", "HTTP 200"),
        (f"200?pad=16500&body=up match={'.' * 900}up", "passing", "HTTP 200"),  # spans two reads
        ("200;body=down match=up", "critical", "HTTP 200, expected a matching body: down"),
        ("302?to=/200&body=up match=up redirects=1", "critical", "HTTP 200, expected a matching body"),
        ("200?fault=endless match=up", "critical", "HTTP 200, expected a matching body: " + "x" * 255),
        ("500;body=a%00%1b%ff%c2%9b%0a%c3%a9", "critical", "HTTP 500, expected 2xx: a???? é"),
    ]:
        assert native(s, f"http://{t.endpoint}/{spec}") == tuple(expected), spec


def test_malformed_response_header(s):
    bad = "critical", "the response header is incomplete or too large"
    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.settimeout(TIMEOUT_S)

        def verdict(response):
            id = start_native(s, f"http://:{listener.getsockname()[1]}/ mode=consul")
            with listener.accept()[0] as connection, contextlib.suppress(ConnectionError):
                connection.recv(4096)
                connection.sendall(b"HTTP/1.1 " + response)
            return result(s, id)

        assert verdict(b"200 OK\r\n") == verdict(b"103 Hints\r\n\r\nHTTP/1.1 200 OK\r\n") == bad
        assert verdict(b"500 Error\r\nX: " + b"x" * 200000)[0] == "critical"
        assert verdict(b"200 OK\r\nTransfer-Encoding: chunked\r\n\r\n0\r\nX: trailer\r\n\r\n")[0] == "passing"


def test_invalid_target_is_rejected(s):
    for host in "10.0.0.256", "10.0.1", "1.2.3.4.5", "010.0.0.1", "a..b", "a-.b", "a" * 64, "[1:2]", "[:::]", "8080":
        for fields in {"HTTP": f"http://{host}/"}, {"TCP": f"{host}:1"}, {"UDP": f"{host}:1"}, {"GRPC": f"{host}:1"}, \
                {"HTTP": "https://localhost:1/", "TLSServerName": host}:
            assert register(s, "web", Check={"Interval": "1h", **fields}) == 400, fields
    for port, spec, message in (9, "http://a..b/", "a host name"), (0, "tcp://", "the instance has none"):
        assert message in s.cli("register", "web", "127.0.0.1", port, "--check", spec, check=False).stderr
    for name in "web.test.", "_gateway", "10.0.0.1", "3com":
        start_native(s, f"tls://[::ffff:127.0.0.1] sni={name}")


def test_invalid_target_does_not_block_a_restore(server):
    s, other = server(), server()
    start_native(s, "tcp://[::1]")
    good = start_native(s, "tcp://")
    backup = s.cli("backup", "-").stdout.replace("[::1]", "[1:2]")
    assert "[1:2]" in other.cli("restore", "-", stdin=backup, check=False).stderr
    assert instance(other, "web", good)


def test_request_is_the_same_through_every_interface(server, t):
    url = f"http://me:p%40ss@{t.endpoint}/"
    fields = {"http": url, "method": "PUT", "body": '{"a":  "é\\"}\n',
              "header": {"Host": ["web.test"], "X-Two": ["a b", "c"], "X-Empty": [""]}}
    spec = url + r' method=PUT body="{\"a\":  \"\xc3\xa9\\\"}\n" header=Host:web.test header="X-Two: a b"' \
        " header=X-Two:c header=X-Empty:"
    service = {"name": "web", "id": "file", "address": "127.0.0.1", "port": 9, "check": {**fields, "interval": "1h"}}
    s = server(files={"web.json": json.dumps({"service": service})}, options={"registry.services_dir": "{directory}"})
    s.cli("register", "web", "127.0.0.1", 9, "--id", "cli", "--check", f"{spec} interval=1h timeout=20s")
    assert {result(s, "file"), result(s, "cli"), native(s, spec), consul(s, **fields)} == {("passing", "HTTP 200")}
    for r in t.requests:
        assert (r.method, r.body.decode(), r.headers["Content-Type"]) == ("PUT", fields["body"], None)
        assert {name: r.headers.get_all(name) for name in fields["header"]} == fields["header"]
        assert r.headers["Authorization"] == "Basic bWU6cEBzcw=="
    for method in "HEAD", "POST", "GET", "OPTIONS":  # These probes reuse the libcurl handles of the ones above.
        assert consul(s, HTTP=f"http://{t.endpoint}/?body=ok", Method=method)[0] == "passing"
        r = t.requests[-1]
        assert (r.method, r.body, r.headers["Authorization"], r.headers["X-Two"]) == (method, b"", None, None)


@pytest.mark.invariant
def test_secrets_stay_with_their_origin(s, t):
    def sent(target, path):
        assert consul(s, HTTP=f"http://u:p@{t.endpoint}/{path}", Method="POST", Body="b",
                      Header={"Cookie": ["c"], "X-Key": ["k"]})[0] == "passing"
        r = target.requests[-1]
        return r.method, r.body, sum(name in r.headers for name in ("Authorization", "Cookie", "X-Key"))

    with ScriptedTarget() as other:
        assert sent(t, "307?to=/200") == ("POST", b"b", 3)
        assert sent(t, f"302?to=http://{t.endpoint}/200") == ("GET", b"", 3)
        assert sent(t, f"302?to=http://localhost:{t.port}/200") == ("GET", b"", 0)
        assert sent(other, f"307?to=//{other.endpoint}/200") == ("POST", b"", 0)
        assert sent(t, f"302?to=http://{other.endpoint}/302?to=http://{t.endpoint}/200") == ("GET", b"", 0)


@pytest.mark.invariant
def test_secrets_stay_out_of_output_and_logs(s, t):
    for query, end in [("echo=Authorization", "*" * 16), ("echo=X-Key", ": *******"), ("echo=X-Key&pad=250", ".*****")]:
        assert native(s, f"http://user:hunter2@{t.endpoint}/500?{query} header=X-Key:hunter3")[1].endswith(end)
    s.wait_log("HTTP 500", count=3)
    assert "hunte" not in s.log()


def test_tls(s, t, certificate):
    with ScriptedTarget(certificate=certificate) as secure:
        for fields in {"TCP": secure.endpoint, "TCPUseTLS": True}, {"HTTP": f"https://{secure.endpoint}/?hops=1"}, \
                {"HTTP": f"http://{t.endpoint}/302?to=https://{secure.endpoint}/"}:
            assert consul(s, **fields, TLSSkipVerify=True)[0] == "passing"
            assert consul(s, **fields)[0] == "critical"
            assert consul(s, **fields, TLSServerName="other.test")[0] == "critical"
            assert (consul(s, **fields, TLSServerName="web.test")[0], secure.names[-1]) == ("passing", "web.test")
        assert {r.headers["Host"] for r in secure.requests} == {secure.endpoint}
        assert native(s, f"tls://:{secure.port} sni=web.test") == ("passing", "connected")
    assert consul(s, TCP=t.endpoint, TCPUseTLS=True, TLSSkipVerify=True, Timeout="1s")[0] == "critical"


def test_udp(s):
    assert consul(s, UDP=f"localhost:{free_port()}") == ("critical", "connection refused")
    with socket.socket(type=socket.SOCK_DGRAM) as udp:
        udp.bind(("127.0.0.1", 0))
        udp.settimeout(TIMEOUT_S)
        port = udp.getsockname()[1]
        for response, verdict in (b"\0pong", "passing"), (b"", "critical"):
            id = start_native(s, rf'udp://:{port} body="\x00ping" match=pong')
            datagram, sender = udp.recvfrom(100)
            udp.sendto(response, sender)
            assert (datagram, result(s, id)[0]) == (b"\0ping", verdict)
        assert consul(s, UDP=f"127.0.0.1:{port}", Timeout="200ms") == ("passing", "no response")
        assert native(s, f"udp://:{port} match=pong", timeout="200ms") == ("critical", "no response")


@pytest.mark.parametrize("target", ["tcp://:{}", "tcp://localhost:{}", "tls://:{} sni=web.test"])
def test_stream_with_body_and_match(s, certificate, target):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(*certificate)
    match, mismatch = ("passing", "response received"), ("critical", "the response does not match")
    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.settimeout(TIMEOUT_S)

        def verdict(options, request, *parts, closes=False, timeout="20s"):
            id = start_native(s, f"{target.format(listener.getsockname()[1])} {options}", timeout)
            connection = listener.accept()[0]
            if target.startswith("tls"):
                connection = context.wrap_socket(connection, server_side=True)
            with connection:
                if request:
                    assert connection.recv(100) == request
                for part in parts:
                    connection.sendall(part)
                    s.call("PING")  # The server reads this part before the next one.
                if closes:
                    connection.shutdown(socket.SHUT_WR)
                return result(s, id)

        assert verdict(r'body="\x00ping" match="po\x00ng"', b"\0ping", b"\0p", b"o\0", b"ng!") == match
        assert verdict("match=hello", b"", b"." * (65536 - 5), b"hello") == match
        assert verdict("match=hello", b"", b"." * (65536 - 4), b"hello") == mismatch
        assert verdict("match=hello", b"", b"bye", closes=True) == mismatch
        assert verdict("match=hello", b"", closes=True) == ("critical", "connection closed by peer")
        assert verdict("match=hello", b"", b"bye", timeout="1s") == mismatch
        assert verdict("match=hello", b"", timeout="1s") == ("critical", "timeout after 1s")
        assert verdict("body=ping", b"ping") == ("passing", "connected")
    assert native(s, f"{target.format(free_port())} match=hello") == ("critical", "connection refused")


def test_tls_check_with_match_verifies_the_certificate(s, certificate):
    with ScriptedTarget(certificate=certificate) as secure:
        spec = rf'tls://{secure.endpoint} body="GET /200 HTTP/1.0\r\n\r\n" match=" 200 "'
        assert native(s, f"{spec} sni=other.test") == ("critical", "invalid peer certificate: hostname mismatch")
        assert native(s, f"{spec} sni=other.test insecure=yes") == ("passing", "response received")


def test_consul_tcp_check_ignores_a_body(s, t):
    assert consul(s, TCP=t.endpoint, Body="ping", Match="pong") == ("passing", "connected")


def test_initial_status(server):
    with socket.create_server(("127.0.0.1", 0)) as silent:
        fields = {"http": f"http://127.0.0.1:{silent.getsockname()[1]}/", "interval": "1h", "timeout": "10m",
                  "status": "passing", "failures_before_critical": 5}
        service = {"name": "web", "id": "file", "address": "127.0.0.1", "port": 9, "check": fields}
        s = server(files={"web.json": json.dumps({"service": service})},
                   options={"registry.services_dir": "{directory}", "store.type": "sqlite",
                            "store.path": "{directory}/db"})
        assert register(s, "web", ID="http", Address="127.0.0.1", Check=fields) == 200
        assert register(s, "web", ID="ttl", Check={"TTL": "1h", "Status": "warning"}) == 200
        assert [state(s, "web", id) for id in ("file", "http", "ttl")] == ["passing", "passing", "warning"]
    assert result(s, "file")[0] == result(s, "http")[0] == "critical"
    s.call("REPORT", "web", "ttl", "critical")
    s.restart()
    assert state(s, "web", "ttl") == "critical"


def test_long_quoted_check_is_preserved(server, cluster, t):
    spec = rf'http://u:p@{t.endpoint}/ header="X-Key: {"k" * 3000}" body="a  \\n\n\"\x00" timeout=20s mode=consul'
    s, c = server(options={"store.type": "sqlite", "store.path": "{directory}/db"}), cluster(nodes=2)
    s.call("REGISTER", "web", "127.0.0.1", 9, "ID", "a", "TTL", 0, "CHECK", spec)
    s.restart()
    static = server(files={"web.json": s.cli("backup", "-").stdout},
                    options={"registry.services_dir": "{directory}"})
    s.cli("backup", s.path("backup.json"))
    c[0].cli("restore", s.path("backup.json"))
    c.wait_answer("web", ["127.0.0.1"])
    for node in s, static, c[1]:
        assert json.loads(node.cli("backup", "-").stdout)["services"][0]["checks"] == [spec]
    assert {r.body for r in t.requests} == {b'a  \\n\n"\0'}


def test_localhost_is_the_host_of_the_instance(server, certificate, start_network):
    here, there = start_network(2)
    with contextlib.ExitStack() as stack:
        with there:
            remote = stack.enter_context(ScriptedTarget(there.address, 80))
            secure = stack.enter_context(ScriptedTarget(there.address, 443, certificate))
        local = stack.enter_context(ScriptedTarget())
        s = server(options={"health.ca_file": certificate[0]})
        for host in "localhost", "LocalHost.", "127.0.0.1", "127.9.9.9", "0.0.0.0", "[::1]", "[::]":
            note = f" (probed {there.address} instead of {host.strip('[]')})"
            assert consul(s, there.address, HTTP=f"http://{host}/?hops=1") == ("passing", "HTTP 200" + note)
            assert remote.requests[-1].headers["Host"] == host
        for kind in "TCP", "UDP", "GRPC":
            assert consul(s, there.address, **{kind: local.endpoint}) == (
                "critical", f"connection refused (probed {there.address} instead of 127.0.0.1)")
        assert consul(s, there.address, HTTP="http://127.0.0.1/302?to=https://localhost/")[0] == "passing"
        assert secure.names == ["localhost"]
        assert consul(s, here.address, TCP=local.endpoint) == ("passing", "connected")
        assert native(s, f"tcp://{local.endpoint}", address=there.address) == (
            "passing", f"tests the server, not {there.address}: connected")


@pytest.mark.parametrize("target", ["http://{}:9/", "tcp://{}:9", "tcp://{}:9 match=hello", "grpc://{}:9"])
@pytest.mark.parametrize("name", ["localhost", "dual.test"])
def test_closed_port_is_critical_on_a_host_that_lacks_ipv6(lone_host, server, tmp_path, name, target):
    lone_host.run("unshare", "--mount-proc", "sysctl", "-qe", "net.ipv6.conf.lo.disable_ipv6=1")
    (tmp_path / "hosts").write_text(f"127.0.0.1 {name}\n::1 {name}\n")
    s = server(through=lone_host.wrapper)
    assert native(s, target.format(name)) == ("critical", "connection refused")
