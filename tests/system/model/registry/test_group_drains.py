"""`rollcall drain` with a tag or a region, and what the registry keeps about each drain and share."""

import json
import re
import time

import pytest
from pytest import approx

from certificates import reload, write_secret
from cli_process import CliProcess
from http_client import http_request
from listing import pairs
from ports import free_port
from steering import CANARY, OLD, REGIONS, add, add_versions, ls, served_ids, srv_percent
from waiting import wait_until

REFUSED = 1
NO_WAIT = "--wait", "--max-wait", 0
RELEASE = "--off", *NO_WAIT, "--min-healthy", 0
CHECKED = "CHECK", "ttl 1h initial=passing"


def drain(s, *words):
    return s.cli("drain", *words, check=False)


def outages(s):
    return {a["service"]: a["reason"] for a in map(pairs, s.call("ALERTS")) if a["event"] == "service_down"}


@pytest.fixture
def regional(server):
    """Has the instances eu and us of two services. One states its region, and the other has it from its address."""
    s = server(config=REGIONS)
    for service in "web", "db":
        add(s, "eu", "127.1.0.1", service=service), add(s, "us", "10.0.0.2", "REGION", "us", service=service)
    return s


# ── what a drain covers ──

def test_a_tags_drain_lasts_until_it_is_ended(server):
    s = server()
    add_versions(s, 1, 2)
    add(s, "canary1", f"{CANARY}1", "TAG", "canary", service="db")
    s.cli("drain", "WEB", "--tag", "Canary")
    assert served_ids(s) == ["old1"] and served_ids(s, "db") == ["canary1"]

    for name in "canary1", "canary2":
        s.call("DEREGISTER", "web", name)
    add(s, "canary3", f"{CANARY}3", "TAG", "other", "TAG", "canary")
    add(s, "canary4", f"{CANARY}4", "TAG", "canary2")
    assert served_ids(s) == ["canary4", "old1"]

    add(s, "canary3", f"{CANARY}3", "TAG", "v2"), add(s, "canary4", f"{CANARY}4", "TAG", "canary")
    assert served_ids(s) == ["canary3", "old1"]
    s.cli("drain", "web", "--tag", "canary", "--off")
    assert served_ids(s) == ["canary3", "canary4", "old1"] and ls(s, "--overrides") == []


def test_a_drain_ends_although_its_instances_are_gone(server):
    s = server()
    add_versions(s, 0, 1)
    s.cli("drain", "web", "--tag", "canary")
    s.call("DEREGISTER", "web", "canary1")
    s.cli("drain", "web", "--tag", "canary", "--off")
    assert ls(s, "--overrides") == []


@pytest.mark.parametrize("region, other", [("eu", "us"), ("US", "eu")])
def test_a_region_of_one_service_or_of_all(regional, region, other):
    s = regional
    s.cli("drain", "web", "--region", region)
    assert served_ids(s) == [other] and served_ids(s, "db") == ["eu", "us"]
    s.cli("drain", "--region", region)
    add(s, "late", "10.0.0.3", "REGION", region, service="new"), add(s, "none", "10.0.0.4", service="new")
    assert served_ids(s, "db") == [other] and served_ids(s, "new") == ["none"]

    done = drain(s, "web", "--region", region, "--off")
    assert done.returncode == REFUSED and f"rollcall drain --off --region {region.lower()}" in done.stderr
    s.cli("drain", "--region", region, "--off")
    assert served_ids(s) == served_ids(s, "db") == ["eu", "us"]


def test_a_region_follows_the_configuration(regional):
    s = regional
    s.cli("drain", "--region", "eu")
    for config, expected in (REGIONS.replace("127.1.", "127.3."), ["eu", "us"]), (REGIONS, ["us"]):
        s.write("rollcalld.conf", config)
        reload(s)
        assert served_ids(s) == expected


@pytest.mark.parametrize("words", [("web", "--tag", "new"), ("--region", "ap"), ("web", "--region", "ap"),
                                   ("api", "--tag", "new")], ids=" ".join)
def test_what_is_unknown_is_drained_only_by_force(regional, words):
    s = regional
    for more in (), NO_WAIT, ("--off",):
        done = drain(s, *words, *more)
        assert done.returncode == REFUSED and "instance IDs" not in done.stderr and ls(s, "--overrides") == []
    s.cli("drain", *words, "--force")
    service = "api" if "api" in words else "web"
    add(s, "late", "10.0.0.9", "TAG", "new", "REGION", "ap", service=service)
    assert "late" not in served_ids(s, service)


def test_a_role_cannot_be_drained_or_shared(server):
    s = server()
    add(s, "a", f"{OLD}1", "CHECK", "ttl 1h tag=primary")
    s.call("REPORT", "web", "a", "PASSING")
    for words in ("drain",), ("drain", "--force"), ("set", "--share", 10):
        done = s.cli(*words, "web", "--tag", "primary", check=False)
        assert done.returncode == REFUSED and "check" in done.stderr
    assert ls(s, "--overrides") == []


