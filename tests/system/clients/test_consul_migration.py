"""The migration guide and [consul] import with real Consul. `make check-interop` runs these tests."""

import contextlib
import json
import subprocess
from types import SimpleNamespace

import pytest

from certificates import reload, write_secret
from guide import Guide, Terminal
from hosts import Namespace
from http_client import http_request
from tools import Tool
from waiting import TIMEOUT_S, wait_until

pytestmark = pytest.mark.interop

# Every request resolves a name and fetches a page. With the file `all`, it also requires all ten addresses.
TRAFFIC = """
import http.client, os, socket, time
while not os.path.exists("stop"):
    needs_all = os.path.exists("all")
    for name, n in ("web", 10), ("v1.web", 10), ("primary.db", 1):
        try:
            found = socket.getaddrinfo(name + ".service.consul", 8080, socket.AF_INET, socket.SOCK_STREAM)
            assert len(found) == n or not needs_all, found
            connection = http.client.HTTPConnection(*found[0][4], timeout=30)
            connection.request("GET", "/")
            assert connection.getresponse().status == 200
            print("ok", flush=True)
        except Exception as error:
            print("failed", name, repr(error), flush=True)
    time.sleep(0.005)
print("stopped")
"""


# The script can read its password as Consul's user, but not as nobody.
DB_HCL = """
service {
  name    = "db"
  address = "10.77.0.9"
  port    = 8080
  tags    = ["primary"]
  check {
    args     = ["sh", "-c", "cat /etc/db.password || exit 2"]
    interval = "1s"
  }
}"""
CONSUL_HCL = """
addresses { dns = "127.0.0.99" }
enable_local_script_checks = true
primary_datacenter = "dc1"
acl { enabled = true, default_policy = "deny", tokens { master = "root", default = "root" } }"""


def define_web(terminal, stem, address):
    check = {"http": f"http://{address}:8080/", "interval": "1s"}
    service = {"name": "web", "id": stem, "address": address, "port": 8080, "tags": ["v1"], "check": check}
    terminal.run(f"install -D -m 0644 /dev/stdin /etc/consul.d/{stem}.json <<<'{json.dumps({'service': service})}'")


def test_guide_loses_no_request(tmp_path):
    with contextlib.closing(Terminal(tmp_path)) as t:
        def more_traffic():
            n = (tmp_path / "traffic.log").read_text().count("\n")
            wait_until(lambda: (tmp_path / "traffic.log").read_text().count("\n") > n + 60, what="requests")

        def wait_sources(name, n_imported, n_own):
            t.wait(f"rollcall ls {name} >ls; grep -c 'passing.*Consul node' ls; grep -c 'passing.*json' ls; true",
                   f"{n_imported} {n_own}")

        t.install()
        t.use_default_client_settings()
        guide = Guide("docs/consul.md", t)
        t.run(f"ln -s {Tool('consul').program} {Tool('hcl2json').program} /usr/local/bin/")
        t.run("ip address add 10.0.0.53/32 dev lo")
        t.run("mkdir site && { python3 -m http.server --directory site 8080 2>/dev/null & }")
        others = [f"web{i}" for i in range(1, 10)]
        for i, stem in enumerate(["web", *others]):
            define_web(t, stem, f"10.77.0.{10 + i}")
        t.write("/etc/consul.d/db.hcl", DB_HCL)
        t.write("/etc/consul.d/consul.hcl", CONSUL_HCL)
        t.run("install -m 0600 /dev/null /etc/db.password; export CONSUL_HTTP_TOKEN=root")
        # Consul starts as the host's name server.
        t.run("http_proxy= consul agent -dev -config-dir /etc/consul.d -dns-port 53 >consul.log & consul=$!")
        t.wait("dig +tcp +short web.service.consul primary.db.service.consul | wc -l", "11")
        t.write("traffic.py", TRAFFIC)
        t.run("touch traffic.log; python3 traffic.py >traffic.log &")
        more_traffic()

        t.write("/etc/rollcall/rollcalld.conf", "[registry]\nservices_dir =")  # The agent reads the files.
        t.write("/etc/rollcall/conf.d/migration.conf", guide.take("[dns]"))
        guide.run("sudo rollcalld -t")
        t.start_server()
        t.write("/etc/rollcall/conf.d/consul.conf", guide.take("[dns]"))
        guide.run("sudo rollcalld -t")
        t.stop_server()
        t.start_server()
        guide.run("dig")
        wait_sources("web", 10, 0)
        t.run("echo nameserver 127.0.0.1 >/etc/resolv.conf && touch all")
        more_traffic()

        t.run("rollcall agent --engine none 2>agent.log &")
        t.run(guide.take("sudo rollcall agent"), "... event=script_user file=db.json user=nobody ...")
        guide.run("sudo rollcall ls")
        wait_sources("web", 9, 1)
        t.wait("rollcall ls db", "... critical ... db.json ...")
        more_traffic()
        wait_sources("db", 1, 0)
        t.run("chmod 0644 /etc/db.password")
        wait_sources("db", 0, 1)
        guide.run("consul reload")
        more_traffic()
        for n, stem in enumerate(others, 2):
            t.run(f"cp /etc/consul.d/{stem}.json /etc/rollcall/services.d/")
            wait_sources("web", 10 - n, n)
            t.run(f"rm /etc/consul.d/{stem}.json && consul reload")
            more_traffic()
        guide.finish()
        t.run("wait $consul")
        more_traffic()
        t.wait("! rollcall ls | grep consul")
        assert "Consul" not in t.directory.joinpath("rollcalld.log").read_text().replace("Consul node", "")

        t.run("touch stop")
        t.wait("tail -1 traffic.log", "stopped")
        lines = (tmp_path / "traffic.log").read_text().splitlines()
        print(len(lines), "requests")
        assert [line for line in lines[:-1] if line != "ok"] == []


