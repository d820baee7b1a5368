"""Suspends one thread of a process while the others keep running, as a debugger or a slow page fault would.

    with StoppedThread(tid) as t:
        t.to_next_call()    # runs to the next system call entry or exit

Requires ptrace permission, which a parent process normally has; see StoppedThread.skip_reason()."""

import ctypes
import os
import time

_libc = ctypes.CDLL(None, use_errno=True)
_libc.ptrace.restype = ctypes.c_long
_libc.ptrace.argtypes = [ctypes.c_long, ctypes.c_long, ctypes.c_void_p, ctypes.c_void_p]

PTRACE_DETACH = 17
PTRACE_SYSCALL = 24
PTRACE_SEIZE = 0x4206
PTRACE_INTERRUPT = 0x4207
WALL = 0x40000000


def _ptrace(request, tid):
    if _libc.ptrace(request, tid, None, None) != 0:
        number = ctypes.get_errno()
        raise OSError(number, f"ptrace({request:#x}): {os.strerror(number)}")


class StoppedThread:
    def __init__(self, tid):
        self.tid = tid
        self.is_held = False

    @staticmethod
    def skip_reason(pid):
        """Returns None if the threads of `pid` can be traced, otherwise the reason."""
        try:
            with StoppedThread(pid):
                return None
        except OSError as error:
            return f"threads cannot be traced here: {error}"

    def __enter__(self):
        _ptrace(PTRACE_SEIZE, self.tid)
        _ptrace(PTRACE_INTERRUPT, self.tid)
        self.is_held = True
        self._wait(None)
        return self

    def __exit__(self, *_):
        self.release()

    def release(self):
        """Resumes the thread. Idempotent."""
        if self.is_held:
            _ptrace(PTRACE_DETACH, self.tid)
        self.is_held = False

    def to_next_call(self, deadline=5.0):
        """Runs the thread to its next system call entry or exit. On a timeout, suspends it and returns False."""
        _ptrace(PTRACE_SYSCALL, self.tid)
        if self._wait(time.monotonic() + deadline):
            return True
        _ptrace(PTRACE_INTERRUPT, self.tid)
        self._wait(None)
        return False

    def _wait(self, end):
        while end is None or time.monotonic() < end:
            tid, status = os.waitpid(self.tid, WALL | (os.WNOHANG if end is not None else 0))
            if tid == self.tid:
                assert os.WIFSTOPPED(status), f"the thread has ended, status {status:#x}"
                return True
            time.sleep(0.001)
        return False
