"""Runs the cluster of cluster_faults.py with real backends under one failure at a time, and judges its DNS answers.

    unshare --pid --mount-proc --fork --kill-child -- python3 cluster_failures.py --seed 7 --keep logs

Unlike the short, overlapping faults of cluster_faults.py, each failure outlasts the bounds of cluster_judge.py. The
clients are slow, so that many schedules can run at once. The seed determines the failures and the backends' changes."""

import argparse
import functools
import json
import os
import random
import time

import cluster_backends
import cluster_checker
import cluster_faults
import cluster_judge
from cluster_backends import Heartbeat, Observer, Registrar
from cluster_clients import History, Querier, Writer, register_steady
from cluster_faults import NODES, TIMING
from cluster_judge import DELAYS_S, GRACE_S, LEASE_BOUND_S, Fault
from waiting import wait_until

SECONDS = 25  # No failure begins after this time.
CLIENT_PAUSE_S = 1.5
ETCD_ARGS = ["--pre-vote", "--heartbeat-interval=200"]  # setup-cluster enables pre-vote. Fewer heartbeats save CPU.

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


def exceed_quota(c, n):
    c.etcd.set_full(True)
    return lambda: c.etcd.set_full(False)


def restore(c, n):
    path = os.path.join(c.etcd.directory, "snapshot.db")
    wait_until(lambda: c.etcd.ctl_at(n, "snapshot", "save", path) is not None, what="etcd saves a snapshot")
    return lambda: c.etcd.restore(path)


def restart_with(stop):
    def inject(c, n):
        c.owned.append(cluster_backends.owned_by(c.nodes[n], c.nodes[n - 1], c.history))
        return stop(c, n)
    return inject


# name: (function, kind in cluster_judge.DELAYS_S, relative frequency)
FAULTS = {
    "drop packets from the backends to a node": (drop_replies, "backends", 3),
    "remove a node's route to the backends": (reject_probes, "backends", 2),
    "restart a node": (restart_with(cluster_faults.end_node), "node", 1),
    "crash and restart a node": (restart_with(cluster_faults.kill_node), "node", 1),
    "kill a node": (cluster_faults.kill_node, "node", 1),
    "pause a node": (cluster_faults.pause_node, "node", 1),
    "power off a host": (together((cluster_faults.cut_host, 0), (cluster_faults.kill_member, 0),
                                  (cluster_faults.kill_node, 0)), "host", 2),
    "disconnect a host": (cluster_faults.cut_host, "isolated", 2),
    "partition two hosts": (cluster_faults.partition_hosts, "pair", 1),
    "kill an etcd member": (cluster_faults.kill_member, "member", 1),
    "pause an etcd member": (cluster_faults.pause_member, "member", 1),
    "kill etcd": (together(*((cluster_faults.kill_member, n) for n in range(NODES))), "outage", 2),
    "lose etcd's quorum": (together((cluster_faults.kill_member, 0), (cluster_faults.pause_member, 1)), "outage", 2),
    "exceed etcd's quota": (exceed_quota, "outage", 2),
    "restore an etcd snapshot": (restore, "restore", 2),
}
RESTARTS = ("restart a node", "crash and restart a node")


def make_plan(rng, seconds, only=None):
    """Returns ([(start, end, fault name, host number)], duration). Half of the etcd outages include a restart."""
    plan, at, names = [], LEASE_BOUND_S, only or list(FAULTS)
    while not plan or at < seconds:
        [name] = rng.choices(names, [FAULTS[name][2] for name in names])
        kind = FAULTS[name][1]
        length = DELAYS_S[kind][0] + LEASE_BOUND_S + (GRACE_S if kind in cluster_judge.AWAY else rng.uniform(2, 6))
        until = at + (rng.uniform(0.1, 1) if name in RESTARTS else length)
        plan.append((round(at, 2), round(until, 2), name, rng.randrange(NODES)))
        if kind == "outage" and rng.random() < 0.5:
            restart = at + rng.uniform(0.5, 2)
            plan.append((round(restart, 2), round(restart + 0.3, 2), rng.choice(RESTARTS), rng.randrange(NODES)))
        at = until + DELAYS_S[kind][1] + LEASE_BOUND_S + 1
    return plan, at


