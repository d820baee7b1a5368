"""Commands that keep running follow the servers, and miss no change when they move to another."""

import contextlib
import json
import os
import subprocess

import pytest

import hosts
from cli_process import CliProcess
from tcp_proxy import TcpProxy
from waiting import stays, wait_until


def address(s):
    return f"{s.registry_host}:{s.registry_port}"


def set_servers(config, *servers):
    config.with_suffix(".new").write_text(f"[client]\nserver = {', '.join(servers)}\n")
    config.with_suffix(".new").rename(config)


@contextlib.contextmanager
def running(config, *args):
    """Yields a function that returns the output so far."""
    log = config.with_name("output")
    with log.open("w") as out:
        process = subprocess.Popen([os.environ["ROLLCALL"], *args], stdout=out, stderr=out, cwd=config.parent,
                                   env={**os.environ, "ROLLCALL_CONFIG": str(config)})
    try:
        yield log.read_text
    finally:
        process.kill()
        process.wait()


@pytest.mark.parametrize("command", ["export --watch --interval 50ms -f nginx -o file -- cat file", "watch",
                                     "events --follow", "queries"])
def test_a_new_list_of_servers_is_followed_and_an_invalid_one_is_not(server, tmp_path, command):
    first, second = server(), server()
    config = tmp_path / "client.conf"

    def shows(s, name):
        s.call("REGISTER", name, "10.0.0.1", 80)
        return wait_until(lambda: s.query(s.name(name), "A") and name in output())

    with TcpProxy((first.registry_host, first.registry_port)) as proxy:
        set_servers(config, proxy.address)
        with running(config, *command.split()) as output:
            shows(first, "before")
            shows(first, "streamed")  # `events` may have printed the first before it began to follow.
            config.write_text("[client]\nsever = nowhere\n")
            proxy.cut()
            shows(first, "despite")
            set_servers(config, proxy.address, address(second))
            proxy.block()
            shows(second, "after")


@pytest.mark.extended
@pytest.mark.parametrize("has_grown", [False, True])
def test_each_query_appears_once_under_its_node_after_a_move(cluster, tmp_path, has_grown):
    nodes = cluster(nodes=1 if has_grown else 3)
    config = tmp_path / "client.conf"

    def nodes_of(name):
        return [json.loads(line)["node"] for line in output().splitlines() if f'"{name}.' in line]

    def wait_shown(number, name):
        wait_until(lambda: nodes[number].query(nodes[number].name(name), "A") and f"n{number}" in nodes_of(name))

    set_servers(config, address(nodes[0]))
    with running(config, "queries", "--json") as output:
        wait_shown(0, "before")
        for number in range(len(nodes), 3):
            nodes.add(f"n{number}")
        set_servers(config, address(nodes[1]), address(nodes[0]))
        nodes[0].stop()
        stays(lambda: "before" in output(), 3)  # It reconnects after 2 s.
        nodes[0].start()
        for number, s in enumerate(nodes):
            wait_shown(number, f"back{number}")
            s.query(s.name(f"once{number}"), "A")
        for number in range(3):
            wait_shown(number, f"last{number}")
        assert [nodes_of(f"once{number}") for number in range(3)] == [["n0"], ["n1"], ["n2"]]


def test_watch_leaves_a_host_that_has_lost_power(server):
    if reason := hosts.skip_reason():
        pytest.skip(reason)
    with contextlib.closing(hosts.Hosts(3)) as site:
        servers = []
        for number in 0, 1:
            with site[number]:
                s = server(options={"registry.insecure": "yes"}, registry=f"{site[number].address}:5380")
                s.call("REGISTER", f"web{number}", "10.0.0.1", 80, "TTL", 0)
                servers.append(s)
        with site[2], CliProcess(s, "--timeout", "1s", "watch", registry=",".join(map(address, servers))) as watch:
            watch.wait_line("web0")
            stays(lambda: watch.stderr() == "", 3)  # An idle server is kept.
            site.cut(0)
            watch.wait_line("web1")


def states(watch):
    """Returns what a reader of the output believes."""
    found = {change["id"]: change["new"] for change in map(json.loads, watch.lines())}
    return {key: state for key, state in found.items() if state != "none"}


@pytest.mark.parametrize("remaining", [[], ["b"]])
def test_watch_reports_what_a_new_snapshot_lacks(server, remaining):
    s = server(options={"registry.history": "16"})
    for name in "a", *remaining:
        s.call("REGISTER", "web", "10.0.0.1", ord(name), "ID", name, "TTL", 0)
    with TcpProxy((s.registry_host, s.registry_port)) as proxy, \
            CliProcess(s, "watch", "--json", registry=proxy.address) as watch:
        watch.wait_line("present", 1 + len(remaining))
        proxy.block()
        s.call("DEREGISTER", "web", "a")
        for _ in range(100):
            s.call("REGISTER", "web", "10.0.0.2", 80, "ID", "x")
            s.call("DEREGISTER", "web", "x")
        proxy.unblock()
        wait_until(lambda: list(states(watch)) == remaining)
        s.call("REGISTER", "web", "10.0.0.3", 80, "ID", "c")
        wait_until(lambda: list(states(watch)) == [*remaining, "c"])
        assert watch.stdout().count("absent") == 1
