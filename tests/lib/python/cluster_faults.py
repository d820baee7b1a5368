"""Runs a cluster in network namespaces, with clients on every host, under a random schedule of faults.

    unshare --pid --mount-proc --fork --kill-child -- python3 cluster_faults.py --seed 7 --seconds 15

Prints one line of JSON with the seed, violations, counters and schedule. The seed determines the schedule, but not the
exact timing. Other programs call run(), which starts this script in the namespaces that hosts.py requires.

Scripted scenarios cover only the faults that their author anticipated. Here, a checker searches the clients' history
for writes that are not linearizable, leases that expired early or much too late, replicas that went backwards, and
failed lookups.

Renewing clients stay with one node while it responds, which is necessary to catch a node that does not notice its
isolation. A pause of the machine extends the time that a lease may take to expire, as a fault does. A compaction or
a change of etcd's leader is repeated until etcd accepts it, and fails the run otherwise. Only the simulation covers
changes of the wall clock."""

import argparse
import concurrent.futures
import contextlib
import json
import math
import os
import random
import shutil
import signal
import subprocess
import sys
import threading
import time

import cluster_checker
import cluster_judge
import hosts
import rollcall_server
import tools
from cluster_clients import Querier, History, Renewer, Link, Writer, instances, register_steady
from etcd_server import Etcd
from rollcall_server import Server, ServerError
from waiting import wait_until

NODES = 3
SERVICES, PER_SERVICE = 8, 3          # services and instances that the writers share
RENEWERS_PER_NODE, WRITERS_PER_NODE = 2, 2
TIMING = cluster_checker.Timing(cluster_judge.SESSION_S, cluster_judge.FRESHNESS_S)
REVISION_BITS = 7                     # low bits of a registry revision: the position within an etcd transaction
HEALING_S = 30                        # All nodes must accept writes this soon after the last fault.
AGREEING_S = 15                       # Time allowed for convergence. A write commits or times out within 5 s.
TIMEOUT_S = 600                      # Startup timeout. Callers of NamespaceNode.wait() apply a shorter one.
ERROR_BYTES = 3000                    # length of the log tail included in an error
PORT = 5380


class NamespaceNode:
    """A rollcalld process on a simulated host, with the attributes that cluster_clients.py requires."""

    def __init__(self, host, options):
        self.host, self.name, self.port, self.stamp = host, f"node{host.number}", PORT, None
        own = {"server.workers": 1, "server.log_level": "info", "registry.insecure": "yes",
               "dns.listen": f"127.0.0.1:53,{host.address}:53",
               "registry.listen": f"127.0.0.1:{PORT},{host.address}:{PORT}"}
        self.server = Server(dev=False, dns=None, registry=None, options={**own, **options})
        self.address, self.starting, self.errors = host.address, None, []
        self.lock, self.is_ready, self.is_down = threading.Lock(), False, False  # down: killed or paused by the test

    def start(self):
        """Starts the node in the background, because startup blocks while etcd is unavailable. Returns once the process
        runs, so that the time which a busy machine takes to start it counts as part of the fault."""
        self.is_ready = self.is_down = False
        before = self._starts()
        self.starting = threading.Thread(target=self._start, daemon=True)
        self.starting.start()
        wait_until(lambda: self._starts() > before or not self.starting.is_alive(), what=f"{self.name} runs")

    def move(self, address):
        """Makes the node listen on another address of its host from its next start."""
        for i, word in enumerate(self.server.command):
            if word.startswith(("dns.listen=", "registry.listen=")):
                self.server.command[i] = word.replace(f",{self.address}:", f",{address}:")
        self.address = address

    def _starts(self):
        return self.server.log().count("event=joining ")

    def _start(self):
        try:
            with self.host:
                self.server.expected_status = 0
                self.server.start()
        except ServerError as error:
            if not self.is_down:  # The error is expected if the test killed the node during startup.
                self.errors.append(str(error)[-ERROR_BYTES:])
            return
        self.dns = self.server.dns
        self._set(is_ready=True)

    def _set(self, **what):
        """Updates the flags and `stamp` atomically. `stamp` is set only while the node is ready and not down."""
        with self.lock:
            vars(self).update(what)
            self.stamp = object() if self.is_ready and not self.is_down else None

    def wait(self, seconds):
        self.starting.join(seconds)
        if self.stamp is None:
            raise AssertionError(f"{self.name} did not become ready within {seconds} s:\n{self.server.log()[-2000:]}")

    def _end(self, number):
        """Signals the process, which may still be starting, and waits for the startup thread."""
        self._set(is_down=True)
        wait_until(lambda: self.server.process is not None or not self.starting.is_alive(), 5)
        if self.server.process is not None:
            self.server.signal(number)
        self.starting.join()

    def kill(self):
        self._end(signal.SIGKILL)
        if self.server.process is not None:
            self.server.process.wait()
        self.server.process = None  # The next start is asynchronous, so a stale handle could be mistaken for it.

    def end(self):
        """Stops the node with SIGTERM. Adds a sanitizer report or a non-zero exit status to `errors`."""
        self._end(signal.SIGTERM)
        try:
            self.server.stop()
        except ServerError as error:
            self.errors.append(str(error)[-ERROR_BYTES:])

    def pause(self):
        self._set(is_down=True)
        wait_until(lambda: self.server.process is not None or not self.starting.is_alive(), 5)
        if self.server.process is not None:
            self.server.signal(signal.SIGSTOP)

    def resume(self):
        if self.server.process is None:
            return
        self.server.signal(signal.SIGCONT)
        self._set(is_down=False)


