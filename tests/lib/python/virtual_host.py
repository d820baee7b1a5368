"""Runs `rollcall export --load` on a simulated host, as rollcall-virtual.service does. Requires root.

    rules = Rules(host, "10.77.0.2:5380", directory)    # `host` is a hosts.Namespace
    rules.start()
    rules.wait_for("198.18.0.10", "10.77.0.3:8080")
    rules.stop()"""

import os
import re
import signal
import subprocess

import tools
from waiting import TIMEOUT_S, wait_until

ONLY_NET_ADMIN = ["setpriv", "--no-new-privs", "--bounding-set=-all,+net_admin", "--inh-caps=-all", "--"]


class Rules:
    def __init__(self, host, server, directory, through=()):
        """`through` is a wrapper command for the client."""
        self.host, self.server, self.through = host, server, through
        self.programs = directory / "bin"
        self.path, self.log_path = directory / "rules.nft", directory / "rules.log"
        self.programs.mkdir()
        self.tools = {name: tools.Tool(name) for name in ("nft", "conntrack", "ss")}
        for name, tool in self.tools.items():
            (self.programs / name).symlink_to(tool.program)
        self.process = None

    def start(self, *options):
        command = [*self.through, *ONLY_NET_ADMIN, "env", f"PATH={self.programs}", os.environ["ROLLCALL"],
                   "-s", self.server, *options, "export", "-f", "nftables", "--watch", "--load", "-o", self.path]
        with self.host, self.log_path.open("ab") as log:
            self.process = subprocess.Popen(command, env=self.tools["nft"].env, stdin=subprocess.DEVNULL, stdout=log,
                                            stderr=log)

    def stop(self, number=signal.SIGTERM):
        """Returns the exit status."""
        self.process.send_signal(number)
        return self.process.wait(TIMEOUT_S)

    def close(self):
        if self.process is not None:
            self.stop(signal.SIGKILL)

    def log(self):
        return self.log_path.read_text()

    def wait_log(self, text):
        wait_until(lambda: text in self.log(), what=text)

    def run(self, program, *args, **kw):
        with self.host:
            done = self.tools[program].run(*args, **kw)
        assert done.returncode == 0, done.stdout
        return done.stdout

    def nft(self, text):
        return self.run("nft", "-f", "-", input=text + "\n")

    def targets(self, address):
        """Returns the set of the ADDRESS:PORT in the kernel's chain for a virtual address, or None without one."""
        chain = re.search(rf"chain \S+/{re.escape(address.replace(':', '-'))} {{([^}}]*)}}",
                          self.run("nft", "list", "ruleset"))
        if chain is None:
            return None
        rewritten = re.findall(r"daddr set (\S+) tcp dport set (\d+)", chain[1])
        return {*re.findall(r"dnat \S+ to (\S+)", chain[1]), *(endpoint(*pair) for pair in rewritten)}

    def wait_for(self, address, *targets):
        try:
            wait_until(lambda: self.targets(address) == set(targets) or self.process.poll() is not None)
        finally:
            assert self.targets(address) == set(targets), self.log()


def endpoint(address, port):
    return f"[{address}]:{port}" if ":" in address else f"{address}:{port}"
