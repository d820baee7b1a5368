"""Runs the cluster of cluster_faults.py with real backends under one failure at a time, and judges its DNS answers:
those of each node, and those that an application host gets from its resolver.

    unshare --pid --mount-proc --fork --kill-child -- python3 cluster_failures.py --seed 7 --keep logs

Unlike the short, overlapping faults of cluster_faults.py, each failure outlasts the bounds of cluster_judge.py. The
clients are slow, so that many schedules can run at once. The seed determines the failures and the backends' changes."""

import argparse
import functools
import glob
import itertools
import json
import os
import random
import signal
import tempfile
import time

import cluster_backends
import cluster_checker
import cluster_faults
import cluster_judge
import hosts
import local_resolver
from cluster_backends import Backend, Heartbeat, Observer, Registrar, Sidecar, address_of, listener
from cluster_clients import History, Querier, Writer, register_steady
from cluster_faults import NODES, TIMING
from cluster_judge import DELAYS_S, GRACE_S, LEASE_BOUND_S, WRITE_S, Fault
from rollcall_server import Server
from tools import Tool
from waiting import wait_until

SECONDS = 25  # No failure begins after this time.
CLIENT_PAUSE_S = 1.5
ETCD_ARGS = ["--pre-vote", "--heartbeat-interval=200"]  # Pre-vote as in production. Fewer heartbeats save CPU.

run = functools.partial(cluster_faults.run, script=__file__)


def together(*steps):
    """Combines faults. Each step is (function, offset of its host from n)."""
    def inject(c, n):
        undo = [act(c, (n + offset) % NODES) for act, offset in steps]
        return lambda: [step() for step in undo]
    return inject


def add_route(host, *route):
    host.run("ip", "route", "add", *route)
    return lambda: host.run("ip", "route", "delete", *route)


def drop_replies(c, n):
    return add_route(c.backend_host, "blackhole", c.hosts[n].address)


def reject_probes(c, n):
    return add_route(c.hosts[n], "unreachable", cluster_backends.NETWORK)


def add_rule(host, rule, hook="output", sets=""):
    """Filters the host's packets with nftables. `sets` declares the sets that the rule uses."""
    def nft(command):
        with host:
            Tool("nft").accepts(command)
    nft(f"table inet fault {{ {sets} chain {hook} {{ type filter hook {hook} priority 0; {rule}; }}; }}")
    return lambda: nft("delete table inet fault")


def refuse_probes(c, n):
    backends = f"ip daddr {cluster_backends.NETWORK} tcp dport {cluster_backends.PORT}"
    return add_rule(c.hosts[n], f"{backends} reject with tcp reset")


def block_etcd(c, n):
    """The host's etcd member keeps working, because members use another port among themselves."""
    return add_rule(c.hosts[n], "tcp dport 2379 drop")


def block_peers(c, n):
    return add_rule(c.hosts[n], f'oifname "eth0" tcp dport {cluster_faults.PORT} drop')


def cut_server(c, n):
    """Only the resolver's host still reaches the server, which is the one host that must not believe it."""
    return add_rule(c.hosts[n], f'iifname "eth0" ip saddr != {c.resolver_host.address} drop', "input")


def stall_server(c, n):
    """The server does not have etcd's leader, so the others keep working. One large write stalls its connections."""
    other = (n + 1) % NODES
    wait_until(lambda: cluster_faults.move_leader(c, other), what="another member leads etcd")
    undo = cluster_faults.lose_large_packets(c, n)
    padding = [word for i in range(8) for word in ("META", f"k{i}", "x" * 250)]
    cluster_backends.call(c.nodes[other], c.history, "REGISTER", "large", "10.0.0.1", 80, "TTL", 0,
                          "ID", f"i{next(c.generations)}", *padding)
    return undo


def cut_wan(c, n):
    return cluster_faults.cut_host(c, c.dc2_host.number)


def exceed_quota(c, n):
    c.etcd.set_full(True)
    return lambda: c.etcd.set_full(False)


