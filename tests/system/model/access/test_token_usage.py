"""`rollcall token list` shows who has used each token, and when."""

import json
import re

from access_fixture import private_file
from agent_process import Agent
from http_client import http_request
from stored_tokens import Admin, is_valid
from waiting import wait_until


def idle_ms(admin, s, name):
    """Returns the idle time of each address that has used the token."""
    tokens = {t["name"]: t for t in json.loads(admin.cli(s, "token", "list", "--json").stdout)}
    return {c["address"]: c["idle_ms"] for c in tokens[name]["clients"]}


def test_both_interfaces_count_and_other_tokens_change_nothing(server, tmp_path):
    s = server()
    admin = Admin(s, tmp_path)
    secret = admin.create(s, "app", "write=web")
    assert idle_ms(admin, s, "app") == {}
    table = admin.cli(s, "token", "list").stdout
    assert re.search(r"LAST USED +RIGHTS\napp .* - +write=web\nboss .* now +admin\n", table)
    assert http_request(s, "GET", "/v1/services", token=secret)[0] == 200 and is_valid(s, secret)
    admin.create(s, "other", "write=db")
    assert [address.split(":")[0] for address in idle_ms(admin, s, "app")] == ["127.0.0.1", "unix"]
    assert idle_ms(admin, s, "other") == {}
    admin.cli(s, "token", "revoke", "app")
    assert idle_ms(admin, s, "app") == {}


def test_an_agent_without_instances_is_heard(server, tmp_path):
    s = server()
    admin = Admin(s, tmp_path)
    token = private_file(tmp_path / "app.token", admin.create(s, "app", "write=web"))
    agent = Agent(s, tmp_path, "--token-file", token).start()
    try:
        wait_until(lambda: idle_ms(admin, s, "app").get("127.0.0.1", 0) > 2000, what="the agent is idle")
        wait_until(lambda: idle_ms(admin, s, "app")["127.0.0.1"] < 2000, what="it is heard again")
    finally:
        agent.stop()
