"""Registrations are exported to etcd in every format, and exported keys are never imported again."""

import base64
import json

import pytest

from etcd_server import Etcd
from waiting import wait_until

pytestmark = pytest.mark.xdist_group("import")
FORMATS = "skydns:/skydns, endpoints:/services, plain:/svc"
WEB_A = {"/skydns/local/service/web/rollcall-a": {"host": "10.0.0.1", "port": 80, "priority": 10, "weight": 100,
                                                  "ttl": 1},
         "/services/web/rollcall-a": {"Op": 0, "Addr": "10.0.0.1:80", "Metadata": None},
         "/svc/web/rollcall-a": "10.0.0.1:80"}


def contents(etcd):
    """Returns etcd's contents as {key: value}, without the cluster's internal keys."""
    found = json.loads(etcd.ctl("get", "", "--from-key", "--write-out=json")).get("kvs", [])
    pairs = {base64.b64decode(kv["key"]).decode(): base64.b64decode(kv.get("value", "")).decode() for kv in found}
    return {key: json.loads(value) if value.startswith("{") else value for key, value in pairs.items()
            if not key.startswith("/rollcall/")}


def wait_for(etcd, expected):
    wait_until(lambda: contents(etcd) == expected, what=f"etcd contains {sorted(expected)}")


def test_each_format_is_exported_and_not_reimported(server):
    with Etcd() as etcd:
        etcd.ctl("put", "/svc/db/main", "10.0.0.3:83")
        db = {"/svc/db/main": "10.0.0.3:83"}  # a third-party key: neither modified nor exported again
        s = server(options={"etcd.endpoints": etcd.endpoints, "etcd.export": FORMATS, "etcd.import": FORMATS,
                            "store.type": "sqlite",
                            "store.path": "{directory}/registry.db"})
        assert s.query_records("db.service.local", "A") == ["10.0.0.3"]
        s.call("REGISTER", "main.db", "10.0.0.66", "80")  # a name with a dot is not exported
        s.call("REGISTER", "web", "10.0.0.1", "80", "ID", "a")
        wait_for(etcd, {**db, **WEB_A})
        s.restart()
        wait_until(lambda: s.call("INFO", "export")["export_writes"] == 3, what="the keys get a new etcd lease")
        assert s.call("INFO", "import")["import_instances"] == 1
        assert contents(etcd) == {**db, **WEB_A}
        assert s.call("DEREGISTER", "web", "a")
        wait_for(etcd, db)
        assert s.query_records("web.service.local", "A") == []
    s.call("REGISTER", "web", "10.0.0.1", "80")  # etcd has been stopped
    assert s.query_records("web.service.local", "A") == ["10.0.0.1"]


def test_new_leader_continues_the_export(cluster):
    c = cluster(nodes=2, options={"etcd.export": "plain:/svc", "etcd.session": "2s", "etcd.max_staleness": "1s"})
    c[0].call("REGISTER", "web", "10.0.0.1", "80", "ID", "a", "TTL", "10m")
    wait_for(c.etcd, {"/svc/web/rollcall-a": "10.0.0.1:80"})
    leader = next(n for n in c.nodes if n.call("INFO", "export")["export_keys"] == 1)
    other = next(n for n in c.nodes if n is not leader)
    leader.kill()
    wait_until(lambda: other.call("INFO", "export")["export_writes"] == 1, what="the new leader writes the key")
    assert contents(c.etcd) == {"/svc/web/rollcall-a": "10.0.0.1:80"}
    other.call("DEREGISTER", "web", "a")
    wait_for(c.etcd, {})


def test_text_for_coredns_follows_txt_meta(server):
    key = "/skydns/local/service/web/rollcall-a"
    with Etcd() as etcd:
        s = server(options={"etcd.endpoints": etcd.endpoints, "etcd.export": "skydns:/skydns"})
        s.call("REGISTER", "web", "10.0.0.1", "80", "ID", "a", "TTL", 0, "META", "text", "hunter2")
        wait_for(etcd, {key: WEB_A[key]})
        for keys, text in ("version, text", {"text": "hunter2"}), ("version", {}):
            s.cli("config", "apply", "-", stdin=f"[dns]\ntxt_meta = {keys}\n")
            wait_for(etcd, {key: WEB_A[key] | text})
