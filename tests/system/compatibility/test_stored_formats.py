"""Today's programs load what each release since 1.0 has stored; see docs/installation.md. record_samples.py made the
samples, which are never changed."""

import contextlib
import json
import re
import shutil
import sqlite3
import subprocess
import time
from pathlib import Path

import pytest
import redis

import store_file
from agent_site import put
from dns_client import DnsClient
from fake_engine import FakeEngine
from fake_engine_host import WEB, FakeEngineHost
from listing import ids, listed
from ports import free_ports
from rollcall_server import Server, ServerError
from steering import canary_percent, served_ids, srv_records
from waiting import TIMEOUT_S, wait_until

RELEASES = sorted(Path(__file__).parent.glob("[0-9]*"))
NO_UPSTREAM = {"forward.upstreams": "127.0.0.1:9"}


def copy_file(source, target):
    shutil.copyfile(source, target.replace("%3A", ":"))


@pytest.fixture(params=RELEASES, ids=lambda path: path.name)
def samples(request, tmp_path):
    """A copy of a release's samples, whose files are writable, private and recently modified."""
    copy = shutil.copytree(request.param, tmp_path / request.param.name, copy_function=copy_file)
    for path in [copy, *copy.rglob("*")]:
        path.chmod(0o700 if path.is_dir() else 0o600)
    return copy


def is_before(samples, release):
    """An earlier release could not store what this one has added."""
    return [*map(int, samples.name.split("."))] < [*map(int, release.split("."))]


def rollcall(s, samples, *args, token="admin", **kw):
    return s.cli("--token-file", samples / f"{token}.token", *args, **kw)


def start_with_state(server, samples):
    return server(dev=False, config="", options={"server.state_dir": samples / "state", **NO_UPSTREAM})


def assert_serves(s):
    """The attributes, drains, overrides and shared settings are in effect."""
    wait_until(lambda: sorted(s.query_records(s.name("web"))) == ["10.0.0.1", "10.0.0.2"])
    lower, higher = sorted(int(record.split()[1]) for record in s.query_records(s.name("web"), "SRV"))
    assert higher == 3 * lower
    assert s.query_records(s.name("blue", "web"), "AAAA") == ["2001:db8::1"]
    wait_until(lambda: s.query(s.name("one", "web"), "A").answer[0].ttl == 7)


def assert_has_everything(s, samples):
    assert_serves(s)
    rollcall(s, samples, "backup", samples / "new.json")
    old, new = (json.loads((samples / name).read_text()) for name in ("backup.json", "new.json"))
    for instance in new["services"]:
        instance.pop("node", None)  # Only a cluster has it.
    assert new["services"] == old["services"]
    assert new["settings"] == old["settings"]
    for override in old["overrides"] + new["overrides"]:  # assert_has_steering compares these, which old backups lack.
        override.pop("author", None), override.pop("time_us", None)
    for part in ("overrides", "tokens"):
        entries = [entry for entry in new[part] if entry.get("name") != "first"]  # test_backup adds that token.
        assert sorted(entries, key=json.dumps) == sorted(old[part], key=json.dumps)
    rollcall(s, samples, "renew", "web", "one", token="shop")
    assert rollcall(s, samples, "renew", "web", "one", token="revoked", check=False).returncode == 1


def assert_has_alerts(s, samples):
    assert "queue is stuck" in rollcall(s, samples, "events").stdout
    assert "alert_state_unsupported" not in s.log()


def assert_has_holders(s, samples):
    """A backup omits them."""
    if is_before(samples, "1.1"):
        return
    instances = json.loads(rollcall(s, samples, "ls", "shop", "--json").stdout)
    assert [(i["id"], i["holder"], i["state"]) for i in instances] == [("kept", "run-1", "passing"),
                                                                       ("stopping", "run-1", "draining")]


def assert_has_grades(s, samples):
    """A critical instance is still served if it was only doubtful."""
    if is_before(samples, "1.2"):
        return
    [instance] = json.loads(rollcall(s, samples, "ls", "pay", "--json").stdout)
    assert (instance["state"], instance["grade"]) == ("critical", "doubtful")
    assert s.query_records(s.name("pay")) == ["10.0.6.1"]