class Run(cluster_faults.Cluster):
    def __init__(self, args):
        super().__init__(options={"etcd.node_grace": f"{GRACE_S}s"}, etcd_args=ETCD_ARGS)
        rng = random.Random(args.seed)
        self.history, self.owned = History(TIMING.freshness_s, cluster_faults.REVISION_BITS), []
        self.plan, self.seconds = make_plan(rng, args.seconds, args.only)
        self.backends = cluster_backends.make_backends(self)
        self.changes = cluster_backends.plan_changes(rng, self.backends, self.seconds - LEASE_BOUND_S)
        self.observer = Observer(self.nodes, self.history, self.backends)
        self.registrars = [Registrar(node, self.history, random.Random(rng.random())) for node in self.nodes]
        self.clients = [self.observer, *self.registrars, *self.more_clients(rng)]

    def more_clients(self, rng):
        yield from (Heartbeat(self.nodes, self.history, backend) for backend in self.backends if backend.is_leased)
        has_restore = any(FAULTS[name][1] == "restore" for _, _, name, _ in self.plan)
        for node in self.nodes:
            yield Querier(node, self.history, random.Random(rng.random()), node.name, 3 * CLIENT_PAUSE_S)
            if not has_restore:  # A restore undoes updates and deregistrations, which is not linearizable.
                yield Writer(node, self.history, random.Random(rng.random()), f"writer of {node.name}",
                             [("shared-0", "i0"), ("shared-0", "i1")], CLIENT_PAUSE_S)

    def execute(self):
        self.start()
        register_steady(self.nodes, self.history)
        for backend in self.backends:
            cluster_backends.call(self.nodes[backend.node], self.history, *backend.registration())
        for client in self.clients:
            client.start()
        wait_until(lambda: self.observer.sees_all(self.backends), what="every node serves every backend")
        self.zero, self.started = time.monotonic(), time.time()
        self.observer.changes = [(self.zero + at, self.backends[i], state) for at, i, state in self.changes]
        self.times = cluster_faults.execute(self, self.plan, FAULTS)
        time.sleep(self.seconds - max(until for _, until, *_ in self.plan))
        cluster_faults.await_recovery(self, self.history)
        cluster_faults.stop_clients(self, self.history, self.clients)
        for registrar in self.registrars:
            registrar.verify(self.nodes)
        cluster_backends.verify_listed(self.backends, self.nodes, self.history)
        cluster_faults.end(self, self.history)

    def faults(self):
        owned = iter(self.owned)
        for (_, _, name, n), (begin, end) in zip(self.plan, self.times):
            unwritable = [i for i, r in enumerate(self.registrars) if any(begin < at < end for at in r.failures)]
            yield Fault(FAULTS[name][1], n, begin, end, next(owned) if name in RESTARTS else (), unwritable)

    def result(self):
        samples = [sample for sample in self.observer.samples if sample.sent > self.zero]
        wrong, counts = cluster_judge.verify(samples, self.backends, list(self.faults()), self.zero)
        return {"violations": cluster_checker.verify(self.history, self.times, TIMING) + wrong, "wrong answers": wrong,
                "counts": {**self.history.counts, **counts}, "plan": self.plan, "started": round(self.started, 1),
                "CPU seconds": round(sum(os.times()[:4]), 1)}


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seed", type=int, required=True)
    parser.add_argument("--seconds", type=float, default=SECONDS, help="time after which no failure begins")
    parser.add_argument("--only", action="append", choices=list(FAULTS), help="inject only this fault; may be repeated")
    parser.add_argument("--keep", metavar="DIRECTORY", help="save the node logs in this directory")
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
