"""Starts and stops the benchmarked servers and the load generators, each pinned to its core."""

import json
import os
import signal
import socket
import subprocess
import time

import machine
import names
import tools
from ports import free_port

READY_SECONDS = 30
ENVIRONMENT = {"GLIBC_TUNABLES": "glibc.malloc.hugetlb=1"}  # as docs/performance.md recommends for large registries


def leases_that_end_together(count, batch=2000, registrations_per_s=50000):
    """Yields ranges of instance numbers, each with the TTL that ends at a common deadline if it is registered now."""
    deadline = time.monotonic() + 2 + count / registrations_per_s
    for first in range(0, count, batch):
        ttl_s = max(deadline - time.monotonic(), 1)  # the default of lease_min
        yield range(first, min(first + batch, count)), f"{ttl_s * 1000:.0f}ms"


def wait_for(what, condition, seconds=READY_SECONDS):
    end = time.monotonic() + seconds
    while not condition():
        if time.monotonic() > end:
            raise machine.Failure(f"timed out waiting for {what} after {seconds} s")
        time.sleep(0.05)


def version(build):
    """Returns the name and version of the server in a build directory, such as "rollcalld 1.0.0"."""
    output = subprocess.check_output([os.path.join(build, "rollcalld"), "--version"], text=True)
    return " ".join(output.split()[:2])


class Server:
    """Base class of the benchmarked servers. `note` is an optional remark for the report on how responses differ."""
    name = note = process = port = None
    program = source = None  # for other servers: the executable, and the package that provides it

    @classmethod
    def missing(cls):
        """Returns the reason why the server cannot run, or None."""
        return None if tools.find(cls.program) else f"not installed ({cls.source})"

    def launch(self, *args):
        tool = tools.Tool(self.program)
        self.process = machine.start([tool.program, *args], machine.SERVER_CORE, env=tool.env,
                                     stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)

    @property
    def pid(self):
        return self.process.pid

    def stop(self):
        if self.process is not None:
            machine.stop(self.process)


class Rollcalld(Server):
    """The server under test; `registry` is the port of its protocol."""
    name = "rollcalld"

    def __init__(self, build, options=None, config=None, environment=ENVIRONMENT):
        read_end, write_end = os.pipe()
        wanted = {"server.log_level": "error", "server.workers": 1, "http.listen": "",
                  "registry.max_services": 1000000, "registry.max_instances": 1000000, **(options or {})}
        command = [os.path.join(build, "rollcalld"), "--dev", "--dns", "127.0.0.1:0", "--registry", "127.0.0.1:0"]
        command += ["-c", config] if config else []
        for key, value in wanted.items():
            command += ["-o", f"{key}={value}"]
        self.process = machine.start([*command, "--ready-fd", str(write_end)], machine.SERVER_CORE,
                                     pass_fds=[write_end], env={**os.environ, **environment})
        os.close(write_end)
        with os.fdopen(read_end) as f:
            line = f.readline()
        if not line:
            raise machine.Failure("rollcalld did not start")
        ready = json.loads(line)
        self.port = int(ready["dns"][0].rsplit(":", 1)[1])
        self.registry = int(ready["registry"][0].rsplit(":", 1)[1])
        self.http = int(ready["http"][0].rsplit(":", 1)[1]) if ready["http"] else None

    def call(self, line):
        """The first bytes of the reply to one inline request."""
        with socket.create_connection(("127.0.0.1", self.registry), 30) as s:
            s.sendall(line.encode() + b"\r\n")
            return s.recv(65536).decode()

    def info(self):
        """INFO as {name: text}."""
        with socket.create_connection(("127.0.0.1", self.registry), 30) as s, s.makefile("rb") as f:
            s.sendall(b"INFO\r\n")
            size = int(f.readline()[1:])
            lines = f.read(size).decode().splitlines()
        return dict(line.split(":", 1) for line in lines if ":" in line)


class Echo(Server):
    """A UDP echo server, used as the baseline. `sizes` maps query sizes to response sizes, in bytes."""
    name, mode = "echo", "blocking"

    def __init__(self, build, sizes, seconds):
        self.process = machine.start([os.path.join(build, "tests/bench/echo"), self.mode, str(int(seconds)),
                                      *(f"{length}:{size}" for length, size in sizes.items())],
                                     machine.SERVER_CORE, stdout=subprocess.PIPE)
        self.port = int(self.process.stdout.readline())

    def stop(self):
        super().stop()
        self.process.stdout.close()


