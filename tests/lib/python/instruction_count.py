"""Counts the instructions of rollcalld's control thread with callgrind, so that a test of cost depends on no time."""

import glob
import os
import re

from resp_client import RespClient
from tools import Tool


class CountedServer:
    """Starts a server with the fixture `server`. Each ECHO ends one count."""

    def __init__(self, server, directory):
        self.out = f"{directory}/count"
        callgrind = [Tool("valgrind").program, "-q", "--tool=callgrind", "--vgdb=no", "--separate-threads=yes",
                     "--dump-before=command_echo", f"--callgrind-out-file={self.out}"]
        self.server = server(through=callgrind, options={"server.sandbox": "no", "server.workers": 1})
        self.client = RespClient(self.server.unix_path)

    def _take(self):
        assert self.client.call("ECHO", "x") == "x"
        [path] = glob.glob(self.out + "*-01")
        with open(path, encoding="utf-8", errors="replace") as f:
            total = int(re.search(r"^(?:summary|totals): (\d+)", f.read(), re.M)[1])
        os.remove(path)
        return total

    def instructions(self, action):
        self._take()
        action()
        return self._take()
