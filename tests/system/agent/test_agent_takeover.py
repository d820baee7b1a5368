"""A file of the server that gains a script check stays in DNS until the agent on that host serves it."""

import json
import os
import re
import signal

import pytest

from agent_site import catch_up, put, served, wait_served
from dns_client import DnsClient
from listing import listed
from ports import free_port
from tcp_proxy import TcpProxy
from waiting import stays, wait_until

pytestmark = [pytest.mark.skipif(os.geteuid() != 0, reason="needs root"), pytest.mark.seconds(90)]

WEB = {"name": "web", "address": "10.0.0.1"}
CACHE = {"name": "cache", "address": "10.0.0.2"}
DB = {"name": "db", "address": "10.0.0.3"}
SCRIPT = {"args": ["true"], "interval": "100ms"}
REMEDY = "systemctl enable --now rollcall-agent"


@pytest.fixture
def files(tmp_path):
    put(tmp_path / "services.d", "site.json", [WEB, CACHE, DB])
    return tmp_path / "services.d"


def add_script(s, files, *others, check=SCRIPT):
    put(files, "site.json", [*others, {**DB, "check": check}])
    s.wait_log("site.json: the server")


def all_served(s):
    return all(served(s, i["name"]) == [i["address"]] for i in (WEB, CACHE, DB))


def owners(s, service):
    return sorted("server" if i["file"] else "agent" for i in listed(s, service))


def unserved(s):
    return s.call("INFO", "services")["service_file_unserved"]


def alert(s):
    return [a["reason"] for a in json.loads(s.cli("alerts", "--json").stdout) if a["id"] == "configuration"]


def events(s):
    return [event for event in s.cli("events").stdout.splitlines() if "configuration" in event]


@pytest.mark.extended
def test_the_services_stay_and_the_alert_continues_after_a_restart(lone_host, server, start_agent, files, tmp_path):
    s = server(config=f"[notify ops]\ntype = exec\ncommand = /usr/bin/tee -a {tmp_path}/received\ngroup_wait = 10ms\n",
               options={"registry.services_dir": files, "store.type": "sqlite"}, dns=f"127.0.0.1:{free_port()}")
    add_script(s, files, WEB, CACHE)
    catch_up(s, files, "marker")
    assert all_served(s)
    done = s.cli("doctor", "--json", check=False)
    assert [f["state"] for f in json.loads(done.stdout) if REMEDY in json.dumps(f)][:1] == ["error"]
    [reason] = wait_until(lambda: alert(s))
    assert "site.json" in reason and REMEDY in reason
    assert all_served(s)

    wait_until(lambda: (tmp_path / "received").exists() and REMEDY in (tmp_path / "received").read_text())
    for restart in s.replace, s.restart:
        restart()
        wait_until(lambda: alert(s) == [reason])
        assert len(events(s)) == 1 and not served(s, "web")
    start_agent(s)
    wait_until(lambda: all_served(s) and not alert(s))


@pytest.mark.extended
def test_a_file_that_is_there_at_startup_alerts_unless_the_agent_follows(server, start_agent, files):
    put(files, "site.json", [WEB, CACHE, {**DB, "check": SCRIPT}])
    with_agent = server(options={"registry.services_dir": files, "store.type": "sqlite"})
    agent = start_agent(with_agent)
    wait_until(lambda: all_served(with_agent))
    agent.stop()
    agent.start()

    alone = server(options={"registry.services_dir": files})
    wait_until(lambda: alert(alone))
    assert events(with_agent) == []


def test_the_agent_takes_over_without_a_gap_and_nothing_old_returns(server, start_agent, files, tmp_path):
    s = server(options={"registry.services_dir": files})
    add_script(s, files, WEB, check={"args": ["sleep", "1"], "interval": "2s"})
    agent = start_agent(s)

    def is_taken_over():
        assert served(s, "web") and served(s, "db")
        return owners(s, "web") == owners(s, "db") == ["agent"]
    wait_until(is_taken_over)
    wait_served(s, "cache")

    agent.stop()
    assert not unserved(s), "a restart keeps the instances"
    agent.start().wait_log("event=connected", 2)
    agent.stop(signal.SIGINT)
    wait_until(lambda: unserved(s))
    catch_up(s, files, "marker")
    assert not served(s, "web") and not served(s, "cache") and not served(s, "db")

    put(files, "site.json", [WEB, CACHE, DB])
    wait_until(lambda: all_served(s) and not unserved(s))


