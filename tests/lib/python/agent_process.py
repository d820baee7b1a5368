"""Runs `rollcall agent` in the background. It never sees the service files or the engines of the test machine."""

import os
import signal
import subprocess
import tempfile

from waiting import TIMEOUT_S, send_signal, wait_until


def server_list(servers):
    """The value of --server for a server or a list of them."""
    servers = servers if isinstance(servers, list) else [servers]
    return ",".join(f"{s.registry_host}:{s.registry_port}" for s in servers)


class Agent:
    """`servers` is a server, a list of them, or None for those of client.conf. Unless `args` say otherwise, the agent
    has no engine, and its service files are in `directory`/services.d. `through` is a wrapper command, and
    `programs` a directory with those of another release."""

    def __init__(self, servers, directory, *args, env=None, through=(), programs=None):
        args = [str(a) for a in args]
        client = os.path.join(programs, "rollcall") if programs else os.environ["ROLLCALL"]
        self.command = [*through, client, "agent", *args]
        if servers is not None:
            self.command += ["--server", server_list(servers)]
        if "--services" not in args:
            (directory / "services.d").mkdir(mode=0o755, exist_ok=True)
            self.command += ["--services", str(directory / "services.d")]
        if "--engine" not in args:
            self.command += ["--engine", "none"]
        self.env = {**{k: v for k, v in os.environ.items() if k != "STATE_DIRECTORY"}, **(env or {})}
        handle, self.log_path = tempfile.mkstemp(prefix="agent-log-", dir=directory)
        os.close(handle)
        self.process = None

    def start(self):
        """Starts the process, or starts it again, and waits until it handles signals. The log continues."""
        starts = self.log().count("event=ready")
        with open(self.log_path, "ab") as log:
            self.process = subprocess.Popen(self.command, stdin=subprocess.DEVNULL, stderr=log, env=self.env)
        self.pid = self.process.pid
        self.wait_log("event=ready", starts + 1)
        return self

    def stop(self, number=signal.SIGTERM):
        """Ends the process, if there is one, and returns its exit status."""
        if self.process is None:
            return 0
        self.process.send_signal(signal.SIGCONT)  # If sent last, it can hang LeakSanitizer at exit.
        self.process.send_signal(number)
        status, self.process = self.process.wait(TIMEOUT_S), None
        return status

    def signal(self, number):
        send_signal(self.process, number)

    def kill(self):
        self.stop(signal.SIGKILL)

    def log(self):
        with open(self.log_path, encoding="utf-8", errors="replace") as f:
            return f.read()

    def wait_log(self, text, count=1):
        """Waits until at least `count` log lines contain `text`, and returns them."""
        def lines():
            has_exited = self.process.poll() is not None
            found = [line for line in self.log().splitlines() if text in line]
            assert len(found) >= count or not has_exited, f"the agent has exited: {self.log()}"
            return found if len(found) >= count else None
        return wait_until(lines, what=f"{text!r} in the agent's log")
