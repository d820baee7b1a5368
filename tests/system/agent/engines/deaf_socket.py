"""A proxy for an engine's socket that loses every event, while the event stream stays open."""

import contextlib
import select
import socket
import socketserver
import threading


class Proxy(socketserver.BaseRequestHandler):
    def handle(self):
        with socket.socket(socket.AF_UNIX) as engine, contextlib.suppress(ConnectionError):
            engine.connect(self.server.engine_path)
            while True:
                source = select.select([self.request, engine], [], [])[0][0]
                data = source.recv(65536)
                if not data:
                    return
                if source is engine:
                    self.request.sendall(data)
                elif b"/events" in data.partition(b"\r\n")[0]:
                    self.request.sendall(b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n")
                else:
                    engine.sendall(data)


class DeafSocket(socketserver.ThreadingUnixStreamServer):
    """A context manager that listens on `path`."""

    daemon_threads = True

    def __init__(self, path, engine_path):
        super().__init__(str(path), Proxy)
        self.engine_path = str(engine_path)
        threading.Thread(target=self.serve_forever).start()

    def server_close(self):
        self.shutdown()
        super().server_close()
