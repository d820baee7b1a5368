"""Nodes with different protocol timing, and a change of timing while they run (rules 4 and 11)."""

import base64
import json
import re
import time

import redis

from dns_client import split_address
from tcp_proxy import TcpProxy
from waiting import wait_until

LEASE_S = 1


def test_lease_outlasts_the_acknowledgements_of_a_slower_node(cluster):
    """The node `slow` loses etcd, and goes on acknowledging renewals while `fast` owns the instance."""
    c = cluster(nodes=0)
    with TcpProxy(split_address(c.etcd.endpoints)) as etcd:
        slow = c.add("slow", options={"etcd.endpoints": etcd.address, "etcd.max_staleness": "3s"})
        fast = c.add("fast", options={"etcd.max_staleness": "300ms"})
        instance = ("web", "10.0.0.1", 80, "ID", "a", "TTL", LEASE_S)
        slow.call("REGISTER", *instance)
        etcd.block()
        fast.call("REGISTER", *instance, "WEIGHT", 2)  # A change moves the instance.
        promised = 0

        def has_expired():
            nonlocal promised
            sent = time.monotonic()
            try:
                slow.call("RENEW", "web", "a")
                promised = sent + LEASE_S
            except redis.ResponseError:
                pass
            return not fast.call("LIST")

        wait_until(has_expired)
        assert time.monotonic() >= promised


def test_shared_timing_takes_effect_without_a_restart(cluster):
    c = cluster(nodes=2)
    c[0].call("REGISTER", "web", "10.0.0.1", 80, "ID", "a")

    def timing(node):
        """Returns the max_staleness in the node's key, and the duration of its etcd lease."""
        keys = json.loads(c.etcd.ctl("get", f"/rollcall/nodes/{node.node}", "-w", "json"))["kvs"]
        lease = c.etcd.ctl("lease", "timetolive", f"{keys[0]['lease']:x}")
        return (re.findall(r"staleness_ms (\d+)", base64.b64decode(keys[0]["value"]).decode()),
                re.findall(r"granted with TTL\((\d+)s", lease))

    c[0].cli("config", "apply", "-", stdin="[etcd]\nsession = 300s\nmax_staleness = 4s\n")
    c.add("late")
    for node in c.nodes:
        wait_until(lambda: timing(node) == (["4000"], ["300"]))
        assert "event=restart_needed" not in node.log() and "event=node_left" not in node.log()
        assert node.call("RENEW", "web", "a")
    wait_until(lambda: "found 3 leases" in c.etcd.ctl("lease", "list"), what="the previous sessions are revoked")
    wait_until(lambda: "/rollcall/leader" in c.etcd.keys())
