"""Consul's configuration files load unchanged. `consul validate` of Consul 1.7.3 accepts those in consul/, except
h2ping.json, multiport.json and socket.json, whose keys are newer."""

import json
import os
import re
import shutil
import subprocess

import pytest

from http_client import http_request
from source_tree import source_path
from tools import Tool
from waiting import TIMEOUT_S

FILES = source_path("tests/system/control/servicefile/consul")
IGNORED_SETTING = "setting of the Consul agent is ignored"
IGNORED_CONNECT = '"connect" is not supported and is ignored'

# For each file: its services with their port and checks, and the warnings other than IGNORED_SETTING.
EXPECTED = {
    "agent-settings": ({"node-exporter": (9100,)}, []),
    "api-spelling": ({"auth": (8000, "https://localhost:8000/health")}, ["automatic removal"]),
    "converted-from-hcl": ({"mail": (25, "http://localhost:8025/")}, [IGNORED_CONNECT]),
    "docker": ({"postgres": (5432, "tcp://localhost:5432")}, ['service.check: "docker_container_id" is not supported']),
    "gateway": ({"gateway": (8443,)}, ['"kind" is not supported']),
    "getting-started": ({"web": (80, "http://localhost/health")}, []),
    "grpc": ({"orders": (50051, "grpcs://127.0.0.1:50051/orders.Orders")}, []),
    "h2ping": ({"edge": (8443, "tls://localhost:8443", "tcp://localhost:8080")}, ["only opens a connection"] * 2),
    "minimal": ({"batch": (0,)}, []),
    "multiport": ({"billing": (8080, "tcp://localhost:8080")}, []),
    "native": ({"vault": (8200,)}, [IGNORED_CONNECT, '"token" is not supported']),
    "node-checks": ({"ftp": (21, "tcp://localhost:21")}, ["checks[0]: this node check", "checks[1]: this node check"]),
    "only-settings": ({}, []),
    "own-name": ({"portal": (443,)}, ["the service's own name"]),
    "proxy": ({"cart": (8080,), "cart-proxy": (20000, "tcp://127.0.0.1:20000")},
              ['"kind" is not supported', '"proxy" is not supported', '"alias_service" is not supported']),
    "separate-check": ({}, ['this check is ignored: no file has a service with the ID "cache"']),
    "sidecar": ({"counting": (9003, "http://localhost:9003/health")}, [IGNORED_CONNECT]),
    "socket": ({"uwsgi": (3031,)}, ['"socket_path" is not supported', "only on a Unix socket"]),
    "top-level-check": ({"redis": (6379, "tcp://localhost:6379")}, []),
    "ttl": ({"worker": (0, "ttl")}, ["automatic removal"]),
    "upstreams": ({"dashboard": (9002,)}, [IGNORED_CONNECT]),
    "weights": ({"search": (9200,)}, []),
}


def test_server_loads_every_file(server):
    assert sorted(os.listdir(FILES)) == sorted(f"{name}.json" for name in EXPECTED)
    s = server(options={"registry.services_dir": FILES, "registry.services_address": "127.0.0.1",
                        "forward.upstreams": "127.0.0.1:9"})  # One file has a host name.
    assert s.call("INFO", "services")["service_files_in_error"] == 0
    found = {name: {} for name in EXPECTED}
    instances = {}
    for service in json.loads(s.cli("ls", "--json").stdout):
        [i] = json.loads(s.cli("ls", service["name"], "--json").stdout)
        instances[service["name"]] = i
        # The port check does not come from the file, and appears only if this machine listens on the port.
        checks = [check["check"].split()[0] for check in i["checks"] if check["check"] != "agent:port"]
        found[i["file"].removesuffix(".json")][service["name"]] = (i["port"], *checks)
    assert found == {name: services for name, (services, _) in EXPECTED.items()}
    assert instances["mail"]["weight"] == 2 and instances["mail"]["meta"]["team"] == "ops"
    assert s.query_records("dashboard.service.local", "A") == ["127.0.0.1"]
    log = s.log().replace('\\"', '"')
    for name, (_, expected) in EXPECTED.items():
        warnings = [line for line in re.findall(f'"{name}.json:.*', log) if IGNORED_SETTING not in line]
        assert len(warnings) == len(expected), warnings
        assert all(text in line for text, line in zip(expected, warnings)), warnings


