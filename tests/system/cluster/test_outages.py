"""Nodes that start while etcd is down, and restores of etcd and of backups."""

import glob
import json
import os
import random
import re
import shutil
import signal
import socket
import sqlite3
import subprocess
import urllib.request

import pytest
import redis
from dns.rcode import NOERROR, NXDOMAIN, SERVFAIL

from capabilities import need_namespaces
from dns_client import DnsClient
from ports import free_ports
from tcp_proxy import TcpProxy
from waiting import TIMEOUT_S, wait_until

pytestmark = pytest.mark.seconds(180)

ZONE = "etcd 60 A 127.0.0.1\nalias 60 CNAME etcd\nwww 60 CNAME web\n*.apps 60 A 192.0.2.1\n"
EDE_STALE = 3


def add_node(c, name, state_dir, options=None, **kw):
    """Adds a stopped node with production defaults and fixed ports."""
    kw = {**{key: f"127.0.0.1:{port}" for key, port in zip(("dns", "registry", "http"), free_ports(3))}, **kw}
    node = c.add(name, start=False, dev=False, config="", files={"zone": ZONE}, **kw,
                 options={"server.state_dir": state_dir, "dns.zone_file": "{directory}/zone",
                          "etcd.address": kw["registry"], "forward.upstreams": "127.0.0.1:9", **(options or {})})
    node.dns = DnsClient(kw["dns"])
    return node


def launch_until(node, text):
    count = node.log().count(text)
    node.expected_status = 0
    node.launch()
    node.wait_log(text, count + 1)


def rcode(node, label, kind="A"):
    return node.query(node.name(label), kind).rcode()


def snapshots(state_dir, name):
    return glob.glob(f"{state_dir}/snapshot-{name}-*.db")


def contents(path):
    with open(path, "rb") as f:
        return f.read()


def test_empty_values_are_replicated(cluster):
    """Under UBSan, this detects a NULL pointer in place of an empty value."""
    c = cluster(nodes=1)
    c.etcd.ctl("put", "/rollcall/state/all/silence/web", "version 1\n9999999999999999 without an author")
    wait_until(lambda: c[0].call("SILENCE"))
    c[0].call("SILENCE", "web", "0")
    wait_until(lambda: not c.etcd.keys("/rollcall/state/all/silence/"))
    for key in ("leader", "last", "nodes/x", "instances/web/x"):
        c.etcd.ctl("put", f"/rollcall/{key}", "")
    c[0].wait_log("event=invalid_etcd_value")


def test_other_clients_do_not_hide_an_etcd_restore(cluster, tmp_path):
    c = cluster(nodes=2)
    c[0].call("REGISTER", "web", "10.0.0.1", 80)
    c.etcd.ctl("snapshot", "save", str(tmp_path / "etcd.db"))
    for i, node in enumerate(c):
        node.call("REGISTER", "web", f"10.0.0.{2 + i}", 80)
    addresses = ["10.0.0.1", "10.0.0.2", "10.0.0.3"]
    c.wait_answer("web", addresses)
    for node in c:
        node.signal(signal.SIGSTOP)
    revision = c.etcd.revision()
    c.etcd.restore(tmp_path / "etcd.db")
    c.etcd.wait_healthy()
    while c.etcd.revision() <= revision:
        c.etcd.ctl("put", "/other", "x")
    for node in c:
        node.signal(signal.SIGCONT)
    wait_until(lambda: len(c.etcd.keys("/rollcall/instances/")) == 3, what="the owners write their instances again")
    c.wait_answer("web", addresses)


