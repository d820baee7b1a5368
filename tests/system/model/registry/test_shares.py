"""`rollcall set SERVICE --tag TAG --share PERCENT` gives a version a part of the traffic."""

import json
import random
import re
import socket

import dns.message
import pytest
from pytest import approx

from http_client import http_request
from steering import CANARY, OLD, REGIONS, add, add_versions, canary_percent, ls, served_ids, srv_percent, srv_records
from waiting import TIMEOUT_S, wait_until

REFUSED, USAGE = 1, 2
POINTS = 0.2  # the tolerance for a share


def share(s, percent, *words, check=True):
    return s.cli("set", "web", "--tag", "canary", "--share", percent, *words, check=check)


def lookup_percent(s, client="127.0.0.1", n_lookups=500):
    """Returns the canaries' share for clients that take the first address of each response."""
    query, n_canaries = dns.message.make_query("web.service.local", "A").to_wire(), 0
    with socket.socket(type=socket.SOCK_DGRAM) as sock:
        sock.settimeout(TIMEOUT_S)
        sock.bind((client, 0))
        for _ in range(n_lookups):
            sock.sendto(query, (s.dns.host, s.dns.port))
            n_canaries += dns.message.from_wire(sock.recv(512)).answer[0][0].address.startswith(CANARY)
    return 100 * n_canaries / n_lookups


def fail(s, name, address, *more):
    add(s, name, address, "CHECK", "ttl 1h initial=passing", *more)
    s.call("REPORT", "web", name, "CRITICAL")


@pytest.mark.parametrize("n_old, n_canaries, percent", [(4, 2, 10), (2, 5, 1), (23, 1, 50), (3, 3, 99), (13, 5, 37)])
def test_every_interface_follows_the_share(server, n_old, n_canaries, percent):
    s = server()
    add_versions(s, n_old, n_canaries)
    share(s, f"{percent}%")

    resolved = s.call("RESOLVE", "web")
    consul = [row["Service"] for row in json.loads(http_request(s, "GET", "/v1/health/service/web")[2])]
    nginx = re.findall(r"server (\S+):80(?: weight=(\d+))?;", s.cli("export", "--format", "nginx").stdout)
    haproxy = re.findall(r"server (\S+) \S+ weight (\d+)", s.cli("export", "--format", "haproxy").stdout)
    assert len(resolved) == len(consul) == len(nginx) == len(haproxy) == n_old + n_canaries
    percents = {
        "SRV": srv_percent(s),
        "A": lookup_percent(s),
        "RESOLVE": canary_percent({name: weight for _, _, name, weight in resolved}),
        "Consul": canary_percent({i["Address"].replace(CANARY, "canary"): i["Weights"]["Passing"] for i in consul}),
        "nginx": canary_percent({at.replace(CANARY, "canary"): int(weight or 1) for at, weight in nginx}),
        "HAProxy": canary_percent({name: int(weight) for name, weight in haproxy}),  # Its weights end at 256.
    }
    assert percents == approx(dict.fromkeys(percents, percent), abs=1.5)
    assert percents["SRV"] == approx(percent, abs=POINTS)


def test_the_share_holds_while_instances_come_and_go(server):
    s, rng = server(), random.Random(1)
    add(s, "old0", f"{OLD}250")
    share(s, 20)
    add(s, "canary0", f"{CANARY}250", "TAG", "canary")
    for _ in range(80):
        number = rng.randint(1, 6)
        side, network, tags = rng.choice([("old", OLD, ()), ("canary", CANARY, ("TAG", "canary"))])
        instance = f"{side}{number}", f"{network}{number}", "WEIGHT", rng.choice([1, 3, 500]), *tags
        step = rng.choice(["register", "register", "fail", "drain", "weigh", "deregister"])
        (fail if step == "fail" else add)(s, *instance)
        if step == "drain":
            s.call("DRAIN", "web", instance[0])
        elif step == "weigh":
            s.call("OVERRIDE", "web", instance[0], "WEIGHT", 7)
        elif step == "deregister":
            s.call("DEREGISTER", "web", instance[0])
        assert srv_percent(s) == approx(20, abs=POINTS), (step, instance)


