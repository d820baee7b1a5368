"""`status cluster` names the settings that should agree on all nodes and do not."""

import json
import pathlib

from certificates import reload, write_secret
from http_client import http_request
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
