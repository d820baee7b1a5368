"""Minimal runs of the soak test driver: it must write a report and detect data loss."""

import os
import subprocess
import sys

import pytest

from source_tree import source_path

pytestmark = pytest.mark.third_party


def soak(build, results, *words):
    return subprocess.run([sys.executable, "-B", source_path("tests/soak/run"), "--build", build, "--results", results,
                           *words],
                          capture_output=True, text=True, timeout=280, check=False)


def build_directory(tmp_path, wrapper=None):
    """Creates a build directory with the layout that the driver expects."""
    (tmp_path / "tests/lib/fakes").mkdir(parents=True)
    os.symlink(os.path.realpath(os.environ["ROLLCALL"]), tmp_path / "rollcall")
    os.symlink(os.path.realpath(os.environ["FAULT_DISK_SO"]), tmp_path / "tests/lib/fakes/libfault_disk.so")
    server = os.path.realpath(os.environ["ROLLCALLD"])
    if wrapper is None:
        os.symlink(server, tmp_path / "rollcalld")
    else:
        (tmp_path / "rollcalld").write_text(wrapper.format(server=server))
        (tmp_path / "rollcalld").chmod(0o755)
    return str(tmp_path)


@pytest.mark.costly
@pytest.mark.seconds(300)
def test_all_parts(tmp_path):
    results = tmp_path / "soak.md"
    parts = [word for part in ("kills", "faults", "power", "churn") for word in ("--only", part)]
    done = soak(build_directory(tmp_path / "build"), str(results), "--kills", "3", "--minutes", "0.05", *parts)
    assert done.returncode == 0, done.stdout + done.stderr
    text = results.read_text()
    for part in ("kills", "faults", "power", "churn"):
        assert f"\n## {part}\n" in text and f"{part}: passed" in done.stderr
    slow = ("| write replies per second |", "| slowest DNS response, ms |")  # these depend on machine load
    assert [line for line in text.splitlines() if "not met" in line and not line.startswith(slow)] == []
    assert "started: " in (tmp_path / "build/soak.log").read_text()


@pytest.mark.seconds(300)
def test_data_loss_is_detected(tmp_path):
    results = tmp_path / "soak.md"
    build = build_directory(tmp_path / "build", '#!/bin/sh\nexec {server} "$@" -o store.type=memory\n')
    done = soak(build, str(results), "--only", "kills", "--kills", "2")
    assert done.returncode == 1
    assert "kills: FAILED" in done.stderr and "**not met**" in results.read_text()
