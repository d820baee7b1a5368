"""The agent registers the containers of a fake engine. `make check-agent` repeats the essentials with real engines."""

import contextlib
import json
import os
import random
import re
import select
import signal
import socket
import threading

import pytest

import hosts
from agent_process import Agent
from cluster_failures import add_rule
from fake_engine import FLAVORS, FakeEngine
from fake_engine_host import HOST, WEB, FakeEngineHost
from listing import alerts, listed, pairs
from ports import free_port, free_ports
from scripted_target import ScriptedTarget
from tools import Tool
from waiting import lasts, sometimes, wait_until

every_flavor = pytest.mark.parametrize("flavor", FLAVORS)


@pytest.fixture
def flavor():
    return "docker-1.52"


@pytest.fixture
def host(server, start_agent, flavor):
    s = server()
    with FakeEngine(s.path("engine.sock"), flavor) as engine:
        yield FakeEngineHost(s, engine, start_agent)


@every_flavor
def test_life_of_a_container(host):
    first = host.engine.run("first", WEB)
    host.engine.run("unlabeled", {})
    host.start_agent()
    host.wait_served(first)
    assert host.listed(first)[0]["source"].startswith("container first on ")

    second = host.engine.run("second", WEB, health="starting")
    host.wait_state(second, "starting")
    second.set_health("healthy")
    host.wait_served(first, second)
    first.pause()
    host.wait_served(second)
    first.pause(False)
    second.set_health("unhealthy")
    host.wait_served(first)

    first.rename("renamed")
    wait_until(lambda: host.listed(first)[0]["source"].startswith("container renamed on "))
    first.exit("restarting")
    host.wait_state(first)
    first.start()
    host.wait_served(first)
    first.begin_stop()
    host.wait_state(first, "draining")
    first.exit()
    host.wait_state(first)
    assert not host.log_lines("level=warn") and not host.log_lines("level=error")


@pytest.mark.parametrize("flavor", ["podman", "podman-5"])
def test_a_slow_stop_by_podman_is_a_drain(host):
    serving, closing, broken = (host.engine.run(name, WEB) for name in ("serving", "closing", "broken"))
    host.start_agent()
    host.wait_served(serving, closing, broken)
    serving.begin_stop()
    closing.begin_stop()
    closing.close_port()
    broken.close_port()
    for container, state in (serving, "draining"), (closing, "draining"), (broken, "critical"):
        host.wait_state(container, state)


# The signals that the engine sends, the status of the container and of its process, and whether that is a crash.
EXITS = {
    "docker-1.52": [("", "exited", 1, True), ("", "restarting", 139, True), ("", "exited", 137, True),
                    ("KILL", "exited", 137, True), ("KILL", "removing", 137, False), ("", "exited", 0, False),
                    ("", "exited", 130, False), ("", "exited", 143, False), ("TERM", "exited", 1, False),
                    ("TERM KILL", "exited", 137, False), ("HUP", "exited", 1, True), ("KILL", "dead", 137, False)],
    "podman": [("", "exited", 1, True), ("KILL", "exited", 137, True), ("", "exited", 137, False)],
}


@pytest.mark.parametrize("flavor", EXITS)
def test_only_a_crash_raises_an_alert(host, flavor):
    host.start_agent()
    for number, (signals, status, code, is_crash) in enumerate(EXITS[flavor]):
        service = f"web{number}"
        container = host.engine.run(service, {"rollcall.service": service})
        wait_until(lambda: host.served(service))
        for name in signals.split():
            container.kill(signal.Signals[f"SIG{name}"])
        container.exit(status, code)
        wait_until(lambda: listed(host.server, service) == [])
        assert alerts(host.server, service) == (["crashed", "service_down"] if is_crash else []), EXITS[flavor][number]


def test_a_starting_container_stays_starting_if_its_registration_changes(host):
    web = host.engine.run("web", WEB, health="starting")
    host.start_agent()
    host.wait_state(web, "starting")
    web.rename("renamed")
    wait_until(lambda: host.listed(web)[0]["source"].startswith("container renamed on "))
    host.catch_up()
    assert host.listed(web)[0]["state"] == "starting"


def test_restart_resolves_a_crash(host):
    web = host.engine.run("web", WEB)
    host.start_agent()
    host.wait_served(web)
    web.exit("restarting", 1)
    host.wait_state(web)
    web.start()
    host.wait_served(web)
    web.exit()
    host.wait_state(web)
    assert alerts(host.server, "web") == ["crashed", "service_down", "passing", "service_up"]
    assert pairs(host.server.call("EVENTS", "web")[0])["reason"].startswith("container web on ")
    assert host.server.redis().info()["crashes_total"] == 1


