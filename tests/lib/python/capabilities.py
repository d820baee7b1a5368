"""What a test may do on this machine. Being root says little, because a container withholds most capabilities."""

import functools
import os
import subprocess

import pytest


@functools.cache
def may_unshare():
    """Returns whether this process may create namespaces, and mount file systems in them."""
    probe = ["unshare", "--mount", "--uts", "--net", "--pid", "--fork", "--mount-proc", "true"]
    return subprocess.run(probe, capture_output=True, check=False).returncode == 0


def need_namespaces():
    if not may_unshare():
        pytest.skip("namespaces are not permitted")


def with_directory(source, target):
    """Returns a wrapper command under which the directory `target` is `source`. `target` need not exist, as with the
    etc of a new prefix. It is then created in an overlay, so the machine does not change."""
    base = os.path.realpath(target)
    while not os.path.isdir(base):
        base = os.path.dirname(base)
    script = """
        source=$0 target=$1 base=$2 && shift 2
        if [ ! -d "$target" ]; then
            mount -t tmpfs none /mnt && mkdir -p "/mnt/${target#"$base"}"
            mount -t overlay -o "lowerdir=/mnt:$base" none "$base"
        fi
        mount --bind "$source" "$target"
        exec "$@" """
    return ["unshare", "--mount", "sh", "-ec", script, source, os.path.realpath(target), base]
