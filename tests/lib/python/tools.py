"""Locates optional third-party programs. They are either installed or unpacked under ROLLCALL_TEST_TOOLS by
contrib/packages.sh, which avoids starting their system services. tests/system/interop installs further
programs under ROLLCALL_TEST_PEERS."""

import glob
import os
import re
import shutil
import subprocess

from waiting import TIMEOUT_S

PATHS = ("/usr/bin", "/usr/sbin", "/bin", "/sbin", "/usr/local/bin", "/usr/local/sbin", "/lib/systemd",
         "/usr/lib/systemd")


def find(name):
    """Returns the path of the program, or None if it is missing."""
    root = os.environ.get("ROLLCALL_TEST_TOOLS", "")
    unpacked = [root + p for p in PATHS] if root else []
    peers = [os.environ["ROLLCALL_TEST_PEERS"] + "/bin"] if "ROLLCALL_TEST_PEERS" in os.environ else []
    return shutil.which(name, path=os.pathsep.join([*peers, *unpacked, *PATHS]))


def library_path():
    """Returns the LD_LIBRARY_PATH for unpacked programs."""
    root = os.environ.get("ROLLCALL_TEST_TOOLS", "")
    patterns = ("/usr/lib/*-linux-*", "/lib/*-linux-*", "/usr/lib/*-linux-*/systemd") if root else ()
    return os.pathsep.join(path for pattern in patterns for path in glob.glob(root + pattern))


def built_in_path(program, suffix):
    """Returns the path with this suffix that `configure` has put into one of our programs."""
    with open(program, "rb") as f:
        return re.search(rb"/[\w./+~-]*" + re.escape(suffix.encode()), f.read())[0].decode()


class Tool:
    """An external program. The constructor skips the test if the program is missing."""

    def __init__(self, name):
        root = os.environ.get("ROLLCALL_TEST_TOOLS", "")
        self.program = find(name)
        if self.program is None:
            import pytest  # benches and the soak look before, and have none
            pytest.skip(f"{name} is not installed")
        self.env = dict(os.environ)
        if root and self.program.startswith(root + "/"):
            self.env["LD_LIBRARY_PATH"] = library_path()

    def run(self, *args, **kw):
        return subprocess.run([self.program, *map(str, args)], stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                              text=True, timeout=TIMEOUT_S, env=self.env, check=False, **kw)

    def accepts(self, *args):
        done = self.run(*args)
        assert done.returncode == 0, done.stdout
        return done.stdout
