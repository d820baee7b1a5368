"""Tags that follow a check (`tag=`), in every interface. tests/sim/registry/check_tags.txt has the detailed rules."""

import concurrent.futures
import contextlib
import json
import signal

import pytest
import redis

from cli_process import CliProcess
from event_stream import EventStream
from http_client import http_request, register
from http_target import HttpTarget
from listing import instance
from ports import free_ports
from waiting import wait_until

A, B = "127.0.0.2", "127.0.0.3"
FAST = "interval=100ms timeout=10s"


class Pair:
    """The role endpoints of two databases. The instance a starts as the primary."""

    def __init__(self, a, b):
        self.a, self.b = a, b
        b.status = 503

    def check(self, id, options=FAST):
        return f"http://:{getattr(self, id).port}/primary tag=primary {options}".strip()

    def register(self, node, id, *more, options=FAST):
        node.call("REGISTER", "db", getattr(self, id).address, 5432, "ID", id, "CHECK", self.check(id, options), *more)

    def switch(self):
        self.a.status, self.b.status = self.b.status, self.a.status


@pytest.fixture
def pair():
    with HttpTarget(A) as a, HttpTarget(B) as b:
        yield Pair(a, b)


def primaries(s):
    return sorted(s.query_records(s.name("all", "primary", "db"), "A"))


def wait_primary(s, *addresses):
    wait_until(lambda: primaries(s) == list(addresses), what=f"primary.db is {addresses}")


def get(s, path):
    status, _, body = http_request(s, "GET", path)
    assert status == 200, body
    return json.loads(body)


@pytest.fixture
def db(server, pair):
    s = server()
    pair.register(s, "a", "TAG", "eu")
    pair.register(s, "b")
    wait_primary(s, A)
    wait_until(lambda: instance(s, "db", "b")["checks"][0]["status"] == "critical")
    return s


def test_the_name_follows_a_switchover_without_an_alert(db, pair):
    pair.switch()
    wait_primary(db, B)
    assert db.query_records(db.name("primary", "db"), "A") == [B]
    targets = [record.split()[-1] for record in db.query_records(db.name("primary", "db"), "SRV")]
    assert [target.rstrip(".") for target in targets] == [db.name("b", "db")]
    assert sorted(db.query_records(db.name("all", "db"), "A")) == [A, B]
    assert db.query_records(db.name("eu", "db"), "A") == [A]
    assert db.cli("pick", "db", "--tag", "primary").stdout.startswith(B)
    assert db.call("EVENTS") == []
    db.wait_log('event=tags service=db id=b old="" new=primary')


def test_a_dead_instance_loses_the_tag_and_keeps_its_health(db, pair):
    pair.a.stop()
    wait_primary(db)
    assert instance(db, "db", "a")["state"] == "passing"


def test_a_tag_check_does_not_disable_the_renew_timeout(server, pair):
    s = server()
    pair.register(s, "b")
    with CliProcess(s, "register", "--keep", "db", A, 5432, "--id", "a", "--check", pair.check("a")):
        wait_primary(s, A)
        assert instance(s, "db", "a")["renew_timeout"] == 10
    pair.register(s, "a", "RENEW_TIMEOUT", 1)
    wait_until(lambda: instance(s, "db", "a")["state"] == "critical")
    assert not instance(s, "db", "a")["served"] and primaries(s) == [A]  # It is the last resort of its tag.


def test_listings_show_the_tag(db):
    a, b = instance(db, "db", "a"), instance(db, "db", "b")
    assert (a["tags"], a["check_tags"], b["tags"], "check_tags" in b) == (["eu", "primary"], ["primary"], [], False)
    assert "tagged" not in db.cli("ls", "db").stdout
    assert " untagged " in db.cli("ls", "b.db.service.local").stdout  # No listed instance has the tag.
    text = db.cli("ls", "--checks", "db").stdout
    assert "eu,primary" in text and " tagged " in text and " untagged " in text and "critical" not in text
    assert '"check_tags":["primary"]' in "".join(db.cli("--json", "ls", "db").stdout.split())
    native = get(db, "/v1/services/db")["instances"][0]
    assert (native["tags"], native["check_tags"]) == (["eu", "primary"], ["primary"])
    assert native["checks"][0]["tag"] == "primary"
    assert [group["targets"] for group in get(db, "/v1/prometheus/db?tag=primary")] == [[f"{A}:5432"]]


