"""The client programs, and the hosts on which they run. Each request uses a new connection, except with gRPC."""

import glob
import os
import re
import subprocess
import sys
from collections import namedtuple
from pathlib import Path

import machine
import servers
import tools
from hosts import NETWORK
from source_tree import source_path

from .network import HERE, start_logged
from .systems import HTTP

TIMEOUT_MS = 2000
PERIOD_MS, PROCESS_PERIOD_MS = 500, 1000  # A process per request costs too much CPU time for the higher rate.
DIRECT, RESOLVED = PATHS = ("direct", "systemd-resolved")
STUB = "127.0.0.53"
FIRST_PROXY_PORT = 8000

# `program` must be installed. `requester` is a key of requester_commands(), and `method` one of requester.METHODS.
Client = namedtuple("Client", "title program requester method period_ms", defaults=("python", "http", PERIOD_MS))
CLIENTS = {
    "curl": Client("curl", "curl", method="curl", period_ms=PROCESS_PERIOD_MS),
    "python": Client("Python", sys.executable),
    "first": Client("Python, first address only", sys.executable, method="first"),
    "java": Client("Java", "javac", "java"),
    "java-ttl": Client("Java, 1 s cache", "javac", "java-ttl"),
    "node": Client("Node.js", "node", "node"),
    "psql": Client("psql", "psql", method="psql", period_ms=PROCESS_PERIOD_MS),
    "grpc": Client("gRPC, `round_robin`", sys.executable, method="grpc"),
    "nginx": Client("nginx, variable", "nginx"),
    "nginx-upstream": Client("nginx, `upstream`", "nginx"),
    "haproxy": Client("HAProxy", "haproxy"),
}
ALL_CLIENTS = {**CLIENTS, "once": Client("Python, resolving once", sys.executable, method="once"),
               "haproxy-static": Client("HAProxy, one `server` line", "haproxy")}

# `backend` is the address that responded in time, or None. `start` is Unix time.
Request = namedtuple("Request", "start backend")

NGINX = """daemon off;
master_process off;
pid /run/nginx.pid;
events {{}}
http {{
    access_log off;
    client_body_temp_path /run;
    proxy_temp_path /run;
    fastcgi_temp_path /run;
    uwsgi_temp_path /run;
    scgi_temp_path /run;
    resolver {resolver};
    {sections}
}}
"""
HAPROXY = """defaults
    mode http
    timeout connect 5s
    timeout client 30s
    timeout server 30s
{resolvers}
{sections}
"""
PROXY_SECTIONS = {
    "nginx": "server {{ listen {port}; location / {{ set $name {name}; proxy_pass http://$name:80; }} }}\n",
    "nginx-upstream": "upstream u{port} {{ server {name}; }}\n"
                      "server {{ listen {port}; location / {{ proxy_pass http://u{port}; }} }}\n",
    "haproxy": "listen l{port}\n    bind 127.0.0.1:{port}\n    balance roundrobin\n"
               "    server-template web 8 {srv_name} resolvers rollcall init-addr none check\n",
    "haproxy-static": "listen l{port}\n    bind 127.0.0.1:{port}\n    server web {name}:80 resolvers rollcall\n",
}


def compile_java(directory):
    subprocess.run([tools.find("javac"), "-d", directory, HERE / "Requester.java"], check=True)


def requester_commands(classes):
    java = ["java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-XX:-UsePerfData", "-cp", classes]
    return {"python": ["env", f"PSQL={find_psql()}", sys.executable, "-B", HERE / "requester.py"],
            "java": [*java, "Requester"],
            "java-ttl": [*java, "-Dsun.net.inetaddr.ttl=1", "Requester"],
            "node": ["node", HERE / "requester.js"]}


def find_psql():
    """Avoids Debian's wrapper, a Perl script that takes longer than psql itself."""
    return max(glob.glob("/usr/lib/postgresql/*/bin/psql"), default=tools.find("psql"))