def restore(c, n):
    path = os.path.join(c.etcd.directory, "snapshot.db")
    wait_until(lambda: c.etcd.ctl_at(n, "snapshot", "save", path) is not None, what="etcd saves a snapshot")
    return lambda: c.etcd.restore(path)


def change_address(c, n, stop=cluster_faults.end_node):
    """The node returns at a new address, where the same programs register again. Nothing deregisters the old ones."""
    node, start = c.nodes[n], stop(c, n)
    cluster_backends.vacate(node, c.backends)

    def undo():
        backends = cluster_backends.settle(node, next(c.generations))
        start()
        c.follow_servers()
        for backend in backends:
            c.add(backend)
    return undo


def rebuild_host(c, n):
    undo = change_address(c, n, cluster_faults.kill_node)
    for path in glob.glob(c.nodes[n].server.path("snapshot-*")):
        os.remove(path)
    return undo


def deploy(c, n):
    """Replaces the instances of app and api, at the node after n."""
    n, number = (n + 1) % NODES, 100 + 2 * next(c.generations)
    old = [backend for backend in c.backends if backend.service in ("app", "api") and backend.state != "gone"]
    c.add(Backend("app", address_of(number), n))
    c.add(listener(c, "api", number + 1, n))
    for backend in old:
        backend.set("gone")
        backend.request(c.nodes[n], c.history, "DEREGISTER", backend.service, backend.id)


def kill_service(c, n):
    backends = [backend for backend in c.backends if backend.service == "both" and not backend.is_remote]
    for backend in backends:
        backend.set("refusing" if n else "silent")
    return lambda: [backend.set("alive") for backend in backends]


def everywhere(act):
    return together(*((act, n) for n in range(NODES)))


power_off = together((cluster_faults.cut_host, 0), (cluster_faults.kill_member, 0), (cluster_faults.kill_node, 0))

# name: (function, kind in cluster_judge.DELAYS_S, relative frequency)
FAULTS = {
    "drop packets from the backends to a node": (drop_replies, "backends", 3),
    "remove a node's route to the backends": (reject_probes, "backends", 2),
    "reject a node's probes": (refuse_probes, "backends", 2),
    "partition the nodes, but not etcd": (everywhere(block_peers), "peers", 2),
    "cut one node off from etcd": (block_etcd, "no etcd", 3),
    "cut the WAN": (cut_wan, "wan", 1),
    "restart a node": (cluster_faults.end_node, "node", 1),
    "crash and restart a node": (cluster_faults.kill_node, "node", 1),
    "change a node's address": (change_address, "node", 2),
    "rebuild a host": (rebuild_host, "node", 2),
    "kill a node": (cluster_faults.kill_node, "node", 1),
    "pause a node": (cluster_faults.pause_node, "node", 1),
    "power off a host": (power_off, "host", 2),
    "power off two hosts": (together((power_off, 0), (power_off, 1)), "outage", 3),
    "disconnect a host": (cluster_faults.cut_host, "isolated", 2),
    "cut a server off from all but the resolver": (cut_server, "isolated", 3),
    "lose large packets to a server": (stall_server, "stalled", 3),
    "partition two hosts": (cluster_faults.partition_hosts, "pair", 1),
    "kill an etcd member": (cluster_faults.kill_member, "member", 1),
    "pause an etcd member": (cluster_faults.pause_member, "member", 1),
    "kill etcd": (everywhere(cluster_faults.kill_member), "outage", 2),
    "kill etcd, with a second cluster": (everywhere(cluster_faults.kill_member), "outage", 2),
    "lose etcd's quorum": (together((cluster_faults.kill_member, 0), (cluster_faults.pause_member, 1)), "outage", 2),
    "exceed etcd's quota": (exceed_quota, "outage", 2),
    "restore an etcd snapshot": (restore, "restore", 2),
    "deploy": (deploy, None, 0),
    "kill a service": (kill_service, None, 0),
}
RESTARTS = ("restart a node", "crash and restart a node")
BRIEF = (*RESTARTS, "change a node's address")
MEANWHILE = {"cut one node off from etcd": "deploy", "cut a server off from all but the resolver": "deploy",
             "lose large packets to a server": "deploy", "kill etcd, with a second cluster": "kill a service"}
