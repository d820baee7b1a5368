"""A client's own drain ends when its successor starts. An operator's drain stays."""

import contextlib
import json
import signal
import socket

import pytest
from cli_process import CliProcess
from listing import alerts, instance, listed, pairs
from ports import free_port
from waiting import wait_until

ADDRESS = "127.0.0.1"


@pytest.fixture
def start():
    """start(server, id) starts `rollcall run`, or `register --keep`, and returns when it has registered."""
    with contextlib.ExitStack() as stack:
        port = stack.enter_context(socket.create_server((ADDRESS, 0), backlog=4096)).getsockname()[1]

        def make(s, id="a", keep=False):
            if keep:
                args = ["register", "--keep", "--id", id, "web", ADDRESS, port]
            else:
                args = ["run", "--id", id, "--service", "web", "--address", ADDRESS, "--port", port, "--", "sleep", 600]
            cli = stack.enter_context(CliProcess(s, *args))
            wait_until(lambda: "registered web" in cli.stdout() + cli.stderr(), what=f"{id} is registered")
            return cli

        make.port = port
        yield make


@pytest.fixture
def stored(server):
    """A server that keeps its registrations and its port across a restart."""
    return server(registry=f"127.0.0.1:{free_port()}",
                  options={"store.type": "sqlite", "store.path": "{directory}/registry.db"})


def n_served(s):
    return len(s.query_records(s.name("web"), "SRV", tcp=True))


def begin_stop(s, cli, id="a"):
    cli.signal(signal.SIGTERM)
    wait_until(lambda: instance(s, "web", id)["state"] == "draining", what=f"{id} is drained")


@pytest.mark.parametrize("keep", [False, True])
def test_client_is_killed_during_its_drain(server, start, keep):
    s = server()
    old = start(s)
    begin_stop(s, old)
    old.end(signal.SIGKILL)
    assert n_served(s) == 0
    start(s, keep=keep)
    assert n_served(s) == 1
    assert alerts(s, "web") == []


@pytest.mark.parametrize("n", [1, 6])
def test_server_is_stopped_during_the_drain(stored, start, n):
    """With several programs, this is the orderly restart of a site."""
    clients = {id: start(stored, id) for id in "abcdef"[:n]}
    for id, cli in clients.items():
        begin_stop(stored, cli, id)
    stored.stop()
    assert [cli.end() for cli in clients.values()] == [0] * n
    stored.restart()
    assert [i["state"] for i in listed(stored, "web")] == ["draining"] * n
    for id in clients:
        start(stored, id)
    assert n_served(stored) == n


@pytest.mark.parametrize("when", ["before", "during"])
def test_operators_drain_stays(stored, start, when):
    old = start(stored)
    if when == "before":
        stored.cli("drain", "web", "a")
    revision = instance(stored, "web", "a")["revision"]
    old.signal(signal.SIGTERM)
    wait_until(lambda: instance(stored, "web", "a")["revision"] > revision, what="the client has drained")
    if when == "during":
        stored.cli("drain", "web", "a")
    old.end(signal.SIGKILL)
    stored.restart()
    start(stored)
    assert n_served(stored) == 0
    stored.cli("drain", "--off", "web", "a")
    assert n_served(stored) == 1


@pytest.mark.parametrize("has_operator", [False, True])
def test_successor_starts_during_the_drain(server, start, has_operator):
    s = server()
    old = start(s)
    begin_stop(s, old)
    if has_operator:
        s.cli("drain", "web", "a")
    start(s)
    assert old.process.poll() is None
    assert old.end() == 0
    assert n_served(s) == (0 if has_operator else 1)
    assert "event=deregistered" not in s.log()


def test_instance_of_a_service_file(server, start):
    s = server(files={"web.json": json.dumps({"service": {"name": "web", "id": "a", "address": ADDRESS,
                                                          "port": start.port}})},
               options={"registry.services_dir": "{directory}"})
    old = start(s)
    assert instance(s, "web", "a")["file"] is not None
    begin_stop(s, old)
    old.end(signal.SIGKILL)
    start(s)
    assert n_served(s) == 1


def test_backup_holds_only_an_operators_drain(server):
    s = server()
    for id, drains in {"own": [["STOPPING"]], "operator": [[]], "both": [["STOPPING"], []]}.items():
        s.call("REGISTER", "web", ADDRESS, 80, "ID", id)
        for words in drains:
            assert s.call("DRAIN", "web", id, *words) == 5
    assert [i["id"] for i in listed(s, "web") if i.get("stopping")] == ["own"]
    s.cli("backup", s.path("backup.json"))
    other = server()
    other.cli("restore", s.path("backup.json"))
    assert sorted(i["id"] for i in listed(other, "web") if i["draining"]) == ["both", "operator"]


@pytest.mark.parametrize("successor_node", [0, 1])
def test_cluster(cluster, start, successor_node):
    c = cluster(nodes=2)
    wait_until(lambda: all(pairs(node.call("HELLO"))["feature_level"] > 0 for node in c.nodes))
    clients = {id: start(c[0], id) for id in ("killed", "overlapping", "operator")}
    for id, cli in clients.items():
        begin_stop(c[0], cli, id)
    c[1].cli("drain", "web", "operator")
    clients["killed"].end(signal.SIGKILL)
    for id in clients:
        start(c[successor_node], id)
    assert clients["overlapping"].end() == clients["operator"].end() == 0
    expected = {"killed": "passing", "overlapping": "passing", "operator": "draining"}
    for node in c.nodes:
        assert {i["id"]: i["state"] for i in listed(node, "web", "CONSISTENT")} == expected
        assert "event=deregistered" not in node.log()