def test_a_starting_container_raises_no_alert_until_it_is_unhealthy(host):
    host.start_agent()
    web = host.engine.run("web", WEB, health="starting")
    host.wait_state(web, "starting")
    host.catch_up()
    assert alerts(host.server, "web") == []
    web.set_health("unhealthy")
    wait_until(lambda: alerts(host.server, "web") == ["critical", "service_down"])


def test_a_container_that_restarts_unseen_is_not_served_while_it_starts(host):
    web = host.engine.run("web", WEB, health="healthy")
    host.start_agent()
    host.wait_served(web)
    host.agent.stop()
    web.exit()
    web.health = "starting"
    web.start()
    host.start_agent()
    host.wait_served()


@every_flavor
def test_an_exit_before_the_first_inspection_is_a_crash(host):
    host.start_agent()
    host.catch_up()
    for service, code in (("job", 0), ("web", 1)):
        with host.engine.lock:  # The inspection waits for it.
            host.engine.run(service, {"rollcall.service": service}, listens=False).exit(code=code)
    wait_until(lambda: alerts(host.server, "web") == ["crashed", "service_down"])
    assert listed(host.server, "web") == [] and alerts(host.server, "job") == []


def test_a_container_that_cannot_start_has_crashed(host):
    host.start_agent()
    host.catch_up()
    idle, web = (host.engine.run(name, {"rollcall.service": name}, starts=False) for name in ("idle", "web"))
    host.catch_up()
    web.fail_to_start()
    wait_until(lambda: alerts(host.server, "web") == ["crashed", "service_down"], 20)
    assert "container web (exit status 127) on " in host.server.cli("alerts").stdout
    assert listed(host.server, "idle") == [] and alerts(host.server, "idle") == []


def test_a_container_that_is_removed_before_its_inspection_has_crashed(host):
    host.start_agent()
    host.catch_up()
    web = host.engine.run("web", WEB, starts=False)
    wait_until(lambda: web.n_inspections)
    host.catch_up()
    with host.engine.lock:
        web.start(listens=False)
        web.exit(code=1)
        web.remove()
    wait_until(lambda: alerts(host.server, "web") == ["crashed", "service_down"], 20)


@every_flavor
def test_a_removal_that_overtakes_the_exit_event_hides_no_crash(host):
    host.start_agent()
    host.catch_up()
    codes = {"job": 0, "web": 1, "new": 1}
    containers = {name: host.engine.run(name, {"rollcall.service": name}, starts=name != "new") for name in codes}
    wait_until(lambda: host.served("job") and host.served("web") and containers["new"].n_inspections)
    host.catch_up()
    for container in containers.values():
        container.remove()
        host.engine.send(container, "start")  # It is as late as the exit event, and causes an inspection.
    wait_until(lambda: not host.served("job") and not host.served("web"))
    host.catch_up()
    for name, code in codes.items():
        containers[name].exit(code=code)
    for name in "web", "new":
        wait_until(lambda: alerts(host.server, name) == ["crashed", "service_down"], 20)
    assert alerts(host.server, "job") == [] and not any(listed(host.server, name) for name in codes)


@every_flavor
@pytest.mark.parametrize("is_exit_late", [False, True])
def test_the_exit_event_reports_the_crash_of_a_container_that_no_inspection_has_found(host, is_exit_late):
    """Podman delivers events every 250 ms, and a container with --rm can come and go in less."""
    host.start_agent()
    host.catch_up()
    with host.engine.lock:
        job = host.engine.run("job", {"rollcall.service": "job"}, starts=False)
        claimant = host.engine.run("claimant", {}, image_labels={"rollcall.service": "db"}, starts=False)
        web = host.engine.run("web", WEB, starts=False)
        for container, code in (job, 0), (claimant, 1), (web, 3):
            container.start(listens=False)
            container.remove()
            if not is_exit_late:
                container.exit(code=code)
    if is_exit_late:
        host.catch_up()
        for container, code in (job, 0), (claimant, 1), (web, 3):
            container.exit(code=code)

    wait_until(lambda: alerts(host.server, "web") == ["crashed", "service_down"], 20)
    wait_until(lambda: host.log_lines("comes from the image"))
    host.catch_up()
    assert "container web (exit status 3) on " in host.server.cli("alerts").stdout
    assert alerts(host.server, "job") == alerts(host.server, "db") == listed(host.server, "web") == []


def test_a_restarted_agent_does_not_repeat_the_crash_of_a_removed_container(host):
    host.start_agent()
    broken = host.engine.run("broken", WEB)
    host.wait_served(broken)
    broken.exit(code=1)
    broken.remove()
    host.wait_state(broken)
    host.agent.stop()
    host.start_agent()
    host.wait_listings(2)
    host.catch_up()
    assert host.server.redis().info()["crashes_total"] == 1