def assert_has_names(s, samples):
    """The names of stated IDs, unready members and hosts."""
    if is_before(samples, "2.0"):
        return
    assert s.query_records(s.name("m2", "ring")) == ["10.0.7.2"]
    assert s.query_records(s.name("unready", "ring")) == ["10.0.7.3"]
    assert s.query_records(s.name("app2", "node")) == ["10.0.7.2"]


def assert_has_ports_and_hosts(s, samples):
    if is_before(samples, "2.1"):
        return
    assert s.query_records(s.name("all", "idle")) == ["10.0.8.1"]
    hosts = json.loads(rollcall(s, samples, "hosts", "--json").stdout)
    assert ("app3", "2.1.0") in [(host["name"], host["version"]) for host in hosts]
    has_skipped_containers = not is_before(samples, "4.0")
    problem = "a file or a label is invalid" if has_skipped_containers else "a file is invalid"
    assert is_before(samples, "2.2") or problem in rollcall(s, samples, "hosts").stdout


def assert_has_details_of_hosts(s, samples):
    """A host's addresses and skipped containers, and the services that the end of its drain waits for."""
    if is_before(samples, "4.0"):
        return
    [host] = (host for host in json.loads(rollcall(s, samples, "hosts", "--json").stdout) if host["name"] == "app3")
    assert host["addresses"] == "10.0.8.1,2001:db8::8"
    assert host["skipped"] == [{"service": "web", "container": "hidden", "reason": "it has no port"}]
    with s.redis(password=(samples / "admin.token").read_text().strip()) as client:
        assert client.execute_command("HOST", "10.0.0.4", "SERVICES") == ["web"]
        assert client.execute_command("HOST", "10.0.9.1", "SERVICES") == ["awaited"]


def assert_has_each(old, new):
    """A later release may add records, and members to each."""
    assert old
    for record in old:
        assert any(record.items() <= other.items() for other in new), record


def assert_steers(s, samples):
    """The share, and the drains of a tag, of two regions and of an instance, are in effect."""
    if is_before(samples, "5.0"):
        return
    wait_until(lambda: served_ids(s, "cart") == ["canary", "stable"])
    weights = {name: weight for name, (_, weight) in srv_records(s, "all.cart").items()}
    assert canary_percent(weights) == pytest.approx(10, abs=0.2)


def assert_has_steering(s, samples, store):
    """Each drain and share has its author, time and reason too."""
    if is_before(samples, "5.0"):
        return
    assert_steers(s, samples)
    assert_has_each(json.loads((samples / f"{store}-overrides.json").read_text()),
                    json.loads(rollcall(s, samples, "ls", "--overrides", "--json").stdout))


def assert_has_history(s, samples, store):
    if is_before(samples, "5.0"):
        return
    texts = (samples / f"{store}-events.jsonl").read_text(), rollcall(s, samples, "events", "--json", "-n1000").stdout
    assert_has_each(*([json.loads(line) for line in text.splitlines()] for text in texts))


def assert_has_hold_and_silence(s, samples):
    assert "planned" in rollcall(s, samples, "silence").stdout
    assert "blocked" in rollcall(s, samples, "register", "web", "10.0.0.5", 80, "--id=held", check=False).stderr


def postpone(text, digits):
    """Moves the end of a hold or a silence, which is a time with so many digits, to an hour from now."""
    return re.sub(rf"\b\d{{{digits}}}\b", str(int(time.time()) + 3600).ljust(digits, "0"), text)


def read_rows(path):
    """Returns what clients have stored, without the results of checks, which the server may change."""
    with contextlib.closing(sqlite3.connect(path)) as db:
        return (sorted(db.execute("SELECT key, service, id, draining, address, port, weight, priority, lease_ms, "
                                  "attributes FROM instance")),
                sorted(db.execute("SELECT key, value FROM setting WHERE key != 'silence/api'")))


