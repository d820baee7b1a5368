"""Measures the scheduling delay and CPU cost of 10,000 health checks with default settings, and what happens when all
of them fail at once. Each check has its own loopback address. tests/bench/target serves all of them with keep-alive."""

import os
import signal
import subprocess
import time

import dns_query
import machine
import report
import servers

TITLE = "Checks"
DEFAULTS = {"seconds": 30.0, "services": 1000}
QUICK = {"seconds": 1.0, "services": 5}
LATE_MS = 200      # The goal is that 99 % of the probes start within this delay.
SETTLE_SECONDS = 120
CPU_RATIO = 5      # the goal for the server's CPU time, relative to that of the HTTP targets
LEASE_S = 5        # of the instances that are renewed once a second while the checks fail
# Fewer client connections leave a descriptor for each check, even with a low open file limit.
FEW_CLIENTS = {"registry.clients": 100, "dns.tcp_clients": 10}
# (check type, what happens to the targets, the signal for that, server options)
CASES = (("http", "crash", signal.SIGKILL, FEW_CLIENTS), ("http", "hang", signal.SIGSTOP, {}),
         ("tcp", "crash", signal.SIGKILL, {}))


class Target:
    def __init__(self, build):
        self.process = machine.start([os.path.join(build, "tests/bench/target")], machine.LOAD_CORE,
                                     stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        self.pid = self.process.pid
        self.port = int(self.process.stdout.readline())

    def stop(self):
        self.process.kill()
        self.process.communicate()


def late_steps(info):
    """Returns the thresholds of the probe delay counters in INFO, in milliseconds."""
    prefix, suffix = "probes_later_than_", "ms"
    return [int(key[len(prefix):-len(suffix)]) for key in info if key.startswith(prefix)]


def wait(progress, what, seconds):
    progress.step(what, seconds)
    time.sleep(seconds)


def measure_steady(server, target, count, args, progress):
    """Measures after two intervals of passing checks, when the initial burst is over and the budget has settled."""
    servers.wait_for("the initial health checks", lambda: int(server.info()["state_passing"]) == count, SETTLE_SECONDS)
    for _ in range(0 if args.quick else 2):
        wait(progress, "the initial health checks", int(server.info()["check_interval_ms"]) / 1000)
    interval_s = int(server.info()["check_interval_ms"]) / 1000
    before, start = server.info(), time.monotonic()
    cpu, target_cpu = machine.cpu_seconds(server.pid), machine.cpu_seconds(target.pid)
    wait(progress, f"{count:,} checks every {interval_s:g} s", args.seconds)
    after, took = server.info(), time.monotonic() - start
    grown = {key: int(after[key]) - int(before[key]) for key in after if key.startswith("probes_")}
    return {"interval": interval_s, "seconds": took, "cpu": (machine.cpu_seconds(server.pid) - cpu) / took,
            "target_cpu": (machine.cpu_seconds(target.pid) - target_cpu) / took, "grown": grown,
            "steps": late_steps(after), "kept": int(after["probe_connections_max"])}


def measure_failure(server, count, args, fail, progress):
    """Calls `fail` while as many other instances renew short leases and a client sends queries."""
    seconds = 1 if args.quick else 45
    progress.step("all checks fail", seconds)
    servers.finish(servers.load(args.build, server.registry, "register", count, count, 0, 0, "TTL", f"{LEASE_S}s"))
    renewals = servers.load(args.build, server.registry, "renew", count, count, count, seconds)
    name, queries, lost = f"svc-{count // 10:06}.service.local", 0, 0
    fail()
    while renewals.poll() is None:
        queries += 10
        try:
            lost += dns_query.query_many(server.port, [name] * 10).count(0)
        except TimeoutError:
            lost += 10
        time.sleep(0.01)
    info = server.info()
    return {"renewals": servers.finish(renewals, may_fail=True), "queries": queries, "lost": lost,
            "expired": int(info["expiries_total"]), "critical": int(info["state_critical"])}


def measure(case, count, args, progress):
    kind, _, number, options = case
    target, server = Target(args.build), None
    try:
        server = servers.Rollcalld(args.build, options)
        servers.finish(servers.load(args.build, server.registry, "target", 0, count, 0, 0, target.port, "TTL", "24h",
                                    "CHECK", f"{kind}://"))
        steady = measure_steady(server, target, count, args, progress)
        return steady | measure_failure(server, count, args, lambda: target.process.send_signal(number), progress)
    finally:
        if server is not None:
            server.stop()
        target.stop()


def steady_row(kind, seen):
    grown, started = seen["grown"], max(1, seen["grown"]["probes_started"])
    late = [f"{grown[f'probes_later_than_{ms}ms'] * 100 / started:.3f} %" for ms in seen["steps"]]
    return (kind, f"{seen['kept']:,}", f"{seen['interval']:.1f} s", f"{started / seen['seconds']:,.0f}", *late,
            grown["probes_skipped"], f"{seen['cpu'] * 100:.1f} % of a core", f"{seen['target_cpu'] * 100:.1f} %",
            f"{seen['cpu'] * seen['seconds'] * 1e6 / started:.1f} µs")


def failure_row(kind, fault, seen):
    renewals = seen["renewals"]
    return (kind, fault, f"{seen['critical']:,}", f"{renewals['requests']:,}", f"{renewals['longest_ms']:.0f} ms",
            seen["expired"], f"{seen['queries']:,}", seen["lost"])


def goals_of(results):
    def late_percent(seen):
        return seen["grown"][f"probes_later_than_{LATE_MS}ms"] * 100 / max(1, seen["grown"]["probes_started"])

    goals = report.Goals()
    goals.at_most(f"checks that start more than {LATE_MS} ms late, in percent", max(map(late_percent, results)), 1.0)
    goals.at_most("checks skipped", sum(seen["grown"]["probes_skipped"] for seen in results), 0, "{:.0f}")
    http = [seen for (kind, *_), seen in zip(CASES, results) if kind == "http"]  # A target never sees a TCP probe.
    goals.at_most("CPU time for HTTP checks, relative to the minimal server that responds",
                  max(seen["cpu"] / max(seen["target_cpu"], 1e-6) for seen in http), CPU_RATIO, "{:.1f}")
    goals.at_most("leases lost", sum(seen["expired"] + seen["renewals"]["errors"] for seen in results), 0, "{:.0f}")
    goals.at_most("queries lost", sum(seen["lost"] for seen in results), 0, "{:.0f}")
    return goals


def run(args, directory, progress):
    """Runs the benchmark and returns its report section."""
    del directory
    count, cases = args.services * 10, CASES[:1] if args.quick else CASES
    progress.plan(len(cases) * (args.seconds + 75))
    results = [measure(case, count, args, progress) for case in cases]
    steps = [f"later than {ms} ms" for ms in results[0]["steps"]]
    return "\n\n".join([
        f"{count:,} instances with a default check, each at its own address. Measured for {args.seconds:.0f} s after "
        "the initial probes. The server has one core, the targets another.",
        report.table(("check", "connection limit", "interval", "probes per second", *steps, "skipped", "server CPU",
                      "targets' CPU", "server CPU per probe"),
                     [steady_row(case[0], seen) for case, seen in zip(cases, results)]),
        f"All targets then fail at once, while {count:,} other instances renew a lease of {LEASE_S} s once a second.",
        report.table(("check", "fault", "critical at the end", "renewals", "slowest renewal", "expired leases",
                      "queries", "lost queries"),
                     [failure_row(*case[:2], seen) for case, seen in zip(cases, results)]),
        "### Health check goals", goals_of(results).text()])
