"""Starts a program with socket activation, as a service manager would:

    python3 with_sockets.py udp:127.0.0.1:53 tcp:127.0.0.1:53 unix:/run/x.sock fd:7 -- rollcalld ...
"""

import fcntl
import os
import socket
import sys

FIRST_FD = 3
FIRST_SPARE_FD = 64
KINDS = {"udp": (socket.AF_INET, socket.SOCK_DGRAM), "tcp": (socket.AF_INET, socket.SOCK_STREAM),
         "unix": (socket.AF_UNIX, socket.SOCK_STREAM)}


def activated(*sockets, through=()):
    """Returns the arguments `through` and `pass_fds` of a Server. A socket is an address as above, or an open one."""
    words = [s if isinstance(s, str) else f"fd:{s.fileno()}" for s in sockets]
    return {"through": [*through, sys.executable, __file__, *words, "--"],
            "pass_fds": [s.fileno() for s in sockets if not isinstance(s, str)]}


def opened(text):
    kind, _, address = text.partition(":")
    if kind == "fd":
        return socket.socket(fileno=int(address))
    s = socket.socket(*KINDS[kind])
    host, _, port = address.rpartition(":")
    s.bind(address if kind == "unix" else (host, int(port)))
    if kind != "udp":
        s.listen()
    return s


def moved(fd):
    """Duplicates a descriptor above the range that the activated sockets will use."""
    return fcntl.fcntl(fd, fcntl.F_DUPFD, FIRST_SPARE_FD)


def main():
    end = sys.argv.index("--")
    command = sys.argv[end + 1:]
    if "--ready-fd" in command:
        at = command.index("--ready-fd") + 1
        command[at] = str(moved(int(command[at])))
    sockets = [moved(opened(text).detach()) for text in sys.argv[1:end]]
    for i, fd in enumerate(sockets):
        os.dup2(fd, FIRST_FD + i)
        os.close(fd)
    os.environ.update(LISTEN_PID=str(os.getpid()), LISTEN_FDS=str(len(sockets)))
    os.execv(command[0], command)


if __name__ == "__main__":
    main()
