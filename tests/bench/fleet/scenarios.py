"""The scenarios. Each begins and ends with all servers and hosts running and in DNS."""

import contextlib
import math
import os
import time

import machine
import processes
import report
import servers

from .observer import Observer

CPU_GOAL_PERCENT = 10
MEMORY_GOAL_MB = 64
DEAD_HOST_GOAL_S = 3.5
DEAD_RACK_GOAL_S = 6
BOOTS_AT_ONCE = 4
DEPLOYMENT_WAVES = 10


class Trial:
    def __init__(self, site, aftermath_s):
        """`aftermath_s` is how long to look for late effects of a fault. It should outlast a lease."""
        self.site, self.aftermath_s = site, aftermath_s
        self.observer, self.goals = Observer(site), report.Goals()

    # ── steps ──

    def boot_servers(self, chosen):
        for server in chosen:
            server.boot()

    def start_hosts(self, hosts, were_cut=True):
        """Starts only a few at a time, because they would otherwise starve the running agents."""
        event = "connected" if self.site.running_servers() else "ready"
        for number, host in enumerate(hosts):
            if number >= BOOTS_AT_ONCE:
                hosts[number - BOOTS_AT_ONCE].wait_for_log(event)
            if were_cut:
                self.site.plug([host])
            host.start_agent()
            self.observer.expect(host, host.services)
            self.observer.sample_if_due()

    def power_off(self, hosts, chosen_servers=()):
        """Returns the time at which the first of them failed."""
        for host in hosts:
            self.observer.expect(host, ())
        began = time.monotonic()
        self.site.cut(hosts)
        for server in chosen_servers:
            server.power_off()
        return began

    def until_right(self, lasting_s=0):
        return self.observer.seconds_until(lambda: self.observer.is_right, time.monotonic(), lasting_s)

    def die_and_return(self, what, limit_s, hosts, chosen_servers=()):
        began = self.power_off(hosts, chosen_servers)
        clean_s = self.observer.seconds_until(lambda: self.observer.is_clean, began, self.aftermath_s / 2)
        self.goals.at_most(f"{what}: seconds until DNS is clean", clean_s, limit_s, "{:.1f}")
        self.site.end_agents(hosts)
        self.boot_servers(chosen_servers)
        self.start_hosts(hosts)
        back_s = self.until_right(self.aftermath_s / 6)
        return f"{len(hosts)} left in {clean_s:.1f} s, and were back {back_s:.1f} s after the last boot"

    def busiest_server(self):
        return max(self.site.servers, key=lambda server: len(self.site.hosts_of(server)))

    def pin_servers(self, cores):
        for server in self.site.servers:
            for process in (server.process, server.member.process):
                processes.map_threads(process.pid, lambda thread: os.sched_setaffinity(thread, cores))

    @contextlib.contextmanager
    def scarce_cpu(self):
        """The three servers, including their etcd members, share one core."""
        self.pin_servers({machine.SERVER_CORE})
        yield
        self.pin_servers(os.sched_getaffinity(0))

    def stop_etcd(self, seconds):
        for member in self.site.etcd.members:
            member.pause()
        self.observer.watch(seconds)
        for member in self.site.etcd.members:
            member.resume()

    # ── scenarios, which return a remark for the report ──

    def start(self):
        self.boot_servers(self.site.servers)
        for server in self.site.servers:
            servers.wait_for(server.name, server.is_ready, 60)
        self.site.create_tokens()
        self.start_hosts(self.site.hosts, were_cut=False)
        seconds = self.until_right(self.aftermath_s / 6)
        if seconds == math.inf:
            raise machine.Failure("fleet: some hosts have not appeared in DNS; use --logs to see why")
        return f"complete {seconds:.1f} s after the last boot"

    def idle(self):
        pids = [server.process.pid for server in self.site.servers]
        before, began = [machine.cpu_seconds(pid) for pid in pids], time.monotonic()
        self.observer.watch(self.aftermath_s / 2, interval_s=2)
        cpu_s = max(machine.cpu_seconds(pid) - earlier for pid, earlier in zip(pids, before))
        percent = 100 * cpu_s / (time.monotonic() - began)
        self.goals.at_most("idle: percent of a core", percent, CPU_GOAL_PERCENT, "{:.1f}")
        self.goals.at_most("idle: memory in MB", max(map(machine.rss_bytes, pids)) / 1e6, MEMORY_GOAL_MB, "{:.0f}")
        return "hosts per server: " + ", ".join(str(len(self.site.hosts_of(s))) for s in self.site.servers)

    def deployment(self):
        """Every host withdraws three services and defines them again, a tenth of the hosts at a time."""
        slowest_s, size = 0, math.ceil(len(self.site.hosts) / DEPLOYMENT_WAVES)
        for first in range(0, len(self.site.hosts), size):
            for n_withdrawn in (3, 0):
                for host in self.site.hosts[first:first + size]:
                    host.define(host.services[n_withdrawn:])
                    self.observer.expect(host, host.services[n_withdrawn:])
                slowest_s = max(slowest_s, self.until_right())
        return f"{3 * size} changes at once took at most {slowest_s:.1f} s"

    def dead_host(self):
        return self.die_and_return("one dead host", DEAD_HOST_GOAL_S, self.site.hosts_of(self.busiest_server())[-1:])

    def dead_third(self):
        hosts = self.site.hosts[:len(self.site.hosts) // 3]
        return self.die_and_return("a third of the hosts die", DEAD_RACK_GOAL_S, hosts)

    def dead_rack(self):
        server = self.busiest_server()
        hosts = self.site.hosts_of(server)[:len(self.site.hosts) // 3]
        return self.die_and_return("a rack dies with its server", DEAD_RACK_GOAL_S, hosts, [server])

    def dead_server(self):
        server = self.busiest_server()
        n_hosts = len(self.site.hosts_of(server))
        server.power_off()
        self.observer.watch(self.aftermath_s)
        server.boot()
        return f"it had {n_hosts} hosts, and answered {self.until_right(self.aftermath_s / 6):.1f} s after its boot"

    def stall(self, seconds):
        with self.scarce_cpu():
            self.stop_etcd(seconds)
            self.observer.watch(self.aftermath_s)
        return f"etcd stopped for {seconds} s"

    def slow_etcd(self):
        """Imitates a disk on which each sync takes seconds."""
        with self.scarce_cpu():
            for seconds in (1, 2, 3) * 3:
                self.stop_etcd(seconds)
                time.sleep(0.1)
            self.observer.watch(self.aftermath_s / 2)
        return "etcd stopped nine times in a row, for 1 to 3 s"

    def power_on(self):
        """The servers boot last, so that all agents are waiting for them."""
        self.power_off(self.site.hosts, self.site.servers)
        self.site.end_agents(self.site.hosts)
        self.start_hosts(self.site.hosts)
        self.boot_servers(self.site.servers)
        return f"complete {self.until_right(self.aftermath_s / 2):.1f} s after the servers' boot"


# A server that has died returns without clients, so those scenarios come late.
SCENARIOS = {
    "idle": Trial.idle,
    "deployment": Trial.deployment,
    "host": Trial.dead_host,
    "third": Trial.dead_third,
    "short-stall": lambda trial: trial.stall(8),
    "stall": lambda trial: trial.stall(25),
    "slow-etcd": Trial.slow_etcd,
    "rack": Trial.dead_rack,
    "server": Trial.dead_server,
    "power-on": Trial.power_on,
}