TWO_CLUSTERS = {"cut the WAN", "kill etcd, with a second cluster"}
DC2 = "dc2.service.local"


def make_plan(rng, seconds, only=None):
    """Returns ([(start, end, fault name, host number)], duration). Half of the etcd outages include a restart."""
    plan, at, names = [], LEASE_BOUND_S, only or list(FAULTS)
    while not plan or at < seconds:
        [name] = rng.choices(names, [FAULTS[name][2] for name in names])
        kind = FAULTS[name][1]
        length = DELAYS_S[kind][0] + LEASE_BOUND_S + (GRACE_S if kind in cluster_judge.AWAY else rng.uniform(2, 6))
        until = at + (rng.uniform(0.1, 1) if name in BRIEF else length)
        n = rng.randrange(NODES)
        plan.append((round(at, 2), round(until, 2), name, n))
        if name in MEANWHILE:
            plan.append((round(at + rng.uniform(1, WRITE_S), 2), round(until, 2), MEANWHILE[name], n))
        if kind == "outage" and name != "power off two hosts" and rng.random() < 0.5:
            restart = at + rng.uniform(0.5, 2)
            plan.append((round(restart, 2), round(restart + 0.3, 2), rng.choice(RESTARTS), rng.randrange(NODES)))
        at = until + DELAYS_S[kind][1] + LEASE_BOUND_S + 1
    return plan, at


