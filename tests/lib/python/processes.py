"""Reads the threads, the children, the state and the CPU time of a process from /proc; see proc(5)."""

import contextlib
import os


def map_threads(pid, function):
    """Returns {thread ID: function(thread ID)}. Omits threads that exit meanwhile, such as the snapshot writer."""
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


def children(pid):
    """Returns the IDs of the child processes of all threads."""
    def read_children(tid):
        with open(f"/proc/{pid}/task/{tid}/children", encoding="ascii") as f:
            return f.read().split()
    return sorted(int(child) for found in map_threads(pid, read_children).values() for child in found)


def _stat(pid):
    """Returns the fields after the command name, which may contain spaces and parentheses."""
    with open(f"/proc/{pid}/stat", encoding="utf-8") as f:
        return f.read().rpartition(")")[2].split()


def is_sleeping(tid):
    """Returns whether the thread is blocked in a system call."""
    return _stat(tid)[0] == "S"


def is_runnable(tid):
    return _stat(tid)[0] == "R"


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
    """Returns the CPU time of all threads, including those that have ended, to a hundredth of a second."""
    return cpu_ticks(pid) / os.sysconf("SC_CLK_TCK")
