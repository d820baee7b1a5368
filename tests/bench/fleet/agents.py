"""The two ways to run a host's agent: as rollcall-agent, or as part of a crowd (crowd.c).

Both kinds have the same methods. An object stands for one boot of the host."""

import os
import re
import signal
import subprocess
from collections import defaultdict

import machine
import servers

NICENESS = 12  # A server must not wait behind hundreds of agents.
STOP_S = 60


def start_program(site, command, log, variables, **options):
    environment = {"LD_PRELOAD": site.build / "tests/bench/own_host.so", "ROLLCALL_CONFIG": os.devnull,
                   "ASAN_OPTIONS": "verify_asan_link_order=0", **variables}
    with site.router, open(log, "ab") as output:
        process = machine.start(command, machine.LOAD_CORE, env=environment, stderr=output, **options)
    os.setpriority(os.PRIO_PROCESS, process.pid, NICENESS)
    return process


class RealAgent:
    def __init__(self, host, options):
        site, self.log = host.site, host.site.logs / f"{host.name}.log"
        self.log_start = self.log.stat().st_size if self.log.exists() else 0
        self.process = start_program(site, [site.programs / "rollcall-agent", *options], self.log,
                                     {"FLEET_NAME": host.name, "FLEET_ADDRESS": host.address})

    def has_logged(self, event):
        return f"event={event} ".encode() in self.log.read_bytes()[self.log_start:]

    def halt(self):
        """The agent only stops, because its exit would take CPU time from the measurement."""
        self.process.send_signal(signal.SIGSTOP)

    def kill(self):
        self.process.kill()

    def wait(self):
        self.process.wait()


class Crowd:
    def __init__(self, site, number, cleanup):
        self.log = site.logs / f"crowd{number}.log"
        self.log.write_text("")
        self.reader, self.partial_line = cleanup.enter_context(open(self.log, "rb")), b""
        self.events = defaultdict(set)  # {address: what its latest agent has logged}
        self.process = start_program(site, [site.build / "tests/bench/crowd"], self.log, {}, stdin=subprocess.PIPE,
                                     bufsize=0)
        cleanup.callback(machine.stop, self.process)

    def _verify_running(self):
        if self.process.poll() is not None:
            raise machine.Failure(f"fleet: a crowd has exited with status {self.process.returncode}; use --logs to "
                                  f"read {self.log.name}")

    def send(self, *words):
        self._verify_running()
        self.process.stdin.write("\t".join(map(str, words)).encode() + b"\n")

    def events_of(self, address):
        self._verify_running()
        lines, _, self.partial_line = (self.partial_line + self.reader.read()).rpartition(b"\n")
        for event, source in re.findall(r" event=(\w+) .*?\baddress=(\S+)", lines.decode()):
            self.events[source].add(event)
        return self.events[address]


class CrowdAgent:
    def __init__(self, host, options):
        self.host, self.crowd, self.has_power = host, host.crowd, True
        self.crowd.events_of(host.address).clear()
        self.crowd.send(host.number, host.name, host.address, *options)

    def has_logged(self, event):
        return event in self.crowd.events_of(self.host.address)

    def halt(self):
        if self.has_power:
            self.crowd.send(self.host.number)
        self.has_power = False

    kill = halt

    def wait(self):
        servers.wait_for(f"the end of {self.host.name}", lambda: self.has_logged("stopped"), STOP_S)
