"""A cluster of 1.2.0 that uses protection mode and SESSION is upgraded one host at a time."""

import contextlib
import os
import socket
import threading

import pytest

from dns_client import DnsClient
from listing import state
from ports import free_port
from waiting import wait_until

FILE = "[dns]\nprotect_time = 1h\n[registry]\nsession_grace = 2s\n[service api0]\nprotect_threshold = 50\n"
SHARED = "[registry]\nsession_grace = 2s\n[service web]\nprotect_threshold = 50\nprotect_time = 1h\n"

WORKING = "127.0.0.2"
REFUSING = ["127.0.1.1", "127.0.1.2", "127.0.1.3"]  # Each node owns one instance of each list.
EXPIRED = ["127.0.2.1", "127.0.2.2", "127.0.2.3"]


class Repeater(threading.Thread):
    """A context manager that repeats an action in the background. Any exception in the action fails the test."""

    def __init__(self, action, interval_s):
        super().__init__()
        self.action, self.interval_s = action, interval_s
        self.count, self.errors, self.stopping = 0, [], threading.Event()

    def run(self):
        while not self.stopping.wait(self.interval_s):
            try:
                self.action()
            except Exception as error:
                self.errors.append(error)
            self.count += 1

    def wait_for_next(self):
        before = self.count
        wait_until(lambda: self.count > before)

    def __enter__(self):
        self.start()
        return self

    def __exit__(self, *_):
        self.stopping.set()
        self.join()
        assert not self.errors


def register_session(client, service):
    return client.execute_command("REGISTER", service, WORKING, 8080, "TTL", "30s", "SESSION")[0]


def session_client(node, service):
    """The example in rollcall-protocol(7) of 1.2.0, except that a lost lease is an error."""
    client = node.redis()
    me = register_session(client, service)
    return Repeater(lambda: client.execute_command("RENEW", service, me), interval_s=10)


def observer(node, services):
    dns = DnsClient(node.ready["dns"][0])

    def look_up():
        for service in services:
            assert WORKING in dns.query_records(node.name("all", service), "A"), f"{node.node} has lost {service}"
            assert dns.query_records(node.name(service), "A"), f"{node.node} has no address for {service}"

    return Repeater(look_up, interval_s=0.05)


def backend(node, address):
    listener = socket.create_server((address, 0), backlog=4096)
    port = listener.getsockname()[1]
    node.call("REGISTER", "web", address, port, "ID", id_of(address), "CHECK", f"tcp://:{port}")
    return listener


def id_of(address):
    return address.replace(".", "-")


def start_protection(c):
    """Adds instances to web and lets them die, so that only protection mode keeps their addresses in DNS."""
    with contextlib.ExitStack() as listeners:
        for node, address in zip(c.nodes, REFUSING):
            listeners.enter_context(backend(node, address))
        c.wait_answer("web", [WORKING, *REFUSING])
    for node, address in zip(c.nodes, EXPIRED):
        node.call("REGISTER", "web", address, 80, "ID", id_of(address), "TTL", "2s")
    for node in c.nodes:
        wait_until(lambda: all(state(node, "web", id_of(address)) == "critical" for address in REFUSING))
        wait_until(lambda: all(state(node, "web", id_of(address)) == "lost" for address in EXPIRED))
        node.wait_log("event=protection_started service=web")
    c.wait_answer("web", [WORKING, *REFUSING, *EXPIRED])


def has_warning(node, *words):
    return any(all(word in line for word in ("level=warn", *words)) for line in node.log().splitlines())


@pytest.mark.seconds(300)
def test_no_lookup_of_a_working_service_fails_during_the_upgrade(cluster, previous_release):
    c = cluster(nodes=0)
    for name in "abc":
        c.add(name, programs=previous_release, config=FILE,
              **{listener: f"127.0.0.1:{free_port()}" for listener in ("dns", "registry", "http")})
    c[0].cli("config", "apply", c[0].write("shared.conf", c[0].cli("config", "show").stdout + SHARED))
    for node in c.nodes:
        node.wait_log("event=shared_settings_loaded")
    services = [f"api{n}" for n in range(len(c))]

    with contextlib.ExitStack() as running:
        running.enter_context(backend(c[0], WORKING))
        start_protection(c)
        clients = [running.enter_context(session_client(node, service)) for node, service in zip(c.nodes, services)]
        for service in services:
            c.wait_answer(service, [WORKING])
        for node in c.nodes:
            running.enter_context(observer(node, ["web", *services]))

        for node, client in zip(c.nodes, clients):
            node.use_programs(os.path.dirname(os.environ["ROLLCALLD"]))
            node.replace()
            client.wait_for_next()  # Its connection has closed, and it renews only after session_grace.

        c.wait_answer("web", [WORKING])
        for node, service in zip(c.nodes, services):
            register_session(node.redis(), service)
            wait_until(lambda: has_warning(node, "event=argument_removed", "SESSION"))
            for option in "protect_threshold", "protect_time", "session_grace":
                assert has_warning(node, "event=option_removed", option)
            assert "level=error" not in node.log()
