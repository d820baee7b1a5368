"""Lets the clients of 10,000 instances on 100 hosts fall silent at once, with default settings, and counts the
instances that stay served. It all runs in a network namespace in which every address is local."""

import contextlib
import os
import socket
import time

import hosts
import machine
import report
import servers
import tools
from etcd_server import Etcd

TITLE = "Silent clients"
DEFAULTS = {"seconds": 60.0, "services": 1000}
QUICK = {"seconds": 7.0, "services": 20}
PER_HOST = 100
PORT = 8080
RENEW_S = 2.5
INCOMPLETE_S = 5  # The clients fall silent one after another, and names prefer those that have not yet.
# (store, instances in each service or None for all, whether the server reaches them)
CASES = (("sqlite", 10, True), ("sqlite", None, True), ("sqlite", None, False), ("etcd", 10, True))


class Client:
    """Registers the instances of one host as the agent does."""

    def __init__(self, server, number, per_service):
        self.socket = socket.create_connection(("127.0.0.1", server.registry), 30, (f"10.1.{number}.254", 0))
        self.replies = self.socket.makefile("rb")
        lines = []
        for k in range(PER_HOST):
            service = f"svc{k}-{number // per_service}" if per_service else "all"
            lines.append(f"REGISTER {service} 10.1.{number}.{k} {PORT} RENEW_TIMEOUT 10 HOLDER host{number}\r\n")
        self.requests = "".join([*lines, "PING\r\n"]).encode()

    def renew(self):
        self.socket.sendall(self.requests)
        while (line := self.replies.readline()) != b"+PONG\r\n":
            if not line or line.startswith(b"-"):
                raise machine.Failure(f"REGISTER: {line.decode()}")

    def close(self):
        self.replies.close()
        self.socket.close()


def start_server(stack, store, args, directory):
    options = {"store.type": store, "server.state_dir": directory}
    if store == "etcd":
        etcd = stack.enter_context(Etcd(3, syncs=True))
        options.update({"etcd.node": "node", "etcd.endpoints": etcd.endpoints})
    server = servers.Rollcalld(args.build, options)
    stack.callback(server.stop)
    return server


def close_connections(listener):
    with contextlib.suppress(BlockingIOError):
        while True:
            listener.accept()[0].close()


def measure(store, per_service, is_reachable, args, directory):
    with contextlib.ExitStack() as stack:
        network = stack.enter_context(contextlib.closing(hosts.Namespace()))
        stack.enter_context(network)
        network.run("ip", "link", "set", "lo", "up")
        network.run("ip", "route", "add", "local", "10.1.0.0/16", "dev", "lo")
        listener = stack.enter_context(socket.create_server(("", PORT), backlog=4096 if is_reachable else 0))
        listener.setblocking(False)
        server = start_server(stack, store, args, directory)
        clients = [stack.enter_context(contextlib.closing(Client(server, n, per_service)))
                   for n in range(args.services * 10 // PER_HOST)]
        for n, client in enumerate(clients):
            client.renew()
            clients[n // 2].renew()  # The first registrations must not be overdue before the last are made.
        for client in clients:
            client.renew()
            time.sleep(RENEW_S / len(clients))

        cpu, start, count = machine.cpu_seconds(server.pid), time.monotonic(), len(clients) * PER_HOST
        fewest, incomplete_s, sampled = count, 0.0, start
        while time.monotonic() < start + args.seconds:
            served, now = int(server.info()["served"]), time.monotonic()
            fewest = min(fewest, served)
            if served < count:
                incomplete_s += now - sampled
            sampled = now
            if is_reachable:  # Otherwise the queue is full, so the kernel drops the probes.
                close_connections(listener)
            time.sleep(0.1)
        return fewest, incomplete_s, (machine.cpu_seconds(server.pid) - cpu) / args.seconds


def run(args, directory, progress):
    """Runs the benchmark and returns its report section."""
    if reason := hosts.skip_reason():
        raise machine.Failure(reason)
    cases = [case for case in CASES if case[0] != "etcd" or tools.find("etcd")]
    count, rows, longest_s, goals = args.services * 10, [], 0.0, report.Goals()
    progress.plan(len(cases) * args.seconds)
    for number, (store, per_service, is_reachable) in enumerate(cases):
        progress.step(f"{count:,} silent instances with {store}", args.seconds)
        own = os.path.join(directory, str(number))
        os.mkdir(own)
        fewest, incomplete_s, cpu = measure(store, per_service, is_reachable, args, own)
        longest_s = max(longest_s, incomplete_s)
        rows.append((store, per_service or count, "open" if is_reachable else "unreachable", fewest,
                     f"{incomplete_s:.1f}", f"{cpu:.2f}"))
    goals.at_most("seconds in which some are not served", longest_s, INCOMPLETE_S, "{:.1f}")
    return "\n\n".join([
        f"The clients of {count:,} instances on {count // PER_HOST} hosts fall silent for {args.seconds:.0f} s, with "
        "the default lease of 30 s. Their last renewals are spread over 2.5 s. etcd has three members and one node.",
        report.table(("store", "instances per service", "ports", "fewest served", "seconds incomplete",
                      "CPU, in cores"), rows),
        "### Silent clients: goals", goals.text()])
