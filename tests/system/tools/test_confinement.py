"""The tests' servers probe only loopback, and tests/runner/count_packets notices whatever else leaves it."""

import os
import subprocess

import pytest
import redis

import confinement
import hosts
import tools
from source_tree import source_path

REGISTRATION = "REGISTER", "web", "192.0.2.1", 80, "CHECK", "tcp://"


def test_a_server_may_not_probe_a_sample_address(server):
    with pytest.raises(redis.ResponseError, match=r"not in \[health\] allow"):
        server().call(*REGISTRATION)


def test_the_servers_of_shell_scripts_have_the_same_limit():
    env = {"PATH": os.environ["PATH"], "TMPDIR": os.path.dirname(os.environ["TMPDIR"])}
    command = [source_path("tests/runner/isolate"), os.environ["ROLLCALLD"], "--dev", "--show-config"]
    assert f"[health]\nallow = {confinement.LOOPBACK} " in subprocess.check_output(command, env=env, text=True)


def test_servers_in_a_namespace_of_the_test_have_no_limit(lone_host, server):
    assert server().call(*REGISTRATION)
    assert lone_host.output("env", os.environ["ROLLCALLD"], "--dev", "--show-config") == ""


@pytest.fixture
def count_packets():
    """Returns a function that runs a bash script under the counter."""
    if reason := hosts.skip_reason():
        pytest.skip(reason)
    tools.Tool("nft")

    def run(script):
        return subprocess.run([source_path("tests/runner/count_packets"), "bash", "-c", script], capture_output=True,
                              text=True, check=False)
    return run


@pytest.mark.extended
@pytest.mark.parametrize("status", [0, 3])
def test_packets_on_loopback_do_not_count(count_packets, status):
    done = count_packets(f"echo >/dev/udp/127.0.0.1/9; exit {status}")
    assert (done.returncode, done.stderr) == (status, "")


@pytest.mark.extended
@pytest.mark.parametrize("script, destination", [
    ("echo >/dev/udp/192.0.2.1/9", "192.0.2.1, udp port 9"),
    ("nc -z -w 1 192.0.2.1 80", "192.0.2.1, tcp port 80"),
    ("dig +time=1 +tries=1 example.org", "udp port 53"),
    pytest.param("echo >/dev/udp/2001:db8::1/9", "2001:db8::1, udp port 9", marks=pytest.mark.ipv6),
])
def test_a_packet_that_leaves_is_a_failure(count_packets, script, destination):
    done = count_packets(f"{script}; exit 0")
    assert done.returncode == 1 and destination in done.stderr
