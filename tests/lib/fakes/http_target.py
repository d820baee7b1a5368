"""An in-process HTTP(S) server that is the target of health checks. A test can change its response."""

import socket
import ssl
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from ports import free_port


class HttpTarget:
    """Responds to every GET with `status`. Counts connections, requests by status, and concurrent requests."""

    def __init__(self, address="127.0.0.1", certificate=None):
        self.address = address
        self.certificate = certificate  # (certificate file, key file)
        self.status = 200
        self.delay = threading.Event()  # Each response waits up to `delay_s` for this event.
        self.delay_s = 0
        self.counts = {}
        self.connections = 0
        self.paths = []
        self.running = self.peak = 0
        self._lock = threading.Lock()
        self._server = None
        self.port = free_port()  # The port stays the same across restarts.

    def start(self):
        target = self

        class Handler(BaseHTTPRequestHandler):
            protocol_version = "HTTP/1.1"

            def setup(self):
                with target._lock:
                    target.connections += 1
                    target.sockets.add(self.request)
                super().setup()

            def finish(self):
                with target._lock:
                    target.sockets.discard(self.request)
                try:
                    super().finish()
                except OSError:
                    pass

            def handle(self):
                try:
                    super().handle()
                except OSError:
                    pass

            def do_GET(self):
                target._answer(self)

            def log_message(self, *_):
                pass

        class Server(ThreadingHTTPServer):
            daemon_threads = True
            request_queue_size = 512

            def handle_error(self, *_):
                pass  # probes that time out leave broken pipes

        self.sockets = set()
        self._server = Server((self.address, self.port), Handler)
        if self.certificate:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(*self.certificate)
            self._server.socket = context.wrap_socket(self._server.socket, server_side=True)
        threading.Thread(target=self._server.serve_forever, args=(0.02,), daemon=True).start()
        return self

    def _answer(self, handler):
        with self._lock:
            self.running += 1
            self.peak = max(self.peak, self.running)
            self.paths.append(handler.path)
        if self.delay_s:
            self.delay.wait(self.delay_s)
        with self._lock:
            status = self.status
            self.counts[status] = self.counts.get(status, 0) + 1
            self.running -= 1
        handler.send_response(status)
        body = b"" if status == 204 else b"ok"
        handler.send_header("Content-Length", str(len(body)))
        handler.end_headers()
        handler.wfile.write(body)

    def close_listener(self):
        self._server.shutdown()
        self._server.server_close()

    def stop(self):
        """Simulates a crash by closing the listener and all connections. start() may be called again."""
        if self._server is None:
            return
        self.close_listener()
        with self._lock:
            for s in self.sockets:
                try:
                    s.shutdown(socket.SHUT_RDWR)
                except OSError:
                    pass
        self._server = None

    def __enter__(self):
        return self.start()

    def __exit__(self, *_):
        self.stop()