def test_each_side_keeps_its_own_proportions(server):
    s = server()
    add(s, "old1", f"{OLD}1", "WEIGHT", 3), add(s, "old2", f"{OLD}2")
    add(s, "canary1", f"{CANARY}1", "TAG", "canary"), add(s, "canary2", f"{CANARY}2", "TAG", "canary", "WEIGHT", 4)
    share(s, 10)
    records = srv_records(s)
    assert records["old1"][1] / records["old2"][1] == approx(3, rel=0.01)
    assert records["canary2"][1] / records["canary1"][1] == approx(4, rel=0.01)
    assert served_ids(s) == sorted(records) and sorted(srv_records(s, "canary.web")) == ["canary1", "canary2"]


@pytest.mark.parametrize("percent", [0, 10, 100])
def test_a_side_without_a_working_instance_leaves_everything_to_the_other(server, percent):
    s = server()
    add_versions(s, 1, 1)
    share(s, percent)
    assert lookup_percent(s, n_lookups=100) == approx(percent, abs=1.5)
    assert s.query_records("canary.web.service.local") == [f"{CANARY}1"]
    assert s.query_records("v1.web.service.local") == [f"{OLD}1"]

    fail(s, "old1", f"{OLD}1")
    assert lookup_percent(s, n_lookups=20) == srv_percent(s) == 100
    add(s, "old2", f"{OLD}2")
    fail(s, "canary1", f"{CANARY}1", "TAG", "canary")
    assert lookup_percent(s, n_lookups=20) == srv_percent(s) == 0


def test_a_side_with_nothing_is_a_standby(server):
    s = server()
    add_versions(s, 1, 1)
    add(s, "old2", f"{OLD}2", "PRIORITY", 5)
    share(s, 0)
    records = srv_records(s)
    assert records["old1"][0] < records["old2"][0] < records["canary1"][0]
    assert re.search(rf"server {CANARY}1:80.* backup;", s.cli("export", "--format", "nginx").stdout)


def test_the_share_applies_within_each_priority(server):
    s = server()
    add_versions(s, 2, 1)
    add(s, "old3", f"{OLD}3", "PRIORITY", 1), add(s, "canary2", f"{CANARY}2", "TAG", "canary", "PRIORITY", 1)
    share(s, 10)
    assert srv_percent(s) == approx(10, abs=POINTS)
    for name in "old1", "old2", "canary1":
        s.call("DEREGISTER", "web", name)
    assert srv_percent(s) == approx(10, abs=POINTS)


def test_the_share_applies_within_each_region(server):
    s = server(config=REGIONS)
    for n, region in enumerate(["eu"] * 5 + ["us"], 1):
        add(s, f"old{n}", f"{OLD}{n}", "REGION", region)
    for n, region in enumerate(["eu"] + ["us"] * 3, 1):
        add(s, f"canary{n}", f"{CANARY}{n}", "TAG", "canary", "REGION", region)
    share(s, 25)
    for client in "127.1.0.9", "127.2.0.9", "127.8.0.9":
        assert lookup_percent(s, client) == approx(25, abs=1), client

    s.call("DEREGISTER", "web", "canary1")
    assert lookup_percent(s, "127.1.0.9", n_lookups=50) == 0
    assert "in eu, the tag canary gets 0%" in s.cli("ls", "web").stdout


def test_a_large_service(server):
    s = server()
    for n in range(300):
        side, tags = ("old", ()) if n < 30 else ("canary", ("TAG", "canary"))
        add(s, f"{side}{n}", f"10.0.{2 if tags else 1}.{n % 250 + 1}", *tags)
    share(s, 10)
    assert srv_percent(s) == approx(10, abs=POINTS)


def test_reset_ends_the_share_but_no_drain(server):
    s = server()
    add_versions(s, 2, 1)
    before = srv_records(s)
    for words in (), ("--tag", "canary"):
        share(s, 10)
        s.cli("drain", "web", "--tag", "v1")
        s.cli("set", "web", *words, "--reset")
        assert served_ids(s) == ["canary1"]
        s.cli("drain", "web", "--tag", "v1", "--off")
        assert srv_records(s) == before and ls(s, "--overrides") == []
        assert len(s.query_records("web.service.local")) == 3


