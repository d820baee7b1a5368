"""`status cluster` names the settings and clocks that should agree on all nodes and do not."""

import json
import os
import pathlib
import re
import subprocess

import pytest
import redis

from certificates import reload, write_secret
from http_client import http_request
from listing import pairs
from waiting import wait_until

TOKENS = "admin admin-token-123 admin\nweb web-token-1234 read=web\n"
HOOK = "[notify ops]\ntype = webhook\nurl = http://127.0.0.1:1/{}\n"
COMMON = "[dns]\nttl = 60s\ndomain = service.local\n[service PayRoll]\nttl = 5s\n" + HOOK.format("secret-one")
RESPELLED = HOOK.format("secret-one") + "[dns]\nttl = 1m\nanswer = AUTO\ndomain = Service.Local.\n" \
    "[service payroll]\nttl = 5\n[server]\nlog_level = warn\n"


def status(node, token="admin-token-123", *flags):
    path = write_secret(pathlib.Path(node.path("token")), token)
    return node.cli("--token-file", path, "status", "cluster", *flags).stdout


def differences(node, token="admin-token-123"):
    nodes = json.loads(status(node, token, "--json"))["cluster"]["nodes"]
    return {n["name"]: (n["differs_from"], n["differences"]) for n in nodes if n["differences"]}


def test_differences_are_named_without_their_values(cluster, tmp_path):
    c = cluster(nodes=0)

    def add(name, config, tokens):
        return c.add(name, config=config, options={"access.tokens": write_secret(tmp_path / name, tokens)})

    odd = "[dns]\nttl = 2s\n[etcd]\nmax_staleness = 1s\n[service db]\nttl = 9s\n" + HOOK.format("secret-two")
    a = add("a", odd, TOKENS.replace("read=web", "read=*"))
    b = add("b", COMMON, TOKENS)
    last = add("c", RESPELLED, "# The same tokens.\n\nweb  web-token-1234 read=web\nadmin admin-token-123 admin")
    options = ["[access] tokens", "[dns] ttl", "[etcd] max_staleness"]
    for node in a, last:
        wait_until(lambda: differences(node) == {
            "a": ("b", [*options, "[notify ops]", "[service db]", "[service payroll]"])})
    assert "warning: node a differs from node b in [access] tokens, [dns] ttl, " in status(last)
    assert differences(last, "web-token-1234") == {"a": ("b", [*options, "[notify *]", "[service *]"])}
    page = http_request(last, "GET", "/v1/server", None, "web-token-1234")[2]
    assert "[dns] ttl" in page and "payroll" not in page.lower()
    stored = c.etcd.ctl("get", "--prefix", "/rollcall/state/all/digest/")
    assert "[dns] ttl" in stored and "secret-" not in stored and "token-123" not in stored

    a.write("rollcalld.conf", COMMON + "[etcd]\nmax_staleness = 1s\n")
    write_secret(tmp_path / "a", TOKENS)
    reload(a)
    wait_until(lambda: differences(b) == {"a": ("b", ["[etcd] max_staleness"])})
    a.stop()
    wait_until(lambda: differences(b) == {}, what="a node without a session is not compared")
    late = add("d", COMMON, TOKENS)
    assert sorted(n["name"] for n in json.loads(status(late, "admin-token-123", "--json"))["cluster"]["nodes"]) == \
        ["b", "c", "d"]
    a.start()
    wait_until(lambda: differences(late) == {"a": ("b", ["[etcd] max_staleness"])})


@pytest.fixture
def clock(tmp_path):
    """Returns a function that sets the skew of a clock, and returns the environment of a server with that clock."""
    library, source = tmp_path / "clock.so", pathlib.Path(__file__).parents[2] / "lib/fakes/skewed_clock.c"
    subprocess.run(["cc", "-shared", "-fPIC", "-o", library, source], check=True)

    def set_skew(seconds):
        os.symlink(str(seconds), tmp_path / "next")
        os.replace(tmp_path / "next", tmp_path / "skew")
        return {"LD_PRELOAD": str(library), "SKEWED_CLOCK": str(tmp_path / "skew"),
                "ASAN_OPTIONS": os.environ.get("ASAN_OPTIONS", "") + ":verify_asan_link_order=0"}
    return set_skew


def hold_and_silence(node, service):
    node.call("REGISTER", service, "10.0.0.1", 80, "ID", "a")
    node.call("DEREGISTER", service, "a", "HOLD", "1h")
    node.call("SILENCE", service, "1h")


def wait_for_hold_and_silence(node, service):
    wait_until(lambda: service in [pairs(silence)["service"] for silence in node.call("SILENCE")])
    node.call("LIST", service, "CONSISTENT")
    with pytest.raises(redis.ResponseError, match="BLOCKED"):
        node.call("REGISTER", service, "10.0.0.1", 80, "ID", "a")


def wait_for_skew(c, text):
    def is_reported(node):
        warnings = json.loads(node.cli("status", "cluster", "--json").stdout)["cluster"]["warnings"]
        clocks = [warning for warning in warnings if "clock" in warning]
        return len(clocks) == 1 and re.search(text, clocks[0]) if text else not clocks
    for node in c:
        wait_until(lambda: is_reported(node))


@pytest.mark.parametrize("n_others", [1, 2])
def test_node_that_starts_with_a_wrong_clock_keeps_holds_and_silences(cluster, clock, n_others):
    c = cluster(nodes=n_others)
    hold_and_silence(c[0], "before")
    fast = c.add("fast", env=clock(7200))
    wait_for_skew(c, "node fast is 7(199|200) s ahead")
    hold_and_silence(c[0], "after")
    for service in "before", "after":
        wait_for_hold_and_silence(fast, service)


def test_wrong_clock_that_leads_after_a_power_failure_deletes_no_hold(cluster, clock):
    c = cluster(nodes=2)
    hold_and_silence(c[0], "web")
    wait_for_hold_and_silence(c[1], "web")
    others = list(c)
    for node in others:
        node.stop()
    c.add_leader("fast", env=clock(7200))
    for node in others:
        node.start()
    wait_for_skew(c, "node fast is 7(199|200) s ahead")
    for node in c:
        wait_for_hold_and_silence(node, "web")


def test_leader_follows_its_peers_when_its_clock_steps(cluster, clock):
    c = cluster(nodes=0)
    leader = c.add("leader", env=clock(-7200))
    leader.wait_log("event=leader node=leader")
    c.add("b"), c.add("c")
    wait_for_skew(c, "node leader is 7(199|200) s behind")
    hold_and_silence(leader, "web")
    clock(7200)
    wait_for_skew(c, "node leader is 7(199|200) s ahead")
    for node in c:
        wait_for_hold_and_silence(node, "web")
    clock(0)
    wait_for_skew(c, None)
