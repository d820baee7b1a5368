"""rollcalld with Consul, Nomad, Traefik and Prometheus. Each test has its own network namespace, so all programs use
their default ports. With ROLLCALL_RECORD=1, the comparison rewrites the recordings of Consul's outcomes."""

import json
import os
import subprocess
import sys
from types import SimpleNamespace

import pytest

import consul_compare
from consul_reads import NODE
from hosts import Namespace
from http_client import count, http_request
from tools import Tool
from waiting import TIMEOUT_S, stays, wait_until

pytestmark = pytest.mark.interop
CONSUL = "127.0.0.1:8500"


@pytest.fixture
def start(tmp_path):
    """Enters a network namespace. Yields a function that starts a program there and returns the path of its log."""
    namespace, started = Namespace(), []

    def start_program(name, *args):
        tool, log = Tool(name), tmp_path / f"{name}-{len(started)}.log"
        with log.open("w") as out:
            started.append((subprocess.Popen([tool.program, *args], env=tool.env, cwd=tmp_path, stdout=out,
                                             stderr=out), log))
        return log

    namespace.run("ip", "link", "set", "lo", "up")
    with namespace:
        yield start_program
    for process, log in started:
        process.terminate()
        process.wait(TIMEOUT_S)
        print(log.name, log.read_text()[-3000:])
    namespace.close()


def fetch(port, target, **headers):
    """Returns the body of a response, or "" if the program is not listening yet."""
    try:
        return http_request(SimpleNamespace(http=f"127.0.0.1:{port}"), "GET", target, headers=headers)[2]
    except ConnectionError:
        return ""


@pytest.mark.parametrize("kind", ["reads", "writes", "watches"])
def test_consul_and_rollcalld_agree(start, server, kind):
    start("consul", "agent", "-dev", "-node", NODE, "-log-level", "err")
    wait_until(lambda: "lan_ipv4" in fetch(8500, "/v1/health/service/consul"))
    run, recording = getattr(consul_compare, kind), consul_compare.recording(kind)
    expected = run(SimpleNamespace(http=CONSUL))
    if os.environ.get("ROLLCALL_RECORD"):
        recording.write_text(json.dumps(expected, indent=0) + "\n")
    wrong = consul_compare.unexpected(expected, run(server(options={"server.id": NODE})))
    assert not wrong, "\n".join(wrong)
    assert expected == json.loads(recording.read_text())


def test_consul_command_line(start, server):
    s, consul = server(http=CONSUL, options={"server.id": NODE}), Tool("consul")
    watches = [start("consul", "watch", *args.split(), "cat") for args in (
        "-type=service -service=web -passingonly=true", "-type=services", "-type=checks", "-type=nodes",
        "-type=key -key=x", "-type=keyprefix -prefix=x/")]
    wait_until(lambda: count(s, "http_waiting") == len(watches))
    consul.accepts("services", "register", "-name=web", "-address=10.77.0.1", "-port=80", "-tag=v1")
    wait_until(lambda: "10.77.0.1" in watches[0].read_text() and "v1" in watches[1].read_text())
    assert consul.accepts("catalog", "services", "-tags").split() == ["web", "v1"]
    assert consul.accepts("catalog", "datacenters") == "dc1\n"
    assert NODE in consul.accepts("catalog", "nodes", "-service=web") and NODE in consul.accepts("members")
    consul.accepts("maint", "-enable", "-service=web")
    assert s.query_records(s.name("web"), "A") == []
    consul.accepts("services", "deregister", "-id=web")
    assert "No key exists" in consul.run("kv", "get", "x").stdout
    for command in ("kv put x 1", "lock x true", "acl token list", "intention check a b"):
        done = consul.run(*command.split())
        assert done.returncode != 0 and "not supported" in done.stdout, done.stdout


