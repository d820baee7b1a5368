"""Clients whose list of servers begins with a node that has lost etcd. All settings of the servers are the defaults."""

import contextlib
import json
import os
import signal
import subprocess
from pathlib import Path

import pytest
import redis

from agent_process import Agent
from cli_process import CliProcess
from http_client import http_request
from ports import free_ports
from tcp_proxy import TcpProxy
from waiting import TIMEOUT_S, stays, wait_until

pytestmark = pytest.mark.seconds(180)

OLD, NEW = "10.0.0.1", "10.0.0.2"


def endpoint(address):
    host, port = address.split(":")
    return host, int(port)


class Site:
    """The nodes `lone` and `good`, with an instance of web. Clients reach both directly, and try `lone` first."""

    def __init__(self, cluster, stack):
        self.cluster, self.stack, self.links = cluster(nodes=0), stack, []
        self.good_etcd = stack.enter_context(TcpProxy(endpoint(self.cluster.etcd.endpoints)))
        self.good = self.add_node("good", self.good_etcd)
        self.lone = self.add_node("lone", self.add_link(self.cluster.etcd.endpoints))
        self.servers = f"{self.lone.address},{self.good.address}"
        self.good.call("REGISTER", "web", OLD, 80, "ID", "old", "TTL", 0)
        self.cluster.wait_answer("web", [OLD])

    def add_link(self, address):
        self.links.append(self.stack.enter_context(TcpProxy(endpoint(address))))
        return self.links[-1]

    def add_node(self, name, etcd):
        address = f"127.0.0.1:{free_ports(1)[0]}"
        options = {"etcd.endpoints": etcd.address, "etcd.address": self.add_link(address).address}
        node = self.cluster.add(name, registry=address, options=options)
        node.address = address
        return node

    def cut_off_and_deploy(self):
        for link in self.links:
            link.block()
        self.good.call("REGISTER", "web", NEW, 0, "ID", "new", "TTL", 0)  # `drain --wait` would try a port.
        self.good.call("DEREGISTER", "web", "old")
        wait_until(lambda: not is_fresh(self.lone))

    def lose_etcd(self):
        """Takes etcd from both nodes, which can still reach each other."""
        self.good_etcd.block()
        self.links[1].block()
        wait_until(lambda: not is_fresh(self.lone) and not is_fresh(self.good))

    def heal(self):
        for link in self.good_etcd, *self.links:
            link.unblock()
        wait_until(lambda: is_fresh(self.lone) and is_fresh(self.good))

    def run(self, *args, servers=None, status=0):
        done = subprocess.run([os.environ["ROLLCALL"], "-s", servers or self.servers, *map(str, args)],
                              capture_output=True, text=True, timeout=TIMEOUT_S)
        assert done.returncode == status, done.stdout + done.stderr
        return done.stdout + done.stderr

    def start(self, *args, servers=None):
        process = CliProcess(self.good, *args, registry=servers or self.servers,
                             programs=os.path.dirname(os.environ["ROLLCALL"]))
        return self.stack.enter_context(process)

    def export(self, path, servers=None):
        process = self.start("export", "--format", "hosts", "--watch", "-o", path, servers=servers)
        process.wait_line("wrote")
        return process


@pytest.fixture
def site(cluster):
    with contextlib.ExitStack() as stack:
        yield Site(cluster, stack)


def is_fresh(node):
    return node.call("INFO", "cluster")["fresh"] == 1


def silences(node):
    return [(row["service"], row["saved"]) for row in json.loads(node.cli("silence", "--json").stdout)]


def test_readers_leave_a_stale_node_unless_it_is_the_last(site, tmp_path):
    hosts = tmp_path / "hosts"
    export = site.export(hosts)
    watch, events = site.start("watch", "web"), site.start("events", "--follow", "web")
    watch.wait_line(OLD)
    events.wait_line("old")

    site.cut_off_and_deploy()
    for command in ["ls", "web"], ["pick", "web"], ["export", "--format", "hosts"]:
        output = site.run(*command)
        assert NEW in output and OLD not in output, command
    assert "new is served" in site.run("explain", "web")
    assert "gave up" in site.run("drain", "--wait", "--max-wait", "100ms", "web", "new", status=1)
    wait_until(lambda: NEW in hosts.read_text() and OLD not in hosts.read_text())
    watch.wait_line(NEW)
    watch.wait_line("removed")
    events.wait_line("web new")

    # Commands about one node still reach it.
    assert OLD in site.run("pick", "web", servers=site.lone.address)
    assert json.loads(site.run("status", "--json", "cluster"))["cluster"]["node"] == "lone"
    site.run("flush")
    site.lone.wait_log("event=cache_flushed")

    # The last server is used, but it does not undo what a watcher has seen. A frozen one does not delay that for long.
    site.good.signal(signal.SIGSTOP)
    assert OLD in site.run("--timeout", "1h", "pick", "web")
    site.good.kill()
    assert OLD in site.run("ls", "web")
    for watcher in export, watch:
        watcher.wait_error("lacks changes that this client has seen")
    assert OLD not in hosts.read_text() and "removed" in watch.lines()[-1]
    site.export(tmp_path / "later")
    assert OLD in (tmp_path / "later").read_text()