@pytest.mark.parametrize("image", ["removed", "../elsewhere"])
def test_an_exit_event_is_not_believed_without_its_image(host, image):
    host.start_agent()
    host.catch_up()
    with host.engine.lock:
        web = host.engine.run("web", WEB, starts=False)
        web.image_name = image
        web.remove()
        web.exit(code=1)
    host.wait_listings(2)
    host.catch_up()
    assert alerts(host.server, "web") == []
    assert host.engine.requests["/images/removed/json"] <= 1 and host.engine.requests["/elsewhere/json"] == 0


def test_an_early_exit_is_a_crash_if_the_engine_always_restarts(host):
    host.start_agent()
    stopped, web = (host.engine.run(name, {"rollcall.service": name}, restart="always") for name in ("stopped", "web"))
    wait_until(lambda: host.served("stopped") and host.served("web"))
    stopped.begin_stop()
    stopped.exit()
    web.exit("restarting")
    wait_until(lambda: alerts(host.server, "web") == ["crashed", "service_down"], 20)
    assert alerts(host.server, "stopped") == []


def test_a_replacement_that_quits_without_listening_has_crashed(host):
    host.start_agent()
    old = host.engine.run("old", WEB)
    wait_until(host.served)
    old.begin_stop()
    old.exit()
    new = host.engine.run("new", WEB, listens=False)
    host.wait_state(new, "starting")
    new.exit()
    wait_until(lambda: alerts(host.server, "web") == ["crashed", "service_down"], 20)


def test_new_container_is_served_once_it_listens(host):
    host.start_agent()
    with socket.create_server((HOST, 0)) as proxy:  # Like docker-proxy, it accepts at once.
        port = proxy.getsockname()[1]
        web = host.engine.run("web", WEB, published=("0.0.0.0", port), listens=False)
        host.wait_state(web, "starting")
        host.catch_up()
        assert host.served() == []
        web.listen()
        wait_until(lambda: host.served() == [(HOST, port)])


@pytest.mark.parametrize("health", [None, "healthy"])
def test_the_lowest_open_port_is_served(host, health):
    address = host.engine.new_address()
    closed, late = sorted(free_ports(2))  # Both are below the container's port, which is ephemeral.
    with socket.socket() as lower:
        lower.bind((address, late))
        web = host.engine.run("web", WEB, address=address, health=health, exposed=[closed, late])
        host.start_agent()
        assert wait_until(host.served) == [(address, web.port)]
        lower.listen()
        wait_until(lambda: host.served() == [(address, late)])
        assert alerts(host.server, "web") == []


@pytest.mark.extended
@pytest.mark.parametrize("verdict", ["reject", "reject with tcp reset"])
def test_only_a_reset_means_that_a_port_is_closed(start_network, request, verdict):
    here, = start_network(1)
    host = request.getfixturevalue("host")  # It must start in the new network.
    early, late, dying = (host.engine.run(name, WEB) for name in ("early", "late", "dying"))
    add_rule(here, f"ip daddr {early.address} tcp dport {early.port} {verdict}", "input")
    host.start_agent()
    guarded = [early] if verdict == "reject" else []
    host.wait_state(early, "passing" if guarded else "starting")
    host.wait_served(*guarded, late, dying)

    add_rule(here, f"ip daddr {late.address} tcp dport {late.port} counter {verdict}", "input")
    if guarded:  # Two refusals would withdraw it.
        guarded.append(late)
        wait_until(lambda: re.search(r"packets ([3-9]|\d\d)", Tool("nft").accepts("list ruleset")), 30)
    dying.close_port()
    host.wait_served(*guarded)


def test_container_without_an_address_is_probed_through_the_proxy(host):
    def waits_for_the_container():
        with socket.create_server((HOST, 0)) as proxy:
            proxy.setblocking(False)
            port = proxy.getsockname()[1]
            web = host.engine.run("web", WEB, address="", published=("0.0.0.0", port))

            def close_connection():  # as the proxy does while the container refuses
                with contextlib.suppress(BlockingIOError):
                    proxy.accept()[0].close()
                return [i["state"] for i in host.listed(web)]

            was_held = wait_until(close_connection) == ["starting"]
            wait_until(lambda: (HOST, port) in host.served())
            return was_held

    host.start_agent()
    sometimes(waits_for_the_container)  # A proxy that is slow to close looks like an open port.
    assert host.log_lines("container_unreachable") == []