def test_sqlite_store_and_resolver_cache(server, samples):
    (samples / "state/shared-settings").unlink()  # The settings must come from the store.
    rows = read_rows(shutil.copy(samples / "state/registry.db", samples))
    s = start_with_state(server, samples)
    assert_has_everything(s, samples)
    assert_has_alerts(s, samples)
    assert_has_holders(s, samples)
    assert_has_grades(s, samples)
    assert_has_names(s, samples)
    assert_has_ports_and_hosts(s, samples)
    assert_has_details_of_hosts(s, samples)
    assert_has_steering(s, samples, "sqlite")
    assert_has_history(s, samples, "sqlite")
    assert s.query_records(s.name("db")) == ["203.0.113.7"]
    assert "store_damaged" not in s.log()
    s.stop()
    assert read_rows(samples / "state/registry.db") == rows


def test_hold_and_silence_in_sqlite(server, samples):
    with store_file.edit(samples / "state/registry.db") as db:
        db.create_function("postpone", 1, lambda value: postpone(value.decode(), 16).encode())
        db.execute("UPDATE hold SET until_ms = ?", (int(time.time() + 3600) * 1000,))
        for table in "setting", "kv":
            db.execute(f"UPDATE {table} SET value = postpone(value) WHERE key LIKE '%silence/api'")
    assert_has_hold_and_silence(start_with_state(server, samples), samples)


def test_state_that_outlasts_a_lost_store(server, samples):
    (samples / "state/registry.db").unlink()
    s = start_with_state(server, samples)
    with pytest.raises(redis.AuthenticationError):
        s.call("LIST")
    s.cli("-s", f"unix:{s.unix_path}", "token", "create", "--yes", "admin", "admin", "-o", samples / "admin.token")
    wait_until(lambda: "ttl = 7s" in rollcall(s, samples, "config", "show").stdout)


def test_saved_upstreams(server, samples, lone_host):
    s = server(dev=False, config="", dns="127.0.0.1:53", options={"server.state_dir": samples / "state"},
               through=lone_host.wrapper)
    assert "10.77.0.53" in rollcall(s, samples, "status", "forward").stdout


def test_backup(server, samples):
    s = server(options=NO_UPSTREAM)
    s.cli("-s", f"unix:{s.unix_path}", "token", "create", "--yes", "first", "admin", "-o", samples / "first.token")
    rollcall(s, samples, "restore", samples / "backup.json", token="first")
    assert_has_everything(s, samples)
    assert_has_steering(s, samples, "sqlite")


def test_token_file(server, samples):
    secret = (samples / "tokens").read_text().split()[1]
    with server(options={"access.tokens": samples / "tokens"}).redis(password=secret) as client:
        assert client.execute_command("LIST", "web") == []
        with pytest.raises(redis.ResponseError):
            client.execute_command("REGISTER", "web", "10.0.0.1", 80)


def start_with_etcd(cluster, values):
    c = cluster(nodes=0)
    for key, value in values.items():
        c.etcd.ctl("put", key, value)
    return c, c.add("a", options=NO_UPSTREAM)


def test_etcd(cluster, samples):
    values = json.loads((samples / "etcd.json").read_text())
    [silence] = (key for key in values if key.endswith("/silence/api"))
    for key, digits in (silence, 16), ("/rollcall/instances/web/held", 13):
        values[key] = postpone(values[key], digits)
    c, node = start_with_etcd(cluster, values)
    assert_has_everything(node, samples)
    assert_has_alerts(node, samples)
    assert_has_holders(node, samples)
    assert_has_grades(node, samples)
    assert_has_names(node, samples)
    assert_has_ports_and_hosts(node, samples)
    assert_has_details_of_hosts(node, samples)
    assert_has_steering(node, samples, "etcd")
    assert_has_history(node, samples, "etcd")
    assert_has_hold_and_silence(node, samples)
    assert "invalid_etcd_value" not in node.log()
    assert {key for key in values if re.match("/rollcall/(instances|settings)/", key)} <= set(c.etcd.keys())