def test_a_restart_keeps_the_failures_that_etcd_lacks(cluster, tmp_path):
    c = cluster(nodes=0)
    owner, peer = nodes = [add_node(c, name, tmp_path) for name in "ab"]
    for node in nodes:
        launch_until(node, "event=ready")
    client = redis.Redis(port=int(re.search(r"event=joining .*address=\S+:(\d+)", owner.log())[1]))
    for n in (1, 2):
        client.execute_command("REGISTER", "web", f"10.0.0.{n}", 80, "ID", f"i{n}", "TTL", 0, "CHECK", "ttl 1h")
        client.execute_command("REPORT", "web", f"i{n}", "passing")
    wait_until(lambda: len(peer.query_records(peer.name("all", "web"), "A")) == 2)
    c.etcd.members[0].kill()
    with pytest.raises(redis.ResponseError, match="UNAVAILABLE"):
        client.execute_command("REPORT", "web", "i1", "critical")
    client.close()

    def is_filtered():
        return all(node.query_records(node.name("all", "web"), "A") == ["10.0.0.2"] for node in nodes)

    def is_stored():
        assert is_filtered()
        return "critical" in c.etcd.ctl("get", "/rollcall/instances/web/i1")

    wait_until(is_filtered)
    for node in nodes:
        node.stop()
        launch_until(node, "event=snapshot_loaded")
    wait_until(is_filtered)
    c.etcd.members[0].start()
    c.etcd.wait_healthy()
    wait_until(is_stored)


def random_options(rng):
    """Returns options of REGISTER. All checks stay on this host."""
    text = rng.choice(["v", "", "two words", 'a"b\\c', "k=v", "grüß"])
    options = [("WEIGHT", rng.randint(1, 65535)), ("PRIORITY", rng.randint(0, 65535)), ("TAG", "blue"), ("TAG", "v1.2"),
               ("TAG", "Route=/a b"), ("META", "k", text), ("META", "Other", "1"), ("PORT", "dns", "53/udp"),
               ("PORT", "dns", "53"), ("PORT", "admin", "9"), ("REGION", "eu"), ("ADDR", "us", "203.0.113.7"),
               ("ADDR", "asia", "2001:db8::7"), ("CHECK", "ttl 1h"), ("CHECK", "tcp://127.0.0.1:9 interval=1h fall=2"),
               ("CHECK", "http://127.0.0.1:9/a?b=c interval=1h method=HEAD"), ("TTL", rng.choice(["0", "90m"])),
               ("CHECK", 'https://u:p@127.0.0.1:9/ interval=1h header="X-Key: a b" body=secret remove=9h'),
               ("AUTHOR", rng.choice(["local:app", "remote:app"])), ("CLIENT", "10.0.0.9"), ("RENEW_TIMEOUT", "3600"),
               ("SOURCE", "file web.json on app1"), ("HOLDER", "h1"), ("HOST_NAME", "app1"),
               ("HOST_ADDRESS", "10.0.0.8"), ("STATED_ID", "m1"),
               ("NODE", rng.choice(["n0", "n1", "gone"]), *rng.choice([(), ("BOUND",), ("BOUND", "OWN_ADDRESS")]))]
    if ("AUTHOR", "remote:app") in options:  # A remote client may not probe loopback.
        options = [option for option in options if "127.0.0.1" not in str(option)]
    return [word for option in rng.sample(options, rng.randint(0, len(options))) for word in option]


def backup(node):
    """Returns the lines of a backup, without its time and registry ID."""
    return node.cli("backup", "-").stdout.splitlines()[1:]


def test_a_backup_has_the_writes_of_other_nodes_or_says_that_it_may_not(cluster):
    c = cluster(nodes=1)
    host, port = c.etcd.endpoints.split(":")
    with TcpProxy((host, int(port))) as proxy:
        behind = c.add("behind", options={"etcd.endpoints": proxy.address})
        behind.call("REGISTER", "web", "10.0.0.1", 80, "ID", "early", "TTL", 0)
        proxy.block()
        c[0].call("REGISTER", "web", "10.0.0.2", 80, "ID", "late", "TTL", 0)
        rescued = behind.cli("backup", "-", check=False)  # It may be all that is left of a lost etcd.
        assert '"early"' in rescued.stdout and "may lack the latest changes" in rescued.stderr
        assert rescued.returncode == 1

        def current_backup():
            done = behind.cli("backup", "-", check=False)
            return done.returncode == 0 and done.stdout
        proxy.unblock()
        assert '"late"' in wait_until(current_backup)


