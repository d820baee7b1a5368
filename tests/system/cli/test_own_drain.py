"""A client's own drain ends when its successor starts, and it spares that successor. An operator's drain stays."""

import contextlib
import json
import signal
import socket

import pytest
from cli_process import CliProcess
from listing import alerts, instance, listed
from ports import free_port
from waiting import stays, wait_until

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


def current_nodes(cluster):
    nodes = cluster(nodes=2).nodes
    return nodes


def add_neighbour(s):
    """`run` waits after its drain only if its clients can go elsewhere. A starting instance is enough for that."""
    s.call("REGISTER", "web", "127.0.0.8", 80, "ID", "neighbour", "TTL", "1h", "CHECK", "ttl 1h")


def states(s, *words):
    return {i["id"]: i["state"] for i in listed(s, "web", *words) if i["id"] != "neighbour"}


def begin_stop(s, cli, id="a"):
    add_neighbour(s)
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
    assert list(states(stored).values()) == ["draining"] * n
    for id in clients:
        start(stored, id)
    assert n_served(stored) == n


@pytest.mark.parametrize("when", ["before", "during"])
def test_operators_drain_stays(stored, start, when):
    old = start(stored)
    add_neighbour(stored)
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


@pytest.mark.parametrize("nodes", [1, 2])
@pytest.mark.parametrize("keep", [False, True])
def test_successor_starts_before_the_drain(server, cluster, start, nodes, keep):
    servers = [server()] if nodes == 1 else current_nodes(cluster)
    old = start(servers[0], keep=keep)
    start(servers[-1])
    revision = instance(servers[-1], "web", "a")["revision"]
    wait_until(lambda: "another client has registered" in old.stderr(), what="the predecessor says so")
    old.signal(signal.SIGTERM)
    assert old.end() == 0
    assert [(i["state"], i["revision"]) for i in listed(servers[0], "web", "CONSISTENT")] == [("passing", revision)]


def test_predecessor_returns_after_a_failed_successor(server, start):
    s = server()
    old = start(s)
    holder = instance(s, "web", "a")["holder"]
    new = start(s, keep=True)
    wait_until(lambda: "another client has registered" in old.stderr())
    assert new.end(signal.SIGTERM) == 0
    wait_until(lambda: [i["holder"] for i in listed(s, "web")] == [holder])


@pytest.mark.parametrize("nodes", [1, 2])
def test_predecessor_returns_while_its_successor_stops(server, cluster, start, nodes):
    servers = [server()] if nodes == 1 else current_nodes(cluster)
    add_neighbour(servers[0])
    old = start(servers[0])
    holder = instance(servers[0], "web", "a")["holder"]
    new = start(servers[-1])
    wait_until(lambda: "another client has registered" in old.stderr(), what="the predecessor says so")
    new.signal(signal.SIGTERM)
    wait_until(lambda: [i for i in listed(servers[0], "web") if i["holder"] == holder], what="the predecessor returns")
    assert new.process.poll() is None
    assert new.end() == 0
    assert n_served(servers[0]) == 1


@pytest.mark.parametrize("has_holder", [True, False])
def test_predecessor_replaces_an_overdue_successor_but_no_plain_registration(server, start, has_holder):
    s = server()
    s.call("REGISTER", "web", "127.0.0.8", 80, "ID", "b", "TTL", "1h")
    old = start(s)
    words = ["HOLDER", "killed"] if has_holder else []
    s.call("REGISTER", "web", "127.0.0.9", 80, "ID", "a", "TTL", "1h", "RENEW_TIMEOUT", 1, *words)
    s.wait_log("id=a old=passing new=critical")
    if has_holder:
        wait_until(lambda: ADDRESS in s.query_records(s.name("web"), "A"), what="the predecessor returns")
    else:
        wait_until(lambda: "another client has registered" in old.stderr())
        stays(lambda: instance(s, "web", "a")["address"] == "127.0.0.9", 1.5)


def test_foreign_address_is_not_renewed(server, start):
    s = server()
    start(s)
    s.call("REGISTER", "web", "127.0.0.9", 80, "ID", "a", "TTL", "5s")
    s.wait_log("event=expired service=web")
    wait_until(lambda: s.query_records(s.name("web"), "A") == [ADDRESS])


def test_amendment_and_restore_keep_the_holder(server, start):
    s = server()
    old = start(s, keep=True)
    s.cli("backup", s.path("backup.json"))
    old.end(signal.SIGKILL)
    start(s)
    holder = instance(s, "web", "a")["holder"]
    s.cli("register", "--id", "a", "--tag", "canary", "web", ADDRESS, start.port)
    assert instance(s, "web", "a")["holder"] == holder
    s.cli("restore", s.path("backup.json"))
    assert s.call("RENEW", "web", "a", "HOLDER", holder) > 0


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
    add_neighbour(s)
    for id, drains in {"own": [["HOLDER", "h"]], "operator": [[]], "both": [["HOLDER", "h"], []]}.items():
        s.call("REGISTER", "web", ADDRESS, 80, "ID", id, "HOLDER", "h")
        for words in drains:
            assert s.call("DRAIN", "web", id, *words) == 5
    assert [i["id"] for i in listed(s, "web") if i.get("stopping")] == ["own"]
    s.cli("backup", s.path("backup.json"))
    other = server()
    other.cli("restore", s.path("backup.json"))
    assert sorted(i["id"] for i in listed(other, "web") if i["draining"]) == ["both", "operator"]


@pytest.mark.parametrize("successor_node", [0, 1])
def test_cluster(cluster, start, successor_node):
    c = current_nodes(cluster)
    clients = {id: start(c[0], id) for id in ("killed", "overlapping", "operator")}
    for id, cli in clients.items():
        begin_stop(c[0], cli, id)
    c[1].cli("drain", "web", "operator")
    clients["killed"].end(signal.SIGKILL)
    for id in clients:
        start(c[successor_node], id)
    assert clients["overlapping"].end() == clients["operator"].end() == 0
    expected = {"killed": "passing", "overlapping": "passing", "operator": "draining"}
    for node in c:
        assert states(node, "CONSISTENT") == expected
        assert "event=deregistered" not in node.log()
