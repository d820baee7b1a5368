"""Reads the threads, the state and the CPU time of a process from /proc; see proc(5)."""

import contextlib
import os


def map_threads(pid, function):
    """Returns {thread ID: function(thread ID)}. Omits threads that exit meanwhile, such as those that load files."""
    results = {}
    for tid in map(int, os.listdir(f"/proc/{pid}/task")):
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            results[tid] = function(tid)
    return results


def threads(pid, name):
    """Returns the IDs of the threads of process `pid` that are called `name`."""
    def read_name(tid):
        with open(f"/proc/{pid}/task/{tid}/comm", encoding="utf-8") as f:
            return f.read().strip()
    return sorted(tid for tid, found in map_threads(pid, read_name).items() if found == name)


def _stat(pid):
    """Returns the fields after the command name, which may contain spaces and parentheses."""
    with open(f"/proc/{pid}/stat", encoding="utf-8") as f:
        return f.read().rpartition(")")[2].split()


def is_sleeping(tid):
    """Returns whether the thread is blocked in a system call."""
    return _stat(tid)[0] == "S"


def is_stopped(pid):
    return _stat(pid)[0] == "T"


def is_alive(pid):
    try:
        return _stat(pid)[0] != "Z"
    except (FileNotFoundError, ProcessLookupError):
        return False


def cpu_ticks(pid):
    """Returns the CPU time of all threads, in ticks of 10 ms."""
    fields = _stat(pid)
    return int(fields[11]) + int(fields[12])


def cpu_seconds(pid):
    return cpu_ticks(pid) / os.sysconf("SC_CLK_TCK")
