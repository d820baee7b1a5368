"""Measures what idle agents cost a server, which is mostly their heartbeats and renewals. Requires root, because
the agents run in another network namespace: one on a server's own host also asks for its service files.

The machine must be idle, because waking a sleeping core is most of that cost."""

import contextlib
import json
import os
import socket
import subprocess
import time
from pathlib import Path

import hosts
import machine
import report
import servers
import tools
from etcd_server import Etcd

TITLE = "Idle agents"
DEFAULTS = {"seconds": 60.0, "services": 250}
QUICK = {"seconds": 2.0, "services": 4}
PER_AGENT = 4
PORT = 8080
SETTLE_SECONDS = 120
CPU_GOAL_PERCENT = 3


def start_agent(stack, build, server, directory):
    directory.mkdir(mode=0o755)
    check = {"tcp": f"127.0.0.1:{PORT}", "interval": "1m"}  # More frequent checks would only load the machine.
    services = [{"name": f"web{n}", "port": PORT, "check": check} for n in range(PER_AGENT)]
    (directory / "web.json").write_text(json.dumps({"services": services}))
    agent = machine.start([os.path.join(build, "rollcall"), "agent", "--server", server,
                           "--engine", "none", "--services", directory], machine.LOAD_CORE, stderr=subprocess.DEVNULL)
    stack.callback(machine.stop, agent)


def measure(store, args, directory):
    """Returns the server's CPU time in percent of a core, and the number of writes to etcd."""
    with contextlib.ExitStack() as stack:
        server_host, agent_host = stack.enter_context(contextlib.closing(hosts.Hosts(2)))
        stack.enter_context(server_host)
        options = {"store.type": store, "server.state_dir": directory, "registry.insecure": "yes",
                   "registry.listen": f"127.0.0.1:5380,{server_host.address}:5380"}
        etcd = None
        if store == "etcd":
            etcd = stack.enter_context(Etcd())
            options.update({"etcd.node": "node", "etcd.endpoints": etcd.endpoints})
        server = servers.Rollcalld(args.build, options)
        stack.callback(server.stop)
        with agent_host:
            stack.enter_context(socket.create_server(("", PORT), backlog=4096))
            for n in range(args.services):
                start_agent(stack, args.build, f"{server_host.address}:5380", directory / f"agent{n}")
                time.sleep(0.013)  # Real agents are not in step.
        servers.wait_for("the instances to pass",
                         lambda: int(server.info()["state_passing"]) == args.services * PER_AGENT, SETTLE_SECONDS)
        time.sleep(1)

        revision = etcd and etcd.revision()
        cpu, start = machine.cpu_seconds(server.pid), time.monotonic()
        time.sleep(args.seconds)
        percent = (machine.cpu_seconds(server.pid) - cpu) * 100 / (time.monotonic() - start)
        return percent, etcd.revision() - revision if etcd else 0


def run(args, directory, progress):
    """Runs the benchmark and returns its report section."""
    if reason := hosts.skip_reason():
        raise machine.Failure(reason)
    stores = ["sqlite", "etcd"] if tools.find("etcd") else ["sqlite"]
    goals = report.Goals()
    progress.plan(len(stores) * args.seconds)
    for store in stores:
        progress.step(f"{args.services} idle agents with {store}", args.seconds)
        own = Path(directory, store)
        own.mkdir()
        percent, n_writes = measure(store, args, own)
        goals.at_most(f"CPU with {store}, in percent of a core", percent, CPU_GOAL_PERCENT, "{:.2f}")
        if store == "etcd":
            goals.at_most("writes to etcd", n_writes, 0, "{:.0f}")
    return "\n\n".join([
        f"{args.services} real agents with {PER_AGENT} checked instances each use one server for {args.seconds:.0f} s.",
        goals.text()])