@pytest.mark.parametrize("words", [("web", "--tag", "canary"), ("--region", "eu"), ("db", "--region", "us"),
                                   ("--host", "127.1.0.1"), ("--host", "127.1.0.1", "--only", "db"), ("web", "us")],
                         ids=" ".join)
def test_ls_lists_what_the_drain_takes(regional, words):
    s = regional
    add_versions(s, 1, 2)
    selected = {(row.get("service", "web"), row["id"]) for row in ls(s, *words)}
    s.cli("drain", *words)
    taken = {(service, row["id"]) for service in ("web", "db") for row in ls(s, service) if not row["served"]}
    assert selected == taken != set()


# ── --wait ──

def test_wait_needs_another_working_instance(server):
    s = server()
    add(s, "canary1", f"{CANARY}1", "TAG", "canary"), add(s, "old1", f"{OLD}1", *CHECKED)
    s.call("REPORT", "web", "old1", "CRITICAL")
    assert drain(s, "web", "--tag", "canary", *NO_WAIT).returncode == REFUSED and served_ids(s) == ["canary1"]

    with CliProcess(s, "drain", "web", "--tag", "canary", "--wait") as waiting:
        waiting.wait_error("waiting")
        s.call("REPORT", "web", "old1", "PASSING")
        assert waiting.end() == 0 and waiting.lines()[-1] == "safe to stop"
    assert served_ids(s) == ["old1"]


def test_wait_spares_a_service_that_is_only_in_the_region(regional):
    s = regional
    add(s, "eu", "127.1.0.1", service="lone")
    done = drain(s, "--region", "eu", *NO_WAIT)
    assert done.returncode == REFUSED and "lone" in done.stderr and ls(s, "--overrides") == []
    s.cli("drain", "--region", "eu", *NO_WAIT, "--except", "lone")

    s.call("DEREGISTER", "db", "eu")
    for _ in range(2):
        done = drain(s, "--region", "eu", *RELEASE)
        assert done.returncode == REFUSED and "db (it has not registered" in done.stderr
    add(s, "eu", "127.1.0.1", service="db")
    s.cli("drain", "--region", "eu", *RELEASE)


def test_off_waits_until_the_tag_works(server):
    s = server()
    add(s, "canary1", f"{CANARY}1", "TAG", "canary", *CHECKED), add(s, "old1", f"{OLD}1")
    s.cli("drain", "web", "--tag", "canary")
    s.call("REPORT", "web", "canary1", "CRITICAL")
    assert drain(s, "web", "--tag", "canary", *RELEASE).returncode == REFUSED
    s.call("REPORT", "web", "canary1", "PASSING")
    s.cli("drain", "web", "--tag", "canary", *RELEASE)
    assert served_ids(s) == ["canary1", "old1"]


# ── nothing is forgotten ──

def test_a_reused_tag_raises_an_alert_that_names_the_drain(server):
    s = server()
    add_versions(s, 1, 1)
    s.cli("drain", "web", "--tag", "canary", "--reason", "wrong prices")
    s.call("DEREGISTER", "web", "canary1")
    add(s, "canary2", f"{CANARY}2", "TAG", "canary")
    assert outages(s) == {}
    s.call("DEREGISTER", "web", "old1")
    assert "tag canary is drained" in wait_until(lambda: outages(s))["web"]
    s.cli("drain", "web", "--tag", "canary", "--off")
    wait_until(lambda: not outages(s))


STEPS = {"tag": ("drain", "web", "--tag", "bad"), "region": ("drain", "--region", "eu"),
         "service's region": ("drain", "web", "--region", "us"), "host": ("drain", "--host", f"{OLD}3"),
         "instance": ("drain", "web", "old2"), "share": ("set", "web", "--tag", "canary", "--share", 10)}
TOKENS = "boss boss-secret admin\nops ops-secret-1 write=*\napp app-secret-1 write=web\n"


def fill(s):
    add_versions(s, 3, 1)
    add(s, "bad", "10.0.0.1", "TAG", "bad"), add(s, "eu", "127.1.0.1"), add(s, "us", "127.2.0.1")


def steer(s, *credential):
    for name, words in STEPS.items():
        s.cli(*credential, *words, "--reason", f"for the {name} ✓")


def by_reason(overrides):
    return {override["reason"]: override for override in overrides}


def test_each_drain_shows_its_author_time_and_reason(server):
    s = server(config=REGIONS)
    fill(s)
    start_s = int(time.time())
    steer(s)
    overrides = by_reason(ls(s, "--overrides"))
    assert sorted(overrides) == sorted(f"for the {name} ✓" for name in STEPS)
    assert all(o["author"] == "anonymous" and start_s <= o["time_us"] / 1e6 <= time.time() for o in overrides.values())
    assert by_reason(json.loads(http_request(s, "GET", "/v1/overrides")[2])) == overrides

    for words in ("ls",), ("ls", "web"), ("ls", "--overrides"), ("explain", "web"):
        text = s.cli(*words).stdout
        assert all(re.search(rf"anonymous.*\d.*{reason}", text) for reason in overrides), text
    summary = s.cli("status").stdout  # It fits a screen.
    assert re.search(r"6 drains or shares\n.*anonymous.*for the .*ls --overrides", summary, re.S)

    s.cli("drain", "web", "old2", "--off")
    s.cli("drain", "web", "old2")
    assert "for the instance" not in s.cli("ls", "--overrides").stdout


