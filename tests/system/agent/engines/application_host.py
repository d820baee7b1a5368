"""An application host with a container engine and `rollcall agent`, and a server on another host.

The server has the default settings and requires tokens. The application host is set up as docs/registering.md
says: client.conf names the server and a scoped token, and resolv.conf names the server."""

import contextlib
import json
import os
import signal
import subprocess
import threading

from dns_client import additional, records
from engine_host import ENVIRONMENT, IMAGE, EngineHost
from hosts import Hosts
from waiting import TIMEOUT_S, wait_until

ENGINES = ("docker", "podman")
SERVER_ADDRESS, HOST_ADDRESS = "10.77.0.1", "10.77.0.2"
AGENT_TOKEN, ADMIN_TOKEN = "agent-0123456789abcdef", "admin-0123456789abcdef"
TOKENS = f"app1 {AGENT_TOKEN} write=web,web-*,db,shop-*\nadmin {ADMIN_TOKEN} admin\n"
CLIENT_ENVIRONMENT = {**ENVIRONMENT, "ROLLCALL_CONFIG": "/etc/rollcall/client.conf",  # whatever the build's prefix is
                      "STATE_DIRECTORY": "/var/lib/rollcall-agent"}
HTTPD = "httpd -f -h /www"  # As PID 1 without signal handlers, it ignores every signal but SIGKILL.


def write_secret(path, text):
    path.touch(0o600)
    path.write_text(text)


