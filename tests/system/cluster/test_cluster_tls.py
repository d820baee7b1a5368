"""TLS between nodes, and replacing every credential of a running cluster."""

import concurrent.futures
import contextlib
import http.client
import itertools
import re
import ssl
import threading

import pytest

from certificates import Authority, ClusterCredentials, reload, tls_options, write_secret
from cli_process import CliProcess
from ports import free_ports
from resp_client import Closed, RespClient
from waiting import TIMEOUT_S, wait_until

pytestmark = pytest.mark.invariant


def register_at_each(c, **login):
    for i, node in enumerate(c):
        node.redis_unix(**login).execute_command("REGISTER", "web", f"10.0.0.{i + 1}", 80, "ID", node.node)
    c.wait_answer("web", [f"10.0.0.{i + 1}" for i in range(len(c))])


def renew_everywhere(c):
    for node, owner in itertools.product(c, c):
        assert node.redis_unix().execute_command("RENEW", "web", owner.node) > 0


def https_status(node, ca, token):
    c = http.client.HTTPSConnection(node.ready["https"][0], timeout=TIMEOUT_S,
                                    context=ssl.create_default_context(cafile=ca))
    with contextlib.closing(c):
        c.request("GET", "/v1/health/service/web", headers={"X-Consul-Token": token})
        return c.getresponse().status


def test_running_cluster_moves_to_tls(cluster, tmp_path):
    ca = Authority(tmp_path, "ca")
    pem, key = ca.issue(tmp_path / "node")
    c = cluster(nodes=0)
    for name in "abc":
        c.add(name, config="")
    register_at_each(c)
    cleartext = RespClient((c[0].registry_host, c[0].registry_port))
    for mode in "allow", "prefer", "require":
        assert cleartext.call("PING") == "PONG"
        for node in c:
            node.write("rollcalld.conf",
                       f"[registry]\ntls_cert={pem}\ntls_key={key}\ntls_ca={ca.pem}\ntls_mode={mode}\n")
            reload(node)
            renew_everywhere(c)
        if mode == "prefer":
            wait_until(lambda: [node.redis_unix().info()["cleartext_clients"] for node in c] == [1, 0, 0])
    assert cleartext.is_closed()
    assert [node.redis_unix().info()["tls_failures_total"] for node in c] == [0, 0, 0]

    ca.issue(tmp_path / "node", "IP:127.0.0.9")
    assert "IP address mismatch" in reload(c[0], "reload_failed")
    c.add("d", options=tls_options(pem, key, ca.pem)).wait_log("certificate_invalid")
    register_at_each(c)
    c[0].redis_unix().execute_command("RENEW", "web", "d")
    c[0].wait_log("invalid peer certificate: IP address mismatch")
    Authority(tmp_path, "unknown").issue(tmp_path / "node")
    assert "issuer" in reload(c[0], "reload_failed")


@pytest.mark.costly
def test_rotating_every_credential_loses_nothing(cluster, tmp_path):
    old, new = Authority(tmp_path, "old"), Authority(tmp_path, "new")
    ca = write_secret(tmp_path / "ca.pem", old.pem.read_text())
    tokens = write_secret(tmp_path / "tokens", "app old-token-123 admin\n")
    token = write_secret(tmp_path / "token", "old-token-123")
    old.issue(tmp_path / "server")
    etcd_pem, etcd_key = old.issue(tmp_path / "client")
    c = cluster(nodes=0, tls=tmp_path, options={"access.tokens": tokens, "etcd.tls": "yes", "etcd.ca_file": ca,
                                                "etcd.cert_file": etcd_pem, "etcd.key_file": etcd_key})
    for name in "abc":
        dns, registry, secure = (f"127.0.0.1:{port}" for port in free_ports(3))
        c.add(name, dev=False, config="", dns=dns, registry=registry, http="",
              options={**tls_options(*old.issue(tmp_path / name), ca), "http.tls_listen": secure,
                       "etcd.address": registry})
    register_at_each(c, password=token.read_text())
    done, rounds = threading.Event(), [0, 0]

    def query(node):
        assert len(node.query_records(node.name("all", "web"))) == 3 and node.query_records(node.name("job"))

    def renew(node):
        """An upgrade closes connections, and an etcd restart suspends renewals. Nothing else may fail."""
        try:
            with RespClient((node.registry_host, node.registry_port)) as r:
                r.socket = ssl.create_default_context(cafile=ca).wrap_socket(r.socket, server_hostname="127.0.0.1")
                assert r.call("AUTH", token.read_text()) == "OK"
                replies = [r.call("RENEW", "web", name) for name in "abc"]
            assert all(isinstance(x, int) or x.startswith("UNAVAILABLE") for x in replies), replies
            assert https_status(node, ca, token.read_text()) == 200
            return not all(isinstance(x, int) for x in replies)
        except (OSError, Closed) as error:
            assert is_upgrading and not isinstance(error, ssl.SSLCertVerificationError), error
            return True

    def load(i, step):
        while not done.wait(0.02 if step is query else 0.1):
            rounds[i] += not any([step(node) for node in c])

    def settle():
        """Waits until a round that started after the last change has succeeded at every node."""
        until = [n + 2 for n in rounds]
        wait_until(lambda: any(f.done() and f.result() for f in loads) or all(map(int.__ge__, rounds, until)))

    def reload_all():
        for node in c:
            reload(node)
        settle()

    is_upgrading = False
    env = {"ROLLCALL_PASSWORD_FILE": str(token), "ROLLCALL_TLS_CA": str(ca)}
    with CliProcess(c[0], *"run --service job --port 1 --wait-port 0 --ttl 15s -- sleep 600".split(), env=env) as run, \
            concurrent.futures.ThreadPoolExecutor() as pool, contextlib.ExitStack() as stack:
        stack.callback(done.set)
        c.wait_answer("job", ["127.0.0.1"])
        loads = [pool.submit(load, *args) for args in enumerate((query, renew))]
        write_secret(ca, old.pem.read_text() + new.pem.read_text())
        write_secret(tokens, "app old-token-123 admin\napp new-token-123 admin\n")
        reload_all()
        write_secret(token, "new-token-123")
        for name in "a", "b", "c", "client", "server":
            new.issue(tmp_path / name)
        reload_all()
        write_secret(ca, new.pem.read_text())
        write_secret(tokens, "app new-token-123 admin\n")
        reload_all()
        c.etcd.members[0].kill()  # etcd reads its CA file only at startup
        c.etcd.start()
        for node in c:
            wait_until(lambda: node.cli("register", "later", "10.0.0.9", 80, env=env, check=False).returncode == 0)
            assert https_status(node, ca, "old-token-123") == 403
        run.wait_error("registered again")
        is_upgrading = True
        for node in c:
            node.replace()  # replaces the node's own token
        settle()
        assert run.process.poll() is None
    for future in loads:
        future.result()


