"""Drains and shares during a rolling upgrade from the previous release, whose nodes know neither tags nor regions."""

import os

import pytest
from pytest import approx

import hosts
from agent_site import AgentSite, served, wait_served
from http_client import http_request
from listing import listed
from steering import OLD, add, add_versions, ls, served_ids, srv_percent
from waiting import wait_until

pytestmark = pytest.mark.seconds(120)

REFUSED = 1
NEW_COMMANDS = (("set", "web", "--tag", "canary", "--share", 10), ("drain", "web", "--tag", "canary"),
                ("drain", "web", "--tag", "canary", "--force"), ("drain", "--region", "eu", "--wait"))
SERVER, APP1, APP2 = (f"{hosts.NETWORK}{n}" for n in (1, 2, 3))


def start_mixed(c, previous_release, **kw):
    addresses = ({"registry": f"{SERVER}:{port}"} if kw else {} for port in (7400, 7401))
    old, new = (c.add(name, programs=programs, **at, **kw)
                for name, programs, at in zip(("elder", "younger"), (previous_release, None), addresses))
    old.wait_log("event=node_joined node=younger")
    new.wait_log("event=node_joined node=elder")
    return old, new


def upgrade(node):
    node.use_programs(os.path.dirname(os.environ["ROLLCALLD"]))
    node.restart()


def assert_all_are_refused(s):
    for words in NEW_COMMANDS:
        done = s.cli(*words, check=False)
        assert done.returncode == REFUSED and "elder" in done.stderr and "safe to stop" not in done.stdout, words
    assert http_request(s, "PUT", "/v1/tags/web/canary?drain=yes")[0] >= 400
    assert ls(s, "--overrides") == []


def test_the_new_commands_wait_for_the_last_node(cluster, previous_release):
    old, new = start_mixed(cluster(nodes=0), previous_release)
    add_versions(new, 2, 1)
    add(new, "old3", f"{OLD}3", "REGION", "eu")
    assert_all_are_refused(new)

    old.stop()  # It would serve the canary again after its next start.
    new.wait_log("event=node_left node=elder")
    assert_all_are_refused(new)
    new.restart()
    assert_all_are_refused(new)

    upgrade(old)
    wait_until(lambda: new.cli(*NEW_COMMANDS[0], check=False).returncode == 0)
    wait_until(lambda: all(srv_percent(node) == approx(10, abs=0.2) for node in (old, new)))
    old.cli(*NEW_COMMANDS[1])
    wait_until(lambda: all(served_ids(node) == ["old1", "old2", "old3"] for node in (old, new)))


def test_a_new_client_says_why_an_old_node_refuses(server, previous_release):
    s = server(programs=previous_release)
    s.client = os.environ["ROLLCALL"]
    add_versions(s, 1, 1)
    for words in NEW_COMMANDS:
        done = s.cli(*words, check=False)
        assert done.returncode == REFUSED and "upgrade" in done.stderr, words
    s.cli("drain", "--host", f"{OLD}1")
    assert served_ids(s) == ["canary1"] and [o["host"] for o in ls(s, "--overrides")] == [f"{OLD}1"]


def test_an_old_node_follows_an_instances_drain_with_a_reason(cluster, previous_release):
    old, new = start_mixed(cluster(nodes=0), previous_release)
    add_versions(new, 2, 0)
    new.cli("drain", "web", "old1", "--reason", "disk")
    wait_until(lambda: served_ids(old) == ["old2"])
    old.cli("drain", "web", "old1", "--off")
    wait_until(lambda: served_ids(new) == ["old1", "old2"])
    assert ls(new, "--overrides") == [] and "invalid_etcd_value" not in old.log()


@pytest.mark.parametrize("host", ["app1", APP1])
@pytest.mark.parametrize("through", ["old", "new"])
def test_a_hosts_drain_reaches_both_releases(start_network, cluster, start_agent, previous_release, tmp_path, host,
                                             through):
    network = start_network(3)
    nodes = old, new = start_mixed(cluster(nodes=0), previous_release, options={"registry.insecure": "yes"})
    old.client = new.client
    with AgentSite(network, start_agent, tmp_path) as site:
        for name, address, bridged in ("app1", APP1, "172.17.0.2"), ("app2", APP2, "172.17.0.3"):
            site.agent(address, {"name": "web"}, {"name": "db", "address": bridged}, servers=[old],
                       through=hosts.named(name))

        def wait_drained(is_drained):
            for node in nodes:
                wait_served(node, "web", APP2, *([] if is_drained else [APP1]))
                wait_served(node, "db", "172.17.0.3", *([] if is_drained else ["172.17.0.2"]))

        wait_drained(False)
        wait_until(lambda: all(len(node.call("HOSTS")) == 2 for node in nodes))
        asked = old if through == "old" else new
        assert "safe to stop" in asked.cli("drain", "--host", host, "--reason", "upgrade").stdout
        wait_drained(True)
        asked.cli("drain", "--host", host, "--off")
        wait_drained(False)

        asked.cli("drain", "--host", host)
        upgrade(old)
        wait_until(lambda: len(listed(old, "db")) == len(old.call("HOSTS")) == 2)
        assert served(old, "db") == ["172.17.0.3"]
        old.cli("drain", "--host", "app1" if host == APP1 else APP1, "--off")
        wait_drained(False)
        assert ls(old, "--overrides") == []