@pytest.fixture
def consul(tmp_path):
    """Enters a network namespace. Yields a function that starts Consul there, after it has killed the previous one."""
    running = []

    def start(*args):
        stop()
        with (tmp_path / "consul.log").open("a") as log:
            running.append(subprocess.Popen([Tool("consul").program, "agent", "-bind", "127.0.0.1", *args], stdout=log))

    def stop():
        while running:
            running[0].kill()
            running.pop().wait(TIMEOUT_S)

    with contextlib.closing(Namespace()) as namespace, namespace:
        namespace.run("ip", "link", "set", "lo", "up")
        yield start
        stop()


def put(path, body=None):
    def succeeds():
        with contextlib.suppress(ConnectionError):
            return http_request(SimpleNamespace(http="127.0.0.1:8500"), "PUT", path, json.dumps(body), "root")[0] == 200
        return False
    wait_until(succeeds, what=path)


def test_behaviour_of_consul(consul, server, tmp_path):
    def wait_addresses(name, expected):
        wait_until(lambda: s.query_records(s.name(name), "A") == expected, what=f"{name} is {expected}")

    def wait_stall(reason):
        wait_until(lambda: reason in s.call("INFO", "import")["consul_import_stalled"], what=reason)

    consul("-dev", "-hcl", 'primary_datacenter = "dc1" acl { enabled = true, default_policy = "deny", '
           'tokens { master = "root", agent = "root" } }')
    put("/v1/agent/service/register?token=root", {"Name": "Web", "ID": "web_1", "Tags": ["v1"], "Meta": {"k": "v"},
                                                  "Weights": {"Passing": 5, "Warning": 0}})
    put("/v1/catalog/register", {"Node": "far", "Address": "localhost", "Service": {"Service": "named"}})
    config = "[consul]\nimport = http://127.0.0.1:8500\n"
    s = server(config=config)
    wait_stall("lists no service")
    s.write("rollcalld.conf", f"{config}token_file = {write_secret(tmp_path / 'token', 'root')}\n")
    reload(s)
    for name in "v1.web", "consul", "named":
        wait_addresses(name, ["127.0.0.1"])
    service = json.loads(http_request(s, "GET", "/v1/health/service/web")[2])[0]["Service"]
    assert (service["ID"], service["Meta"], service["Weights"]) == ("web_1", {"k": "v"}, {"Passing": 5, "Warning": 0})
    for path in "/v1/agent/service/maintenance/web_1", "/v1/agent/maintenance":
        put(f"{path}?enable=true")
        wait_addresses("web", [])
        put(f"{path}?enable=false")
        wait_addresses("web", ["127.0.0.1"])

    write_secret(tmp_path / "token", "unknown")
    reload(s)
    wait_stall("denies the token")
    consul("-server", "-bootstrap-expect", "3", "-data-dir", str(tmp_path / "data"))
    wait_stall("no leader")
    wait_addresses("web", ["127.0.0.1"])

    consul("-dev")  # Its index starts over.
    put("/v1/agent/service/register", {"Name": "new"})
    wait_addresses("new", ["127.0.0.1"])
    wait_addresses("web", [])