def test_finding_overrules_a_stored_state_that_contradicts_it(cluster):
    c = cluster(nodes=1)
    c.etcd.ctl("put", "/rollcall/nodes/b", "address 127.0.0.1:9\ntoken t\nfeature_level 5\n")
    for n, (state, finding) in enumerate([("passing", "failing"), ("critical", "suspected")]):
        c.etcd.ctl("put", f"/rollcall/instances/web/{finding}", f"owner b\nstate {state}\nfinding {finding}\n"
                   f"service web\nid {finding}\naddress 10.0.0.{n + 1}\nport 80\n\ncheck ttl 1h")
    expected = {"failing": "critical", "suspected": "passing"}
    wait_until(lambda: {row["id"]: row["state"] for row in listed(c[0], "web")} == expected)


def test_local_snapshot(samples):
    [snapshot] = samples.glob("snapshot-a-*.db")
    with store_file.edit(snapshot) as db:  # An old snapshot is not served.
        db.execute("UPDATE server SET alive_ms = ?", (int(time.time() * 1000),))
    dns, registry = (f"127.0.0.1:{port}" for port in free_ports(2))
    node = Server(dev=False, config="", dns=dns, registry=registry,
                  options={"server.state_dir": samples, "store.type": "etcd", "etcd.endpoints": "127.0.0.1:1",
                           "etcd.node": "a", "etcd.address": registry, **NO_UPSTREAM})
    node.dns = DnsClient(dns)
    try:
        node.launch()
        node.wait_log("event=snapshot_loaded")
        assert_serves(node)
        assert_steers(node, samples)
    finally:
        node.stop()
        node.clean()


def test_agent_state(server, start_agent, samples, tmp_path):
    (tmp_path / "services.d").mkdir(mode=0o755)
    (tmp_path / "services.d/cache.json").write_text("{ invalid")
    s = server()
    start_agent(s, env={"STATE_DIRECTORY": str(samples / "agent")})
    wait_until(lambda: ids(s, "cache"))


def releases_with(name):
    return pytest.mark.parametrize("samples", [path for path in RELEASES if (path / name).exists()], indirect=True,
                                   ids=lambda path: path.name)


@releases_with("agent/image-labels")
def test_labels_of_a_deleted_image(server, start_agent, samples):
    s = server()
    with FakeEngine(s.path("engine.sock"), "docker-1.52") as engine:
        host = FakeEngineHost(s, engine, start_agent)
        web = engine.run("web", WEB, image_labels={"rollcall.tags": "of-the-image"})
        [web.image] = json.loads((samples / "agent/image-labels").read_text())
        web.has_image = False
        host.start_agent(env={"STATE_DIRECTORY": str(samples / "agent")})
        host.wait_served(web)
        assert not host.listed(web)[0]["tags"]


@pytest.mark.parametrize("samples", [path for path in RELEASES if not is_before(path, "5.0")], indirect=True,
                         ids=lambda path: path.name)
@pytest.mark.parametrize("store", ["sqlite", "etcd"])
def test_results_of_syns(server, cluster, lone_host, samples, store):
    """Both ports refuse now. That counts only because the store says that they have accepted."""
    with lone_host:
        if store == "sqlite":
            s = start_with_state(server, samples)
        else:
            _, s = start_with_etcd(cluster, json.loads((samples / "etcd.json").read_text()))
        wait_until(lambda: rollcall(s, samples, "ls", "tried", "--json").stdout.count('"result":"refused"') == 2)


@releases_with("state/valid-services")
def test_last_valid_service_file_of_the_server(server, samples, tmp_path):
    (tmp_path / "services.d").mkdir(mode=0o755)
    (tmp_path / "services.d/cache.json").write_text("{ invalid")
    s = server(dev=False, config="", options={"server.state_dir": samples / "state",
                                              "registry.services_dir": tmp_path / "services.d", **NO_UPSTREAM})
    wait_until(lambda: "127.0.0.2" in rollcall(s, samples, "ls", "cache").stdout)


@releases_with("state/open-ports")
@pytest.mark.parametrize("state", ["agent", "state"], ids=["agent", "server"])
def test_remembered_port(server, start_agent, lone_host, samples, tmp_path, state):
    """The agent or the server has seen a listener, which is gone now."""
    directory, files = samples / state, tmp_path / "services.d"
    for name in "registry.db", "closed":  # They would demand a token.
        (directory / name).unlink(missing_ok=True)
    put(files, "cache.json", {"name": "cache", "address": "127.0.0.2", "port": 6379})
    with lone_host:
        if state == "agent":
            s = server()
            start_agent(s, env={"STATE_DIRECTORY": str(directory)})
        else:
            s = server(dev=False, config="", options={"server.state_dir": directory, "registry.services_dir": files})
        wait_until(lambda: [row["state"] for row in listed(s, "cache")] == ["critical"])


