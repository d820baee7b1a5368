"""Measures the CPU time and memory of every operation through each interface, at several sizes. Requires root.

    table      the operations                    subjects   rollcall, Consul and their registry
    steps      requests and their verification   summary    the targets and the report
    scenes     the states in which they run

Everything runs in a network namespace that has only a loopback interface.

The run fails if a result is wrong or a row is missing, but not if it misses a target. The targets are half of
Consul's CPU time at 10,000 instances, and the limits in summary.py on growth, the client's memory and the longest
iteration.

- A sample is one request to an idle server, and ends when no thread of that is runnable. It includes waking up with
  cold CPU caches, so a trivial request costs far more than at saturation. Work that a timer starts later is missed.
- The servers of all sizes run at once, on one core, and take turns. A row has up to 25 samples, but only one if that
  takes over 0.4 s. A result within a fifth of its limit can therefore be noise.
- A change precedes each read of the registry, so that none gets a cached response.
- The longest iteration comes from a preloaded library, because the server's own metric is in elapsed time and cannot
  be reset.
- Both servers keep their data in memory. For an operation outside its API, Consul runs the nearest equivalent, such
  as a snapshot for a backup. Its client needs tens of milliseconds to start, which decides the ratio of short
  commands.
- In a cluster, only the node that receives the request counts. `make bench-cluster` measures etcd's part.
- An operation that exceeds its time limit counts as the worst miss, and its larger sizes are skipped."""

import contextlib
import http.client
import json
import os
import re
import resource
import signal
import subprocess
import tempfile
import time
from collections import defaultdict, namedtuple
from pathlib import Path

import hosts
import machine
import servers
import tools
from certificates import Authority

from . import scenes, summary
from .steps import CLIENT, PROTOCOL
from .subjects import Consul, Rollcall
from .summary import BASELINE, OURS, TIMED_OUT
from .table import BOTH, SAME, SCENES, UNTIMED

TITLE = "Operations"
DEFAULTS = {"pairs": 5, "seconds": 20.0, "sizes": [100, 10000, 100000], "layouts": BOTH, "consul_size": 10000,
            "operation": "", "programs": None}
QUICK = {**DEFAULTS, "pairs": 1, "seconds": 60.0, "sizes": [100]}
ROUND_SAMPLES, ROUND_S = 5, 0.02  # A subject's turn ends at either limit.
CELL_S = 0.4  # A subject that has taken this long gets no further turn.
SCENE_FACTOR = 3  # A scene may take this many time limits.

Sample = namedtuple("Sample", "server_s client_s elapsed_s server_bytes client_bytes iteration_s")


class TimedOut(Exception):
    """Not a Failure or an OSError, so that no step takes it for an error of its own."""


@contextlib.contextmanager
def time_limit(seconds):
    def expire(*_):
        raise TimedOut(f"{TIMED_OUT} {seconds:g} s")
    signal.signal(signal.SIGALRM, expire)
    signal.setitimer(signal.ITIMER_REAL, seconds)
    try:
        yield
    finally:
        signal.setitimer(signal.ITIMER_REAL, 0)


def title(row):
    return f"{row.step.interface}: {row.step.title}"


def sample(s, row, seconds):
    s.begin_sample()
    with time_limit(SCENE_FACTOR * seconds):
        for step in row.before:
            step(s)
    with time_limit(seconds):
        before = s.cpu_s()
        s.reset_peaks()
        start = time.monotonic()
        row.step(s)
        elapsed_s = time.monotonic() - start
        result = Sample(s.cpu_s() - before, s.client_s, elapsed_s, s.peak_bytes(), s.client_bytes,
                        s.longest_iteration_s())
    with time_limit(SCENE_FACTOR * seconds):
        for step in row.after:
            step(s)
    s.hang_up()
    return result