def test_exports_select_by_the_tag(db):
    haproxy = db.cli("export", "-f", "haproxy", "db", "--tag", "primary").stdout
    assert A in haproxy and B not in haproxy
    records = [line.split() for line in db.cli("export", "-f", "zone").stdout.splitlines() if "primary.db" in line]
    assert {record[-1] for record in records if "A" in record} == {A}


def test_a_backup_does_not_fix_the_tag(db, pair, server):
    db.cli("backup", db.path("backup.json"))
    pair.switch()
    restored = server()
    restored.cli("restore", db.path("backup.json"))
    wait_primary(restored, B)
    assert instance(restored, "db", "a")["tags"] == ["eu"]


def test_watchers_see_the_change(db, pair):
    with CliProcess(db, "watch", "db") as text, CliProcess(db, "--json", "watch", "db") as lines, \
            contextlib.closing(EventStream(db)) as stream:
        stream.until_live()
        text.wait_line("tagged primary")
        lines.wait_line('"check_tags":["primary"]')
        pair.a.status = 503
        _, change = stream.next()
        assert (change["kind"], change["id"], change["new"], change["check_tags"]) == ("tags", "a", "passing", [])
        text.wait_line("untagged")
        lines.wait_line('"check_tags":[]')


def test_consul_clients_see_healthy_standbys_and_a_moving_tag(db, pair):
    entries = get(db, "/v1/health/service/db?passing")
    assert [entry["Service"]["Tags"] for entry in entries] == [["eu", "primary"], []]
    assert {check["Status"] for entry in entries for check in entry["Checks"]} == {"passing"}
    assert get(db, "/v1/health/state/critical") == []
    paths = ["/v1/health/service/db?tag=primary", "/v1/catalog/service/db?tag=primary", "/v1/catalog/services?stale"]
    blocking = [f"{path}&index={http_request(db, 'GET', path)[1]['x-consul-index']}" for path in paths]
    with concurrent.futures.ThreadPoolExecutor() as pool:
        replies = [pool.submit(get, db, path) for path in blocking]
        pair.a.status = 503
        health, catalog, services = (reply.result() for reply in replies)
    assert (health, catalog, services["db"]) == ([], [], ["eu"])


def test_a_consul_registration_can_have_a_tag_check(server):
    s = server()
    checks = [{"CheckID": "alive", "TTL": "1h"}, {"CheckID": "role", "TTL": "1h", "Tag": "primary"}]
    assert register(s, "db", Address=A, Checks=checks) == 200
    assert http_request(s, "PUT", "/v1/agent/check/pass/alive")[0] == 200
    assert s.query_records(s.name("db"), "A") == [A] and primaries(s) == []
    assert http_request(s, "PUT", "/v1/agent/check/pass/role")[0] == 200
    assert primaries(s) == [A]
    assert http_request(s, "PUT", "/v1/agent/check/deregister/role")[0] == 200  # This registers a copy of the instance.
    assert s.query_records(s.name("db"), "A") == [A] and primaries(s) == []


def test_a_script_in_a_service_section(server):
    s = server(config="[script role]\ncommand = /bin/sh {directory}/role.sh\n"
                      f"[service db]\ncheck = script:role tag=primary {FAST}\n",
               files={"role.sh": '[ "$ROLLCALL_ID" = a ]'})
    s.call("REGISTER", "db", A, 5432, "ID", "a")
    s.call("REGISTER", "db", B, 5432, "ID", "b")
    wait_until(lambda: instance(s, "db", "b")["checks"][0]["status"] == "warning")
    wait_primary(s, A)
    assert instance(s, "db", "b")["state"] == "passing"
    s.write("rollcalld.conf", "")
    s.signal(signal.SIGHUP)
    wait_primary(s)


