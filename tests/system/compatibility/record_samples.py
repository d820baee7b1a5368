"""Records what the built programs store, for test_stored_formats.py. It needs root, and runs only if it is named on
the command line. The samples go to a new directory, which is named after the version. Their tokens protect nothing."""

import base64
import json
import os
import shutil
import signal
import socket
import subprocess
from pathlib import Path

import pytest

import etcd_server
from fake_engine import FakeEngine
from fake_engine_host import WEB, FakeEngineHost
from lone_host import LoneHost
from upstream import Upstream
from waiting import wait_until

SHARED = """[dns]
ttl = 7s
[service web]
virtual = 198.18.0.10:80
min_instances = 1
[region eu]
subnets = 10.1.0.0/16
[notify ops]
type = webhook
url = http://127.0.0.1:9/
group_wait = 0
"""


@pytest.fixture(scope="module")
def samples():
    version = subprocess.check_output([os.environ["ROLLCALL"], "--version"], text=True).split()[1]
    directory = Path(__file__).parent / version
    directory.mkdir()  # The samples of a release are never replaced.
    yield directory
    for path in list(directory.rglob("*:*")):  # Git cannot check such a name out on every system.
        path.rename(path.with_name(path.name.replace(":", "%3A")))


@pytest.fixture(autouse=True)
def host(tmp_path):
    """The ports are fixed, because the samples contain them."""
    host = LoneHost(str(tmp_path))
    with host:
        yield host
    host.close()


def steer(rollcall):
    """Stores a share and each kind of drain that has an author."""
    for number, (name, *attributes) in enumerate([("stable", "--tag=v2"), ("canary", "--tag=canary"),
                                                  ("of-tag", "--tag=v1"), ("of-region", "--region=ap"),
                                                  ("of-own-region", "--region=sa"), ("single",)], 1):
        rollcall("register", "cart", f"10.0.10.{number}", 80, f"--id={name}", "--ttl=0", *attributes)
    rollcall("set", "cart", "--tag=canary", "--share=10", "--reason=release 2.1")
    rollcall("drain", "cart", "--tag=v1", "--reason=zurück \"now\"")
    rollcall("drain", "--region=ap", "--reason=power cut")
    rollcall("drain", "cart", "--region=sa")
    rollcall("drain", "cart", "single", "--reason=core dump")


def lose_a_port(s, rollcall):
    """Stores the results of the server's SYNs: one port has always accepted them, and one has stopped."""
    with socket.create_server(("10.77.0.11", 80)):
        with socket.create_server(("10.77.0.12", 80)):
            for address, name in ("10.77.0.11", "alive"), ("10.77.0.12", "dead"):
                rollcall("register", "tried", address, 80, f"--id={name}", "--ttl=0")
            wait_until(lambda: rollcall("ls", "tried", "--json").stdout.count('"accepted"') == 2)
        wait_until(lambda: s.query_records(s.name("all", "tried")) == ["10.77.0.11"])
        wait_until(lambda: "dead" in rollcall("events", "--alerts", "tried").stdout)


def save_listings(rollcall, samples, store):
    """Each store is filled in a run of its own, so their times differ."""
    (samples / f"{store}-overrides.json").write_text(rollcall("ls", "--overrides", "--json").stdout)
    (samples / f"{store}-events.jsonl").write_text(rollcall("events", "--json", "--count=1000").stdout)


