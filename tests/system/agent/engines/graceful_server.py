"""An HTTP server on port 80 that takes 0.1 s for a request. Usage: graceful_server.py SECONDS

That many seconds after SIGTERM, it stops accepting connections, finishes its requests and exits."""

import contextlib
import http.server
import select
import signal
import socket
import sys
import threading
import time


class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        time.sleep(0.1)
        self.send_response(200)
        self.send_header("Content-Length", "0")
        self.end_headers()


def accept_queued(listener):
    connections = []
    with contextlib.suppress(BlockingIOError):
        while True:
            connections.append(listener.accept())
    return connections


def answer(connection, address):
    with connection:
        Handler(connection, address, None)


def main():
    is_stopping = threading.Event()
    signal.signal(signal.SIGTERM, lambda *_: threading.Timer(float(sys.argv[1]), is_stopping.set).start())
    listener = socket.create_server(("", 80))
    listener.setblocking(False)
    is_open = True
    while is_open:
        select.select([listener], [], [], 0.01)
        is_open = not is_stopping.is_set()
        connections = accept_queued(listener)
        if not is_open:
            listener.close()  # This resets the connections that are still queued, so nothing may come in between.
        for connection in connections:
            threading.Thread(target=answer, args=connection).start()


if __name__ == "__main__":
    main()
