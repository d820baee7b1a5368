"""Scenes, which start a subject and prepare it for a group of operations, and the steps that belong to only one."""

import contextlib
import hashlib
import http.server
import json
import re
import socket
import threading
import time

import servers
from certificates import write_secret
from etcd_server import Etcd

from .steps import client, until, verify
from .subjects import ADMIN, PER_HOST, Consul, address


def registry(s):
    s.start()
    s.fill()


def empty(s):
    s.stop()
    remove_files(s)
    s.start()


def saved(name, line):
    """Returns a step that lets the client write the file `name` from the full registry, and then empties the server."""
    def run(s):
        if not (s.dir / name).exists():
            client(line)(s)
        s.start()
    return run


def short_leases(s):
    s.start()
    for numbers, ttl in servers.leases_that_end_together(s.n):
        s.register(numbers, ttl)


def one_id(s):
    """Every host uses the ServiceID app. Each of Consul's hosts would have an agent of its own."""
    s.start()
    for host in range(1 if isinstance(s, Consul) else s.hosts):
        s.request("PUT", "/v1/agent/service/register",
                  json.dumps(s.definition(host * PER_HOST) | {"Name": "web", "ID": "app"}), host=host)


def services_down(s):
    """A quarter as many services as there would be instances have only a critical one."""
    s.start()
    s.down = s.n // 4
    s.pipeline(f'REGISTER s{k} {address(k // PER_HOST)} 80 ID i TTL 1h CHECK "ttl 1h"' for k in range(s.down))
    s.pipeline(f"REPORT s{k} i {status}" for status in ("PASSING", "CRITICAL") for k in range(s.down))


def zone(s):
    """A zone file has 1.5 records for each instance."""
    s.options["dns.zone_file"] = s.dir / "zone"
    write_zone(s)
    s.start()