class ApplicationHost(EngineHost):
    def __init__(self, directory, engine, make_server):
        super().__init__(directory, [engine])
        self.engine, self.make_server = engine, make_server
        self.agent, self.agent_log_path = None, directory / "agent.log"
        self.hosts = Hosts(1)
        self.hosts.add(self)
        self.server_host = self.hosts[0]
        self.run("ip", "route", "add", "default", "via", SERVER_ADDRESS)
        self.tokens_path = directory / "tokens"
        write_secret(self.tokens_path, TOKENS)
        self.server = self.start_server(53, 5380)
        self.path("/etc/resolv.conf").write_text(f"nameserver {SERVER_ADDRESS}\n")
        self.path("/etc/rollcall/services.d").mkdir(parents=True)
        self.path(CLIENT_ENVIRONMENT["STATE_DIRECTORY"]).mkdir(0o700)
        write_secret(self.path("/etc/rollcall/agent.token"), AGENT_TOKEN)
        self.use_servers(5380)

    def start_server(self, dns_port, registry_port):
        options = {"access.tokens": self.tokens_path, "registry.lease_default": None}
        with self.hosts[0]:
            return self.make_server(config="", dev=False, options=options,
                                    dns=f"{SERVER_ADDRESS}:{dns_port}", registry=f"{SERVER_ADDRESS}:{registry_port}")

    def use_servers(self, *ports):
        servers = ", ".join(f"{SERVER_ADDRESS}:{port}" for port in ports)
        self.path("/etc/rollcall/client.conf").write_text(f"[client]\nserver = {servers}\n"
                                                          "token_file = /etc/rollcall/agent.token\n")

    def use_local_server(self):
        """Changes to a server on this host that listens only on loopback, as a newly installed one does."""
        self.server_host = self
        with self:
            self.server = self.make_server(config="", dev=False, options={"access.tokens": self.tokens_path},
                                           dns="127.0.0.1:53", registry="127.0.0.1:5380")
        self.path("/etc/resolv.conf").write_text("nameserver 127.0.0.1\n")
        self.path("/etc/rollcall/client.conf").write_text("[client]\nserver = 127.0.0.1:5380\n"
                                                          "token_file = /etc/rollcall/agent.token\n")

    def close(self):
        if self.agent is not None:
            self.stop_agent(signal.SIGKILL)
        self.hosts.hosts.remove(self)
        self.hosts.close()
        super().close()

    # ── rollcall ──

    def launch(self, *args, **kw):
        """Starts `rollcall ARGS` on this host."""
        return subprocess.Popen([*self.wrapper, os.environ["ROLLCALL"], *args], env=CLIENT_ENVIRONMENT,
                                stdin=subprocess.DEVNULL, text=True, **kw)

    def rollcall(self, *args, check=True):
        """Runs `rollcall ARGS` on this host, and returns its output."""
        process = self.launch(*args, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        output, _ = process.communicate(timeout=TIMEOUT_S)
        assert process.returncode == 0 or not check, output
        return output

    def start_agent(self, *args):
        with self.agent_log_path.open("ab") as log:
            self.agent = self.launch("agent", *args, stdout=log, stderr=log)

    def stop_agent(self, number=signal.SIGTERM):
        self.agent.send_signal(number)
        self.agent.wait(TIMEOUT_S)

    def agent_log(self):
        return self.agent_log_path.read_text()

    def instances(self, service="web"):
        """Returns the registered instances, including those that are not served."""
        return self.rows("LIST", service)

    def rows(self, *command):
        """Returns the maps in the server's reply to a command."""
        with self.server_host:
            client = self.server.redis(password=ADMIN_TOKEN)
            rows = client.execute_command(*command)
        client.close()
        return [dict(zip(row[::2], row[1::2])) for row in rows if row is not None]

    def served(self, name="web"):
        """Returns the sorted (address, port) pairs that DNS has for a name in the service domain. Of an instance with
        two addresses, it returns the IPv4 address."""
        with self.server_host:
            response = self.server.query(f"{name}.service.local", "SRV", tcp=True)
        addresses = {**additional(response, "AAAA"), **additional(response)}
        targets = [record.split()[2:] for record in records(response, "SRV")]
        return sorted((addresses[target][0], int(port)) for port, target in targets)

    def wait_served(self, *endpoints, name="web"):
        try:
            wait_until(lambda: self.served(name) == sorted(endpoints))
        except AssertionError:
            raise AssertionError(f"{name} has {self.served(name)} instead of {sorted(endpoints)}\n"
                                 f"{self.agent_log()[-4000:]}") from None

    # ── the engine ──

    def cli(self, arguments):
        return self.shell(f"{self.engine} {arguments}")

    def start_container(self, name, options="-l rollcall.service=web --expose 80", command=HTTPD, image=IMAGE):
        """Starts a container, and returns its address and port 80."""
        self.cli(f"run -d --name {name} --cgroup-parent={self.cgroup} {options} {image} {command}")
        return self.endpoint(name)

    def inspect(self, name):
        return self.api(self.engine, "GET", f"/containers/{name}/json")

    def endpoint(self, name, network=None):
        networks = self.inspect(name)["NetworkSettings"].get("Networks") or {"": {"IPAddress": None}}
        return networks[network or min(networks)]["IPAddress"], 80

    def published(self, name):
        """Returns the host's address and the port that is published for port 80."""
        return HOST_ADDRESS, int(self.inspect(name)["NetworkSettings"]["Ports"]["80/tcp"][0]["HostPort"])

    def running(self):
        """Returns the names of the containers that are running and not paused."""
        containers = self.api(self.engine, "GET", "/containers/json")
        return sorted(c["Names"][0].lstrip("/") for c in containers if c["State"] == "running")

    def run_healthcheck(self, name):
        """Without systemd, Podman does not schedule health checks."""
        if self.engine == "podman":
            self.shell(f"podman healthcheck run {name}", check=False)

    def enable_live_restore(self):
        """Lets Docker's containers outlive the daemon, as those of Podman do. Call it before start_engine."""
        self.path("/etc/docker/daemon.json").write_text(json.dumps({"live-restore": True}))


@contextlib.contextmanager
def repeating(action, threads=1, pause_s=0.0):
    """Calls `action` again and again while the block runs, and yields the growing list of its results. An exception
    becomes a result."""
    results, stop = [], threading.Event()

    def repeat():
        while not stop.wait(pause_s):
            try:
                results.append(action())
            except Exception as error:
                results.append(error)

    workers = [threading.Thread(target=repeat) for _ in range(threads)]
    for worker in workers:
        worker.start()
    try:
        yield results
    finally:
        stop.set()
        for worker in workers:
            worker.join()