class LibevEcho(Echo):
    """The baseline for a server that waits in epoll."""
    name, mode = "libev echo", "libev"


class Gdnsd(Server):
    name, program, source = "gdnsd", "gdnsd", "Debian package gdnsd"
    note = "sends no additional records"

    @classmethod
    def missing(cls):
        return super().missing() or (None if os.geteuid() == 0 else "requires root")

    def __init__(self, directory, zone):
        directory = os.path.join(directory, "gdnsd")
        for sub in ("", "zones", "run", "state"):
            os.mkdir(os.path.join(directory, sub))
        os.symlink(zone, os.path.join(directory, "zones", names.DOMAIN))
        self.port = free_port()
        with open(os.path.join(directory, "config"), "w", encoding="ascii") as f:
            f.write(f"options => {{ listen => [ 127.0.0.1:{self.port} ], udp_threads => 1, tcp_threads => 1,\n"
                    f"  run_dir => {directory}/run, state_dir => {directory}/state }}\n")
        self.launch("-c", directory, "start")


class Knot(Server):
    name, program, source = "knot", "knotd", "Debian package knot"

    def __init__(self, directory, zone):
        directory = os.path.join(directory, "knot")
        os.mkdir(directory)
        self.port = free_port()
        path = os.path.join(directory, "knot.conf")
        with open(path, "w", encoding="ascii") as f:
            f.write(f"server:\n  listen: 127.0.0.1@{self.port}\n  rundir: {directory}\n"
                    "  udp-workers: 1\n  tcp-workers: 1\n  background-workers: 1\n  answer-rotation: on\n"
                    f"database:\n  storage: {directory}\nlog:\n  - target: stderr\n    any: error\n"
                    f"zone:\n  - domain: {names.DOMAIN}\n    file: {zone}\n    journal-content: none\n"
                    "    zonefile-load: whole\n    zonefile-sync: -1\n")
        self.launch("-c", path)


