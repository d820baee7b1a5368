"""Flushing the cache of a server with default settings, on a host whose upstream changes its answers."""

import json
import os
import signal
import threading

import dns.message
import dns.rrset
import pytest

from forwarding_host import UPSTREAM, host_with_upstream
from processes import threads
from stopped_thread import StoppedThread
from upstream import Upstream, failed, found
from waiting import TIMEOUT_S, wait_until

OLD, NEW = "203.0.113.1", "203.0.113.2"
CLIENTS = 16 + 2 * os.cpu_count()  # Each query has its own source port, so these reach most workers.


class ChangingAnswers:
    """The upstream's answers. `intranet.example` exists only after move(), and `alias.test` leads to `www.example`."""

    def __init__(self):
        self.address = OLD

    def move(self):
        self.address = NEW

    def __call__(self, query):
        name = query.question[0].name.to_text()
        if name == "intranet.example." and self.address == OLD:
            response = failed("NXDOMAIN")(query)
            response.authority.append(dns.rrset.from_text("example.", 300, "IN", "SOA", "ns. mail. 1 2 3 4 300"))
        elif name == "alias.test.":
            response = failed("NOERROR")(query)
            response.answer.append(dns.rrset.from_text(name, 300, "IN", "CNAME", "www.example."))
            response.answer.append(dns.rrset.from_text("www.example.", 300, "IN", "A", self.address))
        else:
            response = found(query, self.address)
        return response


@pytest.fixture
def host(tmp_path):
    with host_with_upstream(tmp_path) as lone:
        yield lone


@pytest.fixture
def upstream(host):
    with Upstream(ChangingAnswers(), UPSTREAM, 53) as u:
        yield u


@pytest.fixture
def s(host, upstream, server):
    return server(dev=False, config="", dns="127.0.0.1:53", through=host.wrapper)


def answers(s, name):
    """Returns the addresses that several clients receive for the name."""
    return {address for _ in range(CLIENTS) for address in s.query_records(name)}


def cache_then_move(s, upstream):
    assert answers(s, "www.example") == {OLD} and answers(s, "intranet.example") == set()
    s.call("REGISTER", "db", "db.example", 5432)
    wait_until(lambda: s.query_records(s.name("db")) == [OLD])
    upstream.handler.move()
    assert OLD in answers(s, "www.example")


def assert_flushed(s):
    assert answers(s, "www.example") == answers(s, "intranet.example") == {NEW}
    wait_until(lambda: s.query_records(s.name("db")) == [NEW], what="the host name is looked up again")


def test_command_empties_the_cache(s, upstream):
    cache_then_move(s, upstream)
    removed = json.loads(s.cli("flush", "--json").stdout)["removed"]
    assert removed >= 2
    assert_flushed(s)
    s.wait_log(f"event=cache_flushed name=. count={removed} token=anonymous client=")


def test_reload_empties_the_cache(s, upstream):
    cache_then_move(s, upstream)
    s.signal(signal.SIGHUP)
    s.wait_log("event=reloaded")
    assert_flushed(s)


@pytest.mark.parametrize("commands", [["route replace default via 192.0.2.2"],
                                      ["link set router down", "link set router up"]], ids=["gateway", "carrier"])
def test_new_network_empties_the_cache(host, upstream, server, commands):
    host.run("ip", "link", "add", "uplink", "type", "veth", "peer", "name", "router")
    host.run("ip", "address", "add", "192.0.2.9/24", "dev", "uplink")
    for link in ("uplink", "router"):
        host.run("ip", "link", "set", link, "up")
    wait_until(lambda: "state UP" in host.output("ip", "link", "show", "uplink"))
    host.run("ip", "route", "add", "default", "via", "192.0.2.1")
    s = server(dev=False, config="", dns="127.0.0.1:53", through=host.wrapper)
    cache_then_move(s, upstream)
    for command in commands:
        host.run("ip", *command.split())
    wait_until(lambda: answers(s, "www.example") == answers(s, "intranet.example") == {NEW})
    wait_until(lambda: s.query_records(s.name("db")) == [NEW], what="the host name is looked up again")


def test_name_selects_its_subdomains_and_aliases(s, upstream):
    removed, kept = ["www.example", "a.www.example", "alias.test"], ["example", "mywww.example"]
    for name in removed + kept:
        assert answers(s, name) == {OLD}
    upstream.handler.move()
    assert s.cli("flush", "other.example").stdout == "removed 0 cached responses\n"
    s.cli("flush", "WWW.Example.")
    for name in removed:
        assert answers(s, name) == {NEW}
    for name in kept:
        assert OLD in answers(s, name)


def test_bad_names_are_refused(s, upstream):
    assert answers(s, "www.example") == {OLD}
    upstream.handler.move()
    for name, reason in [("", "is empty"), ("a..example", "empty label"), ("a b", "invalid name"),
                         ("x" * 64, "63"), ("*.example", "without *")]:
        done = s.cli("flush", name, check=False)
        assert done.returncode == 1 and reason in done.stderr, done.stderr
    assert s.cli("flush", "a", "b", check=False).returncode == 2
    assert OLD in answers(s, "www.example")


def test_response_in_flight_does_not_refill_the_cache(s, upstream):
    is_flushed = threading.Event()

    def late(query):
        is_flushed.wait(TIMEOUT_S)
        return found(query, OLD)

    with s.dns.tcp() as client:  # One connection stays with one worker.
        upstream.handler = late
        client.send(dns.message.make_query("www.example", "A").to_wire())
        wait_until(lambda: upstream.queries)
        s.cli("flush")
        is_flushed.set()
        client.receive()
        upstream.handler = lambda query: found(query, NEW)
        assert client.query("www.example").answer[0][0].address == NEW


def test_reply_waits_for_every_worker(s):
    if reason := StoppedThread.skip_reason(s.pid):
        pytest.skip(reason)
    workers = wait_until(lambda: threads(s.pid, "worker"), what="a worker has named its thread")
    with StoppedThread(workers[-1]):
        done = s.cli("--timeout", "300ms", "flush", check=False)
        assert done.returncode != 0 and "cache_flushed" not in s.log()
    s.wait_log("event=cache_flushed")
    assert s.call("FLUSH") == 0
