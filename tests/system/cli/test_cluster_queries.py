"""The functions with which `rollcall cluster` reads the state of running nodes."""

import os
import subprocess
from pathlib import Path

import pytest

from tools import Tool
from waiting import TIMEOUT_S, wait_until

pytestmark = pytest.mark.extended


def evaluate(node, commands):
    """Runs `commands` in place of the script's main part. The client talks to `node`, without credentials."""
    Tool("jq")  # skips the test if it is missing
    script = Path(os.environ["ROLLCALL"]).with_name("rollcall-cluster").read_text()
    functions, _ = script.rsplit('read_arguments "$@"', 1)
    client = f'ask() {{ "$ROLLCALL" -s {node.registry_host}:{node.registry_port} "${{@:3}}"; }}'
    return subprocess.run(["bash"], input=f"{functions}\n{client}\n{commands}\n", capture_output=True, text=True,
                          timeout=TIMEOUT_S)


def test_states_of_nodes(cluster):
    c = cluster(nodes=2)
    assert sorted(evaluate(c[0], "list_nodes").stdout.splitlines()) == ["n0 127.0.0.1 live", "n1 127.0.0.1 live"]
    assert evaluate(c[0], "name=n1; node_is_ready").returncode == 0
    assert "has not joined yet" in evaluate(c[0], "name=n; node_is_ready").stderr
    c[0].call("FORGET", "n1")
    wait_until(lambda: evaluate(c[0], "name=n1; own_node_state").stdout == "leaving\n")


def test_node_that_is_down(cluster):
    c = cluster(nodes=2)
    c[1].stop()
    wait_until(lambda: "n1 - down" in evaluate(c[0], "list_nodes").stdout.splitlines())
    assert evaluate(c[1], "list_nodes").returncode != 0


def test_members_without_jq(cluster):
    c = cluster(nodes=1)
    assert evaluate(c[0], "as_host status dns --json | json_strings domain_0").stdout == "service.local\n"
    wait_until(lambda: evaluate(c[0], 'load_servers_from_node; echo "${servers[*]}"').stdout == "127.0.0.1\n")
