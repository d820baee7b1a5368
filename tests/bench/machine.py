"""Benchmark support: CPU accounting, core pinning, child processes, version detection and progress output."""

import contextlib
import json
import os
import platform
import re
import shutil
import subprocess
import sys
import time

# The library comes last in the path because both directories have a cluster.py.
sys.path.append(os.path.join(os.path.dirname(os.path.realpath(__file__)), "../lib/python"))
import confinement  # noqa: E402
import processes  # noqa: E402
import tools  # noqa: E402

SERVER_CORE, LOAD_CORE = 0, 1
SETTLE_SECONDS = 2


class Failure(Exception):
    """An error that aborts a benchmark."""


class MissedLimit(Failure):
    """A result that fails the run, once the report section `text` has been written."""

    def __init__(self, message, text):
        super().__init__(message)
        self.text = text


def choose_cores():
    """Selects one core for the server and one for the load from this process's affinity mask."""
    global SERVER_CORE, LOAD_CORE
    cores = sorted(os.sched_getaffinity(0))
    if len(cores) < 2:
        raise Failure("the comparison needs two cores: one for the server, one for the load")
    SERVER_CORE, LOAD_CORE = cores[0], cores[1]


@contextlib.contextmanager
def on_load_core():
    """Keeps this process off the server's core, where it would evict the server's data from the CPU caches."""
    cores = os.sched_getaffinity(0)
    os.sched_setaffinity(0, {LOAD_CORE})
    try:
        yield
    finally:
        os.sched_setaffinity(0, cores)


def cpu_by_thread(pid):
    """Returns {thread ID: CPU seconds}, with nanosecond resolution."""
    def read_seconds(tid):
        with open(f"/proc/{pid}/task/{tid}/schedstat", encoding="ascii") as f:
            return int(f.read().split()[0]) / 1e9
    return processes.map_threads(pid, read_seconds)


def cpu_seconds(pid):
    return sum(cpu_by_thread(pid).values())


def process_seconds(pid):
    """Returns the CPU time of all threads, including those that have ended."""
    return time.clock_gettime(~pid << 3 | 2)  # The ID that clock_getcpuclockid returns on Linux.


def settled_seconds(pid):
    """Waits until the process has stopped running, and returns the CPU time of all its threads, including those that
    have ended. A short measurement would otherwise miss the work that a server does after its last response."""
    end = time.monotonic() + SETTLE_SECONDS
    while is_running(pid) and time.monotonic() < end:
        time.sleep(0.0005)
    return process_seconds(pid)


def is_running(pid):
    """Returns whether any thread of the process is runnable."""
    return any(processes.map_threads(pid, processes.is_runnable).values())


def busiest_thread(pid):
    """Returns the ID of the thread with the most CPU time, excluding the main thread."""
    return max(((t, tid) for tid, t in cpu_by_thread(pid).items() if tid != pid))[1]


def thread_seconds(pid, name):
    """CPU time of the threads of that name."""
    times = cpu_by_thread(pid)
    return sum(times.get(tid, 0.0) for tid in processes.threads(pid, name))


def spread(pid):
    """Allows all threads of the process to run on both benchmark cores."""
    processes.map_threads(pid, lambda tid: os.sched_setaffinity(tid, {SERVER_CORE, LOAD_CORE}))


def worker_seconds(before, after, pid):
    """Returns the CPU time of the only DNS worker between two cpu_by_thread() samples. The worker is taken to be the
    busiest thread other than the main thread."""
    return max((t - before.get(tid, 0.0) for tid, t in after.items() if tid != pid), default=0.0)


def rss_bytes(pid):
    with open(f"/proc/{pid}/statm", encoding="ascii") as f:
        return int(f.read().split()[1]) * os.sysconf("SC_PAGE_SIZE")


def cpu_model():
    with open("/proc/cpuinfo", encoding="utf-8") as f:
        return next((line.split(":", 1)[1].strip() for line in f if line.startswith("model name")), platform.machine())


