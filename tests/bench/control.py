"""Measures how long requests hold the control thread, and how renewals and DNS queries fare under heavy loads.

Each row is the longest event loop iteration in CPU time of the thread (see iterations.c), so other processes do not
count. The latency of renewals is wall time and needs an idle machine."""

import contextlib
import json
import mmap
import multiprocessing
import os
import pathlib
import resource
import selectors
import signal
import socket
import struct
import subprocess
import time
import urllib.request
from functools import partial
from statistics import median

import control_requests as requests
import machine
import report
import servers
from certificates import Authority

TITLE = "Control thread"
DEFAULTS = {"pairs": 3, "seconds": 3.0, "services": 5000}  # ten instances each, as in the other benchmarks
QUICK = {"pairs": 1, "seconds": 0.02, "services": 5}
LIMIT_MS, RENEW_MS = 10, 20
SHOWN_MS = 3  # The report omits rows below this value.
PER_HOST = 100
TIMEOUT_S = 300
CANARIES, CANARY_TTL, CANARY_GAP_S = 20, "2s", 0.004
QUERY_TIMEOUT_S = 2


def read_all(sockets, marker=None):
    """Reads and closes each socket, up to the end of the stream or to `marker`. Returns the first bytes of each."""
    space, heads, tails = bytearray(1 << 20), {}, {}
    with selectors.DefaultSelector() as selector:
        for s in sockets:
            selector.register(s, selectors.EVENT_READ)
        while selector.get_map():
            ready = selector.select(TIMEOUT_S)
            if not ready:
                raise machine.Failure("timed out waiting for a response")
            for s in (key.fileobj for key, _ in ready):
                n = s.recv_into(space)
                heads.setdefault(s, bytes(space[:min(n, 200)]))
                tails[s] = tails.get(s, b"")[-100:] + space[:n] if marker is not None else b""
                if n == 0 or (marker is not None and marker in tails[s]):
                    selector.unregister(s)
                    s.close()
    return list(heads.values())


def send(port, data):
    s = socket.create_connection(("127.0.0.1", port), TIMEOUT_S)
    s.sendall(data)
    return s


def encode(line, body=""):
    return f"{line} HTTP/1.1\r\nHost: x\r\nConnection: close\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode()


def address(i):
    return f"10.{i // PER_HOST >> 8}.{i // PER_HOST & 255}.1"


def pipeline(s, lines):
    """Sends the commands while it reads the replies, up to the reply to a final ECHO."""
    data, tail = memoryview("".join(f"{line}\r\n" for line in (*lines, "ECHO the-end")).encode()), b""
    with selectors.DefaultSelector() as selector:
        selector.register(s, selectors.EVENT_READ | selectors.EVENT_WRITE)
        while not tail.endswith(b"the-end\r\n"):
            for _, events in selector.select():
                if events & selectors.EVENT_WRITE and not (data := data[s.send(data[:65536]):]):
                    selector.modify(s, selectors.EVENT_READ)
                if events & selectors.EVENT_READ:
                    part = s.recv(1 << 20)
                    if not part or b"\r\n-" in b"\r\n" + part:
                        raise machine.Failure(f"a pipelined command failed: {part[:200]}")
                    tail = tail[-10:] + part