def test_backup_is_identical_at_every_node_and_after_a_restore(cluster):
    c, rng, n_checks = cluster(nodes=2, options={"forward.upstreams": "127.0.0.1:9"}), random.Random(1), 0
    unused = set(re.findall(r"\[([A-Z_]+)", str(c[0].call("HELP", "REGISTER")))) - {"ID"}
    assert "WEIGHT" in unused
    for i in range(60):
        service, options = rng.choice(["web", "User_Service"]), random_options(rng)
        address = rng.choice(["127.0.0.2", "::1", "127.0.0.2,::1", "db.invalid"])
        c[i % 2].call("REGISTER", service, address, 1 + i, "ID", f"Id-{i}", *options)
        unused -= set(options)
        n_checks += options.count("CHECK")
        if i % 7 == 0:
            c[i % 2].call("DRAIN", service, f"Id-{i}")
    assert not unused, "add these attributes to random_options"
    expected = backup(c[0])
    assert "body=secret" in "".join(expected)
    assert sum(len(i.get("checks", [])) for i in json.loads("{" + "".join(expected))["services"]) == n_checks
    c[1].cli("backup", c[1].path("backup.json"))
    for name in "xy":
        c.add(name, options={"etcd.prefix": "/empty/"})
    c[2].cli("restore", c[1].path("backup.json"))
    for node in c:
        assert backup(node) == expected
        pages = [urllib.request.urlopen(f"http://{node.http}/v1/services/{name}", timeout=TIMEOUT_S).read()
                 for name in ("web", "User_Service")]
        assert b"".join(pages).count(b'"check":') == n_checks


def test_etcd_host_name_in_the_own_zone(cluster, tmp_path):
    need_namespaces()
    c, address = cluster(nodes=0), f"127.53.{random.randint(1, 254)}.{random.randint(1, 254)}"
    (tmp_path / "resolver").write_text(f"nameserver {address}\n")
    through = ["unshare", "-m", "sh", "-c", 'mount --bind "$0" /etc/resolv.conf && exec "$@"', f"{tmp_path}/resolver"]
    endpoint = c.etcd.endpoints.replace("127.0.0.1", "etcd.service.local")
    add_node(c, "a", tmp_path, {"etcd.endpoints": endpoint}, dns=f"{address}:53", through=through).start()


def test_snapshot_is_served_but_never_written_back(cluster, tmp_path):
    c = cluster(nodes=0)
    a, b = (add_node(c, name, tmp_path).start() for name in "ab")
    a.replace()
    a.call("REGISTER", "web", "10.0.0.1", 80, "ID", "one", "TAG", "blue")
    a.call("REGISTER", "idle", "10.0.0.2", 80, "ID", "two")
    a.call("DRAIN", "idle", "two")
    a.call("REGISTER", "gone", "10.0.0.3", 80, "ID", "three")
    wait_until(lambda: any(b"10.0.0.3" in contents(path) for path in snapshots(tmp_path, "a")))
    a.kill()
    b.call("DEREGISTER", "gone", "three")
    b.call("REGISTER", "new", "10.0.0.4", 80, "ID", "four")
    b.stop()
    c.etcd.stop()
    saved = contents(*snapshots(tmp_path, "a"))
    for node in c:
        launch_until(node, "event=snapshot_loaded")
    c.wait_answer("gone", ["10.0.0.3"], nodes=[a])
    c.wait_answer("new", ["10.0.0.4"], nodes=[b])
    for label in ("web", "blue.web", "one.web", "www"):
        response = a.query(a.name(label), "A", use_edns=0)
        assert str(response.answer[-1][0]) == "10.0.0.1" and [o.code for o in response.options] == [EDE_STALE]
    assert a.query_records(a.name("web"), "SRV") and rcode(a, "web", "AAAA") == NOERROR
    assert {rcode(a, label) for label in ("new", "idle", "red.web", "x.apps")} == {SERVFAIL}
    with pytest.raises(redis.ResponseError, match="^UNAVAILABLE"):
        a.redis().execute_command("RENEW", "web", "one")
    with pytest.raises(OSError, match="HTTP Error 503"):
        urllib.request.urlopen(f"http://{a.http}/v1/health/service/new", timeout=TIMEOUT_S)
    b.stop()
    assert contents(*snapshots(tmp_path, "a")) == saved
    c.etcd.start()
    a.wait_ready()
    c.wait_answer("new", ["10.0.0.4"])
    assert rcode(a, "gone") == NXDOMAIN
    wait_until(lambda: b"10.0.0.4" in contents(*snapshots(tmp_path, "a")))
    assert a.call("RENEW", "web", "one") > 0
    assert not c.etcd.keys("/rollcall/instances/gone/")


