"""tests/runner/release, in a repository whose steps are small scripts."""

import os
import re
import shutil
import subprocess
from pathlib import Path

import pytest

pytestmark = [pytest.mark.third_party, pytest.mark.costly,
              pytest.mark.skipif(os.geteuid() != 0, reason="needs root")]

TOP = Path(__file__).resolve().parents[3]


class Repository:
    """The steps `ci` and `try` append their names to a file. All other steps fail, because their files are missing."""

    def __init__(self, directory):
        self.top, self.results, self.calls = directory / "top", directory / "results", directory / "calls"
        shutil.copytree(TOP / "tests/runner", self.top / "tests/runner")
        (self.top / "contrib").mkdir()
        self.write("configure.ac", "AC_INIT([sample], [1])\nexit 1")
        self.write("contrib/packages.sh", "set +u; packages_need() { :; }; has_apt() { false; }\n"
                                          "count_jobs() { echo 2; }")
        self.write("contrib/test", f"echo ci >>{self.calls}")
        self.git("init")

    def git(self, *args):
        return subprocess.check_output(["git", "-c", "user.name=test", "-c", "user.email=test@example.com", *args],
                                       cwd=self.top, text=True).strip()

    def write(self, name, text):
        (self.top / name).write_text(f"#!/bin/sh\n{text}\n")
        (self.top / name).chmod(0o755)

    def commit(self, try_step):
        self.write("contrib/try", f"echo try >>{self.calls}; {try_step}")
        self.git("add", ".")
        self.git("commit", "-m", "sample")
        return self.git("rev-parse", "--short=8", "HEAD")

    def check(self, *steps):
        """Returns the exit status and the steps that ran."""
        self.calls.write_text("")
        done = subprocess.run([self.top / "tests/runner/release", self.results, *steps], text=True,
                              env={"PATH": os.environ["PATH"]}, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        self.output = done.stdout
        print(self.output)
        return done.returncode, self.calls.read_text().split()

    def row(self, step):
        return re.findall(rf"^{step} +(\S+) +(\S+)", self.output, re.MULTILINE)[-1]


def test_it_resumes_with_the_steps_that_have_not_passed_on_this_commit(tmp_path):
    r = Repository(tmp_path)
    first = r.commit("false")
    assert r.check("try", "ci") == (1, ["try", "ci"])
    assert r.check() == (1, ["try"])
    assert (r.row("ci"), r.row("try")) == (("passed", first), ("FAILED", first))

    second = r.commit("true")
    assert r.check("try") == (0, ["try"])
    assert (r.row("ci"), r.row("try")) == (("passed", first), ("passed", second))
    assert r.check() == (1, ["ci"])


def test_it_refuses_an_unknown_step_and_uncommitted_changes(tmp_path):
    r = Repository(tmp_path)
    r.commit("true")
    assert r.check("ci", "tyr") == (2, []) and "unknown step 'tyr'" in r.output
    r.write("contrib/try", "false")
    assert r.check("ci") == (2, []) and "commit or stash" in r.output


def test_the_whole_log_of_a_retried_test_is_printed_and_kept(tmp_path):
    r = Repository(tmp_path)
    r.commit('seq 500 >"$TESTS_RETRIED/first"')
    assert r.check("try") == (0, ["try"])
    assert "| 1\n" in r.output and "| 500\n" in r.output and "with a retry" in r.output
    assert len(list(r.results.rglob("first"))) == 1
