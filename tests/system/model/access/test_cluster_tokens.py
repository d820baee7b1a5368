"""Stored tokens in a cluster."""

import os

import pytest

from http_client import http_request
from ports import free_port
from resp_client import RespClient
from stored_tokens import Admin, as_root, digest, is_closed, is_valid, login
from waiting import wait_until

pytestmark = pytest.mark.invariant

STATE = {"server.state_dir": "{directory}", "etcd.snapshot_max_age": "1h"}
KEYS = "/rollcall/settings/token/"


def test_tokens_apply_at_all_nodes_and_nodes_need_none(cluster, tmp_path):
    c = cluster(nodes=0, options={"access.closed": "yes"})
    a, b = c.add("a"), c.add("b")
    assert is_closed(a) and is_closed(b)
    admin = Admin(a, tmp_path)
    assert "NOAUTH" in as_root(b, "create", "second", "admin", check=False).stderr
    app = admin.create(b, "app", "write=web")
    wait_until(lambda: is_valid(a, app))
    with login(a, app) as owner, login(b, app) as other, login(a, app) as watcher:
        assert owner.line("REGISTER web 10.0.0.1 80 ID x TTL 1h")[0] == "x" and watcher.line("WATCH") == "OK"
        assert other.line("RENEW web x") == 3600
        admin.cli(b, "token", "revoke", "app")
        assert watcher.is_closed() and owner.line("RENEW web x").startswith("NOAUTH")
    a.wait_log("event=token_revoked name=app token=boss")
    admin.cli(a, "token", "revoke", "boss", "--yes")
    c.add("c")
    admin = Admin(c[2], tmp_path)
    with login(c[2], admin.secret) as client:
        assert client.line("RENEW web x") == 3600
        wait_until(lambda: "nodes:3" in client.line("INFO cluster"))
    assert not any("auth_failed" in line and "unix" not in line for line in c[2].log().splitlines())


def test_simultaneous_grants_at_two_nodes(cluster, tmp_path):
    c = cluster(nodes=2)
    admin = Admin(c[0], tmp_path)
    wait_until(lambda: is_valid(c[1], admin.secret))
    admin.assert_no_grant_is_lost([c[0], c[1]])


def test_racing_first_tokens_at_two_nodes(cluster):
    c = cluster(nodes=2)
    with RespClient(c[0].unix_path) as a, RespClient(c[1].unix_path) as b:
        for client, word in ((a, "a"), (b, "b")):
            client.send_raw(f"TOKEN CREATE boss {digest(word)} admin\r\n".encode())
        succeeded = [client.read() == "OK" for client in (a, b)]
    assert sorted(succeeded) == [False, True]
    for node in c:
        wait_until(lambda: [is_valid(node, "a"), is_valid(node, "b")] == succeeded and is_closed(node))


@pytest.mark.parametrize("restarts", [False, True])
def test_restore_of_etcd_undoes_no_revocation(cluster, tmp_path, restarts):
    c = cluster(nodes=0)
    a = c.add("a", options=STATE, dns=f"127.0.0.1:{free_port()}")
    admin = Admin(a, tmp_path)
    dead = [admin.create(a, name, "read=*") for name in ("revoked", "replaced")]
    c.etcd.ctl("snapshot", "save", str(tmp_path / "etcd.db"))
    admin.cli(a, "token", "revoke", "revoked")
    valid = [admin.create(a, "replaced", "read=web", "--replace")]
    if restarts:
        a.stop()
        c.etcd.stop()
        a.launch()
        a.wait_log("event=snapshot_loaded")
    else:
        valid.append(admin.create(a, "new", "read=web"))
    c.etcd.restore(tmp_path / "etcd.db")
    c.etcd.wait_healthy()

    def is_repaired():
        assert not any(is_valid(a, token) for token in dead)
        values = str(c.etcd.ctl("get", "--prefix", KEYS, "--print-value-only"))
        return " revoked" in values and all(digest(token) in values for token in valid)
    wait_until(is_repaired)
    new = c.add("new")
    assert all(is_valid(new, token) for token in valid) and not any(is_valid(new, token) for token in dead)


def test_node_without_etcd_or_its_tokens_stays_closed(cluster, tmp_path):
    c = cluster(nodes=0)
    a = c.add("a", options=STATE, dns=f"127.0.0.1:{free_port()}", http=f"127.0.0.1:{free_port()}")
    admin = Admin(a, tmp_path)
    admin.cli(a, "register", "web", "10.0.0.1", 80)
    a.replace()
    assert is_valid(a, admin.secret) and is_closed(a)
    a.stop()
    c.etcd.stop()

    a.launch()
    a.wait_log("event=snapshot_loaded")
    wait_until(lambda: a.query("web.service.local", "A").rcode() == 0 and is_valid(a, admin.secret))
    assert http_request(a, "GET", "/metrics")[0] == 503
    assert http_request(a, "GET", "/metrics", token=admin.secret)[0] == 200

    new = c.add("new", start=False)  # It cannot know yet that the cluster is closed.
    new.launch()
    wait_until(lambda: os.path.exists(new.unix_path) and "event=joining" in new.log())
    with RespClient(new.unix_path) as early:
        for line in ("LIST", "FLUSH", "SILENCE web 1h", "NOTIFY", "EVENTS web", f"AUTH {admin.secret}",
                     "REGISTER db 10.0.0.1 80", f"TOKEN CREATE mine {digest('x')} admin"):
            assert early.line(line).startswith("UNAVAILABLE"), line
        assert early.line("PING") == "PONG"
        c.etcd.start()
        new.wait_ready()
        assert early.line("PING").startswith("NOAUTH") and is_valid(new, admin.secret)

    a.wait_ready()
    c.etcd.ctl("del", "--prefix", KEYS)
    for node in c:
        wait_until(lambda: not is_valid(node, admin.secret))
        assert is_closed(node)
    assert is_closed(a.restart())
