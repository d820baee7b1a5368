"""A port under `ufw limit`, which rejects the sixth connection from one address within 30 s."""

import json
import socket

import pytest

from cluster_failures import add_rule
from listing import listed
from waiting import wait_until

pytestmark = pytest.mark.extended

# The rate and the ICMP error of ufw. Rejected attempts prolong the block here too, but it ends sooner.
BLOCKED = "set blocked { type ipv4_addr; flags dynamic, timeout; timeout 8s; };"
LIMIT = ("tcp dport 80 ct state new limit rate over 10/minute burst 5 packets add @blocked { ip saddr }; "
         "tcp dport 80 ct state new ip saddr @blocked update @blocked { ip saddr } reject")


@pytest.fixture
def backend(start_network):
    """Yields the address of a host whose port 80 is open and limited. The test runs on another host."""
    _, there = start_network(2)
    add_rule(there, LIMIT, "input", BLOCKED)
    with there:
        listener = socket.create_server(("", 80))
    with listener:
        yield there.address


def warnings_of_doctor(s, *name):
    found = json.loads(s.doctor("--json", *name))
    return "\n".join(f["message"] for f in found if (f["check"], f["state"]) == ("services", "warning"))


def has_advice(text):
    return "firewall" in text and "interval=10s" in text


@pytest.mark.seconds(40)
def test_explain_and_doctor_name_the_firewall_and_their_advice_works(backend, server):
    s = server()
    register = ["register", "web", backend, 80, "--id", "a", "--check"]
    s.cli(*register, "tcp://")
    wait_until(lambda: listed(s, "web")[0]["state"] == "critical")
    wait_until(lambda: has_advice(s.cli("explain", "web").stdout), what="explain gives the advice")
    wait_until(lambda: has_advice(warnings_of_doctor(s)), what="doctor gives the advice")

    s.cli("register", "web", "10.0.0.9", 80, "--id", "spare")
    assert warnings_of_doctor(s) == ""
    wait_until(lambda: has_advice(warnings_of_doctor(s, "web")), what="doctor gives the advice for the name")

    s.cli(*register, "tcp:// interval=10s")
    wait_until(lambda: backend in s.query_records(s.name("web"), "A"))
    assert warnings_of_doctor(s, "web") == ""


@pytest.mark.parametrize("check", ["tcp://", "http://"])
def test_closed_port_is_not_blamed_on_the_firewall(backend, server, check):
    s = server()
    s.cli("register", "web", backend, 81, "--check", check)
    wait_until(lambda: listed(s, "web")[0]["state"] == "critical")
    for text in s.cli("explain", "web").stdout, warnings_of_doctor(s):
        assert "connection refused" in text and "firewall" not in text and "interval" not in text