def test_signals_and_exits_do_not_wait_for_an_inspection(host):
    reloaded, stopped, killed, crashed = [host.engine.run(f"web{i}", WEB, stop_signal="SIGQUIT") for i in range(4)]
    host.start_agent()
    host.wait_served(reloaded, stopped, killed, crashed)
    for container in (reloaded, stopped, killed, crashed):
        container.unlock.clear()
    reloaded.kill(signal.SIGHUP)
    stopped.begin_stop()
    killed.kill(signal.SIGKILL)
    crashed.exit()
    host.catch_up()
    host.wait_served(reloaded)
    host.wait_state(stopped, "draining")
    host.wait_state(crashed)


def test_container_that_survives_sigterm_returns(host):
    web = host.engine.run("web", WEB, stop_timeout=0)
    host.start_agent()
    host.wait_served(web)
    web.kill(signal.SIGTERM)
    host.server.wait_log("draining")
    host.wait_served(web)


def test_restart_of_the_agent_changes_nothing(host):
    plain = host.engine.run("plain", WEB)
    checked = host.engine.run("checked", {**WEB, "rollcall.check": "tcp://"}, health="healthy")
    stopping = host.engine.run("stopping", WEB, stop_timeout=600)
    gone = host.engine.run("gone", WEB)
    host.start_agent()
    host.wait_served(plain, checked, stopping, gone)
    stopping.begin_stop()
    host.wait_served(plain, checked, gone)

    host.agent.kill()
    gone.exit()
    n_lines = len(host.server.log().splitlines())
    host.start_agent()
    host.wait_state(gone)
    host.catch_up()
    host.wait_served(plain, checked)
    changes = [line for line in host.server.log().splitlines()[n_lines:] if "event=state" in line]
    assert not [line for line in changes for c in (plain, checked, stopping) if c.id[:12] in line]


def test_restart_of_the_agent_while_the_engine_is_down(host, tmp_path):
    file = tmp_path / "db.json"
    file.write_text('{"service": {"name": "db", "port": 5432}}')
    survivor, victim = host.engine.run("survivor", WEB), host.engine.run("victim", WEB)
    host.start_agent("--services", tmp_path)
    host.wait_served(survivor, victim)
    wait_until(lambda: host.served("db"))
    host.engine.stop()
    host.agent.kill()
    file.unlink()
    victim.exit()
    n_lines = len(host.server.log().splitlines())
    host.agent.start()
    wait_until(lambda: not listed(host.server, "db"))
    assert host.listed(survivor) and host.listed(victim)

    def lease_left(container):
        return host.listed(container)[0]["remaining_ms"]

    wait_until(lambda: lease_left(survivor) > lease_left(victim) + 2000, what="only the survivor is renewed")
    host.engine.start()
    host.wait_state(victim)
    host.wait_served(survivor)
    assert not [line for line in host.server.log().splitlines()[n_lines:] if survivor.id[:12] in line]


@pytest.mark.parametrize("other_engine", ["absent", "stopped"])
def test_leftovers_do_not_wait_for_a_second_engine(server, tmp_path, other_engine):
    if reason := hosts.skip_reason():
        pytest.skip(reason)
    s = server()
    run = s.path("run")
    os.makedirs(f"{run}/podman" if other_engine == "stopped" else run)
    agent = Agent(s, tmp_path, through=["unshare", "--mount", "sh", "-c", 'mount --bind "$0" /run && exec "$@"', run])
    del agent.command[-2:]  # --engine none
    with FakeEngine(f"{run}/docker.sock") as engine, contextlib.ExitStack() as stack:
        stack.callback(agent.stop)
        host, web = FakeEngineHost(s, engine, None), engine.run("web", WEB)
        agent.start()
        host.wait_served(web)
        agent.kill()
        web.status = "exited"  # Its port stays open, as if another container had its address.
        agent.start()
        host.wait_listings(2)
        wait_until(lambda: not host.listed(web), 3, what="the second listing's inspections end")


def test_drain_ends_if_the_container_restarts_while_the_agent_is_down(host):
    web = host.engine.run("web", WEB, stop_timeout=600)
    host.start_agent()
    host.wait_served(web)
    web.begin_stop()
    host.wait_state(web, "draining")
    host.agent.kill()
    web.exit()
    web.start()
    host.start_agent()
    host.wait_served(web)


@pytest.mark.parametrize("is_agent_killed", [False, True])
@pytest.mark.parametrize("when", ["before", "during"])
def test_drain_of_an_operator_outlasts_that_of_the_agent(host, when, is_agent_killed):
    def revision():
        return host.listed(web)[0]["revision"]

    web = host.engine.run("web", WEB, stop_timeout=600 if is_agent_killed else 0)
    host.start_agent()
    host.wait_served(web)
    id = host.listed(web)[0]["id"]
    if when == "before":
        host.server.cli("drain", "web", id)
    before = revision()
    web.kill(signal.SIGTERM)  # The container survives it.
    wait_until(lambda: revision() > before and host.listed(web)[0]["draining"], what="the agent has drained")
    if when == "during":
        host.server.cli("drain", "web", id)
    before = revision()
    if is_agent_killed:
        host.agent.kill()
        web.exit()
        web.start()
        host.start_agent()
    wait_until(lambda: revision() > before, what="the agent has ended its own drain")
    host.catch_up()
    assert host.served() == []
    host.server.cli("drain", "--off", "web", id)
    host.wait_served(web)