class Consul(Server):
    name, program, source = "consul", "consul", "conda-forge package consul"
    note = ("Consul is a single in-memory server (`-dev`) without Connect. It allows stale reads and uses its agent "
            "cache for DNS (`use_cache`).")

    def __init__(self, directory, services, options=None, *flags):
        self.port, self.http = free_port(), free_port()
        path = os.path.join(directory, "consul.json")
        config = {
            "node_name": "bench", "bind_addr": "127.0.0.1", "client_addr": "127.0.0.1", "log_level": "err",
            "disable_update_check": True, "connect": {"enabled": False},
            "domain": names.DOMAIN.removeprefix("service."),
            "ports": {"dns": self.port, "server": free_port(), "serf_lan": free_port(), "serf_wan": -1,
                      "http": self.http, "grpc": -1},
            "dns_config": {"allow_stale": True, "use_cache": True, "service_ttl": {"*": "5s"}},
            "services": [{"name": names.service(i // names.PER_SERVICE), "id": names.instance_id(i),
                          "address": names.address(i), "port": names.PORT}
                         for i in range(services * names.PER_SERVICE)],
        }
        for key, value in (options or {}).items():
            config[key] = config[key] | value if key in config else value
        with open(path, "w", encoding="ascii") as f:
            json.dump(config, f)
        self.launch("agent", "-dev", "-config-file", path, *flags)


class CoreDNS(Server):
    name, program, source = "coredns", "coredns", "conda-forge package coredns"
    note = "CoreDNS serves a static zone (`file`, `cache`, `loadbalance`), so it does not query a registry."

    def __init__(self, directory, zone):
        self.port = free_port()
        path = os.path.join(directory, "Corefile")
        with open(path, "w", encoding="ascii") as f:
            f.write(f"{names.DOMAIN}:{self.port} {{\n  bind 127.0.0.1\n  loadbalance\n  cache\n  file {zone}\n}}\n")
        self.launch("-quiet", "-conf", path)


class Dnsmasq(Server):
    """Forwards to the port `upstream`. Keeps the default cache size of 150 names, because dnsmasq scans a full cache on
    every insertion."""
    name, program, source = "dnsmasq", "dnsmasq", "Debian package dnsmasq-base"

    def __init__(self, directory, upstream):
        self.port = free_port()
        path = os.path.join(directory, "dnsmasq.conf")
        with open(path, "w", encoding="ascii") as f:
            f.write(f"port={self.port}\nlisten-address=127.0.0.1\nbind-interfaces\nno-resolv\nno-hosts\nno-daemon\n"
                    "user=\n"
                    f"pid-file=\nserver=127.0.0.1#{upstream}\ndns-forward-max=10000\nedns-packet-max=1232\n")
        self.launch("-C", path)


class Unbound(Server):
    """Forwards to the port `upstream`, without DNSSEC validation."""
    name, program, source = "unbound", "unbound", "Debian package unbound"

    def __init__(self, directory, upstream):
        self.port = free_port()
        path = os.path.join(directory, "unbound.conf")
        with open(path, "w", encoding="ascii") as f:
            f.write(f"server:\n  interface: 127.0.0.1@{self.port}\n  num-threads: 1\n  module-config: iterator\n"
                    f"  chroot: \"\"\n  username: \"\"\n  pidfile: \"\"\n  directory: {directory}\n  use-syslog: no\n"
                    "  do-not-query-localhost: no\n  msg-cache-size: 8m\n  rrset-cache-size: 16m\n"
                    "  num-queries-per-thread: 4096\n"
                    f"  outgoing-range: 8192\nforward-zone:\n  name: .\n  forward-addr: 127.0.0.1@{upstream}\n"
                    "remote-control:\n  control-enable: no\n")
        self.launch("-d", "-c", path)


class Redis(Server):
    name, program, source = "redis", "redis-server", "Debian package redis-server"

    def __init__(self, directory):
        self.port = free_port()
        self.launch("--port", str(self.port), "--bind", "127.0.0.1", "--save", "", "--appendonly", "no",
                    "--dir", directory, "--daemonize", "no")

    def wait(self):
        def answers():
            try:
                with socket.create_connection(("127.0.0.1", self.port), 1) as s:
                    s.sendall(b"PING\r\n")
                    return s.recv(64).startswith(b"+PONG")
            except OSError:
                return False
        wait_for(self.name, answers)


class Generator:
    """Runs tests/bench/generator on the load core with the query lists `names_paths`.

    `low_priority` selects SCHED_IDLE, for sharing the core with a server. The generator still busy-waits, because an
    idle core can take milliseconds to wake up on a virtual machine."""

    def __init__(self, build, *names_paths, low_priority=False):
        self.process = machine.start([os.path.join(build, "tests/bench/generator"), *names_paths], machine.LOAD_CORE,
                                     stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        if low_priority:
            os.sched_setscheduler(self.process.pid, os.SCHED_IDLE, os.sched_param(0))

    def do(self, *words):
        try:
            self.process.stdin.write(" ".join(map(str, words)) + "\n")
            self.process.stdin.flush()
            line = self.process.stdout.readline()
        except BrokenPipeError:
            line = ""
        if not line:
            raise machine.Failure(f"the generator exited with status {self.process.wait()}")
        return json.loads(line)

    def warm(self, server, timeout=READY_SECONDS):
        """Queries every name until it resolves, because a server may still be loading or may build responses lazily."""
        end = time.monotonic() + timeout
        while True:
            result = self.do("warm", server.port)
            if result["unanswered"] == 0:
                return {int(k): v for k, v in result["sizes"].items()}
            if time.monotonic() > end:
                raise machine.Failure(f"{server.name}: {result['unanswered']} of {result['names']} names did not "
                                      "resolve correctly")

    def stop(self):
        if self.process.poll() is None:
            self.process.send_signal(signal.SIGTERM)
        self.process.wait()
        self.process.stdin.close()
        self.process.stdout.close()


def load(build, port, what, first, count, rate, seconds, *words, core=None, connections=1, window=8192):
    """Starts tests/bench/load; finish() waits for it."""
    return machine.start([os.path.join(build, "tests/bench/load"), "-c", str(connections), "-w", str(window), str(port),
                          what, str(first), str(count), str(rate), str(seconds), *map(str, words)],
                         machine.LOAD_CORE if core is None else core, stdout=subprocess.PIPE, text=True)


def finish(process, may_fail=False):
    """Waits for a load process and returns its counters. Error replies raise Failure unless `may_fail` is set."""
    try:
        out, _ = process.communicate()
    finally:
        machine.stop(process, 1)
    counts = json.loads(out) if out else {"errors": 1, "first_error": f"status {process.returncode}"}
    if counts["errors"] and not may_fail:
        raise machine.Failure(f"load: {counts['errors']} errors, the first: {counts['first_error']}")
    return counts
