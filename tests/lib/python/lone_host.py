"""An isolated host whose only name server is rollcalld, for testing unmodified third-party programs.

    host = LoneHost(directory)
    with host:                          # enters the network namespace
        server.start()                  # on 127.0.0.1:53
    host.output("getent", "ahosts", "web.service.local")
    host.start("nginx", "-c", config)
    host.close()                        # kills the started programs

Programs get a private resolv.conf, nsswitch.conf, hosts file, user database and /run, so they cannot reach the
machine's systemd-resolved or nscd. All of 10.77.0.0/24 is local. Requires root; see hosts.skip_reason()."""

import os
import subprocess

import confinement
from hosts import NETWORK, Namespace
from tools import Tool
from waiting import TIMEOUT_S

ETC = {
    "resolv.conf": "nameserver 127.0.0.1\n",
    "nsswitch.conf": "passwd: files\nhosts: files dns\n",
    "hosts": "127.0.0.1 localhost\n",
    "passwd": "root:x:0:0::/root:/bin/sh\nnobody:x:65534:65534::/:/bin/false\n"
              "systemd-resolve:x:64001:64001::/:/bin/false\n",
    "group": "root:x:0:\nnogroup:x:65534:\nsystemd-resolve:x:64001:\n",
}
# The machine's container engines are hidden, because `rollcall doctor` would check them.
ENGINES = [f"/usr/{directory}/{name}" for directory in ("bin", "sbin", "local/bin", "local/sbin")
           for name in ("dockerd", "podman")]


class LoneHost(Namespace):
    def __init__(self, directory):
        super().__init__()
        self.started = []
        self.run("ip", "link", "set", "lo", "up")
        self.run("ip", "address", "add", f"{NETWORK}1/24", "dev", "lo")
        run = os.path.join(directory, "run")
        mounts = [f"mount --bind {run} /run"]
        for name, text in ETC.items():
            with open(os.path.join(directory, name), "w", encoding="utf-8") as f:
                f.write(text)
            mounts.append(f"mount --bind {directory}/{name} /etc/{name}")
        mounts += [f"mount --bind /dev/null {program}" for program in ENGINES if os.path.exists(program)]
        # /etc/resolv.conf is often a symbolic link into /run, so its target must exist in the private /run.
        behind = directory + os.path.realpath("/etc/resolv.conf")
        os.makedirs(os.path.join(run, "nscd"))
        if behind.startswith(run + "/"):
            os.makedirs(os.path.dirname(behind), exist_ok=True)
            open(behind, "w", encoding="utf-8").close()
        self.wrapper = ["unshare", "--mount", "--", "sh", "-c", " && ".join([*mounts, 'exec "$@"']), "sh"]

    def _command(self, name, args):
        tool = Tool(name)
        with self:
            return [*self.wrapper, tool.program, *map(str, args)], confinement.environment(tool.env)

    def start(self, name, *args, stdin=subprocess.DEVNULL, **kw):
        """Starts a program in the background. close() kills it."""
        command, env = self._command(name, args)
        with self:
            process = subprocess.Popen(command, env=env, stdin=stdin, **kw)
        self.started.append(process)
        return process

    def output(self, name, *args):
        """Runs a program and returns its combined standard output and standard error."""
        command, env = self._command(name, args)
        with self:
            return subprocess.run(command, env=env, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                                  stderr=subprocess.STDOUT, text=True, timeout=TIMEOUT_S, check=False).stdout

    def close(self):
        for process in self.started:
            process.kill()
            process.wait()
        super().close()