def test_node_without_etcd_lets_the_boot_continue_and_can_be_reloaded_and_replaced(cluster, tmp_path):
    c = cluster(nodes=0)
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        a = add_node(c, "a", tmp_path).start()
        a.call("REGISTER", "web", "10.0.0.1", 80, "TTL", 0)
        a.stop()
        c.etcd.stop()
        manager.bind(str(tmp_path / "notify"))
        manager.settimeout(TIMEOUT_S)
        a.env = {"NOTIFY_SOCKET": manager.getsockname()}
        a.launch()
        while (state := manager.recv(256)) != b"READY=1":
            assert state == b"STATUS=waiting for etcd"
    with pytest.raises(OSError, match="HTTP Error 503"):
        urllib.request.urlopen(f"http://{a.http}/readyz", timeout=TIMEOUT_S)
    subprocess.run([a.program, "--reload", str(a.process.pid)], check=True, timeout=TIMEOUT_S)

    old = a.process
    a.launch("--replace")
    while old.poll() is None:
        assert a.query_records(a.name("web"), "A") == ["10.0.0.1"]
    assert old.returncode == 0 and a.query_records(a.name("web"), "A") == ["10.0.0.1"]
    assert a.log().count("event=ready") == 1

    c.etcd.start()
    a.wait_ready()
    a.call("REGISTER", "new", "10.0.0.2", 80)
    a.replace()


def test_upgrade_without_etcd_keeps_the_process_that_has_the_registry(cluster, tmp_path):
    c = cluster(nodes=0)
    a = add_node(c, "a", tmp_path).start()
    c.etcd.stop()
    old = a.process
    a.launch("--replace")
    a.wait_log("event=waiting_for_etcd", 4)
    assert old.poll() is None and "event=snapshot_loaded" not in a.log()
    c.etcd.start()
    a.wait_ready()
    assert old.wait(TIMEOUT_S) == 0


def test_node_that_starts_without_etcd_notices_a_silent_client(cluster, tmp_path):
    c = cluster(nodes=0)
    a = add_node(c, "a", tmp_path).start()
    a.call("REGISTER", "web", "127.0.0.2", 80, "ID", "permanent", "TTL", 0)
    a.call("REGISTER", "web", "127.0.0.3", 0, "ID", "silent", "TTL", "1h", "RENEW_TIMEOUT", 10)
    wait_until(lambda: a.call("RENEW", "web", "silent")
               and any(b"127.0.0.3" in contents(path) for path in snapshots(tmp_path, "a")))
    a.kill()
    c.etcd.stop()
    launch_until(a, "event=snapshot_loaded")
    c.wait_answer("web", ["127.0.0.2", "127.0.0.3"])
    c.wait_answer("web", ["127.0.0.2"])


def test_without_a_usable_snapshot_only_static_names_are_served(cluster, tmp_path):
    c = cluster(nodes=0)
    good = add_node(c, "good", tmp_path)
    reasons = {add_node(c, "foreign", tmp_path, {"etcd.prefix": "/other/"}): "belongs to another cluster",
               add_node(c, "corrupt", tmp_path): "is damaged",
               add_node(c, "old", tmp_path, {"etcd.snapshot_max_age": "1ms"}): "is too old",
               add_node(c, "unwritable", "/proc/rollcall"): "No such file"}
    for node in c:
        node.start().call("REGISTER", "web", "10.0.0.1", 80, "ID", node.node)
        node.stop()
    assert c[-1].log().count("event=snapshot_not_saved") == 1
    c.etcd.stop()
    shutil.copy(*snapshots(tmp_path, good.node), *snapshots(tmp_path, "foreign"))
    os.truncate(*snapshots(tmp_path, "corrupt"), 10000)
    for node, reason in reasons.items():
        launch_until(node, "event=snapshot_unusable")
        assert reason in node.wait_log("event=snapshot_unusable")[-1]
        assert {rcode(node, label) for label in ("web", "www", "x.apps", "missing")} == {SERVFAIL}
        assert str(node.query(node.name("alias"), "A").answer[-1][0]) == "127.0.0.1"
        assert rcode(node, "etcd", "AAAA") == NOERROR
    c.etcd.start()
    for node in reasons:
        node.wait_ready()
    c.wait_answer("web", ["10.0.0.1"])