class Stage:
    """The subjects of one scene and layout. They all run at once and take turns, so that noise affects them alike."""

    def __init__(self, args, scene, subjects):
        self.args, self.scene, self.subjects = args, scene, subjects
        self.broken = {}  # subject -> why its scene cannot be set up

    def prepare(self, s):
        """Starts a subject that is not running, as after a failure."""
        if s in self.broken:
            raise self.broken[s]
        try:
            with time_limit(SCENE_FACTOR * self.args.seconds):
                if s.server is None:
                    self.scene(s)
                s.keep_alive()
        except (TimedOut, machine.Failure) as error:
            self.broken[s] = type(error)(f"{error}, in the preparation")
            raise self.broken[s] from None

    def turn(self, s, row, cell):
        self.prepare(s)
        start = time.monotonic()
        for _ in range(1 if self.args.quick else ROUND_SAMPLES):
            cell.samples.append(sample(s, row, self.args.seconds))
            if time.monotonic() > start + ROUND_S:
                break
        cell.spent_s += time.monotonic() - start

    def measure(self, row):
        """Returns {(name of the subject, size): Cell}."""
        cells = defaultdict(summary.Cell)
        for _ in range(self.args.pairs):
            for s in self.subjects:
                own = row.consul if isinstance(s, Consul) and row.consul is not SAME else row
                if own is None or any(cell.error for (name, n), cell in cells.items() if name == s.name and n <= s.n):
                    continue
                if (cell := cells[s.name, s.n]).spent_s < CELL_S:
                    try:
                        self.turn(s, own, cell)
                    except (TimedOut, machine.Failure, OSError, http.client.HTTPException) as error:
                        cell.error = str(error) or repr(error)
                        s.stop()
        return dict(cells)


def make_subjects(args, layout, directory):
    builds = {OURS: args.programs or args.build, **({BASELINE: args.baseline} if args.baseline else {})}
    for n in sorted(args.sizes):
        for name, programs in builds.items():
            yield Rollcall(name, n, layout, directory / f"{name}-{n}", os.path.abspath(programs), args)
        if "consul" in args.servers and servers.Consul.missing() is None and n <= args.consul_size:
            yield Consul(n, layout, directory / f"consul-{n}", args)


def missing_rows(s):
    """Returns the protocol commands, HTTP routes and client commands that have no row."""
    steps = [row.step for _, rows, _ in SCENES for row in rows]
    wanted = {word.upper() for word in s.pipeline(["COMMAND LIST"]).decode().split() if word.isalpha()}
    usage = subprocess.check_output([*s.client, "help"], text=True, env=os.environ | s.environment)
    wanted |= {f"rollcall {name}" for name in re.findall(r"^  ([a-z]+)  ", usage, re.MULTILINE)}
    wanted -= {step.title.split()[0] for step in steps if step.interface == PROTOCOL}
    wanted -= {f"rollcall {step.title.split()[0]}" for step in steps if step.interface == CLIENT}
    for path, methods in json.loads(s.request("GET", "/v1/openapi.json"))["paths"].items():
        pattern = re.sub(r"{\w+}", "[^/? ]+", path) + "($|[?,:])"
        wanted |= {f"{method} {path}" for method in map(str.upper, methods)
                   if not any(re.match(f"{method} {pattern}", step.title) for step in steps)}
    return sorted(wanted - set(UNTIMED))


def measure_all(args, directory, progress):
    results = []
    for layout in args.layouts:
        for scene, rows, layouts in SCENES:
            if scene is scenes.cluster and tools.find("etcd") is None:
                progress.say("the rows of a cluster are skipped, because etcd is missing")
                continue
            with tempfile.TemporaryDirectory(dir=directory) as own, contextlib.ExitStack() as cleanup:
                stage = Stage(args, scene, list(make_subjects(args, layout, Path(own))))
                for s in stage.subjects:
                    cleanup.callback(s.stop)
                for row in rows:
                    if layout in layouts and layout in row.layouts and re.search(args.operation, title(row)):
                        start = time.monotonic()
                        results.append(summary.Result(title(row), row, layout, stage.measure(row)))
                        progress.say(f"{title(row)} ({layout}): {time.monotonic() - start:.1f} s")
    return results


def run(args, directory, progress):
    if reason := hosts.skip_reason():
        raise machine.Failure(reason)
    most = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    args.keys = Path(directory)
    authority = Authority(args.keys, "ca")
    authority.issue(args.keys / "server")
    (args.keys / "hello").write_bytes(authority.client_hello())
    with contextlib.closing(hosts.Namespace()) as network, network, machine.on_load_core():
        network.run("ip", "link", "set", "lo", "up")
        s = next(make_subjects(args, BOTH[0], args.keys))
        try:
            s.start()
            missing = missing_rows(s)
        finally:
            s.stop()
        results = measure_all(args, directory, progress)
    if not results:
        raise machine.Failure(f"no operation matches {args.operation}")
    text = summary.text(results)
    if errors := summary.failures(results) + [f"{name} needs a row in operations/table.py" for name in missing]:
        raise machine.MissedLimit("\n".join(errors), text)
    return text
