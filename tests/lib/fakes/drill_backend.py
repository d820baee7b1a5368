"""An application for the drill: drill_backend.py PORT STATE_FILE

The file has the DNS names for which the application accepts requests, one per line. It is read for each request.

    GET /names       lists those names; this is the application's real work
    GET /health      always passes
    GET /NAME        passes if NAME is listed, as Patroni's /primary does

Each response takes a second while the file STATE_FILE.slow exists."""

import contextlib
import os
import socket
import sys
import threading
import time


def respond(path, state_path):
    if os.path.exists(f"{state_path}.slow"):
        time.sleep(1)
    with open(state_path, encoding="ascii") as f:
        names = f.read()
    status = "200 OK" if path[1:] in ("names", "health", *names.split()) else "503 Service Unavailable"
    return f"HTTP/1.1 {status}\r\nContent-Length: {len(names)}\r\n\r\n{names}".encode()


def serve(connection, state_path):
    with contextlib.suppress(OSError), connection, connection.makefile(encoding="ascii") as lines:
        for line in lines:
            if line.startswith("GET "):
                path = line.split()[1]
            elif not line.strip():
                connection.sendall(respond(path, state_path))


def main(port, state_path):
    listener = socket.create_server(("", int(port)))
    while True:
        threading.Thread(target=serve, args=(listener.accept()[0], state_path), daemon=True).start()


if __name__ == "__main__":
    main(*sys.argv[1:])