def test_senseless_combinations_are_rejected(server):
    with pytest.raises(redis.ResponseError, match="remove cannot be combined with tag"):
        server().call("REGISTER", "db", A, 5432, "CHECK", "tcp:// tag=primary remove=1m")


@pytest.mark.parametrize("source", ["registered", "file"])
@pytest.mark.parametrize("store,how", [("sqlite", "restart"), ("sqlite", "replace"), ("memory", "replace")])
def test_the_tag_survives_a_new_process(server, tmp_path, source, store, how):
    """Only a REPORT could set the tag of a TTL check again."""
    check = "ttl 1h tag=primary"
    if source == "file":
        definition = {"service": {"name": "db", "id": "a", "address": A, "port": 5432, "checks": [check]}}
        (tmp_path / "db.json").write_text(json.dumps(definition))
    dns, registry, http = (f"127.0.0.1:{port}" for port in free_ports(3))
    s = server(dev=False, dns=dns, registry=registry, http=http,
               options={"store.type": store, "registry.services_dir": tmp_path})
    if source == "registered":
        s.call("REGISTER", "db", A, 5432, "ID", "a", "CHECK", check)
    s.cli("report", "db", "a", "passing")
    getattr(s, how)()
    assert primaries(s) == [A]
    s.cli("report", "db", "a", "critical", "--check", "primary")
    getattr(s, how)()
    assert primaries(s) == [] and s.query_records(s.name("db"), "A") == [A]


def test_every_node_follows_and_a_new_owner_keeps_the_tag(cluster, pair):
    c = cluster(nodes=3)
    pair.register(c[0], "a")
    pair.register(c[1], "b")
    c.wait_answer("primary.db", [A])
    pair.switch()
    c.wait_answer("primary.db", [B])
    revision = instance(c[2], "db", "b")["revision"]
    pair.register(c[2], "b")
    assert instance(c[2], "db", "b")["revision"] == revision, "repeating a registration is a renewal"
    losses = c[2].log().count("id=b old=primary")
    c[1].stop()
    wait_until(lambda: c[2].call("RENEW", "db", "b") and instance(c[2], "db", "b").get("owner") != "n1")
    assert primaries(c[2]) == [B] and c[2].log().count("id=b old=primary") == losses
    pair.switch()
    c.wait_answer("primary.db", [A])
    c.wait_answer("db", [A, B])


def test_a_new_holder_makes_another_node_probe_the_old_one(cluster, pair):
    c = cluster(nodes=2)
    pair.register(c[0], "a", options="interval=24h")
    pair.register(c[1], "b", options="")
    c.wait_answer("primary.db", [A])
    pair.switch()
    c.wait_answer("primary.db", [B])


def test_tags_wait_for_etcd_and_then_catch_up(cluster, pair):
    c = cluster(nodes=2)
    pair.register(c[0], "a")
    pair.register(c[1], "b")
    c.wait_answer("primary.db", [A])
    c.etcd.members[0].kill()
    pair.switch()
    wait_until(lambda: pair.a.counts.get(503, 0) >= 10)
    c.wait_answer("primary.db", [A])
    c.wait_answer("db", [A, B])
    c.etcd.members[0].start()
    c.wait_answer("primary.db", [B])


def test_explain_points_to_the_checks_if_no_instance_has_the_tag(server):
    s = server()
    s.call("REGISTER", "db", A, 5432, "ID", "a")
    assert "tag=" not in s.cli("explain", "leader.db", check=False).stdout
    s.call("REGISTER", "db", A, 5432, "ID", "a", "CHECK", "ttl 1h tag=leader")
    assert "gives its tag only while it passes" in s.cli("explain", "leader.db", check=False).stdout