@every_flavor
def test_listing_repairs_lost_events(host):
    gone, sick, paused = [host.engine.run(f"web{i}", WEB, health="healthy") for i in range(3)]
    host.start_agent()
    host.wait_served(gone, sick, paused)
    host.engine.loses_events = True
    gone.exit()
    gone.remove()
    sick.set_health("unhealthy")
    paused.pause()
    host.wait_served(host.engine.run("new", WEB))
    host.wait_state(gone)


@pytest.mark.parametrize("stale_path", ["/containers/json", "/containers/{id}/json"])
def test_stale_response_does_not_bring_a_container_back(host, stale_path):
    web = host.engine.run("web", WEB, health="healthy")
    is_built, may_send = threading.Event(), threading.Event()

    def hold(path):
        if path == stale_path.format(id=web.id) and not is_built.is_set():
            is_built.set()
            may_send.wait()

    host.start_agent()
    host.wait_served(web)
    host.engine.before_reply = hold
    web.rename("renamed")
    wait_until(is_built.is_set)
    web.exit()
    host.wait_state(web)
    web.unlock.clear()  # so that no later inspection can hide a mistake
    may_send.set()
    for _ in range(2):
        host.catch_up()
    assert not host.listed(web)


def test_engine_appears_stops_and_is_upgraded(host):
    host.engine.stop()
    host.engine.flavor = "docker-1.41"
    survivor, victim = host.engine.run("survivor", WEB, health="healthy"), host.engine.run("victim", WEB)
    host.start_agent()
    host.agent.wait_log("event=engine_unavailable")
    host.engine.start()
    host.wait_served(survivor, victim)

    host.engine.stop()
    victim.exit()
    host.wait_served(survivor)
    host.engine.flavor = "docker-1.52"
    host.engine.start()
    host.wait_state(victim)
    host.wait_served(survivor)
    wait_until(lambda: len(host.log_lines("event=engine_connected")) >= 2)  # The log can lag behind the registry.
    assert [line.split("api=")[1] for line in host.log_lines("event=engine_connected")] == ["1.41", "1.52"]
    assert len(host.log_lines("event=engine_unavailable")) == 2


@pytest.mark.soak
def test_hung_engine(host):
    survivor, victim = host.engine.run("survivor", WEB), host.engine.run("victim", WEB)
    host.start_agent()
    host.wait_served(survivor, victim)
    recovered = threading.Event()
    host.engine.before_reply, host.engine.loses_events = lambda path: recovered.wait(), True
    victim.exit()
    host.wait_served(survivor)
    recovered.set()
    host.wait_state(victim)


@pytest.mark.parametrize("flavor", ["podman"])
def test_one_engine_on_two_sockets(host):
    link = host.server.path("docker.sock")
    os.symlink(host.engine.path, link)
    web = host.engine.run("web", WEB)
    host.start_agent("--engine", link)
    host.agent.wait_log("event=engine_connected", 2)
    host.wait_served(web, host.engine.run("later", WEB))
    assert not host.log_lines("level=warn") and not host.log_lines("level=error")


def test_a_label_sets_the_renew_timeout(host):
    timeouts = {host.engine.run("usual", WEB): 10}
    for text, seconds in ("20", 20), ("20s", 20), ("1m30s", 90), ("500ms", 1), ("1d", 86400), ("0", 0):
        timeouts[host.engine.run(f"after-{text}", {**WEB, "rollcall.renew-timeout": text})] = seconds
    host.start_agent()
    host.wait_served(*timeouts)
    assert {container: host.listed(container)[0]["renew_timeout"] for container in timeouts} == timeouts


def test_labels_set_the_attributes_of_other_interfaces(host):
    labels = {"priority": "1", "region": "EU", "meta.commit": '"4f2a9c1"', "meta.a.b": "", "addr.office": "203.0.113.7"}
    active = host.engine.run("active", WEB)
    standby = host.engine.run("standby", {**WEB, **{f"rollcall.{key}": value for key, value in labels.items()}})
    host.start_agent()
    host.wait_served(active, standby)
    assert host.server.query_records(host.server.name("web"), "A") == [active.address]
    instance, = (i for i in json.loads(host.server.cli("ls", "web", "--json").stdout) if i["priority"] == 1)
    assert (instance["region"], instance["region_addresses"]) == ("eu", {"office": "203.0.113.7"})
    assert instance["meta"] == {"commit": "4f2a9c1", "a.b": ""}
    assert not host.log_lines("level=warn")


