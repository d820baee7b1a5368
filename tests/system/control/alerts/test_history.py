"""`rollcall events` says what failed first, for how long, and who changed what, also after a restart or a flood.
tests/sim/test_durations.c compares the times with random schedules."""

import contextlib
import json
import os
import pathlib
import re
import socket
import subprocess
import time

import pytest

from checked_service import A, B, C, Endpoint
from cli_process import CliProcess
from http_client import http_request
from listing import alerts, pairs, state
from notifications import events_in
from resp_client import Error, RespClient, encode
from waiting import wait_until

SQLITE = {"store.type": "sqlite", "store.path": "{directory}/registry.db"}
SHORT_SESSION = {"etcd.session": "3s", "etcd.max_staleness": "1s"}
NOTIFIER = "[notify ops]\ntype = exec\ncommand = /usr/bin/tee -a {directory}/sent\ngroup_wait = 0\n"
SECOND_US = 1000000


def events(node, *words, **kw):
    return [json.loads(line) for line in node.cli("events", "--json", *words, **kw).stdout.splitlines()]


def named(node, name, *words):
    return [e for e in events(node, "-n", "20000", *words) if e["event"] == name]


def story(node, *words):
    return [f"{e['event']} {e.get('id') or ''}".strip() for e in events(node, *words) if e.get("service")]


def sent(nodes):
    """Returns the events in the messages of all nodes."""
    return [e for node in nodes for e in events_in(node.path("sent"))]


class Site:
    """A standalone server, or a cluster of three whose first node leads."""

    def __init__(self, layout, server, cluster, config=None):
        self.cluster = None
        if layout == "standalone":
            self.nodes = [server(config=config, options=SQLITE)]
            return
        self.cluster = cluster(nodes=0, options=SHORT_SESSION)
        self.nodes = [self.cluster.add_leader("a", config=config), *(self.cluster.add(n, config=config) for n in "bc")]

    def wait_saved(self, text):
        if self.cluster:
            wait_until(lambda: text in self.cluster.etcd.ctl("get", "--prefix", "/rollcall/state/history/"))
            return
        with open(self.nodes[0].path("registry.db-wal"), "rb") as wal:
            wait_until(lambda: text.encode() in os.pread(wal.fileno(), 1 << 24, 0), what="the history is saved")

    def crash_leader(self):
        """Kills the server or the leader, and starts it again once another node leads."""
        leader = self.nodes[0]
        leader.kill()
        leader.expected_status = 0
        if self.cluster:
            wait_until(lambda: self.nodes[1].redis().info("cluster")["leader"] in ("b", "c"), 30)
        leader.start()


@pytest.fixture(params=["standalone", pytest.param("cluster", marks=pytest.mark.extended)])
def site(request, server, cluster):
    return Site(request.param, server, cluster, NOTIFIER)


def register_checked(node, service, id, address, endpoint):
    node.call("REGISTER", service, address, endpoint.port, "ID", id, "TTL", 0, "CHECK", "http://")
    wait_until(lambda: state(node, service, id) == "passing")


@pytest.mark.extended
@pytest.mark.seconds(180)
def test_times_count_from_the_failure_also_across_a_restart(site):
    node = site.nodes[-1]
    with Endpoint(A) as db, Endpoint(B) as web, Endpoint(C) as spare:
        for service, id, address, endpoint in (("db", "a", A, db), ("web", "b", B, web), ("web", "c", C, spare)):
            register_checked(node, service, id, address, endpoint)
        db.status = 503
        [failing] = wait_until(lambda: named(node, "failing", "db"))
        web.status = 500
        wait_until(lambda: alerts(node, "web") == ["critical"])
        site.wait_saved("event=failing")
        site.crash_leader()

        for n in site.nodes:
            wait_until(lambda: alerts(n, "db") == ["critical", "service_down"], 60)
            [failing] = named(n, "failing", "db")
            [row] = json.loads(n.cli("explain", "db", "--json", check=False).stdout)["instances"]
            assert row["since_us"] == failing["time_us"] and re.search(r"critical for ([2-9]\ds|1m)", row["text"])
            ages = {a["service"]: a["age_ms"] for a in map(pairs, n.call("ALERTS"))}
            assert ages["db"] > ages["web"] >= 20000
        assert [s for s in story(node) if s.split()[0] in ("failing", "critical", "service_down")] == [
            "failing a", "critical b", "critical a", "service_down"]
        assert re.search(r"service_down  db .*503.*  since \d{4}-", node.cli("events", "--alerts").stdout)

        wait_until(lambda: any(e["event"] == "service_down" for e in sent(site.nodes)), 30)
        db.status = 200
        wait_until(lambda: named(node, "service_up", "db"), 30)
    history = events(node, "db")  # Between two listings, the leader's copies may replace this node's times.
    [up], [passing] = ([e for e in history if e["event"] == name] for name in ("service_up", "passing"))
    assert up["duration_ms"] == passing["duration_ms"] >= 27000
    assert abs(up["since_us"] - failing["time_us"]) < SECOND_US
    wait_until(lambda: any(e["event"] == "service_up" for e in sent(site.nodes)), 30)
    about_db = [e for e in sent(site.nodes) if e["service"] == "db"]
    assert sorted(e["event"] for e in about_db) == ["critical", "passing", "service_down", "service_up"]
    assert all(abs(e["since_us"] - failing["time_us"]) < SECOND_US for e in about_db)


