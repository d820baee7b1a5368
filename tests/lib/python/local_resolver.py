"""The local resolver of an application host, with the configuration that `rollcall resolver enable` generates."""

import ctypes
import os
import pathlib
import socket
import subprocess
import threading

from rollcall_server import Server
from source_tree import source_path

NEW_MOUNTS = 0x20000  # CLONE_NEWNS
STATUS = """'{"domain_0":"service.local"}'"""
PLAN = f"""
eval "$(sed '/^read_arguments "/,$d' "$0")"
servers=("$@")
name_servers=("$loopback_address" "${{container_addresses[@]}}")
plan_resolver {STATUS}
"""


def generate(servers, upstream, release=None):
    """Returns the addresses that the resolver adds to the host, the host's resolv.conf, and the configuration.
    `upstream` is the host's name server, or its whole resolv.conf."""
    script = pathlib.Path(release or os.path.dirname(os.environ["ROLLCALL"])) / "rollcall-resolver"
    original = upstream if "\n" in upstream else f"nameserver {upstream}\n"

    def run(commands):
        command = ["bash", "-c", PLAN + commands, script, *servers]
        return subprocess.run(command, input=original, stdout=subprocess.PIPE, text=True, check=True).stdout

    return (run('echo "${container_addresses[@]}"').split(), run("with_block <(cat)"),
            run('print_resolver_config "${name_servers[@]}"'))


class StubResolver:
    """The files of a host's C library, which are kept in `directory`."""

    def __init__(self, directory, resolv_conf):
        self.directory = pathlib.Path(directory)
        (self.directory / "resolv.conf").write_text(resolv_conf)
        (self.directory / "nsswitch.conf").write_text("hosts: files dns\n")

    def adopt_thread(self):
        """Makes getaddrinfo use this host's files in the calling thread, and in the threads that it starts."""
        libc = ctypes.CDLL(None, use_errno=True)
        if libc.unshare(NEW_MOUNTS) != 0:
            raise OSError(ctypes.get_errno(), "unshare")
        subprocess.run(["mount", "--make-rprivate", "/"], check=True)
        for name in ("resolv.conf", "nsswitch.conf"):
            subprocess.run(["mount", "--bind", self.directory / name, f"/etc/{name}"], check=True)
        if os.path.isdir("/run/nscd"):
            subprocess.run(["mount", "-t", "tmpfs", "tmpfs", "/run/nscd"], check=True)


class LocalResolver(StubResolver):
    """Needs a network namespace, because it uses port 53. `directory` receives the host's resolv.conf.

    With `release`, a directory of tests/lib/old_release, that release sets the host up and runs the resolver."""

    def __init__(self, directory, servers, upstream, release=None):
        self.addresses, resolv_conf, config = generate(servers, upstream, release)
        super().__init__(directory, resolv_conf)
        options = {"forward.upstreams": self.directory / "resolv.conf"}
        self.server = Server(config=config, dev=False, dns=None, registry=None, http=None, options=options,
                             programs=release)

    def __enter__(self):
        for address in self.addresses:
            subprocess.run(["ip", "address", "replace", address, "dev", "lo"], check=True)
        self.server.start()
        return self

    def __exit__(self, *_):
        self.server.stop()
        self.server.clean()


def look_up_with_glibc(name):
    """Returns the addresses that getaddrinfo finds, which may be none, or None if no name server has responded."""
    try:
        return frozenset(found[4][0] for found in socket.getaddrinfo(name, None, type=socket.SOCK_STREAM))
    except socket.gaierror as error:
        return frozenset() if error.errno in (socket.EAI_NONAME, socket.EAI_NODATA) else None


def build_musl_client(directory):
    """Returns the path of the program of look_up.c."""
    program = pathlib.Path(directory) / "look_up"
    subprocess.run(["musl-gcc", "-static", "-o", program, source_path("tests/lib/fakes/look_up.c")], check=True)
    return program


class Clients:
    """Runs a program like look_up.c for each calling thread, in that thread's namespaces."""

    def __init__(self, program):
        self.program, self.processes = program, {}

    def ask(self, name):
        """Returns the program's line of output."""
        thread = threading.current_thread()
        if thread not in self.processes:
            self.processes[thread] = subprocess.Popen(self.program, stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                                                      text=True)
        print(name, file=self.processes[thread].stdin, flush=True)
        return self.processes[thread].stdout.readline()

    def look_up(self, name):
        """Returns the same as look_up_with_glibc()."""
        line = self.ask(name)
        return None if line in ("failed\n", "") else frozenset(line.split())

    def close(self):
        for process in self.processes.values():
            process.communicate()
