"""Runs rollcalld for one test, in a temporary directory and on free ports, and checks that it exits cleanly."""

import json
import os
import select
import shutil
import signal
import subprocess
import tempfile
import time

import redis

import confinement
from dns_client import DnsClient, split_address
from waiting import TIMEOUT_S, send_signal, wait_until

LEASE_S = 3600  # The default lease is long, so that instances do not expire on a slow machine.
SANITIZER_MARKS = ("AddressSanitizer", "LeakSanitizer", "ThreadSanitizer", "runtime error:")

# The client must not read this machine's client.conf. All programs that a test starts inherit this.
os.environ["ROLLCALL_CONFIG"] = os.devnull


class ServerError(AssertionError):
    pass


class Server:
    """`rollcalld --dev` with options. Attributes: dns (a DnsClient), ready (the ready line), pid, directory."""

    def __init__(self, *args, config=None, options=None, files=None, dev=True, dns="127.0.0.1:0",
                 registry="127.0.0.1:0", http="127.0.0.1:0", env=None, domain="service.local", through=(),
                 pass_fds=(), programs=None, reads_default_file=False):
        """Prepares the command line. Nothing runs until start() is called.

            args                 additional command line arguments
            config               contents of the configuration file
            options              overrides, such as {"dns.ttl": 3}
            files                {name: contents} to create in the server's directory
            dns, registry, http  comma-separated listen addresses
            through              a wrapper command that executes the server
            pass_fds             descriptors that the process inherits
            programs             a directory with another release's rollcalld and rollcall
            reads_default_file   without `dev` and `config`, lets the server read this machine's rollcalld.conf

        "{directory}" in `options` and `config` expands to the server's directory. The registry also listens on
        rollcall.sock there. A listen address or option that is None is omitted from the command line."""
        self.program = os.environ["ROLLCALLD"]
        self.client = os.environ.get("ROLLCALL")
        self.directory = tempfile.mkdtemp(prefix="s-")  # short, because `rollcall status` cuts its lines
        self.stderr_path = os.path.join(self.directory, "stderr")
        self.unix_path = os.path.join(self.directory, "rollcall.sock")
        self.domain = domain
        self.env = env or {}
        self.pass_fds = pass_fds
        self.process = None
        self.expected_status = 0
        self._redis = None
        self._ready_fd = None
        for name, text in (files or {}).items():
            self.write(name, text)
        if config is None and not dev and not reads_default_file:
            config = ""
        if config is not None:
            self.write("rollcalld.conf", config.replace("{directory}", self.directory))
        # In strict mode, a system call that the sandbox does not allow is logged and terminates the server.
        wanted = {"server.sandbox": "strict",
                  "registry.lease_default": f"{LEASE_S}s"}
        uses_sqlite = (options or {}).get("store.type") == "sqlite"
        if not dev or uses_sqlite:
            wanted["server.state_dir"] = self.directory
        if not dev and "services_dir" not in (config or ""):
            wanted["registry.services_dir"] = ""  # The default is the directory of an installed rollcall.
        if not dev and os.geteuid() == 0:
            wanted["server.user"] = "root"  # The default user may not exist on this machine.
        if (options or {}).get("store.type") == "etcd":
            wanted["etcd.node"] = "a"  # Not every host name is a valid node name.
        if dns is not None:
            wanted["dns.listen"] = dns
        if registry is not None:
            wanted["registry.listen"] = f"{registry},unix:{self.unix_path}"
        if http is not None:
            wanted["http.listen"] = http
        wanted.update(options or {})
        self.command = [*through, self.program]
        self.command += ["--dev"] if dev else []
        self.command += ["-c", self.path("rollcalld.conf")] if config is not None else []
        for key, value in wanted.items():
            if value is not None:
                self.command += ["-o", f"{key}={value}".replace("{directory}", self.directory)]
        self.command += [str(a) for a in args]
        if programs is not None:
            self.use_programs(programs)

    def use_programs(self, directory):
        """Takes the client, and the server of the next start, from `directory`."""
        at = self.command.index(self.program)
        self.program = self.command[at] = os.path.join(directory, "rollcalld")
        self.client = os.path.join(directory, "rollcall")

    # ── lifecycle ──

    def start(self):
        self.launch()
        return self.wait_ready()

    def launch(self, *args):
        """Starts the process without waiting for readiness, which on a cluster node depends on etcd."""
        self._close_ready()
        env = {**confinement.environment(os.environ), **self.env}
        self._ready_fd, write_end = os.pipe()
        try:
            with open(self.stderr_path, "ab") as log:
                self.process = subprocess.Popen([*self.command, *args, "--ready-fd", str(write_end)],
                                                stdin=subprocess.DEVNULL, stdout=log, stderr=log, cwd=self.directory,
                                                pass_fds=[write_end, *self.pass_fds], env=env)
        finally:
            os.close(write_end)

    def _close_ready(self):
        if self._ready_fd is not None:
            os.close(self._ready_fd)
            self._ready_fd = None

    def wait_ready(self):
        try:
            self.ready = json.loads(self._ready_line(self._ready_fd))
        finally:
            self._close_ready()
        self.pid = self.process.pid
        self.dns = DnsClient(self.ready["dns"][0])
        tcp = [a for a in self.ready["registry"] if not a.startswith("unix:")]
        self.registry_host, self.registry_port = split_address(tcp[0]) if tcp else (None, None)
        self.http = next((a for a in self.ready["http"] if not a.startswith("unix:")), None)  # "127.0.0.1:8500"
        self._redis = None
        return self

    def _ready_line(self, fd):
        line, end = b"", time.monotonic() + TIMEOUT_S
        poll = select.poll()  # select() does not support descriptors above 1023.
        poll.register(fd, select.POLLIN)
        while not line.endswith(b"\n"):
            readable = poll.poll(1000 * max(0, end - time.monotonic()))
            part = os.read(fd, 4096) if readable else b""
            if not part:
                self._end()
                status, self.process = self.process.returncode, None
                raise ServerError(f"{' '.join(self.command)}\n"
                                  f"{'ended' if readable else 'was not ready in time'}, status {status}:\n{self.log()}")
            line += part
        return line

    def signal(self, number):
        send_signal(self.process, number)

    def is_running(self):
        return self.process is not None and self.process.poll() is None

    def kill(self):
        """Simulates a crash with SIGKILL."""
        self.expected_status = -signal.SIGKILL
        self.signal(signal.SIGKILL)
        self.process.wait(TIMEOUT_S)

    def stop(self):
        """Sends SIGTERM and checks the exit status and the absence of sanitizer reports. Idempotent."""
        self._close_ready()
        if self.process is None:
            return
        if self._redis is not None:
            self._redis.close()
            self._redis = None
        if self.is_running():
            self.signal(signal.SIGCONT)  # a test that failed may have left it stopped
            self.signal(signal.SIGTERM)
        try:
            status = self.process.wait(TIMEOUT_S)
        except subprocess.TimeoutExpired:
            self._end()
            raise ServerError(f"rollcalld did not exit within {TIMEOUT_S} s of SIGTERM:\n{self.log()}") from None
        log = self.log()
        self.process = None
        reports = [line for line in log.splitlines() if any(mark in line for mark in SANITIZER_MARKS)]
        if reports:
            raise ServerError("sanitizer report:\n" + log)
        if status != self.expected_status:
            raise ServerError(f"rollcalld exited with status {status}, expected {self.expected_status}:\n{log}")

    def restart(self):
        self.stop()
        self.expected_status = 0
        return self.start()

    def replace(self, *args):
        """Performs a graceful upgrade with --replace and checks that the old process exits cleanly. If the new process
        fails, raises ServerError and keeps the old one. Requires fixed ports (ports.py)."""
        old = self.process
        self.launch("--replace", *args)
        try:
            self.wait_ready()
        except ServerError:
            self.process = old
            raise
        status = old.wait(TIMEOUT_S)
        if status != 0:
            raise ServerError(f"the replaced server exited with status {status}:\n{self.log()}")

    def _end(self):
        if self.process.poll() is None:
            self.process.kill()
        self.process.wait()

    def clean(self):
        shutil.rmtree(self.directory, ignore_errors=True)

    # ── files and log ──

    def path(self, name):
        return os.path.join(self.directory, name)

    def write(self, name, text):
        os.makedirs(os.path.dirname(self.path(name)), exist_ok=True)
        with open(self.path(name), "w", encoding="utf-8") as f:
            f.write(text)
        return self.path(name)

    def log(self):
        if not os.path.exists(self.stderr_path):
            return ""  # it was never started
        with open(self.stderr_path, encoding="utf-8", errors="replace") as f:
            return f.read()

    def wait_log(self, text, count=1, deadline=TIMEOUT_S):
        """Waits until at least `count` log lines contain `text`, and returns them."""
        def lines():
            found = [line for line in self.log().splitlines() if text in line]
            return found if len(found) >= count else None
        return wait_until(lines, deadline, f"{text!r} in the log")

    # ── clients ──

    def name(self, *labels):
        """name("web") is "web.service.local"."""
        return ".".join([*labels, self.domain])

    def query(self, *args, **kw):
        return self.dns.query(*args, **kw)

    def query_records(self, *args, **kw):
        return self.dns.query_records(*args, **kw)

    def dns_on(self, text):
        """A DnsClient of the first listener whose address contains `text` ("[::1]", "127.0.0.2")."""
        return DnsClient(next(a for a in self.ready["dns"] if text in a))

    def redis(self, **kw):
        """A new python3-redis client of the protocol's TCP listener."""
        kw = {"decode_responses": True, "socket_timeout": TIMEOUT_S, **kw}
        return redis.Redis(host=self.registry_host, port=self.registry_port, **kw)

    def redis_unix(self, **kw):
        return redis.Redis(unix_socket_path=self.unix_path,
                           **{"decode_responses": True, "socket_timeout": TIMEOUT_S, **kw})

    def call(self, *args):
        """Runs a registry command, such as call("REGISTER", "web", "10.0.0.1", 80). Raises on an error reply."""
        if self._redis is None:
            self._redis = self.redis()
        return self._redis.execute_command(*args)

    def register_host(self, name, address):
        """Names a host as its agent does. The instance, agent/NAME, has no port, so the server never probes it."""
        self.call("REGISTER", "agent", address, 0, "ID", name, "HOLDER", name, "HOST_NAME", name,
                  "HOST_ADDRESS", address)

    def redis_cli(self, *args, check=True, stdin=None):
        return self._program(["redis-cli", "-h", self.registry_host, "-p", str(self.registry_port)], args, check, stdin)

    def cli(self, *args, check=True, stdin=None, env=None):
        """Runs the `rollcall` client against this server and returns the CompletedProcess."""
        done = subprocess.run([self.client, "-s", f"{self.registry_host}:{self.registry_port}", *map(str, args)],
                              input=stdin, capture_output=True, text=True, timeout=TIMEOUT_S,
                              env={**os.environ, **(env or {})})
        if check and done.returncode != 0:
            raise AssertionError(f"rollcall {' '.join(map(str, args))} exited with status "
                                 f"{done.returncode}:\n{done.stdout}{done.stderr}")
        return done

    def doctor(self, *args):
        """Returns what `rollcall doctor` prints, without letting it use this machine's resolv.conf."""
        return self.cli("doctor", "--root", self.directory, *args, check=False).stdout

    @staticmethod
    def _program(command, args, check, stdin):
        done = subprocess.run([*command, *map(str, args)], input=stdin, stdout=subprocess.PIPE,
                              stderr=subprocess.STDOUT, text=True, timeout=TIMEOUT_S)
        if check and done.returncode != 0:
            raise AssertionError(f"{' '.join(done.args)} exited with status {done.returncode}:\n{done.stdout}")
        return done.stdout