class NamespaceCluster:
    def __init__(self, store="etcd", count=NODES, options=None, etcd_args=(), etcd_tls=None):
        self.hosts = hosts.Hosts(count + 1)
        *servers, self.backend_host = self.hosts
        self.etcd = Etcd(args=etcd_args, tls=etcd_tls, hosts=servers) if store == "etcd" else None
        self.nodes = [NamespaceNode(host, {**self.options(store, host), **(options or {})}) for host in servers]
        self.background = []  # (name, future) of each fault that in_the_background() has started

    def endpoints(self, host):
        """Returns the etcd endpoints, with the member on `host` first."""
        members = self.etcd.members
        return ",".join(m.endpoint for m in members[host.number:] + members[:host.number])

    def options(self, store, host):
        if store != "etcd":
            return {"store.type": store}
        return {"store.type": "etcd", "etcd.endpoints": self.endpoints(host), "etcd.node": f"node{host.number}",
                "etcd.session": f"{TIMING.session_s}s", "etcd.max_staleness": f"{TIMING.freshness_s}s"}

    def start(self):
        if self.etcd is not None:
            self.etcd.start()
        for node in self.nodes:
            node.start()
        for node in self.nodes:
            node.wait(HEALING_S)

    def close(self, keep=None):
        """Destroys the cluster. If `keep` is set, the logs of the nodes and of etcd are copied to that directory."""
        for node in self.nodes:
            if node.starting is not None:
                node.kill()
            if keep is not None:
                os.makedirs(keep, exist_ok=True)
                shutil.copy(node.server.stderr_path, os.path.join(keep, f"{node.name}.log"))
            node.server.clean()
        if self.etcd is not None:
            for member in self.etcd.members:
                if keep is not None and os.path.exists(member.log_path):
                    shutil.copy(member.log_path, os.path.join(keep, f"etcd-{member.name}.log"))
            self.etcd.clean()
        self.hosts.close()


# ── faults: each function returns a callback that undoes the fault ──

def kill_node(c, n):
    c.nodes[n].kill()
    return c.nodes[n].start


def end_node(c, n):
    c.nodes[n].end()
    return c.nodes[n].start


