"""An HTTP(S) target whose response is selected by the URL: /STATUS?to=LOCATION&body=TEXT&fault=NAME&hops=N&delay=S.

A semicolon may replace the question mark, because the words of a query are masked in check output."""

import collections
import socket
import ssl
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl, urlsplit

Request = collections.namedtuple("Request", "method path headers body")


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def respond(self):
        sent = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.server.requests.append(Request(self.command, self.path, self.headers, sent))
        url = urlsplit(self.path.replace(";", "?", 1))
        query = dict(parse_qsl(url.query, encoding="latin-1"))
        fault, hops = query.get("fault"), int(query.get("hops", 0))
        body = "." * int(query.get("pad", 0)) + query.get("body", "") + self.headers.get(query.get("echo", ""), "")
        time.sleep(float(query.get("delay", 0)))
        self.send_response(302 if hops else int(url.path[1:4] or 200))
        if hops or "to" in query:
            self.send_header("Location", query.get("to", f"?hops={hops - 1}"))
        self.send_header("Content-Length", 1 << 40 if fault else len(body))
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(body.encode("latin-1"))
        while fault == "endless":
            self.wfile.write(b"x" * 8192)
        if fault == "stalled":
            self.rfile.read()
        self.close_connection |= fault == "short"

    do_GET = do_HEAD = do_POST = do_PUT = do_OPTIONS = respond

    def log_message(self, *_):
        pass


class ScriptedTarget(ThreadingHTTPServer):
    """Records the requests, and the TLS server names in `names`."""

    def __init__(self, address="127.0.0.1", port=0, certificate=None):
        super().__init__((address, port), Handler, bind_and_activate=False)
        self.socket.close()
        self.socket = socket.create_server((address, port))  # HTTPServer would look up the name of the address.
        self.port, self.requests, self.names = self.socket.getsockname()[1], [], []
        self.endpoint = f"{address}:{self.port}"
        if certificate:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(*certificate)
            context.sni_callback = lambda _socket, name, _context: self.names.append(name)
            self.socket = context.wrap_socket(self.socket, server_side=True)
        threading.Thread(target=self.serve_forever, args=(0.02,), daemon=True).start()

    def handle_error(self, *_):
        pass  # Probes close the connection during an endless body.

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()
