"""Acts as another user of the server's host. The tests must run as root."""

import contextlib
import os
import subprocess

from waiting import TIMEOUT_S

NOBODY = {"user": 65534, "group": 65534, "extra_groups": []}
MEMBER = NOBODY | {"extra_groups": [4242]}
ROOT = {}
# The arguments of a server for which MEMBER is in the group rollcall.
WITH_GROUP = {"files": {"group": "root:x:0:\nrollcall:x:4242:\n"},
              "through": ["unshare", "--mount", "sh", "-c", 'mount --bind group /etc/group && exec "$@"', "sh"]}


def run_as(user, *command, stdin=""):
    return subprocess.run(list(map(str, command)), input=stdin, capture_output=True, text=True, timeout=TIMEOUT_S,
                          **user)


@contextlib.contextmanager
def as_user(uid, gid=65534, groups=()):
    """Gives the sockets that are opened meanwhile these credentials."""
    before = os.getgroups()
    os.setgroups(groups)
    os.setegid(gid)
    os.seteuid(uid)
    try:
        yield
    finally:
        os.seteuid(0)
        os.setegid(0)
        os.setgroups(before)
