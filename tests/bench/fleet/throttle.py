"""Limits the CPU time of processes with the bandwidth controller of cgroup v1 or v2."""

import tempfile
from pathlib import Path

PERIOD_US = 100000  # the kernel's default
MIN_PERCENT = 1     # The kernel refuses a quota below 1 ms.


class Unavailable(Exception):
    """This process cannot create a cgroup with a CPU limit."""


def find_hierarchy(cleanup):
    """Returns a cgroup whose children have the CPU controller. Enables that until `cleanup`, if necessary."""
    for line in Path("/proc/self/mounts").read_text().splitlines():
        _, mount_point, kind, options, *_ = line.split()
        root = Path(mount_point)
        if kind == "cgroup" and "cpu" in options.split(","):
            return root
        if kind == "cgroup2" and "cpu" in (root / "cgroup.controllers").read_text().split():
            enabled = root / "cgroup.subtree_control"
            if "cpu" not in enabled.read_text().split():
                enabled.write_text("+cpu")
                cleanup.callback(enabled.write_text, "-cpu")
            return root
    raise OSError("none is mounted")


class Throttle:
    def __init__(self, percent, cleanup):
        """`percent` refers to one core. `cleanup` is an ExitStack, which must first end the limited processes."""
        self.quota_us = round(PERIOD_US * percent / 100)
        try:
            self.group = Path(tempfile.mkdtemp(prefix="rollcall-bench-", dir=find_hierarchy(cleanup)))
        except OSError as error:
            raise Unavailable(f"throttling needs a writable cgroup hierarchy with the CPU controller: {error}")
        cleanup.callback(self.group.rmdir)

    def _set_quota(self, for_v1, for_v2):
        if (self.group / "cpu.max").exists():
            (self.group / "cpu.max").write_text(f"{for_v2} {PERIOD_US}")
        else:
            (self.group / "cpu.cfs_quota_us").write_text(str(for_v1))

    def apply(self, pid):
        (self.group / "cgroup.procs").write_text(str(pid))
        self._set_quota(self.quota_us, self.quota_us)

    def lift(self):
        self._set_quota(-1, "max")
