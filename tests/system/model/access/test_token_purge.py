"""`rollcall token revoke` lists what a token leaves behind, and --purge removes it."""

import json

import pytest

from ports import free_port
from resp_client import Error
from stored_tokens import Admin, is_valid, login
from waiting import wait_until

LEFT = [("drain", "db", "real"), ("drain", "db", "stopped"), ("hold", "db", "gone"), ("host_drain", "10.0.0.7", None),
        ("instance", "db", "long"), ("instance", "db", "primary"), ("instance", "db", "renewable"),
        ("instance", "db", "taken"), ("override", "db", None), ("override", "db", "absent"), ("override", "db", "real"),
        ("silence", "db", None)]


def send(s, secret, *lines):
    wait_until(lambda: is_valid(s, secret))
    with login(s, secret) as c:
        for line in lines:
            assert not isinstance(c.line(line), Error), line


def leave_things(admin, s):
    """app1 leaves LEFT. What concerns `shared` and the service `web` is also someone else's."""
    app1, app2 = admin.create(s, "app1", "write=*"), admin.create(s, "app2", "write=*")
    ids = ("real", "gone", "taken", "shared")
    send(s, app2, *(f"REGISTER db 10.0.0.2 {i + 1} ID {id} TTL 0" for i, id in enumerate(ids)),
         "REGISTER db 10.0.0.2 9 ID stopped TTL 1h HOLDER h")
    send(s, app1, "REGISTER db 10.0.0.1 1 ID primary TTL 0", "REGISTER db 10.0.0.1 2 ID long TTL 1h",
         "REGISTER db 10.0.0.1 3 ID short TTL 60s HOLDER h", "REGISTER db 10.0.0.1 6 ID renewable TTL 60s",
         "REGISTER db 10.0.0.1 4 ID taken TTL 0",
         "REGISTER web 10.0.0.1 5 ID a TTL 0", "OVERRIDE db real PRIORITY 9", "OVERRIDE db ANSWER one",
         "OVERRIDE db absent WEIGHT 2 FORCE", "OVERRIDE db shared WEIGHT 2", "DRAIN db real", "DRAIN db shared",
         "DRAIN db stopped HOLDER h", "DEREGISTER db gone HOLD 1h", "HOST 10.0.0.7 DRAIN", "SILENCE db 1h",
         "SILENCE web 1h")
    send(s, app2, "REGISTER web 10.0.0.2 5 ID a TTL 0", "OVERRIDE db shared WEIGHT 3", "DRAIN db shared",
         "SILENCE web 2h")
    return app1


def remains(admin, s, *args):
    result = json.loads(admin.cli(s, "token", "revoke", "app1", "--json", *args).stdout)
    assert result["purged"] == ("--purge" in args)
    return sorted(((r["kind"], r.get("service", r.get("host")), r.get("id")) for r in result["remains"]),
                  key=lambda r: (r[0], r[2] or ""))


def check_purge(admin, s, left):
    assert remains(admin, s, "--yes") == left
    done = admin.cli(s, "token", "revoke", "app1")
    assert done.stdout == "revoked app1\n" and "--purge" in done.stderr
    assert "\n  instance db primary address=10.0.0.1 port=1 lease_ms=0\n" in done.stderr
    assert remains(admin, s, "--purge") == left
    assert admin.cli(s, "token", "revoke", "app1").stderr == ""
    rows = {i["id"]: i for i in json.loads(admin.cli(s, "ls", "db", "--json").stdout)}
    rows.pop("short", None)
    assert {id: i["state"] for id, i in rows.items()} == {"real": "passing", "stopped": "passing", "shared": "draining"}
    assert "override_priority" not in rows["real"] and rows["shared"]["override_weight"] == 3
    assert [x["service"] for x in json.loads(admin.cli(s, "silence", "--json").stdout)] == ["web"]
    assert len(json.loads(admin.cli(s, "ls", "web", "--json").stdout)) == 1


def test_purge(server, tmp_path):
    s = server()
    admin = Admin(s, tmp_path)
    leave_things(admin, s)
    check_purge(admin, s, LEFT)
    send(s, admin.secret, "REGISTER db 10.0.0.2 2 ID gone")


def test_purge_undoes_shares_and_the_drains_of_tags_and_regions(server, tmp_path):
    s = server()
    admin = Admin(s, tmp_path)
    send(s, admin.secret, "REGISTER web 10.0.0.1 0 ID a TTL 0 TAG canary REGION eu", "GROUP web TAG old DRAIN FORCE")
    send(s, admin.create(s, "app1", "write=*"), "GROUP web TAG canary SHARE 10", "GROUP web TAG canary DRAIN",
         "GROUP web REGION eu DRAIN", "GROUP * REGION eu DRAIN")
    kinds = sorted(kind for kind, _, _ in remains(admin, s, "--yes", "--purge"))
    assert kinds == ["region_drain", "region_drain", "share", "tag_drain"]
    assert [o["tag"] for o in json.loads(admin.cli(s, "ls", "--overrides", "--json").stdout)] == ["old"]
    assert s.query_records("web.service.local") == ["10.0.0.1"]


@pytest.mark.parametrize("store, event", [("sqlite", "restart"), ("sqlite", "replace"), ("memory", "replace")])
def test_authors_outlast_the_process(server, tmp_path, store, event):
    path = {"store.path": "{directory}/registry.db"} if store == "sqlite" else {}
    (tmp_path / "services").mkdir()
    (tmp_path / "services/web.json").write_text('{"service": {"name": "www", "id": "z", "address": "10.0.0.3"}}')
    s = server(options={"store.type": store, "registry.services_dir": str(tmp_path / "services"), **path},
               **{what: f"127.0.0.1:{free_port()}" for what in ("dns", "registry", "http")})
    admin = Admin(s, tmp_path)
    send(s, leave_things(admin, s), "DRAIN www z")
    send(s, admin.secret, "REGISTER db 10.0.0.2 8 ID banned", "DEREGISTER db banned HOLD 1h")
    getattr(s, event)()
    check_purge(admin, s, [*LEFT[:2], ("drain", "www", "z"), *LEFT[2:]])
    with login(s, admin.secret) as c:
        assert c.line("REGISTER db 10.0.0.2 8 ID banned").startswith("BLOCKED")
        assert c.line("DEREGISTER db real RELEASE") == 0 and c.line("DEREGISTER db banned RELEASE") == 1
    getattr(s, event)()
    send(s, admin.secret, "REGISTER db 10.0.0.2 2 ID gone", "RENEW db real")


def test_purge_at_another_node(cluster, tmp_path):
    first, second = cluster(nodes=2).nodes
    admin = Admin(first, tmp_path)
    leave_things(admin, first)
    second.restart()
    send(second, admin.secret)
    check_purge(admin, second, LEFT)
    send(first, admin.secret, "LIST CONSISTENT", "REGISTER db 10.0.0.2 2 ID gone")
