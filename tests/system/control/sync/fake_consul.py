"""The one endpoint of Consul that the import reads. test_consul_migration.py covers the real one."""

import http.server
import json
import threading
import urllib.parse


class FakeConsul:
    """`reply`, if set, is the (status, headers, body) of every response. `requests` has (method, path, token)."""

    def __init__(self, context=None):
        self.nodes, self.index, self.reply, self.requests = {}, 1, None, []
        self.headers = {}  # of every listing
        self.changed = threading.Condition()
        self.add("consul", "10.9.9.9", 0, node="server")
        fake = self

        class Handler(http.server.BaseHTTPRequestHandler):
            def do_GET(self):
                url = urllib.parse.urlsplit(self.path)
                fake.requests.append((self.command, url.path, self.headers["X-Consul-Token"]))
                status, headers, body = fake.respond(int(urllib.parse.parse_qs(url.query)["index"][0]))
                try:
                    self.send_response(status)
                    for name, value in {"X-Consul-Knownleader": "true", "Content-Length": len(body), **headers}.items():
                        self.send_header(name, value)
                    self.end_headers()
                    self.wfile.write(body)
                except OSError:
                    pass  # The server has ended its watch.

            def log_message(self, *args):
                pass

        self.server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        if context is not None:
            self.server.socket = context.wrap_socket(self.server.socket, server_side=True)
        self.url = f"{'https' if context else 'http'}://127.0.0.1:{self.server.server_port}"
        threading.Thread(target=self.server.serve_forever, args=(0.05,), daemon=True).start()

    def respond(self, index):
        with self.changed:
            self.changed.wait_for(lambda: self.index > index, 5)
            headers = {"X-Consul-Index": self.index, **self.headers}
            return self.reply or (200, headers, json.dumps(list(self.nodes.values())).encode())

    def _publish(self):
        self.index += 1
        self.changed.notify_all()

    def add(self, name, address, port=80, node="app1", id=None, status="passing", **members):
        """Adds or replaces a service with one check."""
        id = id or f"{name}-{address}-{port}"
        with self.changed:
            self.remove(id, node)
            self.nodes[node]["Services"].append({"ID": id, "Service": name, "Address": address, "Port": port,
                                                 "Weights": {"Passing": 1, "Warning": 1}, **members})
            self.check(f"service:{id}", status, node, id)

    def remove(self, id, node="app1"):
        with self.changed:
            address = "127.0.0.100" if node == "app1" else "10.0.0.100"
            at = self.nodes.setdefault(node, {"Node": node, "Address": address, "Services": [], "Checks": []})
            at["Services"] = [s for s in at["Services"] if s["ID"] != id]
            at["Checks"] = [c for c in at["Checks"] if c["ServiceID"] != id]
            self._publish()

    def check(self, id, status, node="app1", service=""):
        with self.changed:
            others = [c for c in self.nodes[node]["Checks"] if c["CheckID"] != id]
            check = {"CheckID": id, "Status": status, "ServiceID": service, "Output": 'a \0 "}] \\'}
            self.nodes[node]["Checks"] = [*others, check]
            self._publish()

    def fail(self, status=500, headers=None, body=b""):
        with self.changed:
            self.reply = (status, headers or {}, body)
            self._publish()

    def recover(self):
        self.reply = None

    def close(self):
        self.server.shutdown()
        self.server.server_close()