def test_hcl_is_a_warning_in_the_directory_and_an_error_for_import(server, tmp_path):
    shutil.copy(f"{FILES}/minimal.json", tmp_path)
    (tmp_path / "consul.hcl").write_text('datacenter = "dc1"\n')
    s = server(options={"registry.services_dir": tmp_path})
    assert "level=warn" in s.wait_log("consul.hcl: HCL is not supported")[0]
    info = s.call("INFO", "services")
    assert (info["service_files_in_error"], info["service_file_instances"]) == (0, 1)
    subprocess.run([s.program, "--dev", "-t", "-o", f"registry.services_dir={tmp_path}"], check=True, timeout=TIMEOUT_S)
    done = s.cli("import", tmp_path / "consul.hcl", check=False)
    assert done.returncode != 0 and "hcl2json consul.hcl >consul.json" in done.stderr


def test_other_formats_cause_one_warning_each(server, tmp_path):
    shutil.copy(f"{FILES}/minimal.json", tmp_path)
    reported, ignored = ("b.yaml", "c.yml", "d.toml", "e.JSON"), ("a.json~", "a.json.dpkg-old", "check.sh", "README")
    for name in reported + ignored:
        (tmp_path / name).write_text('{"service": {"name": "db", "address": "10.0.0.5", "port": 5432}}')
    (tmp_path / "unreadable.conf").mkdir()
    s = server(options={"registry.services_dir": tmp_path})
    s.wait_log("unreadable.conf: this file registers nothing")
    for name in reported:
        line, = s.wait_log(name)
        assert "level=warn" in line and "registers nothing" in line
    info = s.call("INFO", "services")
    assert (info["service_files_in_error"], info["service_file_instances"]) == (0, 1)
    assert not any(name in line for line in s.wait_log("event=") for name in ignored)
    assert s.cli("import", tmp_path / "b.yaml").stdout.startswith("registered 1 instance")


HCL = """
datacenter = "dc1"

// Repeated blocks
service {
  name = "shop"
  port = 8080
  tags = ["traefik.http.routers.shop.rule=Host(`shop.example.com`)", ]
  meta {
    team = "sales"
  }
  check {
    http     = "http://localhost:8080/health"
    interval = "10s"
    method   = "POST"
    header {
      Accept = ["application/json"]
    }
    body = <<-END
      {"deep": true}
    END
  }
  check {
    tcp      = "localhost:8081"
    interval = "10s"
  }
}
service {
  name  = "queue"
  ports = [{ name = "amqp", port = 5672, default = true }]
  checks = {
    tcp      = "localhost:5672"
    interval = "10s"
  }
}
"""


@pytest.mark.interop
def test_command_in_the_error_converts_hcl(server, tmp_path):
    s = server()
    (tmp_path / "host.hcl").write_text(HCL)
    command = s.cli("import", tmp_path / "host.hcl", check=False).stderr.partition("with: ")[2]
    path = os.path.dirname(Tool("hcl2json").program)
    subprocess.run(command, shell=True, cwd=tmp_path, env={"PATH": path}, check=True, timeout=TIMEOUT_S)
    s.cli("import", tmp_path / "host.json")
    [shop], [queue] = (json.loads(s.cli("ls", name, "--json").stdout) for name in ("shop", "queue"))
    assert (shop["port"], shop["meta"]["team"], len(shop["checks"])) == (8080, "sales", 2)
    assert shop["tags"] == ["traefik.http.routers.shop.rule=Host(`shop.example.com`)"]
    assert (queue["port"], len(queue["checks"])) == (5672, 1)


def test_tag_with_underscores_from_every_interface(server, tmp_path):
    tag = "_mongodb._tcp"
    definition = {"name": "db", "port": 1, "tags": [tag], "meta": {"rollcall-port-check": "no"}}
    (tmp_path / "db.json").write_text(json.dumps({"service": definition}))
    s = server(options={"registry.services_dir": tmp_path})
    body = json.dumps({"ID": "http", "Name": "db", "Port": 2, "Tags": [tag]})
    assert http_request(s, "PUT", "/v1/agent/service/register", body)[0] == 200
    s.cli("register", "db", "127.0.0.1", "3", "--tag", tag)
    ports = [record.split()[2] for record in s.query_records(f"{tag}.db.service.local", "SRV")]
    assert sorted(ports) == ["1", "2", "3"]
