"""tests/runner/retry_once, tests/runner/summarize and the plugin outcomes.py, applied to small test suites."""

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = pytest.mark.third_party

RETRY_ONCE = Path(__file__).resolve().parents[2] / "runner/retry_once"
SUMMARIZE = RETRY_ONCE.with_name("summarize")
FAILS_ONCE = """
def test_{0}():
    with open("{0}", "a") as f:
        is_retry = f.tell() > 0
        print(os.environ["ROLLCALL_SEED"], random.random(), file=f)
    assert is_retry
"""


def run_with_retry(directory, source, *args, required=""):
    """Runs `source` as the only system test module, and returns the exit status."""
    (directory / "test_sample.py").write_text(f"import os, random, pytest\n{source}\ndef test_passes(): pass\n")
    runner = directory / "tests/system/run"
    runner.parent.mkdir(parents=True)
    runner.symlink_to(sys.executable)
    env = {"PATH": os.environ["PATH"], "PYTHONPATH": os.pathsep.join(sys.path), "PYTHONDONTWRITEBYTECODE": "1",
           "TESTS_RETRIED": directory, "ROLLCALL_TESTS_REQUIRED": required, "TESTS_FAILURES": directory / "failures"}
    return subprocess.call([RETRY_ONCE, runner, "-m", "pytest", "-p", "outcomes", *args], cwd=directory, env=env)


def test_retry_repeats_the_seed_and_keeps_the_log(tmp_path):
    source = FAILS_ONCE.format("a") + "@pytest.mark.xdist_group('g')" + FAILS_ONCE.format("b")
    assert run_with_retry(tmp_path, source, "-n1", "--dist=loadgroup") == 0
    for name in "ab":
        first, second = (tmp_path / name).read_text().splitlines()
        assert first == second
    (log,) = tmp_path.glob("run.*")
    assert "2 failed" in log.read_text()


def test_failure_is_announced_before_the_run_ends(tmp_path):
    source = """
import waiting
@pytest.mark.invariant
def test_a(): assert False, "the reason"
def test_b(): waiting.wait_until(lambda: os.path.exists("failures"))"""
    assert run_with_retry(tmp_path, source, "-n1") == 1
    assert (tmp_path / "failures").read_text() == "test_sample.py::test_a: AssertionError: the reason\n"

    for status in 0, 77, 3:
        env = {"TESTS_FAILURES": tmp_path / "programs"}
        assert subprocess.call([RETRY_ONCE, "/bin/sh", "-c", f"exit {status}"], env=env) == status
    assert re.fullmatch(r"/bin/sh \(status 3\).*\n", (tmp_path / "programs").read_text())


@pytest.mark.parametrize("directory, marker", [("http", "@pytest.mark.invariant"), ("store", "")])
def test_invariant_is_not_retried(tmp_path, directory, marker):
    (tmp_path / directory).mkdir()
    assert run_with_retry(tmp_path / directory, FAILS_ONCE.format("a") + marker + FAILS_ONCE.format("b")) == 1


@pytest.mark.parametrize("directory, marker, status", [
    ("http", "", 0), ("http", "@pytest.mark.invariant", 1), ("store", "", 1)])
def test_failed_attempt_is_reported_or_final(tmp_path, capfd, directory, marker, status):
    (tmp_path / directory).mkdir()
    source = f"import waiting\n{marker}\ndef test_a(): waiting.sometimes([True, False].pop, what='prompt')"
    assert run_with_retry(tmp_path / directory, source, "-n1") == status
    (tmp_path / "a.trs").write_text(":test-result: PASS\n")
    (tmp_path / "a.log").write_text(capfd.readouterr().out)
    lines = subprocess.check_output(["sh", SUMMARIZE, tmp_path], text=True).splitlines()
    assert ("repeated measurement: test_sample.py::test_a: attempt 1 of 10 failed: prompt" in lines) == (status == 0)


@pytest.mark.parametrize("source, required, status", [
    ("pytest.importorskip('no_such_module')", "1", 2),
    ("@pytest.mark.skip\ndef test_a(): pass", "1", 1),
    ("@pytest.mark.skip\ndef test_a(): pass", "", 0)])
def test_skip_fails_only_if_tests_are_required(tmp_path, source, required, status):
    assert run_with_retry(tmp_path, source, required=required) == status


@pytest.mark.parametrize("required, total", [("", "4 passed, 0 failed, 7 skipped"), ("1", "4 passed, 7 failed")])
def test_count_lists_skips(tmp_path, required, total):
    for name, result, log in [("a", "SKIP", "no etcd\nSKIP a (exit status: 77)\n"),
                              ("b", "PASS", "[ RUN      ] ipv6\n[  SKIPPED ] ipv6\n[  PASSED  ] 3 test(s).\n"
                                            "[  SKIPPED ] 1 test(s), listed below:\n[  SKIPPED ] ipv6\n"),
                              ("c", "PASS", "SKIPPED [5] test_x.py:1: needs root\n1 passed, 5 skipped in 0.1s\n")]:
        (tmp_path / f"{name}.trs").write_text(f":test-result: {result}\n")
        (tmp_path / f"{name}.log").write_text(log)
    output = subprocess.check_output(["sh", SUMMARIZE, tmp_path], text=True,
                                     env={**os.environ, "ROLLCALL_TESTS_REQUIRED": required})
    assert output.splitlines() == ["skipped: a: no etcd", "skipped: b: ipv6", "skipped: c (5): needs root", total]


@pytest.mark.parametrize("group", ["", "tests: "])  # Debian 12 and 13
def test_count_has_each_failure_of_a_program(tmp_path, group):
    (tmp_path / "a.trs").write_text(":test-result: FAIL\n")
    (tmp_path / "a.log").write_text(f"[  PASSED  ] 3 test(s).\n[  FAILED  ] {group}2 test(s), listed below:\n")
    assert subprocess.check_output(["sh", SUMMARIZE, tmp_path], text=True).endswith("\n3 passed, 2 failed\n")


@pytest.mark.parametrize("count, total", [("3 passed, 0 failed, 7 skipped", "7 passed, 0 failed, 14 skipped"),
                                          ("3 passed, 0 failed", "7 passed, 0 failed")])
def test_last_line_of_contrib_test_adds_up_the_steps(tmp_path, count, total):
    path = RETRY_ONCE.parents[2] / "contrib/test"
    script = path.read_text()
    steps = f'step_a() {{ echo "{count}" >"$count"; }}; step_b() {{ :; }}; progress_seconds=60; step a; step a; step b'
    schedule = 'if [ -n "$all" ]; then run_all; else run_core; fi'
    assert schedule in script
    output = subprocess.check_output(["bash", "-c", script.replace(schedule, steps), path],
                                     text=True, env={**os.environ, "TMPDIR": str(tmp_path), "TESTS_RETRIED": ""})
    assert output.splitlines()[-1] == total
