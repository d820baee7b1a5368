"""Checks that default health checks raise no false alarm. One service has 200 instances, which are nginx and gRPC
servers in a private network namespace. Packets are lost in both directions, and the servers pause and reload in turns.

Requires root, nginx, nftables and python3-grpcio.

Random loss can always defeat a time limit. In tests/sim/test_failover.c, about one such run in 60 has a removal."""

import contextlib
import os
import random
import signal
import tempfile
import time
from pathlib import Path

import machine
import report
import tools
from backend import Backend
from certificates import Authority
from hosts import NETWORK
from lone_host import LoneHost
from rollcall_server import Server
from waiting import wait_until

NGINX_SERVERS = 10
INSTANCES_PER_SCHEME = 6  # for each nginx server
GRPC_SERVERS = 20
PORTS = {"http": 80, "https": 443, "tcp": 81}
LOSS_PERCENT = 2
PAUSE_S = 3

NGINX = """daemon off; user root; pid {directory}/pid; error_log {directory}/log;
events {{}}
http {{
    access_log off;
    {temporary}
    ssl_certificate {pem}; ssl_certificate_key {key};
    server {{ {listen} return 200; }}
}}
"""


class Nginx:
    def __init__(self, host, directory, addresses, certificate):
        directory.mkdir()
        listen = " ".join(f"listen {a}:80; listen {a}:81; listen {a}:443 ssl;" for a in addresses)
        temporary = " ".join(f"{kind}_temp_path {directory};"
                             for kind in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
        config = directory / "nginx.conf"
        config.write_text(NGINX.format(directory=directory, listen=listen, temporary=temporary, pem=certificate[0],
                                       key=certificate[1]))
        self.process = host.start("nginx", "-e", directory / "log", "-c", config, start_new_session=True)

    def signal(self, number):
        """Signals the master and its workers."""
        os.killpg(self.process.pid, number)

    def reload(self):
        self.process.send_signal(signal.SIGHUP)


def start_backends(stack, host, directory, authority):
    """Returns the servers and the (address, port, check) of their instances."""
    backends, instances = [], []
    for n in range(NGINX_SERVERS):
        addresses = [f"{NETWORK}{10 + n * INSTANCES_PER_SCHEME + k}" for k in range(INSTANCES_PER_SCHEME)]
        certificate = authority.issue(directory / f"certificate{n}", ",".join(f"IP:{a}" for a in addresses))
        backends.append(Nginx(host, directory / f"nginx{n}", addresses, certificate))
        stack.callback(backends[-1].signal, signal.SIGKILL)
        instances += [(a, port, f"{scheme}://") for a in addresses for scheme, port in PORTS.items()]
    for _ in range(GRPC_SERVERS):
        backends.append(stack.enter_context(Backend("grpc")))
        instances.append(("127.0.0.1", backends[-1].port, "grpc://"))
    return backends, instances


def nft(host, *words):
    with host:
        return tools.Tool("nft").accepts(*words)


def lose_packets(host, ports):
    ports = ", ".join(map(str, ports))
    drop = f"numgen random mod 100 < {LOSS_PERCENT} counter drop"
    nft(host, f"""table inet loss {{ chain input {{ type filter hook input priority 0;
        tcp dport {{ {ports} }} {drop}; tcp sport {{ {ports} }} {drop}; }}; }}""")


def disturb(backends, seconds, rng, log):
    """Returns the numbers of pauses and reloads."""
    end, pauses, reloads = time.monotonic() + seconds, 0, 0
    while (left := end - time.monotonic()) > 0:
        log.step(f"alarms: {pauses} pauses, {reloads} reloads", left)
        paused = rng.sample(backends, 3)
        for backend in paused:
            backend.signal(signal.SIGSTOP)
        time.sleep(PAUSE_S)
        for backend in paused:
            backend.signal(signal.SIGCONT)
        rng.choice(backends[:NGINX_SERVERS]).reload()
        pauses, reloads = pauses + len(paused), reloads + 1
        time.sleep(2 + rng.random())  # Two pauses of a backend must not merge into a longer one.
    return pauses, reloads


def run(args, log):
    for program in ("nginx", "nft"):
        if tools.find(program) is None:
            raise machine.Failure(f"the part alarms needs {program}")
    with contextlib.ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        host = stack.enter_context(contextlib.closing(LoneHost(str(directory))))
        stack.enter_context(host)
        authority = Authority(directory, "ca")
        backends, instances = start_backends(stack, host, directory, authority)
        server = Server(options={"health.ca_file": authority.pem})
        stack.callback(server.clean)
        server.start()
        stack.callback(server.stop)
        for address, port, check in instances:
            server.call("REGISTER", "web", address, port, "TTL", "24h", "CHECK", check)
        wait_until(lambda: int(server.call("INFO")["state_passing"]) == len(instances))
        before, log_len = server.call("INFO"), len(server.log())
        lose_packets(host, {port for _, port, _ in instances})
        pauses, reloads = disturb(backends, args.alarm_minutes * 60, random.Random(args.seed), log)
        after = server.call("INFO")
        removals = [line for line in server.log()[log_len:].splitlines() if "critical" in line]
        rules = nft(host, "list", "ruleset").split()
    dropped = sum(int(rules[at + 1]) for at, word in enumerate(rules) if word == "packets")
    probes = int(after["probes_started"]) - int(before["probes_started"])
    changes = int(after["state_changes_total"]) - int(before["state_changes_total"])
    goals = report.Goals()
    goals.at_most("changes of an instance's state", changes, 0, "{:.0f}")
    goals.at_least("dropped packets", dropped, 1, "{:,.0f}")
    return "\n\n".join([
        f"{len(instances)} instances with default HTTP, HTTPS, TCP and gRPC checks for {args.alarm_minutes:g} minutes, "
        f"with {LOSS_PERCENT} % packet loss in each direction: {probes:,} probes, {pauses} pauses of a server for "
        f"{PAUSE_S} s, and {reloads} reloads of nginx. Seed {args.seed}.",
        goals.text(), *(f"- {line}" for line in removals[:10])]), goals.all_met()
