"""Two processes with one node name: a holder that responds keeps it, and any other loses it (rule 8)."""

import contextlib
import signal
import socket
import subprocess

import pytest

from certificates import Authority, tls_options
from ports import free_port
from tcp_proxy import TcpProxy
from waiting import TIMEOUT_S, wait_until

NAME_CONFLICT = 3
# A node key outlasts each test, so no takeover is due to its expiry.
LONG_SESSION = {"etcd.session": "300s"}
SHORT_SESSION = {"etcd.session": "2s", "etcd.max_staleness": "1s"}


def assert_exits(node, event):
    assert node.process.wait(TIMEOUT_S) == NAME_CONFLICT
    node.expected_status = NAME_CONFLICT
    assert node.log().count(f"event={event} node={node.node}") == 1


def assert_works(c, node):
    node.call("REGISTER", "web", "10.0.0.1", 80)
    c.wait_answer("web", ["10.0.0.1"], nodes=[node])


@pytest.mark.parametrize("copies_address", [False, True])
def test_running_node_keeps_its_name(cluster, copies_address):
    c = cluster(nodes=1)
    address = f"127.0.0.1:{c[0].registry_port}"
    twin = c.add("n0", start=False, options={"etcd.address": address} if copies_address else {})
    twin.launch()
    assert_exits(twin, "name_in_use")
    assert f"event=name_in_use node=n0 address={address} " in twin.log()
    assert_works(c, c[0])


def test_background_start_reports_the_conflict(cluster):
    c = cluster(nodes=1, options=LONG_SESSION)
    twin = c.add("n0", start=False)
    done = subprocess.run([*twin.command, "--background"], capture_output=True, text=True, timeout=TIMEOUT_S)
    assert done.returncode == NAME_CONFLICT and "event=name_in_use" in done.stderr


def tls_of(directory, authority):
    """Returns the options for TLS with a new CA of that name, or none if it is None."""
    if authority is None:
        return {}
    ca = Authority(directory, authority)
    return tls_options(*ca.issue(directory / f"{authority}-node"), ca.pem)


def test_running_node_keeps_its_name_whatever_the_tls_settings(cluster, tmp_path):
    c = cluster(nodes=0)
    secure = c.add("n0", options=LONG_SESSION | tls_of(tmp_path, "ca"))
    cleartext = c.add("n1", options=LONG_SESSION)
    other_tls = tls_of(tmp_path, "other")
    twins = [c.add(name, start=False, options=SHORT_SESSION | tls)
             for name, tls in (("n0", {}), ("n0", other_tls), ("n1", other_tls))]
    for twin in twins:
        twin.launch()
    for twin in twins:
        assert_exits(twin, "name_in_use")
        assert twin.log().count("event=node_unreachable") == 1  # It names the TLS error.
    assert secure.is_running()
    assert_works(c, cleartext)


@pytest.mark.parametrize("before, after", [(None, "ca"), ("ca", None), ("ca", "other")])
def test_restart_after_a_crash_may_change_the_tls_settings(cluster, tmp_path, before, after):
    c = cluster(nodes=0, options=LONG_SESSION)
    address = f"127.0.0.1:{free_port()}"
    c.add("n0", registry=address, options=tls_of(tmp_path, before)).kill()
    node = c.add("n0", registry=address, options=tls_of(tmp_path, after))
    assert node.redis_unix().execute_command("REGISTER", "web", "10.0.0.1", 80)


def test_rebuilt_host_takes_over_if_a_server_at_the_old_address_requires_tls(cluster, server, tmp_path):
    c = cluster(nodes=0)
    address = f"127.0.0.1:{free_port()}"
    tls = tls_of(tmp_path, "ca")
    c.add("n0", registry=address, options=SHORT_SESSION).kill()
    server(registry=address, options=tls)
    assert_works(c, c.add("n0", options=LONG_SESSION))


def test_restart_after_a_crash_takes_over_without_warnings(cluster):
    c = cluster(nodes=0, options=LONG_SESSION)
    node = c.add("n0", registry=f"127.0.0.1:{free_port()}")
    node.kill()
    node.restart()
    assert_works(c, node)
    assert "auth_failed" not in node.log() and "node_unreachable" not in node.log()


@pytest.mark.parametrize("occupant", ["nothing", "silent program", "standalone server", "other node"])
def test_rebuilt_host_takes_over_whatever_is_at_the_old_address(cluster, server, occupant):
    c = cluster(nodes=0, options=LONG_SESSION)
    port = free_port()
    c.add("n0", registry=f"127.0.0.1:{port}").kill()
    with contextlib.ExitStack() as stack:
        if occupant == "silent program":
            stack.enter_context(socket.create_server(("127.0.0.1", port)))
        elif occupant == "standalone server":
            server(registry=f"127.0.0.1:{port}")
        elif occupant == "other node":
            c.add("n1", registry=f"127.0.0.1:{port}")
        assert_works(c, c.add("n0"))


def test_stopped_holder_loses_its_name_and_exits_when_it_returns(cluster):
    c = cluster(nodes=1, options=LONG_SESSION)
    c[0].signal(signal.SIGSTOP)
    try:
        successor = c.add("n0")
    finally:
        c[0].signal(signal.SIGCONT)
    assert_exits(c[0], "superseded")
    assert_works(c, successor)


def test_holder_without_a_session_keeps_its_name_while_it_runs(cluster):
    c = cluster(nodes=0)
    host, port = c.etcd.endpoints.split(":")
    with TcpProxy((host, int(port))) as proxy:
        holder = c.add("n0", options=SHORT_SESSION | {"etcd.endpoints": proxy.address})
        proxy.block()
        wait_until(lambda: c.etcd.ctl("get", "/rollcall/nodes/n0") == "", what="the session expires")
        twin = c.add("n0", start=False)
        twin.launch()
        assert_exits(twin, "name_in_use")
        assert holder.is_running()
        holder.kill()
        assert_works(c, c.add("n0"))


def test_one_of_two_new_processes_wins(cluster):
    c = cluster(nodes=1, options=LONG_SESSION)
    c[0].kill()
    twins = [c.add("n0", start=False) for _ in range(2)]
    for twin in twins:
        twin.launch()
    loser, = wait_until(lambda: [twin for twin in twins if twin.process.poll() is not None], what="one process exits")
    assert_exits(loser, "name_in_use")
    twins.remove(loser)
    twins[0].wait_ready()
    assert_works(c, twins[0])
