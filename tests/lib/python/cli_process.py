"""Runs long-lived `rollcall` commands (register --keep, watch, run) in the background."""

import os
import signal
import subprocess
import tempfile

from waiting import TIMEOUT_S, wait_until


class CliProcess:
    """A context manager that kills the process on exit. `registry` overrides the value of -s, and `programs` the
    directory of the client."""

    def __init__(self, server, *args, registry=None, env=None, programs=None):
        self.out = tempfile.NamedTemporaryFile("w+", prefix="rollcall-out-")
        self.err = tempfile.NamedTemporaryFile("w+", prefix="rollcall-err-")
        client = os.path.join(programs, "rollcall") if programs else server.client
        self.command = [client, "-s", registry or f"{server.registry_host}:{server.registry_port}", *map(str, args)]
        self.process = subprocess.Popen(self.command, stdin=subprocess.DEVNULL, stdout=self.out, stderr=self.err,
                                        env={**os.environ, **(env or {})})

    def __enter__(self):
        return self

    def __exit__(self, *_):
        if self.process.poll() is None:
            self.process.kill()
            self.process.wait()
        self.out.close()
        self.err.close()

    @staticmethod
    def _text(file):
        with open(file.name, encoding="utf-8") as f:
            return f.read()

    def stdout(self):
        return self._text(self.out)

    def stderr(self):
        return self._text(self.err)

    def lines(self):
        return self.stdout().splitlines()

    def wait_line(self, text, count=1, deadline=TIMEOUT_S):
        """Waits until `count` output lines contain `text`, and returns the last of them."""
        def found():
            lines = [line for line in self.lines() if text in line]
            return lines[count - 1] if len(lines) >= count else None
        return wait_until(found, deadline, f"{text!r} in the output of {' '.join(self.command)}")

    def wait_error(self, text, deadline=TIMEOUT_S):
        wait_until(lambda: text in self.stderr(), deadline, f"{text!r} in the errors of {' '.join(self.command)}")

    def signal(self, number):
        self.process.send_signal(number)

    def end(self, number=None, deadline=TIMEOUT_S):
        """Optionally sends a signal, waits for the process to exit, and returns its exit status."""
        if number is not None:
            self.signal(number)
        return self.process.wait(deadline)

    def terminate(self):
        return self.end(signal.SIGTERM)
