"""Keeps servers from probing the sample addresses that tests register, which may be real hosts on this machine's LAN.

Importing this module restricts the probes of every rollcalld that the process starts, however indirectly, to loopback.
contrib/isolate.sh does the same for shell scripts. The helpers that start programs lift the restriction in a network
namespace that the test has made, so that servers have their default settings there."""

import os
from collections.abc import Mapping

VARIABLE = "ROLLCALLD_OPT_HEALTH_ALLOW"
LOOPBACK = "127.0.0.0/8, ::1/128, 0.0.0.0/32, ::/128"  # A connection to the unspecified address stays on loopback.


def _current_network() -> str:
    return os.readlink("/proc/thread-self/ns/net")


_MACHINE_NETWORK = _current_network()
os.environ[VARIABLE] = LOOPBACK


def is_in_own_network() -> bool:
    """Returns whether the calling thread is in a network namespace that the test has made."""
    return _current_network() != _MACHINE_NETWORK


def environment(variables: Mapping[str, str]) -> dict[str, str]:
    """Returns the environment for a program that the calling thread is about to start."""
    result = dict(variables)
    if is_in_own_network():
        result.pop(VARIABLE, None)
    return result
