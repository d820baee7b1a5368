"""Simulates hosts as network namespaces that are connected by a bridge, and injects network faults.

    hosts = Hosts(3)
    with hosts[0]:      # this thread and its child processes run on host 0
        server.start()
    hosts.cut(2)        # disconnects host 2
    hosts.part(0, 1)    # blocks traffic between hosts 0 and 1 only
    hosts.heal()
    hosts.close()

A socket stays in the namespace in which it was created, so one thread can reach all hosts. The namespaces are
anonymous: the kernel removes them with their last descriptor or process, even if the test crashes.

Requires root or user namespaces; see skip_reason(). Prefix the command line of a program that creates hosts with
PREFIX. It then runs as PID 1 of a new PID namespace, so all its children are killed when it exits."""

import contextlib
import ctypes
import os
import shutil
import subprocess
import threading

NEW_NETWORK = 0x40000000  # CLONE_NEWNET
NETWORK = "10.77.0."
PREFIX = ["unshare", *([] if os.geteuid() == 0 else ["--user", "--map-root-user"]), "--pid", "--mount-proc", "--fork",
          "--kill-child", "--"]
TRY = ["unshare", "--net", "--", "sh", "-c", "ip link add one type veth peer name other && ip link add hub type bridge"]

libc = ctypes.CDLL(None, use_errno=True)


def skip_reason(uses_prefix=False):
    """Returns None if this process can create hosts, otherwise the reason. With `uses_prefix`, a program that runs
    under PREFIX creates them, which works without root."""
    if os.geteuid() != 0 and not uses_prefix:
        return "network namespaces require root"
    if shutil.which("ip") is None:
        return "apt-get install iproute2"
    done = subprocess.run([*PREFIX, *TRY], capture_output=True, text=True, check=False)
    return None if done.returncode == 0 else f"cannot create network namespaces: {done.stderr.strip()}"


def _check(result, what):
    if result != 0:
        raise OSError(ctypes.get_errno(), f"{what}: {os.strerror(ctypes.get_errno())}")


def _here():
    return os.open("/proc/thread-self/ns/net", os.O_RDONLY)


class Namespace:
    """A network namespace. A `with` block, which may be nested, moves the calling thread into it."""

    def __init__(self):
        before = _here()
        try:
            _check(libc.unshare(NEW_NETWORK), "unshare")
            self.fd = _here()
        finally:
            _check(libc.setns(before, NEW_NETWORK), "setns")
            os.close(before)
        self.threads = threading.local()

    def __enter__(self):
        stack = self.threads.__dict__.setdefault("before", [])
        stack.append(_here())
        _check(libc.setns(self.fd, NEW_NETWORK), "setns")
        return self

    def __exit__(self, *_):
        before = self.threads.before.pop()
        _check(libc.setns(before, NEW_NETWORK), "setns")
        os.close(before)

    def run(self, *words, pass_fds=()):
        with self:
            done = subprocess.run(words, capture_output=True, text=True, check=False, pass_fds=pass_fds)
        if done.returncode != 0:
            raise OSError(f"{' '.join(words)}: {done.stderr.strip()}")
        return done.stdout

    def sysctl(self, *settings):
        """Applies settings such as "net.ipv4.ip_forward=1", which must be those of a network namespace."""
        self.run("unshare", "--mount-proc", "sysctl", *settings)  # A container's own /proc/sys is read-only.

    def close(self):
        os.close(self.fd)


class Hosts:
    """Each host is a Namespace with a `number`, an `address` on the bridge and a private loopback interface."""

    def __init__(self, count=3):
        self.hub = Namespace()
        self.hosts = []
        self.hub.run("ip", "link", "add", "hub", "type", "bridge")
        self.hub.run("ip", "link", "set", "hub", "up")
        for _ in range(count):
            self.add(Namespace())

    def add(self, host):
        """Connects a namespace as the next host. close() closes it."""
        host.number = len(self.hosts)
        host.address = f"{NETWORK}{host.number + 1}"
        self.hosts.append(host)
        port = self.port(host.number)
        self.hub.run("ip", "link", "add", port, "type", "veth", "peer", "name", "eth0", "netns",
                     f"/proc/self/fd/{host.fd}", pass_fds=[host.fd])
        self.hub.run("ip", "link", "set", port, "master", "hub", "up")
        host.run("ip", "link", "set", "lo", "up")
        host.run("ip", "address", "add", f"{host.address}/24", "dev", "eth0")
        host.run("ip", "link", "set", "eth0", "up")

    @staticmethod
    def port(number):
        return f"port{number}"

    def __getitem__(self, number):
        return self.hosts[number]

    def __len__(self):
        return len(self.hosts)

    # ── network faults ──

    def cut(self, number):
        """Takes the host's link down. The host keeps its address."""
        self.hub.run("ip", "link", "set", self.port(number), "down")

    def plug(self, number):
        self.hub.run("ip", "link", "set", self.port(number), "up")

    def _isolate(self, numbers, word):
        for number in numbers:
            self.hub.run("ip", "link", "set", self.port(number), "type", "bridge_slave", "isolated", word)

    def part(self, *numbers):
        """Blocks traffic among these hosts. All other hosts can still reach them."""
        self._isolate(numbers, "on")

    def join(self, *numbers):
        self._isolate(numbers, "off")

    def disturb(self, number, loss=20, delay_ms=30):
        """Drops `loss` percent of the host's outgoing packets and delays the rest. Without sch_netem, falls back to a
        bandwidth limit, which also causes delay and loss."""
        words = ["netem", "delay", f"{delay_ms}ms", f"{delay_ms // 2}ms", "loss", f"{loss}%"]
        try:
            self._queue(number, *words)
        except OSError:
            self._queue(number, "tbf", "rate", "100kbit", "burst", "3000", "latency", f"{2 * delay_ms}ms")

    def _queue(self, number, *words):
        self[number].run("tc", "qdisc", "replace", "dev", "eth0", "root", *words)

    def drop_large_packets(self, number):
        """Drops the packets above 1,400 bytes on their way to the host, as a tunnel with a wrong MTU does."""
        self.hub.run("tc", "qdisc", "replace", "dev", self.port(number), "root", "tbf", "rate", "100mbit",
                     "burst", "1400", "limit", "1000000")

    def calm(self, number):
        with contextlib.suppress(OSError):
            self.hub.run("tc", "qdisc", "delete", "dev", self.port(number), "root")
        with contextlib.suppress(OSError):  # The host may have no qdisc to delete.
            self[number].run("tc", "qdisc", "delete", "dev", "eth0", "root")

    def heal(self):
        for host in self.hosts:
            self.plug(host.number)
            self.join(host.number)
            self.calm(host.number)

    def close(self):
        for namespace in (*self.hosts, self.hub):
            namespace.close()


def named(name):
    """Returns a wrapper command that runs a program with this host name."""
    return ["unshare", "--uts", "sh", "-c", 'hostname "$0" && exec "$@"', name]