def write_zone(s):
    (s.dir / "zone").write_text("".join(f"r{k} 60 IN A {address(k % 65536)}\n" for k in range(s.n * 3 // 2)) +
                                f'serial 60 IN TXT "{s.serial}"\n')


# ── tokens: one for each host ──

def digest(secret):
    return hashlib.sha256(secret.encode()).hexdigest()


def closed(s):
    s.token = ADMIN
    if isinstance(s, Consul):
        s.options["acl"] = {"enabled": True, "default_policy": "deny", "tokens": {"master": ADMIN, "agent": ADMIN}}
    else:
        s.options["access.tokens"] = write_secret(s.dir / "tokens", f"admin {ADMIN} admin\n")
        s.environment["ROLLCALL_TOKEN_FILE"] = str(write_secret(s.dir / "token", ADMIN))
    s.start()
    s.environment["CONSUL_HTTP_TOKEN"] = ADMIN


def tokens(s):
    closed(s)
    if isinstance(s, Consul):
        for host in range(s.hosts):
            s.request("PUT", "/v1/acl/token", json.dumps({"Description": f"host-{host}",
                                                          "ServiceIdentities": [{"ServiceName": "web"}]}))
    else:
        s.pipeline(f"TOKEN CREATE host-{host} {digest(f'secret-{host}')} write=web" for host in range(s.hosts))


def write_token_file(s):
    write_secret(s.dir / "tokens", f"admin {ADMIN} admin\n" + "".join(
        f"file-{host} file-secret-{s.serial}-{host:08} write=web\n" for host in range(s.hosts)))


# ── service files: one for each service, or several for a large one ──

FILE_INSTANCES = 20000  # A file may have 4 MiB.


def write_file(s, name, contents):
    (s.dir / "new").write_text(json.dumps(contents))
    (s.dir / "new").rename(s.files / f"{name}.json")


def file_entry(s, k):
    return {"name": s.service(k), "id": f"i{k}", "address": address(k // PER_HOST), "port": 1000 + k % PER_HOST}


def write_files(s):
    entries = {}
    for k in range(s.n):
        entries.setdefault(f"{s.service(k)}-{k // FILE_INSTANCES}", []).append(file_entry(s, k))
    for name, services in entries.items():
        write_file(s, name, {"services": services})


def write_checks(s):
    """Writes one file with a fifth of the instances, each of which has a top-level check."""
    s.fifth = s.n // 5
    write_file(s, "checks", {"services": [file_entry(s, k) for k in range(s.fifth)], "checks": [
        {"id": f"c{k}", "name": "ttl", "service_id": f"i{k}", "ttl": "1h"} for k in range(s.fifth)]})


def add_file(s):
    write_file(s, "one", {"service": {"name": "one", "id": "one", "address": "10.250.0.1", "port": 80,
                                      "meta": {"serial": f"at-{s.serial}-"}}})


def remove_files(s):
    for path in s.files.iterdir():
        path.unlink()


def files(s):
    s.stop()
    write_files(s)
    s.start()
    until("instances", "n")(s)


# ── a webhook, and a virtual address for each tenth service ──

class Webhook(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        self.server.bodies += self.rfile.read(int(self.headers["Content-Length"]))
        self.send_response(200)
        self.send_header("Content-Length", "0")
        self.end_headers()

    def log_message(self, *_):
        pass


def configured(s):
    s.webhook = webhook = http.server.HTTPServer(("127.0.0.1", 0), Webhook)
    webhook.bodies = b""
    threading.Thread(target=webhook.serve_forever, args=(0.1,), daemon=True).start()
    names = ["web", *(f"s{number}" for number in range(10, s.services, 10))]
    s.virtual = len(names)
    s.config.write_text(
        f"[notify ops]\ntype = webhook\nurl = http://127.0.0.1:{webhook.server_port}/\ngroup_wait = 0\n"
        "[region here]\nsubnets = 10.0.0.0/8, 127.0.0.0/8\n" +
        "".join(f"[service {name}]\nvirtual = 198.18.{k // 250}.{k % 250 + 1}:80\n" for k, name in enumerate(names)))
    registry(s)
    s.cleanup.callback(webhook.server_close)
    s.cleanup.callback(webhook.shutdown)


def delivered(text):
    """Waits until the webhook has received `text`, and no notification is pending."""
    def run(s):
        s.wait(lambda: b"waiting\r\n:0\r\n" in s.pipeline(["NOTIFY"]) and text.encode() in s.webhook.bodies)
        s.webhook.bodies = b""
    return run


def report_tenth(status):
    return lambda s: verify(s, s.for_each(f"REPORT {{}} {status}", range(PER_HOST + 1, s.n, PER_HOST + 1)), "OK")


# ── instances without a check, to which the server sends SYNs ──

def unchecked(s):
    """All instances share one listener, at addresses of their own on loopback."""
    s.start()
    s.open_port = s.cleanup.enter_context(socket.create_server(("0.0.0.0", 0), backlog=4096)).getsockname()[1]
    s.pipeline(f"REGISTER {s.service(k)} 127.{(k >> 16) + 1}.{k >> 8 & 255}.{k & 255} {s.open_port} ID i{k} TTL 1h"
               for k in range(s.n))


def idle_second(_):
    time.sleep(1)


# ── a cluster of two nodes and one etcd member; only the subject's own CPU time counts ──

def start_node(s, name):
    node = servers.Rollcalld(s.programs, {**s.options, "etcd.node": name, "server.user": "root"})
    s.cleanup.callback(node.process.wait)
    s.cleanup.callback(node.process.kill)
    s.wait(lambda: re.search(f"name={name},address=[^,]+,live=1".encode(), s.pipeline(["INFO cluster"])))
    return node


def cluster(s):
    with contextlib.ExitStack() as undo:
        etcd = undo.enter_context(Etcd())
        s.options |= {"store.type": "etcd", "etcd.node": "n1", "etcd.endpoints": etcd.endpoints}
        s.has_tls = False
        s.start()
        s.cleanup.push(undo.pop_all())
    s.fill()
    s.other = start_node(s, "n2")


def add_node(s):
    s.newest = start_node(s, f"new{s.serial}")


def stop_node(s):
    s.newest.process.terminate()
    s.newest.process.wait()


def at_other_node(line, expected):
    return lambda s: verify(s, s.other.call(line).encode(), expected)