def fill(servers, samples):
    """Stores each kind of record that the previous release knows too, through the first server."""
    s = servers[0]

    def rollcall(*args, **kw):
        return s.cli("--token-file", samples / "admin.token", *args, **kw)

    s.cli("-s", f"unix:{s.unix_path}", "token", "create", "--yes", "admin", "admin", "-o", samples / "admin.token")
    for name in ("shop", "revoked"):
        rollcall("token", "create", name, "write=web", "-o", samples / f"{name}.token")
    rollcall("token", "revoke", "--yes", "revoked")
    rollcall("config", "apply", "-", stdin=SHARED)
    rollcall("register", "web", "10.0.0.1,2001:db8::1", 80, "--id=one", "--ttl=0", "--weight=3", "--tag=blue",
             "--meta=greeting=grüß dich", "--named-port=dns=53/udp", "--region=eu", "--addr=us=203.0.113.7")
    for number, name in enumerate(["overridden", "drained", "on-drained-host", "held"], 2):
        rollcall("register", "web", f"10.0.0.{number}", 80, f"--id={name}", "--ttl=0")
    rollcall("register", "api", "10.0.1.1", 443, "--id=leased", "--ttl=1h", "--priority=2", "--check=ttl 1h",
             "--check=http://127.0.0.1:9/health interval=1h method=HEAD")
    rollcall("register", "db", "db.example", 5432, "--id=named", "--ttl=0")
    rollcall("set", "web", "overridden", "--weight=9")
    rollcall("set", "web", "--answer=all")
    rollcall("drain", "web", "drained")
    rollcall("drain", "--host=10.0.0.4", "--reason=new disk")
    rollcall("deregister", "web", "held", "--hold=1h")
    rollcall("register", "cache", "10.0.4.1", 6379, "--id=asked", "--ttl=0", "--check=ttl 40d",
             "--check=tcp://127.0.0.1:9 body=PING match=PONG interval=1h")
    with s.redis(password=(samples / "admin.token").read_text().strip()) as client:
        for number, name in enumerate(["kept", "stopping"], 1):
            client.execute_command("REGISTER", "shop", f"10.0.5.{number}", 80, "ID", name, "HOLDER", "run-1")
        client.execute_command("DRAIN", "shop", "stopping", "HOLDER", "run-1")
        client.execute_command("REGISTER", "pay", "10.0.6.1", 80, "ID", "doubtful", "TTL", 0, "CHECK", "ttl 1h",
                               "HOST_NAME", "app1", "HOST_ADDRESS", "10.0.6.254")
        client.execute_command("REPORT", "pay", "doubtful", "PASSING")
        client.execute_command("REPORT", "pay", "doubtful", "CRITICAL", "HTTP 500", "FAILURE", "error", "FAILING", 3)
        for number in 1, 2:  # The second host is ranked behind the first, whose name it claims.
            client.execute_command("REGISTER", "ring", f"10.0.7.{number}", "7946/udp", "ID", f"m{number}-suffix",
                                   "STATED_ID", f"m{number}", "HOLDER", f"agent-{number}",
                                   "HOST_NAME", "app2", "HOST_ADDRESS", f"10.0.7.{3 - number}")
        client.execute_command("REGISTER", "ring", "10.0.7.3", 7946, "ID", "unready", "HOLDER", "run-2",
                               "CHECK", "agent:unready")
        for number, name in enumerate(["open", "closed"], 1):
            client.execute_command("REGISTER", "idle", f"10.0.8.{number}", 80, "ID", name, "HOLDER", "agent-3",
                                   "CHECK", "agent:port initial=passing")
        client.execute_command("REPORT", "idle", "closed", "CRITICAL", "nothing listens", "CHECK", "agent:port")
        client.execute_command("HOSTINFO", "agent-3", "app3", "10.0.8.1", "2.1.0", "fresh", "INVALIDFILE",
                               "SKIPPED", "web hidden it has no port\n", "ADDRESSES", "10.0.8.1,2001:db8::8")
        client.execute_command("REGISTER", "awaited", "10.0.9.1", 80, "ID", "back", "TTL", 0)
        for words in ["DRAIN"], ["SERVICES", "KEEP"], ["OFF"]:
            client.execute_command("HOST", "10.0.9.1", *words)
    with s.redis(password=(samples / "shop.token").read_text().strip()) as client:
        client.execute_command("HOST", "@127.0.0.1", "DRAIN", "reboot", "MACHINE", 4711)
    rollcall("silence", "--note=planned", "api", "365d")
    rollcall("register", "mail", "10.0.3.1", 25, "--id=failed", "--ttl=0", "--check=ttl 1h")
    rollcall("report", "mail", "failed", "passing")
    rollcall("report", "mail", "failed", "critical", "queue is stuck")
    wait_until(lambda: any("event=notify_failed" in sender.log() for sender in servers))
    return rollcall


