"""What the server tells the web page about a drain, a service's traffic and its names agrees with DNS, and stays within
the token's rights."""

import json
import random

import pytest

from http_client import http_request
from http_target import HttpTarget
from listing import listed
from waiting import wait_until

TOKENS = "root root-secret admin\nweb web-secret write=web\nstaging staging-secret read=stg-*\n"


def get(s, path, token=None):
    status, _, body = http_request(s, "GET", f"/v1/{path}", token=token)
    assert status == 200, body
    return json.loads(body)


def texts(s, query, token=None):
    return [name["text"] for name in get(s, f"forecast?{query}", token)["names"]]


def srv_records(s, name):
    """Returns {id: (priority, weight)}."""
    records = [record.split() for record in s.query_records(s.name(name), "SRV")]
    return {target.split(".")[0]: (int(priority), int(weight)) for priority, weight, _, target in records}


def register_at_random(s, rng, service):
    for one in "abcde"[:rng.randint(1, 5)]:
        s.call("REGISTER", service, f"10.0.0.{rng.randint(1, 3)}", 0, "ID", one, "TAG", rng.choice(["old", "new"]),
               "REGION", rng.choice(["eu", "us"]), "PRIORITY", rng.choice([0, 0, 1]), "WEIGHT", rng.randint(1, 5),
               "CHECK", "ttl 1h initial=passing")
        s.call("REPORT", service, one, rng.choice(["PASSING", "WARNING", "CRITICAL"]))
    if rng.random() < 0.5:
        s.call("GROUP", service, "TAG", "new", "SHARE", rng.choice([0, 10, 50, 100]))


@pytest.mark.parametrize("on_empty", ["nodata", "all"])
def test_a_forecast_comes_true(server, on_empty):
    s, rng = server(options={"dns.on_empty": on_empty}), random.Random(random.random())
    services = [f"web-{n}" for n in range(12)]
    for service in services:
        register_at_random(s, rng, service)
    drains = [("host=10.0.0.1", "hosts/10.0.0.1?"), ("region=eu", "regions/eu?force=yes&")]
    for service in services[:4]:
        drains += [(f"service={service}&id=a", f"instances/{service}/a?"),
                   (f"service={service}&tag=new", f"tags/{service}/new?force=yes&"),
                   (f"service={service}&region=us", f"regions/us?service={service}&force=yes&")]

    names = [tag + service for service in services for tag in ("", "old.", "new.")]
    before = {name: set(srv_records(s, name)) for name in names}
    for query, write in drains:
        foreseen = {name["name"]: name["served"] for name in get(s, f"forecast?{query}")["names"]}
        assert http_request(s, "PUT", f"/v1/{write}drain=yes")[0] == 200
        after = {name: set(srv_records(s, name)) for name in names if not ("tag=new" in query and "new." in name)}
        assert foreseen == {name: len(ids) for name, ids in after.items() if ids != before[name]}, query
        assert http_request(s, "PUT", f"/v1/{write}drain=no")[0] == 200


def test_a_forecast_names_the_failing_instances_that_take_over(server):
    s, target = server(), HttpTarget()
    target.start()
    try:
        for one in "bcde":
            s.call("REGISTER", "web", "127.0.0.1", target.port, "ID", one, "CHECK", f"http://:{target.port}/")
        s.call("REGISTER", "web", "10.0.0.1", 0, "ID", "a")
        wait_until(lambda: len(srv_records(s, "web")) == 5)
        assert texts(s, "service=web&id=a") == ["web will have 4 healthy instances."]
        target.status = 503
        wait_until(lambda: list(srv_records(s, "web")) == ["a"])
        assert texts(s, "service=web&id=b") == []
        assert texts(s, "service=WEB&id=A") == ["web will have only b, c, d and 1 more, which are failing or doubtful."]
        s.call("DRAIN", "web", "a")
        assert sorted(srv_records(s, "web")) == list("bcde")
    finally:
        target.stop()


def test_a_forecast_covers_the_tag_of_a_check(server):
    s = server()
    for one in "ab":
        s.call("REGISTER", "db", "10.0.0.1", 0, "ID", one, "TAG", f"host={one}", "CHECK", "ttl 1h tag=primary")
    s.call("REPORT", "db", "a", "PASSING")
    s.call("REPORT", "db", "b", "CRITICAL")
    assert texts(s, "service=db&id=a") == ["db will have 1 healthy instance.", "primary.db will have no instance."]
    assert texts(s, "service=db&id=b") == ["db will have 1 healthy instance."]


def test_a_forecast_covers_a_registered_tag_unless_that_is_drained(server):
    s = server()
    s.call("REGISTER", "db", "10.0.0.1", 0, "ID", "a", "TAG", "primary", "TAG", "-y")
    s.call("REGISTER", "db", "10.0.0.2", 0, "ID", "b", "TAG", "replica")
    for query in "service=db&id=a", "host=10.0.0.1":
        assert texts(s, query) == ["db will have 1 healthy instance.", "primary.db will have no instance."]
    assert texts(s, "service=db&tag=Primary") == ["db will have 1 healthy instance."]


def test_a_forecast_needs_exactly_one_valid_selection(server):
    s = server()
    s.call("REGISTER", "web", "10.0.0.1", 0, "ID", "a")
    for query in ("", "service=web", "id=a", "tag=a", "service=web&id=a&tag=a", "service=web&host=10.0.0.1",
                  "host=a%20b", "service=web&tag=", "service=*&region=eu"):
        assert http_request(s, "GET", f"/v1/forecast?{query}")[0] == 400, query
    assert http_request(s, "GET", "/v1/forecast?service=web&id=b")[0] == 404
    assert texts(s, "service=other&tag=a") == texts(s, "host=10.0.0.2") == []


