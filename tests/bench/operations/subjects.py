"""The servers under test, and the registry that they hold.

Instance k has the ID ik and runs on host k // 10. Host 0 uses Consul's agent API, and the others are registered as an
agent or Consul's catalog would have them. In both layouts, the service web has i0 on host 0, and i10 on host 1."""

import contextlib
import http.client
import json
import math
import mmap
import os
import selectors
import socket
import string
import struct
import time

import machine
import servers
import tools

SMALL, LARGE = "small", "large"
PER_HOST = 10
TAGS, META = ["blue", "v2"], {"version": "1.2.3", "rack": "r7"}
ADMIN = "admin-token-123"
REPORT_S = 20  # A host counts as silent after a minute without a report.
END = b"the-end\r\n"


def address(host):
    return f"10.{host >> 8}.{host & 255}.1"


class Subject:
    """A server with `n` instances. Its attributes are the values of $name in the operations."""

    def __init__(self, name, n, layout, directory):
        self.name, self.n, self.layout, self.dir = name, n, layout, directory
        self.hosts, self.per_host = n // PER_HOST, PER_HOST
        self.services, self.web = (1, n) if layout == LARGE else (self.hosts, PER_HOST)
        self.server = self.token = None
        self.serial = self.digest = 0
        self.client_s = self.client_bytes = self.polling_s = 0
        self.waiting, self.idle, self.cleanup = [], [], contextlib.ExitStack()
        self.files = directory / "services"
        self.files.mkdir(parents=True)

    def begin_sample(self):
        """Gives the sample a number and a token hash that no other has."""
        self.serial += 1
        self.digest = f"{self.serial:064x}"

    def expand(self, text):
        return string.Template(text).substitute(vars(self))

    def service(self, k):
        number = 0 if self.layout == LARGE else k // PER_HOST ** 2 * PER_HOST + k % PER_HOST
        return f"s{number}" if number else "web"

    def definition(self, k):
        return {"Name": self.service(k), "ID": f"i{k}", "Address": address(k // PER_HOST), "Port": 1000 + k % PER_HOST,
                "Tags": TAGS, "Meta": META, "Check": {"TTL": "1h", "Status": "passing"}}

    def fill_own_host(self):
        for k in range(PER_HOST):
            self.request("PUT", "/v1/agent/service/register", json.dumps(self.definition(k)))

    def headers(self, host=0):
        return {"X-Forwarded-For": address(host), **({"X-Consul-Token": self.token} if self.token else {})}

    def request(self, method, target, body=None, status=200, host=0):
        self.connection.request(method, target, body and body.encode(), self.headers(host))
        self.response = self.connection.getresponse()
        data = self.response.read()
        if self.response.status != status:
            raise machine.Failure(f"{method} {target}: status {self.response.status}, {data[:200]}")
        return data

    def keep_alive(self):
        """Replaces the connection, which the server may have closed as idle."""
        self.connection.close()
        self.connection.connect()

    def send(self, port, data):
        """Sends `data` on a new connection, which stays in `waiting`."""
        self.waiting.append(socket.create_connection(("127.0.0.1", port)))
        self.waiting[-1].sendall(data)

    def hang_up(self):
        for connection in self.waiting + self.idle:
            connection.close()
        self.waiting, self.idle = [], []

    def cpu_s(self):
        return machine.settled_seconds(self.server.pid) - self.polling_s

    def wait(self, condition):
        """Waits until `condition` holds. What it costs the server to answer the question does not count. That is the
        least that was seen, because the awaited work can coincide with any question but the one after the end."""
        def ask():
            before = machine.settled_seconds(self.server.pid)
            holds = condition()
            costs_s.append(machine.settled_seconds(self.server.pid) - before)
            return holds
        costs_s, pause_s = [], 0.005
        while not ask():
            time.sleep(pause_s := min(2 * pause_s, 0.2))
        ask()
        self.polling_s += len(costs_s) * min(costs_s)

    def reset_peaks(self):
        self.client_s = self.client_bytes = 0
        with open(f"/proc/{self.server.pid}/clear_refs", "w", encoding="ascii") as f:
            f.write("5")

    def peak_bytes(self):
        with open(f"/proc/{self.server.pid}/status", encoding="ascii") as f:
            return next(int(line.split()[1]) * 1024 for line in f if line.startswith("VmHWM:"))

    def stop(self):
        self.hang_up()
        self.cleanup.close()
        self.server = None


class Rollcall(Subject):
    def __init__(self, name, n, layout, directory, programs, args):
        super().__init__(name, n, layout, directory)
        self.programs, self.build, self.keys = programs, args.build, args.keys
        self.config, self.options, self.has_tls = directory / "rollcalld.conf", {}, True
        self.config.write_text("")
        (directory / "client.conf").write_text("")
        self.environment = {"ROLLCALL_CONFIG": str(directory / "client.conf")}

    def start(self):
        self.stop()
        self.reported_at = math.inf
        (self.dir / "iterations").write_bytes(bytes(8))
        with open(self.dir / "iterations", "r+b") as f:
            self.gauge = self.cleanup.enter_context(mmap.mmap(f.fileno(), 8))
        self.https = servers.free_port()
        tls = {f"{section}.tls_{key}": self.keys / f"server.{suffix}"
               for section in ("http", "registry") for key, suffix in (("cert", "pem"), ("key", "key"))}
        tls |= {"http.tls_listen": f"127.0.0.1:{self.https}", "registry.tls_mode": "allow"}
        self.server = servers.Rollcalld(self.programs, {
            **(tls if self.has_tls else {}), "server.id": "n1", "server.user": "root", "http.listen": "127.0.0.1:0",
            "http.clients_per_address": 2000, "registry.services_dir": self.files, **self.options}, self.config,
            {"LD_PRELOAD": f"{self.build}/tests/bench/iterations.so", "ITERATIONS_FILE": str(self.dir / "iterations"),
             "ASAN_OPTIONS": os.environ.get("ASAN_OPTIONS", "") + ":verify_asan_link_order=0"})
        self.cleanup.callback(self.server.process.wait)
        self.cleanup.callback(self.server.process.kill)
        self.client = [f"{self.programs}/rollcall", "--server", f"127.0.0.1:{self.server.registry}"]
        self.socket = self.cleanup.enter_context(socket.create_connection(("127.0.0.1", self.server.registry)))
        self.socket.setblocking(False)
        self.connection = http.client.HTTPConnection("127.0.0.1", self.server.http)
        self.cleanup.callback(self.connection.close)
        if self.token:
            self.pipeline([f"AUTH {self.token}"])

    def pipeline(self, lines):
        """Sends the commands while it reads the replies, and returns those."""
        data, replies = memoryview("".join(f"{line}\r\n" for line in lines).encode() + b"ECHO " + END), bytearray()
        with selectors.DefaultSelector() as selector:
            selector.register(self.socket, selectors.EVENT_READ | selectors.EVENT_WRITE)
            while not replies.endswith(END):
                for _, events in selector.select():
                    if events & selectors.EVENT_WRITE and not (data := data[self.socket.send(data[:65536]):]):
                        selector.modify(self.socket, selectors.EVENT_READ)
                    if events & selectors.EVENT_READ:
                        replies += (part := self.socket.recv(1 << 20))
                        if not part:
                            raise machine.Failure("the server has closed the connection")
        if (at := 0 if replies.startswith(b"-") else replies.find(b"\r\n-")) >= 0:
            raise machine.Failure(f"a command failed: {bytes(replies[at:at + 200])}")
        return replies

    def info(self, field):
        return int(self.pipeline(["INFO"]).split(f"\n{field}:".encode())[1].split()[0])

    def register(self, numbers, ttl="1h"):
        details = " ".join([*(f"TAG {tag}" for tag in TAGS), *(f"META {key} {value}" for key, value in META.items())])
        return self.pipeline(
            f"REGISTER {self.service(k)} {address(k // PER_HOST)} {1000 + k % PER_HOST} ID i{k} TTL {ttl} {details} "
            f'CHECK "ttl 1h" HOST_NAME host{k // PER_HOST} HOST_ADDRESS {address(k // PER_HOST)}' for k in numbers)

    def for_each(self, form, numbers):
        return self.pipeline(form.format(f"{self.service(k)} i{k}") for k in numbers)

    def fill(self):
        self.fill_own_host()
        self.register(range(PER_HOST, self.n))
        self.for_each("REPORT {} PASSING", range(PER_HOST, self.n))
        self.report_hosts()

    def report_hosts(self):
        self.reported_at = time.monotonic()
        self.pipeline(f"HOSTINFO h{host:07} host{host} {address(host)} 4.0.0 fresh" for host in range(self.hosts))

    def keep_alive(self):
        super().keep_alive()
        if time.monotonic() > self.reported_at + REPORT_S:
            self.report_hosts()

    def reset_peaks(self):
        super().reset_peaks()
        self.gauge[:] = bytes(8)

    def longest_iteration_s(self):
        return struct.unpack("Q", self.gauge)[0] / 1e9


class Consul(Subject):
    TRANSACTION = 64  # operations; Consul's limit

    def __init__(self, n, layout, directory, args):
        super().__init__("Consul", n, layout, directory)
        self.build, self.keys, self.options = args.build, args.keys, {}
        self.client = [tools.find("consul")]

    def start(self):
        self.stop()
        self.https = servers.free_port()
        self.server = servers.Consul(self.dir, 0, {
            "limits": {"http_max_conns_per_client": 2000}, "ports": {"https": self.https},
            "cert_file": str(self.keys / "server.pem"), "key_file": str(self.keys / "server.key"), **self.options},
            "-config-dir", self.files)
        self.cleanup.callback(self.server.process.wait)
        self.cleanup.callback(self.server.process.kill)
        self.environment = {"CONSUL_HTTP_ADDR": f"127.0.0.1:{self.server.http}", "CHECKPOINT_DISABLE": "1"}
        self.connection = http.client.HTTPConnection("127.0.0.1", self.server.http)
        self.cleanup.callback(self.connection.close)
        servers.wait_for("Consul", self.is_ready)

    def is_ready(self):
        with contextlib.suppress(OSError, machine.Failure):
            self.keep_alive()
            return b"serfHealth" in self.request("GET", "/v1/health/node/bench")
        return False

    def fill(self):
        self.fill_own_host()
        changes = []
        for k in range(PER_HOST, self.n):
            node, fields = f"host{k // PER_HOST}", self.definition(k)
            if k % PER_HOST == 0:
                changes.append({"Node": {"Verb": "set", "Node": {"Node": node, "Address": fields["Address"]}}})
            service = {key: fields[key] for key in ("ID", "Address", "Port", "Tags", "Meta")}
            changes.append({"Service": {"Verb": "set", "Node": node, "Service": service | {"Service": fields["Name"]}}})
            changes.append({"Check": {"Verb": "set", "Check": {"Node": node, "CheckID": f"service:i{k}", "Name": "ttl",
                                                               "ServiceID": f"i{k}", "Status": "passing"}}})
        for first in range(0, len(changes), self.TRANSACTION):
            self.request("PUT", "/v1/txn", json.dumps(changes[first:first + self.TRANSACTION]))
        self.wait(lambda: self.request("GET", "/v1/health/node/bench").count(b'"service:i') == PER_HOST)

    def longest_iteration_s(self):
        return 0
