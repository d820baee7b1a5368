"""Writes the service files of an agent, and observes what it registers."""

import json
import os
import socket

from listing import listed, pairs
from waiting import wait_until


def put(directory, name, content):
    """Replaces a file atomically. `content` is its text, or one or more of Consul's service definitions."""
    directory.mkdir(mode=0o755, exist_ok=True)
    if not isinstance(content, str):
        content = json.dumps({"services" if isinstance(content, list) else "service": content}, indent=1)
    new = directory / ".new"
    new.write_text(content)
    new.chmod(0o644)
    os.replace(new, directory / name)


def listener(port=0):
    return socket.create_server(("127.0.0.1", port), backlog=4096)


def port_of(sock):
    return sock.getsockname()[1]


def tcp_check(port, **more):
    return {"tcp": f"localhost:{port}", "interval": "100ms", **more}


def served(s, service):
    return sorted(s.query_records(s.name("all", service), "A", tcp=True))


def wait_served(s, service, *addresses):
    wait_until(lambda: served(s, service) == sorted(addresses), what=f"DNS has {addresses} for {service}")


def wait_states(s, service, *states):
    """Waits until the service has instances in exactly these states, and returns them."""
    def matches():
        found = listed(s, service)
        return [found] if sorted(i["state"] for i in found) == sorted(states) else None
    return wait_until(matches, what=f"{service} has the states {states}")[0]


def outputs(instance):
    return [pairs(check)["output"] for check in instance["checks"]]


def catch_up(s, directory, name):
    """Returns when the agent has applied everything that it has read before a new file."""
    put(directory, f"zz-{name}.json", {"name": name, "address": "127.0.0.9"})
    wait_states(s, name, "passing")