def test_the_groups_have_the_shares_of_the_srv_records(server):
    s, rng = server(), random.Random(random.random())
    for service in (f"web-{n}" for n in range(20)):
        register_at_random(s, rng, service)
        records, detail = srv_records(s, service), get(s, f"services/{service}?routing")
        lowest = min((priority for priority, _ in records.values()), default=0)
        weights = {one: weight for one, (priority, weight) in records.items() if priority == lowest}
        instances = {i["id"]: i for i in listed(s, service)}
        assert sorted(one for group in detail["groups"] for one in group["instances"]) == sorted(instances)

        for group in detail["groups"]:
            for one, ppm in group["instances"].items():
                assert ppm == pytest.approx(1e6 * weights.get(one, 0) / (sum(weights.values()) or 1), abs=2000)
                assert instances[one]["region"] == group["region"]
                assert group["tagged"] == ("share" in detail and "new" in instances[one]["tags"])
            assert group["share_ppm"] == pytest.approx(sum(group["instances"].values()), abs=5)
        if "share" in detail:
            tagged = sum(group["share_ppm"] for group in detail["groups"] if group["tagged"])
            assert tagged / 1e4 == pytest.approx(detail["share"]["effects"][0]["share"], abs=0.51)


def test_an_instance_has_its_share_among_the_clients_of_its_region(server):
    s = server(config="[region eu]\n[region us]\n")
    for line in "a REGION eu", "b REGION eu WEIGHT 3", "c REGION us PRIORITY 1":
        s.call("REGISTER", "web", "10.0.0.1", 0, "ID", *line.split())
    assert [(group["region"], group["share_ppm"], group["instances"])
            for group in get(s, "services/web?routing")["groups"]] == [
        ("eu", 1000000, {"a": 250000, "b": 750000}), ("us", 0, {"c": 1000000})]


def test_the_first_tags_are_listed_whatever_the_order_of_registration(server):
    s = server()
    for tag in "jbhdfacgieb":
        s.call("REGISTER", "web", "fd00::1", 0, "ID", f"with-{tag}", "TAG", tag)
    names = [name for name in get(s, "services/web?routing")["names"] if name["kind"] == "tag"]
    assert [name["name"][0] for name in names] == list("abcdefgh")
    assert all(s.query_records(name["name"], name["type"]) == ["fd00::1"] for name in names)


# ── narrow tokens ──

@pytest.fixture
def guarded(server, tmp_path):
    for name, text in ("tokens", TOKENS), ("web", "web-secret"), ("staging", "staging-secret"):
        (tmp_path / name).touch(0o600)
        (tmp_path / name).write_text(text)
    s = server(options={"access.tokens": tmp_path / "tokens"})
    s.call("AUTH", "root-secret")
    return s


def test_a_narrow_token_gets_only_the_drains_and_forecasts_of_its_instances(guarded):
    s = guarded
    for line in "web 10.0.0.1 0 REGION eu", "vault 10.0.0.1 0 REGION eu", "vault 10.0.0.2 0 REGION us":
        s.call("REGISTER", *line.split())
    for query in "host=10.0.0.1", "region=eu":
        assert texts(s, query, "web-secret") == ["web will have no instance."]
        assert [get(s, f"forecast?{query}", token)["complete"] for token in ("web-secret", "root-secret")] == \
            [False, True]
    assert get(s, "forecast?host=10.0.0.2", "web-secret") == get(s, "forecast?host=10.0.0.3", "web-secret")

    for line in ("HOST 10.0.0.1 DRAIN", "HOST 10.0.0.2 DRAIN", "GROUP * REGION eu DRAIN", "GROUP * REGION us DRAIN",
                 "GROUP vault REGION eu DRAIN"):
        s.call(*line.split())
    seen = get(s, "overrides", "web-secret")
    assert sorted(o.get("host") or o["region"] for o in seen) == ["10.0.0.1", "eu"] and "vault" not in str(seen)
    assert get(s, "overrides", "staging-secret") == []


def test_a_narrow_token_gets_the_silences_that_cover_its_services(guarded, tmp_path):
    def seen_by(token):
        silences = json.loads(guarded.cli("--token-file", tmp_path / token, "silence", "--json").stdout)
        assert [silence["service"] for silence in get(guarded, "server", f"{token}-secret")["silences"]] == \
            [silence["service"] for silence in silences]
        return sorted(silence["service"] for silence in silences)

    guarded.call("REGISTER", "prod-db", "10.0.0.1", 0)
    for pattern in "*", "w*", "web-*", "*eb", "st*", "st", "stg-a*", "*-db", "prod-*", "vault":
        guarded.call("SILENCE", pattern, "1h")
    assert seen_by("web") == ["*", "*eb", "w*"]
    assert seen_by("staging") == ["*", "st*", "stg-a*"]
    guarded.call("REGISTER", "stg-db", "10.0.0.1", 0, "ID", "a")
    assert seen_by("staging") == ["*", "*-db", "st*", "stg-a*"]
    guarded.call("DEREGISTER", "stg-db", "a", "CRASHED")
    assert seen_by("staging") == ["*", "*-db", "st*", "stg-a*"]


def test_the_command_says_when_it_shortens_a_silence(server):
    s = server()
    s.call("REGISTER", "my_web", "10.0.0.1", 0)
    warnings = [s.cli("silence", "my_web", duration).stderr for duration in ("1h", "2h", "10m", "0")]
    assert [bool(text) for text in warnings] == [False, False, True, False]
    assert "this replaces a longer silence of my_web, which had 2h left" in warnings[2]
