"""Two inputs that are easy to mishandle: a service name with consecutive dots, and the own drain of a token whose name
ends with several numbers. Stored data reaches every node, and outlasts a restart."""

import json

import pytest
import redis

import store_file
from certificates import write_secret
from http_client import http_request, register
from listing import ids
from rollcall_server import Server, ServerError
from waiting import wait_until

SQLITE = {"store.type": "sqlite"}
BAD = "shop..prod"
TOKENS = ["shop-v2.1.0", "shop-v2.2.0", "shop-v2.1", "shop-v2.1_0", "shop.1.2.3.4", "x" * 59 + ".1.2"]


def resolves(s, service):
    return sorted(s.query_records(s.name(service), "A"))


# ── consecutive dots ──

def assert_refuses_the_name(s):
    assert "two dots" in s.cli("register", BAD, "10.0.0.9", 80, check=False).stderr
    with pytest.raises(redis.ResponseError, match="two dots"):
        s.call("REGISTER", "a...b", "10.0.0.9", 80)
    assert register(s, BAD) == 400
    body = {"Node": "far", "Address": "10.0.0.9", "Service": {"Service": BAD, "Port": 80}}
    assert http_request(s, "PUT", "/v1/catalog/register", json.dumps(body))[0] == 400
    assert http_request(s, "PUT", f"/v1/instances/{BAD}/a", '{"address": "10.0.0.9", "port": 80}')[0] == 400
    settings = s.write("shared.conf", f"[service {BAD}]\nttl = 3s\n")
    assert "two dots" in s.cli("config", "apply", settings, check=False).stderr
    assert s.call("LIST") == []


def test_name_is_refused(server):
    assert_refuses_the_name(server())


def test_name_is_refused_in_a_cluster(cluster):
    c = cluster(nodes=3)
    assert_refuses_the_name(c[0])
    c[1].call("REGISTER", "web", "10.0.0.1", 80)
    c.wait_answer("web", ["10.0.0.1"], nodes=c.nodes)


def test_name_in_a_file_harms_no_other_file(server, start_agent, tmp_path):
    for directory, service in ("own", "web"), ("services.d", "api"):
        (tmp_path / directory).mkdir(mode=0o755)
        for name in BAD, service:
            definition = {"service": {"name": name, "address": "10.0.0.1", "port": 0}}
            (tmp_path / directory / f"{name}.json").write_text(json.dumps(definition))
    s = server(options={"registry.services_dir": tmp_path / "own"})
    agent = start_agent(s)
    wait_until(lambda: resolves(s, "web") == resolves(s, "api") == ["10.0.0.1"])
    assert "two dots" in s.log() and "two dots" in agent.log()
    assert len(s.call("LIST")) == 2


def test_import_skips_the_name(server):
    s = server()
    services = json.dumps({"services": {BAD: ["10.0.0.9:80"], "web": ["10.0.0.1:80"]}})
    for options in ["--dry-run"], []:
        done = s.cli("import", *options, "-", stdin=services, check=False)
        assert done.returncode == 1 and f"skipped instance {BAD}" in done.stderr
    assert resolves(s, "web") == ["10.0.0.1"] and len(s.call("LIST")) == 1


def test_name_in_the_configuration_is_an_error():
    s = Server(config=f"[service {BAD}]\n")
    with pytest.raises(ServerError, match="rollcalld.conf:1: .* two dots"):
        s.start()
    s.clean()


def assert_contains_the_stored_name(s):
    wait_until(lambda: resolves(s, "web") == ["10.0.0.1"])
    assert ids(s, BAD) == {"a"} and "10.0.0.9" in s.cli("ls", BAD).stdout
    assert s.dns.rcode(s.name("shop", "prod")) == s.dns.rcode(s.name("prod")) == "NXDOMAIN"
    assert "10.0.0.9" not in s.cli("export", "-f", "hosts").stdout
    assert s.query(s.name("web"), "A").answer[0].ttl == 7


def store_instances_and_settings(s):
    """Stores them under a valid name, which the caller then edits."""
    s.call("REGISTER", "web", "10.0.0.1", 80)
    s.call("REGISTER", "shop.prod", "10.0.0.9", 80, "ID", "a", "TAG", "v1", "PORT", "http", 81)
    s.cli("config", "apply", s.write("shared.conf", "[service web]\nttl = 7s\n[service shop.prod]\nttl = 3s\n"))


