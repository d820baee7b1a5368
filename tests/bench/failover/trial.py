"""One event on a new LAN, which all systems and clients observe at the same time."""

import random
import signal
import time
from collections import namedtuple

import machine
import servers

from .clients import CLIENTS, ClientHost
from .network import FailoverNetwork
from .systems import CHECKS, CONSUL_INTERVALS, HTTP, Consul, ConsulAgents, Rollcall, RollcallAgents, RollcallCluster
from .watcher import Watcher

CRASH, HANG, DEAD_HOST, STOP, ADD = EVENTS = ("crash", "hang", "dead-host", "stop", "add")
RETURN = "return"  # follows each crash
NEVER = float("inf")
LEAD_S = (2, 4)  # The random delay before the event covers a whole interval of the 2 s checks.

# What a client saw. `seconds` runs from the event to the start of the last failed request, or is 0 without one.
# For ADD, it runs to the first request that the subject served.
Outcome = namedtuple("Outcome", "failed seconds")


class Trial:
    """`plan` has the attributes of failover.Plan. run() returns two dictionaries:

        {(event, check, system title): seconds until DNS had changed at every name server}
        {(event, client, path, system title): Outcome}"""

    def __init__(self, plan, event, directory, cleanup):
        self.plan, self.event, self.cleanup = plan, event, cleanup
        self.network = FailoverNetwork(directory, cleanup)
        self.checks = [HTTP]
        if event in (CRASH, DEAD_HOST):
            self.checks = CHECKS
        self.systems, self.watchers, self.client_hosts = [], {}, []

    # ── preparation ──

    def start_systems(self):
        """Returns the systems that clients use, grouped by name server."""
        agents = None
        if self.plan.has_consul:
            agents = ConsulAgents(self.network)
        self.network.start_backends(self.network.backends)
        standalone = Rollcall(self.network, self.cleanup)
        self.systems = [standalone, RollcallAgents(standalone)]
        groups = [list(self.systems)]
        if self.plan.has_cluster:
            cluster = RollcallCluster(self.network, self.cleanup)
            self.systems += [cluster, RollcallAgents(cluster)]
        if agents is not None:
            agents.join()
            groups.append([Consul(agents, title) for title in CONSUL_INTERVALS])
            # Consul is drained first, so that its clients have at least as much time as rollcall's.
            self.systems = groups[-1] + self.systems
        return groups

    def register(self):
        network = self.network
        registered = network.backends
        if self.event == ADD:
            registered = network.others
        for system in self.systems:
            for check in self.checks:
                for host in registered:
                    system.register(host, check, is_new=False)
                self.watchers[check, system.title] = [self.watch(server, system.name(check))
                                                      for server in system.name_servers]
        for (check, title), watchers in self.watchers.items():
            servers.wait_for(f"the instances with {check} checks in {title}",
                             lambda watchers=watchers: all(watcher.sees(registered) for watcher in watchers))

    def watch(self, server, name):
        watcher = Watcher(self.network.clients[0], server, name, self.network.backends)
        self.cleanup.callback(watcher.stop)
        return watcher

    def start_clients(self, groups):
        hosts = iter(self.network.clients)
        self.client_hosts = [ClientHost(next(hosts), path, systems, self.plan.clients)
                             for systems in groups for path in self.plan.paths]
        for host in self.client_hosts:
            host.start(self.plan.classes)
        servers.wait_for("the clients to start", lambda: all(host.is_ready() for host in self.client_hosts))
        for host in self.client_hosts:
            host.begin()
        try:
            servers.wait_for("a response", lambda: not self.unserved())
        except machine.Failure:
            raise machine.Failure(f"no request succeeded before the event: {', '.join(self.unserved())}") from None

    def requests(self):
        return {key: requests for host in self.client_hosts for key, requests in host.requests().items()}

    def unserved(self):
        return [f"{CLIENTS[client].title} ({path}, {title})" for (client, path, title), requests
                in self.requests().items() if not any(request.backend for request in requests)]

    # ── the event ──

    def cause_event(self):
        """Returns {system title: Unix time of the event}. The systems are told about a planned event one by one."""
        network, waits_s = self.network, []
        since = self.now()
        if self.event == CRASH:
            network.signal_subject(signal.SIGKILL)
        elif self.event == HANG:
            network.signal_subject(signal.SIGSTOP)
        elif self.event == DEAD_HOST:
            network.cut_subject()
        elif self.event == STOP:
            for system in self.systems:
                since[system.title] = time.time()
                waits_s.append(system.drain())
            time.sleep(max(waits_s))
            network.signal_subject(signal.SIGTERM)
        else:
            for system in self.systems:
                since[system.title] = time.time()
                system.register(network.subject, HTTP, is_new=True)
        return since

    def now(self):
        return {system.title: time.time() for system in self.systems}

    def dns_times(self, event, since):
        subject, times = self.network.subject, {}
        for (check, title), watchers in self.watchers.items():
            if event == DEAD_HOST:
                watchers = [watcher for watcher in watchers if watcher.server is not subject]
            times[event, check, title] = max(watcher.settled_s(subject, event in (ADD, RETURN), since[title])
                                             for watcher in watchers)
        return times

    def outcome(self, requests, since):
        until = since + self.plan.seconds
        # A request that was in flight at the event may fail too.
        failures = [r.start - since for r in requests if r.backend is None and since - 1 < r.start < until]
        if self.event != ADD:
            return Outcome(len(failures), max([0, *failures]))
        served = [r.start - since for r in requests if r.backend == self.network.subject.address]
        return Outcome(len(failures), max(0, min(served, default=NEVER)))

    def restart_subject(self):
        """Returns the times until the subject is served again, counted from when all its ports are open."""
        self.network.start_backends([self.network.subject])
        since, until = self.now(), time.time() + self.plan.seconds
        while True:
            time.sleep(0.2)
            times = self.dns_times(RETURN, since)
            if NEVER not in times.values() or time.time() > until:
                return times

    def run(self):
        groups = self.start_systems()
        self.register()
        self.start_clients(groups)
        time.sleep(random.uniform(*LEAD_S))
        since = self.cause_event()
        time.sleep(max(0, max(since.values()) + self.plan.seconds - time.time()))
        dns = self.dns_times(self.event, since)
        for host in self.client_hosts:
            host.end()
        for host in self.client_hosts:
            host.wait()
        outcomes = {(self.event, client, path, title): self.outcome(requests, since[title])
                    for (client, path, title), requests in self.requests().items()}
        if self.event == CRASH:
            dns.update(self.restart_subject())
        return dns, outcomes