def test_short_failure_is_recorded_without_an_alert(server):
    s = server(config=NOTIFIER)
    with Endpoint(A) as db:
        register_checked(s, "db", "a", A, db)
        db.status = 503
        wait_until(lambda: named(s, "failing"))
        db.status = 200
        wait_until(lambda: named(s, "recovered"))
    failing, recovered = s.cli("events", "-n", "2").stdout.splitlines()
    assert re.search(r"  notice    failing       db a  http.*503", failing)
    assert re.search(r"  notice    recovered     db a  after \d", recovered)
    assert s.call("EVENTS") == [] and sent([s]) == []


def test_restart_repeats_no_recovery_whose_alert_was_never_sent(server):
    s = server(config=NOTIFIER.replace("group_wait = 0", ""), options=SQLITE)
    s.call("REGISTER", "web", "10.0.0.1", 0, "ID", "a", "TTL", 0, "CHECK", "ttl 1h initial=passing")
    s.call("REPORT", "web", "a", "CRITICAL")
    wait_until(lambda: b"all/notify/ops" in pathlib.Path(s.path("registry.db-wal")).read_bytes())
    s.call("REPORT", "web", "a", "PASSING")
    s.cli("drain", "web", "a", "--force", "--reason", "new disk")
    before = events(s)
    assert events(s.restart()) == before
    assert before[-1]["reason"] == "new disk"


def test_changes_and_their_authors_outlast_a_crash_and_are_the_same_at_every_node(site):
    node = site.nodes[-1]
    node.cli("register", "web", "10.0.0.1", "0", "--id", "a", "--ttl", "0")
    node.cli("register", "gone", "10.0.0.2", "0", "--id", "b", "--ttl", "0")
    node.cli("set", "web", "a", "--weight", "5")
    node.cli("deregister", "gone", "b")
    site.wait_saved("event=deregistered")
    before = events(site.nodes[0])
    assert [(e["event"], e["client"]) for e in before] == [
        (name, "127.0.0.1") for name in ("registered", "registered", "override_set", "deregistered")]

    site.crash_leader()
    for n in site.nodes:
        wait_until(lambda: [e for e in events(n) if e.get("service")] == before)
        assert "was deregistered" in n.cli("explain", "gone", check=False).stdout
    site.nodes[0].restart()
    wait_until(lambda: all(events(n) == events(node) for n in site.nodes), what="the nodes agree")
    assert [e for e in events(site.nodes[0]) if e.get("service")] == before


def test_service_files_are_no_changes_at_a_restart(server):
    definition = json.dumps({"service": {"name": "nas", "address": "10.0.0.1"}})
    s = server(options={**SQLITE, "registry.services_dir": "{directory}/d"}, files={"d/nas.json": definition})
    os.unlink(s.path("d/nas.json"))
    wait_until(lambda: named(s, "deregistered"))
    s.write("d/nas.json", definition)
    before = wait_until(lambda: named(s, "registered") and events(s))
    assert events(s.restart()) == before


def test_node_that_has_missed_changes_and_then_leads_erases_none(cluster):
    c = cluster(nodes=0, options=SHORT_SESSION)
    leader, late = c.add_leader("a"), c.add("b")
    late.stop()
    leader.cli("register", "web", "10.0.0.1", "0", "--id", "a", "--ttl", "0")
    leader.cli("deregister", "web", "a")
    late.start()
    leader.stop()
    wait_until(lambda: late.redis().info("cluster")["leader"] == "b")
    late.cli("register", "web", "10.0.0.1", "0", "--id", "b", "--ttl", "0")
    late.stop()
    assert story(c.add("c"), "web") == ["registered a", "deregistered a", "registered b"]


def register_many(node, n, services, *more):
    """Sends the requests without waiting, and returns how many were refused."""
    n_refused = 0
    with RespClient((node.registry_host, node.registry_port), timeout=60) as client:
        for first in range(0, n, 500):
            batch = range(first, min(first + 500, n))
            client.send_raw(b"".join(encode("REGISTER", f"s{i % services}", "10.1.0.1", 0, "ID", f"i{i}", *more)
                                     for i in batch))
            n_refused += sum(isinstance(client.read(), Error) for _ in batch)
    return n_refused


