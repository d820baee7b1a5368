"""The local resolver of an application host, with the configuration that `rollcall resolver enable` generates."""

import ctypes
import os
import pathlib
import socket
import subprocess

from rollcall_server import Server
from source_tree import source_path

NEW_MOUNTS = 0x20000  # CLONE_NEWNS
STATUS = '{"domain_0":"service.local"}'


class LocalResolver:
    """Needs a network namespace, because it uses port 53. `directory` receives the host's resolv.conf."""

    def __init__(self, directory, servers, upstream):
        def generate(function):
            script = f'. "$0/base.sh"; . "$0/resolver.sh"; servers=("$@"); plan_resolver \'{STATUS}\'; {function}'
            command = ["bash", "-c", script, source_path("src/cli/setup"), *servers]
            return subprocess.run(command, stdout=subprocess.PIPE, text=True, check=True).stdout

        self.directory = pathlib.Path(directory)
        (self.directory / "resolv.conf").write_text(f"{generate('print_block')}nameserver {upstream}\n")
        (self.directory / "nsswitch.conf").write_text("hosts: files dns\n")
        self.server = Server(config=generate("print_resolver_config"), dev=False, dns=None, registry=None, http=None,
                             options={"forward.upstreams": self.directory / "resolv.conf"},
                             programs=os.environ.get("ROLLCALL_RESOLVER_PROGRAMS"))

    def __enter__(self):
        self.server.start()
        return self

    def __exit__(self, *_):
        self.server.stop()
        self.server.clean()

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


def look_up(name):
    """Returns the addresses that getaddrinfo finds, which may be none, or None if no name server has responded."""
    try:
        return frozenset(found[4][0] for found in socket.getaddrinfo(name, None, type=socket.SOCK_STREAM))
    except socket.gaierror as error:
        return frozenset() if error.errno in (socket.EAI_NONAME, socket.EAI_NODATA) else None
