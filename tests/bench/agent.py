"""Measures the resident memory and the CPU time of `rollcall agent` while 200 real containers run and nothing changes.

A HEALTHCHECK matters because each of its probes causes events. Run it through tests/lib/engines."""

import contextlib
import os
import time
from pathlib import Path

import machine
import report
import servers
from engine_host import ENVIRONMENT, IMAGE, EngineHost

TITLE = "Agent"
DEFAULTS = {"seconds": 60.0, "services": 200}
QUICK = {"seconds": 2.0, "services": 4}
MEMORY_GOAL_MB = 20
CPU_GOAL_PERCENT = 1
SETTLE_SECONDS = 300
# (engine, whether the containers have a HEALTHCHECK)
CASES = (("docker", False), ("docker", True), ("podman", True))


def start_containers(host, engine, count, has_healthcheck):
    """Starts services of ten containers each. A HEALTHCHECK has the default interval of 30 s."""
    for n in range(count):
        body = {"Image": IMAGE, "Cmd": ["httpd", "-f", "-h", "/www"], "ExposedPorts": {"80/tcp": {}},
                "Labels": {"rollcall.service": f"web{n // 10}"},
                "HostConfig": {"CgroupParent": host.cgroup, "NetworkMode": "bridge"}}
        if has_healthcheck:
            body["Healthcheck"] = {"Test": ["CMD", "test", "-e", "/www"], "Interval": 30 * 10**9}
        host.api(engine, "POST", f"/containers/create?name=c{n}", body)
        host.api(engine, "POST", f"/containers/c{n}/start")
        if has_healthcheck and engine == "podman":  # Without systemd, Podman does not schedule health checks.
            host.api(engine, "GET", f"/v4.0.0/libpod/containers/c{n}/healthcheck")


def memory_mb(pid):
    """Returns the sizes in /proc/PID/status, such as VmRSS, in units of a million bytes."""
    rows = [line.split() for line in Path(f"/proc/{pid}/status").read_text(encoding="utf-8").splitlines()]
    return {row[0].rstrip(":"): int(row[1]) * 1024 / 1e6 for row in rows if row[-1] == "kB"}


def measure(engine, has_healthcheck, args, directory, progress):
    with contextlib.ExitStack() as stack:
        host = stack.enter_context(contextlib.closing(EngineHost(Path(directory), [engine])))
        stack.enter_context(host)
        host.start_engine(engine)
        server = servers.Rollcalld(args.build)
        stack.callback(server.stop)
        agent = machine.start([*host.wrapper, os.path.join(args.build, "rollcall"), "agent"],
                              env={**ENVIRONMENT, "ROLLCALL_SERVER": f"127.0.0.1:{server.registry}"},
                              stderr=stack.enter_context(open(os.path.join(directory, "agent.log"), "wb")))
        stack.callback(machine.stop, agent)

        def all_are_served():
            return int(server.info()["state_passing"]) == args.services

        progress.step(f"{engine}: starting {args.services} containers", args.services)
        start_containers(host, engine, args.services, has_healthcheck)
        servers.wait_for("the containers to pass", all_are_served, SETTLE_SECONDS)

        progress.step(f"{engine}: idle", args.seconds)
        cpu, start = machine.settled_seconds(agent.pid), time.monotonic()
        time.sleep(args.seconds)
        percent = (machine.settled_seconds(agent.pid) - cpu) * 100 / (time.monotonic() - start)
        if not all_are_served():
            raise machine.Failure("not all containers were served at the end")
        return {"version": host.api(engine, "GET", "/version")["Version"], "cpu": percent, **memory_mb(agent.pid)}


def run(args, directory, progress):
    """Runs the benchmark and returns its report section."""
    if "ROLLCALL_TEST_ENGINES" not in os.environ:
        raise machine.Failure("the benchmark of the agent needs Docker and Podman; run `make bench-agent`")
    progress.plan(len(CASES) * (args.services + args.seconds))
    results = [measure(*case, args, directory, progress) for case in CASES]
    rows = [(f"{engine} {seen['version']}", "yes" if has_healthcheck else "no",
             *(f"{seen[size]:.1f} MB" for size in ("VmRSS", "RssAnon", "VmHWM")), f"{seen['cpu']:.2f} % of a core")
            for (engine, has_healthcheck), seen in zip(CASES, results)]
    goals = report.Goals()
    goals.at_most("resident memory, in MB", max(seen["VmRSS"] for seen in results), MEMORY_GOAL_MB, "{:.1f}")
    goals.at_most("CPU, in percent of a core", max(seen["cpu"] for seen in results), CPU_GOAL_PERCENT, "{:.2f}")
    return "\n\n".join([
        f"`rollcall agent` with {args.services} running containers, measured for {args.seconds:.0f} s after all are "
        "served. Docker runs each HEALTHCHECK every 30 s; Podman runs it once, because the host has no systemd. "
        "Resident memory includes shared libraries. The engine's own CPU time is not counted.",
        report.table(("engine", "HEALTHCHECK", "resident", "of which anonymous", "peak resident", "CPU"), rows),
        "### Agent goals", goals.text()])
