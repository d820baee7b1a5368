"""The frame of test_saturation.py: a server, a client that saturates one of its resources, and a bystander.

A saturator is a generator. It fills a resource, asserts that it has reached the limit, and yields while the bystander
works. The statements after `yield` run afterwards.

    @saturates("Probe slots", options={"health.max_concurrent": 8})
    def fill_probe_slots(s):
        with connect(s, "greedy") as c:
            ...
            yield

The token "greedy" may write the services `greedy*`, and connect(s, "none") has no token. The bystander is patient, as
the machine may be slow. A saturator should therefore block a resource indefinitely, rather than for a few seconds."""

import contextlib
import dataclasses
import json
import socket
import typing

from access_fixture import connect, secret
from http_client import http_request
from notifications import events_in
from resp_client import Error
from upstream import ADDRESS
from waiting import wait_until

TOKENS = {"greedy": "read=* write=greedy*", "bystander": "write=web"}
NOTIFIER = """
[notify ops]
type = exec
command = /usr/bin/tee -a {directory}/alerts
group_wait = 100ms
"""
BACKEND_ADDRESS = "127.0.0.1"


@dataclasses.dataclass
class Saturator:
    resources: tuple  # the first cells of the rows that it covers
    fill: typing.Callable  # takes a Server and returns a context manager
    options: dict
    config: str
    in_cluster: bool
    upstream: typing.Optional[typing.Callable]
    through: tuple


SATURATORS = []


def saturates(*resources, options=None, config="", in_cluster=False, upstream=None, through=()):
    """Registers a saturator for one or more rows of the table.

        options, config  additional settings of the server
        in_cluster       the server is the only node of a cluster; `s.etcd` is its Etcd, and `s.add_node(name)`
                         starts another node
        upstream         the behaviour of the upstream resolver (upstream.py), which must resolve www.example.org
        through          a wrapper command that executes a standalone server"""
    def register(fill):
        SATURATORS.append(Saturator(resources, contextlib.contextmanager(fill), options or {}, config, in_cluster,
                                    upstream, through))
        return fill
    return register


def sent_alerts(s):
    """Returns the (event, service) pairs that the notifier has received."""
    try:
        return [(event["event"], event["service"]) for event in events_in(s.path("alerts"))]
    except json.JSONDecodeError:
        return []  # tee is still writing.


def is_served(s):
    return s.query_records(s.name("all", "web"), "A") == [BACKEND_ADDRESS]


def run_bystander(s):
    """Takes the service `web` through its life. Each step opens the connections that it needs."""
    with socket.create_server((BACKEND_ADDRESS, 0), backlog=4096) as backend:
        port = backend.getsockname()[1]
        with connect(s, "bystander") as c:
            reply = c.call("REGISTER", "web", BACKEND_ADDRESS, port, "ID", "a", "CHECK", "tcp:// interval=200ms")
            assert not isinstance(reply, Error)
        wait_until(lambda: is_served(s), what="the new instance has passed its check")
        with connect(s, "bystander") as c:
            assert not isinstance(c.call("RENEW", "web", "a"), Error)
        status, _, text = http_request(s, "GET", "/v1/health/service/web?passing", token=secret("bystander"))
        assert status == 200
        assert len(json.loads(text)) == 1
        assert s.query_records(s.name("web"), "A", tcp=True) == [BACKEND_ADDRESS]
        assert s.query_records("www.example.org", "A") == [ADDRESS]
    wait_until(lambda: not is_served(s), what="the failed instance has left DNS")
    wait_until(lambda: ("service_down", "web") in sent_alerts(s), what="the outage is reported")
    with connect(s, "bystander") as c:
        assert c.call("DEREGISTER", "web", "a") == 1
