"""Consul's clients on several hosts, each a network namespace. Host 0 runs the servers and the test."""

import contextlib
import json
import os
import subprocess
import sys
import time
from types import SimpleNamespace

import pytest

import consul_hosts
from consul_hosts import ADDRESSES, EXPORTER, SHARED_IDS, TTL, parsed, passing
from hosts import Hosts, named
from http_client import http_request
from tools import Tool
from waiting import stays, wait_until

pytestmark = pytest.mark.interop
SERVER = "10.77.0.1"


class ConsulSite:
    def __init__(self, network, directory):
        self.network, self.directory, self.started = network, directory, []

    def start(self, n, *command):
        """Starts a program on host `n`. Killing the returned process also ends all that it has started."""
        log = self.directory / f"{len(self.started)}.log"
        with self.network[n], log.open("w") as out:
            process = subprocess.Popen(["unshare", "--pid", "--mount-proc", "--kill-child", *map(str, command)],
                                       cwd=self.directory, stdout=out, stderr=out)
        self.started.append((process, log))
        return process

    def request(self, n, address, method, target, body=None):
        """Returns the status and the parsed body, or (0, None) if the program is not listening yet."""
        with self.network[n], contextlib.suppress(ConnectionError):
            return parsed(*http_request(SimpleNamespace(http=address), method, target, body and json.dumps(body)))
        return 0, None

    def get(self, port, target):
        return self.request(0, f"{SERVER}:{port}", "GET", target)[1]

    def write(self, name, text):
        path = self.directory / name
        path.parent.mkdir(mode=0o755, exist_ok=True)
        path.write_text(text)
        return path


@pytest.fixture
def site(tmp_path):
    with contextlib.closing(Hosts(4)) as network, network[0]:
        s = ConsulSite(network, tmp_path)
        yield s
        for process, log in s.started:
            process.kill()
            process.wait()
            print(process.args, log.read_text()[-3000:])


def start_rollcalld(server):
    return server(http=f"{SERVER}:8500", registry=f"{SERVER}:5380",
                  options={"http.insecure": "yes", "registry.insecure": "yes"})


def start_consul(site, n, *args):
    site.start(n, *named(f"app{n}"), Tool("consul").program, "agent", f"-data-dir=consul{n}", "-log-level=err",
               f"-bind={site.network[n].address}", "-client=0.0.0.0", "-disable-host-node-id", *args)


@pytest.mark.seconds(180)
@pytest.mark.parametrize("product", ["consul", "rollcall"])
def test_three_hosts_see_the_same_as_with_consul(site, server, product):
    services = [EXPORTER, {"name": "job", "check": {"ttl": "1h"}}]
    files = site.write("services.d/host.json", json.dumps({"services": services})).parent
    if product == "consul":
        start_consul(site, 0, "-server", "-bootstrap")
        for n in ADDRESSES:
            start_consul(site, n, f"-retry-join={SERVER}", "-retry-interval=1s", f"-config-dir={files}")
    else:
        start_rollcalld(server)
        for n in ADDRESSES:
            site.start(n, *named(f"app{n}"), os.environ["ROLLCALL"], "agent", "--server", f"{SERVER}:5380",
                       "--services", files, "--engine", "none")

    def call(n, method, path, body=None):
        agent = "127.0.0.1" if product == "consul" else SERVER
        return site.request(n, f"{agent}:8500", method, f"/v1/{path}", body)

    def scraped():
        targets = (site.get(9090, "/api/v1/targets") or {}).get("data", {}).get("activeTargets", [])
        labels = [target["discoveredLabels"] for target in targets]
        return sorted((one["__meta_consul_node"], one["__meta_consul_address"], one["__address__"]) for one in labels)

    def routed():
        service = site.get(8080, "/api/http/services/web@consulcatalog") or {}
        return sorted(backend["url"] for backend in service.get("loadBalancer", {}).get("servers", []))

    wait_until(lambda: len(site.get(8500, "/v1/catalog/service/node-exporter") or []) == 3)
    discovery = {"server": f"{SERVER}:8500", "services": ["node-exporter"], "refresh_interval": "1s"}
    job = {"job_name": "node", "consul_sd_configs": [discovery]}
    site.write("prometheus.yml", json.dumps({"scrape_configs": [job]}))
    site.start(0, Tool("prometheus").program)
    wait_until(lambda: scraped() == [(f"app{n}", address, f"{address}:9100") for n, address in ADDRESSES.items()])
    for n in ADDRESSES:
        own = call(n, "GET", "agent/services")[1].values()
        assert sorted(one["Service"] for one in own) == ["job", "node-exporter"]
    assert call(2, "PUT", "agent/check/pass/service:job")[0] == 200
    wait_until(lambda: passing(call, "job") == [2])

    for ids in SHARED_IDS:
        consul_hosts.hosts_share_an_id(call, *ids)
    consul_hosts.hosts_list_only_their_own(call)

    for n in ADDRESSES:
        assert call(n, "PUT", "agent/service/register", {"Name": "web", "Port": 80, "Check": TTL})[0] == 200
    site.start(0, Tool("traefik").program, f"--providers.consulcatalog.endpoint.address={SERVER}:8500",
               "--api.insecure", "--global.checknewversion=false")
    wait_until(lambda: routed() == [f"http://{address}:80" for address in ADDRESSES.values()])