class Subject(servers.Rollcalld):
    """A server with `n` instances, either all in the service web or each in its own service."""

    def __init__(self, args, directory, n, is_one_service):
        self.build, self.n, self.is_one_service = args.build, n, is_one_service
        self.clients = min(max(n // 50, 10), resource.getrlimit(resource.RLIMIT_NOFILE)[1] // 8)
        self.files, self.config, gauge = directory / "services", directory / "rollcalld.conf", directory / "iterations"
        self.files.mkdir(exist_ok=True)
        self.config.write_text("")
        gauge.write_bytes(bytes(8))
        with open(gauge, "r+b") as f:
            self.gauge = mmap.mmap(f.fileno(), 8)
        self.environment = {"LD_PRELOAD": f"{args.build}/tests/bench/iterations.so", "ITERATIONS_FILE": str(gauge),
                            "ASAN_OPTIONS": os.environ.get("ASAN_OPTIONS", "") + ":verify_asan_link_order=0"}
        self.https = servers.free_port()
        tls = {f"{section}.tls_{key}": directory / f"server.{suffix}"
               for section in ("http", "registry") for key, suffix in (("cert", "pem"), ("key", "key"))}
        super().__init__(args.build, {
            **tls, "server.id": "n1", "http.listen": "127.0.0.1:0", "http.tls_listen": f"127.0.0.1:{self.https}",
            "registry.tls_mode": "allow",
            "http.clients_per_address": 10000, "registry.services_dir": self.files},
            self.config)
        self.client = send(self.registry, b"")

    def service(self, i):
        return "web" if self.is_one_service or i == 0 else f"s{i}"

    def register(self, numbers, ttl):
        pipeline(self.client, (f"REGISTER {self.service(i)} {address(i)} {1000 + i % PER_HOST} ID i{i} TTL {ttl} "
                               'TAG blue TAG v2 META version 1.2.3 META rack r7 CHECK "ttl 1h"' for i in numbers))

    def fill(self):
        self.register(range(self.n), "1h")

    def for_all(self, form):
        pipeline(self.client, (form.format(self.service(i), f"i{i}") for i in range(self.n)))

    def longest_ms(self, action):
        self.call("PING")
        self.gauge[:] = bytes(8)
        action()
        for _ in range(2):  # An iteration is recorded when it ends.
            self.call("PING")
        return struct.unpack("Q", self.gauge)[0] / 1e6

    def command(self, line, clients=1):
        is_watch = line.startswith("WATCH")
        data = f"{line}\r\n{'' if is_watch else 'QUIT'}\r\n".encode()
        read_all([send(self.registry, data) for _ in range(clients)], b"\r\nlive\r\n" if is_watch else None)

    def request(self, line, body="", clients=1):
        marker = b"event: live" if "/v1/events" in line else None
        for head in read_all([send(self.http, encode(line, body)) for _ in range(clients)], marker):
            if not head.startswith(b"HTTP/1.1 200") and "/v1/kv/" not in line:
                raise machine.Failure(f"{line}: {head}")

    def open(self, target):
        return urllib.request.urlopen(f"http://127.0.0.1:{self.http}{target}", timeout=TIMEOUT_S)

    def wait(self, field, value):
        servers.wait_for(f"{field} = {value}", lambda: int(self.info()[field]) == value, TIMEOUT_S)

    def wake(self, target, clients):
        """Wakes blocking queries with one change."""
        with self.open(target) as response:
            line = f"GET {target}{'&' if '?' in target else '?'}index={response.headers['X-Consul-Index']}"
        waiting = [send(self.http, encode(line)) for _ in range(clients)]
        self.wait("http_waiting", clients)
        self.call(f"REGISTER {target.split('/')[-1].split('?')[0]} 10.9.9.8 80 ID wake META at {time.time_ns()}")
        read_all(waiting)

    def wake_medium(self):
        pipeline(self.client, (f"REGISTER medium 10.8.0.1 {i + 1} ID m{i} TTL 1h" for i in range(self.n // 100)))
        self.wake("/v1/health/service/medium", self.clients)

    def watchers(self):
        watching = [send(self.registry, b"SUBSCRIBE feed\r\n") for _ in range(self.clients)]
        for s in watching:
            s.recv(100)
        pipeline(self.client, (f"REGISTER feed 10.8.0.2 80 ID f{i} META at {time.time_ns()}"
                               for i in range(100)))
        read_all(watching, b'"f99"')

    def tool(self, *words):
        subprocess.run([f"{self.build}/rollcall", "--server", f"127.0.0.1:{self.registry}", *words], check=True,
                       stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, timeout=TIMEOUT_S)

    def reload(self, config=""):
        n = int(self.info()["reloads"])
        self.config.write_text(config)
        self.process.send_signal(signal.SIGHUP)
        self.wait("reloads", n + 1)

    def prepare_expiry(self):
        others = ["web wake", "medium wake"]
        others += [f"medium m{i}" for i in range(self.n // 100)]
        others += [f"feed f{i}" for i in range(100)]
        pipeline(self.client, (f"DEREGISTER {instance}" for instance in others))
        for batch, ttl in servers.leases_that_end_together(self.n):
            self.register(batch, ttl)

    def write_file(self):
        services = [{"name": self.service(i), "id": f"i{i}", "address": "10.6.0.1", "port": 80, "tags": ["blue"]}
                    for i in range(self.n)]
        (self.files / "new").write_text(json.dumps({"services": services}))
        (self.files / "new").rename(self.files / "all.json")
        self.wait("instances", self.n)

    def remove_file(self):
        (self.files / "all.json").unlink()
        self.wait("instances", 0)

    def hellos(self, port, hello):
        read_all([send(port, hello) for _ in range(self.clients * 9 // 10)], b"")

    def slow_readers(self):
        """Returns whether a large response is served while other clients do not read theirs."""
        held = [send(self.http, encode(f"GET /v1/health/checks/web?other={i}")) for i in range(self.clients // 25)]
        for s in held:
            s.recv(1)
        head, = read_all([send(self.http, encode("GET /v1/health/checks/web"))])
        for s in held:
            s.close()
        return head.startswith(b"HTTP/1.1 200")

    def check_coverage(self):
        with send(self.registry, b"COMMAND LIST\r\nQUIT\r\n") as s, s.makefile() as f:
            names = {word.upper() for word in f.read().split() if word.isalpha()}
        missing = names - {line.split()[0] for line in requests.COMMANDS + requests.LAST_COMMANDS}
        with self.open("/v1/openapi.json") as response:
            missing |= {path for path in json.load(response)["paths"] if not requests.is_covered(path)}
        if missing:
            raise machine.Failure(f"add these to control_requests.py: {sorted(missing)}")


def loads(s, hello):
    """Returns the loads under which renewals are measured."""
    n = s.clients * 9 // 10
    return {f"{n} ClientHellos, HTTPS port": partial(s.hellos, s.https, hello),
            f"{n} ClientHellos, protocol port": partial(s.hellos, s.registry, hello),
            "the filter Service.Port==1": lambda: s.request(f"GET {requests.FILTER}&n={time.time_ns()}"),
            "20 clients with LIST web": partial(s.command, "LIST web", 20)}


def actions(s, hello):
    """Returns the rows in the order in which they must run."""
    return {
        "pipelined REGISTER": s.fill,
        "pipelined REPORT": partial(s.for_all, "REPORT {} {} PASSING"),
        "pipelined RENEW": partial(s.for_all, "RENEW {} {}"),
        **{f"`{line}`": partial(s.command, line) for line in requests.COMMANDS},
        **{"`" + line.replace("|", "\\|") + "`": partial(s.request, line, body) for line, body in requests.HTTP},
        **{f"`{line}`": partial(s.command, line) for line in requests.LAST_COMMANDS},
        "REGISTER after these queries": partial(s.command, "REGISTER web 10.9.9.8 80 ID wake"),
        **loads(s, hello),
        "50 clients with HOST": partial(s.command, f"HOST {address(s.n - 1)}", 50),
        "50 clients with /metrics": partial(s.request, "GET /metrics", clients=50),
        "20 clients with /v1/prometheus": partial(s.request, "GET /v1/prometheus", clients=20),
        f"{s.clients} blocking queries, {s.n // 100} instances": s.wake_medium,
        f"{s.clients} blocking queries, ?tag=none": partial(s.wake, "/v1/health/service/web?tag=none", s.clients),
        f"{s.clients} subscribers, 100 changes": s.watchers,
        "clients that do not read": s.slow_readers,
        "rollcall backup": partial(s.tool, "backup", s.files.parent / "backup"),
        "rollcall export": partial(s.tool, "export", "--format", "prometheus"),
        "reload without changes": s.reload,
        "reload with a new TTL": partial(s.reload, "[dns]\nttl = 7s\n"),
        "pipelined REGISTER with a new lease": s.prepare_expiry,
        "expiry of all leases": partial(s.wait, "instances", 0),
        "a service file with all instances": s.write_file,
        "reload with that file": partial(s.reload, "[dns]\nttl = 7s\n"),
        "draining a host that has all instances": partial(s.command, "HOST 10.6.0.1 DRAIN"),
        "removing that file": s.remove_file,
    }


def canary(s, pipe):
    """Renews short leases and queries new names at a fixed rate, without waiting for replies, until the pipe is
    readable. Sends back the latencies of the renewals, and the numbers of lost leases and lost queries."""
    tcp, udp = send(s.registry, b""), socket.socket(type=socket.SOCK_DGRAM)
    pipeline(tcp, (f"REGISTER canary 10.7.0.1 80 ID c{i} TTL {CANARY_TTL}" for i in range(CANARIES)))
    tcp.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    udp.connect(("127.0.0.1", s.port))
    selector = selectors.DefaultSelector()
    for source in (tcp, udp, pipe):
        selector.register(source, selectors.EVENT_READ)
    pipe.send("ready")
    sent, latencies, lost_leases, answered, due, end = [], [], set(), 0, time.monotonic(), None
    while end is None or len(latencies) < len(sent) or (answered < len(sent) and time.monotonic() < end):
        if end is None and time.monotonic() >= due:
            k, due = len(sent), due + CANARY_GAP_S
            label = f"i{(os.getpid() * 1000 + k) % s.n}".encode()
            udp.send(struct.pack("!6HB", k & 0xffff, 0, 1, 0, 0, 0, len(label)) + label +
                     b"\3web\7service\5local\0\0\1\0\1")
            tcp.sendall(f"RENEW canary c{k % CANARIES}\r\n".encode())
            sent.append(time.monotonic())
        for key, _ in selector.select(max(due - time.monotonic(), 0) if end is None else 0.1):
            if key.fileobj is pipe:
                selector.unregister(pipe)
                end = time.monotonic() + QUERY_TIMEOUT_S
            elif key.fileobj is udp:
                number, n_answers = struct.unpack_from("!H4xH", udp.recv(512))
                answered += n_answers == 1 and time.monotonic() - sent[number] < QUERY_TIMEOUT_S
            else:
                for line in tcp.recv(1 << 20).split(b"\n")[:-1]:
                    lost_leases |= {len(latencies) % CANARIES} if b"NOLEASE" in line else set()
                    latencies.append(time.monotonic() - sent[len(latencies)])
    pipe.send((sorted(latencies) or [0], len(lost_leases), len(sent) - answered))


def renewals_under(s, load, seconds):
    """Repeats a load. Returns the 99th percentile of RENEW in milliseconds, the lost leases and the lost queries."""
    pipe, other_end = multiprocessing.Pipe()
    child = multiprocessing.get_context("fork").Process(target=canary, args=(s, other_end), daemon=True)
    child.start()
    other_end.close()
    pipe.recv()
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        load()
    pipe.send("stop")
    latencies, *lost = pipe.recv()
    child.join()
    return latencies[len(latencies) * 99 // 100] * 1000, *lost


def measure_renewals(args, directory, hello, progress):
    rows, goals = [], report.Goals()
    for n in (args.services * 2, args.services * 10):
        with contextlib.ExitStack() as stack:
            s = Subject(args, directory, n, True)
            stack.callback(s.stop)
            s.clients = max(s.clients, min(args.services // 5, resource.getrlimit(resource.RLIMIT_NOFILE)[1] // 8))
            s.fill()
            s.for_all("REPORT {} {} PASSING")
            all_loads, runs = {"idle": partial(time.sleep, args.seconds), **loads(s, hello)}, {}
            for name, load in list(all_loads.items()) * args.pairs:
                progress.say(f"control: renewals at {n:,} instances, {name}")
                runs.setdefault(name, []).append(renewals_under(s, load, args.seconds))
            is_served = s.slow_readers()
        idle = median(p99 for p99, _, _ in runs["idle"])
        for name, results in runs.items():
            p99s, leases, queries = zip(*results)
            rows.append((f"{n:,}", name, ", ".join(f"{p99:.1f}" for p99 in p99s), f"{median(p99s) - idle:.1f}",
                         sum(leases), sum(queries)))
        goals.at_least(f"large responses served beside clients that do not read, {n:,} instances", is_served, 1, "{:d}")
    goals.at_most("RENEW p99 above idle, ms", max(float(row[3]) for row in rows), RENEW_MS, "{:.1f}")
    goals.at_most("leases and queries lost", sum(row[4] + row[5] for row in rows), 0, "{:d}")
    return report.table(("instances", "load", "RENEW p99 of each round, ms", "median above idle", "leases lost",
                         "queries lost"), rows), goals


def measure_iterations(args, directory, hello, progress):
    """Returns {row: (milliseconds with one service, with one service per instance)}, as medians of the rounds."""
    results = {}
    for is_one_service in (True, False) * args.pairs:
        progress.say(f"control: all requests, {'one service' if is_one_service else 'many services'}")
        s = Subject(args, directory, args.services * 10, is_one_service)
        try:
            s.check_coverage()
            for name, action in actions(s, hello).items():
                results.setdefault(name, ([], []))[not is_one_service].append(s.longest_ms(action))
        finally:
            s.stop()
    return {name: tuple(map(median, shapes)) for name, shapes in results.items()}


def run(args, directory, progress):
    directory = pathlib.Path(directory)
    most = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    authority = Authority(directory, "ca")
    authority.issue(directory / "server", key_type=("rsa:2048",))
    results = measure_iterations(args, directory, authority.client_hello(), progress)
    renewals, goals = measure_renewals(args, directory, authority.client_hello(), progress)
    goals.at_most(f"rows above {LIMIT_MS} ms", sum(max(ms) > LIMIT_MS for ms in results.values()), 0, "{:d}")
    rows = [(name, *(f"**{x:.1f}**" if x > LIMIT_MS else f"{x:.1f}" for x in ms))
            for name, ms in results.items() if max(ms) >= SHOWN_MS]
    return "\n\n".join([
        f"The longest iteration of the control thread in milliseconds of its CPU time, with {args.services * 10:,} "
        f"instances that have two tags, two metadata items and a check; {PER_HOST} share a host. Medians of "
        f"{args.pairs} rounds. Every command and route is measured; {len(results) - len(rows)} of the {len(results)} "
        f"rows are below {SHOWN_MS} ms and omitted.",
        report.table(("request", "one service", "a service per instance"), rows),
        f"Renewals and queries for instance names, {1 / CANARY_GAP_S:.0f} of each per second, while a load repeats for "
        f"{args.seconds:g} s. The leases last {CANARY_TTL}, and a query is lost after {QUERY_TIMEOUT_S} s.",
        renewals, "### Control thread goals", goals.text()])
