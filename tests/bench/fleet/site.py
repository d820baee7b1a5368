"""Three servers with etcd, TLS and stored tokens, and the hosts, each of which runs an agent.

    10.77.0.1 to .3    the servers
    10.77.0.4          the router to the hosts, and the observer
    10.78.0.0/16       the hosts; all these addresses are local in the router's namespace

One process answers on the ports of all hosts. A blackhole route makes a host vanish without closing a connection."""

import contextlib
import hashlib
import json
import math
import os
import re
import socket
import subprocess
import sys
import time
import urllib.request
from pathlib import Path

import machine
import processes
from certificates import ClusterCredentials, write_secret
from etcd_server import Etcd
from hosts import Hosts
from resp_client import Error, RespClient

from .agents import Crowd, CrowdAgent, RealAgent
from .throttle import Throttle

N_SERVERS = 3
REGISTRY_PORT = 5380
HOST_NETWORK = "10.78.0.0/16"
FIRST_PORT = 8000
HOSTS_PER_SERVICE = 50
TOKEN_BATCH = 100
REAL_AGENTS_MAX = 3000  # on two cores
CROWD_SIZE = 1000
BOOT_S = 2


def etcd_environment(programs):
    """Returns the variables that `rollcall cluster` of this release puts into the unit of etcd."""
    return dict(re.findall(r"^Environment=(ETCD_\w+)=(\w+)$", (programs / "rollcall-cluster").read_text(), re.M))


class FleetServer:
    def __init__(self, site, number):
        self.site, self.network, self.member = site, site.network[number], site.etcd.members[number]
        self.name, self.address, self.process = f"server{number}", self.network.address, None
        self.log = site.logs / f"{self.name}.log"
        self.log.touch()
        state = site.directory / f"{self.name}.state"
        state.mkdir()
        endpoints = [member.endpoint for member in site.etcd.members]
        self.endpoint = f"{self.address}:{REGISTRY_PORT}"
        self.options = {
            **site.credentials.node_options(self.name, self.address), "server.state_dir": state, "server.user": "root",
            "dns.listen": f"{self.address}:53", "access.closed": "yes", "registry.listen": self.endpoint,
            "registry.services_dir": "", "store.type": "etcd", "etcd.node": self.name, "etcd.address": self.endpoint,
            "etcd.endpoints": ",".join(endpoints[number:] + endpoints[:number])}

    def boot(self):
        self.site.network.plug(self.network.number)
        self.member.start()
        config = write_secret(self.site.directory / "rollcalld.conf", "")
        options = [f"--option={key}={value}" for key, value in self.options.items()]
        with self.network, open(self.log, "ab") as log:
            self.process = machine.start([self.site.programs / "rollcalld", "-c", config, *options], stderr=log)
        if self.site.crowds:  # On their core, it would wait behind thousands of threads.
            self.pin({machine.SERVER_CORE})

    def pin(self, cores):
        for process in (self.process, self.member.process):
            processes.map_threads(process.pid, lambda thread: os.sched_setaffinity(thread, cores))

    def power_off(self):
        self.site.network.cut(self.network.number)
        if self.process is not None:
            self.process.kill()
            self.process.wait()
        self.process = None
        self.member.kill()

    def call(self, *requests):
        """Sends the requests as an administrator, and returns their replies."""
        with self.site.router, RespClient((self.address, REGISTRY_PORT)) as client:
            client.socket = self.site.credentials.ca.wrap(client.socket)
            client.call("AUTH", self.site.credentials.token.read_text())
            for request in requests:
                client.send(*request)
            return [client.read() for _ in requests]

    def is_ready(self):
        try:
            return not isinstance(self.call(("DEREGISTER", "none", "none"))[0], Error)
        except OSError:
            return False

    def connections(self):
        """Returns the remote address and port of each established connection to the registry."""
        found = set()
        for line in Path(f"/proc/{self.process.pid}/net/tcp").read_text().splitlines()[1:]:
            local, remote, state = line.split()[1:4]
            if local.endswith(f":{REGISTRY_PORT:04X}") and state == "01":
                address, port = (int(part, 16) for part in remote.split(":"))
                found.add((socket.inet_ntoa(address.to_bytes(4, sys.byteorder)), port))
        return found

    def n_silent_marks(self):
        return self.log.read_bytes().count(b" event=client_silent ")

    def etcd_revision(self):
        """Returns 0 if the member does not respond."""
        try:
            with self.network, urllib.request.urlopen(self.member.health_url + "/metrics", timeout=5) as page:
                return int(float(re.search(rb"^etcd_debugging_mvcc_current_revision (.*)", page.read(), re.M)[1]))
        except OSError:
            return 0

    def n_accepted(self):
        """Returns the number of TCP connections that this server's host has accepted, across its reboots."""
        with self.network:
            names, values = re.findall(r"^Tcp: (.*)", Path("/proc/thread-self/net/snmp").read_text(), re.M)
        return int(values.split()[names.split().index("PassiveOpens")])

    def database_bytes(self):
        return Path(self.member.directory, self.member.name, "member/snap/db").stat().st_size