class ClientHost:
    """Runs the chosen clients against `systems`, which share a name server."""

    def __init__(self, host, path, systems, chosen, period_ms=None):
        """`period_ms` replaces the period of each client."""
        self.host, self.path, self.period_ms = host, path, period_ms
        self.streams = [(client, system) for client in chosen for system in systems]
        self.requesters = []
        self.resolver = systems[0].name_servers[0].address
        if path == RESOLVED:
            self.start_resolved(systems[0])
        host.write("resolv.conf", f"nameserver {self.resolver}\n")

    def start_resolved(self, system):
        self.host.write("run/systemd/resolved.conf.d/bench.conf",
                        f"[Resolve]\nLLMNR=no\nMulticastDNS=no\nDNS={self.resolver}\nDomains=~{system.domain}\n")
        self.host.write("resolv.conf", f"nameserver {STUB}\n")
        start_logged(self.host, "systemd-resolved")
        servers.wait_for("systemd-resolved", lambda: NETWORK in self.host.output("getent", "hosts", system.name(HTTP)))
        self.resolver = STUB

    def proxy_sections(self, program):
        sections = ""
        for number, (client, system) in enumerate(self.streams):
            if ALL_CLIENTS[client].program == program:
                name = system.name(HTTP)
                sections += PROXY_SECTIONS[client].format(port=FIRST_PROXY_PORT + number, name=name,
                                                          srv_name="_" + name.replace(".", "._tcp.", 1))
        return sections

    def start_proxies(self):
        sections = self.proxy_sections("nginx")
        if sections:
            config = self.host.write("nginx.conf", NGINX.format(resolver=self.resolver, sections=sections))
            start_logged(self.host, "nginx", "-e", "stderr", "-c", config)
        sections = self.proxy_sections("haproxy")
        if sections:
            example = Path(source_path("contrib/clients/haproxy.cfg")).read_text(encoding="utf-8")
            resolvers = example.split("\nbackend ")[0].replace("127.0.0.80", self.resolver)
            config = self.host.write("haproxy.cfg", HAPROXY.format(resolvers=resolvers, sections=sections))
            start_logged(self.host, "haproxy", "-db", "-f", config)

    def arguments(self, requester):
        """Returns the streams of one requester. The label of a stream is its index."""
        arguments = []
        for number, (key, system) in enumerate(self.streams):
            client, target = ALL_CLIENTS[key], system.name(HTTP)
            if key in PROXY_SECTIONS:
                target = f"127.0.0.1:{FIRST_PROXY_PORT + number}"
            if client.requester == requester:
                arguments.append(f"{number},{self.period_ms or client.period_ms},{client.method},{target}")
        return arguments

    def start(self, classes):
        self.start_proxies()
        for requester, command in requester_commands(classes).items():
            arguments = self.arguments(requester)
            if arguments:
                path = self.host.directory / f"{requester}.requests"
                with path.open("ab") as output:
                    process = self.host.start(*command, TIMEOUT_MS, *arguments, stdin=subprocess.PIPE, stdout=output)
                self.requesters.append((process, path))

    def is_ready(self):
        return all(path.stat().st_size > 0 for _, path in self.requesters)

    def begin(self):
        for process, _ in self.requesters:
            os.write(process.stdin.fileno(), b"\n")

    def end(self):
        for process, _ in self.requesters:
            process.stdin.close()

    def wait(self):
        for process, path in self.requesters:
            if process.wait(servers.READY_SECONDS) != 0:
                raise machine.Failure(f"the {path.stem} client exited with status {process.returncode}")

    def requests(self):
        """Returns {(client, path, system title): requests} for the requests that have finished."""
        found = [[] for _ in self.streams]
        for _, path in self.requesters:
            for line in path.read_text(encoding="utf-8").split("\n")[1:-1]:
                label, start_ms, duration_ms, response = line.split(" ", 3)
                address = re.search(re.escape(NETWORK) + r"\d+", response)
                backend = None
                if address and int(duration_ms) < TIMEOUT_MS:
                    backend = address.group()
                found[int(label)].append(Request(int(start_ms) / 1000, backend))
        return {(client, self.path, system.title): requests for (client, system), requests in zip(self.streams, found)}
