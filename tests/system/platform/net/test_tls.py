"""TLS for the rollcall protocol and HTTPS: clients, verification, reloads and handshake bursts."""

import contextlib
import http.client
import re
import select
import shlex
import signal
import socket
import ssl

import pytest

from certificates import Authority, openssl, reload, tls_options, write_secret
from cli_process import CliProcess
from dns_client import split_address
from ports import free_ports
from resp_client import RespClient
from waiting import TIMEOUT_S, wait_until

pytestmark = pytest.mark.invariant


@pytest.fixture(scope="module")
def ca(tmp_path_factory):
    return Authority(tmp_path_factory.mktemp("ca"), "first")


@pytest.fixture(scope="module")
def other_ca(tmp_path_factory):
    return Authority(tmp_path_factory.mktemp("ca"), "second")


@pytest.fixture
def options(ca, tmp_path):
    return tls_options(*ca.issue(tmp_path / "server"), ca.pem)


def resp(s, ca):
    c = RespClient((s.registry_host, s.registry_port))
    c.socket = ca.wrap(c.socket)
    return c


def https(s, context):
    return http.client.HTTPSConnection(s.ready["https"][0], timeout=TIMEOUT_S, context=context)


def status(connection):
    connection.request("GET", "/v1/status/leader")
    reply = connection.getresponse()
    reply.read()
    return reply.status


def test_redis_clients(server, options, ca):
    s = server(options=options)
    assert s.redis_cli("--tls", "--cacert", ca.pem, "PING") == "PONG\n"
    pipeline = s.redis(ssl=True, ssl_ca_certs=ca.pem, ssl_check_hostname=True).pipeline(transaction=False)
    for _ in range(30):  # exceeds a TLS record, and in total the socket buffers
        pipeline.echo("x" * 100000)
    assert pipeline.execute() == ["x" * 100000] * 30


@pytest.mark.parametrize("version", [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3])
def test_protocol_versions(server, options, ca, version):
    s, context = server(options=options), ca.context()
    context.maximum_version = version
    assert status(https(s, context)) == 200
    with RespClient((s.registry_host, s.registry_port)) as c:
        c.socket = context.wrap_socket(c.socket, server_hostname="127.0.0.1", suppress_ragged_eofs=False)
        assert c.call("QUIT") == "OK" and c.is_closed()


@pytest.mark.parametrize("listener, request_text", [
    ("registry", "REGISTER {} 10.0.0.1 80\r\n"),
    ("https", "PUT /v1/agent/service/register HTTP/1.1\r\nHost: localhost\r\nContent-Length: 17\r\n\r\n"
              '{{"Name":"{}"}}')], ids=["registry", "https"])
def test_traffic_is_unreadable_and_tampering_ends_the_connection(server, options, ca, listener, request_text):
    s, incoming, outgoing = server(options=options), ssl.MemoryBIO(), ssl.MemoryBIO()
    client = ca.context().wrap_bio(incoming, outgoing, server_hostname="127.0.0.1")

    def complete(operation):
        while True:
            try:
                return operation()
            except ssl.SSLWantReadError:
                sock.sendall(outgoing.read())
                assert incoming.write(sock.recv(65536)) > 0

    with socket.create_connection(split_address(s.ready[listener][0]), TIMEOUT_S) as sock:
        complete(client.do_handshake)
        client.write(request_text.format("intact").encode())
        complete(client.read)
        client.write(request_text.format("forged").encode())
        record = bytearray(outgoing.read())
        assert b"forged" not in record
        record[5 + request_text.format("forged").index("forged")] ^= 1  # A record's header has 5 bytes.
        sock.sendall(record)
        with contextlib.suppress(ConnectionResetError):
            while sock.recv(65536):
                pass
    assert [row[1] for row in s.redis_unix().execute_command("LIST")] == ["intact"]


def test_every_command(server, options, ca, tmp_path):
    s, env, backup = server(options=options), {"ROLLCALL_TLS_CA": str(ca.pem)}, tmp_path / "backup.json"
    commands = ["register --id a --check 'ttl 1h' web 10.0.0.1 80", "renew web a", "report web a passing",
                "pick web", "ls web", "events", "silence web 1m", "export", f"backup {backup}", "drain web a",
                "deregister web a", f"import {backup}", f"restore {backup}", "status", "notify",
                "queries --duration 1ms", "explain web", "set web a --weight 2", "flush", "config show",
                "token list", "alerts", "hosts"]
    for command in commands:
        s.cli(*shlex.split(command), env=env)
    assert "not part of a cluster" in s.cli("forget", "a", env=env, check=False).stderr
    assert s.ready["dns"][0].split(":")[1] in s.cli("doctor", "--snippet", "dnsmasq", env=env).stdout
    with CliProcess(s, "watch", env=env) as watch, \
            CliProcess(s, *"run --service job --port 1 --wait-port 0 -- sleep 600".split(), env=env):
        watch.wait_line("job")
    external = {"agent", "cluster", "resolver"}  # Their own tests use TLS.
    assert set(re.findall(r"^  ([a-z]+) ", s.cli("help").stdout, re.M)) - external == \
        {command.split()[0] for command in commands} | {"doctor", "watch", "run", "forget"}