def test_what_is_refused_changes_nothing(server):
    s = server()
    add_versions(s, 2, 1)
    s.cli("set", "web", "--answer", "all")
    assert "answer = all" in share(s, 10, check=False).stderr
    s.cli("set", "web", "--reset")
    share(s, 10)
    before = ls(s, "--overrides")

    for words in (("web", "--answer", "all"), ("web", "--tag", "v1", "--share", 5),
                  ("wbe", "--tag", "canary", "--share", 5),
                  *(("web", "--tag", "canary", "--share", bad) for bad in ("101", "-1", "0.5", "", "ten", "10%%"))):
        assert s.cli("set", *words, check=False).returncode == REFUSED, words
    for words in ("web", "--tag", "canary"), ("web", "--share", 5), ("web", "old1", "--tag", "v1", "--share", 5):
        assert s.cli("set", *words, check=False).returncode == USAGE, words
    assert ls(s, "--overrides") == before and srv_percent(s) == approx(10, abs=POINTS)


def test_listings_show_what_each_side_gets(server):
    s = server()
    add_versions(s, 4, 4)
    share(s, 10, "--reason", "release 7")
    for words in ("ls",), ("ls", "web"), ("ls", "--overrides"), ("explain", "web"), ("status",):
        assert re.search(r"10%.*anonymous.*release 7", s.cli(*words).stdout), words
    assert "gets 10% on 4 instances, and 90% goes to 4 others" in s.cli("ls", "web").stdout
    assert "the share of web" not in s.doctor("web")
    for words in ("explain", "web"), ("set", "web", "--tag", "canary", "--share", "10%"):
        advice = s.cli(*words).stdout
        assert "must use SRV records or `rollcall export`" in advice and "all.web" not in advice

    for n in 2, 3, 4:
        s.call("DEREGISTER", "web", f"old{n}")
    assert re.search(r"warning +services +the share of web.*90% goes to 1 other", s.doctor())
    s.call("DEREGISTER", "web", "old1")
    assert "gets 100% on 4 instances" in s.cli("ls", "web").stdout


def test_subscribers_hear_of_a_share(server):
    s = server()
    add_versions(s, 1, 1)
    with s.redis().pubsub() as channel:
        channel.subscribe("web")
        assert channel.get_message(timeout=TIMEOUT_S)["type"] == "subscribe"
        for words in ("--share", 0), ("--reset",):
            s.cli("set", "web", "--tag", "canary", *words)
            assert json.loads(channel.get_message(timeout=TIMEOUT_S)["data"])["kind"] == "overridden"


def test_http(server):
    s = server()
    add_versions(s, 2, 1)
    assert http_request(s, "PUT", "/v1/tags/web/canary?share=10&reason=%3Cb%3E")[0] == 200
    assert srv_percent(s) == approx(10, abs=POINTS)
    found = json.loads(http_request(s, "GET", "/v1/services/web")[2])["share"]
    assert (found["tag"], found["share"], found["reason"], found["effects"][0]["share"]) == ("canary", 10, "<b>", 10)
    for query in "share=101", "share=5&drain=yes", "share=5&reset=yes", "":
        assert http_request(s, "PUT", f"/v1/tags/web/canary?{query}")[0] == 400, query
    for name in served_ids(s):
        s.call("DEREGISTER", "web", name)
    assert json.loads(http_request(s, "GET", "/v1/services/web")[2])["share"]["share"] == 10
    assert http_request(s, "PUT", "/v1/tags/web/canary?reset=yes")[0] == 200
    assert ls(s, "--overrides") == []


def test_all_nodes_give_the_same_shares(cluster):
    c = cluster(nodes=2)
    add_versions(c[0], 3, 0)
    c.wait_answer("web", [f"{OLD}{n}" for n in (1, 2, 3)])
    share(c[1], 10)

    def wait_agreement(*names):
        wait_until(lambda: all(served_ids(node) == list(names) for node in c))
        wait_until(lambda: all(srv_percent(node) == approx(10, abs=POINTS) for node in c))
        assert all(srv_records(node) == srv_records(c[0]) for node in c)

    add(c[1], "canary1", f"{CANARY}1", "TAG", "canary"), add(c[0], "canary2", f"{CANARY}2", "TAG", "canary")
    wait_agreement("canary1", "canary2", "old1", "old2", "old3")
    fail(c[0], "old2", f"{OLD}2")
    c[0].cli("drain", "web", "canary1")
    c.add("late")
    wait_agreement("canary2", "old1", "old3")
    c[1].cli("set", "web", "--reset")
    wait_until(lambda: all(set(srv_records(node).values()) == {(0, 1)} for node in c))