def test_stored_name_loads(server):
    s = server(options=SQLITE)
    store_instances_and_settings(s)
    s.stop()
    with store_file.edit(s.path("registry.db")) as db:
        db.execute("UPDATE instance SET key = replace(key, 'shop.', 'shop..'), "
                   "service = replace(service, 'shop.', 'shop..')")
        db.execute("UPDATE setting SET value = CAST(replace(value, 'shop.', 'shop..') AS BLOB)")
    s.start()
    assert_contains_the_stored_name(s)
    s.cli("deregister", BAD, "a")
    assert ids(s.restart(), BAD) == set()

    s.cli("backup", s.path("backup.json"))
    restored = server()
    restored.cli("restore", s.path("backup.json"))
    wait_until(lambda: restored.query(s.name("web"), "A").answer[0].ttl == 7)

    n_warnings = s.log().count("shared_section_ignored")
    s.cli("config", "apply", "-", stdin=s.cli("config", "show").stdout)
    assert s.restart().log().count("shared_section_ignored") == n_warnings > 0


def test_stored_name_loads_in_a_cluster(cluster):
    c = cluster(nodes=3)
    store_instances_and_settings(c[0])
    for node in c.nodes:
        node.stop()
    for key in c.etcd.keys():
        value = c.etcd.ctl("get", "--print-value-only", key).removesuffix("\n")
        if "shop.prod" in value:
            c.etcd.ctl("del", key)
            c.etcd.ctl("put", key.replace("shop.prod", BAD), value.replace("shop.prod", BAD))
    for node in c.nodes:
        assert_contains_the_stored_name(node.start())
    c[1].cli("deregister", BAD, "a")
    assert not any(BAD in key for key in c.etcd.keys())


# ── a token with several numbers ──

class Tokens:
    """Each of TOKENS keeps one instance of the service web on this host. Its port is the token's index."""

    def __init__(self, directory):
        self.secrets = {name: f"secret-of-number-{n}" for n, name in enumerate(TOKENS)}
        lines = "".join(f"{name} {secret} write=web\n" for name, secret in self.secrets.items())
        self.options = {"access.tokens": write_secret(directory / "tokens", lines)}
        self.directory = directory

    def cli(self, s, name, *words):
        return s.cli("--token-file", write_secret(self.directory / "token", self.secrets[name]), *words)

    def register(self, s):
        for port, name in enumerate(TOKENS):
            with s.redis(password=self.secrets[name]) as client:
                client.execute_command("REGISTER", "web", "10.0.0.1", port, "HOLDER", "h")

    @staticmethod
    def drained(s):
        served = {int(record.split()[2]) for record in s.query_records(s.name("web"), "SRV")}
        return [name for port, name in enumerate(TOKENS) if port not in served]


@pytest.mark.parametrize("name", TOKENS)
def test_own_drain_covers_only_its_token(server, tmp_path, name):
    tokens = Tokens(tmp_path)
    s = server(options={**SQLITE, **tokens.options})
    tokens.register(s)
    tokens.cli(s, name, "drain", "--self")
    assert tokens.drained(s) == [name]
    assert tokens.drained(s.restart()) == [name]
    tokens.cli(s, name, "drain", "--self", "--off")
    assert tokens.drained(s) == []


def test_own_drain_in_a_cluster(cluster, tmp_path):
    tokens = Tokens(tmp_path)
    c = cluster(nodes=3, options=tokens.options)
    tokens.register(c[0])
    tokens.cli(c[1], TOKENS[0], "drain", "--self")
    wait_until(lambda: all(tokens.drained(node) == [TOKENS[0]] for node in c.nodes))
    tokens.cli(c[2], TOKENS[0], "drain", "--self", "--off")
    wait_until(lambda: all(tokens.drained(node) == [] for node in c.nodes))


def test_malformed_drain_is_discarded(server, tmp_path):
    """Releases up to 2.0 stored it and crashed. It was never acknowledged, so it must not take effect."""
    tokens = Tokens(tmp_path)
    s = server(options={**SQLITE, **tokens.options})
    tokens.register(s)
    tokens.cli(s, "shop-v2.1", "drain", "--self")
    s.stop()
    with store_file.edit(s.path("registry.db")) as db:
        db.execute("UPDATE setting SET key = replace(key, 'shop-v2@', 'shop-v2.1@')")
    assert tokens.drained(s.start()) == []
    assert s.restart().log().count("drain_discarded") == 1


def test_malformed_drain_is_ignored_in_a_cluster(cluster, tmp_path):
    tokens = Tokens(tmp_path)
    c = cluster(nodes=0, options=tokens.options)
    c.etcd.ctl("put", "/rollcall/settings/override/host/shop-v2.1@localhost", "token shop-v2.1.0\n")
    node = c.add("a")
    tokens.register(node)
    assert tokens.drained(node) == []