def test_client_verifies_the_server(server, options, ca, other_ca, tmp_path):
    s = server(options=options)
    by_name = ("-s", f"localhost:{s.registry_port}")

    def error(*args):
        done = s.cli(*args, "ls", check=False)
        assert done.returncode != 0
        return done.stderr

    assert "invalid peer certificate" in error("--tls-ca", other_ca.pem)
    assert "invalid peer certificate" in error("--tls")
    s.cli("--tls", "ls", env={"SSL_CERT_FILE": str(ca.pem)})
    assert "hostname mismatch" in error("--tls-ca", ca.pem, *by_name)
    assert "cannot read the CA file" in error("--tls-ca", tmp_path / "missing")
    assert "requires TLS" in error()
    assert "does not use TLS" in error("--tls-ca", ca.pem, "-s", server().ready["registry"][0])
    s.cli("--tls-ca", ca.pem, "-s", s.unix_path, "ls")
    ca.issue(tmp_path / "server", "DNS:localhost")
    reload(s)
    s.cli("--tls-ca", ca.pem, *by_name, "ls")
    assert "IP address mismatch" in error("--tls-ca", ca.pem)


def test_reload_renews_certificates_and_keeps_connections(server, options, ca, other_ca, tmp_path):
    s = server(options=options)
    before = https(s, ca.context())
    with resp(s, ca) as c:
        assert status(before) == 200
        for _ in range(2):
            other_ca.issue(tmp_path / "server")
            reload(s)
            assert c.call("PING") == "PONG" and status(before) == 200
            assert resp(s, other_ca).call("PING") == "PONG" and status(https(s, other_ca.context())) == 200
    assert "restart_needed" not in s.log()


@pytest.mark.parametrize("section", ["registry", "http"])
def test_invalid_files_change_nothing(server, options, ca, other_ca, tmp_path, section):
    pem, key = ca.issue(tmp_path / "broken")
    s = server(options={**options, f"{section}.tls_cert": pem, f"{section}.tls_key": key})
    valid = [path.read_text() for path in other_ca.issue(tmp_path / "server")]
    for damage in (lambda: pem.write_text(valid[0][:200]), lambda: key.write_text(ca.key.read_text()), key.unlink,
                   lambda: key.chmod(0o644), lambda: other_ca.issue(tmp_path / "broken", days=0),
                   lambda: key.write_bytes(openssl("pkey", "-in", key, "-aes128", "-passout", "pass:secret"))):
        write_secret(pem, valid[0])
        write_secret(key, valid[1])
        damage()
        assert "broken" in reload(s, "reload_failed")
        assert resp(s, ca).call("PING") == "PONG" and status(https(s, ca.context())) == 200


def test_reload_replaces_the_client_ca(server, options, ca, other_ca, tmp_path):
    trusted = write_secret(tmp_path / "trusted", ca.pem.read_text())
    s = server(options={**options, "http.tls_client_ca": trusted})

    def client(issuer):
        context = ca.context()
        context.load_cert_chain(*issuer.issue(tmp_path / "client"))
        return https(s, context)

    old, new = client(ca), client(other_ca)
    assert (status(old), status(new)) == (200, 403)
    write_secret(trusted, other_ca.pem.read_text())
    reload(s)
    assert (status(old), status(new)) == (403, 200)


@pytest.fixture
def stack():
    with contextlib.ExitStack() as stack:
        yield stack


@pytest.mark.descriptors(7000)  # The server then accepts 1,000 connections on each port.
@pytest.mark.parametrize("listener", ["registry", "https"])
def test_handshakes_do_not_delay_renewals(server, ca, tmp_path, stack, listener):
    """The server finds all ClientHellos at once, and is stopped again as soon as it has answered the renewals."""
    s = server(options=tls_options(*ca.issue(tmp_path / "server", key_type=["rsa:2048"]), ca.pem))
    hello, answered = ca.client_hello(), select.poll()
    burst = [stack.enter_context(socket.create_connection(split_address(s.ready[listener][0]))) for _ in range(900)]
    with resp(s, ca) as c:
        c.call("REGISTER", "web", "10.0.0.1", 80, "ID", "a")
        wait_until(lambda: max(map(s.redis_unix().info().get, ("connected_clients", "http_connections"))) >= 900)
        s.signal(signal.SIGSTOP)
        for sock in burst:
            sock.sendall(hello)
            answered.register(sock, select.POLLIN)
        s.signal(signal.SIGCONT)
        assert answered.poll(1000 * TIMEOUT_S)
        for _ in range(6):  # libev fetches only some of the events in its first iterations
            assert c.call("RENEW", "web", "a") > 0
        s.signal(signal.SIGSTOP)
        assert len(answered.poll(0)) < len(burst)
    s.stop()  # with handshakes in every state


def test_no_handshake_for_a_client_that_has_given_up(server, options, ca):
    s = server(options=options)
    s.signal(signal.SIGSTOP)
    with socket.create_connection((s.registry_host, s.registry_port), TIMEOUT_S) as sock:
        sock.sendall(ca.client_hello())
        sock.shutdown(socket.SHUT_WR)
        s.signal(signal.SIGCONT)
        with contextlib.suppress(ConnectionResetError):
            assert sock.recv(1) == b""


def test_binary_upgrade(server, options, ca):
    dns, registry, plain, secure = (f"127.0.0.1:{port}" for port in free_ports(4))
    s = server(dev=False, config="", dns=dns, registry=registry, http=plain,
               options={**options, "http.tls_listen": secure})
    with resp(s, ca) as c, RespClient(split_address(registry)) as one, RespClient(split_address(secure)) as two:
        c.call("REGISTER", "web", "10.0.0.1", 80, "ID", "a")
        for unfinished in one, two:
            unfinished.send_raw(ca.client_hello())
            assert unfinished.socket.recv(1)
        s.replace()
        assert c.is_closed()
    assert resp(s, ca).call("RENEW", "web", "a") > 0 and status(https(s, ca.context())) == 200