def test_labels_cannot_pose_as_another_registrar(host):
    names = ("author", "node", "bound", "client", "own-address", "source", "holder", "host-name", "host-address",
             "stated-id", "keeper", "ttl")
    posers = [host.engine.run(name, {**WEB, f"rollcall.{name}": "admin"}) for name in names]
    invalid = {"meta.consul-id": "db", "meta.etcd-key": "/db", "meta.rollcall-port-check": "off", "priority": "high"}
    for key, value in invalid.items():
        host.engine.run(key, {**WEB, f"rollcall.{key}": value})
    host.start_agent()
    host.wait_served(*posers)
    host.agent.wait_log("event=container_rejected", len(invalid))
    for name in names:
        assert host.log_lines(f"unknown label rollcall.{name} is ignored")


def test_bad_labels_are_reported_once_and_harm_no_other_container(host):
    bad = host.engine.run("bad", {**WEB, "rollcall.check": "script:reboot"})
    typo = host.engine.run("typo", {**WEB, "rollcall.wieght": "2"})
    odd = host.engine.run("odd", {**WEB, "\0": "\0}"})
    host.engine.run("huge", {**WEB, "text": "x" * 600_000})
    host.start_agent()
    host.wait_served(typo, odd)
    for container in (bad, typo):
        container.kill(signal.SIGHUP)
    host.catch_up()
    [error], [warning] = host.log_lines("level=error"), host.log_lines("level=warn")
    assert "container=bad" in error and "cannot have a script" in error
    assert "container=typo" in warning and "did you mean rollcall.weight?" in warning


@pytest.mark.parametrize("flavor", ["docker"])
def test_label_with_a_full_dns_name_is_reported_with_the_fix(host):
    host.engine.run("shop", {"rollcall.service": "shop.service.local"})
    web = host.engine.run("web", WEB)
    host.start_agent()
    host.wait_served(web)
    host.agent.wait_log("appends the domain service.local; use")


@pytest.mark.parametrize("flavor", ["podman"])
def test_failed_inspection_is_reported_only_if_it_fails_again(host):
    once, twice = host.engine.run("once", WEB), host.engine.run("twice", WEB)
    once.n_failures, twice.n_failures = 1, 2
    host.start_agent()
    host.wait_served(once, twice)
    [warning] = host.log_lines("level=warn")
    assert f"event=container_not_inspected container={twice.id[:12]}" in warning


def test_published_port_on_a_loopback_default_is_reported(server, start_agent):
    s = server(options={"registry.services_address": HOST})  # The default route must not replace this choice.
    with FakeEngine(s.path("engine.sock")) as engine:
        host = FakeEngineHost(s, engine, start_agent)
        host.start_agent(address=())
        engine.run("web", WEB, published=("0.0.0.0", 8080))
        wait_until(lambda: host.served() == [(HOST, 8080)])
    host.agent.wait_log("the host's address is 127.0.0.1")


def test_labels_of_the_image_need_an_option(host):
    compose = {"com.docker.compose.service": "web", "com.docker.compose.oneoff": "False"}
    impostors = [host.engine.run("impostor", {}, image_labels=labels) for labels in (WEB, compose)]
    orphan = host.engine.run("orphan", {}, image_labels=WEB)
    orphan.has_image = False
    host.start_agent("--compose")
    host.agent.wait_log("--image-labels", 3)
    host.catch_up()
    assert not listed(host.server, "web")
    host.agent.stop()
    host.start_agent("--compose", "--image-labels")
    host.wait_served(*impostors, orphan)


def test_check_probes_the_container_and_not_the_advertised_address(host):
    with ScriptedTarget() as bystander, ScriptedTarget(host.engine.new_address(), bystander.port) as inside:
        labels = {**WEB, "rollcall.address": HOST, "rollcall.port": str(inside.port),
                  "rollcall.check": f"http:///302?to=http://{bystander.endpoint}/200 expect=302"}
        host.engine.run("web", labels, address=inside.endpoint.split(":")[0])
        sick = host.engine.run("sick", {**WEB, "rollcall.check": f"http://:{inside.port}/200"})
        host.start_agent()
        wait_until(lambda: host.served() == [(HOST, inside.port)])
        host.wait_state(sick, "starting")
        assert inside.requests and not bystander.requests


