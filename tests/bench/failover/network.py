"""The LAN of one trial, and its four backends. Events happen to one of them, the subject.

    10.77.0.1 to .4    clients: for each name server, one that queries it directly and one with systemd-resolved
    10.77.0.5          the subject
    10.77.0.6, .7      the standalone rollcalld with etcd; the Consul server
    10.77.0.8 to .10   the other backends

The subject is the nearest backend to every client, so glibc sorts it first (RFC 6724, rule 9). This is the worst case,
and the same in every trial. Otherwise chance would decide whether a client that caches one address sees the event."""

import subprocess
import sys
from pathlib import Path

import machine
from certificates import Authority
from hosts import Hosts
from lan import LanHost

HERE = Path(__file__).resolve().parent
N_HOSTS = 10


class FailoverNetwork:
    def __init__(self, directory, cleanup):
        """`cleanup` is the trial's ExitStack. Closing a host kills its programs."""
        self.hosts = Hosts(0)
        cleanup.callback(self.hosts.close)
        for number in range(N_HOSTS):
            self.hosts.add(LanHost(directory / f"host{number + 1}"))
        self.clients = self.hosts[:4]
        self.subject, self.rollcall_host, self.consul_host = self.hosts[4:7]
        self.others = self.hosts[7:]
        self.backends = [self.subject, *self.others]
        self.key_pair = Authority(directory, "ca").issue(directory / "backend")
        self.processes = {}

    def start_backends(self, hosts, ports=None):
        """`ports` is {host: HTTP port}, which is 80 by default."""
        for host in hosts:
            self.processes[host] = host.start(sys.executable, "-B", HERE / "backend.py", host.address, *self.key_pair,
                                              ports[host] if ports else 80, stdout=subprocess.PIPE)
        for host in hosts:
            with self.processes[host].stdout as output:
                if output.readline() != b"ready\n":
                    raise machine.Failure("a backend did not start; it needs the Debian package python3-grpcio")

    def signal_subject(self, number):
        self.processes[self.subject].send_signal(number)

    def cut_subject(self):
        self.hosts.cut(self.subject.number)


def start_logged(host, program, *args):
    """Starts a daemon with its output in the host's directory."""
    with open(host.directory / f"{Path(program).name}.log", "ab") as log:
        return host.start(program, *args, stdout=log, stderr=log)
