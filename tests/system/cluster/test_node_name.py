"""Two processes with one node name: a holder that responds keeps it, and any other loses it (rule 8)."""

import contextlib
import signal
import socket

import pytest

from ports import free_port
from waiting import TIMEOUT_S, wait_until

NAME_CONFLICT = 3
# A node key outlasts each test, so no takeover is due to its expiry.
LONG_SESSION = {"etcd.session": "300s"}


def assert_exits(node, event):
    assert node.process.wait(TIMEOUT_S) == NAME_CONFLICT
    node.expected_status = NAME_CONFLICT
    assert node.log().count(f"event={event} node=n0") == 1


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
