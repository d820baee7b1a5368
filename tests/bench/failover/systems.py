"""The service discovery systems that watch the backends at the same time.

A system has one service for each type of check, and one without. It offers the same operations as the others:

    register(host, check, is_new)   `is_new` is true if the registration is the event of the trial; a port may follow
    deregister(host)                removes an instance with an HTTP check
    drain()                         begins a planned stop of the subject
    name(check)                     the DNS name of the service
    name_servers                    the hosts that answer queries"""

import json
import urllib.request

import servers
from etcd_server import Etcd
from listing import pairs
from rollcall_server import Server

from .network import start_logged

OURS, CLUSTER = "rollcall", "rollcall cluster"
OURS_AGENT, CLUSTER_AGENT = f"{OURS}, agent", f"{CLUSTER}, agent"
CONSUL_INTERVALS = {"Consul 10 s": "10s", "Consul 2 s": "2s"}
HTTP, HTTPS, GRPC, TCP, NO_CHECK = CHECKS = ("HTTP", "HTTPS", "gRPC", "TCP", "no")  # Each precedes "check" in titles.
UNCHECKED_PORT = 8080


class Rollcall:
    """A standalone rollcalld with default settings."""
    title, domain = OURS, "service.local"
    # Each check has its own port. When a connection closes, rollcalld probes all checks of that port, which would make
    # the TCP check look as fast as the HTTP check.
    SPECS = {HTTP: "http://:{port}/", HTTPS: "https://:443/ insecure=yes", GRPC: "grpc://:50051", TCP: "tcp://:5432"}

    def __init__(self, network, cleanup, config=None, programs=None):
        self.network, self.cleanup, self.config, self.programs = network, cleanup, config, programs
        self.nodes = {}
        self.start()
        self.name_servers = list(self.nodes)

    def start(self):
        self.start_node(self.network.rollcall_host, {})

    def start_node(self, host, options):
        options = {"registry.insecure": "yes", "registry.lease_default": None, "server.sandbox": None,
                   "forward.upstreams": "", **options}
        node = Server(dev=False, dns=f"{host.address}:53", registry=f"{host.address}:5380", http="", options=options,
                      config=self.config, through=host.wrapper, programs=self.programs)
        self.cleanup.callback(node.clean)
        with host:
            node.start()
        host.started.append(node.process)
        self.nodes[host] = node

    def call(self, backend, *words):
        """Sends a command to the node on the backend's host, or else to the last node."""
        host = self.name_servers[-1]
        if backend in self.nodes:
            host = backend
        with host:
            return self.nodes[host].call(*words)

    def register(self, host, check, is_new, port=80):
        if check == NO_CHECK:
            port, options = UNCHECKED_PORT, ()
        else:
            options = "CHECK", self.SPECS[check].format(port=port)
        self.call(host, "REGISTER", check.lower(), host.address, port, "ID", host.number, "TTL", "1h", *options)

    def deregister(self, host):
        self.call(host, "DEREGISTER", HTTP.lower(), host.number)

    def drain(self):
        """Returns the seconds for which `rollcall drain --wait` would wait."""
        return self.call(self.network.subject, "DRAIN", HTTP.lower(), self.network.subject.number)

    def name(self, check):
        return f"{check.lower()}.{self.domain}"


class RollcallCluster(Rollcall):
    """Three nodes on backend hosts. The subject's node owns the subject's instances, and dies with its host."""
    title = CLUSTER

    def start(self):
        etcd = Etcd(hosts=[self.network.rollcall_host])
        self.cleanup.callback(etcd.clean)
        etcd.start()
        for host in self.network.backends[:3]:
            self.start_node(host, {"store.type": "etcd", "etcd.endpoints": etcd.endpoints,
                                   "etcd.node": f"node{host.number}"})


