"""Clients that use SESSION keep their instances while the nodes are upgraded."""

import pytest

from resp_client import RespClient
from waiting import wait_until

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