def test_a_token_and_an_idle_agent_find_the_fresh_node(site, tmp_path):
    agent = Agent([site.lone, site.good], tmp_path)
    agent.start()
    site.stack.callback(agent.kill)
    wait_until(lambda: site.lone.call("HOSTS"))
    site.cut_off_and_deploy()
    wait_until(lambda: "has lost contact with its cluster" in agent.log())

    token = tmp_path / "token"
    site.run("token", "create", "--yes", "--output", token, "admin", "admin", servers=site.good.unix_path)
    assert NEW in site.run("--token-file", token, "pick", "web")
    token.write_text("wrong\n")
    site.run("--token-file", token, "pick", "web", status=1)


def test_a_stale_backup_fails_and_replaces_no_good_one(site, server, tmp_path):
    file, daily = tmp_path / "backup.json", tmp_path / "daily"
    site.cut_off_and_deploy()
    site.run("backup", file)
    good_text = file.read_text()
    assert NEW in good_text and "stale" not in good_text

    assert f"written to {file}.stale" in site.run("backup", file, servers=site.lone.address, status=1)
    assert file.read_text() == good_text
    assert json.loads(Path(f"{file}.stale").read_text())["backup"]["stale"] is True
    empty = server()
    assert "it is stale" in empty.cli("restore", f"{file}.stale").stdout
    assert OLD in empty.cli("pick", "web").stdout

    for _ in range(7):
        site.run("backup", "--rotate", daily)
    good_files = sorted(daily.iterdir())
    for _ in range(9):
        site.run("backup", "--rotate", daily, servers=site.lone.address, status=1)
    assert sorted(daily.glob("*.json")) == good_files and len(list(daily.glob("*.stale"))) <= 7
    site.run("backup", "--rotate", daily)
    assert len(list(daily.glob("*.json"))) == 7

    # Without etcd, the rescue gets the latest data that any server has.
    site.lose_etcd()
    rescue = tmp_path / "rescue.json"
    assert f"written to {rescue}\n" in site.run("backup", rescue, status=1)
    assert NEW in rescue.read_text() and OLD not in rescue.read_text()


def test_a_silence_is_saved_at_the_next_server_or_fails(site):
    site.run("silence", "db", "1h")
    wait_until(lambda: silences(site.good))
    site.cut_off_and_deploy()
    site.run("silence", "db", "0")
    site.run("silence", "web", "1h")
    assert silences(site.good) == [("web", True)]

    only_here = "not saved, so the change applies only on the node lone"
    for duration in "1h", "0":
        assert only_here in site.run("silence", "api", duration, servers=site.lone.address, status=1)
        status, _, text = http_request(site.lone, "PUT", f"/v1/silences/api?duration={duration}")
        assert status == 503 and only_here in text
        with pytest.raises(redis.ResponseError, match=f"UNAVAILABLE {only_here}"):
            site.lone.call("SILENCE", "api", duration)


def test_an_etcd_outage_moves_no_client_and_lets_the_operator_silence_all_nodes(site, tmp_path):
    with TcpProxy(endpoint(site.good.address)) as second:
        servers = f"{site.lone.address},{second.address}"
        export, watch = site.export(tmp_path / "hosts", servers), site.start("watch", servers=servers)
        watch.wait_line(OLD)
        site.lose_etcd()
        wait_until(lambda: "outage" in site.lone.call("HELLO"))
        assert OLD in site.run("ls", "web") and OLD in site.run("pick", "web")
        stays(lambda: second.n_connections <= 2, 3, "each watcher looks for another server at most once")
        assert export.stderr() == watch.stderr() == "" and len(export.lines()) == 1

    output = site.run("silence", "web", "1h", status=1)
    assert "only on the node lone" in output and "only on the node good" in output
    assert silences(site.lone) == silences(site.good) == [("web", False)]

    # An end that is saved also reaches the nodes that have only an unsaved silence.
    site.heal()
    site.run("silence", "web", "0")
    wait_until(lambda: silences(site.lone) == silences(site.good) == [])
    assert site.cluster.etcd.keys("/rollcall/settings/silence/") == []
