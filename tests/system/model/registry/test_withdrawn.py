"""Drained, lost and unready instances are in no view of their service, even with on_empty = all."""

import json
from pathlib import Path

import pytest
import redis

import store_file
from listing import instance, pairs, state
from ports import free_port
from waiting import wait_until

CONFIG = "[service web]\non_empty = all\nvirtual = 198.18.0.10:80\n"
ADDRESSES = {"a": "10.0.0.1", "b": "10.0.0.2"}


def assert_views_have(s, *expected):
    def found_in(text):
        return [one for one, address in ADDRESSES.items() if address in str(text)]

    expected = list(expected)
    for name in "web", "all.web", "blue.web":
        assert found_in(s.query_records(s.name(name))) == expected
    assert len(s.query_records(s.name("_web._tcp"), "SRV")) == len(expected)
    wait_until(lambda: found_in(s.query_records(s.name("alias"))) == expected)
    assert found_in(pairs(s.call("VIRTUAL")[0])["targets"]) == expected
    for form in "hosts", "nginx", "haproxy", "prometheus":
        assert found_in(s.cli("export", "--format", form, "web").stdout) == expected
    assert [one for one in ADDRESSES if instance(s, "web", one)["reason"] == "on_empty"] == expected
    assert ("on_empty = all serves" in s.cli("explain", s.name("web"), check=False).stdout) == bool(expected)
    if expected:
        assert found_in([s.call("PICK", "web") for _ in range(4)]) == expected
    else:
        with pytest.raises(redis.ResponseError):
            s.call("PICK", "web")


@pytest.mark.parametrize("drain", ["DRAIN web {id}", "DRAIN web {id} HOLDER me", "HOST {address} DRAIN"])
def test_on_empty_omits_drained_instances(server, drain):
    s = server(config=CONFIG)
    s.call("REGISTER", "alias", s.name("web"), 80)
    for one, address in ADDRESSES.items():
        s.call("REGISTER", "web", address, 80, "ID", one, "TAG", "blue", "HOLDER", "me", "CHECK", "ttl 1h")
        s.call("REPORT", "web", one, "PASSING")
        s.call("REPORT", "web", one, "CRITICAL")
    assert_views_have(s, "a", "b")
    s.call(*drain.format(id="a", address=ADDRESSES["a"]).split())
    assert_views_have(s, "b")
    s.call("DRAIN", "web", "b")
    assert_views_have(s)
    assert len(s.query_records(s.name("peers.web"))) == 2
    s.call("DRAIN", "web", "b", "OFF")
    assert_views_have(s, "b")


def test_on_empty_omits_unready_instances(server):
    s = server(config=CONFIG)
    s.call("REGISTER", "alias", s.name("web"), 80)
    s.call("REGISTER", "web", ADDRESSES["b"], 80, "ID", "b", "CHECK", "agent:unready")
    for check, expected in ("agent:unready", []), ("ttl 1h", ["a"]):
        s.call("REGISTER", "web", ADDRESSES["a"], 80, "ID", "a", "TAG", "blue", "CHECK", check)
        assert_views_have(s, *expected)


def start_with_lost_instances(server, ttl):
    s = server(config=CONFIG, options={"store.type": "sqlite", "store.path": "{directory}/db"})
    s.call("REGISTER", "alias", s.name("web"), 80)
    for one, address in ADDRESSES.items():
        s.call("REGISTER", "web", address, 80, "ID", one, "TAG", "blue", "TTL", ttl)
    s.stop()
    with store_file.edit(s.path("db")) as db:
        assert db.execute("UPDATE instance SET state = 'lost' WHERE service = 'web'").rowcount == 2
    s.start()
    return s


def test_stored_lost_instance_returns_only_with_its_client(server):
    s = start_with_lost_instances(server, "1h")
    assert state(s, "web", "a") == "lost"
    assert_views_have(s)
    s.cli("backup", s.path("backup"))
    assert [saved["name"] for saved in json.loads(Path(s.path("backup")).read_text())["services"]] == ["alias"]
    s.call("RENEW", "web", "a")
    assert s.query_records(s.name("web")) == [ADDRESSES["a"]]
    s.call("REGISTER", "web", ADDRESSES["b"], 80, "ID", "b", "TAG", "blue", "TTL", "1h")
    assert len(s.query_records(s.name("web"))) == 2


@pytest.mark.parametrize("ttl", [0, 3])
def test_stored_lost_instance_is_deleted(server, ttl):
    s = start_with_lost_instances(server, ttl)
    assert s.query_records(s.name("web")) == []
    wait_until(lambda: s.call("LIST", "web") == [])


def test_lost_instance_in_etcd_or_the_local_snapshot_is_not_served(cluster):
    c = cluster(nodes=0)
    s = c.add("a", config=CONFIG, dns=f"127.0.0.1:{free_port()}",
              options={"server.state_dir": "{directory}", "etcd.snapshot_max_age": "1h"})
    c.etcd.ctl("put", "/rollcall/instances/web/a",
               "owner b\nstate lost\npassed 1\nservice web\nid a\naddress 10.0.0.1\nport 80\nlease_ms 3600000\n\n")
    wait_until(lambda: state(s, "web", "a") == "lost")
    assert s.query_records(s.name("web")) == []
    s.stop()
    c.etcd.stop()
    s.launch()
    s.wait_log("event=snapshot_loaded")
    wait_until(lambda: s.query_records(s.name("peers.web")) == ["10.0.0.1"])
    assert s.query_records(s.name("web")) == []