class RollcallAgents:
    """An agent on each backend host, which registers with the servers of `base` and runs the checks. In the cluster,
    the subject's agent uses the node on its own host, so no other node has heard it before the host dies."""
    domain = Rollcall.domain

    def __init__(self, base):
        self.base, self.title, self.name_servers = base, f"{base.title}, agent", base.name_servers
        for host in base.network.backends:
            self.directory(host).mkdir(mode=0o755)
            self.start(host)

    def start(self, host):
        addresses = ",".join(f"{server.address}:5380" for server in self.name_servers)
        client = self.base.nodes[self.name_servers[0]].client  # of the servers' release
        start_logged(host, client, "agent", "--server", addresses, "--address", host.address, "--engine", "none",
                     "--services", self.directory(host))

    def directory(self, host):
        return host.directory / f"services-{len(self.name_servers)}"

    def register(self, host, check, is_new, port=80):
        service = {"name": self.service(check), "port": UNCHECKED_PORT}
        if check != NO_CHECK:
            service |= {"port": port, "check": Rollcall.SPECS[check].format(port=port)}
        self.write(host, service)

    def write(self, host, service):
        draft = self.directory(host) / ".draft"
        draft.write_text(json.dumps({"service": service}))
        draft.chmod(0o644)
        draft.rename(self.directory(host) / f"{service['name']}.json")

    def drain(self):
        subject, service = self.base.network.subject, self.service(HTTP)
        instance, = (i for i in map(pairs, self.base.call(subject, "LIST", service)) if i["address"] == subject.address)
        return self.base.call(subject, "DRAIN", service, instance["id"])

    @staticmethod
    def service(check):
        return f"agent-{check.lower()}"

    def name(self, check):
        return f"{self.service(check)}.{self.domain}"


class ConsulAgents:
    """Consul's usual layout: a server, and on each backend host an agent that runs the checks and takes part in gossip.
    `-dev` is not used, because it shortens the gossip timers."""

    def __init__(self, network):
        self.network = network
        server = network.consul_host
        self.start(server, {"server": True, "bootstrap": True, "addresses": {"dns": server.address},
                            "ports": {"dns": 53}, "performance": {"raft_multiplier": 1}})

    def join(self):
        """Starts the agents, when the server has elected itself."""
        server = self.network.consul_host
        servers.wait_for("the Consul server", lambda: self.poll(server, "status/leader"))
        for host in self.network.backends:
            self.start_client(host)
        for host in self.network.backends:
            servers.wait_for("a Consul agent", lambda h=host: self.poll(h, "status/leader"))

    def start_client(self, host):
        # With retry_join, an agent's first synchronization fails, and it withholds check results for 15 s or more.
        self.start(host, {"start_join": [self.network.consul_host.address]})

    @staticmethod
    def start(host, settings):
        config = {"node_name": f"host{host.number}", "bind_addr": host.address, "disable_update_check": True,
                  "data_dir": str(host.directory / "consul"), **settings}
        start_logged(host, "consul", "agent", "-config-file", host.write("consul.json", json.dumps(config)))

    @staticmethod
    def request(host, method, path, body=None):
        request = urllib.request.Request(f"http://127.0.0.1:8500/v1/{path}", body, method=method)
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with host, opener.open(request, timeout=servers.READY_SECONDS) as response:
            return response.read()

    def poll(self, host, path):
        try:
            return json.loads(self.request(host, "GET", path))
        except OSError:
            return None


class Consul:
    """The services with one check interval. All other settings are Consul's defaults, such as a timeout of 10 s."""
    domain = "service.consul"

    def __init__(self, agents, title):
        self.agents, self.title, self.interval = agents, title, CONSUL_INTERVALS[title]
        self.name_servers = [agents.network.consul_host]

    def service(self, check):
        return f"{check.lower()}{self.interval}"

    def register(self, host, check, is_new, port=80):
        service = {"Name": self.service(check), "Address": host.address, "Port": UNCHECKED_PORT}
        if check != NO_CHECK:
            service |= {"Port": port, "Check": self.definition(host, check, is_new, port)}
        self.agents.request(host, "PUT", "agent/service/register", json.dumps(service).encode())

    def definition(self, host, check, is_new, port):
        targets = {HTTP: {"HTTP": f"http://{host.address}:{port}/"},
                   HTTPS: {"HTTP": f"https://{host.address}/", "TLSSkipVerify": True},
                   GRPC: {"GRPC": f"{host.address}:50051"},
                   TCP: {"TCP": f"{host.address}:5432"}}
        definition = {"Interval": self.interval, **targets[check]}
        if not is_new:
            # Waiting for the first probe would put the event at the same point of the interval in every trial.
            definition["Status"] = "passing"
        return definition

    def deregister(self, host):
        self.agents.request(host, "PUT", f"agent/service/deregister/{self.service(HTTP)}")

    def drain(self):
        """Does what `consul maint -enable -service` does. Consul has no waiting time of its own."""
        path = f"agent/service/maintenance/{self.service(HTTP)}?enable=true"
        self.agents.request(self.agents.network.subject, "PUT", path)
        return 0

    def name(self, check):
        return f"{self.service(check)}.{self.domain}"
