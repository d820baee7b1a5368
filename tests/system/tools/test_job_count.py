"""How many jobs contrib/test, contrib/try and contrib/package run at once, on machines of different sizes."""

import os
import subprocess

import pytest

from capabilities import need_namespaces
from source_tree import source_path

GB = 1 << 30
V1 = "5:memory:/docker/3f2a\n4:cpu,cpuacct:/docker/3f2a\n0::/\n"
V2 = "0::/ci.slice/job.scope\n"

# The shell's /proc is an ordinary directory, because the file of each process's cgroups cannot be replaced.
COUNT = 'mount --bind proc /proc && mount --bind cgroup /sys/fs/cgroup && set -eu && . "$0" && count_jobs'


@pytest.mark.parametrize("processors, available_gb, cgroups, limits, expected", [
    (2, 16, V2, {}, 2),
    (32, 256, V2, {"ci.slice/job.scope/cpu.max": "max 100000", "ci.slice/job.scope/memory.max": "max"}, 4),
    (32, 1.6, V2, {}, 2),
    (32, 0.3, V2, {}, 1),
    (32, 256, "0::/\n", {"memory.max": 2 * GB}, 2),
    (32, 256, "0::/\n", {"cpu.max": "50000 100000"}, 1),
    (32, 256, V2, {"ci.slice/cpu.max": "300000 100000"}, 3),
    (32, 256, V2, {"ci.slice/job.scope/memory.high": GB}, 1),
    (32, 256, V1, {"memory/memory.limit_in_bytes": 2 * GB}, 2),
    (32, 256, V1, {"cpu,cpuacct/cpu.cfs_quota_us": 200000, "cpu,cpuacct/cpu.cfs_period_us": 100000}, 2),
    (32, 256, V1, {"cpu,cpuacct/cpu.cfs_quota_us": -1, "cpu,cpuacct/cpu.cfs_period_us": 100000,
                   "memory/memory.limit_in_bytes": 9223372036854771712}, 4),
])
def test_the_smallest_limit_decides(tmp_path, processors, available_gb, cgroups, limits, expected):
    need_namespaces()
    files = {"proc/meminfo": f"MemAvailable: {int(available_gb * GB / 1024)} kB\n", "proc/self/cgroup": cgroups,
             "cgroup/cgroup.procs": "", **{f"cgroup/{name}": f"{value}\n" for name, value in limits.items()}}
    for name, text in files.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)

    command = ["unshare", "--mount", "sh", "-c", COUNT, source_path("contrib/packages.sh")]
    environment = {"PATH": os.environ["PATH"], "OMP_NUM_THREADS": str(processors)}
    assert int(subprocess.check_output(command, cwd=tmp_path, env=environment)) == expected