def fill_all(s, samples):
    """Adds what the previous release cannot store."""
    rollcall = fill([s], samples)
    steer(rollcall)
    lose_a_port(s, rollcall)
    return rollcall


def test_standalone(server, samples, host, tmp_path):
    with Upstream(host="10.77.0.53", port=53):
        (tmp_path / "resolv.conf").write_text("nameserver 10.77.0.53\n")
        s = server(dev=False, config="", dns="127.0.0.1:53", through=host.wrapper)
        rollcall = fill_all(s, samples)
        rollcall("backup", samples / "backup.json")
        save_listings(rollcall, samples, "sqlite")
        rollcall("export", "--format=nftables", "--output", samples / "rules.nft")
        wait_until(lambda: s.query_records(s.name("db")))
        (tmp_path / "resolv.conf").write_text("nameserver 127.0.0.1\n")
        s.signal(signal.SIGHUP)
        wait_until(lambda: "switched" in Path(s.path("upstreams")).read_text())
        s.stop()
    (samples / "state").mkdir()
    for name in ("registry.db", "closed", "shared-settings", "resolver-cache", "upstreams"):
        shutil.copyfile(s.path(name), samples / "state" / name)
    s.cli("token", "create", "from-file", "read=web", "--file", samples / "tokens")


def test_cluster(cluster, samples, monkeypatch):
    monkeypatch.setattr(etcd_server, "free_ports", lambda _: [1, 2, 3])  # The snapshot's name depends on the endpoint.
    c = cluster(nodes=0)
    node = c.add("a", dev=False, config="", registry="127.0.0.1:5380",
                 options={"etcd.address": "127.0.0.1:5380", "forward.upstreams": "127.0.0.1:9"})
    save_listings(fill_all(node, samples), samples, "etcd")
    node.stop()
    pairs = json.loads(c.etcd.ctl("get", "--prefix", "/rollcall/", "--write-out=json"))["kvs"]
    values = {base64.b64decode(p["key"]).decode(): base64.b64decode(p.get("value", "")).decode() for p in pairs}
    (samples / "etcd.json").write_text(json.dumps(values, indent=1) + "\n")
    [snapshot] = Path(node.directory).glob("snapshot-*.db")
    shutil.copyfile(snapshot, samples / snapshot.name)


def define_daemon(directory):
    directory.mkdir(mode=0o755)
    (directory / "cache.json").write_text('{"service": {"name": "cache", "address": "127.0.0.2", "port": 6379}}\n')


def test_service_files_of_the_server(server, samples, tmp_path):
    define_daemon(tmp_path / "services.d")
    with socket.create_server(("127.0.0.2", 6379)):
        s = server(dev=False, config="", options={"registry.services_dir": tmp_path / "services.d"})
        wait_until(lambda: list(Path(s.directory).glob("open-ports/*")))
    for name in "open-ports", "valid-services":
        shutil.copytree(s.path(name), samples / "state" / name)


def test_agent(server, start_agent, samples, tmp_path):
    define_daemon(tmp_path / "services.d")
    (samples / "agent").mkdir()
    s = server()
    with socket.create_server(("127.0.0.2", 6379)):
        start_agent(s, env={"STATE_DIRECTORY": str(samples / "agent")})
        wait_until(lambda: s.query_records(s.name("cache")) and list(samples.glob("agent/open-ports/*.tcp")))


def test_labels_of_images(server, start_agent, samples, tmp_path):
    s = server()
    with FakeEngine(s.path("engine.sock"), "docker-1.52") as engine:
        host = FakeEngineHost(s, engine, start_agent)
        web = engine.run("web", WEB, image_labels={"rollcall.tags": "of-the-image"})
        host.start_agent(env={"STATE_DIRECTORY": str(tmp_path)})
        host.wait_served(web)
    shutil.copyfile(tmp_path / "image-labels", samples / "agent/image-labels")