class FleetHost:
    def __init__(self, site, number, n_groups, crowd):
        """`crowd` is None for a host that runs rollcall-agent."""
        self.site, self.number, self.crowd, self.agent = site, number, crowd, None
        self.name, self.address = f"app{number}", f"10.78.{number // 250}.{number % 250 + 1}"
        self.services = [f"group{number % n_groups}-{port}" for port in site.ports]
        self.directory = site.directory / self.name / "services.d"
        self.directory.mkdir(mode=0o755, parents=True)
        self.token = write_secret(self.directory.with_name("token"), os.urandom(16).hex())
        self.define(self.services)

    def define(self, services):
        """Every renewal repeats the results of the checks, so frequent probes would only load the machine."""
        definitions = [{"name": name, "port": port, "check": {"tcp": f"{self.address}:{port}", "interval": "5m"}}
                       for name, port in zip(self.services, self.site.ports) if name in services]
        write_secret(self.directory / "services.json", json.dumps({"services": definitions}))

    def start_agent(self):
        site, first = self.site, self.number % N_SERVERS
        servers = ",".join(server.endpoint for server in site.servers[first:] + site.servers[:first])
        options = ["--server", servers, "--tls-ca", site.credentials.ca.pem, "--token-file", self.token,
                   "--engine", "none", "--services", self.directory]
        self.agent = CrowdAgent(self, options) if self.crowd else RealAgent(self, options)

    def wait_for_log(self, event):
        """Waits for at most BOOT_S."""
        end = time.monotonic() + BOOT_S
        while not self.agent.has_logged(event) and time.monotonic() < end:
            time.sleep(0.005)


class FleetSite:
    def __init__(self, args, directory, cleanup):
        """Starts only the hosts' ports, and empty crowds. `cleanup` is an ExitStack."""
        self.directory, self.logs = directory, Path(args.logs or directory)
        self.build, self.programs = Path(args.build), Path(args.programs or args.build).resolve()
        self.ports = range(FIRST_PORT, FIRST_PORT + args.services)
        self.logs.mkdir(parents=True, exist_ok=True)
        self.throttles = [Throttle(args.throttle, cleanup) for _ in range(N_SERVERS)] if args.throttle else []
        self.network = Hosts(N_SERVERS + 1)
        cleanup.callback(self.network.close)
        *places, self.router = self.network
        self.router.run("ip", "route", "add", "local", HOST_NETWORK, "dev", "lo")
        for place in places:
            place.run("ip", "route", "add", HOST_NETWORK, "via", self.router.address)
        self.credentials = ClusterCredentials(directory, ",IP:".join(place.address for place in places))
        self.etcd = Etcd(tls=directory, hosts=places, syncs=True)
        cleanup.callback(self.etcd.clean)
        for member in self.etcd.members:
            member.tool.env.update(etcd_environment(self.programs))
            member.log_path = self.logs / f"etcd-{member.name}.log"
        self.servers = [FleetServer(self, number) for number in range(N_SERVERS)]
        for server in self.servers:
            cleanup.callback(server.power_off)
        n_groups = math.ceil(args.hosts / HOSTS_PER_SERVICE)
        size = args.agents_per_process or (1 if args.hosts <= REAL_AGENTS_MAX else CROWD_SIZE)
        self.crowds = [Crowd(self, n, cleanup) for n in range(math.ceil(args.hosts / size))] if size > 1 else []
        self.hosts = [FleetHost(self, number, n_groups, self.crowds[number // size] if self.crowds else None)
                      for number in range(args.hosts)]
        if not self.crowds:
            cleanup.callback(self.end_agents, self.hosts)
        with self.router:
            ports = machine.start([self.build / "tests/bench/target", *map(str, self.ports)],
                                  machine.LOAD_CORE, stdin=subprocess.PIPE, stdout=subprocess.DEVNULL)
        cleanup.callback(machine.stop, ports)

    def create_tokens(self):
        requests = [("TOKEN", "CREATE", f"host-{host.name}", hashlib.sha256(host.token.read_bytes()).hexdigest(),
                     "write=*") for host in self.hosts]
        for first in range(0, len(requests), TOKEN_BATCH):
            for reply in self.servers[0].call(*requests[first:first + TOKEN_BATCH]):
                if isinstance(reply, Error):
                    raise machine.Failure(f"TOKEN CREATE, after {first} tokens: {reply}")

    def running_servers(self):
        return [server for server in self.servers if server.process is not None]

    @contextlib.contextmanager
    def throttled(self):
        """Applies the site's CPU limit, if it has one, to each rollcalld that is running."""
        for server, throttle in zip(self.servers, self.throttles):
            if server.process is not None:
                throttle.apply(server.process.pid)
        try:
            yield
        finally:
            for throttle in self.throttles:
                throttle.lift()

    def n_accepted(self):
        return sum(server.n_accepted() for server in self.servers)

    def crowd_seconds(self):
        return sum(machine.process_seconds(crowd.process.pid) for crowd in self.crowds)

    def etcd_revision(self):
        return max((server.etcd_revision() for server in self.running_servers()), default=0)

    def hosts_of(self, server):
        addresses = {address for address, _ in server.connections()}
        return [host for host in self.hosts if host.address in addresses]

    def _change_blackholes(self, verb, hosts):
        lines = "".join(f"route {verb} blackhole {host.address} table local\n" for host in hosts)
        self.router.run("ip", "-batch", str(write_secret(self.directory / "routes", lines)))

    def cut(self, hosts):
        self._change_blackholes("add", hosts)
        for host in hosts:
            host.agent.halt()

    def plug(self, hosts):
        self._change_blackholes("delete", hosts)

    @staticmethod
    def end_agents(hosts):
        agents = [host.agent for host in hosts if host.agent is not None]
        for agent in agents:
            agent.kill()
        for agent in agents:
            agent.wait()
