"""The scenarios. Each begins and ends with all servers and hosts running and in DNS."""

import contextlib
import math
import os
import time

import machine
import servers

from .observer import PATIENCE_S, Observer

CPU_GOAL_PERCENT = 10
MEMORY_GOAL_MB = 64
DEAD_HOST_GOAL_S = 3.5
DEAD_RACK_GOAL_S = 6
RETURN_GOAL_S = 240  # for all agents to get through to overloaded servers
BOOTS_AT_ONCE = 4
DEPLOYMENT_WAVES = 10


class Trial:
    def __init__(self, site, aftermath_s, goals):
        """`aftermath_s` is how long to look for late effects of a fault. It should outlast a lease."""
        self.site, self.aftermath_s = site, aftermath_s
        self.observer, self.goals = Observer(site), goals
        self.name = None  # of the current scenario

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
        with self.site.throttled():
            began = self.power_off(hosts, chosen_servers)
            clean_s = self.observer.seconds_until(lambda: self.observer.is_clean, began, self.aftermath_s / 2)
        self.goals.at_most(f"{what}: seconds until DNS is clean", clean_s, limit_s, "{:.1f}")
        self.site.end_agents(hosts)
        self.boot_servers(chosen_servers)
        self.start_hosts(hosts)
        back_s = self.until_right(self.aftermath_s / 6)
        return f"{len(hosts)} left in {clean_s:.1f} s, and were back {back_s:.1f} s after the last boot"

    def until_connected(self, hosts, since):
        """Returns the time until each of these new agents has completed a renewal."""
        waiting = list(hosts)

        def are_connected():
            while waiting and waiting[-1].agent.has_logged("connected"):
                waiting.pop()
            return not waiting
        return self.observer.seconds_until(are_connected, since, 0, RETURN_GOAL_S)

    def until_settled(self, since):
        """Returns the time from which every host has a connection to a running server, and none opens another."""
        addresses, seen = {host.address for host in self.site.hosts}, set()

        def is_settled():
            current = {(address, port) for server in self.site.running_servers()
                       for address, port in server.connections() if address in addresses}
            has_new = not current <= seen
            seen.update(current)
            return not has_new and {address for address, _ in current} == addresses
        return self.observer.seconds_until(is_settled, since, self.aftermath_s)

    def restore_power(self, hosts):
        """Everything loses power, and the servers boot when the agents of `hosts` are waiting for them. Returns the
        time of that boot, and a remark. DNS is right early, from the snapshots, and may go wrong after that."""
        self.power_off(self.site.hosts, self.site.servers)
        self.site.end_agents(self.site.hosts)
        self.start_hosts(hosts)
        began = time.monotonic()
        self.boot_servers(self.site.servers)
        with self.site.throttled():
            back_s = self.until_connected(hosts, began)
            complete_s = self.observer.seconds_until(lambda: self.observer.is_right, began, self.aftermath_s)
        self.goals.at_most(f"{self.name}: seconds until the agents are back", back_s, RETURN_GOAL_S, "{:.0f}")
        if complete_s == math.inf:
            self.goals.at_most(f"{self.name}: seconds from then until DNS stays right", math.inf, PATIENCE_S, "{:.0f}")
        return began, f"agents back {back_s:.1f} s after the servers' boot, complete after {complete_s:.1f} s"

    def busiest_server(self):
        return max(self.site.servers, key=lambda server: len(self.site.hosts_of(server)))

    @contextlib.contextmanager
    def scarce_cpu(self):
        """The three servers, including their etcd members, share one core."""
        usual_cores = os.sched_getaffinity(self.site.servers[0].process.pid)
        for server in self.site.servers:
            server.pin({machine.SERVER_CORE})
        with self.site.throttled():
            yield
        for server in self.site.servers:
            server.pin(usual_cores)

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
        accepted_before, began = self.site.n_accepted(), time.monotonic()
        server.power_off()
        with self.site.throttled():
            settled_s = self.until_settled(began)
        n_accepted = self.site.n_accepted() - accepted_before
        self.goals.at_most(f"{self.name}: seconds until the agents have settled", settled_s, PATIENCE_S, "{:.1f}")
        server.boot()
        outcome = "did not settle" if settled_s == math.inf else f"settled in {settled_s:.1f} s"
        return (f"it had {n_hosts} hosts; the agents {outcome}, and the others accepted {n_accepted} connections; it "
                f"answered {self.until_right(self.aftermath_s / 6):.1f} s after its boot")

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
        _, remark = self.restore_power(self.site.hosts)
        return remark

    def partial_power_on(self):
        """A tenth of the hosts stay dead until the others are back."""
        dead = self.site.hosts[:math.ceil(len(self.site.hosts) / 10)]  # Neighbours belong to different services.
        began, remark = self.restore_power([host for host in self.site.hosts if host not in dead])
        gone_s = max(self.observer.dead_seen_at - began, 0) if self.observer.is_clean else math.inf
        self.goals.at_most(f"{self.name}: seconds until the dead hosts have left", gone_s, PATIENCE_S, "{:.1f}")
        self.start_hosts(dead)
        return f"{len(dead)} dead hosts left permanently after {gone_s:.1f} s; {remark}"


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
    "partial-power-on": Trial.partial_power_on,
}

# {name: (scenario, hosts, percent of a core for each rollcalld)}
THROTTLED = {
    "throttled-power-on": (Trial.power_on, 200, 4),
    "throttled-server": (Trial.dead_server, 250, 2.5),
}
