"""Protocol versions and certificate purposes at every TLS endpoint. The programs run with an OpenSSL configuration that
allows everything, so that the refusals are their own. Nodes connect to each other with the code of `rollcall`."""

import contextlib
import http.client
import queue
import socket
import socketserver
import ssl
import threading

import pytest

import hosts
from certificates import Authority, openssl, tls_options
from dns_client import split_address
from listing import listed, pairs
from rollcall_server import Server
from waiting import TIMEOUT_S, wait_until

pytestmark = [pytest.mark.invariant, pytest.mark.filterwarnings("ignore:ssl.TLSVersion:DeprecationWarning")]

OPENSSL_CONF = """openssl_conf = init
[init]
ssl_conf = ssl
[ssl]
system_default = tls
[tls]
MinProtocol = TLSv1
CipherString = DEFAULT:@SECLEVEL={}
"""
VERSIONS = [ssl.TLSVersion.TLSv1, ssl.TLSVersion.TLSv1_1, ssl.TLSVersion.TLSv1_2]


@pytest.fixture(scope="module")
def ca(tmp_path_factory):
    return Authority(tmp_path_factory.mktemp("ca"), "ca")


def security_level(directory, level):
    """Returns the environment for an OpenSSL configuration with this level and all protocol versions."""
    path = directory / "openssl.cnf"
    path.write_text(OPENSSL_CONF.format(level))
    return {"OPENSSL_CONF": str(path)}


def with_version(context, version):
    context.set_ciphers("DEFAULT:@SECLEVEL=0")
    context.minimum_version = context.maximum_version = version
    return context


def can_handshake(sock, context, **role):
    try:
        context.wrap_socket(sock, **role).close()
    except (ssl.SSLError, ConnectionError):
        return False
    return True


@contextlib.contextmanager
def listening(handle):
    """Calls handle(socket) for each connection. Yields the address and a queue of the results."""
    results = queue.Queue()
    with socketserver.TCPServer(("127.0.0.1", 0), lambda sock, *_: results.put(handle(sock))) as listener:
        threading.Thread(target=listener.serve_forever, args=(0.01,), daemon=True).start()
        try:
            yield f"127.0.0.1:{listener.server_address[1]}", results
        finally:
            listener.shutdown()


def tls_server(certificate, version=ssl.TLSVersion.TLSv1_2):
    context = with_version(ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), version)
    context.load_cert_chain(*certificate)
    context.set_alpn_protocols(["h2", "http/1.1"])
    return listening(lambda sock: can_handshake(sock, context, server_side=True))


@pytest.mark.parametrize("listener", ["registry", "https"])
def test_listeners_refuse_old_versions(server, ca, tmp_path, listener):
    s = server(options=tls_options(*ca.issue(tmp_path / "server"), ca.pem), env=security_level(tmp_path, 0))
    address = split_address(s.ready[listener][0])
    assert [can_handshake(socket.create_connection(address, TIMEOUT_S), with_version(ca.context(), version),
                          server_hostname="127.0.0.1") for version in VERSIONS] == [False, False, True]


def test_client_certificate_must_allow_client_authentication(server, ca, tmp_path):
    s = server(options={**tls_options(*ca.issue(tmp_path / "server"), ca.pem), "http.tls_client_ca": ca.pem})
    for usage, status in (("serverAuth", 403), ("emailProtection", 403), ("clientAuth", 200),
                          ("serverAuth,clientAuth", 200), ("anyExtendedKeyUsage", 200), (None, 200)):
        context = ca.context()
        context.load_cert_chain(*ca.issue(tmp_path / "client", usage=usage))
        c = http.client.HTTPSConnection(s.ready["https"][0], timeout=TIMEOUT_S, context=context)
        with contextlib.closing(c):
            c.request("GET", "/v1/status/leader")
            assert c.getresponse().status == status, usage


def check_output(s, service):
    [instance] = s.call("LIST", service)
    return pairs(pairs(instance)["checks"][0])["output"]


