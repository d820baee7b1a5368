"""Writes the service files of agents, runs them on simulated hosts, and observes what they register."""

import contextlib
import json
import os
import socket

from agent_process import server_list
from cli_process import CliProcess
from listing import listed, pairs
from waiting import wait_until

UNWATCHED = {"meta": {"rollcall-port-check": "no"}}  # for a definition whose port no program opens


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


class AgentSite(contextlib.ExitStack):
    """Runs backends and their clients on the hosts of `network`, which are identified by their addresses.

    A subclass starts the `servers`, and sets the `client_options` that they require. The clients use all servers,
    unless a call names others. Leaving the `with` block ends the backends, and the clients other than agents."""

    def __init__(self, network, start_agent, directory):
        super().__init__()
        self.network, self.start_agent, self.directory = network, start_agent, directory
        self.hosts = {host.address: host for host in network}
        self.servers, self.client_options = [], []

    def listen(self, address, port):
        with self.hosts[address]:
            return self.enter_context(socket.create_server(("", port), backlog=4096))

    def agent(self, address, *services, servers=None, options=(), through=()):
        """Starts an agent with these service definitions. `through` is a wrapper command."""
        put(self.directory / address, "all.json", list(services))
        with self.hosts[address]:
            return self.start_agent(servers or self.servers, "--services", self.directory / address,
                                    *self.client_options, *options, through=through)

    def client(self, address, *words, servers=None):
        """Starts `rollcall WORDS` in the background."""
        servers = servers or self.servers
        with self.hosts[address]:
            return self.enter_context(CliProcess(servers[0], *self.client_options, *words,
                                                 registry=server_list(servers)))

    def keep(self, address, *words, servers=None):
        return self.client(address, "register", "--keep", *words, servers=servers)
