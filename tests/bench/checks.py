"""Measures the scheduling delay and CPU cost of 10,000 HTTP health checks at a ten-second interval. Each check has its
own loopback address. tests/bench/target serves all of them with keep-alive."""

import os
import subprocess
import time

import machine
import report
import servers

TITLE = "Checks"
DEFAULTS = {"seconds": 60.0, "services": 1000}
QUICK = {"seconds": 1.0, "services": 5}
LATE_MS = 200      # The goal is that 99 % of the probes start within this delay.
SETTLE_SECONDS = 120


class Target:
    def __init__(self, build):
        self.process = machine.start([os.path.join(build, "tests/bench/target")], machine.LOAD_CORE,
                                     stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        self.pid = self.process.pid
        self.port = int(self.process.stdout.readline())
        self.connections = self.requests = None

    def stop(self):
        """Stops the target and reads the connection and request counts that it prints on exit."""
        if self.process.poll() is None:
            self.process.stdin.close()
            self.connections, self.requests = map(int, self.process.stdout.readline().split())
        machine.stop(self.process)
        self.process.stdout.close()


def late_steps(info):
    """Returns the thresholds of the probe delay counters in INFO, in milliseconds."""
    prefix, suffix = "probes_later_than_", "ms"
    return [int(key[len(prefix):-len(suffix)]) for key in info if key.startswith(prefix)]


def settle(server, count, interval_s, progress):
    """Waits until all instances pass, plus one interval, to exclude the initial burst of probes."""
    progress.step("the initial health checks", 2 * interval_s)
    servers.wait_for("the initial health checks", lambda: int(server.info()["state_passing"]) == count, SETTLE_SECONDS)
    time.sleep(interval_s)


def measure(args, folder, progress):
    del folder
    count, interval_s = args.services * 10, 1 if args.quick else 10
    target, server = Target(args.build), None
    progress.plan(args.seconds + 2 * interval_s)
    try:
        server = servers.Rollcalld(args.build, {"registry.clients": 100, "dns.tcp_clients": 10})
        check = f'"http://:{target.port}/ interval={interval_s}s timeout=2s"'
        servers.finish(servers.load(args.build, server.registry, "target", 0, count, 0, 0, target.port, "TTL", "24h",
                                    "CHECK", check))
        settle(server, count, interval_s, progress)
        before, cpu = server.info(), machine.cpu_seconds(server.pid)
        start = time.monotonic()
        while (left := start + args.seconds - time.monotonic()) > 0:
            progress.step(f"{count:,} checks every {interval_s} s", min(5, left))
            time.sleep(min(5, left))
        after, took = server.info(), time.monotonic() - start
        cpu = machine.cpu_seconds(server.pid) - cpu
    finally:
        if server is not None:
            server.stop()
        target.stop()
    grown = {key: int(after[key]) - int(before[key]) for key in after
             if key.startswith("probes_") and after[key].lstrip("-").isdigit()}
    state = {key: int(after[key]) for key in ("state_passing", "state_critical", "probes_late_max_ms")}
    return {"count": count, "interval": interval_s, "seconds": took, "cpu": cpu / took, "grown": grown, "state": state,
            "steps": late_steps(after), "connections": target.connections, "requests": target.requests,
            "total": int(after["probes_started"])}


def text(seen):
    grown, started = seen["grown"], max(1, seen["grown"]["probes_started"])
    late = [f"{grown[f'probes_later_than_{ms}ms'] * 100 / started:.3f} %" for ms in seen["steps"]]
    share = grown[f"probes_later_than_{LATE_MS}ms"] * 100 / started
    each = seen["count"] * seen["seconds"] / seen["interval"]
    goals = report.Goals()
    goals.at_most(f"checks that start more than {LATE_MS} ms late, in percent (p99)", share, 1.0)
    goals.at_most("checks skipped", grown["probes_skipped"], 0, "{:.0f}")
    goals.at_most("CPU, in cores", seen["cpu"], 0.5)
    return "\n\n".join([
        f"{seen['count']:,} instances with an HTTP check every {seen['interval']} s, each at its own address with "
        f"keep-alive. Measured for {seen['seconds']:.0f} s after the initial probes. The server has one core, the "
        "targets another.",
        report.table(("probes started", "expected", *(f"later than {ms} ms" for ms in seen["steps"]),
                      "maximum delay since startup",
                      "skipped", "server CPU", "CPU per check"),
                     [(f"{started:,}", f"{each:,.0f}", *late, f"{seen['state']['probes_late_max_ms']} ms",
                       grown["probes_skipped"], f"{seen['cpu'] * 100:.1f} % of a core",
                       f"{seen['cpu'] * seen['seconds'] * 1e6 / started:.1f} µs")]),
        f"Passing at the end: {seen['state']['state_passing']:,}, critical: {seen['state']['state_critical']}. The "
        f"targets received {seen['requests']:,} requests for {seen['total']:,} checks, on {seen['connections']:,} "
        "connections.", "### Health check goals", goals.text()])


def run(args, folder, progress):
    """Runs the benchmark and returns its report section."""
    return text(measure(args, folder, progress))