def test_clients_refuse_old_versions_and_client_certificates(server, ca, tmp_path):
    good = ca.issue(tmp_path / "good", "IP:127.0.0.1,DNS:mail.localhost", usage="serverAuth")
    bad = ca.issue(tmp_path / "bad", "IP:127.0.0.1,DNS:mail.localhost", usage="clientAuth")
    env = security_level(tmp_path, 0)
    clients = "cli", "etcd", "webhook", "mail", "https", "tls", "grpcs"
    for certificate, version, expected in ((good, VERSIONS[2], True), (good, VERSIONS[1], False),
                                           (bad, VERSIONS[2], False)):
        with contextlib.ExitStack() as stack:
            address, results = {}, {}
            for client in clients:
                address[client], results[client] = stack.enter_context(tls_server(certificate, version))
            s = server(env=env, options={"health.ca_file": ca.pem}, config=f"""
[notify webhook]
type = webhook
url = https://{address['webhook']}/
ca_file = {ca.pem}
[notify mail]
type = mail
server = smtps://{address['mail'].replace('127.0.0.1', 'mail.localhost')}
to = ops@example.com
ca_file = {ca.pem}
""")
            node = Server(env=env, options={"store.type": "etcd", "etcd.endpoints": address["etcd"], "etcd.tls": "yes",
                                            "etcd.ca_file": ca.pem})
            stack.callback(node.clean)
            node.launch()
            stack.callback(node.kill)
            s.cli("--tls-ca", ca.pem, "-s", address["cli"], "ls", env=env, check=False)
            reports = dict.fromkeys(clients, "")
            for notifier in "webhook", "mail":
                done = s.cli("notify", "test", notifier, check=False)
                reports[notifier] = done.stdout + done.stderr
            for scheme in "https", "tls", "grpcs":
                s.call("REGISTER", scheme, *address[scheme].split(":"), "CHECK", f"{scheme}:// interval=1h timeout=20s")
            for scheme in "https", "tls":
                wait_until(lambda: check_output(s, scheme))
                reports[scheme] = check_output(s, scheme)
            # Recent versions of libcurl complete the handshake before they reject the certificate.
            accepts = {client: results[client].get(timeout=TIMEOUT_S) and "certificate purpose" not in reports[client]
                       for client in clients}
            assert accepts == dict.fromkeys(clients, expected), reports
            s.stop()


@pytest.mark.parametrize("scheme", ["https", "tls", "grpcs"])
def test_checks_accept_the_old_servers_that_consul_accepts(server, ca, tmp_path, scheme):
    s = server(env=security_level(tmp_path, 2), options={"health.ca_file": ca.pem})
    check = "CHECK", f"{scheme}:// interval=1h timeout=20s"
    with tls_server(ca.issue(tmp_path / "old", key_type=["rsa:1024"])) as (address, results):
        s.call("REGISTER", "short-key", *address.split(":"), *check)
        assert results.get(timeout=TIMEOUT_S)

    def without_secure_renegotiation(sock):
        """Sends a ServerHello without extensions. Returns the alert with which the client ends."""
        sock.recv(65536)
        hello = b"\3\3" + bytes(32) + b"\0\xc0\x2f\0"  # version, random, session ID, cipher suite, compression
        sock.sendall(b"\x16\3\3\0\x2a" + b"\2\0\0\x26" + hello)
        sock.shutdown(socket.SHUT_WR)
        return sock.recv(100)

    with listening(without_secure_renegotiation) as (address, results):
        s.call("REGISTER", "old-library", *address.split(":"), *check)
        handshake_failure = b"\2\x28"
        assert not results.get(timeout=TIMEOUT_S).endswith(handshake_failure)


def test_checks_with_a_ca_file_do_not_trust_the_system(server, ca, tmp_path):
    if reason := hosts.skip_reason():
        pytest.skip(reason)
    (tmp_path / "certs").mkdir()
    system = Authority(tmp_path / "certs", "system")
    openssl("rehash", tmp_path / "certs")
    with_certs = ["unshare", "-m", "sh", "-c", 'mount --bind "$0" /etc/ssl/certs && exec "$@"', f"{tmp_path}/certs"]
    s = server(options={"health.ca_file": ca.pem}, through=with_certs)
    for name, issuer, state in (("ours", ca, "passing"), ("other", system, "critical")):
        with tls_server(issuer.issue(tmp_path / name)) as (address, _):
            s.call("REGISTER", name, *address.split(":"), "CHECK", "tls:// interval=1h timeout=20s fall=1")
            wait_until(lambda: listed(s, name)[0]["state"] != "starting")
            assert listed(s, name)[0]["state"] == state
