"""An ID takes precedence over a tag, so an ID that equals the tag of a check would outlast a failover."""

import json
import signal

import pytest
import redis

from http_client import http_request
from listing import instance
from waiting import wait_until

A, B = "127.0.0.2", "127.0.0.3"
CHECK = "ttl 1h tag=primary"
DEFAULT_CHECK = f"[service db]\ncheck = {CHECK}\n"
REFUSAL = "is also the tag of a check"


def definition(id, address, checks):
    return {"name": "db", "id": id, "address": address, "port": 5432, "checks": checks}


def addresses(s, *labels):
    return sorted(s.query_records(s.name(*labels), "A"))


@pytest.mark.parametrize("id", ["primary", "Primary"])
@pytest.mark.parametrize("config, checks", [("", ["CHECK", CHECK]), (DEFAULT_CHECK, []),
                                            (DEFAULT_CHECK, ["CHECK", "ttl 1h"])])
def test_the_protocol_refuses_it(server, config, checks, id):
    s = server(config=config)
    with pytest.raises(redis.ResponseError, match=REFUSAL):
        s.call("REGISTER", "db", A, 5432, "ID", id, *checks)
    assert addresses(s, "peers", "db") == []


def test_a_cluster_refuses_it_but_keeps_a_stored_one(cluster):
    c = cluster(2)
    request = ["REGISTER", "db", A, 5432, "ID", "primary", "TTL", "1h", "CHECK", CHECK]
    with pytest.raises(redis.ResponseError, match=REFUSAL):
        c[0].call(*request)
    c[0].call(*request, "NODE", "")
    c.wait_answer("db", [A])
    c[1].call(*request, "WEIGHT", 2)


def test_the_commands_refuse_it(server):
    s = server()
    s.write("db.json", json.dumps({"service": definition("primary", A, [CHECK])}))
    for command in (["register", "db", A, "5432", "--ttl", "0", "--id", "primary", "--check", CHECK],
                    ["import", s.path("db.json")]):
        result = s.cli(*command, check=False)
        assert result.returncode != 0 and REFUSAL in result.stderr


def test_consuls_api_refuses_it(server):
    s = server()
    service = {"Name": "db", "ID": "primary", "Address": A, "Port": 5432}
    check = {"TTL": "1h", "Tag": "primary"}
    status, _, body = http_request(s, "PUT", "/v1/agent/service/register", json.dumps({**service, "Check": check}))
    assert status == 400 and REFUSAL in str(body)
    assert http_request(s, "PUT", "/v1/agent/service/register", json.dumps(service))[0] == 200
    late = json.dumps({"Name": "role", "ServiceID": "primary", **check})
    status, _, body = http_request(s, "PUT", "/v1/agent/check/register", late)
    assert status == 400 and REFUSAL in str(body)
    assert addresses(s, "db") == [A]


@pytest.mark.parametrize("config, checks", [("", [CHECK]), (DEFAULT_CHECK, [])])
def test_a_service_file_of_the_server_loses_only_that_instance(server, tmp_path, config, checks):
    services = [definition("primary", A, checks), definition("b", B, checks)]
    (tmp_path / "db.json").write_text(json.dumps({"services": services}))
    s = server(config=config, options={"registry.services_dir": tmp_path})
    assert addresses(s, "peers", "db") == [B] and REFUSAL in s.log()


def test_an_agents_file_may_state_it_because_the_name_follows_the_tag(server, start_agent, tmp_path):
    s = server()
    (tmp_path / "services.d").mkdir()
    (tmp_path / "services.d" / "db.json").write_text(json.dumps({"service": definition("primary", A, [CHECK])}))
    start_agent(s)
    wait_until(lambda: addresses(s, "peers", "db") == [A])
    s.call("REGISTER", "db", B, 5432, "ID", "b", "CHECK", CHECK)
    s.cli("report", "db", "b", "passing")
    assert addresses(s, "primary", "db") == [B]


def test_other_ids_and_tags_are_accepted(server):
    s = server(config=DEFAULT_CHECK)
    s.call("REGISTER", "db", A, 5432, "ID", "primary-1", "CHECK", CHECK)
    s.call("REGISTER", "web", A, 80, "ID", "primary", "TAG", "primary", "CHECK", "ttl 1h tag=leader")
    assert addresses(s, "primary", "web") == [A]


@pytest.fixture
def stored(server):
    """A server that has stored such an instance. A restore states the node, and so registers it as 3.0.1 did."""
    s = server(dev=False, options={"store.type": "sqlite"})
    s.call("REGISTER", "db", A, 5432, "ID", "primary", "TTL", "1h", "CHECK", CHECK, "NODE", "")
    return s


def test_a_stored_one_loads_renews_and_registers_again(stored):
    stored.restart()
    assert addresses(stored, "db") == [A]
    stored.call("RENEW", "db", "primary")
    stored.call("REGISTER", "db", A, 5432, "ID", "primary", "TTL", "1h", "CHECK", CHECK)
    stored.call("REGISTER", "db", B, 5432, "ID", "primary", "TTL", "1h", "CHECK", CHECK, "META", "version", "2")
    assert addresses(stored, "db") == [B]
    assert "register it under another ID" in stored.cli("explain", "db").stdout
    stored.call("DEREGISTER", "db", "primary")
    with pytest.raises(redis.ResponseError, match=REFUSAL):
        stored.call("REGISTER", "db", A, 5432, "ID", "primary", "CHECK", CHECK)


def test_a_backup_is_restored_whole(stored, server):
    stored.cli("backup", stored.path("backup.json"))
    restored = server()
    restored.cli("restore", stored.path("backup.json"))
    assert addresses(restored, "db") == [A]


def test_a_later_default_check_takes_no_instance_away(server):
    s = server(config="[service db]\n")
    s.call("REGISTER", "db", A, 5432, "ID", "primary")
    s.write("rollcalld.conf", DEFAULT_CHECK)
    s.signal(signal.SIGHUP)
    wait_until(lambda: instance(s, "db", "primary")["checks"])
    s.call("REGISTER", "db", A, 5432, "ID", "primary", "WEIGHT", 2)
    assert addresses(s, "db") == [A]
