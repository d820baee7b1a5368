"""The environment for third-party clients: rollcalld, an upstream resolver, an external web server, and a service with
replaceable backends. Daemons that resolve names themselves (DAEMONS) use the examples in contrib/clients."""

import json
import os
import subprocess
import sys

import tools
from hosts import NETWORK
from lone_host import LoneHost
from source_tree import source_path

SERVICE, EXTERNAL = "web.service.local", "www.example.org"
EXTERNAL_ADDRESS = f"{NETWORK}200"

EXAMPLES = source_path("contrib/clients")
GREETER = os.path.join(os.path.dirname(os.path.abspath(__file__)), "greeter.py")

UNBOUND = f"""server:
  interface: 127.0.0.2
  do-daemonize: no
  username: ""
  chroot: ""
  directory: "DIRECTORY"
  pidfile: ""
  use-syslog: no
  module-config: "iterator"
  local-zone: "example.org." static
  local-data: "{EXTERNAL}. 60 IN A {EXTERNAL_ADDRESS}"
remote-control:
  control-enable: no
"""
NGINX = f"""daemon off;
master_process off;
pid DIRECTORY/nginx.pid;
events {{}}
http {{
    access_log off;
    client_body_temp_path DIRECTORY;
    proxy_temp_path DIRECTORY;
    fastcgi_temp_path DIRECTORY;
    uwsgi_temp_path DIRECTORY;
    scgi_temp_path DIRECTORY;
    include DIRECTORY/nginx.conf;
    server {{
        listen 8080;
        server_name {EXTERNAL};
        location / {{
            set $outside {EXTERNAL};
            proxy_pass http://$outside;
        }}
    }}
}}
"""
HAPROXY = f"""defaults
    mode http
    timeout connect 5s
    timeout client 30s
    timeout server 30s
frontend all
    bind 127.0.0.1:8090
    use_backend outside if {{ hdr(host) {EXTERNAL} }}
    default_backend web
backend outside
    server one {EXTERNAL}:80 resolvers rollcall init-addr none
"""
PROMETHEUS = f"""
  - job_name: www
    dns_sd_configs:
      - names: [{EXTERNAL}]
        type: A
        port: 80
global:
  scrape_interval: 1s
"""
NSCD = """enable-cache hosts yes
positive-time-to-live hosts 3600
"""
RESOLVED = """[Resolve]
DNS=127.0.0.1
Domains=~service.local ~.
"""

# The C library uses nscd whenever its socket exists, so only the nscd tests mount it.
MOUNT_NSCD = "mount --bind DIRECTORY/nscd /run/nscd"

DAEMONS = {
    "unbound": ["-d", "-c", "DIRECTORY/unbound.conf"],
    "nginx": ["-e", "stderr", "-c", "DIRECTORY/nginx-main.conf"],
    "haproxy": ["-db", "-f", "DIRECTORY/haproxy-main.cfg", "-f", "DIRECTORY/haproxy.cfg"],
    "prometheus": ["--config.file=DIRECTORY/prometheus.yml", "--storage.tsdb.path=DIRECTORY/prometheus",
                   "--web.listen-address=127.0.0.1:8100"],
    "nscd": ["-F", "-f", "DIRECTORY/nscd.conf"],
    "systemd-resolved": [],
}


def example(name):
    with open(os.path.join(EXAMPLES, name), encoding="utf-8") as f:
        return f.read()


class ClientEnvironment:
    def __init__(self, directory, make_server):
        self.directory = str(directory)
        self.host = LoneHost(self.directory)
        self.make_server = make_server
        self.backends, self.ids = [], {}  # addresses, the oldest one first
        self.processes = {}

    def start(self):
        self._add_interface()
        with self.host:
            self.server = self.make_server(dns="127.0.0.1:53,127.0.0.80:53",
                                           options={"forward.upstreams": "127.0.0.2"})
        self._write_files()
        self._start_backend(EXTERNAL_ADDRESS)
        for _ in range(3):
            self.add()
        for name, args in DAEMONS.items():
            if tools.find(name) is not None:
                self._start(name, args)

    def _add_interface(self):
        """systemd-resolved sends no queries without a non-loopback interface."""
        self.host.run("ip", "link", "add", "eth0", "type", "veth", "peer", "name", "peer")
        self.host.run("ip", "address", "add", "10.78.0.1/24", "dev", "eth0")
        for link in ("peer", "eth0"):
            self.host.run("ip", "link", "set", link, "up")

    def write(self, name, text):
        path = os.path.join(self.directory, name)
        os.makedirs(os.path.dirname(path), exist_ok=True)
        with open(path, "w", encoding="utf-8") as f:
            f.write(text.replace("DIRECTORY", self.directory))
        return path

    def _write_files(self):
        files = {"unbound.conf": UNBOUND, "nginx-main.conf": NGINX, "nginx.conf": example("nginx.conf"),
                 "haproxy-main.cfg": HAPROXY,
                 "haproxy.cfg": example("haproxy.cfg"), "nscd.conf": NSCD, "nscd/empty": "",
                 "run/systemd/resolved.conf.d/lone.conf": RESOLVED,
                 "prometheus.yml": example("prometheus.yml").replace("15s", "1s") + PROMETHEUS}
        for name, text in files.items():
            self.write(name, text)

    def _start(self, name, args):
        command = ["sh", "-c", f'{MOUNT_NSCD} && exec "$@"', "sh", tools.find(name), *args] \
            if name == "nscd" else [name, *args]
        with open(os.path.join(self.directory, f"{name}.log"), "wb") as log:
            self.host.start(*self.expand(command), stdout=log, stderr=log)

    def expand(self, words):
        return [w.replace("DIRECTORY", self.directory) for w in words]

    def _start_backend(self, address):
        process = self.host.start(sys.executable, GREETER, address, stdout=subprocess.PIPE)
        assert process.stdout.readline() == b"ready\n"
        self.processes[address] = process

    # ── operator actions ──

    def rollcall(self, *args):
        with self.host:
            return self.server.cli(*args).stdout

    def add(self):
        address = f"{NETWORK}{10 + len(self.processes)}"
        self._start_backend(address)
        self.ids[address] = json.loads(self.rollcall("register", "web", address, 80, "--ttl", 0, "--json"))["id"]
        self.backends.append(address)

    def replace(self):
        """Adds a backend, then drains and terminates the oldest one."""
        self.add()
        oldest = self.backends.pop(0)
        self.rollcall("drain", "web", self.ids.pop(oldest), "--wait")
        self.processes[oldest].terminate()

    def close(self):
        self.host.close()
