"""Generated registrations, and the target of their health checks. See consul_compare.py."""

import contextlib
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer


class Target(BaseHTTPRequestHandler):
    """/NNN responds with that status. The other paths respond with 200 only if the request is as they expect."""

    def respond(self):
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        expected = {"/head": self.command == "HEAD", "/body": (self.command, body) == ("POST", b'{"a": 1}'),
                    "/header": self.headers.get_all("X-Key") == ["a b", "c"],
                    "/host": self.headers["Host"] == "web.example",
                    "/auth": self.headers["Authorization"] == "Basic dTpw", "/slow": True}
        time.sleep(3 if self.path == "/slow" else 0)
        with contextlib.suppress(OSError):
            self.send_response((200 if expected[self.path] else 400) if self.path in expected else int(self.path[1:4]))
            self.send_header("Location", self.path[4:] or self.path)
            self.end_headers()

    do_GET = do_HEAD = do_POST = respond

    def log_message(self, *_):
        pass


class TargetServer(ThreadingHTTPServer):
    request_queue_size = 128


@contextlib.contextmanager
def target():
    """Runs the target and yields its port."""
    with TargetServer(("127.0.0.1", 0), Target) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield server.server_port
        server.shutdown()


def register(query="", **fields):
    return f"agent/service/register{query}", {"Name": "$ID", "ID": "$ID", "Address": "127.0.0.1", "Port": 1, **fields}


def probe(**check):
    return [register(Check={"Interval": "1s", **check})]


def http(path, **check):
    return probe(HTTP=f"http://127.0.0.1:$PORT/{path}", **check)


def report(verb, suffix=""):
    return f"agent/check/{verb}/service:$ID{suffix}", None


TTL = {"TTL": "1h"}
ADD_CHECK = "agent/check/register", {"Name": "$ID-extra", "ServiceID": "$ID", **TTL}
MAINTENANCE = "agent/service/maintenance/$ID?enable=true", None
VERBS = ("pass", "warn", "fail")

# {name: [(path, body)]} of PUT requests. $ID is unique to the scenario, and $PORT is the target's port.
SCENARIOS = {
    **{f"HTTP {path}": http(path) for path in ("200", "201", "204", "299", "301/200", "302/200", "307/500", "302/429",
                                               "302", "304", "401", "404", "429", "500", "503", "head", "header",
                                               "slow")},
    "Method": http("head", Method="HEAD"),
    "Body": http("body", Method="POST", Body='{"a": 1}'),
    "Header": http("header", Header={"X-Key": ["a b", "c"]}),
    "Host header": http("host", Header={"Host": ["web.example"]}),
    "Authorization header": http("auth", Header={"Authorization": ["Basic dTpw"]}),
    "credentials in the URL": probe(HTTP="http://u:p@127.0.0.1:$PORT/auth"),
    "Timeout": http("slow", Timeout="500ms"),
    "HTTPS to a plain port": probe(HTTP="https://127.0.0.1:$PORT/200", TLSSkipVerify=True, Timeout="1s"),
    "TCP open": probe(TCP="127.0.0.1:$PORT"),
    "TCP closed": probe(TCP="127.0.0.1:1"),
    "TCP localhost": probe(TCP="localhost:$PORT"),
    "gRPC closed": probe(GRPC="127.0.0.1:1", Timeout="1s"),
    "no Interval": [register(Check={"TCP": "127.0.0.1:1"})],
    "TTL and Interval": probe(TCP="127.0.0.1:1", **TTL),
    "script": probe(Args=["true"]),
    "alias": [register(Check={"AliasService": "none"})],
    "empty check": [register(Check={})],
    "early removal": [register(Check={"DeregisterCriticalServiceAfter": "1s", **TTL})],
    **{f"Status {s}": [register(Check={"Status": s, **TTL})] for s in ("", "passing", "warning", "critical", "x")},
    **{f"two TTL checks: {a}, {b}": [register(Checks=[TTL, TTL]), report(a, ":1"), report(b, ":2")]
       for a in VERBS for b in VERBS},
    "one of two TTL checks": [register(Checks=[TTL, TTL]), report("pass", ":1")],
    "update": [register(Check=TTL), ("agent/check/update/service:$ID", {"Status": "warning"})],
    "status is kept": [register(Check=TTL), report("pass"), register(Check=TTL, Tags=["new"])],
    "status is kept by a new check": [register(Check=TTL), report("pass"), ADD_CHECK],
    "added check is kept": [register(), ADD_CHECK, register()],
    "added check is replaced": [register(), ADD_CHECK, register("?replace-existing-checks=true")],
    "added check is removed": [register(), ADD_CHECK, ("agent/check/deregister/$ID-extra", None)],
    "maintenance": [register(), MAINTENANCE],
    "maintenance is kept": [register(Name="$ID-web"), MAINTENANCE, register(Name="$ID-web", Port=2)],
    "maintenance and a new derived ID": [register(), MAINTENANCE, register(Port=2)],
    "deregister": [register(), ("agent/service/deregister/$ID", None)],
    "no name": [register(Name="")],
    "dotted name": [register(Name="shop.cart")],
    "no port": [register(Port=0)],
    "IPv6": [register(Address="::1")],
    "unspecified address": [register(Address="0.0.0.0")],
    "Meta": [register(Meta={"a": "", "B_c": "x y"})],
    "Weights": [register(Weights={"Passing": 7, "Warning": 3})],
    "TaggedAddresses": [register(TaggedAddresses={"wan": {"Address": "192.0.2.1", "Port": 80}})],
    **{f"tags: {name}": [register(Tags=tags)] for name, tags in {
        "duplicate": ["a", "a"], "long": ["x" * 300], "many": [f"t{n}" for n in range(40)], "the ID": ["$ID"],
        "dotted": ["v1.2.3"], "empty": [""], "reserved": ["tcp", "all"], "rule": ["r=Host(`é`) && !A()"]}.items()},
}


def on_node(node, name, status="passing", rack="a"):
    address = {"one": "10.77.0.1", "two": "10.77.0.2"}[node]
    return "catalog/register", {"Node": node, "Address": address, "NodeMeta": {"rack": rack},
                                "Service": {"Service": name, "ID": name, "Port": 80, "Tags": [node]},
                                "Check": {"CheckID": name, "Name": name, "ServiceID": name, "Status": status}}


WATCHED = ["health/state/critical", "health/state/warning", "health/state/passing", "catalog/nodes", "catalog/services",
           "catalog/nodes?node-meta=rack:b", "catalog/node/one", "catalog/node-services/two", "health/node/one"]
CATALOG_CHANGES = {
    "first node": on_node("one", "web"),
    "second service": on_node("one", "db"),
    "same ID on another node": on_node("two", "web", "critical"),
    "warning": on_node("one", "web", "warning"),
    "failure": on_node("one", "web", "critical"),
    "recovery": on_node("two", "web"),
    "new metadata": on_node("two", "web", rack="b"),
    "removal of a failed instance": ("catalog/deregister", {"Node": "one", "ServiceID": "web"}),
    "removal of a node": ("catalog/deregister", {"Node": "one"}),
    "return of a node": on_node("one", "db", "critical", "b"),
}
