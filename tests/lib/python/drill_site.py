"""The layout of the drill: three servers with etcd, TLS and tokens, four application hosts, and a client.

Each application host runs the agent for some services and `rollcall run` for the others. All timing is the default."""

import contextlib
import json
import os
import signal
import socket
import subprocess
import sys
import time
from collections import namedtuple

import cluster_faults
import processes
from agent_process import Agent
from certificates import ClusterCredentials, write_secret
from cluster_failures import ETCD_ARGS
from drill_judge import GROUP_WAIT_S, HANDOVER_S, Allowance, Record, is_paging
from drill_observer import Observer, receive_alerts
from fake_engine import FakeEngine
from hosts import NETWORK, Namespace, named
from local_resolver import LocalResolver
from source_tree import source_path
from waiting import TIMEOUT_S, wait_until

APPLICATION_HOSTS = 4
DRAIN_S = 2  # An operator waits this long between the deregistration of a daemon and its stop.
REST_S = 5   # A client's longest backoff. DNS can be right before all clients have reconnected.

# The first instance has the tag. That of db comes from a check, and that of web is registered.
Service = namedtuple("Service", "name port client has_check count tag", defaults=[None])
SERVICES = (
    Service("web", 8001, "agent", True, 2, "canary"),
    Service("db", 8002, "agent", True, 3, "primary"),
    Service("billing", 8003, "agent", True, 1),
    Service("cache", 8004, "agent", False, 2),
    Service("api", 8005, "run", True, 3),
    Service("queue", 8006, "run", False, 2),
    Service("mail", 8007, "run", False, 1),
)


def backend_command(port, state_path):
    return [sys.executable, "-IS", source_path("tests/lib/fakes/drill_backend.py"), str(port), state_path]


class DrillHost:
    def __init__(self, site, name):
        self.name, self.network = name, Namespace()
        site.hosts.add(self.network)
        self.address, self.directory = self.network.address, site.directory / name
        self.directory.mkdir()
        token = write_secret(self.directory / "token", f"{name}-secret-123")
        with site.credentials.tokens.open("a") as tokens:
            print(name, token.read_text(), "write=" + ",".join(s.name for s in site.services), file=tokens)
        self.client_options = site.client_options(token)
        self.wrapper = named(name)
        self.client = site.client
        engine_options = []
        if any(service.client == "container" for service in site.services):
            self.engine = FakeEngine(site.directory / f"{name}.sock").start()
            engine_options = ["--engine", self.engine.path]
        self.agent = Agent(None, self.directory, *self.client_options, *engine_options, through=self.wrapper,
                           programs=os.path.dirname(self.client))

    def use_programs(self, directory):
        """Takes the agent and `rollcall run` of later starts from `directory`."""
        at = self.agent.command.index(self.client)
        self.client = self.agent.command[at] = os.path.join(directory, "rollcall")

    def start_agent(self):
        with self.network:
            self.agent.start()


class Instance:
    """A backend with its service file, its container or its `rollcall run`."""

    def __init__(self, service, host, has_tag):
        self.service, self.host, self.address, self.process = service, host, host.address, None
        self.state_path = host.directory / service.name
        self.service_file = host.directory / "services.d" / f"{service.name}.json"
        self.container = None
        self.set_role(has_tag)

    def __str__(self):
        return f"{self.service.name} at {self.address}"

    def set_role(self, has_tag):
        self.has_tag = has_tag
        self.names = [self.service.name] + ([f"{self.service.tag}.{self.service.name}"] if has_tag else [])
        self.accept(self.names)

    def accept(self, names):
        write_secret(self.state_path, "\n".join(names))

    def checks(self):
        return [f"http://:{self.service.port}/health"] if self.service.has_check else []

    def start(self):
        self.spawn()
        self.hand_to_agent()

    def spawn(self):
        name, port = self.service.name, self.service.port
        command = backend_command(port, self.state_path)
        if self.service.client == "run":
            command = [*self.host.wrapper, self.host.client, "run", *self.host.client_options, "--service", name,
                       "--port", str(port), *(f"--check={check}" for check in self.checks()), "--", *command]
        with self.host.network, open(self.host.directory / f"{name}.log", "ab") as log:
            self.process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def hand_to_agent(self):
        if self.service.client == "agent":
            wait_until(self.is_listening)  # Without a check, the agent would register it too early.
            if not self.service_file.exists():
                self.write_service_file(self.checks())
        elif self.service.client == "container" and self.container is None:
            self.start_container()

    def start_container(self):
        """The backend listens on all addresses, so it has both the container's port and the published one."""
        name, port = self.service.name, self.service.port
        labels = {"rollcall.service": name, "rollcall.id": self.host.name, "rollcall.check": self.checks()[0]}
        if self.has_tag:
            labels["rollcall.tags"] = self.service.tag
        self.container = self.host.engine.run(name, labels, published=("0.0.0.0", port), starts=False)
        self.container.port = port
        self.container.start(listens=False)

    def start_stranger(self):
        """Starts a program on the instance's port that passes /health, but accepts no requests and has no client."""
        with self.host.network:
            self.process = subprocess.Popen(backend_command(self.service.port, os.devnull), stdout=subprocess.DEVNULL)
        wait_until(self.is_listening)

    def is_listening(self):
        with self.host.network, socket.socket() as s:
            return s.connect_ex(("127.0.0.1", self.service.port)) == 0

    def write_service_file(self, checks):
        name, port, tag = self.service.name, self.service.port, self.service.tag
        definition = {"name": name, "port": port, "checks": checks}
        if tag == "primary":
            checks.append(f"http://:{port}/{tag}.{name} tag={tag}")
        elif self.has_tag:
            definition["tags"] = [tag]
        write_secret(self.service_file, json.dumps({"service": definition}))

    def signal_backend(self, number):
        is_wrapped = self.service.client == "run"
        os.kill(processes.children(self.process.pid)[0] if is_wrapped else self.process.pid, number)

    def kill(self):
        """Kills `rollcall run` first, so that it cannot deregister."""
        for pid in (self.process.pid, *processes.children(self.process.pid)):
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        self.process.wait()

    def retire(self):
        if self.service.client == "agent":
            self.service_file.unlink()
            time.sleep(DRAIN_S)
        self.process.terminate()
        self.process.wait(TIMEOUT_S)