# 3.0.1 stored the shared value `domain = "corp.internal"` with its quotes, beside this local section. Without them, the
# server would have to serve a domain that it forwards.
FORWARDS_THE_DOMAIN = "[forward corp.internal]\nupstreams = 127.0.0.9\n"
QUOTED = pytest.mark.parametrize("samples", [Path(__file__).parent / "quoted-3.0.1"], indirect=True, ids=["3.0.1"])


def reload(s):
    return subprocess.run([s.program, "--reload", str(s.pid)], capture_output=True, text=True, timeout=TIMEOUT_S)


def serves_web(s, domain):
    return [(rrset.ttl, rrset[0].address) for rrset in s.query(f"web.{domain}", "A").answer] == [(7, "10.0.0.1")]


def assert_keeps_the_quotes(s, samples):
    wait_until(lambda: "event=value_ignored" in s.log())
    wait_until(lambda: serves_web(s, '\\"corp.internal\\"'))
    wait_until(lambda: "cannot forward corp.internal" in s.cli("alerts", check=False).stdout)
    assert reload(s).returncode == 0 and serves_web(s, '\\"corp.internal\\"')
    assert json.loads(s.cli("backup", "-").stdout)["settings"] == json.loads(
        (samples / "backup.json").read_text())["settings"]


@QUOTED
@pytest.mark.parametrize("has_copy", [True, False])
def test_quoted_shared_value_in_sqlite(server, samples, has_copy):
    if not has_copy:
        (samples / "state/shared-settings").unlink()
    s = server(dev=False, config=FORWARDS_THE_DOMAIN, options={"server.state_dir": samples / "state", **NO_UPSTREAM})
    assert_keeps_the_quotes(s, samples)

    s.write("rollcalld.conf", "")
    assert reload(s).returncode == 0 and serves_web(s, "corp.internal")
    wait_until(lambda: "configuration" not in s.cli("alerts", check=False).stdout)

    s.write("rollcalld.conf", FORWARDS_THE_DOMAIN)  # This mistake must not take the domain away again.
    assert "cannot forward corp.internal" in reload(s).stderr and serves_web(s, "corp.internal")


@QUOTED
def test_quoted_shared_value_in_a_backup(server, samples):
    s = server(config=FORWARDS_THE_DOMAIN, options=NO_UPSTREAM)
    s.cli("restore", samples / "backup.json")
    assert_keeps_the_quotes(s, samples)


@QUOTED
def test_quoted_shared_value_in_etcd(cluster, samples):
    c = cluster(nodes=0)
    for key, value in json.loads((samples / "etcd.json").read_text()).items():
        c.etcd.ctl("put", key, value)
    assert_keeps_the_quotes(c.add("a", config=FORWARDS_THE_DOMAIN, options=NO_UPSTREAM), samples)


@pytest.mark.parametrize("change", ["UPDATE instance SET attributes = 'rack r1'",
                                    "UPDATE setting SET value = CAST(value || 'rack r1' || char(10) AS BLOB)",
                                    "PRAGMA user_version = 99"], ids=["attribute", "override", "schema"])
def test_server_says_that_a_store_is_newer(server, change):
    s = server(options={"store.type": "sqlite", "store.path": "{directory}/registry.db"})
    s.call("REGISTER", "web", "127.0.0.2", 80)
    s.call("HOST", "127.0.0.2", "DRAIN")
    s.stop()
    path = Path(s.path("registry.db"))
    with store_file.edit(path) as db:
        db.execute(change)
    before = path.read_bytes()
    with pytest.raises(ServerError, match="from a newer release") as refusal:
        s.start()
    assert "delete" not in str(refusal.value) and "--repair" not in str(refusal.value)
    assert path.read_bytes() == before