def test_unknown_etcd_format_is_refused(cluster, tmp_path):
    c = cluster(nodes=0)
    c.etcd.ctl("put", "/rollcall/epoch", "format 2\n")
    c.etcd.ctl("put", "/rollcall/instances/web/a", "a record in that format")
    before = c.etcd.ctl("get", "--prefix", "/rollcall/", "-w", "json")
    node = add_node(c, "a", tmp_path)
    launch_until(node, "level=error event=unknown_etcd_format")
    reason = "is from a newer release: it has format version 2, but this rollcalld supports only version 1"
    assert reason in node.log()
    assert reason in str(node.redis_unix().info("cluster")["etcd_failing"])
    assert rcode(node, "web") == SERVFAIL
    assert c.etcd.ctl("get", "--prefix", "/rollcall/", "-w", "json") == before
    c.etcd.ctl("del", "--prefix", "/rollcall/")
    node.wait_ready()


def test_snapshot_of_an_unknown_version_is_neither_served_nor_replaced(cluster, tmp_path):
    c = cluster(nodes=0)
    node = add_node(c, "a", tmp_path).start()
    node.call("REGISTER", "web", "10.0.0.1", 80)
    node.stop()
    c.etcd.stop()
    path, = snapshots(tmp_path, "a")
    db = sqlite3.connect(path)
    db.execute("PRAGMA user_version = 999")
    db.close()
    saved = contents(path)
    launch_until(node, "event=snapshot_unusable")
    assert "has schema version 999" in node.wait_log("event=snapshot_unusable")[-1]
    assert rcode(node, "web") == SERVFAIL
    c.etcd.start()
    node.wait_ready()
    assert "has schema version 999" in node.wait_log("event=snapshot_not_saved")[-1]
    assert contents(path) == saved
    os.unlink(path)
    wait_until(lambda: snapshots(tmp_path, "a"))


def test_damaged_instance_in_a_snapshot_is_not_served(cluster, tmp_path):
    c = cluster(nodes=0)
    node = add_node(c, "a", tmp_path).start()
    node.call("REGISTER", "web", "10.0.0.1", 80, "ID", "intact")
    node.call("REGISTER", "web", "10.0.0.2", 80, "ID", "damaged")
    node.stop()
    c.etcd.stop()
    path, = snapshots(tmp_path, "a")
    damaged = contents(path).replace(b"10.0.0.2", b"10.0.0.6")
    with open(path, "wb") as f:
        f.write(damaged)
    launch_until(node, "event=snapshot_loaded")
    assert "web/damaged" in node.wait_log("event=snapshot_damaged")[-1]
    wait_until(lambda: node.query_records(node.name("all.web"), "A") == ["10.0.0.1"])


def test_snapshot_expires_while_it_is_served(cluster, tmp_path):
    c = cluster(nodes=0)
    node = add_node(c, "a", tmp_path, {"etcd.snapshot_max_age": "4s"}).start()
    node.call("REGISTER", "web", "10.0.0.1", 80)
    node.stop()
    c.etcd.members[0].kill()
    launch_until(node, "event=snapshot_unusable")
    wait_until(lambda: rcode(node, "web") == SERVFAIL)


def test_large_snapshot_is_complete(cluster, tmp_path):
    """The node needs several event loop iterations to collect these instances."""
    c = cluster(nodes=0)
    node = add_node(c, "a", tmp_path).start()
    for service in range(60):
        def register():
            pipe = node.redis().pipeline(transaction=False)
            for i in range(100):
                pipe.execute_command("REGISTER", f"s{service}", f"10.0.{service}.{i}", 80)
            return all(isinstance(reply, list) for reply in pipe.execute(raise_on_error=False))
        wait_until(register)
    node.stop()
    c.etcd.stop()
    launch_until(node, "event=snapshot_loaded")
    wait_until(lambda: all(len(node.query_records(node.name(f"all.s{i}"), "A", tcp=True)) == 100 for i in range(60)))