def test_conflicts_between_containers_are_reported(host):
    def compose(project, service):
        return {"com.docker.compose.project": project, "com.docker.compose.service": service,
                "com.docker.compose.oneoff": "False"}

    host.start_agent("--compose")
    shop = [host.engine.run(f"shop-web-{i}", compose("shop", "web")) for i in range(2)]
    host.engine.run("blog-db-1", compose("blog", "db"), published=("0.0.0.0", 8080))
    host.wait_served(*shop)
    assert not host.log_lines("level=warn")
    host.engine.run("blog-web-1", compose("blog", "web"))
    host.agent.wait_log("event=projects_share_service service=web")
    host.engine.run("blog-db-2", compose("blog", "db"), published=("0.0.0.0", 8081))
    host.agent.wait_log("event=replicas_share_address service=db")
    assert len(host.served("shop.web")) == 2 and len(host.log_lines("level=warn")) == 2


@pytest.mark.parametrize("loses_events", [False, True])
def test_shared_network_namespaces(host, loses_events):
    owner = host.engine.run("owner", {})
    guest = host.engine.run("guest", WEB, address=owner.address, network_of=owner)
    on_host = host.engine.run("on-host", WEB, address=HOST, host_network=True)
    host.start_agent()
    host.wait_served(guest, on_host)
    host.engine.loses_events = loses_events
    owner.exit()
    host.wait_served(on_host)
    host.agent.wait_log("whose network it has joined")


@pytest.mark.parametrize("loses_events", [False, True])
def test_a_restart_of_the_owner_cuts_a_container_off(host, loses_events):
    owner = host.engine.run("vpn", {})
    guest, spared = (host.engine.run(name, WEB, address=owner.address, network_of=owner, health="healthy")
                     for name in ("guest", "spared"))
    host.start_agent()
    host.wait_served(guest, spared)
    host.engine.loses_events = loses_events
    guest.close_port()
    owner.exit()
    owner.start()
    host.wait_state(guest, "critical")
    host.wait_served(spared)
    guest.exit()
    guest.start()
    host.wait_served(guest, spared)


@every_flavor
def test_a_bridge_address_needs_a_request(host):
    hidden = host.engine.run("hidden", WEB)
    requested = host.engine.run("requested", {**WEB, "rollcall.address": "container"})
    published = host.engine.run("published", WEB, published=("0.0.0.0", 8080))
    host.start_agent("--routable-only")
    host.agent.wait_log(f"cannot reach it at its bridge address {hidden.address}")
    wait_until(lambda: host.served() == [(HOST, published.published[1]), (requested.address, requested.port)])


def test_agent_in_a_container_registers_container_addresses(host):
    web = host.engine.run("web", WEB, published=("0.0.0.0", 8080))
    host.engine.run("agent", {}, address="127.0.0.1")  # an address of the agent's own interfaces
    host.start_agent(address=())
    host.wait_served(web)


@pytest.mark.parametrize("flavor", ["docker-1.52", "podman"])
def test_idle_containers_are_not_polled(host):
    containers = [host.engine.run(f"web{i}", WEB, health=health) for i, health in enumerate([None, "healthy"] * 10)]
    starting, unlabeled = host.engine.run("starting", WEB, health="starting"), host.engine.run("unlabeled", {})
    host.engine.history.clear()
    containers[0].unlock.clear()  # Its first inspection outlasts a listing.
    host.start_agent()
    host.wait_served(*containers[1:])
    host.wait_listings(3 if host.engine.is_podman else 2)
    containers[0].unlock.set()
    host.wait_served(*containers)
    host.catch_up()
    assert {c.n_inspections for c in (*containers, starting, unlabeled)} == {1}


def test_settings_of_registrator_are_translated(host):
    equivalents = {"SERVICE_NAME=legacy": "rollcall.service=legacy",
                   "SERVICE_80_NAME=www": "rollcall.service=www and rollcall.port=80",
                   "SERVICE_90_NAME=admin": "rollcall.port.admin=90",
                   "SERVICE_80_CHECK_HTTP=/up": "rollcall.check=http://:80/up",
                   "SERVICE_IGNORE=1": "rollcall.ignore=true"}
    others = ["SERVICE_90_IGNORE=1", "SERVICE_PASSWORD=secret"]
    host.engine.run("legacy", {"SERVICE_TAGS": "a,b"}, environment=[*equivalents, *others])
    converted = host.engine.run("converted", WEB, environment=["SERVICE_NAME=web"])
    host.engine.history.clear()
    host.start_agent()
    host.agent.wait_log("rollcall.tags")
    host.wait_served(converted)
    for log in (host.agent.log(), host.server.cli("agent", "--dry-run", "--engine", host.engine.path).stderr):
        assert re.findall(r'set the label ([^"\n]*)', log) == [*equivalents.values(), "rollcall.tags=a,b"]
    assert listed(host.server, "legacy") == []


