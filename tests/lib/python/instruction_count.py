"""Counts instructions with callgrind, so that a test of cost depends on no time."""

import glob
import os
import re
import subprocess

from resp_client import RespClient
from tools import Tool
from waiting import wait_until


class Counter:
    """Runs programs under callgrind. In a server, each ECHO ends one count of the control thread."""

    def __init__(self, directory):
        self.out = f"{directory}/count"
        self.prefix = [Tool("valgrind").program, "-q", "--tool=callgrind", "--vgdb=no", "--separate-threads=yes",
                       "--dump-before=command_echo", f"--callgrind-out-file={self.out}"]

    def take(self):
        """Returns the main thread's instructions in the only dump."""
        [path] = glob.glob(self.out + "*-01")
        with open(path, encoding="utf-8", errors="replace") as f:
            total = int(re.search(r"^(?:summary|totals): (\d+)", f.read(), re.M)[1])
        os.remove(path)
        return total

    def of_program(self, *command):
        subprocess.run([*self.prefix, *command], check=True, capture_output=True)
        return self.take()

    def start(self, server, options=None, **kw):
        options = {"server.sandbox": "no", "server.workers": 1, **(options or {})}
        self.server = server(through=self.prefix, options=options, **kw)
        self.client = RespClient(self.server.unix_path)
        return self.server

    def of_server(self, action):
        # The delayed write of earlier events would otherwise count for this action.
        wait_until(lambda: "history_waiting:0" in self.client.call("INFO", "notify"), what="the history is saved")
        assert self.client.call("ECHO", "x") == "x"
        self.take()
        action()
        assert self.client.call("ECHO", "x") == "x"
        return self.take()
