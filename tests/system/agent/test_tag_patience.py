"""A check that gets no answer leaves the tag with its holder, until another instance gains it. Timing is default."""

import contextlib
import time

import pytest

from agent_site import put
from http_target import HttpTarget
from waiting import stays, wait_until

A, B = "127.0.0.2", "127.0.0.3"
PROMOTION_S = 6


class Database:
    """A primary at A and a replica at B, each with a health check and a check for the tag."""

    def __init__(self, node, health, roles):
        self.node, self.health, self.roles = node, health, roles

    def has_primary(self, address):
        return self.node.query_records(self.node.name("all", "primary", "db"), "A") == [address]

    def freeze_primary(self):
        self.health[A].delay_s = self.roles[A].delay_s = 60

    def promote_replica(self):
        began = time.monotonic()
        self.roles[B].status = 200
        wait_until(lambda: self.has_primary(B), what="the replica is the only primary")
        assert time.monotonic() - began < PROMOTION_S


@pytest.fixture(params=["server", "agent", "cluster"])
def db(request, server, start_agent, tmp_path):
    """The parameter says who runs the checks."""
    nodes = request.getfixturevalue("cluster")(nodes=2).nodes if request.param == "cluster" else 2 * [server()]
    with contextlib.ExitStack() as stack:
        health, roles = ({address: stack.enter_context(HttpTarget(address)) for address in (A, B)} for _ in range(2))
        roles[B].status = 503
        for node, address in zip(nodes, (A, B)):
            checks = [f"http://:{health[address].port}/", f"http://:{roles[address].port}/ tag=primary"]
            if request.param == "agent":
                put(tmp_path / address, "db.json", {"name": "db", "port": 5432, "checks": checks})
                start_agent(node, "--address", address, "--services", tmp_path / address)
            else:
                node.call("REGISTER", "db", address, 5432, "CHECK", checks[0], "CHECK", checks[1])
        made = Database(nodes[1], health, roles)
        wait_until(lambda: made.has_primary(A) and len(nodes[1].query_records(nodes[1].name("db"), "A")) == 2)
        yield made


def test_a_frozen_primary_keeps_its_tag_until_a_promotion(db):
    db.freeze_primary()
    stays(lambda: db.has_primary(A), 7)
    db.promote_replica()


def test_a_rate_limited_primary_keeps_its_tag_until_a_promotion(db):
    db.roles[A].status = 429
    wait_until(lambda: 429 in db.roles[A].counts)
    stays(lambda: db.has_primary(A), 1)
    db.promote_replica()