def test_dry_run(host):
    web = host.engine.run("web", WEB)
    command = ["agent", "--dry-run", "--services", host.server.path("none"), "--engine", host.engine.path]
    os.mkdir(host.server.path("none"))
    assert web.address in host.server.cli(*command).stdout
    host.engine.run("bad", {**WEB, "rollcall.port": "http"})
    done = host.server.cli(*command, check=False)
    assert done.returncode != 0 and web.address in done.stdout and "rollcall.port" in done.stderr
    host.engine.stop()
    done = host.server.cli(*command, check=False)
    assert done.returncode != 0 and host.engine.path in done.stderr
    assert not listed(host.server, "web")


def change_container(rng, container):
    if container.status in ("exited", "restarting"):
        rng.choice([container.start, container.start, container.remove])()
    elif container.status == "paused":
        container.pause(False)
    else:
        def stop():
            container.begin_stop()
            container.exit()

        def restart():
            stop()
            container.start()

        def change_health():
            if container.health is not None:
                container.set_health(rng.choice(["healthy", "healthy", "unhealthy"]))

        rng.choice([stop, restart, change_health, change_health, container.pause, container.exit,
                    lambda: container.exit("restarting"), lambda: container.kill(signal.SIGHUP)])()


@pytest.mark.parametrize("flavor", [pytest.param("docker-1.41", marks=pytest.mark.soak), "docker-1.52", "podman"])
def test_random_events_converge(server, start_agent, flavor):
    rng = random.Random(random.random())  # ROLLCALL_SEED decides, whatever the engine's threads draw.
    s = server(registry=f"127.0.0.1:{free_port()}")
    with FakeEngine(s.path("engine.sock"), flavor) as engine:
        host = FakeEngineHost(s, engine, start_agent)
        host.start_agent()
        for step in range(200):
            engine.loses_events = rng.random() < 0.2
            draw = rng.random()
            if draw < 0.02:
                s.restart()
            elif draw < 0.04:
                host.agent.kill()
                host.start_agent()
            elif draw < 0.07:
                engine.stop()
                if rng.random() < 0.3:  # without live-restore
                    for container in engine.containers.values():
                        container.exit()
                engine.start()
            elif draw < 0.3 or not engine.containers:
                engine.run(f"web{step}", WEB, health=rng.choice([None, "healthy", "starting"]))
            else:
                change_container(rng, rng.choice(list(engine.containers.values())))
            if rng.random() < 0.1:  # Otherwise the agent would see little but the final state.
                engine.loses_events = False
                host.catch_up()

        running = [c for c in engine.containers.values() if c.status == "running"]
        host.wait_served(*[c for c in running if c.health in (None, "healthy")])
        live = {c.id[:12] for c in engine.containers.values() if c.status in ("running", "paused")}
        wait_until(lambda: {c.id[:12] for c in running} <= {i["id"][:12] for i in listed(s, "web")} <= live)


@pytest.mark.parametrize("old_part", ["server", "first agent"])
def test_own_drain_ends_with_the_previous_release(server, start_agent, previous_release, old_part):
    def programs(part):
        return previous_release if old_part == part else None

    s = server(programs=programs("server"))
    with FakeEngine(s.path("engine.sock"), "docker-1.52") as engine:
        host = FakeEngineHost(s, engine, start_agent)
        args = (s, "--engine", engine.path, "--address", HOST)
        web = engine.run("web", WEB, stop_timeout=600)
        first = start_agent(*args, programs=programs("first agent"))
        host.wait_served(web)
        web.begin_stop()
        host.wait_state(web, "draining")
        first.kill()
        web.exit()
        web.start()
        start_agent(*args)
        host.wait_served(web)


def test_a_container_leaves_within_4_s_of_the_death_of_its_program(host):
    def leaves_in_time():
        dying.listen()
        host.wait_served(survivor, dying)
        dying.close_port()
        is_late = lasts(lambda: len(host.served()) == 2, 4)
        host.wait_served(survivor)
        return not is_late

    survivor, dying = host.engine.run("a", WEB), host.engine.run("b", WEB)
    host.start_agent()
    sometimes(leaves_in_time)
    assert select.select([survivor.listener], [], [], 0)[0] == [], "its program sees no connection"


@pytest.mark.parametrize("flavor", [flavor for flavor in FLAVORS if "podman" in flavor][-1:])
def test_a_port_that_closes_during_a_stop_is_no_failure(host):
    """Podman sends no event until the container has ended."""
    survivor, stopping = host.engine.run("a", WEB), host.engine.run("b", WEB)
    host.start_agent()
    host.wait_served(survivor, stopping)
    host.catch_up()
    stopping.begin_stop()
    stopping.close_port()
    host.wait_state(stopping, "draining")
    assert alerts(host.server, "web") == []
