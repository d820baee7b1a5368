"""Waiting for something to become true, never for a fixed time."""

import os
import signal
import time

TIMEOUT_S = 100.0  # costs nothing on a good day; on a bad one ten others have the machine


def wait_until(condition, deadline=TIMEOUT_S, what=None):
    """Calls `condition` until it returns something true, and returns that. Fails after `deadline` seconds.

    A sleep that is "long enough" makes a test slow on a good day and wrong on a bad one; a condition with a generous
    deadline is neither. Exceptions of the condition are not swallowed: a broken condition must not look like a slow
    server.
    """
    end = time.monotonic() + deadline
    while True:
        value = condition()
        if value:
            return value
        if time.monotonic() > end:
            name = what or getattr(condition, "__doc__", None) or getattr(condition, "__name__", "the condition")
            raise AssertionError(f"still not true after {deadline} s: {name} (last value {value!r})")
        time.sleep(0.01)


def sometimes(attempt, attempts=10, what=None):
    """Repeats `attempt` until it returns something true, and returns that. For what has its bound in time: a machine
    that is busy with other things may spoil an attempt, but what is broken fails them all."""
    for _ in range(attempts):
        if value := attempt():
            return value
    raise AssertionError(f"true in none of {attempts} attempts: {what or attempt.__doc__ or attempt.__name__}")


def lasts(condition, seconds):
    """Whether `condition` stays true for that long. For `sometimes`, where a busy machine may end it, too."""
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        if not condition():
            return False
        time.sleep(0.01)
    return True


def stays(condition, seconds, what=None):
    """Fails as soon as `condition` is false within `seconds`: for "must not change meanwhile"."""
    if not lasts(condition, seconds):
        raise AssertionError(f"no longer true: {what or getattr(condition, '__name__', 'the condition')}")


def send_signal(process, number):
    """To a child. One that is told to stop has stopped afterwards: of many threads one takes the signal, and the others
    go on until it has run."""
    process.send_signal(number)
    if number == signal.SIGSTOP:
        os.waitid(os.P_PID, process.pid, os.WSTOPPED | os.WNOWAIT)
