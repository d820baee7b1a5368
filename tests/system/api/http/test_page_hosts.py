"""The web page has one row for each host, and its buttons act on that whole host and on no other."""

import json
import os
import re

import pytest

import browser
import hosts
from agent_site import put, served, wait_served
from http_client import http_request
from tcp_proxy import TcpProxy
from waiting import wait_until
from web_page import MARKS, TOKENS, answer, press, show, without_times

pytestmark = MARKS

SERVER, A, B, SECOND = (f"{hosts.NETWORK}{n}" for n in (1, 2, 3, 21))


@pytest.fixture
def network(start_network):
    return start_network(3)


@pytest.fixture
def b(network):
    """A browser on the server's host."""
    with browser.Browser() as chromium:
        yield chromium
        assert chromium.errors() == []


@pytest.fixture
def named_agent(start_agent, tmp_path):
    def start(host, name, registry, *services, options=()):
        put(tmp_path / name, "all.json", list(services))
        with host:
            return start_agent(None, "--server", registry, "--services", tmp_path / name, *options,
                               through=hosts.named(name))
    return start


def wait_rows(b, *expected):
    b.wait(lambda: without_times(b.texts("#host-list li")) == list(expected), what=f"the rows {expected}")


def stored_drains(s):
    return [o["host"] for o in json.loads(s.cli("ls", "--overrides", "--json").stdout)]


def test_a_host_with_instances_at_two_addresses_has_one_row(network, server, named_agent, b, tmp_path):
    registry = f"{SERVER}:7400"
    s = server(registry=registry, options={"registry.insecure": "yes"})
    network[1].run("ip", "address", "add", f"{SECOND}/32", "dev", "lo")
    agent = named_agent(network[1], "app1", registry, {"name": "web"}, {"name": "api", "address": SECOND})
    in_service = f"{A} app1 api web Drain"
    drained = f"{A} app1 drained (by anonymous, TIME): <b>fan api (maintenance) web (maintenance) Undrain"
    show(b, s, "#hosts")
    wait_rows(b, in_service)

    press(b, f"Drain {A}")
    assert answer(b, f"Drain {A}?", reason="<b>fan").splitlines()[1:] == \
        ["api will have no instance.", "web will have no instance."]
    wait_rows(b, drained)
    assert stored_drains(s) == [A] and served(s, "api") == served(s, "web") == []

    for selection in ["--self"], ["--host", "app1"]:
        press(b, f"Undrain {A}")
        wait_rows(b, in_service)
        assert stored_drains(s) == [] and served(s, "api") == [SECOND]
        network[1].run(os.environ["ROLLCALL"], "-s", registry, "drain", *selection, "--reason", "<b>fan")
        wait_rows(b, drained)

    s.call("HOST", f"anonymous@{A}", "DRAIN", "<b>fan")  # the second key, which is stored during an upgrade
    (tmp_path / "app1/all.json").unlink()
    b.wait(lambda: b.texts("#host-list a") == [])
    agent.stop()
    show(b, s, "#hosts")
    b.wait(lambda: b.texts("#host-list code") == [A] and b.texts("#host-list a") == [])
    press(b, f"Undrain {A}")
    wait_rows(b)
    assert stored_drains(s) == []


def test_a_narrow_token_sees_that_its_hosts_are_drained(network, server, named_agent, b, tmp_path):
    for name, text in ("tokens", TOKENS), ("token", "operator-secret"):
        (tmp_path / name).touch(0o600)
        (tmp_path / name).write_text(text)
    registry, token = f"{SERVER}:7400", ["--token-file", tmp_path / "token"]
    s = server(registry=registry, options={"registry.insecure": "yes", "access.tokens": tmp_path / "tokens",
                                           "access.anonymous": "read=shop"})
    network[1].run("ip", "address", "add", f"{SECOND}/32", "dev", "lo")
    named_agent(network[1], "app1", registry, {"name": "vault"}, {"name": "shop", "address": SECOND}, options=token)
    named_agent(network[2], "app2", registry, {"name": "vault"}, options=token)
    show(b, s, "#hosts")
    wait_rows(b, f"{A} shop Drain")
    network[2].run(os.environ["ROLLCALL"], "-s", registry, *token, "drain", "--self", "--reason", "secret")

    for selection in ["--self"], ["--host", "app1"]:
        command = [os.environ["ROLLCALL"], "-s", registry, *token, "drain", *selection]
        network[1].run(*command, "--reason", "fan")
        wait_rows(b, f"{A} drained (by operators, TIME): fan shop (maintenance) Undrain")
        assert not re.search(f"vault|secret|app2|{B}", b.run("return document.body.textContent"))
        network[1].run(*command, "--off")
        wait_rows(b, f"{A} shop Drain")


def test_hosts_behind_nat_keep_their_own_rows(network, server, named_agent, b):
    s = server()
    with TcpProxy((s.registry_host, s.registry_port), SERVER) as nat:
        for host, name in (network[1], "app1"), (network[2], "app2"):
            named_agent(host, name, nat.address, {"name": "web"}, {"name": "cache", "address": "127.0.0.1"})
        show(b, s, "#hosts")
        wait_rows(b, f"{A} app1 cache web Drain", f"{B} app2 cache web Drain")
        press(b, f"Drain {A}")
        assert "will have" not in answer(b, f"Drain {A}?", reason="")
        wait_rows(b, f"{A} app1 drained (by anonymous, TIME) cache (maintenance) web (maintenance) Undrain",
                  f"{B} app2 cache web Drain")
        assert served(s, "web") == [B]


def test_a_server_on_loopback_is_drained_by_its_name(network, server, named_agent, b):
    s = server()
    named_agent(network[0], "srv", f"{s.registry_host}:{s.registry_port}", {"name": "web", "address": "127.0.0.1"})
    s.call("REGISTER", "db", SERVER, 0, "ID", "here")
    s.call("REGISTER", "db", A, 0, "ID", "elsewhere")
    show(b, s, "#hosts")
    wait_rows(b, f"{A} db Drain", "srv db web Drain")
    press(b, "Drain srv")
    answer(b, "Drain srv?", reason="")
    b.wait(lambda: b.texts("#host-list a") == ["db", "db (maintenance)", "web (maintenance)"])
    b.wait(lambda: "".join(b.texts("#host-notice")).startswith("srv is drained."))
    show(b, s, "#hosts")
    b.wait(lambda: b.texts("#host-list code") == [A, "srv"])
    assert served(s, "db") == [A]
    press(b, "Undrain srv")
    wait_rows(b, f"{A} db Drain", "srv db web Drain")
    assert stored_drains(s) == []


def test_the_loopback_instances_of_two_nodes_do_not_share_a_row(network, cluster, b):
    c = cluster(nodes=2)
    for node in c.nodes:
        definition = json.dumps({"Name": f"on-{node.node}", "Address": "127.0.0.1"})
        assert http_request(node, "PUT", "/v1/agent/service/register", definition)[0] == 200
    show(b, c[0], "#hosts")
    wait_rows(b, "n0 on-n0 Drain", "n1 on-n1 Drain")
    press(b, "Drain n1")
    answer(b, "Drain n1?", reason="")
    wait_rows(b, "n0 on-n0 Drain", "n1 drained (by anonymous, TIME) on-n1 (maintenance) Undrain")
    press(b, "Undrain n1")
    wait_until(lambda: stored_drains(c[0]) == [])
    wait_served(c[0], "on-n1", "127.0.0.1")
