"""An isolated host on which a server with default settings forwards to a fake upstream."""

import contextlib

import pytest

import hosts
from lone_host import LoneHost

UPSTREAM = "10.77.0.53"


@contextlib.contextmanager
def host_with_upstream(directory):
    """Enters a LoneHost whose resolv.conf names UPSTREAM. Skips the test without the privileges for that."""
    if reason := hosts.skip_reason():
        pytest.skip(reason)
    with contextlib.closing(LoneHost(str(directory))) as host:
        (directory / "resolv.conf").write_text(f"nameserver {UPSTREAM}\n")
        with host:
            yield host