APPLICATION = """
import http.server, os, sys
class Handler(http.server.BaseHTTPRequestHandler):
    def do_HEAD(self):
        is_expected = (self.headers["Host"], self.headers["X-Key"]) == ("shop.example", "a b")
        self.send_response(204 if is_expected and not os.path.exists(sys.argv[1]) else 500)
        self.end_headers()
    def do_GET(self):
        self.send_response(405 if self.path == "/health" else 200)
        self.end_headers()
        self.wfile.write(open("local/peers", "rb").read() if self.path == "/peers" else b"shop_orders 42\\n")
http.server.ThreadingHTTPServer(("127.0.0.1", 8081), Handler).serve_forever()
"""
JOB = """
job "shop" {
  group "shop" {
    network {
      port "http" { static = 8081 }
    }
    service {
      name = "shop"
      port = "http"
      tags = ["traefik.http.routers.shop.rule=Host(`shop.example`)", "v1.2.3"]
      check {
        type     = "http"
        method   = "HEAD"
        path     = "/health"
        interval = "1s"
        timeout  = "10s"
        header {
          Host  = ["shop.example"]
          X-Key = ["a b"]
        }
      }
    }
    task "shop" {
      driver = "raw_exec"
      config {
        command = "PYTHON"
        args    = ["DIRECTORY/shop.py", "DIRECTORY/fail"]
      }
      template {
        data        = "{{ keyOrDefault `x` `none` }}{{ range service `shop` }} {{ .Address }}:{{ .Port }}{{ end }}"
        destination = "local/peers"
        change_mode = "noop"
      }
    }
  }
}
"""
NOMAD = """
disable_update_check = true
client {
  cpu_total_compute = 1000
  options = {
    "fingerprint.denylist" = "env_aws,env_gce,env_azure,env_digitalocean"
    "driver.allowlist"     = "raw_exec"
  }
}
"""
PROMETHEUS = """
scrape_configs:
  - job_name: consul
    scrape_interval: 1s
    consul_sd_configs: [{server: "127.0.0.1:8500", tags: [v1.2.3], refresh_interval: 1s}]
"""


def test_nomad_job_is_resolved_routed_and_scraped(start, server, tmp_path):
    s, nomad = server(http=CONSUL, dns="127.0.0.1:53"), Tool("nomad")
    files = {"shop.py": APPLICATION, "job.hcl": JOB, "nomad.hcl": NOMAD, "prometheus.yml": PROMETHEUS}
    for name, text in files.items():
        (tmp_path / name).write_text(text.replace("PYTHON", sys.executable).replace("DIRECTORY", str(tmp_path)))

    def dig(*labels, kind="A"):
        return Tool("dig").accepts("+short", "@127.0.0.1", s.name(*labels), kind).split()

    def is_routed():
        return fetch(80, "/", Host="shop.example") == "shop_orders 42\n"

    # As root, Nomad would require cgroups.
    nomad_log = start("unshare", "--map-user=65534", nomad.program, "agent", "-dev",
                      "-config=nomad.hcl", f"-data-dir={tmp_path}/nomad")
    start("traefik", "--providers.consulcatalog.watch", "--global.checknewversion=false")
    start("prometheus")
    wait_until(lambda: '"ready"' in fetch(4646, "/v1/nodes"))
    nomad.accepts("job", "run", "-detach", tmp_path / "job.hcl")
    wait_until(lambda: '"successful"' in fetch(4646, "/v1/job/shop/deployment"))
    assert dig("shop") == dig("v1.2.3", "shop") == dig("http", "nomad") == ["127.0.0.1"]
    assert dig("shop", kind="SRV")[2] == "8081"
    wait_until(is_routed)
    wait_until(lambda: '"42"' in fetch(9090, "/api/v1/query?query=shop_orders"))
    wait_until(lambda: fetch(8081, "/peers") == "none 127.0.0.1:8081")

    # Every 30 s, Nomad registers a service again if the agent's copy differs from its own.
    syncs = nomad_log.read_text().count("registered_services=")
    stays(lambda: nomad_log.read_text().count("registered_services=") == syncs > 0, 35)

    (tmp_path / "fail").touch()
    wait_until(lambda: not is_routed() and dig("shop") == [])
    nomad.accepts("job", "stop", "-detach", "shop")
    wait_until(lambda: "shop" not in consul_compare.get(s, "catalog/services"))
