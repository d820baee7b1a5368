"""Clients that use SESSION keep their instances while the nodes of 1.2.0 are upgraded."""

import os
import signal

import pytest

from cli_process import CliProcess
from listing import instance
from ports import free_port
from resp_client import RespClient
from waiting import stays, wait_until

pytestmark = pytest.mark.seconds(120)

ADDRESS = "127.0.0.2"


def is_served(*nodes):
    return all(node.query_records("web.service.local") == [ADDRESS] for node in nodes)


@pytest.mark.parametrize("options", [(), ("HOLDER", "h"), ("TTL", 0)], ids=["plain", "holder", "permanent"])
def test_both_releases_store_the_same_registration(cluster, previous_release, options):
    c = cluster(nodes=0)
    old, new = c.add("old", programs=previous_release), c.add("new")
    old.wait_log("event=node_joined node=new")
    register = ("REGISTER", "web", ADDRESS, 80, "ID", "a", "SESSION", *options)
    new.call(*register)
    wait_until(lambda: is_served(old))
    old.call("RENEW", "web", "a")
    with RespClient((old.registry_host, old.registry_port)) as client:
        client.call(*register)  # The old node takes the instance over.
        stored = c.etcd.ctl("get", "/rollcall/instances/web/a", "-w", "fields").partition('"Key"')[2]
        assert "ModRevision" in stored
        for _ in range(5):
            new.call(*register)
            new.call("RENEW", "web", "a")
            client.call(*register)
        assert c.etcd.ctl("get", "/rollcall/instances/web/a", "-w", "fields").endswith(stored)
        assert is_served(old, new)


def test_permanent_instance_of_an_old_client_outlasts_the_upgrade_but_not_the_client(cluster, previous_release):
    c = cluster(nodes=0)
    node = c.add("a", programs=previous_release, registry=f"127.0.0.1:{free_port()}")
    node.cli("config", "apply", "-", stdin="[registry]\nsession_grace = 1s\nlease_default = 3s\n")
    other = c.add("b")
    with CliProcess(node, "register", "--keep", "--session", "--ttl", 0, "--id", "a", "web", ADDRESS, 80) as cli:
        wait_until(lambda: is_served(node, other))
        node.use_programs(os.path.dirname(os.environ["ROLLCALLD"]))
        node.restart()
        wait_until(lambda: instance(other, "web", "a")["lease_ms"] == 3000, deadline=40, what="it registers again")
        stays(lambda: is_served(node, other), 6)
        assert "event=expired" not in node.log() + other.log()
        cli.end(signal.SIGKILL)
        wait_until(lambda: other.call("LIST") == [], what="the lease expires")