def pause_node(c, n):
    c.nodes[n].pause()
    return c.nodes[n].resume


def kill_member(c, n):
    c.etcd.members[n].kill()
    return c.etcd.members[n].start


def pause_member(c, n):
    c.etcd.members[n].pause()
    return c.etcd.members[n].resume


def cut_host(c, n):
    c.hosts.cut(n)
    return lambda: c.hosts.plug(n)


def partition_hosts(c, n):
    """Blocks traffic between host n and the next host."""
    pair = n, (n + 1) % len(c.nodes)
    c.hosts.part(*pair)
    return lambda: c.hosts.join(*pair)


def disturb_host(c, n):
    c.hosts.disturb(n)
    return lambda: c.hosts.calm(n)


def lose_large_packets(c, n):
    """Heartbeats pass, but a TCP connection to the host stalls at its first large segment."""
    c.hosts.drop_large_packets(n)
    return lambda: c.hosts.calm(n)


def in_the_background(act):
    """Repeats `act` until it returns true. It runs in a thread, so that an unavailable etcd does not delay the
    schedule. See await_background()."""
    def inject(c, n):
        def attempt():
            begin = time.monotonic()
            return act(c, n) and [begin, time.monotonic()]

        def repeat():
            try:
                future.set_result(wait_until(attempt, TIMEOUT_S))
            except Exception as error:
                future.set_exception(error)

        future = concurrent.futures.Future()
        c.background.append((act.__name__, future))
        threading.Thread(target=repeat, daemon=True).start()
    return inject


def compact(c, n):
    answer = c.etcd.ctl_at(n, "get", "/", "--write-out=json")
    return answer is not None and c.etcd.ctl_at(n, "compact", json.loads(answer)["header"]["revision"]) is not None


def move_leader(c, n):
    """Makes member n the leader, or the next one if it already leads."""
    count = len(c.etcd.members)
    for target in n, (n + 1) % count:
        answer = c.etcd.ctl_at(target, "endpoint", "status", "--write-out=json")
        if answer is None:
            return False
        status = json.loads(answer)[0]["Status"]
        member = status["header"]["member_id"]
        if member != status.get("leader"):  # Only the current leader accepts the command.
            return any(c.etcd.ctl_at(at, "move-leader", f"{member:x}") is not None for at in range(count))
    return False


# name: (function, affected resource, relative frequency, maximum duration in seconds or 0 if instantaneous)
FAULTS = {
    "kill a node": (kill_node, "node", 4, 3),
    "shut down a node": (end_node, "node", 1, 1),
    "pause a node": (pause_node, "node", 3, 8),
    "kill an etcd member": (kill_member, "member", 2, 4),
    "pause an etcd member": (pause_member, "member", 2, 4),
    "disconnect a host": (cut_host, "host", 4, 9),
    "partition two hosts": (partition_hosts, "parted", 3, 6),
    "lose and delay packets": (disturb_host, "qdisc", 1, 5),
    "lose large packets": (lose_large_packets, "qdisc", 2, 5),
    "compact": (in_the_background(compact), None, 2, 0),
    "move etcd's leader": (in_the_background(move_leader), None, 1, 0),
}
LOCAL = ("kill a node", "shut down a node", "pause a node")  # faults that apply without etcd


def make_plan(rng, seconds, count, names):
    """Returns a schedule [(start, end, fault name, host number)]. Faults on one resource never overlap, and at most one
    pair of hosts is partitioned at a time."""
    plan, at, busy = [], 0.5, {}
    weights = [FAULTS[name][2] for name in names]
    while at < seconds:
        name, n = rng.choices(names, weights)[0], rng.randrange(count)
        _, resource, _, longest = FAULTS[name]
        until = at + rng.uniform(0.1, longest) if longest else at
        thing = (resource, None if resource == "parted" else n)
        if resource is None or busy.get(thing, -1) < at - 0.05:
            busy[thing] = until
            plan.append((round(at, 2), round(until, 2), name, n))
        at += rng.expovariate(0.8)
    return plan