def commit(source):
    """Returns the commit ID, with "-dirty" if files are modified, or None outside git."""
    try:
        done = subprocess.run(["git", "-C", source, "rev-parse", "--short=10", "HEAD"], capture_output=True, text=True,
                              check=True)
        changed = subprocess.run(["git", "-C", source, "status", "--porcelain", "--untracked-files=no"],
                                 capture_output=True, text=True, check=True).stdout
    except (OSError, subprocess.CalledProcessError):
        return None
    return done.stdout.strip() + ("-dirty" if changed else "")


def describe(source):
    """Returns the commit, date and hardware for the heading of a report."""
    parts = [f"commit {commit(source) or 'unknown'}", time.strftime("%Y-%m-%d %H:%M UTC", time.gmtime()), cpu_model(),
             f"{len(os.sched_getaffinity(0))} cores", f"Linux {platform.release()}"]
    return ", ".join(parts)


def version(command, *args):
    """Returns "COMMAND VERSION", or None if the program is not installed."""
    if tools.find(command) is None:
        return None
    tool = tools.Tool(command)
    tool.env["CHECKPOINT_DISABLE"] = "1"  # Keeps Consul from checking for updates.
    number = re.search(r"\d+(\.\d+)+", tool.run(*args).stdout)
    return f"{command} {number.group()}" if number else command


class Neighbours:
    """Measures the CPU usage of unrelated processes during a run. High usage makes the results unreliable."""

    def __init__(self):
        self.begin = self._others(), time.monotonic()

    @staticmethod
    def _others():
        with open("/proc/stat", encoding="ascii") as f:
            user, nice, system, _idle, _wait, irq, softirq, steal = map(int, f.readline().split()[1:9])
        busy = (user + nice + system + irq + softirq + steal) / os.sysconf("SC_CLK_TCK")
        return busy - sum(os.times()[:4]) - sum(cpu_seconds(p.pid) for p in children if p.poll() is None)

    def text(self):
        others, at = self._others(), time.monotonic()
        share = max(0.0, (others - self.begin[0]) / (at - self.begin[1]) / os.cpu_count())
        return f"Other processes used {share * 100:.0f} % of the CPU during the run."


children = []


def start(command, core=None, env=os.environ, **kw):
    """Starts a child, optionally pinned to `core`. If setpriv is available, the child is killed when this process
    exits."""
    prefix = ["setpriv", "--pdeathsig", "KILL"] if shutil.which("setpriv") else []
    if core is not None:
        prefix += ["taskset", "-c", str(core)]
    children.append(subprocess.Popen([*prefix, *command], env=confinement.environment(env), **kw))
    return children[-1]


def stop(process, timeout=30):
    """Sends SIGTERM, then SIGKILL after `timeout` seconds. Does nothing if the process has exited."""
    if process.poll() is None:
        process.terminate()
    try:
        process.wait(timeout)
    except subprocess.TimeoutExpired:
        process.kill()
        process.wait()


def run_json(command, core=None, timeout=180, **kw):
    """Runs a program and returns its output parsed as JSON. Raises Failure if the output is invalid."""
    process = start(command, core, stdout=subprocess.PIPE, text=True, **kw)
    try:
        out, _ = process.communicate(timeout=timeout)
    finally:
        stop(process, 1)
    try:
        return json.loads(out)
    except json.JSONDecodeError:
        raise Failure(f"{' '.join(command)} exited with status {process.returncode}") from None


class Progress:
    """Prints the current step and the estimated remaining time to standard error."""

    def __init__(self, out=sys.stderr):
        self.out, self.left = out, 0.0
        self.in_place = out.isatty()

    def plan(self, seconds):
        self.left += seconds

    def step(self, text, seconds=0.0):
        """Announces a step that is expected to take `seconds`."""
        line = f"{text} ... about {max(self.left, 0):.0f} s left"
        if self.in_place:
            print(f"\r{line[:118]:<118}", end="", file=self.out, flush=True)
        else:
            print(line, file=self.out, flush=True)
        self.left -= seconds

    def say(self, text):
        """Prints a line that later progress output does not overwrite."""
        print(f"\r{'':<118}\r{text}" if self.in_place else text, file=self.out, flush=True)
