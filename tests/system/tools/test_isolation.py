"""tests/runner/isolate, which hides the user's environment from the tests."""

import os
import shutil
import subprocess
from pathlib import Path

import pytest

from capabilities import need_namespaces
from source_tree import source_path

ISOLATE = source_path("tests/runner/isolate")


def isolated(script, through=(), **variables):
    env = {"PATH": os.environ["PATH"], "TMPDIR": os.path.dirname(os.environ["TMPDIR"]), **variables}
    return subprocess.run([*through, ISOLATE, "sh", "-c", script], env=env, capture_output=True, text=True, check=False)


def test_only_the_listed_variables_are_passed_on():
    controls = dict.fromkeys(["ROLLCALL_TESTS", "ROLLCALL_SEED", "ROLLCALLD", "PYTEST_ADDOPTS", "ASAN_OPTIONS"], "1")
    others = dict.fromkeys(["CONSUL_HTTP_ADDR", "ROLLCALL_SERVER", "ROLLCALLD_OPT_DNS_TTL", "directory"], "1")
    output = isolated("env", HOME="/home/user", https_proxy="http://proxy", **controls, **others).stdout
    seen = dict(line.split("=", 1) for line in output.splitlines())
    assert controls.items() <= seen.items() and not seen.keys() & {*others, "https_proxy"}
    assert seen["HOME"] != "/home/user"
    assert (seen["npm_config_https_proxy"], seen["npm_config_userconfig"]) == ("http://proxy", "/home/user/.npmrc")


@pytest.mark.parametrize("status, is_kept", [(0, False), (77, False), (1, True)])
def test_only_a_failure_leaves_files(status, is_kept):
    done = isolated(f'echo "$TMPDIR"; touch "$TMPDIR/log"; exit {status}')
    directory = Path(done.stdout.splitlines()[0])
    left = (directory / "log").exists(), directory.exists()
    shutil.rmtree(directory, ignore_errors=True)
    assert done.returncode == status and left == (is_kept, is_kept)


@pytest.mark.extended
@pytest.mark.parametrize("tmpdir, status", [("/mnt", 0), ("/tmp", 99), ("/mnt/a-path-that-is-too-long", 99)])
def test_noexec_directories_are_avoided(tmpdir, status):
    need_namespaces()
    mounts = """for path in /tmp /var/tmp; do mount --rbind $path $path && mount -o remount,bind,noexec $path; done
                mount -t tmpfs none /mnt && mkdir -p "$TMPDIR" && exec bash "$@" """
    done = isolated('cp /bin/true "$TMPDIR" && "$TMPDIR/true"', ["unshare", "--mount", "sh", "-ec", mounts, "sh"],
                    TMPDIR=tmpdir)
    assert done.returncode == status and ("noexec" in done.stderr and "TMPDIR" in done.stderr) == (status != 0)