def execute(cluster, plan, table):
    """Injects the scheduled faults and returns the actual [begin, end] time of each."""
    begin, faults, undo = time.monotonic(), [], []
    steps = sorted([(at, 0, i) for i, (at, *_) in enumerate(plan)]
                   + [(until, 1, i) for i, (_, until, *_) in enumerate(plan)])
    ends = {}
    for at, is_end, i in steps:
        time.sleep(max(0, begin + at - time.monotonic()))
        if not is_end:
            faults.append([time.monotonic(), math.inf])
            ends[i] = len(faults) - 1, table[plan[i][2]][0](cluster, plan[i][3])
        else:
            number, undo = ends.pop(i)
            if undo is not None:
                undo()
            faults[number][1] = time.monotonic()
    return faults


# ── running a schedule ──

def make_clients(nodes, history, rng):
    keys = [(f"shared-{s}", f"i{i}") for s in range(SERVICES) for i in range(PER_SERVICE)]
    clients = []
    for node in nodes:
        seeded = lambda: random.Random(rng.random())  # noqa: E731
        clients += [Writer(node, history, seeded(), f"writer {n} of {node.name}", keys)
                    for n in range(WRITERS_PER_NODE)]
        clients += [Renewer(nodes, history, seeded(), f"renewer-{node.name}-{n}") for n in range(RENEWERS_PER_NODE)]
        clients.append(Querier(node, history, seeded(), f"querier of {node.name}"))
    return clients


def accepts_writes(node, history):
    link = Link(node, history)
    _, _, reply = link.call("REGISTER", f"healed-{node.name}", "10.0.0.3", 80, "ID", "i", "TTL", "1h")
    link.close()
    return isinstance(reply, list)


def versions_at(node, history):
    """Returns {(service, id): version} from consistent reads at `node`, or None if it is unavailable."""
    link, found = Link(node, history), {}
    try:
        for service in range(SERVICES):
            _, _, reply = link.call("LIST", f"shared-{service}", "CONSISTENT")
            if reply is None:
                return None
            found.update({(service, id): version for id, (version, _) in instances(reply).items()})
    finally:
        link.close()
    return found


def agree(nodes, history):
    """Returns whether all nodes list the same instances. Writes that timed out may delay this briefly."""
    seen = [versions_at(node, history) for node in nodes]
    return None not in seen and all(one == seen[0] for one in seen)


def await_recovery(cluster, history):
    """Checks that every node accepts writes within HEALING_S. Returns the [begin, end] of the wait."""
    begin = time.monotonic()
    try:
        for node in cluster.nodes:
            node.wait(HEALING_S)
            wait_until(lambda node=node: accepts_writes(node, history), HEALING_S)
    except AssertionError as error:
        history.violated("no recovery", f"a node still rejects writes {HEALING_S} s after the last fault: {error}")
    return [begin, time.monotonic()]


def await_background(cluster, history):
    """Checks that each fault in the background has happened by HEALING_S from now. Returns their [begin, end]."""
    times, deadline = [], time.monotonic() + HEALING_S
    for name, future in cluster.background:
        try:
            times.append(future.result(max(0, deadline - time.monotonic())))
        except Exception as error:
            history.violated("fault not injected", f"{name}: {error!r}")
    return times


def note_stalls(history):
    """From now on, records each time for which the machine did not run the test, and so perhaps no node either."""
    def watch():
        begin = time.monotonic()
        while True:
            time.sleep(0.05)
            end = time.monotonic()
            if end - begin > cluster_checker.MARGIN_S / 2:
                history.count("stalls")
                history.outages.append([begin, end])
            begin = end

    threading.Thread(target=watch, daemon=True).start()


