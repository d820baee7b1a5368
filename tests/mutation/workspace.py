"""A private copy of the source tree, in which mutants are built and tested."""

import dataclasses
import functools
import json
import os
import re
import resource
import shutil
import signal
import subprocess
import sys
import time

CFLAGS = "-O0 -w"
FILE_SIZE_LIMIT = 1 << 30
SYSTEM_TESTS_TIMEOUT_S = 1800
SYSTEM_WAIT_S = 30  # for each condition in a system test

# A mutant may send packets or signals anywhere, so it runs in namespaces of its own. They end with the test.
NAMESPACES = ["unshare", "--net", "--pid", "--fork", "--kill-child", "--mount-proc"]
START_LOOPBACK = ["sh", "-c", 'PATH=$PATH:/sbin ip link set lo up && "$@"; exit', "sh"]


@dataclasses.dataclass
class Program:
    """A test program, and what it did when it ran on the original code."""
    path: str
    seconds: float
    cpu_seconds: float
    executed: dict  # The set of line numbers for each source file.


@functools.cache
def isolation():
    """Returns the words that precede a command to isolate it."""
    as_root = [] if os.geteuid() == 0 else ["--map-root-user"]
    prefix = NAMESPACES + as_root + START_LOOPBACK
    if subprocess.run(prefix + ["true"]).returncode != 0:
        sys.exit("mutate: cannot create namespaces; it needs unshare, ip, and root or user namespaces")
    return prefix


def children_cpu_seconds():
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