def agent_advice(s):
    """Returns the doctor's text up to the step that starts the agent."""
    before, remedy, _ = s.doctor().partition(REMEDY)
    assert remedy
    assert "services_address" not in before or re.search(r"services_address = .*\n *then: .*rollcalld", before)
    return before + remedy


@pytest.mark.parametrize("source", [agent_advice, pytest.param(alert, marks=pytest.mark.extended)])
def test_the_advice_keeps_the_address_behind_another_name_server(server, start_agent, start_network, files, source):
    network = start_network(2)
    own = network[0].address
    put(files, "site.json", [{"name": "web"}, DB])
    s = server(config="", options={"registry.services_dir": files})
    add_script(s, files, {"name": "web"})
    wait_until(lambda: unserved(s))

    advice = str(wait_until(lambda: source(s)))
    if option := re.search(r"services_address = [\d.]+", advice[:advice.index(REMEDY)]):
        s.write("rollcalld.conf", f"[registry]\n{option[0]}\n")
        s.signal(signal.SIGHUP)
        wait_until(lambda: "services_address" not in str(source(s)))
    start_agent(s)
    wait_until(lambda: owners(s, "web") == ["agent"])

    with TcpProxy((s.dns.host, s.dns.port), own) as name_server, network[1]:
        assert DnsClient(name_server.address).query_records(s.name("web"), tcp=True) == [own]


@pytest.mark.parametrize("options", [{"dns.listen": "0.0.0.0:53"}, {"registry.services_address": "10.0.0.9,fd00::9"}])
def test_only_a_server_on_loopback_asks_for_an_address(server, start_network, files, options):
    start_network(1)
    s = server(options={"registry.services_dir": files, **options})
    add_script(s, files)
    wait_until(lambda: unserved(s))
    assert "services_address" not in agent_advice(s)


def test_a_script_in_another_file_counts_and_a_deleted_file_leaves(server, files):
    s = server(options={"registry.services_dir": files})
    put(files, "check.json", json.dumps({"check": {"id": "c", "service_id": "db", **SCRIPT}}))
    catch_up(s, files, "marker")
    assert all_served(s) and unserved(s) == f"{files}/site.json"

    (files / "site.json").unlink()
    wait_until(lambda: not served(s, "web") and not unserved(s))


def test_an_instance_can_move_to_a_file_without_a_script(server, files):
    s = server(options={"registry.services_dir": files})
    add_script(s, files, CACHE)
    put(files, "web.json", WEB)
    wait_until(lambda: [i["file"] for i in listed(s, "web")] == ["web.json"])
    assert all_served(s) and s.call("INFO", "services")["service_files_in_error"] == 0


def test_other_agents_do_not_take_the_file_over(server, start_agent, start_network, files, tmp_path):
    """One has the same file on another host, and one has another directory on this host."""
    network = start_network(2)
    with network[0] as host:
        s = server(registry=f"{host.address}:7400", dns=f"{host.address}:53",
                   options={"registry.services_dir": files, "registry.insecure": "yes"})
        add_script(s, files, WEB, CACHE)
        put(tmp_path / "remote", "site.json", (files / "site.json").read_text())
        put(tmp_path / "other", "site.json", {**WEB, "port": 81})
        with network[1]:
            start_agent(s, "--services", tmp_path / "remote")
        start_agent(s, "--services", tmp_path / "other")
        wait_until(lambda: len(listed(s, "web")) == 3 and len(listed(s, "db")) == 2)
        stays(lambda: unserved(s) and all("server" in owners(s, name) for name in ("web", "cache", "db")), 1)

        start_agent(s)
        wait_until(lambda: owners(s, "db") == ["agent", "agent"] and not unserved(s))
