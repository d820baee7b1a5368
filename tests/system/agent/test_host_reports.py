"""Agents report their versions and names. tests/system/setup/test_resolver_reports.py covers the resolver."""

import json
import os
import signal
import subprocess
import time

import pytest

import hosts
from agent_site import put
from waiting import lasts, wait_until


def listed(s, *command):
    return json.loads(s.cli(*(command or ["hosts"]), "--json").stdout)


def version(s):
    return s.cli("--version").stdout.split()[1]


def test_a_standalone_server_lists_its_hosts(server, start_agent):
    s = server()
    agent = start_agent(s, "--address", "10.0.0.5")  # It has no instance.
    host, = wait_until(lambda: listed(s))
    assert (host["address"], host["version"], host["resolver"]) == ("10.0.0.5", version(s), "off")

    s.call("HOSTINFO", "abcdefgh", "missed", "10.0.0.6", "0.9.0", "fresh")
    assert ["missed", "10.0.0.6", "0.9.0"] in [line.split()[:3] for line in s.cli("hosts").stdout.splitlines()]
    assert "on missed at 10.0.0.6, the agent has version 0.9.0" in s.doctor()
    env = {**os.environ, "ROLLCALL_SERVER": f"{s.registry_host}:{s.registry_port}"}
    assert "missed" in subprocess.check_output([os.environ["ROLLCALL"], "cluster", "list"], env=env, text=True)

    agent.stop(signal.SIGINT)
    assert [host["name"] for host in listed(s)] == ["missed"]


def silent(s):
    return {host["address"]: host["silent_since_us"] for host in listed(s) if "silent_since_us" in host}


@pytest.mark.costly
def test_a_dead_host_is_listed_as_silent_until_it_returns(cluster, start_agent, tmp_path):
    c = cluster(nodes=2)
    put(tmp_path / "services.d", "web.json", {"name": "web"})
    agent = start_agent(c[0], "--address", "10.0.0.5")
    wait_until(lambda: listed(c[1]) and listed(c[1], "ls"))
    assert silent(c[1]) == {}
    began = time.time()
    agent.process.send_signal(signal.SIGSTOP)
    try:
        for node in c.nodes:
            wait_until(lambda: "silent since" in node.cli("hosts").stdout, 60)
            assert began - 30 < silent(node)["10.0.0.5"] / 1e6 < time.time()
            assert listed(node)[0]["resolver"] == "unknown"
    finally:
        agent.process.send_signal(signal.SIGCONT)
    wait_until(lambda: not silent(c[0]) and not silent(c[1]))


def test_all_nodes_know_a_host_and_a_reconnect_writes_nothing(cluster, start_agent, tmp_path):
    c = cluster(nodes=2)
    put(tmp_path / "services.d", "web.json", {"name": "web"})
    agent = start_agent(c[0], "--address", "10.0.0.5")
    wait_until(lambda: [host["version"] for host in listed(c[1])] == [version(c[0])])

    def stored():
        return json.loads(c.etcd.ctl("get", "--prefix", "/rollcall/state/all/host/", "-w", "json"))["kvs"]
    before = stored()
    agent.stop()
    agent = start_agent(c[1], "--address", "10.0.0.5")
    agent.wait_log("event=connected")
    c[1].call("HOSTINFO", "later", "other", "10.0.0.6", "9.9", "off")  # Reports are saved in order.
    wait_until(lambda: len(stored()) == 2)
    assert before[0] in stored()


@pytest.mark.soak
def test_three_nodes_send_one_message_about_a_host(cluster):
    c = cluster(nodes=3, options={"notify ops.type": "syslog", "notify ops.group_wait": "1s"})
    c[1].call("HOSTINFO", "abcdefgh", "app1", "10.0.0.5", "2.1.0", "failing")
    for node in c.nodes:
        alert, = wait_until(lambda node=node: listed(node, "alerts"))
        assert alert["id"] == "resolver of app1 at 10.0.0.5"

    def n_attempts():
        return sum(node.log().count("event=notified") + node.log().count("event=notify_failed") for node in c.nodes)
    wait_until(n_attempts)
    assert lasts(lambda: n_attempts() == 1, 7)


@pytest.mark.parametrize("waits_for_alert", [False, pytest.param(True, marks=pytest.mark.soak)])
def test_the_second_machine_with_a_name_is_told(server, start_agent, tmp_path, waits_for_alert):
    if reason := hosts.skip_reason():
        pytest.skip(reason)
    s = server()
    put(tmp_path / "services.d", "web.json", {"name": "web"})
    agents = []
    for address in "10.0.0.5", "10.0.0.6":
        agents.append(start_agent(s, "--address", address, through=hosts.named("debian")))
        agents[-1].wait_log("event=connected")
    wait_until(lambda: any(host["name_holder"] for host in listed(s)))
    assert s.query_records(s.name("debian", "node"), "A") == ["10.0.0.5"]
    assert "on debian at 10.0.0.6, the host name is also that of 10.0.0.5" in s.doctor()
    if waits_for_alert:
        alert, = wait_until(lambda: listed(s, "alerts"), deadline=120)
        assert (alert["id"], alert["severity"]) == ("hostname debian", "warning")
        assert "10.0.0.5 and 10.0.0.6" in alert["reason"]
        wait_until(lambda: "event=host_name_taken" in agents[1].log(), deadline=30)
        assert "holder=10.0.0.5" in agents[1].log() and "stop the agent" in agents[1].log()
    assert "host_name_taken" not in agents[0].log()