NOMAD = """
disable_update_check = true
advertise {
  http = "{{ GetInterfaceIP `eth0` }}"
  rpc  = "{{ GetInterfaceIP `eth0` }}"
  serf = "{{ GetInterfaceIP `eth0` }}"
}
consul { address = "SERVER:8500" }
client {
  network_interface = "eth0"
  cpu_total_compute = 1000
  options = {
    "fingerprint.denylist" = "env_aws,env_gce,env_azure,env_digitalocean"
    "driver.allowlist"     = "raw_exec"
  }
}
plugin "raw_exec" {
  config { enabled = true }
}
"""
JOB = """
job "shop" {
  group "shop" {
    count = 2
    spread { attribute = "${node.unique.id}" }
    update { min_healthy_time = "2s" }
    shutdown_delay = "1s"
    network {
      port "http" {}
    }
    service {
      name = "shop"
      port = "http"
      tags = ["VERSION"]
      check {
        type     = "http"
        path     = "/"
        interval = "1s"
        timeout  = "5s"
      }
    }
    task "shop" {
      driver = "raw_exec"
      env { RELEASE = "VERSION" }
      config {
        command = "PYTHON"
        args    = ["-m", "http.server", "${NOMAD_PORT_http}"]
      }
    }
  }
}
"""


@pytest.mark.seconds(420)
def test_nomad_with_two_clients(site, server):
    s, nomad = start_rollcalld(server), Tool("nomad")
    config = site.write("nomad.hcl", NOMAD.replace("SERVER", SERVER))

    def start_nomad(n, *args):
        # As root, Nomad would require cgroups. The clients find the server through the catalog.
        return site.start(n, *named(f"app{n}"), "unshare", "--map-user=65534", nomad.program, "agent",
                          f"-config={config}", f"-data-dir={site.directory}/nomad{n}", *args)

    def deploy(version):
        job = site.write("job.hcl", JOB.replace("PYTHON", sys.executable).replace("VERSION", version))
        nomad.accepts("job", "run", "-detach", job)

    def is_deployed(number):
        deployment = site.get(4646, "/v1/job/shop/deployment") or {}
        return (deployment.get("JobVersion"), deployment.get("Status")) == (number, "successful")

    def served():
        return sorted(s.query_records(s.name("shop"), "A"))

    def registered():
        return sorted((entry["Node"], *entry["ServiceTags"]) for entry in site.get(8500, "/v1/catalog/service/shop"))

    def wait_while_served(condition):
        def is_done():
            assert served() != [], "the name is empty"
            return condition()
        wait_until(is_done, 120)

    start_nomad(0, "-server", "-bootstrap-expect=1")
    clients = {n: start_nomad(n, "-client") for n in (1, 2)}
    wait_until(lambda: [node["Status"] for node in site.get(4646, "/v1/nodes") or []] == ["ready"] * 2, 90)
    end = time.monotonic() + 180
    both = [ADDRESSES[1], ADDRESSES[2]]
    deploy("v1")
    wait_until(lambda: is_deployed(0))

    # After its first minute, a client removes the unknown tasks of its agent every 30 s.
    stays(lambda: served() == both, 95)
    assert "event=deregistered" not in s.log()

    deploy("v2")
    wait_while_served(lambda: is_deployed(1))
    wait_until(lambda: registered() == [(address, "v2") for address in both])

    site.network.cut(2)
    clients[2].kill()
    wait_while_served(lambda: served() == both[:1])
    wait_while_served(lambda: len(s.query_records(s.name("shop"), "SRV")) == 2)
    stays(lambda: served() == both[:1], max(end - time.monotonic(), 35))
    assert site.request(0, s.http, "PUT", "/v1/catalog/deregister", {"Node": both[1]})[0] == 200
    assert registered() == [(both[0], "v2")] * 2

    nomad.accepts("job", "stop", "-detach", "shop")
    wait_until(lambda: registered() == [])
