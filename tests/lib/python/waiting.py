"""Polling helpers that tests use instead of fixed sleeps."""

import os
import signal
import time
import warnings

# A generous timeout tolerates a loaded machine and does not slow down passing tests. `make mutate` shortens it.
TIMEOUT_S = float(os.environ.get("ROLLCALL_TEST_TIMEOUT_S", 100))


def wait_until(condition, deadline=TIMEOUT_S, what=None):
    """Polls `condition` and returns its first true result. Fails after `deadline` seconds.

    Exceptions propagate, so that a broken condition is not mistaken for a slow server."""
    end, pause = time.monotonic() + deadline, 0.01
    while True:
        begin = time.monotonic()
        value = condition()
        if value:
            return value
        if time.monotonic() > end:
            name = what or getattr(condition, "__doc__", None) or getattr(condition, "__name__", "the condition")
            raise AssertionError(f"timed out after {deadline} s waiting for: {name} (last value {value!r})")

        # Long waits would otherwise use much CPU time, above all if the condition starts a program.
        longest = min(max(0.05, 20 * (time.monotonic() - begin)), 0.25)
        time.sleep(pause)
        pause = min(pause * 1.1, longest)


class FailedAttempt(Warning):
    """outcomes.py lists these warnings, and turns them into errors in a test of an invariant."""


def sometimes(attempt, attempts=10, what=None):
    """Repeats `attempt` and returns its first true result. Use it for timing assertions: machine load can fail one
    attempt, but a real defect fails all of them. A test of an invariant gets only one attempt."""
    what = what or attempt.__doc__ or attempt.__name__
    for n in range(attempts):
        if value := attempt():
            return value
        warnings.warn(FailedAttempt(f"attempt {n + 1} of {attempts} failed: {what}"), stacklevel=2)
    raise AssertionError(f"all {attempts} attempts failed: {what}")


def lasts(condition, seconds):
    """Returns whether `condition` stays true for `seconds`. Combine it with sometimes() if load can affect it."""
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        if not condition():
            return False
        time.sleep(0.01)
    return True


def stays(condition, seconds, what=None):
    """Asserts that `condition` stays true for `seconds`."""
    if not lasts(condition, seconds):
        raise AssertionError(f"no longer true: {what or getattr(condition, '__name__', 'the condition')}")


def send_signal(process, number):
    """Signals a child process. After SIGSTOP, waits until it has stopped, because its threads stop asynchronously."""
    process.send_signal(number)
    if number == signal.SIGSTOP:
        os.waitid(os.P_PID, process.pid, os.WSTOPPED | os.WNOWAIT)
