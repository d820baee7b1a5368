"""A host that boots the real systemd, with no units but those of the build.

Its root is an overlay in memory on that of the test machine, which therefore does not change."""

import contextlib
import os
import re
import subprocess
import tempfile
from pathlib import Path

import pytest

from lone_host import ENGINES
from source_tree import source_path
from waiting import TIMEOUT_S, wait_until

BUILD = Path(os.environ["ROLLCALL"]).parent
PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"

# Keeps the host's disk mounted until its standard input is closed.
DISK = """
directory=$1 build=$2 install=$3 tools=$4
mount -t tmpfs tmpfs "$directory"
cd "$directory"
mkdir upper work root
mount -t overlay -o lowerdir=/,upperdir=upper,workdir=work overlay root
mount --bind -o ro "$build" root/mnt
chroot root bash -euc "$install"
umount root/mnt
if [ -d "$tools" ]; then # Every user of the host may run them.
    mount --bind -o ro,X-mount.mkdir "$tools" "root$tools"
    chroot root bash -c 'path=$0; while path=${path%/*} && [ -n "$path" ]; do chmod a+x "$path"; done' "$tools"
fi
echo installed
exec cat
"""

# Runs in the new root, with the build directory on /mnt. A container engine would change the resolver's checks.
INSTALL = f"rm -f {' '.join(ENGINES)}" + r"""
rm -rf {,/usr/local}/{etc,lib}/systemd/system{,-generators} /etc/{dhcp,resolv*,rollcall} /var/lib/kubelet "$ETC"
mkdir -p /etc/systemd/system/service.d /etc/dhcp/dhclient-enter-hooks.d /etc/rollcall/services.d "$ETC"
echo 'hosts: files dns' >/etc/nsswitch.conf
echo '127.0.0.1 localhost app' >/etc/hosts
echo app >/etc/hostname

units=/lib/systemd/system
install -D -m 644 -t $units /mnt/contrib/systemd/*.{service,socket}
for target in default sysinit basic multi-user shutdown; do
    printf '[Unit]\nDefaultDependencies=no\n' >$units/$target.target
done
printf 'Wants=sysinit.target multi-user.target\nAfter=sysinit.target\n' >>$units/default.target
printf '[Service]\nStandardOutput=append:/run/services.log\n' >/etc/systemd/system/service.d/log.conf
install -D -t /usr/local/bin /mnt/rollcall{,-resolver,-agent}
for program in $(sed -n 's/^ExecStart=\([^ ]*\).*/\1/p' $units/rollcall{d,-relay}.service); do
    install -D "/mnt/${program##*/}" "$program"
done
"""


def find_cgroups():
    """Returns the root of the cgroup2 file system, or skips the test."""
    found = subprocess.run(["findmnt", "-nf", "-t", "cgroup2", "-o", "TARGET"], capture_output=True, text=True)
    if not os.access(found.stdout.strip(), os.W_OK) or not os.path.exists("/lib/systemd/systemd"):
        pytest.skip("needs systemd and a writable cgroup2 file system")
    return found.stdout.strip()


class SystemdHost:
    """A context manager. `network` is the host's own hosts.Namespace, and `directory` a place for its mounts.
    `cgroups` is a mount of the cgroup2 file system, if the usual one is hidden."""

    def __init__(self, network, directory, cgroups=None):
        self.network, self.directory, self.cgroups = network, directory, cgroups
        self.etc = re.search("^etc=(.*)", (BUILD / "rollcall-resolver").read_text(), re.MULTILINE)[1]

    def __enter__(self):
        mount = ["unshare", "--mount", "bash", "-euc", DISK, "disk", self.directory, BUILD, INSTALL,
                 os.environ.get("ROLLCALL_TEST_TOOLS", "")]
        self.disk = subprocess.Popen(mount, env={"PATH": PATH, "ETC": self.etc}, stdin=subprocess.PIPE,
                                     stdout=subprocess.PIPE, umask=0o022)
        self.at_disk = ["nsenter", "--mount", f"--target={self.disk.pid}"]
        try:
            assert b"installed\n" in self.disk.stdout
            self.power_on()
        except BaseException:
            self.disk.communicate()
            raise
        return self

    def power_on(self):
        self.cgroup = Path(tempfile.mkdtemp(prefix="rollcall-test.", dir=self.cgroups or find_cgroups()))
        self.cgroup.chmod(0o755)
        isolate = ["sh", "-c", 'echo $$ >"$0/cgroup.procs" && exec "$@"', self.cgroup, "setpriv", "--pdeathsig=KILL",
                   "unshare", "--mount-proc", "--pid", "--fork", "--kill-child", "--uts", "--ipc", "--cgroup"]
        boot = [source_path("tests/install/enter"), f"{self.directory}/root", "/lib/systemd/systemd"]
        with self.network:
            self.process = subprocess.Popen([*self.at_disk, *isolate, *boot], env={"PATH": PATH},
                                            stdin=subprocess.DEVNULL, umask=0o022, start_new_session=True)
        try:
            self.init = wait_until(self.find_systemd)
            wait_until(lambda: self.attempt("systemctl is-active default.target").returncode == 0)
        except BaseException:
            self.power_off()
            raise

    def __exit__(self, *_):
        print(self.attempt("tail -n 40 /run/services.log").stdout)  # pytest shows it if the test has failed.
        self.power_off()
        self.disk.communicate()

    def power_cycle(self):
        """The interfaces keep their addresses."""
        self.power_off()
        self.power_on()

    @contextlib.contextmanager
    def full_disk(self):
        """Meanwhile, no file or directory can be created."""
        def set_inodes(count):
            subprocess.run([*self.at_disk, "mount", "-o", f"remount,nr_inodes={count}", self.directory], check=True)

        disk = os.statvfs(f"/proc/{self.disk.pid}/root{self.directory}")
        set_inodes(disk.f_files - disk.f_ffree)
        yield
        set_inodes(disk.f_files)

    def find_systemd(self):
        """Until it has become systemd, the first process may still see the test machine's files."""
        assert self.process.poll() is None, "the host did not boot"
        pid = Path(f"/proc/{self.process.pid}/task/{self.process.pid}/children").read_text().strip()
        return pid if pid and Path(f"/proc/{pid}/comm").read_text() == "systemd\n" else None

    def power_off(self):
        self.process.kill()
        self.process.wait()
        wait_until(lambda: "populated 0" in (self.cgroup / "cgroup.events").read_text())
        for directory, _, _ in os.walk(self.cgroup, topdown=False):
            os.rmdir(directory)

    def enter(self):
        """Returns the prefix of a command line that runs on this host."""
        return ["nsenter", "--target", self.init, "--all", "env", "-i", f"PATH={PATH}"]

    def attempt(self, script):
        return subprocess.run([*self.enter(), "bash", "-e", "-o", "pipefail", "-c", script], input="",
                              capture_output=True, text=True, timeout=TIMEOUT_S, start_new_session=True)

    def run(self, script):
        done = self.attempt(script)
        assert done.returncode == 0, f"{script}\n{done.stderr}"
        return done.stdout

    def refusal(self, script):
        """Returns the error output of a script that must fail."""
        done = self.attempt(script)
        assert done.returncode != 0, f"{script}\n{done.stderr}"
        return done.stderr

    def path(self, name):
        """The path must not pass through an absolute link, which would lead to the test machine's files."""
        return Path(f"/proc/{self.init}/root{name}")