class Run(cluster_faults.NamespaceCluster):
    def __init__(self, args):
        rng = random.Random(args.seed)
        self.plan, self.seconds = make_plan(rng, args.seconds, args.only)
        names = {name for _, _, name, _ in self.plan}
        options = {"etcd.node_grace": f"{GRACE_S}s", "etcd.stale_after": f"{cluster_judge.STALE_S}s"}
        if names & TWO_CLUSTERS:
            options.update({"dns.failover": DC2, f"forward {DC2}.remote_domain": "service.local",
                            f"forward {DC2}.upstreams": f"{hosts.NETWORK}{NODES + 2}"})
        super().__init__(options=options, etcd_args=ETCD_ARGS)
        self.history, self.generations = History(TIMING.freshness_s, cluster_faults.REVISION_BITS), itertools.count(1)
        self.backends, self.dc2 = cluster_backends.make_backends(self), None
        if names & TWO_CLUSTERS:
            self.make_dc2()
        self.resolver_host, self.resolver = hosts.Namespace(), None
        self.hosts.add(self.resolver_host)
        services = {backend.service for backend in self.backends}
        if "deploy" in names:
            self.backends.append(Backend("app", address_of(100), 0))
            services.update(("app", "api"))
        self.changes = cluster_backends.plan_changes(rng, self.backends, self.seconds - LEASE_BOUND_S)
        self.observer = Observer(self.nodes, self.resolver_host, self.history, services)
        self.registrars = [Registrar(node, self.history, random.Random(rng.random())) for node in self.nodes]
        self.clients = [self.observer, *self.registrars, *self.more_clients(rng)]

    def make_dc2(self):
        """The other cluster is a single server on the next host."""
        self.dc2_host = hosts.Namespace()
        self.hosts.add(self.dc2_host)
        self.dc2 = Server(dns=f"{self.dc2_host.address}:53", options={"server.workers": 1})
        self.backends += [listener(self, "both", 21, 0), listener(self, "both", 22, 1),
                          Backend("both", "10.80.0.1", None), Backend("remote", "10.80.0.2", None)]

    def start(self):
        super().start()
        self.resolver_files = tempfile.TemporaryDirectory()
        with self.resolver_host:
            resolver = local_resolver.LocalResolver(self.resolver_files.name, self.addresses(), "127.0.0.1")
            self.resolver = resolver.__enter__()
        if self.dc2 is not None:
            with self.dc2_host:
                self.dc2.start()
                for backend in self.backends:
                    if backend.is_remote:
                        self.dc2.call(*backend.registration())

    def addresses(self):
        return [node.address for node in self.nodes]

    def follow_servers(self):
        """Gives the resolver the servers' new addresses, as `rollcall cluster refresh` does."""
        _, _, config = local_resolver.generate(self.addresses(), "127.0.0.1")
        self.resolver.server.write("rollcalld.conf", config)
        self.resolver.server.signal(signal.SIGHUP)

    def close(self, keep=None):
        if self.resolver is not None:
            self.resolver.server.kill()
            self.resolver.server.clean()
            self.resolver_files.cleanup()
        if self.dc2 is not None:
            if self.dc2.is_running():
                self.dc2.kill()
            self.dc2.clean()
        super().close(keep)

    def add(self, backend):
        self.backends.append(backend)
        backend.request(self.nodes[backend.node], self.history, *backend.registration())

    def more_clients(self, rng):
        yield from (Heartbeat(self.nodes, self.history, backend) for backend in self.backends if backend.is_leased)
        has_restore = any(FAULTS[name][1] == "restore" for _, _, name, _ in self.plan)
        for node in self.nodes:
            yield Querier(node, self.history, random.Random(rng.random()), node.name, 3 * CLIENT_PAUSE_S)
            yield Sidecar(node, self.history, random.Random(rng.random()), self.backends)
            if not has_restore:  # A restore undoes updates and deregistrations, which is not linearizable.
                yield Writer(node, self.history, random.Random(rng.random()), f"writer of {node.name}",
                             [("shared-0", "i0"), ("shared-0", "i1")], CLIENT_PAUSE_S)

    def execute(self):
        self.start()
        register_steady(self.nodes, self.history)
        for backend in self.backends:
            if not backend.is_remote:
                cluster_backends.call(self.nodes[backend.node], self.history, *backend.registration())
        for client in self.clients:
            client.start()
        wait_until(lambda: self.observer.sees_all(self.backends), what="every node serves every backend")
        self.zero, self.started = time.monotonic(), time.time()
        self.observer.changes = [(self.zero + at, self.backends[i], state) for at, i, state in self.changes]
        cluster_faults.note_stalls(self.history)
        self.times = cluster_faults.execute(self, self.plan, FAULTS)
        time.sleep(self.seconds - max(until for _, until, *_ in self.plan))
        cluster_faults.await_recovery(self, self.history)
        cluster_faults.stop_clients(self, self.history, self.clients)
        for registrar in self.registrars:
            registrar.verify(self.nodes)
        cluster_backends.verify_listed(self.backends, self.nodes, self.history)
        cluster_faults.end(self, self.history)

    def faults(self):
        for (_, _, name, n), (begin, end) in zip(self.plan, self.times):
            unwritable = [i for i, r in enumerate(self.registrars) if any(begin < at < end for at in r.failures)]
            if FAULTS[name][1] is not None:
                yield Fault(FAULTS[name][1], n, begin, end, unwritable)
            if name == "power off two hosts":
                yield from (Fault("node", dead % NODES, begin, end) for dead in (n, n + 1))

    def result(self):
        samples = [sample for sample in self.observer.samples if sample.sent > self.zero]
        wrong, counts = cluster_judge.verify(samples, self.backends, list(self.faults()), self.zero)
        return {"violations": cluster_checker.verify(self.history, self.times, TIMING) + wrong, "wrong answers": wrong,
                "counts": {**self.history.counts, **counts}, "plan": self.plan, "started": round(self.started, 1),
                "CPU seconds": round(sum(os.times()[:4]), 1), "stalls": self.observer.stalls(self.zero)}


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seed", type=int, required=True)
    parser.add_argument("--seconds", type=float, default=SECONDS, help="time after which no failure begins")
    parser.add_argument("--only", action="append", choices=[name for name in FAULTS if name not in MEANWHILE.values()],
                        help="inject only this fault; may be repeated")
    parser.add_argument("--keep", metavar="DIRECTORY", help="save the logs in this directory")
    args = parser.parse_args()
    os.environ.update(GOMAXPROCS="1", GOGC="400")  # An almost idle etcd then needs less CPU time.
    schedule = Run(args)
    try:
        schedule.execute()
    finally:
        schedule.close(args.keep)
    print(json.dumps({"seed": args.seed, **schedule.result()}))


if __name__ == "__main__":
    main()
