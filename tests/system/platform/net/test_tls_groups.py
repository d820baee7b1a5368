"""The key exchange that the programs negotiate under an openssl.cnf. Agents and nodes connect with the code of
`rollcall`."""

import contextlib
import queue
import select
import socket
import socketserver
import ssl
import threading

import pytest

from certificates import Authority, tls_options
from dns_client import split_address
from rollcall_server import Server
from waiting import TIMEOUT_S

P384, X25519, HYBRID = 24, 29, 4588  # IANA's numbers
KEY_SHARE = 51
HAS_HYBRID = ssl.OPENSSL_VERSION_INFO >= (3, 5)
PREFERS_P384, FORBIDS_X25519 = "P-384:P-521:P-256:X25519", "P-384:P-256"


@pytest.fixture(scope="module")
def ca(tmp_path_factory):
    return Authority(tmp_path_factory.mktemp("ca"), "ca")


def policy(directory, groups):
    """Returns the environment for an OpenSSL configuration with these groups."""
    path = directory / f"{groups.replace('/', '|')}.cnf"
    path.write_text(f"openssl_conf = init\n[init]\nssl_conf = ssl\n[ssl]\nsystem_default = tls\n"
                    f"[tls]\nGroups = {groups}\n")
    return {"OPENSSL_CONF": str(path)}


@pytest.fixture
def serve(server, ca, tmp_path):
    """Starts a server whose policy has these groups, and returns it."""
    options = tls_options(*ca.issue(tmp_path / "server"), ca.pem)
    return lambda groups: server(options=options, env=policy(tmp_path, groups))


def outcome(record):
    """Returns the group of a ServerHello (RFC 8446, 4.1.3), "retry" for a HelloRetryRequest, or "refused"."""
    if record[0] != 22:
        return "refused"

    def number(at):
        return int.from_bytes(record[at:at + 2], "big")

    session_id = 5 + 4 + 2 + 32
    at = session_id + 1 + record[session_id] + 2 + 1 + 2
    while number(at) != KEY_SHARE:
        at += 4 + number(at + 2)
    return number(at + 4) if number(at + 2) > 2 else "retry"


@contextlib.contextmanager
def observed(s):
    """Relays connections to the server. Yields an address, and a function that returns the next outcome."""
    first_records = queue.Queue()

    def relay(client, *_):
        with socket.create_connection(split_address(s.ready["registry"][0])) as server, contextlib.suppress(OSError):
            other, is_first = {client: server, server: client}, True
            while ready := select.select(other, [], [], TIMEOUT_S)[0]:
                if not (data := ready[0].recv(65536)):
                    return
                if ready[0] is server and is_first:
                    first_records.put(data)
                    is_first = False
                other[ready[0]].sendall(data)

    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), relay) as listener:
        listener.daemon_threads = True
        threading.Thread(target=listener.serve_forever, args=(0.01,), daemon=True).start()
        try:
            yield f"127.0.0.1:{listener.server_address[1]}", lambda: outcome(first_records.get(timeout=TIMEOUT_S))
        finally:
            listener.shutdown()


CASES = [(PREFERS_P384, PREFERS_P384, X25519),
         (PREFERS_P384, "X25519:P-384", X25519),
         (FORBIDS_X25519, PREFERS_P384, P384),
         (FORBIDS_X25519, FORBIDS_X25519, P384),
         (PREFERS_P384, FORBIDS_X25519, "retry"),
         ("X25519", FORBIDS_X25519, "refused"),
         (FORBIDS_X25519, "X25519", "refused"),
         ("P-256", "P-384:X25519", "refused")]
if HAS_HYBRID:
    PREFERS_HYBRID = "*X25519MLKEM768/*P-384/X25519"
    CASES += [(PREFERS_HYBRID, PREFERS_HYBRID, HYBRID),
              (PREFERS_HYBRID, PREFERS_P384, X25519),
              (PREFERS_P384, PREFERS_HYBRID, X25519),
              (FORBIDS_X25519, PREFERS_HYBRID, P384),
              ("P-384:*X25519MLKEM768:X25519", PREFERS_HYBRID, HYBRID)]


@pytest.mark.parametrize("client_groups, server_groups, expected", CASES)
def test_x25519_is_preferred_where_both_policies_allow_it(serve, ca, tmp_path, client_groups, server_groups, expected):
    s = serve(server_groups)
    with observed(s) as (address, next_outcome):
        done = s.cli("--tls-ca", ca.pem, "-s", address, "ls", env=policy(tmp_path, client_groups), check=False)
        assert next_outcome() == expected
    assert (done.returncode == 0) == (expected != "refused"), done.stderr


@pytest.mark.parametrize("groups, expected", [(PREFERS_P384, X25519), (FORBIDS_X25519, P384)])
def test_connections_to_etcd_prefer_x25519(serve, ca, tmp_path, groups, expected):
    with observed(serve(PREFERS_P384)) as (address, next_outcome), contextlib.ExitStack() as stack:
        node = Server(env=policy(tmp_path, groups),
                      options={"store.type": "etcd", "etcd.endpoints": address, "etcd.tls": "yes",
                               "etcd.ca_file": ca.pem})
        stack.callback(node.clean)
        node.launch()
        stack.callback(node.kill)
        assert next_outcome() == expected
