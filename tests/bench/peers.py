"""Compares rollcalld with Consul and CoreDNS: CPU time per DNS query, queries per second and resident memory.

All servers have the same services and return ten A records in a varying order. Each round measures every server once,
so that other activity on the machine affects them equally. Peers are taken from PATH."""

import contextlib
import json
import os
import re
import shutil
import subprocess

import dns_question
import machine
import names
import report
import servers

TITLE = "Consul and CoreDNS"
DEFAULTS = {"pairs": 15, "seconds": 1, "services": 100}
QUICK = {"pairs": 1, "seconds": 0.5, "services": 3}
MAX_WINDOW = 32  # With more queries in flight, a slow server's responses could be counted as lost.


class Consul(servers.Server):
    name = "consul"
    note = ("Consul is a single in-memory server (`-dev`) without Connect. It allows stale reads and uses its agent "
            "cache for DNS (`use_cache`).")

    def __init__(self, folder, services):
        self.port = servers.free_port()
        path = os.path.join(folder, "consul.json")
        config = {
            "node_name": "bench", "bind_addr": "127.0.0.1", "client_addr": "127.0.0.1", "log_level": "err",
            "disable_update_check": True, "connect": {"enabled": False},
            "domain": names.DOMAIN.removeprefix("service."),
            "ports": {"dns": self.port, "server": servers.free_port(), "serf_lan": servers.free_port(),
                      "serf_wan": -1, "http": -1, "grpc": -1},
            "dns_config": {"allow_stale": True, "use_cache": True, "service_ttl": {"*": "5s"}},
            "services": [{"name": names.service(i // names.PER_SERVICE), "id": names.instance_id(i),
                          "address": names.address(i), "port": names.PORT}
                         for i in range(services * names.PER_SERVICE)],
        }
        with open(path, "w", encoding="ascii") as f:
            json.dump(config, f)
        self.process = machine.start([self.name, "agent", "-dev", "-config-file", path], machine.SERVER_CORE,
                                     stdout=subprocess.DEVNULL)


class CoreDNS(servers.Server):
    name = "coredns"
    note = "CoreDNS serves a static zone (`file`, `cache`, `loadbalance`), so it does not query a registry."

    def __init__(self, folder, services):
        self.port = servers.free_port()
        zone, path = os.path.join(folder, "zone"), os.path.join(folder, "Corefile")
        names.write_zone(zone, services)
        with open(path, "w", encoding="ascii") as f:
            f.write(f"{names.DOMAIN}:{self.port} {{\n  bind 127.0.0.1\n  loadbalance\n  cache\n  file {zone}\n}}\n")
        self.process = machine.start([self.name, "-quiet", "-conf", path], machine.SERVER_CORE,
                                     stdout=subprocess.DEVNULL)


PEERS = {Consul: "version", CoreDNS: "-version"}  # The value is the argument that prints the version.


def describe(peer):
    output = subprocess.check_output([peer.name, PEERS[peer]], text=True, env={**os.environ, "CHECKPOINT_DISABLE": "1"})
    return peer.__name__ + " " + re.search(r"\d+(\.\d+)+", output).group()


def wait_until_loaded(server, services):
    def is_loaded():
        with contextlib.suppress(OSError):
            return all(dns_question.ask(server.port, f"{names.service(n)}.{names.DOMAIN}") for n in range(services))
        return False
    servers.wait_for(server.name, is_loaded)


def measure(server, generator, seconds, window):
    """Returns microseconds of CPU time per query, queries per second, megabytes of memory and the busy percentage."""
    before = machine.cpu_seconds(server.pid)
    counts = generator.do("saturate", server.port, seconds, window, 1)
    cpu = machine.cpu_seconds(server.pid) - before
    if counts["wrong"] or not counts["all_answers"]:
        raise machine.Failure(f"{server.name}: invalid or missing responses: {counts}")
    return (cpu * 1e6 / counts["all_answers"], counts["answers"] / counts["seconds"],
            machine.rss_bytes(server.pid) / 1e6, 100 * cpu / counts["seconds"])


def run(args, folder, progress):
    window, path = min(args.window, MAX_WINDOW), os.path.join(folder, "queries")
    names.write_services(path, args.services, ["A"])
    notes = ["rollcalld uses one worker, the memory store and `answer = all`."]
    with contextlib.ExitStack() as stack:
        def stop_later(process):
            stack.callback(process.stop)
            return process

        running = {"rollcalld": stop_later(servers.Rollcalld(args.build))}
        servers.finish(servers.load(args.build, running["rollcalld"].registry, "register", 0,
                                    args.services * names.PER_SERVICE, 0, 0, "TTL", "24h"))
        for peer in PEERS:
            if shutil.which(peer.name):
                running[describe(peer)] = stop_later(peer(folder, args.services))
                notes.append(peer.note)
            else:
                notes.append(f"{peer.__name__} was skipped because `{peer.name}` is not in PATH.")
                progress.say(notes[-1])
        generator = stop_later(servers.Generator(args.build, path))
        for server in running.values():
            wait_until_loaded(server, args.services)
            generator.warm(server)
        samples = {label: [] for label in running}
        progress.plan(args.pairs * len(running) * args.seconds)
        for number in range(args.pairs):
            for label, server in running.items():
                progress.step(f"round {number + 1}: {label}", args.seconds)
                samples[label].append(measure(server, generator, args.seconds, window))

    formats = ("{:.1f}", "{:,.0f}", "{:.0f}", "{:.0f}")
    rows = [(label, *map(report.spread, zip(*rounds), formats)) for label, rounds in samples.items()]
    return "\n\n".join([
        f"Random A queries over UDP on loopback for {args.services} services of {names.PER_SERVICE} instances, without "
        f"health checks or query logs. The servers run on one core and the generator on another, with {window} queries "
        "in flight. The ID, response code and record count of every response are verified. The table shows medians "
        f"and quartiles of {args.pairs} interleaved rounds of {args.seconds} s.",
        " ".join(notes),
        report.table(("Server", "CPU per query (µs)", "Queries per second", "Resident memory (MB)", "Busy (%)"), rows)])
