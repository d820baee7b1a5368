"""A top-level check applies to its service in any file of the directory, and an unsupported check is replaced."""

import json
import os

import pytest

from agent_site import UNWATCHED, catch_up, listener, port_of, put, tcp_check, wait_served, wait_states
from listing import listed, pairs
from waiting import wait_until

WEB = {"name": "web", "id": "host:web", "address": "127.0.0.1", "port": 1, **UNWATCHED}
ORPHAN = "no file has a service with the ID"


@pytest.fixture
def files(tmp_path):
    return tmp_path / "services.d"


@pytest.fixture(params=["agent", "server"])
def start(request, server, start_agent, files):
    """Returns a function that starts the programs, and returns the server and the program that loads the files."""
    def start_programs():
        if request.param == "server":
            s = server(options={"registry.services_dir": files})
            return s, s
        s = server()
        return s, start_agent(s)
    return start_programs


def put_check(files, name, check, service_id="host:web"):
    put(files, name, json.dumps({"check": {"id": name, "service_id": service_id, **check}}))


def checks_of(s, service):
    [instance] = listed(s, service)
    names = [pairs(c)["check"].split()[0].removeprefix("agent:") for c in instance["checks"]]
    return [name.removesuffix(f"[{position}]") for position, name in enumerate(names, 1)]


def test_a_check_follows_changes_of_both_files(start, files):
    with listener() as first, listener() as second:
        put_check(files, "a.json", tcp_check(port_of(first)))
        put(files, "web.json", [WEB, {**WEB, "name": "other", "id": "other"}])
        put_check(files, "z.json", tcp_check(port_of(second)))
        s, loader = start()
        wait_served(s, "web", "127.0.0.1")
        both = [f"tcp://localhost:{port_of(sock)}" for sock in (first, second)]
        assert (checks_of(s, "web"), checks_of(s, "other")) == (both, [])
        second.close()
        wait_states(s, "web", "critical")

        put(files, "web.json", {**WEB, "port": 2})
        wait_until(lambda: listed(s, "web")[0]["port"] == 2)
        assert checks_of(s, "web") == both

        put_check(files, "z.json", {"tcp": "localhost:99999"})
        [line] = loader.wait_log("level=error")
        assert "z.json:1" in line and "last valid contents remain" in line
        put(files, "web.json", "{")
        loader.wait_log("level=error", 2)
        assert checks_of(s, "web") == both

        put_check(files, "z.json", tcp_check(port_of(first)))
        wait_until(lambda: checks_of(s, "web") == [both[0]] * 2)
        (files / "a.json").unlink()
        (files / "z.json").unlink()
        wait_until(lambda: checks_of(s, "web") == [])
    assert ORPHAN not in loader.log()


def test_a_check_without_a_service_is_reported_once(start, files):
    put_check(files, "a.json", {"ttl": "1h"}, "web")
    s, loader = start()
    assert "a.json:1" in loader.wait_log(ORPHAN)[0]
    catch_up(s, files, "marker")
    put(files, "web.json", {"name": "web", "address": "127.0.0.1"})
    wait_states(s, "web", "starting")
    assert loader.log().count(ORPHAN) == 1
    (files / "web.json").unlink()
    loader.wait_log(ORPHAN, 2)


def test_checks_that_do_not_fit_are_an_error(start, files):
    put(files, "web.json", {**WEB, "checks": [{"ttl": "1h"}] * 64})
    put_check(files, "a.json", {"ttl": "1h"})
    _, loader = start()
    assert "web.json: more than 64 checks" in loader.wait_log("other files have for this file are not applied")[0]


def test_a_tcp_check_replaces_an_unsupported_one(start, files):
    docker = {"docker_container_id": "f972c95ebf0e", "args": ["true"], "interval": "10s"}
    with listener() as alive, listener() as dead:
        def service(name, port, **more):
            return {"name": name, "address": "127.0.0.1", "port": port, **more}

        put(files, "a.json", [service("alive", port_of(alive), check=docker),
                              service("dead", port_of(dead), checks=[{"alias_service": "alive"}]),
                              service("apart", port_of(dead)),
                              service("portless", 0, check=docker),
                              service("checked", port_of(dead), checks=[docker, tcp_check(port_of(alive))])])
        put_check(files, "b.json", {"os_service": "apart"}, "apart")
        put(files, "c.json", json.dumps({"services": {"compact": [
            {"address": "127.0.0.1", "port": port_of(dead), "check": docker}]}}))
        dead.close()
        s, loader = start()
        for name in "alive", "portless", "checked":
            wait_states(s, name, "passing")
        for name in "dead", "apart", "compact":
            wait_until(lambda: "refused" in str(listed(s, name)))
            wait_served(s, name)
    assert len(loader.wait_log("gets a TCP check of that port instead")) == 6


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root")
def test_a_script_needs_a_trusted_file_and_takes_its_service_from_the_server(server, start_agent, files):
    put(files, "web.json", WEB)
    os.chown(files / "web.json", 1, 0)
    put_check(files, "a.json", {"args": ["sh", "-c", "exit 1"], "interval": "100ms"})
    os.chown(files / "a.json", 1, 0)
    s = server(options={"registry.services_dir": files})
    assert "web.json" in s.wait_log("another file gives it a check with args")[0]
    agent = start_agent(s)
    assert "a.json" in agent.wait_log("a file that only root can change")[0]
    instance, = wait_states(s, "web", "passing")  # The refused file is ignored, like an invalid one.
    assert instance["file"] is None and instance["checks"] == []
    os.chown(files / "a.json", 0, 0)
    wait_states(s, "web", "warning")
    catch_up(s, files, "marker")
    (files / "a.json").unlink()
    assert wait_states(s, "web", "passing")[0]["file"] == "web.json"
    assert agent.log().count("level=error") == 1


def test_a_check_that_the_server_cannot_see_is_an_error(server, start_agent, files, tmp_path):
    put(tmp_path / "own", "web.json", WEB)
    put_check(files, "a.json", {"ttl": "1h"})
    (files / "web.json").symlink_to(tmp_path / "own/web.json")
    agent = start_agent(server(options={"registry.services_dir": tmp_path / "own"}))
    agent.wait_log("a.json: the server loads web.json, but not this file")


@pytest.mark.parametrize("name", ["web.json", "check.json"])
def test_a_refused_script_does_not_remove_a_service_of_the_server(server, start_agent, files, name):
    """The server gives up a service with args, so the agent must register its last valid contents."""
    put(files, "web.json", WEB)
    s = server(options={"registry.services_dir": files})
    agent = start_agent(s)
    agent.wait_log("event=files_left_to_server")
    check = {"id": "c", "service_id": WEB["id"], "args": ["true"], "interval": "1s"}
    untrusted = files / ".untrusted"
    untrusted.write_text(json.dumps({"check": check, **({"service": WEB} if name == "web.json" else {})}))
    untrusted.chmod(0o664)
    untrusted.replace(files / name)
    wait_until(lambda: [i["file"] for i in listed(s, "web")] == [None], what="the agent has the instance")
    put(files, name, "{")
    agent.wait_log("invalid JSON")
    catch_up(s, files, "marker")
    assert "event=deregistered" not in agent.log()
    put(files, name, WEB if name == "web.json" else "{}")
    wait_until(lambda: [i["file"] for i in listed(s, "web")] == ["web.json"], what="the server has the instance")
