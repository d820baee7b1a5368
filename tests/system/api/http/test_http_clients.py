"""The HTTP API with real clients: curl, python3-consul and the npm packages for Consul."""

import json
import os
import shutil
import subprocess
import sys

import pytest

from waiting import TIMEOUT_S, wait_until

consul = pytest.importorskip("consul")


@pytest.fixture
def client(server):
    s = server()
    host, port = s.http.rsplit(":", 1)
    c = consul.Consul(host=host, port=int(port))
    c.rollcall = s
    return c


# ── Python's consul ──

def test_python_registers_and_dns_finds_it(client):
    assert client.agent.service.register("user_service", "user_service-1", address="10.0.0.5", port=8080,
                                         tags=["v1", "blue"], check=consul.Check.ttl("10s"))
    service = client.agent.services()["user_service-1"]
    assert (service["Service"], service["Address"], service["Port"], service["Tags"]) == \
        ("user_service", "10.0.0.5", 8080, ["v1", "blue"])
    assert client.agent.checks()["service:user_service-1"]["Status"] == "critical"
    assert client.health.service("user_service", passing=True)[1] == []
    assert client.agent.check.ttl_pass("service:user_service-1", "fine")
    assert client.rollcall.query_records("user_service.service.local", "A") == ["10.0.0.5"]
    found = client.health.service("user_service", passing=True, tag="blue")[1]
    assert [(f["Service"]["ID"], f["Checks"][1]["Output"]) for f in found] == [("user_service-1", "fine")]
    assert client.agent.check.ttl_warn("service:user_service-1")
    assert client.agent.check.ttl_fail("service:user_service-1")
    assert client.rollcall.query_records("user_service.service.local", "A") == []
    assert client.agent.service.deregister("user_service-1")
    assert client.agent.services() == {}


def test_python_without_a_port_and_without_an_address(client):
    assert client.agent.service.register("cron")
    service = client.agent.services()["cron"]
    assert (service["Port"], service["Address"]) == (0, "")
    assert client.agent.service.register("cron", port=9)  # the same ServiceID: it is replaced
    assert [s["ServicePort"] for s in client.catalog.service("cron")[1]] == [9]


def test_python_waits_for_a_change(client):
    index, found = client.health.service("web")
    assert found == []
    waiting = subprocess.Popen([sys.executable, "-c", f"""
import consul
c = consul.Consul(host="127.0.0.1", port={client.http.port})
print(c.health.service("web", index={index}, wait="30s")[1][0]["Service"]["Address"])"""], stdout=subprocess.PIPE,
                               text=True)
    wait_until(lambda: client.rollcall.redis().info("http")["http_waiting"] == 1)
    client.agent.service.register("api", address="10.0.0.8", port=80)
    assert client.rollcall.redis().info("http")["http_waiting"] == 1  # another service does not wake the query
    client.agent.service.register("web", address="10.0.0.9", port=80)
    assert waiting.communicate(timeout=TIMEOUT_S)[0] == "10.0.0.9\n"


def test_python_maintenance_checks_and_catalog(client):
    client.agent.service.register("web", "web-1", address="10.0.0.5", port=80)
    assert client.agent.service.maintenance("web-1", True, "upgrade")
    assert client.health.service("web", passing=True)[1] == []
    assert client.agent.service.maintenance("web-1", False)
    assert len(client.health.service("web", passing=True)[1]) == 1
    assert client.agent.check.register("alive", check=consul.Check.ttl("1h"), check_id="alive", service_id="web-1")
    assert client.health.service("web", passing=True)[1] == []
    assert client.agent.check.ttl_pass("alive")
    assert [c["CheckID"] for c in client.health.checks("web")[1]] == ["alive"]
    assert [c["Name"] for c in client.health.state("any")[1]] == ["Serf Health Status", "alive"]
    assert client.agent.check.deregister("alive")
    assert client.health.checks("web")[1] == []
    assert client.catalog.register("far", "10.9.0.1", service={"Service": "db", "ID": "db-1", "Port": 5432})
    assert {n["Node"] for n in client.catalog.nodes()[1]} == {"far", client.agent.self()["Config"]["NodeName"]}
    assert sorted(client.catalog.services()[1]) == ["db", "web"]
    assert list(client.catalog.node("far")[1]["Services"]) == ["db-1"]
    assert client.rollcall.query_records("db.service.local", "A") == ["10.9.0.1"]
    assert client.catalog.deregister("far")
    assert sorted(client.catalog.services()[1]) == ["web"]
    assert client.status.leader() == "127.0.0.1:8300" and client.agent.self()["Config"]["Datacenter"] == "dc1"