@pytest.mark.invariant
@pytest.mark.parametrize("event", ["crash", "upgrade", "restore", pytest.param("cluster", marks=pytest.mark.extended)])
def test_they_survive(request, server, tmp_path, event):
    if event == "cluster":
        c = request.getfixturevalue("cluster")(nodes=0)
        s = c.add("first", config=REGIONS)
    else:
        stored = {"store.type": "sqlite", "store.path": str(tmp_path / "db")} if event == "crash" else {}
        s = server(config=REGIONS, options=stored, dns=f"127.0.0.1:{free_port()}")
    fill(s)
    steer(s)
    before = by_reason(ls(s, "--overrides"))
    steered_s = int(time.time())
    wait_until(lambda: int(time.time()) > steered_s)  # A new time would differ.

    if event == "crash":
        s.kill()
        s.restart()
    elif event == "upgrade":
        s.replace()
    elif event == "cluster":
        s = c.add("second", config=REGIONS)
    else:
        s.cli("backup", tmp_path / "backup")
        s = server(config=REGIONS)
        s.cli("restore", tmp_path / "backup")
    assert by_reason(ls(s, "--overrides")) == before
    assert served_ids(s) == ["canary1", "old1"] and srv_percent(s) == approx(10, abs=0.2)


# ── rights ──

def test_a_whole_region_needs_the_right_to_all_services(server, tmp_path):
    s = server(config=REGIONS, options={"access.tokens": write_secret(tmp_path / "tokens", TOKENS)})
    ops, app = (("--token-file", write_secret(tmp_path / name, f"{name}-secret-1")) for name in ("ops", "app"))
    for service in "web", "db":
        s.cli(*ops, "register", service, "127.1.0.1", 0, "--tag", "canary")

    for words in (("drain", "--region", "eu"), ("drain", "db", "--region", "eu"), ("drain", "db", "--tag", "canary"),
                  ("set", "db", "--tag", "canary", "--share", 5)):
        assert "NOPERM" in s.cli(*app, *words, check=False).stderr, words
        s.cli(*ops, *words)
    assert "NOPERM" in s.cli(*app, "drain", "--region", "eu", "--off", check=False).stderr
    assert "db" not in s.cli(*app, "ls", "--overrides").stdout + s.cli(*app, "status").stdout

    s.cli(*app, "drain", "web", "--region", "eu")
    s.cli(*app, "drain", "web", "--tag", "canary")
    s.redis(password="app-secret-1").execute_command("GROUP", "web", "TAG", "canary", "SHARE", 5, "BY", "ops", 1)
    assert [o["author"] for o in ls(s, *app, "--overrides") if "share" in o] == ["app"]


def test_a_reason_stays_with_its_author(server, tmp_path):
    s = server(options={"access.tokens": write_secret(tmp_path / "tokens", TOKENS)})
    ops, app = (("--token-file", write_secret(tmp_path / name, f"{name}-secret-1")) for name in ("ops", "app"))
    s.cli(*ops, "register", "web", "10.0.0.1", 0, "--tag", "canary")

    def origin_after(*words):
        s.cli(*words, "web", "--tag", "canary")
        [changed] = (o for o in ls(s, *ops, "--overrides") if ("share" in o) == ("set" in words))
        return changed["author"], changed.get("reason")

    assert origin_after(*ops, "drain", "--reason", "bad") == origin_after(*app, "drain") == ("ops", "bad")
    assert origin_after(*app, "drain", "--reason", "worse") == ("app", "worse")
    assert origin_after(*ops, "set", "--share", 5, "--reason", "v2") == origin_after(*ops, "set", "--share", 9)
    assert origin_after(*app, "set", "--share", 50) == ("app", None)


def test_http(regional):
    s = regional
    add_versions(s, 0, 1)
    for path, taken in ("tags/web/canary?", "canary1"), ("regions/eu?", "eu"), ("regions/us?service=web&", "us"):
        assert {row["id"] for row in json.loads(http_request(s, "GET", f"/v1/{path}")[2])} == {taken}
        assert json.loads(http_request(s, "PUT", f"/v1/{path}drain=yes&reason=x")[2])["safe_s"] > 0
        assert served_ids(s) == sorted({"canary1", "eu", "us"} - {taken})
        assert http_request(s, "PUT", f"/v1/{path}drain=no")[0] == 200
    for path in "tags/web/nope", "regions/nope":
        assert http_request(s, "PUT", f"/v1/{path}?drain=yes")[0] == 404
    assert ls(s, "--overrides") == []
