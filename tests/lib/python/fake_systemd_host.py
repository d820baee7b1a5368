"""Hosts on which `rollcall cluster` runs with the real programs, and with a stand-in for systemctl.

Each host has its own network, processes, /etc, /run and /var/lib. `make check-cluster` boots real ones."""

import json
import os
import re
import subprocess
from pathlib import Path

import tools
from agent_site import UNWATCHED
from waiting import wait_until

PROGRAMS = Path(os.environ["ROLLCALL"]).parent
FAKES = Path(__file__).resolve().parents[1] / "fakes"
COMMAND_TIMEOUT_S = 120

BOOT = """
mount -t tmpfs tmpfs /run && mount -t tmpfs tmpfs /var/lib && mount -t tmpfs tmpfs /var/backups
mkdir -m 777 /run/units /run/upper /run/work && chmod 755 /run/upper
mount -t overlay -o lowerdir=/etc,upperdir=/run/upper,workdir=/run/work overlay /etc
[ "$ETC" = /etc/rollcall ] || mount -t tmpfs tmpfs "${ETC%/*}"
rm -rf /etc/rollcall /etc/resolv.conf && mkdir -p "$ETC" /etc/rollcall/services.d && touch "$CONFIG" /etc/resolv.conf
for user in rollcall etcd; do id $user >/dev/null 2>&1 || useradd --system --no-log-init $user; done
install -d -o rollcall /run/rollcall /var/lib/rollcall
mkdir -p /run/systemd/system
hostname "$0"
echo booted
sleep 1h & wait
"""


class FakeSystemdHost:
    def __init__(self, name, network):
        self.name, self.network, self.address = name, network, network.address
        self.etc = re.search("^etc=(.*)", (PROGRAMS / "rollcall-cluster").read_text(), re.MULTILINE)[1]
        self.state = f"{self.etc}/cluster"
        self.env = {"ETC": self.etc, "CONFIG": f"{self.etc}/rollcalld.conf"}
        self.use_programs(PROGRAMS)
        with network:
            self.process = subprocess.Popen(
                ["unshare", "--mount-proc", "--pid", "--uts", "--fork", "--kill-child", "bash", "-ec", BOOT, name],
                env=self.env, stdout=subprocess.PIPE, text=True, umask=0o022)
        assert self.process.stdout.readline() == "booted\n"
        self.init = Path(f"/proc/{self.process.pid}/task/{self.process.pid}/children").read_text().strip()

    def use_programs(self, directory):
        """Selects the build for later commands. Running programs stay."""
        path = [FAKES, directory, Path(tools.find("etcd")).parent, "/usr/sbin:/usr/bin:/sbin:/bin"]
        self.env["PATH"] = ":".join(map(str, path))

    def power_off(self):
        """Prints the ends of the logs, which pytest shows if the test has failed."""
        if self.process.poll() is not None:
            return
        for path in self.path("/run/units").glob("rollcall*.log"):
            print(f"--- {path.name} of {self.name}", *path.read_text().splitlines()[-15:], sep="\n")
        self.process.kill()
        self.process.communicate()

    def path(self, name):
        return Path(f"/proc/{self.init}/root{name}")

    def attempt(self, script, input=""):
        """Runs the shell script without a terminal."""
        enter = ["nsenter", "--target", self.init, "--mount", "--pid", "--uts", "--net", "--root", "--wd"]
        return subprocess.run([*enter, "bash", "-e", "-o", "pipefail", "-c", script], env=self.env, input=input,
                              capture_output=True, text=True, timeout=COMMAND_TIMEOUT_S, start_new_session=True)

    def run(self, script, input=""):
        done = self.attempt(script, input)
        assert done.returncode == 0, f"{self.name}: {script}\n{done.stderr}"
        return done

    def refusal(self, script):
        """Returns the error output of a script that must fail."""
        done = self.attempt(script)
        assert done.returncode != 0, f"{self.name}: {script}\n{done.stderr}"
        return done.stderr

    def join(self, server, arguments):
        """Applies what the server prints for these arguments of `rollcall cluster`."""
        return self.run("rollcall cluster join", server.run(f"rollcall cluster {arguments}").stdout)

    def run_timers(self):
        """From now on, the refresh runs at the interval of its timer, and when a program starts it."""
        self.path("/run/units/timers").touch()
        self.run("""unit=rollcall-cluster-refresh
            while sleep "$(sed -n 's/^OnUnitInactiveSec=//p' /etc/systemd/system/$unit.timer)"; do
                systemctl start $unit.service || :
            done </dev/null &>/dev/null &""")

    def hosts(self):
        return json.loads(self.run("rollcall cluster list --json").stdout)

    def wait_for_servers(self, *names):
        def live():
            return [host["name"] for host in self.hosts() if (host["role"], host["state"]) == ("server", "live")]
        wait_until(lambda: live() == list(names))

    def add_service(self, name):
        definition = {"service": {"name": name, "port": 80, **UNWATCHED}}
        self.path(f"/etc/rollcall/services.d/{name}.json").write_text(json.dumps(definition))

    def resolve(self, server, service):
        return sorted(self.run(f"dig +short @{server.address} all.{service}.service.local").stdout.split())

    def log(self, unit):
        return self.path(f"/run/units/{unit}.log").read_text()


def create_servers(first, *others):
    first.run(f"rollcall cluster init {first.name}={first.address}")
    for host in others:
        host.join(first, f"invite --server {host.name}={host.address}")