# ── curl ──

def curl(s, path, *args):
    done = subprocess.run(["curl", "-sS", "--max-time", "20", *args, f"http://{s.http}{path}"], capture_output=True,
                          text=True, timeout=TIMEOUT_S)
    assert done.returncode == 0, done.stderr
    return done.stdout


def test_curl_registers_from_a_file_and_over_a_unix_socket(server, tmp_path):
    s = server(http="127.0.0.1:0,unix:{directory}/http.sock")
    (tmp_path / "web.json").write_text(json.dumps({"Name": "web", "ID": "host:web:80", "Address": "10.0.0.5",
                                                   "Port": 80}))
    assert curl(s, "/v1/agent/service/register", "-T", str(tmp_path / "web.json"), "-w", "%{http_code}") == "200"
    assert list(json.loads(curl(s, "/v1/agent/services", "--unix-socket", os.path.join(s.directory, "http.sock")))) == \
        ["host:web:80"]
    assert curl(s, "/v1/agent/service/deregister/host:web:80", "-X", "PUT", "-w", "%{http_code}") == "200"
    assert curl(s, "/v1/agent/services") == "{}"


# ── npm ──

@pytest.fixture(scope="module")
def node_modules(tmp_path_factory):
    if shutil.which("npm") is None:
        pytest.skip("npm is not installed")
    directory = tmp_path_factory.mktemp("npm")
    done = subprocess.run(["npm", "install", "--silent", "--no-audit", "--no-fund", "--prefix", str(directory),
                           "consul@2.0.1", "@creditkarma/consul-client@1.0.0"],
                          capture_output=True, text=True, timeout=TIMEOUT_S)
    if done.returncode != 0:
        pytest.skip(f"npm install consul: {done.stderr[-200:]}")
    return directory / "node_modules"


@pytest.mark.costly
@pytest.mark.third_party
def test_npm_consul_registers_and_watches(server, node_modules):
    s = server()
    host, port = s.http.rsplit(":", 1)
    script = f"""
const Consul = require("consul");
const consul = new Consul({{host: "{host}", port: {port}}});
(async () => {{
  await consul.agent.service.register(
    {{name: "web", id: "web-1", address: "10.0.0.5", port: 80, check: {{ttl: "10s"}}}});
  await consul.agent.check.pass("service:web-1");
  const seen = [];
  const watch = consul.watch({{method: consul.health.service, options: {{service: "web", passing: true}}}});
  watch.on("change", async (found) => {{
    seen.push(found.length);
    if (found.length === 1) await consul.agent.service.deregister("web-1");
    else {{ watch.end(); console.log(JSON.stringify(seen)); }}
  }});
  watch.on("error", (e) => {{ console.error(e); process.exit(1); }});
}})();"""
    done = subprocess.run(["node", "-e", script], env={**os.environ, "NODE_PATH": str(node_modules)},
                          capture_output=True, text=True, timeout=TIMEOUT_S)
    assert (done.stdout, done.stderr) == ("[1,0]\n", "")


@pytest.mark.third_party
def test_npm_consul_client_follows_an_address(server, node_modules):
    s = server()
    script = f"""
const {{ Catalog }} = require("@creditkarma/consul-client");
const catalog = new Catalog(["http://{s.http}"]);
const register = (address) =>
  catalog.registerEntity({{Node: "n1", Address: address, Service: {{Service: "db", Port: 5432}}}});
(async () => {{
  await register("10.0.0.7");
  const seen = [];
  catalog.watchAddress("db").onValue(async (address) => {{
    seen.push(address);
    if (seen.length === 1) await register("10.0.0.8");
    else {{ console.log(JSON.stringify(seen)); process.exit(0); }}
  }});
}})();"""
    done = subprocess.run(["node", "-e", script], env={**os.environ, "NODE_PATH": str(node_modules)},
                          capture_output=True, text=True, timeout=TIMEOUT_S)
    assert (done.stdout, done.stderr) == ('["10.0.0.7:5432","10.0.0.8:5432"]\n', "")
    wait_until(lambda: s.query_records("db.service.local", "A") == ["10.0.0.8"])