def stop_clients(cluster, history, clients):
    """Stops the clients and checks that the replicas converge."""
    for client in clients:
        client.stopping.set()
    for client in clients:
        client.join()
    try:
        wait_until(lambda: agree(cluster.nodes, history), AGREEING_S)
    except AssertionError:
        history.violated("replicas diverged", f"the nodes do not agree {AGREEING_S} s after the end: "
                         f"{[versions_at(node, history) for node in cluster.nodes]}")


def end(cluster, history):
    for node in cluster.nodes:
        node.end()
        for error in node.errors:
            history.violated("unclean shutdown", f"{node.name}: {error}")


def run_schedule(args):
    rng = random.Random(args.seed)
    names = args.only or (list(FAULTS) if args.store == "etcd" else LOCAL)
    count = NODES if args.store == "etcd" else 1
    plan = make_plan(rng, args.seconds, count, names)
    history = History(TIMING.freshness_s, REVISION_BITS if args.store == "etcd" else 0)
    cluster = NamespaceCluster(args.store, count)
    try:
        cluster.start()
        register_steady(cluster.nodes, history)
        note_stalls(history)
        clients = make_clients(cluster.nodes, history, rng)
        for client in clients:
            client.start()
        faults = execute(cluster, plan, FAULTS)
        cluster.hosts.heal()
        faults.append(await_recovery(cluster, history))
        faults += await_background(cluster, history)
        time.sleep(args.calm)
        stop_clients(cluster, history, clients)
        end(cluster, history)
    finally:
        cluster.close(args.keep)
    begin = time.monotonic()
    violations = cluster_checker.verify(history, faults, TIMING)
    return {"seed": args.seed, "violations": violations, "counts": dict(history.counts),
            "leases abandoned": len(history.abandoned),
            "verification seconds": round(time.monotonic() - begin, 1), "plan": plan}


def skip_reason():
    for program in ("etcd", "nft"):
        if tools.find(program) is None:
            return f"{program} is not installed, nor unpacked below ROLLCALL_TEST_TOOLS"
    return hosts.skip_reason(uses_prefix=True)


def run(seed, seconds, *more, timeout=300, script=__file__):
    return run_script(script, seed, ["--seconds", str(seconds), *more], timeout)


def run_script(script, seed, arguments, timeout):
    """Runs one schedule in a subprocess and returns its result. The schedule ends if this process is killed."""
    command = ["setpriv", "--pdeathsig", "KILL", *hosts.PREFIX, sys.executable, "-B", os.path.realpath(script),
               "--seed", str(seed), *arguments]
    try:
        done = subprocess.run(command, capture_output=True, text=True, timeout=timeout, check=False)
    except subprocess.TimeoutExpired:
        return {"seed": seed, "violations": [f"the run timed out after {timeout} s"], "counts": {}}
    if done.returncode != 0:
        return {"seed": seed, "violations": [f"the run exited with status {done.returncode}: {done.stderr[-2000:]}"],
                "counts": {}}
    return json.loads(done.stdout)


@contextlib.contextmanager
def run_pool(at_once):
    """Yields a thread pool. On exit, waits for running schedules and cancels the queued ones."""
    pool = concurrent.futures.ThreadPoolExecutor(at_once)
    try:
        yield pool
    finally:
        pool.shutdown(cancel_futures=True)


def main():
    rollcall_server.START_DEADLINE = TIMEOUT_S
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seed", type=int, required=True)
    parser.add_argument("--seconds", type=float, default=15, help="duration of fault injection")
    parser.add_argument("--calm", type=float, default=3, help="seconds to keep running after recovery")
    parser.add_argument("--only", action="append", choices=list(FAULTS), help="inject only this fault; may be repeated")
    parser.add_argument("--keep", metavar="DIRECTORY", help="save the logs in this directory")
    parser.add_argument("--store", default="etcd", help="store type; any other than etcd runs on a single host")
    print(json.dumps(run_schedule(parser.parse_args())))


if __name__ == "__main__":
    main()