def connect_with(node, certificate, version=ssl.TLSVersion.TLSv1_3, session=None, context=None):
    """Connects to the node with a client certificate, which may be None."""
    if context is None:
        context = ssl._create_unverified_context()
        context.maximum_version = version
    if certificate:
        context.load_cert_chain(*certificate)
    r = RespClient((node.registry_host, node.registry_port))
    r.socket = context.wrap_socket(r.socket, session=session)
    return r


def test_replacing_the_ca_locks_out_a_former_node(cluster, tmp_path):
    old, new = Authority(tmp_path, "old"), Authority(tmp_path, "new")
    ca = write_secret(tmp_path / "ca.pem", old.pem.read_text())
    stolen = old.issue(tmp_path / "stolen")
    c = cluster(nodes=0)
    for name in "abc":
        c.add(name, config="", options=tls_options(*old.issue(tmp_path / name, usage="serverAuth"), ca))
    register_at_each(c)
    token = re.search(r"^token (\w+)", c.etcd.ctl("get", "/rollcall/nodes/a"), re.M)[1]
    hello, report = ("NODE", 1, "b", token), ("PEER", 1, "REPORT", "web", "a", "CRITICAL")
    active, idle = connect_with(c[0], stolen), connect_with(c[0], stolen)
    assert len(active.call(*hello)) == len(token) and idle.call("PING") == "PONG"

    # The thief also has a node of his own, to which the others keep a connection.
    thief = c.add("stolen", config="", options=tls_options(*stolen, old.pem))
    thief.redis_unix().execute_command("REGISTER", "loot", "10.0.0.9", 80, "ID", "x")
    c.wait_answer("loot", ["10.0.0.9"])
    assert c[0].redis_unix().execute_command("RENEW", "loot", "x") > 0

    def reload_all():
        for node in c[:3]:
            reload(node)
            for each, owner in itertools.product(c[:3], "abc"):
                assert each.redis_unix().execute_command("RENEW", "web", owner) > 0
                assert len(each.query_records(each.name("all", "web"))) == 3

    write_secret(ca, old.pem.read_text() + new.pem.read_text())
    reload_all()
    assert active.call("PEER", 1, "RENEW", "web", "a")[1] > 0
    for name in "abc":
        new.issue(tmp_path / name, usage="serverAuth")
    reload_all()
    write_secret(ca, new.pem.read_text())
    reload_all()

    assert active.is_closed()
    c[0].redis_unix().execute_command("RENEW", "loot", "x")
    c[0].wait_log("invalid peer certificate")
    others = [connect_with(c[0], certificate, version) for certificate in (stolen, None)
              for version in (ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3)]
    for r in idle, *others, RespClient(c[0].unix_path):
        with r:
            assert r.call("PING") == "PONG"
            assert r.call(*hello).startswith("NOAUTH") and r.call(*report).startswith("NOAUTH")
    with connect_with(c[0], new.issue(tmp_path / "expired", days=-1)) as r:
        assert len(r.call(*hello)) == len(token)


def test_client_that_would_resume_its_tls_session_can_connect(cluster, tmp_path):
    """OpenSSL rejects a session ticket on a port that asks for certificates."""
    ca = Authority(tmp_path, "ca")
    node = cluster(nodes=0).add("a", options=tls_options(*ca.issue(tmp_path / "a"), ca.pem))
    with connect_with(node, None, ssl.TLSVersion.TLSv1_2) as first:
        with connect_with(node, None, session=first.socket.session, context=first.socket.context) as second:
            assert second.call("PING") == "PONG"


def test_secured_node_leaves_only_dns_open(cluster, tmp_path):
    files = ClusterCredentials(tmp_path)
    port, = free_ports(1)
    node = cluster(nodes=0, tls=tmp_path).add(
        "a", dev=False, registry=f"127.0.0.1:{port},127.0.0.2:{port}", http="",
        options={**files.node_options("a", "127.0.0.2"), "etcd.address": f"127.0.0.2:{port}"})
    tls, token = ("--tls-ca", files.ca.pem), ("--password-file", files.token)
    for address in f"127.0.0.1:{port}", f"127.0.0.2:{port}":
        assert "requires TLS" in node.cli("-s", address, *token, "ls", check=False).stderr
        assert "NOAUTH" in node.cli("-s", address, *tls, "ls", check=False).stderr
        node.cli("-s", address, *tls, *token, "ls")
    assert node.ready["http"] == [] and "certificate_invalid" not in node.log()
    assert https_status(node, files.ca.pem, "") == 403
    assert https_status(node, files.ca.pem, files.token.read_text()) == 200