class Workspace:
    """The directories `source` and `build` below `root`. They are kept, so a later run rebuilds only what changed."""

    def __init__(self, root):
        self.root = root
        self.source = root / "source"
        self.build = root / "build"
        self.log = root / "log"
        self.original = root / "original"  # The unmutated programs.

    def copy_from(self, top, paths):
        """Copies the files that differ, which also undoes a mutation that an interrupted run left behind."""
        wanted = {self.source / path for path in paths}
        for file in [*self.source.glob("src/**/*"), *self.source.glob("tests/**/*")]:
            if file.is_file() and file not in wanted:
                file.unlink()
        for path in paths:
            target = self.source / path
            if not target.exists() or target.read_bytes() != (top / path).read_bytes():
                target.parent.mkdir(parents=True, exist_ok=True)
                shutil.copy(top / path, target)

    def clone(self, root):
        shutil.rmtree(root, ignore_errors=True)
        shutil.copytree(self.root, root, symlinks=True)
        return Workspace(root)

    def configure(self, has_sanitizers):
        if (self.build / "Makefile").exists():
            return
        self.build.mkdir(parents=True, exist_ok=True)
        options = [f"CFLAGS={CFLAGS}", "LDFLAGS=--coverage", "CC=gcc"]
        if shutil.which("ccache"):
            options.append("CC=ccache gcc")
        if shutil.which("mold"):  # Linking takes most of the time for a mutant.
            options.append("LDFLAGS=--coverage -fuse-ld=mold")
        if has_sanitizers:
            options.append("--enable-sanitizers")
        self.require(self.succeeds(["autoreconf", "-i", "../source"]))
        self.require(self.succeeds(["../source/configure", *options]))

    def require(self, has_succeeded):
        if not has_succeeded:
            sys.exit(f"mutate: the unmutated code does not build; see {self.log}")

    def succeeds(self, command, timeout_s=None, **variables):
        """Runs a command in the build directory, with its output in the log. A timeout counts as a failure."""
        environment = {**os.environ, "srcdir": "../source", "MAKEFLAGS": "", "ROLLCALL_TEST_DISCARD": "1", **variables}
        with open(self.log, "w") as log:
            process = subprocess.Popen(command, cwd=self.build, env=environment, stdin=subprocess.DEVNULL, stdout=log,
                                       stderr=log, start_new_session=True)
        try:
            return process.wait(timeout_s) == 0
        except subprocess.TimeoutExpired:
            return False
        finally:
            if process.poll() is None:
                os.killpg(process.pid, signal.SIGKILL)
                process.wait()

    def make(self, *arguments):
        return self.succeeds(["make", "-s", f"-j{os.cpu_count()}", *arguments])

    def test_programs(self):
        """Returns the compiled programs that `make check` runs."""
        self.require(self.make("--eval", "names: ; @echo $(filter $(check_PROGRAMS),$(TESTS))", "names"))
        return self.log.read_text().split()

    def recompile(self, objects, cflags):
        for path in objects:
            (self.build / path).unlink()
        self.require(self.make(f"CFLAGS={cflags}", *objects))

    def survey(self, directories):
        """Builds the original code, and runs each test program that contains code from `directories`.

        Returns the programs that pass, fastest first, and the set of executable lines for each source file."""
        self.require(self.make("check-programs"))
        objects = self.objects_below(directories)
        names = self.test_programs()
        programs = []
        try:
            self.recompile(objects, CFLAGS + " --coverage")
            self.require(self.make(*names))
            for name in names:
                has_counters = b".gcda" in (self.build / name).read_bytes()
                if has_counters:
                    programs.append(self.measure(name, objects))
            executable = self.read_coverage(objects, least_count=0)
        finally:
            self.recompile(objects, CFLAGS)
        self.require(self.make("all"))
        self.save_programs()
        return sorted(filter(None, programs), key=lambda program: program.seconds), executable

    def save_programs(self):
        """Copies the programs, scripts and units to `original`, because tests look for them beside the client."""
        if (self.build / "contrib").is_dir():
            shutil.copytree(self.build / "contrib", self.original / "contrib", dirs_exist_ok=True)
        for path in self.build.glob("rollcall*"):
            if path.is_file() and os.access(path, os.X_OK):
                shutil.copy(path, self.original)

    def objects_below(self, directories):
        """Returns the object files in the directories, except those whose source has left the build."""
        makefile = (self.build / "Makefile").read_text()
        found = (str(path.relative_to(self.build))
                 for directory in directories for path in (self.build / directory).rglob("*.o"))
        return [path for path in found if path.removesuffix(".o") + ".$(OBJEXT)" in makefile]

    def measure(self, name, objects):
        """Runs a test program on the original code. Returns None if it fails, because it then proves nothing."""
        for path in objects:
            (self.build / path).with_suffix(".gcda").unlink(missing_ok=True)
        start, start_cpu = time.monotonic(), children_cpu_seconds()
        if not self.succeeds(isolation() + [name], SYSTEM_TESTS_TIMEOUT_S):
            print(f"mutate: ignoring {name}, which fails or is skipped without any mutation", file=sys.stderr)
            return None
        seconds, cpu_seconds = time.monotonic() - start, children_cpu_seconds() - start_cpu
        linked = [path for path in objects if (self.build / path).with_suffix(".gcda").exists()]
        return Program(name, seconds, cpu_seconds, self.read_coverage(linked, least_count=1))

    def read_coverage(self, objects, least_count):
        """Returns, for each source file, the lines that were executed at least `least_count` times."""
        output = subprocess.run(["gcov", "--json-format", "--stdout", *objects], cwd=self.build, text=True,
                                stdout=subprocess.PIPE, stderr=subprocess.DEVNULL).stdout
        lines = {}
        for report in output.splitlines():
            for file in json.loads(report)["files"]:
                path = file["file"].removeprefix("../source/")
                numbers = (line["line_number"] for line in file["lines"] if line["count"] >= least_count)
                lines.setdefault(path, set()).update(numbers)
        return lines

    def passes(self, program):
        """Runs a test program on a mutant. The limit on CPU time ends an endless loop even on a busy machine."""
        limits = ["prlimit", f"--cpu={int(4 * program.cpu_seconds) + 2}", f"--fsize={FILE_SIZE_LIMIT}", "--core=0"]
        return self.succeeds(isolation() + limits + [program.path], 10 * program.seconds + 30)

    def run_system_tests(self, arguments, binaries):
        """Returns the ID of the first test that fails with the programs in `binaries`, or None if all pass."""
        command = isolation() + ["../source/tests/system/run", "-x", *arguments]
        if self.succeeds(command, SYSTEM_TESTS_TIMEOUT_S, ROLLCALLD=str(binaries / "rollcalld"),
                         ROLLCALL=str(binaries / "rollcall"), ROLLCALL_TEST_TIMEOUT_S=str(SYSTEM_WAIT_S)):
            return None
        failure = re.search(r"^(?:FAILED|ERROR) (\S+\.py::[^\s\[@]+)", self.log.read_text(), re.MULTILINE)
        if failure is None and re.search(r"^(no tests ran|\d+ deselected) in ", self.log.read_text(), re.MULTILINE):
            return None  # All tests of the file are run only on request.
        if failure is None:
            sys.exit(f"mutate: the system tests did not run to their end; see {self.log}")
        return failure.group(1).rpartition("tests/system/")[2]

    def failing_system_test(self, path, unreliable):
        """Returns the ID of a system test that fails twice for the mutant and passes for the original code, or None.

        The IDs of tests that fail for another reason are added to the set `unreliable`, and are not run again."""
        prefix = "../source/tests/system/"
        while True:
            arguments = ["-n", "4", "--dist", "loadgroup", prefix + path]
            arguments += [f"--deselect={test}" for test in sorted(unreliable)]
            test = self.run_system_tests(arguments, self.build)
            if test is None:
                return None
            fails_again = self.run_system_tests([prefix + test], self.build) is not None
            if fails_again and self.run_system_tests([prefix + test], self.original) is None:
                return test
            if test in unreliable:
                sys.exit(f"mutate: cannot leave out {test}; see {self.log}")
            print(f"mutate: ignoring {test}, whose failure does not depend on the mutation", file=sys.stderr)
            unreliable.add(test)