@pytest.mark.costly
@pytest.mark.parametrize("services", [20, 10000])
def test_mass_expiry_pushes_out_no_outage_and_no_change(server, services):
    s = server(options={**SQLITE, "registry.max_services": "20000"})
    s.call("REGISTER", "db", "10.0.0.1", 0, "ID", "a", "TTL", 0, "CHECK", "ttl 1h initial=passing")
    s.call("REPORT", "db", "a", "CRITICAL", "disk full")
    s.call("REPORT", "db", "a", "PASSING")
    s.cli("set", "db", "a", "--weight", "5")
    before = events(s, "db")
    assert {"service_down", "service_up", "override_set"} <= {e["event"] for e in before}

    assert register_many(s, 10000, services, "TTL", "1s") == 0
    wait_until(lambda: s.redis().info("registry")["instances"] == 1, 60)
    assert events(s, "db") == before
    assert events(s.restart(), "db") == before
    assert "complete only from" in s.cli("events", "--since", str(before[0]["time_us"])).stderr


def test_period(server):
    s = server(env={"TZ": "UTC"})
    for id in "abc":
        s.call("REGISTER", "web", "10.0.0.1", 0, "ID", id)
    a, b, c = events(s)
    assert events(s, "--since", b["time_us"]) == [b, c]
    assert events(s, "--until", b["time_us"]) == [a, b]
    assert events(s, "--since", a["time_us"], "--until", b["time_us"], "-n", "1") == [b]
    assert s.cli("events", "--since", a["time_us"]).stderr == ""

    done = s.cli("events", "--since", "1d")
    assert len(done.stdout.splitlines()) == 3 and "warning: the history is complete only from" in done.stderr
    assert events(s, "--since", "2d", "--until", "1d") == []

    def local(seconds):  # in a zone that is nine hours ahead of the server's
        return time.strftime("%Y-%m-%d %H:%M:%S", time.gmtime(seconds + 9 * 3600))

    around = ["--since", local(a["time_us"] // SECOND_US), "--until", local(c["time_us"] // SECOND_US + 1)]
    assert events(s, *around, env={"TZ": "JST-9"}) == [a, b, c]

    def get(query):
        return json.loads(http_request(s, "GET", f"/v1/history?{query}")[2])

    gap, *found = get("audit&since=1d")
    assert gap["event"] == "history_incomplete" and gap["time_us"] <= a["time_us"] and found == [a, b, c]
    assert get(f"audit&since={b['time_us']}&until={b['time_us']}") == [b] and get("") == []
    assert http_request(s, "GET", "/v1/history?since=soon")[0] == 400
    for words in (["--since", "soon"], ["--since", "1h", "--until", "2h"], ["--until", "1h", "--follow"]):
        assert s.cli("events", *words, check=False).returncode == 2

    with CliProcess(s, "events", "--follow", "--since", str(c["time_us"])) as follower:
        follower.wait_line("web c")
        s.call("DEREGISTER", "web", "a")
        follower.wait_line("deregistered")
        assert len(follower.lines()) == 2


def test_tokens_and_settings_say_what_has_changed_without_secrets(server, tmp_path):
    s = server(options=SQLITE)

    def as_token(name, *words, **kw):
        return s.cli("--token-file", tmp_path / name, *words, **kw).stdout

    def save(name, secret):
        (tmp_path / name).touch(0o600)
        (tmp_path / name).write_text(secret)

    save("boss", s.cli("-s", s.unix_path, "token", "create", "boss", "admin").stdout)
    as_token("boss", "token", "create", "shop", "write=web")
    as_token("boss", "token", "grant", "shop", "read=db")
    save("shop", as_token("boss", "token", "create", "shop", "write=web", "--replace"))
    chat = "[notify chat]\ntype = webhook\nurl = http://127.0.0.1:9/{}\n"
    for text in ("[dns]\nttl = 7s\n" + chat.format("hush1"), "[dns]\nttl = 7s\n" + chat.format("hush2"),
                 "[dns]\nttl = 7s\n"):
        as_token("boss", "config", "apply", "--force", "-", stdin=text)
    as_token("boss", "register", "db", "10.0.0.1", "0", "--id", "a")
    as_token("boss", "register", "web", "10.0.0.1", "0", "--id", "b", "--check", "ttl 1h initial=passing")
    as_token("shop", "report", "web", "b", "critical")

    log = s.log()
    s.restart()
    shown = as_token("boss", "events")
    for text in ("token_granted  shop  rights=read=db  token=boss", "token_replaced  shop  rights=write=web",
                 'version=1  sections="dns, notify chat"', 'version=2  sections="notify chat"',
                 'version=3  sections="notify chat"', "state=critical  token=shop"):
        assert text in shown
    assert re.search(r'event=token_granted name=shop .* rights="?read=db', log)
    assert "event=token_replaced name=shop" in log and 'version=2 sections="notify chat"' in log
    assert "hush" not in shown + log
    assert {json.loads(line).get("service") for line in as_token("shop", "events", "--json").splitlines()} == {"web"}


def test_silent_client_is_recorded(server):
    s = server(options={"registry.lease_default": "4s"})
    with socket.create_server((A, 0)) as listener:
        words = ["REGISTER", "web", A, listener.getsockname()[1], "ID", "a", "HOLDER", "h"]
        s.call(*words)
        wait_until(lambda: named(s, "silent"))
        s.call(*words)
    assert story(s, "web")[:3] == ["registered a", "silent a", "heard a"]


@pytest.fixture
def disk(tmp_path):
    directory = tmp_path / "disk"
    directory.mkdir()
    mount = ["mount", "-t", "tmpfs", "-o", "size=24m", "rollcall-test", directory]
    if subprocess.run(mount, capture_output=True, check=False).returncode != 0:
        pytest.skip("cannot mount a tmpfs")
    yield directory
    subprocess.run(["umount", "-l", directory], check=True)


@pytest.mark.extended
def test_history_takes_no_room_from_registrations_on_a_full_disk(server, disk):
    s = server(options={**SQLITE, "store.path": f"{disk}/registry.db"})
    assert register_many(s, 1000, 10, "TTL", "1h") == 0
    with open(disk / "filler", "wb", buffering=0) as filler, contextlib.suppress(OSError):
        while filler.write(bytes(4096)) > 0:
            pass

    for weight in range(2, 6):
        assert register_many(s, 1000, 10, "TTL", "1s", "WEIGHT", weight) == 0
    wait_until(lambda: s.redis().info("registry")["instances"] == 0)
    assert register_many(s, 1000, 10, "TTL", "1h") == 0
    assert "store_failing" not in s.log() and "event=history_paused" in s.log()

    s.call("DEREGISTER", "s0", "i0")
    assert s.redis().info("notify")["history_waiting"] == 1
    os.unlink(disk / "filler")
    wait_until(lambda: any(b"event=deregistered" in path.read_bytes() for path in disk.iterdir()), what="it is saved")
    [deregistered] = named(s.restart(), "deregistered")
    assert s.cli("events", "--since", deregistered["time_us"]).stderr == ""


@pytest.mark.extended
def test_history_is_not_saved_while_etcd_is_nearly_full_and_says_so(cluster):
    c = cluster(nodes=0, options={"etcd.quota": "30m"})
    node = c.add_leader("a")
    node.wait_log("event=history_paused")
    node.cli("register", "web", "10.0.0.1", "0", "--id", "a")
    [registered] = named(node, "registered")
    node.stop()
    assert "event=registered" not in c.etcd.ctl("get", "--prefix", "/rollcall/state/history/")

    roomy = c.add_leader("b", options={"etcd.quota": "2g"})
    wait_until(lambda: "/rollcall/state/history-paused" not in c.etcd.keys())
    assert "complete only from" in roomy.restart().cli("events", "--since", registered["time_us"]).stderr


@pytest.mark.seconds(120)
@pytest.mark.parametrize("first", ["old", "new"])
def test_beside_the_previous_release_no_alert_is_lost_or_repeated(cluster, previous_release, first):
    c = cluster(nodes=0, options=SHORT_SESSION)
    programs = {"old": {"programs": previous_release}, "new": {}}
    leader = c.add_leader("a", config=NOTIFIER, **programs.pop(first))
    other = c.add("b", config=NOTIFIER, **programs.popitem()[1])

    def expect(*names):
        wait_until(lambda: sorted(e["event"] for e in sent(c) if e["service"]) == sorted(names), 30)

    other.call("REGISTER", "web", "10.0.0.1", 0, "ID", "a", "TTL", 0, "CHECK", "ttl 1h initial=passing")
    other.call("REPORT", "web", "a", "CRITICAL")
    expect("critical", "service_down")
    leader.stop()
    wait_until(lambda: other.redis().info("cluster")["leader"] == "b")
    other.call("REPORT", "web", "a", "PASSING")
    expect("critical", "service_down", "passing", "service_up")

    for node in (other, c.add("c")):
        wait_until(lambda: alerts(node, "web") == ["critical", "service_down", "passing", "service_up"])
    wait_until(lambda: named(c[2], "registered"), what="the notices of the new release are kept")
