"""Runs PostgreSQL's server programs, which may be unpacked instead of installed."""

import glob
import os

import pytest

# Arguments of unshare. PostgreSQL refuses to run as root. The PID and IPC namespaces take its processes and shared
# memory with them.
UNPRIVILEGED = ["--user", "--map-user=65534", "--map-group=65534", "--ipc", "--pid", "--mount-proc", "--fork",
                "--kill-child", "--"]


def link_programs(directory):
    """Collects PostgreSQL's programs in one directory, because the client is installed and the server is unpacked."""
    directory.mkdir()
    for root in (os.environ.get("ROLLCALL_TEST_TOOLS", ""), ""):
        for program in glob.glob(f"{root}/usr/lib/postgresql/*/bin/*"):
            link = directory / os.path.basename(program)
            if not link.exists():
                link.symlink_to(program)
    if not (directory / "postgres").exists():
        pytest.skip("postgresql is not installed")