class DrillSite(cluster_faults.NamespaceCluster):
    """A single server is a standalone one. `programs` is a directory with those of another release."""

    def __init__(self, directory, rng, n_servers=cluster_faults.NODES, programs=None, services=SERVICES):
        self.services = services
        self.names = [s.name for s in services] + [f"{s.tag}.{s.name}" for s in services if s.tag]
        self.directory, self.rng, self.record = directory, rng, Record(check_tags=("primary.db",))
        self.client = os.path.join(programs, "rollcall") if programs else os.environ["ROLLCALL"]
        addresses = [f"{NETWORK}{1 + n}" for n in range(n_servers)]
        self.credentials = ClusterCredentials(directory, ",IP:".join(addresses))
        super().__init__("etcd" if n_servers > 1 else "sqlite", n_servers, etcd_args=ETCD_ARGS, etcd_tls=directory)
        for node in self.nodes if programs else ():
            node.server.use_programs(programs)
        self.client_host = self.backend_host
        self.applications = [DrillHost(self, f"app{n}") for n in range(APPLICATION_HOSTS)]
        self.instances = [Instance(service, host, has_tag=n == 0 and service.tag is not None) for service in services
                          for n, host in enumerate(rng.sample(self.applications, service.count))]
        endpoints = [(host.address, service.port) for host in self.applications for service in services]
        resolver = LocalResolver(directory, addresses, f"{NETWORK}254", programs)
        self.observer = Observer(self.client_host, self.nodes, self.names, endpoints, resolver)

    def options(self, store, host):
        name = f"node{host.number}"
        options = {"store.type": store, "registry.insecure": None, "registry.lease_default": None,
                   **self.credentials.node_options(name, host.address)}
        if store != "etcd":
            return {key: value for key, value in options.items() if not key.startswith("etcd.")}
        return {**options, "etcd.endpoints": self.endpoints(host), "etcd.node": name}

    def client_options(self, token, nodes=None):
        servers = ",".join(f"{node.address}:{node.port}" for node in nodes or self.nodes)
        return ["--server", servers, "--tls-ca", str(self.credentials.ca.pem), "--token-file", str(token)]

    def start(self):
        super().start()
        self.add_notifier()
        self.observer.start()
        for host in self.applications:
            self.boot(host)
        self.settle()

    def add_notifier(self):
        url = receive_alerts(self.client_host, self.record.alerts)
        section = f"\n[notify drill]\ntype = webhook\nurl = {url}\ngroup_wait = {GROUP_WAIT_S}s\n"
        path = write_secret(self.directory / "shared.conf", self.admin("config", "show") + section)
        self.admin("config", "apply", str(path))

    def admin(self, *words):
        """Runs a command of the client as an administrator, and returns its output."""
        self.note("rollcall " + " ".join(words))
        return self.client_host.run(self.client, *self.client_options(self.credentials.token), *words)

    def select(self, **wanted):
        """Returns the instances whose attributes, or those of their service, have the wanted values."""
        return [i for i in self.instances if wanted.items() <= {**i.service._asdict(), **vars(i)}.items()]

    def boot(self, host):
        self.note(f"{host.address} boots")
        self.hosts.plug(host.network.number)
        # A pending ARP request can take 1 s to fail, during which the observer would take working backends for dead.
        wait_until(lambda: self.observer.reaches(host.address))
        # The backends start together. In turn, the first could work for longer than RETURN_S before it has an agent.
        for instance in self.select(host=host):
            instance.spawn()
        for instance in self.select(host=host):
            instance.hand_to_agent()
        host.start_agent()

    def note(self, text):
        self.record.events.append((time.monotonic(), text))

    def allow(self, names, address, seconds):
        """Tells the judges that DNS may be wrong from now on; see Allowance."""
        now = time.monotonic()
        self.record.allowances += [Allowance(name, address, now, now + seconds) for name in names]

    def wait_served(self, instances, seconds):
        """Waits until all servers return the instances, and the backends accept requests."""
        begin = time.monotonic()

        def missing():
            sample = self.observer.samples[-1] if self.observer.samples else None
            if sample is None or sample.at < begin:
                return ["a sample"]
            return [f"{i.address} in {name}" for i in instances for name in i.names
                    if i.address not in sample.working[name]
                    or not all(i.address in sample.answers[name].get(node.name, ()) for node in self.nodes)]

        with contextlib.suppress(AssertionError):
            return wait_until(lambda: not missing(), seconds)
        raise AssertionError(f"still missing after {seconds} s: {', '.join(missing())}")

    def settle(self):
        """Also waits for the messages of recovery, which the next step could delay or cancel."""
        self.wait_served(self.instances, 60)
        time.sleep(REST_S)
        with contextlib.suppress(AssertionError):  # The judges report a message that never comes.
            wait_until(lambda: not any(is_paging(self.record, name, time.monotonic()) for name in self.names),
                       GROUP_WAIT_S + HANDOVER_S)
